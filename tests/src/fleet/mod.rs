//! The reference fleet: real sites on an emulated network, set up as a user's are. `tests/fleet` starts it by hand.
//!
//! All sites serve HTTPS by the mesh's CA, and let the administrator log in. The project `library` is public, `private`
//! is not, and `cache` is a public cache of [`Fleet::upstream`].

use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::disk::SmallDisk;
use crate::net::{Host, Network, Shape};
use crate::node::{Registry, Setup, TestNode};
use crate::upstream::Upstream;
use crate::wait;

/// The head office, which founds the mesh. This and the following are indexes of [`Fleet::sites`].
pub const HQ: usize = 0;
/// The second authority.
pub const STANDBY: usize = 1;
/// The regional hub, which is no authority.
pub const HUB: usize = 2;
/// An ordinary shop.
pub const SHOP: usize = 3;
/// The shop with a small disk.
pub const SMALL: usize = 4;
/// The metered shop.
pub const METERED: usize = 5;
/// The shop that is labelled with another region than its hub's.
pub const STRAY: usize = 6;
/// All sites.
pub const ALL: Range<usize> = 0..SITES.len();
/// The sites that administer the mesh.
pub const AUTHORITIES: Range<usize> = HQ..HUB;
/// The sites behind a symmetric NAT, which can only dial out.
pub const SHOPS: Range<usize> = SHOP..ALL.end;
/// The shops that have no route to an authority once they have joined.
pub const BEHIND_HUB: Range<usize> = METERED..ALL.end;

/// The name and the labels of each site.
const SITES: [(&str, &str); 7] = [
    ("hq", "region=north tier=office"),
    ("standby", "region=north tier=office"),
    ("hub", "region=south tier=hub"),
    ("shop", "region=north tier=shop"),
    ("shop-small", "region=south tier=shop"),
    ("shop-metered", "region=south tier=shop metered=true"),
    ("shop-stray", "region=north tier=shop"),
];

/// The registry's port at every site.
pub const PORT: u16 = 5000;

const TIMEOUT: Duration = Duration::from_secs(120);

type Machine = (Host, Option<SmallDisk>, Setup);

/// A site on its own machine. The node ends before its disk and its network.
pub struct Site {
    /// Its name in the mesh.
    pub name: String,
    /// Its process.
    pub node: TestNode,
    /// Its own file system, at [`SMALL`].
    pub disk: Option<SmallDisk>,
    /// Its machine, whose link a test can cut or slow down.
    pub host: Host,
}

impl Site {
    /// The registry at its address on the LAN. On the loopback, Docker would not verify the certificate.
    pub fn registry(&self) -> Registry {
        Registry { host: format!("{}:{PORT}", self.host.own_address()), ..self.node.registry() }
    }

    /// Runs a command that is given as one line and has to succeed, and returns its JSON.
    #[track_caller]
    pub fn run(&self, command: &str) -> Value {
        let arguments = Vec::from_iter(command.split(' ').chain(["--yes", "--output", "json"]));
        serde_json::from_str(&self.node.cli(&arguments).expect_success().stdout()).unwrap_or_default()
    }

    /// Kills the node, and starts it again.
    pub fn crash(&mut self) {
        self.node.kill9();
        self.node.restart();
    }
}

/// The running fleet. Its processes end with the thread that started them.
pub struct Fleet {
    /// The sites, from [`HQ`] to [`STRAY`].
    pub sites: Vec<Site>,
    /// The machines of further sites.
    further_hosts: Vec<Host>,
    /// An external registry, which every connected site reaches.
    pub upstream: Upstream,
    /// The network between the sites.
    pub network: Network,
    configure: fn(usize, &mut Setup),
    trust: TempDir,
}

impl Fleet {
    /// Starts it with default settings, and waits until all sites have the same records.
    pub fn start() -> Self {
        Self::with(|_, _| {})
    }

    /// The same, with changes to the setup of each site.
    pub fn with(configure: fn(usize, &mut Setup)) -> Self {
        let network = Network::new(1);
        let upstream = Upstream::on(&network.backbone_host());
        let (sites, further_hosts, trust) = (Vec::new(), Vec::new(), tempfile::tempdir().unwrap());
        let mut fleet = Self { sites, further_hosts, upstream, network, configure, trust };
        fleet.sites.push(fleet.found());
        for at in ALL.skip(1) {
            fleet.sites.push(fleet.join(at, SITES[at].0));
        }
        fleet.sync();
        fleet
    }

    /// The file with the certificate of the mesh's CA.
    pub fn ca(&self) -> PathBuf {
        self.trust.path().join("ca.crt")
    }

    /// Whether all sites have the same records.
    pub fn is_in_sync(&self) -> bool {
        let records = |site: &Site| site.run("mesh status")["fingerprint"].take();
        let first = records(&self.sites[HQ]);
        self.sites[1..].iter().rev().all(|site| records(site) == first)
    }

    /// Waits until all sites have the same records.
    #[track_caller]
    pub fn sync(&self) {
        if wait::within(TIMEOUT, || self.is_in_sync().then_some(())).is_none() {
            let statuses = self.sites.iter().map(|site| site.node.cli(&["mesh", "status"]).everything());
            panic!("the sites have different records:\n{}", String::from_iter(statuses));
        }
    }

    /// Starts a new machine like that of the site `at`, and has it join under `name`.
    pub fn join(&self, at: usize, name: &str) -> Site {
        let (host, disk, mut setup) = self.machine(at);
        let authority = if AUTHORITIES.contains(&at) { " --authority" } else { "" };
        let labels = format!("{} https={}", SITES[at].1, host.own_address()).replace(' ', " --label ");
        let invitation = self.sites[HQ].run(&format!("mesh invite {name}{authority} --label {labels}"));
        let (token, address) = (invitation["token"].as_str().unwrap(), host.address());
        let mut site = if setup.program.is_some() {
            setup.set("PORTOLAN__MESH__JOIN", token);
            let mut site = Site { name: name.to_owned(), node: TestNode::with(setup), disk, host };
            site.node.setup_mut().unset("PORTOLAN__MESH__JOIN");
            site
        } else {
            let address = if SHOPS.contains(&at) { String::new() } else { format!(" --address {address}") };
            self.set_up(name, (host, disk, setup), &format!("join {token}{address}"))
        };
        wait::until("the administrator", TIMEOUT, || (site.node.admin().get("/v2/").status == 200).then_some(()));
        if BEHIND_HUB.contains(&at) {
            self.move_behind_hub(&mut site);
        }
        site
    }

    /// Loses a site's machine with its disk. A new one takes its address, by `mesh replace` at the authority `by`.
    pub fn replace(&mut self, at: usize, by: usize) {
        let mut site = self.sites.remove(at);
        if !site.node.has_ended() {
            site.node.kill9();
        }
        // The settings of `join` stand in for a configuration file.
        let (data, settings) = (site.node.data(), fs::read(site.node.data().join("setup")));
        fs::remove_dir_all(&data).unwrap();
        if let Ok(settings) = settings {
            fs::create_dir(&data).and_then(|()| fs::write(data.join("setup"), settings)).unwrap();
        }
        let invitation = self.sites[by - usize::from(at < by)].run(&format!("mesh replace {}", site.name));
        site.node.setup_mut().set("PORTOLAN__MESH__JOIN", invitation["token"].as_str().unwrap());
        if BEHIND_HUB.contains(&at) {
            self.network.join();
        }
        site.node.restart();
        site.node.setup_mut().unset("PORTOLAN__MESH__JOIN");
        if BEHIND_HUB.contains(&at) {
            self.sites[BEHIND_HUB.start..].iter().for_each(|other| self.block_other_hubs(other));
            self.move_behind_hub(&mut site);
        }
        self.sites.insert(at, site);
    }

    /// Adds a machine for a further site. The shops behind the hub have no route to it, or they might take it for their hub.
    pub fn add_host(&mut self, shape: Shape) -> &Host {
        self.further_hosts.push(self.network.host(shape));
        self.sites[BEHIND_HUB].iter().for_each(|shop| self.block_other_hubs(shop));
        &self.further_hosts[self.further_hosts.len() - 1]
    }

    fn block_other_hubs(&self, shop: &Site) {
        let hosts = self.sites[AUTHORITIES].iter().map(|authority| &authority.host).chain(&self.further_hosts);
        hosts.for_each(|host| self.network.keep_apart(&shop.host, host));
    }

    /// A leaf prefers authorities as its hubs, so only a firewall keeps it at the regional one.
    fn move_behind_hub(&self, shop: &mut Site) {
        let hub = &self.sites[HUB].name;
        wait::until("a shop to know the hub", TIMEOUT, || {
            shop.node.cli(&["mesh", "ping", hub]).succeeded().then_some(())
        });
        shop.node.stop();
        self.block_other_hubs(shop);
        shop.node.restart();
        wait::until("a link to the hub", TIMEOUT, || {
            shop.run("mesh sites")
                .as_array()?
                .iter()
                .any(|it| it["site"] == *hub && it["path"].is_string())
                .then_some(())
        });
    }

    /// Starts a node with plain HTTP, and runs `init` or `join` on its machine.
    fn set_up(&self, name: &str, (host, disk, setup): Machine, command: &str) -> Site {
        let node = TestNode::with(Setup { trust: None, default_listener: true, ..setup });
        let mut site = Site { name: name.to_owned(), node, disk, host };
        site.run(&format!("{command} --port {PORT}"));
        site.node.setup_mut().trust = Some(self.ca());
        site
    }

    fn found(&self) -> Site {
        let ((name, labels), (host, disk, setup)) = (SITES[HQ], self.machine(HQ));
        let mut hq = if setup.program.is_some() {
            // Until it has printed the CA, only a plain listener can show that it is ready.
            let node = TestNode::with(Setup { telemetry: Some(PORT + 1), ..setup });
            let hq = Site { name: name.to_owned(), node, disk, host };
            hq.run(&format!("mesh rename {name}"));
            hq
        } else {
            let init = format!("init {name} --address {}", host.address());
            self.set_up(name, (host, disk, setup), &init)
        };
        fs::write(self.ca(), hq.node.cli(&["mesh", "ca"]).expect_success().stdout()).unwrap();
        if hq.node.setup_mut().telemetry.take().is_some() {
            hq.node.stop();
            hq.node.restart();
        }
        for command in [
            &format!("mesh label {name} {labels}"),
            "user login-at admin tier=hub tier=shop",
            "project create private",
            &format!("upstream create outside --url {} --public --private-address", self.upstream.url()),
            "project create cache --public --upstream outside",
        ] {
            hq.run(command);
        }
        hq
    }

    fn machine(&self, at: usize) -> Machine {
        let (is_shop, line) = (SHOPS.contains(&at), Shape::delayed(2));
        let host = if is_shop { self.network.host_behind_symmetric_nat(line) } else { self.network.host(line) };
        let disk = (at == SMALL).then(|| SmallDisk::mount("256m"));
        let mut setup = Setup {
            data: disk.as_ref().map(|disk| disk.path().join("data")),
            space: Some(host.space().clone()),
            trust: Some(self.ca()),
            public_port: Some(PORT),
            makes_second_copies: true,
            ..Setup::default()
        };
        if disk.is_some() {
            // With this table, `TestNode` leaves the limits of the disk at their defaults.
            setup.config += "[storage]\n";
        }
        // As on a machine without Trivy, whatever this one has.
        setup.set("PORTOLAN__SCAN__TRIVY", "off");
        (self.configure)(at, &mut setup);
        // An earlier version has no `init` and `join`.
        if setup.program.is_some() {
            setup.config += &format!("[http]\nnames = \"{}\"\n", host.own_address());
            if !is_shop {
                setup.config += &format!("[mesh]\nlisten = \"{}:7420\"\n", host.address());
            }
        }
        (host, disk, setup)
    }
}
