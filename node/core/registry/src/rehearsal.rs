//! Pulls, pushes and deletes that are decided and not carried out, for `why denied`. They call what the real operations
//! call, down to the store's own transaction, which is then discarded ([`storage::meta::MetaStore::rehearsal`]).

use std::sync::Arc;

use auth::policy::{DeleteRight, Permit, PullRight, PushRight, Step};
use content::{ArtifactError, ManifestError, TagError};
use protocol::manifest::ManifestKind;
use protocol::{Digest, Manifest, Reference, Tag};
use serde_json::json;
use storage::error::InternalError;
use storage::meta::{DeletedManifest, DeletedRepository, DeletedTo, MetaError, PublishManifest};
use storage::store::StoreError;
use transfer::FetchError;

use crate::{PullObstacle, Registry};

/// A real delete first frees the ballast, so a full disk does not stop it.
const fn is_full(error: &InternalError) -> bool {
    matches!(error, InternalError::Store(StoreError::Meta(MetaError::Full)))
}

fn step(rule: &'static str, outcome: impl Into<String>) -> Step {
    Step { rule, outcome: outcome.into() }
}

impl Registry {
    /// Fails as a pull would. Other sites are not asked whether they have the image.
    #[base::boxed]
    pub async fn rehearse_pull(
        &self,
        permit: &Permit<PullRight>,
        reference: Option<&Reference>,
        steps: &mut Vec<Step>,
    ) -> Result<(), ArtifactError> {
        let name = permit.repository();
        self.projects.check_region(name).map_err(ManifestError::from)?;
        let Some(reference) = reference else { return Ok(()) };
        let forecast = self.forecast_pull(name, reference).await?;
        let is_cached = self.cache.proxied(name).is_some();
        let online = forecast.pull.online();
        let needs_sites = !is_cached && matches!(online, Err(PullObstacle::NotStored | PullObstacle::PartlyStored));
        let is_stranded = needs_sites && self.is_alone().await;
        let fallback = forecast.pull.offline.as_ref().ok().copied().filter(|_| is_stranded);
        let version = fallback.or(forecast.served_version());
        if let Some(digest) = &version {
            // A block needs no bytes, so it comes before the failure to fetch them.
            self.gates.admit_digest(permit, digest).inspect_err(|error| {
                if let ManifestError::Refused(refusal) = error {
                    steps.push(step("refused", refusal.reason()));
                    steps.extend(refusal.objections().first().map(|it| step("advice", it.advice.clone())));
                }
            })?;
        }
        if let Some(error) = forecast.failure() {
            return Err(ManifestError::from(error.clone()).into());
        }
        if matches!(online, Err(PullObstacle::Unknown)) {
            return Err(ManifestError::Unknown.into());
        } else if is_stranded && fallback.is_none() {
            return Err(ManifestError::from(FetchError::Unreachable("this site has no link".into())).into());
        } else if needs_sites {
            steps.push(step("image", "its newest version is not whole at this site: see `portolan why pull`"));
        }
        // A cache may have to ask for the tag's present version. Otherwise an override or a fallback may have chosen one.
        let chosen = version.filter(|_| !is_cached || forecast.fetch_error.is_some()).map(Reference::Digest);
        Ok(self.gates.rehearse_pull(permit, chosen.as_ref().unwrap_or(reference), steps).await?)
    }

    /// Fails as the push of the smallest new image would: to a tag, or to a new one. For a digest it is pushed without a tag.
    #[base::boxed]
    pub async fn rehearse_push(
        &self,
        permit: &Permit<PushRight>,
        reference: Option<&Reference>,
        request: &Arc<str>,
        steps: &mut Vec<Step>,
    ) -> Result<(), ManifestError> {
        let name = permit.repository();
        self.projects.check_region(name)?;
        let project = self.store.meta().project(&name.project())?;
        if project.is_none() && !self.creates_projects() {
            return Err(ManifestError::NoProject);
        }
        self.store.uploads().admit().map_err(StoreError::from)?;
        let Some(project) = project else {
            steps.push(step("push", "it creates the project, as a private one"));
            return Ok(());
        };
        let media_type = ManifestKind::Index.media_type();
        let sample = json!({ "schemaVersion": 2, "manifests": [], "annotations": { "request": **request } });
        let body = bytes::Bytes::from(sample.to_string());
        let digest = Digest::sha256(&body);
        let tags: Vec<Tag> = match reference {
            Some(Reference::Tag(tag)) => vec![tag.clone()],
            None => Vec::from_iter(digest.to_string().replace(':', ".").parse().ok()),
            Some(Reference::Digest(named)) => {
                self.gates.admit_push(name, named, &[]).await?;
                // A manifest that the repository has adds nothing to the quota.
                if self.store.meta().artifact(name, &Reference::Digest(*named))?.is_some() {
                    return Ok(());
                }
                Vec::new()
            }
        };
        let parsed = Manifest::parse(&body, Some(&media_type))?;
        let act = self.audit.act(permit.actor(), request);
        let publish = PublishManifest::of(name, digest, &parsed, body, self.store.due(), act);
        let publish = self.under_rules_of(&project, permit, PublishManifest { tags, ..publish });
        let quota = publish.quota;
        let (is_held, home) = self.gates.rehearse_publish(publish).await?;
        if let Some(limit) = quota {
            let left = limit.saturating_sub(self.store.meta().quota_usage(&project.name)?);
            let left = base::typed_size::rounded_size(left);
            steps.push(step("quota", format!("an image is refused if it adds more than {left}")));
        }
        steps.extend(is_held.then(|| step("gates", "the tag waits until its image has passed the project's gates")));
        steps.extend(home.map(|home| step("home", format!("the tag is committed at {home}, which answers"))));
        Ok(())
    }

    /// Fails as the delete of a tag would.
    pub async fn rehearse_tag_delete(
        &self,
        permit: &Permit<DeleteRight>,
        tag: &Tag,
        request: &Arc<str>,
    ) -> Result<(), TagError> {
        let act = self.audit.act(permit.actor(), request);
        match self.delete_tag_in(&self.store.meta().rehearsal(), permit, tag, act).await {
            Err(TagError::Internal(fault)) if is_full(&fault) => Ok(()),
            outcome => outcome,
        }
    }

    /// Fails as the delete of the whole repository would. Its first step makes the checks for all its images.
    pub async fn rehearse_repository_delete(
        &self,
        permit: &Permit<DeleteRight>,
        request: &Arc<str>,
    ) -> Result<(), ManifestError> {
        let name = permit.repository();
        self.check_delete(permit.holder(), name, None)?;
        let act = self.audit.act(permit.actor(), request);
        let meta = self.store.meta().rehearsal();
        match meta.delete_repository(name, (&DeletedTo::Nothing, 1), self.store.due(), act).await {
            Ok(DeletedRepository::NotHome(site)) => Err(ManifestError::NotHome(site)),
            Ok(_) | Err(MetaError::Full) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Fails as a registry client's delete of a manifest would.
    pub async fn rehearse_manifest_delete(
        &self,
        permit: &Permit<DeleteRight>,
        digest: &Digest,
        request: &Arc<str>,
    ) -> Result<(), ManifestError> {
        let act = self.audit.act(permit.actor(), request);
        let is_cached = || self.content.cached_image(permit.repository(), &Reference::Digest(*digest)).is_some();
        match self.delete_manifest_in(&self.store.meta().rehearsal(), permit, digest, act).await {
            Ok(DeletedManifest::Absent) if !is_cached() => Err(ManifestError::Unknown),
            Ok(DeletedManifest::NotHome(site)) => Err(ManifestError::NotHome(site)),
            Err(ManifestError::Internal(fault)) if is_full(&fault) => Ok(()),
            outcome => outcome.map(drop),
        }
    }
}
