//! A virtual machine is reverted to a snapshot, and takes pushes before it syncs with another site.

use std::fs;

use tests::{push, wait};

use crate::copy;
use tests::mesh::{SOON, invite, said, setup, tags, until_administered};
use tests::node::TestNode;

#[virtual_fleet::test]
fn a_push_after_a_rollback_conflicts_with_the_forgotten_push() {
    let mut first = TestNode::with(setup(None));
    let mut machine = TestNode::with(setup(Some(invite(&first, "machine", &["--authority"]))));
    until_administered(&machine);
    let push_to = |node: &TestNode, tag: &str, age: &str| {
        push::image(&node.admin(), "library/app", tag, &format!("{age} {tag}")).digest
    };
    push_to(&machine, "a", "first");
    machine.stop();
    let folder = tempfile::tempdir().unwrap();
    let (data, snapshot) = (machine.data(), folder.path().join("data"));
    copy(&data, &snapshot);

    machine.restart();
    let forgotten = ["a", "b", "c"].map(|tag| push_to(&machine, tag, "forgotten"));
    let names = |node: &TestNode, tag: &str, digest: &str| {
        node.web().get(&format!("/v2/library/app/manifests/{tag}")).header("docker-content-digest") == digest
    };
    wait::until("the pushes", SOON, || {
        (tags(&first, "library/app").len() == 3 && names(&first, "a", &forgotten[0])).then_some(())
    });
    machine.stop();
    first.stop();
    fs::remove_dir_all(&data).unwrap();
    copy(&snapshot, &data);

    // In this order the new pushes get an earlier, the same and a later position than the lost ones.
    machine.restart();
    let latest = ["c", "b", "a"].map(|tag| (tag, push_to(&machine, tag, "latest")));
    first.restart();
    for node in [&machine, &first] {
        wait::until("three conflicts, with the latest pushes live", SOON, || {
            let conflicts = said(node, &["conflicts", "list"]).to_string();
            let are_live = latest.iter().all(|(tag, digest)| names(node, tag, digest));
            (are_live && forgotten.iter().all(|digest| conflicts.contains(digest))).then_some(())
        });
    }
}
