//! Handlers for live changes, metric history, the effective configuration, and the caller's session.

pub(crate) mod events;

use std::sync::Arc;

use admin::SeriesRange;
use api_types::live::{
    CallerSession, ChangeHints, ChangeTopic, ConfigurationKey, NodeConfiguration, NodeSeries, SeriesPoints,
};
use audit::HintsSince;
use auth::policy::Visibility;
use base::workers::slots::Tenant;
use server::{AppState, Response, list_queries};

use crate::context::list_query_for;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::{Administrator, Handler, Nothing};
use crate::route::{FLEET, Names, Param, Route, get, of, routes};
use crate::{RestApi, error};

const AFTER: &[Param] = &[Param::text("after", Names::Nothing)];

pub(super) const ROUTES: &[Route] = routes! { |req|
    "getSession" => session(req).await,
        get("/mesh/session", "mesh", Nothing, "Who the caller is, and whether this site is cut off or read-only. Visitors get fewer fields.")
            .gives(of::<CallerSession>);
    "streamEvents" => events::stream(req).await,
        get("/mesh/events", "mesh", Handler, "Server-sent events that say what has changed, of the things that the caller may see. Needs `Accept: text/event-stream`.")
            .with(AFTER).streams(of::<ChangeHints>);
    "listChanges" => changes(req).await,
        get("/mesh/changes", "mesh", Handler, "What has changed since the id `after`, of the things that the caller may see.")
            .with(AFTER).gives(of::<ChangeHints>);
    "getSeries" => series(req),
        get("/mesh/node/series", "mesh", FLEET, "The history of this node's figures. `range` is `hour` (the default), `day` or `month`. `only_totals` leaves the steps out. At an authority, `fleet` adds the amounts that other sites have reported.")
            .with(&[Param::text("range", Names::Nothing), Param::flag("only_totals"), Param::flag("fleet")]).gives(of::<NodeSeries>).shows_state();
    "getNodeConfiguration" => configuration(req),
        get("/mesh/node/configuration", "mesh", Administrator, "The configuration in effect at this node, and the origin of each value.")
            .gives(of::<NodeConfiguration>);
};

async fn session(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let site = req.call.services().admin.site_for_session(&req.visibility()).await;
    let may_create_project = req.call.authorizer().permit_create_project(req.principal()).is_ok();
    let ca_fingerprint =
        crate::system::own_root(req.call).map(|ca| protocol::Digest::sha256(ca.as_bytes()).to_string());
    let user = req.visible(|seen| seen.session_user());
    ApiRequest::json(&CallerSession { user, may_create_project, ca_fingerprint, ..site })
}

async fn changes(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (services, visibility, query) = (req.call.services(), req.visibility(), req.call.query()?);
    let after = query.one("after")?.filter(|id| !id.is_empty());
    services.admin.poll_changes(&visibility).await?;
    ApiRequest::json(
        &hints_since((&req.call.app, &req.call.api), list_queries::tenant(req.call), visibility, after).await?.hints,
    )
}

/// Finds the caller's hints as a survey: a project's administrator can make its rights costly to apply.
async fn hints_since(
    (app, api): (&AppState, &Arc<RestApi>),
    tenant: Tenant,
    visibility: Visibility,
    after: Option<&str>,
) -> Result<HintsSince, Error> {
    let (own, after) = (Arc::clone(api), after.map(str::to_owned));
    list_query_for(
        app,
        tenant,
        move || async move { Ok(own.services.audit.changes_since(&visibility, after.as_deref())) },
    )
    .await
}

fn series(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let range = match req.call.query()?.one("range")? {
        None | Some("hour") => SeriesRange::Hour,
        Some("day") => SeriesRange::Day,
        Some("month") => SeriesRange::Month,
        Some(_) => return Err(error::bad_request("range must be hour, day or month")),
    };
    let mut history =
        req.call.services().admin.series(req.fleet()?, range, crate::node::flag(&req.call.query()?, "fleet")?);
    if crate::node::flag(&req.call.query()?, "only_totals")? {
        history.series = SeriesPoints::default();
    }
    ApiRequest::json(&history)
}

fn configuration(req: &ApiRequest<'_>) -> Result<Response, Error> {
    req.administrator()?;
    let keys = req.call.services().admin.config_in_effect().in_force().into_iter().map(|(key, value, origin)| {
        ConfigurationKey { key: key.path.clone(), value, origin: origin.to_string(), description: key.doc.clone() }
    });
    ApiRequest::json(&NodeConfiguration { keys: keys.collect() })
}

/// Announces a successful change whose effect may be local to this site: descriptions, cached content, schedules, holds,
/// and the log-ins of upstreams. Changes that write records are found by those.
pub(super) fn announce(req: &ApiRequest<'_>) {
    let (services, path) = (req.call.services(), req.matched.route.path);
    if let (Ok(permit), Some(repository)) = (req.project(), req.matched.param("repository_name"))
        && let Ok(repository) = format!("{}/{repository}", permit.project().name).parse()
    {
        services.audit.announce_repository(permit, repository);
    }
    let local = [
        ("/mesh/job-schedules", ChangeTopic::Jobs),
        ("/system/purgeaudit", ChangeTopic::Jobs),
        ("/mesh/node/", ChangeTopic::Node),
        ("/registries/{", ChangeTopic::Access),
    ];
    local
        .into_iter()
        .filter(|(below, _)| path.starts_with(below))
        .for_each(|(_, topic)| services.audit.announce(topic));
}
