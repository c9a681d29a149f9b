//! Handlers for the node itself: its condition, garbage collection, records and audit log.
//!
//! Bodies name only fields a client may set: an unknown one is refused, never skipped (CVE-2019-16097).

use std::time::Duration;

use api_types::deleted::RestoredContent;
use api_types::history::{ChosenManifest, ChosenRecord, ConflictResolution, VersionReq};
use api_types::node::{AuditVerification, NodeStatus, OutboundProxyStatus, SnapshotReport};
use auth::policy::AdminPermit;
use base::config::Period;
use lifecycle::{RestoreTarget, UntaggedFilter};
use protocol::record::RecordId;
use protocol::{ProjectName, Reference, RepositoryName, Tag};
use server::Response;
use server::query::Query;
use storage::store::GcMode;

use crate::context::ApiContext;
use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;

pub(super) async fn get_node_status(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (req.call, req.fleet()?);
    let mut status = call.services().admin.status(permit).await?;
    // They are lines of the node's log.
    if call.authorizer().permit_administration(req.principal()).is_err() {
        status.upgrade.iter_mut().for_each(|upgrade| upgrade.last_lines.clear());
    }
    let proxy = call.app.parts.settings.config.proxy.outbound().unwrap_or_default();
    let outbound_proxy = proxy.map(|proxy| OutboundProxyStatus {
        https: proxy.https.map(|server| server.to_string()),
        http: proxy.http.map(|server| server.to_string()),
        direct: proxy.direct,
        ignored: proxy.ignored,
    });
    ApiRequest::json(&NodeStatus { silent_proxy: call.app.silent_proxy(), outbound_proxy, ..status })
}

pub(super) async fn collect_garbage(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (req.call, req.administrator()?);
    let (haste, untagged) = garbage(&call.query()?)?;
    ApiRequest::json(&call.services().lifecycle.collect_garbage(permit, haste, untagged, &call.id).await?)
}

pub(super) async fn scrub_node(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (req.call, req.administrator()?);
    ApiRequest::json(&call.services().lifecycle.scrub(permit).await?)
}

pub(super) async fn snapshot_node(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (req.call, req.administrator()?);
    let at = call.services().lifecycle.snapshot(permit).await?;
    ApiRequest::json(&SnapshotReport { snapshot: at })
}

pub(super) async fn verify_audit(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (req.call, req.administrator()?);
    let found = call.services().audit.verify_audit(permit).await.map_err(Error::internal)?;
    ApiRequest::json(&AuditVerification::from(found))
}

pub(super) fn get_tag_history(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (req.call, req.administrator()?);
    history(call, permit)
}

pub(super) fn list_conflicts(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (req.call, req.administrator()?);
    ApiRequest::json(&call.services().admin.conflicts(permit)?)
}

pub(super) async fn decide_conflict(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: VersionReq = req.read().await?;
    let (call, permit) = (req.call, req.administrator()?);
    match asked {
        VersionReq {
            repository: Some(repository),
            tag: Some(tag),
            digest: Some(digest),
            short_digest: None,
            record: None,
        } => {
            let digest = call.services().artifacts.decide_tag(permit, repository, tag, digest, &call.id).await?;
            ApiRequest::json(&ConflictResolution::Manifest(ChosenManifest { digest, not_here: None }))
        }
        VersionReq { repository: None, tag: None, digest: None, short_digest: None, record: Some(record) } => {
            let record: RecordId = record.parse().map_err(|error| error::bad_request(format!("record: {error}")))?;
            if !call.services().admin.choose_version(permit, record, &call.id).await? {
                call.services().artifacts.choose_head(permit, record, &call.id).await?;
            }
            ApiRequest::json(&ConflictResolution::Record(ChosenRecord { record: record.to_string() }))
        }
        VersionReq { .. } => Err(error::bad_request("set either repository, tag and digest, or only record")),
    }
}

pub(super) async fn undelete(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let asked: VersionReq = req.read().await?;
    let (call, permit) = (req.call, req.administrator()?);
    let usage = || error::bad_request("set repository, and at most one of tag, digest and short_digest");
    let VersionReq { repository: Some(repository), tag, digest, short_digest, record: None } = asked else {
        return Err(usage());
    };
    let target = match (tag, digest, short_digest) {
        (Some(tag), None, None) => RestoreTarget::Reference(Reference::Tag(tag)),
        (None, Some(digest), None) => RestoreTarget::Reference(Reference::Digest(digest)),
        (None, None, Some(hex)) if is_short_digest(&hex) => RestoreTarget::ShortDigest(hex),
        (None, None, Some(_)) => {
            return Err(error::bad_request("a short digest has 7 or more of the digits 0-9 and a-f"));
        }
        (None, None, None) => RestoreTarget::Repository,
        _ => return Err(usage()),
    };
    let services = call.services();
    let Some(id) = call.query()?.one("deleted_project")?.map(str::to_owned) else {
        let restored = services.lifecycle.restore(permit, &repository, target, &call.id).await?;
        return ApiRequest::json(&restored);
    };
    let RestoreTarget::Reference(reference) = target else {
        return Err(error::bad_request("a copy from a deleted project needs a tag or a whole digest"));
    };
    let digest = services.lifecycle.undelete_from(permit, (&repository, reference), &id, &call.id).await?;
    // The copy has happened, whether or not its parts can be counted.
    let not_here = services.placement.parts_not_here(permit, &repository, digest).await.ok().filter(|count| *count > 0);
    ApiRequest::json(&RestoredContent { digest: Some(digest), not_here, images: 1, ..RestoredContent::default() })
}

fn is_short_digest(hex: &str) -> bool {
    (7..=128).contains(&hex.len()) && hex.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

pub(super) async fn list_deleted(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (req.call, req.administrator()?);
    let query = call.query()?;
    let (project, limit) = (project_in(&query)?, count(&query, "limit", 100, 10_000)?);
    ApiRequest::json(&call.services().lifecycle.deleted_content(permit, project.as_ref(), limit).await?)
}

pub(super) async fn release_deleted(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (call, permit) = (req.call, req.administrator()?);
    let project = project_in(&call.query()?)?;
    ApiRequest::json(&call.services().lifecycle.release_holds(permit, project.as_ref(), &call.id).await?)
}

fn project_in(query: &Query<'_>) -> Result<Option<ProjectName>, Error> {
    let project = query.one("project")?.map(str::parse::<ProjectName>).transpose();
    project.map_err(|error| error::bad_request(format!("project: {error}")))
}

/// Parses the GC mode, and the filter for untagged manifests to delete first.
fn garbage(query: &Query<'_>) -> Result<(GcMode, Option<UntaggedFilter>), Error> {
    let haste = match (flag(query, "dry_run")?, flag(query, "now")?) {
        (true, true) => {
            return Err(error::bad_request("a dry run can't tell what now=true frees: leave out one of them"));
        }
        (true, false) => GcMode::Dry,
        (false, true) => GcMode::Now,
        (false, false) => GcMode::None,
    };
    let (older_than, project) = (query.one("older_than")?, query.one("project")?);
    if !flag(query, "untagged")? {
        return match older_than.or(project) {
            Some(_) => Err(error::bad_request("older_than and project select untagged manifests: add untagged=true")),
            None => Ok((haste, None)),
        };
    }
    let older_than = older_than.map(str::parse::<Period>).transpose();
    let older_than = older_than.map_err(|error| error::bad_request(format!("older_than: {error}")))?;
    let project = project_in(query)?;
    Ok((haste, Some(UntaggedFilter { older_than: older_than.map_or(Duration::ZERO, |period| period.0), project })))
}

fn history(call: &ApiContext, permit: &AdminPermit) -> Result<Response, Error> {
    let query = call.query()?;
    let named = |name| query.one(name)?.ok_or_else(|| error::bad_request(format!("{name} is missing")));
    let repository: RepositoryName =
        named("repository")?.parse().map_err(|error| error::bad_request(format!("repository: {error}")))?;
    let tag: Tag = named("tag")?.parse().map_err(|error| error::bad_request(format!("tag: {error}")))?;
    let limit = count(&query, "limit", 100, 1000)?;
    ApiRequest::json(&call.services().artifacts.tag_history(permit, &repository, &tag, limit)?)
}

fn truth(what: &str, text: Option<&str>) -> Result<bool, Error> {
    match text {
        None | Some("false") => Ok(false),
        Some("true") => Ok(true),
        Some(_) => Err(error::bad_request(format!("{what} must be \"true\" or \"false\""))),
    }
}

pub(super) fn flag(query: &Query<'_>, name: &'static str) -> Result<bool, Error> {
    truth(name, query.one(name)?)
}

pub(super) fn count(query: &Query<'_>, name: &'static str, default: usize, most: usize) -> Result<usize, Error> {
    let Some(text) = query.one(name)? else { return Ok(default) };
    match text.parse() {
        Ok(number) if (1..=most).contains(&number) => Ok(number),
        Ok(_) | Err(_) => Err(error::bad_request(format!("{name} must be a number from 1 to {most}"))),
    }
}
