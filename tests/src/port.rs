//! Port allocation for tests, with a process-wide cursor into the range.
//!
//! The ports lie below the ephemeral range (from 32768 on Linux). An ephemeral port may be free when a test checks it,
//! and be the local end of another connection by the time its node binds it.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process;
use std::sync::atomic::{AtomicU32, Ordering};

const FIRST: u32 = 20_000;
const COUNT: u32 = 12_000;

/// A port on loopback that is free for TCP and UDP, and that no other test is given while this process lives.
pub fn free() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Test programs that run side by side begin at different places.
    let begin = process::id().wrapping_mul(997);
    (0..COUNT)
        .map(|_| FIRST + begin.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) % COUNT)
        .filter_map(|port| u16::try_from(port).ok())
        // A simulation shares its ports with no other process.
        .find(|port| (crate::simulator::installed().is_some() || reserve(*port)) && is_free(*port))
        .expect("a free port")
}

/// Takes an abstract socket's name, which the kernel frees when the process ends.
fn reserve(port: u16) -> bool {
    let name = SocketAddr::from_abstract_name(format!("portolan-test-port-{port}"));
    name.and_then(|name| UnixDatagram::bind_addr(&name)).map(std::mem::forget).is_ok()
}

fn is_free(port: u16) -> bool {
    let at = (Ipv4Addr::LOCALHOST, port);
    TcpListener::bind(at).is_ok() && UdpSocket::bind(at).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_port_is_given_twice_nor_while_it_is_taken() {
        let given: Vec<u16> = (0..50).map(|_| free()).collect();
        let mut distinct = given.clone();
        distinct.sort_unstable();
        distinct.dedup();
        assert_eq!(distinct.len(), given.len());
        assert!(!reserve(given[0]));
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, given[0])).unwrap();
        assert!(!is_free(taken.local_addr().unwrap().port()));
    }
}
