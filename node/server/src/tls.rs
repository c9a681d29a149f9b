//! TLS server configuration, and a certificate source that reloads its files when they change.
//!
//! A handshake checks the files at most once a second. An unusable pair (half written, or key and certificate from
//! different renewals) is logged and the old one stays in use.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use base::config::TlsConfig;
use base::cost::Mutex;
use base::pem::{self, PemError};
use protocol::io::Clock;
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tls::{CertificateSource, Problem, Status, validity_of};

/// Minimum interval between checks of the files.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The identifier of the extension `subjectAltName`, in DER.
const ALT_NAMES: [u8; 5] = [0x06, 0x03, 0x55, 0x1d, 0x11];

/// An error in setting up TLS.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file can't be read.
    #[error("{path} can't be read: {source}")]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The content of a file can't be used.
    #[error("{path} can't be used: {cause}")]
    Pem {
        /// The path of the file.
        path: PathBuf,
        /// The fault in it.
        cause: PemError,
    },
    /// The key does not match the certificate, or its type is unsupported.
    #[error("certificate and key can't be used together: {0}")]
    Pair(#[from] rustls::Error),
}

/// Identifies a version of a file by inode, length and ctime. Copying tools preserve mtime, so it is not used.
type Version = Option<(u64, u64, i64, i64)>;

#[derive(Debug)]
struct Loaded {
    key: Arc<CertifiedKey>,
    seen: [Version; 2],
    looked: Duration,
    /// The error of the last reload, if it failed.
    failure: Option<String>,
}

/// The certificate in use.
#[derive(Debug)]
struct Files {
    tls: TlsConfig,
    provider: Arc<CryptoProvider>,
    clock: Arc<dyn Clock>,
    loaded: Mutex<Loaded>,
}

/// Returns a certificate source for the files of `tls`, which must be usable now.
pub(super) fn files(tls: &TlsConfig, clock: Arc<dyn Clock>) -> Result<Arc<dyn CertificateSource>, TlsError> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let seen = versions(tls);
    let key = load(tls, &provider)?;
    let loaded = Mutex::new(Loaded { key, seen, looked: clock.monotonic(), failure: None });
    Ok(Arc::new(Files { tls: tls.clone(), provider, clock, loaded }))
}

/// Builds a server configuration that queries `certificates` at each handshake.
///
/// # Errors
/// [`TlsError::Pair`].
pub(super) fn config(certificates: Arc<dyn CertificateSource>) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(certificates);
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

impl ResolvesServerCert for Files {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}

impl CertificateSource for Files {
    fn status(&self) -> Status {
        let key = self.current();
        let validity = validity_of(&key);
        let refused = key.cert.first().is_some_and(|der| !der.windows(ALT_NAMES.len()).any(|it| it == ALT_NAMES));
        let nameless = refused.then(|| Problem {
            cause: "it has no subject alternative name, and clients ignore the common name".into(),
            fix: "put a certificate with the node's names as subjectAltName at http.tls.cert".into(),
        });
        let undated = validity.is_none().then(|| Problem {
            cause: "its dates can't be read, so nothing warns before it expires".into(),
            fix: "put a certificate that follows RFC 5280 at http.tls.cert".into(),
        });
        let failure = self.loaded.lock().failure.clone();
        let fix = "put a certificate and its key at http.tls.cert and http.tls.key, readable by the node";
        let problem = failure.map(|cause| Problem { cause, fix: fix.into() }).or(nameless).or(undated);
        Status { source: "files".into(), validity, refused, problem, ..Status::default() }
    }
}

impl Files {
    fn current(&self) -> Arc<CertifiedKey> {
        let mut loaded = self.loaded.lock();
        let now = self.clock.monotonic();
        if now.saturating_sub(loaded.looked) >= LOOK_EVERY {
            loaded.looked = now;
            let seen = versions(&self.tls);
            // Retry after a failure even if the files are unchanged: the process may have been out of file descriptors.
            if seen != loaded.seen || loaded.failure.is_some() {
                loaded.seen = seen;
                match load(&self.tls, &self.provider) {
                    Ok(key) => {
                        tracing::info!(cert = %self.tls.cert.display(), "the TLS certificate was read again");
                        (loaded.key, loaded.failure) = (key, None);
                    }
                    Err(error) => {
                        let failure = Some(error.to_string());
                        if failure != loaded.failure {
                            tracing::error!(%error, "the new TLS certificate can't be used; the old one stays");
                        }
                        loaded.failure = failure;
                    }
                }
            }
        }
        Arc::clone(&loaded.key)
    }
}

fn versions(tls: &TlsConfig) -> [Version; 2] {
    [&tls.cert, &tls.key].map(|path| {
        let found = fs::metadata(path);
        found.ok().map(|meta| (meta.ino(), meta.len(), meta.ctime(), meta.ctime_nsec()))
    })
}

fn read<T>(path: &Path, parse: fn(&[u8]) -> Result<T, PemError>) -> Result<T, TlsError> {
    let text = pem::read(path).map_err(|source| TlsError::Read { path: path.to_owned(), source })?;
    parse(text.as_bytes()).map_err(|cause| TlsError::Pem { path: path.to_owned(), cause })
}

fn load(tls: &TlsConfig, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, TlsError> {
    let chain = read(&tls.cert, pem::certificates)?;
    let key = read(&tls.key, pem::private_key)?;
    Ok(Arc::new(CertifiedKey::from_der(chain, key, provider)?))
}
