//! The search for a chain of relays to a site that has no neighbour in common with this one.
//!
//! A request carries a budget of requests, which each site divides among the neighbours that it asks in turn. So a search
//! is bounded in a mesh of any size, and no site keeps a routing table.

use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, Stream, StreamExt};
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::overlay::Role;
use serde::{Deserialize, Serialize};

use super::relay::may_relay;
use super::{Nat, NatRequest, REQUEST_TIME, lock};
use crate::hello::AdmittedPeer;
use crate::link::{Exchange, Link};
use crate::member::Neighbours;

/// The maximum number of relays between two sites.
pub(super) const MAX_RELAYS: usize = 6;

/// The budgets of the first search and of the second, and the timeout of the first.
const NARROW: usize = 32;
const WIDE: usize = 512;
const NARROW_TIME: Duration = Duration::from_secs(2);

/// The maximum number of neighbours that one site asks, and of leaves among them in a wide search.
const MAX_ASKED: usize = 16;
const MAX_LEAVES: usize = 2;

/// The time for which a failed search is not repeated.
const BACKOFF: Duration = Duration::from_secs(2);

/// The maximum size of a request or a route in bytes.
pub(super) const MAX_MESSAGE: usize = 2048;

/// The sites after a relay, ending with the target.
pub(super) type Route = Vec<NodeKey>;

#[derive(Debug, Serialize, Deserialize)]
struct RouteRequest {
    target: NodeKey,
    /// The requests that the receiver may cause.
    budget: usize,
    /// The relays that may follow the receiver.
    relays: usize,
    /// The key prefixes of sites that have the request already.
    asked: Vec<[u8; 8]>,
}

fn prefix(site: &NodeKey) -> [u8; 8] {
    site.0.first_chunk().copied().unwrap_or_default()
}

async fn ask(link: Link, request: Vec<u8>, target: NodeKey) -> Option<(Link, Route)> {
    let (mut send, mut recv) = link.open(NatRequest::Route.head()).await.ok()?;
    send.send(request.into()).await.ok()?;
    send.finish().await.ok()?;
    let route: Route = canonical::decode(&recv.next_within(MAX_MESSAGE).await.ok()??).ok()?;
    (route.len() <= MAX_RELAYS && route.last() == Some(&target)).then_some((link, route))
}

impl Nat {
    /// Passes a request on, and yields the routes as they arrive. The target's region and authorities are preferred.
    fn routes(
        &self,
        neighbours: Neighbours,
        request: RouteRequest,
    ) -> impl Stream<Item = (Link, Route)> + Unpin + use<> {
        let (RouteRequest { target, budget, relays, mut asked }, roster) = (request, self.store.roster());
        let (budget, region) = (budget.min(WIDE), roster.place(&target).map(|place| place.region));
        let rank = |(site, (link, role)): (NodeKey, (Link, Role))| {
            let place = roster.place(&site).filter(|place| !place.is_metered && !asked.contains(&prefix(&site)))?;
            Some(((role == Role::Leaf, Some(place.region) != region, !place.is_authority), link))
        };
        let mut next: Vec<_> = neighbours.into_iter().filter(|_| relays > 0).filter_map(rank).collect();
        next.sort_by_key(|(rank, _)| *rank);
        // A leaf may lead on to a second hub, or to its LAN.
        let leaves = if budget > NARROW { MAX_LEAVES } else { 0 };
        next.truncate((next.partition_point(|((is_leaf, ..), _)| !is_leaf) + leaves).min(MAX_ASKED).min(budget));
        asked.extend(next.iter().map(|(_, link)| prefix(&link.peer())));
        let (budget, relays) = ((budget - next.len()) / next.len().max(1), relays.min(MAX_RELAYS).saturating_sub(1));
        let request = canonical::encode(&RouteRequest { target, budget, relays, asked });
        let pending: FuturesUnordered<_> =
            next.into_iter().map(|(_, link)| ask(link, request.clone(), target).boxed()).collect();
        pending.filter_map(std::future::ready)
    }

    /// A blob link to a site along the first route that works.
    pub(in crate::member) async fn dial_routed(&self, target: NodeKey) -> Option<AdmittedPeer> {
        let endpoint = self.network.endpoint()?;
        if lock(&self.unrouted).get(&target).is_some_and(|until| self.clock.monotonic() < *until) {
            return None;
        }
        for (budget, time) in [(NARROW, NARROW_TIME), (WIDE, REQUEST_TIME)] {
            let asked = vec![prefix(&self.me), prefix(&target)];
            let request = RouteRequest { target, budget, relays: MAX_RELAYS, asked };
            let mut routes = self.routes(self.neighbours().await?, request);
            while let Some((relay, route)) = self.within(time, routes.next()).await {
                let Some(circuit) = self.open_chain(&relay, &route).await else { continue };
                match Box::pin(endpoint.dial_circuit(target, circuit)).await {
                    Ok(met) => return Some(met),
                    Err(why) => tracing::debug!(relay = ?relay.peer(), ?route, %why, "a route led to no link"),
                }
            }
        }
        let (now, mut unrouted) = (self.clock.monotonic(), lock(&self.unrouted));
        unrouted.retain(|_, until| now < *until);
        unrouted.insert(target, now + BACKOFF);
        None
    }

    /// Answers [`NatRequest::Route`].
    pub(super) async fn find_route(&self, exchange: Exchange) -> Option<()> {
        let Exchange { mut send, mut recv, .. } = exchange;
        let request: RouteRequest = canonical::decode(&recv.next_within(MAX_MESSAGE).await.ok()??).ok()?;
        self.store.roster().place(&request.target).filter(|_| may_relay(&*self.store))?;
        let neighbours = self.neighbours().await?;
        let route = if neighbours.contains_key(&request.target) {
            vec![request.target]
        } else {
            let (next, rest) = self.routes(neighbours, request).next().await?;
            [vec![next.peer()], rest].concat()
        };
        send.send(canonical::encode(&route).into()).await.ok()?;
        send.finish().await.ok()
    }
}
