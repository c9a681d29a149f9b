//! Puts the labels back on images that other sites have restored. Only an authority may write labels, so each one follows
//! the records of restores, whenever they arrive.

use std::time::Duration;

use base::workers::report;
use protocol::record::StoredRecord;
use storage::meta::MetaError;
use storage::meta::deletion::{Deletion, RestoreDeletions, restored_by};

use crate::Lifecycle;

/// The records that are read again after a start, since the node may have stopped before it had acted on them.
const LOOK_BACK: u64 = 1024;

/// The least time between two readings. Records arrive in bursts.
const PAUSE: Duration = Duration::from_millis(500);

impl Lifecycle {
    /// Follows the records for as long as it is polled.
    pub(crate) async fn follow_restores(&self) {
        let mut commits = self.store.meta().commits();
        let mut cursor = self.store.meta().last_cursor().unwrap_or_default().saturating_sub(LOOK_BACK);
        loop {
            if self.model.may_govern() {
                report("the labels of restored images can't be put back", self.read_restores(&mut cursor).await);
            }
            self.clock.sleep(PAUSE).await;
            if commits.changed().await.is_err() {
                return;
            }
        }
    }

    async fn read_restores(&self, cursor: &mut u64) -> Result<(), MetaError> {
        let mut feed = self.store.meta().feed(*cursor);
        while let Some(page) = feed.next_page().await? {
            for (_, stored) in page.iter().filter(|(_, it)| it.record.author() != self.store.meta().author()) {
                self.put_labels_back(stored).await?;
            }
            *cursor = feed.cursor();
        }
        Ok(())
    }

    async fn put_labels_back(&self, stored: &StoredRecord) -> Result<(), MetaError> {
        let Some((repository, digest)) = restored_by(stored) else { return Ok(()) };
        let project = stored.record.scope();
        let mut labels = self.store.meta().deleted_labels(&repository, digest)?;
        self.model.read(|snapshot| labels.retain(|id| snapshot.label(project, *id).is_some()));
        if labels.is_empty() {
            return Ok(());
        }
        let labels = labels.into_iter().map(|label| (digest, label)).collect();
        let restore = RestoreDeletions {
            repository,
            project,
            deletions: vec![Deletion { labels, ..Deletion::default() }],
            due: self.store.due(),
            act: self.model.own_context("restore"),
        };
        self.store.meta().restore(restore).await?;
        self.registry.refresh_labels();
        Ok(())
    }
}
