//! Replication log and leader election of a site with several nodes, on PostgreSQL.
//!
//! One node holds a lease and appends the changed rows of its transactions to the log. Every node applies the log to its
//! own metadata. `docs/internals/why/cluster.md` has the reasons.
//!
//! - A write is acknowledged only after the database has its entry, and the database takes entries only from the holder
//!   of the current term. Clocks decide when the lease moves, never whether a write is safe.
//! - Only a node that has applied the whole log gets the lease.
//! - Rows leave a node only sealed with the site's key.

mod barrier;
mod checkpoints;
mod comparison;
mod connection;
mod entries;
mod error;
mod files;
mod joining;
mod lease;
mod leaving;
mod replication;
mod settings;
mod status;
mod tls;
mod upkeep;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use protocol::identity::NodeSecret;
use protocol::io::Clock;
use storage::identity::IdentityFiles;
use storage::layout::METADATA;
use storage::meta::redb::LogPosition;
use storage::meta::{MetaError, MetaStore};
use storage::sealed::Sealer;
use tokio::sync::{Notify, watch};

use self::barrier::Barrier;
use self::connection::{Database, SHORT};
use self::replication::Replication;
use self::settings::DatabaseSettings;
use self::status::Observed;

pub use barrier::Freshness;
pub use error::ClusterError;
pub use joining::Prepared;
pub use leaving::leave;
pub use status::{CUT_OFF, ClusterStatus, NodeStatus, UnsafeSetting};

/// The time after its last renewal at which a leader's lease is free.
pub const LEASE: Duration = Duration::from_secs(6);

/// The interval of renewals, heartbeats and other periodic work.
const TICK: Duration = Duration::from_secs(1);

/// The delay before a failed statement is repeated.
const RETRY: Duration = Duration::from_millis(250);

/// A node's role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// It writes the log.
    Leader {
        /// Its term. Between two terms it has been a follower.
        term: u64,
    },
    /// It applies the log.
    Follower {
        /// The holder of the lease; the last known one while the database is away.
        leader: Option<Leader>,
    },
}

/// The node that holds the lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// Its name.
    pub name: String,
    /// Its address for the other nodes.
    pub address: String,
    /// Its term.
    pub term: u64,
}

/// The settings and dependencies of a [`Cluster`].
pub struct OpenCluster {
    /// The database's URL. Without a password in it, `PGPASSWORD` applies.
    pub database: String,
    /// This node's name, for people.
    pub name: String,
    /// This node's address for the other nodes. No other has the same.
    pub address: String,
    /// The site's key.
    pub secret: NodeSecret,
    /// The data directory.
    pub files: IdentityFiles,
    /// The clock.
    pub clock: Arc<dyn Clock>,
}

/// This node's part in its cluster. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Cluster {
    node: Arc<Node>,
    meta: Arc<OnceLock<MetaStore>>,
}

/// A node's stance on the lease. It only moves down this list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Ambition {
    Lead,
    FinishTerm,
    Follow,
}

/// The state that the tasks of one node share.
#[derive(Debug)]
struct Node {
    /// Random id of this process, under which it holds the lease.
    id: [u8; 16],
    name: String,
    address: String,
    secret: NodeSecret,
    sealer: Sealer,
    sealed_url: Vec<u8>,
    database: Arc<Database>,
    files: IdentityFiles,
    files_turn: Mutex<()>,
    files_changed: watch::Sender<u64>,
    role: watch::Sender<Role>,
    ambition: watch::Sender<Ambition>,
    barrier: Barrier,
    wake_follower: Notify,
    observed: Mutex<Observed>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
}

impl Cluster {
    /// Checks the settings, without connecting.
    pub fn new(options: OpenCluster) -> Result<Self, ClusterError> {
        let OpenCluster { database, name, address, secret, files, clock } = options;
        let invalid = |why: String| ClusterError::Refused(format!("cluster.database: {why}"));
        let settings = DatabaseSettings::parse(&database, std::env::var("PGPASSWORD").ok()).map_err(invalid)?;
        let tls = tls::client_config(&settings, &*files.fs).map_err(invalid)?;
        let sealer = Sealer::of(&secret);
        let node = Node {
            id: random_id(&files),
            name,
            address,
            sealed_url: sealer.seal(&*files.entropy, leaving::URL, database.as_bytes()).unwrap_or_default(),
            sealer,
            secret,
            database: Arc::new(Database {
                settings,
                tls,
                clock: Arc::clone(&clock),
                sockets: TaskScope::new(),
                turn: 0.into(),
                server: 0.into(),
            }),
            files,
            files_turn: Mutex::default(),
            files_changed: watch::Sender::new(0),
            role: watch::Sender::new(Role::Follower { leader: None }),
            ambition: watch::Sender::new(Ambition::Lead),
            barrier: Barrier::default(),
            wake_follower: Notify::new(),
            observed: Mutex::default(),
            clock,
            scope: TaskScope::new(),
        };
        node.observed.lock().instance = format!("{:?}", node.id);
        node.observed.lock().rewinds = node.files.fs.list(&node.files.data.join(replication::REWOUND)).is_ok().into();
        Ok(Self { node: Arc::new(node), meta: Arc::default() })
    }

    /// Prepares the locked data directory for opening. If it has no metadata, waits until it has copied the site's, or,
    /// with `may_found`, until this node is the one to create the site.
    pub async fn prepare(&self, may_found: bool) -> Result<Prepared, ClusterError> {
        let node = &self.node;
        if node.files.fs.file_len(&node.files.data.join(METADATA))? > Some(0) {
            return Ok(Prepared::Existing);
        }
        let mut connection = node.database.connection();
        loop {
            match node.prepare(&mut connection, may_found).await {
                Err(
                    error @ (ClusterError::Database(_)
                    | ClusterError::NoLog
                    | ClusterError::Meta(MetaError::Unavailable(_))),
                ) => {
                    node.report(Some(&error));
                }
                outcome => return outcome,
            }
            node.clock.sleep(TICK).await;
        }
    }

    /// Joins the log, or begins it, catches up and tries to lead. Then goes on in the background. If the database is
    /// away, the node starts as a follower with the rows that it has.
    pub async fn start(&self, meta: MetaStore) -> Result<(), ClusterError> {
        let node = &self.node;
        let (mut replication, mut connection) = (Replication::new(node, meta.clone()), node.database.connection());
        let first = replication.step().await;
        if let Err(refusal @ ClusterError::Refused(_)) = first {
            return Err(refusal);
        }
        let has_joined = first.is_ok();
        node.scope.spawn_untraced("replication", replication.run(first));
        if has_joined {
            // Both are repeated, and their failures reported, by the tasks below.
            let _ = node.sync_files(&meta).await;
            let _ = node.heartbeat(&mut connection, &meta).await;
        }
        node.spawn("read barrier", Arc::clone(node).serve_barrier());
        node.spawn("heartbeats", Arc::clone(node).send_heartbeats(connection, meta.clone()));
        node.spawn("metadata syncs", Arc::clone(node).sync_metadata(meta.clone()));
        node.spawn("shared files", Arc::clone(node).share_files(meta.clone()));
        node.spawn("comparisons", Arc::clone(node).serve_comparisons(meta.clone()));
        node.spawn("checkpoints", Arc::clone(node).truncate_log(meta.clone()));
        self.meta.get_or_init(|| meta);
        Ok(())
    }

    /// This node's role. The store is promoted or demoted before it changes.
    #[must_use]
    pub fn role(&self) -> watch::Receiver<Role> {
        self.node.role.subscribe()
    }

    /// Waits until this node has every write that was acknowledged before the call. The leader needs it too: it may have
    /// been deposed, and a follower may apply an entry before the leader commits it.
    pub async fn barrier(&self) -> Freshness {
        match self.meta.get().filter(|_| !self.node.scope.is_stopping()) {
            Some(meta) => self.node.pass_barrier(meta).await,
            None => Freshness::Unknown,
        }
    }

    /// [`MetaStore::resets`], once the cluster is started.
    #[must_use]
    pub fn resets(&self) -> watch::Receiver<u64> {
        self.meta.get().map_or_else(|| watch::channel(0).1, MetaStore::resets)
    }

    /// A counter that advances when this follower has rewritten a file in `identity/`.
    #[must_use]
    pub fn files(&self) -> watch::Receiver<u64> {
        self.node.files_changed.subscribe()
    }

    /// Stores the leader's identity files, or updates a follower's, without waiting for the periodic task that does so.
    pub async fn share_files(&self) {
        if let Some(meta) = self.meta.get() {
            let _ = self.node.sync_files(meta).await;
        }
    }

    /// The name of the running database, which none of its copies has. Until it has answered, that of this process.
    #[must_use]
    pub fn instance(&self) -> String {
        self.node.observed.lock().instance.clone()
    }

    /// The reason to give a client whose write finds no leader.
    #[must_use]
    pub fn cause(&self) -> String {
        self.node.cause()
    }

    /// The cluster as of the last heartbeat.
    #[must_use]
    pub fn status(&self) -> ClusterStatus {
        self.node.status(self.meta.get().and_then(position).map_or(0, |own| own.seq))
    }

    /// Sets the fault that this node's heartbeats report. It is not sealed, so it is a fixed text.
    pub fn set_fault(&self, fault: Option<&'static str>) {
        self.node.observed.lock().fault = fault;
    }

    /// Keeps this node from taking the lease again. A leader stays one.
    pub fn retire(&self) {
        self.node.ambition.send_modify(|ambition| *ambition = Ambition::FinishTerm.max(*ambition));
    }

    /// Gives the lease up for good, so that another node takes it at once. This node goes on following.
    pub async fn resign(&self) {
        let (clock, mut role) = (&*self.node.clock, self.role());
        clock.within(TICK, self.share_files()).await;
        self.node.ambition.send_replace(Ambition::Follow);
        clock.within(LEASE, async { role.wait_for(|role| matches!(role, Role::Follower { .. })).await.is_ok() }).await;
    }

    /// Resigns, syncs the metadata and leaves the list of nodes. The last node to stop may later start alone.
    pub async fn stop(&self) {
        let node = &self.node;
        self.resign().await;
        node.clock.within(SHORT, self.barrier()).await;
        node.scope.stop(SHORT).await;
        node.barrier.give_up();
        let Some(meta) = self.meta.get() else { return };
        self.share_files().await;
        let is_last = matches!(node.clock.within(SHORT, Box::pin(node.sign_off(meta))).await, Some(Ok(true)));
        let synced = node.blocking("sync", meta, move |node, meta| {
            meta.sync_replica()?;
            if is_last {
                node.mark_as_last(meta)?;
                tracing::info!("this was the site's last running node: it can start without cluster.database");
            }
            Ok(())
        });
        if let Err(error) = synced.await {
            tracing::warn!(%error, "the metadata was not synced: the next start applies the log again");
        }
    }
}

impl Node {
    /// Runs a task until the node stops.
    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let (scope, task) = (self.scope.clone(), Box::pin(task));
        self.scope.spawn_untraced(name, async move {
            tokio::select! {
                () = scope.stopping() => {}
                () = task => {}
            }
        });
    }

    /// Runs work with the store on the blocking pool.
    async fn blocking(
        self: &Arc<Self>,
        name: &'static str,
        meta: &MetaStore,
        work: impl FnOnce(&Self, &MetaStore) -> Result<(), ClusterError> + Send + 'static,
    ) -> Result<(), ClusterError> {
        let (node, meta) = (Arc::clone(self), meta.clone());
        let done = self.scope.run_blocking(name, move || work(&node, &meta)).await;
        done.map_err(|lost| MetaError::Engine(lost.to_string()))?
    }

    fn seal(&self, binding: &str, bytes: &[u8]) -> Result<Vec<u8>, MetaError> {
        let sealed = self.sealer.seal(&*self.files.entropy, binding, bytes);
        sealed.ok_or_else(|| MetaError::Engine("the rows are too large to seal".into()))
    }

    fn set_role(&self, new: Role) {
        self.role.send_if_modified(|role| std::mem::replace(role, new.clone()) != new);
    }
}

fn position(meta: &MetaStore) -> Option<LogPosition> {
    meta.replica_state().borrow().position
}

fn random_id(files: &IdentityFiles) -> [u8; 16] {
    let mut id = [0; 16];
    files.entropy.fill(&mut id);
    id
}
