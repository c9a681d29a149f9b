//! The stored row formats of the embedded engine.
//!
//! A value is one version byte and a postcard body. An unreadable row is reported with its table and key, never guessed
//! at.

use protocol::record::ScopeId;
use protocol::{Digest, MediaType, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{BlobRow, StoredProject};

/// The version every row is written in. A later program that writes another still reads this one.
const VERSION: u8 = 1;

/// A project that is open.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ProjectRow {
    /// The project as the contract exposes it.
    pub(super) project: StoredProject,
    /// The scope of its content's records.
    pub(super) scope: ScopeId,
}

/// A tag and its target.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TagRow {
    /// The manifest.
    pub(super) digest: Digest,
    /// Its number.
    pub(super) id: u32,
    /// The time of its last push. A restore does not change it.
    pub(super) pushed: Timestamp,
    /// The last recorded pull by this tag.
    pub(super) pulled: Option<Timestamp>,
}

/// A manifest of one repository. Its bytes are stored once, in another table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ManifestRow {
    /// The media type it is served with.
    pub(super) media_type: MediaType,
    /// Length in bytes.
    pub(super) size: u64,
    /// Its subject, needed to find its referrers entry.
    pub(super) subject: Option<Digest>,
    /// Its number.
    pub(super) id: u32,
    /// The time of its first push.
    pub(super) pushed: Timestamp,
    /// Its last recorded pull.
    pub(super) pulled: Option<Timestamp>,
    /// Its artifact type, or the media type of its config.
    pub(super) artifact_type: Option<MediaType>,
    /// With its blobs and children, in bytes.
    pub(super) total: u64,
}

/// The content that a manifest keeps alive in its repository.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PartsRow {
    /// Blobs it pins.
    pub(super) blobs: Vec<Digest>,
}

/// A blob as part of a repository.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct LinkRow {
    /// The time until which GC must keep it.
    pub(super) lease: Timestamp,
}

/// Bytes this site holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct HeldRow {
    /// The blob as the contract exposes it.
    pub(super) blob: BlobRow,
    /// The earliest time of removal, set when a reference to it was deleted.
    pub(super) keep: Timestamp,
}

/// A repository something was pushed to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RepositoryRow {
    /// The time of the first push.
    pub(super) since: Timestamp,
    /// Its number.
    pub(super) id: u32,
    /// The time of the last new manifest or description.
    pub(super) updated: Timestamp,
    /// The user-provided description.
    pub(super) description: String,
    /// Listed artifacts.
    pub(super) artifacts: u64,
    /// Manifests.
    pub(super) manifests: u64,
    /// Tags.
    pub(super) tags: u64,
    /// Recorded pulls.
    pub(super) pulls: u64,
    /// The last of them.
    pub(super) pulled: Option<Timestamp>,
    /// Listed artifacts that are [accessories](super::ListTotals::accessories).
    #[serde(deserialize_with = "added_count")]
    pub(super) accessories: u64,
    /// Tags that have the form of an attachment.
    #[serde(deserialize_with = "added_count")]
    pub(super) attaching_tags: u64,
}

/// Reads a count that rows before format 9 end without.
fn added_count<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    u64::deserialize(from).or(Ok(0))
}

/// A project's usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UsageRow {
    /// Bytes of its published content, each digest once.
    pub(super) bytes: u64,
    /// Its repositories.
    pub(super) repositories: u64,
}

/// The effective value of a topic.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct EntryRow {
    /// The number of its last change.
    pub(super) at: u64,
    /// Its value. `None` if there is none any more.
    pub(super) value: Option<Vec<u8>>,
}

/// Totals that each intent maintains, because computing them would need a scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Totals {
    /// Sum of the lengths of everything held.
    pub(super) bytes: u64,
    /// The position the next event gets.
    pub(super) next_event: u64,
    /// The last number given to a record or a topic.
    pub(super) numbers: u64,
    /// The number of the last change of an entry.
    pub(super) entries: u64,
    /// The last number given to a repository, an artifact or a tag.
    pub(super) ids: u32,
}

/// Encodes a row. Returns `None` if its type can't be serialized, which is a bug.
pub(super) fn encode<T: Serialize>(row: &T) -> Option<Vec<u8>> {
    postcard::to_extend(row, vec![VERSION]).ok()
}

/// Decodes a row. The error describes the defect.
pub(super) fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    match value.split_first() {
        Some((&VERSION, body)) => postcard::from_bytes(body).map_err(|error| error.to_string()),
        Some((version, _)) => Err(format!("row version {version} is not known")),
        None => Err("the row is empty".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_round_trip_and_damage_is_told() {
        let row = TagRow { digest: Digest::sha256(b"x"), id: 1, pushed: Timestamp(2), pulled: None };
        let value = encode(&row).unwrap();
        assert_eq!(decode::<TagRow>(&value).unwrap().digest, row.digest);
        assert!(decode::<TagRow>(&value[..value.len() - 1]).is_err(), "cut short");
        assert!(decode::<TagRow>(&[]).is_err());
        let mut other = value;
        other[0] = 9;
        assert!(decode::<TagRow>(&other).unwrap_err().contains("version 9"));
    }
}
