//! Which refusals the audit log tells of: those of requests that would have changed something.
//!
//! A client that shows nothing and is asked to log in is not refused yet: that is how registry clients begin, and
//! anyone could fill the log so. A wrong password is told as a failed log-in where it is found.

use http::{Method, StatusCode};
use serde_json::json;

use super::call::Call;
use super::error::Error;
use super::v2::route::Route;
use crate::registry::RefusedRequest;
use crate::registry::governed::GOVERNED_KINDS;
use storage::audit::AuditResource;
use storage::meta::{GovernedKind, Operation};

/// What a request would do to something; `None`: it changes nothing.
fn operation(call: &Call) -> Option<Operation> {
    match *call.method() {
        Method::POST => Some(Operation::Create),
        Method::PUT | Method::PATCH => Some(Operation::Update),
        Method::DELETE => Some(Operation::Delete),
        _ => None,
    }
}

/// Notes a change that another site was asked for, and what it answered. What was done is in that site's log, under the
/// same request.
pub(super) fn note_elsewhere(call: &Call, site: &str, status: u16) {
    if let Some(operation) = operation(call) {
        let how = json!({ "asked_of": site, "status": status });
        call.registry().note_travelled(
            (operation, kind_of(call)),
            call.path(),
            (how, status),
            &call.principal.actor(),
            &call.id,
        );
    }
}

/// Notes a change that was asked for over another site.
pub(super) fn note_over(call: &Call, site: &str, status: u16) {
    if let Some(operation) = operation(call) {
        let how = json!({ "asked_over": site });
        call.registry().note_travelled(
            (operation, kind_of(call)),
            call.path(),
            (how, status),
            &call.principal.actor(),
            &call.id,
        );
    }
}

/// Notes the refusal of a change, for who should look.
pub(super) fn note(call: &Call, label: &str, error: &Error) {
    let Some(operation) = operation(call) else { return };
    let was_refused = match error.status() {
        StatusCode::FORBIDDEN => true,
        StatusCode::UNAUTHORIZED => call.shown || !call.principal.is_anonymous(),
        _ => false,
    };
    if !was_refused {
        return;
    }
    let path = call.path();
    let of_client = Route::parse(path).ok();
    let repository = of_client.as_ref().and_then(Route::repository);
    let kind = match of_client {
        Some(Route::Manifest { .. } | Route::Referrers { .. }) => AuditResource::Artifact,
        Some(Route::Tags { .. }) => AuditResource::Tag,
        Some(Route::Blob { .. } | Route::Upload { .. } | Route::Uploads { .. }) => AuditResource::Blob,
        Some(Route::Base | Route::Catalog) => AuditResource::Repository,
        None => kind_of(call),
    };
    let code = error.entries().first().map_or("DENIED", |entry| entry.code);
    let refusal = RefusedRequest { operation, kind, path, repository, route: label, code };
    call.registry().note_refusal(refusal, &call.principal.actor(), &call.id);
}

/// What kind of thing a request of the administration interface is about, by the tag of its route.
fn kind_of(call: &Call) -> AuditResource {
    match call.route_tag {
        "project" | "projectMetadata" => AuditResource::Project,
        "member" => AuditResource::Member,
        "repository" => AuditResource::Repository,
        "artifact" => AuditResource::Artifact,
        "" if call.path().starts_with("/v2/") => AuditResource::Artifact,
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
