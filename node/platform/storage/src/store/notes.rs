//! Commits of pushed blobs that sync no metadata, because a [`LinkNote`] stands in for the link and the tree.
//!
//! A note is *settled* in the background, in this order: link and tree are synced, the note is removed durably, and its
//! receipt is removed. A start repeats the links of notes without a receipt. It looks for notes only if the metadata
//! says that they are in use, which the first push of a process records in a synced commit, and a clean stop ends.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{RwLock, watch};

use super::{Store, StoreError};
use crate::blobs::files::FileBlobs;
use crate::blobs::{BlobStoreError, StagedBlob};
use crate::link_note::{LinkNote, NotedLink};
use crate::meta::{AuditContext, LinkBlob, MetaError};

/// The time for which notes gather. The kernel has written most trees by then, so their sync is cheap.
const SETTLE_AFTER: Duration = Duration::from_secs(60);

/// The most unsettled notes, apart from running commits. Further links are synced. Half of it starts a settlement.
const MAX_NOTES: usize = 4096;

/// The notes of a store.
#[derive(Debug)]
pub(super) struct Notes {
    blobs: FileBlobs,
    takes_new: bool,
    /// Whether the synced metadata says that notes may exist.
    are_in_use: AtomicBool,
    unsettled: watch::Sender<Vec<LinkNote>>,
    /// Each commit shares it, and [`Store::close_notes`] takes it alone.
    commits: RwLock<()>,
    settling: tokio::sync::Mutex<()>,
}

impl Notes {
    /// Waits until this many notes are unsettled.
    async fn reach(&self, count: usize) {
        let mut unsettled = self.unsettled.subscribe();
        while unsettled.borrow_and_update().len() < count {
            if unsettled.changed().await.is_err() {
                return;
            }
        }
    }
}

impl Store {
    /// Recovers the notes of an earlier process in `blobs`, which is this store's engine. With `takes_new`, pushes
    /// leave notes too. Call it before any write. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError`] if the notes or their receipts can't be read.
    pub fn with_notes(mut self, blobs: FileBlobs, takes_new: bool) -> Result<Self, StoreError> {
        let are_in_use = self.meta().are_notes_in_use()?;
        let mut unsettled = if are_in_use { blobs.recover_notes().map_err(BlobStoreError::Io)? } else { Vec::new() };
        let mut receipts = BTreeSet::from_iter(self.meta().receipts()?);
        let mut links = Vec::new();
        for note in &unsettled {
            if !receipts.remove(&note.name) && self.may_have_file(&note.link) {
                links.push((note.name.clone(), self.link_of(&note.link)));
            }
        }
        if !links.is_empty() {
            self.make_room();
        }
        self.meta().replay_links(links);
        // A receipt outlives its note if a settlement was cut short, and in a back-up.
        unsettled.extend(receipts.into_iter().filter_map(LinkNote::parse));
        self.notes = Some(Notes {
            blobs,
            takes_new,
            are_in_use: are_in_use.into(),
            unsettled: watch::Sender::new(unsettled),
            commits: RwLock::default(),
            settling: Default::default(),
        });
        Ok(self)
    }

    /// Returns `false` if a noted blob is known to have no sound file, as after a push that was never answered.
    fn may_have_file(&self, link: &NotedLink) -> bool {
        let is_damaged = matches!(self.meta().held(&link.digest), Ok(Some(row)) if row.quarantined.is_some());
        let size = self.blobs().open_afresh(&link.digest).map(|blob| blob.map(|blob| blob.size));
        !is_damaged && !size.is_ok_and(|size| size != Some(link.size))
    }

    fn link_of(&self, noted: &NotedLink) -> LinkBlob {
        let NotedLink { pushed, digest, size, root, project, repository, .. } = noted.clone();
        // A link keeps only the time of its act.
        let act = AuditContext { actor: "".into(), at: pushed, request: "".into(), via: Default::default() };
        let lease = pushed.plus(self.leases.blob);
        LinkBlob { repository, project: Some(project), digest, size, root, lease, quota: None, act }
    }

    /// Places and links a pushed blob, with a note if possible. The outer error is one of placing. The caller holds the
    /// digest's lock.
    pub(super) async fn commit_pushed(
        &self,
        staged: StagedBlob,
        link: &LinkBlob,
    ) -> Result<Result<bool, MetaError>, StoreError> {
        let meta = self.meta();
        let Some(notes) = self.notes.as_ref().filter(|notes| notes.takes_new && !meta.is_on_trial()) else {
            self.place(staged).await?;
            return Ok(self.link(link.clone()).await);
        };
        let _running = notes.commits.read().await;
        if !notes.are_in_use.load(Ordering::SeqCst) {
            self.place(staged).await?;
            let linked = self.while_busy(|| meta.link_and_begin_notes(link.clone())).await;
            notes.are_in_use.fetch_or(matches!(linked, Ok(true)), Ordering::SeqCst);
            return Ok(linked);
        }
        let row = meta.held(&link.digest)?;
        // A start could not tell the new file of a quarantined blob from the damaged one.
        let is_damaged = row.as_ref().is_some_and(|row| row.quarantined.is_some());
        let has_room = notes.unsettled.borrow().len() < MAX_NOTES;
        let Some(note) = self.note_for(link).filter(|_| has_room && !is_damaged) else {
            self.place(staged).await?;
            return Ok(self.link(link.clone()).await);
        };
        if !notes.blobs.commit_noted(staged, row.is_none(), note.clone()).await? {
            return Ok(self.link(link.clone()).await);
        }
        let linked = self.while_busy(|| meta.link_noted((note.name.clone(), link.clone()))).await;
        if matches!(linked, Ok(true)) {
            notes.unsettled.send_modify(|unsettled| unsettled.push(note));
        } else {
            notes.blobs.withdraw(note).await;
        }
        Ok(linked)
    }

    fn note_for(&self, link: &LinkBlob) -> Option<LinkNote> {
        LinkNote::new(NotedLink {
            pushed: self.now(),
            nonce: self.uploads().nonce(),
            digest: link.digest,
            size: link.size,
            root: link.root,
            project: link.project?,
            repository: link.repository.clone(),
        })
    }

    /// Waits until there are notes to settle.
    pub async fn notes_due(&self) {
        let Some(notes) = &self.notes else { return std::future::pending().await };
        notes.reach(1).await;
        self.clock.within(SETTLE_AFTER, notes.reach(MAX_NOTES / 2)).await;
    }

    /// Syncs what the notes stand for, and removes them.
    ///
    /// # Errors
    /// [`StoreError`]; the notes then stay for the next call.
    #[base::boxed]
    pub async fn settle_notes(&self) -> Result<(), StoreError> {
        let Some(notes) = &self.notes else { return Ok(()) };
        let _turn = notes.settling.lock().await;
        let batch = notes.unsettled.borrow().clone();
        if batch.is_empty() {
            return Ok(());
        }
        self.meta().sync_noted().await?;
        notes.blobs.settle(batch.clone()).await?;
        self.meta().remove_receipts(&batch).await?;
        notes.unsettled.send_modify(|unsettled| drop(unsettled.drain(..batch.len())));
        Ok(())
    }

    /// Settles all notes when the node stops, so that the next start need not look for any.
    ///
    /// # Errors
    /// [`StoreError`]; the next start then recovers the notes.
    #[base::boxed]
    pub async fn close_notes(&self) -> Result<(), StoreError> {
        let Some(notes) = &self.notes else { return Ok(()) };
        // A commit that outlasts the stop may still leave a note.
        let Ok(_alone) = notes.commits.try_write() else { return Ok(()) };
        self.settle_notes().await?;
        if notes.are_in_use.swap(false, Ordering::SeqCst) {
            self.meta().end_notes().await?;
        }
        Ok(())
    }
}
