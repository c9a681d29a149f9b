//! A directory for one test, gone when it ends.
#![allow(missing_docs, clippy::unwrap_used, clippy::new_without_default, reason = "for tests only")]

use std::path::{Path, PathBuf};

use protocol::io::Entropy;

use super::RealEntropy;

/// An empty directory of this test's own.
#[derive(Debug)]
pub struct Scratch(PathBuf);

impl Scratch {
    pub fn new() -> Self {
        let mut name = [0; 8];
        RealEntropy.fill(&mut name);
        let path = std::env::temp_dir().join(format!("portolan-test-{:016x}", u64::from_be_bytes(name)));
        std::fs::create_dir(&path).unwrap();
        Self(path)
    }

    pub fn root(&self) -> &Path {
        &self.0
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
