//! A hand-written parser for paths below `/v2/`. Names contain slashes, so the end of the path selects the route.
//!
//! Each resource has exactly one path. Any other spelling (an encoded slash, `..`, `//`, a missing or an extra slash)
//! matches no route, so two spellings can't be authorized differently (CVE-2020-29662, CVE-2026-26205). The one
//! exception is the colon of a digest, which client libraries escape; it can't change a repository name.

use std::borrow::Cow;

use protocol::digest::DigestError;
use protocol::name::NameError;
use protocol::reference::ReferenceError;
use protocol::{Digest, Reference, RepositoryName};
use storage::uploads::UploadId;

/// A parsed path below `/v2/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// `/v2/`: the API and credentials check.
    Base,
    /// `/v2/_catalog`.
    Catalog,
    /// `…/tags/list`.
    Tags {
        /// The repository.
        name: RepositoryName,
    },
    /// `…/manifests/<reference>`.
    Manifest {
        /// The repository.
        name: RepositoryName,
        /// Tag or digest.
        reference: Reference,
    },
    /// `…/blobs/<digest>`.
    Blob {
        /// The repository.
        name: RepositoryName,
        /// The digest.
        digest: Digest,
    },
    /// `…/blobs/uploads/`.
    Uploads {
        /// The repository.
        name: RepositoryName,
    },
    /// `…/blobs/uploads/<id>`.
    Upload {
        /// The repository.
        name: RepositoryName,
        /// The session.
        id: UploadId,
    },
    /// `…/referrers/<digest>`.
    Referrers {
        /// The repository.
        name: RepositoryName,
        /// The subject.
        digest: Digest,
    },
}

/// An error in parsing a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RouteError {
    /// No route matches.
    #[error("there is nothing at this path")]
    Unknown,
    /// The repository name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// The digest is invalid.
    #[error(transparent)]
    Digest(#[from] DigestError),
    /// The tag or digest is invalid.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// The upload session id is invalid.
    #[error("there is no such upload session; it may have expired: start a new one")]
    UploadId,
    /// The path that starts an upload, without its trailing slash.
    #[error("an upload begins at …/blobs/uploads/, with a slash at the end")]
    UploadsWithoutSlash,
}

impl Route {
    /// Parses a full path, which starts with `/v2/`.
    pub fn parse(path: &str) -> Result<Self, RouteError> {
        let rest = path.strip_prefix("/v2/").ok_or(RouteError::Unknown)?;
        match rest {
            "" => return Ok(Self::Base),
            "_catalog" => return Ok(Self::Catalog),
            _ => {}
        }
        if let Some(name) = rest.strip_suffix("/blobs/uploads/") {
            return Ok(Self::Uploads { name: repository(name)? });
        }
        let (head, last) = rest.rsplit_once('/').ok_or(RouteError::Unknown)?;
        let last = &*with_plain_colon(last);
        canonical(last)?;
        if last == "uploads" && head.ends_with("/blobs") {
            return Err(RouteError::UploadsWithoutSlash);
        }
        if let Some(name) = head.strip_suffix("/manifests") {
            return Ok(Self::Manifest { name: repository(name)?, reference: last.parse()? });
        }
        if let Some(name) = head.strip_suffix("/blobs") {
            return Ok(Self::Blob { name: repository(name)?, digest: last.parse()? });
        }
        if let Some(name) = head.strip_suffix("/blobs/uploads") {
            let name = repository(name)?;
            return Ok(Self::Upload { name, id: last.parse().map_err(|_| RouteError::UploadId)? });
        }
        if let Some(name) = head.strip_suffix("/referrers") {
            return Ok(Self::Referrers { name: repository(name)?, digest: last.parse()? });
        }
        match head.strip_suffix("/tags") {
            Some(name) if last == "list" => Ok(Self::Tags { name: repository(name)? }),
            Some(_) | None => Err(RouteError::Unknown),
        }
    }

    /// The repository, for the routes that have one.
    #[must_use]
    pub const fn repository(&self) -> Option<&RepositoryName> {
        match self {
            Self::Base | Self::Catalog => None,
            Self::Tags { name }
            | Self::Manifest { name, .. }
            | Self::Blob { name, .. }
            | Self::Uploads { name }
            | Self::Upload { name, .. }
            | Self::Referrers { name, .. } => Some(name),
        }
    }

    /// The route's label in the request metrics.
    #[must_use]
    pub const fn label(&self) -> &'static str {
        match self {
            Self::Base => "base",
            Self::Catalog => "catalog",
            Self::Tags { .. } => "tags",
            Self::Manifest { .. } => "manifest",
            Self::Blob { .. } => "blob",
            Self::Uploads { .. } => "uploads",
            Self::Upload { .. } => "upload",
            Self::Referrers { .. } => "referrers",
        }
    }

    /// The value of the `Allow` header.
    #[must_use]
    pub const fn methods(&self) -> &'static str {
        match self {
            Self::Base | Self::Catalog | Self::Tags { .. } | Self::Referrers { .. } => "GET, HEAD",
            Self::Manifest { .. } => "GET, HEAD, PUT, DELETE",
            Self::Blob { .. } => "GET, HEAD, DELETE",
            Self::Uploads { .. } => "POST",
            Self::Upload { .. } => "GET, HEAD, PATCH, PUT, DELETE",
        }
    }
}

/// Parses a repository name from a path. A non-canonical spelling is an unknown route; any other invalid name is a name
/// error.
fn repository(name: &str) -> Result<RepositoryName, RouteError> {
    name.split('/').try_for_each(canonical)?;
    Ok(name.parse()?)
}

fn with_plain_colon(segment: &str) -> Cow<'_, str> {
    match segment.split_once('%').and_then(|(before, after)| Some((before, after.split_at_checked(2)?))) {
        Some((before, ("3A" | "3a", after))) => format!("{before}:{after}").into(),
        Some(_) | None => segment.into(),
    }
}

fn canonical(segment: &str) -> Result<(), RouteError> {
    let plain = |b: u8| b.is_ascii_graphic() && b != b'%' && b != b'\\';
    if segment.is_empty() || segment == "." || segment == ".." || !segment.bytes().all(plain) {
        return Err(RouteError::Unknown);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const HEX: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    const ID: &str = "0123456789abcdef0123456789abcdef";

    fn name(text: &str) -> RepositoryName {
        text.parse().unwrap()
    }

    #[test]
    fn every_route_by_its_path() {
        let digest: Digest = format!("sha256:{HEX}").parse().unwrap();
        let table = [
            ("/v2/".to_owned(), Route::Base),
            ("/v2/_catalog".to_owned(), Route::Catalog),
            ("/v2/a/b/tags/list".to_owned(), Route::Tags { name: name("a/b") }),
            ("/v2/a/manifests/tags/list".to_owned(), Route::Tags { name: name("a/manifests") }),
            (
                "/v2/a/b/manifests/v1".to_owned(),
                Route::Manifest { name: name("a/b"), reference: "v1".parse().unwrap() },
            ),
            (
                format!("/v2/a/b/manifests/sha256:{HEX}"),
                Route::Manifest { name: name("a/b"), reference: Reference::Digest(digest) },
            ),
            (
                "/v2/nginx/manifests/list".to_owned(),
                Route::Manifest { name: name("library/nginx"), reference: "list".parse().unwrap() },
            ),
            (format!("/v2/a/blobs/uploads/blobs/sha256:{HEX}"), Route::Blob { name: name("a/blobs/uploads"), digest }),
            (format!("/v2/a/b/blobs/sha256:{HEX}"), Route::Blob { name: name("a/b"), digest }),
            ("/v2/a/b/blobs/uploads/".to_owned(), Route::Uploads { name: name("a/b") }),
            (format!("/v2/a/b/blobs/uploads/{ID}"), Route::Upload { name: name("a/b"), id: ID.parse().unwrap() }),
            (format!("/v2/a/b/referrers/sha256:{HEX}"), Route::Referrers { name: name("a/b"), digest }),
        ];
        let documented = include_str!("../../../../docs/reference/api.md");
        for (path, route) in table {
            let label = format!("(label `{}`)", route.label());
            assert!(documented.contains(&label), "docs/reference/api.md says nothing of {label}");
            for colon in [":", "%3A", "%3a"] {
                assert_eq!(Route::parse(&path.replace(':', colon)).as_ref(), Ok(&route), "{path} with {colon}");
            }
        }
    }

    #[test]
    fn other_spellings_are_no_routes() {
        let blob = format!("/v2/a/b/blobs/sha256:{HEX}");
        let other = [
            "/v2".to_owned(),
            "v2/".to_owned(),
            "//v2/".to_owned(),
            "/v2//".to_owned(),
            "/V2/".to_owned(),
            "/v2/_catalog/".to_owned(),
            "/v2//_catalog".to_owned(),
            "/v2/%5fcatalog".to_owned(),
            "/v2/tags/list".to_owned(),
            "/v2/manifests/v1".to_owned(),
            "/v2/blobs/uploads/".to_owned(),
            "/v2/a/b/tags/list/".to_owned(),
            "/v2/a/b/tags/lists".to_owned(),
            "/v2/a%2fb/tags/list".to_owned(),
            "/v2/a//b/tags/list".to_owned(),
            "/v2/a/./b/tags/list".to_owned(),
            "/v2/a/../b/tags/list".to_owned(),
            "/v2/a\\b/tags/list".to_owned(),
            "/v2/a/b/manifests/".to_owned(),
            "/v2/a/b/manifests/..".to_owned(),
            "/v2/a/b/manifests/v%31".to_owned(),
            "/v2/a/b/blobs/uploads//".to_owned(),
            format!("{blob}/"),
            blob.replace("sha256:", "sha256%253A"),
            blob.replace("a/b", "a%3Ab"),
            format!("/{blob}"),
        ];
        for path in other {
            let wrong = Route::parse(&path);
            assert!(matches!(wrong, Err(RouteError::Unknown | RouteError::Digest(_))), "{path}: {wrong:?}");
        }
    }

    #[test]
    fn what_breaks_a_grammar_is_told_so() {
        assert!(matches!(Route::parse("/v2/A/b/tags/list"), Err(RouteError::Name(NameError::Grammar))));
        assert!(matches!(Route::parse("/v2/a/b/manifests/sha256:zz"), Err(RouteError::Reference(_))));
        assert!(matches!(Route::parse("/v2/a/b/manifests/-x"), Err(RouteError::Reference(ReferenceError::Tag))));
        assert!(matches!(Route::parse("/v2/a/b/blobs/md5:00"), Err(RouteError::Digest(_))));
        assert!(matches!(Route::parse("/v2/a/b/blobs/uploads/xyz"), Err(RouteError::UploadId)));
        assert_eq!(Route::parse("/v2/a/b/blobs/uploads"), Err(RouteError::UploadsWithoutSlash));
    }

    proptest! {
        #[test]
        fn any_path_is_answered(path in "/v2/[a-zA-Z0-9/%._:-]{0,80}") {
            let _ = Route::parse(&path);
        }

        #[test]
        fn a_route_has_one_spelling(name in "[a-z0-9]{1,8}(/[a-z0-9]{1,8}){1,3}", tag in "[a-z0-9_][a-z0-9._-]{0,9}", cut in 0usize..30) {
            let path = format!("/v2/{name}/manifests/{tag}");
            let route = Route::parse(&path).unwrap();
            let at = 4 + cut % (path.len() - 4);
            for odd in ["/", "%2f", "%2e", "\\"] {
                let mut other = path.clone();
                other.insert_str(at, odd);
                prop_assert_ne!(Route::parse(&other).ok(), Some(route.clone()), "{}", other);
            }
        }
    }
}
