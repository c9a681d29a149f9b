//! The bytes of a blob from its sources: carries out the requests of a [`RangeScheduler`], and puts their pieces in order.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use base::workers::slots::WorkSlot;
use bytes::Bytes;
use mesh::exchange::{BlobOffer, PeerBlobAnswer, PeerBlobError, PeerBlobRequest, PeerBlobStream, Piece, Supply};
use mesh::link::Link;
use protocol::ContentRoot;
use protocol::identity::NodeKey;
use protocol::io::Sleep;
use protocol::slice::TreeNode;
use protocol::transfer::{RangeEnd, RangeRequest, RangeScheduler, Referral};
use protocol::tree::GROUP;
use tokio::sync::{mpsc, oneshot};

use crate::helpers::AwaitedHelper;
use crate::peers::{FirstRange, Found, Peers, Search};
use crate::rate_limited::AllowedRange;
use crate::request::{PeerSource, RequestError};
use crate::search::Answer;
use crate::source::{Pieces, Proof, SourceError, SourceFuture, WantedContent};
use crate::turns::Turns;
use crate::{FetchBasis, SourceGround, SourceReply, TrafficLink, TransferTrail};

/// The interval between scheduler ticks.
const TICK: Duration = Duration::from_millis(100);

/// Pieces that wait between the links and the scheduler.
const EVENTS: usize = 8;

/// The time after which further holders are asked, the time until that is repeated, and their number.
const RECRUIT_AFTER: Duration = Duration::from_millis(300);
const RECRUIT_AGAIN: Duration = Duration::from_secs(30);
const RECRUITS: usize = 6;

/// The time without data after which a source that is waiting for the blob itself is given up.
const STARVED: Duration = Duration::from_secs(20);

/// The number of times that a range may overrun the time for a piece while its link is busy with earlier ones.
const QUEUED_TIMEOUTS: u32 = 10;

enum Event {
    Answered(BlobOffer),
    Piece(Piece, Vec<TreeNode>),
    Ended(Result<Outcome, RequestError>),
}

/// The end of a request that was answered properly.
enum Outcome {
    Served,
    Busy(BlobOffer, Referral),
    Lacks,
}

/// A request in flight. Dropping it ends its task.
struct Running {
    source: Arc<PeerSource>,
    allowed: Option<AllowedRange>,
    offer: Option<BlobOffer>,
    is_poll: bool,
    has_data: bool,
    _turn: Option<Arc<WorkSlot>>,
    _cancel: oneshot::Sender<()>,
}

impl Drop for Running {
    /// Forfeits the budget of a range that was answered but failed, because its bytes may have crossed the link.
    fn drop(&mut self) {
        self.allowed.iter_mut().filter(|_| self.offer.is_some()).for_each(AllowedRange::forfeit);
    }
}

type Channel<T> = (mpsc::Sender<T>, mpsc::Receiver<T>);
type Allowance = Pin<Box<dyn Future<Output = Result<AllowedRange, SourceError>> + Send>>;

/// The transfer of one blob from one or more sites.
pub(super) struct Stripes {
    peers: Peers,
    wanted: WantedContent,
    trail: TransferTrail,
    /// The part that all requests share.
    request: PeerBlobRequest,
    /// The root of all pieces; `None` for an upstream's blob, whose source may not know it yet.
    root: Option<ContentRoot>,
    scheduler: RangeScheduler,
    sources: BTreeMap<NodeKey, Arc<PeerSource>>,
    running: BTreeMap<u64, Running>,
    /// Pieces that have arrived, by their offsets, with their proofs.
    ready: BTreeMap<u64, (Bytes, Vec<TreeNode>)>,
    /// The offset of the next piece to return, and the end.
    at: u64,
    end: u64,
    /// The proof of the last piece returned.
    path: Vec<TreeNode>,
    events: Channel<(u64, Event)>,
    recruits: Channel<Answer>,
    /// Sites that may have the blob too, and the time at which they are asked.
    others: (Vec<NodeKey>, Duration),
    /// The pending wait for the rate limit, and its refusal.
    allowance: Option<Allowance>,
    paused: Option<SourceError>,
    last_error: Option<SourceError>,
    tick: Sleep,
    /// The turns at the first source, and whether a pull needs them: a part, a small blob and a LAN do not.
    turns: Turns,
    takes_turns: bool,
    is_queued: bool,
    helper: Option<AwaitedHelper>,
}

impl Stripes {
    /// A transfer up to `end`. `allowed` pays for the first range.
    pub(super) fn new(peers: &Peers, search: Search<'_>, end: u64, found: Found, allowed: AllowedRange) -> Self {
        let (Found { source, offer, first, mut others, turns, helper }, now) = (found, peers.now());
        let (Search { wanted, request, trail, project }, fetch) = (search, &peers.fetch);
        let root = offer.root.filter(|_| !matches!(wanted.basis, FetchBasis::Upstream(_)));
        // Further sources must not be more expensive than the first.
        let link = fetch.link_to(&source.site);
        others.retain(|site| fetch.link_to(site) <= link && !fetch.is_metered(site) && peers.may_ask(site, wanted));
        others.truncate(if peers.throttle.is_rate_limited() || fetch.is_metered_here() { 0 } else { RECRUITS });
        let at = request.offset.min(end);
        let takes_turns = turns.is_some() || !request.terms.is_part && !wanted.is_small() && link != TrafficLink::Lan;
        let mut stripes = Self {
            peers: peers.clone(),
            wanted: wanted.clone(),
            trail: trail.handle(),
            request: PeerBlobRequest { size: Some(offer.size), root, ..request },
            root,
            scheduler: RangeScheduler::new(at..end, now),
            sources: BTreeMap::from([(source.site, Arc::clone(&source))]),
            running: BTreeMap::new(),
            ready: BTreeMap::new(),
            at,
            end,
            path: Vec::new(),
            events: mpsc::channel(EVENTS),
            recruits: mpsc::channel(RECRUITS),
            others: (others, now + RECRUIT_AFTER),
            allowance: None,
            paused: None,
            last_error: None,
            tick: fetch.0.parts.clock.sleep(TICK),
            turns: turns.unwrap_or_else(|| fetch.0.queues.join(source.site, project)),
            takes_turns,
            is_queued: false,
            helper,
        };
        stripes.scheduler.add_source(source.site, now);
        if let Some(FirstRange { asked, answer }) = first.filter(|_| at < end) {
            let request = stripes.scheduler.assign(source.site, allowed.length, asked);
            match answer {
                Ok(stream) => stripes.launch(&request, Some(allowed), Some(stream)),
                Err(referral) => {
                    stripes.scheduler.ended(request.id, RangeEnd::Referred(referral, offer.available), now)
                }
            }
        }
        stripes
    }

    /// The source for a request. A site that is not known was named by a busy one, and is checked like any input.
    fn source(&mut self, site: NodeKey) -> Option<Arc<PeerSource>> {
        if !self.sources.contains_key(&site)
            && self.peers.may_ask(&site, &self.wanted)
            && !self.peers.fetch.is_metered(&site)
        {
            self.sources.retain(|site, _| self.scheduler.has_source(site));
            let source = self.peers.source(site, Supply::Arriving);
            self.trail.explain(&source.name, SourceGround::Referred);
            self.sources.insert(site, source);
        }
        self.sources.get(&site).cloned()
    }

    /// Starts the task of a request. `stream` is its answer, if the search has made it.
    fn launch(
        &mut self,
        range: &RangeRequest,
        mut allowed: Option<AllowedRange>,
        stream: Option<(Link, Box<PeerBlobStream>)>,
    ) {
        let (id, length) = (range.id, range.range.end - range.range.start);
        let Some(source) = self.source(range.source) else {
            return self.scheduler.ended(id, RangeEnd::Failed, self.peers.now());
        };
        allowed.iter_mut().for_each(|allowed| allowed.shorten(length));
        let mut terms = self.peers.terms(range.state, self.request.terms.is_part);
        // A LAN has capacity for all, and a part is needed at once.
        terms.state.insists |= terms.is_part || self.peers.fetch.link_to(&source.site) == TrafficLink::Lan;
        let offset = range.range.start - range.range.start % GROUP as u64;
        let request = PeerBlobRequest { offset, length, terms, ..self.request.clone() };
        let ((_cancel, cancelled), events) = (oneshot::channel(), self.events.0.clone());
        self.running.insert(
            id,
            Running {
                source: Arc::clone(&source),
                allowed,
                offer: None,
                is_poll: length == 0,
                has_data: false,
                _turn: self.turns.slot().filter(|_| length > 0),
                _cancel,
            },
        );
        self.peers.fetch.0.parts.scope.spawn("range of a blob", async move {
            tokio::select! {
                outcome = Box::pin(receive(&source, &request, stream, (id, &events))) => drop(events.send((id, Event::Ended(outcome))).await),
                _ = cancelled => {}
            }
        });
    }

    /// Sends the requests that are due.
    fn schedule(&mut self) {
        let now = self.peers.now();
        if self.is_queued {
            self.scheduler.queued(now);
        }
        self.is_queued = self.takes_turns && self.peers.throttle.pace().is_none() && !self.turns.is_due(now);
        for request in self.scheduler.tick(now) {
            // A probe would pass a rate limit or a budget by.
            let has_budget = || self.peers.throttle.pace().is_some_and(|pace| pace.has_budget());
            if request.range.is_empty() || !self.peers.throttle.is_rate_limited() && !has_budget() {
                self.launch(&request, None, None);
            } else {
                self.scheduler.ended(request.id, RangeEnd::Served, now);
            }
        }
        for id in self.scheduler.take_cancelled() {
            self.running.remove(&id);
        }
        if self.peers.throttle.pace().is_none() {
            (self.allowance, self.paused) = (None, None);
            while !self.is_queued
                && let Some(request) = self.scheduler.request(u64::MAX, now)
            {
                self.launch(&request, None, None);
            }
        } else if let (None, None, Some(range)) = (&self.allowance, &self.paused, self.scheduler.wanted(now)) {
            let (peers, size) = (self.peers.clone(), self.request.size);
            self.allowance = Some(Box::pin(async move { peers.throttle.allow(&peers.fetch, range, size).await }));
        }
        if now >= self.others.1 && self.scheduler.wants_sources() {
            self.others.1 = now + RECRUIT_AGAIN;
            let poll = PeerBlobRequest { length: 0, ..self.request.clone() };
            for site in self.others.0.iter().filter(|site| !self.scheduler.has_source(site)) {
                self.peers.ask_one(*site, None, poll.clone(), self.recruits.0.clone());
            }
        }
    }

    fn take(&mut self, id: u64, event: Event) {
        let (Some(running), now) = (self.running.get_mut(&id), self.peers.now()) else { return };
        let source = Arc::clone(&running.source);
        match event {
            Event::Answered(offer) => {
                running.offer = Some(offer);
                self.scheduler.answered(id, offer.available, now);
            }
            Event::Piece(Piece { at, bytes }, path) if self.scheduler.received(id, bytes.len() as u64, now) => {
                let (len, offer) = (bytes.len() as u64, running.offer);
                running.has_data = true;
                self.turns.advance(now);
                running.allowed.iter_mut().for_each(|it| it.spend(&self.request.digest, self.scheduler.prefix(), len));
                // A site that is still receiving holds the last group back until it has checked the digest.
                let vouches = offer.is_some_and(|offer| offer.is_stored() || at + len == offer.size);
                self.peers.history().received(source.site, self.root, vouches, len);
                let link = source.link().map_or(TrafficLink::Remote, |link| self.peers.fetch.traffic_link(&link));
                self.trail.received_from(&source.name, link, self.peers.throttle.class(), len);
                self.ready.insert(at, (bytes, path));
            }
            Event::Piece(..) => {}
            Event::Ended(outcome) => {
                let Some(mut running) = self.running.remove(&id) else { return };
                running.allowed.take_if(|_| outcome.is_ok());
                let end = self.evaluate(&running, outcome);
                self.scheduler.ended(id, end, now);
            }
        }
    }

    fn evaluate(&mut self, running: &Running, outcome: Result<Outcome, RequestError>) -> RangeEnd {
        let (PeerSource { site, name, .. }, mut history) = (&*running.source, self.peers.history());
        // A source that delivers other blobs has this one in its own queue.
        let is_starved = !running.has_data
            && (!running.is_poll || running.offer.is_some_and(|offer| offer.available <= self.scheduler.prefix()))
            && self.scheduler.stalled_for(self.peers.now()).min(self.turns.stalled_for(self.peers.now())) > STARVED;
        let error = match outcome {
            Ok(Outcome::Served) if is_starved && running.offer.is_some_and(|offer| !offer.is_stored()) => {
                history.cut_off.insert(*site);
                SourceError::Unreachable(format!("{name} has received nothing for {} s", STARVED.as_secs()))
            }
            Ok(Outcome::Served) | Err(RequestError::Relinked) => return RangeEnd::Served,
            Ok(Outcome::Busy(offer, referral)) => {
                self.trail.replied(name, SourceReply::Busy);
                return RangeEnd::Referred(referral, offer.available);
            }
            Ok(Outcome::Lacks) => SourceError::Broken(format!("{name} does not offer it any more")),
            Err(error) => {
                history.has_another |= matches!(error, RequestError::Fault(_, true));
                history.cut_off.extend(matches!(error, RequestError::Unreachable(_)).then_some(*site));
                error.into()
            }
        };
        if matches!(running.source.supply, Supply::Fetch(_)) {
            self.helper = None;
            history.has_another |= history.failed_helpers.insert(*site);
        }
        history.has_another |= history.failed.insert(*site);
        self.trail.replied(name, SourceReply::failed(&error));
        self.last_error = Some(error);
        RangeEnd::Failed
    }

    async fn next_piece(&mut self) -> Result<Option<Bytes>, SourceError> {
        loop {
            if let Some((bytes, path)) = self.ready.remove(&self.at) {
                (self.at, self.path) = (self.at + bytes.len() as u64, path);
                return Ok(Some(bytes));
            } else if self.at >= self.end {
                return Ok(None);
            }
            self.schedule();
            if !self.scheduler.has_sources() {
                return Err(self.last_error.take().unwrap_or_else(|| SourceError::Broken("no source is left".into())));
            } else if !self.scheduler.awaits_data()
                && let Some(why) = self.paused.take()
            {
                // Ranges that the rate limit has allowed are not cut off.
                return Err(why);
            }
            let allowance = async { Some(self.allowance.as_mut()?.await) };
            tokio::select! {
                biased;
                why = self.peers.throttle.halted() => return Err(why),
                Some(allowed) = allowance => {
                    self.allowance = None;
                    match allowed {
                        Ok(allowed) => if let Some(request) = self.scheduler.request(allowed.length, self.peers.now()) {
                            self.launch(&request, Some(allowed), None);
                        },
                        Err(why) => self.paused = Some(why),
                    }
                }
                Some((site, Ok(found))) = self.recruits.1.recv() => if found.offer.root == self.root && !found.source.is_relayed() {
                    self.sources.insert(site, found.source);
                    self.scheduler.add_source(site, self.peers.now());
                },
                Some((id, event)) = self.events.1.recv() => self.take(id, event),
                () = self.turns.wait(), if self.is_queued => {}
                () = &mut self.tick => self.tick = self.peers.fetch.0.parts.clock.sleep(TICK),
            }
        }
    }
}

impl Pieces for Stripes {
    fn next(&mut self) -> SourceFuture<'_, Option<Bytes>> {
        Box::pin(self.next_piece())
    }

    fn proof(&self) -> Option<Proof> {
        self.peers.history().proof(self.root, &self.path)
    }
}

/// Makes one request, and passes its pieces on.
async fn receive(
    source: &PeerSource,
    request: &PeerBlobRequest,
    stream: Option<(Link, Box<PeerBlobStream>)>,
    (id, events): (u64, &mpsc::Sender<(u64, Event)>),
) -> Result<Outcome, RequestError> {
    let (link, mut stream) = match stream {
        Some(stream) => stream,
        // A circuit may lead through the very source that is busy.
        None if source.supply == Supply::Arriving && source.connect().await.map(|_| source.is_relayed())? => {
            return Ok(Outcome::Lacks);
        }
        None => match source.ask(request).await? {
            (link, PeerBlobAnswer::Here(stream)) => (link, stream),
            (_, PeerBlobAnswer::Busy(offer, referral)) => return Ok(Outcome::Busy(offer, referral)),
            _ => return Ok(Outcome::Lacks),
        },
    };
    let pieces = async {
        let (mut event, mut timeouts) = (Event::Answered(stream.offer()), 0);
        while events.send((id, event)).await.is_ok() {
            event = loop {
                let before = (timeouts > 0).then(|| link.received());
                match stream.next().await {
                    Ok(Some(piece)) => break Event::Piece(piece, stream.path().to_vec()),
                    Ok(None) => return Ok(Outcome::Served),
                    Err(PeerBlobError::Slow)
                        if timeouts < QUEUED_TIMEOUTS
                            && before.is_none_or(|it| link.received() > it + GROUP as u64) =>
                    {
                        timeouts += 1;
                    }
                    Err(fault) => return Err(fault),
                }
            };
        }
        Ok(Outcome::Served)
    };
    source.watch(&link, request, pieces).await
}
