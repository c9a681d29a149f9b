//! A real containerd for one test, images only. Owns its process and its folder.

use std::{fs, path::PathBuf, time::Duration};

use tempfile::TempDir;

use crate::{
    clients::{Client, ctr::Ctr},
    net::{self, Space},
    node::Registry,
    process::{Daemon, Signal},
    tools,
};

/// The names of the daemon and its command line.
pub const PROGRAMS: [&str; 2] = ["containerd", "ctr"];

/// The start-up timeout, for two busy cores.
const READY: Duration = Duration::from_secs(60);

/// A running containerd with an empty store.
#[derive(Debug)]
pub struct Containerd {
    // Declared before the folder, so that the daemon stops before its files are removed.
    daemon: Daemon,
    folder: TempDir,
}

impl Containerd {
    /// Starts a containerd without the CRI plugin: pulling needs no pods.
    pub fn start() -> Self {
        Self::launch("disabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n", "", None)
    }

    /// Starts a containerd as on a node of Kubernetes, with these settings at its end (TOML), in a network.
    pub fn for_pods(settings: &str, space: Option<&Space>) -> Self {
        // Overlays can't be stacked wherever tests run.
        let copies = "[plugins.\"io.containerd.grpc.v1.cri\".containerd]\n  snapshotter = \"native\"\n";
        Self::launch("", &format!("{copies}{settings}"), space)
    }

    fn launch(head: &str, tail: &str, space: Option<&Space>) -> Self {
        let folder = tempfile::Builder::new().prefix("containerd").tempdir().expect("a temporary directory");
        let at = |name: &str| folder.path().join(name);
        let config = format!(
            "version = 2\nroot = {:?}\nstate = {:?}\n{head}\
             [grpc]\n  address = {:?}\n[plugins.\"io.containerd.internal.v1.opt\"]\n  path = {:?}\n{tail}",
            at("root"),
            at("state"),
            at("containerd.sock"),
            at("opt"),
        );
        fs::write(at("config.toml"), config).expect("the configuration is written");
        let arguments = ["--config".to_owned(), at("config.toml").display().to_string()];
        tools::need_root();
        let program = tools::require("containerd");
        let mut daemon =
            net::within(space, || Daemon::start("containerd", &program, &arguments, &[], &at("log"), Signal::Term));
        let socket = at("containerd.sock");
        let probe = Client::new("ctr").leading(&["-a", &socket.display().to_string()]);
        daemon.await_ready(READY, || (socket.exists() && probe.run(&["version"]).succeeded()).then_some(()));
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

    /// The bare ctr for this daemon, in the registry's network: it is ctr that speaks with registries.
    pub fn client(&self, registry: &Registry) -> Client {
        Client::new("ctr").trusting(registry).leading(&["-a", &self.socket().display().to_string()])
    }

    /// Pulls an image as the kubelet does. The error is containerd's message.
    pub fn pull_for_pods(&self, image: &str) -> Result<(), String> {
        self.about_image("PullImage", image)
    }

    /// Removes an image as the kubelet does.
    #[track_caller]
    pub fn remove_for_pods(&self, image: &str) {
        self.about_image("RemoveImage", image).expect("an image can be removed");
    }

    /// Calls a method of Kubernetes' `runtime.v1.ImageService` whose request begins with an `ImageSpec`.
    fn about_image(&self, method: &str, image: &str) -> Result<(), String> {
        let request = message(&message(image.as_bytes()));
        let length = u32::try_from(request.len()).expect("a short request").to_be_bytes();
        // The flag for no compression, then the length, then the message.
        let framed = [&[0], &length[..], &request].concat();
        let client = Client::new("curl");
        fs::write(client.file("request"), framed).expect("the request is written");
        let socket = self.socket().display().to_string();
        let said = client.ok(&[
            "--silent",
            "--show-error",
            "--http2-prior-knowledge",
            "--unix-socket",
            &socket,
            "--header",
            "content-type: application/grpc",
            "--header",
            "te: trailers",
            "--data-binary",
            "@request",
            "--dump-header",
            "-",
            "--output",
            "answer",
            &format!("http://localhost/runtime.v1.ImageService/{method}"),
        ]);
        if said.lines().any(|line| line.trim() == "grpc-status: 0") { Ok(()) } else { Err(said) }
    }

    fn socket(&self) -> PathBuf {
        self.folder.path().join("containerd.sock")
    }
}

/// A protobuf message whose first field has this content.
fn message(content: &[u8]) -> Vec<u8> {
    let length = u8::try_from(content.len()).ok().filter(|length| *length < 128).expect("a short name");
    [&[0x0a, length], content].concat()
}
