//! Receipts, which keep a suspension from undoing earlier acts.
//!
//! A suspension names the last acts that its author had seen, and a thief can claim to have seen none. So authorities
//! of equal rank confirm each other's grants and revocations as they arrive, and a suspension spares the acts its
//! author has confirmed.

use std::collections::BTreeMap;

use super::MeshTrust;
use super::standing::{UpTo, positions, raise, reaches, upto};
use crate::Timestamp;
use crate::identity::NodeKey;
use crate::record::layout::layout;
use crate::record::{FormatLevel, GrantAction, KindValue, Position, Record, RecordId, ScopeId};

/// Most positions in one receipt. The rest follows in the next.
const MAX_CONFIRMED: usize = 1000;
/// The interval at which renewals are confirmed, since receipts are never cut. The earlier term still runs for that long,
/// and no cut has taken its record.
const RENEWALS_EVERY: std::time::Duration = std::time::Duration::from_secs(30 * 86_400);

/// An authority's confirmation of the acts of others. The key of its record is its author's. Receipts add up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActsReceipt {
    /// For each other authority, the positions of its last acts.
    pub seen: BTreeMap<NodeKey, Vec<Position>>,
}

layout!(ActsReceipt {
    base: [];
    1 => seen, level 2, optional;
});

impl KindValue for ActsReceipt {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Unchanged: confirming less would shut sites out.
    fn strictest(self) -> Self {
        self
    }
}

impl MeshTrust {
    /// The receipt that the node `me` should write now under `grant`.
    #[must_use]
    pub fn receipt_due(&self, me: &NodeKey, grant: &RecordId, now: Timestamp) -> Option<ActsReceipt> {
        if !self.allows(grant, GrantAction::Issue, &ScopeId::trust(&self.mesh), None)
            || !self.sound_grants(me).any(|sound| sound == *grant)
        {
            return None;
        }
        let is_equal = |node: &NodeKey| node != me && self.is_beside(grant, node) && !self.is_above(grant, node);

        let is_new = |(node, position): &(NodeKey, Position)| {
            self.receipts.get(&(*me, *node)).is_none_or(|confirmed| !reaches(confirmed, *position))
        };
        let unconfirmed = |acts: &BTreeMap<NodeKey, UpTo>| {
            let acts = acts.iter().filter(|(node, _)| is_equal(node));
            Vec::from_iter(
                acts.flat_map(|(node, last)| positions(last).map(|position| (*node, position))).filter(is_new),
            )
        };
        let (mut acts, mut receipt) = (unconfirmed(&self.acted), ActsReceipt::default());
        if !acts.is_empty() || self.last_receipts.get(me).is_none_or(|last| now.since(*last) >= RENEWALS_EVERY) {
            acts.extend(unconfirmed(&self.renewed_by));
        }
        for (node, position) in acts.into_iter().take(MAX_CONFIRMED) {
            receipt.seen.entry(node).or_default().push(position);
        }
        (!receipt.seen.is_empty()).then_some(receipt)
    }

    /// A receipt binds only its author, so it counts whatever became of the author.
    pub(super) fn record_receipt(&mut self, record: &Record, receipt: &ActsReceipt) {
        let author = record.author();
        let date = self.last_receipts.entry(author).or_default();
        *date = record.time().moment().max(*date);
        for (node, last) in &receipt.seen {
            raise(self.receipts.entry((author, *node)).or_default(), last.iter().copied());
        }
    }

    /// Notes a grant or revocation that counts.
    pub(super) fn record_act(&mut self, record: &Record) {
        raise(self.acted.entry(record.author()).or_default(), record.body().map(|body| body.position));
    }

    /// The acts of `node` that a suspension by `author` spares.
    pub(super) fn spared(&self, author: NodeKey, node: NodeKey, last: &[Position]) -> UpTo {
        let mut spared = upto(last);
        raise(&mut spared, self.receipts.get(&(author, node)).into_iter().flat_map(positions));
        spared
    }
}
