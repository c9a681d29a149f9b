//! Downloads for other sites: serves a blob while it arrives, and fetches one at a site's request.

use std::io;

use cache::{CachedBlob, ProxiedRepository};
use mesh::exchange::{FetchOrder, PeerBlobRequest, Supply};
use mesh::link::Link;
use mesh::ports::{BlobArrival, PortFuture};
use protocol::identity::NodeKey;
use protocol::transfer::TransferClass;
use protocol::{Digest, Reference};
use site::services::SharedDownloads;
use transfer::Download;

use crate::Placement;

/// No download is started for another site while this many are running. A project's other slots are for this site's
/// clients.
const MAX_RUNNING: usize = 72;

/// No download is started for a site that already has this many bytes, since they would cross the uplink again.
const MAX_PROGRESS: u64 = 4 << 20;

impl SharedDownloads for Placement {
    fn arriving<'a>(&'a self, peer: NodeKey, request: &'a PeerBlobRequest) -> PortFuture<'a, BlobArrival> {
        Box::pin(async move {
            // A policy that came with the image may be stored and not yet in the model.
            self.model.refresh().map_err(io::Error::other)?;
            let download = match &request.terms.supply {
                Supply::Fetch(order) if self.transfers.may_serve(&peer, &request.scope, &order.repository) => {
                    self.follow_order(peer, request, order).await
                }
                Supply::Arriving => self.transfers.download_for(&peer, request, false).ok_or(BlobArrival::None),
                Supply::Fetch(_) | Supply::Stored => Err(BlobArrival::None),
            };
            Ok(match download {
                Ok(download) => self.transfers.share(download).await.map_or(BlobArrival::None, BlobArrival::Blob),
                Err(answer) => answer,
            })
        })
    }

    fn sent(&self, link: &Link, class: TransferClass, bytes: u64) {
        self.transfers.count_sent(link, class, bytes);
    }
}

impl Placement {
    /// Returns the download for a fetch order from a site that may hold its repository, or else the response to send.
    /// The rules are those of a pull at this site: a manifest of the repository must name the blob.
    async fn follow_order(
        &self,
        peer: NodeKey,
        request: &PeerBlobRequest,
        order: &FetchOrder,
    ) -> Result<Download, BlobArrival> {
        let (FetchOrder { repository, image, passed }, is_metered) = (order, self.transfers.is_metered_here());
        if self.transfers.awaits(peer, request.digest) {
            return Err(BlobArrival::Declined);
        } else if let Some(running) = self.transfers.download_for(&peer, request, !is_metered) {
            return Ok(running);
        }
        let is_able = !is_metered
            && !self.site.is_leaving()
            && self.transfers.running() < MAX_RUNNING
            && (request.terms.state.progress <= MAX_PROGRESS
                || self
                    .cache
                    .proxied(repository)
                    .is_some_and(|it| self.cache.is_trusted(&it, &self.store.meta().author())))
            && self.transfers.check_region(repository).is_ok();
        let spare = self.disk.spare().saturating_sub(self.transfers.running_bytes());
        let has_room = |size: Option<u64>| size.is_some_and(|size| size <= spare);
        if !is_able {
            return Err(BlobArrival::Declined);
        } else if let Some(proxied) = self.cache.proxied(repository) {
            if image.is_some_and(|it| self.gates.is_denied(&it)) {
                return Err(BlobArrival::Declined);
            }
            let proxied = proxied.uncounted().for_site();
            // The manifest gives the size, and lets a pull at this site join the download.
            if let Some(image) = image.filter(|_| self.cache.size(&proxied, &request.digest).is_none()) {
                drop(self.cache.manifest(&proxied, &Reference::Digest(image), false).await);
            }
            let size = self.cache.size(&proxied, &request.digest);
            // A full cache makes room for the next try.
            let is_named = self.store.request_room(size.unwrap_or(0)) && has_room(size);
            return if is_named {
                self.cache_for_site(proxied, request.digest).await
            } else {
                Err(BlobArrival::Declined)
            };
        } else if *image == Some(request.digest) {
            self.transfers.manifest_on_order(repository, &request.digest).await;
            return Err(BlobArrival::None);
        }
        let wanted = self.transfers.wanted(repository, &request.digest).await.ok().flatten();
        let wanted = wanted.filter(|wanted| has_room(wanted.size)).ok_or(BlobArrival::Declined)?;
        let policy = match request.terms.class {
            TransferClass::Pull => None,
            TransferClass::Replication => Some(self.background_pace(repository).await.ok_or(BlobArrival::Declined)?),
        };
        Ok(self.transfers.download_on_order(wanted, request, passed.iter().copied().chain([peer]).collect(), policy))
    }

    /// Runs in a task of its own, so that the cache counts the blob although the request has stopped waiting.
    async fn cache_for_site(&self, proxied: ProxiedRepository, digest: Digest) -> Result<Download, BlobArrival> {
        let cache = self.cache.clone();
        match self.scope.run("blob for another site", async move { cache.blob(&proxied, &digest).await }).await {
            Ok(Ok(CachedBlob::Downloading(reader))) => Ok(reader.download().clone()),
            Ok(Ok(CachedBlob::Linked) | Err(_)) | Err(_) => Err(BlobArrival::None),
        }
    }
}
