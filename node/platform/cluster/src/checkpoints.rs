//! The log's checkpoint in the database: sealed chunks of all rows, ended by an empty one.
//!
//! A new checkpoint truncates the log. The entries since the previous checkpoint stay, so only a node that has been away
//! for long needs to download one.

use std::sync::Arc;
use std::time::Duration;

use storage::meta::redb::{LogPosition, MetadataCopy};
use storage::meta::{MetaError, MetaStore};
use tokio::runtime::Handle;
use tokio_postgres::types::Type;

use crate::connection::LONG;
use crate::lease::LogRow;
use crate::{ClusterError, Node};

/// Bytes of entries below which no checkpoint is due.
const MIN_LOG: u64 = 64 << 20;

/// Retry delay of a truncation. Each try holds appends up for a moment.
const WHILE_LOCKED: Duration = Duration::from_secs(10);

/// Makes a complete checkpoint the whole log. It has the parameters of `portolan_end_checkpoint`, and no row if it is refused.
const REFILL: &str = "with site as ( \
    update portolan_site set seq = $8, entry = $9, turn = $3, checkpoint = $9, checkpoint_seq = $8, log_bytes = 0, \
        checkpoint_bytes = (select sum(length(body)) from portolan_checkpoint c where c.turn = $3) \
    where holder = $1 and term = $2 and log = $5 and site_key = $6 and format = $7 \
        and $4 = (select count(*) from portolan_checkpoint c where c.turn = $3 and c.entry = $9) returning one \
    ), entries as (delete from portolan_log where exists (select from site)) select one from site";

fn binding(position: LogPosition, chunk: i64) -> String {
    let [log, entry] = [position.log, position.entry].map(u128::from_be_bytes);
    format!("log {log:x} checkpoint {} {entry:x} chunk {chunk}", position.seq)
}

impl LogRow {
    /// Whether the entries outweigh the checkpoint, so that checkpoints add at most half to the database's writes.
    pub(crate) fn is_checkpoint_due(&self) -> bool {
        self.log_bytes > MIN_LOG.max(self.checkpoint_bytes.saturating_mul(2))
    }
}

impl Node {
    /// Uploads the rows as the log's checkpoint. The first checkpoint begins the log. With `replaces`, so does this one, in place of the log that is there.
    pub(crate) async fn write_checkpoint(
        self: &Arc<Self>,
        meta: &MetaStore,
        term: u64,
        replaces: bool,
    ) -> Result<(), ClusterError> {
        self.blocking("write a checkpoint", meta, move |node, meta| {
            let (runtime, mut connection) = (Handle::current(), node.database.connection());
            let (id, term) = (node.id.as_slice(), term.cast_signed());
            let begin = "select portolan_begin_checkpoint($1, $2)";
            let row =
                runtime.block_on(connection.query_one(LONG, begin, &[(&id, Type::BYTEA), (&term, Type::INT8)]))?;
            let (turn, checkpoint) = (row.try_get::<_, i32>(0)?, meta.checkpoint()?);
            let (position, mut chunks) = (checkpoint.position, 0_i64);
            let mut send = |chunk: Vec<u8>| -> Result<(), MetaError> {
                node.check_running()?;
                runtime.block_on(connection.query(
                    LONG,
                    "insert into portolan_checkpoint values ($1, $2, $3, $4)",
                    &[
                        (&position.entry.as_slice(), Type::BYTEA),
                        (&chunks, Type::INT8),
                        (&turn, Type::INT4),
                        (&node.seal(&binding(position, chunks), &chunk)?, Type::BYTEA),
                    ],
                ))?;
                chunks += 1;
                Ok(())
            };
            checkpoint.export(&mut send)?;
            send(Vec::new())?;
            let end =
                if replaces { REFILL } else { "select portolan_end_checkpoint($1, $2, $3, $4, $5, $6, $7, $8, $9)" };
            loop {
                let row = runtime.block_on(connection.query_one(
                    LONG,
                    end,
                    &[
                        (&id, Type::BYTEA),
                        (&term, Type::INT8),
                        (&turn, Type::INT4),
                        (&chunks, Type::INT8),
                        (&position.log.as_slice(), Type::BYTEA),
                        (&node.secret.key().to_string(), Type::TEXT),
                        (&i64::from(MetadataCopy::NEWEST_FORMAT), Type::INT8),
                        (&position.seq.cast_signed(), Type::INT8),
                        (&position.entry.as_slice(), Type::BYTEA),
                    ],
                ))?;
                if row.try_get::<_, bool>(0)? {
                    break;
                }
                tracing::info!("the cluster's log can't be truncated while another session reads it");
                runtime.block_on(node.clock.within(WHILE_LOCKED, node.scope.stopping()));
                node.check_running()?;
            }
            tracing::info!(entry = position.seq, chunks, "wrote a checkpoint of the cluster's log");
            Ok(())
        })
        .await
    }

    /// Replaces the rows by the checkpoint at `position`. Fails if the leader writes the next one meanwhile.
    pub(crate) async fn install_checkpoint(
        self: &Arc<Self>,
        meta: &MetaStore,
        position: LogPosition,
        keeps: Option<LogPosition>,
    ) -> Result<(), ClusterError> {
        tracing::info!(entry = position.seq, "downloading the checkpoint of the cluster's log");
        self.blocking("install a checkpoint", meta, move |node, meta| {
            let (runtime, mut connection, mut index) = (Handle::current(), node.database.connection(), 0_i64);
            let mut next = || -> Result<Option<Vec<u8>>, ClusterError> {
                node.check_running()?;
                let statement = "select body from portolan_checkpoint where entry = $1 and chunk = $2 limit 1";
                let row = runtime.block_on(connection.query_one(
                    LONG,
                    statement,
                    &[(&position.entry.as_slice(), Type::BYTEA), (&index, Type::INT8)],
                ))?;
                let chunk = node.sealer.open(&binding(position, index), row.try_get::<_, &[u8]>(0)?);
                let chunk = chunk.ok_or_else(|| ClusterError::Damaged(format!("chunk {index} of the checkpoint")))?;
                index += 1;
                Ok((!chunk.is_empty()).then_some(chunk))
            };
            Ok(meta.install(keeps, || Ok(next()?))?)
        })
        .await
    }

    fn check_running(&self) -> Result<(), ClusterError> {
        if self.scope.is_stopping() { Err(ClusterError::Stopping) } else { Ok(()) }
    }
}
