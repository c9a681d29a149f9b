//! Starting, stopping and reading executions and their tasks, in the shape of Harbor's API.

use std::sync::Arc;

use api_types::jobs::{JobInfo, JobRequest, JobState, JobTrigger};
use api_types::replication::{ReplicationExecution, ReplicationStatus, ReplicationTask, StartReplicationExecution};
use auth::policy::SystemPermit;
use client::RemoteName;
use jobs::{JobError, JobKind, parameters_of};
use model::replication_selection::RuleSelection;
use model::{StoredItem, UpstreamEntry};
use protocol::RepositoryName;
use protocol::record::governed::{ReplicationRule, RuleTrigger};
use resources::NEEDS_ALL_PROJECTS;
use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::{AuditContext, MetaError, Operation};

use crate::Replication;
use crate::job::ReplicationJob;
use crate::ledger::{StoredTask, Tally};
use crate::rule_request::trigger_word;

/// A failure to start, stop or read an execution.
#[derive(Debug, thiserror::Error)]
pub enum ExecutionError {
    /// No such rule, execution or task.
    #[error("{0} not found")]
    Absent(&'static str),
    /// The rule can't run here, or not as it is.
    #[error("{0}")]
    Refused(String),
    /// The caller has the permission, but not for all projects.
    #[error("{NEEDS_ALL_PROJECTS}")]
    Denied,
    /// A job error.
    #[error(transparent)]
    Job(#[from] JobError),
    /// A metadata store error.
    #[error(transparent)]
    Meta(#[from] MetaError),
}

fn shown(job: &JobInfo, tally: Tally) -> Option<ReplicationExecution> {
    let order = ReplicationJob::of(job)?;
    let (status, status_text) = match job.state {
        JobState::Waiting | JobState::Running => (ReplicationStatus::InProgress, tally.waits),
        JobState::Succeeded if tally.total == 0 => {
            (ReplicationStatus::Succeed, "the rule selects no repository".into())
        }
        JobState::Succeeded => (ReplicationStatus::Succeed, String::new()),
        JobState::Failed => (ReplicationStatus::Failed, job.error.clone().unwrap_or_default()),
        JobState::Stopped => (ReplicationStatus::Stopped, String::new()),
    };
    let left = tally.total.saturating_sub(tally.succeeded + tally.failed);
    let (in_progress, stopped) = if status.has_ended() { (0, left) } else { (left, 0) };
    Some(ReplicationExecution {
        id: job.number,
        policy_id: order.rule,
        trigger: trigger_word(order.trigger).into(),
        start_time: api_types::time(protocol::Timestamp(job.created)),
        end_time: job.ended.map(protocol::Timestamp).map(api_types::time),
        total: tally.total,
        failed: tally.failed,
        succeed: tally.succeeded,
        bytes: tally.bytes,
        dry_run: order.dry_run,
        status,
        status_text,
        in_progress,
        stopped,
    })
}

fn shown_task(job: &JobInfo, task: StoredTask) -> ReplicationTask {
    let was_cut_short = job.state.has_ended() && !task.status.has_ended();
    ReplicationTask {
        id: task.id,
        execution_id: job.number,
        status: if was_cut_short { ReplicationStatus::Stopped } else { task.status },
        job_id: job.id.clone(),
        operation: if task.only_deletes { "deletion" } else { "copy" }.into(),
        resource_type: "artifact".into(),
        src_resource: task.source,
        dst_resource: task.destination,
        start_time: task.started.map(api_types::time),
        end_time: task.ended.or(job.ended.map(protocol::Timestamp)).map(api_types::time),
        status_text: task.error,
        bytes: task.bytes,
    }
}

impl Replication {
    /// A rule that this site may run now, and its upstream. A dry run may try a disabled one.
    pub(super) fn runnable_rule(
        &self,
        id: u32,
        is_dry: bool,
    ) -> Result<(ReplicationRule, UpstreamEntry), ExecutionError> {
        let rule = self.model.read(|snapshot| ReplicationRule::get(snapshot, None, id));
        let rule = rule.ok_or(ExecutionError::Absent("replication rule"))?;
        let refuse = |why: &str| ExecutionError::Refused(format!("the rule {} {why}", rule.name));
        if rule.disabled && !is_dry {
            return Err(refuse("is disabled: enable it first"));
        }
        if rule.site != self.site.name() {
            return Err(refuse(&format!("runs at the site {0}: start it there (--site {0})", rule.site)));
        }
        let upstream = self.model.read(|snapshot| snapshot.upstreams().get(rule.upstream).cloned());
        let upstream = upstream.ok_or_else(|| refuse("names an upstream that was deleted: give it another"))?;
        Ok((rule, upstream))
    }

    /// Whether a rule automatically pushes a repository to this name at an upstream.
    pub(super) fn is_pushed_to(&self, here: &RepositoryName, upstream: u32, there: &RemoteName) -> bool {
        let mut rules = self.model.read(|snapshot| ReplicationRule::all(snapshot, None));
        rules.retain(|it| it.upstream == upstream && !it.pulls && !it.disabled && it.trigger != RuleTrigger::Manual);
        let mut selections = rules.iter().filter_map(|rule| RuleSelection::of(rule).ok());
        selections.any(|it| it.takes_repository(here.as_str()) && it.destination(here.as_str()) == there.as_str())
    }

    fn replication_jobs(&self) -> Vec<JobInfo> {
        self.jobs.list(Some(ReplicationJob::RULES.name)).unwrap_or_default()
    }

    pub(super) fn unfinished_executions(&self) -> Vec<ReplicationJob> {
        self.replication_jobs().iter().filter(|job| !job.state.has_ended()).filter_map(ReplicationJob::of).collect()
    }

    pub(super) async fn start_rule(&self, order: ReplicationJob, act: AuditContext) -> Result<u64, ExecutionError> {
        let _alone = self.state.starting.lock().await;
        let (rule, _) = self.runnable_rule(order.rule, order.dry_run)?;
        if rule.single_active && !order.dry_run && self.unfinished_executions().iter().any(|job| job.rule == rule.id) {
            let why = format!("the rule {} allows one execution at a time: wait for it, or stop it", rule.name);
            return Err(JobError::Conflict(why).into());
        }
        let trigger = match order.trigger {
            RuleTrigger::Manual => JobTrigger::Manual,
            RuleTrigger::Scheduled => JobTrigger::Schedule,
            RuleTrigger::EventBased => JobTrigger::Condition,
        };
        let request =
            JobRequest { kind: ReplicationJob::RULES.name.into(), parameters: parameters_of(&order), external: false };
        Ok(self.jobs.start_by(request, trigger, act).await?.number)
    }

    fn check_visibility(&self, permit: &SystemPermit) -> Result<(), ExecutionError> {
        if self.model.read(|snapshot| permit.covers_all_projects(snapshot, false)) {
            Ok(())
        } else {
            Err(ExecutionError::Denied)
        }
    }

    fn execution_job(&self, permit: &SystemPermit, id: u64) -> Result<JobInfo, ExecutionError> {
        self.check_visibility(permit)?;
        self.jobs.get(&ReplicationJob::RULES.id(id)).map_err(|_| ExecutionError::Absent("execution"))
    }

    fn record_execution(&self, permit: &SystemPermit, request: &Arc<str>, id: u64, details: serde_json::Value) {
        let name = format!("job/{}", ReplicationJob::RULES.id(id));
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, name);
        self.audit.record(permit.actor(), request, AuditEvent { after: Some(details), ..event });
    }

    /// Starts an execution and returns its id.
    pub async fn start_execution(
        &self,
        permit: &SystemPermit,
        asked: StartReplicationExecution,
        request: &Arc<str>,
    ) -> Result<u64, ExecutionError> {
        self.check_visibility(permit)?;
        let order = ReplicationJob { rule: asked.policy_id, trigger: RuleTrigger::Manual, dry_run: asked.dry_run };
        let id = self.start_rule(order, self.audit.act(permit.actor(), request)).await?;
        self.record_execution(permit, request, id, json!({ "action": "run", "parameters": order }));
        Ok(id)
    }

    /// Stops an execution. One that has ended stays as it is.
    pub async fn stop_execution(
        &self,
        permit: &SystemPermit,
        id: u64,
        request: &Arc<str>,
    ) -> Result<(), ExecutionError> {
        let job = self.execution_job(permit, id)?;
        if !job.state.has_ended() && !job.stop_requested {
            self.record_execution(permit, request, id, json!({ "action": "stop" }));
        }
        Ok(self.jobs.stop(&job.id, &permit.actor().name).await.map(drop)?)
    }

    /// The executions at this site, the newest first.
    pub fn executions(&self, permit: &SystemPermit) -> Result<Vec<ReplicationExecution>, ExecutionError> {
        self.check_visibility(permit)?;
        let jobs = self.replication_jobs();
        let mut tallies = self.tallies()?;
        Ok(jobs.iter().filter_map(|job| shown(job, tallies.remove(&job.number).unwrap_or_default())).collect())
    }

    /// One execution.
    pub fn execution(&self, permit: &SystemPermit, id: u64) -> Result<ReplicationExecution, ExecutionError> {
        let job = self.execution_job(permit, id)?;
        shown(&job, self.tally(id)?).ok_or(ExecutionError::Absent("execution"))
    }

    /// The tasks of an execution. There may be many, so run it as a list query.
    pub fn execution_tasks(&self, permit: &SystemPermit, id: u64) -> Result<Vec<ReplicationTask>, ExecutionError> {
        let job = self.execution_job(permit, id)?;
        Ok(self.stored_tasks(id)?.into_iter().map(|task| shown_task(&job, task)).collect())
    }

    /// The log of a task.
    pub fn task_log(&self, permit: &SystemPermit, id: u64, task: u64) -> Result<String, ExecutionError> {
        self.execution_job(permit, id)?;
        let task = self.stored_task(id, task)?.ok_or(ExecutionError::Absent("task"))?;
        let dropped = (task.dropped > 0).then(|| format!("(older lines dropped: {})\n", task.dropped));
        Ok(dropped
            .into_iter()
            .chain(task.log.iter().map(|(at, text)| format!("{} {text}\n", api_types::time(*at))))
            .collect())
    }
}
