//! TLS to upstreams: trusted roots and client certificates. State: the system's roots, as last read.

use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::os::relaxed_verifier::RelaxedVerifier;
use base::os::trusted_certificates::believing;
use protocol::Timestamp;
use protocol::io::Clock;
use rustls::crypto::ring;
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};

use crate::config::Trust;

/// Builds the TLS configuration for these settings, or returns an error message for the user.
pub(super) fn config(trust: &Trust, clock: Arc<dyn Clock>) -> Result<ClientConfig, String> {
    let (provider, now) = (Arc::new(ring::default_provider()), clock.now());
    let builder = ClientConfig::builder_with_details(Arc::clone(&provider), Arc::new(Time(clock)))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let builder = if trust.insecure {
        let algorithms = provider.signature_verification_algorithms;
        let verifier = RelaxedVerifier { issuer: None, checks_name: false, algorithms };
        builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
    } else if trust.authorities.is_empty() {
        builder.with_root_certificates(known(now))
    } else {
        let given = believing(RootCertStore::clone(&known(now)), certificates(&trust.authorities)?, provider)?;
        builder.dangerous().with_custom_certificate_verifier(given)
    };
    let mut config = match &trust.client {
        None => builder.with_no_client_auth(),
        Some(client) => {
            let chain = certificates(&client.chain)?;
            let key = PrivateKeyDer::from_pem_slice(client.key.reveal().as_bytes())
                .map_err(|_| "the key of the client certificate can't be read: it has to be PEM".to_owned())?;
            let own = builder.with_client_auth_cert(chain, key);
            own.map_err(|error| format!("the client certificate can't be used: {error}"))?
        }
    };
    // One congestion window for each download: see docs/internals/why/proxy.md.
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// The same for a protocol other than HTTP.
pub fn bare_tls(trust: &Trust, clock: Arc<dyn Clock>) -> Result<ClientConfig, String> {
    let mut config = config(trust, clock)?;
    config.alpn_protocols.clear();
    Ok(config)
}

/// Returns the operating system's roots. They are read at most once a minute, since every webhook needs them.
fn known(now: Timestamp) -> Arc<RootCertStore> {
    static LAST: Mutex<Option<(Timestamp, Arc<RootCertStore>)>> = Mutex::new(None);
    let mut last = LAST.lock();
    if let Some((_, roots)) = last.as_ref().filter(|(read, _)| read.0.abs_diff(now.0) < 60_000) {
        return Arc::clone(roots);
    }
    let roots = base::os::trusted_certificates::system_roots();
    Arc::clone(&last.insert((now, Arc::new(roots))).1)
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let read = read.map_err(|error| format!("a certificate can't be read: {error}"))?;
    if read.is_empty() { Err("there is no certificate in the PEM".into()) } else { Ok(read) }
}

/// Validates certificates against the node's clock.
#[derive(Debug)]
struct Time(Arc<dyn Clock>);

impl TimeProvider for Time {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.now().0)))
    }
}
