//! The node's own program on a disk that kills it.
//!
//! The node's file system counts every change to the disk, and ends the process with SIGKILL at the one that
//! `PORTOLAN_KILL_AT` selects: `any:N` at the Nth change of any kind, `KIND AREA:N` at the Nth of that kind and place,
//! for example `rename blobs:2` or `sync meta:7`. A trailing `after` kills after the change instead of before it.
//! Counting starts when the node has published its address, or at once with a leading `from-start`.
//!
//! Everything else is the node as it ships: the fault injection is behind the file system trait, and only in this
//! program.

use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use base::os::intercepted::{Call, Intercepted, Interceptor};
use node::app::Environment;
use protocol::io::Access;

fn main() -> ExitCode {
    let world = Environment::real();
    let world = match std::env::var("PORTOLAN_KILL_AT") {
        Ok(at) => Environment { fs: Arc::new(Intercepted(Trigger::parse(&at), Arc::clone(&world.fs))), ..world },
        Err(_) => world,
    };
    cli::main(&node::app::host(world))
}

/// The change at which to kill the process.
#[derive(Clone, Debug)]
struct Trigger {
    what: String,
    nth: u64,
    after: bool,
    counted: Arc<AtomicU64>,
    armed: Arc<AtomicBool>,
}

impl Trigger {
    fn parse(text: &str) -> Self {
        let (armed, text) = match text.strip_prefix("from-start ") {
            Some(rest) => (true, rest),
            None => (false, text),
        };
        let (after, text) = match text.strip_suffix(" after") {
            Some(rest) => (true, rest),
            None => (false, text),
        };
        let (what, nth) = text.rsplit_once(':').unwrap_or((text, "1"));
        let nth = nth.parse().unwrap_or(1);
        Self { what: what.to_owned(), nth, after, counted: Arc::default(), armed: Arc::new(armed.into()) }
    }
}

impl Interceptor for Trigger {
    /// A killed process leaves torn writes too.
    fn tears_writes(&self) -> bool {
        true
    }

    /// Runs one change, and kills the process before or after it if it is the selected one.
    fn around<T>(&self, call: Call, path: &Path, change: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let kind = match call {
            Call::Read | Call::Open(Access::Read | Access::Write) => return change(),
            Call::Open(_) => "open",
            Call::CreateDir => "mkdir",
            Call::Rename => "rename",
            Call::Remove => "remove",
            Call::SyncDir => "sync_dir",
            Call::Write => "write",
            Call::SetLen => "set_len",
            Call::Sync => "sync",
            Call::Allocate => "allocate",
        };
        let area = area(path);
        let counts = self.armed.load(Ordering::SeqCst) && (self.what == "any" || self.what == format!("{kind} {area}"));
        let turn = counts && self.counted.fetch_add(1, Ordering::SeqCst) + 1 == self.nth;
        if turn && !self.after {
            strike();
        }
        let outcome = change();
        if turn {
            strike();
        }
        if area == "address" && kind != "open" {
            self.armed.store(true, Ordering::SeqCst);
        }
        outcome
    }
}

fn strike() {
    let this = rustix::process::getpid();
    // SIGKILL can't be refused; the loop only waits for it to arrive.
    let _ = rustix::process::kill_process(this, rustix::process::Signal::KILL);
    loop {
        std::thread::park();
    }
}

/// The part of the data directory a path belongs to.
fn area(path: &Path) -> &'static str {
    const AREAS: [&str; 9] =
        ["blobs", "uploads", "trash", "quarantine", "snapshots", "audit", "ballast", "address", "lock"];
    let text = path.to_string_lossy();
    AREAS
        .into_iter()
        .find(|area| text.contains(&format!("/{area}/")) || text.ends_with(&format!("/{area}")))
        .unwrap_or(if text.contains("meta.redb") { "meta" } else { "data" })
}
