//! The node's ports, taken before its data directory is opened or made: a start that another program's port ends leaves nothing
//! behind, and no password that nobody was told.

use std::sync::OnceLock;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::*;
use crate::https::{CertificateSource, Status};

/// The certificates of the mesh or of an ACME CA, which are known once the data directory is open. Nobody is answered before.
#[derive(Debug, Default)]
pub(super) struct Awaited(OnceLock<Arc<dyn CertificateSource>>);

impl Awaited {
    /// Says which they are; the first word counts.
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

/// Takes every port the configuration names.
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
