//! The life of a node in a site with several: it follows, leads, and follows again, with its listeners open.
//!
//! Each change builds a new set of services, as a start does, and then stops the old set. So no service has code for a
//! promotion, and no state of one term reaches the next.

use base::config::DatabaseUrl;
use cluster::Cluster;
use server::nodes::{LeaderClient, NodeRouter};
use tokio::sync::watch;

use super::cluster_start::PreparedNode;
use super::entry::Entry;
use super::*;

/// The pause before services are built again, after the site could not take a write that they need.
const RETRY: Duration = Duration::from_millis(200);

/// The longest time for which the tasks of a stopping leader delay its successor.
const HAND_OVER: Duration = Duration::from_secs(2);

/// The time for which a former leader goes on declining changes. A follower repeats those, and none whose connection closed.
const LINGER: Duration = Duration::from_secs(1);

/// The state of the cluster that a set of services is built for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Basis {
    Leader {
        term: u64,
    },
    /// With the number of times that the metadata, and the identity files, were replaced.
    Follower {
        resets: u64,
        files: u64,
    },
}

impl Basis {
    fn of(cluster: &Cluster) -> Self {
        let role = cluster.role().borrow().clone();
        match role {
            cluster::Role::Leader { term } => Self::Leader { term },
            cluster::Role::Follower { .. } => Self::follower(cluster),
        }
    }

    fn follower(cluster: &Cluster) -> Self {
        Self::Follower { resets: *cluster.resets().borrow(), files: *cluster.files().borrow() }
    }

    /// Returns when the cluster has left this state.
    async fn ended(self, cluster: &Cluster) {
        let (mut role, mut resets, mut files) = (cluster.role(), cluster.resets(), cluster.files());
        while Self::of(cluster) == self {
            tokio::select! {
                _ = role.changed() => {}
                _ = resets.changed() => {}
                _ = files.changed() => {}
            }
        }
    }
}

/// A set of services that runs.
struct Running {
    basis: Basis,
    node: Node,
    mesh: Option<MeshRuntime>,
}

impl Running {
    /// Leaves the mesh and stops all tasks. Returns the number that did not end. Pulls are still answered.
    async fn stop(&self, limit: Duration) -> usize {
        let leave = async {
            if let Some(mesh) = &self.mesh {
                mesh.leave().await;
            }
        };
        let ((), requests, workers) =
            tokio::join!(leave, self.node.requests.stop(limit), self.node.workers.stop(limit));
        requests + workers
    }
}

/// The parts from which each set of services is built.
struct Builder<'a> {
    cluster: Cluster,
    storage: Arc<NodeStorage>,
    leader: Arc<LeaderClient>,
    ports: Ports,
    entry: Entry,
    /// Whether this node has created the site's metadata, and has not led yet.
    is_new_site: bool,
    /// A generated password that has not been shown.
    untold: &'a mut Option<String>,
}

/// Runs the node until it is signalled to stop.
pub(super) async fn live(
    config: &Config,
    database: &DatabaseUrl,
    env: &Environment,
    untold: &mut Option<String>,
    signals: &mut Signals,
) -> Result<(), ServeError> {
    let (server, mut builder) = tokio::select! {
        opened = Box::pin(Builder::open(config, database, env, untold)) => opened?,
        () = signals.next() => return Ok(()),
    };
    let outcome = builder.serve(server, signals).await;
    if outcome.as_ref().is_err_and(|error| !matches!(error, ServeError::Aborted | ServeError::Reopening(_))) {
        builder.cluster.stop().await;
    }
    outcome
}

impl<'a> Builder<'a> {
    async fn open(
        config: &Config,
        database: &DatabaseUrl,
        env: &Environment,
        untold: &'a mut Option<String>,
    ) -> Result<(Server, Self), ServeError> {
        recovery::heal_replica(config, env)?;
        let (mut server, ports) = Ports::take(config, env).await?;
        let PreparedNode { cluster, tls, own_address } =
            cluster_start::prepare(config, database, env, &mut server).await?;
        let is_new_site = !sites::knows_something(config, env)?;
        let entry = Entry::make(config, env).await?;
        let storage = NodeStorage::open(config, env, Some(cluster.clone())).await?;
        let server = server.with_socket(&config.storage.data.join(cli::SOCKET))?;
        // A connection to the leader ends with its last user, so no stop waits for that scope.
        let leader = LeaderClient::new(cluster.clone(), &tls, own_address.to_string(), config, TaskScope::new());
        Ok((server, Self { cluster, storage, leader, ports, entry, is_new_site, untold }))
    }

    async fn serve(&mut self, server: Server, signals: &mut Signals) -> Result<(), ServeError> {
        let Some(mut running) = self.start(Basis::of, signals).await? else {
            self.cluster.stop().await;
            return Ok(());
        };
        let (switch, apps) = watch::channel(Arc::clone(&running.node.app));
        let named = apps.clone();
        let _export = traces::export(&running.node.handles, move || Some(Arc::clone(&named.borrow().parts.site)));
        server.serve_cluster(apps.clone(), &self.storage.scope)?;
        let mut last = Registrations::new(self.storage.engines.clone(), Arc::default());
        last.worker("link to the leader", &(Arc::clone(&self.leader), apps), async |(leader, apps)| {
            leader.keep_link(apps).await
        });
        let parts = (
            self.cluster.clone(),
            Arc::clone(&self.storage.store),
            self.storage.disk.clone(),
            Arc::clone(&self.leader),
        );
        last.periodic(
            "faults for the other nodes",
            Duration::from_secs(1),
            &parts,
            async |(cluster, store, disk, leader)| {
                cluster
                    .set_fault(admin::storage_faults(&store, &disk).into_iter().flatten().chain(leader.fault()).next());
            },
        );
        last.start(&self.storage.supervisor, &self.storage.env.clock);
        running.node.announce(&self.ports.bound);
        *self.untold = None;
        let reopening = loop {
            tokio::select! {
                () = running.basis.ended(&self.cluster) => {}
                reopening = signals.next_or_failure(&self.storage) => break reopening,
            }
            // A leader follows before it leads again, so that the workers of two terms never overlap.
            let next = if let Basis::Leader { .. } = running.basis {
                tokio::join!(self.start(Basis::follower, signals), running.stop(Duration::ZERO)).0
            } else {
                self.start(Basis::of, signals).await
            };
            let Some(next) = next? else { break None };
            switch.send_replace(Arc::clone(&next.node.app));
            let old = std::mem::replace(&mut running, next);
            if old.stop(WORKERS_END).await > 0 && old.mesh.is_some() {
                tracing::error!("tasks of this node's last term do not end, so it only follows until it is restarted");
                self.cluster.resign().await;
            }
            running.node.services.registry.add_report(old.node.services.registry.take_report());
        };
        signals.unless_repeated(self.stop(&running), reopening).await
    }

    /// Starts the services for a state of the cluster. `None`: a signal came while the site could not take their writes.
    async fn start(
        &mut self,
        basis: fn(&Cluster) -> Basis,
        signals: &mut Signals,
    ) -> Result<Option<Running>, ServeError> {
        let mut is_logged = false;
        loop {
            let tried = basis(&self.cluster);
            match self.start_for(tried).await {
                Err(error) if is_unavailable(&error) || tried != basis(&self.cluster) => {
                    if !std::mem::replace(&mut is_logged, true) {
                        tracing::info!(cause = self.cluster.cause(), "this node waits for its site");
                    }
                }
                outcome => return outcome.map(Some),
            }
            if self.storage.env.clock.within(RETRY, signals.next()).await.is_some() {
                return Ok(None);
            }
        }
    }

    async fn start_for(&mut self, basis: Basis) -> Result<Running, ServeError> {
        let (role, term) = match basis {
            Basis::Leader { term } => (Role::Leader, Some(term)),
            Basis::Follower { .. } => (Role::Follower, None),
        };
        if role == Role::Leader {
            // The services read the end of the audit log, which the former leader has written.
            drain_audit(self.storage.scope.clone(), Arc::clone(&self.storage.audit), Drain::Always).await;
        }
        let node = Node::build(&self.storage, role, self.is_new_site, self.untold).await?;
        let acme = self.ports.attach(&node)?;
        self.entry.again().report_to(&node.handles.site);
        let _ =
            node.app.router.set(NodeRouter::new(Arc::clone(&self.leader), term, self.storage.store.meta().commits()));
        let mut running = Running { basis, node, mesh: None };
        if role == Role::Leader {
            self.cluster.share_files().await;
            running.node.start_workers().await;
            let mesh = MeshRuntime::take(running.node.runtime_config(&self.storage.config)).await;
            if mesh.is_err() {
                running.stop(WORKERS_END).await;
            }
            running.mesh = Some(mesh?);
            running.node.keep_renewed(acme);
            tracing::info!(term, "this node leads its site");
        } else {
            running.node.start_follower(&self.leader);
            tracing::info!("this node follows");
        }
        self.is_new_site = false;
        self.ports.pass_peers_to(running.mesh.as_ref());
        running.node.app.end_idle_traces(&running.node.requests);
        running.node.app.readiness().ready();
        Ok(running)
    }

    /// Hands the lead over before the listeners drain, so that a long download does not keep the site from writing.
    async fn stop(&self, running: &Running) -> Result<(), ServeError> {
        let Running { node, .. } = running;
        self.cluster.retire();
        node.app.readiness().draining();
        if let Some(router) = node.app.router.get().filter(|router| router.leads()) {
            router.step_down().await;
            running.stop(HAND_OVER).await;
            node.save().await;
            self.cluster.resign().await;
            self.storage.env.clock.sleep(LINGER).await;
        }
        self.cluster.resign().await;
        let left = self.storage.scope.stop(self.storage.config.http.drain.0 + WORKERS_END).await;
        let left = left + running.stop(WORKERS_END).await;
        self.storage.audit.end_counting();
        self.leader.flush(&node.services.registry).await;
        self.cluster.stop().await;
        self.storage.close(left).await
    }
}

/// Whether a write failed because this node does not lead, or has no database.
const fn is_unavailable(error: &ServeError) -> bool {
    matches!(
        error,
        ServeError::Meta(MetaError::Unavailable(_))
            | ServeError::Directory(ModelError::Meta(MetaError::Unavailable(_)))
            | ServeError::Auth(
                AuthError::Meta(MetaError::Unavailable(_))
                    | AuthError::Directory(ModelError::Meta(MetaError::Unavailable(_)))
            )
    )
}
