//! [`Lan`]: a switch behind a NAT. Its hosts reach each other at the kernel's speed, and share one link to the rest.

use std::{
    net::Ipv4Addr,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
};

use super::{Access, DEVICE, Host, Link, MOST_HOSTS, ROUTER, Space};

/// A NAT as in shops and homes: it passes responses to its hosts, and blocks other inbound traffic.
const NAT: &str = "table ip nat {
    chain out { type nat hook postrouting priority 100; oifname \"wan\" masquerade; }
    chain through {
        type filter hook forward priority 0; policy drop;
        iifname \"lan\" accept
        ct state established,related accept
    }
    chain here {
        type filter hook input priority 0; policy drop;
        ct state established,related accept
    }
}";

/// A switch behind a NAT. Its hosts keep the router and the link alive.
#[derive(Debug)]
pub struct Lan {
    pub(super) access: Arc<Access>,
    hosts: AtomicU8,
    isolates_hosts: bool,
}

impl Lan {
    /// Makes a router of the namespace at the end of a link.
    pub(super) fn behind(access: Arc<Access>) -> Self {
        let router = &access.space;
        router.set("ip_forward", "1");
        router.rules(NAT);
        router.ip("link add lan up type bridge");
        router.ip(&format!("addr add {ROUTER}/24 dev lan"));
        Self { access, hosts: AtomicU8::new(0), isolates_hosts: false }
    }

    /// Makes a [mobile network](super::Network::carrier) of it.
    pub(super) fn into_carrier(self) -> Self {
        self.access.space.rules("insert rule ip nat out oifname \"wan\" masquerade fully-random");
        self.access.space.set("../netfilter/nf_conntrack_udp_timeout_stream", "30");
        Self { isolates_hosts: true, ..self }
    }

    /// Another host on the switch.
    pub fn host(&self) -> Host {
        let number = self.hosts.fetch_add(1, Ordering::Relaxed) + 1;
        assert!(number <= MOST_HOSTS, "a LAN has at most {MOST_HOSTS} hosts");
        let (router, space) = (&self.access.space, Space::new().expect("another namespace"));
        let own = Ipv4Addr::from(u32::from(ROUTER) + u32::from(number));
        let port = port(own);
        router.ip(&format!("link add {port} up master lan type veth peer name {DEVICE} netns {}", space.path()));
        if self.isolates_hosts {
            router.ip(&format!("link set {port} type bridge_slave isolated on"));
        }
        router.rules(&format!(
            "add chain ip nat {port} {{ type filter hook forward priority 1; }}; \
             add rule ip nat {port} iifname \"{DEVICE}\" ip daddr {own} counter"
        ));
        space.ip(&format!("addr add {own}/24 dev {DEVICE}"));
        space.ip(&format!("link set {DEVICE} up"));
        space.ip(&format!("route add default via {ROUTER}"));
        Host { space, own, access: Some(Arc::clone(&self.access)) }
    }

    /// The uplink.
    pub fn link(&self) -> &Link {
        &self.access.link
    }

    /// Bytes that came over the uplink for one of its hosts, from the IP header on.
    pub fn downloaded(&self, host: &Host) -> u64 {
        let chain = self.access.space.rules(&format!("list chain ip nat {}", port(host.own)));
        let bytes = chain.split_whitespace().skip_while(|word| *word != "bytes").nth(1);
        bytes.and_then(|bytes| bytes.parse().ok()).expect("the port has a counter")
    }
}

/// The name of a host's port on the switch, and of the chain that counts for it.
fn port(address: Ipv4Addr) -> String {
    format!("port{}", address.octets()[3])
}
