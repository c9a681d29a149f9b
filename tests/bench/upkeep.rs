//! Small pulls beside a node's background work: a scrub, a garbage collection, and a new site that syncs all records.
//! Each measurement ends with that work, so that quiet seconds do not improve it.

use std::io;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tests::node::{Setup, TestNode};
use tests::{port, wait};

use crate::client::Client;
use crate::contest::Spread;
use crate::data::{Blob, Image, Source};
use crate::load::Sample;
use crate::plan::{Plan, Row};
use crate::pull::{SMALL_BLOBS, SMALL_CLIENTS, ends_in, fill_manifests, repeat_until};
use crate::push::{fill, push_all};
use crate::report::{Bar, Report};
use crate::server::Contestant::Portolan;
use crate::server::{Ground, Server, Variant};

/// The time for which a blob may lack a manifest before it is garbage.
const LEASE: Duration = Duration::from_secs(2);

/// Measures the row if the plan wants it.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) -> io::Result<()> {
    if !plan.wants(Row::Upkeep) {
        return Ok(());
    }
    plan.announce(Row::Upkeep);
    let lease = format!("{}s", LEASE.as_secs());
    let environment = vec![
        ("PORTOLAN__MESH__LISTEN".into(), format!("127.0.0.1:{}", port::free())),
        ("PORTOLAN__GC__BLOB_LEASE".into(), lease.clone()),
        ("PORTOLAN__GC__EXISTS_LEASE".into(), lease),
    ];
    let server = Server::start_as(ground, "upkeep", Portolan, &Variant { tls: None, environment })?;
    let blobs = Source::new(12, plan.small).blobs(SMALL_BLOBS);
    for (tag, layers) in [("small", blobs.clone()), ("scrubbed", Source::new(13, plan.cold).blobs(16))] {
        let image = Image::over(layers);
        fill(&server, &image.blobs)?;
        Client::connect(&server)?.push_manifest(&image.manifest, tag, &[])?;
    }
    fill_manifests(&server, plan.manifests)?;
    let command = |words: &[&str]| {
        let mut command = Command::new(&ground.portolan);
        let output = command.arg("--data").arg(&server.data).args(["--output", "json"]).args(words).output()?;
        serde_json::from_slice::<serde_json::Value>(&output.stdout)
            .ok()
            .filter(|_| output.status.success())
            .ok_or_else(|| io::Error::other(String::from_utf8_lossy(&output.stderr).into_owned()))
    };
    let mut garbage = Source::new(14, plan.small);
    let mut growth = [Vec::new(), Vec::new(), Vec::new()];
    for round in 0..plan.rounds {
        push_all(&server, 16, &garbage.blobs(2 * plan.pushes), plan.style)?;
        std::thread::sleep(LEASE);
        let quiet = pull(&server, &blobs, &ends_in(plan.seconds))?.p99();
        let invitation = command(&["mesh", "invite", &format!("new-{round}")])?;
        let token = invitation["token"].as_str().unwrap_or_default().to_owned();
        let work: [&(dyn Fn() -> io::Result<()> + Sync); 3] =
            [&|| command(&["gc"]).map(drop), &|| command(&["scrub"]).map(drop), &|| {
                join(ground, &token, plan.manifests);
                Ok(())
            }];
        for (work, growth) in work.into_iter().zip(&mut growth) {
            growth.push(pull_beside(&server, plan, &blobs, work)?.p99() / quiet);
        }
    }
    for (name, growth) in ["a garbage collection", "a scrub", "a newcomer"].into_iter().zip(growth) {
        let what = format!("GET {} blob, {SMALL_CLIENTS} connections, beside {name}", Plan::size(plan.small));
        report.bar(&what, "p99 / quiet p99", Bar::AtMost(3.0), " ×", Spread::of(growth.into_iter()));
    }
    server.remove()
}

/// Starts a site that joins, and ends it when it has the tags.
fn join(ground: &Ground, token: &str, tags: usize) {
    let node = TestNode::with(Setup {
        config: "[mesh]\nlisten = \"127.0.0.1:0\"\n".into(),
        environment: vec![("PORTOLAN__MESH__JOIN".into(), token.into())],
        program: Some(ground.portolan.clone()),
        ..Setup::default()
    });
    wait::until("the newcomer's tags", Duration::from_secs(300), || {
        std::thread::sleep(Duration::from_millis(200));
        let status = node.cli(&["status", "--output", "json"]).expect_success().stdout();
        let status: serde_json::Value = serde_json::from_str(&status).ok()?;
        (status["node"]["counts"]["tags"].as_u64()? >= tags as u64).then_some(())
    });
}

fn pull(server: &Server, blobs: &[Blob], is_over: &(impl Fn(std::time::Instant) -> bool + Sync)) -> io::Result<Sample> {
    repeat_until(server, SMALL_CLIENTS, is_over, |client, number| client.pull_blob(&blobs[number % blobs.len()], None))
}

fn pull_beside(
    server: &Server,
    plan: &Plan,
    blobs: &[Blob],
    work: &(dyn Fn() -> io::Result<()> + Sync),
) -> io::Result<Sample> {
    let (is_done, is_late) = (AtomicBool::new(false), ends_in(plan.seconds));
    std::thread::scope(|scope| {
        let working = scope.spawn(|| {
            let outcome = work();
            is_done.store(true, Ordering::Release);
            outcome
        });
        let sample = pull(server, blobs, &|now| is_done.load(Ordering::Acquire) || is_late(now));
        working.join().unwrap_or_else(|_| Err(io::Error::other("the work panicked"))).and(sample)
    })
}
