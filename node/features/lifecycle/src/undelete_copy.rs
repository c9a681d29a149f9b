//! Copies an image out of a deleted project, into the project that has its name now.

use std::collections::BTreeMap;
use std::sync::Arc;

use artifacts::RecordsError;
use auth::policy::AdminPermit;
use content::{CopyError, CopyPlan, ManifestError};
use model::publishing::{Arrival, Audience, WayIn};
use protocol::record::value::{ManifestValue, ProjectLife, ProjectValue, Value};
use protocol::record::{RecordKind, ScopeId, StoredRecord};
use protocol::selection::ATTACHMENT_SUFFIXES;
use protocol::view::Topic;
use protocol::{Digest, Reference, RepositoryName, Tag};
use storage::meta::closed::ClosedProject;
use storage::meta::{AuditContext, MetaError, PublishManifest, TagVersion};

use crate::Lifecycle;
use crate::undelete::push_of;

/// Levels of indexes within indexes that are copied.
const LEVELS: u8 = 4;

/// A repository, with the deleted project and the open project of its name.
struct SameNameProjects<'a> {
    repository: &'a RepositoryName,
    from: ScopeId,
    into: ScopeId,
    act: AuditContext,
}

/// The plan of a copy.
struct Rescue {
    image: Digest,
    tag: Option<Tag>,
    /// The tags by which cosign attaches something to the manifests of the plan.
    attachments: BTreeMap<Tag, Digest>,
    plan: CopyPlan,
    /// The manifests of the plan, children first.
    order: Vec<Digest>,
}

impl Lifecycle {
    /// Copies an image of the deleted project with this ID into the project that has its name now, with its platforms
    /// and the referrers and cosign's tags that this site stores. An existing tag is not overwritten.
    ///
    /// # Errors
    /// [`RecordsError`]. See [`CopyError`] for the state after a failure.
    #[base::boxed]
    pub async fn undelete_from(
        &self,
        permit: &AdminPermit,
        (repository, reference): (&RepositoryName, Reference),
        id: &str,
        request: &Arc<str>,
    ) -> Result<Digest, CopyError<RecordsError>> {
        let act = self.audit.act(permit.actor(), request);
        let place = self.same_name(repository, id, act).map_err(CopyError::Refused)?;
        let Rescue { image, tag, attachments, plan, order } =
            self.plan_rescue(&place, reference).await.map_err(CopyError::Refused)?;
        let copy = async {
            for digest in order {
                let projects = (repository, place.from, place.into);
                let taken = self.store.take_from_trash(projects, &digest, &place.act, &self.scope).await;
                taken?;
                let pushed = self.last_push(&place, digest)?;
                let found = self.read_pushed(repository, digest, &pushed, &place.act).await?;
                let (_, publish) = found.ok_or(RecordsError::BytesGone)?;
                let attached = attachments.iter().filter(|(_, target)| **target == digest).map(|(name, _)| name);
                let tags = tag.iter().filter(|_| digest == image).chain(attached).cloned().collect();
                let (project, quota) = (Some(place.into), self.projects.quota_of(&repository.project()));
                self.content
                    .publish_with_parts(PublishManifest { project, tags, tags_are_new: true, quota, ..publish })
                    .await?;
            }
            Ok(())
        };
        let sets_tags = tag.is_some() || !attachments.is_empty();
        self.content.carry_out(plan, sets_tags, Box::pin(copy)).await?;
        let owed = self.registry.owe_copies(repository, image, tag.as_slice()).await;
        base::workers::report("the copies that a restored image needs can't be recorded", owed);
        Ok(image)
    }

    fn same_name<'a>(
        &self,
        repository: &'a RepositoryName,
        id: &str,
        act: AuditContext,
    ) -> Result<SameNameProjects<'a>, RecordsError> {
        let name = repository.project();
        let deleted = self.deleted_project(&name, id)?.ok_or(RecordsError::Unknown)?;
        let into = self.store.meta().scope(&name)?.ok_or_else(|| RecordsError::ProjectDeleted(name.clone()))?;
        let is_public = self.store.meta().project(&name)?.is_some_and(|project| project.public);
        // The name in the request is the one that the image had, not a choice of the new project.
        let target = Audience::public_if(is_public);
        let arrival = Arrival { way: WayIn::Restore, project: name, target, is_named: false };
        arrival.check(self.last_audience(&deleted)?)?;
        Ok(SameNameProjects { repository, from: deleted.scope, into, act })
    }

    /// The audience that a project had when it was deleted.
    fn last_audience(&self, deleted: &ClosedProject) -> Result<Audience, MetaError> {
        /// A delete that was confirmed follows the first one.
        const GENERATIONS: usize = 4;
        let meta = self.store.meta();
        let mut versions = meta.held_records(deleted.closings.clone())?;
        for _ in 0..GENERATIONS {
            let earlier = versions.iter().filter_map(|held| held.record.body()).flat_map(|body| &body.prev);
            versions = meta.held_records(earlier.copied().collect())?;
            let is_public = |held: &StoredRecord| match Value::read(RecordKind::PROJECT, held.value.as_deref()?) {
                Ok(Value::Project(ProjectValue { life: ProjectLife::Open(settings), .. })) => Some(settings.public),
                _ => None,
            };
            if let Some(was_public) = versions.iter().filter_map(is_public).reduce(|one, other| one && other) {
                return Ok(Audience::public_if(was_public));
            }
        }
        Ok(Audience::Private)
    }

    async fn plan_rescue(&self, place: &SameNameProjects<'_>, reference: Reference) -> Result<Rescue, RecordsError> {
        self.projects
            .check_copy_regions((Some(place.from), place.repository), place.repository)
            .map_err(ManifestError::from)?;
        let (image, tag) = match &reference {
            Reference::Digest(digest) => (*digest, None),
            Reference::Tag(tag) => {
                let digest = self.last_target(place, tag)?.ok_or(RecordsError::Unknown)?;
                if self.content.lists(place.repository, &reference)? {
                    return Err(ManifestError::TagExists(tag.clone()).into());
                }
                (digest, Some(tag.clone()))
            }
        };
        let plan = CopyPlan::new(place.repository, false);
        let mut rescue = Rescue { image, tag, attachments: BTreeMap::new(), plan, order: Vec::new() };
        self.plan_tree(place, &mut rescue, image, LEVELS).await?;
        let mut records = self.store.meta().walk_scope(place.from);
        while let Some(page) = records.next_page().await? {
            for (repository, referrer, pushed) in page.iter().filter_map(push_of) {
                if repository == *place.repository && pushed.subject.is_some_and(|subject| rescue.plan.has(&subject)) {
                    match self.plan_tree(place, &mut rescue, referrer, LEVELS).await {
                        Ok(()) | Err(RecordsError::Unknown | RecordsError::BytesGone) => {}
                        Err(error) => return Err(error),
                    }
                }
            }
        }
        self.plan_attachments(place, &mut rescue).await?;
        Ok(rescue)
    }

    /// Adds the manifests that cosign's tags attach to those of the plan, and to these in turn. A gate may need them.
    async fn plan_attachments(&self, place: &SameNameProjects<'_>, rescue: &mut Rescue) -> Result<(), RecordsError> {
        let mut next = 0;
        while let Some(subject) = rescue.order.get(next).copied() {
            next += 1;
            let stem = subject.to_string().replace(':', "-");
            for suffix in ATTACHMENT_SUFFIXES {
                let Ok(tag) = format!("{stem}{suffix}").parse::<Tag>() else { continue };
                let Some(digest) = self.last_target(place, &tag)? else { continue };
                if self.content.lists(place.repository, &Reference::Tag(tag.clone()))? {
                    continue;
                }
                match self.plan_tree(place, rescue, digest, LEVELS).await {
                    Ok(()) => {
                        rescue.attachments.insert(tag, digest);
                    }
                    Err(RecordsError::Unknown | RecordsError::BytesGone) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// The manifest that a tag named when its project was deleted.
    fn last_target(&self, place: &SameNameProjects<'_>, tag: &Tag) -> Result<Option<Digest>, MetaError> {
        let heads = self.store.meta().heads(&Topic::tag(place.from, place.repository, tag))?;
        Ok(heads.first().and_then(|live| TagVersion::read(live).ok()?.digest))
    }

    /// Adds a manifest to the plan, after its children.
    async fn plan_tree(
        &self,
        place: &SameNameProjects<'_>,
        rescue: &mut Rescue,
        digest: Digest,
        levels: u8,
    ) -> Result<(), RecordsError> {
        if rescue.plan.has(&digest) {
            return Ok(());
        }
        let pushed = self.last_push(place, digest)?;
        let offered = self.store.look_into_trash((place.repository, place.from), &digest, &self.scope).await?;
        let found = self.read_pushed(place.repository, digest, &pushed, &place.act).await?;
        let (manifest, publish) = found.ok_or(RecordsError::BytesGone)?;
        for child in publish.children.iter().filter(|_| levels > 0) {
            match Box::pin(self.plan_tree(place, rescue, *child, levels - 1)).await {
                // The new project may have this child itself.
                Ok(()) | Err(RecordsError::Unknown | RecordsError::BytesGone) => {}
                Err(error) => return Err(error),
            }
        }
        match self
            .content
            .plan_manifest(&mut rescue.plan, (digest, publish.bytes.len() as u64), &manifest, &offered)
            .await
        {
            Err(ManifestError::Missing { .. }) => return Err(RecordsError::BytesGone),
            planned => planned?,
        }
        rescue.order.push(digest);
        Ok(())
    }

    /// The record of a manifest that was alive when its project was deleted.
    fn last_push(&self, place: &SameNameProjects<'_>, digest: Digest) -> Result<ManifestValue, RecordsError> {
        let heads = self.store.meta().heads(&Topic::manifest(place.from, place.repository, &digest))?;
        heads.first().and_then(push_of).map(|(_, _, pushed)| pushed).ok_or(RecordsError::Unknown)
    }
}
