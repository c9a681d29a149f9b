//! Handlers for live changes, metric history, the effective configuration, and the caller's session.

pub(in crate::http) mod events;

use std::sync::Arc;

use wire::live::{
    CallerSession, ChangeHints, ChangeTopic, ConfigurationKey, NodeConfiguration, NodeSeries, SeriesPoints,
};

use super::ask::Ask;
use super::error;
use super::route::Need::{Administrator, Handler, Nothing};
use super::route::{Names, Param, Route, get, of, routes};
use crate::http::error::Error;
use crate::http::{AppState, Response, surveys};
use crate::policy::Sight;
use crate::registry::live::{HintsSince, SeriesRange};
use crate::workers::places::Party;

const AFTER: &[Param] = &[Param::text("after", Names::Nothing)];

pub(super) const ROUTES: &[Route] = routes! { |ask|
    "getSession" => session(ask).await,
        get("/mesh/session", "mesh", Nothing, "Who the caller is, and whether this site is cut off or read-only. Visitors get fewer fields.")
            .gives(of::<CallerSession>);
    "streamEvents" => events::stream(ask).await,
        get("/mesh/events", "mesh", Handler, "Server-sent events that say what has changed, of the things that the caller may see. Needs `Accept: text/event-stream`.")
            .with(AFTER).streams(of::<ChangeHints>);
    "listChanges" => changes(ask).await,
        get("/mesh/changes", "mesh", Handler, "What has changed since the id `after`, of the things that the caller may see.")
            .with(AFTER).gives(of::<ChangeHints>);
    "getSeries" => series(ask),
        get("/mesh/node/series", "mesh", Administrator, "The history of this node's figures. `range` is `hour` (the default), `day` or `month`. `only_totals` leaves the steps out.")
            .with(&[Param::text("range", Names::Nothing), Param::flag("only_totals")]).gives(of::<NodeSeries>);
    "getNodeConfiguration" => configuration(ask),
        get("/mesh/node/configuration", "mesh", Administrator, "The configuration that this node was started with, and the origin of each value.")
            .gives(of::<NodeConfiguration>);
};

async fn session(ask: &Ask<'_>) -> Result<Response, Error> {
    let site = ask.call.registry().site_for_session(&ask.sight()).await;
    let may_create_project = ask.call.gate().permit_create_project(ask.principal()).is_ok();
    Ask::json(&CallerSession { user: ask.visible(|seen| seen.session_user()), may_create_project, ..site })
}

async fn changes(ask: &Ask<'_>) -> Result<Response, Error> {
    let (registry, sight, query) = (ask.call.registry(), ask.sight(), ask.call.query()?);
    let after = query.one("after")?.filter(|id| !id.is_empty());
    registry.look_for_changes(&sight).await?;
    Ask::json(&hints_since(&ask.call.app, surveys::party(ask.call), sight, after).await?.hints)
}

/// Finds the caller's hints as a survey: a project's administrator can make its rights costly to apply.
async fn hints_since(
    app: &Arc<AppState>,
    party: Party,
    sight: Sight,
    after: Option<&str>,
) -> Result<HintsSince, Error> {
    let (own, after) = (Arc::clone(app), after.map(str::to_owned));
    crate::context::list_query_for(
        app,
        party,
        move || async move { Ok(own.parts.registry.changes_since(&sight, after.as_deref())) },
    )
    .await
}

fn series(ask: &Ask<'_>) -> Result<Response, Error> {
    let range = match ask.call.query()?.one("range")? {
        None | Some("hour") => SeriesRange::Hour,
        Some("day") => SeriesRange::Day,
        Some("month") => SeriesRange::Month,
        Some(_) => return Err(error::bad_request("range must be hour, day or month")),
    };
    let mut history = ask.call.registry().series(ask.administrator()?, range);
    if super::node::flag(&ask.call.query()?, "only_totals")? {
        history.series = SeriesPoints::default();
    }
    Ask::json(&history)
}

fn configuration(ask: &Ask<'_>) -> Result<Response, Error> {
    ask.administrator()?;
    let keys = ask.call.app.parts.settings.config.in_force().into_iter().map(|(key, value, origin)| ConfigurationKey {
        key: key.path.clone(),
        value,
        origin: origin.to_string(),
        description: key.doc.clone(),
    });
    Ask::json(&NodeConfiguration { keys: keys.collect() })
}

/// Announces a successful change whose effect may be local to this site: descriptions, cached content, schedules, holds,
/// and the log-ins of upstreams. Changes that write records are found by those.
pub(super) fn announce(ask: &Ask<'_>) {
    let (registry, path) = (ask.call.registry(), ask.matched.route.path);
    if let (Ok(permit), Some(repository)) = (ask.project(), ask.matched.param("repository_name"))
        && let Ok(repository) = format!("{}/{repository}", permit.project().name).parse()
    {
        registry.announce_repository(permit, repository);
    }
    let local = [
        ("/mesh/job-schedules", ChangeTopic::Jobs),
        ("/system/purgeaudit", ChangeTopic::Jobs),
        ("/mesh/node/", ChangeTopic::Node),
        ("/registries/{", ChangeTopic::Access),
    ];
    local.into_iter().filter(|(below, _)| path.starts_with(below)).for_each(|(_, topic)| registry.announce(topic));
}
