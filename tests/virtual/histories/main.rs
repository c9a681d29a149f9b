//! Random histories: users and faults act on a fleet of whole nodes in virtual time, and oracles check its promises.
//!
//! | variable | meaning |
//! |---|---|
//! | `PORTOLAN_HISTORIES` | the number of histories; 4 by default |
//! | `PORTOLAN_FIRST_SEED` | the seed of the first; without it they are the fixed ones, which must also repeat exactly |
//! | `PORTOLAN_HISTORY` | a file to replay in place of the kept ones |
//! | `PORTOLAN_SHRINK` | the most runs for shrinking a failure |
//! | `PORTOLAN_LOG` | the nodes' `log.filter` |
#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, reason = "these are tests")]

mod actions;
mod answers;
mod clients;
mod generate;
mod history;
mod images;
mod known_faults;
mod model;
mod names;
mod oracles;
mod reply;
mod run;
mod upstream;
mod world;

use std::path::{Path, PathBuf};
use std::{env, fs};

use actions::{Action, PlantedFault};
use history::History;

/// The histories are spread over so many tests, so that a runner can use several cores.
const PARTS: u64 = 4;

/// The number of fixed histories that run twice.
const REPEATED: u64 = 20;

/// The number of histories in which an oracle must find its planted fault.
const MAX_SEARCH: u64 = 50;

fn setting(name: &str) -> Option<u64> {
    env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is no number")))
}

/// Runs one part of the histories. A failure does not stop the others.
fn check_part(part: u64) {
    let first_seed = setting("PORTOLAN_FIRST_SEED");
    let count = setting("PORTOLAN_HISTORIES").unwrap_or(PARTS);
    let mut failed_seeds = Vec::new();
    // Each part takes seeds in a row, since the fleet follows from the seed.
    for position in (count * part).div_ceil(PARTS)..(count * (part + 1)).div_ceil(PARTS) {
        let seed = first_seed.unwrap_or(1) + position;
        let history = generate::history(seed, generate::LENGTH);
        let outcome = run::run(&history);
        if !outcome.has_passed {
            println!("{}", run::describe_failure(&history, outcome));
            failed_seeds.push(seed);
            continue;
        }
        if count == 1 {
            println!("{}", outcome.output);
        }
        println!("seed {seed}, {:?}: passed in {}", history.fleet, run::cost(&outcome));
        if first_seed.is_none() && position < REPEATED {
            let again = run::run(&history);
            assert_eq!(run::repeatable_lines(&outcome), run::repeatable_lines(&again), "seed {seed} does not repeat");
        }
    }
    assert!(failed_seeds.is_empty(), "{failed_seeds:?} fail; PORTOLAN_HISTORIES=1 PORTOLAN_FIRST_SEED=… replays one");
}

#[test]
fn random_histories_keep_all_promises_1() {
    check_part(0);
}

#[test]
fn random_histories_keep_all_promises_2() {
    check_part(1);
}

#[test]
fn random_histories_keep_all_promises_3() {
    check_part(2);
}

#[test]
fn random_histories_keep_all_promises_4() {
    check_part(3);
}

#[test]
fn kept_histories_keep_all_promises() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("histories/kept");
    let files: Vec<PathBuf> = match env::var_os("PORTOLAN_HISTORY") {
        Some(file) => vec![file.into()],
        None => fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect(),
    };
    let mut failed = Vec::new();
    for file in files {
        let history =
            History::parse(&fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display())));
        let outcome = run::run(&history);
        if outcome.has_passed {
            println!("{}\n{}", file.display(), outcome.output);
        } else {
            println!("{}:\n{}", file.display(), run::describe_failure(&history, outcome));
            failed.push(file);
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

/// Plants a fault in short histories, until the oracle of a promise finds it. The first seed only saves time.
fn check_oracle(promise: &str, fault: PlantedFault, first_seed: u64) {
    let is_found = (first_seed..first_seed + MAX_SEARCH).any(|seed| {
        let mut history = generate::history(seed, generate::LENGTH / 2);
        // A setting must be there before the pushes. The other faults need something to act on.
        let position = if fault == PlantedFault::NoSync { 0 } else { history.actions.len() };
        history.actions.insert(position, Action::Plant { fault });
        // Most oracles can answer here, before the long wait for the end of problems.
        history.actions.push(Action::Settle);
        let outcome = run::run(&history);
        let broken: Vec<&str> = run::broken_promises(&outcome).collect();
        println!("seed {seed}: passed: {}; broken promises: {broken:?}", outcome.has_passed);
        broken.contains(&promise)
    });
    assert!(is_found, "the oracle of {promise} has missed {fault:?} in {MAX_SEARCH} histories");
}

#[test]
fn the_oracle_of_pushes_finds_a_disk_that_is_not_synced() {
    check_oracle("pushes", PlantedFault::NoSync, 3);
}

#[test]
fn the_oracle_of_pushes_finds_lost_layers() {
    check_oracle("pushes", PlantedFault::LostLayers, 1);
}

#[test]
fn the_oracle_of_privacy_finds_a_secret_publication() {
    check_oracle("privacy", PlantedFault::SecretPublication, 2);
}

#[test]
fn the_oracle_of_stored_images_finds_lost_layers() {
    check_oracle("stored", PlantedFault::LostLayers, 2);
}

#[test]
fn the_oracle_of_views_finds_a_loss_at_a_site_that_is_away() {
    check_oracle("views", PlantedFault::LossWhileAway, 2);
}

#[test]
fn the_oracle_of_convergence_finds_a_line_that_stays_cut() {
    check_oracle("convergence", PlantedFault::LineStaysCut, 2);
}

#[test]
fn the_oracle_of_problems_finds_a_disk_that_stays_full() {
    check_oracle("problems", PlantedFault::DiskStaysFull, 4);
}

/// Plants a fault in a kept history, whose oracle must then report a promise with certain words.
fn check_oracle_in(kept: &str, violation: [&str; 2], fault: PlantedFault, position: fn(&History) -> usize) {
    let mut history = History::parse(kept);
    history.actions.insert(position(&history), Action::Plant { fault });
    history.actions.push(Action::Settle);
    let outcome = run::run(&history);
    let [promise, words] = violation;
    let start = format!("{}{promise}:", oracles::VIOLATION);
    assert!(outcome.output.lines().any(|line| line.starts_with(&start) && line.contains(words)), "{}", outcome.output);
}

#[test]
fn the_oracle_of_undo_finds_a_restore_that_changes_something_else() {
    let kept = include_str!("kept/a_restored_tag.jsonl");
    check_oracle_in(kept, ["undo", "/description"], PlantedFault::MeddledRestore, |_| 0);
}

#[test]
fn the_oracle_of_deletes_finds_a_secret_restore() {
    let kept = include_str!("kept/a_deleted_tag_and_a_deleted_image.jsonl");
    check_oracle_in(kept, ["deleted", "library/app:prod is back"], PlantedFault::SecretRestore, |history| {
        history.actions.len()
    });
}

#[test]
fn the_oracle_of_kept_images_finds_a_greedy_remover() {
    let kept = include_str!("kept/retention_pruning_and_eviction_beside_a_set.jsonl");
    check_oracle_in(kept, ["kept", "is gone"], PlantedFault::GreedyRemover, |_| 0);
}

#[test]
fn the_oracle_of_deployments_finds_a_tag_that_does_not_wait() {
    let kept = include_str!("kept/a_deployment_whose_new_image_has_not_arrived.jsonl");
    check_oracle_in(kept, ["deployments", "is whole"], PlantedFault::NoWaiting, |_| 0);
}

#[test]
fn a_history_is_read_as_it_was_written() {
    for seed in 0..100 {
        let history = generate::history(seed, generate::LENGTH);
        assert_eq!(History::parse(&format!("# A comment.\n{history}")), history);
    }
}
