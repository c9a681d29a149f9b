//! Runs each simulation in a real process of its own, because it changes the state of the whole process.

use std::fs::File;
use std::io::{Read as _, Seek as _};
use std::os::unix::process::CommandExt as _;
use std::panic;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;
use std::{env, thread};

use crate::processes;

/// The variable with the seed. People set it to try another.
const SEED: &str = "PORTOLAN_SEED";
/// The variable that tells a test that it is in the process of its simulation.
const IS_INSIDE: &str = "PORTOLAN_SIMULATED";

/// The folder for temporary files, which the process gets as its standard input. Nodes tell each other their paths, so
/// the real name, which differs between runs, must not show.
pub(crate) const TEMPORARY: &str = "/proc/self/fd/200";
const TEMPORARY_DESCRIPTOR: i32 = 200;

/// The virtual time after which a test counts as hung. Skipped time does not count.
const TIME_LIMIT: Duration = Duration::from_secs(6 * 3600);

/// The start of the last line of a simulation's output.
const FINGERPRINT: &str = "fingerprint of the run: ";

/// The panics of nodes and commands. A node survives the panic of a task, but no test may pass with one.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The seed of this test: that of `PORTOLAN_SEED`, or 1.
pub fn seed() -> u64 {
    env::var(SEED).map_or(1, |seed| seed.parse().expect("PORTOLAN_SEED is a number"))
}

/// One run of a test of this program that has the attribute [`test`](crate::test).
#[derive(Clone, Debug)]
pub struct Simulation {
    test: String,
    seed: u64,
    variables: Vec<(String, String)>,
}

/// The result of a [`Simulation`].
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Whether the test passed, and no node panicked.
    pub has_passed: bool,
    /// All that it printed.
    pub output: String,
}

impl Outcome {
    /// A digest of all turns of threads, with their times, and of all traffic; `None` if the run was aborted.
    pub fn fingerprint(&self) -> Option<&str> {
        self.output.lines().rev().find_map(|line| line.strip_prefix(FINGERPRINT))
    }
}

impl Simulation {
    /// A run of the test with this name, as `cargo test` lists it. The test may be ignored.
    pub fn of(test: &str, seed: u64) -> Self {
        Self { test: test.to_owned(), seed, variables: Vec::new() }
    }

    /// Gives the test a variable.
    #[must_use]
    pub fn with_variable(mut self, name: &str, value: &str) -> Self {
        self.variables.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Runs it in a new process. Call it from outside any simulation.
    pub fn run(&self) -> Outcome {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let mut output = tempfile::tempfile().expect("a temporary file");
        let mut command = Command::new(env::current_exe().expect("the test knows itself"));
        command.arg0("simulation").args(["--exact", &self.test, "--include-ignored", "--nocapture", "--quiet"]);
        // With more threads, the harness would report a slow test from a thread outside the simulation.
        command.arg("--test-threads=1");
        command.env(IS_INSIDE, "1").env(SEED, self.seed.to_string()).env("TMPDIR", TEMPORARY);
        command.envs(self.variables.iter().cloned());
        command.stdin(Stdio::from(File::open(folder.path()).expect("the folder opens")));
        command.stdout(output.try_clone().unwrap()).stderr(output.try_clone().unwrap());
        virtual_os::with_fixed_addresses(&mut command);
        let status = command.status().expect("the simulation starts");

        let mut bytes = Vec::new();
        output.rewind().and_then(|()| output.read_to_end(&mut bytes)).expect("the output can be read");
        let mut outcome =
            Outcome { has_passed: status.success(), output: String::from_utf8_lossy(&bytes).into_owned() };
        if outcome.fingerprint().is_none() {
            outcome.has_passed = false;
            outcome.output += &format!("\nthe simulation {} did not reach its end: {status}", self.test);
        }
        outcome
    }
}

/// Runs the body of a test in virtual time. `path` is that of its function.
pub fn simulate(path: &str, body: impl FnOnce() + Send + 'static) {
    if env::var_os(IS_INSIDE).is_some() {
        run_inside(body);
    }
    let (_, test) = path.split_once("::").expect("a path begins with its crate");
    let outcome = Simulation::of(test, seed()).run();
    println!("{}", outcome.output);
    assert!(outcome.has_passed, "it failed in virtual time, and {SEED}={} repeats that", seed());
}

fn run_inside(body: impl FnOnce() + Send + 'static) -> ! {
    virtual_os::move_standard_input(TEMPORARY_DESCRIPTOR);
    // A test of the mesh is not about the cost of guessing passwords.
    auth::use_quick_verifiers();
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        report(panic);
        if virtual_os::current_process() != 0 {
            PANICS.lock().unwrap().push(panic.to_string());
        }
    }));
    virtual_os::start(seed(), TIME_LIMIT, processes::inherit);
    tests::simulator::install(&processes::Processes);
    // The thread of libp2p's timers serves all nodes, so it must not end with the first one that needs it.
    drop(futures_timer::Delay::new(Duration::ZERO));

    // This thread has drawn the keys of its hash maps from the real system.
    let has_passed = thread::Builder::new().name("test".into()).spawn(body).unwrap().join().is_ok();
    let panics = PANICS.lock().unwrap();
    for panic in panics.iter() {
        println!("a node or command has {panic}");
    }
    println!("virtual time: {:.3?}\n{FINGERPRINT}{}", virtual_os::elapsed(), virtual_os::fingerprint());
    virtual_os::exit(i32::from(!has_passed || !panics.is_empty()))
}
