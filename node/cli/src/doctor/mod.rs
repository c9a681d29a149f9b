//! `portolan doctor`: checks this machine and its node, and suggests fixes.
//!
//! [`facts`] are gathered first, with all I/O; [`checks`] are pure functions of them.

pub mod checks;
pub(crate) mod copies;
mod expiries;
pub mod facts;
mod fallback;
mod links;
pub mod mounts;
mod outbound_proxy;
pub mod port;
pub mod probe;
mod reachability;
mod record_limits;
mod sources;
pub(crate) mod storage;

use api_types::diagnostics::{NodeCheck, NodeChecks};
use base::config::Config;
use protocol::Timestamp;
use protocol::io::FileSystem;

use super::Session;
use super::connection::Connection;
use super::exit::Exit;
use super::failure::Failure;
use super::format::{columns, count};
use super::screen;
use super::terminal::{Terminal, Tone};
use super::transport::API;
use checks::{Check, State};

/// `portolan doctor`.
pub(super) fn run(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let all = if session.names_node() { ask(session)? } else { report(checks::all(&facts::gather(session))) };
    session.terminal.answer(&text(&all.checks, &session.terminal), &all)?;
    Ok(exit(&all.checks))
}

/// Has a node run the checks on its own machine.
pub(crate) fn ask(session: &Session<'_>) -> Result<NodeChecks, Failure> {
    session.connection()?.get(&format!("{API}/mesh/node/checks"))
}

/// Runs the checks in a node's process, and reads its configuration files as its next start would. Blocks.
pub fn inside_node(config: &Config, file_system: &dyn FileSystem, now: Timestamp) -> NodeChecks {
    let mut facts = facts::of_node(config.clone(), Connection::local(&config.storage.data), file_system, now);
    facts.config_errors = facts::masked_errors(config.request());
    facts.config_errors.extend(crate::config_files::errors(config, true));
    report(checks::all(&facts))
}

fn report(checks: Vec<Check>) -> NodeChecks {
    let owned = |Check { name, state, cause, effect, fix }| NodeCheck { name: name.into(), state, cause, effect, fix };
    NodeChecks { checks: checks.into_iter().map(owned).collect() }
}

fn exit(checks: &[NodeCheck]) -> Exit {
    if checks.iter().any(|check| check.state == State::Fail) { Exit::Degraded } else { Exit::Ok }
}

fn text(checks: &[NodeCheck], terminal: &Terminal) -> String {
    let mut shown = Vec::from_iter(checks);
    if screen::is_brief() {
        shown.retain(|check| check.state != State::Ok);
        shown.sort_by_key(|check| check.state != State::Fail);
    }
    let words =
        [(State::Ok, Tone::Good, "ok  "), (State::Warn, Tone::Doubtful, "warn"), (State::Fail, Tone::Bad, "fail")];
    let mut rows = Vec::new();
    for check in &shown {
        let word = words.iter().filter(|(state, ..)| *state == check.state).map(|(.., word)| *word).collect();
        rows.push(vec![word, check.name.clone(), check.cause.clone()]);
        let fix = check.fix.as_ref().map(|fix| format!("fix: {fix}"));
        rows.extend(check.effect.iter().chain(&fix).map(|line| vec![String::new(), String::new(), line.clone()]));
    }
    // Add the colours after alignment: their codes have length but no width.
    let coloured = |line: &str| {
        let first =
            words.iter().find_map(|(_, tone, word)| Some(terminal.word(*tone, word) + line.strip_prefix(word)?));
        format!("{}\n", first.as_deref().unwrap_or(line))
    };
    let passed = (checks.len() - shown.len()) as u64;
    let summary = (passed > 0).then(|| format!("{} passed; --wide lists all\n", count(passed, "check", "checks")));
    columns(&rows).lines().map(coloured).chain(summary).collect()
}

#[cfg(test)]
mod tests {
    use super::super::terminal::Format;
    use super::super::terminal::tests::captured;
    use super::*;

    #[test]
    fn a_failed_check_ends_with_degraded_and_a_warning_does_not() {
        let warn = Check::warn("a", "cause", "effect", "fix");
        assert_eq!(exit(&report(vec![warn.clone()]).checks), Exit::Ok);
        assert_eq!(exit(&report(vec![warn, Check::fail("b", "cause", "effect", "fix")]).checks), Exit::Degraded);
    }

    #[test]
    fn each_check_says_what_it_means_and_what_to_do() {
        let (terminal, ..) = captured(Format::Table, false);
        let checks = [Check::ok("config", "valid"), Check::warn("clock", "late", "tokens fail", "set it")];
        let expected = "\
ok    config  valid
warn  clock   late
              tokens fail
              fix: set it
";
        let checks = report(checks.into()).checks;
        assert_eq!(text(&checks, &terminal), expected);
        let brief =
            "warn  clock  late\n             tokens fail\n             fix: set it\n1 check passed; --wide lists all\n";
        assert_eq!(screen::with_width(Some(100), || text(&checks, &terminal)), brief);
    }
}
