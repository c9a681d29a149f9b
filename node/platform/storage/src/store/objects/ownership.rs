//! Ownership of the bucket: of all copies of a site's metadata, one writes there.
//!
//! The object `owners/<site>` names that copy, and the last batch of deletes. The metadata has both values too, and gets
//! each new one first. Another owner means that this copy was restored or replaced, so it writes nothing. Another batch
//! means that it went back in time, so its rows may name deleted objects.

use std::time::Duration;

use base::cost::Mutex;
use bucket::BucketError;
use protocol::{Digest, canonical};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{BucketBlobs, PAGE, failure};
use crate::blobs::object::{FOLDER, OWNER_SETTING, StoredObject};
use crate::meta::local_table::Unreadable;
use crate::store::{Store, StoreError};

/// The longest wait for another task's check, and for the bucket at a start.
const TURN_WAIT: Duration = Duration::from_secs(20);
const START_WAIT: Duration = Duration::from_secs(5);

/// The size limit of the owner object.
const MAX_LEN: u64 = 1024;

type Id = [u8; 16];

/// A node's term and its number of [`crate::meta::MetaStore::resets`]. The rows can't go back while both stay.
type Tenure = (Option<u64>, u64);

/// The content of the owner object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Owner {
    /// The id of a cluster's log, or a random one for a lone node.
    id: Id,
    /// Random id of the last batch of deletes.
    batch: Id,
}

/// The metadata's side of the owner object. A restore removes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct OwnerRow {
    owner: Owner,
    /// The content that the object has until it is rewritten.
    previous: Option<Owner>,
    is_cluster: bool,
}

/// The occasion of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occasion {
    /// An earlier check of this tenure is enough.
    Push,
    Probe,
    /// A batch of objects is about to be deleted.
    Delete,
    /// This metadata replaces any other owner.
    Rebuild,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Verdict {
    #[default]
    Unknown,
    Owned(Tenure),
    Foreign,
}

/// The outcome of the last check, and the lock that a check holds.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    verdict: Mutex<Verdict>,
    turn: tokio::sync::Mutex<()>,
}

impl BucketBlobs {
    /// A node that joins a mesh has new metadata, and may keep its key. So the name depends on the mesh too.
    fn owner_key(&self) -> String {
        let mesh = blake3::hash(&self.engines.meta.trust().mesh().0).to_hex();
        format!("owners/{:016x}{}", self.site(), &mesh[..16])
    }

    fn tenure(&self) -> Tenure {
        let (state, resets) = (self.engines.meta.replica_state(), self.engines.meta.resets());
        let term = state.borrow().term;
        (term, *resets.borrow())
    }

    fn random_id(&self) -> Id {
        let mut id = Id::default();
        self.options.entropy.fill(&mut id);
        id
    }

    fn foreign(&self) -> StoreError {
        failure(format!(
            "the bucket belongs to another copy of this site: this one was restored from a back-up, or has been \
             replaced. Give a restored node a new prefix. If the other copy is gone for good, delete the object {}",
            self.owner_key()
        ))
    }

    /// The error to report while this node would write to the bucket of another owner.
    pub(super) fn ownership_problem(&self) -> Option<StoreError> {
        let is_foreign = *self.ownership.verdict.lock() == Verdict::Foreign;
        (is_foreign && !self.engines.meta.is_follower()).then(|| self.foreign())
    }

    /// Whether this node writes, and has not passed a check in its tenure.
    pub(super) fn needs_owner_check(&self) -> bool {
        let owned = Verdict::Owned(self.tenure());
        !self.engines.meta.is_follower() && *self.ownership.verdict.lock() != owned
    }

    /// Fails unless this metadata owns the bucket. Then no row promises an object that the site has deleted.
    pub(super) async fn check_owner(&self, occasion: Occasion) -> Result<(), StoreError> {
        let turn = timeout(TURN_WAIT, self.ownership.turn.lock()).await;
        let _turn = turn.map_err(|_| failure("the bucket is being compared with the metadata: try again"))?;
        if occasion == Occasion::Push && !self.needs_owner_check() {
            return Ok(());
        }
        let (meta, tenure) = (&self.engines.meta, self.tenure());
        let (found, row) = (self.read_owner().await?, self.read_owner_row().await?);
        let log = meta.replica_state().borrow().position.map(|position| position.log);
        let kept = row.filter(|row| !row.is_cluster && occasion != Occasion::Rebuild).map(|row| row.owner.id);
        let id = log.or(kept).unwrap_or_else(|| self.random_id());
        let expected: Vec<Owner> = row.into_iter().flat_map(|row| [Some(row.owner), row.previous]).flatten().collect();
        let is_known = found.is_none_or(|found| found.id == id || expected.iter().any(|known| known.id == found.id));
        if !is_known && occasion != Occasion::Rebuild {
            if std::mem::replace(&mut *self.ownership.verdict.lock(), Verdict::Foreign) != Verdict::Foreign {
                tracing::error!(cause = %self.foreign(), "this node refuses pushes, and deletes no object");
            }
            self.options.bucket.set_problem(Some(self.foreign().to_string()));
            return Err(self.foreign());
        }
        let batch = found.map(|found| found.batch).filter(|batch| expected.iter().any(|known| known.batch == *batch));
        if batch.is_none() {
            *self.ownership.verdict.lock() = Verdict::Unknown;
            Box::pin(self.find_deleted_objects()).await?;
        }
        let batch = batch.filter(|_| occasion != Occasion::Delete).unwrap_or_else(|| self.random_id());
        let owner = Owner { id, batch };
        if found != Some(owner) || row.map(|row| row.owner) != found {
            let row = OwnerRow { owner, previous: found, is_cluster: log.is_some() };
            meta.put_setting(OWNER_SETTING, canonical::encode(&row)).await?;
            Box::pin(self.options.bucket.put(&self.owner_key(), canonical::encode(&owner).into())).await?;
        }
        *self.ownership.verdict.lock() = Verdict::Owned(tenure);
        Ok(())
    }

    async fn read_owner(&self) -> Result<Option<Owner>, StoreError> {
        let key = self.owner_key();
        let bytes = match Box::pin(self.options.bucket.get(&key, MAX_LEN)).await {
            Err(BucketError::NotFound(_)) => return Ok(None),
            found => found?,
        };
        // An unreadable object names nobody that this node knows.
        Ok(Some(postcard::from_bytes(&bytes).unwrap_or_else(|_| Owner { id: self.random_id(), batch: Id::default() })))
    }

    async fn read_owner_row(&self) -> Result<Option<OwnerRow>, StoreError> {
        Ok(self.engines.meta.setting_as(OWNER_SETTING, Unreadable::Fail).await?)
    }

    /// Compares the rows with a listing of the bucket, in eight bytes of memory for each object.
    async fn find_deleted_objects(&self) -> Result<(), StoreError> {
        let meta = &self.engines.meta;
        let mut page = meta.objects(None, PAGE).await?.items;
        if page.is_empty() {
            return Ok(());
        }
        self.check_place().await?;
        tracing::info!("the metadata may be older than the bucket: pushes wait until both are compared");
        let (mut listing, mut present) = (self.options.bucket.list(FOLDER), Vec::new());
        while let Some(listed) = listing.next().await? {
            present.extend(StoredObject::parse(&listed.name, listed.size).map(|(_, object)| object.random));
        }
        present.sort_unstable();
        while let Some(&(last, _)) = page.last() {
            for (digest, object) in page {
                if present.binary_search(&object.random).is_err() && !self.has(&digest, &object).await? {
                    self.replace_or_quarantine(digest, object).await?;
                }
            }
            base::workers::yield_now().await;
            page = meta.objects(Some(last), PAGE).await?.items;
        }
        Ok(())
    }

    /// Uploads a deleted object again from its file, or else marks its blob as damaged.
    async fn replace_or_quarantine(&self, digest: Digest, object: StoredObject) -> Result<(), StoreError> {
        // The lock's holder may be waiting for this check. Without the lock, an object at worst outlasts its blob.
        let lock = self.locks.try_lock(&digest);
        if let Some(file) = self.sound_file(&digest).await? {
            return Box::pin(self.upload(digest, file, false)).await;
        }
        if self.mark_lost(digest, object).await {
            if lock.is_some() {
                self.engines.blobs.quarantine(&digest).await?;
            }
        } else if self.engines.meta.object(&digest).await? == Some(object) {
            return Err(failure("a blob that the bucket lacks could not be marked as damaged"));
        }
        Ok(())
    }
}

impl Store {
    /// Fails unless a push may rely on the rows and the bucket. Sends requests only once after a start or a promotion.
    pub async fn check_ownership(&self) -> Result<(), StoreError> {
        match self.objects.as_ref().filter(|objects| objects.needs_owner_check() && self.is_working_copy()) {
            Some(objects) => Box::pin(objects.check_owner(Occasion::Push)).await,
            None => Ok(()),
        }
    }

    /// Asks the bucket whether this metadata still owns it.
    pub(crate) async fn confirm_ownership(&self) -> Result<(), StoreError> {
        let Some(objects) = &self.objects else { return Ok(()) };
        Box::pin(objects.check_owner(Occasion::Probe)).await
    }

    /// Keeps a restored node from starting on its original's prefix. If the bucket is away, the later checks decide.
    pub async fn refuse_foreign_bucket(&self) -> Result<(), StoreError> {
        let is_in_log = self.meta().replica_state().borrow().position.is_some();
        if let Some(objects) = self.objects.as_ref().filter(|_| !is_in_log)
            && objects.read_owner_row().await?.is_none()
            && matches!(timeout(START_WAIT, objects.read_owner()).await, Ok(Ok(Some(_))))
        {
            return Err(objects.foreign());
        }
        Ok(())
    }
}
