//! Pushes to an upstream and deletes there: blob uploads in one or several requests, mounts, and manifests.

use std::fmt;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, RANGE};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use protocol::{Digest, MediaType, Reference};

use crate::config::UpstreamTimeouts;
use crate::error::{Stage, UpstreamError, UpstreamViolation};
use crate::name::RemoteName;
use crate::outgoing::Outgoing;
use crate::pool::{Answer, Question, Size};
use crate::target::{RemoteUrl, encode};
use crate::timeout::within;
use crate::writing::{UpstreamWriteError, bare, location, refusal};
use crate::{SourceTime, UpstreamClient};

/// Names the registry where a change was first made. A Portolan refuses its own changes when they come back.
pub const REPLICATED_FROM: HeaderName = HeaderName::from_static("portolan-replicated-from");

/// The status of that refusal: 508 Loop Detected would count as an outage.
const CAME_BACK: u16 = 412;

const PUSH: &str = "pull,push";
const OCTETS: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// An unfinished upload at an upstream.
#[derive(Clone, Debug)]
pub struct RemoteUpload {
    place: RemoteUrl,
    scope: String,
    /// The number of bytes that the upstream has.
    pub offset: u64,
    /// The smallest chunk that the upstream takes.
    pub least_chunk: u64,
}

impl RemoteUpload {
    /// Its address, for [`UpstreamClient::resume_upload`]. It may be signed, so it belongs in no log.
    #[must_use]
    pub fn address(&self) -> String {
        format!("{}{}", self.place.origin, self.place.path)
    }
}

/// The bytes of an upload.
pub trait UploadSource: Send {
    /// The error of a failed read.
    type Error: From<UpstreamWriteError> + Send;

    /// At least one and at most `most` bytes from `offset` on.
    fn piece(&mut self, offset: u64, most: u64) -> impl Future<Output = Result<Bytes, Self::Error>> + Send;
}

/// The upstream's result for a manifest push or a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteChange {
    /// It is done.
    Done,
    /// It is done, and the manifest is listed by the referrers API.
    DoneAndListed,
    /// Nothing: the change was first made there.
    CameFromThere,
}

fn header(text: impl fmt::Display) -> Option<HeaderValue> {
    HeaderValue::try_from(text.to_string()).ok()
}

/// A request without a body. Some servers insist on the length.
fn empty(method: Method) -> Question {
    Question { headers: HeaderMap::from_iter([(CONTENT_LENGTH, HeaderValue::from(0))]), ..bare(method) }
}

impl UpstreamClient {
    /// Whether a repository has a blob, asked as a client that is about to push.
    pub async fn has_blob(&self, repository: &RemoteName, digest: &Digest) -> Result<bool, UpstreamError> {
        let place = self.below(repository, &format!("blobs/{digest}"));
        let (answer, _) = self.write(&self.scope(repository, PUSH), place, &bare(Method::HEAD)).await?;
        let status = answer.status();
        answer.leave().await;
        Ok(status.is_success() || status.is_redirection())
    }

    /// Begins an upload, or mounts the blob from another repository. `None`: it was mounted. At ECR a missing repository
    /// is created; not before it refuses, so that its templates for new repositories apply.
    pub async fn begin_upload(
        &self,
        repository: &RemoteName,
        mount: Option<(&Digest, &RemoteName)>,
    ) -> Result<Option<RemoteUpload>, UpstreamWriteError> {
        let scope = self.scope(repository, PUSH);
        let (mut path, mut wanted) = ("blobs/uploads/".to_owned(), scope.clone());
        if let Some((digest, from)) = mount {
            path = format!("{path}?mount={digest}&from=");
            encode(&mut path, &self.0.remote(from));
            wanted = format!("{scope} {}", self.scope(from, "pull"));
        }
        let (place, question) = (self.below(repository, &path), empty(Method::POST));
        let (mut answer, mut at) = self.write(&wanted, place.clone(), &question).await?;
        if answer.status() == 404
            && let Some((ecr, signer)) = self.0.tokens.keyring.ecr().await?
        {
            answer.leave().await;
            ecr.create_repository(&signer, repository).await?;
            (answer, at) = self.write(&wanted, place, &question).await?;
        }
        let upload = match answer.status().as_u16() {
            201 if mount.is_some() => None,
            202 => {
                let place = location(&answer, &at)?.ok_or_else(|| answer.fault(UpstreamViolation::Redirect))?;
                let least = answer.header("oci-chunk-min-length")?.and_then(|text| text.parse().ok());
                Some(RemoteUpload { place, scope, offset: 0, least_chunk: least.unwrap_or(0) })
            }
            _ => return Err(refusal(answer).await),
        };
        answer.leave().await;
        Ok(upload)
    }

    /// Asks how far an earlier upload has come. `None`: it can't be continued.
    ///
    /// # Errors
    /// [`UpstreamError`], if asking again later may help.
    pub async fn resume_upload(
        &self,
        repository: &RemoteName,
        address: &str,
    ) -> Result<Option<RemoteUpload>, UpstreamError> {
        let Some(place) = RemoteUrl::parse(address) else { return Ok(None) };
        let scope = self.scope(repository, PUSH);
        let (answer, at) = match self.write(&scope, place, &bare(Method::GET)).await {
            Ok(answered) => answered,
            Err(UpstreamError::Failing { status: 500, .. } | UpstreamError::Hostile { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        let range = answer.header(RANGE.as_str()).ok().flatten().filter(|_| answer.status().is_success());
        let last = range.and_then(|range| range.trim_start_matches("bytes=").strip_prefix("0-")?.parse::<u64>().ok());
        let place = location(&answer, &at).ok().flatten().unwrap_or(at);
        answer.leave().await;
        // `0-0` is what registries say of an empty upload too.
        let offset = last.filter(|last| *last > 0).and_then(|last| last.checked_add(1));
        Ok(offset.map(|offset| RemoteUpload { place, scope, offset, least_chunk: 0 }))
    }

    /// Sends the next `length` bytes of an upload in one request, as the source gives them. `is_whole`: they are the whole
    /// blob, which is sent without `Content-Range`, because some registries take no chunks.
    ///
    /// # Errors
    /// Those of the source, and [`UpstreamWriteError`].
    pub async fn send_part<S: UploadSource>(
        &self,
        upload: &mut RemoteUpload,
        (length, is_whole): (u64, bool),
        source: &mut S,
    ) -> Result<(), S::Error> {
        let (inner, end) = (&*self.0, upload.offset + length);
        let failed = |error: UpstreamError| S::Error::from(error.into());
        inner.may_ask(self.1).map_err(failed)?;
        let _turn = inner.turn(self.1, Size::Large).await.map_err(failed)?;
        inner.keep_pace(self.1).await.map_err(failed)?;
        let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, OCTETS)]);
        let range = header(format_args!("{}-{}", upload.offset, end.saturating_sub(1))).filter(|_| !is_whole);
        headers.extend(range.map(|range| (CONTENT_RANGE, range)));
        let shown = self.shown_at(&upload.place, &upload.scope).await.map_err(failed)?;
        headers.extend(shown.map(|shown| (AUTHORIZATION, shown)));
        let question = Question { method: Method::PATCH, headers, body: Bytes::new(), size: Size::Large };
        let answer = self.stream(&upload.place, &question, upload.offset..end, source).await?;
        let answer = answer.and_then(|answer| self.unless_failing(answer));
        self.record_outcome(answer.as_ref().err());
        let answer = answer.map_err(failed)?;
        if !answer.status().is_success() {
            return Err(refusal(answer).await.into());
        }
        if let Some(next) = location(&answer, &upload.place).map_err(failed)? {
            upload.place = next;
        }
        upload.offset = end;
        answer.leave().await;
        Ok(())
    }

    /// The outer error is the source's.
    async fn stream<S: UploadSource>(
        &self,
        place: &RemoteUrl,
        question: &Question,
        range: std::ops::Range<u64>,
        source: &mut S,
    ) -> Result<Result<Answer, UpstreamError>, S::Error> {
        let (inner, clock) = (&*self.0, &*self.0.io.clock);
        let (sender, body) = Outgoing::streamed(range.end - range.start);
        // The first chunks also wait for a connection, and the last ones for the buffers of a slow link.
        let patience = UpstreamTimeouts::FIRST;
        let feed = async {
            let mut at = range.start;
            while at < range.end {
                let piece = source.piece(at, range.end - at).await?;
                at += piece.len() as u64;
                let pause = self.take_bytes(piece.len() as u64);
                if !pause.is_zero() {
                    clock.sleep(pause).await;
                }
                match within(clock, &place.origin, Stage::Body, patience, sender.send(piece)).await {
                    Ok(Ok(())) => {}
                    // The request has ended, and its outcome says why.
                    Ok(Err(_)) => break,
                    Err(late) => return Ok(late),
                }
            }
            clock.sleep(patience).await;
            Ok::<_, S::Error>(crate::pool::late(&place.origin, Stage::Answer, patience))
        };
        tokio::select! {
            answer = inner.pool.send_streamed(place, question, body) => Ok(answer),
            late = feed => late.map(Err),
        }
    }

    fn take_bytes(&self, count: u64) -> std::time::Duration {
        let now = self.0.io.clock.monotonic();
        self.0.bytes.lock().take(now, count)
    }

    /// Ends an upload with its last bytes, which may be none.
    pub async fn finish_upload(
        &self,
        upload: RemoteUpload,
        digest: &Digest,
        rest: Bytes,
    ) -> Result<(), UpstreamWriteError> {
        let RemoteUpload { mut place, scope, .. } = upload;
        place.path.push_str(if place.path.contains('?') { "&digest=" } else { "?digest=" });
        encode(&mut place.path, &digest.to_string());
        self.0.io.clock.sleep(self.take_bytes(rest.len() as u64)).await;
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, OCTETS), (CONTENT_LENGTH, HeaderValue::from(rest.len()))]);
        let question = Question { method: Method::PUT, headers, body: rest, size: Size::Large };
        let (answer, _) = self.write(&scope, place, &question).await?;
        if !answer.status().is_success() {
            return Err(refusal(answer).await);
        }
        answer.leave().await;
        Ok(())
    }

    /// Pushes a manifest. `origin`: the registry where this change was first made.
    ///
    /// # Errors
    /// [`UpstreamWriteError`], also if the upstream stored it under another digest.
    pub async fn put_manifest(
        &self,
        (repository, reference): (&RemoteName, &Reference),
        (media_type, bytes): (&MediaType, Bytes),
        origin: &str,
        source_time: Option<SourceTime>,
    ) -> Result<RemoteChange, UpstreamWriteError> {
        let mut question = Question { body: bytes, ..bare(Method::PUT) };
        question.headers.extend(header(media_type.as_str()).map(|said| (CONTENT_TYPE, said)));
        question.headers.extend(source_time.and_then(SourceTime::header));
        question.headers.extend(header(origin).map(|origin| (REPLICATED_FROM, origin)));
        let place = self.below(repository, &format!("manifests/{reference}"));
        let (answer, _) = self.write(&self.scope(repository, PUSH), place, &question).await?;
        if let Some(found) = answer.header("docker-content-digest")?.and_then(|text| text.parse::<Digest>().ok()) {
            let expected = Digest::of(found.algorithm(), &question.body);
            if answer.status().is_success() && found != expected {
                return Err(answer.fault(UpstreamViolation::Digest { expected, found }).into());
            }
        }
        changed(answer).await
    }

    /// Whether tags are deleted by the vendor's own API.
    ///
    /// # Errors
    /// [`UpstreamError`] if the login can't be read.
    pub async fn deletes_by_vendor_api(&self) -> Result<bool, UpstreamError> {
        Ok(self.is_docker_hub() || self.0.tokens.keyring.ecr().await?.is_some())
    }

    /// Deletes a manifest, or a tag where the upstream can do that: by the vendor's API if there is one.
    pub async fn delete_manifest(
        &self,
        (repository, reference): (&RemoteName, &Reference),
        origin: &str,
    ) -> Result<RemoteChange, UpstreamWriteError> {
        if let Some((ecr, signer)) = self.0.tokens.keyring.ecr().await? {
            return ecr.delete_image(&signer, (repository, reference)).await.map(|()| RemoteChange::Done);
        }
        if let Reference::Tag(tag) = reference
            && self.is_docker_hub()
        {
            return self.delete_hub_tag(repository, tag).await.map(|()| RemoteChange::Done);
        }
        let mut question = bare(Method::DELETE);
        question.headers.extend(header(origin).map(|origin| (REPLICATED_FROM, origin)));
        let place = self.below(repository, &format!("manifests/{reference}"));
        let (answer, _) = self.write(&self.scope(repository, "pull,delete"), place, &question).await?;
        changed(answer).await
    }
}

async fn changed(answer: Answer) -> Result<RemoteChange, UpstreamWriteError> {
    let has = |name: &str| answer.head.headers.contains_key(name);
    let change = match answer.status().as_u16() {
        200..300 if has("oci-subject") => RemoteChange::DoneAndListed,
        200..300 => RemoteChange::Done,
        CAME_BACK if has(REPLICATED_FROM.as_str()) => RemoteChange::CameFromThere,
        _ => return Err(refusal(answer).await),
    };
    answer.leave().await;
    Ok(change)
}
