//! Each party's share of changes through the API. State: the turns, and what each party has created today.
//!
//! Changes of the directory are committed one at a time, and a site's ids are never used again. So one account must
//! neither queue thousands of changes in front of an administrator, nor create and delete objects without end.

use std::collections::HashMap;
use std::sync::PoisonError;
use std::time::Duration;

use ground::cost::Mutex;

use super::ask::Ask;
use super::error::MAX_BODY;
use super::route::Matched;
use crate::http::body::{Receiving, Source};
use crate::http::call::Call;
use crate::http::error::Error;
use crate::http::{Response, surveys};
use crate::workers::places::{Party, WorkLimits, WorkQueueFull, WorkSlots};

/// A party waits only for its own changes.
const TURNS: WorkLimits = WorkLimits { places: usize::MAX, places_each: 8, waiting: 2048, waiting_each: 512 };

/// Changes of artifacts parse manifests and read all tags, so each runs on a thread of its own.
const ARTIFACTS: WorkLimits = WorkLimits { places: 16, places_each: 4, waiting: 2048, waiting_each: 512 };

/// Objects with an id that one party creates in a day: a project full of members, and a hundredth of a site's ids.
const CREATED_A_DAY: u32 = 10_000;
const DAY: u64 = 24 * 60 * 60;

#[derive(Debug)]
pub(in crate::http) struct ChangeShares {
    pub(in crate::http) turns: WorkSlots,
    pub(in crate::http) artifacts: WorkSlots,
    /// A day of monotonic time, and the counts of the parties that created something on it.
    created: Mutex<(u64, HashMap<Party, u32>)>,
}

impl ChangeShares {
    pub(in crate::http) fn new() -> Self {
        Self { turns: WorkSlots::new(TURNS), artifacts: WorkSlots::new(ARTIFACTS), created: Mutex::default() }
    }

    /// Adds to what a party has created today, and returns the sum.
    pub(in crate::http) fn count(&self, party: Party, now: Duration, more: i32) -> u32 {
        let (mut created, day) = (self.created.lock().unwrap_or_else(PoisonError::into_inner), now.as_secs() / DAY);
        if created.0 != day {
            *created = (day, HashMap::new());
        }
        let sum = created.1.remove(&party).unwrap_or_default().saturating_add_signed(more);
        if sum > 0 {
            created.1.insert(party, sum);
        }
        sum
    }
}

/// Runs the handler of a change in its party's turn.
pub(super) async fn answer(call: &Call, matched: Matched, body: &mut Receiving) -> Result<Response, Error> {
    let (route, shares, party) = (matched.route, &call.app.changes, surveys::party(call));
    if matches!(route.tag, "artifact" | "scan") {
        return run_on_own_thread(call, matched, body).await;
    }
    // A prefetch takes minutes, and has turns of its own.
    if route.operation == "prefetch" || call.gate().is_administrator(&call.principal) {
        return run(call, matched, body).await;
    }
    let _turn = shares.turns.take(party).await.map_err(busy)?;
    // System robots provision whole companies, with rights that an administrator gave them.
    if !route.created || matches!(party, Party::Robot(_)) {
        return run(call, matched, body).await;
    }
    // Counted first, because a change is also committed when its client hangs up.
    let count = |more| shares.count(party, call.app.clock().monotonic(), more);
    let answered = if count(1) > CREATED_A_DAY {
        let why =
            format!("you have created {CREATED_A_DAY} objects today: try again tomorrow, or ask an administrator");
        Err(Error::too_many(3600, why))
    } else if route.operation == "createUser" {
        // Anybody may register, and a new name is compared with all others.
        run_on_own_thread(call, matched, body).await
    } else {
        run(call, matched, body).await
    };
    if answered.is_err() {
        count(-1);
    }
    answered
}

async fn run_on_own_thread(call: &Call, matched: Matched, body: &mut Receiving) -> Result<Response, Error> {
    let bytes = body.collect_short(MAX_BODY, "a request").await?;
    let (turn, own) = (call.app.changes.artifacts.take(surveys::party(call)).await.map_err(busy)?, call.clone());
    let work = move || async move {
        let _turn = turn;
        run(&own, matched, &mut Receiving::new(Source::Memory(bytes), own.app.parts.settings.idle)).await
    };
    call.app.parts.scope.drive("costly change", work).await.map_err(Error::internal)?
}

/// The permit is obtained again, since rights may have changed during the wait.
async fn run(call: &Call, matched: Matched, body: &mut Receiving) -> Result<Response, Error> {
    let handler = matched.route.handler;
    let mut ask = Ask::open(call, matched, body)?;
    let response = handler(&mut ask).await?;
    super::live::announce(&ask);
    Ok(response)
}

fn busy(full: WorkQueueFull) -> Error {
    Error::too_many(2, full.to_string())
}
