//! The requests and answers of the administration API, shared by the server and its clients. Where Harbor has the same route,
//! field names and types are Harbor's.
//!
//! Requests refuse unknown fields, so that nothing is skipped silently (CVE-2019-16097). Read-only fields that clients send back
//! are declared as [`Ignored`]. Clients read answers as [`Received`] and write requests with [`request_body`].
//! On most of Harbor's routes the server takes a refused field out, and names it in a warning.
#![expect(
    missing_docs,
    reason = "comments on fields become descriptions in the OpenAPI document; most fields need none"
)]

pub mod access_keys;
pub mod audit;
pub mod bundle;
mod client;
pub mod content;
pub mod copies;
pub mod deleted;
pub mod diagnostics;
pub mod errors;
pub mod findings;
pub mod fingerprint;
pub mod fleet;
pub mod history;
pub mod https;
pub mod identity;
pub mod images;
pub mod in_use;
pub mod inspect;
pub mod job_service;
pub mod jobs;
pub mod live;
pub mod membership;
pub mod mesh;
pub mod node;
pub mod oidc;
pub mod overview;
pub mod placement;
pub mod preheat;
pub mod project;
pub mod registry;
pub mod release;
pub mod replication;
pub mod replication_status;
pub mod retention;
pub mod scanners;
pub mod scanning;
pub mod search;
pub mod security;
pub mod settings;
pub mod sites;
pub mod storage;
pub mod system;
pub mod traffic;
pub mod uplink;
pub mod users;
pub mod utc;
pub mod webhooks;
pub mod workloads;

use std::fmt;
use std::time::Duration;

use protocol::Timestamp;
#[cfg(feature = "schemas")]
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use client::{Received, read_answer, request_body};
#[cfg(not(feature = "schemas"))]
pub use macros::JsonSchema;
#[cfg(feature = "schemas")]
pub use schemars::JsonSchema;

/// The bound of a type that has a schema with the feature `schemas`.
#[cfg(not(feature = "schemas"))]
pub trait JsonSchema {}
#[cfg(not(feature = "schemas"))]
impl<T> JsonSchema for T {}

/// A field that a client may send and the server ignores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Ignored;

impl<'de> Deserialize<'de> for Ignored {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_| Self)
    }
}

#[cfg(feature = "schemas")]
impl JsonSchema for Ignored {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Ignored".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "description": "Accepted and ignored.", "deprecated": true })
    }
}

/// A password or secret in a request. `Debug` hides it; no answer contains one.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline, extend("format" = "password", "writeOnly" = true))]
pub struct Hidden(String);

impl Hidden {
    /// The secret itself: for comparing and hashing only.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl From<&str> for Hidden {
    fn from(secret: &str) -> Self {
        Self(secret.to_owned())
    }
}

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[secret]")
    }
}

/// A point in time, or never; in text UTC with milliseconds, and never is the first day of the year 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(Option<Duration>);

impl Time {
    /// The value for "never".
    pub const NEVER: Self = Self(None);

    /// A time by its distance from 1970.
    pub const fn at(since_epoch: Duration) -> Self {
        Self(Some(since_epoch))
    }

    /// The time as a timestamp; `None` for "never".
    pub fn timestamp(self) -> Option<Timestamp> {
        self.0.and_then(|since| u64::try_from(since.as_millis()).ok()).map(Timestamp)
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.timestamp().and_then(utc::to_civil) {
            Some(at) => write!(f, "{at:.3}Z"),
            None => f.write_str("0001-01-01T00:00:00.000Z"),
        }
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Anything but a time since 1970 is read as "never": clients send such values back in read-only fields.
impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let sent = serde_json::Value::deserialize(deserializer)?;
        Ok(sent.as_str().and_then(utc::parse).map_or(Self::NEVER, time))
    }
}

#[cfg(feature = "schemas")]
impl JsonSchema for Time {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Time".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "format": "date-time", "examples": ["2006-01-02T15:04:05.000Z"] })
    }
}

/// A time of the records on the wire.
pub const fn time(at: Timestamp) -> Time {
    Time::at(Duration::from_millis(at.0))
}

/// A number of things on the wire.
pub fn number(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn times_are_utc_with_milliseconds() {
        let at = Time::at(Duration::from_millis(1_136_214_245_678));
        assert_eq!(at.to_string(), "2006-01-02T15:04:05.678Z");
        assert_eq!(Time::at(Duration::ZERO).to_string(), "1970-01-01T00:00:00.000Z");
        assert_eq!(serde_json::to_value(Time::NEVER).unwrap(), json!("0001-01-01T00:00:00.000Z"));
        assert_eq!(Time::at(Duration::MAX).to_string(), Time::NEVER.to_string(), "no such year");
        for (sent, read) in [(json!(at), at), (json!(Time::NEVER), Time::NEVER), (json!(7), Time::NEVER)] {
            assert_eq!(Time::deserialize(sent).unwrap(), read);
        }
    }

    #[test]
    fn a_whole_project_can_be_sent_back_and_only_what_may_be_set_is_read() {
        let project = project::Project { project_id: 7, owner_name: "eve".into(), ..Default::default() };
        let mut sent = serde_json::to_value(project).unwrap();
        sent["metadata"] = json!({ "public": "true" });
        let read: project::ProjectReq = serde_json::from_value(sent).unwrap();
        assert_eq!(read.metadata.unwrap().public.as_deref(), Some("true"));
        assert_eq!((read.public, read.storage_limit), (None, None));
    }

    #[test]
    fn a_new_account_is_no_administrator_whatever_was_sent() {
        let sent = json!({ "username": "eve", "password": "Passw0rd", "sysadmin_flag": true, "user_id": 1 });
        let read: users::UserCreationReq = serde_json::from_value(sent).unwrap();
        assert_eq!(read.sysadmin_flag, Some(Ignored));
        assert_eq!(read.password.as_ref().map(Hidden::reveal), Some("Passw0rd"));
        assert!(!format!("{read:?}").contains("Passw0rd"));
    }

    #[test]
    fn an_unknown_field_is_named() {
        let sent = json!({ "username": "eve", "is_admin": true });
        let error = serde_json::from_value::<users::UserCreationReq>(sent).unwrap_err().to_string();
        assert!(error.contains("is_admin"), "{error}");
    }

    #[test]
    fn fields_that_clash_with_words_of_the_language_keep_their_names() {
        let platform = content::Platform { os_version: "10".into(), ..Default::default() };
        assert_eq!(serde_json::to_value(platform).unwrap()["os.version"], "10");
        assert!(serde_json::to_value(system::Quota::default()).unwrap().get("ref").is_some());
        assert!(serde_json::to_value(content::Accessory::default()).unwrap().get("type").is_some());
    }
}
