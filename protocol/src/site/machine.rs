//! The site machine: it routes each input to one of the machines, and their effects to the others and to the driver.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::backoff::StoreBackoff;
use super::reconciliation::Reconciliation;
use super::schedule::INTERVAL;
use super::{GossipTopic, RecordIndex, SiteEffect, SiteInput};
use crate::Timestamp;
use crate::broadcast::{Broadcast, BroadcastEffect, BroadcastPlan, Notice, RecordArrival};
use crate::holdings::{Holdings, HoldingsEffect};
use crate::identity::{NodeKey, NodeSecret};
use crate::overlay::{Overlay, OverlayEffect, RememberedPeer, Role, Slots};
use crate::presence::{Presence, PresenceEffect, PresencePlan, ProcessLife};
use crate::reconcile::{ExchangeInitiator, Meetings};
use crate::record::{RecordId, ScopeId};
use crate::rng::SeededRandom;
use crate::roster::{Roster, SitePlacement};

/// The parameters of a site. Tests switch off a safeguard to show that it is needed.
#[derive(Debug)]
pub struct SitePlan {
    /// The mesh's trust scope, which is reconciled first.
    pub trust_scope: ScopeId,
    /// The overlay's parameters.
    pub slots: Slots,
    /// The broadcast's parameters.
    pub broadcast: BroadcastPlan,
    /// Safeguard: a reconciliation shows only scopes that both sites may hold.
    pub checks_rights: bool,
    /// Safeguard: a reconciliation that found either side busy is retried with the same peer, not a random one.
    pub retries_same_peer: bool,
}

impl SitePlan {
    /// The plan of an ordinary or a metered site, with all safeguards.
    #[must_use]
    pub fn new(trust_scope: ScopeId, is_metered: bool) -> Self {
        let (slots, broadcast) = if is_metered {
            (Slots::metered(), BroadcastPlan::metered())
        } else {
            (Slots::usual(), BroadcastPlan::usual())
        };
        Self { trust_scope, slots, broadcast, checks_rights: true, retries_same_peer: true }
    }
}

/// The surroundings of one input, and its effects so far.
pub(super) struct Step<'a> {
    pub(super) records: &'a mut dyn RecordIndex,
    pub(super) roster: &'a dyn Roster,
    pub(super) now: Duration,
    pub(super) effects: Vec<SiteEffect>,
}

/// The state of a neighbour that the machines share.
#[derive(Debug)]
pub(super) struct LinkedNeighbour {
    /// The placements of this site and the neighbour, by which the machines have set up the link.
    places: [Option<SitePlacement>; 2],
    /// Their [`Roster::rights_version`].
    rights: [(u64, usize); 2],
    /// The end of the last complete reconciliation on this link.
    pub(super) agreed: Option<Duration>,
    /// The value of `rights` when that reconciliation began, or else when the link did.
    pub(super) agreed_rights: [(u64, usize); 2],
}

/// The state of a site in one run of its process.
#[derive(Debug)]
pub struct SiteMachine {
    /// The sites' statuses. The driver reads them, publishes its own, and reports lost sites.
    pub presence: Presence,
    /// The sites' images. The driver reads them, and reports its own images and false claims.
    pub holdings: Holdings,
    pub(super) overlay: Overlay,
    pub(super) linked: BTreeMap<NodeKey, LinkedNeighbour>,
    /// The time at which a new record was last stored.
    pub(super) last_stored: Duration,
    pub(super) broadcast: Broadcast,
    pub(super) me: NodeKey,
    pub(super) plan: SitePlan,
    pub(super) rng: SeededRandom,
    pub(super) connected: BTreeSet<NodeKey>,
    pub(super) turns: Meetings,
    pub(super) running: BTreeMap<(NodeKey, ExchangeInitiator), Reconciliation>,
    /// The number of reconciliations that this site has initiated.
    pub(super) initiated: u64,
    /// The time of the next reconciliation with a random neighbour.
    pub(super) next_periodic: Duration,
    /// The time of a change of this site's rights, until the second reconciliation after it.
    pub(super) rights_changed: Option<Duration>,
    /// The sender of the latest bulk of records, which are not announced, and the time at which it was stored.
    pub(super) unannounced: Option<(NodeKey, Duration)>,
    pub(super) backoff: StoreBackoff,
}

impl SiteMachine {
    /// A site that starts at `now`, or `wall` by the calendar. `passive` is the last [`SiteEffect::Remember`]; `seed` must
    /// be secret and random.
    #[must_use]
    pub fn new(
        secret: NodeSecret,
        plan: SitePlan,
        passive: Vec<RememberedPeer>,
        now: Duration,
        wall: Timestamp,
        seed: [u8; 32],
    ) -> Self {
        let mut rng = SeededRandom::new(seed);
        let life = ProcessLife { start: wall, number: rng.bits() };
        let mut overlay = Overlay::new(plan.slots, rng.seed());
        overlay.recall(passive);
        Self {
            me: secret.key(),
            presence: Presence::new(secret.clone(), PresencePlan::default(), rng.seed()),
            holdings: Holdings::new(secret, life, rng.seed()),
            overlay,
            linked: BTreeMap::new(),
            last_stored: now,
            broadcast: Broadcast::new(plan.broadcast, rng.seed()),
            plan,
            connected: BTreeSet::new(),
            turns: Meetings::default(),
            running: BTreeMap::new(),
            initiated: 0,
            next_periodic: now + rng.up_to(INTERVAL),
            rights_changed: None,
            unannounced: None,
            backoff: StoreBackoff::default(),
            rng,
        }
    }

    /// Handles an input, and returns the effects in the order in which they are to be carried out.
    pub fn handle(
        &mut self,
        input: SiteInput<'_>,
        records: &mut dyn RecordIndex,
        now: Duration,
        roster: &dyn Roster,
    ) -> Vec<SiteEffect> {
        let mut step = Step { records, roster, now, effects: Vec::new() };
        self.route(input, &mut step);
        while let Some(leaf) = self.turns.next_leaf(now) {
            self.initiate(leaf, &mut step);
        }
        step.effects
    }

    fn route(&mut self, input: SiteInput<'_>, step: &mut Step<'_>) {
        let (now, roster) = (step.now, step.roster);
        match input {
            SiteInput::Tick => {
                on_presence(self.presence.tick(now, roster), step);
                on_holdings(self.holdings.tick(now, roster), step);
                self.with_overlay(step, |overlay| overlay.tick(now, roster));
                self.share_roles(now);
                let seeking = self.overlay.seek_missing(&|site| self.presence.is_missing(site), now, roster);
                self.with_overlay(step, |_| seeking);
                self.route(SiteInput::Wake, step);
                self.tick_reconciliations(step);
            }
            SiteInput::Wake => {
                let effects = self.broadcast.tick(step.records, now, roster);
                self.on_broadcast(effects, step);
            }
            SiteInput::RosterChanged => {
                self.broadcast.roster_changed(step.records, roster);
                self.with_overlay(step, |overlay| overlay.roster_changed(now, roster));
                self.follow_labels(step);
                on_presence(self.presence.roster_changed(now, roster), step);
                on_holdings(self.holdings.roster_changed(now, roster), step);
            }
            SiteInput::Connected { peer, dialled } => {
                if !self.connected.insert(peer) {
                    self.end_all_with(peer, step);
                }
                self.with_overlay(step, |overlay| overlay.connected(peer, dialled, now, roster));
                self.with_overlay(step, |overlay| overlay.test_reach(peer));
            }
            SiteInput::DialRejected(peer) => self.overlay.dial_rejected(peer, now),
            SiteInput::DialledBack(peer, is_reached) => {
                self.with_overlay(step, |overlay| overlay.dialled_back(peer, is_reached, now, roster));
            }
            SiteInput::Located { peer, is_nearby } => self.overlay.located(peer, is_nearby, now, roster),
            SiteInput::DialFailed(peer) => self.with_overlay(step, |overlay| overlay.dial_failed(peer, now, roster)),
            SiteInput::Closed(peer) => {
                self.disconnect(peer, step);
                self.with_overlay(step, |overlay| overlay.closed(peer, now, roster));
            }
            SiteInput::Dropped(peer) => self.disconnect(peer, step),
            SiteInput::Gossip(peer, GossipTopic::Overlay, bytes) => {
                self.with_overlay(step, |overlay| overlay.receive(peer, bytes, now, roster));
            }
            SiteInput::Gossip(peer, GossipTopic::Presence, bytes) => {
                on_presence(self.presence.receive(peer, bytes, now, roster), step);
            }
            SiteInput::Gossip(peer, GossipTopic::Holdings, bytes) => {
                on_holdings(self.holdings.receive(peer, bytes, now, roster), step);
            }
            SiteInput::Broadcast(peer, bytes) => {
                let effects = self.broadcast.receive(peer, bytes, step.records, now, roster);
                self.on_broadcast(effects, step);
            }
            SiteInput::QueryAnswered { peer, id, had } => on_holdings(vec![self.holdings.answer(peer, id, had)], step),
            SiteInput::Stored(records, came) => self.stored(records, came, step),
            SiteInput::ReconcileRequested(id) => self.respond(id, step),
            SiteInput::ReconcileReceived(id, frame) => self.receive_frame(id, frame, step),
            SiteInput::ReconcileProgressed(id) => self.advance(id, step, |_, _| Vec::new()),
            SiteInput::LaneSent(id, lane) => self.advance(id, step, |running, _| running.sent(lane)),
            SiteInput::ReconcileAborted(id) => self.end(id, step),
        }
    }

    /// The time of the next [`SiteInput::Wake`], if the broadcast needs one.
    pub fn due(&mut self, now: Duration) -> Option<Duration> {
        self.broadcast.due(now)
    }

    /// The neighbours in the overlay.
    pub fn neighbours(&self) -> impl Iterator<Item = NodeKey> {
        self.overlay.neighbours().map(|(peer, _)| *peer)
    }

    /// A neighbour's role; `None` for any other site.
    #[must_use]
    pub fn role(&self, peer: &NodeKey) -> Option<Role> {
        self.overlay.role(peer)
    }

    /// Whether this site depends on its hubs, and has no leaves of its own. Such a site syncs its disk rarely.
    #[must_use]
    pub fn is_attached_leaf(&self) -> bool {
        self.overlay.depends_on_hubs() && self.overlay.leaf_count() == 0
    }

    /// The overlay, for its leaves and refusals.
    #[must_use]
    pub const fn overlay(&self) -> &Overlay {
        &self.overlay
    }

    /// The end of the last complete reconciliation with a neighbour, over its present link.
    #[must_use]
    pub fn agreed_with(&self, peer: &NodeKey) -> Option<Duration> {
        self.linked.get(peer)?.agreed
    }

    /// The [`Roster::rights_version`] of this site and of a neighbour, under which they last agreed. `None` while they
    /// reconcile, or the store fails.
    #[must_use]
    pub fn agreed_rights(&self, peer: &NodeKey) -> Option<[(u64, usize); 2]> {
        let is_settled = self.store_failing_since().is_none() && self.running.keys().all(|(other, _)| other != peer);
        self.linked.get(peer).filter(|_| is_settled).map(|it| it.agreed_rights)
    }

    /// Holds back ordinary broadcast to a peer whose connection is congested.
    pub fn congested(&mut self, peer: &NodeKey, until: Duration) {
        self.broadcast.hold(peer, until);
    }

    /// Notes that a received record was not stored.
    pub fn refused(&mut self, id: &RecordId) {
        self.broadcast.refused(id);
    }

    /// Notes that the store was too busy for a peer's pushed records. A reconciliation fetches them later.
    pub fn overloaded(&mut self, from: NodeKey, ids: &[RecordId], now: Duration) {
        ids.iter().for_each(|id| self.refused(id));
        self.turns.put_off(from, self.rng.about(Duration::from_secs(10)), now);
    }

    /// Asks for a reconciliation with a peer at the next tick, unless one is planned already.
    pub fn reconcile_soon(&mut self, peer: NodeKey, now: Duration) {
        self.turns.want(peer, Duration::ZERO, now);
    }

    /// Notes that the store failed to write a peer's records. Reconciliation with that peer backs off.
    pub fn store_failed(&mut self, from: NodeKey, now: Duration) {
        self.backoff.failed(from, now);
    }

    /// Notes that the store wrote a peer's records, which ends the back-off.
    pub fn store_succeeded(&mut self) {
        self.backoff = StoreBackoff::default();
    }

    /// The time of the store's first failure since its last success.
    #[must_use]
    pub const fn store_failing_since(&self) -> Option<Duration> {
        self.backoff.since()
    }

    /// Tells the other machines which neighbours are leaves or hubs, and the overlay about the leaves of other hubs.
    fn share_roles(&mut self, now: Duration) {
        for (peer, role) in self.overlay.settled_roles(now) {
            if self.presence.set_role(peer, role) && role == Role::Leaf {
                self.turns.add_leaf(peer);
            }
        }
        self.presence.take_reported_leaves(now).into_iter().for_each(|site| self.overlay.note_leaf(site, now));
    }

    /// Sets up the links again whose ends have changed their labels or projects.
    fn follow_labels(&mut self, step: &Step<'_>) {
        let here = step.roster.place(&self.me);
        if let Some(here) = here.as_ref().filter(|here| here.is_metered != self.plan.slots.is_metered) {
            let plan = SitePlan::new(self.plan.trust_scope, here.is_metered);
            (self.plan.slots, self.plan.broadcast) = (plan.slots, plan.broadcast);
            self.broadcast.set_plan(plan.broadcast);
        }
        if self.linked.values().any(|it| it.rights[0] != step.roster.rights_version(&self.me)) {
            self.rights_changed = Some(step.now);
        }
        let changed = self.linked.iter().filter(|(peer, it)| {
            it.places != [here.clone(), step.roster.place(peer)]
                || it.rights != [&self.me, *peer].map(|site| step.roster.rights_version(site))
        });
        for peer in changed.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.link(peer, step);
            // The broadcast has dropped its queues.
            self.reconcile_soon(peer, step.now);
        }
    }

    fn link(&mut self, peer: NodeKey, step: &Step<'_>) {
        let places = [&self.me, &peer].map(|site| step.roster.place(site));
        let rights = [&self.me, &peer].map(|site| step.roster.rights_version(site));
        let agreed_rights = self.linked.get(&peer).map_or(rights, |it| it.agreed_rights);
        self.linked.insert(peer, LinkedNeighbour { places, rights, agreed_rights, agreed: self.agreed_with(&peer) });
        self.broadcast.up(peer, step.now, step.roster);
        self.presence.up(peer, step.now, step.roster);
        self.holdings.up(peer, step.now, step.roster);
        if self.role(&peer) == Some(Role::Leaf) {
            self.turns.add_leaf(peer);
        }
    }

    fn disconnect(&mut self, peer: NodeKey, step: &mut Step<'_>) {
        self.connected.remove(&peer);
        self.end_all_with(peer, step);
    }

    fn stored(&mut self, records: &[(Notice, bool)], came: RecordArrival, step: &mut Step<'_>) {
        let new = records.iter().filter(|(_, is_new)| *is_new).count();
        if new > 0 {
            self.last_stored = step.now;
            if !self.plan.slots.is_metered {
                self.next_periodic = self.next_periodic.min(step.now + INTERVAL + self.rng.up_to(INTERVAL / 3));
            }
        }
        if let RecordArrival::Bulk(peer) | RecordArrival::Reconciled(peer) = came
            && new > 0
        {
            self.turns.received(peer, new, step.now);
            if came == RecordArrival::Bulk(peer) {
                self.unannounced = Some((peer, step.now));
            }
        }
        // The broadcast waits for the outcome of each record that it delivered, also of a duplicate.
        let reported = records.iter().filter(|(_, is_new)| *is_new || matches!(came, RecordArrival::Pushed(_)));
        let notices: Vec<Notice> = reported.map(|(notice, _)| *notice).collect();
        if !notices.is_empty() {
            let effects = self.broadcast.took(&notices, came, step.now, step.roster);
            self.on_broadcast(effects, step);
        }
    }

    /// Calls the overlay, and follows its changes of neighbours in the other machines.
    fn with_overlay(&mut self, step: &mut Step<'_>, call: impl FnOnce(&mut Overlay) -> Vec<OverlayEffect>) {
        for effect in call(&mut self.overlay) {
            match effect {
                OverlayEffect::Dial(peer) => step.effects.push(SiteEffect::Dial(peer)),
                OverlayEffect::Probe(peer) => step.effects.push(SiteEffect::Probe(peer)),
                OverlayEffect::DialBack(peer) => step.effects.push(SiteEffect::DialBack(peer)),
                OverlayEffect::Locate(peer) => step.effects.push(SiteEffect::Locate(peer)),
                OverlayEffect::Close(peer) => {
                    step.effects.push(SiteEffect::Close(peer));
                    self.disconnect(peer, step);
                }
                OverlayEffect::Send(to, bytes) => {
                    step.effects.push(SiteEffect::Gossip(to, GossipTopic::Overlay, bytes))
                }
                OverlayEffect::Remember(passive) => step.effects.push(SiteEffect::Remember(passive)),
                OverlayEffect::Failed(peer, _) => {
                    step.effects.push(SiteEffect::Violation(peer, "an invalid overlay message"));
                }
                OverlayEffect::Up(peer) => {
                    self.link(peer, step);
                    // Only one of two new neighbours initiates.
                    if self.me < peer {
                        self.initiate(peer, step);
                    }
                }
                OverlayEffect::Down(peer) => {
                    self.linked.remove(&peer);
                    self.broadcast.down(&peer);
                    self.presence.down(&peer);
                    self.holdings.down(&peer);
                    self.end_all_with(peer, step);
                }
            }
        }
    }

    fn on_broadcast(&mut self, effects: Vec<BroadcastEffect>, step: &mut Step<'_>) {
        for effect in effects {
            let effect = match effect {
                BroadcastEffect::Push { to, records, urgent } => SiteEffect::Push { to, records, urgent },
                BroadcastEffect::Send { to, bytes } => SiteEffect::Broadcast(to, bytes),
                BroadcastEffect::Deliver { from, parcels } => SiteEffect::Store(from, parcels),
                BroadcastEffect::Pause { peer, until } => SiteEffect::Pause(peer, until),
                BroadcastEffect::Failed(peer, _) => SiteEffect::Violation(peer, "an invalid broadcast message"),
                BroadcastEffect::Meet(peer) => {
                    self.initiate(peer, step);
                    continue;
                }
            };
            step.effects.push(effect);
        }
    }
}

fn on_presence(effects: Vec<PresenceEffect>, step: &mut Step<'_>) {
    step.effects.extend(effects.into_iter().map(|effect| match effect {
        PresenceEffect::Send(to, bytes) => SiteEffect::Gossip(to, GossipTopic::Presence, bytes),
        PresenceEffect::Failed(peer, _) => SiteEffect::Violation(peer, "an invalid presence message"),
    }));
}

fn on_holdings(effects: Vec<HoldingsEffect>, step: &mut Step<'_>) {
    step.effects.extend(effects.into_iter().filter_map(|effect| match effect {
        HoldingsEffect::Send(to, bytes) => Some(SiteEffect::Gossip(to, GossipTopic::Holdings, bytes)),
        HoldingsEffect::Failed(peer, _) => Some(SiteEffect::Violation(peer, "an invalid holdings message")),
        HoldingsEffect::Asked { peer, id, scope, digests } => Some(SiteEffect::Query { peer, id, scope, digests }),
        // Transfers ask over their own streams, and report the outcome to the holdings.
        HoldingsEffect::Answered { .. } | HoldingsEffect::Unanswered { .. } => None,
    }));
}
