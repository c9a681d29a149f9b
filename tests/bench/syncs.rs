//! Counts of the calls by which a program waits for the disk, taken by strace. A traced program is slow, so no timed
//! turn is traced.

use std::path::{Path, PathBuf};
use std::{fs, io};

use ::tests::node::READY;
use ::tests::process::{self, Daemon, Signal};

const CALLS: [&str; 4] = ["fsync", "fdatasync", "syncfs", "sync"];

/// Counts the syncs of all threads of a running process during `work`.
pub(crate) fn of_process<T>(pid: u32, work: impl FnOnce() -> io::Result<T>) -> io::Result<(usize, T)> {
    let dir = tempfile::tempdir()?;
    let trace = dir.path().join("trace");
    let log = dir.path().join("log");
    let arguments = arguments(&trace, &["--attach", &pid.to_string()]);
    let mut tracer = Daemon::start("strace", &strace()?, &arguments, &[], &log, Signal::Term);
    tracer.await_ready(READY, || fs::read_to_string(&log).ok().filter(|text| text.contains(" attached")));
    let outcome = work()?;
    // The trace is complete only when strace has ended.
    drop(tracer);
    Ok((count(&fs::read_to_string(trace)?), outcome))
}

/// Runs a command that has to succeed, and counts its syncs.
pub(crate) fn of_command(words: &[&str]) -> io::Result<usize> {
    let trace = tempfile::NamedTempFile::new()?;
    let arguments = arguments(trace.path(), &[&["--seccomp-bpf", "--"], words].concat());
    process::run(&strace()?, &arguments, &[], None).expect_success();
    Ok(count(&fs::read_to_string(trace.path())?))
}

fn strace() -> io::Result<PathBuf> {
    ::tests::tools::locate("strace").ok_or_else(|| io::Error::other("strace is missing: run tests/setup"))
}

fn arguments(trace: &Path, target: &[&str]) -> Vec<String> {
    let options =
        ["--follow-forks".to_owned(), format!("--output={}", trace.display()), format!("--trace={}", CALLS.join(","))];
    options.into_iter().chain(target.iter().map(ToString::to_string)).collect()
}

/// A call that overlaps with another takes two lines, and only the first has its opening parenthesis.
fn count(trace: &str) -> usize {
    let calls = trace.lines().filter_map(|line| line.split_once('(')?.0.split_whitespace().last());
    calls.filter(|call| CALLS.contains(call)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_call_counts_once_and_other_events_do_not_count() {
        let trace = "11 fsync(7 <unfinished ...>\n12 fdatasync(8) = 0\n11 <... fsync resumed>) = -1 EIO (Input/output error)\n\
                     12 --- SIGURG {si_signo=SIGURG} ---\n12 +++ exited with 0 +++\n11 syncfs(3) = 0\n";
        assert_eq!(count(trace), 3);
    }
}
