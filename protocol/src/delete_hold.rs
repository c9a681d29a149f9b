//! The delete hold: a site keeps the bytes of an image for a while after it was deleted or became void.
//!
//! This file decides when a hold starts and when it is over. The store keeps the holds.

use std::time::Duration;

use crate::Timestamp;
use crate::identity::NodeKey;
use crate::record::{GrantAction, MAX_PREV, Record, RecordId, RecordLookup, ScopeId};
use crate::trust::MeshTrust;
use crate::view::{Topic, View, ViewStore};

/// The actor prefix of a delete made by a retention rule. Account names never contain a colon.
pub const RETENTION_ACTOR: &str = "retention:";

/// The longest pause in hold expiry after a start or a clock jump.
const LONGEST_PAUSE: Duration = Duration::from_secs(6 * 3600);

/// A step of the clock beyond this is a jump.
const JUMP: Duration = Duration::from_secs(3600);

/// Whether the mesh of a node has had a second site.
#[must_use]
pub fn has_had_peers(trust: &MeshTrust, me: NodeKey) -> bool {
    trust.nodes().any(|node| node != me && node != *trust.root())
}

/// A site that forwarded a request to an authority, identified by the first bytes of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardingSite([u8; 8]);

impl ForwardingSite {
    /// The site with this key.
    #[must_use]
    pub fn of(node: &NodeKey) -> Self {
        Self(node.0.first_chunk().copied().unwrap_or_default())
    }

    /// Returns the actor suffix of the deletes that the authority writes for this site, so that they can be undone if
    /// the site was stolen.
    #[must_use]
    pub fn actor_suffix(self) -> String {
        format!(" via:{:016x}", u64::from_be_bytes(self.0))
    }
}

/// The reason a manifest is no longer alive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HoldCause {
    /// This site deleted it, or its project.
    pub is_own: bool,
    /// A retention rule deleted it, at this site or at an authority.
    pub by_retention: bool,
}

impl HoldCause {
    /// Determines the cause for a manifest topic that is not alive, at the site `me`.
    #[must_use]
    pub fn of<K: ViewStore>(
        view: &View<K>,
        records: &impl RecordLookup,
        trust: &MeshTrust,
        me: NodeKey,
        manifest: &Topic,
    ) -> Self {
        let state = view.topic(manifest);
        if state.voids > 0 {
            return Self::default();
        }
        let deletes: Vec<RecordId> = if state.is_deleted() {
            view.kept().heads(manifest, true, MAX_PREV).into_iter().map(|rank| rank.id).collect()
        } else {
            view.facts(&manifest.scope).closings().take(MAX_PREV).collect()
        };
        let deletes: Vec<Record> = deletes.iter().filter_map(|id| Some(records.get(id)?.record)).collect();
        let mesh_wide = ScopeId::mesh_wide(trust.mesh());
        let is_retention = |record: &Record| {
            record.body().is_some_and(|body| {
                body.actor.starts_with(RETENTION_ACTOR)
                    && (record.author() == me || trust.allows(&body.grant, GrantAction::Administer, &mesh_wide, None))
            })
        };
        Self {
            is_own: deletes.iter().any(|record| record.author() == me),
            by_retention: state.is_deleted() && deletes.iter().all(is_retention),
        }
    }

    /// Returns the start of the hold. The time of the newest record corrects a clock that is behind.
    ///
    /// After a retention rule, the time that the image spent untagged counts. `last_tagged` must be observed locally,
    /// because a compromised site can forge the dates of its records.
    #[must_use]
    pub fn start(self, now: Timestamp, newest_record: Timestamp, last_tagged: Timestamp) -> Timestamp {
        if self.by_retention { last_tagged } else { now.max(newest_record) }
    }
}

/// The clock that expires holds. Expiry pauses after a start, so that a site that was off receives revocations first,
/// and after a clock jump, so that a wrong date can be corrected.
#[derive(Clone, Copy, Debug)]
pub struct HoldClock {
    wall: Timestamp,
    monotonic: Duration,
}

impl HoldClock {
    /// The clock of a node that starts now.
    #[must_use]
    pub const fn new(wall: Timestamp, monotonic: Duration) -> Self {
        Self { wall, monotonic }
    }

    /// Returns the cutoff: holds that started at or before it have lasted for `period`.
    pub fn expired_through(&mut self, period: Duration, wall: Timestamp, monotonic: Duration) -> Option<Timestamp> {
        let expected = self.wall.plus(monotonic.saturating_sub(self.monotonic));
        if wall.since(expected).max(expected.since(wall)) > JUMP {
            *self = Self::new(wall, monotonic);
        }
        if monotonic.saturating_sub(self.monotonic) < (period / 30).min(LONGEST_PAUSE) {
            return None;
        }
        wall.0.checked_sub(u64::try_from(period.as_millis()).ok()?).map(Timestamp)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_hold_ends_for_six_hours_after_a_start_or_a_jump() {
        let hours = |count: u64| Duration::from_secs(count * 3600);
        let at = |hour| Timestamp(0).plus(hours(hour));
        let mut clock = HoldClock::new(at(1000), hours(0));
        for (wall, uptime, expired) in [
            (1005, 5, None),
            (1006, 6, Some(286)),
            (9000, 7, None),
            (9005, 12, None),
            (1013, 13, None),
            (1019, 19, Some(299)),
        ] {
            assert_eq!(clock.expired_through(hours(720), at(wall), hours(uptime)), expired.map(at), "{wall}");
        }
    }
}
