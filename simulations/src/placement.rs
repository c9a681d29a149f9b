//! The product's placement over a large estate, while sites join, leave and move to other regions.

use std::collections::BTreeSet;
use std::fmt;

use protocol::identity::NodeKey;
use protocol::placement::{PlacedImage, PlacedSite, PlacementRule, PolicySyntaxError, ProjectPlacement};
use protocol::record::governed::PlacementPolicy;
use protocol::{Digest, Timestamp};

use crate::Rng;

const NOW: Timestamp = Timestamp(1_000_000);
const REGIONS: usize = 10;
const POLICIES_EACH: usize = 5;
const IMAGES_EACH: usize = 20;

/// The size of an estate. A project has five policies, and a repository twenty images.
#[derive(Clone, Copy, Debug)]
pub struct EstateSize {
    /// Sites, in ten regions.
    pub sites: usize,
    /// Projects.
    pub projects: usize,
    /// Repositories of each project.
    pub repositories: usize,
}

impl EstateSize {
    /// 1,000 sites, 100 policies and 10,000 images.
    pub const FULL: Self = Self { sites: 1000, projects: 20, repositories: 25 };
}

/// A project: its name, its rules, and its repositories with their images.
type Project = (String, Vec<PlacementRule>, Vec<(String, Vec<PlacedImage>)>);

/// An image at a site.
type ImageCopy = (NodeKey, Digest);

/// Sites, policies and images.
#[derive(Debug)]
pub struct Estate {
    sites: Vec<PlacedSite>,
    projects: Vec<Project>,
    rng: Rng,
}

/// The counters of a churn run.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChurnCounts {
    /// Plans of single sites that were compared with the plan of the whole mesh.
    pub compared: usize,
    /// Those that differed.
    pub disagreed: usize,
    /// Copies that sites gained because another site joined, or lost because another left.
    pub needless_moves: usize,
    /// Bytes that moved when sites joined.
    pub moved_bytes: u64,
    /// The least that gives these sites an even share: the mean of what the other sites of their regions hold.
    pub least_bytes: u64,
}

impl ChurnCounts {
    /// Whether all agreed, and at most 1.2 times the least moved.
    #[must_use]
    pub const fn is_good(&self) -> bool {
        self.disagreed == 0 && self.needless_moves == 0 && self.moved_bytes * 5 <= self.least_bytes * 6
    }
}

impl fmt::Display for ChurnCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { compared, disagreed, needless_moves, moved_bytes, least_bytes } = self;
        writeln!(f, "plans of sites that differ from the mesh's: {disagreed} of {compared}")?;
        writeln!(f, "copies moved at sites that did not change: {needless_moves}")?;
        write!(f, "bytes moved by joins: {} % of the least (bar 120 %)", moved_bytes * 100 / least_bytes.max(&1))
    }
}

/// Between 4 MiB and 1 GiB, from a part of the digest that ranks do not read.
fn size_of(digest: &Digest) -> u64 {
    digest.hash().last().map_or(0, |byte| u64::from(*byte) + 1) << 22
}

fn policy(number: usize) -> PlacementPolicy {
    let set = |word: String| BTreeSet::from([word]);
    let mut policy = PlacementPolicy { min_copies: 2, ..PlacementPolicy::default() };
    match number % POLICIES_EACH {
        0 => policy.tags = set("v*".into()),
        1 => (policy.versions, policy.min_copies) = (">=1.10 <2".into(), 3),
        2 => (policy.repositories, policy.newest, policy.min_copies) = (set("app-1".into()), 1, 0),
        3 => (policy.sites, policy.min_copies) = (set(format!("region=r{}", number % REGIONS)), 4),
        _ => (policy.repositories, policy.allowed_regions) = (set("app-2*".into()), set("r1".into())),
    }
    policy
}

impl Estate {
    /// A seeded estate.
    ///
    /// # Errors
    /// [`PolicySyntaxError`] if one of its policies is malformed.
    pub fn new(size: EstateSize, seed: u64) -> Result<Self, PolicySyntaxError> {
        let mut estate = Self { sites: Vec::new(), projects: Vec::new(), rng: Rng::from_seed(seed) };
        (0..size.sites).for_each(|number| estate.join(number % REGIONS));
        for project in 0..size.projects {
            let rules = (0..POLICIES_EACH).map(|at| PlacementRule::parse(&policy(project * POLICIES_EACH + at)));
            let mut image = |at: usize| PlacedImage {
                digest: Digest::sha256(&estate.rng.next_u64().to_le_bytes()),
                tags: vec![format!("v1.{at}.0")],
                labels: Vec::new(),
                types: Vec::new(),
                pushed: Timestamp(at as u64),
                first_pushed: Timestamp(at as u64),
                indexes: Vec::new(),
                release: protocol::release::ReleaseRole::default(),
                is_refused: false,
            };
            let repositories =
                (0..size.repositories).map(|at| (format!("app-{at}"), (0..IMAGES_EACH).map(&mut image).collect()));
            let project = (format!("project-{project}"), rules.collect::<Result<_, _>>()?, repositories.collect());
            estate.projects.push(project);
        }
        Ok(estate)
    }

    fn join(&mut self, region: usize) {
        let mut key = NodeKey([0; 32]);
        self.rng.fill(&mut key.0);
        let labels = [("region".to_owned(), format!("r{region}"))].into();
        self.sites.push(PlacedSite {
            key,
            name: format!("site-{}", self.rng.next_u64()),
            labels: std::sync::Arc::new(labels),
            absent: false,
            ranks_last: false,
        });
    }

    /// Returns the plan that this site computes for itself from the parsed policies alone.
    #[must_use]
    pub fn plan_of(&self, site: usize) -> BTreeSet<Digest> {
        let mut wanted = BTreeSet::new();
        for (name, rules, repositories) in &self.projects {
            let placement = ProjectPlacement::new(name, rules, &self.sites);
            for (path, images) in repositories {
                let assignments = placement.at_site(&self.sites[site].key, path, images, NOW);
                wanted.extend(assignments.iter().map(|one| images[one.image].digest));
            }
        }
        wanted
    }

    fn plan_of_mesh(&self) -> BTreeSet<ImageCopy> {
        let mut wanted = Vec::new();
        for (name, rules, repositories) in &self.projects {
            let placement = ProjectPlacement::new(name, rules, &self.sites);
            for (path, images) in repositories {
                placement.everywhere(path, images, NOW, |one| wanted.push((one.site.key, images[one.image].digest)));
            }
        }
        wanted.into_iter().collect()
    }

    /// Lets sites join, leave and change their region in turns. In the end `compared` sites compute their own plans, each
    /// with the roster and the policies in another order.
    pub fn churn(&mut self, rounds: usize, compared: usize) -> ChurnCounts {
        let (mut counts, mut before) = (ChurnCounts { compared, ..ChurnCounts::default() }, self.plan_of_mesh());
        for round in 0..rounds {
            let region = self.rng.index(REGIONS);
            let (is_join, is_leave) = (round % 4 < 2, round % 4 == 2);
            let changed = if is_join { self.sites.len() } else { self.rng.index(self.sites.len()) };
            if is_join {
                self.join(region);
            }
            std::sync::Arc::make_mut(&mut self.sites[changed].labels).insert("region".into(), format!("r{region}"));
            let site = if is_leave { self.sites.swap_remove(changed) } else { self.sites[changed].clone() };
            let after = self.plan_of_mesh();
            if is_join {
                let is_neighbour = |other: &&PlacedSite| other.region() == site.region() && other.key != site.key;
                let neighbours: BTreeSet<_> = self.sites.iter().filter(is_neighbour).map(|other| other.key).collect();
                let held = after.iter().filter(|(key, _)| neighbours.contains(key)).map(|(_, image)| size_of(image));
                counts.least_bytes += held.sum::<u64>() / neighbours.len().max(1) as u64;
                counts.moved_bytes += after.difference(&before).map(|(_, image)| size_of(image)).sum::<u64>();
                counts.needless_moves += after.difference(&before).filter(|(key, _)| *key != site.key).count();
            } else if is_leave {
                counts.needless_moves += before.difference(&after).filter(|(key, _)| *key != site.key).count();
            }
            before = after;
        }
        let keys: Vec<_> = self.sites.iter().map(|site| site.key).take(compared).collect();
        for key in keys {
            self.rng.shuffle(&mut self.sites);
            self.projects.iter_mut().for_each(|(_, rules, _)| self.rng.shuffle(rules));
            let own = self.sites.iter().position(|site| site.key == key).map(|site| self.plan_of(site));
            let of_mesh = before.iter().filter(|(site, _)| *site == key).map(|(_, image)| *image).collect();
            counts.disagreed += usize::from(own != Some(of_mesh));
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sites_agree_and_a_join_moves_only_its_share() {
        let mut estate = Estate::new(EstateSize { sites: 100, projects: 2, repositories: 25 }, 1).unwrap();
        let counts = estate.churn(8, 20);
        assert!(
            counts.is_good() && counts.moved_bytes * 5 >= counts.least_bytes * 4 && counts.moved_bytes > 0,
            "{counts}"
        );
    }
}
