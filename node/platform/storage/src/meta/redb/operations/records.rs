//! Records, conflicts between them, and this node's identity as their author.

use std::sync::Arc;

use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{RecordId, RecordKind, StoredRecord};
use protocol::trust::MeshTrust;
use tokio::sync::watch;

use crate::meta::redb::writing::SyncMode;
use crate::meta::{
    AuditContext, ChooseHead, ChooseHeadOutcome, Conflict, DecideTag, DecideTagOutcome, EventDetail, Ingested, Listing,
    MeshMembership, MetaError, MetaFuture, MetaStore, RecordAt, Topic,
};
use crate::sealed::Sealer;

impl MetaStore {
    /// Returns the cursor of the newest record. It bisects, because reading all records takes seconds.
    pub fn last_cursor(&self) -> Result<u64, MetaError> {
        let (mut low, mut high) = (0, u64::MAX);
        while low < high {
            let middle = low + (high - low) / 2;
            match self.kept(middle, 1)? {
                (records, _) if records.is_empty() => high = middle,
                (_, cursor) => low = cursor,
            }
        }
        Ok(low)
    }

    /// Ingests records from other sites, with any available values. The caller must have verified their signatures.
    /// Records of authors who never had a grant are skipped and reported. Content that is then no longer alive is
    /// removed as by [`MetaStore::delete_manifest`]. Idempotent, and a repeat may supply a missing value.
    pub fn ingest(&self, received: Vec<StoredRecord>, due: Timestamp) -> MetaFuture<'_, Ingested> {
        self.ingest_with(SyncMode::IfChanged, received, due)
    }

    /// Like [`MetaStore::ingest`], but tags and manifests wait for the next sync, unless they delete a tag or concern
    /// a stored image.
    pub fn ingest_deferred(&self, received: Vec<StoredRecord>, due: Timestamp) -> MetaFuture<'_, Ingested> {
        let is_content = |held: &StoredRecord| {
            held.record.body().is_some_and(|body| matches!(body.kind, RecordKind::TAG | RecordKind::MANIFEST))
        };
        let sync = if received.iter().all(is_content) { SyncMode::DeferredRecords } else { SyncMode::IfChanged };
        self.ingest_with(sync, received, due)
    }

    fn ingest_with(&self, sync: SyncMode, received: Vec<StoredRecord>, due: Timestamp) -> MetaFuture<'_, Ingested> {
        let value = |held: &StoredRecord| held.value.as_ref().map_or(0, |value| value.len());
        let weight = received.iter().map(|held| held.record.as_bytes().len() + value(held)).sum();
        Box::pin(self.queue.write(weight, move |writing| {
            // This site's own records change its position as an author.
            if received.iter().all(|held| held.record.author() != writing.author.key()) {
                writing.sync = sync;
            }
            writing.ingest(&received, due)
        }))
    }

    /// Makes deferred records durable. Writes nothing if there are none.
    pub fn sync_records(&self) -> MetaFuture<'_, ()> {
        if self.shared.has_deferred_records() { self.write(|_| Ok(())) } else { Box::pin(std::future::ready(Ok(()))) }
    }

    /// Emits the event of a change whose record the root has signed.
    pub fn emit(&self, act: AuditContext, what: EventDetail) -> MetaFuture<'_, ()> {
        self.write(move |writing| writing.emit(&act, what.clone()))
    }

    /// Writes a trust record as this node and evaluates it at once. It follows all heads of its topic, and without a
    /// value it ends them. Content that is then no longer alive is removed as by [`MetaStore::delete_manifest`]. Emits
    /// the event `tell`, if given.
    pub fn write_trust_record(
        &self,
        topic: Topic,
        value: Option<Vec<u8>>,
        due: Timestamp,
        act: AuditContext,
        emit: Option<EventDetail>,
    ) -> MetaFuture<'_, RecordId> {
        Box::pin(self.queue.write(value.as_ref().map_or(0, Vec::len), move |writing| {
            let id = writing.write_trust_record(topic.clone(), value.clone(), None, due, &act)?;
            emit.iter().try_for_each(|what| writing.emit(&act, what.clone()))?;
            Ok(id)
        }))
    }

    /// Like `write_trust_record`, but follows only the versions in `prev`, so other sites' concurrent versions remain heads.
    /// Returns `None`, and writes nothing, if the first of them is no longer a head.
    pub fn rewrite_record(
        &self,
        topic: Topic,
        value: Option<Vec<u8>>,
        prev: Vec<RecordId>,
        due: Timestamp,
        act: AuditContext,
    ) -> MetaFuture<'_, Option<RecordId>> {
        Box::pin(self.queue.write(value.as_ref().map_or(0, Vec::len), move |writing| {
            if !writing.is_head(&topic, prev.first())? {
                return Ok(None);
            }
            writing.write_trust_record(topic.clone(), value.clone(), Some(&prev), due, &act).map(Some)
        }))
    }

    /// Handles a clock that was ahead and is now correct. Returns whether new records would have been dated after it.
    /// If so, a new incarnation begins, which uses the corrected time.
    pub fn set_back(&self, now: Timestamp) -> MetaFuture<'_, bool> {
        Box::pin(self.queue.write(0, move |writing| Ok(writing.author.set_back(&mut writing.author_state, now))))
    }

    /// Lists up to `limit` topics with more than one head that is not a delete. Scans all topics. Observations of an
    /// upstream's tag never conflict: the latest wins.
    pub fn conflicts(&self, limit: usize) -> Result<Vec<Conflict>, MetaError> {
        self.read(|view| view.conflicts(limit))
    }

    /// Points a tag in conflict at the digest that a user chose, with a record that follows all heads. Also writes the row and an
    /// event.
    pub fn decide_tag(&self, decide: DecideTag) -> MetaFuture<'_, DecideTagOutcome> {
        self.write(move |writing| writing.decide_tag(&decide))
    }

    /// Resolves a conflict on anything but a tag, by repeating one head in a record that follows all of them. Emits an
    /// event.
    pub fn choose_head(&self, choose: ChooseHead) -> MetaFuture<'_, ChooseHeadOutcome> {
        self.write(move |writing| writing.choose_head(&choose))
    }

    /// The mesh this node is in.
    pub fn membership(&self) -> Arc<MeshMembership> {
        self.shared.author.membership()
    }

    /// Switches to another of this node's grants, which must be stored here and valid.
    pub fn adopt(&self, membership: MeshMembership) {
        self.shared.author.adopt(membership);
        self.shared.commits.send_modify(|commits| *commits += 1);
    }

    /// The key that signs this node's records.
    pub fn author(&self) -> NodeKey {
        self.shared.author.key()
    }

    /// The highest level that this node states and writes. During the trial of a version it is the previous one's.
    #[must_use]
    pub fn level_limit(&self) -> protocol::record::FormatLevel {
        *self.shared.author.level_limit.read()
    }

    /// Sets [`MetaStore::level_limit`].
    pub fn limit_level(&self, limit: protocol::record::FormatLevel) {
        *self.shared.author.level_limit.write() = limit;
    }

    /// Its secret key.
    #[must_use]
    pub fn secret(&self) -> &protocol::identity::NodeSecret {
        self.shared.author.secret()
    }

    /// Signs a statement with this node's key. `context` provides domain separation between kinds of statements.
    pub fn sign(&self, context: &'static str, statement: &[u8]) -> protocol::identity::Signature {
        self.shared.author.secret().sign(&blake3::derive_key(context, statement))
    }

    /// The sealer for secrets that this node must read again.
    pub fn sealer(&self) -> Sealer {
        Sealer::of(self.shared.author.secret())
    }

    /// The trust state according to the committed trust records.
    pub fn trust(&self) -> Arc<MeshTrust> {
        self.shared.trust()
    }

    /// A counter that advances with each commit that changed something, and after [`MetaStore::adopt`], which changes
    /// this node's rights.
    pub fn commits(&self) -> watch::Receiver<u64> {
        self.shared.commits.subscribe()
    }

    /// A counter that advances after each change of any row, before its intent returns. Reading it takes no lock.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.shared.generation.load(std::sync::atomic::Ordering::SeqCst)
    }

    /// Lists up to `limit` records in arrival order after the cursor `after` (0 for the start), each with its cursor.
    /// Each record is listed once, even if its value arrives later. Cuts come without their values.
    pub fn records_after(&self, after: u64, limit: usize) -> Result<Vec<(u64, StoredRecord)>, MetaError> {
        self.read(|view| view.arrived(after, limit))
    }

    /// The same with only the last cursor, which is `after` if there are no records.
    pub fn kept(&self, after: u64, limit: usize) -> Result<(Vec<StoredRecord>, u64), MetaError> {
        let (cursors, records): (Vec<_>, _) = self.records_after(after, limit)?.into_iter().unzip();
        Ok((records, cursors.last().copied().unwrap_or(after)))
    }

    /// Returns records by id, in the given order. Skips those that are not stored.
    pub fn held_records(&self, ids: Vec<RecordId>) -> Result<Vec<StoredRecord>, MetaError> {
        self.read(|view| view.held_records(&ids))
    }

    /// Lists the stored records after `after`, in the order of [`RecordAt`].
    pub fn records(&self, after: Option<RecordAt>, limit: usize) -> Result<Listing<StoredRecord>, MetaError> {
        self.read(|view| view.record_page(after.as_ref(), limit))
    }

    /// Lists up to `limit` topics of a kind that has keys, across all scopes. Other kinds cost two rows for each scope.
    pub fn topics_of_kind(
        &self,
        kind: RecordKind,
        after: Option<&Topic>,
        limit: usize,
    ) -> Result<Vec<Topic>, MetaError> {
        self.read(|view| view.topics_of_kind(kind, after, limit))
    }

    /// Returns the heads of a topic, the live one first and deletes last. Empty if the topic has no records.
    pub fn heads(&self, topic: &Topic) -> Result<Vec<StoredRecord>, MetaError> {
        self.read(|view| view.heads(topic))
    }
}
