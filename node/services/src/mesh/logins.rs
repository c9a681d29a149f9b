//! The exchange in which a site has an authority check a log-in with an identity source. `auth::outside` knows what the
//! bytes mean. No state.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use mesh::link::Exchange;
use mesh::ports::PortFuture;
use protocol::identity::NodeKey;

use super::site::Site;

/// What the exchange begins with.
pub const HEAD: &[u8] = b"log-in/1";
/// What the exchange begins with for a step of a log-in at a provider. `registry::oidc` knows what its bytes mean.
pub const PROVIDER_HEAD: &[u8] = b"provider-log-in/1";

/// The longest question or answer.
const MAX_MESSAGE: usize = 40 * 1024;

/// Checks log-ins for other sites.
pub trait LoginChecks: Debug + Send + Sync + 'static {
    /// Answers one question.
    fn check_for(self: Arc<Self>, peer: NodeKey, question: Vec<u8>) -> PortFuture<'static, Vec<u8>>;
}

impl Site {
    /// The other authorities, the connected ones first.
    pub async fn other_authorities(&self) -> Vec<NodeKey> {
        let roster = self.records().present();
        self.neighbours(|node| roster.administers(node)).await
    }

    /// Sends a question to an authority, and waits for the answer without a time limit.
    ///
    /// # Errors
    /// What went wrong with the link. A site of version 0.2 closes the exchange.
    pub async fn ask_about_login(&self, authority: NodeKey, question: Vec<u8>) -> io::Result<Vec<u8>> {
        self.ask_under(HEAD, authority, question).await
    }

    /// The same, in the exchange with this head.
    pub(crate) async fn ask_under(&self, head: &[u8], authority: NodeKey, question: Vec<u8>) -> io::Result<Vec<u8>> {
        let member = self.member().ok_or(io::ErrorKind::NotConnected)?;
        let (mut send, mut recv) = member.open(authority, head).await?;
        recv.allow(2 * MAX_MESSAGE as u64);
        send.send(question.into()).await.map_err(io::Error::other)?;
        send.finish().await.map_err(io::Error::other)?;
        let answer = recv.next_within(MAX_MESSAGE).await.map_err(io::Error::other)?;
        Ok(answer.ok_or(io::ErrorKind::UnexpectedEof)?.to_vec())
    }
}

pub(super) async fn serve(checks: Arc<dyn LoginChecks>, peer: NodeKey, exchange: Exchange) -> io::Result<()> {
    let Exchange { mut send, mut recv, .. } = exchange;
    recv.allow(2 * MAX_MESSAGE as u64);
    let question = recv.next_within(MAX_MESSAGE).await.map_err(io::Error::other)?;
    let answer = checks.check_for(peer, question.ok_or(io::ErrorKind::UnexpectedEof)?.to_vec()).await?;
    send.send(answer.into()).await.map_err(io::Error::other)?;
    send.finish().await.map_err(io::Error::other)
}
