//! The rate and the monthly budget of one policy at this site.
//!
//! State: the month's bytes, stored as a local value. Under a budget the stored number is raised before bytes are requested,
//! so a crash never forgets any; it counts at most half a percent of the budget that was not used.

use std::sync::Arc;
use std::time::Duration;

use api_types::replication_status::ReplicationState as State;
use base::cost::Mutex;
use protocol::Timestamp;
use protocol::io::Clock;
use protocol::record::governed::PlacementPolicy;
use serde::{Deserialize, Serialize};
use site::{Site, SiteLimits};
use storage::Store;
use storage::local_table;
use storage::meta::MetaError;

use super::PolicyKey;
use super::windows::Windows;

/// Ranges begin at multiples of this.
const GROUP: u64 = protocol::tree::GROUP as u64;

/// The longest range. Higher-priority policies and pulls get the link between two ranges.
const MAX_RANGE: u64 = 4 << 20;

/// One range takes at most a budget divided by this, and the stored count runs ahead by as much.
const STEPS: u64 = 200;

/// The most bytes between two writes of the count.
const MAX_STEP: u64 = 64 << 20;

/// The longest delay that the rate limiter makes up for.
const SLACK: Duration = Duration::from_millis(250);

/// A transfer counts as active for this long after the last bytes arrived.
const MOVING: Duration = Duration::from_secs(2);

/// The speed is measured over one to two such periods.
const SPEED_PERIOD: Duration = Duration::from_secs(15);

/// The minimum bytes for a speed measurement: a manifest arrives long before the first range of a layer.
const SPEED_SAMPLE: u64 = 64 << 10;

/// The meter's persistent state.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Ledger {
    /// The policy's creation time, because its id may be reused.
    created: Timestamp,
    month: i32,
    bytes: u64,
    /// The bytes that deltas saved in that month.
    #[serde(default)]
    saved: u64,
    /// The last manual start: the policy's version, and the time.
    started: Option<(Timestamp, Timestamp)>,
}

#[derive(Debug)]
struct Readings {
    policy: Arc<PlacementPolicy>,
    /// `None` if they can't be read.
    windows: Option<Windows>,
    ledger: Ledger,
    /// The byte count in the store.
    stored: u64,
    /// The size of the last range that did not fit into the budget.
    refused: u64,
    /// The time the last range was allowed, and its size.
    last_range: (Duration, u64),
    /// The time bytes last arrived, and the total since the node started.
    arrived: Option<(Duration, u64)>,
    /// Two earlier values of `arrived`.
    samples: [(Duration, u64); 2],
}

/// The meter's decision on a request for bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Allowance {
    /// This many bytes are charged and may be requested.
    Bytes(u64),
    /// Retry after this time.
    Wait(Duration),
    /// Retry after calling [`PolicyMeter::save`] with this many bytes ahead.
    Save(u64),
    BudgetUsed,
}

/// The rate limiter and monthly budget of one policy.
#[derive(Debug)]
pub(super) struct PolicyMeter {
    name: String,
    readings: Mutex<Readings>,
    saving: tokio::sync::Mutex<()>,
    clock: Arc<dyn Clock>,
    /// The site whose limits apply as well.
    site: Option<Arc<Site>>,
}

local_table!(USED: Ledger = "placement.used.", JSON, Fail);

fn stored_name((scope, id): PolicyKey) -> String {
    format!("{}.{id}", scope.map_or_else(|| "mesh".to_owned(), |scope| scope.to_string()))
}

impl Readings {
    /// A clock that is set back does not renew the budget.
    fn turn_month(&mut self, now: Timestamp) {
        let Some(month) = self.windows.as_ref().map(|windows| windows.calendar.month(now)) else { return };
        if month > self.ledger.month {
            (self.ledger.bytes, self.ledger.saved, self.stored) = (0, 0, 0);
        }
        if month > self.ledger.month || month + 1 < self.ledger.month {
            self.ledger.month = month;
        }
    }

    fn left(&self) -> u64 {
        if self.policy.monthly_bytes == 0 {
            u64::MAX
        } else {
            self.policy.monthly_bytes.saturating_sub(self.ledger.bytes)
        }
    }
}

impl PolicyMeter {
    pub(super) fn new(key: PolicyKey, policy: &PlacementPolicy, stored: Option<Ledger>, clock: Arc<dyn Clock>) -> Self {
        let fresh = Ledger { created: policy.created, ..Ledger::default() };
        let ledger = stored.filter(|ledger| ledger.created == policy.created).unwrap_or(fresh);
        let readings = Readings {
            policy: Arc::new(policy.clone()),
            windows: Windows::parse(policy).ok(),
            ledger,
            stored: ledger.bytes,
            refused: 0,
            last_range: Default::default(),
            arrived: None,
            samples: Default::default(),
        };
        Self { name: stored_name(key), readings: Mutex::new(readings), saving: Default::default(), clock, site: None }
    }

    /// Subjects the policy to the site's window, rate and monthly allowance.
    pub(super) fn at(self, site: &Arc<Site>) -> Self {
        Self { site: Some(Arc::clone(site)), ..self }
    }

    /// Opens a policy's meter with its stored state.
    pub(super) async fn open(
        store: &Store,
        key: PolicyKey,
        policy: &PlacementPolicy,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, MetaError> {
        let stored = match USED.get(store.meta(), &stored_name(key)) {
            // The budget counts as spent until the month ends, or until it is raised.
            Err(MetaError::Damaged(_)) => {
                let month = Windows::parse(policy).map_or(0, |windows| windows.calendar.month(clock.now()));
                let spent = Ledger { created: policy.created, month, bytes: policy.monthly_bytes, ..Ledger::default() };
                USED.put(store.meta(), stored_name(key), &spent).await?;
                Some(spent)
            }
            stored => stored?,
        };
        Ok(Self::new(key, policy, stored, clock))
    }

    pub(super) fn policy(&self) -> Arc<PlacementPolicy> {
        Arc::clone(&self.readings.lock().policy)
    }

    pub(super) fn site_limits(&self) -> Option<Arc<SiteLimits>> {
        self.site.as_ref().map(|site| site.limits())
    }

    /// The lower of the policy's rate and the site's; `u64::MAX` without either.
    pub(super) fn rate(&self) -> u64 {
        let own = Some(self.policy().rate).filter(|rate| *rate > 0);
        own.into_iter().chain(self.site_limits().and_then(|it| it.rate)).min().unwrap_or(u64::MAX)
    }

    /// Sets the current version of the policy. Returns whether it changed.
    pub(super) fn set_policy(&self, policy: &PlacementPolicy) -> bool {
        let mut readings = self.readings.lock();
        let is_other = *readings.policy != *policy;
        if readings.ledger.created != policy.created {
            (readings.ledger, readings.stored) = (Ledger { created: policy.created, ..Ledger::default() }, 0);
        }
        if is_other {
            (readings.policy, readings.windows) = (Arc::new(policy.clone()), Windows::parse(policy).ok());
        }
        is_other
    }

    /// Returns the reason that transfers are blocked now, and the time the block ends.
    pub(super) fn barrier(&self, now: Timestamp) -> Option<(State, Option<Timestamp>)> {
        let paused = self.site.as_ref().and_then(|site| site.background_paused_until());
        let limits = self.site_limits();
        let mut readings = self.readings.lock();
        readings.turn_month(now);
        match &readings.windows {
            _ if readings.policy.disabled => Some((State::Disabled, None)),
            _ if paused.is_some() => Some((State::BudgetUsed, paused)),
            Some(windows) if !readings.policy.unreadable => {
                if readings.left() < readings.refused.max(1) {
                    Some((State::BudgetUsed, windows.calendar.next_month(now)))
                } else {
                    let (own, site) = (&windows.calendar, limits.as_ref().map_or(&windows.calendar, |it| &it.calendar));
                    let is_open = own.is_open_at(now) && site.is_open_at(now);
                    (!is_open).then(|| (State::WaitingForWindow, own.next_opening(site, now)))
                }
            }
            Some(_) | None => Some((State::Unreadable, None)),
        }
    }

    /// Returns the last scheduled or manual start of this version of the policy; zero if there was none.
    pub(super) fn last_start(&self, now: Timestamp) -> Timestamp {
        let Readings { policy, windows, ledger, .. } = &*self.readings.lock();
        let scheduled = windows.as_ref().and_then(|windows| windows.last_start(now)).filter(|at| *at >= policy.updated);
        let by_hand = ledger.started.filter(|(version, _)| *version == policy.updated).map(|(_, at)| at);
        scheduled.max(by_hand).unwrap_or_default()
    }

    pub(super) fn next_start(&self, now: Timestamp) -> Option<Timestamp> {
        self.readings.lock().windows.as_ref()?.next_start(now)
    }

    /// Records a manual start. Once saved, it survives a restart.
    pub(super) fn start(&self, at: Timestamp) {
        let mut readings = self.readings.lock();
        readings.ledger.started = Some((readings.policy.updated, at));
    }

    /// Requests the next range of content that has `left` bytes to go.
    pub(super) fn allow(&self, left: u64) -> Allowance {
        let half_second = self.rate() / 2;
        let (mut readings, now) = (self.readings.lock(), self.clock.monotonic());
        readings.turn_month(self.clock.now());
        let (rate, budget) = (readings.policy.rate, readings.policy.monthly_bytes);
        let step = if budget == 0 { MAX_STEP } else { (budget / STEPS).min(MAX_STEP) };
        let longest = step.min(half_second).clamp(GROUP, MAX_RANGE).min(readings.left());
        let size = if left <= longest { left } else { longest - longest % GROUP };
        if size == 0 {
            readings.refused = left.min(GROUP);
            return Allowance::BudgetUsed;
        }
        let (last, last_size) = readings.last_range;
        let free_at = last + Duration::from_micros((last_size * 1_000_000).checked_div(rate).unwrap_or(0));
        if free_at > now {
            return Allowance::Wait(free_at - now);
        }
        let bytes = readings.ledger.bytes.saturating_add(size);
        if budget > 0 && bytes > readings.stored {
            return Allowance::Save(size.max(step).min(readings.left()));
        } else if budget == 0 && readings.ledger.bytes > readings.stored.saturating_add(step) {
            return Allowance::Save(0);
        }
        (readings.ledger.bytes, readings.last_range) = (bytes, (free_at.max(now.saturating_sub(SLACK)), size));
        Allowance::Bytes(size)
    }

    /// Refunds bytes that were allowed but not sent.
    pub(super) fn give_back(&self, bytes: u64) {
        let mut readings = self.readings.lock();
        readings.ledger.bytes = readings.ledger.bytes.saturating_sub(bytes);
        readings.last_range.1 = readings.last_range.1.saturating_sub(bytes);
    }

    /// Whether the stored count differs from the true one.
    pub(super) fn is_unsaved(&self) -> bool {
        let readings = self.readings.lock();
        readings.stored != readings.ledger.bytes
    }

    /// Stores the month's bytes plus `ahead`.
    pub(super) async fn save(&self, store: &Store, ahead: u64) -> Result<(), MetaError> {
        let _turn = self.saving.lock().await;
        let ledger = {
            let mut readings = self.readings.lock();
            let bytes = readings.ledger.bytes.saturating_add(ahead);
            readings.stored = readings.stored.min(bytes);
            Ledger { bytes, ..readings.ledger }
        };
        USED.put(store.meta(), &self.name, &ledger).await?;
        let mut readings = self.readings.lock();
        if readings.ledger.month == ledger.month {
            readings.stored = ledger.bytes;
        }
        Ok(())
    }

    pub(super) fn month_bytes(&self) -> u64 {
        self.readings.lock().ledger.bytes
    }

    pub(super) fn month_saved_bytes(&self) -> u64 {
        self.readings.lock().ledger.saved
    }

    pub(super) fn count_saved(&self, bytes: u64) {
        self.readings.lock().ledger.saved += bytes;
    }

    /// Counts bytes for the speed.
    pub(super) fn arrived(&self, bytes: u64) {
        let (mut readings, now) = (self.readings.lock(), self.clock.monotonic());
        let total = readings.arrived.map_or(0, |(_, total)| total) + bytes;
        if readings.arrived.is_none_or(|(last, _)| now > last + SPEED_PERIOD) {
            readings.samples = [(now, total); 2];
        } else if now > readings.samples[1].0 + SPEED_PERIOD {
            readings.samples = [readings.samples[1], (now, total)];
        }
        readings.arrived = Some((now, total));
    }

    pub(super) fn is_moving(&self) -> bool {
        self.readings.lock().arrived.is_some_and(|(last, _)| self.clock.monotonic() < last + MOVING)
    }

    /// The recent speed in bytes per second; `None` while unknown.
    pub(super) fn speed(&self) -> Option<u64> {
        let rate = self.rate();
        let (readings, now) = (self.readings.lock(), self.clock.monotonic());
        let (since, before) = readings.samples[0];
        let millis = u64::try_from(now.saturating_sub(since).as_millis()).ok().filter(|millis| *millis >= 1000);
        let arrived = readings.arrived.filter(|(last, _)| now < *last + SPEED_PERIOD);
        let bytes = arrived.map(|(_, total)| total - before).filter(|bytes| *bytes >= SPEED_SAMPLE)?;
        Some((bytes.saturating_mul(1000) / millis?).clamp(1, rate))
    }
}

#[cfg(test)]
mod tests {

    use base::os::stepped::Stepped;

    use super::*;

    /// Takes all that the meter allows within a time. Returns the bytes, and the count that a crash would have left.
    fn drain(meter: &PolicyMeter, clock: &Stepped, time: Duration) -> (u64, u64) {
        let (until, mut taken) = (clock.monotonic() + time, 0);
        while clock.monotonic() < until {
            match meter.allow(1 << 40) {
                Allowance::Bytes(bytes) => taken += bytes,
                Allowance::Wait(wait) => clock.step(wait.max(Duration::from_millis(1))),
                Allowance::Save(ahead) => {
                    let mut readings = meter.readings.lock();
                    readings.stored = readings.ledger.bytes + ahead;
                }
                Allowance::BudgetUsed => break,
            }
        }
        (taken, meter.readings.lock().stored)
    }

    #[test]
    fn no_speed_is_known_before_layers_have_moved() {
        let clock = Arc::new(Stepped::default());
        let policy = PlacementPolicy { rate: 5_000_000, ..PlacementPolicy::default() };
        let meter = PolicyMeter::new((None, 1), &policy, None, Arc::<Stepped>::clone(&clock));
        for (bytes, speed) in [(500, None), (700, None), (2_999_300, Some(1_000_000))] {
            meter.arrived(bytes);
            clock.step(Duration::from_secs(1));
            assert_eq!(meter.speed(), speed);
        }
    }

    #[test]
    fn rate_and_budget_are_kept_and_the_next_month_starts_anew() {
        let clock = Arc::new(Stepped::default());
        let policy = PlacementPolicy { rate: 1_000_000, monthly_bytes: 500_000_000, ..PlacementPolicy::default() };
        let meter = PolicyMeter::new((None, 1), &policy, None, Arc::<Stepped>::clone(&clock));
        let (first, stored) = drain(&meter, &clock, Duration::from_secs(100));
        assert!((99_000_000..=101_000_000).contains(&first), "{first}");
        assert!((first..=first + policy.monthly_bytes / STEPS).contains(&stored), "{stored}");
        let all = first + drain(&meter, &clock, Duration::from_secs(1000)).0;
        assert!((policy.monthly_bytes - GROUP..=policy.monthly_bytes).contains(&all), "{all}");
        let Some((State::BudgetUsed, Some(until))) = meter.barrier(clock.now()) else { panic!("no barrier") };
        let last_month = Timestamp(clock.now().0 - 30 * 86_400_000);
        assert!(meter.barrier(last_month).is_some() && meter.barrier(clock.now()).is_some());
        assert_eq!((meter.barrier(until), meter.month_bytes()), (None, 0));
    }
}
