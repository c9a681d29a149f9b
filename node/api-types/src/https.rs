//! The state of a site's HTTPS certificate.

use std::time::Duration;

use protocol::Timestamp;
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// The state of the certificate that clients see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateStatus {
    /// `acme`, `files` or `mesh`.
    pub source: String,
    /// Null while there is no certificate.
    pub validity: Option<CertificateValidity>,
    /// Whether clients refuse it whatever its dates, at least under some of the node's names.
    #[serde(default)]
    pub refused: bool,
    /// The names of `http.names` that it lacks.
    #[serde(default)]
    pub missing_names: Vec<String>,
    /// The reason why clients refuse it, or why the last attempt to get a new certificate failed.
    pub problem: Option<CertificateProblem>,
    /// The time when the node next asks a CA for a certificate, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub next_attempt: Option<Timestamp>,
}

/// The start and end of a certificate's validity, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateValidity {
    #[schemars(with = "u64")]
    pub not_before: Timestamp,
    #[schemars(with = "u64")]
    pub not_after: Timestamp,
}

impl CertificateValidity {
    /// Whether its start is further ahead than clocks usually differ.
    pub const fn is_ahead_of(self, now: Timestamp) -> bool {
        self.not_before.since(now).as_secs() > 300
    }

    /// The time from start to end.
    pub const fn lifetime(self) -> Duration {
        self.not_after.since(self.not_before)
    }
}

/// A failure to get a certificate, with advice for the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateProblem {
    pub cause: String,
    pub fix: String,
}
