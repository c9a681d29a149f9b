//! The clients of a history, and the numbered images that they push and pull.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tests::clients::Client;
use tests::image::digest_of;
use tests::node::{ADMIN, PASSWORD, Registry};
use tests::push::{self, MANIFEST};
use tests::web::{Answer, Web};

pub(super) const REPOSITORY: &str = "library/history";

/// Programs with their commands to log in, to push an OCI layout, and to pull into one.
pub(super) const PROGRAMS: [[&str; 4]; 3] = [
    ["crane", "auth login", "push DIR NAME", "pull --format=oci NAME DIR"],
    [
        "skopeo",
        "login --tls-verify=false",
        "--insecure-policy copy --preserve-digests --dest-tls-verify=false oci:DIR:it docker://NAME",
        "--insecure-policy copy --preserve-digests --src-tls-verify=false docker://NAME oci:DIR:it",
    ],
    [
        "oras",
        "login --plain-http",
        "cp --from-oci-layout --to-plain-http DIR:it NAME",
        "cp --from-plain-http --to-oci-layout NAME DIR:it",
    ],
];

/// An image whose bytes follow from its tag and version.
pub(super) struct Image {
    pub(super) manifest: Vec<u8>,
    pub(super) blobs: [Vec<u8>; 2],
}

impl Image {
    pub(super) fn new(tag: &str, version: u64) -> Self {
        let layer = format!("version {version} of {tag}\n").repeat(1000).into_bytes();
        let rootfs = json!({"type": "layers", "diff_ids": [digest_of(&layer)]});
        let config = json!({"architecture": "amd64", "os": "linux", "rootfs": rootfs}).to_string().into_bytes();
        let mut manifest = push::image_manifest(&config, &[&layer]);
        manifest["annotations"] = json!({"version": version.to_string()});
        Self { manifest: manifest.to_string().into_bytes(), blobs: [config, layer] }
    }

    /// The path and the bytes of each part.
    pub(super) fn parts(&self) -> [(String, &[u8]); 3] {
        [("manifests", &self.manifest), ("blobs", &self.blobs[0]), ("blobs", &self.blobs[1])]
            .map(|(kind, bytes)| (format!("/v2/{REPOSITORY}/{kind}/{}", digest_of(bytes)), bytes.as_slice()))
    }
}

fn version_of(manifest: &[u8]) -> u64 {
    serde_json::from_slice::<Value>(manifest).unwrap()["annotations"]["version"].as_str().unwrap().parse().unwrap()
}

/// A registry client. A push that fails may still have taken effect.
pub(super) trait ImageClient {
    fn push(&self, tag: &str, image: &Image) -> Result<(), String>;

    /// Pulls a whole image, and returns its version: 0 if the registry denies having it.
    fn pull(&self, tag: &str) -> Result<u64, String>;
}

/// An error begins with the status.
fn send(web: &Web, method: &str, target: &str, body: &[u8]) -> Result<Answer, String> {
    let kind = if target.contains("/manifests/") { MANIFEST } else { "application/octet-stream" };
    match web.try_send(method, target, &[("Content-Type", kind)], body) {
        Some(answer) if answer.status / 100 == 2 => Ok(answer),
        Some(answer) => Err(format!("{} to {method} {target}: {}", answer.status, answer.text())),
        None => Err(format!("no answer to {method} {target}")),
    }
}

impl ImageClient for Web {
    fn push(&self, tag: &str, image: &Image) -> Result<(), String> {
        for blob in &image.blobs {
            let session = send(self, "POST", &format!("/v2/{REPOSITORY}/blobs/uploads/"), &[])?;
            send(
                self,
                "PUT",
                &push::with_query(session.header("Location"), &format!("digest={}", digest_of(blob))),
                blob,
            )?;
        }
        send(self, "PUT", &format!("/v2/{REPOSITORY}/manifests/{tag}"), &image.manifest).map(drop)
    }

    fn pull(&self, tag: &str) -> Result<u64, String> {
        let pulled = send(self, "GET", &format!("/v2/{REPOSITORY}/manifests/{tag}"), &[]).and_then(|answer| {
            let version = version_of(&answer.body);
            for (path, bytes) in Image::new(tag, version).parts() {
                assert!(send(self, "GET", &path, &[])?.body == bytes, "{path} has other bytes");
            }
            Ok(version)
        });
        pulled.or_else(|error| if error.starts_with("404") { Ok(0) } else { Err(error) })
    }
}

/// One of [`PROGRAMS`], logged in.
pub(super) struct Program {
    client: Client,
    repository: String,
    push: &'static str,
    pull: &'static str,
}

impl Program {
    pub(super) fn new([name, login, push, pull]: [&'static str; 4], registry: &Registry) -> Self {
        let client = Client::new(name).trusting(registry);
        client.ok(&login.split(' ').chain(["-u", ADMIN, "-p", PASSWORD, &registry.host]).collect::<Vec<_>>());
        Self { client, repository: registry.reference(REPOSITORY), push, pull }
    }

    fn run(&self, command: &str, tag: &str, layout: &Path) -> Result<(), String> {
        let line =
            command.replace("NAME", &format!("{}:{tag}", self.repository)).replace("DIR", &layout.to_string_lossy());
        let finished = self.client.run(&line.split(' ').collect::<Vec<_>>());
        if finished.succeeded() { Ok(()) } else { Err(finished.everything()) }
    }
}

impl ImageClient for Program {
    fn push(&self, tag: &str, image: &Image) -> Result<(), String> {
        let layout = tempfile::tempdir().unwrap();
        let write = |name: &str, bytes: &[u8]| fs::write(layout.path().join(name), bytes).unwrap();
        fs::create_dir_all(layout.path().join("blobs/sha256")).unwrap();
        for (_, bytes) in image.parts() {
            write(&blob_file(&digest_of(bytes)), bytes);
        }
        let mut index = push::index(&[&image.manifest]);
        index["manifests"][0]["annotations"] = json!({"org.opencontainers.image.ref.name": "it"});
        write("index.json", index.to_string().as_bytes());
        write("oci-layout", br#"{"imageLayoutVersion": "1.0.0"}"#);
        self.run(self.push, tag, layout.path())
    }

    fn pull(&self, tag: &str) -> Result<u64, String> {
        let layout = tempfile::tempdir().unwrap();
        if let Err(error) = self.run(self.pull, tag, layout.path()) {
            let is_denied =
                ["_UNKNOWN", "manifest unknown", "blob unknown", "not found"].iter().any(|it| error.contains(it));
            return if is_denied { Ok(0) } else { Err(error) };
        }
        let read = |name: &str| fs::read(layout.path().join(name)).unwrap();
        let index: Value = serde_json::from_slice(&read("index.json")).unwrap();
        Ok(version_of(&read(&blob_file(index["manifests"][0]["digest"].as_str().unwrap()))))
    }
}

fn blob_file(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}
