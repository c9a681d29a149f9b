//! Finds the layers that stay at this site because a deployment that stays needs their image.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use content::{ArtifactError, KeepReason, PlacementView, Remover};
use model::ProjectEntry;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};

use crate::Placement;

/// The images that deployments keep in one project, by repository. A walk over the repositories reads them once for each
/// project.
#[derive(Debug, Default)]
pub(super) struct NeededImages {
    project: Option<ScopeId>,
    images: BTreeMap<RepositoryName, BTreeSet<Digest>>,
}

impl NeededImages {
    /// The images of a repository that some deployment needs which this remover leaves.
    pub(super) async fn of(
        &mut self,
        placement: &Placement,
        (view, project, name): (&PlacementView, &ProjectEntry, &RepositoryName),
        remover: (Remover, Duration),
    ) -> Result<BTreeSet<Digest>, ArtifactError> {
        if self.project != Some(project.scope) {
            self.images = Box::pin(placement.needed_by_deployments(view, project, remover)).await?;
            self.project = Some(project.scope);
        }
        Ok(self.images.get(name).cloned().unwrap_or_default())
    }
}

impl Placement {
    async fn needed_by_deployments(
        &self,
        view: &PlacementView,
        project: &ProjectEntry,
        (remover, unused_for): (Remover, Duration),
    ) -> Result<BTreeMap<RepositoryName, BTreeSet<Digest>>, ArtifactError> {
        let deployments = self.content.stored_deployments(&project.name).await?;
        let placement = view.for_project(project);
        let mut open = Vec::new();
        for (name, own) in &deployments {
            let stored = self.stored_blobs(name, None).await?;
            let mut reasons = match self.keep_reasons((view, &placement), name, &stored, (remover, unused_for)).await {
                // One repository that can't be judged must not stop the removers in all others.
                Err(ArtifactError::TooMany { .. }) => Vec::from_iter(own.keys().map(|it| (*it, KeepReason::Unchecked))),
                reasons => reasons?,
            };
            let in_sets = self.kept_versions(project.scope).await?.into_iter().filter(|it| it.repository == *name);
            reasons.extend(in_sets.map(|it| (it.digest, it.reason())));
            reasons.retain(|(_, reason)| remover.respects(*reason));
            open.extend(reasons.into_iter().map(|(digest, _)| (name, digest)));
        }
        let mut needed = BTreeMap::<_, BTreeSet<_>>::new();
        while let Some((name, digest)) = open.pop() {
            for image in deployments.get(name).and_then(|stored| stored.get(&digest)).into_iter().flatten() {
                if needed.entry(image.repository.clone()).or_default().insert(image.digest) {
                    open.push((&image.repository, image.digest));
                }
            }
        }
        Ok(needed)
    }
}
