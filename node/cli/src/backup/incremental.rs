//! `portolan backup` and `portolan restore` with a folder or a bucket.

use std::path::Path;
use std::sync::Arc;

use base::config::{BackupLocation, Storage};
use base::workers::TaskScope;
use bucket::BucketIo;
use protocol::identity::NodeSecret;
use storage::backup::{BackupError, BackupIo, BackupSource, BackupStore, Location, NumberedBackup, RestoreTarget};
use storage::identity;
use tokio::runtime::{Builder, Runtime};

use super::{Backup, Restore, SAME_SITE, hand_to_owner, progress, report_outcome, summary, target, warn_of_damage};
use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::{bytes, count, moment, table};

const KEYS: &[&str] = &["storage.bucket", "storage.key", "proxy.through", "proxy.direct"];

/// Returns the folder or bucket that an argument names, or `None` for a file. `has_flags`: a flag is set that needs one.
pub(super) fn location_of(argument: &Path, has_flags: bool) -> Result<Option<BackupLocation>, Failure> {
    let text = argument.to_string_lossy();
    if BackupLocation::names_bucket(&text) {
        text.parse().map(Some).map_err(|problem: String| Failure::new(Code::Usage, problem))
    } else if text.ends_with('/') || (text != "-" && argument.is_dir()) {
        Ok(Some(BackupLocation::Folder(argument.to_owned())))
    } else if has_flags {
        let refused =
            Failure::new(Code::Usage, format!("these flags need a folder or a bucket, and {text} is neither"));
        Err(refused.next("a folder with a slash at its end"))
    } else {
        Ok(None)
    }
}

/// Opens folders, buckets and keys by the command's configuration.
pub(super) struct Locations {
    storage: Storage,
    io: BackupIo,
    bucket_io: BucketIo,
    _runtime: Runtime,
}

impl Locations {
    pub(super) fn new(session: &Session<'_>) -> Result<Self, Failure> {
        let (config, host) = (session.configuration_of(KEYS)?.config, session.host);
        let runtime =
            Builder::new_multi_thread().worker_threads(1).enable_all().build().map_err(BackupError::Output)?;
        let io = BackupIo {
            fs: Arc::clone(&host.file_system),
            entropy: Arc::clone(&host.entropy),
            runtime: runtime.handle().clone(),
            should_stop: Arc::new(|| false),
        };
        let proxy = config.proxy.outbound().unwrap_or_default();
        let bucket_io = BucketIo { clock: Arc::clone(&host.clock), proxy, scope: TaskScope::new() };
        Ok(Self { storage: config.storage, io, bucket_io, _runtime: runtime })
    }

    fn open(&self, at: &BackupLocation) -> Result<Location, BackupError> {
        Location::open(at, self.io.clone(), self.bucket_io.clone())
    }

    /// Opens `storage.bucket`.
    pub(super) fn site_bucket(&self) -> Result<Option<Location>, BackupError> {
        self.storage.bucket.clone().map(|url| self.open(&BackupLocation::Bucket(url))).transpose()
    }

    fn secret(&self, file: &Path) -> Result<NodeSecret, Failure> {
        std::fs::File::open(file).map_err(|source| BackupError::File { path: file.to_owned(), source })?;
        let secret = identity::secret(Some(file), &*self.io.fs, Path::new(""), &self.io.entropy);
        secret.map_err(|error| Failure::new(Code::Backup, error.to_string()))
    }
}

impl Backup {
    pub(super) fn run_incremental(
        &self,
        session: &mut Session<'_>,
        locations: &Locations,
        to: &BackupLocation,
        source: &BackupSource<'_>,
        node: &Connection,
    ) -> Result<Exit, Failure> {
        let key = locations.storage.key.clone().unwrap_or_else(|| identity::key_file(source.data));
        let (backups, clock) =
            (BackupStore::new(locations.open(to)?, &locations.secret(&key)?), Arc::clone(&session.host.clock));
        session.terminal.progress(&format!("backing up {}", source.data.display()));
        let taken = backups.take(source, &*clock, &mut progress(session));
        report_outcome(node, taken.as_ref().map(|taken| &taken.backup.report));
        let taken = taken?;
        let NumberedBackup { number, report } = &taken.backup;
        let text = format!(
            "{}It is number {number} in {to}, and added {} ({} with the metadata).\n\
             It holds private images: keep it as safe as the node.\n",
            summary(report),
            count(taken.new_blobs, "blob", "blobs"),
            bytes(taken.new_bytes),
        );
        session.terminal.answer(&text, &taken)?;
        if !report.contents.has_node_key {
            let key = key.display();
            session
                .terminal
                .warn(&format!("a restore needs the site's key, which is not in the back-up: keep a copy of {key}"));
        }
        if let Some(keep) = self.keep.filter(|_| report.contents.damaged.is_empty()) {
            backups.prune(keep as usize, &*clock).map_err(|error| {
                Failure::new(Code::Backup, format!("the back-up is complete, but removing older ones failed: {error}"))
            })?;
        }
        Ok(warn_of_damage(session, report, "at the node", "Run `portolan scrub`, then push those images again"))
    }
}

impl Restore {
    pub(super) fn run_incremental(&self, session: &mut Session<'_>, from: &BackupLocation) -> Result<Exit, Failure> {
        let locations = Locations::new(session)?;
        let (location, configured) = (locations.open(from)?, locations.storage.key.as_ref());
        let beside = BackupStore::key_file(&location)?;
        let key = self.key_file.as_ref().or(configured).or(beside.as_ref()).ok_or_else(|| {
            let refused = Failure::new(Code::Usage, format!("the back-ups in {from} are sealed with the site's key"));
            refused.next("the same command with --key-file FILE, a copy of identity/node.key")
        })?;
        let backups = BackupStore::new(location, &locations.secret(key)?);
        if self.list {
            let all = backups.list()?;
            let rows: Vec<_> = all.iter().map(row).collect();
            session.terminal.answer(&table(&["NUMBER", "TAKEN", "BLOBS", "SIZE", "DAMAGED"], &rows), &all)?;
            return Ok(Exit::Ok);
        }
        let (backup, mut text) = if self.check {
            (backups.check(self.number, &mut progress(session))?, String::new())
        } else {
            let (data, bucket) = (target(session)?, locations.site_bucket()?);
            let into = RestoreTarget {
                data: &data,
                bucket: bucket.as_ref(),
                key: configured.is_none().then_some(key.as_path()),
            };
            let backup = backups.restore(self.number, into, &mut progress(session))?;
            hand_to_owner(&data).map_err(|source| BackupError::File { path: data.clone(), source })?;
            let and_bucket = bucket.map(|bucket| format!(" and {bucket}")).unwrap_or_default();
            (backup, format!("Restored to {}{and_bucket}.\n{SAME_SITE}", data.display()))
        };
        if backup.report.contents.damaged.is_empty() {
            text.insert_str(0, "Every byte matches its checksum.\n");
        }
        session.terminal.answer(&(summary(&backup.report) + &text), &backup)?;
        let advice = "Remove their files from content/ there, so that the next back-up copies them again";
        Ok(warn_of_damage(session, &backup.report, "in the back-up", advice))
    }
}

fn row(NumberedBackup { number, report }: &NumberedBackup) -> Vec<String> {
    let contents = &report.contents;
    let (blobs, damaged) = (contents.blobs.to_string(), contents.damaged.len().to_string());
    vec![number.to_string(), moment(report.header.taken), blobs, bytes(contents.blob_bytes), damaged]
}
