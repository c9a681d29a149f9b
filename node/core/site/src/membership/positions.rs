//! The exchange `positions/1`: a site reports its last record positions to an authority. An authority that removes a
//! site waits for those records, because an image whose records are still in transit would be lost unnoticed.
//!
//! Cuts leave gaps among the positions. The two sites then compare the records that remain, in the exchange `written/1`.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::record::{Incarnation, Position, ScopeId};
use protocol::roster::Roster as _;

use super::{MeshError, Site};
use crate::rpc::{Callers, Message, PeerProtocol, Route};

pub(super) const POSITIONS: PeerProtocol<(), Vec<Position>> = PeerProtocol {
    head: "positions/1",
    callers: Callers::Authorities,
    request: Message::NONE,
    reply: Message::canonical(MAX_MESSAGE),
    route: Route::Separate,
    timeout: WITHIN,
};

pub(super) const WRITTEN: PeerProtocol<Vec<Position>, Sums> = PeerProtocol {
    head: "written/1",
    callers: Callers::Authorities,
    request: Message::canonical(MAX_MESSAGE),
    reply: Message::canonical(MAX_MESSAGE),
    route: Route::Separate,
    timeout: WITHIN,
};

const MAX_MESSAGE: usize = 256 * 1024;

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

    /// Whether a site answers, and all that it has written so far arrives here in time.
    ///
    /// # Errors
    /// Faults of the store.
    pub async fn await_records_of(&self, node: NodeKey) -> Result<bool, MeshError> {
        if self.ping(&node.to_string()).await.is_err() {
            return Ok(false);
        }
        let Ok(last) = self.call(&POSITIONS, node, &()).await else { return Ok(false) };
        let end = self.clock.monotonic() + WITHIN;
        loop {
            let is_here = self.has_records_up_to(node, &last).await?;
            if is_here || self.clock.monotonic() >= end {
                return Ok(is_here);
            }
            self.clock.sleep(AGAIN).await;
        }
    }

    /// Whether all records of a site up to these positions are here.
    pub(super) async fn has_records_up_to(&self, node: NodeKey, last: &[Position]) -> Result<bool, MeshError> {
        let here = self.written_up_to(node, last).await?;
        if last.iter().all(|last| here.counts.get(&last.incarnation).copied().unwrap_or_default() >= last.seq) {
            return Ok(true);
        }
        if self.window_of_cuts()?.is_none() {
            return Ok(false);
        }
        // In a project that the site no longer reads, it neither gets cuts nor sends records.
        let theirs = self.call(&WRITTEN, node, &last.to_vec()).await.ok();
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
    pub(super) async fn report_written(self: Arc<Self>, peer: NodeKey, last: Vec<Position>) -> io::Result<Sums> {
        let sums = self.written_up_to(self.store.meta().author(), &last).await.map_err(io::Error::other)?.sums;
        let roster = self.records.present();
        if !sums.keys().all(|scope| roster.may_hold(&peer, scope)) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        Ok(sums)
    }

    pub(super) fn report_positions(self: Arc<Self>) -> io::Result<Vec<Position>> {
        self.places_of(self.store.meta().author()).map_err(io::Error::other)
    }
}
