//! A site on a machine whose clock is wrong.

use std::time::UNIX_EPOCH;

use tests::mesh::clocks::{DAY, restart_with_skew};

use super::*;

/// Pushes an image at one site, and waits until the other has its tag.
fn pushed(at: &TestNode, by: &tests::web::Web, tag: &str, seen_at: &TestNode) {
    push::image(by, "library/app", tag, &format!("app {tag}"));
    wait::until(&format!("tag {tag}\n{}", at.log()), SOON, || {
        tags(seen_at, "library/app").iter().any(|known| known == tag).then_some(())
    });
}

fn behind(node: &TestNode) -> i64 {
    said(node, &["mesh", "status"])["clock_behind"].as_i64().unwrap()
}

#[virtual_fleet::test]
#[expect(clippy::disallowed_methods, reason = "a real node goes by the real time")]
fn a_machine_without_a_battery_clock_keeps_contact() {
    // A mesh that is forty days old.
    let mut first = TestNode::with(Setup { skew: -40 * DAY, ..setup(None) });
    let token = invite(&first, "shop", &["--authority"]);
    let mut shop = TestNode::with(Setup { skew: -40 * DAY, ..setup(Some(token)) });
    wait::until("the shop", SOON, || site(&first, "shop").filter(|site| site["fresh"] == true));
    let made = said(&shop, &["user", "create", "captain", "--generate", "--admin"]);
    let password = made["password"].as_str().unwrap().to_owned();
    first.kill9();
    first.setup_mut().skew = 0;
    first.restart();

    // The shop's clock is days behind, as after being switched off, or in 1970.
    let now = std::time::SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64;
    for (skew, tag) in [(-40 * DAY, "away"), (-now + DAY, "1970")] {
        shop.kill9();
        shop.setup_mut().skew = skew;
        shop.restart();
        pushed(&first, &first.admin(), &format!("from-first-{tag}"), &shop);
        pushed(&shop, &shop.web().signed_in("captain", &password), &format!("from-shop-{tag}"), &first);
        wait::until("the time of others", SOON, || (behind(&shop) + skew).abs().lt(&120).then_some(()));
        let doctor = shop.cli(&["doctor"]);
        assert!(doctor.everything().contains("behind the mesh"), "{doctor:?}");
    }
    wait::until("the first site to believe its own clock", SOON, || (behind(&first) == 0).then_some(()));
}

/// Waits, for less than the two minutes of the smallest skew, until `latest` names an image.
fn until_latest(node: &TestNode, image: &push::PushedImage) {
    wait::until("the image under latest", Duration::from_secs(90), || {
        let answer = node.web().send("GET", "/v2/library/app/manifests/latest", &[("accept", push::MANIFEST)], &[]);
        (answer.text().as_bytes() == image.manifest).then_some(())
    });
}

#[virtual_fleet::test]
fn a_push_after_one_from_a_clock_two_minutes_ahead_stays() {
    let first = TestNode::with(setup(None));
    let shop = TestNode::with(Setup { skew: 120, ..setup(Some(invite(&first, "shop", &[]))) });
    until_latest(&first, &push::image(&limits::developer(&first, &shop), "library/app", "latest", "build 2"));
    let last = push::image(&first.admin(), "library/app", "latest", "build 3");
    for node in [&shop, &first] {
        until_latest(node, &last);
    }
    // The first site now dates its grants ahead too. A newcomer must not set its clock by that.
    let token = invite(&first, "van", &[]);
    let mut van = TestNode::with(setup(Some(token)));
    until_latest(&van, &last);
    assert_eq!(behind(&first), 0);
    drop((first, shop));
    restart_with_skew(&mut van, 0);
    assert_eq!(behind(&van), 0);
}

#[virtual_fleet::test]
fn pushes_of_a_box_days_ahead_arrive_once_its_clock_is_right() {
    let first = TestNode::with(setup(None));
    let mut shop = TestNode::with(setup(Some(invite(&first, "shop", &[]))));
    restart_with_skew(&mut shop, 3 * DAY);
    let ci = limits::developer(&first, &shop);
    push::image(&ci, "library/app", "latest", "build 1");
    let last = push::image(&ci, "library/app", "latest", "build 2");
    pushed(&first, &first.admin(), "from-first", &shop);
    assert_eq!(tags(&first, "library/app"), ["from-first"]);
    restart_with_skew(&mut shop, 0);
    until_latest(&first, &last);
}

#[virtual_fleet::test]
fn a_revocation_without_a_time_keeps_what_a_fast_box_had_sent() {
    use tests::mesh::accounts::{PILOT, appoint, enrol, until_let_in};
    let first = TestNode::with(setup(None));
    enrol(&first.admin(), "ann");
    appoint(&first.admin(), "library", "ann", 1);
    push::image(&first.admin(), "library/app", "deleted", "build 1");
    let shop = TestNode::with(Setup { skew: 300, ..setup(Some(invite(&first, "shop", &[]))) });
    until_let_in(&shop, "ann", PILOT);
    let ann = shop.web().signed_in("ann", PILOT);
    wait::until("the image", SOON, || (ann.get("/v2/library/app/manifests/deleted").status == 200).then_some(()));
    until_latest(&first, &push::image(&ann, "library/app", "latest", "build 2"));
    ann.send("DELETE", "/v2/library/app/manifests/deleted", &[], &[]).expect(202);
    said(&first, &["mesh", "revoke", "shop", "--yes"]);
    assert_eq!(tags(&first, "library/app"), ["latest"]);
}

#[virtual_fleet::test]
fn large_jump_signs_nothing_and_a_confirmed_mistake_has_a_way_back() {
    let mut hub = TestNode::with(setup(None));
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", &[]))));
    let grants = |hub: &TestNode| std::fs::read(hub.data().join("identity/mesh")).unwrap();
    let confirm = |hub: &TestNode| said(hub, &["job", "run", "confirm-clock", "--wait"]);
    let born = grants(&hub);
    restart_with_skew(&mut hub, 365 * DAY);
    for command in [&["status"][..], &["mesh", "invite", "van"]] {
        let refused = hub.cli(command);
        assert!(!refused.succeeded() && refused.everything().contains("confirm-clock"), "{refused:?}");
    }
    restart_with_skew(&mut hub, 0);
    assert!(grants(&hub) == born && behind(&hub) == 0);

    restart_with_skew(&mut hub, 365 * DAY);
    confirm(&hub);
    restart_with_skew(&mut hub, 0);
    assert!(grants(&hub) != born && behind(&hub) > 364 * DAY);
    push::image(&hub.admin(), "library/app", "meanwhile", "meanwhile");
    confirm(&hub);
    restart_with_skew(&mut hub, 0);
    assert_eq!(behind(&hub), 0);
    pushed(&hub, &hub.admin(), "afterwards", &shop);
    wait::until("the push from before", SOON, || (tags(&shop, "library/app").len() == 2).then_some(()));
}

#[virtual_fleet::test]
fn an_authority_whose_clock_is_far_ahead_does_not_take_the_other_along() {
    let mut first = TestNode::with(setup(None));
    let _shop = TestNode::with(setup(Some(invite(&first, "shop", &[]))));
    let mut standby = TestNode::with(setup(Some(invite(&first, "standby", &["--authority"]))));
    until_administered(&standby);
    // The shop must not make its first comparison while it reaches only the wrong clock.
    virtual_fleet::advance(Duration::from_secs(130));
    restart_with_skew(&mut standby, 20 * DAY);
    // A site compares the clocks at its start.
    restart_with_skew(&mut first, 0);
    wait::until("both links", SOON, || {
        let is_linked = |name| site(&first, name).is_some_and(|site| !site["path"].is_null());
        (is_linked("shop") && is_linked("standby")).then_some(())
    });
    virtual_fleet::advance(Duration::from_secs(130));
    assert_eq!(behind(&first), 0);
}
