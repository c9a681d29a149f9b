//! Fair queueing of API changes by party. State: the queues.
//!
//! Changes of the model are committed one at a time, so one account must not queue thousands of them in front of an
//! administrator.

use base::workers::slots::{Tenant, WorkLimits, WorkQueueFull, WorkSlots};
use server::body::{Receiving, Source};
use server::challenge::Challenge;
use server::{Response, list_queries};

use crate::context::ApiContext;
use crate::error;
use crate::error::{Error, MAX_BODY};
use crate::request::ApiRequest;
use crate::route::{Matched, Route};
use crate::rules::Queue;

/// A party waits only for its own changes.
const TURNS: WorkLimits = WorkLimits { slots: usize::MAX, slots_each: 8, waiting: 2048, waiting_each: 512 };

/// Changes of artifacts parse manifests and read all tags, so each runs on a thread of its own.
const ARTIFACTS: WorkLimits = WorkLimits { slots: 16, slots_each: 4, waiting: 2048, waiting_each: 512 };

#[derive(Debug)]
pub(crate) struct ChangeShares {
    pub(crate) turns: WorkSlots,
    pub(crate) artifacts: WorkSlots,
}

impl ChangeShares {
    pub(crate) fn new() -> Self {
        Self { turns: WorkSlots::new(TURNS), artifacts: WorkSlots::new(ARTIFACTS) }
    }
}

/// Runs the handler of a change in its party's turn.
pub(super) async fn answer(call: &ApiContext, matched: Matched, body: &mut Receiving) -> Result<Response, Error> {
    let (route, shares, tenant) = (matched.route, &call.api.changes, list_queries::tenant(call));
    if matches!(route.tag, "artifact" | "scan") {
        return run_on_own_thread(call, matched, body).await;
    }
    if route.rules.queue == Queue::Own || call.authorizer().is_administrator(&call.principal) {
        return run(call, matched, body).await;
    }
    let _turn = shares.turns.take(tenant).await.map_err(busy)?;
    if route.rules.queue == Queue::Registrations && !matches!(tenant, Tenant::Robot(_)) {
        return run_on_own_thread(call, matched, body).await;
    }
    run(call, matched, body).await
}

async fn run_on_own_thread(call: &ApiContext, matched: Matched, body: &mut Receiving) -> Result<Response, Error> {
    let bytes = body.collect_short(MAX_BODY, "a request").await?;
    let (turn, own) = (call.api.changes.artifacts.take(list_queries::tenant(call)).await.map_err(busy)?, call.clone());
    let work = move || async move {
        let _turn = turn;
        run(&own, matched, &mut Receiving::new(Source::Memory(bytes), own.app.parts.settings.idle)).await
    };
    call.app.parts.scope.drive("costly change", work).await.map_err(Error::internal)?
}

/// The permit is obtained again, since credentials and rights may have changed during the wait.
async fn run(call: &ApiContext, matched: Matched, body: &mut Receiving) -> Result<Response, Error> {
    // This may wait for a body, so it comes before the permit.
    check_places(call, matched.route, body).await?;
    call.confirm_caller(Challenge::administration)?;
    let mut req = ApiRequest::open(call, matched, body)?;
    let response = req.handle().await?;
    crate::live::announce(&req);
    crate::audit::orders::log(&req);
    Ok(response)
}

/// Rejects a value sent where the route does not read it. It may be meant to narrow the change, which would then do
/// more.
async fn check_places(call: &ApiContext, route: &Route, body: &mut Receiving) -> Result<(), Error> {
    let mut params = route.params.iter().chain(&route.last_param);
    if call.query()?.all("dry_run").next().is_some() && !params.any(|param| param.name == "dry_run") {
        return Err(error::bad_request("this request takes no dry_run in its query, and would really make the change"));
    }
    if route.reads_only_query() && !matches!(call.short_body(body, MAX_BODY).await?.trim_ascii(), b"" | b"{}" | b"null")
    {
        return Err(error::bad_request("this request takes no body: put its parameters into the query"));
    }
    Ok(())
}

fn busy(full: WorkQueueFull) -> Error {
    Error::too_many(2, full.to_string())
}
