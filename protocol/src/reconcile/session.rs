//! Reconciliation of several scopes with one peer, one run at a time.
//!
//! [`Session`] owns the agenda, the nonces and the current run. The initiator walks its list of scopes. The responder
//! answers for the scopes in its own list, and replies "not yours" for every other, whether or not it exists.

use std::collections::{BTreeMap, BTreeSet};

use super::days::Root;
use super::index::{Index, RunKey};
use super::items::{Item, Items};
use super::message::{Nonce, Open, ReconcileMessage};
use super::run::{Fault, Next, ReconcileSizes, Run, Tally};
use super::{MAX_REPEATS, MAX_SCOPES, MAX_WAITING};
use crate::record::{MeshId, ScopeId};

/// A session's read access to a site's records.
pub trait Scopes {
    /// The root of a scope, of the same items as [`Scopes::items`].
    fn root(&self, scope: &ScopeId) -> Root;

    /// The items of a scope. They must not change from the first read until [`ReconcileEffect::Ended`]. Later runs
    /// handle items that arrive meanwhile.
    fn items(&self, scope: &ScopeId) -> &dyn Items;

    /// The items needed to validate the others of a scope, such as its project's name. A peer that lacks them gets them
    /// first, because the rest arrives newest first and would all be evaluated twice. Empty by default.
    fn ahead(&self, _: &ScopeId) -> &[Item] {
        &[]
    }

    /// Whether the items include every record on which a cut may rely. Otherwise no cuts are sent.
    fn is_whole(&self, _: &ScopeId) -> bool {
        true
    }

    /// The waiting items, ascending. The oldest [`MAX_WAITING`] are listed to the peer.
    fn waiting(&self, scope: &ScopeId) -> Vec<Item>;
}

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReconcileEffect {
    /// Send these bytes to the peer, in order.
    Message(Vec<u8>),
    /// Send these records to the peer, in order, then call [`Session::sent`].
    Send {
        /// The scope of the records.
        scope: ScopeId,
        /// Newest first, at most [`ReconcileSizes::batch`]; before them those of [`Scopes::ahead`].
        items: Vec<Item>,
    },
    /// A run is over. The peer's records for it have arrived before, if messages and records come in order.
    Ended {
        /// The scope of the run.
        scope: ScopeId,
        /// The outcome of the run.
        outcome: ReconcileOutcome,
    },
    /// The initiator has completed its agenda.
    Finished,
    /// The peer violated the protocol, which ends the session.
    Failed(Fault),
}

/// The outcome of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReconcileOutcome {
    /// The sets are equal.
    Equal,
    /// Differences were found and sent, or were skipped and reported.
    Reconciled(Tally),
    /// The roots differ but no range did. The initiator reports this after repeats: the peer contradicts itself.
    SameByRanges,
    /// The peer does not share the scope with this site.
    NotYours,
}

enum State {
    Idle,
    /// Opened the run with this nonce and these waiting items.
    Asked(Nonce, Vec<Item>),
    /// Answered "unequal" with this nonce, and waits for the names of the opener's waiting items.
    Answered(Open, Nonce),
    Running {
        run: Box<Run>,
        settled: bool,
        /// This side has sent all its records.
        sent: bool,
        /// The peer has sent all its records.
        peer_sent: bool,
    },
    Over,
}

/// Reconciliation with one peer.
pub struct Session {
    pub(super) pace: ReconcileSizes,
    seed: [u8; 32],
    drawn: u64,
    /// The initiator's scopes, in order. Empty for the responder.
    agenda: Vec<ScopeId>,
    /// The responder's scopes, with the number of runs requested for each. Empty for the initiator.
    allowed: BTreeMap<ScopeId, u32>,
    initiates: bool,
    at: usize,
    repeats: u32,
    /// The scope of the current run.
    scope: ScopeId,
    state: State,
}

/// Returns the scopes in reconciliation order: trust, which validates all else, then the mesh-wide scope, then
/// projects.
#[must_use]
pub fn agenda(mesh: &MeshId, projects: &[ScopeId]) -> Vec<ScopeId> {
    let mut seen = BTreeSet::new();
    let all = [ScopeId::trust(mesh), ScopeId::mesh_wide(mesh)].into_iter().chain(projects.iter().copied());
    all.filter(|scope| seen.insert(*scope)).take(MAX_SCOPES).collect()
}

impl Session {
    /// Creates the initiator for the scopes both sides may see, in order. The seed must be random and never used
    /// before.
    #[must_use]
    pub fn initiate(agenda: Vec<ScopeId>, seed: [u8; 32], pace: ReconcileSizes) -> Self {
        Self::new(agenda, Vec::new(), true, seed, pace)
    }

    /// Creates the responder for the scopes this peer may see.
    #[must_use]
    pub fn respond(allowed: Vec<ScopeId>, seed: [u8; 32], pace: ReconcileSizes) -> Self {
        Self::new(Vec::new(), allowed, false, seed, pace)
    }

    fn new(agenda: Vec<ScopeId>, allowed: Vec<ScopeId>, initiates: bool, seed: [u8; 32], pace: ReconcileSizes) -> Self {
        Self {
            pace: pace.within_limits(),
            seed,
            drawn: 0,
            agenda: agenda.into_iter().take(MAX_SCOPES).collect(),
            allowed: allowed.into_iter().take(MAX_SCOPES).map(|scope| (scope, 0)).collect(),
            initiates,
            at: 0,
            repeats: 0,
            scope: ScopeId([0; 32]),
            state: State::Idle,
        }
    }

    /// The first effects of the initiator. Calling it again does nothing.
    pub fn start(&mut self, scopes: &dyn Scopes) -> Vec<ReconcileEffect> {
        let mut effects = Vec::new();
        if self.initiates && matches!(self.state, State::Idle) && self.drawn == 0 {
            self.open(scopes, &mut effects);
        }
        effects
    }

    /// Handles a message from the peer. Everything is ignored after [`ReconcileEffect::Failed`] or
    /// [`ReconcileEffect::Finished`].
    pub fn receive(&mut self, message: &[u8], scopes: &dyn Scopes) -> Vec<ReconcileEffect> {
        let mut effects = Vec::new();
        if matches!(self.state, State::Over) {
            return effects;
        }
        let done = match ReconcileMessage::decode(message) {
            Ok(message) => self.take(message, scopes, &mut effects),
            Err(_) => Err(Fault::Encoding),
        };
        if let Err(fault) = done {
            self.state = State::Over;
            effects.push(ReconcileEffect::Failed(fault));
        }
        effects
    }

    /// Confirms that the records of the last [`ReconcileEffect::Send`] were sent, and requests the next batch.
    pub fn sent(&mut self, scopes: &dyn Scopes) -> Vec<ReconcileEffect> {
        let mut effects = Vec::new();
        if let State::Running { settled: true, sent: false, .. } = self.state {
            self.send_more(scopes, &mut effects);
        }
        effects
    }

    /// Whether the peer is sending the records of this scope, after a comparison that left nothing out on this side.
    #[must_use]
    pub fn receives_all_of(&self, scope: &ScopeId) -> bool {
        let State::Running { run, settled: true, peer_sent: false, .. } = &self.state else { return false };
        self.scope == *scope && !run.tally.partial
    }

    pub(super) fn nonce(&mut self) -> Nonce {
        self.drawn += 1;
        let mut hasher = blake3::Hasher::new_keyed(&self.seed);
        hasher.update(&self.drawn.to_le_bytes());
        let mut nonce = [0; 16];
        hasher.finalize_xof().fill(&mut nonce);
        Nonce(nonce)
    }

    /// Opens the next scope.
    fn open(&mut self, scopes: &dyn Scopes, effects: &mut Vec<ReconcileEffect>) {
        let Some(scope) = self.agenda.get(self.at).copied() else {
            self.state = State::Over;
            effects.push(ReconcileEffect::Finished);
            return;
        };
        let nonce = self.nonce();
        let waiting = oldest(scopes.waiting(&scope));
        let count = scopes.items(&scope).count();
        let open = Open { scope, root: scopes.root(&scope), nonce, count, waiting: !waiting.is_empty() };
        self.scope = scope;
        self.state = State::Asked(nonce, waiting);
        effects.push(ReconcileEffect::Message(ReconcileMessage::Open(open).encode()));
    }

    fn take(
        &mut self,
        message: ReconcileMessage,
        scopes: &dyn Scopes,
        effects: &mut Vec<ReconcileEffect>,
    ) -> Result<(), Fault> {
        match (std::mem::replace(&mut self.state, State::Over), message) {
            (State::Idle, ReconcileMessage::Open(open)) if !self.initiates => self.answer(open, scopes, effects),
            (State::Asked(..), ReconcileMessage::Equal) => {
                self.end(ReconcileOutcome::Equal, scopes, effects);
                Ok(())
            }
            (State::Asked(..), ReconcileMessage::NotYours) => {
                self.end(ReconcileOutcome::NotYours, scopes, effects);
                Ok(())
            }
            (State::Asked(own, waiting), ReconcileMessage::Unequal { nonce, waiting: theirs }) => {
                let items = scopes.items(&self.scope);
                let named = !waiting.is_empty();
                let key = RunKey::new(&self.scope, &own, &nonce);
                let mut run = self.run(key, &waiting, theirs, items);
                if named {
                    effects.push(ReconcileEffect::Message(ReconcileMessage::Waiting(waiting).encode()));
                    run.begin();
                    return self.speak(run, scopes, effects);
                }
                if items.count() == 0 {
                    run.said_empty();
                }
                self.listen(run);
                Ok(())
            }
            (State::Answered(open, nonce), ReconcileMessage::Waiting(theirs)) if !theirs.is_empty() => {
                let key = RunKey::new(&self.scope, &open.nonce, &nonce);
                let left_out = theirs.into_iter().collect();
                let index = Index::new(key, left_out, scopes.items(&self.scope));
                let run = Box::new(Run::new(self.pace, index, true));
                self.listen(run);
                Ok(())
            }
            (State::Running { mut run, settled: false, .. }, ReconcileMessage::Turn(turn)) => {
                match run.hear(turn, scopes.items(&self.scope))? {
                    Next::Listen => self.listen(run),
                    Next::Speak => self.speak(run, scopes, effects)?,
                    Next::Settled => self.settle(run, scopes, effects),
                }
                Ok(())
            }
            (State::Running { run, settled: true, sent, peer_sent: false }, ReconcileMessage::Sent) => {
                let has_waited = !sent && run.sends_second();
                self.state = State::Running { run, settled: true, sent, peer_sent: true };
                if has_waited {
                    self.send_first(scopes, effects);
                } else {
                    self.end_if_all_sent(scopes, effects);
                }
                Ok(())
            }
            (_, _) => Err(Fault::OutOfOrder),
        }
    }

    fn run(&self, key: RunKey, waiting: &[Item], theirs: Vec<Item>, items: &dyn Items) -> Box<Run> {
        let any = !waiting.is_empty() || !theirs.is_empty();
        let index = Index::new(key, theirs.into_iter().collect(), items);
        Box::new(Run::new(self.pace, index, any))
    }

    fn listen(&mut self, run: Box<Run>) {
        self.state = State::Running { run, settled: false, sent: false, peer_sent: false };
    }

    /// Answers the opening of a run.
    fn answer(&mut self, open: Open, scopes: &dyn Scopes, effects: &mut Vec<ReconcileEffect>) -> Result<(), Fault> {
        self.state = State::Idle;
        let Some(runs) = self.allowed.get_mut(&open.scope) else {
            effects.push(ReconcileEffect::Message(ReconcileMessage::NotYours.encode()));
            return Ok(());
        };
        *runs += 1;
        if *runs > 1 + MAX_REPEATS {
            return Err(Fault::TooManyRuns);
        }
        self.scope = open.scope;
        if scopes.root(&open.scope) == open.root {
            effects.push(ReconcileEffect::Message(ReconcileMessage::Equal.encode()));
            effects.push(ReconcileEffect::Ended { scope: open.scope, outcome: ReconcileOutcome::Equal });
            return Ok(());
        }
        let nonce = self.nonce();
        let waiting = oldest(scopes.waiting(&open.scope));
        effects.push(ReconcileEffect::Message(ReconcileMessage::Unequal { nonce, waiting: waiting.clone() }.encode()));
        if open.waiting {
            self.state = State::Answered(open, nonce);
            return Ok(());
        }
        let items = scopes.items(&open.scope);
        let mut run = self.run(RunKey::new(&open.scope, &open.nonce, &nonce), &waiting, Vec::new(), items);
        if open.count == 0 {
            run.peer_is_empty(items)?;
        } else {
            run.begin();
        }
        self.speak(run, scopes, effects)
    }

    fn speak(
        &mut self,
        mut run: Box<Run>,
        scopes: &dyn Scopes,
        effects: &mut Vec<ReconcileEffect>,
    ) -> Result<(), Fault> {
        let (messages, next) = run.speak(scopes.items(&self.scope))?;
        effects.extend(messages.iter().map(|message| ReconcileEffect::Message(message.encode())));
        match next {
            Next::Settled => self.settle(run, scopes, effects),
            Next::Listen | Next::Speak => self.listen(run),
        }
        Ok(())
    }

    /// Starts the transfer of records once the ranges are settled.
    fn settle(&mut self, run: Box<Run>, scopes: &dyn Scopes, effects: &mut Vec<ReconcileEffect>) {
        let (owes, expects, waits) = (run.owes, run.tally.coming > 0, run.sends_second());
        self.state = State::Running { run, settled: true, sent: !owes, peer_sent: !expects };
        if owes && !waits {
            self.send_first(scopes, effects);
        } else {
            self.end_if_all_sent(scopes, effects);
        }
    }

    fn send_first(&mut self, scopes: &dyn Scopes, effects: &mut Vec<ReconcileEffect>) {
        if let State::Running { run, .. } = &mut self.state {
            let items = run.take_ahead(scopes.ahead(&self.scope), scopes.items(&self.scope));
            if !items.is_empty() {
                return effects.push(ReconcileEffect::Send { scope: self.scope, items });
            }
        }
        self.send_more(scopes, effects);
    }

    fn send_more(&mut self, scopes: &dyn Scopes, effects: &mut Vec<ReconcileEffect>) {
        if let State::Running { run, sent, .. } = &mut self.state {
            let items = run.take(scopes.items(&self.scope), scopes.is_whole(&self.scope));
            if items.is_empty() {
                *sent = true;
                effects.push(ReconcileEffect::Message(ReconcileMessage::Sent.encode()));
            } else {
                effects.push(ReconcileEffect::Send { scope: self.scope, items });
            }
        }
        self.end_if_all_sent(scopes, effects);
    }

    fn end_if_all_sent(&mut self, scopes: &dyn Scopes, effects: &mut Vec<ReconcileEffect>) {
        let State::Running { run, sent: true, peer_sent: true, .. } = &self.state else { return };
        let tally = run.tally();
        let nothing = tally == Tally::default();
        if nothing && self.initiates && self.repeats < MAX_REPEATS {
            // Sums collided, or the peer lies. A repeat under another key rules out the collision.
            self.repeats += 1;
            self.open(scopes, effects);
            return;
        }
        let outcome = if nothing { ReconcileOutcome::SameByRanges } else { ReconcileOutcome::Reconciled(tally) };
        self.end(outcome, scopes, effects);
    }

    fn end(&mut self, outcome: ReconcileOutcome, scopes: &dyn Scopes, effects: &mut Vec<ReconcileEffect>) {
        self.state = State::Idle;
        effects.push(ReconcileEffect::Ended { scope: self.scope, outcome });
        if self.initiates {
            (self.at, self.repeats) = (self.at + 1, 0);
            self.open(scopes, effects);
        }
    }
}

fn oldest(mut waiting: Vec<Item>) -> Vec<Item> {
    waiting.sort_unstable();
    waiting.dedup();
    waiting.truncate(MAX_WAITING);
    waiting
}
