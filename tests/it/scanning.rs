//! Scans with real Trivy and small databases: on one node, and shared between sites.

mod compared;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::mesh::{SOON, invite, said, setup};
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};
use tests::scanning::{self, DATABASE, with_database, with_scanner, with_trivy};
use tests::{process, push, tools, wait};

const SBOM: &str = "application/vnd.cyclonedx+json";
const REPORT: &str = "application/vnd.portolan.scan-report.v1+json";
const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
const ARTIFACTS: &str = "/api/v2.0/projects/library/repositories/app/artifacts";

fn switch_on(node: &TestNode, project: &str, switch: &str) {
    node.admin().post_json(&format!("/api/v2.0/projects/{project}/metadatas/"), &json!({ switch: "true" })).expect(200);
}

/// The scan of an image; null while the site does not know the image.
fn scan_of(node: &TestNode, image: &str) -> Value {
    let scans = node.cli(&["scan", image, "--show", "--output", "json"]);
    serde_json::from_str::<Value>(&scans.stdout()).map_or(Value::Null, |scans| scans[0].clone())
}

fn until_scan(node: &TestNode, image: &str, is_it: impl Fn(&Value) -> bool) -> Value {
    let found = wait::within(SOON, || Some(scan_of(node, image)).filter(&is_it));
    found.unwrap_or_else(|| panic!("{image} stays {}\n{}", scan_of(node, image), node.log()))
}

/// Waits for a verdict with these numbers of findings, and returns it.
fn until_found(node: &TestNode, image: &str, findings: Value) -> Value {
    until_scan(node, image, |scan| scan["status"] == "Success" && scan["verdict"]["findings"] == findings)["verdict"]
        .clone()
}

fn referrers(node: &TestNode, digest: &str, kind: &str) -> Vec<Value> {
    let all = node.admin().get(&format!("/v2/library/app/referrers/{digest}")).expect(200).json();
    all["manifests"].as_array().unwrap().iter().filter(|one| one["artifactType"] == kind).cloned().collect()
}

/// The document in the only referrer of a kind.
fn document(node: &TestNode, digest: &str, kind: &str) -> Value {
    let [one] = <[Value; 1]>::try_from(referrers(node, digest, kind)).expect("one referrer of the kind");
    let manifest = node.admin().get(&format!("/v2/library/app/manifests/{}", one["digest"].as_str().unwrap())).json();
    node.admin().get(&format!("/v2/library/app/blobs/{}", manifest["layers"][0]["digest"].as_str().unwrap())).json()
}

/// Real Trivy behind a script that logs each command, and that waits before reading an image while a file `hold`
/// exists.
struct WatchedTrivy(tempfile::TempDir);

impl WatchedTrivy {
    fn new() -> Self {
        let this = Self(tempfile::tempdir().unwrap());
        let (folder, trivy) = (this.0.path().display(), tools::require("trivy"));
        let script = format!(
            "#!/bin/sh\necho \"$1 $$\" >>'{folder}/calls'\nwhile [ \"$1\" = image ] && [ -e '{folder}/hold' ]; do sleep 0.1; done\nexec '{}' \"$@\"\n",
            trivy.display()
        );
        // Written by another process: a file that this one has open for writing can't be started.
        process::output("sh", &["-c", "printf %s \"$1\" >\"$0\"", &this.program().display().to_string(), &script]);
        fs::set_permissions(this.program(), fs::Permissions::from_mode(0o700)).unwrap();
        this
    }

    fn program(&self) -> PathBuf {
        self.0.path().join("trivy")
    }

    /// The processes that were started with a command.
    fn calls(&self, command: &str) -> Vec<String> {
        let calls = fs::read_to_string(self.0.path().join("calls")).unwrap_or_default();
        calls.lines().filter_map(|line| line.strip_prefix(command)).map(|process| process.trim().to_owned()).collect()
    }

    fn hold(&self, holds: bool) {
        let path = self.0.path().join("hold");
        if holds { fs::write(path, "") } else { fs::remove_file(path) }.unwrap();
    }

    /// Waits until it reads an image for the n-th time, and returns the folder of that process in `/proc`.
    fn until_reading(&self, n: usize) -> PathBuf {
        Path::new("/proc").join(wait::until("a scan", SOON, || self.calls("image").get(n - 1).cloned()))
    }
}

#[test]
fn images_are_scanned_on_push_and_matched_again_without_their_layers() {
    tools::need(&["trivy"]);
    let trivy = WatchedTrivy::new();
    let node = TestNode::with(with_scanner(Setup::default(), &trivy.program()));
    with_database(&node);
    let clean = scanning::push(&node, "clean", "library/app:clean");
    said(&node, &["job", "run", "rematch", "--wait"]);
    assert!(trivy.calls("").is_empty() && !node.data().join("scanner").exists(), "no project has asked yet");

    switch_on(&node, "library", "auto_scan");
    let vulnerable = scanning::push(&node, "vulnerable", "library/app:vulnerable");
    let first = until_found(&node, "library/app:vulnerable", json!({ "critical": 1, "medium": 1 }));
    let was_clean = until_found(&node, "library/app:clean", json!({}));
    let sbom = document(&node, &vulnerable, SBOM);
    assert_eq!(sbom["metadata"]["component"]["name"], format!("library/app@{vulnerable}"));
    assert!(sbom["components"].to_string().contains("pkg:apk/alpine/openssl@3.1.4-r5"), "{sbom}");
    assert!(document(&node, &vulnerable, REPORT).to_string().contains("A flaw in openssl"));

    // A scan that finds the same writes nothing.
    let before = [SBOM, REPORT].map(|kind| referrers(&node, &vulnerable, kind));
    assert_eq!(said(&node, &["scan", "library/app:vulnerable", "--wait"])[0]["verdict"], first);
    assert_eq!([SBOM, REPORT].map(|kind| referrers(&node, &vulnerable, kind)), before);
    assert!(
        node.cli(&["scan", "library/app:vulnerable", "--log"]).stdout().contains("findings: 2, the same as before")
    );

    // It is an event all the same, like the two verdicts before it.
    let events = || node.cli(&["events", "--type", "scan-completed"]).stdout();
    wait::until("three events", SOON, || (events().lines().count() >= 3).then_some(()));
    assert_eq!(events().matches("highest severity: Critical").count(), 2, "{}", events());

    // Matching an SBOM finds what `trivy image` finds: nothing in the package of a third party.
    scanning::push(&node, "debian", "library/app:debian");
    let unchanged = until_found(&node, "library/app:debian", json!({ "low": 1 }));
    let read = trivy.calls("image").len();

    // An invalid database leaves the old one in place.
    let rubbish = trivy.0.path().join("rubbish").display().to_string();
    process::output("sh", &["-c", "seq 9999 | gzip >\"$0\"", &rubbish]);
    scanning::push(&node, &rubbish, DATABASE);
    let status = || said(&node, &["status"])["node"]["scanning"].clone();
    wait::until("the refusal", SOON, || status()["obstacle"].as_str()?.contains("not renewed").then_some(()));

    scanning::push(&node, "second-database", DATABASE);
    let now_bad = until_found(&node, "library/app:clean", json!({ "critical": 1 }));
    assert_eq!(now_bad["sbom"], was_clean["sbom"]);
    let renewed = until_scan(&node, "library/app:debian", |scan| scan["verdict"]["database"] == now_bad["database"]);
    assert_eq!(renewed["verdict"]["changed"], unchanged["changed"], "the epoch vouches for it");
    assert_ne!(now_bad["database"], unchanged["database"]);
    assert_eq!(trivy.calls("image").len(), read, "no layer was read");
    assert_eq!(document(&node, &clean, REPORT)["findings"][0]["id"], "CVE-2099-0003");
    assert_eq!(status()["obstacle"], Value::Null);
    let made = status()["database"].as_u64().unwrap() / 1000;
    assert!(node.web().get("/metrics").text().contains(&format!("scanner_database_timestamp_seconds {made}\n")));

    // A deleted image takes its verdict and referrers along: pushed again, it is scanned again.
    node.admin().send("DELETE", &format!("/v2/library/app/manifests/{clean}"), &[], b"").expect(202);
    wait::until("no referrers", SOON, || {
        [SBOM, REPORT].iter().all(|kind| referrers(&node, &clean, kind).is_empty()).then_some(())
    });
    assert_eq!(scanning::push(&node, "clean", "library/app:clean"), clean);
    assert_ne!(until_found(&node, "library/app:clean", json!({ "critical": 1 }))["changed"], now_bad["changed"]);
    wait::until("no working folder", SOON, || {
        fs::read_dir(node.data().join("scanner/work")).ok()?.next().is_none().then_some(())
    });
}

#[test]
fn a_verdict_follows_a_promotion_unless_the_target_trusts_other_sites() {
    tools::need(&["trivy"]);
    let node = TestNode::with(with_trivy(setup(None)));
    with_database(&node);
    switch_on(&node, "library", "auto_scan");
    scanning::push(&node, "vulnerable", "library/app:1");
    let verdict = until_found(&node, "library/app:1", json!({ "critical": 1, "medium": 1 }));
    let mut without_scanner = setup(Some(invite(&node, "elsewhere", &[])));
    without_scanner.set("PORTOLAN__SCAN__TRIVY", "off");
    let _elsewhere = TestNode::with(without_scanner);
    for project in ["prod", "strict"] {
        said(&node, &["project", "create", project]);
    }
    said(&node, &["gate", "create", "far", "--project", "strict", "--severity", "high", "--scanned-at", "elsewhere"]);
    for target in ["prod/app:stable", "strict/app:stable"] {
        said(&node, &["artifact", "copy", "library/app:1", target]);
    }
    assert_eq!(scan_of(&node, "prod/app:stable")["verdict"]["findings"], verdict["findings"]);
    assert!(scan_of(&node, "strict/app:stable")["verdict"].is_null());
}

#[test]
fn a_scan_ends_when_it_is_stopped_or_too_slow_and_is_made_up_for_after_kill_9() {
    tools::need(&["trivy"]);
    let trivy = WatchedTrivy::new();
    let mut node = TestNode::with(with_scanner(Setup::default(), &trivy.program()));
    let image = "library/app:1";
    scanning::push(&node, "vulnerable", image);
    switch_on(&node, "library", "auto_scan");
    let refusal = node.admin().send("POST", &format!("{ARTIFACTS}/1/scan"), &[], b"").expect(412);
    assert!(refusal.text().contains("scanner_database"), "{}", refusal.text());
    wait::until("the doctor's finding", SOON, || {
        node.cli(&["doctor"]).stdout().contains("no site scans; here: no vulnerability database is set").then_some(())
    });

    trivy.hold(true);
    with_database(&node);
    let process = trivy.until_reading(1);
    assert_eq!(said(&node, &["scan", image, "--stop"])[0]["status"], "Stopped");
    wait::until("its event", SOON, || node.cli(&["events"]).stdout().contains("scan-stopped").then_some(()));
    wait::until("the end of the process", SOON, || (!process.exists()).then_some(()));
    node.admin().send("POST", &format!("{ARTIFACTS}/1/scan/stop"), &[], b"").expect(202);

    node.admin()
        .post_json("/api/v2.0/system/scanAll/schedule", &json!({ "schedule": { "type": "Manual" } }))
        .expect(201);
    trivy.until_reading(2);
    let metrics = |node: &TestNode| node.admin().get("/api/v2.0/scans/all/metrics").expect(200).json();
    let running =
        json!({ "total": 1, "completed": 0, "metrics": { "Pending": 1 }, "ongoing": true, "trigger": "Manual" });
    assert_eq!(metrics(&node), running);
    node.admin().send("POST", "/api/v2.0/system/scanAll/stop", &[], b"").expect(202);
    wait::until("the end of the job", SOON, || (metrics(&node)["ongoing"] == false).then_some(()));
    assert_eq!(metrics(&node)["metrics"], json!({ "Stopped": 1 }));

    said(&node, &["scan", image]);
    trivy.until_reading(3);
    node.kill9();
    node.setup_mut().environment.push(("PORTOLAN__SCAN__TIMEOUT".into(), "1s".into()));
    node.restart();
    let failed = until_scan(&node, image, |scan| scan["status"] == "Error");
    assert!(failed["error"].as_str().unwrap().contains("scan.timeout"), "{failed}");
    assert!(failed["retry_time"].as_str() > failed["end_time"].as_str() && failed["verdict"].is_null(), "{failed}");
    wait::until("the failure in the status", SOON, || {
        node.cli(&["status"]).stdout().contains("1 scan failed").then_some(())
    });

    node.kill9();
    trivy.hold(false);
    node.setup_mut().environment.pop();
    node.restart();
    until_found(&node, image, json!({ "critical": 1, "medium": 1 }));
}

#[test]
fn scan_all_reaches_later_pages_and_corrects_its_total_after_pushes_and_deletes() {
    tools::need(&["trivy"]);
    let trivy = WatchedTrivy::new();
    let node = TestNode::with(with_scanner(Setup::default(), &trivy.program()));
    let web = node.admin();
    with_database(&node);
    scanning::push(&node, "clean", "library/app:1");
    // More than a page of manifests that are no images lies between the first image and the others.
    for n in 0..300 {
        let mut index = push::index(&[]);
        index["annotations"] = json!({ "n": n.to_string() });
        push::manifest(&web, "library/filler", &n.to_string(), index.to_string().as_bytes()).expect(201);
    }
    scanning::push(&node, "vulnerable", "library/old:1");

    let metrics = || web.get("/api/v2.0/scans/all/metrics").expect(200).json();
    let scan_all = |counted: u64, meanwhile: &dyn Fn()| {
        let read = trivy.calls("image").len();
        trivy.hold(true);
        web.post_json("/api/v2.0/system/scanAll/schedule", &json!({ "schedule": { "type": "Manual" } })).expect(201);
        trivy.until_reading(read + 1);
        assert_eq!(metrics()["total"], counted);
        meanwhile();
        trivy.hold(false);
        wait::until("the end of the job", SOON, || Some(metrics()).filter(|it| it["ongoing"] == false))
    };
    let ended = scan_all(2, &|| drop(scanning::push(&node, "debian", "library/new:1")));
    assert!(ended["total"] == 3 && ended["metrics"] == json!({ "Success": 3 }), "{ended}");
    let delete = |name| {
        drop(web.send("DELETE", &format!("/api/v2.0/projects/library/repositories/{name}"), &[], b"").expect(200))
    };
    let ended = scan_all(3, &|| ["old", "new"].into_iter().for_each(delete));
    assert!(ended["total"] == 1 && ended["metrics"] == json!({ "Success": 1 }), "{ended}");
}

#[test]
fn every_platform_of_an_index_is_scanned_and_a_full_project_still_gets_verdicts() {
    tools::need(&["trivy", "python3"]);
    let node = TestNode::with(with_trivy(Setup::default()));
    let web = node.admin();
    let manifests = ["vulnerable", "java"].map(|what| {
        let digest = scanning::push(&node, what, &format!("library/app:{what}"));
        web.get(&format!("/v2/library/app/manifests/{digest}")).text().into_bytes()
    });
    push::manifest(&web, "library/app", "both", push::index(&[&manifests[0], &manifests[1]]).to_string().as_bytes())
        .expect(201);

    // An SBOM needs no database, and Java archives need no index to be listed.
    said(&node, &["scan", "library/app:java", "--sbom", "--wait"]);
    assert!(document(&node, &digest_of(&manifests[1]), SBOM).to_string().contains("pkg:maven/org.example/lib@1.0"));

    with_database(&node);
    web.send("POST", "/api/v2.0/projects/library/repositories/trivy-db/artifacts/2/scan", &[], b"").expect(400);
    let quota = json!({ "hard": { "storage": 1 } }).to_string();
    web.send("PUT", "/api/v2.0/quotas/1", &[("content-type", "application/json")], quota.as_bytes()).expect(200);
    let scans = said(&node, &["scan", "library/app:both", "--wait"]);
    let verdicts = [0, 1].map(|at| (scans[at]["verdict"]["findings"].clone(), scans[at]["verdict"]["sbom"].clone()));
    assert_eq!(verdicts, [(json!({ "critical": 1, "medium": 1 }), Value::Null), (json!({}), Value::Null)]);

    scanning::push(&node, "second-database", "other/trivy-db:2");
    said(&node, &["settings", "set", "scanner_database=other/trivy-db:2"]);
    until_found(&node, "library/app:vulnerable", json!({ "critical": 2, "medium": 1 }));
    let job = wait::until("the job", SOON, || {
        let jobs = web.get("/api/v2.0/mesh/jobs?kind=rematch").json();
        jobs.as_array()?.iter().find(|job| job["result"]["matched"] == 2).cloned()
    });
    assert_eq!(job["result"]["scanned"], 0, "the SBOMs were kept at the site");
}

#[test]
fn cosign_verifies_a_published_verdict() {
    tools::need(&["trivy", "cosign"]);
    let node = TestNode::with(with_trivy(Setup::default()));
    with_database(&node);
    switch_on(&node, "library", "publish_verdicts");
    let digest = scanning::push(&node, "vulnerable", "library/app:1");
    for _ in 0..2 {
        said(&node, &["scan", "library/app:1", "--wait"]);
    }
    let [statement] = <[Value; 1]>::try_from(referrers(&node, &digest, BUNDLE)).expect("it is replaced");
    for name in ["dev.sigstore.bundle.predicateType", "in-toto.io/predicate-type"] {
        assert_eq!(statement["annotations"][name], "https://cosign.sigstore.dev/attestation/vuln/v1");
    }
    let folder = tempfile::tempdir().unwrap();
    let cosign = |command: &str| {
        let arguments: Vec<_> = command.split(' ').map(str::to_owned).collect();
        let environment = [("HOME".to_owned(), folder.path().display().to_string())];
        process::run(&tools::require("cosign"), &arguments, &environment, Some(folder.path()))
    };
    cosign("trusted-root create --out no-root.json").expect_success();
    let verify = |signer: &TestNode| {
        fs::write(folder.path().join("site.pub"), signer.cli(&["scan", "--key"]).stdout()).unwrap();
        cosign(&format!(
            "verify-attestation --key site.pub --type vuln --insecure-ignore-tlog --trusted-root no-root.json \
             --allow-http-registry --registry-username {ADMIN} --registry-password {PASSWORD} {}",
            node.registry().reference("library/app:1")
        ))
    };
    let envelope = verify(&node).expect_success().stdout();
    fs::write(folder.path().join("envelope"), envelope).unwrap();
    let found =
        ".payload | @base64d | fromjson | .predicate.scanner.result.Results[].Vulnerabilities[].VulnerabilityID";
    assert!(
        process::output("jq", &[found, &folder.path().join("envelope").display().to_string()])
            .contains("CVE-2099-0001")
    );
    verify(&TestNode::plain()).expect_failure();
}

#[test]
fn one_site_scans_for_all_and_another_takes_over_when_it_goes_silent() {
    tools::need(&["trivy"]);
    let (trivy, turn) = (WatchedTrivy::new(), |time: &str| ("PORTOLAN__SCAN__TURN".to_owned(), time.to_owned()));
    let mut hub = TestNode::with(with_scanner(setup(None), Path::new("off")));
    let mut lab = TestNode::with(with_trivy(setup(Some(invite(&hub, "lab", &[])))));
    with_database(&hub);
    switch_on(&hub, "library", "auto_scan");
    let digest = scanning::push(&hub, "clean", "library/app:1");
    assert_eq!(until_found(&hub, "library/app:1", json!({}))["site"], "lab");
    wait::until("the SBOM", SOON, || (referrers(&hub, &digest, SBOM).len() == 1).then_some(()));
    document(&hub, &digest, SBOM);
    assert_eq!(said(&hub, &["status"])["node"]["scanning"]["other_sites"], json!(["lab"]));
    assert!(hub.cli(&["scan", "library/app:1"]).expect_failure().contains("this site has no scanner"));

    lab.kill9();
    hub.stop();
    let mut able = with_scanner(hub.setup_mut().clone(), &trivy.program());
    able.environment.extend([turn("1s"), ("PORTOLAN__SCAN__DATABASE_EVERY".into(), "0s".into())]);
    *hub.setup_mut() = able;
    hub.restart();
    scanning::push(&hub, "second-database", DATABASE);
    assert_ne!(until_found(&hub, "library/app:1", json!({ "critical": 1 }))["site"], "lab");
    assert!(trivy.calls("image").is_empty(), "the other site's SBOM was matched");
    wait::until("no turn for the silent site", SOON, || {
        (said(&hub, &["status"])["node"]["scanning"]["other_sites"] == json!([])).then_some(())
    });
}

#[test]
fn only_the_sites_that_a_gate_names_scan_and_they_replace_the_verdicts_of_others() {
    tools::need(&["trivy"]);
    let hub = TestNode::with(with_trivy(setup(None)));
    let _lab = TestNode::with(with_trivy(setup(Some(invite(&hub, "lab", &[])))));
    with_database(&hub);
    scanning::push(&hub, "clean", "library/app:1");
    assert_ne!(said(&hub, &["scan", "library/app:1", "--wait"])[0]["verdict"]["site"], "lab");
    let gate = "gate create strict --project library --mode warn --severity critical --scanned-at lab";
    said(&hub, &gate.split(' ').collect::<Vec<_>>());
    until_scan(&hub, "library/app:1", |scan| scan["verdict"]["site"] == "lab");
    assert!(hub.cli(&["scan", "library/app:1"]).expect_failure().contains("count only verdicts from lab"));
}

#[test]
fn all_images_are_scanned_by_harbors_schedule() {
    tools::need(&["trivy"]);
    let node = TestNode::with(with_trivy(Setup::default()));
    let (web, path) = (node.admin(), "/api/v2.0/system/scanAll/schedule");
    with_database(&node);
    scanning::push(&node, "clean", "library/app:1");
    // Its configuration lists no layer, so Trivy would read none.
    push::image(&web, "library/app", "broken", "broken");
    let schedule = |kind: &str, cron: &str| {
        let body = json!({ "schedule": { "type": kind, "cron": cron } }).to_string();
        web.send("PUT", path, &[("content-type", "application/json")], body.as_bytes()).expect(200);
    };
    schedule("Custom", "* * * * * *");
    assert_eq!(web.get(path).json()["schedule"]["cron"], "* * * * * *");
    let metrics = || web.get("/api/v2.0/scans/schedule/metrics").json();
    wait::until("a run", SOON, || (metrics()["trigger"] == "Schedule").then_some(()));
    schedule("None", "");
    let ended = wait::until("its end", SOON, || Some(metrics()).filter(|metrics| metrics["ongoing"] == false));
    assert_eq!((&ended["completed"], &ended["metrics"]), (&json!(2), &json!({ "Success": 1, "Error": 1 })), "{ended}");
    let broken = scan_of(&node, "library/app:broken");
    assert!(broken["verdict"].is_null() && broken["error"].as_str().unwrap().contains("diff_ids"), "{broken}");
    assert_eq!(node.cli(&["scan", "--all", "--wait"]).code(), Some(1));
}

#[test]
fn a_proxy_cache_brings_the_database_and_its_images_are_scanned_for_a_site_without_a_scanner() {
    tools::need(&["trivy"]);
    let upstream = TestNode::plain();
    scanning::push(&upstream, "database", DATABASE);
    scanning::push(&upstream, "vulnerable", "library/app:1");
    let hub = TestNode::with(with_scanner(setup(None), Path::new("off")));
    let _lab = TestNode::with(with_trivy(setup(Some(invite(&hub, "lab", &[])))));
    said(&hub, &["upstream", "create", "far", "--url", &upstream.registry().address()]);
    said(&hub, &["project", "create", "far", "--upstream", "far"]);
    said(&hub, &["settings", "set", &format!("scanner_database=far/{DATABASE}")]);
    switch_on(&hub, "far", "auto_scan");
    hub.admin().get("/v2/far/library/app/manifests/1").expect(200);
    let verdict = until_found(&hub, "far/library/app:1", json!({ "critical": 1, "medium": 1 }));
    assert_eq!((&verdict["site"], &verdict["sbom"]), (&json!("lab"), &Value::Null));
}

#[test]
#[ignore = "a measurement of about half an hour: tests/long rematch"]
fn many_images_are_matched_again_beside_pulls() {
    let count: u64 = std::env::var("PORTOLAN_IMAGES").map_or(1000, |count| count.parse().unwrap());
    let (node, folder) = (TestNode::with(with_trivy(Setup::default())), tempfile::tempdir().unwrap());
    let (web, limit) = (node.admin(), SOON * 10 + SOON / 10 * u32::try_from(count).unwrap());
    let large = folder.path().join("large.db.gz").display().to_string();
    let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/scanning/databases");
    process::output("go", &["run", "-C", sources, ".", "large", &large]);
    with_database(&node);
    for number in 0..count {
        scanning::push(&node, "large", &format!("library/app:{number}"));
    }
    said(&node, &["scan", "--all"]);
    let is_scanned = || web.get("/api/v2.0/scans/all/metrics").json()["metrics"]["Success"] == count;
    wait::until("the first scans", limit, || is_scanned().then_some(()));

    // Every image gets 200 findings, so every verdict and report is written.
    scanning::push(&node, &large, DATABASE);
    let mut pulls = 0;
    let job = wait::until("the matches", limit, || {
        web.get("/v2/library/app/manifests/0").expect(200);
        pulls += 1;
        let jobs = web.get("/api/v2.0/mesh/jobs?kind=rematch").json();
        jobs.as_array()?.iter().find(|job| job["result"]["matched"] == count).cloned()
    });
    let millis = job["ended"].as_u64().unwrap() - job["created"].as_u64().unwrap();
    println!("{count} SBOMs of 800 packages matched in {millis} ms, {} ms each, beside {pulls} pulls", millis / count);
}
