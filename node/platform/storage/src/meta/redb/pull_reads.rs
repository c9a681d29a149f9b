//! The reads of a pull. Each tries the [`RowCache`](super::row_cache::RowCache) first, and is repeated in a transaction
//! on a miss.

use std::cell::RefCell;

use bytes::Bytes;
use protocol::record::ScopeId;
use protocol::{Digest, ProjectName, Reference, RepositoryName};
use serde::de::DeserializeOwned;

use super::failure::Failure;
use super::row_cache::{FoundRow, KeptRows, PullTable};
use super::shared::Shared;
use super::tables;
use super::tables::{ProjectNumber, StoredRepository, View};
use crate::meta::rows::{self, HeldRow, ManifestRow, ProjectRow, TagRow};
use crate::meta::{BlobRow, StoredManifest};

/// The source of the rows for one read.
pub(super) enum PullRows<'a> {
    /// The cache. An uncached row looks absent, so only a complete result counts.
    Kept(&'a KeptRows),
    /// A transaction, and the rows found in it.
    Stored(&'a View, &'a RefCell<Vec<FoundRow>>),
}

impl Shared {
    /// Runs `read` on the cache, and falls back to the database if a row is missing.
    pub(super) fn read_for_pull<T>(
        &self,
        read: impl Fn(&PullRows<'_>) -> Result<Option<T>, Failure>,
    ) -> Result<Option<T>, Failure> {
        let (kept, epoch) = self.rows.read(|rows| (read(&PullRows::Kept(rows)), rows.epoch()));
        if let Ok(Some(answer)) = kept {
            return Ok(Some(answer));
        }
        let found = RefCell::default();
        let answer = read(&PullRows::Stored(&self.view()?, &found))?;
        if answer.is_some() {
            self.rows.keep(epoch, found.into_inner());
        }
        Ok(answer)
    }
}

impl PullRows<'_> {
    /// Maps a row through `take`. Returns `None` if there is no such row.
    fn with<T>(
        &self,
        table: PullTable,
        key: &[u8],
        take: impl FnOnce(&Bytes) -> Result<T, String>,
    ) -> Result<Option<T>, Failure> {
        match self {
            Self::Kept(rows) => Ok(rows.get(table, key).and_then(|value| take(value).ok())),
            Self::Stored(view, found) => {
                let rows = view.pull_table(table)?;
                let Some(value) = rows.raw(key)? else { return Ok(None) };
                let taken = take(&value).map_err(|why| rows.damaged(key, &why))?;
                found.borrow_mut().push(FoundRow { table, key: key.into(), value });
                Ok(Some(taken))
            }
        }
    }

    fn get<V: DeserializeOwned>(&self, table: PullTable, key: &[u8]) -> Result<Option<V>, Failure> {
        self.with(table, key, |value| rows::decode(value))
    }

    /// Requires a row that another row references. Its absence from the database is corruption.
    fn promised<T>(&self, table: PullTable, key: &[u8], row: Option<T>) -> Result<Option<T>, Failure> {
        match (self, row) {
            (Self::Stored(view, _), None) => Err(view.pull_table(table)?.damaged(key, "the row is gone")),
            (_, row) => Ok(row),
        }
    }

    /// Resolves a repository in the project that now has its name.
    fn named(&self, name: &RepositoryName) -> Result<Option<StoredRepository>, Failure> {
        self.with(PullTable::NamedProjects, name.project_str().as_bytes(), |value| {
            let number = value[..].try_into().map_err(|_| "the number can't be read")?;
            Ok(StoredRepository { project: ProjectNumber(u64::from_be_bytes(number)), name: name.clone() })
        })
    }

    pub(super) fn scope(&self, name: &ProjectName) -> Result<Option<ScopeId>, Failure> {
        Ok(self.get::<ProjectRow>(PullTable::Projects, name.as_str().as_bytes())?.map(|row| row.scope))
    }

    pub(super) fn manifest(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<StoredManifest>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        let digest = match reference {
            Reference::Digest(digest) => Some(*digest),
            Reference::Tag(tag) => self.get::<TagRow>(PullTable::Tags, &tables::tag(&at, tag))?.map(|row| row.digest),
        };
        let Some(digest) = digest else { return Ok(None) };
        let key = tables::item(&at, &digest);
        let Some(row) = self.get::<ManifestRow>(PullTable::Manifests, &key)? else { return Ok(None) };
        let key = digest_of_item(&key, &digest);
        let bytes = self.with(PullTable::ManifestBytes, key, |bytes| Ok(bytes.clone()))?;
        let bytes = self.promised(PullTable::ManifestBytes, key, bytes)?;
        Ok(bytes.map(|bytes| StoredManifest { digest, media_type: row.media_type, bytes }))
    }

    pub(super) fn blob(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<BlobRow>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        let key = tables::item(&at, digest);
        if self.with(PullTable::Links, &key, |_| Ok(()))?.is_none() {
            return Ok(None);
        }
        let key = digest_of_item(&key, digest);
        let row = self.get::<HeldRow>(PullTable::Held, key)?;
        Ok(self.promised(PullTable::Held, key, row)?.map(|row| row.blob))
    }
}

/// The end of a [`tables::item`], which is the digest's own key.
fn digest_of_item<'k>(item: &'k [u8], digest: &Digest) -> &'k [u8] {
    &item[item.len() - 1 - digest.hash().len()..]
}
