//! The reads of a pull. Each tries the [`RowCache`](super::row_cache::RowCache) first, and is repeated in a transaction
//! on a miss.

use std::cell::RefCell;

use bytes::Bytes;
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName};

use super::failure::Failure;
use super::row_cache::{FoundRow, KeptRows, PullRow, PullTable};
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
        let answer = self.guarded(|| read(&PullRows::Stored(&self.view()?, &found)))?;
        if answer.is_some() {
            self.rows.keep(epoch, found.into_inner());
        }
        Ok(answer)
    }
}

fn decode(table: PullTable, value: Bytes) -> Result<PullRow, String> {
    Ok(match table {
        PullTable::Projects => PullRow::Scope(rows::decode::<ProjectRow>(&value)?.scope),
        PullTable::NamedProjects => {
            let number = value[..].try_into().map_err(|_| "the number can't be read")?;
            PullRow::Number(ProjectNumber(u64::from_be_bytes(number)))
        }
        PullTable::Tags => PullRow::Target(rows::decode::<TagRow>(&value)?.digest),
        PullTable::Manifests => PullRow::MediaType(rows::decode::<ManifestRow>(&value)?.media_type),
        PullTable::ManifestBytes => PullRow::Bytes(value),
        PullTable::Links => PullRow::Link,
        PullTable::Held => PullRow::Blob(rows::decode::<HeldRow>(&value)?.blob),
    })
}

impl PullRows<'_> {
    fn get(&self, table: PullTable, key: &[u8]) -> Result<Option<PullRow>, Failure> {
        match self {
            Self::Kept(rows) => Ok(rows.get(table, key).cloned()),
            Self::Stored(view, found) => {
                let rows = view.pull_table(table)?;
                let Some(value) = rows.raw(key)? else { return Ok(None) };
                let value = decode(table, value).map_err(|why| rows.damaged(key, &why))?;
                found.borrow_mut().push(FoundRow { table, key: key.into(), value: value.clone() });
                Ok(Some(value))
            }
        }
    }

    /// Reads a row that another row references. Its absence from the database is corruption.
    fn promised(&self, table: PullTable, key: &[u8]) -> Result<Option<PullRow>, Failure> {
        match (self, self.get(table, key)?) {
            (Self::Stored(view, _), None) => Err(view.pull_table(table)?.damaged(key, "the row is gone")),
            (_, row) => Ok(row),
        }
    }

    /// Resolves a repository in the project that now has its name.
    fn named(&self, name: &RepositoryName) -> Result<Option<StoredRepository>, Failure> {
        let key = name.project_str().as_bytes();
        let Some(PullRow::Number(project)) = self.get(PullTable::NamedProjects, key)? else { return Ok(None) };
        Ok(Some(StoredRepository { project, name: name.clone() }))
    }

    pub(super) fn scope(&self, project: &str) -> Result<Option<ScopeId>, Failure> {
        let Some(PullRow::Scope(scope)) = self.get(PullTable::Projects, project.as_bytes())? else { return Ok(None) };
        Ok(Some(scope))
    }

    pub(super) fn manifest(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<StoredManifest>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        let target = match reference {
            Reference::Digest(digest) => Some(PullRow::Target(*digest)),
            Reference::Tag(tag) => self.get(PullTable::Tags, &tables::tag(&at, tag))?,
        };
        let Some(PullRow::Target(digest)) = target else { return Ok(None) };
        let key = tables::item(&at, &digest);
        let Some(PullRow::MediaType(media_type)) = self.get(PullTable::Manifests, &key)? else { return Ok(None) };
        let key = digest_of_item(&key, &digest);
        let Some(PullRow::Bytes(bytes)) = self.promised(PullTable::ManifestBytes, key)? else { return Ok(None) };
        Ok(Some(StoredManifest { digest, media_type, bytes }))
    }

    pub(super) fn blob(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<BlobRow>, Failure> {
        let Some(at) = self.named(repository)? else { return Ok(None) };
        let key = tables::item(&at, digest);
        if self.get(PullTable::Links, &key)?.is_none() {
            return Ok(None);
        }
        let key = digest_of_item(&key, digest);
        let Some(PullRow::Blob(blob)) = self.promised(PullTable::Held, key)? else { return Ok(None) };
        Ok(Some(blob))
    }
}

/// The end of a [`tables::item`], which is the digest's own key.
fn digest_of_item<'k>(item: &'k [u8], digest: &Digest) -> &'k [u8] {
    &item[item.len() - 1 - digest.hash().len()..]
}
