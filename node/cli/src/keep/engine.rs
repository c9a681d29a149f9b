//! The images of the running containers of Docker or Podman. Their own programs are asked, so contexts and rootless
//! engines work.
//!
//! A container is never reported by its tag alone: the node would take that for the version that was last pulled.

use protocol::Digest;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::Inventory;
use crate::failure::{Code, Failure};
use crate::programs::{output, partial_output};

/// The containers in one call.
const BATCH: usize = 200;

/// The words of Docker and Podman for an object that no longer exists.
const GONE: [&str; 4] = ["no such container", "no such image", "no such object", "image not known"];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    /// The ID of its image. With Docker's containerd store, that is the digest at the registry.
    image: String,
    config: Value,
    /// From Docker 28 on, with the containerd store.
    #[serde(default)]
    image_manifest_descriptor: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Image {
    id: String,
    repo_digests: Option<Vec<String>>,
    /// Podman keeps this when the image loses its names.
    digest: Option<String>,
    os: String,
    architecture: String,
}

pub(super) fn list(program: &str, found: &mut Inventory) -> Result<(), Failure> {
    let running = output(program, &["ps", "--quiet", "--no-trunc"], &[])?;
    for batch in running.split_whitespace().collect::<Vec<_>>().chunks(BATCH) {
        let containers: Vec<Container> = inspect(program, "container", batch)?;
        let ids = Vec::from_iter(containers.iter().map(|it| it.image.as_str()).filter(|id| !id.is_empty()));
        let images = if ids.is_empty() { Vec::new() } else { inspect(program, "image", &ids).unwrap_or_default() };
        containers.iter().for_each(|container| add(container, &images, found));
    }
    Ok(())
}

/// The descriptions of those objects that still exist. A container may have ended, and an image may have been built anew.
fn inspect<T: DeserializeOwned>(program: &str, kind: &str, objects: &[&str]) -> Result<Vec<T>, Failure> {
    let (text, failure) = partial_output(program, &[kind, "inspect"], objects)?;
    let is_gone = |failure: &Failure| GONE.iter().any(|words| failure.cause.to_lowercase().contains(words));
    if let Some(failure) = failure.filter(|failure| !is_gone(failure)) {
        return Err(failure);
    }
    serde_json::from_str(&text)
        .map_err(|error| Failure::new(Code::Refused, format!("{program}: unreadable list of {kind}s: {error}")))
}

fn add(container: &Container, images: &[Image], found: &mut Inventory) {
    let name = container.config["Image"].as_str().unwrap_or_default();
    // Podman makes the first container of a pod itself, with or without an image.
    if name.is_empty() || name.starts_with("localhost/podman-pause:") {
        return;
    }
    let image = images.iter().find(|image| image.id == container.image);
    let platform = &container.image_manifest_descriptor["platform"];
    match (platform["os"].as_str().zip(platform["architecture"].as_str()), image) {
        (Some((os, architecture)), _) => found.add_platform(os, architecture),
        (None, Some(image)) => found.add_platform(&image.os, &image.architecture),
        (None, None) => {}
    }
    let id = container.image.trim_start_matches("sha256:");
    let by_digest = image.and_then(|image| image.repo_digests.as_deref()).unwrap_or_default();
    let is_named_by_id = id.starts_with(name.trim_start_matches("sha256:"));
    let name = by_digest.first().filter(|_| is_named_by_id).map_or(name, String::as_str);
    // The image may have been pulled under another name. With a classic store no registry has its ID, so the node
    // counts that version as unknown.
    let pulled = by_digest.first().and_then(|name| Some(name.rsplit_once('@')?.1.to_owned()));
    let own = image.and_then(|image| image.digest.clone()).or(pulled).unwrap_or_else(|| format!("sha256:{id}"));
    found.add_running(name, by_digest, own.parse::<Digest>().ok());
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_container_is_never_reported_by_its_tag_alone() {
        let [id, pulled] = [b"id".as_slice(), b"pulled"].map(Digest::sha256);
        let image = |digests: Value, digest: Value| json!([{ "Id": id, "RepoDigests": digests, "Digest": digest, "Os": "linux", "Architecture": "arm64" }]);
        for (images, expected) in [
            (image(json!([format!("r.test/app@{pulled}")]), Value::Null), pulled),
            (image(json!([format!("r.test/other@{pulled}")]), Value::Null), pulled),
            (image(json!([]), json!(pulled)), pulled),
            (image(Value::Null, Value::Null), id),
            (json!([]), id),
        ] {
            let container = json!({ "Image": id, "Config": { "Image": "r.test/app:prod" } });
            let mut found = Inventory::default();
            let parsed: Vec<Image> = serde_json::from_value(images.clone()).unwrap();
            add(&serde_json::from_value(container).unwrap(), &parsed, &mut found);
            assert_eq!(Vec::from_iter(found.images.iter().map(|it| it.digest)), [Some(expected)], "{images}");
        }
    }
}
