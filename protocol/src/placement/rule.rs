//! A parsed policy, and the images that it selects.

use std::collections::BTreeSet;

use super::sites::SiteTerms;
use super::versions::VersionRange;
use super::{PlacedSite, latest};
use crate::pattern::matches;
use crate::record::governed::{PlacementMode, PlacementPolicy};
use crate::release::ReleaseRole;
use crate::{Digest, Timestamp};

/// An image of a repository, as the records describe it. Untagged platform manifests, referrers and cosign's attachments
/// are not images: they go where their image goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedImage {
    /// Its digest.
    pub digest: Digest,
    /// Its live tags.
    pub tags: Vec<String>,
    /// The names of its labels.
    pub labels: Vec<String>,
    /// The media type of its manifest, and its artifact type.
    pub types: Vec<String>,
    /// The time it was last pushed, tagged or copied into this repository, according to its records.
    pub pushed: Timestamp,
    /// The time that gives its age: `pushed`, or for a copy the earlier time that came with it.
    pub first_pushed: Timestamp,
    /// The indexes that name it, directly or through another index.
    pub indexes: Vec<Digest>,
    /// Its place among the releases, from [`crate::release::group`].
    pub release: ReleaseRole,
    /// Whether a gate or a block refuses it. It then takes no place from an image that may be pulled.
    pub is_refused: bool,
}

/// The filter that an image does not pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageMismatch {
    /// It has no tag.
    Untagged,
    /// None of its tags matches the patterns and the version range.
    Tags,
    /// It lacks a label.
    Labels,
    /// It is of another type.
    MediaType,
    /// It was pushed too long ago.
    TooOld,
    /// Enough newer images are selected.
    NotNewest,
}

/// A part of a policy that can't be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicySyntaxError {
    /// The range of versions.
    #[error("versions must be a range such as \">=1.2 <2\", \"1.x\" or \"^1.2 || ^2\", not {0:?}")]
    Versions(String),
    /// A selector of sites.
    #[error("sites must be names or labels, such as hq, region=north or \"region=north&tier!=test\", not {0:?}")]
    Sites(String),
}

/// A policy with its ranges and selectors parsed.
#[derive(Clone, Debug)]
pub struct PlacementRule {
    policy: PlacementPolicy,
    versions: Option<VersionRange>,
    sites: Vec<SiteTerms>,
}

/// An empty set of patterns matches everything.
fn meets(patterns: &BTreeSet<String>, text: &str) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| matches(pattern, text))
}

/// An age of zero seconds is no limit.
const fn is_within(seconds: u64, then: Timestamp, now: Timestamp) -> bool {
    seconds == 0 || now.since(then).as_secs() <= seconds
}

impl PlacementRule {
    /// Parses a policy that a user entered.
    pub fn parse(policy: &PlacementPolicy) -> Result<Self, PolicySyntaxError> {
        let versions = Some(&policy.versions).filter(|range| !range.is_empty());
        let versions =
            versions.map(|range| VersionRange::parse(range).ok_or_else(|| PolicySyntaxError::Versions(range.clone())));
        let sites =
            policy.sites.iter().map(|one| SiteTerms::parse(one).ok_or_else(|| PolicySyntaxError::Sites(one.clone())));
        Ok(Self { policy: policy.clone(), versions: versions.transpose()?, sites: sites.collect::<Result<_, _>>()? })
    }

    /// Parses the policy of a record. One that can't be parsed is `unreadable`.
    #[must_use]
    pub fn of_record(policy: &PlacementPolicy) -> Self {
        Self::parse(policy).unwrap_or_else(|_| Self {
            policy: PlacementPolicy { unreadable: true, ..policy.clone() },
            versions: None,
            sites: Vec::new(),
        })
    }

    /// The policy.
    #[must_use]
    pub const fn policy(&self) -> &PlacementPolicy {
        &self.policy
    }

    /// Whether it places images.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        !self.policy.disabled && !self.policy.unreadable
    }

    /// Whether its patterns of projects include this one. The scope of its record is the caller's to check.
    #[must_use]
    pub fn covers_project(&self, project: &str) -> bool {
        meets(&self.policy.projects, project)
    }

    /// Whether it is about a repository, named without its project.
    #[must_use]
    pub fn covers_repository(&self, path: &str) -> bool {
        meets(&self.policy.repositories, path)
    }

    /// Whether its selectors include a site.
    #[must_use]
    pub fn selects_site(&self, site: &PlacedSite) -> bool {
        self.sites.is_empty() || self.sites.iter().any(|terms| terms.selects(site))
    }

    /// Whether it depends on the pulls at a site, which only that site knows.
    #[must_use]
    pub fn depends_on_pulls(&self) -> bool {
        self.policy.mode == PlacementMode::OnPull || self.policy.pulled_within > 0
    }

    /// Whether a site wants an image that is assigned to it, given the last pulls there of the image and of its
    /// repository.
    #[must_use]
    pub fn suits_pulls(&self, of_image: Option<Timestamp>, of_repository: Option<Timestamp>, now: Timestamp) -> bool {
        let last = if self.policy.mode == PlacementMode::OnPull { of_image } else { of_repository };
        !self.depends_on_pulls() || last.is_some_and(|last| is_within(self.policy.pulled_within, last, now))
    }

    /// For each image of one repository, the first filter that it does not pass; `None`: it is selected.
    #[must_use]
    pub fn mismatches(&self, images: &[PlacedImage], now: Timestamp) -> Vec<Option<ImageMismatch>> {
        let mut found: Vec<_> = images.iter().map(|image| self.mismatch(image, now)).collect();
        if self.policy.newest > 0 {
            let selected: Vec<usize> = (0..images.len()).filter(|at| found[*at].is_none()).collect();
            for at in &selected {
                found[*at] = Some(ImageMismatch::NotNewest);
            }
            for at in latest(images, selected, self.policy.newest, |image| image.first_pushed) {
                found[at] = None;
            }
        }
        found
    }

    fn mismatch(&self, image: &PlacedImage, now: Timestamp) -> Option<ImageMismatch> {
        let policy = &self.policy;
        let is_of_type = |pattern: &String| image.types.iter().any(|one| matches(pattern, one));
        if image.tags.is_empty() && !policy.untagged {
            Some(ImageMismatch::Untagged)
        } else if !image.tags.is_empty() && !image.tags.iter().any(|tag| self.counts(tag)) {
            Some(ImageMismatch::Tags)
        } else if !policy.labels.iter().all(|label| image.labels.contains(label)) {
            Some(ImageMismatch::Labels)
        } else if !policy.media_types.is_empty() && !policy.media_types.iter().any(is_of_type) {
            Some(ImageMismatch::MediaType)
        } else {
            (!is_within(policy.pushed_within, image.first_pushed, now)).then_some(ImageMismatch::TooOld)
        }
    }

    /// Whether a tag matches its patterns and its range of versions.
    #[must_use]
    pub fn counts(&self, tag: &str) -> bool {
        meets(&self.policy.tags, tag)
            && !self.policy.except_tags.iter().any(|pattern| matches(pattern, tag))
            && self.versions.as_ref().is_none_or(|range| range.contains(tag))
    }
}
