//! Hands over the projects that were taken from this site: other sites fetch what they lack, and this one drops its
//! blobs on their promises. No state: the grant says what is leaving.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;

use base::backoff::Backoff;
use base::workers::report;
use model::ProjectEntry;
use projects::CopyDemand;
use protocol::identity::NodeKey;
use protocol::record::{RecordId, ScopeId};
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName};
use site::hand_over::HandOverRequest;
use storage::error::InternalError;
use storage::meta::ManifestLocation;

use super::PruneTally;
use super::unwanted::{UnwantedBlobs, min_copies};
use crate::Placement;
use crate::walk::RepositoryWalk;

const RETRY: Backoff = Backoff::seconds(1, 1800);

/// Most sites that are asked to take an image, beyond the number of copies.
pub(super) const MAX_SPARE: usize = 4;

impl Placement {
    /// Hands over leaving projects, for as long as it is polled.
    pub(crate) async fn follow_leaving_projects(&self) {
        loop {
            let (grant, mut delay) = (self.site.await_leaving_projects().await, RETRY.first);
            // The first wait lets the neighbours hear of the grant too.
            while self.clock.within(delay, Box::pin(self.site.await_grant_after(grant))).await.is_none() {
                report("leaving projects can't be handed over", self.hand_over_projects(grant).await);
                delay = RETRY.after(delay);
            }
        }
    }

    async fn hand_over_projects(&self, grant: RecordId) -> Result<(), InternalError> {
        let (mut repositories, mut obstacle, mut silent) = (RepositoryWalk::new(self), None, BTreeSet::new());
        self.site.records().refreshed();
        while let Some((project, name)) = repositories.next().await? {
            if self.site.check_carried(&name).is_err() {
                let why = self.hand_over_repository(&project, &name, &mut silent).await?;
                obstacle = obstacle.or(why.map(|why| format!("{name}: {why}")));
            }
        }
        // The cache of a project that is handed over is evicted, and no site promises to keep cached content.
        let filled = self.cache.first_filled().into_iter().find(|(name, _)| self.site.check_carried(name).is_err());
        let obstacle = obstacle.or(filled.map(|(name, digest)| {
            format!("{name}@{digest} came from a file, and may exist nowhere else: delete it at this site")
        }));
        if obstacle.is_some() || !self.site.report_handed_over(grant).await {
            let why = obstacle.as_deref().unwrap_or("no authority above this site has confirmed its records");
            tracing::warn!(why, "a project that was taken from this site is not handed over yet");
        }
        Ok(())
    }

    /// The other sites that may keep a repository: metered ones last, and authorities first.
    pub(super) async fn receivers(&self, scope: &ScopeId, name: &RepositoryName) -> Vec<NodeKey> {
        let roster = self.site.records().present();
        let mut receivers = self.site.neighbours(|site| roster.may_hold(site, scope)).await;
        receivers.retain(|site| self.projects.check_region_of(site, name).is_ok());
        receivers.sort_by_cached_key(|site| (self.site.is_metered(site), !roster.administers(site)));
        receivers
    }

    /// The sites that are asked to take a repository from this one, and the copies that they must have before it goes.
    pub(super) async fn successors(&self, project: &ProjectEntry, name: &RepositoryName) -> (Vec<NodeKey>, CopyDemand) {
        let view = self.content.placement_view().await;
        let demand = CopyDemand::of(&project.settings);
        let mut receivers = self.receivers(&project.scope, name).await;
        // Offline sites count, so an outage does not lower the number of copies.
        let unmetered = receivers.iter().filter(|site| !self.site.is_metered(site)).count();
        let by_policy = min_copies(&view.for_project(project), name.path()).min(receivers.len());
        let sites = demand.sites.min(unmetered).max(by_policy).max(1);
        let mut regions = BTreeSet::new();
        if demand.regions > 1 {
            // The first site of each region goes before the second of any.
            let (first, further): (Vec<_>, Vec<_>) = receivers.into_iter().partition(|site| {
                let region = self.site.region_of(site);
                !self.site.is_metered(site) && !region.is_empty() && regions.insert(region)
            });
            receivers = [first, further].concat();
        }
        receivers.truncate(sites + MAX_SPARE);
        (receivers, CopyDemand { sites, regions: demand.regions.min(regions.len()).max(1) })
    }

    /// Returns the reason why some of the repository has to stay for now. `silent` collects the sites that did not answer.
    async fn hand_over_repository(
        &self,
        project: &ProjectEntry,
        name: &RepositoryName,
        silent: &mut BTreeSet<NodeKey>,
    ) -> Result<Option<String>, InternalError> {
        let (view, roster, scope) = (self.content.placement_view().await, self.site.records().present(), project.scope);
        let (receivers, CopyDemand { sites: copies, regions }) = self.successors(project, name).await;

        let policy = "projects of the site".to_owned();
        let (manifests, used) = (self.stored_blobs(name, None).await?, [].into());
        let unwanted = UnwantedBlobs { scope, repository: name.clone(), policy, copies, regions, manifests, used };
        self.drop_unwanted(&view, unwanted, None, &mut PruneTally::default()).await?;

        let mut left = self.manifests_only_here(scope, name, &receivers).await?;
        left.extend(self.stored_blobs(name, None).await?.into_keys());
        // The next round drops what this one hands over.
        let mut obstacle = left
            .first()
            .map(|_| format!("its blobs were used lately, or too few other sites keep them (needed: {copies})"));
        for image in left {
            let (repository, source) = (name.clone(), Some(roster.me()));
            let (request, mut whole) = (HandOverRequest { scope, repository, image, source, records: Vec::new() }, 0);
            for site in &receivers {
                if whole < copies && !silent.contains(site) {
                    match self.site.ask_to_take(*site, &request, &AtomicU64::new(0)).await {
                        Some(Ok(())) => whole += 1,
                        Some(Err(why)) => obstacle = Some(format!("{}: {why}", self.site.name_of(site))),
                        None => silent.extend([*site]),
                    }
                }
            }
        }
        Ok(obstacle)
    }

    /// The stored manifests that none of these sites has. No promise covers an index, which has no blobs.
    async fn manifests_only_here(
        &self,
        scope: ScopeId,
        name: &RepositoryName,
        sites: &[NodeKey],
    ) -> Result<BTreeSet<Digest>, InternalError> {
        let (mut found, mut stored) =
            (BTreeSet::new(), self.store.meta().walk_manifests(name, ManifestLocation::Stored));
        while let Some(mut page) = stored.next_page().await? {
            for site in sites {
                if !page.is_empty() {
                    let mut had = self.reports.parts_at(*site, scope, &page).await.unwrap_or_default().into_iter();
                    page.retain(|_| had.next() != Some(true));
                }
            }
            found.extend(page);
        }
        Ok(found)
    }
}
