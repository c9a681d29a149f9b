//! Sites that know and trust each other: real nodes over loopback, joined by invitation.

mod audit;
mod bundles;
mod clocks;
mod console;
mod defaults;
mod deletes;
mod desk;
mod gates;
mod history;
mod https;
mod immutable;
mod last_copy;
mod lifetime;
mod limits;
mod messages;
mod migration;
mod monitoring;
mod named_projects;
mod names;
mod offline_sites;
mod on_demand;
mod outage;
mod outcomes;
mod overview;
mod peer_group;
mod policies;
mod privacy;
mod problems;
pub(crate) mod prune;
mod push_copies;
mod rebuild;
mod recovery;
mod retention;
mod retention_rules;
mod rollback;
mod site_projects;
mod sites;
mod stolen;
mod sync;
mod undelete;
mod upgrades;

use std::time::Duration;

use serde_json::Value;
use tests::node::{Setup, TestNode};
use tests::{port, push, wait};

/// The timeout for sites to learn of each other or of a record, many times the usual time.
pub(crate) const SOON: Duration = Duration::from_secs(120);

pub(crate) fn setup(join: Option<String>) -> Setup {
    let config = format!("[mesh]\nlisten = \"127.0.0.1:{}\"\n", port::free());
    let environment = join.map(|token| ("PORTOLAN__MESH__JOIN".to_owned(), token)).into_iter().collect();
    Setup { config, environment, ..Setup::default() }
}

pub(crate) fn said(node: &TestNode, arguments: &[&str]) -> Value {
    let outcome = node.cli(&[arguments, &["--output", "json"]].concat());
    assert!(outcome.succeeded(), "{arguments:?}: {outcome:?}\n{}", node.log());
    serde_json::from_str(&outcome.stdout()).unwrap_or(Value::Null)
}

pub(crate) fn invite(node: &TestNode, site: &str, more: &[&str]) -> String {
    said(node, &[&["mesh", "invite", site], more].concat())["token"].as_str().unwrap().to_owned()
}

/// Returns a node's entry for a site.
pub(crate) fn site(node: &TestNode, name: &str) -> Option<Value> {
    let sites = said(node, &["mesh", "sites"]);
    sites.as_array()?.iter().find(|site| site["site"] == name).cloned()
}

fn knows_three(node: &TestNode) {
    wait::until("three sites that are seen", SOON, || {
        let sites = said(node, &["mesh", "sites"]);
        let seen = sites.as_array()?.iter().filter(|site| site["standing"] == "in" && site["fresh"] == true).count();
        (seen == 3).then_some(())
    });
}

pub(crate) fn tags(node: &TestNode, repository: &str) -> Vec<String> {
    let answer = node.web().get(&format!("/v2/{repository}/tags/list"));
    if answer.status != 200 {
        return Vec::new();
    }
    let tags = answer.json()["tags"].as_array().cloned().unwrap_or_default();
    tags.iter().filter_map(|tag| tag.as_str().map(str::to_owned)).collect()
}

/// Waits until the mesh's administrator can log in at an authority that has just joined.
pub(crate) fn until_administered(node: &TestNode) {
    wait::until("the administrator", SOON, || (node.admin().get("/v2/").status == 200).then_some(()));
}

pub(crate) fn has_project(node: &TestNode, name: &str) -> bool {
    node.cli(&["project", "show", name]).succeeded()
}

#[test]
fn three_sites_are_one_mesh_until_one_of_them_is_out() {
    let first = TestNode::with(setup(None));
    let mut second = TestNode::with(setup(Some(invite(&first, "shop-2", &["--label", "region=north", "--authority"]))));
    let third = TestNode::with(setup(Some(invite(&first, "shop-3", &[]))));
    for node in [&first, &second, &third] {
        knows_three(node);
    }
    assert_eq!(site(&third, "shop-2").unwrap()["labels"]["region"], "north");

    // A push at one site reaches the others.
    push::image(&first.admin(), "library/app", "1", "app");
    for node in [&second, &third] {
        wait::until("the tag", SOON, || (tags(node, "library/app") == ["1"]).then_some(()));
    }
    let made = second.cli(&["project", "create", "of-shop-2"]);
    assert!(made.succeeded(), "{made:?}");
    for node in [&first, &third] {
        wait::until("the project", SOON, || has_project(node, "of-shop-2").then_some(()));
    }

    // A site that may not administer gets an error, and writes no void record.
    let refused = third.cli(&["project", "create", "of-shop-3"]);
    assert!(!refused.succeeded() && refused.everything().contains("at an authority"), "{refused:?}");

    // A site that was down catches up, without its invitation.
    second.kill9();
    push::image(&first.admin(), "library/app", "2", "app two");
    second.setup_mut().environment.clear();
    second.restart();
    wait::until("the missed tag", SOON, || (tags(&second, "library/app") == ["1", "2"]).then_some(()));

    // A compromised site is cut off everywhere, and its later records are void.
    let out = first.cli(&["mesh", "revoke", "shop-3", "--yes"]);
    assert!(out.succeeded(), "{out:?}");
    for node in [&first, &second] {
        wait::until("the verdict", SOON, || {
            let shown = site(node, "shop-3")?;
            (shown["standing"] == "ended" && shown["path"].is_null()).then_some(())
        });
    }
    push::image(&first.admin(), "library/app", "3", "app three");
    wait::until("the third tag", SOON, || (tags(&second, "library/app").len() == 3).then_some(()));
    assert!(tags(&third, "library/app").iter().any(|tag| tag == "1"), "it goes on serving its own");
    assert!(tags(&third, "library/app").len() < 3);
}

#[test]
fn an_invitation_is_good_for_one_machine() {
    let first = TestNode::with(setup(None));
    let token = invite(&first, "shop", &[]);
    let twice = first.cli(&["mesh", "invite", "shop"]);
    assert!(!twice.succeeded() && twice.everything().contains("already exists or is invited"), "{twice:?}");
    let used = TestNode::with(setup(Some(token.clone())));
    wait::until("the site", SOON, || site(&first, "shop").filter(|site| site["fresh"] == true));
    // Somebody copied it.
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data").display().to_string();
    let stolen = tests::process::run(
        &tests::node::binary(),
        &["mesh", "join", &token, "--data", &data].map(String::from),
        &[],
        None,
    );
    assert!(!stolen.succeeded() && stolen.everything().contains("used by another machine"), "{stolen:?}");
    let wrong = first.cli(&["mesh", "join", "portolan-join-1.AAAA"]);
    assert!(!wrong.succeeded(), "{wrong:?}");
    drop(used);
}

#[test]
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

/// Configures a site that is reachable only at its HTTPS port, if it has one.
fn walled_in(tls: bool, join: Option<String>) -> Setup {
    let mut setup = setup(join);
    setup.config.push_str("advertise = \"127.0.0.1:1\"\n");
    Setup { tls, ..setup }
}

#[test]
fn a_site_is_a_peer_and_a_registry_on_one_https_port() {
    let mut first = TestNode::with(walled_in(true, None));
    // The port is known only once it is bound.
    let https = first.registry().host;
    first.stop();
    first.setup_mut().environment.push(("PORTOLAN__MESH__HTTPS".to_owned(), https.clone()));
    first.restart();
    let second = TestNode::with(walled_in(false, Some(invite(&first, "shop", &[]))));
    push::image(&first.admin(), "library/app", "1", "app");
    wait::until("the tag", SOON, || (tags(&second, "library/app") == ["1"]).then_some(()));
    let sites = said(&second, &["mesh", "sites"]);
    let linked: Vec<&Value> = sites.as_array().unwrap().iter().filter(|site| !site["path"].is_null()).collect();
    assert_eq!(linked.len(), 1, "{sites}");
    assert_eq!((linked[0]["path"].as_str(), linked[0]["remote"].as_str()), (Some("tcp"), Some(&*https)));
    // Clients are served there as before.
    assert_eq!(tags(&first, "library/app"), ["1"]);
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

#[test]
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

#[test]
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

#[test]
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

/// A layer that begins with its seed, and that no delta shortens.
fn incompressible(seed: &str, size: usize) -> Vec<u8> {
    let mut layer = vec![0; size];
    blake3::Hasher::new().update(seed.as_bytes()).finalize_xof().fill(&mut layer);
    layer.iter_mut().zip(seed.bytes()).for_each(|(byte, text)| *byte = text);
    layer
}
