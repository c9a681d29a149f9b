//! Why an upstream gave nothing. Errors are cheap to clone: everybody who waits for one download hears the same.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ground::egress::ProxyFailure;
use protocol::Digest;
use protocol::manifest::ManifestParseError;

fn address_advice(address: IpAddr) -> &'static str {
    if ground::egress::block::is_private(address) {
        "if that is intended, allow private addresses for this upstream (portolan upstream edit NAME --private-address)"
    } else {
        "it is reserved, so --private-address does not allow it"
    }
}

/// What was waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// A free connection, within the limits of the upstream.
    Turn,
    /// The connection, TLS included.
    Connect,
    /// The head of the answer.
    Answer,
    /// The next bytes of a body, or the whole of a small one.
    Body,
    /// A body that comes, but hardly.
    Speed,
}

/// What an upstream did that it may not do. Most are broken proxies, some are attacks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpstreamViolation {
    /// Tokens are to be asked for somewhere nobody allowed.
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
    /// Too many redirects, or a circle.
    #[error("it redirects too many times")]
    Hops,
    /// From HTTPS to HTTP.
    #[error("it redirects from HTTPS to HTTP")]
    Downgrade,
    /// Dot segments in a redirect.
    #[error("it redirects to a path with dot segments")]
    Traversal,
    /// Other bytes than were asked for.
    #[error("the bytes have the digest {found}, not {expected}")]
    Digest {
        /// What was asked for, or said.
        expected: Digest,
        /// What came.
        found: Digest,
    },
    /// More or fewer bytes than were said.
    #[error("received {found} bytes, expected {expected}")]
    Length {
        /// What was said.
        expected: u64,
        /// What came; no more than one byte too many is read.
        found: u64,
    },
    /// A blob whose length nobody says could be endless.
    #[error("it does not say how long the blob is")]
    NoLength,
    /// More than this is allowed to be.
    #[error("the answer has more than {0} bytes")]
    TooLarge(u64),
    /// No manifest this registry stores.
    #[error("it sent an invalid manifest: {0}")]
    Manifest(ManifestParseError),
    /// Packed, though nobody asked for it.
    #[error("the answer is encoded as {0}, which was not asked for")]
    Encoding(String),
    /// Another part of the blob than was asked for.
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
    /// Pages of a list that do not go on.
    #[error("its paginated list never ends")]
    Pages,
    /// A web page where a registry should be.
    #[error("it is not a registry: it answers with a web page or other text")]
    Page,
    /// An answer that fits no question of ours.
    #[error("it answers with the unexpected status {0}")]
    Status(u16),
}

/// Why there is no answer, or no more of it.
#[derive(Clone, Debug, thiserror::Error)]
pub enum UpstreamError {
    /// How this upstream is configured can't work.
    #[error("this upstream can't be used: {0}")]
    Terms(String),
    /// Credentials could not be had from where they are kept.
    #[error("no credentials for {host}: {cause}")]
    Credentials {
        /// The registry.
        host: Arc<str>,
        /// What went wrong.
        cause: String,
    },
    /// Nobody there, no such name, or no way through.
    #[error("{host} can't be reached{}", proxy_cause(source))]
    Unreachable {
        /// Who.
        host: Arc<str>,
        /// What the system says.
        #[source]
        source: Arc<io::Error>,
    },
    /// No TLS connection: most often a certificate that is not believed.
    #[error("the identity of {host} can't be verified: {}", tls_advice(source))]
    Tls {
        /// Who.
        host: Arc<str>,
        /// What is wrong with it.
        #[source]
        source: Arc<io::Error>,
    },
    /// Too slow.
    #[error("{host} took longer than {limit:?} ({stage:?})")]
    Late {
        /// Who.
        host: Arc<str>,
        /// What was waited for.
        stage: Stage,
        /// For how long.
        limit: Duration,
    },
    /// The connection ended too early, or what came is no HTTP.
    #[error("the connection to {host} was interrupted")]
    Broken {
        /// Who.
        host: Arc<str>,
        /// What HTTP says.
        #[source]
        source: Arc<hyper::Error>,
    },
    /// Not with these credentials, or there is none of that name: many registries say the same to both.
    #[error("{host} refuses ({status}): check the credentials and the name")]
    Denied {
        /// Who.
        host: Arc<str>,
        /// 401 or 403.
        status: u16,
    },
    /// Too many requests.
    #[error("{host} is rate-limiting requests")]
    Limited {
        /// Who.
        host: Arc<str>,
        /// For how long there is no use in asking, as far as it says.
        after: Option<Duration>,
    },
    /// An error of its own.
    #[error("{host} failed ({status})")]
    Failing {
        /// Who.
        host: Arc<str>,
        /// What it answered.
        status: u16,
    },
    /// It failed several times, and is left alone for a while.
    #[error("{host} failed repeatedly: the next attempt is in {rest:?}")]
    Resting {
        /// Who.
        host: Arc<str>,
        /// How much longer.
        rest: Duration,
    },
    /// It did what nobody may do. Trying again makes no sense.
    #[error("the response from {host} was rejected: {fault}")]
    Hostile {
        /// Who.
        host: Arc<str>,
        /// What it did.
        fault: UpstreamViolation,
    },
}

/// The cause, if it lies with the HTTP proxy.
fn proxy_cause(error: &io::Error) -> String {
    ProxyFailure::of(error).map(|failure| format!(": {failure}")).unwrap_or_default()
}

/// Why a handshake failed, and what helps.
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
    /// What any client may be told: no host, address, file name or output of a credential helper.
    #[must_use]
    pub const fn summary(&self) -> &'static str {
        match self {
            Self::Terms(_) | Self::Credentials { .. } => "has settings or credentials that can't be used",
            Self::Unreachable { .. } | Self::Broken { .. } | Self::Resting { .. } => "can't be reached",
            Self::Tls { .. } => "failed the TLS handshake",
            Self::Late { stage: Stage::Turn, .. } => "has too many requests waiting at this node",
            Self::Late { .. } => "does not answer in time",
            Self::Denied { .. } => "refuses this name or the credentials",
            Self::Limited { .. } => "is rate-limiting requests",
            Self::Failing { .. } => "reports an error",
            Self::Hostile { .. } => "sent a response that was rejected",
        }
    }

    /// Whether it may be over in a moment: then another try, another upstream, or an older copy is what helps.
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
            | Self::Hostile { .. } => false,
        }
    }

    /// How long there is no use in asking again, as far as that is known.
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
            | Self::Failing { .. }
            | Self::Hostile { .. } => None,
        }
    }

    /// What the upstream did that it may not do, if that is the reason.
    #[must_use]
    pub const fn fault(&self) -> Option<&UpstreamViolation> {
        if let Self::Hostile { fault, .. } = self { Some(fault) } else { None }
    }
}
