//! The server side of blob exchanges.
//!
//! [`BlobServer`] holds the reads that concurrent readers of the same piece share; no read outlives its readers.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use protocol::record::ScopeId;
use protocol::slice::{SliceStep, SliceSteps};
use protocol::transfer::{ARRIVAL_WAIT, SlotRequest, TransferClass};
use protocol::tree::{GROUP, NODE, outboard_len};
use protocol::{Digest, canonical};
use tokio::sync::{OnceCell, Semaphore};

use super::PeerBlobRequest;
use super::message::{
    BlobOffer, HAVE, MAX_ASKED, MAX_LIST, Question, RANGE, Supply, SwarmTerms, VERSION, Verdict, Want, said,
};
use super::uploads::Uploads;
use crate::guard::Guard;
use crate::link::{CloseCode, Exchange, Link, LinkEnd, Send, StreamError};
use crate::ports::{ArrivingBlob, BlobArrival, BlobInfo, BlobRights, BlobSource};
use crate::rate_limit::{Bucket, RateLimit};
use crate::tasks::Tasks;

/// The maximum number of concurrent store reads per link and class; further exchanges wait.
pub const AT_ONCE: usize = 16;

/// The rate limit for queries on one link.
pub const QUESTIONS: RateLimit = RateLimit { per_second: 20, burst: 40 };

/// The timeout for one piece.
pub const PIECE_TIME: Duration = Duration::from_secs(60);

/// A link counts as urgent for this long after a request of a pull.
const URGENT_FOR: Duration = Duration::from_secs(3);

/// Bytes of a blob, and of its tree, that are read at once. Each range needs a few scattered nodes of the tree, and ends
/// at any group.
const READ: [u64; 2] = [2 * GROUP as u64, 4096];

/// The key of a read: the blob, data or tree, and the offset.
type Place = (Digest, Part, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Bytes,
    Tree,
}

/// One read, shared by all concurrent readers.
type Shared = Arc<OnceCell<Bytes>>;

/// Serves this site's blobs to its peers. Shared by all links.
#[derive(Debug)]
pub struct BlobServer {
    source: Arc<dyn BlobSource>,
    rights: Arc<dyn BlobRights>,
    reads: Mutex<BTreeMap<Place, Weak<OnceCell<Bytes>>>>,
    uploads: Uploads,
}

impl BlobServer {
    /// Creates a server that serves blobs from `source` to the peers that `rights` allows.
    #[must_use]
    pub fn new(source: Arc<dyn BlobSource>, rights: Arc<dyn BlobRights>) -> Self {
        // The seed only spreads receivers over each other, and need not be secret.
        Self { source, rights, reads: Mutex::default(), uploads: Uploads::new([0; 32]) }
    }

    /// The rate at which this site serves others, for [`SwarmTerms::upload`].
    #[must_use]
    pub fn upload_rate(&self) -> u64 {
        self.uploads.rate()
    }

    /// Looks up a blob if the peer may see it. Does the same work for every outcome, so that timing reveals nothing.
    async fn known(&self, link: &Link, scope: &ScopeId, digest: &Digest) -> io::Result<Option<BlobInfo>> {
        let peer = link.peer();
        let may = self.rights.may_give(&peer, scope, digest).await;
        let held = self.source.held(digest).await?;
        let may = may? || !link.guards().has(Guard::Right);
        Ok(held.filter(|_| may))
    }

    /// Whether the peer would get the blob if this site's copy were not damaged. Like `known`, it does the same work
    /// for every outcome.
    async fn is_damaged_for(&self, link: &Link, want: &PeerBlobRequest) -> io::Result<bool> {
        let may = self.rights.may_give(&link.peer(), &want.scope, &want.digest).await?;
        Ok(self.source.is_damaged(&want.digest).await? && may)
    }

    fn shared(&self, place: Place) -> Shared {
        let mut reads = self.reads.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(shared) = reads.get(&place).and_then(Weak::upgrade) {
            return shared;
        }
        reads.retain(|_, read| read.strong_count() > 0);
        let shared = Shared::default();
        reads.insert(place, Arc::downgrade(&shared));
        shared
    }
}

/// A reader's current window into a blob or its tree.
struct Window<'a> {
    giver: &'a BlobServer,
    digest: Digest,
    part: Part,
    /// Its length in bytes.
    len: u64,
    at: Option<(u64, Shared)>,
}

impl<'a> Window<'a> {
    const fn new(giver: &'a BlobServer, digest: Digest, part: Part, len: u64) -> Self {
        Self { giver, digest, part, len, at: None }
    }

    /// Returns these bytes, which must lie within one read.
    async fn bytes(&mut self, at: u64, len: usize) -> io::Result<Bytes> {
        let step = READ[self.part as usize];
        let start = at - at % step;
        let shared = match &self.at {
            Some((here, shared)) if *here == start => Arc::clone(shared),
            Some(_) | None => {
                let shared = self.giver.shared((self.digest, self.part, start));
                Arc::clone(&self.at.insert((start, shared)).1)
            }
        };
        let read = shared.get_or_try_init(|| self.read(start, step)).await?;
        let from = usize::try_from(at - start).map_err(io::Error::other)?;
        if read.len() < from + len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(read.slice(from..from + len))
    }

    async fn read(&self, start: u64, step: u64) -> io::Result<Bytes> {
        let limit = usize::try_from(step.min(self.len.saturating_sub(start))).map_err(io::Error::other)?;
        let source = &self.giver.source;
        let mut all = BytesMut::new();
        // A source may give less than it was asked for.
        while all.len() < limit {
            let (from, left) = (start + all.len() as u64, limit - all.len());
            let some = match self.part {
                Part::Bytes => source.read(&self.digest, from, left).await?,
                Part::Tree => source.read_tree(&self.digest, from, left).await?,
            };
            if some.is_empty() {
                break;
            }
            if all.is_empty() && some.len() >= limit {
                return Ok(some);
            }
            all.extend_from_slice(&some);
        }
        Ok(all.freeze())
    }
}

/// The reason an exchange ended early.
enum Stopped {
    /// The peer violated the protocol: the link is closed.
    Malformed,
    /// The peer disconnected or is too slow, or the disk failed: only this exchange ends.
    Gone,
}

impl From<StreamError> for Stopped {
    fn from(broken: StreamError) -> Self {
        match broken {
            StreamError::Frame(_) => Self::Malformed,
            StreamError::Ended(_) | StreamError::Reset | StreamError::Stalled | StreamError::Unsendable => Self::Gone,
        }
    }
}

impl From<io::Error> for Stopped {
    fn from(error: io::Error) -> Self {
        tracing::warn!(%error, "a blob can't be sent to a peer");
        Self::Gone
    }
}

/// Aborts a link's running tasks on drop.
#[derive(Debug)]
struct Ending(Tasks);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Whether an exchange with this head is about blobs.
#[must_use]
pub fn is_about_blobs(head: &[u8]) -> bool {
    [RANGE, HAVE].iter().any(|word| head.starts_with(word))
}

/// The blob server of one link. Dropping it aborts the exchanges in progress.
#[derive(Debug)]
pub struct LinkBlobServer {
    answers: Arc<Answers>,
    tasks: Ending,
    count: AtomicU32,
}

/// The state shared by the responses on a link: slots and the query rate limit.
#[derive(Debug)]
struct Answers {
    link: Link,
    giver: Arc<BlobServer>,
    /// The pools for layers of pulls, for those of replication, and for look-ups and small blobs.
    slots: [Semaphore; 3],
    /// The queue for a full send buffer, in which quinn keeps no order.
    writers: tokio::sync::Mutex<()>,
    questions: Mutex<Bucket>,
    last_pull: Mutex<Option<Duration>>,
}

impl Answers {
    /// A slot for sending a layer of this class, or with `None` one that never waits for layers.
    async fn slot(&self, class: Option<TransferClass>) -> Result<tokio::sync::SemaphorePermit<'_>, Stopped> {
        self.slots[class.map_or(2, |class| class as usize)].acquire().await.map_err(|_| Stopped::Gone)
    }

    /// Orders the answer among the others of its link: small blobs and parts that a client waits for, then pulls, then
    /// replication, each by arrival.
    fn prioritise(&self, to: &mut Send, number: u32, &SwarmTerms { class, is_part, .. }: &SwarmTerms, size: u64) {
        let (now, mut last_pull) =
            (self.link.clock().monotonic(), self.last_pull.lock().unwrap_or_else(PoisonError::into_inner));
        if size <= GROUP as u64 {
            return;
        } else if class == TransferClass::Pull {
            *last_pull = Some(now);
        }
        if !is_part || class != TransferClass::Pull {
            let place = number % (1 << 29);
            to.set_priority(-1 - ((class as i32) << 30) - place as i32);
        }
        self.link.prepare_bulk(last_pull.is_some_and(|at| now < at + URGENT_FOR));
    }
}

impl LinkBlobServer {
    /// Creates a server for `link`, backed by `giver`.
    #[must_use]
    pub fn new(link: Link, giver: Arc<BlobServer>) -> Self {
        let slots =
            [(); 3].map(|()| Semaphore::new(if link.guards().has(Guard::Exchanges) { AT_ONCE } else { 1 << 20 }));
        let questions = Mutex::new(Bucket::new(QUESTIONS, link.clock().monotonic()));
        let answers = Arc::new(Answers {
            link,
            giver,
            slots,
            writers: tokio::sync::Mutex::default(),
            questions,
            last_pull: Mutex::default(),
        });
        Self { answers, tasks: Ending(Tasks::default()), count: AtomicU32::default() }
    }

    /// Answers an exchange. The link's stream limit bounds concurrency.
    pub fn answer(&self, exchange: Exchange) {
        let (answers, number) = (Arc::clone(&self.answers), self.count.fetch_add(1, Ordering::Relaxed));
        self.tasks.0.spawn("exchange about a blob", async move {
            let span = answers.link.span(&exchange.trace, spans::SpanKind::Server, &exchange.head);
            let answer = std::pin::pin!(answer(&answers, number, exchange));
            if let Err(Stopped::Malformed) = span.context().around(answer).await {
                answers.link.close(CloseCode::MALFORMED);
            }
        });
    }
}

/// Serves all requests on a blob-only link until it closes.
pub async fn serve(link: Link, giver: Arc<BlobServer>) -> LinkEnd {
    let serving = LinkBlobServer::new(link.clone(), giver);
    while let Ok(exchange) = link.accept().await {
        serving.answer(exchange);
    }
    link.closed().await
}

async fn answer(answers: &Answers, number: u32, exchange: Exchange) -> Result<(), Stopped> {
    let Answers { link, giver, questions, .. } = answers;
    if let Some(question) = said::<Question>(HAVE, &exchange.head) {
        let _slot = answers.slot(Some(TransferClass::Pull)).await?;
        return tell(link, giver, questions, question, exchange).await;
    }
    let (want, terms) = said::<(Want, SwarmTerms)>(RANGE, &exchange.head).ok_or(Stopped::Malformed)?;
    if !(want.is_sound(&terms) && want.version == VERSION) && link.guards().has(Guard::Range) {
        return Err(Stopped::Malformed);
    }
    let Want { scope, digest, root, offset, length, .. } = want;
    let request = PeerBlobRequest { scope, digest, size: None, root, offset, length, terms };
    // The rest of the peer's stream is not read, and stays open.
    let Exchange { send: to, recv: _recv, .. } = exchange;
    give(answers, number, &request, to).await
}

/// Sends a frame with a timeout.
async fn send(link: &Link, to: &mut Send, frame: Bytes) -> Result<(), Stopped> {
    let late = async { link.clock().sleep(PIECE_TIME).await };
    tokio::select! {
        biased;
        sent = to.send(frame) => Ok(sent?),
        () = late, if link.guards().has(Guard::PieceTime) => Err(Stopped::Gone),
    }
}

/// The copy from which a request is served.
enum LocalCopy {
    Stored(BlobInfo),
    Arriving(Box<dyn ArrivingBlob>),
}

/// Finds the copy for a request, or else the verdict.
async fn find(answers: &Answers, request: &PeerBlobRequest) -> Result<Result<LocalCopy, Verdict>, Stopped> {
    let (Answers { link, giver, .. }, PeerBlobRequest { scope, digest, terms, .. }) = (answers, request);
    let stored = async || {
        let _slot = answers.slot(None).await?;
        Ok::<_, Stopped>(giver.known(link, scope, digest).await?)
    };
    let mut held = stored().await?;
    if held.is_none() && terms.supply != Supply::Stored {
        let arrival = tokio::select! {
            arrival = giver.source.arriving(link.peer(), request) => arrival?,
            () = link.clock().sleep(ARRIVAL_WAIT) => {
                return Ok(Err(if terms.supply == Supply::Arriving { Verdict::NotHere } else { Verdict::Searching }));
            }
        };
        match arrival {
            BlobArrival::Blob(blob) => return Ok(Ok(LocalCopy::Arriving(blob))),
            BlobArrival::Declined => return Ok(Err(Verdict::Declined)),
            BlobArrival::None => held = stored().await?,
        }
    }
    match held {
        // The peer takes a reset stream for a failure. `NotHere` would become a 404.
        None if giver.is_damaged_for(link, request).await? => Err(Stopped::Gone),
        held => Ok(held.map(LocalCopy::Stored).ok_or(Verdict::NotHere)),
    }
}

async fn give(answers: &Answers, number: u32, request: &PeerBlobRequest, mut to: Send) -> Result<(), Stopped> {
    let (Answers { link, giver, .. }, SwarmTerms { class, state, upload, .. }) = (answers, request.terms.clone());
    let range = request.offset..request.offset.saturating_add(request.length);
    let found = find(answers, request).await?.and_then(|copy| {
        let (offer, verdict) = match &copy {
            &LocalCopy::Stored(BlobInfo { size, root }) => {
                (BlobOffer { size, root: Some(root), available: u64::MAX }, Verdict::Here { size, root })
            }
            LocalCopy::Arriving(blob) => (blob.offer(), Verdict::Arriving(blob.offer())),
        };
        if request.root.is_some() && request.root != offer.root {
            return Err(Verdict::OtherRoot);
        }
        let (BlobOffer { size, available, .. }, round_trip) = (offer, link.round_trip());
        let (peer, blob, length, is_last) =
            (link.peer(), (request.scope, request.digest), request.length, range.end >= size);
        let slot = SlotRequest { peer, blob, size, class, state, length, is_last, upload, available, round_trip };
        Ok((copy, size, verdict, offer, slot))
    });
    let found = match found {
        Ok((copy, size, verdict, offer, slot)) => match giver.uploads.admit(link, &slot).await {
            Some(referral) => Err(Verdict::Busy(offer, referral)),
            None => Ok((copy, size, verdict)),
        },
        Err(verdict) => Err(verdict),
    };
    let verdict = found.as_ref().map_or_else(|verdict| *verdict, |(.., verdict)| *verdict);
    send(link, &mut to, canonical::encode(&verdict).into()).await?;
    if let Some((copy, size, _)) = found.ok().filter(|_| !range.is_empty()) {
        answers.prioritise(&mut to, number, &request.terms, size);
        let mut sender = PieceSender { answers, to: &mut to, class, sent: 0 };
        match copy {
            LocalCopy::Stored(_) => sender.stored(request.digest, size, &range).await?,
            LocalCopy::Arriving(blob) => sender.arriving(blob, &range).await?,
        }
    }
    Ok(to.finish().await?)
}

/// Sends the pieces of one range, and counts them when it is dropped.
struct PieceSender<'a> {
    answers: &'a Answers,
    to: &'a mut Send,
    class: TransferClass,
    sent: u64,
}

impl PieceSender<'_> {
    async fn send(&mut self, frame: Bytes, len: usize) -> Result<(), Stopped> {
        let Answers { link, writers, .. } = self.answers;
        let _turn = if self.to.is_bulk { Some(writers.lock().await) } else { None };
        send(link, self.to, frame).await?;
        self.sent += len as u64;
        Ok(())
    }

    async fn stored(&mut self, digest: Digest, size: u64, range: &Range<u64>) -> Result<(), Stopped> {
        let (answers, mut piece) = (self.answers, BytesMut::new());
        let _slot = answers.slot((size > GROUP as u64).then_some(self.class)).await?;
        let mut bytes = Window::new(&answers.giver, digest, Part::Bytes, size);
        let mut tree = Window::new(&answers.giver, digest, Part::Tree, outboard_len(size));
        for step in SliceSteps::new(size, range) {
            match step {
                SliceStep::Node(at) => piece.extend_from_slice(&tree.bytes(at, NODE).await?),
                SliceStep::Group(at, len) => {
                    let mut frame = bytes.bytes(at, len).await?;
                    if !piece.is_empty() {
                        piece.extend_from_slice(&frame);
                        frame = piece.split().freeze();
                    }
                    self.send(frame, len).await?;
                }
            }
        }
        Ok(())
    }

    /// Ends early when no piece arrives for [`ARRIVAL_WAIT`], so that the peer can tell a slow source from a dead link.
    async fn arriving(&mut self, mut blob: Box<dyn ArrivingBlob>, range: &Range<u64>) -> Result<(), Stopped> {
        let (BlobOffer { size, root, .. }, mut nodes) = (blob.offer(), Vec::new());
        for step in SliceSteps::new(size, range) {
            match step {
                SliceStep::Node(at) => nodes.extend(root.map(|_| at)),
                SliceStep::Group(at, len) => {
                    let piece = tokio::select! {
                        biased;
                        piece = blob.piece(&nodes, at, len) => piece?,
                        () = async { self.answers.link.clock().sleep(ARRIVAL_WAIT).await } => None,
                    };
                    let Some(piece) = piece else { break };
                    self.send(piece, len).await?;
                    nodes.clear();
                }
            }
        }
        Ok(())
    }
}

impl Drop for PieceSender<'_> {
    fn drop(&mut self) {
        self.answers.giver.source.sent(&self.answers.link, self.class, self.sent);
    }
}

async fn tell(
    link: &Link,
    giver: &BlobServer,
    questions: &Mutex<Bucket>,
    question: Question,
    exchange: Exchange,
) -> Result<(), Stopped> {
    let Exchange { send: mut to, mut recv, .. } = exchange;
    let clock = link.clock();
    while link.guards().has(Guard::Questions) {
        let turn = questions.lock().unwrap_or_else(PoisonError::into_inner).take(clock.monotonic());
        let Err(wait) = turn else { break };
        clock.sleep(wait).await;
    }
    recv.allow(MAX_LIST as u64 + 64);
    let late = clock.sleep(PIECE_TIME);
    let list = tokio::select! {
        biased;
        list = recv.next_within(MAX_LIST) => list?.ok_or(Stopped::Malformed)?,
        () = late, if link.guards().has(Guard::PieceTime) => return Err(Stopped::Gone),
    };
    let digests: Vec<Digest> = canonical::decode(&list).map_err(|_| Stopped::Malformed)?;
    if digests.len() > MAX_ASKED || question.version != VERSION {
        return Err(Stopped::Malformed);
    }
    let mut here = vec![0_u8; digests.len().div_ceil(8)];
    for (at, digest) in digests.iter().enumerate() {
        if giver.known(link, &question.scope, digest).await?.is_some()
            && let Some(byte) = here.get_mut(at / 8)
        {
            *byte |= 1 << (at % 8);
        }
    }
    send(link, &mut to, canonical::encode(&here).into()).await?;
    Ok(to.finish().await?)
}
