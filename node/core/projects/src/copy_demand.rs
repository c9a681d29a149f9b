//! The copies that a project demands of each image, and whether some sites meet that. Pure.

use std::collections::BTreeSet;
use std::fmt;

use protocol::record::value::ProjectSettings;

/// The numbers of sites and of regions that must store an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyDemand {
    /// At least `regions`.
    pub sites: usize,
    /// 1 demands nothing. Above that, a site without the label `region` is in none, since it may be in any.
    pub regions: usize,
}

impl CopyDemand {
    /// The demand of a project.
    #[must_use]
    pub fn of(settings: &ProjectSettings) -> Self {
        Self { sites: crate::push_copies(settings), regions: crate::push_regions(settings) }
    }

    /// The demand that is left when sites in these regions, one for each entry, store an image.
    #[must_use]
    pub fn left_by<'a>(self, holders: impl IntoIterator<Item = &'a str>) -> Self {
        let holders = Vec::from_iter(holders);
        let named = BTreeSet::from_iter(holders.iter().filter(|region| !region.is_empty()));
        let regions = if self.regions > 1 { self.regions.saturating_sub(named.len()) } else { 0 };
        Self { sites: self.sites.saturating_sub(holders.len()).max(regions), regions }
    }

    /// The number of further sites that it takes at least.
    #[must_use]
    pub fn shortfall<'a>(self, holders: impl IntoIterator<Item = &'a str>) -> usize {
        self.left_by(holders).sites
    }
}

impl fmt::Display for CopyDemand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} sites", self.sites)?;
        if self.regions > 1 { write!(f, " in {} regions", self.regions) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_site_of_a_region_and_one_without_a_region_count_only_as_sites() {
        for (sites, regions, holders, shortfall) in [
            (2, 1, ["", ""], 0),
            (2, 2, ["eu", "us"], 0),
            (2, 2, ["eu", "eu"], 1),
            (2, 2, ["eu", ""], 1),
            (2, 2, ["", ""], 2),
            (3, 2, ["eu", "eu"], 1),
            (4, 2, ["eu", "us"], 2),
        ] {
            assert_eq!(CopyDemand { sites, regions }.shortfall(holders), shortfall, "{sites}, {regions}, {holders:?}");
        }
    }
}
