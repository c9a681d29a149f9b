//! What buildx pushes and what Docker 29 requests, by raw HTTP: for tests with many images, and for want of that engine.

use serde_json::{Value, json};

use crate::image::digest_of;
use crate::push;
use crate::web::{Answer, Web};

/// The platforms of a [`Build`].
pub const ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];

/// The size of a layer and of an SBOM: too large to travel with a manifest.
const SIZE: usize = 100_000;

/// The annotation by which an attestation names its platform's manifest.
const SUBJECT: &str = "vnd.docker.reference.digest";

/// The result of `buildx build --sbom` for two platforms. Its layers can't be unpacked.
#[derive(Clone, Debug)]
pub struct Build {
    /// The digest of the index.
    pub digest: String,
    /// The index of both platforms and their attestations.
    pub index: Vec<u8>,
    /// The layer of each platform, then the SBOM of each.
    pub layers: Vec<Vec<u8>>,
}

impl Build {
    /// Pushes a build whose bytes follow from `seed`.
    #[track_caller]
    pub fn push(web: &Web, repository: &str, tag: &str, seed: &str) -> Self {
        let build = Self::push_children(web, repository, seed);
        push::manifest(web, repository, tag, &build.index).expect(201);
        build
    }

    /// Pushes all but the index.
    pub fn push_children(web: &Web, repository: &str, seed: &str) -> Self {
        let mut layers = Vec::new();
        let mut push_child = |os: &str, architecture: &str, media_type: &str, layer: Vec<u8>| {
            let rootfs = json!({ "type": "layers", "diff_ids": [push::blob(web, repository, &layer)] });
            let config = json!({ "os": os, "architecture": architecture, "rootfs": rootfs }).to_string().into_bytes();
            push::blob(web, repository, &config);
            let mut manifest = push::image_manifest(&config, &[&layer]);
            manifest["layers"][0]["mediaType"] = json!(media_type);
            let manifest = manifest.to_string().into_bytes();
            push::manifest(web, repository, &digest_of(&manifest), &manifest).expect(201);
            layers.push(layer);
            let mut child = push::descriptor(push::MANIFEST, &manifest);
            child["platform"] = json!({ "os": os, "architecture": architecture });
            child
        };
        let filler =
            |part: &str| String::from_iter(digest_of(format!("{seed} {part}").as_bytes()).chars().cycle().take(SIZE));
        let platforms = ARCHITECTURES.map(|it| push_child("linux", it, push::LAYER, filler(it).into_bytes()));
        let attestations = platforms.each_ref().map(|platform| {
            let sbom =
                json!({ "predicateType": "https://spdx.dev/Document", "predicate": filler(&platform.to_string()) });
            let mut child =
                push_child("unknown", "unknown", "application/vnd.in-toto+json", sbom.to_string().into_bytes());
            child["annotations"] =
                json!({ "vnd.docker.reference.type": "attestation-manifest", SUBJECT: platform["digest"] });
            child
        });
        let mut index = push::index(&[]);
        index["manifests"] = [platforms, attestations].concat().into();
        let index = index.to_string().into_bytes();
        Self { digest: digest_of(&index), index, layers }
    }

    /// Pushes its build cache under the tag `buildcache`, as `--cache-to type=registry` does. Returns its digest.
    pub fn push_cache(&self, web: &Web, repository: &str) -> String {
        let layers = Vec::from_iter(self.layers[..ARCHITECTURES.len()].iter().map(Vec::as_slice));
        let entries =
            Vec::from_iter(layers.iter().map(|it| json!({ "blob": push::blob(web, repository, it), "parent": -1 })));
        let config = json!({ "layers": entries, "records": [] }).to_string().into_bytes();
        push::blob(web, repository, &config);
        let mut manifest = push::image_manifest(&config, &layers);
        manifest["config"]["mediaType"] = json!("application/vnd.buildkit.cacheconfig.v0");
        let manifest = manifest.to_string().into_bytes();
        push::manifest(web, repository, "buildcache", &manifest).expect(201);
        digest_of(&manifest)
    }
}

/// Pulls as Docker does from 29.1 on: the platform, its attestation, and the list of that one's referrers. Returns the
/// image's digest, or the request that failed, which ends with its status in brackets.
pub fn pull(web: &Web, repository: &str, reference: &str, architecture: &str) -> Result<String, String> {
    let send = |method: &str, path: String| match web.try_send(method, &format!("/v2/{repository}/{path}"), &[], &[]) {
        Some(response) if response.status == 200 => Ok(response),
        response => Err(format!("{method} {path}: {:?}", response.map(|it| it.status))),
    };
    let fetch = |kind: &str, digest: &Value| {
        let digest = digest.as_str().unwrap();
        send("GET", format!("{kind}/{digest}")).inspect(|it| assert_eq!(digest_of(&it.body), digest))
    };
    let fetch_blobs = |manifest: Answer| {
        let manifest = manifest.json();
        let mut blobs = [&manifest["config"]].into_iter().chain(manifest["layers"].as_array().unwrap());
        blobs.try_for_each(|blob| fetch("blobs", &blob["digest"]).map(drop))
    };
    let digest = send("HEAD", format!("manifests/{reference}"))?.header("Docker-Content-Digest").to_owned();
    let root = fetch("manifests", &json!(digest))?;
    let Value::Array(children) = root.json()["manifests"].take() else { return fetch_blobs(root).map(|()| digest) };
    let platform = &children.iter().find(|child| child["platform"]["architecture"] == architecture).unwrap()["digest"];
    fetch_blobs(fetch("manifests", platform)?)?;
    for attestation in children.iter().filter(|child| child["annotations"][SUBJECT] == *platform) {
        fetch_blobs(fetch("manifests", &attestation["digest"])?)?;
        let subject = attestation["digest"].as_str().unwrap();
        // Without that list, it turns to the tag under which older registries have it, which may be absent.
        let referrers = send("GET", format!("referrers/{subject}"))
            .or_else(|_| send("GET", format!("manifests/{}", subject.replace(':', "-"))));
        if let Some(failed) = referrers.err().filter(|it| !it.ends_with("(404)")) {
            return Err(failed);
        }
    }
    Ok(digest)
}
