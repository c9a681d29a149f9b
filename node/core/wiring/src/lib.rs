//! The parts from which a service is assembled: the [`Handles`] that its constructor picks from, and the
//! [`Registrations`] to which it adds its jobs, workers, metrics and peer protocols.
//!
//! Both exist only while a node starts. A service keeps the handles that it uses, one by one, and never the list.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use audit::AuditTrail;
use base::config::Config;
use base::telemetry::{MetricSource, Metrics};
use base::workers::{Supervisor, TaskScope, Work, Worker};
use cache::ProxyCache;
use jobs::{JobKind, JobKindEntry, Jobs};
use model::Model;
use protocol::io::{Clock, Entropy};
use resources::Resources;
use site::Site;
use site::rpc::PeerProtocols;
use storage::{DiskSpace, Store};
use transfer::Transfers;

/// The time that a stop leaves to the round of a periodic worker. It is half of what a node waits for its workers.
pub const ROUND_END: Duration = Duration::from_secs(10);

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
    /// The running workers.
    pub supervisor: Supervisor,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The scope of requests, and of the work that outlives them.
    pub scope: TaskScope,
}

/// Builds `Self` from clones of the named handles, and its own fields: `service! { ..node { store, clock }, queue, }`.
#[macro_export]
macro_rules! service {
    ($(..$from:ident { $($handle:ident),+ },)+ $($own:ident $(: $value:expr)?,)*) => {
        Self { $($($handle: $from.$handle.clone(),)+)+ $($own $(: $value)?,)* }
    };
}

/// The jobs, workers and peer protocols of a node. Nothing runs until the node starts them, which a follower never does.
#[derive(Debug)]
pub struct Registrations {
    /// The kinds of jobs, for [`Jobs::open`].
    pub jobs: Vec<JobKindEntry>,
    /// The protocols, for [`Site::set_protocols`].
    pub protocols: PeerProtocols,
    /// The workers that have not started.
    pub workers: Vec<Worker>,
    /// The scope in which they will run.
    pub scope: TaskScope,
    metrics: Arc<Metrics>,
}

impl Registrations {
    /// Creates an empty list, whose workers will run in `scope`.
    #[must_use]
    pub fn new(scope: TaskScope, metrics: Arc<Metrics>) -> Self {
        Self { jobs: Vec::new(), protocols: PeerProtocols::default(), workers: Vec::new(), scope, metrics }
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

    /// Adds a loop, which starts again after a panic. When the node stops, it is dropped where it waits.
    pub fn worker<S, F>(&mut self, name: &'static str, service: &S, work: impl Fn(S) -> F + Send + 'static)
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.workers.push(Worker { name, period: None, work: bind(service.clone(), work) });
    }

    /// Adds a round that runs after each pause of `period`. A stop awaits its end for [`ROUND_END`], and then drops it.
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
        self.workers.push(Worker { name, period: Some(period), work: bind(service.clone(), round) });
    }

    /// Starts the workers that were added since the last call.
    pub fn start(&mut self, supervisor: &Supervisor, clock: &Arc<dyn Clock>) {
        for worker in self.workers.drain(..) {
            let worker = if worker.period.is_some() { with_bounded_rounds(worker, &self.scope, clock) } else { worker };
            supervisor.start(worker, &self.scope, clock);
        }
    }
}

fn with_bounded_rounds(Worker { name, period, work }: Worker, scope: &TaskScope, clock: &Arc<dyn Clock>) -> Worker {
    let scope = scope.clone();
    let clock = Arc::clone(clock);
    let bounded: Work =
        Box::new(move || base::workers::erased(run_round(name, work(), scope.clone(), Arc::clone(&clock))));
    Worker { name, period, work: bounded }
}

/// Runs a round, until [`ROUND_END`] after a stop at most. A round that still waits then may wait for a site, a provider
/// or a part of the node that will never answer. Its commits and the tasks that it has started go on without it.
async fn run_round(
    name: &'static str,
    mut round: Pin<Box<dyn Future<Output = ()> + Send>>,
    scope: TaskScope,
    clock: Arc<dyn Clock>,
) {
    let mut has_ended = false;
    let whole_round = async {
        (&mut round).await;
        has_ended = true;
    };
    scope.wait_for(whole_round).await;
    if !has_ended {
        let outcome = clock.within(ROUND_END, round).await.ok_or(name);
        base::workers::report("a worker was still waiting at the stop, and its round was dropped", outcome);
    }
}

fn bind<S: Clone + Send + 'static, F: Future<Output = ()> + Send + 'static>(
    service: S,
    work: impl Fn(S) -> F + Send + 'static,
) -> Work {
    Box::new(move || base::workers::erased(work(service.clone())))
}
