//! Image scanning: scheduling across sites, the engines, and the storage of results.
//!
//! `follow` finds the images that lack a verdict and queues them in the `work_queue`; `worker` scans them; `results` writes
//! verdicts, and `evidence` the referrers. The queue is not stored: it is rebuilt after a restart.

mod adapter;
mod adapter_choice;
mod adapter_client;
mod built_in;
mod content;
mod copied;
mod engine;
mod epochs;
mod evidence;
mod findings;
mod follow;
mod metrics;
mod rematch;
mod requests;
mod results;
mod scan_all;
mod scanner_kind;
mod settings;
mod sweep;
mod walk;
mod work_queue;
mod worker;

use std::sync::{Arc, MutexGuard, OnceLock};

use ::content::Content;
use artifacts::Artifacts;
use audit::AuditTrail;
use base::config::{Config, ScanConfig};
use base::cost::Mutex;
use base::workers::TaskScope;
use cache::ProxyCache;
use gates::Gates;
use jobs::Jobs;
use model::Model;
use projects::Projects;
use protocol::io::{Clock, Entropy};
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};
use registry::{Core, Registry};
use scanners::ScannerFolder;
use site::Site;
use storage::meta::{ActorOrigin, AuditContext};
use storage::{DiskSpace, Store};
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use transfer::Transfers;
use wiring::{Handles, Registrations};

use self::work_queue::{ScanOrder, Urgency, WorkQueue};
use engine::{ScanFailure, ScanState, ScanWants};
use settings::ScanObstacle;

pub use adapter::{AdapterAccess, REPORT_TYPES, is_same_type};
pub use adapter_choice::ScannerError;
pub use engine::report_id;
pub use findings::export::{EXPORT_FINDINGS, ExportError, READ_EXPORT};
pub use findings::overview::{ArtifactScans, OverviewParts};
pub use findings::search::{FindingKey, FindingQuery, FindingScope, ImageChoice, READ_FINDINGS, TextTest};
pub use findings::summary::SummaryParts;
pub use requests::ScanRefusal;
pub use scanner_kind::ScannerKind;

/// Scans images, and answers queries about the findings.
#[derive(Clone, Debug)]
pub struct Scanning {
    store: Arc<Store>,
    disk: DiskSpace,
    model: Arc<Model>,
    site: Arc<Site>,
    transfers: Transfers,
    cache: ProxyCache,
    audit: Arc<AuditTrail>,
    jobs: Arc<Jobs>,
    projects: Arc<Projects>,
    content: Arc<Content>,
    gates: Arc<Gates>,
    registry: Arc<Registry>,
    artifacts: Arc<Artifacts>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    scope: TaskScope,
    state: Arc<ScanningState>,
    adapters: Arc<adapter::AdapterState>,
    findings: Arc<findings::FindingsState>,
}

impl Scanning {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, core: &Core, artifacts: &Arc<Artifacts>) -> Arc<Self> {
        Arc::new(wiring::service! {
            ..node { store, disk, model, site, transfers, cache, audit, jobs, clock, entropy, scope },
            ..core { projects, content, gates, registry },
            artifacts: Arc::clone(artifacts),
            state: Arc::default(),
            adapters: Arc::default(),
            findings: Arc::default(),
        })
    }

    /// Adds the service's background work and peer protocols to a node.
    pub fn register(self: &Arc<Self>, node: &mut Registrations, unscanned: mpsc::Receiver<(RepositoryName, Digest)>) {
        node.metrics(self);
        node.job::<rematch::RematchJob>(self);
        node.job::<scan_all::ScanAllJob>(self);
        node.worker("scans", self, async |this| this.follow_scans().await);
        let requests = (Arc::clone(self), Arc::new(tokio::sync::Mutex::new(unscanned)));
        node.worker("scan requests", &requests, async |(this, unscanned)| {
            while let Some((repository, digest)) = unscanned.lock().await.recv().await {
                this.request_scan(&repository, &digest);
            }
        });
    }
}

/// An image, under the name that records use for its repository.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ScanTarget {
    scope: ScopeId,
    repository: RepositoryName,
    digest: Digest,
}

impl std::fmt::Display for ScanTarget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@{}", self.repository, self.digest)
    }
}

/// The scan setup from the node's configuration.
#[derive(Debug)]
struct ScanSetup {
    config: ScanConfig,
    folder: ScannerFolder,
    /// One permit for each image in progress. The semaphore is FIFO, so scans and matches take turns.
    turns: Arc<Semaphore>,
}

#[derive(Debug, Default)]
pub(crate) struct ScanningState {
    setup: OnceLock<ScanSetup>,
    work_queue: Mutex<WorkQueue>,
    /// Signals that a scan was queued.
    queued: Notify,
    /// Signals that a scan ended or left the queue.
    ended: watch::Sender<()>,
    built_in: built_in::BuiltInState,
    standing: Mutex<follow::SiteStanding>,
    laggards: Mutex<epochs::Laggards>,
    tally: Mutex<Option<(u64, scan_all::ScanTally)>>,
    /// Held while verdicts, epochs and referrers are written, so that an epoch covers only verdicts that it has seen.
    writing: tokio::sync::Mutex<()>,
    /// Held while the key for statements is read or made.
    keying: tokio::sync::Mutex<()>,
}

fn failure(cause: impl std::fmt::Display) -> ScanFailure {
    ScanFailure(cause.to_string())
}

impl Scanning {
    /// Takes the configuration, and finds the databases of an earlier run. Nothing is started or fetched.
    pub async fn open_scanning(&self, config: &Config) {
        let folder = ScannerFolder::open(&config.storage.data.join(storage::layout::SCANNER), self.scope.clone()).await;
        self.state.built_in.open(&folder).await;
        let turns = Arc::new(Semaphore::new(config.scan.at_once as usize));
        let _ = self.state.setup.set(ScanSetup { config: config.scan.clone(), folder, turns });
    }

    fn scan_setup(&self) -> Result<&ScanSetup, ScanObstacle> {
        self.state.setup.get().ok_or(ScanObstacle::NoScanner)
    }

    fn scan_queue(&self) -> MutexGuard<'_, WorkQueue> {
        self.state.work_queue.lock()
    }

    fn scan_target(&self, scope: ScopeId, repository: &RepositoryName, digest: &Digest) -> ScanTarget {
        ScanTarget { scope, repository: self.gates.recorded_name(repository), digest: *digest }
    }

    /// The node itself as the author of a change.
    fn scan_context(&self) -> AuditContext {
        AuditContext {
            actor: "portolan".into(),
            at: self.clock.now(),
            request: "scan".into(),
            via: ActorOrigin::default(),
        }
    }

    /// Asks for a scan of an image that a pull found without a verdict. It is cheap, and does nothing at a site that does
    /// not scan for the project.
    fn request_scan(&self, repository: &RepositoryName, digest: &Digest) {
        let scope = self.model.read(|snapshot| snapshot.project(&repository.project()).map(|project| project.scope));
        if let Some(scope) = scope.filter(|scope| self.state.standing.lock().serving.contains(scope)) {
            let order = ScanOrder::automatic(ScanWants { report: true, sbom: false }, Urgency::Awaited);
            self.queue_scan(&self.scan_target(scope, repository, digest), order, std::time::Duration::ZERO);
        }
    }

    /// The scan of an image at this site, unless it has succeeded.
    #[must_use]
    pub fn scan_state(&self, scope: ScopeId, repository: &RepositoryName, digest: &Digest) -> Option<ScanState> {
        let image = self.scan_target(scope, repository, digest);
        self.scan_queue().state(&image).filter(|state| state.phase != api_types::scanning::ScanPhase::Success).cloned()
    }
}
