//! One request to many sites.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use protocol::identity::NodeKey;
use protocol::io::Clock;

use super::{CallError, CallFuture};

/// The limits of a round of calls.
#[derive(Clone, Copy, Debug)]
pub struct FanOut {
    /// The most calls in flight.
    pub concurrency: usize,
    /// The time after which no further call starts.
    pub round: Duration,
}

/// The outcome for every site of a round, so that silence can't be taken for a "no".
pub type Responses<T> = BTreeMap<NodeKey, Result<T, CallError>>;

impl FanOut {
    /// Calls the sites in their order. Those that the round does not get to have [`CallError::NotAsked`].
    pub fn call_many<'a, T: Send + 'a>(
        self,
        clock: &'a dyn Clock,
        sites: Vec<NodeKey>,
        mut call: impl FnMut(NodeKey) -> CallFuture<'a, T> + Send + 'a,
    ) -> BoxFuture<'a, Responses<T>> {
        Box::pin(async move {
            let (start, mut waiting) = (clock.monotonic(), sites.into_iter());
            let (mut running, mut responses) = (FuturesUnordered::new(), BTreeMap::new());
            loop {
                while running.len() < self.concurrency
                    && clock.monotonic().saturating_sub(start) < self.round
                    && let Some(site) = waiting.next()
                {
                    running.push(call(site).map(move |response| (site, response)));
                }
                let Some((site, response)) = running.next().await else { break };
                responses.insert(site, response);
            }
            responses.extend(waiting.map(|site| (site, Err(CallError::NotAsked))));
            responses
        })
    }
}

#[cfg(test)]
mod tests {
    use base::os::stepped::Stepped;

    use super::*;

    #[tokio::test]
    async fn every_site_has_an_outcome() {
        let (clock, second) = (Stepped::default(), Duration::from_secs(1));
        let sites = (0..4).map(|number| NodeKey([number; 32])).collect();
        let round = FanOut { concurrency: 1, round: 3 * second }.call_many(&clock, sites, |NodeKey([number, ..])| {
            clock.step(second);
            Box::pin(async move { if number == 1 { Err(CallError::TimedOut) } else { Ok(number) } })
        });
        let outcomes = Vec::from_iter(round.await.into_values());
        assert!(matches!(outcomes[..], [Ok(0), Err(CallError::TimedOut), Ok(2), Err(CallError::NotAsked)]));
    }
}
