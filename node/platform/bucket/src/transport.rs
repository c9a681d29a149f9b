//! Carries the library's requests over the node's HTTP client, with timeouts that progress extends.

use std::error::Error;
use std::fmt;
use std::net::Ipv4Addr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use base::cost::Mutex;
use base::egress::OutboundProxy;
use base::os::outbound::{Destination, HttpClient, TrustedRoots};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http::header::{CONTENT_LENGTH, HOST, USER_AGENT};
use http::{HeaderValue, Method, Response, StatusCode, Uri};
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::error::chain;
use crate::health::{Health, RequestKind};

const CONNECT: Duration = Duration::from_secs(5);

/// The time that a request may go without progress.
const STALL: Duration = Duration::from_secs(20);

/// The same for the request that ends a multipart upload, which some servers copy first, and for a batch of deletes.
const ASSEMBLY: Duration = Duration::from_secs(300);

/// Send buffers hide the progress of about this many bytes. They get time to drain at this many bytes a second.
const BUFFERED: u64 = 1 << 20;
const SLOWEST: u64 = 32 << 10;

/// The longest answer that is not an object.
const MAX_ANSWER: usize = 16 << 20;

const AGENT: &str = concat!("portolan/", env!("CARGO_PKG_VERSION"));

type Failure = Box<dyn Error + Send + Sync>;

/// Clones share their connections.
#[derive(Clone)]
pub(crate) struct Transport {
    client: Arc<HttpClient>,
    health: Arc<Health>,
}

impl Transport {
    pub(crate) fn new(roots: TrustedRoots, proxy: Option<OutboundProxy>, health: Arc<Health>) -> Self {
        Self { client: Arc::new(HttpClient::new(roots).through(proxy).private_directly()), health }
    }

    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let (kind, len) = (kind_of(&request), request.body().content_length() as u64);
        self.health.count(|status| status.requests[kind as usize].1 += 1);
        let patience = if request.method() == Method::POST
            && (has_parameter(&request, "uploadId") || kind == RequestKind::Delete)
        {
            ASSEMBLY
        } else {
            STALL
        };
        let draining = Duration::from_secs(len.min(BUFFERED) / SLOWEST);
        let (head, body) = self.send(request, patience + draining).await?.into_parts();
        self.health.count(|status| status.bytes_sent += len);
        let mut download = Download { health: Arc::clone(&self.health), body, patience };
        if kind == RequestKind::Get && head.status.is_success() {
            return Ok(Response::from_parts(head, download.streamed()));
        }
        // The library leaves many of these bodies unread, which would cost the connection.
        let mut whole = Vec::new();
        while let Some(piece) = download.next().await? {
            whole.extend_from_slice(&piece);
            if whole.len() > MAX_ANSWER {
                return Err("the answer is too large".into());
            }
        }
        Ok(Response::from_parts(head, whole.into()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let server = server_name(request.uri());
        let outcome = self.exchange(request).await;
        if !outcome
            .as_ref()
            .is_ok_and(|answer| answer.status().is_success() || answer.status() == StatusCode::NOT_FOUND)
        {
            self.health.count(|status| status.failed_requests += 1);
        }
        outcome.map_err(|failure| http_error(&server, &failure))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Transport")
    }
}

impl Transport {
    /// Sends a request and waits for the head of the answer.
    async fn send(&self, mut request: HttpRequest, patience: Duration) -> Result<Response<Incoming>, Failure> {
        let (url, len) = (request.uri().clone(), request.body().content_length());
        *request.uri_mut() = url.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let host = HeaderValue::from_str(url.authority().map_or("", |authority| authority.as_str()))?;
        request.headers_mut().entry(HOST).or_insert(host);
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static(AGENT));
        if [Method::PUT, Method::POST].contains(request.method()) {
            request.headers_mut().insert(CONTENT_LENGTH, len.into());
        }
        let to = destination(&url).ok_or("this is no HTTP address")?;
        let progress = Arc::new(Notify::new());
        let sent = Arc::clone(&progress);
        let report = move |frame: Frame<Bytes>| {
            sent.notify_one();
            frame
        };
        let request = request.map(|body| body.map_frame(report).map_err(std::io::Error::other).boxed_unsync());
        let mut answer = pin!(self.client.send(&to, request, CONNECT));
        loop {
            tokio::select! {
                biased;
                answer = &mut answer => return Ok(answer?),
                waited = timeout(patience, progress.notified()) => waited.map_err(|_| stalled(patience))?,
            }
        }
    }
}

/// The body of an answer. Its connection returns to the pool with the last byte.
struct Download {
    health: Arc<Health>,
    body: Incoming,
    patience: Duration,
}

impl Download {
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let frame = timeout(self.patience, self.body.frame()).await;
        let frame = frame.map_err(|_| stalled(self.patience))?.transpose()?;
        let piece = frame.map(|frame| frame.into_data().unwrap_or_default());
        self.health.count(|status| status.bytes_received += piece.as_ref().map_or(0, Bytes::len) as u64);
        Ok(piece)
    }

    fn streamed(self) -> HttpResponseBody {
        let frames = stream::try_unfold(self, |mut download| async move {
            let piece = download.next().await.map_err(|failure| http_error("a download broke off", &failure))?;
            Ok(piece.map(|piece| (Frame::data(piece), download)))
        });
        HttpResponseBody::new(SyncBody(Mutex::new(frames.boxed())))
    }
}

/// A stream as a body that is `Sync`, as the library requires.
struct SyncBody(Mutex<BoxStream<'static, Result<Frame<Bytes>, HttpError>>>);

impl Body for SyncBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        self.0.lock().poll_next_unpin(cx)
    }
}

pub(crate) fn destination(url: &Uri) -> Option<Destination> {
    let host = url.host()?.trim_matches(['[', ']']).to_owned();
    match url.scheme_str()? {
        "http" => Some(Destination::Plain { host, port: url.port_u16().unwrap_or(80) }),
        "https" => Some(Destination::Tls { host, port: url.port_u16().unwrap_or(443) }),
        _ => None,
    }
}

fn kind_of(request: &HttpRequest) -> RequestKind {
    let has = |parameter: &str| has_parameter(request, parameter);
    match request.method().as_str() {
        "GET" if has("list-type") || has("comp=list") => RequestKind::List,
        "GET" => RequestKind::Get,
        "HEAD" => RequestKind::Head,
        "DELETE" => RequestKind::Delete,
        "POST" if has("delete") || has("comp=batch") || request.uri().path().starts_with("/batch/storage/") => {
            RequestKind::Delete
        }
        _ => RequestKind::Put,
    }
}

fn has_parameter(request: &HttpRequest, start: &str) -> bool {
    request.uri().query().is_some_and(|query| query.split('&').any(|parameter| parameter.starts_with(start)))
}

/// Names a server in an error. The clouds hand out a machine's role at a link-local address.
fn server_name(url: &Uri) -> String {
    let host = url.host().unwrap_or_default();
    if host.parse().is_ok_and(|address: Ipv4Addr| address.is_link_local()) {
        return format!("no credentials are set, and {host} gave no role");
    }
    url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

fn stalled(patience: Duration) -> Failure {
    format!("no answer within {}", base::typed_period::rounded_period(patience)).into()
}

/// Every request of this crate is safe to repeat, so every failure gets the kind that the library retries.
fn http_error(context: &str, failure: &Failure) -> HttpError {
    let text = chain(&**failure).fold(context.to_owned(), |text, error| format!("{text}: {error}"));
    HttpError::new_boxed(HttpErrorKind::Request, text.into())
}
