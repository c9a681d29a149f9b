//! The causes of a failed certificate order, with advice for the operator.

use std::error::Error as _;

use base::os::outbound::OutboundError;
use http::StatusCode;

use super::AcmeSettings;
use crate::Problem;

/// The most characters of a cause: part of it is the CA's text.
const MAX_CAUSE: usize = 600;

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the CA at {0} can't be reached: {1}{detail}", detail = detail(.1))]
    Unreachable(String, OutboundError),
    #[error("{0} answered {1}")]
    Status(String, StatusCode),
    #[error("the CA refused: {}", refusal(.0))]
    Refused(instant_acme::Problem),
    #[error("the CA could not validate {0}: {1}")]
    Validation(String, String),
    #[error("the CA does not offer this node's challenge type for {0}")]
    NoChallenge(String),
    #[error("the exchange with the CA failed: {0}")]
    Unusable(String),
}

fn detail(error: &OutboundError) -> String {
    error.source().map(|source| format!(": {source}")).unwrap_or_default()
}

pub(super) fn refusal(problem: &instant_acme::Problem) -> String {
    problem.to_string().trim_start_matches("API error").trim_start_matches([':', ' ']).to_owned()
}

impl From<instant_acme::Error> for Failure {
    fn from(error: instant_acme::Error) -> Self {
        if let instant_acme::Error::Api(problem) = error {
            Self::Refused(problem)
        } else if let instant_acme::Error::Other(other) = error {
            // The transport's failures come back through the library.
            other.downcast().map_or_else(|other| Self::Unusable(other.to_string()), |own| *own)
        } else {
            Self::Unusable(error.to_string())
        }
    }
}

impl From<rcgen::Error> for Failure {
    fn from(error: rcgen::Error) -> Self {
        Self::Unusable(error.to_string())
    }
}

impl Failure {
    /// The type of a refusal (RFC 8555, section 6.7).
    pub(super) fn code(&self) -> Option<&str> {
        let Self::Refused(problem) = self else { return None };
        problem.r#type.as_deref()?.strip_prefix("urn:ietf:params:acme:error:")
    }

    /// Whether the same request may well succeed a moment later.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable(..) => true,
            Self::Status(_, status) => status.is_server_error(),
            Self::Refused(_) => matches!(self.code(), Some("badNonce" | "serverInternal")),
            Self::Validation(..) | Self::NoChallenge(_) | Self::Unusable(_) => false,
        }
    }

    pub(super) fn explain(&self, settings: &AcmeSettings) -> Problem {
        let fix = match (self, self.code()) {
            (Self::Unreachable(_, OutboundError::Tls(_)), _) => {
                "for a private CA set http.acme.roots; otherwise check this machine's clock and CA certificates"
            }
            (Self::Unreachable(..), _) => "check the uplink and http.acme.directory; the node tries again by itself",
            (Self::Validation(..), _) if settings.by_http => {
                "check the name's DNS records, and that its port 80 leads to http.acme.http_listen"
            }
            (Self::Validation(..), _) => {
                "check the name's DNS records, and that its port 443 leads to http.listen with no proxy that ends TLS; or \
                 set http.acme.http_listen to use port 80"
            }
            (Self::NoChallenge(_), _) if settings.by_http => "remove http.acme.http_listen to use TLS-ALPN-01",
            (Self::NoChallenge(_), _) => "set http.acme.http_listen to use HTTP-01",
            (_, Some("externalAccountRequired")) => "set http.acme.eab_id and http.acme.eab_key_file",
            (_, Some("invalidContact" | "unsupportedContact")) => "correct http.acme.email",
            (_, Some("rejectedIdentifier" | "caa")) => "check http.acme.names and their CAA records",
            (_, Some("rateLimited")) => "wait: the node tries again when the CA allows it",
            _ if self.is_transient() => "wait: the node tries again by itself",
            (Self::Refused(_), _) => "check [http.acme], and the account and its binding at the CA",
            _ => "check that http.acme.directory is the directory URL of a working ACME CA",
        };
        let cause = self.to_string().chars().map(|c| if c.is_control() { ' ' } else { c }).take(MAX_CAUSE).collect();
        Problem { cause, fix: fix.into() }
    }
}
