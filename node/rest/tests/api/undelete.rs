//! Deleting and restoring whole projects, which only administrators may do.

use base::os::faulty::Call;
use protocol::Digest;
use serde_json::json;

use super::{Answer, Edge};

const API: &str = "/api/v2.0";
const IMAGE: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

impl Edge {
    async fn done(&self, method: &str, target: &str) -> u16 {
        self.admin(method, &format!("{API}{target}"), "", b"").await.status
    }
}

#[tokio::test]
async fn a_full_project_is_deleted_at_once_and_brought_back_with_all_it_held() {
    let edge = Edge::start().await;
    let config = edge.push_blob("shop/till", b"{}").await;
    let kind = "application/vnd.oci.image.manifest.v1+json";
    let body = json!({
        "schemaVersion": 2, "mediaType": kind, "layers": [],
        "config": { "mediaType": "application/vnd.oci.image.config.v1+json", "digest": config, "size": 2 },
    });
    let (body, tag) = (body.to_string().into_bytes(), "/v2/shop/till/manifests/1");
    assert_eq!(edge.admin("PUT", tag, &format!("Content-Type: {kind}\r\n"), &body).await.status, 201);
    let before = edge.admin("GET", &format!("{API}/projects/shop"), "", b"").await.json();
    assert_eq!(edge.done("DELETE", "/projects/shop").await, 412, "by Harbor's route it stays");
    assert_eq!(edge.done("POST", "/mesh/projects/shop/undelete").await, 409, "it is there");
    for (method, target) in [("DELETE", "/mesh/projects/shop"), ("POST", "/mesh/projects/shop/undelete")] {
        assert_eq!(edge.send(method, &format!("{API}{target}"), "", b"").await.status, 401, "{target}");
    }
    assert_eq!(edge.done("DELETE", "/mesh/projects/shop").await, 200);
    assert_eq!(edge.done("DELETE", "/mesh/projects/shop").await, 404);
    assert_eq!(edge.done("GET", "/projects/shop").await, 404);
    assert_ne!(edge.admin("GET", tag, "", b"").await.status, 200);
    let back = edge.admin("POST", &format!("{API}/mesh/projects/shop/undelete"), "", b"").await;
    assert_eq!((back.status, back.json()), (200, json!({ "manifests": 1, "lost": 0, "not_here": 0 })));
    assert_eq!(edge.done("POST", "/mesh/projects/shop/undelete").await, 409, "nothing is left to bring back");
    let after = edge.admin("GET", &format!("{API}/projects/shop"), "", b"").await.json();
    assert_eq!((&after["project_id"], &after["repo_count"]), (&before["project_id"], &json!(1)));
    let artifacts =
        edge.admin("GET", &format!("{API}/projects/shop/repositories/till/artifacts"), "", b"").await.json();
    assert_eq!(artifacts[0]["tags"][0]["name"], "1");
    assert_eq!(edge.admin("GET", tag, "", b"").await.body, body);
    for absent in ["never", "NEVER"] {
        assert_eq!(edge.done("POST", &format!("/mesh/projects/{absent}/undelete")).await, 404, "{absent}");
        assert_eq!(edge.done("DELETE", &format!("/mesh/projects/{absent}")).await, 404, "{absent}");
    }
}

#[tokio::test]
async fn an_earlier_project_of_a_name_is_restored_by_its_id_and_lost_images_are_counted_once() {
    let edge = Edge::start().await;
    for tags in [&["a", "b"][..], &["c"]] {
        for tag in tags {
            edge.push_image("shop/till", Some(*tag), tags[0]).await;
        }
        assert_eq!(edge.done("DELETE", "/mesh/projects/shop").await, 200);
        if tags.len() == 2 {
            assert_eq!(edge.done("POST", "/mesh/node/gc?now=true").await, 200);
        }
    }
    let listed = edge.admin("GET", &format!("{API}/mesh/node/deleted"), "", b"").await.json();
    let by_id = |n: usize| format!("/mesh/projects/shop/undelete?id={}", listed["projects"][n]["id"].as_str().unwrap());
    assert_eq!(edge.done("POST", "/mesh/projects/shop/undelete?id=0").await, 404);
    let back = edge.admin("POST", &format!("{API}{}", by_id(1)), "", b"").await;
    assert_eq!(back.json(), json!({ "manifests": 0, "lost": 1, "not_here": 0 }));
    assert_eq!(edge.done("POST", &by_id(0)).await, 409, "the name is taken");
}

#[tokio::test]
async fn a_tag_brings_its_deleted_image_back() {
    let edge = Edge::start().await;
    edge.push_image("shop/till", Some("v1"), "till").await;
    for deleted in ["/artifacts/v1/tags/v1", "/artifacts/v1", ""] {
        assert_eq!(edge.done("DELETE", &format!("/projects/shop/repositories/till{deleted}")).await, 200);
        let back = edge.order("POST", "/mesh/node/undelete", json!({ "repository": "shop/till", "tag": "v1" })).await;
        assert_eq!(back.status, 200, "{deleted}: {back:?}");
        assert_eq!(edge.admin("GET", "/v2/shop/till/manifests/v1", "", b"").await.status, 200, "{deleted}");
    }
}

/// A private image `app/web:latest` with two platforms, which differ in their only blob.
struct Private {
    platforms: [Digest; 2],
    blobs: [Digest; 2],
    bytes: u64,
}

impl Edge {
    async fn push_private(&self) -> Private {
        let (mut children, mut blobs) = (Vec::new(), Vec::<Digest>::new());
        let platforms = [self.push_image("app/web", None, "amd").await, self.push_image("app/web", None, "arm").await];
        for digest in platforms {
            let manifest = self.admin("GET", &format!("/v2/app/web/manifests/{digest}"), "", b"").await;
            children.push(json!({ "mediaType": IMAGE, "digest": digest, "size": manifest.body.len() }));
            blobs.push(manifest.json()["config"]["digest"].as_str().unwrap().parse().unwrap());
        }
        let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": children });
        self.put_manifest("app/web", Some("latest"), INDEX, &index).await;
        let summary = self.admin("GET", &format!("{API}/projects/app/summary"), "", b"").await.json();
        let bytes = summary["quota"]["used"]["storage"].as_u64().unwrap();
        Private { platforms, blobs: blobs.try_into().unwrap(), bytes }
    }

    /// Creates a public project, and returns the path of its quota.
    async fn create_public(&self, name: &str) -> String {
        let made = self.order("POST", "/projects", json!({ "project_name": name, "public": true })).await;
        assert_eq!(made.status, 201, "{made:?}");
        let project = self.admin("GET", &format!("{API}/projects/{name}"), "", b"").await.json();
        format!("/quotas/{}", project["project_id"])
    }

    async fn limit(&self, quota: &str, bytes: u64) {
        assert_eq!(self.order("PUT", quota, json!({ "hard": { "storage": bytes } })).await.status, 200);
    }

    /// Counts the image's four parts that an anonymous client can pull from a repository.
    async fn public_parts(&self, repository: &str, image: &Private) -> usize {
        let manifests = image.platforms.iter().map(|digest| format!("manifests/{digest}"));
        let mut served = 0;
        for path in manifests.chain(image.blobs.iter().map(|digest| format!("blobs/{digest}"))) {
            served += usize::from(self.send("GET", &format!("/v2/{repository}/{path}"), "", b"").await.status == 200);
        }
        served
    }

    /// Gives the name `app` to a public project. Returns the path that copies from the old one, and that of the quota.
    async fn replace_app(&self) -> (String, String) {
        // Nothing is copied from a private project into a public one.
        assert_eq!(self.order("PUT", "/projects/app", json!({ "metadata": { "public": "true" } })).await.status, 200);
        assert_eq!(self.done("DELETE", "/mesh/projects/app").await, 200);
        let listed = self.admin("GET", &format!("{API}/mesh/node/deleted"), "", b"").await.json();
        let id = listed["projects"][0]["id"].as_str().unwrap();
        (format!("/mesh/node/undelete?deleted_project={id}"), self.create_public("app").await)
    }

    async fn undelete_latest(&self, path: &str) -> Answer {
        self.order("POST", path, json!({ "repository": "app/web", "tag": "latest" })).await
    }
}

#[tokio::test]
async fn a_taken_tag_or_a_quota_refuses_a_copy_from_a_deleted_project_before_anything_is_public() {
    let edge = Edge::start().await;
    let image = edge.push_private().await;
    let (path, quota) = edge.replace_app().await;
    edge.push_image("app/web", Some("latest"), "public").await;
    let refused = edge.undelete_latest(&path).await;
    assert!(refused.status == 409 && refused.json().to_string().contains("already exists"), "{refused:?}");
    assert_eq!(edge.public_parts("app/web", &image).await, 0);

    assert_eq!(edge.done("DELETE", "/projects/app/repositories/web/artifacts/latest").await, 200);
    edge.limit(&quota, image.bytes - 1).await;
    let refused = edge.undelete_latest(&path).await;
    assert!(refused.status == 409 && refused.json().to_string().contains("quota"), "{refused:?}");
    assert_eq!(edge.public_parts("app/web", &image).await, 0);

    edge.limit(&quota, image.bytes).await;
    assert_eq!(edge.undelete_latest(&path).await.status, 200);
    assert_eq!(edge.public_parts("app/web", &image).await, 4);
}

#[tokio::test]
async fn a_lost_platform_refuses_both_kinds_of_copy_before_anything_is_public() {
    let edge = Edge::start().await;
    let image = edge.push_private().await;
    assert_eq!(edge.order("PUT", "/projects/app", json!({ "metadata": { "sparse": "true" } })).await.status, 200);
    let mut index = edge.admin("GET", "/v2/app/web/manifests/latest", "", b"").await.json();
    let lost = json!({ "mediaType": IMAGE, "digest": Digest::sha256(b"lost"), "size": 4 });
    index["manifests"].as_array_mut().unwrap().insert(1, lost);
    edge.put_manifest("app/web", Some("latest"), INDEX, &index).await;
    edge.create_public("fair").await;
    let copy = edge.done("POST", "/projects/fair/repositories/web/artifacts?from=app/web:latest").await;
    assert_eq!((copy, edge.public_parts("fair/web", &image).await), (404, 0));

    let (path, _) = edge.replace_app().await;
    assert_eq!((edge.undelete_latest(&path).await.status, edge.public_parts("app/web", &image).await), (409, 0));
}

#[tokio::test]
async fn a_quota_refuses_the_copy_of_an_artifact_before_anything_is_public() {
    let edge = Edge::start().await;
    let (image, quota) = (edge.push_private().await, edge.create_public("fair").await);
    let copy = async |to: &str| {
        edge.done("POST", &format!("/projects/fair/repositories/{to}/artifacts?from=app/web:latest")).await
    };
    edge.limit(&quota, image.bytes - 1).await;
    assert_eq!((copy("web").await, edge.public_parts("fair/web", &image).await), (403, 0));
    edge.limit(&quota, image.bytes).await;
    assert_eq!((copy("web").await, edge.public_parts("fair/web", &image).await), (201, 4));
    assert_eq!(copy("again").await, 201, "the project is charged once");
}

#[tokio::test]
async fn a_copy_that_the_disk_interrupts_names_the_parts_that_it_left() {
    let edge = Edge::start().await;
    let image = edge.push_private().await;
    let (path, _) = edge.replace_app().await;
    edge._test_disk.disk.fail(Call::Write, "uploads", 1, std::io::ErrorKind::StorageFull);
    let failed = edge.undelete_latest(&path).await;
    let text = failed.json().to_string();
    assert!(failed.status >= 500 && text.contains("already copied to app/web"), "{failed:?}");
    let named = image.platforms.iter().chain(&image.blobs).filter(|digest| text.contains(&digest.to_string()));
    assert_eq!((named.count(), edge.public_parts("app/web", &image).await), (3, 3), "{text}");
}
