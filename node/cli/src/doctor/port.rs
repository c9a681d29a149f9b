//! The check of whether the node's port is free, and of which program holds it.

use std::io;
use std::net::TcpListener;

/// The port a node would listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Port {
    /// A node can bind it.
    Free,
    /// Another program holds it. Includes its name and process ID if this user may see them.
    Taken(Option<(String, i32)>),
    /// It cannot be bound, at least by this user.
    Unusable(String),
}

/// Binds the port and releases it again.
#[must_use]
pub fn look(address: &str) -> Port {
    match TcpListener::bind(address) {
        Ok(_) => Port::Free,
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Port::Taken(holder(address)),
        Err(error) => Port::Unusable(error.to_string()),
    }
}

/// Finds the process that listens there. Only root sees other users' processes.
#[cfg(target_os = "linux")]
fn holder(address: &str) -> Option<(String, i32)> {
    use procfs::net::{TcpState, tcp, tcp6};
    use procfs::process::{FDTarget, all_processes};

    let port = address.parse::<std::net::SocketAddr>().ok()?.port();
    let sockets = tcp().into_iter().chain(tcp6()).flatten();
    let ours = sockets.filter(|one| one.state == TcpState::Listen && one.local_address.port() == port);
    let sockets: Vec<u64> = ours.map(|one| one.inode).collect();
    let is_one = |target: &FDTarget| matches!(target, FDTarget::Socket(inode) if sockets.contains(inode));
    all_processes().ok()?.flatten().find_map(|process| {
        let has_it = process.fd().ok()?.flatten().any(|open| is_one(&open.target));
        let name = process.stat().ok()?.comm;
        has_it.then_some((name, process.pid))
    })
}

#[cfg(not(target_os = "linux"))]
fn holder(_: &str) -> Option<(String, i32)> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_has_the_port_is_named() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = taken.local_addr().unwrap().to_string();
        let Port::Taken(Some((_, process))) = look(&address) else { panic!("{address} is ours") };
        assert_eq!(u32::try_from(process).unwrap(), std::process::id());
        drop(taken);
        assert_eq!(look(&address), Port::Free);
        assert!(matches!(look("192.0.2.1:1"), Port::Unusable(_)));
    }
}
