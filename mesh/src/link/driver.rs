//! The task between a transport and a link: accepts streams within the rate and concurrency limits.
//!
//! [`Terms`] is shared by the link, its streams and its tasks; it holds the signal that ends them all.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use protocol::io::Clock;
use tokio::sync::{mpsc, watch};

use super::meter::Meter;
use super::{Exchange, HEAD_TIME, Lane, LinkEnd, LinkLimits, MAX_HEAD, Recv, Send, memory, quic, stream, tcp};
use crate::guard::{Guard, Guards};
use crate::rate_limit::Bucket;
use crate::tasks::Tasks;

/// The limits and state shared by a link and all its streams.
#[derive(Clone)]
pub(super) struct Terms {
    pub(super) lane: Lane,
    pub(super) limits: LinkLimits,
    pub(super) guards: Guards,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) tasks: Tasks,
    pub(super) meter: Arc<Meter>,
    /// The longest keep-alive interval that this site's NAT allows.
    pub(super) nat_ceiling: Arc<OnceLock<Duration>>,
    end: watch::Sender<Option<LinkEnd>>,
    admitted: watch::Sender<bool>,
    frames: Arc<Mutex<Bucket>>,
}

/// The inputs for creating a link, besides the connection.
#[derive(Clone)]
pub(crate) struct LinkContext {
    pub(crate) limits: LinkLimits,
    pub(crate) guards: Guards,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tasks: Tasks,
}

impl Terms {
    pub(super) fn new(lane: Lane, setting: &LinkContext) -> Self {
        let LinkContext { limits, guards, clock, tasks } = setting.clone();
        let frames = Arc::new(Mutex::new(Bucket::new(limits.frame_pace, clock.monotonic())));
        let (end, admitted) = (watch::Sender::new(None), watch::Sender::new(false));
        let meter = Arc::new(Meter::new(clock.monotonic()));
        Self { lane, limits, guards, clock, tasks, meter, nat_ceiling: Arc::default(), end, admitted, frames }
    }

    /// Records how the link ended; the first call wins. Returns whether this was the first.
    pub(super) fn note(&self, end: LinkEnd) -> bool {
        note(&self.end, end)
    }

    /// The longest keep-alive interval, given that of the transport.
    pub(super) fn ceiling(&self, usual: Duration) -> Duration {
        self.nat_ceiling.get().map_or(usual, |ceiling| usual.min(*ceiling))
    }

    /// The signal that ends the link.
    pub(super) fn word(&self) -> watch::Sender<Option<LinkEnd>> {
        self.end.clone()
    }

    pub(super) fn end(&self) -> Option<LinkEnd> {
        *self.end.borrow()
    }

    /// Resolves once the link has ended.
    pub(super) fn ended(&self) -> impl Future<Output = LinkEnd> + std::marker::Send + use<> {
        let mut end = self.end.subscribe();
        async move {
            match end.wait_for(Option::is_some).await {
                Ok(end) => (*end).unwrap_or(LinkEnd::Lost),
                Err(_) => LinkEnd::Lost,
            }
        }
    }

    /// Marks the peer as admitted. Returns whether it was not admitted before.
    pub(super) fn admit(&self) -> bool {
        !self.admitted.send_replace(true)
    }

    /// Whether the peer is admitted.
    pub(super) fn is_admitted(&self) -> bool {
        *self.admitted.borrow()
    }

    /// Returns the delay until the next frame may be read.
    pub(super) fn frame_wait(&self) -> Option<Duration> {
        if !self.guards.has(Guard::FramePace) {
            return None;
        }
        self.frames.lock().unwrap_or_else(PoisonError::into_inner).take(self.clock.monotonic()).err()
    }

    /// Accepts the peer's streams until the link ends. Before admission it accepts only one, or none if this side
    /// dialled.
    pub(super) async fn drive(self, dialled: bool, mut source: Source, arrived: mpsc::Sender<Exchange>) {
        let mut admitted = self.admitted.subscribe();
        let mut before = if dialled { 0 } else { LinkLimits::STRANGER_STREAMS };
        let mut pace = Bucket::new(self.limits.stream_pace, self.clock.monotonic());
        let taking = async {
            loop {
                if before == 0 && self.guards.has(Guard::Quiet) {
                    if admitted.wait_for(|admitted| *admitted).await.is_err() {
                        return;
                    }
                } else {
                    before = before.saturating_sub(1);
                }
                while self.guards.has(Guard::StreamPace)
                    && let Err(wait) = pace.take(self.clock.monotonic())
                {
                    self.clock.sleep(wait).await;
                }
                let Some((send, recv)) = source.next().await else { return };
                self.ingest(send, recv, &arrived);
            }
        };
        tokio::select! {
            _ = self.ended() => {}
            () = taking => {}
        }
    }

    /// Reads the head of an inbound stream and queues the stream for the link's `accept`. Never blocks: a stream over
    /// the limit, or whose head times out, is dropped.
    fn ingest(&self, send: stream::ToPeer, recv: stream::FromPeer, arrived: &mpsc::Sender<Exchange>) {
        let (send, mut recv) = (Send::new(send, self.clone()), Recv::new(recv, self.clone()));
        let (clock, arrived) = (Arc::clone(&self.clock), arrived.clone());
        self.tasks.spawn("head of a stream", async move {
            let late = clock.sleep(HEAD_TIME);
            let head = tokio::select! {
                head = recv.next_within(MAX_HEAD) => head,
                () = late => return,
            };
            if let Ok(Some(frame)) = head {
                let (trace, head) = super::trace::split(frame);
                let _ = arrived.try_send(Exchange { head, send, recv, trace });
            }
        });
    }
}

/// Records how a link ended; the first call wins. Returns whether this was the first.
pub(super) fn note(to: &watch::Sender<Option<LinkEnd>>, end: LinkEnd) -> bool {
    to.send_if_modified(|noted| {
        let first = noted.is_none();
        noted.get_or_insert(end);
        first
    })
}

/// The source of a peer's streams.
pub(super) enum Source {
    Quic(quic::Carrier),
    Tcp(tcp::Streams),
    Memory(mpsc::Receiver<memory::Raw>),
}

impl Source {
    async fn next(&mut self) -> Option<(stream::ToPeer, stream::FromPeer)> {
        match self {
            Self::Quic(carrier) => quic::next(carrier).await,
            Self::Tcp(streams) => streams.next().await,
            Self::Memory(queue) => queue.recv().await.map(memory::streams),
        }
    }
}
