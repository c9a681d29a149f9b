//! Incremental back-ups in a folder, by the command and on a schedule.

use std::fs;

use tests::image::digest_of;
use tests::mesh::{SOON, said};
use tests::node::{Setup, TestNode};
use tests::push::{self, PushedImage};
use tests::wait;

#[track_caller]
pub(super) fn expect_image(node: &TestNode, tag: &str, image: &PushedImage) {
    assert_eq!(node.admin().get(&format!("/v2/shop/app/manifests/{tag}")).expect(200).body, image.manifest);
    image.layers.iter().chain([&image.config]).for_each(|blob| expect_blob(node, blob));
}

#[track_caller]
pub(super) fn expect_blob(node: &TestNode, blob: &[u8]) {
    assert!(node.admin().get(&format!("/v2/shop/app/blobs/{}", digest_of(blob))).expect(200).body == blob);
}

fn numbers(node: &TestNode, folder: &str) -> Vec<u64> {
    let listed = said(node, &["restore", folder, "--list"]);
    listed.as_array().unwrap().iter().map(|backup| backup["number"].as_u64().unwrap()).collect()
}

#[test]
fn a_back_up_copies_only_what_is_new_and_each_kept_one_restores() {
    let (mut node, scratch) = (TestNode::plain(), tempfile::tempdir().unwrap());
    let (root, large) = (scratch.path().display().to_string(), vec![7; 3 << 20]);
    let folder = &format!("{root}/backups/");
    let first = push::image(&node.admin(), "shop/app", "1", "first");
    push::blob(&node.admin(), "shop/app", &large);
    let full = said(&node, &["backup", folder]);
    assert_eq!(full["new_blobs"], full["blobs"]);
    let unchanged = said(&node, &["backup", folder]);
    assert!(unchanged["new_blobs"] == 0 && unchanged["new_bytes"].as_u64().unwrap() < 20_000, "{unchanged}");
    let second = push::image(&node.admin(), "shop/app", "2", "second");
    for (arguments, error) in [
        (&["backup", &root][..], "no Portolan back-ups"),
        (&["backup", &format!("{root}/file"), "--keep", "2"], "need a folder"),
        (&["backup", "ftp://a/b"], "s3://NAME/PREFIX"),
        (&["restore", &root], "no such back-up"),
        (&["restore", folder, "--number", "9"], "no such back-up"),
        (&["restore", folder], "overwrites nothing"),
        (&["job", "run", "backup"], "set backup.to"),
    ] {
        assert!(node.cli(arguments).expect_failure().contains(error), "{arguments:?}");
    }
    assert!(TestNode::plain().cli(&["backup", folder, "--keep", "1"]).expect_failure().contains("another key"));
    node.stop();
    assert_eq!(said(&node, &["backup", folder, "--keep", "2"])["new_blobs"], second.layers.len() + 2);
    assert_eq!(numbers(&node, folder), [2, 3]);

    for (number, expected) in [("2", &["1"][..]), ("3", &["1", "2"])] {
        node.setup_mut().data = Some(scratch.path().join(number));
        node.cli(&["restore", folder, "--number", number]).expect_success();
        node.restart();
        assert_eq!(node.admin().get("/v2/shop/app/tags/list").json()["tags"], serde_json::json!(expected));
        expected.iter().zip([&first, &second]).for_each(|(tag, image)| expect_image(&node, tag, image));
        expect_blob(&node, &large);
        node.cli(&["audit", "verify"]).expect_success();
        node.stop();
    }

    let hex = digest_of(&large).replace("sha256:", "");
    let copy = format!("{folder}content/sha256/{hex:.2}/{hex}");
    fs::write(&copy, vec![8; large.len()]).unwrap();
    assert_eq!(node.cli(&["restore", folder, "--check"]).code(), Some(8));
    fs::remove_file(&copy).unwrap();
    assert_eq!(said(&node, &["backup", folder])["new_blobs"], 1);
    node.cli(&["restore", folder, "--check", "--number", "2"]).expect_success();
}

#[test]
fn scheduled_back_ups_report_a_failure_and_keep_their_number() {
    let scratch = tempfile::tempdir().unwrap();
    let (folder, foreign) = (scratch.path().display().to_string(), scratch.path().join("letter.odt"));
    fs::write(&foreign, "mine").unwrap();
    let config = format!("[backup]\nto = {folder:?}\nevery = \"1s\"\nkeep = 1\n");
    let node = TestNode::with(Setup { config, ..Setup::default() });
    let has_metric =
        |line: &str| String::from_utf8_lossy(&node.admin().get("/metrics").body).contains(&format!("\n{line}"));
    wait::until("the failure", SOON, || has_metric("portolan_backup_failing 1").then_some(()));
    fs::remove_file(&foreign).unwrap();
    wait::until("a back-up", SOON, || has_metric("portolan_backup_failing 0").then_some(()));
    wait::until("its removal", SOON, || (!scratch.path().join("indexes/0000000001").exists()).then_some(()));
    node.cli(&["job", "schedule", "backup", "off"]).expect_success();
    node.cli(&["job", "run", "backup", "--wait"]).expect_success();
    assert_eq!(numbers(&node, &folder).len(), 1);
    node.cli(&["restore", &folder, "--check"]).expect_success();
}
