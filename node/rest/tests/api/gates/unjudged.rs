//! Gates on content that a scanner can't judge: gaps in a verdict, unreadable layers, models.

use protocol::record::governed::ScanGap;
use serde_json::json;

use super::{Edge, LAYER, MANIFEST, Pushed, shop, till};

impl Edge {
    /// A manifest with the configuration of an image and one layer.
    async fn with_layer(&self, kind: &str, content: &[u8]) -> Pushed {
        let config = self.descriptor("shop/app", "application/vnd.oci.image.config.v1+json", b"{ }").await;
        let layers = [self.descriptor("shop/app", kind, content).await];
        let body = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers });
        self.publish_json("shop/app", None, body).await.0
    }
}

#[tokio::test]
async fn a_gap_always_warns_and_a_total_one_counts_as_a_missing_verdict() {
    let edge = shop().await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    let gate = edge.govern("gates", Some("shop"), json!({ "name": "clean", "severity": "high" })).await;
    for (mode, unknown, switch, is_total, status) in [
        ("enforce", "deny", "false", true, 403),
        ("enforce", "deny", "false", false, 200),
        ("enforce", "allow", "false", true, 200),
        ("off", "deny", "true", true, 200),
    ] {
        edge.amend(&gate, json!({ "mode": mode, "unknown": unknown })).await;
        edge.amend("/projects/shop", json!({ "metadata": { "prevent_vul": switch } })).await;
        let gaps = vec![ScanGap { reason: "no advisories".into(), is_total }];
        edge.verdict_with_gaps("shop/app", &image.digest, None, gaps).await;
        let answer = edge.get_as(&till(), "shop/app", 1).await;
        let told = answer.header("warning").map_or_else(|| String::from_utf8_lossy(&answer.body), Into::into);
        assert_eq!(answer.status, status, "{mode} {unknown} {is_total}");
        assert!(told.contains("could not be fully judged: no advisories"), "{told}");
    }
}

#[tokio::test]
async fn a_model_needs_no_verdict_unless_its_layer_is_an_archive() {
    let edge = shop().await;
    edge.govern("gates", Some("shop"), json!({ "name": "clean", "mode": "enforce", "severity": "high" })).await;
    for (kind, content, status) in [
        ("application/vnd.ollama.image.model", &b"GGUF"[..], 200),
        ("application/wasm", b"\0asm", 200),
        ("application/vnd.ollama.image.model", b"\x1f\x8b a file system", 403),
    ] {
        let model = edge.with_layer(kind, content).await;
        assert_eq!(edge.refusal(model.digest).await, "");
        let layer = edge.send("GET", &format!("/v2/shop/app/blobs/{}", model.layer()), &till(), b"").await;
        assert_eq!(layer.status, status, "{kind} {content:?}");
    }
}

#[tokio::test]
async fn an_image_that_no_scan_can_read_is_refused_with_the_reason() {
    let edge = shop().await;
    edge.govern("gates", Some("shop"), json!({ "name": "clean", "mode": "enforce", "severity": "high" })).await;
    for (kind, reason) in [
        (format!("{LAYER}+encrypted").as_str(), "are encrypted"),
        ("application/vnd.oci.image.layer.nydus.blob.v1", "Nydus"),
        ("application/vnd.oci.image.layer.nondistributable.v1.tar+gzip", "do not distribute"),
    ] {
        let image = edge.with_layer(kind, kind.as_bytes()).await;
        let refusal = edge.refusal(image.digest).await;
        assert!(refusal.contains("it can't be scanned") && refusal.contains(reason), "{refusal}");
        // Another scanner may read it.
        edge.verdict("shop/app", &image.digest, None).await;
        assert_eq!(edge.refusal(image.digest).await, "");
    }
}

#[tokio::test]
async fn prevent_vul_refuses_from_the_moment_that_a_database_is_set_and_warns_until_then() {
    let edge = shop().await;
    edge.runnable("shop/app", Some("1"), "one").await;
    let switch_on = async || {
        let body = json!({ "metadata": { "prevent_vul": "true" } }).to_string();
        edge.admin("PUT", "/api/v2.0/projects/shop", "Content-Type: application/json\r\n", body.as_bytes()).await
    };
    assert!(switch_on().await.header("warning").is_some_and(|text| text.contains("refuses nothing yet")));
    assert_eq!(edge.refusal(1).await, "");
    edge.amend("/configurations", json!({ "scanner_database": "shop/trivy-db:2" })).await;
    assert_eq!(switch_on().await.header("warning"), None);
    assert!(edge.refusal(1).await.contains("has not been scanned"));
}
