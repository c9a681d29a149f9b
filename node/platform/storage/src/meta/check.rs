//! A read-only consistency check of all rows against the records, evaluated from scratch by [`protocol::view`].
//!
//! It uses only [`MetaStore`], so the same check runs in tests and after a rebuild. Its memory use is
//! proportional to the largest project.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use protocol::record::value::{ProjectLife, ProjectValue, Value};
use protocol::record::{RecordId, RecordKind, RecordLookup as _, RecordSet, ScopeId, StoredRecord};
use protocol::trust::{MeshTrust, TrustImpact};
use protocol::view::{MemoryViewStore, Topic, View};
use protocol::{Digest, MediaType, ProjectName, Reference, RepositoryName, Tag};

use super::entry::has_entry;
use super::{LinkOf, MetaError, MetaStore, Page, Pager, RecordAt};

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Records examined.
    pub records: u64,
    /// Descriptions of the differences between rows and records.
    pub differences: Vec<String>,
}

/// The content of a scope according to its records.
#[derive(Debug)]
struct Content {
    scope: ScopeId,
    /// Whether the scope's content is retained.
    kept: bool,
    project: Option<super::StoredProject>,
    tags: BTreeMap<RepositoryName, BTreeMap<Tag, Digest>>,
    /// Pinned manifests. Those with a version of their own carry the media type they were pushed with.
    pinned: BTreeMap<(RepositoryName, Digest), Option<MediaType>>,
}

/// The expected state according to all records.
#[derive(Debug, Default)]
struct Expected {
    projects: BTreeMap<ProjectName, super::StoredProject>,
    repositories: BTreeMap<RepositoryName, BTreeMap<Tag, Digest>>,
    manifests: BTreeMap<(LinkOf, Digest), Option<MediaType>>,
    /// The scopes that project names resolve to.
    meant: BTreeSet<ScopeId>,
}

struct Checking<'a> {
    meta: &'a MetaStore,
    trust: MeshTrust,
    /// Whether all records come from one incarnation of this node, and no other site was ever admitted.
    alone: bool,
    contents: BTreeMap<ProjectName, Vec<Content>>,
    /// The effective values of governed items and of projects, including projects that their name does not resolve to.
    in_force: BTreeMap<Topic, Value>,
    report: Report,
}

/// Compares every derived row with the live view of all records. A live manifest that is absent here counts as a
/// difference only if all records come from one incarnation of this node; otherwise its bytes may be elsewhere.
///
/// # Errors
/// [`MetaError`] when something can't be read.
pub async fn rows_follow_records(meta: &MetaStore) -> Result<Report, MetaError> {
    let trust = MeshTrust::from_records(meta.membership().root, []);
    let mut checking = Checking {
        meta,
        trust,
        alone: true,
        contents: BTreeMap::new(),
        in_force: BTreeMap::new(),
        report: Report::default(),
    };
    checking.trust().await?;
    checking.read().await?;
    let mut expected = checking.expected();
    checking.projects(&expected.projects).await?;
    checking.tags(std::mem::take(&mut expected.repositories)).await?;
    checking.manifests(&expected)?;
    checking.entries(&expected.meant).await?;
    Ok(checking.report)
}

fn reopens(held: &StoredRecord) -> bool {
    let said =
        held.record.body().zip(held.value.as_deref()).and_then(|(body, value)| Value::read(body.kind, value).ok());
    matches!(said, Some(Value::Project(ProjectValue { life: ProjectLife::Open(settings), .. })) if settings.reopens.is_some())
}

impl Checking<'_> {
    /// Reads the trust records.
    async fn trust(&mut self) -> Result<(), MetaError> {
        let (mut acts, mut lives, mut others) = (Vec::new(), BTreeSet::new(), false);
        let mut records = self.meta.walk_records(None);
        while let Some(items) = records.next_page().await? {
            let life =
                |held: &StoredRecord| held.record.body().map(|body| (held.record.author(), body.position.incarnation));
            // The grants that admitted this node do not count as records of other sites.
            let membership = self.meta.membership();
            let own = |held: &StoredRecord| membership.chain.iter().any(|known| known.record.id() == held.record.id());
            // A project's content may have been removed before it was reopened.
            others |= items.iter().any(reopens);
            lives.extend(items.iter().filter(|held| !own(held)).map(life));
            let is_act =
                |held: &StoredRecord| self.trust.bearing(&held.record, held.value.as_deref()) != TrustImpact::None;
            others |= items.iter().any(|held| is_act(held) && !own(held));
            acts.extend(items.into_iter().filter(is_act));
        }
        self.alone = !others && lives.len() < 2;
        self.trust = MeshTrust::from_records(self.meta.membership().root, &acts);
        Ok(())
    }

    /// Reads all records, scope by scope.
    async fn read(&mut self) -> Result<(), MetaError> {
        let mut after: Option<RecordAt> = None;
        let mut of_scope = RecordSet::default();
        let mut records = self.meta.walk_records(None);
        while let Some(held) = records.next().await? {
            let at = RecordAt::of(&held);
            if after.is_some_and(|before| before.scope != at.scope) {
                self.scope(&std::mem::take(&mut of_scope))?;
            }
            after = Some(at);
            self.report.records += 1;
            if self.meta.is_anchor(at.id)? {
                of_scope.anchor(&held.record);
            }
            let taken = of_scope.insert(held.record, held.value);
            taken.map_err(|error| MetaError::Damaged(format!("record {}: {error}", at.id)))?;
        }
        self.scope(&of_scope)
    }

    /// Evaluates the records of a scope, and compares the stored heads with the result.
    fn scope(&mut self, records: &RecordSet) -> Result<(), MetaError> {
        let view = View::from_scratch(*self.trust.mesh(), records, &self.trust);
        let topics: BTreeSet<Topic> = records.iter().filter_map(|held| Topic::of(&held.record)).collect();
        for topic in topics {
            let mut heads: Vec<_> = view.versions(records, &topic).into_iter().filter(|version| version.head).collect();
            heads.sort_unstable_by_key(|version| Reverse((!version.deletes, version.rank)));
            let heads: Vec<RecordId> = heads.iter().map(|version| version.rank.id).collect();
            let kept = self.meta.heads(&topic)?;
            let kept: Vec<RecordId> = kept.iter().map(|held| held.record.id()).collect();
            self.hold(kept == heads, || format!("{topic:?} has the heads {heads:?}, but the index has {kept:?}"));
            if has_entry(topic.kind) || topic == Topic::project(topic.scope) {
                self.in_force.extend(view.in_force(records, &topic).map(|value| (topic, value)));
            }
        }
        for scope in records.scopes() {
            if let Some(name) = view.facts(&scope).name {
                let content = Content::of(&view, records, &name, scope);
                self.contents.entry(name).or_default().push(content);
            }
        }
        Ok(())
    }

    /// Merges the scopes of each name. A name resolves to its oldest open scope.
    fn expected(&mut self) -> Expected {
        let mut expected = Expected::default();
        for (name, scopes) in std::mem::take(&mut self.contents) {
            let made = |content: &&Content| content.project.as_ref().map(|project| (project.created, content.scope));
            let meant = scopes.iter().filter(|content| content.project.is_some()).min_by_key(made);
            if let Some(meant) = meant {
                expected.meant.insert(meant.scope);
                expected.projects.extend(meant.project.clone().map(|project| (name, project)));
                expected.repositories.extend(meant.tags.clone());
            }
            let kept = scopes.into_iter().filter(|content| content.kept);
            for content in kept {
                let at = |repository| LinkOf { repository, project: content.scope };
                let pinned = content.pinned.into_iter();
                expected.manifests.extend(pinned.map(|((name, digest), described)| ((at(name), digest), described)));
            }
        }
        expected
    }

    fn hold(&mut self, holds: bool, difference: impl FnOnce() -> String) {
        if !holds {
            self.report.differences.push(difference());
        }
    }

    async fn projects(&mut self, expected: &BTreeMap<ProjectName, super::StoredProject>) -> Result<(), MetaError> {
        let projects = Pager::<super::StoredProject>::new(|last, limit| {
            self.meta.projects(Page::after(last.map(|it| &it.name), limit))
        });
        let found =
            BTreeMap::from_iter(projects.collect(usize::MAX).await?.into_iter().map(|it| (it.name.clone(), it)));
        self.hold(found == *expected, || format!("projects are {found:?}, but the records say {expected:?}"));
        Ok(())
    }

    /// Checks that entries match the effective values, each listed at the number of its last change.
    async fn entries(&mut self, meant: &BTreeSet<ScopeId>) -> Result<(), MetaError> {
        let mut found = BTreeMap::new();
        let (mut entries, mut after) = (self.meta.walk_entries(), 0);
        while let Some(entry) = entries.next().await? {
            if entry.at <= after {
                self.hold(false, || format!("an entry of change {} comes after {after}", entry.at));
                break;
            }
            after = entry.at;
            found.extend(entry.value.map(|value| (entry.topic, value)));
        }
        let shown = |topic: &Topic| has_entry(topic.kind) || meant.contains(&topic.scope);
        let expected: BTreeMap<Topic, Value> =
            std::mem::take(&mut self.in_force).into_iter().filter(|(topic, _)| shown(topic)).collect();
        self.hold(found == expected, || format!("entries are {found:?}, but the records say {expected:?}"));
        Ok(())
    }

    async fn tags(&mut self, mut expected: BTreeMap<RepositoryName, BTreeMap<Tag, Digest>>) -> Result<(), MetaError> {
        let mut repositories = self.meta.walk_repositories(None);
        while let Some(repository) = &repositories.next().await? {
            let tags = expected.remove(repository).unwrap_or_default();
            self.tags_of(repository, &tags).await?;
        }

        self.hold(expected.is_empty(), || format!("according to the records, the repositories are {expected:?}"));
        Ok(())
    }

    async fn tags_of(
        &mut self,
        repository: &RepositoryName,
        expected: &BTreeMap<Tag, Digest>,
    ) -> Result<(), MetaError> {
        let (mut found, mut served) = (BTreeSet::new(), true);
        let mut tags = self.meta.walk_tags(repository);
        while let Some(tag) = &tags.next().await? {
            let named = self.meta.manifest(repository, &Reference::Tag(tag.clone()))?;
            // A tag may point to a manifest that is absent here.
            served &= match named {
                Some(manifest) => Some(&manifest.digest) == expected.get(tag),
                None => !self.alone,
            };
            found.insert(tag.clone());
        }

        let same = served && found.iter().eq(expected.keys());
        self.hold(same, || format!("the tags of {repository} are {found:?}, but the records say {expected:?}"));
        Ok(())
    }

    fn manifests(&mut self, expected: &Expected) -> Result<(), MetaError> {
        let mut count = 0;
        let mut published: BTreeMap<ProjectName, BTreeMap<Digest, u64>> =
            expected.projects.keys().map(|name| (name.clone(), BTreeMap::new())).collect();
        for ((at, digest), media_type) in &expected.manifests {
            let (repository, is_held) = (&at.repository, self.meta.holds_manifest(at, digest)?);
            count += u64::from(is_held);
            if !expected.meant.contains(&at.project) {
                // The manifest may also be in the project that holds the name, and is then checked there.
                let of_other = expected.meant.iter().any(|project| {
                    let other = LinkOf { project: *project, ..at.clone() };
                    expected.manifests.contains_key(&(other, *digest))
                });
                let shown = self.meta.manifest(repository, &Reference::Digest(*digest))?.is_some();
                self.hold(of_other || !shown, || {
                    format!("{repository}@{digest} belongs to a project that has lost its name")
                });
                continue;
            }
            let found = self.meta.manifest(repository, &Reference::Digest(*digest))?;
            self.hold(found.is_some() == is_held, || format!("{repository}@{digest} is held, and not served"));
            if let Some(manifest) = &found {
                let of_project = published.entry(repository.project()).or_default();
                of_project.insert(*digest, manifest.bytes.len() as u64);
                for blob in self.meta.pinned_blobs(repository, digest)? {
                    let linked = self.meta.blob(repository, &blob)?;
                    of_project.extend(linked.map(|row| (blob, row.size)));
                }
            }
            let found = found.map(|manifest| manifest.media_type);
            let may_differ = !self.alone || media_type.is_none();
            self.hold(may_differ || found == *media_type, || {
                format!("{repository}@{digest} is {found:?}, but the records say {media_type:?}")
            });
        }
        let counted = self.meta.counts()?.manifests.saturating_sub(self.meta.remote_count()?);
        self.hold(counted == count, || format!("there are {counted} manifests, but the records account for {count}"));
        self.usage(published)
    }
}

impl Checking<'_> {
    /// Checks that each project's usage equals the size of its published content.
    fn usage(&mut self, published: BTreeMap<ProjectName, BTreeMap<Digest, u64>>) -> Result<(), MetaError> {
        for (project, digests) in published {
            let (found, sum) = (self.meta.project_bytes(&project)?, digests.values().sum::<u64>());
            self.hold(found == sum, || format!("the project {project} uses {found} bytes, {sum} are published in it"));
        }
        Ok(())
    }
}

impl Content {
    fn of(view: &View<MemoryViewStore>, records: &RecordSet, name: &ProjectName, scope: ScopeId) -> Self {
        let read = |topic: &Topic, id: &RecordId| Value::read(topic.kind, records.get(id)?.value.as_deref()?).ok();
        let shown = match view.in_force(records, &Topic::project(scope)) {
            Some(Value::Project(ProjectValue { life: ProjectLife::Open(settings), .. }))
                if view.facts(&scope).is_open() =>
            {
                let (public, sparse, created) = (settings.public, settings.sparse, settings.created);
                Some(super::StoredProject { name: name.clone(), public, sparse, created })
            }
            _ => None,
        };
        let kept = view.held_under(records, name).contains(&scope);
        let mut content = Self { scope, kept, project: shown, tags: BTreeMap::new(), pinned: BTreeMap::new() };
        for (repository, tag) in records.keys(&scope, RecordKind::TAG).into_iter().filter_map(|key| key.as_tag()) {
            let topic = Topic::tag(scope, &repository, &tag);
            if let Some(Value::Tagged(tagged)) = view.topic(&topic).live.and_then(|id| read(&topic, &id)) {
                content.tags.entry(repository).or_default().extend(tagged.digest.map(|digest| (tag, digest)));
            }
        }
        for repository in view.repositories(&scope) {
            for (digest, alive) in view.pinned(records, &scope, &repository) {
                let topic = Topic::manifest(scope, &repository, &digest);
                // A manifest kept alive only by others may have been referenced after its bytes were removed.
                let described = match alive.described.filter(|_| alive.own).and_then(|id| read(&topic, &id)) {
                    Some(Value::Pushed(pushed)) => Some(pushed.media_type),
                    _ => None,
                };
                content.pinned.insert((repository.clone(), digest), described);
            }
        }
        content
    }
}
