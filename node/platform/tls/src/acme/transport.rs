//! Carries the ACME library's requests over the node's outbound HTTP: HTTPS only, bounded in time and size.
//!
//! State: the pause that the CA asked for with a refusal, which the library does not pass on.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, UNIX_EPOCH};

use base::os::outbound::{Destination, OutboundHttp, OutboundLimits};
use bytes::Bytes;
use http::header::{HOST, RETRY_AFTER};
use http::{HeaderValue, Request, Response, Uri};
use http_body_util::{BodyExt, Full};
use instant_acme::{BodyWrapper, BytesResponse, Error, Problem};
use protocol::Timestamp;
use protocol::io::Clock;

use super::failure::Failure;

const BOUNDS: OutboundLimits =
    OutboundLimits { connect: Duration::from_secs(20), total: Duration::from_secs(60), body: 128 << 10 };
/// The longest `Retry-After` that is obeyed.
const MAX_PAUSE: Duration = Duration::from_secs(24 * 3600);

/// The transport of one attempt. Clones share their state.
#[derive(Clone)]
pub(super) struct Transport {
    client: Arc<dyn OutboundHttp>,
    clock: Arc<dyn Clock>,
    retry_after: Arc<OnceLock<Duration>>,
}

impl Transport {
    pub(super) fn new(client: Arc<dyn OutboundHttp>, clock: Arc<dyn Clock>) -> Self {
        Self { client, clock, retry_after: Arc::default() }
    }

    pub(super) fn retry_after(&self) -> Option<Duration> {
        self.retry_after.get().copied()
    }

    async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, Failure> {
        let url = request.uri().clone();
        let invalid = || Failure::Unusable(format!("{url} is not an HTTPS URL"));
        let authority = url.authority().filter(|_| url.scheme_str() == Some("https")).ok_or_else(invalid)?;
        let host = authority.host().trim_matches(['[', ']']).to_owned();
        let to = Destination::Tls { host, port: authority.port_u16().unwrap_or(443) };
        // A CA compares the signed URL with `Host`, so no port may be added.
        request.headers_mut().insert(HOST, HeaderValue::from_str(authority.as_str()).map_err(|_| invalid())?);
        *request.uri_mut() = url.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let is_post = request.method() == http::Method::POST;
        let answer = self.client.request(&to, request, BOUNDS).await;
        let mut answer = answer.map_err(|error| Failure::Unreachable(authority.to_string(), error))?;

        // The library gets the bounded value: it adds it to the time without a check for overflow.
        if let Some(pause) = answer.headers_mut().remove(RETRY_AFTER).and_then(|value| self.pause(&value)) {
            answer.headers_mut().insert(RETRY_AFTER, pause.as_secs().into());
            if !answer.status().is_success() {
                let _ = self.retry_after.set(pause);
            }
        }
        // The library reads a refusal only in the answer to a POST.
        let is_refusal = || serde_json::from_slice::<Problem>(answer.body()).is_ok_and(|said| said.r#type.is_some());
        if answer.status().is_success() || (is_post && is_refusal()) {
            return Ok(answer);
        }
        Err(Failure::Status(url.to_string(), answer.status()))
    }

    fn pause(&self, value: &HeaderValue) -> Option<Duration> {
        let text = value.to_str().ok()?.trim();
        let pause = text.parse().ok().map(Duration::from_secs).or_else(|| {
            let date = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
            Some(Timestamp(0).plus(date).since(self.clock.now()))
        });
        pause.map(|pause| pause.min(MAX_PAUSE))
    }
}

impl instant_acme::HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let transport = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let answer = transport.send(Request::from_parts(head, body.to_bytes())).await;
            answer.map(|answer| answer.map(Full::new).into()).map_err(|failure| Error::Other(Box::new(failure)))
        })
    }
}

#[cfg(test)]
mod tests {

    use base::os::outbound::Answered;
    use base::os::stepped::Stepped;

    use super::*;

    /// Answers with this status and `Retry-After`.
    #[derive(Debug)]
    struct Canned(u16, &'static str);

    impl OutboundHttp for Canned {
        fn request<'a>(&'a self, to: &'a Destination, request: Request<Bytes>, _: OutboundLimits) -> Answered<'a> {
            assert_eq!(*to, Destination::Tls { host: "ca.test".into(), port: 443 });
            assert!(request.headers()[HOST] == "ca.test" && request.uri() == "/dir");
            let answer = Response::builder().status(self.0).header(RETRY_AFTER, self.1).body(Bytes::new());
            Box::pin(std::future::ready(Ok(answer.unwrap())))
        }
    }

    #[tokio::test]
    async fn a_failure_is_classified_and_its_pause_is_bounded() {
        for (url, answer, is_transient, pause) in [
            ("https://ca.test/dir", Canned(200, "3"), None, None),
            ("https://ca.test/dir", Canned(429, "7200"), Some(false), Some(7200)),
            ("https://ca.test/dir", Canned(429, "18446744073709551615"), Some(false), Some(86_400)),
            ("https://ca.test/dir", Canned(503, "Tue, 14 Nov 2023 22:14:20 GMT"), Some(true), Some(60)),
            ("https://ca.test/dir", Canned(404, "soon"), Some(false), None),
            ("http://ca.test/dir", Canned(200, "3"), Some(false), None),
        ] {
            let case = format!("{url} {answer:?}");
            let transport = Transport::new(Arc::new(answer), Arc::new(Stepped::default()));
            let outcome = transport.send(Request::get(url).body(Bytes::new()).unwrap()).await;
            assert_eq!(outcome.err().map(|failure| failure.is_transient()), is_transient, "{case}");
            assert_eq!(transport.retry_after(), pause.map(Duration::from_secs), "{case}");
        }
    }
}
