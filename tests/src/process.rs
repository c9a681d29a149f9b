//! Runs programs: a [`Daemon`] keeps running, and [`run`] waits for the end. A `Daemon` owns its process and its log.
//!
//! Only processes started here are ever signalled, by their own id or that of the group they lead. A parent-death signal
//! (`setpriv --pdeathsig`) ends a daemon even when the test process itself is killed.

use std::{
    env,
    fs::{self, File},
    io::{Read as _, Seek as _},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Output, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    time::Duration,
};

use crate::{
    simulator::{self, Invocation, Simulator},
    tools, wait,
};

/// The timeout for one client command: generous for two busy cores, and short enough to notice a hang.
const CLIENT_LIMIT: Duration = Duration::from_secs(600);

/// The grace period before a daemon is killed.
const GRACE: Duration = Duration::from_secs(20);

/// The machine's proxy settings. No program of a test inherits them.
const PROXY_VARIABLES: [&str; 8] =
    ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "all_proxy", "no_proxy"];

/// A signal by the name that `kill` knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// Requests an orderly exit.
    Term,
    /// Kills at once, without cleanup.
    Kill,
    /// Has PostgreSQL end at once, with its children.
    Quit,
    /// Requests a reload of the configuration.
    Hangup,
    /// Pauses the process.
    Stop,
    /// Resumes the process.
    Continue,
}

impl Signal {
    const fn name(self) -> &'static str {
        match self {
            Self::Term => "TERM",
            Self::Kill => "KILL",
            Self::Quit => "QUIT",
            Self::Hangup => "HUP",
            Self::Stop => "STOP",
            Self::Continue => "CONT",
        }
    }
}

/// A process of the operating system, or of a simulator.
#[derive(Debug)]
enum Child {
    Real(std::process::Child),
    Simulated(&'static dyn Simulator, u32),
}

impl Child {
    fn id(&self) -> u32 {
        match self {
            Self::Real(child) => child.id(),
            Self::Simulated(_, id) => *id,
        }
    }

    fn try_wait(&mut self) -> Option<ExitStatus> {
        match self {
            Self::Real(child) => child.try_wait().expect("the child can be asked"),
            Self::Simulated(simulator, id) => simulator.try_wait(*id),
        }
    }

    /// Sends a signal, and returns whether that has worked.
    fn signal(&mut self, signal: Signal) -> bool {
        match self {
            Self::Real(child) if signal == Signal::Kill => child.kill().is_ok(),
            // The standard library can only kill; the others take the command.
            Self::Real(child) => {
                let sent =
                    Command::new("kill").args([&format!("-{}", signal.name()), &child.id().to_string()]).status();
                sent.is_ok_and(|status| status.success())
            }
            Self::Simulated(simulator, id) => {
                simulator.signal(*id, signal);
                true
            }
        }
    }
}

/// A long-running process started by a test. Dropping it ends it.
///
/// The parent-death signal is tied to the thread that started the process, so a daemon lives in the test that needs it,
/// never in a static shared by several.
#[derive(Debug)]
pub struct Daemon {
    name: String,
    child: Child,
    log: PathBuf,
    /// The first signal on drop. Engines need `Term` to stop their own children.
    farewell: Signal,
}

impl Daemon {
    /// Starts `program` with `arguments`, both output streams appended to `log`.
    pub fn start(
        name: &str,
        program: &Path,
        arguments: &[String],
        environment: &[(String, String)],
        log: &Path,
        farewell: Signal,
    ) -> Self {
        let output = File::options().create(true).append(true).open(log).expect("the log opens");
        if let Some(simulator) = simulator::for_program(program) {
            let id = simulator.start(Invocation {
                arguments: arguments.to_vec(),
                environment: environment.to_vec(),
                directory: None,
                output: [output.try_clone().expect("the log's handle is copied"), output],
            });
            return Self {
                name: name.to_owned(),
                child: Child::Simulated(simulator, id),
                log: log.to_owned(),
                farewell,
            };
        }
        let mut command = Command::new(tools::require("setpriv"));
        // Do not inherit the node settings of a developer's shell.
        for (inherited, _) in env::vars_os() {
            if ["PORTOLAN_", "AWS_", "PG"].iter().any(|prefix| inherited.to_string_lossy().starts_with(prefix))
                || PROXY_VARIABLES.iter().any(|name| inherited == *name)
            {
                command.env_remove(inherited);
            }
        }
        let child = command
            .args(["--pdeathsig", farewell.name()])
            .arg(program)
            .args(arguments)
            .envs(environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(output.try_clone().expect("the log's handle is copied"))
            .stderr(output)
            .spawn()
            .unwrap_or_else(|error| panic!("{name} did not start: {error}"));
        Self { name: name.to_owned(), child: Child::Real(child), log: log.to_owned(), farewell }
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Everything the daemon wrote so far.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Waits until `ready` says so; panics with the log when the daemon ends first or takes longer than `limit`.
    pub fn await_ready<T>(&mut self, limit: Duration, ready: impl FnMut() -> Option<T>) -> T {
        match self.try_await_ready(limit, ready) {
            Some(value) => value,
            None => panic!("{} ended before it was ready; its log:\n{}", self.name, self.log()),
        }
    }

    /// As [`Daemon::await_ready`], but `None` when the daemon ends first.
    pub fn try_await_ready<T>(&mut self, limit: Duration, mut ready: impl FnMut() -> Option<T>) -> Option<T> {
        let outcome = wait::within(limit, || {
            let ended = self.child.try_wait();
            if ended.is_some() { Some(None) } else { ready().map(Some) }
        });
        outcome.unwrap_or_else(|| panic!("{} is not ready after {limit:?}; its log:\n{}", self.name, self.log()))
    }

    /// Whether the process still runs.
    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().is_none()
    }

    /// Sends `signal` to this process alone.
    pub fn signal(&mut self, signal: Signal) {
        if !self.is_running() {
            return;
        }
        assert!(self.child.signal(signal), "{} did not get {signal:?}", self.name);
    }

    /// Whether a signal has paused the process.
    pub fn is_paused(&self) -> bool {
        match &self.child {
            Child::Real(child) => {
                fs::read_to_string(format!("/proc/{}/stat", child.id())).is_ok_and(|stat| stat.contains(") T "))
            }
            Child::Simulated(simulator, id) => simulator.is_paused(*id),
        }
    }

    /// Waits for the process to end, and panics with its log when it does not.
    pub fn await_end(&mut self, limit: Duration) -> ExitStatus {
        let ended = wait::within(limit, || self.child.try_wait());
        ended.unwrap_or_else(|| panic!("{} did not end within {limit:?}; its log:\n{}", self.name, self.log()))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let asked = self.farewell != Signal::Kill && self.is_running();
        if asked {
            self.child.signal(self.farewell);
            let _ = wait::within(GRACE, || self.child.try_wait());
        }
        if self.is_running() {
            self.child.signal(Signal::Kill);
        }
        if let Child::Real(child) = &mut self.child {
            let _ = child.wait();
        }
        if std::thread::panicking() {
            let log = self.log();
            let tail: Vec<&str> = log.lines().rev().take(40).collect();
            let tail: Vec<&str> = tail.into_iter().rev().collect();
            use std::io::Write as _;
            let _ = writeln!(std::io::stderr(), "--- last lines of {}:\n{}", self.name, tail.join("\n"));
        }
    }
}

/// The output of a finished command, with its command line for messages.
#[derive(Debug)]
pub struct Finished {
    asked: String,
    output: Output,
}

impl Finished {
    /// Standard output as text.
    pub fn stdout(&self) -> String {
        String::from_utf8_lossy(&self.output.stdout).into_owned()
    }

    /// Both streams as text: clients disagree on which one carries their message.
    pub fn everything(&self) -> String {
        format!("{}{}", self.stdout(), String::from_utf8_lossy(&self.output.stderr))
    }

    /// Whether the command reported success.
    pub fn succeeded(&self) -> bool {
        self.output.status.success()
    }

    /// The exit code, when it ended by one.
    pub fn code(&self) -> Option<i32> {
        self.output.status.code()
    }

    /// Panics with all output unless the command succeeded.
    #[track_caller]
    pub fn expect_success(self) -> Self {
        assert!(self.succeeded(), "`{}` failed ({}):\n{}", self.asked, self.output.status, self.everything());
        self
    }

    /// Returns all output of a failed command, and panics with it if the command succeeded.
    #[track_caller]
    pub fn expect_failure(self) -> String {
        assert!(!self.succeeded(), "`{}` succeeded but must not:\n{}", self.asked, self.everything());
        self.everything()
    }
}

/// Runs a command to its end, and returns its output. Panics if it hangs, which is never the failure that a test expects.
pub fn run(program: &Path, arguments: &[String], environment: &[(String, String)], folder: Option<&Path>) -> Finished {
    let asked = format!("{} {}", program.display(), arguments.join(" "));
    if let Some(simulator) = simulator::for_program(program) {
        return Finished { asked, output: run_simulated(simulator, arguments, environment, folder) };
    }
    let mut command = Command::new(program);
    command.args(arguments).process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    for inherited in PROXY_VARIABLES {
        command.env_remove(inherited);
    }
    command.envs(environment.iter().cloned());
    // No credential of the machine may affect a test.
    command.env_remove("DOCKER_HOST").env_remove("REGISTRY_AUTH_FILE");
    if let Some(folder) = folder {
        command.current_dir(folder);
    }
    // The calling thread starts the program, because that thread may be inside a network namespace.
    let child = command.spawn().unwrap_or_else(|error| panic!("`{asked}` did not start: {error}"));
    let (output, has_hung) = await_output(child);
    let finished = Finished { asked, output };
    assert!(!has_hung, "`{}` hung, and was killed after {CLIENT_LIMIT:?}:\n{}", finished.asked, finished.everything());
    finished
}

/// Returns the output of a child that leads a process group, and whether that group was killed at [`CLIENT_LIMIT`].
fn await_output(child: std::process::Child) -> (Output, bool) {
    let group = rustix::process::Pid::from_child(&child);
    let (running, ended) = mpsc::channel::<()>();
    std::thread::scope(|scope| {
        let watchdog = scope.spawn(move || {
            let has_hung = ended.recv_timeout(CLIENT_LIMIT) == Err(RecvTimeoutError::Timeout);
            if has_hung {
                let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
            }
            has_hung
        });
        let output = child.wait_with_output();
        drop(running);
        (output.expect("the output can be read"), watchdog.join().expect("the watchdog ends"))
    })
}

fn run_simulated(
    simulator: &dyn Simulator,
    arguments: &[String],
    environment: &[(String, String)],
    folder: Option<&Path>,
) -> Output {
    let files = [(); 2].map(|()| tempfile::tempfile().expect("a temporary file"));
    let id = simulator.start(Invocation {
        arguments: arguments.to_vec(),
        environment: environment.to_vec(),
        directory: folder.map(Path::to_path_buf),
        output: files.each_ref().map(|file| file.try_clone().expect("the file's handle is copied")),
    });
    let status = simulator.wait(id, CLIENT_LIMIT).unwrap_or_else(|| panic!("`portolan {}` hung", arguments.join(" ")));
    let [stdout, stderr] = files.map(|mut file| {
        let mut bytes = Vec::new();
        file.rewind().and_then(|()| file.read_to_end(&mut bytes)).expect("the output can be read");
        bytes
    });
    Output { status, stdout, stderr }
}

/// Gives the calling thread a real-time priority. Without `chrt` or the right to do so, the thread stays as it is.
pub fn raise_thread_priority(priority: u8) {
    let thread = rustix::thread::gettid().as_raw_nonzero().to_string();
    let _ = Command::new("chrt").args(["--fifo", "--pid", &priority.to_string(), &thread]).output();
}

/// Runs a command that has to succeed, and returns its standard output.
pub fn output(program: &str, arguments: &[&str]) -> String {
    let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
    run(&tools::require(program), &arguments, &[], None).expect_success().stdout()
}
