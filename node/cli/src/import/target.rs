//! The node that content is imported to, by the API every client pushes with: so whatever it checks of a push, it checks
//! here, under the rights of whoever imports. Owns nothing.

use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_RANGE, CONTENT_TYPE, LOCATION, RANGE, RETRY_AFTER};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use protocol::seam::Clock;
use protocol::{Digest, MediaType, Reference, RepositoryName, Tag};
use services::proxy::SourceTime;

use super::tally::Trouble;
use crate::connection::{Answer, Connection};
use crate::failure::{Code, Failure};

/// For one request: the end of a large blob is on the disk before it is answered.
const PATIENCE: Duration = Duration::from_secs(900);
/// How often something is tried that may work in a moment, the first pause, and the longest.
const TRIES: u32 = 6;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Tags set by one request: its line has an end.
const TAGS: usize = 20;
/// What to do when it could not be done to the end.
pub(super) const AGAIN: &str = "the same command again: it goes on where this one stopped";

/// The node.
#[derive(Debug)]
pub(super) struct Target<'a> {
    pub(super) node: &'a Connection,
    pub(super) clock: &'a dyn Clock,
}

/// How a blob comes in.
#[derive(Debug)]
pub(super) enum Begun {
    /// It is: another repository had it.
    Linked,
    /// It has to be sent.
    Upload(Upload),
}

/// A blob on its way in.
#[derive(Debug)]
pub(super) struct Upload {
    location: String,
    at: u64,
}

impl Target<'_> {
    /// Whether the node takes what this process logs in with.
    pub(super) async fn greet(&self) -> Result<(), Failure> {
        let answer = self.node.exchange(Request::get("/v2/"), Bytes::new(), PATIENCE).await?;
        if answer.status() == StatusCode::OK { Ok(()) } else { Err(self.refusal(&answer)) }
    }

    fn refusal(&self, answer: &Response<Bytes>) -> Failure {
        self.node.refusal(&Answer { status: answer.status(), body: answer.body().clone() })
    }

    /// A refusal that is about one thing.
    fn refused(&self, answer: &Response<Bytes>) -> Trouble {
        let cause = self.refusal(answer).cause;
        if cause.contains("(DIGEST_INVALID)") {
            return Trouble::Damaged(format!("the source's data does not match its digest: {cause}"));
        }
        Trouble::One(cause)
    }

    /// One request, until there is an answer to it.
    async fn ask(
        &self,
        method: Method,
        path: &str,
        headers: &HeaderMap,
        body: &Bytes,
    ) -> Result<Response<Bytes>, Trouble> {
        let mut tries = 1;
        loop {
            let mut request = Request::builder().method(method.clone()).uri(path);
            if let Some(own) = request.headers_mut() {
                own.extend(headers.clone());
            }
            let (asked, failure) = match self.node.exchange(request, body.clone(), PATIENCE).await {
                Ok(answer) if !matches!(answer.status().as_u16(), 429 | 502 | 503 | 504) => return Ok(answer),
                Ok(answer) => (retry_after(&answer), self.refusal(&answer)),
                Err(failure) => (None, failure),
            };
            let passing = matches!(failure.code, Code::Unreachable | Code::Late | Code::Unexpected | Code::Refused);
            if !passing {
                return Err(Trouble::All(failure));
            }
            if tries == TRIES {
                return Err(Trouble::All(failure.next(AGAIN)));
            }
            let pause = asked.unwrap_or(FIRST_PAUSE * (1 << (tries - 1))).min(LONGEST_PAUSE);
            tries += 1;
            self.clock.sleep(pause).await;
        }
    }

    async fn head(&self, path: &str) -> Result<Option<Response<Bytes>>, Trouble> {
        let answer = self.ask(Method::HEAD, path, &HeaderMap::new(), &Bytes::new()).await?;
        // Where somebody may not push, the push is what says so.
        Ok((answer.status() == StatusCode::OK).then_some(answer))
    }

    /// Whether a repository has this blob.
    pub(super) async fn has(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool, Trouble> {
        Ok(self.head(&format!("/v2/{repository}/blobs/{digest}")).await?.is_some())
    }

    /// What a reference names in a repository, and what that is.
    pub(super) async fn manifest(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<(Digest, MediaType)>, Trouble> {
        let Some(answer) = self.head(&format!("/v2/{repository}/manifests/{reference}")).await? else {
            return Ok(None);
        };
        let digest = text(&answer, "docker-content-digest").and_then(|text| text.parse().ok());
        let media_type = text(&answer, CONTENT_TYPE.as_str()).and_then(|text| MediaType::from_header(text).ok());
        Ok(digest.zip(media_type))
    }

    /// Brings a blob in from another repository of the node, or begins to take it.
    pub(super) async fn begin(&self, repository: &RepositoryName, digest: &Digest) -> Result<Begun, Trouble> {
        let path = format!("/v2/{repository}/blobs/uploads/?mount={digest}");
        let answer = self.ask(Method::POST, &path, &HeaderMap::new(), &Bytes::new()).await?;
        match answer.status() {
            StatusCode::CREATED => Ok(Begun::Linked),
            StatusCode::ACCEPTED => Ok(Begun::Upload(Upload { location: location(&answer)?, at: 0 })),
            _ => Err(self.refused(&answer)),
        }
    }

    /// Sends the next bytes of a blob.
    pub(super) async fn append(&self, upload: &mut Upload, bytes: &Bytes) -> Result<(), Trouble> {
        let end = upload.at + bytes.len() as u64;
        let mut headers = octets();
        headers.extend(
            format!("{}-{}", upload.at, end.saturating_sub(1)).parse().ok().map(|range| (CONTENT_RANGE, range)),
        );
        let answer = self.ask(Method::PATCH, &upload.location, &headers, bytes).await?;
        // It came, and the answer was lost: then it was sent again, and is not wanted twice.
        let twice = || text(&answer, RANGE.as_str()) == Some(format!("0-{}", end.saturating_sub(1)).as_str());
        match answer.status() {
            StatusCode::ACCEPTED => upload.location = location(&answer)?,
            StatusCode::RANGE_NOT_SATISFIABLE if twice() => {}
            _ => return Err(self.refused(&answer)),
        }
        upload.at = end;
        Ok(())
    }

    /// Sends the last bytes of a blob; the node holds all of them against the digest.
    pub(super) async fn finish(
        &self,
        repository: &RepositoryName,
        upload: &Upload,
        bytes: &Bytes,
        digest: &Digest,
    ) -> Result<(), Trouble> {
        let joint = if upload.location.contains('?') { '&' } else { '?' };
        let path = format!("{}{joint}digest={digest}", upload.location);
        let answer = self.ask(Method::PUT, &path, &octets(), bytes).await?;
        match answer.status() {
            StatusCode::CREATED => Ok(()),
            // It ended, and the answer was lost.
            StatusCode::NOT_FOUND if self.has(repository, digest).await? => Ok(()),
            _ => Err(self.refused(&answer)),
        }
    }

    /// Gives up what can't be sent to its end. What is left behind when even that fails has an end of its own.
    pub(super) async fn cancel(&self, upload: &Upload) {
        let _ = self.node.exchange(Request::delete(&upload.location), Bytes::new(), PATIENCE).await;
    }

    /// Brings a manifest in, under its digest and these tags.
    pub(super) async fn publish(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        (bytes, media_type): (&Bytes, &MediaType),
        tags: &[Tag],
        time: Option<SourceTime>,
    ) -> Result<(), Trouble> {
        let mut headers = HeaderMap::from_iter(time.and_then(SourceTime::header));
        headers.extend(media_type.as_str().parse().ok().map(|kind| (CONTENT_TYPE, kind)));
        let mut rest = tags;
        loop {
            let (some, more) = rest.split_at(rest.len().min(TAGS));
            let query: Vec<String> = some.iter().map(|tag| format!("tag={tag}")).collect();
            let path = format!("/v2/{repository}/manifests/{digest}?{}", query.join("&"));
            let answer = self.ask(Method::PUT, path.trim_end_matches('?'), &headers, bytes).await?;
            if answer.status() != StatusCode::CREATED {
                return Err(self.refused(&answer));
            }
            rest = more;
            if rest.is_empty() {
                return Ok(());
            }
        }
    }
}

fn octets() -> HeaderMap {
    let kind = http::HeaderValue::from_static("application/octet-stream");
    HeaderMap::from_iter([(CONTENT_TYPE, kind)])
}

fn text<'a>(answer: &'a Response<Bytes>, name: &str) -> Option<&'a str> {
    answer.headers().get(name)?.to_str().ok()
}

fn retry_after(answer: &Response<Bytes>) -> Option<Duration> {
    text(answer, RETRY_AFTER.as_str())?.trim().parse().ok().map(Duration::from_secs)
}

/// Where to go on: the path alone, for the node is where it is.
fn location(answer: &Response<Bytes>) -> Result<String, Trouble> {
    let uri: Option<http::Uri> = text(answer, LOCATION.as_str()).and_then(|text| text.parse().ok());
    let path = uri.and_then(|uri| uri.path_and_query().map(|path| path.as_str().to_owned()));
    path.ok_or_else(|| Trouble::All(Failure::new(Code::Unexpected, "the node does not say where to send a blob")))
}
