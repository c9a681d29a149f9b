//! No planned step removes the last copy of an image, and images with too few copies are counted.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use tests::mesh::last_copy::{LAYER, join, push_own};
use tests::mesh::prune::{in_step, pull, run, stores};
use tests::node::{ADMIN, PASSWORD};

use super::*;

fn until_listed(node: &TestNode, repository: &str) {
    wait::until(repository, SOON, || {
        (node.admin().get(&format!("/v2/{repository}/tags/list")).text().contains("\"1\"")).then_some(())
    });
}

fn is_in(hub: &TestNode, name: &str) -> bool {
    site(hub, name).is_some_and(|site| site["standing"] == "in")
}

/// Waits until the hub's counts match: images with no copy, unknown copies, one copy and several.
fn until_counted(hub: &TestNode, expected: [u64; 4]) {
    wait::until(&format!("the counts {expected:?}"), SOON, || {
        let counts = hub.admin().get("/api/v2.0/mesh/node/status").json()["copies"].clone();
        let found = ["no_copy", "unknown", "one_copy", "several_copies"].map(|field| counts[field].as_u64());
        (found == expected.map(Some)).then_some(())
    });
    let metrics = hub.web().get("/metrics").text();
    for (label, count) in ["none", "unknown", "one", "several"].into_iter().zip(expected) {
        assert!(metrics.contains(&format!("portolan_mesh_images{{copies=\"{label}\"}} {count}\n")), "{metrics}");
    }
}

#[virtual_fleet::test]
fn late_records_a_referrer_without_subject_and_a_push_to_a_later_cache_are_last_copies() {
    let mut hub = TestNode::with(setup(None));
    push::project(&hub.admin(), "cached", true);
    let shop = join(&hub, "shop", &["--label", "tier=shop"]);
    let cached = push_own(&shop, "cached/app:1");
    in_step(&hub, &shop);
    let upstream = json!({
        "name": "up", "type": "docker-registry", "url": shop.registry().address(), "private_address": true, "public": true,
    });
    hub.admin().post_json("/api/v2.0/registries", &upstream).expect(201);
    run(&hub, "project edit cached --upstream up");
    hub.stop();

    let (config, layer) = (b"{}".to_vec(), vec![7; LAYER]);
    [&config, &layer].iter().for_each(|blob| drop(push::blob(&shop.admin(), "library/sbom", blob)));
    let mut orphan = push::image_manifest(&config, &[&layer]);
    orphan["subject"] = json!({ "mediaType": orphan["mediaType"], "digest": cached.digest, "size": 1 });
    push::manifest(&shop.admin(), "library/sbom", "1", orphan.to_string().as_bytes()).expect(201);
    hub.restart();
    wait::until("both images in the refusal", SOON, || {
        let request = json!({ "site": "shop", "how": "retired" });
        let refusal = hub.admin().post_json("/api/v2.0/mesh/endings", &request).expect(409).text();
        let is_asked = refusal.contains("shop has the last copy");
        assert!(!is_asked || (refusal.contains("library/sbom@") && refusal.contains("cached/app:1")), "{refusal}");
        is_asked.then_some(())
    });
}

#[virtual_fleet::test]
fn a_running_site_hands_its_last_copies_over_and_an_offline_one_goes_only_by_force() {
    let mut lean = setup(None);
    lean.set("PORTOLAN__STORAGE__SECOND_COPY", "false");
    let hub = TestNode::with(lean);
    let shared = push_own(&hub, "library/shared:1");
    assert!(hub.admin().get("/api/v2.0/mesh/node/status").json()["copies"].is_null(), "a lone node counts nothing");
    let [mut leaving, mut removed, mut dead] =
        ["leaving", "removed", "dead"].map(|name| join(&hub, name, &["--label", "tier=shop"]));
    pull(&dead, "library/shared", &shared);
    let images = [(&leaving, "leaving"), (&removed, "removed"), (&dead, "dead")].map(|(node, name)| {
        let image = push_own(node, &format!("library/{name}:1"));
        until_listed(&hub, &format!("library/{name}"));
        image
    });
    // A signature is part of its image, although the image itself has other copies.
    let attachment = format!("library/shared:{}.sig", shared.digest.replace(':', "-"));
    until_listed(&leaving, "library/shared");
    let signature = push_own(&leaving, &attachment);
    until_counted(&hub, [0, 0, 4, 0]);

    // The refusal is the server's.
    for (node, path, request, image) in [
        (&leaving, "departure", json!({}), "library/leaving:1"),
        (&hub, "endings", json!({ "site": "removed", "how": "retired" }), "library/removed:1"),
    ] {
        let refusal = node.admin().post_json(&format!("/api/v2.0/mesh/{path}"), &request).expect(409).text();
        assert!(refusal.contains(image) && !refusal.contains("library/dead"), "{refusal}");
    }
    let dry_run = leaving.cli(&["mesh", "leave", "--dry-run"]);
    assert!(dry_run.code() == Some(7) && dry_run.stdout().contains("last copy of 2 images"), "{dry_run:?}");
    assert!(is_in(&hub, "leaving") && is_in(&hub, "removed") && !stores(&hub, &images[0].layers[0]));

    for (node, command) in
        [(&leaving, &["mesh", "leave", "--yes"][..]), (&hub, &["mesh", "remove", "removed", "--yes"])]
    {
        let output = node.cli(command).expect_success().everything();
        assert!(output.contains("has the last copy of") && output.contains("now whole at"), "{output}");
    }
    leaving.stop();
    removed.stop();
    assert!([&images[0], &images[1], &signature].iter().all(|image| stores(&hub, &image.layers[0])));
    pull(&hub, "library/leaving", &images[0]);
    pull(&hub, "library/removed", &images[1]);

    dead.stop();
    until_counted(&hub, [0, 1, 3, 0]);
    let refusal = hub.cli(&["mesh", "remove", "dead", "--yes"]).expect_failure();
    assert!(refusal.contains("can't be asked") && refusal.contains("library/dead:1"), "{refusal}");
    assert!(is_in(&hub, "dead") && refusal.contains("--force"), "{refusal}");
    let forced = hub.cli(&["mesh", "remove", "dead", "--yes", "--force"]).expect_success().everything();
    assert!(forced.contains("library/dead:1"), "{forced}");

    // The hub is alone now: it reports the loss, and does not ask for second copies.
    until_counted(&hub, [1, 0, 3, 0]);
    let doctor = hub.cli(&["doctor"]);
    assert_eq!(doctor.code(), Some(7));
    for text in [doctor.stdout(), hub.cli(&["status"]).stdout(), hub.admin().get("/api/v2.0/mesh/problems").text()] {
        assert!(text.contains("1 image has no copy at any site") && text.contains("library/dead:1"), "{text}");
        assert!(!text.contains("only one known copy"), "{text}");
    }
}

#[virtual_fleet::test]
fn a_last_copy_goes_only_to_a_site_that_may_hold_it() {
    let hub = TestNode::with(setup(None));
    push::project(&hub.admin(), "other", false);
    let in_region =
        |name, project| join(&hub, name, &["--label", "tier=shop", "--label", "region=eu", "--project", project]);
    let (paris, mut stranger) = (in_region("paris", "library"), in_region("stranger", "other"));
    let policy =
        ["replication", "policy", "create", "eu-only", "--to", "paris", "--tag", "none", "--allowed-region", "eu"];
    wait::until("a mesh that takes policies", SOON, || hub.cli(&policy).succeeded().then_some(()));
    wait::until("the policy", SOON, || {
        paris.cli(&["replication", "policy", "show", "eu-only"]).succeeded().then_some(())
    });
    let image = push_own(&paris, "library/till:1");
    until_listed(&hub, "library/till");

    // The hub is outside the region, and the stranger is not invited for the project.
    for (node, command) in [(&paris, &["mesh", "leave", "--yes"][..]), (&hub, &["mesh", "remove", "paris", "--yes"])] {
        let refusal = node.cli(command).expect_failure();
        assert!(refusal.contains("library/till:1: no other site may hold it"), "{refusal}");
    }
    assert!(is_in(&hub, "paris") && !stores(&hub, &image.layers[0]) && !stores(&stranger, &image.layers[0]));

    // The hub arranges a hand-over of bytes that it may not see.
    let lyon = in_region("lyon", "library");
    in_step(&paris, &lyon);
    wait::until("a way from lyon to paris", SOON, || lyon.cli(&["mesh", "ping", "paris"]).succeeded().then_some(()));
    let output = hub.cli(&["mesh", "remove", "paris", "--yes"]).expect_success().everything();
    assert!(output.contains("now whole at lyon"), "{output}");
    assert!(stores(&lyon, &image.layers[0]) && !stores(&hub, &image.layers[0]));

    // An offline site is unknown, also if no image is known that it could have.
    stranger.stop();
    let refusal = hub.cli(&["mesh", "remove", "stranger", "--yes"]).expect_failure();
    assert!(refusal.contains("may have pushes that no other site has received"), "{refusal}");
    let forced = lyon.cli(&["mesh", "leave", "--yes", "--force"]).expect_success().everything();
    assert!(forced.contains("lyon has the last copy of 1 image: library/till:1"), "{forced}");
}

#[virtual_fleet::test]
fn a_push_that_is_under_way_when_its_site_is_removed_is_not_acknowledged() {
    let mut lean = setup(None);
    lean.set("PORTOLAN__STORAGE__SECOND_COPY", "false");
    let hub = TestNode::with(lean);
    let shop = join(&hub, "shop", &["--label", "tier=shop"]);
    let remove = || hub.admin().post_json("/api/v2.0/mesh/endings", &json!({ "site": "shop", "how": "retired" }));
    let first = push_own(&shop, "library/app:1");
    until_listed(&hub, "library/app");
    remove().expect(409);
    // A refused removal ends the freeze at once.
    let second = push_own(&shop, "library/app:2");
    in_step(&hub, &shop);
    [&first, &second].iter().for_each(|image| pull(&hub, "library/app", image));

    let layer = vec![7; LAYER];
    push::blob(&shop.admin(), "library/app", &layer);
    let late = push::image_manifest(&first.config, &[&layer]);
    let body = late.to_string();
    let host = shop.registry().host;
    let head = format!(
        "PUT /v2/library/app/manifests/late HTTP/1.1\r\nHost: {host}\r\nAuthorization: Basic {}\r\n\
         Content-Type: {}\r\nContent-Length: {}\r\nExpect: 100-continue\r\n\r\n",
        BASE64_STANDARD.encode(format!("{ADMIN}:{PASSWORD}")),
        late["mediaType"].as_str().unwrap(),
        body.len()
    );
    let mut socket = &TcpStream::connect(host.as_str()).unwrap();
    let mut statuses = BufReader::new(socket).lines().map(Result::unwrap).filter(|line| line.starts_with("HTTP/"));
    socket.write_all(head.as_bytes()).unwrap();
    // The site asks for the body once it has admitted the push.
    assert_eq!(statuses.next().unwrap(), "HTTP/1.1 100 Continue");
    remove().expect(200);
    socket.write_all(body.as_bytes()).unwrap();
    assert_eq!(statuses.next().unwrap(), "HTTP/1.1 503 Service Unavailable");
}
