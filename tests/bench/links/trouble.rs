//! Faults halfway through a layer. The pull should survive, resume soon, and fetch little twice.

use std::thread::sleep;
use std::time::Duration;

use tests::net::{Shape, Way};
use tests::wait;

use super::meter::Meter;
use super::pull::{LOOK, Pull};
use super::sheet::Case;
use super::site::{Pair, Site, Tagged, Topology};
use super::{MIB, Rig, SET_UP, Start};
use crate::load::now;
use crate::report::Bar;

const SIZE: usize = 16 * MIB;

/// The time that the rest of the layer may take after the event.
const LIMIT: Duration = Duration::from_secs(60);

/// The pause of a client before it pulls again.
const RETRY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Event {
    Cut(Duration),
    NewAddress,
    ReceiverKilled,
    SourceKilled,
}

pub(super) fn run(rig: &Rig<'_>) {
    let seconds = rig.scaled(60, 10);
    let cases = [
        (format!("a cut of {seconds} s"), Event::Cut(Duration::from_secs(seconds))),
        ("a new address".to_owned(), Event::NewAddress),
        ("kill -9 of the receiver".to_owned(), Event::ReceiverKilled),
        ("kill -9 of the source".to_owned(), Event::SourceKilled),
    ];
    rig.side_by_side(cases.len(), &cases, |case, event, start| measure(rig, case, *event, start));
}

fn measure(rig: &Rig<'_>, case: &Case<'_>, event: Event, start: Start) {
    let topology = Topology::new(Shape::line(20, 50), None);
    let (Pair { mut hub, mut shop }, link) = (Pair::start(rig, case, &topology), topology.lan.link());
    let tagged = Tagged::new("app", &[SIZE]);
    hub.publish(&tagged, [&shop]);
    start.together();

    let meter = Meter::start([link]);
    let mut pull = Pull::start(&shop, &tagged);
    // A little past the half, which could be a point at which the node has just synced.
    wait::until("half of the layer", SET_UP, || {
        assert_eq!(pull.error(), None, "the pull failed before the event");
        (pull.received() > SIZE * 53 / 100).then_some(())
    });
    match event {
        Event::Cut(time) => {
            link.cut();
            sleep(time);
            link.heal();
        }
        Event::NewAddress => topology.network.renumber(&topology.lan),
        Event::ReceiverKilled => restart(&mut shop),
        Event::SourceKilled => restart(&mut hub),
    }
    let (back, mut most) = (now(), pull.received());
    if event == Event::ReceiverKilled {
        // The client's connection died with the node.
        pull = Pull::start(&shop, &tagged);
    }

    let (mut moved, mut stall, mut first_error) = (back, Duration::ZERO, None);
    while !pull.outcome().is_some_and(Result::is_ok) && back.elapsed() < LIMIT {
        if let Some(error) = pull.error() {
            first_error.get_or_insert_with(|| error.to_owned());
            sleep(RETRY);
            pull = Pull::start(&shop, &tagged);
        }
        sleep(LOOK);
        stall = stall.max(moved.elapsed());
        if pull.received() > most {
            (moved, most) = (now(), pull.received());
        }
    }
    let failure = (!pull.outcome().is_some_and(Result::is_ok)).then_some("no pull finished");
    let figure = if event == Event::ReceiverKilled { "the next pull" } else { "the pull" };
    match first_error.as_deref().or(failure) {
        Some(error) => case.failed(figure, error),
        None => case.succeeded(figure),
    }
    case.bar_unless(failure, "s until bytes move", Bar::AtMost(6.0), stall.as_secs_f64());
    let twice = (meter.carried(Way::Down) - most.max(pull.received()) as f64) / MIB as f64;
    case.bar_unless(failure, "MiB that came twice", Bar::AtMost(1.0), twice);
    meter.vouch(case);
}

fn restart(site: &mut Site) {
    site.node.kill9();
    site.node.restart();
}
