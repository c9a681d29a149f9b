//! Administration of upstream registries and their proxy projects.

use serde_json::{Value, json};

use super::projects::located;
use super::{Answer, Edge};

impl Edge {
    async fn told(&self, method: &str, target: &str, body: &Value) -> Answer {
        self.by("admin", method, target, body).await
    }

    async fn services(&self, body: &Value) -> u64 {
        located(&self.told("POST", "/registries", body).await)
    }
}

fn hub() -> Value {
    json!({ "name": "hub", "type": "docker-hub", "url": "https://hub.docker.com" })
}

#[tokio::test]
async fn a_registry_is_described_changed_and_deleted_as_harbors_clients_do() {
    let edge = Edge::start().await;
    let id = edge.services(&hub()).await;
    let path = format!("/registries/{id}");
    let one = edge.get_by("admin", &path).await.json();
    assert_eq!((&one["name"], &one["type"], &one["insecure"]), (&json!("hub"), &json!("docker-hub"), &json!(false)));
    assert_eq!(one["realms"], json!(["auth.docker.io"]), "what is known of Docker Hub need not be said");
    assert!(one.get("credential").is_none() && one.get("ca_certificate").is_none());
    assert_eq!(edge.told("POST", "/registries", &hub()).await.status, 409);
    let with_login = json!({ "name": "x", "type": "harbor", "url": "https://ann:hunter2@reg.example" });
    let refused = edge.told("POST", "/registries", &with_login).await;
    assert!(refused.status == 400 && !refused.json().to_string().contains("hunter2"), "{refused:?}");
    for bad in [
        json!({ "name": "x", "type": "docker-hub" }),
        json!({ "name": "x", "type": "harbor", "url": "reg.example/x" }),
        json!({ "name": "x", "type": "harbor", "url": "https://reg.example", "ca_certificate": "no certificate" }),
        json!({ "name": "x", "type": "harbor", "url": "https://reg.example", "realms": ["auth.example/token"] }),
        json!({ "name": "x", "type": "bananas", "url": "https://reg.example" }),
        json!({ "name": "x", "type": "harbor", "url": "https://reg.example/x" }),
        json!({ "name": "x", "type": "harbor", "url": "https://reg.example", "credential": { "type": "oauth" } }),
    ] {
        assert_eq!(edge.told("POST", "/registries", &bad).await.status, 400, "{bad}");
    }
    edge.services(&json!({ "name": "quay", "type": "quay", "url": "https://quay.io", "public": true })).await;
    let listed = edge.get_by("admin", "/registries?q=type%3Dquay&sort=-name").await;
    assert_eq!((listed.json()[0]["public"].clone(), listed.header("x-total-count")), (json!(true), Some("1")));
    assert_eq!(edge.get_by("admin", "/registries?name=hu").await.json().as_array().unwrap().len(), 1);
    let change = json!({ "description": "for all", "max_connections": 4 });
    assert_eq!(edge.told("PUT", &path, &change).await.status, 200);
    let one = edge.get_by("admin", &path).await.json();
    assert_eq!((&one["description"], &one["max_connections"]), (&json!("for all"), &json!(4)));
    for (rate, shown) in [(5000, json!(5000)), (0, Value::Null)] {
        assert_eq!(edge.told("PUT", &path, &json!({ "bytes_per_second": rate })).await.status, 200);
        assert_eq!(edge.get_by("admin", &path).await.json()["bytes_per_second"], shown, "0 means no limit");
    }
    assert_eq!(edge.get_by("admin", &format!("{path}/info")).await.json()["type"], "docker-hub");
    assert!(edge.get_by("admin", "/replication/adapters").await.json().as_array().unwrap().contains(&json!("harbor")));
    let infos = edge.get_by("admin", "/replication/adapterinfos").await.json();
    assert_eq!(infos["docker-hub"]["endpoint_pattern"]["endpoints"][0]["value"], "https://hub.docker.com");
    assert_eq!(edge.told("DELETE", &path, &Value::Null).await.status, 200);
    assert_eq!(edge.get_by("admin", &path).await.status, 404);
    assert_eq!(edge.get_by("admin", "/registries/99999999999").await.status, 404);
}

#[tokio::test]
async fn the_password_of_a_registry_is_told_to_nobody_and_stays_with_its_host() {
    let edge = Edge::start().await;
    let mut body = hub();
    body["credential"] = json!({ "type": "basic", "access_key": "deck", "access_secret": "s3cret-of-the-hub" });
    let path = format!("/registries/{}", edge.services(&body).await);
    let shown = json!({ "type": "basic", "access_key": "deck", "access_secret": "*****" });
    assert_eq!(edge.get_by("admin", &path).await.json()["credential"], shown);
    // A client that sends back what it was shown changes nothing.
    let back = json!({ "access_key": "deck", "access_secret": "*****", "credential_type": "basic" });
    assert_eq!(edge.told("PUT", &path, &back).await.status, 200);
    assert_eq!(edge.told("PUT", &path, &json!({ "description": "for all" })).await.status, 200);
    assert_eq!(edge.login_of("hub").as_deref(), Some("deck:s3cret-of-the-hub"));
    // The right to change its URL does not reveal the password.
    let moved = json!({ "url": "https://evil.example" });
    assert_eq!(
        edge.told("PUT", &path, &json!({ "url": "https://evil.example", "access_key": "deck" })).await.status,
        400
    );
    assert_eq!(edge.told("PUT", &path, &moved).await.status, 200);
    assert_eq!((edge.login_of("hub"), edge.get_by("admin", &path).await.json().get("credential")), (None, None));
    edge.drain().await;
    let log = edge.get_by("admin", "/auditlog-exts?q=resource_type%3Dregistry").await;
    assert_eq!(log.json().as_array().unwrap().len(), 3, "made, described and moved: {log:?}");
    let files = std::fs::read(edge.dir.path("meta.redb")).unwrap();
    assert!(!files.windows(17).any(|part| part == b"s3cret-of-the-hub"), "it is sealed where it is kept");
}

impl Edge {
    /// The credentials that this node would use for a registry.
    fn login_of(&self, name: &str) -> Option<String> {
        let services = &self.services;
        let upstream = services.model.read(|snapshot| snapshot.upstreams().named(name).cloned()).unwrap();
        let login = services.cache.upstream_login(&upstream).unwrap();
        login.map(|login| format!("{}:{}", login.user, login.password.reveal()))
    }
}

#[tokio::test]
async fn a_project_stands_for_registries_if_an_administrator_says_so() {
    let edge = Edge::start().await;
    edge.user("eve").await;
    let hub = edge.services(&hub()).await;
    edge.services(&json!({ "name": "spare", "type": "harbor", "url": "https://spare.example" })).await;
    let body = json!({ "project_name": "mirror", "registry_id": hub, "public": true,
        "metadata": { "proxy_speed_kb": "800", "proxy_cache_freshness": "ttl=600s" } });
    assert_eq!(edge.by("eve", "POST", "/projects", &body).await.status, 403, "all who pull there log in as this site");
    located(&edge.told("POST", "/projects", &body).await);
    let one = edge.get_by("admin", "/projects/mirror").await.json();
    assert_eq!((&one["registry_id"], &one["registries"]), (&json!(hub), &json!(["hub"])));
    assert_eq!(one["metadata"]["proxy_cache_freshness"], "ttl=10m");
    // Clients send the whole object back.
    assert_eq!(edge.told("PUT", "/projects/mirror", &one).await.status, 200);
    let both = json!({ "registries": ["spare", "hub"] });
    assert_eq!(edge.told("PUT", "/projects/mirror", &both).await.status, 200);
    assert_eq!(edge.get_by("admin", "/projects/mirror").await.json()["registries"], json!(["spare", "hub"]));
    let deleted = edge.told("DELETE", &format!("/registries/{hub}"), &Value::Null).await;
    assert_eq!(deleted.status, 412, "{deleted:?}");
    let why = deleted.json().to_string();
    assert!(why.contains("1 project") && !why.contains("mirror"), "{why}");
    // Its own administrators set the proxy options, but not the upstreams.
    edge.member("mirror", "eve", 1).await;
    let pinned = json!({ "metadata": { "proxy_cache_freshness": "pinned" } });
    assert_eq!(edge.by("eve", "PUT", "/projects/mirror", &pinned).await.status, 200);
    assert_eq!(edge.by("eve", "PUT", "/projects/mirror", &json!({ "registries": ["hub"] })).await.status, 403);
    let by_name = json!({ "proxy_upstreams": "1" });
    assert_eq!(edge.by("eve", "POST", "/projects/mirror/metadatas/", &by_name).await.status, 400);
    // The proxy settings are removed with the upstreams.
    assert_eq!(edge.told("PUT", "/projects/mirror", &json!({ "registries": [] })).await.status, 403, "it is public");
    let ordinary = json!({ "registries": [], "metadata": { "public": "false" } });
    assert_eq!(edge.told("PUT", "/projects/mirror", &ordinary).await.status, 200);
    let one = edge.get_by("admin", "/projects/mirror").await.json();
    assert_eq!((one.get("registry_id"), one["metadata"].get("proxy_cache_freshness")), (None, None));
    for bad in [json!({ "registry_id": 999 }), json!({ "registries": ["nowhere"] }), pinned] {
        assert_eq!(edge.told("PUT", "/projects/mirror", &bad).await.status, 400, "{bad}");
    }
    assert_eq!(edge.told("DELETE", &format!("/registries/{hub}"), &Value::Null).await.status, 200);
}
