//! Fetches the rest of an image that a client pulled, within the windows, rate and budget of the policies that cover
//! its repository at this site, and those of the site.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api_types::replication_status::ReplicationState as State;
use content::Purpose;
use futures::future::BoxFuture;
use protocol::record::governed::PlacementPolicy;
use protocol::{Digest, RepositoryName};
use transfer::DownloadPace;

use super::image::ImagePace;
use super::meter::PolicyMeter;
use super::work_queue::{Claim, Outcome};
use super::{NO_POLICY, PolicyKey};
use crate::Placement;

/// The interval between checks that the window is still open.
const TICK: Duration = Duration::from_millis(250);

impl Placement {
    /// Runs the registry's completion of pulled images, with this service as its way to other sites.
    pub(crate) async fn complete_pulled_images(self: Arc<Self>) {
        let registry = Arc::clone(&self.registry);
        let fetch = move |name, digest, platforms| -> BoxFuture<'static, _> {
            let this = Arc::clone(&self);
            Box::pin(async move { this.fetch_pulled_image(&name, digest, &platforms, false).await })
        };
        registry.keep_images_whole(Arc::new(fetch)).await;
    }

    /// Makes one attempt, and returns the obstacle if the image is still incomplete.
    pub async fn fetch_pulled_image(
        &self,
        name: &RepositoryName,
        digest: Digest,
        platforms: &BTreeSet<String>,
        is_ordered: bool,
    ) -> Result<(), String> {
        self.fetch_within_limits((name, digest), (platforms, Purpose::Pull), &AtomicU64::new(0), is_ordered).await
    }

    /// The same, with the bytes so far in `received`.
    pub(crate) async fn fetch_within_limits(
        &self,
        (name, digest): (&RepositoryName, Digest),
        (platforms, purpose): (&BTreeSet<String>, Purpose),
        received: &AtomicU64,
        is_ordered: bool,
    ) -> Result<(), String> {
        let (key, meter) = self.meter_for(name).await.map_err(State::words)?;
        let pace = ImagePace::new(self.clone(), Arc::clone(&meter));
        let claim = Claim::of_pull(name.clone(), digest, platforms.clone());
        let of_policy = || self.work_queue().policies.get(&key).and_then(|work| work.barrier).map(|(state, _)| state);
        let barrier = || of_policy().or_else(|| self.site.background_barrier());
        let mut attempt = Box::pin(self.fetch_image(&claim, purpose, &pace, is_ordered));
        let outcome = loop {
            if let Some(outcome) = self.clock.within(TICK, &mut attempt).await {
                break outcome;
            }
            received.store(pace.bytes.load(Ordering::Relaxed), Ordering::Relaxed);
            // Ranges already charged to the budget are not interrupted.
            if let Some(barrier) = barrier().filter(|barrier| *barrier != State::BudgetUsed) {
                pace.halt(barrier.words());
            }
        };
        if key != NO_POLICY && meter.is_unsaved() {
            meter.save(&self.store, 0).await.map_err(|error| error.to_string())?;
        }
        match outcome {
            Outcome::Whole | Outcome::Failed(State::NoPlatform, _) => Ok(()),
            Outcome::Failed(state, _) => Err(state.words().into()),
            Outcome::DiskFull => Err(State::DiskFull.words().into()),
            Outcome::Paused => Err(barrier().unwrap_or(State::BudgetUsed).words().into()),
        }
    }

    /// Returns the rate limiter for a blob that no client at this site waits for; `None` while the repository's
    /// policies block transfers.
    pub(crate) async fn background_pace(&self, name: &RepositoryName) -> Option<Arc<dyn DownloadPace>> {
        Some(ImagePace::new(self.clone(), self.meter_for(name).await.ok()?.1))
    }

    /// Returns the meter of the highest-priority covering policy that may transfer now, or else the reason to wait.
    async fn meter_for(&self, name: &RepositoryName) -> Result<(PolicyKey, Arc<PolicyMeter>), State> {
        let project = self.model.read(|snapshot| snapshot.project(&name.project()).cloned()).ok_or(State::Failing)?;
        let view = self.content.placement_view().await;
        let mut rules = view.rules_at(view.me(), &project, name.path());
        rules.sort_by_key(|rule| Reverse(rule.policy().priority));
        let (mut work_queue, mut obstacle) = (self.work_queue(), None);
        for rule in rules {
            let is_own = view.rules().in_scope(Some(project.scope)).any(|own| std::ptr::eq(own, rule));
            let key = (is_own.then_some(project.scope), rule.policy().id);
            let Some(work) = work_queue.policies.get_mut(&key).filter(|work| *work.policy() == *rule.policy()) else {
                return Err(State::CatchingUp);
            };
            work.refresh(self.clock.now());
            match work.barrier {
                Some((state, _)) => obstacle = obstacle.or(Some(state)),
                None => return Ok((key, Arc::clone(&work.meter))),
            }
        }
        let unlimited = || PolicyMeter::new(NO_POLICY, &PlacementPolicy::default(), None, Arc::clone(&self.clock));
        let obstacle = obstacle.or_else(|| self.site.background_barrier());
        obstacle.map_or_else(|| Ok((NO_POLICY, Arc::new(unlimited().at(&self.site)))), Err)
    }
}
