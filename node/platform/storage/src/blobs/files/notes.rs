//! The files of [`LinkNote`]s, and the unsynced trees that they stand for.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use protocol::io::Access;
use protocol::tree::{is_outboard_of, outboard_len};
use protocol::{Algorithm, Digest};

use super::{FileBlobs, Inner, TreeSync, moved, tree_of};
use crate::blobs::{BlobStore as _, BlobStoreError, StagedBlob};
use crate::link_note::{LinkNote, NotedLink, PREFIX};
use crate::verify::Reading;

/// The largest blob whose tree is synced late. A start after a power cut may have to read such a blob again.
const MAX_UNSYNCED: u64 = 64 << 20;

impl FileBlobs {
    /// Commits a blob and its note with one sync. Returns `false` if no note could be made, after an ordinary commit.
    pub(crate) async fn commit_noted(
        &self,
        staged: StagedBlob,
        replace: bool,
        note: LinkNote,
    ) -> Result<bool, BlobStoreError> {
        let work = move |inner: &Inner| {
            inner.check_health()?;
            if inner.fs.open(&inner.note_path(&note), Access::CreateNew).is_err() {
                return inner.commit(staged, replace).map(|()| false);
            }
            let tree = if staged.size() > MAX_UNSYNCED { TreeSync::Now } else { TreeSync::WhenSettled };
            let committed = inner.place(staged, replace, tree).and_then(|_| inner.sync_dir_of(&note.link.digest));
            committed.map(|()| true).inspect_err(|_| inner.withdraw(&note))
        };
        self.run("commit blob", work).await
    }

    /// Removes the note of a link that was not made, so that no start makes it.
    pub(crate) async fn withdraw(&self, note: LinkNote) {
        let work = move |inner: &Inner| {
            inner.withdraw(&note);
            Ok(())
        };
        drop(self.run("withdraw note", work).await);
    }

    /// Syncs the trees of noted blobs, and then removes the notes durably. Their links must be synced.
    pub(crate) async fn settle(&self, notes: Vec<LinkNote>) -> Result<(), BlobStoreError> {
        let work = move |inner: &Inner| {
            inner.check_health()?;
            let failed = |error| BlobStoreError::ReadOnly(inner.sync_failed(&inner.blobs, &error));
            let links = || notes.iter().map(|note| &note.link);
            let with_tree = links().filter(|link| has_unsynced_tree(link));
            let trees: Vec<_> = with_tree.map(|link| tree_of(&inner.path(&link.digest))).collect();
            inner.fs.sync_together(&trees, &[]).map_err(failed)?;
            for note in &notes {
                moved(inner.fs.remove_file(&inner.note_path(note)))?;
            }
            let dirs: BTreeSet<_> = links().map(|link| inner.dir_of(&link.digest)).collect();
            inner.fs.sync_together(&[], &Vec::from_iter(dirs)).map_err(failed)
        };
        self.run("settle notes", work).await
    }

    /// Finds the notes of an earlier process, oldest first, and mends the trees of their blobs. Blocks on the disk.
    pub(crate) fn recover_notes(&self) -> io::Result<Vec<LinkNote>> {
        let inner = &self.0;
        let mut notes = Vec::new();
        let mut dirs = Vec::new();
        for algorithm in Algorithm::ALL {
            for first in 0..=u8::MAX {
                let dir = inner.dir(algorithm, first);
                let names = inner.fs.list_names(&dir, PREFIX)?;
                if !names.is_empty() {
                    dirs.push(dir);
                    notes.extend(names.into_iter().filter_map(LinkNote::parse));
                }
            }
        }
        // The process may have been killed before its sync, and rows are about to point at these names.
        inner.fs.sync_together(&[], &dirs)?;
        notes.sort_by_key(|note| note.link.pushed);
        for link in notes.iter().map(|note| &note.link).filter(|link| has_unsynced_tree(link)) {
            if let Err(error) = self.mend_tree(link) {
                tracing::warn!(digest = %link.digest, %error, "a hash tree can't be checked until the next scrub");
            }
        }
        Ok(notes)
    }

    /// Builds a tree anew unless it matches its root. A damaged blob is left to the scrub.
    fn mend_tree(&self, link: &NotedLink) -> Result<(), BlobStoreError> {
        let Some(blob) = self.open_afresh(&link.digest)? else { return Ok(()) };
        if let Some(tree) = self.open_tree(&link.digest)?.filter(|tree| tree.size == outboard_len(link.size)) {
            let mut nodes = vec![0; tree.size as usize];
            tree.file.read_full_at(&mut nodes, 0)?;
            if is_outboard_of(&nodes, link.size, link.root) {
                return Ok(());
            }
        }
        let mut reading = Reading::new(blob, &link.digest).with_tree(None);
        while reading.step()? > 0 {}
        let (found, patches) = reading.finish();
        if found.digest != link.digest {
            return Ok(());
        }
        self.0.patch_tree(&link.digest, &patches)?;
        // The tree's name is new if the power failed between the two renames.
        self.0.sync_dir_of(&link.digest)
    }
}

fn has_unsynced_tree(link: &NotedLink) -> bool {
    outboard_len(link.size) > 0 && link.size <= MAX_UNSYNCED
}

impl Inner {
    fn dir_of(&self, digest: &Digest) -> PathBuf {
        self.dir(digest.algorithm(), Self::first(digest))
    }

    fn note_path(&self, note: &LinkNote) -> PathBuf {
        self.dir_of(&note.link.digest).join(&note.name)
    }

    fn withdraw(&self, note: &LinkNote) {
        let removed = moved(self.fs.remove_file(&self.note_path(note)));
        if let Err(error) = removed.and_then(|_| self.check_health()).and_then(|()| self.sync_dir_of(&note.link.digest))
        {
            tracing::warn!(digest = %note.link.digest, %error, "a failed push may take effect at the next start");
        }
    }
}
