//! The cost of pulling through a cache, compared with a direct pull, with and without a kernel rate limit. The upstream
//! is docker-registry, and the same program as a cache is the rival.
#![expect(clippy::expect_used, reason = "the kit fails by panics, and so does what is told with it")]

pub(crate) mod world;

use std::io;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tests::net::{Cable, Space};

use self::world::{Cache, Upstream};
use crate::contest::Spread;
use crate::data::{Image, Source};
use crate::http::Connection;
use crate::load::now;
use crate::plan::{Plan, Row};
use crate::process;
use crate::report::{Bar, Report};
use crate::server::Ground;

/// The rate of a fast link.
const FAST: u32 = 500_000;
/// The rate of a slow link.
const SLOW: u32 = 20_000;
/// Layers of an image that is pulled cold.
const LAYERS: usize = 4;
/// Clients that pull at once over the slow link.
const CLIENTS: usize = 16;
/// The size limit for a manifest.
const MANIFEST: u64 = 1 << 20;

/// Measures the row if the plan wants it.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    if !plan.wants(Row::Proxy) {
        return Ok(());
    }
    plan.announce(Row::Proxy);
    if !tests::net::is_possible() {
        report.note("proxy: not available: no network namespaces can be made here".into());
        return Ok(());
    }
    // The test kit fails by panicking. Keep the figures so far.
    for part in [cold, slow_line, warm, crowd] {
        if catch_unwind(AssertUnwindSafe(|| part(ground, plan, report))).is_err() {
            report.note("proxy: not available in part: see the error output".into());
        }
    }
    Ok(())
}

/// A registry to pull from.
struct Way {
    name: &'static str,
    addr: SocketAddr,
    /// The prefix of the repository's name.
    prefix: &'static str,
}

/// The timings of a pull, in seconds.
#[derive(Clone, Copy)]
struct Took {
    all: f64,
    /// The median time from the request for a layer to its first byte.
    first_byte: f64,
}

/// Pulls an image part by part, like a client with an empty cache.
fn pull(space: &Space, from: &Way, tag: &str, image: &Image) -> io::Result<Took> {
    space.inside(|| {
        let begin = now();
        let mut connection = Connection::open(from.addr)?;
        let path = |kind: &str, name: &str| format!("/v2/{}{}/{kind}/{name}", from.prefix, world::REPOSITORY);
        let head = connection.request("GET", &path("manifests", tag), &world::ACCEPT, &[])?;
        let manifest = connection.body(&head, MANIFEST)?;
        if manifest != image.manifest {
            return Err(io::Error::other(format!("{}: not the manifest but {}", from.name, head.status)));
        }
        let mut first_bytes = Vec::new();
        for blob in &image.blobs {
            let asked = now();
            let head = connection.request("GET", &path("blobs", &blob.digest.to_string()), &[], &[])?;
            connection.await_body()?;
            first_bytes.push(asked.elapsed().as_secs_f64());
            if head.status != 200 || connection.discard(&head, None)? != blob.len() {
                return Err(io::Error::other(format!("{}: a layer was answered with {}", from.name, head.status)));
            }
        }
        let first_byte = Spread::of(first_bytes.into_iter()).map_or(f64::NAN, |spread| spread.median);
        Ok(Took { all: begin.elapsed().as_secs_f64(), first_byte })
    })
}

/// Pushes a new image to the upstream.
fn fresh(upstream: &Upstream, source: &mut Source, layers: usize, tag: &str) -> Image {
    let image = Image::over(source.blobs(layers));
    upstream.push(&image, tag).expect("the upstream takes an image");
    image
}

/// Measures a cold pull: straight from the upstream, through Portolan, and through docker-registry as a cache.
fn cold(ground: &Ground, plan: &Plan, report: &mut Report) {
    for (rate, link) in [(Some(FAST), "500 Mbit/s"), (None, "no limit")] {
        let cable = Cable::new(rate);
        let upstream = Upstream::start(ground, cable.far(), Cable::FAR);
        let (ours, rival) = (Cache::portolan(ground, &cable), Cache::registry(ground, &cable));
        let ways = [
            Way { name: "straight", addr: upstream.addr, prefix: "" },
            Way { name: "Portolan", addr: ours.addr, prefix: "hub/" },
            Way { name: "docker-registry", addr: rival.addr, prefix: "" },
        ];
        let mut source = Source::new(21, plan.large / 2 / LAYERS);
        let mut rounds = Vec::new();
        for round in 0..plan.rounds {
            let tag = format!("cold-{round}");
            let image = fresh(&upstream, &mut source, LAYERS, &tag);
            let took: Vec<Took> =
                ways.iter().map(|way| pull(cable.near(), way, &tag, &image).expect("the image comes")).collect();
            rounds.push(took);
        }
        let over = |way: usize| Spread::of(rounds.iter().map(move |took| took[way].all / took[0].all));
        let later = |way: usize| {
            Spread::of(rounds.iter().map(move |took| (took[way].first_byte - took[0].first_byte) * 1000.0))
        };
        let what = format!("cold pull of {} through a cache, {link}", Plan::size(plan.large / 2));
        if rate.is_some() {
            report.bar(&what, "time / straight from the upstream", Bar::AtMost(1.1), " ×", over(1));
            report.bar(&what, "first byte of a layer, later by", Bar::AtMost(20.0), " ms", later(1));
        }
        for (way, name) in [(1, ways[1].name), (2, ways[2].name)] {
            if let Some((over, later)) = over(way).zip(later(way)) {
                let (over, later) = (over.median, later.median);
                report.note(format!("{what}, {name}: {over:.2} × the time, first byte {later:.1} ms later"));
            }
        }
    }
}

/// Measures whether a thin uplink stays saturated while clients wait.
fn slow_line(ground: &Ground, plan: &Plan, report: &mut Report) {
    let cable = Cable::new(Some(SLOW));
    let upstream = Upstream::start(ground, cable.far(), Cable::FAR);
    let ours = Cache::portolan(ground, &cable);
    let way = Way { name: "Portolan", addr: ours.addr, prefix: "hub/" };
    for clients in [1, CLIENTS] {
        let mut source = Source::new(22 + clients as u64, plan.large / 16 / clients);
        let mut used = Vec::new();
        for round in 0..plan.rounds.min(3) {
            let images: Vec<(String, Image)> = (0..clients)
                .map(|client| {
                    let tag = format!("slow-{clients}-{round}-{client}");
                    let image = fresh(&upstream, &mut source, 1, &tag);
                    (tag, image)
                })
                .collect();
            let (before, begin) = (cable.came(), now());
            std::thread::scope(|scope| {
                for (tag, image) in &images {
                    scope.spawn(|| pull(cable.near(), &way, tag, image).expect("the image comes"));
                }
            });
            let bits = (cable.came() - before) as f64 * 8.0;
            used.push(bits / begin.elapsed().as_secs_f64() / f64::from(SLOW) / 1000.0);
        }
        let what = format!("cold pulls over 20 Mbit/s, {clients} at once");
        report.bar(&what, "share of the link in use", Bar::AtLeast(0.95), "", Spread::of(used.into_iter()));
    }
}

/// Measures whether a fresh cached tag costs as much as a local tag.
fn warm(ground: &Ground, plan: &Plan, report: &mut Report) {
    let cable = Cable::new(None);
    let upstream = Upstream::start(ground, cable.far(), Cable::FAR);
    let ours = Cache::portolan(ground, &cable);
    let image = fresh(&upstream, &mut Source::new(40, 1024), 1, "v1");
    let way = Way { name: "Portolan", addr: ours.addr, prefix: "hub/" };
    pull(cable.near(), &way, "v1", &image).expect("the image comes");
    ours.push_own(&image, "v1");
    let rate = |project: &str| {
        let target = format!("/v2/{project}/{}/manifests/v1", world::REPOSITORY);
        let end = now() + plan.seconds;
        let count: usize = std::thread::scope(|scope| {
            let clients: Vec<_> =
                (0..CLIENTS).map(|_| scope.spawn(|| asked(cable.near(), ours.addr, &target, end))).collect();
            clients.into_iter().map(|client| client.join().expect("a client").expect("the tag is there")).sum()
        });
        count as f64 / plan.seconds.as_secs_f64()
    };
    let rounds: Vec<(f64, f64)> = (0..plan.rounds).map(|_| (rate("hub"), rate(world::OWN))).collect();
    let ratio = Spread::of(rounds.iter().map(|(cached, own)| cached / own));
    let what = format!("GET cached manifest by tag, {CLIENTS} connections");
    report.bar(&what, "rate / that of a local project", Bar::AtLeast(0.9), " ×", ratio);
    if let Some(rate) = Spread::of(rounds.iter().map(|(cached, _)| *cached)) {
        report.note(format!("{what}: {:.0} a second", rate.median));
    }
}

/// Counts the successful requests for `target` until `end`.
fn asked(space: &Space, addr: SocketAddr, target: &str, end: std::time::Instant) -> io::Result<usize> {
    let mut connection = space.inside(|| Connection::open(addr))?;
    let mut count = 0;
    while now() < end {
        let head = connection.request("GET", target, &world::ACCEPT, &[])?;
        connection.discard(&head, None)?;
        if head.status != 200 {
            return Err(io::Error::other(format!("{target} was answered with {}", head.status)));
        }
        count += 1;
    }
    Ok(count)
}

/// Measures many concurrent cold pulls.
fn crowd(ground: &Ground, plan: &Plan, report: &mut Report) {
    // One image of two layers: 1 GiB.
    let (peak, times) = at_once(ground, plan, 32, 1, 2);
    let what = format!("32 cold pulls of one image of {} at once", Plan::size(2 * plan.large));
    report.bar(&what, "bytes from the upstream / bytes of the image", Bar::AtMost(1.01), " ×", times);
    report.bar(&what, "anonymous memory, peak", Bar::AtMost(128.0), " MiB", peak);
    let (peak, times) = at_once(ground, plan, 64, 8, 1);
    let what = format!("64 cold pulls of {} at once, 8 images", Plan::size(plan.large));
    report.bar(&what, "bytes from the upstream / bytes of the images", Bar::AtMost(1.01), " ×", times);
    report.bar(&what, "anonymous memory, peak", Bar::AtMost(128.0), " MiB", peak);
}

/// Runs `clients` clients that share `shared` images. Returns the node's peak memory in MiB, and how often each byte
/// came from the upstream.
fn at_once(
    ground: &Ground,
    plan: &Plan,
    clients: usize,
    shared: usize,
    layers: usize,
) -> (Option<Spread>, Option<Spread>) {
    let cable = Cable::new(None);
    let upstream = Upstream::start(ground, cable.far(), Cable::FAR);
    let ours = Cache::portolan(ground, &cable);
    let mut source = Source::new(50 + clients as u64, plan.large);
    let images: Vec<Image> =
        (0..shared).map(|number| fresh(&upstream, &mut source, layers, &format!("crowd-{number}"))).collect();
    let way = Way { name: "Portolan", addr: ours.addr, prefix: "hub/" };
    let (before, done) = (cable.came(), AtomicBool::new(false));
    let peak = std::thread::scope(|scope| {
        let sampler = scope.spawn(|| {
            let mut peak = 0;
            while !done.load(Ordering::Acquire) {
                peak = peak.max(process::anonymous(&[ours.pid]));
                std::thread::park_timeout(Duration::from_millis(20));
            }
            peak
        });
        let clients: Vec<_> = (0..clients)
            .map(|client| {
                let (number, way, cable) = (client % shared, &way, &cable);
                let image = &images[number];
                scope.spawn(move || pull(cable.near(), way, &format!("crowd-{number}"), image))
            })
            .collect();
        let outcomes: Vec<_> = clients.into_iter().map(|client| client.join().expect("a client")).collect();
        done.store(true, Ordering::Release);
        outcomes.into_iter().for_each(|outcome| assert!(outcome.is_ok(), "the image comes"));
        sampler.join().expect("the sampler")
    });
    let times = (cable.came() - before) as f64 / (shared * layers * plan.large) as f64;
    let of = |value: f64| Spread::of(std::iter::once(value));
    (of(peak as f64 / f64::from(1 << 20)), of(times))
}
