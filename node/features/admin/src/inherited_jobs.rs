//! Jobs and schedules that a node imports once: the purge settings that version 0.2 stored, and the schedules and
//! history of a node that joins a mesh with its data.

use api_types::jobs::{JobInfo, JobLog, JobLogLine, JobState, JobTrigger};
use jobs::{JobKind, JobRows, JobTiming, StoredJob, StoredSchedule, parameters_of, stored_rows};
use lifecycle::{AuditPurgeJob, describe_report};
use protocol::Timestamp;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use storage::audit::PurgeReport;
use storage::meta::{ActorOrigin, AuditContext, MetaError, MetaStore};

const OLD_SCHEDULE: &str = "audit.purge.schedule";
const OLD_HISTORY: &str = "audit.purge.history";

/// The row that marks the import as done.
const DONE: &str = "inherited";

#[derive(Deserialize)]
struct OldSchedule {
    kind: String,
    cron: String,
    parameters: AuditPurgeJob,
    created: Timestamp,
    updated: Timestamp,
}

#[derive(Deserialize)]
struct OldPurge {
    id: u64,
    trigger: String,
    by: String,
    parameters: AuditPurgeJob,
    begun: Timestamp,
    ended: Timestamp,
    state: OldState,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum OldState {
    Running,
    Done(PurgeReport),
    Stopped,
    Failed(String),
}

/// The rows to add to `own`. `earlier` is the node's store from before it joined.
pub(super) fn rows(own: &MetaStore, earlier: Option<&MetaStore>) -> Result<JobRows, MetaError> {
    let mut rows = JobRows::new();
    if stored_rows(own)?.contains_key(DONE) {
        return Ok(rows);
    }
    if let Some(earlier) = earlier {
        match before_joining(earlier) {
            Ok(found) => rows = found,
            Err(error) => tracing::warn!(%error, "the jobs from before this node joined can't be read"),
        }
    }
    rows.extend(old_purges(own)?);
    if !rows.is_empty() {
        rows.insert(DONE.into(), Vec::new());
    }
    Ok(rows)
}

fn before_joining(earlier: &MetaStore) -> Result<JobRows, MetaError> {
    let stored = stored_rows(earlier)?;
    let mut rows = if stored.contains_key(DONE) { JobRows::new() } else { old_purges(earlier)? };
    // An unfinished job was not meant for the content of the mesh.
    let is_unfinished =
        |row: &[u8]| serde_json::from_slice(row).is_ok_and(|job: StoredJob| !job.info.state.has_ended());
    rows.extend(stored.into_iter().filter(|(_, row)| !is_unfinished(row)));
    Ok(rows)
}

fn old_purges(meta: &MetaStore) -> Result<JobRows, MetaError> {
    let history: Vec<OldPurge> = setting(meta, OLD_HISTORY)?.unwrap_or_default();
    let mut rows: JobRows = history.into_iter().map(|purge| purge.into_job().row()).collect();
    if let Some(OldSchedule { kind, cron, parameters, created, updated }) = setting(meta, OLD_SCHEDULE)? {
        // The type `None` has an empty cron text.
        let when = JobTiming::cron(&cron).unwrap_or(JobTiming::Off);
        let parameters = (when != JobTiming::Off).then(|| parameters_of(&parameters));
        let schedule = StoredSchedule { when, parameters, label: Some(kind), created, updated, is_forwarded: false };
        rows.extend([schedule.row(AuditPurgeJob::RULES.name)]);
    }
    Ok(rows)
}

fn setting<T: DeserializeOwned>(meta: &MetaStore, name: &'static str) -> Result<Option<T>, MetaError> {
    let Some(bytes) = meta.setting(name)? else { return Ok(None) };
    Ok(serde_json::from_slice(&bytes)
        .inspect_err(|error| tracing::error!(name, %error, "skipped an unreadable setting"))
        .ok())
}

impl OldPurge {
    fn into_job(self) -> StoredJob {
        let (state, result, last_line) = match self.state {
            OldState::Running => (JobState::Failed, None, "the node went down meanwhile".into()),
            OldState::Done(report) => {
                (JobState::Succeeded, serde_json::to_value(report).ok(), describe_report(&report))
            }
            OldState::Stopped => (JobState::Stopped, None, "stopped".into()),
            OldState::Failed(error) => (JobState::Failed, None, error),
        };
        let info = JobInfo {
            id: AuditPurgeJob::RULES.id(self.id),
            kind: AuditPurgeJob::RULES.name.into(),
            number: self.id,
            parameters: parameters_of(&self.parameters),
            trigger: if self.trigger == "Manual" { JobTrigger::Manual } else { JobTrigger::Schedule },
            started_by: self.by.clone(),
            state,
            attempts: 1,
            created: self.begun.0,
            ended: Some(self.ended.0),
            result,
            error: (state == JobState::Failed).then(|| last_line.clone()),
            ..JobInfo::default()
        };
        let lines = vec![
            JobLogLine { at: self.begun.0, text: self.parameters.describe() },
            JobLogLine { at: self.ended.0, text: last_line },
        ];
        let act =
            AuditContext { actor: self.by.into(), at: self.begun, request: "".into(), via: ActorOrigin::default() };
        StoredJob { info, act, log: JobLog { dropped: 0, lines }, failures: 0, crashes: 0, is_direct: true }
    }
}

#[cfg(test)]
mod tests {

    use serde_json::{Value, json};
    use storage::meta::MetaStore;

    use super::*;

    #[tokio::test]
    async fn purges_in_the_released_form_are_taken_over_once_also_across_a_join() {
        let (old, joined) = (MetaStore::in_memory(), MetaStore::in_memory());
        assert!(rows(&old, None).unwrap().is_empty(), "a new node writes nothing");
        let parameters = json!({ "audit_retention_hour": 9, "include_event_types": "login_user", "dry_run": false });
        let states = [
            (4, json!({ "done": PurgeReport::default() }), "succeeded"),
            (5, json!("stopped"), "stopped"),
            (6, json!({ "failed": "disk" }), "failed"),
            (7, json!("running"), "failed"),
        ];
        let history = states.each_ref().map(|(id, state, _)| {
            json!({ "id": id, "trigger": "Manual", "by": "ann", "parameters": parameters, "begun": 1, "ended": 2, "state": state })
        });
        let schedule =
            json!({ "kind": "Daily", "cron": "0 0 0 * * *", "parameters": parameters, "created": 1, "updated": 2 });
        old.put_setting(OLD_HISTORY, json!(history).to_string().into()).await.unwrap();
        old.put_setting(OLD_SCHEDULE, schedule.to_string().into()).await.unwrap();

        let taken = rows(&old, None).unwrap();
        let row = |name: &str| serde_json::from_slice::<Value>(&taken[&format!("audit-purge.{name}")]).unwrap();
        for (id, _, state) in states {
            assert_eq!(row(&format!("run.{id}"))["info"]["state"], state);
        }
        let expected = json!({
            "when": "0 0 0 * * *", "label": "Daily", "parameters": parameters, "created": 1, "updated": 2,
            "is_forwarded": false,
        });
        assert_eq!(row("schedule"), expected);
        assert_eq!(rows(&joined, Some(&old)).unwrap(), taken);

        old.put_locals(taken.iter().map(|(key, row)| (format!("jobs.{key}"), Some(row.clone()))).collect())
            .await
            .unwrap();
        assert!(rows(&old, None).unwrap().is_empty());
        assert_eq!(rows(&joined, Some(&old)).unwrap(), taken);
    }
}
