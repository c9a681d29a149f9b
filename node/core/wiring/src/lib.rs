//! The parts from which a service is assembled: the [`Handles`] that its constructor picks from, and the
//! [`Registrations`] to which it adds its jobs, workers, metrics and peer protocols.
//!
//! Both exist only while a node starts. A service keeps the handles that it uses, one by one, and never the list.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use audit::AuditTrail;
use base::config::Config;
use base::telemetry::{MetricSource, Metrics};
use base::workers::TaskScope;
use cache::ProxyCache;
use jobs::{JobKind, JobKindEntry, Jobs};
use mesh::link::Exchange;
use model::Model;
use protocol::identity::NodeKey;
use protocol::io::{Clock, Entropy};
use resources::Resources;
use site::Site;
use site::services::PeerProtocols;
use storage::{DiskSpace, Store};
use transfer::Transfers;

/// The role that a set of services is built for. A node builds a new set when its role changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The node that writes, runs the jobs and workers, and takes part in the mesh. A lone node is one too.
    Leader,
    /// A node that only reads.
    Follower,
}

/// The lower layers of a node.
#[derive(Debug)]
pub struct Handles {
    /// The configuration that the node was started with.
    pub config: Arc<Config>,
    /// The role of these services.
    pub role: Role,
    /// The site's other nodes and their database; `None` at a lone node.
    pub cluster: Option<cluster::Cluster>,
    /// Blobs and metadata.
    pub store: Arc<Store>,
    /// The free space of the data directory.
    pub disk: DiskSpace,
    /// Projects, accounts and settings.
    pub model: Arc<Model>,
    /// This node's membership of its mesh.
    pub site: Arc<Site>,
    /// Downloads of missing content.
    pub transfers: Transfers,
    /// The proxy cache.
    pub cache: ProxyCache,
    /// The audit log and the change feed.
    pub audit: Arc<AuditTrail>,
    /// The job runner.
    pub jobs: Arc<Jobs>,
    /// The operations on governed kinds.
    pub resources: Arc<Resources>,
    /// The metrics.
    pub metrics: Arc<Metrics>,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The scope of requests, and of the work that outlives them.
    pub scope: TaskScope,
}

/// The jobs, workers and peer protocols of a node. Nothing runs until the node starts them, which a follower never does.
#[derive(Debug)]
pub struct Registrations {
    /// The kinds of jobs, for [`Jobs::open`].
    pub jobs: Vec<JobKindEntry>,
    /// The protocols, for [`Site::set_protocols`].
    pub protocols: PeerProtocols,
    /// The background tasks.
    pub workers: Workers,
    metrics: Arc<Metrics>,
}

impl Registrations {
    /// Creates an empty list, whose workers will run in `scope`.
    #[must_use]
    pub fn new(scope: TaskScope, clock: Arc<dyn Clock>, metrics: Arc<Metrics>) -> Self {
        let workers = Workers { tasks: Vec::new(), scope, clock };
        Self { jobs: Vec::new(), protocols: PeerProtocols::default(), workers, metrics }
    }

    /// Adds the metrics of a service.
    pub fn metrics(&mut self, service: &Arc<impl MetricSource>) {
        // Weak, because a service may hold the metrics.
        self.metrics.add(Arc::downgrade(service));
    }

    /// Adds a kind of job.
    pub fn job<K: JobKind>(&mut self, service: &Arc<K::Service>) {
        self.jobs.push(JobKindEntry::of::<K>(service));
    }

    /// Adds the handler of a peer protocol.
    pub fn protocol<S, F>(
        &mut self,
        head: &'static [u8],
        service: &Arc<S>,
        serve: impl Fn(Arc<S>, NodeKey, Exchange) -> F + Send + Sync + 'static,
    ) where
        S: Send + Sync + 'static,
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let service = Arc::clone(service);
        self.protocols.add(head, Box::new(move |peer, exchange| Box::pin(serve(Arc::clone(&service), peer, exchange))));
    }

    /// Adds a task that runs until the node stops. It is then dropped where it waits.
    pub fn worker<S: Clone, F>(&mut self, name: &'static str, service: &S, work: impl FnOnce(S) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.workers.until_stopped(name, Box::pin(work(service.clone())));
    }

    /// Adds a task that runs after each pause of `period`. A panic ends only one round, and a stop awaits the round.
    pub fn periodic<S, F>(
        &mut self,
        name: &'static str,
        period: Duration,
        service: &S,
        round: impl Fn(S) -> F + Send + 'static,
    ) where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let service = service.clone();
        self.workers.repeat(name, period, Box::new(move || Box::pin(round(service.clone()))));
    }
}

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Background tasks that have not started.
pub struct Workers {
    tasks: Vec<(&'static str, Task)>,
    scope: TaskScope,
    clock: Arc<dyn Clock>,
}

impl Workers {
    /// The scope in which they run.
    #[must_use]
    pub const fn scope(&self) -> &TaskScope {
        &self.scope
    }

    /// Starts those that were added since the last call.
    pub fn start(&mut self) {
        for (name, task) in self.tasks.drain(..) {
            self.scope.spawn(name, task);
        }
    }

    fn until_stopped(&mut self, name: &'static str, work: Task) {
        let scope = self.scope.clone();
        let task = async move {
            tokio::select! {
                () = work => {}
                () = scope.stopping() => {}
            }
        };
        self.tasks.push((name, Box::pin(task)));
    }

    fn repeat(&mut self, name: &'static str, period: Duration, round: Box<dyn Fn() -> Task + Send>) {
        let (scope, clock) = (self.scope.clone(), Arc::clone(&self.clock));
        let task = async move {
            loop {
                tokio::select! {
                    () = scope.stopping() => return,
                    () = clock.sleep(period) => {}
                }
                if scope.run(name, round()).await.is_err() {
                    tracing::error!(task = name, "a periodic task failed; it will run again as planned");
                }
            }
        };
        self.tasks.push((name, Box::pin(task)));
    }
}

impl std::fmt::Debug for Workers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.tasks.iter().map(|(name, _)| name)).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use base::os::stepped::Stepped;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_turn_that_panics_is_not_the_last() {
        let (scope, turns) = (TaskScope::new(), AtomicU32::new(0));
        let (tell, mut begun) = mpsc::unbounded_channel();
        let work = move |()| {
            let turn = turns.fetch_add(1, Ordering::Relaxed);
            let _ = tell.send(turn);
            async move { assert!(turn > 1, "on purpose") }
        };
        let hour = Duration::from_secs(3600);
        let mut node = Registrations::new(scope.clone(), Arc::new(Stepped::default()), Arc::default());
        node.periodic("test", hour, &(), work);
        node.workers.start();
        while begun.recv().await.unwrap() < 3 {}
        assert_eq!(scope.stop(Duration::from_secs(5)).await, 0);
        assert_eq!(scope.panics(), 2);
    }
}
