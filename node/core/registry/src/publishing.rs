//! The checks that keep the requests of clients from publishing content by accident: pushes without a project or into
//! a stranger's, and the pulls of visitors through a public cache.

use auth::policy::{Permit, PushRight, rights};
use base::config::ProjectCreation;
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
        let exists = self.has_images(name)?;
        let target = Audience::public_if(is_public);
        let arrival = Arrival { way: WayIn::Push, project: name.project(), target, is_named: exists };
        Ok(arrival.check(Audience::Private))
    }

    /// The reason to refuse an administrator's push that may be meant to create a private project, whose name an ordinary
    /// account has taken first. Only a new repository is refused. Nobody else's push creates projects.
    pub fn objection_to_owner(&self, permit: &Permit<PushRight>) -> Result<Option<String>, InternalError> {
        if self.project_creation == ProjectCreation::Explicit {
            return Ok(None);
        }
        let name = permit.repository();
        let objection = self.model.read(|snapshot| {
            if !rights::is_administrator(snapshot, permit.holder()) {
                return None;
            }
            let project = snapshot.project_of_repository(name)?;
            let owner = &project.settings.owner;
            let is_public = project.settings.public;
            let readers = if is_public { "everybody" } else { "its members" };
            snapshot.unaccepted_owner(project).map(|_| {
                format!(
                    "the project {0} was created by {owner}, and {readers} could pull the new repository {name}. If you \
                     mean this project, accept it by saving its settings once: `portolan project edit {0} --public {is_public}`",
                    project.name
                )
            })
        });
        if objection.is_some() && self.has_images(name)? { Ok(None) } else { Ok(objection) }
    }

    fn has_images(&self, name: &RepositoryName) -> Result<bool, InternalError> {
        Ok(self.store.meta().repository(name)?.is_some_and(|it| it.manifests > 0)
            || self.store.meta().tags(name, Page::after(None::<&Tag>, 1))?.is_some_and(|it| !it.items.is_empty()))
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
