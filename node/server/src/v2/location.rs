//! Paths and ranges for response headers. Paths are always relative: behind a proxy only the client knows the host.

use protocol::{Digest, RepositoryName};
use storage::uploads::UploadId;

/// Returns the path of an upload session.
#[must_use]
pub(crate) fn upload(repository: &RepositoryName, id: &UploadId) -> String {
    format!("/v2/{repository}/blobs/uploads/{id}")
}

/// Returns the path of a blob.
#[must_use]
pub(crate) fn blob(repository: &RepositoryName, digest: &Digest) -> String {
    format!("/v2/{repository}/blobs/{digest}")
}

/// Returns the path of a manifest.
#[must_use]
pub(crate) fn manifest(repository: &RepositoryName, digest: &Digest) -> String {
    format!("/v2/{repository}/manifests/{digest}")
}

/// Returns the inclusive `Range` of a session with `offset` bytes. The format can't express an empty range; clients
/// expect `0-0` for it.
#[must_use]
pub(crate) fn progress(offset: u64) -> String {
    format!("0-{}", offset.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms() {
        assert_eq!((progress(0), progress(1), progress(10)), ("0-0".into(), "0-0".into(), "0-9".into()));
        let id = "0123456789abcdef0123456789abcdef".parse().unwrap();
        assert_eq!(upload(&"nginx".parse().unwrap(), &id), format!("/v2/library/nginx/blobs/uploads/{id}"));
    }
}
