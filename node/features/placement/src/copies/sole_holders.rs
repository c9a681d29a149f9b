//! Counts the images that only one site or only one region has, which is what its loss would cost. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::copies::SoleHolder;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use site::roster::SiteRoster;

use super::survey::PartHolders;
use crate::walk::ListedImage;

/// The most sites that are listed, and the most regions.
const MAX_LISTED: usize = 20;

/// The most images that are named for each.
const MAX_NAMED: usize = 5;

pub(super) struct SoleHolders {
    sites: BTreeMap<NodeKey, SoleHolder>,
    /// `None` in a mesh with fewer than two regions.
    regions: Option<BTreeMap<Arc<str>, SoleHolder>>,
}

pub(super) fn region_of(roster: &SiteRoster, site: &NodeKey) -> Option<Arc<str>> {
    roster.place(site).map(|place| place.region).filter(|region| !region.is_empty())
}

/// The one region that these sites are in. A site without the label may be in that region too.
pub(super) fn sole_region(roster: &SiteRoster, sites: &[NodeKey]) -> Option<Arc<str>> {
    let mut named = BTreeSet::from_iter(sites.iter().filter_map(|site| region_of(roster, site)));
    named.pop_first().filter(|_| named.is_empty())
}

fn count(holder: &mut SoleHolder, image: &ListedImage) {
    holder.images += 1;
    if holder.examples.len() < MAX_NAMED {
        holder.examples.push(image.name.clone());
    }
}

fn listed(all: impl Iterator<Item = (String, SoleHolder)>) -> Vec<SoleHolder> {
    let mut all = Vec::from_iter(all.map(|(name, holder)| SoleHolder { name, ..holder }));
    all.sort_by_cached_key(|holder| (Reverse(holder.images), holder.name.clone()));
    all.truncate(MAX_LISTED);
    all
}

impl SoleHolders {
    pub(super) fn new(roster: &SiteRoster) -> Self {
        let regions = BTreeSet::from_iter(roster.keys().iter().filter_map(|site| region_of(roster, site)));
        Self { sites: BTreeMap::new(), regions: (regions.len() > 1).then(BTreeMap::new) }
    }

    pub(super) const fn counts_regions(&self) -> bool {
        self.regions.is_some()
    }

    pub(super) fn add(&mut self, roster: &SiteRoster, image: &ListedImage, holders: &PartHolders) {
        // An image with a part that no answering site has is counted as missing, and is at none of them.
        if image.parts.iter().any(|part| holders.get(&part.digest).is_some_and(Vec::is_empty)) {
            return;
        }
        let mut sites = BTreeSet::new();
        let mut regions = BTreeSet::new();
        for of_part in image.parts.iter().filter_map(|part| holders.get(&part.digest)) {
            if let [site] = of_part[..] {
                sites.insert(site);
            }
            regions.extend(sole_region(roster, of_part));
        }
        sites.into_iter().for_each(|site| count(self.sites.entry(site).or_default(), image));
        if let Some(all) = &mut self.regions {
            regions.into_iter().for_each(|region| count(all.entry(region).or_default(), image));
        }
    }

    /// The sites, and the regions.
    pub(super) fn finish(self, name_of: impl Fn(&NodeKey) -> String) -> (Vec<SoleHolder>, Vec<SoleHolder>) {
        let regions = self.regions.into_iter().flatten().map(|(region, holder)| (region.to_string(), holder));
        (listed(self.sites.into_iter().map(|(site, holder)| (name_of(&site), holder))), listed(regions))
    }
}
