//! `portolan job`: the jobs of a node and their schedules.

use std::time::Duration;

use api_types::jobs::{JobInfo, JobLog, JobParameters, JobRequest, JobSchedule, JobScheduleRequest, JobState};
use clap::{Args, Subcommand};
use protocol::Timestamp;
use serde_json::{Value, json};

use super::Session;
use super::connection::{Connection, SHORT};
use super::exit::Exit;
use super::failure::Failure;
use super::format::{columns, moment, table};
use super::maintenance::untagged_question;
use super::plain::line;
use super::transport::segment;

pub(super) const JOBS: &str = "/api/v2.0/mesh/jobs";
pub(crate) const SCHEDULES: &str = "/api/v2.0/mesh/job-schedules";

/// The interval at which `--wait` polls the job.
const POLL: Duration = Duration::from_millis(500);

/// The parameters that take a number or a boolean. All others are text, also a project named 2024.
const NOT_TEXT: [&str; 6] = ["audit_retention_hour", "dry_run", "now", "offline", "paced", "rule"];

/// List, run, stop and schedule the background jobs of a node.
#[derive(Debug, Subcommand)]
pub(super) enum JobCommand {
    /// List jobs, the newest first.
    List {
        /// Only jobs of this kind.
        kind: Option<String>,
    },
    /// Show the state, progress and result of a job.
    Show(NamedJob),
    /// Print the log of a job.
    Log(NamedJob),
    /// Start a job.
    Run {
        /// The kind of job. `portolan job schedule` lists the kinds.
        kind: String,
        /// A parameter of the job. Can be repeated. The manual lists the parameters of each kind in docs/how-to/jobs.md.
        #[arg(long, value_name = "NAME=VALUE", value_parser = parameter)]
        set: Vec<(String, Value)>,
        /// Wait until the job ends. Exits with 1 unless it succeeded.
        #[arg(long)]
        wait: bool,
    },
    /// Stop a running or waiting job. What it has done so far is not undone.
    Stop(NamedJob),
    /// Start a new job with the parameters of one that failed or was stopped.
    Retry {
        #[command(flatten)]
        job: NamedJob,
        /// Wait until the job ends. Exits with 1 unless it succeeded.
        #[arg(long)]
        wait: bool,
    },
    /// Let no further job of a kind begin at this site. Running jobs go on.
    Pause(NamedQueue),
    /// End a pause.
    Resume(NamedQueue),
    /// Show the schedules of this site, or set one.
    Schedule {
        /// The kind of job.
        kind: Option<String>,
        /// An interval such as 12h, five or six cron fields in UTC, `off`, or `default` for the configured schedule.
        #[arg(value_name = "SCHEDULE")]
        when: Option<String>,
        /// A parameter of the scheduled jobs. Can be repeated. Replaces all earlier parameters.
        #[arg(long, value_name = "NAME=VALUE", value_parser = parameter, requires = "when")]
        set: Vec<(String, Value)>,
    },
}

/// A job, by its id.
#[derive(Debug, Args)]
pub(super) struct NamedJob {
    /// The id of the job, such as scrub-3.
    id: String,
}

/// The queue of a kind of job.
#[derive(Debug, Args)]
pub(super) struct NamedQueue {
    /// The kind of job; `scheduler` for all schedules; or `all` for every kind and the schedules.
    kind: String,
}

fn path(id: &str, rest: &str) -> String {
    format!("{JOBS}/{}{rest}", segment(id))
}

/// Reads `NAME=VALUE`.
fn parameter(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    let typed = serde_json::from_str::<Value>(value).ok().filter(|_| NOT_TEXT.contains(&name));
    Ok((name.into(), typed.unwrap_or_else(|| value.into())))
}

/// Asks before a job deletes manifests, or frees content without its grace period.
fn confirm(session: &mut Session<'_>, kind: &str, parameters: &JobParameters) -> Result<(), Failure> {
    let text = |name: &str| parameters.get(name).and_then(Value::as_str);
    let is_real = parameters.get("dry_run") != Some(&Value::Bool(true));
    let age = match kind {
        "delete-untagged" => text("older_than"),
        "gc" if is_real => text("untagged_after"),
        "retention" if is_real => {
            // The node refuses a job without a project.
            let Some(project) = text("project") else { return Ok(()) };
            let question =
                format!("Delete the images of {} that no retention rule keeps, at all sites?", line(project));
            return session.terminal.confirm(&question, session.global.yes);
        }
        _ => return Ok(()),
    };
    let mut questions = Vec::new();
    if age.is_some() {
        questions.push(untagged_question(text("project"), age));
    }
    if parameters.get("now").and_then(Value::as_bool) == Some(true) {
        questions.push("Free deleted content at once, so that it can't be restored?".to_owned());
    }
    session.terminal.confirm(&questions.join(" "), session.global.yes || questions.is_empty())
}

impl JobCommand {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List { kind } => {
                let query = kind.as_ref().map(|kind| format!("?kind={}", segment(kind))).unwrap_or_default();
                let jobs: Vec<JobInfo> = node.list_of(&format!("{JOBS}{query}"))?;
                session.terminal.answer(&list_text(&jobs), &jobs)?;
            }
            Self::Show(job) => {
                let job = node.get(&path(&job.id, ""))?;
                session.terminal.answer(&job_text(&job), &job)?;
            }
            Self::Log(job) => {
                let log = node.get(&path(&job.id, "/log"))?;
                session.terminal.answer(&log_text(&log), &log)?;
            }
            Self::Run { kind, set, wait } => {
                let request =
                    JobRequest { kind: kind.clone(), parameters: set.iter().cloned().collect(), external: false };
                confirm(session, kind, &request.parameters)?;
                return started(session, &node, node.send_for(JOBS, &json!(request), SHORT)?, *wait);
            }
            Self::Retry { job, wait } => {
                return started(session, &node, node.post(&path(&job.id, "/retry"), SHORT)?, *wait);
            }
            Self::Stop(job) => {
                let job: JobInfo = node.post(&path(&job.id, "/stop"), SHORT)?;
                let how = if job.stop_requested { "was asked to stop" } else { "had already ended" };
                session.terminal.answer(&format!("job {} {how}\n", line(&job.id)), &job)?;
            }
            Self::Pause(NamedQueue { kind }) | Self::Resume(NamedQueue { kind }) => {
                let action = if matches!(self, Self::Pause(_)) { "pause" } else { "resume" };
                let order = json!({ "action": action });
                node.put(&format!("/api/v2.0/jobservice/queues/{}", segment(kind)), &order)?;
                session.terminal.answer(&format!("{action}d: {}\n", line(kind)), &order)?;
            }
            Self::Schedule { kind: None, .. } => {
                let schedules: Vec<JobSchedule> = node.get(SCHEDULES)?;
                session.terminal.answer(&schedules_text(&schedules), &schedules)?;
            }
            Self::Schedule { kind: Some(kind), when, set } => {
                let path = format!("{SCHEDULES}/{}", segment(kind));
                let parameters: Option<JobParameters> = (!set.is_empty()).then(|| set.iter().cloned().collect());
                match when.clone() {
                    Some(when) if when == "default" && set.is_empty() => node.delete(&path)?,
                    Some(when) => {
                        if when != "off" {
                            let current: JobSchedule = node.get(&path)?;
                            confirm(session, kind, parameters.as_ref().unwrap_or(&current.parameters))?;
                        }
                        node.put(&path, &json!(JobScheduleRequest { when, parameters }))?;
                    }
                    None => {}
                }
                let schedule = node.get(&path)?;
                session.terminal.answer(&schedules_text(std::slice::from_ref(&schedule)), &schedule)?;
            }
        }
        Ok(Exit::Ok)
    }
}

pub(super) fn started(session: &mut Session<'_>, node: &Connection, job: JobInfo, wait: bool) -> Result<Exit, Failure> {
    if !wait {
        session.terminal.answer(&format!("job {} started\n", line(&job.id)), &job)?;
        return Ok(Exit::Ok);
    }
    let job = until_ended(session, node, job)?;
    session.terminal.answer(&job_text(&job), &job)?;
    Ok(if job.state == JobState::Succeeded { Exit::Ok } else { Exit::Failure })
}

/// Shows the progress of a job, and returns it when it has ended.
pub(super) fn until_ended(session: &mut Session<'_>, node: &Connection, mut job: JobInfo) -> Result<JobInfo, Failure> {
    let mut shown = String::new();
    while !job.state.has_ended() {
        let news = format!("{} {} {}", job.id, job.state.as_str(), detail(&job));
        if news != shown {
            session.terminal.progress(news.trim_end());
            shown = news;
        }
        node.pause(&*session.host.clock, POLL);
        job = node.get(&path(&job.id, ""))?;
    }
    Ok(job)
}

fn time(at: Option<u64>) -> String {
    at.map(Timestamp).map(moment).unwrap_or_default()
}

fn pairs(fields: &JobParameters) -> String {
    let pair = |(name, value): (&String, &Value)| {
        format!("{name}={}", value.as_str().map_or_else(|| value.to_string(), Into::into))
    };
    fields.iter().map(pair).collect::<Vec<_>>().join(" ")
}

/// The progress of a job, or the error that holds it up.
fn detail(job: &JobInfo) -> String {
    let error = job.error.clone().filter(|_| job.state != JobState::Running);
    error.or_else(|| job.progress.as_ref().map(ToString::to_string)).unwrap_or_default()
}

fn list_text(jobs: &[JobInfo]) -> String {
    let row = |job: &JobInfo| {
        vec![
            job.id.clone(),
            job.state.as_str().into(),
            time(Some(job.created)),
            job.started_by.clone(),
            detail(job),
            pairs(&job.parameters),
        ]
    };
    table(&["JOB", "STATE", "CREATED", "USER", "PROGRESS", "PARAMETERS"], &jobs.iter().map(row).collect::<Vec<_>>())
}

fn job_text(job: &JobInfo) -> String {
    let result = job.result.as_ref().map(|result| result.as_object().map_or_else(|| result.to_string(), pairs));
    let fields = [
        ("job", job.id.clone()),
        ("state", job.state.as_str().into()),
        ("parameters", pairs(&job.parameters)),
        ("started by", job.started_by.clone()),
        ("created", time(Some(job.created))),
        ("ended", time(job.ended)),
        ("attempts", job.attempts.to_string()),
        ("next attempt", time(job.retry_at)),
        ("progress", job.progress.as_ref().map(ToString::to_string).unwrap_or_default()),
        ("result", job.result_text.clone().or(result).unwrap_or_default()),
        ("error", job.error.clone().unwrap_or_default()),
    ];
    let rows = fields.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| vec![name.into(), value]);
    columns(&rows.collect::<Vec<_>>())
}

fn log_text(log: &JobLog) -> String {
    let dropped = (log.dropped > 0).then(|| format!("(older lines dropped: {})\n", log.dropped));
    dropped
        .into_iter()
        .chain(log.lines.iter().map(|one| format!("{}  {}\n", time(Some(one.at)), line(&one.text))))
        .collect()
}

fn schedules_text(schedules: &[JobSchedule]) -> String {
    let row = |one: &JobSchedule| {
        let when = if one.is_default { format!("{} (default)", one.when) } else { one.when.clone() };
        let is_held = one.paused || (one.when != "off" && one.next_run.is_none());
        let next = if is_held { "paused".into() } else { time(one.next_run) };
        vec![one.kind.clone(), when, time(one.last_run), next, pairs(&one.parameters)]
    };
    table(&["KIND", "SCHEDULE", "LAST RUN", "NEXT RUN", "PARAMETERS"], &schedules.iter().map(row).collect::<Vec<_>>())
}
