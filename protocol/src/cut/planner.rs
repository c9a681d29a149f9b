//! The next cuts of one scope: it collects the settled versions of all topics, and packs their names into values.

use std::collections::{BTreeMap, BTreeSet};

use super::{Cut, RecordName};
use crate::Timestamp;
use crate::record::value::Value;
use crate::record::{MAX_VALUE, Record, RecordKey, RecordKind, RecordLookup, StoredRecord, ValueLayout as _};
use crate::trust::{Judge as _, MeshTrust};
use crate::view::{Fate, ProjectFacts, Topic, fates};

/// The most names in one cut.
const MAX_NAMES: usize = 6000;

/// A settled version.
#[derive(Debug)]
struct Settled {
    /// Its place among the cuts: its own time, or that of a later predecessor.
    order: Timestamp,
    name: RecordName,
    topic: u32,
    is_anchor: bool,
}

/// The plan for one scope. It identifies manifests and remaining records by short hashes; a collision only keeps more.
#[derive(Debug, Default)]
pub struct CutPlanner {
    facts: ProjectFacts,
    is_let_go: bool,
    most_names: usize,
    /// Whether nothing may be cut now.
    is_blocked: bool,
    topics: u32,
    settled: Vec<Settled>,
    staying: Vec<u64>,
    /// The manifests that remaining tags and indexes name.
    needed: Vec<u64>,
    /// The deleted manifests whose descriptions would go, by hash and topic, with their children.
    deleted: BTreeMap<(u64, u32), Vec<u64>>,
}

impl CutPlanner {
    /// An empty plan that takes no further topics once it has `most_names`. `is_let_go`: the project was deleted a window
    /// ago by someone who saw its content. Then all of it goes at once, since a part would no longer match what was seen.
    #[must_use]
    pub fn new(facts: ProjectFacts, is_let_go: bool, most_names: usize) -> Self {
        Self { facts, is_let_go, most_names: if is_let_go { usize::MAX } else { most_names }, ..Self::default() }
    }

    /// Adds a topic. The plan needs every topic of the scope whose kind ends, best the tags before the manifests.
    pub fn add(
        &mut self,
        records: &impl RecordLookup,
        trust: &MeshTrust,
        topic: &Topic,
        is_old: impl Fn(&Record) -> bool,
    ) {
        self.is_blocked |= self.topics == 0 && !trust.is_evaluated(&topic.scope);
        if self.is_blocked || !topic.kind.ends() {
            return;
        }
        self.topics += 1;
        let has_room = self.settled.len() < self.most_names;
        let versions = fates(records, trust, &self.facts, topic, self.is_let_go, &|record| has_room && is_old(record));
        let (before, mut order, mut children) = (self.settled.len(), Timestamp(0), Vec::new());
        let mut is_deleted = topic.kind == RecordKind::MANIFEST;
        for (held, fate) in versions {
            is_deleted &= fate != Fate::Current;
            let name = RecordName::of(&held.record);
            match fate {
                Fate::Drop | Fate::Anchor => {
                    order = order.max(name.time);
                    self.settled.push(Settled { order, name, topic: self.topics, is_anchor: fate == Fate::Anchor });
                    children.extend(manifests_named(topic, &held));
                }
                Fate::Young | Fate::Current => {
                    self.staying.push(short_name(&name));
                    self.needed.extend(manifests_named(topic, &held));
                    self.is_blocked |= self.is_let_go && matches!(topic.kind, RecordKind::TAG | RecordKind::MANIFEST);
                }
                Fate::Inert => self.staying.push(short_name(&name)),
            }
        }
        if is_deleted && self.settled.len() > before {
            self.deleted.insert((short_key(&topic.key), self.topics), children);
        }
    }

    /// The cuts to write, each following the one before. A version never comes before its predecessors.
    #[must_use]
    pub fn finish(mut self, now: Timestamp) -> Vec<Cut> {
        if self.is_blocked {
            return Vec::new();
        }
        let mut spared = BTreeSet::new();
        while let Some(key) = self.needed.pop() {
            for ((_, topic), children) in self.deleted.extract_if((key, 0)..=(key, u32::MAX), |_, _| true) {
                spared.insert(topic);
                self.needed.extend(children);
            }
        }
        // A name that fits two records could take one that has to stay.
        let mut names = self.staying;
        names.extend(self.settled.iter().map(|one| short_name(&one.name)));
        names.sort_unstable();
        let shared: BTreeSet<u64> = names.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]).collect();
        spared.extend(self.settled.iter().filter(|one| shared.contains(&short_name(&one.name))).map(|one| one.topic));
        self.settled.retain(|one| !spared.contains(&one.topic));
        self.settled.sort_by_key(|one| one.order);
        self.settled.chunks(MAX_NAMES).flat_map(|some| pack(some, now)).collect()
    }
}

/// One cut of these versions, or several if their times lie too far apart to fit.
fn pack(versions: &[Settled], written: Timestamp) -> Vec<Cut> {
    let list = |anchors| versions.iter().filter(|one| one.is_anchor == anchors).map(|one| one.name).collect();
    let cut = Cut { written, drop: list(false), anchors: list(true) };
    if cut.to_bytes().len() <= MAX_VALUE {
        return vec![cut];
    }
    versions.chunks(versions.len().div_ceil(2)).flat_map(|half| pack(half, written)).collect()
}

/// The target of a tag, or the children of an index.
fn manifests_named(topic: &Topic, held: &StoredRecord) -> Vec<u64> {
    let (repository, digests) = match held.value.as_deref().map(|bytes| Value::read(topic.kind, bytes)) {
        Some(Ok(Value::Tagged(tag))) => (topic.key.as_tag().map(|key| key.0), Vec::from_iter(tag.digest)),
        Some(Ok(Value::Pushed(index))) => (topic.key.as_manifest().map(|key| key.0), index.children),
        _ => return Vec::new(),
    };
    digests.iter().filter_map(|digest| Some(short_key(&RecordKey::manifest(repository.as_ref()?, digest)))).collect()
}

const fn short_name(name: &RecordName) -> u64 {
    u64::from_le_bytes(name.id) ^ name.time.0
}

fn short_key(key: &RecordKey) -> u64 {
    blake3::hash(key.as_bytes()).as_bytes().first_chunk().copied().map_or(0, u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settled(topic: u32, time: u64) -> Settled {
        Settled {
            order: Timestamp(time),
            name: RecordName { time: Timestamp(time), id: [7; 8] },
            topic,
            is_anchor: false,
        }
    }

    #[test]
    fn a_name_that_fits_a_remaining_record_spares_its_topic() {
        let staying = vec![short_name(&settled(3, 2).name)];
        let plan =
            CutPlanner { settled: vec![settled(1, 1), settled(1, 2), settled(2, 3)], staying, ..CutPlanner::default() };
        assert_eq!(*plan.finish(Timestamp(0))[0].drop, [settled(2, 3).name]);
    }

    #[test]
    fn long_cuts_fit_into_records_and_keep_their_order() {
        for (step, records) in [(1000, 2), (86_400_000, 4)] {
            let plan = CutPlanner {
                settled: (0..12_000).rev().map(|n| settled(1, n * step)).collect(),
                ..CutPlanner::default()
            };
            let cuts = plan.finish(Timestamp(0));
            assert_eq!(cuts.len(), records);
            assert!(cuts.iter().all(|cut| cut.to_bytes().len() <= MAX_VALUE));
            assert!(cuts.iter().flat_map(|cut| cut.drop.iter()).map(|name| name.time.0 / step).eq(0..12_000));
        }
    }
}
