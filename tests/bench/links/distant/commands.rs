//! The round trips that `apply --dry-run` and `export` wait for, with many projects and with few.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use tests::engines::{Fault, FaultProxy};
use tests::net::Space;
use tests::node::{PASSWORD, TestNode};
use tests::process;

use crate::links::Rig;
use crate::links::site::Sites;
use crate::report::Bar;

/// The projects of the control.
const FEW: usize = 5;

/// The delay of each request. It only has to make requests that are sent together overlap.
const DELAY: Duration = Duration::from_millis(10);

const BAR: Bar = Bar::AtMost(20.0);

pub(in crate::links) fn run(rig: &Rig<'_>) {
    let many = rig.scaled(500, 15);
    let Some(case) = rig.case(&format!("commands with {many} projects")) else { return };
    let space = Space::new().expect("a namespace");
    let (mut setup, _data) = Sites::new(rig, case.name()).setup(&space, None);
    // Syncs would only slow down the creation of the projects.
    setup.set("PORTOLAN__STORAGE__SYNC", "off");
    let node = TestNode::with(setup);
    let addr: SocketAddr = node.registry().host.parse().expect("an address");
    let remote =
        |words: &[&str], expected: &str| round_trips(&rig.ground.portolan, &space, addr.port(), words, expected);
    let [control, subject] = [FEW, many].map(|count| {
        let unchanged = declare(&rig.ground.dir.join("unchanged.json"), count, "10GiB");
        let changed = declare(&rig.ground.dir.join("changed.json"), count, "20GiB");
        node.cli(&["apply", "-f", &unchanged, "--yes"]).expect_success();
        let last = project_name(count);
        [
            remote(&["apply", "--dry-run", "-f", &unchanged], ""),
            remote(&["export"], &last),
            remote(&["apply", "--dry-run", "-f", &changed], &last),
        ]
    });
    let commands = [
        ("`apply --dry-run` without changes", Some(BAR)),
        ("`export`", Some(BAR)),
        ("`apply --dry-run` that changes every project", None),
    ];
    for (((command, bar), subject), control) in commands.into_iter().zip(subject).zip(control) {
        case.rounds(&format!("round trips of {command}"), bar, std::iter::once(subject));
        case.figure(&format!("the same / those with {FEW} projects"), subject / control);
    }
}

fn project_name(number: usize) -> String {
    format!("team-{number}")
}

/// Writes a file of `count` projects, each with a retention rule, a policy and a robot. Returns its path.
fn declare(file: &Path, count: usize, quota: &str) -> String {
    let project = |number| {
        json!({
            "name": project_name(number),
            "quota": quota,
            "retention": [{ "name": "recent", "newest": 20 }],
            "policies": [{ "name": "releases", "newest": 2 }],
            "robots": [{ "name": "deploy", "permissions": ["repository:pull"] }],
        })
    };
    let projects: Vec<_> = (1..=count).map(project).collect();
    fs::write(file, json!({ "projects": projects }).to_string()).expect("room for the file");
    file.display().to_string()
}

/// Runs a command through a proxy before the node's port, and counts its round trips. Its output has to contain `expected`.
fn round_trips(program: &Path, space: &Space, port: u16, words: &[&str], expected: &str) -> f64 {
    let proxy = FaultProxy::start(space, port);
    proxy.set(Fault::Slow(DELAY));
    let server = format!("http://127.0.0.1:{}", proxy.port());
    let arguments: Vec<_> = ["--server", &server].iter().chain(words).map(ToString::to_string).collect();
    let environment = [("PORTOLAN_PASSWORD".to_owned(), PASSWORD.to_owned())];
    let finished = space.inside(|| process::run(program, &arguments, &environment, None)).expect_success();
    assert!(finished.stdout().contains(expected), "{words:?} does not name {expected}:\n{}", finished.everything());
    proxy.round_trips() as f64
}
