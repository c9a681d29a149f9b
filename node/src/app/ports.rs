//! Binds the node's ports before its data directory is opened or created. A start that fails on a port in use then
//! leaves nothing behind, in particular no password that was never shown.

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use server::PeerAcceptor;
use tls::{CertificateSource, Status};

use super::*;

/// The certificates of the mesh or of an ACME CA, which are known once the data directory is open. No client is served
/// before that.
#[derive(Debug, Default)]
struct CurrentCertificates(Mutex<Option<Arc<dyn CertificateSource>>>);

impl CurrentCertificates {
    fn get(&self) -> Option<Arc<dyn CertificateSource>> {
        self.0.lock().clone()
    }
}

impl ResolvesServerCert for CurrentCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.get()?.resolve(hello)
    }
}

impl CertificateSource for CurrentCertificates {
    fn status(&self) -> Status {
        self.get().map(|source| source.status()).unwrap_or_default()
    }
}

/// The ties between the listeners and the services behind them.
pub(super) struct Ports {
    pub(super) bound: BoundAddresses,
    certificates: Arc<CurrentCertificates>,
    /// The certificate of `http.tls`.
    files: Option<Arc<dyn CertificateSource>>,
    acme: Option<Arc<acme::AcmeSettings>>,
    peers: Arc<Mutex<Option<PeerAcceptor>>>,
}

impl Ports {
    /// Binds every port that the configuration names for clients.
    pub(super) async fn take(config: &Config, env: &Environment) -> Result<(Server, Self), ServeError> {
        let proxy = config.proxy.outbound().unwrap_or_default();
        for cause in proxy.iter().flat_map(|proxy| &proxy.ignored) {
            tracing::warn!(cause, "a proxy variable is ignored");
        }
        let acme =
            config.http.acme.as_ref().map(|table| acme::AcmeSettings::read(table, proxy, &*env.fs)).transpose()?;
        let certificates = Arc::new(CurrentCertificates::default());
        let source = Arc::<CurrentCertificates>::clone(&certificates);
        let server = Server::bind(&config.http, &config.limits, None, Arc::clone(&env.clock), source).await?;
        let mut server = server.with_mirror(&config.mirror, &config.limits).await?;
        let files = server.certificate().filter(|_| config.http.tls.is_some());
        let ports = Self {
            bound: server.bound().clone(),
            certificates,
            files,
            acme: acme.map(Arc::new),
            peers: Arc::default(),
        };
        if config.mesh.https.is_some() {
            let peers = Arc::clone(&ports.peers);
            server = server.with_peers(Arc::new(move |begun| {
                if let Some(accept) = &*peers.lock() {
                    accept(begun);
                }
            }));
        }
        Ok((server, ports))
    }

    /// Serves the certificate of these services, and tells them the addresses. Returns their ACME client, if any.
    pub(super) fn attach(&self, node: &Node) -> Result<Option<Arc<AcmeClient>>, ServeError> {
        let NodeStorage { config, env, .. } = &*node.storage;
        let open = |settings| {
            AcmeClient::open(settings, identity_files(config, env), Arc::clone(&env.clock), node.workers.clone())
        };
        let acme = self.acme.clone().map(open).transpose()?;
        let source: Arc<dyn CertificateSource> = match (&self.files, &acme) {
            (Some(files), _) => Arc::clone(files),
            (None, Some(acme)) => Arc::<AcmeClient>::clone(acme),
            (None, None) => Arc::<Certificates>::clone(node.services.site.certificates()),
        };
        if self.bound.tls {
            *self.certificates.0.lock() = Some(Arc::clone(&source));
            node.services.site.serves_https(Arc::clone(&source));
            let _ = node.app.certificate.set(source);
        }
        node.listens_on(&self.bound);
        Ok(acme)
    }

    /// Sets the mesh that takes the connections of other sites to the HTTPS listener. Without one they are closed.
    pub(super) fn pass_peers_to(&self, mesh: Option<&MeshRuntime>) {
        *self.peers.lock() = mesh.map(MeshRuntime::peers);
    }
}
