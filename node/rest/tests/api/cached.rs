//! Finding and deleting images in proxy caches. The upstream is a node like this one.

use serde_json::{Value, json};

use super::Edge;

const AT: &str = "/projects/hub/repositories/open%252Fapp";

/// A node whose public project `hub` proxies another node, where `open/app:v1` was pushed.
pub(super) async fn hub() -> (Edge, Edge, String) {
    let (far, edge) = (Edge::start().await, Edge::start().await);
    let digest = far.push_image("open/app", Some("v1"), "one").await;
    let url = format!("http://{}", far.address);
    let there = json!({
        "name": "there", "type": "docker-registry", "url": url, "private_address": true, "public": true,
    });
    assert_eq!(edge.by("admin", "POST", "/registries", &there).await.status, 201);
    let project = json!({ "project_name": "hub", "registries": ["there"], "metadata": { "public": "true" } });
    assert_eq!(edge.by("admin", "POST", "/projects", &project).await.status, 201);
    (far, edge, digest.to_string())
}

impl Edge {
    pub(super) async fn pull_all(&self, name: &str, tag: &str) {
        let manifest = self.send("GET", &format!("/v2/{name}/manifests/{tag}"), "", b"").await;
        assert_eq!(manifest.status, 200, "{manifest:?}");
        let config = manifest.json()["config"]["digest"].as_str().unwrap().to_owned();
        assert_eq!(self.send("GET", &format!("/v2/{name}/blobs/{config}"), "", b"").await.status, 200);
        // The client gets the content before it is stored.
        while self.fetch.running() > 0 {
            tokio::task::yield_now().await;
        }
    }

    pub(super) async fn looked_at(&self, path: &str) -> Value {
        let answer = self.get_by("admin", path).await;
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
        answer.json()
    }
}

#[tokio::test]
async fn what_is_cached_is_listed_like_what_was_pushed() {
    let (_far, edge, digest) = hub().await;
    assert_eq!(edge.looked_at("/projects/hub/repositories").await, json!([]));
    edge.pull_all("hub/open/app", "v1").await;
    let repositories = edge.looked_at("/projects/hub/repositories").await;
    assert_eq!(repositories[0]["name"], "hub/open/app");
    assert_eq!(repositories[0]["artifact_count"], 1);
    assert!(repositories[0]["id"].as_u64().unwrap() > 0);
    assert_eq!(edge.looked_at(AT).await["name"], "hub/open/app");
    let artifacts = edge.looked_at(&format!("{AT}/artifacts")).await;
    let one = &artifacts[0];
    assert_eq!((artifacts.as_array().unwrap().len(), &one["digest"]), (1, &json!(digest)));
    assert_eq!((&one["type"], &one["tags"][0]["name"]), (&json!("IMAGE"), &json!("v1")));
    assert_eq!(one["extra_attrs"]["architecture"], "amd64", "its config is here");
    let year = |time: &Value| time.as_str().unwrap()[..4].parse::<u32>().unwrap();
    assert!(year(&one["pull_time"]) >= 2024 && year(&one["push_time"]) >= 2024, "{one}");
    assert_eq!(edge.looked_at(&format!("{AT}/artifacts/v1")).await["digest"], json!(digest));
    assert_eq!(edge.looked_at(&format!("{AT}/artifacts/{digest}/tags")).await[0]["name"], "v1");
    assert_eq!(edge.looked_at(&format!("{AT}/artifacts?q=tags%3D~v")).await.as_array().unwrap().len(), 1);
    assert_eq!(edge.looked_at(&format!("{AT}/artifacts?q=tags%3Dnil")).await, json!([]));
    assert_eq!(edge.looked_at("/projects/hub/artifacts").await[0]["digest"], json!(digest));
    let history = edge.looked_at(&format!("{AT}/artifacts/v1/additions/build_history")).await;
    assert_eq!(history[0]["created_by"], "COPY one /");
    assert_eq!(edge.get_by("admin", &format!("{AT}/artifacts/v2")).await.status, 404);
}

#[tokio::test]
async fn a_deny_pattern_covers_the_build_history() {
    let (_far, edge, _) = hub().await;
    edge.pull_all("hub/open/app", "v1").await;
    for (pattern, status) in [("open/**", 400), ("other/**", 200)] {
        let set = json!({ "metadata": { "proxy_cache_deny_pattern": pattern } });
        assert_eq!(edge.by("admin", "PUT", "/projects/hub", &set).await.status, 200);
        let history = edge.get_by("admin", &format!("{AT}/artifacts/v1/additions/build_history")).await;
        assert_eq!(history.status, status, "{pattern}: {history:?}");
    }
}

#[tokio::test]
async fn what_is_cached_is_deleted_and_gives_its_room_back() {
    let (_far, edge, digest) = hub().await;
    let bytes = || edge.services.cache.totals().held;
    for path in [format!("{AT}/artifacts/v1"), format!("{AT}/artifacts/{digest}"), AT.to_owned()] {
        edge.pull_all("hub/open/app", "v1").await;
        assert!(bytes() > 0);
        assert_eq!(edge.by("admin", "DELETE", &path, &Value::Null).await.status, 200, "{path}");
        assert_eq!(bytes(), 0, "{path}");
        assert_eq!(edge.looked_at("/projects/hub/repositories").await, json!([]));
        assert_eq!(edge.by("admin", "DELETE", &path, &Value::Null).await.status, 404);
    }
    edge.pull_all("hub/open/app", "v1").await;
    let path = format!("/v2/hub/open/app/manifests/{digest}");
    assert_eq!(edge.admin("DELETE", &path, "", b"").await.status, 202);
    assert_eq!(bytes(), 0);
    edge.drain().await;
    let log = edge.looked_at("/auditlog-exts?q=operation%3Ddelete").await;
    let done = log.as_array().unwrap().iter().filter(|entry| entry["operation_result"] == true).count();
    assert_eq!(done, 5, "four images and the repository: {log}");
    let by_tag = edge.looked_at("/auditlog-exts?q=operation%3Ddelete,resource%3Dhub/open/app:v1").await;
    assert_eq!(by_tag.as_array().unwrap().len(), 4, "{by_tag}");
}

#[tokio::test]
async fn nothing_is_copied_or_tagged_into_what_another_registry_has() {
    let (_far, edge, digest) = hub().await;
    edge.pull_all("hub/open/app", "v1").await;
    edge.push_image("open/own", Some("v1"), "own").await;
    for (path, body) in [
        ("/projects/hub/repositories/own/artifacts?from=open%2Fown%3Av1".to_owned(), Value::Null),
        (format!("{AT}/artifacts/{digest}/tags"), json!({ "name": "mine" })),
    ] {
        let refused = edge.by("admin", "POST", &path, &body).await;
        assert_eq!(refused.status, 405, "{path}: {refused:?}");
        let text = refused.json()["errors"][0]["message"].as_str().unwrap().to_owned();
        assert!(text.contains("proxy cache of other registries"), "{text}");
    }
    let kept = edge.by("admin", "DELETE", &format!("{AT}/artifacts/v1/tags/v1"), &Value::Null).await;
    assert_eq!(kept.status, 405, "its tags are the upstream's");
    assert_eq!(edge.looked_at("/projects/hub/repositories").await.as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn an_upstream_that_names_what_is_private_here_gives_it_to_nobody() {
    let (far, edge, _) = hub().await;
    let secret = b"the layer of a private image";
    let digest = edge.push_blob("vault/app", secret).await;
    // No registry asks for foreign layers when it takes a manifest.
    let config = far.push_blob("open/app", b"{}").await;
    let kind = "application/vnd.docker.distribution.manifest.v2+json";
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": kind,
        "config": { "mediaType": "application/vnd.docker.container.image.v1+json", "digest": config.to_string(), "size": 2 },
        "layers": [{
            "mediaType": "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip",
            "digest": digest.to_string(),
            "size": secret.len(),
        }],
    });
    far.put_manifest("open/app", Some("evil"), kind, &manifest).await;
    edge.pull_all("hub/open/app", "evil").await;
    let answer = edge.send("GET", &format!("/v2/hub/open/app/blobs/{digest}"), "", b"").await;
    assert_eq!(answer.status, 404, "{answer:?}");
}

#[tokio::test]
async fn both_names_of_an_image_of_docker_hub_are_one_repository() {
    let (far, edge) = (Edge::start().await, Edge::start().await);
    let library = json!({ "project_name": "library", "metadata": { "public": "true" } });
    assert_eq!(far.by("admin", "POST", "/projects", &library).await.status, 201);
    far.push_image("library/app", Some("v1"), "one").await;
    // Its URL names a private address: nothing more needs to be said.
    let there = json!({ "name": "there", "type": "docker-hub", "url": format!("http://{}", far.address) });
    assert_eq!(edge.by("admin", "POST", "/registries", &there).await.status, 201);
    let project = json!({ "project_name": "hub", "registries": ["there"], "metadata": { "public": "true" } });
    assert_eq!(edge.by("admin", "POST", "/projects", &project).await.status, 201);
    let pulled = async |name: &str| edge.send("GET", &format!("/v2/hub/{name}/manifests/v1"), "", b"").await.status;
    for (allow, deny, status) in [("", "library/app", 404), ("", "app", 404), ("library/**", "", 200), ("app", "", 200)]
    {
        let set = json!({ "metadata": { "proxy_cache_filter_pattern": allow, "proxy_cache_deny_pattern": deny } });
        assert_eq!(edge.by("admin", "PUT", "/projects/hub", &set).await.status, 200);
        for name in ["app", "library/app"] {
            assert_eq!(pulled(name).await, status, "{name}, allowed {allow:?}, denied {deny:?}");
        }
    }
    edge.pull_all("hub/app", "v1").await;
    let listed = edge.looked_at("/projects/hub/repositories").await;
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["name"]), (1, &json!("hub/library/app")));
    edge.enrol("ann").await;
    let grant = json!({ "repository": "app", "entity_type": "u", "entity_name": "ann", "role_id": 1 });
    assert_eq!(edge.by("admin", "POST", "/mesh/projects/hub/grants", &grant).await.status, 201);
    for (name, allowed) in [("app", true), ("library/app", true), ("other", false)] {
        let why = edge.looked_at(&format!("/mesh/why?principal=ann&action=artifact:delete&image=hub/{name}")).await;
        assert_eq!(why["allowed"], allowed, "{name}: {why}");
    }
    let private = json!({ "metadata": { "public": "false" } });
    assert_eq!(edge.by("admin", "PUT", "/projects/hub", &private).await.status, 200);
    let ann = super::requests::basic_of("ann", super::requests::PILOT);
    let listed = edge.ask(&ann, "GET", "/projects/hub/repositories", Value::Null).await.json();
    assert_eq!(listed[0]["name"], "hub/library/app", "by her grant on the short name");
    assert_eq!(
        edge.by("admin", "PUT", "/projects/hub", &json!({ "metadata": { "public": "true" } })).await.status,
        200
    );

    let other = json!({ "name": "other", "type": "docker-registry", "url": format!("http://{}", far.address) });
    assert_eq!(edge.by("admin", "POST", "/registries", &other).await.status, 201);
    for (deny, status) in [("library/app", 404), ("app", 404), ("", 200)] {
        let metadata = json!({ "proxy_cache_filter_pattern": "", "proxy_cache_deny_pattern": deny });
        let mixed = json!({ "registries": ["there", "other"], "metadata": metadata });
        assert_eq!(edge.by("admin", "PUT", "/projects/hub", &mixed).await.status, 200);
        assert_eq!([pulled("app").await, pulled("library/app").await], [status; 2], "beside another upstream: {deny}");
    }
}

#[tokio::test]
async fn a_layer_that_nobody_named_here_is_there_whoever_asks_how() {
    let (far, edge, _) = hub().await;
    let manifest = far.send("GET", "/v2/open/app/manifests/v1", "", b"").await.json();
    let path = format!("/v2/hub/open/app/blobs/{}", manifest["config"]["digest"].as_str().unwrap());
    for method in ["HEAD", "GET", "HEAD"] {
        assert_eq!(edge.send(method, &path, "", b"").await.status, 200, "{method}");
    }
}

#[tokio::test]
async fn numbers_name_upstreams_to_those_who_may_list_them() {
    let (_far, edge, _) = hub().await;
    assert_eq!(edge.send("GET", "/v2/hub/open/app/manifests/v1", "", b"").await.status, 200);
    let text = |answer: super::Answer| String::from_utf8(answer.body).unwrap();
    let anybody = text(edge.send("GET", "/metrics", "", b"").await);
    assert!(anybody.ends_with("# EOF\n") && !anybody.contains("there"), "{anybody}");
    let older = text(edge.send("GET", "/metrics", "Accept: text/plain;version=0.0.4\r\n", b"").await);
    for (numbers, has_suffix) in [(&anybody, false), (&older, true)] {
        let counters = numbers.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter"));
        let is_right =
            |name: &str| name.ends_with("_total") == has_suffix && numbers.contains(&format!("# HELP {name} "));
        assert_eq!(counters.map(is_right).reduce(|all, one| all && one), Some(true), "{numbers}");
    }
    let administrator = text(edge.admin("GET", "/metrics", "", b"").await);
    assert!(administrator.contains("{upstream=\"there\"}"), "{administrator}");
    let seen = edge.get_by("", "/projects/hub").await.json();
    assert!(seen["mirror_of"].as_str().unwrap().starts_with("http://127.0.0.1:"), "{seen}");
}

#[tokio::test]
async fn a_project_of_prefetched_images_fetches_no_other_digest() {
    let (far, edge, digest) = hub().await;
    let manifest = far.send("GET", "/v2/open/app/manifests/v1", "", b"").await.json();
    let parts = [format!("manifests/{digest}"), format!("blobs/{}", manifest["config"]["digest"].as_str().unwrap())];
    let pinned = json!({ "metadata": { "proxy_cache_freshness": "pinned" } });
    assert_eq!(edge.by("admin", "PUT", "/projects/hub", &pinned).await.status, 200);
    let answers = async |status| {
        for (method, part) in parts.iter().flat_map(|part| [("HEAD", part), ("GET", part)]) {
            let answer = edge.send(method, &format!("/v2/hub/open/app/{part}"), "", b"").await;
            assert_eq!(answer.status, status, "{method} {part}");
        }
    };
    answers(404).await;
    let prefetch = format!("/mesh/projects/hub/prefetch?image=hub/open/app@{digest}");
    assert_eq!(edge.by("admin", "POST", &prefetch, &Value::Null).await.status, 200);
    answers(200).await;
}

#[tokio::test]
async fn no_failure_tells_a_client_the_host_of_an_upstream() {
    let (far, edge, _) = hub().await;
    edge.pull_all("hub/open/app", "v1").await;
    let private = json!({ "metadata": { "public": "false" } });
    assert_eq!(far.by("admin", "PUT", "/projects/open", &private).await.status, 200);
    let blob = format!("open/app/blobs/{}", protocol::Digest::sha256(b""));
    for at in ["open/app/manifests/v1", "open/app/manifests/v2", "open/other/tags/list", &blob] {
        let answer = edge.send("GET", &format!("/v2/hub/{at}"), "", b"").await;
        let text = format!("{}{}", answer.head, String::from_utf8_lossy(&answer.body));
        assert!((text.contains("upstream") || text.contains("last known")) && !text.contains("127.0.0.1"), "{text}");
    }
}

#[tokio::test]
async fn who_sees_a_part_of_a_proxy_project_does_not_read_the_names_in_its_patterns() {
    let edge = Edge::start().await;
    edge.enrol("eve").await;
    let upstream = json!({ "name": "far", "type": "docker-registry", "url": format!("http://{}", edge.address) });
    let upstream = super::requests::number(&edge.order("POST", "/registries", upstream).await);
    let project = json!({ "project_name": "part", "registry_id": upstream, "metadata": { "proxy_cache_deny_pattern": "vault/**" } });
    assert_eq!(edge.order("POST", "/projects", project).await.status, 201);
    let grant = json!({ "role_id": 3, "repository": "web/**", "entity_type": "u", "entity_name": "eve" });
    assert_eq!(edge.order("POST", "/mesh/projects/part/grants", grant).await.status, 201);
    for (who, is_shown) in [(super::basic(), true), (super::requests::basic_of("eve", super::requests::PILOT), false)] {
        let answer = edge.ask(&who, "GET", "/projects/part", json!(null)).await;
        assert_eq!((answer.status, String::from_utf8_lossy(&answer.body).contains("vault")), (200, is_shown));
    }
}
