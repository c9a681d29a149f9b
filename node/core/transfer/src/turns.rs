//! Turns at a source. A few pulled blobs have requests in flight at one site, so that a manifest finds a short queue on
//! the link. When there are more, they rotate: clients give up a download that stays silent for minutes.
//!
//! State: [`SourceQueues`] has one queue for each site that downloads use.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::slots::{Tenant, WorkLimits, WorkSlot, WorkSlots};
use mesh::exchange::AT_ONCE;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;

/// The turns at one site. The limit on downloads keeps the queue from filling.
const TURNS: WorkLimits = WorkLimits::for_pulls(AT_ONCE - 1, AT_ONCE * 3 / 4);

/// The time for which a download sends requests while others wait. Its turn ends with the last response.
const SLICE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct SourceQueues(Mutex<BTreeMap<NodeKey, Weak<Queue>>>);

#[derive(Debug)]
struct Queue {
    slots: WorkSlots,
    /// The time of the last piece of any of its downloads.
    advanced: Mutex<Duration>,
}

impl SourceQueues {
    /// Adds a download to a site's queue. It has no turn until it asks for one.
    pub(super) fn join(&self, site: NodeKey, project: ScopeId) -> Turns {
        let mut queues = self.0.lock();
        queues.retain(|_, queue| queue.strong_count() > 0);
        let new = || Arc::new(Queue { slots: WorkSlots::new(TURNS), advanced: Mutex::default() });
        let queue = queues.get(&site).and_then(Weak::upgrade).unwrap_or_else(new);
        queues.insert(site, Arc::downgrade(&queue));
        Turns { queue, project, slot: None, since: None, waiting: None }
    }
}

/// The turns of one download.
pub(super) struct Turns {
    queue: Arc<Queue>,
    project: ScopeId,
    slot: Option<Arc<WorkSlot>>,
    /// The first use of the slot.
    since: Option<Duration>,
    waiting: Option<Pin<Box<dyn Future<Output = Option<WorkSlot>> + Send + Sync>>>,
}

impl Turns {
    /// Whether the download may send requests now. If not, it is queued.
    pub(super) fn is_due(&mut self, now: Duration) -> bool {
        if Arc::strong_count(&self.queue) > TURNS.slots_each && self.since.is_some_and(|since| now >= since + SLICE) {
            (self.slot, self.since) = (None, None);
        }
        let is_due = self.poll(&mut Context::from_waker(Waker::noop())).is_ready();
        self.since = self.since.or(is_due.then_some(now));
        is_due
    }

    /// Waits for a turn. Cancelling keeps the position in the queue.
    pub(super) async fn wait(&mut self) {
        std::future::poll_fn(|cx| self.poll(cx)).await;
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.slot.is_none() {
            let (slots, tenant) = (self.queue.slots.clone(), Tenant::Project(self.project));
            let waiting = self.waiting.get_or_insert_with(|| Box::pin(async move { slots.take(tenant).await.ok() }));
            self.slot = std::task::ready!(waiting.as_mut().poll(cx)).map(Arc::new);
            self.waiting = None;
        }
        Poll::Ready(())
    }

    /// The current turn. It lasts while a request holds this.
    pub(super) fn slot(&self) -> Option<Arc<WorkSlot>> {
        self.slot.clone()
    }

    /// Records a piece from the site.
    pub(super) fn advance(&self, now: Duration) {
        *self.queue.advanced.lock() = now;
    }

    /// The time since any download got a piece from the site.
    pub(super) fn stalled_for(&self, now: Duration) -> Duration {
        now.saturating_sub(*self.queue.advanced.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: NodeKey = NodeKey([1; 32]);
    const PROJECT: ScopeId = ScopeId([1; 32]);

    fn due(downloads: &mut [Turns], now: Duration) -> Vec<usize> {
        (0..downloads.len()).filter(|number| downloads[*number].is_due(now)).collect()
    }

    #[test]
    fn downloads_rotate_only_when_there_are_too_many() {
        for (count, rounds) in [(12, [0..12, 0..12, 0..12]), (36, [0..12, 12..24, 24..36])] {
            let queues = SourceQueues::default();
            let mut downloads: Vec<_> = (0..count).map(|_| queues.join(SITE, PROJECT)).collect();
            for (expected, round) in rounds.into_iter().zip(0..) {
                assert_eq!(due(&mut downloads, SLICE * round), Vec::from_iter(expected));
            }
        }
    }

    #[test]
    fn a_turn_lasts_until_its_requests_end_and_blocks_no_other_project_or_site() {
        let queues = SourceQueues::default();
        let mut downloads: Vec<_> = (0..13).map(|_| queues.join(SITE, PROJECT)).collect();
        due(&mut downloads, Duration::ZERO);
        let mut requests: Vec<_> = downloads.iter().filter_map(Turns::slot).collect();
        assert!(due(&mut downloads, SLICE).is_empty());
        assert!(
            queues.join(SITE, ScopeId([2; 32])).is_due(SLICE) && queues.join(NodeKey([2; 32]), PROJECT).is_due(SLICE)
        );
        requests.pop();
        assert_eq!(due(&mut downloads, SLICE), [12]);
    }
}
