//! Cuts: signed lists of the records of a scope that have been overwritten or deleted for a *window* of time.
//!
//! A record that a cut *drops* is not in the set. A site keeps it aside for another window, in case the cut stops
//! counting, and then erases it. An *anchor* stays as a delete that is never a head, so that it still covers a
//! predecessor that arrives late. Cuts stay for ever, outside the view.
//!
//! [`counting`] decides which cuts count, [`CutAges`] which records are old, and [`CutPlanner`] what the next cuts name.
//! `docs/internals/why/history.md` gives the reason for each rule.

mod ages;
mod planner;
mod value;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use ages::{CutAges, CutRefusal, Horizon};
pub use planner::CutPlanner;
pub use value::{Cut, NameList, RecordName};

use crate::record::{HybridTime, Record, RecordId, RecordKind};
use crate::trust::MeshTrust;

/// The default window: 30 days for the operator to notice a theft, and 5 for the revocation to spread.
pub const WINDOW: Duration = Duration::from_secs(35 * 86_400);

/// The longest wait for a silent authority.
pub const PATIENCE: Duration = Duration::from_secs(180 * 86_400);

/// The number of settled records from which a scope is cut.
pub const MIN_NAMES: usize = 256;
/// The same for the trust scope, which every new site fetches whole.
pub const MIN_TRUST_NAMES: usize = 16;

/// The most times that a scope is cut in one window.
pub const CUTS_PER_WINDOW: u32 = 35;

/// The time of every cut. No clock can hold it up, and a reconciliation, which sends the newest first, sends it last.
pub const CUT_TIME: HybridTime = HybridTime(0);

/// Whether a record is of the kind `cut`.
#[must_use]
pub fn is_cut(record: &Record) -> bool {
    record.body().is_some_and(|body| body.kind == RecordKind::CUT)
}

/// Whether a cut can affect a record. See [`RecordKind::ends`].
#[must_use]
pub fn can_end(record: &Record) -> bool {
    record.body().is_some_and(|body| body.kind.ends())
}

/// The cuts of a scope that count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counting {
    /// All of them, each after its predecessors.
    pub cuts: Vec<RecordId>,
    /// Those that no other follows, ascending: the predecessors of the next cut.
    pub latest: Vec<RecordId>,
}

/// Finds the cuts that count: they are valid, and all their predecessors count. `headers` are the readable cuts of one
/// scope, in any order.
#[must_use]
pub fn counting<'a>(trust: &MeshTrust, headers: impl IntoIterator<Item = &'a Record>) -> Counting {
    let valid = headers.into_iter().filter(|record| trust.is_valid_cut(record));
    let valid: BTreeMap<RecordId, &[RecordId]> =
        valid.filter_map(|record| Some((record.id(), record.body()?.prev.as_slice()))).collect();
    let mut followers: BTreeMap<RecordId, Vec<RecordId>> = BTreeMap::new();
    for (id, prev) in &valid {
        prev.iter().for_each(|prev| followers.entry(*prev).or_default().push(*id));
    }
    let (mut cuts, mut counted, mut latest) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    let mut open: Vec<RecordId> = valid.keys().copied().collect();
    while let Some(id) = open.pop() {
        if valid[&id].iter().all(|prev| counted.contains(prev)) && counted.insert(id) {
            for prev in valid[&id] {
                latest.remove(prev);
            }
            latest.insert(id);
            cuts.push(id);
            open.extend(followers.remove(&id).unwrap_or_default());
        }
    }
    Counting { cuts, latest: latest.into_iter().collect() }
}
