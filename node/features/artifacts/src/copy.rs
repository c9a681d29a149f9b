//! Copies artifacts between repositories of this node: content by reference, then each manifest through the normal
//! publishing path. Stateless: a copy that failed half-way is restarted and reuses the parts already there.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use auth::policy::{PULL, Permission, ProjectPermit, Resource, Verb};
use base::workers::yield_now;
use cache::ProxiedRepository;
use content::{ArtifactError, CopyError, CopyPlan, ImageFetch, MAX_LOOKED, ManifestError, proven};
use protocol::{Digest, Manifest, Reference, RepositoryName, Tag};
use registry::PushedManifest;
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::{MetaError, MountBlob, Operation, StoredManifest};
use transfer::FetchError;

use crate::Artifacts;
use crate::TagWrite;
use crate::listing::parse;

const CREATE: Permission = Permission::new(Resource::Artifact, Verb::Create);

/// The most manifests of one copy: an index, its children, and all their accessories.
const MAX_COPIED: usize = 2000;

/// Most tags of one transaction, which other pushes wait for.
const TAGS_AT_ONCE: usize = 100;

/// Most accessories copied along with one manifest.
const MAX_ACCESSORIES: usize = 1000;

/// The source of a copy.
#[derive(Debug)]
pub struct CopySource<'a> {
    /// The permit to pull from the source.
    pub permit: &'a ProjectPermit,
    /// The source repository.
    pub repository: &'a RepositoryName,
    /// The artifact to copy.
    pub reference: &'a Reference,
    /// The one tag that the copy gets. `None`: it gets the artifact's tags.
    pub as_tag: Option<&'a Tag>,
}

/// The result of a copy.
#[derive(Debug)]
pub struct Copied {
    /// The digest of the artifact.
    pub digest: Digest,
    /// All that was published, children first.
    pub manifests: Vec<PushedManifest>,
    /// The tags that were not set, because they name other artifacts.
    pub taken: Vec<Tag>,
}

/// A validated copy.
struct PlannedCopy {
    plan: CopyPlan,
    root: Digest,
    /// The manifests in their order, with their tags.
    order: Vec<(Digest, Vec<Tag>)>,
    taken: Vec<Tag>,
}

impl Artifacts {
    /// Copies an artifact with its children, their accessories, and its tags. The requested tag is overwritten in `to`;
    /// the other tags are copied only where they are free. As in Harbor, nothing is copied if one of the tags is
    /// immutable in `to` and names another artifact there. A copy under one tag is what a pull and a push would do, and
    /// needs only their rights.
    ///
    /// # Errors
    /// `ArtifactError::OfAnother`; `ArtifactError::UnknownArtifact`; `ArtifactError::Accessory`; `ArtifactError::TooMany`;
    /// any error of publishing. See [`CopyError`] for what is copied then.
    #[base::boxed]
    pub async fn copy_artifact<'a>(
        &self,
        permit: &ProjectPermit,
        to: &RepositoryName,
        source: CopySource<'a>,
        request: &Arc<str>,
    ) -> Result<Copied, CopyError<ArtifactError>> {
        proven(source.permit, PULL, source.repository).map_err(CopyError::Refused)?;
        let cache = self.cache.proxied(source.repository);
        let is_pushed = self.resolve(source.repository, source.reference).is_ok();
        let source = CopySource {
            repository: cache.as_ref().filter(|_| !is_pushed).map_or(source.repository, |it| &it.repository),
            ..source
        };
        let PlannedCopy { plan, root, order, taken } =
            self.plan_copy(permit, to, &source).await.map_err(CopyError::Refused)?;
        let sets_tags = order.iter().any(|(_, tags)| !tags.is_empty());
        let mut manifests = Vec::new();
        let copy = async {
            for (digest, mut tags) in order {
                let stored = self.in_source(&source, digest).await?;
                self.mount_blobs(permit, &source, to, &stored, request).await?;
                let pushed = self.content.first_pushed(source.repository, &digest)?;
                while tags.len() > TAGS_AT_ONCE {
                    let batch = tags.split_off(tags.len() - TAGS_AT_ONCE);
                    self.publish_stored(permit, to, stored.clone(), (batch, TagWrite::Move), pushed, request).await?;
                }
                manifests.push(self.publish_stored(permit, to, stored, (tags, TagWrite::Move), pushed, request).await?);
            }
            // Signatures are copied after their image, whose tag a gate has held meanwhile.
            self.gates.promote_held_tags(Some(to)).await;
            Ok(())
        };
        self.content.carry_out(plan, sets_tags, Box::pin(copy)).await?;
        let tags = manifests.iter().filter(|it| it.digest == root).flat_map(|it| &it.tags);
        let after =
            serde_json::json!({ "copied_from": format!("{}@{root}", source.repository), "tags": Vec::from_iter(tags) });
        let told = AuditEvent::done(Operation::Create, AuditResource::Artifact, format!("{to}@{root}"));
        let told = told.within(to.project(), Some(permit.project().scope));
        self.audit.record(permit.actor(), request, AuditEvent { after: Some(after), ..told });
        Ok(Copied { digest: root, manifests, taken })
    }

    /// Fetches the source's content from other sites, and validates the copy.
    async fn plan_copy(
        &self,
        permit: &ProjectPermit,
        to: &RepositoryName,
        source: &CopySource<'_>,
    ) -> Result<PlannedCopy, ArtifactError> {
        proven(permit, if source.as_tag.is_some() { crate::changes::PUSH } else { CREATE }, to)?;
        self.is_own(to)?;
        let regions = self.projects.check_copy_regions((Some(source.permit.project().scope), source.repository), to);
        regions.map_err(ManifestError::from)?;
        let (from, sparse) = (source.repository, permit.project().settings.sparse);
        let (root, subject) = match (self.resolve(from, source.reference), self.cache.proxied(from)) {
            (Err(ArtifactError::UnknownArtifact), Some(cache)) => {
                (self.complete_cached(&cache, source.reference, sparse).await?, None)
            }
            (pushed, _) => pushed.map(|it| (it.digest, it.subject))?,
        };
        if subject.is_some() {
            return Err(ArtifactError::Accessory);
        }
        let (free, taken) = self.tags_for(to, source, &root).await?;
        let mut tags = HashMap::from([(root, free)]);
        let (mut plan, mut order) = (CopyPlan::new(to, sparse), Vec::new());
        for digest in self.in_order(from, to, root, &mut tags).await? {
            let stored = self.in_source(source, digest).await?;
            self.gates.admit_copy((source.permit.holder(), source.permit.project().scope), from, &stored).await?;
            let parsed = parse(&stored.bytes, &stored.media_type)?;
            self.content.check_needed_images(permit.holder(), to, &parsed)?;
            let offered = self.fetch_blobs((from, &digest), &parsed, sparse).await?;
            self.content.plan_manifest(&mut plan, (digest, stored.bytes.len() as u64), &parsed, &offered).await?;
            order.push((digest, tags.remove(&digest).unwrap_or_default()));
        }
        Ok(PlannedCopy { plan, root, order, taken })
    }

    /// Resolves a reference as a pull does, and fetches what the cache lacks of the image.
    async fn complete_cached(
        &self,
        cache: &ProxiedRepository,
        reference: &Reference,
        sparse: bool,
    ) -> Result<Digest, ArtifactError> {
        let (digest, all) = (
            self.cache.manifest(cache, reference, false).await.map_err(ManifestError::from)?.digest(),
            Default::default(),
        );
        let fetch = || ImageFetch { cache: Some(cache), ..ImageFetch::of(&cache.repository, digest, &all) };
        if let Some(obstacle) = self.content.complete_image(fetch()).await?.obstacle.filter(|_| !sparse) {
            let why = format!("a copy needs all platforms, unless its project is sparse: {}", obstacle.summary());
            return Err(ManifestError::from(FetchError::Unreachable(why)).into());
        }
        self.content.complete_attachments(fetch(), true).await;
        Ok(digest)
    }

    async fn in_source(&self, source: &CopySource<'_>, digest: Digest) -> Result<StoredManifest, ArtifactError> {
        let meta = self.store.meta();
        let found = self
            .content
            .stored_manifest(source.repository, self.cache.proxied(source.repository).as_ref(), &digest)
            .await?;
        // During a download, the source's name may have passed to another project.
        let named = meta.scope(source.permit.name())?;
        found.filter(|_| named == Some(source.permit.project().scope)).ok_or(ArtifactError::UnknownArtifact)
    }

    /// Returns the artifact's tags that are copied, and those that name another artifact in `to`.
    async fn tags_for(
        &self,
        to: &RepositoryName,
        source: &CopySource<'_>,
        root: &Digest,
    ) -> Result<(Vec<Tag>, Vec<Tag>), ArtifactError> {
        let (meta, mut copied, mut taken) = (self.store.meta(), Vec::new(), Vec::new());
        let tags = source.as_tag.map_or_else(|| self.all_tags(source.repository, root), |tag| Ok(vec![tag.clone()]))?;
        let immutable = self.projects.immutable_tags(to);
        for tag in tags {
            let reference = Reference::Tag(tag.clone());
            let there = match meta.artifact(to, &reference)? {
                Some(view) => Some(view.digest),
                None => meta.absent_manifest(to, &reference)?,
            };
            if let Some(old) = there {
                immutable.check((to, &tag), old, Some(*root)).map_err(MetaError::Immutable)?;
            }
            let is_named = source.as_tag.is_some() || reference == *source.reference;
            let is_taken = !is_named && there.is_some_and(|other| other != *root);
            if is_taken {
                taken.push(tag)
            } else {
                copied.push(tag)
            }
            yield_now().await;
        }
        Ok((copied, taken))
    }

    /// The pushed and the cached tags of an artifact.
    fn all_tags(&self, repository: &RepositoryName, digest: &Digest) -> Result<Vec<Tag>, ArtifactError> {
        let pushed = self.store.meta().tags_of(repository, digest, MAX_LOOKED + 1)?;
        if pushed.len() > MAX_LOOKED {
            return Err(ArtifactError::TooMany { what: "tags", most: MAX_LOOKED });
        }
        let cached = self.images(repository).into_iter().find(|image| image.digest == *digest);
        let mut tags = cached.map(|image| image.tags).unwrap_or_default();
        tags.extend(pushed.into_iter().map(|tag| tag.name));
        Ok(tags)
    }

    /// Lists every manifest to copy: children before their index, and accessories after their subject. Adds the
    /// attachment tags of signatures and the like to `tags`; existing attachments in `to` are not replaced.
    async fn in_order(
        &self,
        from: &RepositoryName,
        to: &RepositoryName,
        root: Digest,
        tags: &mut HashMap<Digest, Vec<Tag>>,
    ) -> Result<Vec<Digest>, ArtifactError> {
        enum Step {
            Look(Digest),
            Take(Digest),
        }
        let (mut order, mut seen, mut steps) = (Vec::new(), HashSet::new(), vec![Step::Look(root)]);
        while let Some(step) = steps.pop() {
            let digest = match step {
                Step::Take(digest) => {
                    order.push(digest);
                    continue;
                }
                Step::Look(digest) if seen.insert(digest) => digest,
                Step::Look(_) => continue,
            };
            yield_now().await;
            if seen.len() > MAX_COPIED {
                return Err(ArtifactError::TooMany { what: "manifests", most: MAX_COPIED });
            }
            let (pushed, cache) =
                (self.content.pushed_manifest(from, &Reference::Digest(digest)).await?, self.cache.proxied(from));
            let cache = cache.filter(|_| pushed.is_none());
            let found = if cache.is_some() {
                self.content.stored_manifest(from, cache.as_ref(), &digest).await?
            } else {
                pushed
            };
            // A sparse index names children that are absent; publishing decides whether that is allowed.
            let Some(stored) = found else { continue };
            steps.extend(self.about(from, &digest, MAX_ACCESSORIES).await?.into_iter().map(Step::Look));
            let there = self.content.attached(to, &digest)?;
            let mut attached =
                Vec::from_iter(self.content.attached(from, &digest)?.into_iter().map(|(tag, view)| (tag, view.digest)));
            if let Some(cache) = &cache {
                for found in self.cache.known_attachments(cache, &digest).await {
                    let names = self.cache.tags_of(cache, &found);
                    steps.extend(names.is_empty().then_some(Step::Look(found)));
                    attached.extend(
                        names
                            .into_iter()
                            .map(|(tag, _)| (tag, found))
                            .filter(|(tag, _)| protocol::selection::subject_of(tag) == Some(digest)),
                    );
                }
            }
            for (tag, found) in attached {
                if found != root && there.iter().all(|(taken, by)| *taken != tag || by.digest == found) {
                    tags.entry(found).or_default().push(tag);
                    steps.push(Step::Look(found));
                }
            }
            steps.push(Step::Take(digest));
            let parsed = parse(&stored.bytes, &stored.media_type)?;
            steps.extend(parsed.children().iter().map(|child| Step::Look(child.digest)));
        }
        Ok(order)
    }

    /// Fetches a manifest's blobs to this site, and returns the sizes of those that `from` then has locally.
    async fn fetch_blobs(
        &self,
        (from, digest): (&RepositoryName, &Digest),
        manifest: &Manifest,
        sparse: bool,
    ) -> Result<BTreeMap<Digest, u64>, ArtifactError> {
        for digest in HashSet::<Digest>::from_iter(self.content.blobs_at_source(from, digest, manifest)?) {
            match self.transfers.whole_blob(from, &digest).await {
                Ok(()) | Err(FetchError::Absent) => {}
                Err(_) if sparse => {}
                Err(error) => return Err(ManifestError::from(error).into()),
            }
        }
        let mut sizes = BTreeMap::new();
        for blob in manifest.blobs() {
            let size = self.content.blob_size(from, &blob.digest)?;
            sizes.extend(size.map(|size| (blob.digest, size)));
        }
        Ok(sizes)
    }

    /// Mounts into `to` the blobs of a manifest that the source has locally.
    async fn mount_blobs(
        &self,
        permit: &ProjectPermit,
        source: &CopySource<'_>,
        to: &RepositoryName,
        stored: &StoredManifest,
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        let parsed = parse(&stored.bytes, &stored.media_type)?;
        let (from_project, to_project) = (Some(source.permit.project().scope), Some(permit.project().scope));
        let quota = self.projects.quota_of(permit.name());
        for digest in parsed.blobs().map(|blob| blob.digest).collect::<HashSet<_>>() {
            let (from, to) = (source.repository.clone(), to.clone());
            let (act, lease) = (self.audit.act(permit.actor(), request), self.store.lease_end());
            let mount = MountBlob { from, from_project, to, to_project, digest, lease, quota, act };
            self.store.meta().mount_blob(mount).await?;
        }
        Ok(())
    }
}
