//! The rows of a single node with a bucket. Each has a SeaweedFS of its own, in a network namespace without a route out.

use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use tests::engines::{self, BUCKET, ObjectStore};
use tests::net::Space;
use tests::web::Web;

use crate::client::PushStyle;
use crate::contest::{Field, Spread, ratio};
use crate::data::{Blob, Source};
use crate::load::{Sample, Tally, drive, now};
use crate::plan::{Plan, Row};
use crate::pull::plural;
use crate::push::push_all;
use crate::report::{Bar, Report, Unit};
use crate::server::Contestant::{Portolan, Registry};
use crate::server::{Ground, Server, Variant};

/// Clients that work at once.
pub(crate) const CLIENTS: usize = 16;

/// Measures the rows that the plan wants.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    with_store(ground, plan, Row::Bucket, |_, store| transfers(ground, plan, store, report))?;
    with_store(ground, plan, Row::BucketMemory, |_, store| memory(ground, plan, store, report))?;
    with_store(ground, plan, Row::BucketGc, |_, store| collection(ground, plan, store, report))
}

/// Runs `measure` in a namespace with an empty bucket, if the plan wants the row.
pub(crate) fn with_store(
    ground: &Ground,
    plan: &Plan,
    row: Row,
    measure: impl FnOnce(&Space, &ObjectStore) -> io::Result<()>,
) -> io::Result<()> {
    if !plan.wants(row) {
        return Ok(());
    }
    plan.announce(row);
    let space = engines::space();
    space.inside(|| measure(&space, &ObjectStore::start_in(&space, &ground.dir)))
}

/// The settings of servers with a bucket, and `more`.
pub(crate) fn variant(store: &ObjectStore, more: &[(&str, &str)]) -> Variant {
    let (mut environment, url) = (store.direct_environment(), store.url("site"));
    let own = [("PORTOLAN__STORAGE__BUCKET", url.as_str()), ("NO_PROXY", "127.0.0.1")];
    environment.extend(own.iter().chain(more).map(|&(name, value)| (name.to_owned(), value.to_owned())));
    Variant { tls: None, environment }
}

fn transfers(ground: &Ground, plan: &Plan, store: &ObjectStore, report: &mut Report) -> io::Result<()> {
    let aws: std::collections::BTreeMap<_, _> = store.direct_environment().into_iter().collect();
    // Without redirects, so that both servers carry the bytes.
    let storage = serde_json::json!({
        "s3": {
            "bucket": BUCKET, "region": aws["AWS_REGION"], "regionendpoint": aws["AWS_ENDPOINT_URL"], "secure": false,
            "accesskey": aws["AWS_ACCESS_KEY_ID"], "secretkey": aws["AWS_SECRET_ACCESS_KEY"],
        },
        "redirect": {"disable": true},
        "cache": {"blobdescriptor": "inmemory"},
    });
    let variant = variant(store, &[("REGISTRY_STORAGE", &storage.to_string())]);
    plan.warm(ground)?;
    let field = Field::start_as(ground, "bucket", &[Portolan, Registry], &variant);
    for (size, count, clients, unit) in [
        (plan.small, plan.pushes / 10, CLIENTS, Unit::Requests),
        (plan.layer, 6, 3, Unit::Bytes),
        (plan.weighed, 1, 1, Unit::Bytes),
    ] {
        let case = format!("{count} × {}, {clients} {}", Plan::size(size), plural(clients));
        if !plan.wants_case(&case) {
            continue;
        }
        let mut source = Source::new(20, size);
        let blobs: Vec<_> = (0..plan.rounds).map(|_| source.blobs(count)).collect();
        let pushes =
            field.rounds(plan.rounds, |_| true, |round, server| push_all(server, clients, &blobs[round], plan.style));
        let pulls = field.rounds(plan.rounds, |_| true, |round, server| pull_cold(server, clients, &blobs[round]));
        for (way, series, bar) in [("push into", pushes, 2.0), ("cold pull from", pulls, 1.0)] {
            let what = format!("{way} a bucket, {case}");
            let rate = ratio(&series, Portolan, Registry, Sample::per_second);
            report.bar(&what, "rate / docker-registry", Bar::AtLeast(bar), " ×", rate);
            report.figures(&what, unit, &series);
        }
    }
    field.remove()
}

/// Pulls each blob once, after its removal from the working copy.
fn pull_cold(server: &Server, clients: usize, blobs: &[Blob]) -> io::Result<Sample> {
    let before = bucket_reads(server);
    if server.who == Portolan {
        blobs.iter().try_for_each(|blob| fs::remove_file(server.blob_file(&blob.digest)))?;
        // The node keeps a file open for a second after any read.
        std::thread::sleep(Duration::from_secs(1));
    }
    server.settle()?;
    let sample = drive(server, clients, |index, client| {
        let mut tally = Tally::default();
        for blob in blobs.iter().skip(index).step_by(clients) {
            tally.finished(now(), client.pull_blob(blob, None)?);
        }
        Ok(tally)
    })?;
    if server.who == Portolan && bucket_reads(server) < before + blobs.len() {
        return Err(io::Error::other("some pulls were not cold"));
    }
    Ok(sample)
}

fn bucket_reads(server: &Server) -> usize {
    let metrics = Web::new(&format!("http://{}", server.addr), None).get("/metrics").text();
    let name = r#"portolan_bucket_requests_total{operation="get"} "#;
    metrics.lines().find_map(|line| line.strip_prefix(name)?.parse().ok()).unwrap_or(0)
}

fn memory(ground: &Ground, plan: &Plan, store: &ObjectStore, report: &mut Report) -> io::Result<()> {
    let server = Server::start_as(ground, "bucket-memory", Portolan, &variant(store, &[]))?;
    let sample = push_all(&server, CLIENTS, &Source::new(21, plan.pushed).blobs(CLIENTS), plan.style)?;
    let what = format!("{CLIENTS} pushes of {} into a bucket at once", Plan::size(plan.pushed));
    let peak = Spread::of([sample.anonymous_mib()].into_iter());
    report.bar(&what, "anonymous memory, peak", Bar::AtMost(256.0), " MiB", peak);
    report.note(format!("{what}: {:.0} s", sample.seconds()));
    server.remove()
}

/// The proxy before the bucket counts the requests.
fn collection(ground: &Ground, plan: &Plan, store: &ObjectStore, report: &mut Report) -> io::Result<()> {
    let mut variant = variant(store, &[("PORTOLAN__GC__BLOB_LEASE", "1ms"), ("PORTOLAN__GC__EXISTS_LEASE", "1ms")]);
    variant.environment.extend(store.environment());
    let server = Server::start_as(ground, "bucket-gc", Portolan, &variant)?;
    push_all(&server, 4 * CLIENTS, &Source::new(22, 64).blobs(plan.tags), PushStyle::Monolithic)?;
    store.proxy.requests();
    let start = now();
    let output =
        Command::new(&ground.portolan).arg("--data").arg(&server.data).args(["gc", "--now", "--yes"]).output()?;
    let (took, requests, left) = (start.elapsed(), store.proxy.requests(), store.objects("site/blobs/sha256").len());
    if left > 0 || !output.status.success() {
        return Err(io::Error::other(format!("the collection left {left} objects: {output:?}")));
    }
    let deletes = requests.iter().filter(|request| request.to_lowercase().contains("delete")).count();
    let what = format!("collection of {} blobs in a bucket", plan.tags);
    report.bar(&what, "delete requests", Bar::AtMost(200.0), "", Spread::of([deletes as f64].into_iter()));
    report.note(format!("{what}: {took:.0?}, {} requests of any kind", requests.len()));
    server.remove()
}
