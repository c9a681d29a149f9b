//! The target node of an import. It uses the ordinary push API, so all push checks apply, with the importing user's
//! rights.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::backoff::Backoff;
use bytes::Bytes;
use client::SourceTime;
use http::header::{CONTENT_RANGE, CONTENT_TYPE, LOCATION, RANGE, RETRY_AFTER};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use model::publishing::Audience;
use protocol::io::Clock;
use protocol::{Digest, MediaType, ProjectName, RepositoryName, Tag};
use serde_json::Value;

use super::tally::Trouble;
use crate::connection::{Answer, AsVisitor, Connection};
use crate::failure::{Code, Failure};
use crate::transport::{self, API};

/// The timeout for one request. It is long because a large blob reaches the disk before the response.
const PATIENCE: Duration = Duration::from_secs(900);
/// The number of attempts after transient errors, the first pause, and the longest.
const TRIES: u32 = 6;
const BACKOFF: Backoff = Backoff::seconds(1, 60);
/// The number of tags set per request, as the request line has a length limit.
const TAGS: usize = 20;
/// The advice after an interrupted import.
pub(super) const AGAIN: &str = "the same command again: it resumes where this one stopped";

/// The node.
#[derive(Debug)]
pub(super) struct Target<'a> {
    pub(super) node: &'a Connection,
    pub(super) clock: &'a dyn Clock,
    /// Whether the user has asked to fill caches. A name in a file must not decide that.
    pub(super) may_fill: bool,
    /// Whether the current repository belongs to a proxy cache.
    is_cache: Cell<bool>,
    /// Whether tags that were pushed at the node are moved too.
    overrides: bool,
    audiences: RefCell<BTreeMap<ProjectName, Audience>>,
}

/// The state of a tag at the node, for the image that the source has under it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TagState {
    /// It names that image.
    Set,
    /// It is absent, or the import may move it.
    Free,
    /// Somebody has pushed another image to it.
    Pushed,
}

/// The result of starting a blob upload.
#[derive(Debug)]
pub(super) enum Begun {
    /// The blob was mounted from another repository.
    Linked,
    /// The blob must be uploaded.
    Upload(Upload),
}

/// An upload in progress.
#[derive(Debug)]
pub(super) struct Upload {
    location: String,
    at: u64,
}

/// The proxy caches of each registry.
pub(super) fn caches(node: &Connection) -> Result<BTreeMap<String, BTreeSet<String>>, Failure> {
    let (projects, mut caches) = (node.list(&format!("{API}/projects"))?, BTreeMap::<_, BTreeSet<_>>::new());
    for upstream in node.list(&format!("{API}/registries"))? {
        let users =
            projects.iter().filter(|it| it["registries"].as_array().is_some_and(|all| all.contains(&upstream["name"])));
        let registry = model::namespace_of(upstream["url"].as_str().unwrap_or_default()).to_owned();
        caches.entry(registry).or_default().extend(users.filter_map(|it| it["name"].as_str().map(str::to_owned)));
    }
    Ok(caches)
}

impl<'a> Target<'a> {
    pub(super) fn new(node: &'a Connection, clock: &'a dyn Clock, overrides: bool) -> Self {
        Self { node, clock, may_fill: false, is_cache: Cell::new(false), overrides, audiences: RefCell::default() }
    }

    /// The audience of a project. A push creates a missing one as private.
    pub(super) async fn audience_of(&self, project: &ProjectName) -> Result<Audience, Trouble> {
        if let Some(known) = self.audiences.borrow().get(project) {
            return Ok(*known);
        }
        let path = transport::project(project.as_str());
        let (name, value) = flag("x-is-resource-name");
        let by_name = HeaderMap::from_iter([(name.clone(), value.clone())]);
        let mut answer = self.ask(Method::GET, &path, &by_name, &Bytes::new()).await?;
        if answer.status() == StatusCode::UNAUTHORIZED {
            // An access key may be limited to pushes. Everybody may read a public project.
            let request = Request::get(&path).header(name, value).extension(AsVisitor);
            answer = self.node.exchange(request, Bytes::new(), PATIENCE).await.map_err(Trouble::All)?;
        }
        let audience = match answer.status() {
            StatusCode::OK => {
                let found = serde_json::from_slice::<Value>(answer.body()).unwrap_or_default();
                Audience::public_if(found["metadata"]["public"] != "false")
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND => Audience::Private,
            _ => return Err(self.refused(&answer)),
        };
        self.audiences.borrow_mut().insert(project.clone(), audience);
        Ok(audience)
    }

    /// The headers that mark a request as an import's. With a digest, the node refuses to move pushed tags to it.
    fn import_headers(&self, digest: Option<&Digest>) -> HeaderMap {
        let mut headers = HeaderMap::from_iter([flag("portolan-import")]);
        let digest =
            digest.filter(|_| !self.overrides && !self.is_cache.get()).and_then(|it| it.to_string().parse().ok());
        headers.extend(digest.map(|digest| (http::HeaderName::from_static("portolan-import-digest"), digest)));
        headers
    }

    /// Makes a repository the current one. A project that the caller can't read counts as an ordinary one.
    pub(super) async fn enter(&self, repository: &RepositoryName) -> Result<(), Trouble> {
        if !self.may_fill {
            return Ok(());
        }
        let by_name = HeaderMap::from_iter([flag("x-is-resource-name")]);
        let answer =
            self.ask(Method::GET, &transport::project(repository.project_str()), &by_name, &Bytes::new()).await?;
        self.is_cache
            .set(serde_json::from_slice::<Value>(answer.body()).is_ok_and(|it| it["registries"][0].is_string()));
        Ok(())
    }

    fn request(&self, method: Method, path: &str) -> http::request::Builder {
        let request = Request::builder().method(method).uri(path);
        if self.is_cache.get() { request.header("portolan-fill", "cache") } else { request }
    }

    /// Checks that the node accepts this process's credentials.
    pub(super) async fn greet(&self) -> Result<(), Failure> {
        let answer = self.node.exchange(Request::get("/v2/"), Bytes::new(), PATIENCE).await?;
        if answer.status() == StatusCode::OK { Ok(()) } else { Err(self.refusal(&answer)) }
    }

    fn refusal(&self, answer: &Response<Bytes>) -> Failure {
        self.node.refusal(&Answer { status: answer.status(), body: answer.body().clone() })
    }

    /// Converts a rejection that affects only one item.
    fn refused(&self, answer: &Response<Bytes>) -> Trouble {
        let cause = self.refusal(answer).cause;
        if cause.contains("(DIGEST_INVALID)") {
            return Trouble::Damaged(format!("the source's data does not match its digest: {cause}"));
        }
        Trouble::One(cause)
    }

    /// Sends a request, retrying until there is a response.
    async fn ask(
        &self,
        method: Method,
        path: &str,
        headers: &HeaderMap,
        body: &Bytes,
    ) -> Result<Response<Bytes>, Trouble> {
        let mut tries = 1;
        loop {
            let mut request = self.request(method.clone(), path);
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
            let pause = asked.unwrap_or(BACKOFF.delay(tries)).min(BACKOFF.max);
            tries += 1;
            self.clock.sleep(pause).await;
        }
    }

    /// Sends a `HEAD`, to which the node confirms only what it stores whole. `None` for a cache, which would ask its
    /// upstream. If the caller may not push, the push itself reports that.
    async fn head(&self, path: &str, digest: Option<&Digest>) -> Result<Option<Response<Bytes>>, Trouble> {
        if self.is_cache.get() {
            return Ok(None);
        }
        self.ask(Method::HEAD, path, &self.import_headers(digest), &Bytes::new()).await.map(Some)
    }

    /// Whether a repository has this blob.
    pub(super) async fn has(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool, Trouble> {
        let answer = self.head(&format!("/v2/{repository}/blobs/{digest}"), None).await?;
        Ok(answer.is_some_and(|answer| answer.status() == StatusCode::OK))
    }

    /// Returns the media type of a manifest, if the repository has it.
    pub(super) async fn media_type(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<MediaType>, Trouble> {
        let answer = self.head(&format!("/v2/{repository}/manifests/{digest}"), None).await?;
        let answer = answer.filter(|answer| answer.status() == StatusCode::OK);
        Ok(answer.and_then(|answer| MediaType::from_header(text(&answer, CONTENT_TYPE.as_str())?).ok()))
    }

    /// Returns the state of a tag that should name `digest`.
    pub(super) async fn tag_state(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> Result<TagState, Trouble> {
        let Some(answer) = self.head(&format!("/v2/{repository}/manifests/{tag}"), Some(digest)).await? else {
            return Ok(TagState::Free);
        };
        let named: Option<Digest> = text(&answer, "docker-content-digest").and_then(|text| text.parse().ok());
        Ok(match answer.status() {
            StatusCode::OK if named == Some(*digest) => TagState::Set,
            StatusCode::CONFLICT => TagState::Pushed,
            _ => TagState::Free,
        })
    }

    /// Mounts a blob from another repository of the node, or starts an upload.
    pub(super) async fn begin(&self, repository: &RepositoryName, digest: &Digest) -> Result<Begun, Trouble> {
        let mount = if self.is_cache.get() { String::new() } else { format!("?mount={digest}") };
        let path = format!("/v2/{repository}/blobs/uploads/{mount}");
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
        // The chunk arrived but the response was lost, so the node rejects the retry as a duplicate.
        let twice = || text(&answer, RANGE.as_str()) == Some(format!("0-{}", end.saturating_sub(1)).as_str());
        match answer.status() {
            StatusCode::ACCEPTED => upload.location = location(&answer)?,
            StatusCode::RANGE_NOT_SATISFIABLE if twice() => {}
            _ => return Err(self.refused(&answer)),
        }
        upload.at = end;
        Ok(())
    }

    /// Sends the last bytes of a blob; the node verifies the whole against the digest.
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
            // The upload finished, but the response was lost.
            StatusCode::NOT_FOUND if self.has(repository, digest).await? => Ok(()),
            _ => Err(self.refused(&answer)),
        }
    }

    /// Cancels an upload. If that fails too, the upload expires by itself.
    pub(super) async fn cancel(&self, upload: &Upload) {
        let _ = self.node.exchange(self.request(Method::DELETE, &upload.location), Bytes::new(), PATIENCE).await;
    }

    /// Pushes a manifest under its digest and these tags.
    pub(super) async fn publish(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        (bytes, media_type): (&Bytes, &MediaType),
        tags: &[Tag],
        time: Option<SourceTime>,
        is_partial: bool,
    ) -> Result<(), Trouble> {
        let mut headers = self.import_headers(Some(digest));
        headers.extend(time.and_then(SourceTime::header));
        headers.extend(media_type.as_str().parse().ok().map(|kind| (CONTENT_TYPE, kind)));
        headers.extend(is_partial.then(|| flag("portolan-partial-index")));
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

const fn flag(name: &'static str) -> (http::HeaderName, http::HeaderValue) {
    (http::HeaderName::from_static(name), http::HeaderValue::from_static("true"))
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

/// Returns the upload location. Only the path is used, because the node's address is known.
fn location(answer: &Response<Bytes>) -> Result<String, Trouble> {
    let uri: Option<http::Uri> = text(answer, LOCATION.as_str()).and_then(|text| text.parse().ok());
    let path = uri.and_then(|uri| uri.path_and_query().map(|path| path.as_str().to_owned()));
    path.ok_or_else(|| Trouble::All(Failure::new(Code::Unexpected, "the node does not say where to send a blob")))
}
