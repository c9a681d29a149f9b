//! The certificate of the main listener: what its three sources have in common, and the source [`acme`].
//!
//! The other sources are files (`http::tls`) and the mesh's own CA (`mesh::certificates`). A source is asked at each handshake,
//! so a new certificate needs no restart and leaves open connections alone.

pub mod acme;
mod validity;

use protocol::Timestamp;
use rustls::server::ResolvesServerCert;
use serde::{Deserialize, Serialize};

pub use validity::Validity;

/// Provides the certificate that clients see.
pub trait Source: ResolvesServerCert {
    /// The state of the certificate now.
    fn status(&self) -> Status;

    /// The root certificate that clients must trust, as PEM, if it is the mesh's own.
    fn own_root(&self) -> Option<String> {
        None
    }

    /// The ACME challenges that listeners have to answer for this source.
    fn challenges(&self) -> Option<&acme::Challenges> {
        None
    }
}

/// What `status`, `doctor` and the metrics say about the certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// `acme`, `files` or `mesh`.
    pub source: String,
    /// The dates of the certificate in use; `None` while there is no certificate.
    pub validity: Option<Validity>,
    /// Why the last attempt to get a new certificate failed.
    pub problem: Option<Problem>,
    /// When the node next asks a CA for a certificate.
    pub next_attempt: Option<Timestamp>,
}

/// A failure, in words for the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// What went wrong.
    pub cause: String,
    /// What to do about it.
    pub fix: String,
}
