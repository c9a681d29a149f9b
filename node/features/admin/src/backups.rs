//! The job `backup`, and the outcome of the last back-ups, also those that the command line reports. State: one local value.

use std::sync::Arc;

use auth::policy::AdminPermit;
use base::config::Config;
use base::workers::LostTask;
use bucket::BucketIo;
use jobs::{DefaultSchedule, JobHandle, JobKind, JobRules, JobStorage};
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

        let bucket = self.store.bucket().map(|bucket| Location::bucket(bucket.clone(), io));
        let snapshot = || runtime.block_on(self.snapshots.take(self.clock.now())).map_err(|error| error.to_string());
        let source =
            BackupSource { fs: &*fs, data: &config.storage.data, snapshot: &snapshot, bucket: bucket.as_ref() };
        let taken = backups.take(&source, &*self.clock, &mut |bytes| job.progress(bytes, None, "bytes"))?;
        let (number, contents) = (taken.backup.number, &taken.backup.report.contents);
        job.log(format!("back-up {number} is in {to}"));
        if !contents.has_node_key {
            job.log("the site's key is not in the back-up, and a restore needs it");
        }
        if let Some(first) = contents.damaged.first() {
            return Err(BackupFailure::Incomplete(number, contents.damaged.len(), *first));
        }
        backups
            .prune(config.backup.keep as usize, &*self.clock)
            .map_err(|error| BackupFailure::NotPruned(number, error))?;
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
        ..JobRules::new("backup", "Take an incremental back-up, and remove old ones")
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
