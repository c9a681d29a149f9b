//! Finds the programs that a test needs, and reports missing ones.
//!
//! A test that lacks a program or a right fails, and is noted in the file that `PORTOLAN_SKIPPED` names. `tests/run` then
//! counts it as skipped.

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

/// The programs that count only in the version of `tests/setup`, since the machine has older ones.
const DOCKER_PROGRAMS: [&str; 5] = ["docker", "dockerd", "docker-buildx", "containerd", "ctr"];

fn docker_directory() -> PathBuf {
    directory().join("docker/bin")
}

/// The variable `PATH` with which today's Docker and containerd find their own parts.
pub fn docker_path() -> (String, String) {
    ("PATH".to_owned(), format!("{}:{}:/usr/sbin", docker_directory().display(), env::var("PATH").unwrap_or_default()))
}

/// Finds `program` among the pinned tools, else on the path, else where Debian keeps daemons.
pub fn locate(program: &str) -> Option<PathBuf> {
    if DOCKER_PROGRAMS.contains(&program) {
        return Some(docker_directory().join(program)).filter(|candidate| is_program(candidate));
    }
    let pinned = directory().join("bin");
    let path = env::var_os("PATH").unwrap_or_default();
    let daemons = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    std::iter::once(pinned)
        .chain(env::split_paths(&path))
        .chain(daemons)
        .map(|folder| folder.join(program))
        .find(|candidate| is_program(candidate))
}

/// Finds a program, or ends the test as not run.
pub fn require(program: &str) -> PathBuf {
    locate(program).unwrap_or_else(|| skip(&format!("{program} is missing (tests/setup installs it)")))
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

/// Ends the test as not run unless all of these programs are installed.
pub fn need(programs: &[&str]) {
    programs.iter().for_each(|program| drop(require(program)));
}

/// Ends the test as not run unless this is root.
pub fn need_root() {
    if !rustix::process::geteuid().is_root() {
        skip("it needs root");
    }
}

/// Ends the test as not run.
pub fn skip(reason: &str) -> ! {
    if let (Some(list), Ok(test)) = (env::var_os("PORTOLAN_SKIPPED"), env::var("NEXTEST_TEST_NAME")) {
        let mut file = fs::OpenOptions::new().create(true).append(true).open(list).expect("the list of skips opens");
        file.write_all(format!("SKIPPED: {test}: {reason}\n").as_bytes()).expect("the skip is written down");
    }
    panic!("not run: {reason}");
}

/// The environment that puts a program's wall clock `seconds` ahead, and leaves its monotonic clock alone.
pub fn skewed(seconds: i64) -> [(String, String); 3] {
    // A simulator reads the variable itself.
    let library = if crate::simulator::installed().is_some() { Some(PathBuf::new()) } else { clock_library() };
    let library = library.unwrap_or_else(|| skip("libfaketime is missing (tests/setup installs it)"));
    [
        ("LD_PRELOAD", library.display().to_string()),
        ("FAKETIME", format!("{seconds:+}")),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
    ]
    .map(|(name, value)| (name.to_owned(), value))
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
