//! The replication work queue: the images that each policy wants at this site, the missing ones, and the next to fetch.
//! No I/O.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::replication_status::ReplicationState as State;
use base::backoff::Backoff;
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

const BACKOFF: Backoff = Backoff::seconds(1, 120);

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

/// The stages of missing images, in queue order. The time is that of the next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Pending,
    AwaitingSpace(Duration),
    Failed(Duration),
}

/// The position of a missing image in its policy's order: by stage, and then the newest first. `None` begins a range.
type QueueKey = (Stage, Reverse<Timestamp>, Option<(RepositoryName, Digest)>);

type DueImage<'a> = (&'a RepositoryName, &'a Digest, &'a Missing);

impl Missing {
    fn queue_key(&self, repository: &RepositoryName, digest: &Digest) -> QueueKey {
        let stage = match self.attempts {
            Attempts { obstacle: None, .. } => Stage::Pending,
            Attempts { failures: 0, next, .. } => Stage::AwaitingSpace(next),
            Attempts { next, .. } => Stage::Failed(next),
        };
        (stage, Reverse(self.pushed), Some((repository.clone(), *digest)))
    }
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
    /// The reason why the newest wanted image is stored and can't be pulled.
    pub(super) refusal: Option<String>,
    /// Those of the newest wanted images that are refused, or not judged yet.
    pub(super) withheld: BTreeSet<Digest>,
    /// Whether an upstream has yet to name the image of a tag, or gates have yet to judge an image.
    pub(super) is_pending: bool,
    /// The push of the newest image that the policy sends to any site.
    pub(super) last_release: Option<Timestamp>,
    /// In a large repository, the [`super::NEWEST`] images that the policy selects.
    pub(super) newest: Option<Vec<Digest>>,
    /// The newest tags of the wanted images, each with the push of its image.
    pub(super) tags: Vec<(Timestamp, protocol::Tag)>,
}

impl Share {
    pub(super) fn new(scope: ScopeId) -> Self {
        let (held, missing, last_release, newest) = Default::default();
        Self {
            scope,
            fingerprint: 0,
            serial: 0,
            held,
            missing,
            error: None,
            refusal: None,
            withheld: BTreeSet::new(),
            is_pending: false,
            last_release,
            newest,
            tags: Vec::new(),
        }
    }

    /// Whether it has to be compared again, also if nothing is committed.
    pub(super) fn is_open(&self) -> bool {
        !self.missing.is_empty() || self.error.is_some() || self.is_pending
    }

    fn queue_keys(&self, repository: &RepositoryName) -> impl Iterator<Item = QueueKey> {
        self.missing.iter().map(|(digest, image)| image.queue_key(repository, digest))
    }
}

/// One policy at this site.
#[derive(Debug)]
pub(super) struct PolicyWork {
    pub(super) project: Option<ProjectName>,
    pub(super) meter: Arc<PolicyMeter>,
    pub(super) shares: BTreeMap<RepositoryName, Share>,
    /// An index of the shares' missing images, so that a claim does not visit them all.
    index: BTreeSet<QueueKey>,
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
    /// Repositories whose last missing image has arrived, and that gates have yet to judge. The next round compares them:
    /// the routine pass may be minutes away, and their policies are `catching_up` meanwhile.
    pub(super) unjudged: BTreeSet<RepositoryName>,
}

impl PolicyWork {
    pub(super) fn new(meter: Arc<PolicyMeter>) -> Self {
        Self {
            project: None,
            meter,
            shares: BTreeMap::new(),
            index: BTreeSet::new(),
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
        let images = self.shares.values_mut().flat_map(|share| share.missing.values_mut());
        images.for_each(|image| image.attempts.next = Duration::ZERO);
        self.rebuild_index();
    }

    /// Removes the shares that were made before a serial.
    pub(super) fn drop_shares_before(&mut self, serial: u64) {
        self.shares.retain(|_, share| share.serial >= serial);
        self.rebuild_index();
    }

    fn rebuild_index(&mut self) {
        self.index = self.shares.iter().flat_map(|(name, share)| share.queue_keys(name)).collect();
    }

    pub(super) fn is_due(&self, image: &Missing) -> bool {
        image.pushed <= self.due_up_to
    }

    /// The number of missing images, without those that wait for the schedule.
    pub(super) fn left(&self) -> usize {
        self.index.len() - self.index.range(..(Stage::Pending, Reverse(self.due_up_to), None)).count()
    }

    /// The missing images of some stages that do not wait for the schedule, in shares from a serial on.
    fn due(&self, (first, last): (Stage, Stage), from: u64) -> impl Iterator<Item = DueImage<'_>> {
        let entries =
            self.index.range((first, Reverse(self.due_up_to), None)..).take_while(move |entry| entry.0 <= last);
        entries.filter_map(move |(_, _, image)| {
            let (name, digest) = image.as_ref()?;
            let image = self.shares.get(name).filter(|share| share.serial >= from)?.missing.get(digest)?;
            self.is_due(image).then_some((name, digest, image))
        })
    }

    /// Those whose pause has ended, in queue order. Images that failed before come only with `may_retry`.
    fn ready(&self, from: u64, may_retry: bool, now: Duration) -> impl Iterator<Item = DueImage<'_>> {
        let failed = may_retry.then_some((Stage::Failed(Duration::ZERO), Stage::Failed(now)));
        let stages = [(Stage::Pending, Stage::AwaitingSpace(now))].into_iter().chain(failed);
        let due = stages.flat_map(move |stages| self.due(stages, from));
        due.filter(move |(_, _, image)| image.attempts.next <= now && (may_retry || image.attempts.failures == 0))
    }

    fn has_pending(&self, from: u64) -> bool {
        self.due((Stage::Pending, Stage::Pending), from).next().is_some()
    }

    /// Whether policies of a lower priority must yield the link to it. A rate-limited policy leaves bandwidth free
    /// anyway.
    fn needs_the_link(&self, from: u64) -> bool {
        self.barrier.is_none()
            && self.policy().rate == 0
            && (self.running > 0 && self.meter.is_moving() || !self.last_attempt_failed && self.has_pending(from))
    }
}

impl WorkQueue {
    /// Applies a comparison's result, preserving the history of attempts.
    pub(super) fn replace(&mut self, repository: &RepositoryName, mut shares: BTreeMap<PolicyKey, Share>) {
        self.serial += 1;
        for (key, work) in &mut self.policies {
            let before = work.shares.remove(repository);
            for entry in before.iter().flat_map(|before| before.queue_keys(repository)) {
                work.index.remove(&entry);
            }
            let Some(mut share) = shares.remove(key) else { continue };
            share.serial = self.serial;
            for (digest, earlier) in before.into_iter().flat_map(|before| before.missing) {
                if let Some(image) = share.missing.get_mut(&digest) {
                    (image.since, image.attempts) = (earlier.since, earlier.attempts);
                }
            }
            work.index.extend(share.queue_keys(repository));
            work.shares.insert(repository.clone(), share);
        }
    }

    pub(super) fn is_outranked(&self, work: &PolicyWork) -> bool {
        let priority = work.policy().priority;
        self.policies.values().any(|other| other.policy().priority > priority && other.needs_the_link(self.valid_from))
    }

    /// Whether a job of this policy would find an image to try.
    pub(super) fn has_work(&self, work: &PolicyWork, now: Duration) -> bool {
        work.barrier.is_none() && work.ready(self.valid_from, true, now).next().is_some()
    }

    /// Whether images are left that have neither failed nor found the disk full.
    pub(super) fn has_prospects(&self, key: &PolicyKey) -> bool {
        self.policies.get(key).is_some_and(|work| work.barrier.is_none() && work.has_pending(0))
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
        let has_share = work.meter.rate() == u64::MAX && (images < AT_ONCE || bytes < in_flight);
        (work.running == 0 || has_share) && running(&|it| it.priority >= policy.priority).0 < MAX_RUNNING
    }

    /// Claims the first ready image.
    pub(super) fn claim(&mut self, key: &PolicyKey, may_retry: bool, now: Duration) -> Option<Claim> {
        let work = self.policies.get(key).filter(|work| work.barrier.is_none() && self.has_place(work))?;
        let (repository, digest, _) =
            work.ready(self.valid_from, may_retry, now).find(|(_, _, image)| !image.attempts.is_running)?;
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
        let Some(image) = share.missing.get_mut(&claim.digest) else { return };
        work.index.remove(&image.queue_key(&claim.repository, &claim.digest));
        let attempts = &mut image.attempts;
        attempts.is_running = false;
        let pause;
        (attempts.obstacle, pause) = match outcome {
            Outcome::Whole if share.serial == claim.serial => {
                share.held.extend(share.missing.remove(&claim.digest).map(|image| (claim.digest, image.pushed)));
                if share.is_pending && share.missing.is_empty() {
                    self.unjudged.insert(claim.repository.clone());
                }
                return;
            }
            // A later comparison may have seen a signature that this attempt did not.
            Outcome::Whole => (None, Duration::ZERO),
            Outcome::Paused => (None, BACKOFF.first),
            Outcome::DiskFull => (Some(State::DiskFull), DISK_PAUSE),
            Outcome::Failed(state, error) => {
                (attempts.failures, attempts.error) = (attempts.failures.saturating_add(1), Some((at, error)));
                (Some(state), BACKOFF.delay(attempts.failures))
            }
        };
        attempts.next = now + pause;
        work.index.insert(image.queue_key(&claim.repository, &claim.digest));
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
        assert_eq!(work_queue.claim(&HIGH, true, BACKOFF.max).unwrap().tag.unwrap(), "1");
        work_queue.settle(&HIGH, &claims[1], Outcome::Whole, now, Timestamp(0));
        assert!(work_queue.claim(&HIGH, true, now).is_none(), "the pause after a failure");
        assert!(work_queue.claim(&HIGH, true, BACKOFF.first).unwrap().is_retry);
    }

    #[test]
    fn the_index_follows_every_sequence_of_changes() {
        fn attempt(work_queue: &mut WorkQueue, outcome: Outcome) {
            if let Some(claim) = work_queue.claim(&HIGH, true, BACKOFF.first) {
                work_queue.settle(&HIGH, &claim, outcome, Duration::ZERO, Timestamp(0));
            }
        }
        let changes: [fn(&mut WorkQueue); 8] = [
            |it| attempt(it, Outcome::Whole),
            |it| attempt(it, Outcome::Paused),
            |it| attempt(it, Outcome::DiskFull),
            |it| attempt(it, Outcome::Failed(State::NoSource, "away".into())),
            |it| it.policies.values_mut().for_each(PolicyWork::retry_now),
            |it| it.policies.values_mut().for_each(|work| work.drop_shares_before(2)),
            |it| it.replace(&"p/app".parse().unwrap(), BTreeMap::new()),
            |it| {
                let (name, share) = work_queue(&[2, 3]).policies.remove(&HIGH).unwrap().shares.pop_first().unwrap();
                it.replace(&name, BTreeMap::from([(HIGH, share)]));
            },
        ];
        for sequence in 0..changes.len().pow(4) {
            let mut work_queue = work_queue(&[1, 2]);
            for step in 0..4 {
                changes[sequence / changes.len().pow(step) % changes.len()](&mut work_queue);
                let work = &work_queue.policies[&HIGH];
                let missing = || work.shares.values().flat_map(|share| share.missing.values());
                assert_eq!(work.index, work.shares.iter().flat_map(|(name, share)| share.queue_keys(name)).collect());
                assert_eq!(work.left(), missing().count());
                for now in [Duration::ZERO, BACKOFF.first, DISK_PAUSE] {
                    let ready = missing().filter(|image| image.attempts.next <= now);
                    assert_eq!(work.ready(0, true, now).count(), ready.count(), "{sequence:o}");
                }
            }
        }
    }

    #[test]
    fn gated_repository_is_due_for_judging_once_its_last_image_arrives() {
        for is_gated in [false, true] {
            let mut work_queue = work_queue(&[1, 2]);
            work_queue.policies.get_mut(&HIGH).unwrap().shares.values_mut().for_each(|it| it.is_pending = is_gated);
            for is_last in [false, true] {
                let claim = work_queue.claim(&HIGH, true, Duration::ZERO).unwrap();
                work_queue.settle(&HIGH, &claim, Outcome::Whole, Duration::ZERO, Timestamp(0));
                assert_eq!(work_queue.unjudged.contains(&claim.repository), is_gated && is_last);
            }
        }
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
