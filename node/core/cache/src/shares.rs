//! Per-project limits on upstream use, for all its clients together: concurrent blobs and bytes per second. The limits
//! of an upstream as a whole are in `proxy`.
//!
//! State: [`Shares`] owns the share of each project that has fetched since its limits were set.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::slots::{Tenant, WorkLimits, WorkSlot, WorkSlots};
use client::{UpstreamThrottle, UpstreamTimeouts};
use model::ProxySettings;
use protocol::ProjectName;
use protocol::io::Clock;
use transfer::SourceError;

/// The limits of one project, and their current use.
#[derive(Debug)]
pub(super) struct Share {
    most: Option<u32>,
    speed: Option<u64>,
    turns: WorkSlots,
    pace: Mutex<UpstreamThrottle>,
    received: AtomicUsize,
}

/// A slot for fetching one blob, released on drop.
#[derive(Debug)]
pub(super) struct Turn(#[expect(dead_code, reason = "held, not read")] Option<WorkSlot>);

impl Share {
    fn new(most: Option<u32>, speed: Option<u64>) -> Self {
        let turns = most.map_or(usize::MAX, |most| (most as usize).max(1));
        let pace = Mutex::new(UpstreamThrottle::new(speed.unwrap_or_default(), Duration::from_secs(1)));
        Self {
            most,
            speed,
            turns: WorkSlots::new(WorkLimits::for_pulls(turns, turns)),
            pace,
            received: AtomicUsize::new(0),
        }
    }

    /// Waits for a slot to fetch a blob. Tenants are queued fairly. The wait ends when the blobs ahead get no data.
    pub(super) async fn turn(&self, clock: &dyn Clock, tenant: Tenant) -> Result<Turn, SourceError> {
        let Some(most) = self.most else { return Ok(Turn(None)) };
        let stalled = async {
            let mut before = None;
            while before.replace(self.received.load(Ordering::Relaxed)) != before {
                clock.sleep(UpstreamTimeouts::QUEUE).await;
            }
        };
        tokio::select! {
            biased;
            turn = self.turns.take(tenant) => {
                turn.map(|turn| Turn(Some(turn))).map_err(|full| SourceError::Unreachable(full.to_string()))
            }
            () = stalled => Err(SourceError::Unreachable(format!(
                "the project downloads at most {most} blobs at once (max_upstream_conn), and those got no data for {} s",
                UpstreamTimeouts::QUEUE.as_secs()
            ))),
        }
    }

    /// Counts received bytes, and returns the time to wait before the next.
    pub(crate) fn take(&self, now: Duration, bytes: usize) -> Duration {
        self.received.fetch_add(bytes, Ordering::Relaxed);
        self.pace.lock().take(now, bytes as u64)
    }
}

#[derive(Debug, Default)]
pub(super) struct Shares(Mutex<BTreeMap<ProjectName, Arc<Share>>>);

impl Shares {
    /// Returns a project's share for its current settings. Downloads started under other limits finish under those.
    pub(crate) fn of(&self, project: ProjectName, is: &ProxySettings) -> Arc<Share> {
        let mut shares = self.0.lock();
        if let Some(share) =
            shares.get(&project).filter(|share| (share.most, share.speed) == (is.connections, is.speed))
        {
            return Arc::clone(share);
        }
        // Unused shares are recreated on demand.
        shares.retain(|_, share| Arc::strong_count(share) > 1);
        let share = Arc::new(Share::new(is.connections, is.speed));
        shares.insert(project, Arc::clone(&share));
        share
    }
}

#[cfg(test)]
mod tests {

    use client::test_support::ManualClock;

    use super::*;

    #[tokio::test]
    async fn a_project_takes_so_many_at_once_in_order_and_others_do_not_wait_for_it() {
        let (shares, clock) = (Shares::default(), ManualClock::new());
        let [hub, quay]: [ProjectName; 2] = ["hub", "quay"].map(|name| name.parse().unwrap());
        let two = ProxySettings { connections: Some(2), ..ProxySettings::default() };
        let share = shares.of(hub.clone(), &two);
        let first = share.turn(&clock, Tenant::Operator).await.unwrap();
        let _second = shares.of(hub.clone(), &two).turn(&clock, Tenant::Operator).await.unwrap();
        drop(shares.of(quay, &two).turn(&clock, Tenant::Operator).await.unwrap());
        let order = Mutex::new(Vec::new());
        let wait = |name: &'static str| {
            let (share, clock, order) = (&share, &clock, &order);
            async move {
                let turn = share.turn(clock, Tenant::Operator).await;
                order.lock().push(name);
                turn.map(drop)
            }
        };
        let free = async { drop(first) };
        let (third, fourth, ()) = tokio::join!(wait("third"), wait("fourth"), free);
        assert!(third.is_ok() && fourth.is_ok());
        assert_eq!(*order.lock(), ["third", "fourth"]);
        let _third = share.turn(&clock, Tenant::Operator).await.unwrap();
        let mut waiting = std::pin::pin!(share.turn(&clock, Tenant::Operator));
        for bytes in [1000, 1000, 0] {
            assert!(waiting.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_pending());
            share.take(Duration::ZERO, bytes);
            clock.advance(UpstreamTimeouts::QUEUE);
        }
        let late = waiting.await;
        assert!(matches!(late, Err(SourceError::Unreachable(why)) if why.contains("max_upstream_conn")));
        drop(shares.of(hub, &ProxySettings::default()).turn(&clock, Tenant::Operator).await.unwrap());
    }

    #[test]
    fn all_of_a_project_keep_one_speed() {
        let (shares, now) = (Shares::default(), Duration::from_secs(9));
        let slow = ProxySettings { speed: Some(1000), ..ProxySettings::default() };
        let share = || shares.of("hub".parse().unwrap(), &slow);
        let (one, other) = (share(), share());
        assert_eq!(one.take(now, 1000), Duration::ZERO);
        assert_eq!(other.take(now, 1000), Duration::from_secs(1));
        assert_eq!(one.take(now, 500), Duration::from_millis(1500));
    }
}
