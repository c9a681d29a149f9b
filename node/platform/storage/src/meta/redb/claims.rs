//! Claims: content that records reference and that may exist only at other sites, charged to the quota and indexed by
//! digest.
//!
//! A row counts the manifests of one repository that claim a digest with one length, so a shared layer takes one row. A
//! project is charged the lowest length claimed for a digest, and the real one once the bytes are stored here.

use protocol::Digest;
use protocol::record::value::{ManifestValue, Value};
use protocol::record::{RecordKind, StoredRecord};
use redb::ReadableTable;
use serde::{Deserialize, Serialize};

use super::failure::Failure;
use super::tables;
use super::tables::{ProjectNumber, Rows, StoredRepository};
use super::writing::Writing;
use crate::meta::{RecordedBlob, rows};

/// The length in the key of a blob that the record's author did not have. It sorts last and is not charged.
const UNCHARGED: u64 = u64::MAX;

const BLOB: u8 = b'b';
const MANIFEST: u8 = b'm';

/// Its key: project, digest, length, [`BLOB`] or [`MANIFEST`], and the repository's path.
#[derive(Debug, Default, Serialize, Deserialize)]
struct ClaimRow {
    count: u64,
    /// The number of the record that claimed it last, while that claim stands.
    record: Option<u64>,
}

/// The value of a manifest's record.
pub(super) fn manifest_value(held: &StoredRecord) -> Option<ManifestValue> {
    match Value::read(RecordKind::MANIFEST, held.value.as_deref()?) {
        Ok(Value::Pushed(value)) => Some(value),
        _ => None,
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Rows<T> {
    /// Reads from the claims table a project's charge for content that is not stored here.
    pub(super) fn remote_bytes(&self, project: ProjectNumber) -> Result<u64, Failure> {
        Ok(u64::try_from(self.get::<u128>(&project.key())?.unwrap_or_default()).unwrap_or(u64::MAX))
    }

    /// From the table of claims: the length that a project is charged for a digest while it is not stored here.
    pub(super) fn claimed_size(&self, project: ProjectNumber, digest: &Digest) -> Result<u64, Failure> {
        let first = self.first(&tables::counted(project, digest))?;
        let size = first.and_then(|rest| rest.first_chunk().copied().map(u64::from_be_bytes));
        Ok(size.filter(|size| *size != UNCHARGED).unwrap_or_default())
    }

    /// From the table of claims: see [`crate::meta::MetaStore::recorded_blob`]. `record` reads a record by its number.
    pub(super) fn claimed_blob(
        &self,
        at: &StoredRepository,
        blob: &Digest,
        record: impl FnOnce(u64) -> Result<StoredRecord, Failure>,
    ) -> Result<Option<RecordedBlob>, Failure> {
        let (ending, mut found) = (tables::join(&[&[BLOB], at.name.path().as_bytes()]), None);
        self.scan(&tables::counted(at.project, blob), None, |rest, row| {
            if let Some((size, _)) = rest.split_first_chunk::<8>().filter(|(_, end)| **end == *ending) {
                let row: ClaimRow = rows::decode(row).map_err(|why| self.damaged(rest, &why))?;
                found = Some((u64::from_be_bytes(*size), row.record));
            }
            Ok(found.is_none())
        })?;
        let Some((size, number)) = found else { return Ok(None) };
        let held = number.map(record).transpose()?;
        let manifest = held.and_then(|held| Some(held.record.body()?.key.as_manifest()?.1));
        Ok(Some(RecordedBlob { size: (size != UNCHARGED).then_some(size), manifest }))
    }
}

impl Writing<'_> {
    /// Adds or removes the claims of a manifest's record.
    pub(super) fn set_claims(
        &mut self,
        at: &StoredRepository,
        manifest: &Digest,
        record: u64,
        adds: bool,
    ) -> Result<(), Failure> {
        let Some(value) = manifest_value(&self.tables.library().promised(record)?) else { return Ok(()) };
        let blobs = value.blobs.iter().map(|claim| (claim.digest, claim.root.map_or(UNCHARGED, |_| claim.size), BLOB));
        for (digest, size, kind) in blobs.chain([(*manifest, value.size, MANIFEST)]) {
            let counted = tables::counted(at.project, &digest);
            let key = tables::join(&[&counted, &size.to_be_bytes(), &[kind], at.name.path().as_bytes()]);
            let old: ClaimRow = self.tables.claims.get(&key)?.unwrap_or_default();
            let row = if adds {
                ClaimRow { count: old.count + 1, record: Some(record) }
            } else {
                ClaimRow { count: old.count.saturating_sub(1), record: old.record.filter(|last| *last != record) }
            };
            let changes_charge = (old.count == 0 || row.count == 0) && !self.tables.counted.has(&counted)?;
            if changes_charge {
                self.charge_claim(at.project, &digest, false)?;
            }
            if row.count == 0 {
                self.tables.claims.remove(&key)?;
            } else {
                self.tables.claims.put(&key, &row)?;
            }
            if changes_charge {
                self.charge_claim(at.project, &digest, true)?;
            }
        }
        Ok(())
    }

    /// Begins or ends charging a project the claimed length of a digest.
    pub(super) fn charge_claim(
        &mut self,
        project: ProjectNumber,
        digest: &Digest,
        begins: bool,
    ) -> Result<(), Failure> {
        let size = u128::from(self.tables.claims.claimed_size(project, digest)?);
        if size == 0 {
            return Ok(());
        }
        // 128 bits, so that the sum is right again after absurd claims have become void.
        let sum: u128 = self.tables.claims.get(&project.key())?.unwrap_or_default();
        self.tables.claims.put(&project.key(), &if begins { sum + size } else { sum.saturating_sub(size) })
    }
}
