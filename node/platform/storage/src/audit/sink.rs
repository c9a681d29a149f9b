//! The queue for audit entries without a transaction (log-ins, refusals, pulls), and the set of disabled event types.
//!
//! Events that anonymous clients can repeat (wrong passwords, refusals) are logged on first occurrence. Repeats with
//! the same name and address within a minute become one entry with a count. Pulls are summarized (`pulls`).
//!
//! The queue is bounded and in memory, so a killed process loses it (`docs/concepts/durability.md`). Producers never block. When
//! the queue is full an entry is dropped, and the log records the number dropped.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use base::cost::Mutex;
use protocol::Timestamp;
use protocol::record::ScopeId;
use serde_json::json;
use tokio::sync::Notify;

use super::entry::{AuditDraft, AuditEvent};
use super::event_types::{AuditResource, EventType};
use super::log::of_the_node;
use super::pulls::{PullKind, PullSummaries};
use crate::meta::{Credential, Operation};

/// Maximum queued entries. Each is at most a few kilobytes.
const WAITING: usize = 8192;

/// The period for which repeats are counted before they are logged.
const COUNTED: Duration = Duration::from_secs(60);

/// Maximum distinct names and addresses per period. The rest share one entry.
const APART: usize = 256;

/// The resource name of that shared entry.
pub(super) const OTHERS: &str = "more names and addresses than are told apart";

const PULL: EventType = EventType { operation: Operation::Pull, kind: AuditResource::Artifact };

/// The sink for audit entries without a transaction. Cheap to clone; all clones share one queue.
#[derive(Clone, Debug)]
pub struct AuditSink(Arc<Mutex<Queue>>);

impl Default for AuditSink {
    fn default() -> Self {
        let pulls = [PullSummaries::of_accounts(), PullSummaries::of_strangers()];
        Self(Arc::new(Mutex::new(Queue { pulls, ..Queue::default() })))
    }
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<AuditDraft>,
    /// Notified when `waiting` gets its first entry.
    filled: Arc<Notify>,
    /// Entries dropped because the queue was full, and not yet reported.
    dropped: u64,
    off: BTreeSet<EventType>,
    /// The time of the last entry.
    latest: Timestamp,
    repeated: Repeated,
    /// Counted separately, so that a busy cluster does not hide password guessing.
    refused_pulls: Repeated,
    /// Summaries for accounts, and for anonymous clients.
    pulls: [PullSummaries; 2],
    /// The time that [`AuditSink::take`] uses to decide whether a minute of pulls is over.
    due: Timestamp,
}

/// The key by which repeats are grouped: type, name or image, address, project.
type Sameness = (EventType, Arc<str>, Option<IpAddr>, Option<ScopeId>);

/// The repeats counted since `begun`.
#[derive(Debug, Default)]
struct Repeated {
    begun: Timestamp,
    told: BTreeMap<Sameness, Again>,
    /// Repeats beyond the limit on distinct names and addresses.
    others: Option<Again>,
}

/// The last repeat, and the number of repeats.
#[derive(Debug)]
struct Again {
    last: AuditDraft,
    count: u64,
}

impl Again {
    fn draft(self) -> Option<AuditDraft> {
        let Self { mut last, count } = self;
        let mut after = last.told.after.take().filter(serde_json::Value::is_object).unwrap_or_default();
        after["count"] = count.into();
        last.told.after = Some(after);
        (count > 0).then_some(last)
    }
}

impl Repeated {
    /// Counts an entry about `subject`. Returns it if it is the first of its kind.
    fn count(&mut self, subject: Arc<str>, draft: AuditDraft) -> Option<AuditDraft> {
        if self.told.is_empty() {
            self.begun = draft.act.at;
        }
        let key = (draft.told.event_type(), subject, draft.act.via.address, draft.told.scope);
        if let Some(again) = self.told.get_mut(&key) {
            *again = Again { last: draft, count: again.count + 1 };
        } else if self.told.len() < APART {
            self.told.insert(key, Again { last: draft.clone(), count: 0 });
            return Some(draft);
        } else {
            let count = self.others.as_ref().map_or(0, |others| others.count) + 1;
            let mut last = draft;
            (last.act.actor, last.act.via.address, last.told.after) = ("anonymous".into(), None, None);
            (last.told.project, last.told.scope) = (None, None);
            last.told.resource = OTHERS.into();
            self.others = Some(Again { last, count });
        }
        None
    }

    /// The entries with their counts, when the minute is over.
    fn take_if_over(&mut self, now: Timestamp) -> impl Iterator<Item = AuditDraft> + use<> {
        let Self { told, others, .. } = if self.is_over(now) { std::mem::take(self) } else { Self::default() };
        told.into_values().chain(others).filter_map(Again::draft)
    }

    fn is_over(&self, now: Timestamp) -> bool {
        !self.told.is_empty() && now.since(self.begun) >= COUNTED
    }
}

impl Queue {
    fn record(&mut self, draft: AuditDraft) {
        if self.off.contains(&draft.told.event_type()) {
            return;
        }
        self.latest = self.latest.max(draft.act.at);
        if self.waiting.is_empty() {
            self.filled.notify_one();
        }
        if self.waiting.len() < WAITING {
            self.waiting.push_back(draft);
        } else {
            self.dropped += 1;
        }
    }

    fn report_repeated(&mut self, now: Timestamp) {
        self.repeated
            .take_if_over(now)
            .chain(self.refused_pulls.take_if_over(now))
            .for_each(|draft| self.record(draft));
    }
}

impl AuditSink {
    /// Creates an empty sink with all event types enabled.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.lock()
    }

    /// Queues an entry. Never waits for the disk.
    pub fn record(&self, draft: AuditDraft) {
        self.queue().record(draft);
    }

    /// Queues an entry that may repeat. Repeats within a minute become one entry with a count.
    pub fn log_repeated(&self, draft: AuditDraft) {
        let mut queue = self.queue();
        queue.report_repeated(draft.act.at);
        let first = if draft.told.operation == Operation::Pull {
            queue.refused_pulls.count(Arc::from(&*draft.told.resource), draft)
        } else {
            queue.repeated.count(Arc::clone(&draft.act.actor), draft)
        };
        if let Some(first) = first {
            queue.record(first);
        }
    }

    /// Records a manifest pull. It is never dropped: if the queue has no space, it is counted in its summary.
    pub fn record_pull(&self, kind: PullKind, at: Timestamp, request: &Arc<str>) {
        let mut queue = self.queue();
        if queue.off.contains(&PULL) {
            return;
        }
        // Half of the queue stays free for log-ins and refusals.
        let has_room = queue.waiting.len() < WAITING / 2;
        let is_stranger = kind.credential == Credential::None;
        if let Some(first) = queue.pulls[usize::from(is_stranger)].count(kind, (at, request), has_room) {
            queue.record(first);
        }
    }

    /// Queues the counted repeats whose minute is over.
    pub(super) fn report_repeated(&self, now: Timestamp) {
        let mut queue = self.queue();
        queue.report_repeated(now);
        // After `end_counting`, every minute is over.
        if queue.due != Timestamp(u64::MAX) {
            queue.due = now;
        }
    }

    /// Whether any counted repeats are due to be queued.
    pub(super) fn has_repeated(&self, now: Timestamp) -> bool {
        let queue = self.queue();
        queue.repeated.is_over(now)
            || queue.refused_pulls.is_over(now)
            || queue.pulls.iter().any(|pulls| pulls.is_over(now.max(queue.due)))
    }

    /// Whether repeats or pulls are being counted, which time alone turns into entries. A count begins with an entry.
    pub(super) fn is_counting(&self) -> bool {
        let queue = self.queue();
        !queue.repeated.told.is_empty()
            || !queue.refused_pulls.told.is_empty()
            || queue.pulls.iter().any(PullSummaries::is_counting)
    }

    /// Waits until an entry has come into the empty queue. It is for one caller.
    pub(super) async fn wait_for_entry(&self) {
        let filled = Arc::clone(&self.queue().filled);
        filled.notified().await;
    }

    /// Sets the disabled event types, for all sources. The log's entries about itself can't be disabled.
    pub fn switch_off(&self, types: BTreeSet<EventType>) {
        self.queue().off = types.into_iter().filter(|off| !off.is_own()).collect();
    }

    /// The disabled event types.
    #[must_use]
    pub fn switched_off(&self) -> BTreeSet<EventType> {
        self.queue().off.clone()
    }

    /// Whether a type is enabled. Frequent producers (pulls) may check this before building an entry.
    #[must_use]
    pub fn writes(&self, of: EventType) -> bool {
        !self.queue().off.contains(&of)
    }

    /// Whether nothing is queued.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let queue = self.queue();
        queue.waiting.is_empty() && queue.dropped == 0 && !queue.pulls.iter().any(PullSummaries::has_ended)
    }

    /// The time of the last entry.
    pub(super) fn latest(&self) -> Timestamp {
        self.queue().latest
    }

    /// Dequeues the oldest entries and, once there is space again, an entry with the number dropped.
    pub(super) fn take(&self, limit: usize) -> Vec<AuditDraft> {
        let mut queue = self.queue();
        let count = queue.waiting.len().min(limit);
        let mut taken: Vec<_> = queue.waiting.drain(..count).collect();
        let now = queue.due;
        for pulls in &mut queue.pulls {
            let room = limit - taken.len();
            taken.extend(std::iter::from_fn(|| pulls.next_summary(now)).take(room));
        }
        if queue.dropped > 0 && queue.waiting.is_empty() {
            let dropped = std::mem::take(&mut queue.dropped);
            let told = AuditEvent {
                after: Some(json!({ "dropped": dropped })),
                ..AuditEvent::done(Operation::Drop, AuditResource::Audit, "audit")
            };
            taken.push(AuditDraft { act: of_the_node(queue.latest), told });
        }
        taken
    }

    /// Dequeues the entries that are due at `now`, for a follower to send to its leader.
    pub fn take_for_leader(&self, now: Timestamp, limit: usize) -> Vec<AuditDraft> {
        self.report_repeated(now);
        self.take(limit)
    }

    /// Requeues entries that could not be written.
    pub(super) fn give_back(&self, drafts: Vec<AuditDraft>) {
        let mut queue = self.queue();
        for draft in drafts.into_iter().rev() {
            if draft.told.operation == Operation::Drop {
                let told = draft.told.after.as_ref().and_then(|after| after["dropped"].as_u64());
                queue.dropped += told.unwrap_or_default();
            } else {
                queue.waiting.push_front(draft);
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::meta::{ActorOrigin, AuditContext};

    fn wrong(name: &str, from: u8, second: u64) -> AuditDraft {
        let via = ActorOrigin { address: Some([192, 0, 2, from].into()), ..ActorOrigin::default() };
        let act = AuditContext { actor: name.into(), at: Timestamp(second * 1000), request: "r".into(), via };
        AuditDraft { act, told: AuditEvent::done(Operation::Login, AuditResource::User, name).refused("UNAUTHORIZED") }
    }

    /// Drains the sink and returns each entry's actor and count.
    fn told(sink: &AuditSink) -> Vec<(String, Option<u64>)> {
        let count = |draft: &AuditDraft| draft.told.after.as_ref().and_then(|after| after["count"].as_u64());
        sink.take(WAITING).iter().map(|draft| (draft.act.actor.to_string(), count(draft))).collect()
    }

    #[test]
    fn what_comes_again_is_told_at_once_and_then_with_its_count() {
        let sink = AuditSink::new();
        for second in 0..50 {
            (0..100).for_each(|_| sink.log_repeated(wrong("robot$ci", 1, second)));
        }
        sink.log_repeated(wrong("robot$ci", 2, 50));
        assert_eq!(told(&sink), [("robot$ci".into(), None), ("robot$ci".into(), None)]);
        assert!(!sink.has_repeated(Timestamp(59_999)) && sink.has_repeated(Timestamp(60_000)));
        sink.report_repeated(Timestamp(60_000));
        assert_eq!(told(&sink), [("robot$ci".into(), Some(4999))]);
        sink.log_repeated(wrong("robot$ci", 1, 61));
        assert_eq!(told(&sink), [("robot$ci".into(), None)], "a new minute");
    }

    #[test]
    fn names_without_end_are_told_together() {
        let sink = AuditSink::new();
        (0..10_000).for_each(|n| sink.log_repeated(wrong(&format!("robot${n}"), 1, 0)));
        assert_eq!(told(&sink).len(), APART);
        sink.report_repeated(Timestamp(u64::MAX));
        assert_eq!(told(&sink), [("anonymous".into(), Some(10_000 - APART as u64))]);
    }
}
