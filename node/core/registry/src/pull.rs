//! The path of a pull. A manifest is read and then admitted by the gates; a blob is admitted and then opened.
//!
//! A tag whose newest version is unavailable falls back to an earlier one: see [`crate::outage`].

use std::pin::pin;
use std::sync::Arc;

use auth::policy::{Permit, ProjectPermit, PullRight};
use cache::{Plan, Served};
use client::UpstreamHealth;
use client::preset::RegistryVendor;
use content::{Blob, BlobError, ManifestError, PullRefusal, ReadableBlob};
use model::entry::ProjectEntry;
use model::proxied::ProxySettings;
use model::registry_of;
use projects::IN_PATH;
use protocol::{Digest, ProjectName, Reference, RepositoryName, Tag};
use serde_json::json;
use storage::audit::{AuditDraft, AuditEvent};

use crate::Registry;
use crate::outage::fallback::{TagAnswer, TagRequest};

/// A proxy project that serves requests naming a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyProject {
    /// The project.
    pub project: ProjectName,
    /// Whether anonymous clients may pull from it.
    pub open: bool,
    /// The project's setting [`IN_PATH`].
    pub in_path: Option<bool>,
    /// Set for a cache of Docker Hub, where every name is `OWNER/NAME`.
    is_of_docker_hub: bool,
    /// The upstream that the request names, if the project has other registries too.
    only_upstream: Option<u32>,
}

impl ProxyProject {
    /// The tag of this project that holds the named registry's image for `tag`; `None` if there can be none.
    #[must_use]
    pub fn tag_for(&self, tag: &Tag) -> Option<Tag> {
        self.only_upstream.map_or_else(|| Some(tag.clone()), |upstream| cache::qualified_tag(tag, upstream))
    }

    /// Whether a runtime has already prefixed a name with this project, as with containerd's `override_path`. The
    /// upstream may have an owner with the project's name, so only Docker Hub's names are unambiguous.
    #[must_use]
    pub fn is_named_in(&self, name: &RepositoryName) -> bool {
        name.project_str() == self.project.as_str()
            && self.in_path.unwrap_or_else(|| self.is_of_docker_hub && name.path().contains('/'))
    }
}

/// An explanation of how a pull would be served.
#[derive(Clone, Debug, Default)]
pub struct WhyPull {
    /// The upstreams that would be queried, each with its health.
    pub upstreams: Vec<(String, UpstreamHealth)>,
    /// Those of them for which this site is known to have no login.
    pub without_login: Vec<String>,
    /// The plan for the pull; `None`: the image was pushed here, and no upstream is queried.
    pub plan: Option<Plan>,
}

impl Registry {
    /// Returns the manifest that a client gets for a reference. `head`: only the digest, type and size are needed.
    ///
    /// A client that resolves a tag to attach something gets the tag's own version: no override, and no fallback.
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
        let proxied = self.content.proxied_for(permit);
        let may_lack_parts = proxied.is_some() || self.site.member().is_some();
        let needs_no_bytes = head && (proxied.is_none() || !self.gates.is_gated(permit));
        let request = match reference {
            Reference::Tag(tag) if !(head && permit.is_for_push()) => {
                Some(TagRequest { permit, tag, id: request, reserve: &reserve })
            }
            Reference::Tag(_) | Reference::Digest(_) => None,
        };
        if permit.has_overrides()
            && let Some(request) = &request
            && let Some(served) = Box::pin(self.pull_overridden(permit, (request.tag, head), &reserve)).await?
        {
            return Ok(served);
        }
        // In a block, so that the two steps share their space in the request's future.
        let newest = {
            let newest = pin!(self.content.read_manifest(permit, proxied, reference, needs_no_bytes));
            match &request {
                None => newest.await,
                Some(request) => match self.read_tag_in_time(request, newest).await {
                    TagAnswer::Newest(newest) => newest,
                    TagAnswer::Earlier(served) => return Ok(Some(served)),
                },
            }
        };
        if let Some(request) = &request
            && let Some(answer) = self.earlier_version(request, &newest).await
        {
            return answer.map(Some);
        }
        if let (Some(request), Err(ManifestError::Fetch(_))) = (&request, &newest)
            && let Ok(Some(digest)) = self.newest_version(permit.repository(), request.tag)
        {
            self.gates.admit_digest(permit, &digest)?;
        }
        let mut served = newest?;
        match (self.gates.admit_manifest(permit, &mut served, &reserve).await, &request) {
            (Ok(true), _) => {}
            (Err(ManifestError::Refused(refusal)), Some(request)) => {
                return Box::pin(self.fall_back_when_refused(request, &served)).await.map(Some).ok_or(refusal.into());
            }
            (outcome, _) => return outcome.map(|_| None),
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

    /// Reads a manifest for the node's internal use.
    pub async fn read_manifest(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<Served, ManifestError> {
        let mut served = self.content.read_manifest(permit, self.content.proxied_for(permit), reference, false).await?;
        self.gates.admit_manifest(permit, &mut served, |_| Some(())).await?;
        Ok(served)
    }

    /// Returns the proxy projects for the registry `ns`, ordered by upstream priority and then by age.
    #[must_use]
    pub fn proxy_projects_for(&self, ns: &str) -> Vec<ProxyProject> {
        self.model.read(|snapshot| {
            let Some(upstream) = snapshot.upstreams().meant_by(ns) else { return Vec::new() };
            let ranked = snapshot.projects().filter_map(|project| {
                let at = ProxySettings::upstreams_of(&project.settings).iter().position(|id| *id == upstream.id)?;
                Some(((at, project.settings.id), project))
            });
            let mut ranked: Vec<_> = ranked.collect();
            ranked.sort_unstable_by_key(|(rank, _)| *rank);
            let mut vendors = upstream.kind.parse().ok().into_iter().chain(RegistryVendor::of_host(ns));
            let is_docker_hub = vendors.any(|vendor| vendor == RegistryVendor::DockerHub);
            let is_other_registry =
                |id: &u32| snapshot.upstreams().get(*id).is_some_and(|it| registry_of(it) != registry_of(upstream));
            let has_other_registries =
                |project: &ProjectEntry| project.proxied.iter().flat_map(|it| &it.upstreams).any(is_other_registry);
            let to_proxy_project = |project: &ProjectEntry| ProxyProject {
                only_upstream: has_other_registries(project).then_some(upstream.id),
                project: project.name.clone(),
                open: upstream.open && project.settings.public,
                in_path: project.settings.metadata.get(IN_PATH).map(|value| value == "true"),
                // Docker Hub is also reached through other mirrors, whose type does not reveal that.
                is_of_docker_hub: is_docker_hub || project.name.as_str() == "dockerhub",
            };
            ranked.into_iter().map(|(_, project)| to_proxy_project(project)).collect()
        })
    }

    /// Explains how a pull of a tag would be served.
    pub async fn why_pull(
        &self,
        _permit: &ProjectPermit,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<WhyPull, ManifestError> {
        let own = self.store.meta().artifact(repository, &Reference::Tag(tag.clone()))?;
        let Some(proxied) = self.cache.proxied(repository).filter(|_| own.is_none()) else {
            return (own.is_some() || self.override_here(repository, tag)?.is_some())
                .then(WhyPull::default)
                .ok_or(ManifestError::Unknown);
        };
        let upstreams = proxied.upstreams.iter().map(|it| (it.name.clone(), self.cache.health(it))).collect();
        let anonymous = proxied.upstreams.iter().filter(|it| self.cache.has_login_for(it) == Some(false));
        let without_login = anonymous.map(|it| it.name.clone()).collect();
        Ok(WhyPull { upstreams, without_login, plan: Some(self.cache.plan(&proxied, tag).await?) })
    }

    /// Opens a blob, or its download, for reading.
    ///
    /// A missing blob is fetched only if a manifest of this repository, or the record of one, names it
    /// (`Transfers::wanted`). `Transfers::from_sites` then checks the region, and starts or joins the single download of that
    /// digest from other sites (`transfer/src/peers.rs`). The client streams it as it arrives.
    pub async fn read_blob(&self, permit: &Permit<PullRight>, digest: &Digest) -> Result<ReadableBlob, BlobError> {
        self.gates.admit_blob(permit, digest).await?;
        self.watch_blob(permit, digest);
        let found = self.content.read_blob_in(permit, self.content.proxied_for(permit), digest).await;
        if found.as_ref().is_err_and(BlobError::is_unavailable) {
            self.recheck_images();
        }
        found
    }

    /// Whether clients are sent to the bucket for blobs.
    #[must_use]
    pub fn redirects(&self) -> bool {
        self.store.redirects()
    }

    /// Returns a signed URL of a blob that the gates admit; `None` if the node has to serve it.
    #[base::boxed]
    pub async fn blob_url(&self, permit: &Permit<PullRight>, digest: &Digest) -> Result<Option<String>, BlobError> {
        self.gates.admit_blob(permit, digest).await?;
        Ok(self.content.blob_url(permit, digest).await?.inspect(|_| self.watch_blob(permit, digest)))
    }

    /// Finds a blob without opening it (HEAD). A blob that a read would fetch counts as present.
    pub async fn blob(&self, permit: &Permit<PullRight>, digest: &Digest) -> Result<Blob, BlobError> {
        self.gates.admit_blob(permit, digest).await?;
        let found = self.content.blob_by_name(permit, digest).await?;
        self.content.if_permitted(permit, found)?.ok_or(BlobError::Unknown)
    }

    /// Counts a pull that served the manifest's content, not just its name.
    pub fn count_pull(&self, permit: &Permit<PullRight>, reference: &Reference, digest: &Digest) {
        if is_use(permit, reference) {
            self.pulls.count(permit.repository(), *digest, reference, self.clock.now());
        }
    }

    /// Renews the time of an image's last pull, and counts none. A runtime that has the image only checks its name
    /// before it starts it, and fails if retention has deleted it.
    pub fn note_check(&self, permit: &Permit<PullRight>, reference: &Reference, digest: &Digest) {
        if is_use(permit, reference) {
            self.pulls.note(permit.repository(), *digest, reference, 0, self.clock.now());
        }
    }

    /// Logs a pull that a gate or a denial rejected. Runtimes retry, so repeats are counted.
    pub fn log_refused_pull(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
        refusal: &PullRefusal,
        request: &Arc<str>,
    ) {
        let after = Some(json!({ "digest": refusal.digest(), "objection": refusal.reason() }));
        let told = AuditEvent { after, ..self.audit.pull_event(permit, reference).refused("DENIED") };
        self.audit.sink().log_repeated(AuditDraft { act: self.audit.act(&self.audit.puller(permit), request), told });
    }
}

/// Whether a read shows that the image is in use. A push does not: Helm and ORAS read their manifest back by its digest,
/// to tag it.
fn is_use(permit: &Permit<PullRight>, reference: &Reference) -> bool {
    let is_read_back = permit.is_for_push() && matches!(reference, Reference::Digest(_));
    !permit.ignores_pulls() && !is_read_back
}

impl Registry {
    /// Whether a tag was pushed and waits for the gates.
    #[must_use]
    pub fn is_tag_held(&self, permit: &Permit<PullRight>, tag: &Tag) -> bool {
        self.gates.is_tag_held(permit, tag)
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
            let project = ProxyProject {
                project: "hub".parse().unwrap(),
                open: true,
                in_path,
                is_of_docker_hub,
                only_upstream: None,
            };
            assert_eq!(project.is_named_in(&name.parse().unwrap()), is_named, "{name}");
        }
    }
}
