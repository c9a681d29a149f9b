//! Placement on small cases. `simulations::placement` has the large ones.

use std::collections::BTreeSet;

use super::*;
use crate::identity::NodeKey;
use crate::record::governed::{PlacementMode, PlacementPolicy};
use crate::{Digest, Timestamp};

const NOW: Timestamp = Timestamp(100_000);

fn set(words: &str) -> BTreeSet<String> {
    words.split(' ').map(str::to_owned).collect()
}

fn rule(change: impl FnOnce(&mut PlacementPolicy)) -> PlacementRule {
    let mut policy = PlacementPolicy::default();
    change(&mut policy);
    PlacementRule::parse(&policy).unwrap()
}

/// `a` to `c` in the north, `d` to `f` in the south; `a` and `d` are hubs.
fn sites() -> Vec<PlacedSite> {
    let site = |n: u8| PlacedSite {
        key: NodeKey([n; 32]),
        name: char::from(b'a' + n).into(),
        labels: std::sync::Arc::new(
            [
                ("region", if n < 3 { "north" } else { "south" }),
                ("tier", if n.is_multiple_of(3) { "hub" } else { "shop" }),
            ]
            .map(|(label, value)| (label.to_owned(), value.to_owned()))
            .into(),
        ),
        absent: false,
        ranks_last: false,
    };
    (0..6).map(site).collect()
}

/// Pushed ten seconds after each other.
fn images() -> Vec<PlacedImage> {
    let image = |(n, tags): (u8, &str)| PlacedImage {
        digest: Digest::sha256(&[n]),
        tags: tags.split_whitespace().map(str::to_owned).collect(),
        labels: if n == 1 { vec!["approved".into()] } else { Vec::new() },
        types: vec![if n == 2 { "application/chart" } else { "application/image" }.into()],
        pushed: Timestamp(u64::from(n) * 10_000),
        first_pushed: Timestamp(u64::from(n) * 10_000),
        indexes: Vec::new(),
        release: crate::release::ReleaseRole::default(),
        is_refused: false,
    };
    (0..).zip(["v1.0.0", "v1.1.0 stable", "v2.0.0", "nightly-7", ""]).map(image).collect()
}

/// For each image, the names of its sites.
fn placed(rules: &[PlacementRule], sites: &[PlacedSite]) -> Vec<String> {
    let (placement, mut names) = (ProjectPlacement::new("shop", rules, sites), vec![BTreeSet::new(); 5]);
    placement.everywhere("app", &images(), NOW, |one| _ = names[one.image].insert(one.site.name.as_str()));
    for site in sites {
        let own: BTreeSet<_> =
            placement.at_site(&site.key, "app", &images(), NOW).iter().map(|one| one.image).collect();
        assert_eq!(own, (0..5).filter(|image| names[*image].contains(site.name.as_str())).collect(), "{}", site.name);
    }
    names.into_iter().map(String::from_iter).collect()
}

#[test]
fn each_filter_selects_its_images() {
    type Change = fn(&mut PlacementPolicy);
    let table: [(Change, &[usize]); 11] = [
        (|_| {}, &[0, 1, 2, 3]),
        (|it| it.untagged = true, &[0, 1, 2, 3, 4]),
        (|it| it.tags = set("v* other"), &[0, 1, 2]),
        (|it| it.except_tags = set("v*"), &[1, 3]),
        (|it| it.versions = "^1".into(), &[0, 1]),
        (|it| it.labels = set("approved"), &[1]),
        (|it| it.media_types = set("*/chart"), &[2]),
        (|it| it.pushed_within = 80, &[2, 3]),
        (|it| (it.tags, it.newest) = (set("v*"), 2), &[1, 2]),
        (|it| it.repositories = set("web"), &[]),
        (|it| it.projects = set("plant-*"), &[]),
    ];
    for (row, (change, expected)) in table.into_iter().enumerate() {
        let names = placed(&[rule(change)], &sites());
        assert_eq!((0..5).filter(|image| !names[*image].is_empty()).collect::<Vec<_>>(), expected, "row {row}");
    }
}

#[test]
fn selectors_choose_sites() {
    for (selectors, expected) in
        [("b f", "bf"), ("region=north", "abc"), ("region=s*&tier!=hub a", "aef"), ("floor!=2", "abcdef"), ("x", "")]
    {
        assert_eq!(placed(&[rule(|it| it.sites = set(selectors))], &sites())[0], expected, "{selectors}");
    }
    for bad in ["", "a&", "=x", "region=", "a==b", "region in (a)", "a=b,c=d"] {
        let policy = PlacementPolicy { sites: [bad.to_owned()].into(), ..PlacementPolicy::default() };
        assert!(PlacementRule::parse(&policy).is_err() && !PlacementRule::of_record(&policy).is_active(), "{bad}");
    }
}

#[test]
fn ranks_never_change_between_versions() {
    assert_eq!(placed(&[rule(|it| it.min_copies = 2)], &sites()), ["abde", "acef", "abde", "bcef", ""]);
}

#[test]
fn a_metered_site_gets_only_copies_that_no_other_can_take() {
    for (copies, is_other_absent, images) in [(1, false, 0), (2, false, 0), (1, true, 0), (2, true, 4), (3, false, 4)] {
        let mut sites = sites();
        (sites[0].ranks_last, sites[1].absent) = (true, is_other_absent);
        let placed = placed(&[rule(|it| it.min_copies = copies)], &sites);
        assert_eq!(placed.iter().filter(|names| names.contains('a')).count(), images, "{copies} {is_other_absent}");
    }
}

#[test]
fn an_absent_site_keeps_its_share_and_another_stands_in() {
    let (rules, mut sites) = ([rule(|it| it.min_copies = 1)], sites());
    let before = placed(&rules, &sites);
    sites[0].absent = true;
    for (before, after) in before.iter().zip(placed(&rules, &sites)) {
        assert!(before.chars().all(|site| after.contains(site)));
        assert_eq!(after.len(), before.len() + usize::from(before.contains('a')));
    }
}

#[test]
fn residency_binds_every_rule_even_while_it_is_disabled() {
    let resident = rule(|it| (it.allowed_regions, it.disabled, it.tags) = (set("north"), true, set("none")));
    let (rules, sites) = ([rule(|_| {}), resident], sites());
    assert_eq!(placed(&rules, &sites)[0], "abc");
    let explained = ProjectPlacement::new("shop", &rules, &sites).explain(&sites[3].key, "app", &images(), 0, NOW);
    assert!(matches!(explained[0].1, PlacementDecision::RegionForbidden(rule) if rule.policy().disabled));
    let both = [rule(|it| it.allowed_regions = set("north south")), rule(|it| it.allowed_regions = set("south west"))];
    assert_eq!(Residency::of("shop", "app", &both).regions(), Some(set("south")));
    assert!(Residency::of("shop", "app", &both).forbidding("").is_some());
}

#[test]
fn only_selected_sites_prune_and_none_beside_a_paused_policy() {
    let (sites, pruning) = (sites(), rule(|it| (it.prune, it.sites) = (true, set("a"))));
    let prunes = |rules: &[PlacementRule], site: usize| {
        ProjectPlacement::new("shop", rules, &sites).pruning_at(&sites[site].key, "app").is_some()
    };
    let rules = [pruning, rule(|it| it.disabled = true)];
    assert!(prunes(&rules[..1], 0) && !prunes(&rules[..1], 1) && !prunes(&rules, 0));
}

#[test]
fn pulls_count_by_image_on_pull_and_otherwise_by_repository() {
    let (recent, old) = (Some(Timestamp(95_000)), Some(Timestamp(0)));
    assert!(rule(|_| {}).suits_pulls(None, None, NOW));
    let eager = rule(|it| it.pulled_within = 10);
    assert!(eager.suits_pulls(None, recent, NOW) && !eager.suits_pulls(None, old, NOW));
    let on_pull = rule(|it| it.mode = PlacementMode::OnPull);
    assert!(on_pull.suits_pulls(old, old, NOW) && !on_pull.suits_pulls(None, recent, NOW));
}
