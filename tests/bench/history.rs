//! One node with the metadata of three years of 5,000 pushes a day, whose images are kept for 30 days. The engine writes
//! the rows in bulk while the node is stopped. Then the node cuts a window's records at once, and restores them.
#![expect(clippy::expect_used, reason = "the kit of the tests panics too, and a failed step ends the run")]

use std::cell::Cell;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base::os::{RealDisk, RealEntropy};
use base::workers::TaskScope;
use protocol::Timestamp;
use protocol::io::Entropy;
use serde_json::{Value, json};
use storage::meta::redb::{HistoryFill, MetaStore, OpenMetaStore};
use storage::{Health, identity};
use tests::node::{Setup, TestNode};
use tests::{port, push, wait};

use crate::contest::Spread;
use crate::load::now;
use crate::plan::{Plan, Row};
use crate::process;
use crate::report::{Bar, Report};
use crate::server::Ground;

/// The metadata, and its snapshots.
pub(crate) const DISK: u64 = 16 << 30;

const DAY: u64 = 86_400_000;

/// The timed starts at each age.
const STARTS: usize = 3;

/// The longest time for which pushes are measured beside a cut, and beside its undoing.
const CUT: Duration = Duration::from_secs(900);
const UNDO: Duration = Duration::from_secs(20);

/// Measures the row if the plan wants it.
pub(crate) fn run(ground: &Ground, plan: &Plan, report: &mut Report) {
    if !plan.wants(Row::History) {
        return;
    }
    plan.announce(Row::History);
    // The cut takes about as many records as the plan has. A quick run is a site with 1 % of the pushes.
    let daily = if plan.quick { 50 } else { (plan.records as u64 / 200).clamp(50, 50_000) };
    let data = ground.dir.join("history");
    std::fs::create_dir_all(&data).expect("the node's directory");
    // The blobs have no files, so a scrub would report them.
    let config =
        format!("[mesh]\nlisten = \"127.0.0.1:{}\"\ndiscover = \"off\"\n[scrub]\nevery = \"0s\"\n", port::free());
    let (program, data) = (Some(ground.portolan.clone()), Some(data));
    let mut node = TestNode::with(Setup { config, program, data, ..Setup::default() });
    node.stop();

    use HistoryFill::{Aside, Deleted, Live, Named};
    fill(&node, daily, &[(Named, 365, 65), (Aside, 100, 65), (Deleted, 65, 30), (Live, 30, 0)]);
    let (file, ages) = (node.data().join("meta.redb"), ["one", "three"].map(|age| ground.dir.join(age)));
    std::fs::copy(&file, &ages[0]).expect("a copy of the metadata");
    std::fs::File::open(&ages[0]).and_then(|copy| copy.sync_all()).expect("the copy is synced");
    let first_mb = megabytes(&file);
    fill(&node, daily, &[(Named, 1095, 365)]);
    let third_mb = megabytes(&file);
    let rename = |from: &Path, to: &Path| std::fs::rename(from, to).expect("the metadata is renamed");
    rename(&file, &ages[1]);
    // The two ages take turns, because the machine's speed drifts by more than the bar.
    let mut at_each_age = |measure: fn(&mut TestNode) -> f64| {
        ages.each_ref().map(|age| {
            rename(age, &file);
            let figure = measure(&mut node);
            node.kill9();
            rename(&file, age);
            figure
        })
    };
    let memory = at_each_age(memory_at_rest);
    let starts = [(); STARTS].map(|()| at_each_age(start));
    rename(&ages[1], &file);
    std::fs::remove_file(&ages[0]).expect("the copy is removed");
    node.setup_mut().set("PORTOLAN__GC__HISTORY", "15s");
    let seconds = start(&mut node);
    // The first cut is a window and a plan away.
    let usual = pushes_while(&node, "usual", Duration::from_secs(2), || true);
    let (what, held) = (format!("three years of {daily} pushes a day"), count(&node, "held"));
    let aside = count(&node, "set_aside");
    report.note(format!("{what}: {held} records held, {aside} set aside; a start takes {seconds:.1} s"));
    let mut bar = |against: &str, most: f64, unit: &str, figures: &[f64]| {
        eprintln!("  {against}: {figures:.1?}{unit}");
        report.bar(&what, against, Bar::AtMost(most), unit, Spread::of(figures.iter().copied()));
    };
    let growth = |[first, third]: [f64; 2]| (third / first - 1.0) * 100.0;
    bar("meta.redb", if daily == 50 { 100.0 } else { 5000.0 }, " MB", &[third_mb]);
    bar("its growth in a year", 200.0, " MB", &[(third_mb - first_mb) / 2.0]);
    bar("memory at rest", 256.0, " MiB", &[memory[1]]);
    bar("its growth after the first year", 5.0, " %", &[growth(memory)]);
    bar("growth of the time to start", 5.0, " %", &starts.map(growth));

    let peak = Cell::new(0.0);
    let began = now();
    // Of each live image two records stay, also of those that are pushed now.
    let cutting = pushes_while(&node, "cutting", CUT, || {
        peak.set(memory_mib(&node).max(peak.get()));
        count(&node, "held") > 64 * daily + 1000 + 20 * began.elapsed().as_secs()
    });
    bar("memory during the cut, peak", 256.0, " MiB", &[peak.get()]);
    let cut =
        format!("{} records are cut in {} s", held.saturating_sub(count(&node, "held")), began.elapsed().as_secs());
    node.kill9();
    node.setup_mut().environment.clear();
    with_store(&node, async |meta| meta.void_filled_cuts().await.expect("the cuts are voided"));
    node.restart();
    let (aside, began) = (count(&node, "set_aside"), now());
    let restoring = pushes_while(&node, "restoring", UNDO, || count(&node, "set_aside") > 0);
    let restored =
        format!("{} records are restored in {} s", aside - count(&node, "set_aside"), began.elapsed().as_secs());
    node.kill9();
    for (during, times) in [(cut, cutting), (restored, restoring)] {
        for (name, share) in [("p99", 99), ("the slowest", 100)] {
            let longer = times[(times.len() - 1) * share / 100] - usual[usual.len() / 2];
            bar(
                &format!("a manifest's push takes longer while {during}: {name} of {}", times.len()),
                100.0,
                " ms",
                &[longer],
            );
        }
    }
    std::fs::remove_dir_all(node.data()).expect("the node's directory is removed");
}

/// Starts the node. Returns the seconds until its mesh has read all records.
fn start(node: &mut TestNode) -> f64 {
    let began = now();
    node.restart();
    wait::until("all records in the mesh's index", CUT, || {
        let mesh: Value = serde_json::from_str(&node.cli(&["mesh", "status", "--output", "json"]).stdout()).ok()?;
        (mesh["records"].as_u64()? >= count(node, "held")).then_some(())
    });
    began.elapsed().as_secs_f64()
}

/// Starts the node, and returns its memory once that has stopped rising: workers read the images after the start.
fn memory_at_rest(node: &mut TestNode) -> f64 {
    start(node);
    wait::until("steady memory", CUT, || {
        let before = memory_mib(node);
        std::thread::sleep(Duration::from_secs(3));
        Some(memory_mib(node)).filter(|after| *after < before + 0.5)
    })
}

fn memory_mib(node: &TestNode) -> f64 {
    process::anonymous(&[node.id()]) as f64 / f64::from(1 << 20)
}

fn megabytes(file: &Path) -> f64 {
    (std::fs::metadata(file).expect("the metadata").blocks() * 512) as f64 / 1e6
}

fn count(node: &TestNode, field: &str) -> u64 {
    node.admin().get("/api/v2.0/mesh/node/status").json()["history"][field].as_u64().expect("a count of records")
}

/// The milliseconds that pushes of new manifests take, ten a second, ascending.
fn pushes_while(node: &TestNode, stage: &str, limit: Duration, goes_on: impl Fn() -> bool) -> Vec<f64> {
    let (admin, began, mut times) = (node.admin(), now(), Vec::new());
    // A blob before each manifest would take the wait for the writer in its place.
    push::blob(&admin, "library/app", b"{}");
    while times.is_empty() || (began.elapsed() < limit && goes_on()) {
        let tag = format!("{stage}-{}", times.len());
        let mut manifest = push::image_manifest(b"{}", &[]);
        manifest["annotations"] = json!({ "build": tag });
        let manifest = manifest.to_string();
        let took = wait::timed(|| drop(push::manifest(&admin, "library/app", &tag, manifest.as_bytes()).expect(201)));
        times.push(took.as_secs_f64() * 1e3);
        std::thread::sleep(Duration::from_millis(100));
    }
    times.sort_by(f64::total_cmp);
    times
}

/// Adds images in each state, from so many days ago to so many.
fn fill(node: &TestNode, daily: u64, periods: &[(HistoryFill, u64, u64)]) {
    let today = SystemTime::UNIX_EPOCH.elapsed().expect("the time").as_secs() * 1000;
    with_store(node, async |meta| {
        for (state, from, to) in periods {
            let began = now();
            // Each call that adds names reads all earlier cuts.
            let days: u64 = if *state == HistoryFill::Named && daily >= 1000 { 10 } else { 1 };
            for start in (to + 1..=*from).rev().step_by(days as usize).map(|ago| today - ago * DAY) {
                let (name, every) = ("library/ci".parse().expect("a name"), (DAY / daily) as usize);
                meta.fill_history(name, *state, start..start + days * DAY, every).await.expect("a day's images");
            }
            eprintln!("  {} days of {state:?} images in {} s", from - to, began.elapsed().as_secs());
        }
    });
}

fn with_store(node: &TestNode, work: impl AsyncFnOnce(&MetaStore)) {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let (fs, scope, entropy) = (Arc::new(RealDisk), TaskScope::new(), Arc::new(RealEntropy) as Arc<dyn Entropy>);
        let author = identity::open(&*fs, &node.data(), &entropy, Timestamp(1), true).expect("the node's identity");
        let (path, health) = (node.data().join("meta.redb"), Health::new());
        let options = OpenMetaStore { fs, path, cache: 1 << 30, sync: true, health, author, scope: scope.clone() };
        work(&MetaStore::open(options).expect("the metadata")).await;
        scope.stop(Duration::from_secs(60)).await;
    });
}
