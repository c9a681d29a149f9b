//! A node's periodic work. Each kind has its own task, so that a slow disk does not silence the heartbeat.

use std::sync::Arc;
use std::time::Duration;

use storage::meta::MetaStore;

use crate::connection::Connection;
use crate::lease::LogRow;
use crate::{Node, TICK, position};

/// The delay after a failure that is logged.
const AFTER_FAILURE: Duration = Duration::from_secs(30);

impl Node {
    pub(crate) async fn send_heartbeats(self: Arc<Self>, mut connection: Connection, meta: MetaStore) {
        let mut role = self.role.subscribe();
        loop {
            self.clock.within(TICK, role.changed()).await;
            // The main loop reports a database that is away.
            if let Err(error) = self.heartbeat(&mut connection, &meta).await {
                tracing::debug!(%error, "no heartbeat was sent");
            }
        }
    }

    /// Syncs the metadata's file, which bounds its growth and the entries to apply after a crash.
    pub(crate) async fn sync_metadata(self: Arc<Self>, meta: MetaStore) {
        let mut synced = None;
        loop {
            let now = position(&meta);
            // The main loop reports a failed disk.
            if now != synced && self.blocking("sync", &meta, |_, meta| Ok(meta.sync_replica()?)).await.is_ok() {
                synced = now;
            }
            self.clock.sleep(TICK).await;
        }
    }

    pub(crate) async fn share_files(self: Arc<Self>, meta: MetaStore) {
        let mut is_failing = false;
        loop {
            self.clock.sleep(TICK).await;
            let outcome = self.sync_files(&meta).await;
            if let (Err(error), false) = (&outcome, is_failing) {
                tracing::warn!(%error, "the files in identity/ can't be shared between the nodes");
            }
            is_failing = outcome.is_err();
        }
    }

    /// Writes a checkpoint whenever this node leads and one is due.
    pub(crate) async fn truncate_log(self: Arc<Self>, meta: MetaStore) {
        // The checkpoint that was last replaced, which the next heartbeat may still report.
        let mut replaced = None;
        loop {
            self.clock.sleep(TICK).await;
            let term = meta.replica_state().borrow().term;
            let due = self.observed.lock().log.clone().filter(LogRow::is_checkpoint_due);
            let (Some(term), Some(log)) = (term, due) else { continue };
            if replaced == Some((term, log.checkpoint)) || position(&meta) == Some(log.checkpoint) {
                continue;
            }
            match self.write_checkpoint(&meta, term, false).await {
                Ok(()) => replaced = Some((term, log.checkpoint)),
                Err(error) => {
                    tracing::warn!(%error, "no checkpoint was written: the cluster's log grows until one is");
                    self.clock.sleep(AFTER_FAILURE).await;
                }
            }
        }
    }
}
