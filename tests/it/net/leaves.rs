//! Leaves: sites on a mobile network, which dial out and can't be dialled. They have no mesh settings.

use serde_json::Value;
use tests::mesh::prune::{pull, push_layers, run};
use tests::mesh::sync::metric;
use tests::mesh::{SOON, invite, said, site, tags, until_administered};
use tests::net::{Host, Lan, Network, Shape};
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};
use tests::{push, wait};

use super::{PORT, Site};

/// More leaves than the overlay has slots.
const CROWD: usize = 14;

const METERED: &[&str] = &["--label", "metered=true"];

/// The traffic that the hubs' firewalls let through.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Quic,
    Tcp,
    Https,
}

/// A network with one carrier.
struct World {
    network: Network,
    carrier: Lan,
    transport: Transport,
}

impl World {
    fn new(transport: Transport) -> Self {
        let network = Network::new(71);
        Self { carrier: network.carrier(Shape::delayed(5)), network, transport }
    }

    /// An authority that can be dialled. Without an invitation it founds the mesh.
    fn hub(&self, token: Option<String>) -> Site {
        let host = self.network.host(Shape::default());
        let mut setup = setup(&host, token);
        setup.config = format!("[mesh]\nlisten = \"{}:{PORT}\"\n", host.address());
        match self.transport {
            Transport::Quic => self.network.drop_tcp(&host),
            Transport::Tcp => self.network.drop_udp(&host),
            Transport::Https => {
                self.network.pass_only_https(&host);
                setup.config += &format!("https = \"{}:443\"\n", host.address());
                (setup.tls, setup.public_port) = (true, Some(443));
            }
        }
        let node = TestNode::with(setup);
        until_administered(&node);
        Site { name: run(&node, "mesh status")["site"].as_str().unwrap().to_owned(), node, host }
    }

    /// Starts a leaf for each list of invitation options, and waits until they get records.
    fn leaves(&self, hub: &Site, options: &[&[&str]]) -> Vec<Site> {
        let places: Vec<_> = (0..options.len()).map(|at| (format!("leaf-{at}"), self.carrier.host())).collect();
        let invited =
            places.iter().zip(options).map(|((name, host), it)| setup(host, Some(invite(&hub.node, name, it))));
        // A site takes eight handshakes at once from a new address, and a newcomer may begin two.
        let setups: Vec<Setup> = invited.collect();
        let nodes: Vec<_> = setups.chunks(4).flat_map(|wave| TestNode::together(wave.to_vec())).collect();
        let leaves: Vec<_> =
            places.into_iter().zip(nodes).map(|((name, host), node)| Site { name, node, host }).collect();
        tag_reaches(hub, "library/joined", &leaves);
        leaves
    }
}

fn setup(host: &Host, token: Option<String>) -> Setup {
    let environment = token.map(|token| ("PORTOLAN__MESH__JOIN".to_owned(), token)).into_iter().collect();
    Setup { environment, space: Some(host.space().clone()), ..Setup::default() }
}

fn tag_reaches<'a>(from: &Site, repository: &str, sites: impl IntoIterator<Item = &'a Site>) {
    push::image(&from.node.admin(), repository, "1", repository);
    sites.into_iter().for_each(|site| site.has_tags(repository, &["1"]));
}

/// Waits until the entry of `other` in a site's list meets a condition.
#[track_caller]
fn lists(at: &Site, other: &Site, condition: impl Fn(&Value) -> bool) {
    let entry = || site(&at.node, &other.name);
    assert!(wait::within(SOON, || entry().filter(&condition)).is_some(), "at {}: {:?}", at.name, entry());
}

/// Waits until a site lists so many sites in a state.
#[track_caller]
fn counts(at: &Site, state: &str, count: usize) {
    let listed = || said(&at.node, &["mesh", "sites", "--state", state]).as_array().unwrap().len();
    let outcome = wait::within(SOON, || (listed() == count).then_some(()));
    assert!(outcome.is_some(), "not {count} {state}:\n{}", at.node.cli(&["mesh", "sites"]).stdout());
}

/// Starts a hub and its leaves. The first two are authorities, and every second one is metered.
fn crowd(world: &World) -> (Site, Vec<Site>) {
    let hub = world.hub(None);
    let mut options: Vec<&[&str]> = vec![&["--authority", "--label", "metered=true"], &["--authority"]];
    options.extend([METERED, &[]].into_iter().cycle().take(CROWD - 2));
    let leaves = world.leaves(&hub, &options);
    counts(&hub, "online", CROWD + 1);
    leaves[..2].iter().for_each(|leaf| until_administered(&leaf.node));
    (hub, leaves)
}

#[test]
fn a_hub_serves_more_leaves_than_it_has_slots() {
    let (hub, leaves) = crowd(&World::new(Transport::Quic));
    tag_reaches(&leaves[0], "library/up", leaves.iter().chain([&hub]));
    hub.serves("library/up", "1");
}

#[test]
fn leaves_of_one_region_see_each_other_through_a_hub_in_another() {
    const NORTH: &[&str] = &["--label", "region=north"];
    let world = World::new(Transport::Quic);
    let hub = world.hub(None);
    let mut leaves = world.leaves(&hub, &[NORTH, NORTH]);
    for (at, other) in [(0, 1), (1, 0)] {
        lists(&leaves[at], &leaves[other], |it| it["state"] == "online" && it["path"].is_null());
    }
    leaves[1].node.stop();
    lists(&leaves[0], &leaves[1], |it| it["state"] == "offline");
}

fn everything_works_in_both_directions(world: &World) {
    let (hub, mut leaves) = crowd(world);
    let path = if world.transport == Transport::Quic { "quic" } else { "tcp" };
    for leaf in &leaves {
        lists(&hub, leaf, |it| it["path"] == path && it["status"]["version"] == env!("CARGO_PKG_VERSION"));
        lists(leaf, &hub, |it| it["path"] == path && it["state"] == "online");
    }
    // A metered site is sent no signed statuses.
    lists(&leaves[1], &hub, |it| it["status"]["version"] == env!("CARGO_PKG_VERSION"));
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(password.path(), PASSWORD).unwrap();
    let login = format!("--user {ADMIN} --password-file {}", password.path().display());
    let mut others = leaves.split_off(2);
    let (metered, ordinary) = (&leaves[0], &leaves[1]);
    let directions = [(&hub, metered), (metered, &hub), (ordinary, metered), (metered, ordinary)];
    for (number, (from, to)) in directions.into_iter().enumerate() {
        println!("from {} to {}", from.name, to.name);
        let (repository, revoked) = (format!("library/app-{number}"), others.pop().unwrap());
        let all = || others.iter().chain([&hub, metered, ordinary]);
        let image = push_layers(&from.node, &format!("{repository}:1"), &[&repository], 300_000);
        all().for_each(|site| site.has_tags(&repository, &["1"]));
        pull(&to.node, &repository, &image);

        assert_eq!(run(&from.node, &format!("{login} --site {} mesh status", to.name))["site"], to.name);

        run(&from.node, &format!("artifact block {repository}:1 --reason miner"));
        for site in all() {
            let status = || site.node.web().get(&format!("/v2/{repository}/manifests/1")).status;
            wait::until(&format!("the block at {}", site.name), SOON, || (status() == 403).then_some(()));
        }

        // A revocation goes down from the hub, or up from a site that leaves.
        if number < 2 {
            run(&hub.node, &format!("mesh revoke {}", revoked.name));
        } else {
            run(&revoked.node, "mesh leave");
        }
        all().for_each(|site| lists(site, &revoked, |it| it["standing"] == "ended" && it["path"].is_null()));
        let later = format!("library/later-{number}");
        tag_reaches(from, &later, all());
        assert!(tags(&revoked.node, &later).is_empty());
    }
}

fn leaves_change_hub_when_theirs_dies(world: &World) {
    let first = world.hub(None);
    let second = world.hub(Some(invite(&first.node, "second", &["--authority"])));
    lists(&first, &second, |it| it["status"].is_object());
    let leaves = world.leaves(&first, &[METERED, &[]]);
    let (dead, other) = wait::until("the one hub of the metered leaf", SOON, || {
        let [at_first, at_second] = [&first, &second].map(|hub| leaves[0].path_to(hub).is_string());
        (at_first != at_second).then_some(if at_first { (&first, &second) } else { (&second, &first) })
    });
    leaves.iter().for_each(|leaf| lists(leaf, other, |it| it["state"] == "online"));
    dead.host.link().cut();
    tag_reaches(other, "library/after", &leaves);
    leaves.iter().for_each(|leaf| leaf.serves("library/after", "1"));
}

#[test]
fn a_hub_that_only_tcp_reaches_does_not_stay_a_leaf() {
    let world = World::new(Transport::Tcp);
    let first = world.hub(None);
    let second = world.hub(Some(invite(&first.node, "second", &["--authority"])));
    lists(&first, &second, |it| it["status"].is_object());
    // A leaf proves that the first dial-backs are over.
    let _leaves = world.leaves(&first, &[METERED]);
    let leaves = || metric(&first.node, "mesh_leaves") + metric(&second.node, "mesh_leaves");
    wait::until("only the metered site as a leaf", SOON, || (leaves() == 1).then_some(()));
}

fn cut_off_leaves_are_not_online_until_they_return(world: &World) {
    let first = world.hub(None);
    let second = world.hub(Some(invite(&first.node, "second", &["--authority"])));
    let (hubs, leaves) = ([&first, &second], world.leaves(&first, &[METERED, &[]]));
    hubs.iter().for_each(|hub| counts(hub, "online", 4));
    world.carrier.link().cut();
    hubs.iter().for_each(|hub| counts(hub, "offline", 2));
    leaves.iter().for_each(|leaf| counts(leaf, "online", 1));
    tag_reaches(&first, "library/meanwhile", hubs);
    world.network.renumber(&world.carrier);
    world.carrier.link().heal();
    leaves.iter().for_each(|leaf| leaf.has_tags("library/meanwhile", &["1"]));
    hubs.iter().for_each(|hub| counts(hub, "online", 4));
}

fn the_label_metered_applies_without_a_restart(world: &World) {
    let first = world.hub(None);
    let second = world.hub(Some(invite(&first.node, "second", &["--authority"])));
    let leaves = world.leaves(&first, &[&[]]);
    for (step, (label, links)) in [("false", 2), ("true", 1), ("false", 2)].into_iter().enumerate() {
        run(&first.node, &format!("mesh label leaf-0 metered={label}"));
        wait::until(&format!("{links} links at step {step}"), SOON, || {
            ([&first, &second].iter().filter(|hub| leaves[0].path_to(hub).is_string()).count() == links).then_some(())
        });
        tag_reaches(&second, &format!("library/step-{step}"), &leaves);
    }
}

mod slow {
    macro_rules! on_each_transport {
        ($($test:ident),*) => {$(
            mod $test {
                on_each_transport!($test: quic Quic, tcp Tcp, port_443 Https);
            }
        )*};
        ($test:ident: $($name:ident $transport:ident),*) => {$(
            #[test]
            fn $name() {
                use crate::net::leaves::{Transport, World, $test};
                                    $test(&World::new(Transport::$transport));
            }
        )*};
    }

    on_each_transport!(
        everything_works_in_both_directions,
        leaves_change_hub_when_theirs_dies,
        cut_off_leaves_are_not_online_until_they_return,
        the_label_metered_applies_without_a_restart
    );
}
