//! Pulls over thin links: a long queue at one site, and one image of uneven layers at five.

use std::thread::sleep;
use std::time::Duration;

use tests::net::{Network, Shape, Way};

use super::OVERTIME;
use crate::links::meter::{Meter, one_copy};
use crate::links::pull::{Pull, slowest};
use crate::links::sheet::Case;
use crate::links::site::{Sites, Tagged};
use crate::links::{Rig, Start};
use crate::report::Bar;

/// The layers that docker and containerd download at once.
const CONNECTIONS: usize = 3;

type Measurement = fn(&Rig<'_>, &Case<'_>, Start);

pub(super) fn run(rig: &Rig<'_>) {
    let cases: [(String, Measurement); 2] =
        [("pulls: 30 at once over 5 Mbit/s".to_owned(), queue), ("pulls: uneven layers to 5 sites".to_owned(), uneven)];
    rig.side_by_side(2, &cases, |case, measure, start| measure(rig, case, start));
}

fn queue(rig: &Rig<'_>, case: &Case<'_>, start: Start) {
    let (shape, layers) = (Shape::line(5, 30), [rig.scaled(500_000, 100_000); 3]);
    let (network, sites) = (Network::new(1), Sites::new(rig, "queue"));
    let (centre, host) = (network.backbone_host(), network.host_behind_symmetric_nat(shape));
    let hub = sites.hub(&centre);
    let shops = sites.unconfigured(&hub, &[("shop".to_owned(), &host, &[])]);
    let images: Vec<Tagged> = (0..30).map(|number| Tagged::new(&format!("app-{number}"), &layers)).collect();
    images.iter().for_each(|image| hub.publish(image, &shops));
    start.together();
    let (meter, bound) = (Meter::start([host.link()]), one_copy(shape, images.len() * layers.iter().sum::<usize>()));
    let pulls: Vec<Pull> = images.iter().map(|image| Pull::concurrent(&shops[0], image, CONNECTIONS)).collect();
    let (_, failure) = slowest(&pulls, bound * 2 + OVERTIME);
    case.bar_unless(failure.as_deref(), "share of the link", Bar::AtLeast(0.85), bound.as_secs_f64() / meter.seconds());
    let failed = pulls.iter().filter(|pull| !matches!(pull.outcome(), Some(Ok(_))));
    case.bar("pulls that fail", Bar::AtMost(0.0), failed.count() as f64);
    meter.vouch(case);
}

fn uneven(rig: &Rig<'_>, case: &Case<'_>, start: Start) {
    let layers = [50, 300, 1000, 2000, 5000, 20_000].map(|kilobytes| kilobytes * rig.scaled(1000, 250));
    let (thin, size) = (Shape::line(5, 30), layers.iter().sum::<usize>());
    let (network, sites) = (Network::new(1), Sites::new(rig, "uneven"));
    let source = network.host(thin);
    let lines = [(20, 30), (100, 10), (8, 80), (50, 20), (10, 50)];
    let hosts = lines.map(|(megabits, round_trip)| network.host(Shape::line(megabits, round_trip)));
    let origin = sites.hub(&source);
    let (shops, image) = (sites.shops(&origin, &hosts, &[]), Tagged::new("app", &layers));
    origin.publish(&image, &shops);
    start.together();
    let (meter, bound) = (Meter::start([source.link()]), one_copy(thin, size));
    let staggered = shops.iter().map(|shop| {
        sleep(Duration::from_millis(750));
        Pull::concurrent(shop, &image, CONNECTIONS)
    });
    let (seconds, failure) = slowest(&staggered.collect::<Vec<_>>(), bound * 3 + OVERTIME);
    let copies = meter.carried(Way::Up) / size as f64;
    case.bar_unless(failure.as_deref(), "copies that the origin sends", Bar::AtMost(1.3), copies);
    case.figure("time / that of one copy", seconds / bound.as_secs_f64());
    meter.vouch(case);
}
