//! Tests of blob exchanges with honest and hostile peers. Each test shows which guard stops the attack.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::slice::{BadPiece, SliceStep, SliceSteps};
use protocol::tree::{GROUP, NODE, TreeHasher};
use protocol::{ContentRoot, Digest, canonical};
use tokio::sync::watch;

use super::message::{HAVE, Question, RANGE, Verdict, Want, head, said};
use super::*;
use crate::endpoint::tests::Site;
use crate::guard::{Guard, Guards};
use crate::link::memory::Wire;
use crate::link::{CloseCode, Lane, Link, LinkEnd, LinkLimits, StreamError};
use crate::ports::{BlobInfo, BlobRights, BlobSource, PortFuture};
use crate::test_support::{ManualClock, secret, settled, soon, until};

const G: usize = GROUP;
const SCOPE: ScopeId = ScopeId([7; 32]);
const OTHER: ScopeId = ScopeId([8; 32]);
const ASKS: u8 = 2;
const GIVES: u8 = 3;

fn content(len: usize) -> Bytes {
    (0..len).map(|i| (i * 31 + i / 251) as u8).collect::<Vec<u8>>().into()
}

fn tree(bytes: &[u8]) -> (ContentRoot, Vec<u8>) {
    let (mut tree, mut outboard) = (TreeHasher::new(), Vec::new());
    tree.update(bytes, &mut outboard);
    let root = tree.finish(&mut outboard);
    (root, outboard)
}

/// An in-memory blob store for one scope, which can block reads and counts them.
#[derive(Debug)]
struct Shelf {
    blobs: BTreeMap<Digest, (Bytes, ContentRoot, Vec<u8>)>,
    open: watch::Sender<bool>,
    reads: AtomicUsize,
    waiting: AtomicUsize,
    asked: Mutex<Vec<&'static str>>,
}

impl Shelf {
    fn of(blobs: &[Bytes]) -> Arc<Self> {
        let blob = |bytes: &Bytes| {
            let (root, outboard) = tree(bytes);
            (Digest::sha256(bytes), (bytes.clone(), root, outboard))
        };
        let blobs = blobs.iter().map(blob).collect();
        let (open, reads, waiting) = (watch::Sender::new(true), AtomicUsize::default(), AtomicUsize::default());
        Arc::new(Self { blobs, open, reads, waiting, asked: Mutex::default() })
    }

    async fn part(&self, all: &[u8], offset: u64, limit: usize) -> Bytes {
        self.waiting.fetch_add(1, Ordering::SeqCst);
        let _ = self.open.subscribe().wait_for(|open| *open).await;
        self.reads.fetch_add(1, Ordering::SeqCst);
        let from = all.len().min(offset as usize);
        Bytes::copy_from_slice(&all[from..all.len().min(from + limit)])
    }
}

impl BlobSource for Shelf {
    fn held<'a>(&'a self, digest: &'a Digest) -> PortFuture<'a, Option<BlobInfo>> {
        self.asked.lock().unwrap().push("held");
        let held = self.blobs.get(digest).map(|(bytes, root, _)| BlobInfo { size: bytes.len() as u64, root: *root });
        Box::pin(async move { Ok(held) })
    }

    fn read<'a>(&'a self, digest: &'a Digest, offset: u64, limit: usize) -> PortFuture<'a, Bytes> {
        Box::pin(async move { Ok(self.part(&self.blobs[digest].0, offset, limit).await) })
    }

    fn read_tree<'a>(&'a self, digest: &'a Digest, offset: u64, limit: usize) -> PortFuture<'a, Bytes> {
        Box::pin(async move { Ok(self.part(&self.blobs[digest].2, offset, limit).await) })
    }
}

impl BlobRights for Shelf {
    fn may_give<'a>(&'a self, peer: &'a NodeKey, scope: &'a ScopeId, _: &'a Digest) -> PortFuture<'a, bool> {
        self.asked.lock().unwrap().push("right");
        Box::pin(async move { Ok(*peer == secret(ASKS).key() && *scope == SCOPE) })
    }
}

fn links(clock: &ManualClock, guards: [Guards; 2]) -> (Link, Link) {
    let limits = LinkLimits { streams: 200, ..LinkLimits::default() };
    let wire = Wire::new(clock.seam());
    let (near, far) = wire.strangers(secret(ASKS).key(), secret(GIVES).key(), Lane::Blob, limits, guards);
    near.admit(&limits);
    far.admit(&limits);
    (near, far)
}

fn wanted(bytes: &[u8]) -> PeerBlobRequest {
    let (digest, root) = (Digest::sha256(bytes), Some(tree(bytes).0));
    PeerBlobRequest {
        scope: SCOPE,
        digest,
        size: Some(bytes.len() as u64),
        root,
        offset: 0,
        length: MAX_RANGE,
        terms: SwarmTerms::default(),
    }
}

async fn all(mut incoming: PeerBlobStream) -> Result<Vec<u8>, PeerBlobError> {
    let mut got = Vec::new();
    while let Some(piece) = soon(incoming.next()).await? {
        got.extend_from_slice(&piece.bytes);
    }
    Ok(got)
}

async fn fetched(link: &Link, request: &PeerBlobRequest) -> Result<Option<Vec<u8>>, PeerBlobError> {
    match soon(ask(link, request)).await? {
        PeerBlobAnswer::Here(incoming) => all(*incoming).await.map(Some),
        PeerBlobAnswer::NotHere
        | PeerBlobAnswer::OtherRoot
        | PeerBlobAnswer::Busy(..)
        | PeerBlobAnswer::Searching
        | PeerBlobAnswer::Declined => Ok(None),
    }
}

/// Runs `asking` while the other end serves.
fn while_served<T>(far: Link, index: &Arc<Shelf>, asking: impl Future<Output = T>) -> impl Future<Output = T> {
    let giver = Arc::new(BlobServer::new(Arc::clone(index) as Arc<_>, Arc::clone(index) as Arc<_>));
    Box::pin(async move {
        tokio::select! {
            end = serve(far, giver) => panic!("the link ended: {end:?}"),
            done = soon(Box::pin(asking)) => done,
        }
    })
}

async fn every_range_comes(near: &Link, blobs: &[Bytes]) {
    for bytes in blobs {
        let groups = bytes.len().div_ceil(G) as u64;
        for (from, length) in
            [(0, MAX_RANGE), (0, 1), (1, G as u64), (2, 3 * G as u64), (groups, 5), (groups / 2, 70_000)]
        {
            let offset = from * G as u64;
            let request = PeerBlobRequest { offset, length, ..wanted(bytes) };
            let end = (offset + length).next_multiple_of(G as u64).min(bytes.len() as u64) as usize;
            let expected = &bytes[end.min(offset as usize)..end];
            assert_eq!(fetched(near, &request).await.unwrap().unwrap(), expected, "{} {from} {length}", bytes.len());
        }
        assert_eq!(
            fetched(near, &PeerBlobRequest { length: 0, ..wanted(bytes) }).await,
            Ok(Some(Vec::new())),
            "a poll"
        );
        let unknown = PeerBlobRequest { size: None, root: None, ..wanted(bytes) };
        let PeerBlobAnswer::Here(incoming) = soon(ask(near, &unknown)).await.unwrap() else { panic!("it is there") };
        assert_eq!((incoming.offer().size, incoming.offer().root), (bytes.len() as u64, Some(tree(bytes).0)));
        assert_eq!(all(*incoming).await.unwrap(), *bytes);
    }
}

fn blobs() -> Vec<Bytes> {
    [0, 1, G, G + 1, 9 * G + 5, 20 * G].map(content).to_vec()
}

#[tokio::test]
async fn every_range_of_a_blob_comes_and_is_what_it_is() {
    let (near, far) = links(&ManualClock::new(), [Guards::default(); 2]);
    while_served(far, &Shelf::of(&blobs()), every_range_comes(&near, &blobs())).await;
}

#[tokio::test]
async fn and_over_quic() {
    let (one, two) = (Site::new(ASKS), Site::new(GIVES));
    let (ours, theirs) = tokio::join!(one.dial(&two, Lane::Blob), two.accept());
    let near = ours.unwrap().link;
    while_served(theirs.link, &Shelf::of(&blobs()), every_range_comes(&near, &blobs())).await;
}

#[tokio::test]
async fn a_batch_is_answered_digest_by_digest() {
    let (near, far) = links(&ManualClock::new(), [Guards::default(); 2]);
    let held = blobs();
    let index = Shelf::of(&held);
    let asked: Vec<Digest> = (0..MAX_ASKED)
        .map(|n| Digest::sha256(held.get(n / 3).filter(|_| n % 3 == 0).unwrap_or(&content(n + 2))))
        .collect();
    while_served(far, &index, async {
        let here = have(&near, &SCOPE, &asked).await.unwrap();
        assert_eq!(here.len(), MAX_ASKED);
        for (digest, here) in asked.iter().zip(here) {
            assert_eq!(here, index.blobs.contains_key(digest));
        }
        assert_eq!(have(&near, &SCOPE, &[]).await, Err(PeerBlobError::Unaskable));
        assert_eq!(have(&near, &OTHER, &asked[..1]).await, Ok(vec![false]), "it is there, for another scope");
    })
    .await;
}

#[tokio::test]
async fn without_the_right_what_is_here_looks_like_what_is_not() {
    let bytes = content(3 * G);
    let probes =
        [PeerBlobRequest { scope: OTHER, ..wanted(&bytes) }, PeerBlobRequest { scope: OTHER, ..wanted(b"absent") }];
    let mut work = Vec::new();
    for probe in &probes {
        let (near, far) = links(&ManualClock::new(), [Guards::default(); 2]);
        let index = Shelf::of(std::slice::from_ref(&bytes));
        assert_eq!(while_served(far, &index, fetched(&near, probe)).await, Ok(None));
        assert_eq!(index.reads.load(Ordering::SeqCst), 0);
        work.push(index.asked.lock().unwrap().clone());
    }
    assert_eq!(work[0], work[1], "the same work, so about the same time");
    // A wrong root does not reveal the blob's existence either.
    let (near, far) = links(&ManualClock::new(), [Guards::default(); 2]);
    let index = Shelf::of(std::slice::from_ref(&bytes));
    let other_root = PeerBlobRequest { root: Some(tree(b"x").0), ..probes[0].clone() };
    while_served(far, &index, async {
        assert!(matches!(ask(&near, &other_root).await, Ok(PeerBlobAnswer::NotHere)));
        let allowed = PeerBlobRequest { scope: SCOPE, ..other_root };
        assert!(matches!(ask(&near, &allowed).await, Ok(PeerBlobAnswer::OtherRoot)));
    })
    .await;
    let (near, far) = links(&ManualClock::new(), [Guards::default(), Guards::without(&[Guard::Right])]);
    let got = while_served(far, &Shelf::of(std::slice::from_ref(&bytes)), fetched(&near, &probes[0])).await;
    assert_eq!(got, Ok(Some(bytes.to_vec())), "the guard left out");
}

fn range_head(want: &Want) -> Vec<u8> {
    head(RANGE, &(want, SwarmTerms::default()))
}

/// Returns how the link ends when a peer opens an exchange with this head; `None` if it was answered.
async fn opened_with(head: Vec<u8>, guards: Guards) -> Option<LinkEnd> {
    let (near, far) = links(&ManualClock::new(), [Guards::default(), guards]);
    let index = Shelf::of(&[content(3 * G)]);
    let giver = Arc::new(BlobServer::new(Arc::clone(&index) as Arc<_>, Arc::clone(&index) as Arc<_>));
    tokio::select! {
        _ = serve(far, giver) => near.end(),
        answered = soon(async {
            let (_send, mut recv) = near.open(&head).await.unwrap();
            match recv.next().await {
                Ok(_) => (),
                Err(_) => std::future::pending().await,
            }
        }) => Some(answered).and(None),
    }
}

#[tokio::test]
async fn a_request_beyond_its_bounds_ends_the_link() {
    let digest = Digest::sha256(&content(3 * G));
    let want = |offset, length| Want { version: VERSION, scope: SCOPE, digest, root: None, offset, length };
    let refused = Some(LinkEnd::Theirs(CloseCode::MALFORMED));
    for bad in [want(1, 5), want(0, MAX_RANGE + 1), want(u64::MAX - G as u64 + 1, MAX_RANGE)] {
        assert_eq!(opened_with(range_head(&bad), Guards::default()).await, refused, "{bad:?}");
        assert_eq!(opened_with(range_head(&bad), Guards::without(&[Guard::Range])).await, None, "{bad:?}");
    }
    assert_eq!(opened_with(range_head(&want(0, 1)), Guards::default()).await, None);
    assert_eq!(opened_with(b"give me everything".to_vec(), Guards::default()).await, refused);
    assert_eq!(opened_with([range_head(&want(0, 1)), vec![0]].concat(), Guards::default()).await, refused);
    let (near, far) = links(&ManualClock::new(), [Guards::default(); 2]);
    let index = Shelf::of(&[]);
    let giver = Arc::new(BlobServer::new(Arc::clone(&index) as Arc<_>, Arc::clone(&index) as Arc<_>));
    let asking = async {
        let (mut send, _recv) = near.open(&head(HAVE, &Question { version: VERSION, scope: SCOPE })).await.unwrap();
        send.send(canonical::encode(&vec![digest; MAX_ASKED + 1]).into()).await.unwrap();
        std::future::pending::<()>().await;
    };
    tokio::select! {
        _ = soon(serve(far, giver)) => assert_eq!(near.end(), refused, "too many digests"),
        () = asking => {}
    }
}

/// Returns how many of 40 requests start reading while reads are blocked.
async fn read_at_once(guards: Guards) -> usize {
    let (near, far) = links(&ManualClock::new(), [Guards::default(), guards]);
    let many: Vec<Bytes> = (1..=40).map(|n| content(G + n)).collect();
    let index = Shelf::of(&many);
    index.open.send_replace(false);
    while_served(far, &index, async {
        let mut open = Vec::new();
        for bytes in &many {
            let PeerBlobRequest { scope, digest, root, offset, length, .. } = wanted(bytes);
            let want = Want { version: VERSION, scope, digest, root, offset, length };
            open.push(near.open(&range_head(&want)).await.unwrap());
        }
        settled().await;
        index.waiting.load(Ordering::SeqCst)
    })
    .await
}

#[tokio::test]
async fn of_one_peer_so_many_requests_are_answered_at_once() {
    assert_eq!(read_at_once(Guards::default()).await, AT_ONCE);
    assert_eq!(read_at_once(Guards::without(&[Guard::Exchanges])).await, 40);
}

/// Returns how many of 60 queries are answered while the clock is stopped.
async fn answered_in_no_time(guards: Guards) -> usize {
    let (near, far) = links(&ManualClock::new(), [Guards::default(), guards]);
    let mut answered = 0;
    let digest = [Digest::sha256(b"x")];
    while_served(far, &Shelf::of(&[]), async {
        tokio::select! {
            () = async { while answered < 60 { have(&near, &SCOPE, &digest).await.unwrap(); answered += 1; } } => {}
            () = async { for _ in 0..20 { settled().await; } } => {}
        }
    })
    .await;
    answered
}

#[tokio::test]
async fn probing_has_a_pace() {
    assert_eq!(answered_in_no_time(Guards::default()).await, QUESTIONS.burst as usize);
    assert_eq!(answered_in_no_time(Guards::without(&[Guard::Questions])).await, 60);
}

#[tokio::test]
async fn readers_of_the_same_piece_share_one_read() {
    let bytes = content(G);
    let (near, far) = links(&ManualClock::new(), [Guards::default(); 2]);
    let index = Shelf::of(std::slice::from_ref(&bytes));
    index.open.send_replace(false);
    while_served(far, &index, async {
        let mut readers = Vec::new();
        for _ in 0..8 {
            let PeerBlobAnswer::Here(one) = ask(&near, &wanted(&bytes)).await.unwrap() else { panic!("it is there") };
            readers.push(one);
        }
        settled().await;
        index.open.send_replace(true);
        for one in readers {
            assert_eq!(all(*one).await.unwrap(), bytes);
        }
    })
    .await;
    assert_eq!(index.reads.load(Ordering::SeqCst), 1);
}

/// The behaviour of a hostile sender after the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evil {
    Honest,
    WrongByte,
    WrongNode,
    WrongRoot,
    WrongSize,
    ShortPiece,
    Truncated,
    Endless,
    Reset,
    Silent,
    NoVerdict,
}

/// Fetches a five-group blob from a hostile sender. `None` means the fetch hangs.
async fn from_evil(evil: Evil, guards: Guards) -> Option<Result<Vec<u8>, PeerBlobError>> {
    let clock = ManualClock::new();
    let (near, far) = links(&clock, [guards, Guards::default()]);
    let bytes = content(5 * G);
    let (root, outboard) = tree(&bytes);
    let request = wanted(&bytes);
    let giving = async {
        let exchange = far.accept().await.unwrap();
        let (want, _): (Want, SwarmTerms) = said(RANGE, &exchange.head).unwrap();
        let mut send = exchange.send;
        let mut size = bytes.len() as u64;
        let mut said_root = root;
        match evil {
            Evil::WrongRoot => said_root = tree(b"another").0,
            Evil::WrongSize => size += 1,
            Evil::NoVerdict => {
                send.send(Bytes::from_static(&[9])).await.unwrap();
                return std::future::pending().await;
            }
            Evil::Honest
            | Evil::WrongByte
            | Evil::WrongNode
            | Evil::ShortPiece
            | Evil::Truncated
            | Evil::Endless
            | Evil::Reset
            | Evil::Silent => {}
        }
        send.send(canonical::encode(&Verdict::Here { size, root: said_root }).into()).await.unwrap();
        let mut piece = Vec::new();
        for step in SliceSteps::new(bytes.len() as u64, &(want.offset..want.offset + want.length)) {
            let (at, len) = match step {
                SliceStep::Node(at) => {
                    piece.extend_from_slice(&outboard[at as usize..at as usize + NODE]);
                    continue;
                }
                SliceStep::Group(at, len) => (at as usize, len),
            };
            piece.extend_from_slice(&bytes[at..at + len]);
            let mut piece = std::mem::take(&mut piece);
            if at == 2 * G {
                match evil {
                    Evil::WrongByte => piece[NODE + 17] ^= 1,
                    Evil::WrongNode => piece[3] ^= 1,
                    Evil::ShortPiece => piece.truncate(piece.len() - 1),
                    Evil::Truncated => {
                        send.finish().await.unwrap();
                        return std::future::pending().await;
                    }
                    Evil::Reset => {
                        drop((send, exchange.recv));
                        return std::future::pending().await;
                    }
                    Evil::Silent => std::future::pending().await,
                    Evil::Honest | Evil::WrongRoot | Evil::WrongSize | Evil::Endless | Evil::NoVerdict => {}
                }
            }
            if send.send(piece.into()).await.is_err() {
                return std::future::pending().await;
            }
        }
        while evil == Evil::Endless && send.send(vec![0; 1000].into()).await.is_ok() {}
        let _ = send.finish().await;
        std::future::pending().await
    };
    let passing = async {
        settled().await;
        clock.advance(PIECE_TIME);
        settled().await;
    };
    tokio::select! {
        biased;
        () = giving => None,
        got = fetched(&near, &request) => Some(got.map(Option::unwrap_or_default)),
        () = passing => None,
    }
}

#[tokio::test]
async fn what_a_sender_makes_up_is_not_taken() {
    let bytes = content(5 * G);
    assert_eq!(from_evil(Evil::Honest, Guards::default()).await, Some(Ok(bytes.to_vec())));
    let due = G + NODE;
    for (evil, fault, lie) in [
        (Evil::WrongByte, PeerBlobError::Piece(BadPiece::Bytes(2 * G as u64)), true),
        (Evil::WrongNode, PeerBlobError::Piece(BadPiece::Bytes(2 * G as u64)), true),
        (Evil::WrongRoot, PeerBlobError::Malformed("the content root is not the requested one"), true),
        (Evil::WrongSize, PeerBlobError::Size { expected: 5 * G as u64, said: 5 * G as u64 + 1 }, true),
        (Evil::ShortPiece, PeerBlobError::Piece(BadPiece::Length { expected: due, found: due - 1 }), true),
        (Evil::Truncated, PeerBlobError::Truncated, false),
        (Evil::Endless, PeerBlobError::Broken(StreamError::Frame(crate::link::BadFrame::TooLong(1000))), true),
        (Evil::Reset, PeerBlobError::Broken(StreamError::Reset), false),
        (Evil::Silent, PeerBlobError::Slow, false),
        (Evil::NoVerdict, PeerBlobError::Malformed("the response header can't be decoded"), true),
    ] {
        assert_eq!(from_evil(evil, Guards::default()).await, Some(Err(fault)), "{evil:?}");
        assert_eq!(fault.is_lie(), lie, "{evil:?}");
    }
}

#[tokio::test]
async fn each_guard_is_what_stops_them() {
    let without = Guards::without;
    let got = from_evil(Evil::WrongByte, without(&[Guard::Piece])).await.unwrap();
    assert_ne!(got.unwrap(), content(5 * G), "a wrong byte is handed on");
    let pieces = |got: Option<Result<Vec<u8>, PeerBlobError>>| matches!(got, Some(Err(PeerBlobError::Piece(_))));
    assert!(pieces(from_evil(Evil::WrongRoot, without(&[Guard::Claim])).await), "the second line holds");
    assert!(pieces(from_evil(Evil::WrongSize, without(&[Guard::Claim])).await), "the second line holds");
    assert_eq!(from_evil(Evil::Silent, without(&[Guard::PieceTime])).await, None, "it is waited for, for ever");
    let surplus = from_evil(Evil::Endless, without(&[Guard::Length])).await;
    assert_eq!(surplus, Some(Err(PeerBlobError::Piece(BadPiece::Surplus))), "the second line holds");
}

/// Whether a request still holds its slot after its peer has read nothing for a while.
async fn held_up(guards: Guards) -> bool {
    let clock = ManualClock::new();
    let (near, far) = links(&clock, [Guards::default(), guards]);
    let bytes = content(40 * G);
    let index = Shelf::of(std::slice::from_ref(&bytes));
    while_served(far, &index, async {
        let PeerBlobAnswer::Here(mut incoming) = ask(&near, &wanted(&bytes)).await.unwrap() else {
            panic!("it is there")
        };
        settled().await;
        clock.advance(PIECE_TIME);
        settled().await;
        // Data in flight still arrives; then the stream ends or continues.
        loop {
            match soon(incoming.next()).await {
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    })
    .await
}

#[tokio::test]
async fn a_peer_that_takes_nothing_is_given_up() {
    assert!(!held_up(Guards::default()).await);
    assert!(held_up(Guards::without(&[Guard::PieceTime, Guard::Stall])).await);
}

#[tokio::test]
async fn serving_ends_with_the_link() {
    let (near, far) = links(&ManualClock::new(), [Guards::default(); 2]);
    let index = Shelf::of(&[content(G)]);
    let giver = Arc::new(BlobServer::new(Arc::clone(&index) as Arc<_>, Arc::clone(&index) as Arc<_>));
    near.close(CloseCode::DONE);
    assert_eq!(soon(serve(far, giver)).await, LinkEnd::Theirs(CloseCode::DONE));
    until(|| Arc::strong_count(&index) == 1).await;
}
