//! A log of this node's recent downloads, which shows where content came from.
//!
//! State: [`TransferLog`], in memory and bounded. Manifests and blobs have a ring each, so that many small downloads do
//! not evict the large ones.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use api_types::inspect::TransferKind;
use base::cost::Mutex;
use protocol::io::Clock;
use protocol::transfer::TransferClass;
use protocol::{Digest, Timestamp};

use crate::traffic::Traffic;
use crate::trail::cut;
use crate::{
    SourceError, SourceGround, SourceReply, TrafficDirection, TrafficLink, TransferRecord, TransferSubject, Transfers,
};

/// Most downloads that are remembered: half of them manifests, half blobs.
pub const MAX_TRANSFERS: usize = 1024;

#[derive(Debug)]
pub(super) struct TransferLog {
    clock: Arc<dyn Clock>,
    rings: Mutex<Rings>,
    pub(super) traffic: Traffic,
    pub(super) saved_by_deltas: AtomicU64,
}

/// Downloads by their numbers, each with the monotonic time at which it began.
type Ring = BTreeMap<u64, (Duration, TransferRecord)>;

#[derive(Debug)]
struct Rings {
    manifests: Ring,
    blobs: Ring,
    next: u64,
    /// No download that began after this time was dropped.
    since: Timestamp,
}

impl Rings {
    const fn of(&mut self, kind: TransferKind) -> &mut Ring {
        match kind {
            TransferKind::Manifest => &mut self.manifests,
            TransferKind::Blob => &mut self.blobs,
        }
    }
}

impl TransferLog {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let rings = Rings { manifests: Ring::new(), blobs: Ring::new(), next: 0, since: clock.now() };
        Arc::new(Self {
            clock,
            rings: Mutex::new(rings),
            traffic: Traffic::default(),
            saved_by_deltas: AtomicU64::new(0),
        })
    }

    fn rings(&self) -> MutexGuard<'_, Rings> {
        self.rings.lock()
    }

    pub(super) fn begin(self: &Arc<Self>, subject: TransferSubject) -> TransferTrail {
        let (kind, mut rings) = (subject.kind, self.rings());
        let number = rings.next;
        rings.next += 1;
        let ring = rings.of(kind);
        ring.insert(number, (self.clock.monotonic(), TransferRecord::new(subject, self.clock.now())));
        if ring.len() > MAX_TRANSFERS / 2 {
            // A long download stays while shorter ones come and go.
            let ended = ring.iter().find(|(_, (_, record))| record.end.is_some());
            let oldest = ended.or(ring.first_key_value()).map(|(number, _)| *number);
            if let Some((_, dropped)) = oldest.and_then(|oldest| ring.remove(&oldest)) {
                rings.since = rings.since.max(dropped.at);
            }
        }
        TransferTrail { log: Arc::clone(self), kind, number, is_owner: true }
    }

    fn recent(&self, wanted: impl Fn(&TransferSubject) -> bool) -> (Vec<TransferRecord>, Timestamp) {
        let (rings, now) = (self.rings(), self.clock.monotonic());
        let mut found: Vec<_> = rings.manifests.iter().chain(&rings.blobs).collect();
        found.retain(|(_, (_, record))| wanted(&record.subject));
        found.sort_unstable_by_key(|(number, _)| std::cmp::Reverse(**number));
        let current = |(begun, record): &(Duration, TransferRecord)| {
            let mut record = record.clone();
            if record.end.is_none() {
                record.took = now.saturating_sub(*begun);
            }
            record
        };
        (found.into_iter().map(|(_, entry)| current(entry)).collect(), rings.since)
    }
}

/// Writes the entry of one download. If it is dropped before its end, the download counts as failed.
#[derive(Debug)]
pub struct TransferTrail {
    log: Arc<TransferLog>,
    kind: TransferKind,
    number: u64,
    is_owner: bool,
}

impl TransferTrail {
    fn edit(&self, edit: impl FnOnce(&mut TransferRecord)) {
        if let Some((_, record)) = self.log.rings().of(self.kind).get_mut(&self.number) {
            edit(record);
        }
    }

    /// A second writer of the entry. Dropping it ends nothing.
    #[must_use]
    pub fn handle(&self) -> Self {
        Self { log: Arc::clone(&self.log), kind: self.kind, number: self.number, is_owner: false }
    }

    /// Records a further reason for asking a source.
    pub(super) fn explain(&self, source: &str, basis: SourceGround) {
        self.edit(|record| record.explain(source, basis));
    }

    /// Appends a source, unless it is listed already.
    pub fn consider(&self, source: &str, basis: SourceGround, reply: SourceReply) {
        self.edit(|record| record.consider(source, basis, reply));
    }

    /// Records the latest reply of a source.
    pub fn replied(&self, source: &str, reply: SourceReply) {
        self.edit(|record| record.replied(source, reply));
    }

    /// Records the content's digest and size.
    pub fn identify(&self, digest: Digest, size: u64) {
        self.edit(|record| (record.subject.digest, record.subject.size) = (Some(digest), Some(size)));
    }

    /// Counts bytes of a source.
    pub fn received_from(&self, source: &str, link: TrafficLink, class: TransferClass, bytes: u64) {
        self.edit(|record| record.received(source, link, class, bytes));
        self.log.traffic.add(source, (TrafficDirection::Received, link, class), bytes);
    }

    /// Records why the layer comes whole, or that it does not.
    pub(super) fn no_delta(&self, reason: Option<&str>) {
        self.edit(|record| record.no_delta = reason.map(|reason| cut(&reason)));
    }

    /// Counts bytes that a delta has kept off the link.
    pub(super) fn saved(&self, bytes: u64) {
        self.edit(|record| record.saved_by_deltas += bytes);
        self.log.saved_by_deltas.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records the failure of the source that is sending, and returns it.
    pub(super) fn broke_off(&self, error: SourceError) -> SourceError {
        self.edit(|record| record.sender().into_iter().for_each(|step| step.reply = SourceReply::failed(&error)));
        error
    }

    pub(super) fn resumes_at(&self, offset: u64) {
        self.edit(|record| record.resumed_at = offset);
    }

    /// Removes the entry: nothing had to be downloaded.
    pub fn forget(&self) {
        self.log.rings().of(self.kind).remove(&self.number);
    }

    /// Ends the entry with the outcome of the download, and returns that.
    ///
    /// # Errors
    /// Those of `outcome`.
    pub fn ended<T, E: Display>(self, outcome: Result<T, E>) -> Result<T, E> {
        self.end(&outcome);
        outcome
    }

    /// The first call counts. A check of a cached tag replaces the previous check of that tag.
    fn end<T>(&self, outcome: &Result<T, impl Display>) {
        let mut rings = self.log.rings();
        let ring = rings.of(self.kind);
        let Some((begun, record)) = ring.get_mut(&self.number).filter(|(_, it)| it.end.is_none()) else { return };
        record.took = self.log.clock.monotonic().saturating_sub(*begun);
        record.end = Some(outcome.as_ref().map(drop).map_err(|error| cut(error)));
        if record.is_check() {
            let subject = record.subject.clone();
            ring.retain(|number, (_, other)| *number == self.number || !other.is_check() || other.subject != subject);
        }
    }
}

impl Drop for TransferTrail {
    fn drop(&mut self) {
        if self.is_owner {
            self.end(&Err::<(), _>("the download was cancelled"));
        }
    }
}

impl Transfers {
    /// Begins the entry of a download that the caller carries out itself.
    #[must_use]
    pub fn begin_transfer(&self, subject: TransferSubject) -> TransferTrail {
        self.0.transfers.begin(subject)
    }

    /// The wanted ones among the recent downloads, newest first, and the time from which none is missing.
    pub fn transfers(&self, wanted: impl Fn(&TransferSubject) -> bool) -> (Vec<TransferRecord>, Timestamp) {
        self.0.transfers.recent(wanted)
    }
}

#[cfg(test)]
mod tests {

    use api_types::inspect::{OriginKind, TransferOutcome};
    use base::os::RealClock;

    use super::*;

    const DONE: Result<(), &str> = Ok(());

    fn subject(kind: TransferKind, size: u64) -> TransferSubject {
        let (repository, from) = ("shop/app".parse().unwrap(), OriginKind::Site);
        TransferSubject { project: None, repository, kind, from, digest: None, size: Some(size), image: None }
    }

    #[test]
    fn the_log_is_bounded_and_keeps_running_downloads_and_the_other_kind() {
        let log = TransferLog::new(Arc::new(RealClock::new()));
        log.begin(subject(TransferKind::Blob, 1)).end(&DONE);
        let running = log.begin(subject(TransferKind::Manifest, 2));
        (10..2000).for_each(|size| log.begin(subject(TransferKind::Manifest, size)).end(&DONE));
        let sizes: Vec<u64> = log.recent(|_| true).0.iter().filter_map(|record| record.subject.size).collect();
        assert_eq!((sizes.len(), sizes[0], &sizes[511..]), (513, 1999, &[2, 1][..]));
        drop(running);
        assert_eq!(log.recent(|it| it.size == Some(2)).0[0].outcome(), TransferOutcome::Failed);
    }

    #[test]
    fn a_download_that_changed_its_source_tells_what_each_one_did() {
        let log = TransferLog::new(Arc::new(RealClock::new()));
        let trail = log.begin(subject(TransferKind::Blob, 30));
        for (site, basis) in [("a", SourceGround::Hint), ("b", SourceGround::Pushed), ("c", SourceGround::Present)] {
            trail.consider(site, basis, SourceReply::NotAsked);
        }
        trail.replied("a", SourceReply::Sends);
        trail.received_from("a", TrafficLink::Region, TransferClass::Pull, 10);
        trail.broke_off(SourceError::Broken("reset".into()));
        trail.replied("b", SourceReply::Sends);
        trail.received_from("b", TrafficLink::Region, TransferClass::Pull, 20);
        trail.end(&DONE);
        let shown = log.recent(|_| true).0[0].shown(None);
        let outcomes: Vec<&str> = shown.tried.iter().map(|tried| tried.outcome.as_str()).collect();
        assert_eq!(outcomes, ["sent 10 B, then: reset", "sent 20 B", "not asked: an earlier source answered"]);
        assert_eq!(shown.origin.name.as_deref(), Some("b"));
        assert_eq!(shown.origin.reason, "The image was pushed there, and one other source was asked first.");
    }
}
