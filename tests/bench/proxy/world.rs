//! The servers of the proxy row: docker-registry as the upstream at the far end of a cable, and the caches at its near
//! end. Each owns its process and its data.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;
use tests::net::{Cable, Space};
use tests::node::{Setup, TestNode};
use tests::process::{Daemon, Signal};
use tests::push;

use crate::client::push_image;
use crate::data::{Image, MANIFEST};
use crate::http::Connection;
use crate::server::Ground;

/// The repository of all images.
pub(crate) const REPOSITORY: &str = "bench/x";
/// Portolan's local project.
pub(super) const OWN: &str = "own";
/// The `Accept` header of clients.
pub(super) const ACCEPT: [(&str, &str); 1] = [("Accept", MANIFEST)];

const PROGRAM: &str = "/usr/bin/docker-registry";
const PORT: u16 = 5000;
const READY: Duration = Duration::from_secs(60);

/// A directory of the run that is removed on drop.
struct Home(PathBuf);

impl Home {
    fn new(ground: &Ground, name: &str) -> Self {
        let home = ground.dir.join(format!("proxy-{name}"));
        fs::create_dir_all(&home).expect("a directory of the run");
        Self(home)
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        // Leftovers are removed with the directory of the run.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// The registry that images come from.
pub(crate) struct Upstream {
    pub(crate) addr: SocketAddr,
    space: Space,
    daemon: Daemon,
    _home: Home,
}

impl Upstream {
    pub(crate) fn start(ground: &Ground, space: &Space, address: Ipv4Addr) -> Self {
        let (home, addr) = (Home::new(ground, "upstream"), SocketAddr::from((address, PORT)));
        let daemon = registry(&home.0, addr, space, "");
        Self { addr, space: space.clone(), daemon, _home: home }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.daemon.id()
    }

    /// Pushes an image, bypassing the rate limit.
    pub(crate) fn push(&self, image: &Image, tag: &str) -> io::Result<()> {
        self.space.inside(|| push_image(self.addr, &[], REPOSITORY, tag, image))
    }
}

/// A cache in front of the upstream.
pub(super) struct Cache {
    pub(super) addr: SocketAddr,
    pub(super) pid: u32,
    runs: Runs,
    _home: Home,
}

enum Runs {
    Portolan(Box<TestNode>),
    Registry { _daemon: Daemon },
}

impl Cache {
    /// Portolan with a project `hub` for the upstream.
    pub(super) fn portolan(ground: &Ground, cable: &Cable) -> Self {
        let home = Home::new(ground, "portolan");
        let node = TestNode::with(Setup {
            program: Some(ground.portolan.clone()),
            data: Some(home.0.clone()),
            space: Some(cable.near().clone()),
            ..Setup::default()
        });
        let admin = node.admin();
        let url = format!("http://{}:{PORT}", Cable::FAR);
        let registry = json!({
            "name": "far", "type": "docker-registry", "url": url, "private_address": true, "public": true,
        });
        admin.post_json("/api/v2.0/registries", &registry).expect(201);
        let project = json!({ "project_name": "hub", "registries": ["far"], "metadata": { "public": "true" } });
        admin.post_json("/api/v2.0/projects", &project).expect(201);
        node.cli(&["project", "edit", "hub", "--set", "proxy_cache_freshness=ttl=1h"]).expect_success();
        push::project(&admin, OWN, true);
        let addr = node.registry().host.parse().expect("an address");
        Self { addr, pid: node.id(), runs: Runs::Portolan(Box::new(node)), _home: home }
    }

    /// docker-registry as a cache.
    pub(super) fn registry(ground: &Ground, cable: &Cable) -> Self {
        let (home, addr) = (Home::new(ground, "registry"), SocketAddr::from((Ipv4Addr::LOCALHOST, PORT)));
        let proxy = format!("proxy:\n  remoteurl: http://{}:{PORT}\n", Cable::FAR);
        let daemon = registry(&home.0, addr, cable.near(), &proxy);
        Self { addr, pid: daemon.id(), runs: Runs::Registry { _daemon: daemon }, _home: home }
    }

    /// Pushes a local image to Portolan, in [`OWN`].
    pub(super) fn push_own(&self, image: &Image, tag: &str) {
        let Runs::Portolan(node) = &self.runs else { return };
        let (admin, repository) = (node.admin(), format!("{OWN}/{REPOSITORY}"));
        for blob in &image.blobs {
            push::blob(&admin, &repository, &blob.parts().concat());
        }
        push::manifest(&admin, &repository, tag, &image.manifest).expect(201);
    }
}

/// Starts docker-registry, with `more` at the end of its configuration.
pub(crate) fn registry(home: &Path, addr: SocketAddr, space: &Space, more: &str) -> Daemon {
    let config = home.join("config.yml");
    let text = format!(
        "version: 0.1\nlog:\n  level: error\n  accesslog:\n    disabled: true\nstorage:\n  cache:\n    blobdescriptor: \
         inmemory\n  filesystem:\n    rootdirectory: {}\nhttp:\n  addr: {addr}\n  secret: bench\n{more}",
        home.join("data").display(),
    );
    fs::write(&config, text).expect("the configuration is written");
    let (arguments, log) = (["serve".to_owned(), config.display().to_string()], home.join("log"));
    let mut daemon =
        space.inside(|| Daemon::start("docker-registry", Path::new(PROGRAM), &arguments, &[], &log, Signal::Kill));
    daemon.await_ready(READY, || space.inside(|| Connection::open(addr)).ok());
    daemon
}
