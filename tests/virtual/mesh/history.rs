//! History ends on whole nodes, with a window of a second: nothing alive is lost, and nothing deleted comes back.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tests::mesh::history::{churn, count, delete, history, set_window, until_erased};
use tests::mesh::outcomes::{agree, pulls, put};
use tests::mesh::{APP, SOON, invite, said, setup, site, tags, until_administered};
use tests::node::TestNode;
use tests::{push, wait};

use super::outcomes::kit::conflicts;

/// Long enough for several windows and cuts.
const WINDOWS: Duration = Duration::from_secs(3);

fn start(window: &str, invitation: Option<String>) -> TestNode {
    let mut setup = setup(invitation);
    set_window(&mut setup, window);
    let mut node = TestNode::with(setup);
    node.setup_mut().environment.retain(|(name, _)| !name.ends_with("JOIN"));
    node
}

fn join(hub: &TestNode, name: &str, window: &str, more: &[&str]) -> TestNode {
    let node = start(window, Some(invite(hub, name, more)));
    agree(hub, &node);
    node
}

/// A site that is no authority, and an account that may push there.
fn ship_of(hub: &TestNode) -> (TestNode, tests::web::Web) {
    use tests::mesh::accounts::{PILOT, appoint, enrol, until_let_in};
    enrol(&hub.admin(), "ann");
    appoint(&hub.admin(), "library", "ann", 1);
    let ship = join(hub, "ship", "1s", &[]);
    until_let_in(&ship, "ann", PILOT);
    let ann = ship.web().signed_in("ann", PILOT);
    (ship, ann)
}

/// Writes enough history for a cut, and waits until all that is settled has been erased.
pub(super) fn forget(node: &TestNode) {
    let erased = count(node, "erased");
    churn(node, 2);
    until_erased(node, erased + 360);
}

#[virtual_fleet::test]
fn a_site_returns_after_many_windows_with_its_pushes_is_restored_and_leaves() {
    let mut hub = start("1s", None);
    let (mut ship, ann) = ship_of(&hub);
    let gone = push::image(&ann, APP, "gone", "gone");
    put(&hub, "library/app:latest", "old");
    agree(&hub, &ship);
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup").display().to_string();
    ship.cli(&["backup", &backup]).expect_success();
    hub.stop();
    let own = push::image(&ann, APP, "own", "own");
    ship.stop();
    hub.restart();
    delete(&hub, &gone.digest);
    put(&hub, "library/app:latest", "between");
    let latest = put(&hub, "library/app:latest", "new");
    forget(&hub);
    let versions = hub.cli(&["tag", "history", "library/app:latest"]).stdout();
    assert!(versions.lines().count() == 3 && versions.ends_with("earlier versions were removed\n"), "{versions}");

    for is_restored in [false, true] {
        if is_restored {
            ship.stop();
            std::fs::remove_dir_all(ship.data()).unwrap();
            ship.cli(&["restore", &backup]).expect_success();
        }
        ship.restart();
        agree(&hub, &ship);
        until_erased(&ship, 3);
        for node in [&hub, &ship] {
            assert_eq!((tags(node, APP), conflicts(node)), (vec!["latest".into(), "own".into()], vec![]));
            node.web().get(&format!("/v2/{APP}/manifests/{}", gone.digest)).expect(404);
            assert_eq!(history(node)["suspect_cut"], Value::Null);
        }
        pulls(&hub, "library/app:own", &own);
        assert!(ship.web().get("/v2/library/app/manifests/latest").body == latest.manifest);
    }
    ship.cli(&["mesh", "leave", "--yes"]).expect_success();
    assert_eq!(site(&hub, "ship").unwrap()["standing"], "ended");
    assert_eq!(tags(&hub, APP), ["latest", "own"]);
}

#[virtual_fleet::test]
fn policy_follows_a_delete_that_arrives_only_as_a_cut() {
    let mut hub = start("1s", None);
    let mut ship = join(&hub, "ship", "1s", &[]);
    let until_complete = |asked: &TestNode, images: u64| {
        let row = || {
            let status = said(asked, &["replication", "policy", "status", "--project", "library"]);
            status["policies"][0]["sites"][0].clone()
        };
        wait::within(SOON, || Some(row()).filter(|it| it["state"] == "complete" && it["held"] == images))
            .unwrap_or_else(|| panic!("{}", row()));
    };
    said(&hub, &["replication", "policy", "create", "all", "--project", "library", "--to", "ship"]);
    put(&hub, "library/app:stays", "stays");
    let gone = put(&hub, "library/app:gone", "gone");
    until_complete(&hub, 2);
    ship.stop();
    delete(&hub, &gone.digest);
    forget(&hub);
    hub.stop();
    // The ship compares its images before it hears of the cut.
    ship.restart();
    until_complete(&ship, 2);
    hub.restart();
    until_complete(&hub, 1);
}

#[virtual_fleet::test]
fn bundles_carry_cuts_only_in_order_and_an_old_one_brings_nothing_back() {
    let mut hub = start("1s", None);
    let (mut ship, ann) = ship_of(&hub);
    let gone = put(&hub, "library/app:gone", "gone");
    let whole = push::image(&ann, APP, "latest", "old");
    agree(&hub, &ship);
    ship.stop();
    let folder = tempfile::tempdir().unwrap();
    let export = |name: &str, more: &[&str]| {
        let file = folder.path().join(name).display().to_string();
        said(&hub, &[&["bundle", "export", &file], more].concat());
        file
    };
    let old = export("old", &["--since", "ship"]);
    put(&hub, "library/app:latest", "new");
    let first = export("first", &["--since", "ship"]);
    delete(&hub, &gone.digest);
    forget(&hub);
    let second = export("second", &["--since", "ship"]);
    hub.stop();
    ship.restart();

    let early = ship.cli(&["bundle", "import", &second]);
    assert!(early.code() == Some(7) && early.everything().contains("Import the earlier bundles"), "{early:?}");
    assert_eq!(history(&ship)["last_cut"], Value::Null);
    for file in [&first, &second] {
        said(&ship, &["bundle", "import", file]);
    }
    until_erased(&ship, 3);
    assert_eq!(said(&ship, &["bundle", "import", &old])["new"]["records"], 0);
    assert_eq!((tags(&ship, APP), conflicts(&ship)), (vec!["latest".into()], vec![]));
    // No bundle had the new image, so the tag falls back to the version that was cut.
    assert!(ship.web().get("/v2/library/app/manifests/latest").expect(200).body == whole.manifest);
}

#[virtual_fleet::test]
fn a_revocation_undoes_the_hasty_cut_of_a_stolen_authority() {
    let mut hub = start("35d", None);
    let thief = join(&hub, "branch", "1s", &["--authority"]);
    until_administered(&thief);
    let honest = put(&thief, "library/app:latest", "honest");
    pulls(&hub, "library/app:latest", &honest);
    hub.stop();
    let theft = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis().to_string();
    put(&thief, "library/app:latest", "evil");
    delete(&thief, &honest.digest);
    churn(&thief, 2);
    wait::until("the wait for the hub", SOON, || history(&thief)["awaited_authority"].is_string().then_some(()));
    assert_eq!(wait::within(WINDOWS, || history(&thief)["last_cut"].as_u64()), None, "the hub may have revoked a site");
    hub.restart();
    wait::until("the cut at the hub", SOON, || (count(&hub, "set_aside") >= 2).then_some(()));

    let late = hub.cli(&["mesh", "revoke", "branch", "--since", "40d", "--dry-run"]).everything();
    assert!(late.contains("gc.history"), "{late}");
    hub.cli(&["mesh", "revoke", "branch", "--since", &theft, "--yes"]).expect_success();
    wait::until("the restored records", SOON, || (count(&hub, "set_aside") == 0).then_some(()));
    pulls(&hub, "library/app:latest", &honest);
    // The hub offers restored records to other sites only after its next tick.
    wait::until("the offered records", SOON, || {
        said(&hub, &["mesh", "status"])["records"].as_u64().filter(|n| *n > 360)
    });
    let new = join(&hub, "new", "35d", &[]);
    let list = || new.web().get(&format!("/v2/{APP}/tags/list"));
    let listed = wait::until("the end of the catch-up", SOON, || Some(list()).filter(|it| it.status != 503));
    assert_eq!(listed.expect(200).json()["tags"], json!(["latest"]));
}

#[virtual_fleet::test]
fn a_revocation_spares_a_cut_that_has_counted_for_a_window() {
    let mut hub = start("35d", None);
    let mut branch = join(&hub, "branch", "1s", &["--authority"]);
    let mut ship = join(&hub, "ship", "35d", &[]);
    let gone = put(&hub, "library/app:gone", "gone");
    agree(&hub, &ship);
    ship.stop();
    delete(&hub, &gone.digest);
    churn(&hub, 2);
    wait::until("the cut at the hub", SOON, || (count(&hub, "set_aside") >= 360).then_some(()));
    branch.stop();
    hub.stop();
    set_window(hub.setup_mut(), "1s");
    hub.restart();
    until_erased(&hub, 360);
    hub.cli(&["mesh", "revoke", "branch", "--since", "1h", "--yes"]).expect_success();
    ship.restart();
    agree(&hub, &ship);
    wait::until("the cut at the ship", SOON, || tags(&ship, APP).is_empty().then_some(()));
    assert_eq!(tags(&hub, APP), [""; 0]);
}
