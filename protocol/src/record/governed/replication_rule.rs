//! Record values for rules that copy images to or from an external registry.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// The trigger that starts a rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RuleTrigger {
    /// Only a request.
    #[default]
    Manual,
    /// Its cron schedule.
    Scheduled,
    /// Pushes and deletes in the mesh.
    EventBased,
}

/// The property that a filter tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RuleFilterKind {
    /// The name of the repository, with its project.
    Name,
    /// The tag.
    Tag,
    /// The labels of the artifact.
    Label,
    /// Harbor's type of resource: `image` for container images only, `artifact` for everything.
    Resource,
}

/// One condition of a rule. All must hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleFilter {
    /// The property to test.
    pub kind: RuleFilterKind,
    /// One pattern, or the names of labels.
    pub values: Vec<String>,
    /// Whether what matches is left out. `None` if the request did not say, which means no.
    pub excludes: Option<bool>,
}

/// A replication rule for an external registry. Its id is its key. It names private projects, so it is stored in
/// [`crate::record::ScopeId::personal`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationRule {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Free text.
    pub description: String,
    /// Whether it is switched off.
    pub disabled: bool,
    /// The id of the upstream.
    pub upstream: u32,
    /// Whether it copies from the upstream. Otherwise it copies to it.
    pub pulls: bool,
    /// The name of the site that runs it.
    pub site: String,
    /// Its conditions, in the order in which they were given.
    pub filters: Vec<RuleFilter>,
    /// The trigger that starts it.
    pub trigger: RuleTrigger,
    /// Six cron fields, for [`RuleTrigger::Scheduled`].
    pub cron: String,
    /// The name prefix at the destination. If empty, names are unchanged.
    pub namespace: String,
    /// The number of leading components that the namespace replaces, or -1 for all but the last.
    pub replaced: i32,
    /// Whether a tag that names something else at the destination is moved.
    pub overrides: bool,
    /// Whether deletes are copied too.
    pub deletes: bool,
    /// KiB per second; 0 or -1 for no limit.
    pub speed: i32,
    /// Whether blobs are uploaded in several requests.
    pub in_chunks: bool,
    /// Whether an execution is refused while another one runs.
    pub single_active: bool,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
    /// The range of versions that a tag must be in. Empty for any tag.
    pub versions: String,
    /// The number of newest matching images of each repository; 0 for all.
    pub newest: u32,
    /// The platforms that are pulled of an index. Empty for all.
    pub platforms: BTreeSet<String>,
}

impl ReplicationRule {
    /// Whether both have the same conditions.
    #[must_use]
    pub fn selects_like(&self, other: &Self) -> bool {
        (&self.filters, &self.versions, self.newest, &self.platforms)
            == (&other.filters, &other.versions, other.newest, &other.platforms)
    }
}

layout!(ReplicationRule {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => description, level 2, optional;
    4 => disabled, level 2, critical;
    5 => upstream, level 2, critical;
    6 => pulls, level 2, critical;
    7 => site, level 2, critical;
    8 => filters, level 2, critical;
    9 => trigger, level 2, critical;
    10 => cron, level 2, critical;
    11 => namespace, level 2, critical;
    12 => replaced, level 2, critical;
    13 => overrides, level 2, optional;
    14 => deletes, level 2, optional;
    15 => speed, level 2, critical;
    16 => in_chunks, level 2, optional;
    17 => single_active, level 2, optional;
    18 => created, level 2, optional;
    19 => updated, level 2, optional;
    20 => versions, level 4, critical;
    21 => newest, level 4, critical;
    22 => platforms, level 4, critical;
});

impl KindValue for ReplicationRule {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    /// Versions that disagree on the source, destination or filters copy nothing until the conflict is resolved.
    fn stricter(earlier: Self, later: Self) -> Self {
        let agree = (earlier.upstream, earlier.pulls, &earlier.namespace)
            == (later.upstream, later.pulls, &later.namespace)
            && earlier.selects_like(&later);
        Self {
            disabled: earlier.disabled || later.disabled || !agree,
            overrides: earlier.overrides && later.overrides,
            deletes: earlier.deletes && later.deletes,
            ..later
        }
    }

    fn strictest(self) -> Self {
        Self { disabled: true, ..self }
    }
}
