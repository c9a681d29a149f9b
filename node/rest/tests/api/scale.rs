//! The rows that each GET route reads, in a store of two sizes. The benchmark's row `scale` times the same requests.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::cost::count_rows_in;
use node_rest::route::{Answer, PREFIX};
use node_rest::table;
use protocol::{Digest, Manifest, Timestamp};
use serde_json::json;
use storage::meta::{AuditContext, PublishManifest};

use super::{Edge, basic};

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
