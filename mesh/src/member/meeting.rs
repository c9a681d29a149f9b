//! One side of a reconciliation: which scopes differ, then sessions over those, several at a time.
//!
//! The side that began asks for the overview and shares the scopes that differ out to lanes, each a [`Session`], so that
//! many small scopes do not cost a round trip each, one after the other. Trust comes before all others, in a lane of its
//! own, so that whoever else has to be known is known. Pure; owned by the actor.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use protocol::reconcile::overview::{self, OverviewStep, Roots};
use protocol::reconcile::{
    DayHashes, Item, Items, Nonce, ReconcileEffect, ReconcileMessage, ReconcileOutcome, ReconcileSizes, Root, Scopes,
    Session, Tally,
};
use protocol::record::{MeshId, ScopeId};

use super::shelf::{Inventory, Offered};
use super::wire::Part;

/// Sessions of one meeting at the same time.
const LANES: usize = 32;

/// Records that are kept outside the set for now, by scope, ascending.
pub(super) type Waiting = Arc<BTreeMap<ScopeId, Vec<Item>>>;

/// What a meeting wants done.
#[derive(Debug)]
pub(super) enum Do {
    /// Send this.
    Say(Part),
    /// Send these records in that lane, and call [`Meeting::sent`] when they are on their way.
    Send(u8, ScopeId, Vec<Item>),
    /// It is over; what was found, and whether both hold the same now as far as was looked.
    Over(Tally),
    /// The peer did wrong.
    Failed(&'static str),
}

/// The items of the scopes that are reconciled, as they were.
#[derive(Debug)]
struct Snapshot {
    scopes: BTreeMap<ScopeId, Inventory>,
    none: Vec<Item>,
    waiting: Waiting,
}

impl Snapshot {
    fn add(&mut self, scope: ScopeId, shelf: &mut Offered<'_>) {
        self.scopes.entry(scope).or_insert_with(|| shelf.copy(&scope));
    }
}

impl Scopes for Snapshot {
    fn root(&self, scope: &ScopeId) -> Root {
        let of_none = || DayHashes::default().root(&self.none);
        self.scopes.get(scope).map_or_else(of_none, |held| held.root)
    }

    fn items(&self, scope: &ScopeId) -> &dyn Items {
        self.scopes.get(scope).map_or(&self.none, |held| &*held.items)
    }

    fn ahead(&self, scope: &ScopeId) -> &[Item] {
        self.scopes.get(scope).map_or(&[], |held| &held.ahead)
    }

    fn waiting(&self, scope: &ScopeId) -> Vec<Item> {
        self.waiting.get(scope).filter(|_| self.scopes.contains_key(scope)).cloned().unwrap_or_default()
    }
}

/// See the module.
pub(super) struct Meeting {
    began: bool,
    mesh: MeshId,
    nonce: Nonce,
    seed: [u8; 32],
    roots: Roots,
    /// The side that answers reads its roots at the first question, when it knows what is omitted.
    is_unasked: bool,
    /// What the peer may see, for the side that answers.
    allowed: Vec<ScopeId>,
    lanes: BTreeMap<u8, Session>,
    /// Scopes for the other lanes, once trust is agreed on.
    later: Vec<ScopeId>,
    snapshot: Snapshot,
    tally: Tally,
}

impl std::fmt::Debug for Meeting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Meeting").field("began", &self.began).field("lanes", &self.lanes.len()).finish_non_exhaustive()
    }
}

impl Meeting {
    /// The side that begins, and its first words. `roots`: what both may see.
    pub(super) fn begin(mesh: MeshId, seed: [u8; 32], roots: Roots, waiting: Waiting) -> (Self, Part) {
        let meeting = Self::new(true, mesh, seed, roots, waiting);
        let part = Part::Ask(overview::ask(&meeting.roots, meeting.nonce).into());
        (meeting, part)
    }

    /// The other side. `allowed`: the scopes this site may hold and the peer, too, whether anything of them is here or not.
    pub(super) fn answer(mesh: MeshId, seed: [u8; 32], waiting: Waiting, allowed: Vec<ScopeId>) -> Self {
        Self { allowed, ..Self::new(false, mesh, seed, Roots::new(), waiting) }
    }

    fn new(began: bool, mesh: MeshId, seed: [u8; 32], roots: Roots, waiting: Waiting) -> Self {
        let mut nonce = Nonce([0; 16]);
        nonce.0.copy_from_slice(&blake3::derive_key("portolan mesh meeting nonce 1", &seed)[..16]);
        let snapshot = Snapshot { scopes: BTreeMap::new(), none: Vec::new(), waiting };
        let (allowed, lanes, later) = (Vec::new(), BTreeMap::new(), Vec::new());
        Self {
            began,
            mesh,
            nonce,
            seed,
            roots,
            is_unasked: !began,
            allowed,
            lanes,
            later,
            snapshot,
            tally: Tally::default(),
        }
    }

    /// Whether this side answers and has heard nothing yet.
    pub(super) const fn is_unasked(&self) -> bool {
        self.is_unasked
    }

    fn lane_seed(&self, lane: u8) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_keyed(&self.seed);
        hasher.update(&[lane]);
        *hasher.finalize().as_bytes()
    }

    /// Takes a part; records are none of its business. `may`: whether the peer may hold a scope, and this site.
    pub(super) fn hear(&mut self, part: &Part, shelf: &mut Offered<'_>, may: &dyn Fn(&ScopeId) -> bool) -> Vec<Do> {
        if std::mem::take(&mut self.is_unasked) {
            self.roots = shelf.roots(may);
        }
        match (part, self.began) {
            (Part::Ask(bytes), false) => match overview::answer(bytes, &self.roots) {
                Ok(answer) => vec![Do::Say(Part::Answer(answer.into()))],
                Err(_) => vec![Do::Failed("an overview that can't be read")],
            },
            (Part::Answer(bytes), true) => match overview::conclude(bytes, &self.roots, self.nonce) {
                Ok(OverviewStep::Ask(next)) => vec![Do::Say(Part::Ask(next.into()))],
                Ok(OverviewStep::Differ(scopes)) => self.open(scopes, shelf, may),
                Err(_) => vec![Do::Failed("an overview that can't be read")],
            },
            (Part::Session(lane, bytes), _) => {
                let lane = *lane;
                if usize::from(lane) >= LANES {
                    return vec![Do::Failed("too many lanes")];
                }
                if !self.began {
                    if let Ok(ReconcileMessage::Open(open)) = ReconcileMessage::decode(bytes) {
                        // A project made since is seen by the roster alone.
                        if !self.allowed.contains(&open.scope) && may(&open.scope) {
                            self.allowed.push(open.scope);
                        }
                        if self.allowed.contains(&open.scope) {
                            self.snapshot.add(open.scope, shelf);
                        }
                    }
                    let (allowed, seed) = (self.allowed.clone(), self.lane_seed(lane));
                    self.lanes
                        .entry(lane)
                        .or_insert_with(|| Session::respond(allowed, seed, ReconcileSizes::default()));
                }
                let Some(session) = self.lanes.get_mut(&lane) else { return Vec::new() };
                let effects = session.receive(bytes, &self.snapshot);
                self.carry_out(lane, effects)
            }
            (Part::Done, false) => vec![Do::Over(self.tally)],
            (_, _) => vec![Do::Failed("an unexpected reconciliation message")],
        }
    }

    fn open(&mut self, scopes: Vec<ScopeId>, shelf: &mut Offered<'_>, may: &dyn Fn(&ScopeId) -> bool) -> Vec<Do> {
        // The peer's right may be to a project's name, which this site learns only from the scope's records. So it asks for
        // each offered scope that it may hold, and shows an empty one to a peer that is not known to have the right.
        let trust = ScopeId::trust(&self.mesh);
        let is_wanted = |scope: &ScopeId| may(scope) || (may(&trust) && shelf.accepts(scope));
        let scopes: Vec<ScopeId> = scopes.into_iter().filter(is_wanted).collect();
        scopes.iter().filter(|scope| may(scope)).for_each(|scope| self.snapshot.add(*scope, shelf));
        let (first, later): (Vec<_>, Vec<_>) = scopes.into_iter().partition(|scope| *scope == trust);
        self.later = later;
        if first.is_empty() {
            return self.open_later();
        }
        self.open_lane(0, first)
    }

    fn open_lane(&mut self, lane: u8, agenda: Vec<ScopeId>) -> Vec<Do> {
        let mut session = Session::initiate(agenda, self.lane_seed(lane), ReconcileSizes::default());
        let effects = session.start(&self.snapshot);
        self.lanes.insert(lane, session);
        self.carry_out(lane, effects)
    }

    fn open_later(&mut self) -> Vec<Do> {
        let scopes = std::mem::take(&mut self.later);
        if scopes.is_empty() {
            return self.over();
        }
        // The first lane was that of trust.
        let lanes = scopes.len().min(LANES - 1);
        let mut done = Vec::new();
        for lane in 0..lanes {
            let agenda = scopes.iter().copied().skip(lane).step_by(lanes).collect();
            done.extend(self.open_lane(u8::try_from(lane + 1).unwrap_or(u8::MAX), agenda));
        }
        done
    }

    /// What [`Do::Send`] gave out is on its way.
    pub(super) fn sent(&mut self, lane: u8) -> Vec<Do> {
        let Some(session) = self.lanes.get_mut(&lane) else { return Vec::new() };
        let effects = session.sent(&self.snapshot);
        self.carry_out(lane, effects)
    }

    fn carry_out(&mut self, lane: u8, effects: Vec<ReconcileEffect>) -> Vec<Do> {
        let mut done = Vec::new();
        for effect in effects {
            match effect {
                ReconcileEffect::Message(bytes) => done.push(Do::Say(Part::Session(lane, Bytes::from(bytes)))),
                ReconcileEffect::Send { scope, items } => done.push(Do::Send(lane, scope, items)),
                ReconcileEffect::Ended { outcome: ReconcileOutcome::Reconciled(tally), .. } => {
                    self.tally.coming += tally.coming;
                    self.tally.sent += tally.sent;
                    self.tally.partial |= tally.partial;
                }
                ReconcileEffect::Ended { .. } => {}
                ReconcileEffect::Finished => {
                    self.lanes.remove(&lane);
                    if self.lanes.is_empty() {
                        done.extend(self.open_later());
                    }
                }
                ReconcileEffect::Failed(_) => done.push(Do::Failed("a session that violated the protocol")),
            }
        }
        done
    }

    fn over(&self) -> Vec<Do> {
        vec![Do::Say(Part::Done), Do::Over(self.tally)]
    }
}
