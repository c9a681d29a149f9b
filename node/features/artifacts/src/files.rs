//! The readme, the licence and the list of files of charts, models and other artifacts that name their layers.

use std::collections::BTreeMap;
use std::io;

use api_types::search::ArtifactFile;
use auth::policy::ProjectPermit;
use bytes::Bytes;
use content::ArtifactError;
use protocol::{Digest, Reference, RepositoryName};
use serde::Deserialize;

use crate::describe::Described;
use crate::{Artifacts, chart};

/// The annotations that hold the path of a layer: those of models, then that of ORAS.
const PATHS: [&str; 3] = ["org.cncf.model.filepath", "org.cnai.model.filepath", "org.opencontainers.image.title"];

/// Deeper folders become part of a file's name.
const MAX_DEPTH: usize = 16;

/// Most files and folders of one list.
const MAX_LISTED: usize = 50_000;

/// A human-readable text of an artifact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArtifactText {
    /// Its readme.
    Readme,
    /// Its licence.
    License,
}

impl ArtifactText {
    /// The name of its addition.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Readme => "readme.md",
            Self::License => "license",
        }
    }

    fn is_at(self, path: &str) -> bool {
        let names: &[&str] = match self {
            Self::Readme => &["readme.md", "readme", "readme.txt"],
            Self::License => &["license", "license.txt", "license.md", "licence"],
        };
        names.iter().any(|name| path.trim_start_matches("./").eq_ignore_ascii_case(name))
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
    size: u64,
    annotations: Option<BTreeMap<String, String>>,
}

/// The layers of a manifest that have a path.
fn named_layers(manifest: &[u8]) -> Vec<(String, Layer)> {
    let Body { layers } = serde_json::from_slice(manifest).unwrap_or_default();
    let named = |mut layer: Layer| {
        let mut annotations = layer.annotations.take()?;
        Some((PATHS.iter().find_map(|key| annotations.remove(*key))?, layer))
    };
    layers.into_iter().filter_map(named).collect()
}

/// The additions that a manifest has by the paths of its layers.
pub(super) fn additions(manifest: &[u8]) -> Vec<&'static str> {
    let layers = named_layers(manifest);
    let texts = [ArtifactText::Readme, ArtifactText::License].into_iter();
    let texts = texts.filter(|text| layers.iter().any(|(path, _)| text.is_at(path))).map(ArtifactText::name);
    texts.chain((!layers.is_empty()).then_some("files")).collect()
}

/// The text in a layer. The media type can't decide whether it is an archive: ORAS calls every plain file one.
fn text_in(layer: &[u8]) -> io::Result<Vec<u8>> {
    if layer.starts_with(&[0x1f, 0x8b]) {
        chart::first_file(flate2::read::MultiGzDecoder::new(layer), |_| true).map(Option::unwrap_or_default)
    } else if layer.get(257..262) == Some(b"ustar") {
        chart::first_file(layer, |_| true).map(Option::unwrap_or_default)
    } else if layer.len() as u64 > chart::MAX_FILE {
        Err(io::Error::other("the file is too long"))
    } else {
        Ok(layer.to_vec())
    }
}

#[derive(Default)]
struct Folder {
    folders: BTreeMap<String, Folder>,
    files: BTreeMap<String, u64>,
}

impl Folder {
    fn listed(self) -> Vec<ArtifactFile> {
        let entry = |name, kind: &str, size, children| ArtifactFile { name, kind: kind.into(), size, children };
        let folders = self.folders.into_iter().map(|(name, folder)| entry(name, "directory", None, folder.listed()));
        folders.chain(self.files.into_iter().map(|(name, size)| entry(name, "file", Some(size), Vec::new()))).collect()
    }
}

/// Paths with sizes as a tree: by name, folders first.
fn tree(files: impl IntoIterator<Item = (String, u64)>) -> Result<Vec<ArtifactFile>, ArtifactError> {
    let (mut root, mut count) = (Folder::default(), 0);
    for (path, size) in files {
        let mut parts: Vec<_> = path.splitn(MAX_DEPTH, '/').filter(|part| !matches!(*part, "" | ".")).collect();
        let Some(name) = parts.pop() else { continue };
        let mut folder = &mut root;
        for part in parts {
            count += usize::from(!folder.folders.contains_key(part));
            folder = folder.folders.entry(part.to_owned()).or_default();
        }
        folder.files.insert(name.to_owned(), size);
        count += 1;
        if count > MAX_LISTED {
            return Err(ArtifactError::Unreadable("it has more than 50,000 files and folders"));
        }
    }
    Ok(root.listed())
}

impl Artifacts {
    /// Returns the readme or licence of an artifact that is not an image. A chart without a readme has an empty one, as
    /// in Harbor.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`, `ArtifactError::NoAddition`, `ArtifactError::Unreadable`.
    pub async fn artifact_text(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
        text: ArtifactText,
    ) -> Result<Bytes, ArtifactError> {
        let stored = self.manifest_for_addition(permit, name, reference).await?;
        let described = Described::read(&stored);
        if described.is_chart() {
            let read = move |archive: &[u8]| chart::own_file(archive, |path| text.is_at(path));
            return match self.unpack(name, &stored, &chart::archive_of(&stored)?, read).await? {
                None if text == ArtifactText::License => Err(ArtifactError::Unreadable("it has no such file")),
                found => Ok(found.unwrap_or_default().into()),
            };
        }
        if described.file_additions.is_empty() {
            return Err(ArtifactError::NoAddition(described.kind));
        }
        let layer = named_layers(&stored.bytes).into_iter().find(|(path, _)| text.is_at(path));
        let (_, layer) = layer.ok_or(ArtifactError::Unreadable("it has no such file"))?;
        if layer.media_type.ends_with("zstd") {
            return Err(ArtifactError::Unreadable("the file is packed with zstd: pull it with a client"));
        }
        Ok(self.unpack(name, &stored, &layer.digest, text_in).await?.into())
    }

    /// Lists the files of an artifact that is not an image.
    ///
    /// # Errors
    /// As [`Artifacts::artifact_text`].
    pub async fn artifact_files(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Vec<ArtifactFile>, ArtifactError> {
        let stored = self.manifest_for_addition(permit, name, reference).await?;
        let described = Described::read(&stored);
        if described.is_chart() {
            return tree(self.unpack(name, &stored, &chart::archive_of(&stored)?, chart::paths).await?);
        }
        if described.kind == "IMAGE" {
            return Err(ArtifactError::NoAddition(described.kind));
        }
        tree(named_layers(&stored.bytes).into_iter().map(|(path, layer)| (path, layer.size)))
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_list_of_files_is_bounded_in_depth_and_length() {
        let (mut level, mut depth) = (tree([("a/".repeat(5000) + "file", 1)]).unwrap(), 1);
        while level[0].size.is_none() {
            (level, depth) = (level.remove(0).children, depth + 1);
        }
        assert_eq!(depth, MAX_DEPTH);
        assert!(tree((0..MAX_LISTED / 2).map(|n| (format!("{n}/file"), 1))).is_ok());
        assert!(tree((0..=MAX_LISTED / 2).map(|n| (format!("{n}/file"), 1))).is_err());
    }
}
