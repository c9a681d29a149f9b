//! Runs the program `portolan` as simulated processes, for the kit of the end-to-end tests.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt as _;
use std::panic::{self, AssertUnwindSafe};
use std::process::ExitStatus;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;
use std::{io, thread};

use base::telemetry::logs::LogError;
use node::app::Environment;
use tests::process::Signal;
use tests::simulator::{Invocation, Simulator};
use tokio::sync::mpsc;
use tracing::Dispatch;
use virtual_os::{Inheritance, MachineId, ProcessId};

use crate::disks::{self, ProcessDisk};
use crate::simulation::TEMPORARY;

/// The stack of a main thread on Linux.
const MAIN_STACK: usize = 8 << 20;

/// The exit code of a Rust program that has panicked.
const PANICKED: u8 = 101;

/// The programs that were started, by the id of their first process.
static PROGRAMS: Mutex<BTreeMap<ProcessId, Arc<Program>>> = Mutex::new(BTreeMap::new());

/// Gives a new thread the state of its process.
pub(crate) fn inherit() -> Inheritance {
    let logger = tracing::dispatcher::get_default(Dispatch::clone);
    Box::new(move || {
        process_local::enter(virtual_os::current_process());
        log_to(&logger);
    })
}

fn log_to(logger: &Dispatch) {
    // The thread keeps it to its end.
    std::mem::forget(tracing::dispatcher::set_default(logger));
}

/// A program that was started. It gets a new process when it starts itself again.
#[derive(Debug)]
struct Program {
    invocation: Invocation,
    machine: MachineId,
    state: Mutex<State>,
    ended: Condvar,
}

#[derive(Debug, Default)]
struct State {
    process: ProcessId,
    disk: Option<Arc<ProcessDisk>>,
    /// The receiver of SIGTERM, once the program catches it.
    stop_signals: Option<mpsc::Sender<()>>,
    status: Option<ExitStatus>,
}

impl Program {
    fn launch(self: &Arc<Self>, variable: Option<(&str, &str)>) -> ProcessId {
        let invocation = &self.invocation;
        let mut variables = BTreeMap::from(["TMPDIR", "HOME"].map(|name| (name.to_owned(), TEMPORARY.to_owned())));
        variables.extend(invocation.environment.iter().cloned());
        variables.extend(variable.map(|(name, value)| (name.to_owned(), value.to_owned())));
        // The tests with real processes give this variable to libfaketime.
        let clock_error =
            variables.get("FAKETIME").map_or(0, |seconds| seconds.parse().expect("FAKETIME is in seconds"));
        let command = virtual_os::Command {
            environment: variables.into_iter().collect(),
            directory: invocation.directory.clone(),
            output: invocation.output.each_ref().map(|file| file.try_clone().expect("the output's handle is copied")),
            clock_error,
        };
        let disk = Arc::new(ProcessDisk::on(self.machine));
        virtual_os::start_process(command, |process| {
            *self.state.lock().unwrap() = State { process, disk: Some(Arc::clone(&disk)), ..State::default() };
            let program = Arc::clone(self);
            let main = thread::Builder::new().name("main".into()).stack_size(MAIN_STACK);
            main.spawn(move || program.main(disk)).expect("a thread starts");
        })
    }

    fn main(self: Arc<Self>, disk: Arc<ProcessDisk>) {
        log_to(&Dispatch::none());
        let environment = Environment { fs: disk, process: Arc::new(Handle(Arc::clone(&self))), ..Environment::real() };
        let words = std::iter::once("portolan").chain(self.invocation.arguments.iter().map(String::as_str));
        let run = || cli::run_line(&node::app::host(environment), words.map(OsString::from).collect());
        let code = panic::catch_unwind(AssertUnwindSafe(run)).unwrap_or(PANICKED);
        // All processes share the buffer of the standard output.
        drop(io::Write::flush(&mut io::stdout()));
        self.end(ExitStatus::from_raw(i32::from(code) << 8));
    }

    fn status(&self) -> Option<ExitStatus> {
        self.state.lock().unwrap().status
    }

    fn end(&self, status: ExitStatus) {
        let mut state = self.state.lock().unwrap();
        state.end_process();
        state.status.get_or_insert(status);
        self.ended.notify_all();
    }
}

impl State {
    fn end_process(&mut self) {
        virtual_os::kill(self.process);
        if let Some(disk) = self.disk.take() {
            disk.release_locks();
        }
    }
}

/// A node's view of its process.
#[derive(Debug)]
struct Handle(Arc<Program>);

impl node::app::Process for Handle {
    fn set_logger(&self, logger: Dispatch) -> Result<(), LogError> {
        log_to(&logger);
        Ok(())
    }

    fn stop_signals(&self) -> io::Result<mpsc::Receiver<()>> {
        let (sender, receiver) = mpsc::channel(2);
        self.0.state.lock().unwrap().stop_signals = Some(sender);
        Ok(receiver)
    }

    fn start_again(&self, variable: &str, value: &str) -> io::Error {
        self.0.state.lock().unwrap().end_process();
        self.0.launch(Some((variable, value)));
        loop {
            thread::park();
        }
    }

    fn host_name(&self) -> String {
        format!("machine-{}", self.0.machine)
    }
}

fn program(id: ProcessId) -> Arc<Program> {
    Arc::clone(&PROGRAMS.lock().unwrap()[&id])
}

/// The simulator that the kit of the end-to-end tests starts its programs with.
#[derive(Debug)]
pub(crate) struct Processes;

impl Simulator for Processes {
    fn start(&self, invocation: Invocation) -> u32 {
        let machine = virtual_os::current_machine();
        let program = Arc::new(Program { invocation, machine, state: Mutex::default(), ended: Condvar::new() });
        let id = program.launch(None);
        PROGRAMS.lock().unwrap().insert(id, program);
        id
    }

    fn signal(&self, id: u32, signal: Signal) {
        let program = program(id);
        let process = program.state.lock().unwrap().process;
        let stop_signals = program.state.lock().unwrap().stop_signals.clone();
        match (signal, stop_signals) {
            (Signal::Stop | Signal::Continue, _) => virtual_os::set_paused(process, signal == Signal::Stop),
            (Signal::Term, Some(stop_signals)) => drop(stop_signals.try_send(())),
            (Signal::Hangup, Some(_)) => {}
            (Signal::Term | Signal::Hangup | Signal::Quit | Signal::Kill, _) => {
                program.end(ExitStatus::from_raw(rustix::process::Signal::KILL.as_raw()));
                let runs_there = |other: &Arc<Program>| other.machine == program.machine && other.status().is_none();
                if !PROGRAMS.lock().unwrap().values().any(runs_there) {
                    disks::close_files(program.machine);
                }
            }
        }
    }

    fn is_paused(&self, id: u32) -> bool {
        virtual_os::is_paused(program(id).state.lock().unwrap().process)
    }

    fn try_wait(&self, id: u32) -> Option<ExitStatus> {
        program(id).status()
    }

    fn wait(&self, id: u32, limit: Duration) -> Option<ExitStatus> {
        let program = program(id);
        let state = program.state.lock().unwrap();
        let (state, _) = program.ended.wait_timeout_while(state, limit, |state| state.status.is_none()).unwrap();
        state.status
    }

    fn enter_machine(&self, machine: u32) -> u32 {
        virtual_os::enter_machine(machine)
    }
}
