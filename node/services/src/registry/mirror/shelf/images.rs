//! What a cache holds as people look at it: repositories, and the images in them. And what goes with an image that somebody
//! deletes. No state of its own.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Tag, Timestamp};

use super::{Item, Rack, Shelf, Whose};

/// An image of a repository, as far as it is known without reading it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::registry) struct Image {
    /// Its manifest.
    pub(in crate::registry) digest: Digest,
    /// Bytes of the manifest.
    pub(in crate::registry) size: u64,
    /// Bytes of the manifest and of what is here of all it names.
    pub(in crate::registry) total: u64,
    /// When it came.
    pub(in crate::registry) since: Timestamp,
    /// When it was wanted last.
    pub(in crate::registry) used: Timestamp,
    /// How often.
    pub(in crate::registry) uses: u32,
    /// What it speaks about.
    pub(in crate::registry) subject: Option<Digest>,
    /// The tags that named it last.
    pub(in crate::registry) tags: Vec<Tag>,
    /// Whether it stands for itself: it speaks about no other, and has a tag or is part of no index here.
    pub(in crate::registry) is_listed: bool,
}

/// Under such a tag a list of what speaks about a manifest is kept: `sha256-…`.
fn is_of_referrers(tag: &Tag) -> bool {
    let parts = tag.as_str().split_once('-');
    parts.is_some_and(|(algorithm, hex)| {
        matches!(algorithm, "sha256" | "sha512") && hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

impl Rack {
    fn is_in(&self, repository: &RepositoryName, digest: &Digest) -> Option<&Item> {
        self.items.get(digest).filter(|item| item.repositories.contains(repository))
    }

    /// Bytes of all that belongs to a manifest and is here.
    fn total(&self, digest: &Digest) -> u64 {
        let (mut seen, mut waiting, mut total) = (BTreeSet::new(), vec![*digest], 0);
        while let Some(digest) = waiting.pop() {
            if let Some(item) = self.items.get(&digest).filter(|_| seen.insert(digest)) {
                total += item.size;
                waiting.extend(item.parts.iter().map(|(part, _)| *part));
            }
        }
        total
    }

    /// What goes with a manifest: what speaks about it, and what no other manifest of the repository names.
    fn belongings(&self, repository: &RepositoryName, root: &Digest) -> BTreeSet<Digest> {
        let mut doomed = BTreeSet::new();
        let mut waiting = vec![*root];
        while let Some(digest) = waiting.pop() {
            let Some(item) = self.is_in(repository, &digest) else { continue };
            if !doomed.insert(digest) {
                continue;
            }
            let speaking = self.items.iter().filter(|(_, item)| item.subject == Some(digest));
            waiting.extend(speaking.map(|(digest, _)| *digest));
            let is_wanted = |part: &Digest| {
                let mut by = self.named_by.get(part).into_iter().flatten();
                by.any(|by| !doomed.contains(by) && self.is_in(repository, by).is_some())
            };
            // A part that two of them name is looked at again with the second.
            waiting.extend(item.parts.iter().map(|(part, _)| *part).filter(|part| !is_wanted(part)));
        }
        doomed
    }
}

impl Shelf {
    /// The images of a repository, the one that came last first.
    pub(in super::super) fn images(&self, (project, repository): Whose<'_>) -> Vec<Image> {
        let Some(rack) = self.0.get(&project) else { return Vec::new() };
        let (mut tags, mut lists) = (BTreeMap::<_, Vec<Tag>>::new(), BTreeSet::new());
        for (tag, digest) in rack.tags_of(repository) {
            if is_of_referrers(tag) {
                lists.insert(*digest);
            } else {
                tags.entry(*digest).or_default().push(tag.clone());
            }
        }
        let all = rack
            .by_repository
            .get(repository)
            .into_iter()
            .flatten()
            .filter_map(|digest| rack.items.get_key_value(digest));
        let mut images: Vec<Image> = all
            .filter(|(digest, item)| tags.contains_key(digest) || !item.parts.is_empty() && !lists.contains(digest))
            .map(|(digest, item)| {
                let tags = tags.get(digest).cloned().unwrap_or_default();
                let is_part = rack
                    .named_by
                    .get(digest)
                    .is_some_and(|by| by.iter().any(|by| rack.is_in(repository, by).is_some()));
                Image {
                    digest: *digest,
                    size: item.size,
                    total: rack.total(digest),
                    since: item.since,
                    used: item.used,
                    uses: item.uses,
                    subject: item.subject,
                    is_listed: item.subject.is_none() && (!tags.is_empty() || !is_part),
                    tags,
                }
            })
            .collect();
        images.sort_unstable_by_key(|image| std::cmp::Reverse((image.since, image.digest)));
        images
    }

    /// The manifests of a repository that name something, at most `limit`.
    pub(in super::super) fn naming(
        &self,
        (project, repository): Whose<'_>,
        part: &Digest,
        limit: usize,
    ) -> Vec<Digest> {
        let Some(rack) = self.0.get(&project) else { return Vec::new() };
        let all = rack.named_by.get(part).into_iter().flatten();
        all.filter(|by| rack.is_in(repository, by).is_some()).take(limit).copied().collect()
    }

    /// A tag that named a manifest last.
    pub(in super::super) fn tag_of(&self, (project, repository): Whose<'_>, digest: &Digest) -> Option<Tag> {
        self.0.get(&project)?.tags_of(repository).find(|(_, named)| *named == digest).map(|(tag, _)| tag.clone())
    }

    /// The repositories a project's cache has something of.
    pub(in super::super) fn repositories(&self, project: &ScopeId) -> BTreeSet<RepositoryName> {
        let rack = self.0.get(project);
        rack.into_iter().flat_map(|rack| rack.by_repository.keys().cloned()).collect()
    }

    /// What is to go when an image of a repository does, the image last; without one, all of the repository.
    pub(in super::super) fn going(&self, (project, repository): Whose<'_>, image: Option<&Digest>) -> Vec<Digest> {
        let Some(rack) = self.0.get(&project) else { return Vec::new() };
        let Some(image) = image else {
            return rack.items.keys().filter(|digest| rack.is_in(repository, digest).is_some()).copied().collect();
        };
        let mut going = rack.belongings(repository, image);
        let root = going.take(image);
        going.into_iter().chain(root).collect()
    }

    /// A repository has something no more, nor the tags that named it.
    pub(in super::super) fn left(&mut self, (project, repository): Whose<'_>, digest: &Digest) {
        let Some(rack) = self.0.get_mut(&project) else { return };
        rack.tags.retain(|(of, _), named| of != repository || named != digest);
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
    fn shelf() -> Shelf {
        let (mut shelf, at) = (Shelf::default(), Timestamp);
        for part in [1, 2, 3, 4] {
            shelf.blob((HUB, &app()), blob(part), 100, at(1));
        }
        shelf.manifest((HUB, &app()), (blob(11), 10), &[(blob(1), 100), (blob(2), 100)], None, at(2));
        shelf.manifest((HUB, &app()), (blob(12), 10), &[(blob(2), 100), (blob(3), 100)], None, at(3));
        shelf.manifest((HUB, &app()), (blob(13), 10), &[(blob(12), 10)], None, at(4));
        shelf.manifest((HUB, &app()), (blob(14), 10), &[(blob(4), 100)], Some(blob(11)), at(5));
        shelf.manifest((HUB, &app()), (blob(15), 10), &[(blob(14), 10)], None, at(6));
        shelf.tag((HUB, &app()), &"v1".parse().unwrap(), blob(11));
        shelf.tag((HUB, &app()), &"latest".parse().unwrap(), blob(13));
        shelf.tag((HUB, &app()), &format!("sha256-{}", blob(11).hex()).parse().unwrap(), blob(15));
        shelf
    }

    #[test]
    fn images_are_listed_as_those_that_were_pushed() {
        let images = shelf().images((HUB, &app()));
        let listed: Vec<_> = images.iter().filter(|image| image.is_listed).collect();
        let told: Vec<_> = listed.iter().map(|image| (image.digest, image.total, image.tags[0].as_str())).collect();
        assert_eq!(told, [(blob(13), 220, "latest"), (blob(11), 210, "v1")]);
        assert_eq!(images.len(), 4, "the child and the signature are there, the list of signatures is none");
        assert_eq!(shelf().repositories(&HUB), [app()].into());
    }

    impl Shelf {
        fn take_out(&mut self, repository: &RepositoryName, image: Option<&Digest>) -> BTreeSet<Digest> {
            let going = self.going((HUB, repository), image);
            assert!(image.is_none() || going.is_empty() || going.last() == image);
            going.iter().for_each(|digest| self.left((HUB, repository), digest));
            going.into_iter().collect()
        }
    }

    #[test]
    fn with_an_image_goes_what_no_other_needs() {
        let mut shelf = shelf();
        assert_eq!(shelf.take_out(&app(), Some(&blob(11))), [blob(11), blob(1), blob(14), blob(4)].into());
        assert_eq!(shelf.bytes(&HUB), 230);
        assert!(shelf.images((HUB, &app())).iter().all(|image| !image.tags.contains(&"v1".parse().unwrap())));
        assert_eq!(shelf.take_out(&app(), Some(&blob(13))), [blob(13), blob(12), blob(2), blob(3)].into());
        assert_eq!(shelf.take_out(&app(), Some(&blob(13))), BTreeSet::new());
        assert_eq!(shelf.take_out(&app(), None), [blob(15)].into());
        assert_eq!(shelf, Shelf::default());
    }

    #[test]
    fn what_another_repository_has_too_stays_there() {
        let (mut shelf, other) = (shelf(), "hub/library/other".parse().unwrap());
        shelf.blob((HUB, &other), blob(1), 100, Timestamp(9));
        shelf.take_out(&app(), Some(&blob(11)));
        assert_eq!(shelf.repositories(&HUB).len(), 2);
        assert_eq!(shelf.take_out(&other, None), [blob(1)].into());
    }
}
