//! The objects in the bucket: those that hold a blob, and those that wait to be deleted.

use protocol::{Digest, Timestamp};

use crate::blobs::object::{StoredObject, UnusedObject, UnusedState};
use crate::meta::redb::failure::Failure;
use crate::meta::redb::tables;
use crate::meta::redb::writing::Writing;
use crate::meta::{AuditContext, Listing, MetaError, MetaFuture, MetaStore, Pager, rows};

/// The setting that exists while blobs belong on the disk although a bucket is configured.
const LEAVING: &[u8] = b"bucket.leaving";

/// Rows read at once.
const PAGE: usize = 1000;

fn unused_key(digest: &Digest, object: &StoredObject) -> Vec<u8> {
    tables::join(&[&digest.to_key(), &object.random.to_be_bytes()])
}

impl Writing<'_> {
    fn put_unused(&mut self, unused: UnusedObject) -> Result<(), Failure> {
        self.tables.unused_objects.put(&unused_key(&unused.digest, &unused.object), &unused)
    }

    fn unused_state(&self, digest: &Digest, object: &StoredObject) -> Result<Option<UnusedState>, Failure> {
        Ok(self.tables.unused_objects.get::<UnusedObject>(&unused_key(digest, object))?.map(|unused| unused.state))
    }

    /// Makes this the object of a blob, in place of any other.
    fn use_object(&mut self, digest: Digest, object: StoredObject) -> Result<(), Failure> {
        self.release_object(digest, UnusedState::Deleting)?;
        self.tables.unused_objects.remove(&unused_key(&digest, &object))?;
        self.tables.objects.put(&digest.to_key(), &object)
    }

    fn release_object(&mut self, digest: Digest, state: UnusedState) -> Result<bool, Failure> {
        let Some(object) = self.tables.objects.get(&digest.to_key())? else { return Ok(false) };
        self.put_unused(UnusedObject { digest, object, state })?;
        self.tables.objects.remove(&digest.to_key())
    }
}

impl MetaStore {
    /// Returns the object of a blob; `None` if the blob is not in the bucket.
    pub fn object(&self, digest: &Digest) -> Result<Option<StoredObject>, MetaError> {
        self.read(|view| view.objects()?.get(&digest.to_key()))
    }

    pub(crate) fn objects(
        &self,
        after: Option<Digest>,
        limit: usize,
    ) -> Result<Listing<(Digest, StoredObject)>, MetaError> {
        let after = after.as_ref().map(Digest::to_key);
        self.read(|view| {
            view.objects()?.page(&[], after.as_deref(), limit, |key, value| {
                Ok(Some((Digest::from_key(key).ok_or("the key is not a digest")?, rows::decode(value)?)))
            })
        })
    }

    pub(crate) fn object_count(&self) -> Result<u64, MetaError> {
        self.read(|view| view.objects()?.count())
    }

    /// The objects that no blob uses.
    pub(crate) fn walk_unused_objects(&self) -> Pager<'_, UnusedObject> {
        Pager::<UnusedObject>::new(|last, limit| {
            let after = last.map(|last| unused_key(&last.digest, &last.object));
            self.read(|view| {
                view.unused_objects()?.page(&[], after.as_deref(), limit, |_, row| rows::decode(row).map(Some))
            })
        })
    }

    /// The objects of stored blobs, by digest.
    pub(crate) fn walk_objects(&self) -> Pager<'_, (Digest, StoredObject)> {
        Pager::<(Digest, _)>::new(|last, limit| self.objects(last.map(|it| it.0), limit))
    }

    /// Counts the undamaged blobs that have no object. Reads the rows of all blobs.
    pub(crate) async fn count_outside_bucket(&self) -> Result<u64, MetaError> {
        let (mut blobs, mut count) = (self.walk_blobs(), 0);
        while let Some((digest, row)) = blobs.next().await? {
            count += u64::from(row.quarantined.is_none() && self.object(&digest)?.is_none());
        }
        Ok(count)
    }

    /// Whether any blob is only on this disk, or new ones would be.
    pub async fn has_blobs_outside_bucket(&self) -> Result<bool, MetaError> {
        Ok(self.is_leaving_bucket()? || self.count_outside_bucket().await? > 0)
    }

    pub(crate) fn is_leaving_bucket(&self) -> Result<bool, MetaError> {
        Ok(self.shared.view()?.settings()?.has(LEAVING)?)
    }

    pub(crate) fn set_leaving_bucket(&self, is_leaving: bool) -> MetaFuture<'_, ()> {
        self.write(move |writing| {
            let settings = &mut writing.tables.settings;
            if is_leaving { settings.mark(LEAVING) } else { settings.remove(LEAVING).map(drop) }
        })
    }

    /// Records objects for a later delete. Skips those that are recorded already.
    pub(crate) fn add_unused(&self, objects: Vec<UnusedObject>) -> MetaFuture<'_, ()> {
        self.write(move |writing| {
            for unused in &objects {
                let used: Option<StoredObject> = writing.tables.objects.get(&unused.digest.to_key())?;
                if used != Some(unused.object) && writing.unused_state(&unused.digest, &unused.object)?.is_none() {
                    writing.put_unused(*unused)?;
                }
            }
            Ok(())
        })
    }

    /// Gives a blob its uploaded object. Returns `false` if the upload has expired, or the site is leaving the bucket.
    pub(crate) fn commit_object(&self, upload: UnusedObject) -> MetaFuture<'_, bool> {
        let UnusedObject { digest, object, state } = upload;
        self.write(move |writing| {
            if writing.unused_state(&digest, &object)? != Some(state) || writing.tables.settings.has(LEAVING)? {
                return Ok(false);
            }
            writing.use_object(digest, object).map(|()| true)
        })
    }

    /// Gives existing objects to the blobs that have none, and returns their number. That includes the trash, from
    /// which newer metadata may have restored them.
    pub(crate) fn adopt_objects(&self, found: Vec<(Digest, StoredObject)>) -> MetaFuture<'_, u64> {
        self.write(move |writing| {
            let mut adopted = 0;
            for (digest, object) in &found {
                let is_free = writing.unused_state(digest, object)? != Some(UnusedState::Deleting);
                if is_free && !writing.tables.objects.has(&digest.to_key())? {
                    writing.use_object(*digest, *object)?;
                    adopted += 1;
                }
            }
            Ok(adopted)
        })
    }

    /// Takes its object from a blob. Returns whether it had one.
    pub(crate) fn release_object(&self, digest: Digest, state: UnusedState) -> MetaFuture<'_, bool> {
        self.write(move |writing| writing.release_object(digest, state))
    }

    /// Restores the newest object of a blob from the trash. Returns whether the blob has an object then.
    pub(crate) fn revive_object(&self, digest: Digest) -> MetaFuture<'_, bool> {
        self.write(move |writing| {
            let key = digest.to_key();
            if writing.tables.objects.has(&key)? {
                return Ok(true);
            }
            let trash: Listing<(Timestamp, StoredObject)> =
                writing.tables.unused_objects.page(&key, None, PAGE, |_, value| {
                    rows::decode::<UnusedObject>(value).map(|unused| unused.trashed().map(|at| (at, unused.object)))
                })?;
            let Some((_, newest)) = trash.items.into_iter().max_by_key(|(at, _)| *at) else { return Ok(false) };
            writing.use_object(digest, newest).map(|()| true)
        })
    }

    /// Marks a blob as damaged, if this is still its object. Returns whether it is.
    pub(crate) fn quarantine_object(
        &self,
        digest: Digest,
        object: StoredObject,
        act: AuditContext,
    ) -> MetaFuture<'_, bool> {
        self.write(move |writing| {
            if writing.tables.objects.get::<StoredObject>(&digest.to_key())? != Some(object) {
                return Ok(false);
            }
            writing.quarantine(&digest, &act).map(|()| true)
        })
    }

    /// Ends the quarantine of a blob whose object was verified. Returns whether that is still its object.
    pub(crate) fn end_quarantine(&self, digest: Digest, object: StoredObject) -> MetaFuture<'_, bool> {
        self.write(move |writing| {
            let key = digest.to_key();
            let is_current = writing.tables.objects.get::<StoredObject>(&key)? == Some(object);
            let Some(mut row) = writing.tables.held.get::<rows::HeldRow>(&key)?.filter(|_| is_current) else {
                return Ok(false);
            };
            if row.blob.quarantined.take().is_some() {
                writing.tables.held.put(&key, &row)?;
                writing.blob_health_changed(&digest)?;
            }
            Ok(true)
        })
    }

    /// Marks the objects whose state is unchanged as [`UnusedState::Deleting`], and returns them.
    pub(crate) fn begin_deleting(&self, due: Vec<UnusedObject>) -> MetaFuture<'_, Vec<UnusedObject>> {
        self.write(move |writing| {
            let mut marked = Vec::new();
            for unused in &due {
                if writing.unused_state(&unused.digest, &unused.object)? == Some(unused.state) {
                    writing.put_unused(UnusedObject { state: UnusedState::Deleting, ..*unused })?;
                    marked.push(*unused);
                }
            }
            Ok(marked)
        })
    }

    /// Removes the rows of objects that are not in the bucket, whether used or not.
    pub(crate) fn remove_objects(&self, gone: Vec<(Digest, StoredObject)>) -> MetaFuture<'_, ()> {
        self.write(move |writing| {
            for (digest, object) in &gone {
                writing.tables.unused_objects.remove(&unused_key(digest, object))?;
                if writing.tables.objects.get::<StoredObject>(&digest.to_key())? == Some(*object) {
                    writing.tables.objects.remove(&digest.to_key())?;
                }
            }
            Ok(())
        })
    }
}
