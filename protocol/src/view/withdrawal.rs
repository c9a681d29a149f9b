//! Withdrawals: deletes by a site that may delete only what it wrote itself.
//!
//! A withdrawal is void if it reaches an undeleted version by another author, also through its author's own versions.
//! Otherwise a site could push over another site's image and then delete it as its own. It still *retracts* its
//! author's versions, so the other author's version is live again, and not the deleted one.

use std::collections::BTreeMap;

use super::evaluation::Judged;
use super::topic::named_edges;
use crate::identity::NodeKey;
use crate::record::StoredRecord;
use crate::record::value::Value;
use crate::trust::VoidReason;

/// The versions that a withdrawal may remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ownership {
    author: NodeKey,
    /// The home of a tag also owns the versions up to its epoch, because no other site can delete them.
    home_in: Option<u32>,
}

impl Ownership {
    /// Returns the ownership of a value's author. `None` unless the value is a withdrawal.
    pub(super) fn of(author: NodeKey, value: &Value) -> Option<Self> {
        let home_in = if let Value::Tagged(tag) = value { tag.home.then_some(tag.epoch) } else { None };
        is_withdrawal(value).then_some(Self { author, home_in })
    }

    pub(super) fn includes(self, held: &StoredRecord, version: &Judged) -> bool {
        held.record.author() == self.author || self.home_in.is_some_and(|epoch| version.standing.rank.epoch <= epoch)
    }
}

pub(super) fn is_withdrawal(value: &Value) -> bool {
    let is_marked = matches!(value, Value::Tagged(tag) if tag.withdrawn)
        || matches!(value, Value::Pushed(manifest) if manifest.withdrawn);
    is_marked && value.deletes()
}

/// The valid deletes of a topic by what they may remove; `None`: anything.
fn deletes(held: &[StoredRecord], evaluated: &[Judged]) -> BTreeMap<Option<Ownership>, Vec<usize>> {
    let mut deletes: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (at, version) in evaluated.iter().enumerate() {
        if version.standing.void.is_none() && version.standing.deletes {
            let ownership = version.reading.value().and_then(|value| Ownership::of(held[at].record.author(), value));
            deletes.entry(ownership).or_default().push(at);
        }
    }
    deletes
}

/// Returns the valid versions that name content and have no authorized delete. Only named predecessors count here: an
/// author can invent positions, but not hashes.
pub(super) fn undeleted(held: &[StoredRecord], evaluated: &[Judged]) -> Vec<usize> {
    let names_content = |at: &usize| evaluated[*at].standing.void.is_none() && !evaluated[*at].standing.deletes;
    let mut left: Vec<usize> = (0..held.len()).filter(names_content).collect();
    let named = named_edges(held);
    for (ownership, deletes) in deletes(held, evaluated) {
        let seen = reached(&named, deletes);
        left.retain(|&at| !seen[at] || ownership.is_some_and(|own| !own.includes(&held[at], &evaluated[at])));
    }
    left
}

/// Voids the withdrawals that would remove what is not their author's, and the versions that they retract.
pub(super) fn void_overreaching(held: &[StoredRecord], edges: &[Vec<usize>], evaluated: &mut [Judged]) {
    if !evaluated.iter().any(|version| version.reading.is_withdrawal()) {
        return;
    }
    let mut followers = vec![Vec::new(); edges.len()];
    for (from, targets) in edges.iter().enumerate() {
        for &to in targets {
            followers[to].push(from);
        }
    }
    let undeleted = undeleted(held, evaluated);
    for (ownership, withdrawals) in deletes(held, evaluated) {
        let Some(own) = ownership else { continue };
        let of_others = undeleted.iter().copied().filter(|&at| !own.includes(&held[at], &evaluated[at]));
        let follows_others = reached(&followers, of_others.collect());
        let overreaching: Vec<usize> = withdrawals.into_iter().filter(|&at| follows_others[at]).collect();
        for &at in &overreaching {
            evaluated[at].standing.void = Some(VoidReason::NoRight);
        }
        for ((held, version), is_beneath) in held.iter().zip(evaluated.iter_mut()).zip(reached(edges, overreaching)) {
            let is_own_push = held.record.author() == own.author && !version.standing.deletes;
            if is_beneath && is_own_push && version.reading.guard() <= own.home_in.unwrap_or(0) {
                version.standing.void.get_or_insert(VoidReason::Retracted);
            }
        }
    }
}

/// For each node, whether it is among `open` or reached from there.
pub(super) fn reached(edges: &[Vec<usize>], mut open: Vec<usize>) -> Vec<bool> {
    let mut seen = vec![false; edges.len()];
    while let Some(node) = open.pop() {
        if !std::mem::replace(&mut seen[node], true) {
            open.extend(&edges[node]);
        }
    }
    seen
}
