//! Handlers for the audit log and its retention.

pub(crate) mod attempt;
pub(crate) mod fleet;
pub(crate) mod orders;
pub(crate) mod purge;

use std::collections::BTreeSet;

use api_types::system::{AuditLog, AuditLogEventType, AuditLogExt};
use api_types::time as shown;
use audit::AuditQuery;
use auth::policy::{Permission, Resource, Verb};
use model::{ShortDigest, TypedImage};
use protocol::{ProjectName, RepositoryName, Tag, Timestamp};
use server::Response;
use storage::audit::{
    AuditEntry, AuditError, AuditEvent, AuditFilter, AuditOrder, AuditOutcome, AuditPage, AuditResource, EventType,
    TextMatch,
};
use storage::meta::Operation;

use crate::error;
use crate::error::Error;
use crate::paged::Paged;
use crate::q::{Field, Filter, ListQuery, Pattern, time};
use crate::request::ApiRequest;
use crate::route::ProjectKey;

/// The conversion of an entry for a caller.
type Show<T> = fn(&ApiRequest<'_>, &AuditEntry) -> T;

/// The right to the whole log.
const LIST: Permission = Permission::new(Resource::AuditLog, Verb::List);

/// The warning of a search that did not reach the end of the log.
const STOPPED_EARLY: &str = "the search stopped before the end of the audit log, so entries may be missing from the list \
                             and its count: narrow the time, or name an account or an operation";

pub(super) async fn get_logs(req: &ApiRequest<'_>) -> Result<Response, Error> {
    in_project(req, old).await
}

pub(super) async fn get_log_exts(req: &ApiRequest<'_>) -> Result<Response, Error> {
    in_project(req, new).await
}

pub(super) async fn list_audit_logs(req: &ApiRequest<'_>) -> Result<Response, Error> {
    everywhere(req, old).await
}

pub(super) async fn list_audit_log_exts(req: &ApiRequest<'_>) -> Result<Response, Error> {
    everywhere(req, new).await
}

pub(super) fn list_audit_log_event_types() -> Result<Response, Error> {
    let types = EventType::all().map(|of| AuditLogEventType { event_type: of.name() });
    ApiRequest::json(&types.collect::<Vec<_>>())
}

/// Entries of the project of the path.
async fn in_project<T: serde::Serialize>(req: &ApiRequest<'_>, show: Show<T>) -> Result<Response, Error> {
    let list = req.list()?;
    let found = req.call.services().audit.project_entries(req.project()?, asked(req, &list)?).await.map_err(failed)?;
    respond(req, &list, &found, show)
}

/// Lists all entries for callers who may read the system's log, or else those of the projects whose log the caller may
/// read.
async fn everywhere<T: serde::Serialize>(req: &ApiRequest<'_>, show: Show<T>) -> Result<Response, Error> {
    let list = req.list()?;
    req.logged_in()?;
    let services = req.call.services();
    let found = match req.permit_system(LIST) {
        Ok(permit) => services.audit.acts(&permit, asked(req, &list)?).await,
        Err(_) => services.audit.visible_entries(&req.visibility(), asked(req, &list)?).await,
    };
    respond(req, &list, &found.map_err(failed)?, show)
}

fn respond<T: serde::Serialize>(
    req: &ApiRequest<'_>,
    list: &ListQuery,
    found: &AuditPage,
    show: Show<T>,
) -> Result<Response, Error> {
    let items = found.entries.iter().map(|entry| show(req, entry)).collect();
    let response = Paged { items, total: found.total, page: list.page }.respond(&req.call.head.uri)?;
    Ok(ApiRequest::warning(response, (!found.complete).then_some(STOPPED_EARLY)))
}

/// Converts an entry to Harbor's older format, which has no outcome.
fn old(req: &ApiRequest<'_>, entry: &AuditEntry) -> AuditLog {
    let AuditLogExt { id, username, resource, resource_type, operation, op_time, .. } = new(req, entry);
    AuditLog { id, username, resource, resource_type, operation, op_time }
}

fn new(req: &ApiRequest<'_>, entry: &AuditEntry) -> AuditLogExt {
    let (told, act) = (&entry.told, &entry.act);
    let (operation, kind) = (told.operation.name(), told.kind.name());
    let ending = match &told.outcome {
        AuditOutcome::Done => String::new(),
        AuditOutcome::Refused(code) => format!(", refused: {code}"),
    };
    // A gate's objection, or the subject of a workload's token.
    let key = if told.operation == Operation::Login { "subject" } else { "objection" };
    let remark = told.after.as_ref().and_then(|after| after.get(key)?.as_str());
    let ending = remark.map_or_else(|| ending.clone(), |text| format!("{ending} ({text})"));
    let may_repeat =
        told.operation == Operation::Pull || told.outcome != AuditOutcome::Done || told.operation == Operation::Login;
    let count = told.after.as_ref().filter(|_| may_repeat).and_then(|after| after.get("count")?.as_u64());
    let of_pull = |key| told.after.as_ref().filter(|_| told.operation == Operation::Pull)?.get(key);
    let image = told.image();
    let reason = match &told.outcome {
        AuditOutcome::Done => None,
        AuditOutcome::Refused(code) => Some(remark.or_else(|| message(req, told)).unwrap_or(code).to_owned()),
    };
    AuditLogExt {
        count,
        since: of_pull("since").and_then(|time| serde_json::from_value(time.clone()).ok()),
        digest: image.as_ref().and_then(|image| image.digest).map(str::to_owned),
        tags: image.into_iter().flat_map(|image| image.tags).map(str::to_owned).collect(),
        project: told.project.as_ref().map(ToString::to_string),
        reason,
        id: i64::try_from(entry.seq).unwrap_or(i64::MAX),
        username: act.actor.as_ref().to_owned(),
        resource: told.resource.clone(),
        resource_type: kind.into(),
        operation: operation.into(),
        operation_description: format!("{operation} {kind}: {}{ending}", told.resource),
        operation_result: told.outcome == AuditOutcome::Done,
        op_time: shown(act.at),
    }
}

/// The message that a refused client got. It may name sites and settings, so not every reader of a project's log sees it.
fn message<'a>(req: &ApiRequest<'_>, told: &'a AuditEvent) -> Option<&'a str> {
    let message = told.after.as_ref()?["reason"].as_str()?;
    let may_see =
        req.permit_system(LIST).is_ok() || has_in_project(req, told, Permission::new(Resource::Project, Verb::Update));
    may_see.then_some(message)
}

/// Whether the caller has a permission in the entry's project, and not merely in a later one of that name.
fn has_in_project(req: &ApiRequest<'_>, told: &AuditEvent, permission: Permission) -> bool {
    let Some(project) = &told.project else { return false };
    let permit = req.permit_project(permission, &ProjectKey::Name(project.to_string()));
    permit.is_ok_and(|permit| Some(permit.project().scope) == told.scope)
}

fn failed(error: AuditError) -> Error {
    match error {
        AuditError::ReadOnly(_) => Error::unavailable(60, "the store is read-only at the moment"),
        AuditError::Index(_) => Error::unavailable(2, "the index of the audit log is being built").cause(error),
        AuditError::Io(_)
        | AuditError::Meta(_)
        | AuditError::Json(_)
        | AuditError::Damaged(_)
        | AuditError::Stopped
        | AuditError::Lost(_) => Error::internal(error),
    }
}

/// Parses the query for a list of entries. Unknown keys are ignored.
fn asked(req: &ApiRequest<'_>, list: &ListQuery) -> Result<AuditQuery, Error> {
    let wanted = &list.filter;
    let resource = text(wanted, "resource")?.map(|resource| match resource {
        TextMatch::Contains(part) => TextMatch::Contains(logged_name(req, &part).unwrap_or(part)),
        TextMatch::Exactly(_) | TextMatch::OneOf(_) => resource,
    });
    let (since, until) = times(wanted)?;
    let filter = AuditFilter {
        operations: wanted
            .get("operation")
            .map(|pattern| Operation::ALL.into_iter().filter(|one| pattern.accepts(Field::Text(one.name()))).collect()),
        kinds: wanted
            .get("resource_type")
            .map(|pattern| AuditResource::all().filter(|one| pattern.accepts(Field::Text(one.name()))).collect()),
        former_images: former_images(req, resource.as_ref())?,
        resource,
        username: text(wanted, "username")?,
        since,
        until,
        succeeded: match wanted.get("operation_result") {
            None => None,
            Some(pattern) => match (pattern.accepts(Field::Flag(true)), pattern.accepts(Field::Flag(false))) {
                (true, true) => None,
                (succeeded, _) => Some(succeeded),
            },
        },
        projects: None,
    };
    let oldest_first = list.sort.first().is_some_and(|by| matches!(&*by.key, "op_time" | "id") && !by.descending);
    let order = if oldest_first { AuditOrder::OldestFirst } else { AuditOrder::NewestFirst };
    let limit = usize::try_from(list.page.size).unwrap_or_default();
    Ok(AuditQuery { filter, order, offset: list.page.before(), limit })
}

/// The spelling that entries have for a pasted name of an image; `None` if the text is no such name.
fn logged_name(req: &ApiRequest<'_>, text: &str) -> Option<String> {
    // The console shortens digests with this mark.
    let text = text.trim_end_matches('…');
    if ShortDigest::parse(text).is_some() {
        return Some(text.to_owned());
    }
    let typed = TypedImage::parse(text);
    // A project's name may have a dot too.
    let is_project =
        |host: &str| host.parse::<ProjectName>().is_ok_and(|it| req.visible(|model| model.project(&it).is_some()));
    let without_host = typed.split_host().filter(|(host, rest)| rest.name.contains('/') && !is_project(host));
    let TypedImage { name, tag, digest } = without_host.map_or(typed, |(_, rest)| rest);
    name.parse::<RepositoryName>().ok().filter(|_| name.contains('/'))?;
    Some(match (tag, digest) {
        (_, Some(digest)) if ShortDigest::parse(digest).is_some() && !digest.contains(':') => {
            format!("{name}@sha256:{digest}")
        }
        (_, Some(digest)) => format!("{name}@{digest}"),
        (Some(tag), None) => format!("{name}:{}", tag.replace('+', "_")),
        (None, None) => name.to_owned(),
    })
}

/// The images that a tag has ever named, if a search is for the whole name of one.
///
/// This needs no permit: it only selects among the entries of that repository, which name their digests anyway.
fn former_images(req: &ApiRequest<'_>, resource: Option<&TextMatch>) -> Result<BTreeSet<String>, Error> {
    let Some(TextMatch::Exactly(name) | TextMatch::Contains(name)) = resource else { return Ok(BTreeSet::new()) };
    let Some((repository, tag)) = name.split_once(':') else { return Ok(BTreeSet::new()) };
    let Ok(repository) = repository.parse::<RepositoryName>() else { return Ok(BTreeSet::new()) };
    let Ok(tag) = tag.parse::<Tag>() else { return Ok(BTreeSet::new()) };
    let digests = req.call.services().registry.targets_ever(&repository, &tag).map_err(Error::internal)?;
    Ok(digests.iter().map(|digest| format!("{repository}@{digest}")).collect())
}

fn text(wanted: &Filter, key: &str) -> Result<Option<TextMatch>, Error> {
    Ok(match wanted.get(key) {
        None => None,
        Some(Pattern::Exact(text)) => Some(TextMatch::Exactly(text.clone())),
        Some(Pattern::Fuzzy(part)) => Some(TextMatch::Contains(part.clone())),
        Some(Pattern::Any(all)) => Some(TextMatch::OneOf(all.clone())),
        Some(Pattern::Range(..) | Pattern::All(_)) => {
            return Err(error::bad_request(format!("q: {key} must be a value, ~substring, or {{value1 value2}}")));
        }
    })
}

fn times(wanted: &Filter) -> Result<(Option<Timestamp>, Option<Timestamp>), Error> {
    let read = |text: &String| {
        let at = time(text).ok_or_else(|| error::bad_request(format!("q: op_time: {text} is not a valid time")))?;
        Ok::<_, Error>(Timestamp(u64::try_from(at).unwrap_or_default()))
    };
    match wanted.get("op_time") {
        None => Ok((None, None)),
        Some(Pattern::Exact(at)) => Ok((Some(read(at)?), Some(read(at)?))),
        Some(Pattern::Range(from, to)) => {
            Ok((from.as_ref().map(read).transpose()?, to.as_ref().map(read).transpose()?))
        }
        Some(Pattern::Fuzzy(_) | Pattern::Any(_) | Pattern::All(_)) => {
            Err(error::bad_request("q: op_time must be [from~to]"))
        }
    }
}
