//! The exchange in which a site has an authority check a log-in with an identity source. `auth::outside` knows what the
//! bytes mean.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::workers::TaskScope;
use base::workers::slots::WorkSlot;
use mesh::link::Exchange;
use mesh::ports::PortFuture;
use protocol::identity::NodeKey;
use protocol::io::Clock;

use crate::membership::Site;

/// The head of the exchange.
pub const HEAD: &[u8] = b"log-in/1";
/// The head of the exchange for a step of a log-in at a provider. `registry::oidc` defines its payload.
pub const PROVIDER_HEAD: &[u8] = b"provider-log-in/1";

/// The maximum size of a request or response.
const MAX_MESSAGE: usize = 40 * 1024;

/// Checks log-ins for other sites.
pub trait LoginChecks: Debug + Send + Sync + 'static {
    /// Handles one request.
    fn check_for(self: Arc<Self>, peer: NodeKey, question: Vec<u8>) -> PortFuture<'static, Vec<u8>>;
}

impl Site {
    /// The other authorities, the connected ones first.
    pub async fn other_authorities(&self) -> Vec<NodeKey> {
        let roster = self.records().present();
        self.neighbours(|node| roster.administers(node)).await
    }

    /// Sends a request to an authority in the exchange with this head. The authority continues if the client
    /// disconnects, so the client's slot stays taken until the response or the turn's timeout.
    ///
    /// # Errors
    /// A failure of the link. A site of version 0.2 closes the exchange.
    pub async fn ask_about_login(
        &self,
        (authority, head): (NodeKey, &'static [u8]),
        question: Vec<u8>,
        turn: &LoginTurn,
    ) -> io::Result<Vec<u8>> {
        let member = Arc::clone(self.member().ok_or(io::ErrorKind::NotConnected)?);
        let exchange = async move {
            let (mut send, mut recv) = member.open(authority, head).await?;
            recv.allow(2 * MAX_MESSAGE as u64);
            send.send(question.into()).await.map_err(io::Error::other)?;
            send.finish().await.map_err(io::Error::other)?;
            let answer = recv.next_within(MAX_MESSAGE).await.map_err(io::Error::other)?;
            Ok(answer.ok_or(io::ErrorKind::UnexpectedEof)?.to_vec())
        };
        turn.outlasting(&**self.clock(), exchange).await
    }
}

/// A client's slot for requests to authorities.
#[derive(Debug)]
pub struct LoginTurn {
    /// The slot, held until the request has ended.
    pub place: Arc<WorkSlot>,
    /// The scope that owns the request.
    pub tasks: TaskScope,
    /// The timeout for one authority.
    pub patience: Duration,
}

impl LoginTurn {
    /// Runs an exchange that holds the slot, even if this future is dropped.
    async fn outlasting(
        &self,
        clock: &dyn Clock,
        exchange: impl Future<Output = io::Result<Vec<u8>>> + Send + 'static,
    ) -> io::Result<Vec<u8>> {
        let (place, late) = (Arc::clone(&self.place), clock.sleep(self.patience));
        let asking = async move {
            let _slot = place;
            tokio::select! {
                answer = exchange => answer,
                () = late => Err(io::ErrorKind::TimedOut.into()),
            }
        };
        self.tasks.run("ask about a log-in", asking).await.map_err(io::Error::other)?
    }
}

/// Answers one exchange of a peer.
pub async fn serve(checks: Arc<dyn LoginChecks>, peer: NodeKey, exchange: Exchange) -> io::Result<()> {
    let Exchange { mut send, mut recv, .. } = exchange;
    recv.allow(2 * MAX_MESSAGE as u64);
    let question = recv.next_within(MAX_MESSAGE).await.map_err(io::Error::other)?;
    let answer = checks.check_for(peer, question.ok_or(io::ErrorKind::UnexpectedEof)?.to_vec()).await?;
    send.send(answer.into()).await.map_err(io::Error::other)?;
    send.finish().await.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {

    use base::os::RealClock;
    use base::os::until::until;
    use base::workers::slots::{Tenant, WorkLimits, WorkSlots};

    use super::*;

    #[tokio::test]
    async fn a_client_that_hangs_up_keeps_its_place_until_the_authority_answers() {
        let places = WorkSlots::new(WorkLimits { slots: 1, slots_each: 1, waiting: 0, waiting_each: 0 });
        let slot = Arc::new(places.take(Tenant::User(1)).await.unwrap());
        let turn = LoginTurn { place: slot, tasks: TaskScope::new(), patience: Duration::from_secs(3600) };
        let ((asked, is_asked), (answer, answered)) =
            (tokio::sync::oneshot::channel(), tokio::sync::oneshot::channel());
        let exchange = async move {
            asked.send(()).unwrap();
            answered.await.map_err(io::Error::other)
        };
        let (clock, _tasks) = (RealClock::new(), turn.tasks.clone());
        tokio::select! {
            _ = turn.outlasting(&clock, exchange) => unreachable!("nobody has answered"),
            _ = is_asked => {}
        }
        drop(turn);
        assert!(places.take(Tenant::User(1)).await.is_err());
        answer.send(Vec::new()).unwrap();
        until("the place is free", || places.load().0 == 0).await;
    }
}
