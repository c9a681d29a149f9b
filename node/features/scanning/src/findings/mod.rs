//! Queries of scan findings: for one artifact (`overview`, `reports`), and across images (`index`, `search`, `summary`,
//! `export`). Everything is read from verdict records, so every site of a project returns the same results.

mod advisories;
pub(crate) mod export;
mod follow;
mod in_use;
mod index;
pub(crate) mod overview;
mod reports;
pub(crate) mod search;
pub(crate) mod summary;

use std::collections::HashSet;
use std::time::Duration;

use base::cost::Mutex;
use content::ArtifactError;
use protocol::record::ScopeId;
use protocol::record::governed::ScanVerdict;
use protocol::{Digest, Reference, RepositoryName};
use scanners::ScanReport;

use crate::Scanning;

/// The most manifests examined below one index.
const MAX_BELOW: usize = 2048;
/// The time to wait for the full reports of an artifact or an export.
const REPORT_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct FindingsState {
    follower: tokio::sync::Mutex<follow::Follower>,
    advisories: Mutex<advisories::Advisories>,
    exports: Mutex<Vec<export::Export>>,
}

impl Scanning {
    /// Returns a verdict's report if it is available before a deadline on the monotonic clock. It may be at another
    /// site.
    async fn report_until(
        &self,
        (scope, repository): (ScopeId, &RepositoryName),
        verdict: &ScanVerdict,
        deadline: Duration,
    ) -> Option<ScanReport> {
        let (left, repository) = (deadline.checked_sub(self.clock.monotonic())?, self.gates.recorded_name(repository));
        if let Some(report) = self.clock.within(left, Box::pin(self.full_report(scope, &repository, verdict))).await {
            return report;
        }
        // The interrupted wait had released the list query's slot.
        let _ = base::workers::slot_pools::without_slot(std::future::ready(())).await;
        None
    }

    /// Returns the non-index manifests among a manifest and its descendants. Nothing is fetched.
    async fn leaves(&self, repository: &RepositoryName, top: &Digest) -> Result<Vec<Digest>, ArtifactError> {
        let (mut open, mut seen, mut leaves) = (vec![*top], HashSet::from([*top]), Vec::new());
        while let Some(digest) = open.pop() {
            let row = self.store.meta().artifact(repository, &Reference::Digest(digest));
            let children = match row? {
                Some(_) => self.content.parts_named(repository, &digest)?.1,
                None => {
                    let cached = self.gates.manifest_here(repository, &digest).await?;
                    cached.iter().flat_map(|manifest| manifest.children()).map(|child| child.digest).collect()
                }
            };
            if children.is_empty() {
                leaves.push(digest);
            }
            open.extend(children.into_iter().rev().filter(|child| seen.len() < MAX_BELOW && seen.insert(*child)));
            base::workers::yield_now().await;
        }
        Ok(leaves)
    }
}
