//! The copy of the cache index from a site's leader to its followers.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use base::workers::LostTask;

use crate::{Inner, ProxyCache};

/// The index of a proxy cache, as bytes.
#[derive(Debug)]
pub struct SharedIndex(Arc<Inner>);

impl ProxyCache {
    /// Returns the handle for copying the index.
    #[must_use]
    pub fn shared_index(&self) -> SharedIndex {
        SharedIndex(Arc::clone(&self.0))
    }
}

impl SharedIndex {
    /// A number that changes whenever the index is saved with changes.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.0.write_at.load(Ordering::Relaxed)
    }

    /// Encodes the index.
    pub async fn export(self) -> Result<Vec<u8>, LostTask> {
        let scope = self.0.parts.scope.clone();
        scope.run_blocking("encode the cache index", move || self.0.index().to_bytes()).await
    }

    /// Replaces the index, in memory and in its file.
    pub async fn import(self, bytes: Vec<u8>) -> io::Result<()> {
        let scope = self.0.parts.scope.clone();
        // A repository closes when new content arrives, which changes the index too.
        self.0.reload_audiences().await.map_err(io::Error::other)?;
        let replace = move || {
            let index = self.0.parts.decode_index(&bytes);
            *self.0.index() = index;
            self.0.parts.note.write(&bytes)
        };
        scope.run_blocking("replace the cache index", replace).await.map_err(io::Error::other)?
    }
}
