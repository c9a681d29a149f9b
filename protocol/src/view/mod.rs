//! The live view of a site: a pure function of all its records and of the authors' permissions.
//!
//! - A **topic** is the unit on which records conflict: scope, kind and key. Its records are its **versions**.
//! - A version is *valid*, or *void* for a reason ([`crate::trust::VoidReason`]). Void versions are listed and have no
//!   effect, except that a path may run through them.
//! - A version **covers** the versions it names in `prev`, its author's earlier versions on that topic in the same
//!   incarnation, and all that those cover. **Heads** are the valid versions that no valid version covers one-sidedly.
//! - A *guarded* tag is covered only from its own epoch or a later one. A *withdrawal* is a delete that is void if it
//!   would remove another author's version. [`View::fit`] chooses these forms for a writer.
//! - An *anchor* ([`crate::cut`]) counts as a valid delete, and is never a head.
//! - The **live** version is the greatest head by [`Rank`] that is not a delete. Deletes never compete. Two heads that
//!   are not deletes are a **conflict**, which is shown and fully kept until someone resolves it ([`View::resolve`]).
//!   For some kinds, the stricter head is *in force* meanwhile ([`effective()`]).
//!
//! [`View`] maintains this over a [`ViewStore`], which owns all state. Whatever the order of arrival, the stored view
//! equals the one computed from scratch ([`View::from_scratch`]).
//!
//! **Trimming.** A site may drop the value of a version only if [`View::may_trim`] allows it. The version must be
//! covered, larger than [`TRIMMABLE`] bytes and well formed, must not describe a deleted manifest, and must be of a
//! kind for which only the heads' values matter: never trust, project, tag, member, robot, user, denial or rules. So a
//! missing value that could have been trimmed counts as well formed, also at a site that never had it. Any other
//! missing value voids its version until it arrives. A value once found unreadable is remembered as such.
//!
//! Cuts, and records of an unknown format or kind, are not versions of any topic.

mod alive;
mod cover;
mod effective;
mod evaluation;
mod fit;
mod hidden;
mod immutable;
mod live;
mod project;
mod removal;
mod settled;
mod stored;
#[cfg(test)]
mod tests;
mod topic;
mod withdrawal;
mod write;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::identity::NodeKey;
use crate::record::{MeshId, RecordId, RecordKey, RecordKind, ScopeId};

pub use alive::{Alive, Usage};
pub use effective::{Said, effective};
pub use evaluation::TRIMMABLE;
pub use fit::ContentRefusal;
pub use immutable::{ImmutableRefusal, ImmutableTags};
pub use project::{Census, Named, ProjectFacts, ProjectView};
pub(crate) use settled::{Fate, fates};
pub use stored::{AuthorLine, MemoryViewStore, Rank, TopicView, VersionState, ViewStore};
pub use write::Undelete;

/// The unit on which records conflict.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Topic {
    /// The scope of its records.
    pub scope: ScopeId,
    /// The kind of its records.
    pub kind: RecordKind,
    /// The key of its records.
    pub key: RecordKey,
}

/// The live view of one mesh over a store, which owns its state.
#[derive(Clone, Debug)]
pub struct View<K> {
    mesh: MeshId,
    kept: K,
}

/// The changes made by an insert or a re-evaluation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ViewChanges {
    /// Topics whose live version, heads or version states changed.
    pub topics: BTreeSet<Topic>,
    /// Scopes whose project facts changed: name, tag modes or lifecycle state.
    pub projects: BTreeSet<ScopeId>,
}

/// The records whose validity may have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StaleJudgements {
    /// All records of these nodes.
    pub authors: BTreeSet<NodeKey>,
    /// All records written under these grants.
    pub grants: BTreeSet<RecordId>,
    /// All records in these scopes.
    pub scopes: BTreeSet<ScopeId>,
}

/// Returns the fingerprint of a project's live tags and manifests, by which a deleter states what it saw.
#[must_use]
pub fn fingerprint(live: &[RecordId]) -> [u8; 32] {
    let mut ids = live.to_vec();
    ids.sort_unstable();
    let mut hasher = blake3::Hasher::new_derive_key("portolan project fingerprint 1");
    for id in &ids {
        hasher.update(&id.0);
    }
    *hasher.finalize().as_bytes()
}
