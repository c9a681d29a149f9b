//! The operator's socket in the data directory. Anyone who can connect to it is an administrator, so it gets its name
//! there only after its mode is set.

use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use base::os::SocketPath;
use tokio::net::UnixListener;

/// Mode of a directory only its owner can enter.
const PRIVATE: u32 = 0o700;

/// Binds the socket `path`. The holder of the directory's lock may replace one that a killed process left behind.
///
/// A socket's mode comes from the umask, which all threads share. So it is created in a private directory, gets its
/// mode there, and is then moved.
pub(crate) fn bind(path: &Path) -> io::Result<UnixListener> {
    let run = path.parent().map_or_else(|| PathBuf::from("run"), |dir| dir.join("run"));
    match std::fs::DirBuilder::new().mode(PRIVATE).create(&run) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        Ok(()) | Err(_) => {}
    }
    // Only its owner may change the mode, and the volume may come from a pod with another user.
    if std::fs::set_permissions(&run, std::fs::Permissions::from_mode(PRIVATE)).is_err() {
        std::fs::remove_dir_all(&run)?;
        std::fs::DirBuilder::new().mode(PRIVATE).create(&run)?;
    }
    let made = run.join("s");
    match std::fs::remove_file(&made) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let listener = UnixListener::bind(SocketPath::of(&made)?.path())?;
    std::fs::set_permissions(&made, std::fs::Permissions::from_mode(0o600))?;
    std::fs::rename(&made, path)?;
    Ok(listener)
}

#[cfg(test)]
mod tests {

    use std::os::unix::fs::MetadataExt;

    use base::os::scratch::Scratch;

    use super::*;

    fn mode(path: &Path) -> u32 {
        std::fs::metadata(path).unwrap().mode() & 0o777
    }

    #[tokio::test]
    async fn a_socket_is_private_from_its_first_moment_and_replaces_a_dead_one() {
        let dir = Scratch::new();
        let path = dir.path("portolan.sock");
        for _ in 0..2 {
            drop(bind(&path).unwrap());
            assert_eq!((mode(&path), mode(&dir.path("run"))), (0o600, 0o700));
            assert!(!dir.path("run").join("s").exists(), "it moved");
        }
        let listener = bind(&path).unwrap();
        assert!(tokio::net::UnixStream::connect(&path).await.is_ok());
        drop(listener);
    }

    #[tokio::test]
    async fn a_data_directory_may_have_a_path_of_any_length() {
        let dir = Scratch::new();
        for length in (1..=120).chain([255]) {
            let folder = dir.path(&"d".repeat(length));
            std::fs::create_dir(&folder).unwrap();
            let path = folder.join("portolan.sock");
            let _listener = bind(&path).unwrap();
            tokio::net::UnixStream::connect(SocketPath::of(&path).unwrap().path()).await.unwrap();
        }
    }
}
