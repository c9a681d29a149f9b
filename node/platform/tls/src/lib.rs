//! The certificate of the main listener: the interface of its three sources, and the source [`acme`].
//!
//! The other sources are files (`http::tls`) and the mesh's own CA (`mesh::certificates`). A source is asked at each
//! handshake, so a new certificate needs no restart and leaves open connections alone.

pub mod acme;
mod validity;

use rustls::server::ResolvesServerCert;

pub use api_types::https::{
    CertificateProblem as Problem, CertificateStatus as Status, CertificateValidity as Validity,
};
pub use validity::validity_of;

/// Provides the certificate that clients see.
pub trait CertificateSource: ResolvesServerCert {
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
