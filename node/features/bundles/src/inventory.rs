//! A compact statement of the records and manifests that a site has.
//!
//! An author numbers its records, so runs of numbers describe them. A copied machine can write two records with one
//! number; a sum over the ids of each group reveals that.

use std::collections::{BTreeMap, BTreeSet};

use protocol::identity::NodeKey;
use protocol::record::{Record, ScopeId};
use protocol::{Digest, RepositoryName};
use serde::{Deserialize, Serialize};

/// Consecutive numbers in one group.
const GROUP: u64 = 1024;

/// An author, one of its incarnations, and a group of its numbers.
type GroupKey = (NodeKey, u64, u64);

/// The first eight bytes of a hash.
pub(super) fn mark(hash: &[u8]) -> u64 {
    hash.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// The mark of a manifest in a repository.
pub(super) fn manifest_mark(scope: &ScopeId, repository: &RepositoryName, digest: &Digest) -> u64 {
    let named = [&scope.0[..], &digest.to_key(), repository.as_str().as_bytes()].concat();
    mark(&blake3::derive_key("portolan bundle manifest 1", &named))
}

fn place(record: &Record) -> Option<(GroupKey, u16)> {
    let position = record.body()?.position;
    Some(((record.author(), position.incarnation.0, position.seq / GROUP), (position.seq % GROUP) as u16))
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Group {
    /// The first and last number of each run, ascending.
    runs: Vec<(u16, u16)>,
    count: u64,
    sum: u64,
}

impl Group {
    fn has(&self, number: u16) -> bool {
        let at = self.runs.partition_point(|(_, last)| *last < number);
        self.runs.get(at).is_some_and(|(first, _)| *first <= number)
    }

    fn add(&mut self, number: u16, record: &Record) {
        self.count += 1;
        self.sum = self.sum.wrapping_add(mark(&record.id().0));
        if !self.has(number) {
            self.runs.insert(self.runs.partition_point(|(_, last)| *last < number), (number, number));
            self.runs.dedup_by(|next, run| {
                let joins = run.1 + 1 == next.0;
                run.1 = if joins { next.1 } else { run.1 };
                joins
            });
        }
    }
}

/// A site's inventory of records and manifests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Inventory {
    /// The highest sequence that the site has imported from the reader of this statement.
    pub(super) imported: u64,
    groups: BTreeMap<GroupKey, Group>,
    /// The marks of the manifests that the site stores with all their blobs.
    pub(super) manifests: BTreeSet<u64>,
}

impl Inventory {
    /// Adds a record. One of an unknown format has no number, and is never listed.
    pub(super) fn add(&mut self, record: &Record) {
        if let Some((key, number)) = place(record) {
            self.groups.entry(key).or_default().add(number, record);
        }
    }

    /// Whether it lists a record with this one's number.
    pub(super) fn lists(&self, record: &Record) -> bool {
        place(record).is_some_and(|(key, number)| self.groups.get(&key).is_some_and(|group| group.has(number)))
    }

    /// Whether it has all records of `theirs`. It holds only records that `theirs` lists.
    pub(super) fn covers(&self, theirs: &Self) -> bool {
        theirs.groups.iter().all(|(key, theirs)| {
            let ours = self.groups.get(key);
            ours.is_some_and(|ours| ours.runs == theirs.runs && (ours.count > theirs.count || ours.sum == theirs.sum))
        })
    }

    /// Removes the groups whose numbers denote other records at this site. `listed` holds this site's records that the
    /// inventory lists.
    pub(super) fn forget_forks(&mut self, listed: &Self) {
        self.groups.retain(|key, theirs| {
            listed.groups.get(key).is_none_or(|ours| ours.count < theirs.count || ours.sum == theirs.sum)
        });
    }
}
