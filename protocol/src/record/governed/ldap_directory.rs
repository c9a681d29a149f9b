//! Record values for LDAP directories.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// The depth of a search below its base.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LdapScope {
    /// At every depth.
    #[default]
    Subtree,
    /// At the direct children.
    One,
    /// At the base entry itself.
    Base,
}

/// A directory that checks passwords and knows groups. Its id is its key. An empty attribute or filter means the default
/// for the kind of server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LdapDirectory {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Free text.
    pub description: String,
    /// Whether its users are locked out.
    pub disabled: bool,
    /// The URLs of servers with the same content.
    pub servers: BTreeSet<String>,
    /// The URLs of further servers to which referrals are followed.
    pub referral_servers: BTreeSet<String>,
    /// Whether `ldap://` is used without `StartTLS`.
    pub plain: bool,
    /// Whether certificates are accepted without a check.
    pub insecure: bool,
    /// Further trusted certificates, as PEM.
    pub certificates: String,
    /// The account that searches; empty for anonymous searches.
    pub bind_dn: String,
    /// The search base for users.
    pub base_dn: String,
    /// The search depth for users.
    pub scope: LdapScope,
    /// The filter that a user must match to log in.
    pub filter: String,
    /// The attribute with the log-in name.
    pub name_attribute: String,
    /// The attribute with the stable id.
    pub id_attribute: String,
    /// The search base for groups.
    pub group_base_dn: String,
    /// The search depth for groups.
    pub group_scope: LdapScope,
    /// The filter that a group must match to count.
    pub group_filter: String,
    /// The attribute with a group's name.
    pub group_name_attribute: String,
    /// The user attribute that lists their groups.
    pub membership_attribute: String,
    /// Whether only direct memberships count.
    pub direct_groups_only: bool,
    /// The groups whose members administer the system.
    pub admin_groups: BTreeSet<String>,
    /// Seconds between refreshes of all known users, or 0 for the default.
    pub refresh: u64,
    /// Seconds that a request may take outside a log-in; 0 for the default.
    pub timeout: u64,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
}

layout!(LdapDirectory {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => description, level 2, optional;
    4 => disabled, level 2, critical;
    5 => servers, level 2, critical;
    6 => referral_servers, level 2, critical;
    7 => plain, level 2, optional;
    8 => insecure, level 2, optional;
    9 => certificates, level 2, optional;
    10 => bind_dn, level 2, critical;
    11 => base_dn, level 2, critical;
    12 => scope, level 2, critical;
    13 => filter, level 2, critical;
    14 => name_attribute, level 2, critical;
    15 => id_attribute, level 2, critical;
    16 => group_base_dn, level 2, critical;
    17 => group_scope, level 2, critical;
    18 => group_filter, level 2, critical;
    19 => group_name_attribute, level 2, optional;
    20 => membership_attribute, level 2, critical;
    21 => direct_groups_only, level 2, critical;
    22 => admin_groups, level 2, optional;
    23 => refresh, level 2, optional;
    24 => timeout, level 2, optional;
    25 => created, level 2, optional;
    26 => updated, level 2, optional;
});

impl KindValue for LdapDirectory {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, later: Self) -> Self {
        Self {
            disabled: earlier.disabled || later.disabled,
            admin_groups: earlier.admin_groups.intersection(&later.admin_groups).cloned().collect(),
            ..later
        }
    }

    fn strictest(self) -> Self {
        Self { disabled: true, ..self }
    }
}
