//! What is no transaction on its way into the log: log-ins, refusals, pulls. And which types are not written at all.
//!
//! What strangers can cause again and again (wrong passwords, refusals) is told when it first happens,
//! and what follows of the same name and address within a minute in one entry, with its count. Pulls leave summaries (`pulls`).
//!
//! Owns a bounded queue in memory: what is in it when the process is killed is lost, as `docs/concepts/durability.md`
//! says. Who notes something never waits; when the queue is full the note is dropped and counted, and the log says how
//! many were.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use ground::cost::Mutex;
use protocol::Timestamp;
use protocol::record::ScopeId;
use serde_json::json;

use super::entry::{AuditDraft, AuditEvent};
use super::log::of_the_node;
use super::pulls::{PullKind, PullSummaries};
use super::words::{AuditResource, EventType};
use crate::meta::{Credential, Operation};

/// Most entries that wait; each is at most a few kilobytes.
const WAITING: usize = 8192;

/// How long what comes again is counted before it is told.
const COUNTED: Duration = Duration::from_secs(60);

/// Names and addresses told apart in that time; the rest is told together.
const APART: usize = 256;

/// The resource of the entry for those beyond.
pub(super) const OTHERS: &str = "more names and addresses than are told apart";

const PULL: EventType = EventType { operation: Operation::Pull, kind: AuditResource::Artifact };

/// The way into the log for what is no transaction. Cheap to clone; all clones are one.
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
    /// Not written for want of room, and not told yet.
    dropped: u64,
    off: BTreeSet<EventType>,
    /// When the last note was made.
    latest: Timestamp,
    repeated: Repeated,
    /// Apart from the rest, so that a busy cluster does not hide who guesses passwords.
    refused_pulls: Repeated,
    /// Of accounts, and of strangers.
    pulls: [PullSummaries; 2],
    /// The time by which [`AuditSink::take`] judges whether a minute of pulls is over.
    due: Timestamp,
}

/// What entries share that are counted together: type, name or image, address, project.
type Sameness = (EventType, Arc<str>, Option<IpAddr>, Option<ScopeId>);

/// What came again since `begun`.
#[derive(Debug, Default)]
struct Repeated {
    begun: Timestamp,
    told: BTreeMap<Sameness, Again>,
    /// Of more names and addresses than are told apart.
    others: Option<Again>,
}

/// The last of those that came again, and how many did.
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
    /// Counts an entry about `subject`; gives it back when it is the first of its kind.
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
    fn note(&mut self, draft: AuditDraft) {
        if self.off.contains(&draft.told.event_type()) {
            return;
        }
        self.latest = self.latest.max(draft.act.at);
        if self.waiting.len() < WAITING {
            self.waiting.push_back(draft);
        } else {
            self.dropped += 1;
        }
    }

    fn tell_repeated(&mut self, now: Timestamp) {
        self.repeated.take_if_over(now).chain(self.refused_pulls.take_if_over(now)).for_each(|draft| self.note(draft));
    }
}

impl AuditSink {
    /// An empty one, which takes everything.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has something written, soon. Never waits for the disk.
    pub fn note(&self, draft: AuditDraft) {
        self.queue().note(draft);
    }

    /// The same of what may come again and again: see the module.
    pub fn note_repeated(&self, draft: AuditDraft) {
        let mut queue = self.queue();
        queue.tell_repeated(draft.act.at);
        let first = if draft.told.operation == Operation::Pull {
            queue.refused_pulls.count(Arc::from(&*draft.told.resource), draft)
        } else {
            queue.repeated.count(Arc::clone(&draft.act.actor), draft)
        };
        if let Some(first) = first {
            queue.note(first);
        }
    }

    /// Notes that a manifest was pulled. It is never dropped: without room in the queue, it waits in its summary.
    pub fn note_pull(&self, kind: PullKind, at: Timestamp, request: &Arc<str>) {
        let mut queue = self.queue();
        if queue.off.contains(&PULL) {
            return;
        }
        // Half of the queue stays free for log-ins and refusals.
        let has_room = queue.waiting.len() < WAITING / 2;
        let is_stranger = kind.credential == Credential::None;
        if let Some(first) = queue.pulls[usize::from(is_stranger)].count(kind, (at, request), has_room) {
            queue.note(first);
        }
    }

    /// Has what came again told, when its minute is over.
    pub(super) fn tell_repeated(&self, now: Timestamp) {
        let mut queue = self.queue();
        queue.tell_repeated(now);
        // After `end_counting`, every minute is over.
        if queue.due != Timestamp(u64::MAX) {
            queue.due = now;
        }
    }

    /// Whether that is to be done.
    pub(super) fn has_repeated(&self, now: Timestamp) -> bool {
        let queue = self.queue();
        queue.repeated.is_over(now)
            || queue.refused_pulls.is_over(now)
            || queue.pulls.iter().any(|pulls| pulls.is_over(now.max(queue.due)))
    }

    /// The types that are not written from now on, whatever their source. What the log says of itself always is.
    pub fn switch_off(&self, types: BTreeSet<EventType>) {
        self.queue().off = types.into_iter().filter(|off| !off.is_own()).collect();
    }

    /// The types that are not written.
    #[must_use]
    pub fn switched_off(&self) -> BTreeSet<EventType> {
        self.queue().off.clone()
    }

    /// Whether a type is written. Whoever makes many notes (pulls) may ask before making one.
    #[must_use]
    pub fn writes(&self, of: EventType) -> bool {
        !self.queue().off.contains(&of)
    }

    /// Whether nothing waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let queue = self.queue();
        queue.waiting.is_empty() && queue.dropped == 0 && !queue.pulls.iter().any(PullSummaries::has_ended)
    }

    /// The time of the last note.
    pub(super) fn latest(&self) -> Timestamp {
        self.queue().latest
    }

    /// The oldest that wait; and, when there is room again, how many did not get in.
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

    /// Puts back what could not be written.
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
    use crate::meta::{Act, ActorOrigin};

    fn wrong(name: &str, from: u8, second: u64) -> AuditDraft {
        let via = ActorOrigin { address: Some([192, 0, 2, from].into()), ..ActorOrigin::default() };
        let act = Act { actor: name.into(), at: Timestamp(second * 1000), request: "r".into(), via };
        AuditDraft { act, told: AuditEvent::done(Operation::Login, AuditResource::User, name).refused("UNAUTHORIZED") }
    }

    /// Who is told of, and how many were counted.
    fn told(sink: &AuditSink) -> Vec<(String, Option<u64>)> {
        let count = |draft: &AuditDraft| draft.told.after.as_ref().and_then(|after| after["count"].as_u64());
        sink.take(WAITING).iter().map(|draft| (draft.act.actor.to_string(), count(draft))).collect()
    }

    #[test]
    fn what_comes_again_is_told_at_once_and_then_with_its_count() {
        let sink = AuditSink::new();
        for second in 0..50 {
            (0..100).for_each(|_| sink.note_repeated(wrong("robot$ci", 1, second)));
        }
        sink.note_repeated(wrong("robot$ci", 2, 50));
        assert_eq!(told(&sink), [("robot$ci".into(), None), ("robot$ci".into(), None)]);
        assert!(!sink.has_repeated(Timestamp(59_999)) && sink.has_repeated(Timestamp(60_000)));
        sink.tell_repeated(Timestamp(60_000));
        assert_eq!(told(&sink), [("robot$ci".into(), Some(4999))]);
        sink.note_repeated(wrong("robot$ci", 1, 61));
        assert_eq!(told(&sink), [("robot$ci".into(), None)], "a new minute");
    }

    #[test]
    fn names_without_end_are_told_together() {
        let sink = AuditSink::new();
        (0..10_000).for_each(|n| sink.note_repeated(wrong(&format!("robot${n}"), 1, 0)));
        assert_eq!(told(&sink).len(), APART);
        sink.tell_repeated(Timestamp(u64::MAX));
        assert_eq!(told(&sink), [("anonymous".into(), Some(10_000 - APART as u64))]);
    }
}
