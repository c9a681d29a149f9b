//! Sites that know and trust each other: whole nodes in virtual time, joined by invitation.
//!
//! `tests/it/mesh` has the tests that need real programs, and one test of each feature on real processes.
#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "a test fails by panicking with its evidence, in its helpers too"
)]

mod accounts;
mod audit;
mod bundles;
mod clocks;
mod confirmations;
mod console;
mod defaults;
mod deletes;
mod desk;
mod explanations;
mod history;
mod http2;
mod immutable;
mod last_copy;
mod limits;
mod messages;
mod migration;
mod named_projects;
mod offline_sites;
mod on_demand;
mod outage;
mod outcomes;
mod overview;
mod password_clients;
mod peer_group;
mod policies;
mod privacy;
mod problems;
mod prune;
mod publishing;
mod push_copies;
mod rebuild;
mod recovery;
mod regions;
mod removers;
mod restore;
mod retention;
mod retention_rules;
mod rollback;
mod site_identity;
mod site_projects;
mod sites;
mod sync;
mod undelete;

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tests::mesh::{
    SOON, has_project, incompressible, invite, knows_three, said, setup, site, tags, until_administered,
};
use tests::node::{Setup, TestNode};
use tests::{port, push, wait};

#[virtual_fleet::test]
fn what_a_site_is_not_for_it_never_hears_of() {
    let first = TestNode::with(setup(None));
    let second = TestNode::with(setup(Some(invite(&first, "shop", &["--project", "library", "--project", "shop*"]))));
    assert!(first.cli(&["project", "create", "plant"]).succeeded());
    assert!(first.cli(&["project", "create", "shop-music"]).succeeded());
    push::image(&first.admin(), "plant/press", "1", "press");
    push::image(&first.admin(), "library/app", "1", "app");
    wait::until("what it is for", SOON, || {
        (has_project(&second, "shop-music") && tags(&second, "library/app") == ["1"]).then_some(())
    });
    assert!(!has_project(&second, "plant"));
    let listed = said(&second, &["project", "list"]).to_string();
    assert!(!listed.contains("plant"), "{listed}");
}

/// Pushes an image whose layer is larger than one transfer chunk, and than the tail that is held back.
fn large_image(node: &TestNode, repository: &str, tag: &str) -> (Vec<u8>, String) {
    let web = node.admin();
    let layer: Vec<u8> = (0..3_000_000_u32).flat_map(|n| (n.wrapping_mul(2_654_435_761) >> 24).to_le_bytes()).collect();
    let config = format!("{{\"architecture\":\"amd64\",\"os\":\"linux\",\"of\":\"{tag}\"}}").into_bytes();
    push::blob(&web, repository, &config);
    let digest = push::blob(&web, repository, &layer);
    let body = push::image_manifest(&config, &[&layer]).to_string().into_bytes();
    push::manifest(&web, repository, tag, &body).expect(201);
    (layer, digest)
}

#[virtual_fleet::test]
fn an_image_comes_from_any_site_that_has_it() {
    let mut first = TestNode::with(setup(None));
    let second = TestNode::with(setup(Some(invite(&first, "shop-2", &[]))));
    let third = TestNode::with(setup(Some(invite(&first, "shop-3", &[]))));
    for node in [&first, &second, &third] {
        knows_three(node);
    }
    let (layer, digest) = large_image(&first, "library/app", "1");
    for node in [&second, &third] {
        wait::until("the manifest", SOON, || {
            (node.web().get("/v2/library/app/manifests/1").status == 200).then_some(())
        });
    }
    let blob = format!("/v2/library/app/blobs/{digest}");
    assert_eq!(
        second.web().send("HEAD", &blob, &[], &[]).expect(200).header("Content-Length"),
        layer.len().to_string()
    );
    let part = second.web().send("GET", &blob, &[("Range", "bytes=5000000-5000009")], &[]).expect(206);
    assert_eq!(part.body, layer[5_000_000..5_000_010]);
    assert!(second.web().get(&blob).expect(200).body == layer);
    // The origin site is down, but another has the image by now.
    second.await_kept();
    first.kill9();
    assert!(third.web().get(&blob).expect(200).body == layer);
    // An image that no other site has yet is unavailable until its site is back.
    first.restart();
    let (layer, digest) = large_image(&first, "library/app", "2");
    wait::until("the manifest", SOON, || (second.web().get("/v2/library/app/manifests/2").status == 200).then_some(()));
    first.kill9();
    let blob = format!("/v2/library/app/blobs/{digest}");
    let refused = second.web().get(&blob);
    assert!([200, 503].contains(&refused.status), "{refused:?}");
    first.restart();
    wait::until("the blob", SOON, || (second.web().get(&blob).status == 200).then_some(()));
    assert!(second.web().get(&blob).expect(200).body == layer);
}

#[virtual_fleet::test]
fn a_site_that_was_killed_gives_its_blobs_as_soon_as_it_is_back() {
    let mut first = TestNode::with(setup(None));
    let second = TestNode::with(setup(Some(invite(&first, "shop", &[]))));
    let digests = ["1", "2"].map(|tag| {
        // Layers of their own, so that the second is not here with the first.
        let layer = tag.repeat(300_000).into_bytes();
        let digest = push::blob(&first.admin(), "library/app", &layer);
        push::blob(&first.admin(), "library/app", b"{}");
        let body = push::image_manifest(b"{}", &[&layer]).to_string().into_bytes();
        push::manifest(&first.admin(), "library/app", tag, &body).expect(201);
        wait::until("the manifest", SOON, || {
            (second.web().get(&format!("/v2/library/app/manifests/{tag}")).status == 200).then_some(())
        });
        digest
    });
    let get = |digest: &String| second.web().get(&format!("/v2/library/app/blobs/{digest}"));
    get(&digests[0]).expect(200);
    // The link that brought it looks alive at this end for a while.
    first.kill9();
    first.restart();
    get(&digests[1]).expect(200);
}

#[virtual_fleet::test]
fn a_site_that_was_killed_is_a_neighbour_again_though_its_old_links_look_alive() {
    let first = TestNode::with(setup(None));
    let mut shops = ["shop-2", "shop-3"].map(|name| TestNode::with(setup(Some(invite(&first, name, &[])))));
    for node in shops.iter().chain([&first]) {
        knows_three(node);
    }
    let linked = |node: &TestNode| {
        let sites = said(node, &["mesh", "sites"]);
        sites.as_array().unwrap().iter().filter(|site| site["path"].is_string()).count()
    };
    for round in ["1", "2", "3"] {
        shops[0].kill9();
        push::image(&first.admin(), "library/app", round, round);
        shops[0].restart();
        // It opens new links, since the others' old ones are useless to it.
        wait::until("both others to be its neighbours", SOON, || (linked(&shops[0]) == 2).then_some(()));
        wait::until("what it missed", SOON, || {
            tags(&shops[0], "library/app").iter().any(|tag| tag == round).then_some(())
        });
    }
    // Each has one link, whatever became of the old ones, and no peer penalizes the site for them.
    for node in [&first, &shops[1]] {
        wait::until("one link to each", SOON, || (linked(node) == 2).then_some(()));
        assert_eq!(site(node, "shop-2").unwrap()["blamed"], Value::Null);
    }
}

/// Copies a folder with all in it.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        let kind = entry.file_type().unwrap();
        if kind.is_dir() {
            copy(&entry.path(), &to);
        } else if kind.is_file() {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}
