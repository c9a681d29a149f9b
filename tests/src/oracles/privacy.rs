//! Strangers and former members get nothing private.

use crate::web::Web;

/// An image in a repository that the client must not read.
#[derive(Clone, Copy, Debug)]
pub struct PrivateImage<'a> {
    /// The repository, with its project.
    pub repository: &'a str,
    /// A tag that may name it.
    pub tag: &'a str,
    /// The digest of its manifest.
    pub digest: &'a str,
    /// The digest of a layer that no public image has.
    pub layer: &'a str,
}

/// Checks that a client gets no part of the image, also not through a repository that it may read, and that no list names
/// its repository.
pub fn check_hidden(client: &Web, image: PrivateImage<'_>, public_repository: &str) -> Result<(), String> {
    let PrivateImage { repository, tag, digest, layer } = image;
    let (project, name) = repository.split_once('/').expect("a repository has a project");
    let escaped = name.replace('/', "%252F");
    let contents = [
        format!("/v2/{repository}/manifests/{tag}"),
        format!("/v2/{repository}/manifests/{digest}"),
        format!("/v2/{repository}/blobs/{layer}"),
        format!("/v2/{repository}/tags/list"),
        format!("/v2/{public_repository}/blobs/{layer}"),
        format!("/api/v2.0/projects/{project}/repositories/{escaped}/artifacts/{digest}"),
    ];
    for path in contents {
        if client.try_send("GET", &path, &[], &[]).is_some_and(|response| response.status < 400) {
            return Err(format!("{path} is served"));
        }
    }
    for path in ["/api/v2.0/repositories".to_owned(), format!("/api/v2.0/search?q={project}")] {
        if client.try_send("GET", &path, &[], &[]).is_some_and(|response| response.text().contains(repository)) {
            return Err(format!("{path} names {repository}"));
        }
    }
    Ok(())
}
