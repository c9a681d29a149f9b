//! Counts the copies of all images in the background, at authorities. State: the last count, in memory.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::copies::CopyCounts;
use base::workers::report;
use content::ArtifactError;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;

use super::sole_holders::SoleHolders;
use super::survey::{CopySurvey, PartHolders};
use crate::Placement;
use crate::walk::{ImageBatch, ImageWalk, RepositoryWalk};

/// The interval between checks for changes.
const LOOK: Duration = Duration::from_secs(5);

/// The pause after a count, per image. It bounds the average load and traffic, whatever the size of the registry.
const REST_PER_IMAGE: Duration = Duration::from_millis(100);

/// A count is repeated after this time without a change here, because other sites fetch and prune without a record.
const REFRESH: Duration = Duration::from_secs(300);

/// Most images for which sites are asked in one count.
const MAX_IMAGES: u64 = 100_000;

/// Most images that a count names of each kind.
const MAX_NAMED: usize = 20;

/// The inputs whose change triggers a new count.
#[derive(PartialEq, Eq)]
struct CountInputs {
    records: u64,
    local_blobs: u64,
    offline: BTreeSet<NodeKey>,
}

impl Placement {
    /// The last count; `None` before the first, and at a site that does not count.
    pub fn copy_counts(&self) -> Option<CopyCounts> {
        self.copies.counts.lock().clone()
    }

    /// Keeps the count current, as long as it is polled.
    pub async fn follow_copies(&self) {
        let mut last: Option<(CountInputs, Duration)> = None;
        self.clock.sleep(LOOK).await;
        loop {
            let is_counted = |inputs: &CountInputs| {
                last.as_ref().is_some_and(|(before, at)| before == inputs && self.clock.monotonic() < *at + REFRESH)
            };
            let Some(inputs) = self.count_inputs().await.filter(|inputs| !is_counted(inputs)) else {
                self.clock.sleep(LOOK).await;
                if let Some(member) = self.site.member() {
                    member.wait_for_activity().await;
                }
                continue;
            };
            let counts = self.count_copies(&inputs.offline).await;
            let counts = report("the copies of images can't be counted", counts);
            let rest = counts.as_ref().map_or(REFRESH, |counts| {
                REST_PER_IMAGE.saturating_mul(u32::try_from(total(counts).min(MAX_IMAGES)).unwrap_or(u32::MAX))
            });
            self.publish_counts(counts);
            last = Some((inputs, self.clock.monotonic()));
            self.clock.sleep(rest + LOOK).await;
        }
    }

    /// Returns `None` at a site that does not count: it is not an authority, or its mesh never had a second site.
    async fn count_inputs(&self) -> Option<CountInputs> {
        let (roster, member) = (self.site.records().present(), self.site.member()?);
        if !roster.administers(&roster.me()) || self.site.records().trust().nodes().count() < 2 {
            self.publish_counts(None);
            return None;
        }
        let picture = member.picture().await?;
        let lost = picture.sites.iter().filter(|site| site.is_lost && site.link.is_none());
        let offline = lost.map(|site| site.key).collect();
        Some(CountInputs { records: picture.records, local_blobs: self.store.meta().counts().ok()?.blobs, offline })
    }

    fn publish_counts(&self, counts: Option<CopyCounts>) {
        *self.copies.counts.lock() = counts;
    }

    async fn count_copies(&self, offline: &BTreeSet<NodeKey>) -> Result<CopyCounts, ArtifactError> {
        let (mut survey, mut repositories) = (CopySurvey::new(self, None).await, RepositoryWalk::new(self));
        self.copies.metered_answers.lock().expire(self.clock.monotonic());
        survey.offline.extend(offline);
        let sites = survey.roster.keys().len() as u64;
        let mut sole = SoleHolders::new(&survey.roster);
        let mut counts = CopyCounts { counted: self.clock.now(), sites, ..CopyCounts::default() };
        while let Some((project, name)) = repositories.next().await? {
            if total(&counts) >= MAX_IMAGES {
                let row = self.store.meta().repository(&name)?;
                counts.uncounted += row.map_or(0, |row| row.artifacts);
                continue;
            }
            let mut images = ImageWalk::open(self, project.scope, &name).await?;
            while let Some(batch) = images.next(self).await? {
                // Other sites deny having bytes that may not enter this region.
                if total(&counts) >= MAX_IMAGES || self.projects.check_region(&name).is_err() {
                    counts.uncounted += batch.images.len() as u64;
                } else {
                    let mut copies = survey.copies_of(&batch).await;
                    if sole.counts_regions() {
                        survey.add_second_regions(&batch, &mut copies).await;
                    }
                    self.queue_single_copies(&survey, &batch, &copies);
                    batch.images.iter().for_each(|image| sole.add(&survey.roster, image, &copies));
                    count_batch(&survey, batch, &copies, &mut counts);
                }
            }
        }
        let (only_at_sites, only_in_regions) = sole.finish(|site| self.site.name_of(site));
        Ok(CopyCounts { offline: survey.offline_names(), only_at_sites, only_in_regions, ..counts })
    }
}

fn count_batch(survey: &CopySurvey<'_>, batch: ImageBatch, copies: &PartHolders, counts: &mut CopyCounts) {
    let holders = survey.holders(&batch.scope, &batch.repository);
    let is_certain = !holders.iter().any(|peer| survey.offline.contains(peer));
    for image in batch.images {
        let (count, names) = match image.parts.iter().filter_map(|part| copies.get(&part.digest)).map(Vec::len).min() {
            None => (&mut counts.uncounted, None),
            Some(0) if is_certain => (&mut counts.no_copy, Some(&mut counts.no_copy_images)),
            Some(0) => (&mut counts.unknown, Some(&mut counts.unknown_images)),
            Some(1) => (&mut counts.one_copy, Some(&mut counts.one_copy_images)),
            Some(_) => (&mut counts.several_copies, None),
        };
        *count += 1;
        if let Some(names) = names.filter(|names| names.len() < MAX_NAMED) {
            names.push(image.name);
        }
    }
}

const fn total(counts: &CopyCounts) -> u64 {
    counts.no_copy + counts.unknown + counts.one_copy + counts.several_copies + counts.uncounted
}
