//! Request bodies: bounded, read only after their sender is authorized, and subject to timeouts.

use std::time::Duration;

use base::os::until::until;
use base::workers::slots::Tenant;
use node_rest::table;
use protocol::Digest;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::requests::{PILOT, basic_of};
use super::{Answer, Edge, basic, quick};

#[tokio::test]
async fn bodies_are_bounded_and_authorised_before_they_are_read() {
    let edge = Edge::start().await;
    let huge = format!("Content-Length: {}\r\n", 5 << 20);
    for target in ["/v2/a/b/manifests/x", "/v2/a/b/blobs/uploads/?digest=sha256:00"] {
        let method = if target.contains("manifests") { "PUT" } else { "POST" };
        let request =
            format!("{method} {target} HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nConnection: close\r\n{huge}\r\n");
        assert_eq!(edge.raw(request).await.status, 401, "{target}");
    }
    let request = format!("PUT /v2/a/b/manifests/x HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{}{huge}\r\n", basic());
    assert_eq!(edge.raw(request).await.status, 413);
    let chunked = format!(
        "PUT /v2/a/b/manifests/x HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{}Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{}\r\n0\r\n\r\n",
        basic(),
        5 << 20,
        "x".repeat(5 << 20)
    );
    let mut stream = edge.connect().await;
    let (mut read, mut write) = stream.split();
    let mut answer = Vec::new();
    let sent = async {
        let _ = write.write_all(chunked.as_bytes()).await;
    };
    let got = async {
        let _ = read.read_to_end(&mut answer).await;
    };
    tokio::join!(sent, got);
    assert_eq!(Answer::read(&answer).status, 413);
}

#[tokio::test]
async fn what_the_root_has_signed_may_be_long() {
    let edge = Edge::start().await;
    let mut answers = Vec::new();
    for (target, length) in [("root/words", 100_000), ("root/words", 1_100_000), ("root/requests", 100_000)] {
        let body = format!("{{\"signed\":\"{}\"}}", "x".repeat(length));
        let header = "Content-Type: application/json\r\n";
        answers.push(edge.admin("POST", &format!("/api/v2.0/mesh/{target}"), header, body.as_bytes()).await.status);
    }
    assert_eq!(answers, [400, 413, 413], "read, and nothing the root has signed; longer than any; as short as others");
}

#[tokio::test]
async fn a_refusal_reaches_one_who_is_still_sending() {
    let edge = Edge::start().await;
    let mut stream = edge.connect().await;
    let head = "PUT /v2/a/b/manifests/x HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    // The refusal has arrived by now, and the whole body is sent before it is read, as simple clients do.
    stream.readable().await.unwrap();
    for _ in 0..10 {
        stream.write_all(&[b'x'; 100_000]).await.unwrap();
    }
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.unwrap();
    assert_eq!(Answer::read(&bytes).status, 401);
}

#[tokio::test]
async fn one_who_waits_for_100_continue_gets_it_once_let_in() {
    let edge = Edge::start().await;
    let digest = Digest::sha256(b"hello");
    let mut stream = edge.connect().await;
    let head = format!(
        "POST /v2/a/b/blobs/uploads/?digest={digest} HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nConnection: close\r\nContent-Length: 5\r\n{}\r\n",
        basic()
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut start = [0; 25];
    stream.read_exact(&mut start).await.unwrap();
    assert_eq!(&start, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(b"hello").await.unwrap();
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).await.unwrap();
    assert_eq!(Answer::read(&rest).status, 201);
}

/// Covers each request that writes to a project and is authorized before its body arrives.
#[tokio::test]
async fn what_was_sent_to_a_project_that_is_gone_is_not_put_into_another_of_its_name() {
    let edge = Edge::start().await;
    edge.enrol("ann").await;
    let config = r#"{"schemaVersion":2,"manifests":[],"mediaType":"application/vnd.oci.image.index.v1+json"}"#;
    let blob = format!("/v2/shop/app/blobs/uploads/?digest={}", Digest::sha256(b"hello"));
    let member = r#"{"role_id":1,"member_user":{"username":"ann"}}"#;
    let requests = [
        ("PUT", "/v2/shop/app/manifests/v1", config),
        ("POST", &*blob, "hello"),
        ("PUT", "/api/v2.0/projects/shop", r#"{"metadata":{"public":"true"}}"#),
        ("POST", "/api/v2.0/projects/shop/members", member),
        ("POST", "/api/v2.0/projects/shop/metadatas", r#"{"auto_scan":"true"}"#),
    ];
    for (method, target, body) in requests {
        edge.open_project("shop").await;
        edge.appoint("shop", json!({ "username": "ann" }), 1).await;
        let mut stream = edge.connect().await;
        let head = format!(
            "{method} {target} HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nConnection: close\r\nContent-Length: {}\r\n{}\r\n",
            body.len(),
            basic_of("ann", PILOT)
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut start = [0; 25];
        stream.read_exact(&mut start).await.unwrap();
        assert_eq!(&start, b"HTTP/1.1 100 Continue\r\n\r\n", "{method} {target}");
        assert_eq!(edge.order("DELETE", "/projects/shop", Value::Null).await.status, 200);
        edge.open_project("shop").await;
        stream.write_all(body.as_bytes()).await.unwrap();
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).await.unwrap();
        assert!(
            matches!(Answer::read(&rest).status, 403 | 404),
            "{method} {target}: {}",
            String::from_utf8_lossy(&rest)
        );
        assert_eq!(edge.order("DELETE", "/projects/shop", Value::Null).await.status, 200, "it is empty");
    }
}

#[tokio::test]
async fn a_body_that_stalls_ends_its_request() {
    let edge = Edge::with(quick()).await;
    let begun = edge.admin("POST", "/v2/a/b/blobs/uploads/", "", b"").await;
    let location = begun.header("location").unwrap().to_owned();
    let head = format!("PATCH {location} HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n{}\r\nabc", basic());
    let answer = edge.raw(head).await;
    assert_eq!(answer.status, 408);
    // The session is free again.
    assert_eq!(edge.admin("PATCH", &location, "", b"abc").await.status, 202);
}

/// Waits for a response, sending one more byte at intervals well within the chunk timeout. Returns whether a 408
/// arrives before 25 bytes.
async fn trickled(edge: &Edge, head: String) -> bool {
    let mut stream = edge.connect().await;
    stream.write_all(head.as_bytes()).await.unwrap();
    for _ in 0..25 {
        if tokio::time::timeout(Duration::from_millis(200), stream.readable()).await.is_ok() {
            let mut bytes = Vec::new();
            let _ = stream.read_to_end(&mut bytes).await;
            return Answer::read(&bytes).status == 408;
        }
        stream.write_all(b"x").await.unwrap();
    }
    false
}

#[tokio::test]
async fn a_body_that_trickles_ends_its_request() {
    let edge = Edge::with(quick()).await;
    let begun = edge.admin("POST", "/v2/a/b/blobs/uploads/", "", b"").await;
    let location = begun.header("location").unwrap().to_owned();
    let rest = "HTTP/1.1\r\nHost: x\r\nContent-Length: 10000";
    assert!(trickled(&edge, format!("POST /service/token {rest}\r\n\r\n")).await, "without log-in");
    assert!(trickled(&edge, format!("POST /api/v2.0/projects {rest}\r\n{}\r\n", basic())).await);
    assert!(trickled(&edge, format!("PUT /v2/a/b/manifests/x {rest}\r\n{}\r\n", basic())).await);
    assert!(trickled(&edge, format!("PATCH {location} {rest}\r\n{}\r\n", basic())).await);
}

#[tokio::test]
async fn who_lost_a_right_while_sending_a_body_does_nothing_by_it() {
    let edge = Edge::start().await;
    let ann = edge.enrol("ann").await;
    let power = |is: bool| serde_json::json!({ "sysadmin_flag": is });
    let of_ann = format!("/users/{ann}/sysadmin");
    let robot = serde_json::json!({ "name": "spy", "level": "system", "duration": -1, "permissions": [
        { "kind": "system", "namespace": "/", "access": [{ "resource": "user", "action": "list" }] },
    ] });
    let undelete = serde_json::json!({ "repository": "shop/app", "tag": "1" });
    let label = serde_json::json!({ "name": "hers", "scope": "g" });
    for (method, target, body, kept) in [
        // Routes for administrators, for a system permission, and one whose handler authorizes itself.
        ("POST", "/api/v2.0/mesh/node/undelete", undelete, 404),
        ("PUT", "/api/v2.0/configurations", serde_json::json!({ "session_timeout": 61 }), 200),
        ("POST", "/api/v2.0/labels", label, 201),
        ("POST", "/api/v2.0/robots", robot, 201),
    ] {
        for still in [false, true] {
            assert_eq!(edge.order("PUT", &of_ann, power(true)).await.status, 200);
            let body = body.to_string();
            let (head, length) = (basic_of("ann", PILOT), body.len());
            let request = format!(
                "{method} {target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nExpect: 100-continue\r\n\
                 Content-Length: {length}\r\n{head}\r\n"
            );
            let mut stream = edge.connect().await;
            stream.write_all(request.as_bytes()).await.unwrap();
            // She is authorized by now: the server requests the body.
            let mut go = [0; 25];
            stream.read_exact(&mut go).await.unwrap();
            assert_eq!(&go, b"HTTP/1.1 100 Continue\r\n\r\n");
            assert_eq!(edge.order("PUT", &of_ann, power(still)).await.status, 200);
            stream.write_all(body.as_bytes()).await.unwrap();
            let mut bytes = Vec::new();
            stream.read_to_end(&mut bytes).await.unwrap();
            let status = Answer::read(&bytes).status;
            assert_eq!(status, if still { kept } else { 401 }, "{method} {target} {still}");
        }
    }
}

#[tokio::test]
async fn large_bodies_use_the_budget_and_the_turn_of_their_party() {
    const AT: &str = "/v2/open/a/manifests/1";
    const INDEX: &str = protocol::media_type::OCI_INDEX;
    let (edge, admin) = (Edge::start().await, Tenant::User(1));
    let put = async |size| {
        let notes = json!({ "note": "x".repeat(size) });
        let body = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": [], "annotations": notes });
        edge.admin("PUT", AT, &format!("Content-Type: {INDEX}\r\n"), body.to_string().as_bytes()).await.status
    };
    let used_up = edge.app.collected.take(admin, 64 << 20);
    assert_eq!([put(10).await, put(70_000).await], [201, 429]);
    drop(used_up);

    let _nearly_used_up = edge.app.collected.take(admin, (64 << 20) - 1);
    let turn = edge.app.large_pushes.take(admin).await;
    let meanwhile = async {
        until("the large push waits", || edge.app.large_pushes.load() == (1, 1)).await;
        assert_eq!([put(10).await, put(70_000).await], [201, 429], "a body counts while it waits");
        drop(turn);
    };
    assert_eq!(tokio::join!(put(300_000), meanwhile).0, 201);
    until("its share is returned", || edge.app.collected.take(admin, 1).is_some()).await;

    let _unread = edge.app.unread.take(admin, 64 << 20);
    for at in [AT, "/api/v2.0/mesh/openapi.json"] {
        let (own, other) = (edge.admin("GET", at, "", b"").await, edge.send("GET", at, "", b"").await);
        assert_eq!((own.status, other.status), (429, 200), "{at}");
    }
}

#[tokio::test]
async fn no_body_is_acted_on_after_its_senders_key_has_ended() {
    let edge = Edge::start().await;
    edge.push_image("open/app", Some("v1"), "app").await;
    let of_api = table::all().iter().filter(|route| route.body.is_some()).map(|route| {
        let filled = route.path.split('/').map(|segment| match segment {
            "{project_name}" | "{project_name_or_id}" => "open",
            "{repository_name}" => "app",
            "{reference}" => "v1",
            _ if segment.starts_with('{') => "1",
            _ => segment,
        });
        (route.method, format!("/api/v2.0{}", filled.collect::<Vec<_>>().join("/")))
    });
    let blob = format!("/v2/open/app/blobs/uploads/?digest={}", Digest::sha256(b"{}"));
    let mut held = 0;
    for (method, target) in of_api.chain([("POST", blob), ("PUT", "/v2/open/app/manifests/v2".into())]) {
        let key = edge.order("POST", "/mesh/users/1/keys", json!({ "name": "stolen", "access": "api" })).await;
        let shows = basic_of("admin", key.json()["secret"].as_str().unwrap());
        let head = format!(
            "{method} {target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nExpect: 100-continue\r\n\
             Content-Length: 2\r\n{shows}\r\n"
        );
        let (mut stream, mut start) = (edge.connect().await, [0; 25]);
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.read_exact(&mut start).await.unwrap();
        assert_eq!(edge.admin("DELETE", key.header("location").unwrap(), "", b"").await.status, 200);
        // The others are answered without their body, mostly because the id 1 does not exist.
        if &start == b"HTTP/1.1 100 Continue\r\n\r\n" {
            stream.write_all(b"{}").await.unwrap();
            let mut rest = Vec::new();
            stream.read_to_end(&mut rest).await.unwrap();
            assert_eq!(Answer::read(&rest).status, 401, "{method} {target}");
            held += 1;
        }
    }
    assert!(held > 80, "{held}");
}

#[tokio::test]
async fn a_role_that_ends_before_an_unread_body_arrives_starts_no_prefetch() {
    let (_far, edge, _) = super::cached::hub().await;
    edge.enrol("ann").await;
    let member = edge.appoint("hub", json!({ "username": "ann" }), 1).await;
    let head = format!(
        "POST /api/v2.0/mesh/projects/hub/prefetch?image=hub/open/app:v1 HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
         Expect: 100-continue\r\nContent-Length: 2\r\n{}\r\n",
        basic_of("ann", PILOT)
    );
    let (mut stream, mut start, mut rest) = (edge.connect().await, [0; 25], Vec::new());
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.read_exact(&mut start).await.unwrap();
    assert_eq!(&start, b"HTTP/1.1 100 Continue\r\n\r\n");
    assert_eq!(edge.order("DELETE", &member, Value::Null).await.status, 200);
    assert_eq!(edge.order("PUT", "/projects/hub", json!({ "metadata": { "public": "false" } })).await.status, 200);
    stream.write_all(b"{}").await.unwrap();
    stream.read_to_end(&mut rest).await.unwrap();
    assert_eq!(Answer::read(&rest).status, 404);
}
