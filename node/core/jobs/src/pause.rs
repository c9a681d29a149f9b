//! Pausing of one kind's queue, whose jobs then wait, or of all schedules. Pauses survive a restart.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol::Timestamp;
use tokio::sync::SemaphorePermit;

use crate::stored::{ROWS, decode};
use crate::{JobError, JobHandle, JobKindEntry, JobRows, JobRules, Jobs};

/// The name under which the schedules are paused. No kind has it.
pub const SCHEDULER: &str = "scheduler";

/// The row with the names of all that is paused.
const ROW: &str = "paused";

impl Jobs {
    /// The rules of all kinds.
    pub fn kinds(&self) -> impl Iterator<Item = JobRules> {
        self.entries().iter().map(|kind| kind.rules)
    }

    /// The time at which this process began to run jobs.
    #[must_use]
    pub const fn started(&self) -> Timestamp {
        self.started
    }

    /// Whether the queue of a kind, or the [`SCHEDULER`], is paused.
    #[must_use]
    pub fn is_paused(&self, name: &str) -> bool {
        self.paused.borrow().contains(name)
    }

    /// Pauses or resumes the queues of kinds, or the [`SCHEDULER`]. Running jobs go on.
    ///
    /// # Errors
    /// [`JobError`]; nothing is changed then.
    pub async fn set_paused(self: &Arc<Self>, names: Vec<&'static str>, is_paused: bool) -> Result<(), JobError> {
        for name in names.iter().filter(|name| **name != SCHEDULER) {
            self.kind(name)?.rules.expect_external(false)?;
        }
        let this = Arc::clone(self);
        let change = async move {
            let _turn = this.writing.lock().await;
            let mut paused = this.paused.borrow().clone();
            paused.retain(|name| !names.contains(&name.as_str()));
            paused.extend(names.into_iter().filter(|_| is_paused).map(str::to_owned));
            this.store.make_room();
            this.store.meta().put_locals(vec![(ROWS.name(ROW), serde_json::to_vec(&paused).ok())]).await?;
            this.paused.send_replace(paused);
            this.version.fetch_add(1, Ordering::Release);
            Ok(())
        };
        self.scope.run("pause jobs", change).await?
    }

    /// In read-only mode the node starts only the kinds that allow it. Runs that are missed meanwhile become one run.
    pub fn set_read_only(&self, is_read_only: bool) {
        self.state().is_read_only = is_read_only;
    }

    /// Sets whether the node starts the kinds that delete by age. If not, only a full disk starts one.
    pub fn allow_deletions(&self, may_delete: bool) {
        self.state().holds_deletions = !may_delete;
    }

    pub(super) fn may_start_own(&self, rules: &JobRules) -> bool {
        let may_delete = !rules.deletes || !self.state().holds_deletions;
        (may_delete || rules.runs_unstored && self.store.is_tight())
            && (rules.while_read_only || !self.state().is_read_only)
    }

    pub(super) fn open_pauses(&self, rows: &JobRows) {
        // An unreadable row pauses the schedules, since it may have held back a job that deletes.
        let paused: Option<BTreeSet<String>> =
            rows.get_key_value(ROW).map(|row| decode(row).unwrap_or_else(|| [SCHEDULER.into()].into()));
        self.paused.send_replace(paused.unwrap_or_default());
    }

    /// Refuses a caller who would wait for a job that can't begin.
    pub(super) fn refuse_paused(&self, kind: &str) -> Result<(), JobError> {
        if self.is_paused(kind) {
            return Err(JobError::Conflict(format!("{kind} jobs are paused: run `portolan job resume {kind}` first")));
        }
        Ok(())
    }

    /// Waits until it is the job's turn and its queue is not paused.
    pub(super) async fn turn<'a>(&self, kind: &'a JobKindEntry, job: &JobHandle) -> Option<SemaphorePermit<'a>> {
        let (turn, name) = (kind.turns.acquire().await.ok()?, kind.rules.name);
        if self.is_paused(name) {
            job.log("waiting: the queue is paused");
            self.paused.subscribe().wait_for(|paused| !paused.contains(name)).await.map(drop).ok()?;
        }
        Some(turn)
    }
}
