//! Keeps the index in sync with the records. State: the index, and the read cursor in the records.
//!
//! There is no task for this: each search first catches up. It may be cancelled at any point, and the next one resumes.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::workers::yield_now;
use gates::verdict_topic;
use protocol::record::{Record, RecordKind, ScopeId};
use protocol::trust::MeshTrust;
use protocol::{Digest, Reference, RepositoryName};
use storage::meta::{MetaError, MetaStore};
use tokio::sync::{MappedMutexGuard, MutexGuard};

use super::index::{FindingIndex, ImagePlace};
use crate::Scanning;

/// The most indexes that are remembered for an image.
pub(super) const MAX_PARENTS: usize = 8;

type ImageKey = (ScopeId, RepositoryName, Digest);

#[derive(Debug, Default)]
pub(super) struct Follower {
    index: FindingIndex,
    /// The last record that was read, in the order of arrival.
    place: u64,
    /// The trust state under which the verdicts were read.
    trust: Option<Arc<MeshTrust>>,
    /// Images whose verdict has to be read.
    changed: BTreeSet<ImageKey>,
    /// Repositories whose images may have come or gone.
    touched: BTreeSet<(ScopeId, RepositoryName)>,
    /// Images with a record whose value has not arrived. Nothing announces it.
    awaited: BTreeSet<ImageKey>,
}

impl Follower {
    /// Marks every image with a verdict as changed, and skips the records so far.
    async fn start(&mut self, meta: &MetaStore) -> Result<(), MetaError> {
        let (place, mut topics) = (meta.last_cursor()?, meta.walk_topics(RecordKind::VERDICT, None));
        while let Some(topic) = topics.next().await? {
            self.changed.extend(topic.key.as_manifest().map(|(name, digest)| (topic.scope, name, digest)));
        }
        self.place = place;
        Ok(())
    }

    fn record(&mut self, record: &Record) {
        let (Some(body), scope) = (record.body(), record.scope()) else { return };
        let known = self.index.projects.get(&scope);
        let repository = match body.kind {
            RecordKind::VERDICT => {
                self.changed.extend(body.key.as_manifest().map(|(repository, digest)| (scope, repository, digest)));
                None
            }
            RecordKind::REVOCATION | RecordKind::ENDORSEMENT => {
                self.trust = None;
                None
            }
            RecordKind::PROJECT => {
                // A project that closes or opens may pass its name to another.
                let all = self.index.projects.iter().filter(|(_, images)| {
                    let project_of =
                        |images: &super::index::ImagesOfProject| images.keys().next().map(RepositoryName::project);
                    known.is_none_or(|known| project_of(known) == project_of(images))
                });
                self.touched.extend(all.flat_map(|(scope, images)| images.keys().map(|name| (*scope, name.clone()))));
                None
            }
            RecordKind::MANIFEST => body.key.as_manifest().map(|(repository, _)| repository),
            RecordKind::TAG => body.key.as_tag().map(|(repository, _)| repository),
            _ => None,
        };
        let repository = repository.filter(|name| known.is_some_and(|known| known.contains_key(name)));
        self.touched.extend(repository.map(|name| (scope, name)));
    }

    /// Marks all images as changed, because records of any project may have become void or valid.
    fn doubt_all(&mut self) {
        for (scope, repositories) in &self.index.projects {
            for (name, images) in repositories {
                self.changed.extend(images.keys().map(|digest| (*scope, name.clone(), *digest)));
            }
        }
    }
}

impl Scanning {
    /// The index, with all records that are stored by now.
    pub(super) async fn finding_index(&self) -> Result<MappedMutexGuard<'_, FindingIndex>, MetaError> {
        let (mut guard, meta) = (self.findings.follower.lock().await, self.store.meta());
        let follower = &mut *guard;
        if follower.index.is_worn() {
            *follower = Follower::default();
        }
        if follower.place == 0 {
            follower.start(meta).await?;
        }
        // Saved with each record, because a client that hangs up ends this.
        let feed = meta.feed(follower.place);
        feed.drain(&mut |cursor, held| {
            follower.record(&held.record);
            follower.place = cursor;
        })
        .await?;
        let trust = meta.trust();
        if !follower.trust.as_ref().is_some_and(|known| Arc::ptr_eq(known, &trust)) {
            follower.doubt_all();
            follower.trust = Some(trust);
        }
        follower.changed.append(&mut follower.awaited);
        while let Some((scope, repository)) = follower.touched.first().cloned() {
            let images = follower.index.projects.get_mut(&scope).and_then(|all| all.get_mut(&repository));
            for (digest, image) in images.into_iter().flatten() {
                let place = self.place_of_image(&repository, digest)?;
                if place.is_some() != image.place.is_some() {
                    follower.changed.insert((scope, repository.clone(), *digest));
                }
                image.place = place;
                yield_now().await;
            }
            follower.touched.pop_first();
        }
        while let Some(key) = follower.changed.first().cloned() {
            let (scope, repository, digest) = &key;
            let place = self.place_of_image(repository, digest)?;
            // The verdicts of deleted images are dropped. Caches change without records, so theirs are all kept.
            let is_wanted = place.is_some() || self.cache.proxied(repository).is_some();
            let verdicts = if is_wanted { self.gates.verdicts_of(*scope, repository, digest)? } else { Vec::new() };
            let heads = if is_wanted { meta.heads(&verdict_topic(*scope, repository, digest))? } else { Vec::new() };
            follower.index.set((*scope, repository, *digest), verdicts.first().map(|one| &*one.verdict), place);
            follower.changed.pop_first();
            if heads.iter().any(|head| head.record.value().is_some() && head.value.is_none()) {
                follower.awaited.insert(key);
            }
            yield_now().await;
        }
        Ok(MutexGuard::map(guard, |follower| &mut follower.index))
    }

    /// Returns a pushed image's position in its repository; `None` if there is no such image.
    fn place_of_image(&self, name: &RepositoryName, digest: &Digest) -> Result<Option<ImagePlace>, MetaError> {
        let meta = self.store.meta();
        if meta.artifact(name, &Reference::Digest(*digest))?.is_none() {
            return Ok(None);
        }
        let parents = meta.parents_of(name, digest, MAX_PARENTS)?;
        let stands_alone = parents.is_empty() || !meta.tags_of(name, digest, 1)?.is_empty();
        Ok(Some(ImagePlace { parents, stands_alone }))
    }
}
