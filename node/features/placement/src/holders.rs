//! The sites that hold a complete image, by their reports or else by their answers.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::images::{ImageHolder, ImageHolders};
use auth::policy::{AdminPermit, Permission, ProjectPermit};
use base::workers::slots::WorkSlot;
use content::{ANY_PLATFORM, ArtifactError, PlacementView, PlatformParts, Purpose, proven};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, Reference, RepositoryName};
use site::some;

use crate::part_survey::PartQuery;
use crate::{Placement, Reach};

/// The parts of an image. Only a caller who may read the image can obtain one.
#[derive(Clone, Debug)]
pub struct ReadableImage {
    scope: ScopeId,
    name: RepositoryName,
    digest: Digest,
    parts: Arc<PlatformParts>,
    /// For each part, whether this site has it.
    here: Arc<[bool]>,
    /// The reason this site may not have it, if any.
    forbidden: Option<String>,
}

/// A site's report on an image's parts: their total, the number it has, and whether that includes the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parts {
    all: usize,
    had: usize,
    manifest: bool,
    /// The platforms of which it has every part.
    platforms: BTreeSet<String>,
    /// Whether it has every part, or all platforms to which its policies limit the repository.
    is_whole: bool,
}

/// The extent to which a site lacks an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// The manifest.
    Manifest,
    /// The layers.
    Layers,
    /// Some of the parts.
    SomeParts,
}

impl Parts {
    /// `had` has one flag per entry of `parts.all`. `wanted` are the platforms of the site's policies; empty means all.
    pub fn of(parts: &PlatformParts, had: &[bool], image: &Digest, wanted: &BTreeSet<String>) -> Self {
        let held: BTreeSet<_> = parts.all.iter().zip(had).filter_map(|(part, had)| had.then_some(part)).collect();
        let mut platforms = parts.whole_platforms(Purpose::Pull, |part| held.contains(part));
        let (all, had) = (parts.all.len(), held.len());
        let is_whole =
            if wanted.is_empty() || !parts.has_platforms() { had == all } else { wanted.is_subset(&platforms) };
        platforms.remove(ANY_PLATFORM);
        Self { all, had, manifest: held.contains(image), platforms, is_whole }
    }

    /// Describes the missing parts and when they will be fetched; `None` if the image is complete.
    pub fn lack(self) -> Option<(Lack, String)> {
        let Self { all, had, manifest, platforms, is_whole } = self;
        let platforms = some(platforms.iter().map(String::as_str));
        if is_whole {
            None
        } else if had == all {
            Some((Lack::SomeParts, "the index has no image for a platform of the site's policies".into()))
        } else if !platforms.is_empty() {
            Some((
                Lack::SomeParts,
                format!("complete for {platforms}; other platforms are fetched at their first pull"),
            ))
        } else if !manifest {
            Some((Lack::Manifest, "the manifest and the layers are fetched at the first pull".into()))
        } else if had == 1 {
            Some((Lack::Layers, "the layers are fetched at the first pull".into()))
        } else {
            Some((
                Lack::SomeParts,
                format!("{had} of {all} parts present; the rest is fetched during or after a pull here"),
            ))
        }
    }

    fn told(self) -> (&'static str, Option<String>) {
        match self.lack() {
            None => ("whole", None),
            Some((Lack::Manifest | Lack::Layers, reason)) => ("lacks", Some(reason)),
            Some((Lack::SomeParts, reason)) => ("partly", Some(reason)),
        }
    }
}

impl Placement {
    /// Returns a future that reads all manifests of an image. It may take long, so the caller chooses where it runs.
    pub fn readable_image(
        &self,
        (permit, permission): (&ProjectPermit, Permission),
        name: RepositoryName,
        reference: Reference,
    ) -> impl Future<Output = Result<ReadableImage, ArtifactError>> + Send + use<> {
        let (this, scope, proof) = (self.clone(), permit.project().scope, proven(permit, permission, &name));
        async move {
            proof?;
            let digest = this.store.meta().artifact(&name, &reference)?.ok_or(ArtifactError::UnknownArtifact)?.digest;
            let parts = Arc::new(this.content.platform_parts(&name, digest).await?);
            let here = this.site.has(&scope, &parts.all).await?.into();
            // The name may have passed to another project while this was queued.
            let is_same = this.store.meta().scope(&name.project())? == Some(scope);
            let forbidden = this.projects.check_region(&name).err().map(|refusal| refusal.to_string());
            is_same
                .then_some(ReadableImage { scope, name, digest, parts, here, forbidden })
                .ok_or(ArtifactError::UnknownArtifact)
        }
    }

    /// The sites that never get an image, because they are not for its project.
    pub async fn sites_without_right(&self, _permit: &AdminPermit, image: &ReadableImage) -> Vec<ImageHolder> {
        let roster = self.site.records().present();
        let is_excluded = |node: &NodeKey| roster.place(node).is_some() && !roster.may_hold(node, &image.scope);
        let reason = Some("this site was not invited for the project".to_owned());
        let holder = |node| ImageHolder {
            site: self.site.name_of(node),
            state: "lacks".into(),
            seen: None,
            reason: reason.clone(),
        };
        self.site.neighbours(is_excluded).await.iter().map(holder).collect()
    }

    /// Explains why a pull of content pushed to the mesh would succeed or fail. Without a `turn`, no site is queried or
    /// named.
    pub async fn why_from_sites(&self, image: &ReadableImage, turn: Option<WorkSlot>) -> Result<String, ArtifactError> {
        if let Some(refusal) = &image.forbidden {
            return Ok(format!("the pull is refused: {refusal}"));
        }
        let parts = &image.parts.all;
        let missing = image.here.iter().filter(|had| !**had).count();
        let mut missing = format!("this site lacks {missing} of the image's {} parts", parts.len());
        let damaged = self.store.damaged_blobs().await?;
        let mut count = 0;
        for part in parts.iter().filter(|part| damaged.contains(part)) {
            // A manifest may name a digest that only another project holds.
            count += usize::from(self.store.meta().blob(&image.name, part)?.is_some());
        }
        if count > 0 {
            missing = format!("{missing} ({count} found damaged here)");
        }
        let Some(turn) = turn else { return Ok(format!("{missing}: other sites are asked")) };
        let holders = self.holders(image, Reach::All, turn).await?;
        let list = |names: &[String]| some(names.iter().map(String::as_str));
        Ok(match (&*holders.complete, &*holders.silent) {
            ([], []) => format!("{missing}, and no site has the complete image"),
            ([], away) => {
                format!(
                    "{missing}, and no site that can be reached has the complete image; no answer from: {}",
                    list(away)
                )
            }
            (there, _) => format!("{missing}: available from {}", list(there)),
        })
    }

    /// Asks the sites that may hold an image; without [`Reach::All`], only those that have not reported it as stored. `turn`
    /// is held until all have responded, even if the caller disconnects.
    pub async fn holders(
        &self,
        image: &ReadableImage,
        reach: Reach,
        turn: WorkSlot,
    ) -> Result<ImageHolders, ArtifactError> {
        let ReadableImage { scope, name, digest, parts, here, forbidden } = image.clone();
        let view = self.content.placement_view().await;
        let evaluated =
            |site: &NodeKey, had: &[bool]| Parts::of(&parts, had, &digest, &self.policy_platforms(&view, site, &name));
        let mut sites = vec![holder(self.site.name(), Some(evaluated(view.me(), &here)), None)];
        let (roster, mut peers) = (self.site.records().present(), self.site_overviews().await);
        peers.retain(|node, site| !site.here && roster.may_hold(node, &scope));
        if let Some(project) = self.model.read(|snapshot| snapshot.project(&name.project()).cloned())
            && reach != Reach::All
            && forbidden.is_none()
            && self.site.administers()
        {
            let (reports, all) = (self.live_reports(&view, &peers).await, vec![true; parts.all.len()]);
            let is_reported = |peer: &NodeKey, _: &mut _| {
                reports.confirms(peer, (&view, scope, &view.rules_at(peer, &project, name.path())), (&name, &digest))
            };
            let reported = peers.extract_if(.., is_reported);
            sites.extend(reported.map(|(peer, site)| holder(site.site, Some(evaluated(&peer, &all)), None)));
        }
        let (this, asked) = (self.clone(), peers.keys().copied().collect());
        let query = PartQuery::new([(scope, parts.all.clone())].into());
        let survey = self.scope.run("holders of an image", async move {
            let _turn = turn;
            this.survey_parts(asked, &mut |_| Some(Arc::clone(&query))).await
        });
        // A site that does not answer may have any part.
        let (responses, mut anywhere) = (survey.await??, here.to_vec());
        for (peer, site) in peers {
            let has = responses.get(&peer);
            for (at, is_held) in anywhere.iter_mut().enumerate() {
                *is_held |= has.is_none_or(|had| had.get(at) == Some(&true));
            }
            sites.push(holder(site.site, has.map(|had| evaluated(&peer, had)), site.last_seen));
        }
        if let Some(refusal) = forbidden {
            for site in sites.iter_mut().filter(|site| site.state == "lacks") {
                site.reason = Some(format!("or it does not tell: {refusal}"));
            }
        } else if let lost @ 1.. = anywhere.iter().filter(|is_held| !**is_held).count()
            && self.cache.proxied(&name).is_none()
            && sites.iter().all(|site| site.state != "whole")
        {
            let reason = format!("no site has {lost} of the image's {} parts: push it again", anywhere.len());
            sites.iter_mut().for_each(|site| site.reason = Some(reason.clone()));
        }
        sites.sort_unstable_by(|a, b| a.site.cmp(&b.site));
        let named = |is: &dyn Fn(&str) -> bool| {
            sites.iter().filter(|site| is(&site.state)).map(|site| site.site.clone()).collect()
        };
        let (complete, silent) = (named(&|state| state == "whole"), named(&|state| state == "away"));
        let incomplete = named(&|state| matches!(state, "partly" | "lacks"));
        Ok(ImageHolders { digest: Some(digest), complete, incomplete, silent, sites })
    }

    /// The platforms to which a site's policies limit a repository; none means all.
    pub fn policy_platforms(&self, view: &PlacementView, site: &NodeKey, name: &RepositoryName) -> BTreeSet<String> {
        let project = self.model.read(|snapshot| snapshot.project(&name.project()).cloned());
        project.map(|project| view.platforms_at(site, &project, name.path())).unwrap_or_default()
    }

    /// Counts the manifests and blobs of an image that this site does not store.
    pub async fn parts_not_here(
        &self,
        _permit: &AdminPermit,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<u64, ArtifactError> {
        let mut missing = 0;
        for part in self.content.parts_of(name, digest).await? {
            let row = self.store.meta().held(&part)?;
            missing += u64::from(row.is_none_or(|row| row.quarantined.is_some()));
            tokio::task::coop::consume_budget().await;
        }
        Ok(missing)
    }
}

fn holder(site: String, has: Option<Parts>, seen: Option<u64>) -> ImageHolder {
    match has.map(Parts::told) {
        Some((state, reason)) => ImageHolder { site, state: state.into(), seen: None, reason },
        None => ImageHolder { site, state: "away".into(), seen, reason: Some("the site can't be reached".into()) },
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn what_a_site_lacks_has_a_reason() {
        let parts = [Digest::sha256(b"manifest"), Digest::sha256(b"config"), Digest::sha256(b"layer")];
        let (image, all) = (PlatformParts::without_index(parts.to_vec()), BTreeSet::new());
        for (had, state, reason) in [
            ([true, true, true], "whole", None),
            ([true, true, false], "partly", Some("2 of 3 parts")),
            ([true, false, false], "lacks", Some("first pull")),
            ([false, true, true], "lacks", Some("manifest")),
        ] {
            let told = holder("shop".into(), Some(Parts::of(&image, &had, &parts[0], &all)), Some(9));
            assert_eq!((told.state.as_str(), told.seen), (state, None));
            assert_eq!(told.reason.is_some(), reason.is_some(), "{told:?}");
            assert!(
                reason.is_none_or(|reason| told.reason.as_deref().unwrap_or_default().contains(reason)),
                "{told:?}"
            );
        }
        assert_eq!(holder("shop".into(), None, Some(9)).seen, Some(9));
    }
}
