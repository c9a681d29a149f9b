//! Gates at three sites, with real cosign and real Trivy. Only `hq` scans. `ci` takes the pushes, and `shop` serves pulls.

use std::path::Path;

use serde_json::Value;
use tests::clients::cosign::{Attachment, Cosign};
use tests::clients::crane::Crane;
use tests::mesh::{SOON, invite, said, setup, tags, until_administered};
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::web::Answer;
use tests::{scanning, tools, wait};

fn without_scanner(hq: &TestNode, name: &str, more: &[&str]) -> TestNode {
    TestNode::with(scanning::with_scanner(setup(Some(invite(hq, name, more))), Path::new("off")))
}

/// The answer to an anonymous pull of a manifest of `library/app`.
fn ask(node: &TestNode, reference: &str) -> Answer {
    node.web().get(&format!("/v2/library/app/manifests/{reference}"))
}

fn refusal(node: &TestNode, reference: &str) -> String {
    ask(node, reference).expect(403).json()["errors"][0]["message"].as_str().unwrap().to_owned()
}

/// Waits until a node answers with this status, and with these words in its warning or its body.
fn until(node: &TestNode, reference: &str, status: u16, words: &str) {
    wait::until(&format!("{status} with {words:?} for {reference}"), SOON, || {
        let answer = ask(node, reference);
        let has_words = || answer.header("warning").contains(words) || answer.json().to_string().contains(words);
        (answer.status == status && has_words()).then_some(())
    });
}

/// Pulls a manifest with all its blobs, and returns their paths.
fn pull(node: &TestNode, reference: &str) -> Vec<String> {
    let manifest = ask(node, reference).expect(200).json();
    let blobs = manifest["layers"].as_array().unwrap().iter().chain([&manifest["config"]]);
    let paths: Vec<_> =
        blobs.map(|blob| format!("/v2/library/app/blobs/{}", blob["digest"].as_str().unwrap())).collect();
    for path in &paths {
        node.web().get(path).expect(200);
    }
    paths
}

#[test]
fn a_site_without_scanner_and_uplink_enforces_what_was_signed_and_scanned_elsewhere() {
    tools::need(&["cosign", "trivy"]);
    let mut hq = TestNode::with(scanning::with_trivy(setup(None)));
    let (mut ci, mut shop) = (without_scanner(&hq, "ci", &["--authority"]), without_scanner(&hq, "shop", &[]));
    until_administered(&ci);
    for node in [&hq, &ci] {
        wait::until("level 2", SOON, || (said(node, &["mesh", "status"])["level"] != 1).then_some(()));
    }
    scanning::with_database(&hq);
    let cosign = Cosign::at(&ci.registry());
    cosign.login(ADMIN, PASSWORD);
    said(&hq, &["signer", "create", "ci", "--file", cosign.public_key().to_str().unwrap()]);
    let gate = |arguments: &[&str]| said(&hq, &[&["gate"], arguments, &["--project", "library"]].concat());
    gate(&[
        "create",
        "release",
        "--signed",
        "ci",
        "--severity",
        "critical",
        "--fixable",
        "--wait",
        "0",
        "--repository",
        "app",
    ]);
    let [good, old, bad, unsigned] =
        [("clean", "good"), ("debian", "old"), ("vulnerable", "bad"), ("debian", "unsigned")]
            .map(|(what, tag)| scanning::push(&ci, what, &format!("library/app:{tag}")));
    for (digest, form) in [(&good, Attachment::Referrer), (&old, Attachment::Tag), (&bad, Attachment::Referrer)] {
        cosign.sign(&format!("library/app@{digest}"), form);
    }
    until(&shop, "bad", 200, "CVE-2099-0001");
    for tag in ["good", "old"] {
        wait::until(tag, SOON, || {
            Some(ask(&shop, tag)).filter(|it| it.status == 200 && it.header("warning").is_empty())
        });
        pull(&shop, tag);
    }
    let scans = shop.web().get("/api/v2.0/mesh/projects/library/repositories/app/artifacts/bad/scans").expect(200);
    assert_eq!(scans.json()[0]["verdict"]["site"], "", "anonymous callers learn no names of sites");
    let report = scans.json()[0]["report_id"].as_str().unwrap().to_owned();
    let log = hq.web().get(&format!("/api/v2.0/projects/library/repositories/app/artifacts/bad/scan/{report}/log"));
    assert!(log.expect(200).text().contains("members of the project can read the log"));
    let bad_blobs = pull(&shop, "bad");
    until(&shop, "unsigned", 200, "not signed by ci");
    let refused: Vec<Value> = wait::until("a dry run without missing scans", SOON, || {
        let images = gate(&["enable", "--dry-run", "--here"])["images"].as_array()?.clone();
        (images.len() == 2).then(|| images.iter().map(|image| image["digest"].clone()).collect())
    });
    assert_eq!(refused, [bad.as_str(), &unsigned]);

    // A tag pushed at one site waits for a scan at another, and for its signature.
    gate(&["edit", "release", "--mode", "enforce", "--pending-tags"]);
    until(&ci, "unsigned", 403, "not signed by ci");
    let next = scanning::push(&ci, "debian", "library/app:next");
    assert_eq!(
        (said(&ci, &["tag", "pending", "--project", "library"])[0]["digest"].as_str(), ask(&ci, "next").status),
        (Some(&*next), 404)
    );
    ci.kill9();
    ci.restart();
    cosign.sign(&format!("library/app@{next}"), Attachment::Referrer);
    wait::until("the promoted tag", SOON, || tags(&shop, "library/app").contains(&"next".to_owned()).then_some(()));
    until(&shop, "next", 200, "");

    // A new database turns a verdict bad: the shop warns during the grace, and refuses after it.
    gate(&["edit", "release", "--grace", "1d"]);
    until(&shop, "bad", 200, "the grace ends at");
    scanning::push(&hq, "second-database", scanning::DATABASE);
    until(&shop, "good", 200, "CVE-2099-0003 (critical) in zlib");
    gate(&["edit", "release", "--grace", "1s"]);
    until(&shop, "good", 403, "CVE-2099-0003");

    gate(&["edit", "release", "--scanned-at", "ci"]);
    until(&shop, "old", 403, "it has not been scanned at a site that the gate names");
    said(&hq, &["mesh", "rename", "scanner"]);
    gate(&["edit", "release", "--scanned-at", "scanner"]);
    until(&shop, "old", 200, "");
    gate(&["edit", "release", "--scanned-at", ""]);
    until(&shop, "old", 200, "");

    said(&hq, &["artifact", "block", "library/app:next", "--reason", "A miner"]);
    until(&shop, "next", 403, "A miner");

    hq.stop();
    ci.stop();
    shop.kill9();
    shop.restart();
    pull(&shop, "old");
    for (tag, words) in
        [("bad", "fixed in 3.1.4-r6"), ("good", "CVE-2099-0003"), ("unsigned", "not signed by ci"), ("next", "A miner")]
    {
        assert!(refusal(&shop, tag).contains(words), "{tag}");
    }
    assert!(bad_blobs.iter().all(|path| shop.web().get(path).status == 403));
}

#[test]
fn signatures_reach_a_site_before_their_image_is_pulled_there() {
    tools::need(&["cosign"]);
    let mut hq = TestNode::with(scanning::with_scanner(setup(None), Path::new("off")));
    let shop = without_scanner(&hq, "shop", &[]);
    wait::until("level 2", SOON, || (said(&hq, &["mesh", "status"])["level"] != 1).then_some(()));
    let cosign = Cosign::at(&hq.registry());
    cosign.login(ADMIN, PASSWORD);
    let digests = [Attachment::Referrer, Attachment::Tag].map(|form| {
        let digest = scanning::push(&hq, "clean", &format!("library/app:{form:?}"));
        cosign.sign(&format!("library/app@{digest}"), form);
        until(&shop, &digest, 200, "");
        digest
    });
    let envelopes = [format!("referrers/{}", digests[0]), format!("manifests/{}.sig", digests[1].replace(':', "-"))]
        .map(|path| {
            let mut found = hq.web().get(&format!("/v2/library/app/{path}")).expect(200).json();
            if let Some(referrer) = found["manifests"][0]["digest"].as_str() {
                found = ask(&hq, referrer).json();
            }
            found["layers"][0]["digest"].as_str().unwrap().to_owned()
        });
    // The signatures are older than the trust in their key.
    said(&hq, &["signer", "create", "ci", "--file", cosign.public_key().to_str().unwrap()]);
    for envelope in &envelopes {
        let file = shop.data().join("blobs/sha256").join(&envelope[7..9]);
        let is_stored =
            || std::fs::read_dir(&file).ok()?.flatten().find(|it| envelope.ends_with(it.file_name().to_str().unwrap()));
        wait::until("a signature that nobody asked for", SOON, is_stored);
    }
    said(&hq, &["gate", "create", "floor", "--mode", "enforce", "--signed", "ci"]);
    wait::until("the floor", SOON, || (said(&shop, &["gate", "list"])[0]["name"] == "floor").then_some(()));
    hq.stop();
    for digest in &digests {
        assert_eq!(ask(&shop, digest).expect(200).header("warning"), "");
    }
}

#[test]
fn a_robot_without_flags_pushes_and_signs_an_image_that_it_can_not_pull_yet() {
    tools::need(&["cosign", "crane"]);
    let node = TestNode::plain();
    let (cosign, crane) = (Cosign::at(&node.registry()), Crane::at(&node.registry()));
    said(&node, &["project", "create", "app"]);
    let robot = said(&node, &["robot", "create", "ci", "--project", "app"]);
    let [name, secret] = ["name", "secret"].map(|field| robot[field].as_str().unwrap());
    cosign.login(name, secret);
    crane.login(name, secret);
    let builds = [Attachment::Referrer, Attachment::Tag].map(|form| {
        let image = format!("app/build:{form:?}");
        scanning::push(&node, "clean", &image);
        (form, crane.pull(&image, &format!("{form:?}")))
    });
    said(&node, &["signer", "create", "ci", "--file", cosign.public_key().to_str().unwrap()]);
    said(&node, &["gate", "create", "signed", "--project", "app", "--mode", "enforce", "--signed", "ci"]);

    for (form, layout) in builds {
        let repository = format!("app/{form:?}").to_lowercase();
        let digest = crane.push(&layout, &format!("{repository}:v1"));
        assert_eq!(crane.push(&layout, &format!("{repository}:again")), digest);
        let image = format!("{repository}@{digest}");
        let refusal = crane.attempt("config", &image).expect_failure();
        assert!(refusal.contains("not signed by ci"), "{refusal}");

        // A second signature under a tag is added to the first, which cosign has to read.
        let stranger = Cosign::at(&node.registry());
        stranger.login(name, secret);
        stranger.sign(&image, form);
        cosign.sign(&image, form);
        cosign.verify(&image, form).expect_success();
        crane.pull(&image, &format!("signed-{form:?}"));
    }
}
