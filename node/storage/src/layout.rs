//! The names at the top of a data directory, and what a back-up does with each.

/// The metadata's file.
pub const METADATA: &str = "meta.redb";
/// The file that whoever works in the directory holds a lock on.
pub const LOCK: &str = "lock";
/// The history of the node's figures.
pub const SERIES: &str = "series";
/// The scanner's databases and working folders.
pub const SCANNER: &str = "scanner";
/// The metadata's name until a restore is complete. No node starts in a directory that has it.
pub const UNFINISHED_RESTORE: &str = "unfinished-restore";
/// What file systems put into an empty directory.
pub const OF_THE_DISK: [&str; 2] = ["lost+found", ".snapshot"];

/// What a back-up does with a file or folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InBackup {
    /// Copied as it is found: its files are small, and replaced whole when they change.
    AsFound,
    /// Copied so that it fits one snapshot of the metadata.
    WithSnapshot,
    /// Left out: a node makes it again, or promised nobody to keep it.
    LeftOut,
}

/// What a node has in its data directory, up to the first dot of the name.
pub const ENTRIES: [(&str, InBackup); 18] = [
    ("identity", InBackup::AsFound),
    ("caches", InBackup::AsFound),
    ("logins", InBackup::AsFound),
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
    (SERIES, InBackup::LeftOut),
    (SCANNER, InBackup::LeftOut),
];

/// What a back-up does with this name; `None`: no node makes such a file.
#[must_use]
pub fn entry(name: &str) -> Option<InBackup> {
    let stem = name.split('.').next()?;
    ENTRIES.iter().find(|(known, _)| *known == stem).map(|(_, in_backup)| *in_backup)
}
