//! A walk over the manifests of a project: cached at this site, or pushed at any. It holds one page of the pushed ones.

use base::workers::yield_now;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};
use storage::meta::{Listing, MetaError, Pager};

use crate::{ScanTarget, Scanning};

pub(super) struct ManifestWalk<'a> {
    scanning: &'a Scanning,
    scope: ScopeId,
    cached: std::vec::IntoIter<ScanTarget>,
    pushed: Pager<'a, (RepositoryName, Digest)>,
}

impl<'a> ManifestWalk<'a> {
    pub(super) fn new(scanning: &'a Scanning, scope: ScopeId) -> Self {
        let project = scanning.model.read(|snapshot| snapshot.project_of(&scope).map(|it| it.name.clone()));
        let pushed = Pager::new(move |last, limit| {
            let read = |project| scanning.store.meta().project_manifests((scope, project), last, limit);
            Ok(Listing::up_to(limit, project.as_ref().map_or(Ok(Vec::new()), read)?))
        });
        Self { scanning, scope, cached: scanning.cached_manifests(scope).into_iter(), pushed }
    }

    pub(super) async fn next(&mut self) -> Result<Option<ScanTarget>, MetaError> {
        yield_now().await;
        if let Some(cached) = self.cached.next() {
            return Ok(Some(cached));
        }
        Ok(self.pushed.next().await?.map(|(name, digest)| self.scanning.scan_target(self.scope, &name, &digest)))
    }
}
