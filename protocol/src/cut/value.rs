//! The value of a cut, and the short names by which it lists records.

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, HybridTime, KindValue, Record, RecordId, StoredRecord};

/// The name of a record in a cut. Unlike a position, it is not reused by a machine that went back to a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RecordName {
    /// The record's millisecond.
    pub time: Timestamp,
    /// The first bytes of its id.
    pub id: [u8; 8],
}

impl RecordName {
    /// The name of the record with this time and id.
    #[must_use]
    pub const fn new(time: HybridTime, id: &RecordId) -> Self {
        let [a, b, c, d, e, f, g, h, ..] = id.0;
        Self { time: time.moment(), id: [a, b, c, d, e, f, g, h] }
    }

    /// The name of a record.
    #[must_use]
    pub fn of(record: &Record) -> Self {
        Self::new(record.time(), &record.id())
    }

    /// See [`HybridTime::day`].
    #[must_use]
    pub const fn day(&self) -> u32 {
        HybridTime::at(self.time).day()
    }

    /// Whether the id begins like the name.
    #[must_use]
    pub fn fits(&self, id: &RecordId) -> bool {
        id.0.starts_with(&self.id)
    }
}

/// Names in ascending order. Each time is encoded as the difference from the one before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Differences", into = "Differences")]
pub struct NameList(Vec<RecordName>);

type Differences = Vec<(u64, [u8; 8])>;

impl NameList {
    /// Whether the name is listed.
    #[must_use]
    pub fn has(&self, name: &RecordName) -> bool {
        self.0.binary_search(name).is_ok()
    }
}

impl std::ops::Deref for NameList {
    type Target = [RecordName];

    fn deref(&self) -> &[RecordName] {
        &self.0
    }
}

impl FromIterator<RecordName> for NameList {
    fn from_iter<I: IntoIterator<Item = RecordName>>(names: I) -> Self {
        let mut names: Vec<_> = names.into_iter().collect();
        names.sort_unstable();
        names.dedup();
        Self(names)
    }
}

impl From<NameList> for Differences {
    fn from(names: NameList) -> Self {
        let mut last = 0;
        names.iter().map(|name| (name.time.0 - std::mem::replace(&mut last, name.time.0), name.id)).collect()
    }
}

impl TryFrom<Differences> for NameList {
    type Error = &'static str;

    fn try_from(differences: Differences) -> Result<Self, Self::Error> {
        let mut last = 0_u64;
        let names = differences.into_iter().map(|(difference, id)| {
            last = last.checked_add(difference)?;
            Some(RecordName { time: Timestamp(last), id })
        });
        let names: Option<Vec<_>> = names.collect();
        names.filter(|names| names.is_sorted_by(|a, b| a < b)).map(Self).ok_or("the names do not ascend")
    }
}

/// The value of a cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The time of writing, as claimed by its author. No rule depends on it.
    pub written: Timestamp,
    /// The records that leave the set.
    pub drop: NameList,
    /// The records that stay as anchors.
    pub anchors: NameList,
}

layout!(Cut {
    base: [written, drop, anchors];
});

impl KindValue for Cut {
    const SINCE: FormatLevel = FormatLevel::CUTS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Names nothing, so that no record is lost.
    fn strictest(self) -> Self {
        Self { written: self.written, drop: NameList::default(), anchors: NameList::default() }
    }
}

impl Cut {
    /// The value of a record; `None` if it is no cut, or its value is missing or unreadable.
    #[must_use]
    pub fn of(held: &StoredRecord) -> Option<Self> {
        Self::from_bytes(held.value.as_deref().filter(|_| super::is_cut(&held.record))?).ok()
    }

    /// The number of names.
    #[must_use]
    pub fn len(&self) -> usize {
        self.drop.len() + self.anchors.len()
    }

    /// Whether it names nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_must_ascend() {
        for (second, is_read) in
            [((0, [2; 8]), true), ((1, [0; 8]), true), ((0, [1; 8]), false), ((u64::MAX, [2; 8]), false)]
        {
            assert_eq!(NameList::try_from(vec![(5, [1; 8]), second]).is_ok(), is_read, "{second:?}");
        }
    }
}
