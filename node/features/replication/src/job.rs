//! The job `replication`: one execution of a rule.

use api_types::jobs::JobInfo;
use jobs::words::size;
use jobs::{JobField, JobHandle, JobInput, JobKind, JobRules, Removes};
use protocol::record::governed::RuleTrigger;
use serde::{Deserialize, Serialize};

use crate::Replication;
use crate::error::TransferError;
use crate::run::Run;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReplicationJob {
    /// The id of the rule.
    pub(super) rule: u32,
    #[serde(default)]
    pub(super) trigger: RuleTrigger,
    #[serde(default)]
    pub(super) dry_run: bool,
}

/// The result of an execution.
#[derive(Serialize)]
pub(crate) struct Replicated {
    pub(super) repositories: u64,
    pub(super) bytes: u64,
}

impl ReplicationJob {
    pub(super) fn of(job: &JobInfo) -> Option<Self> {
        serde_json::from_value(job.parameters.clone().into()).ok()
    }
}

impl JobKind for ReplicationJob {
    type Service = Replication;
    type Output = Replicated;
    type Error = TransferError;

    // The job retries each image itself. An execution that waits for its registry keeps its slot, so there are many
    // slots.
    const RULES: JobRules = JobRules {
        at_once: 64,
        queue: 2048,
        keep: 500,
        attempts: 1,
        cancel_safe: true,
        ..JobRules::new("replication", "Copy images to or from an outside registry, by a rule", Removes::ImagesByRule)
    };

    async fn run(&self, replication: &Replication, job: &JobHandle) -> Result<Replicated, TransferError> {
        Run::open(replication, job, *self).await?.execute().await
    }

    fn fields() -> Vec<JobField> {
        vec![
            JobField::new("rule", JobInput::OutsideRule, "Rule", "A replication rule for an outside registry.")
                .required(),
            JobField::dry_run(),
        ]
    }

    fn describe_result(&self, done: &Replicated) -> String {
        let noun = if done.repositories == 1 { "repository" } else { "repositories" };
        let copied =
            if self.dry_run { "This dry run copied nothing.".into() } else { format!("Copied {}.", size(done.bytes)) };
        format!("Went through {} {noun}. {copied}", done.repositories)
    }

    fn check_names(&self, replication: &Replication) -> Result<(), String> {
        replication.runnable_rule(self.rule, self.dry_run).map(drop).map_err(|why| why.to_string())
    }
}
