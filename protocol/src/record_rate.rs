//! Limits on the records that a site accepts from one author.
//!
//! The limits decide what a site stores, never what a stored record means, so they are not part of the view or the
//! level.

use std::collections::BTreeMap;
use std::num::ParseIntError;

use crate::identity::NodeKey;
use crate::record::{GrantAction, ScopeId};
use crate::trust::MeshTrust;

/// The label that sets a site's limit.
pub const LIMIT_LABEL: &str = "record-limit";

/// The limit without that label: five years of 5,000 pushes a day.
pub const DEFAULT_LIMIT: u64 = 20_000_000;

/// A record weighs its size in bytes, and at least this. One limit on weight thus bounds both records and bytes.
pub const RECORD_WEIGHT: u64 = 1024;

/// The limits of one author. All but `scopes` are weights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordAllowance {
    /// Ordinary records in total.
    pub total: u64,
    /// Records from which trust is evaluated, in total.
    pub trust: u64,
    /// Scopes with ordinary records.
    pub scopes: u64,
    /// Ordinary records accepted at once from the author itself. Relayed records have no rate.
    pub burst: u64,
    /// The rate after that.
    pub per_second: u64,
}

impl RecordAllowance {
    /// The allowance for a limit in records. A limit above the default raises the other bounds in proportion.
    #[must_use]
    pub fn with_limit(records: u64) -> Self {
        let scaled = |usual: u64| {
            let raised = u128::from(usual) * u128::from(records.max(DEFAULT_LIMIT)) / u128::from(DEFAULT_LIMIT);
            u64::try_from(raised).unwrap_or(u64::MAX)
        };
        Self {
            total: records.saturating_mul(RECORD_WEIGHT),
            trust: scaled(100 * RECORD_WEIGHT),
            scopes: scaled(4096),
            burst: scaled(200_000 * RECORD_WEIGHT),
            per_second: scaled(10 * RECORD_WEIGHT),
        }
    }

    /// The allowance of an author. The root and authorities have none, because they can admit any number of authors.
    ///
    /// The greatest limit of all its grants counts: sites that accepted records under it can't give them back.
    #[must_use]
    pub fn of(trust: &MeshTrust, author: &NodeKey) -> Option<Self> {
        let scope = ScopeId::trust(trust.mesh());
        let issues = trust.grants_of(author).any(|id| trust.allows(&id, GrantAction::Issue, &scope, None));
        if author == trust.root() || (issues && !trust.is_compromised(author)) {
            return None;
        }
        let mut allowance = Self::with_limit(trust.record_limit(author).unwrap_or(DEFAULT_LIMIT));
        if trust.may_admit(author) {
            // A thief may have revoked this authority, and the root's answer needs its endorsements.
            allowance.trust = DEFAULT_LIMIT * RECORD_WEIGHT;
        }
        Some(allowance)
    }
}

/// The limit in records that these labels set.
///
/// # Errors
/// The label's value is not a whole number.
pub fn limit_of(labels: &BTreeMap<String, String>) -> Result<u64, ParseIntError> {
    labels.get(LIMIT_LABEL).map_or(Ok(DEFAULT_LIMIT), |text| text.parse())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timestamp;
    use crate::identity::NodeSecret;
    use crate::record::Incarnation;
    use crate::trust::Grant;

    #[test]
    fn the_greatest_limit_of_all_grants_counts_and_an_authority_has_none() {
        let (root, site) = (NodeSecret::from_seed([1; 32]), NodeSecret::from_seed([2; 32]).key());
        let table: [(bool, &[Option<&str>], _); 7] = [
            (false, &[], Some(DEFAULT_LIMIT)),
            (false, &[Some("500")], Some(500)),
            (false, &[Some("900"), Some("500")], Some(900)),
            (false, &[None, Some("0")], Some(DEFAULT_LIMIT)),
            (false, &[Some("many")], Some(DEFAULT_LIMIT)),
            (false, &[Some("18446744073709551615")], Some(u64::MAX)),
            (true, &[Some("500")], None),
        ];
        for (issues, labels, limit) in table {
            let sign = |(life, label): (u64, &Option<&str>)| {
                let mut grant = Grant::of_first_site(site, "shop".into(), Timestamp(1000));
                grant.rights.retain(|right| issues || right.action != GrantAction::Issue);
                grant.labels.extend(label.map(|value| (LIMIT_LABEL.to_owned(), value.to_owned())));
                grant.by_root(&root, Incarnation(life), Timestamp(1000), Vec::new()).unwrap()
            };
            let grants: Vec<_> = (1..).zip(labels).map(sign).collect();
            let trust = MeshTrust::from_records(root.key(), &grants);
            assert_eq!(RecordAllowance::of(&trust, &site), limit.map(RecordAllowance::with_limit), "{labels:?}");
            assert_eq!(RecordAllowance::of(&trust, &root.key()), None);
        }
    }
}
