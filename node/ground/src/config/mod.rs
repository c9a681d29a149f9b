//! What an operator may set, as types.
//!
//! A key's name, meaning, unit and default stand at its field: the reference (`docs/configuration.md`), the JSON schema
//! and `portolan config show` are made from here. Where values come from, and in which order they win, is in
//! [`load`].

mod acme;
mod check;
mod host;
pub mod keys;
pub mod load;
pub mod origin;
pub mod read;
pub mod reference;
pub mod text;
mod units;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use acme::Acme;
pub use check::is_loopback;
pub use host::{Host, NoHost};
pub use units::{ByteSize, Period};

/// The whole configuration of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Listeners.
    pub http: Http,
    /// The disk.
    pub storage: Storage,
    /// Garbage collection.
    pub gc: Gc,
    /// Scrub: reading every byte again to find rot.
    pub scrub: Scrub,
    /// Projects.
    pub projects: Projects,
    /// Who may log in, and how long a token lives.
    pub auth: Auth,
    /// Bounds on what clients may use.
    pub limits: Limits,
    /// The mesh of sites.
    pub mesh: Mesh,
    /// Registries that content is taken from, as this node alone knows them.
    pub proxy: Proxy,
    /// A listener for container runtimes that do not say which registry they mean.
    pub mirror: Mirror,
    /// Logs.
    pub log: Log,
}

/// Where a node listens for other sites that has joined a mesh and is not told where.
pub const USUAL_MESH_LISTEN: &str = "0.0.0.0:7420";

/// The mesh of sites. A node without `mesh.listen` that has joined none is alone, and serves all the same.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Mesh {
    /// Address and port for other sites, by UDP and by TCP. Unset: `0.0.0.0:7420` once this node has joined a mesh; before
    /// that it takes part in none.
    #[schemars(example = "0.0.0.0:7420")]
    pub listen: Option<String>,
    /// Where other sites find this node, addresses or names with ports, commas between them. A name is looked up while the node is
    /// not reached: give it one when its address changes. Unset: `mesh.listen`, unless that is every address of the machine.
    #[schemars(example = "203.0.113.7:7420")]
    pub advertise: Option<String>,
    /// Where other sites find this node's HTTPS listener: address and port. Set, they are served there, too, beside
    /// clients, which helps where nothing but port 443 passes. Wants `http.acme`, `http.names` or `http.tls`.
    #[schemars(example = "203.0.113.7:443")]
    pub https: Option<String>,
    /// How sites of one LAN find each other, by multicast to UDP port 7421: `off`, or this machine's address on the LAN
    /// that is meant. Unset: on the LAN the system takes for multicast; `off` when `mesh.listen` is loopback.
    #[schemars(example = "192.168.7.20")]
    pub discover: Option<String>,
    /// An invitation to take up at the first start, with an empty data directory: for containers. Others say
    /// `portolan mesh join`.
    #[schemars(example = "portolan-join-1.…")]
    pub join: Option<String>,
}

/// Where sites of one LAN look for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discover {
    /// Nowhere.
    Off,
    /// On the LAN the system takes for multicast.
    Anywhere,
    /// On the LAN this address is of.
    On(Ipv4Addr),
}

impl Mesh {
    /// Where sites of this LAN are looked for.
    ///
    /// # Errors
    /// The text that is neither `off` nor an address.
    pub fn discovers(&self) -> Result<Discover, String> {
        let listen = self.listen.as_ref().and_then(|text| text.parse::<SocketAddr>().ok());
        match (self.discover.as_deref(), listen.map(|at| at.ip())) {
            (Some("off"), _) | (None, None) => Ok(Discover::Off),
            (Some(text), _) => text.parse().map(Discover::On).map_err(|_| text.to_owned()),
            (None, Some(at)) if at.is_loopback() => Ok(Discover::Off),
            (None, Some(IpAddr::V4(at))) if !at.is_unspecified() => Ok(Discover::On(at)),
            (None, Some(_)) => Ok(Discover::Anywhere),
        }
    }

    /// Where others are told to find this node.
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

    /// The names among them, with their ports.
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

/// Registries that content is taken from, as this node alone knows them. What they are is said once for the whole mesh:
/// `portolan upstream`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Proxy {
    /// A directory with what this node logs in with: for each upstream a file of its name, with `NAME:PASSWORD` or Docker's
    /// `config.json`, or a program `NAME.helper` that speaks the protocol of Docker's credential helpers.
    #[schemars(example = "/etc/portolan/upstreams")]
    pub credentials: Option<PathBuf>,
    /// The HTTP proxy on the way to upstreams.
    #[schemars(example = "http://proxy.example.org:3128")]
    pub through: Option<String>,
    /// Upstreams that are reached without that proxy: names with all below them, addresses, blocks; commas between them.
    #[schemars(example = "registry.internal,10.0.0.0/8")]
    pub direct: Option<String>,
    /// How much room the content of upstreams may take here, all together. Zero: until uploads would be refused.
    pub cache: ByteSize,
}

impl Default for Proxy {
    fn default() -> Self {
        Self { credentials: None, through: None, direct: None, cache: ByteSize(0) }
    }
}

/// A listener for container runtimes that do not say which registry they mean, as Docker's `registry-mirrors`. It gives
/// what anyone may pull of one upstream, and nothing else.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Mirror {
    /// Its address and port, plain HTTP. Unset: there is none.
    #[schemars(example = "127.0.0.1:5005")]
    pub listen: Option<String>,
    /// The upstream, as runtimes call it.
    pub upstream: String,
}

impl Default for Mirror {
    fn default() -> Self {
        Self { listen: None, upstream: "docker.io".into() }
    }
}

/// Listeners.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Http {
    /// Address and port of the main listener. One that is not loopback wants `http.acme`, `http.names` or `http.tls`, or
    /// `http.plain = true`.
    pub listen: String,
    /// Serve without TLS on an address that is not loopback: only behind a proxy that adds it.
    pub plain: bool,
    /// The URL clients use, when a proxy in front of this node changes `Host` or does not say that clients come by HTTPS.
    /// They log in by no other name then.
    #[schemars(example = "https://registry.example.org")]
    pub public_url: Option<String>,
    /// Proxies in front of this node whose word of a client's address counts (`X-Forwarded-For`, or `Forwarded`): addresses
    /// and networks, commas between them. Unset: the client is whoever connects.
    #[schemars(example = "127.0.0.1,10.0.0.0/8")]
    pub trusted_proxies: Option<String>,
    /// A listener of its own, plain HTTP, for `/livez`, `/readyz` and `/metrics`. Unset: they are on the main one.
    #[schemars(example = "127.0.0.1:5001")]
    pub telemetry_listen: Option<String>,
    /// Names and addresses by which clients know this node, with commas between them. Set, it speaks TLS with a certificate of
    /// the mesh's own CA, which it renews by itself: `portolan mesh ca` prints what clients are to trust.
    #[schemars(example = "registry.shop-2.example.org,10.0.2.5")]
    pub names: Option<String>,
    /// TLS from files.
    pub tls: Option<Tls>,
    /// A certificate from Let's Encrypt or another ACME CA, renewed by the node. Setting this accepts the CA's terms of service.
    pub acme: Option<Acme>,
    /// How long running requests may take to end after a stop was asked for.
    pub drain: Period,
}

impl Default for Http {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:5000".into(),
            plain: false,
            public_url: None,
            trusted_proxies: None,
            telemetry_listen: None,
            names: None,
            tls: None,
            acme: None,
            drain: Period(Duration::from_secs(30)),
        }
    }
}

impl Http {
    /// Whether the main listener speaks TLS.
    #[must_use]
    pub const fn is_secure(&self) -> bool {
        self.tls.is_some() || self.names.is_some() || self.acme.is_some()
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

    /// What clients call this node, when the mesh is to vouch for it.
    ///
    /// # Errors
    /// [`NoHost`].
    pub fn hosts(&self) -> Result<Vec<Host>, NoHost> {
        self.names.as_deref().map_or_else(|| Ok(Vec::new()), Host::list)
    }
}

/// TLS from files. They are read again when they change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// The certificate chain, PEM, the node's own first.
    #[schemars(example = "/etc/portolan/tls.crt")]
    pub cert: PathBuf,
    /// Its private key, PEM.
    #[schemars(example = "/etc/portolan/tls.key")]
    pub key: PathBuf,
}

/// When data is forced to the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Sync {
    /// Before anything is acknowledged: what the durability contract promises.
    #[default]
    On,
    /// Never: a power cut loses acknowledged pushes. For measuring what durability costs, and nothing else.
    Off,
}

/// The disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Storage {
    /// The data directory.
    pub data: PathBuf,
    /// A file with the key of this node, when it is not to lie in the data directory: one that systemd or a TPM unseals for the
    /// node alone. `deploy/README.md` says how.
    #[schemars(example = "/run/credentials/portolan.service/node.key")]
    pub key: Option<PathBuf>,
    /// When data is forced to the disk.
    pub sync: Sync,
    /// Memory for the metadata engine's page cache.
    pub metadata_cache: ByteSize,
    /// A file that only takes room, given up when the disk is full so that deletes and GC can still commit.
    pub ballast: ByteSize,
    /// Refuse uploads when more than this share of the disk is used, in percent.
    pub refuse_uploads_at: u8,
    /// Refuse uploads when less than this is left, whatever the share.
    pub keep_free: ByteSize,
    /// How often a consistent copy of the metadata is made.
    pub snapshot_every: Period,
    /// How many such copies are kept.
    pub snapshots_kept: u32,
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            data: "portolan-data".into(),
            key: None,
            sync: Sync::On,
            metadata_cache: ByteSize(16 << 20),
            ballast: ByteSize(32 << 20),
            refuse_uploads_at: 95,
            keep_free: ByteSize(64 << 20),
            snapshot_every: Period(Duration::from_secs(3600)),
            snapshots_kept: 3,
        }
    }
}

/// Garbage collection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Gc {
    /// How often it runs.
    pub every: Period,
    /// How long a pushed or mounted blob waits for the first manifest that names it.
    pub blob_lease: Period,
    /// How long a blob stays after a pusher was told that it exists.
    pub exists_lease: Period,
    /// How long removed bytes stay in the trash, while there is room.
    pub trash_ttl: Period,
    /// How long a manifest is kept that no tag and no index names. Zero: until somebody deletes it.
    pub untagged_after: Period,
}

impl Default for Gc {
    fn default() -> Self {
        Self {
            every: Period(Duration::from_secs(600)),
            blob_lease: Period(Duration::from_secs(24 * 3600)),
            exists_lease: Period(Duration::from_secs(3600)),
            trash_ttl: Period(Duration::from_secs(24 * 3600)),
            untagged_after: Period(Duration::ZERO),
        }
    }
}

/// Scrub: reading every byte again to find rot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Scrub {
    /// How often every blob is read. Zero: never by itself.
    pub every: Period,
    /// Most bytes read in a second.
    pub rate: ByteSize,
}

impl Default for Scrub {
    fn default() -> Self {
        Self { every: Period(Duration::from_secs(30 * 24 * 3600)), rate: ByteSize(16 << 20) }
    }
}

/// How projects come to be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Create {
    /// An administrator's push makes a missing project, private.
    #[default]
    Push,
    /// Only the administration API makes projects.
    Explicit,
}

/// Projects.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Projects {
    /// How projects come to be.
    pub create: Create,
}

/// Who may log in, and how long a token lives.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Auth {
    /// How long a bearer token is good; at most five minutes.
    pub token_ttl: Period,
    /// How long a verified password is taken without hashing it again. Zero: each time it is hashed, and nothing of it is remembered.
    pub credential_cache: Period,
}

impl Default for Auth {
    fn default() -> Self {
        Self { token_ttl: Period(Duration::from_secs(300)), credential_cache: Period(Duration::from_secs(60)) }
    }
}

/// Bounds on what clients may use.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// Open connections, all listeners together.
    pub connections: u32,
    /// Open connections from one address.
    pub connections_per_address: u32,
    /// Time for a TLS handshake, and for the head of the first request.
    pub head_timeout: Period,
    /// Time without a byte on a body, either way, and time without a request, after which a connection is closed. A proxy in
    /// front of the node should close its own before.
    pub idle_timeout: Period,
    /// Largest blob.
    pub blob: ByteSize,
    /// Upload sessions of clients, all together. The downloads of the node have as many of their own.
    pub uploads: u32,
    /// Upload sessions of one principal. At this limit a new one takes the place of an empty one unused for 5 minutes.
    pub uploads_per_principal: u32,
    /// Time without a request after which an upload session is given up.
    pub upload_idle: Period,
    /// Time after which an upload session is given up whatever happens.
    pub upload_age: Period,
    /// Most items a page of a listing has.
    pub page: u32,
    /// Log-in attempts that are checked at the same time.
    pub password_checks: u32,
}

impl Default for Limits {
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

/// How a log line looks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// Logs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Log {
    /// Which lines: a level, or `tracing` directives.
    pub filter: String,
    /// How they look.
    pub format: LogFormat,
}

impl Default for Log {
    fn default() -> Self {
        Self { filter: "info".into(), format: LogFormat::Text }
    }
}
