//! Retention: runs that delete the images which no rule keeps. The rules are a governed kind, and the decision is
//! [`protocol::retention`]. Harbor's form of these rules, and of immutability rules, is here too.

mod confirmation;
pub(crate) mod defaults;
pub(crate) mod evaluation;
mod executions;
pub(crate) mod harbor_form;
mod harbor_policy;
pub(crate) mod job;
mod needed;
mod schedule;
mod site_pulls;

use auth::policy::{Permission, ProjectPermit, Resource, Verb};
use content::ArtifactError;
use jobs::JobError;
use model::{ModelError, ModelSnapshot, ProjectEntry, StoredItem as _};
use projects::RETENTION_SCHEDULE;
use protocol::record::RecordKind;
use protocol::record::governed::RetentionRule;
use storage::error::InternalError;

/// The failure of a retention request or run.
#[derive(Debug, thiserror::Error)]
pub enum RetentionError {
    /// The request is invalid, or names something that does not exist.
    #[error(transparent)]
    Directory(#[from] ModelError),
    /// The run can't start or continue.
    #[error(transparent)]
    Job(#[from] JobError),
    /// The images can't be read or deleted.
    #[error(transparent)]
    Shelf(#[from] ArtifactError),
}

impl From<InternalError> for RetentionError {
    fn from(fault: InternalError) -> Self {
        Self::Shelf(fault.into())
    }
}

storage::wraps_internal!(RetentionError);

/// Whether a project has what Harbor calls a retention policy.
pub fn has_policy(snapshot: &ModelSnapshot, project: &ProjectEntry) -> bool {
    project.settings.metadata.contains_key(RETENTION_SCHEDULE)
        || snapshot.items().ids(RecordKind::RETENTION_RULE, Some(project.scope)).next().is_some()
}

/// Whether there are default rules, and they apply to a project. A policy without rules keeps everything, as in Harbor,
/// and a cache has its own eviction.
fn follows_defaults(snapshot: &ModelSnapshot, project: &ProjectEntry) -> bool {
    let has_defaults = snapshot.items().ids(RecordKind::RETENTION_RULE, None).next().is_some();
    has_defaults && project.proxied.is_none() && !has_policy(snapshot, project)
}

/// The rules that a run follows.
fn rules_of(snapshot: &ModelSnapshot, project: &ProjectEntry) -> Vec<RetentionRule> {
    if follows_defaults(snapshot, project) { RetentionRule::all(snapshot, None) } else { own_rules(snapshot, project) }
}

/// A project's own setting, or else the mesh's if it follows the default rules.
fn retention_setting(snapshot: &ModelSnapshot, project: &ProjectEntry, name: &str) -> Option<String> {
    let default = || snapshot.configured_text(name).filter(|_| follows_defaults(snapshot, project));
    project.settings.metadata.get(name).cloned().or_else(|| projects::normal(name, &default()?).ok())
}

/// A project's own rules in their order.
fn own_rules(snapshot: &ModelSnapshot, project: &ProjectEntry) -> Vec<RetentionRule> {
    let mut rules = RetentionRule::all(snapshot, Some(project.scope));
    rules.sort_by_key(|rule| (rule.position == 0, rule.position, rule.id));
    rules
}

/// The project of a permit, if the permit is the one for this operation.
fn permitted(permit: &ProjectPermit, resource: Resource, verb: Verb) -> Result<&ProjectEntry, ModelError> {
    let permission = Permission::new(resource, verb);
    if permit.permission() != permission {
        return Err(ModelError::Refused(format!("this needs the permission {permission}")));
    }
    Ok(permit.project())
}
