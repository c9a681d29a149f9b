//! Real sites on real networks: bad lines, NAT, no UDP, partitions, kills; each site in a network of its own.

mod company_proxy;
mod leaves;
mod nat;
mod regions;
mod residency;
mod schedules;
mod sites;
mod squid;
mod swarm;
mod uplink_usage;
mod versions;

use std::path::PathBuf;

use serde_json::Value;
use tests::image::digest_of;
use tests::mesh::{SOON, invite, said, tags};
use tests::net::{Host, Network, Shape};
use tests::node::{Setup, TestNode};
use tests::web::Web;
use tests::{push, wait};

/// The port of every site.
const PORT: u16 = 7420;

/// A site on a host of its own. The node leaves before its network does.
struct Site {
    name: String,
    node: TestNode,
    host: Host,
}

impl Site {
    /// The first site of a mesh.
    fn first(host: Host) -> Self {
        Self::start(host, None, None)
    }

    /// A site that `by` invites; `more` are options of the invitation.
    fn joined(by: &Self, name: &str, host: Host, more: &[&str]) -> Self {
        Self::start(host, Some(invite(&by.node, name, more)), None)
    }

    /// Starts a site with an invitation, and with another program than this build's if one is given.
    fn start(host: Host, token: Option<String>, program: Option<PathBuf>) -> Self {
        Self::configured(host, token, program, "")
    }

    /// The same, with more keys of `[mesh]`.
    fn configured(host: Host, token: Option<String>, program: Option<PathBuf>, keys: &str) -> Self {
        let node = TestNode::with(Setup {
            config: format!("[mesh]\nlisten = \"{}:{PORT}\"\n{keys}", host.own_address()),
            environment: token.map(|token| ("PORTOLAN__MESH__JOIN".to_owned(), token)).into_iter().collect(),
            space: Some(host.space().clone()),
            program,
            ..Setup::default()
        });
        // The first site of a mesh names itself.
        let name = said(&node, &["mesh", "status"])["site"].as_str().unwrap().to_owned();
        Self { name, node, host }
    }

    /// Creates an administrator at this site, since users log in where their account was created.
    fn captain(&self) -> Web {
        let name = format!("captain-{}", self.name);
        let made = said(&self.node, &["user", "create", &name, "--generate", "--admin"]);
        self.node.web().signed_in(&name, made["password"].as_str().unwrap())
    }

    /// Waits until it sees `count` sites, including itself, and is connected to at least one.
    fn sees(&self, count: usize) {
        wait::until(&format!("{} to see {count} sites", self.name), SOON, || {
            let sites = said(&self.node, &["mesh", "sites"]);
            let sites = sites.as_array()?;
            let seen = sites.iter().filter(|site| site["standing"] == "in" && site["fresh"] == true).count();
            (seen == count && sites.iter().any(|site| site["path"].is_string())).then_some(())
        });
    }

    /// Waits until it is connected with nobody.
    fn is_alone(&self) {
        wait::until(&format!("{} to be alone", self.name), SOON, || {
            let sites = said(&self.node, &["mesh", "sites"]);
            sites.as_array()?.iter().all(|site| site["path"].is_null()).then_some(())
        });
    }

    /// Returns this site's transport to another: `quic`, `tcp`, or null.
    fn path_to(&self, other: &Self) -> Value {
        tests::mesh::site(&self.node, &other.name).map(|site| site["path"].clone()).unwrap_or_default()
    }

    /// Waits until a repository has these tags here.
    fn has_tags(&self, repository: &str, wanted: &[&str]) {
        wait::until(&format!("{} to have {wanted:?}", self.name), SOON, || {
            (tags(&self.node, repository) == wanted).then_some(())
        });
    }

    /// Waits until a manifest is served here, and pulls its layers: from here, or through here from another site.
    fn serves(&self, repository: &str, reference: &str) {
        let web = self.node.web();
        let get = |path: String, wanted: fn(u16) -> bool| {
            wait::until(&format!("{} to serve {path}", self.name), SOON, || {
                Some(web.get(&path)).filter(|answer| wanted(answer.status))
            })
        };
        let manifest = get(format!("/v2/{repository}/manifests/{reference}"), |status| status == 200);
        for layer in manifest.json()["layers"].as_array().unwrap() {
            let blob = layer["digest"].as_str().unwrap();
            // A site that has just started may ask for a retry.
            let whole = get(format!("/v2/{repository}/blobs/{blob}"), |status| status != 503);
            assert_eq!(digest_of(&whole.expect(200).body), blob);
        }
    }

    /// Returns the number and the fingerprint of its records.
    fn records(&self) -> (u64, String) {
        let mesh = said(&self.node, &["mesh", "status"]);
        (mesh["records"].as_u64().unwrap(), mesh["fingerprint"].as_str().unwrap().to_owned())
    }
}

/// Waits until all these sites hold the same records.
fn agree(sites: &[&Site]) {
    let mut last = Vec::new();
    let outcome = wait::within(SOON * 2, || {
        last = sites.iter().map(|site| site.records()).collect();
        last.iter().all(|records| *records == last[0]).then_some(())
    });
    assert!(outcome.is_some(), "the sites do not come to hold the same: {last:?}");
}

/// Two nodes, a line between them that delays, loses and reorders.
#[test]
fn two_sites_are_one_mesh_over_a_bad_line() {
    let network = Network::new(11);
    let bad = Shape { rate: 2_000_000, delay: std::time::Duration::from_millis(40), queue: 50, loss: 20, reorder: 20 };
    let first = Site::first(network.host(Shape::default()));
    let second = Site::joined(&first, "ship", network.host(bad), &[]);
    first.sees(2);
    second.sees(2);
    // A handshake that lost its packets may have been overtaken by TCP, which is given up again.
    wait::until("a way by QUIC", SOON * 2, || (second.path_to(&first) == "quic").then_some(()));
    push::image(&first.node.admin(), "library/app", "1", "app");
    second.has_tags("library/app", &["1"]);
    agree(&[&first, &second]);
    wait::until("what the ship says of itself", SOON, || {
        let status = tests::mesh::site(&first.node, "ship")?["status"].clone();
        let has_room = status["disk_total"].as_u64()? > status["disk_used"].as_u64()?;
        (status["tags"] == 1 && status["version"] == env!("CARGO_PKG_VERSION") && has_room).then_some(())
    });
}

/// Neither can be dialled, so a third site that both know has them dial each other at the same moment.
#[test]
fn two_sites_behind_nats_speak_with_each_other() {
    let network = Network::new(12);
    let harbour = Site::first(network.host(Shape::delayed(5)));
    let shop = Site::joined(&harbour, "shop", network.host_behind_nat(Shape::delayed(5)), &[]);
    let till = Site::joined(&harbour, "till", network.host_behind_nat(Shape::delayed(5)), &[]);
    wait::until("a way from NAT to NAT", SOON, || (shop.path_to(&till) == "quic").then_some(()));
    wait::until("the same from the other side", SOON, || (till.path_to(&shop) == "quic").then_some(()));
}

/// A TCP link is only a fallback.
#[test]
fn a_site_goes_back_to_quic_when_udp_is_let_through() {
    let network = Network::new(13);
    let harbour = Site::first(network.host(Shape::delayed(5)));
    let host = network.host(Shape::delayed(5));
    network.drop_udp(&host);
    let shop = Site::joined(&harbour, "shop", host, &[]);
    wait::until("a way by TCP", SOON, || (shop.path_to(&harbour) == "tcp").then_some(()));
    network.pass_udp(&shop.host);
    wait::until("a way by QUIC", SOON * 2, || (shop.path_to(&harbour) == "quic").then_some(()));
    push::image(&harbour.node.admin(), "library/app", "1", "app");
    shop.has_tags("library/app", &["1"]);
}
