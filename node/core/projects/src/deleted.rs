//! Deletes at a site that may delete only what it pushed itself.

use std::time::Duration;

use protocol::{Reference, RepositoryName};
use storage::meta::MetaError;

use crate::Projects;

/// The time to wait for an authority's delete to arrive, so that the caller sees it here.
const HEARD: Duration = Duration::from_secs(2);

impl Projects {
    /// Waits briefly until an artifact, or without a reference the repository's content, is gone at this site too.
    pub async fn await_deleted(&self, name: &RepositoryName, reference: Option<&Reference>) {
        let meta = self.store.meta();
        let mut commits = meta.commits();
        let gone = async {
            loop {
                let is_here = match reference {
                    Some(reference) => matches!(meta.artifact(name, reference), Ok(Some(_))),
                    None => matches!(meta.repository(name), Ok(Some(view)) if view.artifacts > 0),
                };
                if !is_here || commits.changed().await.is_err() {
                    break;
                }
            }
        };
        self.clock.within(HEARD, gone).await;
    }
}

/// Maps the outcome of a cleanup delete: content that this site may not delete stays, and the result is `skipped`.
pub fn or_skipped<T>(outcome: Result<T, MetaError>, skipped: T) -> Result<T, MetaError> {
    match outcome {
        Err(MetaError::Content(refusal)) if refusal.is_for_authority() => Ok(skipped),
        outcome => outcome,
    }
}
