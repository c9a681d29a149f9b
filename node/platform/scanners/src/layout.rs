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
use crate::zstd::{self, ZstdDecoder};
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

/// Whether a layer certainly has no file that names a distribution. One that is unreadable, or that unpacks to `most`
/// bytes or more, may have it.
fn lacks_os_release(layer: impl Read, most: u64) -> bool {
    matches!(find_os_release(layer, most), Ok(false))
}

/// Searches a layer that is plain, or compressed with gzip or zstd.
fn find_os_release(layer: impl Read, most: u64) -> io::Result<bool> {
    let mut layer = io::BufReader::new(layer);
    let start = layer.fill_buf()?;
    let is_gzip = start.starts_with(b"\x1f\x8b");
    let is_zstd = start.starts_with(zstd::MAGIC);
    let unpacked: Box<dyn Read + '_> = if is_gzip {
        Box::new(flate2::bufread::MultiGzDecoder::new(layer))
    } else if is_zstd {
        Box::new(ZstdDecoder::new(layer))
    } else {
        Box::new(layer)
    };
    let mut archive = tar::Archive::new(unpacked.take(most));
    // Raw entries, so that a long name is not read into memory.
    for entry in archive.entries()?.raw(true) {
        let name = entry?.header().path()?.into_owned();
        let name = name.strip_prefix("/").or_else(|_| name.strip_prefix(".")).unwrap_or(&name);
        if ["etc/os-release", "usr/lib/os-release"].map(Path::new).contains(&name) {
            return Ok(true);
        }
    }
    if archive.into_inner().limit() == 0 { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(false) }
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

/// The layout of one image, and its layers once they are checked.
#[derive(Debug)]
pub struct ImageLayout(pub(crate) WorkFolder, Vec<Digest>);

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
        let this = Self(work, Vec::new());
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

    /// Whether a layer has an `os-release` file, or could not be searched within `most` bytes. This blocks.
    pub(crate) fn may_have_os_release(&self, most: u64) -> bool {
        let lacks_it =
            |digest: &Digest| fs::File::open(self.blob_path(digest)).is_ok_and(|file| lacks_os_release(file, most));
        !self.1.iter().all(lacks_it)
    }

    /// Checks that Trivy will read all layers. The configuration has been added.
    ///
    /// # Errors
    /// [`TrivyError::LayersUnlisted`].
    pub async fn check(&mut self, config: Digest, layers: &[Descriptor]) -> Result<(), TrivyError> {
        self.1 = layers.iter().map(|layer| layer.digest).collect();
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

    fn archive_with(name: &str) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for name in ["bin/app", name] {
            let mut header = tar::Header::new_gnu();
            header.set_size(4);
            archive.append_data(&mut header, name, &b"text"[..]).unwrap();
        }
        archive.into_inner().unwrap()
    }

    /// Compresses into many frames, as `zstd:chunked` does.
    fn in_zstd_frames(bytes: &[u8]) -> Vec<u8> {
        let frame = |part: &[u8]| {
            let mut packed = Vec::<u8>::with_capacity(zstd_safe::compress_bound(part.len()));
            zstd_safe::compress(&mut packed, part, 1).unwrap();
            packed
        };
        bytes.chunks(700).flat_map(frame).collect()
    }

    #[test]
    fn only_a_layer_that_was_read_to_its_end_lacks_a_distribution() {
        let with = archive_with("etc/os-release");
        let without = archive_with("etc/hosts");
        let packed = in_zstd_frames(&without);
        for (case, layer, most, expected) in [
            ("plain, with the file", with.clone(), u64::MAX, false),
            ("plain, without it", without.clone(), u64::MAX, true),
            ("zstd, with the file", in_zstd_frames(&with), u64::MAX, false),
            ("zstd, without it", packed.clone(), u64::MAX, true),
            ("zstd, cut short", packed[..20].to_vec(), u64::MAX, false),
            ("no archive", vec![b'x'; 2048], u64::MAX, false),
            ("above the limit", without, 1024, false),
        ] {
            assert_eq!(lacks_os_release(layer.as_slice(), most), expected, "{case}");
        }
    }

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
