//! Keeps a repeated import from putting back a tag that somebody has pushed since.
//!
//! An import's changes carry a mark in the actor of their records, so every site can tell them from pushes.

use auth::Actor;
use auth::policy::{Permit, PushRight};
use protocol::{Digest, RepositoryName, Tag};
use storage::error::InternalError;
use storage::meta::{IMPORT_MARK, actor_name};

use crate::Registry;
use crate::replication_origin::MAX_MARKED;

/// The versions of a tag that are searched for a valid one.
const VERSIONS: usize = 16;

/// The permit for a push that an import makes.
pub fn as_import(permit: Permit<PushRight>) -> Permit<PushRight> {
    let Actor { name, via } = permit.actor();
    if name.len() > MAX_MARKED {
        return permit;
    }
    let actor = Actor { name: format!("{name}{IMPORT_MARK}").into(), via: *via };
    permit.shown_as(actor)
}

impl Registry {
    /// Whether an import that points a tag at `digest` would replace an image that no import has put there.
    pub fn import_would_undo(&self, name: &RepositoryName, tag: &Tag, digest: &Digest) -> Result<bool, InternalError> {
        let versions = self.store.meta().tag_history(name, tag, VERSIONS)?;
        let Some(current) = versions.iter().find(|version| !version.is_void) else { return Ok(false) };
        let is_imported = actor_name(&current.actor).ends_with(IMPORT_MARK);
        Ok(!is_imported && current.digest.is_some_and(|present| present != *digest))
    }
}
