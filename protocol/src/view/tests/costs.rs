//! The cost of records, measured in bytes and reads so that the results also hold on a busy machine.

use std::cell::Cell;

use super::*;
use crate::record::{RecordLookup, StoredRecord};

/// A set that counts how many records are read.
struct Counting<'a>(&'a RecordSet, Cell<u64>);

impl RecordLookup for Counting<'_> {
    fn get(&self, id: &RecordId) -> Option<StoredRecord> {
        self.1.set(self.1.get() + 1);
        self.0.get(id)
    }

    fn versions(&self, scope: &ScopeId, kind: RecordKind, key: &RecordKey) -> Vec<RecordId> {
        self.0.versions(scope, kind, key)
    }

    fn followers(&self, id: &RecordId) -> Vec<RecordId> {
        self.0.followers(id)
    }

    fn keys(&self, scope: &ScopeId, kind: RecordKind) -> Vec<RecordKey> {
        self.0.keys(scope, kind)
    }

    fn written_by(&self, author: &NodeKey) -> Vec<(ScopeId, RecordKind, RecordKey)> {
        self.0.written_by(author)
    }

    fn at(&self, author: &NodeKey, position: Position) -> Vec<RecordId> {
        self.0.at(author, position)
    }
}

#[test]
fn the_records_of_an_image_with_eleven_blobs_take_under_1500_bytes() {
    let mut image = ManifestValue::decode(&pushed(&[], 11)).unwrap().0;
    for blob in &mut image.blobs {
        (blob.size, blob.root) = (30_000_000, Some(ContentRoot([2; 32])));
    }
    let place = Position { incarnation: Incarnation(u64::MAX), seq: 3_000_000 };
    let size =
        |topic: Topic, value: &[u8]| sign(1, place, 1 << 41, &topic, Some(value), &[]).as_bytes().len() + value.len();
    let bytes = size(manifest(1), &image.to_bytes()) + size(tag("nightly-20300101-abcdef0"), &names(Some(1), 0, false));
    assert!(bytes < 1500, "{bytes}");
}

#[test]
fn a_push_reads_a_few_records_and_a_verdict_a_few_for_each_push() {
    const PUSHES: u64 = 200;
    for tags in [1, PUSHES] {
        let (mut world, made) = World::with_project(TagMode::Converge);
        world.write(0, &Topic::project(scope()), Some(&project(open(TagMode::Home(site(1)), 1))), &[made]);
        for seq in 1..=PUSHES {
            let topic = tag(&format!("v{}", seq % tags));
            let value = TagValue { guarded: true, ..TagValue::new(Some(digest(seq)), 1, true) }.to_bytes();
            let place = Position { incarnation: Incarnation(1), seq };
            let record = sign(1, place, seq, &topic, Some(&value), &world.view.resolve(&topic));
            let id = record.id();
            world.set.insert(record, Some(value.into())).unwrap();
            let set = Counting(&world.set, Cell::new(0));
            world.view.insert(&set, &world.evaluate, &id);
            assert!(world.view.rewrite_hidden(&set, &node(2), &[id]).is_empty());
            assert!(set.1.get() <= 5, "{} reads for push {seq}", set.1.get());
        }
        world.evaluate.compromised.insert(node(1).key(), BTreeSet::new());
        let stale = StaleJudgements { authors: [node(1).key()].into(), ..StaleJudgements::default() };
        let set = Counting(&world.set, Cell::new(0));
        assert_eq!(world.view.rejudge(&set, &world.evaluate, &stale).topics.len() as u64, tags);
        assert!(set.1.get() <= 2 * PUSHES, "{} reads", set.1.get());
    }
}
