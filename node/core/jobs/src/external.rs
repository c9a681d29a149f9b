//! Jobs whose work a client does, because it needs the client's files or credentials.
//!
//! The client sends reports. The answer to each tells it whether the job was stopped.

use std::time::Duration;

use api_types::jobs::{JobInfo, JobOutcome, JobReport, JobState};
use serde_json::Value;

use crate::kind::MAX_JSON;
use crate::{JobError, JobHandle, JobRules, Jobs};

/// An external job fails when no report arrives for this long.
const SILENCE: Duration = Duration::from_secs(120);

impl JobRules {
    /// Refuses to treat an external kind as the node's own work, and the reverse.
    pub(super) fn expect_external(&self, external: bool) -> Result<(), JobError> {
        let name = self.name;
        match (self.external, external) {
            (true, false) => Err(JobError::Invalid(format!("the node can't start this job: run `portolan {name}`"))),
            (false, true) => Err(JobError::Invalid(format!("{name} jobs are run by the node, not by a client"))),
            (true, true) | (false, false) => Ok(()),
        }
    }
}

impl JobHandle {
    /// The work of an external kind: waits until the client reports an outcome.
    ///
    /// # Errors
    /// The client's error, or that it went silent.
    pub async fn reported_outcome(&self) -> Result<Value, String> {
        let mut reports = self.0.reports.subscribe();
        loop {
            match reports.borrow_and_update().clone() {
                Some(JobOutcome::Succeeded(result)) => return Ok(result),
                Some(JobOutcome::Failed(error)) => return Err(error),
                None => {}
            }
            if self.0.clock.within(SILENCE, reports.changed()).await.is_none() {
                return Err(format!("the command sent no report for {} s", SILENCE.as_secs()));
            }
        }
    }
}

impl Jobs {
    /// Takes a report on an external job. A job that has ended stays as it is.
    ///
    /// # Errors
    /// [`JobError::Unknown`], [`JobError::Invalid`].
    pub async fn report(&self, id: &str, report: JobReport) -> Result<JobInfo, JobError> {
        let job = self.job(id)?;
        job.0.rules.expect_external(true)?;
        if matches!(&report.outcome, Some(JobOutcome::Succeeded(result)) if result.to_string().len() > MAX_JSON) {
            return Err(JobError::Invalid(format!("a result may have at most {MAX_JSON} bytes")));
        }
        job.wait_for(|job| job.state != JobState::Waiting).await;
        if job.has_ended() {
            return Ok(job.info());
        }
        for line in &report.log {
            job.log(line);
        }
        if let Some(progress) = report.progress {
            job.progress(progress.done, progress.total, &progress.unit);
        }
        let is_last = report.outcome.is_some();
        job.0.reports.send_modify(|outcome| *outcome = outcome.take().or(report.outcome));
        if is_last {
            job.wait_for(|job| job.state.has_ended()).await;
            self.save_if_possible().await;
        }
        Ok(job.info())
    }
}
