//! The reader and writer tasks of one control link. They only move data; the actor decides.
//!
//! The actor owns each [`Conn`]. Dropping it ends its writers, and the link closes with its last reference. Readers
//! wait while the actor is behind, so flow control slows down a peer that sends too much.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::broadcast::{EncodedRecord, MAX_REPORTED, RecordArrival};
use protocol::cut::CUT_TIME;
use protocol::io::Clock;
use protocol::reconcile::{ExchangeInitiator, Item};
use protocol::record::{ScopeId, UnverifiedRecord};
use protocol::site::{ReconcileFrame, ReconcileId};
use tokio::sync::{Semaphore, mpsc, watch};

use super::cuts::{Receipts, tell_trust_root};
use super::decline::Declines;
use super::nat::{Nat, NatRequest, NatServer};
use super::reach::{ASK_TIME, Introductions, QUIC_AFTER, Question};
use super::record_ingest::Job;
use super::{Event, Stream, Which, decline, record_ingest, wire};
use crate::exchange::{BlobServer, LinkBlobServer, is_about_blobs};
use crate::guard::{Guard, Guards};
use crate::link::{CloseCode, Exchange, Link, LinkTransport, Recv, Send};
use crate::ports::{PeerTerms, RecordStore, Services};
use crate::tasks::Tasks;

/// The maximum number of frames queued for a stream.
const QUEUE: usize = 256;

/// The maximum number of reconciliation parts queued for a stream.
const MEET_QUEUE: usize = 1024;

/// The maximum number of concurrent exchanges that the node serves for a peer.
const MAX_SERVED: usize = 8;

/// The same limit for a blob link, and for a control link, which replaces it when the peer can't dial this site.
const MAX_SERVICES: usize = 64;

/// The timeout for serving one exchange.
pub(super) const SERVE_TIME: Duration = Duration::from_secs(300);

/// Records loaded at once for a reconciliation.
const LOADED: usize = 64;

/// A connection ID, never reused.
pub(super) type ConnId = u64;

/// A control link in use.
#[derive(Debug)]
pub(super) struct Conn {
    pub(super) id: ConnId,
    pub(super) link: Link,
    /// The start time, by the monotonic clock.
    pub(super) since: Duration,
    pub(super) talk: mpsc::Sender<Bytes>,
    pub(super) cast: mpsc::Sender<Bytes>,
    pub(super) urgent: mpsc::Sender<Bytes>,
    /// The time until which reading the peer's ordinary records is paused.
    pub(super) pause: watch::Sender<Duration>,
    /// The rate limits for the peer's introductions.
    pub(super) introductions: Introductions,
    /// For a non-QUIC link: the time of the next QUIC attempt, and the delay after it.
    pub(super) quic: (Duration, Duration),
    pub(super) declines: Declines,
    /// The peer's slots in the ingest queue, for broadcast and for reconciliation.
    pub(super) pushed: Arc<Semaphore>,
    reconciled: Arc<Semaphore>,
}

/// An outgoing item on a reconciliation stream.
#[derive(Debug)]
pub(super) enum Out {
    Frame(ReconcileFrame),
    /// Records; the actor is notified once they are sent.
    Records(u8, ScopeId, Vec<Item>),
}

/// The dependencies of connection tasks.
#[derive(Clone)]
pub(super) struct Carrier {
    pub(super) store: Arc<dyn RecordStore>,
    pub(super) services: Arc<dyn Services>,
    pub(super) giver: Arc<BlobServer>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) guards: Guards,
    pub(super) tasks: Tasks,
    pub(super) events: mpsc::Sender<Event>,
    pub(super) ingest: mpsc::Sender<Job>,
    pub(super) nat: Arc<Nat>,
}

impl Carrier {
    /// Starts the tasks of a control link.
    pub(super) fn start(&self, id: ConnId, link: Link, since: Duration) -> Conn {
        let (talk, for_talk) = mpsc::channel(QUEUE);
        let (cast, for_cast) = mpsc::channel(QUEUE);
        let (urgent, for_urgent) = mpsc::channel(QUEUE);
        let pause = watch::Sender::new(Duration::ZERO);
        for (name, head, queue) in [
            ("talk to a peer", wire::TALK, for_talk),
            ("records to a peer", wire::CAST, for_cast),
            ("urgent records to a peer", wire::URGENT, for_urgent),
        ] {
            self.tasks.spawn(name, write(link.clone(), head, queue));
        }
        let [pushed, reconciled] =
            [record_ingest::PUSHED, record_ingest::RECONCILED].map(|places| Arc::new(Semaphore::new(places)));
        let accept = self.clone().accept(id, link.clone(), pause.subscribe(), Arc::clone(&reconciled));
        self.tasks.spawn("streams of a peer", accept);
        let introductions = Introductions::new(since);
        let quic = (since + QUIC_AFTER, 2 * QUIC_AFTER);
        Conn {
            id,
            link,
            since,
            talk,
            cast,
            urgent,
            pause,
            introductions,
            quic,
            declines: Declines::default(),
            pushed,
            reconciled,
        }
    }

    /// Serves a link that is only for the node's services: a blob link or a renewal link.
    pub(super) fn serve_only(&self, link: Link, terms: PeerTerms) {
        let carrier = self.clone();
        self.tasks.spawn("services to a peer", async move {
            let served = Arc::new(Semaphore::new(MAX_SERVED.max(link_streams(&link))));
            let blobs = LinkBlobServer::new(link.clone(), Arc::clone(&carrier.giver));
            while let Ok(exchange) = link.accept().await {
                if terms == PeerTerms::Full && is_about_blobs(&exchange.head) {
                    blobs.answer(exchange);
                } else {
                    carrier.serve(&link, terms, exchange, &served).await;
                }
            }
        });
    }

    async fn serve(&self, link: &Link, terms: PeerTerms, exchange: Exchange, served: &Arc<Semaphore>) {
        // Exchanges over the limit wait, and so do all later ones from this peer.
        let place = tokio::select! {
            place = Arc::clone(served).acquire_owned() => place,
            _ = link.closed() => return,
        };
        let Ok(place) = place else { return };
        let (services, clock, peer) = (Arc::clone(&self.services), Arc::clone(&self.clock), link.peer());
        let mut span = link.span(&exchange.trace, spans::SpanKind::Server, &exchange.head);
        let events = self.events.clone();
        self.tasks.spawn("service to a peer", async move {
            let service = if terms == PeerTerms::Full && exchange.head == wire::TRUST {
                tell_trust_root(events, exchange)
            } else {
                services.serve(peer, terms, exchange)
            };
            if let Some(Err(error)) = clock.within(SERVE_TIME, span.context().around(service)).await {
                span.fail("stream", error.kind());
                tracing::debug!(?peer, %error, "a service to a peer ended early");
            }
            drop(place);
        });
    }

    /// Accepts the peer's exchanges until the link ends.
    async fn accept(self, id: ConnId, link: Link, pause: watch::Receiver<Duration>, places: Arc<Semaphore>) {
        let peer = link.peer();
        let served = Arc::new(Semaphore::new(MAX_SERVED));
        let services = Arc::new(Semaphore::new(MAX_SERVICES));
        let blobs = LinkBlobServer::new(link.clone(), Arc::clone(&self.giver));
        let mut nat = NatServer::new(Arc::clone(&self.nat), link.clone());
        let (mut said, mut meetings) = ([false; 3], 0);
        while let Ok(exchange) = link.accept().await {
            let head = exchange.head.clone();
            let stream = [(wire::TALK, Stream::Talk), (wire::CAST, Stream::Cast), (wire::URGENT, Stream::Urgent)];
            if let Some((_, stream)) = stream.into_iter().find(|(known, _)| head == *known) {
                let place = &mut said[stream as usize];
                if std::mem::replace(place, true) {
                    // A peer needs only one stream of each kind.
                    link.close(CloseCode::TOO_MANY);
                    break;
                }
                let pause = (stream == Stream::Cast).then(|| pause.clone());
                self.tasks.spawn("words of a peer", self.clone().read(id, link.clone(), exchange, stream, pause));
            } else if head == wire::DECLINE {
                self.tasks.spawn("records a peer declines", decline::read(id, peer, exchange, self.events.clone()));
            } else if head == wire::MEET {
                let (out, queue) = mpsc::channel(MEET_QUEUE);
                meetings += 1;
                let initiator = ExchangeInitiator::There;
                let which = Which { conn: id, id: ReconcileId { peer, initiator, number: meetings } };
                if self.events.send(Event::MeetAsked(which, out)).await.is_err() {
                    break;
                }
                let Exchange { send, recv, .. } = exchange;
                self.carry_meeting(which, (send, recv), queue, Arc::clone(&places));
            } else if let Some(question) = Question::of(&head) {
                let place = tokio::select! {
                    place = Arc::clone(&served).acquire_owned() => place,
                    _ = link.closed() => break,
                };
                let carrier = self.clone();
                let seen = link.remote().filter(|_| link.path() != LinkTransport::Tcp);
                self.tasks.spawn("question about the way", async move {
                    carrier.clock.within(ASK_TIME, carrier.answer(question, peer, seen, exchange)).await;
                    drop(place);
                });
            } else if let Some(request) = NatRequest::of(&head) {
                nat.answer(request, exchange);
            } else if is_about_blobs(&head) {
                // A peer that cannot be dialled uses its own link for requests in both directions.
                blobs.answer(exchange);
            } else {
                self.serve(&link, PeerTerms::Full, exchange, &services).await;
            }
        }
        drop(self.events.send(Event::Closed(id, peer)).await);
    }

    async fn read(
        self,
        id: ConnId,
        link: Link,
        exchange: Exchange,
        stream: Stream,
        mut pause: Option<watch::Receiver<Duration>>,
    ) {
        let Exchange { mut recv, send: _keep, .. } = exchange;
        let peer = link.peer();
        let most = if stream == Stream::Talk { wire::MAX_TALK } else { wire::MAX_CAST };
        loop {
            if let Some(pause) = &mut pause {
                let until = *pause.borrow_and_update();
                let wait = until.saturating_sub(self.clock.monotonic());
                if !wait.is_zero() {
                    self.clock.sleep(wait).await;
                    continue;
                }
            }
            match recv.next_within(most).await {
                Ok(Some(frame)) => {
                    if self.events.send(Event::Heard(id, peer, stream, frame)).await.is_err() {
                        return;
                    }
                }
                Ok(None) => return,
                Err(broken) => return link.close_after(broken).await,
            }
        }
    }

    /// Begins a reconciliation.
    pub(super) fn meet(&self, conn: &Conn, which: Which) -> mpsc::Sender<Out> {
        let (out, queue) = mpsc::channel(MEET_QUEUE);
        let (carrier, link, places) = (self.clone(), conn.link.clone(), Arc::clone(&conn.reconciled));
        self.tasks.spawn("reconciliation with a peer", async move {
            match link.open(wire::MEET).await {
                Ok(streams) => carrier.carry_meeting(which, streams, queue, places),
                Err(_) => drop(carrier.events.send(Event::MeetGone(which)).await),
            }
        });
        out
    }

    fn carry_meeting(
        &self,
        which: Which,
        (send, recv): (Send, Recv),
        queue: mpsc::Receiver<Out>,
        places: Arc<Semaphore>,
    ) {
        self.tasks.spawn("answers of a reconciliation", self.clone().write_meeting(which, send, queue));
        self.tasks.spawn("words of a reconciliation", self.clone().read_meeting(which, recv, places));
    }

    async fn read_meeting(self, which: Which, mut recv: Recv, places: Arc<Semaphore>) {
        let (conn, peer) = (which.conn, which.id.peer);
        let (mut count, mut receipts) = (0, Receipts::default());
        loop {
            let event = match recv.next_within(wire::MAX_PART).await {
                Ok(Some(frame)) => match ReconcileFrame::decode(&frame) {
                    Some(ReconcileFrame::Records(bytes)) => {
                        let Some(mut parcels) = parcels(&bytes) else {
                            let wrong = "unreadable records during reconciliation";
                            drop(self.events.send(Event::Wrong(conn, peer, wrong)).await);
                            return;
                        };
                        let has_cuts = parcels.iter().any(|(parcel, _)| parcel.is_cut());
                        if has_cuts && !receipts.allow_cuts(which, &parcels, &self.events).await {
                            parcels.retain(|(parcel, _)| !parcel.is_cut());
                        }
                        let receipt = receipts.request(&parcels).await;
                        count += parcels.len();
                        let came = if count > MAX_REPORTED {
                            RecordArrival::Bulk(peer)
                        } else {
                            RecordArrival::Reconciled(peer)
                        };
                        let Ok(_slot) = Arc::clone(&places).acquire_owned().await else { return };
                        // Report them first, or the store's notification could be mistaken for a local write.
                        let ids = parcels.iter().map(|(parcel, _)| parcel.id()).collect();
                        let job = Job { from: peer, came, may_defer: false, parcels, receipt, _slot };
                        if self.events.send(Event::MeetRecords(which, ids)).await.is_err()
                            || self.ingest.send(job).await.is_err()
                        {
                            return;
                        }
                        // This site may send next, and must know by then which records are dropped.
                        if has_cuts {
                            receipts.collect(0).await;
                        }
                        continue;
                    }
                    Some(part) => Event::MeetHeard(which, part),
                    None => Event::Wrong(conn, peer, "an unreadable reconciliation message"),
                },
                Ok(None) | Err(_) => break,
            };
            if self.events.send(event).await.is_err() {
                return;
            }
        }
        drop(self.events.send(Event::MeetGone(which)).await);
    }

    async fn write_meeting(self, which: Which, mut send: Send, mut queue: mpsc::Receiver<Out>) {
        // The scopes that lost records since the run began. Their successors may be missing, so no cuts are sent.
        let mut outdated = BTreeSet::new();
        while let Some(out) = queue.recv().await {
            match out {
                Out::Frame(part) => {
                    self.store.sync().await;
                    if send.send(part.encode().into()).await.is_err() {
                        return;
                    }
                }
                Out::Records(lane, scope, mut items) => {
                    items.retain(|(time, _)| *time != CUT_TIME || !outdated.contains(&scope));
                    for some in items.chunks(LOADED) {
                        // Rights may have ended since the run began.
                        if self.guards.has(Guard::Rights) && !self.store.roster().may_hold(&which.id.peer, &scope) {
                            break;
                        }
                        let ids: Vec<_> = some.iter().map(|(_, id)| *id).collect();
                        let Ok(sheets) = self.store.sheets(ids.clone()).await else { return };
                        if sheets.len() < ids.len() {
                            outdated.insert(scope);
                            drop(self.events.send(Event::Stale(ids)).await);
                        }
                        for part in wire::records(sheets) {
                            if send.send(part.encode().into()).await.is_err() {
                                return;
                            }
                        }
                    }
                    if self.events.send(Event::LaneSent(which, lane)).await.is_err() {
                        return;
                    }
                }
            }
        }
        // Everything was sent; it does not matter whether the peer receives the end of the stream.
        let _ = send.finish().await;
    }

    /// Loads and sends those broadcast records that the peer may hold.
    pub(super) fn push(&self, conn: &Conn, records: Vec<protocol::record::RecordId>, urgent: bool) {
        let (carrier, peer) = (self.clone(), conn.link.peer());
        let queue = if urgent { conn.urgent.clone() } else { conn.cast.clone() };
        self.tasks.spawn("records put together", async move {
            let Ok(sheets) = carrier.store.sheets(records).await else { return };
            let roster = carrier.store.roster();
            let may = |sheet: &EncodedRecord| {
                !carrier.guards.has(Guard::Rights)
                    || scope_of(sheet).is_some_and(|scope| roster.may_hold(&peer, &scope))
            };
            let sheets: Vec<EncodedRecord> = sheets.into_iter().filter(may).collect();
            for sheets in grouped(sheets) {
                let bytes = protocol::broadcast::BroadcastMessage::Push { urgent, sheets }.encode();
                if queue.send(bytes.into()).await.is_err() {
                    return;
                }
            }
        });
    }
}

fn link_streams(link: &Link) -> usize {
    if link.lane() == crate::link::Lane::Blob { MAX_SERVICES } else { 1 }
}

fn scope_of(sheet: &EncodedRecord) -> Option<ScopeId> {
    UnverifiedRecord::parse(sheet.record.clone()).ok().map(|parcel| parcel.scope())
}

/// Groups records into messages within the size limit.
fn grouped(sheets: Vec<EncodedRecord>) -> Vec<Vec<EncodedRecord>> {
    let (mut groups, mut size) = (Vec::<Vec<EncodedRecord>>::new(), 0);
    for sheet in sheets {
        let bytes = sheet.record.len() + sheet.value.as_ref().map_or(0, Vec::len) + 16;
        match groups.last_mut() {
            Some(group) if size + bytes <= protocol::broadcast::BATCH && group.len() < protocol::broadcast::MAX_IDS => {
                group.push(sheet);
                size += bytes;
            }
            Some(_) | None => {
                groups.push(vec![sheet]);
                size = bytes;
            }
        }
    }
    groups
}

fn parcels(bytes: &[u8]) -> Option<Vec<(UnverifiedRecord, Option<Vec<u8>>)>> {
    let sheets = wire::read_records(bytes)?;
    sheets.into_iter().map(|sheet| Some((UnverifiedRecord::parse(sheet.record).ok()?, sheet.value))).collect()
}

/// Writes queued frames to a stream that is opened for the first one.
async fn write(link: Link, head: &'static [u8], mut queue: mpsc::Receiver<Bytes>) {
    let Some(first) = queue.recv().await else { return };
    let opened = tokio::select! {
        opened = link.open(head) => opened,
        _ = link.closed() => return,
    };
    let Ok((mut send, _keep)) = opened else { return };
    let mut next = Some(first);
    while let Some(frame) = next {
        if let Err(broken) = send.send(frame).await {
            // A broken stream makes the link useless to both sides.
            return link.close_after(broken).await;
        }
        next = queue.recv().await;
    }
    let _ = send.finish().await;
}
