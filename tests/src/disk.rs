//! [`SmallDisk`]: a file system that a test can fill.

use std::path::Path;
use std::process::Command;

use crate::tools;

/// A small file system of its own; unmounted when dropped.
pub struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    /// Mounts it, or skips the test if mounting is not allowed.
    pub fn mount(size: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mounted = Command::new(tools::require("mount"))
            .args(["-t", "tmpfs", "-o", &format!("size={size},mode=0700"), "tmpfs"])
            .arg(folder.path())
            .output()
            .unwrap();
        if !mounted.status.success() {
            tools::skip("a test may not mount a file system here");
        }
        Self(folder)
    }

    /// Its mount point.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new(tools::require("umount")).arg(self.path()).status();
    }
}
