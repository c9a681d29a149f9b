//! The names at the top of a data directory, and what a back-up does with each.

/// The metadata's file.
pub const METADATA: &str = "meta.redb";
/// The lock file, held by any process that works in the directory.
pub const LOCK: &str = "lock";
/// The history of the node's metrics.
pub const SERIES: &str = "series";
/// The bytes that crossed the uplink, by month.
pub const UPLINK: &str = "uplink";
/// The last trusted time.
pub const CLOCK: &str = "clock";
/// Copies of the small files of `identity/`, without the node's and the root's keys.
pub const SPARE: &str = "spare";
/// A copy of the sets of images in use.
pub const IN_USE: &str = "in-use";
/// The scanner's databases and working folders.
pub const SCANNER: &str = "scanner";
/// The programs that the node has downloaded for itself.
pub const PROGRAMS: &str = "programs";
/// The metadata's name until a restore is complete. No node starts in a directory that has it.
pub const UNFINISHED_RESTORE: &str = "unfinished-restore";
/// Entries that file systems create in an empty directory.
pub const OF_THE_DISK: [&str; 2] = ["lost+found", ".snapshot"];

/// The treatment of a file or folder in a back-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InBackup {
    /// Copied as it is found: its files are small, and replaced whole when they change.
    AsFound,
    /// Copied consistently with one snapshot of the metadata.
    WithSnapshot,
    /// Omitted: the node recreates it, or does not guarantee to keep it.
    LeftOut,
}

/// The top-level entries of a data directory, by their name up to the first dot.
pub const ENTRIES: [(&str, InBackup); 24] = [
    ("identity", InBackup::AsFound),
    ("caches", InBackup::AsFound),
    ("logins", InBackup::AsFound),
    ("setup", InBackup::AsFound),
    ("meta", InBackup::WithSnapshot),
    ("blobs", InBackup::WithSnapshot),
    ("audit", InBackup::WithSnapshot),
    (LOCK, InBackup::LeftOut),
    ("portolan", InBackup::LeftOut),
    ("run", InBackup::LeftOut),
    ("address", InBackup::LeftOut),
    ("uploads", InBackup::LeftOut),
    ("trash", InBackup::LeftOut),
    ("quarantine", InBackup::LeftOut),
    ("snapshots", InBackup::LeftOut),
    // No back-up is taken while it holds metadata.
    ("earlier", InBackup::LeftOut),
    ("ballast", InBackup::LeftOut),
    (CLOCK, InBackup::LeftOut),
    (SPARE, InBackup::LeftOut),
    (IN_USE, InBackup::LeftOut),
    (SERIES, InBackup::LeftOut),
    (UPLINK, InBackup::LeftOut),
    (SCANNER, InBackup::LeftOut),
    (PROGRAMS, InBackup::LeftOut),
];

/// Returns the treatment of `name` in a back-up, or `None` if a node creates no such file.
#[must_use]
pub fn entry(name: &str) -> Option<InBackup> {
    let stem = name.split('.').next()?;
    ENTRIES.iter().find(|(known, _)| *known == stem).map(|(_, in_backup)| *in_backup)
}
