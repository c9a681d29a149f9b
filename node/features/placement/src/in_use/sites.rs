//! The sites at which images are in use.

use std::collections::{BTreeMap, BTreeSet};

use api_types::in_use::ImageUsage;
use auth::policy::{FleetPermit, ProjectPermit};
use model::ProjectEntry;
use protocol::Digest;
use protocol::identity::NodeKey;
use site_state::{LocalUse, Reach, SetState};
use storage::meta::MetaError;

use crate::Placement;

impl Placement {
    /// The sites at which any image is in use.
    pub async fn image_usage(&self, _permit: &FleetPermit) -> Result<ImageUsage, MetaError> {
        Ok(self.usage(None, Reach::Unreported).await?.0)
    }

    /// The same from the stored reports alone, and the number of all sites.
    pub async fn reported_image_usage(&self, _permit: &FleetPermit) -> Result<(ImageUsage, u64), MetaError> {
        self.usage(None, Reach::Here).await
    }

    /// The sites at which the images of a project are in use.
    pub async fn image_usage_in(&self, permit: &ProjectPermit) -> Result<ImageUsage, MetaError> {
        Ok(self.usage(Some(&**permit.project()), Reach::Unreported).await?.0)
    }

    /// See [`site_state::SiteStates::kept_at_sites`].
    pub async fn kept_at_sites(&self, project: &ProjectEntry) -> Result<(BTreeSet<Digest>, Vec<NodeKey>), MetaError> {
        self.states().kept_at_sites(project).await
    }

    async fn usage(&self, project: Option<&ProjectEntry>, reach: Reach) -> Result<(ImageUsage, u64), MetaError> {
        let view = self.content.placement_view().await;
        let sites = project.map_or_else(|| Vec::from_iter(view.sites()), |it| view.sites_for(it).collect());
        let keys = Vec::from_iter(sites.iter().map(|site| site.key));
        let all = self.states().survey(&view).await.images_in_use(&keys, project.map(|it| it.scope), reach).await?;
        let mut usage = ImageUsage::default();
        for site in sites {
            let name = site.name.clone();
            let known = all.get(&site.key).filter(|it| it.last().is_none_or(|it| it.sets != SetState::Absent));
            let Some(known) = known else {
                usage.without_reports.push(name);
                continue;
            };
            usage.reporting += u64::from(known.last().is_some());
            for digest in known.last().into_iter().flat_map(|it| &it.digests) {
                usage.sites.entry(digest.to_string()).or_default().push(name.clone());
            }
            usage.unknown.extend(known.present().is_none_or(|it| it.sets == SetState::Stale).then_some(name));
        }
        Ok((usage, keys.len() as u64))
    }

    /// The manifests in use here, and the layers that are blocked here or in `blocked`.
    pub(crate) async fn use_here(&self, blocked: &BTreeSet<Digest>) -> Result<LocalUse, MetaError> {
        let sets = self.loaded_sets().await?;
        let all = || sets.values().flat_map(|set| &set.used);
        let mut digests = BTreeMap::<_, BTreeSet<Digest>>::new();
        for (scope, used) in all().filter(|(_, used)| !used.manifests.is_empty()) {
            let layers = used.blobs.iter().filter(|it| blocked.contains(*it) || self.gates.is_denied(it));
            digests.entry(*scope).or_default().extend(used.manifests.iter().chain(layers));
        }
        Ok(LocalUse { digests, figures: self.in_use_figures(), has_unknown: all().any(|(_, used)| used.has_unknown) })
    }
}
