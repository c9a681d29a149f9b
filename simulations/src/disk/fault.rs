//! The operation log of a disk, and the faults injected into it.
//!
//! The disk owns both lists. A crash or a kill resets them.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Linux error numbers, so that a caller that looks at the number sees what it would see in production.
const EIO: i32 = 5;
const ENOSPC: i32 = 28;

/// A call that changes the disk's content or its durability.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OpKind {
    /// A file was created.
    Create,
    /// A directory was created.
    CreateDir,
    /// Bytes were written.
    Write,
    /// A file was truncated or extended.
    SetLen,
    /// Blocks were reserved.
    Allocate,
    /// A file was synced.
    Sync,
    /// A directory was synced.
    SyncDir,
    /// A file was renamed, with or without replacing the target.
    Rename,
    /// A file was removed.
    Remove,
}

/// The result of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It succeeded.
    Done,
    /// It returned an error.
    Failed,
}

/// One line of the operation log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    /// The kind of operation.
    pub kind: OpKind,
    /// The path, for an open file the one it was opened by.
    pub path: Arc<Path>,
    /// The new name, for a rename.
    pub to: Option<PathBuf>,
    /// First byte and number of bytes, for a write; zero and the length for the others that have one.
    pub range: (u64, u64),
    /// The result.
    pub outcome: Outcome,
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.kind, self.path.display())?;
        if let Some(to) = &self.to {
            write!(f, " -> {}", to.display())?;
        }
        if self.range != (0, 0) {
            write!(f, " [{}+{}]", self.range.0, self.range.1)?;
        }
        if self.outcome == Outcome::Failed {
            f.write_str(" FAILED")?;
        }
        Ok(())
    }
}

/// The kind of an injected fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// `EIO`. A failed sync leaves the pages clean: the next sync reports success and persists none of them.
    Io,
    /// `ENOSPC`.
    NoSpace,
    /// A write stops half way with `EIO`; any other operation fails as with [`Fault::Io`].
    ShortWrite,
}

impl Fault {
    pub(super) fn error(self) -> io::Error {
        match self {
            Self::Io | Self::ShortWrite => io::Error::from_raw_os_error(EIO),
            Self::NoSpace => no_space(),
        }
    }
}

pub(super) fn no_space() -> io::Error {
    io::Error::from_raw_os_error(ENOSPC)
}

/// A fault that waits for its operation.
#[derive(Clone, Copy, Debug)]
pub struct Injection {
    /// The kind of operation to count. `None` counts all.
    pub kind: Option<OpKind>,
    /// The number of the operation that fails. 1 is the next.
    pub nth: u64,
    /// The fault to inject.
    pub fault: Fault,
}

impl Injection {
    /// Counts an operation, and returns the fault if it is due.
    pub(super) fn strike(&mut self, kind: OpKind) -> Option<Fault> {
        if self.nth == 0 || self.kind.is_some_and(|wanted| wanted != kind) {
            return None;
        }
        self.nth -= 1;
        (self.nth == 0).then_some(self.fault)
    }
}
