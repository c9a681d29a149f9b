//! Blobs that are quarantined until a push or a repair replaces them.
//!
//! Their rows are authoritative. The set here only names the rows to check, and is rebuilt from the quarantine and by
//! each scrub.

use std::collections::BTreeSet;

use protocol::Digest;
use tokio::sync::{OnceCell, watch};

use super::{Damage, Store, StoreError};
use crate::blobs::DamagedBlob;
use crate::meta::{AuditContext, BlobRow};

/// Most damaged blobs that are tracked. The next scrub finds the others.
const MAX_DAMAGED: usize = 65_536;

/// The digests of blobs that may be damaged.
#[derive(Debug, Default)]
pub(super) struct DamagedBlobs {
    suspects: watch::Sender<BTreeSet<Digest>>,
    /// Set once the quarantine has been listed.
    listed: OnceCell<()>,
}

impl DamagedBlobs {
    pub(super) fn record(&self, digest: Digest) {
        self.suspects.send_if_modified(|suspects| suspects.len() < MAX_DAMAGED && suspects.insert(digest));
    }
}

impl Store {
    /// Quarantines a damaged blob, the row first, so that it is not served while the file moves. `row` is the row under
    /// which the damage was seen. It is checked again under the digest's lock, so a blob pushed again meanwhile stays.
    /// Returns whether it was quarantined. A blob that is in the bucket only loses its file.
    pub(crate) async fn quarantine(
        &self,
        digest: &Digest,
        row: &BlobRow,
        damage: Damage,
        act: AuditContext,
    ) -> Result<bool, StoreError> {
        let _lock = self.locks.lock(digest).await;
        if self.meta().held(digest)?.as_ref() != Some(row) || row.quarantined.is_some() {
            return Ok(false);
        }
        if let Some((objects, _)) = self.object(digest)? {
            if objects.discard(digest).await? {
                tracing::warn!(%digest, "a damaged file was removed from the working copy");
            }
            return Ok(false);
        }
        let still = match damage {
            Damage::Length => !self.is_whole(digest, row)?,
            // A push keeps an existing file that has a row and the right length, so these are still the bytes that were
            // read.
            Damage::Content => true,
        };
        if still {
            self.meta().quarantine(digest, act).await?;
            self.engines.blobs.quarantine(digest).await?;
            self.record_damaged(*digest);
        }
        Ok(still)
    }

    /// Quarantines a blob that a reader found missing or of the wrong length. Returns whether that was still the case.
    pub async fn take_out_if_not_whole(&self, digest: &Digest) -> Result<bool, StoreError> {
        let Some(row) = self.meta().held(digest)? else { return Ok(false) };
        let act =
            AuditContext { actor: "portolan".into(), at: self.now(), request: "read".into(), via: Default::default() };
        self.quarantine(digest, &row, Damage::Length, act).await
    }

    fn is_whole(&self, digest: &Digest, row: &BlobRow) -> Result<bool, StoreError> {
        Ok(self.engines.blobs.open_afresh(digest)?.is_some_and(|open| open.size == row.size))
    }

    /// For a rebuild: restores a row's missing or incomplete bytes from the trash, and quarantines any current file.
    /// Returns whether the trash had a copy of the right length.
    pub(crate) async fn revive(&self, digest: &Digest, row: &BlobRow) -> Result<bool, StoreError> {
        let _lock = self.locks.lock(digest).await;
        self.engines.blobs.quarantine(digest).await?;
        Ok(self.engines.blobs.revive(digest).await? && self.is_whole(digest, row)?)
    }

    /// Tracks a blob whose row says that it is damaged.
    pub(crate) fn record_damaged(&self, digest: Digest) {
        self.damaged.record(digest);
    }

    /// Subscribes to newly damaged blobs.
    #[must_use]
    pub fn damage_signal(&self) -> watch::Receiver<BTreeSet<Digest>> {
        self.damaged.suspects.subscribe()
    }

    /// The blobs that are damaged or missing now.
    pub async fn damaged_blobs(&self) -> Result<BTreeSet<Digest>, StoreError> {
        let list = async {
            self.engines.blobs.list_damaged().await?.into_iter().for_each(|digest| self.record_damaged(digest));
            Ok::<_, StoreError>(())
        };
        self.damaged.listed.get_or_try_init(|| list).await?;
        let (suspects, mut damaged) = (self.damaged.suspects.borrow().clone(), BTreeSet::new());
        for digest in suspects {
            if !self.is_damaged(&digest)? {
                self.damaged.suspects.send_if_modified(|suspects| {
                    suspects.remove(&digest);
                    false
                });
                // It may have been found damaged again since the first check.
                if !self.is_damaged(&digest)? {
                    continue;
                }
                self.record_damaged(digest);
            }
            damaged.insert(digest);
        }
        Ok(damaged)
    }

    fn is_damaged(&self, digest: &Digest) -> Result<bool, StoreError> {
        Ok(self.meta().held(digest)?.is_some_and(|row| row.quarantined.is_some()))
    }

    /// Opens the bytes of a blob that was found damaged.
    ///
    /// # Errors
    /// [`StoreError::Blobs`].
    pub fn open_damaged(&self, digest: &Digest) -> Result<Option<DamagedBlob>, StoreError> {
        Ok(self.engines.blobs.open_damaged(digest)?)
    }
}
