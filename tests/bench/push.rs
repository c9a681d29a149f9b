//! The push rows: one very large blob, many small ones, and whole images. Every round pushes new bytes, so that no
//! server can deduplicate them.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::client::{Client, PushStyle};
use crate::contest::{Field, Spread};
use crate::data::{Blob, Image, Source};
use crate::load::{Sample, Tally, clients, now, weigh};
use crate::plan::{Plan, Row};
use crate::report::{Bar, Report, Unit};
use crate::server::Contestant::{Portolan, Registry, SyncingZot, Zot};
use crate::server::{Ground, Server};
use crate::syncs;

/// Clients of the small push row.
const CLIENTS: usize = 16;
/// Layers of an image.
const LAYERS: usize = 12;
/// Layers that are pushed at once.
const LAYER_CONCURRENCY: usize = 3;
/// Images of a timed turn. One alone takes too little time to be measured well.
const IMAGES: usize = 4;

/// The row `push-large`.
pub(crate) fn large(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::PushLarge);
    let blobs = Source::new(5, plan.pushed).blobs(plan.rounds);
    plan.warm(ground)?;
    let field = Field::start(ground, "push", plan.contestants(&[Portolan, Registry]));
    let series =
        field.rounds(plan.rounds, |_| true, |round, server| push_all(server, 1, &blobs[round..=round], plan.style));
    let what = format!("push one {} blob, durable", Plan::size(plan.pushed));
    report.comparison(&what, Unit::Bytes, None, &series);
    field.remove()
}

/// The row `push-small`.
pub(crate) fn small(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::PushSmall);
    let mut source = Source::new(6, plan.small);
    let blobs: Vec<_> = (0..plan.rounds).map(|_| source.blobs(plan.pushes)).collect();
    plan.warm(ground)?;
    let field = Field::start(ground, "push", plan.contestants(&[Portolan, Zot, SyncingZot]));
    let series =
        field.rounds(plan.rounds, |_| true, |round, server| push_all(server, CLIENTS, &blobs[round], plan.style));
    let what = format!("push {} blobs of {}, {CLIENTS} clients, durable", plan.pushes, Plan::size(plan.small));
    report.comparison(&what, Unit::Requests, None, &series);
    field.remove()
}

const fn layer_size(plan: &Plan) -> usize {
    plan.layer / 4
}

/// The peak disk usage of the row `push-image`: the timed and the traced images at three registries.
pub(crate) const fn image_disk(plan: &Plan) -> usize {
    3 * (plan.rounds * (IMAGES + 1) + 1) * LAYERS * layer_size(plan)
}

/// The row `push-image`.
pub(crate) fn image(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    plan.announce(Row::PushImage);
    let mut source = Source::new(12, layer_size(plan));
    let mut images = |count: usize| Vec::from_iter((0..count).map(|_| Image::over(source.blobs(LAYERS))));
    let first = images(1);
    let timed = images(plan.rounds * IMAGES);
    let traced = images(plan.rounds);
    plan.warm(ground)?;
    let mut field = Field::start(ground, "push", plan.contestants(&[Portolan, Zot, SyncingZot]));
    // The first push also logs in and creates the repository.
    field.prepare(|server| push_images(server, &first, plan.style).map(drop));
    let timed_turn = |round: usize, server: &Server| {
        let sample = push_images(server, &timed[round * IMAGES..][..IMAGES], plan.style);
        server.settle().and(sample)
    };
    let series = field.rounds(plan.rounds, |_| true, timed_turn);
    let what = format!("push {LAYERS} layers of {}, {LAYER_CONCURRENCY} at a time", Plan::size(layer_size(plan)));
    report.against(&what, Unit::Bytes, Some(Bar::AtLeast(1.5)), &series, SyncingZot);
    report.against(&what, Unit::Bytes, None, &series, Zot);
    report.figures(&what, Unit::Bytes, &series);

    let mut counts = Vec::new();
    let traced_turn = |round: usize, server: &Server| {
        let push = || push_images(server, &traced[round..=round], plan.style);
        let (count, sample) = syncs::of_process(server.pids()[0], push)?;
        counts.push((server.who, count as f64));
        Ok(sample)
    };
    for series in field.rounds(plan.rounds, |_| true, traced_turn) {
        let figure = format!("syncs of {}", series.who.name());
        let result = Spread::of(counts.iter().filter(|(who, _)| *who == series.who).map(|(_, count)| *count));
        if series.who == Portolan {
            report.bar(&what, &figure, Bar::AtMost(35.0), "", result);
        } else {
            report.figure(&what, &figure, result);
        }
        if let Some(failure) = &series.failure {
            report.failure(&format!("{}: {failure}", series.who.name()));
        }
    }
    field.remove()
}

/// Pushes the images one after another, each under a tag of its own; one latency is one whole image.
fn push_images(server: &Server, images: &[Image], style: PushStyle) -> io::Result<Sample> {
    weigh(server, || {
        let mut tally = Tally::default();
        for image in images {
            let start = now();
            let (layers, config) = image.blobs.split_at(LAYERS);
            let bytes = push_blobs(server, LAYER_CONCURRENCY, layers, style)?.bytes;
            push_blobs(server, 1, config, style)?;
            Client::connect(server)?.push_manifest(&image.manifest, &image.digest().hex(), &[])?;
            tally.finished(start, bytes);
        }
        Ok(tally)
    })
}

/// Measures [`push_blobs`], and then syncs what the server has left unwritten.
pub(crate) fn push_all(server: &Server, connections: usize, blobs: &[Blob], style: PushStyle) -> io::Result<Sample> {
    let sample = weigh(server, || push_blobs(server, connections, blobs, style));
    server.settle()?;
    sample
}

/// Pushes the blobs, shared out among `connections` clients as each becomes free; one latency is one whole push.
fn push_blobs(server: &Server, connections: usize, blobs: &[Blob], style: PushStyle) -> io::Result<Tally> {
    let next = AtomicUsize::new(0);
    clients(server, connections, |_, client| {
        let mut tally = Tally::default();
        while let Some(blob) = blobs.get(next.fetch_add(1, Ordering::Relaxed)) {
            let start = now();
            client.push_blob(blob, style)?;
            tally.finished(start, blob.len());
        }
        Ok(tally)
    })
}

/// Fills a server with one client, outside any measurement.
pub(crate) fn fill(server: &Server, blobs: &[Blob]) -> io::Result<()> {
    let mut client = Client::connect(server)?;
    blobs.iter().try_for_each(|blob| client.push_blob(blob, PushStyle::Streamed))
}
