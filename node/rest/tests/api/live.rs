//! The data that keeps a page current: its session, metric history, and the configuration. Events are in `events`.

mod events;

use base::config::load::{ConfigSources, Flag, Text, load};
use serde_json::{Value, json};

use super::Edge;
use super::requests::PILOT;

impl Edge {
    async fn session_of(&self, headers: &str) -> Value {
        let answer = self.ask(headers, "GET", "/mesh/session", Value::Null).await;
        assert_eq!(answer.status, 200, "{answer:?}");
        let mut session = answer.json();
        assert!(session["now"].take().as_u64().unwrap() > 1_700_000_000_000);
        assert_eq!(
            answer.header("x-harbor-csrf-token").is_some(),
            headers.contains("sid=") && !session["user"].is_null()
        );
        session
    }

    /// The metrics of the last hour, including a fresh sample.
    async fn sampled(&self) -> Value {
        self.services.admin.sample_series(self.app.metrics()).await;
        self.order("GET", "/mesh/node/series", Value::Null).await.json()
    }
}

#[tokio::test]
async fn a_session_tells_an_account_where_it_is_and_a_visitor_nothing() {
    let edge = Edge::start().await;
    let id = edge.enrol("ann").await;
    let cookie = edge.session("ann", PILOT).await;
    let visitor = json!({ "user": null, "site": null, "authority": null, "version": null, "cut_off_seconds": null,
        "read_only": false, "now": null, "may_create_project": false, "ca_fingerprint": null });
    let token = edge.token(&super::basic(), "repository:open/a:pull").await;
    for headers in ["", "Cookie: sid=over\r\n", "Authorization: Basic YTpi\r\n", &token] {
        assert_eq!(edge.session_of(headers).await, visitor, "{headers}");
    }
    let ann = json!({ "user": { "id": id, "name": "ann", "admin": false, "views_fleet": false }, "site": edge.site.name(), "authority": edge.site.administers(),
        "version": env!("CARGO_PKG_VERSION"), "cut_off_seconds": null, "read_only": false, "now": null,
        "may_create_project": true, "ca_fingerprint": null });
    assert_eq!(edge.session_of(&cookie).await, ann);
    assert_eq!(edge.session_of(&super::basic()).await["user"]["admin"], true);

    let settings = json!({ "project_creation_restriction": "adminonly", "read_only": true });
    assert_eq!(edge.order("PUT", "/configurations", settings).await.status, 200);
    let ann = edge.session_of(&cookie).await;
    assert_eq!([&ann["may_create_project"], &ann["read_only"]], [false, true]);
}

#[tokio::test]
async fn the_series_counts_what_registry_clients_do_and_not_the_console() {
    let edge = Edge::start().await;
    let config = edge.push_blob("open/a", b"12345").await;
    assert_eq!(edge.send("GET", &format!("/v2/open/a/blobs/{config}"), "", b"").await.status, 200);
    edge.send("GET", "/ui/", "", b"").await;
    edge.open_project("other").await;
    let totals = edge.sampled().await["totals"].take();
    assert_eq!(["received_bytes", "served_bytes", "cache_saved_bytes"].map(|name| &totals[name]), [5, 5, 0]);

    edge.push_image("open/a", Some("1"), "one").await;
    for (method, tag) in [("GET", "1"), ("GET", "1"), ("HEAD", "1"), ("GET", "absent")] {
        edge.send(method, &format!("/v2/open/a/manifests/{tag}"), "", b"").await;
    }
    edge.health.fail("a test");
    assert_eq!(edge.order("POST", "/projects", json!({ "project_name": "late" })).await.status, 503);
    let hour = edge.sampled().await;
    assert_eq!(["pulls", "pushes", "errors"].map(|name| &hour["totals"][name]), [2, 1, 1]);
    let stored = edge.order("GET", "/mesh/node/status", Value::Null).await.json()["counts"]["bytes"].take();
    let levels = hour["series"]["stored_bytes"].as_array().unwrap();
    assert_eq!((&levels[0], levels.iter().rfind(|level| !level.is_null())), (&Value::Null, Some(&stored)));

    for (range, step, points) in [("hour", 10, 360), ("day", 60, 1440), ("month", 1800, 1440)] {
        let answer = edge.order("GET", &format!("/mesh/node/series?range={range}"), Value::Null).await.json();
        assert_eq!([&answer["step_seconds"], &answer["totals"]["pulls"]], [step, 2]);
        assert!(answer["series"].as_object().unwrap().values().all(|one| one.as_array().unwrap().len() == points));
    }
    assert_eq!(edge.order("GET", "/mesh/node/series?range=year", Value::Null).await.status, 400);
}

#[tokio::test]
async fn only_what_a_cache_had_already_counts_as_saved() {
    let (_far, edge, _) = super::cached::hub().await;
    edge.pull_all("hub/open/app", "v1").await;
    let first = edge.sampled().await["totals"].take();
    assert!(first["cache_saved_bytes"] == 0 && first["cache_misses"] != 0 && first["upstream_bytes"] != 0, "{first}");
    edge.pull_all("hub/open/app", "v1").await;
    let second = edge.sampled().await["totals"].take();
    let manifest = edge.send("GET", "/v2/hub/open/app/manifests/v1", "", b"").await.json();
    assert_eq!(second["cache_saved_bytes"], manifest["config"]["size"]);
    assert!(second["cache_hits"] != 0 && second["upstream_bytes"] == first["upstream_bytes"], "{second}");
    let blob = format!("/v2/hub/open/app/blobs/{}", manifest["config"]["digest"].as_str().unwrap());
    assert_eq!(edge.send("GET", &blob, "Range: bytes=0-0\r\n", b"").await.status, 206);
    let saved = edge.sampled().await["totals"]["cache_saved_bytes"].take();
    assert_eq!(saved, second["cache_saved_bytes"].as_u64().unwrap() + 1, "a range counts with its own length");
}

#[tokio::test]
async fn the_configuration_names_each_origin_and_no_secret() {
    let sources = ConfigSources {
        file: Some(Text { path: "/etc/node.toml".into(), text: "[limits]\npage = 70\n".into() }),
        env: vec![("PORTOLAN__MESH__JOIN".into(), "portolan-join-1.s3cret".into())],
        flags: vec![Flag { name: "--data", key: "storage.data", value: "/srv/registry".into() }],
        ..ConfigSources::default()
    };
    let mut config = load(&sources).unwrap().config;
    config.proxy.through = Some("http://ann:s3cret@proxy.example:3128".into());
    let answer = Edge::with(config).await.order("GET", "/mesh/node/configuration", Value::Null).await.json();
    assert!(!answer.to_string().contains("s3cret"));
    let keys = answer["keys"].as_array().unwrap();
    assert!(keys.len() > 40 && keys.iter().all(|key| key["description"] != ""));
    for (name, value, origin) in [
        ("limits.page", "70", "file /etc/node.toml:2"),
        ("mesh.join", "*****", "env PORTOLAN__MESH__JOIN"),
        ("storage.data", "/srv/registry", "flag --data"),
        ("proxy.through", "http://*****@proxy.example:3128", "default"),
        ("http.console", "true", "default"),
        ("http.tls.cert", "", "default"),
    ] {
        let key = keys.iter().find(|key| key["key"] == name).unwrap();
        assert_eq!([&key["value"], &key["origin"]], [value, origin], "{name}");
    }
}
