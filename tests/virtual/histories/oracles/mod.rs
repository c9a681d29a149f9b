//! When each promise is checked. The modules say what the model expects, and `tests::oracles` compares that with the sites.
//!
//! A new oracle is a row of [`ORACLES`].

mod convergence;
pub(crate) mod deleted;
mod deployments;
pub(crate) mod kept;
mod privacy;
mod problems;
pub(crate) mod pushes;
mod stored;
pub(crate) mod undo;
pub(crate) mod views;

use std::thread;
use std::time::Duration;

use serde_json::json;
use virtual_fleet::{advance, elapsed};

use crate::actions::{faults, rules};
use crate::known_faults;
use crate::names::Site;
use crate::world::World;

/// The start of the line that reports a violation. The name of the promise and a colon follow.
pub(crate) const VIOLATION: &str = "violation of ";

/// The state of the fleet that an oracle needs. Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Moment {
    /// The site has just started again.
    Restarted,
    /// Any, in the middle of faults.
    Any,
    /// The faults have ended, and the sites agree.
    Settled,
    /// Gates and blocks are lifted too. The history is over.
    End,
}

#[derive(Clone, Copy)]
enum Check {
    /// It is asked of each site, while all lines are cut.
    Site(fn(&World, Site) -> Result<(), String>),
    /// It needs connected sites, and cuts the lines itself where it pulls.
    Fleet(fn(&World) -> Result<(), String>),
}

/// The name of a promise, the first moment at which it holds, and its check.
///
/// Convergence is not among them, because it decides when the fleet has settled. Those of the fleet come first, since
/// a long cut breaks links and raises problems.
const ORACLES: &[(&str, Moment, Check)] = &[
    ("stored", Moment::Settled, Check::Fleet(stored::check_rollouts)),
    ("stored", Moment::Settled, Check::Fleet(stored::check_policies)),
    ("deployments", Moment::Settled, Check::Fleet(deployments::check_rollouts)),
    ("problems", Moment::End, Check::Fleet(problems::check)),
    ("pushes", Moment::End, Check::Fleet(pushes::check_handed_over)),
    ("deleted", Moment::Settled, Check::Fleet(deleted::check)),
    ("stored", Moment::Any, Check::Site(kept::check_sets)),
    ("pushes", Moment::Restarted, Check::Site(pushes::check_own)),
    ("privacy", Moment::Any, Check::Site(privacy::check)),
    ("stored", Moment::Any, Check::Site(stored::check_explanations)),
    ("deployments", Moment::Any, Check::Site(deployments::check_served)),
];

/// The time in which sites must agree, and problems end: a metered site reconciles every ten minutes.
const LONGEST_WAIT: Duration = Duration::from_secs(11 * 60);

pub(crate) fn check_restarted(world: &World, site: Site) {
    ask(world, Moment::Restarted, &[site]);
}

pub(crate) fn check(world: &World) {
    ask(world, Moment::Any, &world.sites());
}

pub(crate) fn settle(world: &mut World) {
    converge(world);
    ask(world, Moment::Settled, &world.sites());
}

/// Ends a history.
pub(crate) fn finish(world: &mut World) {
    converge(world);
    let guarded = world.model.past.guarded.clone();
    if !guarded.is_empty() {
        for (project, image) in &world.model.past.blocked {
            rules::unblock(world, Site::Hq, *project, *image);
        }
        for project in guarded {
            rules::remove_gates(world, Site::Hq, project).expect_done();
        }
        converge(world);
        world.model.past.guarded.clear();
    }
    ask(world, Moment::End, &world.sites());
}

/// Ends all faults, and waits until the sites agree.
pub(crate) fn converge(world: &mut World) {
    faults::mend_all(world);
    let mut outcome = retry(Duration::from_secs(120), || convergence::check(world));
    if outcome.is_err() {
        confirm_clocks(world);
        outcome = retry(LONGEST_WAIT, || convergence::check(world));
    }
    match outcome {
        Ok(()) => world.model.rights.note_convergence(),
        Err(violation) => report([format!("convergence: {violation}")]),
    }
}

/// A node may have accepted a wrong time. The manual tells the operator to confirm the right one then.
fn confirm_clocks(world: &World) {
    for site in world.model.past.wrong_clocks.iter().filter(|site| world.members.contains_key(site)) {
        println!("confirming the clock of {}: {}", site.name(), world.run_job(*site, "confirm-clock", &json!({})));
    }
}

/// Repeats a check until it passes. Each try costs processor time, so they become rare.
pub(crate) fn retry(limit: Duration, check: impl Fn() -> Result<(), String>) -> Result<(), String> {
    let mut waited = Duration::ZERO;
    let mut last_violation = String::new();
    loop {
        let Err(violation) = check() else { return Ok(()) };
        if waited >= limit {
            return Err(violation);
        }
        if violation != last_violation {
            println!("{:>11.3} waiting: {violation:.400}", elapsed().as_secs_f64());
            last_violation = violation;
        }
        let pause = (waited / 2).clamp(Duration::from_secs(3), Duration::from_secs(60));
        advance(pause);
        waited += pause;
    }
}

fn ask(world: &World, moment: Moment, sites: &[Site]) {
    let mut violations = Vec::new();
    for (promise, _, check) in ORACLES.iter().filter(|(_, first, _)| *first <= moment) {
        let outcomes = match check {
            Check::Site(check) => world.with_lines_cut(|| at_once(sites, |site| at(*site, check(world, *site)))),
            Check::Fleet(check) => vec![check(world)],
        };
        violations.extend(outcomes.into_iter().filter_map(Result::err).map(|words| format!("{promise}: {words}")));
    }
    report(violations);
}

/// Names the site in a violation.
fn at(site: Site, outcome: Result<(), String>) -> Result<(), String> {
    outcome.map_err(|violation| format!("at {}, {violation}", site.name()))
}

/// Gives each item a thread, so that their timeouts pass together.
fn at_once<T: Sync, R: Send>(items: &[T], act: impl Fn(&T) -> R + Sync) -> Vec<R> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(|| act(item))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// Fails the history, unless all violations are known faults. The panic makes the nodes print the ends of their logs.
pub(crate) fn report(violations: impl IntoIterator<Item = String>) {
    let mut has_failed = false;
    for violation in violations {
        match known_faults::owner_of(&violation) {
            Some(issue) => println!("a known fault of issue {issue}, {violation}"),
            None => {
                println!("{VIOLATION}{violation}");
                has_failed = true;
            }
        }
    }
    assert!(!has_failed, "a promise is broken after {:.1?}", elapsed());
}
