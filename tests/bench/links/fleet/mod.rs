//! The row `fleet`: releases go from a head office to containerd in eight shops, through Portolan and through its peers.

use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use ::tests::containerd::Containerd;
use ::tests::net::{Host, Network, Shape, Way};
use ::tests::node::Registry;
use ::tests::{tools, wait};
use tokio::sync::{Mutex, MutexGuard};

use self::chart::{Panel, Value};
use self::servers::{Servers, Setup};
use super::Rig;
use super::deltas::layers;
use super::meter::{Meter, one_copy};
use super::sheet::Case;
use crate::contest::Spread;
use crate::data::{Blob, Image};
use crate::load::now;
use crate::report::{Bar, short};

mod chart;
mod servers;

/// Most rounds.
const ROUNDS: usize = 3;

/// The application's layers as contents of `make-tar`, each with its version in the patch release.
const LAYERS: [(&str, &str); 4] = [("crane", "new"), ("node", "new"), ("python", "new"), ("debian", "old")];

/// The pause before a failed pull is repeated.
const RETRY: Duration = Duration::from_secs(1);

/// The links are quiet when they carry fewer megabytes for each shop in this time.
const QUIET: (f64, Duration) = (0.02, Duration::from_secs(3));

/// The time in which docker-registry forgets its idle connections. A cache that uses a dead one hangs for minutes.
const IDLE_CONNECTIONS: Duration = Duration::from_secs(95);

/// The right to use the machine. A setup gives it up while it only waits for timeouts.
static CPUS: Mutex<()> = Mutex::const_new(());

/// An occasion on which all shops pull.
struct Event {
    name: &'static str,
    tag: &'static str,
    /// The longest time of one pull.
    timeout: Duration,
    /// The time after which a shop begins no further pull.
    limit: Duration,
    /// Portolan's bars against the best peer.
    speed: Option<Bar>,
    bytes: Option<Bar>,
}

const FIRST: Event = Event {
    name: "first release",
    tag: "v1",
    timeout: Duration::from_secs(500),
    limit: Duration::from_secs(500),
    speed: Some(Bar::AtLeast(1.0)),
    bytes: None,
};
const PATCH: Event =
    Event { name: "patch release", tag: "v2", speed: Some(Bar::AtLeast(2.5)), bytes: Some(Bar::AtMost(0.15)), ..FIRST };
const OUTAGE: Event = Event {
    name: "pull during an outage",
    tag: PATCH.tag,
    // A cache answers from its store only after it has dialled its upstream for 30 s.
    timeout: Duration::from_secs(40),
    limit: Duration::from_secs(90),
    speed: None,
    bytes: None,
};
const EVENTS: [Event; 3] = [FIRST, PATCH, OUTAGE];

/// The figures of one event in one round.
#[derive(Clone, Copy)]
struct Outcome {
    /// Until the last shop has the image; infinite if one has given up.
    seconds: f64,
    /// Megabytes on the uplinks of all shops, and on that of the head office.
    shops: f64,
    office: f64,
    failed_pulls: f64,
}

/// A setup's outcomes, by round and event.
struct Series {
    setup: Setup,
    rounds: Vec<[Outcome; EVENTS.len()]>,
}

type Figure = fn(Outcome) -> f64;

impl Series {
    fn values(&self, event: usize, figure: Figure) -> impl Iterator<Item = f64> {
        self.rounds.iter().map(move |round| figure(round[event]))
    }

    fn median(&self, event: usize, figure: Figure) -> f64 {
        Spread::of_all(self.values(event, figure)).map_or(f64::INFINITY, |spread| spread.median)
    }
}

pub(super) fn run(rig: &Rig<'_>) {
    let releases = [false, true].map(|is_patch| release(rig, is_patch));
    let is_new = |blob: &&Blob| releases[0].blobs.iter().all(|old| old.digest != blob.digest);
    let size = |blob: &Blob| blob.len() as f64 / 1e6;
    let whole: f64 = releases[0].blobs.iter().map(size).sum();
    let changed: f64 = releases[1].blobs.iter().filter(is_new).map(size).sum();
    let sizes = format!("{whole:.0} MB, of which the patch release replaces {changed:.0} MB");
    rig.sheet.case("the image").note(&sizes);
    let control = std::fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control").expect("a setting of Linux");
    rig.sheet.case("TCP's congestion control").note(control.trim());

    let mut all = Vec::from(Setup::ALL.map(|setup| Series { setup, rounds: Vec::new() }));
    all.retain(|series| rig.plan.wants_case(series.setup.name()));
    if tools::locate("zot").is_none() {
        rig.sheet.case(Setup::Zot.name()).note("not available: no program zot");
        all.retain(|series| series.setup != Setup::Zot);
    }
    let (rounds, count) = (rig.plan.rounds.min(ROUNDS), all.len());
    for round in 0..rounds {
        let (mut turns, size, releases) = (Vec::from_iter(&mut all), (round, shop_count(rig)), &releases);
        turns.rotate_left(round % count.max(1));
        scope(|scope| {
            for Series { setup, rounds } in turns {
                let turn = CPUS.blocking_lock();
                scope.spawn(move || {
                    rig.attempt(setup.name(), || rounds.push(measure(rig, *setup, size, releases, turn)))
                });
            }
        });
    }
    tabulate(rig, &all);
    // Real shops do not share their processors, on which the time of a delta depends.
    if let Some(case) = rig.case("patch release, Portolan, one shop alone") {
        let times = (0..rounds).map(|round| {
            measure(rig, Setup::Portolan, (ROUNDS + round, 1), &releases, CPUS.blocking_lock())[1].seconds
        });
        let (times, whole) = (Vec::from_iter(times), one_copy(shop_line(), (changed * 1e6) as usize).as_secs_f64());
        case.rounds("seconds until it has the image", None, times.iter().copied());
        case.rounds(
            "speed / whole layers at its link's rate",
            Some(Bar::AtLeast(5.0)),
            times.iter().map(|it| whole / it),
        );
    }
    // A peer that failed may have been the best.
    if count > 0 && all.iter().all(|series| series.rounds.len() == rounds) {
        compare(rig, &all);
        let title = format!("An image of {sizes}, to {} shops at 10 Mbit/s", shop_count(rig));
        rig.sheet.chart(draw(&title, &all));
    }
}

fn shop_line() -> Shape {
    Shape { loss: 5, ..Shape::line(10, 80) }
}

fn shop_count(rig: &Rig<'_>) -> usize {
    rig.scaled(8, 2)
}

pub(super) fn release(rig: &Rig<'_>, is_patch: bool) -> Image {
    let layers = LAYERS[..rig.scaled(LAYERS.len(), 1)].iter().rev().map(|(content, patched)| {
        let file = layers::layer(rig, content, if is_patch { patched } else { "old" }, "go");
        Blob::of(std::fs::read(file).expect("the layer"))
    });
    Image::over(layers.collect())
}

/// Takes one setup through all events, in a new network.
fn measure(
    rig: &Rig<'_>,
    setup: Setup,
    (round, shops): (usize, usize),
    [first, patch]: &[Image; 2],
    turn: MutexGuard<'static, ()>,
) -> [Outcome; EVENTS.len()] {
    let network = Network::new(round as u64 + 1);
    let office = network.host(Shape::line(50, 0).with_queue(80));
    let shops: Vec<Host> = (0..shops).map(|_| network.host_behind_nat(shop_line())).collect();
    let servers = Servers::start(rig, setup, round, &office, &shops);
    let fleet = Fleet { rig, setup, office: &office, shops: &shops, servers: &servers };
    let new_machines = || Vec::from_iter(shops.iter().map(|_| Containerd::start()));

    let machines = new_machines();
    fleet.await_quiet();
    let first = fleet.observe(&FIRST, &machines, Some(first));
    let patch = fleet.observe(&PATCH, &machines, Some(patch));
    let machines = new_machines();
    shops.iter().for_each(|shop| shop.link().cut());
    let mut _turn = (!matches!(setup, Setup::Central | Setup::Cache)).then_some(turn);
    if setup == Setup::Cache {
        sleep(IDLE_CONNECTIONS);
        _turn = Some(CPUS.blocking_lock());
    }
    [first, patch, fleet.observe(&OUTAGE, &machines, None)]
}

/// A setup that runs.
struct Fleet<'a> {
    rig: &'a Rig<'a>,
    setup: Setup,
    office: &'a Host,
    shops: &'a [Host],
    servers: &'a Servers,
}

impl Fleet<'_> {
    /// Starts the clock, pushes the release if there is one, and lets a machine in each shop pull.
    fn observe(&self, event: &Event, machines: &[Containerd], release: Option<&Image>) -> Outcome {
        let case = case(self.rig, event, self.setup);
        let meter = Meter::start(self.shops.iter().chain([self.office]).map(Host::link));
        let (begin, shops, office) = (now(), megabytes(self.shops), megabytes([self.office]));
        if let Some(image) = release {
            self.servers.release(self.setup, event.tag, image);
        }
        let released = meter.seconds();
        let (times, errors): (Vec<f64>, Vec<Vec<String>>) = scope(|scope| {
            let pulls = machines.iter().zip(&self.servers.registries);
            let pulls = pulls.map(|(machine, registry)| scope.spawn(move || pull(machine, registry, event, begin)));
            Vec::from_iter(pulls).into_iter().map(|thread| thread.join().expect("ctr runs")).unzip()
        });
        meter.vouch(&case);
        self.await_quiet();
        let errors = errors.concat();
        eprintln!("  {}: pulls began at {released:.1} s, and ended at {times:.1?}", case.name());
        if let Some(error) = errors.first() {
            eprintln!("  {} failed, such as: {error}", errors.len());
        }
        Outcome {
            seconds: times.into_iter().fold(0.0, f64::max),
            shops: megabytes(self.shops) - shops,
            office: megabytes([self.office]) - office,
            failed_pulls: errors.len() as f64,
        }
    }

    /// Waits for downloads that outlast the pulls, so that they count for their own event.
    fn await_quiet(&self) {
        wait::until("quiet links", FIRST.limit, || {
            let before = megabytes(self.shops);
            sleep(QUIET.1);
            (megabytes(self.shops) - before < QUIET.0 * self.shops.len() as f64).then_some(())
        });
    }
}

/// All that the uplinks of these hosts have carried in both directions, from the IP header on.
fn megabytes<'a>(hosts: impl IntoIterator<Item = &'a Host>) -> f64 {
    hosts.into_iter().flat_map(|host| [Way::Up, Way::Down].map(|way| host.link().counts(way).bytes as f64 / 1e6)).sum()
}

/// Pulls until it succeeds, and returns the seconds since `begin` with the errors on the way. It does not unpack, because
/// the shops share this machine's processors.
fn pull(machine: &Containerd, registry: &Registry, event: &Event, begin: Instant) -> (f64, Vec<String>) {
    let (ctr, mut errors) = (machine.client(registry), Vec::new());
    let image = registry.reference(&servers::image_name(event.tag));
    let timeout = format!("{}s", event.timeout.as_secs());
    while begin.elapsed() < event.limit {
        let pulled = ctr.run(&["--timeout", &timeout, "content", "fetch", "--plain-http", &image]);
        if pulled.succeeded() {
            return (begin.elapsed().as_secs_f64(), errors);
        }
        errors.push(pulled.everything().lines().last().unwrap_or_default().to_owned());
        sleep(RETRY);
    }
    (f64::INFINITY, errors)
}

fn case<'a>(rig: &'a Rig<'_>, event: &Event, setup: Setup) -> Case<'a> {
    rig.sheet.case(&format!("{}, {}", event.name, setup.name()))
}

fn tabulate(rig: &Rig<'_>, all: &[Series]) {
    for (at, event) in EVENTS.iter().enumerate() {
        for series in all {
            let case = case(rig, event, series.setup);
            case.rounds("seconds until the last shop has the image", None, series.values(at, |it| it.seconds));
            if event.name != OUTAGE.name {
                case.rounds("MB on the shops' uplinks", None, series.values(at, |it| it.shops));
                case.rounds("MB on the head office's uplink", None, series.values(at, |it| it.office));
            }
            case.rounds("failed pulls", None, series.values(at, |it| it.failed_pulls));
        }
    }
}

/// The peer with the lowest median of a figure, and for each round the ratio of `ours` to it.
fn against_best(all: &[Series], ours: &Series, event: usize, figure: Figure) -> Option<(&'static str, Vec<f64>)> {
    let peers = all.iter().filter(|it| !it.setup.is_portolan() && it.median(event, |it| it.seconds).is_finite());
    let best = peers.min_by(|one, other| one.median(event, figure).total_cmp(&other.median(event, figure)))?;
    let pairs = ours.values(event, figure).zip(best.values(event, figure));
    // Giving up saves no bytes.
    let ratios = pairs.zip(ours.values(event, |it| it.seconds));
    let ratios = ratios.map(|((ours, best), seconds)| if seconds.is_finite() { ours / best } else { f64::INFINITY });
    Some((best.setup.name(), ratios.collect()))
}

fn compare(rig: &Rig<'_>, all: &[Series]) {
    for (at, event) in [FIRST, PATCH].iter().enumerate() {
        for ours in all.iter().filter(|series| series.setup.is_portolan()) {
            let case = case(rig, event, ours.setup);
            if let Some((peer, ratios)) = against_best(all, ours, at, |it| it.seconds) {
                case.rounds(&format!("speed / {peer}"), event.speed, ratios.into_iter().map(f64::recip));
            }
            if let Some((peer, ratios)) = against_best(all, ours, at, |it| it.shops) {
                case.rounds(&format!("bytes on the shops' uplinks / {peer}"), event.bytes, ratios.into_iter());
            }
        }
    }
}

fn draw(title: &str, all: &[Series]) -> String {
    let columns: [(&str, Figure, &str); 3] = [
        ("until the last shop has it", |it| it.seconds, " s"),
        ("on the shops' uplinks", |it| it.shops, " MB"),
        ("failed pulls", |it| it.failed_pulls, ""),
    ];
    let panels = EVENTS.iter().enumerate().map(|(at, event)| {
        let row = |series: &Series| {
            let values = columns.map(|(_, figure, unit)| match series.median(at, figure) {
                size if size.is_infinite() => Value { size: 0.0, label: "no image".to_owned() },
                size if size.fract() == 0.0 => Value { size, label: format!("{size}{unit}") },
                size => Value { size, label: format!("{}{unit}", short(size)) },
            });
            chart::Row { name: series.setup.name(), stands_out: series.setup.is_portolan(), values }
        };
        Panel { name: event.name, rows: all.iter().map(row).collect() }
    });
    chart::svg(title, columns.map(|(name, ..)| name), &Vec::from_iter(panels))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(setup: Setup, rounds: &[(f64, f64)]) -> Series {
        let round = |&(seconds, shops): &(f64, f64)| [Outcome { seconds, shops, office: 0.0, failed_pulls: 0.0 }; 3];
        Series { setup, rounds: rounds.iter().map(round).collect() }
    }

    #[test]
    fn each_figure_has_its_own_best_peer_and_giving_up_wins_nothing() {
        let all = [
            series(Setup::Portolan, &[(5.0, 10.0), (f64::INFINITY, 1.0)]),
            series(Setup::Central, &[(10.0, 80.0); 2]),
            series(Setup::Cache, &[(f64::INFINITY, 1.0); 2]),
            series(Setup::Zot, &[(20.0, 40.0); 2]),
        ];
        let against = |figure: Figure| against_best(&all, &all[0], 0, figure).unwrap();
        assert_eq!(against(|it| it.seconds), (Setup::Central.name(), vec![0.5, f64::INFINITY]));
        assert_eq!(against(|it| it.shops), (Setup::Zot.name(), vec![0.25, f64::INFINITY]));
        let chart = draw("", &all);
        assert!(chart.contains(">no image<") && !chart.contains("inf") && !chart.contains("NaN"), "{chart}");
    }
}
