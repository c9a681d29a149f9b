//! The read barrier: a reader waits until this node has every entry that was committed before the reader came.
//!
//! One query for the log's head serves all readers that came before it was sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::cost::Mutex;
use storage::meta::MetaStore;
use storage::meta::redb::{LogPosition, ReplicaState};
use tokio::sync::{Notify, oneshot};

use crate::connection::Connection;
use crate::{ClusterError, Node, RETRY, lease};

/// The longest wait for the database's answer, and then for the entries.
const PATIENCE: Duration = Duration::from_secs(2);

/// The wait for the database is counted in steps, so that a pause of this process does not use it up.
const STEPS: u32 = 10;

/// The state of a node's rows after the barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// They have every write that was acknowledged before.
    Current,
    /// They lack entries of the log, or have entries that it has lost.
    Behind,
    /// The database is away.
    Unknown,
}

#[derive(Debug, Default)]
pub(crate) struct Barrier {
    /// The readers that wait for the next query: at most one for each open request.
    waiting: Mutex<Vec<oneshot::Sender<LogPosition>>>,
    wanted: Notify,
    /// While the database is away, no reader waits. Set under the lock of `waiting`.
    is_away: AtomicBool,
    /// A database that is behind this node, and has no leader, counts as away.
    pub(crate) is_outdated: AtomicBool,
}

impl Barrier {
    pub(crate) fn database_answered(&self) {
        self.is_away.store(false, Ordering::Relaxed);
    }

    pub(crate) fn give_up(&self) {
        let mut waiting = self.waiting.lock();
        self.is_away.store(true, Ordering::Relaxed);
        waiting.clear();
    }

    fn ask(&self) -> Option<oneshot::Receiver<LogPosition>> {
        let mut waiting = self.waiting.lock();
        if self.is_away.load(Ordering::Relaxed) || self.is_outdated.load(Ordering::Relaxed) {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        waiting.push(sender);
        self.wanted.notify_one();
        Some(receiver)
    }
}

async fn read_head(connection: &mut Connection) -> Result<LogPosition, ClusterError> {
    lease::head(&connection.head().await?)
}

impl Node {
    pub(crate) async fn pass_barrier(&self, meta: &MetaStore) -> Freshness {
        let mut state = meta.replica_state();
        let before = state.borrow().position;
        let Some(answer) = self.barrier.ask() else { return Freshness::Unknown };
        let Ok(head) = answer.await else { return Freshness::Unknown };
        // A node that was past the head before the query has entries that the database has lost.
        let has_passed = |own: LogPosition| own.log == head.log && own.seq > head.seq && Some(own) != before;
        let has_head = |state: &ReplicaState| state.position.is_some_and(|own| own == head || has_passed(own));
        if has_head(&state.borrow()) {
            return Freshness::Current;
        }
        self.wake_follower.notify_one();
        let applied = self.clock.within(PATIENCE, async { state.wait_for(has_head).await.is_ok() }).await;
        if applied == Some(true) { Freshness::Current } else { Freshness::Behind }
    }

    /// Answers the waiting readers, and probes a database that is away.
    pub(crate) async fn serve_barrier(self: Arc<Self>) {
        let mut connection = self.database.connection();
        loop {
            let mut readers = std::mem::take(&mut *self.barrier.waiting.lock());
            let query = async {
                match read_head(&mut connection).await {
                    // The connection may have broken while it was idle.
                    Err(_) => read_head(&mut connection).await,
                    head => head,
                }
            };
            let impatience = async {
                loop {
                    for _ in 0..STEPS {
                        self.clock.sleep(PATIENCE / STEPS).await;
                    }
                    readers.clear();
                    self.barrier.give_up();
                }
            };
            let head = tokio::select! {
                biased;
                head = query => head.ok(),
                () = impatience => None,
            };
            let Some(head) = head else {
                drop(readers);
                self.barrier.give_up();
                self.clock.sleep(RETRY).await;
                continue;
            };
            self.barrier.database_answered();
            for reader in readers {
                let _ = reader.send(head);
            }
            while self.barrier.waiting.lock().is_empty() {
                self.barrier.wanted.notified().await;
            }
        }
    }
}
