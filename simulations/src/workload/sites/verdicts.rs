//! The trust records that a site writes: verdicts with their lists, endorsements, suspensions and farewells.

use std::collections::BTreeMap;

use protocol::identity::NodeKey;
use protocol::ledger::WriteError;
use protocol::record::{Incarnation, Position, RecordId, RecordLookup, ScopeId};
use protocol::trust::{
    Compromise, Departure, Endorsement, EndorsementLists, Revocation, RevocationVerdict, Suspension, Target,
    list_digest,
};

use super::site::Site;
use super::wire::Sheet;

/// The kind of a revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sentence {
    /// The site is retired. Its records stay valid, up to its farewell if it wrote one.
    Retire(Option<RecordId>),
    /// Only the records that the authority has seen stay valid.
    Narrow,
    /// Only endorsed records stay valid: most of those that the authority has seen.
    Compromise,
}

impl Site {
    /// Writes a verdict on a node, or on one of its grants, with lists of its own unless they were written by another.
    /// `endorsers` may endorse besides.
    pub(super) fn sentence(
        &mut self,
        node: NodeKey,
        target: Target,
        sentence: Sentence,
        lists: Option<BTreeMap<ScopeId, EndorsementLists>>,
        endorsers: Vec<NodeKey>,
    ) -> Result<(), WriteError> {
        let now = self.now();
        let verdict = match sentence {
            Sentence::Retire(farewell) => RevocationVerdict::Retired { farewell },
            Sentence::Narrow => RevocationVerdict::Narrowed { last: self.last_places(&node) },
            Sentence::Compromise => {
                let scopes = match lists {
                    Some(lists) => lists,
                    None => self.endorse_most(node, false)?,
                };
                RevocationVerdict::Compromised(Compromise { since: now, scopes, endorsers })
            }
        };
        self.sim.ledger.revoke(&Revocation::new(target, verdict), "admin", now).map(drop)
    }

    /// Endorses most of its records of a node in every scope, either by its own right or at the request of a coming
    /// verdict.
    pub(super) fn endorse_most(
        &mut self,
        node: NodeKey,
        asked: bool,
    ) -> Result<BTreeMap<ScopeId, EndorsementLists>, WriteError> {
        let (now, by, list) = (self.now(), self.key(), self.rng.next_u64());
        let mut endorsed: BTreeMap<ScopeId, Vec<RecordId>> = BTreeMap::new();
        for held in self.sim.records_of(node) {
            let list = endorsed.entry(held.record.scope()).or_default();
            if !self.rng.chance(0.2) {
                list.push(held.record.id());
            }
        }
        let mut scopes = BTreeMap::new();
        for (scope, records) in endorsed {
            let endorsement = Endorsement { node, list, records };
            let id = if asked {
                self.sim.ledger.endorse_as_asked(scope, &endorsement, "admin", now)?
            } else {
                self.sim.ledger.endorse(scope, &endorsement, "admin", now)?
            };
            scopes.insert(scope, EndorsementLists { by, list, count: 1, digest: list_digest(&[id]) });
        }
        Ok(scopes)
    }

    /// Returns the last position that this site holds of each incarnation of a node.
    fn last_places(&self, node: &NodeKey) -> Vec<Position> {
        let mut last: BTreeMap<Incarnation, u64> = BTreeMap::new();
        for held in self.sim.records_of(*node) {
            if let Some(body) = held.record.body() {
                let seq = last.entry(body.position.incarnation).or_default();
                *seq = body.position.seq.max(*seq);
            }
        }
        last.into_iter().map(|(incarnation, seq)| Position { incarnation, seq }).collect()
    }

    /// Suspends another authority or, at the root, may lift a suspension.
    pub(super) fn suspend(&mut self, node: NodeKey, lifted: bool) -> Result<(), WriteError> {
        let last = self.last_places(&node);
        let now = self.now();
        self.sim.ledger.suspend(&Suspension { node, lifted, last }, "admin", now).map(drop)
    }

    /// Encodes all its trust records for sending.
    pub(super) fn sheets_of_trust(&self) -> Vec<Sheet> {
        let scope = ScopeId::trust(self.sim.ledger.mesh());
        self.sim
            .ledger
            .set()
            .in_scope(&scope)
            .filter_map(|(_, id)| Some(Sheet::of(&self.sim.ledger.set().get(&id)?)))
            .collect()
    }

    /// Writes a farewell as its last record, which states its final positions.
    pub(super) fn say_farewell(&mut self) -> Option<RecordId> {
        let last = self.last_places(&self.key());
        let now = self.now();
        self.sim.ledger.bid_farewell(&Departure { last }, "admin", now).ok()
    }
}
