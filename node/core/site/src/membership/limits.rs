//! Operator warnings about a site that is at or near a limit on its records.

use api_types::sites::RecordLimitWarning;
use mesh::member::RecordLimitState;
use protocol::identity::NodeKey;
use protocol::record_rate::{DEFAULT_LIMIT, LIMIT_LABEL, RECORD_WEIGHT, RecordAllowance};
use protocol::trust::MeshTrust;

/// The warning about a site; none if nothing is left to do.
pub(super) fn warning(
    trust: &MeshTrust,
    node: &NodeKey,
    site: &str,
    state: RecordLimitState,
) -> Option<RecordLimitWarning> {
    let has_ended = trust.sound_grants(node).next().is_none();
    if trust.is_compromised(node) || (has_ended && state <= RecordLimitState::Slowed) {
        return None;
    }
    let allowance = RecordAllowance::of(trust, node)?;
    let [limit, rate, about_trust] =
        [allowance.total, allowance.per_second, allowance.trust].map(|weight| weight / RECORD_WEIGHT);
    let reached = |what: String| ("full", format!("has reached its limit of {what}; other sites accept no more"));
    let (word, problem) = match state {
        RecordLimitState::Near => ("near", format!("has used over 80 % of its limit of {limit} records")),
        RecordLimitState::Slowed => ("slowed", format!("writes too fast; a neighbour accepts {rate} records a second")),
        RecordLimitState::TrustFull => reached(format!("{about_trust} records about trust")),
        RecordLimitState::ScopesFull => reached(format!("{} projects", allowance.scopes)),
        RecordLimitState::Full => reached(format!("{limit} records")),
    };
    // The other bounds rise only with a limit above the default.
    let is_total = matches!(state, RecordLimitState::Near | RecordLimitState::Full);
    let raised = limit.max(if is_total { 1 } else { DEFAULT_LIMIT }).saturating_mul(2);
    let revoke = format!("portolan mesh revoke {site}");
    let fix = if has_ended {
        revoke
    } else {
        format!("portolan mesh label {site} {LIMIT_LABEL}={raised}, or if it was stolen: {revoke}")
    };
    Some(RecordLimitWarning { state: word.into(), problem, fix })
}
