//! The exchange `positions/1`: a site reports its last record positions to an authority. An authority that removes a
//! site waits for those records, because an image whose records are still in transit would be lost unnoticed.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use mesh::link::Exchange;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::record::Position;
use protocol::roster::Roster as _;

use super::{MeshError, Site};

/// The head of the exchange.
pub const HEAD: &[u8] = b"positions/1";

/// The longest answer, in bytes.
const MAX_ANSWER: usize = 64 * 1024;

/// The longest wait for the answer, and then for the records.
const WITHIN: Duration = Duration::from_secs(15);

/// The interval between counts of the records.
const AGAIN: Duration = Duration::from_secs(1);

impl Site {
    /// Whether a peer is an authority that may act for a site.
    pub(crate) fn is_authority_over(&self, peer: &NodeKey, site: &NodeKey) -> bool {
        let trust = self.records.trust();
        self.records.present().place(peer).is_some_and(|place| place.is_authority)
            || trust.lasting(peer).is_some_and(|grant| trust.is_above(&grant, site))
    }

    /// Whether a site answers, and all that it has written so far arrives here in time. A site of version 0.3 or older
    /// only has to answer.
    ///
    /// # Errors
    /// Faults of the store.
    pub async fn await_records_of(&self, node: NodeKey) -> Result<bool, MeshError> {
        if self.ping(&node.to_string()).await.is_err() {
            return Ok(false);
        }
        let last = tokio::select! {
            last = self.ask_positions(node) => last,
            () = self.clock.sleep(WITHIN) => None,
        };
        let end = self.clock.monotonic() + WITHIN;
        loop {
            let is_here = match &last {
                Some(last) => self.has_records_up_to(node, last).await?,
                None => self.predates_exchange(node).await,
            };
            if is_here || self.clock.monotonic() >= end {
                return Ok(is_here);
            }
            self.clock.sleep(AGAIN).await;
        }
    }

    async fn ask_positions(&self, node: NodeKey) -> Option<Vec<Position>> {
        let (send, mut recv) = self.member()?.open(node, HEAD).await.ok()?;
        recv.allow(2 * MAX_ANSWER as u64);
        send.finish().await.ok()?;
        canonical::decode(&recv.next_within(MAX_ANSWER).await.ok()??).ok()
    }

    async fn predates_exchange(&self, node: NodeKey) -> bool {
        let site = self.shown().await.sites.into_iter().find(|site| site.node == node.to_string());
        let version = site.and_then(|site| site.status).map(|status| status.version);
        version.is_some_and(|version| version.starts_with("0.2.") || version.starts_with("0.3."))
    }

    /// Positions have no gaps, so all records are here if their number is the last position.
    async fn has_records_up_to(&self, node: NodeKey, last: &[Position]) -> Result<bool, MeshError> {
        let mut open: BTreeMap<_, _> = last.iter().map(|last| (last.incarnation, (last.seq, 0))).collect();
        self.each_of(node, |record| {
            if let Some(body) = record.body()
                && let Some((last, count)) = open.get_mut(&body.position.incarnation)
            {
                *count += u64::from(body.position.seq <= *last);
            }
        })
        .await?;
        Ok(open.values().all(|(last, count)| count >= last))
    }

    /// Answers an authority.
    pub(crate) async fn report_positions(&self, peer: NodeKey, exchange: Exchange) -> io::Result<()> {
        let (Exchange { mut send, recv: _open, .. }, me) = (exchange, self.store.meta().author());
        if !self.is_authority_over(&peer, &me) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let last = self.places_of(me).await.map_err(io::Error::other)?;
        send.send(canonical::encode(&last).into()).await.map_err(io::Error::other)?;
        send.finish().await.map_err(io::Error::other)
    }
}
