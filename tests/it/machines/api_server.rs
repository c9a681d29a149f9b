//! A stand-in for the API server of Kubernetes, whose answers are files. `tests/long` has a real one.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;
use tests::mesh::SOON;
use tests::process::{Daemon, Signal};
use tests::tls::Authority;
use tests::{port, tools};

const PROGRAM: &str = r#"
import http.server, json, os, ssl, sys, urllib.parse
folder, port, certificate, key = sys.argv[1:]
os.chdir(folder)
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        name = url.path.split("/")[-1] + dict(urllib.parse.parse_qsl(url.query)).get("continue", "")
        status, body = json.load(open(name)) if os.path.exists(name) else (200, {"metadata": {}, "items": []})
        body = json.dumps(body).encode()
        self.send_response(status if self.headers["Authorization"] == "Bearer " + open("token").read() else 401)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)
server = http.server.ThreadingHTTPServer(("127.0.0.1", int(port)), Handler)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(certificate, key)
server.socket = tls.wrap_socket(server.socket, server_side=True)
open("listening", "w").close()
server.serve_forever()
"#;

pub(super) struct ApiServer {
    _daemon: Daemon,
    folder: TempDir,
    port: String,
}

impl ApiServer {
    pub(super) fn start() -> Self {
        let (folder, authority, port) = (tempfile::tempdir().unwrap(), Authority::new(), port::free().to_string());
        let [at, certificate, key] =
            [folder.path().to_owned(), authority.certificate(), authority.key()].map(|path| path.display().to_string());
        let arguments = ["-c".to_owned(), PROGRAM.to_owned(), at, port.clone(), certificate, key];
        let log = folder.path().join("log");
        let mut daemon = Daemon::start("API server", &tools::require("python3"), &arguments, &[], &log, Signal::Kill);
        daemon.await_ready(SOON, || folder.path().join("listening").exists().then_some(()));
        let server = Self { _daemon: daemon, folder, port };
        server.write("ca.crt", &fs::read_to_string(authority.root()).unwrap());
        server.write("token", "first");
        server.write("namespace", "default");
        server
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        let part = self.folder.path().join("part");
        fs::write(&part, text).unwrap();
        fs::rename(part, self.folder.path().join(name)).unwrap();
    }

    /// Sets the answer for the last word of a path, followed by the token of its page.
    pub(super) fn answers(&self, name: &str, status: u16, body: &Value) {
        self.write(name, &json!([status, body]).to_string());
    }

    pub(super) fn environment(&self) -> Vec<(String, String)> {
        let account = self.folder.path().display().to_string();
        let all = [("HOST", "127.0.0.1".to_owned()), ("PORT", self.port.clone()), ("ACCOUNT_DIR", account)];
        all.map(|(name, value)| (format!("KUBERNETES_SERVICE_{name}"), value)).into()
    }
}
