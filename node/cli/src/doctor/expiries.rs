//! The checks of what expires, from the node's list.

use api_types::overview::{Expiry, ExpiryKind, MeshProblems, ProblemSeverity};
use protocol::Timestamp;

use super::checks::Check;
use crate::connection::Connection;
use crate::transport::API;

/// Returns the most urgent item of each kind. Empty for non-administrators.
pub(super) fn look(node: &Connection) -> Vec<Expiry> {
    node.get::<MeshProblems>(&format!("{API}/mesh/problems")).map(|all| all.expiries).unwrap_or_default()
}

pub(super) fn check(expiry: &Expiry, now: Timestamp) -> Check {
    let Expiry { kind, what, ends, effect, renews_itself, severity, advice, command } = expiry;
    let when = if *ends < now { "expired" } else { "expires" };
    let cause = format!("{what} {when} on {:.10}", api_types::time(*ends).to_string());
    let (effect, fix) = command.as_ref().map_or((effect.clone(), advice), |it| (format!("{effect}; {advice}"), it));
    match severity {
        None if *renews_itself => Check::ok(kind.title(), cause + ", and renews itself"),
        None => {
            let how = command.as_ref().map(|command| format!(": {command}")).unwrap_or_default();
            Check::ok(kind.title(), format!("{cause}, and does not renew itself{how}"))
        }
        // The expiry of anything else leaves this node in order.
        Some(ProblemSeverity::Error) if *kind == ExpiryKind::Admission => {
            Check::fail(kind.title(), cause, &effect, fix)
        }
        Some(_) => Check::warn(kind.title(), cause, &effect, fix),
    }
}
