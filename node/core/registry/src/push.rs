//! The path of a manifest push: validation, the project, the quota, and publication through the gates. The blobs
//! have arrived before, by [`crate::uploads`].

use std::sync::Arc;

use api_types::webhooks::RegistryEventType;
use audit::SiteEvent;
use auth::policy::{Permit, PushRight};
use base::config::ProjectCreation;
use bytes::Bytes;
use client::source_time::SourceTime;
use content::{Blob, BlobError, Content, MAX_TAGS, ManifestError, SMALL_BLOB};
use model::ModelError;
use model::publishing::Audience;
use projects::NewProject;
use protocol::{Digest, Manifest, MediaType, ProjectName, Reference, RepositoryName, Tag};
use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::error::InternalError;
use storage::meta::{AuditContext, MetaError, Operation, PublishManifest, StoredProject};

use crate::Registry;

/// A request to push a manifest.
#[derive(Clone, Debug)]
pub struct ManifestPush {
    /// The digest that it must have, or a tag.
    pub reference: Reference,
    /// Additional tags for it (`?tag=`).
    pub tags: Vec<Tag>,
    /// The media type that the client declared.
    pub media_type: Option<MediaType>,
    /// The exact bytes.
    pub body: Bytes,
    /// For a copy from another registry: its age there.
    pub source_time: Option<SourceTime>,
    /// Whether an index may lack some of its children.
    pub is_partial: bool,
    /// Whether a blocked image is refused, and a deployment without its images. A replication rule stores both, so that
    /// its runs do not keep failing.
    pub refuses_blocked: bool,
}

/// A manifest that is durably stored in the repository.
#[derive(Clone, Debug)]
pub struct PushedManifest {
    /// Its digest.
    pub digest: Digest,
    /// The digest of its subject.
    pub subject: Option<Digest>,
    /// The tags that now point to it, or will if they are pending.
    pub tags: Vec<Tag>,
    /// Whether its tags wait until it passes the gates.
    pub is_held: bool,
}

/// From this share of its quota on, each tagged push to a project causes a warning, as in Harbor.
const WARNING_PERCENT: u128 = 85;

impl Registry {
    /// Publishes a manifest, which is validated, complete and durable when this returns. The work continues if the
    /// client disconnects.
    ///
    /// # Errors
    /// [`ManifestError`]; nothing was written then.
    #[base::boxed]
    pub async fn push_manifest(
        &self,
        permit: &Permit<PushRight>,
        push: ManifestPush,
        request: &Arc<str>,
    ) -> Result<PushedManifest, ManifestError> {
        self.projects.check_region(permit.repository())?;
        let parsed = Manifest::parse(&push.body, push.media_type.as_ref())?;
        let (digest, tags) = Self::name(&push)?;
        if let Some(cache) = self.cache.proxied(permit.repository()).filter(|_| permit.fills_cache()) {
            let stored =
                storage::meta::StoredManifest { digest, media_type: parsed.kind().media_type(), bytes: push.body };
            let dated = Vec::from_iter(tags.iter().map(|tag| (tag.clone(), self.store.now())));
            // Only an administrator who asks for it can fill a cache.
            self.cache.prepare_fill(&cache, true, Audience::Private).await?;
            let blobs = self.cache.fill(&cache, &stored, &parsed, &dated).await?;
            if !blobs.is_empty() {
                return Err(ManifestError::Missing { blobs, children: Vec::new() });
            }
            self.cache.save().await?;
            let told =
                AuditEvent::done(Operation::Create, AuditResource::Artifact, format!("{}@{digest}", cache.repository))
                    .within(permit.repository().project(), permit.project());
            self.audit.record(
                permit.actor(),
                request,
                AuditEvent { after: Some(serde_json::json!({ "cached_from_file": tags })), ..told },
            );
            return Ok(PushedManifest { digest, subject: parsed.subject().map(|it| it.digest), tags, is_held: false });
        }
        if push.refuses_blocked {
            let blobs = Vec::from_iter(parsed.blobs().map(|blob| blob.digest));
            self.gates.admit_push(permit.repository(), &digest, &blobs).await?;
            self.content.check_needed_images(permit.holder(), permit.repository(), &parsed)?;
        }
        let act = self.audit.act(permit.actor(), request);
        let project = self.project_for_push(&permit.repository().project(), &act).await?;
        let project = project.ok_or(ManifestError::NoProject)?;
        let mut publish = PublishManifest::of(permit.repository(), digest, &parsed, push.body, self.store.due(), act);
        if let Some(source) = push.source_time {
            let dated = Box::pin(self.content.time_of_copy((permit.repository(), &digest), &parsed, source));
            publish.source_pushed = Some(dated.await?);
        }
        if push.is_partial && !project.sparse {
            self.content.omit_absent_children(&mut publish, true)?;
        }
        let publish = self.under_rules_of(&project, permit, PublishManifest { tags: tags.clone(), ..publish });
        let (subject, quota) = (publish.subject, publish.quota);
        let again = self.site.is_one_of_several_authorities().then(|| publish.clone());
        let mut outcome = self.gates.publish_or_hold(publish).await;
        if let (Err(ManifestError::Missing { blobs, children }), Some(again)) = (&outcome, again)
            && self.gather_parts(permit, blobs, children).await?
        {
            outcome = self.gates.publish_or_hold(PublishManifest { due: self.store.due(), ..again }).await;
        }
        if let Some(limit) = quota {
            // A push that paused for long may have lost its first layers to the quota. Its client needs to hear the cause.
            if let Err(ManifestError::Missing { .. }) = outcome {
                let (meta, sizes) = (self.store.meta(), parsed.blobs().map(|blob| (blob.digest, blob.size)).collect());
                let (used, adds) = (meta.quota_usage(&project.name)?, meta.added_bytes(&project.name, &sizes)?);
                if adds > limit.saturating_sub(used) {
                    outcome = Err(ManifestError::OverQuota { used, adds, limit });
                }
            }
            let push = (tags.as_slice(), &*permit.actor().name);
            self.log_quota((permit.repository(), digest), push, limit, outcome.as_ref().err());
        }
        let is_held = outcome?;
        if let Some(scope) = permit.project().filter(|_| parsed.kind().is_index() && self.site.member().is_some()) {
            self.complete_pushed_index(scope, permit.repository(), digest).await?;
        }
        self.owe_copies(permit.repository(), digest, &tags).await?;
        Ok(PushedManifest { digest, subject, tags, is_held })
    }

    /// Gives a push the rules of its project, which the store then enforces.
    pub(crate) fn under_rules_of(
        &self,
        project: &StoredProject,
        permit: &Permit<PushRight>,
        publish: PublishManifest,
    ) -> PublishManifest {
        let quota = self.projects.quota_of(&project.name);
        PublishManifest { project: permit.project(), sparse: project.sparse, quota, ..publish }
    }

    /// Whether a push creates a missing project at this site.
    pub(crate) fn creates_projects(&self) -> bool {
        self.project_creation != ProjectCreation::Explicit && self.model.may_govern()
    }

    /// Returns the digest that the body must have, and the push's tags without duplicates.
    fn name(push: &ManifestPush) -> Result<(Digest, Vec<Tag>), ManifestError> {
        let mut tags = push.tags.clone();
        let digest = match &push.reference {
            Reference::Digest(expected) => {
                let actual = Digest::of(expected.algorithm(), &push.body);
                if actual != *expected {
                    return Err(ManifestError::DigestMismatch { expected: *expected, actual });
                }
                actual
            }
            Reference::Tag(tag) => {
                tags.insert(0, tag.clone());
                Digest::sha256(&push.body)
            }
        };
        let mut seen = std::collections::BTreeSet::new();
        tags.retain(|tag| seen.insert(tag.clone()));
        if tags.len() > MAX_TAGS {
            return Err(ManifestError::TooManyTags { found: tags.len() });
        }
        Ok((digest, tags))
    }

    /// Returns a push's project. A missing one is created as private, if the rules allow that.
    pub(crate) async fn project_for_push(
        &self,
        name: &ProjectName,
        act: &AuditContext,
    ) -> Result<Option<StoredProject>, InternalError> {
        if let Some(project) = self.store.meta().project(name)? {
            return Ok(Some(project));
        }
        if !self.creates_projects() {
            return Ok(None);
        }
        if let Some(project) = self.await_project_of_other_authority(name).await? {
            return Ok(Some(project));
        }
        let made = self.projects.make_project(act, NewProject::named(name.clone()), None).await;
        match made {
            // A concurrent push may have created it.
            Ok(_) | Err(ModelError::Exists(_)) => Ok(self.store.meta().project(name)?),
            // It must be created at a site that may govern.
            Err(ModelError::NotHere) => Ok(None),
            Err(ModelError::Meta(error)) => Err(error.into()),
            Err(error) => Err(MetaError::Engine(error.to_string()).into()),
        }
    }

    /// Like [`Registry::blob`], for a client about to push: the blob is retained long enough for the manifest to
    /// arrive.
    pub async fn blob_for_push(&self, permit: &Permit<PushRight>, digest: &Digest) -> Result<Blob, BlobError> {
        self.projects.check_region(permit.repository())?;
        self.content.check_patterns(permit.repository(), digest)?;
        self.transfers.try_small_blob(permit.repository(), digest, SMALL_BLOB).await;
        let row = self.store.hold(permit.repository(), digest).await?;
        // A client that receives 404 uploads the blob again, which replaces a damaged copy.
        Content::usable(digest, row.filter(|row| row.quarantined.is_none()))
    }

    /// Logs that a push was rejected by the project's quota, or has nearly exhausted it.
    pub(crate) fn log_quota(
        &self,
        image: (&RepositoryName, Digest),
        (tags, by): (&[Tag], &str),
        limit: u64,
        refusal: Option<&ManifestError>,
    ) {
        let (kind, message) = match refusal {
            Some(error @ ManifestError::OverQuota { .. }) => (RegistryEventType::QuotaExceed, error.to_string()),
            None if !tags.is_empty() => {
                let used = self.store.meta().project_bytes(&image.0.project()).unwrap_or_default();
                let percent = u128::from(used) * 100 / u128::from(limit.max(1));
                if percent < WARNING_PERCENT {
                    return;
                }
                let quota = base::typed_size::rounded_size(limit);
                (RegistryEventType::QuotaWarning, format!("the project uses {percent}% of its quota of {quota}"))
            }
            Some(_) | None => return,
        };
        let event = SiteEvent::of_image(kind, image, json!({ "message": message }));
        self.audit.log_event(SiteEvent { tags: tags.iter().map(ToString::to_string).collect(), ..event }, Some(by));
    }
}
