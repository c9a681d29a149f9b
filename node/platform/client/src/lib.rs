//! Registries outside the mesh: [`UpstreamClient`] asks one of them for manifests, blobs and lists, and pushes to it.
//!
//! Responses are untrusted. Manifests are checked against their digest here; blobs are checked by `fetch`, which sees
//! all their bytes. Every wait has a timeout and every response a size limit. Nothing is kept on disk: connections,
//! tokens and the health of upstreams are held in memory.
//!
//! The tests in `hostile` show how an upstream can misbehave, and the defences.

mod anonymous;
mod aws_role;
mod blobs;
mod catalog;
mod challenge;
mod config;
mod connection;
mod dial;
mod docker_hub;
mod ecr;
mod error;
mod evidence;
mod exchange;
mod fair_queue;
mod guard;
mod harbor_api;
mod health;
mod helper;
#[cfg(test)]
mod hostile;
mod keyring;
mod layer_host;
mod manifests;
mod name;
mod outgoing;
mod ping;
mod pool;
pub mod preset;
mod push;
mod rate_limit;
mod referrers;
mod refusals;
mod request;
#[cfg(any(test, feature = "testing"))]
pub mod scripted;
mod sink;
pub mod source_time;
mod tags;
mod target;
#[cfg(any(test, feature = "testing"))]
pub mod test_support;
mod timeout;
mod tls;
mod tokens;
mod trace;
mod vendor_api;
mod writing;

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use base::cost::Mutex;
use base::os::Network;
use base::workers::TaskScope;
use base::workers::slots::Tenant;
use protocol::io::{Clock, Entropy, FileSystem};

use dial::Dial;
use guard::Guards;
use health::Health;
use keyring::Keyring;
use pool::Pool;
use tokens::Tokens;

pub use anonymous::ContentSample;
pub use base::egress::cidr::{AddressBlock, BlockError};
pub use blobs::UpstreamBlobStream;
pub use catalog::Catalog;
pub use config::{
    ClientCertificate, Limits, Login, Trust, UpstreamConfig, UpstreamCredentials, UpstreamSecret, UpstreamTimeouts,
};
pub use ecr::check_ecr_upstream;
pub use error::{Stage, UpstreamError, UpstreamViolation};
pub use evidence::UpstreamHealth;
pub use health::Allowance;
pub use keyring::read_credentials;
pub use manifests::{Described, ManifestAnswer, Validators, VerifiedManifest};
pub use name::RemoteName;
pub use preset::{PresetError, RegistryVendor};
pub use push::{REPLICATED_FROM, RemoteChange, RemoteUpload, UploadSource};
pub use rate_limit::UpstreamThrottle;
pub use sink::{LogConnection, ReceiverUrl, WebhookClient};
pub use source_time::SourceTime;
pub use tags::Page;
pub use target::{RemoteOrigin, RemoteOriginError};
pub use tls::bare_tls;
pub use writing::UpstreamWriteError;

/// The environment that an upstream client needs.
#[derive(Clone, Debug)]
pub struct UpstreamIo {
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness for retry jitter.
    pub entropy: Arc<dyn Entropy>,
    /// The file system with the credential files.
    pub fs: Arc<dyn FileSystem>,
    /// Names and connections.
    pub network: Arc<dyn Network>,
    /// The owner of its tasks.
    pub scope: TaskScope,
}

/// One registry outside the mesh. Clones are the same upstream: they share connections, tokens and limits.
#[derive(Clone)]
pub struct UpstreamClient(Arc<Inner>, Tenant);

struct Inner {
    terms: UpstreamConfig,
    io: UpstreamIo,
    guards: Guards,
    pool: Arc<Pool>,
    tokens: Tokens,
    turns: Arc<fair_queue::Turns>,
    health: Mutex<Health>,
    allowance: Mutex<Option<Allowance>>,
    requests: Arc<Mutex<UpstreamThrottle>>,
    bytes: Mutex<UpstreamThrottle>,
    failures: AtomicU64,
    evidence: Mutex<Option<evidence::Evidence>>,
    layer_failure: Mutex<Option<layer_host::LayerFailure>>,
    login_check: tokio::sync::Mutex<Option<refusals::LoginCheck>>,
    /// The same upstream without the login, once it was needed.
    anonymous: OnceLock<Arc<Inner>>,
}

/// An upstream's health and usage, for metrics and for users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpstreamStatistics {
    /// Requests sent, those for tokens included.
    pub requests: u64,
    /// Body bytes received.
    pub bytes: u64,
    /// Requests that got no response, or a server error.
    pub failures: u64,
    /// Whether requests are paused.
    pub resting: bool,
    /// Its remaining rate limit, as it reports it.
    pub allowance: Option<Allowance>,
    /// Connections in use.
    pub connections: u64,
    /// Requests that had to wait: for a connection, or by the limit of requests.
    pub waits: u64,
    /// The total time that they waited.
    pub waited: Duration,
}

impl UpstreamClient {
    /// Creates a client with this configuration. Reads the system's certificates, but does not connect yet.
    ///
    /// # Errors
    /// [`UpstreamError::Terms`] if the configured certificates can't be used.
    pub fn new(terms: UpstreamConfig, io: UpstreamIo) -> Result<Self, UpstreamError> {
        Self::guarded(terms, io, Guards::default())
    }

    fn guarded(terms: UpstreamConfig, io: UpstreamIo, guards: Guards) -> Result<Self, UpstreamError> {
        let (clock, scope) = (Arc::clone(&io.clock), io.scope.clone());
        let dial = Dial::new(&terms, Arc::clone(&io.network), Arc::clone(&clock), guards)?;
        let pool = Pool::new(dial, Arc::clone(&clock), (&terms.limits, terms.patience), guards, scope);
        Ok(Self(Arc::new(Inner::new(terms, io, guards, pool)), Tenant::Operator))
    }

    /// The same upstream, whose requests use the share of `tenant`.
    #[must_use]
    pub fn for_tenant(self, tenant: Tenant) -> Self {
        Self(self.0, tenant)
    }

    /// The remaining pause, after failures or at the upstream's request.
    #[must_use]
    pub fn pause_left(&self) -> Option<Duration> {
        self.0.health.lock().pause_left(self.0.io.clock.monotonic())
    }

    /// The client's configuration.
    #[must_use]
    pub fn terms(&self) -> &UpstreamConfig {
        &self.0.terms
    }

    /// The upstream's health and usage.
    #[must_use]
    pub fn standing(&self) -> UpstreamStatistics {
        let inner = &*self.0;
        let health = *inner.health.lock();
        UpstreamStatistics {
            requests: inner.pool.requests.load(Ordering::Relaxed),
            bytes: inner.pool.bytes.load(Ordering::Relaxed),
            failures: inner.failures.load(Ordering::Relaxed),
            resting: health.is_resting(inner.io.clock.monotonic()),
            allowance: *inner.allowance.lock(),
            connections: inner.pool.in_use(),
            waits: inner.pool.waits.load(Ordering::Relaxed),
            waited: Duration::from_millis(inner.pool.waited.load(Ordering::Relaxed)),
        }
    }
}

impl Inner {
    fn new(terms: UpstreamConfig, io: UpstreamIo, guards: Guards, pool: Arc<Pool>) -> Self {
        let keyring = Keyring::new(&terms, guards, &io);
        let requests = UpstreamThrottle::new(terms.limits.requests_per_minute, Duration::from_secs(60));
        Self {
            turns: Arc::new(fair_queue::Turns::new(&terms.limits)),
            tokens: Tokens::new(terms.origin.clone(), keyring, Arc::clone(&io.clock), guards),
            pool,
            health: Mutex::default(),
            allowance: Mutex::default(),
            requests: Arc::new(Mutex::new(requests)),
            bytes: Mutex::new(UpstreamThrottle::new(terms.limits.bytes_per_second, Duration::from_secs(1))),
            failures: AtomicU64::default(),
            evidence: Mutex::default(),
            layer_failure: Mutex::default(),
            login_check: Default::default(),
            anonymous: OnceLock::new(),
            terms,
            io,
            guards,
        }
    }
}

impl fmt::Debug for UpstreamClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UpstreamClient({})", self.0.terms.origin)
    }
}
