//! Giving blobs: what is done with the exchanges a peer begins on the lane for blobs.
//!
//! [`BlobServer`] owns what readers of the same piece share while they read it: nothing of it outlives them.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use protocol::record::ScopeId;
use protocol::slice::{SliceStep, SliceSteps};
use protocol::tree::{NODE, outboard_len};
use protocol::{Digest, canonical};
use tokio::sync::{OnceCell, Semaphore};

use super::message::{HAVE, MAX_ASKED, MAX_LIST, Question, VERSION, Verdict, WANT, Want, said};
use crate::guard::Guard;
use crate::link::{CloseCode, Exchange, Link, LinkEnd, Send, StreamError};
use crate::pace::{Bucket, RateLimit};
use crate::ports::{BlobInfo, BlobRights, BlobSource};
use crate::tasks::Tasks;

/// Exchanges of one link that are answered at once; those above wait.
pub const AT_ONCE: usize = 16;

/// Questions of one link that are answered.
pub const QUESTIONS: RateLimit = RateLimit { per_second: 20, burst: 40 };

/// How long one piece may take.
pub const PIECE_TIME: Duration = Duration::from_secs(60);

/// Bytes of a blob, and of its tree, that are read at once.
const READ: [u64; 2] = [256 * 1024, 64 * 1024];

/// What is read: of the blob, or of its tree; and where.
type Place = (Digest, Part, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Bytes,
    Tree,
}

/// One read, which all who want it at the time share.
type Shared = Arc<OnceCell<Bytes>>;

/// What this site gives to its peers. One for all links.
#[derive(Debug)]
pub struct BlobServer {
    source: Arc<dyn BlobSource>,
    rights: Arc<dyn BlobRights>,
    reads: Mutex<BTreeMap<Place, Weak<OnceCell<Bytes>>>>,
}

impl BlobServer {
    /// Gives what `source` has to whom `rights` allows.
    #[must_use]
    pub fn new(source: Arc<dyn BlobSource>, rights: Arc<dyn BlobRights>) -> Self {
        Self { source, rights, reads: Mutex::default() }
    }

    /// What a peer may know of a blob. The work is the same whatever comes out, so that its time tells nothing.
    async fn known(&self, link: &Link, scope: &ScopeId, digest: &Digest) -> io::Result<Option<BlobInfo>> {
        let peer = link.peer();
        let may = self.rights.may_give(&peer, scope, digest).await;
        let held = self.source.held(digest).await?;
        let may = may? || !link.guards().has(Guard::Right);
        Ok(held.filter(|_| may))
    }

    /// Whether the peer would get the blob if this site's copy were sound. Like `known`, it does the same work for all.
    async fn is_damaged_for(&self, link: &Link, want: &Want) -> io::Result<bool> {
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

/// The part of a blob, or of its tree, that one reader is at.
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

    /// These bytes, which lie within one read.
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

/// Why an exchange ended early.
enum Stopped {
    /// The peer broke the protocol: the link goes.
    Malformed,
    /// The peer went, or is too slow, or the disk failed: this exchange goes.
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

/// Ends what a link had under way, also when nobody waits for it any more.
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
    head.starts_with(WANT) || head.starts_with(HAVE)
}

/// What is answered on one link. Dropped, it ends what is under way.
#[derive(Debug)]
pub struct LinkBlobServer {
    answers: Arc<Answers>,
    tasks: Ending,
}

/// What the answers on a link share: the places there are, and the pace of questions.
#[derive(Debug)]
struct Answers {
    link: Link,
    giver: Arc<BlobServer>,
    slots: Semaphore,
    questions: Mutex<Bucket>,
}

impl LinkBlobServer {
    /// Answers of `giver` on `link`.
    #[must_use]
    pub fn new(link: Link, giver: Arc<BlobServer>) -> Self {
        let slots = Semaphore::new(if link.guards().has(Guard::Exchanges) { AT_ONCE } else { 1 << 20 });
        let questions = Mutex::new(Bucket::new(QUESTIONS, link.clock().monotonic()));
        Self { answers: Arc::new(Answers { link, giver, slots, questions }), tasks: Ending(Tasks::default()) }
    }

    /// Answers an exchange once there is a place for it. How many wait is bounded by the link's streams.
    pub fn answer(&self, exchange: Exchange) {
        let answers = Arc::clone(&self.answers);
        self.tasks.0.spawn("exchange about a blob", async move {
            let Ok(_slot) = answers.slots.acquire().await else { return };
            if let Err(Stopped::Malformed) = answer(&answers, exchange).await {
                answers.link.close(CloseCode::MALFORMED);
            }
        });
    }
}

/// Answers all that a peer asks on a link that is for blobs alone, until the link ends.
pub async fn serve(link: Link, giver: Arc<BlobServer>) -> LinkEnd {
    let serving = LinkBlobServer::new(link.clone(), giver);
    while let Ok(exchange) = link.accept().await {
        serving.answer(exchange);
    }
    link.closed().await
}

async fn answer(answers: &Answers, exchange: Exchange) -> Result<(), Stopped> {
    let Answers { link, giver, questions, .. } = answers;
    if let Some(want) = said::<Want>(WANT, &exchange.head) {
        give(link, giver, want, exchange).await
    } else if let Some(question) = said::<Question>(HAVE, &exchange.head) {
        tell(link, giver, questions, question, exchange).await
    } else {
        Err(Stopped::Malformed)
    }
}

/// Sends a frame that has to be taken in time.
async fn send(link: &Link, to: &mut Send, frame: Bytes) -> Result<(), Stopped> {
    let late = link.clock().sleep(PIECE_TIME);
    tokio::select! {
        biased;
        sent = to.send(frame) => Ok(sent?),
        () = late, if link.guards().has(Guard::PieceTime) => Err(Stopped::Gone),
    }
}

async fn give(link: &Link, giver: &BlobServer, want: Want, exchange: Exchange) -> Result<(), Stopped> {
    // What else the peer says on this stream is not read; the stream stays open in both directions.
    let Exchange { send: mut to, recv: _recv, .. } = exchange;
    if !(want.is_sound() && want.version == VERSION) && link.guards().has(Guard::Range) {
        return Err(Stopped::Malformed);
    }
    let held = giver.known(link, &want.scope, &want.digest).await?;
    let verdict = match held {
        // A reset stream is a failure to every version. `NotHere` would become a 404.
        None if giver.is_damaged_for(link, &want).await? => return Err(Stopped::Gone),
        None => Verdict::NotHere,
        Some(BlobInfo { root, .. }) if want.root.is_some_and(|wanted| wanted != root) => Verdict::OtherRoot,
        Some(BlobInfo { size, root }) => Verdict::Here { size, root },
    };
    send(link, &mut to, canonical::encode(&verdict).into()).await?;
    if let Verdict::Here { size, .. } = verdict {
        let mut bytes = Window::new(giver, want.digest, Part::Bytes, size);
        let mut tree = Window::new(giver, want.digest, Part::Tree, outboard_len(size));
        let mut piece = BytesMut::new();
        for step in SliceSteps::new(size, &(want.offset..want.offset.saturating_add(want.length))) {
            match step {
                SliceStep::Node(at) => piece.extend_from_slice(&tree.bytes(at, NODE).await?),
                SliceStep::Group(at, len) => {
                    let group = bytes.bytes(at, len).await?;
                    let frame = if piece.is_empty() {
                        group
                    } else {
                        piece.extend_from_slice(&group);
                        piece.split().freeze()
                    };
                    send(link, &mut to, frame).await?;
                }
            }
        }
    }
    Ok(to.finish().await?)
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
