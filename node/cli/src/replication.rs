//! The commands of `portolan replication` beyond those of a governed kind: running a rule, and reading its executions.

use std::time::Duration;

use api_types::replication::{ReplicationExecution, ReplicationStatus, ReplicationTask};
use clap::{ArgMatches, Command, FromArgMatches, Subcommand};
use http::Method;
use replication::ReplicationRuleKind;
use resources::GovernedResource;
use serde_json::{Value, json};

use crate::Session;
use crate::connection::{Connection, SHORT};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::{bytes, moment, table};
use crate::governed::Collection;
use crate::plain::line;
use crate::read_ahead::{ID, Read};
use crate::transport::{API, number, raw};

const POLL: Duration = Duration::from_millis(250);

#[derive(Debug, Subcommand)]
pub(crate) enum ExecutionCommand {
    /// Start an execution of a rule, at the site that runs it.
    Run {
        /// Name of the rule.
        name: String,
        /// Wait until it has ended, and fail if anything was not copied.
        #[arg(long)]
        wait: bool,
        /// Show what would be copied. Changes nothing, and works for a disabled rule too.
        #[arg(long)]
        dry_run: bool,
    },
    /// List the executions at this site, or those of one rule at its site.
    Executions {
        /// Name of the rule.
        name: Option<String>,
    },
    /// List the tasks of an execution: one for each repository.
    Tasks {
        /// Number of the execution.
        execution: u64,
    },
    /// Show the logs of an execution's tasks.
    Log {
        /// Number of the execution.
        execution: u64,
        /// Only this task.
        task: Option<u64>,
    },
    /// Stop an execution. What it has copied stays.
    Stop {
        /// Number of the execution.
        execution: u64,
    },
}

fn path(rest: impl std::fmt::Display) -> String {
    format!("{API}/replication/executions{rest}")
}

impl ExecutionCommand {
    /// These commands, to stand beside those of the kind.
    pub(crate) fn commands() -> Vec<Command> {
        Self::augment_subcommands(Command::new("replication")).get_subcommands().cloned().collect()
    }

    /// The command in the arguments of `portolan replication`, if it is one of these.
    pub(crate) fn of(arguments: &ArgMatches) -> Option<Self> {
        Self::from_arg_matches(arguments).ok()
    }

    pub(crate) fn run(&self, session: &mut Session<'_>, node: Connection) -> Result<Exit, Failure> {
        match self {
            Self::Run { name, wait, dry_run } => {
                let (node, id, hint) = at_site_of(session, node, name)?;
                let started = node.send_for(&path(""), &json!({ "policy_id": id, "dry_run": dry_run }), SHORT)?;
                return follow(session, &node, started, *wait || *dry_run, &hint);
            }
            Self::Executions { name } => {
                let rules = Collection::open(&node, ReplicationRuleKind::SPEC, None)?.list()?;
                let all: Vec<ReplicationExecution> = match name {
                    Some(name) => {
                        let (node, id, _) = at_site_of(session, node, name)?;
                        node.list_of(&path(format_args!("?policy_id={id}")))?
                    }
                    None => node.list_of(&path(""))?,
                };
                session.terminal.answer(&executions_text(&all, &rules), &all)?;
            }
            Self::Tasks { execution } => {
                let tasks = tasks(&node, *execution)?;
                session.terminal.answer(&tasks_text(&tasks), &tasks)?;
            }
            Self::Log { execution, task } => {
                let text = match task {
                    Some(task) => log(&node, *execution, *task)?,
                    None => {
                        let node = with_logs(&node, *execution)?;
                        let logs = tasks(&node, *execution)?.into_iter().map(|task| log(&node, *execution, task.id));
                        logs.collect::<Result<String, _>>()?
                    }
                };
                let shown: String = text.lines().map(|entry| format!("{}\n", line(entry))).collect();
                session.terminal.answer(&shown, &json!({ "log": text }))?;
            }
            Self::Stop { execution } => {
                let before: ReplicationExecution = node.get(&path(format_args!("/{execution}")))?;
                node.put(&path(format_args!("/{execution}")), &json!({}))?;
                let how = if before.status.has_ended() { "had already ended" } else { "was asked to stop" };
                return session.done(&format!("execution {execution} {how}"), &json!({ "id": execution }));
            }
        }
        Ok(Exit::Ok)
    }
}

/// The connection to the site of a rule, the rule's id, and the flag that later commands need to reach that site.
fn at_site_of(session: &Session<'_>, node: Connection, name: &str) -> Result<(Connection, i64, String), Failure> {
    let rule = Collection::open(&node, ReplicationRuleKind::SPEC, None)?.find(name)?;
    let (id, site) = (number(&rule, "/id")?, raw(&rule, "/site"));
    let is_it = |about: Value| raw(&about, "/site") == site;
    let is_here = session.global.site.is_none() && node.get(&format!("{API}/mesh/session")).is_ok_and(is_it);
    let hint = if is_here { String::new() } else { format!(" --site {}", line(&site)) };
    Ok((node.at(Some(&site)), id, hint))
}

fn tasks(node: &Connection, execution: u64) -> Result<Vec<ReplicationTask>, Failure> {
    node.list_of(&path(format_args!("/{execution}/tasks")))
}

/// Reads the tasks of an execution ahead, each with its log.
fn with_logs(node: &Connection, execution: u64) -> Result<Connection, Failure> {
    let tasks = path(format_args!("/{execution}/tasks"));
    let log = format!("{tasks}/{ID}/log");
    node.read_ahead(&[Read::of(tasks).for_each([log])])
}

fn log(node: &Connection, execution: u64, task: u64) -> Result<String, Failure> {
    let answer =
        node.ask(Method::GET, &path(format_args!("/{execution}/tasks/{task}/log")), bytes::Bytes::new(), SHORT)?;
    if answer.status.is_success() {
        Ok(String::from_utf8_lossy(&answer.body).into_owned())
    } else {
        Err(node.refusal(&answer))
    }
}

fn follow(
    session: &mut Session<'_>,
    node: &Connection,
    mut execution: ReplicationExecution,
    waits: bool,
    hint: &str,
) -> Result<Exit, Failure> {
    let (id, mut shown) = (execution.id, String::new());
    if !waits {
        session
            .terminal
            .answer(&format!("execution {id} started: portolan replication rule tasks {id}{hint}\n"), &execution)?;
        return Ok(Exit::Ok);
    }
    while !execution.status.has_ended() {
        let news = format!("execution {id}: {} {}", progress(&execution), line(&execution.status_text));
        if news != shown {
            session.terminal.progress(news.trim_end());
            shown = news;
        }
        node.pause(&*session.host.clock, POLL);
        execution = node.get(&path(format_args!("/{id}")))?;
    }
    let mut text = String::new();
    if execution.dry_run {
        let node = &with_logs(node, id)?;
        for task in tasks(node, id)? {
            text.push_str(&format!("{} -> {}\n", line(&task.src_resource), line(&task.dst_resource)));
            let log = log(node, id, task.id)?;
            let said = log.lines().filter_map(|entry| Some(entry.split_once(' ')?.1));
            let said = said.filter(|said| !said.starts_with("started: ") && !said.starts_with("done; "));
            text.extend(said.map(|said| format!("  {}\n", line(said))));
        }
    }
    let verb = if execution.dry_run { "at most to copy" } else { "copied" };
    text.push_str(&format!("execution {id}: {}, {} {verb}\n", progress(&execution), bytes(execution.bytes)));
    session.terminal.answer(&text, &execution)?;
    if execution.status == ReplicationStatus::Succeed {
        if execution.total == 0 {
            session.terminal.warn("the rule matches no repository: --repository includes the project, as in shop/**");
        }
        return Ok(Exit::Ok);
    }
    let why = if execution.status_text.is_empty() { "the execution was stopped".into() } else { execution.status_text };
    session
        .terminal
        .failure(&Failure::new(Code::Conflict, why).next(format!("portolan replication rule log {id}{hint}")));
    Ok(Exit::Failure)
}

/// Harbor's word for a status, in plain English.
fn state(status: &str) -> String {
    match status {
        "Succeed" => "succeeded".into(),
        "InProgress" => "running".into(),
        other => other.to_lowercase(),
    }
}

fn progress(execution: &ReplicationExecution) -> String {
    format!("{} of {} repositories", execution.succeed, execution.total)
}

fn executions_text(all: &[ReplicationExecution], rules: &[Value]) -> String {
    let row = |one: &ReplicationExecution| {
        let rule = rules.iter().find(|rule| rule["id"] == one.policy_id);
        vec![
            one.id.to_string(),
            rule.map_or_else(|| format!("(deleted rule {})", one.policy_id), |rule| raw(rule, "/name")),
            if one.dry_run { "dry run".into() } else { one.trigger.clone() },
            one.start_time.timestamp().map(moment).unwrap_or_default(),
            state(one.status.as_str()),
            format!("{} of {}", one.succeed, one.total),
            bytes(one.bytes),
            one.status_text.clone(),
        ]
    };
    let headings = ["EXECUTION", "RULE", "TRIGGER", "STARTED", "STATE", "REPOSITORIES", "SIZE", "NOTE"];
    table(&headings, &all.iter().map(row).collect::<Vec<_>>())
}

fn tasks_text(tasks: &[ReplicationTask]) -> String {
    let row = |task: &ReplicationTask| {
        let (from, to, note) = (task.src_resource.clone(), task.dst_resource.clone(), task.status_text.clone());
        vec![
            task.id.to_string(),
            task.operation.clone(),
            from,
            to,
            state(task.status.as_str()),
            bytes(task.bytes),
            note,
        ]
    };
    table(&["TASK", "OPERATION", "FROM", "TO", "STATE", "SIZE", "NOTE"], &tasks.iter().map(row).collect::<Vec<_>>())
}
