//! Links that are durable through a note on the disk, and are therefore committed without a sync.
//!
//! A link and its receipt are written together. The receipt tells a later start that the note has had its effect, so a
//! link that was removed since does not come back. It stays until the note is gone.

use std::sync::atomic::Ordering;

use redb::{Database, Durability};

use super::failure::Failure;
use super::shared::{Shared, begin_write};
use super::writing::{SyncMode, Writing};
use crate::link_note::LinkNote;
use crate::meta::{LinkBlob, MetaError, MetaFuture, MetaStore};

crate::local_table!(RECEIPTS: bool = "link-receipt.", POSTCARD, Assume(true));
crate::local_table!(NOTES_IN_USE: bool = "link-notes", POSTCARD, Assume(true));

/// A link, with the name of its note.
pub(crate) type NamedLink = (String, LinkBlob);

impl Writing<'_> {
    fn link_noted(&mut self, (note, link): &NamedLink) -> Result<bool, Failure> {
        let is_linked = self.link_blob(link)?;
        if is_linked {
            self.put_locals(&[RECEIPTS.row(note, &true)])?;
        }
        Ok(is_linked)
    }
}

impl MetaStore {
    /// Says whether this program is on trial. Its predecessor may read no notes, so each link is synced meanwhile.
    pub fn set_on_trial(&self, is_on_trial: bool) {
        self.shared.is_on_trial.store(is_on_trial, Ordering::SeqCst);
    }

    pub(crate) fn is_on_trial(&self) -> bool {
        self.shared.is_on_trial.load(Ordering::SeqCst)
    }

    /// Like [`MetaStore::link_blob`], and records that notes may exist from now on.
    pub(crate) fn link_and_begin_notes(&self, link: LinkBlob) -> MetaFuture<'_, bool> {
        self.write(move |writing| {
            let is_linked = writing.link_blob(&link)?;
            if is_linked {
                writing.put_locals(&[NOTES_IN_USE.row("", &true)])?;
            }
            Ok(is_linked)
        })
    }

    /// Whether the disk may have notes.
    pub(crate) fn are_notes_in_use(&self) -> Result<bool, MetaError> {
        Ok(NOTES_IN_USE.get(self, "")?.is_some())
    }

    /// Records that the disk has no notes.
    pub(crate) fn end_notes(&self) -> MetaFuture<'_, ()> {
        NOTES_IN_USE.remove(self, "")
    }

    /// Like [`MetaStore::link_blob`], for a link whose note is durable.
    pub(crate) fn link_noted(&self, named: NamedLink) -> MetaFuture<'_, bool> {
        self.write(move |writing| {
            writing.sync = SyncMode::Noted;
            let is_linked = writing.link_noted(&named)?;
            writing.noted.extend(is_linked.then(|| named.clone()));
            Ok(is_linked)
        })
    }

    /// Makes the noted links durable. Writes nothing if a later commit has done so.
    pub(crate) fn sync_noted(&self) -> MetaFuture<'_, ()> {
        if self.shared.noted.lock().is_empty() { Box::pin(std::future::ready(Ok(()))) } else { self.sync_deferred() }
    }

    /// Lists the names of the notes that have had their effect.
    pub(crate) fn receipts(&self) -> Result<Vec<String>, MetaError> {
        RECEIPTS.keys(self, "")
    }

    /// Removes the receipts of notes that are durably gone. A crash may bring the receipts back.
    pub(crate) fn remove_receipts(&self, notes: &[LinkNote]) -> MetaFuture<'_, ()> {
        let removals: Vec<_> = notes.iter().map(|note| RECEIPTS.removal(&note.name)).collect();
        self.write(move |writing| {
            writing.sync = SyncMode::Deferred;
            writing.put_locals(&removals)
        })
    }

    /// Makes the links that an earlier process had only noted. Call it before any other write. Blocks on the disk.
    /// If the disk refuses them, they are served from memory, as after any failed commit.
    pub(crate) fn replay_links(&self, links: Vec<NamedLink>) {
        if links.is_empty() {
            return;
        }
        let shared = &self.shared;
        *shared.noted.lock() = links;
        *shared.deferred.lock() = Some(SyncMode::Noted);
        let replay = || {
            shared.with_database(|database| shared.repeat_noted(database))?;
            Ok(shared.begin_write()?.commit()?)
        };
        match shared.guarded(replay) {
            Ok(()) => shared.forget_deferred(),
            Err(failure) => {
                shared.fail(&failure);
            }
        }
        shared.rows.clear();
    }
}

impl Shared {
    /// Writes the unsynced links into a database that was opened at its last sync.
    pub(super) fn repeat_noted(&self, database: &Database) -> Result<(), Failure> {
        let links = self.noted.lock().clone();
        for (note, link) in links {
            let mut transaction = begin_write(database)?;
            transaction.set_durability(Durability::None)?;
            let mut writing = Writing::begin(&transaction, &self.author, self.trust())?;
            // A commit that failed may have reached the file all the same.
            let is_repeated = writing.tables.settings.has(super::entries::local(&RECEIPTS.name(&note)).as_bytes())?;
            let digest = link.digest;
            // The quota was checked when the link was made.
            let named = (note, LinkBlob { quota: None, ..link });
            let linked = if is_repeated { Ok(false) } else { writing.link_noted(&named) };
            match linked {
                Ok(true) => {
                    writing.end()?;
                    transaction.commit()?;
                    continue;
                }
                Ok(false) => {}
                Err(failure @ Failure::Engine(_)) => return Err(failure),
                Err(failure) => tracing::error!(%digest, %failure, "a pushed blob can't be linked again"),
            }
            drop(writing);
            transaction.abort()?;
        }
        Ok(())
    }
}
