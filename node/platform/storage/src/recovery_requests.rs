//! The requests of `portolan recover` to the node on its machine. They are files, because a node that has lost its
//! database answers no call by itself.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::io::{Access, FileSystem};
use serde::{Deserialize, Serialize};

use crate::state_file::StateFile;

/// A request. It counts only while the command that made it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryRequest {
    /// List the changes that only the node has, and those that only the database has.
    Compare,
    /// Replace the database's state by the node's.
    KeepNode,
    /// Replace the node's state by the database's.
    KeepDatabase,
    /// Go on although the bucket has seen newer metadata.
    OverruleBucket,
}

/// The node's side and the database's, or the error. `None`: the database has all of the node's writes.
pub type Comparison = Result<Option<[ComparedSide; 2]>, String>;

/// The changes that only one side has.
#[derive(Debug, Serialize, Deserialize)]
pub struct ComparedSide {
    /// Its last entry of the log.
    pub entry: u64,
    /// The number of changes.
    pub total: u64,
    /// The newest of them, oldest first.
    pub changes: Vec<ComparedChange>,
}

/// One record.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ComparedChange {
    /// Its time.
    pub at: protocol::Timestamp,
    /// The account that made it.
    pub actor: String,
    /// Its kind and subject.
    pub change: String,
}

/// The requests in one data directory.
#[derive(Clone, Debug)]
pub struct RecoveryRequests {
    fs: Arc<dyn FileSystem>,
    data: PathBuf,
}

impl RecoveryRequests {
    /// The requests in `data`.
    #[must_use]
    pub fn at(fs: &Arc<dyn FileSystem>, data: &Path) -> Self {
        Self { fs: Arc::clone(fs), data: data.to_owned() }
    }

    /// The file that the command locks to make a request.
    #[must_use]
    pub fn path(&self, request: RecoveryRequest) -> PathBuf {
        self.data.join(format!("meta.{request:?}").to_lowercase())
    }

    /// Whether a command is waiting for this.
    #[must_use]
    pub fn is_open(&self, request: RecoveryRequest) -> bool {
        let path = self.path(request);
        self.fs.open(&path, Access::Read).is_ok()
            && self.fs.lock(&path).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Tells the command that its request was carried out.
    pub fn close(&self, request: RecoveryRequest) {
        drop(self.fs.remove_file(&self.path(request)));
    }

    /// Stores the node's answer to [`RecoveryRequest::Compare`].
    pub fn answer(&self, comparison: &Comparison) -> io::Result<()> {
        self.file().write(&serde_json::to_vec(comparison)?)
    }

    /// Reads that answer.
    pub fn comparison(&self) -> io::Result<Comparison> {
        Ok(serde_json::from_slice(&self.file().read()?.unwrap_or_default())?)
    }

    fn file(&self) -> StateFile {
        StateFile::at(Arc::clone(&self.fs), &self.data, "meta.comparison")
    }
}
