//! A real containerd for one test, with its interface for Kubernetes (CRI). Owns its process and its folder.

use std::{fs, path::PathBuf, time::Duration};

use serde_json::json;
use tempfile::TempDir;

use crate::{
    clients::{Client, ctr::Ctr},
    cri, image,
    net::{self, Space},
    node::Registry,
    process::{self, Daemon, Signal},
    tools,
};

/// The names of the daemon and its command line.
pub const PROGRAMS: [&str; 2] = ["containerd", "ctr"];

/// The start-up timeout, for two busy cores.
const READY: Duration = Duration::from_secs(60);

/// The image that holds a pod open.
const PAUSE: &str = "portolan.test/pause:1";

/// A running containerd with an empty store.
#[derive(Debug)]
pub struct Containerd {
    // Declared before the folder, so that the daemon stops before its files are removed.
    daemon: Daemon,
    folder: TempDir,
}

impl Containerd {
    /// Starts a containerd in this machine's network.
    pub fn start() -> Self {
        Self::for_pods("", None)
    }

    /// Starts a containerd in a registry's network. It trusts the registry's authority.
    pub fn at(registry: &Registry) -> Self {
        let root = registry.root.as_ref().map(|root| ("SSL_CERT_FILE".to_owned(), root.display().to_string()));
        Self::launch("", root, registry.space.as_ref())
    }

    /// Starts a containerd with these settings at the end of its configuration (TOML), in a network.
    pub fn for_pods(settings: &str, space: Option<&Space>) -> Self {
        Self::launch(settings, None, space)
    }

    fn launch(settings: &str, variable: Option<(String, String)>, space: Option<&Space>) -> Self {
        let folder = tempfile::Builder::new().prefix("containerd").tempdir().expect("a temporary directory");
        let at = |name: &str| folder.path().join(name);
        let config = format!(
            r#"version = 3
            root = "{home}/root"
            state = "{home}/state"
            imports = []
            disabled_plugins = ["io.containerd.internal.v1.opt"]
            grpc.address = "{home}/containerd.sock"
            [plugins."io.containerd.nri.v1.nri"]
            disable = true
            [plugins."io.containerd.cri.v1.images"]
            pinned_images.sandbox = "{PAUSE}"
            [plugins."io.containerd.cri.v1.runtime"]
            restrict_oom_score_adj = true
            disable_apparmor = true
            cni.conf_dir = "{home}/cni"
            {settings}"#,
            home = folder.path().display(),
        );
        let environment = Vec::from_iter(variable.into_iter().chain([tools::docker_path()]));
        fs::write(at("config.toml"), config).expect("the configuration is written");
        let arguments = ["--config".to_owned(), at("config.toml").display().to_string()];
        tools::need_root();
        let program = tools::require("containerd");
        let mut daemon = net::within(space, || {
            Daemon::start("containerd", &program, &arguments, &environment, &at("log"), Signal::Term)
        });
        let socket = at("containerd.sock");
        daemon.await_ready(READY, || (socket.exists() && cri::is_ready(&socket)).then_some(()));
        Self { daemon, folder }
    }

    /// The daemon's process id.
    pub fn id(&self) -> u32 {
        self.daemon.id()
    }

    /// ctr for this daemon, with hosts configuration for `registry`.
    pub fn ctr(&self, registry: &Registry) -> Ctr {
        Ctr::new(&self.socket(), registry)
    }

    /// The bare ctr for this daemon, in the registry's network: for `content fetch` it is ctr that sends the requests.
    pub fn client(&self, registry: &Registry) -> Client {
        Client::new("ctr").trusting(registry).leading(&["-a", &self.socket().display().to_string()])
    }

    /// Pulls an image as the kubelet does, with a pull secret's name and password. The error is containerd's message.
    pub fn pull_for_pods(&self, image: &str, login: Option<(&str, &str)>) -> Result<(), String> {
        cri::pull(&self.socket(), image, login)
    }

    /// Removes an image as the kubelet does.
    #[track_caller]
    pub fn remove_for_pods(&self, image: &str) {
        cri::remove(&self.socket(), image).expect("an image can be removed");
    }

    /// Runs a pulled image in a pod as the kubelet does, and returns the first line that it prints.
    #[track_caller]
    pub fn run_pod(&self, image: &str) -> String {
        self.import_pause();
        cri::run(&self.socket(), image, PAUSE).unwrap_or_else(|error| panic!("{image} does not run: {error}"))
    }

    fn import_pause(&self) {
        let ctr = Client::new("ctr").leading(&["-a", &self.socket().display().to_string(), "-n", "k8s.io"]);
        let at = |name: &str| ctr.file(name).display().to_string();
        fs::write(at("layer.gz"), image::busybox()).unwrap();
        process::output("gunzip", &[&at("layer.gz")]);
        let config = json!({
            "os": "linux", "architecture": "amd64", "config": { "Cmd": ["busybox", "sleep", "600"], "Env": ["PATH=/bin:/usr/bin"] },
            "rootfs": { "type": "layers", "diff_ids": [image::digest_of(&fs::read(at("layer")).unwrap())] },
        });
        let manifest = json!([{ "Config": "config.json", "RepoTags": [PAUSE], "Layers": ["layer"] }]);
        fs::write(at("config.json"), config.to_string()).unwrap();
        fs::write(at("manifest.json"), manifest.to_string()).unwrap();
        process::output("tar", &["-C", &at(""), "-cf", &at("pause.tar"), "manifest.json", "config.json", "layer"]);
        ctr.ok(&["images", "import", "pause.tar"]);
    }

    /// The socket of its API.
    pub fn socket(&self) -> PathBuf {
        self.folder.path().join("containerd.sock")
    }
}
