//! The footprint of a node: its memory and its time to start. Each figure is taken on a fresh process.

use std::fs::{self, File};
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rustix::fs::{Advice, fadvise};
use rustix::process::Signal;

use crate::client::Client;
use crate::contest::Spread;
use crate::data::{Blob, Image, Source};
use crate::load::{Sample, Tally, clients, drive, now};
use crate::plan::{Plan, Row};
use crate::process;
use crate::push::{fill, push_all};
use crate::report::{Bar, Report};
use crate::server::Contestant::Portolan;
use crate::server::{Ground, Server};

/// The number of concurrent pulls, and of pushes, in the memory row.
pub(crate) const AT_ONCE: usize = 64;
/// The time without requests after which a node counts as idle.
const IDLE: Duration = Duration::from_secs(3);
/// Clients that make the tags.
const TAGGERS: usize = 16;
/// Tags set by one request, where the server takes several.
const TAGS_A_REQUEST: usize = 10;

/// The row `idle`. The nodes of all rounds run side by side.
pub(crate) fn idle(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Idle);
    let portolan = ground.dir.join("portolan");
    let size = fs::copy(&ground.portolan, &portolan)?;
    report.note(format!("The program has {} MB", size / 1_000_000));
    let ground = Ground { dir: ground.dir.clone(), portolan, against: None };
    for what in ["idle, the program just installed", "idle, the program read from the disk"] {
        let servers = (0..plan.rounds).map(|round| Server::start(&ground, &format!("idle-{round}"), Portolan));
        let servers = servers.collect::<io::Result<Vec<_>>>()?;
        for server in &servers {
            tag_one(server)?;
            Client::connect(server)?.pull_manifest("last")?;
        }
        std::thread::sleep(IDLE);
        let mib = |bytes: fn(&[u32]) -> u64| {
            Spread::of(servers.iter().map(|server| bytes(&server.pids()) as f64 / 1024.0 / 1024.0))
        };
        report.bar(what, "resident memory", Bar::AtMost(48.0), " MiB", mib(process::resident));
        if let Some(anonymous) = mib(process::anonymous) {
            report.note(format!("{what}: {:.1} MiB are anonymous", anonymous.median));
        }
        servers.into_iter().try_for_each(Server::remove)?;
        let program = File::open(&ground.portolan)?;
        program.sync_all()?;
        fadvise(&program, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// The row `memory`.
pub(crate) fn memory(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Memory);
    let mut bar = |what: &str, limit: f64, sample: &Sample| {
        let peak = Spread::of(std::iter::once(sample.anonymous_mib()));
        report.bar(what, "anonymous memory, peak", Bar::AtMost(limit), " MiB", peak);
    };
    let pulls = format!("{AT_ONCE} pulls of {}", Plan::size(plan.large));
    if plan.wants_case(&pulls) {
        let server = Server::start(ground, "pulls", Portolan)?;
        let (server, sample) = pull_at_once(ground, server, &Source::new(8, plan.large).blob())?;
        bar(&pulls, 48.0, &sample);
        server.remove()?;
    }
    let pushes = format!("{AT_ONCE} pushes of {}", Plan::size(plan.weighed));
    if plan.wants_case(&pushes) {
        let server = Server::start(ground, "pushes", Portolan)?;
        let sample = push_all(&server, AT_ONCE, &Source::new(9, plan.weighed).blobs(AT_ONCE), plan.style)?;
        bar(&pushes, 80.0, &sample);
        server.remove()?;
    }
    Ok(())
}

/// Pushes the blob to one process and pulls it from the next, so that the push does not affect the memory measured.
fn pull_at_once(ground: &Ground, server: Server, blob: &Blob) -> io::Result<(Server, Sample)> {
    fill(&server, std::slice::from_ref(blob))?;
    server.settle()?;
    let server = server.restart(ground, Signal::TERM)?;
    let sample = drive(&server, AT_ONCE, |_, client| {
        let start = now();
        let mut tally = Tally::default();
        let bytes = client.pull_blob(blob, None)?;
        tally.finished(start, bytes);
        Ok(tally)
    })?;
    Ok((server, sample))
}

/// The row `start`: a node with many tags, after a clean stop and after a kill.
pub(crate) fn start(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::Start);
    let mut server = Server::start(ground, "start", Portolan)?;
    tag(&server, plan.tags)?;
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..plan.rounds {
        for (signal, times) in [Signal::TERM, Signal::KILL].into_iter().zip(&mut times) {
            server = server.restart(ground, signal)?;
            times.push(server.ready_after.as_secs_f64());
            // One more tag gives the killed node a recent commit, as if it had been busy.
            tag_one(&server)?;
        }
    }
    let counted = Client::connect(&server)?.count_tags()?;
    // `tag_one` writes the same tag each time.
    if counted != plan.tags + 1 {
        return Err(io::Error::other(format!("{counted} tags are there in place of {}", plan.tags + 1)));
    }
    let what = format!("start to ready, {} tags", plan.tags);
    for (figure, times) in ["after a clean end", "after kill -9"].into_iter().zip(times) {
        report.bar(&what, figure, Bar::AtMost(0.1), " s", Spread::of(times.into_iter()));
    }
    server.remove()
}

/// Pushes the blobs of a tiny image, but not its manifest.
fn small_image(server: &Server) -> io::Result<Image> {
    let image = Image::over(Source::new(10, 1024).blobs(1));
    fill(server, &image.blobs)?;
    Ok(image)
}

fn tag_one(server: &Server) -> io::Result<()> {
    let image = small_image(server)?;
    Client::connect(server)?.push_manifest(&image.manifest, "last", &[]).map(drop)
}

/// Gives one manifest `count` tags.
fn tag(server: &Server, count: usize) -> io::Result<()> {
    let image = small_image(server)?;
    let digest = image.digest().to_string();
    let next = AtomicUsize::new(0);
    clients(server, TAGGERS, |_, client| {
        loop {
            let first = next.fetch_add(TAGS_A_REQUEST, Ordering::Relaxed);
            if first >= count {
                return Ok(Tally::default());
            }
            let tags: Vec<String> = (first..count.min(first + TAGS_A_REQUEST)).map(|n| format!("tag-{n}")).collect();
            // A server that doesn't know `?tag=` ignores it: then each tag is put by itself.
            if client.push_manifest(&image.manifest, &digest, &tags)? != tags.len() {
                for tag in &tags {
                    client.push_manifest(&image.manifest, tag, &[])?;
                }
            }
        }
    })
    .map(drop)
}
