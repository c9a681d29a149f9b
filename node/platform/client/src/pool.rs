//! The connection pool of one upstream: the limit on connections in use, idle connections, and single requests. Owns
//! the idle connections; nothing is persisted.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use base::workers::slots::WorkSlot;
use bytes::{Bytes, BytesMut};
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, HOST, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, response};
use hyper::body::{Body as _, Incoming};
use protocol::io::Clock;
use spans::Span;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::config::{Limits, UpstreamTimeouts};
use crate::connection::Connection;
use crate::dial::{Dial, hostile, unreachable};
use crate::error::{Stage, UpstreamError, UpstreamViolation};
use crate::guard::{Guard, Guards};
use crate::outgoing::Outgoing;
use crate::target::{RemoteOrigin, RemoteUrl};
use crate::timeout::within;
use crate::trace;

/// Most idle connections, all origins together, and how long they are kept.
const MAX_IDLE: usize = 8;
const IDLE_TIME: Duration = Duration::from_secs(30);
/// The most bytes drained from an unwanted response, so that its connection can be reused.
const LEFTOVER: u64 = 16 * 1024;
/// The `User-Agent` sent to upstreams.
const AGENT: HeaderValue = HeaderValue::from_static(concat!("portolan/", env!("CARGO_PKG_VERSION")));

/// The size class of a response. Each class has its own connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Size {
    /// Manifests, tokens, lists.
    Small,
    /// Blobs.
    Large,
}

/// One request, without its host.
#[derive(Clone, Debug)]
pub(super) struct Question {
    pub(super) method: Method,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    pub(super) size: Size,
}

/// All connections of one upstream.
pub(super) struct Pool {
    dial: Dial,
    clock: Arc<dyn Clock>,
    patience: UpstreamTimeouts,
    guards: Guards,
    all: usize,
    small: Arc<Semaphore>,
    large: Arc<Semaphore>,
    idle: Mutex<BTreeMap<RemoteOrigin, Vec<Connection>>>,
    scope: TaskScope,
    pub(super) requests: AtomicU64,
    pub(super) bytes: AtomicU64,
    pub(super) waits: AtomicU64,
    /// In milliseconds.
    pub(super) waited: AtomicU64,
}

/// A response head, with its pending body.
pub(super) struct Answer {
    pub(super) head: response::Parts,
    pub(super) body: Body,
}

/// A streaming body, with its connection.
pub(super) struct Body {
    incoming: Incoming,
    connection: Option<Connection>,
    pub(super) origin: RemoteOrigin,
    pool: Arc<Pool>,
    _turn: OwnedSemaphorePermit,
    /// Its tenant's slot, held as long as the body.
    pub(super) tenant_turn: Option<WorkSlot>,
    pub(super) span: Span,
}

/// Splits the connection limit between small responses and blobs.
pub(super) fn split_connections(limits: &Limits) -> (usize, usize) {
    let all = limits.connections.clamp(2, 1024);
    let small = (all / 4).max(1);
    (small, all - small)
}

impl Pool {
    pub(super) fn new(
        dial: Dial,
        clock: Arc<dyn Clock>,
        (limits, patience): (&Limits, UpstreamTimeouts),
        guards: Guards,
        scope: TaskScope,
    ) -> Arc<Self> {
        let (small, large) = split_connections(limits);
        Arc::new(Self {
            dial,
            clock,
            patience,
            guards,
            all: small + large,
            small: Arc::new(Semaphore::new(small)),
            large: Arc::new(Semaphore::new(large)),
            idle: Mutex::default(),
            scope,
            requests: AtomicU64::default(),
            bytes: AtomicU64::default(),
            waits: AtomicU64::default(),
            waited: AtomicU64::default(),
        })
    }

    /// Sends a request, and returns the response head.
    pub(super) async fn ask(self: &Arc<Self>, to: &RemoteUrl, question: &Question) -> Result<Answer, UpstreamError> {
        let span = trace::start(to, &question.method);
        // Erased, or the compiler's proof that a caller is `Send` exceeds its recursion limit.
        let sending: Pin<Box<dyn Future<Output = _> + Send + '_>> = self.send(to, question, &span);
        let outcome = sending.await;
        trace::finish(span, outcome)
    }

    #[base::boxed]
    async fn send(self: &Arc<Self>, to: &RemoteUrl, question: &Question, span: &Span) -> Result<Answer, UpstreamError> {
        let turn = self.turn(to, question.size).await?;
        let mut request = request(to, question)?;
        span.context().add_to(request.headers_mut());
        let limit = match question.size {
            Size::Small => self.patience.answer,
            Size::Large => self.patience.answer.max(UpstreamTimeouts::FIRST),
        };
        while let Some(mut connection) = self.rested(&to.origin) {
            if !connection.is_fresh().await {
                continue;
            }
            // The server may just have closed it; then the request is repeated on another connection.
            if let Ok(answer) = self.answered(to, &mut connection, request.clone(), limit).await? {
                return self.begun(to, turn, connection, answer);
            }
        }
        let broken = |error| UpstreamError::Broken { host: to.origin.host().into(), source: Arc::new(error) };
        let mut connection = self.dial.open(&to.origin).await?;
        let answer = self.answered(to, &mut connection, request, limit).await?.map_err(broken)?;
        self.begun(to, turn, connection, answer)
    }

    /// Sends a request with a streamed body. It can't be repeated, so it gets a new connection. The caller sets the timeouts.
    pub(super) async fn send_streamed(
        self: &Arc<Self>,
        to: &RemoteUrl,
        question: &Question,
        body: Outgoing,
    ) -> Result<Answer, UpstreamError> {
        let turn = self.turn(to, question.size).await?;
        let request = request(to, question)?.map(|_| body);
        let broken = |error| UpstreamError::Broken { host: to.origin.host().into(), source: Arc::new(error) };
        let mut connection = self.dial.open(&to.origin).await?;
        self.requests.fetch_add(1, Ordering::Relaxed);
        let answer = connection.send(request).await.map_err(broken)?;
        self.begun(to, turn, connection, answer)
    }

    /// Waits for a connection. Few wait here, because tenants have already queued (`turns`).
    async fn turn(&self, to: &RemoteUrl, size: Size) -> Result<OwnedSemaphorePermit, UpstreamError> {
        let (turns, limit) = match size {
            Size::Small => (&self.small, self.patience.turn),
            Size::Large => (&self.large, self.patience.turn.max(UpstreamTimeouts::QUEUE)),
        };
        if let Ok(turn) = Arc::clone(turns).try_acquire_owned() {
            return Ok(turn);
        }
        let began = self.clock.monotonic();
        let turn = within(&*self.clock, &to.origin, Stage::Turn, limit, Arc::clone(turns).acquire_owned()).await;
        self.record_wait(self.clock.monotonic().saturating_sub(began));
        // The semaphore is never closed.
        turn?.map_err(|_| late(&to.origin, Stage::Turn, limit))
    }

    /// Counts a request that had to wait for its turn.
    pub(super) fn record_wait(&self, time: Duration) {
        self.waits.fetch_add(1, Ordering::Relaxed);
        self.waited.fetch_add(u64::try_from(time.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Connections in use.
    pub(super) fn in_use(&self) -> u64 {
        self.all.saturating_sub(self.small.available_permits() + self.large.available_permits()) as u64
    }

    async fn answered(
        &self,
        to: &RemoteUrl,
        connection: &mut Connection,
        request: Request<Bytes>,
        limit: Duration,
    ) -> Result<hyper::Result<http::Response<Incoming>>, UpstreamError> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let sent = Box::pin(connection.send(request.map(Outgoing::whole)));
        if self.guards.has(Guard::Answer) {
            within(&*self.clock, &to.origin, Stage::Answer, limit, sent).await
        } else {
            Ok(sent.await)
        }
    }

    fn begun(
        self: &Arc<Self>,
        to: &RemoteUrl,
        turn: OwnedSemaphorePermit,
        connection: Connection,
        answer: http::Response<Incoming>,
    ) -> Result<Answer, UpstreamError> {
        if let Some(proxy) = &connection.forwarder {
            proxy.check_login(answer.status()).map_err(|error| unreachable(&to.origin, error))?;
        }
        let (head, incoming) = answer.into_parts();
        let (origin, pool) = (to.origin.clone(), Arc::clone(self));
        Ok(Answer {
            head,
            body: Body {
                incoming,
                connection: Some(connection),
                origin,
                pool,
                _turn: turn,
                tenant_turn: None,
                span: Span::default(),
            },
        })
    }

    /// Takes the most recently used idle connection to an origin.
    fn rested(&self, origin: &RemoteOrigin) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let connection = idle.get_mut(origin).and_then(Vec::pop);
        idle.retain(|_, there| !there.is_empty());
        connection
    }

    /// Keeps a connection for the next request, and schedules its expiry.
    fn rest(self: &Arc<Self>, origin: &RemoteOrigin, mut connection: Connection) {
        connection.used = self.clock.monotonic();
        let mut idle = self.idle.lock();
        if idle.values().map(Vec::len).sum::<usize>() >= MAX_IDLE {
            return;
        }
        let first = idle.is_empty();
        idle.entry(origin.clone()).or_default().push(connection);
        drop(idle);
        if first {
            self.scope.spawn("idle connections to an upstream", sweep(Arc::downgrade(self), self.scope.clone()));
        }
    }

    /// Closes expired idle connections, and returns whether any are left.
    fn swept(&self) -> bool {
        let now = self.clock.monotonic();
        let mut idle = self.idle.lock();
        for there in idle.values_mut() {
            there.retain(|connection| now.saturating_sub(connection.used) < IDLE_TIME);
        }
        idle.retain(|_, there| !there.is_empty());
        !idle.is_empty()
    }
}

async fn sweep(pool: Weak<Pool>, scope: TaskScope) {
    while let Some(pause) = pool.upgrade().map(|pool| pool.clock.sleep(IDLE_TIME)) {
        tokio::select! {
            () = pause => {}
            () = scope.stopping() => return,
        }
        if !pool.upgrade().is_some_and(|pool| pool.swept()) {
            return;
        }
    }
}

fn request(to: &RemoteUrl, question: &Question) -> Result<Request<Bytes>, UpstreamError> {
    let unspeakable = |_| hostile(&to.origin, UpstreamViolation::Redirect);
    let mut request = Request::new(question.body.clone());
    *request.method_mut() = question.method.clone();
    *request.uri_mut() = to.path.parse().map_err(unspeakable)?;
    *request.headers_mut() = question.headers.clone();
    let host =
        HeaderValue::try_from(to.origin.authority()).map_err(|_| hostile(&to.origin, UpstreamViolation::Redirect))?;
    request.headers_mut().insert(HOST, host);
    request.headers_mut().insert(USER_AGENT, AGENT);
    request.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    Ok(request)
}

pub(super) fn late(who: &RemoteOrigin, stage: Stage, limit: Duration) -> UpstreamError {
    UpstreamError::Late { host: who.host().into(), stage, limit }
}

impl Body {
    /// The next bytes; `None` at the end, when the connection is kept for others.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, UpstreamError> {
        loop {
            let Some(connection) = &mut self.connection else { return Ok(None) };
            match connection.read(&mut self.incoming).await {
                Some(Ok(frame)) => {
                    // Trailers are ignored.
                    let Ok(bytes) = frame.into_data() else { continue };
                    self.pool.bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
                    return Ok(Some(bytes));
                }
                Some(Err(error)) => {
                    self.connection = None;
                    self.span.fail("broken_body", &error);
                    return Err(UpstreamError::Broken { host: self.origin.host().into(), source: Arc::new(error) });
                }
                None => {
                    if let Some(mut connection) = self.connection.take()
                        && connection.is_fresh().await
                    {
                        self.pool.rest(&self.origin, connection);
                    }
                    return Ok(None);
                }
            }
        }
    }

    /// The value of `Content-Length`.
    pub(super) fn length(&self) -> Option<u64> {
        self.incoming.size_hint().exact()
    }
}

impl Answer {
    /// The origin that sent it.
    pub(super) const fn origin(&self) -> &RemoteOrigin {
        &self.body.origin
    }

    pub(super) const fn status(&self) -> StatusCode {
        self.head.status
    }

    pub(super) fn fault(&self, fault: UpstreamViolation) -> UpstreamError {
        hostile(self.origin(), fault)
    }

    /// Returns a significant header, which must not have conflicting values.
    pub(super) fn header(&self, name: &'static str) -> Result<Option<&str>, UpstreamError> {
        let mut values = self.head.headers.get_all(name).iter();
        let Some(first) = values.next() else { return Ok(None) };
        if self.body.pool.guards.has(Guard::Twice) && values.any(|value| value != first) {
            return Err(self.fault(UpstreamViolation::Twice(name)));
        }
        first.to_str().map(Some).map_err(|_| self.fault(UpstreamViolation::Unreadable(name)))
    }

    /// Rejects an encoded body: it was not requested, and may be a decompression bomb.
    pub(super) fn plain(&self) -> Result<(), UpstreamError> {
        match self.header(CONTENT_ENCODING.as_str())? {
            None | Some("" | "identity") => Ok(()),
            Some(_) if !self.body.pool.guards.has(Guard::Encoding) => Ok(()),
            Some(other) => Err(self.fault(UpstreamViolation::Encoding(other.chars().take(40).collect()))),
        }
    }

    /// Reads a whole small body.
    pub(super) async fn whole(mut self, limit: u64) -> Result<Bytes, UpstreamError> {
        self.plain()?;
        let pool = Arc::clone(&self.body.pool);
        let limit = if pool.guards.has(Guard::Size) { limit } else { u64::MAX };
        let too_large = self.fault(UpstreamViolation::TooLarge(limit));
        if self.body.length().is_some_and(|length| length > limit) {
            return Err(too_large);
        }
        let origin = self.origin().clone();
        let all = async {
            let mut all = BytesMut::new();
            while let Some(bytes) = self.body.next().await? {
                if (all.len() + bytes.len()) as u64 > limit {
                    return Err(too_large);
                }
                all.extend_from_slice(&bytes);
            }
            Ok(all.freeze())
        };
        if !pool.guards.has(Guard::Drip) {
            return all.await;
        }
        within(&*pool.clock, &origin, Stage::Body, pool.patience.small, Box::pin(all)).await?
    }

    /// Discards a response. A short body that has already arrived is drained, so that the connection can be reused.
    pub(super) async fn leave(self) {
        if self.body.length().is_some_and(|length| length <= LEFTOVER) {
            tokio::select! {
                biased;
                _ = Box::pin(self.whole(LEFTOVER)) => {}
                () = tokio::task::yield_now() => {}
            }
        }
    }
}
