//! Clients of nginx before three nodes, of which one is killed every ten seconds: the leader and a follower in turns.

use std::collections::BTreeSet;
use std::time::Duration;

use tests::engines::Cluster;
use tests::{tools, wait};

use super::clients::{PROGRAMS, Program};
use super::history::{History, Kind};
use super::{RECOVERY, Step, beside};
use crate::conformance;

const PERIOD: Duration = Duration::from_secs(10);
const TAG: &str = "http";

#[test]
fn a_killed_leader_costs_no_pull_at_the_others_and_nothing_acknowledged() {
    let mut site = Cluster::start(3);
    let (history, leader) = (&History::default(), site.leader());
    let mut steps = http_clients(&site, history);
    for other in [1, 2].map(|step| site.nodes[(leader + step) % 3].web()) {
        steps.push(Box::new(move || _ = history.pull(&other, TAG).unwrap()));
    }
    beside(steps, || {
        await_progress(history, TAG);
        site.nodes[leader].kill9();
        await_progress(history, TAG);
    });
    site.nodes[leader].restart();
    history.check(&site);
}

#[test]
#[ignore = "takes minutes: tests/long"]
fn real_clients_and_the_conformance_suite_outlast_kills() {
    let names = PROGRAMS.map(|[name, ..]| name);
    tools::need(&names);
    tools::need(&[conformance::PROGRAM]);
    let mut site = Cluster::start(3);
    let kills: usize = std::env::var("PORTOLAN_FAILOVERS").map_or(12, |kills| kills.parse().unwrap());
    let (history, registry) = (&History::default(), site.registry());
    conformance::create_project(&site.admin());
    let suite = |name: &str| conformance::run(&registry, name, tempfile::tempdir().unwrap().path());
    let mut runs = Vec::new();
    let mut steps = http_clients(&site, history);
    for (commands, tag) in PROGRAMS.into_iter().zip(names) {
        let program = Program::new(commands, &registry);
        steps.push(Box::new(move || {
            for outcome in [history.push(&program, tag), history.pull(&program, tag), history.pull(&program, TAG)] {
                let _ = outcome.inspect_err(|error| println!("{tag}: {}", error.lines().last().unwrap_or_default()));
            }
        }));
    }
    steps.push(Box::new(|| runs.push(suite(&format!("run{}", runs.len())))));
    beside(steps, || {
        names.iter().for_each(|tag| await_progress(history, tag));
        for kill in 0..kills {
            let took = wait::timed(|| {
                let victim = if kill % 2 == 0 { site.leader() } else { site.follower() };
                site.nodes[victim].kill9();
                await_progress(history, TAG);
                site.nodes[victim].restart();
            });
            std::thread::sleep(PERIOD.saturating_sub(took));
        }
        names.iter().for_each(|tag| await_progress(history, tag));
    });
    // A node with an empty disk has only what the database and the bucket hold.
    site.add(|_| {});
    history.check(&site);
    let interrupted: usize = runs.iter().map(|troubles| interrupted_groups(troubles)).sum();
    assert!(interrupted <= kills, "{runs:#?}");
    assert_eq!(suite("quiet"), [""; 0]);
}

/// Counts the groups of conformance checks that a kill has interrupted, and panics at a failure in any other group. The
/// program repeats no request, and the checks of a group build on each other.
fn interrupted_groups(troubles: &[String]) -> usize {
    let is_interruption = |trouble: &&String| {
        let has = |words: &[&str]| words.iter().any(|word| trouble.contains(word));
        let has_lost_upload =
            has(&["blob put", "blob patch", "chunk:", "chunked upload", "blob cancel"]) && has(&["received 404"]);
        has_lost_upload || has(&["received 502", "received 503", "EOF"])
    };
    println!("conformance: {troubles:#?}");
    let groups: BTreeSet<_> = troubles.iter().filter(is_interruption).map(|it| it.split('/').nth(1)).collect();
    assert_eq!(troubles.iter().find(|it| !groups.contains(&it.split('/').nth(1))), None);
    groups.len()
}

/// A writer that reads its own writes, and a reader.
fn http_clients<'a>(site: &Cluster, history: &'a History) -> Vec<Step<'a>> {
    let (writer, reader) = (site.admin(), site.web());
    vec![
        Box::new(move || _ = history.push(&writer, TAG).and_then(|_| history.pull(&writer, TAG))),
        Box::new(move || _ = history.pull(&reader, TAG)),
    ]
}

/// Waits for a successful push and a successful pull that began after this call.
fn await_progress(history: &History, tag: &str) {
    for (kind, before) in [Kind::Push, Kind::Pull].map(|kind| (kind, history.count(kind, tag)[0])) {
        wait::until(&format!("{kind:?} of {tag}"), RECOVERY, || {
            (history.count(kind, tag)[0] > before + 1).then_some(())
        });
    }
}
