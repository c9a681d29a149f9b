//! Delete holds: a site keeps the bytes of the images pushed or deleted there for thirty days after they die.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::cut::is_cut;
use protocol::delete_hold::{HoldCause, HoldClock};
use protocol::record::ScopeId;
use protocol::view::Topic;
use protocol::{Digest, Timestamp};

use super::schedule::World;
use super::{DAY, Defect, Step};

const HOLD: u64 = 30 * DAY;

#[derive(Clone, Copy)]
pub(super) struct Hold {
    /// The start as the protocol computed it.
    start: Timestamp,
    /// The time at which the image died here: the true one, and by the site's clock.
    died: (u64, Timestamp),
}

#[derive(Clone, Default)]
pub(super) struct Holds {
    pub(super) images: BTreeMap<ScopeId, BTreeMap<Digest, Option<Hold>>>,
    /// The expiry clock; `None` after a start.
    pub(super) clock: Option<HoldClock>,
}

impl World {
    /// Starts the holds of images that died, and ends those of images that returned. Version 0.2 holds nothing.
    pub(super) fn update_holds(&mut self, at: usize) {
        let site = &mut self.sites[at];
        let (wall, ledger) = (site.time(self.now.saturating_add_signed(site.jump)), &site.sim.ledger);
        let (set, view) = (ledger.set(), ledger.view());
        for (scope, images) in site.holds.images.iter_mut().filter(|(_, images)| !images.is_empty()) {
            let (is_open, alive) = (view.facts(scope).is_open(), view.pinned(set, scope, &self.repository));
            for (digest, hold) in images.iter_mut() {
                if is_open && alive.contains_key(digest) {
                    self.run.count("images back from a hold", hold.take().is_some().into());
                } else if hold.is_none() {
                    let topic = Topic::manifest(*scope, &self.repository, digest);
                    let cause = HoldCause::of(view, set, ledger.trust(), ledger.key(), &topic);
                    let newest = set.iter().filter(|held| !is_cut(&held.record)).map(|held| held.record.time()).max();
                    // No retention rule runs here, so the time of the last tag must not matter.
                    let start = cause.start(wall, newest.unwrap_or_default().moment(), Timestamp(0));
                    *hold = Some(Hold { start, died: (self.now, wall) });
                }
            }
        }
    }

    /// Collects garbage after `delay`, with the clock ahead by a further `glitch`.
    ///
    /// A lasting error of the clock may shorten a hold by its size. A glitch must not.
    pub(super) fn collect(&mut self, at: usize, delay: u64, glitch: u64) -> Step {
        let (site, now) = (&mut self.sites[at], self.now + delay);
        let lasting = site.time(now.saturating_add_signed(site.jump)).0;
        let (wall, running) = (Timestamp(lasting + glitch), Duration::from_millis(site.running + delay));
        let clock = site.holds.clock.get_or_insert(HoldClock::new(wall, running));
        let through = match self.defect {
            Some(Defect::TrustsClockJumps) => Some(Timestamp(wall.0 - HOLD)),
            Some(Defect::ShortHold) => clock.expired_through(Duration::from_millis(DAY), wall, running),
            _ => clock.expired_through(Duration::from_millis(HOLD), wall, running),
        };
        for images in site.holds.images.values_mut() {
            let ended = images.extract_if(.., |_, hold| hold.is_some_and(|hold| Some(hold.start) <= through));
            for Hold { died: (died, by_clock), .. } in ended.filter_map(|(_, hold)| hold) {
                let is_short = now < died + HOLD;
                if is_short && lasting < by_clock.0 + HOLD {
                    return Err(format!("site {} dropped bytes after {} days", site.name, (now - died) / DAY).into());
                }
                self.run
                    .count(if is_short { "limit: a wrong clock shortened a hold" } else { "holds that expired" }, 1);
            }
        }
        Ok(())
    }

    pub(super) fn has_hold_and_cut(&self, at: usize) -> bool {
        let site = &self.sites[at];
        site.holds.images.values().flat_map(BTreeMap::values).any(Option::is_some)
            && site.ledger.counting_cuts().next().is_some()
    }
}
