//! Jobs of real nodes: killed, stopped, scheduled, and shared between sites.

use serde_json::{Value, json};
use tests::mesh::{SOON, invite, said, setup, site};
use tests::node::{Setup, TestNode};
use tests::{push, wait};

/// Waits until a job has this state, and returns the job.
pub(crate) fn reaches(node: &TestNode, id: &str, state: &str) -> Value {
    let get = || node.admin().get(&format!("/api/v2.0/mesh/jobs/{id}")).json();
    wait::until(&format!("{id} {state}"), SOON, || Some(get()).filter(|job| job["state"] == state))
}

#[test]
fn running_and_waiting_jobs_and_schedules_survive_kill_9() {
    let environment = vec![("PORTOLAN__SCRUB__RATE".into(), "1KiB".into())];
    let mut node =
        TestNode::with(Setup { environment, config: "[scrub]\nevery = \"0s\"\n".into(), ..Setup::default() });
    push::blob(&node.admin(), "library/app", &vec![7; 1 << 20]);
    for _ in 0..3 {
        said(&node, &["job", "run", "scrub"]);
    }
    reaches(&node, "scrub-1", "running");
    said(&node, &["job", "stop", "scrub-1"]);
    reaches(&node, "scrub-1", "stopped");
    reaches(&node, "scrub-2", "running");
    said(&node, &["job", "schedule", "gc", "0 0 3 * * *"]);
    wait::until("audit entries of the start and the stop", SOON, || {
        let entries = node.admin().get("/api/v2.0/auditlog-exts?page_size=100").json();
        (entries.as_array()?.iter().filter(|entry| entry["resource"] == "job/scrub-1").count() == 2).then_some(())
    });

    node.kill9();
    node.setup_mut().environment.clear();
    node.restart();
    for (id, state, attempts) in [("scrub-1", "stopped", 1), ("scrub-2", "succeeded", 2), ("scrub-3", "succeeded", 1)] {
        let job = reaches(&node, id, state);
        assert_eq!(
            (&job["attempts"], &job["result"]["complete"]),
            (&json!(attempts), &json!(state == "succeeded")),
            "{job}"
        );
    }
    assert!(node.cli(&["job", "log", "scrub-2"]).stdout().contains("the node went down"));
    assert_eq!(said(&node, &["job", "schedule", "gc"])["when"], "0 0 3 * * *");
}

#[test]
fn the_maintenance_commands_are_jobs_and_their_intervals_count_over_a_restart() {
    let mut node = TestNode::plain();
    push::image(&node.admin(), "library/app", "1", "app");
    let next = |node: &TestNode| {
        ["scrub", "snapshot"].map(|kind| said(node, &["job", "schedule", kind])["next_run"].as_u64().unwrap())
    };
    for command in [&["gc"][..], &["scrub"], &["snapshot"], &["prefetch", "library/app:1"]] {
        said(&node, command);
        reaches(&node, &format!("{}-1", command[0]), "succeeded");
    }
    node.kill9();
    node.restart();
    let ran = reaches(&node, "gc-1", "succeeded")["created"].as_u64().unwrap();
    assert!(next(&node).iter().all(|next| *next > ran + 3_000_000), "an overdue job would run within a minute");
}

#[test]
fn wrong_requests_are_refused_with_the_reason() {
    let node = TestNode::plain();
    for (command, reason) in [
        ("run sweep", "the kinds are audit-purge,"),
        ("run gc --set quickly=true", "unknown field `quickly`"),
        ("run gc --set project=shop", "add untagged_after"),
        ("run audit-purge --set include_operations=pull", "missing field `audit_retention_hour`"),
        ("run prefetch --set image=A:b:c", "PROJECT/REPOSITORY:TAG"),
        ("run import --set source=x", "run `portolan import`"),
        ("schedule import 1h", "run `portolan import`"),
        ("schedule audit-purge 1h", "missing field"),
        ("schedule gc daily", "an interval such as 12h"),
        ("schedule gc 0\t0\t0\t31\t2\t*", "no date matches"),
        ("run audit-purge --set audit_retention_hour=1 --set include_operations=pul", "no operation pul;"),
        ("schedule delete-untagged 1d --set older_than=1d --set sites=typo --yes", "no site has the name"),
        ("run delete-untagged --set older_than=1d --set project=2024 --yes", "there is no project 2024"),
        ("run gc --set untagged_after=1d --set project=nope --yes", "there is no project nope"),
        ("run delete-untagged --set older_than=1d", "not confirmed"),
        ("run gc --set now=true", "not confirmed"),
        ("schedule gc 1d --set untagged_after=1d", "not confirmed"),
        ("stop gc-9", "job not found"),
        ("run prefetch --set image=library/absent --wait", "there is no such image"),
    ] {
        let refused = node.cli(&Vec::from_iter(["job"].into_iter().chain(command.split(' ')))).expect_failure();
        assert!(refused.contains(reason), "{command}: {refused}");
    }
}

#[test]
fn one_of_two_sites_runs_a_shared_schedule_and_the_other_takes_over() {
    let first = TestNode::with(setup(None));
    let second = TestNode::with(setup(Some(invite(&first, "plant", &["--authority"]))));
    let name = said(&first, &["mesh", "status"])["site"].as_str().unwrap().to_owned();
    for (node, other) in [(&first, "plant"), (&second, &name)] {
        wait::until("the other site", SOON, || site(node, other).filter(|site| site["fresh"] == true));
    }
    let (mut nodes, sites) = ([first, second], format!("sites={name},plant"));
    let schedule =
        |node: &TestNode, more: &[&str]| said(node, &[&["job", "schedule", "delete-untagged", "--yes"], more].concat());
    let next = |schedule: Value| schedule["next_run"].as_u64().unwrap();
    let due =
        nodes.each_ref().map(|node| next(schedule(node, &["* * * * * *", "--set", "older_than=1d", "--set", &sites])));
    for (node, due) in nodes.iter().zip(due) {
        wait::until("two turns", SOON, || (next(schedule(node, &[])) >= due + 2000).then_some(()));
    }
    let has_run = |node: &TestNode| !schedule(node, &[])["last_run"].is_null();
    let executor = wait::until("a run", SOON, || nodes.iter().position(has_run));
    assert!(!has_run(&nodes[1 - executor]));
    assert_eq!(said(&nodes[1 - executor], &["job", "list", "delete-untagged"]), json!([]));

    // A restart makes the other site forget the executor at once, instead of when its last status expires.
    nodes.iter_mut().for_each(TestNode::kill9);
    nodes[1 - executor].restart();
    schedule(&nodes[1 - executor], &["1s"]);
    wait::until("the other site's run", SOON, || has_run(&nodes[1 - executor]).then_some(()));
}

#[test]
fn a_schedule_does_not_delete_in_a_later_project_of_the_same_name() {
    let node = TestNode::plain();
    let run = |command: &str| said(&node, &command.split(' ').collect::<Vec<_>>());
    run("project create scratch");
    run("job schedule delete-untagged 1s --set older_than=1s --set project=scratch --yes");
    run("project delete scratch --yes");
    run("project create scratch");
    let skips = || node.log().matches("a job names a project that is gone").count();
    let before = skips();
    wait::until("two runs", SOON, || (skips() > before + 1).then_some(()));
}
