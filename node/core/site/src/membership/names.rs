//! DNS names of sites whose address changes (`mesh.advertise`). A name is resolved while its site is missing. The
//! result is tried like any address: the peer has to prove its key. The names are stored in the node's settings.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use base::os::Network;
use mesh::endpoint::PeerAddress;
use mesh::member::{MeshSnapshot, SitePresence};
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use storage::meta::MetaError;

use super::Site;

/// The setting that keeps them.
const NAMES: &str = "mesh.names";

/// The interval between checks for missing sites.
const LOOK: Duration = Duration::from_secs(30);

/// The interval between checks for missing sites of the peer group.
const LOOK_FOR_PEERS: Duration = Duration::from_secs(2);

/// The timeout of a lookup.
const WITHIN: Duration = Duration::from_secs(5);

/// The most sites whose names are stored, and the most resolved in one round.
const MOST: usize = 1024;
const AT_ONCE: usize = 16;

/// The most addresses used for one name.
const MOST_MEANT: usize = 4;

/// Formats `quic:NAME:PORT`, as a site advertises itself.
#[must_use]
pub fn said(name: &str) -> String {
    format!("quic:{name}")
}

/// Parses the name and port of an advertised address; `None` for an IP address.
fn named(word: &str) -> Option<(&str, u16)> {
    let at = word.strip_prefix("quic:").filter(|at| at.parse::<SocketAddr>().is_err())?;
    let (name, port) = at.rsplit_once(':')?;
    Some((name, port.parse().ok()?)).filter(|_| base::config::is_name(name))
}

/// Resolves a name.
async fn meant(network: &dyn Network, name: &str, port: u16) -> Vec<PeerAddress> {
    let found = network.resolve(name).await.unwrap_or_else(|error| {
        tracing::debug!(name, %error, "the name of a site means nothing now");
        Vec::new()
    });
    let at = found.into_iter().take(MOST_MEANT).map(|ip| SocketAddr::new(ip, port));
    at.flat_map(|at| [PeerAddress::Quic(at), PeerAddress::Tcp(at)]).collect()
}

/// Resolves `NAME:PORT` or `ADDRESS:PORT`.
pub async fn resolve(network: &dyn Network, peer: &str) -> Vec<PeerAddress> {
    let word = said(peer);
    match (peer.parse::<SocketAddr>(), named(&word)) {
        (Ok(at), _) => vec![PeerAddress::Quic(at), PeerAddress::Tcp(at)],
        (Err(_), Some((name, port))) => meant(network, name, port).await,
        (Err(_), None) => Vec::new(),
    }
}

impl Site {
    /// Keeps links to the other sites of the peer group, for as long as it is polled. All may have new addresses at once.
    pub async fn follow_peers(&self, network: &dyn Network, peers: &[String]) {
        loop {
            self.clock.sleep(LOOK_FOR_PEERS).await;
            let Some(member) = self.member() else { continue };
            let Some(picture) = member.picture().await else { continue };
            // The search for all missing sites reports a failure.
            let names = self.saved_names(&picture).await.unwrap_or_default();
            for site in &picture.sites {
                let peer = match names.get(&site.key) {
                    Some(names) => peers.iter().find(|peer| names.contains(&said(peer))),
                    // It may have moved before this site learned its name.
                    None if self.founders_with(&site.key).is_some() => {
                        peers.get(self.random() as usize % peers.len().max(1))
                    }
                    None => None,
                };
                let Some(peer) = peer.filter(|_| site.link.is_none()) else { continue };
                member.is_at(site.key, self.in_time(resolve(network, peer)).await).await;
                tokio::select! {
                    _ = Box::pin(member.link(site.key)) => {}
                    () = self.clock.sleep(WITHIN) => {}
                }
            }
        }
    }

    /// Looks up the names of sites that are missing, and this site's own for its invitations, for as long as it is polled.
    pub async fn follow_names(&self, network: &dyn Network, own: &[String]) {
        loop {
            let mut at = Vec::new();
            for (name, port) in own.iter().filter_map(|own| own.rsplit_once(':')) {
                at.extend(self.in_time(meant(network, name, port.parse().unwrap_or(0))).await);
            }
            // A machine often resolves its own name to loopback.
            at.retain(|(PeerAddress::Quic(at) | PeerAddress::Tcp(at))| {
                !at.ip().is_loopback() && !at.ip().is_unspecified()
            });
            self.is_named(at);
            if let Err(error) = self.look_up(network).await {
                tracing::warn!(%error, "the names of other sites can't be saved");
            }
            self.clock.sleep(LOOK).await;
        }
    }

    async fn in_time(&self, looked_up: impl Future<Output = Vec<PeerAddress>>) -> Vec<PeerAddress> {
        tokio::select! {
            at = looked_up => at,
            () = self.clock.sleep(WITHIN) => Vec::new(),
        }
    }

    /// Saves the names that sites advertise now, and returns all that are known.
    async fn saved_names(&self, picture: &MeshSnapshot) -> Result<BTreeMap<NodeKey, Vec<String>>, MetaError> {
        let meta = self.store.meta();
        let kept = meta.setting(NAMES).await?;
        let mut names: BTreeMap<NodeKey, Vec<String>> =
            kept.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default();
        let roster = self.records.present();
        let before = names.clone();
        names.retain(|site, _| roster.place(site).is_some());
        learn(&mut names, picture);
        if names != before {
            meta.put_setting(NAMES, postcard::to_allocvec(&names).unwrap_or_default()).await?;
        }
        Ok(names)
    }

    async fn look_up(&self, network: &dyn Network) -> Result<(), MetaError> {
        let Some(member) = self.member() else { return Ok(()) };
        let Some(picture) = member.picture().await else { return Ok(()) };
        let names = self.saved_names(&picture).await?;
        let is_cut_off = picture.sites.iter().all(|site| site.link.is_none());
        let is_missing =
            |site: &&SitePresence| site.link.is_none() && (is_cut_off || !site.fresh) && names.contains_key(&site.key);
        let mut missing: Vec<&SitePresence> = picture.sites.iter().filter(is_missing).collect();
        if !missing.is_empty() {
            // Rotate, so that every site gets a turn.
            let turn = usize::try_from(self.random() % missing.len() as u64).unwrap_or(0);
            missing.rotate_left(turn);
        }
        for site in missing.into_iter().take(AT_ONCE) {
            for (name, port) in names.get(&site.key).into_iter().flatten().filter_map(|word| named(word)) {
                let at = self.in_time(meant(network, name, port)).await;
                member.is_at(site.key, at).await;
            }
        }
        Ok(())
    }
}

/// Records the names that sites advertise.
fn learn(names: &mut BTreeMap<NodeKey, Vec<String>>, picture: &MeshSnapshot) {
    for site in &picture.sites {
        let Some(status) = &site.status else { continue };
        let said: Vec<String> = status.fields.addresses.iter().filter(|word| named(word).is_some()).cloned().collect();
        if said.is_empty() {
            names.remove(&site.key);
        } else if names.len() < MOST || names.contains_key(&site.key) {
            names.insert(site.key, said);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_a_name_or_an_address() {
        assert_eq!(named(&said("hub.example.org:7420")), Some(("hub.example.org", 7420)));
        for other in ["quic:10.0.0.1:7420", "quic:[::1]:7420", "tcp:hub:7420", "quic:hub", "quic:a b:1", "quic:hub:x"] {
            assert_eq!(named(other), None, "{other}");
        }
    }
}
