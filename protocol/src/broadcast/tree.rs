//! The eager links for the scopes of one audience.
//!
//! Each end controls its *incoming* pushes: it keeps the neighbours that deliver records first, and asks the others to
//! stop. A neighbour thus chooses whether this site pushes to it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::message::ShortRecordId;
use crate::identity::NodeKey;

/// The number of consecutive late copies after which a link may be pruned.
const LATE: u32 = 3;

/// A feed is dropped if it delivers nothing, not even late, while this many records arrive.
const SILENT: u32 = 48;

/// The delay after a change of feeds before the next is sought.
const REST: Duration = Duration::from_secs(2);

/// One link, as the scopes of the audience use it.
#[derive(Clone, Copy, Debug)]
struct Arm {
    /// This site pushes to the neighbour.
    gives: bool,
    /// The neighbour is to push to this site.
    feeds: bool,
    /// Consecutive late copies.
    late: u32,
    /// Records that arrived by other routes since it last delivered any.
    silent: u32,
}

impl Arm {
    /// A new link, eager both ways so that the first records get through.
    const NEW: Self = Self { gives: true, feeds: true, late: 0, silent: 0 };

    const fn is_feeding(&self) -> bool {
        self.feeds && self.silent < SILENT
    }
}

/// The eager links of one audience.
#[derive(Clone, Debug, Default)]
pub(super) struct Tree {
    arms: BTreeMap<NodeKey, Arm>,
    /// A record that identifies the audience in messages.
    sample: Option<ShortRecordId>,
    rest_until: Duration,
}

impl Tree {
    pub(super) fn down(&mut self, peer: &NodeKey) {
        self.arms.remove(peer);
    }

    /// Whether records are pushed to this neighbour, which must be in the audience.
    pub(super) fn gives(&mut self, peer: &NodeKey) -> bool {
        self.arms.entry(*peer).or_insert(Arm::NEW).gives
    }

    pub(super) fn set_gives(&mut self, peer: &NodeKey, gives: bool) {
        self.arms.entry(*peer).or_insert(Arm::NEW).gives = gives;
    }

    /// Records the first arrival of a record, pushed by `by` or by another route.
    pub(super) fn came(&mut self, short: ShortRecordId, by: Option<&NodeKey>) {
        self.sample = Some(short);
        if let Some(by) = by {
            self.arms.entry(*by).or_insert(Arm::NEW);
        }
        for (peer, arm) in &mut self.arms {
            if by == Some(peer) {
                // Pushed on purpose or by request: it is a feed if it was to be one.
                (arm.late, arm.silent) = (0, 0);
            } else {
                arm.silent = arm.silent.saturating_add(1);
            }
        }
    }

    /// Records a duplicate from a neighbour. Returns whether to prune it.
    pub(super) fn came_late(&mut self, by: &NodeKey, feeds: usize) -> bool {
        let enough = self.feeding() > feeds;
        let arm = self.arms.entry(*by).or_insert(Arm::NEW);
        arm.silent = 0;
        arm.late = arm.late.saturating_add(1);
        // A pruned neighbour that keeps pushing is pruned again periodically.
        let stops = arm.late >= LATE && (enough || !arm.feeds);
        if stops {
            (arm.feeds, arm.late) = (false, 0);
        }
        stops
    }

    fn feeding(&self) -> usize {
        self.arms.values().filter(|arm| arm.is_feeding()).count()
    }

    /// Picks a neighbour to graft if there are too few feeds. Returns it with a record that identifies the audience.
    pub(super) fn graft(
        &mut self,
        feeds: usize,
        now: Duration,
        pick: impl FnOnce(&[NodeKey]) -> Option<NodeKey>,
    ) -> Option<(NodeKey, ShortRecordId)> {
        let sample = self.sample?;
        if now < self.rest_until || self.feeding() >= feeds {
            return None;
        }
        let idle: Vec<NodeKey> = self.arms.iter().filter(|(_, arm)| !arm.feeds).map(|(peer, _)| *peer).collect();
        let peer = pick(&idle)?;
        self.rest_until = now + REST;
        let gives = self.gives(&peer);
        self.arms.insert(peer, Arm { gives, ..Arm::NEW });
        Some((peer, sample))
    }

    /// Makes a neighbour a feed, because it had a record that no feed delivered in time.
    pub(super) fn prefer(&mut self, peer: &NodeKey) -> bool {
        let arm = self.arms.entry(*peer).or_insert(Arm::NEW);
        let was = arm.feeds;
        (arm.feeds, arm.late, arm.silent) = (true, 0, 0);
        !was
    }
}
