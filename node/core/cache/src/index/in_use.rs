//! The images in use, as pins of the index.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Digest;
use protocol::record::ScopeId;

use super::{CacheIndex, Rack, Whose};

impl Rack {
    /// The parts of images, and of their signatures, without which a gate would refuse them.
    pub(super) fn with_signatures(&self, images: Vec<Digest>) -> BTreeSet<Digest> {
        let mut parts = self.with_parts(images);
        let attached = self
            .tags
            .iter()
            .filter_map(|((_, tag), digest)| parts.contains(&crate::signatures::subject_of(tag)?).then_some(*digest));
        let referrers = parts.iter().flat_map(|part| self.referrers.of(*part)).map(|(referrer, ())| *referrer);
        let signatures = self.with_parts(attached.chain(referrers).collect());
        parts.extend(signatures);
        parts
    }
}

impl CacheIndex {
    /// Replaces the images in use. Returns whether any is new.
    pub(crate) fn set_in_use(&mut self, images: BTreeMap<ScopeId, BTreeSet<Digest>>) -> bool {
        self.0
            .iter_mut()
            .filter(|(project, _)| !images.contains_key(*project))
            .for_each(|(_, rack)| rack.in_use.clear());
        let mut has_new = false;
        for (project, images) in images {
            let rack = self.0.entry(project).or_default();
            has_new |= !images.is_subset(&rack.in_use);
            rack.in_use = images;
        }
        has_new
    }

    /// Adds an image in use. Returns whether it is new.
    pub(crate) fn add_in_use(&mut self, project: ScopeId, image: Digest) -> bool {
        self.0.entry(project).or_default().in_use.insert(image)
    }

    /// Releases the images of a project that is no cache any more.
    pub(crate) fn end_use(&mut self, project: &ScopeId) {
        self.0.entry(*project).and_modify(|rack| rack.in_use.clear());
    }

    /// Whether a repository has an item.
    pub(crate) fn lists(&self, (project, repository): Whose<'_>, digest: &Digest) -> bool {
        self.0.get(&project).is_some_and(|rack| rack.is_in(repository, digest))
    }
}

#[cfg(test)]
mod tests {
    use protocol::{RepositoryName, Timestamp};

    use super::*;

    #[test]
    fn an_image_in_use_keeps_its_signatures_of_every_form() {
        let (hub, name) = (ScopeId([1; 32]), "hub/app".parse::<RepositoryName>().unwrap());
        let (mut index, of) = (CacheIndex::default(), |n: u8| Digest::sha256(&[n]));
        for (n, subject) in [(1, None), (2, Some(of(1))), (3, None), (4, None), (5, None)] {
            index.blob((hub, &name), of(n + 10), 1, Timestamp(0));
            index.manifest((hub, &name), (of(n), 1), &[(of(n + 10), 1)], subject, Timestamp(0)).unwrap();
        }
        for (n, suffix) in [(3, ".sig"), (4, "")] {
            index.tag((hub, &name), &format!("sha256-{}{suffix}", of(1).hex()).parse().unwrap(), of(n));
        }
        assert!(index.add_in_use(hub, of(1)));
        let evicted: BTreeSet<_> = index.over(&hub, 0, |_, _| false).into_iter().map(|it| it.digest).collect();
        assert_eq!(evicted, BTreeSet::from([of(5), of(15)]));
    }
}
