//! Tags, manifests and referrers at the source and the destination, whichever of them is this registry.
//!
//! This registry is read as a client without rights would read it, so gates and denials apply. It is written by the
//! ordinary push path, so quotas, audit and held tags apply.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::Actor;
use auth::policy::{Authorizer, Permit, RepositoryRight};
use cache::CachedManifest;
use client::{ContentSample, ManifestAnswer, RemoteChange, SourceTime, UpstreamError};
use model::publishing::{Arrival, Audience, WayIn};
use model::replication_selection::is_attachment;
use model::{MADE_BY_ROBOT, ModelError};
use projects::NewProject;
use protocol::media_type::OCI_INDEX;
use protocol::placement::PlacedImage;
use protocol::selection::subject_of;
use protocol::{Digest, MediaType, Reference, RepositoryName, Tag};
use registry::ManifestPush;
use serde_json::{Value, json};
use storage::meta::{ActorOrigin, Page, StoredManifest};
use tokio::sync::OwnedMutexGuard;

use crate::attachments::TypedReferrer;
use crate::concurrency::Locked;
use crate::error::TransferError;
use crate::plan::PAGE;
use crate::transfer::{Attempt, Provenance, Transfer, parsed};

/// The most tags of one repository.
const MAX_TAGS: usize = 200_000;

/// Whether a manifest with this artifact type is a container image or an index of them.
pub(super) fn is_image(artifact_type: Option<&MediaType>) -> bool {
    const CONFIGS: [&str; 2] =
        ["application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json"];
    artifact_type.is_none_or(|kind| CONFIGS.contains(&kind.as_str()))
}

impl Transfer<'_> {
    pub(super) fn permit<R: RepositoryRight>(&self, repository: &RepositoryName) -> Permit<R> {
        let run = self.run;
        let actor = Actor { name: format!("replication rule {}", run.rule.id).into(), via: ActorOrigin::default() };
        let actor = registry::marked(&actor, &registry::of_upstream(&run.upstream));
        Authorizer::new(Arc::clone(&run.replication.model)).permit_of_rule(
            actor,
            repository,
            self.project.get().copied(),
        )
    }

    pub(super) fn request(&self) -> Arc<str> {
        self.run.job.info().id.into()
    }

    /// Rejects a repository that no rule may copy. It is checked again before each image.
    pub(super) fn check_repository(&self) -> Result<(), TransferError> {
        let (replication, here) = (self.run.replication, &self.here);
        if replication.cache.proxied(here).is_some() {
            return Err(TransferError::Lasting(format!("{} is a proxy project: rules do not use it", here.project())));
        }
        self.check_project()?;
        if self.run.rule.pulls {
            replication.projects.check_region(here)?;
        } else if replication.projects.residency_of(here).is_some() {
            let why =
                "a replication policy keeps this repository within its allowed regions, so no rule pushes it outside";
            return Err(TransferError::lasting(why));
        }
        Ok(())
    }

    /// Guards against project takeover: a rule refers to names, and any account can take a free one. So a project that
    /// an ordinary account or a robot created after the rule was saved is neither written to nor, under a name that the
    /// rule spells out, sent. A transfer keeps to its first project.
    pub(super) fn check_project(&self) -> Result<(), TransferError> {
        let (rule, selection, name) = (&self.run.rule, &self.run.selection, self.here.project());
        let found = self.run.replication.model.read(|snapshot| {
            let project = snapshot.project(&name)?;
            let is_of_administrator = snapshot.owner_of(project).is_some_and(|owner| owner.is.administrator)
                && !project.settings.metadata.contains_key(MADE_BY_ROBOT);
            Some((project.scope, is_of_administrator || project.settings.created < rule.updated))
        });
        let Some((scope, is_meant)) = found else { return Ok(()) };
        let is_named = rule.pulls || selection.spells_project(name.as_str());
        if is_named && !is_meant {
            return Err(TransferError::Lasting(format!(
                "the project {name} was created after this rule was saved, and not by an administrator: if the rule is meant \
                 for it, save the rule again"
            )));
        }
        if *self.project.get_or_init(|| scope) != scope {
            return Err(TransferError::Lasting(format!("the name {name} has passed to another project")));
        }
        Ok(())
    }

    /// The labels of an artifact at the source.
    pub(super) fn labels_of(&self, digest: &Digest) -> Vec<String> {
        if self.run.rule.pulls {
            return self.labels.get().and_then(|labels| labels.get(digest)).cloned().unwrap_or_default();
        }
        self.run.replication.label_names(&self.here, digest)
    }
}

impl Attempt<'_> {
    pub(super) async fn lock(&self, what: Locked, digest: Digest) -> OwnedMutexGuard<()> {
        let run = self.of.run;
        run.replication.state.busy.hold(((!run.rule.pulls).then_some(run.upstream.id), what, digest)).await
    }

    /// The tags that the rule selects, before its labels are looked at.
    pub(super) async fn source_tags(&self) -> Result<BTreeSet<Tag>, TransferError> {
        let (of, selection) = (self.of, &self.of.run.selection);
        if of.run.rule.pulls && selection.needs_labels() {
            let labels = self.client.harbor_labels(&of.there).await?;
            of.labels.get_or_init(|| labels);
        }
        let exact = selection.exact_tags();
        let exact: Option<BTreeSet<Tag>> =
            exact.map(|tags| tags.into_iter().filter_map(|tag| tag.parse().ok()).collect());
        let mut tags = match exact.filter(|_| of.run.rule.pulls) {
            Some(tags) => tags,
            None => {
                let listed = self.list_tags(of.run.rule.pulls).await?;
                if listed.is_none() && of.run.rule.pulls && selection.exact_repositories().is_some() {
                    return Err(TransferError::Lasting(format!("{} has no such repository", of.run.upstream.name)));
                }
                let listed = listed.unwrap_or_default();
                of.listed.get_or_init(|| listed).clone()
            }
        };
        self.check_for_lone_signatures(&tags)?;
        tags.retain(|tag| selection.takes_tag(tag));
        Ok(tags)
    }

    /// Reports a repository whose tags are all signatures, which are copied only with their images. A wildcard passes
    /// over it with a line in the log; a rule that names it fails.
    fn check_for_lone_signatures(&self, tags: &BTreeSet<Tag>) -> Result<(), TransferError> {
        if tags.is_empty() || !tags.iter().all(is_attachment) {
            return Ok(());
        }
        let why = "nothing is copied, because the repository has only signatures, and a rule copies those only with \
                   a tagged image: use another tool for it, such as `skopeo sync`";
        if self.of.run.selection.exact_repositories().is_some() {
            return Err(TransferError::lasting(why));
        }
        self.of.record(why);
        Ok(())
    }

    /// The order in which tags are copied. Other registries take the last one that arrives for the newest.
    pub(super) async fn oldest_first(&self, tags: BTreeSet<Tag>) -> Result<Vec<Tag>, TransferError> {
        if self.of.run.rule.pulls {
            return Ok(Vec::from_iter(tags));
        }
        let mut images =
            self.of.run.replication.placement.placed_images(&self.of.here).await.map_err(TransferError::lasting)?;
        images.sort_unstable_by(PlacedImage::cmp_age);
        let ranks: BTreeMap<&str, usize> =
            images.iter().flat_map(|image| &image.tags).map(String::as_str).zip(0..).collect();
        let mut tags = Vec::from_iter(tags);
        tags.sort_by_cached_key(|tag| ranks.get(tag.as_str()).copied().unwrap_or(usize::MAX));
        Ok(tags)
    }

    /// The age of an image at the source.
    pub(super) async fn source_time(&self, digest: &Digest) -> Result<Option<SourceTime>, TransferError> {
        let (of, run) = (self.of, self.of.run);
        if !run.rule.pulls {
            return Ok(run.replication.content.first_pushed(&of.here, digest)?.map(SourceTime::Pushed));
        }
        let pushed = if run.order.dry_run { None } else { self.pushed_there(digest).await? };
        Ok(Some(pushed.map_or_else(|| SourceTime::Copied(run.job.created()), SourceTime::Pushed)))
    }

    /// The tags of the other registry, or of this one. `None`: it has no such repository.
    async fn list_tags(&self, there: bool) -> Result<Option<BTreeSet<Tag>>, TransferError> {
        let (of, mut tags) = (self.of, BTreeSet::<Tag>::new());
        loop {
            let page = if there {
                self.client.tags(&of.there, tags.last(), 10 * PAGE).await?.map(|page| (page.tags, page.more))
            } else {
                base::workers::yield_now().await;
                let page = Page::after(tags.last(), PAGE);
                of.run.replication.store.meta().tags(&of.here, page)?.map(|page| (page.items, page.more))
            };
            let Some((page, more)) = page else { return Ok(None) };
            let before = tags.len();
            tags.extend(page);
            if tags.len() > MAX_TAGS {
                return Err(TransferError::Lasting(format!("it has more than {MAX_TAGS} tags: name those to copy")));
            }
            if !more || tags.len() == before {
                return Ok(Some(tags));
            }
        }
    }

    /// Refuses to pull an image that only the login opens into a public project that the rule does not name.
    pub(super) async fn check_publishing(&self, tag: &Tag, digest: Digest) -> Result<(), TransferError> {
        let run = self.of.run;
        let project = self.of.here.project();
        let is_public = run.replication.model.read(|it| it.project(&project).is_some_and(|it| it.settings.public));
        let is_named = !run.rule.namespace.is_empty() || run.upstream.publishes_all;
        let arrival = Arrival { way: WayIn::PullRule, project, target: Audience::public_if(is_public), is_named };
        let is_decided = !run.rule.pulls || !arrival.depends_on_source() || !self.client.has_login();
        if is_decided || self.digest_here(&Reference::Digest(digest))?.is_some() {
            return Ok(());
        }
        let sample = ContentSample::Existing(digest, Some(tag.clone()));
        let source = Audience::public_if(self.client.is_public(&self.of.there, &sample).await?);
        arrival.check(source).map_err(TransferError::lasting)
    }

    /// Creates the destination's project as a private one, here or at a Harbor.
    pub(super) async fn ensure_project(&self) -> Result<(), TransferError> {
        let (of, replication, project) = (self.of, self.of.run.replication, self.of.here.project());
        if !of.run.rule.pulls {
            if of.run.upstream.kind == "harbor" && self.client.ensure_harbor_project(&of.there).await? {
                of.record("created the project there, as a private one");
            }
            return Ok(());
        }
        if replication.model.read(|snapshot| snapshot.project(&project).is_some()) {
            return of.check_project();
        }
        let act = replication.audit.act(of.permit::<auth::policy::PushRight>(&of.here).actor(), &of.request());
        match replication.projects.make_project(&act, NewProject::named(project.clone()), None).await {
            Ok(_) => of.record(&format!("created the project {project}, as a private one")),
            Err(ModelError::Exists(_)) => {}
            Err(ModelError::NotHere) => {
                return Err(TransferError::Lasting(format!("this site can't create projects: create {project} first")));
            }
            Err(error) => return Err(TransferError::lasting(error)),
        }
        of.check_project()
    }

    pub(super) fn digest_here(&self, reference: &Reference) -> Result<Option<Digest>, TransferError> {
        Ok(self.of.run.replication.store.meta().artifact(&self.of.here, reference)?.map(|view| view.digest))
    }

    async fn digest_there(&self, reference: &Reference) -> Result<Option<Digest>, TransferError> {
        match self.client.head(&self.of.there, reference).await {
            Err(error) => self.absent_or(reference, error).await,
            Ok(found) => Ok(found.map(|described| described.digest)),
        }
    }

    /// Treats a rejection as absence where it can mean that. Many registries reject a repository that does not exist
    /// yet, and Artifactory a tag. The tag list decides; without one, the following push does.
    async fn absent_or<T>(&self, reference: &Reference, error: UpstreamError) -> Result<Option<T>, TransferError> {
        let UpstreamError::Denied { status, .. } = error else { return Err(error.into()) };
        let pushes = !self.of.run.rule.pulls;
        let list = || async {
            match self.list_tags(true).await {
                Err(TransferError::Upstream(UpstreamError::Denied { .. })) => Ok(None),
                listed => listed,
            }
        };
        let is_absent = match reference {
            Reference::Digest(_) => pushes,
            Reference::Tag(tag) => match self.of.listed_there.get_or_try_init(list).await? {
                Some(listed) => !listed.contains(tag),
                None if !pushes && status == 403 && subject_of(tag).is_some() => {
                    self.of.record(&format!("{tag}: refused, as is the list of tags; if it exists, it was not copied"));
                    true
                }
                None => pushes,
            },
        };
        if is_absent { Ok(None) } else { Err(error.into()) }
    }

    pub(super) async fn at_source(&self, reference: &Reference) -> Result<Option<Digest>, TransferError> {
        if self.of.run.rule.pulls { self.digest_there(reference).await } else { self.digest_here(reference) }
    }

    pub(super) async fn at_destination(&self, reference: &Reference) -> Result<Option<Digest>, TransferError> {
        if self.of.run.rule.pulls { self.digest_here(reference) } else { self.digest_there(reference).await }
    }

    pub(super) async fn manifest_there(&self, reference: &Reference) -> Result<Option<StoredManifest>, TransferError> {
        match self.client.manifest(&self.of.there, reference, None).await {
            Ok(ManifestAnswer::Here(it)) => {
                Ok(Some(StoredManifest { digest: it.digest, media_type: it.media_type, bytes: it.bytes }))
            }
            Ok(ManifestAnswer::Absent | ManifestAnswer::NotModified) => Ok(None),
            Err(error) => self.absent_or(reference, error).await,
        }
    }

    pub(super) async fn is_image_at_source(&self, digest: Digest) -> Result<bool, TransferError> {
        match self.of.run.replication.store.meta().artifact(&self.of.here, &Reference::Digest(digest))? {
            Some(view) => Ok(is_image(view.artifact_type.as_ref())),
            None => Ok(is_image(parsed(&self.source_manifest(digest).await?)?.artifact_type())),
        }
    }

    pub(super) async fn source_manifest(&self, digest: Digest) -> Result<StoredManifest, TransferError> {
        let (of, reference) = (self.of, Reference::Digest(digest));
        let found = if !of.run.rule.pulls {
            match of.run.replication.registry.read_manifest(&of.permit(&of.here), &reference).await?.found {
                CachedManifest::Here(stored) => Some(stored),
                CachedManifest::Described { .. } => None,
            }
        } else if let Some(stored) = of.run.replication.store.meta().manifest(&of.here, &reference)? {
            Some(stored)
        } else {
            self.manifest_there(&reference).await?
        };
        found.ok_or_else(|| TransferError::Lasting(format!("the source lacks the manifest {digest}")))
    }

    /// Returns a manifest's children, from local data if possible, because some registries count every manifest that is
    /// read.
    pub(super) async fn children_of(&self, digest: Digest) -> Result<Vec<Digest>, TransferError> {
        if !self.of.run.rule.pulls && self.digest_here(&Reference::Digest(digest))?.is_some() {
            return Ok(self.of.run.replication.content.parts_named(&self.of.here, &digest)?.1);
        }
        self.selected_children(&self.source_manifest(digest).await?)
    }

    fn referrers_here(&self, subject: &Digest) -> Result<Vec<Digest>, TransferError> {
        let page = Page { after: None, limit: protocol::manifest::MAX_DESCRIPTORS };
        let listing = self.of.run.replication.store.meta().referring(&self.of.here, subject, page)?;
        if listing.more {
            return Err(TransferError::Lasting(format!("{subject} has more than {} referrers", listing.items.len())));
        }
        Ok(listing.items)
    }

    async fn referrers_there(&self, subject: &Digest) -> Result<Vec<TypedReferrer>, TransferError> {
        match self.client.referrers(&self.of.there, subject, None).await {
            Err(UpstreamError::Denied { .. }) if self.of.run.order.dry_run => Ok(Vec::new()),
            listed => Ok(listed?.into_iter().map(|referrer| (referrer.digest, referrer.artifact_type)).collect()),
        }
    }

    pub(super) async fn source_referrers(&self, subject: &Digest) -> Result<Vec<TypedReferrer>, TransferError> {
        let (of, mut alive) = (self.of, Vec::new());
        if !of.run.rule.pulls {
            for digest in self.referrers_here(subject)? {
                let view = of.run.replication.store.meta().artifact(&of.here, &Reference::Digest(digest))?;
                alive.push((digest, view.and_then(|view| view.artifact_type)));
            }
            return Ok(alive);
        }
        for (digest, kind) in self.referrers_there(subject).await? {
            // A referrers tag may still list a manifest that was deleted. One that is refused fails when it is copied.
            let reference = Reference::Digest(digest);
            let is_alive = self.digest_here(&reference)?.is_some()
                || match self.digest_there(&reference).await {
                    Err(error) if error.is_passing() => return Err(error),
                    found => !matches!(found, Ok(None)),
                };
            if is_alive {
                alive.push((digest, kind));
            }
        }
        Ok(alive)
    }

    pub(super) async fn destination_referrers(&self, subject: &Digest) -> Result<BTreeSet<Digest>, TransferError> {
        if self.of.run.rule.pulls {
            return Ok(self.referrers_here(subject)?.into_iter().collect());
        }
        Ok(self.referrers_there(subject).await?.into_iter().map(|(digest, _)| digest).collect())
    }

    /// Returns whether the destination lists the manifest among the referrers of its subject by itself.
    pub(super) async fn put_manifest(
        &self,
        manifest: &StoredManifest,
        reference: &Reference,
        Provenance { origin, time: source_time }: Provenance<'_>,
    ) -> Result<bool, TransferError> {
        let of = self.of;
        if of.run.order.dry_run {
            return Ok(true);
        }
        if of.run.rule.pulls {
            let tags = if let Reference::Tag(tag) = reference { vec![tag.clone()] } else { Vec::new() };
            let (media_type, body) = (Some(manifest.media_type.clone()), manifest.bytes.clone());
            let (registry, is_partial) = (&of.run.replication.registry, !of.run.rule.platforms.is_empty());
            let push = ManifestPush {
                reference: Reference::Digest(manifest.digest),
                tags,
                media_type,
                body,
                source_time,
                is_partial,
                refuses_blocked: false,
            };
            if registry.push_manifest(&of.permit(&of.here), push, &of.request()).await?.is_held {
                of.record(&format!("{reference}: the tag is held until the image passes the project's gates"));
            }
            return Ok(true);
        }
        let content = (&manifest.media_type, manifest.bytes.clone());
        match self.client.put_manifest((&of.there, reference), content, origin, source_time).await? {
            RemoteChange::Done => Ok(false),
            RemoteChange::DoneAndListed => Ok(true),
            RemoteChange::CameFromThere => Err(TransferError::CameFromThere),
        }
    }

    /// Adds a referrer to the fallback tag of the referrers API, or removes it with `None`.
    pub(super) async fn change_referrers_tag(
        &self,
        subject: &Digest,
        digest: Digest,
        referrer: Option<&StoredManifest>,
    ) -> Result<(), TransferError> {
        let hash: String = subject.hex().chars().take(64).collect();
        let tag = Reference::Tag(format!("{}-{hash}", subject.algorithm()).parse().map_err(TransferError::lasting)?);
        let stored = self.manifest_there(&tag).await?.filter(|index| index.digest != *subject);
        let index: Value = stored.and_then(|index| serde_json::from_slice(&index.bytes).ok()).unwrap_or_default();
        let mut entries = index["manifests"].as_array().cloned().unwrap_or_default();
        let before = entries.len();
        entries.retain(|entry| entry["digest"] != digest.to_string());
        if let Some(referrer) = referrer {
            let parts = parsed(referrer)?;
            let entry = protocol::Descriptor {
                media_type: referrer.media_type.clone(),
                digest,
                size: referrer.bytes.len() as u64,
                artifact_type: parts.artifact_type().cloned(),
                annotations: parts.annotations().clone(),
            };
            entries.push(json!(entry));
        } else if entries.len() == before {
            return Ok(());
        }
        self.put_there(&tag, &own_index(json!({ "manifests": entries }))?).await
    }

    /// Pushes a manifest that is not a copy from this registry.
    pub(super) async fn put_there(&self, tag: &Reference, manifest: &StoredManifest) -> Result<(), TransferError> {
        let (content, origin) = ((&manifest.media_type, manifest.bytes.clone()), self.origin_to_send(None)?);
        self.client.put_manifest((&self.of.there, tag), content, &origin, None).await?;
        Ok(())
    }
}

/// An OCI index with these members.
pub(super) fn own_index(mut index: Value) -> Result<StoredManifest, TransferError> {
    (index["schemaVersion"], index["mediaType"]) = (json!(2), json!(OCI_INDEX));
    let (bytes, media_type) = (bytes::Bytes::from(index.to_string()), OCI_INDEX.parse::<MediaType>());
    Ok(StoredManifest {
        digest: Digest::sha256(&bytes),
        media_type: media_type.map_err(TransferError::lasting)?,
        bytes,
    })
}
