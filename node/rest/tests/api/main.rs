//! Tests of the HTTP server over real connections, on a loopback port with temporary storage.
#![cfg(test)]
#![recursion_limit = "256"]

mod all_robots;
mod audit;
mod batch;
mod behind;
mod bodies;
mod cached;
mod connections;
mod console;
mod content;
mod costs;
mod detours;
mod findings;
mod garbage;
mod gates;
mod governed;
mod inspect;
mod job_forms;
mod job_service;
mod kinds;
mod labelled;
mod list_queries;
mod listings;
mod live;
mod login;
mod matrix;
mod operation;
mod overview;
mod patterns;
mod preheat;
mod programs;
mod projects;
mod reach;
mod read_only;
mod registries;
mod requests;
mod scale;
mod search;
mod second_ways;
mod sendfile;
mod sessions;
mod set_tag;
mod settings;
mod shares;
mod undelete;
mod unknown_fields;
mod unseen;
mod users;
mod warnings;
mod webhooks;

use std::sync::Arc;
use std::time::Duration;

use ::audit::AuditTrail;
use auth::{AuthRules, Authenticator, ClientSecret, OpenAuth};
use base::config::{Config, Period, ProjectCreation};
use base::os::scratch::Scratch;
use base::os::{RealClock, RealDisk, RealEntropy, RealNetwork};
use base::telemetry::Metrics;
use base::workers::TaskScope;
use base64::Engine as _;
use cache::{LocalUpstreamSettings, OpenProxyCache, ProxyCache};
use features::{FeatureParts, Services};
use jobs::Jobs;
use model::Model;
use node_rest::RestApi;
use protocol::io::{Clock, Entropy, FileSystem};
use protocol::{Digest, Timestamp};
use resources::Resources;
use server::{AppState, HttpParts, Server};
use storage::audit::{Audit, AuditLog, AuditParts};
use storage::blobs::BlobStore;
use storage::blobs::files::FileBlobs;
use storage::blobs::memory::MemoryBlobs;
use storage::meta::redb::OpenMetaStore;
use storage::meta::{AuditContext, MetaStore, StoredProject};
use storage::snapshots::Snapshots;
use storage::state_file::StateFile;
use storage::store::Store;
use storage::uploads::testing::TestDisk;
use storage::{DiskLimits, DiskSpace, Health};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use transfer::{OpenTransfers, Transfers};
use wiring::{Handles, Registrations};

const PASSWORD: &str = "Correct horse 1";

/// A node's HTTP server on a loopback port.
struct Edge {
    model: Arc<Model>,
    address: std::net::SocketAddr,
    app: Arc<AppState>,
    api: Arc<RestApi>,
    services: Services,
    jobs: Arc<Jobs>,
    scope: TaskScope,
    health: Health,
    fetch: Transfers,
    site: Arc<site::Site>,
    dir: Scratch,
    _test_disk: TestDisk,
}

/// Its writer has a scope of its own, which outlives the requests.
fn open_meta(dir: &Scratch, health: &Health) -> MetaStore {
    MetaStore::open(OpenMetaStore {
        fs: Arc::new(RealDisk),
        path: dir.path("meta.redb"),
        cache: 1 << 20,
        sync: false,
        health: health.clone(),
        author: storage::meta::tests_author(),
        scope: TaskScope::new(),
    })
    .unwrap()
}

fn audit(store: &Arc<Store>, dir: &Scratch, scope: &TaskScope) -> Arc<Audit> {
    let (fs, dir): (Arc<dyn FileSystem>, _) = (Arc::new(RealDisk), dir.path("audit"));
    let log = AuditLog::open(Arc::clone(&fs), dir.clone(), Health::new()).unwrap();
    let (store, clock, scope) = (Arc::clone(store), Arc::new(RealClock::new()), scope.clone());
    Audit::new(AuditParts { log, fs, dir, sync: false, store, clock, scope })
}

async fn public_project(meta: &MetaStore) {
    let act = AuditContext { actor: "test".into(), at: Timestamp(1), request: "r".into(), via: Default::default() };
    let project = StoredProject { name: "open".parse().unwrap(), public: true, sparse: false, created: Timestamp(1) };
    assert!(meta.create_project(project, act).await.unwrap());
}

impl Edge {
    async fn start() -> Self {
        Self::with(Config::default()).await
    }

    async fn with(config: Config) -> Self {
        Self::at(config, Arc::new(RealClock::new())).await
    }

    /// Starts a node whose accounts use the clock `time`; its connections use the real one.
    async fn at(config: Config, time: Arc<dyn Clock>) -> Self {
        Self::open(config, time, false).await
    }

    /// Starts a node whose blobs are real files.
    async fn on_disk(time: Arc<dyn Clock>) -> Self {
        Self::open(Config::default(), time, true).await
    }

    async fn open(mut config: Config, time: Arc<dyn Clock>, has_files: bool) -> Self {
        config.http.listen = "127.0.0.1:0".into();
        let (dir, scope) = (Scratch::new(), TaskScope::new());
        let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
        let entropy: Arc<dyn Entropy> = Arc::new(RealEntropy);
        auth::use_quick_verifiers();
        let test_disk = TestDisk::new();
        let health = test_disk.health.clone();
        let meta = Arc::new(open_meta(&dir, &health));
        let blobs: Arc<dyn BlobStore> = if has_files {
            let fs = Arc::new(RealDisk);
            Arc::new(FileBlobs::open(fs, dir.root(), Arc::clone(&time), scope.clone(), health.clone()).unwrap())
        } else {
            Arc::new(MemoryBlobs::new(Arc::clone(&clock)))
        };
        let store = test_disk.store(Arc::clone(&meta), blobs);
        public_project(store.meta()).await;
        let rules =
            AuthRules { token_ttl: Duration::from_secs(300), cache_ttl: Duration::from_secs(3600), password_checks: 2 };
        let model = Model::open(Arc::clone(&store), scope.clone()).unwrap();
        let auth = OpenAuth {
            store: Arc::clone(&store),
            model: Arc::clone(&model),
            clock: Arc::clone(&time),
            entropy: Arc::clone(&entropy),
            tasks: scope.clone(),
            rules,
        };
        let (authenticator, _) = Authenticator::open(auth, Some(ClientSecret::new(PASSWORD))).await.unwrap();
        let records = site::records::SiteRecords::open(Arc::clone(&store), Arc::clone(&model), Arc::clone(&clock));
        let identity_files = storage::identity::IdentityFiles {
            fs: Arc::new(RealDisk),
            data: dir.root().into(),
            entropy: Arc::clone(&entropy),
        };
        let certificates = site::certificates::Certificates::open(
            identity_files.clone(),
            Vec::new(),
            None,
            Arc::new(base::os::CorrectedClock::new(Arc::clone(&clock))),
            Arc::clone(&entropy),
        );
        let certificates = certificates.unwrap();
        let mesh = site::Site::new(site::OpenSite {
            store: Arc::clone(&store),
            records: records.unwrap(),
            identity_files,
            time: Arc::new(base::os::CorrectedClock::new(Arc::clone(&clock))),
            entropy: Arc::clone(&entropy),
            certificates: Arc::clone(&certificates),
            advertised: Vec::new(),
        });
        let fetch = Transfers::new(OpenTransfers {
            store: Arc::clone(&store),
            model: Arc::clone(&model),
            site: Arc::clone(&mesh),
            scope: scope.clone(),
            clock: Arc::clone(&clock),
        });
        let cache = ProxyCache::open(OpenProxyCache {
            store: Arc::clone(&store),
            model: Arc::clone(&model),
            fetch: fetch.clone(),
            clock: Arc::clone(&clock),
            entropy: Arc::clone(&entropy),
            fs: Arc::new(RealDisk),
            network: Arc::new(RealNetwork),
            scope: scope.clone(),
            own: LocalUpstreamSettings::default(),
            most: None,
            note: StateFile::at(Arc::new(RealDisk), dir.root(), "caches"),
        });
        let fs: Arc<dyn FileSystem> = Arc::new(RealDisk);
        fs.create_dir_all(&dir.path("snapshots")).unwrap();
        let snapshots = Snapshots::new(meta, Arc::clone(&fs), dir.path("snapshots"), 3, scope.clone());
        let limits = DiskLimits { ballast: 0, refuse_uploads_at: 100, keep_free: 0 };
        config.projects.create = ProjectCreation::Push;
        let audit = AuditTrail::new(audit(&store, &dir, &scope), Arc::clone(&model), Arc::clone(&time), &*entropy);
        let handles = Handles {
            supervisor: base::workers::Supervisor::default(),
            role: wiring::Role::Leader,
            cluster: None,
            config: Arc::new(config.clone()),
            disk: DiskSpace::open(fs, dir.root().into(), limits, Arc::clone(&clock)).unwrap(),
            model: Arc::clone(&model),
            site: Arc::clone(&mesh),
            transfers: fetch.clone(),
            cache,
            jobs: Jobs::new(Arc::clone(&store), Arc::clone(&clock), scope.clone()),
            resources: Resources::new(
                Arc::clone(&store),
                Arc::clone(&model),
                Arc::clone(&mesh),
                Arc::clone(&audit),
                Arc::clone(&time),
                Arc::clone(&entropy),
            ),
            metrics: Arc::new(Metrics::new()),
            clock: time,
            scope: scope.clone(),
            store,
            audit,
            entropy,
        };
        let mut registrations = Registrations::new(scope.clone(), Arc::clone(&handles.metrics));
        let authenticator = Arc::new(authenticator);
        let secret = protocol::identity::NodeSecret::from_seed([1; 32]);
        let programs = upgrade::Programs::at(Arc::new(RealDisk), &config.storage.data);
        let parts = FeatureParts { authenticator: &authenticator, snapshots, migration: None, secret, programs };
        let services = Services::new(&handles, parts, &mut registrations);
        let mut unscheduled = config.clone();
        unscheduled.gc.every = Period(Duration::ZERO);
        services.admin.open_jobs(registrations.jobs, &unscheduled).await.unwrap();
        let api = RestApi::new(services.clone());
        let parts = api.http_parts(&handles, authenticator, health.clone());
        let app = AppState::new(HttpParts { clock: Arc::clone(&clock), ..parts });
        let server =
            Server::bind(&config.http, &config.limits, Some(&dir.path("s")), clock, certificates).await.unwrap();
        let address = server.bound().main;
        server.serve(&app, &scope).unwrap();
        app.readiness().ready();
        Self {
            model,
            address,
            app,
            api,
            services,
            jobs: handles.jobs,
            scope,
            health,
            fetch,
            site: mesh,
            dir,
            _test_disk: test_disk,
        }
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    /// Sends a request as it stands and reads to the end of the connection.
    async fn raw(&self, request: impl AsRef<[u8]>) -> Answer {
        let mut stream = self.connect().await;
        stream.write_all(request.as_ref()).await.unwrap();
        let mut bytes = Vec::new();
        let read = stream.read_to_end(&mut bytes);
        // A limit for hangs. Beside the other stages of CI, a request can take over ten times as long as alone.
        let _ = tokio::time::timeout(Duration::from_secs(120), read).await.unwrap();
        Answer::read(&bytes)
    }

    /// A request with `headers` (each ending in CRLF) and a body of known length.
    async fn send(&self, method: &str, target: &str, headers: &str, body: &[u8]) -> Answer {
        let length = if body.is_empty() && method == "GET" {
            String::new()
        } else {
            format!("Content-Length: {}\r\n", body.len())
        };
        let mut request =
            format!("{method} {target} HTTP/1.1\r\nHost: reg.example\r\nConnection: close\r\n{length}{headers}\r\n")
                .into_bytes();
        request.extend_from_slice(body);
        self.raw(request).await
    }

    /// As the administrator.
    async fn admin(&self, method: &str, target: &str, headers: &str, body: &[u8]) -> Answer {
        self.send(method, target, &format!("{}{headers}", basic()), body).await
    }

    /// Drains pending events to the audit log.
    async fn drain(&self) {
        self.services.audit.log().drain().await.unwrap();
    }

    async fn push_blob(&self, name: &str, bytes: &[u8]) -> Digest {
        let digest = Digest::sha256(bytes);
        let pushed = self.admin("POST", &format!("/v2/{name}/blobs/uploads/?digest={digest}"), "", bytes).await;
        assert_eq!(pushed.status, 201, "{pushed:?}");
        digest
    }
}

fn basic() -> String {
    let encoded = base64::engine::general_purpose::STANDARD.encode(format!("admin:{PASSWORD}"));
    format!("Authorization: Basic {encoded}\r\n")
}

#[derive(Debug)]
struct Answer {
    status: u16,
    head: String,
    body: Vec<u8>,
}

impl Answer {
    fn read(bytes: &[u8]) -> Self {
        let end = bytes.windows(4).position(|w| w == b"\r\n\r\n").unwrap_or(bytes.len());
        let head = String::from_utf8_lossy(&bytes[..end]).into_owned();
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
        Self { status, head, body: bytes.get(end + 4..).unwrap_or_default().to_vec() }
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().skip(1).find_map(|line| {
            let (key, value) = line.split_once(": ")?;
            key.eq_ignore_ascii_case(name).then_some(value)
        })
    }

    fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap()
    }
}

fn quick() -> Config {
    let mut config = Config::default();
    config.limits.head_timeout = Period(Duration::from_millis(300));
    config.limits.idle_timeout = Period(Duration::from_millis(500));
    config.limits.connections_per_address = 4;
    config.http.drain = Period(Duration::from_millis(500));
    config
}

fn pattern(len: usize) -> Vec<u8> {
    (0..len).map(|n| (n % 251) as u8).collect()
}
