//! Verdicts as Harbor's API shows them: overviews, reports, searches and exports. The verdicts are written as records.

use gates::verdict_topic;
use protocol::record::governed::{Finding, ScanVerdict, Severity};
use protocol::record::value::Value as RecordValue;
use protocol::{Digest, RepositoryName, Timestamp};
use scanning::REPORT_TYPES;
use serde_json::{Value, json};
use storage::meta::AuditContext;

use super::Edge;
use super::requests::{PILOT, basic_of};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

fn finding(id: &str, package: &str, severity: Severity, score: u8, fixed: &str) -> Finding {
    let (id, package, version, fixed) = (id.into(), package.into(), "1.0".into(), fixed.into());
    Finding { id, package, version, fixed, severity, score, first_seen: Timestamp(1_700_000_000_000) }
}

fn shared() -> Finding {
    finding("CVE-1", "openssl", Severity::Critical, 98, "1.1")
}

fn each(list: &Value, field: &str) -> String {
    list.as_array().unwrap().iter().map(|item| item[field].as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

impl Edge {
    /// Writes a verdict into the records of `project`.
    async fn evaluate_in(&self, project: &str, repository: &str, image: &Digest, findings: Vec<Finding>) {
        let (model, name) = (&self.services.model, repository.parse::<RepositoryName>().unwrap());
        let scope = model.store().meta().scope(&project.parse().unwrap()).unwrap().unwrap();
        let at = self.services.clock.now();
        let verdict = ScanVerdict { scanner: "Trivy".into(), database: at, scanned: at, ..ScanVerdict::default() };
        let value = RecordValue::Verdict(verdict.with_findings(findings, None));
        let act = AuditContext { actor: "test".into(), at, request: "r".into(), via: Default::default() };
        assert!(model.observe(verdict_topic(scope, &name, image), Some(&value), act).await.unwrap());
    }

    async fn evaluated(&self, repository: &str, tag: Option<&str>, seed: &str, findings: Vec<Finding>) -> Digest {
        let image = self.push_image(repository, tag, seed).await;
        self.evaluate_in(repository.split('/').next().unwrap(), repository, &image, findings).await;
        image
    }

    async fn index_of(&self, repository: &str, tag: &str, images: &[Digest]) -> Digest {
        let mut children = Vec::new();
        for digest in images {
            let size = self.admin("GET", &format!("/v2/{repository}/manifests/{digest}"), "", b"").await.body.len();
            children.push(json!({ "mediaType": MANIFEST, "digest": digest, "size": size }));
        }
        let body = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": children });
        self.put_manifest(repository, Some(tag), INDEX, &body).await
    }

    async fn shown_to_admin(&self, path: &str) -> Value {
        let answer = self.order("GET", path, Value::Null).await;
        assert_eq!(answer.status, 200, "{path}: {}", String::from_utf8_lossy(&answer.body));
        answer.json()
    }

    /// The ids that a search of all images finds.
    async fn ids_found(&self, query: &str) -> String {
        each(&self.shown_to_admin(&format!("/security/vul?{}", query.replace(' ', "%20"))).await, "cve_id")
    }
}

#[tokio::test]
async fn an_index_merges_its_images_and_never_scanned_is_not_clean() {
    let edge = Edge::start().await;
    let of_amd = vec![shared(), finding("CVE-2", "zlib", Severity::Low, 0, "")];
    let amd = edge.push_image("open/a", None, "amd").await;
    let arm = edge.push_image("open/a", Some("arm"), "arm").await;
    edge.index_of("open/a", "both", &[amd, arm]).await;
    let at = |reference: &str| format!("/projects/open/repositories/a/artifacts/{reference}");
    let overview = async |reference: &str| {
        edge.shown_to_admin(&(at(reference) + "?with_scan_overview=true")).await["scan_overview"][REPORT_TYPES[0]]
            .take()
    };
    assert_eq!(overview("arm").await, Value::Null);
    assert_eq!(edge.shown_to_admin(&(at("arm") + "/additions/vulnerabilities")).await, json!({}));
    edge.evaluate_in("open", "open/a", &amd, Vec::new()).await;
    let half = overview("both").await;
    let expected = json!(["Not Scanned", "Unknown", 50, ["there is no verdict for 1 of its 2 platforms"]]);
    assert_eq!(json!(["scan_status", "severity", "complete_percent", "not_judged"].map(|it| &half[it])), expected);
    let report = edge.shown_to_admin(&(at("both") + "/additions/vulnerabilities")).await;
    assert_eq!(report[REPORT_TYPES[0]]["severity"], "Unknown");
    edge.evaluate_in("open", "open/a", &amd, of_amd).await;

    edge.evaluate_in("open", "open/a", &arm, Vec::new()).await;
    let clean = overview("arm").await;
    assert_eq!((&clean["severity"], &clean["summary"]["total"]), (&json!("None"), &json!(0)));
    edge.evaluate_in("open", "open/a", &arm, vec![shared()]).await;
    let both = overview("both").await;
    assert_eq!(both["summary"], json!({ "total": 2, "fixable": 1, "summary": { "Critical": 1, "Low": 1 } }));
    assert_eq!((&both["scan_status"], &both["severity"]), (&json!("Success"), &json!("Critical")));
    assert!(both["complete_percent"] == 100 && both["site"].is_string(), "{both}");
    let report = edge.shown_to_admin(&(at("both") + "/additions/vulnerabilities")).await;
    let items = &report[REPORT_TYPES[0]]["vulnerabilities"];
    assert_eq!(each(items, "id"), "CVE-1 CVE-2");
    assert_eq!((&items[0]["artifact_digests"], &items[1]["artifact_digests"]), (&json!([amd, arm]), &json!([amd])));

    // An anonymous client requests the older media type, and does not learn the site.
    let (older, list) = (REPORT_TYPES[1], "/projects/open/repositories/a/artifacts?with_scan_overview=true");
    let listed =
        edge.ask(&format!("X-Accept-Vulnerabilities: other, {older}\r\n"), "GET", list, Value::Null).await.json();
    let overview = &listed[0]["scan_overview"][older];
    assert!(overview["severity"] == "Critical" && overview["site"].is_null(), "{listed}");
    assert!(listed[0]["addition_links"]["vulnerabilities"].is_object(), "{listed}");
    let summary = edge.shown_to_admin("/security/summary").await;
    assert_eq!((&summary["scanned_cnt"], &summary["total_artifact"]), (&json!(2), &json!(2)));
    assert_eq!(edge.order("GET", &(at("arm") + "/additions/sbom"), Value::Null).await.status, 404);
}

#[tokio::test]
async fn findings_are_filtered_sorted_and_paged() {
    let edge = Edge::start().await;
    let high = finding("CVE-3", "libssl", Severity::High, 75, "");
    let child =
        edge.evaluated("open/a", None, "a", vec![finding("CVE-2", "zlib", Severity::Low, 31, "2"), shared()]).await;
    let index = edge.index_of("open/a", "v1", &[child]).await;
    edge.evaluated("shop/b", Some("v2"), "b", vec![high, finding("CVE-4", "zlib", Severity::Critical, 91, "")]).await;
    let shop = edge.shown_to_admin("/projects/shop").await["project_id"].take();
    for (query, expected) in [
        ("", "CVE-1 CVE-4 CVE-3 CVE-2"),
        ("page=2&page_size=3", "CVE-2"),
        ("page=3&page_size=3", ""),
        ("sort=-cve_id&page=2&page_size=2", "CVE-2 CVE-1"),
        ("sort=package,cvss_score_v3", "CVE-3 CVE-1 CVE-2 CVE-4"),
        ("q=cve_id=CVE-3", "CVE-3"),
        ("q=package=~SSL", "CVE-1 CVE-3"),
        ("q=severity=Critical,status=affected", "CVE-4"),
        ("q=severity=%7BLow high%7D", "CVE-3 CVE-2"),
        ("q=cvss_score_v3=%5B7.5~9.1%5D", "CVE-4 CVE-3"),
        ("q=repository_name=open/a,status=fixed", "CVE-1 CVE-2"),
        ("q=tag=v1", "CVE-1 CVE-2"),
        (&format!("q=digest={index}"), "CVE-1 CVE-2"),
        (&format!("q=digest={index},tag=v2"), ""),
        (&format!("q=project_id={shop}"), "CVE-4 CVE-3"),
    ] {
        assert_eq!(edge.ids_found(query).await, expected, "{query}");
    }
    for bad in ["cve=CVE-1", "severity=dreadful", "cvss_score_v3=11", "digest=x", "status=~f"] {
        assert_eq!(edge.order("GET", &format!("/security/vul?q={bad}"), Value::Null).await.status, 400, "{bad}");
    }
    let first = edge.order("GET", "/security/vul?with_tag=true&page_size=1", Value::Null).await;
    assert_eq!((first.header("x-total-count"), &first.json()[0]["tags"]), (Some("4"), &json!(["v1"])));
    let summary = edge.shown_to_admin("/security/summary?with_dangerous_cve=true&with_dangerous_artifact=true").await;
    assert_eq!(["critical_cnt", "total_vuls", "fixable_cnt"].map(|key| summary[key].as_i64().unwrap()), [2, 4, 2]);
    assert_eq!(each(&summary["dangerous_cves"], "cve_id"), "CVE-1 CVE-4 CVE-3 CVE-2");
    assert_eq!(each(&summary["dangerous_artifacts"], "repository_name"), "shop/b open/a");
}

#[tokio::test]
async fn the_search_follows_verdicts_images_and_projects() {
    let edge = Edge::start().await;
    let image = edge.evaluated("shop/a", Some("1"), "a", vec![shared()]).await;
    assert_eq!(edge.ids_found("").await, "CVE-1");
    edge.evaluate_in("shop", "shop/a", &image, vec![finding("CVE-2", "zlib", Severity::Low, 0, "")]).await;
    // A record of one project does not affect another's images.
    edge.evaluate_in("open", "shop/a", &image, vec![shared()]).await;
    assert_eq!(edge.ids_found("").await, "CVE-2");
    for (method, path, expected) in [
        ("DELETE", "/mesh/projects/shop", ""),
        ("POST", "/mesh/projects/shop/undelete", "CVE-2"),
        ("DELETE", "/projects/shop/repositories/a/artifacts/1", ""),
    ] {
        assert_eq!(edge.order(method, path, Value::Null).await.status, 200, "{path}");
        assert_eq!(edge.ids_found("").await, expected, "{path}");
    }
    edge.push_image("shop/a", Some("again"), "a").await;
    assert_eq!(edge.ids_found("").await, "CVE-2");
    assert_eq!(edge.order("DELETE", "/mesh/projects/shop", Value::Null).await.status, 200);
    edge.push_image("shop/a", Some("1"), "a").await;
    assert_eq!(edge.ids_found("").await, "", "another project has the name");
}

#[tokio::test]
async fn a_member_finds_only_what_is_in_their_repositories() {
    let edge = Edge::start().await;
    edge.evaluated("shop/web", Some("1"), "web", vec![shared()]).await;
    edge.evaluated("shop/pay", Some("1"), "pay", vec![finding("CVE-9", "secret-lib", Severity::High, 0, "")]).await;
    edge.enrol("pilot").await;
    let pilot = basic_of("pilot", PILOT);
    let ask = async |path: &str| edge.ask(&pilot, "GET", path, Value::Null).await;
    assert_eq!(ask("/mesh/projects/shop/findings").await.status, 404);
    let grant = json!({ "role_id": 3, "repository": "web", "entity_type": "u", "entity_name": "pilot" });
    let made = edge.order("POST", "/mesh/projects/shop/grants", grant).await;
    assert_eq!(made.status, 201, "{}", String::from_utf8_lossy(&made.body));
    for (query, expected) in [("", "CVE-1"), ("?q=repository_name=shop/pay", ""), ("?q=package=~secret", "")] {
        assert_eq!(each(&ask(&format!("/mesh/projects/shop/findings{query}")).await.json(), "cve_id"), expected);
    }
    let summary = ask("/mesh/projects/shop/findings/summary?with_dangerous_cve=true").await.json();
    assert_eq!(["total_vuls", "scanned_cnt", "total_artifact"].map(|key| summary[key].as_i64().unwrap()), [1; 3]);
    assert_eq!(each(&summary["dangerous_cves"], "cve_id"), "CVE-1");
    assert_eq!(ask("/security/vul").await.status, 403);
}

#[tokio::test]
async fn an_export_is_its_owners_alone_and_says_what_it_omits() {
    let edge = Edge::start().await;
    edge.evaluated("shop/web", Some("v1"), "web", vec![shared(), finding("CVE-2", "=cmd()", Severity::Low, 0, "")])
        .await;
    let many = (0..3000).map(|n| finding(&format!("CVE-2026-{n}"), "linux-libc-dev", Severity::Low, 0, ""));
    edge.evaluated("shop/big", Some("old"), "big", many.collect()).await;
    edge.enrol("pilot").await;
    let (pilot, shop) = (basic_of("pilot", PILOT), edge.shown_to_admin("/projects/shop").await["project_id"].take());
    assert_eq!(edge.ask(&pilot, "POST", "/export/cve", json!({ "projects": [shop] })).await.status, 404);
    let member = edge.appoint("shop", json!({ "username": "pilot" }), 2).await;
    let export = async |mut criteria: Value| {
        criteria["projects"] = json!([shop]);
        let path =
            format!("/export/cve/download/{}", edge.ask(&pilot, "POST", "/export/cve", criteria).await.json()["id"]);
        (String::from_utf8(edge.ask(&pilot, "GET", &path, Value::Null).await.body).unwrap(), path)
    };
    let (file, path) = export(json!({ "tags": "v*" })).await;
    assert!(file.lines().count() == 3 && file.starts_with("Repository,Artifact Digest,CVE,"), "{file}");
    assert!(file.contains(",CVE-1,openssl,1.0,1.1,Critical,") && file.contains(",CVE-2,'=cmd(),"), "{file}");
    assert_eq!(export(json!({ "repositories": "{web,x}", "cveIds": "CVE-2" })).await.0.lines().count(), 2);
    assert_eq!(export(json!({ "labels": [7] })).await.0.lines().count(), 1);
    let unlisted = edge.shown_to_admin("/security/summary").await["unlisted_cnt"].as_u64().unwrap();
    let (file, _) = export(json!({ "repositories": "big" })).await;
    assert!(unlisted > 0 && file.contains(&format!(",{unlisted} more findings are not listed,")));
    assert_eq!(file.lines().count() as u64, 3000 - unlisted + 2);

    assert_eq!(edge.order("GET", &path, Value::Null).await.status, 404, "not even an administrator");
    let own = async || edge.ask(&pilot, "GET", "/export/cve/executions", Value::Null).await.json()["items"].take();
    assert_eq!(each(&own().await, "user_name"), "pilot pilot pilot pilot");
    assert_eq!(edge.order("DELETE", &member, Value::Null).await.status, 200);
    assert_eq!((edge.ask(&pilot, "GET", &path, Value::Null).await.status, own().await), (404, json!([])));
}

#[tokio::test]
#[ignore = "a measurement: run it with --release and --nocapture"]
async fn a_hundred_thousand_findings_are_searched() {
    let edge = Edge::start().await;
    for image in 0..250_usize {
        let one = |n: usize| {
            let n = (image * 7919 + n * 31) % 20_000;
            let (id, package) = (format!("CVE-2026-{n}"), format!("package-{}", n % 900));
            finding(&id, &package, Severity::ALL[n % 6], (n % 100) as u8, ["", "2.0"][n % 2])
        };
        edge.evaluated(&format!("open/r{}", image % 50), None, &image.to_string(), (0..400).map(one).collect()).await;
    }
    let time = async |path: &str| {
        let began = edge.app.clock().monotonic();
        let answer = edge.order("GET", path, Value::Null).await;
        assert_eq!(answer.status, 200, "{path}");
        (edge.app.clock().monotonic() - began, answer.header("x-total-count").map(str::to_owned))
    };
    let (first, total) = time("/security/vul").await;
    assert_eq!(total.as_deref(), Some("100000"));
    println!("{first:?}: the first search, which builds the index");
    for path in [
        "/security/vul?page_size=100",
        "/security/vul?q=cve_id=CVE-2026-31",
        "/security/vul?q=package=~age-12,severity=High&with_tag=true",
        "/security/vul?sort=package,-cve_id&page=500&page_size=100",
        "/security/summary?with_dangerous_cve=true&with_dangerous_artifact=true",
    ] {
        let mut times = Vec::new();
        for _ in 0..9 {
            times.push(time(path).await.0);
        }
        times.sort();
        println!("best {:?}, median {:?}: {path}", times[0], times[4]);
    }
}
