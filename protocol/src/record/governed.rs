//! Record values for users, robots and their permissions.
//!
//! Names are record keys, so two records with one name are versions of one thing. Ids are small positive numbers that
//! administration clients see (`i32`). They are part of the value, and one node never issues the same id twice.

mod access_key;
mod account_details;
mod external;
mod label;
mod ldap_directory;
mod member;
mod oidc_provider;
mod placement_policy;
mod pull_gate;
mod quota;
mod replication_rule;
mod retention;
mod robot;
mod role;
mod scan;
mod setting;
mod tag_override;
mod trust_entry;
mod upstream;
mod user;
mod webhook;
mod workload_trust;

pub use access_key::{AccessKey, AccessKeyId, KeyAccess};
pub use account_details::{AccountDetails, AccountDetailsKey};
pub use external::{
    ExternalAccount, ExternalGroup, ExternalGroupKey, IdRuns, PersonConfirmation, SourceId, SourceRefusal,
};
pub use label::{Label, LabelAssignment, LabelAssignmentKey};
pub use ldap_directory::{LdapDirectory, LdapScope};
pub use member::{Entity, Member, MemberKey};
pub use oidc_provider::OidcProvider;
pub use placement_policy::{PlacementMode, PlacementPolicy};
pub use pull_gate::{ExceptedRule, GateException, GateMode, HeldTag, PullGate};
pub use quota::Quota;
pub use replication_rule::{ReplicationRule, RuleFilter, RuleFilterKind, RuleTrigger};
pub use retention::{ImmutableRule, KeepLimit, RetentionRule, TagSelection};
pub use robot::{Robot, RobotRights};
pub use role::CustomRole;
pub use scan::{Finding, OmittedFindings, ScanEpoch, ScanGap, ScanVerdict, ScannerAdapter, Severity};
pub use setting::{Metadata, SettingValue};
pub use tag_override::TagOverride;
pub use trust_entry::{TrustEntry, TrustKind, TrustPurpose};
pub use upstream::{ObservedTag, Upstream, UpstreamLimits};
pub use user::{Group, User, commitment};
pub use webhook::{Webhook, WebhookFormat};
pub use workload_trust::{IssuerKeys, WorkloadTrust};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{KindValue, RecordKey, RecordKind, ValueLayout};
    use crate::{Digest, Timestamp, canonical};

    #[test]
    fn a_label_on_a_manifest_has_one_key() {
        let digest = Digest::sha256(b"x");
        let key = LabelAssignmentKey { repository: "library/app".parse().unwrap(), digest, label: 7 };
        assert_eq!(LabelAssignmentKey::read(&key.to_key()), Some(key.clone()));
        for bad in ["", "library/app", "app@x\x007"] {
            assert_eq!(LabelAssignmentKey::read(&RecordKey::named(bad)), None, "{bad}");
        }
        for bad in
            [format!("library/app@{digest}\x0007"), format!("app@{digest}\x007"), format!("library/app@{digest}")]
        {
            assert_eq!(LabelAssignmentKey::read(&RecordKey::named(&bad)), None, "{bad}");
        }
    }

    #[test]
    fn an_account_is_read_with_and_without_what_names_its_password() {
        let old = User { id: 7, email: "ann@shop.example".into(), created: Timestamp(5), ..User::default() };
        assert_eq!(old.to_bytes(), canonical::encode(&old), "as earlier versions wrote it");
        let new = User { verifier: Some(commitment(b"salted")), ..old.clone() };
        for user in [&old, &new] {
            assert_eq!(User::from_bytes(&user.to_bytes()).as_ref(), Ok(user));
        }
        assert!(old.is_checked_by(b"any") && new.is_checked_by(b"salted") && !new.is_checked_by(b"planted"));
        for bad in [&new.to_bytes()[1..], &[new.to_bytes(), vec![0]].concat(), &[0; 32], &[]] {
            assert!(User::from_bytes(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn particulars_are_of_one_account() {
        for of in [RecordKind::USER, RecordKind::GROUP, RecordKind::ROBOT, RecordKind::ROLE] {
            let key = AccountDetailsKey { of, name: "a/b".into() };
            assert_eq!(AccountDetailsKey::read(&key.to_key()), Some(key));
        }
        for bad in ["", "ann", "user", "users/ann", "tag/v1", "USER/ann"] {
            assert_eq!(AccountDetailsKey::read(&RecordKey::named(bad)), None, "{bad}");
        }
    }

    #[test]
    fn a_membership_has_one_key() {
        for (entity, repositories) in
            [(Entity::User(7), None), (Entity::Group(1), None), (Entity::User(7), Some("team/**".to_owned()))]
        {
            let key = MemberKey { entity, repositories };
            assert_eq!(MemberKey::read(&key.to_key()), Some(key));
        }
        for bad in ["", "u", "u01", "x1", "u1x", "é", "u-1"] {
            assert_eq!(MemberKey::read(&RecordKey::named(bad)), None, "{bad}");
        }
    }
}
