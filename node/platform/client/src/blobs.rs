//! Streaming of an upstream's blobs. [`UpstreamBlobStream`] owns a blob's connection, and closes it if it is dropped
//! early.

use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, RANGE};
use http::{HeaderMap, HeaderValue, Method};
use protocol::Digest;

use crate::UpstreamClient;
use crate::config::UpstreamTimeouts;
use crate::error::{Stage, UpstreamError, UpstreamViolation};
use crate::guard::Guard;
use crate::name::RemoteName;
use crate::pool::{Answer, Body, Size, late};
use crate::request::UpstreamRequest;
use crate::timeout::within;

impl UpstreamClient {
    /// Opens a blob, from `from` on if the upstream supports that: [`UpstreamBlobStream::offset`] gives the actual
    /// start. `known` is its length in the manifest, used if the upstream states none. Returns `None` if there is no
    /// such blob. The bytes are not verified against the digest.
    pub async fn blob(
        &self,
        repository: &RemoteName,
        digest: &Digest,
        known: Option<u64>,
        from: u64,
    ) -> Result<Option<UpstreamBlobStream>, UpstreamError> {
        let path = format!("blobs/{digest}");
        let mut offset = from;
        let (answer, size) = loop {
            let answer = match self.0.ask(self.1, &get(repository, &path, offset)).await {
                Err(UpstreamError::Denied { .. } | UpstreamError::LayersBlocked { .. }) if offset > 0 => {
                    offset = 0;
                    continue;
                }
                answer => answer?,
            };
            self.0.check_layer_host(&answer, known)?;
            match answer.status().as_u16() {
                200 => {
                    offset = 0;
                    let size = answer.body.length().or(known);
                    break (answer, size);
                }
                404 => {
                    answer.leave().await;
                    return Ok(None);
                }
                status if offset == 0 => return Err(answer.fault(UpstreamViolation::Status(status))),
                status => {
                    let size = self.part(&answer, known, offset).filter(|_| status == 206);
                    if size.is_some() {
                        break (answer, size);
                    }
                }
            }
            // It refuses ranges, or sends a useless one. The whole blob may still be available.
            tracing::debug!(upstream = %self.0.terms.origin, status = %answer.status(), from, "no part of a blob is had");
            answer.leave().await;
            offset = 0;
        };
        let size = match size {
            Some(size) => size,
            None => self.size(repository, &path).await?.ok_or_else(|| answer.fault(UpstreamViolation::NoLength))?,
        };
        answer.plain()?;
        if size > self.0.terms.limits.blob {
            return Err(answer.fault(UpstreamViolation::TooLarge(self.0.terms.limits.blob)));
        }
        Ok(Some(UpstreamBlobStream {
            body: answer.body,
            upstream: self.clone(),
            size,
            offset,
            at: offset,
            due: Duration::ZERO,
            waited: Duration::ZERO,
            fetched: 0,
        }))
    }

    /// Returns a blob's length without downloading it; `None` if there is no such blob or no length is stated.
    pub async fn blob_size(&self, repository: &RemoteName, digest: &Digest) -> Result<Option<u64>, UpstreamError> {
        self.size(repository, &format!("blobs/{digest}")).await
    }

    /// Requests a blob's length, for upstreams that do not send it with the bytes.
    async fn size(&self, repository: &RemoteName, path: &str) -> Result<Option<u64>, UpstreamError> {
        let ask = UpstreamRequest {
            repository: Some(repository),
            path,
            method: Method::HEAD,
            headers: HeaderMap::new(),
            size: Size::Small,
        };
        let answer = self.0.ask(self.1, &ask).await?;
        let size = if answer.status().as_u16() == 200 { answer.header(CONTENT_LENGTH.as_str())? } else { None };
        let size = size.and_then(|text| text.parse().ok());
        answer.leave().await;
        Ok(size)
    }

    /// Returns the total length if the response is the requested range, up to the end.
    fn part(&self, answer: &Answer, known: Option<u64>, from: u64) -> Option<u64> {
        let (start, end, said) = answer.header(CONTENT_RANGE.as_str()).ok()?.and_then(content_range)?;
        let size = said.or(known)?;
        let is_rest = start == from && end.checked_add(1) == Some(size);
        (is_rest || !self.0.guards.has(Guard::Part)).then_some(size)
    }
}

/// Builds the request for a blob from this offset on.
fn get<'a>(repository: &'a RemoteName, path: &'a str, from: u64) -> UpstreamRequest<'a> {
    let range = (from > 0).then(|| HeaderValue::try_from(format!("bytes={from}-")).ok()).flatten();
    let headers = range.into_iter().map(|range| (RANGE, range)).collect();
    UpstreamRequest { repository: Some(repository), path, method: Method::GET, headers, size: Size::Large }
}

/// Parses the first byte, last byte and size of `bytes 5-9/10`. An unknown size is `*`.
fn content_range(text: &str) -> Option<(u64, u64, Option<u64>)> {
    let (range, size) = text.strip_prefix("bytes ")?.split_once('/')?;
    let (start, end) = range.split_once('-')?;
    let size = if size.trim() == "*" { None } else { Some(size.trim().parse().ok()?) };
    Some((start.trim().parse().ok()?, end.trim().parse().ok()?, size))
}

/// A blob that is being downloaded.
pub struct UpstreamBlobStream {
    body: Body,
    upstream: UpstreamClient,
    size: u64,
    offset: u64,
    at: u64,
    // The time at which the rate limit allows the next bytes.
    due: Duration,
    // The time waited and the bytes received since the last speed check.
    waited: Duration,
    fetched: u64,
}

impl UpstreamBlobStream {
    /// The size of the whole blob in bytes, as the upstream states it.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// The offset of the first byte: the requested one, or 0 if the upstream sends only the whole.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the next bytes; `None` at the end, which comes exactly at [`UpstreamBlobStream::size`]. Cancel-safe.
    ///
    /// # Errors
    /// [`UpstreamError`]. The bytes received before are still valid, and the download can resume after them.
    pub async fn next(&mut self) -> Result<Option<Bytes>, UpstreamError> {
        let inner = &*self.upstream.0;
        let (clock, guards, patience) = (&inner.io.clock, inner.guards, inner.terms.patience);
        let early = self.due.saturating_sub(clock.monotonic());
        if !early.is_zero() {
            clock.sleep(early).await;
        }
        let (began, origin) = (clock.monotonic(), self.body.origin.clone());
        let next = if guards.has(Guard::Stall) {
            within(&**clock, &origin, Stage::Body, patience.stall, self.body.next()).await??
        } else {
            self.body.next().await?
        };
        let now = clock.monotonic();
        self.waited += now.saturating_sub(began);
        let wrong = |found| UpstreamError::Hostile {
            host: origin.host().into(),
            fault: UpstreamViolation::Length { expected: self.size, found },
        };
        let Some(bytes) = next else {
            let short = guards.has(Guard::Length) && self.at < self.size;
            return if short { Err(wrong(self.at)) } else { Ok(None) };
        };
        self.at += bytes.len() as u64;
        if guards.has(Guard::Length) && self.at > self.size {
            return Err(wrong(self.size + 1));
        }
        self.fetched += bytes.len() as u64;
        if self.waited >= UpstreamTimeouts::WINDOW {
            if guards.has(Guard::Drip) && self.fetched < patience.slowest * self.waited.as_secs() {
                return Err(late(&origin, Stage::Speed, self.waited));
            }
            (self.waited, self.fetched) = (Duration::ZERO, 0);
        }
        let pause = inner.bytes.lock().take(now, bytes.len() as u64);
        self.due = now + pause;
        Ok(Some(bytes))
    }
}

impl std::fmt::Debug for UpstreamBlobStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "UpstreamBlobStream({} of {} from {})", self.at, self.size, self.body.origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_says_where_it_stands() {
        assert_eq!(content_range("bytes 5-9/10"), Some((5, 9, Some(10))));
        assert_eq!(content_range("bytes 5-9/*"), Some((5, 9, None)));
        for bad in ["", "bytes */10", "bytes 5-9/x", "5-9/10", "bytes 5-/10", "bytes -9/10", "bytes 5-9"] {
            assert_eq!(content_range(bad), None, "{bad}");
        }
    }
}
