//! The projects that an administrator names for a site.
//!
//! Every site reads every grant, so a grant names a private project by its scope. A name that no project has yet is
//! reserved by an empty private project: it then has a scope too, and no stranger can take it and with it the site.

use std::fmt::Debug;
use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use model::{ModelError, ModelSnapshot, ProjectEntry};
use protocol::ProjectName;
use protocol::record::ScopeId;
use protocol::trust::RightExtent;
use storage::meta::AuditContext;

use super::{MeshError, Site};

/// The service that creates projects with the settings of the mesh. It lies above this crate.
pub trait NameReserver: Debug + Send + Sync {
    /// Creates the project that reserves a name.
    fn reserve<'a>(&'a self, name: ProjectName, act: &'a AuditContext) -> BoxFuture<'a, Result<(), ModelError>>;
}

/// The name in an extent that is about a single project.
fn exact_name(extent: &RightExtent) -> Option<ProjectName> {
    match extent {
        RightExtent::Projects(pattern) => pattern.parse().ok(),
        RightExtent::Everything | RightExtent::Scope(_) => None,
    }
}

/// Whether a system administrator created a project, or the node did for one.
fn is_of_administrator(snapshot: &ModelSnapshot, project: &ProjectEntry) -> bool {
    project.settings.owner == "admin" || snapshot.owner_of(project).is_some_and(|owner| owner.is.administrator)
}

impl Site {
    /// Sets the service that reserves names. The reference is weak because the service holds this site.
    pub fn reserves_names_with(&self, reserver: Weak<dyn NameReserver>) {
        drop(self.name_reserver.set(reserver));
    }

    /// Whether a site's grant has this very name, so that the site would carry any project that gets it.
    #[must_use]
    pub fn is_granted_by_name(&self, name: &ProjectName) -> bool {
        let trust = self.records.trust();
        let named = RightExtent::Projects(name.to_string());
        let mut grants = trust.nodes().filter_map(|node| trust.grant(&trust.current(&node)?));
        grants.any(|grant| grant.rights.iter().any(|right| right.over == named))
    }

    /// Adds to each name the scope of the project that has it now, after reserving the names that none has. Invitations,
    /// enrolment keys and approvals are stored in this form. A name that has its scope already is left as it is.
    pub(super) async fn pinned(&self, over: &[RightExtent]) -> Result<Vec<RightExtent>, MeshError> {
        let mut pinned = over.to_vec();
        for name in over.iter().filter_map(exact_name) {
            if self.pin_of(over, &name).is_none() {
                pinned.push(RightExtent::Scope(self.project_called(name).await?.scope));
            }
        }
        Ok(pinned)
    }

    /// The extents for a grant: a public project by its name, and a private one by its scope. A name that has passed to
    /// another project since it was pinned gives that project only if an administrator created it.
    pub(super) async fn veiled(&self, over: &[RightExtent]) -> Result<Vec<RightExtent>, MeshError> {
        let mut veiled = Vec::new();
        for extent in over.iter().filter(|extent| !matches!(extent, RightExtent::Scope(_))) {
            let Some(name) = exact_name(extent) else {
                veiled.push(extent.clone());
                continue;
            };
            let project = match self.pin_of(over, &name) {
                None => Ok(self.project_called(name).await?),
                Some(pin) => self.records.model().read(|snapshot| {
                    let is_meant = |it: &&Arc<ProjectEntry>| it.scope == pin || is_of_administrator(snapshot, it);
                    snapshot.project(&name).filter(is_meant).cloned().ok_or(pin)
                }),
            };
            veiled.push(match project {
                Ok(project) if project.settings.public => extent.clone(),
                Ok(project) => RightExtent::Scope(project.scope),
                Err(deleted) => RightExtent::Scope(deleted),
            });
        }
        Ok(veiled)
    }

    fn pin_of(&self, over: &[RightExtent], name: &ProjectName) -> Option<ScopeId> {
        let roster = self.records.refreshed();
        roster.scopes_called(name.as_str()).find(|scope| over.contains(&RightExtent::Scope(*scope)))
    }

    /// Returns the project of this name, and reserves the name if there is none.
    async fn project_called(&self, name: ProjectName) -> Result<Arc<ProjectEntry>, MeshError> {
        let find = || self.records.model().read(|snapshot| snapshot.project(&name).cloned());
        if let Some(project) = find() {
            return Ok(project);
        }
        let failed = |why: &str| MeshError::Invalid(format!("there is no project {name}, and {why}"));
        if self.is_catching_up() {
            return Err(failed("this site may have yet to hear of it: try again when it has caught up"));
        }
        let reserver = self.name_reserver.get().and_then(Weak::upgrade);
        let reserver = reserver.ok_or_else(|| failed("this node is starting or stopping: try again"))?;
        match reserver.reserve(name.clone(), &self.own_context("reserve")).await {
            Ok(()) | Err(ModelError::Exists(_)) => find().ok_or_else(|| failed("it was just deleted: try again")),
            Err(ModelError::Meta(error)) => Err(error.into()),
            Err(error) => Err(failed(&format!("its name can't be reserved: {error}"))),
        }
    }
}
