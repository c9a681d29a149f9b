//! Totals of the content that a caller may see.

use api_types::node::DiskStatus;
use auth::policy::{SystemPermit, Visibility};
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
            found.bytes = self.store.meta().counts().await?.bytes;
        }
        Ok(found)
    }

    /// Returns the node's public condition: whether it lacks space for uploads, and whether the audit log can't be
    /// written.
    pub fn condition(&self) -> (bool, bool) {
        (self.disk.is_refusing_uploads(), self.audit.log().is_failing())
    }

    /// Returns the disk status.
    pub async fn volumes(&self, _permit: &SystemPermit) -> Result<DiskStatus, InternalError> {
        Ok(self.local_status().await?.disk)
    }
}
