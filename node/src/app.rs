//! Wires the modules together: the only file that depends on all of them.
//!
//! Startup: bind the ports, lock the data directory, recover storage, load accounts and rules, then report ready.
//! Shutdown: report not ready, accept no new connections, let running requests finish or time out, stop the workers,
//! flush events to the audit log, close storage. A second signal aborts without waiting.

mod data_directory;
mod entry;
mod founding;
mod mesh_runtime;
mod metrics;
mod opened_storage;
mod ports;
mod pre_join;
mod recovery;
mod seeds;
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
use base::os::{CorrectedClock, NoSync, RealClock, RealDisk, RealEntropy, RealNetwork};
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
use site::services::PeerProtocols;
use site::{OpenSite, Site};
use storage::Health;
use storage::audit::{Audit, AuditError, AuditLog, AuditParts};
use storage::blobs::files::FileBlobs;
use storage::disk_space::{DiskLimits, DiskSpace};
use storage::identity::{self, IdentityError, IdentityFiles};
use storage::layout::{LOCK, METADATA, SERIES};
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
use wiring::{Handles, Registrations};

use mesh_runtime::{MeshRuntime, MeshRuntimeConfig};
use workers::{Drain, drain_audit};

pub use opened_storage::OpenedStorage;
pub use recovery::rebuild_index;
pub use sites::{MeshStart, join_mesh};

/// The environment variable with the administrator's password.
const PASSWORD_VARIABLE: &str = "PORTOLAN_ADMIN_PASSWORD";

/// The file name prefix under which a rebuild keeps the metadata it replaced.
const SET_ASIDE: &str = "meta.redb.before-";

/// Longest wait for background work to end after the last request.
const WORKERS_END: Duration = Duration::from_secs(20);

/// A node's environment: file system, clock and randomness.
#[derive(Clone, Debug)]
pub struct Environment {
    /// The disk.
    pub fs: Arc<dyn FileSystem>,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
}

impl Environment {
    /// The real environment.
    #[must_use]
    pub fn real() -> Self {
        Self { fs: Arc::new(RealDisk), clock: Arc::new(RealClock::new()), entropy: Arc::new(RealEntropy) }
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
    telemetry::logs::init(&config.log)?;
    let env = world_for(config, env);
    let runtime = runtime()?;
    let outcome = runtime.block_on(run(config, &env));
    // Threads that hang in the kernel must not keep the process alive: their state is recovered at the next start.
    runtime.shutdown_timeout(Duration::from_secs(1));
    outcome
}

fn world_for(config: &Config, env: &Environment) -> Environment {
    match config.storage.sync {
        config::Sync::On => env.clone(),
        config::Sync::Off => {
            tracing::warn!("storage.sync is off: a power cut loses acknowledged pushes");
            Environment { fs: Arc::new(NoSync::<dyn FileSystem>::new(Arc::clone(&env.fs))), ..env.clone() }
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
    let mut signals = Signals::listen().map_err(ServeError::Process)?;
    let entry = tokio::select! {
        entry = Box::pin(entry::Entry::make(config, env)) => entry?,
        () = signals.next() => return Ok(()),
    };
    let proxy = config.proxy.outbound().unwrap_or_default();
    for cause in proxy.iter().flat_map(|proxy| &proxy.ignored) {
        tracing::warn!(cause, "a proxy variable is ignored");
    }
    let acme = config.http.acme.as_ref().map(|table| acme::AcmeSettings::read(table, proxy, &*env.fs)).transpose()?;
    let certificates = Arc::new(ports::Awaited::default());
    let server = ports::take(config, &env.clock, &certificates).await?;
    let node = Node::open(config, env, untold).await?;
    let _export = traces::export(&node.handles);
    let open = |settings| {
        AcmeClient::open(settings, identity_files(config, env), Arc::clone(&node.env.clock), node.workers.clone())
    };
    let acme = acme.map(open).transpose()?;
    match &acme {
        Some(acme) => certificates.are(Arc::<AcmeClient>::clone(acme)),
        None => certificates.are(Arc::<Certificates>::clone(node.services.site.certificates())),
    }
    if let Some(source) = server.certificate() {
        node.services.site.serves_https(source);
    }
    entry.report_to(&node.handles.site);
    let env = &node.env;
    let server = server.with_socket(&config.storage.data.join(cli::SOCKET))?;
    let bound = server.bound().clone();
    node.services.admin.listens_on(addresses(&bound));
    node.start_workers().await;
    let part = MeshRuntime::take(node.runtime_config(config)).await?;
    let server = if config.mesh.https.is_some() { server.with_peers(part.peers()) } else { server };
    server.serve(&node.app, &node.requests)?;
    if let Some(acme) = acme {
        let mut registrations = node.registrations.lock();
        registrations.worker("certificate by ACME", &acme, AcmeClient::keep_renewed);
        registrations.workers.start();
    }
    node.app.readiness().ready();
    node.announce(config, env, &bound);
    *untold = None;
    tracing::info!(listen = ?addresses(&bound), "ready");
    signals.next().await;
    tracing::info!("stopping: running requests may finish; a second signal stops the node immediately");
    tokio::select! {
        outcome = node.stop(config, &part) => outcome,
        () = signals.next() => {
            tracing::warn!("stopped at once");
            Err(ServeError::Aborted)
        }
    }
}

fn addresses(bound: &BoundAddresses) -> Vec<String> {
    let scheme = if bound.tls { "https" } else { "http" };
    let telemetry = bound.telemetry.map(|address| format!("http://{address}"));
    std::iter::once(format!("{scheme}://{}", bound.main)).chain(telemetry).collect()
}

/// A node, opened and not yet listening.
struct Node {
    app: Arc<AppState>,
    handles: Handles,
    services: Services,
    /// The workers and peer protocols that have not been started.
    registrations: Mutex<Registrations>,
    /// Peers are served for as long as this is held.
    protocols: OnceLock<Arc<PeerProtocols>>,
    secret: NodeSecret,
    /// The environment it was opened in, with the corrected clock.
    env: Environment,
    /// Requests and the tasks they start.
    requests: TaskScope,
    /// Periodic tasks.
    workers: TaskScope,
    /// The writer of the metadata.
    engines: TaskScope,
    password: AdminPassword,
    first_start: bool,
    _lock: Arc<dyn File>,
}

impl Node {
    /// Opens a node. A generated password is put into `made` at once, so it survives any later failure.
    async fn open(config: &Config, env: &Environment, made: &mut Option<String>) -> Result<Self, ServeError> {
        let requests = TaskScope::new();
        let time = Arc::new(CorrectedClock::new(Arc::clone(&env.clock)));
        let env = &Environment { clock: Arc::<CorrectedClock>::clone(&time), ..env.clone() };
        let first_start = env.fs.file_len(&config.storage.data.join(METADATA)).ok().flatten().is_none();
        let data = &config.storage.data;
        data_directory::make(&*env.fs, data)?;
        let opened = OpenedStorage::open(config, env, &requests)?;
        data_directory::warn_if_open(data);
        let OpenedStorage { store, disk, snapshots, health, audit, engines, secret, _lock } = opened;
        let model = Model::open(Arc::clone(&store), requests.clone()).await?;
        let is_founder = store.meta().membership().is_founder();
        if is_founder {
            model.make_library(&*env.entropy).await?;
        }
        let (authenticator, password) = open_auth(config, env, (&store, &model), &requests).await?;
        *made = password.as_ref().map(|password| password.reveal().to_owned());
        let records = SiteRecords::open(Arc::clone(&store), Arc::clone(&model), Arc::clone(&env.clock)).await?;
        let site = Site::new(OpenSite {
            certificates: open_certificates(config, env, &store)?,
            store: Arc::clone(&store),
            records,
            identity_files: identity_files(config, env),
            time,
            entropy: Arc::clone(&env.entropy),
            advertised: mesh_runtime::advertised(config),
        });
        site.open_catch_up(first_start && !is_founder).await?;
        let audit = Audit::new(AuditParts {
            log: audit,
            fs: Arc::clone(&env.fs),
            dir: config.storage.data.join("audit"),
            sync: config.storage.sync == config::Sync::On,
            store: Arc::clone(&store),
            clock: Arc::clone(&env.clock),
            scope: requests.clone(),
        });
        let fetch = Transfers::new(OpenTransfers {
            store: Arc::clone(&store),
            model: Arc::clone(&model),
            site: Arc::clone(&site),
            scope: requests.clone(),
            clock: Arc::clone(&env.clock),
        });
        let cache = open_cache(config, env, (&store, &model, &fetch), &requests).await?;
        let migration = pre_join::open(config, env, &engines).transpose().map(|earlier| {
            // The mesh has the current data, and serving that is better than not starting.
            let earlier = earlier.map_err(|error| {
                tracing::error!(%error, "this node's data from before it joined can't be read");
                format!(
                    "this node's data from before it joined can't be read: {error}. Restore earlier/meta.redb from \
                     a copy and restart, or discard the data: portolan mesh migration --end"
                )
            });
            let (fs, data) = (Arc::clone(&env.fs), data.clone());
            Migration::new(OpenMigration {
                earlier,
                forget: Box::new(move || pre_join::forget(&*fs, &data)),
                store: Arc::clone(&store),
                model: Arc::clone(&model),
                site: Arc::clone(&site),
                secret: secret.clone(),
                clock: Arc::clone(&env.clock),
                entropy: Arc::clone(&env.entropy),
                scope: requests.clone(),
            })
        });
        let (clock, entropy) = (Arc::clone(&env.clock), Arc::clone(&env.entropy));
        let audit = AuditTrail::new(audit, Arc::clone(&model), Arc::clone(&clock), &*entropy);
        let resources = Resources::new(
            Arc::clone(&store),
            Arc::clone(&model),
            Arc::clone(&site),
            Arc::clone(&audit),
            Arc::clone(&clock),
            Arc::clone(&entropy),
        );
        let authenticator = Arc::new(authenticator.reaching(Arc::clone(&site), Arc::new(RealNetwork)));
        let handles = Handles {
            config: Arc::new(config.clone()),
            jobs: Jobs::new(Arc::clone(&store), Arc::clone(&clock), requests.clone()),
            metrics: Arc::new(Metrics::new()),
            scope: requests.clone(),
            store,
            disk,
            model,
            site,
            transfers: fetch,
            cache,
            audit,
            resources,
            clock,
            entropy,
        };
        let workers = TaskScope::new();
        let mut registrations =
            Registrations::new(workers.clone(), Arc::clone(&env.clock), Arc::clone(&handles.metrics));
        let parts = FeatureParts { authenticator: &authenticator, snapshots, migration, secret: secret.clone() };
        let services = Services::new(&handles, parts, &mut registrations);
        handles.metrics.add(metrics::Tasks([requests.clone(), workers.clone(), engines.clone()]));
        services.admin.apply_settings();
        services.admin.open_series(StateFile::at(Arc::clone(&env.fs), data, SERIES)).await;
        services.scanning.open_scanning(config).await;
        services.admin.open_jobs(std::mem::take(&mut registrations.jobs), config).await?;
        let app = AppState::new(RestApi::new(services.clone()).http_parts(&handles, authenticator, health));
        let password = password.map_or(AdminPassword::Given, |made| AdminPassword::Made(made.reveal().into()));
        Ok(Self {
            registrations: Mutex::new(registrations),
            protocols: OnceLock::new(),
            app,
            handles,
            services,
            secret,
            env: env.clone(),
            requests,
            workers,
            engines,
            password,
            // A site that joined has the accounts of its mesh, and shows no welcome message.
            first_start: first_start && is_founder,
            _lock,
        })
    }

    /// Returns the configuration of the mesh runtime.
    fn runtime_config(&self, config: &Config) -> MeshRuntimeConfig {
        MeshRuntimeConfig {
            config: Arc::new(config.clone()),
            env: self.env.clone(),
            site: Arc::clone(&self.handles.site),
            secret: self.secret.clone(),
            admin: Arc::clone(&self.services.admin),
            store: Arc::clone(&self.handles.store),
            model: Arc::clone(&self.handles.model),
            scope: self.requests.clone(),
        }
    }

    /// Writes the address file for programs, and prints the address for users. A full disk does not prevent the start:
    /// pulls still work, and deletes free space.
    fn announce(&self, config: &Config, env: &Environment, bound: &BoundAddresses) {
        let address = WelcomeAddress::of(config, bound.main, &host_name());
        self.services.webhooks.listens_at(address.url.clone(), address.is_guess.then(|| address.registry.clone()));
        let mut own = config.clone();
        own.http.public_url = None;
        self.services.scanning.open_to_adapters(AdapterAccess {
            public_url: address.url.clone(),
            internal_url: WelcomeAddress::of(&own, bound.main, &host_name()).url,
            passes: self.app.scanner_passes(),
        });
        self.handles.store.make_room();
        let main = format!("{}://{}", if bound.tls { "https" } else { "http" }, bound.main);
        let cache = bound.mirror.map(|cache| format!("http://{cache}"));
        for (name, url) in [(cli::ADDRESS, Some(main)), (cli::MIRROR_ADDRESS, cache)] {
            let file = config.storage.data.join(name);
            if let Err(error) = write_address(&*env.fs, &file, url.as_deref()) {
                tracing::warn!(file = %file.display(), %error, "this node's address file can't be written");
            }
        }
        let data = config.storage.data.display().to_string();
        let text = match (&self.password, self.first_start) {
            (AdminPassword::Made(_), _) | (AdminPassword::Given, true) => {
                welcome::first_start(&address, &data, &self.password)
            }
            (AdminPassword::Given, false) => welcome::started(&address, &data),
        };
        cli::terminal::print_line(&text);
    }

    async fn stop(&self, config: &Config, part: &MeshRuntime) -> Result<(), ServeError> {
        self.app.readiness().draining();
        part.leave().await;
        // The server closes remaining connections after its own timeout; the rest is for work that outlives its
        // request.
        let mut left = self.requests.stop(config.http.drain.0 + WORKERS_END).await;
        left += self.workers.stop(WORKERS_END).await;
        self.services.placement.save_pull_counts().await;
        self.handles.cache.maintain(true).await;
        self.services.admin.sample_series(self.app.metrics()).await;
        let admin = Arc::clone(&self.services.admin);
        let _ = TaskScope::new().run_blocking("write the series", move || admin.save_series()).await;
        self.handles.audit.log().end_counting();
        drain_audit(TaskScope::new(), Arc::clone(self.handles.audit.log()), Drain::IfAnyWaits).await;
        left += self.engines.stop(WORKERS_END).await;
        tracing::info!(left, "stopped");
        if left == 0 { Ok(()) } else { Err(ServeError::Aborted) }
    }
}

/// The files that hold this node's identity.
fn identity_files(config: &Config, env: &Environment) -> IdentityFiles {
    let (fs, entropy) = (Arc::clone(&env.fs), Arc::clone(&env.entropy));
    IdentityFiles { fs, data: config.storage.data.clone(), entropy }
}

/// Opens the certificates that are presented to clients when the mesh's own CA vouches for this site.
fn open_certificates(config: &Config, env: &Environment, store: &Store) -> Result<Arc<Certificates>, ServeError> {
    let membership = store.meta().membership();
    let begins = membership.is_founder().then(|| MeshId::of(&membership.root));
    let (clock, entropy) = (Arc::clone(&env.clock), Arc::clone(&env.entropy));
    // Invalid hosts were rejected with the configuration.
    let names = config.http.hosts().unwrap_or_default();
    Ok(Certificates::open(identity_files(config, env), names, begins, clock, entropy)?)
}

async fn open_auth(
    config: &Config,
    env: &Environment,
    (store, model): (&Arc<Store>, &Arc<Model>),
    tasks: &TaskScope,
) -> Result<(Authenticator, Option<ClientSecret>), ServeError> {
    // A Kubernetes Secret made from a file ends with a line break.
    let set = std::env::var(PASSWORD_VARIABLE).ok().map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
    let set = set.filter(|text| !text.is_empty()).map(ClientSecret::new);
    let parts = OpenAuth {
        store: Arc::clone(store),
        model: Arc::clone(model),
        clock: Arc::clone(&env.clock),
        entropy: Arc::clone(&env.entropy),
        tasks: tasks.clone(),
        rules: AuthRules {
            token_ttl: config.auth.token_ttl.0,
            cache_ttl: config.auth.credential_cache.0,
            password_checks: config.limits.password_checks as usize,
        },
    };
    Ok(Authenticator::open(parts, set).await?)
}

/// Opens the proxy cache, with this node's local settings for upstreams.
async fn open_cache(
    config: &Config,
    env: &Environment,
    (store, model, fetch): (&Arc<Store>, &Arc<Model>, &Transfers),
    scope: &TaskScope,
) -> Result<ProxyCache, ServeError> {
    let invalid = |error: String| ServeError::Process(io::Error::new(io::ErrorKind::InvalidInput, error));
    let through = config.proxy.outbound().map_err(|error| invalid(format!("proxy.through {error}")))?;
    let parts = OpenProxyCache {
        store: Arc::clone(store),
        model: Arc::clone(model),
        fetch: fetch.clone(),
        clock: Arc::clone(&env.clock),
        entropy: Arc::clone(&env.entropy),
        fs: Arc::clone(&env.fs),
        network: Arc::new(RealNetwork),
        scope: scope.clone(),
        own: LocalUpstreamSettings { credentials: config.proxy.credentials.clone(), through },
        most: Some(config.proxy.cache.0).filter(|most| *most > 0),
        note: StateFile::at(Arc::clone(&env.fs), &config.storage.data, "caches"),
    };
    let opened = scope.run_blocking("read what the caches hold", move || ProxyCache::open(parts)).await;
    opened.map_err(|lost| invalid(lost.to_string()))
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
    #[expect(clippy::disallowed_methods, reason = "it lives as long as the process, before and after every scope")]
    fn listen() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        let (sender, receiver) = mpsc::channel(2);
        for kind in [SignalKind::terminate(), SignalKind::interrupt()] {
            let (mut stream, sender) = (signal(kind)?, sender.clone());
            tokio::spawn(async move { while stream.recv().await.is_some() && sender.send(()).await.is_ok() {} });
        }
        // Hooks that renew certificates send it, and the files are read again without it. In a terminal it still ends the node.
        if !io::IsTerminal::is_terminal(&io::stdout()) {
            drop(signal(SignalKind::hangup())?);
        }
        Ok(Self(receiver))
    }

    async fn next(&mut self) {
        if self.0.recv().await.is_none() {
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests;
