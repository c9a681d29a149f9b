//! The sites that have a control link to this one, and their roles in searches and dials.

use std::collections::BTreeMap;

use protocol::identity::NodeKey;
use protocol::overlay::Role;

use super::actor::Actor;
use super::{Command, MeshMember};
use crate::link::Link;

/// The control link and the role of each connected site.
pub type Neighbours = BTreeMap<NodeKey, (Link, Role)>;

impl Actor {
    pub(super) fn neighbours(&self) -> Neighbours {
        self.conns
            .iter()
            .map(|(peer, conn)| (*peer, (conn.link.clone(), self.site.role(peer).unwrap_or(Role::Peer))))
            .collect()
    }
}

impl MeshMember {
    /// The connected sites.
    pub async fn neighbours(&self) -> Neighbours {
        self.ask(Command::Neighbours).await.unwrap_or_default()
    }
}
