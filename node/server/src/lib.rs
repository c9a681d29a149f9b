//! The HTTP server: listeners, authentication, `/v2/`, tokens and the probes. All other paths go to an [`Api`].
//!
//! [`Server`] owns the listeners and the connections. [`respond()`] takes every request through the same steps: an id,
//! authentication, routing, the handler, metrics and the log line. A handler reaches the registry only with a permit,
//! so a route without authorisation does not compile.

// The future of a pull nests those of the cache and its client.
#![recursion_limit = "256"]

mod acme;
pub mod body;
pub mod budget;
mod buffer_pool;
pub mod challenge;
pub mod client;
mod connection_limits;
mod connections;
pub mod context;
mod counted;
pub mod credentials;
pub mod error;
mod following;
mod health;
mod http2;
pub mod list_queries;
pub mod nodes;
mod operator;
mod page;
pub mod query;
pub mod read_only;
pub mod refusals;
mod respond;
mod sendfile;
mod server;
pub mod through;
mod tls;
pub mod token;
mod trace;
pub mod traffic;
pub mod v2;
mod wake_filter;

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use audit::AuditTrail;
use auth::Authenticator;
use auth::policy::Authorizer;
use base::config::Config;
use base::telemetry::{Metrics, RequestIds};
use base::workers::TaskScope;
use base::workers::slots::{WorkLimits, WorkSlots};
use model::Model;
use projects::Projects;
use protocol::io::{Clock, Entropy};
use protocol::{Reference, RepositoryName};
use registry::Registry;
use site::Site;
use storage::Health;

pub use connections::PeerAcceptor;
pub use respond::respond;
pub use server::{BindError, BoundAddresses, Server};

/// Pushes of large manifests at the same time. The memory budget bounds the bytes of those that wait.
const LARGE_PUSHES: WorkLimits = WorkLimits { slots: 8, slots_each: 1, waiting: 1024, waiting_each: 256 };

/// An HTTP response.
pub type Response = http::Response<body::Body>;

/// The operator's settings for the HTTP server.
#[derive(Clone, Debug)]
pub struct HttpSettings {
    /// `scheme://host[:port]` of the URL clients use, without a trailing slash; unset: their `Host` header.
    pub public_url: Option<String>,
    /// The proxies that are trusted to report a client's address.
    pub proxies: client::Proxies,
    /// The idle timeout of a body.
    pub idle: Duration,
    /// Most items a page of a listing has.
    pub page: usize,
    /// The whole configuration that the node was started with.
    pub config: Arc<Config>,
}

impl HttpSettings {
    /// The settings of a configuration.
    #[must_use]
    pub fn new(config: &Config) -> Self {
        let Config { http, limits, .. } = config;
        let public_url = http.public_url.as_ref().map(|url| url.trim_end_matches('/').to_owned());
        // Invalid networks were rejected when the configuration was read.
        let proxies = client::Proxies::new(http.proxies().unwrap_or_default());
        Self {
            public_url,
            proxies,
            idle: limits.idle_timeout.0,
            page: limits.page as usize,
            config: Arc::new(config.clone()),
        }
    }
}

/// Whether the node accepts requests, as `/readyz` reports it. Starts as "not yet".
#[derive(Debug, Default)]
pub struct Readiness(AtomicU8);

impl Readiness {
    /// Everything is open and recovered.
    pub fn ready(&self) {
        self.0.fetch_max(1, Ordering::Relaxed);
    }

    /// Marks the node as stopping. This is irreversible.
    pub fn draining(&self) {
        self.0.fetch_max(2, Ordering::Relaxed);
    }

    /// Marks the node as stopping for an upgrade, which no long transfer may hold up.
    pub fn restarting(&self) {
        self.0.store(3, Ordering::Relaxed);
    }

    fn is_restarting(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 3
    }

    /// The reason why the node is not ready; `None` if it is.
    #[must_use]
    pub fn not_ready(&self) -> Option<&'static str> {
        match self.0.load(Ordering::Relaxed) {
            0 => Some("starting"),
            1 => None,
            _ => Some("draining"),
        }
    }
}

/// The future of an [`Api`] method.
pub type ApiFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The handler of the paths beside `/v2/` and the probes: the REST API, log-in and the console.
pub trait Api: std::fmt::Debug + Send + Sync {
    /// Answers a request. Returns its label for the metrics, and the response.
    fn answer<'a>(
        self: Arc<Self>,
        call: &'a mut context::RequestContext,
        body: &'a mut body::Receiving,
    ) -> ApiFuture<'a, (&'static str, Result<Response, error::Error>)>;

    /// Answers a client's delete of a manifest or tag. `here` tries it at this site; an authority may have to make it.
    fn delete<'a>(
        self: Arc<Self>,
        call: &'a context::RequestContext,
        image: (&'a RepositoryName, &'a Reference),
        here: ApiFuture<'a, Result<Response, error::Error>>,
    ) -> ApiFuture<'a, Result<Response, error::Error>>;
}

/// The dependencies of the HTTP server; `app` provides them.
#[derive(Debug)]
pub struct HttpParts {
    /// The registry.
    pub registry: Arc<Registry>,
    /// The projects.
    pub projects: Arc<Projects>,
    /// The audit trail.
    pub audit: Arc<AuditTrail>,
    /// This node's membership of its mesh.
    pub site: Arc<Site>,
    /// Projects, accounts and settings.
    pub model: Arc<Model>,
    /// The handler of all other paths.
    pub api: Arc<dyn Api>,
    /// The authorizer.
    pub authorizer: Authorizer,
    /// The authenticator.
    pub authenticator: Arc<Authenticator>,
    /// Whether the store takes writes.
    pub health: Health,
    /// The scope of blocking reads.
    pub scope: TaskScope,
    /// The metrics.
    pub metrics: Arc<Metrics>,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The operator's settings.
    pub settings: HttpSettings,
}

/// Everything a handler can reach. There is one per node, shared by all connections.
#[derive(Debug)]
pub struct AppState {
    /// The dependencies.
    pub parts: HttpParts,
    ids: RequestIds,
    pulls: trace::OpenPulls,
    blocks: buffer_pool::Blocks,
    prepared: v2::PreparedAnswers,
    probes: v2::PullProbes,
    /// Answers that their clients have not read yet.
    pub unread: budget::MemoryBudget,
    /// Request bodies in memory.
    pub collected: budget::MemoryBudget,
    /// The slots for pushes of large manifests.
    pub large_pushes: WorkSlots,
    readiness: Readiness,
    /// The slots for list queries.
    pub list_queries: WorkSlots,
    /// For those of them that wait for manifests of other sites.
    waiting_list_queries: WorkSlots,
    /// The first proxy seen that does not report whether clients use HTTPS.
    silent_proxy: OnceLock<IpAddr>,
    /// The source of the main listener's certificate, once it serves with TLS.
    pub certificate: OnceLock<Arc<dyn ::tls::CertificateSource>>,
    /// The router, in a site with several nodes.
    pub router: OnceLock<nodes::NodeRouter>,
}

impl AppState {
    /// Creates the server's state from `parts`; not ready until [`Readiness::ready`] was called.
    #[must_use]
    pub fn new(parts: HttpParts) -> Arc<Self> {
        let ids = RequestIds::new(&*parts.entropy);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let (blocks, readiness) = (buffer_pool::Blocks::default(), Readiness::default());
        Arc::new(Self {
            parts,
            ids,
            pulls: trace::OpenPulls::default(),
            blocks,
            prepared: v2::PreparedAnswers::default(),
            probes: v2::PullProbes::default(),
            unread: budget::MemoryBudget::default(),
            collected: budget::MemoryBudget::default(),
            large_pushes: WorkSlots::new(LARGE_PUSHES),
            readiness,
            list_queries: list_queries::places(cores),
            waiting_list_queries: WorkSlots::new(list_queries::ASIDE),
            silent_proxy: OnceLock::new(),
            certificate: OnceLock::new(),
            router: OnceLock::new(),
        })
    }

    /// Ends the traces of pulls that have become idle, until the scope stops.
    pub fn end_idle_traces(self: &Arc<Self>, scope: &TaskScope) {
        if spans::is_on() {
            let (app, stop) = (Arc::clone(self), scope.clone());
            scope.spawn("ends of traced pulls", async move { app.pulls.end_idle(&**app.clock(), &stop).await });
        }
    }

    /// The passes of scanners that it accepts.
    #[must_use]
    pub fn scanner_passes(&self) -> auth::ScannerPasses {
        self.parts.authenticator.scanner_passes()
    }

    /// Records a proxy that does not report whether clients use HTTPS, unless a public URL is set. The first is logged.
    fn record_silent_proxy(&self, proxy: IpAddr) {
        if self.parts.settings.public_url.is_none() && self.silent_proxy.set(proxy).is_ok() {
            tracing::warn!(
                %proxy,
                "a proxy does not say whether clients come by HTTPS: have it send X-Forwarded-Proto, or set http.public_url"
            );
        }
    }

    /// The first proxy seen that does not report the client's scheme.
    #[must_use]
    pub fn silent_proxy(&self) -> Option<IpAddr> {
        self.silent_proxy.get().copied()
    }

    /// The open ACME challenges, on a node that uses ACME.
    fn challenges(&self) -> Option<&::tls::acme::Challenges> {
        self.certificate.get()?.challenges()
    }

    /// Whether the node takes requests.
    #[must_use]
    pub const fn readiness(&self) -> &Readiness {
        &self.readiness
    }

    /// The authenticator.
    #[must_use]
    pub fn authenticator(&self) -> Arc<Authenticator> {
        Arc::clone(&self.parts.authenticator)
    }

    /// The metrics.
    #[must_use]
    pub const fn metrics(&self) -> &Arc<Metrics> {
        &self.parts.metrics
    }

    /// Time.
    #[must_use]
    pub const fn clock(&self) -> &Arc<dyn Clock> {
        &self.parts.clock
    }
}

/// The routes that a listener serves.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Surface {
    /// Everything.
    Main,
    /// Everything; the client is the machine's own operator.
    Socket,
    /// `/livez`, `/readyz` and `/metrics`.
    Telemetry,
    /// Answers to HTTP-01 challenges.
    Acme,
    /// Anonymous pulls from the registry that runtimes know by this name.
    Mirror(Arc<str>),
}

/// The listener and connection of a request.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The routes served there.
    pub surface: Surface,
    /// Whether the connection is TLS.
    pub tls: bool,
    /// The listener's address, when it has one.
    pub local: Option<SocketAddr>,
    /// The peer: the client, or a proxy in front of it.
    pub peer: Option<client::Peer>,
    /// Whether `/livez`, `/readyz` and `/metrics` are elsewhere.
    pub telemetry_elsewhere: bool,
    /// The connection.
    pub traffic: Arc<traffic::Traffic>,
    /// The site that forwarded the request, if any.
    pub through: Option<through::Through>,
}

impl Origin {
    /// The origin of a request that another site has passed on, over the mesh's own TLS.
    #[must_use]
    pub fn through_site(through: through::Through, clock: &Arc<dyn Clock>) -> Self {
        Self {
            surface: Surface::Main,
            tls: true,
            local: None,
            peer: None,
            telemetry_elsewhere: true,
            traffic: traffic::Traffic::new(Arc::clone(clock)),
            through: Some(through),
        }
    }
}
