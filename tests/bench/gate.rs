//! The cost of a gate for a pull: the same requests without a gate, and under one that requires a signature and
//! evaluates 1,000 findings.

use std::io;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use protocol::Digest;
use serde_json::{Value, json};
use signatures::{BUNDLE_MEDIA_TYPE, StatementKey, VULN_PREDICATE};

use crate::client::Client;
use crate::contest::{Field, Spread};
use crate::data::{Image, Source};
use crate::load::{Tally, drive, now};
use crate::plan::{Plan, Row};
use crate::push::fill;
use crate::report::{Bar, Report};
use crate::server::Contestant::Portolan;
use crate::server::{Ground, PASSWORD, REPOSITORY, Server};

const TAG: &str = "latest";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const FINDINGS: usize = 1000;

fn order(server: &Server, method: &str, target: &str, kind: &str, body: &[u8]) -> io::Result<()> {
    let basic = format!("Basic {}", STANDARD.encode(format!("admin:{PASSWORD}")));
    Client::connect(server)?.ask(method, target, &[("Authorization", &basic), ("Content-Type", kind)], body)
}

fn administer(server: &Server, method: &str, path: &str, body: &Value) -> io::Result<()> {
    order(server, method, &format!("/api/v2.0{path}"), "application/json", body.to_string().as_bytes())
}

/// Attaches a statement of `key` to the image.
fn attest(server: &Server, image: &Image, key: &StatementKey, kind: &str, predicate: &Value) -> io::Result<()> {
    let descriptor =
        |kind: &str, bytes: &[u8]| json!({ "mediaType": kind, "digest": Digest::sha256(bytes), "size": bytes.len() });
    let bundle = key.attest(REPOSITORY, &Digest::sha256(&image.manifest), kind, predicate);
    for blob in [b"{}".as_slice(), &bundle] {
        let target = format!("/v2/{REPOSITORY}/blobs/uploads/?digest={}", Digest::sha256(blob));
        order(server, "POST", &target, "application/octet-stream", blob)?;
    }
    let manifest = json!({
        "schemaVersion": 2, "mediaType": MANIFEST, "artifactType": BUNDLE_MEDIA_TYPE,
        "config": descriptor("application/vnd.oci.empty.v1+json", b"{}"),
        "layers": [descriptor(BUNDLE_MEDIA_TYPE, &bundle)], "subject": descriptor(MANIFEST, &image.manifest),
    });
    let manifest = manifest.to_string().into_bytes();
    order(server, "PUT", &format!("/v2/{REPOSITORY}/manifests/{}", Digest::sha256(&manifest)), MANIFEST, &manifest)
}

fn prepare(server: &Server, image: &Image) -> io::Result<()> {
    fill(server, &image.blobs)?;
    Client::connect(server)?.push_manifest(&image.manifest, TAG, &[])?;
    let project = REPOSITORY.split('/').next().unwrap_or_default();
    administer(server, "PUT", &format!("/projects/{project}"), &json!({ "metadata": { "public": "true" } }))?;
    let key = StatementKey::from_seed(&[7; 32]).map_err(io::Error::other)?;
    let entry = json!({ "scope": "g", "name": "ci", "material": key.public_pem(), "purposes": ["image", "verdict"] });
    administer(server, "POST", "/mesh/trust-entries", &entry)?;
    attest(server, image, &key, "https://sigstore.dev/cosign/sign/v1", &json!({}))?;
    // None has a fix, so the gate evaluates each and lets the image pass.
    let finding = |n| json!({ "VulnerabilityID": format!("CVE-2099-{n}"), "PkgName": "p", "InstalledVersion": "1", "Severity": "HIGH" });
    let result = json!({ "SchemaVersion": 2, "Results": [{ "Vulnerabilities": (0..FINDINGS).map(finding).collect::<Vec<_>>() }] });
    let scanner = json!({ "uri": "pkg:github/aquasecurity/trivy", "version": "1", "result": result });
    let metadata = json!({ "scanFinishedOn": "2026-01-01T00:00:00Z" });
    attest(server, image, &key, VULN_PREDICATE, &json!({ "scanner": scanner, "metadata": metadata }))
}

/// The median time of an anonymous request of one client, in microseconds.
fn median(server: &Server, target: &str, length: Duration) -> io::Result<f64> {
    let (mut client, mut times, until) = (Client::connect(server)?, Vec::new(), now() + length);
    while now() < until {
        let start = now();
        client.ask("GET", target, &[], b"")?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times.get(times.len() / 2).map_or(0.0, |time| time.as_secs_f64() * 1e6))
}

/// Measures the row if the plan wants it.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    if !plan.wants(Row::Gate) {
        return Ok(());
    }
    plan.announce(Row::Gate);
    let image = Image::over(Source::new(6, 2048).blobs(4));
    let mut field = Field::start(ground, "gate", &[Portolan]);
    field.prepare(|server| prepare(server, &image));
    let targets =
        [format!("/v2/{REPOSITORY}/manifests/{TAG}"), format!("/v2/{REPOSITORY}/blobs/{}", image.blobs[0].digest)];
    let gate =
        json!({ "scope": "g", "name": "all", "mode": "enforce", "signed": ["ci"], "severity": "low", "fixable": true });
    let (mut added, mut gates) = ([Vec::new(), Vec::new()], 0);
    let rounds = field.rounds(
        plan.rounds,
        |_| true,
        |_, server| {
            let medians =
                || targets.iter().map(|target| median(server, target, plan.seconds)).collect::<io::Result<Vec<_>>>();
            let without = medians()?;
            administer(server, "POST", "/mesh/gates", &gate)?;
            for ((added, with), without) in added.iter_mut().zip(medians()?).zip(without) {
                added.push(with - without);
            }
            gates += 1;
            administer(server, "DELETE", &format!("/mesh/gates/{gates}"), &Value::Null)?;
            drive(server, 1, |_, _| Ok(Tally::default()))
        },
    );
    if let Some(failure) = rounds.first().and_then(|series| series.failure.as_ref()) {
        report.failure(failure);
    }
    for (what, added) in ["GET manifest by tag, one client", "GET 2 KiB blob, one client"].into_iter().zip(added) {
        report.bar(what, "p50 under a gate, less p50 without", Bar::AtMost(50.0), " µs", Spread::of(added.into_iter()));
    }
    field.remove()
}
