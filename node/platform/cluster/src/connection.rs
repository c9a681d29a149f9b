//! A connection to PostgreSQL that opens on demand, and closes when a statement fails, times out or is cancelled.
//!
//! Each statement is a transaction of its own and has no name. So a paused node holds no lock on the lease, and a
//! pooler may hand each statement to another session.

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use base::workers::TaskScope;
use protocol::io::Clock;
use tokio::sync::oneshot;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::ClusterError;
use crate::settings::DatabaseSettings;

/// Timeout of a small statement. A leader can try twice within its lease.
pub(crate) const SHORT: Duration = Duration::from_secs(3);
/// Timeout of a statement that moves megabytes.
pub(crate) const LONG: Duration = Duration::from_secs(30);

/// The source of connections.
#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) settings: DatabaseSettings,
    pub(crate) tls: rustls::ClientConfig,
    pub(crate) clock: Arc<dyn Clock>,
    /// The tasks that drive the sockets.
    pub(crate) sockets: TaskScope,
}

#[derive(Debug)]
pub(crate) struct Connection {
    database: Arc<Database>,
    session: Option<Session>,
}

#[derive(Debug)]
struct Session {
    client: Client,
    /// Closes the socket when dropped, without waiting for outstanding answers.
    _open: oneshot::Sender<()>,
}

impl Database {
    pub(crate) fn connection(self: &Arc<Self>) -> Connection {
        Connection { database: Arc::clone(self), session: None }
    }

    async fn connect(&self) -> Result<Session, ClusterError> {
        let connecting = Box::pin(self.settings.config.connect(MakeRustlsConnect::new(self.tls.clone())));
        let (client, socket) = self.timed(self.settings.connect_timeout(), connecting).await?;
        let (_open, closed) = oneshot::channel::<()>();
        self.sockets.spawn_untraced("database connection", async move {
            tokio::select! {
                _ = socket => {}
                _ = closed => {}
            }
        });
        Ok(Session { client, _open })
    }

    async fn timed<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, ClusterError> {
        let late = || ClusterError::Database(format!("no answer within {} s", limit.as_secs()));
        Ok(within(&*self.clock, limit, work).await.ok_or_else(late)??)
    }
}

impl Connection {
    async fn take_session(&mut self) -> Result<Session, ClusterError> {
        match self.session.take().filter(|session| !session.client.is_closed()) {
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

    /// Creates the tables, in one transaction. Of several nodes that try at once, all but one fail.
    pub(crate) async fn create_tables(&mut self) -> Result<(), ClusterError> {
        let session = self.take_session().await?;
        self.database.timed(LONG, session.client.batch_execute(include_str!("schema.sql"))).await?;
        self.session = Some(session);
        Ok(())
    }
}

/// Runs `work` for at most `limit`.
pub(crate) async fn within<T>(clock: &dyn Clock, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = clock.sleep(limit) => None,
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
