//! Auditing of refused requests that would have changed something.
//!
//! A challenge to a client without credentials is not audited: that is how registry clients begin, and anyone could
//! fill the log that way. A wrong password is audited as a failed log-in where it is detected.

use audit::RefusedRequest;
use http::{Method, StatusCode};
use serde_json::json;
use storage::audit::AuditResource;
use storage::meta::Operation;

use crate::context::RequestContext;
use crate::error::Error;
use crate::v2::route::Route;

/// The operation that a request would perform; `None`: it changes nothing.
fn operation(call: &RequestContext) -> Option<Operation> {
    match *call.method() {
        Method::POST => Some(Operation::Create),
        Method::PUT | Method::PATCH => Some(Operation::Update),
        Method::DELETE => Some(Operation::Delete),
        _ => None,
    }
}

/// Audits a change that was forwarded to another site, with the response status. The change itself is in that site's
/// log, under the same request id.
pub fn log_forwarded_to(call: &RequestContext, site: &str, status: u16) {
    if let Some(operation) = operation(call) {
        let how = json!({ "asked_of": site, "status": status });
        call.audit().log_forwarded(
            (operation, kind_of(call)),
            call.path(),
            (how, status),
            &call.principal.actor(),
            &call.id,
        );
    }
}

/// Audits a change that another site forwarded here.
pub fn log_forwarded_from(call: &RequestContext, site: &str, status: u16) {
    if let Some(operation) = operation(call) {
        let how = json!({ "asked_over": site });
        call.audit().log_forwarded(
            (operation, kind_of(call)),
            call.path(),
            (how, status),
            &call.principal.actor(),
            &call.id,
        );
    }
}

/// Audits the refusal of a change.
pub(super) fn note(call: &RequestContext, label: &str, error: &Error) {
    let Some(operation) = operation(call) else { return };
    let was_refused = match error.status() {
        StatusCode::FORBIDDEN => true,
        StatusCode::UNAUTHORIZED => call.has_credentials || !call.principal.is_anonymous(),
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
    call.audit().log_refusal(refusal, &call.principal.actor(), &call.id);
}

/// The resource type of a request, for the audit log.
fn kind_of(call: &RequestContext) -> AuditResource {
    let unrouted = if call.path().starts_with("/v2/") { AuditResource::Artifact } else { AuditResource::Configuration };
    call.audit_resource.unwrap_or(unrouted)
}
