//! Typed local state: rows of this site that are no records. [`local_table!`](crate::local_table) declares a table.

use std::fmt::Display;

use serde::{Serialize, de::DeserializeOwned};

pub use base::codec::Codec;
#[doc(hidden)]
pub use inventory;

use super::{MetaError, MetaFuture, MetaStore};

/// A row's name, and its value or `None` for its removal: see [`MetaStore::put_locals`].
pub type LocalRow = (String, Option<Vec<u8>>);

/// Declares a [`LocalTable`] by its prefix, its [`Codec`] and its reaction to an [`Unreadable`] row.
#[macro_export]
macro_rules! local_table {
    ($vis:vis $name:ident: $value:ty = $prefix:literal, $codec:ident, $unreadable:ident $(($assumed:expr))?) => {
        $vis const $name: $crate::meta::local_table::LocalTable<$value> = $crate::meta::local_table::LocalTable {
            prefix: $prefix,
            codec: $crate::meta::local_table::Codec::$codec,
            unreadable: $crate::meta::local_table::Unreadable::$unreadable $((|| $assumed))?,
        };
        $crate::meta::local_table::inventory::submit! {
            $crate::meta::local_table::Declared { prefix: $prefix, decodes: |bytes| ($name.codec.decode)(bytes).is_some() }
        }
    };
}

/// The reaction to a row that can't be decoded.
#[derive(Debug)]
pub enum Unreadable<V> {
    /// The read fails with [`MetaError::Damaged`].
    Fail,
    /// A warning is logged, and this cautious value stands in.
    Assume(fn() -> V),
    /// A warning is logged, and the row is left out. Only where a missing row is made again, or shown as unknown.
    Discard,
}

/// The rows whose names start with one prefix. A table of one row has the empty key.
#[derive(Debug)]
pub struct LocalTable<V> {
    /// Frozen once released, like the encoding.
    pub prefix: &'static str,
    /// The encoding of values.
    pub codec: Codec<V>,
    /// The reaction to an unreadable row.
    pub unreadable: Unreadable<V>,
}

/// All rows as they are stored.
#[cfg(any(test, feature = "testing"))]
pub const ALL: LocalTable<Vec<u8>> = LocalTable { prefix: "", codec: Codec::RAW, unreadable: Unreadable::Fail };

impl<V> LocalTable<V> {
    /// Reads a row.
    pub fn get(&self, meta: &MetaStore, key: &str) -> Result<Option<V>, MetaError> {
        meta.local(self.name(key))?.map_or(Ok(None), |bytes| self.decode(key, &bytes))
    }

    /// Reads the rows whose keys begin with `start`, each with the rest of its key.
    pub fn list(&self, meta: &MetaStore, start: &str) -> Result<Vec<(String, V)>, MetaError> {
        let mut rows = Vec::new();
        for (rest, bytes) in meta.locals(self.name(start))? {
            rows.extend(self.decode(format_args!("{start}{rest}"), &bytes)?.map(|value| (rest, value)));
        }
        Ok(rows)
    }

    /// The same without the values, so also for unreadable rows.
    pub fn keys(&self, meta: &MetaStore, start: &str) -> Result<Vec<String>, MetaError> {
        Ok(meta.locals(self.name(start))?.into_iter().map(|(rest, _)| rest).collect())
    }

    /// Stores a row.
    pub fn put<'a>(&self, meta: &'a MetaStore, key: impl Display, value: &V) -> MetaFuture<'a, ()> {
        meta.put_locals(vec![self.row(key, value)])
    }

    /// Removes a row.
    pub fn remove<'a>(&self, meta: &'a MetaStore, key: impl Display) -> MetaFuture<'a, ()> {
        meta.put_locals(vec![self.removal(key)])
    }

    /// A row for a transaction with others.
    pub fn row(&self, key: impl Display, value: &V) -> LocalRow {
        (self.name(key), Some((self.codec.encode)(value)))
    }

    /// A removal for a transaction with others.
    pub fn removal(&self, key: impl Display) -> LocalRow {
        (self.name(key), None)
    }

    /// The stored name of a row.
    pub fn name(&self, key: impl Display) -> String {
        format!("{}{key}", self.prefix)
    }

    fn decode(&self, key: impl Display, bytes: &[u8]) -> Result<Option<V>, MetaError> {
        if let Some(value) = (self.codec.decode)(bytes) {
            return Ok(Some(value));
        }
        let damage = unreadable(&self.name(key));
        match self.unreadable {
            Unreadable::Fail => Err(damage),
            Unreadable::Assume(value) => Ok(Some(value())),
            Unreadable::Discard => Ok(None),
        }
    }
}

impl MetaStore {
    /// Reads a setting in postcard. Settings predate the tables, and have names of their own.
    pub fn setting_as<V: Serialize + DeserializeOwned>(
        &self,
        name: &'static str,
        unreadable: Unreadable<V>,
    ) -> Result<Option<V>, MetaError> {
        let table = LocalTable { prefix: name, codec: Codec::POSTCARD, unreadable };
        self.setting(name)?.map_or(Ok(None), |bytes| table.decode("", &bytes))
    }
}

fn unreadable(row: &str) -> MetaError {
    tracing::warn!(row, "a row of local state can't be read");
    MetaError::Damaged(format!("the local row {row:?} can't be read"))
}

/// A table in the list of all.
#[derive(Debug)]
pub struct Declared {
    /// Its prefix.
    pub prefix: &'static str,
    /// Whether a stored value can be read.
    pub decodes: fn(&[u8]) -> bool,
}

inventory::collect!(Declared);

/// The tables of all crates in this program.
pub fn declared() -> impl Iterator<Item = &'static Declared> {
    inventory::iter::<Declared>.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_row_gets_the_declared_reaction() {
        let read = |unreadable| LocalTable::<u64> { prefix: "t.", codec: Codec::JSON, unreadable }.decode("k", b"?");
        assert!(matches!(read(Unreadable::Fail), Err(MetaError::Damaged(text)) if text.contains("t.k")));
        assert!(matches!([read(Unreadable::Assume(|| 7)), read(Unreadable::Discard)], [Ok(Some(7)), Ok(None)]));
    }
}
