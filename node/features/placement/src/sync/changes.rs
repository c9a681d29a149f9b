//! Tracks the repositories and manifests that new records affect. State: the read cursor in the records.

use std::collections::{BTreeMap, BTreeSet};

use gates::Gates;
use protocol::record::governed::LabelAssignmentKey;
use protocol::record::{RecordId, RecordKind, StoredRecord};
use protocol::{Digest, Reference, RepositoryName, Tag};
use storage::meta::MetaError;

use crate::Placement;

/// The most changed manifests tracked individually per repository, and the most records waiting for their value.
const MAX_TRACKED: usize = 1024;

/// The kinds that decide which images are refused.
const REFUSING: [RecordKind; 4] =
    [RecordKind::DENIAL, RecordKind::GATE, RecordKind::GATE_EXCEPTION, RecordKind::TRUST_ENTRY];

/// The images of a repository that count as present but must be checked again.
#[derive(Clone, Debug)]
pub(super) enum Recheck {
    /// Those that these manifests are part of.
    Parts(BTreeSet<Digest>),
    All,
}

impl Default for Recheck {
    fn default() -> Self {
        Self::Parts(BTreeSet::new())
    }
}

impl Recheck {
    pub(super) fn includes(&self, image: &Digest) -> bool {
        match self {
            Self::Parts(parts) => parts.contains(image),
            Self::All => true,
        }
    }

    fn add(&mut self, manifest: Option<Digest>) {
        if let Self::Parts(parts) = self {
            parts.extend(manifest);
            if parts.len() > MAX_TRACKED {
                *self = Self::All;
            }
        }
    }
}

/// Changes that have not been compared yet.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The last record that was read, in the order of arrival.
    pub(super) place: u64,
    pub(super) repositories: BTreeMap<RepositoryName, Recheck>,
    /// Whether any repository may have changed.
    pub(super) everywhere: bool,
    /// Records whose value has not arrived. The store does not report them again.
    pub(super) late: Vec<RecordId>,
    /// The changed tags whose manifests are not looked up yet; `None` for a changed label.
    tags: BTreeSet<(RepositoryName, Option<Tag>)>,
}

/// The manifest to which a tag such as `sha256-<hex>.sig` attaches something.
fn attached_to(tag: &Tag) -> Option<Digest> {
    format!("sha256:{}", tag.as_str().strip_prefix("sha256-")?.get(..64)?).parse().ok()
}

impl Changes {
    fn record(&mut self, held: &StoredRecord, gates: &Gates) {
        let Some(body) = held.record.body() else { return };
        let about = match body.kind {
            RecordKind::TAG => body.key.as_tag().map(|(repository, tag)| (repository, attached_to(&tag))),
            RecordKind::UPSTREAM_TAG => body.key.as_tag().map(|(repository, _)| (repository, None)),
            RecordKind::MANIFEST => body.key.as_manifest().map(|(repository, digest)| (repository, Some(digest))),
            RecordKind::VERDICT => body
                .key
                .as_manifest()
                .map(|(name, _)| (name, None))
                .filter(|(name, _)| gates.guarded_scope(name).is_some()),
            RecordKind::LABELLED => LabelAssignmentKey::read(&body.key).map(|key| (key.repository, None)),
            kind => {
                self.everywhere |= matches!(kind, RecordKind::LABEL | RecordKind::PROJECT) || REFUSING.contains(&kind);
                None
            }
        };
        let Some((repository, manifest)) = about else { return };
        if held.value.is_none() && held.record.value().is_some() && self.late.len() < MAX_TRACKED {
            self.late.push(held.record.id());
        }
        let tag = body.key.as_tag().map(|(_, tag)| tag).filter(|_| self.tags.len() < MAX_TRACKED);
        if [RecordKind::TAG, RecordKind::LABELLED].contains(&body.kind) {
            self.tags.insert((repository.clone(), tag.filter(|_| body.kind == RecordKind::TAG)));
        }
        self.repositories.entry(repository).or_default().add(manifest);
    }
}

impl Placement {
    /// Reads the records that have arrived, and the images that changed without one.
    pub(super) async fn read_changes(&self, changes: &mut Changes) -> Result<(), MetaError> {
        let meta = self.store.meta();

        if !changes.late.is_empty() {
            for held in meta.held_records(changes.late.clone())?.iter().filter(|held| held.value.is_some()) {
                changes.late.retain(|id| *id != held.record.id());
                changes.record(held, &self.gates);
            }
        }
        changes.place = meta.feed(changes.place).drain(&mut |_, held| changes.record(held, &self.gates)).await?;
        for (name, tag) in std::mem::take(&mut changes.tags) {
            match tag.map(|tag| meta.artifact(&name, &Reference::Tag(tag))) {
                Some(Ok(found)) => changes.repositories.entry(name).or_default().add(found.map(|it| it.digest)),
                Some(Err(_)) | None => drop(self.sync.working_sets.lock().remove(&name)),
            }
        }
        let listed = meta.take_listing_changes();
        changes.everywhere |= listed.everything;
        for (repository, digest) in listed.images {
            changes.repositories.entry(repository).or_default().add(Some(digest));
        }
        for (repository, manifests) in std::mem::take(&mut *self.sync.pruned.lock()) {
            let recheck = changes.repositories.entry(repository).or_default();
            manifests.into_iter().for_each(|manifest| recheck.add(Some(manifest)));
        }
        self.add_deployments(changes).await
    }

    /// Adds the wanted deployments that need a changed image.
    async fn add_deployments(&self, changes: &mut Changes) -> Result<(), MetaError> {
        let mut affected = Vec::new();
        for (name, recheck) in &changes.repositories {
            let mut deployments = self.sync.deployments.lock().needing(name);
            if !deployments.is_empty() {
                let changed = self.with_owners(name, recheck.clone()).await?;
                deployments.retain(|(.., image)| changed.includes(image));
                affected.extend(deployments);
            }
        }
        for (name, deployment, _) in affected {
            changes.repositories.entry(name).or_default().add(Some(deployment));
        }
        Ok(())
    }

    /// Adds the manifests that the changed ones belong to: their indexes and their subjects, and so on upwards. The
    /// signature of an index also belongs to the images below that index.
    pub(super) async fn with_owners(&self, name: &RepositoryName, mut recheck: Recheck) -> Result<Recheck, MetaError> {
        let Recheck::Parts(parts) = &recheck else { return Ok(recheck) };
        let (meta, mut next) = (self.store.meta(), Vec::from_iter(parts.iter().copied()));
        let mut below = BTreeSet::new();
        while let Some(digest) = next.pop() {
            let mut owners = Vec::from_iter(meta.artifact(name, &Reference::Digest(digest))?.and_then(|it| it.subject));
            owners.extend(meta.tags_of(name, &digest, MAX_TRACKED)?.iter().filter_map(|it| attached_to(&it.name)));
            let is_signed = !meta.accessories_of(name, &digest, 1)?.is_empty();
            let mut indexes = Vec::from_iter(is_signed.then_some(digest));
            while let Some(index) = indexes.pop().filter(|_| below.len() <= MAX_TRACKED) {
                let (_, mut children) = self.transfers.recorded_parts(name, &index)?;
                children.retain(|child| below.insert(*child));
                owners.extend(&children);
                indexes.extend(children);
            }
            owners.extend(meta.parents_of(name, &digest, MAX_TRACKED + 1)?);
            for owner in owners {
                if !recheck.includes(&owner) {
                    recheck.add(Some(owner));
                    next.push(owner);
                }
            }
            base::workers::yield_now().await;
        }
        Ok(recheck)
    }
}
