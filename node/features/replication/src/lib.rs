//! Replication rules: copying images to and from registries outside the mesh. The rule itself is a governed kind.
//!
//! One site runs a rule. `triggers` starts executions; an execution is a job (`job`), which `plan` splits into one task for
//! each repository. A task compares both sides and copies what differs (`transfer`), so it is safe to repeat. `ledger`
//! stores tasks and logs as local values named `outside.…`.

mod attachments;
mod blobs;
mod deletes;
mod error;
mod events;
mod executions;
mod job;
mod ledger;
mod origin;
mod plan;
mod run;
mod selection;
mod sides;
mod together;
mod transfer;
mod triggers;

pub use executions::ExecutionError;
pub use origin::ChangeCameBack;
pub(super) use {job::ReplicationJob, selection::RuleSelection};

/// The state shared by a node's executions.
#[derive(Debug, Default)]
pub(super) struct OutsideState {
    /// Content that is being copied, so that no other task copies it too.
    busy: together::Locks,
    /// The state of the triggers of each rule; `None` until it has been read from the store.
    triggers: tokio::sync::Mutex<Option<triggers::TriggerStates>>,
    /// Makes the check for a running execution and the start of the next one a single step.
    starting: tokio::sync::Mutex<()>,
}
