//! Ordering of a repository's images by age, and selection of the latest ones.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use super::PlacedImage;
use super::versions::highest_tag;
use crate::release::stated_type;
use crate::{Digest, Timestamp};

impl PlacedImage {
    /// Orders from old to new, identically at all sites. Copies without a time of their own share one, so ties are
    /// broken by the numbers in the tags.
    #[must_use]
    pub fn cmp_age(&self, other: &Self) -> Ordering {
        let by_time = self.first_pushed.cmp(&other.first_pushed);
        by_time.then_with(|| (highest_tag(&self.tags), self.digest).cmp(&(highest_tag(&other.tags), other.digest)))
    }
}

/// The positions of the `count` latest releases of each kind among the selected images, with their parts.
///
/// Stored rules were written for counts of manifests, over all or by stated type. What those choose stays chosen: they
/// can pick another index for a shared platform, or a sound part of a refused release.
pub(crate) fn latest(
    images: &[PlacedImage],
    selected: impl IntoIterator<Item = usize>,
    count: u32,
    time: impl Fn(&PlacedImage) -> Timestamp,
) -> Vec<usize> {
    let selected = Vec::from_iter(selected);
    let (mut kinds, mut types) = (BTreeMap::<_, Vec<usize>>::new(), BTreeMap::<_, Vec<usize>>::new());
    for at in &selected {
        kinds.entry(&images[*at].release.kind).or_default().push(*at);
        types.entry(stated_type(&images[*at].types)).or_default().push(*at);
    }
    let mut chosen = BTreeSet::new();
    if kinds.len() > 1 || images.iter().any(|it| it.release.part_of != it.indexes) {
        for of_kind in kinds.into_values() {
            chosen.extend(one_count(images, of_kind, count, &time, |it| &it.release.part_of));
        }
    }
    let over_all = (types.len() > 1).then_some(selected);
    for manifests in types.into_values().chain(over_all) {
        chosen.extend(one_count(images, manifests, count, &time, |it| &it.indexes));
    }
    Vec::from_iter(chosen)
}

/// The `count` latest of the selected images, and the `count` latest of those that may be pulled. See [`counted`].
pub(crate) fn one_count(
    images: &[PlacedImage],
    mut selected: Vec<usize>,
    count: u32,
    time: impl Fn(&PlacedImage) -> Timestamp,
    indexes: fn(&PlacedImage) -> &Vec<Digest>,
) -> Vec<usize> {
    let mut chosen = counted(images, selected.clone(), count, &time, indexes);
    if chosen.iter().any(|at| images[*at].is_refused) {
        let (mut refused, mut passing) = (BTreeSet::new(), BTreeSet::new());
        for image in selected.iter().map(|at| &images[*at]) {
            if image.is_refused { &mut refused } else { &mut passing }.insert(image.digest);
        }
        // A sound platform of a refused index is no release of its own.
        let is_part_of =
            |at: &usize, of: &BTreeSet<Digest>| indexes(&images[*at]).iter().any(|index| of.contains(index));
        selected.retain(|at| !images[*at].is_refused && (!is_part_of(at, &refused) || is_part_of(at, &passing)));
        chosen.extend(counted(images, selected, count, &time, indexes));
    }
    chosen
}

/// Returns the positions of the `count` images among `selected` with the latest `time`.
///
/// A child of a selected index is not counted, and is chosen with its index. A child that is later than the last
/// counted image is also chosen, together with one of its indexes. Without one, it would be counted the next time.
fn counted(
    images: &[PlacedImage],
    mut selected: Vec<usize>,
    count: u32,
    time: impl Fn(&PlacedImage) -> Timestamp,
    indexes: fn(&PlacedImage) -> &Vec<Digest>,
) -> Vec<usize> {
    selected.sort_unstable_by(|a, b| {
        let (a, b) = (&images[*a], &images[*b]);
        time(b).cmp(&time(a)).then_with(|| b.cmp_age(a))
    });
    let in_order = || selected.iter().map(|at| &images[*at]);
    let is_part_of = |image: &PlacedImage, of: &BTreeSet<Digest>| indexes(image).iter().any(|index| of.contains(index));
    let all: BTreeSet<Digest> = in_order().map(|image| image.digest).collect();
    let (mut chosen, mut children, mut free) = (BTreeSet::new(), Vec::new(), count);
    for image in in_order() {
        if free == 0 {
            break;
        }
        chosen.insert(image.digest);
        if is_part_of(image, &all) {
            children.push(image);
        } else {
            free -= 1;
        }
    }
    for child in children {
        if !is_part_of(child, &chosen) {
            chosen.extend(indexes(child).iter().find(|index| all.contains(*index)));
        }
    }
    selected.retain(|at| chosen.contains(&images[*at].digest) || is_part_of(&images[*at], &chosen));
    selected
}
