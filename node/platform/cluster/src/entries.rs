//! The entries of the log: appended by the leader's writer, read by the followers.
//!
//! A body is sealed with the site's key, and bound to its position and its parent. The database can thus withhold the
//! last entries, but can't read, change or reorder any.

use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use storage::meta::redb::{ClusterLog, LogPosition};
use tokio::runtime::Handle;
use tokio_postgres::types::{ToSql, Type};

use crate::connection::{Connection, LONG, SHORT};
use crate::lease::{id, number};
use crate::{ClusterError, LEASE, Node, RETRY};

/// Bytes for which an append gets one more second.
const BYTES_PER_SECOND: u64 = 4 << 20;

/// The next entries: at most 256, and no further one after 8 MiB.
const NEXT: &str = "select seq, parent, entry, body from ( \
        select *, sum(length(body)) over (order by seq) - length(body) as before \
        from (select * from portolan_log where seq > $1 order by seq limit 256) page \
    ) sized where before < 8388608 order by seq";

fn binding(parent: LogPosition, entry: [u8; 16]) -> String {
    let [log, after, entry] = [parent.log, parent.entry, entry].map(u128::from_be_bytes);
    format!("log {log:x} entry {entry:x} after {} {after:x}", parent.seq)
}

/// The entries after a position.
pub(crate) enum NextEntries {
    /// Their changes, and the position of the last.
    Found(Vec<Vec<u8>>, LogPosition),
    /// The next one is not in the database.
    Truncated,
    /// The log has another entry at that position.
    Diverged,
}

impl Node {
    pub(crate) async fn entries_after(
        &self,
        connection: &mut Connection,
        mut position: LogPosition,
    ) -> Result<NextEntries, ClusterError> {
        let rows = connection.query(LONG, NEXT, &[(&position.seq.cast_signed(), Type::INT8)]).await?;
        let mut entries = Vec::new();
        for row in rows {
            let (seq, entry) = (number(&row, "seq")?, id(&row, "entry")?);
            if seq != position.seq + 1 {
                break;
            }
            if entries.is_empty() && id(&row, "parent")? != position.entry {
                return Ok(NextEntries::Diverged);
            }
            let changes = self.sealer.open(&binding(position, entry), row.try_get::<_, &[u8]>("body")?);
            entries.push(changes.ok_or_else(|| ClusterError::Damaged(format!("entry {seq}")))?);
            position = LogPosition { seq, entry, ..position };
        }
        Ok(if entries.is_empty() { NextEntries::Truncated } else { NextEntries::Found(entries, position) })
    }
}

/// The log of one term, for the thread that writes the metadata.
#[derive(Debug)]
pub(crate) struct Appender {
    node: Arc<Node>,
    term: i64,
    /// A database that went back gives the same number to another term.
    term_id: u64,
    connection: Mutex<Connection>,
    runtime: Handle,
}

impl Appender {
    pub(crate) fn new(node: &Arc<Node>, term: u64) -> Self {
        let connection = Mutex::new(node.database.connection());
        Self {
            node: Arc::clone(node),
            term: term.cast_signed(),
            term_id: u128::from_be_bytes(crate::random_id(&node.files)) as u64,
            connection,
            runtime: Handle::current(),
        }
    }

    /// Runs an idempotent statement that answers false to a deposed leader. Repeats it for as long as a lease lasts.
    fn fenced(
        &self,
        limit: Duration,
        statement: &str,
        parameters: &[(&(dyn ToSql + Sync), Type)],
    ) -> Result<(), String> {
        let (clock, connection) = (&self.node.clock, &mut *self.connection.lock());
        let deadline = clock.monotonic() + LEASE;
        let outcome = self.runtime.block_on(async {
            loop {
                match connection.query_one(limit, statement, parameters).await {
                    Ok(row) if row.try_get::<_, bool>(0)? => return Ok(()),
                    Ok(_) => return Err(ClusterError::Deposed),
                    Err(error) if clock.monotonic() >= deadline => return Err(error),
                    Err(_) => clock.sleep(RETRY).await,
                }
            }
        });
        outcome.inspect_err(|error| self.node.report(Some(error))).map_err(|error| error.for_clients())
    }
}

impl ClusterLog for Appender {
    fn append(&self, after: LogPosition, changes: &[u8]) -> Result<LogPosition, String> {
        let next = after.next(self.term_id);
        let body = self.node.seal(&binding(after, next.entry), changes).map_err(|error| error.to_string())?;
        self.node.observed.lock().stuck_at = Some(after);
        let limit = SHORT + Duration::from_secs(body.len() as u64 / BYTES_PER_SECOND);
        self.fenced(
            limit,
            "select portolan_append($1, $2, $3, $4, $5, $6)",
            &[
                (&self.node.id.as_slice(), Type::BYTEA),
                (&self.term, Type::INT8),
                (&next.seq.cast_signed(), Type::INT8),
                (&after.entry.as_slice(), Type::BYTEA),
                (&next.entry.as_slice(), Type::BYTEA),
                (&body, Type::BYTEA),
            ],
        )?;
        self.node.observed.lock().stuck_at = None;
        self.node.report(None);
        Ok(next)
    }

    fn confirm(&self, position: LogPosition) -> Result<(), String> {
        self.fenced(
            SHORT,
            "select (holder = $1 and term = $2 and entry = $3) is true from portolan_site",
            &[
                (&self.node.id.as_slice(), Type::BYTEA),
                (&self.term, Type::INT8),
                (&position.entry.as_slice(), Type::BYTEA),
            ],
        )
    }
}
