//! The costs of the ten hot requests, in units that do not depend on the machine. A request that costs more than is
//! listed here fails. Lower a figure when you can; raise one only with the reason in the commit. Bytes allocated have
//! 200 to spare, because compilers differ in the size of a future.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use base::cost::{CostUnit, spent};
use base::os::stepped::Stepped;
use bytes::Bytes;
use http_body::Body as _;
use protocol::Digest;
use serde_json::json;
use server::body::Source;
use server::client::Peer;
use server::traffic::Traffic;
use server::{Origin, Surface, respond};

use super::{Edge, basic};
use crate::pattern;

const UNITS: [&str; 5] = ["allocations", "bytes allocated", "locks", "store reads", "bytes copied from files"];

/// The size of the future of a request, which is copied several times before it runs.
const FUTURE_BYTES: usize = 4976;

/// The caller.
#[derive(Clone, Copy)]
enum By {
    Nobody,
    Token,
    Password,
}

/// Name, caller, method, target, status, and the most of each of the [`UNITS`].
type HotRequest = (&'static str, By, &'static str, &'static str, u16, [u64; 5]);

const HOT: [HotRequest; 10] = [
    ("challenge", By::Nobody, "GET", "/v2/", 401, [33, 4000, 2, 0, 0]),
    (
        "token",
        By::Password,
        "GET",
        "/service/token?service=portolan&scope=repository:open/app:pull",
        200,
        [84, 10100, 15, 0, 0],
    ),
    ("head of a manifest", By::Token, "HEAD", "/v2/open/app/manifests/1", 200, [8, 2440, 6, 0, 0]),
    ("manifest by tag", By::Token, "GET", "/v2/open/app/manifests/1", 200, [6, 1130, 7, 0, 0]),
    ("manifest by digest", By::Token, "GET", "/v2/open/app/manifests/MANIFEST", 200, [6, 1130, 7, 0, 0]),
    ("manifest for nobody", By::Nobody, "GET", "/v2/open/app/manifests/1", 200, [6, 970, 5, 0, 0]),
    ("head of a blob", By::Token, "HEAD", "/v2/open/app/blobs/SMALL", 200, [17, 4500, 11, 0, 0]),
    ("configuration", By::Token, "GET", "/v2/open/app/blobs/CONFIG", 200, [8, 1870, 8, 0, 1000]),
    ("blob of 64 KiB", By::Token, "GET", "/v2/open/app/blobs/SMALL", 200, [8, 1980, 7, 0, 1]),
    ("blob of 2 MiB", By::Token, "GET", "/v2/open/app/blobs/LARGE", 200, [19, 2500, 16, 0, 8]),
];

/// Answers a request of a plain connection on this thread, body included. A hot request must not wait for anything.
/// Returns its costs, and the size of its future.
fn measure(edge: &Edge, request: http::Request<Source>, status: u16) -> ([u64; 5], usize) {
    let traffic = Traffic::new(Arc::clone(edge.app.clock()));
    traffic.parts.get_or_init(Default::default);
    let (surface, local, peer) = (Surface::Main, Some(edge.address), Some(Peer::new(edge.address)));
    let origin = Origin { surface, tls: false, local, peer, telemetry_elsewhere: false, traffic, through: None };
    let counted = || [CostUnit::Lock, CostUnit::StoreRead, CostUnit::FileByte].map(spent);
    let (origin, before, mut future_bytes) = (Arc::new(origin), counted(), 0);
    let allocated = allocation_counter::measure(|| {
        let (answer, cx) = (respond(Arc::clone(&edge.app), origin, request), &mut Context::from_waker(Waker::noop()));
        future_bytes = size_of_val(&answer);
        let Poll::Ready(response) = pin!(answer).poll(cx) else { panic!("the request waits") };
        assert_eq!(response.status(), status);
        let mut body = pin!(response.into_body());
        loop {
            let Poll::Ready(frame) = body.as_mut().poll_frame(cx) else { panic!("the body waits") };
            if frame.transpose().unwrap().is_none() {
                break;
            }
        }
    });
    let after = counted();
    let [locks, reads, copied] = std::array::from_fn(|unit| after[unit] - before[unit]);
    ([allocated.count_total, allocated.bytes_total, locks, reads, copied], future_bytes)
}

#[tokio::test]
async fn the_hot_requests_cost_no_more_than_is_noted() {
    let edge = Edge::on_disk(Arc::new(Stepped::default())).await;
    let mut names = Vec::new();
    let mut descriptors = Vec::new();
    for (name, size) in [("CONFIG", 1000), ("SMALL", 64 << 10), ("LARGE", 2 << 20)] {
        let digest = edge.push_blob("open/app", &pattern(size)).await;
        descriptors.push(json!({ "mediaType": "application/octet-stream", "digest": digest, "size": size }));
        names.push((name, digest));
    }
    let kind = "application/vnd.oci.image.manifest.v1+json";
    let manifest =
        json!({ "schemaVersion": 2, "mediaType": kind, "config": descriptors[0], "layers": descriptors[1..] });
    let manifest = manifest.to_string().into_bytes();
    assert_eq!(edge.admin("PUT", "/v2/open/app/manifests/1", "", &manifest).await.status, 201);
    names.push(("MANIFEST", Digest::sha256(&manifest)));
    // A tag that differs by site costs the other repositories of its project nothing.
    let other = json!({ "name": "x", "repository": "other", "tag": "1", "sites": "*", "digest": names[3].1 });
    assert_eq!(edge.order("POST", "/mesh/projects/open/tag-overrides", other).await.status, 201);
    let token = edge.admin("GET", HOT[1].3, "", b"").await.json()["token"].as_str().unwrap().to_owned();
    let blob = storage::blobs::files::blob_path(&edge.dir.path("blobs"), &names[0].1);
    let file = protocol::io::FileSystem::open(&base::os::RealDisk, &blob, protocol::io::Access::Read).unwrap();
    // Some file systems can't say whether a read would wait. There, every blob goes to the blocking pool.
    let knows_its_cache = file.read_cached_at(&mut [0], 0).is_ok();

    let mut dearer = Vec::new();
    for (name, by, method, target, status, most) in HOT {
        if !knows_its_cache && method == "GET" && target.contains("/blobs/") {
            println!("{name}: not counted on this file system");
            continue;
        }
        let target =
            names.iter().fold(target.to_owned(), |text, (name, digest)| text.replace(name, &digest.to_string()));
        let request = || {
            let request = http::Request::builder().method(method).uri(&target).header("host", "registry.example");
            // A runtime's check renews the time of the last pull, which takes one of the locks that a pull takes.
            let is_check = method == "HEAD" && target.contains("/manifests/");
            let request = if is_check { request.header("user-agent", "docker/29.1.0") } else { request };
            let request = match by {
                By::Nobody => request,
                By::Token => request.header("authorization", format!("Bearer {token}")),
                By::Password => request.header("authorization", basic().split_once(": ").unwrap().1.trim()),
            };
            request.body(Source::Memory(Bytes::new())).unwrap()
        };
        // The first request fills caches, and now and then a queue grows.
        let (costs, futures): (Vec<_>, Vec<_>) = (0..4).map(|_| measure(&edge, request(), status)).unzip();
        if futures[0] > FUTURE_BYTES {
            dearer.push(format!("{name}: a future of {} bytes, noted are {FUTURE_BYTES}", futures[0]));
        }
        let cost: [u64; 5] = std::array::from_fn(|unit| costs.iter().map(|cost| cost[unit]).min().unwrap());
        println!("{name}: {cost:?}");
        for (unit, (cost, most)) in UNITS.iter().zip(cost.into_iter().zip(most)).filter(|(_, (cost, most))| cost > most)
        {
            dearer.push(format!("{name}: {cost} {unit}, noted are {most}"));
        }
    }
    assert!(dearer.is_empty(), "{dearer:#?}");

    let canary = json!({ "name": "y", "repository": "app", "tag": "1", "sites": "wave=1", "digest": names[3].1 });
    assert_eq!(edge.order("POST", "/mesh/projects/open/tag-overrides", canary).await.status, 201);
    let request = || http::Request::get(HOT[5].3).header("host", "registry.example").body(Source::Memory(Bytes::new()));
    let reads = (0..4).map(|_| measure(&edge, request().unwrap(), 200).0[3]).min();
    assert_eq!(reads, Some(0), "store reads for a tag with a canary at other sites");
}
