//! `portolan apply`: makes an installation's governance match a file.
//!
//! [`mod@file`] reads the desired state, [`node`] reads the current state, [`plan`] computes the steps, and [`node`]
//! executes them. [`import_config`] reads the desired state from another installation, for `portolan import harbor`.

mod file;
mod import_config;
mod import_rules;
mod items;
mod needed;
mod node;
mod plan;
mod sections;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use super::Session;
use super::connection::{Connection, file_or_stdin};
use super::exit::Exit;
use super::failure::Failure;
use super::plain::line;
use file::Written;
use node::Shown;
use plan::{Act, Desired, Kind, Step, is_empty};

pub(super) use import_config::{Taken, Takeover};

/// A file larger than this is a mistake.
const MAX_FILE: u64 = 4 << 20;

/// Create and change projects, accounts and settings to match a file.
///
/// Shows the plan, asks, and carries it out. A second run changes nothing. Items that the file does not name stay, unless
/// --prune is given. Passwords of new users and secrets of new robots are generated and shown once.
#[derive(Debug, Args)]
pub(super) struct Apply {
    /// The file: .toml, .json, else YAML; - for YAML or JSON on stdin.
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    /// Show the plan and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// For each section in the file, delete the items that it does not name.
    #[arg(long)]
    prune: bool,
}

impl Apply {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let desired = file::read(&file_or_stdin(&self.file, MAX_FILE)?, written(&self.file))?;
        let connection = session.connection()?;
        let steps = plan::plan(&node::current(&connection, &desired)?, &desired, self.prune);
        needed::check(&connection, &desired, &steps)?;
        for warning in steps.iter().filter_map(plan::missing_secret) {
            session.terminal.warn(&warning);
        }
        if self.dry_run || is_empty(&steps) {
            session.terminal.answer(&plan::text(&steps), &json!({ "plan": plan::data(&steps), "shown_once": [] }))?;
            return Ok(Exit::Ok);
        }
        if !session.global.yes {
            // Show the plan with the prompt; stdout is for the outcome.
            session.terminal.warn(&format!("this will be done:\n{}", plan::text(&steps)));
        }
        session.sure(&format!("Do this at {}?", connection.name()))?;
        let mut shown = Vec::new();
        let done = carry_out(session, &connection, &desired, &steps, self.prune, &mut shown);
        // Show secrets even if a later step failed, because they cannot be retrieved again.
        let mut text = if session.global.yes { plan::text(&steps) } else { String::new() };
        for Shown { key, secret } in &shown {
            text.push_str(&format!("{}: {}\n", line(&key.to_string()), secret.reveal()));
        }
        let secrets: Vec<_> =
            shown.iter().map(|one| json!({ "of": one.key.to_string(), "secret": one.secret })).collect();
        session.terminal.answer(&text, &json!({ "plan": plan::data(&steps), "shown_once": secrets }))?;
        done.map(|()| Exit::Ok)
    }
}

fn carry_out(
    session: &mut Session<'_>,
    connection: &Connection,
    desired: &Desired,
    steps: &[Step],
    prune: bool,
    shown: &mut Vec<Shown>,
) -> Result<(), Failure> {
    let mut one = |step: &Step, shown: &mut Vec<Shown>| {
        session.terminal.progress(&step.key.to_string());
        node::carry_out(connection, step, shown).map_err(|failure| {
            let cause = format!("{}: {}", step.key, failure.cause);
            Failure { cause, ..failure }
                .next("the same command after fixing the cause; it skips the changes that are already applied")
        })
    };
    for step in steps.iter().filter(|step| step.act != Act::Leave) {
        one(step, shown)?;
    }
    // A project's creator becomes a member. If the file lists the members, we must not add one.
    let is_new = |step: &&Step| step.key.kind == Kind::Project && matches!(step.act, Act::Create(_));
    let new: BTreeSet<_> = steps.iter().filter(is_new).map(|step| Some(step.key.name.clone())).collect();
    if prune && !new.is_empty() {
        let again = plan::plan(&node::current(connection, desired)?, desired, prune);
        for step in again.iter().filter(|step| step.act == Act::Delete && new.contains(&step.key.project)) {
            one(step, shown)?;
        }
    }
    Ok(())
}

fn written(path: &Path) -> Written {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("toml") => Written::Toml,
        Some("json") => Written::Json,
        Some(_) | None => Written::Yaml,
    }
}
