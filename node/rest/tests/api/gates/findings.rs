//! Gates on findings: grace, exceptions, statements of others, the dry run and `why`.

use serde_json::{Value, json};
use signatures::testing::TestKey;

use super::{dev, message, shop, till};

#[tokio::test]
async fn a_dry_run_and_a_warning_tell_what_the_refusal_then_says() {
    let edge = shop().await;
    for (tag, age) in [("old", Some(20)), ("new", Some(3)), ("clean", None)] {
        edge.verdict("shop/app", &edge.runnable("shop/app", Some(tag), tag).await.digest, age).await;
    }
    edge.runnable("shop/web", Some("unknown"), "unknown").await;
    let rules =
        json!({ "name": "clean", "mode": "off", "severity": "critical", "fixable": true, "grace": "14d", "wait": "0" });
    let gate = edge.govern("gates", Some("shop"), rules).await;
    let run = edge.order("GET", "/mesh/projects/shop/dry-run", Value::Null).await.json();
    let row = |image: &Value| {
        format!("{} {} {}", image["tags"][0], image["outcome"], image["objections"][0]["rule"]).replace('"', "")
    };
    let mut rows: Vec<_> = run["images"].as_array().unwrap().iter().map(row).collect();
    rows.sort();
    assert_eq!(rows, ["new warned grace", "old refused vulnerable", "unknown refused unscanned"]);
    assert_eq!((&run["checked"], &run["next"]), (&json!(4), &Value::Null));
    let rest = edge.order("GET", "/mesh/projects/shop/dry-run?after=shop/app@2", Value::Null).await.json();
    assert_eq!(rest["checked"], 2);
    let after = format!("/mesh/projects/shop/dry-run?after=shop/app@{}", run["images"][0]["digest"].as_str().unwrap());
    let rest = edge.order("GET", &after, Value::Null).await.json();
    assert_eq!(
        rest["images"].as_array().unwrap().iter().map(row).collect::<Vec<_>>(),
        [1, 2].map(|at| row(&run["images"][at]))
    );
    assert_eq!(edge.get_as(&till(), "shop/app", "old").await.header("warning"), None);

    let objection = "blocked by the gate clean: it has CVE-2099-1 (critical) in openssl 3.1.4, fixed in 3.1.5";
    edge.amend(&gate, json!({ "mode": "warn" })).await;
    let warning = objection.replace("blocked by", "warning from");
    assert!(edge.get_as(&till(), "shop/app", "old").await.header("warning").unwrap().contains(&warning));
    let names_gates = async || {
        let why = edge.order("GET", "/mesh/projects/shop/why-pull?image=shop/app:old", Value::Null).await.json();
        why["then"].as_str().unwrap().contains("portolan why denied shop/app:old")
    };
    assert!(!names_gates().await);
    edge.amend(&gate, json!({ "mode": "enforce" })).await;
    assert!(names_gates().await);
    let refusal = edge.refusal("old").await;
    assert!(
        refusal.starts_with(objection) && refusal.contains("an administrator of shop can make an exception"),
        "{refusal}"
    );
    assert!(edge.get_as(&till(), "shop/app", "new").await.header("warning").unwrap().contains("the grace ends at"));
    for (who, bind_pushers, allowed, rule) in
        [("till", false, false, "refused"), ("dev", false, true, "exempt"), ("dev", true, false, "refused")]
    {
        edge.amend(&gate, json!({ "bind_pushers": bind_pushers })).await;
        let why = edge
            .order("GET", &format!("/mesh/why?action=pull&image=shop/app:old&principal={who}"), Value::Null)
            .await
            .json();
        let step = json!({ "rule": rule, "outcome": objection });
        assert!(why["allowed"] == allowed && why["steps"].as_array().unwrap().contains(&step), "{why}");
    }

    assert_eq!(edge.order("PUT", &gate, json!({ "scanned_at": ["nowhere"] })).await.status, 400);
    edge.amend(&gate, json!({ "max_age": "2d", "scanned_at": [run["site"]] })).await;
    assert_eq!(edge.refusal("clean").await, "");
    edge.amend(&gate, json!({ "max_age": "12h" })).await;
    assert!(edge.refusal("clean").await.contains("which is too old"));
    edge.amend(&gate, json!({ "unknown": "allow" })).await;
    assert!(edge.get_as(&till(), "shop/app", "clean").await.header("warning").unwrap().contains("too old"));
}

#[tokio::test]
async fn an_exception_must_name_what_it_is_for_and_covers_no_more() {
    let edge = shop().await;
    for repository in ["shop/app", "shop/web"] {
        edge.verdict(repository, &edge.runnable(repository, Some("1"), "one").await.digest, Some(1)).await;
    }
    edge.govern("gates", Some("shop"), json!({ "name": "clean", "mode": "enforce", "severity": "low" })).await;
    let whole = json!({ "name": "x", "cve": "CVE-2099-1", "repository": "app", "until": "7d", "reason": "Not used" });
    let bad = ["cve", "repository", "until", "reason"].map(|field| (field, Value::Null));
    let worse =
        [("until", json!("2001-01-01")), ("until", json!("900d")), ("cve", json!("*")), ("rule", json!("unsigned"))];
    for (field, value) in bad.into_iter().chain(worse) {
        let mut exception = whole.clone();
        exception[field] = value;
        assert_eq!(edge.order("POST", "/mesh/projects/shop/exceptions", exception).await.status, 400, "{field}");
    }
    assert_eq!(edge.order("POST", "/mesh/projects/shop/exceptions", whole).await.status, 201);
    assert_eq!((edge.refusal(1).await.as_str(), edge.get_as(&till(), "shop/web", 1).await.status), ("", 403));
}

#[tokio::test]
async fn a_pull_waits_for_a_verdict_and_an_index_is_served_while_one_platform_is() {
    let edge = shop().await;
    let (one, other) = (edge.runnable("shop/app", None, "one").await, edge.runnable("shop/app", None, "other").await);
    edge.index_over("shop/app", "all", &[&one, &other]).await;
    edge.govern("gates", Some("shop"), json!({ "name": "clean", "mode": "enforce", "severity": "low", "wait": "60s" }))
        .await;
    edge.verdict("shop/app", &other.digest, Some(1)).await;
    let (refusal, ()) = tokio::join!(edge.refusal(one.digest), async {
        assert_ne!(edge.refusal(other.digest).await, "");
        edge.verdict("shop/app", &one.digest, None).await;
    });
    assert_eq!((refusal, edge.refusal("all").await), Default::default());
    edge.verdict("shop/app", &one.digest, Some(1)).await;
    assert!(edge.refusal("all").await.contains("CVE-2099-1"));
}

#[tokio::test]
async fn a_bound_pusher_waits_for_a_verdict_before_it_asks_for_layers() {
    let edge = shop().await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    let gate = json!({ "name": "clean", "mode": "enforce", "severity": "low", "wait": "60s" });
    edge.govern("gates", Some("shop"), gate).await;
    let pull = async {
        let manifest = edge.get_as(&dev(), "shop/app", 1).await;
        let layer = edge.send("GET", &format!("/v2/shop/app/blobs/{}", image.layer()), &dev(), b"").await;
        (manifest.header("warning").is_some(), layer.status)
    };
    let sign_and_scan = async {
        let signer = dev() + "User-Agent: cosign/3.1\r\n";
        assert_eq!(edge.get_as(&signer, "shop/app", 1).await.status, 200, "a signer does not wait");
        edge.verdict("shop/app", &image.digest, None).await;
    };
    assert_eq!(tokio::join!(pull, sign_and_scan).0, (false, 200));
}

#[tokio::test]
async fn statements_of_others_count_only_for_what_their_signer_is_trusted_for() {
    let edge = shop().await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    for (name, key, purpose) in [("ci", 1, "image"), ("scans", 2, "verdict"), ("security", 3, "vex")] {
        edge.trust_key(Some("shop"), name, key, purpose).await;
    }
    edge.govern("gates", Some("shop"), json!({ "name": "clean", "mode": "enforce", "severity": "high", "wait": "0" }))
        .await;
    let found =
        json!({ "VulnerabilityID": "CVE-2099-7", "PkgName": "zlib", "InstalledVersion": "1", "Severity": "HIGH" });
    let scan = json!({
        "scanner": { "uri": "pkg:github/aquasecurity/trivy", "version": "0.74.0", "result": { "SchemaVersion": 2, "Results": [{ "Vulnerabilities": [found] }] } },
        "metadata": { "scanStartedOn": "2026-01-01T00:00:00Z", "scanFinishedOn": "2026-01-01T00:00:01Z" },
    });
    let product = json!({ "@id": format!("pkg:oci/app@{}", image.digest) });
    let statement = json!({ "vulnerability": { "name": "CVE-2099-7" }, "products": [product], "status": "not_affected", "justification": "component_not_present" });
    let vex = json!({ "@context": "https://openvex.dev/ns/v0.2.0", "timestamp": "2026-01-01T00:00:00Z", "statements": [statement] });
    let of_version = |version: &str| {
        let products = [format!("pkg:apk/alpine/zlib@{version}")];
        json!({ "statements": [{ "vulnerability": "CVE-2099-7", "products": products, "status": "fixed" }] })
    };
    for (key, kind, predicate, expected) in [
        (1, signatures::VULN_PREDICATE, &scan, Some("has not been scanned")),
        (2, signatures::VULN_PREDICATE, &scan, Some("CVE-2099-7")),
        (2, "https://openvex.dev/ns", &vex, Some("CVE-2099-7")),
        (3, "https://openvex.dev/ns", &of_version("2"), Some("CVE-2099-7")),
        (3, "https://openvex.dev/ns", &vex, None),
    ] {
        edge.attach_bundle("shop/app", &image, &TestKey::from_seed(key).attest(&image.digest, kind, predicate)).await;
        let refusal = edge.refusal(1).await;
        assert!(expected.map_or(refusal.is_empty(), |words| refusal.contains(words)), "{key} {kind}: {refusal}");
    }
}

#[tokio::test]
async fn harbors_switch_obeys_its_severity_and_its_allowlist() {
    let edge = shop().await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    edge.amend("/projects/shop", json!({ "metadata": { "prevent_vul": "true", "severity": "high" } })).await;
    assert!(edge.get_as(&till(), "shop/app", 1).await.header("warning").unwrap().contains("not been scanned"));
    edge.verdict("shop/app", &image.digest, Some(0)).await;
    assert!(message(&edge.get_as(&till(), "shop/app", 1).await).contains("prevent_vul"));
    for (reuse, expires_at, is_served) in [("true", 0, false), ("false", 0, true), ("false", 1000, false)] {
        let list = json!({ "items": [{ "cve_id": "cve-2099-1" }], "expires_at": expires_at });
        edge.amend(
            "/projects/shop",
            json!({ "metadata": { "reuse_sys_cve_allowlist": reuse }, "cve_allowlist": list }),
        )
        .await;
        assert_eq!(edge.refusal(1).await.is_empty(), is_served, "{reuse} {expires_at}");
    }
}

#[tokio::test]
async fn a_manifest_that_repeats_a_large_statement_leaves_little_behind() {
    let edge = shop().await;
    for name in ["a", "b", "c"] {
        edge.trust_key(Some("shop"), name, 1, "vex").await;
    }
    edge.govern("gates", Some("shop"), json!({ "name": "clean", "mode": "enforce", "severity": "high" })).await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    edge.verdict("shop/app", &image.digest, Some(1)).await;
    let packages: Vec<_> = (0..100).map(|n| json!({ "@id": format!("pkg:npm/{n:0200}@1") })).collect();
    let product = json!({ "@id": format!("pkg:oci/app@{}", image.digest), "subcomponents": packages });
    let aliases: Vec<_> = (0..31).map(|n| format!("GHSA-{n}")).collect();
    let wide =
        json!({ "vulnerability": { "name": "GHSA", "aliases": aliases }, "status": "fixed", "products": [product] });
    let vex = json!({ "statements": [{ "vulnerability": "cve-2099-1", "status": "fixed" }, wide] });
    let vex = TestKey::from_seed(1).attest(&image.digest, "https://openvex.dev/ns", &vex);
    let mut body = edge.attach_bundle("shop/app", &edge.runnable("shop/app", None, "other").await, &vex).await.body;
    (body["layers"], body["subject"]) = (json!(vec![body["layers"][0].clone(); 8]), image.descriptor.clone());
    edge.publish_json("shop/app", None, body).await;
    let admission =
        edge.order("GET", "/mesh/projects/shop/repositories/app/artifacts/1/admission", Value::Null).await.json();
    let is_kept = |one: &&Value| one["detail"].as_str().unwrap().contains("VEX statement");
    let kept = admission["signatures"].as_array().unwrap().iter().filter(is_kept).count();
    assert!((1..=2).contains(&kept), "{admission}");
}
