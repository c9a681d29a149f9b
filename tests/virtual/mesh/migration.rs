//! A node that ran on its own joins a mesh with its data.

use serde_json::{Value, json};
use tests::mesh::accounts::{PILOT, appoint, enrol, lets_in, made, robot, until_let_in};
use tests::mesh::{SOON, has_project, invite, said, setup, tags, until_administered};
use tests::node::TestNode;
use tests::web::Web;
use tests::{port, push, wait};

/// Joins, and starts again.
fn join(node: &mut TestNode, token: &str) {
    let joined = node.cli(&["mesh", "join", token, "--with-data"]);
    assert!(joined.succeeded() && joined.everything().contains("portolan mesh migration"), "{joined:?}");
    node.restart();
}

fn migration(node: &TestNode) -> Value {
    said(node, &["mesh", "migration"])
}

/// Whether an image can be pulled completely. `reference` is `/v2/REPOSITORY`, a space, and a tag or digest.
fn pulls(web: &Web, reference: &str) -> bool {
    let manifest = web.get(&reference.replace(' ', "/manifests/"));
    let (repository, _) = reference.split_once(' ').unwrap();
    let has = |layer: &Value| {
        let digest = layer["digest"].as_str().unwrap();
        web.get(&format!("{repository}/blobs/{digest}")).status == 200
    };
    manifest.status == 200 && manifest.json()["layers"].as_array().unwrap().iter().all(has)
}

#[virtual_fleet::test]
fn an_authority_brings_along_all_it_has() {
    let first = TestNode::with(setup(None));
    let mut shop = TestNode::with(setup(None));
    let (there, here) = (first.admin(), shop.admin());
    let earlier = push::image(&here, "library/app", "1", "as the shop had it").digest;
    push::image(&here, "library/own", "1", "of the shop");
    push::project(&here, "till", false);
    push::image(&here, "till/app", "2", "of the till");
    push::project(&there, "plant", false);
    enrol(&there, "ben");
    for name in ["ann", "ben"] {
        enrol(&here, name);
        appoint(&here, "till", name, 2);
    }
    let (robot, secret) = robot(&here, "till");
    let later = push::image(&there, "library/app", "1", "as the mesh has it").digest;
    let release = push::image(&there, "library/release", "1", "the release of the mesh").digest;
    said(&first, &["immutable", "create", "releases", "--project", "library", "--repository", "release"]);
    let rival = push::image(&here, "library/release", "1", "a later push at the shop").digest;

    let token = invite(&first, "shop", &["--authority"]);
    shop.stop();
    let refused = shop.cli(&["mesh", "join", &token]);
    assert!(!refused.succeeded() && refused.everything().contains("--with-data"), "{refused:?}");
    join(&mut shop, &token);

    // A user does not inherit the rights of another of the same name, so one item needs a manual decision.
    wait::until("all but that", SOON, || {
        let shown = migration(&shop);
        let is_here = |project: &Value| project["done"] == true;
        (!shown["left"].as_array()?.is_empty() && shown["projects"].as_array()?.iter().all(is_here)).then_some(())
    });
    let left = migration(&shop)["left"].to_string();
    assert!(left.contains("user ben") && !left.contains("ann"), "{left}");
    for node in [&first, &shop] {
        wait::until("the images of the shop", SOON, || {
            (tags(node, "library/own") == ["1"]
                && pulls(&node.admin(), "/v2/library/own 1")
                && pulls(&node.admin(), "/v2/till/app 2"))
            .then_some(())
        });
        // Both had the tag: the later push counts, and both are there.
        wait::until("both images", SOON, || pulls(&node.admin(), &format!("/v2/library/app {earlier}")).then_some(()));
        assert_eq!(node.web().get("/v2/library/app/manifests/1").header("Docker-Content-Digest"), later);
        // An immutable tag of the mesh stays, although the shop pushed later.
        wait::until("the conflict", SOON, || {
            said(node, &["conflicts", "list"]).to_string().contains("library/release:1").then_some(())
        });
        wait::until("its image", SOON, || pulls(&node.admin(), &format!("/v2/library/release {rival}")).then_some(()));
        assert_eq!(node.web().get("/v2/library/release/manifests/1").header("Docker-Content-Digest"), release);
        until_let_in(node, "ann", PILOT);
        until_let_in(node, &robot, &secret);
    }
    assert!(said(&first, &["conflicts", "list"]).to_string().contains("library/app:1"));
    assert!(has_project(&shop, "plant") && lets_in(&shop, "ben", PILOT));
    assert_eq!(shop.web().signed_in("ann", PILOT).get("/v2/till/app/manifests/2").status, 200);
    assert_eq!(shop.web().signed_in("ben", PILOT).get("/v2/till/app/manifests/2").status, 403);

    // A restart in between changes nothing.
    shop.kill9();
    shop.restart();
    wait::until("it again", SOON, || (!migration(&shop)["left"].as_array()?.is_empty()).then_some(()));
    let ended = shop.cli(&["mesh", "migration", "--end", "--yes"]);
    assert!(ended.succeeded(), "{ended:?}");
    assert_eq!(migration(&shop)["pending"], false);
    assert!(!shop.data().join("earlier/meta.redb").exists() && pulls(&shop.admin(), "/v2/till/app 2"));
    shop.kill9();
    shop.restart();
    assert_eq!(migration(&shop)["pending"], false);
}

#[virtual_fleet::test]
fn what_a_site_may_not_make_waits_for_somebody_who_may() {
    let mut first = TestNode::with(setup(None));
    let mut shop = TestNode::with(setup(None));
    let here = shop.admin();
    push::image(&here, "library/app", "1", "of the shop");
    for web in [&here, &first.admin()] {
        push::image(web, "library/same", "1", "of everybody");
    }
    push::project(&here, "till", false);
    push::image(&here, "till/app", "2", "of the till");
    shop.stop();
    join(&mut shop, &invite(&first, "shop", &[]));
    // Content that fits into the mesh is migrated automatically.
    wait::until("the image", SOON, || pulls(&first.admin(), "/v2/library/app 1").then_some(()));
    let waits = || {
        let shown = migration(&shop);
        shown["projects"].as_array()?.iter().find(|project| project["name"] == "till")?["waits"]
            .as_str()
            .map(str::to_owned)
    };
    let why = wait::until("the project that waits", SOON, waits);
    assert!(why.contains("project create till"), "{why}");
    assert!(!has_project(&first, "till"));
    // A project that is private here, but somebody else's or public in the mesh, is not exposed automatically.
    enrol(&first.admin(), "mallory");
    let mallory = first.web().signed_in("mallory", PILOT);
    made(&mallory, "/projects", &json!({ "project_name": "till", "metadata": { "public": "false" } }));
    wait::until("that others are there", SOON, || waits()?.contains("has members").then_some(()));
    let public = json!({ "metadata": { "public": "true" } }).to_string();
    let json = [("Content-Type", "application/json")];
    first.admin().send("PUT", "/api/v2.0/projects/till", &json, public.as_bytes()).expect(200);
    wait::until("that everybody is there", SOON, || waits()?.contains("is public").then_some(()));
    assert_eq!(first.admin().get("/v2/till/app/manifests/2").status, 404);
    assert!(first.cli(&["project", "merge", "till"]).succeeded());
    wait::until("the till", SOON, || pulls(&first.admin(), "/v2/till/app 2").then_some(()));
    wait::until("the end", SOON, || (migration(&shop)["pending"] == false).then_some(()));
    assert!(!shop.data().join("earlier/meta.redb").exists());
    // Content that both had from the start is complete here too.
    first.kill9();
    assert!(pulls(&shop.web(), "/v2/library/same 1"));
}

#[virtual_fleet::test]
fn a_project_made_at_two_sites_that_were_apart_is_one() {
    let mut first = TestNode::with(setup(None));
    let mut second = TestNode::with(setup(Some(invite(&first, "shop", &["--authority"]))));
    second.setup_mut().environment.clear();
    wait::until("the administrator", SOON, || {
        lets_in(&second, tests::node::ADMIN, tests::node::PASSWORD).then_some(())
    });
    first.kill9();
    push::project(&second.admin(), "team", false);
    push::project(&second.admin(), "crew", true);
    push::image(&second.admin(), "team/app", "1", "of the shop");
    second.kill9();
    first.restart();
    for name in ["team", "crew"] {
        push::project(&first.admin(), name, false);
    }
    let later = push::image(&first.admin(), "team/app", "1", "of the first").digest;
    push::image(&first.admin(), "team/app", "2", "of the first, too");
    push::image(&first.admin(), "crew/app", "3", "not for everybody");
    second.restart();
    for node in [&first, &second] {
        wait::until("both images", SOON, || {
            let web = node.admin();
            (pulls(&web, "/v2/team/app 2")
                && web.get("/v2/team/app/manifests/1").header("Docker-Content-Digest") == later)
                .then_some(())
        });
    }
    assert!(said(&second, &["conflicts", "list"]).to_string().contains("team/app:1"));
    // It would be public in the mesh, which needs confirmation.
    let told = wait::until("the question", SOON, || {
        let told = first.cli(&["status"]).everything();
        told.contains("crew was made twice").then_some(told)
    });
    assert!(told.contains("portolan project merge crew"), "{told}");
    assert_eq!(second.web().get("/v2/crew/app/manifests/3").status, 404);
    assert!(second.cli(&["project", "merge", "crew"]).succeeded());
    wait::until("the image of the crew", SOON, || pulls(&second.web(), "/v2/crew/app 3").then_some(()));
}

#[virtual_fleet::test]
fn a_newcomer_finds_the_others_when_who_let_it_in_is_gone() {
    let mut first = TestNode::with(setup(None));
    let second = TestNode::with(setup(Some(invite(&first, "second", &[]))));
    wait::until("two sites", SOON, || {
        let told = said(&first, &["mesh", "status"]);
        told["sites"].as_array()?.iter().all(|site| site["fresh"] == true).then_some(())
    });
    let mut shop = TestNode::with(setup(None));
    push::image(&shop.admin(), "library/app", "1", "of the shop");
    shop.stop();
    let token = invite(&first, "shop", &[]);
    join(&mut shop, &token);
    first.kill9();
    wait::until("the image of the shop", SOON, || pulls_freely(&second, "library/app"));
}

#[virtual_fleet::test]
fn who_is_in_a_mesh_with_others_leaves_it_first() {
    let (first, other) = (TestNode::with(setup(None)), TestNode::with(setup(None)));
    let mut shop = TestNode::with(setup(Some(invite(&other, "shop", &[]))));
    push::image(&other.admin(), "library/app", "1", "of the mesh it leaves");
    wait::until("the image", SOON, || pulls_freely(&shop, "library/app"));
    shop.await_kept();
    shop.setup_mut().environment.clear();
    shop.stop();
    let token = invite(&first, "shop", &[]);
    let refused = shop.cli(&["mesh", "join", &token, "--with-data"]);
    assert!(!refused.succeeded() && refused.everything().contains("mesh leave"), "{refused:?}");
    shop.restart();
    let left = shop.cli(&["mesh", "leave", "--yes"]);
    assert!(left.succeeded(), "{left:?}");
    shop.stop();
    // Its port may still be dialled by the mesh it was in.
    shop.setup_mut().config = format!("[mesh]\nlisten = \"127.0.0.1:{}\"\n", port::free());
    join(&mut shop, &token);
    wait::until("what it had", SOON, || pulls_freely(&first, "library/app"));
}

#[virtual_fleet::test]
fn who_left_comes_back_under_its_name_with_what_it_has() {
    let hub = TestNode::with(setup(None));
    let mut shop = TestNode::with(setup(Some(invite(&hub, "shop", &["--authority"]))));
    until_administered(&shop);
    push::image(&shop.admin(), "library/app", "1", "pushed at the shop");
    assert!(shop.cli(&["mesh", "leave", "--yes", "--force", "--no-hand-over"]).succeeded());
    shop.setup_mut().environment.clear();
    shop.stop();
    // Its name is free again. Its key is not, so it gets another.
    join(&mut shop, &invite(&hub, "shop", &["--authority"]));
    wait::until("the shop", SOON, || {
        let sites = said(&hub, &["mesh", "sites"]);
        let shops = sites.as_array()?.iter().filter(|site| site["site"] == "shop");
        let standings: Vec<_> = shops.map(|site| (site["standing"].as_str(), site["fresh"].as_bool())).collect();
        (standings.len() == 2 && standings.contains(&(Some("in"), Some(true)))).then_some(())
    });
    until_administered(&shop);
    push::image(&shop.admin(), "library/app", "2", "pushed when it was back");
    wait::until("both tags", SOON, || (tags(&hub, "library/app") == ["1", "2"]).then_some(()));
    wait::until("what it had", SOON, || pulls_freely(&hub, "library/app"));
}

fn pulls_freely(node: &TestNode, repository: &str) -> Option<()> {
    pulls(&node.web(), &format!("/v2/{repository} 1")).then_some(())
}
