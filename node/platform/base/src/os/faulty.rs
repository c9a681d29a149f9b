//! A disk for tests: the real one, with call counters and fault injection.
#![allow(missing_docs, clippy::unwrap_used, clippy::new_without_default, reason = "for tests only")]

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar};

use protocol::io::Space;

use super::RealDisk;
pub use super::intercepted::Call;
use super::intercepted::{Intercepted, Interceptor};
use crate::cost::Mutex;

#[derive(Debug)]
struct Fault {
    call: Call,
    // Part of the path the call is about.
    about: String,
    // Calls that still succeed.
    after: u64,
    kind: io::ErrorKind,
}

#[derive(Debug, Default)]
pub struct State {
    faults: Mutex<Vec<Fault>>,
    syncs: AtomicU64,
    dir_syncs: AtomicU64,
    // Whether a write that fails leaves half its bytes.
    torn: AtomicBool,
    space: Mutex<Option<Space>>,
    size: Mutex<Option<(u64, PathBuf)>>,
    // While true, directory syncs wait.
    gate: Mutex<bool>,
    opened: Condvar,
}

/// The real disk, failing on demand. Clones share their faults.
pub type Faulty = Intercepted<Arc<State>>;

impl Default for Faulty {
    fn default() -> Self {
        Self(Arc::default(), Arc::new(RealDisk))
    }
}

impl Faulty {
    /// Makes every such call on a path that contains `about` fail with `kind`, after `after` successful ones.
    pub fn fail(&self, call: Call, about: &str, after: u64, kind: io::ErrorKind) {
        self.0.faults.lock().push(Fault { call, about: about.into(), after, kind });
    }

    /// From now on a write that fails leaves half its bytes.
    pub fn tear(&self, torn: bool) {
        self.0.torn.store(torn, Ordering::SeqCst);
    }

    pub fn heal(&self) {
        self.0.faults.lock().clear();
    }

    pub fn syncs(&self) -> u64 {
        self.0.syncs.load(Ordering::SeqCst)
    }

    pub fn dir_syncs(&self) -> u64 {
        self.0.dir_syncs.load(Ordering::SeqCst)
    }

    pub fn set_space(&self, space: Option<Space>) {
        *self.0.space.lock() = space;
    }

    /// From now on the disk has this size, and holds what is in a folder.
    pub fn set_size(&self, total: u64, folder: PathBuf) {
        *self.0.size.lock() = Some((total, folder));
    }

    pub fn hold_dir_syncs(&self, hold: bool) {
        *self.0.gate.lock() = hold;
        self.0.opened.notify_all();
    }
}

impl Interceptor for Arc<State> {
    fn around<T>(&self, call: Call, path: &Path, run: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.syncs.fetch_add((call == Call::Sync).into(), Ordering::SeqCst);
        if call == Call::SyncDir {
            self.dir_syncs.fetch_add(1, Ordering::SeqCst);
            drop(self.opened.wait_while(self.gate.lock(), |held| *held).unwrap());
        }
        let path = path.to_string_lossy();
        for fault in self.faults.lock().iter_mut().filter(|fault| fault.call == call && path.contains(&fault.about)) {
            fault.after = fault.after.checked_sub(1).ok_or(fault.kind)?;
        }
        run()
    }

    fn tears_writes(&self) -> bool {
        self.torn.load(Ordering::SeqCst)
    }

    fn space(&self) -> Option<Space> {
        let Some((total, folder)) = self.size.lock().clone() else { return *self.space.lock() };
        Some(Space { total, available: total.saturating_sub(used(&folder)) })
    }
}

/// Returns the total size of the files below a folder. A file removed meanwhile counts as zero.
fn used(folder: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(is) if is.is_dir() => used(&entry.path()),
        Ok(is) => is.len(),
        Err(_) => 0,
    });
    sizes.sum()
}
