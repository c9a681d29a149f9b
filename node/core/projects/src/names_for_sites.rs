//! The names of projects that were given to a site before they existed.
//!
//! An empty private project reserves such a name. When an administrator creates the project, that one gets its settings,
//! so the sites carry it. For everybody else the name is taken.

use std::pin::Pin;

use auth::PrincipalKind;
use auth::policy::rights;
use auth::policy::roles::PROJECT_ADMIN;
use model::{MADE_BY_ROBOT, ModelError, ModelTransaction, NewProjectEntry, ProjectChange, ProjectEntry};
use protocol::ProjectName;
use protocol::record::governed::{Entity, MemberKey};
use site::NameReserver;
use storage::meta::{AuditContext, MetaError};

use crate::quota_kind::ProjectQuota;
use crate::{NewProject, Projects};

/// The metadata key of a project that reserves a name. No request can set it.
const RESERVED: &str = "reserved_for_sites";

impl NameReserver for Projects {
    fn reserve<'a>(
        &'a self,
        name: ProjectName,
        act: &'a AuditContext,
    ) -> Pin<Box<dyn Future<Output = Result<(), ModelError>> + Send + 'a>> {
        Box::pin(async move {
            let new = NewProject { metadata: [(RESERVED.into(), "true".into())].into(), ..NewProject::named(name) };
            self.make_project(act, new, None).await.map(drop)
        })
    }
}

impl Projects {
    /// Whether the project of this name does not exist, or only reserves the name.
    pub fn is_awaited(&self, name: &ProjectName) -> Result<bool, MetaError> {
        let project = self.model.read(|snapshot| snapshot.project(name).cloned());
        project.map_or(Ok(true), |project| self.only_reserves(&project))
    }

    /// Whether a project was created to reserve its name, and nobody has changed its settings or pushed to it since.
    fn only_reserves(&self, project: &ProjectEntry) -> Result<bool, MetaError> {
        let settings = &project.settings;
        let is_unchanged = settings.metadata.contains_key(RESERVED) && settings.updated == settings.created;
        Ok(is_unchanged && self.store.meta().project_totals(&project.name)?.repositories == 0)
    }

    /// Adds a new project to a change, in place of one that reserves its name if an administrator asks.
    pub(crate) fn add_project(
        &self,
        draft: &mut ModelTransaction<'_>,
        new: &NewProjectEntry,
    ) -> Result<(), ModelError> {
        let snapshot = draft.snapshot;
        let name = &new.name;
        let is_by_ordinary_user =
            new.owner.is_some_and(|id| !rights::is_administrator(snapshot, PrincipalKind::User(id)));
        let is_by_program = [MADE_BY_ROBOT, RESERVED].iter().any(|key| new.metadata.contains_key(*key));
        match snapshot.project(name) {
            Some(project) if !is_by_ordinary_user && !is_by_program && self.only_reserves(project)? => {
                take_over(draft, project, new)
            }
            // Grants name public projects openly, and such a project may have been deleted since.
            None if is_by_ordinary_user && self.site.is_granted_by_name(name) => Err(ModelError::Refused(format!(
                "a site would carry any project called {name}: choose another name, or ask an administrator of the \
                 system to create it"
            ))),
            Some(_) | None => draft.create_project(new).map(drop),
        }
    }
}

/// Gives a reserving project the settings, the quota and the first member of a new one.
fn take_over(
    draft: &mut ModelTransaction<'_>,
    reserving: &ProjectEntry,
    new: &NewProjectEntry,
) -> Result<(), ModelError> {
    let snapshot = draft.snapshot;
    let unset = reserving.settings.metadata.keys().map(|key| (key.clone(), None));
    let set = new.metadata.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    let metadata = unset.chain(set).collect();
    let change = ProjectChange { public: Some(new.public), sparse: Some(new.sparse), mode: None, metadata };
    draft.change_project(&new.name, &change)?;
    ProjectQuota::save(draft, reserving, new.quota)?;
    let owner = new.owner.map(|id| MemberKey { entity: Entity::User(id), repositories: None });
    if let Some(owner) = owner.filter(|owner| snapshot.member(&reserving.scope, owner).is_none()) {
        draft.add_member(&new.name, &owner, PROJECT_ADMIN)?;
    }
    Ok(())
}
