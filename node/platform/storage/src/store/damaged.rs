//! Blobs that are quarantined until a push or a repair replaces them.
//!
//! Their rows are authoritative. The set here only names the rows to check, and is rebuilt from the quarantine and by
//! each scrub.

use std::collections::BTreeSet;

use protocol::Digest;
use tokio::sync::{OnceCell, watch};

use super::{Store, StoreError};
use crate::blobs::DamagedBlob;

/// Most damaged blobs that are tracked. The next scrub finds the others.
const MAX_DAMAGED: usize = 65_536;

/// The digests of blobs that may be damaged.
#[derive(Debug, Default)]
pub(super) struct DamagedBlobs {
    suspects: watch::Sender<BTreeSet<Digest>>,
    /// Set once the quarantine has been listed.
    listed: OnceCell<()>,
}

impl Store {
    /// Tracks a blob whose row says that it is damaged.
    pub(crate) fn record_damaged(&self, digest: Digest) {
        self.damaged.suspects.send_if_modified(|suspects| suspects.len() < MAX_DAMAGED && suspects.insert(digest));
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
            if !self.is_damaged(&digest).await? {
                self.damaged.suspects.send_if_modified(|suspects| {
                    suspects.remove(&digest);
                    false
                });
                // It may have been found damaged again since the first check.
                if !self.is_damaged(&digest).await? {
                    continue;
                }
                self.record_damaged(digest);
            }
            damaged.insert(digest);
        }
        Ok(damaged)
    }

    async fn is_damaged(&self, digest: &Digest) -> Result<bool, StoreError> {
        Ok(self.meta().held(digest).await?.is_some_and(|row| row.quarantined.is_some()))
    }

    /// Opens the bytes of a blob that was found damaged.
    ///
    /// # Errors
    /// [`StoreError::Blobs`].
    pub fn open_damaged(&self, digest: &Digest) -> Result<Option<DamagedBlob>, StoreError> {
        Ok(self.engines.blobs.open_damaged(digest)?)
    }
}
