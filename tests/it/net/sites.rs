//! The main use case: three sites, one behind a NAT and one whose UDP is dropped.

use serde_json::json;
use tests::clients::crane::{self, Crane};
use tests::dockerd::{self, Dockerd};
use tests::image::images;
use tests::mesh::accounts::{PILOT, appoint, enrol, lets_in, made, robot, until_let_in};
use tests::mesh::{SOON, said, site};
use tests::net::{Network, Shape};
use tests::node::{ADMIN, PASSWORD};
use tests::{push, tools, wait};

use super::{Site, agree};

/// A harbour all reach, a shop behind a NAT, and a plant whose firewall drops UDP.
struct Three {
    network: Network,
    harbour: Site,
    shop: Site,
    plant: Site,
}

impl Three {
    fn start(seed: u64) -> Self {
        let network = Network::new(seed);
        let line = Shape::delayed(5);
        let harbour = Site::first(network.host(line));
        let shop = Site::joined(&harbour, "shop", network.host_behind_nat(line), &["--authority"]);
        let host = network.host(line);
        network.drop_udp(&host);
        let plant = Site::joined(&harbour, "plant", host, &["--authority"]);
        let three = Self { network, harbour, shop, plant };
        three.all().iter().for_each(|site| site.sees(3));
        three
    }

    fn all(&self) -> [&Site; 3] {
        [&self.harbour, &self.shop, &self.plant]
    }
}

/// The image is pushed at one site, and pulled by a real engine at another while the first is cut off: the manifest is
/// there already, the layers come from the third.
#[test]
fn an_image_is_pulled_while_the_site_it_came_from_is_cut_off() {
    tools::need(&[&dockerd::PROGRAMS[..], &[crane::PROGRAM]].concat());
    let three = Three::start(23);
    let Three { harbour, shop, plant, .. } = &three;
    let (name, image) = ("library/app:1.0", &images().single);
    let pushing = Crane::at(&harbour.node.registry());
    pushing.login(ADMIN, PASSWORD);
    pushing.push(&image.layout, name);
    let manifest = format!("/v2/library/app/manifests/{}", image.digest);
    for site in [shop, plant] {
        wait::until("the manifest", SOON, || (site.node.web().get(&manifest).status == 200).then_some(()));
    }
    // A pull there stores the whole image there.
    Crane::at(&plant.node.registry()).validate(name);
    plant.node.await_kept();
    let waited = harbour.node.cli(&["artifact", "wait", name, "--sites", "2", "--timeout", "60s"]);
    assert!(waited.succeeded(), "{waited:?}");

    harbour.host.link().cut();
    let registry = shop.node.registry();
    let engine = Dockerd::start(&registry, None);
    let docker = engine.docker(&registry);
    docker.pull(name).expect_success();
    assert_eq!(docker.digests(name), std::slice::from_ref(&image.digest));
    assert!(docker.save(name).exists());
}

/// The writes of both sides of a partition survive, and conflicts are reported.
#[test]
fn sites_that_were_apart_come_to_one_state_and_show_the_conflict() {
    let three = Three::start(21);
    let Three { network, harbour, shop, plant } = &three;
    wait::until("the ways", SOON * 2, || {
        ((shop.path_to(harbour), plant.path_to(harbour)) == ("quic".into(), "tcp".into())).then_some(())
    });
    let (here, there) = (harbour.node.admin(), shop.captain());
    push::image(&here, "library/app", "1", "app");
    three.all().iter().for_each(|site| site.has_tags("library/app", &["1"]));

    network.part(&[&[&harbour.host], &[&shop.host, &plant.host]]);
    let one = push::image(&here, "library/app", "2", "as the harbour has it").digest;
    push::image(&here, "library/app", "harbour", "of the harbour");
    let other = push::image(&there, "library/app", "2", "as the shop has it").digest;
    push::image(&there, "library/app", "shop", "of the shop");
    plant.has_tags("library/app", &["1", "2", "shop"]);
    // Wait until the connections close, so that later records spread by reconciliation.
    harbour.is_alone();

    network.join();
    for site in three.all() {
        site.has_tags("library/app", &["1", "2", "harbour", "shop"]);
    }
    agree(&three.all());
    let shown = three.all().map(|site| said(&site.node, &["conflicts", "list"]));
    assert!(shown.iter().all(|conflicts| *conflicts == shown[0]), "{shown:?}");
    assert_eq!((&shown[0][0]["what"], shown[0].as_array().unwrap().len()), (&"library/app:2".into(), 1), "{shown:?}");
    let sides = shown[0].to_string();
    assert!(sides.contains(&one) && sides.contains(&other), "both are named: {sides}");
}

/// Users and robots log in at each site, also when it is cut off from all others: by HTTP, and with a real engine.
#[test]
fn people_and_robots_log_in_everywhere_and_offline() {
    tools::need(&dockerd::PROGRAMS);
    let three = Three::start(24);
    let admin = three.harbour.node.admin();
    made(&admin, "/projects", &json!({ "project_name": "team" }));
    enrol(&admin, "ann");
    appoint(&admin, "team", "ann", 2);
    let (till, secret) = robot(&admin, "team");
    for site in three.all() {
        until_let_in(&site.node, "ann", PILOT);
        until_let_in(&site.node, &till, &secret);
    }
    three.all().iter().for_each(|site| site.host.link().cut());
    for site in three.all() {
        site.is_alone();
        assert!(lets_in(&site.node, "ann", PILOT) && lets_in(&site.node, &till, &secret), "{}", site.name);
        assert!(!lets_in(&site.node, "ann", &secret), "{}", site.name);
    }
    let registry = three.shop.node.registry();
    let engine = Dockerd::start(&registry, None);
    engine.docker(&registry).login("ann", "wrong").expect_failure();
    engine.docker(&registry).login("ann", PILOT).expect_success();
}

/// A compromised site is rejected by all reachable sites, wherever it is in the network.
#[test]
fn a_revoked_site_is_out() {
    let three = Three::start(22);
    let Three { harbour, shop, plant, .. } = &three;
    let stolen = plant.captain();
    push::image(&stolen, "library/work", "1", "of better days");
    for site in [harbour, shop] {
        site.has_tags("library/work", &["1"]);
        site.serves("library/work", "1");
    }
    // A site that knows of its revocation takes no push.
    plant.host.link().cut();
    assert!(harbour.node.cli(&["mesh", "revoke", "plant", "--yes"]).succeeded());
    push::image(&stolen, "library/app", "evil", "of a stolen box");
    for site_there in [harbour, shop] {
        wait::until("the verdict", SOON, || {
            let shown = site(&site_there.node, "plant")?;
            (shown["standing"] == "ended" && shown["path"].is_null()).then_some(())
        });
    }
    plant.host.link().heal();
    wait::until("word of who is kept out", SOON, || {
        let told = [harbour, shop].iter().any(|site| site.node.log().contains("not a site of this mesh"));
        told.then_some(())
    });
    push::image(&harbour.node.admin(), "library/app", "1", "app");
    shop.has_tags("library/app", &["1"]);
    agree(&[harbour, shop]);
    assert_eq!(tests::mesh::tags(&harbour.node, "library/app"), ["1"]);
    assert_eq!(tests::mesh::tags(&plant.node, "library/app"), ["evil"]);
    // Its earlier pushes stay valid, because the revoking authority endorses them.
    for site in [harbour, shop] {
        assert_eq!(tests::mesh::tags(&site.node, "library/work"), ["1"]);
        site.serves("library/work", "1");
    }
}
