//! Gates and denials in a proxy cache, from the first pull on.

use serde_json::json;

use super::super::cached::hub;
use super::message;

#[tokio::test]
async fn a_cache_fetches_signatures_with_an_image_and_refuses_what_has_none() {
    let (far, edge, _) = hub().await;
    let mut images = Vec::new();
    for tag in ["bundle", "tag", "none"] {
        images.push(far.runnable("open/app", Some(tag), tag).await);
    }
    let child = far.runnable("open/app", None, "child").await;
    far.sign("open/app", &far.index_over("open/app", "index", &[&child]).await, 1).await;
    far.sign("open/app", &images[0], 1).await;
    far.sign_by_tag("open/app", &images[1], &images[1]).await;
    edge.trust_key(None, "vendor", 1, "image").await;
    edge.govern("gates", Some("hub"), json!({ "name": "signed", "mode": "enforce", "signed": ["vendor"] })).await;
    let status =
        async |method, path: String| edge.admin(method, &format!("/v2/hub/open/app/{path}"), "", b"").await.status;
    assert_eq!(status("GET", format!("blobs/{}", images[2].layer())).await, 403, "before its manifest is known");
    for (image, tag, expected) in [(&images[0], "bundle", 200), (&images[1], "tag", 200), (&images[2], "none", 403)] {
        for (method, path) in [
            ("HEAD", format!("manifests/{tag}")),
            ("GET", format!("manifests/{tag}")),
            ("GET", format!("blobs/{}", image.layer())),
        ] {
            assert_eq!(status(method, path.clone()).await, expected, "{method} {path}");
        }
    }
    for path in
        ["manifests/index".to_owned(), format!("manifests/{}", child.digest), format!("blobs/{}", child.layer())]
    {
        assert_eq!(status("GET", path.clone()).await, 200, "{path}");
    }
    let of_mirror = edge.send("GET", &format!("/v2/open/app/manifests/none?ns={}", far.address), "", b"").await;
    assert_eq!(of_mirror.status, 403, "{of_mirror:?}");
}

#[tokio::test]
async fn a_denial_stops_what_is_cached_and_what_is_not() {
    let (far, edge, cached) = hub().await;
    edge.pull_all("hub/open/app", "v1").await;
    let fresh = far.runnable("open/app", Some("v2"), "fresh").await;
    for (digest, tag) in [(cached, "v1"), (fresh.digest.to_string(), "v2")] {
        edge.amend(&format!("/mesh/denials/{digest}"), json!({ "reason": "A miner" })).await;
        assert_eq!(edge.send("HEAD", &format!("/v2/hub/open/app/manifests/{tag}"), "", b"").await.status, 403);
        assert!(message(&edge.get_as("", "hub/open/app", tag).await).contains("A miner"));
    }
    assert_eq!(edge.send("GET", &format!("/v2/hub/open/app/blobs/{}", fresh.layer()), "", b"").await.status, 403);
}

#[tokio::test]
async fn a_gate_covers_both_names_of_docker_hub_whatever_other_upstreams_there_are() {
    let (far, edge, _) = hub().await;
    far.order("POST", "/projects", json!({ "project_name": "library", "public": true })).await;
    let image = far.runnable("library/app", Some("v1"), "one").await;
    let docker = json!({ "name": "docker", "type": "docker-hub", "url": format!("http://{}", far.address) });
    assert_eq!(edge.order("POST", "/registries", docker).await.status, 201);
    edge.trust_key(None, "vendor", 1, "image").await;
    let mut projects = (0..).map(|n| format!("cache{n}"));
    for upstreams in [json!(["docker"]), json!(["docker", "there"])] {
        for (pattern, status) in [("library/**", 403), ("app", 403), ("other", 200)] {
            let project = projects.next().unwrap();
            let made =
                edge.order("POST", "/projects", json!({ "project_name": project, "registries": upstreams })).await;
            assert_eq!(made.status, 201);
            let gate = json!({ "name": "signed", "mode": "enforce", "signed": ["vendor"], "repositories": [pattern] });
            edge.govern("gates", Some(&project), gate).await;
            for name in ["app", "library/app"] {
                for path in ["manifests/v1".to_owned(), format!("blobs/{}", image.layer())] {
                    let answer = edge.admin("GET", &format!("/v2/{project}/{name}/{path}"), "", b"").await;
                    assert_eq!(answer.status, status, "{upstreams}, {pattern}: {name}/{path}");
                }
            }
        }
    }
}
