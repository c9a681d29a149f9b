//! Runs a history in a simulation of its own, and shrinks one that fails.

use std::env;
use std::time::Duration;

use virtual_fleet::{Outcome, Simulation, advance, elapsed, processor_time};

use crate::history::History;
use crate::oracles::{self, VIOLATION};
use crate::world::World;
use crate::{actions, setting};

/// The variable that hands a history to its simulation.
const TEXT: &str = "PORTOLAN_HISTORY_TEXT";

/// The time between two actions. It lets most records arrive, but no layer that waits for a policy.
const PAUSE: Duration = Duration::from_millis(100);

/// The start of the only line of the output that differs between two runs.
const PROCESSOR_TIME: &str = "processor time: ";

/// The default of `PORTOLAN_SHRINK`: the most runs that the shrinking of a failure takes.
const MAX_SHRINKING_RUNS: u64 = 80;

#[virtual_fleet::test]
#[ignore = "the other tests run it, and give it a history"]
fn simulation() {
    let Ok(text) = env::var(TEXT) else { return };
    let history = History::parse(&text);
    let mut world = World::start(history.fleet);
    for action in &history.actions {
        println!("{:>11.3} {action}", elapsed().as_secs_f64());
        let reply = actions::perform(&mut world, action);
        if !reply.is_done() {
            println!("{:11} {reply}", "");
        }
        advance(PAUSE);
    }
    println!("{:>11.3} the end", elapsed().as_secs_f64());
    oracles::finish(&mut world);
    println!("{PROCESSOR_TIME}{:.2?}", processor_time());
}

pub(crate) fn run(history: &History) -> Outcome {
    Simulation::of("run::simulation", history.seed).with_variable(TEXT, &history.to_string()).run()
}

/// The processor time of a run that has passed.
pub(crate) fn cost(outcome: &Outcome) -> &str {
    outcome.output.lines().find_map(|line| line.strip_prefix(PROCESSOR_TIME)).unwrap_or("unknown")
}

/// The lines that every run of a history prints. The last has the fingerprint.
pub(crate) fn repeatable_lines(outcome: &Outcome) -> Vec<&str> {
    outcome.output.lines().filter(|line| !line.starts_with(PROCESSOR_TIME)).collect()
}

/// The promises that a run has broken. A failure without any is a panic.
pub(crate) fn broken_promises(outcome: &Outcome) -> impl Iterator<Item = &str> {
    outcome.output.lines().filter_map(|line| line.strip_prefix(VIOLATION)?.split(':').next())
}

/// Describes a failure, with the shortest history that was found to fail in the same way.
pub(crate) fn describe_failure(history: &History, outcome: Outcome) -> String {
    let (short, outcome) = shrink(history.clone(), outcome);
    let count = history.actions.len();
    let violations = Vec::from_iter(outcome.output.lines().filter(|line| line.starts_with(VIOLATION))).join("\n");
    format!(
        "{}\n{violations}\nThe history of seed {} fails. Of its {count} actions these are enough, with the output above. To keep them as a \
         test, save them as tests/virtual/histories/kept/NAME.jsonl:\n\n{short}",
        outcome.output, history.seed,
    )
}

/// Drops ever shorter runs of actions, from the end, while the history breaks the same promise.
fn shrink(mut history: History, mut outcome: Outcome) -> (History, Outcome) {
    let promise = broken_promises(&outcome).next().map(str::to_owned);
    let mut runs_left = setting("PORTOLAN_SHRINK").unwrap_or(MAX_SHRINKING_RUNS);
    let mut count = history.actions.len().div_ceil(2);
    while count > 0 {
        let mut end = history.actions.len();
        while end > 0 && runs_left > 0 {
            let start = end.saturating_sub(count);
            let mut shorter = history.clone();
            shorter.actions.drain(start..end);
            let result = run(&shorter);
            if !result.has_passed && broken_promises(&result).next() == promise.as_deref() {
                history = shorter;
                outcome = result;
            }
            runs_left -= 1;
            end = start;
        }
        count /= 2;
    }
    (history, outcome)
}
