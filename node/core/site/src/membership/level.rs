//! This site's part in the level of the mesh: it states the level that it reads, and pins the level if it is an
//! authority. [`protocol::trust::LevelSurvey`] decides. An authority also writes its receipts here.

use std::sync::atomic::Ordering;
use std::time::Duration;

use base::workers::report;
use protocol::record::{RecordKind, ValueLayout as _};

use super::leaving::has_left;
use super::{MeshError, Site};

/// The retry delay after a failed write.
const RETRY: Duration = Duration::from_secs(60);

/// The interval between checks for a receipt that time alone makes due.
const LOOK: Duration = Duration::from_secs(3600);

impl Site {
    /// Keeps this site's records about the level up to date for as long as it is polled.
    pub(super) async fn keep_level(&self) {
        let mut has_stated = false;
        loop {
            let (trust, grant) = (self.records.trust(), self.store.meta().membership().grant);
            match report(
                "this site can't record the level it reads; it will try again",
                self.state_level(&mut has_stated).await,
            ) {
                Some(()) => _ = self.clock.within(LOOK, self.rights_changed(&trust, grant)).await,
                None => {
                    self.clock.sleep(RETRY).await;
                }
            }
        }
    }

    async fn state_level(&self, has_stated: &mut bool) -> Result<(), MeshError> {
        let meta = self.store.meta();
        let mut due = meta.trust().levels(meta.author()).up_to(meta.level_limit()).due(&meta.membership().grant);
        // Once per run: two machines with one key and different versions would correct each other for ever.
        due.retain(|(kind, _)| *kind != RecordKind::LEVEL || !*has_stated);
        let receipt = meta.trust().receipt_due(&meta.author(), &meta.membership().grant, self.clock.now());
        due.extend(receipt.map(|receipt| (RecordKind::RECEIPT, receipt.to_bytes())));
        // A record after the site's departure would be void.
        if due.is_empty() || self.leaves.load(Ordering::SeqCst) || has_left(meta)? {
            return Ok(());
        }
        for (kind, value) in due {
            meta.write_trust_record(
                self.topic(kind, &meta.author()),
                Some(value),
                self.store.due(),
                self.own_context("level"),
                None,
            )
            .await?;
            *has_stated |= kind == RecordKind::LEVEL;
        }
        Ok(())
    }
}
