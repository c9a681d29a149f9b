//! The memory that this process and its children may use.

use std::path::Path;

/// The machine's memory in bytes, or the lowest limit of this process's cgroup and of those above it. `None`: unknown.
#[must_use]
pub fn memory_limit() -> Option<u64> {
    limit_by(|path| std::fs::read_to_string(path).ok())
}

fn limit_by(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| {
        let kilobytes = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?.split_whitespace().next()?;
        kilobytes.parse::<u64>().ok()?.checked_mul(1024)
    });
    let mut limits = Vec::from_iter(machine);
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let Some((controllers, group)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(":/")) else {
            continue;
        };
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            "memory" => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => continue,
        };
        // A container may have its own group mounted as the root, which is the last ancestor.
        let files = Path::new(group).ancestors().map(|group| Path::new(root).join(group).join(file));
        limits.extend(files.filter_map(|file| read(&file)?.trim().parse::<u64>().ok()));
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_counts() {
        let files = [
            ("/proc/meminfo", "MemFree: 1 kB\nMemTotal:    8 kB\n"),
            ("/sys/fs/cgroup/free/memory.max", "max\n"),
            ("/sys/fs/cgroup/wide/memory.max", "9000\n"),
            ("/sys/fs/cgroup/slice/memory.max", "2000\n"),
            ("/sys/fs/cgroup/slice/small/memory.max", "1000\n"),
            ("/sys/fs/cgroup/slice/large/memory.max", "3000\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "4000\n"),
        ];
        for (groups, limit) in [
            ("", 8192),
            ("0::/free\n", 8192),
            ("0::/wide\n", 8192),
            ("0::/slice/small\n", 1000),
            ("0::/slice/large\n", 2000),
            ("5:cpu:/slice\n4:memory:/docker/1f\n0::/\n", 4000),
        ] {
            let all = || files.into_iter().chain([("/proc/self/cgroup", groups)]);
            let read = |path: &Path| all().find(|(name, _)| path == Path::new(name)).map(|(_, text)| text.to_owned());
            assert_eq!(limit_by(read), Some(limit), "{groups}");
        }
        assert!(limit_by(|_| None).is_none() && memory_limit().is_some());
    }
}
