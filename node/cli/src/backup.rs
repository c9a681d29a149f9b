//! `portolan backup` and `portolan restore`.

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

use super::Session;
use super::connection::{Connection, LONG, unreadable};
use super::discovery::Place;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{bytes, count, moment};

/// Time between two lines of progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// The number of damaged blobs listed in text output; `--output json` has all.
const NAMED: usize = 10;

/// Write a back-up.
#[derive(Debug, Args)]
pub(super) struct Backup {
    /// The file to write, or - for stdout. An existing file is replaced once the new one is complete.
    file: PathBuf,
}

/// Restore a back-up.
#[derive(Debug, Args)]
pub(super) struct Restore {
    /// The back-up, or - for stdin.
    file: PathBuf,
    /// Only verify the back-up, and show its contents and the versions that can read it.
    #[arg(long)]
    check: bool,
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
        let snapshot = || {
            let taken = node.post::<Received<SnapshotReport>>("/api/v2.0/mesh/node/snapshot", LONG);
            taken.map(drop).map_err(|failure| failure.cause)
        };
        let source = BackupSource { fs: &*host.file_system, data: &data, snapshot: &snapshot };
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
        let error = match &report {
            Ok(report) => (!report.contents.damaged.is_empty()).then(|| "it lacks damaged blobs".to_owned()),
            Err(error) => Some(error.to_string()),
        };
        // For monitoring only: the node may be stopped, or of an earlier version.
        drop(node.send("/api/v2.0/mesh/node/backup-outcome", &serde_json::json!({ "error": error })));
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
            let done = format!(
                "Restored to {}; every byte matches its checksum.\n\
                 This is the same site as the original: run only one of the two.\n",
                data.display()
            );
            (report, done)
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
    format!(
        "Back-up of {}: metadata, audit log and {} ({}).\n\
         Portolan {} and later can restore it; {} and later can serve the restored data.\n",
        moment(header.taken),
        count(contents.blobs, "blob", "blobs"),
        bytes(contents.blob_bytes),
        super::plain::line(&header.restored_by),
        super::plain::line(&header.served_by),
    )
}

fn warn_of_gaps(session: &mut Session<'_>, report: &BackupReport) -> Exit {
    let damaged = &report.contents.damaged;
    if !report.contents.has_node_key {
        session
            .terminal
            .warn("the node's key is not in the back-up: a restored node needs the file of storage.key too");
    }
    for digest in damaged.iter().take(NAMED) {
        session.terminal.warn(&format!("{digest} was missing or damaged at the node"));
    }
    if damaged.is_empty() {
        return Exit::Ok;
    }
    let advice = "everything else is intact. Run `portolan scrub`, then push those images again";
    session.terminal.warn(&format!("the back-up lacks {} of the node's blobs; {advice}", damaged.len()));
    Exit::VerificationFailed
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let (code, next) = match &error {
            BackupError::File { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
                (Code::Denied, "the same command with sudo")
            }
            BackupError::File { .. } | BackupError::Output(_) | BackupError::Meta(_) | BackupError::TooNew(_) => {
                return Self::new(Code::Backup, error.to_string());
            }
            BackupError::NoNode(_) => (Code::NotFound, "--data DIR with the node's data directory"),
            BackupError::NoSnapshot(_) | BackupError::TooManyChanges(_) => {
                (Code::Backup, "the same command again, or with the node stopped")
            }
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
