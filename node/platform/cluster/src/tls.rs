//! TLS to PostgreSQL, with the degrees of verification that `sslmode` names.

use std::path::Path;
use std::sync::Arc;

use base::os::relaxed_verifier::RelaxedVerifier;
use base::os::trusted_certificates::believing;
use protocol::io::FileSystem;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};

use crate::settings::DatabaseSettings;

/// The checks of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verification {
    None,
    Issuer,
    IssuerAndName,
}

pub(crate) fn client_config(settings: &DatabaseSettings, fs: &dyn FileSystem) -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let roots = RootCertStore::empty();
    let issuer = match (settings.verification, &settings.roots) {
        (Verification::None, _) => None,
        (_, Some(path)) => {
            let verifier = read_certificates(fs, path).and_then(|given| believing(roots, given, Arc::clone(&provider)));
            Some(verifier.map_err(|why| format!("sslrootcert {path}: {why}"))?)
        }
        (_, None) => {
            Some(believing(base::os::trusted_certificates::system_roots(), Vec::new(), Arc::clone(&provider))?)
        }
    };
    let checks_name = settings.verification == Verification::IssuerAndName;
    let verifier = RelaxedVerifier { issuer, checks_name, algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
}

fn read_certificates(fs: &dyn FileSystem, path: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = crate::files::read(fs, Path::new(path)).map_err(|error| error.to_string())?.ok_or("no such file")?;
    base::pem::certificates(&pem).map_err(|error| error.to_string())
}
