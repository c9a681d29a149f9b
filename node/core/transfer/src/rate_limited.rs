//! Rate-limited background downloads. Each range of bytes is requested only once a [`DownloadPace`] allows it, so the
//! limit applies to the bytes on the link. An unlimited caller that joins such a download lifts the limit at once.
//!
//! State: the rate limit of each running download, in the table of downloads.

use std::fmt::Debug;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::transfer::TransferClass;
use protocol::tree::GROUP;
use protocol::{Digest, RepositoryName};
use tokio::sync::watch;

use crate::source::{SourceError, SourceFuture, WantedContent};
use crate::{DownloadReader, FetchError, Inner, Transfers, download};

/// While clients wait for downloads from other sites, a paced download rests this many times, and then gets one group.
const RESTS: usize = 20;
const REST: Duration = Duration::from_millis(100);

/// A rate limit that decides when the bytes of a download may be transferred.
pub trait DownloadPace: Debug + Send + Sync + 'static {
    /// The priority. If two rate limits apply to one blob, the higher rank wins.
    fn rank(&self) -> (i32, u64);

    /// Waits until the first bytes of a range may be requested, and charges them: all, or whole groups. An error pauses the
    /// download. It may be dropped while it waits.
    fn allow(&self, range: Range<u64>) -> SourceFuture<'_, u64>;

    /// Returns bytes that were allowed and that no site began to send.
    fn give_back(&self, bytes: u64);

    /// Records that `bytes` arrived, and that the content is now here up to `offset`.
    fn arrived(&self, digest: &Digest, offset: u64, bytes: u64);

    /// Returns the reason when even a range that is under way must end.
    fn halted(&self) -> Pin<Box<dyn Future<Output = String> + Send + '_>>;

    /// The bytes of a blob that a paused download has left here.
    fn received(&self, _digest: &Digest) -> u64 {
        0
    }

    /// Records bytes that a delta has kept off the link.
    fn saved(&self, _bytes: u64) {}

    /// Whether the bytes count against a budget.
    fn has_budget(&self) -> bool {
        false
    }

    /// The site to ask first.
    fn preferred(&self) -> Option<NodeKey> {
        None
    }

    /// The site that fetches for this site's region.
    fn region_leader(&self) -> Option<NodeKey> {
        None
    }
}

/// The rate limit of a download; `None`: full speed.
pub(super) type CurrentPace = Option<Arc<dyn DownloadPace>>;

/// Whether the rate limit of a caller that joins a download replaces the current one.
pub(super) fn outranks(joining: &CurrentPace, current: &CurrentPace) -> bool {
    current.as_ref().is_some_and(|current| joining.as_ref().is_none_or(|joining| joining.rank() > current.rank()))
}

/// Bytes that may be requested. Unspent bytes are refunded to the rate limit.
pub(super) struct AllowedRange {
    pub(super) length: u64,
    pace: CurrentPace,
}

impl AllowedRange {
    /// Refunds the bytes beyond `length`.
    pub(super) fn shorten(&mut self, length: u64) {
        drop(Self { length: self.length.saturating_sub(length), pace: self.pace.clone() });
        self.length = self.length.min(length);
    }

    /// Records that some of the bytes have arrived, and that the content is here up to `offset`.
    pub(super) fn spend(&mut self, digest: &Digest, offset: u64, bytes: u64) {
        self.length = self.length.saturating_sub(bytes);
        self.pace.iter().for_each(|pace| pace.arrived(digest, offset, bytes));
    }

    /// The rest counts as spent.
    pub(super) const fn forfeit(&mut self) {
        self.length = 0;
    }
}

impl Drop for AllowedRange {
    fn drop(&mut self) {
        if let Some(pace) = self.pace.as_ref().filter(|_| self.length > 0) {
            pace.give_back(self.length);
        }
    }
}

/// Tracks the rate limit of one download. The default is full speed.
#[derive(Clone, Debug, Default)]
pub(super) struct Throttle(Option<watch::Receiver<CurrentPace>>);

impl Throttle {
    pub(super) const fn following(pace: watch::Receiver<CurrentPace>) -> Self {
        Self(Some(pace))
    }

    pub(super) fn pace(&self) -> CurrentPace {
        self.0.as_ref()?.borrow().clone()
    }

    pub(super) fn class(&self) -> TransferClass {
        if self.pace().is_some() { TransferClass::Replication } else { TransferClass::Pull }
    }

    /// Whether the rate is limited, so that a second source would not help.
    pub(super) fn is_rate_limited(&self) -> bool {
        self.pace().is_some_and(|pace| (1..u64::MAX).contains(&pace.rank().1))
    }

    /// Waits until the first bytes of a range may be requested. `size` is that of the content.
    pub(super) async fn allow(
        &self,
        fetch: &Transfers,
        range: Range<u64>,
        size: Option<u64>,
    ) -> Result<AllowedRange, SourceError> {
        let mut paces = self.0.clone().filter(|_| !range.is_empty());
        while let Some(paces) = &mut paces {
            let Some(pace) = paces.borrow_and_update().clone() else { break };
            let allowed = async {
                let must_yield = || size.is_none_or(|size| size > GROUP as u64) && fetch.0.has_waiting_clients();
                for _ in (0..RESTS).take_while(|_| must_yield()) {
                    fetch.0.parts.clock.sleep(REST).await;
                }
                pace.allow(
                    range.start..if must_yield() { range.end.min(range.start + GROUP as u64) } else { range.end },
                )
                .await
            };
            let length = tokio::select! {
                biased;
                Ok(()) = paces.changed() => continue,
                length = allowed => length?,
            };
            return Ok(AllowedRange { length, pace: Some(pace) });
        }
        Ok(AllowedRange { length: range.end - range.start, pace: None })
    }

    /// Returns when the current rate limit ends the download in the middle of a range.
    pub(super) async fn halted(&self) -> SourceError {
        let mut paces = self.0.clone();
        while let Some(paces) = &mut paces {
            let Some(pace) = paces.borrow_and_update().clone() else { break };
            tokio::select! {
                biased;
                Ok(()) = paces.changed() => {}
                why = pace.halted() => return SourceError::Unreachable(why),
            }
        }
        std::future::pending().await
    }
}

impl Inner {
    /// Whether a large blob is coming from another site at full speed.
    fn has_waiting_clients(&self) -> bool {
        self.downloads().values().any(|running| running.is_large_from_site && running.pace.borrow().is_none())
    }

    /// Removes a failed download from the table, unless a caller with another rate limit has joined it meanwhile.
    pub(super) fn gives_up(
        &self,
        wanted: &WantedContent,
        tell: &watch::Sender<download::State>,
        pace: Option<&mut watch::Receiver<CurrentPace>>,
    ) -> bool {
        let (key, mut downloads) = ((wanted.basis.clone(), wanted.digest), self.downloads());
        if pace.is_some_and(|pace| pace.borrow_and_update().has_changed()) {
            return false;
        }
        // The next download of the digest may have begun already.
        if downloads.get(&key).is_some_and(|running| running.download.state.same_channel(&tell.subscribe())) {
            downloads.remove(&key);
        }
        true
    }
}

impl Transfers {
    /// Fetches a blob of an image from other sites under a rate limit, unless the repository has it undamaged.
    ///
    /// # Errors
    /// [`FetchError`], also when the limit pauses the download. The received data stays for the next call.
    pub async fn paced_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        pace: Arc<dyn DownloadPace>,
    ) -> Result<(), FetchError> {
        if self.0.parts.store.meta().blob(repository, digest)?.is_some_and(|row| row.quarantined.is_none()) {
            return Ok(());
        }
        self.check_region(repository)?;
        let wanted = self.wanted(repository, digest).await?.ok_or(FetchError::Absent)?;
        let pace = watch::Sender::new(Some(pace));
        let sources = self.site_sources(Throttle::following(pace.subscribe()), Vec::new());
        DownloadReader::begin(self.join(wanted, sources, pace)).await?.whole().await.map(drop)
    }

    /// Fetches a manifest under a rate limit, without its small blobs, unless it is stored here.
    pub async fn paced_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        pace: Arc<dyn DownloadPace>,
    ) -> Result<(), FetchError> {
        let throttle = Throttle::following(watch::channel(Some(pace)).1);
        self.download_manifest(&(repository.clone(), *digest), throttle).await.map(drop)
    }

    /// The sites at which a manifest was pushed.
    ///
    /// # Errors
    /// [`FetchError::Unkept`] when the store can't be read.
    pub fn pushers(&self, repository: &RepositoryName, manifest: &Digest) -> Result<Vec<NodeKey>, FetchError> {
        let Some(scope) = self.scope_of(repository) else { return Ok(Vec::new()) };
        Ok(self.said(scope, repository, manifest)?.authors)
    }
}
