//! The configuration of one upstream, as plain values.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::egress::OutboundProxy;
use base::egress::cidr::AddressBlock;

use crate::target::RemoteOrigin;

/// A password, token or key. Only [`UpstreamSecret::reveal`] exposes it.
#[derive(Clone, PartialEq, Eq)]
pub struct UpstreamSecret(Arc<str>);

impl UpstreamSecret {
    /// Wraps a secret.
    #[must_use]
    pub fn new(text: impl Into<Arc<str>>) -> Self {
        Self(text.into())
    }

    /// The secret itself: for sending it where it belongs.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for UpstreamSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[secret]")
    }
}

/// This node's login at an upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Login {
    /// A name and its password.
    Password {
        /// The name.
        name: String,
        /// The password.
        secret: UpstreamSecret,
    },
    /// An identity token, which the registry's token service takes instead (OAuth2's refresh token).
    Identity(UpstreamSecret),
}

/// The source of an upstream's login.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum UpstreamCredentials {
    /// No login.
    #[default]
    Anonymous,
    /// A fixed login.
    Fixed(Login),
    /// A file, read again while it is used: `NAME:PASSWORD` on one line, or below the URL of the registry it is for; or
    /// Docker's `config.json`.
    File(PathBuf),
    /// A program that speaks the protocol of Docker's credential helpers, as `docker-credential-ecr-login` does.
    Helper(PathBuf),
    /// This machine's AWS role, for the ECR registry that the file names.
    AwsRole(PathBuf),
}

/// A TLS client certificate of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The certificate and its intermediates, PEM.
    pub chain: Vec<u8>,
    /// Its key, PEM.
    pub key: UpstreamSecret,
}

/// The TLS trust settings for an upstream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    /// CAs besides those that the operating system trusts, and servers' own certificates, PEM.
    pub authorities: Vec<u8>,
    /// The client certificate that this node presents on request.
    pub client: Option<ClientCertificate>,
    /// Accept any certificate. Anybody on the path can then read the credentials, and change what a tag points to.
    pub insecure: bool,
}

/// The limits on requests to an upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most connections in use at once, at least two. Some are reserved for small responses, so that tags do not
    /// wait for layers.
    pub connections: usize,
    /// Requests a minute; zero for no limit.
    pub requests_per_minute: u64,
    /// Bytes of blobs a second; zero for no limit.
    pub bytes_per_second: u64,
    /// Largest blob, in bytes.
    pub blob: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { connections: 16, requests_per_minute: 0, bytes_per_second: 0, blob: 1 << 40 }
    }
}

/// The timeouts of an upstream, stage by stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpstreamTimeouts {
    /// The wait of a small request for a free connection or for the rate limit. Blobs use [`UpstreamTimeouts::QUEUE`].
    pub turn: Duration,
    /// For establishing a connection, TLS included.
    pub connect: Duration,
    /// For the response head.
    pub answer: Duration,
    /// For a whole small response: a manifest, a token, a page of tags.
    pub small: Duration,
    /// For the next bytes of a blob.
    pub stall: Duration,
    /// The minimum speed of a blob in bytes per second, averaged over [`UpstreamTimeouts::WINDOW`].
    pub slowest: u64,
    /// Longest wait between two tries, whatever the upstream asks for.
    pub pause: Duration,
    /// Tries, the first included.
    pub tries: u32,
}

impl UpstreamTimeouts {
    /// The window over which a body's speed is measured.
    pub const WINDOW: Duration = Duration::from_secs(60);

    /// The time that a blob waits while all connections are in use and get no data.
    pub const QUEUE: Duration = Duration::from_secs(120);

    /// The timeout for a blob's response head. Some registries send nothing until they have the whole blob themselves.
    pub const FIRST: Duration = Duration::from_secs(300);
}

impl Default for UpstreamTimeouts {
    fn default() -> Self {
        Self {
            turn: Duration::from_secs(30),
            connect: Duration::from_secs(10),
            answer: Duration::from_secs(30),
            small: Duration::from_secs(60),
            stall: Duration::from_secs(30),
            slowest: 100,
            pause: Duration::from_secs(5),
            tries: 3,
        }
    }
}

/// The configuration of one upstream. [`crate::RegistryVendor`] has presets for well-known registries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamConfig {
    /// The registry.
    pub origin: RemoteOrigin,
    /// Whether a name of one component stands for one of `library`, as at Docker Hub.
    pub library: bool,
    /// Whether it lists tags in a custom order, so that `last` means something else there.
    pub own_order: bool,
    /// Whether a 404 and a 401 are checked against the base endpoint, for a client that remembers answers.
    pub checks_refusals: bool,
    /// The source of this node's login there.
    pub credentials: UpstreamCredentials,
    /// The registry that a file or a helper was set up for, if it does not name one itself; `None` if unknown.
    pub given_for: Option<RemoteOrigin>,
    /// Other hosts that may issue tokens for it.
    pub realms: Vec<String>,
    /// The non-public addresses that it may lead to.
    pub open: Vec<AddressBlock>,
    /// Whether the origin may be in any private network if a verified certificate proves it.
    pub certificate_opens_private: bool,
    /// The TLS trust settings.
    pub trust: Trust,
    /// The outbound proxy.
    pub through: Option<OutboundProxy>,
    /// True if hosts with private addresses bypass the proxy, even if its exceptions do not list them.
    pub private_is_direct: bool,
    /// The request limits.
    pub limits: Limits,
    /// The timeouts.
    pub patience: UpstreamTimeouts,
}

impl UpstreamConfig {
    /// Returns the default configuration of a registry: anonymous, on public addresses, with the system's trusted
    /// certificates.
    #[must_use]
    pub fn new(origin: RemoteOrigin) -> Self {
        Self {
            origin,
            library: false,
            own_order: false,
            checks_refusals: false,
            credentials: UpstreamCredentials::default(),
            given_for: None,
            realms: Vec::new(),
            open: Vec::new(),
            certificate_opens_private: true,
            trust: Trust::default(),
            through: None,
            private_is_direct: false,
            limits: Limits::default(),
            patience: UpstreamTimeouts::default(),
        }
    }
}
