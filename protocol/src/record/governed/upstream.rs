//! Upstream registries and their tags, as records hold them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};
use crate::{Digest, Timestamp};

/// A registry outside the mesh that content is taken from. Its id is its key, for its name may change. Credentials are
/// never stored in records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upstream {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// What kind of registry it is, in Harbor's words: `docker-hub`.
    pub kind: String,
    /// Where it is: scheme, host and port.
    pub url: String,
    /// Free text.
    pub description: String,
    /// Whether it is spoken with though nobody vouches for its certificate.
    pub insecure: bool,
    /// Certificates, PEM, that are believed there beside those the machine believes.
    pub certificates: String,
    /// Hosts beside its own that give out tokens for it.
    pub realms: BTreeSet<String>,
    /// Whether it may stand at an address that the open network does not reach.
    pub private: bool,
    /// Whether anyone may pull what it has: for runtimes, which show mirrors no credentials.
    pub open: bool,
    /// What it is asked for at most.
    pub limits: UpstreamLimits,
    /// When it was made.
    pub created: Timestamp,
    /// When it was changed last.
    pub updated: Timestamp,
}

layout!(Upstream {
    base: [id, name, kind, url, description, insecure, certificates, realms, private, open, limits, created, updated];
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
        Self { insecure: false, private: false, open: false, realms: BTreeSet::new(), ..self }
    }
}

/// What one site asks of an upstream at most; `None`: no bound but the node's own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpstreamLimits {
    /// Connections at once.
    pub connections: Option<u32>,
    /// Requests a minute.
    pub requests: Option<u32>,
    /// Bytes a second.
    pub bytes: Option<u64>,
}

/// What a tag of an upstream named when it was asked. Its key is that of the tag in the repository that stands for the
/// upstream's; no tag follows from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedTag {
    /// The manifest.
    pub digest: Digest,
    /// When it was asked.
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
