//! Replication of many images of three small layers to one site. Round trips should not leave the link idle.

use std::thread::sleep;
use std::time::Duration;

use tests::net::Shape;

use super::Rig;
use super::meter::{Meter, capacity};
use super::site::{Pair, Tagged, Topology};
use crate::report::Bar;

const LAYERS: [usize; 3] = [80 * 1024; 3];

/// The polling interval for the shop's metrics.
const LOOK: Duration = Duration::from_millis(100);

pub(super) fn run(rig: &Rig<'_>) {
    let (count, limit) = rig.scaled((200, 40.0), (40, 20.0));
    let cases = [(50, 0.8), (300, 0.6)].map(|(round_trip, bar)| {
        (format!("{count} images of 3 × 80 KiB, 50 Mbit/s, {round_trip} ms"), (Shape::line(50, round_trip), bar))
    });
    // One at a time: they would wait for each other's syncs.
    rig.side_by_side(1, &cases, |case, &(shape, bar), _| {
        let topology = Topology::new(shape, None);
        let Pair { hub, shop } = Pair::start(rig, case, &topology);
        for number in 1..=count {
            let tagged = Tagged { tag: format!("v{number}"), ..Tagged::new(&format!("app-{}", number % 20), &LAYERS) };
            hub.publish(&tagged, (number == count).then_some(&shop));
        }
        let meter = Meter::start([topology.lan.link()]);
        hub.replicate("app-*");
        let mut held = 0;
        while held < count && meter.seconds() < limit {
            sleep(LOOK);
            held = shop.replicated();
        }
        let share = (held * LAYERS.iter().sum::<usize>()) as f64 / meter.seconds() / capacity(shape);
        let failure = (held < count).then(|| format!("{held} images after {limit} s"));
        case.bar_unless(failure.as_deref(), "share of the link", Bar::AtLeast(bar), share);
        meter.vouch(case);
    });
}
