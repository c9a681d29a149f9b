//! Summaries of pulls: who pulled which digest, how often, and from when to when.
//!
//! The first pull of a kind in a minute is written at once. Those that follow are counted here, and written as one entry when
//! the minute is over. Every pull is in exactly one entry. State: two bounded tables in memory, which a killed process loses.

use std::collections::{HashMap, hash_map};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use serde_json::json;

use super::entry::{AuditDraft, AuditEvent};
use super::event_types::AuditResource;
use crate::meta::{ActorOrigin, AuditContext, Credential, Operation, VIA_MARK};

/// The period for which pulls are counted before their summaries are written.
const MINUTE: Duration = Duration::from_secs(60);

/// The key by which pulls are grouped into one summary.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PullKind {
    /// The name of the account.
    pub actor: Arc<str>,
    /// The credential that the client presented.
    pub credential: Credential,
    /// The client's address.
    pub address: Option<IpAddr>,
    /// The repository.
    pub repository: RepositoryName,
    /// The scope of its project.
    pub scope: Option<ScopeId>,
    /// The requested tag; `None` for a pull by digest.
    pub tag: Option<Tag>,
    /// The manifest.
    pub digest: Digest,
    /// A gate's objection that did not block the pull.
    pub objection: Option<Box<str>>,
}

impl PullKind {
    /// The entry of one pull.
    pub(super) fn draft(self, at: Timestamp, request: Arc<str>) -> AuditDraft {
        let Self { actor, credential, address, repository, scope, tag, digest, objection } = self;
        let reference = tag.map_or(Reference::Digest(digest), Reference::Tag);
        let mut told = AuditEvent::done(Operation::Pull, AuditResource::Artifact, format!("{repository}:{reference}"));
        if scope.is_some() {
            told = told.within(repository.project(), scope);
        }
        told.after = Some(objection.map_or_else(
            || json!({ "digest": digest }),
            |objection| json!({ "digest": digest, "objection": objection }),
        ));
        // A name must not imitate the marker of a forwarded change.
        let actor = actor.replace(VIA_MARK, " via ").into();
        AuditDraft {
            act: AuditContext { actor, at, request, via: ActorOrigin { credential, address, forwarded_by: None } },
            told,
        }
    }
}

/// Pulls that are in no entry yet.
#[derive(Debug)]
struct Unwritten {
    count: u64,
    first: Timestamp,
    last: Timestamp,
    /// The request id of the last pull.
    request: Arc<str>,
}

impl Unwritten {
    fn none(at: Timestamp, request: &Arc<str>) -> Self {
        Self { count: 0, first: at, last: at, request: Arc::clone(request) }
    }

    fn add(&mut self, at: Timestamp, request: &Arc<str>) {
        if self.count == 0 {
            self.first = at;
        }
        (self.count, self.last, self.request) = (self.count + 1, at, Arc::clone(request));
    }

    /// The entry of the last pull, with the count and the time of the first.
    fn summary(self, mut last: AuditDraft) -> AuditDraft {
        let after = last.told.after.get_or_insert_with(|| json!({}));
        after["count"] = self.count.into();
        after["since"] = json!(api_types::time(self.first));
        last
    }
}

/// The pulls of the running minute, and of the minute before until they are written.
#[derive(Debug, Default)]
pub(super) struct PullSummaries {
    /// Maximum distinct kinds per minute.
    most: usize,
    /// Whether a full table ends its minute early. Anonymous clients could flood the log that way.
    ends_when_full: bool,
    begun: Timestamp,
    running: HashMap<PullKind, Unwritten>,
    /// Pulls of further kinds.
    others: Option<Unwritten>,
    ended: hash_map::IntoIter<PullKind, Unwritten>,
    ended_others: Option<Unwritten>,
}

impl PullSummaries {
    /// For accounts: about 4 MB for each table. They are summed up as "others" only when both fill before the log takes one.
    pub(super) fn of_accounts() -> Self {
        Self { most: 14_000, ends_when_full: true, ..Self::default() }
    }

    /// For clients without an account.
    pub(super) fn of_strangers() -> Self {
        Self { most: 256, ..Self::default() }
    }

    /// Counts a pull. Returns its entry if it is the first of its kind and the queue `has_room` for it.
    pub(super) fn count(
        &mut self,
        kind: PullKind,
        (at, request): (Timestamp, &Arc<str>),
        has_room: bool,
    ) -> Option<AuditDraft> {
        // A clock that was set back ends the minute too.
        if self.is_over(at) || self.begun.since(at) >= MINUTE {
            self.end();
        }
        if let Some(pulls) = self.running.get_mut(&kind) {
            pulls.add(at, request);
            return None;
        }
        if self.running.len() >= self.most && self.ends_when_full {
            self.end();
        }
        if self.running.len() >= self.most {
            self.others.get_or_insert_with(|| Unwritten::none(at, request)).add(at, request);
            return None;
        }
        if self.running.is_empty() {
            self.begun = at;
        }
        let mut pulls = Unwritten::none(at, request);
        if !has_room {
            pulls.add(at, request);
        }
        let first = has_room.then(|| kind.clone().draft(at, Arc::clone(request)));
        self.running.insert(kind, pulls);
        first
    }

    /// Whether a minute is running.
    pub(super) fn is_counting(&self) -> bool {
        !self.running.is_empty()
    }

    /// Whether the running minute is over.
    pub(super) fn is_over(&self, now: Timestamp) -> bool {
        !self.running.is_empty() && now.since(self.begun) >= MINUTE
    }

    fn end_if_over(&mut self, now: Timestamp) {
        if self.is_over(now) {
            self.end();
        }
    }

    /// Ends the running minute, unless summaries of the one before still wait.
    fn end(&mut self) {
        if !self.has_ended() {
            self.ended = std::mem::take(&mut self.running).into_iter();
            self.ended_others = self.others.take();
        }
    }

    /// Whether summaries wait to be written.
    pub(super) fn has_ended(&self) -> bool {
        self.ended.len() > 0 || self.ended_others.is_some()
    }

    /// The next summary of a minute that is over at `now`.
    pub(super) fn next_summary(&mut self, now: Timestamp) -> Option<AuditDraft> {
        loop {
            self.end_if_over(now);
            if let Some((kind, pulls)) = self.ended.find(|(_, pulls)| pulls.count > 0) {
                let last = kind.draft(pulls.last, Arc::clone(&pulls.request));
                return Some(pulls.summary(last));
            }
            self.ended = hash_map::IntoIter::default();
            if let Some(pulls) = self.ended_others.take() {
                let (at, request, via) = (pulls.last, Arc::clone(&pulls.request), ActorOrigin::default());
                let told = AuditEvent::done(Operation::Pull, AuditResource::Artifact, super::sink::OTHERS);
                let actor = if self.ends_when_full { "several accounts" } else { "anonymous" }.into();
                return Some(pulls.summary(AuditDraft { act: AuditContext { actor, at, request, via }, told }));
            }
            if !self.is_over(now) {
                return None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::AuditSink;

    fn pull(sink: &AuditSink, credential: Credential, image: u32, second: u64) {
        let kind = PullKind {
            actor: "ci".into(),
            credential,
            address: None,
            repository: "shop/app".parse().unwrap(),
            scope: None,
            tag: Some("1".parse().unwrap()),
            digest: Digest::sha256(&image.to_be_bytes()),
            objection: None,
        };
        sink.record_pull(kind, Timestamp(second * 1000), &format!("request-{second}").into());
    }

    fn pulls_in(entries: &[AuditDraft]) -> u64 {
        entries.iter().map(|entry| entry.told.after.as_ref().unwrap()["count"].as_u64().unwrap_or(1)).sum()
    }

    #[test]
    fn the_first_pull_is_written_at_once_and_the_others_of_its_minute_as_one() {
        let sink = AuditSink::new();
        (0..50).for_each(|second| pull(&sink, Credential::Token, 1, second));
        let [first] = &sink.take(10)[..] else { panic!() };
        assert_eq!((&*first.told.resource, pulls_in(std::slice::from_ref(first))), ("shop/app:1", 1));
        assert!(!sink.has_repeated(Timestamp(59_999)) && sink.has_repeated(Timestamp(60_000)));
        sink.report_repeated(Timestamp(60_000));
        let [summary] = &sink.take(10)[..] else { panic!() };
        let digest = Digest::sha256(&1_u32.to_be_bytes());
        assert_eq!(
            summary.told.after,
            Some(json!({ "digest": digest, "count": 49, "since": api_types::time(Timestamp(1000)) }))
        );
        assert_eq!((summary.act.at, &*summary.act.request), (Timestamp(49_000), "request-49"));
        assert!(sink.is_empty());
    }

    #[test]
    fn a_stop_ends_the_minute_whatever_time_the_last_drain_reads() {
        let sink = AuditSink::new();
        (0..3).for_each(|second| pull(&sink, Credential::Token, 1, second));
        assert_eq!(pulls_in(&sink.take(10)), 1);
        sink.report_repeated(Timestamp(u64::MAX));
        assert!(sink.has_repeated(Timestamp(3000)));
        sink.report_repeated(Timestamp(3000));
        assert_eq!(pulls_in(&sink.take(10)), 2);
    }

    #[test]
    fn the_number_is_exact_and_the_room_bounded_while_the_log_takes_nothing() {
        for (credential, most_entries) in [(Credential::Token, 4096 + 2 * 14_000 + 1), (Credential::None, 4 * 256 + 2)]
        {
            let sink = AuditSink::new();
            (0..100_000).for_each(|n| pull(&sink, credential, n % 40_000, u64::from(n / 500)));
            sink.report_repeated(Timestamp(u64::MAX));
            let entries = sink.take(usize::MAX);
            assert_eq!(pulls_in(&entries), 100_000);
            assert!(entries.len() <= most_entries && sink.is_empty(), "{}", entries.len());
        }
    }

    #[test]
    fn an_account_hides_no_pull_among_many_while_the_log_keeps_up() {
        let (sink, mut entries) = (AuditSink::new(), Vec::new());
        for image in 0..40_000 {
            (0..2).for_each(|_| pull(&sink, Credential::Token, image, 0));
            entries.extend(sink.take(usize::MAX));
        }
        sink.report_repeated(Timestamp(u64::MAX));
        entries.extend(sink.take(usize::MAX));
        assert_eq!(pulls_in(&entries), 80_000);
        assert!(entries.iter().all(|entry| entry.told.resource == "shop/app:1"));
    }
}
