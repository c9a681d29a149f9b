//! A data directory as pushes leave it: signed records, all rows, and a file and an audit entry for each
//! manifest. The images share their configuration and layers, and have one tag each.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use base::os::{RealClock, RealDisk};
use bytes::Bytes;
use protocol::io::Clock as _;
use protocol::tree::TreeHasher;
use protocol::{Digest, Manifest, Timestamp};
use serde_json::{Value, json};
use storage::audit::{AuditDraft, AuditEntry, AuditEvent, AuditLog, AuditResource};
use storage::blobs::files::blob_path;
use storage::health::Health;
use storage::meta::{AuditContext, Operation, PublishManifest};

use super::DEEP;
use crate::data::{Blob, Image};
use crate::listings::with_store;

/// Images in one transaction.
const BATCH: usize = 50_000;

/// Images in each repository but [`DEEP`].
const IN_REPOSITORY: usize = 100;

/// The period over which the images were pushed, in milliseconds.
const PERIOD: u64 = 23 * 3600 * 1000;

pub(super) fn projects() -> impl Iterator<Item = String> {
    ["deep", "wide"].map(String::from).into_iter().chain((0..10).map(|n| format!("p{n}")))
}

/// Returns the repository and the tag's number of image `n`. A tenth of all are in [`DEEP`], four tenths in the project
/// `wide`, and the rest in ten other projects.
pub(super) fn place(n: usize, all: usize) -> (String, usize) {
    let among = |first: usize| ((n - first) / IN_REPOSITORY, (n - first) % IN_REPOSITORY);
    if n < all / 10 {
        (DEEP.to_owned(), n)
    } else if n < all / 2 {
        let (repository, tag) = among(all / 10);
        (format!("wide/app-{repository}"), tag)
    } else {
        let (repository, tag) = among(all / 2);
        (format!("p{}/app-{}", repository % 10, repository / 10), tag)
    }
}

fn image(template: &mut Value, (repository, tag): (String, usize), at: Timestamp) -> io::Result<PublishManifest> {
    template["annotations"] = json!({
        "org.opencontainers.image.source": format!("https://git.example/{repository}"),
        "org.opencontainers.image.revision": &Digest::sha256(&at.0.to_be_bytes()).hex()[..40],
    });
    let bytes = Bytes::from(serde_json::to_vec(template)?);
    let parsed = Manifest::parse(&bytes, None).map_err(io::Error::other)?;
    let act = AuditContext { actor: "bench".into(), at, request: "fill".into(), via: Default::default() };
    let name: protocol::RepositoryName = repository.parse().map_err(io::Error::other)?;
    let tags = vec![format!("v{tag}").parse::<protocol::Tag>().map_err(io::Error::other)?];
    Ok(PublishManifest { tags, ..PublishManifest::of(&name, Digest::sha256(&bytes), &parsed, bytes, at, act) })
}

fn write_files(data: &Path, contents: &[Bytes]) -> io::Result<()> {
    contents.iter().try_for_each(|bytes| {
        let path = blob_path(&data.join("blobs"), &Digest::sha256(bytes));
        fs::write(&path, bytes).or_else(|_| {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(&path, bytes)
        })?;
        let (mut hasher, mut tree) = (TreeHasher::new(), Vec::new());
        hasher.update(bytes, &mut tree);
        let _root = hasher.finish(&mut tree);
        if tree.is_empty() { Ok(()) } else { fs::write(path.with_extension("tree"), tree) }
    })
}

/// The image whose blobs every repository has. Its layers are empty archives, and one is large enough to be pruned.
pub(super) fn base_image() -> Image {
    Image::over([2048, 128 << 10].map(|len| Blob::of(vec![0; len])).into())
}

/// Adds this many manifests to the data directory of a stopped node.
pub(super) fn write(data: &Path, manifests: usize) -> io::Result<()> {
    let shared = base_image();
    let blobs = Vec::from_iter(shared.blobs.iter().map(|blob| Bytes::from(blob.parts().concat())));
    let mut template: Value = serde_json::from_slice(&shared.manifest)?;
    let start = RealClock::new().now().0 - PERIOD;
    let time = |n: usize| Timestamp(start + PERIOD * n as u64 / manifests as u64);
    with_store(data, async |meta| {
        write_files(data, &blobs)?;
        let mut log =
            AuditLog::open(Arc::new(RealDisk), data.join("audit"), Health::new()).map_err(io::Error::other)?;
        for first in (0..manifests).step_by(BATCH) {
            let numbers = first..manifests.min(first + BATCH);
            let images = numbers.map(|n| image(&mut template, place(n, manifests), time(n)));
            let images = images.collect::<io::Result<Vec<_>>>()?;
            let files = Vec::from_iter(images.iter().map(|image| image.bytes.clone()));
            let pushes = Vec::from_iter(images.iter().map(|it| (it.repository.clone(), it.digest, it.act.clone())));
            // The store has a thread of its own, so the files are written meanwhile.
            let (rows, files) =
                tokio::join!(meta.fill_images(images, blobs.clone()), async { write_files(data, &files) });
            rows.map_err(io::Error::other).and(files)?;
            for some in pushes.chunks(1000) {
                let mut entries = Vec::new();
                for (name, digest, act) in some {
                    let scope = meta.scope(&name.project()).map_err(io::Error::other)?;
                    let told = AuditEvent::done(Operation::Create, AuditResource::Artifact, format!("{name}@{digest}"));
                    let draft = AuditDraft { act: act.clone(), told: told.within(name.project(), scope) };
                    entries.push(AuditEntry::new(0, None, draft));
                }
                log.append(entries).map_err(io::Error::other)?;
            }
        }
        Ok(())
    })
}
