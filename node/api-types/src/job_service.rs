//! Harbor's view on the jobs of a site: pools, workers, queues and schedules.

use serde::{Deserialize, Serialize};

use super::Time;
use crate::JsonSchema;

/// The process that runs jobs. A site has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerPool {
    pub pid: u32,
    /// The name of the site.
    pub worker_pool_id: String,
    pub start_at: Time,
    pub heartbeat_at: Time,
    /// The number of jobs of all kinds that can run at once.
    pub concurrency: u64,
    pub host: String,
}

/// A running job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobWorker {
    pub id: String,
    pub pool_id: String,
    pub job_name: String,
    pub job_id: String,
    /// The time when the job was created.
    pub start_at: Time,
    /// Its progress.
    pub check_in: String,
}

/// The jobs of one kind that wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobQueue {
    pub job_type: String,
    pub count: u64,
    /// The age of the oldest, in seconds.
    pub latency: u64,
    pub paused: bool,
}

/// An action on a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum QueueAction {
    /// Stops the jobs that wait.
    Stop,
    /// Lets no further job begin.
    Pause,
    /// Ends a pause.
    Resume,
}

/// A request to a queue.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct QueueActionReq {
    pub action: QueueAction,
}

/// A schedule that is on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleTask {
    /// Its place among the kinds of jobs.
    pub id: u64,
    pub vendor_type: String,
    /// Always -1: each kind has one schedule.
    pub vendor_id: i64,
    /// Cron fields, or `@every` and an interval.
    pub cron: String,
    pub update_time: Time,
}

/// Whether schedules start jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SchedulerStatus {
    pub paused: bool,
}
