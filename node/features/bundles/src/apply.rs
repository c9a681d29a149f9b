//! Stores a verified bundle: records, cuts, then blobs, then manifests, and last the ledger. Every step is idempotent, so the
//! next import completes an interrupted one.

use std::collections::{BTreeMap, BTreeSet};

use api_types::bundle::BundleReport;
use mesh::ports::RecordStore as _;
use protocol::cut::is_cut;
use protocol::record::{ScopeId, StoredRecord, Timeliness};
use protocol::roster::Roster as _;
use protocol::{Digest, Reference, RepositoryName};
use storage::meta::{AuditContext, PublishManifest, StoredManifest};

use super::format::{CachedPart, MAX_RECORD_FILE};
use super::import::{Received, open_records};
use super::inventory::{Inventory, mark};
use super::ledger::Ledger;
use super::{BundleError, bounded, open_staged};
use crate::Bundles;

/// Records that are stored in one transaction.
const BATCH: usize = 1024;

/// A repository, and the scope of its project.
type Place = (RepositoryName, ScopeId);

/// The items that an import skipped.
#[derive(Debug, Default)]
struct LeftOut {
    /// Skipped records: from the future, of other projects, and of authors that are unknown or at their limit.
    early: u64,
    foreign: u64,
    unadmitted: u64,
    /// Cuts that came before other records of their exporter.
    cuts: u64,
    /// Repositories, with the reason.
    repositories: BTreeMap<RepositoryName, String>,
}

impl LeftOut {
    fn problems(self) -> Vec<String> {
        let records = [
            (self.early, "they are dated ahead of this site's clock. Check the clocks, and import the bundle again"),
            (self.foreign, "this site's grant does not include their projects"),
            (self.unadmitted, "their authors are unknown or at their record limit; see `portolan mesh status`"),
            (
                self.cuts,
                "they end old history, and this site lacks other records. Import the earlier bundles and then this one \
                 again, or one made with --full",
            ),
        ];
        let records = records.into_iter().filter(|(count, _)| *count > 0);
        let records = records.map(|(count, why)| format!("{count} of the records are left out: {why}"));
        records.chain(self.repositories.iter().map(|(name, why)| format!("{name} is left out: {why}"))).collect()
    }
}

impl Bundles {
    pub(super) async fn apply_bundle(
        &self,
        mut received: Received,
        act: AuditContext,
    ) -> Result<BundleReport, BundleError> {
        let (mut left, statement) = (LeftOut::default(), received.statement.clone());
        received.new.records = self.take_all_records(&received, &mut left).await?;
        self.model.refresh().map_err(std::io::Error::other)?;
        let mut incomplete = self.take_content(&mut received, &act, &mut left).await?;
        incomplete.extend(self.take_cached(&mut received).await?);
        let (mut problems, mut notes, mark) = (left.problems(), Vec::new(), received.mark());
        let (meta, _ledgers) = (self.store.meta(), self.state.unconfirmed.lock().await);
        let mut ledger = Ledger::load(meta, &statement.exporter.key)?;
        let is_newest = statement.receiver.is_some() && statement.sequence >= ledger.heard.0;
        if statement.receiver.is_some() {
            if statement.incremental && statement.sequence > ledger.heard.0.saturating_add(1) {
                notes.push(format!("bundle {} has not been imported here: import it too", statement.sequence - 1));
            }
            ledger.record_stated(&statement, received.inventory);
            self.record_format(&statement).await?;
        }
        // A bundle with skipped items may be imported again.
        if problems.is_empty() {
            ledger.record_imported(mark);
            if is_newest && notes.is_empty() || self.site.is_catching_up() {
                self.site.catch_up_by_bundle(&statement.exporter.key, statement.caught_up.as_ref()).await?;
            }
        }
        ledger.save(meta, &statement.exporter.key).await?;
        problems.extend(incomplete.iter().map(|name| {
            format!(
                "an image of {name} lacks layers that an earlier bundle carries: import that, or one made with --full"
            )
        }));
        Ok(BundleReport { new: Some(received.new), problems: bounded(problems), notes, ..received.report })
    }

    /// Stores a bundle's records, and returns the number of new ones. Its cuts count only if this site then has seen all
    /// that the exporter holds: otherwise one could take a tag's old version before the new one is here.
    async fn take_all_records(&self, received: &Received, left: &mut LeftOut) -> Result<u64, BundleError> {
        let (mut seen, mut carried) = (Inventory::default(), BTreeSet::new());
        let (mut new, mut cuts, mut with_cuts) = (0, 0, Vec::new());
        for file in &received.records {
            let mut records = open_records(&self.read_piece(open_staged(file)?, 0, MAX_RECORD_FILE).await?)?;
            for StoredRecord { record, .. } in &records {
                if received.inventory.lists(record) && carried.insert(mark(&record.id().0)) {
                    seen.add(record);
                }
            }
            let found = records.extract_if(.., |held| is_cut(&held.record)).count() as u64;
            with_cuts.extend((found > 0).then_some(file));
            cuts += found;
            new += self.take_records(records, left).await?;
        }
        if cuts == 0 {
            return Ok(new);
        }
        let add = |StoredRecord { record, .. }| {
            if received.inventory.lists(&record) && !carried.contains(&mark(&record.id().0)) {
                seen.add(&record);
            }
        };
        self.each_record(None, add).await?;
        if received.statement.receiver.is_none()
            || left.early + left.unadmitted > 0
            || !seen.covers(&received.inventory)
        {
            left.cuts = cuts;
            return Ok(new);
        }
        for file in with_cuts {
            let mut records = open_records(&self.read_piece(open_staged(file)?, 0, MAX_RECORD_FILE).await?)?;
            records.retain(|held| is_cut(&held.record));
            new += self.take_records(records, left).await?;
        }
        Ok(new)
    }

    /// Stores the records that this site would accept from a peer. Returns the number of new ones.
    async fn take_records(&self, records: Vec<StoredRecord>, left: &mut LeftOut) -> Result<u64, BundleError> {
        let (store, now, count) = (self.site.records(), self.clock.now(), records.len());
        let trust = ScopeId::trust(store.trust().mesh());
        let mut rest = records;
        rest.retain(|held| Timeliness::of(held.record.time(), now) == Timeliness::Due);
        left.early += (count - rest.len()) as u64;
        let mut new = 0;
        // Grants decide which projects this site accepts, and a project's record gives its scope a name.
        for round in 0..3 {
            let roster = store.present();
            let taken: Vec<StoredRecord>;
            (taken, rest) = rest.into_iter().partition(|held| match round {
                0 => held.record.scope() == trust,
                _ => roster.takes(held) == Some(true),
            });
            // A grant may follow a record that its site wrote, so records about trust are not split.
            for batch in taken.chunks(if round == 0 { usize::MAX } else { BATCH }) {
                let outcome = match self.site.member() {
                    Some(member) => member.take_carried(&**store, batch.to_vec()).await?,
                    None => store.ingest(batch.to_vec()).await?,
                };
                new += outcome.taken.len() as u64;
                left.unadmitted += outcome.strangers.len() as u64;
            }
        }
        left.foreign += rest.len() as u64;
        Ok(new)
    }

    /// Stores blobs and manifests where records name them. Returns the repositories in which a manifest still lacks a
    /// blob.
    async fn take_content(
        &self,
        received: &mut Received,
        act: &AuditContext,
        left: &mut LeftOut,
    ) -> Result<BTreeSet<RepositoryName>, BundleError> {
        let statement = received.statement.clone();
        let (mut manifests, mut blobs) = (Vec::new(), BTreeMap::<Digest, BTreeSet<Place>>::new());
        let deltas: BTreeMap<_, _> = statement.deltas.iter().map(|delta| (delta.layer.digest, delta)).collect();
        for part in &statement.manifests {
            let mut places = Vec::new();
            for name in part.repositories.union(&part.sibling_in) {
                match self.place_for(name, &part.digest, &statement.exporter.key)? {
                    Ok(scope) => places.push((name.clone(), scope)),
                    Err(why) => drop(left.repositories.insert(name.clone(), why)),
                }
            }
            let (_, manifest) = self.manifest_of(received, part).await?;
            let is_carried = |blob: &Digest| received.content.contains_key(blob) || deltas.contains_key(blob);
            for blob in manifest.blobs().filter(|blob| !places.is_empty() && is_carried(&blob.digest)) {
                blobs.entry(blob.digest).or_default().extend(places.iter().cloned());
            }
            manifests.push((part, places));
        }
        received.new.blobs = 0;
        for (digest, places) in blobs {
            let names = || places.iter().map(|(name, _)| name);
            if let Some(delta) = deltas.get(&digest)
                && let Err(why) = self.rebuild_layer(received, delta, names().collect()).await?
            {
                let why = format!("a layer can't be rebuilt from its delta ({why}). Import a bundle made with --full");
                left.repositories.extend(names().map(|name| (name.clone(), why.clone())));
                continue;
            }
            let (mut staged, mut is_new) = (received.content.remove(&digest), false);
            for (name, scope) in &places {
                is_new |= self.store.meta().blob(name, &digest)?.is_none_or(|row| row.quarantined.is_some());
                match staged.take() {
                    Some(staged) => self.store.commit_fetched(staged, (name, Some(*scope)), act.clone()).await?,
                    None => self.store.link_held((name, Some(*scope)), &digest, act.clone()).await?,
                };
            }
            received.new.blobs += u64::from(is_new);
        }
        let mut incomplete = BTreeSet::new();
        received.new.manifests = 0;
        for (part, places) in manifests.into_iter().filter(|(_, places)| !places.is_empty()) {
            let ((bytes, manifest), mut is_new) = (self.manifest_of(received, part).await?, false);
            for (name, scope) in places {
                if self.store.meta().absent_manifest(&name, &Reference::Digest(part.digest))?.is_some() {
                    let new = PublishManifest::of(
                        &name,
                        part.digest,
                        &manifest,
                        bytes.clone(),
                        self.store.due(),
                        act.clone(),
                    );
                    is_new |= self.store.receive(PublishManifest { project: Some(scope), sparse: true, ..new }).await?;
                }
                if !part.repositories.contains(&name) {
                    if let Some(cache) = self.cache.proxied(&name) {
                        let (digest, media_type) = (part.digest, part.media_type.clone());
                        let stored = StoredManifest { digest, media_type, bytes: bytes.clone() };
                        self.cache.fill_sibling(&cache, &stored, &manifest).await.map_err(std::io::Error::other)?;
                    }
                } else if !left.repositories.contains_key(&name) {
                    for blob in self.content.blobs_at_source(&name, &part.digest, &manifest)? {
                        incomplete.extend(self.content.blob_size(&name, &blob)?.is_none().then(|| name.clone()));
                    }
                }
            }
            received.new.manifests += u64::from(is_new);
        }
        Ok(incomplete)
    }

    /// Enters the manifests of proxy caches with their tags. Returns the repositories in which one lacks a part.
    async fn take_cached(&self, received: &mut Received) -> Result<BTreeSet<RepositoryName>, BundleError> {
        let (statement, mut incomplete) = (received.statement.clone(), BTreeSet::new());
        let carried: BTreeMap<_, _> = statement.manifests.iter().map(|part| (part.digest, part)).collect();
        for CachedPart { repository: name, digest, tags, is_public } in &statement.cached {
            let is_accepted = self.place_for(name, digest, &statement.exporter.key)?.is_ok();
            let Some(cache) = self.cache.proxied(name).filter(|_| is_accepted) else { continue };
            let mut stored = self.content.stored_manifest(name, Some(&cache), digest).await?;
            if stored.is_none() || *is_public {
                let source = model::publishing::Audience::public_if(*is_public);
                self.cache.prepare_fill(&cache, false, source).await.map_err(std::io::Error::other)?;
            }
            if let (None, Some(part)) = (&stored, carried.get(digest)) {
                stored = Some(StoredManifest {
                    digest: *digest,
                    media_type: part.media_type.clone(),
                    bytes: self.manifest_of(received, part).await?.0,
                });
                received.new.manifests += 1;
            }
            let is_whole = match stored.and_then(|it| Some((cache::read(&it.bytes)?, it))) {
                // An index must not take a tag while a child is missing.
                Some((parsed, _)) if parsed.kind().is_index() && incomplete.contains(name) => false,
                Some((parsed, stored)) => {
                    self.cache.fill(&cache, &stored, &parsed, tags).await.map_err(std::io::Error::other)?.is_empty()
                }
                None => false,
            };
            incomplete.extend((!is_whole).then(|| name.clone()));
        }
        if !statement.cached.is_empty() {
            self.cache.save().await.map_err(std::io::Error::other)?;
        }
        Ok(incomplete)
    }

    /// Returns the scope in which a repository accepts a manifest and its blobs, or the reason it does not.
    fn place_for(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        exporter: &protocol::identity::NodeKey,
    ) -> Result<Result<ScopeId, String>, BundleError> {
        let (meta, roster) = (self.store.meta(), self.site.records().present());
        let scope = meta.scope(&name.project())?.filter(|scope| roster.may_hold(&roster.me(), scope));
        let Some(scope) = scope else {
            return Ok(Err("its project is deleted, or this site's grant does not include it".into()));
        };
        if let Err(refusal) = self.projects.check_region_of(&roster.me(), name) {
            return Ok(Err(refusal.to_string()));
        }
        if let Some(cache) = self.cache.proxied(name) {
            let trusted = self.cache.is_trusted(&cache, exporter).then_some(scope);
            let why =
                || "cached images are taken only from an authority, or a site that fetches for the upstream".to_owned();
            return Ok(cache
                .check_included()
                .map_err(|error| error.to_string())
                .and_then(|()| trusted.ok_or_else(why)));
        }
        // The blobs of a deleted image stay as long as an upload would, because a later bundle may rely on them.
        let is_recorded = meta.artifact(name, &Reference::Digest(*digest))?.is_some()
            || meta.deleted_manifest(name, digest)?.is_some();
        Ok(if is_recorded { Ok(scope) } else { Err("no valid record names one of its manifests".into()) })
    }
}
