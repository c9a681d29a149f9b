//! The answers to the challenges of the running order: HTTP-01 (RFC 8555, section 8.3) and TLS-ALPN-01 (RFC 8737).

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, MutexGuard};

use base::cost::Mutex;
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use rustls::ServerConfig;
use rustls::server::ClientHello;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls_pki_types::PrivatePkcs8KeyDer;

/// The protocol that a CA asks for when it validates by TLS.
const ALPN: &[u8] = b"acme-tls/1";
/// The path that a CA asks for when it validates by HTTP, without the token.
const PATH: &str = "/.well-known/acme-challenge/";

/// The responses to open ACME challenges. Empty between orders.
#[derive(Debug, Default)]
pub struct Challenges(Mutex<Answers>);

#[derive(Debug, Default)]
struct Answers {
    by_token: BTreeMap<String, String>,
    by_name: BTreeMap<String, Arc<ServerConfig>>,
}

impl Challenges {
    /// The body for this path, if it is that of an open challenge.
    #[must_use]
    pub fn http(&self, path: &str) -> Option<String> {
        self.answers().by_token.get(path.strip_prefix(PATH)?).cloned()
    }

    /// The configuration for this handshake, if it validates an open challenge.
    #[must_use]
    pub fn tls(&self, hello: &ClientHello<'_>) -> Option<Arc<ServerConfig>> {
        if !hello.alpn()?.eq([ALPN]) {
            return None;
        }
        self.answers().by_name.get(hello.server_name()?).cloned()
    }

    pub(super) fn offer_http(&self, token: &str, authorization: &str) {
        self.answers().by_token.insert(token.into(), authorization.into());
    }

    /// `digest` is the SHA-256 of the key authorization.
    pub(super) fn offer_tls(&self, name: &str, digest: &[u8]) -> Result<(), Box<dyn Error + Send + Sync>> {
        let (key, mut params) = (KeyPair::generate()?, CertificateParams::new([name.to_owned()])?);
        params.custom_extensions.push(CustomExtension::new_acme_identifier(digest));
        let chain = vec![params.self_signed(&key)?.der().clone()];
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        // Not `CertifiedKey::from_der`, which refuses the critical extension.
        let key = provider.key_provider.load_private_key(PrivatePkcs8KeyDer::from(key.serialize_der()).into())?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key))));
        config.alpn_protocols = vec![ALPN.to_vec()];
        self.answers().by_name.insert(name.into(), Arc::new(config));
        Ok(())
    }

    pub(super) fn clear(&self) {
        *self.answers() = Answers::default();
    }

    fn answers(&self) -> MutexGuard<'_, Answers> {
        self.0.lock()
    }
}
