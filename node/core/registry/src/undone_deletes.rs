//! Finds the deletes of images that a recovery has undone. The audit log has their names.
//!
//! They are listed and not repeated: the log lacks its last second, in which the image may have been pushed again.
//! State: one row with the deletes of the last recovery.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::view::Topic;
use protocol::{Reference, RepositoryName, Timestamp};
use storage::audit::{Audit, AuditError};
use storage::meta::{ManifestLocation, MetaError, MetaStore};

use crate::Registry;
use crate::healing::Change;

/// The time of each delete, by the repository and the tag or digest.
type Deletes = BTreeMap<(RepositoryName, String), Timestamp>;

storage::local_table!(UNDONE: Vec<((RepositoryName, String), Timestamp)> = "undone-deletes", JSON, Fail);

/// The most deletes that are kept.
const MAX_DELETES: usize = 1000;

/// Records the deletes that metadata lacks after it has gone back to a snapshot. Call it before the log is written again.
pub async fn find(meta: &MetaStore, log: &Arc<Audit>) -> Result<(), AuditError> {
    let mut after = storage::audit::handle::anchor(meta)?.map_or(0, |head| head.seq);
    let mut deletes = Deletes::from_iter(UNDONE.get(meta, "")?.unwrap_or_default());
    // A drain brings the index of the log up to date.
    log.drain().await?;
    let last = log.last();
    while after < last {
        let (entries, end) = log.changes_after(after).await?;
        after = end;
        for entry in entries.iter().filter(|entry| entry.event.is_some()) {
            if let Some((name, change)) = Change::of(&entry.told) {
                follow(meta, &mut deletes, &name, change, entry.act.at).await?;
            }
        }
    }
    Ok(UNDONE.put(meta, "", &Vec::from_iter(deletes)).await?)
}

async fn follow(
    meta: &MetaStore,
    deletes: &mut Deletes,
    name: &RepositoryName,
    change: Change,
    at: Timestamp,
) -> Result<(), MetaError> {
    let mut deleted = Vec::new();
    match change {
        Change::Push(digest, tags) => {
            for reference in tags.iter().map(ToString::to_string).chain([digest.to_string()]) {
                deletes.remove(&(name.clone(), reference));
            }
        }
        Change::Delete(Some(reference)) => deleted.push(reference),
        Change::Delete(None) => {
            let mut manifests = meta.walk_manifests(name, ManifestLocation::Stored);
            deleted.extend(manifests.next_page().await?.into_iter().flatten().map(Reference::Digest));
        }
    }
    for reference in deleted {
        if deletes.len() < MAX_DELETES && is_undone(meta, name, &reference, at)? {
            deletes.insert((name.clone(), reference.to_string()), at);
        }
    }
    Ok(())
}

/// Whether an image is served by records that are all older than its delete.
fn is_undone(meta: &MetaStore, name: &RepositoryName, reference: &Reference, at: Timestamp) -> Result<bool, MetaError> {
    let Some(scope) = meta.scope_of_repository(name)? else { return Ok(false) };
    let topic = match reference {
        Reference::Tag(tag) => Topic::tag(scope, name, tag),
        Reference::Digest(digest) => Topic::manifest(scope, name, digest),
    };
    let is_older = meta.heads(&topic)?.iter().all(|head| head.record.time().moment() < at);
    Ok(is_older && meta.manifest(name, reference)?.is_some())
}

impl Registry {
    /// The full names of the deleted images and tags that are back since a recovery, and unchanged.
    pub fn undone_deletes(&self) -> Result<Vec<String>, MetaError> {
        let meta = self.store.meta();
        let mut names = Vec::new();
        for ((name, text), at) in UNDONE.get(meta, "")?.unwrap_or_default() {
            let Ok(reference) = text.parse::<Reference>() else { continue };
            if is_undone(meta, &name, &reference, at)? {
                let separator = if matches!(reference, Reference::Tag(_)) { ':' } else { '@' };
                names.push(format!("{name}{separator}{text}"));
            }
        }
        Ok(names)
    }
}
