//! Each damage to the metadata, at a lone node and at a site of a mesh. Neither runs on with less than it had.

use std::fs;

use tests::mesh::prune::{in_step, pull, push_layers, run, stores};
use tests::mesh::recovery::DAMAGES;
use tests::mesh::undelete::serves;
use tests::mesh::{APP, sync};

use super::*;

#[virtual_fleet::test]
fn a_site_heals_itself_and_adopts_the_only_copies() {
    let mut hub = TestNode::with(setup(None));
    run(&hub, "user login-at admin tier=shop");
    let (mut shop, mut images) =
        (TestNode::with(setup(Some(invite(&hub, "shop", &["--label", "tier=shop"])))), Vec::new());
    until_administered(&shop);
    run(&hub, "replication policy create placed --project library --repository placed --to shop");
    for (name, damage) in DAMAGES {
        let rollout = format!("rollout library/placed:{name} --wait --timeout 120s");
        push_layers(&hub, &format!("library/placed:{name}"), &[&rollout], 100_000);
        run(&hub, &rollout);
        images.push(push_layers(&shop, &format!("{APP}:{name}"), &[name], 100_000));
        in_step(&hub, &shop);
        run(&shop, &format!("keep {name} --image {}", shop.registry().reference(&format!("{APP}:{name}"))));
        shop.kill9();
        damage(&shop.data().join("meta.redb"));
        shop.restart();
        until_administered(&shop);
        assert_eq!(tags(&shop, APP).len(), images.len(), "{name}");
        images.iter().for_each(|image| pull(&shop, APP, image));
        run(&hub, &rollout);
        assert_eq!(sync::metric(&shop, "replication_fetched_bytes_total"), 0, "{name}");
        run(&shop, "snapshot");
    }

    let pullable = || shop.admin().get("/api/v2.0/mesh/node/image-sets").json()["figures"]["pullable"].clone();
    wait::until("the images in use", SOON, || (pullable() == images.len()).then_some(()));

    run(&hub, "project create loose --sparse");
    in_step(&hub, &shop);
    hub.stop();
    let [unsent, moved, _] = ["library/app:unsent", "library/app:moved", "loose/app:1"]
        .map(|name| push_layers(&shop, name, &[name], 100_000));
    run(&shop, "audit list");
    shop.kill9();
    hub.restart();
    let later = push_layers(&hub, "library/app:moved", &["later"], 100);
    hub.stop();
    fs::write(shop.data().join("meta.redb"), "").unwrap();
    let web = shop.web();
    // The snapshot may lack a block, so the shop is not ready before the hub is back.
    let (ready, is_ready) = std::sync::mpsc::channel::<()>();
    std::thread::scope(|threads| {
        threads.spawn(move || {
            wait::until("the wait for the hub", SOON, || {
                web.try_send("GET", "/readyz", &[], &[]).filter(|it| it.text().contains("catching up"))
            });
            hub.restart();
            is_ready.recv().unwrap_err();
        });
        shop.restart();
        drop(ready);
    });
    run(&shop, "scrub");
    assert!(stores(&shop, &unsent.layers[0]) && shop.cli(&["status"]).stdout().contains("lost its metadata"));
    for (tag, image) in [("unsent", &unsent), ("moved", &later)] {
        let listed = shop.web().get(&format!("/api/v2.0/projects/library/repositories/app/artifacts/{tag}"));
        assert_eq!(listed.json()["digest"], image.digest.to_string(), "{tag}");
    }
    [unsent, moved].iter().for_each(|image| pull(&shop, APP, image));
    let lost = || {
        let problems = shop.cli(&["problem", "list", "--output", "json"]).everything();
        ["app:unsent@", "app:moved@", "loose/app:1@", "the names of"].map(|it| problems.contains(it))
    };
    assert_eq!(lost(), [false, true, true, false]);
    push_layers(&shop, "loose/app:1", &["again"], 100);
    assert_eq!(lost(), [false, true, false, false]);
}

#[virtual_fleet::test]
fn a_healed_authority_serves_all_but_the_projects_of_an_offline_site() {
    let mut hub = TestNode::with(setup(None));
    run(&hub, "project create charts --public");
    run(&hub, "project create crew");
    run(&hub, "project create plans --public");
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", &["--project", "library"]))));
    let mut ship = TestNode::with(setup(Some(invite(&hub, "ship", &["--project", "charts", "--project", "crew"]))));
    run(&hub, "snapshot");
    ship.stop();
    run(&hub, "project edit plans --public false");
    let [image, chart, _] =
        ["library/app:1", "charts/app:1", "plans/app:1"].map(|name| push_layers(&hub, name, &[name], 100));
    hub.stop();
    fs::write(hub.data().join("meta.redb"), "").unwrap();
    hub.restart();
    pull(&hub, APP, &image);
    drop(shop);
    hub.kill9();
    hub.restart();
    for (path, status) in [
        ("/v2/library/app/manifests/1", 200),
        ("/v2/charts/app/manifests/1", 503),
        ("/service/token?scope=repository:charts/app:pull", 503),
        ("/api/v2.0/projects/charts/repositories", 401),
        ("/v2/crew/app/manifests/1", 401),
        ("/v2/plans/app/manifests/1", 401),
    ] {
        hub.web().get(path).expect(status);
    }
    hub.admin().get("/v2/plans/app/manifests/1").expect(200);
    assert!(hub.cli(&["problem", "list"]).everything().contains("has not caught up on the project charts"));
    ship.restart();
    pull(&hub, "charts/app", &chart);
}

#[virtual_fleet::test]
fn a_bundle_from_a_site_that_is_behind_ends_no_catch_up() {
    let mut hub = TestNode::with(setup(None));
    run(&hub, "project create charts --public");
    let _shop = TestNode::with(setup(Some(invite(&hub, "shop", &["--project", "library"]))));
    let mut ship = TestNode::with(setup(Some(invite(&hub, "ship", &["--project", "charts"]))));
    run(&hub, "snapshot");
    ship.stop();
    hub.stop();
    fs::write(hub.data().join("meta.redb"), "").unwrap();
    hub.restart();
    let depot = TestNode::with(setup(Some(invite(&hub, "depot", &["--project", "library", "--project", "charts"]))));
    let status = || depot.web().get("/v2/charts/app/manifests/1").status;
    wait::until("the project that is held back", SOON, || (status() == 503).then_some(()));

    let folder = tempfile::tempdir().unwrap();
    let (file, report) = tests::mesh::bundles::export(&hub, folder.path(), "out", &["--since", "depot"]);
    assert!(report["notes"].to_string().contains("has not caught up"), "{report}");
    depot.cli(&["bundle", "import", &file]).expect_success();
    assert_eq!(status(), 503);
    ship.restart();
    wait::until("the catch-up", SOON, || (status() == 404).then_some(()));
}

#[virtual_fleet::test]
fn a_rebuild_before_the_catch_up_lists_pushes_and_does_not_put_them_back() {
    let mut hub = TestNode::with(setup(None));
    run(&hub, "project create charts --public");
    let _shop = TestNode::with(setup(Some(invite(&hub, "shop", &["--project", "library"]))));
    TestNode::with(setup(Some(invite(&hub, "ship", &["--project", "charts"])))).stop();
    run(&hub, "snapshot");
    push_layers(&hub, "charts/app:1", &["chart"], 100);
    hub.stop();
    fs::write(hub.data().join("meta.redb"), "").unwrap();
    hub.restart();
    hub.stop();
    hub.cli(&["rebuild-index", "--yes"]).expect_success();
    hub.restart();
    let is_listed = || hub.cli(&["problem", "list"]).everything().contains("put back the push of charts/app:1");
    wait::until("the problem", SOON, || is_listed().then_some(()));
    hub.web().get("/v2/charts/app/manifests/1").expect(404);
}

#[virtual_fleet::test]
fn running_founder_reopens_its_store_and_heals_with_all_small_files_gone() {
    let hub = TestNode::with(setup(None));
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", &[]))));
    // No shop has the password of the administrator.
    hub.cli(&["snapshot"]).expect_success();
    let (image, ca) =
        (push_layers(&hub, "library/app:1", &["1"], 100_000), hub.cli(&["mesh", "ca"]).stdout().to_owned());
    in_step(&hub, &shop);
    // Its first byte says that the site has peers.
    wait::until("a current spare", SOON, || fs::read(hub.data().join("spare")).ok().filter(|it| it[0] == 1));
    for file in ["meta.redb", "identity/mesh", "identity/ca", "clock"] {
        fs::remove_file(hub.data().join(file)).unwrap();
    }
    for state in ["ready, read-only\n", "ready\n"] {
        wait::until(state, SOON, || hub.web().try_send("GET", "/readyz", &[], &[]).filter(|it| it.text() == state));
    }
    pull(&hub, APP, &image);
    assert_eq!(hub.cli(&["mesh", "ca"]).stdout(), ca);
    assert!(hub.cli(&["status"]).stdout().contains("lost its metadata"));
    push_layers(&hub, "library/app:2", &["2"], 100_000);
}

#[virtual_fleet::test]
fn set_of_images_in_use_gets_a_snapshot_at_once() {
    let mut node = TestNode::plain();
    push_layers(&node, "library/app:1", &["1"], 100);
    run(&node, "snapshot");
    let newest = || fs::read_dir(node.data().join("snapshots")).unwrap().map(|it| it.unwrap().file_name()).max();
    let before = newest();
    run(&node, &format!("keep tills --image {}", node.registry().reference("library/app:1")));
    wait::until("a snapshot", SOON, || (newest() != before).then_some(()));
    node.stop();
    fs::remove_file(node.data().join("meta.redb")).unwrap();
    node.cli(&["rebuild-index", "--yes"]).expect_success();
    node.restart();
    node.admin().get("/api/v2.0/mesh/node/image-sets/tills").expect(200);
}

#[virtual_fleet::test]
fn a_lone_nodes_rebuild_puts_pushes_back_unless_the_journal_is_lost_too() {
    let mut node = TestNode::plain();
    let old = push_layers(&node, "library/app:prod", &["old"], 100);
    run(&node, "snapshot");
    run(&node, "project create later");
    // A tag counts as changed since a push of the same millisecond.
    std::thread::sleep(Duration::from_secs(1));
    let [fix, other] = ["library/app:prod", "later/app:1"].map(|name| push_layers(&node, name, &[name], 100));
    let rebuild_without = |node: &mut TestNode, files: &[&str]| {
        node.stop();
        files.iter().for_each(|file| fs::remove_file(node.data().join(file)).unwrap());
        node.cli(&["rebuild-index", "--yes"]).expect_success();
        node.restart();
        node.cli(&["problem", "list", "--output", "json"]).everything()
    };
    let problems = rebuild_without(&mut node, &["meta.redb"]);
    assert!(!problems.contains("lost its metadata"), "{problems}");
    assert!(serves(&node, "library/app:prod", &fix) && serves(&node, "later/app:1", &other));
    pull(&node, APP, &old);
    node.admin().get(&format!("/v2/lost-found/recovered/manifests/{}", fix.digest)).expect(404);

    run(&node, "snapshot");
    let last = push_layers(&node, "library/app:last", &["last"], 100);
    let problems = rebuild_without(&mut node, &["meta.redb", "meta.journal"]);
    assert!(problems.contains("put back the push of library/app:last@"), "{problems}");
    assert!(serves(&node, &format!("lost-found/recovered@{}", last.digest), &last));
}
