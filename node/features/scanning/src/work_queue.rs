//! The work queue of this site's pending, running and recently ended scans. It is in memory only, and bounded.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use api_types::jobs::JobLogLine;
use api_types::scanning::ScanPhase;
use base::backoff::Backoff;
use protocol::Timestamp;
use protocol::record::ScopeId;
use tokio::sync::Notify;

use crate::ScanTarget;
use crate::engine::{ScanFailure, ScanState, ScanWants};

/// The most pending scans: in one project, and in total. The same number again is allowed for requested scans.
const WAITING: (usize, usize) = (2000, 10_000);

/// The pending scans that a project may have even if others have filled the queue, up to four times its limit.
const ALWAYS_WAITING: usize = 8;

/// The most ended scans that are remembered.
const ENDED: usize = 1000;

/// The lines that a log keeps, and the longest one in bytes.
const LOG_LINES: usize = 60;
const LINE_BYTES: usize = 400;

const BACKOFF: Backoff = Backoff { factor: 4, ..Backoff::seconds(10, 6 * 3600) };

/// The most attempts of a requested scan. Other scans are retried for as long as the verdict is missing.
const ATTEMPTS: u32 = 3;

/// The priority of a scan within its project.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// A user or a pull waits for it.
    Awaited,
    Pushed,
    Background,
}

/// The parameters of a scan.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScanOrder {
    pub(super) wants: ScanWants,
    pub(super) urgency: Urgency,
    /// Whether it was explicitly requested, and so runs even if nothing is missing.
    pub(super) is_requested: bool,
    /// Whether an epoch will follow that states how current an unchanged verdict is.
    pub(super) epoch_follows: bool,
}

impl ScanOrder {
    pub(super) const fn automatic(wants: ScanWants, urgency: Urgency) -> Self {
        Self { wants, urgency, is_requested: false, epoch_follows: false }
    }

    fn and(self, other: Self) -> Self {
        Self {
            wants: ScanWants {
                report: self.wants.report || other.wants.report,
                sbom: self.wants.sbom || other.wants.sbom,
            },
            urgency: self.urgency.min(other.urgency),
            is_requested: self.is_requested || other.is_requested,
            epoch_follows: self.epoch_follows || other.epoch_follows,
        }
    }
}

#[derive(Debug)]
struct Entry {
    state: ScanState,
    order: ScanOrder,
    /// An order that arrived while the scan was running.
    next: Option<ScanOrder>,
    /// Distinguishes this scan from earlier ones of the image, and orders the scans.
    number: u64,
    /// The time of its start or retry, on the monotonic clock.
    due: Option<Duration>,
    failures: u32,
    stop: Arc<Notify>,
    log: VecDeque<JobLogLine>,
}

/// A scan that was dequeued to run.
#[derive(Debug)]
pub(super) struct TakenScan {
    pub(super) image: ScanTarget,
    pub(super) order: ScanOrder,
    pub(super) number: u64,
    pub(super) stop: Arc<Notify>,
}

/// The result of queueing a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queued {
    New,
    Known,
    Full,
}

/// Wall-clock and monotonic time.
pub(super) type Moment = (Timestamp, Duration);

/// The work queue of scans.
#[derive(Debug, Default)]
pub(super) struct WorkQueue {
    entries: BTreeMap<ScanTarget, Entry>,
    numbers: u64,
    /// For each project, the number at which one of its scans last started.
    served: BTreeMap<ScopeId, u64>,
    /// Projects with images that did not fit into the queue.
    overflowed: BTreeSet<ScopeId>,
}

impl WorkQueue {
    pub(super) fn state(&self, image: &ScanTarget) -> Option<&ScanState> {
        self.entries.get(image).map(|entry| &entry.state)
    }

    pub(super) fn states(&self) -> impl Iterator<Item = (&ScanTarget, &ScanState)> {
        self.entries.iter().map(|(image, entry)| (image, &entry.state))
    }

    pub(super) fn log(&self, image: &ScanTarget) -> Option<Vec<JobLogLine>> {
        self.entries.get(image).map(|entry| entry.log.iter().cloned().collect())
    }

    /// Counts the pending scans of a project, and in total.
    fn waiting(&self, scope: &ScopeId) -> (usize, usize) {
        let waiting = self.states().filter(|(_, state)| state.phase == ScanPhase::Pending);
        waiting.fold((0, 0), |(own, all), (image, _)| (own + usize::from(image.scope == *scope), all + 1))
    }

    /// Queues a scan. Only an explicit request restarts a failed or stopped scan, or ends its delay.
    pub(super) fn queue(&mut self, image: &ScanTarget, order: ScanOrder, delay: Duration, now: Moment) -> Queued {
        match self.entries.get_mut(image).map(|entry| (entry.state.phase, entry)) {
            Some((ScanPhase::Pending, entry)) => {
                entry.order = entry.order.and(order);
                entry.state.wants = entry.order.wants;
                entry.due = if order.is_requested { Some(now.1) } else { entry.due };
                return Queued::Known;
            }
            Some((ScanPhase::Running, entry)) => {
                // An automatic scan may still find that nothing is missing.
                let both = entry.order.and(order);
                if order.is_requested && (!entry.order.is_requested || both.wants != entry.order.wants) {
                    entry.next = Some(entry.next.map_or(order, |next| next.and(order)));
                }
                return Queued::Known;
            }
            Some((ScanPhase::Stopped, _)) if !order.is_requested => return Queued::Known,
            Some((ScanPhase::Error, entry)) if !order.is_requested && entry.due.is_some() => return Queued::Known,
            Some((ScanPhase::Success | ScanPhase::Error | ScanPhase::Stopped, _)) | None => {}
        }
        let ((own, all), factor) = (self.waiting(&image.scope), 1 + usize::from(order.is_requested));
        if own >= WAITING.0 * factor || all >= WAITING.1 * if own < ALWAYS_WAITING { 4 } else { factor } {
            self.overflowed.insert(image.scope);
            return Queued::Full;
        }
        self.numbers += 1;
        let state = ScanState {
            phase: ScanPhase::Pending,
            wants: order.wants,
            started: now.0,
            ended: None,
            error: None,
            retry: None,
        };
        let (number, due) = (self.numbers, Some(now.1.saturating_add(delay)));
        let entry =
            Entry { state, order, next: None, number, due, failures: 0, stop: Arc::default(), log: VecDeque::new() };
        self.entries.insert(image.clone(), entry);
        Queued::New
    }

    /// Whether the project overflowed the queue and has space again. Returns true once per overflow.
    pub(super) fn take_overflow(&mut self, scope: &ScopeId) -> bool {
        self.overflowed.contains(scope) && self.waiting(scope).0 == 0 && self.overflowed.remove(scope)
    }

    /// The time at which the next scan is due.
    pub(super) fn next_due(&self) -> Option<Duration> {
        self.entries.values().filter_map(|entry| entry.due).min()
    }

    /// Starts the next scan that is due. Projects take turns.
    pub(super) fn take(&mut self, now: Duration) -> Option<TakenScan> {
        let due = self.entries.iter_mut().filter(|(_, entry)| entry.due.is_some_and(|due| due <= now));
        let (image, entry) = due.min_by_key(|(image, entry)| {
            (self.served.get(&image.scope).copied(), entry.failures, entry.order.urgency, entry.number)
        })?;
        self.numbers += 1;
        self.served.insert(image.scope, self.numbers);
        entry.due = None;
        entry.state = ScanState { phase: ScanPhase::Running, ended: None, retry: None, ..entry.state.clone() };
        Some(TakenScan {
            image: image.clone(),
            order: entry.order,
            number: entry.number,
            stop: Arc::clone(&entry.stop),
        })
    }

    /// Adds a line to the log of a scan.
    pub(super) fn record(&mut self, image: &ScanTarget, text: &str, at: Timestamp) {
        let Some(Entry { log, .. }) = self.entries.get_mut(image) else { return };
        if log.len() == LOG_LINES {
            log.pop_front();
        }
        log.push_back(JobLogLine { at: at.0, text: one_line(text) });
    }

    /// Ends a scan that ran. `Ok(false)`: there was nothing to do.
    pub(super) fn finish(&mut self, scan: &TakenScan, outcome: Result<bool, ScanFailure>, now: Moment) {
        let is_it = |entry: &&mut Entry| entry.number == scan.number && entry.state.phase == ScanPhase::Running;
        let Some(entry) = self.entries.get_mut(&scan.image).filter(is_it) else { return };
        let next = entry.next.take();
        entry.state.ended = Some(now.0);
        match outcome {
            Ok(false) => drop(self.entries.remove(&scan.image)),
            Ok(true) => (entry.state.phase, entry.state.error) = (ScanPhase::Success, None),
            Err(ScanFailure(cause)) => {
                let pause = BACKOFF.delay(entry.failures.saturating_add(1));
                entry.failures += 1;
                let pause = (!entry.order.is_requested || entry.failures < ATTEMPTS).then_some(pause);
                entry.due = pause.map(|pause| now.1 + pause);
                entry.state.retry = pause.map(|pause| Timestamp(now.0.0 + pause.as_secs() * 1000));
                (entry.state.phase, entry.state.error) = (ScanPhase::Error, Some(one_line(&cause)));
            }
        }
        if let Some(order) = next {
            self.queue(&scan.image, order, Duration::ZERO, now);
        }
        self.trim();
    }

    /// Stops a scan that is pending, running or awaiting a retry. Returns whether there was one.
    pub(super) fn stop(&mut self, image: &ScanTarget, at: Timestamp) -> bool {
        let is_open = |entry: &&mut Entry| entry.due.is_some() || entry.state.phase == ScanPhase::Running;
        let Some(entry) = self.entries.get_mut(image).filter(is_open) else { return false };
        entry.stop.notify_one();
        (entry.due, entry.next) = (None, None);
        entry.state = ScanState { phase: ScanPhase::Stopped, ended: Some(at), retry: None, ..entry.state.clone() };
        self.trim();
        true
    }

    /// Removes the scan of an image that is gone. Returns whether there was one.
    pub(super) fn forget(&mut self, image: &ScanTarget) -> bool {
        self.entries.remove(image).inspect(|entry| entry.stop.notify_one()).is_some()
    }

    /// Removes a pending or failed automatic scan, because nothing is missing any more.
    pub(super) fn withdraw(&mut self, image: &ScanTarget) -> bool {
        self.entries.get(image).is_some_and(|entry| !entry.order.is_requested && entry.due.is_some())
            && self.forget(image)
    }

    /// Evicts the oldest ended scans beyond the limit, successful ones first.
    fn trim(&mut self) {
        let ended = || self.entries.iter().filter(|(_, entry)| entry.state.phase.has_ended());
        if ended().count() > ENDED {
            let oldest = ended().min_by_key(|(_, entry)| (entry.state.phase != ScanPhase::Success, entry.state.ended));
            if let Some(image) = oldest.map(|(image, _)| image.clone()) {
                self.entries.remove(&image);
            }
        }
    }
}

fn one_line(text: &str) -> String {
    text[..text.floor_char_boundary(LINE_BYTES)].replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {

    use protocol::Digest;

    use super::*;

    const NOW: Moment = (Timestamp(1), Duration::ZERO);
    const PUSHED: ScanOrder = ScanOrder::automatic(ScanWants { report: true, sbom: false }, Urgency::Pushed);
    const ASKED: ScanOrder = ScanOrder { is_requested: true, urgency: Urgency::Awaited, ..PUSHED };

    fn image(project: u8, number: usize) -> ScanTarget {
        let digest = Digest::sha256(&number.to_be_bytes());
        ScanTarget { scope: ScopeId([project; 32]), repository: "a/b".parse().unwrap(), digest }
    }

    #[test]
    fn projects_take_turns_and_what_is_awaited_comes_first() {
        let mut work_queue = WorkQueue::default();
        for (project, number, order) in [(1, 1, PUSHED), (1, 2, PUSHED), (1, 3, ASKED), (2, 4, PUSHED), (2, 5, PUSHED)]
        {
            work_queue.queue(&image(project, number), order, Duration::ZERO, NOW);
        }
        let taken: Vec<_> = std::iter::from_fn(|| work_queue.take(NOW.1)).map(|scan| scan.image).collect();
        assert_eq!(taken, [image(1, 3), image(2, 4), image(1, 1), image(2, 5), image(1, 2)]);
    }

    #[test]
    fn a_failed_scan_waits_longer_each_time_unless_somebody_asks() {
        let (mut work_queue, mut now, mut pauses) = (WorkQueue::default(), NOW, Vec::new());
        work_queue.queue(&image(1, 1), PUSHED, Duration::ZERO, now);
        for _ in 0..8 {
            let scan = work_queue.take(now.1).unwrap();
            work_queue.finish(&scan, Err(ScanFailure("no".into())), now);
            assert_eq!(work_queue.queue(&image(1, 1), PUSHED, Duration::ZERO, now), Queued::Known);
            assert!(work_queue.take(now.1).is_none());
            pauses.push((work_queue.next_due().unwrap() - now.1).as_secs());
            now.1 = work_queue.next_due().unwrap();
        }
        assert_eq!(pauses, [10, 40, 160, 640, 2560, 10_240, 21_600, 21_600]);
        assert_eq!(work_queue.queue(&image(1, 1), ASKED, Duration::ZERO, NOW), Queued::New);
        assert!(work_queue.take(NOW.1).is_some());
    }

    #[test]
    fn the_end_of_a_stopped_scan_does_not_end_the_next() {
        let mut work_queue = WorkQueue::default();
        work_queue.queue(&image(1, 1), PUSHED, Duration::ZERO, NOW);
        let first = work_queue.take(NOW.1).unwrap();
        assert!(work_queue.stop(&first.image, NOW.0));
        assert_eq!(work_queue.queue(&first.image, PUSHED, Duration::ZERO, NOW), Queued::Known);
        work_queue.queue(&first.image, ASKED, Duration::ZERO, NOW);
        work_queue.take(NOW.1).unwrap();
        work_queue.finish(&first, Ok(true), NOW);
        assert_eq!(work_queue.state(&first.image).unwrap().phase, ScanPhase::Running);
    }

    #[test]
    fn a_full_project_leaves_room_for_others_and_is_looked_at_again() {
        let mut work_queue = WorkQueue::default();
        let queued = (0..=WAITING.0).map(|number| work_queue.queue(&image(1, number), PUSHED, Duration::ZERO, NOW));
        assert_eq!(queued.filter(|queued| *queued == Queued::Full).count(), 1);
        assert_eq!(work_queue.queue(&image(2, 0), PUSHED, Duration::ZERO, NOW), Queued::New);
        assert!(!work_queue.take_overflow(&ScopeId([1; 32])));
        (0..WAITING.0).for_each(|number| assert!(work_queue.withdraw(&image(1, number))));
        assert!(work_queue.take_overflow(&ScopeId([1; 32])));
    }
}
