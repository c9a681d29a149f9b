//! Port mapping by UPnP: the LAN's router is asked to forward the endpoint's ports.
//!
//! libp2p searches for the router and reads its public address only once. So each round has a new behaviour, which also
//! renews the lease of one hour.

use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use libp2p::core::transport::ListenerId;
use libp2p::swarm::{FromSwarm, NetworkBehaviour, NewListenAddr, ToSwarm};
use libp2p::upnp::{self, Event};

use super::transport::{multiaddr, peer_address};
use super::{Nat, lock};
use crate::endpoint::{PeerAddress, socket};
use crate::member::MeshMember;

/// The multicast group in which routers are searched.
const SSDP: Ipv4Addr = Ipv4Addr::new(239, 255, 255, 250);

/// The time limit of a round. libp2p's search ends after 10 s, and it reports no refusal.
const ROUND_TIME: Duration = Duration::from_secs(15);

/// The pause after a round that mapped a port.
const RENEW_AFTER: Duration = Duration::from_secs(10 * 60);

/// The pause after a round that failed.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The state of the port mapping.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortMapping {
    /// It is not switched on.
    Off,
    /// The first round has not ended.
    Searching,
    /// The router forwards these public addresses.
    Mapped(Vec<PeerAddress>),
    /// The cause of the last round's failure.
    Failed(&'static str),
}

impl Nat {
    /// The public addresses that the router forwards.
    pub(in crate::member) fn mapped(&self) -> Vec<PeerAddress> {
        if let PortMapping::Mapped(addresses) = &*lock(&self.mapping) { addresses.clone() } else { Vec::new() }
    }

    /// The endpoint's addresses on the LAN.
    fn lan_addresses(&self) -> Option<Vec<PeerAddress>> {
        let endpoint = self.network.endpoint()?;
        let udp = endpoint.local_addr().ok()?;
        let ip = if udp.ip().is_unspecified() { socket::way_to(SSDP.into())? } else { udp.ip() };
        let tcp = endpoint.local_tcp_addr().map(|tcp| PeerAddress::Tcp(SocketAddr::new(ip, tcp.port())));
        let addresses = [PeerAddress::Quic(SocketAddr::new(ip, udp.port()))].into_iter().chain(tcp);
        matches!(ip, IpAddr::V4(ip) if ip.is_private()).then(|| addresses.collect())
    }

    async fn map_once(&self) -> PortMapping {
        let Some(local) = self.lan_addresses() else {
            return PortMapping::Failed("this site does not listen on a private IPv4 address");
        };
        let mut behaviour = upnp::tokio::Behaviour::default();
        for address in &local {
            let listening = NewListenAddr { listener_id: ListenerId::next(), addr: &multiaddr(*address) };
            behaviour.on_swarm_event(FromSwarm::NewListenAddr(listening));
        }
        let (mut mapped, mut late) = (Vec::new(), self.clock.sleep(ROUND_TIME));
        while mapped.len() < local.len() {
            let action = tokio::select! {
                // After a refusal libp2p does not wake for the next answer, which must still count.
                biased;
                action = poll_fn(|cx| behaviour.poll(cx)) => action,
                () = &mut late => break,
            };
            let ToSwarm::GenerateEvent(event) = action else { continue };
            match event {
                Event::NewExternalAddr { external_addr, .. } => mapped.extend(peer_address(&external_addr)),
                Event::ExpiredExternalAddr { .. } => {}
                Event::GatewayNotFound => return PortMapping::Failed("no router answers UPnP"),
                Event::NonRoutableGateway => {
                    return PortMapping::Failed("the router has no public address: it is behind another NAT");
                }
            }
        }
        mapped.sort();
        if mapped.is_empty() {
            PortMapping::Failed("the router did not map the port")
        } else {
            PortMapping::Mapped(mapped)
        }
    }

    async fn keep_mapped(self: Arc<Self>) {
        loop {
            let state = self.map_once().await;
            let is_new = std::mem::replace(&mut *lock(&self.mapping), state.clone()) != state;
            let pause = if let PortMapping::Failed(cause) = state {
                if is_new {
                    tracing::warn!(cause, "the mesh port is not mapped at the router");
                }
                RETRY_AFTER
            } else {
                if is_new {
                    tracing::info!(addresses = ?self.mapped(), "the mesh port is mapped at the router");
                }
                RENEW_AFTER
            };
            self.clock.sleep(pause).await;
        }
    }
}

impl MeshMember {
    /// Switches the port mapping on, until this member stops. Peers are told the mapped addresses.
    pub fn map_port(&self) {
        let mut mapping = lock(&self.nat.mapping);
        if *mapping == PortMapping::Off {
            *mapping = PortMapping::Searching;
            self.tasks.spawn("port mapping", Arc::clone(&self.nat).keep_mapped());
        }
    }

    /// The state of the port mapping.
    #[must_use]
    pub fn port_mapping(&self) -> PortMapping {
        lock(&self.nat.mapping).clone()
    }
}
