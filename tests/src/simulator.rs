//! The seam by which the tests in virtual time use this kit. With a simulator installed, the program `portolan` runs as a
//! simulated process, and no other program can be started.

use std::fmt::Debug;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::OnceLock;
use std::time::Duration;

use crate::process::Signal;

/// The name of the only program that a simulator has.
pub(crate) const PROGRAM: &str = "portolan";

static SIMULATOR: OnceLock<&'static dyn Simulator> = OnceLock::new();

/// A start of `portolan`.
#[derive(Debug)]
pub struct Invocation {
    /// The words after the program's name.
    pub arguments: Vec<String>,
    /// Its variables. The last entry of a name counts.
    pub environment: Vec<(String, String)>,
    /// Its working directory, unless that is the test's.
    pub directory: Option<PathBuf>,
    /// The files that take its standard output and its standard error.
    pub output: [File; 2],
}

/// Runs simulated processes.
pub trait Simulator: Debug + Sync {
    /// Starts a process on the machine of the calling thread, and returns its id.
    fn start(&self, invocation: Invocation) -> u32;

    /// Sends a signal to a process that runs.
    fn signal(&self, process: u32, signal: Signal);

    /// Whether a signal has paused a process.
    fn is_paused(&self, process: u32) -> bool;

    /// The status of a process, if it has ended.
    fn try_wait(&self, process: u32) -> Option<ExitStatus>;

    /// Waits for the end of a process; `None` if it still runs after `limit`.
    fn wait(&self, process: u32, limit: Duration) -> Option<ExitStatus>;

    /// Moves the calling thread to a machine, and returns the one that it was on.
    fn enter_machine(&self, machine: u32) -> u32;
}

/// Makes the rest of this process a simulation.
pub fn install(simulator: &'static dyn Simulator) {
    SIMULATOR.set(simulator).expect("a process has only one simulator");
}

/// The simulator, in a test in virtual time.
pub fn installed() -> Option<&'static dyn Simulator> {
    SIMULATOR.get().copied()
}

/// The simulator that has to start a program; `None` outside of simulations.
pub(crate) fn for_program(program: &Path) -> Option<&'static dyn Simulator> {
    let simulator = installed()?;
    assert!(program == Path::new(PROGRAM), "{} is a real program, so this test belongs in tests/it", program.display());
    Some(simulator)
}
