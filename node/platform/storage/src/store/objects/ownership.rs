//! Ownership of the bucket: of all copies of a site's metadata, one writes there.
//!
//! The object `owners/<site>` names that copy, and its last batch: of deletes, or a snapshot. The metadata has both values
//! too, and gets each new one first. Another owner means that this copy was restored or replaced, and another batch that
//! it went back in time. Either way it writes nothing until an operator decides.

use std::time::Duration;

use base::cost::Mutex;
use bucket::BucketError;
use protocol::{Digest, canonical};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::succession::Standing;
use super::{BucketBlobs, failure};
use crate::blobs::object::{FOLDER, OWNER_SETTING, StoredObject};
use crate::meta::local_table::Unreadable;
use crate::recovery_requests::RecoveryRequest;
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
    /// Random id of the last batch.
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
    /// Objects are about to be deleted, or a snapshot to be stored.
    Batch,
    /// The owner has rebuilt its metadata from its newest snapshot, with nobody there.
    Healing,
    /// This metadata replaces any other owner.
    Rebuild,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Verdict {
    #[default]
    Unknown,
    Owned(Tenure),
    Foreign,
    Older,
    SecondCopy,
}

/// The outcome of the last check, and the lock that a check holds.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    verdict: Mutex<Verdict>,
    turn: tokio::sync::Mutex<()>,
}

/// Compares the bucket's owner with the metadata, which has the owner id `id`.
fn objection(found: Option<Owner>, row: Option<OwnerRow>, id: Id) -> Option<Verdict> {
    let (found, expected) = (found?, || row.into_iter().flat_map(|row| [Some(row.owner), row.previous]).flatten());
    if found.id != id && expected().all(|known| known.id != found.id) {
        return Some(Verdict::Foreign);
    }
    expected().all(|known| known.batch != found.batch).then_some(Verdict::Older)
}

impl BucketBlobs {
    /// A node that joins a mesh has new metadata, and may keep its key. So the name depends on the mesh too.
    pub(super) fn owner_key(&self) -> String {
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

    fn refusal(&self, verdict: Verdict) -> Option<StoreError> {
        Some(failure(match verdict {
    Verdict::Unknown | Verdict::Owned(_) => return None,
    Verdict::Foreign => format!(
                "the bucket belongs to another copy of this site: this one was restored from a back-up, or has been \
                 replaced. Give a restored node a new prefix. If the other copy is gone for good, delete the object {}",
        self.owner_key()),
    Verdict::SecondCopy => "another copy of this site is running on the bucket. Stop this one, or stop the other and restart this one".into(),
    Verdict::Older if self.engines.meta.is_replica() => "the bucket has newer metadata than the database. If no other copy of \
         this site runs, recover from the bucket as after a lost database, or give the newer changes up with \
         `portolan recover --keep database` at the leader".into(),
    Verdict::Older => "the bucket has newer metadata than this disk. If no other copy of this site runs, stop the node \
         and run `portolan rebuild-index`".into(),
}))
    }

    /// Records a verdict, and fails if it forbids writes.
    fn conclude(&self, verdict: Verdict) -> Result<(), StoreError> {
        let (before, refusal) =
            (std::mem::replace(&mut *self.ownership.verdict.lock(), verdict), self.refusal(verdict));
        if refusal.is_some() || self.refusal(before).is_some() {
            self.options.bucket.set_problem(refusal.as_ref().map(ToString::to_string));
        }
        if let Some(cause) = refusal.as_ref().filter(|_| before != verdict) {
            tracing::error!(%cause, "this node refuses pushes, and deletes no object");
        }
        refusal.map_or(Ok(()), Err)
    }

    /// Waits for the outcome of this instance's claim, if it has to make one. Returns `false` if `stop` comes first.
    pub(super) async fn await_succession(&self, stop: &(dyn Fn() -> bool + Send + Sync)) -> Result<bool, StoreError> {
        while !stop() {
            self.check_owner(Occasion::Probe).await?;
            if self.succession.lock().standing == Standing::Writer {
                return Ok(true);
            }
            self.clock.sleep(super::PROBE_AGAIN).await;
        }
        Ok(false)
    }

    /// The error to report while this node would write to the bucket of another owner.
    pub(super) fn ownership_problem(&self) -> Option<StoreError> {
        self.refusal(*self.ownership.verdict.lock()).filter(|_| !self.engines.meta.is_follower())
    }

    /// Whether this node writes, and has not passed a check in its tenure.
    pub(super) fn needs_owner_check(&self) -> bool {
        let owned = Verdict::Owned(self.tenure());
        !self.engines.meta.is_follower() && *self.ownership.verdict.lock() != owned
    }

    /// Fails unless this metadata owns the bucket. Then no row promises an object that the site has deleted.
    #[base::boxed]
    pub(super) async fn check_owner(&self, occasion: Occasion) -> Result<(), StoreError> {
        let turn = timeout(TURN_WAIT, self.ownership.turn.lock()).await;
        let _turn = turn.map_err(|_| failure("the bucket is being compared with the metadata: try again"))?;
        if occasion == Occasion::Push && !self.needs_owner_check() {
            return Ok(());
        }
        let (meta, tenure) = (&self.engines.meta, self.tenure());
        let (found, row) = (self.read_owner().await?, self.read_owner_row()?);
        let log = meta.replica_state().borrow().position.map(|position| position.log);
        let kept = row.filter(|row| !row.is_cluster && occasion != Occasion::Rebuild).map(|row| row.owner.id);
        let id = log.or(kept).unwrap_or_else(|| self.random_id());
        let (objection, requests) = (objection(found, row, id), meta.requests());
        let is_overruled = requests.is_open(RecoveryRequest::OverruleBucket);
        match (objection, occasion) {
            (None, _) | (_, Occasion::Rebuild) | (Some(Verdict::Older), Occasion::Healing) => {}
            (Some(Verdict::Older), _) if is_overruled => {}
            (Some(verdict), _) => return self.conclude(verdict),
        }
        self.check_writer(found.is_none_or(|found| found.id != id)).await?;
        let (standing, batch) =
            (self.succession.lock().standing, found.filter(|_| objection.is_none()).map(|found| found.batch));
        match standing {
            Standing::Writer => {}
            Standing::SecondCopy => return self.conclude(Verdict::SecondCopy),
            // New objects have names of their own, so pushes need not wait.
            _ if batch.is_some() && occasion != Occasion::Batch => return self.conclude(Verdict::Owned(tenure)),
            Standing::Unknown | Standing::Claiming(_) => {
                return Err(failure("another copy of this site may be running: try again in two minutes"));
            }
        }
        if batch.is_none() {
            self.conclude(Verdict::Unknown)?;
            self.find_deleted_objects().await?;
        }
        let batch = batch.filter(|_| occasion != Occasion::Batch).unwrap_or_else(|| self.random_id());
        let owner = Owner { id, batch };
        if found != Some(owner) || row.map(|row| row.owner) != found {
            let row = OwnerRow { owner, previous: found, is_cluster: log.is_some() };
            meta.put_setting(OWNER_SETTING, canonical::encode(&row)).await?;
            self.options.bucket.put(&self.owner_key(), canonical::encode(&owner).into()).await?;
        }
        self.conclude(Verdict::Owned(tenure))
    }

    async fn read_owner(&self) -> Result<Option<Owner>, StoreError> {
        let key = self.owner_key();
        let bytes = match self.options.bucket.get(&key, MAX_LEN).await {
            Err(BucketError::NotFound(_)) => return Ok(None),
            found => found?,
        };
        // An unreadable object names nobody that this node knows.
        Ok(Some(postcard::from_bytes(&bytes).unwrap_or_else(|_| Owner { id: self.random_id(), batch: Id::default() })))
    }

    fn read_owner_row(&self) -> Result<Option<OwnerRow>, StoreError> {
        Ok(self.engines.meta.setting_as(OWNER_SETTING, Unreadable::Fail)?)
    }

    /// Compares the rows with a listing of the bucket, in eight bytes of memory for each object.
    async fn find_deleted_objects(&self) -> Result<(), StoreError> {
        let meta = &self.engines.meta;
        let mut objects = meta.walk_objects();
        let mut page = objects.next_page().await?;
        if page.is_none() {
            return Ok(());
        }
        self.check_place().await?;
        tracing::info!("the metadata may be older than the bucket: pushes wait until both are compared");
        let (mut listing, mut present) = (self.options.bucket.list(FOLDER), Vec::new());
        while let Some(listed) = listing.next().await? {
            present.extend(StoredObject::parse(&listed.name, listed.size).map(|(_, object)| object.random));
        }
        present.sort_unstable();
        while let Some(items) = page {
            for (digest, object) in items {
                if present.binary_search(&object.random).is_err() && !self.has(&digest, &object).await? {
                    self.replace_or_quarantine(digest, object).await?;
                }
            }
            page = objects.next_page().await?;
        }
        Ok(())
    }

    /// Uploads a deleted object again from its file, or else marks its blob as damaged.
    async fn replace_or_quarantine(&self, digest: Digest, object: StoredObject) -> Result<(), StoreError> {
        // The lock's holder may be waiting for this check. Without the lock, an object at worst outlasts its blob.
        let lock = self.locks.try_lock(&digest);
        if let Some(file) = self.sound_file(&digest).await? {
            return self.upload(digest, file, false).await;
        }
        if self.mark_lost(digest, object).await {
            if lock.is_some() {
                self.engines.blobs.quarantine(&digest).await?;
            }
        } else if self.engines.meta.object(&digest)? == Some(object) {
            return Err(failure("a blob that the bucket lacks could not be marked as damaged"));
        }
        Ok(())
    }
}

impl Store {
    /// Fails unless a push may rely on the rows and the bucket. Sends requests only once after a start or a promotion.
    pub async fn check_ownership(&self) -> Result<(), StoreError> {
        match self.objects.as_ref().filter(|objects| objects.needs_owner_check() && self.is_working_copy()) {
            Some(objects) => objects.check_owner(Occasion::Push).await,
            None => Ok(()),
        }
    }

    /// Fails unless this metadata may store a snapshot. With `has_changed`, all earlier copies of it become older than the bucket.
    pub(crate) async fn confirm_ownership(&self, has_changed: bool) -> Result<(), StoreError> {
        let Some(objects) = &self.objects else { return Ok(()) };
        objects.await_succession(&|| false).await?;
        if has_changed { objects.check_owner(Occasion::Batch).await } else { Ok(()) }
    }

    /// Keeps a restored or older disk from starting on its original's prefix. If the bucket is away, the later checks decide.
    pub async fn refuse_foreign_bucket(&self) -> Result<(), StoreError> {
        let is_in_log = self.meta().replica_state().borrow().position.is_some();
        if let Some(objects) = self.objects.as_ref().filter(|_| !is_in_log)
            && let Ok(Ok(found)) = timeout(START_WAIT, objects.read_owner()).await
        {
            let row = objects.read_owner_row()?;
            // A node that was replaced still serves its pulls.
            let objection =
                objection(found, row, objects.random_id()).filter(|it| row.is_none() || *it == Verdict::Older);
            return objection.and_then(|verdict| objects.refusal(verdict)).map_or(Ok(()), Err);
        }
        Ok(())
    }
}
