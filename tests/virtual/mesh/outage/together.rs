//! Gates, policies, retention and a small disk together: what commands say is what a pull gets.

use tests::mesh::APP;
use tests::mesh::outage::together::{ATTESTATION, SIGNATURE, attach};
use tests::mesh::prune::{prune, pull as pull_image};

use super::super::retention::{reason, retention};
use super::*;

fn is_refused(node: &TestNode) -> bool {
    pull(node, APP).is_err_and(|why| why.contains("403"))
}

#[virtual_fleet::test]
fn refused_builds_do_not_displace_the_signed_release() {
    let mut sites = Sites::start();
    let Sites { hub, shop } = &sites;
    run(hub, "project edit library --set enable_content_trust_cosign=true");
    run(hub, "replication policy create shops --project library --newest 1 --to shop --prune-copies");
    let release = image(hub, APP, "v1", &["release"]);
    push::manifest(&hub.admin(), APP, "latest", &release.manifest).expect(201);
    attach(hub, &release.manifest, SIGNATURE);
    run(hub, "rollout library/app:latest --wait --timeout 60s");
    let builds = ["one", "two"].map(|seed| {
        let build = image(hub, APP, "latest", &[seed]);
        attach(hub, &build.manifest, ATTESTATION);
        until_stored(shop, &build);
        build
    });
    sites.sync();
    assert!(is_refused(shop));
    assert!(
        run(shop, "why pull library/app:latest")["then"].as_str().unwrap().starts_with("the newest version is refused")
    );
    let rollout = run(hub, "rollout library/app:latest");
    assert_eq!((&rollout["stored"], &rollout["failing"]), (&json!(0), &json!(1)), "{rollout}");
    let matrix = hub.admin().get("/api/v2.0/mesh/placement/matrix?site=shop").json();
    assert_eq!([0, 1].map(|row| matrix["images"][row]["cells"][0]["refusal"].is_string()), [true, false], "{matrix}");
    wait::until("the refusal in the policy's status", SOON, || {
        let status = hub.cli(&["replication", "policy", "status", "--wait", "--timeout", "1ms"]);
        assert_eq!(status.code(), Some(7));
        status.stdout().contains("stored, but refused").then_some(())
    });
    let accessory = |tag| {
        hub.admin().get(&format!("/api/v2.0/projects/library/repositories/app/artifacts/{tag}/accessories")).json()[0]["type"].take()
    };
    assert_eq!(["v1", "latest"].map(accessory), ["signature.cosign", "subject.accessory"]);
    retention(hub, "create last --newest 1");
    assert_eq!(reason(&retention(hub, "run --dry-run"), "v1"), "rule last");
    prune(shop);

    sites.cut();
    wait::until("the signed version", SOON, || pull(&sites.shop, APP).ok().filter(|it| *it == release.digest));
    run(&sites.shop, &format!("artifact block {APP}@{} --reason crashes", builds[1].digest));
    assert!(is_refused(&sites.shop));
}

#[virtual_fleet::test]
fn an_offline_site_keeps_its_images_and_does_not_count_for_a_moved_tag() {
    let mut sites = Sites::start();
    let Sites { hub, shop } = &mut sites;
    run(hub, "project edit library --set retention_without_sites=shop");
    run(hub, "replication policy create shops --project library --tag v* --to shop");
    retention(hub, "create last --newest 1");
    let [_, release] = ["running", "v1"].map(|tag| image(hub, APP, tag, &[tag]));
    run(hub, "rollout library/app:v1 --wait --timeout 60s");
    run(shop, &format!("keep tills --image {} --wait 60s", shop.registry().reference("library/app:running")));
    run(hub, "replication policy status --wait --timeout 60s");
    // A site sends its next figures only after it has announced its images.
    for (total, image) in [(2, "second"), (3, "third")] {
        run(shop, &format!("keep {image} --image {image}"));
        let figures =
            || hub.admin().get("/api/v2.0/mesh/site-list?site=shop").json()["sites"][0]["in_use"]["figures"].take();
        wait::until("the figures", SOON, || (figures()["total"] == total).then_some(()));
    }
    shop.stop();
    wait::until("the shop's absence", SOON, || run(hub, "rollout library/app:v1")["sites"][0]["as_of"].as_u64());
    push::manifest(&hub.admin(), APP, "prod", &release.manifest).expect(201);
    let stored = ["v1", "prod"].map(|tag| run(hub, &format!("rollout {APP}:{tag}"))["stored"].clone());
    assert_eq!(stored, [1, 0]);
    assert_eq!(reason(&retention(hub, "run --dry-run"), "running"), "in use at a site, by its last answer");
}

#[virtual_fleet::test]
fn a_site_fetches_the_layers_of_an_index_that_it_acknowledged() {
    let sites = Sites::start();
    let child = image(&sites.hub, APP, "", &["platform"]);
    sites.sync();
    push::manifest(&sites.shop.admin(), APP, "v1", push::index(&[&child.manifest]).to_string().as_bytes()).expect(201);
    until_stored(&sites.shop, &child);
}

#[virtual_fleet::test]
fn a_tag_falls_back_until_the_records_of_its_platforms_arrive() {
    let mut sites = Sites::start();
    let Sites { hub, shop } = &mut sites;
    run(hub, "user login-at admin tier=hub tier=shop");
    let ci = TestNode::with(setup(Some(invite(hub, "ci", &["--label", "tier=shop", "--label", "record-limit=100"]))));
    until_administered(&ci);
    let (before, children) = index(&ci, APP, "latest", "before", &["amd64"]);
    wait::until("the first version", SOON, || pull(shop, APP).ok());
    until_stored(shop, &children[0]);
    shop.stop();
    hub.stop();
    // Records travel newest first, so the limit holds back that of the platform.
    let [child, other] = [APP, "library/other"].map(|name| image(&ci, name, "", &[name]));
    for batch in 0..4 {
        let tags: String = (0..50).map(|n| format!("&tag=t{batch}-{n}")).collect();
        push::manifest(&ci.admin(), "library/other", &format!("{}?{}", other.digest, &tags[1..]), &other.manifest)
            .expect(201);
    }
    let mut after = push::index(&[&child.manifest]);
    after["manifests"][0]["platform"] = json!({ "os": "linux", "architecture": "amd64" });
    let after = after.to_string().into_bytes();
    push::manifest(&ci.admin(), APP, "latest", &after).expect(201);
    hub.restart();
    shop.restart();
    let status = |digest: &str| shop.web().get(&format!("/v2/{APP}/manifests/{digest}")).status;
    wait::until("the new index", SOON, || (status(&digest_of(&after)) == 200).then_some(()));
    assert_eq!((status(&child.digest), pull(shop, APP)), (503, Ok(before)));
}

#[virtual_fleet::test]
fn a_pending_tag_outlives_its_site() {
    let sites = Sites::start();
    let Sites { hub, shop } = &sites;
    run(hub, "gate create scanned --project library --severity critical --mode enforce --pending-tags");
    sites.sync();
    let pushed = image(shop, APP, "latest", &["pending"]);
    run(hub, "project edit library --set tag_home=shop --set push_copies=2");
    sites.sync();
    for (node, command) in [(shop, "leave"), (hub, "remove shop"), (hub, "revoke shop")] {
        let report = node.cli(&Vec::from_iter(format!("mesh {command} --dry-run").split(' '))).everything();
        let lines =
            ["last copy of 1 image", "library/app:latest is pending", "tag_home of library", "push_copies of library"];
        assert!(lines.iter().all(|line| report.contains(line)), "{command}: {report}");
    }
    hub.admin().send("DELETE", "/api/v2.0/projects/library/metadatas/tag_home", &[], &[]).expect(200);
    run(shop, "mesh leave");
    assert!(pull(hub, APP).is_err());
    run(hub, "gate delete scanned --project library");
    assert_eq!(wait::until("the tag", SOON, || pull(hub, APP).ok()), pushed.digest);
}

#[virtual_fleet::test]
fn a_departure_relies_only_on_read_copies_and_keeps_up_push_copies() {
    let sites = Sites::start();
    let Sites { hub, shop } = &sites;
    run(hub, "project create safe");
    run(hub, "project edit safe --set push_copies=2");
    sites.sync();
    let [rotten, safe] = [APP, "safe/app"].map(|name| image(shop, name, "1", &[name]));
    pull_image(hub, APP, &rotten);
    std::fs::write(blob_file(hub, &rotten.layers[0]), vec![0; LAYER]).unwrap();
    let third = TestNode::with(setup(Some(invite(hub, "third", &[]))));
    in_step(shop, &third);
    wait::until("a way to the third site", SOON, || shop.cli(&["mesh", "ping", "third"]).succeeded().then_some(()));
    // The route by itself, without the job that the command runs first.
    shop.admin().post_json("/api/v2.0/mesh/departure", &json!({})).expect(200);
    assert!(std::fs::read(blob_file(hub, &rotten.layers[0])).unwrap() == rotten.layers[0]);
    assert!(stores(&third, &safe.layers[0]) && !stores(&third, &rotten.layers[0]));
}

#[virtual_fleet::test]
fn push_copies_obey_windows_unless_a_system_administrator_set_them() {
    use tests::mesh::accounts::{PILOT, enrol};
    let sites = Sites::start();
    let Sites { hub, shop } = &sites;
    enrol(&hub.admin(), "ann");
    run(hub, &format!("replication policy create night --tag none --to shop --window {}", closed_window(hub)));
    for (name, web) in [("ordered", hub.admin()), ("own", hub.web().signed_in("ann", PILOT))] {
        web.post_json("/api/v2.0/projects", &json!({ "project_name": name, "metadata": { "push_copies": "2" } }))
            .expect(201);
    }
    // The administrator accepts Ann's project, to push into it.
    run(hub, "project edit own --public false");
    sites.sync();
    assert!(stores(shop, &image(hub, "ordered/app", "1", &["ordered"]).layers[0]));
    let layer = layer("own");
    push::blob(&hub.admin(), "own/app", &layer);
    let put = || push::manifest(&hub.admin(), "own/app", "1", push::image_manifest(&layer, &[]).to_string().as_bytes());
    assert!(put().expect(503).text().contains("shop: waiting for its window") && !stores(shop, &layer));
    run(hub, "replication policy delete night");
    put().expect(201);
}

#[virtual_fleet::test]
fn a_blocked_version_does_not_fall_back_however_little_of_it_is_here() {
    let (mut sites, names) = (Sites::start(), ["library/manifest", "library/nothing"]);
    for name in names {
        pull_image(&sites.shop, name, &image(&sites.hub, name, "latest", &[name]));
        image(&sites.hub, name, "latest", &[name, "new"]);
    }
    sites.sync();
    sites.shop.web().get("/v2/library/manifest/manifests/latest").expect(200);
    names.iter().for_each(|name| drop(run(&sites.hub, &format!("artifact block {name}:latest --reason crashes"))));
    sites.cut();
    for name in names {
        sites.shop.web().get(&format!("/v2/{name}/manifests/latest")).expect(403);
        assert_eq!(run(&sites.shop, &format!("why pull {name}:latest"))["offline"]["cause"], "blocked");
    }
}

#[virtual_fleet::test]
fn sites_without_the_signature_or_the_project_are_not_reached() {
    let mut sites = Sites::start();
    let Sites { hub, shop } = &mut sites;
    let _stranger = TestNode::with(setup(Some(invite(hub, "stranger", &["--project", "other"]))));
    run(hub, "project edit library --set enable_content_trust_cosign=true");
    run(hub, "replication policy create shops --project library --to shop --to stranger");
    let [release, _] = ["v1", "v2"].map(|tag| image(hub, APP, tag, &[tag]));
    wait::until("both states", SOON, || {
        let rows = run(hub, "replication policy status")["policies"][0]["sites"].take();
        (rows[0]["state"] == "refused" && rows[1]["state"] == "failing").then_some(())
    });
    shop.stop();
    attach(hub, &release.manifest, SIGNATURE);
    let rollout = run(hub, "rollout library/app:v1");
    assert_eq!([&rollout["stored"], &rollout["total"]], [0, 2], "{rollout}");
}

#[virtual_fleet::test]
fn pruning_keeps_the_version_before_a_blocked_one() {
    let sites = Sites::start();
    let Sites { hub, shop } = &sites;
    run(hub, "replication policy create shops --project library --tag latest --to shop");
    let versions = ["old", "good", "bad"].map(|seed| {
        let version = image(hub, APP, "latest", &[seed]);
        until_stored(shop, &version);
        version
    });
    run(hub, "artifact block library/app:latest --reason crashes");
    sites.sync();
    run(hub, "replication policy edit shops --project library --prune-copies");
    wait::until("the pruning", SOON, || {
        (prune(shop).is_object() && !stores(shop, &versions[0].layers[0])).then_some(())
    });
    assert!(stores(shop, &versions[1].layers[0]));
}

#[virtual_fleet::test]
fn a_revocation_names_the_images_that_went_with_the_site() {
    let sites = Sites::start();
    let [_, copied] = ["only-there", "copied"].map(|tag| image(&sites.shop, APP, tag, &[tag]));
    sites.sync();
    pull_image(&sites.hub, APP, &copied);
    sites.hub.await_kept();
    let report = sites.hub.cli(&["mesh", "revoke", "shop", "--yes"]).expect_success().everything();
    assert!(report.contains("no site that answers has all of library/app:only-there: push again"), "{report}");
}
