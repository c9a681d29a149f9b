//! Supervised workers: each restarts after a panic, and its last success and error are kept.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use protocol::Timestamp;
use protocol::io::Clock;

use super::TaskScope;
use crate::backoff::Backoff;
use crate::cost::Mutex;

const RESTART: Backoff = Backoff::seconds(1, 300);

/// Panics count as repeated until none has come for this long.
const PANIC_MEMORY: Duration = Duration::from_secs(15 * 60);

/// A worker is failing after this many repeated panics, or after as many failed rounds that span [`FAILING_FOR`].
const FAILURES: u32 = 3;
const FAILING_FOR: Duration = Duration::from_secs(60);

/// The most characters of a kept error.
const MAX_ERROR: usize = 500;

tokio::task_local! {
    static CURRENT: Arc<Supervised>;
}

/// Starts a worker's loop, or one of its rounds.
pub type Work = Box<dyn Fn() -> Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

/// A background task that has not started.
pub struct Worker {
    /// Its name in logs and in the status.
    pub name: &'static str,
    /// The pause before each round, whose end a stop awaits. `None` for a loop, which a stop drops where it waits.
    pub period: Option<Duration>,
    /// The work.
    pub work: Work,
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

/// The state of a running worker.
#[derive(Clone, Debug, Default)]
pub struct WorkerHealth {
    /// Its name.
    pub name: &'static str,
    /// The end of its last round without an error.
    pub last_success: Option<Timestamp>,
    /// The time and text of its last error or panic.
    pub last_error: Option<(Timestamp, String)>,
    /// Its panics since it was started.
    pub panics: u64,
    /// Whether it keeps failing.
    pub is_failing: bool,
}

/// The running workers of a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Supervisor(Arc<Mutex<Vec<Weak<Supervised>>>>);

impl Supervisor {
    /// Runs a worker until the scope stops, or its loop returns.
    pub fn start(&self, Worker { name, period, work }: Worker, scope: &TaskScope, clock: &Arc<dyn Clock>) {
        let worker = Arc::new(Supervised { name, clock: Arc::clone(clock), state: Mutex::default() });
        self.0.lock().retain(|worker| worker.strong_count() > 0);
        self.0.lock().push(Arc::downgrade(&worker));
        let (tasks, mut pause) = (scope.clone(), period);
        scope.spawn_untraced(name, async move {
            loop {
                if let Some(pause) = pause
                    && tasks.stop.run_until_cancelled(worker.clock.sleep(pause)).await.is_none()
                {
                    return;
                }
                let before = worker.state.lock().reports;
                let run = CURRENT.scope(Arc::clone(&worker), tasks.catch_panic(name, work()));
                let outcome =
                    if period.is_some() { Some(run.await) } else { tasks.stop.run_until_cancelled(run).await };
                pause = match outcome {
                    Some(Err(panic)) => period.max(Some(RESTART.delay(worker.panicked(&panic)))),
                    Some(Ok(())) if period.is_some() => {
                        if worker.state.lock().reports == before {
                            worker.report("", None);
                        }
                        period
                    }
                    Some(Ok(())) | None => return,
                };
            }
        });
    }

    /// The state of each running worker.
    #[must_use]
    pub fn health(&self) -> Vec<WorkerHealth> {
        self.0.lock().iter().filter_map(Weak::upgrade).map(|worker| worker.health()).collect()
    }
}

/// Records the outcome of a step of the calling worker, and logs an error under the text `failure`. The text also tells
/// a worker's steps apart, so that one's success does not hide another's errors.
pub fn report<T>(failure: &'static str, outcome: Result<T, impl Display>) -> Option<T> {
    record(failure, outcome.as_ref().err().map(ToString::to_string));
    outcome.ok()
}

fn record(failure: &'static str, error: Option<String>) {
    if let Some(error) = &error {
        tracing::warn!(%error, "{failure}");
    }
    let _ = CURRENT.try_with(|worker| worker.report(failure, error));
}

#[derive(Debug)]
struct Supervised {
    name: &'static str,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    health: WorkerHealth,
    reports: u64,
    /// For each failing step, the number of errors in a row and the time of the first.
    errors: std::collections::BTreeMap<&'static str, (u32, Duration)>,
    /// The number of repeated panics, and the time at which they are forgotten.
    panics: (u32, Duration),
}

impl Supervised {
    fn report(&self, step: &'static str, error: Option<String>) {
        let mut state = self.state.lock();
        state.reports += 1;
        if let Some(error) = error {
            let (count, _) = state.errors.entry(step).or_insert((0, self.clock.monotonic()));
            *count = count.saturating_add(1);
            state.health.last_error = Some(self.dated(&format!("{step}: {error}")));
        } else {
            // The empty step is a whole round.
            state.errors.retain(|failing, _| *failing != step && !step.is_empty());
            if state.errors.is_empty() {
                state.health.last_success = Some(self.clock.now());
            }
        }
    }

    /// Returns the number of repeated panics.
    fn panicked(&self, text: &str) -> u32 {
        let (mut state, now) = (self.state.lock(), self.clock.monotonic());
        let earlier = if now < state.panics.1 { state.panics.0 } else { 0 };
        state.panics = (earlier.saturating_add(1), now + PANIC_MEMORY);
        state.health.panics += 1;
        state.health.last_error = Some(self.dated(&format!("panic: {text}")));
        state.panics.0
    }

    fn dated(&self, error: &str) -> (Timestamp, String) {
        (self.clock.now(), error.chars().take(MAX_ERROR).collect())
    }

    fn health(&self) -> WorkerHealth {
        let (state, now) = (self.state.lock(), self.clock.monotonic());
        let is_failing = state.panics.0 >= FAILURES && now < state.panics.1
            || state.errors.values().any(|(count, since)| *count >= FAILURES && now >= *since + FAILING_FOR);
        WorkerHealth { name: self.name, is_failing, ..state.health.clone() }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::os::stepped::Stepped;
    use crate::os::until::until;

    /// Each letter is a run of the worker: a panic, an error or a success.
    #[tokio::test]
    async fn worker_is_failing_only_while_errors_or_panics_repeat() {
        let [second, minute, hour] = [1, 60, 3600].map(|seconds| Some(Duration::from_secs(seconds)));
        for (period, runs, is_failing) in [
            (None, "pp", false),
            (None, "ppp", true),
            (minute, "pspsps", true),
            (hour, "ppp", false),
            (minute, "eee", true),
            (second, "eee", false),
            (minute, "eees", false),
        ] {
            let (supervisor, started) = (Supervisor::default(), Arc::new(AtomicUsize::new(0)));
            let counter = Arc::clone(&started);
            let work: Work = Box::new(move || {
                let run = runs.chars().nth(counter.fetch_add(1, Ordering::Relaxed));
                Box::pin(async move {
                    let Some(run) = run else { return std::future::pending().await };
                    assert_ne!(run, 'p');
                    report("no luck", if run == 'e' { Err("the cause") } else { Ok(()) });
                    report("another step", Ok::<_, &str>(()));
                })
            });
            let clock: Arc<dyn Clock> = Arc::new(Stepped::default());
            supervisor.start(Worker { name: "test", period, work }, &TaskScope::new(), &clock);
            until("all runs", || started.load(Ordering::Relaxed) > runs.len()).await;
            let health = supervisor.health().remove(0);
            assert_eq!((health.is_failing, health.panics), (is_failing, runs.matches('p').count() as u64), "{runs}");
            assert_eq!(health.last_success.is_some(), runs.contains('s'), "{runs}");
            assert_eq!(health.last_error.unwrap().1 == "no luck: the cause", runs.contains('e'), "{runs}");
        }
    }
}
