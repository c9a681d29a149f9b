//! An image as an OCI layout in a working folder, which is all that Trivy sees.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead as _, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::io::File;
use protocol::{Descriptor, Digest, MediaType};
use serde::Deserialize;
use serde_json::json;

use crate::folder::create_private;
use crate::{TrivyError, WorkFolder};

/// The layout's name in its working folder.
pub(crate) const LAYOUT: &str = "image";

/// The bytes that are copied between two chances to stop.
const STEP: u64 = 16 << 20;

/// The largest configuration of an image, in bytes.
const MAX_CONFIG: u64 = 16 << 20;

/// The largest layer that may share its diff ID with another: builders compress the empty layer in several ways.
const EMPTY_LAYER: u64 = 64;

/// Whether Trivy would read every layer. It goes by the diff IDs in the configuration, and calls an image clean that lists none.
fn names_each_layer(config: impl Read, layers: &[(Digest, u64)]) -> bool {
    #[derive(Deserialize)]
    struct Config {
        rootfs: FileSystem,
    }
    #[derive(Deserialize)]
    struct FileSystem {
        diff_ids: Option<Vec<String>>,
    }
    let Ok(config) = serde_json::from_reader::<_, Config>(config) else { return false };
    let (ids, mut first) = (config.rootfs.diff_ids.unwrap_or_default(), BTreeMap::new());
    let is_read = |(id, (digest, size)): (&String, &(Digest, u64))| {
        *first.entry(id.clone()).or_insert(*digest) == *digest || *size <= EMPTY_LAYER
    };
    ids.len() == layers.len() && ids.iter().zip(layers).all(is_read)
}

/// Searches the first `most` bytes of a plain or gzipped layer for the file that names a distribution.
fn has_os_release(layer: fs::File, most: u64) -> io::Result<bool> {
    let mut layer = io::BufReader::new(layer);
    let is_gzip = layer.fill_buf()?.starts_with(b"\x1f\x8b");
    let unpacked: Box<dyn Read> =
        if is_gzip { Box::new(flate2::bufread::MultiGzDecoder::new(layer)) } else { Box::new(layer) };
    // Raw entries, so that a long name is not read into memory.
    for entry in tar::Archive::new(unpacked.take(most)).entries()?.raw(true) {
        let name = entry?.header().path()?.into_owned();
        let name = name.strip_prefix("/").or_else(|_| name.strip_prefix(".")).unwrap_or(&name);
        if ["etc/os-release", "usr/lib/os-release"].map(Path::new).contains(&name) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reads a stored blob from an offset on.
pub(crate) struct BlobReader(pub(crate) Arc<dyn File>, pub(crate) u64);

impl Read for BlobReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read_at(buffer, self.1)?;
        self.1 += read as u64;
        Ok(read)
    }
}

/// The layout of one image.
#[derive(Debug)]
pub struct ImageLayout(pub(crate) WorkFolder);

impl ImageLayout {
    /// A layout with this manifest and no blobs yet.
    ///
    /// # Errors
    /// [`TrivyError::Disk`].
    pub async fn new(
        work: WorkFolder,
        digest: Digest,
        kind: &MediaType,
        manifest: Vec<u8>,
    ) -> Result<Self, TrivyError> {
        let this = Self(work);
        let (root, path) = (this.0.path.join(LAYOUT), this.blob_path(&digest));
        let entry = json!({ "mediaType": kind.as_str(), "digest": digest, "size": manifest.len() });
        let write = move || {
            for algorithm in ["sha256", "sha512"] {
                create_private(&root.join("blobs").join(algorithm))?;
            }
            fs::write(root.join("oci-layout"), r#"{"imageLayoutVersion":"1.0.0"}"#)?;
            fs::write(root.join("index.json"), json!({ "schemaVersion": 2, "manifests": [entry] }).to_string())?;
            Ok(fs::write(path, manifest)?)
        };
        this.0.of.blocking(write).await?;
        Ok(this)
    }

    fn blob_path(&self, digest: &Digest) -> PathBuf {
        self.0.path.join(LAYOUT).join("blobs").join(digest.algorithm().as_str()).join(digest.hex())
    }

    /// Returns true if a layer has an `os-release` file within its first `most` bytes. This blocks.
    pub(crate) fn has_os_release(&self, most: u64) -> bool {
        let folders = fs::read_dir(self.0.path.join(LAYOUT).join("blobs")).into_iter().flatten().flatten();
        let mut blobs = folders.flat_map(|folder| fs::read_dir(folder.path()).into_iter().flatten().flatten());
        // The manifest and the configuration are no archives.
        blobs.any(|blob| fs::File::open(blob.path()).and_then(|file| has_os_release(file, most)).unwrap_or(false))
    }

    /// Checks that Trivy will read all layers. The configuration has been added.
    ///
    /// # Errors
    /// [`TrivyError::LayersUnlisted`].
    pub async fn check(&self, config: Digest, layers: &[Descriptor]) -> Result<(), TrivyError> {
        let (path, layers) = (self.blob_path(&config), Vec::from_iter(layers.iter().map(|it| (it.digest, it.size))));
        let check = move || {
            let config = io::BufReader::new(fs::File::open(path)?.take(MAX_CONFIG));
            if names_each_layer(config, &layers) { Ok(()) } else { Err(TrivyError::LayersUnlisted) }
        };
        self.0.of.blocking(check).await
    }

    /// Copies a blob into the layout.
    ///
    /// # Errors
    /// [`TrivyError::Disk`].
    pub async fn add(&self, digest: &Digest, blob: Arc<dyn File>) -> Result<(), TrivyError> {
        let path = self.blob_path(digest);
        let mut ends = (BlobReader(blob, 0), self.0.of.blocking(move || Ok(fs::File::create(path)?)).await?);
        loop {
            let step = move || {
                let mut part = io::BufReader::with_capacity(256 << 10, (&mut ends.0).take(STEP));
                Ok((io::copy(&mut part, &mut ends.1)?, ends))
            };
            match self.0.of.blocking(step).await? {
                (STEP, rest) => ends = rest,
                _ => return Ok(()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_layer_hides_behind_a_missing_or_repeated_diff_id() {
        let [a, b, empty] = [(1, 900), (2, 900), (3, 32)].map(|(byte, size)| (Digest::sha256(&[byte]), size));
        for (ids, layers, is_read) in [
            (json!(["x", "y"]), vec![a, b], true),
            (json!(["x", "x", "x"]), vec![a, a, empty], true),
            (json!(null), vec![], true),
            (json!(["x"]), vec![a, b], false),
            (json!(["x", "x"]), vec![empty, b], false),
        ] {
            let config = json!({ "rootfs": { "diff_ids": ids } }).to_string();
            assert_eq!(names_each_layer(config.as_bytes(), &layers), is_read, "{config}");
        }
        assert!(!names_each_layer(&b"{}"[..], &[a]));
    }
}
