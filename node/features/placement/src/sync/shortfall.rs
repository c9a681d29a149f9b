//! Compares the last reports of sites with the images that policies want now.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::replication_status::LaggingImage;
use content::{ArtifactError, PlacementView};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use site_state::standing::Shortfall;
use site_state::{Known, PolicyKey, Progress, SoughtImage, policy_key};

use crate::Placement;

/// The time limit for a walk over the images. After it, the figures are shown as they were reported.
const WALK: Duration = Duration::from_secs(3);

/// Sites that are compared, each with the time it was lost, if known.
pub(super) type OutdatedSites = BTreeMap<NodeKey, Option<Timestamp>>;

type ByPolicy<T> = BTreeMap<(NodeKey, PolicyKey), T>;

impl Placement {
    /// `None` if the comparison takes too long.
    pub(super) async fn shortfalls_in_time(
        &self,
        view: &PlacementView,
        sites: &OutdatedSites,
        progress: &ByPolicy<Known<Progress>>,
    ) -> Option<ByPolicy<Shortfall>> {
        if sites.is_empty() {
            return Some(BTreeMap::new());
        }
        self.clock.within(WALK, Box::pin(self.shortfalls(view, sites, progress))).await?.ok()
    }

    async fn shortfalls(
        &self,
        view: &PlacementView,
        sites: &OutdatedSites,
        progress: &ByPolicy<Known<Progress>>,
    ) -> Result<ByPolicy<Shortfall>, ArtifactError> {
        let now = self.clock.now();
        let mut shortfalls = ByPolicy::<Shortfall>::new();
        let mut after = None;
        loop {
            let page = self.covered_repositories(view, after.as_ref()).await?;
            for (project, name) in &page.items {
                let inventory = self.wanted_inventory(view.rules(), name, &[]).await?;
                let images = &inventory.images;
                let sought =
                    Vec::from_iter(images.iter().map(|it| SoughtImage::new(project.scope, name, it.digest, it.pushed)));
                let placement = view.for_project(project);
                for (site, lost) in sites {
                    let mut counted = BTreeSet::new();
                    for to in placement.at_site(site, name.path(), images, now) {
                        let key = (*site, policy_key(view, project.scope, to.rule));
                        let (Some(image), Some(known)) = (images.get(to.image), progress.get(&key)) else { continue };
                        let shortfall = shortfalls.entry(key).or_default();
                        shortfall.wanted += 1;
                        let last = known.last();
                        if !last.map_or(lost.is_some_and(|lost| image.pushed > lost), |it| it.lacks(&sought[to.image]))
                        {
                            shortfall.has_new_tags |= last.is_some_and(|it| it.predates(image.pushed));
                            continue;
                        }
                        let pending_bytes = match inventory.details.get(to.image) {
                            Some(details) => details.total,
                            None => {
                                let parts = self.content.image_parts(name, image.digest, &to.rule.policy().platforms);
                                parts.await?.parts.iter().map(|part| part.size).fold(0, u64::saturating_add)
                            }
                        };
                        let is_summed = !to.rule.depends_on_pulls() && last.is_some_and(Progress::is_for_rule);
                        if is_summed && !counted.insert(to.image) {
                            shortfall.shared =
                                (shortfall.shared.0 + 1, shortfall.shared.1.saturating_add(pending_bytes));
                        }
                        shortfall.add_missing(LaggingImage {
                            repository: name.clone(),
                            tag: image.tags.first().cloned(),
                            digest: image.digest,
                            pending_bytes,
                            lag_seconds: now.since(image.pushed).as_secs(),
                            error: None,
                        });
                    }
                    tokio::task::yield_now().await;
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(shortfalls);
            }
        }
    }
}
