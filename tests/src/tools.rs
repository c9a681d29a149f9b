//! Finds the programs that a test needs, and reports missing ones.
//!
//! A test whose program is missing is skipped by name: one line `SKIPPED: …` on standard error, and the same line
//! appended to the file that `PORTOLAN_SKIPPED` names, which `tests/run` counts. Under `CI=true` a skip is a failure.

use std::{
    env, fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
};

/// The directory with the tools and built images that `tests/setup` keeps between runs.
pub fn directory() -> PathBuf {
    match env::var_os("PORTOLAN_TOOLS") {
        Some(chosen) => PathBuf::from(chosen),
        None => PathBuf::from(env::var_os("HOME").unwrap_or_else(|| "/root".into())).join(".cache/portolan/tools"),
    }
}

/// Finds `program` among the pinned tools, else on the path, else where Debian keeps daemons.
pub fn locate(program: &str) -> Option<PathBuf> {
    let pinned = directory().join("bin");
    let path = env::var_os("PATH").unwrap_or_default();
    let daemons = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    std::iter::once(pinned)
        .chain(env::split_paths(&path))
        .chain(daemons)
        .map(|folder| folder.join(program))
        .find(|candidate| is_program(candidate))
}

/// Finds a program that the kit itself needs. Panics if it is missing, because no test works without it.
pub fn require(program: &str) -> PathBuf {
    locate(program).unwrap_or_else(|| panic!("`{program}` is missing: run tests/setup"))
}

/// The cargo that started this program, for a nested build.
///
/// The outer cargo's package variables are removed. Otherwise build scripts that read them (ring's does) would run
/// again and rebuild their dependents, now and once more in the next outer build.
#[must_use]
pub fn cargo() -> Command {
    let mut command = Command::new(env::var_os("CARGO").map_or_else(|| require("cargo"), PathBuf::from));
    for (name, _) in env::vars_os() {
        let said = name.to_string_lossy();
        if said.starts_with("CARGO_PKG_") || said.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Whether all of `programs` are installed. If not, the calling test is reported as skipped and should return.
#[must_use]
pub fn present(programs: &[&str]) -> bool {
    let missing: Vec<&str> = programs.iter().copied().filter(|program| locate(program).is_none()).collect();
    if missing.is_empty() {
        return true;
    }
    skip(&format!("{} missing (tests/setup installs it)", missing.join(", ")));
    false
}

/// Reports the calling test as skipped for `reason`. Panics under `CI=true`.
pub fn skip(reason: &str) {
    let story = std::thread::current().name().unwrap_or("a story").to_owned();
    let line = format!("SKIPPED: {story}: {reason}\n");
    assert!(env::var("CI").as_deref() != Ok("true"), "a skip is a failure under CI=true: {line}");
    // Write to the handle, since the test runner captures the print macros of a passing test.
    let _ = std::io::stderr().write_all(line.as_bytes());
    if let Some(list) = env::var_os("PORTOLAN_SKIPPED") {
        let mut file = fs::OpenOptions::new().create(true).append(true).open(list).expect("the list of skips opens");
        file.write_all(line.as_bytes()).expect("the skip is written down");
    }
}

/// The environment that puts a program's wall clock `seconds` ahead, and leaves its monotonic clock alone.
///
/// # Panics
/// If libfaketime is missing. Tests call [`can_skew`] first.
pub fn skewed(seconds: i64) -> [(String, String); 3] {
    let library = clock_library().expect("libfaketime is missing: run tests/setup");
    [
        ("LD_PRELOAD", library.display().to_string()),
        ("FAKETIME", format!("{seconds:+}")),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
    ]
    .map(|(name, value)| (name.to_owned(), value))
}

/// Whether clocks can be skewed here. If not, the calling test is reported as skipped and should return.
#[must_use]
pub fn can_skew() -> bool {
    let can = clock_library().is_some();
    if !can {
        skip("libfaketime missing (tests/setup installs it)");
    }
    can
}

/// Debian keeps it in a folder that is named after the machine's architecture.
fn clock_library() -> Option<PathBuf> {
    let folders = fs::read_dir("/usr/lib").ok()?.flatten();
    folders.map(|folder| folder.path().join("faketime/libfaketime.so.1")).find(|library| library.exists())
}

fn is_program(candidate: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt as _;
    fs::metadata(candidate).is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0)
}
