//! The receiver's side of a delta: fetches the recipe within the download's rate limit, and yields the rebuilt pieces.

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use mesh::exchange::{PIECE_TIME, PeerBlobError, PeerBlobRequest};
use mesh::link::{Link, Recv, StreamError};
use protocol::slice::TreeNode;
use protocol::transfer::TransferClass;
use protocol::{ContentRoot, canonical};
use tokio::sync::mpsc;

use super::bases::{Base, tagged, tags};
use super::choice::{NoDelta, TOKEN_PERCENTS, is_fast, longest_recipe, patience};
use super::codec::RebuiltPiece;
use super::recipes::{Recipe, Stage, Target};
use super::sketches::MAX_BASES;
use super::wire::{ANSWER_LASTS, MAX_DATA, Reply, Request, Version};
use crate::peers::{Found, Peers, Search};
use crate::rate_limited::AllowedRange;
use crate::request::{PeerSource, RequestError};
use crate::{ContentStream, FetchBasis, Pieces, Proof, SourceError, SourceFuture, TransferTrail};

/// Most bytes of one request.
const RANGE: u64 = 16 << 20;

/// The time that a complete recipe waits for its turn at the decoder. Clients give a silent download five minutes.
const QUEUED: Duration = Duration::from_secs(180);

/// The part of those minutes that a pull waits for an offer.
const PULL_AWAITS_OFFER: Duration = Duration::from_secs(100);

/// The fewest bytes that count as progress.
const PROGRESS: u64 = 1024;

/// The layers without a delta that are remembered.
const MAX_GIVEN_UP: usize = 64;

/// The end of a delta before its last piece.
enum Stop {
    /// The link broke, or the rate limit paused the download. A later attempt resumes the recipe.
    Interrupted(SourceError),
    /// The download goes on with the layer itself.
    GivenUp(String),
    /// The same, but a delta may pay on a slower link.
    TooSlow(NoDelta),
}

fn given_up(why: impl Display) -> Stop {
    Stop::GivenUp(why.to_string())
}

/// The terms on which a site is asked for a recipe.
pub(crate) struct DeltaTerms {
    pub(super) target: Target,
    pub(super) version: Version,
    /// The percentage of the [`delta::Format`].
    pub(super) percent: u8,
    pub(super) bases: Vec<Base>,
    /// Whether these are the bases of a recipe that has begun, and no mere candidates.
    pub(super) is_agreed: bool,
    pub(super) rate: u64,
}

/// One attempt to get a layer from one site as a delta.
pub(super) struct Delta {
    peers: Peers,
    source: Arc<PeerSource>,
    trail: TransferTrail,
    /// The request for the layer itself.
    whole: PeerBlobRequest,
    terms: DeltaTerms,
    /// Whether the source has checked the layer's digest. One that passes an arriving recipe on has not.
    vouches: bool,
    /// The bytes of the layer that the download has.
    present: AtomicU64,
}

impl Delta {
    /// The layer's pieces. `found` keeps the download's place at the source, and gives the root if it has one.
    pub(super) fn start(peers: &Peers, search: &Search<'_>, found: Found, terms: DeltaTerms) -> ContentStream {
        let is_upstream = matches!(search.wanted.basis, FetchBasis::Upstream(_));
        let delta = Self {
            peers: peers.clone(),
            source: Arc::clone(&found.source),
            trail: search.trail.handle(),
            whole: search.request.clone(),
            terms,
            vouches: is_upstream || found.offer.is_stored(),
            present: AtomicU64::new(search.request.offset),
        };
        delta.stream(found.offer.root.filter(|_| !is_upstream), found)
    }

    fn stream(mut self, root: Option<ContentRoot>, mut found: Found) -> ContentStream {
        let (size, at, fetch) = (self.terms.target.size, self.whole.offset, self.peers.fetch.clone());
        let ((out, pieces), peers) = (mpsc::channel(1), self.peers.clone());
        fetch.0.parts.scope.spawn("delta of a layer", async move {
            let peers = self.peers.clone();
            let run = async {
                if let Some(turns) = &mut found.turns {
                    turns.wait().await;
                }
                self.run(root, &out).await
            };
            let stop = tokio::select! {
                done = Box::pin(run) => done.err(),
                why = peers.throttle.halted() => Some(Stop::Interrupted(why)),
                () = out.closed() => None,
            };
            drop(found);
            if let Some(stop) = stop {
                drop(out.send(Err(self.error(stop))).await);
            }
        });
        ContentStream { size, at, pieces: Box::new(Rebuilt { pieces, peers, root, path: Vec::new() }) }
    }

    fn error(&self, stop: Stop) -> SourceError {
        let why = match stop {
            Stop::Interrupted(error) => return error,
            Stop::TooSlow(cause) => cause.to_string(),
            Stop::GivenUp(why) => {
                let mut layers = self.peers.fetch.0.deltas.given_up.lock();
                layers.push_front(self.terms.target.digest);
                layers.truncate(MAX_GIVEN_UP);
                why
            }
        };
        tracing::info!(site = self.source.name, digest = %self.terms.target.digest, why, "a layer comes without a delta");
        self.trail.no_delta(Some(&why));
        let mut history = self.peers.history();
        (history.wants_whole, history.has_another) = (true, true);
        SourceError::Broken(format!("no delta: {why}"))
    }

    fn patience(&self) -> Duration {
        patience(self.terms.target.size, self.terms.rate)
    }

    async fn run(&mut self, root: Option<ContentRoot>, out: &Pipe) -> Result<(), Stop> {
        let (bases, recipe) = self.agree(root).await?;
        self.trail.no_delta(None);
        let done = tokio::select! {
            Err(stop) = self.fetch(&bases, &recipe) => Err(stop),
            done = self.rebuild(&recipe, out) => done,
        };
        match done {
            Ok(()) => recipe.end(Stage::Complete),
            Err(Stop::GivenUp(_) | Stop::TooSlow(_)) => recipe.end(Stage::Failed),
            Err(Stop::Interrupted(_)) => {}
        }
        done
    }

    /// Agrees with the source on the bases.
    async fn agree(&mut self, root: Option<ContentRoot>) -> Result<(Vec<Base>, Arc<Recipe>), Stop> {
        let is_pull = self.peers.throttle.class() == TransferClass::Pull;
        let deadline =
            self.peers.now() + if is_pull { self.patience().min(PULL_AWAITS_OFFER) } else { self.patience() };
        while self.peers.now() < deadline {
            let Some(reply) =
                self.peers.fetch.0.parts.clock.within(deadline.saturating_sub(self.peers.now()), self.ask()).await
            else {
                break;
            };
            // A site that does not know a head drops the stream.
            if self.terms.version == Version::V4
                && let Err(RequestError::Fault(PeerBlobError::Broken(StreamError::Reset) | PeerBlobError::Truncated, _)) =
                    reply
            {
                self.terms.version = Version::V3;
                continue;
            }
            match self.sort_out(reply)? {
                None | Some(Reply::Pending) => {}
                Some(Reply::Offer(chosen, offered)) if root.is_none_or(|root| root == offered) => {
                    let bases = tagged(&self.terms.bases, &chosen);
                    if bases.len() != chosen.len() || bases.len() > MAX_BASES {
                        return Err(given_up("the recipe is for other bases"));
                    }
                    let recipe = self
                        .peers
                        .fetch
                        .open_recipe(
                            &self.terms.target,
                            self.terms.version.format(self.terms.percent),
                            &bases,
                            offered,
                            Stage::Receiving,
                        )
                        .await;
                    return Ok((bases, recipe.map_err(given_up)?));
                }
                Some(Reply::Needs(percent)) if TOKEN_PERCENTS.contains(&percent) && self.terms.percent < percent => {
                    self.terms.percent = percent;
                }
                Some(Reply::Declined(NoDelta::TooSlow)) => return Err(Stop::TooSlow(NoDelta::TooSlow)),
                Some(Reply::Declined(NoDelta::BusySender)) => {
                    self.peers.fetch.0.set_link_rate(Some(self.source.site), None);
                    self.peers.history().busy_source = Some(self.source.site);
                    return Err(Stop::TooSlow(NoDelta::BusySender));
                }
                Some(Reply::Declined(cause)) => return Err(given_up(cause)),
                Some(_) => return Err(given_up("the source has no recipe")),
            }
        }
        Err(given_up("the source did not offer a recipe in time"))
    }

    /// The source's first reply. It begins to make the recipe.
    async fn ask(&self) -> Result<Reply, RequestError> {
        let link = self.source.connect().await?;
        let first = async { Ok(self.open(&link, &self.terms.bases, 0, 0).await?.0) };
        self.source.watch(&link, &self.whole, first).await
    }

    /// Sorts the outcome of a request; `None` if it is to be repeated on a new link.
    fn sort_out<T>(&self, outcome: Result<T, RequestError>) -> Result<Option<T>, Stop> {
        match outcome {
            Ok(value) => Ok(Some(value)),
            Err(RequestError::Relinked) => Ok(None),
            Err(RequestError::Fault(fault, _)) => Err(given_up(fault)),
            Err(RequestError::Unreachable(why)) => {
                let mut history = self.peers.history();
                history.cut_off.insert(self.source.site);
                history.has_another |= history.failed.insert(self.source.site);
                Err(Stop::Interrupted(SourceError::Unreachable(why)))
            }
        }
    }

    async fn open(
        &self,
        link: &Link,
        bases: &[Base],
        offset: u64,
        length: u64,
    ) -> Result<(Reply, Recv), PeerBlobError> {
        let Target { repository, digest: layer, size, .. } = self.terms.target.clone();
        let (scope, rate, class) = (self.whole.scope, self.terms.rate, self.peers.throttle.class());
        let bases = tags(bases);
        let request = Request { scope, repository, layer, size, bases, rate, class, offset, length };
        let is_agreed = self.terms.is_agreed || length > 0;
        let frame = canonical::encode(&(request, is_agreed, self.terms.percent));
        let (mut send, mut recv) = link.open(self.terms.version.protocol().head.as_bytes()).await?;
        send.send(frame.into()).await?;
        send.finish().await?;
        // The sender says once a second that it is still comparing.
        for _ in 0..self.patience().as_secs() {
            let (reply, _) = self.next_reply(&mut recv).await?.ok_or(PeerBlobError::Truncated)?;
            if reply != Reply::Comparing {
                return Ok((reply, recv));
            }
        }
        Ok((Reply::Pending, recv))
    }

    async fn next_reply(&self, recv: &mut Recv) -> Result<Option<(Reply, Bytes)>, PeerBlobError> {
        let clock = &self.peers.fetch.0.parts.clock;
        let frame = clock.within(PIECE_TIME, recv.next_within(MAX_DATA + 1)).await.ok_or(PeerBlobError::Slow)??;
        let Some(frame) = frame else { return Ok(None) };
        let (reply, data) =
            canonical::take(&frame).map_err(|_| PeerBlobError::Malformed("a reply can't be decoded"))?;
        Ok(Some((reply, frame.slice_ref(data))))
    }

    /// Fetches the rest of the recipe. Time spent at the rate limit does not count against the source.
    async fn fetch(&self, bases: &[Base], recipe: &Recipe) -> Result<(), Stop> {
        let (Peers { fetch, throttle, .. }, mut stalled) = (&self.peers, (recipe.len(), Duration::ZERO));
        while recipe.stage().is_growing() {
            // One byte more than a recipe may have, so that its end is seen.
            let length = (longest_recipe(recipe.size) + 1).saturating_sub(recipe.len()).min(RANGE);
            if length == 0 {
                return Err(given_up("the recipe is too long"));
            } else if stalled.1 > self.patience() {
                return Err(given_up("the recipe does not arrive"));
            }
            let at = self.present.load(Ordering::Relaxed);
            let mut allowed = throttle.allow(fetch, at..at + length, None).await.map_err(Stop::Interrupted)?;
            let (asked, Some(link)) = (self.peers.now(), self.sort_out(self.source.connect().await)?) else { continue };
            let range = Box::pin(self.fetch_range(&link, bases, recipe, &mut allowed));
            self.sort_out(self.source.watch(&link, &self.whole, range).await)?.transpose().map_err(given_up)?;
            stalled.1 += self.peers.now().saturating_sub(asked);
            if recipe.len() >= stalled.0 + PROGRESS {
                stalled = (recipe.len(), Duration::ZERO);
            }
        }
        Ok(())
    }

    /// The outer error is the source's, the inner one local. After a refusal the decoder still uses what has arrived.
    async fn fetch_range(
        &self,
        link: &Link,
        bases: &[Base],
        recipe: &Recipe,
        allowed: &mut AllowedRange,
    ) -> Result<io::Result<()>, PeerBlobError> {
        let (Peers { fetch, throttle, .. }, mut at) = (&self.peers, recipe.len());
        let (asked, from) = (self.peers.now(), at);
        let (first, mut recv) = self.open(link, bases, at, allowed.length).await?;
        if first != Reply::Offer(tags(bases), recipe.root) {
            recipe.end(Stage::Failed);
        }
        let mut deadline = self.peers.now() + 2 * ANSWER_LASTS;
        while recipe.stage().is_growing() && self.peers.now() < deadline {
            match self.next_reply(&mut recv).await? {
                None => break,
                Some((Reply::End, _)) => recipe.end(Stage::Complete),
                Some((Reply::Refused, _)) => recipe.end(Stage::Failed),
                Some((Reply::Data, data)) if (1..=allowed.length).contains(&(data.len() as u64)) => {
                    let (len, file) = (data.len() as u64, Arc::clone(&recipe.file));
                    allowed.spend(&self.terms.target.digest, self.present.load(Ordering::Relaxed), len);
                    self.trail.received_from(&self.source.name, fetch.traffic_link(link), throttle.class(), len);
                    recipe.unpaid.fetch_add(len, Ordering::Relaxed);
                    let write =
                        fetch.0.parts.scope.run_blocking("write a recipe", move || file.write_all_at(&data, at));
                    if let Err(error) = write.await.map_err(io::Error::other).flatten() {
                        return Ok(Err(error));
                    }
                    (at, deadline) = (at + len, deadline + Duration::from_secs(len / PROGRESS));
                    recipe.grow_to(at);
                    if is_fast(at - from, self.peers.now().saturating_sub(asked)) {
                        fetch.0.set_link_rate(Some(self.source.site), None);
                    }
                }
                Some(_) => return Err(PeerBlobError::Malformed("a reply does not fit the request")),
            }
        }
        Ok(Ok(()))
    }

    /// Passes on the rebuilt pieces that the download lacks.
    async fn rebuild(&self, recipe: &Arc<Recipe>, out: &Pipe) -> Result<(), Stop> {
        let (Peers { fetch, throttle, .. }, mut at) = (&self.peers, 0);
        let mut pieces = fetch.decode(Arc::clone(recipe), throttle.class());
        loop {
            let late = async {
                recipe.beyond(u64::MAX).await;
                fetch.0.parts.clock.sleep(self.patience().max(if at == 0 { QUEUED } else { Duration::ZERO })).await;
            };
            let piece = tokio::select! {
                biased;
                piece = pieces.recv() => piece.transpose().map_err(given_up)?,
                () = late => return Err(given_up("rebuilding takes too long")),
            };
            let Some(piece) = piece else { return Ok(()) };
            at += piece.0.len() as u64;
            if self.present.fetch_max(at, Ordering::Relaxed) < at {
                self.count(recipe, piece.0.len() as u64);
                drop(out.send(Ok(piece)).await);
            }
        }
    }

    fn count(&self, recipe: &Recipe, len: u64) {
        let unpaid = recipe.unpaid.swap(0, Ordering::Relaxed);
        recipe.unpaid.fetch_add(unpaid.saturating_sub(len), Ordering::Relaxed);
        let saved = len.saturating_sub(unpaid);
        self.trail.saved(saved);
        self.peers.throttle.pace().iter().for_each(|pace| pace.saved(saved));
        self.peers.history().received(self.source.site, Some(recipe.root), self.vouches, len);
    }
}

type Pipe = mpsc::Sender<Result<RebuiltPiece, SourceError>>;

/// The pieces of a [`Delta`]. Dropping it ends that.
struct Rebuilt {
    pieces: mpsc::Receiver<Result<RebuiltPiece, SourceError>>,
    peers: Peers,
    root: Option<ContentRoot>,
    path: Vec<TreeNode>,
}

impl Pieces for Rebuilt {
    fn next(&mut self) -> SourceFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            let Some((bytes, path)) = self.pieces.recv().await.transpose()? else { return Ok(None) };
            self.path = path;
            Ok(Some(bytes))
        })
    }

    fn proof(&self) -> Option<Proof> {
        self.peers.history().proof(self.root, &self.path)
    }
}
