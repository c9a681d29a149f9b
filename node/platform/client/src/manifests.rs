//! Manifests of an upstream: resolving tags, and fetching and verifying the bytes.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, ETAG, IF_MODIFIED_SINCE, IF_NONE_MATCH, LAST_MODIFIED};
use http::{HeaderMap, HeaderValue, Method};
use protocol::manifest::MAX_BYTES;
use protocol::{Digest, Manifest, MediaType, Reference};
use serde::{Deserialize, Serialize};

use crate::dial::hostile;
use crate::error::{UpstreamError, UpstreamViolation};
use crate::guard::{Guard, Guards};
use crate::name::RemoteName;
use crate::pool::{Answer, Size};
use crate::request::UpstreamRequest;
use crate::target::RemoteOrigin;
use crate::{Inner, UpstreamClient};

/// Longest validator that is kept.
const MAX_VALIDATOR: usize = 256;
/// Larger manifests are hashed and parsed off the async threads.
const LARGE: usize = 256 * 1024;
/// The header that names a manifest.
const DIGEST: &str = "docker-content-digest";
/// The manifest types that this registry stores, the general before the particular.
const KINDS: HeaderValue = HeaderValue::from_static(
    "application/vnd.oci.image.index.v1+json, application/vnd.docker.distribution.manifest.list.v2+json, \
     application/vnd.oci.image.manifest.v1+json, application/vnd.docker.distribution.manifest.v2+json",
);

/// The cache validators of a response, sent back in a conditional request to save the download.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Validators {
    /// Its `ETag`.
    pub etag: Option<Arc<str>>,
    /// Its `Last-Modified`.
    pub modified: Option<Arc<str>>,
}

impl Validators {
    fn read(headers: &HeaderMap) -> Self {
        let short = |name| {
            let text = headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
            text.filter(|text| text.len() <= MAX_VALIDATOR).map(Arc::from)
        };
        Self { etag: short(ETAG), modified: short(LAST_MODIFIED) }
    }

    fn write(&self, headers: &mut HeaderMap) -> bool {
        let value = |text: &Option<Arc<str>>| text.as_deref().and_then(|text| HeaderValue::from_str(text).ok());
        headers.extend(value(&self.etag).map(|etag| (IF_NONE_MATCH, etag)));
        headers.extend(value(&self.modified).map(|modified| (IF_MODIFIED_SINCE, modified)));
        headers.contains_key(IF_NONE_MATCH) || headers.contains_key(IF_MODIFIED_SINCE)
    }
}

/// A manifest as an upstream describes it. Its digest is unverified until the bytes are fetched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    /// Its digest.
    pub digest: Digest,
    /// Its media type.
    pub media_type: MediaType,
    /// Its length in bytes.
    pub size: u64,
    /// The validators for a conditional request.
    pub validators: Validators,
}

/// A manifest that was verified against its digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedManifest {
    /// Its exact bytes, no more than [`MAX_BYTES`].
    pub bytes: Bytes,
    /// Their digest.
    pub digest: Digest,
    /// Its media type.
    pub media_type: MediaType,
    /// The validators for a conditional request.
    pub validators: Validators,
}

/// An upstream's response to a manifest request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ManifestAnswer {
    /// The known manifest is still current.
    NotModified,
    /// The manifest.
    Here(VerifiedManifest),
    /// There is none.
    Absent,
}

impl UpstreamClient {
    /// Resolves a reference without the bytes, usually in one cheap request. `None`: there is no such manifest.
    ///
    /// # Errors
    /// [`UpstreamError`]. Many registries return [`UpstreamError::Denied`] for what does not exist.
    pub async fn head(
        &self,
        repository: &RemoteName,
        reference: &Reference,
    ) -> Result<Option<Described>, UpstreamError> {
        let headers = HeaderMap::from_iter([(ACCEPT, KINDS)]);
        let path = format!("manifests/{reference}");
        let ask = UpstreamRequest {
            repository: Some(repository),
            path: &path,
            method: Method::HEAD,
            headers,
            size: Size::Small,
        };
        let answer = self.0.ask(self.1, &ask).await?;
        let described = match answer.status().as_u16() {
            200 => described(&answer, reference)?.map(Some),
            404 => return self.0.confirm_absence(answer).await.map(|()| None),
            // Some registries do not support HEAD.
            405 | 501 => None,
            status => return Err(answer.fault(UpstreamViolation::Status(status))),
        };
        answer.leave().await;
        if let Some(described) = described {
            return Ok(described);
        }
        // Without a full description, fetch the manifest itself.
        Ok(match self.manifest(repository, reference, None).await? {
            ManifestAnswer::Here(VerifiedManifest { bytes, digest, media_type, validators }) => {
                Some(Described { digest, media_type, size: bytes.len() as u64, validators })
            }
            ManifestAnswer::Absent | ManifestAnswer::NotModified => None,
        })
    }

    /// Fetches a manifest, and verifies it against the requested digest or the one that the upstream declares. With
    /// `known`, the bytes are sent only if they have changed.
    #[base::boxed]
    pub async fn manifest(
        &self,
        repository: &RemoteName,
        reference: &Reference,
        known: Option<&Validators>,
    ) -> Result<ManifestAnswer, UpstreamError> {
        let mut headers = HeaderMap::from_iter([(ACCEPT, KINDS)]);
        let conditional = known.is_some_and(|known| known.write(&mut headers));
        let path = format!("manifests/{reference}");
        let ask = UpstreamRequest {
            repository: Some(repository),
            path: &path,
            method: Method::GET,
            headers,
            size: Size::Small,
        };
        let answer = self.0.ask(self.1, &ask).await?;
        match answer.status().as_u16() {
            200 => self.0.here(answer, reference).await.map(ManifestAnswer::Here),
            304 if conditional => {
                answer.leave().await;
                Ok(ManifestAnswer::NotModified)
            }
            404 => self.0.confirm_absence(answer).await.map(|()| ManifestAnswer::Absent),
            status => Err(answer.fault(UpstreamViolation::Status(status))),
        }
    }
}

/// Describes a manifest from the response headers, if they are complete.
fn described(answer: &Answer, reference: &Reference) -> Result<Option<Described>, UpstreamError> {
    let digest = match reference {
        Reference::Digest(digest) => Some(*digest),
        Reference::Tag(_) => claimed(answer)?,
    };
    let media_type = answer.header(CONTENT_TYPE.as_str())?.and_then(|text| MediaType::from_header(text).ok());
    let size = answer.header(CONTENT_LENGTH.as_str())?.and_then(|text| text.parse().ok());
    let (Some(digest), Some(media_type), Some(size)) = (digest, media_type, size) else { return Ok(None) };
    if size > MAX_BYTES as u64 {
        return Err(answer.fault(UpstreamViolation::TooLarge(MAX_BYTES as u64)));
    }
    Ok(Some(Described { digest, media_type, size, validators: Validators::read(&answer.head.headers) }))
}

/// The digest that the upstream declares.
fn claimed(answer: &Answer) -> Result<Option<Digest>, UpstreamError> {
    let Some(text) = answer.header(DIGEST)? else { return Ok(None) };
    text.parse().map(Some).map_err(|_| answer.fault(UpstreamViolation::Unreadable(DIGEST)))
}

impl Inner {
    async fn here(&self, answer: Answer, reference: &Reference) -> Result<VerifiedManifest, UpstreamError> {
        let said = answer.header(CONTENT_TYPE.as_str())?.map(MediaType::from_header).transpose();
        let said = said.map_err(|_| answer.fault(UpstreamViolation::Unreadable("content-type")))?;
        let expected = match reference {
            Reference::Digest(digest) => Some((Guard::Digest, *digest)),
            Reference::Tag(_) => claimed(&answer)?.map(|digest| (Guard::Claim, digest)),
        };
        let (origin, validators) = (answer.origin().clone(), Validators::read(&answer.head.headers));
        let bytes = answer.whole(MAX_BYTES as u64).await?;
        let (guards, body) = (self.guards, bytes.clone());
        let evaluate = move || evaluate(&origin, &body, expected, said.as_ref(), guards);
        let (digest, media_type) = if bytes.len() < LARGE {
            evaluate()?
        } else {
            let evaluated = self.io.scope.run_blocking("manifest of an upstream", evaluate).await;
            evaluated.map_err(|lost| UpstreamError::Terms(lost.to_string()))??
        };
        Ok(VerifiedManifest { bytes, digest, media_type, validators })
    }
}

/// Validates a manifest, and returns its digest and media type.
fn evaluate(
    origin: &RemoteOrigin,
    body: &[u8],
    expected: Option<(Guard, Digest)>,
    said: Option<&MediaType>,
    guards: Guards,
) -> Result<(Digest, MediaType), UpstreamError> {
    let found = match &expected {
        Some((_, expected)) => Digest::of(expected.algorithm(), body),
        None => Digest::sha256(body),
    };
    if let Some((guard, expected)) = expected
        && expected != found
        && guards.has(guard)
    {
        return Err(hostile(origin, UpstreamViolation::Digest { expected, found }));
    }
    let kind = match (Manifest::parse(body, said), said) {
        (Ok(manifest), _) => manifest.kind().media_type(),
        (Err(_), Some(said)) if !guards.has(Guard::Kind) => said.clone(),
        (Err(error), _) => return Err(hostile(origin, UpstreamViolation::Manifest(error))),
    };
    Ok((found, kind))
}
