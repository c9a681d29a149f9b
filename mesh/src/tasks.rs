//! Owned, named and cancellable tasks.
//!
//! This is the only module of the crate that spawns. A task ends by itself or when its owner calls [`Tasks::end`],
//! which drops it at its current await point. A panic is logged with the task's name and affects nothing else.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::task::Poll;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// A set of tasks. Cheap to clone; all clones share the set.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tasks {
    tasks: TaskTracker,
    end: CancellationToken,
}

impl Tasks {
    /// Spawns a task, unless the set was already ended.
    pub(crate) fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(name, Box::pin(task));
    }

    /// Not generic, so that the runtime's code is compiled once.
    #[expect(clippy::disallowed_methods, reason = "the one place that spawns")]
    fn spawn_boxed(&self, name: &'static str, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let end = self.end.clone();
        let guarded = async move {
            let mut task = pin!(end.run_until_cancelled(task));
            poll_fn(|cx| match catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(cx))) {
                Ok(polled) => polled.map(drop),
                Err(_) => {
                    tracing::error!(task = name, "a task of the mesh panicked");
                    Poll::Ready(())
                }
            })
            .await;
        };
        drop(tokio::spawn(self.tasks.track_future(guarded)));
    }

    /// Cancels all tasks.
    pub(crate) fn end(&self) {
        self.end.cancel();
        self.tasks.close();
    }

    /// Closes the set and lets its tasks finish by themselves.
    pub(crate) fn close(&self) {
        self.tasks.close();
    }

    /// Waits until all tasks have finished. Never returns unless [`Tasks::end`] or [`Tasks::close`] is called.
    pub(crate) async fn ended(&self) {
        self.tasks.wait().await;
    }

    /// The number of running tasks.
    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        self.tasks.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_ends_one_task_and_the_end_ends_all() {
        let tasks = Tasks::default();
        tasks.spawn("panics", async { panic!("on purpose") });
        tasks.spawn("waits for ever", std::future::pending());
        tokio::time::timeout(std::time::Duration::from_secs(20), async {
            while tasks.count() > 1 {
                tokio::task::yield_now().await;
            }
            tasks.end();
            tasks.ended().await;
        })
        .await
        .unwrap();
        tasks.spawn("late", std::future::pending());
        tokio::time::timeout(std::time::Duration::from_secs(20), tasks.ended()).await.unwrap();
    }
}
