//! Auditing of refused requests that would have changed something.
//!
//! A challenge to a client without credentials is not audited: that is how registry clients begin, and anyone could
//! fill the log that way. A wrong password is audited as a failed log-in where it is detected.

use audit::{Attempt, RefusedRequest};
use http::{Method, StatusCode};
use protocol::RepositoryName;
use serde_json::{Value, json};
use site::forward::ForwardedResponse;
use storage::audit::AuditResource;
use storage::meta::Operation;

use crate::context::RequestContext;
use crate::error::Error;
use crate::v2::route::Route;

/// The change that a request asks for; `None` if it asks for none.
fn attempt(call: &RequestContext) -> Option<Attempt> {
    let operation = match *call.method() {
        Method::POST => Operation::Create,
        Method::PUT | Method::PATCH => Operation::Update,
        Method::DELETE => Operation::Delete,
        _ => return None,
    };
    if let Some(attempt) = &call.attempt {
        return Some(Attempt::clone(attempt));
    }
    // Every step of a push creates, whatever its method.
    let pushed_or_deleted = if operation == Operation::Delete { operation } else { Operation::Create };
    let in_repository = |kind, name: &RepositoryName, resource| Attempt {
        project: Some(name.project()),
        ..Attempt::new(pushed_or_deleted, kind, resource)
    };
    Some(match Route::parse(call.path()) {
        Ok(Route::Manifest { name, reference }) => {
            let deletes_tag = operation == Operation::Delete && matches!(reference, protocol::Reference::Tag(_));
            let kind = if deletes_tag { AuditResource::Tag } else { AuditResource::Artifact };
            in_repository(kind, &name, format!("{name}:{reference}"))
        }
        Ok(Route::Blob { name, digest }) => in_repository(AuditResource::Blob, &name, format!("{name}:{digest}")),
        Ok(Route::Upload { name, .. } | Route::Uploads { name }) => {
            in_repository(AuditResource::Blob, &name, name.to_string())
        }
        Ok(Route::Tags { name } | Route::Referrers { name, .. }) => {
            in_repository(AuditResource::Repository, &name, name.to_string())
        }
        Ok(Route::Base | Route::Catalog) | Err(_) => {
            let is_of_client = call.path().starts_with("/v2/");
            let kind = if is_of_client { AuditResource::Artifact } else { AuditResource::Configuration };
            Attempt::new(operation, kind, call.path().to_owned())
        }
    })
}

/// Audits a change that was forwarded to another site, with its response. The change itself is in that site's log,
/// under the same request id.
pub fn log_forwarded_to(call: &RequestContext, site: &str, response: &ForwardedResponse) {
    let Some(attempt) = attempt(call) else { return };
    let status = response.status;
    let how = json!({ "asked_of": site, "status": status });
    let actor = call.principal.actor();
    if ![StatusCode::FORBIDDEN, StatusCode::PRECONDITION_FAILED].iter().any(|refusal| *refusal == status) {
        call.audit().log_forwarded((attempt.operation, attempt.kind), call.path(), (how, status), &actor, &call.id);
        return;
    }
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let reason = body["errors"][0]["message"].as_str();
    let refusal = RefusedRequest { attempt, code: &status.to_string(), reason, details: how };
    call.audit().log_refusal(refusal, &actor, &call.id);
}

/// Audits a change that another site forwarded here.
pub fn log_forwarded_from(call: &RequestContext, site: &str, status: u16) {
    if let Some(Attempt { operation, kind, .. }) = attempt(call) {
        let how = json!({ "asked_over": site });
        call.audit().log_forwarded((operation, kind), call.path(), (how, status), &call.principal.actor(), &call.id);
    }
}

/// Audits the refusal of a change.
pub(super) fn note(call: &RequestContext, label: &str, error: &Error) {
    let first = error.entries().first();
    let code = first.map_or("DENIED", |entry| entry.code);
    let was_refused = match error.status() {
        // An immutable tag refuses with 412.
        StatusCode::FORBIDDEN | StatusCode::PRECONDITION_FAILED => true,
        StatusCode::UNAUTHORIZED => call.has_credentials || !call.principal.is_anonymous(),
        _ => code == "DENIED",
    };
    if was_refused && let Some(attempt) = attempt(call) {
        let reason = first.map(|entry| &*entry.message);
        let refusal = RefusedRequest { attempt, code, reason, details: json!({ "route": label }) };
        call.audit().log_refusal(refusal, &call.principal.actor(), &call.id);
    }
}
