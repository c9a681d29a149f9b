//! Simulated processes. They share the memory and the open files of the real one.

use std::ffi::{CString, c_char};
use std::fs::File;
use std::os::fd::{AsRawFd as _, RawFd};
use std::path::PathBuf;

unsafe extern "C" {
    static mut environ: *const *const c_char;
}

/// A process. The first one runs the test.
pub type ProcessId = u32;

/// The surroundings of a new process.
#[derive(Debug)]
pub struct Command {
    /// All its variables.
    pub environment: Vec<(String, String)>,
    /// Its working directory, unless that is the test's.
    pub directory: Option<PathBuf>,
    /// The files that take its standard output and its standard error.
    pub output: [File; 2],
    /// The seconds by which its calendar clock is ahead of its machine's.
    pub clock_error: i64,
}

#[derive(Default)]
pub(crate) struct Process {
    /// The address of its variables, in the form of `environ`.
    environment: usize,
    directory: Option<PathBuf>,
    output: Option<[File; 2]>,
    pub(crate) clock_error: i64,
    pub(crate) is_paused: bool,
    pub(crate) has_ended: bool,
}

impl Process {
    /// The descriptor that a write to `descriptor` goes to.
    pub(crate) fn redirect(&self, descriptor: RawFd) -> RawFd {
        match (&self.output, descriptor) {
            (Some([out, _]), libc::STDOUT_FILENO) => out.as_raw_fd(),
            (Some([_, error]), libc::STDERR_FILENO) => error.as_raw_fd(),
            _ => descriptor,
        }
    }
}

pub(crate) struct Processes {
    all: Vec<Process>,
    /// The one whose variables and working directory are in force.
    current: ProcessId,
    first_directory: PathBuf,
}

impl Processes {
    pub(crate) fn new() -> Self {
        let first_directory = std::env::current_dir().expect("the test has a working directory");
        Self { all: vec![Process::default()], current: 0, first_directory }
    }

    pub(crate) fn add(&mut self, command: Command) -> ProcessId {
        let entry = |(name, value): &(String, String)| {
            CString::new(format!("{name}={value}")).expect("a variable has no zero byte").into_raw().cast_const()
        };
        let entries: Vec<_> = command.environment.iter().map(entry).chain([std::ptr::null()]).collect();
        self.all.push(Process {
            environment: entries.leak().as_ptr() as usize,
            directory: command.directory,
            output: Some(command.output),
            clock_error: command.clock_error,
            ..Process::default()
        });
        (self.all.len() - 1) as ProcessId
    }

    pub(crate) fn get(&mut self, id: ProcessId) -> &mut Process {
        &mut self.all[id as usize]
    }

    /// Puts the variables and the working directory of a process in force.
    pub(crate) fn switch_to(&mut self, id: ProcessId) {
        let before = std::mem::replace(&mut self.current, id) as usize;
        let after = id as usize;
        // SAFETY: no other thread runs, and the lists are never freed.
        unsafe {
            self.all[before].environment = environ as usize;
            environ = self.all[after].environment as *const *const c_char;
        }
        if self.all[before].directory != self.all[after].directory {
            // The folder of a process that has ended may be gone.
            drop(std::env::set_current_dir(self.all[after].directory.as_ref().unwrap_or(&self.first_directory)));
        }
    }
}
