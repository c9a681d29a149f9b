//! The outcome of this node's back-ups, which the command line takes and reports. State: one local value.

use std::sync::Arc;

use auth::policy::AdminPermit;
use protocol::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::error::InternalError;
use storage::meta::{MetaError, Operation};

use crate::Admin;

const ROW: &str = "last-backups";

/// Most characters of an error.
const MAX_ERROR: usize = 500;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LastBackups {
    pub(crate) succeeded: Option<Timestamp>,
    /// The last failure since then.
    pub(crate) failed: Option<(Timestamp, String)>,
}

impl Admin {
    pub(crate) async fn last_backups(&self) -> Result<LastBackups, MetaError> {
        let row = self.store.meta().local(ROW.into()).await?;
        Ok(row.and_then(|row| serde_json::from_slice(&row).ok()).unwrap_or_default())
    }

    /// Records that a back-up has just ended.
    pub async fn record_backup(
        &self,
        permit: &AdminPermit,
        error: Option<&str>,
        request: &Arc<str>,
    ) -> Result<(), InternalError> {
        let now = self.clock.now();
        let last = match error.map(|error| error.chars().take(MAX_ERROR).collect()) {
            Some(error) => LastBackups { failed: Some((now, error)), ..self.last_backups().await? },
            None => LastBackups { succeeded: Some(now), failed: None },
        };
        self.store.meta().put_locals(vec![(ROW.into(), serde_json::to_vec(&last).ok())]).await?;
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, "backup".to_owned());
        self.audit.record(permit.actor(), request, AuditEvent { after: Some(json!(last)), ..event });
        Ok(())
    }
}
