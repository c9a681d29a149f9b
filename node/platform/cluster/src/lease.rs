//! The site's row in the database: the lease, and the end of the log. Only the database's clock times the lease.

use std::time::Duration;

use storage::meta::redb::LogPosition;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::connection::{Connection, SHORT};
use crate::{ClusterError, LEASE, Leader, Node, RETRY, TICK};

/// The condition that the lease is free. One that ends in over a minute was taken before the clock was set back.
pub(crate) const IS_FREE: &str = "until not between clock_timestamp() and clock_timestamp() + interval '1 minute'";

const INSTANCE: &str = "extract(epoch from pg_postmaster_start_time()) || current_database() || tableoid::text";

/// The site's row.
#[derive(Clone, Debug)]
pub(crate) struct SiteRow {
    /// The holder of the lease, if that is another process.
    pub(crate) leader: Option<Leader>,
    /// `None` until a node has begun the log.
    pub(crate) log: Option<LogRow>,
    /// The server's start and the table's id, which tell a database from its copies.
    pub(crate) instance: String,
}

/// The state of the log.
#[derive(Clone, Debug)]
pub(crate) struct LogRow {
    pub(crate) head: LogPosition,
    pub(crate) checkpoint: LogPosition,
    pub(crate) site_key: String,
    pub(crate) format: u64,
    pub(crate) checkpoint_bytes: u64,
    /// Bytes appended since the checkpoint.
    pub(crate) log_bytes: u64,
}

pub(crate) fn number(row: &Row, column: &str) -> Result<u64, ClusterError> {
    Ok(u64::try_from(row.try_get::<_, i64>(column)?).unwrap_or_default())
}

pub(crate) fn id(row: &Row, column: &str) -> Result<[u8; 16], ClusterError> {
    let bytes = row.try_get::<_, Option<&[u8]>>(column)?.ok_or(ClusterError::NoLog)?;
    bytes.try_into().map_err(|_| ClusterError::Damaged(format!("the column {column}")))
}

/// Reads the position of the last entry from the site's row.
pub(crate) fn head(row: &Row) -> Result<LogPosition, ClusterError> {
    Ok(LogPosition { log: id(row, "log")?, seq: number(row, "seq")?, entry: id(row, "entry")? })
}

impl Node {
    pub(crate) async fn read_site(&self, connection: &mut Connection) -> Result<SiteRow, ClusterError> {
        let statement = format!(
            "select *, (holder = $1 or {IS_FREE}) is not false as is_free, {INSTANCE} as instance from portolan_site"
        );
        let row = connection.query_one(SHORT, &statement, &[(&self.id.as_slice(), Type::BYTEA)]).await?;
        if row.try_get::<_, bool>("closed")? {
            return Err(ClusterError::Refused(
                "the site has gone back to one node, which closed the log in this database. To have several again, \
                 start that node with an empty database, and the others with empty directories"
                    .into(),
            ));
        }
        let mut site = SiteRow { leader: None, log: None, instance: row.try_get("instance")? };
        if !row.try_get::<_, bool>("is_free")? {
            let term = number(&row, "term")?;
            site.leader = Some(Leader { name: row.try_get("leader")?, address: row.try_get("address")?, term });
        }
        if let Some(site_key) = row.try_get::<_, Option<String>>("site_key")? {
            let head = head(&row)?;
            site.log = Some(LogRow {
                head,
                checkpoint: LogPosition {
                    seq: number(&row, "checkpoint_seq")?,
                    entry: id(&row, "checkpoint")?,
                    ..head
                },
                site_key,
                format: number(&row, "format")?,
                checkpoint_bytes: number(&row, "checkpoint_bytes")?,
                log_bytes: number(&row, "log_bytes")?,
            });
        }
        Ok(site)
    }

    /// Takes the lease for `time`, if it is free and the log ends at `head`. Returns the new term.
    pub(crate) async fn acquire(
        &self,
        connection: &mut Connection,
        head: Option<LogPosition>,
        time: Duration,
    ) -> Result<Option<u64>, ClusterError> {
        let statement = format!(
            "update portolan_site set term = term + 1, holder = $1, leader = $2, address = $3, \
             until = clock_timestamp() + make_interval(secs => $4) \
             where (holder = $1 or {IS_FREE}) and not closed and entry is not distinct from $5 returning term"
        );
        let rows = connection
            .query(
                SHORT,
                &statement,
                &[
                    (&self.id.as_slice(), Type::BYTEA),
                    (&self.name, Type::TEXT),
                    (&self.address, Type::TEXT),
                    (&time.as_secs_f64(), Type::FLOAT8),
                    (&head.map(|head| head.entry.to_vec()), Type::BYTEA),
                ],
            )
            .await?;
        rows.first().map(|row| number(row, "term")).transpose()
    }

    async fn renew(&self, connection: &mut Connection, term: u64) -> Result<(), ClusterError> {
        let row = connection
            .query_one(
                SHORT,
                "select portolan_renew($1, $2, $3)",
                &[
                    (&self.id.as_slice(), Type::BYTEA),
                    (&term.cast_signed(), Type::INT8),
                    (&LEASE.as_secs_f64(), Type::FLOAT8),
                ],
            )
            .await?;
        if row.try_get::<_, bool>(0)? { Ok(()) } else { Err(ClusterError::Deposed) }
    }

    /// Renews the lease until it is lost or may have expired, and returns the cause.
    pub(crate) async fn keep_lease(&self, connection: &mut Connection, term: u64) -> ClusterError {
        // It was taken or renewed up to a tick ago.
        let mut expires = self.clock.monotonic() + LEASE - TICK;
        loop {
            let sent = self.clock.monotonic();
            let outcome = self.clock.within(expires.saturating_sub(sent), self.renew(connection, term)).await;
            let Some(outcome) = outcome else { return ClusterError::Database("the lease has expired".into()) };
            let next = sent + if outcome.is_ok() { TICK } else { RETRY };
            match &outcome {
                Ok(()) => expires = sent + LEASE,
                Err(ClusterError::Database(_)) if next < expires => {}
                Err(error) => return error.clone(),
            }
            self.report(outcome.as_ref().err());
            self.clock.sleep(next.saturating_sub(self.clock.monotonic())).await;
        }
    }

    /// Runs `work` to its end, and renews the lease meanwhile. If the lease is lost, the database refuses its writes.
    pub(crate) async fn with_lease<T>(
        &self,
        connection: &mut Connection,
        term: u64,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = Box::pin(work);
        let renewals = async {
            self.clock.sleep(TICK).await;
            self.keep_lease(connection, term).await
        };
        tokio::select! {
            done = &mut work => done,
            _ = renewals => work.await,
        }
    }

    /// Frees the lease, if the database answers. Otherwise it expires.
    pub(crate) async fn release(&self, connection: &mut Connection, term: u64) {
        let statement = "update portolan_site set holder = null, until = '-infinity' where holder = $1 and term = $2";
        let release = async {
            connection
                .query(SHORT, statement, &[(&self.id.as_slice(), Type::BYTEA), (&term.cast_signed(), Type::INT8)])
                .await
        };
        self.clock.within(SHORT, release).await;
    }
}
