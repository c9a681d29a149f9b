//! The audit log of all sites, and the export of one site's.

use admin::{AuditReader, FleetAuditQuery, SiteEntry};
use api_types::audit::{AuditLines, FleetAuditEntry, FleetAuditPage};
use auth::policy::{Permission, Resource, Verb};
use base::workers::slot_pools::without_slot;
use features::GOVERNED_KINDS;
use protocol::Timestamp;
use resources::KindAccess;
use server::Response;
use storage::audit::{AuditEvent, AuditFilter, AuditResource};
use storage::meta::{GovernedKind, Operation};

use super::{LIST, asked, failed, has_in_project};
use crate::content::flag;
use crate::error::{self, Error};
use crate::placement::number;
use crate::request::ApiRequest;
use crate::route::Need::{Administrator, LoggedIn};
use crate::route::{Names, Param, ProjectKey, Route, get, of, routes};

const MAX_LIMIT: usize = 1000;

const FILTERS: &[Param] = &[
    Param::text("q", Names::Nothing),
    Param::text("project", Names::Project),
    Param::text("sites", Names::Nothing),
    Param::flag("changes"),
    Param::number("limit", Names::Nothing),
    Param::text("cursor", Names::Nothing),
    Param::flag("ask"),
];

const RANGE: &[Param] = &[
    Param::number("after", Names::Nothing),
    Param::number("since", Names::Nothing),
    Param::number("until", Names::Nothing),
];

pub(crate) const ROUTES: &[Route] = routes! { |req|
    "listFleetAudit" => list(req).await,
        get("/mesh/audit", "mesh", LoggedIn, "This site's audit log and, at an authority, the changes at all other sites. `q` is as for `/auditlog-exts`. `project` may be a deleted one. The first page asks the sites for their last changes, unless `ask` is false.")
            .with(FILTERS).gives(of::<FleetAuditPage>).list_queries();
    "exportAudit" => export(req).await,
        get("/mesh/node/audit/lines", "mesh", Administrator, "This site's audit log as it is stored, in parts. Times are in milliseconds since 1970.")
            .with(RANGE).gives(of::<AuditLines>).list_queries();
};

async fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (params, admin) = (req.call.query()?, &req.call.services().admin);
    let text = |name| params.one(name).map(|text| text.filter(|text| !text.is_empty()));
    let reader = || reader(req, text("project")?);
    let filter = asked(req, &req.list()?)?.filter;
    let filter = if flag(req, "changes", false)? { filter.only_changes() } else { filter };
    let sites = crate::fleet::selector(text("sites")?)?;
    // The answer would tell which sites have a label.
    if text("sites")?.is_some_and(|it| it.contains('=')) && !req.call.authorizer().is_administrator(req.principal()) {
        return Err(error::denied("only an administrator may select sites by their labels"));
    }
    let limit = number("limit", text("limit")?)?.unwrap_or(50_usize).clamp(1, MAX_LIMIT);
    let read_cursor = |text: &str| {
        let cursor = text.split_once('-').and_then(|(position, key)| Some((position.parse().ok()?, key.to_owned())));
        cursor.ok_or_else(|| error::bad_request("cursor must be the `next` of a page"))
    };
    let cursor = text("cursor")?.map(read_cursor).transpose()?;
    let (mut query, mut lacking) = (FleetAuditQuery { reader: reader()?, filter, sites }, None);
    if cursor.is_none() && flag(req, "ask", true)? {
        let asking = without_slot(Box::pin(async {
            let _turn = crate::forwarding::turn_to_ask_all(req.call).await?;
            Ok::<_, Error>(admin.complete_audit(&query).await)
        }));
        lacking = Some(asking.await.map_err(|full| Error::too_many(2, full.to_string()))??);
        // Rights may have changed during the wait.
        query.reader = reader()?;
    }
    let (found, next) = admin.fleet_audit(&query, cursor, limit).await.map_err(failed)?;
    let (is_admin, changes) =
        (req.call.authorizer().is_administrator(req.principal()), AuditFilter::default().only_changes());
    let show = |SiteEntry { site, is_suspect, entry }| FleetAuditEntry {
        entry: super::new(req, &entry),
        site,
        suspect: is_suspect,
        request: entry.act.request.to_string(),
        address: entry.act.via.address.filter(|_| is_admin).map(|address| address.to_string()),
        changes: if changes.matches(&entry) && (is_admin || administers(req, &entry.told)) {
            req.call.services().audit.with_role_names(entry.told).into_changes()
        } else {
            Vec::new()
        },
    };
    let next = next.map(|(position, key)| format!("{position}-{key}"));
    ApiRequest::json(&FleetAuditPage { entries: found.into_iter().map(show).collect(), next, lacking })
}

/// The right by which the caller reads. The log of a deleted project is for those who may read all of it.
fn reader(req: &ApiRequest<'_>, project: Option<&str>) -> Result<AuditReader, Error> {
    let system = req.permit_system(LIST);
    let Some(name) = project else {
        return Ok(system.map_or_else(|_| AuditReader::Visible(req.visibility()), AuditReader::System));
    };
    let permit = req.permit_project(Permission::new(Resource::Log, Verb::List), &ProjectKey::Name(name.into()));
    match (permit, system) {
        (Ok(permit), _) => Ok(AuditReader::Project(permit)),
        (Err(error), Ok(system)) => {
            let reader = req.call.services().admin.reader_of_deleted(system, name).map_err(failed)?;
            reader.ok_or(error)
        }
        (Err(error), Err(_)) => Err(error),
    }
}

/// Whether the values are those of a project that the caller administers. The right to its log alone shows no values,
/// and nor does an item of the system that is filed under a project.
fn administers(req: &ApiRequest<'_>, told: &AuditEvent) -> bool {
    let read = |resource| Some(KindAccess::permission(resource, Verb::List));
    let of_kind = GOVERNED_KINDS.iter().find(|spec| AuditResource::from(GovernedKind::of(spec.record)) == told.kind);
    let own = [
        (AuditResource::Project, Resource::Metadata),
        (AuditResource::Member, Resource::Member),
        (AuditResource::Robot, Resource::Robot),
        (AuditResource::Repository, Resource::Repository),
        (AuditResource::Tag, Resource::Tag),
        (AuditResource::Artifact, Resource::Artifact),
    ];
    let needed = if let Some(KindAccess::Project(resource) | KindAccess::SystemOrProject(resource)) =
        of_kind.map(|spec| spec.access)
    {
        read(resource)
    } else {
        own.into_iter().find(|(kind, _)| *kind == told.kind).and_then(|(_, resource)| read(resource))
    };
    let Some(needed) = needed else { return false };
    let has = |permission| has_in_project(req, told, permission);
    // Pruning names policies and sites.
    (told.operation, told.kind) != (Operation::Update, AuditResource::Artifact)
        && has(needed)
        && has(Permission::new(Resource::Project, Verb::Update))
}

async fn export(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.administrator()?;
    let (params, audit) = (req.call.query()?, &req.call.services().audit);
    let read = |name| number::<u64>(name, params.one(name)?);
    let (after, times) = (read("after")?.unwrap_or(0), (read("since")?.map(Timestamp), read("until")?.map(Timestamp)));
    audit.announce_audit(audit.log().flush().await).await;
    ApiRequest::json(&audit.log().lines(after, times).await.map_err(failed)?)
}
