//! The one place where the errors of other modules become status codes and messages.
//!
//! Matches here are exhaustive, so a new error does not compile until its response is chosen.

use api_types::fingerprint::PREVIEW_CHANGED;
use std::time::Duration;

use auth::AuthError;
use cache::CacheError;
use client::{REPLICATED_FROM, UpstreamError};
use http::header::{ALLOW, LOCATION, RANGE};
use http::{HeaderValue, StatusCode};
use model::ModelError;
use protocol::digest::DigestError;
use protocol::reference::ReferenceError;
use protocol::{Digest, RepositoryName, manifest};
use registry::{ArtifactError, BlobError, ChangeCameBack, ManifestError, PullRefusal, TagError, UploadError};
use serde_json::json;
use site::MeshError;
use storage::blobs::BlobStoreError;
use storage::error::InternalError;
use storage::meta::MetaError;
use storage::store::StoreError;
use storage::uploads as staging;
use transfer::FetchError;

use super::{Entry, Error};
use crate::challenge::Challenge;
use crate::query::QueryError;
use crate::v2::location;
use crate::v2::route::RouteError;

/// Most missing items named in one response.
const MAX_MISSING: usize = 64;

impl Error {
    /// Converts an authentication failure. The challenge depends on the request.
    #[must_use]
    pub fn authentication(error: AuthError, challenge: Challenge) -> Self {
        match error {
            AuthError::Invalid => Self::unauthorized(challenge.invalid_token(), error.to_string()),
            AuthError::Busy => Self::too_many(1, error.to_string()),
            AuthError::Slow(wait) => {
                Self::too_many(u32::try_from(wait.as_secs()).unwrap_or(u32::MAX).max(1), error.to_string())
            }
            AuthError::Meta(error) => error.into(),
            AuthError::Directory(error) => Self::internal(error),
        }
    }

    /// Converts an upload failure, with the session's offset where the client can use it.
    #[must_use]
    pub fn upload(error: UploadError, repository: &RepositoryName) -> Self {
        match error {
            UploadError::NoProject => Self::no_project(),
            UploadError::OutOfOrder { offset, id } => {
                let message = format!("this upload continues at byte {offset}: send from there");
                Self::new(StatusCode::RANGE_NOT_SATISFIABLE, "BLOB_UPLOAD_INVALID", message)
                    .text_header(LOCATION, location::upload(repository, &id))
                    .text_header(RANGE, location::progress(offset))
            }
            UploadError::WrongLength { claimed, actual } => Self::bad(
                "SIZE_INVALID",
                format!("Content-Range says {claimed} bytes and the body has {actual}: send the chunk again"),
            ),
            UploadError::Forbidden(refusal) => FetchError::Forbidden(refusal).into(),
            UploadError::Staging(error) => error.into(),
            UploadError::Internal(fault) => fault.into(),
        }
    }

    /// Converts an upstream failure; `absent` is the code for content that the upstream does not have.
    pub(crate) fn mirror(error: CacheError, absent: &'static str) -> Self {
        let seconds =
            |wait: Option<Duration>| wait.map_or(10, |wait| u32::try_from(wait.as_secs()).unwrap_or(u32::MAX));
        let message = error.summary();
        match &error {
            // Many registries deny access to content that does not exist.
            CacheError::Absent(_)
            | CacheError::NotPublic(_)
            | CacheError::NotTaken(_)
            | CacheError::Pinned
            | CacheError::Upstream(UpstreamError::Denied { .. }) => Self::absent(absent, message),
            CacheError::Upstream(UpstreamError::Limited { after, .. }) => {
                Self::too_many(seconds(*after).max(1), message)
            }
            CacheError::Upstream(upstream) => {
                Self::unavailable(seconds(upstream.retry_after()).max(1), message).cause(&error)
            }
            CacheError::Broken(_) | CacheError::Here(_) => Self::unavailable(10, message).cause(&error),
        }
    }

    fn no_project() -> Self {
        Self::absent(
            "NAME_UNKNOWN",
            "the project (the first part of the name) does not exist, and this node does not create projects on \
             push: create it first",
        )
    }

    fn read_only(cause: &str) -> Self {
        Self::unavailable(
            60,
            "the store of this node is read-only since a write to its disk failed; pulls still work, and an operator \
             has to look at the disk and restart the node",
        )
        .cause(cause)
    }

    fn full(cause: impl std::fmt::Display) -> Self {
        Self::unavailable(60, "this node has no room for uploads at the moment; deletes still work").cause(cause)
    }

    fn missing(blobs: &[Digest], children: &[Digest]) -> Self {
        let entry = |digest: &Digest, what: &str| Entry {
            code: "MANIFEST_BLOB_UNKNOWN",
            message: format!("the manifest names a {what} this repository does not hold: push that first").into(),
            detail: Some(json!({ "digest": digest })),
        };
        let all = blobs.iter().map(|d| entry(d, "blob")).chain(children.iter().map(|d| entry(d, "manifest")));
        let mut error =
            Self::absent("MANIFEST_BLOB_UNKNOWN", "the manifest names content this repository does not hold");
        let entries: Vec<_> = all.take(MAX_MISSING).collect();
        if !entries.is_empty() {
            error.0.entries = entries;
        }
        error
    }
}

impl From<QueryError> for Error {
    fn from(error: QueryError) -> Self {
        Self::bad("UNSUPPORTED", error.to_string())
    }
}

impl From<DigestError> for Error {
    fn from(error: DigestError) -> Self {
        let code = match error {
            DigestError::UnsupportedAlgorithm => "UNSUPPORTED",
            DigestError::NoColon | DigestError::WrongLength { .. } | DigestError::NotLowerHex => "DIGEST_INVALID",
        };
        Self::bad(code, error.to_string())
    }
}

impl From<ReferenceError> for Error {
    fn from(error: ReferenceError) -> Self {
        match error {
            ReferenceError::Tag => Self::bad("MANIFEST_INVALID", error.to_string()),
            ReferenceError::Digest(error) => error.into(),
        }
    }
}

impl From<RouteError> for Error {
    fn from(error: RouteError) -> Self {
        match error {
            RouteError::Unknown => Self::no_route(),
            RouteError::Name(name) => Self::bad("NAME_INVALID", name.to_string()),
            RouteError::Digest(digest) => digest.into(),
            RouteError::Reference(reference) => reference.into(),
            RouteError::UploadsWithoutSlash => Self::bad("BLOB_UPLOAD_INVALID", error.to_string()),
            RouteError::UploadId => Self::absent("BLOB_UPLOAD_UNKNOWN", error.to_string()),
        }
    }
}

impl From<MetaError> for Error {
    fn from(error: MetaError) -> Self {
        match &error {
            MetaError::ReadOnly(cause) => Self::read_only(cause),
            MetaError::Full => Self::full(&error),
            MetaError::Unavailable(cause) => Self::unavailable(1, cause.clone()),
            MetaError::Busy => Self::unavailable(1, "too many writes are waiting; try again shortly"),
            MetaError::Content(refusal) if refusal.is_for_authority() => {
                Self::new(StatusCode::FORBIDDEN, "DENIED", error.to_string()).for_authority()
            }
            MetaError::Immutable(_) | MetaError::Overridden(_) => {
                Self::new(StatusCode::PRECONDITION_FAILED, "PRECONDITION", error.to_string())
            }
            MetaError::OverQuota { used, adds, limit, .. } => {
                Self::new(StatusCode::FORBIDDEN, "DENIED", error.to_string())
                    .detail(json!({ "used": used, "adds": adds, "limit": limit }))
            }
            MetaError::Level(_) | MetaError::Content(_) => {
                Self::new(StatusCode::CONFLICT, "CONFLICT", error.to_string())
            }
            MetaError::Damaged(_) | MetaError::Engine(_) => Self::internal(&error),
        }
    }
}

impl From<BlobStoreError> for Error {
    fn from(error: BlobStoreError) -> Self {
        match &error {
            BlobStoreError::ReadOnly(cause) => Self::read_only(cause),
            BlobStoreError::Full => Self::full(&error),
            BlobStoreError::Bucket(cause) => Self::unavailable(5, cause.clone()),
            BlobStoreError::Io(_) => Self::internal(&error),
        }
    }
}

impl From<staging::StagingError> for Error {
    fn from(error: staging::StagingError) -> Self {
        use storage::uploads::StagingError;
        match &error {
            StagingError::Unknown => Self::absent("BLOB_UPLOAD_UNKNOWN", error.to_string()),
            StagingError::Busy => {
                Self::new(StatusCode::CONFLICT, "BLOB_UPLOAD_INVALID", error.to_string()).retry_after(1)
            }
            StagingError::TooMany { .. } => Self::too_many(10, error.to_string()),
            StagingError::TooLarge { limit } => Self::too_large(*limit, "a blob"),
            StagingError::DigestMismatch { expected, actual } => {
                Self::bad("DIGEST_INVALID", error.to_string()).detail(json!({ "expected": expected, "actual": actual }))
            }
            StagingError::Full(cause) => Self::full(cause),
            StagingError::ReadOnly(cause) => Self::read_only(cause),
            StagingError::Io(_) => Self::internal(&error),
        }
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Meta(error) => error.into(),
            StoreError::Blobs(error) => error.into(),
            StoreError::Uploads(error) => error.into(),
        }
    }
}

impl From<InternalError> for Error {
    fn from(fault: InternalError) -> Self {
        match fault {
            InternalError::Store(error) => error.into(),
            InternalError::Lost(lost) => Self::internal(lost),
        }
    }
}

impl From<BlobError> for Error {
    fn from(error: BlobError) -> Self {
        match error {
            BlobError::Unknown => Self::absent("BLOB_UNKNOWN", error.to_string()),
            BlobError::Damaged => Self::unavailable(60, error.to_string()),
            BlobError::Pinned { by } => Self::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "UNSUPPORTED",
                "a manifest of this repository needs this blob: delete that manifest first",
            )
            .header(ALLOW, HeaderValue::from_static("GET, HEAD"))
            .detail(json!({ "manifest": by })),
            BlobError::Refused(refusal) => refusal.into(),
            BlobError::Fetch(error) | BlobError::SiteOffline(error) => error.into(),
            BlobError::Upstream(error) => Self::mirror(error, "BLOB_UNKNOWN"),
            BlobError::Internal(fault) => fault.into(),
        }
    }
}

/// 403 and not Harbor's 412: containerd shows the text of no other status.
impl From<Box<PullRefusal>> for Error {
    fn from(refusal: Box<PullRefusal>) -> Self {
        let detail = json!({ "digest": refusal.digest(), "objections": refusal.objections() });
        Self::new(StatusCode::FORBIDDEN, "DENIED", refusal.to_string()).detail(detail)
    }
}

impl From<FetchError> for Error {
    fn from(error: FetchError) -> Self {
        match &error {
            // Content found nowhere is unknown; the message gives the requested name.
            FetchError::Absent => Self::absent("BLOB_UNKNOWN", error.to_string()),
            FetchError::Unreachable(_) | FetchError::Wrong(_) => Self::unavailable(
                10,
                "this content is at another site and can't be fetched at the moment: try again (`portolan mesh \
                 sites` shows which sites are reachable)",
            )
            .cause(error),
            FetchError::Forbidden(refusal) => Self::new(StatusCode::FORBIDDEN, "DENIED", refusal.to_string())
                .detail(json!({ "policy": refusal.policy(), "allowed_regions": refusal.regions() })),
            FetchError::Unkept(_) => {
                Self::unavailable(60, "this node can't store the content that it would have to fetch").cause(error)
            }
        }
    }
}

impl From<manifest::ManifestParseError> for Error {
    fn from(error: manifest::ManifestParseError) -> Self {
        use protocol::manifest::ManifestParseError;
        match &error {
            ManifestParseError::TooLarge { .. } => Self::too_large(manifest::MAX_BYTES as u64, "a manifest"),
            ManifestParseError::Json(_)
            | ManifestParseError::Shape(_)
            | ManifestParseError::Schema1
            | ManifestParseError::UnknownType(_)
            | ManifestParseError::TypeMismatch { .. }
            | ManifestParseError::NoType
            | ManifestParseError::Ambiguous
            | ManifestParseError::TooManyDescriptors { .. } => Self::bad("MANIFEST_INVALID", error.to_string()),
        }
    }
}

impl From<ManifestError> for Error {
    fn from(error: ManifestError) -> Self {
        match error {
            ManifestError::Unknown => Self::absent("MANIFEST_UNKNOWN", error.to_string()),
            ManifestError::Invalid(invalid) => invalid.into(),
            ManifestError::DigestMismatch { expected, actual } => {
                Self::bad("DIGEST_INVALID", error.to_string()).detail(json!({ "expected": expected, "actual": actual }))
            }
            ManifestError::Missing { blobs, children } => Self::missing(&blobs, &children),
            ManifestError::WrongSize { digest, claimed, actual } => Self::bad("MANIFEST_INVALID", error.to_string())
                .detail(json!({ "digest": digest, "claimed": claimed, "actual": actual })),
            ManifestError::NoProject => Self::no_project(),
            ManifestError::HomeOffline(_) => Self::unavailable(10, error.to_string()),
            ManifestError::RefusedAtHome(..) => Self::new(StatusCode::FORBIDDEN, "DENIED", error.to_string()),
            ManifestError::NotHome(_) | ManifestError::TagExists(_) => {
                Self::new(StatusCode::CONFLICT, "CONFLICT", error.to_string())
            }
            ManifestError::TooManyTags { .. } => {
                Self::new(StatusCode::URI_TOO_LONG, "MANIFEST_INVALID", error.to_string())
            }
            ManifestError::TooManyChildren | ManifestError::Deployment(_) => {
                Self::bad("MANIFEST_INVALID", error.to_string())
            }
            ManifestError::OverQuota { used, adds, limit } => {
                Self::new(StatusCode::FORBIDDEN, "DENIED", error.to_string())
                    .detail(json!({ "used": used, "adds": adds, "limit": limit }))
            }
            ManifestError::Refused(refusal) => refusal.into(),
            ManifestError::TooManyHeld => Self::new(StatusCode::FORBIDDEN, "DENIED", error.to_string()),
            ManifestError::Fetch(error) => error.into(),
            ManifestError::Upstream(error) => Self::mirror(error, "MANIFEST_UNKNOWN"),
            ManifestError::Internal(fault) => fault.into(),
        }
    }
}

impl From<TagError> for Error {
    fn from(error: TagError) -> Self {
        match error {
            TagError::UnknownRepository => Self::absent("NAME_UNKNOWN", error.to_string()),
            TagError::Unknown => Self::absent("MANIFEST_UNKNOWN", error.to_string()),
            TagError::NotHome(_) => Self::new(StatusCode::CONFLICT, "CONFLICT", error.to_string()),
            TagError::Upstream(error) => Self::mirror(error, "NAME_UNKNOWN"),
            TagError::Internal(fault) => fault.into(),
        }
    }
}

impl From<ModelError> for Error {
    fn from(error: ModelError) -> Self {
        let message = error.to_string();
        match error {
            ModelError::Absent(_) => Self::absent("NOT_FOUND", message),
            ModelError::Exists(_) => Self::new(StatusCode::CONFLICT, "CONFLICT", message),
            ModelError::Invalid(_) => Self::bad("BAD_REQUEST", message),
            ModelError::Refused(_) => Self::new(StatusCode::FORBIDDEN, "FORBIDDEN", message),
            ModelError::NotHere => Self::new(StatusCode::FORBIDDEN, "FORBIDDEN", message).for_authority(),
            ModelError::Full(_) | ModelError::InUse(_) => {
                Self::new(StatusCode::PRECONDITION_FAILED, "PRECONDITION", message)
            }
            ModelError::Contended => Self::too_many(1, message),
            ModelError::PreviewChanged(_) => Self::new(StatusCode::CONFLICT, PREVIEW_CHANGED, message),
            ModelError::IdShareUsed => Self::too_many(3600, message),
            ModelError::Meta(error) => error.into(),
        }
    }
}

impl From<ArtifactError> for Error {
    fn from(error: ArtifactError) -> Self {
        let message = error.to_string();
        match error {
            ArtifactError::UnknownRepository
            | ArtifactError::UnknownArtifact
            | ArtifactError::Deleted(..)
            | ArtifactError::UnknownTag
            | ArtifactError::Unreadable(_) => Self::absent("NOT_FOUND", message),
            ArtifactError::TooLong { .. } | ArtifactError::NoAddition(_) | ArtifactError::TooMany { .. } => {
                Self::bad("BAD_REQUEST", message)
            }
            ArtifactError::NotHome(_) | ArtifactError::TagExists(_) => {
                Self::new(StatusCode::CONFLICT, "CONFLICT", message)
            }
            ArtifactError::Needed(_) => Self::new(StatusCode::PRECONDITION_FAILED, "PRECONDITION", message),
            ArtifactError::OfAnother => Self::new(StatusCode::METHOD_NOT_ALLOWED, "METHOD_NOT_ALLOWED", message),
            ArtifactError::Accessory => Self::new(StatusCode::FORBIDDEN, "DENIED", message),
            ArtifactError::Manifest(ManifestError::Unknown) => Self::absent("NOT_FOUND", message),
            ArtifactError::Manifest(error) => error.into(),
            ArtifactError::Directory(error) => error.into(),
            ArtifactError::Unproven(_) => Self::internal(message),
            ArtifactError::Internal(fault) => fault.into(),
        }
    }
}

impl From<MeshError> for Error {
    fn from(error: MeshError) -> Self {
        if matches!(error, MeshError::NotAllowed) {
            return Self::new(StatusCode::FORBIDDEN, "FORBIDDEN", error.to_string()).for_authority();
        }
        let (status, code) = match error {
            MeshError::Meta(error) => return error.into(),
            MeshError::Identity(error) => return Self::internal(error),
            MeshError::Invalid(_) | MeshError::Several(_) => (StatusCode::BAD_REQUEST, "BAD_REQUEST"),
            MeshError::NoSite(_) | MeshError::NoMachine(_) | MeshError::NoInvitation(_) => {
                (StatusCode::NOT_FOUND, "NOT_FOUND")
            }
            MeshError::Taken(_)
            | MeshError::TooMany
            | MeshError::NoIds
            | MeshError::ClockJump(_)
            | MeshError::LastCopies(_) => (StatusCode::CONFLICT, "CONFLICT"),
            MeshError::NotAllowed | MeshError::Suspended | MeshError::NotBelow(_) | MeshError::NotSuspended(_) => {
                (StatusCode::FORBIDDEN, "FORBIDDEN")
            }
            MeshError::PreviewChanged(_) => (StatusCode::CONFLICT, PREVIEW_CHANGED),
            MeshError::NoEndpoint => (StatusCode::PRECONDITION_FAILED, "PRECONDITION"),
            MeshError::Unreached(_) => (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE"),
        };
        Self::new(status, code, error.to_string())
    }
}

impl From<ChangeCameBack> for Error {
    fn from(refusal: ChangeCameBack) -> Self {
        let error = Self::new(StatusCode::PRECONDITION_FAILED, "DENIED", refusal.to_string());
        error.header(REPLICATED_FROM, HeaderValue::from_static("here"))
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderName;
    use http::header::{CONTENT_RANGE, RETRY_AFTER};

    use super::*;

    fn told(error: &Error) -> (u16, &'static str) {
        (error.status().as_u16(), error.entries()[0].code)
    }

    fn header<'a>(error: &'a Error, name: &HeaderName) -> Option<&'a str> {
        error.headers().iter().find(|(n, _)| n == name).and_then(|(_, v)| v.to_str().ok())
    }

    #[test]
    fn each_room_error_has_its_code() {
        let d = Digest::sha256(b"");
        let table: [(Error, u16, &str); 21] = [
            (BlobError::Unknown.into(), 404, "BLOB_UNKNOWN"),
            (BlobError::Damaged.into(), 503, "UNAVAILABLE"),
            (BlobError::Pinned { by: d }.into(), 405, "UNSUPPORTED"),
            (ManifestError::Unknown.into(), 404, "MANIFEST_UNKNOWN"),
            (ManifestError::Missing { blobs: vec![d], children: vec![] }.into(), 404, "MANIFEST_BLOB_UNKNOWN"),
            (ManifestError::WrongSize { digest: d, claimed: 1, actual: 2 }.into(), 400, "MANIFEST_INVALID"),
            (ManifestError::DigestMismatch { expected: d, actual: d }.into(), 400, "DIGEST_INVALID"),
            (ManifestError::NoProject.into(), 404, "NAME_UNKNOWN"),
            (ManifestError::NotHome("shop".into()).into(), 409, "CONFLICT"),
            (TagError::NotHome("shop".into()).into(), 409, "CONFLICT"),
            (ManifestError::TooManyTags { found: 101 }.into(), 414, "MANIFEST_INVALID"),
            (ManifestError::TooManyChildren.into(), 400, "MANIFEST_INVALID"),
            (ManifestError::OverQuota { used: 9, adds: 2, limit: 10 }.into(), 403, "DENIED"),
            (manifest::ManifestParseError::TooLarge { found: 9 }.into(), 413, "SIZE_INVALID"),
            (TagError::UnknownRepository.into(), 404, "NAME_UNKNOWN"),
            (TagError::Unknown.into(), 404, "MANIFEST_UNKNOWN"),
            (ModelError::Exists("x".into()).into(), 409, "CONFLICT"),
            (staging::StagingError::Unknown.into(), 404, "BLOB_UPLOAD_UNKNOWN"),
            (staging::StagingError::TooLarge { limit: 1 }.into(), 413, "SIZE_INVALID"),
            (DigestError::UnsupportedAlgorithm.into(), 400, "UNSUPPORTED"),
            (DigestError::NotLowerHex.into(), 400, "DIGEST_INVALID"),
        ];
        for (error, status, code) in table {
            assert_eq!(told(&error), (status, code), "{error:?}");
        }
    }

    #[test]
    fn who_shall_come_back_is_told_when() {
        let table: [(Error, u16, &str); 5] = [
            (MetaError::Busy.into(), 503, "1"),
            (MetaError::Full.into(), 503, "60"),
            (MetaError::ReadOnly("fsync".into()).into(), 503, "60"),
            (staging::StagingError::TooMany { limit: 3 }.into(), 429, "10"),
            (Error::authentication(AuthError::Busy, Challenge::default()), 429, "1"),
        ];
        for (error, status, after) in table {
            assert_eq!((error.status().as_u16(), header(&error, &RETRY_AFTER)), (status, Some(after)), "{error:?}");
        }
    }

    #[test]
    fn causes_stay_in_the_log() {
        let error: Error = MetaError::Engine("/var/lib/secret/path".into()).into();
        let body = String::from_utf8(error.body("req-1")).unwrap();
        assert!(!body.contains("secret") && body.contains("(request req-1)"), "{body}");
        assert!(error.logged_cause().unwrap().contains("secret"));
        let error: Error = MetaError::ReadOnly("fsync /data: EIO".into()).into();
        assert!(!String::from_utf8(error.body("r")).unwrap().contains("EIO"));
    }

    #[test]
    fn missing_content_is_named_and_bounded() {
        let many: Vec<_> = (0..100u32).map(|n| Digest::sha256(&n.to_be_bytes())).collect();
        let error: Error = ManifestError::Missing { blobs: many.clone(), children: vec![] }.into();
        assert_eq!(error.entries().len(), MAX_MISSING);
        assert!(String::from_utf8(error.body("r")).unwrap().contains(&many[0].to_string()));
    }

    #[test]
    fn both_kinds_of_416_say_where_to_go_on() {
        let name = "a/b".parse().unwrap();
        let id = "0123456789abcdef0123456789abcdef".parse().unwrap();
        let error = Error::upload(UploadError::OutOfOrder { offset: 10, id }, &name);
        assert_eq!(error.status().as_u16(), 416);
        assert_eq!(header(&error, &RANGE), Some("0-9"));
        assert_eq!(header(&error, &LOCATION), Some("/v2/a/b/blobs/uploads/0123456789abcdef0123456789abcdef"));
        assert_eq!(header(&Error::range(7), &CONTENT_RANGE), Some("bytes */7"));
    }
}
