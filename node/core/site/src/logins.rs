//! Requests in which a site has an authority check a log-in with an identity source.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use base::workers::TaskScope;
use base::workers::slots::WorkSlot;
use protocol::identity::NodeKey;
use protocol::io::Clock;

use crate::membership::Site;
use crate::rpc::{CallError, CallFuture};

/// The maximum size of a request or response.
pub const MAX_MESSAGE: usize = 40 * 1024;

impl Site {
    /// The other authorities, the connected ones first.
    pub async fn other_authorities(&self) -> Vec<NodeKey> {
        let roster = self.records().present();
        self.neighbours(|node| roster.administers(node)).await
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
    /// Runs a call to an authority. That continues if the client disconnects, so the slot stays taken until the
    /// response or the timeout, even if this future is dropped.
    pub async fn run<R: Send + 'static>(
        &self,
        clock: &dyn Clock,
        call: CallFuture<'static, R>,
    ) -> Result<R, CallError> {
        let (place, late) = (Arc::clone(&self.place), clock.sleep(self.patience));
        let asking = async move {
            let _slot = place;
            tokio::select! {
                reply = call => reply,
                () = late => Err(CallError::TimedOut),
            }
        };
        self.tasks.run("ask about a log-in", asking).await.unwrap_or(Err(CallError::NotAsked))
    }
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
            answered.await.map_err(|_| CallError::Dropped)
        };
        let (clock, _tasks) = (RealClock::new(), turn.tasks.clone());
        tokio::select! {
            _ = turn.run(&clock, Box::pin(exchange)) => unreachable!("nobody has answered"),
            _ = is_asked => {}
        }
        drop(turn);
        assert!(places.take(Tenant::User(1)).await.is_err());
        answer.send(()).unwrap();
        until("the place is free", || places.load().0 == 0).await;
    }
}
