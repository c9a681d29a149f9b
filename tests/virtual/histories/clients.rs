//! The ways in which clients pull one image. They differ in the child of an index that they take.

use tests::image::digest_of;
use tests::oracles::{Pulled, items};
use tests::replay;
use tests::web::Web;

use crate::images::ZSTD;

/// Pulls one platform as each client does, and returns the first failure.
///
/// Docker takes the first child of the platform, and Podman the one with zstd. Both ask for foreign layers too, as crane does.
pub(crate) fn pull_in_all_ways(client: &Web, repository: &str, reference: &str, architecture: &str) -> Pulled {
    let digest = replay::pull(client, repository, reference, architecture)?;
    let path = format!("/v2/{repository}/manifests/{digest}");
    let root = match client.try_send("GET", &path, &[], &[]) {
        Some(response) if response.status == 200 => response,
        response => return Err(format!("GET {path}: {:?}", response.map(|response| response.status))),
    };
    assert_eq!(digest_of(&root.body), digest);
    for child in items(&root.json()["manifests"]) {
        if child["platform"]["architecture"] == architecture && child["annotations"][ZSTD] == "true" {
            let pulled = replay::pull(client, repository, child["digest"].as_str().unwrap(), architecture);
            pulled.map_err(|request| format!("for Podman, {request}"))?;
        }
    }
    Ok(digest)
}
