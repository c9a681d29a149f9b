//! A node's main loop: it follows the log, takes the lease when that is free, and leads until it loses the lease.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use storage::meta::redb::LogPosition;
use storage::meta::{MetaError, MetaStore};
use storage::recovery_requests::RecoveryRequest;
use tokio_postgres::types::Type;

use crate::connection::{Connection, SHORT};
use crate::entries::{Appender, NextEntries};
use crate::lease::LogRow;
use crate::{Ambition, ClusterError, LEASE, Node, RETRY, Role, TICK, position};

/// Poll interval of a follower. A read that needs newer entries wakes it earlier.
const POLL: Duration = Duration::from_millis(100);

/// The folder for snapshots of rows that the database has lost. The loss is reported for as long as it exists.
pub(crate) const REWOUND: &str = "snapshots.rewound";

/// The time for which a node lets the others report to a database that it has not seen before.
const ROLL_CALL: Duration = Duration::from_secs(3);
/// The steps between two visits to the other hosts, while this one is behind.
const HOST_ROUND: usize = 30;
/// Whether another node has reported an entry after `$2`, and whether one has not reported to this server of late.
const OTHERS: &str = "select bool_or(applied > $2 and is_here) is true, bool_or(not is_here) is true from ( \
    select applied, seen > greatest(now() - interval '6 seconds', pg_postmaster_start_time()) as is_here \
    from portolan_nodes where address <> $1) nodes";

/// The number of snapshots in that folder.
const REWOUND_KEPT: usize = 2;

/// The state of the loop.
pub(crate) struct Replication {
    node: Arc<Node>,
    meta: MetaStore,
    connection: Connection,
    has_joined: bool,
    /// The position that was last found missing from the log.
    rewound: Option<LogPosition>,
    /// A checkpoint that was found to lack this node's last entry.
    refused: Option<LogPosition>,
    /// The monotonic time at which this node first saw the running database.
    met: Duration,
    /// The consecutive steps at which a database was behind, and those of them at the same one.
    behind: (usize, usize),
}

impl Replication {
    pub(crate) fn new(node: &Arc<Node>, meta: MetaStore) -> Self {
        Self {
            node: Arc::clone(node),
            meta,
            connection: node.database.connection(),
            has_joined: false,
            rewound: None,
            refused: None,
            met: Duration::ZERO,
            behind: (0, 0),
        }
    }

    /// Runs until the node stops. `term` is the outcome of the first step.
    pub(crate) async fn run(mut self, mut term: Result<Option<u64>, ClusterError>) {
        let node = Arc::clone(&self.node);
        loop {
            match term {
                Ok(Some(term)) => self.lead(term).await,
                Ok(None) => drop(node.clock.within(POLL, node.wake_follower.notified()).await),
                Err(ClusterError::Database(_)) => node.clock.sleep(RETRY).await,
                Err(_) => node.clock.sleep(TICK).await,
            }
            if node.scope.is_stopping() {
                return;
            }
            term = self.step().await;
        }
    }

    /// Catches up, and tries to lead. Returns the term if this node is the leader now.
    pub(crate) async fn step(&mut self) -> Result<Option<u64>, ClusterError> {
        let outcome = self.follow().await;
        self.node.report(outcome.as_ref().err());
        outcome
    }

    async fn follow(&mut self) -> Result<Option<u64>, ClusterError> {
        let node = Arc::clone(&self.node);
        if !self.has_joined {
            node.join(&mut self.connection, &self.meta).await?;
            self.has_joined = true;
        }
        let site = node.read_site(&mut self.connection).await?;
        let log = site.log.ok_or(ClusterError::NoLog)?;
        if std::mem::replace(&mut node.observed.lock().instance, site.instance.clone()) != site.instance {
            (self.met, self.behind.1) = (node.clock.monotonic(), 0);
        }
        let is_free = site.leader.is_none();
        node.barrier.database_answered();
        node.observed.lock().stuck_at.take_if(|position| *position != log.head);
        // A lease under this node's address is that of its previous process.
        node.set_role(Role::Follower { leader: site.leader.filter(|leader| leader.address != node.address) });
        self.meta.check_disk()?;
        let outcome = self.catch_up(&log).await;
        let is_behind = matches!(outcome, Err(ClusterError::Behind { .. }));
        node.barrier.is_outdated.store(is_behind && is_free, Ordering::Relaxed);
        self.behind = if is_behind { (self.behind.0 + 1, self.behind.1 + 1) } else { (0, 0) };
        let may_lead = is_free && *node.ambition.borrow() == Ambition::Lead;
        if is_behind && may_lead && self.may_refill(&log).await? {
            self.refill(&log).await?;
        } else {
            // Another host may have the whole log.
            let tries_next = is_behind && (self.behind.0 - 1) % HOST_ROUND < node.database.settings.hosts.len();
            node.database.turn.fetch_add(tries_next.into(), Ordering::Relaxed);
            outcome?;
            if !may_lead {
                return Ok(None);
            }
            // A leader with fewer entries than another node would fork the log.
            let (is_outrun, is_one_absent) = self.roll_call().await?;
            if is_outrun || is_one_absent && node.clock.monotonic() < self.met + ROLL_CALL {
                return Ok(None);
            }
        }
        let Some(term) = node.acquire(&mut self.connection, position(&self.meta), LEASE).await? else {
            return Ok(None);
        };
        let (meta, appender) = (&self.meta, Box::new(Appender::new(&node, term)));
        let promotion = async {
            node.sync_files(meta).await?;
            node.blocking("promote", meta, move |_, meta| Ok(meta.promote(term, appender)?)).await
        };
        if let Err(error) = node.with_lease(&mut self.connection, term, promotion).await {
            node.release(&mut self.connection, term).await;
            // A failed append has reported its details, and the store returns only the cause for clients.
            let reported = node.observed.lock().problem.clone();
            return Err(reported.filter(|reported| reported.for_clients() == error.to_string()).unwrap_or(error));
        }
        node.set_role(Role::Leader { term });
        Ok(Some(term))
    }

    /// Runs [`OTHERS`].
    async fn roll_call(&mut self) -> Result<(bool, bool), ClusterError> {
        let own = position(&self.meta).unwrap_or_default().seq.cast_signed();
        let row =
            self.connection.query_one(SHORT, OTHERS, &[(&self.node.address, Type::TEXT), (&own, Type::INT8)]).await?;
        Ok((row.try_get(0)?, row.try_get(1)?))
    }

    /// Whether this node's rows replace a log that is behind. By itself it does so only if that loses nothing: its rows
    /// continue the log, no other host accepts writes, and all nodes have reported no more than it has.
    async fn may_refill(&mut self, log: &LogRow) -> Result<bool, ClusterError> {
        let is_only_host = self.behind.0 == self.behind.1
            && self.behind.0 > self.node.database.settings.hosts.len() + ROLL_CALL.as_secs() as usize;
        Ok(self.meta.requests().is_open(RecoveryRequest::KeepNode)
            || is_only_host && self.meta.includes(log.head)? && self.roll_call().await? == (false, false))
    }

    async fn refill(&mut self, log: &LogRow) -> Result<(), ClusterError> {
        let node = &self.node;
        let term = node.acquire(&mut self.connection, Some(log.head), LEASE).await?.ok_or(ClusterError::Deposed)?;
        node.with_lease(&mut self.connection, term, node.write_checkpoint(&self.meta, term, true)).await?;
        tracing::warn!(head = log.head.seq, "the database lacked acknowledged writes, and was refilled from this node");
        node.barrier.is_outdated.store(false, Ordering::Relaxed);
        self.meta.requests().close(RecoveryRequest::KeepNode);
        self.behind = (0, 0);
        Ok(())
    }

    /// Applies the log up to its head, or further.
    async fn catch_up(&mut self, log: &LogRow) -> Result<(), ClusterError> {
        let mut own = self.node.check_log(log, position(&self.meta))?;
        if own.seq >= log.head.seq && own != log.head {
            own = self.rewind(own, log).await?;
        }
        while own.seq < log.head.seq && !self.node.scope.is_stopping() {
            own = match self.node.entries_after(&mut self.connection, own).await? {
                NextEntries::Found(entries, last) => {
                    let apply = move |_: &Node, meta: &MetaStore| Ok(meta.apply(own, &entries, last)?);
                    self.node.blocking("apply the log", &self.meta, apply).await?;
                    last
                }
                NextEntries::Truncated if self.refused == Some(log.checkpoint) => self.rewind(own, log).await?,
                NextEntries::Truncated if own.seq < log.checkpoint.seq => {
                    self.node.install_checkpoint(&self.meta, log.checkpoint, Some(own)).await?;
                    self.refused = (position(&self.meta) == Some(own)).then_some(log.checkpoint);
                    position(&self.meta).unwrap_or(own)
                }
                NextEntries::Diverged if own != log.checkpoint => self.rewind(own, log).await?,
                NextEntries::Truncated | NextEntries::Diverged => {
                    return Err(ClusterError::Damaged(format!("entry {}", own.seq + 1)));
                }
            };
        }
        Ok(())
    }

    /// Goes back to the checkpoint, because the database has lost entries that this node has applied.
    async fn rewind(&mut self, own: LogPosition, log: &LogRow) -> Result<LogPosition, ClusterError> {
        if !self.meta.requests().is_open(RecoveryRequest::KeepDatabase) {
            return Err(ClusterError::Behind { own: own.seq, head: log.head.seq });
        }
        if self.rewound != Some(own) {
            let saved = self.node.blocking("save the lost rows", &self.meta, |node, meta| {
                let dir = node.files.data.join(REWOUND);
                node.files.fs.create_dir_all(&dir)?;
                Ok(meta.snapshot(&dir, node.clock.now(), REWOUND_KEPT)?)
            });
            let unsaved =
                |error| ClusterError::Disk(format!("writes that the database has lost can't be saved: {error}"));
            saved.await.map_err(unsaved)?;
            tracing::error!(
                applied = own.seq,
                saved = REWOUND,
                "the database has lost acknowledged writes: going back to its state"
            );
            self.rewound = Some(own);
            self.node.observed.lock().rewinds += 1;
        }
        self.node.install_checkpoint(&self.meta, log.checkpoint, None).await?;
        self.refused = None;
        self.meta.requests().close(RecoveryRequest::KeepDatabase);
        Ok(log.checkpoint)
    }

    /// Keeps the lease until the term ends, and steps down.
    async fn lead(&mut self, term: u64) {
        let (node, meta) = (&self.node, &self.meta);
        let (mut state, mut ambition) = (meta.replica_state(), node.ambition.subscribe());
        let disk_fails = async {
            loop {
                // With a full disk it goes on, since a node frees space by deletes.
                if let Err(error @ MetaError::ReadOnly(_)) = meta.check_disk() {
                    return error;
                }
                node.clock.sleep(TICK).await;
            }
        };
        let cause = tokio::select! {
            error = node.keep_lease(&mut self.connection, term) => error.for_clients(),
            error = disk_fails => ClusterError::Meta(error).for_clients(),
            _ = state.wait_for(|state| state.term.is_none()) => node.cause(),
            _ = ambition.wait_for(|ambition| *ambition == Ambition::Follow) => ClusterError::Stopping.to_string(),
        };
        tracing::info!(term, %cause, "giving up the lease");
        let demoted = node.blocking("demote", meta, move |_, meta| {
            meta.demote(cause);
            Ok(())
        });
        let _ = demoted.await;
        node.set_role(Role::Follower { leader: None });
        node.release(&mut self.connection, term).await;
    }
}
