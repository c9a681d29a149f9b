//! Retention: runs that delete the images which no rule keeps. The rules are a governed kind, and the decision is
//! [`protocol::retention`]. Harbor's form of these rules, and of immutability rules, is here too.

pub mod timing;
mod executions;
mod harbor_form;
mod harbor_policy;
mod job;
mod schedule;
mod site_pulls;
mod survey;

use protocol::record::RecordKind;
use protocol::record::governed::RetentionRule;
use storage::meta::MetaError;

use super::metadata::RETENTION_SCHEDULE;
use super::{InternalFault, ShelfError};
use crate::directory::{DirectoryError, DirectorySnapshot, ProjectEntry, StoredItem as _};
use crate::jobs::JobError;
use crate::policy::{Permission, ProjectPermit, Resource, Verb};

pub use harbor_form::retention_templates;
pub(super) use job::RetentionJob;
pub(super) use schedule::normal_schedule;
pub use survey::PreviewQuery;

/// The failure of a retention request or run.
#[derive(Debug, thiserror::Error)]
pub enum RetentionError {
    /// The request is invalid, or names something that does not exist.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The run can't start or continue.
    #[error(transparent)]
    Job(#[from] JobError),
    /// The images can't be read or deleted.
    #[error(transparent)]
    Shelf(#[from] ShelfError),
}

impl From<InternalFault> for RetentionError {
    fn from(fault: InternalFault) -> Self {
        Self::Shelf(fault.into())
    }
}

impl From<MetaError> for RetentionError {
    fn from(error: MetaError) -> Self {
        InternalFault::from(error).into()
    }
}

/// Whether a project has what Harbor calls a retention policy.
pub(super) fn has_policy(book: &DirectorySnapshot, project: &ProjectEntry) -> bool {
    project.settings.metadata.contains_key(RETENTION_SCHEDULE)
        || book.items().ids(RecordKind::RETENTION_RULE, Some(project.scope)).next().is_some()
}

/// The rules of a project in their order.
fn rules_of(book: &DirectorySnapshot, project: &ProjectEntry) -> Vec<RetentionRule> {
    let mut rules = RetentionRule::all(book, Some(project.scope));
    rules.sort_by_key(|rule| (rule.position == 0, rule.position, rule.id));
    rules
}

/// The project of a permit, if the permit is the one for this operation.
fn permitted(permit: &ProjectPermit, resource: Resource, verb: Verb) -> Result<&ProjectEntry, DirectoryError> {
    let permission = Permission::new(resource, verb);
    if permit.permission() != permission {
        return Err(DirectoryError::Refused(format!("this needs the permission {permission}")));
    }
    Ok(permit.project())
}
