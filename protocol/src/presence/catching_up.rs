//! The news that a site has caught up. State lives in [`Presence`].
//!
//! A site that returns from an outage is announced at once, with a status that states its lag. A moment later it has
//! reconciled. If that news waited for the summaries, other regions would list the site as lagging for ten minutes a hop.

use super::Presence;
use super::known::Known;
use super::link::Link;
use super::status::Ills;
use crate::identity::NodeKey;

impl Presence {
    pub(super) fn ills_of(&self, site: &NodeKey) -> Ills {
        self.known.get(site).map(Known::ills).unwrap_or_default()
    }

    /// Whether a site that had the problems `before` has ended a lag since.
    pub(super) fn has_caught_up(&self, site: &NodeKey, before: Ills) -> bool {
        before.has(Ills::LAG) && !self.ills_of(site).has(Ills::LAG)
    }

    /// Queues that news for some neighbours, but not for the site itself or its reporter.
    pub(super) fn spread_catching_up(&mut self, site: NodeKey, reporter: NodeKey, is_for: impl Fn(&Link) -> bool) {
        for (peer, link) in &mut self.links {
            if *peer != site && *peer != reporter && is_for(link) {
                link.announce_catching_up(site);
            }
        }
    }
}
