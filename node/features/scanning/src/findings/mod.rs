//! Queries of scan findings: for one artifact (`overview`, `reports`), and across images (`index`, `search`, `summary`,
//! `export`). Everything is read from verdict records, so every site of a project returns the same results.

mod advisories;
mod export;
mod follow;
mod index;
mod overview;
mod reports;
mod search;
mod summary;

use std::collections::HashSet;
use std::time::Duration;

use ground::cost::Mutex;
use protocol::record::ScopeId;
use protocol::record::governed::ScanVerdict;
use protocol::{Digest, Reference, RepositoryName};
use scanners::ScanReport;

use super::{InternalFault, Registry, ShelfError};

pub use export::{EXPORT_FINDINGS, ExportError, READ_EXPORT};
pub use overview::{ArtifactScans, OverviewParts};
pub use search::{FindingKey, FindingQuery, FindingScope, ImageChoice, READ_FINDINGS, TextTest};
pub use summary::SummaryParts;

/// The most manifests examined below one index.
const MAX_BELOW: usize = 2048;
/// The time to wait for the full reports of an artifact or an export.
const REPORT_WAIT: Duration = Duration::from_secs(10);

/// The state of this module in one registry.
#[derive(Debug, Default)]
pub(super) struct FindingsState {
    follower: tokio::sync::Mutex<follow::Follower>,
    advisories: Mutex<advisories::Advisories>,
    exports: Mutex<Vec<export::Export>>,
}

impl Registry {
    /// Returns a verdict's report if it is available before a deadline on the monotonic clock. It may be at another
    /// site.
    async fn report_until(
        &self,
        (scope, repository): (ScopeId, &RepositoryName),
        verdict: &ScanVerdict,
        deadline: Duration,
    ) -> Option<ScanReport> {
        let (left, repository) = (deadline.checked_sub(self.clock.monotonic())?, self.recorded_name(repository));
        tokio::select! {
            report = Box::pin(self.full_report(scope, &repository, verdict)) => return report,
            () = self.clock.sleep(left) => {}
        }
        // The interrupted wait had released the list query's slot.
        let _ = ground::workers::aside::wait_aside(std::future::ready(())).await;
        None
    }

    /// Returns the non-index manifests among a manifest and its descendants. Nothing is fetched.
    async fn leaves(&self, repository: &RepositoryName, top: &Digest) -> Result<Vec<Digest>, ShelfError> {
        let (mut open, mut seen, mut leaves) = (vec![*top], HashSet::from([*top]), Vec::new());
        while let Some(digest) = open.pop() {
            let row = self.store.meta().artifact(repository, &Reference::Digest(digest)).await;
            let children = match row.map_err(InternalFault::from)? {
                Some(_) => self.parts_named(repository, &digest).await?.1,
                None => {
                    let cached = self.manifest_here(repository, &digest).await?;
                    cached.iter().flat_map(|manifest| manifest.children()).map(|child| child.digest).collect()
                }
            };
            if children.is_empty() {
                leaves.push(digest);
            }
            open.extend(children.into_iter().rev().filter(|child| seen.len() < MAX_BELOW && seen.insert(*child)));
            ground::workers::breathe().await;
        }
        Ok(leaves)
    }
}
