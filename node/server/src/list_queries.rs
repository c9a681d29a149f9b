//! Queries that may scan much data: lists, searches, counts. They run on the blocking pool, few at a time, with a share
//! for each party, so that pulls, pushes and probes never wait for them.
//!
//! Work that waits for other machines does not belong here: it would hold a slot and do nothing. Nor does a page of
//! names in stored order (the tags of a repository), which costs as much as a manifest.

use std::future::Future;
use std::time::Duration;

use base::workers::slot_pools::SlotPools;
use base::workers::slots::{Tenant, WorkLimits, WorkSlots};

use crate::AppState;
use crate::context::RequestContext;
use crate::error::Error;

/// The most waiting queries, in total and per party. Programs request some dozens of lists at once.
const WAITING: (usize, usize) = (1024, 128);

/// Limits for lists that have released their slot to wait for other sites; each keeps a thread. Further ones answer
/// from records.
pub(super) const ASIDE: WorkLimits = WorkLimits { slots: 128, slots_each: 32, waiting: 128, waiting_each: 32 };

/// The timeouts for getting a slot, and for the query after that.
const LONGEST: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(30));

/// The retry delay for a refused client, in seconds.
const AGAIN: u32 = 2;

/// Creates the slots for a machine with this many cores. With more than two, one core is left for other work; one party
/// gets at most half of the slots.
pub fn places(cores: usize) -> WorkSlots {
    let places = cores.saturating_sub(1).max(2);
    WorkSlots::new(WorkLimits { slots: places, slots_each: places / 2, waiting: WAITING.0, waiting_each: WAITING.1 })
}

/// Runs a query in its party's turn.
///
/// # Errors
/// 429 when too many wait, or this one waited too long; 503 when the query times out; those of the query.
pub async fn answer<T: Send + 'static, F: Future<Output = Result<T, Error>>>(
    call: &RequestContext,
    answer: impl FnOnce(RequestContext) -> F + Send + 'static,
) -> Result<T, Error> {
    let own = call.clone();
    answer_for(&call.app, tenant(call), move || answer(own)).await
}

/// As [`answer`], for work that outlives its request.
///
/// # Errors
/// As [`answer`].
pub async fn answer_for<T: Send + 'static, F: Future<Output = Result<T, Error>>>(
    app: &AppState,
    tenant: Tenant,
    answer: impl FnOnce() -> F + Send + 'static,
) -> Result<T, Error> {
    let busy = || Error::too_many(AGAIN, "too many lists and searches are running at once: try again in a moment");
    let slot = tokio::time::timeout(LONGEST.0, app.list_queries.take(tenant)).await;
    let slot = slot.map_err(|_| busy())?.map_err(|_| busy())?;
    let pools = SlotPools { working: app.list_queries.clone(), waiting: app.waiting_list_queries.clone() };
    // The slot is held until the work has ended, even if nobody waits for it any more.
    let work = move || async move { pools.run(tenant, slot, tokio::time::timeout(LONGEST.1, answer())).await };
    let answered = app.parts.scope.drive("survey", work).await.map_err(Error::internal)?;
    answered.map_err(|_| Error::unavailable(AGAIN, "the search takes too long: narrow it down"))?
}

/// The party that a request is accounted to.
pub fn tenant(call: &RequestContext) -> Tenant {
    call.projects().tenant_of(call.principal.kind(), call.tenant())
}
