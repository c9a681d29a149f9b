//! Voluntary departure: a site states its last record, and an authority that has all its records removes it.
//!
//! ```text
//! question = the farewell, as records travel
//! answer   = 0 it is out | 1 not all of it is here yet: ask again | 2 not here
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mesh::hello::HelloError;
use mesh::link::{CloseCode, LinkEnd, StreamError};
use protocol::broadcast::EncodedRecord;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::record::{
    Incarnation, KindValue as _, Position, RecordKind, StoredRecord, Timeliness, UnverifiedRecord, ValueLayout as _,
};
use protocol::trust::{Departure, Revocation, RevocationVerdict, Target};
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::meta::{AuditContext, MetaError, MetaStore};

use super::overview::taken_out;
use super::{MeshError, Operation, Site, newest, told};
use crate::rpc::{CallError, Callers, Message, PeerProtocol, Route};

pub(super) const LEAVE: PeerProtocol<Vec<u8>, Answer> = PeerProtocol {
    head: "leave/1",
    callers: Callers::Members,
    request: Message::raw(64 * 1024),
    reply: Message::canonical(16),
    route: Route::Separate,
    timeout: Duration::from_secs(15),
};

/// The setting that holds the grant under which this site left, if it has.
const LEFT: &str = "mesh.left";

/// The timeout for leaving.
const WITHIN: Duration = Duration::from_secs(60);

/// The wait for this site's records to arrive.
const AGAIN: Duration = Duration::from_secs(2);

/// The number of rounds in which all responding sites refuse this one, after which it counts as removed: an authority
/// retired it, and no site could notify it.
const SHUT: usize = 2;

/// The time for in-flight requests to finish before the check runs.
const SETTLES: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Answer {
    Out,
    NotYet,
    NotHere,
}

/// A written departure record.
struct Words {
    /// This site's record positions if the departure is its last record.
    places: Vec<Position>,
    /// The encoded request.
    question: Vec<u8>,
}

/// A guard that ends the write freeze, whatever the outcome of leaving.
struct Stays<'a>(&'a AtomicBool);

impl Drop for Stays<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

impl Site {
    /// Takes this site out of the mesh once an authority has all its records, and returns that authority's site name.
    /// The node goes on serving what it has. Writes are frozen meanwhile, because the mesh would never accept them.
    ///
    /// `check` may refuse the departure. It runs when no more changes arrive, and again if a late one does.
    ///
    /// # Errors
    /// [`MeshError`]; then the site is still a member.
    pub async fn leave<F>(&self, act: AuditContext, check: impl Fn() -> F) -> Result<String, MeshError>
    where
        F: Future<Output = Result<(), MeshError>>,
    {
        self.leaves.store(true, Ordering::SeqCst);
        let _stays = Stays(&self.leaves);
        let above = self.take_leave_of(act, check).await?;
        // The revocation itself may never reach the site that it cuts off.
        let meta = self.store.meta();
        meta.put_setting(LEFT, meta.membership().grant.0.to_vec()).await?;
        Ok(above)
    }

    /// Marks the site as leaving.
    #[cfg(any(test, feature = "testing"))]
    pub fn begins_to_leave(&self) {
        self.leaves.store(true, Ordering::SeqCst);
    }

    /// Whether this site is about to leave.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.leaves.load(Ordering::SeqCst)
    }

    /// The authorities that can accept this site's departure; at least one.
    pub fn authorities_above(&self) -> Result<Vec<NodeKey>, MeshError> {
        self.running()?;
        let (meta, me) = (self.store.meta(), self.store.meta().author());
        let trust = self.records.trust();
        let is_above = |node: &NodeKey| trust.lasting(node).is_some_and(|grant| trust.outranks(&grant, &me));
        let authorities = self.authorities(&trust, &meta.membership().grant, is_above);
        if authorities.is_empty() {
            return Err(MeshError::Invalid(format!(
                "this site has no authority above it, so only the root key can retire it: `portolan mesh root \
                 request retire {}`",
                self.name()
            )));
        }
        Ok(authorities)
    }

    async fn take_leave_of<F>(&self, act: AuditContext, check: impl Fn() -> F) -> Result<String, MeshError>
    where
        F: Future<Output = Result<(), MeshError>>,
    {
        let (member, authorities) = (self.running()?, self.authorities_above()?);
        let (meta, me, trust) = (self.store.meta(), self.store.meta().author(), self.records.trust());
        let name_of = |authority: &NodeKey| newest(&trust, authority).map(|grant| grant.site.clone());
        let (mut end, mut is_checked) = (self.clock.monotonic() + WITHIN, false);
        let (mut heard_out, mut unanswered, mut said, mut shut) = (BTreeSet::new(), BTreeSet::new(), None, 0);
        while self.clock.monotonic() < end {
            // A write that was in flight when the freeze began may have landed after the departure record.
            let is_last = self.last_words(&mut said, &act).await?;
            let Some(Words { question, .. }) = said.as_ref().filter(|_| is_last) else {
                is_checked = false;
                self.clock.sleep(SETTLES).await;
                continue;
            };
            if !is_checked {
                let began = self.clock.monotonic();
                check().await?;
                (end, is_checked) = (end + self.clock.monotonic().saturating_sub(began), true);
            }
            let (mut refused, mut received) = (None, false);
            for authority in &authorities {
                let asked = async {
                    match member.link(*authority).await {
                        Ok(link) => {
                            received = true;
                            let mut call = self.open_call(&LEAVE, &link).await.ok()?;
                            heard_out.insert(*authority);
                            call.send(question, true).await.ok()?;
                            unanswered.insert(*authority);
                            match call.reply().await {
                                // A removed site is cut off, which may happen before the response arrives.
                                Err(CallError::Broken(StreamError::Ended(LinkEnd::Theirs(CloseCode::DROPPED)))) => {
                                    Some(Answer::Out)
                                }
                                reply => reply.ok(),
                            }
                        }
                        // A removed site is cut off, and the response may be lost with the link.
                        Err(HelloError::RefusedByPeer(CloseCode::NOT_ADMITTED)) if heard_out.contains(authority) => {
                            Some(Answer::Out)
                        }
                        Err(HelloError::RefusedByPeer(CloseCode::NOT_ADMITTED)) => {
                            // A site whose grant has lapsed may still connect to renew it.
                            match member.link_to_renew(*authority).await {
                                Ok(link) => {
                                    received = true;
                                    link.close(CloseCode::DONE);
                                }
                                Err(HelloError::RefusedByPeer(CloseCode::NOT_ADMITTED)) => refused = Some(*authority),
                                Err(_) => {}
                            }
                            None
                        }
                        Err(_) => None,
                    }
                };
                let answer = self.clock.within(LEAVE.timeout, Box::pin(asked)).await.flatten();
                // The revocation itself may have arrived first.
                let is_out = || meta.trust().sound_grants(&me).next().is_none();
                if answer == Some(Answer::Out) || is_out() {
                    return Ok(name_of(authority).unwrap_or_default());
                }
                if answer.is_some() {
                    unanswered.remove(authority);
                }
                // A site that reaches the authority only through a hub loses the response when the hub drops it.
                if let Some(asked) = unanswered.first()
                    && taken_out(&self.watched_states().await).is_some()
                {
                    return Ok(name_of(asked).unwrap_or_default());
                }
            }
            if received {
                shut = 0;
            } else if let Some(authority) = refused {
                shut += 1;
                if shut == SHUT {
                    return Ok(name_of(&authority).unwrap_or_default());
                }
            }
            self.clock.sleep(AGAIN).await;
        }
        Err(MeshError::Unreached(
            "no reachable authority has all of this site's records: try again when the mesh is connected \
             (`portolan mesh status`)"
                .into(),
        ))
    }

    /// Writes a departure record, unless the previous one is still this site's last record. Returns whether it is.
    async fn last_words(&self, said: &mut Option<Words>, act: &AuditContext) -> Result<bool, MeshError> {
        let (meta, me) = (self.store.meta(), self.store.meta().author());
        let last = self.places_of(me)?;
        if said.as_ref().is_some_and(|words| words.places == last) {
            return Ok(true);
        }
        let value = Departure { last: last.clone() }.to_bytes();
        let topic = self.topic(RecordKind::FAREWELL, &me);
        let farewell = meta.write_trust_record(topic, Some(value), self.store.due(), act.clone(), None).await?;
        let held = meta.held_records(vec![farewell])?;
        let at = held.first().and_then(|held| Some(held.record.body()?.position));
        let at = at.ok_or_else(|| MetaError::Damaged("the record of this site's departure is missing".into()))?;
        let mut places: BTreeMap<_, _> = last.iter().map(|place| (place.incarnation, place.seq)).collect();
        places.insert(at.incarnation, at.seq);
        let places = places.into_iter().map(|(incarnation, seq)| Position { incarnation, seq }).collect();
        *said = Some(Words { places, question: canonical::encode(&held.first().map(EncodedRecord::of)) });
        Ok(false)
    }

    /// Removes a site that announces its departure.
    pub(super) async fn take_leave(self: Arc<Self>, peer: NodeKey, request: Vec<u8>) -> io::Result<Answer> {
        let Some((held, farewell)) = read(&request, &peer) else { return Ok(Answer::NotHere) };
        self.farewell(peer, held, farewell).await.map_err(io::Error::other)
    }

    async fn farewell(&self, peer: NodeKey, held: StoredRecord, farewell: Departure) -> Result<Answer, MeshError> {
        let Ok(own) = self.issues() else { return Ok(Answer::NotHere) };
        let trust = self.records.trust();
        if !trust.outranks(&own, &peer) {
            return Ok(Answer::NotHere);
        }
        // This site's next records would be dated after it, and other sites would not take them.
        if Timeliness::of(held.record.time(), self.clock.now()) != Timeliness::Due {
            return Ok(Answer::NotYet);
        }
        let _checking = self.checking_farewell.lock().await;
        let mut tally = FarewellTally::of(&farewell);
        self.each_of(peer, |record| {
            if let Some(body) = record.body() {
                tally.count(body.kind, body.position);
            }
        })
        .await?;
        if !tally.matches() && (tally.omits_records || !self.has_records_up_to(peer, &farewell.last).await?) {
            return Ok(Answer::NotYet);
        }
        let _turn = self.turn.lock().await;
        let (id, meta) = (held.record.id(), self.store.meta());
        let after = json!({ "ended": "left", "by": held.record.body().map(|body| &body.actor) });
        meta.ingest(vec![held], self.store.due()).await?;
        let site = newest(&trust, &peer).map(|grant| grant.site.clone()).unwrap_or_default();
        let verdict = RevocationVerdict::Retired { farewell: Some(id) };
        let removal = Revocation::new(Target::Node(peer), verdict);
        let told = told(Operation::Delete, &site, Some(after));
        self.write_revocations(peer, vec![removal], &self.own_context("leave"), Some(told)).await?;
        tracing::info!(site, "a site has left the mesh");
        Ok(Answer::Out)
    }
}

/// Compares a departure record with the local records of its author.
struct FarewellTally {
    /// For each incarnation, the last position that the departure names and the number of records up to it.
    named: BTreeMap<Incarnation, (u64, u64)>,
    /// A record that the departure omits would become void, and no revocation could restore it.
    omits_records: bool,
}

impl FarewellTally {
    fn of(farewell: &Departure) -> Self {
        let named = farewell.last.iter().map(|last| (last.incarnation, (last.seq, 0))).collect();
        Self { named, omits_records: false }
    }

    fn count(&mut self, kind: RecordKind, position: Position) {
        match self.named.get_mut(&position.incarnation) {
            Some((last, count)) if position.seq <= *last => *count += 1,
            Some(_) | None => self.omits_records |= kind != RecordKind::FAREWELL,
        }
    }

    /// Until a cut leaves gaps, all records are here if their number is the last position.
    fn matches(&self) -> bool {
        !self.omits_records && self.named.values().all(|(last, count)| count >= last)
    }
}

/// Whether this node has left its mesh. It may have received no other notice of that.
pub fn has_left(meta: &MetaStore) -> Result<bool, MetaError> {
    Ok(meta.setting(LEFT)?.is_some_and(|grant| grant == meta.membership().grant.0))
}

/// Parses a departure record that the node itself has signed.
fn read(frame: &[u8], by: &NodeKey) -> Option<(StoredRecord, Departure)> {
    let sheet: Option<EncodedRecord> = canonical::decode(frame).ok()?;
    let EncodedRecord { record, value } = sheet?;
    let (record, value) = (UnverifiedRecord::parse(record).ok()?.open().ok()?, value?);
    record.check_value(Some(&value)).ok()?;
    let is_farewell = record.author() == *by && record.body()?.kind == RecordKind::FAREWELL;
    let farewell = Departure::from_bytes(&value).ok()?;
    is_farewell.then(|| (StoredRecord { record, value: Some(Arc::from(value)) }, farewell))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_farewell_has_to_name_exactly_the_records_that_are_here() {
        let at = |life, seq| Position { incarnation: Incarnation(life), seq };
        for (last, expected) in [
            (vec![at(1, 2), at(2, 1)], true),
            (vec![at(1, 3), at(2, 1)], false),
            (vec![at(1, 1), at(2, 1)], false),
            (vec![at(2, 1)], false),
            (Vec::new(), false),
        ] {
            let mut tally = FarewellTally::of(&Departure { last: last.clone() });
            for position in [at(1, 1), at(1, 2), at(2, 1)] {
                tally.count(RecordKind::TAG, position);
            }
            tally.count(RecordKind::FAREWELL, at(2, 2));
            assert_eq!(tally.matches(), expected, "{last:?}");
        }
    }
}
