//! A description of the benchmark machine, from `/proc` and each program's version output.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;
use std::process::Command;

use rustix::fs::{Advice, fadvise};

use crate::server::Ground;

/// The size of one read while the page cache is filled.
const FILL: usize = 1 << 20;

/// A markdown list: the machine, its system, the versions.
pub(crate) fn describe(ground: &Ground) -> String {
    let cpuinfo = read("/proc/cpuinfo");
    let model = value(&cpuinfo, "model name").unwrap_or("processor unknown");
    let cores = cpuinfo.lines().filter(|line| line.starts_with("processor")).count();
    let memory = value(&read("/proc/meminfo"), "MemTotal")
        .and_then(|kib| kib.split(' ').next()?.parse::<f64>().ok())
        .map_or_else(|| "memory unknown".to_owned(), |kib| format!("{:.1} GiB of memory", kib / 1024.0 / 1024.0));
    let portolan = said(&ground.portolan, &["--version"]);
    let commit = said(Path::new("git"), &["-C", env!("CARGO_MANIFEST_DIR"), "rev-parse", "--short", "HEAD"]);
    format!(
        "- Machine: {model}, {cores} cores, {memory}; Linux {}; the run's directory on {}\n\
         - Portolan: {portolan}, commit {commit}; {}; {}; {}; zot: {}\n\
         - Load average at the start: {}\n",
        read("/proc/sys/kernel/osrelease").trim(),
        file_system(&ground.dir),
        said(Path::new("/usr/sbin/nginx"), &["-v"]),
        said(Path::new("/usr/bin/docker-registry"), &["--version"]),
        said(Path::new("/usr/bin/skopeo"), &["--version"]),
        tests::tools::locate("zot").map_or_else(|| "not available".to_owned(), |zot| version_of_zot(&zot)),
        load(),
    )
}

/// A zot that was built without its Makefile does not know its version, but Go does.
fn version_of_zot(zot: &Path) -> String {
    let modules = Command::new("go").args(["version", "-m"]).arg(zot).output().map(|output| output.stdout);
    let modules = String::from_utf8_lossy(&modules.unwrap_or_default()).into_owned();
    let version = modules.lines().find_map(|line| line.split_once("zot/v2\t")?.1.split('\t').next());
    version.unwrap_or("version unknown").to_owned()
}

/// The load averages of 1, 5 and 15 minutes.
pub(crate) fn load() -> String {
    read("/proc/loadavg").split(' ').take(3).collect::<Vec<_>>().join(" ")
}

/// Clock ticks of all processors since the start of the machine: the busy ones, and all.
pub(crate) fn ticks() -> (u64, u64) {
    let stat = read("/proc/stat");
    // user, nice, system, idle, iowait, irq, softirq, steal
    let ticks: Vec<u64> = stat.split_whitespace().skip(1).take(8).filter_map(|field| field.parse().ok()).collect();
    let all = ticks.iter().sum();
    (all - ticks.iter().skip(3).take(2).sum::<u64>(), all)
}

/// Fills the page cache, as on a machine that has been up for a while. It reads the holes of a sparse file, so nothing
/// is written. Otherwise a random contestant pays for memory that the hypervisor has to map again: a virtual machine
/// may return free pages after seconds, and reclaiming one costs more than filling it.
pub(crate) fn fill_page_cache(dir: &Path) -> io::Result<()> {
    let kib = |name| value(&read("/proc/meminfo"), name).and_then(|kib| kib.split(' ').next()?.parse::<u64>().ok());
    let (Some(total), Some(available)) = (kib("MemTotal"), kib("MemAvailable")) else { return Ok(()) };
    let path = dir.join("page-cache");
    let file = File::options().read(true).write(true).create(true).truncate(false).open(&path)?;
    file.set_len((available + total / 50) * 1024)?;
    fadvise(&file, 0, None, Advice::Sequential)?;
    io::copy(&mut BufReader::with_capacity(FILL, &file), &mut io::sink())?;
    Ok(())
}

/// Whether `dir` is on an in-memory file system, where durability can't be measured.
pub(crate) fn in_memory(dir: &Path) -> bool {
    matches!(file_system(dir).as_str(), "tmpfs" | "ramfs")
}

/// The type of the file system `dir` lies on: the mount with the longest path that leads to it.
fn file_system(dir: &Path) -> String {
    let dir = fs::canonicalize(dir).unwrap_or_else(|_| dir.to_path_buf());
    read("/proc/self/mounts")
        .lines()
        .filter_map(|line| {
            let mut fields = line.split(' ').skip(1);
            Some((fields.next()?.to_owned(), fields.next()?.to_owned()))
        })
        .filter(|(mount, _)| dir.starts_with(mount))
        .max_by_key(|(mount, _)| mount.len())
        .map_or_else(|| "an unknown file system".to_owned(), |(_, kind)| kind)
}

/// Returns the first line that a program prints, on stdout or else stderr.
fn said(program: &Path, arguments: &[&str]) -> String {
    let answer = Command::new(program).args(arguments).output().ok().map(|output| {
        let bytes = if output.stdout.is_empty() { output.stderr } else { output.stdout };
        String::from_utf8_lossy(&bytes).lines().next().unwrap_or_default().to_owned()
    });
    answer.filter(|line| !line.is_empty()).unwrap_or_else(|| "not available".to_owned())
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|line| Some(line.strip_prefix(key)?.split_once(':')?.1.trim()))
}
