//! Checkpoints: all rows at one position of a cluster's log, for replicas that lack the entries before it.

use std::path::Path;

use redb::{ReadableTable as _, TableHandle as _};

use super::failure::Failure;
use super::tables::{self, Tables, View};
use super::writing::Writing;
use super::{LogPosition, MetaStore, audit_files, changes};
use crate::meta::MetaError;

/// Bytes of rows in one chunk, before compression.
const CHUNK: usize = 1 << 20;

/// One state of a replica. Its pages are not reused while this is held.
#[derive(Debug)]
pub struct Checkpoint {
    view: View,
    /// The last entry that it includes.
    pub position: LogPosition,
}

impl Checkpoint {
    /// Passes the rows to `send`, in chunks that are never empty. Blocks.
    pub fn export(&self, mut send: impl FnMut(Vec<u8>) -> Result<(), MetaError>) -> Result<(), MetaError> {
        let mut chunk = Vec::new();
        for definition in tables::ALL {
            let name = definition.name().as_bytes();
            changes::push(&mut chunk, changes::TABLE, name, &[]);
            let table = self.view.0.open_table(*definition).map_err(Failure::from)?;
            for row in table.iter().map_err(Failure::from)? {
                let (key, value) = row.map_err(Failure::from)?;
                changes::push(&mut chunk, changes::PUT, key.value(), value.value());
                if chunk.len() >= CHUNK {
                    send(changes::compress(&chunk)?)?;
                    chunk.clear();
                    changes::push(&mut chunk, changes::TABLE, name, &[]);
                }
            }
        }
        send(changes::compress(&chunk)?)
    }
}

impl MetaStore {
    /// Makes the rows the beginning of a new log, together with these local values and the audit log in `audit`. Blocks.
    pub fn begin_log(
        &self,
        position: LogPosition,
        locals: &[(String, Option<Vec<u8>>)],
        audit: &Path,
    ) -> Result<(), MetaError> {
        self.transact(|transaction| {
            let mut writing = Writing::begin(&transaction, &self.shared.author, self.shared.trust())?;
            writing.put_locals(locals)?;
            audit_files::import(&mut writing.tables, &*self.fs, audit)?;
            let ended = writing.end()?;
            self.shared.commit_at(position, transaction, ended)?;
            self.shared.reached(position);
            Ok(())
        })
    }

    /// The last committed state of a replica.
    pub fn checkpoint(&self) -> Result<Checkpoint, MetaError> {
        let view = self.shared.view()?;
        let position = view.author()?.promised(tables::LOG)?;
        Ok(Checkpoint { view, position })
    }

    /// Replaces a follower's rows by the chunks that `next` returns, durably. Reads see the old rows until then, and
    /// after an error. Nothing changes if the new rows are known to lack the entry `keeps`. Blocks.
    pub fn install(
        &self,
        keeps: Option<LogPosition>,
        mut next: impl FnMut() -> Result<Option<Vec<u8>>, MetaError>,
    ) -> Result<(), MetaError> {
        self.transact(|transaction| {
            for definition in tables::ALL {
                transaction.delete_table(*definition)?;
            }
            while let Some(chunk) = next().map_err(Failure::Refused)? {
                changes::apply(&mut Tables::write(&transaction)?, &changes::decompress(&chunk)?)?;
            }
            let mut writing = Writing::begin(&transaction, &self.shared.author, self.shared.trust())?;
            let position = writing.tables.author.promised(tables::LOG)?;
            let mut ends: Vec<LogPosition> =
                writing.tables.settings.get(super::replica::TERM_ENDS)?.unwrap_or_default();
            ends.push(position);
            if keeps.and_then(|own| own.is_among(&ends)) == Some(false) {
                return Ok(());
            }
            writing.tables.change_all_keys();
            writing.trust_again()?;
            let ended = writing.end()?;
            self.shared.commit(transaction, ended)?;
            self.shared.replica.resets.send_modify(|resets| *resets += 1);
            self.shared.reached(position);
            Ok(())
        })
    }
}
