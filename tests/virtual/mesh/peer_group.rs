//! Sites that start together with one configuration, and enter one mesh by themselves.

use std::path::Path;
use std::sync::mpsc;
use std::{fs, thread};

use tests::mesh::peer_group::group;
use tests::mesh::prune::{pull, push_layers, run};
use tests::process::{Daemon, Signal};

use super::*;

/// Starts a node on another thread. That thread stays, because its end would kill the node.
#[expect(clippy::disallowed_methods, reason = "a scoped thread would have to end")]
fn meanwhile(start: impl FnOnce() -> TestNode + Send + 'static) -> mpsc::Receiver<TestNode> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        drop(sender.send(start()));
        loop {
            thread::park();
        }
    });
    receiver
}

fn members(node: &TestNode) -> Vec<String> {
    let sites = run(node, "mesh sites");
    let sites = sites.as_array().unwrap().iter().filter(|site| site["standing"] == "in");
    let mut names: Vec<String> = sites.map(|site| site["site"].as_str().unwrap().to_owned()).collect();
    names.sort();
    names
}

/// Starts `apply --follow` beside a node, and waits for a line of its log.
fn follow(node: &TestNode, file: &Path, line: &str) -> Daemon {
    let command = format!("apply --follow --yes -f {} --data {}", file.display(), node.data().display());
    let (arguments, log) = (Vec::from_iter(command.split(' ').map(String::from)), node.data().with_extension("apply"));
    let daemon = Daemon::start("apply", &tests::node::binary(), &arguments, &[], &log, Signal::Kill);
    wait::until(line, SOON, || daemon.log().contains(line).then_some(()));
    daemon
}

#[virtual_fleet::test]
fn three_peers_found_one_mesh_and_the_first_returns_without_its_data() {
    let folder = tempfile::tempdir().unwrap();
    let (secret, file) = (folder.path().join("secret"), folder.path().join("all.yaml"));
    fs::write(&secret, "9f2c41d07be35a68c1e4f09d3b7a5286\n").unwrap();
    let starting = group::<3>(&format!("secret_file = {secret:?}")).map(|it| meanwhile(|| TestNode::with(it)));
    let [mut first, mut second, mut third] = starting.map(|node| node.recv().unwrap());
    let all = ["site-0", "site-1", "site-2"];
    for node in [&second, &third] {
        until_administered(node);
        wait::until("all sites", SOON, || (members(node) == all).then_some(()));
    }

    fs::write(&file, "projects: [{name: shop}]").unwrap();
    let followers = [follow(&second, &file, "first online site"), follow(&first, &file, "shop")];
    fs::write(&file, "projects: [{name: shop, push_copies: 2}]").unwrap();
    wait::until("the changed file", SOON, || followers[1].log().contains("push_copies").then_some(()));
    drop(followers);
    let image = push_layers(&first, "shop/app:1", &["app"], 100_000);
    first.kill9();
    fs::remove_dir_all(first.data()).unwrap();
    pull(&third, "shop/app", &image);
    run(&third, "project create without-the-first");

    // With its peers offline, the empty node must not take itself for a new installation.
    second.kill9();
    third.kill9();
    let log = first.data().with_file_name("log");
    fs::write(&log, "").unwrap();
    let starting = meanwhile(move || {
        first.restart();
        first
    });
    wait::until("the wait", SOON, || fs::read_to_string(&log).ok().filter(|it| it.contains("waits for peers")));
    third.restart();
    second.restart();
    let first = starting.recv().unwrap();
    until_administered(&first);
    wait::until("the project", SOON, || has_project(&first, "without-the-first").then_some(()));
    pull(&first, "shop/app", &image);
    assert_eq!(members(&first), all);

    wait::until("the removal", SOON, || first.cli(&["mesh", "remove", "site-2", "--yes"]).succeeded().then_some(()));
    assert_eq!(members(&first), all[..2]);

    fs::write(&secret, "another secret, which is long enough").unwrap();
    second.kill9();
    second.restart();
    assert!(second.cli(&["status"]).everything().contains("not founded with the secret"));
}

#[virtual_fleet::test]
fn a_follower_does_not_reopen_what_was_made_private() {
    let node = TestNode::plain();
    let file = node.data().with_extension("yaml");
    node.cli(&["project", "create", "closed"]).expect_success();
    fs::write(&file, "projects: [{name: closed, public: true}, {name: new, public: true}]").unwrap();
    let _follower = follow(&node, &file, "closed is left as it is");
    let public = node.web().get("/api/v2.0/projects").expect(200).text();
    assert!(public.contains(r#""new""#) && !public.contains("closed"), "{public}");
}
