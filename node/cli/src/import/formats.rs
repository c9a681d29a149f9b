//! The images of a file and their names, by the conventions of the programs that write such files.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use protocol::digest::{Algorithm, Hasher};
use protocol::media_type::{OCI_INDEX, OCI_MANIFEST};
use protocol::selection::attachment_subject;
use protocol::{Descriptor, Digest, Manifest, Tag};
use serde::Deserialize;
use serde_json::{Value, json};

use super::archive::{GZIP, ZSTD};
use super::layout::{Layout, Listed};

/// The name of an image in its layout (image-spec, "Pre-Defined Annotation Keys").
pub(super) const REF_NAME: &str = "org.opencontainers.image.ref.name";
/// An image's full name, from containerd, Docker and Hauler.
const IMAGE_NAME: &str = "io.containerd.image.name";
/// An image's full name, from Zarf. Builders mean the base image by it, and add [`BASE_DIGEST`].
const BASE_NAME: &str = "org.opencontainers.image.base.name";
const BASE_DIGEST: &str = "org.opencontainers.image.base.digest";
/// The second segments of the annotation `kind` of cosign and Hauler, each with the suffix of its tag.
const KINDS: [(&str, &str); 3] = [("sigs", "sig"), ("atts", "att"), ("sboms", "sbom")];
/// The annotations in which Hauler and containerd name the image of an attachment.
const SUBJECTS: [&str; 2] = ["hauler.dev/subject-digest", "io.containerd.manifest.subject"];
/// The maximum number of images in Docker's format.
const MOST_SAVED: usize = 10_000;

fn name_of(entry: &Descriptor) -> Option<&String> {
    let note = |key: &str| entry.annotations.get(key);
    note(IMAGE_NAME).or(note(REF_NAME)).or(note(BASE_NAME).filter(|_| note(BASE_DIGEST).is_none()))
}

/// The entries of an `index.json`. An attachment has the name of its image there, or none.
pub(super) fn of_index(layout: &Layout, index: &[u8]) -> io::Result<Vec<Listed>> {
    let index = Manifest::parse(index, OCI_INDEX.parse().ok().as_ref()).map_err(io::Error::other)?;
    let (mut listed, mut attachments, mut images) = (Vec::new(), Vec::new(), BTreeMap::new());
    let mut subjects = BTreeMap::new();
    let mut subject_of =
        |digest| *subjects.entry(digest).or_insert_with(|| Some(layout.parsed(&digest)?.subject()?.digest));
    for entry in index.children() {
        let (digest, name) = (entry.digest, name_of(entry));
        let kind = entry
            .annotations
            .get("kind")
            .and_then(|kind| KINDS.iter().find(|(end, _)| kind.split('/').nth(1) == Some(end)));
        let tag = entry.annotations.get(REF_NAME).and_then(|name| name.rsplit(':').next());
        let tag = tag.filter(|tag| attachment_subject(tag).is_some());
        let noted = SUBJECTS.iter().find_map(|key| entry.annotations.get(*key)?.parse::<Digest>().ok());
        let subject = subject_of(digest);
        if kind.is_some() || tag.is_some() || subject.is_some() || name.is_none() && noted.is_some() {
            attachments.push((digest, name, kind.map(|(_, suffix)| (suffix, noted)), tag, subject.or(noted)));
        } else {
            images.entry(name).and_modify(|only| *only = None).or_insert(Some(digest));
            listed.push(Listed::image(digest, name.cloned()));
        }
    }
    // The referrers of `cosign save` are among the blobs, without an entry.
    if let Some(Some(image)) = images.get(&None)
        && index.children().iter().any(|it| it.annotations.contains_key("kind"))
    {
        let blobs = layout.names()?.into_iter().filter_map(|name| of_hex(name.strip_prefix("blobs/sha256/")?));
        let referrers = blobs.filter(|digest| subject_of(*digest) == Some(*image));
        attachments.extend(referrers.map(|digest| (digest, None, None, None, Some(*image))));
    }
    for (digest, name, kind, tag, subject) in attachments {
        let tag: Option<Tag> = match (tag, kind, images.get(&name)) {
            (Some(tag), ..) => tag.parse().ok(),
            (None, Some((suffix, Some(image))), _) | (None, Some((suffix, None)), Some(&Some(image))) => {
                format!("sha256-{}.{suffix}", image.hex()).parse().ok()
            }
            (None, Some(_), _) => return Err(io::Error::other(format!("{digest} is attached to no single image"))),
            (None, None, Some(_)) => None,
            (None, None, None) => name.and_then(|name| super::names::parts(name).1),
        };
        let subject = subject.or_else(|| attachment_subject(tag.as_ref()?.as_str()));
        listed.push(Listed { digest, name: name.cloned(), tag, is_attachment: true, subject });
    }
    Ok(listed)
}

fn of_hex(hex: &str) -> Option<Digest> {
    format!("sha256:{hex}").parse().ok()
}

/// The image of a folder in skopeo's `dir:` format, or those of the tree of such folders that `skopeo sync` writes.
pub(super) fn of_skopeo(layout: &mut Layout) -> io::Result<Vec<Listed>> {
    let (names, mut listed) = (layout.names()?, Vec::new());
    for path in &names {
        let (folder, file) = path.rsplit_once('/').unwrap_or(("", path));
        if let Some(digest) = of_hex(file.trim_end_matches(".manifest.json")) {
            layout.paths.insert(digest, path.clone());
        } else if file == "manifest.json" && names.contains(format!("{folder}/version").trim_start_matches('/')) {
            let digest = Digest::sha256(&layout.small(path)?.ok_or_else(|| missing(path))?);
            layout.paths.insert(digest, path.clone());
            // Without `--scoped`, skopeo drops the registry and the project. Only the tag is certain then.
            let name = match folder.split('/').collect::<Vec<_>>()[..] {
                [.., last] if !last.contains(':') => None,
                [host, _, _, ..] if super::names::is_host(host) => Some(folder.to_owned()),
                _ => super::names::parts(folder).1.map(|tag| tag.to_string()),
            };
            listed.push(Listed::image(digest, name));
        }
    }
    Ok(listed)
}

/// An entry of Docker's `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
}

/// The entries of a `manifest.json`. This format has no manifests, so the layout gets new ones.
pub(super) fn of_docker(layout: &mut Layout, list: &[u8]) -> io::Result<Vec<Listed>> {
    let (saved, mut listed) = (serde_json::from_slice::<Vec<Saved>>(list)?, Vec::new());
    if saved.len() > MOST_SAVED {
        return Err(io::Error::other(format!("it lists more than {MOST_SAVED} images")));
    }
    let mut hashed = BTreeMap::new();
    for image in saved {
        let bytes = layout.small(&image.config)?.ok_or_else(|| missing(&image.config))?;
        let (config, mut layers) = (serde_json::from_slice::<Value>(&bytes)?, Vec::new());
        for (at, name) in image.layers.into_iter().flatten().enumerate() {
            layers.push(layer(layout, name, &config["rootfs"]["diff_ids"][at], &mut hashed)?);
        }
        let digest = Digest::sha256(&bytes);
        layout.paths.insert(digest, image.config);
        let config =
            json!({ "mediaType": "application/vnd.oci.image.config.v1+json", "digest": digest, "size": bytes.len() });
        let manifest = json!({ "schemaVersion": 2, "mediaType": OCI_MANIFEST, "config": config, "layers": layers });
        let manifest = manifest.to_string().into_bytes();
        let (digest, names) = (Digest::sha256(&manifest), image.repo_tags.unwrap_or_default());
        layout.made.insert(digest, manifest);
        listed.extend(names.is_empty().then(|| Listed::image(digest, None)));
        listed.extend(names.into_iter().map(|name| Listed::image(digest, Some(name))));
    }
    Ok(listed)
}

/// The images that only `manifest.json` has. Docker leaves those that were saved by digest out of its index.
pub(super) fn unindexed(layout: &mut Layout, list: &[u8], indexed: &[Listed]) -> io::Result<Vec<Listed>> {
    let mut manifests = BTreeSet::from_iter(indexed.iter().map(|it| it.digest));
    manifests.extend(manifests.clone().iter().flat_map(|it| layout.children(it)));
    let configs = manifests.iter().filter_map(|it| Some(layout.parsed(it)?.config()?.digest));
    let blobs = BTreeSet::from_iter(configs.map(|it| format!("blobs/sha256/{}", it.hex())));
    let mut saved = serde_json::from_slice::<Vec<Value>>(list).unwrap_or_default();
    saved.retain(|it| it["RepoTags"][0].is_null() && it["Config"].as_str().is_some_and(|it| !blobs.contains(it)));
    of_docker(layout, &serde_json::to_vec(&saved)?)
}

/// The descriptor of a layer. A digest that the archive states is preferred, so that the node notices damage.
fn layer(
    layout: &mut Layout,
    name: String,
    diff_id: &Value,
    hashed: &mut BTreeMap<String, Digest>,
) -> io::Result<Value> {
    let mut file = layout.open_file(&name)?.ok_or_else(|| missing(&name))?;
    let (size, start) = (file.size(), file.piece()?.unwrap_or_default());
    let packing = [(GZIP, "+gzip"), (ZSTD, "+zstd")].into_iter().find(|(magic, _)| start.starts_with(magic));
    let stated = match packing {
        Some(_) => name.strip_suffix(".tar.gz").and_then(of_hex).or_else(|| hashed.get(&name).copied()),
        None => Some(Digest::deserialize(diff_id).map_err(|_| missing(&format!("the digest of {name}")))?),
    };
    let digest = if let Some(stated) = stated {
        stated
    } else {
        let mut hasher = Hasher::new(Algorithm::Sha256);
        hasher.update(&start);
        while let Some(piece) = file.piece()? {
            hasher.update(&piece);
        }
        *hashed.entry(name.clone()).or_insert(hasher.finish())
    };
    layout.paths.insert(digest, name);
    let kind = format!("application/vnd.oci.image.layer.v1.tar{}", packing.map_or("", |(_, suffix)| suffix));
    Ok(json!({ "mediaType": kind, "digest": digest, "size": size }))
}

fn missing(what: &str) -> io::Error {
    io::Error::other(format!("{} is missing", what.escape_debug()))
}
