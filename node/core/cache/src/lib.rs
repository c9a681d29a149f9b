//! The proxy cache: serves the content of other registries through proxy projects. Cached content is served locally;
//! anything else is fetched from the upstream once and cached.
//!
//! Tags are revalidated as the project specifies (`freshness`). An upstream's response for a tag is stored as an
//! observation ([`protocol::record::governed::ObservedTag`]), never as a tag. Manifests and blobs are the upstream's,
//! byte for byte. A slow or unresponsive upstream does not break pulls of cached content; a stale response carries a
//! warning.
//!
//! State: [`ProxyCache`] owns the upstream clients, the requests in flight, the revalidation times, and the cache index
//! (`Shelf`). The index is written to a file periodically. Entries lost in a crash are added again on their next use,
//! or the store drops their content a day later.

mod audience;
mod blobs;
mod clients;
mod credential_bindings;
mod eviction;
mod exposure;
mod fill;
mod freshness;
mod in_use;
mod index;
mod listing;
mod lists;
mod manifests;
mod metrics;
mod mirrored_tags;
mod placed;
mod platforms;
mod prefetch;
mod rehearsal;
mod retest;
mod route;
mod service_clients;
mod shared_index;
mod shares;
mod signatures;
mod single_flight;
mod site_lookup;
mod source;
mod tags;
#[cfg(test)]
mod tests;
mod upstream_kind;
mod usage;
mod verified;
mod versions;

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use auth::policy::rights::matches;
use base::cost::Mutex;
use base::os::Network;
use base::workers::slots::Tenant;
use base::workers::{LostTask, TaskScope};
use client::{RemoteName, UpstreamClient, UpstreamError, UpstreamHealth, UpstreamIo, UpstreamStatistics};
use model::{Freshness, Model, ProxySettings, UpstreamEntry};
use protocol::io::{Clock, Entropy, FileSystem};
use protocol::record::{ScopeId, governed};
use protocol::{Digest, ProjectName, Reference, RepositoryName, Tag, Timestamp};
use storage::Store;
use storage::meta::{ActorOrigin, AuditContext};
use storage::state_file::StateFile;
use storage::store::StoreError;
use transfer::Transfers;

use self::clients::Clients;
use self::credential_bindings::CredentialBindings;
use self::index::{CacheIndex, Crowded, Whose};
use self::shares::Shares;
use self::verified::Verified;
use upstream_kind::UpstreamLogin;

pub use blobs::CachedBlob;
pub use clients::LocalUpstreamSettings;
pub use index::images::Image;
pub use manifests::{CachedManifest, Served, read};
pub use mirrored_tags::qualified_tag;
pub use platforms::{listed_platforms, plain_platform, pulled_platforms, select_children, zstd_platform};
pub use shared_index::SharedIndex;
pub use single_flight::SingleFlight;
pub use tags::Plan;
pub use upstream_kind::UpstreamKind;

/// The time a client waits for an upstream when a cached copy exists.
const PATIENCE: Duration = Duration::from_secs(2);
/// The pause after a failed background revalidation of a tag, so that an offline upstream is not contacted on every
/// pull.
const BACKGROUND: Duration = Duration::from_secs(5);
/// The time that a "not found" result is cached.
const ABSENT: Duration = Duration::from_secs(20);
/// The most cached "not found" results, and the most tags with a known revalidation time.
const MOST_KNOWN: usize = 100_000;

/// A failure to serve an upstream's content.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CacheError {
    /// No upstream has it.
    #[error("the content is not cached, and {0} has nothing of that name")]
    Absent(String),
    /// No upstream gives it without a login, and the cache has none. Many registries answer alike for a missing name.
    #[error("the content is not cached, and the upstream {0} gives nothing of that name without a login")]
    NotPublic(String),
    /// The project's patterns exclude it.
    #[error("the project does not take {0} from its upstream: its filters exclude it")]
    NotTaken(String),
    /// It is not cached, and is not fetched on demand.
    #[error("the project serves only prefetched images: fetch this one with `portolan prefetch`")]
    Pinned,
    /// An upstream is unusable or does not respond.
    #[error("the content is not cached and can't be fetched: {0}")]
    Upstream(#[from] UpstreamError),
    /// The download broke off, or did not match its digest.
    #[error("the content is not cached, and its download failed: {0}")]
    Broken(String),
    /// A local error on this node.
    #[error("the content can't be stored or read here: {0}")]
    Here(String),
}

impl CacheError {
    /// The message for a client. The cause can name hosts and files, so it is only logged.
    #[must_use]
    pub fn summary(&self) -> String {
        let advice = if matches!(self, Self::Upstream(_)) { ": see `portolan why pull IMAGE`" } else { "" };
        self.reason() + advice
    }

    /// The same without the advice.
    #[must_use]
    pub fn reason(&self) -> String {
        match self {
            Self::Absent(_) | Self::NotPublic(_) | Self::NotTaken(_) | Self::Pinned => self.to_string(),
            Self::Upstream(error) => format!("the content is not cached, and the upstream {}", error.summary()),
            Self::Broken(_) => "the content is not cached, and its download from the upstream failed".into(),
            Self::Here(_) => "the content can't be stored or read here".into(),
        }
    }
}

impl From<StoreError> for CacheError {
    fn from(error: StoreError) -> Self {
        Self::Here(error.to_string())
    }
}

impl From<Crowded> for CacheError {
    fn from(crowded: Crowded) -> Self {
        Self::Here(crowded.to_string())
    }
}

impl From<LostTask> for CacheError {
    fn from(lost: LostTask) -> Self {
        Self::Here(lost.to_string())
    }
}

/// The dependencies of the proxy cache.
#[derive(Debug)]
pub struct OpenProxyCache {
    /// The content store.
    pub store: Arc<Store>,
    /// The model, which maps projects to upstreams.
    pub model: Arc<Model>,
    /// The blob downloader.
    pub fetch: Transfers,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The disk.
    pub fs: Arc<dyn FileSystem>,
    /// The network for outbound connections.
    pub network: Arc<dyn Network>,
    /// The task scope for its work.
    pub scope: TaskScope,
    /// This node's local upstream settings.
    pub own: LocalUpstreamSettings,
    /// The size limit of all caches in bytes; `None`: limited only by disk space.
    pub most: Option<u64>,
    /// The file that stores the cache index.
    pub note: StateFile,
}

impl OpenProxyCache {
    fn decode_index(&self, bytes: &[u8]) -> CacheIndex {
        let scope =
            |name: &ProjectName| self.model.read(|snapshot| snapshot.project(name).map(|project| project.scope));
        let is_pinned = |project: &ScopeId, repository: &RepositoryName, tag: &Tag| {
            let proxied = self.model.read(|snapshot| snapshot.project_of(project)?.proxied.clone());
            proxied.is_some_and(|proxied| eviction::pinned(&proxied)(repository, tag))
        };
        CacheIndex::from_bytes(bytes, scope, is_pinned)
    }
}

/// The proxy cache of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ProxyCache(Arc<Inner>);

/// A project's scope (which is unaffected by reuse of its name), a repository, and a tag or digest as text.
type Key = (ScopeId, RepositoryName, String);

/// A tag of such a repository.
type TagKey = (ScopeId, RepositoryName, Tag);

/// The last revalidation of each tag.
type Asked = BTreeMap<TagKey, Checked>;

/// An upstream's last response for a tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Checked {
    digest: Digest,
    at: Timestamp,
}

#[derive(Debug)]
struct Inner {
    parts: OpenProxyCache,
    clients: Clients,
    bindings: CredentialBindings,
    audiences: audience::Audiences,
    asked: Mutex<Asked>,
    /// Tags revalidated in the background, each with the monotonic time until which that is not repeated.
    background: Mutex<BTreeMap<TagKey, Duration>>,
    verified: Verified,
    /// Slots for parsing large cached manifests.
    parsing: Arc<tokio::sync::Semaphore>,
    shares: Shares,
    /// Cached "not found" results, each with its monotonic expiry.
    absent: Mutex<BTreeMap<Key, (Duration, CacheError)>>,
    manifests: SingleFlight<Key, Result<manifests::Brought, CacheError>>,
    lists: lists::ListRequests,
    /// The projects whose upstreams this site does not reach.
    outages: Mutex<BTreeMap<ScopeId, route::Outage>>,
    failed_tests: retest::FailedTests,
    index: Mutex<CacheIndex>,
    /// The most bytes of all caches together, which starts as `parts.most`.
    max_bytes: Mutex<Option<u64>>,
    /// Whether the images in use are not known yet, so that nothing may be evicted.
    awaits_in_use: AtomicBool,
    /// Held during an eviction.
    evicting: tokio::sync::Mutex<()>,
    /// The filled part of the index as the metadata has it. Held while the index is written.
    saved_fills: tokio::sync::Mutex<Vec<u8>>,
    /// Whether images came into use during this pass of eviction, which may have chosen them already.
    has_new_pins: AtomicBool,
    /// Counts changes of the index.
    changes: AtomicU64,
    /// Whether the index has unsaved manifests.
    unwritten: AtomicBool,
    /// The time of the index's next write, in monotonic seconds.
    write_at: AtomicU64,
    /// The day on which the leases were last looked at.
    lease_day: AtomicU64,
    numbers: Numbers,
    /// The current hour of monotonic time, and each tenant's number of tag records written for all sites in it.
    told: Mutex<(u64, HashMap<Tenant, u32>)>,
}

/// The cache's counters.
#[derive(Debug, Default)]
struct Numbers {
    uses: usage::Uses,
    stale: AtomicU64,
    evicted: AtomicU64,
}

/// Cache statistics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Requests served from the cache.
    pub hits: u64,
    /// Requests for which an upstream was needed.
    pub misses: u64,
    /// Requests served with content that an upstream could not confirm.
    pub stale: u64,
    /// Bytes of upstream content served to clients.
    pub served: u64,
    /// Bytes fetched from upstreams.
    pub fetched: u64,
    /// Requests to upstreams.
    pub requests: u64,
    /// Bytes evicted for lack of space.
    pub evicted: u64,
    /// Bytes in the caches.
    pub held: u64,
    /// The statistics of each upstream that was used, by name.
    pub upstreams: Vec<(String, UpstreamStatistics)>,
}

/// A repository that proxies one of other registries.
#[derive(Clone, Debug)]
pub struct ProxiedRepository {
    /// The name under which it is cached.
    pub repository: RepositoryName,
    /// The short name of the same repository, under which content may have been cached.
    pub short: Option<RepositoryName>,
    /// Without `short`: see `ModelSnapshot::names_at_hub`.
    names_at_hub: Option<[RepositoryName; 2]>,
    pub(crate) remote: RemoteName,
    pub(crate) scope: ScopeId,
    /// The settings of its project.
    pub settings: Arc<ProxySettings>,
    /// Its upstreams, in priority order.
    pub upstreams: Vec<UpstreamEntry>,
    /// The tenant charged for upstream requests: the caller, or else the project.
    pub tenant: Tenant,
    /// Whether only prefetched images are served. A prefetch clears it.
    only_prefetched: bool,
    /// Whether the content is only inspected. That is not a pull, and does not delay eviction.
    pub is_uncounted: bool,
    /// Whether another site has asked, so that the request must not come back to it.
    is_for_site: bool,
}

impl ProxiedRepository {
    /// The same repository for requests that are not pulls.
    pub fn uncounted(self) -> Self {
        Self { is_uncounted: true, ..self }
    }

    /// The same repository for the requests of another site.
    #[must_use]
    pub fn for_site(self) -> Self {
        Self { is_for_site: true, ..self }
    }

    /// Returns the request key for a tag or digest in it.
    fn key(&self, reference: &Reference) -> Key {
        (self.scope, self.repository.clone(), reference.to_string())
    }

    fn tag_key(&self, tag: &Tag) -> TagKey {
        (self.scope, self.repository.clone(), tag.clone())
    }

    /// Returns its key in the cache index.
    fn whose(&self) -> Whose<'_> {
        (self.scope, &self.repository)
    }

    /// Returns its upstreams' names for messages.
    fn names(&self) -> String {
        let names: Vec<&str> = self.upstreams.iter().map(|upstream| upstream.name.as_str()).collect();
        if names.is_empty() { "its upstream, which was deleted,".into() } else { names.join(", ") }
    }

    /// The names under which its content may be cached.
    pub fn repositories(&self) -> impl Iterator<Item = &RepositoryName> {
        std::iter::once(&self.repository).chain(&self.short)
    }

    /// Whether the pattern of a rule that rejects images covers it, under any name that may yield the same image.
    pub fn is_restricted_by(&self, pattern: &str) -> bool {
        self.repositories().chain(self.names_at_hub.iter().flatten()).any(|name| matches(pattern, name.path()))
    }

    /// Refuses a repository that the project's patterns exclude.
    pub fn check_included(&self) -> Result<(), CacheError> {
        let remote = self.remote.as_str();
        // A pattern's author may have meant either name.
        let names = || std::iter::once(remote).chain(self.short.as_ref().map(RepositoryName::path));
        let meets = |patterns: &[String]| patterns.iter().any(|pattern| names().any(|name| matches(pattern, name)));
        let allowed = match &self.settings.expression {
            Some(expression) => names().any(|name| expression.matches(name)),
            None => self.settings.allow.is_empty() || meets(&self.settings.allow),
        };
        let is_denied = self.settings.deny.iter().any(|pattern| self.is_restricted_by(pattern));
        if allowed && !is_denied { Ok(()) } else { Err(CacheError::NotTaken(remote.to_owned())) }
    }
}

impl ProxyCache {
    /// Opens the cache with its last saved index. Blocks on the disk.
    #[must_use]
    pub fn open(parts: OpenProxyCache) -> Self {
        let index = parts.note.read().unwrap_or_else(|error| {
            tracing::warn!(%error, "the cache index can't be read; it is rebuilt as content is pulled");
            None
        });
        let index = index.as_deref().map(|bytes| parts.decode_index(bytes)).unwrap_or_default();
        Self(Arc::new(Inner {
            max_bytes: Mutex::new(parts.most),
            bindings: CredentialBindings::open(&parts.note),
            parts,
            clients: Clients::default(),
            audiences: audience::Audiences::default(),
            asked: Mutex::default(),
            background: Mutex::default(),
            verified: Verified::default(),
            parsing: Arc::new(tokio::sync::Semaphore::new(2)),
            shares: Shares::default(),
            absent: Mutex::default(),
            manifests: SingleFlight::default(),
            lists: Default::default(),
            outages: Mutex::default(),
            failed_tests: retest::FailedTests::default(),
            index: Mutex::new(index),
            awaits_in_use: AtomicBool::default(),
            evicting: tokio::sync::Mutex::default(),
            saved_fills: tokio::sync::Mutex::new(CacheIndex::default().to_bytes()),
            has_new_pins: AtomicBool::default(),
            changes: AtomicU64::default(),
            unwritten: AtomicBool::default(),
            write_at: AtomicU64::default(),
            lease_day: AtomicU64::default(),
            numbers: Numbers::default(),
            told: Mutex::default(),
        }))
    }

    /// Resolves a proxied repository; `None` if it is not in a proxy project. A repository with two names gets the full
    /// one first, so that patterns, lists and the store see one repository.
    pub fn proxied(&self, repository: &RepositoryName) -> Option<ProxiedRepository> {
        self.0.parts.model.read(|snapshot| {
            let project = snapshot.project_of_repository(repository)?;
            let proxied = project.proxied.clone()?;
            let upstreams = proxied.upstreams.iter().filter_map(|id| snapshot.upstreams().get(*id).cloned()).collect();
            let (repository, short) = match snapshot.both_names(repository) {
                Some([whole, short]) => (whole, Some(short)),
                None => (repository.clone(), None),
            };
            let remote = repository.path().parse().ok()?;
            let (scope, tenant) = (project.scope, Tenant::Project(project.scope));
            let only_prefetched = proxied.freshness == Freshness::Pinned;
            Some(ProxiedRepository {
                names_at_hub: short.is_none().then(|| snapshot.names_at_hub(&repository)).flatten(),
                repository,
                short,
                remote,
                scope,
                settings: proxied,
                upstreams,
                tenant,
                only_prefetched,
                is_uncounted: false,
                is_for_site: false,
            })
        })
    }

    /// Returns an upstream's client for the requests of one tenant.
    pub async fn client(&self, upstream: &UpstreamEntry, tenant: Tenant) -> Result<UpstreamClient, UpstreamError> {
        self.0.client(upstream, tenant).await
    }

    /// Checks that an upstream responds, even one that is not saved yet. `is_known`: it is a saved upstream without
    /// changes, which may use the operator's credentials.
    pub async fn ping(
        &self,
        is: &governed::Upstream,
        login: Option<UpstreamLogin>,
        is_known: bool,
    ) -> Result<(), UpstreamError> {
        let (io, own) = (self.0.io(), &self.0.parts.own);
        let (own, given_for) = if is_known {
            (own.clone(), self.0.file_login_for(is).await?)
        } else {
            (LocalUpstreamSettings { credentials: None, ..own.clone() }, None)
        };
        UpstreamClient::new(clients::terms(is, login, &own, given_for, &*io.fs)?, io)?.ping().await
    }

    /// Whether a host is a name that has private addresses and no others. A site without an uplink does not wait long for that.
    pub(crate) async fn is_private_name(&self, host: &str) -> bool {
        const PATIENCE: Duration = Duration::from_secs(5);
        if host.parse::<IpAddr>().is_ok() {
            return false;
        }
        let found = self.0.parts.clock.within(PATIENCE, self.0.parts.network.resolve(host)).await;
        let found = found.and_then(Result::ok).unwrap_or_default();
        !found.is_empty() && found.into_iter().all(base::egress::cidr::is_private)
    }

    /// Drops an upstream's client after its login changed.
    pub(crate) fn close(&self, id: u32) {
        self.0.clients.close(id);
    }

    /// The health of an upstream with its present settings.
    #[must_use]
    pub fn health(&self, upstream: &UpstreamEntry) -> UpstreamHealth {
        self.0.clients.open(upstream).map(|client| client.health()).unwrap_or_default()
    }

    /// Whether this site has a login for an upstream that it has asked.
    #[must_use]
    pub fn has_login_for(&self, upstream: &UpstreamEntry) -> Option<bool> {
        self.0.clients.open(upstream).map(|client| client.has_login())
    }

    /// Returns the statistics of the upstreams that were used.
    #[must_use]
    pub fn standings(&self) -> Vec<(UpstreamEntry, UpstreamStatistics)> {
        self.0.clients.standings()
    }

    /// Returns the cache statistics.
    #[must_use]
    pub fn totals(&self) -> Totals {
        let (numbers, standings) = (&self.0.numbers, self.standings());
        let (fetched, requests) = self.0.clients.totals(|_| true);
        let read = |number: &AtomicU64| number.load(Ordering::Relaxed);
        let usage::CacheUse { hits, misses, served } = numbers.uses.total();
        Totals {
            hits,
            misses,
            stale: read(&numbers.stale),
            served,
            fetched,
            requests,
            evicted: read(&numbers.evicted),
            held: self.0.index().all_bytes(),
            upstreams: standings.into_iter().map(|(is, how)| (is.name.clone(), how)).collect(),
        }
    }
}

impl Inner {
    fn index(&self) -> MutexGuard<'_, CacheIndex> {
        self.index.lock()
    }

    /// Updates the index and marks it to be saved soon.
    fn record<T>(&self, note: impl FnOnce(&mut CacheIndex, Timestamp) -> T) -> T {
        let noted = note(&mut self.index(), self.parts.clock.now());
        self.changes.fetch_add(1, Ordering::Relaxed);
        noted
    }

    fn act(&self) -> AuditContext {
        AuditContext {
            actor: "portolan".into(),
            at: self.parts.clock.now(),
            request: "mirror".into(),
            via: ActorOrigin::default(),
        }
    }

    async fn client(&self, upstream: &UpstreamEntry, tenant: Tenant) -> Result<UpstreamClient, UpstreamError> {
        if let Some(client) = self.clients.open(upstream) {
            return Ok(client.for_tenant(tenant));
        }
        let parts = &self.parts;
        let login = UpstreamLogin::stored(&parts.store, upstream);
        let login = login.map_err(|error| UpstreamError::Terms(error.to_string()))?;
        let terms = clients::terms(upstream, login, &parts.own, self.file_login_for(upstream).await?, &*parts.fs)?;
        Ok(self.clients.make(upstream, terms, self.io())?.for_tenant(tenant))
    }

    fn io(&self) -> UpstreamIo {
        let parts = &self.parts;
        UpstreamIo {
            clock: Arc::clone(&parts.clock),
            entropy: Arc::clone(&parts.entropy),
            fs: Arc::clone(&parts.fs),
            network: Arc::clone(&parts.network),
            scope: parts.scope.clone(),
        }
    }

    /// Returns a recently cached "not found" result.
    fn known_absent(&self, key: &Key) -> Option<CacheError> {
        let now = self.parts.clock.monotonic();
        let absent = self.absent.lock();
        absent.get(key).filter(|(until, _)| *until > now).map(|(_, why)| why.clone())
    }

    fn record_absent(&self, proxied: &ProxiedRepository, reference: &Reference, why: &CacheError) {
        if let Reference::Tag(tag) = reference {
            let is_known = self.index().last_answer(proxied.whose(), tag).is_some();
            // Artifactory refuses a signature that it lacks.
            let is_refused = matches!(why, CacheError::Upstream(UpstreamError::Denied { status: 403, .. }));
            if (matches!(why, CacheError::Absent(_)) || is_refused && !is_known) && !signatures::is_list_tag(tag) {
                self.record(|index, _| index.tag_deleted(proxied.whose(), tag));
            }
        }
        let is_lasting = match why {
            CacheError::Absent(_) | CacheError::NotPublic(_) => true,
            CacheError::Upstream(error) => matches!(error, UpstreamError::Denied { .. }),
            CacheError::NotTaken(_) | CacheError::Pinned | CacheError::Broken(_) | CacheError::Here(_) => false,
        };
        if !is_lasting {
            return;
        }
        let now = self.parts.clock.monotonic();
        let mut absent = self.absent.lock();
        if absent.len() >= MOST_KNOWN {
            absent.retain(|_, (until, _)| *until > now);
            // Otherwise every further name would scan them all. Each dropped entry costs one request.
            if absent.len() > MOST_KNOWN / 2 {
                absent.clear();
            }
        }
        absent.insert(proxied.key(reference), (now + ABSENT, why.clone()));
    }
}
