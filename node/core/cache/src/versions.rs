//! The versions of a cached tag, for the registry's choice of a fallback.

use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Tag};

use crate::{CacheError, ProxiedRepository, ProxyCache};

impl ProxyCache {
    /// The digest that an upstream last reported for a tag, to any site.
    pub fn newest(&self, proxied: &ProxiedRepository, tag: &Tag) -> Result<Option<Digest>, CacheError> {
        Ok(self.0.last(proxied, tag)?.map(|last| last.digest))
    }

    /// The versions of a tag that this site has seen, newest first.
    pub fn versions(&self, proxied: &ProxiedRepository, tag: &Tag) -> Vec<Digest> {
        let index = self.0.index();
        proxied.repositories().flat_map(|name| index.versions((proxied.scope, name), tag)).collect()
    }

    /// The tags whose earlier versions are protected from eviction.
    pub fn moved_tags(&self) -> Vec<(ScopeId, RepositoryName, Tag)> {
        self.0.index().moved_tags()
    }

    /// Ends the protection of a tag's versions before `oldest`; `None`: of all its earlier versions.
    pub fn forget_versions(&self, (scope, name, tag): &(ScopeId, RepositoryName, Tag), oldest: Option<Digest>) {
        if self.0.index().forget_versions((*scope, name), tag, oldest) {
            self.0.record(|_, _| ());
        }
    }

    /// Sets the most bytes of all caches together. The next round of eviction obeys it.
    pub fn set_max_bytes(&self, bytes: Option<u64>) {
        *self.0.max_bytes.lock() = bytes;
    }

    /// The most bytes that a project's cache may hold.
    pub fn capacity(&self, proxied: &ProxiedRepository) -> u64 {
        proxied.settings.bytes.into_iter().chain(*self.0.max_bytes.lock()).min().unwrap_or(u64::MAX)
    }
}
