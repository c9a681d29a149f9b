//! A write transaction, with the operations that several intents share.
//!
//! Holds the [`Totals`], the author's write position and the trust state while the transaction runs. Changes to them
//! are lost unless it commits.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::record::ScopeId;
use protocol::trust::MeshTrust;
use protocol::view::Topic;
use protocol::{Digest, RepositoryName, Timestamp};
use redb::{ReadableTable, WriteTransaction};

use super::failure::Failure;
use super::journal::Commit;
use super::row_cache::{ChangedKeys, PullTable};
use super::tables::{CLOCK, Kind, PEN, ProjectNumber, StoredCandidate, StoredRepository, TOTALS, Tables, Writable};
use super::{records, tables};
use crate::meta::author::{Author, AuthorState};
use crate::meta::rows::{HeldRow, LinkRow, ProjectRow, Totals, UsageRow};
use crate::meta::{
    AuditContext, BlobRow, Candidate, Event, EventDetail, GcDecision, LinkOf, Waiting, count_waiting, is_cache_lease,
};

/// The durability that an intent needs. A group gets the highest of its intents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SyncMode {
    /// Readers see the rows at once, and the next synced commit writes them. Only for rows that a crash may lose.
    Deferred,
    /// The same for records that a peer can send again. Any intent that is not deferred syncs them, as it may rely on them.
    DeferredRecords,
    #[default]
    IfChanged,
    /// Writes the deferred commits, even without a change of its own.
    Always,
}

/// All tables, open for writing, with the totals and the author.
#[derive(Debug)]
pub(super) struct Writing<'t> {
    pub(super) tables: Tables<Writable<'t>>,
    pub(super) totals: Totals,
    pub(super) author: &'t Author,
    pub(super) author_state: AuthorState,
    /// The trust state as of this transaction.
    pub(super) trust: Arc<MeshTrust>,
    /// Whether the record being applied was requested directly at this site, and not through another one.
    pub(super) is_local_act: bool,
    /// The manifest whose record a push is writing. Its rows follow, so it is not listed as remote.
    pub(super) pushing: Option<Digest>,
    pub(super) images: crate::meta::ImageChanges,
    /// See [`crate::meta::MetaStore::take_listing_changes`].
    pub(super) listings: crate::meta::ImageChanges,
    /// The durability of the intent that is being applied.
    pub(super) sync: SyncMode,
    /// The changes that the journal gets.
    pub(super) journaled: Commit,
    before: (Totals, Option<AuthorState>),
}

/// The results of a transaction, which apply once it commits.
#[derive(Debug)]
pub(super) struct Ended {
    /// Whether there is anything to commit.
    pub(super) changed: bool,
    /// The changed rows, after [`Tables::capture`].
    pub(super) captured: Vec<u8>,
    pub(super) changed_keys: Vec<(PullTable, ChangedKeys)>,
    pub(super) images: crate::meta::ImageChanges,
    pub(super) listings: crate::meta::ImageChanges,
    pub(super) journaled: Commit,
    /// The new trust state.
    pub(super) trust: Arc<MeshTrust>,
}

impl<'t> Writing<'t> {
    /// Opens the tables and loads the state for a transaction.
    pub(super) fn begin(
        transaction: &'t WriteTransaction,
        author: &'t Author,
        trust: Arc<MeshTrust>,
    ) -> Result<Self, Failure> {
        let tables = Tables::write(transaction)?;
        let totals = tables.totals.get(TOTALS)?.unwrap_or_default();
        let before: Option<AuthorState> = tables.author.get(PEN)?;
        let author_state = match before {
            Some(author_state) => author_state,
            // The store is new or has lost its write position, so start a new incarnation.
            None => author.take_up(tables.author.get(CLOCK)?.unwrap_or_default()),
        };
        Ok(Self {
            tables,
            totals,
            author,
            author_state,
            trust,
            is_local_act: false,
            pushing: None,
            images: Default::default(),
            listings: Default::default(),
            sync: SyncMode::default(),
            journaled: Commit::default(),
            before: (totals, before),
        })
    }

    /// Writes back the changed state and closes the tables.
    pub(super) fn end(mut self) -> Result<Ended, Failure> {
        if self.totals != self.before.0 {
            self.tables.pack_new_topics(self.before.0.numbers, self.totals.numbers)?;
            self.tables.totals.put(TOTALS, &self.totals)?;
        }
        if Some(self.author_state) != self.before.1 {
            self.tables.author.put(PEN, &self.author_state)?;
            self.tables.author.put(CLOCK, &self.author_state.last)?;
        }
        self.journaled.before = self.before.0.entries;
        self.journaled.after = self.totals.entries;
        let changed_keys = self.tables.take_changed_keys();
        let captured = self.tables.take_captured();
        Ok(Ended {
            changed: self.tables.changed(),
            captured,
            changed_keys,
            images: self.images,
            listings: self.listings,
            journaled: self.journaled,
            trust: self.trust,
        })
    }

    /// Creates a repository's rows on its first push.
    pub(super) fn record_repository(&mut self, at: &StoredRepository, time: Timestamp) -> Result<(), Failure> {
        if self.tables.repositories.has(&at.key())? { Ok(()) } else { self.make_repository(at, time) }
    }

    /// Emits an event for the project that now has the name.
    pub(super) fn emit(&mut self, act: &AuditContext, what: EventDetail) -> Result<(), Failure> {
        let scope = self.scope_told(&what)?;
        self.emit_in(scope, act, what)
    }

    /// The scope of the project that has the name now.
    pub(super) fn scope_told(&self, what: &EventDetail) -> Result<Option<ScopeId>, Failure> {
        what.project().map_or(Ok(None), |project| self.tables.meant(project.as_str()))
    }

    /// Emits an event for the project with this scope.
    pub(super) fn emit_in(
        &mut self,
        scope: Option<ScopeId>,
        act: &AuditContext,
        what: EventDetail,
    ) -> Result<(), Failure> {
        for what in what.into_parts() {
            let seq = self.totals.next_event.max(1);
            self.totals.next_event = seq + 1;
            self.tables.outbox.put(&tables::position(seq), &Event { seq, act: act.clone(), what, scope })?;
        }
        Ok(())
    }

    /// Raises the next event position to at least `at_least`.
    pub(super) fn raise_events(&mut self, at_least: u64) {
        self.totals.next_event = self.totals.next_event.max(at_least);
    }

    /// Adds a GC candidate.
    pub(super) fn nominate(
        &mut self,
        due: Timestamp,
        digest: &Digest,
        link: Option<&StoredRepository>,
    ) -> Result<(), Failure> {
        self.tables.candidates.mark(&StoredCandidate { due, digest: *digest, link: link.cloned() }.key())
    }

    /// Makes a repository a holder of bytes that are durable. The row of the bytes is written when it is new or ends a
    /// quarantine; else it stays as it is.
    pub(super) fn hold(
        &mut self,
        at: &StoredRepository,
        digest: &Digest,
        kind: Kind,
        fresh: BlobRow,
    ) -> Result<BlobRow, Failure> {
        let key = digest.to_key();
        let old: Option<HeldRow> = self.tables.held.get(&key)?;
        let blob = match &old {
            Some(row) if row.blob.quarantined.is_none() => row.blob.clone(),
            Some(_) | None => fresh,
        };
        let keep = old.as_ref().map_or(Timestamp(0), |old| old.keep);
        let row = HeldRow { blob: blob.clone(), keep };
        if old.as_ref() != Some(&row) {
            self.tables.held.put(&key, &row)?;
        }
        if old.is_none() {
            self.totals.bytes += blob.size;
        }
        if old.is_some_and(|old| old.blob.quarantined.is_some()) {
            self.blob_health_changed(digest)?;
        }
        let holder = tables::holder(digest, kind, at);
        if !self.tables.holders.has(&holder)? {
            self.tables.holders.mark(&holder)?;
            if kind == Kind::Blob {
                self.blob_linked(at, digest)?;
            }
            // A blob counts once a manifest pins it, so one that arrives after its manifest counts at once.
            if kind == Kind::Manifest || self.tables.pins.any(&tables::item(at, digest))? {
                self.count(at.project, digest, blob.size)?;
            }
        }
        Ok(blob)
    }

    /// Reverses [`Writing::hold`]. Returns whether the bytes still have a holder.
    pub(super) fn let_go(&mut self, at: &StoredRepository, digest: &Digest, kind: Kind) -> Result<bool, Failure> {
        let row: HeldRow = self.tables.held.promised(&digest.to_key())?;
        if self.tables.holders.remove(&tables::holder(digest, kind, at))?
            && (kind == Kind::Manifest || self.tables.pins.any(&tables::item(at, digest))?)
        {
            self.discount(at.project, digest, row.blob.size)?;
        }
        self.tables.is_held(digest)
    }

    /// Retains unreferenced bytes until `due`, when GC evaluates them.
    pub(super) fn orphan(&mut self, digest: &Digest, due: Timestamp) -> Result<(), Failure> {
        self.keep_until(digest, due)?;
        self.nominate(due, digest, None)
    }

    /// Retains bytes until `due`, after a reference to them was deleted.
    pub(super) fn keep_until(&mut self, digest: &Digest, due: Timestamp) -> Result<(), Failure> {
        let key = digest.to_key();
        let row: HeldRow = self.tables.held.promised(&key)?;
        if row.keep >= due {
            return Ok(());
        }
        self.tables.held.put(&key, &HeldRow { keep: due, ..row })
    }

    /// Counts a digest as published in a repository: a manifest, or a linked blob that one pins.
    pub(super) fn count(&mut self, project: ProjectNumber, digest: &Digest, size: u64) -> Result<(), Failure> {
        let key = tables::counted(project, digest);
        let times = self.tables.counted.number(&key)?.unwrap_or_default();
        if times == 0 {
            self.charge_claim(project, digest, false)?;
            self.change_usage(project, |usage| usage.bytes = usage.bytes.saturating_add(size))?;
        }
        self.tables.counted.put_raw(&key, &(times + 1).to_be_bytes())
    }

    /// Reverses [`Writing::count`].
    pub(super) fn discount(&mut self, project: ProjectNumber, digest: &Digest, size: u64) -> Result<(), Failure> {
        let key = tables::counted(project, digest);
        match self.tables.counted.number(&key)?.unwrap_or_default() {
            0 => Err(self.tables.counted.damaged(&key, "a published digest has no reference count")),
            1 => {
                self.tables.counted.remove(&key)?;
                self.charge_claim(project, digest, true)?;
                self.change_usage(project, |usage| usage.bytes = usage.bytes.saturating_sub(size))
            }
            times => self.tables.counted.put_raw(&key, &(times - 1).to_be_bytes()),
        }
    }

    /// Changes a project's usage.
    pub(super) fn change_usage(
        &mut self,
        project: ProjectNumber,
        change: impl FnOnce(&mut UsageRow),
    ) -> Result<(), Failure> {
        let key = project.key();
        let mut usage: UsageRow = self.tables.usage.get(&key)?.unwrap_or_default();
        change(&mut usage);
        self.tables.usage.put(&key, &usage)
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    /// The scope of the project that has a name.
    pub(super) fn meant(&self, name: &str) -> Result<Option<ScopeId>, Failure> {
        Ok(self.projects.get::<ProjectRow>(name.as_bytes())?.map(|row| row.scope))
    }

    /// Returns a project's usage.
    pub(super) fn usage_of(&self, scope: &ScopeId) -> Result<UsageRow, Failure> {
        let Some(project) = self.project_number(scope)? else { return Ok(UsageRow::default()) };
        Ok(self.usage.get(&project.key())?.unwrap_or_default())
    }

    /// Resolves a repository, existing or not, in the project that has its name. Returns `None` if there is no such
    /// project.
    pub(super) fn named(&self, name: &RepositoryName) -> Result<Option<(ScopeId, StoredRepository)>, Failure> {
        let Some(scope) = self.meant(name.project_str())? else { return Ok(None) };
        Ok(Some((scope, self.stored(&scope, name)?)))
    }

    /// A repository of a project whose record is here.
    pub(super) fn stored(&self, scope: &ScopeId, name: &RepositoryName) -> Result<StoredRepository, Failure> {
        let project = self.project_number(scope)?;
        let project = project.ok_or_else(|| self.topics.damaged(&scope.0, "the project has no number"))?;
        Ok(StoredRepository { project, name: name.clone() })
    }

    /// Returns the number under which a project's rows are stored, which is its topic's number. Returns `None` if it
    /// has no records.
    pub(super) fn project_number(&self, scope: &ScopeId) -> Result<Option<ProjectNumber>, Failure> {
        Ok(self.topics.number(&records::topic(&Topic::project(*scope)))?.map(ProjectNumber))
    }

    /// A blob of a repository: its link, and the row of its bytes.
    pub(super) fn linked(&self, at: &StoredRepository, digest: &Digest) -> Result<Option<(LinkRow, BlobRow)>, Failure> {
        let Some(link) = self.links.get::<LinkRow>(&tables::item(at, digest))? else { return Ok(None) };
        let held: HeldRow = self.held.promised(&digest.to_key())?;
        Ok(Some((link, held.blob)))
    }

    /// A manifest of the repository that needs a blob.
    pub(super) fn pinned_by(&self, at: &StoredRepository, digest: &Digest) -> Result<Option<Digest>, Failure> {
        let prefix = tables::item(at, digest);
        match self.pins.first(&prefix)? {
            Some(by) => match Digest::from_key(&by) {
                Some(by) => Ok(Some(by)),
                None => Err(self.pins.damaged(&prefix, "the pinning digest can't be read")),
            },
            None => Ok(None),
        }
    }

    /// Whether any repository, or a delete hold, keeps bytes.
    pub(super) fn is_held(&self, digest: &Digest) -> Result<bool, Failure> {
        Ok(self.holders.any(&tables::holders(digest, Kind::Blob))?
            || self.holders.any(&tables::holders(digest, Kind::Manifest))?
            || self.delete_hold_pins.has(&digest.to_key())?)
    }

    /// Converts a candidate to its stored form. Returns `None` if its project has no records, and so no rows.
    pub(super) fn candidate(&self, candidate: &Candidate) -> Result<Option<StoredCandidate>, Failure> {
        let Candidate { due, digest, link } = candidate;
        let link = match link {
            None => None,
            Some(LinkOf { repository, project }) => match self.project_number(project)? {
                Some(project) => Some(StoredRepository { project, name: repository.clone() }),
                None => return Ok(None),
            },
        };
        Ok(Some(StoredCandidate { due: *due, digest: *digest, link }))
    }

    /// Evaluates a candidate. The candidate is only a hint: links, pins and leases decide.
    pub(super) fn evaluate(&self, candidate: &StoredCandidate, now: Timestamp) -> Result<GcDecision, Failure> {
        let digest = &candidate.digest;
        match &candidate.link {
            Some(at) => self.evaluate_link(at, digest, now),
            None => match self.held.get::<HeldRow>(&digest.to_key())? {
                None => Ok(GcDecision::Needed),
                Some(_) if self.is_held(digest)? => Ok(GcDecision::Needed),
                Some(row) if row.keep > now => Ok(GcDecision::Leased(row.keep)),
                Some(row) => Ok(GcDecision::Free { size: row.blob.size }),
            },
        }
    }

    fn evaluate_link(&self, at: &StoredRepository, digest: &Digest, now: Timestamp) -> Result<GcDecision, Failure> {
        let Some((link, blob)) = self.linked(at, digest)? else { return Ok(GcDecision::Needed) };
        if self.pinned_by(at, digest)?.is_some() {
            return Ok(GcDecision::Needed);
        }
        let until = link.lease.max(self.held.promised::<HeldRow>(&digest.to_key())?.keep);
        if until > now {
            return Ok(GcDecision::Leased(until));
        }
        let shared = self.other_holder(at, digest)? || self.delete_hold_pins.has(&digest.to_key())?;
        Ok(if shared { GcDecision::Unlink } else { GcDecision::Free { size: blob.size } })
    }

    /// Sums up the content that waits for a lease to end, over the first `limit` candidates.
    pub(super) fn waiting(&self, now: Timestamp, limit: usize) -> Result<Waiting, Failure> {
        let (mut waiting, mut seen, mut looked_at) = (Waiting::default(), BTreeSet::new(), 0);
        self.candidates.scan(&[], None, |key, _| {
            if looked_at == limit {
                waiting.more = true;
                return Ok(false);
            }
            looked_at += 1;
            let found = StoredCandidate::read(key);
            let found = found.ok_or_else(|| self.candidates.damaged(key, "the candidate can't be read"))?;
            let until = match self.evaluate(&found, now) {
                Ok(GcDecision::Leased(until)) if is_cache_lease(until, now) => return Ok(true),
                Ok(GcDecision::Leased(until)) => until,
                // A GC run skips and reports candidates that it can't evaluate.
                Ok(GcDecision::Needed | GcDecision::Unlink | GcDecision::Free { .. }) | Err(Failure::Damaged(_)) => {
                    return Ok(true);
                }
                Err(failure) => return Err(failure),
            };
            if !self.is_needed(&found.digest)? && !self.delete_hold_pins.has(&found.digest.to_key())? {
                let row: HeldRow = self.held.promised(&found.digest.to_key())?;
                count_waiting(&mut waiting, seen.insert(found.digest).then_some(row.blob.size), until);
            }
            Ok(true)
        })?;
        Ok(waiting)
    }

    /// Whether any manifest pins this digest or has it as its own.
    pub(super) fn is_needed(&self, digest: &Digest) -> Result<bool, Failure> {
        let mut is_needed = self.holders.any(&tables::holders(digest, Kind::Manifest))?;
        if !is_needed {
            self.holders.scan(&tables::holders(digest, Kind::Blob), None, |holder, _| {
                if let Some(at) = tables::read_by_name(holder) {
                    is_needed = self.pins.any(&tables::item(&at, digest))?;
                }
                Ok(!is_needed)
            })?;
        }
        Ok(is_needed)
    }

    /// Whether the bytes of a linked blob are held by anyone but this link.
    fn other_holder(&self, at: &StoredRepository, digest: &Digest) -> Result<bool, Failure> {
        let mut other = self.holders.any(&tables::holders(digest, Kind::Manifest))?;
        if !other {
            self.holders.scan(&tables::holders(digest, Kind::Blob), None, |holder, _| {
                other = tables::read_by_name(holder).as_ref() != Some(at);
                Ok(!other)
            })?;
        }
        Ok(other)
    }
}
