//! A damaged copy as a source: its sound groups are read from the quarantine, and only the others come from other sites.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use protocol::ContentRoot;
use protocol::slice::{SliceStep, SliceSteps, SliceVerifier};
use protocol::tree::{GROUP, NODE};
use storage::blobs::DamagedBlob;

use crate::peers::Peers;
use crate::rate_limited::Throttle;
use crate::source::{ContentSource, ContentStream, Pieces, SourceError, SourceFuture, WantedContent};
use crate::{TransferTrail, Transfers};

/// Bytes that are checked at once.
const BATCH: u64 = 16 * GROUP as u64;

/// Consecutive batches without a sound group after which the copy is given up.
const HOPELESS: u32 = 4;

/// Other sites, helped by the damaged copy if there is one.
#[derive(Clone, Debug)]
struct Repair {
    peers: Peers,
    is_given_up: Arc<AtomicBool>,
}

impl Transfers {
    /// The sources of a blob that was pushed to the mesh.
    pub(super) fn site_sources(
        &self,
        throttle: Throttle,
        passed: Vec<protocol::identity::NodeKey>,
    ) -> Vec<Arc<dyn ContentSource>> {
        let repair = |peers| Arc::new(Repair { peers, is_given_up: Arc::default() }) as Arc<dyn ContentSource>;
        self.peers(throttle, passed).map(repair).into_iter().collect()
    }
}

impl Repair {
    /// The damaged copy, if it is this repository's: knowing a digest is no right to its bytes.
    fn salvage(&self, wanted: &WantedContent, from: u64, trail: &TransferTrail) -> Option<Salvage> {
        let store = &self.peers.fetch.0.parts.store;
        let row = store.meta().blob(&wanted.repository, &wanted.digest).ok()??;
        row.quarantined.filter(|_| !self.is_given_up.load(Ordering::Relaxed))?;
        let copy = store.open_damaged(&wanted.digest).ok()??;
        let wanted = WantedContent { size: Some(row.size), root: Some(row.root), ..wanted.clone() };
        let (repair, trail, rest) = (self.clone(), trail.handle(), from - from % GROUP as u64..row.size);
        Some(Salvage {
            repair,
            wanted,
            trail,
            copy,
            root: row.root,
            rest,
            checked: VecDeque::new(),
            patch: None,
            bad_batches: 0,
        })
    }
}

impl ContentSource for Repair {
    fn open<'a>(
        &'a self,
        wanted: &'a WantedContent,
        from: u64,
        trail: &'a TransferTrail,
    ) -> SourceFuture<'a, ContentStream> {
        Box::pin(async move {
            let Some(salvage) = self.salvage(wanted, from, trail) else {
                return self.peers.open(wanted, from, trail).await;
            };
            // A client gets an error, not half a body, if no site has the blob.
            self.peers.open_part(&salvage.wanted, 0..0, trail).await?;
            Ok(ContentStream { size: salvage.rest.end, at: salvage.rest.start, pieces: Box::new(salvage) })
        })
    }

    fn open_part<'a>(
        &'a self,
        wanted: &'a WantedContent,
        part: Range<u64>,
        trail: &'a TransferTrail,
    ) -> SourceFuture<'a, ContentStream> {
        self.peers.open_part(wanted, part, trail)
    }

    fn has_another_source(&self) -> bool {
        self.peers.has_another_source()
    }

    fn awaits_link(&self) -> bool {
        self.peers.awaits_link()
    }

    fn misled(&self, wanted: &WantedContent) {
        self.peers.misled(wanted);
    }
}

struct Salvage {
    repair: Repair,
    wanted: WantedContent,
    trail: TransferTrail,
    copy: DamagedBlob,
    root: ContentRoot,
    /// The bytes that have not been returned.
    rest: Range<u64>,
    /// The next groups of the copy; `None` for a damaged one.
    checked: VecDeque<Option<Bytes>>,
    /// The next groups from other sites.
    patch: Option<Box<dyn Pieces>>,
    bad_batches: u32,
}

/// A group of the copy, if the root vouches for it. Blocks on the disk.
fn sound_group(copy: &DamagedBlob, root: ContentRoot, size: u64, at: u64) -> Option<Bytes> {
    let (range, mut piece) = (at..at + 1, Vec::new());
    for step in SliceSteps::new(size, &range) {
        let (file, at, len) = match step {
            SliceStep::Node(at) => (copy.tree.as_ref()?, at, NODE),
            SliceStep::Group(at, len) => (&copy.data, at, len),
        };
        let start = piece.len();
        piece.resize(start + len, 0);
        file.read_full_at(&mut piece[start..], at).ok()?;
    }
    let (_, begin) = SliceVerifier::new(root, size, &range)?.take(&piece).ok()?;
    Some(Bytes::from(piece).slice(begin..))
}

impl Salvage {
    async fn check_batch(&mut self) -> Result<(), SourceError> {
        let (copy, root, Range { start, end }) = (self.copy.clone(), self.root, self.rest.clone());
        let groups = move || {
            (start..end.min(start + BATCH)).step_by(GROUP).map(|at| sound_group(&copy, root, end, at)).collect()
        };
        let checked = self.repair.peers.fetch.0.parts.scope.run_blocking("check a damaged blob", groups).await;
        self.checked = checked.map_err(|lost| SourceError::Broken(lost.to_string()))?;
        self.bad_batches = if self.checked.iter().all(Option::is_none) { self.bad_batches + 1 } else { 0 };
        if self.bad_batches >= HOPELESS {
            self.repair.is_given_up.store(true, Ordering::Relaxed);
            self.repair.peers.history().has_another = true;
            return Err(SourceError::Broken("too little of the damaged copy is sound".into()));
        }
        Ok(())
    }

    async fn next_group(&mut self) -> Result<Option<Bytes>, SourceError> {
        if self.rest.is_empty() {
            return Ok(None);
        } else if self.checked.is_empty() {
            self.check_batch().await?;
        }
        let bad = self.checked.iter().take_while(|group| group.is_none()).count() as u64;
        let group = match (self.checked.pop_front().flatten(), &mut self.patch) {
            (Some(group), _) => Some(group),
            (None, Some(patch)) => patch.next().await?,
            (None, patch) => {
                let part = self.rest.start..self.rest.start + bad * GROUP as u64;
                patch.insert(self.repair.peers.open_part(&self.wanted, part, &self.trail).await?.pieces).next().await?
            }
        };
        self.patch.take_if(|_| bad <= 1);
        self.rest.start += group.as_ref().map_or(0, Bytes::len) as u64;
        Ok(group)
    }
}

impl Pieces for Salvage {
    fn next(&mut self) -> SourceFuture<'_, Option<Bytes>> {
        Box::pin(self.next_group())
    }
}
