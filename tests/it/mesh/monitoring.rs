//! The shipped rules and dashboard, with a real Prometheus.

use std::path::Path;

use serde_json::json;
use tests::mesh::cli;
use tests::mesh::overview::get;
use tests::mesh::sync::run;
use tests::process::{self, Daemon, Signal};
use tests::web::Web;
use tests::{port, tools};

use super::offline_sites::start_shops;
use super::*;

const RULES: &str = include_str!("../../../deploy/chart/monitoring/rules.yaml");
const DASHBOARD: &str = include_str!("../../../deploy/chart/monitoring/dashboard.json");

const OFFLINE: &str = r#"ALERTS{alertname="PortolanSiteOffline", alertstate="firing"}"#;

struct Prometheus {
    web: Web,
    _daemon: Daemon,
}

impl Prometheus {
    fn start(folder: &Path, ports: &[u16], interval: &str) -> Self {
        let targets: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let job =
            json!({ "job_name": "portolan", "scrape_interval": interval, "static_configs": [{ "targets": targets }] });
        let config = json!({ "rule_files": ["rules.yaml"], "scrape_configs": [job] });
        std::fs::write(folder.join("rules.yaml"), RULES).unwrap();
        std::fs::write(folder.join("prometheus.yml"), config.to_string()).unwrap();
        let (at, address) = (folder.display(), format!("127.0.0.1:{}", port::free()));
        let arguments = [
            format!("--config.file={at}/prometheus.yml"),
            format!("--storage.tsdb.path={at}/tsdb"),
            format!("--web.listen-address={address}"),
        ];
        let (program, web) = (tools::require("prometheus"), Web::new(&format!("http://{address}"), None));
        let mut daemon = Daemon::start("prometheus", &program, &arguments, &[], &folder.join("log"), Signal::Kill);
        daemon.await_ready(SOON, || web.try_send("GET", "/-/ready", &[], b"").filter(|it| it.status == 200));
        Self { web, _daemon: daemon }
    }

    /// Waits until a query has a result, and returns the labels of its series.
    #[track_caller]
    fn until(&self, query: &str, limit: Duration) -> Vec<Value> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        wait::until(query, limit, || {
            let answer = self.web.get(&format!("/api/v1/query?query={encoded}")).expect(200).json();
            let series = answer["data"]["result"].as_array()?.iter().filter(|it| it["value"][1] != "NaN");
            Some(series.map(|it| it["metric"].clone()).collect::<Vec<_>>()).filter(|all| !all.is_empty())
        })
    }
}

fn monitored() -> Setup {
    Setup { telemetry: Some(port::free()), ..setup(None) }
}

fn with_harbor_names(mut setup: Setup) -> Setup {
    setup.environment.push(("PORTOLAN__HTTP__HARBOR_METRICS".into(), "true".into()));
    setup
}

/// Scrapes a mesh, kills the first shop that `is_victim` accepts, and expects its alert.
fn a_killed_shop_raises_its_alert(count: u32, interval: &str, is_victim: fn(&Value) -> bool) {
    tools::need(&["prometheus"]);
    let (folder, limit) = (tempfile::tempdir().unwrap(), SOON + Duration::from_secs(15) * count);
    let mut hub = TestNode::with(with_harbor_names(Setup { tls: true, ..monitored() }));
    let first = run(&hub, "mesh status")["site"].as_str().unwrap().to_owned();
    run(&hub, &format!("mesh label {first} region=north"));
    for project in ["shop", "tools"] {
        push::project(&hub.admin(), project, true);
    }
    let mut shops = start_shops(&hub, (count, &[]), folder.path(), monitored);
    let ports: Vec<_> = shops.values_mut().chain([&mut hub]).filter_map(|node| node.setup_mut().telemetry).collect();
    let prometheus = Prometheus::start(folder.path(), &ports, interval);
    run(&hub, "replication policy create releases --project shop --to tier=store");
    push::image(&hub.admin(), "shop/till", "v1", "first");
    run(&hub, &format!("backup {}/backup", folder.path().display()));
    prometheus.until(&format!("sum(up) == {}", count + 1), limit);
    prometheus.until(&format!("sum(site:portolan_up:max) == {count}"), limit);
    cli(&hub, "replication policy status releases --project shop --wait").expect_success();
    prometheus.until(&format!("absent({OFFLINE})"), limit);

    let sites = run(&hub, "mesh sites");
    let victim = sites.as_array().unwrap().iter().find(|site| is_victim(site)).unwrap()["site"].as_str().unwrap();
    shops.remove(victim).unwrap().kill9();
    let mut alerts = Vec::new();
    let took = wait::timed(|| alerts = prometheus.until(OFFLINE, Duration::from_secs(120)));
    println!("measured: among {} sites, the alert for {victim} fired {took:.0?} after it was killed", count + 1);
    assert!(alerts.len() == 1 && alerts[0]["site"] == victim, "{alerts:?}");

    push::image(&hub.admin(), "shop/till", "v2", "second");
    run(&hub, &format!("problem close-site {victim} --until 1d"));
    let version = env!("CARGO_PKG_VERSION");
    for query in [
        format!("absent({OFFLINE})"),
        format!(r#"site:portolan_up:max{{site="{victim}"}} == 0"#),
        format!(r#"portolan_mesh_site_missing_images{{site="{victim}"}} == 1"#),
        format!(r#"portolan_mesh_site_info{{site="{victim}", version="{version}"}}"#),
        r#"harbor_project_artifact_total{project_name="shop"} == 2"#.into(),
    ] {
        prometheus.until(&query, limit);
    }
    let dashboard = DASHBOARD.replace("$mesh", alerts[0]["mesh"].as_str().unwrap()).replace("$__rate_interval", "5m");
    for panel in serde_json::from_str::<Value>(&dashboard).unwrap()["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().unwrap() {
            prometheus.until(target["expr"].as_str().unwrap(), SOON);
        }
    }
    // The rules' own tests make up their series. Those of a cluster are read by the story of `several-nodes.md`.
    let words = RULES.split(|c: char| !c.is_ascii_alphanumeric() && !"_:".contains(c));
    for metric in words.filter(|word| word.starts_with("portolan_") && !word.starts_with("portolan_cluster")) {
        prometheus.until(metric, SOON);
    }
    let rules = prometheus.web.get("/api/v1/rules").json();
    assert!(rules["data"]["groups"][0]["rules"].as_array().unwrap().iter().all(|it| it["health"] == "ok"), "{rules}");
}

#[test]
fn prometheus_names_a_killed_shop_and_fills_the_dashboard() {
    a_killed_shop_raises_its_alert(2, "3s", |site| site["site"] == "shop-2");
}

#[test]
#[ignore = "42 real nodes: tests/long alerts"]
fn among_forty_two_sites_prometheus_names_a_shop_without_a_link_to_the_hub() {
    a_killed_shop_raises_its_alert(41, "15s", |site| site["here"] == false && site["path"].is_null());
}

#[test]
fn each_alert_fires_and_stays_silent_under_promtool() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/it/mesh/monitoring/rules_test.yaml");
    let cases = std::fs::read_to_string(path).unwrap();
    for alert in RULES.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(
            [", exp_alerts: []", "\n"].iter().all(|end| cases.contains(&format!("alertname: {alert}{end}"))),
            "{alert}"
        );
    }
    tools::need(&["promtool"]);
    process::run(&tools::require("promtool"), &["test", "rules", path].map(String::from), &[], None).expect_success();
}

#[test]
fn a_node_counts_its_images_and_faults_and_names_them_only_to_administrators() {
    let (node, folder) = (TestNode::with(with_harbor_names(setup(None))), tempfile::tempdir().unwrap());
    let (admin, at) = (node.admin(), folder.path().display());
    push::project(&admin, "zz-project", false);
    let image = push::image(&admin, "zz-project/app", "v1", "image");
    push::image(&admin, "zz-project/app", &format!("{}.sig", image.digest.replace(':', "-")), "signature");
    let mut report: Value = serde_json::from_slice(&image.manifest).unwrap();
    report["subject"] = push::descriptor("application/vnd.oci.image.manifest.v1+json", &image.manifest);
    push::manifest(&admin, "zz-project/app", "report", report.to_string().as_bytes()).expect(201);
    assert_eq!(get(&node, "summary"), json!({ "images": 1, "more_images": false }));

    // This test's own port, on which nothing listens.
    let closed = format!("127.0.0.1:{}", port::free());
    let saved = cli(&node, &format!("webhook create zz-hook --project zz-project --url http://{closed}/ --event push"));
    assert!(saved.expect_success().everything().contains("no event will be delivered: the receiver has no public"));
    push::image(&admin, "zz-project/app", "v2", "second");
    run(&node, &format!("identity directory create zz-corp --url ldaps://{closed} --base-dn dc=example"));
    cli(&node, "identity test zz-corp").expect_failure();
    cli(&node, &format!("backup {at}/absent/file")).expect_failure();
    let has = |text: &str| wait::until(text, SOON, || admin.get("/metrics").text().contains(text).then_some(()));
    for text in [
        "portolan_webhook_pending_events 1\n",
        "portolan_webhook_backlog_seconds{webhook_id=",
        r#"portolan_identity_source_up{name="ldap/zz-corp"} 0"#,
        r#"kind="directory",severity="warning",state="open"} 1"#,
        r#"kind="backup",severity="warning",state="open"} 1"#,
        "portolan_backup_last_success_timestamp_seconds 0\n",
        r#"harbor_project_repo_total{project_name="zz-project",public="false"} 1"#,
    ] {
        has(text);
    }
    let all = admin.get("/metrics").text();
    assert!(all.lines().all(|line| line.starts_with("harbor_") || !line.contains("zz-project")), "{all}");
    let public = node.web().get("/metrics").expect(200).text();
    assert!(["zz-", "site=", "version=", "harbor_"].iter().all(|word| !public.contains(word)), "{public}");

    run(&node, &format!("backup {at}/file"));
    has("portolan_backup_failing 0\n");
    cli(&node, "problem list --check").expect_failure();
    run(&node, "problem acknowledge directory");
    cli(&node, "problem list --check").expect_success();
}
