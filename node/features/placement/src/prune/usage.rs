//! The stored bytes by their reason to stay. State: [`UsageCount`], which is renewed only while somebody asks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::node::{ContentShare, ContentUsage};
use content::{ArtifactError, KeepReason, Remover};
use protocol::Digest;

use super::room::IN_FLIGHT;
use crate::Placement;
use crate::walk::RepositoryWalk;

/// The time that a request waits for a new count.
const WAIT: Duration = Duration::from_millis(500);
/// A count is reused for this many times as long as it took.
const REST: u32 = 30;

#[derive(Debug, Default)]
pub(super) struct UsageCount {
    last: base::cost::Mutex<Option<ContentUsage>>,
    /// The monotonic time from which another count may begin. Locked during one.
    due: Arc<tokio::sync::Mutex<Duration>>,
}

impl Placement {
    /// The last count; `None` until the first has ended, and after one that failed.
    #[base::boxed]
    pub async fn content_usage(&self) -> Option<ContentUsage> {
        let (state, began) = (&self.pruning.usage, self.clock.monotonic());
        if let Some(mut due) = Arc::clone(&state.due).try_lock_owned().ok().filter(|due| began >= **due) {
            let this = self.clone();
            let count = async move {
                let usage = tokio::select! {
                    usage = Box::pin(this.count_usage()) => usage,
                    () = this.scope.stopping() => return,
                };
                *this.pruning.usage.last.lock() =
                    usage.inspect_err(|error| tracing::debug!(%error, "the stored bytes can't be counted")).ok();
                *due = began + this.clock.monotonic().saturating_sub(began) * REST;
            };
            self.clock.within(WAIT, self.scope.run("count the stored bytes", count)).await;
        }
        state.last.lock().clone()
    }

    async fn count_usage(&self) -> Result<ContentUsage, ArtifactError> {
        let (view, counted, all) = (self.content.placement_view().await, self.clock.now(), BTreeSet::new());
        let (mut repositories, mut blobs) =
            (RepositoryWalk::new(self), BTreeMap::<Digest, (u64, Option<KeepReason>)>::new());
        let mut add = |blob, size, reason: Option<KeepReason>| {
            let (_, first) = blobs.entry(blob).or_insert((size, reason));
            *first = first.iter().copied().chain(reason).min();
        };
        let (mut kept, mut pinned) = (Vec::new(), BTreeMap::new());
        while let Some((project, name)) = repositories.next().await? {
            let stored = self.stored_blobs(&name, None).await?;
            if stored.is_empty() {
                continue;
            }
            for manifest in stored.keys() {
                add(*manifest, self.store.meta().held(manifest)?.map_or(0, |row| row.size), None);
            }
            for blob in stored.values().flatten().copied() {
                add(blob, self.content.blob_size(&name, &blob)?.unwrap_or(0), None);
                tokio::task::coop::consume_budget().await;
            }
            let reasons = self
                .keep_reasons((&view, &view.for_project(&project)), &name, &stored, (Remover::Pressure, IN_FLIGHT))
                .await?;
            kept.push((name, reasons));
        }
        let in_sets = self.all_kept_versions().await?;
        kept.extend(in_sets.iter().map(|it| (it.repository.clone(), vec![(it.digest, it.reason())])));
        for (name, reasons) in kept {
            let is_cached = self.cache.proxied(&name).is_some();
            for (image, reason) in reasons {
                for part in self.content.image_parts(&name, image, &all).await?.parts {
                    if part.is_here {
                        add(part.digest, part.size, Some(reason));
                        pinned.extend(is_cached.then_some((part.digest, part.size)));
                    }
                }
            }
        }
        let mut sums = BTreeMap::<&str, u64>::new();
        for (size, reason) in blobs.into_values() {
            *sums.entry(reason.map_or("spare", KeepReason::name)).or_default() += size;
        }
        let total = self.store.meta().counts()?.bytes;
        let rest = total.saturating_sub(sums.values().sum());
        // A cached layer that a pushed image shares is counted already.
        let cached = self.cache.totals().held.saturating_sub(pinned.values().sum()).min(rest);
        sums.extend([("cache", cached), ("unreferenced", rest - cached)]);
        let mut shares =
            Vec::from_iter(sums.into_iter().map(|(reason, bytes)| ContentShare { reason: reason.into(), bytes }));
        shares.retain(|share| share.bytes > 0);
        shares.sort_by_key(|share| std::cmp::Reverse(share.bytes));
        Ok(ContentUsage { counted, shares })
    }
}
