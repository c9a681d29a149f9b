//! Binds the node's ports before its data directory is opened or created. A start that fails on a port in use then
//! leaves nothing behind, in particular no password that was never shown.

use std::sync::OnceLock;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tls::{CertificateSource, Status};

use super::*;

/// The certificates of the mesh or of an ACME CA, which are known once the data directory is open. No client is served
/// before that.
#[derive(Debug, Default)]
pub(super) struct Awaited(OnceLock<Arc<dyn CertificateSource>>);

impl Awaited {
    /// Sets the certificate source. Only the first call has an effect.
    pub(super) fn are(&self, certificates: Arc<dyn CertificateSource>) {
        let _ = self.0.set(certificates);
    }
}

impl ResolvesServerCert for Awaited {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.get().and_then(|certificates| certificates.resolve(hello))
    }
}

impl CertificateSource for Awaited {
    fn status(&self) -> Status {
        self.0.get().map(|source| source.status()).unwrap_or_default()
    }

    fn own_root(&self) -> Option<String> {
        self.0.get()?.own_root()
    }

    fn challenges(&self) -> Option<&acme::Challenges> {
        self.0.get()?.challenges()
    }
}

/// Binds every port that the configuration names.
///
/// # Errors
/// [`ServeError::Listen`].
pub(super) async fn take(
    config: &Config,
    clock: &Arc<dyn Clock>,
    certificates: &Arc<Awaited>,
) -> Result<Server, ServeError> {
    let certificates = Arc::<Awaited>::clone(certificates);
    let server = Server::bind(&config.http, &config.limits, None, Arc::clone(clock), certificates).await?;
    Ok(server.with_mirror(&config.mirror, &config.limits).await?)
}
