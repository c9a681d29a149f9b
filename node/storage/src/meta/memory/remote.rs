//! Remote manifests in the in-memory engine, recomputed from all records after each change.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::value::{ManifestValue, Value};
use protocol::record::{RecordLookup as _, ScopeId};
use protocol::view::Topic;
use protocol::{Digest, ProjectName, RepositoryName, Timestamp};

use super::{MemoryMeta, State};
use crate::meta::prune::{PruneBlobs, PrunedBlobs};
use crate::meta::remote::{attached_to, recorded_size};
use crate::meta::{
    Answer, ArtifactView, ImageChanges, LinkOf, Listing, ManifestLocation, RecordedBlob, RemoteManifests,
};

/// State that can't be derived from the records.
#[derive(Debug, Default)]
pub(super) struct RemoteState {
    /// The number of each remote manifest, when it was pushed, and its size without children.
    pub(super) listed: BTreeMap<(LinkOf, Digest), (u32, Timestamp, u64)>,
    /// The manifest whose record is being written by a push.
    pub(super) pushing: Option<Digest>,
    /// Each stored image with its number of intact blobs, as of the last time changes were taken.
    images: BTreeSet<(RepositoryName, Digest, usize)>,
}

fn first_after<T: Ord>(all: impl IntoIterator<Item = T>, after: Option<&T>, limit: usize) -> Listing<T> {
    let mut rest = all.into_iter().filter(|item| after < Some(item));
    Listing { items: rest.by_ref().take(limit).collect(), more: rest.next().is_some() }
}

impl State {
    /// The value and time of the record that describes a manifest, and whether this node wrote it.
    fn description(&self, at: &LinkOf, digest: &Digest) -> Option<(ManifestValue, Timestamp, bool)> {
        let topic = Topic::manifest(at.project, &at.repository, digest);
        let view = self.view.topic(&topic);
        let held = self.records.get(&view.live.or(view.said.map(|said| said.id))?)?;
        let Ok(Value::Pushed(value)) = Value::read(topic.kind, held.value.as_deref()?) else { return None };
        Some((value, held.record.time().moment(), held.record.author() == self.author.key()))
    }

    fn is_stored(&self, at: &LinkOf, digest: &Digest) -> bool {
        self.repositories.get(at).is_some_and(|content| content.manifests.contains_key(digest))
    }

    /// Assigns ids to new remote manifests, and drops those that are gone.
    pub(super) fn list_remote(&mut self) {
        let mut before = std::mem::take(&mut self.remote.listed);
        for (_, project) in self.bound_scopes() {
            for repository in self.view.repositories(&project) {
                let at = LinkOf { repository, project };
                for digest in self.pinned(&at) {
                    let known = before.get(&(at.clone(), digest)).copied();
                    if self.is_stored(&at, &digest) || (known.is_none() && self.remote.pushing == Some(digest)) {
                        continue;
                    }
                    let Some((value, time, _)) = self.description(&at, &digest) else { continue };
                    self.note_repository(&at, time);
                    self.touch(&at, time);
                    before.remove(&(at.clone(), digest));
                    let listed = known.unwrap_or_else(|| {
                        self.resize_parents(&at, &digest, |sum| sum.saturating_add(recorded_size(&value)));
                        (self.next_id(), time, recorded_size(&value))
                    });
                    self.remote.listed.insert((at.clone(), digest), listed);
                }
            }
        }
        for ((at, digest), (.., size)) in before {
            self.resize_parents(&at, &digest, |sum| sum.saturating_sub(size));
        }
    }

    /// Changes the size of the stored indexes that name a manifest.
    pub(super) fn resize_parents(&mut self, at: &LinkOf, child: &Digest, resize: impl Fn(u64) -> u64) {
        for parent in self.parents(at.project, &at.repository, child) {
            if let Some(parent) = self.repositories.get_mut(at).and_then(|content| content.manifests.get_mut(&parent)) {
                parent.total = resize(parent.total);
            }
        }
    }

    fn remote_of(&self, name: &RepositoryName) -> impl Iterator<Item = &(LinkOf, Digest)> {
        let named = self.named(name);
        self.remote.listed.keys().filter(move |(at, _)| Some(at) == named.as_ref())
    }

    pub(super) fn remote_views(&self, name: &RepositoryName) -> Vec<ArtifactView> {
        let view = |key: &(LinkOf, Digest)| {
            let ((id, pushed, own), (value, ..)) = (*self.remote.listed.get(key)?, self.description(&key.0, &key.1)?);
            let children: BTreeSet<&Digest> = value.children.iter().collect();
            let size_of = |child: &Digest| {
                let stored = self.repository(name).and_then(|content| Some(content.manifests.get(child)?.total));
                stored.or_else(|| Some(self.remote.listed.get(&(key.0.clone(), *child))?.2))
            };
            let total = children.into_iter().filter_map(size_of).fold(own, u64::saturating_add);
            let ManifestValue { media_type, subject, size, .. } = value;
            let digest = key.1;
            Some(ArtifactView {
                id,
                digest,
                media_type,
                artifact_type: None,
                subject,
                size,
                total,
                pushed,
                pulled: None,
            })
        };
        self.remote_of(name).filter_map(view).collect()
    }

    /// A manifest as it is listed, stored or remote.
    pub(super) fn listed(&self, name: &RepositoryName, digest: &Digest) -> Option<ArtifactView> {
        let stored = self.repository(name).and_then(|content| Some(content.manifests.get(digest)?.view()));
        stored.or_else(|| self.remote_views(name).into_iter().find(|view| view.digest == *digest))
    }

    /// Returns a project's charge for each digest: the stored length, or else the lowest that a record claims.
    pub(super) fn charged(&self, name: &ProjectName) -> BTreeMap<Digest, u64> {
        let mut charged = BTreeMap::<Digest, u64>::new();
        let Some(project) = self.scope(name) else { return charged };
        for repository in self.view.repositories(&project) {
            let at = LinkOf { repository, project };
            for manifest in self.pinned(&at) {
                let Some((value, ..)) = self.description(&at, &manifest) else { continue };
                let blobs = value.blobs.iter().filter(|claim| claim.root.is_some());
                for (digest, size) in blobs.map(|claim| (claim.digest, claim.size)).chain([(manifest, value.size)]) {
                    charged.entry(digest).and_modify(|least| *least = size.min(*least)).or_insert(size);
                }
            }
        }
        charged.extend(self.published(name));
        charged
    }

    fn is_wanted(&self, at: &LinkOf, digest: &Digest) -> bool {
        let Some((value, _, is_own)) = self.description(at, digest) else { return false };
        let tags = self.tags(&at.repository).into_iter().filter(|(_, named)| named == digest);
        let attached = tags.filter_map(|(tag, _)| attached_to(tag.as_str()));
        let mut related = attached.chain(value.subject).chain(self.parents(at.project, &at.repository, digest));
        let is_unpinned = |blob: &Digest| {
            self.repositories.get(at).is_some_and(|it| it.links.contains_key(blob) && it.pinned_by(blob).is_none())
        };
        is_own
            || self.held.contains_key(digest)
            || related.any(|other| self.is_stored(at, &other))
            || value.blobs.iter().any(|claim| is_unpinned(&claim.digest))
    }
}

impl RemoteManifests for MemoryMeta {
    fn manifests_in<'a>(
        &'a self,
        repository: &'a RepositoryName,
        location: ManifestLocation,
        after: Option<Digest>,
        limit: usize,
    ) -> Answer<'a, Listing<Digest>> {
        self.answer(|state| {
            let all: Vec<Digest> = match location {
                ManifestLocation::Stored => {
                    state.repository(repository).into_iter().flat_map(|it| it.manifests.keys().copied()).collect()
                }
                ManifestLocation::Remote => state.remote_of(repository).map(|(_, digest)| *digest).collect(),
            };
            first_after(all, after.as_ref(), limit)
        })
    }

    fn remote_count(&self) -> Answer<'_, u64> {
        self.answer(|state| state.remote.listed.len() as u64)
    }

    fn wanted_manifests(
        &self,
        after: Option<(RepositoryName, Digest)>,
        limit: usize,
    ) -> Answer<'_, Listing<(RepositoryName, Digest)>> {
        self.answer(|state| {
            let mut all = state.absent();
            all.retain(|(name, digest)| state.named(name).is_some_and(|at| state.is_wanted(&at, digest)));
            first_after(all, after.as_ref(), limit)
        })
    }

    fn recorded_blob<'a>(
        &'a self,
        repository: &'a RepositoryName,
        blob: &'a Digest,
    ) -> Answer<'a, Option<RecordedBlob>> {
        self.answer(|state| {
            state.remote_of(repository).find_map(|(at, manifest)| {
                let claim = state.description(at, manifest)?.0.blobs.into_iter().find(|claim| claim.digest == *blob)?;
                Some(RecordedBlob { size: claim.root.map(|_| claim.size), manifest: Some(*manifest) })
            })
        })
    }

    fn holders_in<'a>(&'a self, project: &'a ScopeId, digest: &'a Digest) -> Answer<'a, BTreeSet<RepositoryName>> {
        self.answer(|state| {
            let holders = state.repositories.iter().filter(|(at, it)| at.project == *project && it.holds(digest));
            holders.map(|(at, _)| at.repository.clone()).collect()
        })
    }

    fn prune_blobs(&self, prune: PruneBlobs) -> Answer<'_, PrunedBlobs> {
        self.answer(|state| state.prune_blobs(&prune))
    }

    fn take_image_changes(&self) -> ImageChanges {
        let (mut state, mut now) = (self.state(), BTreeSet::new());
        for name in state.known_names() {
            for (digest, manifest) in state.repository(&name).into_iter().flat_map(|content| &content.manifests) {
                let rows = manifest.pins.iter().filter_map(|blob| state.blob(&name, blob));
                now.insert((name.clone(), *digest, rows.filter(|row| row.quarantined.is_none()).count()));
            }
        }
        let changed = now.symmetric_difference(&state.remote.images);
        let images = changed.map(|(name, digest, _)| (name.clone(), *digest)).collect();
        state.remote.images = now;
        ImageChanges { images, everything: false }
    }
}
