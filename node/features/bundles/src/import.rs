//! Receives a bundle and verifies all of it. State: the staged files of one import. They are invisible, and are deleted
//! when the import is dropped or the node restarts.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::bundle::{BundleCounts, BundleReport};
use auth::Actor;
use auth::policy::AdminPermit;
use bytes::Bytes;
use protocol::broadcast::EncodedRecord;
use protocol::digest::Hasher;
use protocol::record::{self, RecordId, ScopeId, StoredRecord, UnverifiedRecord};
use protocol::trust::{Handshake, MeshTrust};
use protocol::{Digest, Manifest, canonical};
use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::Operation;
use storage::uploads::{StagedBlob, StagingError, Writer};

use super::format::{BundleRefusal, Entry, EntryKind, MAX_LIST, MAX_RECORD_FILE, ManifestPart, Statement};
use super::inventory::{Inventory, mark};
use super::ledger::Ledger;
use super::reader::{Found, Reader};
use super::{BundleError, open_staged};
use crate::Bundles;

/// Most bytes of records about trust, which are evaluated in memory: more than 10,000 sites write in ten years.
const MAX_TRUST: usize = 256 << 20;

/// The destination of the current entry's bytes.
#[derive(Debug)]
enum Sink {
    Staged(Box<Writer>),
    Hashed(Box<Hasher>),
}

/// The parts of a bundle received so far.
#[derive(Debug)]
pub(super) struct Received {
    pub(super) statement: Arc<Statement>,
    pub(super) report: BundleReport,
    pub(super) records: Vec<StagedBlob>,
    pub(super) content: BTreeMap<Digest, StagedBlob>,
    pub(super) inventory: Inventory,
    pub(super) new: BundleCounts,
    trust: Vec<StoredRecord>,
    trust_bytes: usize,
    record_count: u64,
}

impl Received {
    /// The mark that identifies this bundle in the ledger.
    pub(super) fn mark(&self) -> u64 {
        mark(blake3::hash(self.report.id.as_bytes()).as_bytes())
    }
}

/// An import in progress.
#[derive(Debug)]
pub struct BundleImport {
    bundles: Bundles,
    by: (Actor, Arc<str>),
    is_dry_run: bool,
    reader: Reader,
    sink: Option<Sink>,
    received: Option<Box<Received>>,
}

impl Drop for BundleImport {
    fn drop(&mut self) {
        if let Some(received) = self.received.take() {
            let scope = self.bundles.scope.clone();
            self.bundles.scope.spawn("end of an import", async move {
                let _ = scope.run_blocking("remove staged files", move || drop(received)).await;
            });
        }
    }
}

fn malformed<T: std::fmt::Display>(why: T) -> BundleRefusal {
    BundleRefusal::Malformed(why.to_string())
}

/// The records of one file, each checked as if a peer had sent it.
pub(super) fn open_records(mut file: &[u8]) -> Result<Vec<StoredRecord>, BundleRefusal> {
    let (mut unverified, mut values) = (Vec::new(), Vec::new());
    while !file.is_empty() {
        let (EncodedRecord { record, value }, rest) =
            canonical::take(file).map_err(|_| malformed("a file of records can't be read"))?;
        unverified.push(UnverifiedRecord::parse(record).map_err(malformed)?);
        values.push(value);
        file = rest;
    }
    let check = |(record, value): (Result<record::Record, _>, Option<Vec<u8>>)| {
        let record = record.map_err(malformed::<record::MalformedRecord>)?;
        if value.is_some() {
            record.check_value(value.as_deref()).map_err(malformed)?;
        }
        Ok(StoredRecord { record, value: value.map(Arc::from) })
    };
    record::open_all(unverified).into_iter().zip(values).map(check).collect()
}

impl Bundles {
    /// Begins an import. A dry run verifies the file and counts what is new, and stores nothing.
    #[must_use]
    pub fn import_bundle(&self, permit: &AdminPermit, is_dry_run: bool, request: &Arc<str>) -> BundleImport {
        let by = (permit.actor().clone(), Arc::clone(request));
        BundleImport { bundles: self.clone(), by, is_dry_run, reader: Reader::default(), sink: None, received: None }
    }

    pub(super) fn refuse_replay(&self, received: &Received) -> Result<(), BundleError> {
        let ledger = Ledger::load(self.store.meta(), &received.statement.exporter.key)?;
        if ledger.imported.contains(&received.mark()) {
            return Err(BundleRefusal::Replayed(received.statement.sequence).into());
        }
        Ok(())
    }

    /// Validates the exporter and this site against the trust state that the import would produce.
    async fn check_sites(&self, received: &mut Received) -> Result<(), BundleError> {
        let (known, mut acts) = (self.store.meta().trust(), BTreeMap::<RecordId, StoredRecord>::new());
        acts.extend(received.trust.iter().map(|held| (held.record.id(), held.clone())));
        let add = |held: StoredRecord| {
            if held.value.is_some() || !acts.contains_key(&held.record.id()) {
                acts.insert(held.record.id(), held);
            }
        };
        self.each_record(Some(ScopeId::trust(known.mesh())), add).await?;
        let root = *known.root();
        let trust =
            self.scope.run_blocking("evaluate trust", move || MeshTrust::from_records(root, acts.values())).await?;
        let exporter = received.statement.exporter.key;
        let Some(grant) = trust.grants_of(&exporter).find_map(|id| trust.grant(&id)) else {
            return Err(BundleRefusal::Stranger.into());
        };
        // A site whose grant has lapsed may still hand over what it wrote.
        if trust.lasting(&exporter).is_none() {
            return Err(BundleRefusal::Revoked(grant.site.clone()).into());
        }
        if trust.handshake(&self.store.meta().author(), self.clock.now(), false) == Handshake::RenewOnly {
            return Err(BundleRefusal::Lapsed.into());
        }
        received.report.exporter.clone_from(&grant.site);
        Ok(())
    }

    /// Reads a manifest of the bundle.
    pub(super) async fn manifest_of(
        &self,
        received: &Received,
        part: &ManifestPart,
    ) -> Result<(Bytes, Manifest), BundleError> {
        let blob = match received.content.get(&part.digest) {
            Some(staged) => open_staged(staged)?,
            // It is also the blob of another manifest, and has been stored as that.
            None => self
                .store
                .load(&part.digest)
                .await?
                .ok_or_else(|| std::io::Error::from(std::io::ErrorKind::NotFound))?,
        };
        let (bytes, kind) = (self.read_piece(blob, 0, part.size).await?, part.media_type.clone());
        let parse = move || Manifest::parse(&bytes, Some(&kind)).map(|manifest| (bytes, manifest));
        let parsed = self.scope.run_blocking("parse a manifest of a bundle", parse).await?;
        Ok(parsed.map_err(|why| malformed(format!("the manifest {} can't be read: {why}", part.digest)))?)
    }
}

impl BundleImport {
    /// Consumes the next bytes of the file.
    ///
    /// # Errors
    /// [`BundleError`]; nothing has changed then.
    pub async fn feed(&mut self, input: Bytes) -> Result<(), BundleError> {
        let outcome = self.read(input).await;
        self.audited(outcome)
    }

    /// Ends the file and stores its content. Storing continues if the caller is dropped.
    ///
    /// # Errors
    /// [`BundleError`]. After a rejection nothing has changed; after an internal error the import can be retried.
    pub async fn finish(mut self, _: &AdminPermit) -> Result<BundleReport, BundleError> {
        let outcome = self.store().await;
        self.audited(outcome)
    }

    fn audited<T>(&self, outcome: Result<T, BundleError>) -> Result<T, BundleError> {
        if let (Err(BundleError::Refused(why)), false) = (&outcome, self.is_dry_run) {
            let told = AuditEvent::done(Operation::Update, AuditResource::Site, "bundle").refused("BUNDLE_REFUSED");
            let after = Some(json!({ "reason": why.to_string() }));
            self.bundles.audit.record(&self.by.0, &self.by.1, AuditEvent { after, ..told });
        }
        outcome
    }

    async fn store(&mut self) -> Result<BundleReport, BundleError> {
        self.reader.finish()?;
        let mut received = self.received.take().ok_or(BundleRefusal::NotABundle)?;
        let (bundles, by, is_dry_run) = (self.bundles.clone(), self.by.clone(), self.is_dry_run);
        let work = move || async move {
            for part in &received.statement.manifests {
                bundles.manifest_of(&received, part).await?;
            }
            if is_dry_run {
                return Ok(BundleReport { new: Some(received.new), ..received.report });
            }
            let _turn = bundles.state.applying.lock().await;
            // The upload may have taken hours.
            bundles.refuse_replay(&received)?;
            bundles.check_sites(&mut received).await?;
            let report = bundles.apply_bundle(*received, bundles.audit.act(&by.0, &by.1)).await?;
            bundles.record_bundle((&by.0, &by.1), Operation::Update, &report);
            Ok(report)
        };
        let scope = self.bundles.scope.clone();
        self.bundles.scope.run("import a bundle", async move { scope.drive("store a bundle", work).await }).await??
    }

    async fn read(&mut self, mut input: Bytes) -> Result<(), BundleError> {
        while let Some(found) = self.reader.next(&mut input)? {
            match found {
                Found::Statement(statement, report) => self.accept(statement, *report)?,
                Found::Begin(entry) => self.begin(entry).await?,
                Found::Data(bytes) => match &mut self.sink {
                    Some(Sink::Staged(writer)) => writer.append(bytes).await?,
                    Some(Sink::Hashed(hasher)) => {
                        hasher.update(&bytes);
                        base::workers::yield_now().await;
                    }
                    None => {}
                },
                Found::End(entry) => self.end(entry).await?,
            }
        }
        Ok(())
    }

    fn accept(&mut self, statement: Arc<Statement>, report: BundleReport) -> Result<(), BundleError> {
        let meta = self.bundles.store.meta();
        if statement.mesh != meta.trust().mesh().to_string() {
            return Err(BundleRefusal::OtherMesh.into());
        }
        if let Some(receiver) = statement.receiver.as_ref().filter(|receiver| receiver.key != meta.author()) {
            return Err(BundleRefusal::OtherReceiver(receiver.site.clone()).into());
        }
        let received = self.received.insert(Box::new(Received {
            statement,
            report,
            records: Vec::new(),
            content: BTreeMap::new(),
            inventory: Inventory::default(),
            new: BundleCounts::default(),
            trust: Vec::new(),
            trust_bytes: 0,
            record_count: 0,
        }));
        self.bundles.refuse_replay(received)
    }

    async fn begin(&mut self, entry: Entry) -> Result<(), BundleError> {
        let received = self.received.as_mut().ok_or(BundleRefusal::NotABundle)?;
        if entry.kind == EntryKind::Inventory {
            // The records have arrived, and no image has been staged yet.
            if received.record_count != received.statement.record_count {
                return Err(malformed("the number of its records is wrong").into());
            }
            self.bundles.check_sites(received).await?;
        }
        let algorithm = entry.part.digest.algorithm();
        self.sink = Some(if entry.kind == EntryKind::Index || (entry.kind == EntryKind::Blob && self.is_dry_run) {
            Sink::Hashed(Box::new(Hasher::new(algorithm)))
        } else {
            Sink::Staged(Box::new(self.bundles.store.uploads().begin_unlisted(algorithm)?))
        });
        Ok(())
    }

    async fn end(&mut self, entry: Entry) -> Result<(), BundleError> {
        let (bundles, digest) = (&self.bundles, entry.part.digest);
        let received = self.received.as_mut().ok_or(BundleRefusal::NotABundle)?;
        let staged = match self.sink.take() {
            Some(Sink::Staged(writer)) => match writer.finish(&digest).await {
                Err(StagingError::DigestMismatch { .. }) => return Err(entry.damaged().into()),
                staged => Some(staged?),
            },
            Some(Sink::Hashed(hasher)) if hasher.clone().finish() == digest => None,
            Some(Sink::Hashed(_)) | None => return Err(entry.damaged().into()),
        };
        let meta = bundles.store.meta();
        match (entry.kind, staged) {
            (EntryKind::Records(_), Some(staged)) => {
                let file = bundles.read_piece(open_staged(&staged)?, 0, MAX_RECORD_FILE).await?;
                let records = bundles.scope.run_blocking("verify records", move || open_records(&file)).await??;
                let known = meta.held_records(records.iter().map(|held| held.record.id()).collect())?;
                received.record_count += records.len() as u64;
                received.new.records += records.len().saturating_sub(known.len()) as u64;
                let trust = ScopeId::trust(meta.trust().mesh());
                for held in records.into_iter().filter(|held| held.record.scope() == trust) {
                    received.trust_bytes += held.record.as_bytes().len() + held.value.as_deref().map_or(0, <[u8]>::len);
                    received.trust.push(held);
                }
                if received.trust_bytes > MAX_TRUST || received.record_count > received.statement.record_count {
                    return Err(malformed("it has too many records").into());
                }
                received.records.push(staged);
            }
            (EntryKind::Inventory, Some(staged)) => {
                let file = bundles.read_piece(open_staged(&staged)?, 0, MAX_LIST).await?;
                let inventory =
                    bundles.scope.run_blocking("read an inventory", move || canonical::decode(&file)).await?;
                received.inventory = inventory.map_err(|_| malformed("its inventory can't be read"))?;
            }
            (EntryKind::Manifest | EntryKind::Blob, staged) => {
                let new = &mut received.new;
                let count = if entry.kind == EntryKind::Blob { &mut new.blobs } else { &mut new.manifests };
                *count += u64::from(meta.held(&digest)?.is_none_or(|row| row.quarantined.is_some()));
                received.content.extend(staged.map(|staged| (digest, staged)));
            }
            (EntryKind::Recipe(layer), staged) => {
                received.new.blobs += u64::from(meta.held(&layer)?.is_none_or(|row| row.quarantined.is_some()));
                received.content.extend(staged.map(|staged| (digest, staged)));
            }
            (EntryKind::Records(_) | EntryKind::Inventory | EntryKind::Index, _) => {}
        }
        Ok(())
    }
}
