//! Keeps registries that replicate to each other from undoing each other's changes.
//!
//! A change that a rule makes names the registry where it was first made. The name travels in a header and stays in the
//! actor of the change's record. A rule hands it on, and a Portolan refuses a change that bears its own name: it has
//! had that change, and may have a newer one.

use auth::Actor;
use auth::policy::{Permit, RepositoryRight};
use protocol::record::governed::Upstream;
use storage::meta::REPLICATED_MARK;

use crate::Registry;

/// Follows the origin in the header when the sender is the origin. A mesh may copy images to itself under other names.
pub const FIRST_HAND: &str = "; first-hand";
const LENGTH: usize = 12;

/// A longer name gets no mark, so that it still fits into a record.
pub(crate) const MAX_MARKED: usize = 160;

/// A replicated change was first made in this mesh.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("this change was first made here and has come back by replication; nothing was changed")]
pub struct ChangeCameBack;

fn name_of(identity: &[u8]) -> String {
    let hash = blake3::Hash::from(blake3::derive_key("portolan replication origin 1", identity));
    hash.to_hex().chars().take(LENGTH).collect()
}

fn is_name(text: &str) -> bool {
    text.len() == LENGTH && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The name under which an upstream's changes are written here.
pub fn of_upstream(upstream: &Upstream) -> String {
    name_of(upstream.url.as_bytes())
}

/// Returns the origin of this actor's change; `None`: this mesh.
pub fn of_actor(actor: &str) -> Option<String> {
    let (_, rest) = actor.rsplit_once(REPLICATED_MARK)?;
    rest.split_once(')').map(|(name, _)| name).filter(|name| is_name(name)).map(str::to_owned)
}

/// Returns the actor with the mark of this origin.
pub fn marked(actor: &Actor, origin: &str) -> Actor {
    if actor.name.len() > MAX_MARKED {
        return actor.clone();
    }
    Actor { name: format!("{}{REPLICATED_MARK}{origin})", actor.name).into(), via: actor.via }
}

impl Registry {
    /// The name of this mesh as an origin.
    pub fn own_origin(&self) -> String {
        name_of(&self.model.read(|snapshot| snapshot.mesh_wide()).0)
    }

    /// The permit for a change that another registry's rule sends with this origin. A text that is no origin is ignored.
    pub fn replicated<R: RepositoryRight>(
        &self,
        permit: Permit<R>,
        origin: Option<&str>,
    ) -> Result<Permit<R>, ChangeCameBack> {
        let first_hand = origin.and_then(|origin| origin.strip_suffix(FIRST_HAND));
        let Some(origin) = first_hand.or(origin).filter(|origin| is_name(origin)) else { return Ok(permit) };
        if first_hand.is_none() && origin == self.own_origin() {
            return Err(ChangeCameBack);
        }
        let actor = marked(permit.actor(), origin);
        Ok(permit.shown_as(actor))
    }
}
