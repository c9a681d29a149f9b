//! Scans by an adapter: the requests that it receives, the rights of its credential, and the handling of its responses.

use std::time::Duration;

use base::os::RealClock;
use protocol::io::Clock as _;
use serde_json::{Value, json};
use tests::mesh;
use tests::node::{Setup, TestNode};
use tests::web::Web;
use tests::{push, wait};

use super::adapter::{Adapter, REPORT, SECRET, refusal};
use super::kit::{api, create, read, robot};

const LIMIT: Duration = Duration::from_secs(120);
const IMAGE: &str = "/projects/shop/repositories/till/artifacts/1";

/// A node without a scanner of its own, whatever this machine has installed.
pub(super) fn node() -> TestNode {
    node_with(Setup::default())
}

fn node_with(mut setup: Setup) -> TestNode {
    setup.config += "[scan]\ntrivy = \"off\"\n";
    TestNode::with(setup)
}

fn scan(admin: &Web, kind: &str) {
    api(admin, "POST", &format!("{IMAGE}/scan"), &json!({"scan_type": kind})).expect(202);
}

/// Waits until an overview of the image has a status.
fn overview(admin: &Web, pointer: &str, status: &str) -> Value {
    wait::until(&format!("{pointer} says {status}"), LIMIT, || {
        let artifact = read(admin, &format!("{IMAGE}?with_scan_overview=true&with_sbom_overview=true"));
        artifact.pointer(pointer).filter(|overview| overview["scan_status"] == status).cloned()
    })
}

fn scan_overview(admin: &Web, status: &str) -> Value {
    overview(admin, &format!("/scan_overview/{}", REPORT.replace('/', "~1")), status)
}

#[test]
fn an_adapter_pulls_with_a_pass_that_is_good_for_nothing_else() {
    let (mut node, adapter) = (node(), Adapter::start());
    let admin = node.admin();
    push::project(&admin, "shop", false);
    let image = push::image(&admin, "shop/till", "1", "till");
    push::image(&admin, "shop/safe", "1", "safe");
    let secret = node.data().join("adapter-secret");
    std::fs::write(&secret, SECRET).unwrap();
    let (url, secret) = (adapter.url(), secret.display().to_string());
    node.cli(&["scanner", "create", "lookout", "--url", &url, "--auth", "Bearer", "--credential-file", &secret])
        .expect_success();
    node.cli(&["scanner", "ping", "lookout"]).expect_success();
    assert!(
        node.cli(&["artifact", "vulnerabilities", "shop/till:1"]).expect_failure().contains("has not been scanned")
    );
    api(&admin, "PUT", "/configurations", &json!({"scanner_skip_update_pulltime": true})).expect(200);
    // Nobody else can pull the image now.
    api(&admin, "PUT", "/projects/shop", &json!({"metadata": {"enable_content_trust_cosign": "true"}})).expect(200);

    let stop = |admin: &Web| api(admin, "POST", &format!("{IMAGE}/scan/stop"), &json!({})).status;
    assert_eq!(stop(&admin), 400, "it was never scanned");
    adapter.conduct().is_slow = true;
    scan(&admin, "vulnerability");
    let request = wait::until("the adapter has pulled", LIMIT, || adapter.conduct().scans.first().cloned());
    assert_eq!(
        (&request["artifact"]["digest"], &request["enabled_capabilities"][0]["type"]),
        (&json!(image.digest), &json!("vulnerability"))
    );
    assert!(scan_overview(&admin, "Running")["summary"].is_null());
    let pass = request["registry"]["authorization"].as_str().unwrap();
    let with_pass = |method, path: &str| node.web().send(method, path, &[("Authorization", pass)], b"").status;
    assert_eq!(with_pass("HEAD", "/v2/shop/till/manifests/1"), 200);
    for (method, path) in [
        ("GET", "/v2/shop/safe/manifests/1"),
        ("POST", "/v2/shop/till/blobs/uploads/"),
        ("DELETE", "/v2/shop/till/manifests/1"),
        ("GET", "/v2/_catalog"),
        ("GET", "/api/v2.0/projects/shop/repositories/till/artifacts"),
        ("GET", "/api/v2.0/scanners"),
    ] {
        assert_eq!(with_pass(method, path), 401, "{method} {path}");
    }

    adapter.conduct().is_slow = false;
    let done = scan_overview(&admin, "Success");
    assert_eq!((&done["severity"], &done["scanner"]["name"]), (&json!("High"), &json!("Lookout")));
    assert_eq!(done["database_time"], "2025-01-02T03:04:05.000Z");
    assert_eq!(with_pass("HEAD", "/v2/shop/till/manifests/1"), 401, "the pass ends with the scan");
    let report = read(&admin, &format!("{IMAGE}/additions/vulnerabilities"));
    assert_eq!(report[REPORT]["vulnerabilities"][0]["description"], "Slow object identifiers.");
    assert_eq!(read(&admin, "/security/vul")[0]["links"], json!(["https://advisories.example/2650"]));
    for (arguments, is_found) in [
        (&["shop/till:1"][..], true),
        (&["--project", "shop", "--severity", "high", "--fixable", "--package", "ssl"], true),
        (&["--cve", "CVE-2023-2650"], true),
        (&["shop/till:1", "--severity", "critical"], false),
    ] {
        let shown = node.cli(&[&["artifact", "vulnerabilities"], arguments].concat()).expect_success().stdout();
        assert_eq!(shown.contains("CVE-2023-2650") && shown.contains("3.0.9"), is_found, "{arguments:?}: {shown}");
    }

    scan(&admin, "sbom");
    let sbom = overview(&admin, "/sbom_overview", "Success")["sbom_digest"].as_str().unwrap().to_owned();
    for artifact in [IMAGE, &IMAGE.replace("/1", &format!("/{sbom}"))] {
        let answer = admin.get(&format!("/api/v2.0{artifact}/additions/sbom")).expect(200);
        assert_eq!(answer.header("content-type"), "application/json");
        assert_eq!(answer.json()["packages"][0]["name"], "openssl");
    }
    let accessories = read(&admin, &format!("{IMAGE}/accessories"));
    for one in accessories.as_array().unwrap() {
        assert_eq!(one["type"], if one["digest"] == sbom { "sbom.harbor" } else { "subject.accessory" }, "{one}");
    }

    // A second scan with the same findings has its own time.
    adapter.conduct().is_slow = true;
    scan(&admin, "vulnerability");
    assert_eq!(scan_overview(&admin, "Running")["complete_percent"], 0);
    adapter.conduct().is_slow = false;
    let again = scan_overview(&admin, "Success");
    assert!(again["end_time"].as_str() > done["end_time"].as_str(), "{again}");
    assert_eq!(stop(&admin), 202, "the scan has ended");

    // Members see the scanner, but neither its URL nor its secret.
    let member = robot(&admin, "member", &[("shop", "scanner:read scanner:create")]);
    for path in ["/projects/shop/scanner", "/projects/shop/scanner/candidates"] {
        let shown = read(&member, path).to_string();
        assert!(shown.contains("\"healthy\"") && !shown.contains("127.0.0.1") && !shown.contains("Bearer"), "{shown}");
    }
    // Pulls are recorded at the latest when the node stops.
    node.stop();
    node.restart();
    assert_eq!(read(&node.admin(), "/projects/shop/repositories/till")["pull_count"], 0);
    assert_eq!((&scan_overview(&node.admin(), "Success")["end_time"], stop(&node.admin())), (&again["end_time"], 202));
    assert!(!node.log().contains(SECRET) && !node.log().contains(pass));
}

#[test]
fn an_adapter_that_misbehaves_gives_no_verdict_and_no_secret_travels() {
    let (node, adapter, elsewhere) = (node(), Adapter::start(), Adapter::start());
    let admin = node.admin();
    push::project(&admin, "shop", false);
    push::image(&admin, "shop/till", "1", "till");
    let scanner = create(&admin, "/scanners", &adapter.registration());
    adapter.conduct().is_old = true;
    let moved = (307, format!("Location: {}/api/v1/metadata\r\n", elsewhere.url()), String::new());
    for (reply, said) in [
        (refusal(500, &format!("no room, {SECRET}")), "no room, *****"),
        (moved, "redirects are not followed"),
        ((200, String::new(), "{}".into()), "report can't be read"),
        ((200, String::new(), " ".repeat((32 << 20) + 1)), "more than 33554432 bytes"),
    ] {
        adapter.conduct().reply = Some(reply);
        scan(&admin, "vulnerability");
        let log = wait::until(said, LIMIT, || {
            let id = scan_overview(&admin, "Error")["report_id"].as_str().unwrap().to_owned();
            Some(admin.get(&format!("/api/v2.0{IMAGE}/scan/{id}/log")).text()).filter(|log| log.contains(said))
        });
        assert!(!log.contains(SECRET) && !log.contains("127.0.0.1"), "{log}");
        assert_eq!(read(&admin, &format!("{IMAGE}/additions/vulnerabilities")), json!({}));
    }
    adapter.conduct().reply = None;
    scan(&admin, "vulnerability");
    assert_eq!(scan_overview(&admin, "Success")["summary"]["total"], 1, "an adapter of version 1.0");
    assert!(adapter.conduct().scans[0]["registry"]["authorization"].as_str().unwrap().starts_with("Bearer "));

    // The secret is not sent to a changed URL, even for a ping.
    let id = read(&admin, &scanner)["id"].take();
    let tried = api(&admin, "POST", "/scanners/ping", &json!({"id": id, "url": elsewhere.url()})).expect(400);
    assert!(tried.text().contains("no secret"), "{}", tried.text());
    api(&admin, "PUT", &scanner, &json!({"url": elsewhere.url(), "access_credential": "*****"})).expect(200);
    assert_eq!(read(&admin, &scanner)["access_credential"], "");
    admin.get(&format!("/api/v2.0{scanner}/metadata")).expect(503);
    assert_eq!((read(&admin, &scanner)["health"].take(), elsewhere.conduct().asked.len()), (json!("unhealthy"), 0));
}

#[test]
fn findings_of_another_site_are_searched_until_that_site_is_revoked() {
    let (hub, adapter) = (node_with(mesh::setup(None)), Adapter::start());
    let edge = node_with(mesh::setup(Some(mesh::invite(&hub, "edge", &[]))));
    let admin = hub.admin();
    push::project(&admin, "shop", false);
    push::image(&admin, "shop/till", "1", "till");
    hub.cli(&["scanner", "create", "lookout", "--url", &adapter.url(), "--auth", "Bearer", "--used-by", "edge"])
        .expect_success();
    let secret = edge.data().join("adapter-secret");
    std::fs::write(&secret, SECRET).unwrap();
    let succeeds = |arguments: &[&str]| edge.cli(arguments).succeeded().then_some(());
    wait::until("the edge has the scanner", LIMIT, || {
        succeeds(&["scanner", "edit", "lookout", "--credential-file", &secret.display().to_string()])
    });
    assert_eq!(read(&admin, "/security/vul"), json!([]));
    let before = hub.cli(&["artifact", "vulnerabilities", "shop/till:1"]).expect_failure();
    assert!(before.contains("has not been scanned"), "{before}");

    let since = RealClock::new().now().0.to_string();
    wait::until("the edge scans", LIMIT, || succeeds(&["scan", "shop/till:1"]));
    let found = || read(&admin, "/security/vul").as_array().unwrap().len();
    wait::until("the hub finds it", LIMIT, || (found() == 1).then_some(()));
    assert_eq!(scan_overview(&admin, "Success")["site"], "edge");
    wait::until("the hub shows the full report", LIMIT, || {
        let report = read(&admin, &format!("{IMAGE}/additions/vulnerabilities"));
        (report[REPORT]["vulnerabilities"][0]["description"] == "Slow object identifiers.").then_some(())
    });
    hub.cli(&["mesh", "revoke", "edge", "--since", &since, "--yes"]).expect_success();
    assert_eq!(found(), 0);
}
