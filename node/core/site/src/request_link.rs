//! The link for a small, routine request to another site.

use std::io;

use mesh::link::Link;
use mesh::member::MeshMember;
use protocol::identity::NodeKey;

/// Returns the control link to a neighbour, since a dial would cost many times the request. Other sites are dialled.
///
/// # Errors
/// The site was not reached.
pub async fn request_link(member: &MeshMember, peer: NodeKey) -> io::Result<Link> {
    match member.connected(peer).await {
        Some(link) => Ok(link),
        None => member.link(peer).await.map_err(|why| io::Error::new(io::ErrorKind::HostUnreachable, why)),
    }
}
