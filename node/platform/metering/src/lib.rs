//! The IP bytes that the sockets of this process send and receive, both directions together, as a carrier bills them.
//!
//! Datagrams and TCP's payload are exact. TCP's headers and acknowledgements, and name lookups, are estimated: the kernel
//! and the resolver handle them. The counters belong to the process, as the uplink does, and only grow.

mod lan;
mod tcp;

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use process_local::ProcessLocal;

pub use lan::set_lan_sites;
pub use tcp::{CountedStream, SITE_SEGMENT, dial};

/// The counter to which bytes go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    /// Other sites beyond the uplink.
    Sites,
    /// The part of `Sites` that is content for a waiting client.
    Pull,
    /// The part of `Sites` that is content moved in the background.
    Replication,
    /// Upstream registries and other servers.
    Servers,
    /// Clients beyond the uplink.
    Clients,
    /// Name lookups.
    Dns,
    /// Sites and servers on this side of the uplink.
    Lan,
}

/// Bytes, indexed by [`Counter`].
pub type Counts = [u64; COUNTERS];

const COUNTERS: usize = Counter::Lan as usize + 1;

static COUNTS: ProcessLocal<[AtomicU64; COUNTERS]> = ProcessLocal::new(Default::default);
static TAKEN: ProcessLocal<[AtomicU64; COUNTERS]> = ProcessLocal::new(Default::default);

const UDP_HEADER: usize = 8;

impl Counter {
    /// Adds bytes.
    pub fn add(self, bytes: u64) {
        COUNTS[self as usize].fetch_add(bytes, Ordering::Relaxed);
    }
}

/// The bytes since the process started.
#[must_use]
pub fn counts() -> Counts {
    COUNTS.each_ref().map(|count| count.load(Ordering::Relaxed))
}

/// The bytes that no earlier call has returned.
#[must_use]
pub fn take() -> Counts {
    let now = counts();
    std::array::from_fn(|at| now[at].saturating_sub(TAKEN[at].fetch_max(now[at], Ordering::Relaxed)))
}

/// The bytes that crossed the uplink.
#[must_use]
pub fn on_uplink(counts: &Counts) -> u64 {
    [Counter::Sites, Counter::Servers, Counter::Clients, Counter::Dns].iter().map(|it| counts[*it as usize]).sum()
}

/// Counts a lookup as one question for IPv4 and one for IPv6, although a cache on the way may answer them.
pub fn count_lookup(name: &str, found: &[IpAddr]) {
    // The headers of IP, UDP and DNS, the name's two length bytes, and its type and class.
    let question = 20 + UDP_HEADER + 12 + name.len() + 2 + 4;
    if name.parse::<IpAddr>().is_err() && !found.iter().any(IpAddr::is_loopback) {
        let records: usize = found.iter().map(|address| if address.is_ipv4() { 16 } else { 28 }).sum();
        // An answer repeats its question, and a question without one is sent again.
        Counter::Dns.add((4 * question + records) as u64);
    }
}

/// The counter and the header sizes for one remote address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meter {
    counter: Counter,
    remote: IpAddr,
}

impl Meter {
    /// The meter for another site.
    #[must_use]
    pub const fn site(remote: IpAddr) -> Self {
        Self { counter: Counter::Sites, remote: remote.to_canonical() }
    }

    /// The meter for a server that has been contacted.
    #[must_use]
    pub fn server(remote: IpAddr) -> Self {
        let remote = remote.to_canonical();
        Self { counter: if lan::is_on_link(remote) { Counter::Lan } else { Counter::Servers }, remote }
    }

    /// The meter for a server behind a proxy, which passes the bytes on wherever it stands.
    #[must_use]
    pub const fn proxied(proxy: IpAddr) -> Self {
        Self { counter: Counter::Servers, remote: proxy.to_canonical() }
    }

    /// The meter for a client of the listener at `local`; `None` for a client on the LAN.
    #[must_use]
    pub fn client(remote: IpAddr, local: IpAddr) -> Option<Self> {
        let remote = remote.to_canonical();
        (!lan::is_local_client(remote, local)).then_some(Self { counter: Counter::Clients, remote })
    }

    /// Counts UDP datagrams with so much payload in all.
    pub fn datagrams(self, count: usize, payload: usize) {
        self.add(payload + count * (self.ip_header() + UDP_HEADER));
    }

    const fn ip_header(self) -> usize {
        if self.remote.is_ipv4() { 20 } else { 40 }
    }

    fn add(self, bytes: usize) {
        // A site is known to be on the LAN only after its hello, and its labels may change.
        let is_lan = self.counter == Counter::Sites && lan::is_lan_site(self.remote);
        if is_lan { Counter::Lan } else { self.counter }.add(bytes as u64);
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    fn assert_taken(counter: Counter, bytes: u64, what: &str) {
        let mut expected = Counts::default();
        expected[counter as usize] = bytes;
        assert_eq!(take(), expected, "{what}");
    }

    /// One test, because the counters belong to the process.
    #[tokio::test]
    async fn bytes_reach_their_counter_once_and_with_headers() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        set_lan_sites([ip("192.0.2.9")]);
        for (remote, counter, bytes) in [
            ("192.0.2.1", Counter::Sites, 156),
            ("::ffff:192.0.2.1", Counter::Sites, 156),
            ("2001:db8::1", Counter::Sites, 196),
            ("10.8.0.1", Counter::Sites, 156),
            ("::ffff:192.0.2.9", Counter::Lan, 156),
            ("127.0.0.1", Counter::Lan, 156),
        ] {
            Meter::site(ip(remote)).datagrams(2, 100);
            assert_taken(counter, bytes, remote);
        }
        for (name, found, bytes) in [("a.org", "192.0.2.1", 220), ("localhost", "::1", 0), ("10.0.0.1", "10.0.0.1", 0)]
        {
            count_lookup(name, &[ip(found)]);
            assert_taken(Counter::Dns, bytes, name);
        }
        for (outcome, bytes) in
            [(Ok(()), 328), (Err(ErrorKind::ConnectionRefused), 100), (Err(ErrorKind::NetworkUnreachable), 0)]
        {
            drop(dial(Meter::site, ip("192.0.2.1"), async { Ok(outcome?) }).await);
            assert_taken(Counter::Sites, bytes, "a dial");
        }
        let (near, mut far) = tokio::io::duplex(64);
        let mut near = CountedStream::new(near, Meter::proxied(ip("127.0.0.1")));
        near.write_all(&[0; 10]).await.unwrap();
        far.write_all(&[0; 20]).await.unwrap();
        drop(far);
        near.read_to_end(&mut Vec::new()).await.unwrap();
        assert_taken(Counter::Servers, 30 + 2 * (52 + 39), "a request and its response");
    }
}
