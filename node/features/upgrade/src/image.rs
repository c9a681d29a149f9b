//! From a signed image to its program. Every step follows a digest and checks it, so no record decides what is read.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, Read};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use content::{ImageFetch, ImageParts, Purpose};
use protocol::io::File;
use protocol::record::governed::{TrustEntry, TrustKind};
use protocol::{Descriptor, Digest, Hasher, Manifest, Reference, RepositoryName};
use signatures::{Claim, Envelope, Signer};

use crate::programs::{read_all, reader};
use crate::state::Program;
use crate::{Obstacle, Upgrade};

const PROGRAM: &str = "usr/bin/portolan";
const VERSION_LABEL: &str = "org.opencontainers.image.version";

/// The most bytes of the keys, of a signature, of a version, and of the program.
const MAX_KEYS: u64 = 64 << 10;
const MAX_SIGNATURE: u64 = 64 << 10;
const MAX_VERSION: usize = 64;
const MAX_PROGRAM: u64 = 1 << 30;

/// The most signatures of an image that are tried.
const MAX_SIGNATURES: usize = 256;

/// An image that a release key has signed, for this machine.
#[derive(Debug)]
pub(crate) struct Release {
    pub(crate) image: Digest,
    pub(crate) version: String,
    layers: Vec<Descriptor>,
}

/// This machine's architecture, as images name it.
fn architecture() -> &'static str {
    let names = [("x86_64", "amd64"), ("aarch64", "arm64")];
    names.iter().find(|(own, _)| *own == std::env::consts::ARCH).map_or(std::env::consts::ARCH, |(_, name)| name)
}

pub(crate) fn platforms() -> BTreeSet<String> {
    [format!("linux/{}", architecture())].into()
}

/// Reads the value of `upgrade.keys`: a path, or the keys. Also returns their text.
///
/// # Errors
/// A message if there is no usable public key.
pub fn release_keys(keys: &str) -> Result<(Signer, String), String> {
    let read =
        || base::config::text::read(Path::new(keys), MAX_KEYS).map_err(|it| format!("{keys} can't be read: {it}"));
    let material = if base::pem::blocks(keys).next().is_some() { keys.to_owned() } else { read()? };
    let entry = TrustEntry { kind: TrustKind::Key, material, ..TrustEntry::default() };
    Ok((Signer::parse(&entry).map_err(|error| error.to_string())?, entry.material))
}

/// Passes the program in a layer to `store`, with its size; `None` if the layer has none. No path comes from the archive.
fn find_program<T>(
    (layer, digest): (Arc<dyn File>, Digest),
    store: impl FnOnce(u64, &mut dyn Read) -> io::Result<T>,
) -> io::Result<Option<T>> {
    let mut hasher = Hasher::new(digest.algorithm());
    read_all(reader(Arc::clone(&layer)), |bytes| {
        hasher.update(bytes);
        Ok(())
    })?;
    if hasher.finish() != digest {
        return Err(io::Error::other("its layer is damaged"));
    }
    let mut bytes = io::BufReader::with_capacity(64 << 10, reader(layer));
    let is_gzip = bytes.fill_buf()?.starts_with(b"\x1f\x8b");
    let tar: Box<dyn Read> =
        if is_gzip { Box::new(flate2::bufread::MultiGzDecoder::new(bytes)) } else { Box::new(bytes) };
    for entry in tar::Archive::new(tar.take(2 * MAX_PROGRAM)).entries()? {
        let mut entry = entry?;
        let path = PathBuf::from_iter(
            entry.path()?.components().filter(|it| !matches!(it, Component::RootDir | Component::CurDir)),
        );
        if ["usr/bin/.wh.portolan", "usr/.wh.bin", ".wh.usr"].map(Path::new).contains(&&*path) {
            return Err(io::Error::other(format!("a layer deletes {PROGRAM}")));
        } else if path == Path::new(PROGRAM) {
            if !entry.header().entry_type().is_file() || entry.size() > MAX_PROGRAM {
                return Err(io::Error::other(format!("{PROGRAM} is not a regular file of at most 1 GiB")));
            }
            return store(entry.size(), &mut entry).map(Some);
        }
    }
    Ok(None)
}

impl Upgrade {
    pub(crate) fn manifest(&self, name: &RepositoryName, digest: Digest) -> Result<(Manifest, Vec<u8>), Obstacle> {
        let stored = self.store.meta().manifest(name, &Reference::Digest(digest)).map_err(Obstacle::waiting)?;
        let stored = stored.filter(|it| Digest::of(digest.algorithm(), &it.bytes) == digest);
        let stored = stored.ok_or_else(|| Obstacle::waiting("its manifest has not arrived"))?;
        Ok((Manifest::parse(&stored.bytes, Some(&stored.media_type)).map_err(Obstacle::failed)?, stored.bytes.to_vec()))
    }

    /// The manifest of an image for this machine.
    pub(crate) fn own_manifest(&self, name: &RepositoryName, image: Digest) -> Result<Manifest, Obstacle> {
        let (manifest, bytes) = self.manifest(name, image)?;
        if !manifest.kind().is_index() {
            return Ok(manifest);
        }
        let child = cache::select_children(&bytes, &platforms()).and_then(|mut it| it.matched.pop());
        let (_, child) = child.ok_or_else(|| Obstacle::failed(format!("the image is not for {}", architecture())))?;
        Ok(self.manifest(name, child)?.0)
    }

    async fn is_signed(&self, name: &RepositoryName, image: Digest, parts: &ImageParts, signer: &Signer) -> bool {
        let attached = parts.parts.iter().filter(|part| part.is_manifest && part.is_accessory);
        let layers =
            attached.flat_map(|part| self.manifest(name, part.digest)).flat_map(|(it, _)| it.layers().to_vec());
        let envelopes = layers.filter(|layer| signatures::format_of(layer.media_type.as_str()).is_some());
        for layer in Vec::from_iter(envelopes.take(MAX_SIGNATURES)) {
            let Ok(Some(bytes)) = self.store.read_whole(&layer.digest, MAX_SIGNATURE, &self.scope).await else {
                continue;
            };
            let envelope =
                Envelope { media_type: layer.media_type.as_str(), annotations: &layer.annotations, bytes: &bytes };
            if signatures::verify(&envelope, &image, signer, self.clock.now())
                .is_ok_and(|it| it.claim == Claim::Signature)
            {
                return true;
            }
        }
        false
    }

    /// Fetches an image without its layers, and verifies it with this machine's keys.
    pub(crate) async fn verify(&self, name: &RepositoryName, image: Digest, keys: &str) -> Result<Release, Obstacle> {
        let (signer, _) = release_keys(keys).map_err(|cause| Obstacle::failed(format!("upgrade.keys: {cause}")))?;
        let platforms = platforms();
        // These few bytes keep to no allowance, since the image may be that of a way back.
        let fetch = ImageFetch { purpose: Purpose::Placement, ..ImageFetch::of(name, image, &platforms) };
        let fetched = self.content.complete_image(fetch.small_parts()).await.map_err(Obstacle::waiting)?;
        let missing = || fetched.obstacle.as_ref().map(|it| Obstacle::waiting(it.summary()));
        if !self.is_signed(name, image, &fetched.parts, &signer).await {
            return Err(
                missing().unwrap_or_else(|| Obstacle::failed("the image is not signed by a key of upgrade.keys"))
            );
        }
        let manifest = self.own_manifest(name, image)?;
        let config = manifest.config().ok_or_else(|| Obstacle::failed("the image has no configuration"))?;
        let config =
            self.store.read_whole(&config.digest, content::MAX_CONFIG, &self.scope).await.map_err(Obstacle::waiting)?;
        let config = config.ok_or_else(|| Obstacle::waiting("the image's configuration has not arrived"))?;
        let config: serde_json::Value = serde_json::from_slice(&config).unwrap_or_default();
        if config["os"] != "linux" || config["architecture"] != architecture() {
            return Err(Obstacle::failed(format!("the image is not for {}", architecture())));
        }
        let version = config["config"]["Labels"][VERSION_LABEL].as_str();
        let version = version.filter(|it| it.len() <= MAX_VERSION && semver::Version::parse(it).is_ok());
        let version =
            version.ok_or_else(|| Obstacle::failed(format!("its label {VERSION_LABEL} is no version like 1.2.3")))?;
        Ok(Release { image, version: version.into(), layers: manifest.layers().to_vec() })
    }

    /// Stores the program of the last layer that has one.
    pub(crate) async fn unpack(&self, name: &RepositoryName, release: &Release) -> Result<Program, Obstacle> {
        let Release { image, version, layers } = release;
        for layer in layers.iter().rev() {
            let file = self.content.open_blob_of(name, &layer.digest).await.map_err(Obstacle::waiting)?.file;
            let (store, layer, image) = (Arc::clone(&self.store), (file, layer.digest), *image);
            let stored = self.with_programs(move |programs| {
                programs.remove_unused();
                find_program(layer, |size, bytes| {
                    let full =
                        || io::Error::other(format!("the disk has no room for its {} MiB", size.div_ceil(1 << 20)));
                    if store.request_room(size) { programs.store(image, bytes) } else { Err(full()) }
                })
            });
            if let Some(hash) =
                stored.await.map_err(|it| Obstacle::failed(format!("{version} can't be unpacked: {it}")))?
            {
                return Ok(Program { image, version: version.clone(), hash });
            }
        }
        Err(Obstacle::failed(format!("the image has no {PROGRAM} in a layer of tar or gzip")))
    }
}

#[cfg(test)]
mod tests {
    use base::os::RealDisk;
    use base::os::scratch::Scratch;
    use protocol::io::{Access, FileSystem as _};
    use tar::EntryType::{Regular, Symlink};

    use super::*;

    #[test]
    fn only_the_regular_file_of_an_intact_layer_is_taken() {
        for (path, kind, is_intact, expected) in [
            (PROGRAM, Regular, true, "text"),
            ("./usr/bin/portolan", Regular, true, "text"),
            ("opt/usr/bin/portolan", Regular, true, "none"),
            ("usr/bin/.wh.portolan", Regular, true, "deletes"),
            (PROGRAM, Symlink, true, "not a regular file"),
            (PROGRAM, Regular, false, "damaged"),
        ] {
            let (dir, mut archive, mut header) =
                (Scratch::new(), tar::Builder::new(Vec::new()), tar::Header::new_gnu());
            header.set_entry_type(kind);
            header.set_size(4);
            archive.append_data(&mut header, path, &b"text"[..]).unwrap();
            let bytes = archive.into_inner().unwrap();
            std::fs::write(dir.path("layer"), &bytes).unwrap();
            let layer = (
                RealDisk.open(&dir.path("layer"), Access::Read).unwrap(),
                Digest::sha256(&bytes[usize::from(!is_intact)..]),
            );
            let found = find_program(layer, |_, from| io::read_to_string(from));
            let found = found.map_or_else(|error| error.to_string(), |text| text.unwrap_or("none".into()));
            assert!(found.contains(expected), "{path}: {found}");
        }
    }
}
