//! The signatures that count for a gate, and the refusal messages for the others.

use serde_json::{Value, json};
use signatures::testing::{SIMPLE_MEDIA_TYPE, TestKey};

use super::super::requests::{PILOT, basic_of};
use super::{Edge, MANIFEST, Pushed, dev, message, shop, till};

impl Edge {
    /// Signs by a tag, as cosign 2 does. `signed` is the image that the signature names.
    pub(super) async fn sign_by_tag(&self, repository: &str, image: &Pushed, signed: &Pushed) {
        let (payload, annotations) = TestKey::from_seed(1).sign_simple(&signed.digest);
        let mut layer = self.descriptor(repository, SIMPLE_MEDIA_TYPE, &payload).await;
        layer["annotations"] = json!(annotations);
        let config = self.descriptor(repository, "application/vnd.oci.image.config.v1+json", b"{\"os\":\"\"}").await;
        let body = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer] });
        self.publish_json(repository, Some(&format!("sha256-{}.sig", image.digest.hex())), body).await;
    }
}

#[tokio::test]
async fn only_a_signature_of_this_image_by_a_named_signer_counts() {
    let edge = shop().await;
    let ci = edge.trust_key(None, "ci", 1, "image").await;
    edge.trust_key(None, "lab", 2, "image").await;
    edge.trust_key(Some("shop"), "scans", 3, "verdict").await;
    edge.govern("gates", Some("shop"), json!({ "name": "release", "mode": "enforce", "signed": ["ci"] })).await;
    let mut images = Vec::new();
    for name in ["bundle", "tag", "none", "foreign", "lab", "scans", "moved", "moved-tag", "attested", "child"] {
        images.push(edge.runnable("shop/app", Some(name), name).await);
    }
    let key = TestKey::from_seed(1);
    let signature = edge.sign("shop/app", &images[0], 1).await;
    edge.sign_by_tag("shop/app", &images[1], &images[1]).await;
    for (image, key) in [(3, 9), (4, 2), (5, 3)] {
        edge.sign("shop/app", &images[image], key).await;
    }
    edge.attach_bundle("shop/app", &images[6], &key.sign_bundle(&images[0].digest)).await;
    edge.sign_by_tag("shop/app", &images[7], &images[1]).await;
    edge.attach_bundle(
        "shop/app",
        &images[8],
        &key.attest(&images[8].digest, "https://slsa.dev/provenance/v1", &json!({})),
    )
    .await;
    // The child counts through the signed index, whichever of the two sorts first.
    edge.index_over("shop/app", "unsigned-index", &[&images[9], &images[2]]).await;
    edge.sign("shop/app", &edge.index_over("shop/app", "index", &[&images[9]]).await, 1).await;

    for tag in ["bundle", "tag", "child", "index"] {
        assert_eq!(edge.refusal(tag).await, "", "{tag}");
    }
    for (tag, reason) in [
        ("none", "it is not signed by ci. To pull it, sign it, or an administrator of shop can make an exception"),
        ("unsigned-index", "it is not signed by ci."),
        ("foreign", "a signature does not count"),
        ("lab", "not signed by ci, but by lab"),
        ("scans", "its signer is not trusted for images"),
        ("moved", &images[0].digest.to_string()),
        ("moved-tag", &images[1].digest.to_string()),
        ("attested", "an attestation is no signature"),
    ] {
        let refusal = edge.refusal(tag).await;
        assert!(refusal.starts_with("blocked by the gate release") && refusal.contains(reason), "{tag}: {refusal}");
    }
    let path = "/mesh/projects/shop/repositories/app/artifacts/bundle/admission";
    let admission = edge.ask(&till(), "GET", path, Value::Null).await.json();
    let shown = &admission["signatures"][0];
    assert_eq!([&admission["outcome"], &shown["status"], &shown["trust_entry"]], ["allowed", "valid", "ci"]);
    let foreign = edge.ask(&till(), "GET", &path.replace("bundle", "foreign"), Value::Null).await.json();
    assert_eq!(foreign["signatures"][0]["status"], "rejected");
    assert_eq!(foreign["signatures"][0]["trust_entry"], Value::Null);

    assert_eq!(edge.order("DELETE", &ci, Value::Null).await.status, 412);
    assert_eq!(edge.order("PUT", &ci, json!({ "name": "renamed" })).await.status, 412);
    for (change, reason) in [
        (json!({ "revoked": true }), Some("its signer is revoked")),
        (json!({ "revoked": false, "material": TestKey::from_seed(8).public_pem() }), Some("does not count")),
        (json!({ "material": key.public_pem() }), None),
    ] {
        edge.amend(&ci, change).await;
        let refusal = edge.refusal("bundle").await;
        assert!(reason.map_or(refusal.is_empty(), |reason| refusal.contains(reason)), "{refusal}");
    }
    edge.admin("DELETE", &format!("/v2/shop/app/manifests/{}", signature.digest), "", b"").await;
    assert_ne!(edge.refusal("bundle").await, "");
}

#[tokio::test]
async fn a_project_can_not_weaken_the_floor() {
    let edge = shop().await;
    let (boss, image) = (basic_of("boss", PILOT), edge.runnable("shop/app", Some("1"), "one").await);
    // The project has an entry of the same name.
    edge.trust_key(Some("shop"), "ci", 2, "image").await;
    edge.trust_key(None, "ci", 1, "image").await;
    let floor = edge.govern("gates", None, json!({ "name": "base", "mode": "enforce", "signed": ["ci"] })).await;
    edge.sign("shop/app", &image, 2).await;
    assert!(edge.refusal(1).await.contains("a system administrator can make an exception"));
    assert_eq!(edge.ask(&boss, "PUT", &floor, json!({ "mode": "off" })).await.status, 403);

    let path = "/mesh/projects/shop/exceptions";
    let exception = json!({ "name": "x", "rule": "unsigned", "digest": image.digest, "repository": "app", "until": "1d", "reason": "r" });
    assert_eq!(edge.ask(&dev(), "POST", path, exception.clone()).await.status, 403);
    let path = format!("{path}/{}", super::number(&edge.ask(&boss, "POST", path, exception).await));
    assert_ne!(edge.refusal(1).await, "");
    assert_eq!(edge.ask(&boss, "PUT", &path, json!({ "floor": true })).await.status, 403);
    edge.amend(&path, json!({ "floor": true })).await;
    assert_eq!(edge.refusal(1).await, "");
    assert_eq!(edge.ask(&boss, "PUT", &path, json!({ "until": "300d" })).await.status, 403);
}

#[tokio::test]
async fn harbors_switch_asks_for_a_signature_and_verifies_it_once_a_signer_is_trusted() {
    let edge = shop().await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    edge.amend("/projects/shop", json!({ "metadata": { "enable_content_trust_cosign": "true" } })).await;
    assert!(edge.refusal(1).await.contains("not signed by cosign: it has no trusted cosign signature"));
    assert_eq!(edge.admin("GET", &format!("/v2/shop/app/blobs/{}", image.layer()), "", b"").await.status, 403);
    edge.sign("shop/app", &image, 9).await;
    assert!(edge.get_as(&till(), "shop/app", 1).await.header("warning").unwrap().contains("no trusted signer exists"));
    let entry = edge.trust_key(Some("shop"), "ci", 1, "image").await;
    assert_ne!(edge.refusal(1).await, "");
    assert!(message(&edge.order("DELETE", &entry, Value::Null).await).contains("its last signer"));
    edge.sign("shop/app", &image, 1).await;
    assert_eq!(edge.get_as(&till(), "shop/app", 1).await.header("warning"), None);
    edge.amend("/projects/shop", json!({ "metadata": { "enable_content_trust": "true" } })).await;
    assert!(edge.refusal(1).await.contains("no trusted notation signature"));
}

#[tokio::test]
async fn harbors_switches_refuse_a_pusher_the_manifest_except_to_sign_or_push() {
    let edge = shop().await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    edge.verdict("shop/app", &image.digest, Some(0)).await;
    let for_pull = edge.token(&dev(), "repository:shop/app:pull").await;
    let for_push = edge.token(&dev(), "repository:shop/app:pull,push").await;
    for (signed, clean) in [("true", "false"), ("false", "true")] {
        let metadata = json!({ "enable_content_trust_cosign": signed, "prevent_vul": clean });
        edge.amend("/projects/shop", json!({ "metadata": metadata })).await;
        for (method, who, agent, status) in [
            ("GET", &dev(), "containerd/v1.7.0", 403),
            ("HEAD", &for_pull, "containerd/v1.7.0", 403),
            ("GET", &for_push, "containerd/v1.7.0", 403),
            ("HEAD", &for_push, "containerd/v1.7.0", 200),
            ("GET", &for_pull, "cosign/v3.0.4", 200),
            ("GET", &dev(), "notation/1.3.2", 200),
            ("GET", &till(), "cosign/v3.0.4", 403),
        ] {
            let headers = format!("{who}User-Agent: {agent}\r\n");
            let answer = edge.send(method, "/v2/shop/app/manifests/1", &headers, b"").await;
            assert_eq!(answer.status, status, "{method} {agent} {metadata}");
        }
    }
}
