//! Debian's `docker-registry` as a real upstream that logs its requests. Owns its process and its folder.

use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use tempfile::TempDir;

use crate::net::{self, Host, Space};
use crate::node::Registry;
use crate::process::{Daemon, Signal};
use crate::web::Web;
use crate::{port, tools};

/// The login for a registry that requires one.
pub const LOGIN: (&str, &str) = ("deck", "Quay-Side-4711");
/// The same as an htpasswd entry: bcrypt at the lowest cost.
const HTPASSWD: &str = "deck:$2b$04$abcdefghijklmnopqrstuupLrVfq/1ZflgHtGPqvUCy/EaLLB0hTu\n";
const PROGRAM: &str = "docker-registry";
/// The start-up timeout, for two busy cores.
const READY: Duration = Duration::from_secs(60);

/// A running registry.
pub struct Upstream {
    /// `None` while it is down.
    daemon: Option<Daemon>,
    folder: TempDir,
    address: Ipv4Addr,
    space: Option<Space>,
    port: u16,
    login: bool,
}

impl Upstream {
    /// Starts one. With `login` nobody pulls without a password.
    pub fn start(login: bool) -> Self {
        Self::launch(Ipv4Addr::LOCALHOST, None, login)
    }

    /// Starts one without a login on a host of a test's network.
    pub fn on(host: &Host) -> Self {
        Self::launch(host.address(), Some(host.space().clone()), false)
    }

    fn launch(address: Ipv4Addr, space: Option<Space>, login: bool) -> Self {
        tools::need(&[PROGRAM]);
        let folder = tempfile::tempdir().expect("a temporary directory");
        let mut this = Self { daemon: None, folder, address, space, port: port::free(), login };
        this.write_config();
        this.come_back();
        this
    }

    fn write_config(&self) {
        let at = |name: &str| self.folder.path().join(name).display().to_string();
        fs::write(at("htpasswd"), HTPASSWD).expect("the password file is written");
        let auth = format!("auth:\n  htpasswd:\n    realm: upstream\n    path: {}\n", at("htpasswd"));
        let config = format!(
            "version: 0.1\nlog:\n  level: info\nstorage:\n  delete:\n    enabled: true\n  filesystem:\n    rootdirectory: {}\nhttp:\n  addr: {}\n{}",
            at("data"),
            self.registry().host,
            if self.login { auth.as_str() } else { "" }
        );
        fs::write(at("config.yml"), config).expect("the configuration is written");
    }

    /// Its URL.
    pub fn url(&self) -> String {
        self.registry().address()
    }

    /// The connection details for clients.
    pub fn registry(&self) -> Registry {
        Registry {
            host: format!("{}:{}", self.address, self.port),
            root: None,
            cert_dir: None,
            space: self.space.clone(),
        }
    }

    /// Its port on loopback.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// A client that may push there.
    pub fn web(&self) -> Web {
        let web = Web::new(&self.url(), None).within(self.space.as_ref());
        if self.login { web.signed_in(LOGIN.0, LOGIN.1) } else { web }
    }

    /// Kills the registry, as if the uplink were cut.
    pub fn go_away(&mut self) {
        let mut daemon = self.daemon.take().expect("it runs");
        daemon.signal(Signal::Kill);
        daemon.await_end(READY);
    }

    /// Starts it again with its data.
    pub fn come_back(&mut self) {
        let config = self.folder.path().join("config.yml").display().to_string();
        let log = self.folder.path().join("log");
        let arguments = ["serve".to_owned(), config];
        let program = tools::require(PROGRAM);
        let mut daemon =
            net::within(self.space.as_ref(), || Daemon::start(PROGRAM, &program, &arguments, &[], &log, Signal::Kill));
        let web = self.web();
        daemon.await_ready(READY, || web.try_send("GET", "/v2/", &[], &[]).filter(|answer| answer.status == 200));
        self.daemon = Some(daemon);
    }

    /// Returns its log.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.folder.path().join("log")).unwrap_or_default()).into_owned()
    }

    /// Asserts how often it served a path. Waits first, since it logs a request after sending the last byte.
    #[track_caller]
    pub fn has_given(&self, path: &str, count: usize) {
        let limit = Duration::from_secs(60);
        crate::wait::within(limit, || (self.gave("GET", path) >= count).then_some(()));
        assert_eq!(self.gave("GET", path), count, "{path}");
    }

    /// Counts the successful requests with this method and path in its log so far.
    pub fn gave(&self, method: &str, path: &str) -> usize {
        self.log().matches(&format!("\"{method} {path} HTTP/1.1\" 200 ")).count()
    }
}
