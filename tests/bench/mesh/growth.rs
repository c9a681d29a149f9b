//! The disk cost of pushes at a site that pulls nothing, and that site's writes while idle.
//!
//! The hub and that site are real nodes. The other sites are members in this process.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tests::node::TestNode;
use tests::{push, wait};

use super::{GATHERED, at_home, invite, mesh, sees, simulated};
use crate::contest::Spread;
use crate::plan::Plan;
use crate::process;
use crate::report::{Bar, Report};
use crate::server::Ground;

const REPOSITORY: &str = "app/ci";
const PUSHERS: usize = 8;

/// The pushes come in this many parts, each followed by a snapshot.
const PARTS: usize = 6;

/// A fifth of what version 0.2.0 takes for a push, in KB: without snapshots, and with its three.
const BARS: [f64; 2] = [4.45, 10.1];

pub(super) fn growth(ground: &Ground, plan: &Plan, report: &mut Report) {
    let (sites, pushes, quiet) = if plan.quick { (4, 600, 4) } else { (40, 9000, 40) };
    let quiet = Duration::from_secs(quiet);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let hub = at_home(ground, "hub", None);
    let mut invitations = invite(&hub, sites - 1).into_iter();
    let mut edge = at_home(ground, "edge", invitations.next());
    let images = simulated::Images::new(Vec::new());
    let others: Vec<simulated::Site> = (1..)
        .zip(invitations)
        .map(|(number, token)| runtime.block_on(simulated::Site::join(number, &token, &images)))
        .collect();
    wait::until("all sites", GATHERED, || sees(&edge, sites).then_some(()));

    push::project(&hub.admin(), "app", true);
    let layers: Vec<Vec<u8>> = (0..10).map(|number| vec![number; 1000]).collect();
    let layers: Vec<&[u8]> = layers.iter().map(Vec::as_slice).collect();
    for layer in &layers {
        push::blob(&hub.admin(), REPOSITORY, layer);
    }
    for part in 0..PARTS {
        let end = (part + 1) * pushes / PARTS;
        push_images(&hub, &layers, part * pushes / PARTS..end);
        wait::until("the pushes at the edge", GATHERED, || (counts(&edge)["tags"] == end).then_some(()));
        edge.cli(&["snapshot"]).expect_success();
        eprintln!("  {end} pushes");
    }
    wait::until("the same records everywhere", GATHERED, || {
        let all = u64::from_str_radix(mesh(&hub)["fingerprint"].as_str()?, 16).ok();
        others.iter().all(|site| runtime.block_on(site.fingerprint()) == all).then_some(())
    });
    // Older versions fetch every manifest and configuration.
    let mut before = Value::Null;
    while std::mem::replace(&mut before, counts(&edge)) != before {
        std::thread::sleep(quiet / 2);
    }

    let what = format!("{pushes} pushes among {sites} sites, at one that pulls nothing");
    let size = |name: &str| on_disk(&edge.data().join(name)) as f64 / 1e6;
    let [meta, blobs, snapshots] = ["meta.redb", "blobs", "snapshots"].map(size);
    let other = (size("") - size("ballast") - meta - blobs - snapshots).max(0.0);
    report.note(format!(
        "{what}: meta.redb {meta:.1} MB, blobs {blobs:.1} MB, snapshots {snapshots:.1} MB, other files but the ballast \
         {other:.1} MB"
    ));
    let one = |figure: f64| Spread::of(std::iter::once(figure));
    let per_push = |megabytes: f64| one(megabytes * 1000.0 / pushes as f64);
    report.bar(&what, "metadata and blobs, per push", Bar::AtMost(BARS[0]), " KB", per_push(meta + blobs));
    report.bar(&what, "the same with snapshots", Bar::AtMost(BARS[1]), " KB", per_push(meta + blobs + snapshots));
    let against = format!("written in {} quiet seconds, with snapshots and gc due", quiet.as_secs());
    report.bar(&what, &against, Bar::AtMost(0.0), " KB", written_while_quiet(&mut edge, sites, quiet).and_then(one));
    others.iter().for_each(|site| runtime.block_on(site.leave()));
}

/// KB that a node writes in a time in which nothing happens, and its hourly jobs are due several times.
fn written_while_quiet(node: &mut TestNode, sites: usize, quiet: Duration) -> Option<f64> {
    let every = format!("{}s", quiet.as_secs() / 4);
    let keys =
        [("STORAGE__SNAPSHOT_EVERY", &*every), ("GC__EVERY", &every), ("SCRUB__EVERY", "0s"), ("LOG__FILTER", "error")];
    node.stop();
    node.setup_mut().environment.extend(keys.map(|(key, value)| (format!("PORTOLAN__{key}"), value.to_owned())));
    node.restart();
    wait::until("all sites", GATHERED, || sees(node, sites).then_some(()));
    // It saves the addresses of new neighbours first.
    std::thread::sleep(2 * quiet);
    let before = process::disk_written(node.id())?;
    std::thread::sleep(quiet);
    Some((process::disk_written(node.id())? - before) as f64 / 1000.0)
}

/// Images as a build server pushes them: shared layers, and a configuration and a tag of their own.
fn push_images(hub: &TestNode, layers: &[&[u8]], numbers: std::ops::Range<usize>) {
    std::thread::scope(|scope| {
        for pusher in 0..PUSHERS {
            let numbers = numbers.clone().skip(pusher).step_by(PUSHERS);
            scope.spawn(move || {
                let (admin, history) = (hub.admin(), vec!["x".repeat(120); 40]);
                for number in numbers {
                    let config = json!({ "architecture": "amd64", "os": "linux", "n": number, "history": history });
                    let config = config.to_string().into_bytes();
                    push::blob(&admin, REPOSITORY, &config);
                    let manifest = push::image_manifest(&config, layers).to_string();
                    push::manifest(&admin, REPOSITORY, &format!("build-{number:08}"), manifest.as_bytes()).expect(201);
                }
            });
        }
    });
}

fn counts(node: &TestNode) -> Value {
    let said = node.cli(&["status", "--output", "json"]).stdout();
    serde_json::from_str::<Value>(&said).expect("the status is JSON")["node"]["counts"].take()
}

/// Bytes of the blocks of a file, or of a folder with all in it. Unfinished files don't count.
fn on_disk(path: &Path) -> u64 {
    let below = std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let below = below.filter(|path| path.extension().is_none_or(|ending| ending != "part"));
    std::fs::symlink_metadata(path).map_or(0, |found| found.blocks() * 512)
        + below.map(|path| on_disk(&path)).sum::<u64>()
}
