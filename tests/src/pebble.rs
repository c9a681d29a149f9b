//! [`Pebble`]: Let's Encrypt's test CA on loopback. It validates challenges for real, and asks a DNS server of its own, to which
//! every name is `127.0.0.1`. Owns the process, that server's thread and a temporary directory.

use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::process::{Daemon, Signal};
use crate::tls::Authority;
use crate::web::Web;
use crate::{port, tools};

/// The program.
pub const PROGRAM: &str = "pebble";

/// The CA. Its address is known before it starts.
#[derive(Debug)]
pub struct Pebble {
    daemon: Option<Daemon>,
    /// Signs the certificate of the CA's own HTTPS.
    authority: Authority,
    port: u16,
    dns: Dns,
    folder: TempDir,
}

impl Pebble {
    /// A CA that does not run yet.
    pub fn stopped() -> Self {
        let folder = tempfile::tempdir().expect("a temporary directory");
        Self { daemon: None, authority: Authority::new(), port: port::free(), dns: Dns::start(), folder }
    }

    /// The directory URL.
    pub fn directory(&self) -> String {
        format!("https://127.0.0.1:{}/dir", self.port)
    }

    /// The root certificate for connections to the CA.
    pub fn roots(&self) -> PathBuf {
        self.authority.root()
    }

    /// The root of the certificates that the CA issues; each start makes a new one.
    pub fn issuer(&self) -> PathBuf {
        self.folder.path().join("issuer.pem")
    }

    /// Starts the CA without accounts. `config` has keys of Pebble's configuration, at least `tlsPort` or `httpPort`.
    pub fn start(&mut self, mut config: Value) {
        self.stop();
        let management = format!("127.0.0.1:{}", port::free());
        config["listenAddress"] = json!(format!("127.0.0.1:{}", self.port));
        config["managementListenAddress"] = json!(management);
        config["certificate"] = json!(self.authority.certificate());
        config["privateKey"] = json!(self.authority.key());
        let (file, log) = (self.folder.path().join("config.json"), self.folder.path().join("log"));
        fs::write(&file, json!({ "pebble": config }).to_string()).expect("the configuration is written");
        let arguments =
            ["-strict".to_owned(), format!("-config={}", file.display()), format!("-dnsserver={}", self.dns.0)];
        // Pebble does these at random.
        let environment = [("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0"), ("PEBBLE_AUTHZREUSE", "0")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut daemon = Daemon::start(PROGRAM, &tools::require(PROGRAM), &arguments, &environment, &log, Signal::Kill);
        let web = Web::new(&format!("https://{management}"), Some(&self.roots()));
        let issuer = daemon.await_ready(Duration::from_secs(120), || {
            web.try_send("GET", &self.directory(), &[], &[])?;
            web.try_send("GET", "/roots/0", &[], &[])
        });
        fs::write(self.issuer(), issuer.expect(200).body).expect("the root is written");
        self.daemon = Some(daemon);
    }

    /// Ends the CA.
    pub fn stop(&mut self) {
        self.daemon = None;
    }
}

/// The DNS server. An empty datagram ends it.
#[derive(Debug)]
struct Dns(SocketAddr);

impl Dns {
    fn start() -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a port for DNS");
        let address = socket.local_addr().expect("its address");
        let serve = move || {
            let mut query = [0; 512];
            while let Ok((length @ 1.., from)) = socket.recv_from(&mut query) {
                if let Some(answer) = answer(&query[..length]) {
                    let _ = socket.send_to(&answer, from);
                }
            }
        };
        std::thread::Builder::new().name("dns".into()).spawn(serve).expect("a thread");
        Self(address)
    }
}

impl Drop for Dns {
    fn drop(&mut self) {
        let _ = UdpSocket::bind("127.0.0.1:0").and_then(|socket| socket.send_to(&[], self.0));
    }
}

/// One record for a question of type A, and none for other types (RFC 1035, section 4.1).
fn answer(query: &[u8]) -> Option<Vec<u8>> {
    let after_name = 13 + query.get(12..)?.iter().position(|byte| *byte == 0)?;
    let mut answer = query.get(..after_name + 4)?.to_vec();
    let is_a = answer[after_name..].starts_with(&[0, 1]);
    answer[2..12].copy_from_slice(&[0x85, 0x80, 0, 1, 0, u8::from(is_a), 0, 0, 0, 0]);
    if is_a {
        answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1]);
    }
    Some(answer)
}
