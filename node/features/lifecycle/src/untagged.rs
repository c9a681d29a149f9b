//! Deletes manifests that nothing references any more, once they are old enough.
//!
//! Deletes are records, so one site is enough. The deleting transaction checks again that nothing references the
//! manifest. A manifest that never had a tag may be part of an index that is still being pushed, so it gets the same
//! grace period as a blob.
//!
//! Such a delete can be undone, and loses to a tag that another site set concurrently. So signatures and other attachments of
//! the deleted image stay for the period of a hold.
//!
//! Whatever keeps an image from retention keeps it here too: both ask a [`RetentionSurvey`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::node::GcReport;
use base::workers::yield_now;
use protocol::record::ScopeId;
use protocol::view::Topic;
use protocol::{Digest, ProjectName, Reference, RepositoryName, Timestamp};
use storage::error::InternalError;
use storage::meta::{AuditContext, LinkOf, Page, Pager};

use crate::Lifecycle;
use crate::late_records::LateRecords;
use crate::retention::evaluation::RetentionSurvey;

/// Most versions of a tag that are read to find when it left a manifest.
const HISTORY: usize = 1000;

/// Most manifests of one round: as many as a repository may have images.
const MAX_CANDIDATES: usize = 500_000;

/// Selects the untagged manifests to delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UntaggedFilter {
    /// The minimum time since a manifest was pushed and since it last had a tag.
    pub older_than: Duration,
    /// Limits deletion to this project.
    pub project: Option<ProjectName>,
}

/// The result of a run, counted in manifests.
#[derive(Debug, Default)]
pub(crate) struct UntaggedTally {
    pub(crate) deleted: u64,
    kept: u64,
    undecided: u64,
    /// The cause for the last undecided one.
    doubt: Option<String>,
}

impl UntaggedTally {
    pub(crate) const fn added_to(&self, report: GcReport) -> GcReport {
        GcReport { untagged: self.deleted, untagged_kept: self.kept, untagged_undecided: self.undecided, ..report }
    }

    /// The lines for a job's log about the manifests that stay.
    pub(crate) fn remarks(&self) -> impl Iterator<Item = String> {
        let kept = (self.kept > 0).then(|| format!("untagged manifests that a rule or a guard keeps: {}", self.kept));
        let doubt = self.doubt.as_ref().map(|why| format!("untagged manifests that wait: {} ({why})", self.undecided));
        kept.into_iter().chain(doubt)
    }
}

/// The inputs and the result of a run.
struct UntaggedRun<'a> {
    older_than: Duration,
    dry_run: bool,
    act: &'a AuditContext,
    stop: &'a (dyn Fn() -> bool + Sync),
    late: LateRecords,
    /// That of the last project with a candidate, so that its repositories share one query to the sites.
    survey: Option<(ScopeId, RetentionSurvey)>,
    tally: UntaggedTally,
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
    /// Deletes the manifests that `untagged` selects and that nothing keeps. A dry run counts only the first round, not
    /// manifests that only those reference.
    ///
    /// # Errors
    /// [`InternalError`]; earlier deletes remain in effect.
    pub(super) async fn delete_untagged(
        &self,
        untagged: &UntaggedFilter,
        dry_run: bool,
        act: &AuditContext,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<UntaggedTally, InternalError> {
        let mut repositories = self.store.meta().walk_repositories(untagged.project.as_ref());
        let older_than = untagged.older_than;
        let late = self.late_records(older_than).await?;
        let mut run =
            UntaggedRun { older_than, dry_run, act, stop, late, survey: None, tally: UntaggedTally::default() };
        while !stop()
            && let Some(repository) = &repositories.next().await?
        {
            Box::pin(self.delete_untagged_of(repository, &mut run)).await?;
        }
        Ok(run.tally)
    }

    async fn delete_untagged_of(
        &self,
        repository: &RepositoryName,
        run: &mut UntaggedRun<'_>,
    ) -> Result<(), InternalError> {
        if self.model.is_behind_on(repository) || self.site.check_carried(repository).is_err() {
            tracing::info!(%repository, "untagged manifests stay: this site may lack the project's newest tags");
            return Ok(());
        }
        let (mut along, mut left, mut decided) = (Along::new(), None, BTreeSet::new());
        if !run.dry_run {
            let orphans = self.detach_orphans(repository, (run.older_than, &mut run.late), run.act, run.stop).await?;
            along.extend(orphans.into_iter().map(|orphan| (orphan, Timestamp(u64::MAX))));
        }
        loop {
            let before = run.tally.deleted;
            let (mut candidates, complete) = self.old_untagged(repository, run, &along, &mut left).await?;
            candidates.retain(|(digest, _)| decided.insert(*digest));
            if !candidates.is_empty() {
                self.delete_unguarded(repository, run, (&candidates, &Arc::new(complete)), &mut along).await?;
            }
            // Manifests that only the deleted ones referenced are now untagged.
            if run.tally.deleted == before || run.dry_run || (run.stop)() {
                return Ok(());
            }
        }
    }

    /// The unreferenced manifests that are old enough, and those of them for which no index is expected, since they have
    /// had a tag or go along with another. `left` caches [`Self::left_by_tags`].
    async fn old_untagged(
        &self,
        repository: &RepositoryName,
        run: &mut UntaggedRun<'_>,
        along: &Along,
        left: &mut Option<BTreeMap<Digest, Timestamp>>,
    ) -> Result<(Vec<(Digest, Timestamp)>, BTreeSet<Digest>), InternalError> {
        let (mut candidates, mut complete, mut after) = (Vec::new(), BTreeSet::new(), None);
        loop {
            // No `Pager`: one page may pass any number of tagged manifests, so it needs a thread.
            let (meta, name) = (self.store.meta().clone(), repository.clone());
            let page = self.scope.run_blocking("find untagged", move || meta.untagged(&name, after, 256)).await??;
            after = page.items.last().map(|(digest, _)| *digest);
            self.read_late_records(&mut run.late).await?;
            for (digest, pushed) in page.items {
                let mut is_complete = along.get(&digest).is_some_and(|by| pushed <= *by);
                if !is_complete {
                    let left = match &*left {
                        Some(left) => left,
                        None => left.insert(self.left_by_tags(repository).await?),
                    };
                    let since = left.get(&digest).map_or(pushed, |left| pushed.max(*left));
                    if since.plus(run.older_than) > self.clock.now() || run.late.any_between(repository, pushed, since)
                    {
                        continue;
                    }
                    is_complete = left.contains_key(&digest);
                }
                if !self.waits_for_subject(repository, &digest, &run.late)? {
                    candidates.push((digest, pushed));
                    complete.extend(is_complete.then_some(digest));
                }
            }
            if !page.more || (run.stop)() || candidates.len() >= MAX_CANDIDATES {
                return Ok((candidates, complete));
            }
        }
    }

    /// Deletes the candidates that nothing keeps.
    async fn delete_unguarded(
        &self,
        repository: &RepositoryName,
        run: &mut UntaggedRun<'_>,
        (candidates, complete): (&[(Digest, Timestamp)], &Arc<BTreeSet<Digest>>),
        along: &mut Along,
    ) -> Result<(), InternalError> {
        let Some(project) = self.model.read(|snapshot| snapshot.project(&repository.project()).cloned()) else {
            return Ok(());
        };
        let began = run.act.at;
        let known = run.survey.take().filter(|(scope, survey)| *scope == project.scope && survey.is_current());
        let new = || (project.scope, RetentionSurvey::new(self, Arc::clone(&project), self.clock.now()));
        let (_, survey) = run.survey.insert(known.unwrap_or_else(new));
        let guards = match survey.untagged_guards(repository, candidates, complete).await {
            Ok(guards) => guards,
            Err(error) => {
                tracing::warn!(%repository, %error, "untagged manifests stay: what keeps them can't be read");
                run.tally.undecided += candidates.len() as u64;
                run.tally.doubt = Some("what keeps them can't be read: see the node's log".into());
                return Ok(());
            }
        };
        for (digest, pushed) in candidates {
            if (run.stop)() || !survey.is_current() {
                break;
            } else if guards.keeps(digest, *pushed)
                || self.is_pulled_since(repository, digest, began).await?
                || survey.is_needed_now(repository, digest).await?
            {
                run.tally.kept += 1;
            } else if let Some(why) = guards.doubt() {
                run.tally.undecided += 1;
                run.tally.doubt = Some(why.to_owned());
            } else if run.dry_run || self.delete_one(repository, (digest, *pushed), along, run.act).await? {
                run.tally.deleted += 1;
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }

    /// Whether a client of this site has pulled a manifest while the run went on.
    async fn is_pulled_since(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        began: Timestamp,
    ) -> Result<bool, InternalError> {
        self.placement.record_pulls().await?;
        let view = self.store.meta().artifact(repository, &Reference::Digest(*digest))?;
        Ok(view.is_some_and(|view| view.pulled >= Some(began)))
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
