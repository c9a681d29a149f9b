//! Tests that a site cannot override a home's tags, content that it did not write, or pushes that it forgot.

use super::*;
use crate::record::value::Value;

/// A project whose tags got node 1 as their home in epoch 1, and a guarded release.
fn with_release() -> (World, RecordId) {
    let (mut world, made) = World::with_project(TagMode::Converge);
    world.write(0, &Topic::project(scope()), Some(&project(open(TagMode::Home(site(1)), 1))), &[made]);
    let release = TagValue { guarded: true, ..TagValue::new(Some(digest(1)), 1, true) };
    let release = world.write(1, &tag("v1"), Some(&release.to_bytes()), &[]);
    (world, release)
}

#[test]
fn a_release_is_neither_moved_nor_deleted_from_an_earlier_epoch() {
    for (image, by_detour) in [(Some(666), false), (None, false), (Some(666), true), (None, true)] {
        let (mut world, release) = with_release();
        let mut last = release;
        if by_detour {
            last = world.write(2, &tag("v1"), Some(&names(Some(666), 9, false)), &[last]);
        }
        last = world.write(2, &tag("v1"), Some(&names(image, 0, false)), &[last]);
        assert_eq!(world.live(&tag("v1")), Some(release));
        assert_eq!(world.of(&tag("v1")).is_conflict(), image.is_some());
        world.write(0, &Topic::project(scope()), Some(&project(open(TagMode::Converge, 2))), &[]);
        let next = world.write(3, &tag("v1"), Some(&names(Some(2), 2, false)), &[last]);
        assert_eq!(world.view.resolve(&tag("v1")), [next], "a later epoch covers it");
    }
}

/// A site that was offline during the switch writes exactly this record, and has answered 201.
#[test]
fn a_new_tag_from_an_earlier_epoch_counts_until_the_home_sets_it() {
    let (mut world, _) = with_release();
    let offline = world.write(2, &tag("v2"), Some(&names(Some(2), 0, false)), &[]);
    assert_eq!(world.live(&tag("v2")), Some(offline));
    let release = world.write(1, &tag("v2"), Some(&names(Some(3), 1, true)), &[]);
    world.write(2, &tag("v2"), Some(&names(Some(4), 0, false)), &[offline]);
    assert_eq!(world.live(&tag("v2")), Some(release));
}

/// Each step is a node and what it does: push, delete or withdraw. Only node 0 has the right to delete.
#[test]
fn a_site_withdraws_only_what_no_other_site_pushed() {
    let tag_withdrawal = TagValue { withdrawn: true, ..TagValue::new(None, 0, false) }.to_bytes();
    let kinds = [
        (tag("v1"), names(Some(1), 0, false), Some(names(None, 0, false)), tag_withdrawal),
        (manifest(1), pushed(&[], 1), None, withdrawn_manifest()),
    ];
    for (steps, is_deleted) in [
        ("1p 1w", true),
        ("1p 1d", false),
        ("0p 1w", false),
        ("0p 1p 1w", false),
        ("0p 1w 1p 1w", false),
        ("1p 2p 1w", false),
        ("0p 1p 0d 1p 1w", true),
        ("2p 2w 1p 1w", true),
    ] {
        for (topic, push, delete, withdrawal) in &kinds {
            let (mut world, _) = World::with_project(TagMode::Converge);
            world.evaluate.denied.extend([1, 2].map(|n| (node(n).key(), GrantAction::Delete)));
            let mut prev = Vec::new();
            for (author, act) in steps.split(' ').map(|step| step.split_at(1)) {
                let value = match act {
                    "p" => Some(&push[..]),
                    "d" => delete.as_deref(),
                    _ => Some(&withdrawal[..]),
                };
                prev = vec![world.write(author.parse().unwrap(), topic, value, &prev)];
            }
            assert_eq!(world.of(topic).is_deleted(), is_deleted, "{steps} of a {}", topic.kind);
        }
    }
}

#[test]
fn a_withdrawal_over_another_sites_tag_brings_that_back_and_not_the_deleted_one() {
    let (mut world, _) = World::with_project(TagMode::Converge);
    let other = world.write(0, &tag("v1"), Some(&names(Some(1), 0, false)), &[]);
    let own = world.write(1, &tag("v1"), Some(&names(Some(2), 0, false)), &[other]);
    let withdrawal = TagValue { withdrawn: true, ..TagValue::new(None, 0, false) };
    world.write(1, &tag("v1"), Some(&withdrawal.to_bytes()), &[own]);
    assert_eq!(world.live(&tag("v1")), Some(other));
}

#[test]
fn a_home_withdraws_the_tags_up_to_its_epoch() {
    for (epoch, is_deleted) in [(0, true), (2, false)] {
        let (mut world, _) = with_release();
        world.write(0, &Topic::project(scope()), Some(&project(open(TagMode::Converge, 2))), &[]);
        let other = world.write(2, &tag("v2"), Some(&names(Some(2), epoch, false)), &[]);
        let withdrawal = TagValue { withdrawn: true, ..TagValue::new(None, 1, true) };
        world.write(1, &tag("v2"), Some(&withdrawal.to_bytes()), &[other]);
        assert_eq!(world.of(&tag("v2")).is_deleted(), is_deleted);
    }
}

#[test]
fn a_rolled_back_machine_uncovers_what_its_later_place_hid() {
    for (forgotten_at, next_at) in [(2, 3), (2, 2), (5, 2)] {
        let (mut world, _) = World::with_project(TagMode::Converge);
        let first = world.write_at(1, 1, &tag("v1"), Some(&names(Some(1), 0, false)), &[]);
        let forgotten = world.write_at(1, forgotten_at, &tag("v1"), Some(&names(Some(2), 0, false)), &[first]);
        world.write_at(1, next_at, &tag("v1"), Some(&names(Some(3), 0, false)), &[first]);
        assert!(world.view.rewrite_hidden(&world.set, &node(2), &[first, forgotten]).is_empty(), "only the author");
        for copy in world.view.rewrite_hidden(&world.set, &node(1), &[forgotten]) {
            world.take(&copy.record, copy.value.as_deref());
        }
        let value = |id: &RecordId| crate::view::effective::value_of(&world.set, RecordKind::TAG, id);
        let heads: Vec<Value> = world.view.heads(&tag("v1")).iter().filter_map(value).collect();
        assert_eq!(heads, [3, 2].map(|n| Value::Tagged(TagValue::new(Some(digest(n)), 0, false))));
        assert!(world.view.rewrite_hidden(&world.set, &node(1), &[forgotten]).is_empty(), "only once");
    }
}

#[test]
fn a_gap_in_a_history_is_not_taken_for_a_rollback() {
    for was_forgotten in [false, true] {
        let (mut world, _) = World::with_project(TagMode::Converge);
        let value = names(Some(1), 0, false);
        let first = world.write(1, &tag("v1"), Some(&value), &[]);
        let seen = if was_forgotten { Vec::new() } else { vec![first] };
        let late = sign(2, Position { incarnation: Incarnation(1), seq: 1 }, 5, &tag("v1"), Some(&value), &seen);
        let last = world.write(1, &tag("v1"), Some(&names(None, 0, false)), &[late.id()]);
        assert!(world.view.rewrite_hidden(&world.set, &node(1), &[first, last]).is_empty());
        world.take(&late, Some(&value));
        assert_eq!(world.view.rewrite_hidden(&world.set, &node(1), &[late.id()]).len(), usize::from(was_forgotten));
    }
}

/// The machine has received another site's version, but not yet its own that this one overwrote, and writes at a reused
/// position. Its forgotten version then follows the new one by position, and the new one follows it by id.
#[test]
fn a_rolled_back_machine_settles_the_circle_that_its_reused_place_closed() {
    for (what, theirs, latest) in [("push", Some(2), Some(3)), ("delete", Some(2), None), ("revival", None, Some(3))] {
        let (mut world, _) = World::with_project(TagMode::Converge);
        let forgotten = world.write_at(1, 5, &tag("v1"), Some(&names(Some(1), 0, false)), &[]);
        let other = world.write(2, &tag("v1"), Some(&names(theirs, 0, false)), &[forgotten]);
        let last = world.write_at(1, 2, &tag("v1"), Some(&names(latest, 0, false)), &[other]);
        // Released versions compute the same heads, so the repair has to be a record and not another rule.
        assert!([forgotten, other, last].iter().all(|id| world.standing(id).head && world.standing(id).circular));

        assert!(world.view.rewrite_hidden(&world.set, &node(2), &[other]).is_empty(), "{what}: only the author");
        for copy in world.view.rewrite_hidden(&world.set, &node(1), &[forgotten]) {
            world.take(&copy.record, copy.value.as_deref());
        }
        let found = world.of(&tag("v1"));
        assert_eq!((found.heads + found.deletes, found.is_deleted()), (1, latest.is_none()), "{what}");
        let live = found.live.and_then(|id| crate::view::effective::value_of(&world.set, RecordKind::TAG, &id));
        assert_eq!(live, latest.map(|n| Value::Tagged(TagValue::new(Some(digest(n)), 0, false))), "{what}");
        assert!(world.view.rewrite_hidden(&world.set, &node(1), &[forgotten]).is_empty(), "{what}: only once");
    }
}
