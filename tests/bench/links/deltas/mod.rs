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

pub(super) mod layers;

/// The longest time of a pull.
const LIMIT: Duration = Duration::from_secs(900);

/// Most rounds on the fast link.
const ROUNDS: usize = 3;

/// The time for which small pulls are timed at quiet sites, and the pause between two.
const QUIET: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(5);

/// The name, the content for `make-tar`, the most percent of the layer, and the tools.
const UPGRADES: [(&str, &str, f64, &[&str]); 15] = [
    ("crane", "crane", 14.0, &["go"]),
    ("helm", "helm", 10.0, &["go"]),
    ("etcd with debug sections", "etcd", 15.0, &["go"]),
    ("uv", "uv", 37.0, &["go", "crane"]),
    ("Java's runtime", "java", 5.0, &["go"]),
    ("a shaded jar", "jar", 18.0, &["go"]),
    ("native Python", "native", 17.0, &["go"]),
    ("the same as wheels", "wheels", WHOLE, &["go"]),
    ("a web application", "web", 12.0, &["zstd"]),
    ("a web application", "web", 10.0, &["zstd:chunked"]),
    ("a model with 4.4 % changed", "model", 6.4, &["raw"]),
    ("a disk with two updates", "disk", 2.0, &["raw"]),
    ("Debian security update", "debian", 10.0, &["docker"]),
    ("Python patch versions", "python", 20.0, &["pigz"]),
    ("Node patch versions", "node", 20.0, &["buildah"]),
];
/// The layer with the headers of its packets.
const WHOLE: f64 = 110.0;

/// Unchanged files in another repository: the number of layers before and after.
const ARRANGEMENTS: [[usize; 2]; 2] = [[3, 1], [1, 4]];

/// The most time beside the whole layer's.
const TIME: Bar = Bar::AtMost(1.1);

struct Upgrade {
    versions: [Tagged; 2],
    most_percent: f64,
}

fn tagged(repository: &str, tag: usize, layers: Vec<Vec<u8>>) -> Tagged {
    Tagged {
        repository: format!("library/{repository}"),
        tag: tag.to_string(),
        image: Image::over(layers.into_iter().map(Blob::of).collect()),
    }
}

fn read(layer: PathBuf) -> Vec<u8> {
    std::fs::read(layer).expect("the layer")
}

fn versions([old, new]: [PathBuf; 2]) -> [Tagged; 2] {
    [(1, old), (2, new)].map(|(tag, layer)| tagged("app", tag, vec![read(layer)]))
}

fn size(tagged: &Tagged) -> f64 {
    tagged.image.blobs.iter().map(|blob| blob.len() as f64).sum()
}

/// The upgrades that the command line selects.
fn upgrades(rig: &Rig<'_>) -> impl Iterator<Item = (String, Upgrade)> {
    let all = UPGRADES.iter().flat_map(|(name, content, most, tools)| {
        tools.iter().map(move |tool| (format!("{name}, {tool}"), content, *most, tool))
    });
    let changed = all.filter(|(name, ..)| rig.case(name).is_some()).map(|(name, content, most_percent, tool)| {
        (
            name,
            Upgrade {
                versions: versions(["old", "new"].map(|it| layers::layer(rig, content, it, tool))),
                most_percent,
            },
        )
    });
    let all =
        ARRANGEMENTS.map(|counts| (format!("unchanged files, from {} layers to {}", counts[0], counts[1]), counts));
    let unchanged = all.into_iter().filter(|(name, _)| rig.case(name).is_some()).map(|(name, counts)| {
        let version = |count| {
            tagged(&format!("app-{count}"), 1, layers::rearranged("web", count).into_iter().map(read).collect())
        };
        (name, Upgrade { versions: counts.map(version), most_percent: 5.0 })
    });
    changed.chain(unchanged).take(if rig.plan.quick { 1 } else { usize::MAX })
}

/// Pushes an image at the hub, and returns the seconds of its pull at the shop.
fn pull(Pair { hub, shop }: &Pair, tagged: &Tagged) -> f64 {
    hub.publish(tagged, [shop]);
    let took = Pull::start(shop, tagged).finish(LIMIT).expect("the pull");
    shop.node.await_kept();
    took.as_secs_f64()
}

fn restart(Pair { hub, shop }: &mut Pair) {
    [&mut shop.node, &mut hub.node].into_iter().for_each(|node| node.stop());
    [&mut hub.node, &mut shop.node].into_iter().for_each(|node| node.restart());
    shop.await_sites(2);
}

/// Pulls the old versions side by side at 10 Mbit/s, and after a restart the new ones in turn. All bytes towards the
/// metered shop count, from the push on. The time stands beside that of the layer's bytes at the line's full rate.
pub(super) fn bytes(rig: &Rig<'_>) {
    let turn = Mutex::new(());
    rig.side_by_side(
        6,
        &Vec::from_iter(upgrades(rig)),
        |case, Upgrade { versions: [old, new], most_percent }, start| {
            let topology = Topology::new(Shape::line(10, 30), None);
            let sites = Sites::new(rig, case.name());
            let hub = sites.hub(&topology.far);
            let mut pair = Pair { shop: sites.shop(&hub, "shop", &topology.near, &["--label", "metered=true"]), hub };
            pull(&pair, old);
            restart(&mut pair);
            start.together();
            let _turn = turn.lock().unwrap_or_else(PoisonError::into_inner);
            let (meter, layer) = (Meter::start([topology.lan.link()]), size(new));
            let seconds = pull(&pair, new);
            let figure = format!("% of the layer's {:.1} MB on the link", layer / 1e6);
            case.bar(&figure, Bar::AtMost(*most_percent), meter.carried(Way::Down) * 100.0 / layer);
            case.figure("time at 10 Mbit/s / the whole layer's", seconds * 1.25e6 / layer);
        },
    );
}

/// The time on fast links, beside that of a shop which has no base.
pub(super) fn fast(rig: &Rig<'_>) {
    rig.side_by_side(1, &Vec::from_iter(upgrades(rig).take(2)), |case, Upgrade { versions: [old, new], .. }, _| {
        for megabits in [100, 1000] {
            let after = |first: &Tagged| {
                let topology = Topology::new(Shape::line(megabits, 10), None);
                let mut pair = Pair::start(rig, case, &topology);
                pull(&pair, first);
                restart(&mut pair);
                pull(&pair, new)
            };
            let ratios = Vec::from_iter(
                (0..rig.plan.rounds.min(ROUNDS)).map(|_| after(old) / after(&Tagged::new("other", &[1000]))),
            );
            case.rounds(&format!("time at {megabits} Mbit/s / that without a base"), Some(TIME), ratios.into_iter());
        }
    });
}

/// The shop is metered, so it takes deltas on the loopback too.
fn metered_pair(rig: &Rig<'_>, case: &Case<'_>) -> Pair {
    let (space, sites) = (Space::new().expect("a namespace"), Sites::new(rig, case.name()));
    let hub = sites.start("hub", &space, (Ipv4Addr::LOCALHOST, 7420).into(), None);
    let invitation = hub.invite("shop", &["--label", "metered=true"]);
    Pair { shop: sites.start("shop", &space, (Ipv4Addr::LOCALHOST, 7430).into(), Some(invitation)), hub }
}

fn saved(pair: &Pair) -> f64 {
    let traffic = pair.hub.node.admin().send("GET", "/api/v2.0/mesh/node/traffic", &[("Portolan-Site", "shop")], b"");
    traffic.json()["saved_by_deltas"].as_f64().unwrap_or_default()
}

/// The anonymous memory that stays after many small deltas, and then after that of a program.
pub(super) fn memory(rig: &Rig<'_>) {
    let count = rig.scaled(500, 20) as usize;
    let Some(case) = rig.case(&format!("{count} deltas of 1.2 MB")) else { return };
    let version =
        |tag: usize| tagged("small", tag, vec![tests::upgrade::tar("app", tag as u64, 15)[..1_200_000].to_vec()]);
    let pair = metered_pair(rig, &case);
    let memory = || [&pair.hub, &pair.shop].map(|site| process::anonymous(&[site.node.id()]) as f64 / MIB as f64);
    pull(&pair, &version(0));
    let start = memory();
    let mut program = versions(["old", "new"].map(|it| layers::layer(rig, "etcd", it, "go"))).into_iter();
    for (when, images) in
        [("", &mut (1..=count).map(version) as &mut dyn Iterator<Item = Tagged>), (" after etcd too", &mut program)]
    {
        images.for_each(|image| _ = pull(&pair, &image));
        sleep(QUIET);
        let failure = (saved(&pair) < count as f64 * 1e6).then_some("partly without deltas");
        for ((end, now), start) in ["sender", "receiver"].into_iter().zip(memory()).zip(start) {
            let figure = format!("MiB above the start{when}, {end}");
            if when.is_empty() {
                case.bar_unless(failure, &figure, Bar::AtMost(16.0), now - start)
            } else {
                case.figure(&figure, now - start)
            }
        }
    }
}

/// Memory and the latency of other pulls at both ends.
pub(super) fn cost(rig: &Rig<'_>) {
    let mib = rig.scaled(2048, 128);
    let Some(case) = rig.case(&format!("delta of {mib} MiB of tar")) else { return };
    let [old, new] = versions(["old", "new"].map(|version| layers::large(version, mib)));
    let pair = metered_pair(rig, &case);
    pull(&pair, &old);
    pair.hub.publish(&new, [&pair.shop]);

    let begin = now();
    let quiet = observe(&pair, || begin.elapsed() < QUIET);
    let upgrade = Pull::start(&pair.shop, &new);
    let busy = observe(&pair, || upgrade.outcome().is_none() && begin.elapsed() < LIMIT);
    case.figure("seconds", upgrade.finish(LIMIT).expect("the pull").as_secs_f64());
    let saved = saved(&pair);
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
