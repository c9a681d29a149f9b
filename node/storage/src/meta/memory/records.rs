//! The record-derived state of the in-memory engine, computed from the view for each query.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::value::{BlobClaim, ProjectLife, Value};
use protocol::record::{MalformedRecord, Position, RecordId, RecordKind, RecordLookup as _, ScopeId, StoredRecord};
use protocol::trust::MeshTrust;
use protocol::view::{StaleJudgements, Topic, ViewStore as _};
use protocol::{Digest, MediaType, ProjectName, RepositoryName, Tag, Timestamp};

use super::State;
use crate::meta::author::Era;
use crate::meta::{
    Act, Choice, ChooseHead, ChooseHeadOutcome, Conflict, DecideTag, DecideTagOutcome, DeletedManifest, DeletedTag,
    EventDetail, LinkOf, MAX_HEADS, MetaError, StoredProject, TagVersion, Taken, author, called, pushed_as,
};

fn told(error: MalformedRecord) -> MetaError {
    MetaError::Engine(error.to_string())
}

impl State {
    /// Returns the scope that a project name resolves to.
    pub(super) fn scope(&self, name: &ProjectName) -> Option<ScopeId> {
        self.view.named(name).meant()
    }

    /// The heads of a topic, the live one first, deletes last.
    pub(super) fn heads(&self, topic: &Topic) -> Vec<StoredRecord> {
        let deletes = self.view.kept().heads(topic, true, usize::MAX).into_iter().map(|rank| rank.id);
        let heads = self.view.heads(topic).into_iter().chain(deletes);
        heads.filter_map(|id| self.records.get(&id)).collect()
    }

    /// Returns the era for writing tags, or the home site's name if only that site may write them.
    pub(super) fn tagging(&self, scope: ScopeId) -> Result<Era, String> {
        self.author.era(self.view.tag_mode(&self.records, &scope))
    }

    /// Returns the value of a topic's live version.
    fn says(&self, topic: &Topic) -> Option<Value> {
        self.read(topic, &self.view.topic(topic).live?)
    }

    fn read(&self, topic: &Topic, id: &RecordId) -> Option<Value> {
        Value::read(topic.kind, self.records.get(id)?.value.as_deref()?).ok()
    }

    /// The value to sign for a new version of a topic. Writes the records about the level that have to precede it.
    fn prepare(
        &mut self,
        topic: &Topic,
        value: Option<&[u8]>,
        due: Timestamp,
        act: &Act,
    ) -> Result<Option<Vec<u8>>, MetaError> {
        let prepared = self.author.prepare(&self.view, &self.records, &self.trust, topic, value)?;
        for (topic, value) in prepared.before {
            self.testify(topic, Some(value), None, due, act)?;
        }
        Ok(prepared.value)
    }

    pub(super) fn say(
        &mut self,
        topic: Topic,
        value: Option<&[u8]>,
        due: Timestamp,
        act: &Act,
    ) -> Result<(), MetaError> {
        self.view.check_immutable(&self.records, &topic, value)?;
        self.say_decided(topic, value, due, act)
    }

    fn say_decided(&mut self, topic: Topic, value: Option<&[u8]>, due: Timestamp, act: &Act) -> Result<(), MetaError> {
        let value = self.prepare(&topic, value, due, act)?;
        let value = value.as_deref();
        let prev = self.view.resolve(&topic);
        let record = self.author.write(&mut self.pen, topic, value, &prev, act).map_err(told)?;
        let id = record.id();
        self.records.insert(record, value.map(std::sync::Arc::from)).map_err(told)?;
        self.arrive(id);
        self.view.insert(&self.records, &self.trust, &id);
        self.note_entries();
        self.drop_dead(due, act.is_local());
        self.number_tags();
        Ok(())
    }

    pub(super) fn testify(
        &mut self,
        topic: Topic,
        value: Option<Vec<u8>>,
        prev: Option<&[RecordId]>,
        due: Timestamp,
        act: &Act,
    ) -> Result<RecordId, MetaError> {
        let value = self.prepare(&topic, value.as_deref(), due, act)?;
        let prev = prev.map_or_else(|| self.view.resolve(&topic), <[RecordId]>::to_vec);
        let record = self.author.write(&mut self.pen, topic, value.as_deref(), &prev, act).map_err(told)?;
        let id = record.id();
        self.take_in(vec![StoredRecord { record, value: value.map(std::sync::Arc::from) }], due)?;
        Ok(id)
    }

    pub(super) fn take_in(&mut self, heard: Vec<StoredRecord>, due: Timestamp) -> Result<Taken, MetaError> {
        let (mut taken, mut rest) = (Taken::default(), heard);
        loop {
            let before = rest.len();
            let (known, strangers): (Vec<StoredRecord>, Vec<StoredRecord>) =
                rest.into_iter().partition(|held| self.trust.is_known(&held.record.author()));
            for StoredRecord { record, value } in known {
                let id = record.id();
                let value = value.filter(|value| record.check_value(Some(value)).is_ok());
                let known = self.records.get(&id);
                let is_new = known.as_ref().is_none_or(|held| held.value.is_none() && value.is_some());
                if is_new {
                    self.learn(&record);
                    self.records.insert(record, value).map_err(told)?;
                    if known.is_none() {
                        self.arrive(id);
                    }
                    taken.taken.push(id);
                }
            }
            let earlier = self.trust.clone();
            self.trust = MeshTrust::evaluate(*earlier.root(), self.records.iter());
            self.view.insert_all(&self.records, &self.trust, &taken.taken);
            let authors = self.trust.changed_since(&earlier);
            self.view.rejudge(&self.records, &self.trust, &StaleJudgements { authors, ..StaleJudgements::default() });
            for copy in self.view.restate_hidden(&self.records, self.author.secret(), &taken.taken) {
                let id = copy.record.id();
                self.records.insert(copy.record, copy.value).map_err(told)?;
                self.arrive(id);
                self.view.insert(&self.records, &self.trust, &id);
            }
            if strangers.is_empty() || strangers.len() == before {
                taken.strangers = strangers.iter().map(|held| held.record.id()).collect();
                self.note_entries();
                self.drop_dead(due, false);
                self.number_tags();
                return Ok(taken);
            }
            rest = strangers;
        }
    }

    fn arrive(&mut self, id: RecordId) {
        self.arrived.push(id);
        self.commits.send_modify(|commits| *commits += 1);
    }

    /// Lists the scopes that are bound to a name, each with its name.
    pub(super) fn bound_scopes(&self) -> Vec<(ProjectName, ScopeId)> {
        let scopes: BTreeSet<ScopeId> = self.records.iter().map(|held| held.record.scope()).collect();
        let mut bound: Vec<_> =
            scopes.into_iter().filter_map(|scope| Some((self.view.facts(&scope).name?, scope))).collect();
        bound.sort();
        bound
    }

    fn learn(&mut self, record: &protocol::record::Record) {
        self.pen.last = self.pen.last.max(record.time());
        let Some(Position { incarnation, seq }) = record.body().map(|body| body.position) else { return };
        if record.author() != self.author.key() || incarnation != self.pen.incarnation {
            return;
        }
        let said = self.records.at(&record.author(), Position { incarnation, seq });
        if seq > self.pen.seq || said.iter().any(|id| *id != record.id()) {
            self.pen = self.author.take_up(self.pen.last);
        }
    }

    /// Returns the live manifests of a repository.
    pub(super) fn pinned(&self, at: &LinkOf) -> BTreeSet<Digest> {
        let name = at.repository.project();
        let is_held = self.view.facts(&at.project).name.as_ref() == Some(&name)
            && self.view.held_under(&self.records, &name).contains(&at.project);
        if !is_held {
            return BTreeSet::new();
        }
        self.view.pinned(&self.records, &at.project, &at.repository).into_keys().collect()
    }

    /// Returns the live manifests without bytes here, in projects that have their names.
    pub(super) fn absent(&self) -> BTreeSet<(RepositoryName, Digest)> {
        let mut absent = BTreeSet::new();
        for project in self.project_names().iter().filter_map(|name| self.scope(name)) {
            for repository in self.view.repositories(&project) {
                let at = LinkOf { repository, project };
                let here = self.repositories.get(&at);
                let is_here = |digest: &Digest| here.is_some_and(|content| content.manifests.contains_key(digest));
                let pinned = self.pinned(&at).into_iter().filter(|digest| !is_here(digest));
                absent.extend(pinned.map(|digest| (at.repository.clone(), digest)));
            }
        }
        absent
    }

    /// The content roots that records of a manifest claim for blobs.
    pub(super) fn claims_of(&self, name: &RepositoryName, digest: &Digest) -> Vec<BlobClaim> {
        let Some(scope) = self.scope(&name.project()) else { return Vec::new() };
        let topic = Topic::manifest(scope, name, digest);
        let said = self.view.heads(&topic).into_iter().filter_map(|id| self.read(&topic, &id));
        let claims = said.map(|value| if let Value::Pushed(pushed) = value { pushed.blobs } else { Vec::new() });
        claims.flatten().collect()
    }

    /// Removes dead manifests, and restores held ones that are alive again.
    fn drop_dead(&mut self, due: Timestamp, is_local_act: bool) {
        self.note_untagged(due);
        let places: Vec<LinkOf> = self.repositories.keys().cloned().collect();
        for at in places {
            let pinned = self.pinned(&at);
            let Some(repository) = self.repositories.get_mut(&at) else { continue };
            let dead: BTreeMap<_, _> =
                repository.manifests.extract_if(.., |digest, _| !pinned.contains(digest)).collect();
            let blobs: BTreeSet<Digest> = dead.values().flat_map(|manifest| manifest.pins.iter().copied()).collect();
            let free: Vec<Digest> = blobs
                .into_iter()
                .filter(|blob| repository.pinned_by(blob).is_none() && repository.links.contains_key(blob))
                .collect();
            let free: Vec<_> = free.iter().filter_map(|blob| Some((*blob, *repository.links.get(blob)?))).collect();
            for (blob, lease) in free {
                self.keep_until(&blob, due);
                self.nominate(lease.max(due), &blob, Some(&at));
            }
            for (digest, manifest) in &dead {
                self.begin_hold(&at, manifest, due, is_local_act);
                self.orphan(digest, due);
            }
        }
        self.restore_held(due);
    }

    pub(super) fn project(&self, name: &ProjectName) -> Option<StoredProject> {
        let in_force = self.view.in_force(&self.records, &Topic::project(self.scope(name)?));
        let Some(Value::Project(project)) = in_force else { return None };
        let ProjectLife::Open(settings) = project.life else { return None };
        let (public, sparse, created) = (settings.public, settings.sparse, settings.created);
        Some(StoredProject { name: project.name, public, sparse, created })
    }

    /// Returns the names of all projects.
    pub(super) fn project_names(&self) -> BTreeSet<ProjectName> {
        let names: BTreeSet<_> = self.records.scopes().filter_map(|scope| self.view.facts(&scope).name).collect();
        names.into_iter().filter(|name| self.scope(name).is_some()).collect()
    }

    pub(super) fn create_project(&mut self, project: &StoredProject, act: &Act) -> Result<bool, MetaError> {
        if self.scope(&project.name).is_some() {
            return Ok(false);
        }
        let (scope, value) = self.author.project(project);
        self.say(Topic::project(scope), Some(&value), act.at, act)?;
        self.tell(act, EventDetail::ProjectCreated { project: project.name.clone(), public: project.public });
        Ok(true)
    }

    /// Returns the tags of a repository and their targets.
    pub(super) fn tags(&self, name: &RepositoryName) -> BTreeMap<Tag, Digest> {
        let Some(scope) = self.scope(&name.project()) else { return BTreeMap::new() };
        let keys = self.records.keys(&scope, RecordKind::TAG).into_iter();
        let own = keys.filter_map(|key| key.as_tag()).filter(|(repository, _)| repository == name);
        own.filter_map(|(_, tag)| Some((tag.clone(), self.tag(name, &tag)?))).collect()
    }

    pub(super) fn tag(&self, name: &RepositoryName, tag: &Tag) -> Option<Digest> {
        match self.says(&Topic::tag(self.scope(&name.project())?, name, tag)) {
            Some(Value::Tagged(tagged)) => tagged.digest,
            _ => None,
        }
    }

    /// Versions of a tag, newest first.
    pub(super) fn history(&self, name: &RepositoryName, tag: &Tag) -> Vec<TagVersion> {
        let Some(scope) = self.scope(&name.project()) else { return Vec::new() };
        let topic = Topic::tag(scope, name, tag);
        let ids = self.records.versions(&topic.scope, topic.kind, &topic.key);
        let mut all: Vec<StoredRecord> = ids.iter().filter_map(|id| self.records.get(id)).collect();
        all.sort_by_key(|held| std::cmp::Reverse((held.record.time(), held.record.id())));
        let is_void = |id: &RecordId| self.view.kept().version(id).is_none_or(|it| it.void.is_some());
        let versions = all.iter().filter_map(|held| TagVersion::read(held).ok());
        versions.map(|version| TagVersion { is_void: is_void(&version.record), ..version }).collect()
    }

    pub(super) fn decide_tag(&mut self, decide: &DecideTag) -> Result<DecideTagOutcome, MetaError> {
        let DecideTag { repository, tag, choice, due, act } = decide;
        let Some(scope) = self.scope(&repository.project()) else { return Ok(DecideTagOutcome::Unknown) };
        let topic = Topic::tag(scope, repository, tag);
        let Some(last) = self.view.topic(&topic).said else { return Ok(DecideTagOutcome::Unknown) };
        let names = |id: &RecordId| match self.read(&topic, id) {
            Some(Value::Tagged(tagged)) => tagged.digest,
            _ => None,
        };
        let heads = self.view.heads(&topic);
        let digest = match choice {
            Choice::Head(_) if heads.len() < 2 => return Ok(DecideTagOutcome::Settled),
            Choice::Head(digest) if heads.iter().any(|head| names(head) == Some(*digest)) => *digest,
            Choice::Head(_) => return Ok(DecideTagOutcome::NoHead),
            Choice::Last if !heads.is_empty() => return Ok(DecideTagOutcome::Settled),
            Choice::Last => match names(&last.id) {
                Some(digest) => digest,
                None => return Ok(DecideTagOutcome::Unknown),
            },
        };
        if self.listed(repository, &digest).is_none() {
            return Ok(DecideTagOutcome::ManifestGone(digest));
        }
        let era = match self.tagging(scope) {
            Ok(era) => era,
            Err(site) => return Ok(DecideTagOutcome::NotHome(site)),
        };
        self.tell(act, EventDetail::TagDecided { repository: repository.clone(), tag: tag.clone(), digest });
        self.say_decided(topic, Some(&author::tagged(Some(digest), era)), *due, act)?;
        Ok(DecideTagOutcome::Done(digest))
    }

    pub(super) fn choose_head(&mut self, choose: &ChooseHead) -> Result<ChooseHeadOutcome, MetaError> {
        let ChooseHead { record, due, act } = choose;
        let Some(held) = self.records.get(record) else { return Ok(ChooseHeadOutcome::Unknown) };
        let Some((topic, value)) = Topic::of(&held.record).zip(held.value) else {
            return Ok(ChooseHeadOutcome::Unknown);
        };
        if let Some((repository, tag)) = topic.key.as_tag().filter(|_| topic.kind == RecordKind::TAG) {
            return Ok(ChooseHeadOutcome::Tag(repository, tag));
        }
        if !self.view.topic(&topic).is_conflict() || !self.view.heads(&topic).contains(record) {
            return Ok(ChooseHeadOutcome::Settled);
        }
        let about = format!("{} {}", topic.kind, called(&topic));
        self.tell(act, EventDetail::ConflictSettled { about, record: record.to_string() });
        self.say(topic, Some(&value), *due, act)?;
        Ok(ChooseHeadOutcome::Done)
    }

    pub(super) fn conflicts(&self) -> Vec<Conflict> {
        let topics: BTreeSet<Topic> = self.records.iter().filter_map(|held| Topic::of(&held.record)).collect();
        let contested = topics.into_iter().filter(|topic| self.view.topic(topic).is_conflict());
        let conflict = |topic: Topic| {
            let heads = self.view.heads(&topic);
            let shown = heads.iter().take(MAX_HEADS).filter_map(|id| self.records.get(id)).collect();
            Conflict { topic, heads: shown, count: heads.len() as u64 }
        };
        contested.map(conflict).filter(Conflict::is_disputed).collect()
    }

    pub(super) fn deleted_manifest(&self, repository: &RepositoryName, digest: &Digest) -> Option<MediaType> {
        let topic = Topic::manifest(self.scope(&repository.project())?, repository, digest);
        let view = self.view.topic(&topic);
        let said = view.said.filter(|_| view.is_deleted())?;
        pushed_as(&self.records.get(&said.id)?)
    }

    pub(super) fn delete_tag(
        &mut self,
        name: &RepositoryName,
        tag: &Tag,
        due: Timestamp,
        act: &Act,
    ) -> Result<DeletedTag, MetaError> {
        let Some(scope) = self.scope(&name.project()) else { return Ok(DeletedTag::Absent) };
        let Some(digest) = self.tag(name, tag) else { return Ok(DeletedTag::Absent) };
        let era = match self.tagging(scope) {
            Ok(era) => era,
            Err(site) => return Ok(DeletedTag::NotHome(site)),
        };
        self.tell(act, EventDetail::TagDeleted { repository: name.clone(), tag: tag.clone(), digest });
        self.say(Topic::tag(scope, name, tag), Some(&author::tagged(None, era)), due, act)?;
        Ok(DeletedTag::Done(digest))
    }

    pub(super) fn delete_manifest(
        &mut self,
        name: &RepositoryName,
        digest: &Digest,
        due: Timestamp,
        act: &Act,
    ) -> Result<DeletedManifest, MetaError> {
        let holds = |state: &Self| state.listed(name, digest).is_some();
        let Some(scope) = self.scope(&name.project()).filter(|_| holds(self)) else {
            return Ok(DeletedManifest::Absent);
        };
        let tags: Vec<Tag> =
            self.tags(name).into_iter().filter(|(_, named)| named == digest).map(|(tag, _)| tag).collect();
        let era = match self.tagging(scope) {
            Err(site) if !tags.is_empty() => return Ok(DeletedManifest::NotHome(site)),
            era => era.unwrap_or_default(),
        };
        self.tell(act, EventDetail::ManifestDeleted { repository: name.clone(), digest: *digest, tags: tags.clone() });
        for tag in &tags {
            self.say(Topic::tag(scope, name, tag), Some(&author::tagged(None, era)), due, act)?;
        }
        self.say(Topic::manifest(scope, name, digest), None, due, act)?;
        Ok(DeletedManifest::Done { tags, kept_by: self.named_by(name, digest) })
    }

    /// Returns the live parent with the lowest digest.
    pub(super) fn named_by(&self, name: &RepositoryName, digest: &Digest) -> Option<Digest> {
        self.parents_of(name, digest).pop_first()
    }

    pub(super) fn parents_of(&self, name: &RepositoryName, digest: &Digest) -> BTreeSet<Digest> {
        self.scope(&name.project()).into_iter().flat_map(|scope| self.parents(scope, name, digest)).collect()
    }

    /// Returns the unreferenced manifests, each with its last push time.
    pub(super) fn untagged(&self, name: &RepositoryName) -> Vec<(Digest, Timestamp)> {
        let Some(at) = self.named(name) else { return Vec::new() };
        let (alive, scope) = (self.pinned(&at), at.project);
        let tags = self.records.keys(&scope, RecordKind::TAG).into_iter().filter_map(|key| key.as_tag());
        let tags = tags.filter(|(repository, _)| repository == name).map(|(_, tag)| Topic::tag(scope, name, &tag));
        let heads = tags.flat_map(|topic| self.view.heads(&topic).into_iter().map(move |id| (topic.clone(), id)));
        let named: BTreeSet<Digest> = heads
            .filter_map(|(topic, id)| match self.read(&topic, &id) {
                Some(Value::Tagged(tagged)) => tagged.digest,
                _ => None,
            })
            .collect();
        let is_missed = |digest: &Digest, subject: Option<Digest>| {
            named.contains(digest)
                || !self.parents(scope, name, digest).is_empty()
                || subject.is_some_and(|subject| alive.contains(&subject) || self.holds.keeps_referrers(&at, &subject))
        };
        let all = self.artifact_views(name, crate::meta::ArtifactOrder::Digest);
        let found = all
            .iter()
            .map(|view| (&view.digest, view))
            .filter(|(digest, manifest)| !is_missed(digest, manifest.subject));
        found
            .map(|(digest, manifest)| {
                let said = self.view.topic(&Topic::manifest(scope, name, digest)).said;
                (*digest, said.map_or(manifest.pushed, |said| said.time.moment()))
            })
            .collect()
    }

    /// Returns the live manifests that reference this one.
    pub(super) fn parents(&self, scope: ScopeId, name: &RepositoryName, digest: &Digest) -> BTreeSet<Digest> {
        let alive = self.view.pinned(&self.records, &scope, name).into_iter();
        let names_it = |parent: &Digest, described: Option<RecordId>| {
            let topic = Topic::manifest(scope, name, parent);
            let mut says = self.view.heads(&topic);
            says.extend(described);
            says.iter().any(|id| match self.read(&topic, id) {
                Some(Value::Pushed(pushed)) => pushed.children.contains(digest),
                _ => false,
            })
        };
        alive.filter(|(parent, alive)| names_it(parent, alive.described)).map(|(parent, _)| parent).collect()
    }
}
