//! The round-trip time to a site, measured by an echo over an existing or new connection.

use std::time::Duration;

use api_types::sites::SitePing;
use mesh::link::{Exchange, LinkTransport, StreamError};

use super::{MeshError, Site};

/// The head of the exchange.
pub const HEAD: &[u8] = b"ping/1";

/// The number of probes.
const TIMES: u8 = 3;

/// The overall timeout.
const WITHIN: Duration = Duration::from_secs(15);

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
        let member = self.running()?;
        let node = self.node_of(&self.records.trust(), site)?;
        let asked = async {
            let link = member.link(node).await.map_err(|why| why.to_string())?;
            let (mut send, mut recv) = link.open(HEAD).await.map_err(|why| why.to_string())?;
            recv.allow(4 * MAX_SAID as u64);
            let mut microseconds = Vec::new();
            for number in 0..TIMES {
                let start = self.clock.monotonic();
                send.send(vec![number].into()).await.map_err(|why| why.to_string())?;
                let said = recv.next_within(MAX_SAID).await.map_err(|why| why.to_string())?;
                if said.as_deref() != Some(&[number]) {
                    return Err("the reply does not match the ping".to_owned());
                }
                let took = self.clock.monotonic().saturating_sub(start);
                microseconds.push(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
            }
            Ok(SitePing { site: site.into(), path: word(link.path()).into(), remote: link.remote(), microseconds })
        };
        let outcome = tokio::select! {
            outcome = asked => outcome,
            () = self.clock.sleep(WITHIN) => Err("it did not answer in time".into()),
        };
        outcome.map_err(|why| MeshError::Unreached(format!("{site:?} was not reached: {why}")))
    }
}

/// Echoes a peer's frames.
///
/// # Errors
/// A failure of the link.
pub(crate) async fn answer(exchange: Exchange) -> Result<(), StreamError> {
    let Exchange { mut send, mut recv, .. } = exchange;
    recv.allow(4 * MAX_SAID as u64);
    while let Some(frame) = recv.next_within(MAX_SAID).await? {
        send.send(frame).await?;
    }
    send.finish().await
}
