//! Fair queuing of tenants for one upstream's connections and request rate. State: the three queues.

use std::sync::atomic::Ordering;
use std::time::Duration;

use base::workers::slots::{Tenant, WorkLimits, WorkSlot, WorkSlots};

use crate::Inner;
use crate::config::{Limits, UpstreamTimeouts};
use crate::error::{Stage, UpstreamError};
use crate::pool::{Size, late, split_connections};
use crate::timeout::within;

pub(super) struct Turns {
    small: WorkSlots,
    large: WorkSlots,
    /// A single slot, for the next request that the rate limit allows.
    rate: WorkSlots,
}

impl Turns {
    pub(super) fn new(limits: &Limits) -> Self {
        let (small, large) = split_connections(limits);
        let line = |places, each| WorkSlots::new(WorkLimits::for_pulls(places, each));
        // A layer can take minutes, so one tenant must leave a quarter of the large connections free.
        Self { small: line(small, small), large: line(large, large - large / 4), rate: line(1, 1) }
    }
}

impl Inner {
    /// Waits until a tenant may use a connection. The slot also covers the request's token requests and redirects.
    pub(super) async fn turn(&self, tenant: Tenant, size: Size) -> Result<WorkSlot, UpstreamError> {
        let limit = self.terms.patience.turn;
        match size {
            Size::Small => self.wait_in(&self.turns.small, tenant, limit).await,
            Size::Large => self.wait_in(&self.turns.large, tenant, limit.max(UpstreamTimeouts::QUEUE)).await,
        }
    }

    /// Waits until the rate limit allows a request of this tenant.
    pub(super) async fn keep_pace(&self, tenant: Tenant) -> Result<(), UpstreamError> {
        if self.terms.limits.requests_per_minute == 0 {
            return Ok(());
        }
        let longest = self.terms.patience.turn;
        let _next = self.wait_in(&self.turns.rate, tenant, longest).await?;
        let now = self.io.clock.monotonic();
        // The request is counted only after the wait, so a caller that disconnects does not use up the rate.
        let mut preview = *self.requests.lock();
        let wait =
            preview.take_within(now, 1, longest).ok_or_else(|| late(&self.terms.origin, Stage::Turn, longest))?;
        if !wait.is_zero() {
            self.pool.record_wait(wait);
            self.io.clock.sleep(wait).await;
        }
        *self.requests.lock() = preview;
        Ok(())
    }

    async fn wait_in(&self, line: &WorkSlots, tenant: Tenant, limit: Duration) -> Result<WorkSlot, UpstreamError> {
        let (clock, origin) = (&*self.io.clock, &self.terms.origin);
        let mut taking = Box::pin(line.take(tenant));
        let at_once = tokio::select! {
            biased;
            taken = &mut taking => Some(taken),
            () = std::future::ready(()) => None,
        };
        let taken = if let Some(taken) = at_once {
            taken
        } else {
            let began = clock.monotonic();
            let taken = loop {
                let before = self.pool.bytes.load(Ordering::Relaxed);
                let taken = within(clock, origin, Stage::Turn, limit, &mut taking).await;
                // A blob waits for as long as those ahead get data.
                let advances =
                    std::ptr::eq(line, &self.turns.large) && self.pool.bytes.load(Ordering::Relaxed) > before;
                if taken.is_ok() || !advances {
                    break taken;
                }
            };
            self.pool.record_wait(clock.monotonic().saturating_sub(began));
            taken?
        };
        taken.map_err(|_| late(origin, Stage::Turn, limit))
    }
}
