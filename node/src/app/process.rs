//! The services of which a process has only one: its logger, its signals, its program and its host name.

use std::fmt::Debug;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use base::telemetry::logs::LogError;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tracing::Dispatch;

/// The process that a node runs in. Tests in virtual time give each of their nodes a simulated one.
pub trait Process: Debug + Send + Sync {
    /// Sends the log of the calling thread, and of all that start later, to `logger`.
    ///
    /// # Errors
    /// The process has a logger already.
    fn set_logger(&self, logger: Dispatch) -> Result<(), LogError>;

    /// Returns the requests to stop, from now on. Call it inside the runtime.
    ///
    /// # Errors
    /// The signals can't be caught.
    fn stop_signals(&self) -> io::Result<mpsc::Receiver<()>>;

    /// Replaces the process by a new start of its command, with one more variable. Returns only on failure.
    fn start_again(&self, variable: &str, value: &str) -> io::Error;

    /// The name of its machine.
    fn host_name(&self) -> String;
}

/// The operating system's process.
#[derive(Debug)]
pub(super) struct RealProcess;

impl Process for RealProcess {
    fn set_logger(&self, logger: Dispatch) -> Result<(), LogError> {
        tracing::dispatcher::set_global_default(logger).map_err(|_| LogError::Twice)
    }

    #[expect(clippy::disallowed_methods, reason = "it lives as long as the process, before and after every scope")]
    fn stop_signals(&self) -> io::Result<mpsc::Receiver<()>> {
        let (sender, receiver) = mpsc::channel(2);
        for kind in [SignalKind::terminate(), SignalKind::interrupt()] {
            let mut stream = signal(kind)?;
            let sender = sender.clone();
            tokio::spawn(async move { while stream.recv().await.is_some() && sender.send(()).await.is_ok() {} });
        }
        // Hooks that renew certificates send it, and the files are read again without it. In a terminal it still ends the node.
        if !io::IsTerminal::is_terminal(&io::stdout()) {
            drop(signal(SignalKind::hangup())?);
        }
        Ok(receiver)
    }

    fn start_again(&self, variable: &str, value: &str) -> io::Error {
        let start = |program| Command::new(program).args(std::env::args_os().skip(1)).env(variable, value).exec();
        drop(std::env::current_exe().map(start));
        // An upgrade has replaced the file.
        start("/proc/self/exe".into())
    }

    fn host_name(&self) -> String {
        super::host_name()
    }
}
