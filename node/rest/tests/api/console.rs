//! The web console's files: which path gives which, how they are cached and encoded, and where they are not served.

use std::io::Read as _;
use std::sync::Arc;

use base::config::Config;
use bytes::Bytes;
use node_rest::testing::BUILT;
use server::body::Source;
use server::traffic::Traffic;
use server::{Origin, Surface, respond};

use super::Edge;

const GZIP: &str = "Accept-Encoding: br, GZIP;q=0.8\r\n";
const BROWSER: &str = "Accept: text/html,application/xhtml+xml,*/*;q=0.8\r\n";

fn decompressed(bytes: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    flate2::read::GzDecoder::new(bytes).read_to_end(&mut plain).unwrap();
    plain
}

#[tokio::test]
async fn every_file_is_served_compressed_or_plain_and_once_for_a_cache() {
    let edge = Edge::start().await;
    for (name, media_type, compressed) in BUILT {
        let path = format!("/ui/{name}");
        let (small, plain) = (edge.send("GET", &path, GZIP, b"").await, edge.send("GET", &path, "", b"").await);
        assert!(small.body == *compressed && plain.body == decompressed(compressed), "{name}");
        assert_eq!([small.header("content-encoding"), plain.header("content-encoding")], [Some("gzip"), None]);
        let refuses = edge.send("GET", &path, "Accept-Encoding: gzip; q=0.0, br\r\n", b"").await;
        assert_eq!(refuses.header("content-encoding"), None);
        for (headers, answer, other) in [(GZIP, &small, &plain), ("", &plain, &small)] {
            assert_eq!(answer.header("content-type"), Some(*media_type));
            let head = edge.send("HEAD", &path, headers, b"").await;
            assert_eq!((head.body.len(), head.header("content-length")), (0, Some(&*answer.body.len().to_string())));
            let with = |etag: Option<&str>| format!("{headers}If-None-Match: \"x\", W/{}\r\n", etag.unwrap());
            let cached = edge.send("GET", &path, &with(answer.header("etag")), b"").await;
            assert_eq!((cached.status, cached.body.len()), (304, 0));
            assert_eq!(edge.send("GET", &path, &with(other.header("etag")), b"").await.status, 200);
            for answer in [answer, &cached] {
                let cache = if *name == "index.html" { "no-cache" } else { "public, max-age=31536000, immutable" };
                let names = ["cache-control", "vary", "x-content-type-options", "referrer-policy"];
                let values = names.map(|name| answer.header(name).unwrap());
                assert_eq!(values, [cache, "Accept-Encoding", "nosniff", "same-origin"]);
                let policy = answer.header("content-security-policy").unwrap();
                assert!(policy.starts_with("default-src 'none'; script-src 'self';") && !policy.contains("unsafe"));
            }
        }
    }
}

#[tokio::test]
async fn every_view_is_the_page_and_the_page_names_only_assets_that_exist() {
    let edge = Edge::start().await;
    let page = String::from_utf8(edge.send("GET", "/ui/", "", b"").await.body).unwrap();
    for path in ["/ui", "/ui/projects/a/b%2Fc?tab=1", "/ui/index.html.gz", "/ui/../metrics"] {
        assert_eq!(edge.send("GET", path, "", b"").await.body, page.as_bytes(), "{path}");
    }
    let assets: Vec<_> = page.split('"').filter(|text| text.starts_with("/ui/assets/")).collect();
    assert!(!assets.is_empty(), "{page}");
    for asset in assets {
        assert_eq!(edge.send("GET", asset, "", b"").await.status, 200, "{asset}");
        assert_eq!(edge.send("GET", &format!("{asset}.gz"), "", b"").await.status, 404, "{asset}");
    }
    for path in ["/ui/assets/", "/ui/assets/absent-1.js", "/ui/assets/../index.html", "/uix"] {
        let answer = edge.send("GET", path, "", b"").await;
        assert_eq!((answer.status, answer.header("cache-control")), (404, Some("no-store")), "{path}");
    }
    assert_eq!(edge.send("POST", "/ui/", "", b"").await.header("allow"), Some("GET, HEAD"));
}

#[tokio::test]
async fn browsers_are_led_to_the_console_unless_it_is_switched_off() {
    let edge = Edge::start().await;
    let led = edge.send("GET", "/", BROWSER, b"").await;
    assert_eq!((led.status, led.header("location"), led.header("vary")), (307, Some("/ui/"), Some("Accept")));
    assert_eq!(edge.send("GET", "/", "Accept: */*\r\n", b"").await.body, b"a Portolan registry\n");

    let mut config = Config::default();
    config.http.console = false;
    let edge = Edge::with(config).await;
    assert_eq!(edge.send("GET", "/", BROWSER, b"").await.body, b"a Portolan registry\n");
    for (name, ..) in BUILT {
        assert_eq!(edge.send("GET", &format!("/ui/{name}"), "", b"").await.status, 404);
    }
}

#[tokio::test]
async fn other_listeners_have_no_console() {
    let edge = Edge::start().await;
    let others = [Surface::Telemetry, Surface::Acme, Surface::Mirror("docker.io".into())];
    for (surface, status) in others.map(|surface| (surface, 404)).into_iter().chain([(Surface::Main, 200)]) {
        let traffic = Traffic::new(Arc::clone(edge.app.clock()));
        let origin =
            Origin { surface, tls: false, local: None, peer: None, telemetry_elsewhere: true, traffic, through: None };
        let request = http::Request::get("/ui/").body(Source::Memory(Bytes::new())).unwrap();
        assert_eq!(respond(Arc::clone(&edge.app), Arc::new(origin), request).await.status(), status);
    }
}
