//! Image inspection, and the usage of upstreams and projects.

use protocol::Digest;
use serde_json::{Value, json};

use super::Edge;
use super::cached::hub;
use super::requests::{PILOT, basic_of};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const TAR: &str = "application/vnd.oci.image.layer.v1.tar";
const APP: &str = "/mesh/projects/open/repositories/app";
const CACHED: &str = "/mesh/projects/hub/repositories/open%252Fapp";

impl Edge {
    /// An image whose configuration names its tag.
    async fn push_layers(&self, name: &str, tag: &str, layers: &[&[u8]]) -> Digest {
        let config = json!({ "tag": tag }).to_string();
        let mut parts = Vec::new();
        for bytes in [config.as_bytes()].iter().chain(layers) {
            let (digest, annotations) = (self.push_blob(name, bytes).await, json!({ "of": tag }));
            parts.push(json!({ "mediaType": TAR, "digest": digest, "size": bytes.len(), "annotations": annotations }));
        }
        parts[0]["mediaType"] = json!("application/vnd.oci.image.config.v1+json");
        let body = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": parts[0], "layers": parts[1..] });
        self.put_manifest(name, Some(tag), MANIFEST, &body).await
    }

    async fn seen_by(&self, headers: &str, path: &str) -> Value {
        let answer = self.ask(headers, "GET", path, Value::Null).await;
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
        answer.json()
    }

    async fn refusal_for(&self, headers: &str, path: &str) -> u16 {
        self.ask(headers, "GET", path, Value::Null).await.status
    }

    /// The transfers that a query finds, once none of them runs.
    async fn transfers(&self, query: &str) -> Value {
        loop {
            let found = self.looked_at(&format!("/mesh/node/transfers?{query}")).await["transfers"].take();
            if !column(&found, "outcome").as_array().unwrap().contains(&json!("running")) {
                return found;
            }
        }
    }
}

fn column(rows: &Value, key: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[key].clone()).collect()
}

#[tokio::test]
async fn a_list_shows_only_as_many_configurations_as_fit_into_memory_once_parsed() {
    let edge = Edge::start().await;
    let nested = format!("{}0{}", r#"{"":"#.repeat(20), "}".repeat(20));
    // The same text costs little inside a string.
    let costly = format!("[{}]", vec![nested; 1500].join(","));
    for (repository, value, shown) in [("trees", costly.clone(), 2), ("texts", json!(costly).to_string(), 5)] {
        let (name, config) = (format!("open/{repository}"), format!(r#"{{"config":{{"x":{value}}}}}"#));
        let (kind, digest) =
            ("application/vnd.oci.image.config.v1+json", edge.push_blob(&name, config.as_bytes()).await);
        let config = json!({ "mediaType": kind, "digest": digest, "size": config.len() });
        for tag in ["a", "b", "c", "d", "e"] {
            let body = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [], "annotations": { "of": tag } });
            edge.put_manifest(&name, Some(tag), MANIFEST, &body).await;
        }
        let page = edge.seen_by("", &format!("/projects/open/repositories/{repository}/artifacts")).await;
        let described =
            page.as_array().unwrap().iter().filter(|artifact| artifact["extra_attrs"]["config"].is_object());
        assert_eq!((page.as_array().unwrap().len(), described.count()), (5, shown), "{repository}");
    }
}

#[tokio::test]
async fn a_survey_of_repositories_reads_them_in_parts_and_shows_whole_descriptions() {
    let edge = Edge::start().await;
    let blob = edge.push_blob("open/r0", b"x").await;
    for number in 1..520 {
        let mount = format!("/v2/open/r{number}/blobs/uploads/?mount={blob}&from=open/r0");
        assert_eq!(edge.admin("POST", &mount, "", b"").await.status, 201);
    }
    let description = format!("x{}needle", "ä".repeat(300));
    for name in ["r0", "r519"] {
        let (path, body) =
            (format!("/api/v2.0/projects/open/repositories/{name}"), json!({ "description": description }));
        assert_eq!(
            edge.admin("PUT", &path, "Content-Type: application/json\r\n", body.to_string().as_bytes()).await.status,
            200
        );
    }
    let found = edge.seen_by("", "/repositories?q=description%3D~needle&sort=name").await;
    assert_eq!(
        (column(&found, "name"), column(&found, "description")),
        (json!(["open/r0", "open/r519"]), json!([description, description]))
    );
    let all = edge.ask("", "GET", "/repositories?sort=pull_count", Value::Null).await;
    assert_eq!(all.header("x-total-count"), Some("520"));
}

#[tokio::test]
async fn a_visitor_sees_the_contents_of_a_public_image_and_that_is_no_pull() {
    let edge = Edge::start().await;
    let digest = edge.push_layers("open/app", "v1", &[b"first", b"second"]).await;
    let contents = edge.seen_by("", &format!("{APP}/artifacts/v1/contents")).await;
    assert_eq!(Digest::sha256(contents["manifest"].as_str().unwrap().as_bytes()), digest);
    assert_eq!(contents["config"]["text"], r#"{"tag":"v1"}"#);
    assert_eq!(column(&contents["layers"], "size"), json!([5, 6]));
    let first = &contents["layers"][0];
    assert_eq!((&first["here"], &first["annotations"]["of"]), (&json!(true), &json!("v1")));
    assert_eq!(first["origin"]["kind"], "push");

    let (kind, size) = ("application/vnd.oci.image.index.v1+json", contents["manifest"].as_str().unwrap().len());
    let child = json!({ "mediaType": MANIFEST, "digest": digest, "size": size });
    let index = json!({ "schemaVersion": 2, "mediaType": kind, "manifests": [child] });
    edge.put_manifest("open/app", Some("all"), kind, &index).await;
    let contents = edge.seen_by("", &format!("{APP}/artifacts/all/contents")).await;
    assert_eq!((&contents["config"], &contents["layers"]), (&Value::Null, &json!([])));

    edge.services.placement.record_pulls().await.unwrap();
    assert_eq!(edge.looked_at("/projects/open/repositories/app").await["pull_count"], 0);
    assert_eq!(edge.refusal_for("", &format!("{APP}/artifacts/v2/contents")).await, 404);
}

#[tokio::test]
async fn a_layer_is_shared_only_with_what_the_caller_may_pull() {
    let edge = Edge::start().await;
    edge.push_layers("open/app", "v1", &[b"own", b"sibling", b"public", b"private", b"loose"]).await;
    edge.push_layers("open/app", "v2", &[b"sibling"]).await;
    edge.push_layers("open/other", "v1", &[b"public"]).await;
    edge.push_layers("vault/plan", "v1", &[b"private"]).await;
    edge.push_blob("open/other", b"loose").await;
    let path = format!("{APP}/artifacts/v1/contents");
    assert_eq!(column(&edge.seen_by("", &path).await["layers"], "shared"), json!([false, true, true, false, false]));
    assert_eq!(column(&edge.looked_at(&path).await["layers"], "shared"), json!([false, true, true, true, false]));
}

#[tokio::test]
async fn a_document_is_a_json_layer_of_the_manifest_and_no_browser_runs_it() {
    let edge = Edge::start().await;
    let (sbom, page) = (br#"{"name":"<script>alert(1)</script>"}"#, b"<script>alert(1)</script>");
    let large = format!("\"{}\"", "x".repeat(16 << 20));
    edge.push_layers("open/app", "v1", &[sbom, page, large.as_bytes(), b"\"\xff\""]).await;
    edge.push_layers("open/app", "v2", &[b"[2]"]).await;
    let at = |bytes: &[u8]| format!("{APP}/artifacts/v1/documents/{}", Digest::sha256(bytes));
    let answer = edge.ask("", "GET", &at(sbom), Value::Null).await;
    assert_eq!((answer.status, &answer.body[..]), (200, &sbom[..]));
    assert_eq!(answer.header("content-type"), Some("application/json; charset=utf-8"));
    assert_eq!(answer.header("x-content-type-options"), Some("nosniff"));
    assert_eq!(answer.header("content-security-policy"), Some("sandbox; default-src 'none'"));
    for (bytes, status) in [(&page[..], 400), (large.as_bytes(), 400), (b"\"\xff\"", 400), (b"[2]", 404)] {
        assert_eq!(edge.refusal_for("", &at(bytes)).await, status, "{} bytes", bytes.len());
    }
}

#[tokio::test]
async fn contents_and_documents_wait_for_a_caller_whose_memory_is_used_up() {
    let edge = Edge::start().await;
    edge.push_layers("open/app", "v1", &[b"[1]"]).await;
    let visitor = edge.services.projects.tenant_of(auth::PrincipalKind::Anonymous, Some(edge.address.ip()));
    for part in ["contents".to_owned(), format!("documents/{}", Digest::sha256(b"[1]"))] {
        let (path, unread) = (format!("{APP}/artifacts/v1/{part}"), edge.app.unread.take(visitor, 64 << 20));
        assert_eq!(edge.refusal_for("", &path).await, 429);
        // Only parsing shows that the layer is absent, and a request must not wait for that without a share.
        assert_eq!(edge.refusal_for("", &format!("{APP}/artifacts/v1/documents/{}", Digest::sha256(b""))).await, 429);
        drop(unread);
        edge.seen_by("", &path).await;
    }
}

#[tokio::test]
async fn a_cached_image_is_looked_into_without_counting_and_within_the_patterns() {
    let (far, edge, _) = hub().await;
    far.push_layers("open/app", "v2", &[b"[1]", b"[2]"]).await;
    far.push_layers("open/app", "v3", &[b"[2]"]).await;
    edge.pull_all("hub/open/app", "v2").await;
    edge.pull_all("hub/open/app", "v3").await;
    let counts = async || {
        let totals = edge.services.cache.totals();
        let pulls = edge.looked_at("/projects/hub/repositories/open%252Fapp").await["pull_count"].take();
        (totals.hits, totals.misses, totals.served, pulls)
    };
    let before = counts().await;
    let contents = format!("{CACHED}/artifacts/v2/contents");
    let document = format!("{CACHED}/artifacts/v2/documents/{}", Digest::sha256(b"[1]"));
    assert_eq!(edge.seen_by("", &document).await, json!([1]));
    edge.transfers("").await;
    let layers = edge.seen_by("", &contents).await["layers"].take();
    assert_eq!((column(&layers, "here"), column(&layers, "shared")), (json!([true, false]), json!([false, true])));
    let origin = json!({ "kind": "upstream", "name": "there", "reason": "It is the project's first upstream." });
    assert_eq!(column(&layers, "origin"), json!([origin, null]));
    assert_eq!(counts().await, before);

    let tags = edge.seen_by("", &format!("{CACHED}/tags?sort=name")).await;
    assert_eq!((column(&tags, "name"), &tags[0]["type"]), (json!(["v2", "v3"]), &json!("IMAGE")));
    assert_eq!(edge.seen_by("", &format!("{CACHED}/tags/v2/history")).await, json!([]));

    let deny = json!({ "metadata": { "proxy_cache_deny_pattern": "open/**" } });
    assert_eq!(edge.order("PUT", "/projects/hub", deny).await.status, 200);
    let pull = edge.send("GET", "/v2/hub/open/app/manifests/v2", "", b"").await.status;
    assert!((400..500).contains(&pull));
    assert_eq!([edge.refusal_for("", &contents).await, edge.refusal_for("", &document).await], [pull; 2]);
}

#[tokio::test]
async fn tags_are_paged_searched_and_sorted() {
    let edge = Edge::start().await;
    for tag in ["b-old", "c", "a-old"] {
        edge.push_layers("open/app", tag, &[b"layer"]).await;
    }
    let names = async |query: &str| {
        let answer = edge.ask("", "GET", &format!("{APP}/tags?{query}"), Value::Null).await;
        (column(&answer.json(), "name"), answer.header("x-total-count").unwrap().parse::<u32>().unwrap())
    };
    assert_eq!(names("sort=-push_time").await, (json!(["a-old", "c", "b-old"]), 3));
    assert_eq!(names("sort=name&page=2&page_size=2").await, (json!(["c"]), 3));
    assert_eq!(names("q=name%3D~OLD&sort=-name").await, (json!(["b-old", "a-old"]), 2));
    let tag = edge.seen_by("", &format!("{APP}/tags?q=name%3Dc")).await[0].take();
    let artifact = edge.looked_at("/projects/open/repositories/app/artifacts/c").await;
    for key in ["digest", "size", "type"] {
        assert_eq!(tag[key], artifact[key], "{key}");
    }
    assert_eq!(edge.refusal_for("", "/mesh/projects/open/repositories/absent/tags").await, 404);
}

#[tokio::test]
async fn the_history_of_a_tag_names_actors_to_members_and_sites_to_accounts() {
    let edge = Edge::start().await;
    let old = edge.push_image("open/app", Some("v1"), "old").await;
    let new = edge.push_image("open/app", Some("v1"), "new").await;
    edge.enrol("guest").await;
    edge.enrol("stranger").await;
    edge.appoint("open", json!({ "username": "guest" }), 3).await;
    let (guest, stranger) = (basic_of("guest", PILOT), basic_of("stranger", PILOT));
    let path = format!("{APP}/tags/v1/history");
    let mut expected = edge.looked_at("/mesh/node/history?repository=open/app&tag=v1").await;
    assert_eq!((column(&expected, "digest"), &expected[0]["actor"]), (json!([new, old]), &json!("admin")));
    for (who, hidden) in [(&*guest, &[][..]), (&*stranger, &["actor"]), ("", &["site", "record"])] {
        for version in expected.as_array_mut().unwrap() {
            hidden.iter().for_each(|key| version[key] = json!(""));
        }
        assert_eq!(edge.seen_by(who, &path).await, expected, "{who}");
    }
    assert_eq!(edge.admin("DELETE", "/v2/open/app/manifests/v1", "", b"").await.status, 202);
    assert_eq!(column(&edge.seen_by(&guest, &format!("{path}?limit=2")).await, "digest"), json!([null, new]));
    assert_eq!(edge.refusal_for(&stranger, &path).await, 404);
}

#[tokio::test]
async fn transfers_tell_which_upstreams_were_asked_and_end_with_their_project() {
    let (_far, edge, digest) = hub().await;
    let empty = Edge::start().await;
    let url = format!("http://{}", empty.address);
    let near =
        json!({ "name": "near", "type": "docker-registry", "url": url, "private_address": true, "public": true });
    assert_eq!(edge.order("POST", "/registries", near).await.status, 201);
    let project = json!({ "project_name": "both", "registries": ["near", "there"], "metadata": { "public": "true" } });
    assert_eq!(edge.order("POST", "/projects", project.clone()).await.status, 201);
    for _ in 0..3 {
        edge.pull_all("both/open/app", "v1").await;
    }
    assert_eq!(edge.send("HEAD", "/v2/both/open/app/manifests/v9", "", b"").await.status, 404);

    let found = edge.transfers("repository=both/open/app").await;
    assert_eq!(column(&found, "kind"), json!(["manifest", "manifest", "blob", "manifest"]), "one check is kept");
    assert_eq!(column(&found, "outcome"), json!(["failed", "done", "done", "done"]));
    assert_eq!(column(&found[0]["tried"], "outcome"), json!(["does not have it", "does not have it"]));
    assert_eq!(found[1]["tried"][1]["outcome"], "confirmed that the tag has not changed");
    let blob = &found[2];
    assert_eq!((&blob["image"], &blob["origin"]["name"]), (&json!("both/open/app:v1"), &json!("there")));
    assert_eq!(column(&blob["tried"], "source"), json!(["near", "there"]));
    let size = base::typed_size::rounded_size(blob["size"].as_u64().unwrap());
    assert_eq!(column(&blob["tried"], "outcome"), json!(["does not have it", format!("sent {size}")]));
    assert_eq!(edge.transfers(&format!("digest={digest}")).await, json!(found.as_array().unwrap()[1..]));
    assert_eq!(edge.transfers("repository=hub/open/app").await, json!([]));
    assert_eq!(edge.looked_at("/mesh/node/transfers?limit=3").await["more"], true);

    assert_eq!(edge.order("DELETE", "/mesh/projects/both", Value::Null).await.status, 200);
    assert_eq!(edge.order("POST", "/projects", project).await.status, 201);
    assert_eq!(edge.transfers("").await, json!([]));
}

#[tokio::test]
async fn only_administrators_see_traffic_by_source() {
    let (_far, edge, _) = hub().await;
    edge.pull_all("hub/open/app", "v1").await;
    let bytes: u64 = edge.transfers("").await.as_array().unwrap().iter().map(|it| it["size"].as_u64().unwrap()).sum();
    assert!(bytes > 0);
    let count =
        json!({ "peer": "there", "direction": "received", "link": "upstream", "class": "pull", "bytes": bytes });
    let expected = json!({ "counts": [count], "saved_on_uplink": 0, "saved_by_deltas": 0, "relayed": 0 });
    assert_eq!(edge.looked_at("/mesh/node/traffic").await, expected);

    let why = "/mesh/projects/hub/why-pull?image=hub/open/app:v1";
    let sources = edge.looked_at(why).await["downloads"]["sources"].take();
    let shown = ["source", "link", "class", "bytes"].map(|key| column(&sources, key));
    assert_eq!(shown, [json!(["there"]), json!(["upstream"]), json!(["pull"]), json!([bytes])]);
    assert_eq!(edge.looked_at(&why.replace(":v1", ":v2")).await["downloads"]["sources"], json!([]));
    assert_eq!(edge.seen_by("", why).await["downloads"], Value::Null);
    assert_eq!(edge.get_by("", &why.replace("open/app", "open/unchecked")).await.status, 401);

    let series = r#"portolan_transfer_bytes_total{peer="there",direction="received",link="upstream",class="pull"}"#;
    let metrics = String::from_utf8(edge.admin("GET", "/metrics", "", b"").await.body).unwrap();
    assert!(metrics.contains(&format!("{series} {bytes}\n")), "{metrics}");
    let metrics = String::from_utf8(edge.send("GET", "/metrics", "", b"").await.body).unwrap();
    assert!(metrics.contains("portolan_uplink_saved_bytes_total 0") && !metrics.contains("peer="), "{metrics}");
}

#[tokio::test]
async fn each_upstream_has_its_own_figures() {
    let (far, edge, _) = hub().await;
    let url = format!("http://{}/", far.address).replace("127.0.0.1", "localhost");
    let idle = json!({ "name": "idle", "type": "docker-registry", "url": url, "private_address": true });
    assert_eq!(edge.order("POST", "/registries", idle).await.status, 201);
    let fresh = json!({ "metadata": { "proxy_cache_freshness": "ttl=10m" } });
    assert_eq!(edge.order("PUT", "/projects/hub", fresh).await.status, 200);
    for _ in 0..3 {
        edge.pull_all("hub/open/app", "v1").await;
    }
    let all = edge.looked_at("/mesh/upstreams").await;
    let expected = json!({
        "name": ["idle", "there"], "healthy": [null, true], "hits": [0, 4], "misses": [0, 2], "projects": [[], ["hub"]],
    });
    for (key, values) in expected.as_object().unwrap() {
        assert_eq!(column(&all, key), *values, "{key}");
    }
    let config = edge.transfers("").await[0]["size"].as_u64().unwrap();
    assert_eq!(all[1]["served_bytes"], 3 * config);
    assert!(all[1]["fetched_bytes"].as_u64().unwrap() > config);

    // A changed upstream gets a new client.
    let changed = edge.order("PUT", &format!("/registries/{}", all[1]["id"]), json!({ "description": "new" })).await;
    assert_eq!(changed.status, 200);
    assert_eq!(edge.send("GET", "/v2/hub/open/app/manifests/v9", "", b"").await.status, 404);
    assert!(edge.looked_at("/mesh/upstreams").await[1]["requests"].as_u64() > all[1]["requests"].as_u64());
}

#[tokio::test]
async fn the_disk_is_told_by_project() {
    let (_far, edge, _) = hub().await;
    edge.pull_all("hub/open/app", "v1").await;
    edge.push_layers("open/app", "v1", &[&[7; 5000]]).await;
    let size = edge.looked_at("/projects/open/repositories/app/artifacts/v1").await["size"].as_u64().unwrap();
    edge.drain().await;
    assert_eq!(edge.order("POST", "/mesh/node/snapshot", Value::Null).await.status, 200);
    let usage = edge.looked_at("/mesh/node/usage").await;
    let cached = edge.services.cache.totals().held;
    assert_eq!(
        usage["projects"][0],
        json!({ "name": "open", "proxy": false, "stored": size, "quota": null, "quota_used": size })
    );
    assert_eq!(
        usage["projects"][1],
        json!({ "name": "hub", "proxy": true, "stored": cached, "quota": null, "quota_used": 0 })
    );
    assert_eq!(usage["blobs"], size + cached);
    for key in ["metadata", "snapshots", "audit", "total", "available"] {
        assert!(usage[key].as_u64().unwrap() > 0, "{key}");
    }
}
