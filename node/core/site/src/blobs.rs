//! The mesh's port to this node's blobs, implemented over the store.

use std::io;
use std::sync::Arc;

use base::workers::{TaskScope, yield_now};
use bytes::Bytes;
use mesh::exchange::PeerBlobRequest;
use mesh::link::Link;
use mesh::ports::{BlobArrival, BlobInfo, BlobRights, BlobSource, PortFuture};
use model::Model;
use protocol::identity::NodeKey;
use protocol::io::File;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::transfer::TransferClass;
use protocol::tree::{GROUP, outboard_len};
use protocol::{Digest, RepositoryName};
use storage::Store;
use storage::blobs::OpenBlob;

use crate::membership::Site;
use crate::residency::RepositoryResidency;

/// Most repositories of one blob that are read on the threads that serve pulls.
const MOST_REPOSITORIES: usize = 1024;

/// Returns the scope that a blob request names instead of a project's, to get the blob only from this repository.
#[must_use]
pub fn repository_scope(project: &ScopeId, repository: &RepositoryName) -> ScopeId {
    ScopeId(blake3::derive_key("portolan repository scope 1", &[&project.0, repository.as_str().as_bytes()].concat()))
}

/// The source of this node's blobs for peers.
#[derive(Debug)]
pub struct SiteBlobs {
    /// The store.
    pub store: Arc<Store>,
    /// The site, for access checks.
    pub site: Arc<Site>,
    /// The policies that keep bytes in their regions.
    pub model: Arc<Model>,
    /// The task scope for reads that block on the disk.
    pub scope: TaskScope,
}

impl SiteBlobs {
    fn allows_region(&self, peer: &NodeKey, scope: ScopeId, repository: &RepositoryName) -> bool {
        let residency = self.model.read(|snapshot| RepositoryResidency::in_scope(snapshot, Some(scope), repository));
        self.site.check_residency(residency.as_ref(), peer).is_ok()
    }

    /// Whether a repository of the project has these bytes and allows the peer's region.
    async fn is_in_reach(&self, peer: &NodeKey, scope: ScopeId, digest: Digest) -> io::Result<bool> {
        if !self.site.is_in(&scope, &digest).map_err(io::Error::other)? {
            return Ok(false);
        }
        // A policy that came with the image may be stored and not yet in the model.
        self.model.refresh().map_err(io::Error::other)?;
        let is_confined = self.model.read(|snapshot| {
            let rules = snapshot.placement_rules();
            rules.in_scope(None).chain(rules.in_scope(Some(scope))).any(|it| !it.policy().allowed_regions.is_empty())
        });
        if !is_confined {
            return Ok(true);
        }
        // Any account can put a blob into very many repositories.
        let store = Arc::clone(&self.store);
        let holders = move || store.meta().holders_in(&scope, &digest);
        let holders = self.scope.run_blocking("holders of a blob", holders).await.map_err(io::Error::other)?;
        for repository in holders.map_err(io::Error::other)? {
            if self.allows_region(peer, scope, &repository) {
                return Ok(true);
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(false)
    }

    async fn part(&self, open: Option<OpenBlob>, offset: u64, limit: usize) -> io::Result<Bytes> {
        let Some(OpenBlob { file, size }) = open else { return Err(io::ErrorKind::NotFound.into()) };
        let left = usize::try_from(size.saturating_sub(offset)).unwrap_or(usize::MAX);
        read_part(&self.scope, &file, offset, limit.min(left)).await
    }
}

/// Reads `len` bytes, or up to the end of the file: inline if they are in memory, else on the blocking pool.
pub async fn read_part(scope: &TaskScope, file: &Arc<dyn File>, offset: u64, len: usize) -> io::Result<Bytes> {
    let (mut part, file) = (vec![0; len], Arc::clone(file));
    match file.read_cached_at(&mut part, offset) {
        Ok(read) if read == part.len() => return Ok(part.into()),
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
        Err(error) => return Err(error),
    }
    let read = scope.run_blocking("read for a peer", move || {
        let read = file.read_full_at(&mut part, offset)?;
        part.truncate(read);
        io::Result::Ok(part)
    });
    Ok(read.await.map_err(io::Error::other)??.into())
}

impl BlobSource for SiteBlobs {
    fn held<'a>(&'a self, digest: &'a Digest) -> PortFuture<'a, Option<BlobInfo>> {
        Box::pin(async move {
            let row = self.store.meta().held(digest).map_err(io::Error::other)?;
            let row = row.filter(|row| row.quarantined.is_none());
            Ok(row.map(|row| BlobInfo { size: row.size, root: row.root }))
        })
    }

    fn is_damaged<'a>(&'a self, digest: &'a Digest) -> PortFuture<'a, bool> {
        Box::pin(async move {
            let row = self.store.meta().held(digest).map_err(io::Error::other)?;
            Ok(row.is_some_and(|row| row.quarantined.is_some()))
        })
    }

    fn arriving<'a>(&'a self, peer: NodeKey, request: &'a PeerBlobRequest) -> PortFuture<'a, BlobArrival> {
        Box::pin(async move {
            let Some(downloads) = self.site.exchanges().and_then(|it| it.downloads.clone()) else {
                return Ok(BlobArrival::None);
            };
            downloads.arriving(peer, request).await
        })
    }

    fn sent(&self, link: &Link, class: TransferClass, bytes: u64) {
        if let Some(downloads) = self.site.exchanges().as_ref().and_then(|it| it.downloads.as_ref()) {
            downloads.sent(link, class, bytes);
        }
    }

    fn read<'a>(&'a self, digest: &'a Digest, offset: u64, limit: usize) -> PortFuture<'a, Bytes> {
        Box::pin(async move {
            self.part(self.store.load_and_keep(digest).await.map_err(io::Error::other)?, offset, limit).await
        })
    }

    fn read_tree<'a>(&'a self, digest: &'a Digest, offset: u64, limit: usize) -> PortFuture<'a, Bytes> {
        Box::pin(async move {
            let blob = self.store.load_and_keep(digest).await.map_err(io::Error::other)?;
            let open = self.store.open_tree(digest).map_err(io::Error::other)?;
            if blob.is_some_and(|blob| blob.size <= GROUP as u64 || outboard_len(blob.size) <= offset) {
                return Ok(Bytes::new());
            }
            self.part(open, offset, limit).await
        })
    }
}

impl BlobRights for SiteBlobs {
    fn may_give<'a>(&'a self, peer: &'a NodeKey, scope: &'a ScopeId, digest: &'a Digest) -> PortFuture<'a, bool> {
        Box::pin(async move {
            let (roster, meta) = (self.site.records().present(), self.store.meta());
            if roster.may_hold(peer, scope) && self.is_in_reach(peer, *scope, *digest).await? {
                return Ok(true);
            }
            let mut holders = meta.blob_repositories(digest, MOST_REPOSITORIES).map_err(io::Error::other)?;
            if holders.len() == MOST_REPOSITORIES {
                // Any account can put a blob into that many repositories.
                let (store, digest) = (Arc::clone(&self.store), *digest);
                let all = move || store.meta().blob_repositories(&digest, usize::MAX);
                let all = self.scope.run_blocking("holders of a blob", all).await.map_err(io::Error::other)?;
                holders = all.map_err(io::Error::other)?;
            }
            for (at, repository) in holders.into_iter().enumerate() {
                if at % 64 == 63 {
                    yield_now().await;
                }
                let project = meta.scope(&repository.project()).map_err(io::Error::other)?;
                if let Some(project) = project.filter(|project| repository_scope(project, &repository) == *scope) {
                    return Ok(roster.may_hold(peer, &project) && self.allows_region(peer, project, &repository));
                }
            }
            yield_now().await;
            Ok(false)
        })
    }
}
