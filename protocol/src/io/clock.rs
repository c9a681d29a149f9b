//! Time and randomness.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::time::Timestamp;

/// A future that completes after a delay.
pub type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A node's source of time.
pub trait Clock: Debug + Send + Sync + 'static {
    /// Wall-clock time. May jump; never use it for durations.
    fn now(&self) -> Timestamp;

    /// Time since some fixed moment of this process. Never goes backwards.
    fn monotonic(&self) -> Duration;

    /// A future that is ready after `time` of monotonic time.
    fn sleep(&self, time: Duration) -> Sleep;
}

impl dyn Clock {
    /// Runs `work` for at most `limit`; `None` if it was not done by then.
    pub fn within<F: Future>(&self, limit: Duration, work: F) -> Timeout<F> {
        Timeout { work, timer: self.sleep(limit) }
    }
}

pin_project_lite::pin_project! {
    /// A future with a time limit.
    #[must_use]
    pub struct Timeout<F> {
        #[pin]
        work: F,
        timer: Sleep,
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Option<F::Output>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        // First, because busy work uses up the task's budget, without which no timer fires.
        let timer = this.timer.as_mut().poll(context);
        let work = this.work.poll(context);
        if work.is_ready() { work.map(Some) } else { timer.map(|()| None) }
    }
}

/// The source of unpredictable bytes for ids, keys, passwords and nonces.
pub trait Entropy: Debug + Send + Sync + 'static {
    /// Fills `out` with bytes nobody can predict (the operating system's generator), or, in a simulation, with bytes
    /// that the seed decides.
    fn fill(&self, out: &mut [u8]);
}
