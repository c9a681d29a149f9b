//! The bytes of a TCP connection that the other machine has not acknowledged. State: which socket is watched.
//!
//! The ioctl `SIOCOUTQ` needs `unsafe` code, so the same number is read from the kernel's table of sockets.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::sync::Arc;

use super::{Connecting, Network, Resolving};
use crate::cost::Mutex;

/// A network that watches the last connection made through it.
#[derive(Debug)]
pub struct SendQueue {
    network: Arc<dyn Network>,
    /// The table that lists the socket, and its inode.
    socket: Mutex<Option<(&'static str, String)>>,
}

impl SendQueue {
    /// Connects through `network`.
    #[must_use]
    pub fn watching(network: Arc<dyn Network>) -> Self {
        Self { network, socket: Mutex::default() }
    }

    /// The unacknowledged bytes: 0 without a connection or without `/proc`. `None`: the socket is not listed, as after a
    /// reset. This blocks while the table is read.
    #[must_use]
    pub fn unacknowledged(&self) -> Option<u64> {
        let socket = self.socket.lock().clone();
        let Some((table, inode)) = socket else { return Some(0) };
        let Ok(table) = File::open(table) else { return Some(0) };
        BufReader::new(table).lines().map_while(Result::ok).find_map(|row| {
            // The fifth column is `tx_queue:rx_queue`, and the tenth the inode.
            let mut columns = row.split_ascii_whitespace();
            let (queued, _) = columns.nth(4)?.split_once(':')?;
            u64::from_str_radix(queued, 16).ok().filter(|_| columns.nth(4) == Some(&inode))
        })
    }
}

impl Network for SendQueue {
    fn resolve<'a>(&'a self, name: &'a str) -> Resolving<'a> {
        self.network.resolve(name)
    }

    fn connect(&self, to: SocketAddr) -> Connecting<'_> {
        Box::pin(async move {
            let stream = self.network.connect(to).await?;
            let table = if stream.local_addr()?.is_ipv4() { "/proc/self/net/tcp" } else { "/proc/self/net/tcp6" };
            let inode = rustix::fs::fstat(&stream)?.st_ino.to_string();
            *self.socket.lock() = Some((table, inode));
            Ok(stream)
        })
    }
}
