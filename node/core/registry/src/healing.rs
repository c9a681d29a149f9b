//! Puts back the pushes that a site lost with its metadata, and that no other site had. The audit log has their names,
//! and their files are still there. A site of a mesh does that as it catches up, and a lone node in `rebuild-index`.
//!
//! Only what the records lack is written, so a run can be repeated. State: the lost part of the log, and the failures.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::workers::TaskScope;
use content::{Content, ManifestError};
use model::{Model, ModelError, ModelTransaction, ProjectChange, ProjectSet};
use protocol::cut::Cut;
use protocol::record::ScopeId;
use protocol::view::Topic;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use serde::{Deserialize, Serialize};
use storage::Store;
use storage::audit::{Audit, AuditEvent, AuditResource};
use storage::meta::{AuditContext, MetaError, MetaStore, Operation, PublishManifest};
use storage::store::StoreError;

use crate::Registry;

storage::local_table!(HEALING: Healing = "healing/", JSON, Discard);

/// The most pushes that one run puts back. Further ones count as unnamed.
const MAX_PUSHES: usize = 50_000;
/// The most failures that are kept. Further ones count as unnamed.
const MAX_LOST: usize = 1000;
const PAGE: usize = 1000;
/// The request of the audit entries that this module causes.
const REQUEST: &str = "recovery";
/// The time for which a lone node lists the failures.
const LISTED_FOR: Duration = Duration::from_secs(30 * 86_400);

/// The state of the last healing.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Healing {
    /// The audit log's last position in the snapshot, until all later entries are dealt with.
    after: Option<u64>,
    /// Whether the site serves from its snapshot without having caught up.
    #[serde(default)]
    is_stale: bool,
    /// The time of the rebuild, at a lone node. It awaits no records, so its store has no recovery.
    #[serde(default)]
    pub rebuilt_alone: Option<Timestamp>,
    /// The pushes that could not be put back, by their full names.
    pub lost: BTreeMap<String, LostPush>,
    /// The number of other manifests that are stored and in no repository.
    pub unnamed: u64,
}

/// An acknowledged push that could not be put back.
#[derive(Debug, Serialize, Deserialize)]
pub struct LostPush {
    repository: RepositoryName,
    digest: Digest,
    tag: Option<Tag>,
    /// A record from this time on ends the loss.
    at: Timestamp,
    /// The reason why it failed.
    pub cause: String,
}

/// Records that the metadata has gone back to a snapshot. Call it before the audit log is written again.
pub async fn begin(store: &Store, is_alone: bool) -> Result<(), MetaError> {
    let meta = store.meta();
    let mut state = recent_state(store)?;
    state.after.get_or_insert(storage::audit::handle::anchor(meta).ok().flatten().map_or(0, |head| head.seq));
    let rebuilt_alone = is_alone.then(|| store.now());
    HEALING.put(meta, "", &Healing { is_stale: false, rebuilt_alone, ..state }).await
}

fn recent_state(store: &Store) -> Result<Healing, MetaError> {
    let has_recovery = store.recovery()?.is_some();
    let is_recent =
        |state: &Healing| has_recovery || state.rebuilt_alone.is_some_and(|at| store.now().since(at) < LISTED_FOR);
    Ok(HEALING.get(store.meta(), "")?.filter(is_recent).unwrap_or_default())
}

fn has_changed(meta: &MetaStore, topic: &Topic, since: Timestamp) -> Result<bool, MetaError> {
    Ok(meta.heads(topic)?.iter().any(|head| head.record.time().moment() >= since))
}

/// Puts back the pushes of a lone node that is stopped, after [`begin`]. Returns the number of those that it lists as
/// lost. Without a complete journal that is all of them, since an access that was ended may work again.
pub async fn put_back_alone(
    store: &Store,
    model: &Arc<Model>,
    log: &Arc<Audit>,
    scope: &TaskScope,
    is_journal_complete: bool,
) -> Result<usize, StoreError> {
    let obstacle = (!is_journal_complete).then_some("the journal is incomplete, so it may have the wrong readers");
    let healer = Healer { store, model, log, scope, running: None, obstacle };
    let mut state = recent_state(store)?;
    healer.put_back_logged(&ProjectSet::all(), true, &mut state).await?;
    (state.after, state.unnamed) = (None, healer.count_unnamed(&state).await?);
    HEALING.put(store.meta(), "", &state).await?;
    Ok(state.lost.len())
}

/// The parts of a node that putting back needs.
struct Healer<'a> {
    store: &'a Store,
    model: &'a Arc<Model>,
    log: &'a Arc<Audit>,
    scope: &'a TaskScope,
    /// The services that know of other sites. A stopped node has none.
    running: Option<&'a Registry>,
    /// The reason why pushes are only listed.
    obstacle: Option<&'static str>,
}

/// Has the pushes listed as lost instead. Put back by old records, they could be public, or undo later tags and deletes.
pub async fn skip_catch_up(meta: &MetaStore) -> Result<(), MetaError> {
    let Some(state) = HEALING.get(meta, "")? else { return Ok(()) };
    HEALING.put(meta, "", &Healing { is_stale: true, ..state }).await
}

/// The pushes to one repository that the records lack, and that the log does not undo later.
#[derive(Debug, Default)]
struct Pushes {
    /// With the position of the first push, so that an index follows its images.
    manifests: BTreeMap<Digest, (u64, AuditContext)>,
    tags: BTreeMap<Tag, (Digest, Timestamp)>,
}

/// The audit log's changes after the snapshot.
#[derive(Debug)]
struct Logged {
    lacking: BTreeMap<(ScopeId, RepositoryName), Pushes>,
    /// The projects that may have been sparse meanwhile.
    sparse: BTreeSet<ScopeId>,
    /// The projects that were made private, and not public again.
    made_private: BTreeMap<ScopeId, AuditContext>,
}

/// A change to a repository.
#[derive(Debug)]
pub(crate) enum Change {
    Push(Digest, Vec<Tag>),
    /// Without a reference: of the whole repository.
    Delete(Option<Reference>),
}

impl Change {
    pub(crate) fn of(told: &AuditEvent) -> Option<(RepositoryName, Self)> {
        use AuditResource::{Artifact, Repository};
        let (name, reference) = told.resource.split_once(':').unwrap_or((&told.resource, ""));
        let change = match (told.operation, told.kind) {
            (Operation::Create, Artifact) | (Operation::Update, AuditResource::Tag) => {
                let after = told.after.as_ref()?;
                let tags = Vec::deserialize(&after["tags"]).unwrap_or_else(|_| Vec::from_iter(reference.parse().ok()));
                Self::Push(after["digest"].as_str()?.parse().ok()?, tags)
            }
            (Operation::Delete, Artifact | AuditResource::Tag) => Self::Delete(Some(reference.parse().ok()?)),
            (Operation::Delete, Repository) => Self::Delete(None),
            _ => return None,
        };
        Some((name.parse().ok()?, change))
    }
}

impl Pushes {
    fn apply(&mut self, change: Change, is_lacking: bool, (seq, act): (u64, AuditContext)) {
        match change {
            Change::Push(digest, tags) if is_lacking => {
                self.tags.extend(tags.into_iter().map(|tag| (tag, (digest, act.at))));
                self.manifests.entry(digest).or_insert((seq, act));
            }
            Change::Push(_, tags) => self.tags.retain(|tag, _| !tags.contains(tag)),
            Change::Delete(Some(Reference::Tag(tag))) => drop(self.tags.remove(&tag)),
            Change::Delete(Some(Reference::Digest(digest))) => {
                self.manifests.remove(&digest);
                self.tags.retain(|_, (target, _)| *target != digest);
            }
            Change::Delete(None) => *self = Self::default(),
        }
    }
}

impl Registry {
    /// The failures of a recent healing, without the images that were pushed again.
    pub fn healing(&self) -> Result<Healing, MetaError> {
        let meta = self.store.meta();
        let mut state = recent_state(&self.store)?;
        state.lost.retain(|_, LostPush { repository, digest, tag, at, .. }| {
            let Ok(Some(scope)) = meta.scope_of_repository(repository) else { return true };
            let of_tag = tag.as_ref().map(|tag| Topic::tag(scope, repository, tag));
            !has_changed(meta, &of_tag.unwrap_or_else(|| Topic::manifest(scope, repository, digest)), *at)
                .unwrap_or(false)
        });
        Ok(state)
    }

    /// Restores the files, pushes and caches of projects whose records have returned. `is_last`: no others will.
    #[base::boxed]
    pub async fn heal(&self, projects: ProjectSet, is_last: bool) -> Result<(), StoreError> {
        if self.store.is_recovering() {
            self.store.adopt_files(&self.scope).await?;
        }
        let mut state = self.healing()?;
        if state.after.is_none() {
            return Ok(());
        }
        let healer = Healer {
            store: &self.store,
            model: &self.model,
            log: self.audit.log(),
            scope: &self.scope,
            running: Some(self),
            obstacle: state.is_stale.then_some("the index was rebuilt before the site had caught up"),
        };
        healer.put_back_logged(&projects, is_last, &mut state).await?;
        if !state.is_stale {
            self.cache.adopt_files(&projects).await?;
        }
        if is_last {
            (state.after, state.unnamed) = (None, healer.count_unnamed(&state).await?);
        }
        Ok(HEALING.put(self.store.meta(), "", &state).await?)
    }
}

impl Healer<'_> {
    /// Puts back the pushes to `projects` that the log has after the snapshot, or all of them if `is_last`.
    async fn put_back_logged(
        &self,
        projects: &ProjectSet,
        is_last: bool,
        state: &mut Healing,
    ) -> Result<(), MetaError> {
        let Some(after) = state.after else { return Ok(()) };
        let Logged { mut lacking, sparse, made_private } = self.read_log(after).await?;
        for (scope, act) in made_private {
            let closed = self.make_private_again(scope, act, projects).await;
            if base::workers::report("a project can't be made private again", closed).is_none() {
                lacking.retain(|(of, _), _| *of != scope);
            }
        }
        for ((scope, name), pushes) in lacking {
            let is_known = self.model.read(|snapshot| snapshot.project_of(&scope).is_some());
            if is_last || !is_known || projects.covers(&scope, &name.project()) {
                self.put_back_all((&name, scope), pushes, sparse.contains(&scope), state).await?;
            }
        }
        Ok(())
    }

    /// Repeats that change if the project is one of `projects`, and its settings are older. They are older only if the
    /// journal had a gap, and the pushes that are put back must not become public then.
    async fn make_private_again(
        &self,
        scope: ScopeId,
        act: AuditContext,
        projects: &ProjectSet,
    ) -> Result<(), ModelError> {
        let Some(project) = self.model.read(|it| it.project_of(&scope).cloned()) else { return Ok(()) };
        if !project.settings.public || project.settings.updated > act.at || !projects.covers(&scope, &project.name) {
            return Ok(());
        }
        let change = ProjectChange { public: Some(false), ..ProjectChange::default() };
        let act = AuditContext { at: self.store.now(), request: REQUEST.into(), ..act };
        self.model.change(&act, |draft: &mut ModelTransaction<'_>| draft.change_project(&project.name, &change)).await
    }

    /// Reads the log after a position.
    async fn read_log(&self, mut after: u64) -> Result<Logged, MetaError> {
        let (mut found, mut sparse, mut cuts) = (BTreeMap::<_, Pushes>::new(), BTreeSet::new(), BTreeMap::new());
        let (log, mut count, mut made_private) = (self.log, 0, BTreeMap::new());
        log.flush().await;
        let last = log.last();
        // The pushes in a part that can't be read count as unnamed.
        while after < last
            && let Some((entries, end)) =
                base::workers::report("the audit log can't be read", log.changes_after(after).await)
        {
            after = end;
            for entry in entries.into_iter().filter(|it| it.event.is_some()) {
                let (told, at) = (&entry.told, entry.act.at);
                let Some(scope) = told.scope else { continue };
                if told
                    .after
                    .as_ref()
                    .map(ToString::to_string)
                    .is_some_and(|it| it.replace('"', "").contains("sparse:true"))
                {
                    sparse.insert(scope);
                }
                match (told.kind, [&told.before, &told.after].map(|it| it.as_ref()?["public"].as_bool())) {
                    (AuditResource::Project, [Some(true), Some(false)]) => {
                        drop(made_private.insert(scope, entry.act.clone()))
                    }
                    (AuditResource::Project, [Some(false), Some(true)]) => drop(made_private.remove(&scope)),
                    _ => {}
                }
                let Some((name, change)) = Change::of(told) else { continue };
                let is_lacking = matches!(&change, Change::Push(digest, tags) if self.lacks((&name, scope), digest, tags, at)?)
                    && count < MAX_PUSHES
                    && at
                        > match cuts.entry(scope) {
                            Entry::Occupied(known) => *known.get(),
                            Entry::Vacant(new) => *new.insert(self.cut_through(scope).await?),
                        };
                count += usize::from(is_lacking);
                found.entry((scope, name)).or_default().apply(change, is_lacking, (entry.seq, entry.act));
            }
        }
        Ok(Logged { lacking: found, sparse, made_private })
    }

    /// Whether the records lack a push.
    fn lacks(
        &self,
        (name, scope): (&RepositoryName, ScopeId),
        digest: &Digest,
        tags: &[Tag],
        at: Timestamp,
    ) -> Result<bool, MetaError> {
        let meta = self.store.meta();
        if tags.is_empty() || meta.scope_of_repository(name)? != Some(scope) {
            return Ok(!has_changed(meta, &Topic::manifest(scope, name, digest), at)?);
        }
        for tag in tags {
            let mut later = meta.tag_history(name, tag, PAGE)?;
            later.retain(|it| it.at >= at);
            if later.len() < PAGE && later.iter().all(|it| it.digest != Some(*digest)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The time up to which a project's history is cut. An earlier push may have been deleted without a trace.
    async fn cut_through(&self, scope: ScopeId) -> Result<Timestamp, MetaError> {
        let (mut records, mut through) = (self.store.meta().walk_scope(scope), Timestamp(0));
        while let Some(held) = records.next().await? {
            through = through.max(Cut::of(&held).and_then(|cut| Some(cut.drop.last()?.time)).unwrap_or(through));
        }
        Ok(through)
    }

    async fn put_back_all(
        &self,
        (name, scope): (&RepositoryName, ScopeId),
        pushes: Pushes,
        was_sparse: bool,
        state: &mut Healing,
    ) -> Result<(), MetaError> {
        let (mut manifests, mut tags_of) = (Vec::from_iter(pushes.manifests), BTreeMap::<_, Vec<_>>::new());
        manifests.sort_by_key(|(_, (seq, _))| *seq);
        pushes.tags.into_iter().for_each(|(tag, (digest, at))| tags_of.entry(digest).or_default().push((tag, at)));
        let mut failed = BTreeSet::new();
        for (digest, (_, act)) in manifests {
            let (mut pushed, mut at) = (act.at, self.store.now());
            let (mut tags, mut failures) = (Vec::new(), Vec::new());
            for (tag, at) in tags_of.remove(&digest).unwrap_or_default() {
                if has_changed(self.store.meta(), &Topic::tag(scope, name, &tag), at)? {
                    failures.push((Some(tag), "the tag has changed since, so the image is back without it".into()));
                } else {
                    tags.push(tag);
                    pushed = pushed.max(at);
                }
            }
            if !tags.is_empty() || self.lacks((name, scope), &digest, &[], act.at)? {
                let act = AuditContext { at: self.store.now(), request: REQUEST.into(), ..act };
                let outcome = if let Some(obstacle) = self.obstacle {
                    Err(obstacle.into())
                } else {
                    self.put_back((name, scope), (digest, &tags), act, was_sparse, &failed).await
                };
                if let Err(error) = outcome {
                    tracing::warn!(%name, %digest, %error, "a push can't be put back");
                    failed.insert(digest);
                    at = pushed;
                    failures = vec![(tags.into_iter().next(), error.to_string())];
                }
            }
            for (tag, cause) in failures.into_iter().take(MAX_LOST.saturating_sub(state.lost.len())) {
                let image = format!("{name}{}@{digest}", tag.as_ref().map(|tag| format!(":{tag}")).unwrap_or_default());
                state.lost.insert(image, LostPush { repository: name.clone(), digest, tag, at, cause });
            }
        }
        Ok(())
    }

    /// The push has passed the quota and the gates before.
    async fn put_back(
        &self,
        (name, scope): (&RepositoryName, ScopeId),
        (digest, tags): (Digest, &[Tag]),
        act: AuditContext,
        was_sparse: bool,
        failed: &BTreeSet<Digest>,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        if let Some(registry) = self.running {
            registry.site.check_carried(name)?;
        }
        let project = self.model.read(|it| it.project_of(&scope).cloned()).ok_or("its project is gone")?;
        let (manifest, bytes) =
            self.store.manifest_file(&digest, self.scope).await?.ok_or("its manifest is missing or damaged")?;
        // A push to a sparse project can name the layers of other projects without having them.
        let is_sparse =
            was_sparse || project.settings.sparse || project.settings.metadata.contains_key(model::WAS_SPARSE);
        for blob in Vec::from_iter(manifest.required_blobs().map(|it| it.digest)) {
            if is_sparse && !self.store.meta().is_in_project(&blob, &scope)? {
                return Err(format!("its project is or was sparse, so {blob} may not have been pushed").into());
            } else if !self.store.adopt_file((name, scope), blob, act.clone(), self.scope).await? {
                return Err(format!("its blob {blob} is missing or damaged").into());
            }
        }
        let publish = PublishManifest::of(name, digest, &manifest, bytes, self.store.due(), act);
        let mut publish = PublishManifest { project: Some(scope), sparse: true, ..publish };
        if let Some(child) = publish.children.iter().find(|it| failed.contains(it)) {
            return Err(format!("its image {child} is lost").into());
        }
        if let Some(registry) = self.running {
            registry.content.omit_absent_children(&mut publish, !is_sparse)?;
        } else if !is_sparse {
            self.omit_unlisted_children(&mut publish)?;
        }
        let tagged = self.publish(PublishManifest { tags: tags.to_vec(), ..publish.clone() }).await;
        if tagged.is_err() {
            self.publish(publish).await?;
        }
        Ok(tagged?)
    }

    /// An index may have been pushed with some of its platforms only.
    fn omit_unlisted_children(&self, publish: &mut PublishManifest) -> Result<(), MetaError> {
        let mut listed = Vec::new();
        for child in &publish.children {
            if self.store.meta().artifact(&publish.repository, &Reference::Digest(*child))?.is_some() {
                listed.push(*child);
            }
        }
        if !listed.is_empty() {
            publish.children = listed;
        }
        Ok(())
    }

    async fn publish(&self, publish: PublishManifest) -> Result<(), ManifestError> {
        match self.running {
            Some(registry) => registry.content.publish_here(publish).await,
            None => Content::check_published(self.store.publish(publish).await?),
        }
    }

    /// The log lacks the pushes of its last second, and all if their event type is turned off.
    async fn count_unnamed(&self, state: &Healing) -> Result<u64, StoreError> {
        let (named, mut after, mut count) = (BTreeSet::from_iter(state.lost.values().map(|it| it.digest)), None, 0);
        loop {
            let (page, has_more) = self.store.list_stored(after, PAGE).await?;
            for file in page {
                after = Some(file.digest);
                if !named.contains(&file.digest) && self.store.meta().held(&file.digest)?.is_none() {
                    count += u64::from(matches!(self.store.manifest_file(&file.digest, self.scope).await, Ok(Some(_))));
                }
            }
            if !has_more {
                return Ok(count);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use storage::meta::EventDetail;

    use super::*;

    #[test]
    fn later_entries_of_the_log_replace_and_undo_pushes() {
        // Each step is an action and an image. All are about one tag.
        for (steps, images, tagged) in [
            ("push a", "a", "a"),
            ("child a", "a", ""),
            ("push a, push b", "a b", "b"),
            ("push a, sent b", "a", ""),
            ("push a, push b, rollback a", "a b", "a"),
            ("push a, untag a", "a", ""),
            ("push a, push b, delete b", "a", ""),
            ("push a, delete a, push a", "a", "a"),
            ("push a, wipe a", "", ""),
        ] {
            let mut pushes = Pushes::default();
            for (action, image) in steps.split(", ").filter_map(|it| it.split_once(' ')) {
                let (repository, tag) = ("app/till".parse().unwrap(), "prod".parse().unwrap());
                let digest = Digest::sha256(image.as_bytes());
                let event = match action {
                    "push" | "sent" => EventDetail::ManifestPushed { repository, digest, tags: vec![tag] },
                    "child" => EventDetail::ManifestPushed { repository, digest, tags: Vec::new() },
                    "rollback" => EventDetail::TagDecided { repository, tag, digest },
                    "untag" => EventDetail::TagDeleted { repository, tag, digest },
                    "delete" => EventDetail::ManifestDeleted { repository, digest, tags: vec![tag] },
                    _ => EventDetail::RepositoryDeleted { repository, manifests: 1, tags: 1 },
                };
                let act =
                    AuditContext { actor: "ann".into(), at: Timestamp(1), request: "".into(), via: Default::default() };
                pushes.apply(Change::of(&AuditEvent::of(&event)).unwrap().1, action != "sent", (0, act));
            }
            let digests =
                |text: &str| BTreeSet::from_iter(text.split_whitespace().map(|it| Digest::sha256(it.as_bytes())));
            assert_eq!(BTreeSet::from_iter(pushes.manifests.into_keys()), digests(images), "{steps}");
            assert_eq!(BTreeSet::from_iter(pushes.tags.into_values().map(|it| it.0)), digests(tagged), "{steps}");
        }
    }
}
