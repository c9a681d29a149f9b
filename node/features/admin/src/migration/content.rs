//! Replays a pre-join project's content into the mesh's project of the same name.
//!
//! The records come first ([`ReplaySource`]). Then the bytes, which are already on disk, get their rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::ProjectEntry;
use projects::immutable_in;
use protocol::record::{HybridTime, MAX_ACTOR, RecordId, RecordKind, StoredRecord};
use protocol::{Digest, Manifest, Reference, RepositoryName, Timestamp};
use storage::meta::{LinkBlob, MetaStore, Pager, PublishManifest, RecordAt};
use tokio::sync::mpsc;

use super::{Migration, MigrationError, Progress};
use crate::replay::ReplaySource;

/// Manifests whose bytes get their rows at the same time.
const AT_ONCE: usize = 8;

/// The suffix for the name of a pusher from before this node joined.
const BEFORE: &str = " (before joining)";

/// A manifest whose bytes are wanted, and when it was pushed.
type Item = (RepositoryName, Digest, Timestamp);

impl Migration {
    /// Migrates a whole project, resuming from its saved progress.
    pub(super) async fn fetch(
        self: &Arc<Self>,
        earlier: &MetaStore,
        old: &ProjectEntry,
        new: &Arc<ProjectEntry>,
        progress: &mut Progress,
    ) -> Result<(), MigrationError> {
        let begun = progress.at.take().filter(|(name, ..)| *name == old.name);
        let (mut count, time, id) =
            begun.map_or((0, HybridTime::default(), RecordId([0; 32])), |(_, n, time, id)| (n, time, id));
        let mut records = earlier.walk_records(Some(RecordAt { scope: old.scope, time, id }));
        while let Some(page) = records.next_page().await?
            && let Some(after) = page.last().map(RecordAt::of)
        {
            count += self.fetch_page(earlier, new, &Vec::from_iter(&page)).await?;
            progress.at = Some((old.name.clone(), count, after.time, after.id));
            self.keep(progress).await?;
            self.show(|shown| {
                let moved = shown.projects.iter_mut().find(|project| project.name == old.name.as_str());
                moved.into_iter().for_each(|project| project.manifests = count);
            });
        }
        count += self.fetch_children(old).await?;
        self.describe(earlier, old).await?;
        progress.at = None;
        progress.done.insert(old.name.clone(), count);
        self.keep(progress).await?;
        tracing::info!(project = %old.name, manifests = count, "the project's content was migrated to the mesh");
        Ok(())
    }

    async fn fetch_page(
        self: &Arc<Self>,
        earlier: &MetaStore,
        new: &Arc<ProjectEntry>,
        page: &[&StoredRecord],
    ) -> Result<u64, MigrationError> {
        let (store, now) = (&self.parts.store, self.parts.clock.now());
        let immutable = self.parts.model.read(|snapshot| immutable_in(snapshot, &new.name));
        let source = ReplaySource { from: earlier, into: store.meta(), secret: &self.parts.secret, now, immutable };
        let said = source.repeat(new, page, before)?;
        if !said.is_empty() {
            store.meta().ingest(said, store.due()).await?;
        }
        let manifest = |held: &&StoredRecord| {
            let body = held.record.body().filter(|body| body.kind == RecordKind::MANIFEST)?;
            let (repository, digest) = body.key.as_manifest()?;
            Some((repository, digest, held.record.time().moment()))
        };
        self.give_rows(page.iter().filter_map(manifest).collect()).await
    }

    /// Creates rows for the bytes of live manifests. Returns the number that had none.
    async fn give_rows(self: &Arc<Self>, items: Vec<Item>) -> Result<u64, MigrationError> {
        let mut seen = BTreeSet::new();
        let (tell, mut told) = mpsc::channel(AT_ONCE);
        let (mut running, mut count) = (0, 0);
        for item in items.into_iter().filter(|(repository, digest, _)| seen.insert((repository.clone(), *digest))) {
            if running == AT_ONCE {
                running -= 1;
                count += came(told.recv().await)?;
            }
            running += 1;
            let (this, tell) = (Arc::clone(self), tell.clone());
            self.parts.scope.spawn("content of before", async move {
                let outcome = this.give_row(&item).await;
                drop(tell.send(outcome).await);
            });
        }
        for _ in 0..running {
            count += came(told.recv().await)?;
        }
        Ok(count)
    }

    /// Creates rows for a manifest and its parts. Returns whether it had none.
    async fn give_row(&self, (repository, digest, at): &Item) -> Result<bool, MigrationError> {
        let (store, reference) = (&self.parts.store, Reference::Digest(*digest));
        let Ok(earlier) = &self.parts.earlier else { return Ok(false) };
        let is_absent = store.meta().absent_manifest(repository, &reference)?.is_some();
        // A manifest that another site had first is fetched from there, but its layers may exist only here.
        if !is_absent && store.meta().manifest(repository, &reference)?.is_none() {
            return Ok(false);
        }
        let Some(known) = earlier.manifest(repository, &reference)? else { return Ok(false) };
        let Ok(parsed) = Manifest::parse(&known.bytes, Some(&known.media_type)) else { return Ok(false) };
        for blob in parsed.blobs() {
            if store.meta().blob(repository, &blob.digest)?.is_some() {
                continue;
            }
            let row = earlier.held(&blob.digest)?.filter(|row| row.quarantined.is_none());
            if let Some(row) = row {
                let (repository, act) = (repository.clone(), self.act());
                let (size, root, lease) = (row.size, row.root, store.lease_end());
                let link =
                    LinkBlob { repository, project: None, digest: blob.digest, size, root, lease, act, quota: None };
                if !store.adopt(link).await? {
                    tracing::warn!(digest = %blob.digest, "a blob to migrate is no longer on this disk");
                }
            }
        }
        if !is_absent {
            return Ok(false);
        }
        let act = storage::meta::AuditContext { at: *at, ..self.act() };
        let receive = PublishManifest::of(repository, *digest, &parsed, known.bytes, store.due(), act);
        Ok(store.receive(PublishManifest { sparse: true, ..receive }).await?)
    }

    /// Migrates manifests that are alive only because others reference them, and so have no valid record.
    async fn fetch_children(self: &Arc<Self>, old: &ProjectEntry) -> Result<u64, MigrationError> {
        let mut absent = Pager::new(|last, limit| self.parts.store.meta().absent_manifests(last.cloned(), limit));
        let mut count = 0;
        while let Some(page) = absent.next_page().await? {
            let ours = page.iter().filter(|(repository, _)| repository.project() == old.name);
            let now = self.parts.clock.now();
            count +=
                self.give_rows(ours.map(|(repository, digest)| (repository.clone(), *digest, now)).collect()).await?;
        }
        Ok(count)
    }

    /// Migrates the descriptions of repositories.
    async fn describe(&self, earlier: &MetaStore, old: &ProjectEntry) -> Result<(), MigrationError> {
        let (meta, mut names) = (self.parts.store.meta(), earlier.walk_repositories(Some(&old.name)));
        while let Some(name) = &names.next().await? {
            let text = earlier.repository(name)?.map(|it| it.description).unwrap_or_default();
            if !text.is_empty() && meta.repository(name)?.is_some_and(|known| known.description.is_empty()) {
                meta.describe_repository(name, text, self.act()).await?;
            }
        }
        Ok(())
    }
}

/// Converts a task's result to a count. A task without a result was stopped with the node.
fn came(told: Option<Result<bool, MigrationError>>) -> Result<u64, MigrationError> {
    told.transpose().map(|came| u64::from(came == Some(true)))
}

/// Marks a pusher's name, to distinguish it from a user of that name in the mesh.
fn before(actor: &str) -> String {
    let mut end = actor.len().min(MAX_ACTOR - BEFORE.len());
    while !actor.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}{BEFORE}", &actor[..end])
}
