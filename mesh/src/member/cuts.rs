//! The member's part in cuts ([`protocol::cut`]): it takes them last, follows removals, and compares trust with authorities.
//!
//! A cut drops the old version of a tag, so it may join the set only after the new one. The sender holds its cuts back if
//! it left a record of the scope out, and the receiver discards them if it refused one.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::record::{Record, RecordId, ScopeId, StoredRecord, UnverifiedRecord};
use protocol::roster::Roster;
use protocol::site::AuthorAccount;
use tokio::sync::{mpsc, oneshot};

use super::actor::Actor;
use super::{Command, Event, MeshMember, Which, record_ingest, wire};
use crate::link::Exchange;
use crate::ports::{PortFuture, RecordInfo};

/// The timeout for a comparison of trust, including the dial.
const COMPARE_TIME: Duration = Duration::from_secs(10);

/// The most stale records that change the index at once, and that are loaded at once.
const REFRESHED: usize = 8192;
const LOADED: usize = 256;

type Parcel = (UnverifiedRecord, Option<Vec<u8>>);

/// Whether a peer that declines the records of this full account gets no cuts. The account of a revoked site stays full,
/// but what it lacks is void.
pub(super) fn holds_cuts_back(account: &AuthorAccount, roster: &dyn Roster) -> bool {
    !account.bears_on_trust && roster.place(&account.author).is_some()
}

/// The outcomes of the frames of records that one reconciliation has received.
#[derive(Debug, Default)]
pub(super) struct Receipts {
    pending: VecDeque<(ScopeId, oneshot::Receiver<bool>)>,
    /// The scopes of which a record was refused, by their first two bytes, which bounds the set.
    refused: BTreeSet<[u8; 2]>,
}

impl Receipts {
    /// Returns the channel for the outcome of a frame.
    pub(super) async fn request(&mut self, parcels: &[Parcel]) -> Option<oneshot::Sender<bool>> {
        self.collect(record_ingest::QUEUE).await;
        let (receipt, outcome) = oneshot::channel();
        self.pending.push_back((parcels.first()?.0.scope(), outcome));
        Some(receipt)
    }

    /// Waits until at most `left` frames are not stored yet.
    pub(super) async fn collect(&mut self, left: usize) {
        while self.pending.len() > left
            && let Some((ScopeId([a, b, ..]), outcome)) = self.pending.pop_front()
        {
            if outcome.await != Ok(true) {
                self.refused.insert([a, b]);
            }
        }
    }

    /// Whether the cuts in a frame may join the set.
    pub(super) async fn allow_cuts(&mut self, which: Which, parcels: &[Parcel], events: &mpsc::Sender<Event>) -> bool {
        let Some(scope) = parcels.first().map(|(parcel, _)| parcel.scope()) else { return false };
        self.collect(0).await;
        let (reply, answer) = oneshot::channel();
        parcels.iter().all(|(parcel, _)| parcel.scope() == scope)
            && !self.refused.contains(&scope.0[..2])
            && events.send(Event::MeetCuts(which, scope, reply)).await.is_ok()
            && answer.await == Ok(true)
    }
}

impl Actor {
    /// Plans reconciliations with the neighbours that may hold a new cut, since it is not broadcast.
    pub(super) fn offer_cut(&mut self, scope: &ScopeId, now: Duration) {
        let is_unmetered = |site: &NodeKey| self.roster.place(site).is_some_and(|place| !place.is_metered);
        let wants = |peer: &NodeKey| is_unmetered(&self.me) && is_unmetered(peer) && self.roster.may_hold(peer, scope);
        for peer in self.site.neighbours().filter(wants).collect::<Vec<_>>() {
            self.site.reconcile_soon(peer, now);
        }
    }

    /// Asks the store about some stale records. It answers with [`Event::Refreshed`].
    pub(super) fn read_stale(&mut self) {
        let ids: Vec<RecordId> = std::iter::from_fn(|| self.stale.pop_first()).take(REFRESHED).collect();
        self.is_refresh_due = !self.stale.is_empty();
        let carrier = self.carrier.clone();
        self.carrier.tasks.spawn("records that cuts moved", async move {
            let (mut present, mut absent) = (Vec::new(), BTreeSet::new());
            for some in ids.chunks(LOADED) {
                let Ok(sheets) = carrier.store.sheets(some.to_vec()).await else {
                    carrier.clock.sleep(Duration::from_secs(1)).await;
                    drop(carrier.events.send(Event::Stale(ids)).await);
                    break;
                };
                absent.extend(some.iter().copied());
                for sheet in sheets {
                    let Some(record) = Record::stored(sheet.record) else { continue };
                    absent.remove(&record.id());
                    present.push(RecordInfo::of(&StoredRecord { record, value: sheet.value.map(Arc::from) }));
                }
            }
            drop(carrier.events.send(Event::Refreshed(present, absent.into_iter().collect())).await);
        });
    }

    pub(super) fn refreshed(&mut self, present: &[RecordInfo], absent: &[RecordId]) {
        for (account, bytes) in self.index.remove(absent) {
            self.usage.release(account, bytes);
        }
        for record in present {
            if self.index.insert(record) {
                self.usage.count(record, false);
            }
        }
    }
}

/// Answers [`wire::TRUST`].
pub(super) fn tell_trust_root(events: mpsc::Sender<Event>, mut exchange: Exchange) -> PortFuture<'static, ()> {
    Box::pin(async move {
        let (reply, root) = oneshot::channel();
        drop(events.send(Event::Command(Command::TrustRoot(reply))).await);
        let root = root.await.map_err(io::Error::other)?;
        exchange.send.send(root.0.to_vec().into()).await.map_err(io::Error::other)?;
        exchange.send.finish().await.map_err(io::Error::other)
    })
}

impl MeshMember {
    /// Whether this site declines records for their date or their author's limit. It gets no cuts of their scopes then.
    #[must_use]
    pub fn misses_cuts(&self) -> bool {
        self.misses_cuts.load(Ordering::Relaxed)
    }

    /// Reports records that were set aside or restored. The index follows the store a moment later.
    pub async fn refresh(&self, ids: Vec<RecordId>) {
        drop(self.commands.send(Event::Stale(ids)).await);
    }

    /// Whether a peer answers and holds the same trust records, so that this site knows all its revocations. The peer need
    /// not be a neighbour.
    pub async fn has_trust_of(&self, peer: NodeKey) -> bool {
        let compare = async {
            let (_send, mut recv) = match self.connected(peer).await {
                Some(link) => link.open(wire::TRUST).await.ok()?,
                None => self.link(peer).await.ok()?.open(wire::TRUST).await.ok()?,
            };
            let theirs = recv.next_within(wire::MAX_WAY).await.ok()??;
            Some(*theirs == self.ask(Command::TrustRoot).await?.0)
        };
        self.clock.within(COMPARE_TIME, compare).await.flatten() == Some(true)
    }
}
