//! The site machine's schedule of reconciliations: when one starts, with which peer, and when it is retried or given up.

use std::time::Duration;

use super::machine::{SiteMachine, Step};
use super::reconciliation::{Action, Reconciliation};
use super::{ReconcileFrame, ReconcileId, SiteEffect};
use crate::identity::NodeKey;
use crate::overlay::Role;
use crate::reconcile::ExchangeInitiator::{Here, There};
use crate::record::ScopeId;

/// The mean time between two reconciliations with a random neighbour.
pub(super) const INTERVAL: Duration = Duration::from_secs(45);

/// The mean time to which that grows while no record is stored.
const IDLE_INTERVAL: Duration = Duration::from_secs(240);

/// The shortest time between two periodic reconciliations of a leaf and its hub. Each makes the leaf sync its records.
const LEAF_INTERVAL: Duration = Duration::from_secs(180);

/// The same for a leaf and each of its other neighbours, which only bring what a hub lacks or withholds.
const LEAF_PEER_INTERVAL: Duration = Duration::from_secs(1800);

/// The mean time between such reconciliations at a metered site.
const METERED_INTERVAL: Duration = Duration::from_secs(600);

/// The time without progress after which a reconciliation ends.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The shortest wait before a reconciliation that found either side busy is retried.
const RETRY: Duration = Duration::from_secs(5);

impl SiteMachine {
    pub(super) fn tick_reconciliations(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        let idle = self.running.values().filter(|running| running.progressed + IDLE_TIMEOUT <= now);
        for id in idle.map(|running| running.id).collect::<Vec<_>>() {
            self.end(id, step);
        }
        // A bulk of records has ended. The other neighbours may lack it too, as when a partition heals.
        if let Some((from, _)) = self.unannounced.take_if(|(_, last)| *last + RETRY <= now) {
            for peer in self.neighbours().filter(|peer| *peer != from).collect::<Vec<_>>() {
                self.turns.want(peer, self.rng.up_to(RETRY), now);
            }
        }
        // Records of a new project are refused until its grant and its name are stored, also during the first reconciliation.
        if self.rights_changed.take_if(|at| *at + RETRY <= now).is_some() {
            self.overlay.peers().for_each(|peer| self.turns.want(peer, Duration::ZERO, now));
        }
        while let Some(peer) = self.turns.due(now) {
            self.initiate(peer, step);
            // One other peer a tick, since it makes the next wait.
            if self.role(&peer) != Some(Role::Leaf) {
                break;
            }
        }
        if now >= self.next_periodic {
            self.initiate_periodic(step);
        }
    }

    fn initiate_periodic(&mut self, step: &mut Step<'_>) {
        let roster = step.roster;
        let is_metered = |site: &NodeKey| roster.place(site).is_some_and(|place| place.is_metered);
        let metered = is_metered(&self.me);
        let idle = step.now.saturating_sub(self.last_stored);
        let interval = if metered { METERED_INTERVAL } else { idle.clamp(INTERVAL, IDLE_INTERVAL) };
        // Leaves come by themselves, and would crowd out the other neighbours.
        let mut peers: Vec<NodeKey> = self.overlay.peers().collect();
        if peers.is_empty() {
            peers.extend(self.neighbours());
        }
        if !metered && self.is_attached_leaf() {
            let is_due = |peer: &NodeKey| self.agreed_with(peer).is_none_or(|at| at + LEAF_PEER_INTERVAL <= step.now);
            let has_more = |peer: &NodeKey| self.overlay.shares_audience_without_hub(peer, roster);
            peers.retain(|peer| self.role(peer) == Some(Role::Hub) || is_due(peer) || has_more(peer));
        }
        let peer = self.rng.one(&peers).copied();
        self.next_periodic = step.now + interval * 2 / 3 + self.rng.up_to(interval * 2 / 3);
        // A metered site chooses its own times.
        let Some(peer) = peer.filter(|peer| metered || !is_metered(peer)) else { return };
        let may_wait = !metered && self.role(&peer) != Some(Role::Peer) && self.store_failing_since().is_none();
        let agreed = self.agreed_with(&peer).filter(|_| may_wait);
        match agreed.map(|at| at + LEAF_INTERVAL).filter(|due| *due > step.now) {
            Some(due) => self.next_periodic = self.next_periodic.min(due),
            None => self.initiate(peer, step),
        }
    }

    /// Starts a reconciliation with a connected peer, now or when this site has time.
    pub(super) fn initiate(&mut self, peer: NodeKey, step: &mut Step<'_>) {
        if !self.connected.contains(&peer) {
            return self.turns.down(&peer);
        }
        if self.backoff.delays(&peer, step.now) || !self.turns.begin(peer, step.now) {
            return self.retry(peer, step.now);
        }
        self.remove_initiated(peer, step);
        self.initiated += 1;
        let id = ReconcileId { peer, initiator: Here, number: self.initiated };
        let mut running = Reconciliation::new(id, &self.plan, self.rng.seed(), step);
        step.effects.push(SiteEffect::OpenStream(id));
        let frames = running.start(step);
        step.effects.extend(frames.into_iter().map(|frame| SiteEffect::SendFrame(id, frame)));
        self.running.insert((peer, Here), running);
    }

    fn retry(&mut self, peer: NodeKey, now: Duration) {
        let wait = RETRY + self.rng.up_to(RETRY);
        if self.plan.retries_same_peer || self.role(&peer) == Some(Role::Leaf) {
            self.turns.put_off(peer, wait, now);
        } else {
            self.next_periodic = self.next_periodic.min(now + wait);
        }
    }

    /// Accepts a peer's reconciliation, or answers that this site is busy.
    pub(super) fn respond(&mut self, id: ReconcileId, step: &mut Step<'_>) {
        let peer = id.peer;
        let is_busy = self.running.contains_key(&(peer, There)) || self.backoff.delays(&peer, step.now);
        if is_busy || !self.turns.answer(peer, self.me, step.now) {
            return step.effects.extend([SiteEffect::SendFrame(id, ReconcileFrame::Busy), SiteEffect::CloseStream(id)]);
        }
        // If both sites initiated at once, this site's turn may have been cancelled.
        if !self.turns.is_on(peer, Here) {
            self.remove_initiated(peer, step);
        }
        self.running.insert((peer, There), Reconciliation::new(id, &self.plan, self.rng.seed(), step));
    }

    pub(super) fn receive_frame(&mut self, id: ReconcileId, frame: &ReconcileFrame, step: &mut Step<'_>) {
        if id.initiator == There || *frame != ReconcileFrame::Busy {
            self.advance(id, step, |running, step| running.receive(frame, step));
        } else if self.remove(id, step) {
            self.turns.refused(id.peer);
            self.retry(id.peer, step.now);
        }
    }

    /// Calls a running reconciliation, which counts as progress, and follows its actions.
    pub(super) fn advance(
        &mut self,
        id: ReconcileId,
        step: &mut Step<'_>,
        call: impl FnOnce(&mut Reconciliation, &mut Step<'_>) -> Vec<Action>,
    ) {
        let Some(running) = self.find(id) else { return };
        running.progressed = step.now;
        let rights = running.rights;
        for action in call(running, step) {
            match action {
                Action::Send(frame) => step.effects.push(SiteEffect::SendFrame(id, frame)),
                Action::SendRecords(lane, scope, items) => {
                    self.turns.gave(id.peer, id.initiator, step.now);
                    step.effects.push(SiteEffect::SendRecords(id, lane, scope, items));
                }
                Action::Finished { is_partial } => {
                    self.end(id, step);
                    self.broadcast.met(&id.peer);
                    if let Some(neighbour) = self.linked.get_mut(&id.peer).filter(|_| !is_partial) {
                        (neighbour.agreed, neighbour.agreed_rights) = (Some(step.now), rights);
                    }
                    step.effects.extend((!is_partial).then_some(SiteEffect::Agreed));
                }
                Action::Initiate => self.turns.want(id.peer, Duration::ZERO, step.now),
                Action::Failed(why) => {
                    self.end(id, step);
                    step.effects.push(SiteEffect::Violation(id.peer, why));
                }
            }
        }
    }

    /// Whether the cuts that arrive now may join the set, provided that the records before them were stored.
    pub fn accepts_cuts(&mut self, id: ReconcileId, scope: &ScopeId) -> bool {
        self.find(id).is_some_and(|running| running.receives_all_of(scope))
    }

    /// Ends a reconciliation and frees its turn.
    pub(super) fn end(&mut self, id: ReconcileId, step: &mut Step<'_>) {
        if self.remove(id, step) {
            self.turns.over(id.peer, id.initiator);
        }
    }

    /// Ends the running and the planned reconciliations with a peer.
    pub(super) fn end_all_with(&mut self, peer: NodeKey, step: &mut Step<'_>) {
        let removed = [Here, There].into_iter().filter_map(|initiator| self.running.remove(&(peer, initiator)));
        step.effects.extend(removed.map(|running| SiteEffect::CloseStream(running.id)));
        self.turns.down(&peer);
    }

    fn find(&mut self, id: ReconcileId) -> Option<&mut Reconciliation> {
        self.running.get_mut(&(id.peer, id.initiator)).filter(|running| running.id == id)
    }

    /// Removes a reconciliation and closes its stream. Returns whether it was running.
    fn remove(&mut self, id: ReconcileId, step: &mut Step<'_>) -> bool {
        let is_running = self.find(id).is_some();
        if is_running {
            self.running.remove(&(id.peer, id.initiator));
            step.effects.push(SiteEffect::CloseStream(id));
        }
        is_running
    }

    fn remove_initiated(&mut self, peer: NodeKey, step: &mut Step<'_>) {
        step.effects.extend(self.running.remove(&(peer, Here)).map(|running| SiteEffect::CloseStream(running.id)));
    }
}
