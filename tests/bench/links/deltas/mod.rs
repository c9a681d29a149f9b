//! The row `deltas`: a shop holds one version of a layer, and pulls the next.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::thread::sleep;
use std::time::Duration;

use tests::net::{Shape, Space, Way};

use super::meter::Meter;
use super::pull::Pull;
use super::sheet::Case;
use super::site::{Pair, Site, Sites, Tagged, Topology};
use super::{MIB, Rig};
use crate::data::{Blob, Image, MANIFEST};
use crate::http::Connection;
use crate::load::now;
use crate::process;
use crate::report::Bar;

mod layers;

/// The longest time of a pull.
const LIMIT: Duration = Duration::from_secs(900);

/// Most rounds on the fast link.
const ROUNDS: usize = 3;

/// The time for which small pulls are timed at quiet sites, and the pause between two.
const QUIET: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(5);

/// The name, the content and its new version for `make-tar`, the most percent of the layer, and the tools.
const UPGRADES: [(&str, &str, &str, f64, &[&str]); 7] = [
    ("Debian rebuilt", "debian", "rebuilt", 1.5, &["docker"]),
    ("Python rebuilt", "python", "rebuilt", 1.5, &["gzip"]),
    ("Node rebuilt", "node", "rebuilt", 1.5, &["buildah"]),
    ("Debian security update", "debian", "new", 10.0, &["docker", "buildah", "gzip"]),
    ("Python patch versions", "python", "new", 20.0, &["crane", "pigz"]),
    ("Node patch versions", "node", "new", 20.0, &["docker", "buildah"]),
    ("one compiled program", "program", "new", WHOLE, &["crane"]),
];
const WHOLE: f64 = 100.0;

struct Upgrade {
    versions: [Tagged; 2],
    most_percent: f64,
    floor: u64,
}

fn versions([old, new]: [PathBuf; 2]) -> [Tagged; 2] {
    [("1", old), ("2", new)].map(|(tag, layer)| {
        let image = Image::over(vec![Blob::of(std::fs::read(layer).expect("the layer"))]);
        Tagged { repository: "library/app".to_owned(), tag: tag.to_owned(), image }
    })
}

fn size(tagged: &Tagged) -> f64 {
    tagged.image.blobs[0].len() as f64
}

/// The upgrades that the command line selects; with `every_tool` one for each tool, and else for the first.
fn upgrades(rig: &Rig<'_>, every_tool: bool) -> Vec<(String, Upgrade)> {
    let mut all = Vec::new();
    for (name, content, version, most_percent, tools) in UPGRADES {
        for tool in if every_tool { tools } else { &tools[..1] } {
            let name = format!("{name}, {tool}");
            if rig.case(&name).is_some() && (all.is_empty() || !rig.plan.quick) {
                let versions = versions(["old", version].map(|version| layers::layer(rig, content, version, tool)));
                all.push((name, Upgrade { versions, most_percent, floor: layers::floor(content, version) }));
            }
        }
    }
    all
}

/// Pushes an image at the hub, and returns the seconds of its pull at the shop.
fn pull(Pair { hub, shop }: &Pair, tagged: &Tagged) -> f64 {
    hub.publish(tagged, [shop]);
    let took = Pull::start(shop, tagged).finish(LIMIT).expect("the pull");
    shop.node.await_kept();
    took.as_secs_f64()
}

/// Pulls the old versions side by side, and then the new ones in turn. `report` gets the seconds of both pulls.
fn over_line(rig: &Rig<'_>, megabits: u64, report: impl Fn(&Case<'_>, &Upgrade, &Meter<'_>, [f64; 2]) + Sync) {
    let turn = Mutex::new(());
    rig.side_by_side(4, &upgrades(rig, true), |case, upgrade, start| {
        let topology = Topology::new(Shape::line(megabits, 30), None);
        let pair = Pair::start(rig, case, &topology);
        let whole = pull(&pair, &upgrade.versions[0]);
        start.together();
        let _turn = turn.lock().unwrap_or_else(PoisonError::into_inner);
        let meter = Meter::start([topology.lan.link()]);
        report(case, upgrade, &meter, [whole, pull(&pair, &upgrade.versions[1])]);
    });
}

/// All bytes towards the shop from the push on, records and manifest included.
pub(super) fn bytes(rig: &Rig<'_>) {
    over_line(rig, 20, |case, upgrade, meter, _| {
        let layer = size(&upgrade.versions[1]);
        let figure = format!("% of the layer's {:.1} MB on the link", layer / 1e6);
        case.bar(&figure, Bar::AtMost(upgrade.most_percent), meter.carried(Way::Down) * 100.0 / layer);
        case.figure("the same, `zstd --patch-from` on the tars", upgrade.floor as f64 * 100.0 / layer);
    });
}

/// The time beside that of the old version, which came whole over the same line.
pub(super) fn time(rig: &Rig<'_>) {
    over_line(rig, 10, |case, Upgrade { versions: [old, new], most_percent, .. }, _, [whole, delta]| {
        let (whole, bar) = (whole * size(new) / size(old), (*most_percent < WHOLE).then_some(Bar::AtMost(0.25)));
        case.rounds(&format!("time at 10 Mbit/s / the whole layer's {whole:.1} s"), bar, [delta / whole].into_iter());
    });
}

/// The time beside that of a shop which has no base, since its old version is in another repository.
pub(super) fn fast(rig: &Rig<'_>) {
    let mut upgrades = upgrades(rig, false);
    upgrades.truncate(1);
    rig.side_by_side(1, &upgrades, |case, Upgrade { versions: [old, new], .. }, _| {
        let after = |repository: &str| {
            let topology = Topology::new(Shape::line(1000, 10), None);
            let pair = Pair::start(rig, case, &topology);
            pull(&pair, &Tagged { repository: repository.to_owned(), ..old.clone() });
            let meter = Meter::start([topology.lan.link()]);
            (pull(&pair, new), meter.carried(Way::Down) * 100.0 / size(new))
        };
        let rounds: Vec<_> =
            (0..rig.plan.rounds.min(ROUNDS)).map(|_| (after(&new.repository), after("library/other").0)).collect();
        let ratios = rounds.iter().map(|((with, _), without)| with / without);
        case.rounds("time at 1 Gbit/s / that without a base", Some(Bar::AtMost(1.0)), ratios);
        case.rounds("% of the layer on that link", None, rounds.iter().map(|((_, percent), _)| *percent));
    });
}

/// Memory and the latency of other pulls at both ends. The shop is metered, so it takes a delta on the loopback too.
pub(super) fn cost(rig: &Rig<'_>) {
    let mib = rig.scaled(2048, 128);
    let Some(case) = rig.case(&format!("delta of {mib} MiB of tar")) else { return };
    let [old, new] = versions(["old", "new"].map(|version| layers::large(version, mib)));
    let (space, sites) = (Space::new().expect("a namespace"), Sites::new(rig, case.name()));
    let hub = sites.start("hub", &space, (Ipv4Addr::LOCALHOST, 7420).into(), None);
    let invitation = hub.invite("shop", &["--label", "metered=true"]);
    let pair = Pair { shop: sites.start("shop", &space, (Ipv4Addr::LOCALHOST, 7430).into(), Some(invitation)), hub };
    pull(&pair, &old);
    pair.hub.publish(&new, [&pair.shop]);

    let begin = now();
    let quiet = observe(&pair, || begin.elapsed() < QUIET);
    let upgrade = Pull::start(&pair.shop, &new);
    let busy = observe(&pair, || upgrade.outcome().is_none() && begin.elapsed() < LIMIT);
    case.figure("seconds", upgrade.finish(LIMIT).expect("the pull").as_secs_f64());
    let traffic = pair.hub.node.admin().send("GET", "/api/v2.0/mesh/node/traffic", &[("Portolan-Site", "shop")], b"");
    let saved = traffic.json()["saved_by_deltas"].as_f64().unwrap_or_default();
    case.figure(&format!("% of the layer's {:.0} MB saved", size(&new) / 1e6), saved * 100.0 / size(&new));
    let failure = (saved < size(&new) / 2.0).then_some("mostly without a delta");
    for (end, ((memory, p99), (_, quiet))) in ["sender", "receiver"].into_iter().zip(busy.into_iter().zip(quiet)) {
        case.bar_unless(failure, &format!("MiB of memory, {end}"), Bar::AtMost(256.0), memory);
        let figure = format!("p99 of a manifest / quiet {:.2} ms, {end}", quiet * 1e3);
        case.bar_unless(failure, &figure, Bar::AtMost(2.0), p99 / quiet);
    }
}

/// For the hub and the shop: the peak of anonymous memory in MiB, and the p99 of manifest pulls in seconds.
fn observe(Pair { hub, shop }: &Pair, goes_on: impl Fn() -> bool) -> [(f64, f64); 2] {
    let connect = |site: &Site| site.space.inside(|| Connection::open(site.addr())).expect("a connection");
    let mut ends = [hub, shop].map(|site| (site.node.id(), connect(site), 0, Vec::new()));
    while goes_on() {
        for (pid, connection, peak, times) in &mut ends {
            let begin = now();
            let head = connection.request("GET", "/v2/library/app/manifests/1", &[("Accept", MANIFEST)], &[]);
            connection
                .discard(&head.ok().filter(|head| head.status == 200).expect("a manifest"), None)
                .expect("its body");
            times.push(begin.elapsed());
            *peak = process::anonymous(&[*pid]).max(*peak);
        }
        sleep(PAUSE);
    }
    ends.map(|(_, _, peak, mut times)| {
        times.sort_unstable();
        (peak as f64 / MIB as f64, times[times.len() * 99 / 100].as_secs_f64())
    })
}
