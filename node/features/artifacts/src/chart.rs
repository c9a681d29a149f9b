//! The readable content of a Helm chart: files of its archive, and its dependencies. The archive is untrusted, so every
//! aspect of reading it is limited. State: the slots for unpacking archives, one set per registry.

use std::io::{self, Read};

use auth::policy::ProjectPermit;
use bytes::Bytes;
use content::ArtifactError;
use flate2::read::MultiGzDecoder;
use protocol::{Digest, Reference, RepositoryName};
use serde::Deserialize;
use serde_json::{Map, Value};
use storage::meta::StoredManifest;
use storage::store::SmallBlobRead;

use crate::Artifacts;
use crate::describe::Described;

/// The layer that is a chart's archive.
const LAYER: &str = "application/vnd.cncf.helm.chart.content.v1.tar+gzip";

/// The largest archive that is unpacked, in bytes. Charts are typically tens of kilobytes.
const MAX_ARCHIVE: u64 = 4 << 20;
/// The most bytes unpacked before the wanted file. It limits the cost of a bomb to a tenth of a second.
const MAX_UNPACKED: u64 = 32 << 20;
/// Most entries before the file.
const MAX_ENTRIES: usize = 10_000;
/// Longest file that is shown.
pub(super) const MAX_FILE: u64 = 1 << 20;
/// Longest path in a list of files.
const MAX_PATH: usize = 1024;
/// Archives unpacked at the same time.
pub(super) const AT_ONCE: usize = 2;

/// A displayable part of a chart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChartPart {
    /// Its values, as their author wrote them.
    Values,
    /// Its readme.
    Readme,
    /// Its dependencies, as JSON.
    Dependencies,
}

impl ChartPart {
    /// All parts.
    pub const ALL: [Self; 3] = [Self::Values, Self::Readme, Self::Dependencies];

    /// Its name in paths, which for a file is also the file name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Values => "values.yaml",
            Self::Readme => "readme.md",
            Self::Dependencies => "dependencies",
        }
    }

    /// The part of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|part| part.name() == name)
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Body {
    layers: Vec<Layer>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Layer {
    media_type: String,
    digest: Digest,
}

impl Artifacts {
    /// Returns a part of a chart. A missing file is returned as empty.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`; `ArtifactError::NoAddition` if it is not a chart; `ArtifactError::Unreadable` for
    /// an archive that is too large, unpacks to too much, or is invalid.
    pub async fn chart_part(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
        part: ChartPart,
    ) -> Result<Bytes, ArtifactError> {
        let stored = self.manifest_for_addition(permit, name, reference).await?;
        let described = Described::read(&stored);
        let (true, Some((config, _))) = (described.is_chart(), described.config) else {
            return Err(ArtifactError::NoAddition(described.kind));
        };
        if part == ChartPart::Dependencies {
            self.transfers.try_small_blob(name, &config, content::MAX_CONFIG).await;
            let config = self
                .content
                .config(name, &config)
                .await?
                .ok_or(ArtifactError::Unreadable("its config can't be read"))?;
            return Ok(dependencies(&config).into());
        }
        let found =
            self.unpack(name, &stored, &archive_of(&stored)?, move |archive| file(archive, part.name())).await?;
        Ok(found.unwrap_or_default().into())
    }

    /// Reads a small layer of a manifest with `read`, off the runtime's threads. Nothing is read if either is denied.
    pub(super) async fn unpack<T: Send + 'static>(
        &self,
        name: &RepositoryName,
        manifest: &StoredManifest,
        layer: &Digest,
        read: impl FnOnce(&[u8]) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ArtifactError> {
        if self.gates.is_denied(&manifest.digest) || self.gates.is_denied(layer) {
            return Err(ArtifactError::Unreadable("an administrator has blocked its digest"));
        }
        self.transfers.try_small_blob(name, layer, MAX_ARCHIVE).await;
        let row = self.store.meta().blob(name, layer)?;
        if row.is_none_or(|row| row.quarantined.is_some()) || self.content.check_patterns(name, layer).is_err() {
            return Err(ArtifactError::Unreadable("its archive is not here"));
        }
        // A caller that waits here holds no resources.
        let _turn = self.unpacking.acquire().await.map_err(|_| ArtifactError::Unreadable("this node is stopping"))?;
        let archive = match self.store.read_small(layer, MAX_ARCHIVE, &self.scope).await? {
            SmallBlobRead::Whole(archive) => archive,
            SmallBlobRead::TooLarge => return Err(ArtifactError::Unreadable("its archive is larger than 4 MiB")),
            SmallBlobRead::Damaged | SmallBlobRead::Absent => {
                return Err(ArtifactError::Unreadable("its archive can't be read"));
            }
        };
        let work = move || Ok::<_, ArtifactError>(read(&archive));
        let found = self.scope.run_blocking("unpack a chart", work).await??;
        found.map_err(|error| {
            tracing::debug!(%name, %error, "a layer can't be unpacked");
            ArtifactError::Unreadable("its archive is damaged or too large to unpack")
        })
    }
}

/// The layer that is the archive of a chart.
pub(super) fn archive_of(chart: &StoredManifest) -> Result<Digest, ArtifactError> {
    let body: Body = serde_json::from_slice(&chart.bytes).unwrap_or_default();
    let layer = body.layers.into_iter().find(|layer| layer.media_type == LAYER);
    layer.map(|layer| layer.digest).ok_or(ArtifactError::Unreadable("it has no archive"))
}

/// Extracts a chart's dependencies from its config.
fn dependencies(config: &[u8]) -> String {
    let mut config: Map<String, Value> = serde_json::from_slice(config).unwrap_or_default();
    let needed = config.remove("dependencies").filter(Value::is_array);
    needed.unwrap_or_else(|| Value::Array(Vec::new())).to_string()
}

/// Reads a file of the chart itself, not of a subchart; `None` if there is none. `name` is lowercase.
fn file(archive: &[u8], name: &str) -> io::Result<Option<Vec<u8>>> {
    own_file(archive, |path| path.eq_ignore_ascii_case(name))
}

/// The first file of a chart whose path within the chart is wanted.
pub(super) fn own_file(archive: &[u8], is_wanted: impl Fn(&str) -> bool) -> io::Result<Option<Vec<u8>>> {
    first_file(MultiGzDecoder::new(archive), |path| within_chart(path).is_some_and(&is_wanted))
}

/// The paths and sizes of the files of a chart.
pub(super) fn paths(archive: &[u8]) -> io::Result<Vec<(String, u64)>> {
    let mut archive = tar::Archive::new(Bounded { inner: MultiGzDecoder::new(archive), left: MAX_UNPACKED });
    let mut found = Vec::new();
    for (n, entry) in archive.entries()?.enumerate() {
        let entry = entry?;
        if n >= MAX_ENTRIES || entry.path_bytes().len() > MAX_PATH {
            return Err(io::Error::other("too many entries, or too long a path"));
        }
        if entry.header().entry_type().is_file() {
            found.extend(within_chart(&entry.path_bytes()).map(|path| (path.to_owned(), entry.size())));
        }
    }
    Ok(found)
}

/// The first file of a tar archive whose path is wanted.
pub(super) fn first_file(tar: impl Read, is_wanted: impl Fn(&[u8]) -> bool) -> io::Result<Option<Vec<u8>>> {
    let mut archive = tar::Archive::new(Bounded { inner: tar, left: MAX_UNPACKED });
    for (n, entry) in archive.entries()?.enumerate() {
        let mut entry = entry?;
        if n >= MAX_ENTRIES {
            return Err(io::Error::other("too many entries"));
        }
        if !entry.header().entry_type().is_file() || !is_wanted(&entry.path_bytes()) {
            continue;
        }
        if entry.size() > MAX_FILE {
            return Err(io::Error::other("the file is too long"));
        }
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes)?;
        return Ok(Some(bytes));
    }
    Ok(None)
}

/// A path without the folder of the chart.
fn within_chart(path: &[u8]) -> Option<&str> {
    let path = std::str::from_utf8(path).ok()?;
    Some(path.strip_prefix("./").unwrap_or(path).split_once('/')?.1)
}

/// A reader that fails after a byte limit, so that a truncated archive does not look complete.
struct Bounded<R> {
    inner: R,
    left: u64,
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(into)?;
        self.left =
            self.left.checked_sub(read as u64).ok_or_else(|| io::Error::other("it is too large when unpacked"))?;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {

    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use proptest::prelude::*;

    use super::*;
    use crate::testing::packed;

    #[test]
    fn a_file_is_the_charts_own_whatever_its_letters() {
        let archive = packed(&[
            ("shop/Chart.yaml", b"name: shop"),
            ("shop/charts/till/values.yaml", b"till"),
            ("shop/README.md", b"# Shop"),
            ("shop/values.yaml", b"a: 1"),
        ]);
        assert_eq!(file(&archive, "values.yaml").unwrap().unwrap(), b"a: 1");
        assert_eq!(file(&archive, "readme.md").unwrap().unwrap(), b"# Shop");
        assert_eq!(file(&packed(&[("values.yaml", b"loose")]), "values.yaml").unwrap(), None);
    }

    #[test]
    fn a_bomb_costs_no_more_than_the_bound() {
        let zeros = vec![0; 1 << 20];
        // 1 GiB of zeros in a megabyte, as one file before the one that is asked for.
        let mut header = tar::Header::new_gnu();
        header.set_path("shop/zeros").unwrap();
        header.set_size(1 << 30);
        header.set_cksum();
        // Gzip members in a row are one stream, so the zeros are compressed only once.
        let member = |bytes: &[u8]| {
            let mut member = GzEncoder::new(Vec::new(), Compression::best());
            member.write_all(bytes).unwrap();
            member.finish().unwrap()
        };
        let bomb = [member(header.as_bytes()), member(&zeros).repeat(1024)].concat();
        assert!((bomb.len() as u64) < MAX_ARCHIVE, "{} bytes are taken", bomb.len());
        assert!(file(&bomb, "values.yaml").unwrap_err().to_string().contains("too large when unpacked"));
        let long = vec![b'#'; MAX_FILE as usize + 1];
        assert!(file(&packed(&[("shop/values.yaml", &long)]), "values.yaml").is_err());
        let many: Vec<(String, &[u8])> = (0..=MAX_ENTRIES).map(|n| (format!("shop/{n}"), &b""[..])).collect();
        let many: Vec<(&str, &[u8])> = many.iter().map(|(path, bytes)| (&**path, *bytes)).collect();
        assert!(file(&packed(&many), "values.yaml").is_err());
        // A name that claims to be as long as the bomb does not bypass the limit.
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::GNULongName);
        header.set_size(1 << 30);
        header.set_cksum();
        let mut name = GzEncoder::new(Vec::new(), Compression::best());
        name.write_all(header.as_bytes()).unwrap();
        (0..64).for_each(|_| name.write_all(&zeros).unwrap());
        assert!(file(&name.finish().unwrap(), "values.yaml").is_err());
    }

    #[test]
    fn dependencies_are_a_list_whatever_the_config_says() {
        assert_eq!(dependencies(br#"{"dependencies":[{"name":"till"}]}"#), r#"[{"name":"till"}]"#);
        for none in ["{}", "[]", "no", r#"{"dependencies":7}"#] {
            assert_eq!(dependencies(none.as_bytes()), "[]", "{none}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>, at in 0usize..200, flip: u8) {
            let _ = file(&bytes, "values.yaml");
            let mut archive = packed(&[("shop/README.md", b"x"), ("shop/values.yaml", b"a: 1")]);
            let at = at % archive.len();
            archive[at] ^= flip;
            let _ = file(&archive, "values.yaml");
            let mut plain = Vec::new();
            plain.extend_from_slice(&bytes);
            let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
            packed.write_all(&plain).unwrap();
            let _ = file(&packed.finish().unwrap(), "values.yaml");
        }
    }
}
