//! Obtaining and replacing certificates while a node serves. This file has a client that keeps one TLS connection open.

mod acme;
mod files;
mod mesh_ca;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tests::image::digest_of;
use tests::mesh::SOON;
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::wait;
use tests::web::Web;

/// The halves of a blob.
const BLOB: [&str; 2] = ["before the renewal, ", "and after it"];

struct Connection(StreamOwned<ClientConnection, TcpStream>);

impl Connection {
    /// Waits until the node has a valid certificate for `name` under `root`.
    fn to(node: &TestNode, name: &str, root: &Path) -> Self {
        wait::until(&format!("a certificate for {name}"), SOON, || Self::now(node, name, root))
    }

    fn now(node: &TestNode, name: &str, root: &Path) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(root).unwrap()).unwrap();
        let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        let name = name.to_owned().try_into().unwrap();
        let mut tls = ClientConnection::new(Arc::new(config.with_no_client_auth()), name).unwrap();
        let mut socket = TcpStream::connect(node.registry().host).ok()?;
        socket.set_read_timeout(Some(SOON)).unwrap();
        tls.complete_io(&mut socket).ok()?;
        Some(Self(StreamOwned::new(tls, socket)))
    }

    fn certificate(&self) -> Vec<u8> {
        self.0.conn.peer_certificates().unwrap()[0].to_vec()
    }

    /// Pushes a blob in one request, and does `meanwhile` when half of it is sent.
    fn push_across(mut self, meanwhile: impl FnOnce()) {
        let (digest, length) = (digest_of(BLOB.concat().as_bytes()), BLOB.concat().len());
        let login = BASE64_STANDARD.encode(format!("{ADMIN}:{PASSWORD}"));
        let head = format!(
            "POST /v2/library/app/blobs/uploads/?digest={digest} HTTP/1.1\r\nHost: node\r\nAuthorization: Basic {login}\r\n\
             Content-Type: application/octet-stream\r\nContent-Length: {length}\r\n\r\n"
        );
        self.0.write_all((head + BLOB[0]).as_bytes()).unwrap();
        meanwhile();
        self.0.write_all(BLOB[1].as_bytes()).unwrap();
        let status = BufReader::new(self.0).lines().next().unwrap().unwrap();
        assert_eq!(status, "HTTP/1.1 201 Created");
    }
}

/// The metrics of the certificate: its expiry, and whether its renewal fails.
fn metrics(web: &Web, source: &str) -> [u64; 2] {
    let text = web.get("/metrics").expect(200).text();
    ["expiry_timestamp_seconds", "renewal_failing"].map(|name| {
        let series = format!("portolan_https_certificate_{name}{{source=\"{source}\"}} ");
        text.lines().find_map(|line| line.strip_prefix(&series)).expect(&series).parse().unwrap()
    })
}

/// Waits until the log has `cause`; then `status` and `doctor` have to give it with `fix`.
#[track_caller]
fn reports(node: &TestNode, cause: &str, fix: &str) {
    wait::until(cause, SOON, || node.log().contains(cause).then_some(()));
    for said in [node.cli(&["status"]).expect_failure(), node.cli(&["doctor"]).stdout()] {
        assert!(said.contains(cause) && said.contains(fix), "{said}");
    }
}
