//! `mesh rebuild`: joins in the place of a lost site, and runs the node until it has fetched that site's images.

use std::sync::Arc;
use std::time::Duration;

use api_types::jobs::{JobParameters, JobRequest, JobState};
use api_types::membership::SiteRebuildReport;
use bytes::Bytes;
use http::{Method, StatusCode};
use rustix::process::{Signal, getpid, kill_process};
use serde_json::json;

use crate::Session;
use crate::connection::{Connection, SHORT};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::count;
use crate::job::{JOBS, until_ended};
use crate::plain::line;

/// The interval for polling whether the node has started.
const LOOK: Duration = Duration::from_millis(100);

const RESUME: &str = "portolan serve, and then portolan mesh rebuild without a token";

pub(super) fn rebuild(session: &mut Session<'_>, token: Option<&str>) -> Result<Exit, Failure> {
    let Some(token) = token else {
        let node = session.connection()?;
        let report = fetch_images(session, &node)?;
        return print(session, &report, "");
    };
    // The node will serve, so all keys are checked before the token is spent.
    let mut config = session.configuration(Vec::new())?.config;
    let site = super::joining::accept(session, token, false)?;
    session.terminal.progress(&format!("this machine is now the site {}", line(&site)));
    // The progress would drown in the node's log.
    config.log.filter = "error".into();
    crate::terminal::reserve_stdout();
    let (node, serve) = (Connection::local(&config.storage.data)?, Arc::clone(&session.host.serve));
    let report = std::thread::scope(|threads| {
        let serving = threads.spawn(move || serve(config));
        let is_ready =
            || node.ask(Method::GET, "/readyz", Bytes::new(), SHORT).is_ok_and(|it| it.status == StatusCode::OK);
        while !serving.is_finished() && !is_ready() {
            node.pause(&*session.host.clock, LOOK);
        }
        let report = fetch_images(session, &node);
        // The node runs in this process, and stops as it does for a service manager.
        if !serving.is_finished() && kill_process(getpid(), Signal::TERM).is_err() {
            session.terminal.warn("the node keeps running: stop it with Ctrl-C");
        }
        match serving.join() {
            Ok(Err(cause)) if report.is_err() => Err(Failure::new(Code::Serve, cause)),
            Ok(_) | Err(_) => report,
        }
    });
    print(session, &report.map_err(|failure| failure.next(RESUME))?, "start the site with portolan serve\n")
}

fn fetch_images(session: &mut Session<'_>, node: &Connection) -> Result<SiteRebuildReport, Failure> {
    let request = JobRequest { kind: "rebuild".into(), parameters: JobParameters::new(), external: false };
    let job = until_ended(session, node, node.send_for(JOBS, &json!(request), SHORT)?)?;
    let result = job.result.filter(|_| job.state == JobState::Succeeded);
    result.and_then(|result| serde_json::from_value(result).ok()).ok_or_else(|| {
        let cause = job.error.unwrap_or_else(|| "it was stopped".into());
        Failure::new(Code::Unexpected, format!("the job {} did not finish: {cause}", job.id))
            .next("portolan mesh rebuild")
    })
}

fn print(session: &mut Session<'_>, report: &SiteRebuildReport, next: &str) -> Result<Exit, Failure> {
    let images = |number| count(number, "image", "images");
    let mut text = format!("whole at this site: {}\n", images(report.images));
    for (number, what) in [
        (report.left_to_policies, "left to policies with caches, schedules, windows, rates or budgets"),
        (report.forbidden, "not allowed in this site's region"),
        (report.unreachable, "not reachable now (repeat portolan mesh rebuild later)"),
        (report.lost, "at no other site (push again)"),
    ] {
        if number > 0 {
            text.push_str(&format!("{what}: {}\n", images(number)));
        }
    }
    text.extend(report.missing.iter().map(|image| format!("  {}\n", line(image))));
    let missing = report.lost + report.unreachable;
    if missing > report.missing.len() as u64 {
        text.push_str(&format!("  and {} more\n", missing - report.missing.len() as u64));
    }
    session.terminal.answer(&format!("{text}{next}"), report)?;
    Ok(if missing == 0 { Exit::Ok } else { Exit::Degraded })
}
