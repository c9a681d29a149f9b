//! Rank penalties for sites whose claims proved false.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::identity::NodeKey;

/// The penalty for a batch in which every claim was false.
const FALL: u32 = 1000;

/// The largest penalty, so that a site is eventually tried again.
const LOWEST: u32 = 16 * FALL;

/// The half-life of a penalty.
const HALF: Duration = Duration::from_secs(600);

/// The most sites tracked. Only sites that this site chose to query get an entry.
const MAX_REMEMBERED: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Penalties {
    fallen: BTreeMap<NodeKey, (u32, Duration)>,
}

impl Penalties {
    /// Returns a site's penalty, in thousandths of a rank.
    pub(super) fn of(&self, site: &NodeKey, now: Duration) -> u32 {
        self.fallen.get(site).map_or(0, |(points, at)| {
            let halves = now.saturating_sub(*at).as_secs() / HALF.as_secs();
            points.checked_shr(u32::try_from(halves).unwrap_or(u32::MAX)).unwrap_or(0)
        })
    }

    /// Records that a site had `had` of the `asked` items that it claimed.
    pub(super) fn answered(&mut self, site: NodeKey, asked: usize, had: usize, now: Duration) {
        let missing = asked.saturating_sub(had);
        let fall = u32::try_from(missing * FALL as usize / asked.max(1)).unwrap_or(FALL).min(FALL);
        if fall == 0 {
            return;
        }
        let points = (self.of(&site, now) + fall).min(LOWEST);
        if self.fallen.len() >= MAX_REMEMBERED && !self.fallen.contains_key(&site) {
            let best = self.fallen.keys().copied().min_by_key(|site| self.of(site, now));
            best.map(|best| self.fallen.remove(&best));
        }
        self.fallen.insert(site, (points, now));
    }
}
