//! Fetches the missing parts of one image, within its policy's rate limit. State: [`ImagePace`], for one attempt.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api_types::replication_status::ReplicationState as State;
use base::cost::Mutex;
use content::ImagePart;
use futures::future::join_all;
use protocol::Digest;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use protocol::transfer::SMALL_BLOB;
use tokio::sync::watch;
use transfer::{DownloadPace, FetchError, SourceError, SourceFuture};

use super::meter::{Allowance, PolicyMeter};
use super::work_queue::{Claim, Outcome};
use crate::Placement;

/// The most times an image's parts are listed in one attempt. Each level of nested indexes takes a round.
pub(super) const ROUNDS: usize = 16;

/// The longest sleep of a download that waits: the policy may change meanwhile.
const NAP: Duration = Duration::from_millis(200);

/// The number of an image's large parts fetched at once, and the number including small ones.
const LARGE_AT_ONCE: usize = 3;
const AT_ONCE: usize = 8;

/// The rate limiter for the downloads of one image.
#[derive(Debug)]
pub(super) struct ImagePace {
    placement: Placement,
    meter: Arc<PolicyMeter>,
    /// Whether a policy of a higher priority needs the link.
    pub(super) rests: AtomicBool,
    /// The bytes that arrived.
    pub(super) bytes: AtomicU64,
    halt: watch::Sender<Option<&'static str>>,
    /// The reason it refused a range.
    refusal: OnceLock<Outcome>,
    leader: OnceLock<NodeKey>,
    /// Whether it limits the fetch of an image. Only then is each blob's progress recorded, and removed when the blob
    /// ends.
    is_for_image: AtomicBool,
}

impl ImagePace {
    pub(super) fn new(placement: Placement, meter: Arc<PolicyMeter>) -> Arc<Self> {
        let (rests, bytes, halt, refusal, leader, is_for_image) = Default::default();
        Arc::new(Self { placement, meter, rests, bytes, halt, refusal, leader, is_for_image })
    }

    /// Stops the downloads now. Received bytes are kept.
    pub(super) fn halt(&self, why: &'static str) {
        self.refusal.get_or_init(|| Outcome::Paused);
        self.halt.send_replace(Some(why));
    }

    fn refuse(&self, outcome: Outcome, why: &str) -> SourceError {
        self.refusal.get_or_init(|| outcome);
        SourceError::Unreachable(format!("replication is paused: {why}"))
    }

    async fn next_range(&self, left: u64) -> Result<u64, SourceError> {
        let Placement { store, clock, disk, .. } = &self.placement;
        loop {
            if let Some(why) = *self.halt.borrow() {
                return Err(self.refuse(Outcome::Paused, why));
            } else if let Some((state, _)) = self.meter.barrier(clock.now()) {
                return Err(self.refuse(Outcome::Paused, state.words()));
            } else if disk.spare() == 0 {
                return Err(self.refuse(Outcome::DiskFull, State::DiskFull.words()));
            }
            match if self.rests.load(Ordering::Relaxed) { Allowance::Wait(NAP) } else { self.meter.allow(left) } {
                Allowance::Bytes(bytes) => return Ok(bytes),
                Allowance::Wait(time) => clock.sleep(time.min(NAP)).await,
                Allowance::BudgetUsed => return Err(self.refuse(Outcome::Paused, State::BudgetUsed.words())),
                Allowance::Save(ahead) => self.meter.save(store, ahead).await.map_err(|error| {
                    let why = format!("the bytes of this month can't be stored: {error}");
                    self.refuse(Outcome::Failed(State::Failing, why.clone()), &why)
                })?,
            }
        }
    }
}

impl DownloadPace for ImagePace {
    fn rank(&self) -> (i32, u64) {
        let policy = self.meter.policy();
        (policy.priority, if policy.rate == 0 { u64::MAX } else { policy.rate })
    }

    fn allow(&self, range: std::ops::Range<u64>) -> SourceFuture<'_, u64> {
        Box::pin(self.next_range(range.end - range.start))
    }

    fn give_back(&self, bytes: u64) {
        self.meter.give_back(bytes);
    }

    fn arrived(&self, digest: &Digest, offset: u64, bytes: u64) {
        self.meter.arrived(bytes);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if self.is_for_image.load(Ordering::Relaxed) {
            self.placement.sync.partial.lock().insert(*digest, offset);
        }
        self.placement.metrics.fetched_bytes.inc_by(bytes);
    }

    fn saved(&self, bytes: u64) {
        self.meter.count_saved(bytes);
    }

    fn has_budget(&self) -> bool {
        self.meter.policy().monthly_bytes > 0
    }

    fn halted(&self) -> Pin<Box<dyn Future<Output = String> + Send + '_>> {
        Box::pin(async move {
            let why = self.halt.subscribe().wait_for(Option::is_some).await.ok().and_then(|why| *why);
            format!("replication is paused: {}", why.unwrap_or_default())
        })
    }

    fn region_leader(&self) -> Option<NodeKey> {
        self.leader.get().copied()
    }
}

fn failed(error: &FetchError) -> Outcome {
    match error {
        FetchError::Absent => Outcome::Failed(State::NoSource, "no site has all its parts; push it again".into()),
        FetchError::Unreachable(why) => Outcome::Failed(State::NoSource, why.clone()),
        FetchError::Wrong(_) | FetchError::Unkept(_) | FetchError::Forbidden(_) => {
            Outcome::Failed(State::Failing, error.to_string())
        }
    }
}

impl Placement {
    /// Makes one attempt to complete an image. An unavailable part does not block the other parts.
    pub(super) async fn fetch_image(&self, claim: &Claim, pace: &Arc<ImagePace>) -> Outcome {
        let (policy, mut error) = (pace.meter.policy(), None);
        if let Some(proxied) = self.cache.proxied(&claim.repository).filter(|_| claim.pulled_for.is_none()) {
            return Box::pin(self.fetch_cached_image(&proxied.prefetching(), (claim.digest, &policy.platforms), pace))
                .await;
        }
        for round in 0..ROUNDS {
            let parts = match &claim.pulled_for {
                Some(platforms) => self.content.pull_parts(&claim.repository, claim.digest, platforms).await,
                None => self.content.image_parts(&claim.repository, claim.digest, &policy.platforms).await,
            };
            let (missing, warning): (Vec<ImagePart>, _) = match parts {
                Ok(parts) => (parts.missing().copied().collect(), parts.platform_warning()),
                Err(error) => return Outcome::Failed(State::Failing, error.to_string()),
            };
            if missing.is_empty() {
                return warning.map_or(Outcome::Whole, |warning| Outcome::Failed(State::NoPlatform, warning));
            } else if self.bytes_to_go(missing.iter().map(|it| (it.digest, it.size))) > self.disk.spare() {
                return Outcome::DiskFull;
            } else if round == 0
                && let Some(leader) = self.region_leader(claim).await
            {
                pace.leader.get_or_init(|| leader);
            }
            let (mut manifests, blobs): (VecDeque<_>, VecDeque<_>) = missing.into_iter().partition(|it| it.is_manifest);
            if manifests.iter().any(|part| !part.is_accessory) {
                manifests.retain(|part| !part.is_accessory);
            }
            let is_last = error.is_some() || manifests.is_empty();
            let parts = if is_last { blobs } else { manifests };
            let small = parts.iter().filter(|part| part.size <= SMALL_BLOB).count();
            // One download is enough to saturate a rate limit.
            let (at_once, parts) =
                (if policy.rate == 0 { AT_ONCE.min(LARGE_AT_ONCE + small) } else { 1 }, Mutex::new(parts));
            let errors = join_all((0..at_once).map(|_| self.fetch_parts(claim, &parts, pace))).await;
            error = error.or(errors.into_iter().flatten().next());
            match (&error, pace.refusal.get()) {
                (Some(_), Some(refusal)) => return refusal.clone(),
                (Some(error), None) if is_last => return failed(error),
                (Some(_), None) | (None, _) => {}
            }
        }
        Outcome::Failed(State::Failing, "parts that were fetched are still missing".into())
    }

    /// Fetches parts from the queue until it is empty or one fails.
    async fn fetch_parts(
        &self,
        claim: &Claim,
        parts: &Mutex<VecDeque<ImagePart>>,
        pace: &Arc<ImagePace>,
    ) -> Option<FetchError> {
        pace.is_for_image.store(true, Ordering::Relaxed);
        loop {
            let ImagePart { digest, is_manifest, .. } = parts.lock().pop_front()?;
            let pace: Arc<dyn DownloadPace> = Arc::<ImagePace>::clone(pace);
            let fetched = if is_manifest {
                self.transfers.paced_manifest(&claim.repository, &digest, pace).await
            } else {
                Box::pin(self.transfers.paced_blob(&claim.repository, &digest, pace)).await
            };
            if !matches!(fetched, Err(FetchError::Unreachable(_))) {
                self.sync.partial.lock().remove(&digest);
            }
            if let Err(error) = fetched {
                return Some(error);
            }
        }
    }

    /// Returns the site that fetches an image into this region, if it was pushed in another region and that site is not
    /// lost.
    async fn region_leader(&self, claim: &Claim) -> Option<NodeKey> {
        let (leader, roster) = (claim.leader?, self.site.records().present());
        let region = |site: &NodeKey| roster.place(site).map(|place| place.region);
        let pushers = self.transfers.pushers(&claim.repository, &claim.digest).await.unwrap_or_default();
        if pushers.iter().any(|site| region(site) == region(&leader)) {
            return None;
        }
        let picture = self.site.member()?.picture().await?;
        picture.sites.iter().any(|site| site.key == leader && !site.is_lost).then_some(leader)
    }
}
