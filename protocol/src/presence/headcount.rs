//! A headcount finds the sites that are cut off behind a lost one, in all regions, at four bytes a site.
//!
//! Each site floods the key prefixes of itself and its neighbours. Once no new prefix has come for a while, all have the
//! same set, and a site outside it gets no records from them. Counts have no number: concurrent ones merge. The result
//! is unverified, like a report of a loss. State: [`Headcount`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Fault, MAX_MESSAGE, Presence, PresenceEffect};
use crate::identity::NodeKey;
use crate::overlay::Role;
use crate::roster::Roster;

/// The first byte of a message, which no [`super::Message`] has. Prefixes follow it.
pub(super) const TAG: u8 = 0xff;
/// Stands for the sites behind a neighbour that takes no part. A count that has it concludes nothing.
const INCOMPLETE: Prefix = [0; 4];
/// Begins the first message of a count on a link. Without it, the receiver has missed prefixes.
const OPENING: Prefix = [2, 0, 0, 0];
/// The delay after a loss, in which the other links to the same group time out, and leaves find another hub.
const DELAY: Duration = Duration::from_secs(30);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The silence after which a count concludes, after which it ends, and after which this site may start another.
const QUIET: Duration = Duration::from_secs(20);
const END: Duration = Duration::from_secs(35);
const REST: Duration = Duration::from_secs(45);
/// The budget: so many counts in a row, and then one in this time for each site of the mesh.
const BURST: u32 = 6;
const INTERVAL_PER_SITE: Duration = Duration::from_secs(4);

type Prefix = [u8; 4];

const fn prefix(&NodeKey([a, b, c, d, ..]): &NodeKey) -> Prefix {
    [a | 1, b, c, d]
}

fn message(to: NodeKey, prefixes: &[Prefix]) -> PresenceEffect {
    PresenceEffect::Send(to, [&[TAG], prefixes.as_flattened()].concat())
}

#[derive(Debug, Default)]
pub(super) struct Headcount {
    running: Option<Count>,
    /// The time at which to start one, and whether a return calls for it.
    due: Option<(Duration, bool)>,
    /// The time at which a new prefix last came.
    grown: Duration,
    /// The time at which the budget is full again.
    refilled: Duration,
}

#[derive(Debug, Default)]
struct Count {
    present: BTreeSet<Prefix>,
    /// The same in the order of arrival, with the sender.
    batches: Vec<(NodeKey, Vec<Prefix>)>,
    /// For each neighbour, the number of batches sent, and the time of the first.
    sent: BTreeMap<NodeKey, (usize, Duration)>,
    responded: BTreeSet<NodeKey>,
    is_concluded: bool,
}

impl Headcount {
    /// Plans a count after the loss of a neighbour.
    pub(super) fn plan(&mut self, now: Duration) {
        self.due.get_or_insert((now + DELAY, false));
    }

    /// Notes a new link. With `is_return`, it may lead to sites that are cut off.
    pub(super) fn linked(&mut self, peer: &NodeKey, is_return: bool, now: Duration) {
        self.running.as_mut().map(|count| count.sent.remove(peer));
        self.due = if is_return { Some((now, true)) } else { self.due };
    }

    fn begin(&mut self, burst: u32, sites: usize, now: Duration) {
        let interval = INTERVAL_PER_SITE * u32::try_from(sites).unwrap_or(u32::MAX);
        if self.running.is_none() && self.refilled < now + interval * burst {
            (self.running, self.grown) = (Some(Count::default()), now);
            (self.refilled, self.due) = (self.refilled.max(now) + interval, None);
        }
    }

    fn add(&mut self, from: NodeKey, mut prefixes: Vec<Prefix>, sites: usize, now: Duration) {
        let Some(count) = &mut self.running else { return };
        prefixes.retain(|prefix| !count.present.contains(prefix));
        // Other sites may know a larger roster.
        if count.present.len() + prefixes.len() > 2 * sites {
            prefixes = vec![INCOMPLETE];
        }
        prefixes.retain(|prefix| count.present.insert(*prefix));
        if !prefixes.is_empty() {
            count.batches.push((from, prefixes));
            (count.is_concluded, self.grown) = (false, now);
        }
    }
}

impl Presence {
    pub(super) fn receive_headcount(
        &mut self,
        peer: NodeKey,
        body: &[u8],
        now: Duration,
        roster: &dyn Roster,
    ) -> Option<PresenceEffect> {
        let (prefixes, []) = body.as_chunks() else { return Some(PresenceEffect::Failed(peer, Fault::Encoding)) };
        let is_opening = prefixes.first() == Some(&OPENING);
        // The starter has joined other counts than this site, so its budget may differ.
        self.headcount.begin(BURST + 2, roster.count(), now);
        let Some(count) = &mut self.headcount.running else { return is_opening.then(|| message(peer, &[INCOMPLETE])) };
        let has_gap = count.responded.insert(peer) && !is_opening;
        let prefixes = prefixes.iter().copied().filter(|it| *it != OPENING).chain(has_gap.then_some(INCOMPLETE));
        self.headcount.add(peer, prefixes.collect(), roster.count(), now);
        None
    }

    pub(super) fn tick_headcount(&mut self, now: Duration, roster: &dyn Roster) -> Vec<PresenceEffect> {
        let (state, mut effects) = (&mut self.headcount, Vec::new());
        state.running.take_if(|_| now >= state.grown + END || self.links.is_empty());
        if let Some((_, is_return)) = state.due.filter(|(due, _)| now >= *due && now >= state.grown + REST) {
            if self.links.is_empty() || self.losses.is_empty() && !is_return {
                state.due = None;
            } else {
                state.begin(BURST, roster.count(), now);
            }
        }
        let Some(count) = &state.running else { return effects };
        // Of hundreds of leaves one is always silent, and its hub speaks for it.
        let is_incomplete = self.links.iter().any(|(peer, link)| {
            let is_overdue = count.sent.get(peer).is_some_and(|(_, at)| now >= *at + RESPONSE_TIMEOUT);
            is_overdue && link.role != Some(Role::Leaf) && !count.responded.contains(peer)
        });
        let own = self.links.keys().chain([&self.me]).map(prefix).chain(is_incomplete.then_some(INCOMPLETE));
        state.add(self.me, own.collect(), roster.count(), now);
        let Some(count) = &mut state.running else { return effects };
        if now < state.grown + RESPONSE_TIMEOUT {
            for peer in self.links.keys() {
                let (sent, _) = count.sent.entry(*peer).or_insert((0, now));
                let unsent =
                    count.batches[*sent..].iter().filter(|(from, _)| from != peer).flat_map(|(_, batch)| batch);
                let unsent: Vec<_> = (*sent == 0).then_some(OPENING).into_iter().chain(unsent.copied()).collect();
                effects.extend(unsent.chunks(MAX_MESSAGE / 8).map(|chunk| message(*peer, chunk)));
                *sent = count.batches.len();
            }
        }
        if now >= state.grown + QUIET && !std::mem::replace(&mut count.is_concluded, true) {
            let is_complete = !count.present.contains(&INCOMPLETE);
            for (site, about) in &mut self.known {
                about.is_cut_off =
                    !count.present.contains(&prefix(site)) && (about.is_cut_off || is_complete && !about.is_lost());
            }
        }
        effects
    }
}
