//! User operations as records: projects, pushes, tags, deletes and undeletes.

use super::{Ledger, WriteError};
use crate::record::governed::Member;
use crate::record::value::{ManifestValue, ProjectLife, ProjectSettings, ProjectValue, TagMode, TagValue, Value};
use crate::record::{GrantAction, Record, RecordId, RecordKey, RecordKind, ScopeId, ValueLayout};
use crate::trust::{Departure, Endorsement, Grant, Revocation, Suspension};
use crate::view::Topic;
use crate::{Digest, ProjectName, RepositoryName, Tag, Timestamp};

/// A request to write a record.
#[derive(Clone, Debug)]
pub struct Say<'a> {
    /// The scope of the record.
    pub scope: ScopeId,
    /// The kind of the record.
    pub kind: RecordKind,
    /// The key of the record.
    pub key: RecordKey,
    /// The value. `None` deletes.
    pub value: Option<Vec<u8>>,
    /// The permission that the author needs.
    pub action: Option<GrantAction>,
    /// The actor responsible for the write.
    pub actor: &'a str,
    /// The name the scope is bound to, if this record is the first to prove it.
    pub name: Option<ProjectName>,
}

impl<'a> Say<'a> {
    /// Builds a write of a value.
    #[must_use]
    pub fn value(scope: ScopeId, kind: RecordKind, key: RecordKey, value: &impl ValueLayout, actor: &'a str) -> Self {
        let value = Some(value.to_bytes());
        Self { scope, kind, key, value, action: kind.action(), actor, name: None }
    }

    /// Builds a delete.
    #[must_use]
    pub const fn delete(scope: ScopeId, kind: RecordKind, key: RecordKey, actor: &'a str) -> Self {
        let action = match kind {
            RecordKind::MANIFEST => Some(GrantAction::Delete),
            _ => kind.action(),
        };
        Self { scope, kind, key, value: None, action, actor, name: None }
    }

    /// Builds a rewrite of a record. Returns `None` if it cannot be interpreted or its value was trimmed.
    pub(super) fn again(record: &'a Record, value: Option<&[u8]>) -> Option<Self> {
        let body = record.body()?;
        if record.value().is_some() != value.is_some() {
            return None;
        }
        let read = value.map(|value| Value::read(body.kind, value));
        let action = match (body.kind, &read) {
            (RecordKind::MANIFEST, None)
            | (RecordKind::TAG, Some(Ok(Value::Tagged(TagValue { digest: None, withdrawn: false, .. })))) => {
                Some(GrantAction::Delete)
            }
            _ => body.kind.action(),
        };
        let name = match read {
            Some(Ok(Value::Project(project))) => Some(project.name),
            _ => None,
        };
        let value = value.map(<[u8]>::to_vec);
        let (scope, kind, key) = (record.scope(), body.kind, body.key.clone());
        Some(Self { scope, kind, key, value, action, actor: &body.actor, name })
    }
}

impl Ledger {
    /// Creates a project under a scope bound by a random `nonce`.
    pub fn create_project(
        &mut self,
        name: &ProjectName,
        nonce: [u8; 16],
        settings: ProjectSettings,
        actor: &str,
        now: Timestamp,
    ) -> Result<ScopeId, WriteError> {
        let scope = ScopeId::project(self.mesh(), name, &nonce);
        let project = ProjectValue { name: name.clone(), nonce, life: ProjectLife::Open(settings) };
        let say = Say::value(scope, RecordKind::PROJECT, RecordKey::single(), &project, actor);
        self.write(Say { name: Some(name.clone()), ..say }, now)?;
        Ok(scope)
    }

    /// The project record that is live, or was last.
    fn project_value(&self, scope: ScopeId) -> Result<ProjectValue, WriteError> {
        let topic = Topic::project(scope);
        let live = self.view.topic(&topic).said.map(|rank| rank.id);
        match live.and_then(|id| self.read(&id)) {
            Some(Value::Project(project)) => Ok(project),
            _ => Err(WriteError::NoProject),
        }
    }

    /// Returns the decoded value of a record.
    #[must_use]
    pub fn read(&self, id: &RecordId) -> Option<Value> {
        let held = crate::record::RecordLookup::get(&self.set, id)?;
        Value::read(held.record.body()?.kind, held.value.as_deref()?).ok()
    }

    fn change_project(
        &mut self,
        scope: ScopeId,
        actor: &str,
        now: Timestamp,
        change: impl FnOnce(&mut ProjectSettings),
    ) -> Result<RecordId, WriteError> {
        let mut project = self.project_value(scope)?;
        let ProjectLife::Open(settings) = &mut project.life else { return Err(WriteError::NoProject) };
        settings.reopens = None;
        change(settings);
        self.write(Say::value(scope, RecordKind::PROJECT, RecordKey::single(), &project, actor), now)
    }

    /// Changes a project's tag mode, which begins a new epoch.
    pub fn set_mode(
        &mut self,
        scope: ScopeId,
        mode: TagMode,
        actor: &str,
        now: Timestamp,
    ) -> Result<RecordId, WriteError> {
        self.change_project(scope, actor, now, |settings| {
            settings.mode = mode;
            settings.epoch += 1;
        })
    }

    /// Closes a project permanently, with a census of the records seen in it.
    pub fn close_project(&mut self, scope: ScopeId, actor: &str, now: Timestamp) -> Result<RecordId, WriteError> {
        let project = self.project_value(scope)?;
        let census = self.view.census(&scope);
        let life = ProjectLife::Closed { seen: census.seen, fingerprint: census.fingerprint };
        let closed = ProjectValue { life, ..project };
        self.write(Say::value(scope, RecordKind::PROJECT, RecordKey::single(), &closed, actor), now)
    }

    /// Opens a closed project again: one record for each that closed it.
    pub fn reopen_project(&mut self, scope: ScopeId, actor: &str, now: Timestamp) -> Result<(), WriteError> {
        let closings = self.view.undelete(&Topic::project(scope)).reopens;
        if closings.is_empty() {
            return Err(WriteError::NotDeleted);
        }
        for closing in closings {
            self.change_project(scope, actor, now, |settings| settings.reopens = Some(closing))?;
        }
        Ok(())
    }

    fn check_open(&self, scope: ScopeId) -> Result<(), WriteError> {
        if self.view.facts(&scope).is_open() { Ok(()) } else { Err(WriteError::NoProject) }
    }

    /// Returns the mode and epoch for writing a tag here. Fails if the tag's home is another site.
    fn tagging(&self, scope: ScopeId) -> Result<(u32, bool), WriteError> {
        self.check_open(scope)?;
        let (mode, epoch) = self.view.tag_mode(&self.set, &scope).ok_or(WriteError::NoProject)?;
        match mode {
            TagMode::Converge => Ok((epoch, false)),
            TagMode::Home(site) => {
                let own = crate::trust::Judge::site(&self.trust, &self.identity.grant);
                if own == Some(site.as_str()) { Ok((epoch, true)) } else { Err(WriteError::Home(site)) }
            }
        }
    }

    /// Points a tag at a digest. `None` deletes the tag.
    pub fn tag(
        &mut self,
        scope: ScopeId,
        repository: &RepositoryName,
        tag: &Tag,
        digest: Option<Digest>,
        actor: &str,
        now: Timestamp,
    ) -> Result<RecordId, WriteError> {
        let (epoch, home) = self.tagging(scope)?;
        let action = if digest.is_some() { GrantAction::Tag } else { GrantAction::Delete };
        let key = RecordKey::tag(repository, tag);
        let say = Say::value(scope, RecordKind::TAG, key, &TagValue::new(digest, epoch, home), actor);
        self.write(Say { action: Some(action), ..say }, now)
    }

    /// Writes a manifest.
    pub fn push(
        &mut self,
        scope: ScopeId,
        repository: &RepositoryName,
        digest: &Digest,
        pushed: &ManifestValue,
        actor: &str,
        now: Timestamp,
    ) -> Result<RecordId, WriteError> {
        self.check_open(scope)?;
        let key = RecordKey::manifest(repository, digest);
        self.write(Say::value(scope, RecordKind::MANIFEST, key, pushed, actor), now)
    }

    /// Deletes a manifest and each tag that points to it.
    ///
    /// # Errors
    /// [`WriteError`]. Records written before the error remain.
    pub fn delete_manifest(
        &mut self,
        scope: ScopeId,
        repository: &RepositoryName,
        digest: &Digest,
        actor: &str,
        now: Timestamp,
    ) -> Result<(), WriteError> {
        for tag in self.tags_naming(scope, repository, digest) {
            self.tag(scope, repository, &tag, None, actor, now)?;
        }
        let key = RecordKey::manifest(repository, digest);
        self.write(Say::delete(scope, RecordKind::MANIFEST, key, actor), now).map(drop)
    }

    fn tags_naming(&self, scope: ScopeId, repository: &RepositoryName, digest: &Digest) -> Vec<Tag> {
        let keys = crate::record::RecordLookup::keys(&self.set, &scope, RecordKind::TAG).into_iter();
        let named = keys.filter_map(|key| {
            let (of, tag) = key.as_tag()?;
            (of == *repository && self.tagged(scope, repository, &tag).as_ref() == Some(digest)).then_some(tag)
        });
        named.collect()
    }

    /// Returns the digest that a tag points to.
    #[must_use]
    pub fn tagged(&self, scope: ScopeId, repository: &RepositoryName, tag: &Tag) -> Option<Digest> {
        let topic = Topic { scope, kind: RecordKind::TAG, key: RecordKey::tag(repository, tag) };
        let Value::Tagged(tagged) = self.read(&self.view.topic(&topic).live?)? else { return None };
        tagged.digest
    }

    /// Makes someone a member, changes the role, or ends the membership.
    pub fn set_member(
        &mut self,
        scope: ScopeId,
        who: &str,
        member: Option<&Member>,
        actor: &str,
        now: Timestamp,
    ) -> Result<RecordId, WriteError> {
        let key = RecordKey::named(who);
        let say = match member {
            Some(member) => Say::value(scope, RecordKind::MEMBER, key, member, actor),
            None => Say::delete(scope, RecordKind::MEMBER, key, actor),
        };
        self.write(say, now)
    }

    /// Resolves a conflict by writing the chosen head again.
    pub fn resolve(&mut self, chosen: &RecordId, actor: &str, now: Timestamp) -> Result<RecordId, WriteError> {
        let held = crate::record::RecordLookup::get(&self.set, chosen).ok_or(WriteError::NotDeleted)?;
        let say = Say::again(&held.record, held.value.as_deref()).ok_or(WriteError::NotDeleted)?;
        self.write(Say { actor, ..say }, now)
    }

    /// Restores a deleted tag, manifest or member.
    ///
    /// # Errors
    /// [`WriteError::NotDeleted`], among others.
    pub fn undelete(&mut self, topic: &Topic, actor: &str, now: Timestamp) -> Result<RecordId, WriteError> {
        if topic.kind == RecordKind::PROJECT || !self.view.topic(topic).is_deleted() {
            return Err(WriteError::NotDeleted);
        }
        let last = self.view.undelete(topic).repeats.ok_or(WriteError::NotDeleted)?;
        self.resolve(&last, actor, now)
    }

    /// Admits a node.
    pub fn grant(&mut self, grant: &Grant, actor: &str, now: Timestamp) -> Result<RecordId, WriteError> {
        self.act_of_trust(RecordKind::GRANT, RecordKey::hash(&grant.node.0), grant, actor, now)
    }

    /// Revokes a grant or a node.
    pub fn revoke(&mut self, revocation: &Revocation, actor: &str, now: Timestamp) -> Result<RecordId, WriteError> {
        // A unique key: revocations coexist, and the strictest applies.
        let key = RecordKey::hash(blake3::hash(&revocation.to_bytes()).as_bytes());
        self.act_of_trust(RecordKind::REVOCATION, key, revocation, actor, now)
    }

    /// Suspends an authority, or lifts the suspensions of one.
    pub fn suspend(&mut self, suspension: &Suspension, actor: &str, now: Timestamp) -> Result<RecordId, WriteError> {
        self.act_of_trust(RecordKind::SUSPENSION, RecordKey::hash(&suspension.node.0), suspension, actor, now)
    }

    /// Writes the departure record, which states where this site's own records end.
    pub fn bid_farewell(&mut self, farewell: &Departure, actor: &str, now: Timestamp) -> Result<RecordId, WriteError> {
        let key = RecordKey::hash(&self.key().0);
        self.act_of_trust(RecordKind::FAREWELL, key, farewell, actor, now)
    }

    fn act_of_trust(
        &mut self,
        kind: RecordKind,
        key: RecordKey,
        value: &impl ValueLayout,
        actor: &str,
        now: Timestamp,
    ) -> Result<RecordId, WriteError> {
        let scope = ScopeId::trust(self.mesh());
        self.write(Say::value(scope, kind, key, value, actor), now)
    }

    /// Endorses records of a node, in their scope.
    pub fn endorse(
        &mut self,
        scope: ScopeId,
        endorsement: &Endorsement,
        actor: &str,
        now: Timestamp,
    ) -> Result<RecordId, WriteError> {
        self.write(Self::list(scope, endorsement, actor), now)
    }

    /// Endorses records ahead of a revocation that will name this site as the endorser for a scope that no authority
    /// may read. The list is void until that revocation arrives, unless this site may endorse anyway.
    pub fn endorse_as_asked(
        &mut self,
        scope: ScopeId,
        endorsement: &Endorsement,
        actor: &str,
        now: Timestamp,
    ) -> Result<RecordId, WriteError> {
        // The revocation names the list by digest and so cannot come first. Skip the permission check.
        self.write(Say { action: None, ..Self::list(scope, endorsement, actor) }, now)
    }

    fn list<'a>(scope: ScopeId, endorsement: &Endorsement, actor: &'a str) -> Say<'a> {
        // A unique key: lists coexist.
        let key = RecordKey::hash(blake3::hash(&endorsement.to_bytes()).as_bytes());
        Say::value(scope, RecordKind::ENDORSEMENT, key, endorsement, actor)
    }
}
