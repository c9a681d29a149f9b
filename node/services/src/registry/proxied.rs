//! Client reads, served from pushed content or, in a proxy project, from its upstreams.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use protocol::{Digest, MediaType, ProjectName, Reference, RepositoryName, Tag};

use super::blobs::{Blob, BlobError, ReadableBlob};
use super::manifests::ManifestError;
use super::metadata::IN_PATH;
use super::mirror::{MirrorError, Piece, Plan, Prefetched, ProxiedRepository, Served};
use super::outage::{TagAnswer, TagRequest};
use super::{InternalFault, Listing, Page, Referrer, Registry, ShelfError, TagError};
use crate::directory::{ProjectEntry, ProxySettings};
use crate::fetch::FetchError;
use crate::jobs::JobHandle;
use crate::policy::{Permit, ProjectPermit, PullRight};
use crate::proxy::RegistryVendor;
use ground::workers::aside::wait_aside;
use ground::workers::breathe;

/// A proxy project that serves requests naming a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorProject {
    /// The project.
    pub project: ProjectName,
    /// Whether anonymous clients may pull from it.
    pub open: bool,
    /// The project's setting [`IN_PATH`].
    pub in_path: Option<bool>,
    /// Set for a cache of Docker Hub, where every name is `OWNER/NAME`.
    is_of_docker_hub: bool,
}

impl MirrorProject {
    /// Whether a runtime has already prefixed a name with this project, as with containerd's `override_path`. The
    /// upstream may have an owner with the project's name, so only Docker Hub's names are unambiguous.
    #[must_use]
    pub fn is_named_in(&self, name: &RepositoryName) -> bool {
        name.project_str() == self.project.as_str()
            && self.in_path.unwrap_or_else(|| self.is_of_docker_hub && name.path().contains('/'))
    }
}

/// An explanation of how a pull would be served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WhyPull {
    /// The upstreams that would be queried, and whether each is currently skipped.
    pub upstreams: Vec<(String, bool)>,
    /// The upstreams whose last request failed, each with the cause.
    pub failures: Vec<(String, String)>,
    /// The plan for the pull; `None`: the image was pushed here, and no upstream is queried.
    pub plan: Option<Plan>,
}

impl Registry {
    /// Returns the proxy projects for the registry `ns`, ordered by upstream priority and then by age.
    #[must_use]
    pub fn stand_ins(&self, ns: &str) -> Vec<MirrorProject> {
        self.directory.read(|book| {
            let Some(upstream) = book.upstreams().meant_by(ns) else { return Vec::new() };
            let stands = book.projects().filter_map(|project| {
                let at = ProxySettings::upstreams_of(&project.settings).iter().position(|id| *id == upstream.id)?;
                Some(((at, project.settings.id), project))
            });
            let mut stands: Vec<_> = stands.collect();
            stands.sort_unstable_by_key(|(rank, _)| *rank);
            let mut vendors = upstream.kind.parse().ok().into_iter().chain(RegistryVendor::of_host(ns));
            let is_docker_hub = vendors.any(|vendor| vendor == RegistryVendor::DockerHub);
            let stand_in = |project: &ProjectEntry| MirrorProject {
                project: project.name.clone(),
                open: upstream.open && project.settings.public,
                in_path: project.settings.metadata.get(IN_PATH).map(|value| value == "true"),
                // Docker Hub is also reached through other mirrors, whose type does not reveal that.
                is_of_docker_hub: is_docker_hub || project.name.as_str() == "dockerhub",
            };
            stands.into_iter().map(|(_, project)| stand_in(project)).collect()
        })
    }

    /// Reads a manifest for the node's internal use.
    pub(super) async fn read_manifest(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<Served, ManifestError> {
        let mut served = self.read_manifest_in(permit, self.proxied_for(permit), reference, false).await?;
        self.admit_manifest(permit, &mut served, |_| Some(())).await?;
        Ok(served)
    }

    /// Returns the manifest that a client gets for a reference. `head`: only the digest, type and size are needed.
    ///
    /// A client that is about to push skips the push if the tag has its digest, so its `HEAD` gets no earlier version.
    /// A failure would abort its push, so an unreachable manifest is reported as unknown.
    ///
    /// A gate may wait with the manifest in memory, so `reserve` is called for that many bytes first. `None`: it
    /// refused.
    pub async fn pull_manifest<Share>(
        &self,
        permit: &Permit<PullRight>,
        (reference, head): (&Reference, bool),
        request: &Arc<str>,
        reserve: impl Fn(u64) -> Option<Share>,
    ) -> Result<Option<Served>, ManifestError> {
        let place = self.proxied_for(permit);
        let may_lack_parts = place.is_some() || self.mesh.member().is_some();
        let needs_no_bytes = head && (place.is_none() || !self.is_gated(permit));
        let is_before_push = head && permit.is_for_push();
        let request = match reference {
            Reference::Tag(tag) if !is_before_push => Some(TagRequest { permit, tag, id: request, reserve: &reserve }),
            Reference::Tag(_) | Reference::Digest(_) => None,
        };
        // In a block, so that the two steps share their space in the request's future.
        let newest = {
            let newest = pin!(self.read_manifest_in(permit, place, reference, needs_no_bytes));
            match &request {
                None => newest.await,
                Some(request) => match self.read_tag_in_time(request, newest).await {
                    TagAnswer::Newest(newest) => newest,
                    TagAnswer::Earlier(served) => return Ok(Some(served)),
                },
            }
        };
        if let Some(request) = &request
            && let Some(served) = self.earlier_version(request, &newest).await
        {
            return Ok(Some(served));
        }
        let mut served = match newest {
            Err(ManifestError::Fetch(FetchError::Unreachable(_))) if is_before_push => Err(ManifestError::Unknown),
            newest => newest,
        }?;
        if !self.admit_manifest(permit, &mut served, &reserve).await? {
            return Ok(None);
        }
        if !head
            && may_lack_parts
            && !served.is_index()
            && let Some(watch) = self.watch_manifest(permit, served.digest())
        {
            watch.await;
        }
        Ok(Some(served))
    }

    /// Reads a manifest without applying gates. `place`: the upstream repository that the permit's repository proxies.
    pub(super) async fn read_manifest_in(
        &self,
        permit: &Permit<PullRight>,
        place: Option<ProxiedRepository>,
        reference: &Reference,
        head: bool,
    ) -> Result<Served, ManifestError> {
        let Some(place) = place else {
            return Ok(self.manifest(permit, reference).await?.into());
        };
        // Content pushed before the project became a proxy takes precedence.
        for name in place.repositories() {
            if let Some(own) = self.pushed_manifest(name, reference).await? {
                return self.if_permitted(permit, own.into()).await?.ok_or(ManifestError::Unknown);
            }
        }
        let asked = wait_aside(Box::pin(self.mirror.manifest(&place, reference, head)));
        Ok(Box::pin(asked).await.map_err(|full| FetchError::Unreachable(full.to_string()))??)
    }

    /// Refuses a blob of a repository that the project's patterns exclude, unless a manifest that was pushed here needs it.
    pub(super) async fn check_taken(&self, place: &ProxiedRepository, digest: &Digest) -> Result<(), BlobError> {
        let Err(excluded) = place.taken() else { return Ok(()) };
        for name in place.repositories() {
            if self.store.meta().pinned_by(name, digest).await.map_err(InternalFault::from)?.is_some() {
                return Ok(());
            }
        }
        Err(excluded.into())
    }

    pub(super) async fn mirrored_blob(
        &self,
        place: &ProxiedRepository,
        digest: &Digest,
    ) -> Result<ReadableBlob, BlobError> {
        self.check_taken(place, digest).await?;
        for name in place.repositories() {
            match self.open_blob_of(name, digest).await {
                Ok(open) => {
                    self.mirror.hit(place, digest, open.size);
                    return Ok(ReadableBlob::Cached(open));
                }
                Err(BlobError::Unknown | BlobError::Damaged) => {}
                Err(error) => return Err(error),
            }
        }
        // Content pushed at another site before the project became a proxy.
        for name in place.repositories() {
            if let Some(wanted) = self.fetch.wanted(name, digest).await?
                && let Ok(coming) = Box::pin(self.fetch.from_sites(wanted)).await
            {
                return Ok(ReadableBlob::Coming(coming));
            }
        }
        match self.mirror.blob(place, digest).await {
            Ok(Piece::Linked) => Ok(ReadableBlob::Cached(self.open_blob_of(&place.repository, digest).await?)),
            Ok(Piece::Coming(follower)) => Ok(ReadableBlob::Coming(follower)),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn mirrored_size(&self, repository: &RepositoryName, digest: &Digest) -> Option<Blob> {
        let place = self.mirror.place(repository).filter(|place| place.taken().is_ok())?;
        Some(Blob { digest: *digest, size: self.mirror.size(&place, digest)? })
    }

    /// Lists the tags of a proxied repository; `None` if it is not proxied.
    pub(super) async fn mirrored_tags(
        &self,
        permit: &Permit<PullRight>,
        page: &Page,
    ) -> Option<Result<Listing<Tag>, TagError>> {
        let place = self.proxied_for(permit)?;
        Some(match self.mirror.tags(&place, page).await {
            Ok(listing) => listing.ok_or(TagError::UnknownRepository),
            Err(error) => Err(error.into()),
        })
    }

    /// Lists the referrers of an upstream manifest; `None` if the repository is not proxied.
    pub(super) async fn mirrored_referrers(
        &self,
        permit: &Permit<PullRight>,
        subject: &Digest,
        artifact_type: Option<&MediaType>,
        page: &Page,
    ) -> Option<Result<Listing<Referrer>, MirrorError>> {
        let place = self.proxied_for(permit)?;
        let all = match self.mirror.referrers(&place, subject).await {
            Ok(all) => all,
            Err(MirrorError::Absent(_) | MirrorError::NotTaken(_) | MirrorError::Pinned) => Vec::new(),
            // A client would trust an empty list, and mistake an unreachable signature for a missing one.
            Err(error) => return Some(Err(error)),
        };
        let mut named: Vec<(String, Referrer)> = all.into_iter().map(|one| (one.digest.to_string(), one)).collect();
        named.retain(|(name, one)| {
            page.after.as_ref().is_none_or(|after| name > after)
                && artifact_type.is_none_or(|wanted| one.artifact_type.as_ref() == Some(wanted))
        });
        named.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        let more = named.len() > page.limit;
        named.truncate(page.limit);
        Some(Ok(Listing { items: named.into_iter().map(|(_, one)| one).collect(), more }))
    }

    /// Prefetches all platforms of a pushed image, one blob at a time.
    pub(super) async fn prefetch_from_sites(
        &self,
        repository: &RepositoryName,
        reference: Reference,
        job: &JobHandle,
    ) -> Result<Option<Prefetched>, BlobError> {
        self.check_region(repository)?;
        let (meta, all) = (self.store.meta(), BTreeSet::new());
        let listed = meta.artifact(repository, &reference).await.map_err(InternalFault::from)?;
        let absent = meta.absent_manifest(repository, &reference).await.map_err(InternalFault::from)?;
        let Some(digest) = listed.map(|view| view.digest).or(absent) else { return Ok(None) };
        let (mut manifests, mut asked) = (vec![digest], BTreeSet::new());
        let image = loop {
            for digest in manifests {
                if !self.fetch.manifest(repository, &digest).await? {
                    return Err(FetchError::Absent.into());
                }
            }
            let image = self.image_parts(repository, digest, &all).await.map_err(|error| {
                if let ShelfError::Fault(fault) = error {
                    return BlobError::from(fault);
                }
                FetchError::Unreachable(error.to_string()).into()
            })?;
            let missing = image.missing().filter(|part| part.is_manifest && !part.is_accessory);
            manifests = missing.map(|part| part.digest).filter(|digest| asked.insert(*digest)).collect();
            if manifests.is_empty() {
                break image;
            }
        };
        // Its signatures are here when the job ends.
        let accessories = image.missing().filter(|part| part.is_manifest).map(|part| (repository.clone(), part.digest));
        self.fetch.manifests_for_page(accessories.collect()).await?;
        let mut fetched = Prefetched::default();
        for part in image.parts.iter().filter(|part| !part.is_accessory) {
            job.progress(fetched.blobs + fetched.here, None, "blobs");
            breathe().await;
            if part.is_manifest {
                fetched.manifests += 1;
            } else if self.blob_size(repository, &part.digest).await.map_err(InternalFault::from)?.is_some() {
                fetched.here += 1;
            } else {
                let wanted = self.fetch.wanted(repository, &part.digest).await?.ok_or(BlobError::Unknown)?;
                let follower = self.fetch.from_sites(wanted).await?;
                fetched.bytes += follower.whole().await?.size;
                fetched.blobs += 1;
            }
        }
        Ok((fetched.manifests > 0).then_some(fetched))
    }

    /// Explains how a pull of a tag would be served.
    pub async fn why_pull(
        &self,
        _permit: &ProjectPermit,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<WhyPull, ManifestError> {
        let own =
            self.store.meta().artifact(repository, &Reference::Tag(tag.clone())).await.map_err(InternalFault::from)?;
        let Some(place) = self.mirror.place(repository).filter(|_| own.is_none()) else {
            return own
                .map(|_| WhyPull { upstreams: Vec::new(), failures: Vec::new(), plan: None })
                .ok_or(ManifestError::Unknown);
        };
        let standings = self.mirror.standings();
        let rests = |id: u32| standings.iter().any(|(is, how)| is.id == id && how.resting);
        let upstreams = place.upstreams.iter().map(|is| (is.name.clone(), rests(is.id))).collect();
        let failures = place
            .upstreams
            .iter()
            .filter_map(|is| Some((is.name.clone(), self.mirror.last_error(is)?.to_string())))
            .collect();
        Ok(WhyPull { upstreams, failures, plan: Some(self.mirror.plan(&place, tag).await?) })
    }

    /// The proxy cache.
    #[must_use]
    pub const fn mirror(&self) -> &super::Mirror {
        &self.mirror
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_who_is_called_like_the_project_is_not_taken_for_it() {
        for (name, is_of_docker_hub, in_path, is_named) in [
            ("hub/library/nginx", true, None, true),
            ("hub/nginx", true, None, false),
            ("hub/group/api", false, None, false),
            ("hub/pause", false, Some(true), true),
            ("hub/library/nginx", true, Some(false), false),
            ("hubs/library/nginx", true, Some(true), false),
        ] {
            let project = MirrorProject { project: "hub".parse().unwrap(), open: true, in_path, is_of_docker_hub };
            assert_eq!(project.is_named_in(&name.parse().unwrap()), is_named, "{name}");
        }
    }
}
