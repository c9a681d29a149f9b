//! A walk over the manifests of a project: cached at this site, or pushed at any. It holds one page of the pushed ones.

use std::collections::VecDeque;

use base::workers::yield_now;
use protocol::record::ScopeId;
use protocol::{Digest, ProjectName, RepositoryName};
use storage::meta::MetaError;

use crate::{ScanTarget, Scanning};

/// Manifests read at once.
const PAGE: usize = 256;

pub(super) struct ManifestWalk<'a> {
    scanning: &'a Scanning,
    scope: ScopeId,
    /// `None` after the last page.
    project: Option<ProjectName>,
    after: Option<(RepositoryName, Digest)>,
    page: VecDeque<ScanTarget>,
}

impl<'a> ManifestWalk<'a> {
    pub(super) fn new(scanning: &'a Scanning, scope: ScopeId) -> Self {
        let project = scanning.model.read(|snapshot| snapshot.project_of(&scope).map(|it| it.name.clone()));
        Self { scanning, scope, project, after: None, page: scanning.cached_manifests(scope).into() }
    }

    pub(super) async fn next(&mut self) -> Result<Option<ScanTarget>, MetaError> {
        yield_now().await;
        if self.page.is_empty()
            && let Some(project) = self.project.take()
        {
            let (scanning, scope) = (self.scanning, self.scope);
            let mut page =
                scanning.store.meta().project_manifests((scope, &project), self.after.as_ref(), PAGE).await?;
            self.page.extend(page.iter().map(|(repository, digest)| scanning.scan_target(scope, repository, digest)));
            self.project = (page.len() == PAGE).then_some(project);
            self.after = page.pop();
        }
        Ok(self.page.pop_front())
    }
}
