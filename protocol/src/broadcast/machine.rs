//! The broadcast state machine of one site. [`Broadcast`] owns its links, its trees, and the records it expects.

use std::collections::BTreeMap;
use std::time::Duration;

use super::link::{Link, Queued};
use super::message::{BroadcastMessage, EncodedRecord, ShortRecordId};
use super::tree::Tree;
use super::wanted::Wanted;
use super::{
    BroadcastEffect, BroadcastPlan, Fault, INLINE, MAX_ARRIVING, MAX_IDS, MAX_TREES, MAX_UNANSWERED, Notice,
    NoticeLookup, RecordArrival, SILENCE,
};
use crate::identity::NodeKey;
use crate::record::{RecordId, ScopeId, UnverifiedRecord};
use crate::rng::SeededRandom;
use crate::roster::Roster;

/// The time the owner has to confirm a delivered record, before another copy is accepted.
const KEEPING: Duration = Duration::from_secs(10);

/// The minimum charge of a record against a budget, since evaluating it costs more than its bytes.
const LEAST: usize = 512;

/// The broadcast state machine of one site.
#[derive(Clone, Debug)]
pub struct Broadcast {
    plan: BroadcastPlan,
    draw: SeededRandom,
    links: BTreeMap<NodeKey, Link>,
    trees: BTreeMap<u64, Tree>,
    wanted: Wanted,
    /// Records delivered to the owner, with the time of delivery.
    arriving: BTreeMap<ShortRecordId, Duration>,
}

impl Broadcast {
    /// A site without neighbours. The seed must be random and used for nothing else.
    #[must_use]
    pub const fn new(plan: BroadcastPlan, seed: [u8; 32]) -> Self {
        Self {
            plan,
            draw: SeededRandom::new(seed),
            links: BTreeMap::new(),
            trees: BTreeMap::new(),
            wanted: Wanted::new(),
            arriving: BTreeMap::new(),
        }
    }

    /// Changes the parameters. A neighbour keeps its own until it is added again.
    pub const fn set_plan(&mut self, plan: BroadcastPlan) {
        self.plan = plan;
    }

    /// Adds a neighbour. Its links are eager both ways until they prove redundant.
    pub fn up(&mut self, peer: NodeKey, now: Duration, roster: &dyn Roster) {
        let metered = roster.place(&peer).is_some_and(|place| place.is_metered);
        let gather = if metered { self.plan.gather.max(BroadcastPlan::metered().gather) } else { self.plan.gather };
        self.links.insert(peer, Link::new(&self.plan, gather, now));
        for tree in self.trees.values_mut() {
            tree.down(&peer);
        }
    }

    /// Removes a neighbour and its queues.
    pub fn down(&mut self, peer: &NodeKey) {
        self.links.remove(peer);
        self.trees.values_mut().for_each(|tree| tree.down(peer));
        self.wanted.down(peer);
    }

    /// Forwards records that the owner has stored.
    pub fn took(
        &mut self,
        notices: &[Notice],
        came: RecordArrival,
        now: Duration,
        roster: &dyn Roster,
    ) -> Vec<BroadcastEffect> {
        for notice in notices {
            if matches!(came, RecordArrival::Bulk(_)) && !notice.urgent {
                self.forget(&ShortRecordId::of(&notice.id));
            } else {
                self.hand_on(notice, came, now, roster);
            }
        }
        let mut effects = Vec::new();
        self.flush(now, &mut effects);
        effects
    }

    /// Reports a delivered record that was not stored, because it is malformed or deferred. Another copy is accepted.
    pub fn refused(&mut self, id: &RecordId) {
        self.arriving.remove(&ShortRecordId::of(id));
    }

    fn forget(&mut self, short: &ShortRecordId) {
        self.arriving.remove(short);
        self.wanted.came(short);
    }

    fn hand_on(&mut self, notice: &Notice, came: RecordArrival, now: Duration, roster: &dyn Roster) {
        let short = ShortRecordId::of(&notice.id);
        self.arriving.remove(&short);
        let (holders, _) = self.wanted.came(&short);
        let audience = self.audience(roster, &notice.scope);
        let tree = self.trees.entry(audience).or_default();
        let from = match came {
            RecordArrival::Here => None,
            RecordArrival::Pushed(peer) | RecordArrival::Reconciled(peer) | RecordArrival::Bulk(peer) => Some(peer),
        };
        let is_pushed = !matches!(came, RecordArrival::Reconciled(_) | RecordArrival::Bulk(_));
        if !notice.urgent && is_pushed {
            tree.came(short, from.as_ref());
        }
        for (peer, link) in &mut self.links {
            if Some(*peer) == from || holders.contains(peer) || !roster.may_hold(peer, &notice.scope) {
                continue;
            }
            // The author pushes to all neighbours, whatever they pruned, since no other site has the record.
            let gives = tree.gives(peer) || came == RecordArrival::Here;
            let queued = Queued { id: notice.id, bytes: notice.bytes };
            if notice.urgent {
                link.push(queued, true);
            } else if notice.bytes > INLINE {
                link.announce(short, false, now);
            } else if gives && is_pushed {
                link.push(queued, false);
            } else {
                link.announce(short, true, now);
            }
        }
    }

    /// Returns a scope's audience. Audiences beyond the limit share one set of links.
    fn audience(&self, roster: &dyn Roster, scope: &ScopeId) -> u64 {
        let audience = roster.audience_of(scope);
        if self.trees.contains_key(&audience) || self.trees.len() < MAX_TREES { audience } else { 0 }
    }

    /// Handles a message from a neighbour.
    pub fn receive(
        &mut self,
        peer: NodeKey,
        bytes: &[u8],
        held: &dyn NoticeLookup,
        now: Duration,
        roster: &dyn Roster,
    ) -> Vec<BroadcastEffect> {
        let mut effects = Vec::new();
        let Some(link) = self.links.get_mut(&peer) else { return effects };
        let Ok(message) = BroadcastMessage::decode(bytes) else {
            return vec![BroadcastEffect::Failed(peer, Fault::Message)];
        };
        match message {
            BroadcastMessage::Push { urgent, sheets } => {
                let cost = bytes.len().max(sheets.len() * LEAST);
                link.take.take(cost, now);
                let until = link.take.ready(now);
                // Urgent records have their own stream, so a flood on it delays only itself.
                if until > now && !urgent {
                    effects.push(BroadcastEffect::Pause { peer, until });
                }
                self.pushed(peer, urgent, sheets, held, now, roster, &mut effects);
            }
            BroadcastMessage::Announce { pushed, records } => {
                self.announced(peer, pushed, &records, held, now, &mut effects)
            }
            BroadcastMessage::Want(records) => {
                for short in records {
                    let Some(notice) = held.find(&short) else { continue };
                    // Knowing a record's id gives no right to it.
                    if roster.may_hold(&peer, &notice.scope)
                        && let Some(link) = self.links.get_mut(&peer)
                    {
                        link.push(Queued { id: notice.id, bytes: notice.bytes }, notice.urgent);
                    }
                }
            }
            BroadcastMessage::Prune(short) => self.set_gives(peer, &short, false, held, roster),
            BroadcastMessage::Graft(short) => self.set_gives(peer, &short, true, held, roster),
        }
        self.flush(now, &mut effects);
        effects
    }

    fn set_gives(
        &mut self,
        peer: NodeKey,
        short: &ShortRecordId,
        gives: bool,
        held: &dyn NoticeLookup,
        roster: &dyn Roster,
    ) {
        if let Some(notice) = held.find(short)
            && roster.may_hold(&peer, &notice.scope)
        {
            let audience = self.audience(roster, &notice.scope);
            self.trees.entry(audience).or_default().set_gives(&peer, gives);
        }
    }

    #[expect(clippy::too_many_arguments, reason = "one call site, which has just taken a message apart")]
    fn pushed(
        &mut self,
        peer: NodeKey,
        urgent: bool,
        sheets: Vec<EncodedRecord>,
        held: &dyn NoticeLookup,
        now: Duration,
        roster: &dyn Roster,
        effects: &mut Vec<BroadcastEffect>,
    ) {
        let mut parcels = Vec::new();
        for sheet in sheets {
            let Ok(parcel) = UnverifiedRecord::parse(sheet.record) else {
                effects.push(BroadcastEffect::Failed(peer, Fault::Record));
                break;
            };
            let (short, scope) = (ShortRecordId::of(&parcel.id()), parcel.scope());
            if let Some(link) = self.links.get_mut(&peer) {
                link.unanswered = 0;
            }
            // This site may not hold it, so it is neither stored nor forwarded.
            if !roster.may_hold(&roster.me(), &scope) {
                continue;
            }
            if self.is_here(&short, held, now) {
                if !urgent && roster.may_hold(&peer, &scope) {
                    self.came_late(peer, short, &scope, roster, effects);
                }
                continue;
            }
            if self.arriving.len() >= MAX_ARRIVING {
                self.arriving.retain(|_, since| *since + KEEPING > now);
            }
            if self.arriving.len() < MAX_ARRIVING {
                self.arriving.insert(short, now);
                let (_, asked) = self.wanted.came(&short);
                // It answered before any feed delivered the record, so it would be a better feed.
                if asked == Some(peer) && !urgent {
                    self.prefer(peer, short, &scope, roster, effects);
                }
                parcels.push((parcel, sheet.value));
            } else {
                effects.push(BroadcastEffect::Meet(peer));
                break;
            }
        }
        if !parcels.is_empty() {
            effects.push(BroadcastEffect::Deliver { from: peer, parcels });
        }
    }

    fn is_here(&self, short: &ShortRecordId, held: &dyn NoticeLookup, now: Duration) -> bool {
        held.find(short).is_some() || self.arriving.get(short).is_some_and(|since| *since + KEEPING > now)
    }

    fn came_late(
        &mut self,
        peer: NodeKey,
        short: ShortRecordId,
        scope: &ScopeId,
        roster: &dyn Roster,
        effects: &mut Vec<BroadcastEffect>,
    ) {
        let audience = self.audience(roster, scope);
        let stops = self.trees.entry(audience).or_default().came_late(&peer, self.plan.feeds);
        if stops {
            effects.push(BroadcastEffect::Send { to: peer, bytes: BroadcastMessage::Prune(short).encode() });
        }
    }

    fn prefer(
        &mut self,
        peer: NodeKey,
        short: ShortRecordId,
        scope: &ScopeId,
        roster: &dyn Roster,
        effects: &mut Vec<BroadcastEffect>,
    ) {
        let audience = self.audience(roster, scope);
        if roster.may_hold(&peer, scope) && self.trees.entry(audience).or_default().prefer(&peer) {
            effects.push(BroadcastEffect::Send { to: peer, bytes: BroadcastMessage::Graft(short).encode() });
        }
    }

    fn announced(
        &mut self,
        peer: NodeKey,
        pushed: bool,
        records: &[ShortRecordId],
        held: &dyn NoticeLookup,
        now: Duration,
        effects: &mut Vec<BroadcastEffect>,
    ) {
        let due = if pushed { now + self.plan.patience } else { now };
        for short in records {
            if self.is_here(short, held, now) {
                continue;
            }
            if !self.wanted.received(*short, peer, due)
                && let Some(link) = self.links.get_mut(&peer)
            {
                // It announced too many records to request one by one.
                if !std::mem::replace(&mut link.overwhelms, true) {
                    effects.push(BroadcastEffect::Meet(peer));
                }
                break;
            }
        }
        self.ask(held, now, effects);
    }

    /// Requests the announced records that are overdue.
    fn ask(&mut self, held: &dyn NoticeLookup, now: Duration, effects: &mut Vec<BroadcastEffect>) {
        let mut asks: BTreeMap<NodeKey, Vec<ShortRecordId>> = BTreeMap::new();
        while let Some(due) = self.wanted.pop_due(now, self.plan.answer) {
            if let Some(silent) = due.silent
                && let Some(link) = self.links.get_mut(&silent)
            {
                if link.unanswered == 0 {
                    link.silent_since = now;
                }
                link.unanswered += 1;
                if link.unanswered >= MAX_UNANSWERED && link.silent_since + SILENCE <= now {
                    link.unanswered = 0;
                    effects.push(BroadcastEffect::Failed(silent, Fault::Unanswered));
                }
            }
            if self.is_here(&due.short, held, now) {
                self.wanted.came(&due.short);
            } else if let Some(peer) = due.ask {
                asks.entry(peer).or_default().push(due.short);
            }
        }
        for (to, records) in asks {
            for records in records.chunks(MAX_IDS) {
                effects.push(BroadcastEffect::Send { to, bytes: BroadcastMessage::Want(records.to_vec()).encode() });
            }
        }
    }

    /// Holds back ordinary records for a peer until `until`. They wait here, where they can be overtaken and dropped,
    /// and not in the connection's queue.
    pub fn hold(&mut self, peer: &NodeKey, until: Duration) {
        if let Some(link) = self.links.get_mut(peer) {
            link.held_until = until;
        }
    }

    /// Handles changed rights by dropping queued records that a neighbour may no longer hold.
    pub fn roster_changed(&mut self, held: &dyn NoticeLookup, roster: &dyn Roster) {
        for (peer, link) in &mut self.links {
            link.keep(|short| held.find(short).is_some_and(|notice| roster.may_hold(peer, &notice.scope)));
        }
    }

    /// Records a finished reconciliation with the neighbour. Neither side is behind any more.
    pub fn met(&mut self, peer: &NodeKey) {
        if let Some(link) = self.links.get_mut(peer) {
            link.overwhelms = false;
        }
    }

    /// Does what is due ([`Broadcast::due`]).
    pub fn tick(&mut self, held: &dyn NoticeLookup, now: Duration, roster: &dyn Roster) -> Vec<BroadcastEffect> {
        let mut effects = Vec::new();
        self.ask(held, now, &mut effects);
        let draw = &mut self.draw;
        for tree in self.trees.values_mut() {
            let graft = tree.graft(self.plan.feeds, now, |idle| draw.one(idle).copied());
            if let Some((to, sample)) = graft
                && held.find(&sample).is_some_and(|notice| roster.may_hold(&to, &notice.scope))
            {
                effects.push(BroadcastEffect::Send { to, bytes: BroadcastMessage::Graft(sample).encode() });
            }
        }
        self.flush(now, &mut effects);
        effects
    }

    /// Returns the time for the next [`Broadcast::tick`]. Ticking once a second also works, except for items that must
    /// not wait that long.
    pub fn due(&mut self, now: Duration) -> Option<Duration> {
        let links = self.links.values_mut().filter_map(|link| link.due(now)).min();
        [links, self.wanted.next_due()].into_iter().flatten().min()
    }

    /// Sends everything that is ready.
    fn flush(&mut self, now: Duration, effects: &mut Vec<BroadcastEffect>) {
        for (&to, link) in &mut self.links {
            while let Some((records, urgent)) = link.next_push(now) {
                effects.push(BroadcastEffect::Push { to, records, urgent });
            }
            while let Some((pushed, records)) = link.next_news(now) {
                effects
                    .push(BroadcastEffect::Send { to, bytes: BroadcastMessage::Announce { pushed, records }.encode() });
            }
            if link.fell_behind() {
                effects.push(BroadcastEffect::Meet(to));
            }
        }
    }

    #[cfg(test)]
    pub(super) fn wanted(&self) -> usize {
        self.wanted.len()
    }
}
