//! Record values for `OpenID` Connect providers.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// A provider at which users log in. Its id is its key. The client secret is never stored in a record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcProvider {
    /// Its id.
    pub id: u32,
    /// Its name, which the log-in page shows.
    pub name: String,
    /// Free text.
    pub description: String,
    /// Whether its users are locked out.
    pub disabled: bool,
    /// The URL of the issuer.
    pub issuer: String,
    /// Portolan's id at the provider.
    pub client_id: String,
    /// Whether that client has no secret.
    pub public_client: bool,
    /// Further trusted certificates, as PEM.
    pub certificates: String,
    /// Whether the provider's certificate is accepted without a check.
    pub insecure: bool,
    /// The scopes to ask for, with commas or spaces between them; empty for the default.
    pub scopes: String,
    /// The claim with the user name; empty for the default.
    pub user_claim: String,
    /// The claim with the groups; empty for the default.
    pub groups_claim: String,
    /// A regular expression that a group must match to count; empty for all groups.
    pub group_filter: String,
    /// The groups whose members administer the system.
    pub admin_groups: BTreeSet<String>,
    /// Further parameters of the authorization request, each as `NAME=VALUE`.
    pub parameters: BTreeSet<String>,
    /// Whether a log-out also ends the session at the provider.
    pub logout: bool,
    /// Seconds between refreshes of one user, or 0 for the default.
    pub refresh: u64,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
    /// Set if its redirect URI ends with its name. Otherwise it has Harbor's.
    pub own_redirect_uri: bool,
}

layout!(OidcProvider {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => description, level 2, optional;
    4 => disabled, level 2, critical;
    5 => issuer, level 2, critical;
    6 => client_id, level 2, critical;
    7 => public_client, level 2, optional;
    8 => certificates, level 2, optional;
    9 => insecure, level 2, optional;
    10 => scopes, level 2, optional;
    11 => user_claim, level 2, critical;
    12 => groups_claim, level 2, critical;
    13 => group_filter, level 2, critical;
    14 => admin_groups, level 2, optional;
    15 => parameters, level 2, critical;
    16 => logout, level 2, optional;
    17 => refresh, level 2, optional;
    18 => created, level 2, optional;
    19 => updated, level 2, optional;
    20 => own_redirect_uri, level 2, optional;
});

impl KindValue for OidcProvider {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, later: Self) -> Self {
        Self {
            disabled: earlier.disabled || later.disabled,
            insecure: earlier.insecure && later.insecure,
            admin_groups: &earlier.admin_groups & &later.admin_groups,
            ..later
        }
    }

    fn strictest(self) -> Self {
        Self { disabled: true, ..self }
    }
}
