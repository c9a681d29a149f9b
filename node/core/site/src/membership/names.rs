//! DNS names of sites whose address changes. They come from invitations, hellos and statuses, and are stored in the
//! node's settings. A name is resolved while its site is missing. The result is tried like any address: the peer has to
//! prove its key.

mod schedule;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use base::os::{Network, RealNetwork};
use mesh::endpoint::PeerAddress;
use mesh::hello::SiteNames;
use mesh::member::{MeshMember, MeshSnapshot};
use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::roster::Roster as _;

use self::schedule::LookupSchedule;
use super::Site;
use crate::HostName;

/// The setting that keeps them.
const NAMES: &str = "mesh.names";

/// The interval between checks for missing sites.
const LOOK: Duration = Duration::from_secs(3);

/// The interval between checks for missing sites of the peer group.
const LOOK_FOR_PEERS: Duration = Duration::from_secs(2);

/// The timeout of a lookup.
const WITHIN: Duration = Duration::from_secs(5);

/// The most sites whose names are stored, and the most names resolved in one round.
const MOST: usize = 1024;
const AT_ONCE: usize = 16;

/// The most addresses used for one name.
const MOST_MEANT: usize = 4;

/// The most sites that a hello names: the sender, and other authorities.
const MAX_IN_HELLO: usize = 4;

/// The names of this site and of others.
#[derive(Debug, Default)]
pub(super) struct KnownNames {
    pub(super) own: Vec<HostName>,
    /// The last addresses of `own`.
    pub(super) resolved: Vec<PeerAddress>,
    others: BTreeMap<NodeKey, Vec<HostName>>,
}

impl KnownNames {
    /// Records the names that a site states itself, in place of all earlier ones.
    fn replace(&mut self, site: NodeKey, words: &[String]) {
        self.others.remove(&site);
        self.suggest(site, HostName::among(words));
    }

    /// Records names for a site that has none.
    fn suggest(&mut self, site: NodeKey, names: Vec<HostName>) {
        if !names.is_empty() && self.others.len() < MOST {
            self.others.entry(site).or_insert(names);
        }
    }
}

fn words(names: &[HostName]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}

/// Looks a host up. `None`: no name server answered.
async fn look_up(network: &dyn Network, clock: &dyn Clock, host: &str) -> Option<Vec<IpAddr>> {
    let found = clock.within(WITHIN, network.resolve(host)).await?;
    match found {
        Ok(found) => Some(dialler::interleave(found, IpAddr::is_ipv6).into_iter().take(MOST_MEANT).collect()),
        Err(error) => {
            tracing::debug!(host, %error, "the name of a site was not resolved");
            // The resolver's `EAI_AGAIN` arrives only as text, in the words of glibc or musl.
            let is_silent = ["Temporary failure", "Try again"].iter().any(|words| error.to_string().contains(words));
            (!is_silent).then(Vec::new)
        }
    }
}

/// The addresses of those names that have this host, with all ports of the best address first.
fn addresses(names: &[HostName], host: &str, found: &[IpAddr]) -> Vec<PeerAddress> {
    let names = || names.iter().filter(|name| name.host == host);
    found.iter().flat_map(|ip| names().flat_map(move |name| name.at(*ip))).collect()
}

/// Resolves names, each host once.
pub async fn resolve_names(network: &dyn Network, clock: &dyn Clock, names: &[HostName]) -> Vec<PeerAddress> {
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for HostName { host, .. } in names {
        if seen.insert(host) {
            all.extend(addresses(names, host, &look_up(network, clock, host).await.unwrap_or_default()));
        }
    }
    all
}

fn names_of_peer(peer: &str) -> Vec<HostName> {
    HostName::among([format!("quic:{peer}")])
}

/// Resolves `NAME:PORT` or `ADDRESS:PORT`.
pub async fn resolve(network: &dyn Network, clock: &dyn Clock, peer: &str) -> Vec<PeerAddress> {
    match peer.parse::<SocketAddr>() {
        Ok(at) => vec![PeerAddress::Quic(at), PeerAddress::Tcp(at)],
        Err(_) => resolve_names(network, clock, &names_of_peer(peer)).await,
    }
}

impl Site {
    /// Sets this site's names, and loads those of others: the stored ones, or else those of its invitation.
    pub fn open_names(&self, own: Vec<HostName>, invited: Vec<(NodeKey, Vec<HostName>)>) {
        let stored = self.stored_names();
        let mut names = self.names.lock();
        names.own = own;
        match stored {
            Some(stored) => stored.iter().for_each(|(site, words)| names.replace(*site, words)),
            None => invited.into_iter().for_each(|(site, hosts)| names.suggest(site, hosts)),
        }
    }

    fn stored_names(&self) -> Option<SiteNames> {
        let row = self.store.meta().setting(NAMES);
        let row = row.inspect_err(|error| tracing::debug!(%error, "the names of other sites can't be read"));
        postcard::from_bytes(&row.ok()??).ok()
    }

    /// Stores the names of other sites, if they have changed.
    pub async fn save_names(&self) {
        let row: SiteNames = self.names.lock().others.iter().map(|(site, names)| (*site, words(names))).collect();
        // Without a member, the stored ones may not have been loaded.
        if self.member().is_some()
            && row != self.stored_names().unwrap_or_default()
            && let Err(error) =
                self.store.meta().put_setting(NAMES, postcard::to_allocvec(&row).unwrap_or_default()).await
        {
            tracing::debug!(%error, "the names of other sites can't be saved");
        }
    }

    /// The names for a hello. A metered site gets no statuses, and would not know the names of its other hubs.
    pub(crate) fn names_for_hello(&self) -> SiteNames {
        let (roster, names) = (self.records.present(), self.names.lock());
        let others = names.others.iter().filter(|(site, _)| roster.administers(site));
        let others = others.map(|(site, names)| (*site, words(names)));
        std::iter::once((roster.me(), words(&names.own))).chain(others).take(MAX_IN_HELLO).collect()
    }

    /// Takes the names of a peer's hello. Only an authority speaks for other sites.
    pub(crate) fn learn_names(&self, peer: NodeKey, sent: &SiteNames) {
        let (roster, mut names) = (self.records.present(), self.names.lock());
        for (site, words) in sent.iter().take(MAX_IN_HELLO) {
            if *site == peer {
                names.replace(peer, words);
            } else if *site != roster.me() && roster.administers(&peer) {
                names.suggest(*site, HostName::among(words));
            }
        }
    }

    /// Resolves this site's names for an invitation. If that fails, the previous addresses stay.
    pub(super) async fn resolve_own_names(&self) {
        let own = self.names.lock().own.clone();
        let mut found = resolve_names(&RealNetwork, &*self.clock, &own).await;
        // A machine often resolves its own name to loopback.
        found.retain(|(PeerAddress::Quic(at) | PeerAddress::Tcp(at))| {
            !at.ip().is_loopback() && !at.ip().is_unspecified()
        });
        if !found.is_empty() {
            self.names.lock().resolved = found;
        }
    }

    /// Keeps links to the other sites of the peer group, for as long as it is polled. All may have new addresses at once.
    pub async fn follow_peers(&self, network: &dyn Network, peers: &[String]) {
        loop {
            self.clock.sleep(LOOK_FOR_PEERS).await;
            let Some(member) = self.member() else { continue };
            let Some(picture) = member.picture().await else { continue };
            let (names, me) = (self.current_names(&picture), self.store.meta().author());
            for site in &picture.sites {
                let peer = match names.get(&site.key) {
                    Some(names) => peers.iter().find(|peer| names_of_peer(peer).iter().any(|it| names.contains(it))),
                    // It may have moved before this site learned its name.
                    None if site.key != me && self.founders_with(&site.key).is_some() => {
                        peers.get(self.random() as usize % peers.len().max(1))
                    }
                    None => None,
                };
                let Some(peer) = peer.filter(|_| site.link.is_none()) else { continue };
                member.is_at(site.key, resolve(network, &*self.clock, peer).await).await;
                self.clock.within(WITHIN, Box::pin(member.link(site.key))).await;
            }
        }
    }

    /// Stores the names of other sites and looks up those of missing ones, for as long as it is polled.
    pub async fn follow_names(&self, network: &dyn Network) {
        let (mut schedule, mut was_cut_off) = (LookupSchedule::default(), false);
        let mut is_any_missing = true;
        loop {
            self.clock.sleep(LOOK).await;
            let Some(member) = self.member() else { continue };
            if !is_any_missing {
                member.wait_for_activity().await;
            }
            let Some(picture) = member.online().await else { continue };
            let (mut names, roster) = (self.current_names(&picture), self.records.present());
            self.save_names().await;
            let is_cut_off = picture.sites.iter().all(|site| site.link.is_none() || roster.shares_uplink(&site.key));
            if std::mem::replace(&mut was_cut_off, is_cut_off) != is_cut_off {
                schedule = LookupSchedule::default();
            }
            let is_metered = self.is_metered_here();
            for site in &picture.sites {
                if site.link.is_some() || site.fresh && !is_cut_off {
                    names.remove(&site.key);
                }
            }
            let missing = if is_metered && !is_cut_off { Vec::new() } else { Vec::from_iter(names) };
            is_any_missing = !missing.is_empty();
            self.look_up_due(network, member, &missing, &mut schedule, is_cut_off).await;
        }
    }

    /// Takes the names of recent statuses, forgets those of removed sites, and returns all.
    fn current_names(&self, picture: &MeshSnapshot) -> BTreeMap<NodeKey, Vec<HostName>> {
        let (roster, is_catching_up, mut names) = (self.records.present(), self.is_catching_up(), self.names.lock());
        for site in picture.sites.iter().filter(|site| site.fresh && site.key != roster.me()) {
            // The first status after a start may be empty.
            if let Some(status) = site.status.as_ref().filter(|status| !status.fields.addresses.is_empty()) {
                names.replace(site.key, &status.fields.addresses);
            }
        }
        // An expired grant is no removal: a box from the shelf knows no newer one of its hub.
        let trust = self.records.trust();
        names.others.retain(|site, _| *site != roster.me() && (is_catching_up || trust.lasting(site).is_some()));
        names.others.clone()
    }

    async fn look_up_due(
        &self,
        network: &dyn Network,
        member: &MeshMember,
        missing: &[(NodeKey, Vec<HostName>)],
        schedule: &mut LookupSchedule,
        is_cut_off: bool,
    ) {
        schedule.set_missing(missing.iter().flat_map(|(_, names)| names).map(|name| name.host.clone()).collect());
        for _ in 0..AT_ONCE {
            let now = self.clock.monotonic();
            let Some(host) = schedule.due(now) else { return };
            let found = look_up(network, &*self.clock, &host).await;
            if found.is_none() && is_cut_off {
                return schedule.line_is_down(&host, now);
            }
            schedule.back_off(&host, self.is_metered_here(), now);
            for (site, names) in missing {
                let at = addresses(names, &host, found.as_deref().unwrap_or_default());
                if !at.is_empty() {
                    member.is_at(*site, at).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lookup_gives_every_port_of_its_host() {
        let names = HostName::among(["quic:hub:7420", "tcp:hub:443", "quic:other:1"]);
        let found: Vec<_> = addresses(&names, "hub", &[[10, 0, 0, 1].into()]).iter().map(ToString::to_string).collect();
        assert_eq!(found, ["quic:10.0.0.1:7420", "tcp:10.0.0.1:7420", "tcp:10.0.0.1:443"]);
    }

    #[test]
    fn only_a_site_itself_changes_its_names() {
        let (site, mut names) = (NodeKey([1; 32]), KnownNames::default());
        names.suggest(site, HostName::among(["quic:old:1"]));
        names.replace(site, &["quic:own:1".into()]);
        names.suggest(site, HostName::among(["quic:other:1"]));
        assert_eq!(words(&names.others[&site]), ["quic:own:1"]);
        names.replace(site, &["quic:10.0.0.1:1".into()]);
        assert!(names.others.is_empty());
    }
}
