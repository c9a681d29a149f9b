//! Record values for webhooks.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize, Serializer};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};
use crate::url::UrlParts;

/// The body that a receiver gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    /// Harbor's JSON.
    #[default]
    Default,
    /// A structured event of `CloudEvents` 1.0.
    CloudEvents,
    /// A message for an incoming webhook of Slack.
    Slack,
}

/// An address that receives the events of a project. Its id is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Free text.
    pub description: String,
    /// The URL that events are sent to. The path is often a credential, so the audit log gets only the host.
    #[serde(serialize_with = "without_path")]
    pub url: String,
    /// The body that is sent.
    pub format: WebhookFormat,
    /// The types of events that are sent, by Harbor's names. A site ignores names that it does not know.
    pub event_types: BTreeSet<String>,
    /// Whether the receiver's certificate is accepted without a check.
    pub insecure: bool,
    /// Whether sending is switched off.
    pub disabled: bool,
    /// The site that sends. Empty: the node `origin`. `*`: each site sends its own events.
    pub site: String,
    /// The key of the node that created it, as text.
    pub origin: String,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
    /// The account whose rights it depends on: `u` or `r` with an id, or `operator`. Versions before 0.7.0 name none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub author: String,
}

fn without_path<S: Serializer>(url: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&UrlParts::of(url).origin().unwrap_or_default())
}

layout!(Webhook {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => description, level 2, optional;
    4 => url, level 2, critical;
    5 => format, level 2, critical;
    6 => event_types, level 2, critical;
    7 => insecure, level 2, optional;
    8 => disabled, level 2, critical;
    9 => site, level 2, critical;
    10 => origin, level 2, critical;
    11 => created, level 2, optional;
    12 => updated, level 2, optional;
    13 => author, level 2, optional;
});

impl KindValue for Webhook {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, later: Self) -> Self {
        Self { disabled: earlier.disabled || later.disabled, ..later }
    }

    fn strictest(self) -> Self {
        Self { disabled: true, ..self }
    }
}
