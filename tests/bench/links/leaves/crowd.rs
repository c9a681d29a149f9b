//! Many leaves behind one carrier's address, every second one metered. All cases share them.

use std::thread::sleep;
use std::time::Duration;

use tests::net::{Host, Network};
use tests::wait;

use super::{METERED, mobile, time_until};
use crate::links::meter::Meter;
use crate::links::site::{Site, Sites, Tagged};
use crate::links::{MIB, Rig, SET_UP};
use crate::load::now;
use crate::process::anonymous;
use crate::report::Bar;

const BACK: &str = "s until all have a new tag";

/// The time that leaves get to learn of a new hub.
const NEWS: Duration = Duration::from_secs(30);

pub(super) fn run(rig: &Rig<'_>) {
    let count = rig.scaled(100, 14);
    let cases = ["memory", "a block", "the hub restarts", "one of two hubs dies"];
    let cases = cases.map(|name| rig.case(&format!("crowd: {count} leaves, {name}")));
    if cases.iter().all(Option::is_none) {
        return;
    }
    let [memory, block, restart, failover] = cases;
    let (network, sites, begin) = (Network::new(1), Sites::new(rig, "crowd"), now());
    let (centres, carrier) = ([(); 2].map(|()| network.backbone_host()), network.carrier(mobile()));
    let mut hub = sites.hub(&centres[0]);
    let image = Tagged::new("app", &[1000]);
    hub.publish(&image, []);
    let alone = anonymous(&[hub.node.id()]);
    let hosts: Vec<Host> = (0..count).map(|_| carrier.host()).collect();
    let leaves = hosts.iter().enumerate().map(|(at, host)| (format!("leaf-{at}"), host, [METERED, &[]][at % 2]));
    let leaves = sites.unconfigured(&hub, &leaves.collect::<Vec<_>>());
    hub.publish(&Tagged::new("joined", &[1000]), &leaves);
    hub.await_sites(count + 1);
    let status = |site: &Site| site.node.web().get("/v2/library/app/manifests/1").status;
    for leaf in &leaves {
        wait::until("a leaf to serve the manifest", SET_UP, || (status(leaf) == 200).then_some(()));
    }
    eprintln!("  crowd: set up in {} s", begin.elapsed().as_secs());

    if let Some(case) = memory {
        let growth = anonymous(&[hub.node.id()]) as f64 - alone as f64;
        case.bar("MiB at the hub for each", Bar::AtMost(1.0), growth / (count * MIB) as f64);
    }
    if let Some(case) = block {
        let (meter, begin) = (Meter::start([carrier.link()]), now());
        hub.command(&["artifact", "block", "library/app:1", "--reason", "a measurement"]);
        time_until(&case, "s until all refuse the image", 5, begin, &leaves, |leaf| status(leaf) == 403);
        meter.vouch(&case);
    }
    if let Some(case) = restart {
        let (meter, begin, news) = (Meter::start([carrier.link()]), now(), Tagged::new("restart", &[1000]));
        hub.node.kill9();
        hub.node.restart();
        hub.publish(&news, []);
        time_until(&case, BACK, 90, begin, &leaves, |leaf| leaf.has_tag(&news));
        meter.vouch(&case);
    }
    if let Some(case) = failover {
        let second = sites.shop(&hub, "second", &centres[1], &["--authority"]);
        wait::until("the administrator", SET_UP, || (second.node.admin().get("/v2/").status == 200).then_some(()));
        sleep(NEWS);
        let (meter, begin, news) = (Meter::start([carrier.link()]), now(), Tagged::new("failover", &[1000]));
        // A dead machine sends no resets either.
        network.keep_apart(&centres[0], &hosts[0]);
        hub.node.kill9();
        second.publish(&news, []);
        time_until(&case, BACK, 90, begin, &leaves, |leaf| leaf.has_tag(&news));
        meter.vouch(&case);
    }
}
