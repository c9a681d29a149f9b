//! Usage statistics of upstreams and of the disk.

use std::cmp::Reverse;

use api_types::inspect::{DiskUsage, ProjectDiskUsage, UpstreamUsage};
use auth::policy::{AdminPermit, SystemPermit, Visibility};
use base::workers::yield_now;
use storage::blobs::BlobStoreError;
use storage::error::InternalError;
use storage::footprint::Footprint;
use storage::store::StoreError;

use crate::Artifacts;

impl Artifacts {
    /// Every upstream, by name.
    #[must_use]
    pub fn upstream_usage(&self, _permit: &SystemPermit, visibility: &Visibility) -> Vec<UpstreamUsage> {
        let upstreams: Vec<_> = self.model.read(|snapshot| snapshot.upstreams().all().cloned().collect());
        let mut all: Vec<_> = upstreams.iter().map(|upstream| self.cache.usage(upstream)).collect();
        self.model.read(|snapshot| {
            for project in snapshot.projects() {
                let Some(proxied) = project.proxied.as_ref().filter(|_| visibility.sees(snapshot, &project.name))
                else {
                    continue;
                };
                let used = all.iter_mut().filter(|usage| proxied.upstreams.contains(&usage.id));
                used.for_each(|usage| usage.projects.push(project.name.to_string()));
            }
        });
        all.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// Returns this node's disk usage. It reads running totals and does not scan blobs.
    pub async fn disk_usage(&self, _permit: &AdminPermit) -> Result<DiskUsage, InternalError> {
        let (meta, mut projects) = (self.store.meta(), Vec::new());
        for project in self.model.read(|snapshot| snapshot.projects().cloned().collect::<Vec<_>>()) {
            projects.push(ProjectDiskUsage {
                name: project.name.to_string(),
                proxy: project.proxied.is_some(),
                stored: meta.project_bytes(&project.name)? + self.cache.bytes(&project.scope),
                quota: self.projects.quota_of(&project.name),
                quota_used: meta.project_totals(&project.name)?.bytes,
            });
            yield_now().await;
        }
        projects.sort_by_key(|project| Reverse(project.stored));
        let budget = self.disk.clone();
        let measure = move || Ok((budget.footprint()?, budget.status()?));
        let measured = self.scope.run_blocking("measure the data directory", measure).await?;
        let (Footprint { metadata, snapshots, uploads, audit, trash }, disk) =
            measured.map_err(|error| StoreError::from(BlobStoreError::Io(error)))?;
        let held = self.store.on_hold()?;
        Ok(DiskUsage {
            projects,
            blobs: meta.counts()?.bytes,
            held: held.bytes,
            held_more: held.more,
            trash,
            uploads,
            metadata,
            snapshots,
            audit,
            total: disk.total,
            available: disk.available,
        })
    }
}
