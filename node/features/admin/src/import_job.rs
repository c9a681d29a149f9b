//! The job `import`. `portolan import` does the work, so the operator's files and credentials never reach the node.

use jobs::words::{counted, size};
use jobs::{JobField, JobHandle, JobKind, JobRules, Removes};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Admin;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ImportJob {
    /// The URL or path that the command reads. The node only shows it.
    source: String,
}

impl JobKind for ImportJob {
    type Service = Admin;
    type Output = Value;
    type Error = String;

    const RULES: JobRules = JobRules {
        // The command does not wait for a slot.
        at_once: 64,
        queue: 64,
        attempts: 1,
        cancel_safe: true,
        external: true,
        ..JobRules::new("import", "Copy content from another registry or an image layout", Removes::Nothing)
    };

    async fn run(&self, _admin: &Admin, job: &JobHandle) -> Result<Value, String> {
        job.reported_outcome().await
    }

    fn fields() -> Vec<JobField> {
        // Only the command starts an import, so it has no form.
        Vec::new()
    }

    fn describe_result(&self, tally: &Value) -> String {
        let number = |field: &str| tally[field].as_u64().unwrap_or_default();
        format!(
            "Imported {}, and sent {} of blobs for them.",
            counted(number("images"), "image"),
            size(number("bytes"))
        )
    }
}
