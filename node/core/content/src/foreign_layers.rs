//! Foreign layers, which a manifest may name without bringing them. One is a part of its image if the source has it.
//!
//! The record of a push claims the foreign layers that came with it. Records of 0.6.0 do not, nor those of a manifest
//! that came before its layer, and a cache has no records. For these the source is asked.
//!
//! State: the responses, as local values, and [`ForeignLayers`].

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base::backoff::Backoff;
use base::cost::Mutex;
use base::retry_queue::{Backlog, RetryQueue, start_next, work_off};
use cache::{CacheError, ProxiedRepository};
use client::UpstreamError;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};
use storage::local_table;
use storage::meta::MetaError;
use tokio::sync::Notify;

use crate::Content;

// The source is asked again about a layer without a row.
local_table!(RESPONSES: SourceResponse = "foreign-layer ", JSON, Discard);

/// Most stored responses. The oldest are removed after every [`TRIM_EVERY`] new ones.
const MAX_RESPONSES: usize = 16_384;
const TRIM_EVERY: usize = 256;

/// Most layers that wait for a response. The next walk over an image adds one that had no room.
const MAX_QUEUED: usize = 1024;

const TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::seconds(2, 6 * 3600);

#[derive(Debug, Serialize, Deserialize)]
struct SourceResponse {
    has_layer: bool,
    at: Timestamp,
}

/// A foreign layer that is not here, and that no record claims.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UnclaimedLayer {
    scope: ScopeId,
    repository: RepositoryName,
    /// The pushed manifest that names it; `None` in a cache, where all manifests have the same source.
    manifest: Option<Digest>,
    pub(crate) digest: Digest,
}

impl UnclaimedLayer {
    pub(crate) const fn is_cached(&self) -> bool {
        self.manifest.is_none()
    }

    fn key(&self) -> String {
        let manifest = self.manifest.map(|it| format!("@{it}")).unwrap_or_default();
        format!("{} {}{manifest} {}", self.scope, self.repository, self.digest)
    }
}

/// The pushed layers about which no site has responded yet.
#[derive(Debug, Default)]
pub(crate) struct ForeignLayers {
    queue: Mutex<LayerQueue>,
    wake: Notify,
    stored: AtomicUsize,
}

#[derive(Debug, Default)]
struct LayerQueue(RetryQueue<UnclaimedLayer>);

impl Backlog for LayerQueue {
    type Key = UnclaimedLayer;
    type Value = ();
    type Work = UnclaimedLayer;

    fn items(&mut self) -> &mut RetryQueue<UnclaimedLayer> {
        &mut self.0
    }

    fn take(&mut self, now: Duration) -> Option<UnclaimedLayer> {
        start_next(&mut self.0, now, |_| true).map(|(layer, ())| layer.clone())
    }
}

impl Content {
    /// Whether the source of a manifest is known to have a foreign layer that it names.
    pub(crate) fn has_foreign_layer(
        &self,
        name: &RepositoryName,
        manifest: &Digest,
        layer: &Digest,
    ) -> Result<bool, MetaError> {
        match self.unclaimed_layer(name, manifest, layer)? {
            Some(unclaimed) => Ok(self.source_has_layer(&unclaimed)? == Some(true)),
            None => Ok(true),
        }
    }

    /// Describes a foreign layer of a manifest; `None` if the manifest's record claims it.
    pub(crate) fn unclaimed_layer(
        &self,
        name: &RepositoryName,
        manifest: &Digest,
        layer: &Digest,
    ) -> Result<Option<UnclaimedLayer>, MetaError> {
        let (claimed, _) = self.transfers.recorded_parts(name, manifest)?;
        let scope = self.model.read(|snapshot| Some(snapshot.project(&name.project())?.scope));
        let Some(scope) = scope.filter(|_| !claimed.contains(layer)) else { return Ok(None) };
        // Every pushed image has a claim on its configuration.
        let is_pushed = !claimed.is_empty() || self.cache.proxied(name).is_none();
        let (repository, manifest) = (name.clone(), is_pushed.then_some(*manifest));
        Ok(Some(UnclaimedLayer { scope, repository, manifest, digest: *layer }))
    }

    /// The source's last response. Without one, the other sites are asked about a pushed layer in the background, so
    /// that an image which was whole by an earlier definition gets its layer too.
    pub(crate) fn source_has_layer(&self, layer: &UnclaimedLayer) -> Result<Option<bool>, MetaError> {
        if !layer.is_cached() && self.site.member().is_none() {
            return Ok(Some(false));
        }
        let response = RESPONSES.get(self.store.meta(), &layer.key())?;
        if response.is_none() && !layer.is_cached() {
            let queue = &mut self.foreign_layers.queue.lock().0;
            if queue.len() < MAX_QUEUED && !queue.contains_key(layer) {
                queue.insert(layer.clone(), Default::default());
                self.foreign_layers.wake.notify_one();
            }
        }
        Ok(response.map(|it| it.has_layer))
    }

    /// Asks the upstream, or else the sites that pushed the manifest and a `holder` of the image. Stores the response,
    /// and returns whether there was one.
    pub(crate) async fn ask_for_layer(
        &self,
        layer: &UnclaimedLayer,
        cache: Option<&ProxiedRepository>,
        holder: Option<NodeKey>,
    ) -> Result<bool, MetaError> {
        let request = async {
            match &layer.manifest {
                Some(manifest) => self.transfers.source_has(&layer.repository, manifest, layer.digest, holder).await,
                None => match self.cache.size_there(cache?, &layer.digest).await {
                    Ok(size) => Some(size.is_some()),
                    Err(CacheError::Upstream(UpstreamError::Denied { status: 403, .. })) => Some(false),
                    Err(_) => None,
                },
            }
        };
        let Some(has_layer) = self.clock.within(TIMEOUT, Box::pin(request)).await.flatten() else { return Ok(false) };
        self.store_layer_response(layer, has_layer).await?;
        Ok(true)
    }

    pub(crate) async fn store_layer_response(&self, layer: &UnclaimedLayer, has_layer: bool) -> Result<(), MetaError> {
        let meta = self.store.meta();
        let mut rows = Vec::new();
        if self.foreign_layers.stored.fetch_add(1, Ordering::Relaxed).is_multiple_of(TRIM_EVERY) {
            let mut all = RESPONSES.list(meta, "")?;
            all.sort_by_key(|(_, response)| std::cmp::Reverse(response.at));
            rows.extend(all.into_iter().skip(MAX_RESPONSES - TRIM_EVERY).map(|(key, _)| RESPONSES.removal(key)));
        }
        rows.push(RESPONSES.row(layer.key(), &SourceResponse { has_layer, at: self.clock.now() }));
        meta.put_locals(rows).await?;
        if let Some(manifest) = layer.manifest.filter(|_| has_layer) {
            meta.note_listing_change(layer.repository.clone(), manifest);
        }
        Ok(())
    }

    /// Works off the queue, for as long as the node runs.
    pub(crate) async fn locate_foreign_layers(&self) {
        let ForeignLayers { queue, wake, .. } = &*self.foreign_layers;
        work_off(queue, wake, &*self.clock, |layer| self.locate_layer(layer)).await;
    }

    async fn locate_layer(&self, layer: UnclaimedLayer) {
        let is_known = matches!(RESPONSES.get(self.store.meta(), &layer.key()), Ok(Some(_)));
        let outcome = if is_known { Ok(true) } else { self.ask_for_layer(&layer, None, None).await };
        let is_done = base::workers::report("the source of a foreign layer can't be noted", outcome) == Some(true);
        let queue = &mut self.foreign_layers.queue.lock().0;
        if is_done {
            queue.remove(&layer);
        } else if let Some(entry) = queue.get_mut(&layer) {
            entry.settle(Err("no response".into()), BACKOFF, self.clock.monotonic());
        }
    }
}
