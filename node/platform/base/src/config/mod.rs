//! The configuration, as types.
//!
//! Each field gives a key's name, meaning, unit and default. The reference (`docs/configuration.md`), the JSON schema
//! and `portolan config show` are generated from the fields. [`load`] defines the sources of values and their
//! precedence.

mod acme;
mod backup;
mod bucket_url;
mod by_selector;
mod check;
mod cluster;
mod host;
mod in_force;
pub mod keys;
pub mod load;
pub mod origin;
mod peers;
pub mod read;
pub mod reference;
mod scan;
pub mod text;
mod units;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::egress::{OutboundProxy, ProxyUrlError};

pub use acme::AcmeConfig;
pub use backup::{BackupConfig, BackupLocation};
pub use bucket_url::{BucketUrl, Cloud};
pub use check::is_loopback;
pub use cluster::{ClusterConfig, DatabaseUrl};
pub use host::{HostPattern, NoHost};
pub use in_force::KeyOrigins;
pub use peers::{MAX_PEERS, PeerGroup};
pub use scan::ScanConfig;
pub use units::{ByteSize, Period};

/// The whole configuration of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Listeners.
    pub http: HttpConfig,
    /// The disk.
    pub storage: Storage,
    /// Several nodes as one site. All have the same configuration, and the same key in `storage.key`.
    pub cluster: ClusterConfig,
    /// Garbage collection.
    pub gc: Gc,
    /// Scrub: re-reading all stored blobs to detect corruption.
    pub scrub: Scrub,
    /// Scheduled, incremental back-ups.
    pub backup: BackupConfig,
    /// Vulnerability scans at this site.
    pub scan: ScanConfig,
    /// Projects.
    pub projects: Projects,
    /// Lifetimes of tokens and cached credentials.
    pub auth: Auth,
    /// Limits on the resources that clients may use.
    pub limits: LimitsConfig,
    /// The mesh of sites.
    pub mesh: Mesh,
    /// This node's local settings for upstream registries, and the HTTP proxy for its outbound connections.
    pub proxy: Proxy,
    /// A listener for container runtimes that do not name the upstream registry in their requests.
    pub mirror: MirrorConfig,
    /// Upgrades of the program through the mesh.
    pub upgrade: UpgradeConfig,
    /// Logs.
    pub log: LogConfig,
    /// The origins of the values. It is no key.
    #[serde(skip)]
    pub origins: KeyOrigins,
}

/// Upgrades of the program through the mesh. The node follows the tag `system/portolan:stable`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[serde(rename = "Upgrade")]
pub struct UpgradeConfig {
    /// A file with the cosign public keys that sign releases, or the keys themselves. Unset: the node does not upgrade
    /// itself.
    #[schemars(example = "/etc/portolan/release.pub")]
    pub keys: Option<String>,
    /// The time for which a new version has to run before it is confirmed. It has half as long again, and at least a
    /// minute more, to serve and to reach another site.
    pub trial: Period,
}

impl Default for UpgradeConfig {
    fn default() -> Self {
        Self { keys: None, trial: Period(Duration::from_secs(600)) }
    }
}

/// The default address for other sites, at a node that has joined a mesh.
pub const USUAL_MESH_LISTEN: &str = "0.0.0.0:7420";

/// The mesh of sites. A node that has no `mesh.listen` and has not joined a mesh runs as a standalone registry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Mesh {
    /// Address and port for other sites, UDP and TCP. Unset: `0.0.0.0:7420` once this node has joined a mesh, and no
    /// mesh listener before that.
    #[schemars(example = "0.0.0.0:7420")]
    pub listen: Option<String>,
    /// Comma-separated addresses or host names, with ports, at which other sites reach this node. Use a name if the
    /// address changes: sites look it up again while the node is unreachable. Unset: `mesh.listen`, unless that is a
    /// wildcard address.
    #[schemars(example = "203.0.113.7:7420", transform = keys::or_list)]
    pub advertise: Option<String>,
    /// Address or host name, with port, at which other sites reach this node's HTTPS listener. If set, that listener
    /// serves sites as well as clients, which helps where only port 443 is open.
    /// Needs `http.acme`, `http.names` or `http.tls`.
    #[schemars(example = "203.0.113.7:443")]
    pub https: Option<String>,
    /// Discovery of sites on the same LAN, by multicast to UDP port 7421: `off`, or this machine's address on the LAN
    /// to use. Unset: the LAN of `mesh.listen` if that is a single IPv4 address, otherwise the system's default for
    /// multicast; `off` if `mesh.listen` is loopback.
    #[schemars(example = "192.168.7.20")]
    pub discover: Option<String>,
    /// Ask the LAN's router by UPnP to forward the port of `mesh.listen`, and tell other sites the mapped address.
    pub port_mapping: bool,
    /// An invitation to accept at the first start, with an empty data directory. Meant for containers; elsewhere, run
    /// `portolan mesh join`.
    #[schemars(example = "portolan-join-1.…")]
    pub join: Option<String>,
    /// Accept `mesh.join` also if this node has data, and migrate its projects and accounts into that mesh.
    pub join_with_data: bool,
    /// A file with the name that this machine states when it joins with an enrolment key, such as its serial number: up
    /// to 63 ASCII characters. Unset: the host name.
    #[schemars(example = "/etc/portolan/machine")]
    pub machine_file: Option<PathBuf>,
    /// The 2 to 8 sites that start together, such as pods, written with commas: the same list at each, with every site
    /// spelled as in its `mesh.advertise`. They enter one mesh by `mesh.join`, or else by `mesh.secret_file`.
    #[schemars(example = "203.0.113.7:7420,203.0.113.8:7420", transform = keys::or_list)]
    pub peers: Option<String>,
    /// A file with at least 32 random characters, with which the `mesh.peers` found a mesh and admit each other. The mesh's
    /// root key follows from it, so it must never change.
    #[schemars(example = "/etc/portolan/mesh-secret")]
    pub secret_file: Option<PathBuf>,
    /// The manifests and image configurations of other sites that this site stores in advance. The others are fetched
    /// on request.
    pub manifests: KeptManifests,
}

/// The manifests of other sites that are stored in advance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum KeptManifests {
    /// `all` at an authority, `used` at other sites.
    #[default]
    Auto,
    /// Those of all images in the site's projects.
    All,
    /// The signatures, other referrers and platforms of images that were pushed, pulled or prefetched here.
    Used,
}

/// The interfaces on which sites of one LAN look for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiscoveryMode {
    /// Nowhere.
    Off,
    /// On the LAN the system takes for multicast.
    Anywhere,
    /// On the LAN this address is of.
    On(Ipv4Addr),
}

impl Mesh {
    /// The interfaces on which this node looks for sites of its LAN.
    ///
    /// # Errors
    /// The text that is neither `off` nor an address.
    pub fn discovers(&self) -> Result<DiscoveryMode, String> {
        let listen = self.listen.as_ref().and_then(|text| text.parse::<SocketAddr>().ok());
        match (self.discover.as_deref(), listen.map(|at| at.ip())) {
            (Some("off"), _) | (None, None) => Ok(DiscoveryMode::Off),
            (Some(text), _) => text.parse().map(DiscoveryMode::On).map_err(|_| text.to_owned()),
            (None, Some(at)) if at.is_loopback() => Ok(DiscoveryMode::Off),
            (None, Some(IpAddr::V4(at))) if !at.is_unspecified() => Ok(DiscoveryMode::On(at)),
            (None, Some(_)) => Ok(DiscoveryMode::Anywhere),
        }
    }

    /// The addresses that this node advertises.
    ///
    /// # Errors
    /// The text that is no address.
    pub fn addresses(&self) -> Result<Vec<SocketAddr>, String> {
        let read = |text: &str| text.trim().parse::<SocketAddr>().map_err(|_| text.trim().to_owned());
        match (&self.advertise, &self.listen) {
            (Some(texts), _) => texts.split(',').filter(|text| !is_named(text)).map(read).collect(),
            (None, Some(listen)) => Ok(read(listen).ok().filter(|at| !at.ip().is_unspecified()).into_iter().collect()),
            (None, None) => Ok(Vec::new()),
        }
    }

    /// `mesh.https`, if it is a name with a port.
    #[must_use]
    pub fn https_name(&self) -> Option<&str> {
        self.https.as_deref().map(str::trim).filter(|text| is_named(text))
    }

    /// The names in `mesh.advertise`, with their ports.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let texts = self.advertise.iter().flat_map(|texts| texts.split(','));
        texts.filter(|text| is_named(text)).map(|text| text.trim().to_owned()).collect()
    }
}

/// Most characters of the name of a node: with its port and a word before it fits into what sites tell of themselves.
const MAX_NAME: usize = 52;

/// Whether this is `NAME:PORT`.
fn is_named(text: &str) -> bool {
    text.trim()
        .rsplit_once(':')
        .is_some_and(|(name, port)| is_name(name) && port.parse::<u16>().is_ok_and(|port| port > 0))
}

/// Whether this is the name of a machine, and not an address.
#[must_use]
pub fn is_name(text: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    // No top-level domain is a number, and an address ends in one.
    let last = text.rsplit('.').next().unwrap_or_default();
    text.len() <= MAX_NAME && text.split('.').all(is_label) && !last.bytes().all(|byte| byte.is_ascii_digit())
}

/// This node's local settings for upstream registries, and the HTTP proxy for its outbound connections. The upstreams
/// themselves are defined for the whole mesh with `portolan upstream`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Proxy {
    /// A directory with this node's credentials for upstreams. For each upstream: a file named after it that holds
    /// `NAME:PASSWORD` or Docker's `config.json`, or a Docker credential helper named `NAME.helper`.
    #[schemars(example = "/etc/portolan/upstreams")]
    pub credentials: Option<PathBuf>,
    /// The HTTP proxy for upstreams, webhooks, identity providers, scanners, ACME and TCP links to other sites. A login
    /// goes before the host, as `NAME:PASSWORD@`. Unset: the variables `HTTPS_PROXY` and `HTTP_PROXY`. Empty: no proxy.
    #[schemars(example = "http://proxy.example.org:3128")]
    pub through: Option<String>,
    /// Hosts that bypass the HTTP proxy: comma-separated domains (including subdomains), addresses and networks.
    /// Unset: the variable `NO_PROXY`.
    #[schemars(example = "registry.internal,10.0.0.0/8", transform = keys::or_list)]
    pub direct: Option<String>,
    /// Total disk space for cached upstream content. Zero: caches may grow until uploads would be refused.
    pub cache: ByteSize,
}

impl Proxy {
    /// The HTTP proxies in force, by these keys or else by the variables of this process.
    ///
    /// # Errors
    /// [`ProxyUrlError`], which a checked configuration does not have.
    pub fn outbound(&self) -> Result<Option<OutboundProxy>, ProxyUrlError> {
        OutboundProxy::new(self.through.as_deref(), self.direct.as_deref(), |name| std::env::var(name).ok())
    }
}

impl Default for Proxy {
    fn default() -> Self {
        Self { credentials: None, through: None, direct: None, cache: ByteSize(0) }
    }
}

/// A listener for container runtimes that do not name the upstream registry in their requests, such as Docker with
/// `registry-mirrors`. It serves only the public content of one upstream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[serde(rename = "Mirror")]
pub struct MirrorConfig {
    /// Address and port of the mirror listener, plain HTTP. Unset: no mirror listener.
    #[schemars(example = "127.0.0.1:5005")]
    pub listen: Option<String>,
    /// The upstream's host name, as it appears in image references.
    pub upstream: String,
}

impl Default for MirrorConfig {
    fn default() -> Self {
        Self { listen: None, upstream: "docker.io".into() }
    }
}

/// Listeners.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[serde(rename = "Http")]
pub struct HttpConfig {
    /// Address and port of the main listener. A non-loopback address needs `http.acme`, `http.names` or `http.tls`, or
    /// `http.plain = true`.
    pub listen: String,
    /// Serve without TLS on a non-loopback address. Use this only behind a proxy that adds TLS.
    pub plain: bool,
    /// The URL that clients use. Set it if a proxy in front of this node changes `Host` or does not report that clients
    /// use HTTPS. Clients can then log in only at this URL.
    #[schemars(example = "https://registry.example.org")]
    pub public_url: Option<String>,
    /// Comma-separated hosts in the names of this node's own images, if containerd reaches the node under another name.
    /// Each has a port if the image names have one.
    #[schemars(example = "registry.example.org", transform = keys::or_list)]
    pub aliases: Option<String>,
    /// Proxies that are trusted to report the client's address (`X-Forwarded-For` or `Forwarded`): comma-separated
    /// addresses and networks. Unset: the address of the connection is used.
    #[schemars(example = "127.0.0.1,10.0.0.0/8", transform = keys::or_list)]
    pub trusted_proxies: Option<String>,
    /// A separate plain HTTP listener for `/livez`, `/readyz` and `/metrics`. Unset: the main listener serves them.
    #[schemars(example = "127.0.0.1:5001")]
    pub telemetry_listen: Option<String>,
    /// Whether `/metrics` also has the metrics of Harbor's exporter, for dashboards that were made for Harbor.
    pub harbor_metrics: bool,
    /// Comma-separated names and addresses that clients use for this node. If set, the node serves TLS with a
    /// certificate from the mesh's own CA and renews it automatically. `portolan mesh ca` prints the CA certificate for
    /// clients to trust.
    #[schemars(example = "registry.shop-2.example.org,10.0.2.5", transform = keys::or_list)]
    pub names: Option<String>,
    /// TLS from files.
    pub tls: Option<TlsConfig>,
    /// A certificate from Let's Encrypt or another ACME CA, renewed by the node. Setting this accepts the CA's terms of service.
    pub acme: Option<AcmeConfig>,
    /// Serve the web console at `/ui/` on the main listener.
    pub console: bool,
    /// The time that running requests may take to finish when the node stops.
    pub drain: Period,
}

impl Default for HttpConfig {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:5000".into(),
            plain: false,
            public_url: None,
            aliases: None,
            trusted_proxies: None,
            telemetry_listen: None,
            harbor_metrics: false,
            names: None,
            tls: None,
            acme: None,
            console: true,
            drain: Period(Duration::from_secs(30)),
        }
    }
}

impl HttpConfig {
    /// Whether the main listener speaks TLS.
    #[must_use]
    pub const fn is_secure(&self) -> bool {
        self.tls.is_some() || self.names.is_some() || self.acme.is_some()
    }

    /// The hosts of `http.aliases`.
    pub fn alias_hosts(&self) -> impl Iterator<Item = &str> {
        self.aliases.iter().flat_map(|texts| texts.split(',')).map(str::trim).filter(|text| !text.is_empty())
    }

    /// The networks of `http.trusted_proxies`.
    ///
    /// # Errors
    /// The text that is neither an address nor a network.
    pub fn proxies(&self) -> Result<Vec<IpNet>, String> {
        let texts = self.trusted_proxies.iter().flat_map(|texts| texts.split(',')).map(str::trim);
        let read = |text: &str| text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        texts.map(|text| read(text).map_err(|_| text.to_owned())).collect()
    }

    /// The names that clients use for this node, when the mesh is to vouch for it.
    ///
    /// # Errors
    /// [`NoHost`].
    pub fn hosts(&self) -> Result<Vec<HostPattern>, NoHost> {
        self.names.as_deref().map_or_else(|| Ok(Vec::new()), HostPattern::list)
    }
}

/// TLS from files. They are read again when they change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[serde(rename = "Tls")]
pub struct TlsConfig {
    /// The certificate chain in PEM, with the node's certificate first.
    #[schemars(example = "/etc/portolan/tls.crt")]
    pub cert: PathBuf,
    /// The certificate's private key in PEM.
    #[schemars(example = "/etc/portolan/tls.key")]
    pub key: PathBuf,
}

/// The rule for forcing data to the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Sync {
    /// Before any write is acknowledged, as the durability guarantee requires.
    #[default]
    On,
    /// Never: a power cut loses acknowledged pushes. Use this only for benchmarks.
    Off,
}

/// The disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Storage {
    /// The data directory.
    pub data: PathBuf,
    /// A file with this node's key, to keep the key outside the data directory: for example a file that systemd or a
    /// TPM unseals for the node. See `deploy/README.md`.
    #[schemars(example = "/run/credentials/portolan.service/node.key")]
    pub key: Option<PathBuf>,
    /// Object storage for the blobs: `s3://NAME/PREFIX`, `gs://NAME/PREFIX` or `az://CONTAINER/PREFIX`. Credentials and
    /// the endpoint come from the variables that the cloud's own tools read.
    #[schemars(with = "Option<String>", example = "s3://registry/hq")]
    pub bucket: Option<BucketUrl>,
    /// With a bucket: the most disk space for copies of blobs. They never take more than half of the space available.
    pub working_copy: ByteSize,
    /// With a bucket: send clients there for blobs, by a signed URL. Every client must be able to reach the bucket.
    pub redirect: bool,
    /// The rule for forcing data to the disk.
    pub sync: Sync,
    /// Memory for the metadata engine's page cache. The tags and manifests that are pulled may take as much again.
    pub metadata_cache: ByteSize,
    /// Size of a reserve file that is deleted when the disk is full, so that deletes and GC can still commit.
    pub ballast: ByteSize,
    /// Refuse uploads when more than this share of the disk is used, in percent.
    #[schemars(range(min = 1, max = 100))]
    pub refuse_uploads_at: u8,
    /// Refuse uploads when less than this much disk space is free, whatever the percentage.
    pub keep_free: ByteSize,
    /// At an authority: fetch each image that has only one copy in the mesh, so that the loss of one site loses no image.
    pub second_copy: bool,
    /// The interval between snapshots of the metadata.
    pub snapshot_every: Period,
    /// The number of metadata snapshots that are kept.
    pub snapshots_kept: u32,
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            data: "portolan-data".into(),
            key: None,
            bucket: None,
            working_copy: ByteSize(20 << 30),
            redirect: false,
            sync: Sync::On,
            metadata_cache: ByteSize(16 << 20),
            ballast: ByteSize(32 << 20),
            refuse_uploads_at: 95,
            keep_free: ByteSize(64 << 20),
            second_copy: true,
            snapshot_every: Period(Duration::from_secs(3600)),
            snapshots_kept: 3,
        }
    }
}

/// Garbage collection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Gc {
    /// The interval between garbage collections.
    pub every: Period,
    /// The time that a pushed or mounted blob is kept before any manifest refers to it.
    pub blob_lease: Period,
    /// The time that a blob is kept after a pushing client was told that it exists.
    pub exists_lease: Period,
    /// The time that removed blobs stay in the trash, if disk space allows.
    pub trash_ttl: Period,
    /// How long this site keeps the content of deleted or void images, if disk space allows.
    pub delete_hold: Period,
    /// The running time for which overwritten and deleted versions are kept, so that a revocation can restore them.
    pub history: Period,
    /// The time to keep a manifest that no tag or index refers to. Zero: until it is deleted explicitly.
    pub untagged_after: Period,
}

impl Default for Gc {
    fn default() -> Self {
        Self {
            every: Period(Duration::from_secs(600)),
            blob_lease: Period(Duration::from_secs(24 * 3600)),
            exists_lease: Period(Duration::from_secs(3600)),
            trash_ttl: Period(Duration::from_secs(24 * 3600)),
            delete_hold: Period(Duration::from_secs(30 * 24 * 3600)),
            history: Period(protocol::cut::WINDOW),
            untagged_after: Period(Duration::ZERO),
        }
    }
}

/// Scrub: re-reading all stored blobs to detect corruption.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Scrub {
    /// The interval at which every blob is read. Zero: only on request.
    pub every: Period,
    /// Maximum bytes read per second.
    pub rate: ByteSize,
}

impl Default for Scrub {
    fn default() -> Self {
        Self { every: Period(Duration::from_secs(30 * 24 * 3600)), rate: ByteSize(16 << 20) }
    }
}

/// The rule for creating projects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[serde(rename = "Create")]
pub enum ProjectCreation {
    /// An administrator's push creates a missing project as a private project.
    #[default]
    Push,
    /// Only the administration API creates projects.
    Explicit,
}

/// Projects.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Projects {
    /// The rule for creating projects.
    pub create: ProjectCreation,
}

/// Lifetimes of tokens and cached credentials.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Auth {
    /// The lifetime of a bearer token; at most five minutes.
    pub token_ttl: Period,
    /// The time for which a verified password is accepted without hashing it again. Zero: nothing is cached, and the
    /// password is hashed every time.
    pub credential_cache: Period,
}

impl Default for Auth {
    fn default() -> Self {
        Self { token_ttl: Period(Duration::from_secs(300)), credential_cache: Period(Duration::from_secs(60)) }
    }
}

/// Limits on the resources that clients may use.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[serde(rename = "Limits")]
pub struct LimitsConfig {
    /// Open connections of the main listener. The mirror listener may have as many.
    pub connections: u32,
    /// Open connections from one address.
    pub connections_per_address: u32,
    /// Time allowed for the TLS handshake, and for the headers of the first request.
    pub head_timeout: Period,
    /// A connection is closed after this long without a request, or without progress on a request or response body. A
    /// proxy in front of the node should use a shorter idle timeout.
    pub idle_timeout: Period,
    /// Largest blob.
    pub blob: ByteSize,
    /// Open upload sessions of all clients together. The node's own downloads have a separate limit of the same size.
    pub uploads: u32,
    /// Open upload sessions of one account. At this limit, a new session replaces an empty one that has been idle for 5
    /// minutes.
    pub uploads_per_principal: u32,
    /// An upload session expires after this long without a request.
    pub upload_idle: Period,
    /// An upload session expires at this age, even if it is active.
    pub upload_age: Period,
    /// Maximum number of items on one page of a list.
    pub page: u32,
    /// Log-in attempts that are checked at the same time.
    pub password_checks: u32,
}

impl Default for LimitsConfig {
    fn default() -> Self {
        Self {
            connections: 4096,
            connections_per_address: 1024,
            head_timeout: Period(Duration::from_secs(15)),
            idle_timeout: Period(Duration::from_secs(150)),
            blob: ByteSize(64 << 30),
            uploads: 4096,
            uploads_per_principal: 1024,
            upload_idle: Period(Duration::from_secs(24 * 3600)),
            upload_age: Period(Duration::from_secs(7 * 24 * 3600)),
            page: 1000,
            password_checks: 2,
        }
    }
}

/// The format of a log line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Logs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[serde(rename = "Log")]
pub struct LogConfig {
    /// The messages to log: a level, or `tracing` directives.
    pub filter: String,
    /// The format of log lines.
    pub format: LogFormat,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self { filter: "info".into(), format: LogFormat::Text }
    }
}
