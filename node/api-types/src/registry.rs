//! Registries that content is taken from, on the wire. Harbor's names; ours beside them are said only when they are set.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Hidden, Ignored, Time};
use crate::JsonSchema;

/// A registry, as one who may see it sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Registry {
    pub id: i64,
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub url: String,
    pub description: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credential: Option<RegistryCredential>,
    pub insecure: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_certificate: Option<String>,
    /// `healthy`, `unhealthy`; absent while nothing is known. It is `healthy` of `/mesh/upstreams`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    pub creation_time: Time,
    pub update_time: Time,
    #[serde(flatten)]
    pub ours: RegistryOurs,
}

/// The fields that Harbor does not have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RegistryOurs {
    /// Hosts beside its own that give out tokens for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub realms: Option<Vec<String>>,
    /// Whether it may stand at a private address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub private_address: Option<bool>,
    /// Whether anyone may pull what it has through this node, without an account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public: Option<bool>,
    /// Most connections at once; 0: no bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_connections: Option<u32>,
    /// Most requests a minute; 0: no bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_minute: Option<u32>,
    /// Most bytes a second; 0: no bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// The sites that fetch from it for all others, by name or label. Their answers for tags are trusted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fetched_by: Option<Vec<String>>,
    /// Whether public projects also give visitors the images that only the login opens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub publish_all: Option<bool>,
    /// The host of the registry whose images it serves, if it is a mirror.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror_of: Option<String>,
}

/// By what one logs in, without the secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct RegistryCredential {
    #[serde(rename = "type")]
    pub kind: String,
    pub access_key: String,
    pub access_secret: String,
}

/// By what one shall log in.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RegistryCredentialReq {
    #[serde(rename = "type")]
    pub kind: Option<String>,
    pub access_key: Option<String>,
    pub access_secret: Option<Hidden>,
}

macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident { $($(#[$field_doc:meta])* $field:ident: $of:ty,)* })+) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
            #[serde(deny_unknown_fields, default)]
            pub struct $name {
                $($(#[$field_doc])* pub $field: Option<$of>,)*
                pub realms: Option<Vec<String>>,
                pub private_address: Option<bool>,
                pub public: Option<bool>,
                pub max_connections: Option<u32>,
                pub requests_per_minute: Option<u32>,
                pub bytes_per_second: Option<u64>,
                pub fetched_by: Option<Vec<String>>,
                pub publish_all: Option<bool>,
                pub mirror_of: Option<String>,
            }

            impl $name {
                /// The fields that Harbor does not have.
                pub fn ours(&self) -> RegistryOurs {
                    RegistryOurs {
                        realms: self.realms.clone(),
                        private_address: self.private_address,
                        public: self.public,
                        max_connections: self.max_connections,
                        requests_per_minute: self.requests_per_minute,
                        bytes_per_second: self.bytes_per_second,
                        fetched_by: self.fetched_by.clone(),
                        publish_all: self.publish_all,
                        mirror_of: self.mirror_of.clone(),
                    }
                }
            }
        )+
    };
}

requests! {
    /// A registry to make. Clients send the whole object they were given back.
    RegistryReq {
        name: String,
        #[serde(rename = "type")]
        kind: String,
        url: String,
        description: String,
        credential: RegistryCredentialReq,
        insecure: bool,
        ca_certificate: String,
        id: Ignored,
        status: Ignored,
        creation_time: Ignored,
        update_time: Ignored,
    }

    /// A change of a registry.
    RegistryUpdate {
        name: String,
        description: String,
        url: String,
        credential_type: String,
        access_key: String,
        access_secret: Hidden,
        insecure: bool,
        ca_certificate: String,
        credential: RegistryCredentialReq,
        status: Ignored,
        creation_time: Ignored,
        update_time: Ignored,
        id: Ignored,
        #[serde(rename = "type")]
        kind: Ignored,
    }

    /// A registry to be tried: one that is known, or one that is described.
    RegistryPing {
        id: i64,
        #[serde(rename = "type")]
        kind: String,
        url: String,
        credential_type: String,
        access_key: String,
        access_secret: Hidden,
        insecure: bool,
        ca_certificate: String,
        credential: RegistryCredentialReq,
        status: Ignored,
        creation_time: Ignored,
        update_time: Ignored,
        name: Ignored,
        description: Ignored,
    }
}

/// The answer to a successful ping. Harbor's is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistryPingResp {
    /// The HTTP proxy through which the registry was reached, without its login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

/// The fields of a request to create, update or ping a registry. `None` leaves a field unchanged.
#[derive(Clone, Debug)]
pub struct RegistryChange {
    pub name: Option<String>,
    pub kind: Option<String>,
    pub url: Option<String>,
    pub description: Option<String>,
    pub insecure: Option<bool>,
    pub ca_certificate: Option<String>,
    pub credential: RegistryCredentialReq,
    pub ours: RegistryOurs,
}

impl RegistryCredentialReq {
    /// Updates and pings can also carry the login in fields of their own, which take precedence.
    fn overridden(self, kind: Option<String>, key: Option<String>, secret: Option<Hidden>) -> Self {
        Self {
            kind: kind.or(self.kind),
            access_key: key.or(self.access_key),
            access_secret: secret.or(self.access_secret),
        }
    }
}

impl From<RegistryReq> for RegistryChange {
    fn from(body: RegistryReq) -> Self {
        let ours = body.ours();
        let RegistryReq { name, kind, url, description, insecure, ca_certificate, credential, .. } = body;
        let credential = credential.unwrap_or_default();
        Self { name, kind, url, description, insecure, ca_certificate, credential, ours }
    }
}

impl From<RegistryUpdate> for RegistryChange {
    fn from(body: RegistryUpdate) -> Self {
        let ours = body.ours();
        let RegistryUpdate { name, url, description, insecure, ca_certificate, credential, .. } = body;
        let credential =
            credential.unwrap_or_default().overridden(body.credential_type, body.access_key, body.access_secret);
        Self { name, kind: None, url, description, insecure, ca_certificate, credential, ours }
    }
}

impl From<RegistryPing> for RegistryChange {
    fn from(body: RegistryPing) -> Self {
        let ours = body.ours();
        let RegistryPing { kind, url, insecure, ca_certificate, credential, .. } = body;
        let credential =
            credential.unwrap_or_default().overridden(body.credential_type, body.access_key, body.access_secret);
        Self { name: None, kind, url, description: None, insecure, ca_certificate, credential, ours }
    }
}

/// The capabilities of a kind of registry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct RegistryInfo {
    #[serde(rename = "type")]
    pub kind: String,
    pub description: String,
    pub supported_resource_filters: Vec<FilterStyle>,
    pub supported_triggers: Vec<String>,
    /// Whether a rule may upload blobs to it in several requests.
    pub supported_copy_by_chunk: bool,
}

/// By what copies from a registry can be narrowed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct FilterStyle {
    #[serde(rename = "type")]
    pub kind: String,
    pub style: String,
    pub values: Vec<String>,
}

/// The defaults of a kind of registry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct RegistryProviderInfo {
    pub endpoint_pattern: RegistryProviderEndpointPattern,
}

/// The addresses of a kind of registry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct RegistryProviderEndpointPattern {
    pub endpoint_type: String,
    pub endpoints: Vec<RegistryEndpoint>,
}

/// A place where a registry is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct RegistryEndpoint {
    pub key: String,
    pub value: String,
}

/// Kinds of registries, by name.
pub type RegistryProviderInfos = BTreeMap<String, RegistryProviderInfo>;
