//! A body that follows a download in progress: each reader reads the file being written at its own pace, and owns its
//! position. When the download fails, the connection breaks: a client must never mistake a truncated body for a whole
//! one.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use base::workers::TaskScope;
use bytes::Bytes;
use transfer::DownloadReader;

use crate::body::{BLOCK, BodyError, Chunk, read_whole};
use crate::buffer_pool::Blocks;

type Step = Pin<Box<dyn Future<Output = Result<(DownloadReader, Bytes), BodyError>> + Send>>;

/// A requested range of a blob, and the progress in sending it.
#[derive(Clone, Copy, Debug)]
struct Part {
    at: u64,
    /// The exclusive end of the range.
    end: u64,
    /// Whether the blob ends with it.
    is_last: bool,
    is_begun: bool,
}

/// A response body that follows a download.
pub(super) struct Following {
    /// The reader, held here between two steps.
    follower: Option<DownloadReader>,
    step: Option<Step>,
    part: Part,
    /// The chunks after `part`.
    pieces: std::vec::IntoIter<Chunk>,
    left: u64,
    size: u64,
    blocks: Blocks,
    scope: TaskScope,
}

impl std::fmt::Debug for Following {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Following").field("part", &self.part).finish_non_exhaustive()
    }
}

impl Following {
    pub(super) fn new(follower: DownloadReader, pieces: Vec<Chunk>, blocks: &Blocks, scope: &TaskScope) -> Self {
        let (left, size) = (pieces.iter().map(Chunk::len).sum(), follower.size());
        let (part, pieces) = (Part { at: 0, end: 0, is_last: false, is_begun: false }, pieces.into_iter());
        Self {
            follower: Some(follower),
            step: None,
            part,
            pieces,
            left,
            size,
            blocks: blocks.clone(),
            scope: scope.clone(),
        }
    }

    pub(super) const fn left(&self) -> u64 {
        self.left
    }

    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if self.part.at >= self.part.end {
            match self.pieces.next() {
                None => return Poll::Ready(None),
                Some(Chunk::Text(text)) => {
                    self.left -= text.len() as u64;
                    return Poll::Ready(Some(Ok(text)));
                }
                Some(Chunk::Part(part)) => {
                    self.part =
                        Part { at: part.start, end: part.end + 1, is_last: part.end + 1 >= self.size, is_begun: false };
                }
            }
        }
        if let Some(follower) = self.follower.take() {
            self.step = Some(Box::pin(next(follower, self.part, self.blocks.clone(), self.scope.clone())));
        }
        let Some(step) = &mut self.step else { return Poll::Ready(None) };
        let read = ready!(step.as_mut().poll(cx));
        self.step = None;
        Poll::Ready(Some(read.map(|(follower, bytes)| {
            self.follower = Some(follower);
            (self.part.at, self.part.is_begun) = (self.part.at + bytes.len() as u64, true);
            self.left -= bytes.len() as u64;
            bytes
        })))
    }
}

/// Waits until there is more, and reads some of it.
async fn next(
    mut follower: DownloadReader,
    part: Part,
    blocks: Blocks,
    scope: TaskScope,
) -> Result<(DownloadReader, Bytes), BodyError> {
    let Part { at, end, is_last, is_begun } = part;
    if !is_begun && let Some(bytes) = follower.read_ahead(at..end).await {
        return Ok((follower, bytes));
    }
    // A range with the blob's end is never complete before the digest is verified. Any other range is sent only after
    // that.
    let to = follower.beyond(if is_last { at } else { follower.size() - 1 }).await?.min(end);
    let Some(file) = follower.file().cloned() else { return Err(io::Error::from(io::ErrorKind::NotFound).into()) };
    let len = usize::try_from(to - at).unwrap_or(BLOCK).min(BLOCK);
    let mut block = blocks.take(len);
    // Freshly written bytes are usually in the page cache.
    match file.read_cached_at(block.space(), at) {
        Ok(read) if read > 0 => {
            block.cut(read);
            return Ok((follower, block.into_bytes()));
        }
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
        Err(error) => return Err(error.into()),
    }
    let read = scope.run_blocking("read blob that comes", move || {
        read_whole(&*file, block.space(), at)?;
        io::Result::Ok(block)
    });
    Ok((follower, read.await??.into_bytes()))
}
