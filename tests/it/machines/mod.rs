//! The commands that run in a cluster or on a host: `keep` and `mirror`.

mod api_server;
mod keep;
mod mirror;

use std::path::Path;

use tests::node::{self, TestNode};
use tests::process::{Daemon, Signal};

use api_server::ApiServer;

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

#[track_caller]
fn cli(node: &TestNode, line: &str) -> String {
    node.cli(&line.split_whitespace().collect::<Vec<_>>()).expect_success().stdout()
}

/// Starts a command with `--follow`, as a pod of that cluster.
fn follower(line: &str, cluster: &ApiServer, log: &Path) -> Daemon {
    let arguments = words(&format!("{line} --follow --interval 1s"));
    Daemon::start("follower", &node::binary(), &arguments, &cluster.environment(), log, Signal::Kill)
}
