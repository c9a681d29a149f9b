//! Small ranges of a blob that is not here yet, for snapshotters that pull lazily. They are fetched beside the download of
//! the whole blob.

use std::ops::Range;
use std::sync::Arc;

use api_types::inspect::TransferKind;
use bytes::Bytes;
use site::blobs::read_part;
use tokio::sync::OwnedSemaphorePermit;

use crate::rate_limited::Throttle;
use crate::source::{ContentSource, ContentStream, SourceError};
use crate::{DownloadReader, FetchBasis, TransferSubject, Transfers};

/// The longest such range, and the smallest blob for which one is worth a request of its own.
const MAX_PART: u64 = 5 << 20;
const MIN_BLOB: u64 = 2 << 20;

/// The most such ranges in memory at once.
pub(super) const AT_ONCE: usize = 16;

/// A range that keeps its slot until the client has taken it.
struct Part {
    bytes: Vec<u8>,
    _slot: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl DownloadReader {
    /// A range of the blob, without waiting for the whole; `None` if it has to wait after all.
    ///
    /// Bytes from other sites are verified against the root in the records. Those of an upstream can't be verified before the
    /// whole blob is here, and are passed on as they came.
    pub async fn read_ahead(&self, range: Range<u64>) -> Option<Bytes> {
        let (len, size, (fetch, sources)) = (range.end - range.start, self.size(), self.sources()?);
        if size < MIN_BLOB || len > MAX_PART.min(size / 4) {
            return None;
        }
        let mut whole = self.clone();
        let part = async {
            let _slot = Arc::clone(&fetch.0.part_slots).acquire_owned().await.ok()?;
            Some(Bytes::from_owner(Part { bytes: Box::pin(fetch.read_range(self, sources, range)).await?, _slot }))
        };
        tokio::select! {
            biased;
            _ = whole.beyond(size - 1) => None,
            part = part => part,
        }
    }
}

impl Transfers {
    async fn read_range(
        &self,
        reader: &DownloadReader,
        sources: &[Arc<dyn ContentSource>],
        range: Range<u64>,
    ) -> Option<Vec<u8>> {
        let (wanted, len) = (&reader.download().wanted, usize::try_from(range.end - range.start).ok()?);
        let is_upstream = matches!(wanted.basis, FetchBasis::Upstream(_));
        let is_written = range.end <= reader.written();
        let is_proven = {
            let shared = reader.download().sharing.get();
            shared.proof.as_ref().is_some_and(|it| Some(it.root) == wanted.root) && range.start >= shared.proven_from
        };
        if let Some(file) = reader.file().filter(|_| is_written && (is_proven || is_upstream)) {
            return read_part(&self.0.parts.scope, file, range.start, len)
                .await
                .ok()
                .filter(|it| it.len() == len)
                .map(Vec::from);
        }
        // A snapshotter reads thousands of ranges, which would push the downloads out of the log.
        let trail = self.begin_transfer(TransferSubject::of(wanted, TransferKind::Blob));
        trail.forget();
        // The download's sources track which sites sent its bytes.
        let sites = if is_upstream { None } else { Some(self.site_sources(Throttle::default(), Vec::new())) };
        for source in sites.as_deref().unwrap_or(sources) {
            let read = async {
                let ContentStream { size, mut at, mut pieces } =
                    source.open_part(wanted, range.clone(), &trail).await?;
                let mut part = Vec::with_capacity(len);
                // A source that ignores ranges is no faster than the download.
                while size == reader.size()
                    && at <= range.start + part.len() as u64
                    && at + MIN_BLOB > range.start
                    && part.len() < len
                {
                    let Some(piece) = pieces.next().await? else { break };
                    let skip = usize::try_from(range.start.saturating_sub(at)).unwrap_or(usize::MAX).min(piece.len());
                    part.extend_from_slice(&piece[skip..piece.len().min(skip + len - part.len())]);
                    at += piece.len() as u64;
                }
                Ok::<_, SourceError>(part)
            };
            if let Some(part) = read.await.ok().filter(|part| part.len() == len) {
                return Some(part);
            }
        }
        None
    }
}
