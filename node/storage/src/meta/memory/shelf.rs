//! Listings in the in-memory engine. All are computed by full scans, except the ids, which are assigned in arrival
//! order.

use std::collections::BTreeMap;

use protocol::record::value::Value;
use protocol::record::{RecordKind, RecordLookup as _};
use protocol::view::Topic;
use protocol::{Digest, ProjectName, RepositoryName, Tag, Timestamp};

use super::{Manifest, State};
use crate::meta::{
    Act, ArtifactOrder, ArtifactView, CountedPage, DeletedRepository, DeletedTo, EventDetail, FindRepositories, LinkOf,
    ListingRange, ManifestPulls, MetaError, RepositoryKey, RepositoryOrder, RepositoryView, TagView, author,
};

/// A repository's metadata, apart from its content.
#[derive(Debug)]
pub(super) struct Known {
    id: u32,
    since: Timestamp,
    updated: Timestamp,
    description: String,
    pulls: u64,
    pulled: Option<Timestamp>,
    /// The id and last pull time of each tag.
    tags: BTreeMap<Tag, (u32, Option<Timestamp>)>,
}

impl Known {
    pub(super) fn tags(&self) -> u64 {
        self.tags.len() as u64
    }
}

/// Returns one page of a full list.
fn slice<T>(all: Vec<T>, slice: ListingRange) -> CountedPage<T> {
    let total = all.len() as u64;
    let offset = usize::try_from(slice.offset).unwrap_or(usize::MAX);
    CountedPage { items: all.into_iter().skip(offset).take(slice.limit).collect(), total }
}

impl State {
    pub(super) fn next_id(&mut self) -> u32 {
        self.ids += 1;
        self.ids
    }

    /// Registers a repository that received a push.
    pub(super) fn note_repository(&mut self, place: &LinkOf, at: Timestamp) {
        if !self.known.contains_key(place) {
            let (id, description, tags) = (self.next_id(), String::new(), BTreeMap::new());
            let known = Known { id, since: at, updated: at, description, pulls: 0, pulled: None, tags };
            self.known.insert(place.clone(), known);
        }
    }

    /// Updates a repository's times after a manifest was added.
    pub(super) fn touch(&mut self, place: &LinkOf, at: Timestamp) {
        if let Some(known) = self.known.get_mut(place) {
            known.updated = known.updated.max(at);
            if known.since.0 == 0 {
                known.since = at;
            }
        }
    }

    /// Assigns ids to new tags, registers their repositories, and drops tags that are gone.
    pub(super) fn number_tags(&mut self) {
        for (project, scope) in self.bound_scopes() {
            if !self.view.held_under(&self.records, &project).contains(&scope) {
                continue;
            }
            for (repository, tag) in
                self.records.keys(&scope, RecordKind::TAG).into_iter().filter_map(|key| key.as_tag())
            {
                let at = LinkOf { repository, project: scope };
                let is_numbered = |state: &Self| state.known.get(&at).is_some_and(|k| k.tags.contains_key(&tag));
                if at.repository.project() == project && self.tag_since(&at, &tag).is_some() && !is_numbered(self) {
                    self.note_repository(&at, Timestamp(0));
                    let id = self.next_id();
                    if let Some(known) = self.known.get_mut(&at) {
                        known.tags.insert(tag, (id, None));
                    }
                }
            }
        }
        let mut known = std::mem::take(&mut self.known);
        for (at, known) in &mut known {
            let is_held = self.view.held_under(&self.records, &at.repository.project()).contains(&at.project);
            known.tags.retain(|tag, _| is_held && self.tag_since(at, tag).is_some());
        }
        self.known = known;
        self.list_remote();
    }

    /// Returns a tag's target and the time of its live record.
    pub(super) fn tag_since(&self, at: &LinkOf, tag: &Tag) -> Option<(Digest, Timestamp)> {
        let topic = Topic::tag(at.project, &at.repository, tag);
        let held = self.records.get(&self.view.topic(&topic).live?)?;
        match Value::read(topic.kind, held.value.as_deref()?) {
            Ok(Value::Tagged(tagged)) => Some((tagged.digest?, held.record.time().moment())),
            _ => None,
        }
    }

    pub(super) fn tag_views(&self, name: &RepositoryName) -> Vec<TagView> {
        let Some(at) = self.named(name) else { return Vec::new() };
        let numbers = self.known.get(&at).into_iter().flat_map(|known| &known.tags);
        let view = |(tag, (id, pulled)): (&Tag, &(u32, Option<Timestamp>))| {
            let (digest, pushed) = self.tag_since(&at, tag)?;
            Some(TagView { id: *id, name: tag.clone(), digest, pushed, pulled: *pulled })
        };
        numbers.filter_map(view).collect()
    }

    /// Whether a manifest is listed as a top-level artifact.
    fn stands(&self, name: &RepositoryName, manifest: &ArtifactView) -> bool {
        let digest = &manifest.digest;
        let is_tagged = || self.tags(name).values().any(|named| named == digest);
        let has_parents = || self.named_by(name, digest).is_some();
        manifest.subject.is_none() && (is_tagged() || !has_parents())
    }

    pub(super) fn artifact_views(&self, name: &RepositoryName, order: ArtifactOrder) -> Vec<ArtifactView> {
        let manifests = self.repository(name).into_iter().flat_map(|content| content.manifests.values());
        let mut all: Vec<_> = manifests.map(Manifest::view).chain(self.remote_views(name)).collect();
        match order {
            ArtifactOrder::Digest => all.sort_by_key(|view| view.digest.to_key()),
            ArtifactOrder::Newest => {
                all.retain(|view| self.stands(name, view));
                all.sort_by_key(|view| std::cmp::Reverse((view.pushed, view.id)));
            }
        }
        all
    }

    pub(super) fn repository_view(&self, name: &RepositoryName) -> Option<RepositoryView> {
        let known = self.known(name)?;
        let count = |order| self.artifact_views(name, order).len() as u64;
        Some(RepositoryView {
            id: known.id,
            name: name.clone(),
            created: known.since,
            updated: known.updated,
            description: known.description.clone(),
            artifacts: count(ArtifactOrder::Newest),
            manifests: count(ArtifactOrder::Digest),
            tags: known.tags.len() as u64,
            pulls: known.pulls,
            last_pull: known.pulled,
        })
    }

    pub(super) fn all_repositories(&self) -> Vec<RepositoryView> {
        self.known_names().iter().filter_map(|name| self.repository_view(name)).collect()
    }

    pub(super) fn shown_repositories(
        &self,
        project: Option<&ProjectName>,
        order: RepositoryOrder,
        part: ListingRange,
    ) -> CountedPage<RepositoryView> {
        let mut all = self.all_repositories();
        all.retain(|view| project.is_none_or(|project| view.name.project() == *project));
        if order == RepositoryOrder::Newest {
            all.sort_by_key(|view| std::cmp::Reverse(view.id));
        }
        slice(all, part)
    }

    pub(super) fn find_repositories(&self, find: &FindRepositories) -> CountedPage<RepositoryView> {
        let mut all = self.all_repositories();
        all.retain(|view| find.takes(view.name.as_str()));
        all.retain(|view| find.projects.as_ref().is_none_or(|projects| projects.contains(&view.name.project())));
        match find.by {
            RepositoryKey::Name => {}
            RepositoryKey::Created => all.sort_by_key(|view| view.id),
            RepositoryKey::Updated => all.sort_by_key(|view| (view.updated, view.id)),
        }
        if find.descending {
            all.reverse();
        }
        slice(all, find.slice)
    }

    pub(super) fn artifacts(
        &self,
        name: &RepositoryName,
        order: ArtifactOrder,
        part: ListingRange,
    ) -> Option<CountedPage<ArtifactView>> {
        self.known(name)?;
        Some(slice(self.artifact_views(name, order), part))
    }

    pub(super) fn shown_tags(&self, name: &RepositoryName, part: ListingRange) -> Option<CountedPage<TagView>> {
        self.known(name)?;
        Some(slice(self.tag_views(name), part))
    }

    pub(super) fn describe_repository(&mut self, name: &RepositoryName, description: String, act: &Act) -> bool {
        let Some(at) = self.named(name) else { return false };
        let Some(known) = self.known.get_mut(&at) else { return false };
        known.description = description;
        known.updated = known.updated.max(act.at);
        self.tell(act, EventDetail::RepositoryDescribed { repository: name.clone() });
        true
    }

    pub(super) fn delete_repository(
        &mut self,
        name: &RepositoryName,
        (from, most): (&DeletedTo, usize),
        due: Timestamp,
        act: &Act,
    ) -> Result<DeletedRepository, MetaError> {
        let Some(scope) = self.scope(&name.project()) else { return Ok(DeletedRepository::Absent) };
        let Some(view) = self.repository_view(name) else { return Ok(DeletedRepository::Absent) };
        let (manifests, tags) = (view.manifests, view.tags);
        let era = match self.tagging(scope) {
            Err(site) if tags > 0 => return Ok(DeletedRepository::NotHome(site)),
            era => era.unwrap_or_default(),
        };
        if *from == DeletedTo::Nothing {
            self.tell(act, EventDetail::RepositoryDeleted { repository: name.clone(), manifests, tags });
        }
        let (mut left, mut all_tags) = (most.max(1), self.tags(name));
        match from {
            DeletedTo::Nothing => {}
            DeletedTo::Tag(to) => all_tags.retain(|tag, _| tag > to),
            DeletedTo::Manifest(_) => all_tags.clear(),
        }
        for tag in all_tags.keys() {
            self.say(Topic::tag(scope, name, tag), Some(&author::tagged(None, era)), due, act)?;
            left -= 1;
            if left == 0 {
                return Ok(DeletedRepository::More(DeletedTo::Tag(tag.clone())));
            }
        }
        let is_next = |digest: &Digest| !matches!(from, DeletedTo::Manifest(to) if digest <= to);
        let alive = self.view.pinned(&self.records, &scope, name);
        for (digest, _) in alive.iter().filter(|(digest, alive)| alive.own && is_next(digest)) {
            self.say(Topic::manifest(scope, name, digest), None, due, act)?;
            left -= 1;
            if left == 0 {
                return Ok(DeletedRepository::More(DeletedTo::Manifest(*digest)));
            }
        }
        if self.artifact_views(name, ArtifactOrder::Digest).is_empty() {
            self.known.remove(&LinkOf { repository: name.clone(), project: scope });
        }
        Ok(DeletedRepository::Done)
    }

    pub(super) fn note_pulls(&mut self, pulls: &[ManifestPulls]) {
        for ManifestPulls { repository, digest, tag, count, last } in pulls {
            let Some(at) = self.named(repository) else { continue };
            let content = self.repositories.get_mut(&at);
            let Some(manifest) = content.and_then(|content| content.manifests.get_mut(digest)) else { continue };
            manifest.pulled = manifest.pulled.max(Some(*last));
            let Some(known) = self.known.get_mut(&at) else { continue };
            known.pulls += count;
            known.pulled = known.pulled.max(Some(*last));
            if let Some((_, pulled)) = tag.as_ref().and_then(|tag| known.tags.get_mut(tag)) {
                *pulled = (*pulled).max(Some(*last));
            }
        }
    }
}

impl Manifest {
    pub(super) fn view(&self) -> ArtifactView {
        ArtifactView {
            id: self.id,
            digest: self.stored.digest,
            media_type: self.stored.media_type.clone(),
            artifact_type: self.referrer.artifact_type.clone(),
            subject: self.subject,
            size: self.stored.bytes.len() as u64,
            total: self.total,
            pushed: self.pushed,
            pulled: self.pulled,
        }
    }
}
