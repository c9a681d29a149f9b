//! Fetches the missing parts of one image, within the limits of its policy and its site. State: [`ImagePace`], for one attempt.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api_types::replication_status::ReplicationState as State;
use cache::ProxiedRepository;
use content::{FetchObstacle, ImageFetch, ImagePart, ImageParts, Purpose};
use protocol::Digest;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use tokio::sync::watch;
use transfer::{DownloadPace, FetchError, SourceError, SourceFuture};

use super::meter::{Allowance, PolicyMeter};
use super::work_queue::{Claim, Outcome};
use crate::Placement;

/// The longest sleep of a download that waits: the policy may change meanwhile.
const NAP: Duration = Duration::from_millis(200);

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
        let Placement { store, clock, disk, site, .. } = &self.placement;
        loop {
            let turn = site.background_turn().await;
            if let Some(why) = *self.halt.borrow() {
                return Err(self.refuse(Outcome::Paused, why));
            } else if let Some((state, _)) = self.meter.barrier(clock.now()) {
                return Err(self.refuse(Outcome::Paused, state.words()));
            } else if disk.spare() == 0 {
                return Err(self.refuse(Outcome::DiskFull, State::DiskFull.words()));
            }
            let allowance =
                if self.rests.load(Ordering::Relaxed) { Allowance::Wait(NAP) } else { self.meter.allow(left) };
            if let Allowance::Bytes(bytes) = allowance {
                site.charge_background(bytes);
            }
            drop(turn);
            match allowance {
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
        (self.meter.policy().priority, self.meter.rate())
    }

    fn allow(&self, range: std::ops::Range<u64>) -> SourceFuture<'_, u64> {
        Box::pin(self.next_range(range.end - range.start))
    }

    fn give_back(&self, bytes: u64) {
        self.meter.give_back(bytes);
        self.placement.site.refund_background(bytes);
    }

    fn arrived(&self, digest: &Digest, offset: u64, bytes: u64) {
        self.meter.arrived(bytes);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if self.is_for_image.load(Ordering::Relaxed) {
            self.placement.sync.partial.lock().insert(*digest, offset);
        }
        self.placement.metrics.fetched_bytes.inc_by(bytes);
    }

    fn received(&self, digest: &Digest) -> u64 {
        self.placement.sync.partial.lock().get(digest).copied().unwrap_or(0)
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

/// Adds to the failure of a deployment the first image that it lacks.
fn with_missing_image(outcome: Outcome, parts: &ImageParts) -> Outcome {
    match (outcome, parts.missing().find_map(|part| parts.describe(part.needed?))) {
        (Outcome::Failed(state, why), Some(image)) => Outcome::Failed(state, format!("{image}: {why}")),
        (outcome, _) => outcome,
    }
}

impl Placement {
    /// Makes one attempt to complete an image. An unavailable part does not block the other parts.
    pub(super) async fn fetch_image(
        &self,
        claim: &Claim,
        purpose: Purpose,
        pace: &Arc<ImagePace>,
        is_ordered: bool,
    ) -> Outcome {
        let (policy, name) = (pace.meter.policy(), &claim.repository);
        let cache = self.cache.proxied(name).filter(|_| claim.pulled_for.is_none()).map(ProxiedRepository::prefetching);
        let progress = |part: &ImagePart| _ = self.sync.partial.lock().remove(&part.digest);
        let fetch = |digest, platforms| ImageFetch {
            purpose,
            cache: cache.as_ref(),
            pace: Some(Arc::<ImagePace>::clone(pace)),
            progress: &progress,
            is_ordered,
            ..ImageFetch::of(name, digest, platforms)
        };
        pace.is_for_image.store(true, Ordering::Relaxed);
        if cache.is_some() {
            self.content.complete_attachments(fetch(claim.digest, &policy.platforms), false).await;
        } else if let Some(leader) = self.region_leader(claim).await {
            pace.leader.get_or_init(|| leader);
        }
        let image = match self
            .content
            .complete_image(fetch(claim.digest, claim.pulled_for.as_ref().unwrap_or(&policy.platforms)))
            .await
        {
            Ok(image) => image,
            Err(error) => return Outcome::Failed(State::Failing, error.to_string()),
        };
        match (image.obstacle, pace.refusal.get()) {
            (None, _) => {
                image.parts.platform_warning().map_or(Outcome::Whole, |why| Outcome::Failed(State::NoPlatform, why))
            }
            (Some(_), Some(refusal)) => refusal.clone(),
            (Some(FetchObstacle::DiskFull), None) => Outcome::DiskFull,
            (Some(FetchObstacle::Paused(_)), None) => Outcome::Paused,
            // After a start, policies run before the mesh does.
            (Some(FetchObstacle::Sites(FetchError::Absent)), None)
                if self.site.member().is_none() && self.site.records().present().keys().len() > 1 =>
            {
                Outcome::Failed(State::NoSource, "this node is not connected to its mesh (`portolan status`)".into())
            }
            (Some(FetchObstacle::Sites(error)), None) => with_missing_image(failed(&error), &image.parts),
            (Some(FetchObstacle::Upstream(error)), None) => Outcome::Failed(State::Failing, error.to_string()),
        }
    }

    /// Returns the site that fetches an image into this region, if it was pushed in another region and that site is not
    /// lost.
    async fn region_leader(&self, claim: &Claim) -> Option<NodeKey> {
        let (leader, roster) = (claim.leader?, self.site.records().present());
        let region = |site: &NodeKey| roster.place(site).map(|place| place.region);
        let pushers = self.transfers.pushers(&claim.repository, &claim.digest).unwrap_or_default();
        if pushers.iter().any(|site| region(site) == region(&leader)) {
            return None;
        }
        let picture = self.site.member()?.picture().await?;
        picture.sites.iter().any(|site| site.key == leader && !site.is_lost).then_some(leader)
    }
}
