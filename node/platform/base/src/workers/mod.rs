//! Owned, named and stoppable tasks.
//!
//! [`TaskScope`] is the only part of the node that spawns. [`TaskScope::stop`] cancels the scope's token, lets the
//! tasks finish their work, and returns when the last has ended. A panic is logged with the task's name and counted; it
//! never takes the node down, and the task's work is reported as failed.

pub mod slot_pools;
pub mod slots;
mod supervisor;

use std::any::Any;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use spans::TraceContext;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use supervisor::{Supervisor, Work, Worker, WorkerHealth, report};

/// The owner of tasks. Cheap to clone; all clones are the same scope.
#[derive(Clone, Debug, Default)]
pub struct TaskScope {
    tasks: TaskTracker,
    stop: CancellationToken,
    troubles: Arc<Troubles>,
}

/// The failures of a scope's tasks.
#[derive(Debug, Default)]
struct Troubles {
    panics: AtomicU64,
    /// Whether a stop has given up waiting.
    is_overdue: AtomicBool,
}

/// A task that is under way. A task that outlasts a stop logs its name when the runtime drops it, so that no list of
/// running tasks is needed.
struct RunningTask {
    name: &'static str,
    scope: TaskScope,
}

impl Drop for RunningTask {
    fn drop(&mut self) {
        if self.scope.troubles.is_overdue.load(Ordering::Relaxed) {
            tracing::error!(task = self.name, "a task did not end when it was asked to");
        }
    }
}

/// The task ended without a result: it panicked, or the runtime is shutting down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the task {0} ended without an answer")]
pub struct LostTask(pub &'static str);

/// The result of any task. Tasks and results are boxed so that the runtime's code is compiled once, not for each task.
type Answer = Box<dyn Any + Send>;
type Started = tokio::task::JoinHandle<Result<Answer, LostTask>>;

impl TaskScope {
    /// A scope without tasks.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// A future that is ready when the scope was asked to stop. Long-lived tasks wait on it.
    pub async fn stopping(&self) {
        self.stop.cancelled().await;
    }

    /// Waits for `event`, or until the scope is asked to stop. A periodic worker waits so, because a stop awaits its round.
    pub async fn wait_for(&self, event: impl Future) {
        self.stop.run_until_cancelled(event).await;
    }

    /// Whether the scope was asked to stop.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }

    /// The number of this scope's tasks that have panicked.
    #[must_use]
    pub fn panics(&self) -> u64 {
        self.troubles.panics.load(Ordering::Relaxed)
    }

    fn panicked(&self, name: &'static str, what: &(dyn Any + Send)) -> String {
        self.troubles.panics.fetch_add(1, Ordering::Relaxed);
        let text = what.downcast_ref::<&str>().copied();
        let text = text.or_else(|| what.downcast_ref::<String>().map(String::as_str)).unwrap_or("no text");
        tracing::error!(task = name, panic = text, "a task panicked");
        text.to_owned()
    }

    /// Returns the text of a panic. The task is not polled again, so its half-finished work is visible only through
    /// shared state.
    pub async fn catch_panic<F: Future + Unpin>(&self, name: &'static str, mut task: F) -> Result<F::Output, String> {
        poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| Pin::new(&mut task).poll(cx))) {
            Ok(polled) => polled.map(Ok),
            Err(what) => Poll::Ready(Err(self.panicked(name, &*what))),
        })
        .await
    }

    /// Spawns a detached task outside the caller's trace, for work that goes on long after a request.
    pub fn spawn_untraced(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let _outside = TraceContext::leave();
        self.spawn(name, task);
    }

    /// Spawns a detached task, which continues the caller's trace.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.start(name, boxed(erased(task))));
    }

    #[expect(clippy::disallowed_methods, reason = "the one place that spawns")]
    fn start(&self, name: &'static str, task: Pin<Box<dyn Future<Output = Answer> + Send>>) -> Started {
        let task = TraceContext::current().around(task);
        let running = RunningTask { name, scope: self.clone() };
        let guarded = async move {
            let answer = running.scope.catch_panic(name, task).await;
            drop(running);
            answer.or(Err(LostTask(name)))
        };
        tokio::spawn(self.tasks.track_future(guarded))
    }

    /// Runs a future to its end even when the caller is dropped meanwhile: for work that must not stop half-way
    /// because a client hung up.
    ///
    /// # Errors
    /// [`LostTask`] when it panicked.
    pub async fn run<T: Send + 'static>(
        &self,
        name: &'static str,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, LostTask> {
        answer_of(name, self.start(name, boxed(erased(task)))).await
    }

    /// Runs blocking work (disk, hashing) on the pool made for it.
    ///
    /// # Errors
    /// [`LostTask`] when it panicked.
    pub async fn run_blocking<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, LostTask> {
        answer_of(name, self.start_blocking(name, Box::new(move || Box::new(work())))).await
    }

    #[expect(clippy::disallowed_methods, reason = "the one place that spawns")]
    fn start_blocking(&self, name: &'static str, work: Box<dyn FnOnce() -> Answer + Send>) -> Started {
        let (token, scope) = (self.tasks.token(), self.clone());
        let guarded = move || {
            let _tracked = token;
            catch_unwind(AssertUnwindSafe(work)).map_err(|what| scope.panicked(name, &*what)).or(Err(LostTask(name)))
        };
        tokio::task::spawn_blocking(guarded)
    }

    /// Runs a long, rarely waiting future on the blocking pool, where it has a thread to itself between waits. `work`
    /// creates the future there. If the caller is dropped, the future ends at its next wait ([`yield_now`]).
    ///
    /// # Errors
    /// [`LostTask`] if it panicked.
    pub async fn drive<T: Send + 'static, F: Future<Output = T>>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> F + Send + 'static,
    ) -> Result<T, LostTask> {
        let (runtime, trace) = (tokio::runtime::Handle::current(), TraceContext::current());
        let wanted = CancellationToken::new();
        let given_up = wanted.clone();
        let _while_waited_for = wanted.drop_guard();
        let done = self.run_blocking(name, move || {
            let _in_trace = trace.enter();
            runtime.block_on(given_up.run_until_cancelled(work()))
        });
        done.await?.ok_or(LostTask(name))
    }

    /// Starts a dedicated thread for work that always blocks, such as a writer that owns a database. A caller detects a
    /// panic when a channel that the thread owned closes.
    ///
    /// # Errors
    /// The operating system could not create the thread.
    pub fn thread(&self, name: &'static str, work: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
        let (token, scope) = (self.tasks.token(), self.clone());
        std::thread::Builder::new().name(name.into()).spawn(move || {
            let _tracked = token;
            if let Err(what) = catch_unwind(AssertUnwindSafe(work)) {
                scope.panicked(name, &*what);
            }
        })?;
        Ok(())
    }

    /// Asks every task to stop and waits for them, at most `limit`; returns how many are left.
    pub async fn stop(&self, limit: Duration) -> usize {
        self.stop.cancel();
        self.tasks.close();
        // A task of another scope may start one here just as the last has ended.
        let ended = async {
            while !self.tasks.is_empty() {
                self.tasks.wait().await;
            }
        };
        if tokio::time::timeout(limit, ended).await.is_ok() {
            return 0;
        }
        self.troubles.is_overdue.store(true, Ordering::Relaxed);
        self.tasks.len()
    }
}

/// Yields, so that long work can be cancelled and other tasks on its thread can run.
pub async fn yield_now() {
    tokio::task::yield_now().await;
}

/// Boxes a future and hides its type, in generic code. With a coercion of `Pin<Box<_>>` the compiler would prove each
/// instance `Send` once more, through all the services that it holds.
pub fn erased<'a, T>(future: impl Future<Output = T> + Send + 'a) -> Pin<Box<dyn Future<Output = T> + Send + 'a>> {
    let boxed: Box<dyn Future<Output = T> + Send + 'a> = Box::new(future);
    Box::into_pin(boxed)
}

fn boxed<T: Send + 'static>(
    mut task: Pin<Box<dyn Future<Output = T> + Send>>,
) -> Pin<Box<dyn Future<Output = Answer> + Send>> {
    Box::pin(poll_fn(move |cx| task.as_mut().poll(cx).map(|answer| Box::new(answer) as Answer)))
}

async fn answer_of<T: 'static>(name: &'static str, task: Started) -> Result<T, LostTask> {
    let answer = task.await.map_err(|error| gone(name, &error))??;
    answer.downcast().map(|answer| *answer).map_err(|_| LostTask(name))
}

/// Reports a lost task: the runtime is shutting down, or a panic's leftovers could not be dropped.
fn gone(name: &'static str, error: &tokio::task::JoinError) -> LostTask {
    tracing::error!(task = name, %error, "a task ended without an answer");
    LostTask(name)
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::os::until::until;

    #[tokio::test]
    async fn stop_waits_for_a_task_that_starts_as_the_last_one_ends() {
        let (scope, (ending, ended)) = (TaskScope::new(), tokio::sync::oneshot::channel());
        scope.spawn("first", async move { ending.send(()).unwrap() });
        let late = async {
            ended.await.unwrap();
            scope.spawn("late", yield_now());
        };
        let ((), left) = tokio::join!(biased; late, scope.stop(Duration::from_secs(60)));
        assert_eq!((left, scope.tasks.len()), (0, 0));
    }

    #[tokio::test]
    async fn panics_are_counted_whoever_waits_and_end_nothing_else() {
        let scope = TaskScope::new();
        scope.spawn("nobody waits", async { panic!("on purpose") });
        until("the first panic", || scope.panics() == 1).await;
        assert_eq!(scope.run("waited for", async { panic!("on purpose") }).await, Err::<(), _>(LostTask("waited for")));
        let blocking = scope.run_blocking("blocking", || panic!("on purpose {}", 1)).await;
        assert_eq!(blocking, Err::<(), _>(LostTask("blocking")));
        assert_eq!(scope.panics(), 3);
        scope.thread("thread", || panic!("on purpose")).unwrap();
        until("the panic of the thread", || scope.panics() == 4).await;
        assert_eq!(scope.run("fine", async { 7 }).await, Ok(7));
        assert_eq!(scope.stop(Duration::from_secs(5)).await, 0, "what panicked is gone");
    }

    #[tokio::test]
    async fn driven_work_keeps_nobody_and_ends_with_who_waits_for_it() {
        let scope = TaskScope::new();
        assert_eq!(scope.drive("short", || async { 7 }).await, Ok(7));
        assert_eq!(scope.drive("panics", || async { panic!("on purpose") }).await, Err::<(), _>(LostTask("panics")));
        let rounds = Arc::new(AtomicU64::new(0));
        let (counting, counted) = (Arc::clone(&rounds), || rounds.load(Ordering::Relaxed));
        let endless = scope.drive("endless", move || async move {
            loop {
                counting.fetch_add(1, Ordering::Relaxed);
                yield_now().await;
            }
        });
        // This runtime's only thread stays free throughout.
        tokio::select! {
            Ok(()) | Err(_) = endless => panic!("it has no end"),
            () = until("it runs", || counted() > 100) => {}
        }
        assert_eq!(scope.stop(Duration::from_secs(5)).await, 0, "nobody waits for it");
    }
}
