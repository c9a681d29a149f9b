//! Fetches the missing parts of one image, at the pace of its policy. State: [`ImagePace`], for one attempt.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ground::cost::Mutex;
use protocol::Digest;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use tokio::sync::watch;
use wire::replication_status::ReplicationState as State;

use super::board::{Claim, Outcome};
use super::locked;
use super::meter::{Allowance, PolicyMeter};
use crate::fetch::{DownloadPace, FetchError, SourceError, SourceFuture};
use crate::registry::Registry;
use crate::registry::holders::has_parts;
use crate::registry::placement::ImagePart;

/// How often the parts of an image are listed in one attempt. Each level of nested indexes takes a round.
const ROUNDS: usize = 16;

/// The longest sleep of a download that waits: the policy may change meanwhile.
const NAP: Duration = Duration::from_millis(200);

/// How long the site that fetches first may take to say what it has.
const ANSWER: Duration = Duration::from_secs(2);

/// The pace of the downloads of one image.
#[derive(Debug)]
pub(super) struct ImagePace {
    registry: Registry,
    meter: Arc<PolicyMeter>,
    /// Whether a policy of a higher priority needs the link.
    pub(super) rests: AtomicBool,
    /// The bytes that arrived.
    pub(super) bytes: AtomicU64,
    halt: watch::Sender<Option<&'static str>>,
    /// Why it refused a range.
    refusal: OnceLock<Outcome>,
    source: OnceLock<NodeKey>,
}

impl ImagePace {
    pub(super) fn new(registry: Registry, meter: Arc<PolicyMeter>) -> Arc<Self> {
        let (rests, bytes, halt, refusal, source) = Default::default();
        Arc::new(Self { registry, meter, rests, bytes, halt, refusal, source })
    }

    /// Ends the downloads now. What has arrived stays.
    pub(super) fn halt(&self, why: &'static str) {
        self.refusal.get_or_init(|| Outcome::Paused);
        self.halt.send_replace(Some(why));
    }

    fn refuse(&self, outcome: Outcome, why: &str) -> SourceError {
        self.refusal.get_or_init(|| outcome);
        SourceError::Unreachable(format!("replication is paused: {why}"))
    }

    async fn next_range(&self, left: u64) -> Result<u64, SourceError> {
        let Registry { store, clock, upkeep, .. } = &self.registry;
        loop {
            if let Some(why) = *self.halt.borrow() {
                return Err(self.refuse(Outcome::Paused, why));
            } else if upkeep.parts.room.spare() == 0 {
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

    fn allow(&self, left: u64) -> SourceFuture<'_, u64> {
        Box::pin(self.next_range(left))
    }

    fn give_back(&self, bytes: u64) {
        self.meter.give_back(bytes);
    }

    fn arrived(&self, digest: &Digest, offset: u64, bytes: u64) {
        self.meter.arrived(bytes);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        locked(&self.registry.bringing.partial).insert(*digest, offset);
        if let Some(metrics) = self.registry.upkeep.metrics.get().and_then(std::sync::Weak::upgrade) {
            metrics.replication.fetched_bytes.inc_by(bytes);
        }
    }

    fn halted(&self) -> Pin<Box<dyn Future<Output = String> + Send + '_>> {
        Box::pin(async move {
            let why = self.halt.subscribe().wait_for(Option::is_some).await.ok().and_then(|why| *why);
            format!("replication is paused: {}", why.unwrap_or_default())
        })
    }

    fn preferred(&self) -> Option<NodeKey> {
        self.source.get().copied()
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

impl Registry {
    /// One attempt to make an image whole. A part that can't be had does not keep the image's other parts away.
    pub(super) async fn bring_image(&self, claim: &Claim, pace: &Arc<ImagePace>) -> Outcome {
        let (policy, mut error) = (pace.meter.policy(), None);
        for round in 0..ROUNDS {
            let parts = match &claim.pulled_for {
                Some(platforms) => self.pull_parts(&claim.repository, claim.digest, platforms).await,
                None => self.image_parts(&claim.repository, claim.digest, &policy.platforms).await,
            };
            let (missing, warning): (Vec<ImagePart>, _) = match parts {
                Ok(parts) => (parts.missing().copied().collect(), parts.platform_warning()),
                Err(error) => return Outcome::Failed(State::Failing, error.to_string()),
            };
            if missing.is_empty() {
                return warning.map_or(Outcome::Whole, |warning| Outcome::Failed(State::NoPlatform, warning));
            } else if self.bytes_to_go(missing.iter().map(|it| (it.digest, it.size))) > self.upkeep.parts.room.spare() {
                return Outcome::DiskFull;
            } else if round == 0 && self.waits_for_region(claim, &missing, pace).await {
                return Outcome::WaitsForRegion;
            }
            let (mut manifests, blobs): (VecDeque<_>, VecDeque<_>) = missing.into_iter().partition(|it| it.is_manifest);
            if manifests.iter().any(|part| !part.is_accessory) {
                manifests.retain(|part| !part.is_accessory);
            }
            let is_last = error.is_some() || manifests.is_empty();
            let parts = Mutex::new(if is_last { blobs } else { manifests });
            // One stream is enough to fill a rate.
            let more = || async { if policy.rate == 0 { self.fetch_parts(claim, &parts, pace).await } else { None } };
            let (one, two, three) = tokio::join!(self.fetch_parts(claim, &parts, pace), more(), more());
            error = error.or(one).or(two).or(three);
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
        loop {
            let ImagePart { digest, is_manifest, .. } = locked(parts).pop_front()?;
            let pace: Arc<dyn DownloadPace> = Arc::<ImagePace>::clone(pace);
            let fetched = if is_manifest {
                self.fetch.paced_manifest(&claim.repository, &digest, pace).await
            } else {
                Box::pin(self.fetch.paced_blob(&claim.repository, &digest, pace)).await
            };
            if !matches!(fetched, Err(FetchError::Unreachable(_))) {
                locked(&self.bringing.partial).remove(&digest);
            }
            if let Err(error) = fetched {
                return Some(error);
            }
        }
    }

    /// Whether the image was pushed in another region, and the site that brings it into this one answers and lacks it still.
    async fn waits_for_region(&self, claim: &Claim, missing: &[ImagePart], pace: &ImagePace) -> bool {
        let (Some(leader), Some(member)) = (claim.leader, self.mesh.member()) else { return false };
        let Some(scope) = self.directory.read(|book| Some(book.project(&claim.repository.project())?.scope)) else {
            return false;
        };
        let roster = self.mesh.records().present();
        let region = |site: &NodeKey| roster.place(site).map(|place| place.region);
        let pushers = self.fetch.pushers(&claim.repository, &claim.digest).await.unwrap_or_default();
        if pushers.iter().any(|site| region(site) == region(&leader)) {
            return false;
        }
        let is_lost =
            |picture: mesh::member::MeshSnapshot| picture.sites.iter().any(|it| it.key == leader && it.is_lost);
        if member.picture().await.is_none_or(is_lost) {
            return false;
        }
        let digests: Vec<Digest> = missing.iter().map(|part| part.digest).collect();
        let had = tokio::select! {
            had = Box::pin(has_parts(member, leader, scope, &digests)) => had,
            () = self.clock.sleep(ANSWER) => None,
        };
        let Some(had) = had else { return false };
        pace.source.get_or_init(|| leader);
        claim.waits_for_leader && had.contains(&false)
    }
}
