//! `portolan backup` and `portolan restore`.

mod incremental;

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, lchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use api_types::Received;
use api_types::node::SnapshotReport;
use base::config::origin::ConfigOrigin;
use clap::Args;
use storage::backup::{self, BackupError, BackupReport, BackupSource};
use storage::layout::OF_THE_DISK;

use self::incremental::{Locations, location_of};
use super::Session;
use super::connection::{Connection, LONG, SHORT, unreadable};
use super::discovery::Place;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{bytes, count, moment};

/// Time between two lines of progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// The number of damaged blobs listed in text output; `--output json` has all.
const NAMED: usize = 10;

const SAME_SITE: &str = "This is the same site as the original: run only one of the two.\n";

/// Write a back-up.
#[derive(Debug, Args)]
pub(super) struct Backup {
    /// A file, or - for stdout, for a full back-up. FOLDER/ or a bucket (s3://NAME/PREFIX, gs://, az://) for an incremental one.
    ///
    /// An existing file is replaced once the new one is complete.
    file: PathBuf,
    /// In a folder or bucket: remove all but the newest N back-ups afterwards.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
}

/// Restore a back-up.
#[derive(Debug, Args)]
pub(super) struct Restore {
    /// The file, folder or bucket, or - for stdin.
    file: PathBuf,
    /// Only verify the back-up, and show its contents and the versions that can read it.
    #[arg(long)]
    check: bool,
    /// Only list the back-ups in a folder or bucket.
    #[arg(long, conflicts_with_all = ["check", "number"])]
    list: bool,
    /// The back-up in a folder or bucket, by its number in --list. Default: the newest.
    #[arg(long, value_name = "N")]
    number: Option<u32>,
    /// The site's key (identity/node.key), for a folder or bucket that lacks it. Default: storage.key.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

impl Backup {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        session.local_only()?;
        let Place::Here(data) = session.near()? else {
            let cause =
                "a back-up holds the node's keys, so it is taken on the node's machine, and this machine has no node";
            return Err(Failure::new(Code::Usage, cause).next("the same command there, with sudo or --data DIR"));
        };
        let (host, node) = (session.host, Connection::local(&data)?);
        let (locations, snapshot) = (Locations::new(session)?, || snapshot_at(&node));
        let bucket = locations.site_bucket()?;
        let source = BackupSource { fs: &*host.file_system, data: &data, snapshot: &snapshot, bucket: bucket.as_ref() };
        if is_follower(&node) {
            let refused = Failure::new(Code::Conflict, "this node is a follower, and back-ups are taken at the leader");
            let next = "portolan job run backup, or the same command at the leader. portolan status names it, or says \
                        why there is none, such as an unavailable database";
            return Err(refused.next(next));
        }
        if let Some(to) = location_of(&self.file, self.keep.is_some())? {
            return self.run_incremental(session, &locations, &to, &source, &node);
        }
        let stream = self.stream()?;
        if stream.is_none() && self.file.exists() {
            session.terminal.confirm(&format!("Replace {}?", self.file.display()), session.global.yes)?;
        }
        session.terminal.progress(&format!("backing up {}", data.display()));
        let mut take = |out: &mut dyn Write| backup::take(&source, host.clock.now(), out, &mut progress(session));
        let report = match &stream {
            Some(stream) => take(&mut BufWriter::new(stream)),
            // Keep a symlink and replace its target.
            None => {
                let path = fs::canonicalize(&self.file).unwrap_or_else(|_| self.file.clone());
                replace_file(&path, |source| BackupError::File { path: path.clone(), source }, take)
            }
        };
        report_outcome(&node, report.as_ref());
        let report = report?;
        let text = summary(&report) + "It holds keys and private images: keep it as safe as the node.\n";
        match stream {
            Some(_) => text.lines().for_each(|line| session.terminal.progress(line)),
            None => session.terminal.answer(&text, &report)?,
        }
        Ok(warn_of_gaps(session, &report))
    }

    /// Opens stdout, a pipe or a device for writing; `None` for a regular file, which is replaced instead.
    fn stream(&self) -> Result<Option<File>, Failure> {
        let opened = if self.file == Path::new("-") || self.file == Path::new("/dev/stdout") {
            io::stdout().as_fd().try_clone_to_owned().map(File::from)
        } else if fs::metadata(&self.file).is_ok_and(|found| !found.is_file()) {
            OpenOptions::new().write(true).open(&self.file)
        } else {
            return Ok(None);
        };
        let stream = opened.map_err(|source| BackupError::File { path: self.file.clone(), source })?;
        if stream.is_terminal() {
            let refused = Failure::new(Code::Usage, "a back-up is not written to a terminal");
            return Err(refused.next("a file name, a pipe, or docker and kubectl without -t"));
        }
        Ok(Some(stream))
    }
}

/// A follower passes the request on to the leader, and its own snapshots stay old.
fn snapshot_at(node: &Connection) -> Result<(), String> {
    let was_follower = is_follower(node);
    node.post::<Received<SnapshotReport>>("/api/v2.0/mesh/node/snapshot", LONG).map_err(|failure| failure.cause)?;
    if was_follower || is_follower(node) { Err("it no longer leads its site".into()) } else { Ok(()) }
}

fn is_follower(node: &Connection) -> bool {
    let answer = node.run(node.exchange(http::Request::get("/readyz"), Default::default(), SHORT));
    answer.is_ok_and(|answer| answer.headers().get("portolan-role").is_some_and(|role| role == "follower"))
}

fn report_outcome(node: &Connection, report: Result<&BackupReport, &BackupError>) {
    let error = match report {
        Ok(report) => (!report.contents.damaged.is_empty()).then(|| "it lacks damaged blobs".to_owned()),
        Err(error) => Some(error.to_string()),
    };
    // For monitoring only: the node may be stopped, or of an earlier version.
    drop(node.send("/api/v2.0/mesh/node/backup-outcome", &serde_json::json!({ "error": error })));
}

/// Writes a file that only its owner can read, and gives it its name when it is complete and durable.
pub(super) fn replace_file<T, E>(
    path: &Path,
    failed: impl Fn(io::Error) -> E + Copy,
    write: impl FnOnce(&mut dyn Write) -> Result<T, E>,
) -> Result<T, E> {
    let part = path.with_added_extension("part");
    // An unlocked partial file is left over from an interrupted command.
    if let Ok(earlier) = File::open(&part) {
        if matches!(earlier.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            return Err(failed(io::Error::other("another command is writing this file")));
        }
        fs::remove_file(&part).map_err(failed)?;
    }
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&part).map_err(failed)?;
    // Some network file systems have no locks, but can still hold a backup.
    drop(file.try_lock());
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let written = write(&mut BufWriter::new(&file)).and_then(|report| {
        file.sync_all().and_then(|()| fs::rename(&part, path)).map_err(failed)?;
        File::open(folder).and_then(|folder| folder.sync_all()).map_err(failed)?;
        Ok(report)
    });
    written.inspect_err(|_| drop(fs::remove_file(&part)))
}

impl Restore {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        session.local_only()?;
        if let Some(from) = location_of(&self.file, self.list || self.number.is_some() || self.key_file.is_some())? {
            return self.run_incremental(session, &from);
        }
        let mut input: Box<dyn Read> = if self.file == Path::new("-") {
            Box::new(io::stdin().lock())
        } else {
            Box::new(BufReader::new(File::open(&self.file).map_err(|error| unreadable(&self.file, &error))?))
        };
        let (report, done) = if self.check {
            (backup::check(&mut input, &mut progress(session))?, "Every byte matches its checksum.\n".to_owned())
        } else {
            let (host, data) = (session.host, target(session)?);
            let report = backup::restore(&*host.file_system, &data, &mut input, &mut progress(session))?;
            hand_to_owner(&data).map_err(|source| BackupError::File { path: data.clone(), source })?;
            (report, format!("Restored to {}; every byte matches its checksum.\n{SAME_SITE}", data.display()))
        };
        session.terminal.answer(&(summary(&report) + &done), &report)?;
        Ok(warn_of_gaps(session, &report))
    }
}

/// The directory to restore into. The default would be a folder that no service reads.
fn target(session: &Session<'_>) -> Result<PathBuf, Failure> {
    let loaded = session.configuration_of(crate::DATA_KEYS)?;
    if matches!(loaded.origins.get("storage.data"), None | Some(ConfigOrigin::Default)) {
        let refused = Failure::new(Code::Usage, "a restore needs the directory to restore into");
        return Err(refused.next("the same command with --data DIR; the service uses /var/lib/portolan"));
    }
    Ok(loaded.config.storage.data)
}

/// When root restores into a folder of the user that the node runs as, the new files become that user's.
fn hand_to_owner(folder: &Path) -> io::Result<()> {
    let owner = fs::metadata(folder)?;
    if !rustix::process::geteuid().is_root() || owner.uid() == 0 {
        return Ok(());
    }
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if !OF_THE_DISK.iter().any(|name| entry.file_name() == *name) {
            lchown(entry.path(), Some(owner.uid()), Some(owner.gid()))?;
            if entry.file_type()?.is_dir() {
                hand_to_owner(&entry.path())?;
            }
        }
    }
    Ok(())
}

fn progress(session: &mut Session<'_>) -> impl FnMut(u64) {
    let mut told = session.host.clock.monotonic();
    move |done| {
        let now = session.host.clock.monotonic();
        if now >= told + PROGRESS_EVERY {
            told = now;
            session.terminal.progress(&format!("{} so far", bytes(done)));
        }
    }
}

fn summary(BackupReport { header, contents }: &BackupReport) -> String {
    let lacking = match contents.incomplete_images {
        0 => String::new(),
        images => format!(
            "It lists {} whose layers this site did not have, counting each platform and signature. Only other sites \
             can serve them.\n",
            count(images, "image", "images")
        ),
    };
    format!(
        "Back-up of {}: metadata, audit log and {} ({}).\n{lacking}\
         Portolan {} and later can restore it; {} and later can serve the restored data.\n",
        moment(header.taken),
        count(contents.blobs, "blob", "blobs"),
        bytes(contents.blob_bytes),
        super::plain::line(&header.restored_by),
        super::plain::line(&header.served_by),
    )
}

fn warn_of_gaps(session: &mut Session<'_>, report: &BackupReport) -> Exit {
    if !report.contents.has_node_key {
        session
            .terminal
            .warn("the node's key is not in the back-up: a restored node needs the file of storage.key too");
    }
    warn_of_damage(session, report, "at the node", "Run `portolan scrub`, then push those images again")
}

fn warn_of_damage(session: &mut Session<'_>, report: &BackupReport, place: &str, advice: &str) -> Exit {
    let damaged = &report.contents.damaged;
    for digest in damaged.iter().take(NAMED) {
        session.terminal.warn(&format!("{digest} was missing or damaged {place}"));
    }
    if damaged.is_empty() {
        return Exit::Ok;
    }
    session
        .terminal
        .warn(&format!("the back-up lacks {} of the node's blobs; everything else is intact. {advice}", damaged.len()));
    Exit::VerificationFailed
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let (code, next) = match &error {
            BackupError::File { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
                (Code::Denied, "the same command with sudo")
            }
            BackupError::File { .. }
            | BackupError::Output(_)
            | BackupError::Meta(_)
            | BackupError::TooNew(_)
            | BackupError::Stopped => {
                return Self::new(Code::Backup, error.to_string());
            }
            BackupError::NoNode(_) => (Code::NotFound, "--data DIR with the node's data directory"),
            BackupError::NoSnapshot(_) | BackupError::TooManyChanges(_) => {
                (Code::Backup, "the same command again, or with the node stopped")
            }
            BackupError::Bucket(..) => {
                (Code::Backup, "check the bucket, and this command's variables, such as AWS_ACCESS_KEY_ID")
            }
            BackupError::NoBucket => (Code::Usage, "the same command with the node's --config and variables"),
            BackupError::BucketNotEmpty(_) => (Code::Conflict, "storage.bucket with a new prefix"),
            BackupError::Foreign(..) => {
                (Code::Conflict, "a folder or prefix that is this site's alone, and this site's key")
            }
            BackupError::NoBackup(_) => (Code::NotFound, "check the location; --list shows its back-ups"),
            BackupError::Busy(_) => (Code::Conflict, "the same command later"),
            BackupError::Joining => (Code::Conflict, "portolan mesh migration"),
            BackupError::TooMuchDamage(_) => (Code::Backup, "portolan scrub"),
            BackupError::NotABackup => {
                (Code::BadBackup, "for a compressed back-up: gzip -dc FILE | portolan restore -")
            }
            BackupError::Damaged(_) => (Code::BadBackup, "another copy of the back-up"),
            BackupError::NotEmpty(_) => {
                (Code::Conflict, "--data with an empty directory, or stop the node and move this directory aside")
            }
        };
        Self::new(code, error.to_string()).next(next)
    }
}
