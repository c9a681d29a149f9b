//! Copies of images: how many the mesh has, and which ones only a departing site has.

use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use crate::JsonSchema;
use crate::fingerprint::Fingerprint;
use crate::overview::ProblemSeverity;
use crate::overview::rules::Finding;

/// The images of the mesh by their number of copies. An image has as many copies as its rarest manifest or blob.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyCounts {
    /// The time when the count began, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub counted: Timestamp,
    /// The sites of the mesh at that time.
    pub sites: u64,
    /// Images with a part that no site has. Every site that may hold them has answered.
    pub no_copy: u64,
    /// Images with a part that no answering site has. A site in `offline` may have it.
    pub unknown: u64,
    /// Images with a part that only one site is known to have.
    pub one_copy: u64,
    pub several_copies: u64,
    /// Images that were left out: residency keeps them from this site, or they are beyond a limit.
    pub uncounted: u64,
    /// The first images of `no_copy`.
    pub no_copy_images: Vec<String>,
    /// The first images of `unknown`.
    pub unknown_images: Vec<String>,
    /// The first images of `one_copy`.
    pub one_copy_images: Vec<String>,
    /// The sites that did not answer.
    pub offline: Vec<String>,
    /// The sites that have the only known copy of a part of some images. The first 20, those with the most images first.
    #[serde(default)]
    pub only_at_sites: Vec<SoleHolder>,
    /// The same for regions, if the mesh has several.
    #[serde(default)]
    pub only_in_regions: Vec<SoleHolder>,
}

/// A site or a region, with the images that its loss would cost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SoleHolder {
    pub name: String,
    pub images: u64,
    /// The first five of them.
    pub examples: Vec<String>,
}

/// Images that have too few copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyFinding {
    /// The number of images, and the parts they lack.
    pub summary: String,
    /// The first of them.
    pub examples: String,
    pub finding: Finding,
}

impl CopyCounts {
    /// The findings that `status`, `doctor` and the list of problems share, the most serious first.
    pub fn findings(&self) -> Vec<CopyFinding> {
        let offline = self.offline.len() as u64;
        let wait = format!("bring {} back online", first_of(&self.offline[..self.offline.len().min(5)], offline));
        let rows = [
            (
                (self.no_copy, &self.no_copy_images, "no copy at any site"),
                (ProblemSeverity::Error, "such an image is listed, but can't be pulled whole"),
                "push it again, or delete it",
            ),
            (
                (self.unknown, &self.unknown_images, "no copy at any site that is online"),
                (
                    ProblemSeverity::Warning,
                    "such an image can't be pulled now, and is lost unless an offline site has it",
                ),
                wait.as_str(),
            ),
            (
                // A site on its own has nowhere to put a second copy.
                (if self.sites > 1 { self.one_copy } else { 0 }, &self.one_copy_images, "only one known copy"),
                (ProblemSeverity::Notice, "such an image is lost if the disk of its site fails"),
                "a second authority copies it by itself, if it has room. Otherwise: portolan replication policy create NAME --to SITE",
            ),
        ];
        let rows = rows.into_iter().filter(|((count, ..), ..)| *count > 0);
        rows.map(|((count, names, lack), (severity, effect), fix)| CopyFinding {
            summary: format!("{count} {} {lack}", if count == 1 { "image has" } else { "images have" }),
            examples: first_of(&names[..names.len().min(5)], count),
            finding: Finding { severity, effect, fix: fix.into() },
        })
        .collect()
    }
}

/// Some names out of `total`, and the number of the others.
pub fn first_of(names: &[String], total: u64) -> String {
    match total.saturating_sub(names.len() as u64) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

/// The site whose last copies are looked for. These are also the parameters of the job `hand-over`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LastCopiesReq {
    /// A site to remove. Default: this site, which is about to leave.
    pub site: Option<String>,
}

/// The images that the mesh would lose with a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LastCopies {
    pub site: String,
    /// The site that has checked. Start the job `hand-over` there.
    pub checked_by: String,
    /// Whether the site answered. If not, `images` has all that no other site has, and the site may have pushes that
    /// nobody has heard of.
    pub reachable: bool,
    pub total: u64,
    /// The size of the parts that no other site has.
    pub bytes: u64,
    /// The first 100.
    pub images: Vec<LastCopy>,
    /// Other sites that did not answer. Their copies do not count.
    pub offline: Vec<String>,
    /// The reason why the site can go only by force; null if it can go.
    pub refusal: Option<String>,
    /// The reason why the site that has checked can't remove it, even by force.
    #[serde(default)]
    pub obstacle: Option<String>,
    /// The settings and pending tags that depend on the site, a sentence each. They do not stop its departure.
    #[serde(default)]
    pub dependents: Vec<String>,
    /// Whether to run the job `hand-over` even without last copies: it has other sites read theirs, and keeps up `push_copies`.
    #[serde(default)]
    pub verifies_copies: bool,
    /// The public key of the site's node.
    #[serde(default)]
    pub node: String,
    #[serde(default)]
    pub fingerprint: Option<Fingerprint>,
}

/// An image with a part that only the departing site has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LastCopy {
    /// `REPOSITORY:TAG`, or `REPOSITORY@DIGEST` if it has no tag.
    pub image: String,
    #[schemars(with = "String")]
    pub digest: Digest,
    /// The size of the parts that no other site has.
    pub bytes: u64,
    /// The reason why it could not be checked or handed over.
    pub problem: Option<String>,
}

/// The result of the job `hand-over`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOverReport {
    /// The images that are now whole at another site.
    pub handed_over: u64,
    /// The sites that took them.
    pub receivers: Vec<String>,
    /// The outcome of a new check afterwards.
    pub remaining: LastCopies,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_few_copies_are_findings_except_one_copy_at_a_lone_site() {
        let names = |count: usize| Vec::from_iter((0..count).map(|n| format!("shop/till:{n}")));
        let counts = CopyCounts {
            sites: 3,
            no_copy: 1,
            no_copy_images: names(1),
            unknown: 2,
            unknown_images: names(2),
            one_copy: 30,
            one_copy_images: names(20),
            offline: vec!["van".into()],
            ..CopyCounts::default()
        };
        let found = counts.findings();
        let summaries = Vec::from_iter(found.iter().map(|one| one.summary.as_str()));
        let expected = [
            "1 image has no copy at any site",
            "2 images have no copy at any site that is online",
            "30 images have only one known copy",
        ];
        assert_eq!(summaries, expected);
        assert_eq!(found[1].finding.fix, "bring van back online");
        assert!(found[2].examples.ends_with("shop/till:4 and 25 more"), "{found:?}");
        assert_eq!(CopyCounts { sites: 1, ..counts }.findings().len(), 2);
    }
}
