//! Image scanning: scheduling across sites, the engines, and the storage of results.
//!
//! `follow` finds the images that lack a verdict and queues them on the `board`; `run` scans them; `results` writes
//! verdicts, and `evidence` the referrers. The queue is not stored: it is rebuilt after a restart.

pub(super) mod adapter;
mod adapter_choice;
pub(super) mod adapter_client;
mod board;
mod built_in;
mod content;
mod duty;
mod epochs;
mod evidence;
mod follow;
mod rematch;
mod requests;
mod results;
mod run;
mod scan_all;
mod seam;
mod sweep;

use std::sync::{Arc, MutexGuard, OnceLock, PoisonError};

use ground::config::{Config, ScanConfig};
use ground::cost::Mutex;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};
use scanners::ScannerFolder;
use storage::meta::{Act, ActorOrigin};
use tokio::sync::{Notify, Semaphore, watch};

use self::board::{Board, ScanOrder, Urgency};
use super::Registry;

pub use adapter::{AdapterAccess, REPORT_TYPES, is_same_type};
pub use adapter_choice::ScannerError;
pub use duty::ScanObstacle;
pub use requests::ScanRefusal;
pub use seam::{BuiltInScanner, SbomDocument, ScanFailure, ScanLog, ScanOutput, ScanState, ScanWants, report_id};
pub(super) use {rematch::RematchJob, scan_all::ScanAllJob};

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

/// The state of this module in one registry.
#[derive(Debug, Default)]
pub(super) struct ScanningState {
    setup: OnceLock<ScanSetup>,
    board: Mutex<Board>,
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

impl Registry {
    /// Takes the configuration, and finds the databases of an earlier run. Nothing is started or fetched.
    pub(super) async fn open_scanning(&self, config: &Config) {
        let folder = ScannerFolder::open(&config.storage.data.join(storage::layout::SCANNER), self.scope.clone()).await;
        self.scanning.built_in.open(&folder).await;
        let turns = Arc::new(Semaphore::new(config.scan.at_once as usize));
        let _ = self.scanning.setup.set(ScanSetup { config: config.scan.clone(), folder, turns });
    }

    fn scan_setup(&self) -> Result<&ScanSetup, ScanObstacle> {
        self.scanning.setup.get().ok_or(ScanObstacle::NoScanner)
    }

    fn scan_board(&self) -> MutexGuard<'_, Board> {
        self.scanning.board.lock()
    }

    fn scan_target(&self, scope: ScopeId, repository: &RepositoryName, digest: &Digest) -> ScanTarget {
        ScanTarget { scope, repository: self.recorded_name(repository), digest: *digest }
    }

    /// The node itself as the author of a change.
    fn scan_act(&self) -> Act {
        Act { actor: "portolan".into(), at: self.now(), request: "scan".into(), via: ActorOrigin::default() }
    }

    /// Asks for a scan of an image that a pull found without a verdict. It is cheap, and does nothing at a site that does
    /// not scan for the project.
    pub fn request_scan(&self, repository: &RepositoryName, digest: &Digest) {
        let scope = self.directory.read(|book| book.project(&repository.project()).map(|project| project.scope));
        if let Some(scope) = scope.filter(|scope| self.scanning.standing.lock().serving.contains(scope)) {
            let order = ScanOrder::automatic(ScanWants { report: true, sbom: false }, Urgency::Awaited);
            self.queue_scan(&self.scan_target(scope, repository, digest), order, std::time::Duration::ZERO);
        }
    }

    /// The scan of an image at this site, unless it has succeeded.
    #[must_use]
    pub fn scan_state(&self, scope: ScopeId, repository: &RepositoryName, digest: &Digest) -> Option<ScanState> {
        let image = self.scan_target(scope, repository, digest);
        self.scan_board().state(&image).filter(|state| state.phase != wire::scanning::ScanPhase::Success).cloned()
    }
}
