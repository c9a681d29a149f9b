//! Record values for replication policies. [`crate::placement`] evaluates them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// The trigger for a site to fetch the images that a policy assigns to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PlacementMode {
    /// As soon as it learns of them.
    #[default]
    Eager,
    /// After a pull there: the site then completes the image and keeps it.
    OnPull,
    /// At the times of the schedule.
    Scheduled,
}

/// A policy that assigns images to sites and controls their transfer. Its id is its key. In the mesh-wide scope it
/// applies to all projects. An empty set or a zero is no restriction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementPolicy {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Free text.
    pub description: String,
    /// Whether it moves and prunes nothing. Its `allowed_regions` still hold.
    pub disabled: bool,
    /// For a policy of the whole mesh: patterns of projects.
    pub projects: BTreeSet<String>,
    /// Patterns of repositories, without the project.
    pub repositories: BTreeSet<String>,
    /// Patterns of tags.
    pub tags: BTreeSet<String>,
    /// Patterns of tags that do not count.
    pub except_tags: BTreeSet<String>,
    /// A range of semantic versions in which the tag must lie.
    pub versions: String,
    /// Whether images without a tag are selected too.
    pub untagged: bool,
    /// Names of labels, all of which the image must have.
    pub labels: BTreeSet<String>,
    /// Patterns of the media type of the manifest, or of its artifact type.
    pub media_types: BTreeSet<String>,
    /// The platforms of an index that are fetched, as `OS/ARCHITECTURE[/VARIANT]`.
    pub platforms: BTreeSet<String>,
    /// The greatest age of the push, in seconds.
    pub pushed_within: u64,
    /// The greatest age of the last pull at the site, in seconds.
    pub pulled_within: u64,
    /// The number of selected images to place per repository, the last pushed first.
    pub newest: u32,
    /// Selectors, one of which a site must meet: a name, or `LABEL=VALUE` joined by `&`, with `!=` for a negation.
    pub sites: BTreeSet<String>,
    /// The number of selected sites in each region that hold an image.
    pub min_copies: u32,
    /// The only regions in which the bytes of its repositories may be.
    pub allowed_regions: BTreeSet<String>,
    /// The trigger for fetching images.
    pub mode: PlacementMode,
    /// For the mode `scheduled`: a cron expression.
    pub schedule: String,
    /// The times in which bytes may move, such as `Mon-Fri 22:00-06:00`.
    pub windows: BTreeSet<String>,
    /// The time zone of the windows and the schedule.
    pub time_zone: String,
    /// Policies with a greater number are served first.
    pub priority: i32,
    /// Most bytes per second that a site fetches for it.
    pub rate: u64,
    /// Most bytes that a site fetches for it in a calendar month.
    pub monthly_bytes: u64,
    /// Whether its sites drop the images of its repositories that no policy wants there.
    pub prune: bool,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
    /// Whether it has a rule that this version can't read. No version sets it in a record.
    pub unreadable: bool,
    /// Whether it was created as one of Harbor's preheat policies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preheat: bool,
}

layout!(PlacementPolicy {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => description, level 2, optional;
    4 => disabled, level 2, critical;
    5 => projects, level 2, critical;
    6 => repositories, level 2, critical;
    7 => tags, level 2, critical;
    8 => except_tags, level 2, critical;
    9 => versions, level 2, critical;
    10 => untagged, level 2, critical;
    11 => labels, level 2, critical;
    12 => media_types, level 2, critical;
    13 => platforms, level 2, critical;
    14 => pushed_within, level 2, critical;
    15 => pulled_within, level 2, critical;
    16 => newest, level 2, critical;
    17 => sites, level 2, critical;
    18 => min_copies, level 2, critical;
    19 => allowed_regions, level 2, critical;
    20 => mode, level 2, critical;
    21 => schedule, level 2, critical;
    22 => windows, level 2, critical;
    23 => time_zone, level 2, critical;
    24 => priority, level 2, optional;
    25 => rate, level 2, critical;
    26 => monthly_bytes, level 2, critical;
    27 => prune, level 2, optional;
    28 => created, level 2, optional;
    29 => updated, level 2, optional;
    30 => unreadable, level 2, critical;
    31 => preheat, level 2, optional;
});

/// The union of two sets of patterns, where an empty set matches everything.
fn wider(earlier: &BTreeSet<String>, later: &BTreeSet<String>) -> BTreeSet<String> {
    if earlier.is_empty() || later.is_empty() { BTreeSet::new() } else { earlier | later }
}

/// The lower of two limits, where zero is no limit.
fn lower(earlier: u64, later: u64) -> u64 {
    [earlier, later].into_iter().filter(|limit| *limit > 0).min().unwrap_or(0)
}

impl KindValue for PlacementPolicy {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    /// The later version with the residency and the limits of both. Nothing is pruned until the conflict is settled.
    fn stricter(earlier: Self, mut later: Self) -> Self {
        if !earlier.allowed_regions.is_empty() {
            later.projects = wider(&earlier.projects, &later.projects);
            later.repositories = wider(&earlier.repositories, &later.repositories);
            let common = &earlier.allowed_regions & &later.allowed_regions;
            if !common.is_empty() {
                later.allowed_regions = common;
            } else if later.allowed_regions.is_empty() {
                later.allowed_regions = earlier.allowed_regions;
            }
        }
        Self {
            rate: lower(earlier.rate, later.rate),
            monthly_bytes: lower(earlier.monthly_bytes, later.monthly_bytes),
            prune: false,
            unreadable: earlier.unreadable || later.unreadable,
            ..later
        }
    }

    /// It moves nothing, and nothing in its repositories is pruned.
    fn strictest(self) -> Self {
        Self { unreadable: true, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_concurrent_edit_does_not_lift_residency_or_a_budget() {
        let set = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<BTreeSet<_>>();
        let strict = PlacementPolicy {
            repositories: set(&["a"]),
            allowed_regions: set(&["eu"]),
            monthly_bytes: 5,
            ..PlacementPolicy::default()
        };
        let lax = PlacementPolicy { repositories: set(&["b"]), prune: true, ..PlacementPolicy::default() };
        for (earlier, later) in [(strict.clone(), lax.clone()), (lax, strict)] {
            let settled = PlacementPolicy::stricter(earlier, later);
            assert!(settled.repositories.contains("a") && settled.allowed_regions == set(&["eu"]));
            assert!(settled.monthly_bytes == 5 && !settled.prune);
        }
    }
}
