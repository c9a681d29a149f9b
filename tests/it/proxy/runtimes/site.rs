//! A site with a node that proxies Docker Hub, and a machine whose runtime pulls through it.
//!
//! The site is its own network, with a loopback and one uplink, at whose end Debian's `docker-registry` plays Docker
//! Hub. So everything that a runtime gets came through the node. The commands of the how-to set it all up.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tests::net::Space;
use tests::node::{Setup, TestNode};
use tests::tools;
use tests::uplink::Uplink;

use super::super::Upstream;
use super::image::{self, Image};

/// The text of the how-to.
const HOW_TO: &str = include_str!("../../../../docs/how-to/proxy-cache.md");
/// The how-to's listener configuration for the Docker daemon.
const LISTENER: &str = "[mirror]\nlisten = \"127.0.0.1:5005\"\n";

/// A site with a node and a machine.
pub(super) struct Site {
    pub(super) node: TestNode,
    pub(super) uplink: Uplink,
    pub(super) hub: Upstream,
    /// The root of the runtime's file system, as far as these tests use it.
    machine: TempDir,
    had: BTreeMap<PathBuf, String>,
}

impl Site {
    /// A site whose machine has these files.
    pub(super) fn new(programs: &[&str], files: &[(&str, &str)]) -> Self {
        tools::need(programs);
        let hub = Upstream::start(false);
        let space = Space::new().unwrap();
        let uplink = Uplink::new(&space, hub.port(), &["registry-1.docker.io"]);
        let config = format!("{}[proxy]\nthrough = \"{}\"\n", said(LISTENER), uplink.url());
        let node = TestNode::with(Setup { config, space: Some(space), ..Setup::default() });
        let machine = tempfile::tempdir().expect("a temporary directory");
        for (path, text) in files {
            let path = machine.path().join(path);
            fs::create_dir_all(path.parent().expect("it has a folder")).expect("the folder");
            fs::write(path, text).expect("the file");
        }
        let mut site = Self { node, uplink, hub, machine, had: BTreeMap::new() };
        site.had = site.files();
        let root = site.uplink.root().display().to_string();
        site.printed("portolan upstream create --preset dockerhub --public", &["--certificates", &root]);
        site.printed("portolan project create hub --public --upstream dockerhub --freshness ttl=10m", &[]);
        site
    }

    /// Runs a command as the how-to prints it, with more words behind it.
    #[track_caller]
    pub(super) fn printed(&self, command: &str, more: &[&str]) -> String {
        let words: Vec<&str> = said(command).split_whitespace().skip(1).chain(more.iter().copied()).collect();
        self.node.cli(&words).expect_success().stdout()
    }

    /// Has a runtime of the machine pull through the node.
    #[track_caller]
    pub(super) fn set_up(&self, runtime: &str) {
        let (root, config) = (self.machine.path().display().to_string(), self.node.data().join("../config"));
        let more = ["--root", &root, "--config", &config.display().to_string()];
        self.printed(&format!("portolan mirror setup {runtime}"), &more);
        assert_ne!(self.files(), self.had, "something was written");
    }

    /// Undoes the setup, and checks that the machine has its original files.
    #[track_caller]
    pub(super) fn take_back(&self, runtime: &str) {
        self.node
            .cli(&["mirror", "remove", runtime, "--root", &self.machine.path().display().to_string()])
            .expect_success();
        assert_eq!(self.files(), self.had);
    }

    /// A path of the machine.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.machine.path().join(path)
    }

    /// Pushes an image for two platforms to Docker Hub, with a largest layer of `size` bytes.
    pub(super) fn has_at_hub(&self, tag: &str, size: usize) -> Image {
        image::push(&self.hub.web(), "library/boat", tag, size)
    }

    /// Bytes of Docker Hub's content that the node gave to clients.
    pub(super) fn served(&self) -> u64 {
        let metrics = self.node.web().get("/metrics").expect(200).text();
        let line = metrics.lines().find(|line| line.starts_with("portolan_proxy_served_bytes_total"));
        let count = line.and_then(|line| line.rsplit(' ').next()).and_then(|count| count.parse().ok());
        count.unwrap_or_else(|| panic!("no count of served bytes in {metrics}"))
    }

    fn files(&self) -> BTreeMap<PathBuf, String> {
        let mut files = BTreeMap::new();
        collect(self.machine.path(), &mut files);
        files
    }
}

/// Asserts that the how-to contains `text`, and returns it.
#[track_caller]
pub(super) fn said(text: &str) -> &str {
    assert!(HOW_TO.contains(text), "the how-to does not say `{text}`");
    text
}

fn collect(folder: &Path, files: &mut BTreeMap<PathBuf, String>) {
    for entry in fs::read_dir(folder).expect("the folder lists") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            collect(&path, files);
        } else {
            let text = fs::read_to_string(&path).expect("the file can be read");
            files.insert(path, text);
        }
    }
}
