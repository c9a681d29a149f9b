//! Workload trusts on the wire.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{Hidden, Ignored, JsonSchema, Time};

/// A workload trust to create or change. Absent fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct WorkloadTrustReq {
    pub name: Option<String>,
    pub description: Option<String>,
    /// The required `iss` of a token.
    pub issuer: Option<String>,
    /// The value that `aud` must contain: a name of this registry that no other service uses.
    pub audience: Option<String>,
    /// Claims that must all match exactly, each as `NAME=VALUE`. At least one.
    pub claims: Option<BTreeSet<String>>,
    /// The robot that a token logs in as: `NAME`, or `PROJECT+NAME`.
    pub robot: Option<String>,
    /// The issuer's key set (JWKS). Empty: authorities fetch it from the issuer.
    pub keys: Option<String>,
    /// Further certificates to trust for that fetch, as PEM.
    pub certificates: Option<String>,
    pub disabled: Option<bool>,
    pub id: Option<Ignored>,
    pub key_ids: Option<Ignored>,
    pub status: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// Lets tokens of a CI system or cluster log in as a robot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WorkloadTrustInfo {
    pub id: u32,
    pub name: String,
    pub description: String,
    pub issuer: String,
    pub audience: String,
    pub claims: BTreeSet<String>,
    pub robot: String,
    pub keys: String,
    pub certificates: String,
    pub disabled: bool,
    /// The ids of the keys that this site accepts, pinned or fetched.
    pub key_ids: Vec<String>,
    /// `ready`, or what keeps it from working at this site.
    pub status: String,
    pub creation_time: Time,
    pub update_time: Time,
}

/// A token to try against the workload trusts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct WorkloadTestReq {
    pub token: Hidden,
}

/// This site's evaluation of a token.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WorkloadTest {
    /// The robot that it logs in as; absent if it is refused.
    pub robot: Option<String>,
    /// Its claims, each as a trust would name it. They are not verified unless `robot` is set.
    pub claims: Vec<String>,
    /// The verdict of each trust.
    pub trusts: Vec<WorkloadVerdict>,
}

/// The verdict of one trust on a token.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WorkloadVerdict {
    pub name: String,
    pub accepts: bool,
    pub reason: String,
}
