//! A real Docker engine for one test, without networks. Owns its process and its folder.
//!
//! It has data, state, socket and pid file of its own, so it meets neither the machine's engine nor another test's.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use tempfile::TempDir;

use crate::{
    clients::{Client, docker::Docker},
    net::{self, Space},
    node::Registry,
    process::{Daemon, Signal},
    tools,
};

/// The names of the engine's programs.
pub const PROGRAMS: [&str; 3] = ["dockerd", "docker", "containerd"];

/// The engine of the machine's own package: 20.10 on Debian 12.
pub const OLD_PROGRAM: &str = "/usr/sbin/dockerd";

/// The start-up timeout, for two busy cores.
const READY: Duration = Duration::from_secs(60);

/// A running engine with an empty store.
#[derive(Debug)]
pub struct Dockerd {
    // Declared before the folder, so that the engine stops before its files are removed.
    daemon: Daemon,
    folder: TempDir,
}

impl Dockerd {
    /// Starts today's engine, with the containerd image store, in the registry's network. `mirror` becomes its `--registry-mirror`.
    ///
    /// The engine takes the authority from the environment. For addresses on loopback it would also go on without.
    pub fn start(registry: &Registry, mirror: Option<&str>) -> Self {
        Self::for_registry("dockerd", registry, mirror)
    }

    /// Starts [`OLD_PROGRAM`], which has its own image store and registry client.
    pub fn old(registry: &Registry) -> Self {
        Self::for_registry(OLD_PROGRAM, registry, None)
    }

    fn for_registry(program: &str, registry: &Registry, mirror: Option<&str>) -> Self {
        let folder = Self::folder();
        let config = folder.path().join("config.json");
        fs::write(&config, "{}").expect("an empty configuration, so that the machine's is not read");
        let mut arguments = Vec::new();
        if !registry.is_tls() {
            arguments.push(format!("--insecure-registry={}", registry.host));
        }
        arguments.extend(mirror.map(|address| format!("--registry-mirror={address}")));
        let root = registry.root.as_ref().map(|root| ("SSL_CERT_FILE".to_owned(), root.display().to_string()));
        let environment: Vec<(String, String)> = root.into_iter().collect();
        Self::launch(program, folder, &config, arguments, environment, registry.space.as_ref())
    }

    /// Starts an engine whose only registry settings are those in its `daemon.json`.
    pub fn configured(config: &Path, space: Option<&Space>) -> Self {
        Self::launch("dockerd", Self::folder(), config, Vec::new(), Vec::new(), space)
    }

    fn folder() -> TempDir {
        tempfile::Builder::new().prefix("dockerd").tempdir().expect("a temporary directory")
    }

    fn launch(
        program: &str,
        folder: TempDir,
        config: &Path,
        mut arguments: Vec<String>,
        mut environment: Vec<(String, String)>,
        space: Option<&Space>,
    ) -> Self {
        let at = |name: &str| folder.path().join(name).display().to_string();
        arguments.extend([
            format!("--config-file={}", config.display()),
            format!("--data-root={}", at("data")),
            format!("--exec-root={}", at("exec")),
            format!("--pidfile={}", at("pid")),
            format!("--host=unix://{}", at("docker.sock")),
        ]);
        let isolated = ["--bridge=none", "--iptables=false", "--ip6tables=false", "--ip-forward=false"];
        arguments.extend(isolated.map(String::from));
        let log = folder.path().join("log");
        tools::need_root();
        if program != OLD_PROGRAM {
            arguments.push("--feature=containerd-snapshotter=true".to_owned());
            environment.push(tools::docker_path());
        }
        let program = tools::require(program);
        let mut daemon =
            net::within(space, || Daemon::start("dockerd", &program, &arguments, &environment, &log, Signal::Term));
        let socket = folder.path().join("docker.sock");
        let probe = client(&socket);
        daemon.await_ready(READY, || {
            (socket.exists() && probe.run(&["version", "--format", "{{.Server.Version}}"]).succeeded()).then_some(())
        });
        Self { daemon, folder }
    }

    /// The bare docker command line for this engine.
    pub fn client(&self) -> Client {
        client(&self.socket())
    }

    /// The docker command line for this engine, signed out at `registry`.
    pub fn docker(&self, registry: &Registry) -> Docker {
        Docker::new(&self.socket(), registry)
    }

    /// Has the engine read its configuration again, as `systemctl reload docker` does.
    pub fn reload(&mut self) {
        self.daemon.signal(Signal::Hangup);
    }

    /// The engine's process id.
    pub fn id(&self) -> u32 {
        self.daemon.id()
    }

    /// The socket of its API.
    pub fn socket(&self) -> PathBuf {
        self.folder.path().join("docker.sock")
    }
}

impl Drop for Dockerd {
    /// The engine stops its own containerd on SIGTERM. This covers an engine that could not.
    fn drop(&mut self) {
        let containerd = self.folder.path().join("exec/containerd/containerd.pid");
        let child = fs::read_to_string(containerd).ok();
        self.daemon.signal(Signal::Term);
        // A hung engine is killed when its handle drops. A panic here would abort all tests.
        let _ = crate::wait::within(READY, || (!self.daemon.is_running()).then_some(()));
        if let Some(child) = child {
            end_orphan(child.trim(), self.folder.path());
        }
    }
}

fn client(socket: &Path) -> Client {
    Client::new("docker").leading(&["-H", &format!("unix://{}", socket.display())])
}

/// Kills a process by id if it still is the one that runs with files in `folder`.
fn end_orphan(id: &str, folder: &Path) {
    let command = fs::read(Path::new("/proc").join(id).join("cmdline")).unwrap_or_default();
    if String::from_utf8_lossy(&command).contains(&folder.display().to_string()) {
        let _ = Command::new("kill").args(["-KILL", id]).status();
    }
}
