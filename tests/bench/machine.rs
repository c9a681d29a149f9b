//! A description of the benchmark machine, from `/proc` and each program's version output.

use std::fs::{self, File};
use std::io::{self, BufReader, Seek as _, SeekFrom};
use std::path::Path;
use std::process::Command;

use rustix::fs::{Advice, fadvise};

use crate::server::Ground;

/// The size of one read while the page cache is filled.
const FILL: usize = 1 << 20;

/// A Markdown list of the program, the machine and the other programs. It stays the same while they do.
pub(crate) fn describe(ground: &Ground) -> io::Result<String> {
    let cpuinfo = read("/proc/cpuinfo");
    let model = value(&cpuinfo, "model name").unwrap_or("processor unknown");
    let cores = cpuinfo.lines().filter(|line| line.starts_with("processor")).count();
    let memory = value(&read("/proc/meminfo"), "MemTotal")
        .and_then(|kib| kib.split(' ').next()?.parse::<f64>().ok())
        .map_or_else(|| "memory unknown".to_owned(), |kib| format!("{:.1} GiB of memory", kib / 1024.0 / 1024.0));
    let program = fs::read(&ground.portolan)
        .map_err(|error| io::Error::other(format!("{}: {error}", ground.portolan.display())))?;
    let others = ["nginx", "docker-registry", "zot", "wrk", "h2load", "skopeo", "dockerd", "containerd"].map(|name| {
        let version = tests::tools::locate(name).map(|path| match name {
            "zot" => version_of_zot(&path),
            "nginx" => version(&path, "-v"),
            _ => version(&path, "--version"),
        });
        format!("{name} {}", version.as_deref().unwrap_or("missing"))
    });
    Ok(format!(
        "- Program: Portolan {}, BLAKE3 `{}`\n- Machine: {model}, {cores} cores, {memory}, Linux {}, {}\n- Others: {}\n",
        version(&ground.portolan, "--version"),
        &blake3::hash(&program).to_hex().as_str()[..16],
        version_in(&read("/proc/sys/kernel/osrelease")),
        file_system(&ground.dir),
        others.join(", "),
    ))
}

/// A zot that was built without its Makefile does not know its version, but Go does.
fn version_of_zot(zot: &Path) -> String {
    let modules = Command::new("go").args(["version", "-m"]).arg(zot).output().map(|output| output.stdout);
    let modules = String::from_utf8_lossy(&modules.unwrap_or_default()).into_owned();
    let version = modules.lines().find_map(|line| line.split_once("zot/v2\t")?.1.split('\t').next());
    version_in(version.unwrap_or_default()).to_owned()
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
pub(crate) fn fill_page_cache(path: &Path) -> io::Result<()> {
    let free = value(&read("/proc/meminfo"), "MemFree").and_then(|kib| kib.split(' ').next()?.parse::<u64>().ok());
    let mut file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
    let filled = file.seek(SeekFrom::End(0))?;
    file.set_len(filled + free.unwrap_or_default() * 1024)?;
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

/// The version that a program prints, on stdout or stderr.
fn version(program: &Path, flag: &str) -> String {
    let printed = Command::new(program).arg(flag).output().map(|output| [output.stdout, output.stderr].concat());
    version_in(&String::from_utf8_lossy(&printed.unwrap_or_default())).to_owned()
}

/// The first number with a dot inside.
fn version_in(text: &str) -> &str {
    let mut numbers = text.split(|c: char| c != '.' && !c.is_ascii_digit());
    numbers.find(|number| number.trim_matches('.').contains('.')).unwrap_or("of unknown version")
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|line| Some(line.strip_prefix(key)?.split_once(':')?.1.trim()))
}
