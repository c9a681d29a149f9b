//! Tags that wait until their images pass.

use std::time::Duration;

use serde_json::{Value, json};

use super::{Edge, dev, message, shop, till};

impl Edge {
    async fn waiting(&self) -> Vec<Value> {
        self.order("GET", "/mesh/projects/shop/held-tags", Value::Null).await.json().as_array().unwrap().clone()
    }

    async fn until_nothing_waits(&self) {
        let mut commits = self.services.model.store().meta().commits();
        let ended = async {
            loop {
                self.services.model.refresh().unwrap();
                if self.waiting().await.is_empty() {
                    return;
                }
                commits.changed().await.unwrap();
            }
        };
        tokio::select! {
            ended = tokio::time::timeout(Duration::from_secs(120), ended) => ended.unwrap(),
            () = self.services.gates.follow_held_tags() => unreachable!(),
        }
    }

    async fn named(&self, tag: &str) -> Option<String> {
        self.get_as(&dev(), "shop/app", tag).await.header("docker-content-digest").map(str::to_owned)
    }
}

#[tokio::test]
async fn a_tag_keeps_its_old_image_until_the_newest_push_is_signed_and_scanned() {
    let edge = shop().await;
    let old = edge.runnable("shop/app", Some("1"), "old").await;
    edge.trust_key(None, "ci", 1, "image").await;
    let rules = json!({ "name": "release", "mode": "enforce", "signed": ["ci"], "severity": "high", "unknown": "allow", "wait": "0", "hold": true });
    edge.govern("gates", Some("shop"), rules).await;
    edge.sign("shop/app", &old, 1).await;
    let overtaken = edge.runnable("shop/app", Some("1"), "overtaken").await;
    let new = edge.runnable("shop/app", None, "new").await;
    let (_, answer) = edge.publish_json("shop/app", Some("1"), new.body.clone()).await;
    assert!(answer.header("warning").unwrap().contains("the tag moves when"), "{answer:?}");
    assert_eq!((edge.named("1").await, edge.refusal(1).await.as_str()), (Some(old.digest.to_string()), ""));
    assert_eq!(
        (
            edge.get_as(&dev(), "shop/app", new.digest).await.status,
            edge.get_as(&till(), "shop/app", new.digest).await.status
        ),
        (200, 403)
    );

    edge.sign("shop/app", &overtaken, 1).await;
    edge.verdict("shop/app", &overtaken.digest, None).await;
    edge.sign_by_tag("shop/app", &new, &new).await;
    let waiting = edge.waiting().await;
    let rules: Vec<_> =
        waiting[0]["objections"].as_array().unwrap().iter().map(|objection| &objection["rule"]).collect();
    assert!(waiting.len() == 1 && waiting[0]["digest"] == json!(new.digest) && rules == ["unscanned"], "{waiting:?}");
    edge.verdict("shop/app", &new.digest, None).await;
    edge.model.set_caught_up(&model::ProjectSet::default());
    assert!(edge.services.gates.promote_held_tags(None).await, "it waits while the site catches up");
    edge.model.set_caught_up(&model::ProjectSet::all());
    edge.until_nothing_waits().await;
    assert_eq!(edge.named("1").await, Some(new.digest.to_string()));

    // An image that passes gets its tag at once, and ends the wait of another.
    edge.runnable("shop/app", Some("1"), "unsigned").await;
    let (_, answer) = edge.publish_json("shop/app", Some("1"), overtaken.body.clone()).await;
    assert_eq!((answer.header("warning"), edge.named("1").await), (None, Some(overtaken.digest.to_string())));
    assert!(edge.waiting().await.is_empty());
}

#[tokio::test]
async fn a_wait_ends_without_a_tag_when_it_is_dropped_or_its_tag_or_image_is_deleted() {
    let edge = shop().await;
    edge.runnable("shop/app", Some("moved"), "old").await;
    edge.trust_key(None, "ci", 1, "image").await;
    edge.govern("gates", Some("shop"), json!({ "name": "release", "mode": "enforce", "signed": ["ci"], "hold": true }))
        .await;
    let mut images = Vec::new();
    for tag in ["dropped", "moved", "deleted"] {
        images.push(edge.runnable("shop/app", Some(tag), tag).await);
    }
    assert!(message(&edge.get_as(&till(), "shop/app", "dropped").await).contains("waits until its image passes"));
    let path = "/mesh/projects/shop/repositories/app/held-tags/dropped";
    assert_eq!(
        [edge.order("DELETE", path, Value::Null).await.status, edge.order("DELETE", path, Value::Null).await.status],
        [200, 404]
    );
    for reference in ["moved".to_owned(), images[2].digest.to_string()] {
        assert_eq!(edge.admin("DELETE", &format!("/v2/shop/app/manifests/{reference}"), "", b"").await.status, 202);
    }
    for image in &images {
        edge.sign("shop/app", image, 1).await;
    }
    edge.until_nothing_waits().await;
    assert_eq!(
        [edge.named("dropped").await, edge.named("moved").await, edge.named("deleted").await],
        [None, None, None]
    );
}

#[tokio::test]
async fn a_tag_that_only_begins_like_an_attachment_waits() {
    let edge = shop().await;
    edge.trust_key(None, "ci", 1, "image").await;
    edge.govern("gates", Some("shop"), json!({ "name": "g", "mode": "enforce", "signed": ["ci"], "hold": true })).await;
    edge.runnable("shop/app", Some("sha256-x"), "one").await;
    assert_eq!((edge.named("sha256-x").await, edge.waiting().await.len()), (None, 1));
}
