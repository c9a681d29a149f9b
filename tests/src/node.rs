//! [`TestNode`]: one `portolan` process, real or simulated, with a data directory of its own.
//!
//! A `TestNode` owns the process, the temporary directory and, with TLS, the authority its certificate comes from.
//! Killing and restarting keep the data directory and the port, so clients go on with the same address.

use std::{
    env, fs,
    path::{Path, PathBuf},
    sync::OnceLock,
    time::Duration,
};

use tempfile::TempDir;

use crate::{
    net::{self, Space},
    port,
    process::{self, Daemon, Finished, Signal},
    simulator,
    tls::Authority,
    tools, wait,
    web::Web,
};

/// The name of the first administrator.
pub const ADMIN: &str = "admin";

/// The first administrator's password in every test.
pub const PASSWORD: &str = "Harbour-Pilot-4711";

/// The start-up timeout, for two busy cores and a store of a million records.
pub const READY: Duration = Duration::from_secs(180);

/// The timeout after SIGTERM, longer than the node's own drain deadline.
const DRAIN: Duration = Duration::from_secs(60);

/// The prefixes of the variables that a command needs to find the node's data.
const STORAGE_VARIABLES: [&str; 4] =
    ["AWS_", "PORTOLAN__STORAGE__BUCKET", "PORTOLAN__STORAGE__KEY", "PORTOLAN__CLUSTER__"];

/// A test's deviations from a plain node.
#[derive(Debug, Default, Clone)]
pub struct Setup {
    /// Serve HTTPS with a certificate by a test authority.
    pub tls: bool,
    /// The CA certificate to trust, for a node that has an HTTPS certificate of its own.
    pub trust: Option<PathBuf>,
    /// Configuration appended to what the kit writes (TOML).
    pub config: String,
    /// More environment for the process. The last entry of a name counts.
    pub environment: Vec<(String, String)>,
    /// The program to start instead of the node's own binary.
    pub program: Option<PathBuf>,
    /// The data directory, when it is not to be in a temporary one; it has to be there.
    pub data: Option<PathBuf>,
    /// Give the node no password, so that it makes one up and shows it in its log.
    pub made_up_password: bool,
    /// The network it runs in, and its clients with it, when not this machine's.
    pub space: Option<Space>,
    /// Seconds its clock is ahead of this machine's; counts from the next start.
    pub skew: i64,
    /// The port of a telemetry listener, for a node that is ready before it has a certificate.
    pub telemetry: Option<u16>,
    /// The registry's port on all addresses of its `space`, in place of a free one on the loopback.
    pub public_port: Option<u16>,
    /// Pass no `--listen`, so that `init` or `join` can choose the listener.
    pub default_listener: bool,
    /// Let a real authority make second copies, as by default. In virtual time it always does.
    pub makes_second_copies: bool,
}

impl Setup {
    /// Sets a variable of the node's environment.
    pub fn set(&mut self, name: &str, value: &str) {
        self.unset(name);
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Removes a variable that was set.
    pub fn unset(&mut self, name: &str) {
        self.environment.retain(|(other, _)| other != name);
    }
}

/// A client's view of a registry: its address, its CA and its network.
#[derive(Debug, Clone)]
pub struct Registry {
    /// `127.0.0.1:port`, as image references carry it.
    pub host: String,
    /// The authority's certificate when the registry speaks TLS.
    pub root: Option<PathBuf>,
    /// A directory with only that certificate.
    pub cert_dir: Option<PathBuf>,
    /// The network it is in, when not this machine's: its clients run there too.
    pub space: Option<Space>,
}

impl Registry {
    /// Whether the registry speaks TLS.
    pub fn is_tls(&self) -> bool {
        self.root.is_some()
    }

    /// The address of the API, `http://…` or `https://…`.
    pub fn address(&self) -> String {
        format!("{}://{}", if self.is_tls() { "https" } else { "http" }, self.host)
    }

    /// A reference at this registry: `reference("shop/app:1")` is `127.0.0.1:port/shop/app:1`.
    pub fn reference(&self, name: &str) -> String {
        format!("{}/{name}", self.host)
    }
}

/// A running node.
#[derive(Debug)]
pub struct TestNode {
    /// `None` between [`TestNode::kill9`] and [`TestNode::restart`].
    daemon: Option<Daemon>,
    setup: Setup,
    authority: Option<Authority>,
    port: u16,
    folder: TempDir,
}

impl TestNode {
    /// Starts a node that speaks plain HTTP.
    pub fn plain() -> Self {
        Self::with(Setup::default())
    }

    /// Starts a node that speaks HTTPS.
    pub fn tls() -> Self {
        Self::with(Setup { tls: true, ..Setup::default() })
    }

    /// Starts a node as `setup` says and waits until it is ready.
    pub fn with(setup: Setup) -> Self {
        let mut node = Self::prepared(setup);
        node.launch();
        node
    }

    /// Starts nodes at the same time, and waits until all are ready.
    pub fn together(setups: impl IntoIterator<Item = Setup>) -> Vec<Self> {
        let mut nodes: Vec<Self> = setups.into_iter().map(Self::prepared).collect();
        let daemons: Vec<Daemon> = nodes.iter().map(Self::spawn).collect();
        for (node, daemon) in nodes.iter_mut().zip(daemons) {
            assert!(node.adopt(daemon), "the node ended before it was ready; its log:\n{}", node.log());
        }
        nodes
    }

    fn prepared(setup: Setup) -> Self {
        assert!(setup.public_port.is_none() || setup.space.is_some(), "a public port needs a network of its own");
        let authority = setup.tls.then(Authority::new);
        let folder = tempfile::tempdir().expect("a temporary directory");
        let port = setup.public_port.unwrap_or_else(port::free);
        let node = Self { daemon: None, setup, authority, port, folder };
        node.write_config();
        node
    }

    /// The setup for the next start. Changes of the environment apply from the next [`TestNode::restart`].
    pub fn setup_mut(&mut self) -> &mut Setup {
        &mut self.setup
    }

    /// The node's data directory.
    pub fn data(&self) -> PathBuf {
        self.setup.data.clone().unwrap_or_else(|| self.folder.path().join("data"))
    }

    /// The connection details for clients.
    pub fn registry(&self) -> Registry {
        Registry {
            host: format!("127.0.0.1:{}", self.port),
            root: self.setup.trust.clone().or_else(|| self.authority.as_ref().map(Authority::root)),
            cert_dir: match &self.setup.trust {
                Some(trust) => trust.parent().map(Path::to_path_buf),
                None => self.authority.as_ref().map(Authority::cert_dir),
            },
            space: self.setup.space.clone(),
        }
    }

    /// An HTTP client without credentials.
    pub fn web(&self) -> Web {
        let registry = self.registry();
        Web::new(&registry.address(), registry.root.as_deref()).within(registry.space.as_ref())
    }

    /// An HTTP client for the listener that has the probes and the metrics.
    pub fn telemetry(&self) -> Web {
        let at = |port| Web::new(&format!("http://127.0.0.1:{port}"), None).within(self.setup.space.as_ref());
        self.setup.telemetry.map_or_else(|| self.web(), at)
    }

    /// An HTTP client signed in as the administrator.
    pub fn admin(&self) -> Web {
        self.web().signed_in(ADMIN, PASSWORD)
    }

    /// Everything the node logged so far, over all its starts.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.log_file()).unwrap_or_default()).into_owned()
    }

    /// The process id.
    ///
    /// # Panics
    /// If the node is not running.
    pub fn id(&self) -> u32 {
        self.daemon.as_ref().expect("the node runs").id()
    }

    /// Kills the node at once, as a power cut to the process would.
    pub fn kill9(&mut self) {
        let mut daemon = self.daemon.take().expect("the node runs");
        daemon.signal(Signal::Kill);
        daemon.await_end(DRAIN);
    }

    /// Stops the node in the middle of whatever it does, as a machine that swaps or a frozen virtual one.
    pub fn pause(&mut self) {
        self.daemon.as_mut().expect("the node runs").signal(Signal::Stop);
        // Its threads run on until one of them takes the signal.
        wait::until("the pause", DRAIN, || self.is_paused().then_some(()));
    }

    /// Whether the node is paused.
    pub fn is_paused(&self) -> bool {
        self.daemon.as_ref().is_some_and(Daemon::is_paused)
    }

    /// Lets a paused node go on.
    pub fn resume(&mut self) {
        self.daemon.as_mut().expect("the node runs").signal(Signal::Continue);
    }

    /// Stops the node with SIGTERM, and panics unless it exits cleanly.
    pub fn stop(&mut self) {
        self.signal_term();
        self.await_orderly_end();
    }

    /// Sends SIGTERM without waiting.
    pub fn signal_term(&mut self) {
        self.daemon.as_mut().expect("the node runs").signal(Signal::Term);
    }

    /// Waits for a node that got SIGTERM, and panics unless it exits cleanly.
    pub fn await_orderly_end(&mut self) {
        let status = self.daemon.take().expect("the node runs").await_end(DRAIN);
        if !status.success() {
            // The summary of a run shows only ten lines of a panic, and the cause is at the end of the log.
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(8)..].join("\n");
            panic!("the node left with {status}; the end of its log:\n{end}\nits whole log:\n{log}");
        }
    }

    /// Starts the node again on the same data and port, after [`TestNode::kill9`] or [`TestNode::stop`].
    pub fn restart(&mut self) {
        assert!(self.daemon.is_none(), "the node still runs");
        self.launch();
    }

    /// Whether the node has ended by itself; then it can be started again.
    pub fn has_ended(&mut self) -> bool {
        let ended = self.daemon.as_mut().is_none_or(|daemon| !daemon.is_running());
        if ended {
            self.daemon = None;
        }
        ended
    }

    /// Waits for the node to end by itself, however it ends.
    pub fn await_end(&mut self) {
        if let Some(mut daemon) = self.daemon.take() {
            daemon.await_end(DRAIN);
        }
    }

    /// Waits until fetched content is stored, since a client gets it before it is durable.
    pub fn await_kept(&self) {
        wait::until("what was pulled is kept", READY, || {
            self.web().get("/metrics").text().contains("\nportolan_fetches 0\n").then_some(())
        });
    }

    /// Runs the node's program with other arguments, on the same data directory.
    pub fn cli(&self, arguments: &[&str]) -> Finished {
        let data = self.data().display().to_string();
        let arguments: Vec<String> =
            arguments.iter().copied().chain(["--data", data.as_str()]).map(String::from).collect();
        let program = self.setup.program.clone().unwrap_or_else(binary);
        let mut environment = self.setup.environment.clone();
        environment.retain(|(name, _)| STORAGE_VARIABLES.iter().any(|prefix| name.starts_with(prefix)));
        net::within(self.setup.space.as_ref(), || process::run(&program, &arguments, &environment, None))
    }

    fn launch(&mut self) {
        if !self.try_launch() {
            panic!("the node ended before it was ready; its log:\n{}", self.log());
        }
    }

    /// Starts the node; `false` when it ended before it was ready.
    pub fn try_launch(&mut self) -> bool {
        self.adopt(self.spawn())
    }

    fn spawn(&self) -> Daemon {
        let program = self.setup.program.clone().unwrap_or_else(binary);
        let mut environment = Vec::new();
        if !self.setup.made_up_password {
            environment.push(("PORTOLAN_ADMIN_PASSWORD".to_owned(), PASSWORD.to_owned()));
        }
        // The free space of this machine's disk must affect only the tests that are about it.
        if !self.setup.config.contains("[storage]") {
            environment.push(("PORTOLAN__STORAGE__REFUSE_UPLOADS_AT".to_owned(), "100".to_owned()));
            environment.push(("PORTOLAN__STORAGE__KEEP_FREE".to_owned(), "1MiB".to_owned()));
            // Tests search every file of a node, and may keep the files in memory.
            environment.push(("PORTOLAN__STORAGE__BALLAST".to_owned(), "1MiB".to_owned()));
        }
        // A second copy begins seconds after a push, so on a busy machine it would race with each test of what a site lacks.
        let is_real_site = simulator::installed().is_none() && self.setup.config.contains("[mesh]");
        if is_real_site && self.setup.program.is_none() && !self.setup.makes_second_copies {
            environment.push(("PORTOLAN__STORAGE__SECOND_COPY".to_owned(), "false".to_owned()));
        }
        if let Some(port) = self.setup.telemetry {
            environment.push(("PORTOLAN__HTTP__TELEMETRY_LISTEN".to_owned(), format!("127.0.0.1:{port}")));
        }
        if self.setup.skew != 0 {
            environment.extend(tools::skewed(self.setup.skew));
        }
        environment.extend(self.setup.environment.iter().cloned());
        let (arguments, log) = (self.portolan_arguments(), self.log_file());
        net::within(self.setup.space.as_ref(), || {
            Daemon::start("node", &program, &arguments, &environment, &log, Signal::Kill)
        })
    }

    /// Waits until the process is ready; `false` when it ends first.
    fn adopt(&mut self, mut daemon: Daemon) -> bool {
        let web = self.telemetry();
        let ready = || web.try_send("GET", "/readyz", &[], &[]).filter(|answer| answer.status == 200);
        if daemon.try_await_ready(READY, ready).is_none() {
            return false;
        }
        self.daemon = Some(daemon);
        true
    }

    fn portolan_arguments(&self) -> Vec<String> {
        let data = self.data().display().to_string();
        let address = if self.setup.public_port.is_some() { "0.0.0.0" } else { "127.0.0.1" };
        let listen = format!("{address}:{}", self.port);
        let mut arguments: Vec<String> = ["serve", "--data", &data].map(String::from).to_vec();
        if !self.setup.default_listener {
            arguments.extend(["--listen".to_owned(), listen]);
        }
        if self.config_file().exists() {
            arguments.extend(["--config".to_owned(), self.config_file().display().to_string()]);
        }
        arguments
    }

    fn write_config(&self) {
        let config = self.portolan_config();
        if !config.is_empty() {
            fs::write(self.config_file(), config).expect("the configuration is written");
        }
    }

    fn portolan_config(&self) -> String {
        let mut config = self.setup.config.clone();
        if let Some(authority) = &self.authority {
            let (certificate, key) = (authority.certificate(), authority.key());
            config.push_str(&format!("\n[http.tls]\ncert = {certificate:?}\nkey = {key:?}\n"));
        }
        config
    }

    fn config_file(&self) -> PathBuf {
        self.folder.path().join("config")
    }

    fn log_file(&self) -> PathBuf {
        self.folder.path().join("log")
    }
}

/// The node's binary: `PORTOLAN_BIN` when set, else the one of this build, brought up to date once per test run.
pub fn binary() -> PathBuf {
    if simulator::installed().is_some() {
        return simulator::PROGRAM.into();
    }
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| env::var_os("PORTOLAN_BIN").map_or_else(build, PathBuf::from)).clone()
}

/// Has Cargo rebuild the binary if it is stale. The command names the whole workspace and a test, so that the
/// dependencies keep the features of the test build, and the binary only has to be linked.
fn build() -> PathBuf {
    let executable = env::current_exe().expect("the test knows itself");
    // target/<profile>/deps/it-0123 → target/<profile>
    let profile = executable.ancestors().nth(2).expect("the test lies under target/<profile>/deps");
    let target = profile.parent().expect("the profile lies under target");
    let mut arguments: Vec<String> =
        ["build", "--quiet", "--workspace", "--bin", "portolan", "--test", "it", "--target-dir"]
            .map(String::from)
            .to_vec();
    arguments.push(target.display().to_string());
    if profile.ends_with("release") {
        arguments.push("--release".to_owned());
    }
    let mut command = tools::cargo();
    command.args(arguments).current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    let built = command.status().expect("cargo runs");
    assert!(built.success(), "the node does not build");
    profile.join("portolan")
}
