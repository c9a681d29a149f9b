//! The cache index as repositories and images, for listings, and the items to remove with a deleted image.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};

use super::{CacheIndex, Rack, Whose};

/// The entries visited for a list or a size before the index's lock is released to pulls.
const STEPS: usize = 4096;

/// The indexed data of a repository's image, available without reading it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// Its manifest.
    pub digest: Digest,
    /// Bytes of the manifest.
    pub size: u64,
    /// The time it was cached.
    pub since: Timestamp,
    /// The time of its last use.
    pub used: Timestamp,
    /// The number of uses.
    pub uses: u32,
    /// Its subject.
    pub subject: Option<Digest>,
    /// The tags last known to point to it.
    pub tags: Vec<Tag>,
    /// Whether it is top-level: it has no subject, and has a tag or is not part of a cached index.
    pub is_listed: bool,
}

/// Whether a tag is a referrers tag, `sha256-…`.
fn is_of_referrers(tag: &Tag) -> bool {
    let parts = tag.as_str().split_once('-');
    parts.is_some_and(|(algorithm, hex)| {
        matches!(algorithm, "sha256" | "sha512") && hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

impl Rack {
    /// Returns a repository's item if it is an image. Adds the number of entries visited to `steps`.
    fn image(&self, repository: &RepositoryName, digest: &Digest, steps: &mut usize) -> Option<Image> {
        *steps += 1;
        let item = self.items.get(digest).filter(|item| item.repositories.contains(repository))?;
        let (lists, tags): (Vec<Tag>, Vec<Tag>) = self.tags_of(repository, digest).cloned().partition(is_of_referrers);
        *steps += lists.len() + tags.len();
        if tags.is_empty() && (item.parts.is_empty() || !lists.is_empty()) {
            return None;
        }
        let mut naming = self.named_by.of(*digest).inspect(|_| *steps += 1);
        let is_listed =
            item.subject.is_none() && (!tags.is_empty() || !naming.any(|(by, _)| self.is_in(repository, by)));
        let (size, since, used, uses, subject) = (item.size, item.since, item.used, item.uses, item.subject);
        Some(Image { digest: *digest, size, since, used, uses, subject, tags, is_listed })
    }

    /// Returns the items to remove with a manifest: its referrers, and the parts that no other manifest of the
    /// repository references.
    fn belongings(&self, repository: &RepositoryName, root: &Digest) -> BTreeSet<Digest> {
        // For each part, how many manifests of the repository name it and stay.
        let (mut doomed, mut staying) = (BTreeSet::new(), BTreeMap::new());
        let mut waiting = vec![*root];
        while let Some(digest) = waiting.pop() {
            let Some(item) = self.items.get(&digest).filter(|_| self.is_in(repository, &digest)) else { continue };
            if !doomed.insert(digest) {
                continue;
            }
            waiting.extend(self.referrers.of(digest).map(|(referrer, ())| *referrer));
            let parts = item.parts.iter().map(|(part, _)| *part).filter(|part| self.is_in(repository, part));
            for part in parts.collect::<BTreeSet<_>>() {
                let naming = || self.named_by.of(part).filter(|(by, _)| self.is_in(repository, by)).count();
                let left: &mut usize = staying.entry(part).or_insert_with(naming);
                *left -= 1;
                waiting.extend((*left == 0).then_some(part));
            }
        }
        doomed
    }
}

impl CacheIndex {
    /// Some images of a repository, by digest, and the digest after which there may be more.
    pub(crate) fn images(
        &self,
        (project, repository): Whose<'_>,
        after: Option<Digest>,
    ) -> (Vec<Image>, Option<Digest>) {
        let (mut images, mut steps) = (Vec::new(), 0);
        let Some(rack) = self.0.get(&project) else { return (images, None) };
        let rest = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        for digest in rack.by_repository.get(repository).into_iter().flat_map(|listed| listed.range(rest)) {
            images.extend(rack.image(repository, digest, &mut steps));
            if steps >= STEPS {
                return (images, Some(*digest));
            }
        }
        (images, None)
    }

    /// The image of a repository that a reference names.
    pub(crate) fn image(&self, (project, repository): Whose<'_>, reference: &Reference) -> Option<Image> {
        let rack = self.0.get(&project)?;
        let digest = match reference {
            Reference::Digest(digest) => digest,
            Reference::Tag(tag) if is_of_referrers(tag) => return None,
            Reference::Tag(tag) => rack.tags.get(&(repository.clone(), tag.clone()))?,
        };
        rack.image(repository, digest, &mut 0)
    }

    /// Sums the bytes of a manifest and its cached parts, following at most [`STEPS`] descriptors.
    pub(crate) fn total(&self, project: &ScopeId, digest: &Digest) -> u64 {
        let Some(rack) = self.0.get(project) else { return 0 };
        let (mut seen, mut waiting, mut total, mut left) = (BTreeSet::new(), vec![*digest], 0, STEPS);
        while let Some(digest) = waiting.pop() {
            if let Some(item) = rack.items.get(&digest).filter(|_| seen.insert(digest)) {
                total += item.size;
                waiting.extend(item.parts.iter().take(left).map(|(part, _)| *part));
                left = left.saturating_sub(item.parts.len());
            }
        }
        total
    }

    /// Returns at most `limit` manifests of a repository that reference a part.
    pub(crate) fn naming(&self, (project, repository): Whose<'_>, part: &Digest, limit: usize) -> Vec<Digest> {
        let Some(rack) = self.0.get(&project) else { return Vec::new() };
        let all = rack.named_by.of(*part).map(|(by, _)| *by);
        all.filter(|by| rack.is_in(repository, by)).take(limit).collect()
    }

    /// Returns a tag last known to point to a manifest.
    pub(crate) fn tag_of(&self, (project, repository): Whose<'_>, digest: &Digest) -> Option<Tag> {
        self.0.get(&project)?.tags_of(repository, digest).next().cloned()
    }

    /// Returns a project's repositories that have cached content.
    pub(crate) fn repositories(&self, project: &ScopeId) -> BTreeSet<RepositoryName> {
        let rack = self.0.get(project);
        rack.into_iter().flat_map(|rack| rack.by_repository.keys().cloned()).collect()
    }

    /// Whether a repository has any manifest or blob.
    pub(crate) fn has_repository(&self, (project, repository): Whose<'_>) -> bool {
        self.0.get(&project).is_some_and(|rack| rack.by_repository.contains_key(repository))
    }

    /// Returns the items to remove with an image, the image last. Without an image, returns the whole repository.
    pub(crate) fn going(&self, (project, repository): Whose<'_>, image: Option<&Digest>) -> Vec<Digest> {
        let Some(rack) = self.0.get(&project) else { return Vec::new() };
        let Some(image) = image else {
            return rack.by_repository.get(repository).into_iter().flatten().copied().collect();
        };
        let mut going = rack.belongings(repository, image);
        let root = going.take(image);
        going.into_iter().chain(root).collect()
    }

    /// Removes an item from a repository, with the tags that pointed to it.
    pub(crate) fn left(&mut self, (project, repository): Whose<'_>, digest: &Digest) {
        let Some(rack) = self.0.get_mut(&project) else { return };
        for tag in rack.tags_of(repository, digest).cloned().collect::<Vec<_>>() {
            let name = (repository.clone(), tag);
            rack.tags.remove(&name);
            rack.histories.remove(&name);
            rack.tagged.remove(*digest, name);
        }
        rack.unlist(repository, digest);
        let Some(item) = rack.items.get_mut(digest) else { return };
        item.repositories.remove(repository);
        if item.repositories.is_empty() {
            self.gone(&project, digest);
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    const HUB: ScopeId = ScopeId([1; 32]);

    fn blob(n: u8) -> Digest {
        Digest::sha256(&[n])
    }

    fn app() -> RepositoryName {
        "hub/library/app".parse().unwrap()
    }

    /// Two images with a layer in common, an index of the second, and a signature of the first.
    fn index() -> CacheIndex {
        let (mut index, at) = (CacheIndex::default(), Timestamp);
        for part in [1, 2, 3, 4] {
            index.blob((HUB, &app()), blob(part), 100, at(1));
        }
        index.manifest((HUB, &app()), (blob(11), 10), &[(blob(1), 100), (blob(2), 100)], None, at(2)).unwrap();
        index.manifest((HUB, &app()), (blob(12), 10), &[(blob(2), 100), (blob(3), 100)], None, at(3)).unwrap();
        index.manifest((HUB, &app()), (blob(13), 10), &[(blob(12), 10)], None, at(4)).unwrap();
        index.manifest((HUB, &app()), (blob(14), 10), &[(blob(4), 100)], Some(blob(11)), at(5)).unwrap();
        index.manifest((HUB, &app()), (blob(15), 10), &[(blob(14), 10)], None, at(6)).unwrap();
        index.tag((HUB, &app()), &"v1".parse().unwrap(), blob(11));
        index.tag((HUB, &app()), &"latest".parse().unwrap(), blob(13));
        index.tag((HUB, &app()), &format!("sha256-{}", blob(11).hex()).parse().unwrap(), blob(15));
        index
    }

    #[test]
    fn images_are_listed_as_those_that_were_pushed() {
        let (mut images, _) = index().images((HUB, &app()), None);
        images.sort_by_key(|image| std::cmp::Reverse(image.since));
        let listed: Vec<_> = images.iter().filter(|image| image.is_listed).collect();
        let told: Vec<_> = listed
            .iter()
            .map(|image| (image.digest, index().total(&HUB, &image.digest), image.tags[0].as_str()))
            .collect();
        assert_eq!(told, [(blob(13), 220, "latest"), (blob(11), 210, "v1")]);
        assert_eq!(images.len(), 4, "the child and the signature are there, the list of signatures is none");
        assert_eq!(index().repositories(&HUB), [app()].into());
    }

    #[test]
    fn one_image_is_found_as_the_list_has_it() {
        let (index, list) = (index(), format!("sha256-{}", blob(11).hex()));
        let find = |reference: &str| index.image((HUB, &app()), &reference.parse().unwrap());
        for image in index.images((HUB, &app()), None).0 {
            assert!(image.tags.iter().all(|tag| find(tag.as_str()).as_ref() == Some(&image)));
            assert_eq!(find(&image.digest.to_string()), Some(image));
        }
        assert_eq!([find(&list), find(&blob(15).to_string()), find(&blob(1).to_string())], [None, None, None]);
    }

    #[test]
    fn a_list_and_a_size_look_at_a_bounded_number_of_entries_at_once() {
        let (mut shelf, at, of) = (CacheIndex::default(), Timestamp(1), |n: usize| Digest::sha256(&n.to_be_bytes()));
        let parts: Vec<_> = (0..2 * STEPS).map(|n| (of(n), 1)).collect();
        parts.iter().for_each(|(part, _)| shelf.blob((HUB, &app()), *part, 1, at));
        shelf.manifest((HUB, &app()), (blob(1), 0), &parts, None, at).unwrap();
        for index in 2..=200 {
            shelf.manifest((HUB, &app()), (blob(index), 0), &[(blob(1), 0)], None, at).unwrap();
        }
        // Each visited layer adds one byte.
        assert_eq!(shelf.total(&HUB, &blob(2)), STEPS as u64 - 1);
        let (mut found, mut after, mut turns) = (Vec::new(), None, 0);
        while turns == 0 || after.is_some() {
            let (images, next) = shelf.images((HUB, &app()), after);
            found.extend(images);
            (after, turns) = (next, turns + 1);
        }
        assert_eq!((turns, found.len(), found.iter().filter(|image| image.is_listed).count()), (3, 200, 199));
    }

    impl CacheIndex {
        fn take_out(&mut self, repository: &RepositoryName, image: Option<&Digest>) -> BTreeSet<Digest> {
            let going = self.going((HUB, repository), image);
            assert!(image.is_none() || going.is_empty() || going.last() == image);
            going.iter().for_each(|digest| self.left((HUB, repository), digest));
            going.into_iter().collect()
        }
    }

    #[test]
    fn with_an_image_goes_what_no_other_needs() {
        let mut index = index();
        assert_eq!(index.take_out(&app(), Some(&blob(11))), [blob(11), blob(1), blob(14), blob(4)].into());
        assert_eq!(index.bytes(&HUB), 230);
        assert_eq!(index.tag_of((HUB, &app()), &blob(11)), None);
        assert_eq!(index.take_out(&app(), Some(&blob(13))), [blob(13), blob(12), blob(2), blob(3)].into());
        assert_eq!(index.take_out(&app(), Some(&blob(13))), BTreeSet::new());
        assert_eq!(index.take_out(&app(), None), [blob(15)].into());
        assert_eq!(index, CacheIndex::default());
    }

    #[test]
    fn what_another_repository_has_too_stays_there() {
        let (mut index, other) = (index(), "hub/library/other".parse().unwrap());
        index.blob((HUB, &other), blob(1), 100, Timestamp(9));
        index.take_out(&app(), Some(&blob(11)));
        assert_eq!(index.repositories(&HUB).len(), 2);
        assert_eq!(index.take_out(&other, None), [blob(1)].into());
    }
}
