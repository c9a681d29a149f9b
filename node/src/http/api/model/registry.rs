//! Registries that content is taken from, on the wire. Harbor's names; ours beside them are said only when they are set.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Hidden, Ignored, Time};

/// A registry, as one who may see it sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub(crate) struct Registry {
    pub(crate) id: i64,
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) url: String,
    pub(crate) description: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) credential: Option<RegistryCredential>,
    pub(crate) insecure: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ca_certificate: Option<String>,
    /// `healthy`, `unhealthy`; absent while this node has not asked it for anything.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) status: Option<String>,
    pub(crate) creation_time: Time,
    pub(crate) update_time: Time,
    #[serde(flatten)]
    pub(crate) ours: RegistryOurs,
}

/// What Harbor has no names for.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct RegistryOurs {
    /// Hosts beside its own that give out tokens for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) realms: Option<Vec<String>>,
    /// Whether it may stand at a private address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) private_address: Option<bool>,
    /// Whether anyone may pull what it has through this node, without an account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) public: Option<bool>,
    /// Most connections at once; 0: no bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_connections: Option<u32>,
    /// Most requests a minute; 0: no bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) requests_per_minute: Option<u32>,
    /// Most bytes a second; 0: no bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bytes_per_second: Option<u64>,
}

/// By what one logs in, without the secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub(crate) struct RegistryCredential {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) access_key: String,
    pub(crate) access_secret: String,
}

/// By what one shall log in.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct RegistryCredentialReq {
    #[serde(rename = "type")]
    pub(crate) kind: Option<String>,
    pub(crate) access_key: Option<String>,
    pub(crate) access_secret: Option<Hidden>,
}

macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident { $($(#[$field_doc:meta])* $field:ident: $of:ty,)* })+) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
            #[serde(deny_unknown_fields, default)]
            pub(crate) struct $name {
                $($(#[$field_doc])* pub(crate) $field: Option<$of>,)*
                pub(crate) realms: Option<Vec<String>>,
                pub(crate) private_address: Option<bool>,
                pub(crate) public: Option<bool>,
                pub(crate) max_connections: Option<u32>,
                pub(crate) requests_per_minute: Option<u32>,
                pub(crate) bytes_per_second: Option<u64>,
            }

            impl $name {
                /// What Harbor has no names for.
                pub(crate) fn ours(&self) -> RegistryOurs {
                    RegistryOurs {
                        realms: self.realms.clone(),
                        private_address: self.private_address,
                        public: self.public,
                        max_connections: self.max_connections,
                        requests_per_minute: self.requests_per_minute,
                        bytes_per_second: self.bytes_per_second,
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

    /// What is to be different about a registry.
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

/// What can be done with a kind of registry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub(crate) struct RegistryInfo {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) description: String,
    pub(crate) supported_resource_filters: Vec<FilterStyle>,
    pub(crate) supported_triggers: Vec<String>,
}

/// By what copies from a registry can be narrowed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub(crate) struct FilterStyle {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) style: String,
    pub(crate) values: Vec<String>,
}

/// What is known of a kind of registry before one is described.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub(crate) struct RegistryProviderInfo {
    pub(crate) endpoint_pattern: RegistryProviderEndpointPattern,
}

/// Where registries of a kind are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub(crate) struct RegistryProviderEndpointPattern {
    pub(crate) endpoint_type: String,
    pub(crate) endpoints: Vec<RegistryEndpoint>,
}

/// A place where a registry is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub(crate) struct RegistryEndpoint {
    pub(crate) key: String,
    pub(crate) value: String,
}

/// Kinds of registries, by name.
pub(crate) type RegistryProviderInfos = BTreeMap<String, RegistryProviderInfo>;
