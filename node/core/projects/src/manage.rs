//! Projects, created by permitted users or by an administrator's push.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::webhooks::RegistryEventType;
use auth::PrincipalKind;
use auth::policy::{
    AdminPermit, CreateProject, ProjectPermit, Visibility, VisibleModel, recheck_admin_permit, recheck_permit, rights,
};
use model::{ModelError, ModelSnapshot, ProjectEntry, StoredItem as _};
use protocol::ProjectName;
use protocol::record::governed::{Metadata, Quota, Webhook};
use storage::meta::AuditContext;

use crate::Projects;

/// Most projects that a user other than a system administrator may own.
const MAX_OWNED: usize = 1000;

/// A request to create a project.
#[derive(Clone, Debug)]
pub struct NewProject {
    /// Its name.
    pub name: ProjectName,
    /// Whether anyone may pull.
    pub public: bool,
    /// Whether a manifest may name content that is not here.
    pub sparse: bool,
    /// Further settings.
    pub metadata: Metadata,
    /// The quota in bytes. `Some(None)`: unlimited; `None`: the system default.
    pub quota: Option<Option<u64>>,
}

/// Checks that a user may own one more project.
fn has_room(snapshot: &ModelSnapshot, owner: Option<u32>) -> Result<(), ModelError> {
    let owner = owner.filter(|id| !rights::is_administrator(snapshot, PrincipalKind::User(*id)));
    let Some(owner) = owner.and_then(|id| snapshot.user_by_id(id)) else { return Ok(()) };
    let is_theirs = |project: &&Arc<ProjectEntry>| snapshot.owner_of(project).is_some_and(|is| is.is.id == owner.is.id);
    if snapshot.projects().filter(is_theirs).count() < MAX_OWNED {
        return Ok(());
    }
    Err(ModelError::Refused(format!(
        "this account has reached its limit of {MAX_OWNED} projects: delete some, or ask an administrator of the \
         system to create this one"
    )))
}

impl NewProject {
    /// A private project, as a push creates it.
    #[must_use]
    pub const fn named(name: ProjectName) -> Self {
        Self { name, public: false, sparse: false, metadata: Metadata::new(), quota: None }
    }
}

impl Projects {
    /// Creates a project without checking permissions. The caller must have authorized the owner, or act as the node
    /// itself.
    pub async fn make_project(
        &self,
        act: &AuditContext,
        new: NewProject,
        owner: Option<u32>,
    ) -> Result<Arc<ProjectEntry>, ModelError> {
        let mut nonce = [0; 16];
        self.entropy.fill(&mut nonce);
        // The default is stored too, so that it stays if another authority changes the setting meanwhile.
        let bytes = new.quota.unwrap_or_else(|| self.model.read(ModelSnapshot::default_quota));
        let quota = Some(Quota { bytes, ..Quota::default() });
        let NewProject { name, public, sparse, metadata, .. } = new;
        let metadata = self.model.read(|snapshot| crate::defaults::complete(snapshot, metadata));
        let asked = model::NewProjectEntry { name: name.clone(), public, sparse, metadata, owner, quota, nonce };
        let make = self.model.change(act, |draft| {
            has_room(draft.snapshot, owner)?;
            self.add_project(draft, &asked)
        });
        make.await?;
        let made = self.model.read(|snapshot| snapshot.project(&name).cloned());
        made.ok_or(ModelError::Absent("project"))
    }

    /// Creates a project for a permitted caller. A user becomes its administrator.
    pub async fn create_project(
        &self,
        permit: &CreateProject,
        mut new: NewProject,
        request: &Arc<str>,
    ) -> Result<Arc<ProjectEntry>, ModelError> {
        let act = self.audit.act(permit.actor(), request);
        if permit.is_robot() {
            new.metadata.insert(model::MADE_BY_ROBOT.into(), "true".into());
        }
        let is_ordinary = |id| !self.model.read(|snapshot| rights::is_administrator(snapshot, PrincipalKind::User(id)));
        let settings = self.model.read(|snapshot| crate::defaults::complete(snapshot, new.metadata.clone()));
        if (settings.contains_key(crate::PUSH_COPIES) || settings.contains_key(crate::PUSH_REGIONS))
            && (permit.is_robot() || permit.owner().is_some_and(is_ordinary))
        {
            new.metadata.insert(crate::PACED_COPIES.into(), "true".into());
        }
        self.make_project(&act, new, permit.owner()).await
    }

    /// Deletes a project that has no repositories.
    pub async fn delete_project(&self, permit: &ProjectPermit, request: &Arc<str>) -> Result<(), ModelError> {
        self.store.make_room();
        let act = self.audit.act(permit.actor(), request);
        let delete = self.model.change(&act, |draft| {
            recheck_permit(draft.snapshot, permit)?;
            let hooks = Webhook::all(draft.snapshot, Some(permit.project().scope));
            if hooks.iter().any(|hook| RegistryEventType::any_of_problems(&hook.event_types))
                && !rights::is_administrator(draft.snapshot, permit.holder())
            {
                let why = "only a system administrator may delete a project that has a webhook for problems";
                return Err(ModelError::Refused(why.into()));
            }
            draft.delete_project(permit.name(), false)
        });
        delete.await
    }

    /// Deletes a project with all its content. It can be undone until its bytes are collected.
    pub async fn delete_full_project(
        &self,
        permit: &AdminPermit,
        name: &ProjectName,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        self.store.make_room();
        let act = self.audit.act(permit.actor(), request);
        let delete = self.model.change(&act, |draft| {
            recheck_admin_permit(draft.snapshot, permit)?;
            draft.delete_project(name, true)
        });
        delete.await
    }

    /// Returns the visible projects that match `wants`, by name. The filter runs first because it is cheaper than the
    /// visibility check.
    #[must_use]
    pub fn seen_projects(
        &self,
        visibility: &Visibility,
        wants: impl Fn(VisibleModel<'_>, &ProjectEntry) -> bool,
    ) -> Vec<Arc<ProjectEntry>> {
        self.model.read(|snapshot| {
            let seen = snapshot.projects().filter(|project| visibility.sees(snapshot, &project.name));
            seen.filter(|project| wants(VisibleModel::new(snapshot, *visibility), project)).cloned().collect()
        })
    }

    /// Counts the members of a project for each built-in role.
    #[must_use]
    pub fn count_members(&self, permit: &ProjectPermit) -> BTreeMap<u32, u32> {
        self.model.read(|snapshot| {
            let whole = snapshot.members(&permit.project().scope).filter(|(key, _)| key.repositories.is_none());
            let mut counts = BTreeMap::new();
            for role in whole.filter_map(|(_, member)| auth::policy::roles::weakest(member)) {
                *counts.entry(role).or_default() += 1;
            }
            counts
        })
    }
}
