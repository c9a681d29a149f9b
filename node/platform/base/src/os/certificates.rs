//! For tests: self-signed certificates.
#![allow(missing_docs, clippy::unwrap_used, clippy::new_without_default, reason = "for tests only")]

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, SerialNumber, date_time_ymd};
use rustls_pki_types::CertificateDer;

/// A certificate as `openssl req -x509` makes it, until 2030.
pub fn self_signed(key: &KeyPair, host: &str, serial: u64) -> CertificateDer<'static> {
    let mut said = CertificateParams::new([host.to_owned()]).unwrap();
    said.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    said.serial_number = Some(SerialNumber::from(serial));
    said.not_after = date_time_ymd(2030, 1, 1);
    said.self_signed(key).unwrap().der().clone()
}

pub fn pem(certificate: &CertificateDer<'_>) -> Vec<u8> {
    let text = BASE64_STANDARD.encode(certificate);
    format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n").into_bytes()
}
