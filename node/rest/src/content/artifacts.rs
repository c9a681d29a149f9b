//! Handlers that list, show, copy and delete artifacts, and return their accessories and build history.

use std::cell::LazyCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use api_types::content::LabelReq;
use artifacts::{ArtifactExtras, ArtifactText, Candidate, ChartPart, Copied, READ_ARTIFACT, SearchedFields};
use auth::policy::{LIST_ARTIFACTS, Permission, ProjectPermit, Resource, Verb, VisibleModel};
use http::HeaderValue;
use http::header::{CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use placement::Purpose;
use protocol::{Reference, Timestamp};
use scanning::{OverviewParts, REPORT_TYPES, is_same_type};
use server::Response;
use server::body::Body;

use super::{flag, lists, reference, repository, show};
use crate::context::list_query;
use crate::error::Error;
use crate::paged::{Page, PageSelection, Paged};
use crate::q::{Field, Filter, ListQuery, Pattern, SortKey};
use crate::request::ApiRequest;
use crate::{error, sorted};

const SEE_PROJECT: Permission = Permission::new(Resource::Project, Verb::Read);

/// The most tags that a warning names.
const NAMED_TAGS: usize = 10;

/// The additions that can be requested beyond a manifest.
const ADDITIONS: [&str; 8] =
    ["build_history", "vulnerabilities", "values.yaml", "readme.md", "dependencies", "sbom", "license", "files"];

/// Parameters that have no effect here; they are parsed so that an invalid value is rejected.
const NEVER_THERE: [&str; 2] = ["with_immutable_status", "with_inherited_accessory"];

fn with(req: &ApiRequest<'_>, accessories: bool) -> Result<ArtifactExtras, Error> {
    for name in NEVER_THERE {
        flag(req, name, false)?;
    }
    Ok(ArtifactExtras {
        tags: flag(req, "with_tag", true)?,
        labels: flag(req, "with_label", false)?,
        accessories: flag(req, "with_accessory", accessories)?,
    })
}

/// A client's filter and order for artifacts.
#[derive(Debug)]
struct Wanted<'a> {
    filter: &'a Filter,
    sort: &'a [SortKey],
    tags: Tags<'a>,
    all: bool,
    labels: Vec<u32>,
}

/// A filter on the tags of an artifact.
#[derive(Debug)]
enum Tags<'a> {
    Any,
    None,
    Some,
    Matching(&'a Pattern),
}

impl<'a> Wanted<'a> {
    fn read(list: &'a ListQuery) -> Result<Self, Error> {
        let all = match list.filter.get("base") {
            None => false,
            Some(Pattern::Exact(all)) if all == "*" => true,
            Some(_) => return Err(error::bad_request("q: base must be *")),
        };
        let tags = match list.filter.get("tags") {
            None => Tags::Any,
            Some(Pattern::Exact(nil)) if nil == "nil" => Tags::None,
            Some(Pattern::Exact(any)) if any == "*" => Tags::Some,
            Some(pattern @ (Pattern::Exact(_) | Pattern::Fuzzy(_) | Pattern::Any(_))) => Tags::Matching(pattern),
            Some(Pattern::Range(..) | Pattern::All(_)) => {
                return Err(error::bad_request("q: tags must be nil, *, a name or ~substring"));
            }
        };
        let not_ids = || error::bad_request("q: labels must be a list of ids: labels=(1 2)");
        let labels = match list.filter.get("labels") {
            None => Vec::new(),
            Some(Pattern::All(ids)) => {
                ids.iter().map(|id| id.parse().map_err(|_| not_ids())).collect::<Result<_, _>>()?
            }
            Some(_) => return Err(not_ids()),
        };
        Ok(Self { filter: &list.filter, sort: &list.sort, tags, all, labels })
    }

    /// For a query by push time without a filter, which the store answers: whether the oldest come first.
    fn oldest_first(&self) -> Option<bool> {
        let first = self.sort.iter().find(|key| SORTED_BY.contains(&key.key.as_str()));
        let order = first.map_or(Some(false), |key| (key.key == "push_time").then_some(!key.descending));
        order.filter(|_| self.filter.is_empty())
    }

    /// The one artifact that the filter may accept.
    fn only(&self) -> Option<Reference> {
        if let Tags::Matching(Pattern::Exact(tag)) = self.tags {
            return tag.parse().ok().map(Reference::Tag);
        }
        self.filter.exact("digest")?.parse().ok().map(Reference::Digest)
    }

    fn asks(&self, keys: &[&str]) -> bool {
        keys.iter().any(|key| self.filter.get(key).is_some() || self.sort.iter().any(|sort| sort.key == *key))
    }

    fn survey(&self) -> SearchedFields {
        let types = self.asks(&["media_type", "type"]);
        SearchedFields {
            all: self.all,
            tags: !matches!(self.tags, Tags::Any),
            types,
            artifact_types: self.asks(&["artifact_type"]),
        }
    }

    /// Filters the candidates.
    fn of(&self, req: &ApiRequest<'_>, mut all: Vec<Candidate>) -> Vec<Candidate> {
        all.retain(|candidate| self.takes(candidate));
        if !self.labels.is_empty() {
            req.visible(|model| all.retain(|candidate| self.is_labelled(model, candidate)));
        }
        all
    }

    fn is_labelled(&self, model: VisibleModel<'_>, candidate: &Candidate) -> bool {
        let on = model.label_ids(LIST_ARTIFACTS, &candidate.repository.name, &candidate.view.digest);
        self.labels.iter().all(|label| on.contains(label))
    }

    fn takes(&self, candidate: &Candidate) -> bool {
        let tagged = match self.tags {
            Tags::Any => true,
            Tags::None => candidate.tags.is_empty(),
            Tags::Some => !candidate.tags.is_empty(),
            Tags::Matching(pattern) => candidate.tags.iter().any(|tag| pattern.accepts(Field::Text(tag.as_str()))),
        };
        tagged && self.matches(candidate)
    }

    fn matches(&self, candidate: &Candidate) -> bool {
        let view = &candidate.view;
        let digest = LazyCell::new(|| view.digest.to_string());
        self.filter.matches(|key| match key {
            "digest" | "Digest" => Some(Field::Text(&digest)),
            "id" => Some(Field::Number(view.id.into())),
            "size" => Some(Field::Number(i64::try_from(view.total).unwrap_or(i64::MAX))),
            "push_time" => Some(Field::at(view.pushed)),
            "pull_time" => Some(Field::at(view.pulled.unwrap_or(Timestamp(0)))),
            "manifest_media_type" => Some(Field::Text(view.media_type.as_str())),
            "artifact_type" => Some(Field::Text(view.artifact_type.as_ref().map_or("", |is| is.as_str()))),
            "repository_name" => Some(Field::Text(candidate.repository.name.as_str())),
            "repository_id" => Some(Field::Number(candidate.repository.id.into())),
            "media_type" => candidate.types.as_ref().map(|(media_type, _)| Field::Text(media_type)),
            "type" => candidate.types.as_ref().map(|(_, kind)| Field::Text(kind)),
            _ => None,
        })
    }

    /// Compares by the requested keys; by default the most recently pushed comes first.
    fn compare(&self, a: &Candidate, b: &Candidate) -> Ordering {
        let by = |key: &str| match key {
            "push_time" => a.view.pushed.cmp(&b.view.pushed),
            "pull_time" => a.view.pulled.cmp(&b.view.pulled),
            "size" => a.view.total.cmp(&b.view.total),
            "id" => a.view.id.cmp(&b.view.id),
            "digest" => a.view.digest.cmp(&b.view.digest),
            "repository_name" => a.repository.name.cmp(&b.repository.name),
            "type" => a.types.as_ref().map(|(_, kind)| kind).cmp(&b.types.as_ref().map(|(_, kind)| kind)),
            _ => Ordering::Equal,
        };
        let asked = self.sort.iter().map(|key| if key.descending { by(&key.key).reverse() } else { by(&key.key) });
        asked.fold(Ordering::Equal, Ordering::then).then_with(|| newest_first(a, b))
    }

    fn selection(&self, page: Page) -> PageSelection<Candidate, impl Fn(&Candidate, &Candidate) -> Ordering> {
        PageSelection::new(page, |a: &Candidate, b: &Candidate| self.compare(a, b))
    }
}

fn newest_first(a: &Candidate, b: &Candidate) -> Ordering {
    (b.view.pushed, b.view.id, b.repository.id).cmp(&(a.view.pushed, a.view.id, a.repository.id))
}

/// The sort keys of artifacts.
const SORTED_BY: [&str; 7] = ["push_time", "pull_time", "size", "id", "digest", "repository_name", "type"];

/// A page of the artifacts of a repository.
pub(crate) async fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (list, with) = (req.list()?, with(req, true)?);
    let (wanted, name, permit) = (Wanted::read(&list)?, repository(req)?, req.project()?);
    let services = req.call.services();
    let (candidates, total) = if let Some(oldest_first) = wanted.oldest_first() {
        let shown = services.artifacts.artifacts(permit, &name, oldest_first, list.page.parts()).await?;
        (shown.items, shown.total)
    } else {
        let mut selection = wanted.selection(list.page);
        let mut select = |batch| selection.add(wanted.of(req, batch));
        services.artifacts.survey(permit, &name, (wanted.survey(), wanted.only()), &mut select).await?;
        let page = selection.finish();
        (page.items, page.total)
    };
    let shown = services.artifacts.details(permit, candidates, with).await?;
    lists::respond(req, list.page, with_scans(req, permit, shown).await?, total)
}

/// The media type in which the client wants reports: the first supported one that it names. Both have the same format.
fn report_type(req: &ApiRequest<'_>) -> Option<&'static str> {
    let named = req.call.headers().get_all("x-accept-vulnerabilities").iter();
    let named = named.flat_map(|value| value.to_str().unwrap_or_default().split(','));
    let mut named = named.filter(|one| !one.trim().is_empty()).peekable();
    if named.peek().is_none() {
        return Some(REPORT_TYPES[0]);
    }
    named.find_map(|one| REPORT_TYPES.into_iter().find(|known| is_same_type(known, one)))
}

/// Converts artifacts to their API form, with the requested overviews.
async fn with_scans(
    req: &ApiRequest<'_>,
    permit: &ProjectPermit,
    artifacts: Vec<artifacts::Artifact>,
) -> Result<Vec<api_types::content::Artifact>, Error> {
    let report_type = report_type(req);
    let scan = flag(req, "with_scan_overview", false)? && report_type.is_some();
    let parts = OverviewParts { scan, sbom: flag(req, "with_sbom_overview", false)? };
    let scans = req.call.services().scanning.scan_overviews(permit, &artifacts, parts).await?;
    let (both, report_type) = (artifacts.into_iter().zip(scans), report_type.unwrap_or_default());
    Ok(req.visible(|model| both.map(|(one, scans)| show::artifact(model, one, scans, report_type)).collect()))
}

/// A page of the artifacts of all visible repositories of a project. As in Harbor, it requires a login.
pub(crate) async fn list_of_project(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (list, with) = (req.list()?, with(req, false)?);
    let latest = flag(req, "latest_in_repository", false)?;
    req.logged_in()?;
    let key = req.matched.project(req.call.headers())?.ok_or_else(|| error::not_found("project"))?;
    let permit = req.permit_project(SEE_PROJECT, &key).or_else(|_| req.permit_project(LIST_ARTIFACTS, &key))?;
    if req.visible(|model| model.repositories(LIST_ARTIFACTS, permit.name())).is_nothing() {
        req.permit_project(LIST_ARTIFACTS, &key)?;
    }
    let wanted = Wanted::read(&list)?;
    let given = |key| list.filter.get(key).is_some();
    if latest && given("media_type") == given("artifact_type") {
        return Err(error::bad_request("latest_in_repository takes either media_type or artifact_type in q"));
    }
    let (artifacts, visibility) = (&req.call.services().artifacts, req.visibility());
    let kept = if wanted.oldest_first() == Some(false) {
        artifacts.project_artifacts(&permit, &visibility, list.page.parts())?
    } else {
        None
    };
    let found = if let Some(kept) = kept {
        Paged { items: kept.items, total: kept.total, page: list.page }
    } else {
        let (mut selection, mut newest) = (wanted.selection(list.page), BTreeMap::new());
        let mut select = |batch| {
            if !latest {
                return selection.add(wanted.of(req, batch));
            }
            for candidate in wanted.of(req, batch) {
                if newest.get(&candidate.repository.id).is_none_or(|other| newest_first(&candidate, other).is_lt()) {
                    newest.insert(candidate.repository.id, candidate);
                }
            }
            Ok(())
        };
        artifacts.survey_project(&permit, &visibility, wanted.survey(), &mut select).await?;
        selection.add(newest.into_values())?;
        selection.finish()
    };
    let shown = artifacts.details(&permit, found.items, with).await?;
    lists::respond(req, list.page, with_scans(req, &permit, shown).await?, found.total)
}

/// An artifact.
pub(crate) async fn get(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let with = with(req, false)?;
    flag(req, "with_signature", false)?;
    let found =
        req.call.services().artifacts.artifact(req.project()?, &repository(req)?, &reference(req)?, with).await?;
    ApiRequest::json(&with_scans(req, req.project()?, vec![found]).await?.pop())
}

/// Lists the sites that hold a whole artifact. It requires a login, since it names and queries sites.
pub(crate) async fn holders(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.logged_in()?;
    let [project, path] = ["project_name", "repository_name"].map(|part| req.matched.param(part).unwrap_or_default());
    let name = format!("{project}/{path}").parse().map_err(|_| error::not_found("project"))?;
    let (permit, reference) = (req.permit_repository(READ_ARTIFACT, &name)?, reference(req)?);
    let services = req.call.services();
    let image = services.placement.readable_image((&permit, READ_ARTIFACT), name, reference, Purpose::Placement);
    let image = list_query(req.call, |_| async { Ok(image.await?) }).await?;
    let turn = crate::forwarding::turn_to_ask_all(req.call).await?;
    let mut holders = services.placement.holders(&image, placement::Reach::Unreported, turn).await?;
    if let Ok(permit) = req.call.authorizer().permit_administration(&req.call.principal) {
        holders.sites.extend(services.placement.sites_without_right(&permit, &image).await);
    }
    ApiRequest::json(&holders)
}

/// Names all that a delete of the artifact would take.
pub(crate) fn preview_delete(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (name, reference) = (repository(req)?, reference(req)?);
    ApiRequest::json(&req.call.services().artifacts.preview_delete(req.project()?, &name, &reference)?)
}

/// Deletes an artifact with all its tags.
pub(crate) async fn delete(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (name, reference) = (repository(req)?, reference(req)?);
    req.call.services().artifacts.delete_artifact(req.project()?, &name, &reference, &req.call.id).await?;
    Ok(ApiRequest::done())
}

/// Puts a label on an artifact.
pub(crate) async fn add_label(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let LabelReq { id, .. } = req.read().await?;
    let label = id.ok_or_else(|| error::bad_request("id must be a label id"))?;
    // An id that is out of range is not found.
    let label = u32::try_from(label).map_err(|_| error::not_found("label"))?;
    let (name, reference) = (repository(req)?, reference(req)?);
    req.call.services().artifacts.add_label(req.project()?, (&name, &reference), label, &req.call.id).await?;
    Ok(ApiRequest::done())
}

/// Takes a label off an artifact.
pub(crate) async fn remove_label(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let label = u32::try_from(req.matched.id("label_id")?).map_err(|_| error::not_found("label"))?;
    let (name, reference) = (repository(req)?, reference(req)?);
    req.call.services().artifacts.remove_label(req.project()?, (&name, &reference), label, &req.call.id).await?;
    Ok(ApiRequest::done())
}

/// Copies an artifact from another repository of this node.
pub(crate) async fn copy(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (wanted, Copied { taken, .. }) = super::promotion::copy_from_query(req, None).await?;
    let to = repository(req)?;
    let warning = (!taken.is_empty()).then(|| {
        let named: Vec<_> = taken.iter().take(NAMED_TAGS).map(protocol::Tag::as_str).collect();
        let more = if taken.len() > NAMED_TAGS { " and more" } else { "" };
        format!(
            "tags not set, because they name other artifacts in {to}: {}{more}. To move one, copy by that tag",
            named.join(", ")
        )
    });
    let created = req.created(&format!("{}/{wanted}", req.call.path().trim_end_matches('/')));
    Ok(ApiRequest::warning(created, warning.as_deref()))
}

/// A page of an artifact's accessories.
pub(crate) async fn accessories(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (list, name) = (req.list()?, repository(req)?);
    let page = (list.filter.is_empty() && list.sort.is_empty()).then_some(list.page.parts());
    let (subject, found) =
        req.call.services().artifacts.accessories(req.project()?, &name, &reference(req)?, page).await?;
    let all = found.items.iter().map(|view| show::accessory(name.as_str(), &subject, view));
    if page.is_some() {
        return lists::respond(req, list.page, all.collect(), found.total);
    }
    let page = sorted::page(&list, all, |one, key| match key {
        "digest" | "Digest" => Some(Field::Text(&one.digest)),
        "type" | "Type" => Some(Field::Text(&one.kind)),
        "id" => Some(Field::Number(one.id)),
        "size" => Some(Field::Number(one.size)),
        "creation_time" => one.creation_time.timestamp().map(Field::at),
        _ => None,
    });
    page.respond(&req.call.head.uri)
}

/// Returns one of an artifact's additions beyond its manifest.
pub(crate) async fn addition(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let addition = req.matched.param("addition").unwrap_or_default();
    if !ADDITIONS.contains(&addition) {
        return Err(error::unprocessable(format!("addition in path should be one of {ADDITIONS:?}")));
    }
    let (permit, name, reference) = (req.project()?, repository(req)?, reference(req)?);
    let services = req.call.services();
    if addition == "build_history" {
        let history = services.artifacts.build_history(permit, &name, &reference).await?;
        return ApiRequest::json(&history);
    }
    if addition == "vulnerabilities" {
        // Reports by their media types. An artifact that was never scanned has none.
        let report = services.scanning.vulnerability_report(permit, &name, &reference).await?;
        return ApiRequest::json(&report_type(req).zip(report).into_iter().collect::<BTreeMap<_, _>>());
    }
    if addition == "sbom" {
        let document = services.scanning.sbom_document(permit, &name, &reference).await?;
        let mut response = Response::new(Body::full(document.ok_or_else(|| error::not_found("SBOM"))?));
        // Whoever may push can have written these bytes, so a browser must neither show nor run them.
        let headers = [
            (CONTENT_TYPE, "application/json"),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'"),
            (CONTENT_DISPOSITION, "attachment"),
        ];
        for (name, value) in headers {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        return Ok(response);
    }
    let text = |text| services.artifacts.artifact_text(permit, &name, &reference, text);
    let part = |part| services.artifacts.chart_part(permit, &name, &reference, part);
    let (content, content_type) = match ChartPart::named(addition) {
        None if addition == "files" => {
            return ApiRequest::json(&services.artifacts.artifact_files(permit, &name, &reference).await?);
        }
        None => (text(ArtifactText::License).await?, "text/plain; charset=utf-8"),
        Some(ChartPart::Readme) => (text(ArtifactText::Readme).await?, "text/markdown; charset=utf-8"),
        Some(ChartPart::Values) => (part(ChartPart::Values).await?, "text/plain; charset=utf-8"),
        Some(ChartPart::Dependencies) => (part(ChartPart::Dependencies).await?, "application/json; charset=utf-8"),
    };
    let mut response = ApiRequest::text(content);
    let headers = [(CONTENT_TYPE, content_type), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    for (name, value) in headers {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    Ok(response)
}
