//! Each change and each expiry takes effect at the very next pull, although its answer was prepared.

use std::sync::Arc;
use std::time::Duration;

use base::os::stepped::Stepped;
use protocol::record::{RecordKey, RecordKind};
use protocol::view::Topic;
use serde_json::{Value, json};
use storage::meta::AuditContext;

use super::{Edge, Pushed, shop, till, with_shop};

impl Edge {
    /// The statuses of the manifest by tag and of its layer, which repeated pulls must share.
    async fn pull_repeatedly(&self, who: &str, image: &Pushed) -> [u16; 2] {
        let mut all = Vec::new();
        for _ in 0..3 {
            let manifest = self.get_as(who, "shop/app", 1).await;
            let layer = self.send("GET", &format!("/v2/shop/app/blobs/{}", image.layer()), who, b"").await;
            assert!(manifest.status != 200 || manifest.json() == image.body, "{manifest:?}");
            all.push([manifest.status, layer.status]);
        }
        assert_eq!(all, [all[0]; 3]);
        all[0]
    }
}

#[tokio::test]
async fn a_record_of_any_kind_ends_the_generation() {
    let edge = Edge::start().await;
    let (meta, registry, at) = (edge.model.store().meta(), &edge.app.parts.registry, edge.app.clock().now());
    let scope = meta.scopes().unwrap()[0].1;
    for &kind in RecordKind::ALL {
        let (before, topic) = (registry.pull_generation(), Topic { scope, kind, key: RecordKey::named("1") });
        let act = AuditContext { actor: "test".into(), at, request: "r".into(), via: Default::default() };
        meta.write_trust_record(topic, None, at, act, None).await.unwrap_or_else(|error| panic!("{kind}: {error}"));
        assert!(registry.pull_generation() > before, "{kind}");
    }
}

#[tokio::test]
async fn a_change_applies_to_the_next_pull() {
    let edge = shop().await;
    let first = edge.runnable("shop/app", Some("1"), "one").await;
    assert_eq!(edge.pull_repeatedly(&till(), &first).await, [200; 2]);
    assert_eq!(edge.pull_repeatedly("", &first).await, [401; 2]);
    let image = edge.runnable("shop/app", Some("1"), "two").await;
    let (block, switch) =
        (format!("/mesh/denials/{}", image.digest), |name: &str, to| json!({ "metadata": { name: to } }));
    for (method, path, body, expected) in [
        ("PUT", "/projects/shop", switch("public", "true"), [200; 2]),
        ("PUT", &block, json!({ "reason": "r" }), [403; 2]),
        ("DELETE", &block, Value::Null, [200; 2]),
        ("PUT", "/projects/shop", switch("enable_content_trust", "true"), [403; 2]),
        ("PUT", "/projects/shop", switch("enable_content_trust", "false"), [200; 2]),
        ("DELETE", "/projects/shop/repositories/app/artifacts/1/tags/1", Value::Null, [404, 200]),
        ("PUT", "/projects/shop", switch("public", "false"), [401; 2]),
    ] {
        assert!(edge.order(method, path, body).await.status < 300, "{method} {path}");
        assert_eq!(edge.pull_repeatedly("", &image).await, expected, "{method} {path}");
    }
}

#[tokio::test]
async fn an_expiry_applies_to_the_next_pull() {
    let clock = Stepped::default();
    let edge = with_shop(Edge::at(Default::default(), Arc::new(clock.clone())).await).await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    let expires = async |what: &str, who: &str, status: u16| {
        assert_eq!(edge.pull_repeatedly(who, &image).await, [200; 2], "{what}");
        let generation = edge.app.parts.registry.pull_generation();
        clock.step(Duration::from_millis(2 * super::DAY));
        assert_eq!(edge.pull_repeatedly(who, &image).await, [status; 2], "{what}");
        assert_eq!(edge.app.parts.registry.pull_generation(), generation, "{what}");
    };
    let token = edge.send("GET", "/service/token?service=portolan&scope=repository:shop/app:pull", &till(), b"").await;
    expires("token", &format!("Authorization: Bearer {}\r\n", token.json()["token"].as_str().unwrap()), 401).await;
    let rules = json!({ "name": "clean", "mode": "enforce", "severity": "low", "grace": "1d", "wait": "0" });
    let gate = edge.govern("gates", Some("shop"), rules).await;
    edge.verdict("shop/app", &image.digest, Some(0)).await;
    expires("grace", &till(), 403).await;
    let exception = json!({ "name": "x", "cve": "CVE-2099-1", "repository": "app", "until": "1d", "reason": "r" });
    assert_eq!(edge.order("POST", "/mesh/projects/shop/exceptions", exception).await.status, 201);
    expires("exception", &till(), 403).await;
    edge.amend(&gate, json!({ "max_age": "2d" })).await;
    edge.verdict("shop/app", &image.digest, None).await;
    expires("verdict", &till(), 403).await;
}
