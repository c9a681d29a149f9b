//! The pull rows: manifests, small and large blobs against nginx, and small blobs beside cold reads.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::fs::{Advice, fadvise};
use tests::tls::Authority;

use crate::client::Client;
use crate::contest::{Field, beside};
use crate::data::{Blob, Image, Source};
use crate::generator::{self, Load};
use crate::load::{Sample, Tally, clients, drive, now};
use crate::plan::{Plan, Row};
use crate::push::fill;
use crate::report::{Bar, Report, Unit};
use crate::server::Contestant::{Nginx, Portolan};
use crate::server::{Ground, Server, Variant};

/// The number of small blobs that the clients cycle through.
pub(crate) const SMALL_BLOBS: usize = 200;
/// Clients of the small blob rows.
pub(crate) const SMALL_CLIENTS: usize = 64;
/// Clients that read cold blobs beside them.
const COLD_CLIENTS: usize = 16;
/// Clients of the manifest row.
pub(crate) const MANIFEST_CLIENTS: usize = 16;
/// Clients of the large blob.
const LARGE_CLIENTS: [usize; 3] = [1, 16, 64];

/// The content of a row of small requests.
struct Objects<'a> {
    what: String,
    count: usize,
    /// The length of the shortest.
    length: usize,
    connections: usize,
    http2_bar: Option<Bar>,
    fill: &'a dyn Fn(&Server) -> io::Result<()>,
    path: &'a dyn Fn(&Server, usize) -> String,
}

/// The row `manifest`.
pub(crate) fn manifests(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Manifest);
    let count = plan.manifests / 5;
    let objects = Objects {
        what: format!("GET one of {count} manifests by tag"),
        count,
        length: 800,
        connections: MANIFEST_CLIENTS,
        http2_bar: Some(Bar::AtLeast(0.9)),
        fill: &|server| fill_manifests(server, count),
        path: &|server, number| server.manifest_target(&tag(number)),
    };
    small_requests(ground, plan, report, &objects)
}

/// The row `small`.
pub(crate) fn small(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Small);
    let blobs = Source::new(2, plan.small).blobs(SMALL_BLOBS);
    let objects = Objects {
        what: format!("GET {} blob", Plan::size(plan.small)),
        count: blobs.len(),
        length: plan.small,
        connections: SMALL_CLIENTS,
        http2_bar: None,
        fill: &|server| fill(server, &blobs),
        path: &|server, number| server.blob_target(&blobs[number].digest),
    };
    small_requests(ground, plan, report, &objects)
}

fn small_requests(ground: &Ground, plan: &Plan, report: &mut Report, objects: &Objects<'_>) -> io::Result<()> {
    let Objects { count, length, connections, .. } = *objects;
    for (protocol, tls, is_h2) in [("plain", false, false), ("TLS", true, false), ("HTTP/2", true, true)] {
        let what = format!("{}, {protocol}, {connections} connections", objects.what);
        if !plan.wants_case(&what) {
            continue;
        }
        let mut field = beside_nginx(ground, plan, tls);
        field.prepare(objects.fill);
        let round = |_, server: &Server| {
            // A prime step, so that successive requests are not for neighbours.
            let paths: Vec<_> = (0..count).map(|number| (objects.path)(server, number * 7919 % count)).collect();
            let load = Load { paths: &paths, connections, time: plan.seconds, body: length };
            if is_h2 { generator::h2load(server, &load) } else { generator::wrk(server, &load) }
        };
        let series = field.rounds(plan.rounds, |_| true, round);
        let bar = if is_h2 { objects.http2_bar } else { Some(Bar::AtLeast(1.0)) };
        report.comparison(&what, Unit::Requests, bar, &series);
        field.remove()?;
    }
    Ok(())
}

/// The row `large`.
pub(crate) fn large(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Large);
    let (field, blob) = with_large_blob(ground, plan, false);
    large_requests(&field, plan, report, "plain", |server, connections| {
        pull_until(server, connections, plan.seconds / 2, &blob)
    });
    field.remove()
}

/// The row `tls`.
pub(crate) fn large_over_tls(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Tls);
    let (field, blob) = with_large_blob(ground, plan, true);
    for (protocol, alpn) in [("TLS", "http/1.1"), ("HTTP/2", "h2")] {
        large_requests(&field, plan, report, protocol, |server, connections| {
            generator::ranges(server, alpn, &server.blob_target(&blob.digest), connections, 2 * plan.large)
        });
    }
    field.remove()
}

fn with_large_blob(ground: &Ground, plan: &Plan, tls: bool) -> (Field, Blob) {
    let (mut field, blob) = (beside_nginx(ground, plan, tls), Source::new(1, plan.large).blob());
    field.prepare(|server| {
        fill(server, std::slice::from_ref(&blob))?;
        server.settle()?;
        // The sizes of a file's cached pages depend on how it was written, so each is read anew in the same way.
        io::copy(&mut evict(server, &blob)?, &mut io::sink()).map(drop)
    });
    (field, blob)
}

fn large_requests(
    field: &Field,
    plan: &Plan,
    report: &mut Report,
    protocol: &str,
    pull: impl Fn(&Server, usize) -> io::Result<Sample>,
) {
    for connections in LARGE_CLIENTS {
        let what = format!("GET {} blob, {protocol}, {connections} {}", Plan::size(plan.large), plural(connections));
        if plan.wants_case(&what) {
            let series = field.rounds(plan.rounds, |_| true, |_, server| pull(server, connections));
            report.comparison(&what, Unit::Bytes, Some(Bar::AtLeast(1.0)), &series);
        }
    }
}

fn beside_nginx(ground: &Ground, plan: &Plan, tls: bool) -> Field {
    let variant = Variant { tls: tls.then(|| Arc::new(Authority::new())), ..Variant::default() };
    Field::start_as(ground, "pull", plan.contestants(&[Portolan, Nginx]), &variant)
}

/// The row `cold`. A round has a quiet turn and a disturbed one.
pub(crate) fn cold(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Cold);
    let (blobs, cold) =
        (Source::new(2, plan.small).blobs(SMALL_BLOBS), Source::new(3, plan.cold).blobs(plan.cold_blobs));
    let mut field = Field::start(ground, "cold", plan.contestants(&[Portolan]));
    field.prepare(|server| fill(server, &cold).and_then(|()| fill(server, &blobs)));
    let mut disturbed = Vec::new();
    let round = |_, server: &Server| -> io::Result<Sample> {
        let paths: Vec<_> = blobs.iter().map(|blob| server.blob_target(&blob.digest)).collect();
        let load = Load { paths: &paths, connections: SMALL_CLIENTS, time: plan.seconds, body: plan.small };
        let quiet = generator::wrk(server, &load)?;
        disturbed.push((server.who, pull_beside_cold(server, &load, &cold)?));
        Ok(quiet)
    };
    let quiet = field.rounds(plan.rounds, |_| true, round);
    let disturbed = beside(&quiet, disturbed);
    let what = format!("GET {} blob, {SMALL_CLIENTS} connections", Plan::size(plan.small));
    let what_beside = format!("{what}, beside {COLD_CLIENTS} cold readers");
    report.bar(&what_beside, "p99 / quiet p99", Bar::AtMost(3.0), " ×", disturbed[0].over(&quiet[0], Sample::p99));
    // The p99 would also stay low if nothing were cold, or the cold readers starved.
    let from_disk = disturbed[0].spread(Sample::disk_mib_per_second);
    report.bar(&what_beside, "read from the disk meanwhile", Bar::Above(0.0), " MiB/s", from_disk);
    report.figures(&format!("{what}, quiet"), Unit::Requests, &quiet);
    report.figures(&what_beside, Unit::Requests, &disturbed);
    field.remove()
}

/// Opens a blob's file, and drops it from the page cache.
fn evict(server: &Server, blob: &Blob) -> io::Result<File> {
    let file = File::open(server.blob_file(&blob.digest))?;
    fadvise(&file, 0, None, Advice::DontNeed)?;
    Ok(file)
}

pub(crate) fn tag(number: usize) -> String {
    format!("build-{number}")
}

/// Pushes different manifests of about 900 bytes, each with a tag.
pub(crate) fn fill_manifests(server: &Server, count: usize) -> io::Result<()> {
    let image = Image::over(Source::new(4, 2048).blobs(4));
    fill(server, &image.blobs)?;
    let manifest: serde_json::Value = serde_json::from_slice(&image.manifest)?;
    let pushed = clients(server, MANIFEST_CLIENTS, |index, client| {
        let mut manifest = manifest.clone();
        for number in (index..count).step_by(MANIFEST_CLIENTS) {
            manifest["annotations"] = serde_json::json!({ "build": number.to_string() });
            client.push_manifest(manifest.to_string().as_bytes(), &tag(number), &[])?;
        }
        Ok(Tally::default())
    });
    pushed.map(drop)
}

/// Returns a predicate that becomes true after `time`.
pub(crate) fn ends_in(time: Duration) -> impl Fn(Instant) -> bool + Sync {
    let until = now() + time;
    move |now| now >= until
}

pub(crate) fn plural(connections: usize) -> &'static str {
    if connections == 1 { "connection" } else { "connections" }
}

/// Has each client repeat a request until the time is over. A request in flight is finished.
pub(crate) fn repeat_until(
    server: &Server,
    connections: usize,
    is_over: &(impl Fn(Instant) -> bool + Sync),
    request: impl Fn(&mut Client<'_>, usize) -> io::Result<u64> + Sync,
) -> io::Result<Sample> {
    drive(server, connections, |index, client| {
        let mut tally = Tally::default();
        // Each client starts at a different offset.
        for number in index * 617.. {
            let start = now();
            if is_over(start) {
                break;
            }
            let bytes = request(client, number)?;
            tally.finished(start, bytes);
        }
        Ok(tally)
    })
}

/// Pulls `blob` until the time is over. The last transfer is then aborted: its bytes count, its latency does not.
fn pull_until(server: &Server, connections: usize, time: Duration, blob: &Blob) -> io::Result<Sample> {
    let until = now() + time;
    drive(server, connections, |_, client| {
        let mut tally = Tally::default();
        loop {
            let start = now();
            if start >= until {
                break;
            }
            let bytes = client.pull_as_range(blob, Some(until))?;
            if bytes == blob.len() {
                tally.finished(start, bytes);
            } else {
                tally.bytes += bytes;
            }
        }
        Ok(tally)
    })
}

/// Runs small pulls while other clients read blobs that they evicted from the page cache. Only the small pulls are
/// counted.
fn pull_beside_cold(server: &Server, load: &Load<'_>, cold: &[Blob]) -> io::Result<Sample> {
    let over = AtomicBool::new(false);
    let mut disturbance = Ok(Tally::default());
    let sample = std::thread::scope(|scope| {
        let reading = scope.spawn(|| {
            clients(server, COLD_CLIENTS, |index, client| {
                for blob in cold.iter().cycle().skip(index * cold.len() / COLD_CLIENTS) {
                    if over.load(Ordering::Acquire) {
                        break;
                    }
                    evict(server, blob)?;
                    client.pull_as_range(blob, None)?;
                }
                Ok(Tally::default())
            })
        });
        let sample = generator::wrk(server, load);
        over.store(true, Ordering::Release);
        disturbance = reading.join().unwrap_or_else(|_| Err(io::Error::other("a cold reader panicked")));
        sample
    });
    disturbance.and(sample)
}
