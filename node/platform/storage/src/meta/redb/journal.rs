//! The journal: a second copy of the changes that govern access, for the time in which a snapshot may lack them.
//!
//! The writer appends each such commit after it is durable and before it is acknowledged. A node that goes back to a
//! snapshot replays the journal, so access that was ended stays ended. Records are signed and merge as those of a peer do,
//! so a replay needs no knowledge of their kinds and can be repeated.
//!
//! Positions are numbers of entry changes, which every version of the program counts. They reveal changes that the
//! journal has missed, such as those of a version without it. A node with a database keeps no journal.

mod file;
#[cfg(test)]
mod tests;

use std::io;

use protocol::Timestamp;
use protocol::record::{Record, RecordKind};
use serde::{Deserialize, Serialize};

use self::file::{Contents, JournalFile};
use super::failure::Failure;
use super::shared::Shared;
use super::tables::TOTALS;
use super::{MetaStore, records};
use crate::meta::rows::Totals;
use crate::meta::{LocalRow, MetaError};

// The time of the last recovery whose journal lacked changes.
crate::local_table!(GAP: Timestamp = "journal-gap", TIME, Fail);

/// Whether records of a kind are journaled. The exceptions describe images, so a new kind is journaled by itself.
const fn is_journaled(kind: RecordKind) -> bool {
    !matches!(
        kind,
        RecordKind::MANIFEST
            | RecordKind::TAG
            | RecordKind::HELD_TAG
            | RecordKind::UPSTREAM_TAG
            | RecordKind::LABELLED
            | RecordKind::VERDICT
            | RecordKind::SCAN_EPOCH
            | RecordKind::CUT
    )
}

/// The journaled part of one commit.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Commit {
    /// The number of the last entry change before the commit.
    pub(super) before: u64,
    /// The number of the last entry change after it.
    pub(super) after: u64,
    /// The records, encoded as their rows are.
    records: Vec<Vec<u8>>,
    /// The local rows of amendments, such as password verifiers and the last allocated ids.
    pub(super) locals: Vec<LocalRow>,
    /// The number of snapshots that hold the commit.
    snapshots: usize,
}

impl Commit {
    /// Adds a record, if its kind is journaled.
    pub(super) fn add(&mut self, record: &Record, value: Option<&[u8]>) {
        if record.body().is_some_and(|body| is_journaled(body.kind)) {
            self.records.push(records::stored(record, value));
        }
    }

    /// Whether a replay has anything to write. Other commits only move the position.
    fn has_rows(&self) -> bool {
        !self.records.is_empty() || !self.locals.is_empty()
    }
}

/// The open journal.
#[derive(Debug)]
pub(super) struct Journal {
    file: JournalFile,
    /// The number of commits in the file. `None` after a failure, which has removed the file.
    commits: Option<usize>,
}

impl Journal {
    fn append(&mut self, commit: Commit) -> io::Result<()> {
        if let Some(count) = &mut self.commits {
            *count += 1;
            return self.file.append(&commit);
        }
        // A snapshot at the position `before` may lack a lost commit that changed no entry, such as a revocation.
        let since = commit.before + 1;
        self.replace(&Contents { since, commits: vec![commit] })
    }

    fn replace(&mut self, contents: &Contents) -> io::Result<()> {
        self.file.replace(contents)?;
        self.commits = Some(contents.commits.len());
        Ok(())
    }

    /// Counts a new snapshot for the first `held` commits, and drops those that all `kept` snapshots hold.
    fn trim(&mut self, held: usize, kept: usize) -> io::Result<()> {
        let (mut contents, is_whole) = self.file.read()?;
        if !is_whole {
            return Err(io::ErrorKind::InvalidData.into());
        }
        for commit in contents.commits.iter_mut().take(held) {
            commit.snapshots += 1;
        }
        for dropped in contents.commits.extract_if(.., |commit| commit.snapshots >= kept.max(1)) {
            contents.since = contents.since.max(dropped.after);
        }
        self.replace(&contents)
    }

    /// Removes the file after a failure, because a journal that lacks a commit must not pass for complete.
    fn give_up_on(&mut self, outcome: io::Result<()>) {
        if let Err(error) = outcome {
            tracing::warn!(%error, "the journal starts anew: a recovery may lack changes since the last snapshot");
            self.commits = None;
            base::workers::report("the journal can't be removed", self.file.remove());
        }
    }
}

impl Shared {
    /// Journals a commit. Blocks on the disk. The commit is durable already, so a failure does not fail it.
    pub(super) fn journal_commit(&self, commit: Commit) {
        if !commit.has_rows() && commit.before == commit.after {
            return;
        }
        if let Some(journal) = &mut *self.journal.lock() {
            let outcome = journal.append(commit);
            journal.give_up_on(outcome);
        }
    }

    /// The number of journaled commits. A snapshot that begins now holds them.
    pub(super) fn journaled_commits(&self) -> usize {
        self.journal.lock().as_ref().and_then(|journal| journal.commits).unwrap_or(0)
    }

    /// Trims the journal after a new snapshot that holds its first `held` commits. Blocks on the disk.
    pub(super) fn trim_journal(&self, held: usize, kept: usize) {
        if let Some(journal) = self.journal.lock().as_mut().filter(|_| held > 0) {
            let outcome = journal.trim(held, kept);
            journal.give_up_on(outcome);
        }
    }
}

impl MetaStore {
    /// Begins to journal, before anything is written. Returns whether the journal has missed changes, which only a new
    /// snapshot protects. Metadata that is older than the journal gets its changes first. Blocks on the disk.
    pub async fn resume_journal(&self, due: Timestamp) -> Result<bool, MetaError> {
        let position = self.position()?;
        let mut file = self.journal_file();
        let (mut contents, is_whole) = file.read().unwrap_or_default();
        let is_ahead = contents.commits.last().is_some_and(|last| last.after > position);
        let is_complete = is_whole && contents.reaches(position);
        if !is_complete {
            contents.since = position;
        }
        if is_ahead {
            self.replay(&mut contents, None, due).await?;
        }
        if is_complete && !is_ahead {
            let commits = Some(contents.commits.len());
            *self.shared.journal.lock() = Some(Journal { file, commits });
        } else {
            self.start_journal(file, &contents);
        }
        Ok(!is_complete && position > 0)
    }

    /// Repeats the journaled changes in metadata that has gone back to a snapshot, or to nothing, and begins to journal.
    /// Returns whether those are all changes of access. If not, [`MetaStore::journal_gap`] is `now`. Blocks on the disk.
    pub async fn replay_journal(&self, now: Timestamp, due: Timestamp) -> Result<bool, MetaError> {
        let position = self.position()?;
        let mut file = self.journal_file();
        let (mut contents, is_whole) = file.read().unwrap_or_default();
        let is_complete = is_whole && contents.reaches(position);
        if !is_complete {
            // A second recovery from the same snapshot lacks the same changes.
            contents.since = position + 1;
        }
        let gap = (!is_complete).then(|| GAP.row("", &now));
        self.replay(&mut contents, gap, due).await?;
        self.start_journal(file, &contents);
        Ok(is_complete)
    }

    /// Removes the journal of a node whose changes a database keeps. Blocks on the disk.
    pub fn remove_journal(&self) -> io::Result<()> {
        self.journal_file().remove()
    }

    /// The time of the last recovery after which changes of access may be missing.
    pub fn journal_gap(&self) -> Result<Option<Timestamp>, MetaError> {
        GAP.get(self, "")
    }

    fn journal_file(&self) -> JournalFile {
        let owner = [self.membership().root, self.author()];
        JournalFile::at(&self.fs, &self.dir, owner, self.sync)
    }

    fn position(&self) -> Result<u64, MetaError> {
        self.read(|view| Ok(view.totals()?.get::<Totals>(TOTALS)?.unwrap_or_default().entries))
    }

    fn start_journal(&self, file: JournalFile, contents: &Contents) {
        let mut journal = Journal { file, commits: None };
        let outcome = journal.replace(contents);
        journal.give_up_on(outcome);
        *self.shared.journal.lock() = Some(journal);
    }

    /// Applies the commits in one transaction, so that a project which was deleted and restored keeps its content.
    /// The replayed commits then get the positions of that transaction.
    async fn replay(&self, contents: &mut Contents, gap: Option<LocalRow>, due: Timestamp) -> Result<(), MetaError> {
        let before = self.position()?;
        let rows = contents.commits.iter().flat_map(|commit| &commit.records);
        let records: Result<Vec<_>, _> = rows.map(|row| records::read_stored(row)).collect();
        let records = records.map_err(|why| MetaError::Damaged(format!("a record of the journal: {why}")))?;
        // Local rows do not merge, so those that the metadata has already are left out.
        let is_new = |commit: &Commit| commit.before >= before;
        let new_commits = contents.commits.iter().filter(|commit| is_new(commit));
        let locals: Vec<LocalRow> = new_commits.flat_map(|commit| commit.locals.clone()).chain(gap).collect();
        let after = self.write(move |writing| {
            writing.ingest(&records, due)?;
            writing.put_locals(&locals)?;
            Ok::<_, Failure>(writing.totals.entries)
        });
        let after = after.await?;
        for commit in contents.commits.iter_mut().filter(|commit| is_new(commit)) {
            commit.before = before;
            commit.after = after;
            commit.snapshots = 0;
        }
        Ok(())
    }
}
