//! The names of blobs in a bucket.
//!
//! ```text
//! blobs/<algorithm>/<first two hex>/<hex>/<site><random>   the bytes
//! blobs/site-<site>                                        empty; shows that the site's objects are in this bucket
//! ```
//!
//! Each upload has a name of its own, so deleting a blob's object never hits that of a later push, or of another site.

use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

/// The folder of all these names.
pub(crate) const FOLDER: &str = "blobs";

/// The setting by which metadata proves that it owns its bucket.
pub(crate) const OWNER_SETTING: &str = "bucket.owner";

/// The object that holds a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoredObject {
    /// A hash of the key that the site had at the upload.
    pub(crate) site: u64,
    pub(crate) random: u64,
    /// Its length.
    pub size: u64,
}

impl StoredObject {
    /// Its name in the bucket.
    #[must_use]
    pub fn key(&self, digest: &Digest) -> String {
        let hex = digest.hex();
        format!("{FOLDER}/{}/{}/{hex}/{:016x}{:016x}", digest.algorithm(), &hex[..2], self.site, self.random)
    }

    /// Parses what [`StoredObject::key`] returns.
    pub(crate) fn parse(key: &str, size: u64) -> Option<(Digest, Self)> {
        let [_, algorithm, _, hex, id] = key.split('/').collect::<Vec<_>>()[..] else { return None };
        let (digest, id) = (format!("{algorithm}:{hex}").parse().ok()?, u128::from_str_radix(id, 16).ok()?);
        let object = Self { site: (id >> 64) as u64, random: id as u64, size };
        (object.key(&digest) == key).then_some((digest, object))
    }

    /// The name of its site's marker.
    pub(crate) fn marker(&self) -> String {
        format!("{FOLDER}/site-{:016x}", self.site)
    }
}

/// An object that no blob uses. Only these are ever deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnusedObject {
    pub(crate) digest: Digest,
    pub(crate) object: StoredObject,
    pub(crate) state: UnusedState,
}

/// The reason that an object is unused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum UnusedState {
    /// Its upload began at this time, and was not committed.
    Uploading(Timestamp),
    /// Its blob was removed at this time, and may be restored.
    Trashed(Timestamp),
    /// It is never used again: a delete may be on its way, even from a former leader.
    Deleting,
}

impl UnusedObject {
    /// The time at which it went to the trash, if it is there.
    pub(crate) const fn trashed(&self) -> Option<Timestamp> {
        if let UnusedState::Trashed(at) = self.state { Some(at) } else { None }
    }
}
