//! Wires the modules together: the only file that depends on all of them.
//!
//! Startup: bind the ports, lock the data directory, recover storage, load accounts and rules, then report ready.
//! Shutdown: report not ready, accept no new connections, let running requests finish or time out, stop the workers,
//! flush events to the audit log, close storage. A second signal aborts without waiting.
//!
//! The storage is opened once. In a site with several nodes, `roles` replaces the services above it when the leader changes.

mod cluster_start;
mod data_directory;
mod entry;
mod founding;
mod mesh_runtime;
mod metrics;
mod node;
mod node_storage;
mod opened_storage;
mod ports;
mod pre_join;
mod process;
mod recovery;
mod reopening;
mod roles;
mod saved_time;
mod seeds;
mod setup;
mod sites;
mod traces;
mod tunnels;
mod workers;

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use admin::{Migration, OpenMigration};
use audit::AuditTrail;
use auth::{AuthError, AuthRules, Authenticator, ClientSecret, OpenAuth};
use base::config::{self, Config};
use base::cost::Mutex;
use base::os::intercepted::{Intercepted, NoSync};
use base::os::{CorrectedClock, RealClock, RealDisk, RealEntropy, RealNetwork};
use base::telemetry;
use base::telemetry::Metrics;
use base::workers::TaskScope;
use cache::{LocalUpstreamSettings, OpenProxyCache, ProxyCache};
use cli::CommandHost;
use cli::welcome::{self, AdminPassword, WelcomeAddress};
use features::{FeatureParts, Services};
use jobs::Jobs;
use model::{Model, ModelError};
use protocol::identity::NodeSecret;
use protocol::io::{Access, Clock, DirEntry, Entropy, EntryKind, File, FileSystem};
use protocol::record::MeshId;
use resources::Resources;
use rest::RestApi;
use scanning::AdapterAccess;
use server::{AppState, BoundAddresses, Server};
use site::certificates::Certificates;
use site::records::SiteRecords;
use site::rpc::PeerProtocols;
use site::{HostName, OpenSite, Site};
use storage::Health;
use storage::audit::{Audit, AuditError, AuditLog, AuditParts};
use storage::blobs::files::FileBlobs;
use storage::disk_space::{DiskLimits, DiskSpace};
use storage::identity::{self, IdentityError, IdentityFiles};
use storage::layout::{LOCK, METADATA, SERIES, UPLINK};
use storage::meta::redb::OpenMetaStore;
use storage::meta::{MetaError, MetaStore};
use storage::rebuild::Rebuild;
use storage::snapshots::Snapshots;
use storage::state_file::StateFile;
use storage::store::{Backends, Leases, SparedBlobs, Store, StoreError};
use storage::uploads::{OpenUploads, UploadLimits, Uploads};
use tls::acme::{self, AcmeClient};
use tokio::sync::mpsc;
use transfer::{OpenTransfers, Transfers};
use wiring::{Handles, Registrations, Role};

use mesh_runtime::{MeshRuntime, MeshRuntimeConfig};
use node::Node;
use node_storage::NodeStorage;
use ports::Ports;
use workers::{Drain, drain_audit};

pub use opened_storage::OpenedStorage;
pub use process::Process;
pub use recovery::rebuild_index;
pub use sites::{MeshStart, join_mesh};

/// The environment variable with the administrator's password.
const PASSWORD_VARIABLE: &str = "PORTOLAN_ADMIN_PASSWORD";

/// The file name prefix under which a rebuild keeps the metadata it replaced.
const SET_ASIDE: &str = "meta.redb.before-";

/// Longest wait for background work to end after the last request.
const WORKERS_END: Duration = Duration::from_secs(20);

/// A node's environment: file system, clock, randomness and process.
#[derive(Clone, Debug)]
pub struct Environment {
    /// The disk.
    pub fs: Arc<dyn FileSystem>,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The process.
    pub process: Arc<dyn Process>,
}

impl Environment {
    /// The real environment.
    #[must_use]
    pub fn real() -> Self {
        Self {
            fs: Arc::new(RealDisk),
            clock: Arc::new(RealClock::new()),
            entropy: Arc::new(RealEntropy),
            process: Arc::new(process::RealProcess),
        }
    }
}

/// A failure to start a node, or to shut it down cleanly.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// Content exists without its index. An empty index would treat every blob as an orphan.
    #[error(
        "the data directory {0} holds content and no metadata (meta.redb): put it back, or run `portolan \
         rebuild-index`, which starts from the newest snapshot and the blobs"
    )]
    NoMetadata(String),
    /// The disk lacks the metadata, and the bucket has it or may have it.
    #[error("{0}")]
    Recovery(String),
    /// Another node holds the data directory.
    #[error(
        "the data directory {0} is in use by a running node or a back-up: check with portolan status and the \
         same --data"
    )]
    Locked(String),
    /// The data directory is unusable.
    #[error("the data directory {0} can't be used: {1}")]
    Data(String, io::Error),
    /// The directory holds foreign files.
    #[error("{0} holds {1:?}, which is not a Portolan file: use an empty or new directory (--data DIR)")]
    Foreign(String, String),
    /// The directory holds a partly restored back-up.
    #[error("a restore into {0} did not finish: run `portolan restore FILE` again, or empty the directory")]
    UnfinishedRestore(String),
    /// The metadata.
    #[error("the metadata can't be opened: {0}. If it is damaged, `portolan rebuild-index` starts from a snapshot")]
    Meta(#[from] MetaError),
    /// The node's key.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The audit log.
    #[error(transparent)]
    Audit(#[from] AuditError),
    /// The mesh.
    #[error(transparent)]
    Mesh(#[from] MeshStart),
    /// The accounts.
    #[error("the accounts can't be opened: {0}")]
    Auth(#[from] AuthError),
    /// The model.
    #[error("accounts, projects and settings can't be read: {0}")]
    Directory(#[from] ModelError),
    /// The store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The settings of the bucket.
    #[error("storage.bucket: {0}")]
    BucketSettings(String),
    /// The site's database, or this node's place in it.
    #[error(transparent)]
    Cluster(#[from] cluster::ClusterError),
    /// The other nodes could not be told how to reach this one.
    #[error("this machine's address for the site's other nodes is not known: set cluster.advertise")]
    NoAddress,
    /// A listener, or its certificate.
    #[error(transparent)]
    Listen(#[from] server::BindError),
    /// A file that `[http.acme]` names.
    #[error(transparent)]
    Acme(#[from] acme::AcmeSettingsError),
    /// The runtime, or its signals.
    #[error("the process can't be set up: {0}")]
    Process(io::Error),
    /// The logs.
    #[error(transparent)]
    Log(#[from] telemetry::logs::LogError),
    /// The node has stopped to reopen its store, for this many times in a row; 0 for a new setup or program.
    #[error("the store has to be reopened")]
    Reopening(u32),
    /// A second signal arrived, or work did not stop.
    #[error("stopped before all tasks had finished")]
    Aborted,
}

/// Returns the services that the commands need from the program, in this environment.
#[must_use]
pub fn host(env: Environment) -> CommandHost {
    let (for_serve, for_rebuild, for_join) = (env.clone(), env.clone(), env.clone());
    CommandHost {
        clock: env.clock,
        file_system: env.fs,
        serve: Arc::new(move |config| serve(&config, &for_serve).map_err(|e| e.to_string())),
        rebuild_index: Arc::new(move |config| rebuild_index(&config, &for_rebuild).map_err(|e| e.to_string())),
        join: Arc::new(move |config, token, with_data, tell| {
            join_mesh(&config, &for_join, &token, with_data, tell).map_err(|e| e.to_string())
        }),
        entropy: env.entropy,
    }
}

fn runtime() -> Result<tokio::runtime::Runtime, ServeError> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(ServeError::Process)
}

/// Runs a node until it is signalled to stop.
pub fn serve(config: &Config, env: &Environment) -> Result<(), ServeError> {
    env.process.set_logger(telemetry::logs::logger(&config.log)?)?;
    let env = world_for(config, env);
    let runtime = runtime()?;
    let outcome = runtime.block_on(run(config, &env));
    // Threads that hang in the kernel must not keep the process alive: their state is recovered at the next start.
    runtime.shutdown_timeout(Duration::from_secs(1));
    if let Err(ServeError::Reopening(count)) = outcome {
        Err(reopening::start_again(&*env.process, count))
    } else {
        outcome
    }
}

fn world_for(config: &Config, env: &Environment) -> Environment {
    match config.storage.sync {
        config::Sync::On => env.clone(),
        config::Sync::Off => {
            tracing::warn!("storage.sync is off: a power cut loses acknowledged pushes");
            Environment { fs: Arc::new(Intercepted(NoSync, Arc::clone(&env.fs))), ..env.clone() }
        }
    }
}

/// Serves. On failure, prints a generated administrator's password that was not yet shown, because no later start knows
/// it.
async fn run(config: &Config, env: &Environment) -> Result<(), ServeError> {
    let mut untold = None;
    let outcome = live(config, env, &mut untold).await;
    if let (Err(_), Some(password)) = (&outcome, &untold) {
        cli::terminal::print_line(&welcome::made_in_vain(password));
    }
    outcome
}

async fn live(config: &Config, env: &Environment, untold: &mut Option<String>) -> Result<(), ServeError> {
    let mut signals = Signals(env.process.stop_signals().map_err(ServeError::Process)?);
    if let Some(database) = &config.cluster.database {
        return roles::live(config, database, env, untold, &mut signals).await;
    }
    let enter = async {
        recovery::heal(config, env).await?;
        recovery::refuse_lost_disk(config, env).await?;
        entry::Entry::make(config, env).await
    };
    let entry = tokio::select! {
        entry = Box::pin(enter) => entry?,
        () = signals.next() => return Ok(()),
    };
    let (server, ports) = Ports::take(config, env).await?;
    let node = Node::open(config, env, untold).await?;
    // The lookup lives as long as the process, and must not keep the store open.
    let site = Arc::downgrade(&node.handles.site);
    let _export = traces::export(&node.handles, move || site.upgrade());
    let acme = ports.attach(&node)?;
    entry.report_to(&node.handles.site);
    let server = server.with_socket(&config.storage.data.join(cli::SOCKET))?;
    let setup = setup::listen(&config.storage.data);
    node.start_workers().await;
    let part = MeshRuntime::take(node.runtime_config(config)).await?;
    ports.pass_peers_to(Some(&part));
    server.serve(&node.app, &node.requests)?;
    node.keep_renewed(acme);
    node.app.readiness().ready();
    node.announce(&ports.bound);
    *untold = None;
    let reopening = tokio::select! {
        reopening = signals.next_or_failure(&node.storage) => reopening,
        () = Box::pin(setup::until_changed(&node, setup.as_ref())) => Some(0),
        () = node.services.upgrade.until_restart() => {
            node.app.readiness().restarting();
            Some(0)
        }
    };
    signals.unless_repeated(node.stop(config, &part), reopening).await
}

fn addresses(bound: &BoundAddresses) -> Vec<String> {
    let scheme = if bound.tls { "https" } else { "http" };
    let telemetry = bound.telemetry.map(|address| format!("http://{address}"));
    std::iter::once(format!("{scheme}://{}", bound.main)).chain(telemetry).collect()
}

/// The files that hold this node's identity.
fn identity_files(config: &Config, env: &Environment) -> IdentityFiles {
    let (fs, entropy) = (Arc::clone(&env.fs), Arc::clone(&env.entropy));
    IdentityFiles { fs, data: config.storage.data.clone(), entropy }
}

fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Writes the address file atomically, by a rename. Without an address, removes the file.
fn write_address(fs: &dyn FileSystem, file: &Path, url: Option<&str>) -> io::Result<()> {
    let Some(url) = url else {
        return if fs.file_len(file)?.is_some() { fs.remove_file(file) } else { Ok(()) };
    };
    let part = PathBuf::from(format!("{}.part", file.display()));
    let handle = fs.open(&part, Access::Create)?;
    handle.set_len(0)?;
    handle.write_all_at(format!("{url}\n").as_bytes(), 0)?;
    fs.rename(&part, file)
}

/// The stream of SIGTERM and SIGINT signals.
struct Signals(mpsc::Receiver<()>);

impl Signals {
    /// Awaits the node's stop, or the next signal.
    async fn unless_repeated(
        &mut self,
        stop: impl Future<Output = Result<(), ServeError>>,
        mut reopening: Option<u32>,
    ) -> Result<(), ServeError> {
        tracing::info!("stopping: running requests may finish; a second signal stops the node immediately");
        let mut stop = std::pin::pin!(stop);
        loop {
            tokio::select! {
                outcome = &mut stop => return reopening.map_or(outcome, |count| Err(ServeError::Reopening(count))),
                () = self.next() => reopening = None,
            }
            // A service manager signals both the launcher and its child. The launcher takes the second signal.
            if !upgrade::launcher::is_launched() {
                tracing::warn!("stopped at once");
                return Err(ServeError::Aborted);
            }
        }
    }

    /// Awaits a signal, or the time to reopen a failed store.
    async fn next_or_failure(&mut self, storage: &NodeStorage) -> Option<u32> {
        tokio::select! {
            () = self.next() => None,
            count = reopening::until_due(storage) => Some(count),
        }
    }

    async fn next(&mut self) {
        if self.0.recv().await.is_none() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests;
