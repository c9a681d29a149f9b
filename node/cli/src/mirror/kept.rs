//! Files of others that are written here, with what was there before kept beside them. No state but those files.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// What is behind the name of a file that was there before.
const BEFORE: &str = "before-portolan";
/// And behind that of a copy of what was written, to know it again.
const OURS: &str = "portolan";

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

/// Whether nobody changed a file since it was written here.
fn is_ours(path: &Path) -> bool {
    fs::read(path).ok().is_some_and(|now| fs::read(beside(path, OURS)).is_ok_and(|ours| ours == now))
}

/// Whether a file was written here, even if somebody changed it since.
pub(super) fn was_written(path: &Path) -> bool {
    beside(path, OURS).exists()
}

/// What a file says without what was written here: that is what has to be added to.
///
/// # Errors
/// It is there and can't be read.
pub(super) fn standing_without_ours(path: &Path) -> io::Result<Option<String>> {
    let before = beside(path, BEFORE);
    match fs::read_to_string(if is_ours(path) { &before } else { path }) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes a file whole. What was there before our first is kept beside it, and so is what we wrote, to know it again.
///
/// # Errors
/// The disk's.
pub(super) fn put(file: &Written) -> io::Result<()> {
    let Written { path, text } = file;
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    let had = fs::metadata(path).ok().map(|about| about.permissions());
    if had.is_some() && !is_ours(path) {
        fs::copy(path, beside(path, BEFORE))?;
    }
    write(&beside(path, OURS), text, had.as_ref())?;
    let part = beside(path, "part");
    write(&part, text, had.as_ref())?;
    fs::rename(&part, path)
}

/// Writes the file with permissions no wider than the old file's (`had`): it may contain passwords.
fn write(path: &Path, text: &str, had: Option<&Permissions>) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true);
    if had.is_some() {
        options.mode(0o600);
    }
    let mut file = options.open(path)?;
    if let Some(had) = had {
        file.set_permissions(had.clone())?;
    }
    file.write_all(text.as_bytes())
}

/// Puts back what was there; whether there was anything of ours.
///
/// # Errors
/// The disk's, or somebody changed it since.
pub(super) fn take_back(path: &Path) -> io::Result<bool> {
    let (before, ours) = (beside(path, BEFORE), beside(path, OURS));
    let Ok(written) = fs::read(&ours) else { return Ok(false) };
    match fs::read(path) {
        Ok(now) if now != written => {
            let why = format!("the file was edited after setup; the original is in {}", before.display());
            return Err(io::Error::other(why));
        }
        Ok(_) | Err(_) => {}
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
