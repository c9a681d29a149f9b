//! One pull over a link with delay and random loss in both directions, on each transport.

use std::time::Duration;

use tests::net::{Shape, Way};

use super::meter::{Meter, capacity};
use super::pull::Pull;
use super::sheet::Case;
use super::site::{Pair, Tagged, Topology, Transport};
use super::{Rig, Start};
use crate::report::Bar;

/// The limits of a TCP socket's buffers where they are raised. Linux's default of 4 MiB for sending is about half of
/// what is in flight at 100 Mbit/s and 600 ms.
const BUFFERS: &str = "4096 131072 67108864";

struct Setting {
    shape: Shape,
    transport: Transport,
    has_large_buffers: bool,
    /// The time after slow start for which the layer lasts at the full rate.
    window: Duration,
}

pub(super) fn run(rig: &Rig<'_>) {
    // Megabits, cases at once, and the round trips with their windows in seconds.
    let groups = [(10, 8, vec![(50, 20), (600, 20)]), (100, 2, vec![(50, 6)]), (100, 3, vec![(600, 12)])];
    for (megabits, width, lines) in groups {
        let mut cases = Vec::new();
        for (round_trip, seconds) in lines {
            let mut variants = Transport::BOTH.map(|transport| (transport, false)).to_vec();
            variants.extend(((megabits, round_trip) == (100, 600)).then_some((Transport::Tcp, true)));
            for (transport, has_large_buffers) in variants {
                for percent in [1, 5] {
                    let buffers = if has_large_buffers { ", large buffers" } else { "" };
                    let name =
                        format!("{megabits} Mbit/s, {round_trip} ms, {percent} % loss, {}{buffers}", transport.name());
                    let shape = Shape { loss: percent * 10, ..Shape::line(megabits, round_trip) };
                    let window = Duration::from_secs(rig.scaled(seconds, seconds / 2));
                    cases.push((name, Setting { shape, transport, has_large_buffers, window }));
                }
            }
        }
        rig.side_by_side(width, &cases, |case, setting, start| measure(rig, case, setting, start));
    }
}

fn measure(rig: &Rig<'_>, case: &Case<'_>, setting: &Setting, start: Start) {
    let Setting { shape, transport, has_large_buffers, window } = *setting;
    // The delay is there from the start, so that no controller remembers a shorter round trip.
    let topology = Topology::new(Shape { loss: 0, ..shape }, Some(transport));
    for host in [&topology.far, &topology.near].into_iter().filter(|_| has_large_buffers) {
        host.space().set("tcp_rmem", BUFFERS);
        host.space().set("tcp_wmem", BUFFERS);
    }
    let Pair { hub, shop } = Pair::start(rig, case, &topology);
    // The kernel's BBR takes twenty round trips to reach 100 Mbit/s at 600 ms. The layer allows for half the rate meanwhile.
    let slow_start = shape.delay * 2 * 20;
    let tagged = Tagged::new("app", &[(capacity(shape) * (window + slow_start / 2).as_secs_f64()) as usize]);
    hub.publish(&tagged, [&shop]);
    start.together();

    topology.lan.link().shape(shape);
    let meter = Meter::start([topology.lan.link()]);
    let pull = Pull::start(&shop, &tagged);
    let share = pull.steady_rate(slow_start, window * 2) / capacity(shape);
    let needed = pull.received() as f64 / (1.0 - f64::from(shape.loss) / 1000.0);
    let surplus = (meter.offered(Way::Down) / needed - 1.0) * 100.0;
    let bar = Bar::AtLeast(if shape.loss > 10 { 0.75 } else { 0.85 });
    case.bar_unless(pull.error(), "share of the link", bar, share);
    case.bar_unless(pull.error(), "% sent beyond the loss", Bar::AtMost(10.0), surplus);
    if pull.outcome().is_none() {
        case.note("the pull was not finished, so bytes in flight count as sent beyond the loss");
    }
    meter.vouch(case);
}
