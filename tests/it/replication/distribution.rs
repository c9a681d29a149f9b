//! Debian's `docker-registry` behind a token service that grants the asked scopes to one login, and nothing to others.

use std::fs;
use std::time::Duration;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use rustls::SignatureScheme;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::Signer;
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::process::{self, Daemon, Signal};
use tests::server::{Request, Server};
use tests::web::Web;
use tests::{port, tools};

pub(super) const LOGIN: (&str, &str) = ("deck", "Quay-Side-4711");
const PROGRAM: &str = "docker-registry";

pub(super) struct Distribution {
    _daemon: Daemon,
    /// A second process over the same files, without log-in: the test reads and writes through it.
    _door: Daemon,
    _tokens: Server,
    folder: TempDir,
    pub(super) url: String,
    pub(super) realm: String,
    pub(super) web: Web,
}

fn token(request: &Request, certificate: &str, signer: &dyn Signer) -> Value {
    let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{}", LOGIN.0, LOGIN.1)));
    let is_known = request.header("authorization") == basic;
    let target = [("%3A", ":"), ("%2F", "/"), ("%2C", ","), ("%2A", "*")]
        .iter()
        .fold(request.target.clone(), |text, (code, plain)| text.replace(code, plain));
    let grant = |scope: &str| {
        let parts: Vec<_> = scope.split(':').collect();
        json!({"type": parts[0], "name": parts[1], "actions": parts[2].split(',').collect::<Vec<_>>()})
    };
    let scopes = target.split(['?', '&']).filter_map(|pair| pair.strip_prefix("scope=")).filter(|_| is_known);
    let access: Vec<Value> = scopes.map(grant).collect();
    let claims =
        json!({"iss": "tests", "aud": "there", "sub": LOGIN.0, "exp": 1_u64 << 33, "nbf": 0, "access": access});
    let head = json!({"typ": "JWT", "alg": "RS256", "x5c": [certificate]});
    let text = [head, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    json!({"token": format!("{text}.{}", BASE64_URL_SAFE_NO_PAD.encode(signer.sign(text.as_bytes()).unwrap()))})
}

impl Distribution {
    pub(super) fn start() -> Self {
        tools::need(&[PROGRAM]);
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name).display().to_string();
        let (key, root) = (at("key"), at("root"));
        let make =
            ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=tokens", "-keyout", &key, "-out", &root];
        process::output("openssl", &make);
        let certificate = BASE64_STANDARD.encode(CertificateDer::from_pem_file(&root).unwrap());
        let key = rustls::crypto::ring::sign::any_supported_type(&PrivateKeyDer::from_pem_file(&key).unwrap()).unwrap();
        let signer = key.choose_scheme(&[SignatureScheme::RSA_PKCS1_SHA256]).unwrap();
        let tokens = Server::start(move |stream| {
            let request = Request::read(&stream)?;
            request.respond(stream, 200, "", token(&request, &certificate, &*signer).to_string().as_bytes())
        });
        let realm = tokens.address.to_string();

        let start = |name: &str, auth: Value| {
            let address = format!("127.0.0.1:{}", port::free());
            let storage = json!({"delete": {"enabled": true}, "filesystem": {"rootdirectory": at("data")}});
            let mut config = json!({"version": "0.1", "storage": storage, "http": {"addr": address}});
            if !auth.is_null() {
                config["auth"] = auth;
            }
            fs::write(at(name), config.to_string()).unwrap();
            let (arguments, log) = (["serve".to_owned(), at(name)], folder.path().join(format!("{name}.log")));
            let mut daemon = Daemon::start(PROGRAM, &tools::require(PROGRAM), &arguments, &[], &log, Signal::Kill);
            let url = format!("http://{address}");
            let web = Web::new(&url, None);
            daemon.await_ready(Duration::from_secs(60), || web.try_send("GET", "/v2/", &[], &[]));
            (daemon, url, web)
        };
        let auth = json!({"realm": format!("http://{realm}/token"), "service": "there", "issuer": "tests", "rootcertbundle": root});
        let ((daemon, url, _), (door, _, web)) = (start("front", json!({"token": auth})), start("door", Value::Null));
        Self { _daemon: daemon, _door: door, _tokens: tokens, folder, url, realm, web }
    }

    /// Counts the requests with this method and status whose line in the access log has all these words.
    pub(super) fn served(&self, method: &str, words: &[&str], status: u16) -> usize {
        let log = fs::read_to_string(self.folder.path().join("front.log")).unwrap();
        let (begins, ends) = (format!("\"{method} /v2/"), format!("HTTP/1.1\" {status} "));
        let is_it = |line: &&str| [&begins, &ends].iter().all(|part| line.contains(*part));
        log.lines().filter(is_it).filter(|line| words.iter().all(|word| line.contains(word))).count()
    }
}
