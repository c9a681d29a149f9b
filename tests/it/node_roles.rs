//! A site of several nodes: what a follower leaves to the leader, and what outlasts a change of the leader.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use base64::Engine as _;
use serde_json::json;
use tests::engines::{Cluster, Fault};
use tests::image::digest_of;
use tests::mesh::{invite, said, setup, until_administered};
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};
use tests::push::{self, PushedImage};
use tests::web::Web;
use tests::{net, wait};

const SOON: Duration = Duration::from_secs(120);
const CSRF: &str = "x-harbor-csrf-token";

fn await_role(node: &TestNode, role: &str) {
    wait::until(role, SOON, || (node.web().get("/readyz").header("portolan-role") == role).then_some(()));
}

/// Cuts one of two nodes from the database until the other leads.
fn depose(site: &Cluster, leader: usize) {
    site.links[leader].set(Fault::Away);
    await_role(&site.nodes[1 - leader], "leader");
    site.links[leader].set(Fault::None);
    wait::until("the former leader to forward", SOON, || {
        (site.nodes[leader].admin().get("/api/v2.0/projects").status == 200).then_some(())
    });
}

#[track_caller]
fn pull(web: &Web, repository: &str, image: &PushedImage) {
    assert_eq!(web.get(&format!("/v2/{repository}/manifests/1")).expect(200).body, image.manifest);
    for blob in image.layers.iter().chain([&image.config]) {
        assert_eq!(web.get(&format!("/v2/{repository}/blobs/{}", digest_of(blob))).expect(200).body, *blob);
    }
}

/// The number of requests that a node has left to the leader.
fn forwarded(node: &TestNode) -> u64 {
    let metrics = node.web().get("/metrics").text();
    let lines = metrics.lines().filter(|line| line.starts_with("portolan_http_requests_total{route=\"forwarded\""));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

/// Returns the cookie and the CSRF token of a new session.
fn log_in(web: &Web) -> (String, String) {
    let (form, kind) = (format!("principal={ADMIN}&password={PASSWORD}"), "application/x-www-form-urlencoded");
    let answer = web.send("POST", "/c/login", &[("Content-Type", kind)], form.as_bytes()).expect(200);
    (answer.header("set-cookie").split(';').next().unwrap().into(), answer.header(CSRF).into())
}

#[test]
fn a_follower_serves_pulls_and_takes_over_from_a_stopping_leader() {
    let trusting = |_, setup: &mut Setup| setup.set("PORTOLAN__HTTP__TRUSTED_PROXIES", "127.0.0.1");
    let mut site = Cluster::with(2, trusting);
    pulls_stay_at_the_follower_and_are_counted(&site.nodes[1]);
    bodies_are_streamed(&site.nodes[1]);
    the_client_keeps_its_address_and_its_rights(&site.nodes[0], &site.nodes[1]);
    guesses_go_to_the_leader(&site.nodes[1]);

    let (web, admin) = (site.nodes[1].web(), site.nodes[1].admin());
    let ((kept, token), (ended, _)) = (log_in(&web), log_in(&web));
    web.send("GET", "/c/log_out", &[("Cookie", &ended)], &[]).expect(200);
    site.nodes[0].signal_term();
    for round in 0.. {
        push::project(&admin, &format!("during-{round}"), false);
        if web.get("/readyz").header("portolan-role") == "leader" {
            break;
        }
    }
    site.nodes[0].await_orderly_end();
    let headers = [("Cookie", &*kept), (CSRF, &token), ("Content-Type", "application/json")];
    web.send("POST", "/api/v2.0/projects", &headers, br#"{"project_name":"after"}"#).expect(201);
    web.send("GET", "/api/v2.0/users/current", &[("Cookie", &ended)], &[]).expect(401);

    site.nodes[0].restart();
    let (web, (newer, _)) = (site.nodes[0].web(), log_in(&web));
    web.send("GET", "/c/log_out", &[("Cookie", &kept)], &[]).expect(200);
    web.get("/service/token").expect(200);
    site.database.proxy.set(Fault::Away);
    site.nodes[1].kill9();
    for (cookie, status) in [(newer, 200), (kept, 401)] {
        web.send("GET", "/api/v2.0/mesh/node/status", &[("Cookie", &cookie)], &[]).expect(status);
    }
}

fn pulls_stay_at_the_follower_and_are_counted(follower: &TestNode) {
    let (web, admin) = (follower.web(), follower.admin());
    push::project(&admin, "private", false);
    let image = push::image(&admin, "private/app", "1", "counted");
    let before = forwarded(follower);
    pull(&admin, "private/app", &image);
    admin.get("/service/token?scope=repository:private/app:pull").expect(200);
    admin.get("/v2/private/app/manifests/2").expect(404);
    web.get("/v2/private/app/manifests/1").expect(401);
    assert!(before > 0 && forwarded(follower) == before);
    wait::until("the pull at the leader", SOON, || {
        let count = admin.get("/api/v2.0/projects/private/repositories/app").json()["pull_count"].clone();
        let entries = admin.get("/api/v2.0/auditlog-exts?q=operation%3Dpull").text();
        (count == 1 && entries.contains("private/app:1")).then_some(())
    });

    said(
        follower,
        &["gate", "create", "scanned", "--project", "private", "--severity", "high", "--wait", "0", "--mode", "warn"],
    );
    let before = forwarded(follower);
    assert_ne!(admin.get("/v2/private/app/manifests/1").expect(200).header("warning"), "");
    assert_eq!(forwarded(follower), before + 1, "the leader has the scanner");
}

fn bodies_are_streamed(follower: &TestNode) {
    let (admin, registry, large) = (follower.admin(), follower.registry(), vec![7; 3 << 20]);
    let digest = push::blob(&admin, "private/large", &large);
    let head = admin.send("HEAD", &format!("/v2/private/large/blobs/{digest}"), &[], &[]).expect(200);
    assert_eq!(head.header("content-length"), large.len().to_string());
    follower.web().send("PATCH", &push::begin(&admin, "private/large"), &[], &large).expect(401);

    let login = base64::engine::general_purpose::STANDARD.encode(format!("{ADMIN}:{PASSWORD}"));
    for (text, end, status) in [("short", "", 404), ("whole", "0\r\n\r\n", 200)] {
        let digest = digest_of(text.as_bytes());
        let mut stream = net::within(registry.space.as_ref(), || TcpStream::connect(&registry.host).unwrap());
        let headers = format!("Host: a\r\nAuthorization: Basic {login}\r\nTransfer-Encoding: chunked");
        write!(stream, "POST /v2/private/large/blobs/uploads/?digest={digest} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        write!(stream, "5\r\n{text}\r\n{end}").unwrap();
        if end.is_empty() {
            stream.shutdown(Shutdown::Write).unwrap();
        }
        let _ = BufReader::new(stream).lines().next();
        admin.get(&format!("/v2/private/large/blobs/{digest}")).expect(status);
    }
}

fn the_client_keeps_its_address_and_its_rights(leader: &TestNode, follower: &TestNode) {
    let headers = [("X-Forwarded-For", "192.0.2.7"), ("Content-Type", "application/json")];
    follower.admin().send("POST", "/api/v2.0/projects", &headers, br#"{"project_name":"afar"}"#).expect(201);
    wait::until("the address in the leader's log", SOON, || leader.log().contains("client=192.0.2.7").then_some(()));
    let as_operator = [("Portolan-Origin", r#"{"surface":"Socket","tls":false}"#)];
    follower.web().send("GET", "/api/v2.0/users", &as_operator, &[]).expect(401);
    let refused = follower.web().send("POST", "/v2/private/app/blobs/uploads/", &[], &[]).expect(401);
    assert!(refused.header("www-authenticate").contains(&follower.registry().address()));
}

fn guesses_go_to_the_leader(follower: &TestNode) {
    let before = forwarded(follower);
    for guess in 0..7 {
        follower.web().signed_in("somebody", &format!("guess-{guess}")).get("/service/token").expect(401);
    }
    assert_eq!(forwarded(follower), before + 2);
}

#[test]
fn the_mesh_sees_one_site_whichever_node_leads() {
    // The shop needs both addresses: a leader may be gone before it has saved that of the shop.
    let addresses = ["127.0.0.1:7421", "127.0.0.1:7422"];
    let config = |index: usize| format!("[mesh]\nlisten = {:?}\nadvertise = {addresses:?}\n", addresses[index]);
    let site = Cluster::with(2, |index, node| node.config = config(index));
    let invitation = invite(&site.nodes[1], "shop", &["--authority"]);
    let shop = TestNode::with(Setup { space: Some(site.space.clone()), ..setup(Some(invitation)) });
    until_administered(&shop);
    // A connection that stays open must not keep the first term's services.
    let lasting = site.nodes[0].web();
    lasting.get("/livez").expect(200);
    for (term, leader) in [0, 1, 0].into_iter().enumerate() {
        if term > 0 {
            depose(&site, 1 - leader);
        }
        let follower = &site.nodes[1 - leader];
        for (from, to, name) in [(&shop, follower, "library/in"), (follower, &shop, "library/out")] {
            let name = format!("{name}-{term}");
            let image = push::image(&from.admin(), &name, "1", &name);
            wait::until(&name, SOON, || (to.web().get(&format!("/v2/{name}/manifests/1")).status == 200).then_some(()));
            pull(&to.web(), &name, &image);
        }
    }
    assert_eq!(said(&shop, &["mesh", "sites"]).as_array().unwrap().len(), 2);
    assert!(!site.nodes[0].log().contains("until that port is free"), "the first term has released its port");
}

#[test]
#[ignore = "waits for the copy of the cache's index"]
fn cached_images_outlast_the_upstream_the_leader_and_the_database() {
    let mut site = Cluster::start(2);
    let mut upstream = TestNode::with(Setup { space: Some(site.space.clone()), ..Setup::default() });
    let image = push::image(&upstream.admin(), "library/app", "1", "cached");
    let (web, admin, url) = (site.nodes[1].web(), site.nodes[1].admin(), upstream.registry().address());
    let registry =
        json!({ "name": "up", "type": "docker-registry", "url": url, "private_address": true, "public": true });
    admin.post_json("/api/v2.0/registries", &registry).expect(201);
    said(&site.nodes[1], &["project", "create", "cache", "--public", "--upstream", "up"]);
    pull(&web, "cache/library/app", &image);
    site.nodes[0].await_kept();
    upstream.stop();
    wait::until("the index at the follower", SOON, || {
        let index = std::fs::read(site.nodes[1].data().join("caches")).ok()?;
        String::from_utf8_lossy(&index).contains("library/app").then_some(())
    });

    site.nodes[0].kill9();
    await_role(&site.nodes[1], "leader");
    assert!(admin.get("/api/v2.0/projects/cache/repositories").text().contains("cache/library/app"));
    pull(&web, "cache/library/app", &image);

    site.database.proxy.set(Fault::Away);
    site.nodes[1].kill9();
    site.nodes[1].restart();
    pull(&web, "cache/library/app", &image);
    assert!(web.get("/v2/cache/library/other/manifests/1").status >= 500, "unknown is not absent");
}
