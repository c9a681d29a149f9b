//! Finds the images that only one site has, and blocks that site's departure unless forced.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use api_types::copies::{LastCopies, LastCopy, first_of};
use api_types::fingerprint::Fingerprint;
use auth::policy::{AdminPermit, FleetPermit};
use content::ArtifactError;
use jobs::JobHandle;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName};
use serde_json::json;
use site::hand_over::HandOverRequest;
use site::{MeshError, taken_out};
use storage::error::InternalError;
use storage::meta::MetaError;

use super::survey::CopySurvey;
use crate::Placement;
use crate::walk::{ImageBatch, ImageWalk, RepositoryWalk};

/// Most images that one check remembers, and so most that one round of a hand-over moves.
const MAX_FOUND: usize = 50_000;

/// The most images that a response lists.
const MAX_LISTED: usize = 100;

/// Most images that a refusal names.
const MAX_NAMED: usize = 10;

/// An image with a part that only the departing site has.
pub(super) struct EndangeredImage {
    pub(super) scope: ScopeId,
    pub(super) repository: RepositoryName,
    pub(super) shown: LastCopy,
}

/// The outcome of a check.
pub(super) struct DepartureCheck {
    /// Without its list of images and its refusal.
    summary: LastCopies,
    pub(super) images: Vec<EndangeredImage>,
}

impl DepartureCheck {
    pub(super) const fn is_reachable(&self) -> bool {
        self.summary.reachable
    }

    /// The number of further checks that it takes to list the images that this one left out.
    pub(super) const fn extra_rounds(&self) -> u64 {
        self.summary.total.saturating_sub(1) / MAX_FOUND as u64
    }

    /// Adds the images that need any of the parts that `only` the departing site has.
    fn add(&mut self, batch: ImageBatch, only: &BTreeSet<Digest>) {
        let sizes: BTreeMap<Digest, u64> = batch.parts().map(|part| (part.digest, part.size)).collect();
        self.summary.bytes =
            only.iter().filter_map(|it| sizes.get(it).copied()).fold(self.summary.bytes, u64::saturating_add);
        for image in batch.images {
            let lost = image.parts.iter().filter(|part| only.contains(&part.digest));
            let bytes = lost.map(|part| part.size).reduce(u64::saturating_add);
            let problem = image.parts.is_empty().then(|| "it has too many parts to be checked".to_owned());
            if bytes.is_none() && problem.is_none() {
                continue;
            }
            self.summary.total += 1;
            if self.images.len() < MAX_FOUND {
                let shown = LastCopy { image: image.name, digest: image.digest, bytes: bytes.unwrap_or(0), problem };
                self.images.push(EndangeredImage { scope: batch.scope, repository: batch.repository.clone(), shown });
            }
        }
    }

    /// Covers the machine, and all that the mesh would lose with it.
    fn fingerprint(&self) -> Fingerprint {
        let LastCopies { node, reachable, total, dependents, .. } = &self.summary;
        let mut fingerprint = Fingerprint::of(&("departure", node, reachable, total, dependents));
        self.images.iter().for_each(|image| fingerprint.add(&(&image.repository, image.shown.digest)));
        fingerprint
    }

    pub(super) fn report(self) -> LastCopies {
        let fingerprint = Some(self.fingerprint());
        let images = self.images.into_iter().take(MAX_LISTED).map(|image| image.shown).collect();
        let report = LastCopies { images, fingerprint, ..self.summary };
        LastCopies { refusal: refusal(&report), ..report }
    }
}

fn refusal(found: &LastCopies) -> Option<String> {
    let LastCopies { site, total, .. } = found;
    let names: Vec<String> = found.images.iter().take(MAX_NAMED).map(|image| image.image.clone()).collect();
    let images = format!("{total} {}: {}", if *total == 1 { "image" } else { "images" }, first_of(&names, *total));
    let cause = match (found.reachable, total) {
        (true, 0) => return None,
        (true, _) => format!("{site} has the last copy of {images}"),
        (false, 0) => format!("{site} can't be asked, and may have pushes that no other site has received"),
        (false, _) => format!("{site} can't be asked, and may have the last copy of {images}"),
    };
    let offline = &found.offline[..found.offline.len().min(MAX_NAMED)];
    Some(match offline {
        [] => cause,
        _ => {
            format!("{cause}; copies at offline sites do not count ({})", first_of(offline, found.offline.len() as u64))
        }
    })
}

impl Placement {
    /// The images that the mesh would lose with a site; `None` is this site. Changes nothing.
    ///
    /// # Errors
    /// [`MeshError`]. That this site could not remove that one, or could not leave, is a finding and no error.
    pub async fn last_copies(&self, _permit: &FleetPermit, site: Option<&str>) -> Result<LastCopies, MeshError> {
        let (node, obstacle) = match (self.departing_node(site), site) {
            (Err(MeshError::NotBelow(why)), Some(site)) => {
                (self.site.node_of(&self.site.records().trust(), site)?, Some(why))
            }
            (Err(MeshError::Invalid(why)), None) => (self.store.meta().author(), Some(why)),
            (node, _) => (node?, None),
        };
        Ok(LastCopies { obstacle, ..self.check_departure(node, None).await?.report() })
    }

    /// Takes this site out of the mesh, and returns the name of the authority that confirmed it. Without `force`, it has
    /// to have no last copy.
    pub async fn leave_mesh(
        &self,
        permit: &AdminPermit,
        force: bool,
        confirmed: Option<&Fingerprint>,
        request: &Arc<str>,
    ) -> Result<String, MeshError> {
        let (act, me) = (self.audit.act(permit.actor(), request), self.store.meta().author());
        let by = self.site.leave(act, || self.allow_departure(me, force, confirmed)).await?;
        if force {
            self.audit.log_site_change(permit, &self.site.name(), json!({ "forced": true }), request);
        }
        Ok(by)
    }

    /// The node of a site that this one may remove, or this node if it can leave.
    pub fn departing_node(&self, site: Option<&str>) -> Result<NodeKey, MeshError> {
        match site {
            Some(site) => self.site.removable(site),
            None => self.site.authorities_above().map(|_| self.store.meta().author()),
        }
    }

    /// Refuses the departure of a site that holds a last copy, unless it is forced. Force does not cover a loss other
    /// than the `confirmed` one.
    pub async fn allow_departure(
        &self,
        node: NodeKey,
        force: bool,
        confirmed: Option<&Fingerprint>,
    ) -> Result<(), MeshError> {
        if force && confirmed.is_none() {
            return Ok(());
        }
        let check = self.check_departure(node, None).await?;
        check.fingerprint().check(confirmed)?;
        if force {
            return Ok(());
        }
        let mut found = check.report();
        if found.refusal.is_none() && found.verifies_copies && self.read_other_copies(node).await? {
            found = self.check_departure(node, None).await?.report();
        }
        let advice = if found.reachable { "Run the job hand-over" } else { "Bring it online" };
        found.refusal.map_or(Ok(()), |cause| {
            Err(MeshError::LastCopies(format!("{cause}. {advice} first, or accept the loss with force")))
        })
    }

    #[base::boxed]
    pub(super) async fn check_departure(
        &self,
        node: NodeKey,
        job: Option<&JobHandle>,
    ) -> Result<DepartureCheck, MeshError> {
        let (site, checked_by) = (self.site.name_of(&node), self.site.name());
        let summary = LastCopies {
            site,
            node: node.to_string(),
            checked_by,
            reachable: true,
            dependents: self.dependents_of(node),
            ..LastCopies::default()
        };
        let (mut found, is_here) = (DepartureCheck { summary, images: Vec::new() }, node == self.store.meta().author());
        let is_removed = self.site.records().trust().lasting(&node).is_none();
        if is_here && (is_removed || taken_out(&self.site.shown().await).is_some()) {
            return Ok(found);
        }
        let mut survey = CopySurvey::new(self, Some(node)).await;
        if is_removed || !is_here && !self.site.await_records_of(node).await? {
            survey.offline.insert(node);
        }
        self.model.refresh().map_err(|error| MetaError::Engine(error.to_string()))?;
        let walked = self.find_endangered(&mut survey, node, job, &mut found).await;
        walked.map_err(|error| MetaError::Engine(error.to_string()))?;
        if is_removed {
            // The loss has happened, so it refuses nothing.
            let (total, lost) = (std::mem::take(&mut found.summary.total), std::mem::take(&mut found.images));
            let names = Vec::from_iter(lost.into_iter().take(MAX_NAMED).map(|image| image.shown.image));
            found.summary.bytes = 0;
            found.summary.dependents.extend(
                (total > 0).then(|| format!("no site that answers has all of {}: push again", first_of(&names, total))),
            );
            return Ok(found);
        }
        found.summary.reachable = !survey.offline.remove(&node);
        found.summary.verifies_copies = found.summary.reachable;

        found.summary.offline = survey.offline_names();
        Ok(found)
    }

    async fn find_endangered(
        &self,
        survey: &mut CopySurvey<'_>,
        node: NodeKey,
        job: Option<&JobHandle>,
        found: &mut DepartureCheck,
    ) -> Result<(), ArtifactError> {
        let is_leaving = node == self.store.meta().author();
        let (mut repositories, mut unable, mut checked) = (RepositoryWalk::new(self), BTreeSet::new(), 0);
        while let Some((project, name)) = repositories.next().await? {
            // The roster knows nothing of a removed site.
            let is_excluded = survey.roster.place(&node).is_some() && !survey.roster.may_hold(&node, &project.scope);
            if is_excluded || (!is_leaving && self.is_fully_stored(&name).await?) {
                continue;
            }
            let mut images = ImageWalk::open(self, project.scope, &name).await?;
            while let Some(batch) = images.next(self).await? {
                let only = if self.projects.check_region(&name).is_ok() {
                    parts_only_at(survey, &batch, node).await
                } else {
                    self.unconfirmed_parts(survey, &batch, is_leaving, &mut unable).await
                };
                checked += batch.images.len() as u64;
                if let Some(job) = job {
                    job.progress(checked, None, "images checked for last copies");
                }
                found.add(batch, &only);
            }
        }
        Ok(())
    }

    async fn is_fully_stored(&self, name: &RepositoryName) -> Result<bool, InternalError> {
        let (store, name) = (Arc::clone(&self.store), name.clone());
        let read = move || store.meta().is_fully_stored(&name);
        Ok(self.scope.run_blocking("check the blobs of a repository", read).await??)
    }

    /// The parts of the images that no remaining site confirms as whole. This is for a repository that may not be in this
    /// site's region, whose parts other sites deny having. `unable` collects the sites that give no such confirmations.
    async fn unconfirmed_parts(
        &self,
        survey: &CopySurvey<'_>,
        batch: &ImageBatch,
        is_leaving: bool,
        unable: &mut BTreeSet<NodeKey>,
    ) -> BTreeSet<Digest> {
        let (holders, mut parts) = (survey.holders(&batch.scope, &batch.repository), BTreeSet::new());
        'images: for image in &batch.images {
            let (scope, repository) = (batch.scope, batch.repository.clone());
            let request = HandOverRequest { scope, repository, image: image.digest, source: None, records: Vec::new() };
            let at_stake: Vec<Digest> =
                image.parts.iter().filter(|it| it.is_here == is_leaving).map(|it| it.digest).collect();
            for peer in &holders {
                if at_stake.is_empty() || unable.contains(peer) {
                    continue;
                }
                match self.site.ask_to_take(*peer, &request, &AtomicU64::new(0)).await {
                    Some(Ok(())) => continue 'images,
                    Some(Err(_)) => {}
                    None => unable.extend([*peer]),
                }
            }
            parts.extend(at_stake);
        }
        parts
    }
}

/// Returns the parts of a batch that no remaining site has, and that the departing site has or can't be queried for.
async fn parts_only_at(survey: &mut CopySurvey<'_>, batch: &ImageBatch, node: NodeKey) -> BTreeSet<Digest> {
    let is_leaving = node == survey.roster.me();
    // If this site departs, the parts stored here are at risk. If it stays, the others are.
    let mut copies: BTreeMap<Digest, usize> =
        batch.parts().filter(|part| part.is_here == is_leaving).map(|part| (part.digest, 0)).collect();
    survey.add_copies(batch, &mut copies, 1).await;
    let mut only: Vec<Digest> = copies.into_iter().filter(|(_, count)| *count == 0).map(|(part, _)| part).collect();
    if !is_leaving
        && !survey.offline.contains(&node)
        && let Some((_, held)) = survey.ask(batch.scope, vec![(node, only.clone())]).await.pop()
    {
        only = held;
    }
    only.into_iter().collect()
}

impl Placement {
    /// Lets one site depart at a time, so that two do not count on each other's copies.
    pub async fn lock_departures(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.copies.removal.lock().await
    }
}
