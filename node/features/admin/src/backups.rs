//! The job `backup`, and the outcome of the last back-ups, also those that the command line reports. State: one local value.

use std::sync::Arc;
use std::time::Duration;

use api_types::node::BackupStatus;
use auth::policy::AdminPermit;
use base::config::{Config, Period};
use base::workers::LostTask;
use bucket::BucketIo;
use jobs::words::{counted, size};
use jobs::{DefaultSchedule, JobField, JobHandle, JobKind, JobRules, JobStorage, Removes};
use protocol::identity::NodeSecret;
use protocol::io::Entropy;
use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::backup::{BackupError, BackupIo, BackupSource, BackupStore, Location};
use storage::error::InternalError;
use storage::local_table;
use storage::meta::{MetaError, Operation};
use tokio::runtime::Handle;

use crate::Admin;

local_table!(LAST: LastBackups = "last-backups", JSON, Assume(LastBackups {
    succeeded: None,
    failed: Some((Timestamp(0), "its stored outcome can't be read".into())),
}));

/// Most characters of an error.
const MAX_ERROR: usize = 500;

/// The most back-ups that orders over the mesh add to `backup.keep`. A week of hourly ones fits.
const MAX_EXTRA: usize = 200;

/// The time for which a site's own configuration keeps a back-up.
fn kept_for(own: &Config) -> Duration {
    if own.backup.every.0.is_zero() { own.gc.history.0 } else { own.backup.every.0.saturating_mul(own.backup.keep) }
}

/// The number of back-ups to keep after one more, so that none below `age` goes. When there are too many, one more is
/// taken only at the site's own interval.
fn keep_sparing(times: &[Option<Timestamp>], now: Timestamp, keep: u32, age: Duration) -> Result<usize, BackupFailure> {
    // A time far in the future was read from a wrong clock, and must not keep all later back-ups for ever.
    let is_within = |time: &Option<Timestamp>, age| time.is_some_and(|time| now.since(time).max(time.since(now)) < age);
    let young = times.iter().skip_while(|time| !is_within(time, age)).count();
    if young >= keep as usize + MAX_EXTRA && times.last().is_some_and(|last| is_within(last, age / keep.max(1))) {
        return Err(BackupFailure::TooMany(young));
    }
    Ok((young + 1).max(keep as usize))
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LastBackups {
    pub(crate) succeeded: Option<Timestamp>,
    /// The last failure since then.
    pub(crate) failed: Option<(Timestamp, String)>,
}

impl Admin {
    pub(crate) fn last_backups(&self) -> Result<LastBackups, MetaError> {
        Ok(LAST.get(self.store.meta(), "")?.unwrap_or_default())
    }

    pub(crate) fn backup_status(&self) -> Result<BackupStatus, MetaError> {
        let last = self.last_backups()?;
        let (failed, error) = last.failed.unzip();
        Ok(BackupStatus {
            has_destination: matches!(self.backups.config.backup.location(), Ok(Some(_))),
            succeeded: last.succeeded.map(|Timestamp(at)| at),
            failed: failed.map(|Timestamp(at)| at),
            error,
        })
    }

    /// Records that a back-up has just ended.
    pub async fn record_backup(
        &self,
        permit: &AdminPermit,
        error: Option<&str>,
        request: &Arc<str>,
    ) -> Result<(), InternalError> {
        let last = self.store_backup_outcome(error).await?;
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, "backup".to_owned());
        self.audit.record(permit.actor(), request, AuditEvent { after: Some(json!(last)), ..event });
        Ok(())
    }

    async fn store_backup_outcome(&self, error: Option<&str>) -> Result<LastBackups, MetaError> {
        let now = self.clock.now();
        let last = match error.map(|error| error.chars().take(MAX_ERROR).collect()) {
            Some(error) => LastBackups { failed: Some((now, error)), ..self.last_backups()? },
            None => LastBackups { succeeded: Some(now), failed: None },
        };
        LAST.put(self.store.meta(), "", &last).await?;
        Ok(last)
    }

    /// Takes a back-up and removes old ones. Blocks.
    fn back_up(&self, job: &JobHandle, runtime: &Handle) -> Result<BackupResult, BackupFailure> {
        let BackupParts { config, secret, entropy } = &*self.backups;
        let to = config.backup.location().ok().flatten().ok_or(BackupFailure::NoLocation)?;
        let (stopped, fs) = (job.clone(), self.snapshots.file_system());
        let should_stop = Arc::new(move || stopped.should_stop());
        let io = BackupIo { fs: Arc::clone(&fs), entropy: Arc::clone(entropy), runtime: runtime.clone(), should_stop };
        let proxy = config.proxy.outbound().unwrap_or_default();
        let bucket_io = BucketIo { clock: Arc::clone(&self.clock), proxy, scope: self.scope.clone() };
        let backups = BackupStore::new(Location::open(&to, io.clone(), bucket_io)?, secret);
        let mut keep = config.backup.keep as usize;
        if let Some(age) = self.jobs.spared_age(job) {
            job.log(format!("after an order over the mesh, all back-ups of the last {} stay", Period(age)));
            keep = keep_sparing(&backups.times()?, self.clock.now(), config.backup.keep, age)?;
        }

        let bucket = self.store.bucket().map(|bucket| Location::bucket(bucket.clone(), io));
        let snapshot = || runtime.block_on(self.snapshots.take(self.clock.now())).map_err(|error| error.to_string());
        let source =
            BackupSource { fs: &*fs, data: &config.storage.data, snapshot: &snapshot, bucket: bucket.as_ref() };
        let taken = backups.take(&source, &*self.clock, &mut |bytes| job.progress(bytes, None, "bytes"))?;
        let (number, contents) = (taken.backup.number, &taken.backup.report.contents);
        job.log(format!("back-up {number} is in {to}"));
        if contents.incomplete_images > 0 {
            job.log(format!("listed images whose layers this site does not have: {}", contents.incomplete_images));
        }
        if !contents.has_node_key {
            job.log("the site's key is not in the back-up, and a restore needs it");
        }
        if let Some(first) = contents.damaged.first() {
            return Err(BackupFailure::Incomplete(number, contents.damaged.len(), *first));
        }
        backups.prune(keep, &*self.clock).map_err(|error| BackupFailure::NotPruned(number, error))?;
        Ok(BackupResult { number, blobs: contents.blobs, new_blobs: taken.new_blobs, new_bytes: taken.new_bytes })
    }
}

/// The dependencies of the job.
#[derive(Debug)]
pub(crate) struct BackupParts {
    pub(crate) config: Arc<Config>,
    pub(crate) secret: NodeSecret,
    pub(crate) entropy: Arc<dyn Entropy>,
}

/// The job has no parameters: only the machine's operator may choose where the site's keys go.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BackupJob {}

#[derive(Serialize)]
pub(crate) struct BackupResult {
    number: u32,
    blobs: u64,
    new_blobs: u64,
    new_bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupFailure {
    #[error("set backup.to in the node's configuration to a folder or a bucket")]
    NoLocation,
    #[error(
        "{0} back-ups are too young to be removed: back up less often, or run `portolan backup` with --keep at the site"
    )]
    TooMany(usize),
    #[error(transparent)]
    NotTaken(#[from] BackupError),
    #[error("back-up {0} lacks {1} of the node's blobs, such as {2}: run `portolan scrub`")]
    Incomplete(u32, usize, Digest),
    #[error("back-up {0} is complete, but removing older ones failed: {1}")]
    NotPruned(u32, BackupError),
    #[error(transparent)]
    Lost(#[from] LostTask),
}

impl JobKind for BackupJob {
    type Service = Admin;
    type Output = BackupResult;
    type Error = BackupFailure;

    // Stored earlier, the job would be in its own back-up, and every restore would run it again.
    const RULES: JobRules = JobRules {
        storage: JobStorage::AtEnd,
        while_read_only: true,
        ..JobRules::new("backup", "Take an incremental back-up, and remove old ones", Removes::ByCount(kept_for))
    };

    async fn run(&self, admin: &Admin, job: &JobHandle) -> Result<BackupResult, BackupFailure> {
        let (this, handle, runtime) = (admin.clone(), job.clone(), Handle::current());
        let outcome = admin.scope.run_blocking("back-up", move || this.back_up(&handle, &runtime)).await;
        let outcome = outcome.unwrap_or_else(|lost| Err(lost.into()));
        if outcome.is_ok() || !job.should_stop() {
            let error = outcome.as_ref().err().map(ToString::to_string);
            if let Err(error) = admin.store_backup_outcome(error.as_deref()).await {
                job.log(format!("the outcome could not be stored: {error}"));
            }
        }
        outcome
    }

    fn fields() -> Vec<JobField> {
        Vec::new()
    }

    fn describe_result(&self, taken: &BackupResult) -> String {
        format!(
            "Took back-up {}, which has {}. It added {} ({}).",
            taken.number,
            counted(taken.blobs, "blob"),
            counted(taken.new_blobs, "new blob"),
            size(taken.new_bytes)
        )
    }

    fn is_maintenance(&self) -> bool {
        true
    }

    /// Once a back-up is taken, further attempts would only pile up more.
    fn is_temporary(error: &BackupFailure) -> bool {
        matches!(error, BackupFailure::NotTaken(cause) if !matches!(cause, BackupError::Foreign(..)))
    }

    fn check_names(&self, admin: &Admin) -> Result<(), String> {
        admin.backups.config.backup.location()?.map(drop).ok_or_else(|| BackupFailure::NoLocation.to_string())
    }

    async fn default_schedule(admin: &Admin, config: &Config) -> Option<DefaultSchedule> {
        config.backup.location().ok()??;
        let last_done = admin.last_backups().ok().and_then(|last| last.succeeded);
        Some(DefaultSchedule { every: config.backup.every.0, last_done, ..DefaultSchedule::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_remove_no_young_back_up_and_add_a_bounded_number() {
        let at = |hours_ago: i64| Timestamp((1000 - hours_ago).cast_unsigned() * 3_600_000);
        for (older, (count, hours_ago), expected) in [
            (vec![], (0, 0), Some(7)),
            (vec![], (9, 200), Some(7)),
            (vec![Some(168), Some(167)], (7, 0), Some(9)),
            (vec![None, Some(100), None], (7, 0), Some(10)),
            (vec![Some(-900), Some(-1)], (7, 0), Some(9)),
            (vec![], (206, 0), Some(207)),
            (vec![], (207, 23), None),
            (vec![], (207, 24), Some(208)),
        ] {
            let times: Vec<_> = older.iter().chain(&vec![Some(hours_ago); count]).map(|ago| ago.map(at)).collect();
            let keep = keep_sparing(&times, at(0), 7, kept_for(&Config::default()));
            assert_eq!(keep.ok(), expected, "{older:?}, then {count} of {hours_ago} h");
        }
    }
}
