//! `portolan problem`: the problems of the console's Home, their acknowledgements, and closed sites.

use std::time::Duration;

use api_types::Received;
use api_types::overview::acknowledgements::{Acknowledgement, AcknowledgementChanges};
use api_types::overview::{MeshProblem, MeshProblems, ProblemSeverity};
use clap::Subcommand;
use protocol::Timestamp;
use resources::{read_date, read_period};
use serde_json::{Value, json};

use super::Session;
use super::connection::{Connection, LONG};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{ago, columns, commands_at, moment, table};

/// List and acknowledge problems.
#[derive(Debug, Subcommand)]
pub(super) enum Problem {
    /// List the problems that this site sees, and the closed sites.
    List {
        /// Exit as for a degraded node if an error or a warning is open.
        #[arg(long)]
        check: bool,
    },
    /// Show the cause of a problem, and the next step.
    Show {
        /// An ID, or a kind: the start of an ID.
        problem: String,
    },
    /// Silence the alerts and events of problems until they are resolved or get worse.
    #[command(alias = "ack")]
    Acknowledge {
        /// IDs, or a kind for all its present problems.
        #[arg(required = true)]
        problems: Vec<String>,
        /// The latest end: a duration, a day (UTC) or a time. The default is 7d.
        #[arg(long, value_name = "TIME")]
        until: Option<String>,
        /// A note for other administrators. Every site receives it.
        #[arg(long, value_name = "TEXT")]
        note: Option<String>,
    },
    /// Withdraw acknowledgements.
    Unacknowledge {
        /// IDs or kinds.
        #[arg(required = true)]
        problems: Vec<String>,
    },
    /// Expect sites to be offline for a time, and silence the problems that follow from it.
    CloseSite {
        /// Names, or selectors such as region=north.
        #[arg(required = true)]
        sites: Vec<String>,
        /// The end: a duration, a day (UTC) or a time.
        #[arg(long, value_name = "TIME")]
        until: String,
        /// A note for other administrators. Every site receives it.
        #[arg(long, value_name = "TEXT")]
        note: Option<String>,
    },
    /// End the closure of sites early.
    ReopenSite {
        /// Names or selectors.
        #[arg(required = true)]
        sites: Vec<String>,
    },
}

/// Fetches the problems.
pub(super) fn ask(connection: &Connection) -> Result<Received<MeshProblems>, Failure> {
    connection.get("/api/v2.0/mesh/problems")
}

impl Problem {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let now = session.host.clock.now();
        match self {
            Self::List { check } => {
                let all = ask(&session.connection()?)?;
                session.terminal.answer(&list(&all, now), &all)?;
                let is_open = |it: &MeshProblem| it.acknowledged.is_none() && it.severity != ProblemSeverity::Notice;
                Ok(if *check && all.problems.iter().any(is_open) { Exit::Degraded } else { Exit::Ok })
            }
            Self::Show { problem } => {
                let all = ask(&session.connection()?)?;
                let found: Vec<_> =
                    all.problems.iter().filter(|it| it.id == *problem || it.kind.name() == problem).collect();
                if found.is_empty() {
                    let cause = format!("the problem {problem} is not in the list");
                    return Err(Failure::new(Code::NotFound, cause).next("portolan problem list"));
                }
                let text = found.iter().copied().map(details).collect::<Vec<_>>().join("\n");
                session.terminal.answer(&commands_at(&text, session.global.site.as_deref()), &found)?;
                Ok(Exit::Ok)
            }
            Self::Acknowledge { problems, until, note } => {
                let until = until.as_deref().map(|text| end(text, now)).transpose()?;
                let body = json!({ "problems": problems, "until": until, "note": note });
                change(session, "problems/acknowledge", &body, "Acknowledged")
            }
            Self::Unacknowledge { problems } => {
                change(session, "problems/unacknowledge", &json!({ "problems": problems }), "No longer acknowledged")
            }
            Self::CloseSite { sites, until, note } => {
                let until = end(until, now)?;
                let body = json!({ "sites": sites, "until": until, "note": note });
                change(session, "closed-sites/close", &body, &format!("Closed until {}", moment(until)))
            }
            Self::ReopenSite { sites } => {
                change(session, "closed-sites/reopen", &json!({ "sites": sites }), "Reopened")
            }
        }
    }
}

fn end(text: &str, now: Timestamp) -> Result<Timestamp, Failure> {
    let after = read_period("--until", text).map(|seconds| now.plus(Duration::from_secs(seconds)));
    after.or_else(|_| read_date("--until", text)).map_err(|_| {
        let cause = format!("--until: {text:?} is neither a duration nor a time");
        Failure::new(Code::Usage, cause).next("14d, 2027-02-01 or 2027-02-01T08:00:00+01:00")
    })
}

fn change(session: &mut Session<'_>, route: &str, body: &Value, done: &str) -> Result<Exit, Failure> {
    let answer: Received<AcknowledgementChanges> =
        session.connection()?.send_for(&format!("/api/v2.0/mesh/{route}"), body, LONG)?;
    let names = answer.changed.join(", ");
    let text = if names.is_empty() { "No changes.\n".to_owned() } else { format!("{done}: {names}\n") };
    session.terminal.answer(&text, &answer)?;
    Ok(Exit::Ok)
}

fn state(problem: &MeshProblem) -> &'static str {
    problem.acknowledged.as_ref().map_or("open", |it| if it.site_closed { "site closed" } else { "acknowledged" })
}

fn list(all: &MeshProblems, now: Timestamp) -> String {
    let row = |it: &MeshProblem| {
        let since = it.since.map_or_else(|| "-".into(), |since| ago(now, since));
        vec![it.id.clone(), it.severity.name().into(), state(it).into(), since, it.summary.clone()]
    };
    let rows: Vec<_> = all.problems.iter().map(row).collect();
    let heads = ["ID", "SEVERITY", "STATE", "START", "PROBLEM"];
    let mut text = if rows.is_empty() { "No problems.\n".to_owned() } else { table(&heads, &rows) };
    for group in &all.groups {
        let listed = all.problems.iter().filter(|problem| problem.kind == group.kind).count() as u64;
        if group.count > listed {
            text += &format!("{}: {listed} of {} are listed.\n", group.title, group.count);
        }
    }
    if !all.closed_sites.is_empty() {
        let rows = all.closed_sites.iter().map(|closed| {
            let Acknowledgement { by, until, note, .. } = closed.acknowledged.clone();
            vec![closed.site.clone(), moment(until), by, note]
        });
        text += &format!("\n{}", table(&["CLOSED SITE", "END", "USER", "NOTE"], &rows.collect::<Vec<_>>()));
    }
    text
}

fn details(problem: &MeshProblem) -> String {
    let acknowledged = problem.acknowledged.as_ref();
    let terms = acknowledged.map(|it| format!(" by {} until {}", it.by, moment(it.until))).unwrap_or_default();
    let rows = [
        ("id", Some(problem.id.clone())),
        (problem.severity.name(), Some(problem.summary.clone())),
        ("since", problem.since.map(moment)),
        ("state", Some(format!("{}{terms}", state(problem)))),
        ("note", acknowledged.map(|it| it.note.clone()).filter(|note| !note.is_empty())),
        ("cause", problem.cause.clone()),
        ("advice", Some(problem.advice.clone())),
        ("command", problem.command.clone()),
    ];
    columns(&rows.into_iter().filter_map(|(name, text)| Some(vec![name.to_owned(), text?])).collect::<Vec<_>>())
}
