//! Rules against imitations of hosted registries: their logins, and what they refuse.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tests::server::Request;

use super::imitation::{Content, Habit, Imitation, Reply};
use super::*;

const REPORT: &str = "application/vnd.portolan.scan-report.v1+json";
const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
const SBOM: &str = "application/spdx+json";

/// An upstream and a push rule for `library/app`, both with this name.
fn rule_to(node: &TestNode, name: &str, there: &Imitation, flags: &str) {
    said(node, &["upstream", "create", name, "--url", &there.url()]);
    replication(node, format!("create {name} --to {name} --repository library/app {flags}").trim());
}

/// Pushes `library/app:TAG` with one layer, and returns its manifest.
fn image(node: &TestNode, tag: &str, config_type: &str, layer: &[u8]) -> Vec<u8> {
    let admin = node.admin();
    push::blob(&admin, "library/app", b"{}");
    push::blob(&admin, "library/app", layer);
    let mut manifest = push::image_manifest(b"{}", &[layer]);
    manifest["config"]["mediaType"] = json!(config_type);
    let manifest = manifest.to_string().into_bytes();
    push::manifest(&admin, "library/app", tag, &manifest).expect(201);
    manifest
}

#[test]
fn a_key_file_of_many_lines_arrives_whole() {
    const KEY: &str = "{\n  \"type\": \"service_account\",\n  \"private_key\": \"invented\"\n}";
    let google = Imitation::new(|_, request| {
        let expected = format!("Basic {}", BASE64_STANDARD.encode(format!("_json_key:{KEY}")));
        let challenge = Reply(401, vec![("WWW-Authenticate", "Basic realm=\"r\"".into())], Vec::new());
        (request.header("authorization") != expected).then_some(challenge)
    });
    let node = TestNode::plain();
    let file = node.data().join("../key.json").display().to_string();
    std::fs::write(&file, format!("{KEY}\n")).unwrap();
    said(
        &node,
        &["upstream", "create", "google", "--url", &google.url(), "--login", "_json_key", "--secret-file", &file],
    );
    node.cli(&["upstream", "ping", "google"]).expect_success();
    assert_eq!(google.count(|_, status| status == 200), 1);
}

#[test]
fn chunks_become_smaller_or_end_when_the_registry_refuses_them() {
    let ghcr: Habit = |_, request| {
        let is_large = !request.header("content-range").is_empty() && request.body.len() > 4 << 20;
        is_large.then(|| Reply::refusal(416, "above 4 MiB"))
    };
    let google: Habit = |content, request| {
        let is_begun = content.uploads.get(request.of("/uploads")?).is_some_and(|bytes| !bytes.is_empty());
        (request.method == "PATCH" && is_begun).then(|| Reply::refusal(405, "no chunks"))
    };
    let node = TestNode::plain();
    image(&node, "v1", push::CONFIG, &layer("large", 11 << 20));
    for (name, habit, refusals) in [("ghcr", ghcr, 1), ("google", google, 2)] {
        let there = Imitation::new(habit);
        rule_to(&node, name, &there, "--in-chunks");
        let (_, log) = run(&node, name, "Succeed");
        assert_eq!(there.count(|request, status| request.method == "PATCH" && status >= 400), refusals, "{log}");
        assert!(there.content().tags.contains_key("v1"));
    }
}

#[test]
fn signatures_go_first_and_a_refused_attachment_holds_back_no_other() {
    fn refuses(kind: &str, request: &Request) -> Option<Reply> {
        (request.json()["artifactType"] == kind).then(|| Reply::refusal(400, "unknown media type"))
    }
    let node = TestNode::plain();
    let (admin, subject) = (node.admin(), image(&node, "v1", push::CONFIG, b"layer"));
    let [report, sbom, bundle] =
        [REPORT, SBOM, BUNDLE].map(|kind| digest_of(&about(&admin, "library/app", &subject, kind)));
    let [signature, attestation] =
        ["sig", "att"].map(|suffix| attach(&admin, "library/app", &digest_of(&subject), suffix));
    let cases: [(&str, Habit, &str, &str, &str); 2] = [
        ("no-reports", |_, request| refuses(REPORT, request), "Succeed", &report, &sbom),
        ("no-sboms", |_, request| refuses(SBOM, request), "Failed", &sbom, &report),
    ];
    for (name, habit, status, refused, taken) in cases {
        let there = Imitation::new(habit);
        rule_to(&node, name, &there, "");
        let (_, log) = run(&node, name, status);
        assert!(log.lines().any(|line| line.contains(refused) && line.contains("unknown media type")), "{log}");
        let content = there.content();
        let stored = content.log.iter().filter(|(it, status)| *status == 201 && it.json()["layers"].is_array());
        let order: Vec<String> = stored.map(|(request, _)| digest_of(&request.body)).collect();
        assert_eq!(order, [digest_of(&subject).as_str(), &signature, &bundle, taken, &attestation]);
    }
}

#[test]
fn a_refusal_counts_as_absence_unless_the_tag_is_listed() {
    let artifactory = Imitation::new(|content, request| {
        let reference = request.of("/manifests").filter(|_| request.method != "PUT")?;
        (content.digest(reference).is_none() || reference == "blocked").then(|| Reply::refusal(403, "no permission"))
    });
    let node = TestNode::plain();
    let (admin, first) = (node.admin(), image(&node, "v1", push::CONFIG, b"one"));
    let bundle = about(&admin, "library/app", &first, BUNDLE);
    rule_to(&node, "out", &artifactory, "--override=false");
    run(&node, "out", "Succeed");
    replication(&node, "create in --from out --repository library/app --tag v1 --namespace back");
    run(&node, "in", "Succeed");
    assert_whole(&admin, "back/app", &digest_of(&bundle), &bundle);

    artifactory.content().tags.insert("blocked".into(), digest_of(&first));
    for tag in ["v2", "blocked"] {
        image(&node, tag, push::CONFIG, b"two");
    }
    let (_, log) = run(&node, "out", "Failed");
    assert!(log.contains("v2: copied") && log.contains("blocked: not copied"), "{log}");
    assert_eq!(artifactory.content().tags["blocked"], digest_of(&first));
}

#[test]
fn a_tag_that_cannot_be_deleted_keeps_its_image_and_the_rule_fails() {
    fn keeps_tagged(content: &mut Content, request: &Request) -> Option<Reply> {
        let reference = request.of("/manifests").filter(|_| request.method == "DELETE")?;
        let is_tagged = content.tags.values().any(|digest| digest == reference);
        Some(Reply::refusal(if is_tagged { 403 } else { 405 }, "kept"))
            .filter(|_| is_tagged || !reference.contains(':'))
    }
    let knows_no_deletes: Habit = |_, request| (request.method == "DELETE").then(|| Reply::refusal(404, "kept"));
    let node = TestNode::plain();
    let registries = [("tagged", keeps_tagged as Habit), ("deaf", knows_no_deletes)].map(|(name, habit)| {
        let there = Imitation::new(habit);
        rule_to(&node, name, &there, "--schedule event --deletes");
        there
    });
    let digest = digest_of(&image(&node, "v1", push::CONFIG, b"layer"));
    let are_whole = || registries.iter().all(|there| there.content().tags.get("v1") == Some(&digest));
    wait::until("the copies", SOON, || are_whole().then_some(()));
    node.admin().send("DELETE", "/v2/library/app/manifests/v1", &[], b"").expect(202);
    wait::until("both deletes to fail", SOON, || {
        let failed = read(&node.admin(), "/replication/executions?status=Failed");
        (failed.as_array()?.len() >= 2 && are_whole()).then_some(())
    });
}

#[test]
fn the_resource_filter_image_leaves_charts_out() {
    let (node, there) = (TestNode::plain(), Imitation::new(|_, _| None));
    image(&node, "image", push::CONFIG, b"layer");
    image(&node, "chart", "application/vnd.cncf.helm.config.v1+json", b"chart");
    said(&node, &["upstream", "create", "there", "--url", &there.url()]);
    let id = read(&node.admin(), "/registries")[0]["id"].clone();
    for (resource, tags) in [("image", vec!["image"]), ("artifact", vec!["chart", "image"])] {
        let filters = json!([{"type": "resource", "value": resource}]);
        let rule = json!({"name": resource, "enabled": true, "dest_registry": {"id": id}, "filters": filters});
        create(&node.admin(), "/replication/policies", &rule);
        run(&node, resource, "Succeed");
        assert_eq!(there.content().tags.keys().collect::<Vec<_>>(), tags);
    }
}
