//! The rows derived from the view: projects, tags, and which manifests are stored.
//!
//! Nothing else writes these rows, so the served state always matches the records, whoever wrote them. A manifest's row
//! is created when its bytes arrive ([`super::publish`]), and this module keeps it while it is *alive*, as
//! [`View::pinned`] in `protocol` defines: it has an undeleted version of its own, or any head of a tag or a live
//! manifest references it. References are indexed in both directions, so a record's cost is proportional to what it
//! touches. References come from the records' claims, so two lying authors can create a cycle of manifests, which then
//! stay: too much may be retained, never too little.
//!
//! Each project has its own rows, whether or not it has its name ([`tables::StoredRepository`]). Two open projects with
//! one name are a conflict: the name resolves to the older one, and the other's content is retained but hidden. Until
//! someone decides, the same holds for a project that was deleted with unseen pushes, or whose creation turned out to
//! be void ([`View::is_let_go`]).

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::value::{BlobClaim, ProjectLife, Value};
use protocol::record::{RecordId, RecordKind, RecordLookup as _, ScopeId};
use protocol::view::{Topic, View, ViewChanges};
use protocol::{Digest, ProjectName, RepositoryName, Tag, Timestamp};

use super::failure::Failure;
use super::set::Set;
use super::tables;
use super::tables::{Kind, ProjectNumber, StoredRepository};
use super::writing::{SyncMode, Writing};
use crate::meta::StoredProject;
use crate::meta::rows::{ManifestRow, PartsRow, ProjectRow, TagRow};

/// The reason to re-evaluate a manifest. The greater includes the lesser.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// A reference to it changed. Irrelevant if it has a live version of its own.
    Named,
    /// Its own records changed, or its project did.
    Said,
}

/// A project that a change touches.
#[derive(Clone, Debug)]
pub(super) struct Touched {
    /// Its name, which another project may have now.
    pub(super) name: ProjectName,
    /// The number under which its rows are stored.
    pub(super) number: ProjectNumber,
    /// Whether its content is retained.
    pub(super) is_held: bool,
}

impl Touched {
    /// Returns the storage key of a repository, or `None` if a record of this project names another project's
    /// repository.
    fn repository(&self, name: &RepositoryName) -> Option<StoredRepository> {
        let is_its = name.project_str() == self.name.as_str();
        is_its.then(|| StoredRepository { project: self.number, name: name.clone() })
    }
}

/// The pending work while one change is applied.
#[derive(Debug, Default)]
struct Open {
    projects: BTreeMap<ScopeId, Touched>,
    manifests: BTreeMap<(ScopeId, StoredRepository, Digest), Cause>,
    /// Manifests that lost a tag.
    untagged: BTreeSet<(StoredRepository, Digest)>,
}

impl Open {
    fn look_at(&mut self, scope: ScopeId, at: &StoredRepository, digest: Digest, cause: Cause) {
        let known = self.manifests.entry((scope, at.clone(), digest)).or_insert(cause);
        *known = cause.max(*known);
    }
}

impl Writing<'_> {
    /// Updates the rows after a view change. Content that is no longer alive is leased until `due`, and goes
    /// on hold ([`super::holds`]).
    pub(super) fn follow(&mut self, changed: &ViewChanges, due: Timestamp) -> Result<(), Failure> {
        let mut open = Open::default();
        let touched: BTreeSet<ScopeId> =
            changed.topics.iter().map(|topic| topic.scope).chain(changed.projects.iter().copied()).collect();
        for scope in touched {
            self.follow_scope(scope, changed, &mut open)?;
        }
        for topic in &changed.topics {
            let Some(project) = open.projects.get(&topic.scope).cloned() else { continue };
            if let Some((repository, tag)) = topic.key.as_tag().filter(|_| topic.kind == RecordKind::TAG) {
                self.follow_tag(topic.scope, &project, &repository, &tag, &mut open)?;
            } else if let Some((repository, digest)) = topic.key.as_manifest()
                && topic.kind == RecordKind::MANIFEST
                && let Some(at) = project.repository(&repository)
            {
                open.look_at(topic.scope, &at, digest, Cause::Said);
            }
        }
        self.follow_entries(changed)?;
        self.settle(open, due)
    }

    /// Updates a scope's project row and whether its content is retained. It is retained if the project is open or
    /// anything in it ever counted, unless it is released. The result is stored, because computing it for a closed
    /// project scans all its content, and because any grant holder can create scopes under a name: pushes to the
    /// project of that name must not visit scopes in which nothing counts.
    fn follow_scope(&mut self, scope: ScopeId, changed: &ViewChanges, open: &mut Open) -> Result<(), Failure> {
        let found = self.view(|view, set, _| {
            let facts = view.facts(&scope);
            let is_let_go = facts.is_closed() && view.is_let_go(set, &scope);
            let is_open = facts.is_open();
            facts.name.map(|name| (name, is_open, is_let_go))
        })?;
        let Some((name, is_open, is_let_go)) = found else { return Ok(()) };
        let number = self.number_project(&scope)?;
        let key = tables::named(&name, &scope);
        let was = self.tables.held_scopes.has(&key)?;
        let is_held = !is_let_go && (was || is_open || self.anything_counts(scope, changed)?);
        if is_held && !was {
            self.tables.held_scopes.mark(&key)?;
        } else if was && !is_held {
            self.tables.held_scopes.remove(&key)?;
        }
        let speaks_of_project = changed.projects.contains(&scope) || changed.topics.contains(&Topic::project(scope));
        if (is_held || was) && speaks_of_project {
            self.follow_project(&name)?;
        }
        let project = Touched { name, number, is_held };
        if is_held != was {
            self.look_at_all(scope, &project, open)?;
        }
        open.projects.insert(scope, project);
        Ok(())
    }

    /// Returns the number under which a project's rows are stored, allocating one if needed.
    pub(super) fn number_project(&mut self, scope: &ScopeId) -> Result<ProjectNumber, Failure> {
        let number = ProjectNumber(self.tables.topic(&Topic::project(*scope), &mut self.totals.numbers)?);
        if !self.tables.numbered_scopes.has(&number.key())? {
            self.tables.numbered_scopes.put_raw(&number.key(), &scope.0)?;
        }
        Ok(number)
    }

    /// Applies all records of a project as if they were new.
    pub(super) fn follow_all(&mut self, scope: ScopeId, project: Touched, due: Timestamp) -> Result<(), Failure> {
        let mut open = Open::default();
        self.look_at_all(scope, &project, &mut open)?;
        open.projects.insert(scope, project);
        self.settle(open, due)
    }

    /// Updates the row of the project that a name resolves to, and the index of its repositories by name.
    fn follow_project(&mut self, name: &ProjectName) -> Result<(), Failure> {
        let scopes = self.held_under(name)?;
        let meant = self.view(|view, set, _| {
            let meant = view.open_among(&scopes).first().copied()?;
            Some((meant, shown(view, set, meant)?))
        })?;
        let key = name.as_str().as_bytes();
        let before = self.tables.projects.get::<ProjectRow>(key)?.map(|row| row.scope);
        let scope = meant.as_ref().map(|(scope, _)| *scope);
        self.follow_project_entry(before, scope)?;
        match meant {
            Some((scope, project)) => self.tables.projects.put(key, &ProjectRow { project, scope })?,
            None => drop(self.tables.projects.remove(key)?),
        }
        if before != scope {
            for (scope, is_meant) in [(before, false), (scope, true)] {
                if let Some(scope) = scope {
                    let number = self.number_project(&scope)?;
                    self.name_project(name, number, is_meant)?;
                }
            }
        }
        Ok(())
    }

    /// Whether any changed tag or manifest of a scope has a head. Checks all of them if the scope's name may only just
    /// have become known.
    fn anything_counts(&mut self, scope: ScopeId, changed: &ViewChanges) -> Result<bool, Failure> {
        if changed.projects.contains(&scope) {
            return self.view(|view, _, _| !view.repositories(&scope).is_empty());
        }
        let of_content = |topic: &&Topic| matches!(topic.kind, RecordKind::TAG | RecordKind::MANIFEST);
        let mut topics = changed.topics.iter().filter(|topic| topic.scope == scope).filter(of_content);
        self.view(|view, _, _| topics.any(|topic| view.topic(topic).heads > 0))
    }

    /// Re-evaluates every tag and manifest of a project.
    fn look_at_all(&mut self, scope: ScopeId, project: &Touched, open: &mut Open) -> Result<(), Failure> {
        let (tags, manifests) = self.view(|_, set, _| {
            let tags: BTreeSet<_> =
                set.keys(&scope, RecordKind::TAG).into_iter().filter_map(|key| key.as_tag()).collect();
            let manifests = set.keys(&scope, RecordKind::MANIFEST).into_iter().filter_map(|key| key.as_manifest());
            (tags, manifests.collect::<BTreeSet<_>>())
        })?;
        for (repository, tag) in tags {
            self.follow_tag(scope, project, &repository, &tag, open)?;
        }
        for (repository, digest) in manifests {
            if let Some(at) = project.repository(&repository) {
                open.look_at(scope, &at, digest, Cause::Said);
            }
        }
        Ok(())
    }

    /// Updates a tag's target from its heads. It has none if the project's content is not retained.
    fn follow_tag(
        &mut self,
        scope: ScopeId,
        project: &Touched,
        repository: &RepositoryName,
        tag: &Tag,
        open: &mut Open,
    ) -> Result<(), Failure> {
        let Some(at) = project.repository(repository) else { return Ok(()) };
        let (live, losers) = if project.is_held {
            self.view(|view, set, _| named_by(view, set, &Topic::tag(scope, repository, tag)))?
        } else {
            (None, BTreeSet::new())
        };
        let (old, live) = self.put_tag(scope, &at, tag, live)?;
        // A crash must not bring back a deleted tag, whose earlier versions may be stored.
        if old.is_some() && live.is_none() {
            self.sync = self.sync.max(SyncMode::IfChanged);
        }
        let lost = self.tables.losers.digests(&tables::losers(&at, tag))?;
        for digest in lost.difference(&losers) {
            self.tables.losers.remove(&tables::loser(&at, tag, digest))?;
            self.tables.losers_of.remove(&tables::tag_of(&at, digest, tag))?;
        }
        for digest in losers.difference(&lost) {
            self.tables.losers.mark(&tables::loser(&at, tag, digest))?;
            self.tables.losers_of.mark(&tables::tag_of(&at, digest, tag))?;
        }
        let left = old.iter().chain(&lost).filter(|digest| Some(**digest) != live && !losers.contains(*digest));
        open.untagged.extend(left.map(|digest| (at.clone(), *digest)));
        let moved = [old, live].into_iter().flatten().filter(|_| old != live);
        for digest in moved.chain(lost.symmetric_difference(&losers).copied()) {
            self.listings.record(at.name.clone(), digest);
            open.look_at(scope, &at, digest, Cause::Named);
        }
        Ok(())
    }

    /// Writes a tag's target and time. Returns the old and the new target.
    fn put_tag(
        &mut self,
        scope: ScopeId,
        at: &StoredRepository,
        tag: &Tag,
        live: Option<LiveTag>,
    ) -> Result<(Option<Digest>, Option<Digest>), Failure> {
        let key = tables::tag(at, tag);
        let row: Option<TagRow> = self.tables.tags.get(&key)?;
        let (old, new) = (row.as_ref().map(|row| row.digest), live.map(|live| live.digest));
        if let Some(LiveTag { digest, pushed, is_restored }) = live
            && row.as_ref().map(|row| (row.digest, row.pushed)) != Some((digest, pushed))
        {
            let mut earlier = row.clone();
            if earlier.is_none() && is_restored {
                self.restore_repository_row(at)?;
                earlier = self.tables.deleted_tag_row(at, tag)?.map(|deleted| deleted.row);
            }
            // Another site's record may be the first mention of the repository.
            self.record_repository(at, Timestamp(0))?;
            let (id, pulled) = match earlier {
                Some(row) => (row.id, row.pulled),
                None => (self.next_id()?, None),
            };
            self.tables.tags.put(&key, &TagRow { digest, id, pushed, pulled })?;
            self.move_tag(at, tag, row.as_ref(), Some((pushed, id)))?;
        } else if let (None, Some(row)) = (live, row) {
            self.move_tag(at, tag, Some(&row), None)?;
            self.save_tag_row(scope, at, tag, row)?;
        }
        if old == new {
            return Ok((old, new));
        }
        if let Some(old) = &old {
            self.tables.tags_of.remove(&tables::tag_of(at, old, tag))?;
            self.shelve(at, old)?;
        }
        match &new {
            Some(digest) => {
                self.tables.tags_of.mark(&tables::tag_of(at, digest, tag))?;
                self.shelve(at, digest)?;
            }
            None => drop(self.tables.tags.remove(&key)?),
        }
        Ok((old, new))
    }

    fn held_under(&self, name: &ProjectName) -> Result<Vec<ScopeId>, Failure> {
        Ok(self.tables.held_scopes.page(&tables::names(name), None, usize::MAX, tables::read_named)?.items)
    }

    /// Decides whether each pending manifest is alive, and propagates the result to its children.
    fn settle(&mut self, mut open: Open, due: Timestamp) -> Result<(), Failure> {
        for (at, digest) in &open.untagged {
            self.record_untagged(at, digest, due)?;
        }
        // Defer removals: a manifest may be processed before the one that now references it.
        let (mut over, mut missing) = (BTreeSet::new(), BTreeSet::new());
        while let Some(((scope, at, digest), cause)) = open.manifests.pop_first() {
            let topic = Topic::manifest(scope, &at.name, &digest);
            // A crash must not bring back a version that this site could serve.
            if self.sync == SyncMode::DeferredRecords && self.tables.manifests.has(&tables::item(&at, &digest))? {
                self.sync = SyncMode::IfChanged;
            }
            let is_held = open.projects.get(&scope).is_some_and(|project| project.is_held);
            let is_own = is_held && self.view(|view, _, _| view.topic(&topic).live.is_some())?;
            if is_own && cause == Cause::Named {
                continue;
            }
            let (key, is_alive) = (tables::item(&at, &digest), is_own || self.is_named(&at, &digest)?);
            if !is_alive {
                self.tables.untagged_times.remove(&key)?;
            }
            let is_here = self.tables.manifests.has(&key)?;
            if is_alive != (is_here || self.tables.absent.remote(&at, &digest)?.is_some()) {
                self.listings.record(at.name.clone(), digest);
                if is_held && !is_alive {
                    self.save_manifest_row(&at, &digest, is_here)?;
                }
            }
            self.follow_remote(&scope, &at, &digest, is_alive)?;
            let (item, changes) = ((scope, at.clone(), digest), if is_here { &mut over } else { &mut missing });
            if is_alive == is_here {
                changes.remove(&item);
            } else {
                changes.insert(item);
            }
            let named = if is_alive { self.names(&topic)? } else { BTreeSet::new() };
            let before = self.tables.children.digests(&key)?;
            for child in before.symmetric_difference(&named) {
                let (down, up) = (tables::pin(&at, &digest, child), tables::pin(&at, child, &digest));
                if named.contains(child) {
                    self.tables.children.mark(&down)?;
                    self.tables.parents.mark(&up)?;
                } else {
                    self.tables.children.remove(&down)?;
                    self.tables.parents.remove(&up)?;
                }
                self.shelve(&at, child)?;
                open.look_at(scope, &at, *child, Cause::Named);
            }
        }
        for (scope, at, digest) in over {
            self.begin_hold(scope, &at, &digest, due)?;
            self.drop_manifest(&at, &digest, due)?;
        }
        self.restore_held(missing, due)
    }

    /// Whether a tag or a live manifest names it.
    pub(super) fn is_named(&self, at: &StoredRepository, digest: &Digest) -> Result<bool, Failure> {
        let key = tables::item(at, digest);
        Ok(self.tables.tags_of.any(&key)? || self.tables.losers_of.any(&key)? || self.tables.parents.any(&key)?)
    }

    /// Returns the children that a manifest's heads list or, if it has no heads, that its last description lists.
    fn names(&mut self, topic: &Topic) -> Result<BTreeSet<Digest>, Failure> {
        self.view(|view, set, _| {
            let mut says: Vec<RecordId> = view.heads(topic);
            if says.is_empty() {
                says.extend(view.topic(topic).said.map(|rank| rank.id));
            }
            let mut named = BTreeSet::new();
            for id in says {
                if let Some(Value::Pushed(pushed)) = read(set, topic, &id) {
                    named.extend(pushed.children);
                }
            }
            named
        })
    }

    /// The content roots that records of a manifest claim for blobs, with their lengths.
    pub(super) fn claims_of(&mut self, topic: &Topic) -> Result<Vec<BlobClaim>, Failure> {
        self.view(|view, set, _| {
            let mut claims = Vec::new();
            for id in view.heads(topic) {
                if let Some(Value::Pushed(pushed)) = read(set, topic, &id) {
                    claims.extend(pushed.blobs);
                }
            }
            claims
        })
    }

    /// Removes a manifest from its repository, with its references there.
    pub(super) fn drop_manifest(
        &mut self,
        at: &StoredRepository,
        digest: &Digest,
        due: Timestamp,
    ) -> Result<(), Failure> {
        let key = tables::item(at, digest);
        let row: ManifestRow = self.tables.manifests.promised(&key)?;
        let parts: PartsRow = self.tables.parts.promised(&key)?;
        if let Some(subject) = &row.subject {
            self.tables.referrers.remove(&tables::referrer(at, subject, digest))?;
        }
        self.unshelve(at, &row, digest)?;
        self.change_repository(at, |row| row.manifests = row.manifests.saturating_sub(1))?;
        self.tables.manifests.remove(&key)?;
        self.tables.parts.remove(&key)?;
        for blob in &parts.blobs {
            self.unpin(at, blob, digest, due)?;
        }
        if !self.let_go(at, digest, Kind::Manifest)? {
            self.orphan(digest, due)?;
        }
        if !self.tables.holders.any(&tables::holders(digest, Kind::Manifest))? {
            self.tables.manifest_bytes.remove(&digest.to_key())?;
        }
        Ok(())
    }

    /// Removes a manifest's pin on a blob. After the last pin, the bytes are retained until `due`: older candidates of
    /// the link may be due earlier, and a client that saw the blob exist relies on that time.
    fn unpin(&mut self, at: &StoredRepository, blob: &Digest, by: &Digest, due: Timestamp) -> Result<(), Failure> {
        let was_pinned = self.tables.pins.remove(&tables::pin(at, blob, by))?;
        if self.tables.pinned_by(at, blob)?.is_none()
            && let Some((link, row)) = self.tables.linked(at, blob)?
        {
            if was_pinned {
                self.discount(at.project, blob, row.size)?;
            }
            self.keep_until(blob, due)?;
            self.nominate(link.lease.max(due), blob, Some(at))?;
        }
        Ok(())
    }
}

/// Returns a project's effective settings.
fn shown(view: &View<&Set<'_, '_>>, set: &Set<'_, '_>, scope: ScopeId) -> Option<StoredProject> {
    let Some(Value::Project(project)) = view.in_force(set, &Topic::project(scope)) else { return None };
    let ProjectLife::Open(settings) = project.life else { return None };
    let (public, sparse, created) = (settings.public, settings.sparse, settings.created);
    Some(StoredProject { name: project.name, public, sparse, created })
}

/// The live version of a tag.
#[derive(Clone, Copy, Debug)]
struct LiveTag {
    digest: Digest,
    pushed: Timestamp,
    is_restored: bool,
}

/// Returns a tag's live version, and the targets of its other heads.
fn named_by(view: &View<&Set<'_, '_>>, set: &Set<'_, '_>, topic: &Topic) -> (Option<LiveTag>, BTreeSet<Digest>) {
    let heads = view.heads(topic);
    let mut named = heads.iter().filter_map(|id| {
        let held = set.get(id)?;
        match Value::read(topic.kind, held.value.as_deref()?) {
            Ok(Value::Tagged(tagged)) => {
                let pushed = tagged.pushed(held.record.time().moment());
                Some(LiveTag { digest: tagged.digest?, pushed, is_restored: tagged.restored.is_some() })
            }
            _ => None,
        }
    });
    let live = named.next();
    let losers = named.map(|head| head.digest).filter(|digest| live.is_none_or(|live| live.digest != *digest));
    (live, losers.collect())
}

fn read(set: &Set<'_, '_>, topic: &Topic, id: &RecordId) -> Option<Value> {
    Value::read(topic.kind, set.get(id)?.value.as_deref()?).ok()
}
