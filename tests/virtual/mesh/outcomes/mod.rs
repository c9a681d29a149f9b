//! The table "What happens when" of `docs/concepts/consistency.md`. `rows.txt` names the test of each row, and this file checks
//! that table. The submodules have the tests that belong to no other subject.

mod collisions;
mod ended_access;
pub(super) mod kit;
mod membership;

use std::path::Path;
use std::{env, fs};

use tests::process;

const PAGE: &str = include_str!("../../../../docs/concepts/consistency.md");
const ROWS: &str = include_str!("rows.txt");

/// The commands that a text prints, without the program's name.
fn commands(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').filter_map(|code| code.strip_prefix("portolan "))
}

/// The tests of this program that are not ignored.
fn running_tests() -> Vec<String> {
    let list = |flags: &[&str]| process::output(env::current_exe().unwrap().to_str().unwrap(), flags);
    let (all, ignored) = (list(&["--list"]), list(&["--list", "--ignored"]));
    let running = all.lines().filter(|line| !ignored.contains(line));
    running.filter_map(|line| Some(line.strip_suffix(": test")?.to_owned())).collect()
}

/// The file of a test. Its name begins with its program: `mesh` is this one, and `it` has the real processes.
fn source(test: &str) -> Option<String> {
    let (module, _) = test.rsplit_once("::")?;
    let folder = if module.starts_with("it::") { ".." } else { "." };
    let file = format!("{folder}/{}.rs", module.replace("::", "/"));
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).ok()
}

/// Whether a test exists and is not ignored.
fn runs(test: &str, running_tests: &[String]) -> bool {
    if let Some(own) = test.strip_prefix("mesh::") {
        return running_tests.iter().any(|name| name == own);
    }
    let (_, function) = test.rsplit_once("::").unwrap();
    source(test).is_some_and(|source| source.contains(&format!("#[test]\nfn {function}(")))
}

/// Whether a line of the test has the subcommands and flags of a command, in their order.
fn types(test: &str, command: &str) -> bool {
    let (source, (_, function)) = (source(test).unwrap(), test.rsplit_once("::").unwrap());
    let (_, body) = source.split_once(&format!("fn {function}(")).unwrap();
    body.lines().take_while(|line| *line != "}").any(|line| {
        let mut words = line.split([' ', '"']);
        command.split(' ').filter(|word| !word.contains(char::is_uppercase)).all(|word| words.any(|is| is == word))
    })
}

fn faults(page: &str, table: &str) -> Vec<String> {
    let section = page.split("\n## ").find(|section| section.starts_with("What happens when")).unwrap();
    let rows = section.lines().filter_map(|line| line.strip_prefix('|')?.split_once('|'));
    let rows = rows.map(|(what, outcome)| (what.trim_matches([' ', '*']), outcome));
    let mut table: Vec<_> = table.lines().map(|line| line.split_once(" | ").unwrap()).collect();
    let (tests, mut faults) = (running_tests(), Vec::new());
    for (what, outcome) in rows.filter(|(what, _)| !["what happened", "---"].contains(what)) {
        match table.iter().position(|(row, _)| *row == what).map(|at| table.remove(at).1) {
            None => faults.push(format!("no test for: {what}")),
            Some(test) if !runs(test, &tests) => faults.push(format!("no such test: {test}")),
            Some(test) => {
                let untyped = commands(outcome).filter(|command| !types(test, command));
                faults.extend(untyped.map(|command| format!("not run: `{command}` in {test}")));
            }
        }
    }
    faults.extend(table.iter().map(|(row, _)| format!("no such row: {row}")));
    faults
}

#[test]
fn every_row_has_a_test_that_runs_its_commands() {
    assert_eq!(faults(PAGE, ROWS), [""; 0]);
}

#[test]
fn a_gap_between_the_page_and_the_tests_is_found() {
    for (page, table, fault) in [
        (PAGE.replacen("| **", "| it rains | Nothing |\n| **", 1), ROWS.to_owned(), "no test for"),
        (PAGE.to_owned(), ROWS.replacen('\n', "_renamed\n", 1), "no such test"),
        (PAGE.to_owned(), format!("{ROWS}it rains | mesh::rain\n"), "no such row"),
        (PAGE.replace("conflicts list", "conflicts list --all"), ROWS.to_owned(), "not run"),
    ] {
        assert!(faults(&page, &table).iter().any(|found| found.starts_with(fault)), "{fault}");
    }
}
