//! The plan for a chain of versions equals that of the general rules, for all short histories of a tag.

use super::*;
use crate::cut::RecordName;
use crate::view::evaluation::Circumstances;
use crate::view::settled::{Fate, fates_in_chain, fates_in_graph};

const VERSIONS: u32 = 4;

/// The ways in which a version can differ from a plain push.
const QUIRKS: [&str; 10] =
    ["none", "other site", "void", "delete", "anchor", "guarded", "concurrent", "gap", "rolled back", "backdated"];

/// The versions of a tag whose earlier ones were cut.
fn history(quirks: &[&str]) -> (RecordSet, Vec<RecordId>) {
    let (mut set, mut ids, [dropped, missing]) = (RecordSet::default(), Vec::new(), [1, 2].map(|n| RecordId([n; 32])));
    set.dropped.insert((scope(), RecordName::new(HybridTime(0), &dropped).id, Timestamp(0)));
    for (&quirk, n) in quirks.iter().zip(10_u64..) {
        let (mut author, mut seq, mut time) = (0, n, n);
        let (mut value, mut prev) = (TagValue::new(Some(digest(n)), 0, false), vec![*ids.last().unwrap_or(&dropped)]);
        match quirk {
            "other site" => author = 1,
            "void" => value.epoch = 9,
            "delete" => value.digest = None,
            "guarded" => (value.epoch, value.guarded) = (1, true),
            "concurrent" => (author, prev) = (2, Vec::new()),
            "gap" => prev.push(missing),
            "rolled back" => seq = 1,
            "backdated" => time = 1,
            _ => {}
        }
        let (value, position) = (value.to_bytes(), Position { incarnation: Incarnation(1), seq });
        let record = sign(author, position, time, &tag("latest"), Some(&value), &prev);
        if quirk == "anchor" {
            set.anchor(&record);
        }
        ids.push(record.id());
        set.insert(record, Some(value.into())).unwrap();
    }
    (set, ids)
}

#[test]
fn a_chain_is_cut_as_the_general_rules_say() {
    let (mut world, first) = World::with_project(TagMode::Converge);
    world.write(0, &Topic::project(scope()), Some(&project(open(TagMode::Converge, 1))), &[first]);
    let (facts, topic, mut with_drops) = (world.view.facts(&scope()), tag("latest"), 0);
    for case in 0..QUIRKS.len().pow(VERSIONS) {
        let quirks: Vec<_> = (0..VERSIONS).map(|at| QUIRKS[case / QUIRKS.len().pow(at) % QUIRKS.len()]).collect();
        let (set, ids) = history(&quirks);
        let by = Circumstances { mesh: &MESH, records: &set, evaluate: &world.evaluate, facts: &facts };
        for old in 0..(1_u32 << VERSIONS) {
            let is_old = |record: &Record| old & (1 << ids.iter().position(|id| *id == record.id()).unwrap()) != 0;
            let Some(chain) = fates_in_chain(&by, &topic, &ids, &is_old) else { continue };
            let graph = fates_in_graph(&by, &topic, &ids, false, &is_old);
            let graph: Vec<_> = graph.iter().map(|(held, fate)| (held.record.id(), *fate)).collect();
            assert_eq!(chain, graph, "{quirks:?}, old: {old:04b}");
            with_drops += usize::from(chain[0].1 == Fate::Drop);
        }
    }
    assert!(with_drops > 100, "{with_drops}");
}
