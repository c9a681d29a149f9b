//! The newest images that a site lacks, with the reasons.

use std::time::Duration;

use api_types::overview::{MissingImage, MissingImages, MissingState};
use api_types::sites::SiteOverview;
use auth::policy::{FleetPermit, ProjectPermit};
use content::ArtifactError;
use placement::{Lack, Parts, Reach};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use site::{MeshError, before, period};
use site_state::Reason;

use super::newest::{NewestImages, TaggedImage};
use super::problem::sentence;
use super::sites::out_of_sync_since;
use crate::Admin;

/// The time a site may have kept running after it was last seen: statuses are rare, and reports by others are rounded.
const UNSEEN: Duration = Duration::from_secs(3600);

/// A state with its reason.
type Why = (MissingState, String);

impl Admin {
    /// The node of a site; without a name, this one.
    ///
    /// # Errors
    /// [`MeshError`]: no site, or more than one, has that name.
    pub fn site_named(&self, _permit: &FleetPermit, site: Option<&str>) -> Result<NodeKey, MeshError> {
        site.map_or(Ok(self.store.meta().author()), |site| self.site.node_of(&self.site.records().trust(), site))
    }

    /// See `Site::outage`.
    pub async fn outage(&self, permit: &ProjectPermit, names_sites: bool) -> Option<String> {
        self.site.outage(&permit.project().scope, names_sites).await
    }

    /// Returns those of the images that a site lacks. For an offline site, its last report counts.
    pub async fn missing_at(&self, node: NodeKey, newest: &NewestImages) -> Result<MissingImages, ArtifactError> {
        let (mesh, now, roster) = (self.site.shown().await, self.clock.now(), self.site.records().present());
        let key = node.to_string();
        let site = mesh.sites.iter().find(|site| site.node == key).cloned();
        let site = SiteOverview { here: node == self.store.meta().author(), ..site.unwrap_or_default() };
        let is_for_site = |image: &&TaggedImage| site.here || roster.may_hold(&node, &image.scope);
        let surveyed = newest.images.iter().filter(is_for_site);
        let surveyed = Vec::from_iter(surveyed.map(|it| (it.scope, &it.repository, it.artifact.digest, &it.parts)));
        let states = self.placement.images_at(&[node], &surveyed, Reach::Unreported).await?;
        let is_silent = states.iter().any(|it| it.parts.as_ref().is_err_and(|why| *why != Reason::Withheld));
        let reachable = site.here || site.may_answer() && !is_silent;
        let out_of_sync = out_of_sync_since(&site, &mesh, now).filter(|_| !site.here);
        let mut states = states.into_iter();
        let mut images = Vec::new();
        for image in &newest.images {
            let state = is_for_site(&image).then(|| states.next()).flatten();
            let is_reported = state.as_ref().and_then(|it| it.last_known).is_some_and(|it| it.held);
            let parts = state.map(|it| it.parts);
            let why = if !site.here && !site.is_member() {
                Some((MissingState::NotForSite, "The site was removed from the mesh.".into()))
            } else if !is_for_site(&image) {
                let project = image.repository.project();
                Some((MissingState::NotForSite, format!("The site was not invited for the project {project}.")))
            } else if let Err(refusal) = self.projects.check_region_of(&node, &image.repository) {
                Some((MissingState::NotForSite, sentence(&refusal.to_string())))
            } else if is_reported {
                None
            } else if parts == Some(Err(Reason::Withheld)) {
                let reason =
                    "Residency keeps this repository from the site that asks, so the other site does not tell.";
                Some((MissingState::Unknown, reason.into()))
            } else if let Some(Ok(parts)) = parts {
                by_its_answer(image, parts, out_of_sync)
            } else {
                Some(without_answer(image.tag.pushed, &site, now))
            };
            images.extend(why.map(|(state, reason)| MissingImage {
                repository: image.repository.clone(),
                tag: image.tag.name.to_string(),
                digest: image.artifact.digest,
                size: image.artifact.total,
                pushed: image.tag.pushed,
                state,
                reason,
            }));
        }
        let is_lacking = |it: &&mut MissingImage| matches!(it.state, MissingState::NotPulled | MissingState::Partly);
        let lacking = Vec::from_iter(images.iter_mut().filter(is_lacking));
        let names = lacking.iter().map(|it| (it.repository.clone(), it.digest)).collect();
        for (image, reason) in lacking.into_iter().zip(self.placement.reasons_at(node, names).await?) {
            if let Some(reason) = reason {
                image.reason = format!("A policy sends it there: {reason}.");
            }
        }
        let checked = newest.images.len() as u64;
        Ok(MissingImages { site: site.site, reachable, images, checked, more: newest.more })
    }
}

/// Returns the reason a responding site lacks an image; `None` if it has all of it.
fn by_its_answer(image: &TaggedImage, parts: Parts, out_of_sync: Option<Timestamp>) -> Option<Why> {
    Some(match parts.lack()? {
        (Lack::Manifest, _) if out_of_sync.is_some_and(|since| since < image.tag.pushed) => {
            let reason = "The site was last in sync before this push, so it has probably not received it.";
            (MissingState::NotReceived, reason.into())
        }
        (Lack::Manifest | Lack::Layers, when) => (MissingState::NotPulled, format!("It was not pulled there: {when}.")),
        (Lack::SomeParts, when) => (MissingState::Partly, sentence(&when)),
    })
}

/// Infers the state of an image at a site that did not respond.
pub(super) fn without_answer(pushed: Timestamp, site: &SiteOverview, now: Timestamp) -> Why {
    let Some(absence) = &site.absence else { return (MissingState::Unknown, "The site did not answer.".into()) };
    let last_seen = site.last_seen.map(|seconds| before(now, Duration::from_secs(seconds)));
    let gone_by = absence.since.or(last_seen.map(|seen| seen.plus(UNSEEN)));
    match absence.since.or(last_seen).map(|since| period(now.since(since).as_secs())) {
        Some(away) if gone_by.is_some_and(|gone| gone < pushed) => {
            (MissingState::NotReceived, format!("The site has been offline for {away}, since before this push."))
        }
        Some(away) => {
            (MissingState::Unknown, format!("The site has been offline for {away}, and may have fetched it before."))
        }
        None => (MissingState::Unknown, "The site has not been seen since this node started.".into()),
    }
}
