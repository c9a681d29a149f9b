//! The I/O trait for name resolution and connections.
//!
//! The two are separate, so that a caller can check an address and then connect to exactly that address.

use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;

use tokio::net::TcpStream;

/// A pending name lookup.
pub type Resolving<'a> = Pin<Box<dyn Future<Output = io::Result<Vec<IpAddr>>> + Send + 'a>>;

/// A pending connection.
pub type Connecting<'a> = Pin<Box<dyn Future<Output = io::Result<TcpStream>> + Send + 'a>>;

/// The network a node is in.
pub trait Network: Debug + Send + Sync + 'static {
    /// Resolves a name to its addresses, best first.
    ///
    /// # Errors
    /// Any error of the system's resolver.
    fn resolve<'a>(&'a self, name: &'a str) -> Resolving<'a>;

    /// Connects to exactly this address.
    ///
    /// # Errors
    /// Any error of the operating system.
    fn connect(&self, to: SocketAddr) -> Connecting<'_>;
}

/// Returns a UDP socket connected to this address.
///
/// # Errors
/// Any error of the operating system.
pub async fn datagrams_to(to: SocketAddr) -> io::Result<tokio::net::UdpSocket> {
    let any = if to.is_ipv4() { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    let socket = tokio::net::UdpSocket::bind((any, 0)).await?;
    socket.connect(to).await?;
    Ok(socket)
}

/// Returns the addresses of a host, which is a name or an address, for the crate `dialler`.
///
/// # Errors
/// That of the lookup.
pub async fn socket_addresses(network: &dyn Network, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let found = match host.trim_matches(['[', ']']).parse() {
        Ok(address) => vec![address],
        Err(_) => network.resolve(host).await?,
    };
    Ok(found.into_iter().map(|address| SocketAddr::new(address, port)).collect())
}

/// A lookup, which is counted when it ends or is given up.
struct Lookup<'a> {
    name: &'a str,
    found: Vec<IpAddr>,
}

impl Drop for Lookup<'_> {
    fn drop(&mut self) {
        metering::count_lookup(self.name, &self.found);
    }
}

/// This machine's network, with the system's resolver.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealNetwork;

impl Network for RealNetwork {
    fn resolve<'a>(&'a self, name: &'a str) -> Resolving<'a> {
        Box::pin(async move {
            let mut lookup = Lookup { name, found: Vec::new() };
            lookup.found = match tokio::net::lookup_host((name, 0)).await {
                Ok(found) => found.map(|found| found.ip()).collect(),
                Err(error) if cfg!(target_env = "musl") => super::name_service::lookup(name).await.ok_or(error)?,
                Err(error) => return Err(error),
            };
            Ok(lookup.found.clone())
        })
    }

    fn connect(&self, to: SocketAddr) -> Connecting<'_> {
        Box::pin(async move {
            let stream = metering::dial(metering::Meter::server, to.ip(), TcpStream::connect(to)).await?;
            // Requests are one small write each.
            stream.set_nodelay(true)?;
            Ok(stream)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn this_machine_is_found_by_name_and_reached_by_address() {
        let here = RealNetwork.resolve("localhost").await.unwrap();
        assert!(!here.is_empty() && here.iter().all(IpAddr::is_loopback));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = RealNetwork.connect(listener.local_addr().unwrap()).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), listener.local_addr().unwrap());
    }
}
