//! An OCI image layout as an import source: a directory, or a tar of one (`skopeo copy … oci:`, `oci-archive:`, `docker
//! save` since Docker 25). Holds the archive open and indexes the position of each file; it caches no content.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use protocol::manifest::MAX_BYTES;
use protocol::media_type::OCI_INDEX;
use protocol::{Descriptor, Digest, Manifest};

use super::source::Found;
use super::tally::Trouble;
use crate::connection::unreadable;
use crate::failure::{Code, Failure};

/// The file in which a layout lists its images.
const INDEX: &str = "index.json";
/// The index that `docker save` wrote before it used layouts.
const OLD_INDEX: &str = "manifest.json";
/// The name of an image in its layout (image-spec, "Pre-Defined Annotation Keys").
const REF_NAME: &str = "org.opencontainers.image.ref.name";
/// The annotation with an image's full name, used by containerd and Docker.
const IMAGE_NAME: &str = "io.containerd.image.name";
/// The maximum number of files in an archive.
const MOST_FILES: usize = 1_000_000;
/// The magic bytes of compressed archives.
const PACKED: [(&[u8], &str); 3] =
    [(&[0x1f, 0x8b], "gunzip"), (&[0x28, 0xb5, 0x2f, 0xfd], "unzstd"), (b"BZh", "bunzip2")];
/// Bytes read at a time.
const PIECE: u64 = 1024 * 1024;

/// A layout.
#[derive(Debug)]
pub(super) struct Layout {
    shown: String,
    files: Files,
}

#[derive(Debug)]
enum Files {
    Directory(PathBuf),
    Archive { file: File, parts: BTreeMap<String, Part> },
}

/// The position of a file in an archive.
#[derive(Clone, Copy, Debug)]
struct Part {
    at: u64,
    len: u64,
}

/// An image a layout lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    /// Its manifest, or index.
    pub(super) digest: Digest,
    /// Its tag or full name.
    pub(super) name: Option<String>,
}

impl Layout {
    /// Opens a directory or an archive.
    ///
    /// # Errors
    /// [`Failure`] if it is not a layout.
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let shown = path.display().to_string();
        let broken = |error: io::Error| unreadable(path, &error);
        let files = if std::fs::metadata(path).map_err(broken)?.is_dir() {
            Files::Directory(path.to_owned())
        } else {
            let file = File::open(path).map_err(broken)?;
            let mut start = [0; 4];
            let read = file.read_at(&mut start, 0).map_err(broken)?;
            if let Some((_, program)) = PACKED.iter().find(|(magic, _)| start[..read].starts_with(magic)) {
                return Err(Failure::new(Code::Usage, format!("{shown} is packed")).next(format!("{program} {shown}")));
            }
            let parts = parts(&file).map_err(|error| {
                let cause = format!("{shown} is not a readable tar file: {error}");
                Failure::new(Code::Unreadable, cause)
                    .next("a directory or tar that `skopeo copy … oci:` or `docker save` wrote")
            })?;
            Files::Archive { file, parts }
        };
        Ok(Self { shown, files })
    }

    /// Returns the listed images.
    ///
    /// # Errors
    /// [`Failure`] if there is no index.
    pub(super) fn images(&self) -> Result<Vec<Listed>, Failure> {
        let broken = |error: io::Error| unreadable(Path::new(&self.shown), &error);
        let Some(index) = self.small(INDEX).map_err(broken)? else {
            let failure =
                Failure::new(Code::Usage, format!("{} is not an OCI image layout: it has no {INDEX}", self.shown));
            let old = self.open_file(OLD_INDEX).map_err(broken)?.is_some();
            let next = "skopeo copy docker-archive:FILE oci:DIRECTORY:TAG, and import the directory";
            return Err(if old { failure.next(next) } else { failure });
        };
        let media_type = OCI_INDEX.parse().ok();
        let index = Manifest::parse(&index, media_type.as_ref()).map_err(|error| {
            Failure::new(Code::Unreadable, format!("{INDEX} of {} can't be read: {error}", self.shown))
        })?;
        Ok(index.children().iter().map(listed).collect())
    }

    /// A manifest, when the layout has it.
    pub(super) fn manifest(&self, digest: &Digest) -> Result<Option<Found>, Trouble> {
        let read = self.small(&path_of(digest)).map_err(|error| self.trouble(digest, &error))?;
        let Some(bytes) = read else { return Ok(None) };
        let found = Digest::of(digest.algorithm(), &bytes);
        if found != *digest {
            return Err(Trouble::Damaged(format!("the file of {digest} has the digest {found}")));
        }
        // An old manifest may lack its media type; an index lists children, and an image lists layers.
        let kind = |body: &[u8]| {
            let named = [None, Some(OCI_INDEX), Some(protocol::media_type::OCI_MANIFEST)];
            let mut tried =
                named.into_iter().map(|kind| Manifest::parse(body, kind.and_then(|kind| kind.parse().ok()).as_ref()));
            tried.find_map(Result::ok).map(|manifest| manifest.kind().media_type())
        };
        match kind(&bytes) {
            Some(media_type) => Ok(Some((bytes.into(), media_type))),
            None => Err(Trouble::One(format!("{digest} is not a supported manifest"))),
        }
    }

    /// A blob, when the layout has it.
    pub(super) fn blob(&self, digest: &Digest) -> Result<Option<Reading<'_>>, Trouble> {
        self.open_file(&path_of(digest)).map_err(|error| self.trouble(digest, &error))
    }

    fn trouble(&self, digest: &Digest, error: &io::Error) -> Trouble {
        Trouble::One(format!("{digest} in {}: {error}", self.shown))
    }

    fn open_file(&self, name: &str) -> io::Result<Option<Reading<'_>>> {
        match &self.files {
            Files::Directory(directory) => match File::open(directory.join(name)) {
                Ok(file) => {
                    let len = file.metadata()?.len();
                    Ok(Some(Reading { file: Handle::Own(file), at: 0, end: len, size: len }))
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error),
            },
            Files::Archive { file, parts } => Ok(parts.get(name).map(|part| Reading {
                file: Handle::Shared(file),
                at: part.at,
                end: part.at + part.len,
                size: part.len,
            })),
        }
    }

    /// Reads a file that must fit into memory.
    fn small(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let Some(mut reading) = self.open_file(name)? else { return Ok(None) };
        if reading.size > MAX_BYTES as u64 {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{name} has more than {MAX_BYTES} bytes")));
        }
        let mut all = Vec::new();
        while let Some(bytes) = reading.piece()? {
            all.extend_from_slice(&bytes);
        }
        Ok(Some(all))
    }
}

fn path_of(digest: &Digest) -> String {
    format!("blobs/{}/{}", digest.algorithm().as_str(), digest.hex())
}

fn listed(descriptor: &Descriptor) -> Listed {
    let name = [IMAGE_NAME, REF_NAME].iter().find_map(|key| descriptor.annotations.get(*key));
    Listed { digest: descriptor.digest, name: name.cloned() }
}

/// Indexes the files of a layout in an archive.
fn parts(file: &File) -> io::Result<BTreeMap<String, Part>> {
    let len = file.metadata()?.len();
    let invalid = |text: &str| io::Error::new(io::ErrorKind::InvalidData, text);
    let mut parts = BTreeMap::new();
    let mut archive = tar::Archive::new(file);
    for (count, entry) in archive.entries_with_seek()?.enumerate() {
        let entry = entry?;
        if count == MOST_FILES {
            return Err(invalid("it has more than a million files"));
        }
        if !entry.header().entry_type().is_file() {
            continue;
        }
        let part = Part { at: entry.raw_file_position(), len: entry.size() };
        if part.at.checked_add(part.len).is_none_or(|end| end > len) {
            return Err(invalid("it ends too early"));
        }
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let name = name.trim_start_matches("./");
        if name.starts_with("blobs/") || [INDEX, OLD_INDEX].contains(&name) {
            parts.insert(name.to_owned(), part);
        }
    }
    Ok(parts)
}

/// A sequential reader of one file.
#[derive(Debug)]
pub(super) struct Reading<'a> {
    file: Handle<'a>,
    at: u64,
    end: u64,
    size: u64,
}

#[derive(Debug)]
enum Handle<'a> {
    Own(File),
    Shared(&'a File),
}

impl Reading<'_> {
    /// Its length.
    pub(super) const fn size(&self) -> u64 {
        self.size
    }

    /// Reads the next bytes; `None` at the end. Blocks on the disk, as this process serves no other clients.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, Trouble> {
        self.piece().map_err(|error| Trouble::One(format!("the layout can't be read: {error}")))
    }

    fn piece(&mut self) -> io::Result<Option<Bytes>> {
        let wanted = usize::try_from((self.end - self.at).min(PIECE)).unwrap_or(0);
        if wanted == 0 {
            return Ok(None);
        }
        let mut bytes = vec![0; wanted];
        let file = match &self.file {
            Handle::Own(file) => file,
            Handle::Shared(file) => file,
        };
        file.read_exact_at(&mut bytes, self.at)?;
        self.at += wanted as u64;
        Ok(Some(bytes.into()))
    }
}

#[cfg(test)]
mod tests {

    use std::io::Write;

    use base::os::scratch::Scratch;

    use super::*;

    const IMAGE: &str = r#"{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[]}"#;

    fn index(digest: &Digest) -> String {
        serde_json::json!({ "schemaVersion": 2, "manifests": [
            { "mediaType": OCI_INDEX, "digest": digest, "size": IMAGE.len(), "annotations": { REF_NAME: "v1" } },
        ] })
        .to_string()
    }

    fn archive(files: &[(&str, &[u8])]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, bytes) in files {
            let mut header = tar::Header::new_ustar();
            header.set_size(bytes.len() as u64);
            archive.append_data(&mut header, name, *bytes).unwrap();
        }
        archive.into_inner().unwrap()
    }

    #[test]
    fn a_directory_and_a_tar_of_it_are_the_same() {
        let (dir, digest) = (Scratch::new(), Digest::sha256(IMAGE.as_bytes()));
        let (name, index) = (path_of(&digest), index(&digest));
        let tar = dir.path("layout.tar");
        let files = [("index.json", index.as_bytes()), (&*name, IMAGE.as_bytes())];
        std::fs::write(&tar, archive(&files)).unwrap();
        for (name, bytes) in files {
            let path = dir.path("layout").join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, bytes).unwrap();
        }
        for path in [dir.path("layout"), tar] {
            let layout = Layout::open(&path).unwrap();
            assert_eq!(layout.images().unwrap(), [Listed { digest, name: Some("v1".into()) }]);
            let (bytes, media_type) = layout.manifest(&digest).unwrap().unwrap();
            assert_eq!((&bytes[..], media_type.as_str()), (IMAGE.as_bytes(), OCI_INDEX));
            assert_eq!(layout.blob(&digest).unwrap().unwrap().size(), IMAGE.len() as u64);
            assert!(layout.manifest(&Digest::sha256(b"none")).unwrap().is_none());
        }
    }

    #[test]
    fn what_is_no_layout_is_refused_with_what_helps() {
        let dir = Scratch::new();
        let refused = |bytes: &[u8]| {
            let path = dir.path("file");
            File::create(&path).unwrap().write_all(bytes).unwrap();
            Layout::open(&path).and_then(|layout| layout.images()).unwrap_err()
        };
        assert!(refused(&[0x1f, 0x8b, 8, 0]).next.unwrap().starts_with("gunzip "));
        assert!(
            refused(&archive(&[("manifest.json", b"[]")])).next.unwrap().starts_with("skopeo copy docker-archive:")
        );
        assert!(refused(&archive(&[("x", b"")])).cause.contains("no index.json"));
        let whole = archive(&[("blobs/sha256/ab", &[1; 5000])]);
        assert!(refused(&whole[..2000]).cause.contains("ends too early"));
        let index = archive(&[("index.json", br#"{"schemaVersion":2,"manifests":{}}"#)]);
        assert!(refused(&index).cause.contains("index.json"));
    }

    #[test]
    fn a_manifest_with_other_bytes_is_damaged() {
        let (dir, digest) = (Scratch::new(), Digest::sha256(b"what it should be"));
        let path = dir.path("layout").join(path_of(&digest));
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, IMAGE).unwrap();
        let layout = Layout::open(&dir.path("layout")).unwrap();
        assert!(matches!(layout.manifest(&digest), Err(Trouble::Damaged(_))));
    }
}
