//! Emulated networks for tests of real nodes.
//!
//! A [`Network`] is a star: a [`Link`] leads from each [`Host`] to the middle, which forwards packets, and can
//! partition hosts or drop a host's UDP or TCP. Hosts may share one link in a [`Lan`] behind a NAT. All of it is in
//! [`Space`]s that end with this process. Public addresses are from the range for network tests (198.18.0.0/15), and
//! nothing leads outside.

mod cable;
mod gateway;
mod lan;
mod lane;
mod link;
mod space;
#[cfg(test)]
mod tests;

use std::{
    fs::File,
    net::Ipv4Addr,
    sync::{
        Arc,
        atomic::{AtomicU8, AtomicU32, Ordering},
    },
};

pub use cable::Cable;
pub use gateway::Gateway;
pub use lan::Lan;
pub use lane::{Counts, Shape};
pub use link::{Link, Way};
pub use space::Space;

use crate::tools;

/// The programs that are needed besides the right to create namespaces.
const PROGRAMS: [&str; 5] = ["ip", "nft", "tc", "unshare", "setpriv"];

/// Most hosts of a network.
const MOST_HOSTS: u8 = 250;

/// The host's side of its link.
const DEVICE: &str = "wan";

/// The middle's address, as the gateway of hosts without a link.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(198, 19, 255, 254);

/// Packets that a device holds until its link reads them: more than any burst, so that only the link's queue drops.
const BACKLOG: u32 = 20_000;

/// The middle's firewall: hosts that are apart, and hosts whose UDP or TCP does not get through.
const MIDDLE: &str = "table ip middle {
    set apart { type ipv4_addr . ipv4_addr; }
    set silent { type ipv4_addr; }
    set no_tcp { type ipv4_addr; }
    chain forward {
        type filter hook forward priority 0; policy accept;
        ip saddr . ip daddr @apart drop
        ip protocol udp ip saddr @silent drop
        ip protocol udp ip daddr @silent drop
        ip protocol tcp ip saddr @no_tcp drop
        ip protocol tcp ip daddr @no_tcp drop
    }
}";

/// A NAT's address on its LAN.
const ROUTER: Ipv4Addr = Ipv4Addr::new(192, 168, 7, 1);

/// Whether networks can be created here.
#[must_use]
pub fn is_possible() -> bool {
    PROGRAMS.iter().all(|program| tools::locate(program).is_some())
        && rustix::process::geteuid().is_root()
        && File::options().read(true).write(true).open("/dev/net/tun").is_ok()
}

/// Runs `act` in a network if one is given, else in this machine's.
pub fn within<T>(space: Option<&Space>, act: impl FnOnce() -> T) -> T {
    match space {
        Some(space) => space.inside(act),
        None => act(),
    }
}

/// A star network of hosts.
#[derive(Debug)]
pub struct Network {
    middle: Space,
    seed: u64,
    hosts: AtomicU8,
}

impl Network {
    /// Creates a network without hosts. The seed determines the packet loss of its links.
    pub fn new(seed: u64) -> Self {
        let middle = Space::new().expect("stories ask whether networks can be made");
        middle.set("ip_forward", "1");
        middle.rules(MIDDLE);
        Self { middle, seed, hosts: AtomicU8::new(0) }
    }

    /// A host with an address of its own that all others reach.
    pub fn host(&self, shape: Shape) -> Host {
        let access = self.attach(shape);
        Host { space: access.space.clone(), own: access.address(), access: Some(access) }
    }

    /// A host that reaches others and that nobody reaches.
    pub fn host_behind_nat(&self, shape: Shape) -> Host {
        self.lan(shape).host()
    }

    /// A host behind a NAT that picks a new port for each destination, so that no hole can be punched.
    pub fn host_behind_symmetric_nat(&self, shape: Shape) -> Host {
        self.carrier(shape).host()
    }

    /// An empty mobile network: a symmetric NAT that forgets a UDP mapping after 30 idle seconds. Its hosts share one
    /// address and one link, and can't reach each other.
    pub fn carrier(&self, shape: Shape) -> Lan {
        self.lan(shape).into_carrier()
    }

    /// An empty LAN behind a NAT, with one link for all its hosts.
    pub fn lan(&self, shape: Shape) -> Lan {
        Lan::behind(self.attach(shape))
    }

    /// A host without a link, as in a data centre. The kernel alone carries its packets, which costs far less.
    pub fn backbone_host(&self) -> Host {
        let number = self.number();
        self.wire(number, Ipv4Addr::new(198, 18, 0, number))
    }

    /// The same with an address in 10.0.0.0/8.
    pub fn private_host(&self) -> Host {
        let number = self.number();
        self.wire(number, Ipv4Addr::new(10, 0, 0, number))
    }

    fn number(&self) -> u8 {
        let number = self.hosts.fetch_add(1, Ordering::Relaxed) + 1;
        assert!(number <= MOST_HOSTS, "a network has at most {MOST_HOSTS} hosts");
        number
    }

    /// Ties a new namespace to the middle by a link.
    fn attach(&self, shape: Shape) -> Arc<Access> {
        let (space, number) = (Space::new().expect("another namespace"), self.number());
        let (address, device) = (Ipv4Addr::new(198, 18, 0, number), format!("host{number}"));
        let seed = self.seed.wrapping_mul(1000).wrapping_add(number.into());
        let link = Link::new([(&space, DEVICE), (&self.middle, &device)], shape, seed).expect("a link");
        space.ip(&format!("addr add {address}/32 dev {DEVICE}"));
        space.ip(&format!("link set {DEVICE} txqueuelen {BACKLOG} up"));
        space.ip(&format!("route add default dev {DEVICE}"));
        self.middle.ip(&format!("link set {device} txqueuelen {BACKLOG} up"));
        self.middle.ip(&format!("route add {address}/32 dev {device}"));
        Arc::new(Access { space, device, address: AtomicU32::new(address.into()), link })
    }

    /// Ties a new namespace to the middle by a pair of virtual Ethernet devices.
    fn wire(&self, number: u8, own: Ipv4Addr) -> Host {
        let (space, device) = (Space::new().expect("another namespace"), format!("host{number}"));
        self.middle.ip(&format!("link add {device} up type veth peer name {DEVICE} netns {}", space.path()));
        self.middle.ip(&format!("addr add {GATEWAY}/32 dev {device}"));
        space.ip(&format!("addr add {own}/32 dev {DEVICE}"));
        space.ip(&format!("link set {DEVICE} up"));
        space.ip(&format!("route add default via {GATEWAY} dev {DEVICE} onlink"));
        self.middle.ip(&format!("route add {own}/32 dev {device}"));
        Host { space, own, access: None }
    }

    /// Gives a LAN another public address. Packets to the old one vanish, and its NAT forgets all connections.
    pub fn renumber(&self, lan: &Lan) {
        let Access { space, device, address, .. } = &*lan.access;
        let old = Ipv4Addr::from(address.fetch_add(1 << 8, Ordering::Relaxed));
        let new = lan.access.address();
        self.middle.ip(&format!("route replace blackhole {old}/32"));
        self.middle.ip(&format!("route add {new}/32 dev {device}"));
        space.ip(&format!("addr add {new}/32 dev {DEVICE}"));
        space.ip(&format!("addr del {old}/32 dev {DEVICE}"));
    }

    /// Keeps hosts of different groups from each other, and nobody else.
    pub fn part(&self, groups: &[&[&Host]]) {
        let mut pairs = Vec::new();
        for (at, group) in groups.iter().enumerate() {
            let others = groups.iter().enumerate().filter(|(other, _)| *other != at).flat_map(|(_, group)| *group);
            for other in others {
                pairs.extend(group.iter().map(|host| format!("{} . {}", host.address(), other.address())));
            }
        }
        let add = if pairs.is_empty() {
            String::new()
        } else {
            format!("; add element ip middle apart {{ {} }}", pairs.join(", "))
        };
        self.middle.rules(&format!("flush set ip middle apart{add}"));
    }

    /// Keeps two more hosts from each other.
    pub fn keep_apart(&self, one: &Host, other: &Host) {
        let (one, other) = (one.address(), other.address());
        self.middle.rules(&format!("add element ip middle apart {{ {one} . {other}, {other} . {one} }}"));
    }

    /// Ends all partitions. Cut links stay cut.
    pub fn join(&self) {
        self.part(&[]);
    }

    /// Drops all UDP from and to a host on its way, as some firewalls do.
    pub fn drop_udp(&self, host: &Host) {
        self.middle.rules(&format!("add element ip middle silent {{ {} }}", host.address()));
    }

    /// Lets it through again.
    pub fn pass_udp(&self, host: &Host) {
        self.middle.rules(&format!("delete element ip middle silent {{ {} }}", host.address()));
    }

    /// Drops everything from and to a host, except TCP connections to port 443.
    pub fn pass_only_https(&self, host: &Host) {
        self.drop_udp(host);
        let (rule, address) = ("add rule ip middle forward ip", host.address());
        for end in ["saddr", "daddr"] {
            let verdicts = ["tcp sport 443 accept", "tcp dport 443 accept", "drop"];
            self.middle.rules(&verdicts.map(|verdict| format!("{rule} {end} {address} {verdict}")).join("; "));
        }
    }

    /// Drops all TCP from and to a host, which leaves a node only QUIC.
    pub fn drop_tcp(&self, host: &Host) {
        self.middle.rules(&format!("add element ip middle no_tcp {{ {} }}", host.address()));
    }
}

/// A link to the middle, and the namespace at its outer end: a host, or the router of a LAN.
#[derive(Debug)]
struct Access {
    space: Space,
    /// The link's device in the middle.
    device: String,
    address: AtomicU32,
    link: Link,
}

impl Access {
    fn address(&self) -> Ipv4Addr {
        self.address.load(Ordering::Relaxed).into()
    }
}

/// A machine in a [`Network`]. It keeps its link alive; processes in it are owned by those who started them.
#[derive(Debug)]
pub struct Host {
    space: Space,
    own: Ipv4Addr,
    /// `None` on the backbone.
    access: Option<Arc<Access>>,
}

impl Host {
    /// Its network, to start a node or a client in.
    pub fn space(&self) -> &Space {
        &self.space
    }

    /// Its address as others see it.
    pub fn address(&self) -> Ipv4Addr {
        self.access.as_ref().map_or(self.own, |access| access.address())
    }

    /// Its local address, which differs behind a NAT.
    pub fn own_address(&self) -> Ipv4Addr {
        self.own
    }

    fn nat(&self) -> &Space {
        &self.access.as_ref().expect("a host behind a NAT").space
    }

    /// The line that leads to it.
    ///
    /// # Panics
    /// For a host on the backbone.
    pub fn link(&self) -> &Link {
        &self.access.as_ref().expect("the host has a link").link
    }

    /// Has the kernel limit its outgoing traffic to `kilobits` a second, which is cheaper than the link's limit.
    pub fn limit_rate(&self, kilobits: u32) {
        cable::hold_back(&self.space, kilobits);
    }
}
