//! Admission of inbound neighbours. [`Admission`] owns the lottery ranks and the recently rejected peers.
//!
//! Slots go by lottery, not by arrival order. Each key has a rank that only this site can compute, and that differs per
//! site and per [`LOTS_STAY`]. So requesting every second is no better than requesting once.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{LOTS_STAY, MAX_TURNED_AWAY, TURNED_AWAY};
use crate::identity::NodeKey;
use crate::rng::SeededRandom;

/// The lottery and the recent rejections.
#[derive(Debug)]
pub(super) struct Admission {
    lots: Lots,
    /// Rejected or displaced peers, and the time until which each is blocked.
    turned_away: BTreeMap<NodeKey, Duration>,
    /// Whether the lottery is on. A test turns it off to show its effect.
    by_lot: bool,
}

/// The secret seed of the lottery.
struct Lots([u8; 32]);

impl std::fmt::Debug for Lots {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lots").finish_non_exhaustive()
    }
}

impl Admission {
    pub(super) fn new(draw: &mut SeededRandom, by_lot: bool) -> Self {
        let mut secret = [0; 32];
        secret.chunks_exact_mut(8).for_each(|word| word.copy_from_slice(&draw.bits().to_le_bytes()));
        Self { lots: Lots(secret), turned_away: BTreeMap::new(), by_lot }
    }

    /// Returns the rank of a key in the current epoch. The lowest wins.
    fn rank(&self, peer: &NodeKey, now: Duration) -> [u8; 32] {
        // Stagger epoch changes across sites.
        let offset = u64::from(self.lots.0[0]) * LOTS_STAY.as_secs() / 256;
        let epoch = (now.as_secs() + offset) / LOTS_STAY.as_secs();
        let mut hash = blake3::Hasher::new_keyed(&self.lots.0);
        hash.update(&LOTS_STAY.as_secs().to_le_bytes()).update(&epoch.to_le_bytes()).update(&peer.0);
        *hash.finalize().as_bytes()
    }

    /// Returns the key with the worst rank.
    pub(super) fn last(&self, held: impl Iterator<Item = NodeKey>, now: Duration) -> Option<NodeKey> {
        held.max_by_key(|key| self.rank(key, now))
    }

    /// Whether a requesting peer outranks the holder of a slot.
    pub(super) fn precedes(&self, peer: &NodeKey, held: &NodeKey, now: Duration) -> bool {
        self.by_lot && self.rank(peer, now) < self.rank(held, now)
    }

    /// Blocks a rejected or displaced peer. An early retry does not extend the block.
    pub(super) fn turn_away(&mut self, peer: NodeKey, now: Duration) {
        if !self.by_lot || self.is_turned_away(&peer, now) {
            return;
        }
        if self.turned_away.len() >= MAX_TURNED_AWAY && !self.turned_away.contains_key(&peer) {
            let soonest = self.turned_away.iter().min_by_key(|(_, until)| **until).map(|(peer, _)| *peer);
            soonest.map(|peer| self.turned_away.remove(&peer));
        }
        self.turned_away.insert(peer, now + TURNED_AWAY);
    }

    /// Whether the peer was rejected or displaced recently.
    pub(super) fn is_turned_away(&self, peer: &NodeKey, now: Duration) -> bool {
        self.turned_away.get(peer).is_some_and(|until| now < *until)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.turned_away.len()
    }
}
