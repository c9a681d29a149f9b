//! Checks of the data directory before anything is opened in it. It is created if absent, and used only if it is a
//! node's or empty. A node never changes the mode or owner of an existing directory.

use std::os::unix::fs::{DirBuilderExt, MetadataExt};

use storage::layout::{self, OF_THE_DISK, UNFINISHED_RESTORE};

use super::opened_storage::list;
use super::*;

/// Rejects a directory with foreign files. A directory with metadata is a node's, whatever else it holds.
///
/// # Errors
/// [`ServeError::Foreign`], [`ServeError::Data`] if the path is not a directory.
pub(super) fn recognise(fs: &dyn FileSystem, data: &Path) -> Result<(), ServeError> {
    let shown = || data.display().to_string();
    let entries = list(fs, data).map_err(|error| {
        let is_file = error.kind() == io::ErrorKind::NotADirectory;
        let error = if is_file { io::Error::new(error.kind(), "it is a file, not a directory") } else { error };
        ServeError::Data(shown(), error)
    })?;
    if entries.iter().any(|entry| entry.name.starts_with(METADATA)) {
        return Ok(());
    }
    if entries.iter().any(|entry| entry.name == UNFINISHED_RESTORE) {
        return Err(ServeError::UnfinishedRestore(shown()));
    }
    let is_ours = |name: &str| layout::entry(name).is_some();
    let foreign = entries.iter().find(|entry| !is_ours(&entry.name) && !OF_THE_DISK.contains(&entry.name.as_str()));
    foreign.map_or(Ok(()), |entry| Err(ServeError::Foreign(shown(), entry.name.clone())))
}

/// Creates the directory, accessible only to the node's user, unless it exists.
///
/// # Errors
/// As [`recognise`].
pub(super) fn make(fs: &dyn FileSystem, data: &Path) -> Result<(), ServeError> {
    recognise(fs, data)?;
    let unusable = |error: io::Error| ServeError::Data(data.display().to_string(), error);
    if let Some(parent) = data.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        std::fs::create_dir_all(parent).map_err(unusable)?;
    }
    match std::fs::DirBuilder::new().mode(0o700).create(data) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(unusable(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The name of the directory as it is mounted since this boot. No copy of it has the same.
pub(super) fn instance(data: &Path) -> String {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_else(|_| host_name());
    format!("{boot} {:?}", std::fs::metadata(data).map(|found| (found.dev(), found.ino())).ok())
}

/// Warns if other users can enter the directory. Its content is accessible only to the node's user in any case.
pub(super) fn warn_if_open(data: &Path) {
    let mode = std::fs::metadata(data).map_or(0, |found| found.mode() & 0o777);
    if mode & 0o077 != 0 {
        let (data, mode) = (data.display(), format!("{mode:o}"));
        tracing::warn!(%data, mode, "other users can enter the data directory: restrict it with chmod 700");
    }
}

#[cfg(test)]
mod tests {

    use std::os::unix::fs::PermissionsExt;

    use base::os::scratch::Scratch;

    use super::*;

    fn mode(path: &Path) -> u32 {
        std::fs::metadata(path).unwrap().mode() & 0o7777
    }

    #[test]
    fn a_directory_is_made_private_and_one_that_was_there_keeps_its_mode() {
        let dir = Scratch::new();
        let data = dir.path("a").join("b");
        make(&RealDisk, &data).unwrap();
        assert_eq!(mode(&data), 0o700);
        std::fs::set_permissions(&data, std::fs::Permissions::from_mode(0o1777)).unwrap();
        make(&RealDisk, &data).unwrap();
        assert_eq!(mode(&data), 0o1777);
    }

    #[test]
    fn what_others_put_there_is_theirs() {
        let cases: [(&[&str], bool); 8] = [
            (&[], true),
            (&["lost+found"], true),
            (&["lock", "run", "identity", "portolan.sock"], true),
            (&["meta.redb", "notes.txt"], true),
            (&["meta.redb.before-1", "blobs"], true),
            (&["letter.odt"], false),
            (&["lock", "letter.odt"], false),
            (&["oci-layout", "index.json", "blobs"], false),
        ];
        for (names, is_taken) in cases {
            let dir = Scratch::new();
            names.iter().for_each(|name| std::fs::write(dir.path(name), "x").unwrap());
            assert_eq!(make(&RealDisk, dir.root()).is_ok(), is_taken, "{names:?}");
        }
        let dir = Scratch::new();
        std::fs::write(dir.path("a.toml"), "x").unwrap();
        let refused = make(&RealDisk, &dir.path("a.toml")).unwrap_err().to_string();
        assert!(refused.ends_with("it is a file, not a directory"), "{refused}");
    }
}
