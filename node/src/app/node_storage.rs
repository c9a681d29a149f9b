//! The parts of a node that last as long as its process, whatever its role.

use std::sync::atomic::{AtomicBool, Ordering};

use base::workers::Supervisor;
use cluster::Cluster;
use storage::store::recovery::Recovery;

use super::saved_time::TimeFile;
use super::*;

/// The timeout for the last snapshot's way into the bucket.
const LAST_SNAPSHOT: Duration = Duration::from_secs(20);

const STATE_PERIOD: Duration = Duration::from_secs(5);
/// The interval for comparing the identity files with their spare while nothing is committed, since people edit them too.
const SPARE_PERIOD: Duration = Duration::from_secs(60);
/// The shortest time between two early snapshots.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(60);

/// Writes the files that the next start reads before the metadata. Blocks on the disk.
fn save_state(time: &TimeFile, files: &IdentityFiles, store: &Store, is_last: bool) {
    time.save(is_last);
    let trust = store.meta().trust();
    // Without the spare, damage needs an operator.
    drop(files.keep_spare(trust.nodes().any(|node| node != store.meta().author() && trust.lasting(&node).is_some())));
}

/// Advances the trusted time until the state files may be out of date.
async fn wait_for_state(time: &TimeFile, mut commits: tokio::sync::watch::Receiver<u64>) {
    let clock: &dyn Clock = &*time.clock;
    let end = clock.monotonic() + SPARE_PERIOD;
    while clock.within(STATE_PERIOD, commits.changed()).await.is_none() {
        if time.advance() || clock.monotonic() >= end {
            return;
        }
    }
}

/// The open storage of a running node.
pub(super) struct NodeStorage {
    pub(super) config: Arc<Config>,
    /// The environment, with `time` as its clock.
    pub(super) env: Environment,
    pub(super) time: Arc<CorrectedClock>,
    time_file: Arc<TimeFile>,
    pub(super) store: Arc<Store>,
    pub(super) disk: DiskSpace,
    pub(super) snapshots: Snapshots,
    pub(super) audit: Arc<Audit>,
    pub(super) secret: NodeSecret,
    pub(super) cluster: Option<Cluster>,
    /// Whether this start has replaced a lost log, and no leader has noted that yet.
    has_replaced_log: AtomicBool,
    /// The counters of the HTTP server.
    pub(super) metrics: Metrics,
    pub(super) supervisor: Supervisor,
    /// Connections, and the work of the store.
    pub(super) scope: TaskScope,
    /// The writer of the metadata, and all else that stops last.
    pub(super) engines: TaskScope,
    _lock: Arc<dyn File>,
}

impl NodeStorage {
    /// Begins a recovery in a mesh if the database was lost. Only the database synced the last writes, so other sites may
    /// return records whose objects have no row here. For the leader.
    pub(super) async fn recover_replaced_log(&self) -> Result<(), ServeError> {
        if self.has_replaced_log.load(Ordering::Relaxed) && self.store.meta().trust().nodes().count() > 1 {
            self.store.set_recovery(Recovery { at: self.env.clock.now(), is_pending: true, is_restore: true }).await?;
        }
        self.has_replaced_log.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Opens the data directory. With a `cluster`, the metadata then follows the site's log.
    pub(super) async fn open(
        config: &Config,
        env: &Environment,
        cluster: Option<Cluster>,
    ) -> Result<Arc<Self>, ServeError> {
        let (scope, data) = (TaskScope::new(), &config.storage.data);
        let time_file = TimeFile::open(config, env);
        let time = Arc::clone(&time_file.clock);
        let env = Environment { clock: Arc::<CorrectedClock>::clone(&time), ..env.clone() };
        data_directory::make(&*env.fs, data)?;
        if cluster.is_none() {
            cluster::leave(config.storage.key.as_deref(), identity_files(config, &env), Arc::clone(&env.clock)).await?;
        }
        let OpenedStorage { store, disk, snapshots, audit, engines, secret, _lock, .. } =
            OpenedStorage::open(config, &env, &scope)?;
        data_directory::warn_if_open(data);
        store.check_bucket().await?;
        store.refuse_foreign_bucket().await?;
        let log = || store.meta().replica_state().borrow().position.map(|it| it.log);
        let earlier_log = log();
        if let Some(cluster) = &cluster {
            if pre_join::is_there(&*env.fs, data).map_err(ServeError::Process)? {
                return Err(MeshStart::Migrating.into());
            }
            cluster.start(store.meta().clone()).await?;
        }
        if cluster.is_some() {
            base::workers::report("the journal can't be removed", store.meta().remove_journal());
        } else if store.meta().resume_journal(store.due()).await? {
            store.early_snapshot.notify_one();
        }
        let has_replaced_log = AtomicBool::new(earlier_log.is_some() && earlier_log != log());
        store.set_instance(&cluster.as_ref().map_or_else(|| data_directory::instance(data), Cluster::instance));
        let audit = Audit::new(AuditParts {
            log: audit,
            fs: Arc::clone(&env.fs),
            dir: data.join("audit"),
            sync: config.storage.sync == config::Sync::On,
            store: Arc::clone(&store),
            clock: Arc::clone(&env.clock),
            scope: scope.clone(),
        });
        let (mut local, supervisor) = (Registrations::new(scope.clone(), Arc::default()), Supervisor::default());
        local.worker("working copy of the bucket", &store, async |store| store.keep_working_copy().await);
        let parts = (scope.clone(), Arc::clone(&time_file), identity_files(config, &env), Arc::clone(&store));
        save_state(&parts.1, &parts.2, &store, false);
        local.periodic("trusted time and spare files", STATE_PERIOD, &parts, async |(scope, time, files, store)| {
            let commits = store.meta().commits();
            let saved = Arc::clone(&time);
            let _ = scope.run_blocking("state files", move || save_state(&saved, &files, &store, false)).await;
            scope.wait_for(wait_for_state(&time, commits)).await;
        });
        if cluster.is_none() && !config.storage.snapshot_every.0.is_zero() {
            let parts = (Arc::clone(&store), snapshots.clone(), Arc::clone(&env.clock));
            local.worker("early snapshots", &parts, async |(store, snapshots, clock)| {
                loop {
                    store.early_snapshot.notified().await;
                    clock.sleep(Duration::from_secs(1)).await;
                    // The scheduled one reports a failure.
                    drop(snapshots.take_if_needed(clock.now()).await);
                    clock.sleep(SNAPSHOT_PAUSE).await;
                }
            });
        }
        if let Some(cluster) = &cluster {
            local.periodic(
                "database's instance",
                Duration::from_secs(1),
                &(cluster.clone(), Arc::clone(&store)),
                async |(cluster, store)| store.set_instance(&cluster.instance()),
            );
        }
        local.start(&supervisor, &env.clock);
        let (config, metrics) = (Arc::new(config.clone()), Metrics::new());
        Ok(Arc::new(Self {
            config,
            env,
            time,
            time_file,
            store,
            disk,
            snapshots,
            audit,
            secret,
            cluster,
            has_replaced_log,
            metrics,
            supervisor,
            scope,
            engines,
            _lock,
        }))
    }

    /// Puts a current snapshot into the bucket, if there is one.
    pub(super) async fn publish_snapshot(&self) {
        if self.store.bucket().is_none() {
            return;
        }
        match tokio::time::timeout(LAST_SNAPSHOT, self.snapshots.publish(self.env.clock.now())).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the bucket keeps an older snapshot of the metadata"),
            Err(error) => tracing::warn!(%error, "the bucket keeps an older snapshot of the metadata"),
        }
    }

    /// Stops the writer. `left` counts the tasks above it that did not end.
    pub(super) async fn close(&self, left: usize) -> Result<(), ServeError> {
        save_state(&self.time_file, &identity_files(&self.config, &self.env), &self.store, true);
        let left = left + self.engines.stop(WORKERS_END).await;
        tracing::info!(left, "stopped");
        if left == 0 { Ok(()) } else { Err(ServeError::Aborted) }
    }
}
