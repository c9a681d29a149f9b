//! Questions that may look through much: lists, searches, counts. They are answered on the pool for blocking work, few at a
//! time, with a share for each party, so that pulls, pushes and probes never wait for them.
//!
//! What waits for other machines is none: it would hold a place and do nothing. Nor is a page of names in the order in
//! which they are kept (the tags of a repository): it costs what a manifest does.

use std::future::Future;
use std::time::Duration;

use super::AppState;
use super::call::Call;
use super::error::Error;
use crate::workers::aside::SlotPools;
use crate::workers::places::{Party, WorkLimits, WorkSlots};

/// Those who may wait, in all and of one party. Programs ask for some dozens of lists at once.
const WAITING: (usize, usize) = (1024, 128);

/// Lists that have given up their place to wait for other sites; each keeps a thread. Further ones answer from records.
pub(super) const ASIDE: WorkLimits = WorkLimits { places: 128, places_each: 32, waiting: 128, waiting_each: 32 };

/// Longest time for a place, and for an answer from then on.
const LONGEST: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(30));

/// When a refused client may ask again, in seconds.
const AGAIN: u32 = 2;

/// The places of a machine with so many cores: one core is left to others where there are more than two, and half of the
/// places to other parties.
pub(super) fn places(cores: usize) -> WorkSlots {
    let places = cores.saturating_sub(1).max(2);
    WorkSlots::new(WorkLimits { places, places_each: places / 2, waiting: WAITING.0, waiting_each: WAITING.1 })
}

/// Answers such a question when it is its party's turn.
///
/// # Errors
/// 429 when too many wait, or this one did for too long; 503 when the answer takes too long; those of the answer.
pub(super) async fn answer<T: Send + 'static, F: Future<Output = Result<T, Error>>>(
    call: &Call,
    answer: impl FnOnce(Call) -> F + Send + 'static,
) -> Result<T, Error> {
    let own = call.clone();
    answer_for(&call.app, party(call), move || answer(own)).await
}

/// As [`answer`], for work that outlives its request.
///
/// # Errors
/// As [`answer`].
pub(super) async fn answer_for<T: Send + 'static, F: Future<Output = Result<T, Error>>>(
    app: &AppState,
    party: Party,
    answer: impl FnOnce() -> F + Send + 'static,
) -> Result<T, Error> {
    let busy = || Error::too_many(AGAIN, "too many lists and searches are running at once: try again in a moment");
    let place = tokio::time::timeout(LONGEST.0, app.surveys.take(party)).await;
    let place = place.map_err(|_| busy())?.map_err(|_| busy())?;
    let pools = SlotPools { working: app.surveys.clone(), waiting: app.waiting_surveys.clone() };
    // The place is held until the work has ended, also when nobody waits for it any more.
    let work = move || async move { pools.run(party, place, tokio::time::timeout(LONGEST.1, answer())).await };
    let answered = app.parts.scope.drive("survey", work).await.map_err(Error::internal)?;
    answered.map_err(|_| Error::unavailable(AGAIN, "the search takes too long: narrow it down"))?
}

/// Whose share a request uses.
pub(super) fn party(call: &Call) -> Party {
    call.registry().party_of(call.principal.kind(), call.party())
}
