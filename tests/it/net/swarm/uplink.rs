//! Sites behind one uplink take one copy, and the site that fetches it keeps to its own rights and limits.

use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, thread};

use tempfile::TempDir;
use tests::dockerd::{Dockerd, PROGRAMS};
use tests::mesh::invite;
use tests::net::{Host, Lan, Network, Way};
use tests::process::{Daemon, Signal};
use tests::web::Web;
use tests::{push, tools, traces, wait};

use super::kit::*;
use crate::net::{Site, agree};

pub(super) const UPSTREAM: &str = "docker-registry";

/// A hub, and three shops behind one uplink.
struct Pier {
    hub: Site,
    shops: [Site; 3],
    lan: Lan,
    network: Network,
}

impl Pier {
    fn new(seed: u64) -> Self {
        let network = Network::new(seed);
        let (hub, lan) = (Site::first(network.backbone_host()), network.lan(line()));
        let shops =
            ["one", "two", "three"].map(|name| Site::joined(&hub, name, lan.host(), &["--label", "uplink=pier"]));
        connect(&[&hub, &shops[0], &shops[1], &shops[2]]);
        Self { hub, shops, lan, network }
    }

    /// Runs a command at the hub, and waits until the shops have its records.
    fn command(&self, line: &str) {
        run(&self.hub.node, line);
        agree(&[&self.hub, &self.shops[0], &self.shops[1], &self.shops[2]]);
    }

    #[track_caller]
    fn takes_one_copy(&self, layer: &Layer, act: impl FnOnce()) {
        let moved = carried(self.lan.link(), Way::Down, act);
        let transfers = || self.shops.each_ref().map(|shop| layer.transfers(&self.hub, shop).to_string()).join("\n");
        assert!((SIZE..SIZE * 3 / 2).contains(&moved), "{}: {moved} bytes\n{}", layer.repository, transfers());
    }

    fn pulls_at_once(&self) {
        let (layer, shops) = (Layer::new("library/at-once"), self.shops.each_ref());
        layer.publish(&self.hub, &shops);
        self.takes_one_copy(&layer, || layer.pull_at_once(&shops));
    }

    fn pulls_through_a_cache(&self) {
        let (upstream, shops) = (Upstream::start(self.network.private_host()), self.shops.each_ref());
        self.command(&format!("upstream create outside --url {} --public --private-address", upstream.url));
        self.command("project create cache --public --upstream outside");
        let cached = |name: &str, order: &[&Site], pullers: &[&Site]| {
            let layer = Layer::ranked(&format!("cache/outside/{name}"), order);
            layer.push(&upstream.web, &format!("outside/{name}"));
            layer.await_manifest(pullers);
            layer
        };
        let layer = cached("at-once", &[], &shops);
        self.takes_one_copy(&layer, || layer.pull_at_once(&shops));
        // The site that fetches has not seen the image before.
        let layer = cached("in-turn", &shops[..2], &shops[1..]);
        self.takes_one_copy(&layer, || shops[1..].iter().for_each(|shop| layer.pull(shop)));
        cached("lazy", &[], &shops[..1]).read_ahead(shops[0], self.lan.link());
    }

    /// A policy wants an image at the second shop. The first would fetch it, and has a policy with these options. Returns
    /// the bytes that it has taken over the uplink, and whether it has the layer.
    fn replicates_past(&self, name: &str, options: &str) -> (usize, bool) {
        let [first, second, third] = &self.shops;
        let layer = Layer::ranked(&format!("library/{name}"), &[first, second, third]);
        run(&self.hub.node, &format!("replication policy create {name}-own --to one --repository {name} {options}"));
        self.command(&format!("replication policy create {name} --to two --repository {name}"));
        let before = self.lan.downloaded(&first.host);
        layer.publish(&self.hub, &[]);
        layer.await_at(second);
        first.node.await_kept();
        (usize::try_from(self.lan.downloaded(&first.host) - before).unwrap(), layer.is_at(first))
    }

    #[expect(clippy::disallowed_methods, reason = "a real node goes by the real time")]
    fn keeps_windows_and_budgets(&self) {
        let hour = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() / 3600;
        let closed = format!("--window {}:00-{}:00", (hour + 3) % 24, (hour + 4) % 24);
        let (taken, has_it) = self.replicates_past("window", &closed);
        assert!(taken < MIB / 4 && !has_it, "{taken} bytes outside the window");
        let (taken, has_it) = self.replicates_past("budget", "--monthly-bytes 1MiB");
        assert!(taken < MIB + MIB / 2 && !has_it, "{taken} bytes on a budget of 1 MiB");
    }

    /// The same order of ranks, with and without the label.
    fn spares_a_metered_site(&self) {
        let [first, second, _] = &self.shops;
        for is_metered in [false, true] {
            self.command(&format!("mesh label one metered={is_metered}"));
            let layer = Layer::ranked(&format!("library/metered-{is_metered}"), &self.shops.each_ref());
            layer.publish(&self.hub, &[first, second]);
            let before = self.lan.downloaded(&first.host);
            self.takes_one_copy(&layer, || layer.pull(second));
            let taken = usize::try_from(self.lan.downloaded(&first.host) - before).unwrap();
            assert!(if is_metered { taken < MIB / 4 } else { taken > SIZE }, "metered: {is_metered}, {taken} bytes");
        }
    }
}

/// A registry outside the mesh.
pub(super) struct Upstream {
    pub(super) url: String,
    pub(super) web: Web,
    _running: (Daemon, TempDir, Host),
}

impl Upstream {
    pub(super) fn start(host: Host) -> Self {
        let (folder, address) = (tempfile::tempdir().unwrap(), format!("{}:5000", host.address()));
        let [config, data, log] = ["config.yml", "data", "log"].map(|name| folder.path().join(name));
        let storage = format!("storage:\n  filesystem:\n    rootdirectory: {}", data.display());
        fs::write(&config, format!("version: 0.1\n{storage}\nhttp:\n  addr: {address}\n")).unwrap();
        let (program, arguments) = (tools::require(UPSTREAM), ["serve".to_owned(), config.display().to_string()]);
        let mut daemon = host.space().inside(|| Daemon::start(UPSTREAM, &program, &arguments, &[], &log, Signal::Kill));
        let url = format!("http://{address}");
        let web = Web::new(&url, None).within(Some(host.space()));
        daemon.await_ready(SOON, || web.try_send("GET", "/v2/", &[], &[]));
        Self { url, web, _running: (daemon, folder, host) }
    }
}

#[test]
fn one_copy_crosses_the_uplink_within_the_limits_of_the_site_that_fetches() {
    tools::need(&[UPSTREAM]);
    let pier = Pier::new(58);
    pier.pulls_at_once();
    pier.pulls_through_a_cache();
    pier.keeps_windows_and_budgets();
    pier.spares_a_metered_site();
}

#[test]
fn sites_that_may_not_hold_an_image_get_nothing_of_it_from_their_neighbour() {
    let network = Network::new(59);
    let (hub, lan) = (Site::first(network.backbone_host()), network.lan(line()));
    push::project(&hub.node.admin(), "team", true);
    run(&hub.node, &format!("mesh label {} region=eu", hub.name));
    let [mut shop, mut guest, mut abroad] =
        [("shop", "team", "eu"), ("guest", "library", "eu"), ("abroad", "team", "us")].map(
            |(name, project, region)| {
                let options = ["--project", project, "--label", &format!("region={region}"), "--label", "uplink=pier"];
                let token = invite(&hub.node, name, &options);
                Site::configured(lan.host(), Some(token), None, "[log]\nfilter = \"debug\"\n")
            },
        );
    run(
        &hub.node,
        "replication policy create eu-only --in-project team --to shop --repository replicated --allowed-region eu",
    );
    run(
        &hub.node,
        "replication policy create eu-too --in-project team --to shop --repository pulled --tag none \
         --allowed-region eu",
    );
    shop.sees(4);
    for other in [&guest, &abroad] {
        wait::until("a link", SOON, || shop.node.cli(&["mesh", "ping", &other.name]).succeeded().then_some(()));
    }

    // Both rank above the shop.
    let layers = ["team/pulled", "team/replicated"].map(|name| Layer::ranked(name, &[&guest, &abroad, &shop]));
    layers.iter().for_each(|layer| layer.publish(&hub, &[&shop]));
    layers[0].pull(&shop);
    layers.iter().for_each(|layer| layer.await_at(&shop));
    abroad.has_tags("team/replicated", &["1"]);
    abroad.node.web().get("/v2/team/pulled/manifests/1").expect(403);

    [&mut shop, &mut guest, &mut abroad].into_iter().for_each(|site| site.node.stop());
    for layer in &layers {
        assert!(traces::find(&shop.node, &layer.bytes).is_some(), "the same search finds it where it is");
        assert_eq!(traces::find(&guest.node, &layer.bytes), None, "{}", layer.repository);
        assert_eq!(traces::find(&guest.node, &layer.manifest()), None, "{}", layer.repository);
        // Residency confines bytes. The records, which name digests, go to every site that receives the project.
        assert_eq!(traces::find_content(&abroad.node, &layer.bytes), None, "{}", layer.repository);
        assert!(!abroad.node.log().contains(&layer.digest[7..19]), "{}", abroad.node.log());
    }
}

#[test]
#[ignore = "starts three engines: tests/long swarm"]
fn docker_pulls_at_three_sites_at_once() {
    tools::need(&PROGRAMS);
    let pier = Pier::new(60);
    let layer = Layer::archive("library/app");
    layer.publish(&pier.hub, &[]);
    pier.shops.iter().for_each(|shop| shop.has_tags("library/app", &["1"]));
    let engines = pier.shops.each_ref().map(|shop| Dockerd::start(&shop.node.registry(), None));
    let dockers: Vec<_> = engines.iter().zip(&pier.shops).map(|(it, shop)| it.docker(&shop.node.registry())).collect();
    pier.takes_one_copy(&layer, || {
        thread::scope(|scope| {
            dockers.iter().for_each(|it| drop(scope.spawn(|| it.pull("library/app:1").expect_success())))
        });
    });
    dockers.iter().for_each(|docker| assert!(docker.layers("library/app:1").contains(&layer.digest)));
}
