//! The change that a request of the administration API asks for, as the audit log names it if it is refused.

use audit::Attempt;
use features::GOVERNED_KINDS;
use http::Method;
use storage::audit::AuditResource;
use storage::meta::{GovernedKind, Operation};

use crate::context::ApiContext;
use crate::route::{Matched, Names, ProjectKey};

/// Describes a request by its route and its path. A read attempts nothing.
pub(crate) fn of(call: &ApiContext, matched: &Matched) -> Option<Attempt> {
    let route = matched.route;
    let operation = match *call.method() {
        Method::DELETE => Operation::Delete,
        Method::POST if route.created => Operation::Create,
        Method::POST | Method::PUT | Method::PATCH => Operation::Update,
        _ => return None,
    };
    let project = match matched.project(call.headers()).ok().flatten() {
        Some(ProjectKey::Name(name)) => name.parse().ok(),
        Some(ProjectKey::Id(id)) => u32::try_from(id).ok().and_then(|id| call.services().audit.attempted_project(id)),
        None => None,
    };
    let kind = kind_of(matched);
    let reference = matched.param("tag_name").or_else(|| matched.param("reference"));
    let resource = match (&project, matched.param("repository_name"), reference) {
        (Some(project), Some(repository), Some(reference)) => format!("{project}/{repository}:{reference}"),
        (Some(project), Some(repository), None) => format!("{project}/{repository}"),
        (Some(project), None, _) if kind == AuditResource::Project => project.to_string(),
        _ => call.path().to_owned(),
    };
    let names_other_project = project.is_some() && route.params.iter().any(|param| param.names != Names::Nothing);
    Some(Attempt { operation, kind, resource, project, names_other_project })
}

fn kind_of(matched: &Matched) -> AuditResource {
    let has_segment = |wanted| matched.route.path.split('/').any(|segment| segment == wanted);
    match matched.route.tag {
        _ if has_segment("tags") || has_segment("held-tags") => AuditResource::Tag,
        "artifact" if has_segment("labels") => AuditResource::Label,
        "project" | "projectMetadata" => AuditResource::Project,
        "member" => AuditResource::Member,
        "repository" => AuditResource::Repository,
        "artifact" | "scan" => AuditResource::Artifact,
        "user" => AuditResource::User,
        "usergroup" => AuditResource::UserGroup,
        "robot" => AuditResource::Robot,
        // Many routes share this tag.
        "mesh" => AuditResource::Configuration,
        tag => {
            let kind = GOVERNED_KINDS.iter().find(|kind| kind.routes.tag == tag);
            kind.map_or(AuditResource::Configuration, |kind| GovernedKind::of(kind.record).into())
        }
    }
}
