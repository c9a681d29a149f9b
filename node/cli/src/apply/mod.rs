//! `portolan apply` and `portolan export`: an installation as a file.
//!
//! [`mod@file`] reads the desired state and [`node`] the current one. [`plan`] computes the steps, [`dry_run`] has the node
//! check them all, and [`node`] executes them. [`import_config`] reads the desired state from another installation.

mod access;
mod advice;
mod defaults;
mod diff;
mod dry_run;
mod export;
mod file;
mod follow;
mod import_config;
mod import_rules;
mod items;
mod mesh;
mod node;
mod plan;
mod projects;
mod reader;
mod reads;
mod shape;
mod tree;
mod yaml;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::Session;
use super::concurrent::{self, CONCURRENCY};
use super::connection::Connection;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::plain::line;
use node::Shown;
use plan::{Act, Desired, Kind, Step, is_empty};

pub(super) use export::Export;
pub(super) use import_config::{Taken, Takeover};

/// The most errors that are listed.
const MAX_ERRORS: usize = 50;

const UNCHECKED: &str = "the values and your rights were not checked in advance: that needs an authority";

/// Create and change projects, accounts, rules and settings to match files.
///
/// The node checks all changes first, so a wrong file changes nothing. The command then shows a diff and asks. Anything
/// that the files omit stays, unless --prune or --strict is given. New passwords and robot secrets are shown once.
#[derive(Debug, Args)]
pub(super) struct Apply {
    /// A YAML, JSON or TOML file, a directory of them, or - for stdin. Repeatable.
    #[arg(short, long, value_name = "FILE", required = true, num_args = 1..)]
    file: Vec<PathBuf>,
    /// Check the files and show the diff, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run, exit with 9 if the installation differs from the files. Add --strict to find all drift.
    #[arg(long, requires = "dry_run")]
    exit_code: bool,
    /// In each section that the files have, delete the items they omit, and report disabled rules.
    #[arg(long)]
    prune: bool,
    /// Take the files as complete: delete every item and reset every field that they omit.
    #[arg(long)]
    strict: bool,
    /// Apply only this project of the files, and touch nothing outside it. Repeatable.
    #[arg(long, value_name = "PROJECT")]
    project: Vec<String>,
    /// Keep running, and apply the files again when they change. Needs --yes, and shows no new secrets.
    #[arg(long, conflicts_with = "dry_run")]
    follow: bool,
}

/// A plan, ready to be shown.
struct Prepared {
    steps: Vec<Step>,
    /// The differences that the plan leaves in place, each with its reason.
    skipped: Vec<String>,
    warnings: Vec<String>,
    /// Whether the node has checked the steps.
    is_checked: bool,
}

impl Apply {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        if self.follow {
            return follow::run(self, session);
        }
        let mut desired = self.desired(&file::load(&self.file)?)?;
        let mut node = session.connection()?;
        let Prepared { steps, skipped, warnings, is_checked } = self.prepare(&mut node, &mut desired)?;
        for warning in skipped.iter().chain(&warnings) {
            session.terminal.warn(&line(warning));
        }
        let masked = diff::masked(&steps);
        let mut data =
            json!({ "plan": plan::data(&masked), "skipped": skipped, "warnings": warnings, "shown_once": [] });
        let diff = diff::text(&masked, &|tone, text| session.terminal.word(tone, text));
        if self.dry_run || is_empty(&steps) {
            let left = format!("Differences that stay: {}. See the warnings.\n", skipped.len());
            let text = diff + &diff::summary(&steps, false) + if skipped.is_empty() { "" } else { &left };
            session.terminal.answer(&text, &data)?;
            if self.exit_code && !self.strict {
                session.terminal.warn("only the fields in the files were compared: add --strict to find all drift");
            }
            let differs = !(is_empty(&steps) && skipped.is_empty());
            return Ok(if self.exit_code && differs { Exit::Drift } else { Exit::Ok });
        }
        if !session.global.yes {
            // The diff goes with the question; stdout is for the outcome.
            let plain = diff::text(&masked, &|_, text| text.to_owned()) + &diff::summary(&steps, false);
            plain.lines().for_each(|text| session.terminal.instruct(text));
        }
        session.sure(&format!("Apply these changes at {}?", node.name()))?;
        let mut shown = Vec::new();
        let done = self.carry_out(&node, &desired, &steps, is_checked, &mut shown);
        if is_checked {
            // The dry run has reported them.
            session.warnings.take();
        }
        let mut text = if session.global.yes { diff } else { String::new() };
        text.push_str(&diff::summary(&steps, done.is_ok()));
        // Secrets are shown even if a later step failed, because they can't be retrieved again.
        if !shown.is_empty() {
            text.push_str("\nNew passwords and secrets, shown only now:\n");
        }
        text.extend(shown.iter().map(|one| format!("{}: {}\n", line(&one.key.to_string()), one.secret.reveal())));
        data["shown_once"] =
            shown.iter().map(|one| json!({ "of": one.key.to_string(), "secret": one.secret })).collect();
        session.terminal.answer(&text, &data)?;
        done.map(|()| Exit::Ok)
    }

    const fn deletes(&self) -> bool {
        self.prune || self.strict
    }

    fn desired(&self, sources: &[file::Source]) -> Result<Desired, Failure> {
        let mut desired = file::read(sources)?;
        // An export that failed leaves an empty file.
        if desired.things.is_empty() && (self.strict || (self.exit_code && desired.covers.is_empty())) {
            return Err(Failure::new(Code::Usage, "the file is empty. Nothing was changed"));
        }
        if sources.len() > 1 && (self.deletes() || self.exit_code) {
            file::refuse_empty(sources)?;
        }
        if self.strict {
            desired.make_whole();
        }
        let narrowed = desired.narrow(&self.project);
        narrowed.map_err(|name| Failure::new(Code::Usage, format!("the file has no project {name:?}")))?;
        Ok(desired)
    }

    fn prepare(&self, node: &mut Connection, desired: &mut Desired) -> Result<Prepared, Failure> {
        let current = node::current(node, desired)?;
        let mut skipped = advice::skip_sites(desired, &current);
        if self.deletes() {
            skipped.extend(defaults::reset_omitted(desired, &current));
        }
        let mut steps = plan::plan(&current, desired, self.deletes());
        if !self.prune {
            let defaults_stay = self.deletes() && !self.project.is_empty() && items::has_default_retention(node)?;
            skipped.extend(advice::keep_protective_rules(&mut steps, &current, defaults_stay));
        }
        let unchecked_owners = node::check_owners(node, desired, &steps)?;
        let check = dry_run::Check { desired, current: &current };
        let checked = if is_empty(&steps) { Some(Vec::new()) } else { check.run(node, &mut steps)? };
        let is_checked = checked.is_some();
        if self.strict && !is_checked {
            let cause = "--strict needs an authority, which checks the changes first";
            return Err(Failure::new(Code::Refused, cause).next("portolan mesh sites"));
        }
        let mut warnings = checked.unwrap_or_else(|| vec![UNCHECKED.to_owned()]);
        warnings.extend(unchecked_owners);
        warnings.extend(steps.iter().filter_map(advice::missing_secret));
        if !advice::selectors(desired).is_empty() {
            match mesh::sites(node) {
                Ok(sites) => warnings.extend(advice::unmatched(desired, sites)),
                Err(failure) => warnings.push(format!("site selectors were not checked: {}", failure.cause)),
            }
        }
        Ok(Prepared { steps, skipped, warnings, is_checked })
    }

    fn carry_out(
        &self,
        node: &Connection,
        desired: &Desired,
        steps: &[Step],
        is_checked: bool,
        shown: &mut Vec<Shown>,
    ) -> Result<(), Failure> {
        // Only an authority checks. Any other site forwards each change, and sees it in time only if no other is under way.
        let concurrency = if is_checked { CONCURRENCY } else { 1 };
        let (last, first): (Vec<_>, Vec<_>) = plan::in_order(steps).into_iter().partition(Step::sets_read_only);
        execute(node, &first, concurrency, shown)?;
        // A project's creator becomes a member. If the file lists the members, we must not add one.
        let is_new = |step: &&Step| step.key.kind == Kind::Project && matches!(step.act, Act::Create(_));
        let new: BTreeSet<_> = steps.iter().filter(is_new).map(|step| Some(step.key.name.clone())).collect();
        if self.deletes() && !new.is_empty() {
            let mut again = plan::plan(&node::current(node, desired)?, desired, true);
            again.retain(|step| step.act == Act::Delete && new.contains(&step.key.project));
            execute(node, &again, concurrency, shown)?;
        }
        execute(node, &last, concurrency, shown)
    }
}

/// Executes ordered steps until one fails. All steps before that one are then done, and perhaps some after it.
fn execute(node: &Connection, steps: &[Step], concurrency: usize, shown: &mut Vec<Shown>) -> Result<(), Failure> {
    let run_lane = |lane: &&[Step]| {
        let mut secrets = Vec::new();
        let outcome = lane.iter().try_for_each(|step| {
            node::carry_out(node, step, &mut secrets).map_err(|failure| {
                let cause = format!("stopped at {}: {}", step.key, failure.cause);
                let next = "mend the cause, and run the command again: any changes before this one stay applied";
                Failure { cause, ..failure }.next(next)
            })
        });
        (secrets, outcome)
    };
    for lanes in plan::stages(steps) {
        let mut first_failure = Ok(());
        for (secrets, outcome) in
            concurrent::map_until(&lanes, concurrency, |(_, it): &(_, Result<_, _>)| it.is_err(), run_lane)
        {
            shown.extend(secrets);
            first_failure = first_failure.and(outcome);
        }
        first_failure?;
    }
    Ok(())
}

/// The failure for files that can't be applied.
fn rejected(code: Code, errors: Vec<String>) -> Failure {
    let count = if errors.len() == 1 { "1 error".to_owned() } else { format!("{} errors", errors.len()) };
    let details = errors.into_iter().take(MAX_ERRORS).map(|error| line(&error).into_owned()).collect();
    Failure { details, ..Failure::new(code, format!("found {count}. Nothing was changed")) }
}

/// A failure and its advice in one line.
fn with_advice(failure: Failure) -> String {
    failure.cause + &failure.next.map(|next| format!(". Try: {next}")).unwrap_or_default()
}
