//! Record values for upstream registries and their tags.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};
use crate::{Digest, Timestamp};

/// An external registry that content is fetched from. Its id is its key, because its name may change. Credentials are
/// never stored in records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upstream {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// The registry type by Harbor's name, such as `docker-hub`.
    pub kind: String,
    /// Its scheme, host and port.
    pub url: String,
    /// Free text.
    pub description: String,
    /// Whether its certificate is accepted without verification.
    pub insecure: bool,
    /// PEM certificates trusted for it, in addition to the system's.
    pub certificates: String,
    /// Hosts other than its own that issue tokens for it.
    pub realms: BTreeSet<String>,
    /// Whether it may be at a private network address.
    pub private: bool,
    /// Whether anyone may pull its content. This is for runtimes, which send no credentials to mirrors.
    pub open: bool,
    /// The limits on requests to it.
    pub limits: UpstreamLimits,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
    /// The sites that fetch for all others, by name or label. Empty: each fetches for itself, as older sites always do.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub fetched_by: BTreeSet<String>,
    /// Whether a public cache also serves visitors the content that only the login opens.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub publishes_all: bool,
    /// The host of the registry whose images it serves. Empty if it is an origin itself.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mirror_of: String,
}

layout!(Upstream {
    base: [id, name, kind, url, description, insecure, certificates, realms, private, open, limits, created, updated];
    1 => fetched_by, level 2, optional;
    2 => publishes_all, level 2, optional;
    3 => mirror_of, level 2, optional;
});

impl KindValue for Upstream {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    fn strictest(self) -> Self {
        Self {
            publishes_all: false,
            insecure: false,
            private: false,
            open: false,
            realms: BTreeSet::new(),
            fetched_by: BTreeSet::new(),
            ..self
        }
    }
}

/// One site's limits on requests to an upstream. With `None`, only the node's own limit applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpstreamLimits {
    /// Connections at once.
    pub connections: Option<u32>,
    /// Requests a minute.
    pub requests: Option<u32>,
    /// Bytes a second.
    pub bytes: Option<u64>,
}

/// The target of an upstream tag at the time it was resolved. Its key is that of the tag in the proxy repository. It
/// does not create a tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedTag {
    /// The manifest.
    pub digest: Digest,
    /// The time it was resolved.
    pub at: Timestamp,
}

layout!(ObservedTag {
    base: [digest, at];
});

impl KindValue for ObservedTag {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Out of date, so the upstream is asked again.
    fn strictest(self) -> Self {
        Self { at: Timestamp(0), ..self }
    }
}
