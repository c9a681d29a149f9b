//! A data directory as pushes leave it, without their audit entries: signed records, all rows, and a file for each
//! manifest. The images share their configuration and layers, and have one tag each.

use std::path::Path;
use std::{fs, io};

use base::os::RealClock;
use bytes::Bytes;
use protocol::io::Clock as _;
use protocol::{Digest, Manifest, Timestamp};
use serde_json::{Value, json};
use storage::blobs::files::blob_path;
use storage::meta::{AuditContext, PublishManifest};

use super::DEEP;
use crate::data::{Image, Source};
use crate::listings::with_store;

/// Images in one transaction.
const BATCH: usize = 50_000;

/// Images in each repository but [`DEEP`].
const IN_REPOSITORY: usize = 100;

/// The period over which the images were pushed, in milliseconds.
const PERIOD: u64 = 23 * 3600 * 1000;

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
        })
    })
}

/// The image whose blobs every repository has.
pub(super) fn base_image() -> Image {
    Image::over(Source::new(47, 2048).blobs(2))
}

/// Writes a new data directory with this many manifests.
pub(super) fn write(data: &Path, manifests: usize) -> io::Result<()> {
    let shared = base_image();
    let blobs = Vec::from_iter(shared.blobs.iter().map(|blob| Bytes::from(blob.parts().concat())));
    let mut template: Value = serde_json::from_slice(&shared.manifest)?;
    let start = RealClock::new().now().0 - PERIOD;
    let time = |n: usize| Timestamp(start + PERIOD * n as u64 / manifests as u64);
    with_store(data, async |meta| {
        write_files(data, &blobs)?;
        for first in (0..manifests).step_by(BATCH) {
            let numbers = first..manifests.min(first + BATCH);
            let images = numbers.map(|n| image(&mut template, place(n, manifests), time(n)));
            let images = images.collect::<io::Result<Vec<_>>>()?;
            let files = Vec::from_iter(images.iter().map(|image| image.bytes.clone()));
            // The store has a thread of its own, so the files are written meanwhile.
            let (rows, files) =
                tokio::join!(meta.fill_images(images, blobs.clone()), async { write_files(data, &files) });
            rows.map_err(io::Error::other).and(files)?;
        }
        Ok(())
    })
}
