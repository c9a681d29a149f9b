//! Errors of upstream requests. They are cheap to clone, because all callers that wait for one download get the same
//! error.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base::egress::ProxyFailure;
use base::typed_period::rounded_period;
use protocol::Digest;
use protocol::manifest::ManifestParseError;

fn address_advice(address: IpAddr) -> &'static str {
    if base::egress::cidr::is_private(address) {
        "if that is intended, allow private addresses for this upstream (portolan upstream edit NAME --private-address)"
    } else {
        "it is reserved, so --private-address does not allow it"
    }
}

/// The stage of a request that timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// A free connection, within the limits of the upstream.
    Turn,
    /// The connection, TLS included.
    Connect,
    /// The response head.
    Answer,
    /// The next bytes of a body, or the whole of a small one.
    Body,
    /// A body that arrives too slowly.
    Speed,
}

impl Stage {
    /// The end of a sentence that says what took too long.
    const fn purpose(self) -> &'static str {
        match self {
            Self::Turn => "to have a free connection",
            Self::Connect => "to connect",
            Self::Answer => "to answer",
            Self::Body => "to send more data",
            Self::Speed => "to send a little data",
        }
    }
}

/// A protocol or safety violation by an upstream. Most come from broken proxies, some are attacks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpstreamViolation {
    /// The token service is at a host that is not allowed.
    #[error(
        "its token service is at {0}, which is not allowed: if you trust that host, add it to the upstream's \
         realms and enter any credentials again"
    )]
    Realm(String),
    /// A name that resolves to no public address.
    #[error("{0} is not a public address: {advice}", advice = address_advice(*.0))]
    Address(IpAddr),
    /// A redirect that can't be read, or leads to no registry.
    #[error("its redirect has no valid location")]
    Redirect,
    /// Too many redirects, or a loop.
    #[error("it redirects too many times")]
    Hops,
    /// From HTTPS to HTTP.
    #[error("it redirects from HTTPS to HTTP")]
    Downgrade,
    /// Dot segments in a redirect.
    #[error("it redirects to a path with dot segments")]
    Traversal,
    /// The content does not match its digest.
    #[error("the bytes have the digest {found}, not {expected}")]
    Digest {
        /// The requested or declared digest.
        expected: Digest,
        /// The digest of the received content.
        found: Digest,
    },
    /// More or fewer bytes than declared.
    #[error("received {found} bytes, expected {expected}")]
    Length {
        /// The declared length.
        expected: u64,
        /// The received length. At most one excess byte is read.
        found: u64,
    },
    /// A blob without a declared length, which could be endless.
    #[error("it does not say how long the blob is")]
    NoLength,
    /// The response exceeds this size limit.
    #[error("the answer has more than {0} bytes")]
    TooLarge(u64),
    /// The content is not a manifest that this registry stores.
    #[error("it sent an invalid manifest: {0}")]
    Manifest(ManifestParseError),
    /// A content encoding that was not requested.
    #[error("the answer is encoded as {0}, which was not asked for")]
    Encoding(String),
    /// A different range of the blob than was requested.
    #[error("it sent the wrong range of the blob")]
    Part,
    /// One header, two values.
    #[error("it sent conflicting {0} headers")]
    Twice(&'static str),
    /// A header, or a body of JSON, that can't be read.
    #[error("its {0} can't be read")]
    Unreadable(&'static str),
    /// A token no header can carry.
    #[error("its token is too long for a header")]
    Token,
    /// Pagination that does not advance.
    #[error("its paginated list never ends")]
    Pages,
    /// A web page where a registry should be.
    #[error("it is not a registry: it answers with a web page or other text")]
    Page,
    /// An unexpected status.
    #[error("it answers with the unexpected status {0}")]
    Status(u16),
}

/// The reason that an upstream request or its body failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum UpstreamError {
    /// The upstream's configuration is invalid.
    #[error("this upstream can't be used: {0}")]
    Terms(String),
    /// The credentials could not be loaded.
    #[error("no credentials for {host}: {cause}")]
    Credentials {
        /// The registry.
        host: Arc<str>,
        /// The cause.
        cause: String,
    },
    /// The host does not respond, does not resolve, or has no route.
    #[error("{host} can't be reached{}", proxy_cause(source))]
    Unreachable {
        /// The host.
        host: Arc<str>,
        /// The system's error.
        #[source]
        source: Arc<io::Error>,
    },
    /// The TLS handshake failed, most often because of an untrusted certificate.
    #[error("the identity of {host} can't be verified: {}", tls_advice(source))]
    Tls {
        /// The host.
        host: Arc<str>,
        /// The TLS error.
        #[source]
        source: Arc<io::Error>,
    },
    /// A timeout.
    #[error("{host} took longer than {} {}", rounded_period(*limit), stage.purpose())]
    Late {
        /// The host.
        host: Arc<str>,
        /// The stage that timed out.
        stage: Stage,
        /// The time limit.
        limit: Duration,
    },
    /// The connection ended too early, or the response is not HTTP.
    #[error("the connection to {host} was interrupted")]
    Broken {
        /// The host.
        host: Arc<str>,
        /// The HTTP error.
        #[source]
        source: Arc<hyper::Error>,
    },
    /// The credentials were rejected, or the name does not exist: many registries respond the same to both.
    #[error("{host} refuses ({status}): check the credentials and the name")]
    Denied {
        /// The host.
        host: Arc<str>,
        /// 401 or 403.
        status: u16,
    },
    /// The registry redirects layers to another host, which does not deliver them.
    #[error(
        "layers are redirected to {host}, which does not deliver them ({cause}): check that the firewall, proxy or web filter allows that host"
    )]
    LayersBlocked {
        /// The target of the redirect.
        host: Arc<str>,
        /// Its response, or the reason that there is none.
        cause: String,
    },
    /// The login was rejected for the whole registry.
    #[error("{host} rejects the login")]
    LoginRejected {
        /// The registry.
        host: Arc<str>,
    },
    /// Too many requests.
    #[error("{host} is rate-limiting requests")]
    Limited {
        /// The host.
        host: Arc<str>,
        /// The time to wait before retrying, if it states one.
        after: Option<Duration>,
    },
    /// A server error.
    #[error("{host} failed ({status})")]
    Failing {
        /// The host.
        host: Arc<str>,
        /// The response status.
        status: u16,
    },
    /// The circuit breaker is open after repeated failures.
    #[error("{host} failed repeatedly: the next attempt is in {}", rounded_period(*rest))]
    Resting {
        /// The host.
        host: Arc<str>,
        /// The remaining pause.
        rest: Duration,
    },
    /// The upstream committed a violation. Retrying is pointless.
    #[error("the response from {host} was rejected: {fault}")]
    Hostile {
        /// The host.
        host: Arc<str>,
        /// The violation.
        fault: UpstreamViolation,
    },
}

/// The cause, if it lies with the HTTP proxy.
fn proxy_cause(error: &io::Error) -> String {
    ProxyFailure::of(error).map(|failure| format!(": {failure}")).unwrap_or_default()
}

/// Returns the reason that a handshake failed, with advice.
fn tls_advice(error: &io::Error) -> &'static str {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(_)) => "it does not use TLS; give it an http:// URL",
        Some(rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer)) => {
            "its certificate is from an unknown CA; add the CA with --certificates FILE"
        }
        Some(rustls::Error::InvalidCertificate(_)) => {
            "its certificate is expired, for another name, or otherwise invalid"
        }
        _ => "the TLS handshake failed",
    }
}

impl UpstreamError {
    /// A summary that is safe for any client: no host, address, file name or output of a credential helper.
    #[must_use]
    pub const fn summary(&self) -> &'static str {
        match self {
            Self::Terms(_) | Self::Credentials { .. } => "has settings or credentials that can't be used",
            Self::Unreachable { .. } | Self::Broken { .. } | Self::Resting { .. } => "can't be reached",
            Self::Tls { .. } => "failed the TLS handshake",
            Self::Late { stage: Stage::Turn, .. } => "has too many requests waiting at this node",
            Self::Late { .. } => "does not answer in time",
            Self::Denied { .. } => "refuses this name or the credentials",
            Self::LayersBlocked { .. } => "redirects layers to a host that is blocked",
            Self::LoginRejected { .. } => "rejects the login",
            Self::Limited { .. } => "is rate-limiting requests",
            Self::Failing { .. } => "reports an error",
            Self::Hostile { .. } => "sent a response that was rejected",
        }
    }

    /// Whether the error is transient, so that a retry, another upstream or an older copy may help.
    #[must_use]
    pub const fn is_passing(&self) -> bool {
        match self {
            Self::Unreachable { .. }
            | Self::Late { .. }
            | Self::Broken { .. }
            | Self::Limited { .. }
            | Self::Failing { .. }
            | Self::Resting { .. } => true,
            Self::Terms(_)
            | Self::Credentials { .. }
            | Self::Tls { .. }
            | Self::Denied { .. }
            | Self::LoginRejected { .. }
            | Self::LayersBlocked { .. }
            | Self::Hostile { .. } => false,
        }
    }

    /// The time to wait before retrying, if known.
    #[must_use]
    pub const fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Limited { after, .. } => *after,
            Self::Resting { rest, .. } => Some(*rest),
            Self::Terms(_)
            | Self::Credentials { .. }
            | Self::Unreachable { .. }
            | Self::Tls { .. }
            | Self::Late { .. }
            | Self::Broken { .. }
            | Self::Denied { .. }
            | Self::LoginRejected { .. }
            | Self::Failing { .. }
            | Self::LayersBlocked { .. }
            | Self::Hostile { .. } => None,
        }
    }

    /// The upstream's violation, if that is the cause.
    #[must_use]
    pub const fn fault(&self) -> Option<&UpstreamViolation> {
        if let Self::Hostile { fault, .. } = self { Some(fault) } else { None }
    }
}
