//! How one upstream is used: everything that is configured about it, as plain values.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ground::egress::OutboundProxy;

use super::block::AddressBlock;
use super::place::RemoteOrigin;

/// A password, token or key. Shown by nothing but [`UpstreamSecret::reveal`].
#[derive(Clone, PartialEq, Eq)]
pub struct UpstreamSecret(Arc<str>);

impl UpstreamSecret {
    /// Takes a secret in.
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

/// Who this node is at an upstream.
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

/// Where the login of an upstream comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum UpstreamCredentials {
    /// Nowhere: what everybody may have.
    #[default]
    Anonymous,
    /// It is always this one.
    Fixed(Login),
    /// A file, read again while it is used: `NAME:PASSWORD` on one line, or below the URL of the registry it is for; or
    /// Docker's `config.json`.
    File(PathBuf),
    /// A program that speaks the protocol of Docker's credential helpers, as `docker-credential-ecr-login` does.
    Helper(PathBuf),
    /// This machine's AWS role, for the ECR registry that the file names.
    AwsRole(PathBuf),
}

/// A certificate by which this node proves who it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The certificate and what is between it and its authority, PEM.
    pub chain: Vec<u8>,
    /// Its key, PEM.
    pub key: UpstreamSecret,
}

/// Which certificates of an upstream are believed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    /// Authorities beside those the operating system believes, and servers' own certificates, PEM.
    pub authorities: Vec<u8>,
    /// What this node shows when it is asked for a certificate.
    pub client: Option<ClientCertificate>,
    /// Believe any certificate: then anybody on the way can read the credentials, and change what a tag means.
    pub insecure: bool,
}

/// What an upstream is asked for at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Connections in use at once, at least two: some are kept for what is small, so that tags do not wait for layers.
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

/// How long this node waits for an upstream, stage by stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpstreamTimeouts {
    /// For a free connection, or for the next request within the limit, by what is small; [`UpstreamTimeouts::QUEUE`]
    /// for blobs.
    pub turn: Duration,
    /// Until a connection stands, TLS included.
    pub connect: Duration,
    /// For the head of an answer.
    pub answer: Duration,
    /// For the whole of a small answer: a manifest, a token, a page of tags.
    pub small: Duration,
    /// For the next bytes of a blob.
    pub stall: Duration,
    /// Bytes a second that a blob has to bring, taken over [`UpstreamTimeouts::WINDOW`].
    pub slowest: u64,
    /// Longest wait between two tries, whatever the upstream asks for.
    pub pause: Duration,
    /// Tries, the first included.
    pub tries: u32,
}

impl UpstreamTimeouts {
    /// Over how long the speed of a body is judged.
    pub const WINDOW: Duration = Duration::from_secs(60);

    /// How long a blob waits for a connection while others have them all: on a thin line that is no sign of trouble, and who
    /// is sent away comes again and waits longer.
    pub const QUEUE: Duration = Duration::from_secs(120);

    /// How long the head of a blob may take: some registries send nothing until they have all of it themselves.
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

/// One upstream, as configured. [`super::RegistryVendor`] knows the terms of the registries everybody uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamTerms {
    /// The registry.
    pub origin: RemoteOrigin,
    /// Whether a name of one component stands for one of `library`, as at Docker Hub.
    pub library: bool,
    /// Whether its lists of tags are in an order of its own, so that `last` means something else there.
    pub own_order: bool,
    /// Who this node is there.
    pub credentials: UpstreamCredentials,
    /// For which registry a file or a helper was put there that does not name one itself; `None`: for none that is known.
    pub given_for: Option<RemoteOrigin>,
    /// Hosts that may give out tokens for it, beside its own.
    pub realms: Vec<String>,
    /// Addresses it may lead to though they are not public.
    pub open: Vec<AddressBlock>,
    /// Whether the origin may be in any private network if a verified certificate proves it.
    pub certificate_opens_private: bool,
    /// Which certificates are believed.
    pub trust: Trust,
    /// The proxy on the way.
    pub through: Option<OutboundProxy>,
    /// True if hosts with private addresses bypass the proxy, even if its exceptions do not list them.
    pub private_is_direct: bool,
    /// How much is asked of it.
    pub limits: Limits,
    /// How long it is waited for.
    pub patience: UpstreamTimeouts,
}

impl UpstreamTerms {
    /// The plain terms of a registry: anonymous, on public addresses, with certificates the system believes.
    #[must_use]
    pub fn new(origin: RemoteOrigin) -> Self {
        Self {
            origin,
            library: false,
            own_order: false,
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
