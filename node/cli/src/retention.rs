//! `portolan retention run`, `runs`, `log` and `schedule`. The rules have the commands of a governed kind.

use std::time::Duration;

use api_types::jobs::JobSchedule;
use api_types::retention::{RetentionExecution, RetentionPreview, RetentionTask, RetentionTotals};
use api_types::{Received, request_body};
use base::backoff::Backoff;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use http::{Method, StatusCode};
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::{count, moment, table};
use crate::governed::{DRY_RUN, Preview};
use crate::job::SCHEDULES;
use crate::plain::{line, page};
use crate::read_ahead::{self, Read};
use crate::transport::{API, raw, segment};
use crate::{Session, transport};

const RUN: &str = "run";
const RUNS: &str = "runs";
const SCHEDULE: &str = "schedule";
const LOG: &str = "log";
const REPOSITORY: &str = "repository";
const ONLY_DELETED: &str = "only-deleted";
const ID: &str = "id";

/// The timeout for the node to query all sites and evaluate all images.
const ANSWER: Duration = Duration::from_secs(280);

/// Images in one answer.
const PART: usize = 20_000;

/// The preview of `run`.
pub(crate) fn run_preview() -> Preview {
    let repository =
        Arg::new(REPOSITORY).long(REPOSITORY).value_name("NAME").help("With --dry-run: only this repository");
    let only = Arg::new(ONLY_DELETED)
        .long(ONLY_DELETED)
        .action(ArgAction::SetTrue)
        .help("With --dry-run: only the images to delete");
    Preview {
        verb: RUN,
        help: "Show which tags a run would keep or delete, and by which rule",
        flags: vec![repository, only],
    }
}

/// The subcommands.
pub(crate) fn commands() -> [Command; 4] {
    let id =
        Arg::new(ID).value_name("RUN").value_parser(value_parser!(u64)).help("Number of the run. Default: the last");
    [
        Command::new(RUN).about("Delete the images that no rule keeps, at all sites, and wait for the end"),
        Command::new(RUNS).about("List the runs at this site"),
        Command::new(LOG).about("Show what a run did with each image").arg(id),
        Command::new(SCHEDULE)
            .about("Show or set the schedule of runs")
            .arg(Arg::new(SCHEDULE).value_name("SCHEDULE").help("hourly, daily, weekly, cron fields in UTC, or off")),
    ]
}

/// Whether a subcommand is one of them.
pub(crate) fn has(verb: &str) -> bool {
    [DRY_RUN, RUN, RUNS, LOG, SCHEDULE].contains(&verb)
}

pub(crate) fn run(
    session: &mut Session<'_>,
    node: &Connection,
    (verb, project): (&str, &str),
    arguments: &ArgMatches,
) -> Result<Exit, Failure> {
    if verb == DRY_RUN {
        return dry_run(session, node, project, arguments);
    }
    if verb == SCHEDULE {
        return schedule(session, node, project, arguments.get_one(SCHEDULE));
    }
    let answer: Value = node.get(&transport::project(project))?;
    let policy = raw(&answer, "/metadata/retention_id");
    // The runs of the default rules are under the project's id.
    let id = if policy.is_empty() { raw(&answer, "/project_id") } else { policy.clone() };
    let runs = format!("{API}/retentions/{}/executions", segment(&id));
    if policy.is_empty() && latest(node, &runs).is_err_and(|failure| failure.code == Code::NotFound) {
        let next = format!("portolan retention create NAME --project {} --newest 10", line(project));
        return Err(Failure::new(Code::NotFound, "the project has no retention rules").next(next));
    }
    match verb {
        RUN => start(session, node, project, &runs),
        RUNS => list(session, node, &runs),
        _ => log(session, node, &runs, arguments.get_one::<u64>(ID).copied()),
    }
}

fn schedule(
    session: &mut Session<'_>,
    node: &Connection,
    project: &str,
    new: Option<&String>,
) -> Result<Exit, Failure> {
    if let Some(new) = new {
        crate::project::edit(node, project, &json!({ "retention_schedule": new.trim_start_matches('@') }))?;
    }
    let answer: Value = node.get(&transport::project(project))?;
    let mut schedule = answer["metadata"]["retention_schedule"].as_str().unwrap_or("off").to_owned();
    // Without a policy of its own, a project has runs only by the default rules.
    let runs = format!("{API}/retentions/{}/executions", raw(&answer, "/project_id"));
    let is_default = raw(&answer, "/metadata/retention_id").is_empty()
        && !latest(node, &runs).is_err_and(|failure| failure.code == Code::NotFound);
    if is_default {
        let of_mesh = node.get(&format!("{API}/configurations")).map(|all| raw(&all, "/retention_schedule/value"));
        schedule = of_mesh.map_or_else(|_| "unknown".into(), |it| if it.is_empty() { "off".into() } else { it });
    }
    let origin = if is_default { " (the mesh's, for the default rules)" } else { "" };
    let data = json!({ "schedule": schedule, "default": is_default });
    session.done(&format!("retention schedule of {project}: {schedule}{origin}"), &data)
}

fn get(node: &Connection, path: &str) -> Result<bytes::Bytes, Failure> {
    let answer = node.ask(Method::GET, path, bytes::Bytes::new(), ANSWER)?;
    if answer.status == StatusCode::OK { Ok(answer.body) } else { Err(node.refusal(&answer)) }
}

fn preview(node: &Connection, project: &str, query: &str) -> Result<RetentionPreview, Failure> {
    let body = get(node, &format!("{}/retention-preview?{query}", transport::project(project)))?;
    let read = serde_json::from_slice::<Received<RetentionPreview>>(&body).map(|received| received.typed);
    read.map_err(|error| Failure::new(Code::Unexpected, format!("can't read the node's answer: {error}")))
}

fn summary(totals: &RetentionTotals) -> String {
    let (images, tags) = (count(totals.images, "image", "images"), count(totals.deleted_tags, "tag", "tags"));
    format!("{} of {images}, with {tags}", totals.deleted_images)
}

fn warn(session: &mut Session<'_>, totals: &RetentionTotals) {
    totals.warnings.iter().for_each(|warning| session.terminal.warn(&line(warning)));
}

fn when(time: api_types::Time) -> String {
    time.timestamp().map(moment).unwrap_or_default()
}

fn dry_run(
    session: &mut Session<'_>,
    node: &Connection,
    project: &str,
    arguments: &ArgMatches,
) -> Result<Exit, Failure> {
    let whole = |name: &String| format!("{project}/{}", name.strip_prefix(&format!("{project}/")).unwrap_or(name));
    let repository = arguments.get_one::<String>(REPOSITORY).map(|name| segment(&whole(name))).unwrap_or_default();
    let query = format!("repository={repository}&only_deleted={}&limit={PART}", arguments.get_flag(ONLY_DELETED));
    let mut all = preview(node, project, &query)?;
    while all.more {
        let next = preview(node, project, &format!("{query}&offset={}", all.verdicts.len()))?;
        all.more = next.more && !next.verdicts.is_empty();
        all.verdicts.extend(next.verdicts);
    }
    let mut rows = Vec::new();
    for verdict in &all.verdicts {
        let untagged = verdict.tags.is_empty().then(|| format!("@{}", verdict.digest));
        for name in verdict.tags.iter().map(|tag| format!(":{tag}")).chain(untagged) {
            let outcome = if verdict.kept { "keep" } else { "delete" }.to_owned();
            rows.push(vec![
                format!("{}{name}", verdict.repository),
                when(verdict.pushed),
                outcome,
                verdict.reason.clone(),
            ]);
        }
    }
    let listed = if rows.is_empty() { String::new() } else { table(&["IMAGE", "PUSHED", "RESULT", "REASON"], &rows) };
    session.terminal.answer(&format!("{listed}A run would delete {}.\n", summary(&all.totals)), &all)?;
    warn(session, &all.totals);
    Ok(Exit::Ok)
}

fn latest(node: &Connection, runs: &str) -> Result<Vec<RetentionExecution>, Failure> {
    Ok(node.get::<Received<Vec<RetentionExecution>>>(&format!("{runs}?page_size=10"))?.typed)
}

fn start(session: &mut Session<'_>, node: &Connection, project: &str, runs: &str) -> Result<Exit, Failure> {
    // The run would wait silently, and delete whenever the pause ends. Only administrators can see a pause.
    if node.get::<JobSchedule>(&format!("{SCHEDULES}/retention")).is_ok_and(|schedule| schedule.paused) {
        let cause = "retention jobs are paused at this site";
        return Err(Failure::new(Code::Conflict, cause).next("portolan job resume retention"));
    }
    let before = session.until_confirmed(|session| {
        let mut request = json!({ "dry_run": false });
        if !session.global.yes {
            let RetentionPreview { totals, fingerprint, .. } = preview(node, project, "limit=0")?;
            warn(session, &totals);
            session.sure(&format!("Delete {} from {project}?", summary(&totals)))?;
            request["fingerprint"] = json!(fingerprint);
        }
        let before = latest(node, runs)?.first().map_or(0, |run| run.id);
        // The node evaluates all images again before it answers.
        let answer = node.ask(Method::POST, runs, request_body(&request).to_string().into(), ANSWER)?;
        if answer.status.is_success() { Ok(before) } else { Err(node.refusal(&answer)) }
    })?;
    let poll = Backoff::millis(50, 1000);
    let mut pause = poll.first;
    let run = loop {
        let started = latest(node, runs)?.into_iter().rfind(|run| run.id > before);
        match started.ok_or_else(|| Failure::new(Code::Unexpected, "the node no longer lists the run"))? {
            run if run.end_time.is_some() => break run,
            _ => node.pause(&*session.host.clock, pause),
        }
        pause = poll.after(pause);
    };
    let next = format!("portolan retention log {} --project {}", run.id, line(project));
    let Some(totals) = run.totals.as_ref().filter(|_| run.status == "Success") else {
        let cause = run.error.unwrap_or_else(|| "it was stopped".to_owned());
        return Err(Failure::new(Code::Refused, format!("run {} did not finish: {cause}", run.id)).next(next));
    };
    session.terminal.answer(&format!("Run {} deleted {}.\n", run.id, summary(totals)), &run)?;
    warn(session, totals);
    Ok(if totals.warnings.is_empty() { Exit::Ok } else { Exit::Degraded })
}

fn list(session: &mut Session<'_>, node: &Connection, runs: &str) -> Result<Exit, Failure> {
    let all: Vec<RetentionExecution> = node.list_of(runs)?;
    let row = |run: &RetentionExecution| {
        let warning = run.totals.iter().flat_map(|totals| &totals.warnings).next();
        vec![
            run.id.to_string(),
            when(run.start_time),
            if run.trigger == "MANUAL" { run.operator.clone() } else { "schedule".to_owned() },
            format!("{}{}", run.status.to_lowercase(), if run.dry_run { " (dry run)" } else { "" }),
            run.totals.as_ref().map(summary).unwrap_or_default(),
            run.error.as_ref().or(warning).cloned().unwrap_or_default(),
        ]
    };
    let rows: Vec<_> = all.iter().map(row).collect();
    session.terminal.answer(&table(&["RUN", "STARTED", "TRIGGER", "STATE", "DELETED", "NOTE"], &rows), &all)?;
    Ok(Exit::Ok)
}

fn log(session: &mut Session<'_>, node: &Connection, runs: &str, id: Option<u64>) -> Result<Exit, Failure> {
    let id = id.map_or_else(|| latest(node, runs).map(|all| all.first().map(|run| run.id)), |id| Ok(Some(id)))?;
    let id =
        id.ok_or_else(|| Failure::new(Code::NotFound, "retention has not run at this site").next("--site NAME"))?;
    let (mut text, mut data) = (String::new(), Vec::new());
    let tasks = format!("{runs}/{id}/tasks");
    let node = &node.read_ahead(&[Read::of(tasks.clone()).for_each([format!("{tasks}/{}", read_ahead::ID)])])?;
    for task in node.list_of::<RetentionTask>(&tasks)? {
        let log = String::from_utf8_lossy(&get(node, &format!("{tasks}/{}", task.id))?).into_owned();
        text += &format!("{}: kept {} of {}\n{}", line(&task.repository), task.retained, task.total, page(&log));
        data.push(json!({ "task": task, "log": log }));
    }
    let none = "No log: the run has not ended, found no repository, or is not among the project's last ten.\n";
    session.terminal.answer(if data.is_empty() { none } else { &text }, &data)?;
    Ok(Exit::Ok)
}
