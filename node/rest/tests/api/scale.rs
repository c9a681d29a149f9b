//! The rows that each GET route reads, in a store of two sizes. The benchmark's row `scale` times the same requests.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use base::cost::count_rows_in;
use base::os::RealClock;
use node_rest::route::{Answer, PREFIX};
use node_rest::table;
use protocol::io::{Clock, Sleep};
use protocol::{Digest, Manifest, Timestamp};
use serde_json::json;
use storage::meta::{AuditContext, PublishManifest};

use super::{Config, Edge, basic};

/// Repositories in `wide`, and images in `deep/app`. The smaller number fills every page.
const SIZES: [u64; 2] = [130, 190];

/// The rows by which two sizes may differ. A scan adds at least one for each new image or repository.
const SLACK: usize = 20;

/// Two routes that judge every image of a project, and one whose page is larger than this store.
const LEFT_OUT: [&str; 3] = ["previewRetention", "dryRunGates", "listRegistryEvents"];

static ROWS: AtomicUsize = AtomicUsize::new(0);

fn image(repository: &str, tag: &str, at: Timestamp) -> PublishManifest {
    let kind = "application/vnd.oci.image.index.v1+json";
    let notes = json!({ "name": format!("{repository}:{tag}") });
    let body = json!({ "schemaVersion": 2, "mediaType": kind, "manifests": [], "annotations": notes }).to_string();
    let (digest, parsed) = (Digest::sha256(body.as_bytes()), Manifest::parse(body.as_bytes(), None).unwrap());
    let act = AuditContext { actor: "test".into(), at, request: "r".into(), via: Default::default() };
    let image = PublishManifest::of(&repository.parse().unwrap(), digest, &parsed, body.into(), at, act);
    PublishManifest { tags: vec![tag.parse().unwrap()], ..image }
}

/// Adds a signed image to `deep/app`, and a repository to `wide`, for each number.
async fn fill(edge: &Edge, numbers: Range<u64>, start: Timestamp) {
    let images = numbers.flat_map(|n| {
        let at = Timestamp(start.0 + n);
        let deep = image("deep/app", &format!("v{n}"), at);
        let signature = image("deep/app", &format!("sha256-{}.sig", deep.digest.hex()), at);
        [deep, signature, image(&format!("wide/app-{n}"), "v1", at)]
    });
    edge.model.store().meta().fill_images(images.collect(), Vec::new()).await.unwrap();
    edge.model.refresh().unwrap();
}

/// Each request with its kind: `route`, or that of its line.
fn requests() -> Vec<(&'static str, String)> {
    let reads = table::all().iter().filter(|route| route.method == "GET" && !matches!(route.answer, Answer::Events(_)));
    let routes = reads.filter(|route| !LEFT_OUT.contains(&route.operation)).map(|route| {
        let segments = route.path.split('/').map(|segment| match segment {
            "{project_name}" | "{project_name_or_id}" if route.path.contains("{repository_name}") => "deep",
            "{project_name}" | "{project_name_or_id}" => "wide",
            "{repository_name}" => "app",
            "{reference}" | "{tag_name}" => "v1",
            variable if variable.starts_with('{') => "1",
            word => word,
        });
        ("route", Vec::from_iter(segments).join("/"))
    });
    let lines =
        include_str!("../../../../tests/bench/scale/requests.txt").lines().filter(|line| !line.starts_with('#'));
    routes.chain(lines.filter_map(|line| line.split_once(' ')).map(|(kind, path)| (kind, path.to_owned()))).collect()
}

/// The rows of a request. A first call may catch up with the new records, so a costly one is repeated.
async fn rows_of(edge: &Edge, kind: &str, path: &str) -> usize {
    let target = if path.starts_with("/v2/") { path.to_owned() } else { format!("{PREFIX}{path}") };
    let login = if kind == "public" { String::new() } else { basic() };
    let once = async || {
        ROWS.store(0, Ordering::Relaxed);
        let answer = edge.send("GET", &target, &login, b"").await;
        assert!(answer.status == 200 || kind == "route", "{target}: {answer:?}");
        ROWS.load(Ordering::Relaxed)
    };
    let first = once().await;
    if first > SLACK { first.min(once().await) } else { first }
}

/// Runs a test whose threads all count their rows in `rows`.
fn counting(rows: &'static AtomicUsize, test: impl Future<Output = ()>) {
    count_rows_in(rows);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().on_thread_start(move || count_rows_in(rows)).build().unwrap().block_on(test);
}

#[test]
fn no_page_reads_more_rows_in_a_larger_store() {
    counting(&ROWS, async {
        let (edge, requests, mut before, mut wrong) = (Edge::start().await, requests(), Vec::new(), Vec::new());
        let start = edge.app.clock().now();
        fill(&edge, 0..SIZES[0], start).await;
        ROWS.store(0, Ordering::Relaxed);
        assert_eq!(edge.send("GET", &format!("{PREFIX}/security/vul"), &basic(), b"").await.status, 200);
        let first_search = ROWS.load(Ordering::Relaxed);
        assert!(first_search < 2 * SIZES[0] as usize, "the first search of findings read {first_search} rows");
        for (kind, path) in &requests {
            before.push(rows_of(&edge, kind, path).await);
        }
        fill(&edge, SIZES[0]..SIZES[1], start).await;
        for ((kind, path), before) in requests.iter().zip(before) {
            let after = rows_of(&edge, kind, path).await;
            if (after > before + SLACK) != (*kind == "scan") {
                wrong.push(format!("{kind} {path}: {before} rows, then {after}"));
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    });
}

#[test]
fn the_newest_images_of_a_policy_cost_the_same_in_a_larger_repository() {
    static ROWS: AtomicUsize = AtomicUsize::new(0);
    counting(&ROWS, async {
        let edge = Edge::start().await;
        let policy = json!({ "name": "all", "scope": "g", "projects": ["deep"] }).to_string();
        let created = edge.send("POST", &format!("{PREFIX}/mesh/policies"), &basic(), policy.as_bytes()).await;
        assert_eq!(created.status, 201, "{created:?}");
        let (start, mut before) = (edge.app.clock().now(), std::collections::BTreeMap::new());
        let pages = async {
            for numbers in [0..SIZES[0], SIZES[0]..SIZES[1]] {
                fill(&edge, numbers.clone(), start).await;
                for (path, newest) in [("rollouts", "/rollouts/0/tag"), ("placement/matrix", "/images/0/tags/0")] {
                    // The first calls share the counter with the comparison of the new images.
                    let (mut rows, mut page) = (usize::MAX, json!(null));
                    for _ in 0..5 {
                        ROWS.store(0, Ordering::Relaxed);
                        page = edge.send("GET", &format!("{PREFIX}/mesh/{path}"), &basic(), b"").await.json();
                        rows = rows.min(ROWS.load(Ordering::Relaxed));
                    }
                    assert_eq!(page.pointer(newest), Some(&json!(format!("v{}", numbers.end - 1))), "{page}");
                    let before = *before.entry(path).or_insert(rows);
                    // The page of repositories has a row more for each number. A scan adds at least four.
                    assert!(rows <= before + numbers.clone().count() + SLACK, "{path}: {before} rows, then {rows}");
                }
            }
        };
        tokio::select! {
            () = Box::pin(pages) => {}
            () = Box::pin(edge.services.placement.follow_placement()) => unreachable!(),
        }
        // The comparison has stopped, and does not answer.
        ROWS.store(0, Ordering::Relaxed);
        let page = edge.send("GET", &format!("{PREFIX}/mesh/rollouts"), &basic(), b"").await.json();
        assert_eq!(page["rollouts"][0]["tag"], format!("v{}", SIZES[1] - 1), "{page}");
        let rows = ROWS.load(Ordering::Relaxed);
        assert!(rows < before["rollouts"] + 2 * SIZES[1] as usize, "{before:?}, then {rows}");
    });
}

/// A clock whose monotonic time stands still, but for one step once a number of rows has been read.
#[derive(Debug)]
struct RowClock {
    real: RealClock,
    rows: &'static AtomicUsize,
    step_at: AtomicUsize,
    steps: AtomicU32,
}

impl Clock for RowClock {
    fn now(&self) -> Timestamp {
        self.real.now()
    }

    fn monotonic(&self) -> Duration {
        let is_due = self.rows.load(Ordering::SeqCst) >= self.step_at.load(Ordering::SeqCst);
        if is_due && self.step_at.swap(usize::MAX, Ordering::SeqCst) != usize::MAX {
            self.steps.fetch_add(1, Ordering::SeqCst);
        }
        // A step is longer than the time after which a job takes over a plan.
        Duration::from_secs(4) * self.steps.load(Ordering::SeqCst)
    }

    /// A long sleep never ends, so that a paused plan waits for its job on the slowest machine.
    fn sleep(&self, time: Duration) -> Sleep {
        if time < Duration::from_secs(5) { self.real.sleep(time) } else { Box::pin(std::future::pending()) }
    }
}

#[test]
fn the_job_of_a_long_plan_does_not_repeat_the_reads_of_its_request() {
    static ROWS: AtomicUsize = AtomicUsize::new(0);
    counting(&ROWS, async {
        let step_at = AtomicUsize::new(usize::MAX);
        let clock = Arc::new(RowClock { real: RealClock::new(), rows: &ROWS, step_at, steps: AtomicU32::new(0) });
        let edge = Edge::at(Config::default(), Arc::<RowClock>::clone(&clock)).await;
        let start = edge.app.clock().now();
        let path = format!("{PREFIX}/mesh/placement/plan?background=true");
        let plan = async |body: String| edge.send("POST", &path, &basic(), body.as_bytes()).await.json();
        for numbers in [0..SIZES[0], SIZES[0]..SIZES[1]] {
            fill(&edge, numbers.clone(), start).await;
            for project in ["deep", "wide"] {
                let request = json!({ "policy": { "name": "all", "scope": "g", "projects": [project] } });
                // The first plan fills the caches.
                let whole = plan(request.to_string()).await;
                assert_eq!(whole["images"], numbers.end, "{whole}");
                ROWS.store(0, Ordering::SeqCst);
                assert_eq!(plan(request.to_string()).await, whole);
                let in_request = ROWS.swap(0, Ordering::SeqCst);

                clock.step_at.store(in_request / 2, Ordering::SeqCst);
                let part = plan(request.to_string()).await;
                assert_eq!(part["truncated"], true, "{part}");
                let job = part["job"].as_str().unwrap();
                let job_path = format!("{PREFIX}/mesh/jobs/{job}");
                // The state of a job is in memory, so these requests add no rows.
                while edge.send("GET", &job_path, &basic(), b"").await.json()["ended"].is_null() {
                    clock.real.sleep(Duration::from_millis(10)).await;
                }
                let with_job = ROWS.load(Ordering::SeqCst);
                assert_eq!(plan(json!({ "job": job }).to_string()).await, whole);
                // A job that begins anew adds at least a half. A pause only asks about its open batch twice.
                assert!(with_job < in_request + in_request / 3, "{project}: {in_request} rows, with a job {with_job}");
            }
        }
    });
}

#[tokio::test]
async fn a_survey_of_several_batches_finds_each_item_once() {
    let edge = Edge::start().await;
    fill(&edge, 0..270, edge.app.clock().now()).await;
    let (artifacts, tags) = ("/projects/deep/repositories/app/artifacts", "/mesh/projects/deep/repositories/app/tags");
    for (list, query, total, first) in [
        (artifacts, "q=tags%3D~v", 270, "v269"),
        (artifacts, "q=tags%3D~v1&sort=push_time", 111, "v1"),
        (artifacts, "q=tags%3D~v,base%3D*&page=27", 270, "v9"),
        (artifacts, "sort=size", 270, "v9"),
        ("/projects/deep/artifacts", "q=tags%3D~v&page=2", 270, "v259"),
        (tags, "q=name%3D~v&sort=-name", 270, "v99"),
    ] {
        let answer = edge.send("GET", &format!("{PREFIX}{list}?{query}"), &basic(), b"").await;
        let page = answer.json();
        let tag = if list == tags { &page[0] } else { &page[0]["tags"][0] };
        assert_eq!(answer.header("x-total-count").unwrap(), total.to_string(), "{list}?{query}");
        assert_eq!(tag["name"], first, "{list}?{query}");
    }
}
