//! How much there is, of what one may see.

use super::{InternalFault, Registry};
use crate::policy::{Sight, SystemPermit};
use crate::registry::maintenance::DiskStatus;
use ground::workers::breathe;

/// Numbers of projects and repositories, and of bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Projects anyone may see.
    pub public_projects: u64,
    /// Their repositories.
    pub public_repositories: u64,
    /// The others one may see.
    pub private_projects: u64,
    /// Their repositories.
    pub private_repositories: u64,
    /// Bytes of all blobs, each once: for those who see everything.
    pub bytes: u64,
}

impl Registry {
    /// The numbers of what may be seen.
    pub async fn statistics(&self, sight: &Sight) -> Result<Statistics, InternalFault> {
        let mut found = Statistics::default();
        for project in self.seen_projects(sight, |_, _| true) {
            let (projects, repositories) = match project.settings.public {
                true => (&mut found.public_projects, &mut found.public_repositories),
                false => (&mut found.private_projects, &mut found.private_repositories),
            };
            *projects += 1;
            *repositories += self.count_repositories(sight, &project).await?;
            breathe().await;
        }
        if self.directory.read(|book| sight.sees_all(book)) {
            found.bytes = self.store.meta().counts().await?.bytes;
        }
        Ok(found)
    }

    /// What anyone may know of this node's condition: whether there is no room for uploads, and whether the audit log
    /// can't be written.
    pub fn condition(&self) -> (bool, bool) {
        (self.upkeep.is_refusing_uploads(), self.upkeep.audit().is_failing())
    }

    /// The disk.
    pub async fn volumes(&self, _permit: &SystemPermit) -> Result<DiskStatus, InternalFault> {
        Ok(self.upkeep.status().await?.disk)
    }
}
