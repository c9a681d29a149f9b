//! Blobs of upstreams. A stored blob is linked if a manifest of the repository names it. Otherwise `fetch` downloads
//! it, once for all concurrent clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::ProjectEntry;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};
use storage::store::StoreError;
use transfer::{ContentSource, DownloadReader, FetchBasis, FetchError, WantedContent};

use crate::index::{CacheIndex, Named};
use crate::source::FromUpstream;
use crate::{CacheError, Inner, ProxiedRepository, ProxyCache};

/// A download of this many bytes leaves partial data behind when the process is killed.
const LARGE: u64 = 1 << 20;

/// The most repositories of a blob that are searched for a public one. Without one the blob is downloaded again.
const MAX_HOLDERS: usize = 10_000;

/// A blob that was found.
#[derive(Clone, Debug)]
pub enum CachedBlob {
    /// It is now linked into the repository.
    Linked,
    /// It is being downloaded.
    Downloading(DownloadReader),
}

impl ProxyCache {
    /// Returns the size of a blob that is not in the repository yet, if one of the repository's manifests states it.
    pub fn size(&self, proxied: &ProxiedRepository, digest: &Digest) -> Option<u64> {
        self.0.said_of(proxied, digest).map(|named| named.size)
    }

    /// Asks the upstreams for the size of a blob that no manifest here names.
    ///
    /// # Errors
    /// [`CacheError`], if no upstream has it and one is unavailable.
    #[base::boxed]
    pub async fn size_there(&self, proxied: &ProxiedRepository, digest: &Digest) -> Result<Option<u64>, CacheError> {
        proxied.check_included()?;
        self.0.check_prefetched(proxied, digest)?;
        let mut why = None;
        for upstream in &proxied.upstreams {
            let said = match self.0.direct_client(upstream, proxied).await {
                Ok(client) => client.blob_size(&proxied.remote, digest).await,
                Err(error) => Err(error),
            };
            match said {
                Ok(Some(size)) => return Ok(Some(size)),
                Ok(None) => {}
                Err(error) => why = Some(error),
            }
        }
        why.map_or(Ok(None), |error| Err(error.into()))
    }

    /// Records a cache hit for a blob.
    pub fn hit(&self, proxied: &ProxiedRepository, digest: &Digest, size: u64) {
        self.0.numbers.uses.hit(proxied, size);
        if !proxied.is_uncounted {
            self.0.record(|index, now| index.blob(proxied.whose(), *digest, size, now));
        }
    }

    /// Links or fetches a blob that is not in the repository yet.
    pub async fn blob(&self, proxied: &ProxiedRepository, digest: &Digest) -> Result<CachedBlob, CacheError> {
        proxied.check_included()?;
        self.0.check_prefetched(proxied, digest)?;
        let named = self.0.said_of(proxied, digest);
        if let Some(named) = named
            && self.may_link(proxied, digest).await?
            && self
                .0
                .parts
                .store
                .link_held((&proxied.repository, Some(proxied.scope)), digest, self.0.act())
                .await
                .map_err(CacheError::from)?
        {
            self.0.record(|index, now| index.blob(proxied.whose(), *digest, named.size, now));
            return Ok(CachedBlob::Linked);
        }
        self.0.numbers.uses.miss(proxied);
        // Resuming a download after a crash needs its image in the index, since a client may request the layer alone.
        if named.is_some_and(|named| named.size >= LARGE) && self.0.unwritten.swap(false, Ordering::Relaxed) {
            self.0.write().await;
        }
        let ids = model::kept_upstreams(&proxied.settings.upstreams);
        // A client that only knows a digest shares no download with others, unless their content is public.
        let is_public = self.0.is_public(&proxied.repository);
        let ground = if named.is_some() && is_public { ids } else { format!("{ids} {}", proxied.repository) };
        let wanted = WantedContent {
            repository: proxied.repository.clone(),
            project: Some(proxied.scope),
            digest: *digest,
            size: named.map(|named| named.size),
            root: None,
            image: named.map(|named| named.by),
            basis: FetchBasis::Upstream(ground.into()),
        };
        let share = self.0.shares.of(proxied.repository.project(), &proxied.settings);
        let source = |(rank, upstream): (usize, &_)| {
            let (cache, upstream) = (Arc::clone(&self.0), Arc::clone(upstream));
            let (proxied, share) = (proxied.clone(), Arc::clone(&share));
            Arc::new(FromUpstream { mirror: cache, upstream, rank, proxied, share }) as Arc<dyn ContentSource>
        };
        let (fetch, has_sites) =
            (&self.0.parts.fetch, named.is_some() && !self.0.online_sites(proxied).await.is_empty());
        let sites = if has_sites { fetch.through_sites(self.0.fetchers(proxied).await) } else { None };
        let (first, last) = if self.0.prefers_sites(proxied) { (sites, None) } else { (fetch.neighbours(), sites) };
        let sources = first.into_iter().chain(proxied.upstreams.iter().enumerate().map(source)).chain(last);
        let begun = self.0.parts.fetch.blob(wanted, sources.collect()).await;
        let follower = begun.map_err(|error| failed(error, proxied))?;
        let size = follower.size();
        if !proxied.is_uncounted {
            self.0.numbers.uses.served(proxied, size);
        }
        self.0.record(|index, now| index.blob(proxied.whose(), *digest, size, now));
        Ok(CachedBlob::Downloading(follower))
    }

    /// Whether a stored blob may be linked into this repository: it is public, or it came from the same upstreams and
    /// one of them has it in this repository. A manifest is no proof, since anyone who can push there can name any
    /// digest.
    #[base::boxed]
    async fn may_link(&self, place: &ProxiedRepository, digest: &Digest) -> Result<bool, CacheError> {
        let holders = self.0.parts.store.meta().blob_repositories(digest, MAX_HOLDERS).map_err(StoreError::from)?;
        if holders.iter().any(|holder| self.0.is_public(holder)) {
            return Ok(true);
        }
        // Content pushed to a project before it became a proxy did not come from the upstreams.
        let came_from_there = |project: &ProjectEntry, index: &CacheIndex| {
            let upstreams = project.proxied.as_ref().map(|proxied| &proxied.upstreams);
            upstreams == Some(&place.settings.upstreams) && index.names(&project.scope, digest)
        };
        Ok(!self.0.prefers_sites(place)
            && self.0.is_held_by(digest, came_from_there).await?
            && matches!(self.size_there(place, digest).await, Ok(Some(_))))
    }
}

impl Inner {
    /// A project that serves only prefetched images fetches no digest but the parts of these.
    pub(super) fn check_prefetched(&self, proxied: &ProxiedRepository, digest: &Digest) -> Result<(), CacheError> {
        if proxied.only_prefetched && self.said_of(proxied, digest).is_none() {
            Err(CacheError::Pinned)
        } else {
            Ok(())
        }
    }

    fn said_of(&self, proxied: &ProxiedRepository, digest: &Digest) -> Option<Named> {
        let index = self.index();
        proxied.repositories().find_map(|name| index.named((proxied.scope, name), digest))
    }

    /// Whether everybody may read a repository.
    fn is_public(&self, repository: &RepositoryName) -> bool {
        self.parts.model.read(|snapshot| {
            let project = snapshot.project_of_repository(repository);
            project.is_some_and(|project| snapshot.is_public_in(project, repository) && !snapshot.is_behind(project))
        })
    }

    /// Whether one of the chosen projects holds a blob.
    async fn is_held_by(
        &self,
        digest: &Digest,
        is_chosen: impl Fn(&ProjectEntry, &CacheIndex) -> bool,
    ) -> Result<bool, CacheError> {
        let open: Vec<ScopeId> = {
            let index = self.index();
            let open = |project: &&Arc<ProjectEntry>| is_chosen(project, &index);
            self.parts.model.read(|snapshot| {
                snapshot
                    .projects()
                    .filter(|it| open(it) && !snapshot.is_behind(it))
                    .map(|project| project.scope)
                    .collect()
            })
        };
        for project in open {
            tokio::task::coop::consume_budget().await;
            if self.parts.store.meta().is_in_project(digest, &project).map_err(StoreError::from)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Maps a failed blob download to a cache error.
pub(super) fn failed(error: FetchError, proxied: &ProxiedRepository) -> CacheError {
    match error {
        FetchError::Absent => CacheError::Absent(proxied.names()),
        FetchError::Unreachable(why) | FetchError::Wrong(why) => CacheError::Broken(why),
        FetchError::Unkept(why) => CacheError::Here(why),
        FetchError::Forbidden(refusal) => CacheError::Here(refusal.to_string()),
    }
}
