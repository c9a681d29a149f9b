//! An image as an OCI layout in a working folder: all that Trivy gets to see.

use std::fs;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use protocol::seam::File;
use protocol::{Digest, MediaType};
use serde_json::json;

use crate::folder::create_private;
use crate::{TrivyError, WorkFolder};

/// The layout's name in its working folder.
pub(crate) const LAYOUT: &str = "image";

/// The bytes that are copied between two chances to stop.
const STEP: u64 = 16 << 20;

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
