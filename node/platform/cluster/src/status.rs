//! The cluster as one node sees it: the list of nodes, their lag, and unsafe settings of the database.

use std::time::Duration;

use storage::meta::MetaStore;
use storage::meta::redb::LogPosition;
use tokio_postgres::types::Type;

use crate::connection::{Connection, SHORT};
use crate::lease::{LogRow, number};
use crate::{ClusterError, LEASE, Node, Role, position};

/// The fault of a follower without a link to its leader.
pub const CUT_OFF: &str = "it can't reach the leader at its cluster.advertise";

/// A node's view of its cluster.
#[derive(Clone, Debug)]
pub struct ClusterStatus {
    /// This node's name.
    pub name: String,
    /// Its role.
    pub role: Role,
    /// The fault that it reports to the others.
    pub fault: Option<&'static str>,
    /// The database's hosts and name, without credentials.
    pub database: String,
    /// The reason that this node can't follow or write the log. The other fields are then the last known values.
    pub problem: Option<String>,
    /// The last entry that this node has applied.
    pub applied: u64,
    /// The last entry of the log.
    pub head: u64,
    /// Bytes appended since the last checkpoint.
    pub log_bytes: u64,
    /// The nodes, by address.
    pub nodes: Vec<NodeStatus>,
    /// Settings that weaken a promise.
    pub unsafe_settings: Vec<UnsafeSetting>,
    /// The number of times that the database had lost entries which this node had applied. Those before its start count
    /// as one, until the folder `snapshots.rewound` is removed.
    pub rewinds: u64,
}

/// A node, as of its last heartbeat.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// Its name.
    pub name: String,
    /// Its address for the other nodes.
    pub address: String,
    /// Its version of Portolan.
    pub version: String,
    /// Whether it holds the lease.
    pub is_leader: bool,
    /// Entries of the log that it had not applied.
    pub lag: u64,
    /// Time since its heartbeat. Beyond [`LEASE`] it counts as down.
    pub silent: Duration,
    /// The fault of its storage, its clock or its link to the leader.
    pub fault: Option<String>,
}

/// A setting of the database, or of the connection to it, that weakens a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnsafeSetting {
    /// Its name in PostgreSQL.
    pub name: &'static str,
    /// The risk.
    pub problem: &'static str,
    /// The change that removes the risk.
    pub remedy: &'static str,
}

/// The server's settings that are unsafe when off or empty.
const SERVER_SETTINGS: [UnsafeSetting; 3] = [
    UnsafeSetting {
        name: "fsync",
        problem: "a power cut at the database loses acknowledged pushes",
        remedy: "set fsync = on in PostgreSQL",
    },
    UnsafeSetting {
        name: "full_page_writes",
        problem: "a power cut can damage the database, unless its storage never tears a page",
        remedy: "set full_page_writes = on in PostgreSQL",
    },
    UnsafeSetting {
        name: "synchronous_standby_names",
        problem: "the database has no synchronous standby, so a failover to a standby can lose acknowledged pushes",
        remedy: "name a standby in synchronous_standby_names, unless the database's storage is replicated",
    },
];

const UNVERIFIED: UnsafeSetting = UnsafeSetting {
    name: "sslmode",
    problem: "the database's certificate is not verified, so a machine on the way can pose as the database",
    remedy: "add sslmode=verify-full to cluster.database, with sslrootcert=FILE for a private CA",
};

const HEARTBEAT: &str = "insert into portolan_nodes (address, name, version, applied, lag, fault) \
    select $1, $2, $3, $4, seq - $4, coalesce($5, case when abs(extract(epoch from now()) - $6) > 60 \
    then 'its clock and that of the database differ by over a minute' end) from portolan_site \
    on conflict (address) do update set name = $2, version = $3, applied = $4, lag = excluded.lag, \
    fault = excluded.fault, seen = now()";

/// Removes the nodes that have been silent for an hour, or have come back under another address.
const FORGET: &str = "delete from portolan_nodes gone where seen < now() - interval '1 hour' \
    or seen < now() - make_interval(secs => $1) \
    and exists (select from portolan_nodes later where later.name = gone.name and later.joined > gone.seen)";

const NODES: &str = "select n.name, n.address, version, fault, lag, s.seq - applied as lag_now, \
    (n.address = s.address and until > now()) is true as is_leader, \
    (extract(epoch from now() - seen) * 1000)::bigint as silent \
    from portolan_nodes n, portolan_site s order by n.address limit 256";

/// The facts that were last read from the database.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(crate) problem: Option<ClusterError>,
    /// The position after which an append is not known to work. Reads and renewals succeed in a full database, so they
    /// don't end the problem.
    pub(crate) stuck_at: Option<LogPosition>,
    pub(crate) rewinds: u64,
    pub(crate) instance: String,
    /// This node's fault, for its next heartbeat.
    pub(crate) fault: Option<&'static str>,
    pub(crate) log: Option<LogRow>,
    nodes: Vec<NodeStatus>,
    unsafe_settings: Vec<UnsafeSetting>,
}

async fn read_nodes(connection: &mut Connection) -> Result<Vec<NodeStatus>, ClusterError> {
    let mut nodes = Vec::new();
    for row in connection.query(SHORT, NODES, &[]).await? {
        let silent = Duration::from_millis(number(&row, "silent")?);
        nodes.push(NodeStatus {
            name: row.try_get("name")?,
            address: row.try_get("address")?,
            version: row.try_get("version")?,
            is_leader: row.try_get("is_leader")?,
            lag: number(&row, if silent > LEASE { "lag_now" } else { "lag" })?,
            silent,
            fault: row.try_get("fault")?,
        });
    }
    Ok(nodes)
}

impl Node {
    /// Records the outcome of the last use of the log, and logs a change.
    pub(crate) fn report(&self, error: Option<&ClusterError>) {
        if error.is_none() && self.observed.lock().stuck_at.is_some() {
            return;
        }
        let problem = error.map(ToString::to_string);
        let before = std::mem::replace(&mut self.observed.lock().problem, error.cloned());
        if before.map(|error| error.to_string()) == problem {
            return;
        }
        match problem {
            Some(cause) => tracing::warn!(%cause, "this node can't use the cluster's log"),
            None => tracing::info!("this node can use the cluster's log again"),
        }
    }

    pub(crate) fn cause(&self) -> String {
        self.observed.lock().problem.as_ref().unwrap_or(&ClusterError::Deposed).for_clients()
    }

    /// Announces this node, and reads the state of the others and of the database.
    pub(crate) async fn heartbeat(&self, connection: &mut Connection, meta: &MetaStore) -> Result<(), ClusterError> {
        let before = position(meta).unwrap_or_default();
        let log = self.read_site(connection).await?.log.ok_or(ClusterError::NoLog)?;
        if log.head.seq < before.seq {
            // The database has lost entries. This ends the term of an idle leader, which would not notice.
            drop(meta.confirm_leader().await);
        }
        let applied = self.check_log(&log, position(meta))?.seq.cast_signed();
        let is_ahead = matches!(self.observed.lock().problem, Some(ClusterError::Behind { .. }));
        let fault = is_ahead
            .then_some("it has writes that the database lacks: run `portolan recover` there")
            .or(self.observed.lock().fault);
        connection
            .query(
                SHORT,
                HEARTBEAT,
                &[
                    (&self.address, Type::TEXT),
                    (&self.name, Type::TEXT),
                    (&env!("CARGO_PKG_VERSION"), Type::TEXT),
                    (&applied, Type::INT8),
                    (&fault, Type::TEXT),
                    (&self.clock.now().as_secs().cast_signed(), Type::INT8),
                ],
            )
            .await?;
        let nodes = read_nodes(connection).await?;
        // In an old dump all nodes look long gone, and a refill must wait for them.
        if !is_ahead && applied <= log.head.seq.cast_signed() && nodes.iter().any(|node| node.silent > LEASE) {
            connection.query(SHORT, FORGET, &[(&LEASE.as_secs_f64(), Type::FLOAT8)]).await?;
        }
        let names = SERVER_SETTINGS.map(|setting| setting.name).to_vec();
        let statement = "select array(select name from unnest($1) name where current_setting(name) in ('off', ''))";
        let row = connection.query_one(SHORT, statement, &[(&names, Type::TEXT_ARRAY)]).await?;
        let off: Vec<&str> = row.try_get(0)?;
        let mut observed = self.observed.lock();
        observed.unsafe_settings = SERVER_SETTINGS.into_iter().filter(|setting| off.contains(&setting.name)).collect();
        observed.nodes = nodes;
        observed.log = Some(log);
        Ok(())
    }

    /// Takes this node off the list. Returns whether it was the last one running, and has the whole log.
    pub(crate) async fn sign_off(&self, meta: &MetaStore) -> Result<bool, ClusterError> {
        let connection = &mut self.database.connection();
        connection
            .query(SHORT, "delete from portolan_nodes where address = $1", &[(&self.address, Type::TEXT)])
            .await?;
        let is_last = read_nodes(connection).await?.iter().all(|node| node.silent > LEASE);
        let site = self.read_site(connection).await?;
        Ok(is_last && site.leader.is_none() && site.log.is_some_and(|log| Some(log.head) == position(meta)))
    }

    pub(crate) fn status(&self, applied: u64) -> ClusterStatus {
        let role = self.role.borrow().clone();
        let (observed, settings) = (self.observed.lock(), &self.database.settings);
        let unverified = settings.is_unverified().then_some(UNVERIFIED);
        let unknown = || observed.log.is_none().then(|| "the database has not answered yet".to_owned());
        ClusterStatus {
            name: self.name.clone(),
            role,
            fault: observed.fault,
            database: settings.shown(),
            problem: observed.problem.as_ref().map(ToString::to_string).or_else(unknown),
            applied,
            head: observed.log.as_ref().map_or(0, |log| log.head.seq).max(applied),
            log_bytes: observed.log.as_ref().map_or(0, |log| log.log_bytes),
            nodes: observed.nodes.clone(),
            unsafe_settings: observed.unsafe_settings.iter().copied().chain(unverified).collect(),
            rewinds: observed.rewinds,
        }
    }
}
