//! The images that a project's deployments name, for a run that deletes images. State: [`NeededImages`], for one run.

use std::collections::BTreeMap;

use model::ProjectEntry;
use protocol::deployment::NeededImage;
use protocol::record::{RecordKind, ScopeId};
use protocol::{Digest, RepositoryName};
use storage::error::InternalError;

use crate::Lifecycle;

/// The needed images by repository, each with the words for one deployment that names it.
#[derive(Debug, Default)]
pub(super) struct NeededImages {
    images: BTreeMap<RepositoryName, BTreeMap<Digest, String>>,
    /// The project that was searched, and the last record that had arrived by then.
    searched: Option<(ScopeId, u64)>,
}

impl NeededImages {
    /// Adds those of the deployments that this site stores. After the first time it reads only the new manifests, so a run
    /// can call it before each delete.
    pub(super) async fn update(&mut self, lifecycle: &Lifecycle, project: &ProjectEntry) -> Result<(), InternalError> {
        let meta = lifecycle.store.meta();
        let Some((scope, cursor)) = self.searched else {
            let cursor = meta.last_cursor()?;
            for (name, deployments) in lifecycle.content.stored_deployments(&project.name).await? {
                for (digest, images) in deployments {
                    self.add(lifecycle, images, &format!("the deployment {name}@{digest}"))?;
                }
            }
            self.searched = Some((project.scope, cursor));
            return Ok(());
        };
        let mut arrived = Vec::new();
        let cursor = meta
            .feed(cursor)
            .drain(&mut |_, stored| {
                let body = stored.record.body().filter(|body| body.kind == RecordKind::MANIFEST);
                arrived.extend(body.filter(|_| stored.record.scope() == scope).and_then(|it| it.key.as_manifest()));
            })
            .await?;
        for (name, digest) in arrived {
            let images = lifecycle.content.images_named_by(&name, digest)?;
            self.add(lifecycle, images, &format!("the deployment {name}@{digest}"))?;
        }
        self.searched = Some((scope, cursor));
        Ok(())
    }

    /// Adds some images. A platform is deleted along with its index, so the index counts as needed too.
    pub(super) fn add(
        &mut self,
        lifecycle: &Lifecycle,
        images: impl IntoIterator<Item = NeededImage>,
        deployment: &str,
    ) -> Result<(), InternalError> {
        for NeededImage { repository, digest } in images {
            let known = self.images.entry(repository.clone()).or_default();
            if known.contains_key(&digest) {
                continue;
            }
            let indexes = content::indexes_of(lifecycle.store.meta(), &repository, digest)?;
            for needed in indexes.into_iter().chain([digest]) {
                known.entry(needed).or_insert_with(|| deployment.to_owned());
            }
        }
        Ok(())
    }

    /// Those of one repository.
    pub(super) fn of(&self, name: &RepositoryName) -> Option<&BTreeMap<Digest, String>> {
        self.images.get(name)
    }
}
