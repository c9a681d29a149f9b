//! One connection in memory, with a clock that only the test moves. The test plays both the client and the handler.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base::os::stepped::Stepped;
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, SendStream};
use http::header::{CONNECTION, CONTENT_LENGTH, DATE};
use http::{HeaderValue, Method};
use tokio::sync::{Notify, mpsc, oneshot};

use super::windows::{CONNECTION_WINDOW, MAX_GROWTH, STREAM_WINDOW};
use super::*;
use crate::body::{Body, Receiving};
use crate::counted::Counted;

const MIB: u64 = 1 << 20;
const FAR: Duration = Duration::from_millis(100);
const NEAR: Duration = Duration::from_micros(300);
/// The capacity of the pipe between client and server. It also covers the heads of frames.
const PIPE: u32 = 64 << 10;

/// A request that waits for the test's response.
struct Handler {
    body: Receiving,
    response: oneshot::Sender<Response>,
}

/// The client's and the server's side of one request with a body.
struct Upload {
    stream: SendStream<Bytes>,
    response: ResponseFuture,
    handler: Handler,
}

struct Link {
    client: SendRequest<Bytes>,
    handlers: mpsc::UnboundedReceiver<Handler>,
    clock: Stepped,
    budget: WindowBudget,
    traffic: Arc<Traffic>,
    scope: TaskScope,
    /// The number of polls of the server's task.
    polls: Arc<AtomicUsize>,
    closing: Arc<Notify>,
    cut: Arc<Notify>,
}

fn handle(request: Request<Source>, handlers: &mpsc::UnboundedSender<Handler>) -> ApiFuture<'static, Response> {
    match request.uri().path() {
        "/manifest" => Box::pin(async { Response::new(Body::full(vec![b'm'; 900])) }),
        "/panic" => Box::pin(async { panic!("a handler fails") }),
        _ => {
            let (response, responded) = oneshot::channel();
            let body = Receiving::new(request.into_body(), Duration::from_secs(60));
            assert!(handlers.send(Handler { body, response }).is_ok());
            Box::pin(async { responded.await.unwrap_or_else(|_| Response::new(Body::empty())) })
        }
    }
}

impl Link {
    async fn open(round_trip: Duration) -> Self {
        let clock = Stepped::default();
        let traffic = Traffic::new(Arc::new(clock.clone()));
        let (near_end, far_end) = tokio::io::duplex(PIPE as usize);
        let (client, connection) =
            h2::client::Builder::new().max_send_buffer_size(64 << 20).handshake(far_end).await.unwrap();
        let (requests, handlers) = mpsc::unbounded_channel();
        let link = Self {
            client,
            handlers,
            clock,
            budget: WindowBudget::default(),
            traffic,
            scope: TaskScope::new(),
            polls: Arc::default(),
            closing: Arc::default(),
            cut: Arc::default(),
        };
        let server = Http2Server {
            handler: Box::new(move |request| handle(request, &requests)),
            scope: link.scope.clone(),
            clock: Arc::new(link.clock.clone()),
            traffic: Arc::clone(&link.traffic),
            budget: link.budget.clone(),
            is_extra: false,
        };
        let stream = Counted::new(near_end, Arc::clone(&link.traffic));
        let mut serving = Box::pin(server.serve(stream, Arc::clone(&link.closing).notified_owned()));
        let polls = Arc::clone(&link.polls);
        let counted = poll_fn(move |cx| {
            polls.fetch_add(1, Ordering::Relaxed);
            serving.as_mut().poll(cx).map(drop)
        });
        link.scope.spawn("server", counted);
        // The first ping waits in the pipe until the client starts.
        link.settle().await;
        link.clock.step(round_trip);
        let cut = Arc::clone(&link.cut);
        link.scope.spawn("client", async move {
            tokio::select! {
                _ = connection => {}
                () = cut.notified() => {}
            }
        });
        link.settle().await;
        link
    }

    /// Runs the other tasks until no more bytes move.
    async fn settle(&self) {
        loop {
            let before = self.traffic.look().moved;
            for _ in 0..10 {
                tokio::task::yield_now().await;
            }
            if self.traffic.look().moved == before {
                return;
            }
        }
    }

    fn request(&mut self, method: Method, path: &str) -> (ResponseFuture, SendStream<Bytes>) {
        let is_whole = method == Method::GET;
        let request = Request::builder().method(method).uri(format!("http://node{path}")).body(()).unwrap();
        self.client.send_request(request, is_whole).unwrap()
    }

    /// Starts a request whose client sends `length` bytes as fast as it may.
    async fn upload(&mut self, length: u64) -> Upload {
        let (response, mut stream) = self.request(Method::PATCH, "/upload");
        stream.send_data(vec![0; length as usize].into(), false).unwrap();
        Upload { stream, response, handler: self.handlers.recv().await.unwrap() }
    }

    /// Reads 4 MiB in each of two periods of 100 ms, and then one more piece.
    async fn read_fast(&self, body: &mut Receiving) {
        for end in [4 * MIB, 8 * MIB] {
            while body.taken() < end {
                body.next().await.unwrap().unwrap();
            }
            self.clock.step(FAR);
        }
        body.next().await.unwrap().unwrap();
        self.settle().await;
    }

    /// Opens a distant connection with an authorised upload of `length` bytes, for which the window has grown.
    async fn grown(length: u64) -> (Self, Upload) {
        let mut link = Self::open(FAR).await;
        let mut upload = link.upload(length).await;
        upload.handler.body.mark_authorised();
        link.read_fast(&mut upload.handler.body).await;
        assert!(link.budget.used() > MAX_GROWTH / 2);
        (link, upload)
    }

    /// The bytes that the server has taken from the pipe beyond those that handlers have `read`.
    async fn buffered(&self, read: u64) -> u32 {
        self.settle().await;
        (self.traffic.bytes_received() - read).try_into().unwrap()
    }
}

#[tokio::test]
async fn windows_grow_only_for_an_authorised_upload_from_far_away() {
    for (round_trip, is_authorised, grows) in [(FAR, true, true), (FAR, false, false), (NEAR, true, false)] {
        let mut link = Link::open(round_trip).await;
        let mut upload = link.upload(9 * MIB).await;
        if is_authorised {
            upload.handler.body.mark_authorised();
        }
        link.read_fast(&mut upload.handler.body).await;
        while upload.handler.body.taken() < 9 * MIB {
            upload.handler.body.next().await.unwrap().unwrap();
        }
        upload.stream.reserve_capacity(32 << 20);
        link.settle().await;
        let credit = upload.stream.capacity() as u32;
        let expected = if grows { MAX_GROWTH / 2..=MAX_GROWTH + STREAM_WINDOW } else { 1..=STREAM_WINDOW };
        assert!(expected.contains(&credit), "{round_trip:?} {is_authorised}: {credit}");
        assert_eq!(link.budget.used() > 0, grows);
    }
}

#[tokio::test]
async fn a_grown_window_fills_no_memory_behind_a_slow_handler() {
    let (link, upload) = Link::grown(32 * MIB).await;
    assert!(link.buffered(upload.handler.body.taken()).await < STREAM_WINDOW + 2 * PIPE);
}

#[tokio::test]
async fn unread_bodies_of_a_stranger_share_one_small_window() {
    let mut link = Link::open(FAR).await;
    let mut uploads = Vec::new();
    for _ in 0..8 {
        uploads.push(link.upload(MIB).await);
    }
    assert!((CONNECTION_WINDOW..CONNECTION_WINDOW + PIPE).contains(&link.buffered(0).await));
}

#[tokio::test]
async fn the_budget_returns_when_a_connection_ends() {
    let (link, mut upload) = Link::grown(9 * MIB).await;
    link.cut.notify_one();
    while upload.handler.body.next().await.is_ok() {}
    link.settle().await;
    assert_eq!(link.budget.used(), 0);
}

#[tokio::test]
async fn the_budget_returns_with_an_upload_and_the_credit_that_is_left_fills_no_memory() {
    let (mut link, mut first) = Link::grown(9 * MIB).await;
    first.stream.send_data(Bytes::new(), true).unwrap();
    while first.handler.body.next().await.unwrap().is_some() {}
    drop(first.handler);
    assert_eq!(first.response.await.unwrap().status(), 200);
    assert_eq!(link.budget.used(), 0);

    let mut second = link.upload(20 * MIB).await;
    assert!(link.buffered(9 * MIB).await < CONNECTION_WINDOW);
    // The upload outlasts the credit, so the small window has to work again.
    while second.handler.body.taken() < 20 * MIB {
        second.handler.body.next().await.unwrap().unwrap();
    }
    assert_eq!(link.budget.used(), 0);
}

#[tokio::test]
async fn a_reset_cancels_the_handler_and_is_never_the_end_of_a_body() {
    let mut link = Link::open(NEAR).await;
    let mut upload = link.upload(1).await;
    assert!(upload.handler.body.next().await.unwrap().is_some());
    upload.stream.send_reset(Reason::NO_ERROR);
    upload.handler.response.closed().await;
    assert!(upload.handler.body.next().await.is_err());
}

#[tokio::test]
async fn a_response_from_memory_takes_one_poll_of_the_connection() {
    let mut link = Link::open(NEAR).await;
    let before = link.polls.load(Ordering::Relaxed);
    for _ in 0..20 {
        let mut body = link.request(Method::GET, "/manifest").0.await.unwrap().into_body();
        assert_eq!(body.data().await.unwrap().unwrap().len(), 900);
        assert!(body.is_end_stream());
    }
    assert_eq!(link.polls.load(Ordering::Relaxed) - before, 20);
}

#[tokio::test]
async fn a_response_has_a_date_and_a_length_and_no_header_of_http1() {
    let mut link = Link::open(NEAR).await;
    for date in ["Tue, 14 Nov 2023 22:13:20 GMT", "Tue, 14 Nov 2023 22:13:21 GMT"] {
        let upload = link.upload(1).await;
        let mut response = Response::new(Body::full("late"));
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        upload.handler.response.send(response).unwrap();
        let (head, _) = upload.response.await.unwrap().into_parts();
        assert_eq!(head.headers.len(), 2);
        assert_eq!(head.headers[DATE], date);
        assert_eq!(head.headers[CONTENT_LENGTH], "4");
        link.clock.step(Duration::from_secs(1));
    }
}

#[tokio::test]
async fn a_body_is_read_no_faster_than_the_client_takes_it_and_its_error_resets_the_stream() {
    let mut link = Link::open(NEAR).await;
    let upload = link.upload(1).await;
    let made = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&made);
    let pieces = std::iter::repeat_with(move || match counter.fetch_add(1, Ordering::Relaxed) {
        0..20 => Ok(vec![0; 100_000]),
        _ => Err(std::io::Error::other("the disk fails")),
    });
    let body = Body::routed(axum::body::Body::from_stream(futures::stream::iter(pieces)));
    upload.handler.response.send(Response::new(body)).unwrap();
    let mut body = upload.response.await.unwrap().into_body();
    link.settle().await;
    assert_eq!(made.load(Ordering::Relaxed), 2, "one piece fills the client's window, and one waits");
    let error = loop {
        match body.data().await.expect("the body has no orderly end") {
            Ok(data) => body.flow_control().release_capacity(data.len()).unwrap(),
            Err(error) => break error,
        }
    };
    assert_eq!(error.reason(), Some(Reason::INTERNAL_ERROR));
}

#[tokio::test]
async fn a_panic_ends_only_its_stream() {
    let mut link = Link::open(NEAR).await;
    assert!(link.request(Method::GET, "/panic").0.await.is_err());
    assert!(link.request(Method::GET, "/manifest").0.await.is_ok());
    assert_eq!(link.scope.panics(), 1);
}

#[tokio::test]
async fn closing_finishes_the_open_streams_and_takes_no_new_one() {
    let mut link = Link::open(NEAR).await;
    let upload = link.upload(1).await;
    link.closing.notify_one();
    link.settle().await;
    assert!(link.client.clone().ready().await.is_err());
    drop(upload.handler);
    assert_eq!(upload.response.await.unwrap().status(), 200);
    assert_eq!(link.scope.stop(Duration::from_secs(20)).await, 0);
}
