//! Traces, as a receiver with the OpenTelemetry Collector's decoder gets them.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::time::Duration;

use protocol::Digest;
use protocol::identity::NodeKey;
use protocol::transfer::uplink_rank;
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::clients::crane::{self, Crane};
use tests::dockerd::{Dockerd, PROGRAMS};
use tests::mesh::{SOON, has_project, invite, said, setup, site, until_administered};
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};
use tests::process::{Daemon, Signal};
use tests::web::Web;
use tests::{port, push, tools, wait};

use crate::support_bundle::assert_lacks;

const RECEIVER: &str = "otlp-receiver";
const COLLECTOR_KEY: &str = "Collector-Key-4711";
const FAILING: &str = "traces can't be exported";

struct Receiver {
    daemon: Daemon,
    port: u16,
    _folder: TempDir,
}

impl Receiver {
    fn at(port: u16) -> Self {
        let (folder, address) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{port}"));
        let (web, log) = (Web::new(&format!("http://{address}"), None), folder.path().join("spans"));
        let arguments = [address, format!("Bearer {COLLECTOR_KEY}")];
        let mut daemon = Daemon::start(RECEIVER, &tools::require(RECEIVER), &arguments, &[], &log, Signal::Kill);
        daemon.await_ready(SOON, || web.try_send("GET", "/", &[], &[]));
        Self { daemon, port, _folder: folder }
    }

    fn spans(&self, wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
        self.daemon.log().lines().filter_map(|line| serde_json::from_str(line).ok()).filter(wanted).collect()
    }

    /// Waits for a span and all its ancestors. Returns the trace's id, and `SERVICE: NAME` from the root down.
    fn lineage(&self, wanted: impl Fn(&Value) -> bool) -> (Value, Vec<String>) {
        let found = wait::within(SOON, || {
            let all = self.spans(|_| true);
            let mut chain = vec![all.iter().find(|span| wanted(span))?];
            while chain[0]["parent"] != "" {
                let child = chain[0];
                chain.insert(0, all.iter().find(|it| it["id"] == child["parent"] && it["trace"] == child["trace"])?);
            }
            let name = |span: &&Value| format!("{}: {}", service(span), span["name"].as_str().unwrap());
            Some((chain[0]["trace"].clone(), chain.iter().map(name).collect()))
        });
        found.unwrap_or_else(|| panic!("no such span:\n{}", self.daemon.log()))
    }
}

fn service(span: &Value) -> &str {
    span["resource"]["service.name"].as_str().unwrap()
}

fn path(span: &Value) -> &str {
    span["attributes"]["url.path"].as_str().unwrap_or_default()
}

fn traced(mut setup: Setup, port: u16, more: &[(&str, &str)]) -> TestNode {
    let (endpoint, headers) = (format!("http://127.0.0.1:{port}"), format!("authorization=Bearer%20{COLLECTOR_KEY}"));
    let usual =
        [("EXPORTER_OTLP_ENDPOINT", &*endpoint), ("EXPORTER_OTLP_HEADERS", &*headers), ("BSP_SCHEDULE_DELAY", "50")];
    setup.environment.extend(usual.iter().chain(more).map(|(name, value)| (format!("OTEL_{name}"), (*value).into())));
    TestNode::with(setup)
}

/// Pushes an image with one layer under the tag `1`, and returns the layer's digest.
fn push_layer(node: &TestNode, repository: &str, layer: &[u8]) -> String {
    let (web, config) = (node.admin(), br#"{"os":"linux"}"#);
    let [_, digest] = [config, layer].map(|blob| push::blob(&web, repository, blob));
    push::manifest(&web, repository, "1", push::image_manifest(config, &[layer]).to_string().as_bytes()).expect(201);
    digest
}

#[test]
fn a_pull_through_two_sites_and_an_upstream_is_one_trace() {
    tools::need(&[RECEIVER, crane::PROGRAM]);
    let (receiver, hub) = (Receiver::at(port::free()), TestNode::with(setup(None)));
    let upstream =
        traced(Setup::default(), receiver.port, &[("SERVICE_NAME", "upstream"), ("EXPORTER_OTLP_COMPRESSION", "gzip")]);
    let logins = tempfile::tempdir().unwrap();
    std::fs::write(logins.path().join("outside"), format!("{ADMIN}:{PASSWORD}")).unwrap();
    let url = upstream.registry().address();
    said(&hub, &["upstream", "create", "outside", "--url", &url, "--public", "--private-address", "--publish-all"]);
    said(&hub, &["project", "create", "cache", "--public", "--upstream", "outside"]);
    let [shop, depot] = ["shop", "depot"].map(|name| {
        let mut setup = setup(Some(invite(&hub, name, &["--label", "uplink=pier"])));
        setup.environment.push(("PORTOLAN__PROXY__CREDENTIALS".into(), logins.path().display().to_string()));
        traced(setup, receiver.port, &[("SERVICE_NAME", name)])
    });
    let [depot_key, shop_key]: [NodeKey; 2] = [(&shop, "depot"), (&depot, "shop")].map(|(node, other)| {
        wait::until("the other site", SOON, || {
            let seen = site(node, other).filter(|it| it["fresh"] == true && has_project(node, "cache"))?;
            node.cli(&["mesh", "ping", other]).succeeded().then(|| seen["node"].as_str().unwrap().parse().unwrap())
        })
    });
    // The site that ranks first for a blob fetches it for all behind its uplink.
    let ranks_first = |digest| uplink_rank(&depot_key, &digest) > uplink_rank(&shop_key, &digest);
    let layer = (0..=255).map(|byte| vec![byte; 1 << 20]).find(|layer| ranks_first(Digest::sha256(layer))).unwrap();
    push::project(&upstream.admin(), "vendor", false);
    let digest = push_layer(&upstream, "vendor/app", &layer);

    Crane::at(&shop.registry()).pull("cache/vendor/app:1", "pulled");

    let (trace, lineage) = receiver.lineage(|span| service(span) == "upstream" && path(span).ends_with(&digest));
    assert_eq!(
        lineage,
        [
            "shop: pull",
            "shop: GET /v2/{name}/blobs/{digest}",
            "shop: mesh range",
            "depot: mesh range",
            "depot: GET",
            "upstream: GET /v2/{name}/blobs/{digest}"
        ]
    );
    let requests =
        receiver.spans(|span| service(span) == "shop" && !path(span).is_empty() && !path(span).starts_with("/api/"));
    assert!(requests.len() >= 4 && requests.iter().all(|span| span["trace"] == trace), "{requests:#?}");
    let blob = requests.iter().find(|span| path(span).ends_with(&digest)).unwrap();
    assert_eq!(blob["attributes"]["http.response.body.size"], layer.len());
    assert_eq!(blob["resource"]["portolan.site"], "shop");
    assert_eq!(receiver.spans(|span| span["parent"] == blob["id"])[0]["attributes"]["portolan.peer"], "depot");
    let end = |span: &Value| span["end"].as_u64().unwrap();
    let after_last =
        end(&receiver.spans(|span| span["id"] == blob["parent"])[0]) - requests.iter().map(end).max().unwrap();
    assert!(Duration::from_nanos(after_last) < Duration::from_secs(5), "the pause counts as part of the pull");
    assert_lacks("the spans", &receiver.daemon.log(), &[PASSWORD, COLLECTOR_KEY, "eyJ0eXAi", "eyJhbGci"]);
}

#[test]
fn a_docker_pull_is_one_trace() {
    tools::need(&[RECEIVER, crane::PROGRAM]);
    tools::need(&PROGRAMS);
    let receiver = Receiver::at(port::free());
    let node = traced(Setup::default(), receiver.port, &[]);
    let (registry, crane) = (node.registry(), Crane::at(&node.registry()));
    crane.login(ADMIN, PASSWORD);
    crane.push(&tests::image::images().single.layout, "library/app:1");
    Dockerd::start(&registry, None).docker(&registry).pull("library/app:1").expect_success();
    let is_dockers = |span: &Value| span["attributes"]["user_agent.original"].to_string().contains("docker/");
    let (trace, _) = receiver.lineage(|span| is_dockers(span) && path(span).contains("/blobs/"));
    let spans = receiver.spans(is_dockers);
    assert!(spans.len() >= 5 && spans.iter().all(|span| span["trace"] == trace), "{spans:#?}");
}

#[test]
fn a_request_joins_the_trace_of_its_client_or_of_its_pull() {
    tools::need(&[RECEIVER]);
    let receiver = Receiver::at(port::free());
    // Only the stop exports.
    let mut node = traced(Setup::default(), receiver.port, &[("BSP_SCHEDULE_DELAY", "1000000")]);
    let blob = format!("app/blobs/{}", push_layer(&node, "library/app", b"layer"));
    let (trace, parent) = ("ab".repeat(16), "cd".repeat(8));
    let [sampled, unsampled] = ["01", "00"].map(|flags| format!("00-{trace}-{parent}-{flags}"));
    // A request, its `traceparent`, and a name for its trace.
    let requests = [
        ("app/manifests/1", "", Some("first")),
        ("app/manifests/1", "00-invalid", Some("first")),
        ("other/manifests/1", "", Some("another repository")),
        ("app/manifests/sha256-00.sig", "", Some("first")),
        (&blob, &sampled, Some("the client's")),
        (&blob, &unsampled, None),
        (&blob, "", Some("first")),
        ("app/manifests/1", "", Some("once more")),
        ("app/manifests/2", "", Some("another tag")),
    ];
    for (number, (path, traceparent, _)) in requests.iter().enumerate() {
        let headers = [("traceparent", *traceparent), ("user-agent", &number.to_string())];
        node.web().send("GET", &format!("/v2/library/{path}"), &headers, &[]);
    }
    node.stop();
    wait::until("the roots", SOON, || (receiver.spans(|span| span["name"] == "pull").len() == 4).then_some(()));
    let mut pairs = BTreeSet::new();
    for (number, (.., name)) in requests.iter().enumerate() {
        let agent = json!(number.to_string());
        let spans =
            receiver.spans(|span| span["kind"] == "Server" && span["attributes"]["user_agent.original"] == agent);
        assert_eq!(spans.len(), name.iter().count(), "request {number}");
        pairs.extend(spans.first().map(|span| (span["trace"].to_string(), name)));
    }
    assert_eq!((pairs.len(), pairs.iter().map(|pair| &pair.0).collect::<BTreeSet<_>>().len()), (5, 5), "{pairs:?}");
    assert_eq!(receiver.spans(|span| span["trace"] == trace && span["parent"] == parent).len(), 1);
    assert!(receiver.spans(|span| path(span) == "/readyz").is_empty());
}

/// Pulls at a site with traces from one without, and again once that is down.
fn pulls_from(other: Setup) {
    tools::need(&[RECEIVER]);
    let (receiver, mut hub) = (Receiver::at(port::free()), TestNode::with(other));
    let shop = traced(setup(Some(invite(&hub, "shop", &["--authority"]))), receiver.port, &[]);
    until_administered(&shop);
    let blob = |name: &str| {
        let digest = push_layer(&hub, name, name.repeat(30_000).as_bytes());
        wait::until("the tag", SOON, || (tests::mesh::tags(&shop, name) == ["1"]).then_some(()));
        let path = format!("/v2/{name}/blobs/{digest}");
        wait::until("the manifest", SOON, || (shop.web().send("HEAD", &path, &[], &[]).status == 200).then_some(()));
        path
    };
    let [served, lost] = ["library/served", "library/lost"].map(blob);
    shop.web().get(&served).expect(200);
    hub.stop();
    shop.web().get(&lost).expect(503);
    let (_, lineage) = receiver.lineage(|span| {
        let attributes = &span["attributes"];
        attributes["portolan.answer"] == "stored" && served.ends_with(attributes["portolan.digest"].as_str().unwrap())
    });
    assert_eq!(lineage.len(), 3, "{lineage:?}");
    receiver.lineage(|span| span["name"] == "pull" && span["status"] == "Error" && span["message"] != "");
}

#[test]
fn a_site_without_traces_serves_a_traced_pull() {
    pulls_from(setup(None));
}

#[test]
#[ignore = "wants the binary of the version before in PORTOLAN_PREVIOUS: tests/long builds it"]
fn the_previous_version_serves_a_traced_pull() {
    pulls_from(Setup { program: Some(std::env::var_os("PORTOLAN_PREVIOUS").unwrap().into()), ..setup(None) });
}

#[test]
fn a_collector_that_never_answers_delays_neither_pulls_nor_a_stop() {
    let deaf = TcpListener::bind("127.0.0.1:0").unwrap();
    deaf.set_nonblocking(true).unwrap();
    let limits = [("EXPORTER_OTLP_TIMEOUT", "1000000"), ("BSP_MAX_QUEUE_SIZE", "8")];
    let mut node = traced(Setup::default(), deaf.local_addr().unwrap().port(), &limits);
    push_layer(&node, "library/app", b"layer");
    let _export = wait::until("an export", SOON, || deaf.accept().ok());
    let took = wait::timed(|| {
        (0..100).for_each(|_| drop(node.web().get("/v2/library/app/manifests/1").expect(200)));
        node.stop();
    });
    assert!(took < Duration::from_secs(20), "{took:?}");
}

#[test]
fn an_outage_of_the_collector_is_logged_once_and_ends() {
    tools::need(&[RECEIVER]);
    let port = port::free();
    let node = traced(Setup::default(), port, &[]);
    node.web().get("/v2/_catalog");
    wait::until("the warning", SOON, || node.log().contains(FAILING).then_some(()));
    let receiver = Receiver::at(port);
    receiver.lineage(|span| path(span) == "/v2/_catalog");
    wait::until("the end", SOON, || node.log().contains("traces are exported again").then_some(()));
    assert_eq!(node.log().matches(FAILING).count(), 1);
}

#[test]
fn grpc_is_refused_with_the_cause_and_the_node_serves() {
    let node = traced(Setup::default(), port::free(), &[("EXPORTER_OTLP_PROTOCOL", "grpc")]);
    assert!(!node.log().contains("traces are exported"));
    assert!(node.log().contains("PROTOCOL is \"grpc\", which is not supported: use http/protobuf"), "{}", node.log());
}
