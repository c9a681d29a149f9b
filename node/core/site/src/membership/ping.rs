//! The round-trip time to a site, measured by an echo over an existing or new connection.

use std::io;
use std::time::Duration;

use api_types::sites::SitePing;
use mesh::link::LinkTransport;

use super::{MeshError, Site};
use crate::rpc::{CallError, Callers, Message, PeerProtocol, Responder, Route};

pub(super) const PING: PeerProtocol<Vec<u8>, Vec<u8>> = PeerProtocol {
    head: "ping/1",
    callers: Callers::Members,
    request: Message::raw(MAX_SAID),
    reply: Message::raw(MAX_SAID),
    route: Route::Separate,
    timeout: Duration::from_secs(15),
};

/// The number of probes.
const TIMES: u8 = 3;

/// The most bytes echoed.
const MAX_SAID: usize = 64;

/// The name of a link's transport.
pub(super) const fn word(path: LinkTransport) -> &'static str {
    match path {
        LinkTransport::Quic => "quic",
        LinkTransport::Tcp => "tcp",
        LinkTransport::Relay => "relay",
        LinkTransport::Memory => "memory",
    }
}

impl Site {
    /// Pings a site.
    pub async fn ping(&self, site: &str) -> Result<SitePing, MeshError> {
        self.running()?;
        let node = self.node_of(&self.records.trust(), site)?;
        let asked = async {
            let link = self.link_to(node.into(), PING.route).await?;
            let mut call = self.open_call(&PING, &link).await?;
            let mut microseconds = Vec::new();
            for number in 0..TIMES {
                let start = self.clock.monotonic();
                call.send(&vec![number], false).await?;
                if call.reply().await? != [number] {
                    return Err(CallError::Malformed);
                }
                let took = self.clock.monotonic().saturating_sub(start);
                microseconds.push(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
            }
            Ok(SitePing { site: site.into(), path: word(link.path()).into(), remote: link.remote(), microseconds })
        };
        let outcome = self.clock.within(PING.timeout, asked).await.unwrap_or(Err(CallError::TimedOut));
        outcome.map_err(|why| MeshError::Unreached(format!("{site:?} was not reached: {why}")))
    }
}

/// Echoes a peer's frames.
pub(super) async fn echo(first: Vec<u8>, mut responder: Responder<Vec<u8>>) -> io::Result<()> {
    responder.send(&first).await?;
    while let Some(frame) = responder.exchange.recv.next_within(MAX_SAID).await.map_err(io::Error::other)? {
        responder.send(&frame.into()).await?;
    }
    responder.finish(Vec::new()).await
}
