//! The small files that every node of a site needs. The leader stores them sealed among the metadata's local values,
//! and followers write them from there. The site's key and the mesh's root key are never among them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use protocol::io::{Access, FileSystem};
use storage::local_table;
use storage::meta::MetaStore;
use storage::secrets::SecretWrite;
use tokio::runtime::Handle;

use crate::{ClusterError, Node};

/// The shared files, by their paths in the data directory.
const SHARED: [&str; 5] = ["identity/mesh", "identity/ca", "identity/acme", "identity/seeds", "logins"];

/// Size limit of a file.
const MAX_LEN: u64 = 16 << 20;

/// A shared file that differs from its stored copy.
struct Difference {
    name: &'static str,
    on_disk: Option<Vec<u8>>,
    stored: Option<Vec<u8>>,
}

// Each is sealed to the name of its row.
local_table!(FILES: Vec<u8> = "site-file.", RAW, Fail);

pub(crate) fn read(fs: &dyn FileSystem, path: &Path) -> io::Result<Option<Vec<u8>>> {
    if fs.file_len(path)?.is_none() {
        return Ok(None);
    }
    let file = fs.open(path, Access::Read)?;
    let len = Some(file.len()?).filter(|len| *len <= MAX_LEN).ok_or(io::ErrorKind::FileTooLarge)?;
    let mut bytes = vec![0; len as usize];
    file.read_full_at(&mut bytes, 0)?;
    Ok(Some(bytes))
}

pub(crate) fn replace(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let (dir, part) = (path.parent().ok_or(io::ErrorKind::InvalidInput)?, path.with_extension("shared.part"));
    fs.create_dir_all(dir)?;
    let file = fs.open(&part, Access::Create)?;
    file.set_len(0)?;
    file.write_all_at(bytes, 0)?;
    file.sync()?;
    fs.rename(&part, path)?;
    fs.sync_dir(dir)
}

impl Node {
    fn differences(&self, meta: &MetaStore) -> Result<Vec<Difference>, ClusterError> {
        let mut all = Vec::new();
        for name in SHARED {
            let sealed = FILES.get(meta, name)?;
            let stored = sealed.and_then(|sealed| self.sealer.open(&FILES.name(name), &sealed));
            let on_disk = read(&*self.files.fs, &self.files.data.join(name))?;
            if on_disk != stored {
                all.push(Difference { name, on_disk, stored });
            }
        }
        Ok(all)
    }

    /// The writes that make the stored copies equal to this node's files. Blocks.
    pub(crate) fn changed_files(&self, meta: &MetaStore) -> Result<Vec<SecretWrite>, ClusterError> {
        let mut writes = Vec::new();
        for Difference { name, on_disk, .. } in self.differences(meta)? {
            writes.push((FILES.name(name), on_disk.map(|bytes| self.seal(&FILES.name(name), &bytes)).transpose()?));
        }
        Ok(writes)
    }

    /// Stores the leader's files, or updates a follower's.
    pub(crate) async fn sync_files(self: &Arc<Self>, meta: &MetaStore) -> Result<(), ClusterError> {
        self.blocking("share the site's files", meta, |node, meta| {
            let _turn = node.files_turn.lock();
            let state = *meta.replica_state().borrow();
            if state.term.is_none() {
                return if state.position.is_some() { node.restore_files(meta) } else { Ok(()) };
            }
            let mut writes = node.changed_files(meta)?;
            // A file that the leader has lost stays with the others.
            writes.retain(|(_, sealed)| sealed.is_some());
            if !writes.is_empty() {
                Handle::current().block_on(meta.put_locals(writes))?;
            }
            Ok(())
        })
        .await
    }

    fn restore_files(&self, meta: &MetaStore) -> Result<(), ClusterError> {
        for Difference { name, stored, .. } in self.differences(meta)? {
            let Some(bytes) = stored else { continue };
            replace(&*self.files.fs, &self.files.data.join(name), &bytes)?;
            if let Some(membership) = self.files.membership().map_err(io::Error::other)? {
                meta.adopt(membership);
            }
            self.files_changed.send_modify(|changes| *changes += 1);
        }
        Ok(())
    }
}
