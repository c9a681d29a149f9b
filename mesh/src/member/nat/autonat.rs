//! Reachability tests by AutoNAT v1: a neighbour dials this site back. Each test has a short-lived swarm at both ends.
//!
//! The client chooses only the port: libp2p's server replaces the IP address with the client's observed one.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt, StreamExt};
use libp2p::Multiaddr;
use libp2p::autonat::v1::{Behaviour, Config, Event, OutboundProbeError, OutboundProbeEvent, ResponseError};
use libp2p::swarm::SwarmEvent;
use protocol::identity::NodeKey;
use protocol::overlay::Role;

use super::transport::{Connections, FOREVER, multiaddr, no_address, outbound, peer_address, peer_id};
use super::{Nat, NatRequest, REQUEST_TIME};
use crate::endpoint::PeerAddress;
use crate::link::{Exchange, Link};
use crate::member::MeshMember;

/// The time limit of a dial-back.
pub(super) const DIAL_BACK_TIME: Duration = Duration::from_secs(3);

/// The maximum number of neighbours asked.
const MAX_ASKED: usize = 3;

/// The maximum number of ports tested.
const MAX_PORTS: usize = 4;

/// The result of a reachability test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reachability {
    /// Neighbours reached this site at these addresses.
    Reachable(Vec<PeerAddress>),
    /// Neighbours dialled all its ports, and none got through.
    Unreachable,
    /// Unknown: there is no neighbour to ask.
    NoNeighbour,
    /// Unknown: no neighbour ran the test.
    NoAnswer,
}

/// The outcome of one dial-back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    Reached(PeerAddress),
    Failed,
}

impl Reachability {
    /// Whether the site was reached at private addresses only, which says nothing about the internet.
    #[must_use]
    pub fn is_private(&self) -> bool {
        let is_inside = |(PeerAddress::Quic(at) | PeerAddress::Tcp(at)): &PeerAddress| is_private(at.ip());
        matches!(self, Self::Reachable(addresses) if addresses.iter().all(is_inside))
    }
}

fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_private() || ip.is_loopback() || ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_loopback() || ip.is_unicast_link_local(),
    }
}

impl Nat {
    /// Asks a neighbour for a dial-back; `None` if it makes none.
    pub(super) async fn probe(&self, neighbour: &Link, address: PeerAddress) -> Option<Probe> {
        let mut behaviour =
            Behaviour::new(peer_id(self.me), Config { boot_delay: Duration::ZERO, ..Config::default() });
        behaviour.add_server(peer_id(neighbour.peer()), Some(no_address()));
        behaviour.probe_address(multiaddr(address));
        let link = neighbour.clone();
        let dial = move |_: &Multiaddr| Some(std::future::ready(Ok(outbound(&link, NatRequest::Autonat))).boxed());
        let (swarm, _) = Connections::swarm(self.me, behaviour, NatRequest::Autonat, &self.tasks, dial);
        let mut swarm = Box::new(swarm);
        loop {
            let SwarmEvent::Behaviour(Event::OutboundProbe(event)) = swarm.next().await? else { continue };
            match event {
                OutboundProbeEvent::Request { .. } => {}
                OutboundProbeEvent::Response { address, .. } => return peer_address(&address).map(Probe::Reached),
                OutboundProbeEvent::Error { error, .. } => {
                    let has_failed = matches!(error, OutboundProbeError::Response(ResponseError::DialError));
                    return has_failed.then_some(Probe::Failed);
                }
            }
        }
    }

    /// Answers [`NatRequest::Autonat`].
    pub(super) async fn serve_autonat(self: Arc<Self>, link: Link, exchange: Exchange) -> Option<()> {
        self.network.endpoint()?;
        let config = Config { boot_delay: FOREVER, max_peer_addresses: 1, only_global_ips: false, ..Config::default() };
        let (nat, asker) = (Arc::clone(&self), link.clone());
        let dial = move |address: &Multiaddr| {
            let (nat, asker, address) = (Arc::clone(&nat), asker.clone(), peer_address(address)?);
            let connecting = async move {
                nat.dial_back(asker.peer(), address).await.ok_or(io::ErrorKind::TimedOut)?;
                // AutoNAT wants a connection as the sign of success, and opens no stream on it.
                Ok(outbound(&asker, NatRequest::Autonat))
            };
            Some(connecting.boxed())
        };
        let behaviour = Behaviour::new(peer_id(self.me), config);
        let (mut swarm, connections) = Connections::swarm(self.me, behaviour, NatRequest::Autonat, &self.tasks, dial);
        connections.deliver(&link, exchange);
        while !matches!(swarm.next().await?, SwarmEvent::Behaviour(_)) {}
        // The request has arrived. No event says when the response has left, but the stream ends then.
        let peer = link.peer();
        tokio::select! {
            () = swarm.for_each(|_| std::future::ready(())) => None,
            () = connections.idle(&peer) => Some(()),
        }
    }

    /// Dials a client back. A failure always takes the full timeout, so that the client can't tell a closed port from
    /// another program's.
    async fn dial_back(&self, peer: NodeKey, address: PeerAddress) -> Option<()> {
        let dial = async {
            if Box::pin(self.network.endpoint()?.dial_back(peer, address)).await.is_none() {
                std::future::pending::<()>().await;
            }
            Some(())
        };
        self.within(DIAL_BACK_TIME, dial).await
    }

    /// The ports to test: those of the addresses and host names that this site announces, and the endpoint's own.
    fn ports(&self) -> Vec<PeerAddress> {
        let endpoint = self.network.endpoint();
        let quic = endpoint.and_then(|endpoint| endpoint.local_addr().ok()).map(PeerAddress::Quic);
        let tcp = endpoint.and_then(|endpoint| endpoint.local_tcp_addr()).map(PeerAddress::Tcp);
        let own: Vec<String> = quic.iter().chain(&tcp).map(ToString::to_string).collect();
        let mut ports = Vec::new();
        let advertised = self.services.upgrade().map(|services| services.fields().addresses).unwrap_or_default();
        for text in advertised.iter().chain(&own) {
            let Some(port) = text.rsplit(':').next().and_then(|port| port.parse().ok()) else { continue };
            let at = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
            // A host name stands for both transports.
            let parsed = text.parse().ok();
            let quic = (!matches!(parsed, Some(PeerAddress::Tcp(_)))).then_some(PeerAddress::Quic(at));
            let tcp = (!matches!(parsed, Some(PeerAddress::Quic(_)))).then_some(PeerAddress::Tcp(at));
            for address in quic.into_iter().chain(tcp) {
                if !ports.contains(&address) && ports.len() < MAX_PORTS {
                    ports.push(address);
                }
            }
        }
        ports
    }
}

impl MeshMember {
    /// Has some neighbours dial this site back, at its own ports and at those that it announces. Neighbours at private
    /// addresses are asked only if there is no other. Takes a few seconds.
    pub async fn reachability(&self) -> Reachability {
        let nat = &*self.nat;
        // A dial-back costs a metered site too much, so leaves are asked only if there is nobody else.
        let (leaves, others): (Vec<_>, Vec<_>) =
            self.neighbours().await.into_values().partition(|(_, role)| *role == Role::Leaf);
        let asked = if others.is_empty() { leaves } else { others };
        let mut neighbours: Vec<Link> = asked.into_iter().map(|(link, _)| link).collect();
        let is_outside = |link: &Link| link.remote().is_some_and(|at| !is_private(at.ip()));
        if neighbours.iter().any(is_outside) {
            neighbours.retain(is_outside);
        }
        neighbours.truncate(MAX_ASKED);
        if neighbours.is_empty() {
            return Reachability::NoNeighbour;
        }
        let ports = nat.ports();
        let mut asked = Vec::new();
        for neighbour in &neighbours {
            let mut probes = Vec::new();
            for port in &ports {
                probes.push(nat.within(REQUEST_TIME, nat.probe(neighbour, *port)).boxed());
            }
            asked.push(join_all(probes));
        }
        let (mut reached, mut has_failed) = (BTreeSet::new(), false);
        for probes in join_all(asked).await {
            has_failed |= !probes.is_empty() && probes.iter().all(|probe| *probe == Some(Probe::Failed));
            for probe in probes {
                if let Some(Probe::Reached(address)) = probe {
                    reached.insert(address);
                }
            }
        }
        match (reached.is_empty(), has_failed) {
            (false, _) => Reachability::Reachable(reached.into_iter().collect()),
            (true, true) => Reachability::Unreachable,
            (true, false) => Reachability::NoAnswer,
        }
    }
}
