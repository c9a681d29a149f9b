//! The placement of one project: its rules, joined with the sites that may hold it.

use std::collections::{BTreeMap, BTreeSet};

use super::rank::{RankedSite, holders};
use super::{CopyRank, ImageMismatch, PlacedImage, PlacedSite, PlacementRule};
use crate::Timestamp;
use crate::identity::NodeKey;

/// The regions in which the bytes of a repository may be.
#[derive(Clone, Debug, Default)]
pub struct Residency<'a>(Vec<&'a PlacementRule>);

impl<'a> Residency<'a> {
    /// Returns the residency of a repository, named without its project, under the rules of that project and of the
    /// mesh.
    #[must_use]
    pub fn of(project: &str, path: &str, rules: impl IntoIterator<Item = &'a PlacementRule>) -> Self {
        let applies = |rule: &&PlacementRule| {
            !rule.policy().allowed_regions.is_empty() && rule.covers_project(project) && rule.covers_repository(path)
        };
        Self(rules.into_iter().filter(applies).collect())
    }

    /// Returns a rule that keeps the bytes out of a region, or `None` if they are allowed there.
    #[must_use]
    pub fn forbidding(&self, region: &str) -> Option<&'a PlacementRule> {
        self.0.iter().copied().find(|rule| !rule.policy().allowed_regions.contains(region))
    }

    /// The regions that all rules allow; `None`: any.
    #[must_use]
    pub fn regions(&self) -> Option<BTreeSet<String>> {
        self.0.iter().map(|rule| rule.policy().allowed_regions.clone()).reduce(|all, more| &all & &more)
    }
}

/// The assignment of an image to a site by a rule. If the rule [depends on pulls](PlacementRule::depends_on_pulls),
/// that site makes the final decision.
#[derive(Clone, Copy, Debug)]
pub struct Assignment<'a> {
    /// The index of the image among those that were given.
    pub image: usize,
    /// The site.
    pub site: &'a PlacedSite,
    /// The rule.
    pub rule: &'a PlacementRule,
    /// With `min_copies`: the rank of the site.
    pub rank: Option<CopyRank>,
}

/// The decision of one rule for one image at one site.
#[derive(Clone, Copy, Debug)]
pub enum PlacementDecision<'a> {
    /// The image belongs there; with `min_copies`, by this rank.
    Wanted(Option<CopyRank>),
    /// The rule is disabled or unreadable.
    Inactive,
    /// The rule is about other repositories.
    OtherRepository,
    /// The rule does not select the image.
    OtherImage(ImageMismatch),
    /// The grant of the site does not include the project.
    MayNotHold,
    /// The rule does not select the site.
    OtherSite,
    /// This rule keeps the repository out of the site's region.
    RegionForbidden(&'a PlacementRule),
    /// Enough sites of its region rank before it.
    RankedOut(CopyRank),
}

/// A rule with the sites that it selects, by region.
#[derive(Debug)]
struct Targets<'a> {
    rule: &'a PlacementRule,
    regions: BTreeMap<&'a str, Vec<RankedSite<'a>>>,
}

/// The placement of one project. All methods take the images of one repository, named without its project.
#[derive(Debug)]
pub struct ProjectPlacement<'a> {
    project: &'a str,
    sites: Vec<RankedSite<'a>>,
    targets: Vec<Targets<'a>>,
}

impl<'a> ProjectPlacement<'a> {
    /// `rules` are those of the project and of the whole mesh; `sites` those that may hold the project.
    #[must_use]
    pub fn new(
        project: &'a str,
        rules: impl IntoIterator<Item = &'a PlacementRule>,
        sites: impl IntoIterator<Item = &'a PlacedSite>,
    ) -> Self {
        let sites: Vec<_> = sites.into_iter().map(RankedSite::new).collect();
        let targets = rules.into_iter().filter(|rule| rule.covers_project(project)).map(|rule| {
            let mut regions = BTreeMap::<_, Vec<_>>::new();
            for one in sites.iter().filter(|one| rule.selects_site(one.site)) {
                regions.entry(one.site.region()).or_default().push(*one);
            }
            Targets { rule, regions }
        });
        Self { project, targets: targets.collect(), sites }
    }

    /// The rules that are about a repository, inactive ones included.
    pub fn rules_of(&self, path: &str) -> impl Iterator<Item = &'a PlacementRule> {
        self.targets.iter().map(|targets| targets.rule).filter(move |rule| rule.covers_repository(path))
    }

    /// Returns the regions in which a repository's bytes are allowed.
    #[must_use]
    pub fn residency(&self, path: &str) -> Residency<'a> {
        Residency::of(self.project, path, self.targets.iter().map(|targets| targets.rule))
    }

    /// The rule that lets a site drop the images of a repository that are not wanted there: one with `prune` that
    /// selects the site. There is none while a rule of the repository is disabled or unreadable, since pausing a policy
    /// must not cost its copies.
    #[must_use]
    pub fn pruning_at(&self, site: &NodeKey, path: &str) -> Option<&'a PlacementRule> {
        let site = self.site(site)?.site;
        let pruning = self.rules_of(path).find(|rule| rule.policy().prune && rule.selects_site(site));
        pruning.filter(|_| self.rules_of(path).all(PlacementRule::is_active))
    }

    /// Returns the assignments of one site. An image has one for each rule that wants it.
    #[must_use]
    pub fn at_site(&self, site: &NodeKey, path: &str, images: &[PlacedImage], now: Timestamp) -> Vec<Assignment<'a>> {
        let mut found = Vec::new();
        self.decide(site, path, images, now, |rule, image, decision, site| {
            if let (PlacementDecision::Wanted(rank), Some(site)) = (decision, site) {
                found.push(Assignment { image, site, rule, rank });
            }
        });
        found
    }

    /// Returns each rule's decision for the image with this index at one site.
    #[must_use]
    pub fn explain(
        &self,
        site: &NodeKey,
        path: &str,
        images: &[PlacedImage],
        image: usize,
        now: Timestamp,
    ) -> Vec<(&'a PlacementRule, PlacementDecision<'a>)> {
        let mut found = Vec::new();
        self.decide(site, path, images, now, |rule, at, decision, _| {
            if at == image || at == Self::ALL_IMAGES {
                found.push((rule, decision));
            }
        });
        found
    }

    /// Calls `each` with the assignments of all sites.
    pub fn everywhere(&self, path: &str, images: &[PlacedImage], now: Timestamp, mut each: impl FnMut(Assignment<'a>)) {
        let residency = self.residency(path);
        for Targets { rule, regions } in &self.targets {
            if !rule.is_active() || !rule.covers_repository(path) {
                continue;
            }
            let allowed: Vec<_> = regions.iter().filter(|(name, _)| residency.forbidding(name).is_none()).collect();
            let evaluated = images.iter().enumerate().zip(rule.mismatches(images, now));
            for ((image, PlacedImage { digest, .. }), _) in evaluated.filter(|(_, mismatch)| mismatch.is_none()) {
                for (_, region) in &allowed {
                    match rule.policy().min_copies as usize {
                        0 => region.iter().for_each(|one| each(Assignment { image, site: one.site, rule, rank: None })),
                        copies => holders(region, digest, copies)
                            .into_iter()
                            .for_each(|(site, rank)| each(Assignment { image, site, rule, rank: Some(rank) })),
                    }
                }
            }
        }
    }

    /// The index with which `decide` reports a decision that applies to all images.
    const ALL_IMAGES: usize = usize::MAX;

    fn site(&self, key: &NodeKey) -> Option<&RankedSite<'a>> {
        self.sites.iter().find(|one| one.site.key == *key)
    }

    fn decide(
        &self,
        site: &NodeKey,
        path: &str,
        images: &[PlacedImage],
        now: Timestamp,
        mut tell: impl FnMut(&'a PlacementRule, usize, PlacementDecision<'a>, Option<&'a PlacedSite>),
    ) {
        let here = self.site(site);
        let forbidding = here.and_then(|here| self.residency(path).forbidding(here.site.region()));
        for Targets { rule, regions } in &self.targets {
            let selected = match (here, forbidding) {
                _ if !rule.covers_repository(path) => Err(PlacementDecision::OtherRepository),
                (None, _) => Err(PlacementDecision::MayNotHold),
                (_, Some(forbidding)) => Err(PlacementDecision::RegionForbidden(forbidding)),
                _ if !rule.is_active() => Err(PlacementDecision::Inactive),
                (Some(here), None) if rule.selects_site(here.site) => Ok(here),
                (Some(_), None) => Err(PlacementDecision::OtherSite),
            };
            let here = match selected {
                Ok(here) => here,
                Err(decision) => {
                    tell(rule, Self::ALL_IMAGES, decision, None);
                    continue;
                }
            };
            let region = regions.get(here.site.region()).map_or(&[][..], Vec::as_slice);
            let copies = rule.policy().min_copies as usize;
            for ((at, image), mismatch) in images.iter().enumerate().zip(rule.mismatches(images, now)) {
                let decision = match mismatch {
                    Some(mismatch) => PlacementDecision::OtherImage(mismatch),
                    None if copies == 0 => PlacementDecision::Wanted(None),
                    None => match here.rank_in(region, &image.digest) {
                        rank if rank.holds(copies) => PlacementDecision::Wanted(Some(rank)),
                        rank => PlacementDecision::RankedOut(rank),
                    },
                };
                tell(rule, at, decision, Some(here.site));
            }
        }
    }
}
