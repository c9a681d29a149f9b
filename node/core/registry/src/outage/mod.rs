//! Keeps images pullable through an outage, for the mesh and for proxy caches.
//!
//! - `fallback`: while the newest version of a tag can't be fetched completely, the site serves the newest one that is
//!   complete here.
//! - `needs`: a deployment is complete only with its images, and its tag waits for them also while the uplink is there.
//! - `watch` and `completion`: runtimes fetch only the layers that they lack, so the site fetches the others.
//! - `platforms`: completeness depends on the platform, so the site remembers which ones pull each repository.
//!
//! State: [`OutageState`]. The completion queue and the platforms are stored; the rest is recomputed after a restart.

pub(crate) mod availability;
mod completion;
mod explain;
pub(crate) mod fallback;
pub(crate) mod needs;
mod overrides;
mod platforms;
mod settled;
mod watch;
mod withdrawals;

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::images::{OutageStatus, StaleTag};
use base::cost::Mutex;
use base::workers::report;
use cache::SingleFlight;
use protocol::io::Entropy;
use protocol::{Digest, Reference, RepositoryName, Tag};
use tokio::sync::Notify;

use crate::Registry;

/// The interval between reviews of stale tags and of the caches' earlier versions. A cached result is at most this old.
const REVIEW: Duration = Duration::from_secs(30);

/// Tags, and images, that a status names.
const MAX_SHOWN: usize = 10;

#[derive(Debug)]
pub(super) struct OutageState {
    /// Tags that need no fallback, and manifests that need no watch.
    settled: settled::SettledSet,
    /// Checks in flight of whether an image can be fetched.
    probes: SingleFlight<(RepositoryName, Digest), bool>,
    stale: Mutex<BTreeMap<(RepositoryName, Tag), StaleTag>>,
    watches: watch::PullWatches,
    queue: Mutex<completion::CompletionQueue>,
    wake: Notify,
    /// Held during a review of the changeovers.
    changeovers: tokio::sync::Mutex<()>,
}

impl OutageState {
    pub(super) fn new(entropy: &dyn Entropy) -> Self {
        let hasher = settled::KeyedHasher::new(entropy);
        Self {
            settled: settled::SettledSet::new(hasher),
            probes: SingleFlight::default(),
            stale: Mutex::default(),
            watches: watch::PullWatches::new(hasher),
            queue: Mutex::default(),
            wake: Notify::new(),
            changeovers: tokio::sync::Mutex::default(),
        }
    }
}

impl Registry {
    /// Completes pulled images and reviews fallbacks, for as long as the node runs.
    pub async fn keep_images_whole(&self, fetcher: completion::ImageFetcher) {
        while report("the list of incomplete images can't be read", self.load_completions()).is_none() {
            self.clock.sleep(REVIEW).await;
        }
        report("old platforms of pulls can't be removed", self.forget_old_platforms().await);
        let reviews = async {
            loop {
                self.clock.sleep(REVIEW).await;
                self.expire_watches();
                self.review_fallbacks(None).await;
            }
        };
        tokio::select! {
            () = self.complete_queued_images(&fetcher) => {}
            () = reviews => {}
        }
    }

    /// Stale tags and incomplete images. They name private repositories, so only administrators see them.
    pub fn outage_status(&self) -> OutageStatus {
        let (incomplete_images, incomplete) = self.outage.queue.lock().status(MAX_SHOWN);
        let stale = self.outage.stale.lock();
        let (stale_tags, stale) = (stale.len() as u64, stale.values().take(MAX_SHOWN).cloned().collect());
        OutageStatus { stale_tags, stale, incomplete_images, incomplete }
    }

    /// Whether a pull needs neither a fallback nor a watch, until [`Self::settled_epoch`] changes.
    pub(crate) fn is_settled(&self, name: &RepositoryName, by: &Reference, served: &cache::Served) -> bool {
        let (settled, digest) = (&self.outage.settled, served.digest());
        !matches!(by, Reference::Tag(tag) if settled.miss((name, tag, digest)).is_some())
            && (self.site.member().is_none() || served.is_index() || settled.miss((name, digest)).is_none())
    }

    pub(crate) fn settled_epoch(&self) -> u64 {
        self.outage.settled.epoch()
    }

    /// Whether a switch of the repository's project is on, as it is by default.
    pub(crate) fn is_switched_on(&self, name: &RepositoryName, switch: &str) -> bool {
        self.model.read(|snapshot| {
            let project = snapshot.project(&name.project());
            project.is_some_and(|project| project.settings.metadata.get(switch).is_none_or(|value| value != "false"))
        })
    }

    /// The name under which a repository is remembered. An image of Docker Hub has two.
    fn canonical_name(&self, name: &RepositoryName) -> RepositoryName {
        self.cache.proxied(name).map_or_else(|| name.clone(), |cache| cache.repository)
    }
}
