//! One side of a reconciliation: an overview finds the scopes that differ, and sessions reconcile those.
//!
//! The initiator shares the scopes out to lanes, each a [`Session`], so that many small scopes do not cost a round trip
//! each. The trust scope goes first and alone, so that the authors of the other records are known when those arrive.

use std::collections::BTreeMap;
use std::time::Duration;

use super::machine::{SitePlan, Step};
use super::{OmittedRecords, ReconcileFrame, ReconcileId, ScopeSnapshot, WaitingRecords};
use crate::reconcile::ExchangeInitiator::{Here, There};
use crate::reconcile::overview::{self, OverviewStep, Roots};
use crate::reconcile::{
    DayHashes, Item, Items, Nonce, ReconcileEffect, ReconcileMessage, ReconcileOutcome, ReconcileSizes, Root, Scopes,
    Session,
};
use crate::record::ScopeId;
use crate::roster::Roster;

/// Most sessions of one reconciliation at the same time.
const LANES: usize = 32;

/// An action for the site machine.
#[derive(Debug)]
pub(super) enum Action {
    Send(ReconcileFrame),
    /// Send a lane's records, and call [`Reconciliation::sent`] when they have left.
    SendRecords(u8, ScopeId, Vec<Item>),
    /// The end. It is partial if a session left differences to a later reconciliation.
    Finished {
        is_partial: bool,
    },
    /// Start a reconciliation with the peer from this side.
    Initiate,
    /// The peer violated the protocol.
    Failed(&'static str),
}

/// The scopes that are reconciled, each as it was when it was opened.
#[derive(Debug)]
struct Snapshot {
    scopes: BTreeMap<ScopeId, ScopeSnapshot>,
    none: Vec<Item>,
    waiting: WaitingRecords,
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

    fn is_whole(&self, scope: &ScopeId) -> bool {
        self.scopes.get(scope).is_some_and(|held| held.is_whole)
    }

    fn waiting(&self, scope: &ScopeId) -> Vec<Item> {
        self.waiting.get(scope).filter(|_| self.scopes.contains_key(scope)).cloned().unwrap_or_default()
    }
}

/// The state of this site's side.
pub(super) struct Reconciliation {
    pub(super) id: ReconcileId,
    /// The time of the last frame received or records sent.
    pub(super) progressed: Duration,
    /// The [`Roster::rights_version`] of this site and of the peer at the start.
    pub(super) rights: [(u64, usize); 2],
    trust_scope: ScopeId,
    checks_rights: bool,
    nonce: Nonce,
    seed: [u8; 32],
    omitted: OmittedRecords,
    /// The roots. The responder reads them at the first request, once it knows which records are omitted.
    roots: Option<Roots>,
    /// The scopes that the responder shows to the peer.
    allowed: Vec<ScopeId>,
    lanes: BTreeMap<u8, Session>,
    /// The scopes that wait for the trust scope.
    later: Vec<ScopeId>,
    snapshot: Snapshot,
    is_partial: bool,
    /// Whether the responder has refused a scope that it may hold. Only an initiator gets one that it does not know yet.
    missed_scope: bool,
}

impl std::fmt::Debug for Reconciliation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reconciliation").field("id", &self.id).field("lanes", &self.lanes.len()).finish_non_exhaustive()
    }
}

impl Reconciliation {
    /// Either side. The initiator calls [`Self::start`] next.
    pub(super) fn new(id: ReconcileId, plan: &SitePlan, seed: [u8; 32], step: &Step<'_>) -> Self {
        let mut nonce = Nonce([0; 16]);
        nonce.0.copy_from_slice(&blake3::derive_key("portolan mesh meeting nonce 1", &seed)[..16]);
        let mut new = Self {
            id,
            progressed: step.now,
            rights: [step.roster.me(), id.peer].map(|site| step.roster.rights_version(&site)),
            trust_scope: plan.trust_scope,
            checks_rights: plan.checks_rights,
            nonce,
            seed,
            omitted: step.records.omitted(&id.peer, id.initiator),
            roots: None,
            allowed: Vec::new(),
            lanes: BTreeMap::new(),
            later: Vec::new(),
            snapshot: Snapshot { scopes: BTreeMap::new(), none: Vec::new(), waiting: step.records.waiting() },
            is_partial: false,
            missed_scope: false,
        };
        if id.initiator == There {
            new.allowed = step.records.scopes().into_iter().filter(new.both_may_hold(step.roster)).collect();
        }
        new
    }

    /// The initiator's first frames.
    pub(super) fn start(&mut self, step: &mut Step<'_>) -> Vec<ReconcileFrame> {
        let roots = self.roots.insert(step.records.roots(&self.omitted, &self.both_may_hold(step.roster)));
        let omit = (!self.omitted.accounts.is_empty()).then(|| ReconcileFrame::Omit(self.omitted.accounts.clone()));
        omit.into_iter().chain([ReconcileFrame::Ask(overview::ask(roots, self.nonce))]).collect()
    }

    /// Returns a predicate for the scopes that both this site and the peer may hold.
    fn both_may_hold<'a>(&self, roster: &'a dyn Roster) -> impl Fn(&ScopeId) -> bool + use<'a> {
        let (peer, me, checks) = (self.id.peer, roster.me(), self.checks_rights);
        move |scope| !checks || (roster.may_hold(&peer, scope) && roster.may_hold(&me, scope))
    }

    fn lane_seed(&self, lane: u8) -> [u8; 32] {
        *blake3::keyed_hash(&self.seed, &[lane]).as_bytes()
    }

    fn add_to_snapshot(&mut self, scope: ScopeId, step: &mut Step<'_>) {
        self.snapshot.scopes.entry(scope).or_insert_with(|| step.records.snapshot(&self.omitted, &scope));
    }

    /// Handles a frame of the peer.
    pub(super) fn receive(&mut self, frame: &ReconcileFrame, step: &mut Step<'_>) -> Vec<Action> {
        if let (ReconcileFrame::Omit(accounts), None) = (frame, &self.roots) {
            self.omitted.accounts.clone_from(accounts);
            return Vec::new();
        }
        let may = self.both_may_hold(step.roster);
        let roots = self.roots.get_or_insert_with(|| step.records.roots(&self.omitted, &may));
        match (frame, self.id.initiator) {
            (ReconcileFrame::Ask(bytes), There) => match overview::answer(bytes, roots) {
                Ok(answer) => vec![Action::Send(ReconcileFrame::Answer(answer))],
                Err(_) => vec![Action::Failed("an overview that can't be read")],
            },
            (ReconcileFrame::Answer(bytes), Here) => match overview::conclude(bytes, roots, self.nonce) {
                Ok(OverviewStep::Ask(next)) => vec![Action::Send(ReconcileFrame::Ask(next))],
                Ok(OverviewStep::Differ(scopes)) => self.open(scopes, step),
                Err(_) => vec![Action::Failed("an overview that can't be read")],
            },
            (ReconcileFrame::Session(lane, bytes), _) => self.receive_in_lane(*lane, bytes, step),
            (ReconcileFrame::Done, There) if self.missed_scope => {
                vec![Action::Finished { is_partial: true }, Action::Initiate]
            }
            (ReconcileFrame::Done, There) => vec![Action::Finished { is_partial: self.is_partial }],
            (_, _) => vec![Action::Failed("an unexpected reconciliation message")],
        }
    }

    fn receive_in_lane(&mut self, lane: u8, bytes: &[u8], step: &mut Step<'_>) -> Vec<Action> {
        if usize::from(lane) >= LANES {
            return vec![Action::Failed("too many lanes")];
        }
        if self.id.initiator == There {
            if let Ok(ReconcileMessage::Open(open)) = ReconcileMessage::decode(bytes) {
                // Only the roster knows a project that has no records here yet. A lane's scopes are fixed at its start.
                let is_new = !self.allowed.contains(&open.scope) && !self.lanes.contains_key(&lane);
                if is_new && self.both_may_hold(step.roster)(&open.scope) {
                    self.allowed.push(open.scope);
                }
                if self.allowed.contains(&open.scope) {
                    self.add_to_snapshot(open.scope, step);
                } else {
                    self.missed_scope |= step.roster.may_hold(&step.roster.me(), &open.scope);
                }
            }
            let seed = self.lane_seed(lane);
            let respond = || Session::respond(self.allowed.clone(), seed, ReconcileSizes::default());
            self.lanes.entry(lane).or_insert_with(respond);
        }
        let Some(session) = self.lanes.get_mut(&lane) else { return Vec::new() };
        let effects = session.receive(bytes, &self.snapshot);
        self.on_session(lane, effects)
    }

    fn open(&mut self, mut scopes: Vec<ScopeId>, step: &mut Step<'_>) -> Vec<Action> {
        // The peer's right may be to a project's name, which this site learns only from the scope's records. So it asks for
        // each offered scope that it may hold, and shows an empty one to a peer that is not known to have the right.
        let (trust, roster, may) = (self.trust_scope, step.roster, self.both_may_hold(step.roster));
        scopes.retain(|scope| may(scope) || (may(&trust) && roster.may_hold(&roster.me(), scope)));
        scopes.iter().filter(|scope| may(scope)).for_each(|scope| self.add_to_snapshot(*scope, step));
        let (first, later): (Vec<_>, Vec<_>) = scopes.into_iter().partition(|scope| *scope == trust);
        self.later = later;
        if first.is_empty() {
            return self.open_later();
        }
        self.open_lane(0, first)
    }

    fn open_lane(&mut self, lane: u8, agenda: Vec<ScopeId>) -> Vec<Action> {
        let mut session = Session::initiate(agenda, self.lane_seed(lane), ReconcileSizes::default());
        let effects = session.start(&self.snapshot);
        self.lanes.insert(lane, session);
        self.on_session(lane, effects)
    }

    fn open_later(&mut self) -> Vec<Action> {
        let scopes = std::mem::take(&mut self.later);
        if scopes.is_empty() {
            return vec![Action::Send(ReconcileFrame::Done), Action::Finished { is_partial: self.is_partial }];
        }
        // Lane 0 is the trust scope's.
        let lanes = scopes.len().min(LANES - 1);
        let mut actions = Vec::new();
        for lane in 0..lanes {
            let agenda = scopes.iter().copied().skip(lane).step_by(lanes).collect();
            actions.extend(self.open_lane(u8::try_from(lane + 1).unwrap_or(u8::MAX), agenda));
        }
        actions
    }

    /// See [`Session::receives_all_of`].
    pub(super) fn receives_all_of(&self, scope: &ScopeId) -> bool {
        self.lanes.values().any(|session| session.receives_all_of(scope))
    }

    /// Continues a lane whose records have left.
    pub(super) fn sent(&mut self, lane: u8) -> Vec<Action> {
        let Some(session) = self.lanes.get_mut(&lane) else { return Vec::new() };
        let effects = session.sent(&self.snapshot);
        self.on_session(lane, effects)
    }

    fn on_session(&mut self, lane: u8, effects: Vec<ReconcileEffect>) -> Vec<Action> {
        let mut actions = Vec::new();
        for effect in effects {
            match effect {
                ReconcileEffect::Message(bytes) => actions.push(Action::Send(ReconcileFrame::Session(lane, bytes))),
                ReconcileEffect::Send { scope, items } => actions.push(Action::SendRecords(lane, scope, items)),
                ReconcileEffect::Ended { outcome: ReconcileOutcome::Reconciled(tally), .. } => {
                    self.is_partial |= tally.partial;
                }
                ReconcileEffect::Ended { .. } => {}
                ReconcileEffect::Finished => {
                    self.lanes.remove(&lane);
                    if self.lanes.is_empty() {
                        actions.extend(self.open_later());
                    }
                }
                ReconcileEffect::Failed(_) => actions.push(Action::Failed("a session that violated the protocol")),
            }
        }
        actions
    }
}
