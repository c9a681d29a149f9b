//! Pulls of layers that are not cached yet.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use serde_json::{Value, json};
use tests::mesh::{SOON, invite, setup};
use tests::node::{Setup, TestNode};
use tests::{push, wait};

use super::Edge;

const PATIENCE: Duration = Duration::from_secs(30);

/// Reads the head of a request or response. Returns its first line and a reader of the rest.
fn head(stream: &TcpStream) -> (String, BufReader<&TcpStream>) {
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut reader = BufReader::new(stream);
    let mut lines: Vec<String> =
        (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
    (lines.remove(0), reader)
}

#[test]
fn the_head_for_several_ranges_comes_before_the_layer_is_whole() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let edge = Edge::with(Setup::default(), &format!("http://{}", listener.local_addr().unwrap()), None, &[]);
    // The scripted upstream answers one request, so the cache must not ask whether the repository is public.
    edge.cli(&["upstream", "edit", "there", "--publish-all"]);
    let layer = format!("first{}last", "-".repeat(2_000_000));
    let (digest, host) =
        (tests::image::digest_of(layer.as_bytes()), edge.node.registry().address().replace("http://", ""));
    let mut client = TcpStream::connect(&host).unwrap();
    let headers = format!("Host: {host}\r\nRange: bytes=0-4,2000005-\r\nConnection: close");
    write!(client, "GET /v2/hub/a/b/blobs/{digest} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
    let (mut upstream, _) = wait::until("the request of the node", PATIENCE, || listener.accept().ok());
    upstream.set_nonblocking(false).unwrap();
    assert!(head(&upstream).0.starts_with("GET /v2/a/b/blobs/"));
    let (early, late) = layer.split_at(1_000_000);
    write!(upstream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{early}", layer.len()).unwrap();
    let (status, mut rest) = head(&client);
    assert!(status.contains(" 206 "), "{status}");
    upstream.write_all(late.as_bytes()).unwrap();
    let mut body = String::new();
    rest.read_to_string(&mut body).unwrap();
    assert!(body.contains("\r\n\r\nfirst\r\n--") && body.contains("\r\n\r\nlast\r\n--"), "{body}");
}

#[test]
fn an_image_of_an_ordinary_project_is_fetched_ahead_from_another_site() {
    let mut first = TestNode::with(setup(None));
    let second = TestNode::with(setup(Some(invite(&first, "shop", &[]))));
    let image = push::image(&first.admin(), "library/app", "1", "ahead");
    wait::until("the manifest", SOON, || (second.web().get("/v2/library/app/manifests/1").status == 200).then_some(()));
    let told = second.cli(&["prefetch", "library/app:1", "--output", "json"]).expect_success().stdout();
    assert_eq!(serde_json::from_str::<Value>(&told).unwrap()[0]["manifests"], json!(1));
    first.kill9();
    for layer in &image.layers {
        second.web().get(&format!("/v2/library/app/blobs/{}", tests::image::digest_of(layer))).expect(200);
    }
}
