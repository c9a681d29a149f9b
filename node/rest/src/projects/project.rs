//! Projects themselves.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use admin::ProjectDetails;
use api_types::project::{
    CveAllowlist, CveAllowlistItem, Project, ProjectDeletable, ProjectMetadata, ProjectReq, ProjectSummary,
    ProjectSummaryQuota,
};
use auth::policy::roles::{DEVELOPER, GUEST, LIMITED_GUEST, MAINTAINER, PROJECT_ADMIN};
use auth::policy::{AccessDenial, AccessTarget, Permission, Resource, Verb, VisibleModel};
use gates::KeptAllowlist;
use model::{ProjectChange, ProjectEntry, ProxySettings, UPSTREAMS, kept_upstreams};
use projects::metadata::add_change;
use projects::{NewProject, QuotaKind};
use protocol::ProjectName;
use protocol::record::value::TagMode;
use server::Response;

use super::{header_flag, number, time};
use crate::error;
use crate::error::Error;
use crate::paged::Paged;
use crate::q::{Field, SortKey, flag};
use crate::request::{ApiRequest, refused, refused_by_system};

/// Most vulnerabilities in an allowlist, provided that they fit into a record.
const MAX_ALLOWED: usize = 200;

/// Rejects a registry token, so that nobody mistakes a partial list for a full one. Anonymous callers may list.
fn no_token(req: &ApiRequest<'_>) -> Result<(), Error> {
    if req.principal().scope_allows_administration() {
        return Ok(());
    }
    Err(refused(req.call, AccessDenial::Challenge))
}

/// Returns a property of a project by any of the names that clients use.
fn field<'a>(model: VisibleModel<'_>, project: &'a ProjectEntry, name: &str) -> Option<Field<'a>> {
    let settings = &project.settings;
    match name {
        "name" | "Name" => Some(Field::Text(project.name.as_str())),
        "project_id" | "ProjectID" => Some(Field::Number(settings.id.into())),
        "public" | "Public" => Some(Field::Flag(settings.public)),
        "owner" | "owner_name" | "OwnerName" => Some(Field::Text(&settings.owner)),
        "owner_id" | "OwnerID" => Some(Field::Number(model.owner_id(project).map_or(0, i64::from))),
        "creation_time" | "CreationTime" => Some(Field::at(settings.created)),
        "update_time" | "UpdateTime" => Some(Field::at(settings.updated)),
        _ => None,
    }
}

fn compare(keys: &[SortKey], a: &ProjectEntry, b: &ProjectEntry) -> Ordering {
    let by = |key: &SortKey| {
        let order = match key.key.as_str() {
            "name" => a.name.cmp(&b.name),
            "project_id" => a.settings.id.cmp(&b.settings.id),
            "creation_time" => a.settings.created.cmp(&b.settings.created),
            "update_time" => a.settings.updated.cmp(&b.settings.updated),
            "owner" | "owner_name" => a.settings.owner.cmp(&b.settings.owner),
            _ => Ordering::Equal,
        };
        if key.descending { order.reverse() } else { order }
    };
    keys.iter().map(by).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

pub(crate) async fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    no_token(req)?;
    let (asked, query, visibility) = (req.list()?, req.call.query()?, req.visibility());
    // The details cost little here, so they are always given.
    crate::content::flag(req, "with_detail", true)?;
    let part = query.one("name")?.unwrap_or_default().to_lowercase();
    let owner = query.one("owner")?.filter(|owner| !owner.is_empty());
    let public = match query.one("public")? {
        None | Some("") => None,
        Some(text) => Some(flag(text).ok_or_else(|| error::unprocessable("public must be true or false"))?),
    };
    let wants = |model: VisibleModel<'_>, project: &ProjectEntry| {
        // Names are lowercase.
        project.name.as_str().contains(&part)
            && owner.is_none_or(|owner| project.settings.owner == owner)
            && public.is_none_or(|public| project.settings.public == public)
            && asked.filter.matches(|name| field(model, project, name))
    };
    let seen = req.call.services().projects.seen_projects(&visibility, wants);
    let page = asked.page.sorted(seen, |a, b| compare(&asked.sort, a, b));
    let mut shown = Vec::with_capacity(page.items.len());
    for project in &page.items {
        shown.push(show(project, &req.call.services().admin.about_project(&visibility, project).await?));
    }
    Paged { items: shown, total: page.total, page: page.page }.respond(&req.call.head.uri)
}

/// Checks whether a project name is taken. Callers who may create projects learn that for any name; others only for
/// visible projects.
pub(crate) fn head(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let query = req.call.query()?;
    let name = query.one("project_name")?.ok_or_else(|| error::unprocessable("project_name in query is required"))?;
    let permit = req.call.authorizer().permit_create_project(req.principal()).ok();
    let there = name.parse().is_ok_and(|name| req.visible(|model| model.is_name_taken(&name, permit.as_ref())));
    if there { Ok(ApiRequest::done()) } else { Err(error::not_found("project")) }
}

pub(crate) async fn create(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let permit = |req: &ApiRequest<'_>| {
        let permit = req.call.authorizer().permit_create_project(req.principal());
        permit.map_err(|denied| refused_by_system(req.call, denied))
    };
    permit(req)?;
    let by_name = header_flag(req, "x-resource-name-in-location")?;
    let asked: ProjectReq = req.read().await?;
    let permit = permit(req)?;
    let name = asked.project_name.as_deref().unwrap_or_default();
    let name: ProjectName = name.parse().map_err(|error| error::bad_request(format!("project_name: {error}")))?;
    let mut change = wanted(&asked)?;
    if matches!(change.mode, Some(TagMode::Home(_))) {
        return Err(error::bad_request("tag_home can only be set after the project is created"));
    }
    stand_for(req, &asked, None, &mut change)?;
    // Only administrators set a project's quota; other callers' values are not applied (CVE-2019-16097).
    let quota = match asked.storage_limit {
        None | Some(0) => None,
        Some(bytes) => {
            Some(QuotaKind::read_limit(bytes)?).filter(|_| req.call.authorizer().is_administrator(req.principal()))
        }
    };
    let set = change.metadata.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let new = NewProject {
        name,
        public: change.public.unwrap_or_default(),
        sparse: change.sparse.unwrap_or_default(),
        metadata: set.collect(),
        quota,
    };
    let made = req.call.services().projects.create_project(&permit, new, &req.call.id).await?;
    let place = if by_name { made.name.to_string() } else { made.settings.id.to_string() };
    let is_ignored = asked.storage_limit.is_some_and(|bytes| bytes != 0) && quota.is_none();
    let ignored = [(is_ignored, "storage_limit is ignored: only system administrators set quotas")];
    let created = req.created(&format!("/api/v2.0/projects/{place}"));
    Ok(ApiRequest::ignoring(
        ApiRequest::warning(created, req.call.services().gates.switch_warning(&made.name)),
        &ignored,
    ))
}

/// The ids of the registries that a client names for a project, in order; `None`: unspecified.
fn registries(known: &[(String, u32)], asked: &ProjectReq, now: &[u32]) -> Result<Option<Vec<u32>>, Error> {
    let absent = |what: &str| error::bad_request(format!("there is no registry {what} to use as an upstream"));
    let by_id =
        |id: i64| u32::try_from(id).ok().filter(|id| known.iter().any(|(_, known)| known == id) || now.contains(id));
    match (&asked.registries, asked.registry_id) {
        (Some(names), _) => {
            let by_name = |name: &String| {
                known.iter().find(|(known, _)| known == name).map(|(_, id)| *id).ok_or_else(|| absent(name))
            };
            names.iter().map(by_name).collect::<Result<_, _>>().map(Some)
        }
        // Clients that know of one registry send that one back.
        (None, Some(id)) if now.first().is_some_and(|first| i64::from(*first) == id) => Ok(None),
        (None, Some(id)) => Ok(Some(vec![by_id(id).ok_or_else(|| absent(&id.to_string()))?])),
        (None, None) => Ok(None),
    }
}

/// Makes a project a proxy for the registries that a client names. Everybody who may pull there uses this node's
/// upstream credentials, so it requires the right to change registries. Other callers do not learn which registries
/// exist.
fn stand_for(
    req: &ApiRequest<'_>,
    asked: &ProjectReq,
    project: Option<&ProjectEntry>,
    change: &mut ProjectChange,
) -> Result<(), Error> {
    const BIND: Permission = Permission::new(Resource::Registry, Verb::Update);
    let now = project.map(|project| ProxySettings::upstreams_of(&project.settings)).unwrap_or_default();
    let permit = req.permit_system(BIND);
    let named = registries(&req.visible(|model| model.upstream_ids(permit.as_ref().ok(), &now)), asked, &now);
    if named.as_ref().is_ok_and(|named| named.as_ref().is_none_or(|named| *named == now)) {
        return Ok(());
    }
    permit?;
    let wanted = named?.unwrap_or_default();
    let kept = (!wanted.is_empty()).then(|| kept_upstreams(&wanted));
    change.metadata.push((UPSTREAMS.to_owned(), kept));
    Ok(())
}

/// Converts a request to a change. Every field is validated, and none is ignored.
fn wanted(asked: &ProjectReq) -> Result<ProjectChange, Error> {
    let mut change = ProjectChange { public: asked.public, ..ProjectChange::default() };
    for (name, value) in asked.metadata.iter().flat_map(said) {
        let is_unset = value.is_empty() && matches!(name, "public" | "retention_id");
        if value.is_empty() && name == projects::TAG_HOME {
            add_change(&mut change, name, None)?;
        } else if !is_unset {
            add_change(&mut change, name, Some(value))?;
        }
    }
    if let Some(list) = &asked.cve_allowlist {
        change.metadata.push((projects::ALLOWLIST.to_owned(), Some(kept(list)?)));
    }
    Ok(change)
}

/// The metadata fields of a request, by name.
fn said(metadata: &ProjectMetadata) -> impl Iterator<Item = (&'static str, &str)> {
    let ProjectMetadata {
        public,
        enable_content_trust,
        enable_content_trust_cosign,
        prevent_vul,
        severity,
        auto_scan,
        publish_verdicts,
        tag_fallback,
        complete_pulls,
        push_copies,
        push_regions,
        auto_sbom_generation,
        reuse_sys_cve_allowlist,
        retention_id,
        proxy_speed_kb,
        max_upstream_conn,
        proxy_cache_local_on_not_found,
        proxy_referrer_api,
        proxy_cache_filter_pattern,
        proxy_cache_filter_kind,
        proxy_cache_deny_pattern,
        proxy_cache_freshness,
        proxy_cache_immutable_tags,
        proxy_cache_platforms,
        proxy_cache_pins,
        proxy_cache_in_path,
        proxy_cache_bytes,
        sparse,
        tag_home,
        retention_schedule,
        retention_without_sites,
    } = metadata;
    let all = [
        ("public", public),
        ("enable_content_trust", enable_content_trust),
        ("enable_content_trust_cosign", enable_content_trust_cosign),
        ("prevent_vul", prevent_vul),
        ("severity", severity),
        ("auto_scan", auto_scan),
        ("publish_verdicts", publish_verdicts),
        (projects::TAG_FALLBACK, tag_fallback),
        (projects::COMPLETE_PULLS, complete_pulls),
        (projects::PUSH_COPIES, push_copies),
        (projects::PUSH_REGIONS, push_regions),
        ("auto_sbom_generation", auto_sbom_generation),
        ("reuse_sys_cve_allowlist", reuse_sys_cve_allowlist),
        ("retention_id", retention_id),
        ("proxy_speed_kb", proxy_speed_kb),
        ("max_upstream_conn", max_upstream_conn),
        ("proxy_cache_local_on_not_found", proxy_cache_local_on_not_found),
        ("proxy_referrer_api", proxy_referrer_api),
        ("proxy_cache_filter_pattern", proxy_cache_filter_pattern),
        ("proxy_cache_filter_kind", proxy_cache_filter_kind),
        ("proxy_cache_deny_pattern", proxy_cache_deny_pattern),
        ("proxy_cache_freshness", proxy_cache_freshness),
        ("proxy_cache_immutable_tags", proxy_cache_immutable_tags),
        ("proxy_cache_platforms", proxy_cache_platforms),
        ("proxy_cache_pins", proxy_cache_pins),
        (projects::IN_PATH, proxy_cache_in_path),
        ("proxy_cache_bytes", proxy_cache_bytes),
        ("sparse", sparse),
        ("tag_home", tag_home),
        (projects::RETENTION_SCHEDULE, retention_schedule),
        (projects::RETENTION_WITHOUT_SITES, retention_without_sites),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)))
}

pub(crate) fn kept(list: &CveAllowlist) -> Result<String, Error> {
    let given = list.items.iter().flatten().map(|item| item.cve_id.clone().unwrap_or_default());
    let items: Vec<String> = given.collect();
    let good = |id: &String| (1..=64).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_graphic());
    if items.len() > MAX_ALLOWED || !items.iter().all(good) {
        return Err(error::bad_request(format!(
            "cve_allowlist may have at most {MAX_ALLOWED} items, each with a cve_id"
        )));
    }
    serde_json::to_string(&KeptAllowlist { items, expires_at: list.expires_at }).map_err(Error::internal)
}

fn allowlist(project: &ProjectEntry) -> CveAllowlist {
    let kept = project.settings.metadata.get(projects::ALLOWLIST);
    let kept: KeptAllowlist = kept.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let item = |id| CveAllowlistItem { cve_id: Some(id) };
    CveAllowlist {
        id: Some(project.settings.id.into()),
        project_id: Some(project.settings.id.into()),
        expires_at: kept.expires_at,
        items: Some(kept.items.into_iter().map(item).collect()),
        creation_time: Some(time(project.settings.created)),
        update_time: Some(time(project.settings.updated)),
    }
}

fn shown_metadata(project: &ProjectEntry, about: &ProjectDetails) -> ProjectMetadata {
    let mut all = projects::all(&project.settings);
    // These name repositories and tags.
    let of_content =
        ["proxy_cache_filter_pattern", "proxy_cache_deny_pattern", "proxy_cache_pins", "proxy_cache_immutable_tags"];
    let of_sites = [projects::TAG_HOME, projects::RETENTION_WITHOUT_SITES];
    let is_hidden = |name| {
        (!about.is_seen_whole && of_content.contains(&name)) || (!about.is_for_account && of_sites.contains(&name))
    };
    let mut take = |name| all.remove(name).filter(|_| !is_hidden(name));
    ProjectMetadata {
        public: take("public"),
        enable_content_trust: take("enable_content_trust"),
        enable_content_trust_cosign: take("enable_content_trust_cosign"),
        prevent_vul: take("prevent_vul"),
        severity: take("severity"),
        auto_scan: take("auto_scan"),
        publish_verdicts: take("publish_verdicts"),
        tag_fallback: take(projects::TAG_FALLBACK),
        complete_pulls: take(projects::COMPLETE_PULLS),
        push_copies: take(projects::PUSH_COPIES),
        push_regions: take(projects::PUSH_REGIONS),
        auto_sbom_generation: take("auto_sbom_generation"),
        reuse_sys_cve_allowlist: take("reuse_sys_cve_allowlist"),
        retention_id: about.has_retention.then(|| project.settings.id.to_string()),
        proxy_speed_kb: take("proxy_speed_kb"),
        max_upstream_conn: take("max_upstream_conn"),
        proxy_cache_local_on_not_found: take("proxy_cache_local_on_not_found"),
        proxy_referrer_api: take("proxy_referrer_api"),
        proxy_cache_filter_pattern: take("proxy_cache_filter_pattern"),
        proxy_cache_filter_kind: take("proxy_cache_filter_kind"),
        proxy_cache_deny_pattern: take("proxy_cache_deny_pattern"),
        proxy_cache_freshness: take("proxy_cache_freshness"),
        proxy_cache_immutable_tags: take("proxy_cache_immutable_tags"),
        proxy_cache_platforms: take("proxy_cache_platforms"),
        proxy_cache_pins: take("proxy_cache_pins"),
        proxy_cache_in_path: take(projects::IN_PATH),
        proxy_cache_bytes: take("proxy_cache_bytes"),
        sparse: take("sparse"),
        tag_home: take("tag_home"),
        retention_schedule: take(projects::RETENTION_SCHEDULE),
        retention_without_sites: take(projects::RETENTION_WITHOUT_SITES),
    }
}

/// Converts a project to its API form.
pub(crate) fn show(project: &ProjectEntry, about: &ProjectDetails) -> Project {
    let settings = &project.settings;
    Project {
        project_id: settings.id.into(),
        owner_id: about.owner.map_or(0, i64::from),
        name: project.name.to_string(),
        registry_id: about.upstreams.first().map(|(id, _)| i64::from(*id)),
        registries: about.upstreams.iter().map(|(_, name)| name.clone()).collect(),
        mirror_of: about.mirror_of.clone(),
        gated: (about.is_gated && about.mirror_of.is_some()).then_some(true),
        creation_time: time(settings.created),
        update_time: time(settings.updated),
        deleted: false,
        owner_name: settings.owner.clone(),
        togglable: false,
        current_user_role_id: about.roles.first().copied().map_or(0, i64::from),
        current_user_role_ids: about.roles.iter().copied().map(i64::from).collect(),
        repo_count: number(about.repositories),
        metadata: Some(shown_metadata(project, about)),
        cve_allowlist: Some(allowlist(project)),
    }
}

pub(crate) async fn get(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let project = req.project()?.project();
    ApiRequest::json(&show(project, &req.call.services().admin.about_project(&req.visibility(), project).await?))
}

pub(crate) async fn update(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let mut asked: ProjectReq = req.read().await?;
    // Clients send back the id of the project's own retention policy.
    let own = req.project()?.project().settings.id.to_string();
    if let Some(metadata) = &mut asked.metadata {
        metadata.retention_id.take_if(|id| *id == own);
    }
    let mut change = wanted(&asked)?;
    stand_for(req, &asked, Some(req.project()?.project()), &mut change)?;
    req.call.services().projects.change_project(req.project()?, change, &req.call.id).await?;
    let name = req.project()?.name().as_str();
    let ignored = [
        (
            asked.project_name.is_some_and(|it| !it.is_empty() && it != name),
            "project_name is ignored: a project can't be renamed",
        ),
        (asked.storage_limit.is_some_and(|bytes| bytes != 0), "storage_limit is ignored: change a quota under /quotas"),
    ];
    Ok(ApiRequest::ignoring(changed(req)?, &ignored))
}

/// The response to a change of a project's settings.
pub(super) fn changed(req: &ApiRequest<'_>) -> Result<Response, Error> {
    Ok(ApiRequest::warning(ApiRequest::done(), req.call.services().gates.switch_warning(req.project()?.name())))
}

pub(crate) async fn delete(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.call.services().projects.delete_project(req.project()?, &req.call.id).await?;
    Ok(ApiRequest::done())
}

/// The project name in the path, for routes whose project need not exist.
fn named(req: &ApiRequest<'_>) -> Result<ProjectName, Error> {
    let name = req.matched.param("project_name").unwrap_or_default();
    name.parse().map_err(|_| error::not_found("project"))
}

pub(crate) async fn delete_full(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.call.services().projects.delete_full_project(req.administrator()?, &named(req)?, &req.call.id).await?;
    Ok(ApiRequest::done())
}

pub(crate) async fn merge(req: &ApiRequest<'_>, merges: bool) -> Result<Response, Error> {
    req.call.services().admin.merge_project(req.administrator()?, &named(req)?, merges, &req.call.id).await?;
    Ok(ApiRequest::done())
}

pub(crate) async fn undelete(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (permit, name) = (req.administrator()?, named(req)?);
    let id = req.call.query()?.one("id")?.map(str::to_owned);
    ApiRequest::json(
        &req.call.services().lifecycle.undelete_project(permit, (&name, id.as_deref()), &req.call.id).await?,
    )
}

pub(crate) async fn discard(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (permit, name) = (req.administrator()?, named(req)?);
    let id = req.call.query()?.one("id")?.map(str::to_owned).ok_or_else(|| error::bad_request("id is missing"))?;
    req.call.services().lifecycle.discard_project(permit, (&name, &id), &req.call.id).await?;
    Ok(ApiRequest::done())
}

pub(crate) fn deletable(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let deletable = req.call.services().artifacts.project_totals(req.project()?)?.repositories == 0;
    let message = if deletable { "" } else { "the project contains repositories, can not be deleted" };
    ApiRequest::json(&ProjectDeletable { deletable, message: message.into() })
}

pub(crate) async fn summary(req: &ApiRequest<'_>) -> Result<Response, Error> {
    const MEMBERS: Permission = Permission::new(Resource::Member, Verb::List);
    const QUOTA: Permission = Permission::new(Resource::Quota, Verb::Read);
    let (permit, services) = (req.project()?, req.call.services());
    let may = |permission| req.call.authorizer().may(req.principal(), permission, AccessTarget::Project(permit.name()));
    let about = services.admin.about_project(&req.visibility(), permit.project()).await?;
    let mut summary = ProjectSummary { repo_count: number(about.repositories), ..ProjectSummary::default() };
    if may(MEMBERS) {
        let counts = services.projects.count_members(permit);
        let count = |role| counts.get(&role).copied().map_or(0, i64::from);
        summary.project_admin_count = count(PROJECT_ADMIN);
        summary.maintainer_count = count(MAINTAINER);
        summary.developer_count = count(DEVELOPER);
        summary.guest_count = count(GUEST);
        summary.limited_guest_count = count(LIMITED_GUEST);
    }
    if may(QUOTA) {
        let storage = |bytes| BTreeMap::from([("storage".to_owned(), bytes)]);
        let hard = storage(QuotaKind::shown_limit(services.projects.quota_of(permit.name())));
        summary.quota =
            Some(ProjectSummaryQuota { hard, used: storage(number(services.artifacts.project_totals(permit)?.bytes)) });
    }
    ApiRequest::json(&summary)
}
