//! A node and the version before it in one mesh, whichever was there first; then the older one is replaced in place.

use std::collections::BTreeSet;

use protocol::record::FormatLevel;
use serde_json::{Value, json};
use tests::mesh::accounts::{PILOT, appoint, enrol, until_let_in};
use tests::mesh::{SOON, invite, said, setup};
use tests::net::{Network, Shape};
use tests::node::{Setup, TestNode};
use tests::push::PushedImage;
use tests::web::Web;
use tests::{push, wait};

use super::{Site, agree};
use crate::released::previous;

/// Each site makes a public project and a label; the other site pushes to the project and makes it private.
fn both_govern(sites: [(&Site, &Web); 2]) {
    for (name, [(maker, _), (editor, pusher)]) in [("one", sites), ("two", [sites[1], sites[0]])] {
        maker.node.cli(&["project", "create", name, "--public"]).expect_success();
        maker.node.cli(&["label", "create", name]).expect_success();
        agree(&[maker, editor]);
        wait::until("the project", SOON, || tests::mesh::has_project(&editor.node, name).then_some(()));
        push::image(pusher, &format!("{name}/app"), "1", name);
        maker.serves(&format!("{name}/app"), "1");
        editor.node.cli(&["project", "edit", name, "--public", "false"]).expect_success();
    }
}

/// Both sites show their administrators the same, and nothing of the private projects to anybody else.
fn show_the_same(sites: [(&Site, &Web); 2]) {
    agree(&sites.map(|(site, _)| site));
    for (site, admin) in sites {
        for path in ["/v2/one/app/manifests/1", "/v2/two/app/manifests/1"] {
            wait::until("a private project", SOON, || (site.node.web().get(path).status == 401).then_some(()));
            admin.get(path).expect(200);
        }
    }
    for (path, fields) in [
        ("projects", &["project_id", "name", "metadata", "update_time"][..]),
        ("labels?scope=g", &["id", "name", "update_time"]),
        ("users", &["user_id", "username", "sysadmin_flag"]),
    ] {
        let [one, other] = sites.map(|(_, admin)| {
            let list = admin.get(&format!("/api/v2.0/{path}")).expect(200).json();
            let pick = |item: &Value| {
                Value::from_iter(fields.iter().map(|field| item.get(field).unwrap().clone())).to_string()
            };
            list.as_array().unwrap().iter().map(pick).collect::<BTreeSet<_>>()
        });
        assert!(one.len() >= 2 && one == other, "{path}: {one:?}, {other:?}");
    }
}

fn has_level(site: &Site, level: u64) {
    wait::until(&format!("level {level} at {}", site.name), SOON, || {
        let status = said(&site.node, &["mesh", "status"]);
        (status["level"] == level && status["level_held_back_by"] == json!([])).then_some(())
    });
}

#[test]
#[ignore = "wants the binary of the version before in PORTOLAN_PREVIOUS: tests/long builds it"]
fn a_node_and_the_version_before_it_are_one_mesh() {
    for (seed, older_first) in [(31, true), (32, false)] {
        let network = Network::new(seed);
        let program = |is_older: bool| is_older.then(previous);
        let host = || network.host(Shape::delayed(5));
        let first = Site::start(host(), None, program(older_first));
        let token = invite(&first.node, "second", &["--authority"]);
        let second = Site::start(host(), Some(token), program(!older_first));
        wait::until("the project", SOON, || tests::mesh::has_project(&second.node, "library").then_some(()));
        let (one, other) = (first.node.admin(), second.captain());
        push::image(&one, "library/app", "1", "of the first");
        push::image(&other, "library/app", "2", "of the second");
        for site in [&first, &second] {
            site.has_tags("library/app", &["1", "2"]);
            ["1", "2"].iter().for_each(|tag| site.serves("library/app", tag));
        }
        both_govern([(&first, &one), (&second, &other)]);
        show_the_same([(&first, &one), (&second, &other)]);

        let [mut older, newer] = if older_first { [first, second] } else { [second, first] };
        let current = FormatLevel::CURRENT.0.into();
        [&older, &newer].iter().for_each(|site| has_level(site, current));
        older.node.stop();
        older.node.setup_mut().program = None;
        older.node.restart();
        push::image(if older_first { &other } else { &one }, "library/app", "3", "after the change");
        older.has_tags("library/app", &["1", "2", "3"]);
        ["1", "2", "3"].iter().for_each(|tag| older.serves("library/app", tag));
        [&older, &newer].iter().for_each(|site| has_level(site, current));
        let (one, other) = if older_first { (&one, &other) } else { (&other, &one) };
        show_the_same([(&older, one), (&newer, other)]);
    }
}

/// The first site of a mesh, with `ann` as an administrator of `library`.
fn found(is_older: bool) -> TestNode {
    let first = TestNode::with(Setup { program: is_older.then(previous), ..setup(None) });
    enrol(&first.admin(), "ann");
    appoint(&first.admin(), "library", "ann", 1);
    first
}

/// An invited site, and `ann` there.
fn join(first: &TestNode, name: &str, options: &[&str], is_older: bool) -> (TestNode, Web) {
    let node = TestNode::with(Setup { program: is_older.then(previous), ..setup(Some(invite(first, name, options))) });
    until_let_in(&node, "ann", PILOT);
    let ann = node.web().signed_in("ann", PILOT);
    wait::until("the right to push", SOON, || {
        (ann.send("POST", "/v2/library/app/blobs/uploads/", &[], &[]).status == 202).then_some(())
    });
    (node, ann)
}

/// Waits until a site has exactly these tags of `library/app`. That fetches no manifest.
fn until_tags(node: &TestNode, tags: &[&str]) {
    wait::until(&format!("the tags {tags:?}"), SOON, || {
        let answer = node.web().get("/v2/library/app/tags/list");
        (answer.status == 200 && answer.json()["tags"] == json!(tags)).then_some(())
    });
}

fn pull(node: &TestNode, tag: &str, image: &PushedImage) {
    let get = |path: String| node.web().get(&format!("/v2/library/app/{path}")).body;
    wait::until(&format!("the image {tag}"), SOON, || {
        (get(format!("manifests/{tag}")) == image.manifest).then_some(())
    });
    for blob in [&image.config, &image.layers[0]] {
        assert_eq!(get(format!("blobs/{}", tests::image::digest_of(blob))), *blob, "{tag}");
    }
}

#[test]
#[ignore = "wants the binary of the version before in PORTOLAN_PREVIOUS: tests/long builds it"]
fn both_versions_pull_from_each_other_and_agree_on_deletes_and_revocations() {
    for older_first in [false, true] {
        let first = found(older_first);
        let (older, at_older) = join(&first, "older", &[], true);
        let (newer, at_newer) = join(&first, "newer", &[], false);
        let (thief, at_thief) = join(&first, "thief", &[], !older_first);
        let [old, _] = ["old", "old-deleted"].map(|tag| push::image(&at_older, "library/app", tag, tag));
        let [new, _] = ["new", "new-deleted"].map(|tag| push::image(&at_newer, "library/app", tag, tag));
        for node in [&first, &older, &newer, &thief] {
            until_tags(node, &["new", "new-deleted", "old", "old-deleted"]);
        }
        let hex = old.digest.trim_start_matches("sha256:");
        let file = newer.data().join("blobs/sha256").join(&hex[..2]).join(hex);
        assert!(!file.exists(), "the site stores only the manifests that it uses");
        pull(&newer, "old", &old);
        assert!(file.exists());
        pull(&older, "new", &new);

        // Invited by the newer version, the site is limited and hands these to the authority.
        for tag in ["old-deleted", "new-deleted"] {
            at_newer.send("DELETE", &format!("/v2/library/app/manifests/{tag}"), &[], &[]).expect(202);
        }
        until_tags(&thief, &["new", "old"]);
        let [moved, _] = ["old", "stolen"].map(|tag| push::image(&at_thief, "library/app", tag, "by the thief"));
        for node in [&first, &older, &newer] {
            until_tags(node, &["new", "old", "stolen"]);
            pull(node, "old", &moved);
        }
        first.cli(&["mesh", "revoke", "thief", "--since", "1", "--yes"]).expect_success();
        for node in [&first, &older, &newer] {
            until_tags(node, &["new", "old"]);
            pull(node, "old", &old);
        }
    }
}
