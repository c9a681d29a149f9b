//! Totals of the content that a caller may see.

use api_types::node::DiskStatus;
use api_types::overview::MeshSummary;
use auth::policy::{AdminPermit, SystemPermit, Visibility};
use base::workers::yield_now;
use protocol::selection::attachment_subject;
use storage::error::InternalError;
use storage::meta::{Listing, MetaError, Page, RepositoryView};

use crate::Admin;

/// The most repositories, and the most tags of signatures, that a total covers.
const MAX_REPOSITORIES: usize = 20_000;
const MAX_ATTACHMENTS: u64 = 200_000;

/// Rows that are read at once.
const PAGE: usize = 128;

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

    /// The repositories that a total covers, without their descriptions.
    pub(crate) async fn counted_repositories(&self) -> Result<Listing<RepositoryView>, MetaError> {
        let (meta, mut all, mut after) = (self.store.meta(), Listing { items: Vec::new(), more: true }, None);
        while all.more && all.items.len() < MAX_REPOSITORIES {
            let names = meta.repositories(Page { after, limit: PAGE }).await?;
            for name in &names.items {
                let found = meta.repository(name).await?;
                all.items.extend(found.map(|found| RepositoryView { description: String::new(), ..found }));
            }
            (after, all.more) = (names.items.last().map(ToString::to_string), names.more);
            yield_now().await;
        }
        Ok(all)
    }

    /// Counts the images: the top-level artifacts, less those that a tag attaches to another.
    pub async fn summary(&self, _permit: &AdminPermit) -> Result<MeshSummary, InternalError> {
        let (repositories, mut images, mut read) = (self.counted_repositories().await?, 0, 0);
        for repository in repositories.items {
            let (mut after, mut attachments) = (Some("sha256-".to_owned()), 0);
            while after.is_some() {
                if read > MAX_ATTACHMENTS {
                    return Ok(MeshSummary { images, more_images: true });
                }
                let Some(page) = self.store.meta().tags(&repository.name, Page { after, limit: PAGE }).await? else {
                    break;
                };
                let tags = || page.items.iter().map(|tag| tag.as_str()).filter(|tag| tag.starts_with("sha256-"));
                read += tags().count() as u64;
                attachments += tags().filter_map(attachment_subject).count() as u64;
                after = tags().nth(PAGE - 1).map(str::to_owned);
                yield_now().await;
            }
            images += repository.artifacts.saturating_sub(attachments);
        }
        Ok(MeshSummary { images, more_images: repositories.more })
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
