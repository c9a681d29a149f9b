//! One site has an image, and eight pull it at once. All links are equal, so the bound is the time of one copy.

use std::time::Duration;

use tests::net::{Host, Network, Shape, Way};

use super::meter::{Meter, one_copy};
use super::pull::{Pull, slowest};
use super::site::{Sites, Tagged};
use super::{MIB, Rig, bittorrent};
use crate::plan::Plan;
use crate::report::Bar;

pub(super) fn run(rig: &Rig<'_>) {
    let (shape, size) = (Shape::line(20, 10), rig.scaled(128, 8) * MIB);
    let bound = one_copy(shape, size);
    let limit = bound * 5 / 2 + Duration::from_secs(30);
    let network = Network::new(1);
    let hosts: Vec<Host> = (0..9).map(|_| network.host(shape)).collect();
    let (name, tagged) = (format!("{} to 8 sites, 20 Mbit/s", Plan::size(size)), Tagged::new("app", &[size]));
    let (time, copies) = ("time / that of one copy", "copies that the origin sends");

    let ours = rig.case(&format!("{name}, Portolan")).map(|case| {
        let sites = Sites::new(rig, "swarm");
        let origin = sites.hub(&hosts[0]);
        let shops = sites.shops(&origin, &hosts[1..], &[]);
        origin.publish(&tagged, &shops);
        let meter = Meter::start(hosts.iter().map(Host::link));
        let pulls: Vec<Pull> = shops.iter().map(|shop| Pull::start(shop, &tagged)).collect();
        let (seconds, failure) = slowest(&pulls, limit);
        case.bar_unless(failure.as_deref(), time, Bar::AtMost(1.15), seconds / bound.as_secs_f64());
        case.bar_unless(failure.as_deref(), copies, Bar::AtMost(1.2), meter.carried(Way::Up) / size as f64);
        meter.vouch(&case);
        (case, seconds, failure)
    });

    let Some(case) = rig.case(&format!("{name}, aria2c")) else { return };
    let Some(torrent) = bittorrent::Torrent::new(rig.ground, &network, &tagged.image.blobs[0]) else {
        return case.note("not available: no program aria2c");
    };
    let _seed = torrent.seed(&hosts[0]);
    let meter = Meter::start(hosts.iter().map(Host::link));
    if !torrent.download(&hosts[1..], limit) {
        case.note("not finished, so its time is a lower bound");
    }
    let theirs = meter.seconds();
    case.figure(time, theirs / bound.as_secs_f64());
    case.figure(copies, meter.carried(Way::Up) / size as f64);
    meter.vouch(&case);
    if let Some((case, seconds, failure)) = ours {
        case.bar_unless(failure.as_deref(), "time / that of aria2c", Bar::AtMost(1.0), seconds / theirs);
    }
}
