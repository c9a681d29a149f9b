//! `OpenID` Connect providers and the log-in of the command line, on the wire.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::access_keys::AccessKeyCreated;
use crate::{Hidden, Ignored, JsonSchema, Time};

/// A provider to create or change. Absent fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct OidcProviderReq {
    pub name: Option<String>,
    pub description: Option<String>,
    /// The URL below which `/.well-known/openid-configuration` is. It can't change once people have logged in.
    pub issuer: Option<String>,
    pub client_id: Option<String>,
    /// It stays at the authority that receives it. `*****` keeps it, and an empty text removes it.
    pub client_secret: Option<Hidden>,
    /// Whether the client has no secret.
    pub public_client: Option<bool>,
    /// Further certificates to trust, as PEM.
    pub certificates: Option<String>,
    /// Whether any certificate is accepted.
    pub insecure: Option<bool>,
    /// With commas between them. Empty: `openid`, and those of `profile`, `email`, `groups` and `offline_access` that
    /// the provider offers.
    pub scopes: Option<String>,
    /// The claim with the user name. Empty: `preferred_username`, else `email`, else `name`.
    pub user_claim: Option<String>,
    /// The claim with the groups. Empty: `groups`.
    pub groups_claim: Option<String>,
    /// A regular expression. Only groups that contain a match count.
    pub group_filter: Option<String>,
    /// The groups whose members administer the system.
    pub admin_groups: Option<BTreeSet<String>>,
    /// Further parameters of the authorization request, each as `NAME=VALUE`.
    pub parameters: Option<BTreeSet<String>>,
    /// Whether a log-out also ends the session at the provider.
    pub logout: Option<bool>,
    /// True: the redirect URI is `/c/oidc/callback/NAME`. False: it is `/c/oidc/callback`. By default a new provider gets its
    /// own if another has that one.
    pub own_redirect_uri: Option<bool>,
    /// The interval at which the provider is asked about each user, such as `30m`. `0`: every hour.
    pub refresh: Option<String>,
    pub disabled: Option<bool>,
    pub id: Option<Ignored>,
    pub people: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// A provider at which people log in.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OidcProviderInfo {
    pub id: u32,
    pub name: String,
    pub description: String,
    pub issuer: String,
    pub client_id: String,
    /// `*****` if this site has the secret, else empty.
    pub client_secret: String,
    pub public_client: bool,
    pub certificates: String,
    pub insecure: bool,
    pub scopes: String,
    pub user_claim: String,
    pub groups_claim: String,
    pub group_filter: String,
    pub admin_groups: BTreeSet<String>,
    pub parameters: BTreeSet<String>,
    pub logout: bool,
    #[serde(default)]
    pub own_redirect_uri: bool,
    pub refresh: String,
    pub disabled: bool,
    /// The number of accounts that belong to it.
    pub people: u64,
    pub creation_time: Time,
    pub update_time: Time,
}

/// A provider as the log-in page offers it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LoginProvider {
    pub name: String,
    /// The text of its button.
    pub label: String,
    /// Send the browser there. Add `&redirect_url=PATH` for the page below `/ui/` at which it arrives after the log-in.
    pub login_url: String,
}

/// Harbor's test of an issuer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct OidcPingReq {
    pub url: String,
    pub verify_cert: bool,
}

/// Begins a log-in of the command line: the body of `POST /c/oidc/device`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeviceLoginReq {
    pub provider: String,
}

/// The address and code that the user has to open and confirm.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DeviceLogin {
    /// For [`DevicePollReq`].
    pub ticket: String,
    pub url: String,
    pub user_code: String,
    /// Seconds between two polls.
    pub interval: u64,
    /// Seconds until the code ends.
    pub expires_in: u64,
}

/// Asks whether the person has confirmed: the body of `POST /c/oidc/device/poll`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DevicePollReq {
    pub provider: String,
    pub ticket: Hidden,
}

/// The state of a log-in of the command line.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DevicePoll {
    /// The person's new key; absent until they have confirmed.
    pub key: Option<AccessKeyCreated>,
    /// Whether the provider wants longer pauses.
    pub slow_down: bool,
    /// A warning for the user about this log-in.
    pub warning: Option<String>,
}
