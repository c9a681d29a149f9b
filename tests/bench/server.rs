//! The servers under measurement, each a process on the loopback with a directory of its own. A [`Server`] owns its
//! process, which ends with it.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use protocol::digest::Digest;
use rustix::process::{Pid, Signal, kill_process};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tests::node::READY;
use tests::tls::Authority;

use crate::http::{Connection, Trust};
use crate::load::now;
use crate::process;
use crate::token::Bearer;

/// The administrator's password of the nodes this tool starts and removes; they listen on the loopback only.
pub(crate) const PASSWORD: &str = "bench-node-on-loopback-7Qx";
/// The repository everything is pushed to.
pub(crate) const REPOSITORY: &str = "bench/x";
/// The install paths of the rivals on Debian.
const NGINX: &str = "/usr/sbin/nginx";
const REGISTRY: &str = "/usr/bin/docker-registry";
/// Workers of nginx.
const NGINX_WORKERS: usize = 2;
/// The polling interval for readiness, which is the resolution of the start-up row.
const POLL: Duration = Duration::from_millis(2);

/// A server to measure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contestant {
    /// Portolan as it is meant to run: authentication on, syncing on.
    Portolan,
    /// Portolan as a follower in a site of several nodes.
    Follower,
    /// The build that `--against` names.
    OtherBuild,
    /// nginx serving files, with their descriptors cached.
    Nginx,
    /// Debian's `docker-registry`.
    Registry,
    /// zot, which by default does not sync.
    Zot,
    /// zot with `commit: true`, which syncs each file that it writes.
    SyncingZot,
}

impl Contestant {
    /// The name in the tables.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Portolan => "Portolan",
            Self::Follower => "Portolan, follower",
            Self::OtherBuild => "the other build",
            Self::Nginx => "nginx",
            Self::Registry => "docker-registry",
            Self::Zot => "zot",
            Self::SyncingZot => "zot with syncs",
        }
    }

    /// Whether it is a build of Portolan.
    pub(crate) const fn is_portolan(self) -> bool {
        matches!(self, Self::Portolan | Self::Follower | Self::OtherBuild)
    }
}

/// The paths of the row's directory and of the binary under test.
pub(crate) struct Ground {
    /// Directory on a real disk; it is removed after the row.
    pub(crate) dir: PathBuf,
    /// The `portolan` binary.
    pub(crate) portolan: PathBuf,
    /// Another build to compare it with.
    pub(crate) against: Option<PathBuf>,
}

/// Non-default settings of a stage's servers.
#[derive(Clone, Default)]
pub(crate) struct Variant {
    /// The certificate with which Portolan and nginx speak TLS 1.3 and HTTP/2.
    pub(crate) tls: Option<Arc<Authority>>,
    /// More of the servers' environment.
    pub(crate) environment: Vec<(String, String)>,
}

/// A running server.
pub(crate) struct Server {
    /// The contestant.
    pub(crate) who: Contestant,
    /// Its listen address.
    pub(crate) addr: SocketAddr,
    /// Its data directory.
    pub(crate) data: PathBuf,
    /// Present where requests need authorization.
    pub(crate) bearer: Option<Bearer>,
    /// From the start of the process to the first sign of readiness.
    pub(crate) ready_after: Duration,
    /// The TLS configuration of its clients.
    pub(crate) trust: Trust,
    variant: Variant,
    child: Child,
    pids: Vec<u32>,
}

impl Server {
    /// Starts a server on an empty directory named after `stage`.
    pub(crate) fn start(ground: &Ground, stage: &str, who: Contestant) -> io::Result<Self> {
        Self::start_as(ground, stage, who, &Variant::default())
    }

    /// The same for a variant.
    pub(crate) fn start_as(ground: &Ground, stage: &str, who: Contestant, variant: &Variant) -> io::Result<Self> {
        let slug: String = who.name().chars().filter(char::is_ascii_alphanumeric).collect();
        let home = ground.dir.join(format!("{stage}-{slug}"));
        fs::create_dir_all(home.join("data"))?;
        Self::open(ground, &home, who, variant.clone())
    }

    /// Starts a server on the directory of one that ran before.
    pub(crate) fn restart(mut self, ground: &Ground, how: Signal) -> io::Result<Self> {
        self.restart_with(ground, how, &[]).map(|()| self)
    }

    /// The same in place, with more variables from now on.
    pub(crate) fn restart_with(&mut self, ground: &Ground, how: Signal, more: &[(String, String)]) -> io::Result<()> {
        stop(&mut self.child, how)?;
        self.variant.environment.extend_from_slice(more);
        *self = Self::open(ground, self.data.parent().unwrap_or(&self.data), self.who, self.variant.clone())?;
        Ok(())
    }

    fn open(ground: &Ground, home: &Path, who: Contestant, variant: Variant) -> io::Result<Self> {
        // The port is free when asked for; should another process take it in between, the start fails and says so.
        let addr = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
        let data = home.join("data");
        let mut command = match who {
            Contestant::Portolan | Contestant::Follower => portolan(&ground.portolan, &data, addr),
            Contestant::Nginx => nginx(home, &data, addr, variant.tls.as_deref())?,
            Contestant::OtherBuild => portolan(ground.against.as_ref().ok_or(io::ErrorKind::NotFound)?, &data, addr),
            Contestant::Registry => registry(home, &data, addr)?,
            Contestant::Zot | Contestant::SyncingZot => zot(home, &data, addr, who == Contestant::SyncingZot)?,
        };
        // The machine's own cloud settings must not reach a bucket client.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AWS_")) {
            command.env_remove(name);
        }
        command.envs(variant.environment.iter().cloned());
        if let Some(tls) = &variant.tls {
            command.env("PORTOLAN__HTTP__TLS__CERT", tls.certificate()).env("PORTOLAN__HTTP__TLS__KEY", tls.key());
        }
        let trust = variant.tls.as_deref().map(trust_in).transpose()?;
        let log = home.join("log");
        let output = File::create(&log)?;
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).current_dir(home);
        let start = now();
        let child = command.spawn()?;
        let mut server = Self {
            who,
            addr,
            data,
            bearer: None,
            ready_after: Duration::ZERO,
            trust,
            variant,
            pids: vec![child.id()],
            child,
        };
        server.wait_ready(start).map_err(|error| {
            let said = fs::read_to_string(&log).unwrap_or_default();
            let last = said.lines().last().unwrap_or("nothing");
            io::Error::other(format!("{error}; its last words: {last}"))
        })?;
        server.ready_after = start.elapsed();
        server.pids = process::family(server.child.id());
        if who.is_portolan() {
            server.bearer = Some(Bearer::new(addr, server.trust.clone(), REPOSITORY, PASSWORD));
        }
        Ok(server)
    }

    fn wait_ready(&mut self, start: Instant) -> io::Result<()> {
        let (target, wanted) = match self.who {
            // A new site is ready only once it has all records.
            _ if self.variant.environment.iter().any(|(name, _)| name == "PORTOLAN__MESH__JOIN") => ("/livez", 200),
            Contestant::Portolan | Contestant::Follower | Contestant::OtherBuild => ("/readyz", 200),
            Contestant::Registry | Contestant::Zot | Contestant::SyncingZot => ("/v2/", 200),
            Contestant::Nginx => ("/", 403),
        };
        loop {
            let status =
                Connection::open_with(self.addr, &self.trust).and_then(|mut c| c.request("GET", target, &[], &[]));
            if status.is_ok_and(|head| head.status == wanted) {
                return Ok(());
            }
            if let Some(status) = self.child.try_wait()? {
                return Err(io::Error::other(format!("ended before it was ready ({status})")));
            }
            if start.elapsed() > READY {
                return Err(io::Error::other(format!("not ready within {} s", READY.as_secs())));
            }
            std::thread::sleep(POLL);
        }
    }

    /// The server's processes.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.pids.clone()
    }

    /// Whether it speaks the registry API, or only serves files.
    pub(crate) fn is_registry(&self) -> bool {
        self.who != Contestant::Nginx
    }

    /// The path of a blob's URL.
    pub(crate) fn blob_target(&self, digest: &Digest) -> String {
        if self.is_registry() { format!("/v2/{REPOSITORY}/blobs/{digest}") } else { format!("/blobs/{}", digest.hex()) }
    }

    /// The path of a manifest's URL.
    pub(crate) fn manifest_target(&self, reference: &str) -> String {
        if self.is_registry() {
            format!("/v2/{REPOSITORY}/manifests/{reference}")
        } else {
            format!("/manifests/{reference}")
        }
    }

    /// The file that holds a blob's bytes.
    pub(crate) fn blob_file(&self, digest: &Digest) -> PathBuf {
        let hex = digest.hex();
        match self.who {
            Contestant::Portolan | Contestant::Follower | Contestant::OtherBuild => {
                self.data.join("blobs/sha256").join(&hex[..2]).join(&hex)
            }
            Contestant::Registry => {
                self.data.join("docker/registry/v2/blobs/sha256").join(&hex[..2]).join(&hex).join("data")
            }
            Contestant::Zot | Contestant::SyncingZot => self.data.join(REPOSITORY).join("blobs/sha256").join(&hex),
            Contestant::Nginx => self.data.join("blobs").join(&hex),
        }
    }

    /// Syncs everything that the server wrote, so that its backlog isn't charged to the next one measured.
    pub(crate) fn settle(&self) -> io::Result<()> {
        rustix::fs::syncfs(File::open(&self.data)?)?;
        Ok(())
    }

    /// Ends the process and removes its directory.
    pub(crate) fn remove(self) -> io::Result<()> {
        let home = self.data.parent().map(Path::to_path_buf);
        self.end(Signal::TERM)?;
        home.map_or(Ok(()), fs::remove_dir_all)
    }

    fn end(mut self, how: Signal) -> io::Result<()> {
        stop(&mut self.child, how)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // After `end` the process has been waited for and this finds nothing to do.
        let _ = stop(&mut self.child, Signal::TERM);
    }
}

/// Signals the process and waits for it. Kills it after ten seconds.
fn stop(child: &mut Child, how: Signal) -> io::Result<()> {
    if child.try_wait()?.is_some() {
        return Ok(());
    }
    let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    if let Some(pid) = pid {
        kill_process(pid, how)?;
    }
    let start = now();
    while start.elapsed() < Duration::from_secs(10) {
        if child.try_wait()?.is_some() {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    child.kill()?;
    child.wait().map(drop)
}

fn portolan(binary: &Path, data: &Path, addr: SocketAddr) -> Command {
    let mut command = Command::new(binary);
    command.arg("serve").arg("--data").arg(data).args(["--listen", &addr.to_string()]);
    command.env("PORTOLAN_ADMIN_PASSWORD", PASSWORD);
    // A new node starts its monthly scrub after a minute, which would fall into the later rounds of a row.
    command.env("PORTOLAN__SCRUB__EVERY", "0s");
    command
}

fn registry(home: &Path, data: &Path, addr: SocketAddr) -> io::Result<Command> {
    let config = home.join("config.yml");
    // The descriptor cache as in Debian's own configuration; nothing else that costs or saves time.
    fs::write(
        &config,
        format!(
            "version: 0.1\nlog:\n  level: error\n  accesslog:\n    disabled: true\nstorage:\n  cache:\n    blobdescriptor: \
             inmemory\n  filesystem:\n    rootdirectory: {}\n  maintenance:\n    uploadpurging:\n      enabled: false\n\
             http:\n  addr: {addr}\n  secret: bench\nhealth:\n  storagedriver:\n    enabled: false\n",
            data.display()
        ),
    )?;
    let mut command = Command::new(REGISTRY);
    command.arg("serve").arg(config).env("OTEL_TRACES_EXPORTER", "none");
    Ok(command)
}

/// Without deduplication and collection, which is the fastest that zot can be.
fn zot(home: &Path, data: &Path, addr: SocketAddr, syncs: bool) -> io::Result<Command> {
    let config = serde_json::json!({
        "storage": { "rootDirectory": data, "dedupe": false, "gc": false, "commit": syncs },
        "http": { "address": addr.ip(), "port": addr.port().to_string(), "compat": ["docker2s2"] },
        "log": { "level": "error" },
    });
    fs::write(home.join("config.json"), config.to_string())?;
    let program = tests::tools::locate("zot")
        .ok_or_else(|| io::Error::other("no program zot: see docs/reference/benchmarks.md"))?;
    let mut command = Command::new(program);
    command.arg("serve").arg(home.join("config.json"));
    Ok(command)
}

fn trust_in(authority: &Authority) -> io::Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority.root()).map_err(io::Error::other)?).map_err(io::Error::other)?;
    let versions = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?;
    Ok(Arc::new(versions.with_root_certificates(roots).with_no_client_auth()))
}

fn nginx(home: &Path, data: &Path, addr: SocketAddr, tls: Option<&Authority>) -> io::Result<Command> {
    let secure = tls.map_or_else(String::new, |tls| {
        let (certificate, key) = (tls.certificate(), tls.key());
        let (certificate, key) = (certificate.display(), key.display());
        format!(" ssl http2; ssl_protocols TLSv1.3; ssl_certificate {certificate}; ssl_certificate_key {key}")
    });
    let reading = if tls.is_some() { "sendfile off; output_buffers 2 256k;" } else { "sendfile on; tcp_nopush on;" };
    // Workers of a root master drop to another user, who couldn't enter the run's directory.
    let user = if rustix::process::geteuid().is_root() { "user root;" } else { "" };
    let temp: String = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .iter()
        .map(|kind| format!("{kind}_temp_path {}/temp-{kind}; ", home.display()))
        .collect();
    let config = home.join("nginx.conf");
    fs::write(
        &config,
        format!(
            "{user} worker_processes {NGINX_WORKERS}; worker_rlimit_nofile 20000; daemon off; pid {home}/pid; error_log stderr crit;\n\
             events {{ worker_connections 1024; }}\n\
             http {{ access_log off; {temp}{reading} default_type application/octet-stream;\n\
             open_file_cache max=20000 inactive=600s; open_file_cache_valid 600s;\n\
             keepalive_timeout 600s; keepalive_requests 1000000000;\n\
             server {{ listen {addr}{secure}; root {data}; }} }}\n",
            home = home.display(),
            data = data.display(),
        ),
    )?;
    fs::create_dir_all(data.join("blobs"))?;
    fs::create_dir_all(data.join("manifests"))?;
    let mut command = Command::new(NGINX);
    command.arg("-p").arg(home).arg("-c").arg(config).args(["-e", "stderr"]);
    Ok(command)
}
