//! Record values for pull gates, their exceptions, and pending tags.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Severity;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};
use crate::{Digest, Timestamp};

/// A gate's action on an image that breaks its rules. Later variants are stricter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GateMode {
    /// Nothing.
    Off,
    /// It serves the image with a warning.
    #[default]
    Warn,
    /// It refuses the image.
    Enforce,
}

/// Rules that an image must meet to be pulled. In the scope of the whole mesh it is a floor for all projects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullGate {
    /// Its id, which is its key.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Free text.
    pub description: String,
    /// The action on an image that breaks the rules.
    pub mode: GateMode,
    /// Patterns of the repositories it applies to, without the project. Empty: all.
    pub repositories: BTreeSet<String>,
    /// Names of trust entries, one of which must have signed. Empty: no signature is needed.
    pub signed: BTreeSet<String>,
    /// The least severity that counts. `None`: no scan is needed.
    pub severity: Option<Severity>,
    /// Whether only findings with a fix count.
    pub fixable: bool,
    /// Seconds for which a finding does not count after it was first seen in an image.
    pub grace: u64,
    /// Whether an image without a current verdict is served, with a warning.
    pub allow_unknown: bool,
    /// Seconds for which a pull waits for a missing verdict.
    pub wait: u64,
    /// The greatest age of the database behind a verdict, in seconds. 0: any age.
    pub max_age: u64,
    /// Names of the sites whose verdicts count. Empty: all.
    pub scanned_at: BTreeSet<String>,
    /// Whether a pushed tag waits until its image passes.
    pub hold: bool,
    /// Whether accounts that may push are refused the layers too.
    pub bind_pushers: bool,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
    /// Whether it has a rule that this version can't read, so that no image passes. No version sets it in a record.
    pub unreadable: bool,
}

layout!(PullGate {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => description, level 2, optional;
    4 => mode, level 2, critical;
    5 => repositories, level 2, optional;
    6 => signed, level 2, critical;
    7 => severity, level 2, critical;
    8 => fixable, level 2, optional;
    9 => grace, level 2, optional;
    10 => allow_unknown, level 2, optional;
    11 => wait, level 2, optional;
    12 => max_age, level 2, critical;
    13 => scanned_at, level 2, critical;
    14 => hold, level 2, optional;
    15 => bind_pushers, level 2, critical;
    16 => created, level 2, optional;
    17 => updated, level 2, optional;
    18 => unreadable, level 2, critical;
});

/// The stricter of two sets of alternatives, where an empty set accepts anything.
fn narrower(earlier: BTreeSet<String>, later: BTreeSet<String>) -> BTreeSet<String> {
    let common = &earlier & &later;
    [common, later, earlier].into_iter().find(|set| !set.is_empty()).unwrap_or_default()
}

impl KindValue for PullGate {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(earlier: Self, later: Self) -> Self {
        let is_everywhere = earlier.repositories.is_empty() || later.repositories.is_empty();
        Self {
            mode: earlier.mode.max(later.mode),
            repositories: if is_everywhere { BTreeSet::new() } else { &earlier.repositories | &later.repositories },
            signed: narrower(earlier.signed, later.signed),
            severity: earlier.severity.into_iter().chain(later.severity).min(),
            fixable: earlier.fixable && later.fixable,
            grace: earlier.grace.min(later.grace),
            allow_unknown: earlier.allow_unknown && later.allow_unknown,
            max_age: [earlier.max_age, later.max_age].into_iter().filter(|age| *age > 0).min().unwrap_or(0),
            scanned_at: narrower(earlier.scanned_at, later.scanned_at),
            hold: earlier.hold || later.hold,
            bind_pushers: earlier.bind_pushers || later.bind_pushers,
            unreadable: earlier.unreadable || later.unreadable,
            ..later
        }
    }

    fn strictest(self) -> Self {
        Self { unreadable: true, ..self }
    }
}

/// The rule that an exception lifts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExceptedRule {
    /// One vulnerability does not count.
    #[default]
    Finding,
    /// One image needs no signature.
    Unsigned,
    /// One image needs no current verdict.
    Unscanned,
}

/// An exception from the gates of a project. Its id is its key. An absent field never widens it, except `package` and,
/// for a finding, `digest`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GateException {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// The rule it lifts.
    pub rule: ExceptedRule,
    /// The id of the vulnerability.
    pub cve: String,
    /// The one package in which the vulnerability is excepted.
    pub package: String,
    /// The pattern of the repositories it applies to, without the project.
    pub repository: String,
    /// The one image it applies to.
    pub digest: Option<Digest>,
    /// The expiry time.
    pub until: Timestamp,
    /// The justification for the exception.
    pub reason: String,
    /// Whether it applies to the floor of the mesh too.
    pub floor: bool,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
}

layout!(GateException {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => rule, level 2, critical;
    4 => cve, level 2, critical;
    5 => package, level 2, critical;
    6 => repository, level 2, critical;
    7 => digest, level 2, critical;
    8 => until, level 2, optional;
    9 => reason, level 2, optional;
    10 => floor, level 2, optional;
    11 => created, level 2, optional;
    12 => updated, level 2, optional;
});

impl KindValue for GateException {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, later: Self) -> Self {
        Self { until: earlier.until.min(later.until), floor: earlier.floor && later.floor, ..later }
    }

    /// Treats the exception as expired.
    fn strictest(self) -> Self {
        Self { until: Timestamp(0), ..self }
    }
}

/// A pushed tag that waits until its image passes the gates. Its key is that of the tag.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldTag {
    /// The image that waits.
    pub digest: Option<Digest>,
    /// The tag's target at the time of the push. If the tag has moved since, the wait is over.
    pub previous: Option<Digest>,
    /// The account that pushed.
    pub pusher: String,
    /// The site that took the push, and sets the tag.
    pub site: String,
    /// The time of the push.
    pub pushed: Timestamp,
    /// Whether it was ordered as a rollback.
    pub is_rollback: bool,
}

layout!(HeldTag {
    base: [];
    1 => digest, level 2, optional;
    2 => previous, level 2, optional;
    3 => pusher, level 2, optional;
    4 => site, level 2, optional;
    5 => pushed, level 2, optional;
    6 => is_rollback, level 2, optional;
});

impl KindValue for HeldTag {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// This version sets no tag for it.
    fn strictest(self) -> Self {
        Self { site: String::new(), ..self }
    }
}
