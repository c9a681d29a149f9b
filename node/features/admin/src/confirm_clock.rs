//! The job `confirm-clock`: an operator's word that the machine's clock is right.

use jobs::{JobField, JobHandle, JobKind, JobRules, JobStorage, Removes};
use protocol::Timestamp;
use serde::{Deserialize, Serialize};
use site::MeshError;

use crate::Admin;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ConfirmClockJob {}

impl JobKind for ConfirmClockJob {
    type Service = Admin;
    type Output = Timestamp;
    type Error = MeshError;

    // Stored earlier, it would run again after a restart, with a clock that nobody has seen.
    const RULES: JobRules = JobRules {
        attempts: 1,
        storage: JobStorage::AtEnd,
        ..JobRules::new("confirm-clock", "Take the clock of the machine as right", Removes::Nothing)
    };

    async fn run(&self, admin: &Admin, job: &JobHandle) -> Result<Timestamp, MeshError> {
        let now = admin.site.confirm_clock().await?;
        job.log(format!("the time is {}", api_types::time(now)));
        Ok(now)
    }

    fn fields() -> Vec<JobField> {
        Vec::new()
    }

    fn describe_result(&self, now: &Timestamp) -> String {
        format!("Confirmed that the time was {:.19}Z.", api_types::time(*now).to_string())
    }
}
