//! The replication work queue: the images that each policy wants at this site, the missing ones, and the next to fetch.
//! No I/O.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::replication_status::ReplicationState as State;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::record::governed::{PlacementMode, PlacementPolicy};
use protocol::{Digest, ProjectName, RepositoryName, Timestamp};

use super::PolicyKey;
use super::meter::PolicyMeter;

/// Images that are fetched at once for the policies of one priority, whatever their size. Each policy may have one in any case.
const AT_ONCE: usize = 3;

/// More images are started until this many seconds' worth of bytes are in flight, within these bounds.
const SECONDS_IN_FLIGHT: u64 = 2;
const MIN_IN_FLIGHT: u64 = 4 << 20;
const MAX_IN_FLIGHT: u64 = 16 << 20;

/// Most images at once, for all policies.
const MAX_RUNNING: usize = 48;

/// The pause after an image's first failure. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(120);

/// The interval between checks of a full disk.
const DISK_PAUSE: Duration = Duration::from_secs(10);

/// The attempts to fetch one image.
#[derive(Clone, Debug, Default)]
pub(super) struct Attempts {
    pub(super) is_running: bool,
    failures: u32,
    pub(super) next: Duration,
    /// The obstacle that the last attempt hit.
    pub(super) obstacle: Option<State>,
    pub(super) error: Option<(Timestamp, String)>,
}

/// A wanted image that is incomplete.
#[derive(Clone, Debug)]
pub(super) struct Missing {
    pub(super) tag: Option<String>,
    pub(super) pushed: Timestamp,
    /// The missing bytes, excluding parts counted for another image of the repository.
    pub(super) bytes: u64,
    pub(super) since: Timestamp,
    /// The other site of this region that fetches it first.
    pub(super) leader: Option<NodeKey>,
    pub(super) attempts: Attempts,
}

/// The images that one policy wants from one repository.
#[derive(Clone, Debug)]
pub(super) struct Share {
    pub(super) scope: ScopeId,
    /// Equal at two sites that know the same images and policies of the repository.
    pub(super) fingerprint: u64,
    /// The serial of the comparison that produced it.
    pub(super) serial: u64,
    /// The complete images, each with the time of its push.
    pub(super) held: BTreeMap<Digest, Timestamp>,
    pub(super) missing: BTreeMap<Digest, Missing>,
    /// The error if the repository could not be compared.
    pub(super) error: Option<String>,
    /// Whether an upstream has yet to name the image of a tag.
    pub(super) is_pending: bool,
    /// The push of the newest image that the policy sends to any site.
    pub(super) last_release: Option<Timestamp>,
}

impl Share {
    pub(super) fn new(scope: ScopeId) -> Self {
        let (held, missing) = Default::default();
        Self { scope, fingerprint: 0, serial: 0, held, missing, error: None, is_pending: false, last_release: None }
    }
}

/// One policy at this site.
#[derive(Debug)]
pub(super) struct PolicyWork {
    pub(super) project: Option<ProjectName>,
    pub(super) meter: Arc<PolicyMeter>,
    pub(super) shares: BTreeMap<RepositoryName, Share>,
    /// The reason that transfers are blocked, and the time the block ends.
    pub(super) barrier: Option<(State, Option<Timestamp>)>,
    /// Images that were pushed later wait for the schedule.
    due_up_to: Timestamp,
    pub(super) stopped_until: Timestamp,
    pub(super) running: usize,
    /// The missing bytes of the running images when they were claimed.
    running_bytes: u64,
    pub(super) jobs: usize,
    /// The time of the last request for a job that has not started yet.
    pub(super) ordered: Option<Duration>,
    last_attempt_failed: bool,
}

/// An image that a job has claimed.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) repository: RepositoryName,
    pub(super) digest: Digest,
    pub(super) tag: Option<String>,
    pub(super) leader: Option<NodeKey>,
    bytes: u64,
    pub(super) is_retry: bool,
    /// For an image that a client pulled, its platforms. It comes without accessories.
    pub(super) pulled_for: Option<BTreeSet<String>>,
    serial: u64,
}

impl Claim {
    /// Creates a claim for an image that a client pulled, which need not be in the queue.
    pub(super) fn of_pull(repository: RepositoryName, digest: Digest, platforms: BTreeSet<String>) -> Self {
        let pulled_for = Some(platforms);
        Self { repository, digest, tag: None, leader: None, bytes: 0, is_retry: false, pulled_for, serial: 0 }
    }
}

/// The result of an attempt.
#[derive(Clone, Debug)]
pub(super) enum Outcome {
    Whole,
    /// The policy may not transfer bytes now.
    Paused,
    DiskFull,
    Failed(State, String),
}

/// The work queue of all policies at this site.
#[derive(Debug, Default)]
pub(super) struct WorkQueue {
    pub(super) policies: BTreeMap<PolicyKey, PolicyWork>,
    /// Counts comparisons of repositories.
    pub(super) serial: u64,
    /// Shares with a lower serial were made before the last change of policies or sites.
    pub(super) valid_from: u64,
    /// Whether some repositories have not been compared since that change.
    pub(super) is_stale: bool,
    /// Equal at two sites that know the same sites and labels.
    pub(super) roster_fingerprint: u64,
}

impl PolicyWork {
    pub(super) fn new(meter: Arc<PolicyMeter>) -> Self {
        Self {
            project: None,
            meter,
            shares: BTreeMap::new(),
            barrier: None,
            due_up_to: Timestamp(0),
            stopped_until: Timestamp(0),
            running: 0,
            running_bytes: 0,
            jobs: 0,
            ordered: None,
            last_attempt_failed: false,
        }
    }

    pub(super) fn policy(&self) -> Arc<PlacementPolicy> {
        self.meter.policy()
    }

    /// Updates the policy's time-dependent state.
    pub(super) fn refresh(&mut self, now: Timestamp) {
        let stopped = (now < self.stopped_until).then_some((State::Stopped, Some(self.stopped_until)));
        let before = std::mem::replace(&mut self.barrier, self.meter.barrier(now).or(stopped));
        if before.is_some() && self.barrier.is_none() {
            self.retry_now();
        }
        let is_scheduled = self.policy().mode == PlacementMode::Scheduled;
        self.due_up_to = if is_scheduled { self.meter.last_start(now) } else { Timestamp(u64::MAX) };
    }

    /// Cancels the backoff after failures.
    pub(super) fn retry_now(&mut self) {
        self.attempts().for_each(|attempts| attempts.next = Duration::ZERO);
    }

    fn attempts(&mut self) -> impl Iterator<Item = &mut Attempts> {
        self.shares.values_mut().flat_map(|share| share.missing.values_mut()).map(|image| &mut image.attempts)
    }

    pub(super) fn is_due(&self, image: &Missing) -> bool {
        image.pushed <= self.due_up_to
    }

    /// The missing images that do not wait for the schedule, in shares from a serial on.
    pub(super) fn due(&self, from: u64) -> impl Iterator<Item = (&RepositoryName, &Digest, &Missing)> {
        let shares = self.shares.iter().filter(move |(_, share)| share.serial >= from);
        let all = shares.flat_map(|(name, share)| share.missing.iter().map(move |(at, image)| (name, at, image)));
        all.filter(|(_, _, image)| self.is_due(image))
    }

    /// Whether policies of a lower priority must yield the link to it. A rate-limited policy leaves bandwidth free
    /// anyway.
    fn needs_the_link(&self, from: u64) -> bool {
        let is_untried = |(_, _, image): (_, _, &Missing)| image.attempts.obstacle.is_none();
        self.barrier.is_none()
            && self.policy().rate == 0
            && (self.running > 0 && self.meter.is_moving()
                || !self.last_attempt_failed && self.due(from).any(is_untried))
    }
}

impl WorkQueue {
    /// Applies a comparison's result, preserving the history of attempts.
    pub(super) fn replace(&mut self, repository: &RepositoryName, mut shares: BTreeMap<PolicyKey, Share>) {
        self.serial += 1;
        for (key, work) in &mut self.policies {
            let before = work.shares.remove(repository);
            let Some(mut share) = shares.remove(key) else { continue };
            share.serial = self.serial;
            for (digest, earlier) in before.into_iter().flat_map(|before| before.missing) {
                if let Some(image) = share.missing.get_mut(&digest) {
                    (image.since, image.attempts) = (earlier.since, earlier.attempts);
                }
            }
            work.shares.insert(repository.clone(), share);
        }
    }

    pub(super) fn is_outranked(&self, work: &PolicyWork) -> bool {
        let priority = work.policy().priority;
        self.policies.values().any(|other| other.policy().priority > priority && other.needs_the_link(self.valid_from))
    }

    /// Whether a job of this policy would find an image to try.
    pub(super) fn has_work(&self, work: &PolicyWork, now: Duration) -> bool {
        work.barrier.is_none() && work.due(self.valid_from).any(|(_, _, image)| image.attempts.next <= now)
    }

    /// Whether images are left that have neither failed nor found the disk full.
    pub(super) fn has_prospects(&self, key: &PolicyKey) -> bool {
        let is_hopeful = |image: &Missing| image.attempts.obstacle.is_none();
        let work = self.policies.get(key).filter(|work| work.barrier.is_none());
        work.is_some_and(|work| work.due(0).any(|(_, _, image)| is_hopeful(image)))
    }

    pub(super) fn still_wants(&self, key: &PolicyKey, claim: &Claim) -> bool {
        let share = self.policies.get(key).and_then(|work| work.shares.get(&claim.repository));
        share.is_some_and(|share| share.missing.contains_key(&claim.digest) || share.held.contains_key(&claim.digest))
    }

    fn has_place(&self, work: &PolicyWork) -> bool {
        let policy = work.policy();
        let running = |counts: &dyn Fn(&PlacementPolicy) -> bool| {
            let policies = self.policies.values().filter(|other| counts(&other.policy()));
            policies.fold((0, 0_u64), |sum, other| (sum.0 + other.running, sum.1.saturating_add(other.running_bytes)))
        };
        let (images, bytes) = running(&|it| it.priority == policy.priority && it.rate == 0);
        let in_flight =
            work.meter.speed().unwrap_or(0).saturating_mul(SECONDS_IN_FLIGHT).clamp(MIN_IN_FLIGHT, MAX_IN_FLIGHT);
        let has_share = policy.rate == 0 && (images < AT_ONCE || bytes < in_flight);
        (work.running == 0 || has_share) && running(&|it| it.priority >= policy.priority).0 < MAX_RUNNING
    }

    /// Claims the next image: the newest without an obstacle, or else the one that has waited longest for a retry.
    /// Images that failed before are claimed only with `may_retry`.
    pub(super) fn claim(&mut self, key: &PolicyKey, may_retry: bool, now: Duration) -> Option<Claim> {
        let work = self.policies.get(key).filter(|work| work.barrier.is_none() && self.has_place(work))?;
        let is_ready = |it: &Attempts| !it.is_running && it.next <= now && (may_retry || it.failures == 0);
        let ready = work.due(self.valid_from).filter(|(_, _, image)| is_ready(&image.attempts));
        let (repository, digest, _) = ready.min_by_key(|(_, _, image)| {
            (image.attempts.obstacle.is_some().then_some(image.attempts.next), Reverse(image.pushed))
        })?;
        let (repository, digest) = (repository.clone(), *digest);
        let work = self.policies.get_mut(key)?;
        let share = work.shares.get_mut(&repository)?;
        let Missing { tag, leader, attempts, bytes, .. } = share.missing.get_mut(&digest)?;
        attempts.is_running = true;
        (work.running, work.running_bytes) = (work.running + 1, work.running_bytes.saturating_add(*bytes));
        let (tag, leader, is_retry, serial) = (tag.clone(), *leader, attempts.failures > 0, share.serial);
        Some(Claim { repository, digest, tag, leader, bytes: *bytes, is_retry, pulled_for: None, serial })
    }

    /// Records the result of an attempt.
    pub(super) fn settle(&mut self, key: &PolicyKey, claim: &Claim, outcome: Outcome, now: Duration, at: Timestamp) {
        let Some(work) = self.policies.get_mut(key) else { return };
        (work.running, work.running_bytes) =
            (work.running.saturating_sub(1), work.running_bytes.saturating_sub(claim.bytes));
        work.last_attempt_failed = matches!(outcome, Outcome::Failed(..));
        let Some(share) = work.shares.get_mut(&claim.repository) else { return };
        let Some(Missing { attempts, .. }) = share.missing.get_mut(&claim.digest) else { return };
        attempts.is_running = false;
        let pause;
        (attempts.obstacle, pause) = match outcome {
            Outcome::Whole if share.serial == claim.serial => {
                share.held.extend(share.missing.remove(&claim.digest).map(|image| (claim.digest, image.pushed)));
                return;
            }
            // A later comparison may have seen a signature that this attempt did not.
            Outcome::Whole => (None, Duration::ZERO),
            Outcome::Paused => (None, FIRST_PAUSE),
            Outcome::DiskFull => (Some(State::DiskFull), DISK_PAUSE),
            Outcome::Failed(state, error) => {
                (attempts.failures, attempts.error) = (attempts.failures.saturating_add(1), Some((at, error)));
                (Some(state), FIRST_PAUSE.saturating_mul(1 << (attempts.failures - 1).min(10)).min(LONGEST_PAUSE))
            }
        };
        attempts.next = now + pause;
    }
}

#[cfg(test)]
mod tests {

    use base::os::stepped::Stepped;

    use super::*;

    const LOW: PolicyKey = (None, 1);
    const HIGH: PolicyKey = (None, 2);

    /// Builds two policies whose keys are their priorities. Each lacks images pushed at these times.
    fn work_queue(pushed: &[u8]) -> WorkQueue {
        let (mut work_queue, mut shares) = (WorkQueue::default(), BTreeMap::new());
        for (key, priority) in [(LOW, 1), (HIGH, 2)] {
            let policy = PlacementPolicy { priority, ..PlacementPolicy::default() };
            let mut work =
                PolicyWork::new(Arc::new(PolicyMeter::new(key, &policy, None, Arc::new(Stepped::default()))));
            work.refresh(Timestamp(0));
            work_queue.policies.insert(key, work);
            let image = |at: &u8| {
                let (pushed, attempts) = (Timestamp((*at).into()), Attempts::default());
                let tag = Some(at.to_string());
                (
                    Digest::sha256(&[*at]),
                    Missing { tag, pushed, bytes: MIN_IN_FLIGHT, since: pushed, leader: None, attempts },
                )
            };
            shares.insert(key, Share { missing: pushed.iter().map(image).collect(), ..Share::new(ScopeId([1; 32])) });
        }
        work_queue.replace(&"p/app".parse().unwrap(), shares);
        work_queue
    }

    #[test]
    fn the_newest_go_first_and_a_failure_blocks_nothing() {
        let (mut work_queue, now) = (work_queue(&[1, 5, 3, 4]), Duration::ZERO);
        assert!(
            work_queue.is_outranked(&work_queue.policies[&LOW])
                && !work_queue.is_outranked(&work_queue.policies[&HIGH])
        );
        let claims: Vec<_> = std::iter::from_fn(|| work_queue.claim(&HIGH, true, now)).collect();
        assert_eq!(claims.iter().map(|claim| claim.tag.clone().unwrap()).collect::<Vec<_>>(), ["5", "4", "3"]);
        work_queue.settle(&HIGH, &claims[0], Outcome::Failed(State::NoSource, "away".into()), now, Timestamp(0));
        assert!(!work_queue.is_outranked(&work_queue.policies[&LOW]));
        assert_eq!(work_queue.claim(&HIGH, true, LONGEST_PAUSE).unwrap().tag.unwrap(), "1");
        work_queue.settle(&HIGH, &claims[1], Outcome::Whole, now, Timestamp(0));
        assert!(work_queue.claim(&HIGH, true, now).is_none(), "the pause after a failure");
        assert!(work_queue.claim(&HIGH, true, FIRST_PAUSE).unwrap().is_retry);
    }

    #[test]
    fn an_attempt_that_began_before_a_comparison_does_not_make_an_image_held() {
        let mut work_queue = work_queue(&[1]);
        let claim = work_queue.claim(&HIGH, true, Duration::ZERO).unwrap();
        let again = work_queue.policies[&HIGH].shares[&claim.repository].clone();
        work_queue.replace(&claim.repository, BTreeMap::from([(HIGH, again)]));
        work_queue.settle(&HIGH, &claim, Outcome::Whole, Duration::ZERO, Timestamp(0));
        assert!(work_queue.claim(&HIGH, true, Duration::ZERO).is_some());
    }
}
