//! Shows an import as a job of the node: sends progress and log lines, and learns when the job is stopped.
//!
//! The import does not depend on its job. It goes on when a report fails, and runs without a job when the node refuses one.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use api_types::jobs::{JobInfo, JobOutcome, JobParameters, JobProgress, JobReport, JobRequest};
use http::Request;
use http::header::CONTENT_TYPE;
use protocol::io::Clock;
use serde_json::json;

use super::tally::Tally;
use super::target::AGAIN;
use crate::connection::{Connection, SHORT};
use crate::failure::{Code, Failure};
use crate::job::JOBS;
use crate::terminal::Terminal;

const REPORT_PERIOD: Duration = Duration::from_secs(1);

/// One report has at most this many lines of this many bytes, which fits into a request.
const LINES: usize = 60;
const LINE_BYTES: usize = 400;

/// The job of this import.
pub(super) struct JobReporter<'a> {
    node: &'a Connection,
    clock: Arc<dyn Clock>,
    /// `None`: the import has no job.
    id: Option<String>,
    unsent: RefCell<VecDeque<String>>,
    left_out: Cell<u64>,
    reported: Cell<Duration>,
    is_stopped: Cell<bool>,
}

impl<'a> JobReporter<'a> {
    /// Creates the job. A dry run has none.
    pub(super) fn begin(
        node: &'a Connection,
        clock: &Arc<dyn Clock>,
        terminal: &mut Terminal,
        source: &str,
        dry_run: bool,
    ) -> Self {
        let id = match (!dry_run).then(|| create(node, source)) {
            Some(Ok(JobInfo { id, .. })) => {
                terminal.progress(&format!("this import is job {id}"));
                Some(id)
            }
            Some(Err(failure)) => {
                terminal.progress(&format!("this import is not listed as a job: {}", failure.cause));
                None
            }
            None => None,
        };
        let (reported, clock) = (Cell::new(clock.monotonic()), Arc::clone(clock));
        Self {
            node,
            clock,
            id,
            unsent: RefCell::default(),
            left_out: Cell::new(0),
            reported,
            is_stopped: Cell::new(false),
        }
    }

    /// Adds a line to the next report.
    pub(super) fn log(&self, line: &str) {
        let mut unsent = self.unsent.borrow_mut();
        if unsent.len() == LINES {
            unsent.pop_front();
            self.left_out.update(|lines| lines + 1);
        }
        unsent.push_back(shortened(line));
    }

    /// Runs `work`, and reports meanwhile how many `images` are done.
    ///
    /// # Errors
    /// The failure of `work`, or that the job was stopped.
    pub(super) fn during(
        &self,
        work: impl Future<Output = Result<(), Failure>>,
        images: impl Fn() -> u64,
    ) -> Result<(), Failure> {
        let mut work = Box::pin(work);
        self.node.run(async {
            while !self.is_stopped.get() {
                let mut report = Box::pin(self.report_if_due(images()));
                // The work goes on during a report, and a report is never dropped half-way.
                tokio::select! {
                    biased;
                    () = &mut report => {}
                    ended = &mut work => {
                        report.await;
                        return ended;
                    }
                }
                if let Some(ended) = self.clock.within(REPORT_PERIOD / 4, &mut work).await {
                    return ended;
                }
            }
            Err(Failure::new(Code::Refused, "an administrator stopped this import").next(AGAIN))
        })
    }

    /// Sends a report, unless one was sent a moment ago.
    pub(super) async fn report_if_due(&self, images: u64) {
        if self.clock.monotonic() >= self.reported.get() + REPORT_PERIOD {
            self.report(images, None).await;
        }
    }

    /// Ends the job. `also_failed` counts the failures that `tally` does not have.
    pub(super) fn end(&self, tally: &Tally, also_failed: u64, ended: &Result<(), Failure>) {
        let outcome = match (ended, tally.failed + also_failed) {
            (Err(failure), _) => JobOutcome::Failed(shortened(&failure.cause)),
            (Ok(()), 0) => JobOutcome::Succeeded(json!(tally)),
            (Ok(()), failed) => JobOutcome::Failed(format!("items that could not be imported: {failed}")),
        };
        self.node.run(self.report(tally.images, Some(outcome)));
    }

    async fn report(&self, images: u64, outcome: Option<JobOutcome>) {
        let Some(id) = &self.id else { return };
        let left_out =
            Some(self.left_out.take()).filter(|lines| *lines > 0).map(|lines| format!("lines left out: {lines}"));
        let log = left_out.into_iter().chain(self.unsent.take()).collect();
        let progress = Some(JobProgress { done: images, total: None, unit: "images".into() });
        let body = json!(JobReport { progress, log, outcome }).to_string();
        let request = Request::post(format!("{JOBS}/{id}/report")).header(CONTENT_TYPE, "application/json");
        if let Ok(answer) = self.node.exchange(request, body.into(), SHORT).await
            && serde_json::from_slice(answer.body()).is_ok_and(|job: JobInfo| job.stop_requested)
        {
            self.is_stopped.set(true);
        }
        self.reported.set(self.clock.monotonic());
    }
}

fn create(node: &Connection, source: &str) -> Result<JobInfo, Failure> {
    // Read first: a refused write would be an entry in the audit log for each import by a developer.
    node.get::<Vec<JobInfo>>(&format!("{JOBS}?page_size=1"))?;
    let parameters = JobParameters::from_iter([("source".into(), json!(source))]);
    node.send_for(JOBS, &json!(JobRequest { kind: "import".into(), parameters, external: true }), SHORT)
}

fn shortened(line: &str) -> String {
    line[..line.floor_char_boundary(LINE_BYTES)].replace(char::is_control, " ")
}
