//! The checks that keep the requests of clients from publishing content by accident: pushes without a project, and the
//! pulls of visitors through a public cache.

use base::workers::slots::Tenant;
use cache::CacheError;
use client::ContentSample;
use model::publishing::{Arrival, Audience, WayIn, WouldPublish};
use protocol::{RepositoryName, Tag};
use storage::error::InternalError;
use storage::meta::Page;

use crate::Registry;

impl Registry {
    /// Checks a push to a name that its client gave without a project. It may add to a repository, but creates none in a
    /// public project.
    pub fn check_short_name(&self, name: &RepositoryName) -> Result<Result<(), WouldPublish>, InternalError> {
        let is_public = self.model.read(|it| it.project_of_repository(name).is_some_and(|it| it.settings.public));
        // Somebody has named the project for a repository that has images, or it is older than this rule.
        let exists = self.store.meta().repository(name)?.is_some_and(|it| it.manifests > 0)
            || self.store.meta().tags(name, Page::after(None::<&Tag>, 1))?.is_some_and(|it| !it.items.is_empty());
        let target = Audience::public_if(is_public);
        let arrival = Arrival { way: WayIn::Push, project: name.project(), target, is_named: exists };
        Ok(arrival.check(Audience::Private))
    }

    /// Has a public cache find out whether a caller who is no member may read a repository. See
    /// [`cache::ProxyCache::check_for_visitor`].
    pub async fn check_for_visitor(
        &self,
        name: &RepositoryName,
        sample: ContentSample,
        can_log_in: bool,
        tenant: Tenant,
    ) -> Result<(), CacheError> {
        let Some(mut proxied) = self.cache.proxied(name) else { return Ok(()) };
        proxied.tenant = tenant;
        self.cache.check_for_visitor(&proxied, sample, can_log_in).await
    }

    /// See [`cache::ProxyCache::closings`].
    #[must_use]
    pub fn cache_closings(&self) -> u64 {
        self.cache.closings()
    }
}
