//! Audit entries for requests that start or stop work, and write no value of their own.

use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::Operation;

use crate::request::ApiRequest;
use crate::route::PREFIX;

/// Logs a request that has succeeded, if it is such an order.
pub(crate) fn log(req: &ApiRequest<'_>) {
    let (call, route) = (req.call, req.matched.route);
    if !route.rules.is_audited {
        return;
    }
    let mut after = json!({ "action": route.operation });
    for param in route.params {
        if let Ok(query) = call.query()
            && let Ok(Some(value)) = query.one(param.name)
        {
            after[param.name] = value.into();
        }
    }
    let name = call.path().trim_start_matches(PREFIX);
    let mut event =
        AuditEvent { after: Some(after), ..AuditEvent::done(Operation::Update, AuditResource::Configuration, name) };
    event.redact();
    call.audit().record(&call.principal.actor(), &call.id, event);
}
