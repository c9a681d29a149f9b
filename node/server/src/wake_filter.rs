//! Polls a future only when it was woken itself.
//!
//! `select!` polls all its branches at each wake-up of the task, which for a connection is each request. Polling a timer or the
//! signal to stop takes locks that all connections share.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// Passes a wake-up on to the task, and remembers it.
struct Alarm {
    has_rung: AtomicBool,
    task: Waker,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.has_rung.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

/// The same future, for one that is seldom ready.
pub(super) async fn only_when_woken<T>(future: impl Future<Output = T>) -> T {
    let (mut future, mut alarm) = (pin!(future), None::<Arc<Alarm>>);
    poll_fn(|cx| {
        if alarm.as_ref().is_some_and(|set| set.task.will_wake(cx.waker()) && !set.has_rung.load(Ordering::Acquire)) {
            return Poll::Pending;
        }
        let set = alarm.insert(Arc::new(Alarm { has_rung: AtomicBool::new(false), task: cx.waker().clone() }));
        future.as_mut().poll(&mut Context::from_waker(&Waker::from(Arc::clone(set))))
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn the_wake_ups_of_another_branch_poll_nothing_and_its_own_is_not_lost() {
        let ((send, mut receive), polls) = (tokio::sync::oneshot::channel(), Cell::new(0));
        let counted = poll_fn(|cx| {
            polls.set(polls.get() + 1);
            pin!(&mut receive).poll(cx)
        });
        let busy = async {
            for _ in 0..100 {
                tokio::task::yield_now().await;
            }
            send.send(7).unwrap();
        };
        assert_eq!((tokio::join!(only_when_woken(counted), busy).0, polls.get()), (Ok(7), 2));
    }
}
