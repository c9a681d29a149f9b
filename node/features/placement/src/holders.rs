//! The sites that hold a complete image, by their reports or else by their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::images::{ImageHolder, ImageHolders};
use api_types::placement::LastKnownCopy;
use auth::policy::{AdminPermit, Permission, ProjectPermit};
use base::workers::slots::WorkSlot;
use content::{ANY_PLATFORM, ArtifactError, PlatformParts, Purpose, platforms_of, proven};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, Reference, RepositoryName, Timestamp};
use site::some;
use site_state::{ImageDetail, ImageQuery, Reach, Reason, SoughtImage};

use crate::Placement;

/// The parts of an image. Only a caller who may read the image can obtain one.
#[derive(Clone, Debug)]
pub struct ReadableImage {
    scope: ScopeId,
    name: RepositoryName,
    digest: Digest,
    purpose: Purpose,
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
    /// Whether it would be whole without signatures and other referrers.
    is_whole_without_accessories: bool,
}

/// An image at one site.
#[derive(Clone, Debug)]
pub struct ImageAtSite {
    /// The parts that the site has now, or the reason why they are not known.
    pub parts: Result<Parts, Reason>,
    /// Without them: the word of its last report.
    pub last_known: Option<LastKnownCopy>,
    had: Option<Vec<bool>>,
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
        let is_whole_with = |has: &dyn Fn(&Digest) -> bool| {
            if wanted.is_empty() || !parts.has_platforms() {
                parts.all.iter().all(has)
            } else {
                wanted.is_subset(&parts.whole_platforms(Purpose::Pull, has))
            }
        };
        let is_held = |part: &Digest| held.contains(part);
        let is_held_or_accessory = |part: &Digest| held.contains(part) || parts.accessories.contains(part);
        let mut platforms = parts.whole_platforms(Purpose::Pull, is_held_or_accessory);
        platforms.remove(ANY_PLATFORM);
        // An accessory may be here without its image, and is then no beginning of that image.
        let is_own = |part: &&Digest| !parts.accessories.contains(*part);
        Self {
            all: parts.all.iter().filter(is_own).count(),
            had: held.iter().copied().filter(is_own).count(),
            manifest: held.contains(image),
            platforms,
            is_whole: is_whole_with(&is_held),
            is_whole_without_accessories: is_whole_with(&is_held_or_accessory),
        }
    }

    /// Describes the missing parts and when they will be fetched; `None` if the image is complete.
    pub fn lack(self) -> Option<(Lack, String)> {
        let Self { all, had, manifest, platforms, is_whole, is_whole_without_accessories } = self;
        let platforms = some(platforms.iter().map(String::as_str));
        if is_whole {
            None
        } else if is_whole_without_accessories {
            let reason = "the image is there, but not all of its signatures and other referrers; a policy or a prefetch brings them";
            Some((Lack::SomeParts, reason.into()))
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
        purpose: Purpose,
    ) -> impl Future<Output = Result<ReadableImage, ArtifactError>> + Send + use<> {
        let (this, scope, proof) = (self.clone(), permit.project().scope, proven(permit, permission, &name));
        async move {
            proof?;
            let digest = this.store.meta().artifact(&name, &reference)?.ok_or(ArtifactError::UnknownArtifact)?.digest;
            let parts = Arc::new(this.content.platform_parts(&name, digest, purpose).await?);
            let here = this.site.has(&scope, &parts.all).await?.into();
            // The name may have passed to another project while this was queued.
            let is_same = this.store.meta().scope(&name.project())? == Some(scope);
            let forbidden = this.projects.check_region(&name).err().map(|refusal| refusal.to_string());
            is_same
                .then_some(ReadableImage { scope, name, digest, purpose, parts, here, forbidden })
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
            last_known: None,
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

    /// The state of each of some images at each of some sites, by image. The sites must be allowed to hold them.
    #[base::boxed]
    pub async fn images_at(
        &self,
        sites: &[NodeKey],
        images: &[(ScopeId, &RepositoryName, Digest, &PlatformParts)],
        reach: Reach,
    ) -> Result<Vec<ImageAtSite>, ArtifactError> {
        let view = self.content.placement_view().await;
        let placed = BTreeMap::from_iter(view.sites().iter().map(|site| (site.key, site)));
        let mut subjects = Vec::new();
        for (scope, name, digest, _) in images {
            let project = self.model.read(|snapshot| snapshot.project_of(scope).cloned());
            let mut covering = project.map(|it| view.rules().of_project(&it)).unwrap_or_default();
            covering.retain(|rule| rule.is_active() && rule.covers_repository(name.path()));
            let mut rules = vec![covering; sites.len()];
            for (site, rules) in sites.iter().zip(&mut rules) {
                rules.retain(|rule| placed.get(site).is_some_and(|site| rule.selects_site(site)));
            }
            // The time matters only for an image that the rules are known to want.
            subjects.push((SoughtImage::new(*scope, name, *digest, Timestamp(0)), rules));
        }
        let mut queries = Vec::new();
        for ((image, rules), (.., parts)) in subjects.iter().zip(images) {
            for (site, rules) in sites.iter().zip(rules) {
                queries.push(ImageQuery { site: *site, image, parts: &parts.all, rules, is_wanted: false });
            }
        }
        let all = self.states().survey(&view).await.images(&queries, ImageDetail::Parts, reach).await?;
        let mut states = Vec::new();
        for (at, (known, query)) in all.iter().zip(&queries).enumerate() {
            let (_, _, digest, parts) = images[at / sites.len()];
            let platforms = platforms_of(query.rules.iter().map(|rule| &rule.policy().platforms));
            let had = known.present_parts(parts.all.len());
            let reason = known.doubt().unwrap_or(Reason::Unreported);
            states.push(ImageAtSite {
                parts: had.as_ref().map(|had| Parts::of(parts, had, &digest, &platforms)).ok_or(reason),
                last_known: known.last_known().filter(|_| had.is_none()),
                had,
            });
        }
        Ok(states)
    }

    /// The sites that may hold an image. `turn` is held until all have responded, even if the caller disconnects.
    pub async fn holders(
        &self,
        image: &ReadableImage,
        reach: Reach,
        turn: WorkSlot,
    ) -> Result<ImageHolders, ArtifactError> {
        let this = self.clone();
        let image = image.clone();
        let survey = self.scope.run("holders of an image", async move {
            let _turn = turn;
            this.survey_holders(image, reach).await
        });
        survey.await?
    }

    async fn survey_holders(&self, image: ReadableImage, reach: Reach) -> Result<ImageHolders, ArtifactError> {
        let ReadableImage { scope, name, digest, purpose, mut parts, forbidden, .. } = image;
        // Only its manifest names the images of a deployment.
        if reach != Reach::Here && !self.content.fetch_needed_manifests(&name, digest).await?.is_empty() {
            parts = Arc::new(self.content.platform_parts(&name, digest, purpose).await?);
        }
        let roster = self.site.records().present();
        let mut surveyed = vec![(self.store.meta().author(), self.site.name(), None)];
        for site in self.site.site_states().await.sites.into_iter().filter(|site| !site.here) {
            let node = site.node.parse().ok().filter(|node| roster.may_hold(node, &scope));
            surveyed.extend(node.map(|node| (node, site.site, site.last_seen)));
        }
        let keys = Vec::from_iter(surveyed.iter().map(|(node, ..)| *node));
        let states = self.images_at(&keys, &[(scope, &name, digest, &*parts)], reach).await?;
        // A site that does not answer may have any part.
        let may_have = |at: usize| states.iter().any(|it| it.had.as_ref().is_none_or(|had| had.get(at) == Some(&true)));
        let own = (0..parts.all.len()).filter(|at| !parts.accessories.contains(&parts.all[*at]));
        let anywhere = Vec::from_iter(own.map(may_have));
        let mut sites =
            Vec::from_iter(surveyed.into_iter().zip(states).map(|((_, site, seen), it)| holder(site, it, seen)));
        if forbidden.is_none()
            && let lost @ 1.. = anywhere.iter().filter(|is_held| !**is_held).count()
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
        let stored =
            sites.iter().filter(|it| it.state == "whole" || it.last_known.is_some_and(|it| it.held)).count() as u64;
        Ok(ImageHolders { digest: Some(digest), complete, incomplete, silent, stored, sites })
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

fn holder(site: String, image: ImageAtSite, seen: Option<u64>) -> ImageHolder {
    let away = |reason: &str| ImageHolder {
        site: site.clone(),
        state: "away".into(),
        seen,
        last_known: image.last_known,
        reason: Some(reason.into()),
    };
    match image.parts.map(Parts::told) {
        Ok((state, reason)) => ImageHolder { site, state: state.into(), seen: None, last_known: None, reason },
        Err(Reason::Withheld) => away("it does not tell: residency keeps the repository from this site"),
        Err(_) if image.last_known.is_some_and(|it| it.held) => {
            away("the site can't be reached; its last report has the image")
        }
        Err(_) => away("the site can't be reached"),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn what_a_site_lacks_has_a_reason() {
        let parts = [Digest::sha256(b"manifest"), Digest::sha256(b"config"), Digest::sha256(b"layer")];
        let (image, all) = (PlatformParts::without_index(parts.to_vec()), BTreeSet::new());
        let at_site = |parts| ImageAtSite { parts, last_known: None, had: None };
        for (had, state, reason) in [
            ([true, true, true], "whole", None),
            ([true, true, false], "partly", Some("2 of 3 parts")),
            ([true, false, false], "lacks", Some("first pull")),
            ([false, true, true], "lacks", Some("manifest")),
        ] {
            let told = holder("shop".into(), at_site(Ok(Parts::of(&image, &had, &parts[0], &all))), Some(9));
            assert_eq!((told.state.as_str(), told.seen), (state, None));
            assert_eq!(told.reason.is_some(), reason.is_some(), "{told:?}");
            assert!(
                reason.is_none_or(|reason| told.reason.as_deref().unwrap_or_default().contains(reason)),
                "{told:?}"
            );
        }
        assert_eq!(holder("shop".into(), at_site(Err(Reason::Offline)), Some(9)).seen, Some(9));
    }

    #[test]
    fn an_image_is_whole_only_with_its_signature_and_is_not_begun_by_it() {
        let parts = [Digest::sha256(b"manifest"), Digest::sha256(b"layer"), Digest::sha256(b"signature")];
        let mut image = PlatformParts::without_index(parts.to_vec());
        image.accessories.insert(parts[2]);
        let told = |had: [bool; 3]| Parts::of(&image, &had, &parts[0], &BTreeSet::new()).told();
        assert_eq!(told([true, true, true]), ("whole", None));
        assert_eq!(told([true, false, true]).0, "lacks");
        let (state, reason) = told([true, true, false]);
        assert_eq!(state, "partly");
        assert!(reason.unwrap().contains("signatures"));
    }
}
