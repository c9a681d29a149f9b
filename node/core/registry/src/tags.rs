//! Tags and the catalog: sorted, paged listings.

use std::sync::Arc;

use auth::policy::{CatalogPermit, DeleteRight, PULL, Permit, PullRight, VisibleRepositories};
use content::TagError;
use protocol::{RepositoryName, Tag};
use storage::error::InternalError;
use storage::meta::{AuditContext, DeletedTag, Listing, MetaStore, Page, Pager};

use crate::Registry;

impl Registry {
    /// A page of the tags of a repository, in ASCII order.
    ///
    /// # Errors
    /// `TagError::UnknownRepository`.
    #[base::boxed]
    pub async fn tags(
        &self,
        permit: &Permit<PullRight>,
        after: Option<String>,
        limit: Option<usize>,
    ) -> Result<Listing<Tag>, TagError> {
        let page = self.page(after, limit);
        if let Some(tags) = self.content.cached_tags(permit, &page).await {
            return tags;
        }
        let tags = self.store.meta().tags(permit.repository(), page).map_err(InternalError::from)?;
        self.content.if_permitted(permit, tags)?.flatten().ok_or(TagError::UnknownRepository)
    }

    /// Removes a tag; the manifest it named stays.
    ///
    /// # Errors
    /// `TagError::Unknown`.
    pub async fn delete_tag(
        &self,
        permit: &Permit<DeleteRight>,
        tag: &Tag,
        request: &Arc<str>,
    ) -> Result<(), TagError> {
        let act = self.audit.act(permit.actor(), request);
        self.store.make_room();
        self.delete_tag_in(self.store.meta(), permit, tag, act).await
    }

    /// The decision on the delete of a tag, in the store or in its rehearsal.
    pub(crate) async fn delete_tag_in(
        &self,
        meta: &MetaStore,
        permit: &Permit<DeleteRight>,
        tag: &Tag,
        act: AuditContext,
    ) -> Result<(), TagError> {
        let due = self.store.due();
        match meta.delete_tag(permit.repository(), tag, due, act).await.map_err(InternalError::from)? {
            DeletedTag::Done(_) => Ok(()),
            DeletedTag::Absent => Err(TagError::Unknown),
            DeletedTag::NotHome(site) => Err(TagError::NotHome(site)),
        }
    }

    /// A page of the repositories that the holder of the permit may pull from, in ASCII order.
    pub async fn catalog(
        &self,
        permit: &CatalogPermit,
        after: Option<String>,
        limit: Option<usize>,
    ) -> Result<Listing<RepositoryName>, InternalError> {
        let page = self.page(after, limit);
        let mut seen = Listing { items: Vec::new(), more: false };
        let visibility = self.model.read(|snapshot| permit.visibility().repositories(snapshot, PULL, None));
        let projects = match &visibility {
            VisibleRepositories::Nothing => return Ok(seen),
            VisibleRepositories::Everything => return Ok(self.store.meta().repositories(page)?),
            VisibleRepositories::Parts(parts) => parts.projects(),
        };
        // The rest of a hidden project is skipped after a short page: no name has a character after the tilde.
        let cursor = |name: &RepositoryName| {
            if projects.contains(&name.project()) { name.to_string() } else { format!("{}/~", name.project_str()) }
        };
        let mut names = Pager::new(|last, limit| {
            self.store
                .meta()
                .repositories(Page { after: last.map(cursor).or_else(|| page.after.clone()), limit: limit.min(64) })
        });
        while !seen.more
            && let Some(name) = names.next().await?
        {
            if visibility.has(&name) {
                seen.items.push(name);
                seen.more = seen.items.len() > page.limit;
            }
        }
        seen.items.truncate(page.limit);
        Ok(seen)
    }
}

impl Registry {
    pub(super) fn page(&self, after: Option<String>, limit: Option<usize>) -> Page {
        Page { after, limit: limit.unwrap_or(self.max_page).clamp(1, self.max_page) }
    }
}
