//! The exchange `positions/1`: a site reports its last record positions to an authority. An authority that removes a
//! site waits for those records, because an image whose records are still in transit would be lost unnoticed.
//!
//! Cuts leave gaps among the positions. The two sites then compare the records that remain, in the exchange `written/1`.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use mesh::link::Exchange;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::record::{Incarnation, Position, ScopeId};
use protocol::roster::Roster as _;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{MeshError, Site};

/// The head of the exchange.
pub const HEAD: &[u8] = b"positions/1";

/// The head of the exchange about the records that cuts have left.
pub const WRITTEN_HEAD: &[u8] = b"written/1";

/// The longest answer, in bytes.
const MAX_ANSWER: usize = 1024 * 1024;

/// The longest wait for the answer, and then for the records.
const WITHIN: Duration = Duration::from_secs(15);

/// The interval between counts of the records.
const AGAIN: Duration = Duration::from_secs(1);

/// For each scope, the XOR of the ids of a site's records.
type Sums = BTreeMap<ScopeId, u128>;

/// A summary of the local records of one site.
#[derive(Default)]
struct Written {
    counts: BTreeMap<Incarnation, u64>,
    sums: Sums,
}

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
        let last: Option<Vec<Position>> = self.ask_about_records(node, HEAD, None).await;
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

    async fn ask_about_records<T: Serialize + DeserializeOwned>(
        &self,
        node: NodeKey,
        head: &'static [u8],
        last: Option<&[Position]>,
    ) -> Option<T> {
        let asked = async {
            let (mut send, mut recv) = self.member()?.open(node, head).await.ok()?;
            recv.allow(2 * MAX_ANSWER as u64);
            if let Some(last) = last {
                send.send(canonical::encode(&last).into()).await.ok()?;
            }
            send.finish().await.ok()?;
            recv.next_within(MAX_ANSWER).await.ok()?
        };
        let answer = tokio::select! {
            answer = asked => answer?,
            () = self.clock.sleep(WITHIN) => return None,
        };
        canonical::decode(&answer).ok()
    }

    async fn predates_exchange(&self, node: NodeKey) -> bool {
        let site = self.shown().await.sites.into_iter().find(|site| site.node == node.to_string());
        let version = site.and_then(|site| site.status).map(|status| status.version);
        version.is_some_and(|version| version.starts_with("0.2.") || version.starts_with("0.3."))
    }

    /// Whether all records of a site up to these positions are here.
    pub(super) async fn has_records_up_to(&self, node: NodeKey, last: &[Position]) -> Result<bool, MeshError> {
        let here = self.written_up_to(node, last).await?;
        if last.iter().all(|last| here.counts.get(&last.incarnation).copied().unwrap_or_default() >= last.seq) {
            return Ok(true);
        }
        if self.window_of_cuts().await?.is_none() {
            return Ok(false);
        }
        // In a project that the site no longer reads, it neither gets cuts nor sends records.
        let theirs: Option<Sums> = self.ask_about_records(node, WRITTEN_HEAD, Some(last)).await;
        let roster = self.records.present();
        let agrees =
            |(scope, sum): (&ScopeId, &u128)| here.sums.get(scope) == Some(sum) || !roster.may_hold(&node, scope);
        Ok(theirs.is_some_and(|theirs| theirs.iter().all(agrees)))
    }

    async fn written_up_to(&self, node: NodeKey, last: &[Position]) -> Result<Written, MeshError> {
        let last: BTreeMap<_, _> = last.iter().map(|last| (last.incarnation, last.seq)).collect();
        let mut written = Written::default();
        self.each_of(node, |record| {
            let Some(Position { incarnation, seq }) = record.body().map(|body| body.position) else { return };
            if last.get(&incarnation).is_some_and(|last| seq <= *last) {
                *written.counts.entry(incarnation).or_default() += 1;
                let id = record.id().0.first_chunk().copied().map_or(0, u128::from_le_bytes);
                *written.sums.entry(record.scope()).or_default() ^= id;
            }
        })
        .await?;
        Ok(written)
    }

    /// Answers an authority that finds gaps among this site's positions.
    pub(crate) async fn report_written(&self, peer: NodeKey, exchange: Exchange) -> io::Result<()> {
        let (Exchange { mut send, mut recv, .. }, me) = (exchange, self.store.meta().author());
        if !self.is_authority_over(&peer, &me) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        recv.allow(2 * MAX_ANSWER as u64);
        let question = recv.next_within(MAX_ANSWER).await.map_err(io::Error::other)?.unwrap_or_default();
        let last: Vec<Position> = canonical::decode(&question).map_err(|_| io::ErrorKind::InvalidData)?;
        let sums = self.written_up_to(me, &last).await.map_err(io::Error::other)?.sums;
        let roster = self.records.present();
        if !sums.keys().all(|scope| roster.may_hold(&peer, scope)) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        send.send(canonical::encode(&sums).into()).await.map_err(io::Error::other)?;
        send.finish().await.map_err(io::Error::other)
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
