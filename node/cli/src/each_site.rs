//! Runs a command once for each site of a selector, and reports a result for each.
//!
//! A change runs for one site after the other. A command that only reads runs for several at once.

use std::cell::RefCell;
use std::io::{self, Write};
use std::rc::Rc;

use api_types::sites::{SiteOverview, SiteState};
use clap::ArgMatches;
use serde_json::{Value, json};
use site::{SiteFilter, some};

use crate::concurrent::{self, CONCURRENCY};
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::count;
use crate::plain::line;
use crate::terminal::{Format, Terminal};
use crate::{Global, Session, screen};

/// The most output that is kept of one site.
const MAX_OUTPUT: usize = 64 << 20;

/// The last words of the commands that change nothing and ask no question.
const READING_VERBS: &str = "list show status doctor logs log ping search statistics history whoami sites pending \
    blocked runs executions tasks signatures vulnerabilities denied pull stored";

type Outcome = Result<Exit, Failure>;

/// The standard output of the run for one site.
#[derive(Clone, Default)]
struct Captured(Rc<RefCell<Vec<u8>>>);

impl Write for Captured {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut kept = self.0.borrow_mut();
        if kept.len() > MAX_OUTPUT {
            return Err(io::Error::other("too much output: run the command for this site alone"));
        }
        kept.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether the command of a line only reads.
pub(crate) fn only_reads(line: &ArgMatches) -> bool {
    let commands = std::iter::successors(line.subcommand(), |(_, inner)| inner.subcommand());
    commands.last().is_some_and(|(last, _)| READING_VERBS.split(' ').any(|verb| verb == last))
}

/// Runs a command at the site or the sites of `--site`.
pub(crate) fn at(session: &mut Session<'_>, command: impl Fn(&mut Session<'_>) -> Outcome + Sync) -> Outcome {
    let Some(selector) = session.global.site.clone().filter(|text| SiteFilter::is_selector(text)) else {
        return command(session);
    };
    if reads_stdin() {
        return Err(Failure::new(Code::Usage, "only one site could get the input from stdin").next("a file"));
    }
    let sites = selected(&session.connection()?.at(None), &selector)?;
    for_each(session, &sites, true, &|session, _| command(session))
}

/// Whether an argument names stdin. The password of the log-in may come from there, since it is read only once.
fn reads_stdin() -> bool {
    let arguments: Vec<_> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let words: Vec<_> = arguments.iter().flat_map(|word| word.splitn(2, '=')).collect();
    let is_stdin =
        |word: &str| ["-", "/dev/stdin"].contains(&word) || word.starts_with("--") && word.ends_with("-stdin");
    words.windows(2).any(|pair| is_stdin(pair[1]) && pair[0] != "--password-file")
}

/// Runs a command whose argument is a site's name or a selector.
pub(crate) fn about(
    session: &mut Session<'_>,
    site: &str,
    command: impl Fn(&mut Session<'_>, &str) -> Outcome + Sync,
) -> Outcome {
    if !SiteFilter::is_selector(site) {
        return command(session, site);
    }
    let sites = selected(&session.connection()?, site)?;
    for_each(session, &sites, false, &command)
}

/// Every part of the selector has to match, so that a misspelt name in a list is not skipped.
pub(crate) fn selected(node: &Connection, selector: &str) -> Result<Vec<SiteOverview>, Failure> {
    let parse = |text| SiteFilter::parse(text).map_err(|error| Failure::new(Code::Usage, error.to_string()));
    let (filter, mut sites) = (parse(selector)?, crate::mesh::overview(node)?.typed.sites);
    sites.retain(|site| site.state() != SiteState::Removed && filter.selects(&site.site, &site.labels));
    for part in selector.split(',') {
        let filter = parse(part)?;
        if !sites.iter().any(|site| filter.selects(&site.site, &site.labels)) {
            return Err(Failure::new(Code::NotFound, format!("no site matches {part:?}")).next("portolan mesh sites"));
        }
    }
    Ok(sites)
}

fn for_each(
    session: &mut Session<'_>,
    sites: &[SiteOverview],
    is_forwarded: bool,
    command: &(dyn Fn(&mut Session<'_>, &str) -> Outcome + Sync),
) -> Outcome {
    let (mut results, mut failed, mut offline) = (Vec::new(), Vec::new(), Vec::new());
    let host = session.host;
    let global = session.global;
    let warnings = session.warnings.clone();
    let width = screen::current_width();
    let is_offline = |site: &SiteOverview| is_forwarded && !site.may_answer();
    let run = |site: &SiteOverview| {
        if is_offline(site) {
            return (Err(Failure::new(Code::Unreachable, "the site is offline")), String::new());
        }
        let name = site.site.as_str();
        let output = Captured::default();
        let site = if is_forwarded { Some(name.to_owned()) } else { global.site.clone() };
        let global = Global { site, ..global.clone() };
        let is_quiet = global.quiet || is_forwarded;
        let terminal = Terminal::with(global.output, is_quiet, Box::new(output.clone()), Box::new(io::stderr()));
        let mut session = Session { host, global: &global, terminal, warnings: warnings.clone() };
        let width = width.map(|width| width.saturating_sub(name.len() + ": ".len()));
        let outcome = screen::with_width(width, || command(&mut session, name));
        (outcome, String::from_utf8_lossy(&output.0.take()).into_owned())
    };
    let concurrency = if global.only_reads { CONCURRENCY } else { 1 };
    let outcomes = sites.chunks(concurrency).flat_map(|sites| concurrent::map(sites, concurrency, run));
    for (site, (outcome, text)) in sites.iter().zip(outcomes) {
        let name = site.site.as_str();
        let (exit, error) = match outcome {
            Err(failure) if failure.code.exit() == Exit::Usage => return Err(failure),
            Err(failure) => (failure.code.exit(), Some(failure)),
            Ok(exit) => (exit, None),
        };
        if exit != Exit::Ok {
            if is_offline(site) { &mut offline } else { &mut failed }.push(name);
        }
        if session.global.output == Format::Table {
            session.terminal.answer(&prefixed(name, &text, error.as_ref()), &())?;
        } else {
            let result = serde_json::from_str::<Value>(&text).ok().or_else(|| (!text.is_empty()).then(|| json!(text)));
            results.push(json!({ "site": name, "exit": exit.number(), "result": result, "error": error }));
        }
    }
    let done = sites.len() - failed.len() - offline.len();
    let mut summary = format!("Succeeded for {done} of {}.", count(sites.len() as u64, "site", "sites"));
    for (heading, names) in [("Failed", failed), ("Offline", offline)].into_iter().filter(|(_, it)| !it.is_empty()) {
        summary += &format!(" {heading}: {}.", some(names.into_iter()));
    }
    session.terminal.answer(&format!("{}\n", line(&summary)), &results)?;
    Ok(if done == sites.len() { Exit::Ok } else { Exit::Degraded })
}

/// Begins each line with the name of the site.
fn prefixed(site: &str, text: &str, error: Option<&Failure>) -> String {
    let (prefix, error) =
        (format!("{}: ", line(site)), error.map(|failure| format!("error: {}", line(&failure.cause))));
    let lines = text.lines().chain(error.as_deref());
    lines.map(|text| format!("{prefix}{}\n", text.strip_prefix(&prefix).unwrap_or(text))).collect()
}
