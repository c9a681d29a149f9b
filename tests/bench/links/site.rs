//! [`Site`]: a node of a case, with its data directory. [`Pair`]: the two sites and the one link that most cases need.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tempfile::TempDir;
use tests::net::{Host, Lan, Network, Shape, Space};
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};
use tests::wait;

use super::sheet::Case;
use super::{Rig, SET_UP};
use crate::client::push_image;
use crate::data::{Image, Source};

/// The mesh port of a site that has a host to itself.
const PORT: u16 = 7420;

/// A site takes eight handshakes at once from a new address, and a newcomer may begin two.
const CONCURRENT_STARTS: usize = 4;

/// An image with its repository and tag.
#[derive(Clone)]
pub(super) struct Tagged {
    pub(super) repository: String,
    pub(super) tag: String,
    pub(super) image: Image,
}

impl Tagged {
    /// `library/NAME:1`, with layers of these sizes that no other image of the run has.
    pub(super) fn new(name: &str, layers: &[usize]) -> Self {
        static SEED: AtomicU64 = AtomicU64::new(0);
        let layers = layers.iter().map(|size| Source::new(SEED.fetch_add(1, Ordering::Relaxed), *size).blob());
        Self { repository: format!("library/{name}"), tag: "1".to_owned(), image: Image::over(layers.collect()) }
    }
}

/// The settings of the sites of one mesh.
pub(super) struct Sites<'a> {
    rig: &'a Rig<'a>,
    /// The prefix of the log file names.
    mesh: String,
    program: &'a Path,
    /// The folder of the data directories.
    disk: &'a Path,
}

impl<'a> Sites<'a> {
    /// Sites that run the build under measurement.
    pub(super) fn new(rig: &'a Rig<'a>, mesh: &str) -> Self {
        let words: Vec<&str> = mesh.split(|c: char| !c.is_ascii_alphanumeric()).filter(|w| !w.is_empty()).collect();
        Self { rig, mesh: words.join("-"), program: &rig.ground.portolan, disk: &rig.ground.dir }
    }

    /// Sites that run another build.
    pub(super) fn running(self, program: &'a Path) -> Self {
        Self { program, ..self }
    }

    /// Sites with their data on another disk.
    pub(super) fn stored_in(self, disk: &'a Path) -> Self {
        Self { disk, ..self }
    }

    /// The site that founds the mesh.
    pub(super) fn hub(&self, host: &Host) -> Site {
        self.start("hub", host.space(), (host.own_address(), PORT).into(), None)
    }

    /// A site that the hub invites with these options.
    pub(super) fn shop(&self, hub: &Site, name: &str, host: &Host, options: &[&str]) -> Site {
        self.start(name, host.space(), (host.own_address(), PORT).into(), Some(hub.invite(name, options)))
    }

    /// Starts one shop on each host, named `shop-1` and so on. Returns when each sees all others.
    pub(super) fn shops(&self, hub: &Site, hosts: &[Host], options: &[&str]) -> Vec<Site> {
        let start = |(host, number): (&Host, usize)| self.shop(hub, &format!("shop-{number}"), host, options);
        let shops: Vec<Site> = hosts.iter().zip(1..).map(start).collect();
        shops.iter().chain([hub]).for_each(|site| site.await_sites(shops.len() + 1));
        shops
    }

    /// Starts sites without any mesh setting, several at a time. Each has a name, a host and options of its invitation.
    pub(super) fn unconfigured(&self, hub: &Site, sites: &[(String, &Host, &[&str])]) -> Vec<Site> {
        let wave = |wave: &[(String, &Host, &[&str])]| {
            let (setups, folders): (Vec<_>, Vec<_>) = std::thread::scope(|scope| {
                let invited = wave.iter().map(|(name, host, options)| {
                    scope.spawn(|| self.setup(host.space(), Some(hub.invite(name, options))))
                });
                invited.collect::<Vec<_>>().into_iter().map(|thread| thread.join().expect("an invitation")).unzip()
            });
            let started = TestNode::together(setups).into_iter().zip(folders).zip(wave);
            started.map(|((node, data), (name, host, _))| self.site(name, host.space(), node, data)).collect::<Vec<_>>()
        };
        sites.chunks(CONCURRENT_STARTS).flat_map(wave).collect()
    }

    /// A site at any address, which founds a mesh unless it has an invitation.
    pub(super) fn start(&self, name: &str, space: &Space, listen: SocketAddr, invitation: Option<String>) -> Site {
        let (setup, data) = self.setup(space, invitation);
        let config = format!("[mesh]\nlisten = \"{listen}\"\ndiscover = \"off\"\n");
        self.site(name, space, TestNode::with(Setup { config, ..setup }), data)
    }

    /// The setup of a node without any mesh setting, and its data directory.
    pub(super) fn setup(&self, space: &Space, invitation: Option<String>) -> (Setup, TempDir) {
        let data = tempfile::tempdir_in(self.disk).expect("the site's directory");
        let settings = [("PORTOLAN__SCAN__TRIVY", "off"), ("PORTOLAN__STORAGE__BALLAST", "1MiB")];
        let settings = settings.into_iter().chain(invitation.as_deref().map(|token| ("PORTOLAN__MESH__JOIN", token)));
        let setup = Setup {
            environment: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            program: Some(self.program.to_owned()),
            data: Some(data.path().to_owned()),
            space: Some(space.clone()),
            ..Setup::default()
        };
        (setup, data)
    }

    fn site(&self, name: &str, space: &Space, node: TestNode, data: TempDir) -> Site {
        let log = self.rig.plan.links.logs.as_ref().map(|logs| logs.join(format!("{}.{name}.log", self.mesh)));
        Site { node, space: space.clone(), log, _data: data }
    }
}

/// A node with its data directory.
pub(super) struct Site {
    pub(super) node: TestNode,
    pub(super) space: Space,
    /// The file that keeps the node's log.
    log: Option<PathBuf>,
    _data: TempDir,
}

impl Site {
    /// The address of its registry, within its own network.
    pub(super) fn addr(&self) -> SocketAddr {
        self.node.registry().host.parse().expect("an address")
    }

    /// Runs a command that has to succeed, and returns its JSON.
    pub(super) fn command(&self, words: &[&str]) -> Value {
        let output = self.node.cli(&[words, &["--output", "json"]].concat()).expect_success();
        serde_json::from_str(&output.stdout()).unwrap_or_default()
    }

    /// An invitation for another site.
    pub(super) fn invite(&self, name: &str, options: &[&str]) -> String {
        let answer = self.command(&[&["mesh", "invite", name], options].concat());
        answer["token"].as_str().expect("an invitation has a token").to_owned()
    }

    /// Waits until it sees `count` sites as fresh, including itself.
    pub(super) fn await_sites(&self, count: usize) {
        wait::until("a site to see the others", SET_UP, || crate::mesh::sees(&self.node, count).then_some(()));
    }

    /// Pushes an image, and waits until these sites know its tag. That fetches no layer.
    pub(super) fn publish<'a>(&self, tagged: &Tagged, others: impl IntoIterator<Item = &'a Self>) {
        let Tagged { repository, tag, image } = tagged;
        let login = format!("Basic {}", STANDARD.encode(format!("{ADMIN}:{PASSWORD}")));
        let push = || push_image(self.addr(), &[("Authorization", &login)], repository, tag, image);
        self.space.inside(push).expect("the site takes the image");
        others.into_iter().for_each(|site| site.await_tag(tagged));
    }

    /// Waits until it knows an image's tag.
    pub(super) fn await_tag(&self, tagged: &Tagged) {
        wait::until("a tag to reach a site", SET_UP, || self.has_tag(tagged).then_some(()));
    }

    pub(super) fn has_tag(&self, Tagged { repository, tag, .. }: &Tagged) -> bool {
        self.node.web().get(&format!("/v2/{repository}/tags/list")).text().contains(&format!("\"{tag}\""))
    }

    /// Creates an eager policy that replicates the matching repositories of `library` to all shops.
    pub(super) fn replicate(&self, repositories: &str) {
        self.command(&[
            "replication",
            "policy",
            "create",
            "all",
            "--project",
            "library",
            "--to",
            "shop*",
            "--repository",
            repositories,
        ]);
    }

    /// The number of images that it holds for policies.
    pub(super) fn replicated(&self) -> usize {
        let metrics = self.node.web().get("/metrics").text();
        let value = metrics.split_once("\nportolan_replication_held_images ").and_then(|(_, rest)| rest.lines().next());
        value.and_then(|value| value.parse().ok()).unwrap_or_default()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.log.as_ref().map(|file| fs::write(file, self.node.log())) {
            eprintln!("  a log could not be kept: {error}");
        }
    }
}

/// The transport that a firewall leaves to the nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Quic,
    Tcp,
}

impl Transport {
    pub(super) const BOTH: [Self; 2] = [Self::Quic, Self::Tcp];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Quic => "QUIC",
            Self::Tcp => "TCP",
        }
    }

    /// Drops the other transport from and to a host.
    pub(super) fn enforce(self, network: &Network, host: &Host) {
        match self {
            Self::Quic => network.drop_tcp(host),
            Self::Tcp => network.drop_udp(host),
        }
    }
}

/// The hosts of a [`Pair`], before any node runs.
pub(super) struct Topology {
    pub(super) network: Network,
    pub(super) lan: Lan,
    /// The hub's host, on the backbone.
    pub(super) far: Host,
    /// The shop's host, on the LAN.
    pub(super) near: Host,
}

impl Topology {
    /// A LAN behind a line. Without a transport, the nodes choose.
    pub(super) fn new(shape: Shape, transport: Option<Transport>) -> Self {
        let network = Network::new(1);
        let (far, lan) = (network.backbone_host(), network.lan(shape));
        if let Some(transport) = transport {
            transport.enforce(&network, &far);
        }
        Self { near: lan.host(), network, lan, far }
    }
}

/// A hub, and a shop that has joined it.
pub(super) struct Pair {
    pub(super) hub: Site,
    pub(super) shop: Site,
}

impl Pair {
    pub(super) fn start(rig: &Rig<'_>, case: &Case<'_>, topology: &Topology) -> Self {
        let sites = Sites::new(rig, case.name());
        let hub = sites.hub(&topology.far);
        Self { shop: sites.shop(&hub, "shop", &topology.near, &[]), hub }
    }
}
