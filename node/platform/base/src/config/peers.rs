//! A peer group: sites that start together with one configuration (`mesh.peers`).

use std::net::SocketAddr;

use super::{Mesh, is_named};

/// Most sites of a peer group.
pub const MAX_PEERS: usize = 8;

/// The parsed `mesh.peers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerGroup {
    /// The stem of the sites' names: `store` if the first peer is `store-0.example.org:7420`, and `site` for an address.
    pub name: String,
    /// This node's position in the list.
    pub position: usize,
    /// The other peers, each as `NAME:PORT` or `ADDRESS:PORT`.
    pub others: Vec<String>,
}

impl PeerGroup {
    /// The name of the site at a position, in a mesh that the group founds.
    #[must_use]
    pub fn site(&self, position: usize) -> String {
        format!("{}-{position}", self.name)
    }
}

impl Mesh {
    /// This node's peer group, if it has one.
    ///
    /// # Errors
    /// The fault of `mesh.peers`.
    pub fn peer_group(&self) -> Result<Option<PeerGroup>, String> {
        let Some(peers) = &self.peers else { return Ok(None) };
        let mut peers: Vec<&str> = peers.split(',').map(str::trim).collect();
        if let Some(wrong) = peers.iter().find(|peer| !is_named(peer) && peer.parse::<SocketAddr>().is_err()) {
            return Err(format!("{wrong:?} is not ADDRESS:PORT, or NAME:PORT with a name of at most 52 characters"));
        }
        if !(2..=MAX_PEERS).contains(&peers.len()) || (1..peers.len()).any(|at| peers[..at].contains(&peers[at])) {
            return Err(format!("must list 2 to {MAX_PEERS} different sites"));
        }
        let listen = self.listen.as_ref().ok_or("needs mesh.listen")?;
        let own: Vec<&str> = self.advertise.as_ref().unwrap_or(listen).split(',').map(str::trim).collect();
        let position = peers.iter().position(|peer| own.contains(peer));
        let position = position.ok_or("must list this node, spelled as in mesh.advertise")?;
        let host = peers[0].split(['.', ':']).next().filter(|_| is_named(peers[0])).unwrap_or("site");
        let name = host.strip_suffix("-0").unwrap_or(host).to_owned();
        peers.remove(position);
        Ok(Some(PeerGroup { name, position, others: peers.into_iter().map(str::to_owned).collect() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_finds_its_place_in_the_list() {
        for (peers, expected) in [
            ("store-0.sites:7420, store-1.sites:7420", "store-1"),
            ("10.0.0.2:7420,10.0.0.3:7420", "site-0"),
            ("store-1.sites:7420", "must list 2 to 8"),
            ("store-1.sites:7420,store-1.sites:7420", "must list 2 to 8"),
            ("a:7420,b:7420", "must list this node"),
            ("a,store-1.sites:7420", "\"a\" is not"),
        ] {
            let mesh = Mesh {
                listen: Some("0.0.0.0:7420".into()),
                advertise: Some("store-1.sites:7420,10.0.0.2:7420".into()),
                peers: Some(peers.into()),
                ..Mesh::default()
            };
            let found = mesh.peer_group().map(Option::unwrap).map_or_else(|fault| fault, |it| it.site(it.position));
            assert!(found.starts_with(expected), "{peers}: {found}");
        }
    }
}
