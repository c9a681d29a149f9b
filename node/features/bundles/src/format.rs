//! The file: a tar of an OCI image layout, with a signed statement that names every other entry by its digest. The
//! statement fixes every byte of the file, so a reader compares tar headers and never interprets them.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::bundle::{BundleCounts, BundleReport};
use model::ProjectSet;
use protocol::identity::NodeKey;
use protocol::{ContentRoot, Digest, MediaType, RepositoryName};
use serde::{Deserialize, Serialize};

/// The newest version of the format, and that of a bundle without deltas. Version 2, whose deltas have one base, is only read.
pub(super) const FORMAT: u32 = 3;
pub(super) const PLAIN_FORMAT: u32 = 1;

/// The derivation context of the exporter's signature.
pub(super) const CONTEXT: &str = "portolan bundle statement 1";

pub(super) const LAYOUT: (&str, &[u8]) = ("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#);
pub(super) const SIGNATURE: &str = "portolan/statement.sig";
pub(super) const STATEMENT: &str = "portolan/statement.json";

/// The unit of a tar. Two empty blocks end it.
pub(super) const BLOCK: usize = 512;

/// Most manifests and blobs of one bundle.
pub(super) const MAX_PARTS: usize = 200_000;
/// Most layers that one bundle carries as recipes. Each is an open file during the export.
pub(super) const MAX_DELTAS: usize = 256;
/// Most records of one bundle.
pub(super) const MAX_RECORDS: usize = 2_000_000;
/// Most bytes of the statement, the inventory and the index, each.
pub(super) const MAX_LIST: u64 = 64 << 20;
/// Most bytes of one file of records, and most such files.
pub(super) const MAX_RECORD_FILE: u64 = 8 << 20;
const MAX_RECORD_FILES: usize = 4096;
const MAX_BLOB: u64 = 1 << 44;
const MAX_SITE_NAME: usize = 255;
/// The end of the year 9999, in milliseconds.
const LATEST: u64 = 253_402_300_799_000;

/// The reason that a file is not imported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BundleRefusal {
    /// It does not begin like a bundle.
    #[error(
        "the file is not a bundle as `portolan bundle export` wrote it. Unpack it if it was compressed; for other OCI \
         layouts use `portolan import oci-layout`"
    )]
    NotABundle,
    /// A later version wrote it.
    #[error("the bundle has format {0}, which this version can't read: upgrade this site")]
    Newer(u32),
    /// It is truncated.
    #[error("the bundle is truncated after {0} bytes: copy it again")]
    Truncated(u64),
    /// A part does not match the statement.
    #[error("the bundle is damaged ({0}): copy it again")]
    Damaged(String),
    /// The signature is invalid.
    #[error("the bundle's signature is invalid: its statement was changed, or signed with another key")]
    Signature,
    /// The exporter signed something that no export writes.
    #[error("the bundle is malformed: {0}")]
    Malformed(String),
    /// It belongs to another mesh.
    #[error("the bundle comes from another mesh. To take only its images, use `portolan import oci-layout`")]
    OtherMesh,
    /// It is addressed to another site.
    #[error("the bundle is for the site {0:?}, and this node does not have that site's key: import it there")]
    OtherReceiver(String),
    /// The exporter never had a grant.
    #[error("the bundle is signed by a key that belongs to no site of this mesh")]
    Stranger,
    /// The exporter's grant was revoked.
    #[error("the bundle comes from the site {0:?}, which was revoked or removed from the mesh")]
    Revoked(String),
    /// This site's own grant has lapsed, and the bundle has no new one.
    #[error("this site's grant has lapsed: import a bundle that an authority exported for it, which renews the grant")]
    Lapsed,
    /// It was imported before.
    #[error("this bundle (number {0}) was already imported here")]
    Replayed(u64),
}

/// A file of the bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) digest: Digest,
    pub(super) size: u64,
}

impl Part {
    pub(super) fn of(bytes: &[u8]) -> Self {
        Self { digest: Digest::sha256(bytes), size: bytes.len() as u64 }
    }
}

/// A manifest, and the repositories that it is for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ManifestPart {
    pub(super) digest: Digest,
    pub(super) size: u64,
    pub(super) media_type: MediaType,
    pub(super) repositories: BTreeSet<RepositoryName>,
    /// Those that get it as another platform of an index, without its layers. Versions before 0.6 skip these.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) sibling_in: BTreeSet<RepositoryName>,
}

/// A manifest of a proxy cache, which no record describes. It may have come with an earlier bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CachedPart {
    pub(super) repository: RepositoryName,
    pub(super) digest: Digest,
    /// Each with the time at which an upstream last confirmed it.
    pub(super) tags: Vec<(protocol::Tag, protocol::Timestamp)>,
    /// Whether the exporter knows that the upstream gives the repository without a login.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_public: bool,
}

/// A layer that the receiver rebuilds from bases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DeltaPart {
    pub(super) layer: Part,
    pub(super) root: ContentRoot,
    pub(super) base: Digest,
    /// Present if the recipe is of version 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) further_bases: Option<Vec<Digest>>,
    pub(super) recipe: Part,
}

/// The exporter or the receiver. Only the key is trusted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NamedKey {
    pub(super) site: String,
    #[serde(with = "key_as_text")]
    pub(super) key: NodeKey,
}

mod key_as_text {

    use protocol::identity::NodeKey;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(key: &NodeKey, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(key)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<NodeKey, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The signed description of a bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Statement {
    pub(super) format: u32,
    /// The newest format that the exporter reads; 0 for 0.3.0.
    #[serde(default)]
    pub(super) reads: u32,
    pub(super) mesh: String,
    pub(super) exporter: NamedKey,
    pub(super) receiver: Option<NamedKey>,
    pub(super) sequence: u64,
    /// Whether it leaves out the content of earlier bundles.
    pub(super) incremental: bool,
    /// Milliseconds since 1970.
    pub(super) created: u64,
    pub(super) image_count: u64,
    pub(super) record_count: u64,
    pub(super) records: Vec<Part>,
    pub(super) inventory: Part,
    pub(super) index: Part,
    pub(super) manifests: Vec<ManifestPart>,
    pub(super) blobs: Vec<Part>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) deltas: Vec<DeltaPart>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) cached: Vec<CachedPart>,
    /// The projects on which the exporter has caught up, if it is behind on any. Versions before 0.7.0 ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) caught_up: Option<ProjectSet>,
}

/// The kind of an entry's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryKind {
    /// The file of records with this number.
    Records(usize),
    Inventory,
    Index,
    Manifest,
    Blob,
    /// The recipe of this layer.
    Recipe(Digest),
}

/// An entry of the tar after the statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) kind: EntryKind,
    pub(super) part: Part,
}

impl Entry {
    pub(super) fn path(&self) -> String {
        let digest = &self.part.digest;
        match self.kind {
            EntryKind::Records(number) => format!("portolan/records/{number}"),
            EntryKind::Inventory => "portolan/inventory".into(),
            EntryKind::Recipe(_) => format!("portolan/recipes/{}", digest.hex()),
            EntryKind::Index => "index.json".into(),
            EntryKind::Manifest | EntryKind::Blob => format!("blobs/{}/{}", digest.algorithm().as_str(), digest.hex()),
        }
    }

    pub(super) fn header(&self) -> Vec<u8> {
        header(&self.path(), self.part.size)
    }

    pub(super) fn damaged(&self) -> BundleRefusal {
        BundleRefusal::Damaged(format!("{} does not match its digest", self.path()))
    }
}

impl Statement {
    /// The entries that follow the statement, in their order.
    pub(super) fn entries(&self) -> impl Iterator<Item = Entry> {
        let records = self.records.iter().enumerate().map(|(number, part)| (EntryKind::Records(number), *part));
        let lists = [(EntryKind::Inventory, self.inventory), (EntryKind::Index, self.index)];
        let manifests =
            self.manifests.iter().map(|it| (EntryKind::Manifest, Part { digest: it.digest, size: it.size }));
        let blobs = self.blobs.iter().map(|part| (EntryKind::Blob, *part));
        let recipes = self.deltas.iter().map(|it| (EntryKind::Recipe(it.layer.digest), it.recipe));
        records.chain(lists).chain(manifests).chain(blobs).chain(recipes).map(|(kind, part)| Entry { kind, part })
    }

    /// Checks the bounds on counts and sizes.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.manifests.len() + self.blobs.len() > MAX_PARTS || self.cached.len() > MAX_PARTS {
            return Err(format!("it has more than {MAX_PARTS} manifests and blobs"));
        }
        if self.records.len() > MAX_RECORD_FILES || self.record_count > MAX_RECORDS as u64 {
            return Err("it has too many records".into());
        }
        if self.receiver.iter().chain([&self.exporter]).any(|named| named.site.len() > MAX_SITE_NAME) {
            return Err("the name of a site is too long".into());
        }
        if self.deltas.len() > MAX_DELTAS || self.deltas.iter().any(|delta| delta.layer.size > MAX_BLOB) {
            return Err("its deltas are too many or too large".into());
        }
        if self.created > LATEST {
            return Err("its date is beyond the calendar".into());
        }
        let mut seen = BTreeSet::new();
        for entry in self.entries() {
            let (most, is_content) = match entry.kind {
                EntryKind::Records(_) => (MAX_RECORD_FILE, false),
                EntryKind::Inventory | EntryKind::Index => (MAX_LIST, false),
                EntryKind::Manifest => (protocol::manifest::MAX_BYTES as u64, true),
                EntryKind::Blob | EntryKind::Recipe(_) => (MAX_BLOB, true),
            };
            if entry.part.size > most {
                return Err(format!("{} has more than {most} bytes", entry.path()));
            }
            if is_content && !seen.insert(entry.part.digest) {
                return Err(format!("it lists {} twice", entry.path()));
            }
        }
        Ok(())
    }

    /// Builds the bundle's report from the statement, which was parsed from `text`.
    pub(super) fn report(&self, text: &[u8]) -> BundleReport {
        let length = |header: usize, size: u64| header as u64 + size + padding(size) as u64;
        let entries: u64 = self.entries().map(|entry| length(entry.header().len(), entry.part.size)).sum();
        let (manifests, blobs) = (self.manifests.len() as u64, (self.blobs.len() + self.deltas.len()) as u64);
        BundleReport {
            id: Digest::sha256(text).to_string(),
            exporter: self.exporter.site.clone(),
            receiver: self.receiver.as_ref().map(|named| named.site.clone()),
            sequence: self.sequence,
            created: api_types::Time::at(Duration::from_millis(self.created)),
            // Two blocks each for the layout's marker, the signature and the end.
            bytes: length(7 * BLOCK, text.len() as u64) + entries,
            saved_by_deltas: self.deltas.iter().map(|it| it.layer.size.saturating_sub(it.recipe.size)).sum(),
            images: self.image_count,
            contents: BundleCounts { records: self.record_count, manifests, blobs },
            ..BundleReport::default()
        }
    }
}

/// The tar header of a file. A path of more than 100 bytes takes three blocks.
pub(super) fn header(path: &str, size: u64) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(size);
    let mut builder = tar::Builder::new(Vec::new());
    // It fails only for paths that leave the archive, and all paths here are made from constants and digests.
    drop(builder.append_data(&mut header, path, std::io::empty()));
    std::mem::take(builder.get_mut())
}

/// The zeros that fill the last block of a file.
pub(super) const fn padding(size: u64) -> usize {
    (size.wrapping_neg() % BLOCK as u64) as usize
}

/// The beginning of a bundle, up to the end of its statement.
pub(super) fn head(signature: &[u8; 64], statement: &[u8]) -> Vec<u8> {
    let mut head = Vec::new();
    for (path, content) in [LAYOUT, (SIGNATURE, signature), (STATEMENT, statement)] {
        head.extend(header(path, content.len() as u64));
        head.extend_from_slice(content);
        head.resize(head.len() + padding(content.len() as u64), 0);
    }
    head
}
