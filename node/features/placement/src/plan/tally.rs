//! The totals of a plan, added up batch by batch. Of earlier batches only a number for each part of the current project
//! is kept, so that a shared layer counts once.

use std::collections::{BTreeSet, HashMap};

use api_types::placement::PlannedSite;

use crate::ledger::{HeldParts, PartId, PartLedger};

/// A set of small numbers.
#[derive(Clone, Debug, Default)]
pub(super) struct BitSet(Vec<u64>);

impl BitSet {
    /// Returns whether the number is new.
    pub(super) fn insert(&mut self, number: usize) -> bool {
        let is_new = !self.contains(number);
        self.0.resize(self.0.len().max(number / 64 + 1), 0);
        self.0[number / 64] |= 1 << (number % 64);
        is_new
    }

    pub(super) fn contains(&self, number: usize) -> bool {
        self.0.get(number / 64).is_some_and(|word| word >> (number % 64) & 1 == 1)
    }
}

/// The reason why an image is in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Demand {
    /// A policy of the plan wants it.
    Planned,
    /// Another policy wants it, so its layers are not pruned.
    Kept,
    /// The sites prune its repository, and no policy wants it there. Such images follow all others of their project.
    Unwanted,
}

/// An image with the platforms of one rule.
#[derive(Clone, Debug)]
pub(super) struct ImageForm {
    pub(super) parts: Vec<PartId>,
    /// Positions among the sites.
    pub(super) sites: BitSet,
    pub(super) demand: Demand,
}

/// Images of one project, each with all its forms.
#[derive(Clone, Debug, Default)]
pub(super) struct Batch {
    pub(super) ledger: PartLedger,
    pub(super) images: Vec<Vec<ImageForm>>,
}

impl Batch {
    /// The parts that a site is asked about.
    pub(super) fn question(&self, site: usize) -> Vec<PartId> {
        let forms =
            self.images.iter().flatten().filter(|form| form.demand != Demand::Kept && form.sites.contains(site));
        self.ledger.union(forms.map(|form| &form.parts))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Amount {
    pub(super) images: u64,
    pub(super) bytes: u64,
}

impl Amount {
    fn add(&mut self, is_counted: bool, bytes: u64) {
        *self = Self { images: self.images + u64::from(is_counted), bytes: self.bytes.saturating_add(bytes) };
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct SiteTally {
    /// Whether it is unknown what the site holds. It is then asked no more.
    pub(super) is_unknown: bool,
    pub(super) prunes: bool,
    pub(super) depends_on_pulls: bool,
    wanted: Amount,
    missing: Amount,
    pruned: Amount,
    /// The parts whose bytes were added, and those that any policy wants.
    counted: BitSet,
    kept: BitSet,
}

impl SiteTally {
    /// The figures, if the site gets or drops anything.
    pub(super) fn planned(&self) -> Option<PlannedSite> {
        let missing = Some(self.missing).filter(|_| !self.is_unknown);
        let pruned = Some(self.pruned).filter(|_| !(self.is_unknown && self.prunes));
        (self.prunes || self.wanted.images > 0).then(|| PlannedSite {
            images: self.wanted.images,
            bytes: self.wanted.bytes,
            missing_images: missing.map(|it| it.images),
            missing_bytes: missing.map(|it| it.bytes),
            pruned_images: pruned.map(|it| it.images),
            pruned_bytes: pruned.map(|it| it.bytes),
            depends_on_pulls: self.depends_on_pulls,
            ..PlannedSite::default()
        })
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    pub(super) total: Amount,
    pub(super) sites: Vec<SiteTally>,
    /// The numbers of the project's parts, by the start of their digests.
    numbers: HashMap<[u8; 12], u32>,
    /// Those of the current batch, by their ids.
    of_batch: Vec<usize>,
    counted: BitSet,
}

/// The parts of those forms that are `chosen`; `None` if there is no such form.
fn parts_of(forms: &[ImageForm], chosen: impl Fn(&ImageForm) -> bool) -> Option<BTreeSet<PartId>> {
    let mut forms = forms.iter().filter(|form| chosen(form)).peekable();
    forms.peek().is_some().then(|| forms.flat_map(|form| form.parts.iter().copied()).collect())
}

impl Tally {
    /// Adds a batch to the total. [`Self::add_at`] follows for each site.
    pub(super) fn add(&mut self, Batch { ledger, images }: &Batch) {
        self.of_batch.clear();
        for digest in ledger.digests() {
            let next = u32::try_from(self.numbers.len()).unwrap_or(u32::MAX);
            let key = digest.hash().first_chunk().copied().unwrap_or_default();
            self.of_batch.push(*self.numbers.entry(key).or_insert(next) as usize);
        }
        for parts in images.iter().filter_map(|forms| parts_of(forms, |form| form.demand == Demand::Planned)) {
            let new = parts.into_iter().filter(|id| self.counted.insert(self.of_batch[*id as usize]));
            self.total.add(true, ledger.bytes(new));
        }
    }

    /// Adds a batch to the figures of a site, which holds these of its parts.
    pub(super) fn add_at(&mut self, at: usize, Batch { ledger, images }: &Batch, held: &HeldParts) {
        let (site, number) = (&mut self.sites[at], |id: &PartId| self.of_batch[*id as usize]);
        for forms in images {
            let [planned, kept, unwanted] = [Demand::Planned, Demand::Kept, Demand::Unwanted]
                .map(|demand| parts_of(forms, |form| form.demand == demand && form.sites.contains(at)));
            for id in planned.iter().chain(&kept).flatten() {
                site.kept.insert(number(id));
            }
            if let Some(mut parts) = planned {
                let is_missing = !parts.is_subset(held);
                parts.retain(|id| site.counted.insert(number(id)));
                site.missing.add(is_missing, ledger.bytes(parts.difference(held).copied()));
                site.wanted.add(true, ledger.bytes(parts));
            }
            if let Some(mut parts) = unwanted {
                parts.retain(|id| ledger.is_large_blob(*id) && held.contains(id) && !site.kept.contains(number(id)));
                let new = parts.iter().copied().filter(|id| site.counted.insert(number(id)));
                site.pruned.add(!parts.is_empty(), ledger.bytes(new));
            }
        }
    }

    /// Forgets the parts. Sites answer for one project at a time, so a layer counts once in each.
    pub(super) fn end_project(&mut self) {
        (self.numbers, self.counted) = Default::default();
        self.sites.iter_mut().for_each(|site| (site.counted, site.kept) = Default::default());
    }
}

#[cfg(test)]
mod tests {
    use content::ImagePart;
    use protocol::Digest;
    use protocol::record::ScopeId;

    use super::*;

    const SIZE: u64 = 1 << 24;

    #[test]
    fn totals_do_not_depend_on_the_batch_size() {
        // Each letter is a layer, and the site holds the capitals.
        let (planned, unwanted) = (Demand::Planned, Demand::Unwanted);
        let wanted = [("Ab", planned), ("Abc", planned), ("A", planned), ("D", Demand::Kept)];
        let images = [wanted, [("AE", unwanted), ("EF", unwanted), ("AD", unwanted), ("g", unwanted)]].concat();
        for size in 1..=images.len() {
            let mut tally = Tally { sites: vec![SiteTally::default(); 2], ..Tally::default() };
            for some in images.chunks(size) {
                let (mut batch, mut held) = (Batch::default(), HeldParts::new());
                for (layers, demand) in some {
                    let parts = layers.bytes().map(|letter| {
                        let digest = Digest::sha256(&[letter]);
                        let part = ImagePart {
                            digest,
                            size: SIZE,
                            is_manifest: false,
                            is_accessory: false,
                            role: content::PartRole::Runtime,
                            is_here: true,
                            needed: None,
                        };
                        let id = batch.ledger.number(ScopeId([0; 32]), part);
                        held.extend(letter.is_ascii_uppercase().then_some(id));
                        id
                    });
                    batch.images.push(vec![ImageForm {
                        parts: parts.collect(),
                        sites: BitSet(vec![1]),
                        demand: *demand,
                    }]);
                }
                tally.add(&batch);
                (0..2).for_each(|site| tally.add_at(site, &batch, &held));
            }
            let SiteTally { wanted, missing, pruned, .. } = tally.sites[0];
            let amounts = [tally.total, wanted, missing, pruned].map(|it| (it.images, it.bytes / SIZE));
            assert_eq!((amounts, tally.sites[1].planned()), ([(3, 3), (3, 3), (2, 2), (2, 2)], None), "{size}");
        }
    }
}
