//! This site's progress on each policy, for the status, the metrics, the list of problems and the live stream.

use std::time::Duration;

use api_types::live::ChangeTopic;
use api_types::replication_status::{LaggingImage, PolicyAtSite, ReplicationState as State, ReplicationTrouble};
use protocol::Timestamp;
use protocol::record::ScopeId;
use protocol::record::governed::PlacementMode;
use serde_json::json;
use site_state::{MAX_LAGGING, fingerprint};

use super::work_queue::{Missing, PolicyWork, WorkQueue};
use crate::Placement;

/// Most bytes of an error in a status.
const MAX_ERROR: usize = 400;

/// The seconds that a failing or immediately due image may be missing before its policy is listed as a problem.
const FAILING: u64 = 60;
const LAGGING: u64 = 3600;

/// Most policies in the list of problems.
const MAX_TROUBLES: usize = 20;

/// The interval between metric updates.
const PERIOD: Duration = Duration::from_millis(900);

/// The time the figures were last published, and the figures sent to listeners.
#[derive(Debug, Default)]
pub(super) struct Published {
    at: Duration,
    has_jobs: bool,
    /// The serial of the last comparison.
    serial: u64,
    figures: Vec<(State, u64, u64, u64)>,
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_ERROR)].to_owned()
}

impl WorkQueue {
    /// Returns a fingerprint that is equal at two sites with the same state of a policy, within the scopes that both
    /// may hold.
    pub(super) fn basis(&self, work: &PolicyWork, is_shared: &dyn Fn(&ScopeId) -> bool) -> u64 {
        let shares = work.shares.values().filter(|share| is_shared(&share.scope));
        let policy = fingerprint(&json!(*work.policy()));
        shares.fold(policy ^ self.roster_fingerprint, |hash, share| hash ^ share.fingerprint)
    }

    /// The figures of a policy within the scopes that may be shown. The site's name and `current` are left empty.
    pub(super) fn figures(
        &self,
        work: &PolicyWork,
        is_shown: &dyn Fn(&ScopeId) -> bool,
        (now, at): (Duration, Timestamp),
    ) -> PolicyAtSite {
        let shares = || work.shares.iter().filter(|(_, share)| is_shown(&share.scope));
        let mut missing: Vec<_> = shares()
            .flat_map(|(name, share)| share.missing.iter().map(move |(digest, image)| (name, digest, image)))
            .collect();
        let images = || missing.iter().map(|(_, _, image)| *image);
        let held: u64 = shares().map(|(_, share)| share.held.len() as u64).sum();
        let unread = shares().find_map(|(_, share)| share.error.as_deref());
        let mut refusals = shares().filter_map(|(_, share)| share.refusal.as_ref());
        let refusal = refusals.next().map(|first| match refusals.count() {
            0 => first.clone(),
            more => format!("the newest of {} repositories, such as {first}", more + 1),
        });
        let (state, until) = match work.barrier {
            Some((state @ (State::Disabled | State::Unreadable), _)) => (state, None),
            _ if self.is_stale || missing.is_empty() && shares().any(|(_, share)| share.is_pending) => {
                (State::CatchingUp, None)
            }
            _ if missing.is_empty() && unread.is_none() && refusal.is_some() => (State::Refused, None),
            _ if missing.is_empty() => (if unread.is_some() { State::Failing } else { State::Complete }, None),
            _ if images().all(|image| image.attempts.obstacle == Some(State::NoPlatform)) => (State::NoPlatform, None),
            _ if !images().any(|image| work.is_due(image)) => (State::WaitingForSchedule, work.meter.next_start(at)),
            Some(barrier) => barrier,
            None => self.activity(work, images().filter(|image| work.is_due(image)), (now, at)),
        };
        let pending_bytes = images().map(|image| image.bytes).fold(0, u64::saturating_add);
        let last_error = images().filter_map(|image| image.attempts.error.as_ref()).max().map(|(_, error)| &**error);
        let lag = |image: &Missing| at.since(image.since).as_secs();
        let (wanted, lag_seconds) = (held + missing.len() as u64, images().map(lag).max().unwrap_or(0));
        if missing.len() > MAX_LAGGING {
            missing.select_nth_unstable_by_key(MAX_LAGGING, |(_, _, it)| (it.attempts.error.is_none(), it.since));
            missing.truncate(MAX_LAGGING);
        }
        missing.sort_by_key(|(_, _, image)| (image.attempts.error.is_none(), image.since));
        let lagging = missing.into_iter().map(|(repository, digest, image)| LaggingImage {
            repository: repository.clone(),
            tag: image.tag.clone(),
            digest: *digest,
            pending_bytes: image.bytes,
            lag_seconds: lag(image),
            error: image.attempts.error.as_ref().map(|(_, error)| shortened(error)),
        });
        PolicyAtSite {
            state,
            until,
            wanted,
            held,
            pending_bytes,
            lag_seconds,
            eta_seconds: work.meter.speed().filter(|_| state == State::Copying).map(|it| pending_bytes.div_ceil(it)),
            month_bytes: work.meter.month_bytes(),
            month_saved_bytes: work.meter.month_saved_bytes(),
            last_error: unread.or(last_error).or(refusal.as_deref()).map(shortened),
            lagging: lagging.collect(),
            ..PolicyAtSite::default()
        }
    }

    /// Returns the state of the due images of a policy that may transfer.
    fn activity<'a>(
        &self,
        work: &PolicyWork,
        due: impl Iterator<Item = &'a Missing>,
        (now, at): (Duration, Timestamp),
    ) -> (State, Option<Timestamp>) {
        let is_moving = work.meter.is_moving();
        let obstacle = |it: &Missing| it.attempts.obstacle.filter(|_| !(it.attempts.is_running && is_moving));
        match due.map(|image| (obstacle(image), image.attempts.next)).min() {
            Some((Some(obstacle), next)) => (obstacle, next.checked_sub(now).map(|wait| at.plus(wait))),
            Some((None, _)) | None if self.is_outranked(work) => (State::Queued, None),
            Some((None, _)) | None => (State::Copying, None),
        }
    }
}

fn trouble(work: &PolicyWork, figures: &PolicyAtSite, at: Timestamp) -> Option<ReplicationTrouble> {
    let (policy, missing) = (work.policy(), figures.wanted - figures.held);
    let fails = figures.lagging.iter().any(|image| image.error.is_some() && image.lag_seconds >= FAILING);
    let has_windows =
        !policy.windows.is_empty() || work.meter.site_limits().is_some_and(|it| it.calendar.has_windows());
    let is_prompt = !has_windows && policy.mode != PlacementMode::Scheduled;
    let is_trouble = matches!(figures.state, State::BudgetUsed | State::DiskFull | State::Unreadable)
        || figures.state == State::Failing && missing == 0
        // The policy's windows and the site's do not overlap.
        || figures.state == State::WaitingForWindow && figures.until.is_none()
        || fails
        || is_prompt && figures.lag_seconds >= LAGGING;
    // No site can fix a missing platform, so only the policy's status warns of it.
    (is_trouble && figures.state != State::NoPlatform).then(|| ReplicationTrouble {
        policy: policy.name.clone(),
        project: work.project.as_ref().map(ToString::to_string),
        state: figures.state,
        missing,
        since: work.shares.values().flat_map(|share| share.missing.values()).map(|it| it.since).min().unwrap_or(at),
        last_error: figures.last_error.clone(),
    })
}

impl Placement {
    /// Updates the metrics and the problems, and notifies listeners of changes.
    pub(super) fn publish_metrics(&self, published: &mut Published) {
        let (now, at, work_queue) = (self.clock.monotonic(), self.clock.now(), self.work_queue());
        let has_jobs = work_queue.policies.values().any(|work| work.jobs > 0);
        let has_finished = published.has_jobs && !has_jobs;
        if now < published.at + PERIOD && !has_finished || work_queue.is_stale && !work_queue.policies.is_empty() {
            return;
        }
        let all: Vec<_> =
            work_queue.policies.values().map(|it| (it, work_queue.figures(it, &|_| true, (now, at)))).collect();
        let troubles: Vec<_> = all.iter().filter_map(|(work, figures)| trouble(work, figures, at)).collect();
        let (levels, sites) = (&self.metrics, || all.iter().map(|(_, figures)| figures));
        let percent = |(work, figures): &(&PolicyWork, PolicyAtSite)| {
            let used = figures.month_bytes.saturating_mul(100).checked_div(work.policy().monthly_bytes);
            if figures.state == State::BudgetUsed { Some(100) } else { used }
        };
        levels.wanted.set(sites().map(|it| it.wanted).sum());
        levels.held.set(sites().map(|it| it.held).sum());
        levels.pending_bytes.set(sites().map(|it| it.pending_bytes).fold(0, u64::saturating_add));
        levels.lag.set(sites().map(|it| it.lag_seconds).max().unwrap_or(0));
        let shares = work_queue.policies.values().flat_map(|work| work.shares.values());
        levels.refused.set(shares.filter(|share| share.refusal.is_some()).count() as u64);
        levels.troubled.set(troubles.len() as u64);
        levels.budget_used.set(all.iter().filter_map(percent).max().unwrap_or(0));
        let figures: Vec<_> = all.iter().map(|(_, it)| (it.state, it.wanted, it.held, it.pending_bytes)).collect();
        let serial = work_queue.serial;
        drop(work_queue);
        let count = troubles.len().min(MAX_TROUBLES);
        if self.troubles.send_replace(troubles.into_iter().take(count).collect()).len() != count {
            self.audit.announce(ChangeTopic::Node);
        }
        if figures != published.figures {
            self.audit.announce(ChangeTopic::Replication);
        }
        if figures != published.figures || serial != published.serial {
            self.reports.signal_change();
        }
        *published = Published { at: now, has_jobs, serial, figures };
    }
}

impl Placement {
    /// The replication policies that fail or lag at this site.
    #[must_use]
    pub fn replication_troubles(&self) -> Vec<ReplicationTrouble> {
        self.troubles.borrow().clone()
    }
}
