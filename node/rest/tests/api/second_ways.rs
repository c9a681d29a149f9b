//! A rule holds on every way to the same change, and a name does not carry a rule over to something else.

use protocol::Digest;
use serde_json::{Value, json};

use super::Edge;
use super::programs::{made, robot, within};
use super::requests::{PILOT, basic_of, number};

#[tokio::test]
async fn harbors_forms_of_tag_rules_are_checked_like_our_own() {
    let edge = Edge::start().await;
    edge.open_project("alpha").await;
    let project = edge.order("GET", "/projects/alpha", Value::Null).await.json()["project_id"].take();
    let selectors = |repositories: &str, tags: &str| {
        let selector =
            |decoration, pattern| json!([{ "kind": "doublestar", "decoration": decoration, "pattern": pattern }]);
        json!({ "scope_selectors": { "repository": selector("repoMatches", repositories) }, "tag_selectors": selector("matches", tags) })
    };
    let with = |mut rule: Value, action: &str, template: &str| {
        (rule["action"], rule["template"]) = (action.into(), template.into());
        rule
    };
    let costly = format!("{}{}", "{a,b}".repeat(7), "x".repeat(150));
    for (repositories, tags, status) in [
        ("alpha/app", "**", 400),
        ("{web,alpha/app}", "**", 400),
        ("App", "**", 400),
        ("app/", "**", 400),
        ("**", &*costly, 400),
        ("app", "v*", 201),
    ] {
        let rule = with(selectors(repositories, tags), "immutable", "immutable_template");
        let answer = edge.order("POST", "/projects/alpha/immutabletagrules", rule).await;
        assert_eq!(answer.status, status, "{repositories} {tags}: {answer:?}");
        let rules = [with(selectors(repositories, tags), "retain", "always")];
        let policy = json!({ "algorithm": "or", "rules": rules, "scope": { "level": "project", "ref": project } });
        let answer = edge.order("POST", "/retentions", policy).await;
        assert_eq!(answer.status, status, "{repositories} {tags}: {answer:?}");
    }
}

#[tokio::test]
async fn a_label_that_keeps_images_from_being_sent_keeps_its_name() {
    let edge = Edge::start().await;
    let upstream = json!({ "name": "far", "type": "docker-registry", "url": "https://far.example" });
    let upstream = number(&edge.order("POST", "/registries", upstream).await);
    let mixed = json!({ "name": "out", "dest_registry": { "id": upstream }, "except_tags": "secret" });
    assert_eq!(edge.order("POST", "/replication/policies", mixed).await.status, 400, "the filter would be dropped");
    let rule = json!({ "name": "out", "to": "far", "except_labels": ["internal"] });
    assert_eq!(edge.order("POST", "/replication/policies", rule.clone()).await.status, 400, "there is no such label");
    let label = number(&edge.order("POST", "/labels", json!({ "name": "internal", "scope": "g" })).await);
    let (label, rule) = (format!("/labels/{label}"), number(&edge.order("POST", "/replication/policies", rule).await));
    for (method, body) in [("PUT", json!({ "name": "Internal" })), ("DELETE", Value::Null)] {
        let answer = edge.order(method, &label, body).await;
        assert!(answer.status >= 400 && format!("{}", answer.json()).contains("replication rule"), "{answer:?}");
    }
    assert_eq!(edge.order("PUT", &label, json!({ "name": "internal", "color": "#f00" })).await.status, 200);
    assert_eq!(edge.order("DELETE", &format!("/replication/policies/{rule}"), Value::Null).await.status, 200);
    assert_eq!(edge.order("DELETE", &label, Value::Null).await.status, 200);
}

#[tokio::test]
async fn a_label_that_a_rule_of_a_project_selects_by_keeps_its_name() {
    let edge = Edge::start().await;
    edge.open_project("alpha").await;
    let project = edge.order("GET", "/projects/alpha", Value::Null).await.json()["project_id"].take();
    for (name, path, rule) in [
        ("keep", "/projects/alpha/retention-rules", json!({ "name": "kept", "labels": ["keep"] })),
        ("edge", "/mesh/policies", json!({ "name": "out", "labels": ["edge"], "scope": "p", "project_id": project })),
    ] {
        let label = number(&edge.order("POST", "/labels", json!({ "name": name, "scope": "g" })).await);
        let (label, rule) = (format!("/labels/{label}"), number(&edge.order("POST", path, rule).await));
        for (method, body) in [("PUT", json!({ "name": "other" })), ("DELETE", Value::Null)] {
            let answer = edge.order(method, &label, body).await;
            assert!(answer.status == 412 && !answer.json().to_string().contains("alpha"), "{answer:?}");
        }
        assert_eq!(edge.order("DELETE", &format!("{path}/{rule}"), Value::Null).await.status, 200);
        assert_eq!(edge.order("DELETE", &label, Value::Null).await.status, 200);
    }
}

#[tokio::test]
async fn a_secret_that_could_never_log_in_or_would_replace_another_is_refused() {
    let edge = Edge::start().await;
    let mut ann = super::requests::user("ann");
    ann["password"] = "eyJ.Horse.Battery9".into();
    assert_eq!(edge.order("POST", "/users", ann).await.status, 400);
    let keys = format!("/mesh/users/{}/keys", edge.enrol("ann").await);
    for status in [201, 409] {
        let answer = edge.ask(&basic_of("ann", PILOT), "POST", &keys, json!({ "name": "cli-secret" })).await;
        assert_eq!(answer.status, status, "{answer:?}");
    }
}

#[tokio::test]
async fn a_projects_log_does_not_name_the_project_of_a_robot() {
    let edge = Edge::start().await;
    edge.open_project("vault").await;
    edge.push_image("open/app", Some("v1"), "app").await;
    let (path, name, shows) = made(&edge, robot("project", "ci", -1, &[within("vault", &["repository:pull"])])).await;
    assert_eq!(edge.send("GET", "/v2/open/app/manifests/v1", &shows, b"").await.status, 200);
    assert_eq!(edge.send("DELETE", "/v2/open/app/manifests/v1", &shows, b"").await.status, 403);
    edge.drain().await;
    let log = async |path: &str| edge.order("GET", path, Value::Null).await.json().to_string();
    let own = log("/projects/open/auditlog-exts").await;
    assert!(!own.contains("vault") && own.contains(&path.replace("/robots/", "robot$#")), "{own}");
    assert!(log("/auditlog-exts?q=operation=delete").await.contains(&name));
}

#[tokio::test]
async fn a_change_that_calls_itself_replicated_is_found_under_its_account() {
    let edge = Edge::start().await;
    edge.push_image("open/app", Some("v1"), "app").await;
    let mark = "Portolan-Replicated-From: 0123456789ab\r\n";
    assert_eq!(edge.admin("DELETE", "/v2/open/app/manifests/v1", mark, b"").await.status, 202);
    edge.drain().await;
    let found = edge.order("GET", "/auditlog-exts?q=operation=delete,username=admin", Value::Null).await.json();
    assert_eq!(found[0]["username"], "admin (replicated from 0123456789ab)", "{found}");
}

#[tokio::test]
async fn a_project_does_not_leave_its_regions_by_becoming_a_cache() {
    let edge = Edge::start().await;
    edge.open_project("alpha").await;
    let project = edge.order("GET", "/projects/alpha", Value::Null).await.json()["project_id"].take();
    let upstream = json!({ "name": "far", "type": "docker-registry", "url": "https://far.example" });
    assert_eq!(edge.order("POST", "/registries", upstream).await.status, 201);
    let policy = json!({ "name": "eu", "allowed_regions": ["eu"], "scope": "p", "project_id": project });
    let policy = number(&edge.order("POST", "/mesh/policies", policy).await);
    let cache = json!({ "registries": ["far"] });
    assert_eq!(edge.order("PUT", "/projects/alpha", cache.clone()).await.status, 403);
    assert_eq!(edge.order("DELETE", &format!("/mesh/policies/{policy}"), Value::Null).await.status, 200);
    assert_eq!(edge.order("PUT", "/projects/alpha", cache).await.status, 200);
}

#[tokio::test]
async fn a_field_without_effect_is_named_in_a_warning() {
    let edge = Edge::start().await;
    edge.enrol("ann").await;
    let (ann, admin) = (basic_of("ann", PILOT), super::basic());
    let label = number(&edge.order("POST", "/labels", json!({ "name": "l", "scope": "g" })).await);
    let mut with_secret = robot("system", "ci", -1, &[within("open", &["repository:pull"])]);
    with_secret["secret"] = "Chosen-1234".into();
    for (who, method, path, body, field) in [
        (&ann, "POST", "/projects", json!({ "project_name": "mine", "storage_limit": 5 }), Some("storage_limit")),
        (&admin, "POST", "/projects", json!({ "project_name": "ours", "storage_limit": 5 }), None),
        (&admin, "PUT", "/projects/mine", json!({ "storage_limit": 5 }), Some("storage_limit")),
        (&ann, "PUT", "/projects/mine", json!({ "project_name": "other" }), Some("project_name")),
        (&ann, "PUT", "/projects/mine", json!({ "project_name": "mine" }), None),
        (&admin, "POST", "/robots", with_secret, Some("secret")),
        (&admin, "PUT", &format!("/labels/{label}"), json!({ "name": "l", "scope": "p" }), Some("scope")),
        (&admin, "PUT", &format!("/labels/{label}"), json!({ "name": "l", "scope": "g", "project_id": 0 }), None),
    ] {
        let answer = edge.ask(who, method, path, body).await;
        let named = answer.header("warning").and_then(|text| text.strip_prefix("299 - \"")?.split(' ').next());
        assert_eq!((answer.status < 300, named), (true, field), "{method} {path}: {answer:?}");
    }
}

#[tokio::test]
async fn a_layer_that_comes_after_its_manifest_keeps_to_the_quota() {
    let edge = Edge::start().await;
    let made = edge.order("POST", "/projects", json!({ "project_name": "small", "storage_limit": 3000 })).await;
    assert_eq!(made.status, 201);
    let (config, fits, large) = (edge.push_blob("small/app", b"{}").await, [1; 1000], [2; 2000]);
    let foreign = |bytes: &[u8]| {
        let kind = "application/vnd.oci.image.layer.nondistributable.v1.tar+gzip";
        json!({ "mediaType": kind, "digest": Digest::sha256(bytes), "size": 1, "urls": ["https://far.example/layer"] })
    };
    let config = json!({ "mediaType": "application/vnd.oci.image.config.v1+json", "digest": config, "size": 2 });
    let kind = "application/vnd.oci.image.manifest.v1+json";
    let image =
        json!({ "schemaVersion": 2, "mediaType": kind, "config": config, "layers": [foreign(&fits), foreign(&large)] });
    let kind = format!("Content-Type: {kind}\r\n");
    assert_eq!(edge.admin("PUT", "/v2/small/app/manifests/v1", &kind, image.to_string().as_bytes()).await.status, 201);
    edge.push_blob("small/app", &fits).await;
    let digest = edge.push_blob("open/app", &large).await;
    let refused = edge.admin("POST", &format!("/v2/small/app/blobs/uploads/?digest={digest}"), "", &large).await;
    assert_eq!((refused.status, &refused.json()["errors"][0]["detail"]["adds"]), (403, &json!(2000)), "{refused:?}");
    let mount = format!("/v2/small/app/blobs/uploads/?mount={digest}&from=open/app");
    assert_eq!(edge.admin("POST", &mount, "", b"").await.status, 202);
    assert_eq!(edge.admin("GET", &format!("/v2/small/app/blobs/{digest}"), "", b"").await.status, 404);
    assert_eq!(edge.admin("GET", &format!("/v2/open/app/blobs/{digest}"), "", b"").await.body, large);
    edge.push_blob("small/app", &fits).await;
}

#[tokio::test]
async fn an_answer_that_is_sent_back_loses_no_change_to_harbors_form() {
    let edge = Edge::start().await;
    edge.open_project("alpha").await;
    for name in ["far", "near"] {
        let upstream = json!({ "name": name, "type": "docker-registry", "url": format!("https://{name}.example") });
        assert_eq!(edge.order("POST", "/registries", upstream).await.status, 201);
    }
    let rule = json!({ "name": "out", "to": "far", "repositories": "alpha/**" });
    let hook = json!({ "name": "hook", "url": "https://a.example/", "event_types": ["PUSH_ARTIFACT"] });
    for (path, item, short, whole) in [
        (
            "/replication/policies",
            rule,
            [("repositories", "alpha/web"), ("to", "near")],
            ("/filters/0/value", "alpha/db"),
        ),
        (
            "/projects/alpha/webhook/policies",
            hook,
            [("url", "https://b.example/"), ("auth_header", "Bearer x")],
            ("/targets/0/address", "https://c.example/"),
        ),
    ] {
        let path = format!("{path}/{}", number(&edge.order("POST", path, item).await));
        let mut shown = edge.order("GET", &path, Value::Null).await.json();
        for (field, value) in short {
            let mut changed = shown.clone();
            changed[field] = value.into();
            let answer = edge.order("PUT", &path, changed).await;
            assert!(answer.status == 400 && answer.json().to_string().contains("no effect"), "{field}: {answer:?}");
        }
        *shown.pointer_mut(whole.0).unwrap() = whole.1.into();
        assert_eq!(edge.order("PUT", &path, shown).await.status, 200, "{path}");
        assert_eq!(edge.order("GET", &path, Value::Null).await.json()[short[0].0], whole.1);
    }
}

#[tokio::test]
async fn no_change_drops_a_value_that_was_meant_to_narrow_it() {
    let edge = Edge::start().await;
    edge.push_image("open/app", Some("v1"), "app").await;
    let mut refused = 0;
    for route in node_rest::table::all().iter().filter(|route| !matches!(route.method, "GET" | "HEAD")) {
        let (path, takes) = (route.path.split('/'), |name| route.params.iter().any(|param| param.name == name));
        let path =
            path.map(|part| if part.starts_with("{project") { "open" } else { part }).collect::<Vec<_>>().join("/");
        let answer = match (takes("dry_run"), route.operation) {
            _ if path.contains('{') => continue,
            (_, "importBundle") => continue,
            (true, _) => edge.order(route.method, &path, json!({ "dry_run": true })).await,
            (false, _) => edge.order(route.method, &format!("{path}?dry_run=true"), Value::Null).await,
        };
        assert!(answer.status == 400 && answer.json().to_string().contains("query"), "{path}: {answer:?}");
        refused += 1;
    }
    assert!(refused > 70, "{refused}");

    let upstream = json!({ "name": "far", "type": "docker-registry", "url": "https://far.example" });
    assert_eq!(edge.order("POST", "/registries", upstream).await.status, 201);
    let rule = json!({ "name": "out", "to": "far", "when": "event", "replicate_deletion": true });
    let rule = format!("/replication/policies/{}", number(&edge.order("POST", "/replication/policies", rule).await));
    let secret = json!([{ "type": "tag", "value": "secret-*", "decoration": "excludes" }]);
    for (method, path, body, says) in [
        ("PUT", &*rule, json!({ "replicate_deletion": false, "deletion": true }), "differ"),
        ("PUT", &*rule, json!({ "except_tags": "a*", "filters": secret }), "no effect"),
        (
            "POST",
            "/mesh/root/requests",
            json!({ "act": "retire", "site": "ship", "since": 1_700_000_000_000_u64 }),
            "only revoke",
        ),
        (
            "POST",
            "/mesh/gates",
            json!({ "name": "g", "severity": "high", "scope": "g", "project_id": 1 }),
            "whole mesh",
        ),
        ("POST", "/mesh/endings", json!({ "site": "ship", "how": "retired", "since": 1_700_000_000_000_u64 }), "since"),
    ] {
        let answer = edge.order(method, path, body).await;
        assert!(answer.status == 400 && answer.json().to_string().contains(says), "{path}: {answer:?}");
    }
}
