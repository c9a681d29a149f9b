//! Ordering of a repository's images by age, and selection of the latest ones.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::PlacedImage;
use super::versions::highest_tag;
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

/// The `count` latest of the selected images, and the `count` latest of those that may be pulled. See [`counted`].
pub(crate) fn latest(
    images: &[PlacedImage],
    mut selected: Vec<usize>,
    count: u32,
    time: impl Fn(&PlacedImage) -> Timestamp,
) -> Vec<usize> {
    let mut chosen = counted(images, selected.clone(), count, &time);
    if chosen.iter().any(|at| images[*at].is_refused) {
        let (mut refused, mut passing) = (BTreeSet::new(), BTreeSet::new());
        for image in selected.iter().map(|at| &images[*at]) {
            if image.is_refused { &mut refused } else { &mut passing }.insert(image.digest);
        }
        // A sound platform of a refused index is no release of its own.
        let is_part_of = |at: &usize, of: &BTreeSet<Digest>| images[*at].indexes.iter().any(|index| of.contains(index));
        selected.retain(|at| !images[*at].is_refused && (!is_part_of(at, &refused) || is_part_of(at, &passing)));
        chosen.extend(counted(images, selected, count, &time));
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
) -> Vec<usize> {
    selected.sort_unstable_by(|a, b| {
        let (a, b) = (&images[*a], &images[*b]);
        time(b).cmp(&time(a)).then_with(|| b.cmp_age(a))
    });
    let in_order = || selected.iter().map(|at| &images[*at]);
    let is_part_of = |image: &PlacedImage, of: &BTreeSet<Digest>| image.indexes.iter().any(|index| of.contains(index));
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
            chosen.extend(child.indexes.iter().find(|index| all.contains(*index)));
        }
    }
    selected.retain(|at| chosen.contains(&images[*at].digest) || is_part_of(&images[*at], &chosen));
    selected
}
