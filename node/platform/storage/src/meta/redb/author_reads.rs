//! Reads of one author's records. They use the index by position, so other authors' records cost nothing.

use protocol::identity::NodeKey;
use protocol::record::{Incarnation, Position, Record};

use super::records::{Library, read_number};
use super::{MetaStore, tables};
use crate::meta::MetaError;

/// Reads a key of the index without its author: the position and the record's number.
fn read_key(key: &[u8]) -> Option<(Position, u64)> {
    let word = |at: usize| read_number(key.get(at..at + 8)?);
    Some((Position { incarnation: Incarnation(word(0)?), seq: word(8)? }, word(16)?))
}

const UNREADABLE: &str = "the position can't be read";

impl MetaStore {
    /// The last position of each of an author's incarnations among its stored records.
    pub fn last_stored(&self, author: NodeKey) -> Result<Vec<Position>, MetaError> {
        self.read(|view| {
            let (index, mut found, mut end) = (view.places()?, Vec::new(), vec![u8::MAX; 24]);
            let Some(author) = view.authors()?.number(&author.0)? else { return Ok(found) };
            while let Some(key) = index.last_below(&author.to_be_bytes(), &end)? {
                let (position, _) = read_key(&key).ok_or_else(|| index.damaged(&key, UNREADABLE))?;
                found.push(position);
                end = position.incarnation.0.to_be_bytes().into();
            }
            Ok(found)
        })
    }

    /// Lists an author's readable records by position. A page exceeds `limit` if records share its last position.
    pub fn records_by(&self, author: NodeKey, after: Option<Position>, limit: usize) -> Result<Vec<Record>, MetaError> {
        self.read(|view| {
            let (index, numbers, records) = (view.places()?, view.numbers()?, view.records()?);
            let (library, mut found, mut last) = (Library { numbers: &numbers, records: &records }, Vec::new(), None);
            let Some(author) = view.authors()?.number(&author.0)? else { return Ok(found) };
            let after =
                after.map(|it| tables::join(&[&it.incarnation.0.to_be_bytes(), &it.seq.to_be_bytes(), &[u8::MAX; 8]]));
            index.scan(&author.to_be_bytes(), after.as_deref(), |key, _| {
                let (position, number) = read_key(key).ok_or_else(|| index.damaged(key, UNREADABLE))?;
                let fits = last.replace(position) == Some(position) || found.len() < limit;
                if fits {
                    found.push(library.promised(number)?.record);
                }
                Ok(fits)
            })?;
            Ok(found)
        })
    }
}
