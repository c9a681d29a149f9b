//! A description of this machine, for support bundles.

use std::collections::BTreeMap;

/// The facts that are a line of a file: the name, the file, and the start of the line.
const LINES: [(&str, &str, &str); 7] = [
    ("distribution", "/etc/os-release", "PRETTY_NAME="),
    ("load", "/proc/loadavg", ""),
    ("memory", "/proc/meminfo", "MemTotal:"),
    ("memory_available", "/proc/meminfo", "MemAvailable:"),
    ("pressure_io", "/proc/pressure/io", "some"),
    ("pressure_memory", "/proc/pressure/memory", "some"),
    ("udp_receive_buffer_limit", "/proc/sys/net/core/rmem_max", ""),
];

/// Describes the machine as this process sees it.
#[must_use]
pub fn describe_machine() -> BTreeMap<String, String> {
    let system = rustix::system::uname();
    let asked = [
        ("architecture", Some(std::env::consts::ARCH.to_owned())),
        ("cores", std::thread::available_parallelism().ok().map(|cores| cores.to_string())),
        ("host", Some(system.nodename().to_string_lossy().into_owned())),
        ("kernel", Some(system.release().to_string_lossy().into_owned())),
        ("memory_limit", super::memory_limit().map(|bytes| format!("{} kB", bytes >> 10))),
    ];
    let read = LINES.map(|(name, file, start)| {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        (name, text.lines().find_map(|line| Some(line.strip_prefix(start)?.trim().trim_matches('"').to_owned())))
    });
    asked.into_iter().chain(read).map(|(name, fact)| (name.into(), fact.unwrap_or_else(|| "unknown".into()))).collect()
}
