//! The check for directories and providers that this site needs but can't query.

use api_types::identity::IdentitySourceResp;

use super::checks::Check;
use crate::connection::Connection;
use crate::transport::API;

/// Returns the sources with a problem. Empty for non-administrators.
pub(super) fn look(node: &Connection) -> Vec<IdentitySourceResp> {
    let all: Vec<IdentitySourceResp> = node.get(&format!("{API}/identity/sources")).unwrap_or_default();
    all.into_iter().filter(|source| source.has_problem).collect()
}

pub(super) fn check(source: &IdentitySourceResp) -> Check {
    let effect = "unless another authority asks it, users who have left keep their access for the offline period";
    let (cause, fix) =
        (format!("{}: {}", source.source, source.state), format!("portolan identity test {}", source.source));
    Check::warn("identity source", cause, effect, fix)
}
