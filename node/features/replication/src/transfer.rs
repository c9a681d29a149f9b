//! One task: compares the tags of a repository on both sides, and copies each image with its children, referrers and
//! cosign tags. Whatever the destination has already is left alone, so a task can start again at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use base::cost::Mutex;
use client::{RemoteName, SourceTime, UpstreamClient};
use protocol::record::governed::RuleTrigger;
use protocol::selection::subject_of;
use protocol::{Digest, Manifest, Reference, RepositoryName, Tag};
use storage::meta::{StoredManifest, TagVersion};

use crate::concurrency::{Locked, Work, side_by_side};
use crate::error::TransferError;
use crate::ledger::{Change, StoredTask};
use crate::run::{BLOBS_AT_ONCE, Run};

/// Tags of one repository that are copied at the same time.
pub(super) const TAGS_AT_ONCE: usize = 4;

/// The maximum nesting depth of indexes and referrers, and the most manifests of one tag.
const MAX_DEPTH: usize = 16;
const MAX_MANIFESTS: usize = 50_000;

/// The number of a tag's versions compared with the other side.
const HISTORY: usize = 100;

/// The interval for storing a running task's log.
const SAVE_EVERY: Duration = Duration::from_secs(2);

pub(super) struct Transfer<'a> {
    pub(super) run: &'a Run<'a>,
    /// The repository in this registry, and in the other one.
    pub(super) here: RepositoryName,
    pub(super) there: RemoteName,
    pub(super) task: &'a Mutex<StoredTask>,
    /// All tags of the source, if they were listed.
    pub(super) listed: OnceLock<BTreeSet<Tag>>,
    /// All tags of the other registry, listed after it has refused one; `None` if it refuses the list too.
    pub(super) listed_there: tokio::sync::OnceCell<Option<BTreeSet<Tag>>>,
    /// The labels at a Harbor that is pulled from.
    pub(super) labels: OnceLock<BTreeMap<Digest, Vec<String>>>,
    /// The digests that a dry run has counted.
    pub(super) counted: Mutex<BTreeSet<Digest>>,
    /// The blobs that the other registry was found to have.
    pub(super) blobs_there: Mutex<BTreeSet<Digest>>,
    /// The project of `here`, once it is known.
    pub(super) project: OnceLock<protocol::record::ScopeId>,
    /// The tags of the newest images, if the rule counts them.
    newest: OnceLock<BTreeSet<Tag>>,
    failures: Mutex<Vec<String>>,
    saved: Mutex<Duration>,
}

/// The details that go with each manifest of one image.
#[derive(Clone, Copy)]
pub(super) struct Provenance<'a> {
    /// The registry where the change was first made.
    pub(super) origin: &'a str,
    /// `None` for a referrer, since no rule depends on its age.
    pub(super) time: Option<SourceTime>,
}

/// One attempt to copy one tag.
pub(super) struct Attempt<'a> {
    pub(super) of: &'a Transfer<'a>,
    pub(super) client: UpstreamClient,
    /// The manifests whose attachments were compared, and how many manifests were read.
    pub(super) seen: Mutex<(BTreeSet<Digest>, usize)>,
    /// The failure of an attachment, kept until the others are copied.
    pub(super) deferred: Mutex<Option<TransferError>>,
}

pub(super) fn parsed(manifest: &StoredManifest) -> Result<Manifest, TransferError> {
    Manifest::parse(&manifest.bytes, Some(&manifest.media_type)).map_err(TransferError::lasting)
}

impl<'a> Transfer<'a> {
    pub(super) fn open(run: &'a Run<'a>, task: &'a Mutex<StoredTask>) -> Result<Self, TransferError> {
        let (source, destination) = {
            let task = task.lock();
            if let Some(why) = &task.refusal {
                return Err(TransferError::lasting(why));
            }
            (task.source.clone(), task.destination.clone())
        };
        let (here, there) = if run.rule.pulls { (destination, source) } else { (source, destination) };
        let wrong = |name: &str, why: &dyn std::fmt::Display| {
            TransferError::Lasting(format!(
                "{name} can't be the name of a repository ({why}): check the rule's namespace"
            ))
        };
        if !here.contains('/') {
            return Err(wrong(&here, &"it has no project"));
        }
        Ok(Self {
            here: here.parse().map_err(|why: protocol::name::NameError| wrong(&here, &why))?,
            there: there.parse().map_err(|why: protocol::name::NameError| wrong(&there, &why))?,
            saved: run.replication.clock.monotonic().into(),
            listed: OnceLock::new(),
            listed_there: tokio::sync::OnceCell::new(),
            project: OnceLock::new(),
            labels: OnceLock::new(),
            newest: OnceLock::new(),
            counted: Mutex::default(),
            blobs_there: Mutex::default(),
            failures: Mutex::default(),
            run,
            task,
        })
    }

    pub(super) fn record(&self, text: &str) {
        self.task.lock().record(self.run.replication.clock.now(), text);
    }

    /// Does the task. One image that fails does not hold up the others.
    pub(super) async fn all(&self) -> Result<(), TransferError> {
        let mut tries = 0;
        let changes = loop {
            match self.prepare().await {
                Ok(changes) => break changes,
                Err(error) => self.run.pause_after(error, &mut tries).await?,
            }
        };
        // Manifests are deleted last: a tag may have to move away from one first.
        for are_digests in [false, true] {
            let mut work = Vec::<Work<'_, Result<(), TransferError>>>::new();
            for change in &changes {
                if change.reference.contains(':') == are_digests {
                    work.push(Box::pin(async move { self.settle(change).await }));
                }
            }
            side_by_side(TAGS_AT_ONCE, work).await?;
        }
        match self.failures.lock().as_slice() {
            [] => Ok(()),
            [only] => Err(TransferError::lasting(only)),
            [first, more @ ..] => Err(TransferError::Lasting(format!("{first} (and {} more)", more.len()))),
        }
    }

    async fn attempt(&self) -> Result<Attempt<'_>, TransferError> {
        self.check_repository()?;
        Ok(Attempt { of: self, client: self.run.client().await?, seen: Mutex::default(), deferred: Mutex::default() })
    }

    /// Returns the changes to compare. Creates the destination's project if there are any.
    async fn prepare(&self) -> Result<Vec<Change>, TransferError> {
        let attempt = self.attempt().await?;
        let (changes, repository, only_deletes) = {
            let task = self.task.lock();
            (task.changes.clone(), task.source.clone(), task.only_deletes)
        };
        if self.run.rule.newest > 0 && self.newest.get().is_none() {
            let tags = attempt.newest_tags().await?;
            self.newest.get_or_init(|| tags);
        }
        let changes = match changes {
            Some(changes) => changes,
            None => {
                let change =
                    |tag: Tag| Change { repository: repository.clone(), reference: tag.to_string(), origin: None };
                let tags = match self.newest.get() {
                    Some(tags) => tags.clone(),
                    None => attempt.source_tags().await?,
                };
                attempt.oldest_first(tags).await?.into_iter().map(change).collect()
            }
        };
        if !changes.is_empty() && !only_deletes && !self.run.order.dry_run {
            attempt.ensure_project().await?;
        }
        Ok(changes)
    }

    /// Makes one tag or deleted manifest the same on both sides. Fails only if the log can't be stored.
    async fn settle(&self, change: &Change) -> Result<(), TransferError> {
        let (mut tries, name) = (0, &change.reference);
        let outcome = loop {
            let error = match self.try_once(change).await {
                Ok(()) => break self.run.goes_on().await,
                Err(TransferError::CameFromThere) => {
                    self.record(&format!("{name}: skipped, because this change came from there"));
                    break Ok(());
                }
                Err(why @ TransferError::NoPlatform) => {
                    self.record(&format!("{name}: left out, because {why}"));
                    break Ok(());
                }
                Err(error) => error,
            };
            if error.is_passing() {
                self.record(&format!("{name}: {error}"));
                self.save_now_and_then().await?;
            }
            if let Err(error) = self.run.pause_after(error, &mut tries).await {
                break Err(error);
            }
        };
        if let Err(error) = outcome {
            let state = if matches!(error, TransferError::Incomplete(_)) { "incomplete" } else { "not copied" };
            self.record(&format!("{name}: {state}: {error}"));
            self.failures.lock().push(format!("{name}: {error}"));
        } else if let Some(left) = &mut self.task.lock().changes {
            left.retain(|other| other != change);
        }
        self.save_now_and_then().await
    }

    async fn save_now_and_then(&self) -> Result<(), TransferError> {
        let now = self.run.replication.clock.monotonic();
        if now.saturating_sub(*self.saved.lock()) < SAVE_EVERY {
            return Ok(());
        }
        *self.saved.lock() = now;
        let task = self.task.lock().clone();
        self.run.save_task(&task).await
    }

    async fn try_once(&self, change: &Change) -> Result<(), TransferError> {
        let attempt = self.attempt().await?;
        let tag = match change.reference.parse::<Reference>().map_err(TransferError::lasting)? {
            Reference::Tag(tag) => tag,
            Reference::Digest(digest) => return attempt.delete_manifest(digest, change.origin.as_deref()).await,
        };
        // The filters may have changed since the event.
        let is_selected = self.run.selection.takes_tag(&tag);
        if !is_selected && subject_of(&tag).is_none() {
            return Ok(());
        }
        let Some(digest) = attempt.at_source(&Reference::Tag(tag.clone())).await? else {
            if self.run.order.trigger == RuleTrigger::EventBased {
                return attempt.delete_tag(&tag).await;
            }
            self.record(&format!("{tag}: the source has no such tag"));
            return Ok(());
        };
        let is_too_old = self.newest.get().is_some_and(|newest| !newest.contains(&tag));
        if !is_selected || is_too_old || !self.run.selection.takes_labels(&self.labels_of(&digest)) {
            return Ok(());
        }
        if self.run.selection.only_images && !attempt.is_image_at_source(digest).await? {
            self.record(&format!("{tag}: left out, because the rule selects only images"));
            return Ok(());
        }
        attempt.check_publishing(&tag, digest).await?;
        attempt.copy_tag(&tag, digest, 0).await?;
        let deferred = attempt.deferred.lock().take();
        deferred.map_or(Ok(()), Err)
    }
}

impl Attempt<'_> {
    /// The versions of a tag in this registry, the newest first.
    pub(super) fn history(&self, tag: &Tag) -> Result<Vec<TagVersion>, TransferError> {
        Ok(self.of.run.replication.store.meta().tag_history(&self.of.here, tag, HISTORY)?)
    }

    /// The origin to send with a change that was first made at `first`. A manual execution copies whatever is here, so
    /// it can restore the other side.
    pub(super) fn origin_to_send(&self, first: Option<&str>) -> Result<String, TransferError> {
        let run = self.of.run;
        match first.filter(|_| run.order.trigger != RuleTrigger::Manual) {
            Some(first) if first == registry::of_upstream(&run.upstream) => Err(TransferError::CameFromThere),
            Some(first) => Ok(first.to_owned()),
            None => Ok(run.replication.registry.own_origin() + registry::FIRST_HAND),
        }
    }

    /// Whether a scheduled pull would bring back an earlier version of a tag, while a push rule is about to send the
    /// newer one to the same upstream.
    fn would_undo(&self, history: &[TagVersion], digest: Digest) -> bool {
        let run = self.of.run;
        let [newest, earlier @ ..] = history else { return false };
        run.order.trigger != RuleTrigger::Manual
            && registry::of_actor(&newest.actor) != Some(registry::of_upstream(&run.upstream))
            && earlier.iter().any(|version| version.digest == Some(digest))
            && run.replication.is_pushed_to(&self.of.here, run.upstream.id, &self.of.there)
    }

    /// Whether the destination has added signatures. Cosign keeps all signatures of an image as layers of one manifest,
    /// so moving its tag back to the source's would remove them. A manifest that came from the source is replaced,
    /// since the source may withdraw a signature. It fails if each side has a signature that the other lacks.
    async fn was_added_to(
        &self,
        present: Digest,
        digest: Digest,
        history: &[TagVersion],
    ) -> Result<bool, TransferError> {
        let (run, reference) = (self.of.run, Reference::Digest(present));
        let is_from_source = if run.rule.pulls {
            history.first().and_then(|it| registry::of_actor(&it.actor)) == Some(registry::of_upstream(&run.upstream))
        } else {
            history.iter().any(|version| version.digest == Some(present))
        };
        if is_from_source {
            return Ok(false);
        }
        let stored = if run.rule.pulls {
            run.replication.store.meta().manifest(&self.of.here, &reference)?
        } else {
            self.manifest_there(&reference).await?
        };
        let Some(stored) = stored else { return Ok(false) };
        let source = self.source_manifest(digest).await?;
        let (has, brings) = (parsed(&stored)?, parsed(&source)?);
        if !brings.layers().is_empty() && brings.layers().iter().all(|layer| has.layers().contains(layer)) {
            return Ok(true);
        }
        if has.layers().iter().all(|layer| brings.layers().contains(layer)) {
            return Ok(false);
        }
        Err(TransferError::lasting(
            "the destination has signatures or attestations of its own under this tag, which the source's would \
             replace: delete the tag at the destination, run the rule, and sign there again",
        ))
    }

    pub(super) fn copy_tag<'s>(
        &'s self,
        tag: &'s Tag,
        digest: Digest,
        depth: usize,
    ) -> Work<'s, Result<(), TransferError>> {
        Box::pin(async move {
            let (of, reference) = (self.of, Reference::Tag(tag.clone()));
            let present = self.at_destination(&reference).await?;
            if present != Some(digest) {
                if let Some(other) = present.filter(|_| !of.run.rule.overrides) {
                    of.record(&format!("{tag}: kept as {other} at the destination, because override is off"));
                    return Ok(());
                }
                let history = self.history(tag)?;
                if of.run.rule.pulls && self.would_undo(&history, digest) {
                    of.record(&format!("{tag}: kept, because it was changed here after it was {digest}"));
                    return Ok(());
                }
                if let Some(other) = present.filter(|_| subject_of(tag).is_some())
                    && self.was_added_to(other, digest, &history).await?
                {
                    of.record(&format!("{tag}: kept as {other} at the destination, which has added to it"));
                    return Ok(());
                }
                let first = history.first().filter(|_| !of.run.rule.pulls).and_then(|it| registry::of_actor(&it.actor));
                let origin = self.origin_to_send(first.as_deref())?;
                let time = if subject_of(tag).is_some() { None } else { self.source_time(&digest).await? };
                self.copy_manifest(digest, &reference, Provenance { origin: &origin, time }, depth).await?;
                of.record(&format!("{tag}: {} {digest}", self.verb()));
            } else if self.repair(digest, depth).await? {
                of.record(&format!("{tag}: {} the parts of {digest} that the destination lacked", self.verb()));
            }
            self.copy_attachments(digest, depth).await
        })
    }

    pub(super) fn verb(&self) -> &'static str {
        if self.of.run.order.dry_run { "would copy" } else { "copied" }
    }

    pub(super) fn count(&self, depth: usize) -> Result<(), TransferError> {
        let mut seen = self.seen.lock();
        seen.1 += 1;
        if depth > MAX_DEPTH || seen.1 > MAX_MANIFESTS {
            let limits = format!("more than {MAX_MANIFESTS} manifests, or more than {MAX_DEPTH} levels of them");
            return Err(TransferError::Lasting(format!("with its children and referrers the image has {limits}")));
        }
        Ok(())
    }

    /// Copies all that a manifest names, then the manifest. Returns it if it has to be entered in a referrers tag.
    pub(super) async fn copy_manifest(
        &self,
        digest: Digest,
        reference: &Reference,
        from: Provenance<'_>,
        depth: usize,
    ) -> Result<Option<StoredManifest>, TransferError> {
        self.count(depth)?;
        let manifest = self.source_manifest(digest).await?;
        let (parts, mut work) = (parsed(&manifest)?, Vec::<Work<'_, Result<(), TransferError>>>::new());
        let children = self.selected_children(&manifest)?;
        if children.is_empty() && !parts.children().is_empty() {
            let nested = || TransferError::Lasting(format!("its part {digest} has none of the rule's platforms"));
            return Err(if depth == 0 { TransferError::NoPlatform } else { nested() });
        }
        for child in children {
            work.push(self.copy_child(child, from, depth + 1));
        }
        for blob in parts.required_blobs() {
            work.push(Box::pin(async move { self.copy_blob(blob).await }));
        }
        side_by_side(BLOBS_AT_ONCE, work).await?;
        let is_listed = self.put_manifest(&manifest, reference, from).await?;
        Ok((!is_listed).then_some(manifest))
    }

    /// The children of a manifest for the rule's platforms.
    pub(super) fn selected_children(&self, manifest: &StoredManifest) -> Result<Vec<Digest>, TransferError> {
        let all: Vec<_> = parsed(manifest)?.children().iter().map(|child| child.digest).collect();
        let platforms = Some(&self.of.run.rule.platforms).filter(|named| !named.is_empty() && !all.is_empty());
        Ok(platforms.and_then(|named| cache::select_children(&manifest.bytes, named)).map_or(all, |it| it.placed))
    }

    /// Pulls an index again if it came with fewer platforms, so that its record names the new ones too.
    pub(super) async fn widen(&self, index: Digest, children: &[Digest], depth: usize) -> Result<(), TransferError> {
        let run = self.of.run;
        if children.is_empty() || !run.rule.pulls || run.order.dry_run {
            return Ok(());
        }
        let (_, recorded) = run.replication.transfers.recorded_parts(&self.of.here, &index)?;
        for child in children {
            let is_omitted = !recorded.is_empty() && !recorded.contains(child);
            if is_omitted || self.digest_here(&Reference::Digest(*child))?.is_none() {
                let time = run.replication.content.first_pushed(&self.of.here, &index)?.map(SourceTime::Pushed);
                let from = Provenance { origin: "", time };
                return self.copy_manifest(index, &Reference::Digest(index), from, depth).await.map(drop);
            }
        }
        Ok(())
    }

    fn copy_child<'s>(
        &'s self,
        digest: Digest,
        from: Provenance<'s>,
        depth: usize,
    ) -> Work<'s, Result<(), TransferError>> {
        Box::pin(async move {
            let (_alone, reference) = (self.lock(Locked::Content, digest).await, Reference::Digest(digest));
            if self.at_destination(&reference).await?.is_none() || self.needs_repair(digest, depth).await? {
                self.copy_manifest(digest, &reference, from, depth).await?;
            }
            Ok(())
        })
    }
}
