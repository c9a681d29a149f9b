//! Writes other programs' files, keeping a backup of the original beside each. Those files are the only state.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// The suffix of the backup of an original file.
const BEFORE: &str = "before-portolan";
/// The suffix of a copy of what was written, used to detect later edits.
const OURS: &str = "portolan";
/// The suffix of that copy during a change, so that an interrupted change is not taken for an edit.
const NEXT: &str = "portolan-next";

/// The modes of new files and folders, whatever the umask. A user who can't read one pulls nothing at all.
const FILE_MODE: u32 = 0o644;
const FOLDER_MODE: u32 = 0o755;

/// A file to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Written {
    pub(super) path: PathBuf,
    pub(super) text: String,
}

fn beside(path: &Path, end: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{end}"));
    name.into()
}

/// Whether a file has the content of its copy with this suffix.
fn equals(path: &Path, end: &str) -> bool {
    fs::read(path).is_ok_and(|now| fs::read(beside(path, end)).is_ok_and(|copy| copy == now))
}

/// Whether a file is unchanged since we wrote it.
pub(super) fn is_ours(path: &Path) -> bool {
    equals(path, OURS) || equals(path, NEXT)
}

/// Whether somebody changed a file after we wrote it, other than by restoring the original.
pub(super) fn is_edited(path: &Path) -> bool {
    was_written(path) && path.exists() && !is_ours(path) && !equals(path, BEFORE)
}

/// Whether a file was written here, even if somebody changed it since.
pub(super) fn was_written(path: &Path) -> bool {
    beside(path, OURS).exists()
}

/// Returns a file's content without our changes, as the base to add to.
///
/// # Errors
/// The file exists but can't be read.
pub(super) fn standing_without_ours(path: &Path) -> io::Result<Option<String>> {
    let before = beside(path, BEFORE);
    match base::config::text::read(if is_ours(path) || !path.exists() { &before } else { path }, super::MAX_SETTINGS) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Replaces a file. Keeps the original beside it, and a copy of the new content to detect later edits.
///
/// # Errors
/// Any I/O error.
pub(super) fn put(file: &Written) -> io::Result<()> {
    let Written { path, text } = file;
    settle(path)?;
    if is_ours(path) && fs::read(path).is_ok_and(|now| now == text.as_bytes()) {
        return Ok(());
    }
    if let Some(directory) = path.parent() {
        create_folders(directory)?;
    }
    let had = fs::metadata(path).or_else(|_| fs::metadata(beside(path, BEFORE))).ok().map(|about| about.permissions());
    if path.exists() && !is_ours(path) {
        fs::copy(path, beside(path, BEFORE))?;
        fs::File::open(beside(path, BEFORE))?.sync_all()?;
    }
    write(&beside(path, NEXT), text, had.as_ref())?;
    let part = beside(path, "part");
    write(&part, text, had.as_ref())?;
    fs::rename(&part, path)?;
    settle(path)
}

fn create_folders(path: &Path) -> io::Result<()> {
    let missing =
        Vec::from_iter(path.ancestors().take_while(|folder| !folder.as_os_str().is_empty() && !folder.exists()));
    fs::create_dir_all(path)?;
    missing.into_iter().try_for_each(|folder| fs::set_permissions(folder, Permissions::from_mode(FOLDER_MODE)))
}

/// Completes a change whose file is in place.
fn settle(path: &Path) -> io::Result<()> {
    if equals(path, NEXT) { fs::rename(beside(path, NEXT), beside(path, OURS)) } else { Ok(()) }
}

/// Writes the file with permissions no wider than the old file's (`had`): it may contain passwords.
fn write(path: &Path, text: &str, had: Option<&Permissions>) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.set_permissions(had.cloned().unwrap_or_else(|| Permissions::from_mode(FILE_MODE)))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// Restores the original. Returns whether we had written the file.
///
/// # Errors
/// An I/O error, or the file was edited since.
pub(super) fn take_back(path: &Path) -> io::Result<bool> {
    let (before, ours) = (beside(path, BEFORE), beside(path, OURS));
    settle(path)?;
    if !was_written(path) {
        return Ok(false);
    }
    if is_edited(path) {
        let why = format!("the file was edited after setup; the original is in {}", before.display());
        return Err(io::Error::other(why));
    }
    if before.exists() {
        fs::rename(&before, path)?;
    } else if path.exists() {
        fs::remove_file(path)?;
        // An empty directory of ours has to go: podman reads only the first directory that it finds for a host.
        if path.ancestors().nth(2).is_some_and(|above| above.ends_with("certs.d")) {
            fs::remove_file(&ours)?;
            drop(path.parent().map(fs::remove_dir));
            return Ok(true);
        }
    }
    fs::remove_file(&ours)?;
    Ok(true)
}
