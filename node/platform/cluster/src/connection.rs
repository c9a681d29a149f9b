//! A connection to PostgreSQL that opens on demand, and closes when a statement fails, times out or is cancelled.
//!
//! Each statement is a transaction of its own. So a paused node holds no lock on the lease, and a pooler may hand each
//! statement to another session.
//!
//! All connections of a node move together: once one reaches another server, or finds its server read-only, the others
//! reconnect before their next statement. A connection that only reads would otherwise stay at a former primary.

use std::error::Error as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use base::os::{RealNetwork, socket_addresses};
use base::workers::TaskScope;
use protocol::io::Clock;
use tokio::sync::oneshot;
use tokio_postgres::config::{Config, Host};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row, Statement};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::ClusterError;
use crate::settings::DatabaseSettings;

/// Timeout of a small statement. A leader can try twice within its lease.
pub(crate) const SHORT: Duration = Duration::from_secs(3);
/// Timeout of a statement that moves megabytes.
pub(crate) const LONG: Duration = Duration::from_secs(30);

/// The only statement that is prepared, so a name means the same in every session of a pooler.
const HEAD: &str = "select log, seq, entry from portolan_site";

/// The server's start in microseconds, which tells the servers behind one address apart.
const SERVER: &str = "select (extract(epoch from pg_postmaster_start_time()) * 1e6)::int8";

/// The errors of a pooler that does not carry prepared statements from one session to the next.
const POOLED: [SqlState; 2] = [SqlState::INVALID_SQL_STATEMENT_NAME, SqlState::DUPLICATE_PSTATEMENT];

/// The source of connections.
#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) settings: DatabaseSettings,
    pub(crate) tls: rustls::ClientConfig,
    pub(crate) clock: Arc<dyn Clock>,
    /// The tasks that drive the sockets.
    pub(crate) sockets: TaskScope,
    /// The number of hosts that were given up. All connections of a node use the next one.
    pub(crate) turn: AtomicUsize,
    /// The [`SERVER`] of the newest session; zero after a write was refused as read-only.
    pub(crate) server: AtomicI64,
}

#[derive(Debug)]
pub(crate) struct Connection {
    database: Arc<Database>,
    session: Option<Session>,
    /// Set by an error in [`POOLED`]. No statement is prepared after that.
    is_pooled: bool,
}

#[derive(Debug)]
struct Session {
    client: Client,
    host: usize,
    server: i64,
    head: Option<Statement>,
    /// Closes the socket when dropped, without waiting for outstanding answers.
    _open: oneshot::Sender<()>,
}

impl Database {
    pub(crate) fn connection(self: &Arc<Self>) -> Connection {
        Connection { database: Arc::clone(self), session: None, is_pooled: false }
    }

    fn host(&self) -> usize {
        self.turn.load(Ordering::Relaxed) % self.settings.hosts.len()
    }

    async fn connect(&self) -> Result<Session, ClusterError> {
        let mut left = self.settings.hosts.len();
        loop {
            let turn = self.turn.load(Ordering::Relaxed);
            let session = self.connect_to(turn % self.settings.hosts.len()).await;
            if session.is_err() {
                let _ = self.turn.compare_exchange(turn, turn.wrapping_add(1), Ordering::Relaxed, Ordering::Relaxed);
            }
            left -= 1;
            if session.is_ok() || left == 0 {
                return session;
            }
        }
    }

    async fn connect_to(&self, host: usize) -> Result<Session, ClusterError> {
        let limit = self.settings.connect_timeout();
        let (deadline, mut race) = (self.clock.sleep(limit), dialler::Race::new(&*self.clock));
        let configs = self
            .clock
            .within(limit, for_each_address(&self.settings.hosts[host]))
            .await
            .ok_or_else(|| late(limit))??;
        // The log-in is part of an attempt, since only one of a name's addresses may be the primary.
        for config in configs {
            race.add(async move { config.connect(MakeRustlsConnect::new(self.tls.clone())).await });
        }
        let (client, socket) = race.run(deadline).await.map_err(|errors| {
            errors.into_iter().max_by_key(error_rank).map_or_else(|| late(limit), ClusterError::from)
        })?;
        let (_open, closed) = oneshot::channel::<()>();
        self.sockets.spawn_untraced("database connection", async move {
            tokio::select! {
                _ = socket => {}
                _ = closed => {}
            }
        });
        let rows = self.timed(SHORT, Box::pin(client.query_typed(SERVER, &[]))).await?;
        let server = rows.first().map_or(Ok(0), |row| row.try_get(0))?;
        self.server.store(server, Ordering::Relaxed);
        Ok(Session { client, host, server, head: None, _open })
    }

    async fn timed<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, ClusterError> {
        let outcome = self.clock.within(limit, work).await.ok_or_else(|| late(limit))?;
        if outcome.as_ref().is_err_and(|error| error.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION)) {
            self.server.store(0, Ordering::Relaxed);
        }
        Ok(outcome?)
    }
}

/// The settings for each address of a host. The library handles a socket's path, and lists in the URL's parameters.
async fn for_each_address(config: &Config) -> Result<Vec<Config>, ClusterError> {
    let ([Host::Tcp(name)], []) = (config.get_hosts(), config.get_hostaddrs()) else { return Ok(vec![config.clone()]) };
    let found = socket_addresses(&RealNetwork, name, 0).await;
    let found = found.map_err(|error| ClusterError::Database(format!("error connecting to server: {error}")))?;
    let addresses = dialler::interleave(found, SocketAddr::is_ipv6);
    Ok(addresses.iter().map(|address| config.clone().hostaddr(address.ip()).clone()).collect())
}

/// A refusal by the server ranks above all errors of the network.
fn error_rank(error: &tokio_postgres::Error) -> usize {
    error.source().and_then(|cause| cause.downcast_ref()).map_or(usize::MAX, dialler::error_rank)
}

fn late(limit: Duration) -> ClusterError {
    ClusterError::Database(format!("no answer within {} s", limit.as_secs()))
}

impl Connection {
    async fn take_session(&mut self) -> Result<Session, ClusterError> {
        let current = (self.database.host(), self.database.server.load(Ordering::Relaxed));
        match self.session.take().filter(|it| !it.client.is_closed() && (it.host, it.server) == current) {
            Some(session) => Ok(session),
            None => self.database.connect().await,
        }
    }

    pub(crate) async fn query(
        &mut self,
        limit: Duration,
        statement: &str,
        parameters: &[(&(dyn ToSql + Sync), Type)],
    ) -> Result<Vec<Row>, ClusterError> {
        let session = self.take_session().await?;
        let rows = self.database.timed(limit, Box::pin(session.client.query_typed(statement, parameters))).await?;
        self.session = Some(session);
        Ok(rows)
    }

    pub(crate) async fn query_one(
        &mut self,
        limit: Duration,
        statement: &str,
        parameters: &[(&(dyn ToSql + Sync), Type)],
    ) -> Result<Row, ClusterError> {
        let row = self.query(limit, statement, parameters).await?.pop();
        row.ok_or_else(|| ClusterError::Database("a row of the site's tables is missing".into()))
    }

    /// Reads the position of the log's last entry, for which each pull by tag waits.
    pub(crate) async fn head(&mut self) -> Result<Row, ClusterError> {
        if !self.is_pooled {
            match self.prepared_head().await {
                Err(_) if self.is_pooled => tracing::info!("the database's pooler keeps no prepared statements"),
                outcome => return outcome,
            }
        }
        self.query_one(SHORT, HEAD, &[]).await
    }

    async fn prepared_head(&mut self) -> Result<Row, ClusterError> {
        let mut session = self.take_session().await?;
        let query = async {
            let statement = match session.head.take() {
                Some(statement) => statement,
                None => session.client.prepare(HEAD).await?,
            };
            let row = session.client.query_one(&statement, &[]).await;
            session.head = Some(statement);
            row
        };
        let checked = async {
            let row: Result<Row, tokio_postgres::Error> = query.await;
            row.inspect_err(|error| self.is_pooled = error.code().is_some_and(|code| POOLED.contains(code)))
        };
        let row = self.database.timed(SHORT, Box::pin(checked)).await?;
        self.session = Some(session);
        Ok(row)
    }

    /// Creates the tables, in one transaction. Of several nodes that try at once, all but one fail.
    pub(crate) async fn create_tables(&mut self) -> Result<(), ClusterError> {
        let session = self.take_session().await?;
        self.database.timed(LONG, session.client.batch_execute(include_str!("schema.sql"))).await?;
        self.session = Some(session);
        Ok(())
    }
}

/// An error with its cause, and without the server's details, which may quote a row.
pub(crate) fn describe(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(refusal), _) => refusal.message().into(),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}

impl From<tokio_postgres::Error> for ClusterError {
    fn from(error: tokio_postgres::Error) -> Self {
        if error.code() == Some(&SqlState::UNDEFINED_TABLE) { Self::NoLog } else { Self::Database(describe(&error)) }
    }
}
