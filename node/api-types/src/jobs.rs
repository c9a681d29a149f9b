//! Jobs of a node: runs, logs and schedules. Times are milliseconds since 1970.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::JsonSchema;

/// The parameters of a job. Each kind has its own.
pub type JobParameters = Map<String, Value>;

/// The state of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// It waits for other jobs of its kind, or for its next attempt.
    #[default]
    Waiting,
    Running,
    Succeeded,
    Failed,
    Stopped,
}

impl JobState {
    /// Whether the state is final.
    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::Waiting | Self::Running)
    }

    /// The state as it is written in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Stopped => "stopped",
        }
    }
}

/// The trigger of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum JobTrigger {
    /// A request.
    #[default]
    Manual,
    /// The schedule of its kind.
    Schedule,
    /// A condition that the node noticed, such as a nearly full disk.
    Condition,
}

/// The progress of the current attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobProgress {
    pub done: u64,
    /// Absent when the total is unknown.
    pub total: Option<u64>,
    /// The unit, such as `blobs`.
    pub unit: String,
}

impl fmt::Display for JobProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.total {
            Some(total) => write!(f, "{}: {} of {total}", self.unit, self.done),
            None => write!(f, "{}: {}", self.unit, self.done),
        }
    }
}

/// One job.
// Nodes also store this form: add fields, but do not rename any.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct JobInfo {
    /// Kind and number, such as `scrub-3`.
    pub id: String,
    pub kind: String,
    /// Counts the jobs of this kind at this site, from 1.
    pub number: u64,
    pub parameters: JobParameters,
    pub trigger: JobTrigger,
    /// The account that started it; `portolan` for the node itself.
    pub started_by: String,
    pub state: JobState,
    pub stop_requested: bool,
    /// The number of attempts, restarts of the node included.
    pub attempts: u32,
    pub created: u64,
    pub ended: Option<u64>,
    /// The time when the next attempt begins, after a failed one.
    pub retry_at: Option<u64>,
    pub progress: Option<JobProgress>,
    /// The result. Each kind has its own fields.
    pub result: Option<Value>,
    /// The result in sentences. Jobs that ended under version 0.6 have none.
    pub result_text: Option<String>,
    /// The reason why the last attempt failed.
    pub error: Option<String>,
}

/// One line of a job's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobLogLine {
    pub at: u64,
    pub text: String,
}

/// The newest lines of a job's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobLog {
    /// The number of older lines that were dropped.
    pub dropped: u64,
    pub lines: Vec<JobLogLine>,
}

/// A request to start a job.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobRequest {
    pub kind: String,
    #[serde(default)]
    pub parameters: JobParameters,
    /// The client does the work and sends reports. Required for imports, refused for other kinds.
    #[serde(default)]
    pub external: bool,
}

/// The outcome of an external job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum JobOutcome {
    /// With this result.
    Succeeded(Value),
    /// For this reason.
    Failed(String),
}

/// News from the client that does the work of an external job.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct JobReport {
    pub progress: Option<JobProgress>,
    /// New lines for the log.
    pub log: Vec<String>,
    /// Ends the job.
    pub outcome: Option<JobOutcome>,
}

/// A kind of job and its schedule at this site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobSchedule {
    pub kind: String,
    /// The purpose of jobs of this kind.
    pub summary: String,
    /// `off`, an interval such as `12h`, or five or six cron fields in UTC.
    pub when: String,
    pub parameters: JobParameters,
    /// Whether the schedule comes from the node's configuration.
    pub is_default: bool,
    pub next_run: Option<u64>,
    /// The time when a run last ended, also one that had nothing to do.
    pub last_run: Option<u64>,
    /// Whether the queue of this kind is paused: its jobs wait.
    #[serde(default)]
    pub paused: bool,
    /// The parameters that a person can give, in the order of a form. Null from sites of version 0.6.
    #[serde(default)]
    pub fields: Option<Vec<JobField>>,
}

/// The kind of value that a parameter takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobInput {
    /// A boolean.
    Switch,
    /// A boolean. If it is true, the job changes nothing, and no `warning` applies.
    DryRun,
    /// A whole number, 0 or more.
    Number,
    /// The id of a replication rule for an outside registry.
    OutsideRule,
    /// A length of time, such as `30d`.
    Period,
    /// The name of a project.
    Project,
    /// Some of the field's `choices`, as one text with commas.
    Choices,
    /// Any other text.
    #[serde(other)]
    Text,
}

/// A parameter of a kind of job, as a field of a form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobField {
    /// Its key in `parameters`.
    pub name: String,
    pub input: JobInput,
    pub label: String,
    pub hint: String,
    pub required: bool,
    pub choices: Vec<String>,
    /// The data that the job deletes if the parameter is given, as a sentence.
    pub warning: Option<String>,
}

impl JobField {
    /// An optional field.
    pub fn new(name: &str, input: JobInput, label: &str, hint: &str) -> Self {
        Self {
            name: name.into(),
            input,
            label: label.into(),
            hint: hint.into(),
            required: false,
            choices: Vec::new(),
            warning: None,
        }
    }

    /// The field of the parameter `dry_run`.
    pub fn dry_run() -> Self {
        Self::new("dry_run", JobInput::DryRun, "Dry run", "The job only counts, and changes nothing.")
    }

    #[must_use]
    pub fn required(self) -> Self {
        Self { required: true, ..self }
    }

    #[must_use]
    pub fn with_warning(self, warning: &str) -> Self {
        Self { warning: Some(warning.into()), ..self }
    }
}

/// A request to set a schedule.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobScheduleRequest {
    /// `off`, an interval such as `12h`, or five or six cron fields in UTC.
    pub when: String,
    /// Absent: the parameters stay as they are.
    pub parameters: Option<JobParameters>,
}
