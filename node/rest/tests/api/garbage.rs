//! Garbage collection requests: which images count as untagged, and the parameters about them.

use std::time::Duration;

use protocol::Digest;
use protocol::io::Space;
use serde_json::{Value, json};

use super::Edge;

const IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

impl Edge {
    /// Pushes an image, or by `of` a signature of one.
    async fn push_about(&self, reference: Option<&str>, text: &str, of: Option<&Digest>) -> Digest {
        let config = self.push_blob("shop/app", text.as_bytes()).await;
        let config = json!({ "mediaType": "a/b", "digest": config, "size": text.len() });
        let mut body = json!({ "schemaVersion": 2, "mediaType": IMAGE, "config": config, "layers": [] });
        if let Some(of) = of {
            body["subject"] = json!({ "mediaType": IMAGE, "digest": of, "size": 1 });
        }
        self.push_manifest(reference, IMAGE, &body).await
    }

    async fn push_manifest(&self, reference: Option<&str>, kind: &str, body: &Value) -> Digest {
        let body = body.to_string().into_bytes();
        let digest = Digest::sha256(&body);
        let path = format!("/v2/shop/app/manifests/{}", reference.map_or_else(|| digest.to_string(), str::to_owned));
        let pushed = self.admin("PUT", &path, &format!("Content-Type: {kind}\r\n"), &body).await;
        assert_eq!(pushed.status, 201, "{pushed:?}");
        digest
    }

    async fn gc(&self, query: &str) -> super::Answer {
        self.admin("POST", &format!("/api/v2.0/mesh/node/gc?{query}"), "", b"").await
    }
}

#[tokio::test]
async fn images_that_a_tag_left_behind_go_with_what_belongs_to_them_alone() {
    let edge = Edge::start().await;
    let part = edge.push_about(None, "a part", None).await;
    let parts = json!([{ "mediaType": IMAGE, "digest": part, "size": 1 }]);
    let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": parts });
    let index = edge.push_manifest(Some("latest"), INDEX, &index).await;
    let signature = edge.push_about(None, "of the index", Some(&index)).await;
    edge.push_about(Some("latest"), "the target of a rollback", None).await;
    let latest = edge.push_about(Some("latest"), "the next build", None).await;
    let signed = edge.push_about(None, "of the next build", Some(&latest)).await;
    let coming = edge.push_about(None, "a part of what is still pushed", None).await;
    edge.model.set_caught_up(&model::ProjectSet::default());
    assert_eq!(edge.gc("untagged=true").await.json()["untagged"], 0, "while the site catches up");
    edge.model.set_caught_up(&model::ProjectSet::all());
    for (query, deleted) in [
        ("untagged=false", 0),
        ("untagged=true&dry_run=true", 1),
        ("untagged=true&older_than=1h", 0),
        ("untagged=true&project=open", 0),
        ("untagged=true&project=sho", 0),
        ("untagged=true&project=shop", 2),
        ("untagged=true", 0),
    ] {
        let answer = edge.gc(query).await;
        assert_eq!((answer.status, &answer.json()["untagged"]), (200, &json!(deleted)), "{query}");
    }
    for (digest, status) in [(part, 404), (index, 404), (signature, 200), (latest, 200), (signed, 200), (coming, 200)] {
        let found = edge.admin("GET", &format!("/v2/shop/app/manifests/{digest}"), "", b"").await;
        assert_eq!(found.status, status, "{digest}");
    }
    edge.drain().await;
    let told = edge.admin("GET", "/api/v2.0/auditlog-exts?q=operation=delete", "", b"").await.json();
    assert_eq!(told.as_array().map(Vec::len), Some(2), "{told}");
}

#[tokio::test]
async fn what_makes_no_sense_is_refused() {
    let edge = Edge::start().await;
    for query in [
        "now=perhaps",
        "older_than=30d",
        "project=shop",
        "untagged=true&older_than=old",
        "untagged=true&project=SHOP",
        "untagged=true&older_than=-1d",
    ] {
        assert_eq!(edge.gc(query).await.status, 400, "{query}");
    }
}

#[tokio::test]
async fn what_was_collected_comes_back_while_it_is_in_the_trash() {
    let edge = Edge::start().await;
    edge._test_disk.disk.set_space(Some(Space { total: 1 << 40, available: 1 << 39 }));
    let pushed = edge.push_about(Some("1"), "what it is made of", None).await;
    let (image, layer) = (format!("/v2/shop/app/manifests/{pushed}"), Digest::sha256(b"what it is made of"));
    let named = json!({ "repository": "shop/app", "digest": pushed }).to_string();
    for (delete, undelete, body) in [
        (&*image, "/api/v2.0/mesh/node/undelete", &*named),
        ("/api/v2.0/mesh/projects/shop", "/api/v2.0/mesh/projects/shop/undelete", ""),
    ] {
        assert!(edge.admin("DELETE", delete, "", b"").await.status < 300, "{delete}");
        edge._test_disk.clock.step(Duration::from_secs(2 * 3600));
        assert_eq!(edge.gc("").await.json()["freed"], 0, "{delete}: it is in the recycle bin");
        let emptied = edge.admin("POST", "/api/v2.0/mesh/node/deleted/release", "", b"").await;
        assert!(emptied.json()["coming"]["trash"]["blobs"].as_u64() >= Some(1), "{delete}: {}", emptied.json());
        let back = edge.admin("POST", undelete, "Content-Type: application/json\r\n", body.as_bytes()).await;
        assert_eq!(back.status, 200, "{back:?}");
        for path in [&image, &format!("/v2/shop/app/blobs/{layer}")] {
            assert_eq!(edge.admin("GET", path, "", b"").await.status, 200, "{path} after {delete}");
        }
    }
}

#[tokio::test]
async fn a_signature_tag_stays_while_its_image_can_be_restored_and_if_the_image_was_never_here() {
    let edge = Edge::start().await;
    let image = edge.push_about(Some("1"), "an image", None).await;
    let tags = [image, Digest::sha256(b"elsewhere")].map(|of| format!("{}.sig", of.to_string().replace(':', "-")));
    for tag in &tags {
        edge.push_about(Some(tag), tag, None).await;
    }
    assert_eq!(edge.gc("untagged=true").await.json()["untagged"], 0);
    assert_eq!(edge.admin("DELETE", &format!("/v2/shop/app/manifests/{image}"), "", b"").await.status, 202);
    assert_eq!(edge.gc("untagged=true&older_than=0s").await.json()["untagged"], 0, "the image may be restored");
    let listed = edge.admin("GET", "/v2/shop/app/tags/list", "", b"").await.json();
    assert!(tags.iter().all(|tag| listed["tags"].as_array().unwrap().contains(&json!(tag))), "{listed}");
}

#[tokio::test]
async fn gc_now_frees_the_unnamed_blobs_of_a_deleted_project() {
    let edge = Edge::start().await;
    edge._test_disk.disk.set_space(Some(Space { total: 1 << 40, available: 1 << 39 }));
    edge.push_blob("shop/app", b"unnamed").await;
    assert_eq!(edge.gc("now=true").await.json()["freed"], 0);
    assert!(edge.admin("DELETE", "/api/v2.0/mesh/projects/shop", "", b"").await.status < 300);
    assert_eq!(edge.gc("now=true").await.json()["freed"], 1);
}
