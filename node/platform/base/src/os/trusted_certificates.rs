//! Server verification for outbound TLS with configured certificates. It accepts a server that one of them has signed,
//! or that presents one of them. State: those certificates.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::pem;

/// A verifier that also accepts pinned certificates. A typical self-signed certificate (`openssl req -x509`) is marked
/// as a CA, which web PKI forbids for a server; a client configured with that exact certificate can still trust it.
#[derive(Debug)]
struct ConfiguredRoots {
    usual: Arc<WebPkiServerVerifier>,
    given: Vec<CertificateDer<'static>>,
}

/// Reads the CAs that the operating system trusts.
#[must_use]
pub fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    // A person provides this file, and the library's parser loses the certificates of one that was joined carelessly.
    if let Some(text) = std::env::var_os("SSL_CERT_FILE").and_then(|path| pem::read(path.as_ref()).ok()) {
        roots.add_parsable_certificates(pem::usable_certificates(text.as_bytes()));
    }
    roots
}

/// Returns a verifier that trusts `roots` and `given` as CAs, and servers that present one of `given`.
///
/// # Errors
/// A message for the user if the certificates are unusable.
pub fn believing(
    mut roots: RootCertStore,
    given: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, String> {
    for certificate in &given {
        roots.add(certificate.clone()).map_err(|error| format!("a CA certificate can't be used: {error}"))?;
    }
    let usual = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
    Ok(Arc::new(ConfiguredRoots { usual: usual.map_err(|error| error.to_string())?, given }))
}

impl ServerCertVerifier for ConfiguredRoots {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let usual = self.usual.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        // The issuer is unknown, or it is a CA certificate (reported as `Other`). Its validity period was already
        // checked, but its name was not.
        let unvouched = [CertificateError::UnknownIssuer, CertificateError::BadSignature];
        if let Err(Error::InvalidCertificate(why)) = &usual
            && (unvouched.contains(why) || matches!(why, CertificateError::Other(_)))
            && self.given.iter().any(|given| given == end_entity)
        {
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
            return Ok(ServerCertVerified::assertion());
        }
        usual
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {

    use std::time::Duration;

    use rcgen::{CertificateParams, KeyPair, date_time_ymd};
    use rustls::crypto::ring::default_provider;

    use super::*;
    use crate::os::certificates::self_signed;

    #[test]
    fn a_server_is_believed_by_the_very_certificate_that_was_given() {
        let key = KeyPair::generate().unwrap();
        let [own, twin] = [1, 2].map(|serial| self_signed(&key, "a.test", serial));
        let mut leaf = CertificateParams::new(["a.test".to_owned()]).unwrap();
        leaf.not_after = date_time_ymd(2030, 1, 1);
        let above = rcgen::Issuer::new(CertificateParams::new(["an authority".to_owned()]).unwrap(), &key);
        let leaf = leaf.signed_by(&KeyPair::generate().unwrap(), &above).unwrap().der().clone();
        let (in_time, late) = (1_795_000_000, 1_900_000_000);
        for (given, shown, host, at, is_believed) in [
            (&own, &own, "a.test", in_time, true),
            (&leaf, &leaf, "a.test", in_time, true),
            (&own, &own, "b.test", in_time, false),
            (&leaf, &leaf, "b.test", in_time, false),
            (&own, &own, "a.test", late, false),
            (&leaf, &leaf, "a.test", late, false),
            // The same key and name do not make it the same certificate.
            (&twin, &own, "a.test", in_time, false),
            (&leaf, &own, "a.test", in_time, false),
            // A CA still signs for other servers.
            (&own, &leaf, "a.test", in_time, true),
        ] {
            let verifier =
                believing(RootCertStore::empty(), vec![given.clone()], Arc::new(default_provider())).unwrap();
            let (host, at) = (ServerName::try_from(host).unwrap(), UnixTime::since_unix_epoch(Duration::from_secs(at)));
            let outcome = verifier.verify_server_cert(shown, &[], &host, &[], at);
            assert_eq!(outcome.is_ok(), is_believed, "{host:?} at {at:?}: {outcome:?}");
        }
    }
}
