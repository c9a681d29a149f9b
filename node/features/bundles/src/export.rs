//! Plans, signs and streams a bundle, and records it as sent once its file is confirmed. State: [`Unconfirmed`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use api_types::bundle::{BundleExportReq, BundleReport};
use auth::policy::AdminPermit;
use bytes::Bytes;
use protocol::broadcast::EncodedRecord;
use protocol::identity::NodeKey;
use protocol::record::{MeshId, RecordId, ScopeId};
use protocol::roster::Roster as _;
use protocol::{Digest, canonical};
use site::roster::SiteRoster;
use storage::blobs::OpenBlob;
use storage::meta::Operation;
use storage::uploads::StagedBlob;

use super::format::{BLOCK, Entry, EntryKind, MAX_LIST, MAX_RECORDS, NamedKey, Part, Statement, padding};
use super::inventory::mark;
use super::ledger::{Ledger, Sent};
use super::{BundleError, bounded, format, open_staged};
use crate::Bundles;

/// Bytes that are read from the disk at once.
const PIECE: u64 = 512 << 10;

/// A file of records is closed once it has this many bytes. The last batch adds at most 2.2 MiB.
const RECORD_FILE: usize = 4 << 20;
const RECORD_BATCH: usize = 32;

/// Exports that can wait for their confirmation.
const MAX_UNCONFIRMED: usize = 64;

/// An export, with the names of its request resolved.
#[derive(Debug)]
pub(super) struct Order {
    pub(super) request: BundleExportReq,
    pub(super) is_dry_run: bool,
    pub(super) mesh: MeshId,
    pub(super) receiver: Option<NamedKey>,
    pub(super) ledger: Ledger,
    roster: Arc<SiteRoster>,
}

impl Order {
    /// Whether there is a receiver, and it may hold this scope.
    pub(super) fn may_hold(&self, scope: &ScopeId) -> bool {
        self.receiver.as_ref().is_some_and(|receiver| self.roster.may_hold(&receiver.key, scope))
    }
}

/// The ledger update to apply when an export's file is confirmed.
#[derive(Debug)]
pub(super) struct Unconfirmed {
    report: BundleReport,
    /// The receiver; this site itself for bundles without one.
    site: NodeKey,
    starts_over: bool,
    sent: Sent,
    alive: BTreeSet<u64>,
}

/// The bytes of a bundle. Records wait in staged files; manifests and blobs are read from the store.
#[derive(Debug)]
pub struct BundleStream {
    bundles: Bundles,
    length: u64,
    ready: VecDeque<Bytes>,
    entries: VecDeque<Entry>,
    records: VecDeque<StagedBlob>,
    recipes: BTreeMap<Digest, OpenBlob>,
    inventory: Bytes,
    index: Bytes,
    /// The file being read, and the offset in it.
    reading: Option<(OpenBlob, u64)>,
    /// The zeros that are due before the next header; `None` after the end.
    padding: Option<usize>,
}

impl BundleStream {
    /// The length of the whole file.
    #[must_use]
    pub const fn length(&self) -> u64 {
        self.length
    }

    /// The next bytes; `None` at the end.
    ///
    /// # Errors
    /// [`BundleError`]: a blob can't be read, or was collected meanwhile.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BundleError> {
        if let Some(bytes) = self.ready.pop_front() {
            return Ok(Some(bytes));
        }
        if let Some((blob, at)) = self.reading.take().filter(|(blob, at)| *at < blob.size) {
            let piece = self.bundles.read_piece(blob.clone(), at, PIECE).await?;
            self.reading = Some((blob, at + piece.len() as u64));
            return Ok(Some(piece));
        }
        let Some(zeros) = self.padding.take() else { return Ok(None) };
        let Some(entry) = self.entries.pop_front() else { return Ok(Some(vec![0; zeros + 2 * BLOCK].into())) };
        let blob = match entry.kind {
            EntryKind::Records(number) => self.records.get(number).map(open_staged).transpose()?,
            EntryKind::Manifest | EntryKind::Blob => self.bundles.store.load(&entry.part.digest).await?,
            EntryKind::Recipe(_) => self.recipes.remove(&entry.part.digest),
            EntryKind::Inventory | EntryKind::Index => {
                self.ready
                    .push_back(if entry.kind == EntryKind::Index { &self.index } else { &self.inventory }.clone());
                None
            }
        };
        if self.ready.is_empty() {
            let gone = || BundleError::Absent(format!("{} was deleted during the export", entry.part.digest));
            self.reading = Some((blob.filter(|blob| blob.size == entry.part.size).ok_or_else(gone)?, 0));
        }
        self.padding = Some(padding(entry.part.size));
        Ok(Some([vec![0; zeros], entry.header()].concat().into()))
    }
}

impl Bundles {
    /// Reports what a bundle would contain. Fetches manifests that only other sites have, and changes nothing else.
    pub async fn plan_bundle(&self, _: &AdminPermit, request: BundleExportReq) -> Result<BundleReport, BundleError> {
        Ok(self.prepare_aside(request, true).await?.1.report)
    }

    /// Exports a bundle. Later bundles leave its content out only after [`Bundles::confirm_bundle`].
    pub async fn export_bundle(
        &self,
        permit: &AdminPermit,
        request: BundleExportReq,
        id: &Arc<str>,
    ) -> Result<BundleStream, BundleError> {
        let (stream, export) = self.prepare_aside(request, false).await?;
        self.record_bundle((permit.actor(), id), Operation::Create, &export.report);
        let mut unconfirmed = self.state.unconfirmed.lock().await;
        // An earlier export for this receiver was interrupted.
        unconfirmed.retain(|earlier| earlier.site != export.site || export.report.receiver.is_none());
        if unconfirmed.len() >= MAX_UNCONFIRMED {
            unconfirmed.pop_front();
        }
        unconfirmed.push_back(export);
        Ok(stream)
    }

    /// Records that an export's file was stored completely.
    ///
    /// # Errors
    /// [`BundleError::Absent`] if no such export is pending, and storage errors.
    pub async fn confirm_bundle(&self, _: &AdminPermit, id: &str) -> Result<BundleReport, BundleError> {
        let mut unconfirmed = self.state.unconfirmed.lock().await;
        let at = unconfirmed.iter().position(|export| export.report.id == id);
        let Some(Unconfirmed { report, site, starts_over, sent, alive }) = at.and_then(|at| unconfirmed.remove(at))
        else {
            let why =
                "no export with this id waits for confirmation: the file is valid, and the next bundle repeats it";
            return Err(BundleError::Absent(why.into()));
        };
        let mut ledger = Ledger::load(self.store.meta(), &site)?;
        if starts_over {
            ledger.start_over();
        }
        ledger.record_sent(sent, &alive);
        ledger.save(self.store.meta(), &site).await?;
        Ok(report)
    }

    async fn prepare_aside(
        &self,
        request: BundleExportReq,
        is_dry_run: bool,
    ) -> Result<(BundleStream, Unconfirmed), BundleError> {
        let bundles = self.clone();
        let work = move || async move {
            let order = bundles.order(request, is_dry_run).await?;
            bundles.prepare(&order).await
        };
        self.scope.drive("plan a bundle", work).await?
    }

    async fn order(&self, request: BundleExportReq, is_dry_run: bool) -> Result<Order, BundleError> {
        if request.site.is_none() && request.policies.is_empty() && request.images.is_empty() {
            return Err(BundleError::Invalid("say what to export: a site, policies or images".into()));
        }
        let (meta, trust) = (self.store.meta(), self.store.meta().trust());
        let key = request.site.as_ref().map(|site| self.site.node_of(&trust, site)).transpose()?;
        if key == Some(meta.author()) {
            return Err(BundleError::Invalid("that is this site: name the site that will import the bundle".into()));
        }
        if let Some(key) = key.filter(|_| !is_dry_run) {
            self.site.renew_unasked(key).await?;
        }
        let roster = self.site.records().refreshed();
        let mut receiver = None;
        if let Some((key, asked)) = key.zip(request.site.as_ref()) {
            let Some(site) = roster.site_name(&key).filter(|_| !roster.is_expired(&key)) else {
                return Err(BundleError::Invalid(if trust.lasting(&key).is_some() {
                    format!(
                        "the grant of {asked} has lapsed: an export at an authority renews it, but a dry run does not"
                    )
                } else {
                    format!("{asked} was revoked or removed from the mesh, and gets no bundles")
                }));
            };
            receiver = Some(NamedKey { site: site.to_owned(), key });
        }
        let mut ledger = Ledger::load(meta, &key.unwrap_or_else(|| meta.author()))?;
        if request.full {
            ledger.start_over();
        }
        Ok(Order { request, is_dry_run, mesh: *trust.mesh(), receiver, ledger, roster })
    }

    async fn prepare(&self, order: &Order) -> Result<(BundleStream, Unconfirmed), BundleError> {
        let meta = self.store.meta();
        // The site may catch up during the export, when the records are already chosen.
        let caught_up = self.site.caught_up_for_bundle(order.receiver.as_ref().map(|receiver| &receiver.key));
        let mut content = self.choose_content(order).await?;
        // Otherwise a cut could take a delete after its push was packed.
        let paused = self.site.pause_history().await;
        let mut chosen = self.choose_records(order, &content).await?;
        let (records, staged) = self.pack_records(&chosen.ids, order.is_dry_run).await?;
        drop(paused);
        // The receiver leaves out what the inventory lists. A site whose disk fails must still export.
        if meta.sync_records().await.is_err() {
            chosen.inventory = Default::default();
        }
        chosen.inventory.imported = order.receiver.as_ref().map_or(0, |_| order.ledger.heard.0);
        chosen.inventory.manifests = std::mem::take(&mut content.whole);
        let (deltas, recipes) = self.choose_deltas(order, &mut content).await?;
        let (inventory, index) = (canonical::encode(&chosen.inventory), content.index());
        let blobs = content.blobs.iter().filter(|(digest, _)| !content.manifests.contains_key(*digest));
        let statement = Statement {
            format: if deltas.is_empty() { format::PLAIN_FORMAT } else { format::FORMAT },
            reads: format::FORMAT,
            mesh: order.mesh.to_string(),
            exporter: NamedKey { site: self.site.name(), key: meta.author() },
            receiver: order.receiver.clone(),
            sequence: order.ledger.exported.saturating_add(1),
            incremental: order.receiver.is_some() && !order.ledger.sent.is_empty(),
            created: self.clock.now().0,
            image_count: content.images,
            record_count: chosen.ids.len() as u64,
            records,
            inventory: Part::of(&inventory),
            index: Part::of(&index),
            manifests: content.manifests.values().cloned().collect(),
            blobs: blobs.map(|(digest, size)| Part { digest: *digest, size: *size }).collect(),
            deltas,
            cached: std::mem::take(&mut content.cached),
            caught_up,
        };
        let text = serde_json::to_vec(&statement).map_err(std::io::Error::other)?;
        let fits =
            if text.len() as u64 > MAX_LIST { Err("its statement is too long".into()) } else { statement.check() };
        fits.map_err(|why| BundleError::Invalid(format!("the bundle is too large ({why}): export fewer images")))?;
        if content.selected == 0 && content.problems.is_empty() {
            content.notes.insert("no policy selects an image for this bundle, so it holds only records".into());
        }
        if statement.incremental {
            content.notes.insert("it leaves out what earlier bundles carry; if one of them is lost, use --full".into());
        }
        if statement.caught_up.is_some() {
            content.notes.insert("this site has not caught up on all its projects, so it may lack records".into());
        }
        if chosen.has_more {
            content.problems.push(format!("a bundle holds at most {MAX_RECORDS} records: export another for the rest"));
        }
        let (problems, notes) = (bounded(content.problems), bounded(content.notes.into_iter().collect()));
        let report = BundleReport { problems, notes, ..statement.report(&text) };
        let mut sent = Sent { sequence: statement.sequence, ..Sent::default() };
        if order.receiver.is_some() {
            (sent.records, sent.manifests) = (chosen.ids.iter().map(|id| mark(&id.0)).collect(), content.sent);
        }
        let stream = BundleStream {
            bundles: self.clone(),
            length: report.bytes,
            ready: [format::head(&meta.sign(format::CONTEXT, &text).0, &text).into()].into(),
            entries: statement.entries().collect(),
            records: staged,
            recipes,
            inventory: inventory.into(),
            index: index.into(),
            reading: None,
            padding: Some(0),
        };
        let site = order.receiver.as_ref().map_or_else(|| meta.author(), |receiver| receiver.key);
        Ok((stream, Unconfirmed { report, site, starts_over: order.request.full, sent, alive: content.alive }))
    }

    /// Writes records into files, which a dry run only measures.
    async fn pack_records(
        &self,
        ids: &[RecordId],
        is_dry_run: bool,
    ) -> Result<(Vec<Part>, VecDeque<StagedBlob>), BundleError> {
        let (mut parts, mut staged, mut file) = (Vec::new(), VecDeque::new(), Vec::new());
        let mut batches = ids.chunks(RECORD_BATCH).peekable();
        while let Some(batch) = batches.next() {
            for held in self.store.meta().held_records(batch.to_vec())? {
                file.extend(canonical::encode(&EncodedRecord::of(&held)));
            }
            if file.len() >= RECORD_FILE || batches.peek().is_none() {
                let (part, bytes) = (Part::of(&file), std::mem::take(&mut file));
                if !is_dry_run {
                    staged.push_back(self.store.uploads().stage(bytes.into(), &part.digest).await?);
                }
                parts.push(part);
            }
        }
        Ok((parts, staged))
    }
}
