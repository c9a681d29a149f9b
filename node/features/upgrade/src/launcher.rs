//! The launcher: the installed program, which runs a downloaded one as its child and takes a bad one back.
//!
//! The variables and [`RESTART`] are frozen like the state, since any later version may be the child.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use protocol::Digest;
use protocol::io::Clock;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};

use crate::programs::Programs;
use crate::state::{Failure, Program};

/// The exit code with which a child asks for the next program.
pub const RESTART: i32 = 75;

/// The variables with the launcher's version, and with the child's image, which the installed program lacks.
const INSTALLED: &str = "PORTOLAN_INSTALLED";
const IMAGE: &str = "PORTOLAN_RUNNING_IMAGE";

/// A confirmed program is taken back after it has failed so many times, with any code, each within `STABLE` of its start.
const CRASHES: u32 = 5;
const STABLE: Duration = Duration::from_secs(600);

/// The pause after the first crash, which then doubles so that a short fault of the machine passes, and the time that a child gets to stop after its deadline.
const PAUSE: Duration = Duration::from_secs(1);
const GRACE: Duration = Duration::from_secs(5);

/// The bytes of a child's output that are kept, and the lines and characters that are stored.
const TAIL: usize = 4096;
const LINES: usize = 5;
const LINE: usize = 240;

/// Whether this process is the child of a launcher.
#[must_use]
pub fn is_launched() -> bool {
    std::env::var_os(INSTALLED).is_some()
}

/// The version of the installed program, and the image of this one if it is another.
pub(crate) fn this_process() -> (String, Option<Digest>) {
    let installed = std::env::var(INSTALLED).unwrap_or_else(|_| env!("CARGO_PKG_VERSION").into());
    (installed, std::env::var(IMAGE).ok().and_then(|it| it.parse().ok()))
}

/// The file of this process's launcher. It stays the same when a package replaces the installed program.
pub(crate) fn launcher_path() -> PathBuf {
    format!("/proc/{}/exe", std::os::unix::process::parent_id()).into()
}

/// Runs the node as a child if it has a downloaded program, and returns the exit code. `None`: this process is the node.
///
/// # Errors
/// If the programs belong to another user, or another launcher has them.
pub fn launch(programs: Programs, clock: Arc<dyn Clock>) -> io::Result<Option<i32>> {
    if is_launched() {
        rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
        return Ok(rustix::thread::set_name(c"portolan").ok().and(None));
    }
    let (installed, mut state) = (env!("CARGO_PKG_VERSION"), programs.state());
    state.prefer_installed(installed);
    if state.programs().next().is_none() {
        return Ok(None);
    }
    programs.check_owner()?;
    let _lock = programs.lock().map_err(|error| io::Error::other(format!("a node may be running them: {error}")))?;
    drop(programs.change(|state| state.prefer_installed(installed)));
    let arguments = std::env::args_os().skip(1).collect();
    // An upgrade of the package replaces the file, but not this link.
    let launcher =
        Launcher { programs, clock, installed: (installed, "/proc/self/exe".into()), arguments, pause: PAUSE };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(launcher.run()).map(Some)
}

/// The last lines of a program's output, as they may be shown.
pub(crate) fn last_lines(output: &[u8]) -> Vec<String> {
    let text = base::redact::redact(&String::from_utf8_lossy(&output[output.len().saturating_sub(TAIL)..]));
    let lines = Vec::from_iter(text.lines().map(str::trim).filter(|line| !line.is_empty()));
    let shown = |line: &&str| line.chars().filter(|it| !it.is_control()).take(LINE).collect();
    lines[lines.len().saturating_sub(LINES)..].iter().map(shown).collect()
}

struct Launcher {
    programs: Programs,
    clock: Arc<dyn Clock>,
    /// Its version and its path.
    installed: (&'static str, PathBuf),
    arguments: Vec<OsString>,
    pause: Duration,
}

/// The end of a child.
enum End {
    /// The launcher was signalled.
    Stopped(ExitStatus),
    Exited(ExitStatus),
    /// It could not start, or has passed its deadline.
    Rejected(String),
}

/// SIGTERM and SIGINT.
struct Signals([unix::Signal; 2]);

impl Signals {
    async fn next(&mut self) {
        let [term, interrupt] = &mut self.0;
        tokio::select! {
            _ = term.recv() => {}
            _ = interrupt.recv() => {}
        }
    }
}

/// Asks a child to stop, and kills it if `impatience` ends first.
async fn stop(child: &mut Child, impatience: impl Future<Output = ()>) -> io::Result<ExitStatus> {
    if let Some(id) = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
        kill_process(id, Signal::TERM)?;
    }
    tokio::select! {
        status = child.wait() => return status,
        () = impatience => child.start_kill()?,
    }
    child.wait().await
}

impl Launcher {
    async fn run(&self) -> io::Result<i32> {
        let mut signals = Signals([unix::signal(SignalKind::terminate())?, unix::signal(SignalKind::interrupt())?]);
        // As in the node, SIGHUP ends it only in a terminal.
        drop((!io::stdout().is_terminal()).then(|| unix::signal(SignalKind::hangup())));
        // The state keeps a confirmed program until another has opened the data: the cause may lie outside of both.
        let (mut rejected, mut crashes) = (BTreeSet::new(), 0);
        // The failures of the programs that have exited since one last ran well.
        let mut exits = Vec::new();
        loop {
            let program = self.programs.state().programs().find(|it| !rejected.contains(&it.image)).cloned();
            let (began, mut output) = (self.clock.monotonic(), Vec::new());
            let end = self.run_child(program.as_ref(), &mut signals, &mut output).await;
            let has_exited = matches!(end, Ok(End::Exited(_)));
            if self.clock.monotonic() >= began + STABLE {
                exits.clear();
            }
            let is_on_trial = |program: &Program| self.programs.state().trial_of(program.image).is_some();
            let (Program { image, version, .. }, cause) = match (end, program) {
                (Ok(End::Stopped(status)), _) => {
                    return Ok(status.code().map_or(1, |it| if it == RESTART { 0 } else { it }));
                }
                (Ok(End::Exited(status)), _) if status.code() == Some(RESTART) => {
                    (rejected, crashes) = Default::default();
                    exits.clear();
                    continue;
                }
                (Ok(End::Exited(status)), Some(program)) => {
                    crashes = if self.clock.monotonic() < began + STABLE { crashes + 1 } else { 1 };
                    match status.code() {
                        _ if is_on_trial(&program) => {}
                        Some(0) => return Ok(0),
                        _ if crashes >= CRASHES => {}
                        _ if self.clock.within(self.pause * (1 << (crashes - 1)), signals.next()).await.is_some() => {
                            return Ok(0);
                        }
                        _ => continue,
                    }
                    let signal = || format!("was killed by signal {}", status.signal().unwrap_or_default());
                    (program, status.code().map_or_else(signal, |code| format!("exited with {code}")))
                }
                (Ok(End::Rejected(cause)), Some(program)) => (program, cause),
                (Err(error), Some(program)) => (program, format!("could not be started: {error}")),
                (Ok(End::Exited(status)), None) => {
                    if !status.success() {
                        self.excuse(&exits);
                    }
                    return Ok(status.code().unwrap_or(1));
                }
                (Ok(End::Rejected(cause)), None) => return Err(io::Error::other(cause)),
                (Err(error), None) => return Err(error),
            };
            let (cause, at) = (format!("{version} {cause}"), self.clock.now());
            drop(writeln!(io::stderr(), "portolan: {cause}; going back to the previous version"));
            let failure = Failure { image, at, cause, last_lines: last_lines(&output) };
            exits.extend(has_exited.then(|| failure.clone()));
            // On a full disk the next program still starts, and ends the trial once it can.
            drop(self.programs.change(|state| state.fail(failure)));
            rejected.insert(image);
            crashes = 0;
        }
    }

    /// Strikes out failures after which the installed program has failed too.
    fn excuse(&self, failures: &[Failure]) {
        if !failures.is_empty() {
            let cause = "no version does better, so the cause lies in the configuration or the machine";
            drop(writeln!(io::stderr(), "portolan: {cause}"));
            drop(self.programs.change(|state| state.failures.retain(|it| !failures.contains(it))));
        }
    }

    async fn run_child(
        &self,
        program: Option<&Program>,
        signals: &mut Signals,
        output: &mut Vec<u8>,
    ) -> io::Result<End> {
        let (mut path, mut deadline) = (self.installed.1.clone(), None);
        if let Some(program) = program {
            deadline = match self.programs.change(|state| state.count_start(program.image))? {
                Ok(deadline) => deadline.map(|time| (time, program.image)),
                Err(cause) => return Ok(End::Rejected(cause.into())),
            };
            path = self.programs.executable(program)?;
        }
        let mut command = Command::new(path);
        command.arg0("portolan").args(&self.arguments).env(INSTALLED, self.installed.0).env_remove(IMAGE);
        command.envs(program.map(|it| (IMAGE, it.image.to_string()))).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn()?;
        let (mut stderr, mut buffer) = (child.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?, vec![0; TAIL]);
        let mut copy = std::pin::pin!(async {
            while let Ok(read @ 1..) = stderr.read(&mut buffer).await {
                drop(io::stderr().write_all(&buffer[..read]));
                output.drain(..output.len().saturating_sub(TAIL));
                output.extend(&buffer[..read]);
            }
        });
        let mut end = std::pin::pin!(async {
            tokio::select! {
                biased;
                () = signals.next() => stop(&mut child, signals.next()).await.map(End::Stopped),
                status = child.wait() => status.map(End::Exited),
                (cause, image) = self.until_overdue(deadline) => {
                    stop(&mut child, self.clock.sleep(GRACE)).await?;
                    // It may have confirmed itself at the last moment.
                    let is_on_trial = self.programs.state().trial_of(image).is_some();
                    Ok(if is_on_trial { End::Rejected(cause) } else { End::Exited(ExitStatus::from_raw(RESTART << 8)) })
                }
            }
        });
        tokio::select! {
            () = &mut copy => end.await,
            // A process that the child has left behind may keep the pipe open.
            end = &mut end => {
                self.clock.within(self.pause, copy).await;
                end
            }
        }
    }

    /// Returns the cause if a trial has not ended by its deadline.
    async fn until_overdue(&self, deadline: Option<(Duration, Digest)>) -> (String, Digest) {
        if let Some((time, image)) = deadline {
            self.clock.sleep(time).await;
            if let Some(trial) = self.programs.state().trial_of(image) {
                let obstacle = trial.obstacle.as_deref().unwrap_or("it hangs, or did not finish its start");
                return (format!("was not confirmed within {}: {obstacle}", site::period(time.as_secs())), image);
            }
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use base::os::scratch::Scratch;
    use base::os::{RealClock, RealDisk};
    use protocol::Timestamp;

    use super::*;
    use crate::state::{Trial, tests::trial};

    #[tokio::test]
    async fn a_bad_program_gives_way_to_the_one_before() {
        const GOOD: &str = "exit 0";
        // The scripts of the programs from the trial to the previous one, the starts that the trial has had, the
        // programs that run (`0` is the installed one), the launcher's exit code, and a cause that is recorded.
        for ([candidate, current, previous], starts, runs, code, cause) in [
            (["echo no config >&2; exit 2", GOOD, GOOD], 0, "32", 0, "1.3.0 exited with 2 [\"no config\"]"),
            ([GOOD, GOOD, GOOD], 0, "32", 0, "exited with 0"),
            (["kill -9 $$", GOOD, GOOD], 1, "32", 0, "killed by signal 9"),
            (["exec sleep 60", GOOD, GOOD], 0, "32", 0, "not confirmed within"),
            (["exit 75", GOOD, GOOD], 0, "332", 0, "interrupted twice"),
            ([GOOD, GOOD, GOOD], 2, "2", 0, "interrupted twice"),
            (["damaged", "exit 1", GOOD], 0, "222221", 0, "1.2.0 exited with 1"),
            (["exit 2", "exit 2", "exit 2"], 0, "322222111110", 9, ""),
            (["damaged", "damaged", GOOD], 0, "1", 0, "its file is damaged"),
            (["damaged", "kill -9 $$", GOOD], 0, "222221", 0, "its file is damaged"),
            (["damaged", "damaged", "exit 101"], 0, "111110", 9, "its file is damaged"),
        ] {
            let dir = Scratch::new();
            let (programs, log) = (Programs::at(Arc::new(RealDisk), dir.root()), dir.path("log"));
            let script = |number: usize, text: &str| format!("#!/bin/sh\nprintf {number} >>\"$1\"\n{text}\n");
            std::fs::write(dir.path("installed"), script(0, "exit 9")).unwrap();
            std::fs::set_permissions(dir.path("installed"), std::fs::Permissions::from_mode(0o700)).unwrap();
            for (number, text) in [(1, previous), (2, current), (3, candidate)] {
                let mut trial = Trial {
                    seconds: if text.contains("sleep") { 1 } else { 60 },
                    starts,
                    ..trial(&format!("1.{number}.0"))
                };
                let hash = programs.store(trial.program.image, script(number, text).as_bytes()).unwrap();
                trial.program.hash = if text == "damaged" { String::new() } else { hash };
                programs.change(|state| state.confirm("1.0.0", false, Timestamp(0))).unwrap();
                programs.change(|state| state.begin(trial, Timestamp(0))).unwrap();
            }
            let (clock, installed) = (Arc::new(RealClock::new()), ("1.0.0", dir.path("installed")));
            let (arguments, pause) = (vec![log.clone().into()], Duration::from_millis(50));
            let launcher = Launcher { programs, clock, installed, arguments, pause };
            let outcome = (launcher.run().await.unwrap(), std::fs::read_to_string(log).unwrap());
            assert_eq!(outcome, (code, runs.into()), "{candidate}");
            let (mut state, image) = (launcher.programs.state(), |version| trial(version).program.image);
            let failures = Vec::from_iter(state.failures.iter().map(|it| format!("{} {:?}", it.cause, it.last_lines)));
            let recorded = failures.join("\n");
            assert!(recorded.contains(cause) && recorded.is_empty() == cause.is_empty(), "{recorded}");
            assert_eq!(state.version("1.0.0"), "1.2.0");
            state.adopt(Some(image("1.1.0")));
            assert_eq!((state.version("1.0.0"), state.programs().count()), ("1.1.0", 1));
        }
    }
}
