//! The latency of probes and pulls while 50 anonymous clients keep requesting the costliest lists.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use storage::meta::redb::Fill;

use crate::client::Client;
use crate::contest::Spread;
use crate::data::{Blob, Image, MANIFEST, Source};
use crate::listings;
use crate::load::{Sample, Tally, clients, now, weigh};
use crate::plan::{Plan, Row};
use crate::push::fill;
use crate::report::{Bar, Report};
use crate::server::Contestant::Portolan;
use crate::server::{Ground, PASSWORD, REPOSITORY, Server};

/// Anonymous clients at once.
const STRANGERS: usize = 50;
const TAG: &str = "latest";
/// The number of the image's referrers, and the size of each: 3 MiB in all.
const ACCESSORIES: (usize, usize) = (100, 30 * 1024);

/// Measures the row if the plan wants it.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    if !plan.wants(Row::Surveys) {
        return Ok(());
    }
    plan.announce(Row::Surveys);
    let artifacts = if plan.quick { 200 } else { 10_000 };
    let data = ground.dir.join("surveys-Portolan").join("data");
    listings::write(&data, Fill { projects: 4, repositories: 2, artifacts })?;
    let server = Server::start(ground, "surveys", Portolan)?;
    let image = push(&server)?;
    let lists = costliest(&image);
    let manifest = format!("/v2/{REPOSITORY}/manifests/{TAG}");
    let what = format!("beside {STRANGERS} anonymous clients with the ten costliest lists ({artifacts} artifacts)");
    let mut peaks = Vec::new();
    for (name, target) in [("/livez", "/livez"), ("GET manifest by tag", &manifest)] {
        let mut ratios = Vec::new();
        for _ in 0..plan.rounds {
            let quiet = weigh(&server, || ask(&server, plan, target))?;
            let busy = beside(&server, &lists, || weigh(&server, || ask(&server, plan, target)))?;
            report.note(format!("{name}, {what}: p99 {:.2} ms, quiet {:.2} ms", busy.p99(), quiet.p99()));
            ratios.push(busy.p99() / quiet.p99());
            peaks.push(busy.anonymous_mib());
        }
        report.bar(
            &format!("{name} {what}"),
            "p99 / quiet p99",
            Bar::AtMost(10.0),
            " ×",
            Spread::of(ratios.into_iter()),
        );
    }
    let peak = peaks.into_iter().fold(f64::NAN, f64::max);
    report.bar(&what, "anonymous memory, peak", Bar::AtMost(256.0), " MiB", Spread::of(std::iter::once(peak)));
    server.remove()
}

/// Returns costly list requests that anyone may send for a public project.
fn costliest(image: &Image) -> [String; 10] {
    let (api, digest) = ("/api/v2.0", image.digest());
    let (many, one) =
        (format!("{api}/projects/p00000/repositories/team%252Fapp-00/artifacts"), REPOSITORY.split_once('/'));
    let (project, name) = one.unwrap_or_default();
    let about = format!("{api}/projects/{project}/repositories/{name}/artifacts/{digest}/accessories");
    [
        format!("{many}?q=type%3DIMAGE&page_size=1"),
        format!("{many}?q=tags%3D~9&sort=size&page_size=100"),
        format!("{many}?q=base%3D*&sort=type&page_size=100"),
        format!("{many}?page=90&page_size=100"),
        format!("{about}?page_size=1"),
        format!("{about}?q=type%3Dsignature.cosign"),
        format!("/v2/{REPOSITORY}/referrers/{digest}"),
        format!("/v2/{REPOSITORY}/referrers/{digest}?artifactType=application/x.none"),
        format!("{api}/search?q=a"),
        format!("{api}/mesh/openapi.json"),
    ]
}

/// Repeats one request from one client for the time of a round.
fn ask(server: &Server, plan: &Plan, target: &str) -> io::Result<Tally> {
    let until = now() + plan.seconds;
    clients(server, 1, |_, client| {
        let mut tally = Tally::default();
        loop {
            let start = now();
            if start >= until {
                return Ok(tally);
            }
            client.ask("GET", target, &[], b"")?;
            tally.finished(start, 0);
        }
    })
}

/// Runs `work` while the anonymous clients send requests. A 429 counts as a response.
fn beside(server: &Server, lists: &[String], work: impl FnOnce() -> io::Result<Sample>) -> io::Result<Sample> {
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let strangers = scope.spawn(|| {
            clients(server, STRANGERS, |index, client| {
                let mut tally = Tally::default();
                for list in lists.iter().cycle().skip(index) {
                    if done.load(Ordering::Acquire) {
                        break;
                    }
                    let start = now();
                    client.ask_in_vain("GET", list, &[], b"", |status| status == 200 || status == 429)?;
                    tally.finished(start, 0);
                }
                Ok(tally)
            })
        });
        let sample = work();
        done.store(true, Ordering::Release);
        let asked = strangers.join().unwrap_or_else(|_| Err(io::Error::other("the strangers panicked")))?;
        if asked.latencies.is_empty() {
            return Err(io::Error::other("the strangers got no answer: this measured nothing"));
        }
        sample
    })
}

/// Pushes an image and its referrers to a public project.
fn push(server: &Server) -> io::Result<Image> {
    let image = Image::over(Source::new(11, 2048).blobs(4));
    let empty = Blob::of(b"{}".to_vec());
    fill(server, &image.blobs)?;
    fill(server, std::slice::from_ref(&empty))?;
    let mut client = Client::connect(server)?;
    client.push_manifest(&image.manifest, TAG, &[])?;
    let config = json!({ "mediaType": "application/vnd.oci.empty.v1+json", "digest": empty.digest, "size": 2 });
    let (count, length) = ACCESSORIES;
    for number in 0..count {
        let accessory = json!({
            "schemaVersion": 2, "mediaType": MANIFEST, "artifactType": "application/vnd.example.report",
            "config": config, "layers": [], "annotations": { "says": format!("{number:0length$}") },
            "subject": { "mediaType": MANIFEST, "digest": image.digest(), "size": image.manifest.len() },
        });
        let accessory = accessory.to_string().into_bytes();
        client.push_manifest(&accessory, &Blob::of(accessory.clone()).digest.to_string(), &[])?;
    }
    let authorization = format!("Basic {}", STANDARD.encode(format!("admin:{PASSWORD}")));
    let headers = [("Authorization", authorization.as_str()), ("Content-Type", "application/json")];
    let project = REPOSITORY.split('/').next().unwrap_or_default();
    client.ask("PUT", &format!("/api/v2.0/projects/{project}"), &headers, br#"{"metadata":{"public":"true"}}"#)?;
    Ok(image)
}
