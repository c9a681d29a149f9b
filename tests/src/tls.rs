//! A certificate authority for one test, and server certificates by it. Owns a temporary directory.

use std::sync::Arc;
use std::{
    fs,
    path::{Path, PathBuf},
};

use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use tempfile::TempDir;

use crate::process;

/// A test authority with one server certificate for the loopback names.
#[derive(Debug)]
pub struct Authority {
    folder: TempDir,
}

impl Authority {
    /// Makes a new authority and a server certificate for `127.0.0.1` and `localhost`.
    pub fn new() -> Self {
        Self::vouching_for(&["localhost"])
    }

    /// Makes a new authority and a server certificate for `127.0.0.1` and these names.
    pub fn vouching_for(names: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let authority = Self { folder };
        let path = |name: &str| authority.folder.path().join(name).display().to_string();
        let curve = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"];
        let mut root = vec!["req", "-x509", "-days", "30", "-subj", "/CN=Portolan test authority"];
        let (root_key, root_cert) = (path("ca.key"), path("ca.crt"));
        root.extend(curve);
        root.extend(["-keyout", &root_key, "-out", &root_cert]);
        process::output("openssl", &root);

        let (key, request, certificate) = (path("server.key"), path("server.csr"), path("server.crt"));
        let mut server = vec!["req", "-new", "-subj", "/CN=localhost"];
        server.extend(curve);
        server.extend(["-keyout", &key, "-out", &request]);
        process::output("openssl", &server);

        let extensions = path("extensions");
        let names: String = names.iter().map(|name| format!(",DNS:{name}")).collect();
        let extended = "extendedKeyUsage=serverAuth\nbasicConstraints=CA:false";
        let text = format!("subjectAltName=IP:127.0.0.1{names}\n{extended}\n");
        fs::write(&extensions, text).expect("the extensions are written");
        let sign = ["x509", "-req", "-days", "30", "-CAcreateserial", "-in", &request, "-CA", &root_cert];
        let mut sign = sign.to_vec();
        sign.extend(["-CAkey", &root_key, "-extfile", &extensions, "-out", &certificate]);
        process::output("openssl", &sign);

        // Clients of the containers family take a directory and trust every *.crt in it, so it holds only the root.
        fs::create_dir(authority.cert_dir()).expect("the trust directory");
        fs::copy(&root_cert, authority.cert_dir().join("ca.crt")).expect("the root is copied");
        authority
    }

    /// The authority's own certificate, PEM.
    pub fn root(&self) -> PathBuf {
        self.cert_dir().join("ca.crt")
    }

    /// A directory with nothing but the authority's certificate, for `--cert-dir`.
    pub fn cert_dir(&self) -> PathBuf {
        self.folder.path().join("trust")
    }

    /// The server's certificate, PEM.
    pub fn certificate(&self) -> PathBuf {
        self.file("server.crt")
    }

    /// The server's private key, PEM.
    pub fn key(&self) -> PathBuf {
        self.file("server.key")
    }

    fn file(&self, name: &str) -> PathBuf {
        Path::join(self.folder.path(), name)
    }

    /// The settings of a server with its certificate.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        let chain = CertificateDer::pem_file_iter(self.certificate()).unwrap().map(Result::unwrap).collect();
        let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        Arc::new(builder.with_single_cert(chain, PrivateKeyDer::from_pem_file(self.key()).unwrap()).unwrap())
    }
}

impl Default for Authority {
    fn default() -> Self {
        Self::new()
    }
}
