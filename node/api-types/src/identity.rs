//! Identity sources, LDAP directories and the links of accounts and groups to them, on the wire.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Hidden, Ignored, Time};
use crate::JsonSchema;

/// A source of accounts beside the local ones, as this site sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct IdentitySourceResp {
    /// `ldap/NAME` or `oidc/NAME`.
    pub source: String,
    /// `ldap` or `oidc`.
    pub kind: String,
    /// Its id among the sources of its kind.
    pub id: i64,
    pub name: String,
    pub disabled: bool,
    /// The number of accounts that log in through it.
    pub people: u64,
    /// The number of groups that are mapped to it.
    pub groups: u64,
    /// This site's knowledge of its reachability, in words.
    pub state: String,
    /// Whether `state` needs attention.
    pub has_problem: bool,
    /// The time when this site last read all its people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refresh_time: Option<Time>,
}

/// An LDAP directory or Active Directory. An empty attribute means the default for the kind of server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LdapDirectoryResp {
    pub id: i64,
    pub name: String,
    pub description: String,
    pub disabled: bool,
    /// `ldaps://HOST:PORT` or `ldap://HOST:PORT`, all with the same content.
    pub servers: BTreeSet<String>,
    /// Further servers to which referrals are followed.
    pub referral_servers: BTreeSet<String>,
    /// Whether `ldap://` is used without `StartTLS`.
    pub plain: bool,
    /// Whether certificates are accepted without a check.
    pub insecure: bool,
    /// Further trusted certificates, as PEM.
    pub certificates: String,
    /// The account that searches. Empty: searches are anonymous.
    pub bind_dn: String,
    /// `*****` if this site has the password of that account, otherwise empty.
    pub bind_password: String,
    /// The base DN of users.
    pub base_dn: String,
    /// `subtree`, `one` or `base`.
    pub scope: String,
    /// The filter that a user must match to log in.
    pub filter: String,
    /// Default: `sAMAccountName` on Active Directory, otherwise `uid`.
    pub name_attribute: String,
    /// Default: `objectGUID` on Active Directory, otherwise `entryUUID`.
    pub id_attribute: String,
    /// The base DN of groups. Default: the domain of `base_dn`.
    pub group_base_dn: String,
    /// `subtree`, `one` or `base`.
    pub group_scope: String,
    /// The filter that a group must match to count.
    pub group_filter: String,
    /// Default: `cn`.
    pub group_name_attribute: String,
    /// Default: `memberOf`.
    pub membership_attribute: String,
    /// Whether groups within groups count.
    pub nested_groups: bool,
    /// Distinguished names of the groups whose members administer the system.
    pub admin_groups: BTreeSet<String>,
    /// The time between two readings of all known people, such as `5m`.
    pub refresh: String,
    /// The timeout of a request outside a log-in, such as `5s`.
    pub timeout: String,
    pub creation_time: Time,
    pub update_time: Time,
}

/// A directory to create or change. Absent fields keep their values; they are explained at `LdapDirectoryResp`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct LdapDirectoryReq {
    pub id: Option<Ignored>,
    pub name: Option<String>,
    pub description: Option<String>,
    pub disabled: Option<bool>,
    pub servers: Option<BTreeSet<String>>,
    pub referral_servers: Option<BTreeSet<String>>,
    pub plain: Option<bool>,
    pub insecure: Option<bool>,
    pub certificates: Option<String>,
    pub bind_dn: Option<String>,
    /// Kept at this site only. Changing the servers, `bind_dn`, `plain` or `insecure` removes it.
    pub bind_password: Option<Hidden>,
    pub base_dn: Option<String>,
    pub scope: Option<String>,
    pub filter: Option<String>,
    pub name_attribute: Option<String>,
    pub id_attribute: Option<String>,
    pub group_base_dn: Option<String>,
    pub group_scope: Option<String>,
    pub group_filter: Option<String>,
    pub group_name_attribute: Option<String>,
    pub membership_attribute: Option<String>,
    pub nested_groups: Option<bool>,
    pub admin_groups: Option<BTreeSet<String>>,
    pub refresh: Option<String>,
    pub timeout: Option<String>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// The result of reading all users of a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DirectoryRefreshResp {
    /// The accounts that were read.
    pub read: u64,
    /// Those that changed.
    pub changed: u64,
    /// Those that the directory refuses.
    pub refused: u64,
    /// Those that could not be read or written. The node's log has the reasons.
    pub failed: u64,
}

/// The subject of a test. A test changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct IdentityTestReq {
    /// The source. Default: the one that a log-in as `username` would use.
    pub source: Option<String>,
    /// A person to look up.
    pub username: Option<String>,
    /// Their password, to check it too.
    pub password: Option<Hidden>,
}

/// The steps of a log-in, up to the first that fails.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct IdentityTest {
    pub source: String,
    pub passed: bool,
    pub steps: Vec<IdentityTestStep>,
    /// The person's groups at the source, the mapped ones first.
    pub groups: Vec<IdentityTestGroup>,
}

/// One step of a test.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct IdentityTestStep {
    /// A short name, such as `connect`.
    pub step: String,
    pub passed: bool,
    /// The outcome, with advice for a failure.
    pub outcome: String,
}

/// A group of a person at a source, and what it gives.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct IdentityTestGroup {
    /// Its name at the source.
    pub source_group: String,
    /// Whether the person is in it through another group.
    pub nested: bool,
    /// The group that is mapped to it. Empty: none is.
    pub group: String,
    /// The rights it gives: `developer in team`, `administrator of the system`.
    pub gives: Vec<String>,
}

/// The link between an account and its source.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UserIdentity {
    /// `ldap/NAME` or `oidc/NAME`.
    pub source: String,
    /// The log-in name there.
    pub name: String,
    /// The stable id there. Empty until the source has confirmed a person who was linked by name.
    pub id: String,
    /// The reason why the source refuses the person: `gone`, `disabled`, `locked`, `expired` or `session_ended`, or
    /// `source_closed` while the source is disabled or deleted. Empty: it does not.
    pub refused: String,
    /// The groups that the source puts the person in.
    pub groups: BTreeSet<String>,
    /// The time when a confirmation by the source was last written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmation_time: Option<Time>,
    /// Until when the kept password counts while the directory is away.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_kept_until: Option<Time>,
}

/// The source to which an account moves. It keeps its roles.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserLinkReq {
    /// `ldap/NAME`, `oidc/NAME` or `local`.
    pub source: String,
    /// The log-in name there. Default: the name with which the person logs in now.
    pub name: Option<String>,
    /// The stable id there. Without it, the account goes to the first person whom the source confirms under that name.
    pub id: Option<String>,
    /// The new password, for `local`.
    pub password: Option<Hidden>,
}

/// The group of a source to which a group is mapped. It keeps its roles.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupLinkReq {
    /// `ldap/NAME`, `oidc/NAME` or `local`.
    pub source: String,
    /// The group's name at the source. A directory is asked for the distinguished name of a short one. Default: the
    /// group's own name.
    pub source_group: Option<String>,
}

/// Harbor's settings of a directory, to try them. Without `ldap_url`, the saved directory is tried.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct LdapConf {
    pub ldap_url: Option<String>,
    pub ldap_search_dn: Option<String>,
    pub ldap_search_password: Option<Hidden>,
    pub ldap_base_dn: Option<String>,
    pub ldap_filter: Option<String>,
    pub ldap_uid: Option<String>,
    pub ldap_scope: Option<i64>,
    pub ldap_connection_timeout: Option<i64>,
    pub ldap_verify_cert: Option<bool>,
}

/// Whether a directory answers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LdapPingResult {
    pub success: bool,
    pub message: String,
}

/// A person in a directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LdapUser {
    pub username: String,
    pub realname: String,
    pub email: String,
}

/// People of a directory who get accounts before their first log-in.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct LdapImportUsers {
    pub ldap_uid_list: Vec<String>,
}

/// A person who got no account.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LdapFailedImportUser {
    pub uid: String,
    pub error: String,
}
