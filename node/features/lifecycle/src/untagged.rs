//! Deletes manifests that nothing references any more, once they are old enough.
//!
//! Deletes are records, so one site is enough. The deleting transaction checks again that nothing references the
//! manifest. A manifest that never had a tag may be part of an index that is still being pushed, so it gets the same
//! grace period as a blob.
//!
//! Such a delete can be undone, and loses to a tag that another site set concurrently. So signatures and other attachments of
//! the deleted image stay for the period of a hold. An image stays if a site uses it, or serves it in place of its
//! tag's newest version.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::workers::yield_now;
use content::KeepReason;
use protocol::view::Topic;
use protocol::{Digest, ProjectName, Reference, RepositoryName, Timestamp};
use storage::error::InternalError;
use storage::meta::{AuditContext, LinkOf, Page, Pager};

use crate::Lifecycle;
use crate::late_records::LateRecords;

/// Most versions of a tag that are read to find when it left a manifest.
const HISTORY: usize = 1000;

/// Selects the untagged manifests to delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UntaggedFilter {
    /// The minimum time since a manifest was pushed and since it last had a tag.
    pub older_than: Duration,
    /// Limits deletion to this project.
    pub project: Option<ProjectName>,
}

/// Manifests to delete along with deleted ones, each if it was pushed no later than its time.
type Along = BTreeMap<Digest, Timestamp>;

/// The state of an image that has signatures or other attachments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SubjectFate {
    /// The repository never had it: signatures may be kept apart from their images.
    Unknown,
    /// It exists, or may be restored.
    MayBeUsed,
    /// It was deleted long enough ago.
    Gone,
}

impl Lifecycle {
    /// Deletes the manifests that `untagged` selects, and returns their number. A dry run counts only the first round,
    /// not manifests that only those reference.
    ///
    /// # Errors
    /// [`InternalError`]; earlier deletes remain in effect.
    pub(super) async fn delete_untagged(
        &self,
        untagged: &UntaggedFilter,
        dry_run: bool,
        act: &AuditContext,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<u64, InternalError> {
        let (mut repositories, mut deleted) = (self.store.meta().walk_repositories(untagged.project.as_ref()), 0);
        let mut late = self.late_records(untagged.older_than).await?;
        while !stop()
            && let Some(repository) = &repositories.next().await?
        {
            deleted +=
                self.delete_untagged_of(repository, (untagged.older_than, &mut late), dry_run, act, stop).await?;
        }
        Ok(deleted)
    }

    async fn delete_untagged_of(
        &self,
        repository: &RepositoryName,
        (older_than, late): (Duration, &mut LateRecords),
        dry_run: bool,
        act: &AuditContext,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<u64, InternalError> {
        let (mut along, mut left, mut needed, mut deleted) = (Along::new(), None, None, 0);
        if self.model.is_behind_on(repository) || self.site.check_carried(repository).is_err() {
            tracing::info!(%repository, "untagged manifests stay: this site may lack the project's newest tags");
            return Ok(0);
        }
        let Some(placed) = self.placement.untagged_placed(repository).await else {
            tracing::warn!(%repository, "untagged manifests stay: the images that policies select can't be listed");
            return Ok(0);
        };
        if !dry_run {
            let orphans = self.detach_orphans(repository, (older_than, late), act, stop).await?;
            along.extend(orphans.into_iter().map(|orphan| (orphan, Timestamp(u64::MAX))));
        }
        loop {
            let (mut after, before) = (None, deleted);
            loop {
                // No `Pager`: one page may pass any number of tagged manifests, so it needs a thread.
                let (meta, name) = (self.store.meta().clone(), repository.clone());
                let page = self.scope.run_blocking("find untagged", move || meta.untagged(&name, after, 256)).await??;
                after = page.items.last().map(|(digest, _)| *digest);
                self.read_late_records(late).await?;
                for (digest, pushed) in &page.items {
                    let mut goes = along.get(digest).is_some_and(|by| pushed <= by);
                    if !goes {
                        let left = match &left {
                            Some(left) => left,
                            None => left.insert(self.left_by_tags(repository).await?),
                        };
                        let since = left.get(digest).map_or(*pushed, |left| *left.max(pushed));
                        goes = self.is_old_enough(*pushed, left.get(digest), older_than)
                            && !late.any_between(repository, *pushed, since);
                    }
                    goes = goes && !self.is_kept(repository, digest, &placed, None);
                    goes = goes && !self.waits_for_subject(repository, digest, late)?;
                    if goes && needed.is_none() {
                        match self.needed_at_sites(repository).await {
                            Ok(found) => needed = Some(found),
                            Err(error) => {
                                tracing::warn!(%repository, %error, "untagged manifests stay: sites may still serve them");
                                return Ok(deleted);
                            }
                        }
                    }
                    goes = goes && !self.is_kept(repository, digest, &placed, needed.as_ref());
                    if goes && (dry_run || self.delete_one(repository, (digest, *pushed), &mut along, act).await?) {
                        deleted += 1;
                    }
                }
                if !page.more || stop() {
                    break;
                }
            }
            // Manifests that only the deleted ones referenced are now untagged.
            if deleted == before || dry_run || stop() {
                return Ok(deleted);
            }
        }
    }

    /// `needed` is `None` until the sites have been asked.
    fn is_kept(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        placed: &BTreeSet<Digest>,
        needed: Option<&BTreeSet<Digest>>,
    ) -> bool {
        KeepReason::ALL.iter().any(|reason| match reason {
            KeepReason::Policy | KeepReason::Unchecked => placed.contains(digest),
            KeepReason::PendingTag => self.gates.is_awaited(repository, digest),
            KeepReason::TagOverride => self.registry.is_kept_by_override(repository, digest, &[]),
            KeepReason::InUse | KeepReason::Rollback | KeepReason::Fallback => {
                needed.is_some_and(|it| it.contains(digest))
            }
            // A tag names such an image.
            KeepReason::Immutable | KeepReason::Conflict => false,
            KeepReason::RecentPull | KeepReason::PushedHere => false,
        })
    }

    fn is_old_enough(&self, pushed: Timestamp, left: Option<&Timestamp>, older_than: Duration) -> bool {
        let was_tagged = left.is_some();
        let since = left.map_or(pushed, |left| pushed.max(*left));
        let now = self.clock.now();
        (was_tagged || self.store.is_past_lease(pushed, now)) && since.plus(older_than) <= now
    }

    /// Whether a manifest is a referrer of a deleted image that may yet come back.
    fn waits_for_subject(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        late: &LateRecords,
    ) -> Result<bool, InternalError> {
        let view = self.store.meta().artifact(repository, &Reference::Digest(*digest))?;
        let Some(subject) = view.and_then(|view| view.subject) else { return Ok(false) };
        Ok(self.fate_of(repository, &subject, Duration::ZERO, late)? == SubjectFate::MayBeUsed)
    }

    /// Removes the attachment tags of images that are gone, and returns the manifests that have no tag left.
    async fn detach_orphans(
        &self,
        repository: &RepositoryName,
        (older_than, late): (Duration, &mut LateRecords),
        act: &AuditContext,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Vec<Digest>, InternalError> {
        let (mut orphans, mut after) = (Vec::new(), None);
        loop {
            let subjects;
            (subjects, after) = self.content.attached_subjects(repository, after)?;
            for subject in subjects {
                self.read_late_records(late).await?;
                if self.fate_of(repository, &subject, older_than, late)? == SubjectFate::Gone {
                    self.store.make_room();
                    let act = AuditContext { at: self.clock.now(), ..act.clone() };
                    orphans.extend(self.content.detach(repository, &subject, &act).await?);
                }
            }
            if after.is_none() || stop() {
                return Ok(orphans);
            }
            yield_now().await;
        }
    }

    /// Returns the state of an attachment's subject. It counts as gone no sooner than `wait` after its delete.
    fn fate_of(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
        wait: Duration,
        late: &LateRecords,
    ) -> Result<SubjectFate, InternalError> {
        let meta = self.store.meta();
        let Some(project) = meta.scope(&repository.project())? else { return Ok(SubjectFate::Unknown) };
        if self.content.lists(repository, &Reference::Digest(*subject))?
            || meta.hold_of(&LinkOf { repository: repository.clone(), project }, subject)?.is_some()
        {
            return Ok(SubjectFate::MayBeUsed);
        }
        let heads = meta.heads(&Topic::manifest(project, repository, subject))?;
        let Some(deleted) = heads.iter().map(|head| head.record.time().moment()).max() else {
            return Ok(SubjectFate::Unknown);
        };
        let wait = wait.max(self.store.hold_period());
        let is_gone = deleted.plus(wait) <= self.clock.now() && !late.any_between(repository, deleted, deleted);
        Ok(if is_gone { SubjectFate::Gone } else { SubjectFate::MayBeUsed })
    }

    /// Returns, for each manifest, the last time that a tag moved away from it or was deleted.
    async fn left_by_tags(&self, repository: &RepositoryName) -> Result<BTreeMap<Digest, Timestamp>, InternalError> {
        let mut left: BTreeMap<Digest, Timestamp> = BTreeMap::new();
        let mut tags = Pager::new(|last, limit| self.store.meta().tags_ever(repository, Page::after(last, limit)));
        while let Some(tag) = tags.next().await? {
            yield_now().await;
            let mut next: Option<Timestamp> = None;
            for version in self.store.meta().tag_history(repository, &tag, HISTORY)? {
                if let (Some(digest), Some(next)) = (version.digest, next) {
                    let last = left.entry(digest).or_insert(next);
                    *last = next.max(*last);
                }
                next = Some(version.at);
            }
        }
        Ok(left)
    }

    /// Deletes a manifest if it is still unreferenced. Its children follow.
    async fn delete_one(
        &self,
        repository: &RepositoryName,
        (digest, pushed): (&Digest, Timestamp),
        along: &mut Along,
        act: &AuditContext,
    ) -> Result<bool, InternalError> {
        let meta = self.store.meta();
        let (_, children) = self.content.parts_named(repository, digest)?;
        self.store.make_room();
        let act = AuditContext { at: self.clock.now(), ..act.clone() };
        let deleted = meta.delete_untagged(repository, digest, pushed, self.store.due(), act).await;
        if !projects::or_skipped(deleted, false)? {
            return Ok(false);
        }
        // A part that was pushed again since may be meant for another index.
        along.extend(children.into_iter().map(|child| (child, pushed)));
        self.registry.refresh_labels();
        Ok(true)
    }
}
