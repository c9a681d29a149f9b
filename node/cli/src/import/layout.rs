//! A directory or an archive as an import source. Holds the archive open; it caches no content.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};

use bytes::Bytes;
use protocol::manifest::MAX_BYTES;
use protocol::media_type::OCI_INDEX;
use protocol::{Digest, Manifest, Tag};
use rustix::fs::{Mode, OFlags};

use super::archive::{self, Part};
use super::source::Found;
use super::tally::Trouble;
use super::{formats, names};
use crate::connection::unreadable;
use crate::failure::{Code, Failure};

/// The file in which a layout lists its images.
const INDEX: &str = "index.json";
/// The index that `docker save` wrote before it used layouts.
const OLD_INDEX: &str = "manifest.json";
/// The folders that may hold a layout. The second is that of a Zarf package.
const ROOTS: [&str; 2] = ["", "images/"];
/// The magic bytes of compressions that need another program.
const PACKED: [(&[u8], &str); 2] = [(b"\xfd7zX", "unxz"), (b"BZh", "bunzip2")];
/// Bytes read at a time.
const PIECE: u64 = 1024 * 1024;

/// A layout.
#[derive(Debug)]
pub(super) struct Layout {
    shown: String,
    files: Files,
    root: &'static str,
    /// The files of blobs that are not under `blobs/`.
    pub(super) paths: BTreeMap<Digest, String>,
    /// The manifests that were made for images without one.
    pub(super) made: BTreeMap<Digest, Vec<u8>>,
}

#[derive(Debug)]
enum Files {
    Directory(PathBuf),
    Archive { file: File, parts: BTreeMap<String, Part> },
}

/// An image a layout lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    /// Its manifest, or index.
    pub(super) digest: Digest,
    /// Its tag or full name.
    pub(super) name: Option<String>,
    /// Its tag. That of an attachment may differ from the one in its name.
    pub(super) tag: Option<Tag>,
    /// Whether it is a signature or the like.
    pub(super) is_attachment: bool,
    /// The manifest that it is attached to.
    pub(super) subject: Option<Digest>,
}

impl Listed {
    pub(super) fn image(digest: Digest, name: Option<String>) -> Self {
        let tag = name.as_deref().and_then(|name| names::parts(name).1);
        Self { digest, name, tag, is_attachment: false, subject: None }
    }
}

impl Layout {
    /// Opens a directory or an archive. `-` is stdin.
    ///
    /// # Errors
    /// [`Failure`] if it is not a layout.
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let shown = path.display().to_string();
        let broken = |error: io::Error| unreadable(path, &error);
        let is_stdin = path == Path::new("-");
        let file = if is_stdin { io::stdin().as_fd().try_clone_to_owned().map(File::from) } else { File::open(path) };
        let file = file.map_err(broken)?;
        let files = if !is_stdin && path.is_dir() {
            Files::Directory(path.canonicalize().map_err(broken)?)
        } else {
            let mut start = Vec::new();
            (&file).take(4).read_to_end(&mut start).map_err(broken)?;
            if let Some((_, program)) = PACKED.iter().find(|(magic, _)| start.starts_with(magic)) {
                return Err(Failure::new(Code::Usage, format!("{shown} is packed")).next(format!("{program} {shown}")));
            }
            let (file, parts) = archive::open(file, &start).map_err(|error| {
                let cause = format!("{shown} is not a readable tar file: {error}");
                Failure::new(Code::Unreadable, cause)
                    .next("a directory or tar that `skopeo copy … oci:` or `docker save` wrote")
            })?;
            Files::Archive { file, parts }
        };
        Ok(Self { shown, files, root: "", paths: BTreeMap::new(), made: BTreeMap::new() })
    }

    /// Returns the listed images.
    ///
    /// # Errors
    /// [`Failure`] if there is no index.
    pub(super) fn images(&mut self) -> Result<Vec<Listed>, Failure> {
        let shown = self.shown.clone();
        let broken = |list, error| Failure::new(Code::Unreadable, format!("{list} of {shown} can't be read: {error}"));
        for root in ROOTS {
            if let Some(index) = self.small(&format!("{root}{INDEX}")).map_err(|error| broken(INDEX, error))? {
                self.root = root;
                let mut listed = formats::of_index(self, &index).map_err(|error| broken(INDEX, error))?;
                if let Ok(Some(list)) = self.small(OLD_INDEX) {
                    listed.extend(formats::unindexed(self, &list, &listed).map_err(|error| broken(OLD_INDEX, error))?);
                }
                return Ok(listed);
            }
        }
        if let Some(list) = self.small(OLD_INDEX).map_err(|error| broken(OLD_INDEX, error))?
            && !list.trim_ascii_start().starts_with(b"{")
        {
            return formats::of_docker(self, &list).map_err(|error| broken(OLD_INDEX, error));
        }
        let is_registry = match &self.files {
            Files::Directory(path) => ["docker/registry/v2", "registry/v2", "v2", ""]
                .iter()
                .any(|it| path.join(it).join("repositories").is_dir()),
            Files::Archive { parts, .. } => parts.keys().any(|name| name.contains("/_manifests/")),
        };
        if is_registry {
            return Err(Failure::new(Code::Usage, format!("{shown} is the data folder of a registry"))
                .next("serve it with docker-registry, then portolan import registry http://HOST:PORT"));
        }
        let listed = formats::of_skopeo(self).map_err(|error| broken("the files", error))?;
        if listed.is_empty() {
            let cause = format!("{shown} is not an OCI image layout: it has no {INDEX} or {OLD_INDEX} with images");
            return Err(Failure::new(Code::Usage, cause));
        }
        Ok(listed)
    }

    /// A manifest, if it is there and sound.
    pub(super) fn parsed(&self, digest: &Digest) -> Option<Manifest> {
        let (bytes, kind) = self.manifest(digest).ok()??;
        Manifest::parse(&bytes, Some(&kind)).ok()
    }

    /// The manifests that an index lists.
    pub(super) fn children(&self, digest: &Digest) -> Vec<Digest> {
        self.parsed(digest).iter().flat_map(Manifest::children).map(|it| it.digest).collect()
    }

    /// The names of all files. Links to folders are not followed.
    pub(super) fn names(&self) -> io::Result<BTreeSet<String>> {
        let root = match &self.files {
            Files::Directory(root) => root,
            Files::Archive { parts, .. } => return Ok(parts.keys().cloned().collect()),
        };
        let (mut names, mut folders) = (BTreeSet::new(), vec![String::new()]);
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(root.join(&folder))? {
                let entry = entry?;
                let name = format!("{folder}{}", entry.file_name().display());
                if entry.file_type()?.is_dir() && name != "lost+found" {
                    folders.push(format!("{name}/"));
                }
                if names.insert(name) && names.len() > archive::MOST_FILES {
                    return Err(io::Error::other("there are more than a million files"));
                }
            }
        }
        Ok(names)
    }

    /// Whether an image has a manifest but no config, as Docker saves a platform that it never pulled.
    pub(super) fn is_hollow(&self, digest: &Digest) -> bool {
        self.parsed(digest)
            .is_some_and(|it| it.config().is_some_and(|config| matches!(self.blob(&config.digest), Ok(None))))
    }

    fn path(&self, digest: &Digest) -> String {
        self.paths.get(digest).cloned().unwrap_or_else(|| format!("{}{}", self.root, path_of(digest)))
    }

    /// A manifest, when the layout has it.
    pub(super) fn manifest(&self, digest: &Digest) -> Result<Option<Found>, Trouble> {
        let read = self.small(&self.path(digest)).map_err(|error| self.trouble(digest, &error))?;
        let Some(bytes) = read.or_else(|| self.made.get(digest).cloned()) else { return Ok(None) };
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
        self.open_file(&self.path(digest)).map_err(|error| self.trouble(digest, &error))
    }

    fn trouble(&self, digest: &Digest, error: &io::Error) -> Trouble {
        Trouble::One(format!("{digest} in {}: {error}", self.shown))
    }

    /// A file by its name, which can't lead outside.
    pub(super) fn open_file(&self, name: &str) -> io::Result<Option<Reading<'_>>> {
        let name = name.trim_start_matches("./");
        if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
            return Ok(None);
        }
        match &self.files {
            Files::Directory(directory) => match open_beneath(directory, name) {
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
    pub(super) fn small(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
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

/// Opens a regular file in the canonical folder `root`. Links may lead to other files in it, as those of `docker save` do.
fn open_beneath(root: &Path, name: &str) -> io::Result<File> {
    let refused = |why| io::Error::other(format!("{} {why}", name.escape_debug()));
    let path = root.join(name).canonicalize()?;
    let inside = path.strip_prefix(root).map_err(|_| refused("is a link that leads out of the folder"))?;
    if !path.is_file() {
        return Err(refused("is not a regular file"));
    }
    // Somebody may have replaced a part of the path since the checks.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    inside.iter().try_fold(File::open(root)?, |at, part| Ok(rustix::fs::openat(at, part, flags, Mode::empty())?.into()))
}

fn path_of(digest: &Digest) -> String {
    format!("blobs/{}/{}", digest.algorithm().as_str(), digest.hex())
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

    pub(super) fn piece(&mut self) -> io::Result<Option<Bytes>> {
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
            { "mediaType": OCI_INDEX, "digest": digest, "size": IMAGE.len(), "annotations": { formats::REF_NAME: "v1" } },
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

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
        gzip.write_all(bytes).unwrap();
        gzip.finish().unwrap()
    }

    #[test]
    fn only_regular_files_beneath_a_folder_are_read() {
        let dir = Scratch::new();
        std::fs::create_dir_all(dir.path("in/a")).unwrap();
        for name in ["secret", "in/file"] {
            std::fs::write(dir.path(name), "").unwrap();
        }
        for (link, target) in [("in/a/near", "../file"), ("in/far", "../secret"), ("in/up", ".."), ("given", "in")] {
            std::os::unix::fs::symlink(target, dir.path(link)).unwrap();
        }
        let layout = Layout::open(&dir.path("given")).unwrap();
        let names = ["file", "a/near", "a", "far", "up/secret", "../secret"].into_iter();
        assert_eq!(Vec::from_iter(names.filter(|it| matches!(layout.small(it), Ok(Some(_))))), ["file", "a/near"]);
    }

    #[test]
    fn a_folder_of_skopeo_has_a_repository_only_with_its_registry_and_project() {
        let (dir, digest) = (Scratch::new(), Digest::sha256(IMAGE.as_bytes()));
        for (folder, name) in [
            ("", None),
            ("app:1/", Some("1")),
            ("x/library/app:1/", Some("1")),
            ("old.d/app:1/", Some("1")),
            ("r.test:5000/a/app:1/", Some("r.test:5000/a/app:1")),
        ] {
            let names = ["version", "manifest.json"].map(|it| format!("{folder}{it}"));
            std::fs::write(dir.path("tar"), archive(&[(&names[0], b""), (&names[1], IMAGE.as_bytes())])).unwrap();
            let mut layout = Layout::open(&dir.path("tar")).unwrap();
            assert_eq!(layout.images().unwrap(), [Listed::image(digest, name.map(Into::into))]);
            assert!(layout.parsed(&digest).is_some());
        }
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
        let mut zstd = Vec::<u8>::with_capacity(10_000);
        zstd_safe::compress(&mut zstd, &archive(&files), 1).unwrap();
        let pzstd = [&b"\x50\x2a\x4d\x18\0\0\0\0"[..], &zstd].concat();
        for (name, bytes) in [("gzip", gzip(&archive(&files))), ("pzstd", pzstd), ("zstd", zstd)] {
            std::fs::write(dir.path(name), &bytes[..bytes.len() - 1]).unwrap();
            assert!(Layout::open(&dir.path(name)).unwrap_err().cause.contains("not a readable tar"));
            std::fs::write(dir.path(name), bytes).unwrap();
        }
        let (pipe, mut writer) = io::pipe().unwrap();
        writer.write_all(&archive(&files)).unwrap();
        drop(writer);
        let piped = format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&pipe)).into();
        for path in [dir.path("layout"), tar, piped, dir.path("pzstd"), dir.path("gzip"), dir.path("zstd")] {
            let mut layout = Layout::open(&path).unwrap();
            assert_eq!(layout.images().unwrap(), [Listed::image(digest, Some("v1".into()))]);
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
            Layout::open(&path).and_then(|mut layout| layout.images()).unwrap_err()
        };
        assert!(refused(b"BZh9").next.unwrap().starts_with("bunzip2 "));
        assert!(refused(&archive(&[("manifest.json", br#"[{"Config":"../x"}]"#)])).cause.contains("../x is missing"));
        assert!(refused(&archive(&[("repositories/a/_manifests/x", b"")])).next.unwrap().contains("import registry"));
        assert!(refused(&archive(&[("x", b"")])).cause.contains("no index.json"));
        let whole = archive(&[("blobs/sha256/ab", &[1; 5000])]);
        assert!(refused(&whole[..2000]).cause.contains("ends too early"));
        assert!(refused(&gzip(&whole[..2000])).cause.contains("ends too early"));
        for kind in *b"LKxg" {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(tar::EntryType::new(kind));
            header.set_size(900 << 20);
            header.set_cksum();
            assert!(refused(&[header.as_bytes(), &vec![0; 2 << 20][..]].concat()).cause.contains("too large"));
        }
        assert!(refused(&gzip(&[b'x'; 200_000])[..150_000]).cause.contains("is invalid"), "the cut is never reached");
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
