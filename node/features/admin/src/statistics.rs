//! Totals of the content that a caller may see.

use api_types::node::DiskStatus;
use api_types::overview::MeshSummary;
use auth::policy::{FleetPermit, SystemPermit, Visibility};
use base::workers::yield_now;
use storage::error::InternalError;

use crate::Admin;

/// Numbers of projects and repositories, and of bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Public projects.
    pub public_projects: u64,
    /// Their repositories.
    pub public_repositories: u64,
    /// Private projects that the caller may see.
    pub private_projects: u64,
    /// Their repositories.
    pub private_repositories: u64,
    /// Bytes of all distinct blobs. Only for callers who see everything.
    pub bytes: u64,
}

impl Admin {
    /// Returns the totals of the visible content.
    pub async fn statistics(&self, visibility: &Visibility) -> Result<Statistics, InternalError> {
        let mut found = Statistics::default();
        for project in self.projects.seen_projects(visibility, |_, _| true) {
            let (projects, repositories) = match project.settings.public {
                true => (&mut found.public_projects, &mut found.public_repositories),
                false => (&mut found.private_projects, &mut found.private_repositories),
            };
            *projects += 1;
            *repositories += self.artifacts.count_repositories(visibility, &project).await?;
            yield_now().await;
        }
        if self.model.read(|snapshot| visibility.sees_all(snapshot)) {
            found.bytes = self.store.meta().counts()?.bytes;
        }
        Ok(found)
    }

    /// Counts the images: the top-level artifacts, less those that a tag attaches to another.
    pub fn summary(&self, _permit: &FleetPermit) -> Result<MeshSummary, InternalError> {
        Ok(MeshSummary { images: self.store.meta().list_totals(None)?.images, more_images: false })
    }

    /// The faults of the metadata, the uploads and the audit log, in words that anybody may read.
    pub fn condition(&self) -> [Option<&'static str>; 3] {
        let [read_only, full, no_bucket] = crate::storage_faults(&self.store, &self.disk);
        let no_leader = self.cluster_status().filter(|cluster| cluster.leader.is_none()).map(|cluster| {
            if cluster.database.failure.is_some() { "the database is unavailable" } else { "no node leads the site" }
        });
        let audit = self.audit.log().is_failing().then_some("the audit log can't be written");
        [read_only.or(no_leader), full.or(no_bucket), audit]
    }

    /// Returns the disk status.
    pub async fn volumes(&self, _permit: &SystemPermit) -> Result<DiskStatus, InternalError> {
        Ok(self.local_status().await?.disk)
    }
}
