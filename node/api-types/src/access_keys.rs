//! People's access keys on the wire.

use serde::{Deserialize, Serialize};

use crate::{JsonSchema, Time};

/// A new access key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AccessKeyReq {
    /// Unique among the person's keys: letters, digits and `- _ . @`.
    pub name: String,
    /// The most that it can do: `pull`, `push` (the default), `delete`, or `api` for the administration API too.
    pub access: Option<String>,
    /// The projects to which it is limited. Empty: all. A key with `api` can't be limited.
    pub projects: Vec<String>,
    /// Its life, such as `12h` or `30d`. The default is 90 days, the most 366.
    pub expires_in: Option<String>,
}

/// An access key, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AccessKeyInfo {
    pub id: u32,
    pub name: String,
    /// `pull`, `push`, `delete` or `api`; `session` for the key of a log-in at a provider.
    pub access: String,
    /// Empty: all projects. A project that is deleted, or that can't be shown here, is `(unknown)`.
    pub projects: Vec<String>,
    pub expires_at: Time,
    pub expired: bool,
    pub creation_time: Time,
}

/// A key that was just created. Its secret is shown this once.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AccessKeyCreated {
    pub id: u32,
    pub name: String,
    /// The user name for `docker login`.
    pub username: String,
    /// The password for `docker login`.
    pub secret: String,
    pub expires_at: Time,
}
