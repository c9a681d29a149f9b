//! Circuits through a chain of relays; one of libp2p passes a single relay. The first frame of a stream is the rest of
//! the route. Each relay opens a stream to the next site, and copies frames both ways.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::select;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::overlay::Role;

use super::relay::may_relay;
use super::route::{MAX_MESSAGE, MAX_RELAYS, Route};
use super::stream::{MAX_WRITE, Substream, Usage};
use super::{Nat, NatRequest, REQUEST_TIME, lock};
use crate::endpoint::Circuit;
use crate::link::{Exchange, Link, Recv, Send};

/// The maximum number of chains through this site, and over its link to one neighbour. All leaves of a hub share its
/// link to another hub.
const MAX_CHAINS: usize = 512;
const MAX_CHAINS_PER_LINK: usize = 96;

/// The number of chains on a leaf's link from which it may open no more.
const MAX_CHAINS_PER_LEAF: usize = 16;

/// The silence that ends a chain. The link in it sends keep-alives, and gives up sooner.
const IDLE: Duration = Duration::from_secs(150);

/// Bytes in flight on a chain. Many chains share the window of a control link with its records.
const WINDOW: u32 = 256 * 1024;

/// The priority of a chain's streams: below that of records.
const PRIORITY: i32 = -1;

/// The chains through this site.
#[derive(Default)]
pub(super) struct Chains {
    /// Their number on the link to each neighbour.
    pub(super) open: Mutex<BTreeMap<NodeKey, usize>>,
    pub(super) written: AtomicU64,
}

/// One chain's share of the limits, released on drop.
struct ChainSlot<'a>(&'a Chains, [NodeKey; 2]);

impl Chains {
    /// `role` is that of the first end.
    fn take(&self, ends: [NodeKey; 2], role: Role) -> Option<ChainSlot<'_>> {
        let mut open = lock(&self.open);
        let limits = [if role == Role::Leaf { MAX_CHAINS_PER_LEAF } else { MAX_CHAINS_PER_LINK }, MAX_CHAINS_PER_LINK];
        let is_full = ends.iter().zip(limits).any(|(site, limit)| open.get(site).is_some_and(|count| *count >= limit));
        if ends[0] == ends[1] || is_full || open.values().sum::<usize>() >= 2 * MAX_CHAINS {
            return None;
        }
        ends.iter().for_each(|site| *open.entry(*site).or_default() += 1);
        Some(ChainSlot(self, ends))
    }
}

impl Drop for ChainSlot<'_> {
    fn drop(&mut self) {
        lock(&self.0.open).retain(|site, count| {
            *count -= usize::from(self.1.contains(site));
            *count > 0
        });
    }
}

fn circuit(streams: (Send, Recv)) -> Circuit {
    Circuit { stream: Box::new(Substream::new(streams, &Usage::default())), window: WINDOW }
}

async fn open(link: &Link, route: &[NodeKey]) -> Option<(Send, Recv)> {
    let (mut send, recv) = link.open(NatRequest::Chain.head()).await.ok()?;
    send.send(canonical::encode(&route.to_vec()).into()).await.ok()?;
    send.set_priority(PRIORITY);
    Some((send, recv))
}

impl Nat {
    /// Opens a circuit through a neighbour. A refusal on the way fails the first read.
    pub(super) async fn open_chain(&self, relay: &Link, route: &[NodeKey]) -> Option<Circuit> {
        self.within(REQUEST_TIME, open(relay, route)).await.map(circuit)
    }

    /// Answers [`NatRequest::Chain`], as a relay or as the target.
    pub(super) async fn serve_chain(&self, from: &Link, role: Role, exchange: Exchange) -> Option<()> {
        let Exchange { mut send, mut recv, .. } = exchange;
        let first = self.within(REQUEST_TIME, async { recv.next_within(MAX_MESSAGE).await.ok()? }).await?;
        let route: Route = canonical::decode(&first).ok()?;
        send.set_priority(PRIORITY);
        let Some((next, rest)) = route.split_first() else {
            self.network.endpoint()?.accept_circuit(from.remote()?, circuit((send, recv)));
            return Some(());
        };
        if route.len() > MAX_RELAYS || !may_relay(&*self.store) {
            return None;
        }
        let _slot = self.chains.take([from.peer(), *next], role)?;
        let link = self.way(*next).await?.0?;
        [from, &link].into_iter().for_each(|link| link.prepare_bulk(false));
        let (onward, back) = self.within(REQUEST_TIME, open(&link, rest)).await?;
        let (there, back) = (pin!(self.copy(recv, onward)), pin!(self.copy(back, send)));
        let (ended, other) = select(there, back).await.factor_first();
        // The other direction may still carry a close code.
        ended?;
        self.within(REQUEST_TIME, other).await
    }

    async fn copy(&self, mut from: Recv, mut to: Send) -> Option<()> {
        while let Some(frame) = self.within(IDLE, async { from.next_within(MAX_WRITE).await.ok() }).await? {
            may_relay(&*self.store).then_some(())?;
            self.chains.written.fetch_add(frame.len() as u64, Ordering::Relaxed);
            to.send(frame).await.ok()?;
        }
        to.finish().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chains_are_bounded_per_link_and_in_all() {
        // The number of different neighbours on each side, and the chains that they get.
        for (sites, role, expected) in [
            ([1, 100], Role::Leaf, MAX_CHAINS_PER_LEAF),
            ([1, 100], Role::Peer, MAX_CHAINS_PER_LINK),
            ([100, 1], Role::Leaf, MAX_CHAINS_PER_LINK),
            ([100, 100], Role::Leaf, MAX_CHAINS),
        ] {
            let chains = Chains::default();
            let ends = |number: usize| [0, 1].map(|side| NodeKey([(100 * side + number % sites[side]) as u8; 32]));
            let slots: Vec<_> = (0..2 * MAX_CHAINS).filter_map(|number| chains.take(ends(number), role)).collect();
            assert_eq!(slots.len(), expected);
            drop(slots);
            assert!(lock(&chains.open).is_empty());
        }
    }
}
