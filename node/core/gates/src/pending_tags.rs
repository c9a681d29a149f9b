//! Promotion: a pushed tag waits until its image passes the gates that hold. State: one record for each waiting tag.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use api_types::security::HeldTagInfo;
use auth::policy::{Permission, Permit, ProjectPermit, PullRight, Resource, Verb, Visibility};
use base::cost::Mutex;
use content::{ArtifactError, FetchedImage, ImageFetch, MAX_HELD_TAGS, ManifestError, Purpose, proven};
use model::ModelError;
use protocol::pull_gate::GateObjection;
use protocol::record::governed::{GateMode, HeldTag};
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{Digest, Manifest, Reference, RepositoryName, Tag};
use storage::error::InternalError;
use storage::meta::{ActorOrigin, AuditContext, MetaError, PublishManifest};

use crate::content::ContentClass;
use crate::evaluate::{Cause, Objection, Question};
use crate::facts::{GuardedRepository, ManifestFacts};
use crate::{Gates, format};

/// The longest that a tag waits. Afterwards its image stays, untagged.
const LONGEST_WAIT: Duration = Duration::from_secs(30 * 86_400);

/// One lock for each repository whose tags are being pushed or promoted, so that an older push never overtakes a newer
/// one. A holder may wait for other sites.
#[derive(Debug, Default)]
pub(super) struct TaggingLocks(Mutex<HashMap<RepositoryName, Weak<tokio::sync::Mutex<()>>>>);

impl TaggingLocks {
    fn of(&self, repository: &RepositoryName) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.0.lock();
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(repository).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(repository.clone(), Arc::downgrade(&lock));
        lock
    }
}

fn topic(scope: ScopeId, repository: &RepositoryName, tag: &Tag) -> Topic {
    Topic { scope, kind: RecordKind::HELD_TAG, key: RecordKey::tag(repository, tag) }
}

fn holds(at: &GuardedRepository, gate: usize) -> bool {
    at.rules.gates.get(gate).is_some_and(|applied| applied.gate.hold && applied.gate.mode == GateMode::Enforce)
}

fn not_stored(error: ModelError) -> ManifestError {
    let error = if let ModelError::Meta(error) = error { error } else { MetaError::Engine(error.to_string()) };
    InternalError::from(error).into()
}

impl Gates {
    /// Returns an image's facts and the objections that block its tags. Here a missing verdict always counts.
    async fn obstacles(
        &self,
        at: &GuardedRepository,
        digest: &Digest,
    ) -> Result<Option<(Arc<ManifestFacts>, Vec<Objection>)>, ManifestError> {
        let Some(facts) = self.facts(at, digest, None).await? else { return Ok(None) };
        let mut objections = self.evaluate(at, &facts, Question::Whole).await?;
        objections.retain(|objection| match &objection.cause {
            Cause::Denied(_) => true,
            Cause::Gate(_, GateObjection::InGrace(..)) | Cause::Unverified(_) => false,
            Cause::Gate(_, GateObjection::Unjudged(gap)) if !gap.is_total => false,
            Cause::Gate(gate, _) => holds(at, *gate),
        });
        Ok(Some((facts, objections)))
    }

    fn any_rules(&self, scope: ScopeId, repository: &RepositoryName) -> Option<GuardedRepository> {
        Some(GuardedRepository::new(self.rules_if(scope, |_, _| true)?, repository, None))
    }

    fn tagged(&self, repository: &RepositoryName, tag: &Tag) -> Result<Option<Digest>, InternalError> {
        Ok(self.store.meta().artifact(repository, &Reference::Tag(tag.clone()))?.map(|view| view.digest))
    }

    /// Whether a tag that is moved to this image would wait for a gate.
    pub async fn would_hold(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool, ManifestError> {
        let at = self.guarded_scope(repository).and_then(|scope| self.any_rules(scope, repository));
        let Some(at) = at.filter(|at| at.gates().any(|gate| holds(at, gate))) else { return Ok(false) };
        Ok(self.obstacles(&at, digest).await?.is_none_or(|(_, obstacles)| !obstacles.is_empty()))
    }

    /// Publishes a manifest. Its tags wait if a gate holds them; returns whether they do.
    #[base::boxed]
    pub async fn publish_or_hold(&self, publish: PublishManifest) -> Result<bool, ManifestError> {
        let Some(at) = self.holding_rules(&publish)? else {
            return self.content.publish_with_parts(publish).await.map(|()| false);
        };
        // Stopping halfway would leave an image with neither its tag nor a waiting tag, so this continues if the client
        // disconnects.
        let gates = self.clone();
        let work = Box::pin(async move { gates.publish_held(&at, publish).await });
        self.scope.run("publish a tag that may wait", work).await?
    }

    /// Fails as [`Gates::publish_or_hold`] would for an image that has no signature or verdict yet, and keeps nothing.
    /// Returns whether its tags would wait, and the home that would commit them otherwise.
    pub async fn rehearse_publish(
        &self,
        mut publish: PublishManifest,
    ) -> Result<(bool, Option<String>), ManifestError> {
        let holding = self.holding_rules(&publish)?;
        if let Some(at) = &holding {
            self.check_room_to_wait(at, &publish.tags)?;
            publish.tags.clear();
        }
        Ok((holding.is_some(), self.content.rehearse_publish(publish).await?))
    }

    /// The rules under which a push's tags may have to wait. It fails if one of them is immutable.
    fn holding_rules(&self, publish: &PublishManifest) -> Result<Option<GuardedRepository>, ManifestError> {
        self.projects.refuse_second_digest(publish)?;
        let may_wait = !publish.tags.is_empty() && !publish.tags_are_new;
        let rules = publish.project.filter(|_| may_wait).and_then(|scope| self.guarding_rules(scope));
        let at = rules.map(|rules| GuardedRepository::new(rules, &publish.repository, None));
        Ok(at.filter(|at| at.gates().any(|gate| holds(at, gate))))
    }

    fn check_room_to_wait(&self, at: &GuardedRepository, tags: &[Tag]) -> Result<(), ManifestError> {
        let scope = at.rules.scope;
        let count = self.model.read(|snapshot| {
            let is_new = |tag: &&Tag| snapshot.security().held_tag(&scope, &at.repository, tag).is_none();
            snapshot.security().held_tags(&scope).count() + tags.iter().filter(is_new).count()
        });
        if count > MAX_HELD_TAGS { Err(ManifestError::TooManyHeld) } else { Ok(()) }
    }

    async fn publish_held(&self, at: &GuardedRepository, publish: PublishManifest) -> Result<bool, ManifestError> {
        let (scope, repository, digest) = (at.rules.scope, &at.repository, publish.digest);
        let topics: Vec<_> = publish.tags.iter().map(|tag| topic(scope, repository, tag)).collect();
        let is_evidence =
            ContentClass::of(&Manifest::parse(&publish.bytes, Some(&publish.media_type))?) == ContentClass::Evidence;
        let is_list_of_referrers =
            publish.tags.iter().all(|tag| protocol::selection::attachment_subject(tag.as_str()).is_some());
        if is_evidence || is_list_of_referrers || !topics.iter().all(|topic| self.model.may_state(topic)) {
            return self.content.publish_with_parts(publish).await.map(|()| false);
        }
        let waiting =
            |tag: &Tag| self.model.read(|snapshot| snapshot.security().held_tag(&scope, repository, tag).is_some());
        let passes = |found: Option<(_, Vec<_>)>| found.is_some_and(|(_, obstacles)| obstacles.is_empty());
        let mut passes_now = passes(self.obstacles(at, &digest).await?);
        if !passes_now {
            self.check_room_to_wait(at, &publish.tags)?;
            self.content.publish_with_parts(PublishManifest { tags: Vec::new(), ..publish.clone() }).await?;
            passes_now = passes(self.obstacles(at, &digest).await?);
        }
        let _turn = self.state.tagging.of(repository).lock_owned().await;
        let (tags, act, is_rollback) = (publish.tags.clone(), publish.act.clone(), publish.is_rollback);
        if passes_now {
            self.content.publish_with_parts(publish).await?;
        }
        let mut is_held = false;
        for (tag, topic) in tags.iter().zip(topics) {
            let previous = self.tagged(repository, tag)?;
            let held = (previous != Some(digest)).then(|| {
                let (pusher, site) = (act.actor.to_string(), self.site.name());
                Value::HeldTag(HeldTag { digest: Some(digest), previous, pusher, site, pushed: act.at, is_rollback })
            });
            let held = held.filter(|_| !passes_now);
            is_held |= held.is_some();
            if held.is_some() || waiting(tag) {
                self.model.observe(topic, held.as_ref(), act.clone()).await.map_err(not_stored)?;
            }
        }
        Ok(is_held)
    }

    /// Whether a tag of the permit's repository waits for an image.
    #[must_use]
    pub fn is_tag_held(&self, permit: &Permit<PullRight>, tag: &Tag) -> bool {
        let is_held = |scope| {
            self.model.read(|snapshot| snapshot.security().held_tag(&scope, permit.repository(), tag).is_some())
        };
        permit.project().is_some_and(is_held)
    }

    /// Whether a tag waits for this image.
    pub fn is_awaited(&self, repository: &RepositoryName, digest: &Digest) -> bool {
        self.model.read(|snapshot| {
            let mut held = snapshot
                .project(&repository.project())
                .into_iter()
                .flat_map(|it| snapshot.security().held_tags(&it.scope));
            let now = self.clock.now();
            held.any(|((name, _), held)| {
                name == repository && held.digest == Some(*digest) && now.since(held.pushed) < LONGEST_WAIT
            })
        })
    }

    /// Sets the tags that were pushed at this site and whose images pass now. An authority also sets those of
    /// sites that have left. Returns whether any still waits.
    pub async fn promote_held_tags(&self, only: Option<&RepositoryName>) -> bool {
        let mut waiting: Vec<_> = self.model.read(|snapshot| {
            let scopes =
                snapshot.security().projects_with_held_tags().filter(|scope| snapshot.project_of(scope).is_some());
            let held = scopes.flat_map(|scope| snapshot.security().held_tags(&scope).map(move |held| (scope, held)));
            held.map(|(scope, (name, held))| (scope, name.clone(), held.clone())).collect()
        });
        let (site, mut waits) = (self.site.name(), false);

        waiting.retain(|(_, (repository, _), _)| only.is_none_or(|only| only == repository));
        for (scope, (repository, tag), held) in waiting {
            base::workers::yield_now().await;
            // The record's author decides: any site can write another's name into one.
            let (meta, trust) = (self.store.meta(), self.site.records().trust());
            let Ok(heads) = meta.heads(&topic(scope, &repository, &tag)) else {
                waits = true;
                continue;
            };
            let is_heir = self.site.administers() || held.site == site;
            let has_lost = |author| self.site.records().present().is_withdrawn(&author, &scope);
            let is_ours = |author| {
                if author == meta.author() {
                    !has_lost(author)
                } else {
                    is_heir && (trust.lasting(&author).is_none() || has_lost(author))
                }
            };
            if !heads.first().is_some_and(|head| is_ours(head.record.author())) {
                continue;
            }
            match self.promote(scope, (&repository, &tag), &held).await {
                Ok(has_ended) => waits |= !has_ended,
                Err(why) => {
                    tracing::debug!(%repository, %tag, %why, "a pending tag can't be set yet");
                    waits = true;
                }
            }
        }
        waits
    }

    /// Returns whether the wait has ended.
    async fn promote(
        &self,
        scope: ScopeId,
        (repository, tag): (&RepositoryName, &Tag),
        held: &HeldTag,
    ) -> Result<bool, ManifestError> {
        let (Some(at), Some(digest)) = (self.any_rules(scope, repository), held.digest) else { return Ok(true) };
        // The wait may have been dropped, or the gates changed, by records that are not here yet.
        if self.model.is_behind_on(repository) {
            return Ok(false);
        }
        // A tag that was taken over: its image may be at other sites only, which does not end the wait.
        let is_taken_over = !self.content.is_pushed_here(repository, &digest)?
            && self.clock.now().since(held.pushed) < LONGEST_WAIT
            && self.store.meta().deleted_manifest(repository, &digest)?.is_none();
        let all = BTreeSet::new();
        let fetch =
            || ImageFetch { is_background: true, purpose: Purpose::Push, ..ImageFetch::of(repository, digest, &all) };
        let has_arrived = |image: FetchedImage| image.obstacle.is_none() && !image.parts.parts.is_empty();
        if is_taken_over && !self.content.complete_image(fetch().manifests()).await.is_ok_and(has_arrived) {
            return Ok(false);
        }
        let found = self.obstacles(&at, &digest).await?;
        let passes = found.as_ref().is_some_and(|(_, obstacles)| obstacles.is_empty());
        if is_taken_over && passes && !self.content.complete_image(fetch()).await.is_ok_and(has_arrived) {
            return Ok(false);
        }
        let _turn = self.state.tagging.of(repository).lock_owned().await;
        if self.model.read(|snapshot| snapshot.security().held_tag(&scope, repository, tag) != Some(held)) {
            return Ok(false);
        }
        let now = self.clock.now();
        let act = AuditContext {
            actor: "portolan".into(),
            at: now,
            request: "promotion".into(),
            via: ActorOrigin::default(),
        };
        let stored = self.store.meta().manifest(repository, &Reference::Digest(digest))?;
        let is_current = self.tagged(repository, tag)? == held.previous && now.since(held.pushed) < LONGEST_WAIT;
        let is_frozen = held.previous.is_some()
            && self.projects.immutable_tags(repository).rule_for(repository, tag.as_str()).is_some();
        if let Some((stored, (_, obstacles))) = stored.zip(found).filter(|_| is_current && !is_frozen) {
            if !obstacles.is_empty() {
                return Ok(false);
            }
            let parsed = Manifest::parse(&stored.bytes, Some(&stored.media_type))?;
            // The tag's history names the original pusher.
            let act = AuditContext { actor: held.pusher.as_str().into(), ..act.clone() };
            let publish = PublishManifest::of(repository, digest, &parsed, stored.bytes, self.store.due(), act);
            let publish =
                PublishManifest { source_pushed: self.content.source_pushed(repository, &digest)?, ..publish };
            // The push has checked the parts and the quota.
            let publish = PublishManifest { project: Some(scope), tags: vec![tag.clone()], sparse: true, ..publish };
            self.content.publish(PublishManifest { is_rollback: held.is_rollback, ..publish }).await?;
        }
        self.model.observe(topic(scope, repository, tag), None, act).await.map_err(not_stored)?;
        Ok(true)
    }

    /// The waiting tags of a project that the caller may see. They lack their objections: see [`Self::explain_held`].
    #[must_use]
    pub fn held_tags(&self, permit: &ProjectPermit, visibility: &Visibility) -> Vec<HeldTagInfo> {
        self.model.read(|snapshot| {
            let visible = visibility.repositories(snapshot, auth::policy::LIST_ARTIFACTS, Some(permit.name()));
            let held = snapshot.security().held_tags(&permit.project().scope);
            let held = held.filter(|((name, _), _)| name.project_str() == permit.name().as_str() && visible.has(name));
            held.map(|((repository, tag), held)| HeldTagInfo {
                repository: repository.to_string(),
                tag: tag.to_string(),
                digest: held.digest,
                pushed: api_types::time(held.pushed),
                objections: Vec::new(),
            })
            .collect()
        })
    }

    /// Adds the objections that block a listed tag.
    pub async fn explain_held(&self, permit: &ProjectPermit, held: &mut HeldTagInfo) -> Result<(), ManifestError> {
        let at = held.repository.parse().ok().and_then(|name| self.any_rules(permit.project().scope, &name));
        if let Some((at, digest)) = at.as_ref().zip(held.digest) {
            self.content.fetch_for_page(&at.repository, &[digest]).await?;
        }
        if let Some((at, digest)) = at.zip(held.digest)
            && let Some((facts, obstacles)) = self.obstacles(&at, &digest).await?
        {
            held.objections = obstacles.iter().map(|it| format::objection(&at, &facts, it, self.clock.now())).collect();
        }
        Ok(())
    }

    /// Ends the wait of a tag without setting it.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact` if the tag does not wait.
    pub async fn drop_held_tag(
        &self,
        permit: &ProjectPermit,
        (repository, tag): (&RepositoryName, &Tag),
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        proven(permit, Permission::new(Resource::Tag, Verb::Delete), repository)?;
        let (scope, _turn) = (permit.project().scope, self.state.tagging.of(repository).lock_owned().await);
        let held = self.model.read(|snapshot| snapshot.security().held_tag(&scope, repository, tag)?.digest);
        let act = self.audit.act(permit.actor(), request);
        if held.is_none() || !self.model.observe(topic(scope, repository, tag), None, act).await.map_err(not_stored)? {
            return Err(ArtifactError::UnknownArtifact);
        }
        self.audit.log_dropped_hold(permit.actor(), (repository, tag), held, request);
        Ok(())
    }
}
