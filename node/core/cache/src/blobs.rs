//! Blobs of upstreams. A stored blob is linked if a manifest of the repository names it. Otherwise `fetch` downloads
//! it, once for all concurrent clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::ProjectEntry;
use protocol::Digest;
use protocol::record::ScopeId;
use storage::store::StoreError;
use transfer::{ContentSource, DownloadReader, FetchBasis, FetchError, WantedContent};

use crate::index::{CacheIndex, Named};
use crate::source::FromUpstream;
use crate::{CacheError, Inner, ProxiedRepository, ProxyCache};

/// A download of this many bytes leaves partial data behind when the process is killed.
const LARGE: u64 = 1 << 20;

/// A blob that was found.
#[derive(Clone, Debug)]
pub enum CachedBlob {
    /// It is now linked into the repository.
    Linked,
    /// It is being downloaded.
    Coming(DownloadReader),
}

impl ProxyCache {
    /// Returns the size of a blob that is not in the repository yet, if one of the repository's manifests states it.
    pub fn size(&self, place: &ProxiedRepository, digest: &Digest) -> Option<u64> {
        self.0.said_of(place, digest).map(|named| named.size)
    }

    /// Asks the upstreams for the size of a blob that no manifest here names.
    ///
    /// # Errors
    /// [`CacheError`], if no upstream has it and one is unavailable.
    pub async fn size_there(&self, place: &ProxiedRepository, digest: &Digest) -> Result<Option<u64>, CacheError> {
        place.taken()?;
        self.0.check_prefetched(place, digest)?;
        let mut why = None;
        for upstream in &place.upstreams {
            let said = match self.client(upstream, place.party).await {
                Ok(client) => client.blob_size(&place.remote, digest).await,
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
    pub fn hit(&self, place: &ProxiedRepository, digest: &Digest, size: u64) {
        self.0.numbers.uses.hit(place, size);
        if !place.is_look {
            self.0.note(|shelf, now| shelf.blob(place.whose(), *digest, size, now));
        }
    }

    /// Links or fetches a blob that is not in the repository yet.
    pub async fn blob(&self, place: &ProxiedRepository, digest: &Digest) -> Result<CachedBlob, CacheError> {
        place.taken()?;
        self.0.check_prefetched(place, digest)?;
        let named = self.0.said_of(place, digest);
        if let Some(named) = named
            && self.may_link(place, digest).await?
            && self
                .0
                .parts
                .store
                .link_held((&place.repository, Some(place.scope)), digest, self.0.act())
                .await
                .map_err(CacheError::from)?
        {
            self.0.note(|shelf, now| shelf.blob(place.whose(), *digest, named.size, now));
            return Ok(CachedBlob::Linked);
        }
        self.0.numbers.uses.miss(place);
        // Resuming a download after a crash needs its image in the index, since a client may request the layer alone.
        if named.is_some_and(|named| named.size >= LARGE) && self.0.unwritten.swap(false, Ordering::Relaxed) {
            self.0.write().await;
        }
        let ids = model::kept_upstreams(&place.proxied.upstreams);
        // A client that only knows a digest shares no download with others, unless their content is public.
        let is_public =
            self.0.parts.directory.read(|book| book.project_of(&place.scope).is_some_and(|it| it.settings.public));
        let ground = if named.is_some() && is_public { ids } else { format!("{ids} {}", place.repository) };
        let wanted = WantedContent {
            repository: place.repository.clone(),
            project: Some(place.scope),
            digest: *digest,
            size: named.map(|named| named.size),
            root: None,
            image: named.map(|named| named.by),
            ground: FetchBasis::Upstream(ground.into()),
        };
        let share = self.0.shares.of(place.repository.project(), &place.proxied);
        let source = |(rank, upstream): (usize, &_)| {
            let (mirror, upstream) = (Arc::clone(&self.0), Arc::clone(upstream));
            let (repository, share) = (place.remote.clone(), Arc::clone(&share));
            Arc::new(FromUpstream { mirror, upstream, rank, repository, share, party: place.party })
                as Arc<dyn ContentSource>
        };
        let sources = self.0.parts.fetch.neighbours().into_iter().chain(place.upstreams.iter().enumerate().map(source));
        let begun = self.0.parts.fetch.blob(wanted, sources.collect()).await;
        let follower = begun.map_err(|error| failed(error, place))?;
        let size = follower.size();
        if !place.is_look {
            self.0.numbers.uses.served(place, size);
        }
        self.0.note(|shelf, now| shelf.blob(place.whose(), *digest, size, now));
        Ok(CachedBlob::Coming(follower))
    }

    /// Whether a stored blob may be linked into this repository: it is public, or it came from the same upstreams and
    /// one of them has it in this repository. A manifest is no proof, since anyone who can push there can name any
    /// digest.
    async fn may_link(&self, place: &ProxiedRepository, digest: &Digest) -> Result<bool, CacheError> {
        if self.0.is_held_by(digest, |project, _| project.settings.public).await? {
            return Ok(true);
        }
        // Content pushed to a project before it became a proxy did not come from the upstreams.
        let came_from_there = |project: &ProjectEntry, shelf: &CacheIndex| {
            let upstreams = project.proxied.as_ref().map(|proxied| &proxied.upstreams);
            upstreams == Some(&place.proxied.upstreams) && shelf.names(&project.scope, digest)
        };
        Ok(self.0.is_held_by(digest, came_from_there).await?
            && matches!(Box::pin(self.size_there(place, digest)).await, Ok(Some(_))))
    }
}

impl Inner {
    /// A project that serves only prefetched images fetches no digest but the parts of these.
    pub(super) fn check_prefetched(&self, place: &ProxiedRepository, digest: &Digest) -> Result<(), CacheError> {
        if place.only_prefetched && self.said_of(place, digest).is_none() { Err(CacheError::Pinned) } else { Ok(()) }
    }

    fn said_of(&self, place: &ProxiedRepository, digest: &Digest) -> Option<Named> {
        let shelf = self.shelf();
        place.repositories().find_map(|name| shelf.named((place.scope, name), digest))
    }

    /// Whether one of the chosen projects holds a blob.
    async fn is_held_by(
        &self,
        digest: &Digest,
        is_chosen: impl Fn(&ProjectEntry, &CacheIndex) -> bool,
    ) -> Result<bool, CacheError> {
        let open: Vec<ScopeId> = {
            let shelf = self.shelf();
            let open = |project: &&Arc<ProjectEntry>| is_chosen(project, &shelf);
            self.parts.directory.read(|book| book.projects().filter(open).map(|project| project.scope).collect())
        };
        for project in open {
            tokio::task::coop::consume_budget().await;
            if self.parts.store.meta().is_in_project(digest, &project).await.map_err(StoreError::from)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Maps a failed blob download to a cache error.
pub(super) fn failed(error: FetchError, place: &ProxiedRepository) -> CacheError {
    match error {
        FetchError::Absent => CacheError::Absent(place.names()),
        FetchError::Unreachable(why) | FetchError::Wrong(why) => CacheError::Broken(why),
        FetchError::Unkept(why) => CacheError::Here(why),
        FetchError::Forbidden(refusal) => CacheError::Here(refusal.to_string()),
    }
}
