//! Sites that are removed, revoked, copied or away for long.

use tests::mesh::outcomes::{agree, pulls, put};
use tests::mesh::{SOON, has_project, said, setup, site};
use tests::node::{Setup, TestNode};
use tests::wait;

use super::kit::{authority, conflicts, two_sites, typed};
use crate::copy;

const DAY: i64 = 24 * 60 * 60;

#[virtual_fleet::test]
fn a_third_site_hands_on_what_a_removed_site_pushed() {
    let (mut first, mut shop) = two_sites();
    let mut relay = authority(&first, "relay", 0);
    wait::until("a link to the relay", SOON, || site(&shop, "relay").filter(|site| site["path"].is_string()));
    first.stop();
    let image = put(&shop, "library/app:1", "the last push");
    pulls(&relay, "library/app:1", &image);
    shop.stop();
    relay.stop();

    first.restart();
    first.cli(&["mesh", "remove", "shop", "--force", "--yes"]).expect_success();
    first.admin().get("/v2/library/app/manifests/1").expect(404);
    relay.restart();
    pulls(&first, "library/app:1", &image);
    agree(&first, &relay);

    shop.restart();
    wait::until("the refusal", SOON, || said(&shop, &["mesh", "status"])["refused_by"].get(0).cloned());
    for node in [&first, &relay] {
        assert!(site(node, "shop").unwrap()["path"].is_null());
    }
}

#[virtual_fleet::test]
fn a_project_goes_and_returns_with_the_site_that_created_it() {
    let (first, mut shop) = two_sites();
    said(&shop, &["project", "create", "team"]);
    wait::until("the project", SOON, || has_project(&first, "team").then_some(()));
    let image = put(&first, "team/app:1", "of an honest site");
    let pushed_at = said(&first, &["tag", "history", "team/app:1"])[0]["at"].to_string();
    shop.stop();

    typed(&first, "mesh revoke SITE --since TIME", &["shop", "2h"]);
    wait::until("the project to go", SOON, || (!has_project(&first, "team")).then_some(()));
    first.admin().get("/v2/team/app/manifests/1").expect(404);
    typed(&first, "mesh revoke SITE --since TIME", &["shop", &pushed_at]);
    pulls(&first, "team/app:1", &image);
}

#[virtual_fleet::test]
fn a_site_is_warned_before_its_grant_lapses_and_catches_up_after_400_days() {
    let start_on = |node: &mut TestNode, day: i64| {
        node.setup_mut().skew = day * DAY;
        node.restart();
    };
    // Day 0 is today, because `doctor` runs by the real clock.
    let mut first = TestNode::with(Setup { skew: -170 * DAY, ..setup(None) });
    let mut shop = authority(&first, "shop", -170 * DAY);
    let before = put(&shop, "library/app:before", "before");
    pulls(&first, "library/app:before", &before);
    first.stop();
    shop.stop();

    start_on(&mut shop, 0);
    let doctor = shop.cli(&["doctor"]).everything();
    assert!(doctor.contains("an expired site serves what it has"), "{doctor}");
    let offline = put(&shop, "library/app:offline", "offline");
    shop.stop();

    start_on(&mut first, 230);
    said(&first, &["job", "run", "confirm-clock", "--wait"]);
    assert_eq!(site(&first, "shop").unwrap()["standing"], "lapsed");
    pulls(&first, "library/app:before", &before);
    let missed = put(&first, "library/app:missed", "missed");
    start_on(&mut shop, 230);
    pulls(&first, "library/app:offline", &offline);
    pulls(&shop, "library/app:missed", &missed);
    assert_eq!(site(&first, "shop").unwrap()["standing"], "in");
}

#[virtual_fleet::test]
fn pushes_at_two_machines_with_one_key_conflict() {
    let (mut first, mut shop) = two_sites();
    shop.stop();
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    copy(&shop.data(), &data);
    shop.restart();
    let earlier = put(&shop, "library/app:1", "of the original");
    pulls(&first, "library/app:1", &earlier);
    shop.stop();
    first.stop();

    let mut copy = TestNode::with(Setup { data: Some(data), ..setup(None) });
    let later = put(&copy, "library/app:1", "of the copy");
    // The first site does not know the copy's address, and a node dials at once when it starts.
    copy.stop();
    first.restart();
    copy.restart();
    agree(&first, &copy);
    for node in [&first, &copy] {
        pulls(node, "library/app:1", &later);
        pulls(node, &format!("library/app@{}", earlier.digest), &earlier);
        assert_eq!(conflicts(node), ["library/app:1"]);
    }
}
