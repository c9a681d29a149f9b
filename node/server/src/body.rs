//! Request and response bodies.
//!
//! A request body is read in chunks, with a timeout for each chunk and a minimum rate over many; a collected body has a
//! timeout for the whole. Without those a byte a minute would hold a connection for days. A response body is empty,
//! bytes in memory, or parts of an open file: read inline (or left to `sendfile`) while the page cache has them, else
//! on the blocking pool with one block of read-ahead, so a download holds at most two blocks besides what the
//! connection has queued. Blocks are reused. A file that ends early or can't be read breaks the connection: a client
//! must never mistake a truncated body for a whole one.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use base::workers::slots::Tenant;
use base::workers::{LostTask, TaskScope};
use bytes::{Bytes, BytesMut};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use protocol::ByteRange;
use protocol::io::File;
use transfer::{DownloadReader, FetchError};

use crate::budget;
use crate::budget::{MemoryBudget, MemoryShare};
use crate::buffer_pool::{Block, Blocks};
use crate::error::Error;
use crate::following::Following;
use crate::http2::RequestBody;
use crate::nodes::link::ForwardedBody;
use crate::sendfile::{CachedPart, PartQueue};
use crate::traffic::Exchange;

/// Largest block read from a file at once.
pub const BLOCK: usize = 512 * 1024;

/// Most bytes copied from the page cache at once, so that they are still in the CPU's cache when they are encrypted.
const INLINE_COPY: usize = 128 * 1024;

/// Timeout for the whole of a small body ([`Receiving::collect_short`]), which fits into a packet or two. Anyone may
/// send those, without log-in.
const SHORT: Duration = Duration::from_secs(30);

/// Minimum bytes per second of waiting for a body, over a period of `idle`. Far below the slowest link that could push
/// an image at all.
const LEAST_RATE: u128 = 1024;

/// The reason why a body was truncated.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// A disk read failed during a download.
    #[error("a blob can't be read: {0}")]
    Read(#[from] io::Error),
    /// The task that read it is gone.
    #[error(transparent)]
    Lost(#[from] LostTask),
    /// The rest could not be fetched.
    #[error("a blob's download failed while it was being served: {0}")]
    Fetch(#[from] FetchError),
    /// The body of a routed answer failed.
    #[error(transparent)]
    Routed(#[from] axum::Error),
    /// The connection to the leader broke.
    #[error("the answer of the site's leader broke off: {0}")]
    Forwarded(#[from] hyper::Error),
}

/// The source of a request's bytes.
#[derive(Debug)]
pub enum Source {
    /// An HTTP/1.1 connection.
    Http1(Incoming),
    /// A stream of an HTTP/2 connection.
    Http2(RequestBody),
    /// Memory, for requests made in the process itself.
    Memory(Bytes),
    /// Another site that passes a request on.
    Relayed(tokio::sync::mpsc::Receiver<io::Result<Bytes>>),
}

/// The body of a request. Nothing of it is read, and no `100 Continue` is sent, before [`Receiving::next`].
#[derive(Debug)]
pub struct Receiving {
    source: Source,
    idle: Duration,
    taken: u64,
    /// The time waited and the bytes received since the last rate check.
    window: (Duration, usize),
    /// The whole of a collected short body, kept because it may have to be forwarded.
    short: Option<Bytes>,
}

impl Receiving {
    /// A body with a timeout of `idle` for each chunk.
    #[must_use]
    pub const fn new(source: Source, idle: Duration) -> Self {
        Self { source, idle, taken: 0, window: (Duration::ZERO, 0), short: None }
    }

    /// The body of a request that has none.
    #[must_use]
    pub const fn nothing() -> Self {
        Self::new(Source::Memory(Bytes::new()), Duration::ZERO)
    }

    /// Bytes read so far.
    #[must_use]
    pub const fn taken(&self) -> u64 {
        self.taken
    }

    /// Whether there may be more to read.
    #[must_use]
    pub fn is_unread(&self) -> bool {
        match &self.source {
            Source::Memory(bytes) => !bytes.is_empty(),
            Source::Relayed(pieces) => !pieces.is_closed() || !pieces.is_empty(),
            Source::Http1(incoming) => !http_body::Body::is_end_stream(incoming),
            Source::Http2(stream) => !stream.is_at_end(),
        }
    }

    /// Declares that the caller has the right to upload this body, so that the windows of HTTP/2 may grow for it.
    pub fn mark_authorised(&mut self) {
        if let Source::Http2(stream) = &mut self.source {
            stream.mark_authorised();
        }
    }

    /// Returns the next chunk, never empty; `None` at the end.
    ///
    /// # Errors
    /// 408 when the client stalls or trickles, 400 when the connection breaks.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            let began = tokio::time::Instant::now();
            let data = match &mut self.source {
                Source::Memory(bytes) => {
                    let all = std::mem::take(bytes);
                    self.taken += all.len() as u64;
                    return Ok((!all.is_empty()).then_some(all));
                }
                // The site that the client reached checks its rate.
                Source::Relayed(pieces) => {
                    let piece = tokio::time::timeout(2 * self.idle, pieces.recv()).await.map_err(|_| stalled())?;
                    let piece = piece.transpose().map_err(|error| broken(&error))?;
                    self.taken += piece.as_ref().map_or(0, Bytes::len) as u64;
                    return Ok(piece);
                }
                Source::Http1(incoming) => {
                    let frame = tokio::time::timeout(self.idle, incoming.frame()).await.map_err(|_| stalled())?;
                    // Trailers are ignored.
                    frame.transpose().map_err(|error| broken(&error))?.map(|it| it.into_data().unwrap_or_default())
                }
                Source::Http2(stream) => {
                    let data = tokio::time::timeout(self.idle, stream.next()).await.map_err(|_| stalled())?;
                    data.map_err(|error| broken(&error))?
                }
            };
            let Some(data) = data else { return Ok(None) };
            if self.trickles(began.elapsed(), data.len()) {
                return Err(stalled());
            }
            if !data.is_empty() {
                self.taken += data.len() as u64;
                return Ok(Some(data));
            }
        }
    }

    /// Records a wait for the client and the bytes received. Returns whether the client has been below the minimum rate
    /// for a whole period. Only waiting counts, so a slow local disk does not count against the client.
    fn trickles(&mut self, waited: Duration, fetched: usize) -> bool {
        self.window.0 += waited;
        self.window.1 = self.window.1.saturating_add(fetched);
        if self.window.0 < self.idle {
            return false;
        }
        let (waited, fetched) = std::mem::take(&mut self.window);
        (fetched as u128) * 1000 < LEAST_RATE * waited.as_millis()
    }

    /// Collects a body of at most `limit` bytes, within the timeout that otherwise applies to one chunk.
    ///
    /// # Errors
    /// 413 when it has more, 429 when it is large and the party has used up its budget, and those of
    /// [`Receiving::next`].
    pub async fn collect(&mut self, limit: usize, what: &str, budget: (&MemoryBudget, Tenant)) -> Result<Bytes, Error> {
        let within = self.idle;
        tokio::time::timeout(within, self.gather(limit, what, Some(budget))).await.unwrap_or_else(|_| Err(stalled()))
    }

    /// The whole of a body that fits into a packet or two. A second call gives the same.
    ///
    /// # Errors
    /// 413 when it has more than `limit` bytes, and those of [`Receiving::next`].
    pub async fn collect_short(&mut self, limit: usize, what: &str) -> Result<Bytes, Error> {
        if let Some(all) = &self.short {
            return Ok(all.clone());
        }
        let within = self.idle.min(SHORT);
        let all =
            tokio::time::timeout(within, self.gather(limit, what, None)).await.unwrap_or_else(|_| Err(stalled()))?;
        self.short = Some(all.clone());
        Ok(all)
    }

    async fn gather(
        &mut self,
        limit: usize,
        what: &str,
        mut budget: Option<(&MemoryBudget, Tenant)>,
    ) -> Result<Bytes, Error> {
        let (mut whole, mut share) = (BytesMut::new(), None);
        while let Some(bytes) = self.next().await? {
            let length = whole.len() + bytes.len();
            if length > limit {
                return Err(Error::too_large(limit as u64, what));
            }
            if let Some((budget, tenant)) = budget.take_if(|_| length as u64 > budget::SMALL) {
                let busy = || Error::too_many(2, "too many large requests are in progress: try again in a moment");
                share = Some(budget.take(tenant, limit as u64).ok_or_else(busy)?);
            }
            whole.extend_from_slice(&bytes);
        }
        Ok(if let Some(share) = share { share.tie(whole.freeze()) } else { whole.freeze() })
    }
}

fn stalled() -> Error {
    Error::new(http::StatusCode::REQUEST_TIMEOUT, "SIZE_INVALID", "the request body arrived too slowly: send it again")
        .header(http::header::CONNECTION, http::HeaderValue::from_static("close"))
}

fn broken(error: &dyn std::fmt::Display) -> Error {
    Error::bad("SIZE_INVALID", "the request body is incomplete: send it again").cause(error)
}

/// One chunk of a response.
#[derive(Clone, Debug)]
pub enum Chunk {
    /// These bytes.
    Text(Bytes),
    /// This part of the file.
    Part(ByteRange),
}

/// The body of a response.
#[derive(Debug)]
pub struct Body {
    kind: Kind,
    exchange: Option<Exchange>,
    share: Option<Box<MemoryShare>>,
}

#[derive(Debug)]
enum Kind {
    Full(Bytes),
    /// One small part of a file, until it is queued.
    Cached(Option<CachedPart>, PartQueue),
    File(Box<FileBody>),
    Following(Box<Following>),
    Routed(axum::body::Body),
    Forwarded(Box<ForwardedBody>),
}

impl Body {
    /// No body.
    #[must_use]
    pub const fn empty() -> Self {
        Self { kind: Kind::Full(Bytes::new()), exchange: None, share: None }
    }

    /// Bytes in memory.
    #[must_use]
    pub fn full(bytes: impl Into<Bytes>) -> Self {
        Self { kind: Kind::Full(bytes.into()), exchange: None, share: None }
    }

    /// Pieces of a file, and text between them.
    #[must_use]
    pub fn file(file: Arc<dyn File>, pieces: Vec<Chunk>, blocks: &Blocks, scope: &TaskScope) -> Self {
        let left = pieces.iter().map(Chunk::len).sum();
        let body = FileBody {
            cached: 0..0,
            file,
            left,
            pieces: pieces.into(),
            blocks: blocks.clone(),
            scope: scope.clone(),
            reading: None,
            read_at: 0,
            queue: None,
        };
        Self { kind: Kind::File(Box::new(body)), exchange: None, share: None }
    }

    /// Sends the cached parts of a file by `sendfile`, if the connection has a queue for that.
    pub fn through(mut self, queue: Option<&PartQueue>) -> Self {
        if let Kind::File(body) = &mut self.kind {
            body.queue = queue.cloned();
        }
        self
    }

    /// One part of a file, sent by `sendfile`.
    pub(super) fn cached(part: CachedPart, queue: &PartQueue) -> Self {
        Self { kind: Kind::Cached(Some(part), queue.clone()), exchange: None, share: None }
    }

    /// Parts of a blob that is still being fetched, and text between them.
    #[must_use]
    pub fn following(follower: DownloadReader, pieces: Vec<Chunk>, blocks: &Blocks, scope: &TaskScope) -> Self {
        Self {
            kind: Kind::Following(Box::new(Following::new(follower, pieces, blocks, scope))),
            exchange: None,
            share: None,
        }
    }

    /// The body of an answer from the router.
    pub const fn routed(body: axum::body::Body) -> Self {
        Self { kind: Kind::Routed(body), exchange: None, share: None }
    }

    /// The body of the leader's answer.
    pub(crate) fn forwarded(body: ForwardedBody) -> Self {
        Self { kind: Kind::Forwarded(Box::new(body)), exchange: None, share: None }
    }

    /// Whether the leader sends it.
    pub(crate) const fn is_forwarded(&self) -> bool {
        matches!(self.kind, Kind::Forwarded(_))
    }

    /// Counts a body in memory as unread until the connection has sent it.
    pub(super) fn counted(self, share: MemoryShare) -> Self {
        Self { share: Some(Box::new(share)), ..self }
    }

    /// Ties the body to the request it answers, which ends with it.
    #[must_use]
    pub fn within(mut self, exchange: Exchange) -> Self {
        self.exchange = Some(exchange);
        self
    }

    /// Number of bytes that are left.
    #[must_use]
    pub fn len(&self) -> u64 {
        match &self.kind {
            Kind::Full(bytes) => bytes.len() as u64,
            Kind::Cached(part, _) => part.as_ref().map_or(0, |part| part.len() as u64),
            Kind::File(body) => body.left,
            Kind::Following(body) => body.left(),
            Kind::Routed(body) => http_body::Body::size_hint(body).lower(),
            Kind::Forwarded(body) => http_body::Body::size_hint(body).lower(),
        }
    }

    /// Whether nothing is left.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether it is read from a file, or from the leader, while it is sent.
    #[must_use]
    pub const fn is_file(&self) -> bool {
        matches!(self.kind, Kind::File(_) | Kind::Forwarded(_) | Kind::Following(_))
    }
}

impl Chunk {
    /// Number of bytes.
    #[must_use]
    pub const fn len(&self) -> u64 {
        match self {
            Self::Text(text) => text.len() as u64,
            Self::Part(part) => part.len(),
        }
    }

    /// Whether it holds nothing.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let polled = match &mut self.kind {
            Kind::Full(bytes) if bytes.is_empty() => None,
            Kind::Full(bytes) => Some(Ok(std::mem::take(bytes))),
            Kind::Routed(body) => {
                ready!(Pin::new(body).poll_frame(cx)).map(|frame| Ok(frame?.into_data().unwrap_or_default()))
            }
            Kind::Forwarded(body) => {
                let polled = Pin::new(body).poll_frame(cx);
                if let (Poll::Pending, Some(exchange)) = (&polled, &self.exchange) {
                    exchange.owes();
                }
                ready!(polled).map(|frame| Ok(frame?.into_data().unwrap_or_default()))
            }
            Kind::Cached(part, queue) => part.take().map(|part| Ok(queue.push(part))),
            Kind::File(body) => ready!(body.poll_next(cx)),
            Kind::Following(body) => {
                let polled = body.poll_next(cx);
                if let (Poll::Pending, Some(exchange)) = (&polled, &self.exchange) {
                    exchange.owes();
                }
                ready!(polled)
            }
        };
        if let (Some(exchange), Some(Ok(bytes))) = (&mut self.exchange, &polled) {
            exchange.sent(bytes.len());
        }
        if let Some(Err(error)) = &polled {
            let request = self.exchange.as_ref().map_or("", Exchange::request);
            tracing::error!(request, %error, "a download was interrupted");
            if let Some(trace) = self.exchange.as_mut().and_then(|exchange| exchange.trace.as_mut()) {
                trace.fail("broken_body", &error.to_string());
            }
        }
        let share = self.share.take();
        let frame = |bytes| Frame::data(if let Some(share) = share { share.tie(bytes) } else { bytes });
        Poll::Ready(polled.map(|bytes| bytes.map(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.size_hint().exact() == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        if let Kind::Forwarded(body) = &self.kind {
            return body.size_hint();
        }
        if let Kind::Routed(body) = &self.kind { body.size_hint() } else { SizeHint::with_exact(self.len()) }
    }
}

type Reading = Pin<Box<dyn Future<Output = Result<io::Result<Block>, LostTask>> + Send>>;

struct FileBody {
    file: Arc<dyn File>,
    pieces: VecDeque<Chunk>,
    left: u64,
    blocks: Blocks,
    scope: TaskScope,
    /// A disk read in progress.
    reading: Option<Reading>,
    /// Its offset.
    read_at: u64,
    queue: Option<PartQueue>,
    /// The bytes that were found in the page cache.
    cached: std::ops::Range<u64>,
}

impl std::fmt::Debug for FileBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileBody").field("left", &self.left).finish_non_exhaustive()
    }
}

impl FileBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if self.reading.is_none() {
            match self.next_inline() {
                Ok(Some(bytes)) => return Poll::Ready(Some(Ok(self.count(bytes)))),
                Ok(None) if self.reading.is_none() => return Poll::Ready(None),
                Ok(None) => {}
                Err(error) => return Poll::Ready(Some(Err(error.into()))),
            }
        }
        let Some(reading) = &mut self.reading else { return Poll::Ready(None) };
        let read = ready!(reading.as_mut().poll(cx));
        self.reading = None;
        match read {
            Ok(Ok(block)) => {
                // The read has filled the page cache, so this thread need not copy the block again.
                let cached = || CachedPart::probe(&self.file, self.read_at, block.len());
                let queued = self.queue.as_ref().and_then(|queue| Some(queue.push(cached()?)));
                let bytes = self.count(queued.unwrap_or_else(|| block.into_bytes()));
                self.read_ahead(cx);
                Poll::Ready(Some(Ok(bytes)))
            }
            Ok(Err(error)) => Poll::Ready(Some(Err(error.into()))),
            Err(lost) => Poll::Ready(Some(Err(lost.into()))),
        }
    }

    fn count(&mut self, bytes: Bytes) -> Bytes {
        self.left = self.left.saturating_sub(bytes.len() as u64);
        bytes
    }

    /// The next bytes if they are available without blocking. `None`: there are none left, or a read was started.
    fn next_inline(&mut self) -> io::Result<Option<Bytes>> {
        let part = match self.pieces.front() {
            None => return Ok(None),
            Some(Chunk::Text(_)) => {
                let text = self.pieces.pop_front();
                return Ok(text.and_then(|piece| match piece {
                    Chunk::Text(text) => Some(text),
                    Chunk::Part(_) => None,
                }));
            }
            Some(Chunk::Part(part)) => *part,
        };
        let want = usize::try_from(part.len()).unwrap_or(usize::MAX).min(BLOCK);
        if let Some(queue) = &self.queue
            && let Some(cached) =
                CachedPart::in_run(&self.file, part.start..part.start + part.len(), want, &mut self.cached)
        {
            let placeholder = queue.push(cached.followed(self.left > want as u64));
            self.advance(want);
            return Ok(Some(placeholder));
        }
        let mut block = self.blocks.take(want.min(INLINE_COPY));
        match self.file.read_cached_at(block.space(), part.start) {
            Ok(0) => Err(short()),
            Ok(read) => {
                block.cut(read);
                self.advance(read);
                Ok(Some(block.into_bytes()))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.begin(block, part.start);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Steps over bytes that were read, or are about to be.
    fn advance(&mut self, by: usize) {
        if let Some(Chunk::Part(part)) = self.pieces.front_mut() {
            if part.len() <= by as u64 {
                self.pieces.pop_front();
            } else {
                part.start += by as u64;
            }
        }
    }

    fn begin(&mut self, block: Block, at: u64) {
        self.advance(block.len());
        self.read_at = at;
        let (file, scope, blocks) = (Arc::clone(&self.file), self.scope.clone(), self.blocks.clone());
        self.reading = Some(Box::pin(async move {
            let reads = scope.clone();
            // In its own task: a slow client polls rarely, and must not hold the disk permit meanwhile.
            let read = scope.run("turn of a download", async move {
                let _turn = blocks.turn().await;
                reads.run_blocking("read blob", move || fill(&*file, block, at)).await
            });
            read.await.flatten()
        }));
    }

    /// Starts reading the next block while this one is sent, since a read that blocked will likely block again.
    fn read_ahead(&mut self, cx: &mut Context<'_>) {
        let Some(Chunk::Part(part)) = self.pieces.front().cloned() else { return };
        let want = usize::try_from(part.len()).unwrap_or(usize::MAX).min(BLOCK);
        let block = self.blocks.take(want);
        self.begin(block, part.start);
        let begun = self.reading.as_mut().map(|reading| reading.as_mut().poll(cx));
        if let Some(Poll::Ready(read)) = begun {
            self.reading = Some(Box::pin(std::future::ready(read)));
        }
    }
}

fn fill(file: &dyn File, mut block: Block, at: u64) -> io::Result<Block> {
    read_whole(file, block.space(), at)?;
    Ok(block)
}

/// Fills `buf`, blocking on the disk; a file that ends earlier is an error.
///
/// # Errors
/// `UnexpectedEof`, or the operating system's error.
pub fn read_whole(file: &dyn File, buf: &mut [u8], at: u64) -> io::Result<()> {
    let mut done = 0;
    while done < buf.len() {
        match file.read_at(&mut buf[done..], at + done as u64) {
            Ok(0) => return Err(short()),
            Ok(read) => done += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn short() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the blob's file is truncated")
}

#[cfg(test)]
#[path = "body_tests.rs"]
pub(crate) mod tests;
