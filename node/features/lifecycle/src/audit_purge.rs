//! The job `audit-purge`: removes old entries of the audit log. Harbor's purge permissions apply to this kind only.

use std::sync::Arc;
use std::time::Duration;

use api_types::jobs::{JobInfo, JobLog, JobRequest, JobTrigger};
use auth::policy::SystemPermit;
use base::config::Period;
use jobs::{
    JobError, JobField, JobHandle, JobInput, JobKind, JobRules, JobTiming, Removes, StoredSchedule, parameters_of,
};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::audit::{AuditError, AuditEvent, AuditResource, PurgeParameters, PurgeReport};
use storage::meta::Operation;

use crate::Lifecycle;

const KIND: &str = "audit-purge";

/// Without a schedule the log is kept below this size: about three million entries.
const MAX_LOG_BYTES: u64 = 1 << 30;

/// The shortest time between two purges for that reason.
const SIZE_PURGE_PAUSE: Duration = Duration::from_secs(3600);

/// The parameters of the job.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub struct AuditPurgeJob(PurgeParameters);

impl JobKind for AuditPurgeJob {
    type Service = Lifecycle;
    type Output = PurgeReport;
    type Error = AuditError;

    const RULES: JobRules = JobRules {
        queue: 8,
        keep: 100,
        while_read_only: true,
        deletes: true,
        ..JobRules::new(KIND, "Remove old entries of the audit log", Removes::ByAge(|own| own.gc.history.0))
    };

    async fn run(&self, lifecycle: &Lifecycle, job: &JobHandle) -> Result<PurgeReport, AuditError> {
        let is_for_size = job.info().trigger == JobTrigger::Condition;
        if is_for_size {
            job.log(
                "the log is full: the oldest pulls, log-ins and refusals go, and changes only if that is not enough",
            );
        } else {
            job.log(self.describe());
        }
        let (mut rules, handle) = (self.0.rules(job.created()), job.clone());
        if let Some(age) = lifecycle.jobs.spared_age(job) {
            rules.before = rules.before.min(Timestamp(job.created().0.saturating_sub(age.as_millis() as u64)));
            job.log(format!("ordered through another site: entries of the last {} (gc.history) stay", Period(age)));
        }
        // The size of this site's log is no reason to remove the copies, which have quotas of their own.
        rules.includes_copies = !is_for_size;
        let audit = lifecycle.audit.log();
        let read_up_to = lifecycle.webhooks.audit_read_up_to()?;
        let unread = read_up_to.map_or(0, |position| audit.last().saturating_sub(position));
        if unread > 0 && audit.purge_to_fit(MAX_LOG_BYTES).await?.is_some() {
            tracing::warn!(unread, "the audit log is full: old entries are purged also if they were not forwarded");
            job.log(format!(
                "the log is full: of the {unread} entries that were not forwarded yet, the old ones go too"
            ));
        } else {
            rules.read_up_to = read_up_to;
            if unread > 0 {
                job.log(format!("the last {unread} entries stay until syslog and webhooks have had them"));
            }
        }
        rules.undelivered = audit.undelivered(&lifecycle.audit_collectors()).await?;
        if !rules.undelivered.is_empty() {
            job.log(format!("{} changes stay until all authorities have them", rules.undelivered.len()));
        }
        let stop = move || handle.should_stop();
        let report = if is_for_size {
            Box::pin(audit.shrink(MAX_LOG_BYTES, rules, job.act(), stop)).await?
        } else {
            audit.purge(rules, job.act(), stop).await?
        };
        job.progress(report.examined, None, "entries");
        job.log(describe_report(&report));
        Ok(report)
    }

    fn fields() -> Vec<JobField> {
        let age = JobField::new(
            "audit_retention_hour",
            JobInput::Number,
            "Hours to keep",
            "Younger entries stay. 720 hours are 30 days.",
        );
        let operations = JobField::new(
            "include_operations",
            JobInput::Choices,
            "Operations",
            "The entries of these operations are removed.",
        );
        vec![
            age.required().with_warning("Removed entries can't be restored."),
            JobField { choices: Operation::ALL.map(|operation| operation.name().to_owned()).into(), ..operations },
            JobField::new(
                "include_event_types",
                JobInput::Text,
                "Further event types",
                "Such as create_artifact, with commas between them.",
            ),
            JobField::dry_run(),
        ]
    }

    fn describe_result(&self, report: &PurgeReport) -> String {
        let verb = if self.0.dry_run { "A run would remove" } else { "Removed" };
        let noun = if report.purged == 1 { "entry" } else { "entries" };
        format!("{verb} {} {noun} of the audit log.", report.purged)
    }

    fn check(&self) -> Result<(), String> {
        self.0.check()
    }

    fn check_names(&self, _lifecycle: &Lifecycle) -> Result<(), String> {
        self.0.check_operations()
    }

    fn is_temporary(error: &AuditError) -> bool {
        matches!(error, AuditError::Io(_) | AuditError::Meta(_) | AuditError::Index(_))
    }

    async fn needed(lifecycle: &Lifecycle) -> Option<Self> {
        let jobs = &lifecycle.jobs;
        if !may_purge_for_size(
            jobs.stored_schedule(KIND).is_some(),
            &jobs.list(Some(KIND)).ok()?,
            lifecycle.clock.now(),
        ) {
            return None;
        }
        let purge = lifecycle.audit.log().purge_to_fit(MAX_LOG_BYTES).await;
        let purge = purge.inspect_err(|error| tracing::error!(%error, "the audit log can't be measured")).ok()??;
        tracing::warn!("the audit log is full and has no purge schedule: older entries are removed");
        // An operator's retry goes by these parameters, and must not take changes either.
        Some(Self(PurgeParameters { include_operations: "pull,login,logout".into(), ..purge }))
    }
}

/// Any schedule lifts the size limit, also one that is off.
fn may_purge_for_size(has_schedule: bool, purges: &[JobInfo], now: Timestamp) -> bool {
    let is_recent =
        |job: &JobInfo| job.trigger != JobTrigger::Manual && now.since(Timestamp(job.created)) < SIZE_PURGE_PAUSE;
    !has_schedule && purges.iter().all(|job| job.state.has_ended() && !is_recent(job))
}

impl AuditPurgeJob {
    /// The parameters, as a line of the job's log.
    pub fn describe(&self) -> String {
        let PurgeParameters { audit_retention_hour: hours, include_event_types, include_operations, dry_run } = &self.0;
        let dry = if *dry_run { " (dry run)" } else { "" };
        format!("purge{dry}: entries older than {hours} hours; of types: {include_event_types} {include_operations}")
    }
}

/// The result, as a line of the job's log.
pub fn describe_report(report: &PurgeReport) -> String {
    let PurgeReport { examined, purged, files_removed, files_rewritten, .. } = report;
    format!("{examined} entries looked at, {purged} purged; {files_removed} files removed, {files_rewritten} rewritten")
}

impl Lifecycle {
    /// Whether a site gets the changes of the others, which may name any project.
    #[must_use]
    pub fn collects_audit(&self, node: &NodeKey) -> bool {
        let roster = self.site.records().present();
        roster.administers(node) && roster.holds_all(node) && !self.site.records().trust().is_suspended(node)
    }

    /// The other sites that get this site's changes.
    #[must_use]
    pub fn audit_collectors(&self) -> Vec<NodeKey> {
        let roster = self.site.records().present();
        roster.keys().iter().copied().filter(|node| *node != roster.me() && self.collects_audit(node)).collect()
    }

    /// Starts a purge without waiting for it.
    pub async fn begin_purge(
        &self,
        permit: &SystemPermit,
        parameters: PurgeParameters,
        request: &Arc<str>,
    ) -> Result<JobInfo, JobError> {
        let job =
            JobRequest { kind: KIND.into(), parameters: parameters_of(&AuditPurgeJob(parameters)), external: false };
        let job = self.jobs.start(job, self.audit.act(permit.actor(), request)).await?;
        self.audit.log_job(permit.actor(), request, &job, json!({ "action": "run", "parameters": job.parameters }));
        Ok(job)
    }

    /// The purges, the newest first.
    #[must_use]
    pub fn purges(&self, _permit: &SystemPermit) -> Vec<JobInfo> {
        self.jobs.list(Some(KIND)).unwrap_or_default()
    }

    /// One purge and its log.
    #[must_use]
    pub fn purge(&self, _permit: &SystemPermit, number: u64) -> Option<(JobInfo, JobLog)> {
        let (jobs, id) = (&self.jobs, AuditPurgeJob::RULES.id(number));
        jobs.get(&id).ok().zip(jobs.log(&id).ok())
    }

    /// Stops a purge that has not begun to remove entries. Returns whether the purge exists.
    pub async fn stop_purge(&self, permit: &SystemPermit, number: u64) -> bool {
        self.jobs.stop(&AuditPurgeJob::RULES.id(number), &permit.actor().name).await.is_ok()
    }

    /// The schedule of purges and its next time. `None`: there is none, or it is off.
    #[must_use]
    pub fn purge_schedule(&self, _permit: &SystemPermit) -> Option<(StoredSchedule, Option<Timestamp>)> {
        let jobs = &self.jobs;
        let schedule = jobs.stored_schedule(KIND).filter(|schedule| schedule.when != JobTiming::Off)?;
        Some((schedule, jobs.schedule(KIND).ok()?.next_run.map(Timestamp)))
    }

    /// Sets the schedule of purges. `label` is Harbor's type, such as `Daily`.
    pub async fn set_purge_schedule(
        &self,
        permit: &SystemPermit,
        label: String,
        when: JobTiming,
        parameters: Option<PurgeParameters>,
        request: &Arc<str>,
    ) -> Result<(), JobError> {
        let jobs = &self.jobs;
        let shown = || {
            let (kind, cron) =
                jobs.stored_schedule(KIND).map_or_else(|| ("None".into(), String::new()), |set| set.as_harbor());
            Some(json!({ "type": kind, "cron": cron }))
        };
        let (before, parameters) = (shown(), parameters.map(|parameters| parameters_of(&AuditPurgeJob(parameters))));
        jobs.set_schedule(KIND, when, parameters, Some(label), permit.actor().via).await?;
        let told = AuditEvent::done(Operation::Update, AuditResource::Configuration, "audit_log_purge_schedule");
        self.audit.record(permit.actor(), request, AuditEvent { before, after: shown(), ..told });
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use api_types::jobs::JobState::{Running, Succeeded};

    use super::*;

    #[test]
    fn the_size_limit_applies_at_most_hourly_and_only_without_a_schedule() {
        for (has_schedule, trigger, state, minutes_ago, may) in [
            (false, JobTrigger::Condition, Succeeded, 60, true),
            (true, JobTrigger::Condition, Succeeded, 60, false),
            (false, JobTrigger::Condition, Succeeded, 59, false),
            (false, JobTrigger::Manual, Succeeded, 1, true),
            (false, JobTrigger::Manual, Running, 99, false),
        ] {
            let purges = [JobInfo { trigger, state, ..JobInfo::default() }];
            assert_eq!(may_purge_for_size(has_schedule, &purges, Timestamp(minutes_ago * 60_000)), may, "{purges:?}");
        }
    }
}
