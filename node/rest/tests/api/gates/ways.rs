//! Every way to the bytes of an image, against every cause of a refusal.

use serde_json::{Value, json};

use super::{Edge, MANIFEST, Pushed, basic_of, dev, message, shop, till};

/// Each way, and whether it gave the caller the bytes.
async fn ways(edge: &Edge, who: &str, image: &Pushed, index: &Pushed) -> Vec<(String, bool)> {
    let (digest, layer, mut found) = (image.digest, image.layer(), Vec::new());
    let copy = |from: &str| format!("/api/v2.0/projects/own/repositories/copy/artifacts?from=shop/app:{from}");
    for (method, target, headers) in [
        ("GET", "/v2/shop/app/manifests/1".to_owned(), String::new()),
        ("HEAD", "/v2/shop/app/manifests/1".into(), String::new()),
        ("GET", "/v2/shop/app/manifests/other".into(), String::new()),
        ("GET", format!("/v2/shop/app/manifests/{digest}"), String::new()),
        ("GET", format!("/v2/shop/app/manifests/{digest}"), format!("If-None-Match: \"{digest}\"\r\n")),
        ("GET", format!("/v2/shop/app/manifests/{}", index.digest), String::new()),
        ("GET", format!("/v2/shop/app/blobs/{layer}"), String::new()),
        ("HEAD", format!("/v2/shop/app/blobs/{layer}"), String::new()),
        ("GET", format!("/v2/shop/app/blobs/{layer}"), "Range: bytes=0-1\r\n".into()),
        ("POST", format!("/v2/own/mounted/blobs/uploads/?mount={layer}&from=shop/app"), String::new()),
        ("POST", format!("/v2/own/found/blobs/uploads/?mount={layer}"), String::new()),
        ("POST", copy("1"), String::new()),
        ("POST", copy("all"), String::new()),
    ] {
        let answer = edge.send(method, &target, &format!("{who}{headers}"), b"").await;
        // A mount that is refused begins an upload.
        assert!([200, 201, 202, 206, 304, 403].contains(&answer.status), "{method} {target}: {answer:?}");
        found.push((format!("{method} {target} {headers}"), ![202, 403].contains(&answer.status)));
    }
    found
}

#[derive(Clone, Copy, Debug)]
enum Cause {
    Unsigned,
    Unscanned,
    Vulnerable,
    Denied,
    DeniedIndex,
    DeniedLayer,
}

#[tokio::test]
async fn a_refused_image_can_not_be_had_in_any_way_until_the_cause_is_gone() {
    use Cause::{Denied, DeniedIndex, DeniedLayer, Unscanned, Unsigned, Vulnerable};
    for cause in [Unsigned, Unscanned, Vulnerable, Denied, DeniedIndex, DeniedLayer] {
        let edge = shop().await;
        let (image, good) =
            (edge.runnable("shop/app", Some("1"), "bad").await, edge.runnable("shop/app", Some("2"), "good").await);
        edge.publish_json("shop/app", Some("other"), image.body.clone()).await;
        let index = edge.index_over("shop/app", "all", &[&image]).await;
        edge.trust_key(None, "ci", 1, "image").await;
        let signature = edge.sign("shop/app", &good, 1).await;
        edge.verdict("shop/app", &good.digest, None).await;
        let denial = match cause {
            Unsigned | Unscanned | Vulnerable => None,
            Denied => Some(image.digest.to_string()),
            DeniedIndex => Some(index.digest.to_string()),
            DeniedLayer => Some(image.layer().to_owned()),
        };
        let denial = denial.map(|digest| format!("/mesh/denials/{digest}"));
        if let Some(path) = &denial {
            edge.amend(path, json!({ "reason": "A miner" })).await;
        } else {
            let mut gate = if matches!(cause, Unsigned) {
                json!({ "signed": ["ci"] })
            } else {
                json!({ "severity": "high", "wait": "0" })
            };
            (gate["name"], gate["mode"]) = (json!("release"), json!("enforce"));
            edge.govern("gates", Some("shop"), gate).await;
            // Neither a referrer nor a made-up signature opens its layer.
            let mut disguised = image.body.clone();
            disguised["subject"] = good.descriptor.clone();
            let referrer = edge.publish_json("shop/app", None, disguised).await.0;
            assert_ne!(edge.refusal(referrer.digest).await, "", "{cause:?}");
            let mut layer = image.body["layers"][0].clone();
            layer["mediaType"] = json!(signatures::BUNDLE_MEDIA_TYPE);
            let config = &signature.body["config"];
            let fake = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer], "subject": good.descriptor });
            let fake = edge.publish_json("shop/app", None, fake).await.0;
            assert_eq!(edge.refusal(fake.digest).await, "");
            let mut tagged = fake.body.clone();
            tagged.as_object_mut().unwrap().remove("subject");
            edge.publish_json("shop/app", Some("fake"), tagged).await;
            let copy = "/projects/own/repositories/fake/artifacts?from=shop/app:fake";
            assert_eq!(edge.ask(&till(), "POST", copy, Value::Null).await.status, 403, "{cause:?}");
            let document =
                format!("/mesh/projects/shop/repositories/app/artifacts/{}/documents/{}", fake.digest, image.layer());
            assert_eq!(edge.ask(&till(), "GET", &document, Value::Null).await.status, 403, "{cause:?}");
        }
        if matches!(cause, Vulnerable) {
            edge.verdict("shop/app", &image.digest, Some(1)).await;
        }
        let open: Vec<_> =
            ways(&edge, &till(), &image, &index).await.into_iter().filter(|(_, is_open)| *is_open).collect();
        assert_eq!(open, [], "{cause:?}");

        // The layer that it shares with a good image, and that image's signature, are served. What is absent stays absent.
        let base = image.body["layers"][1]["digest"].as_str().unwrap();
        let absent = protocol::Digest::sha256(b"absent").to_string();
        for (blob, status) in [(base, 200), (good.layer(), 200), (signature.layer(), 200), (&absent, 404)] {
            assert_eq!(
                edge.send("GET", &format!("/v2/shop/app/blobs/{blob}"), &till(), b"").await.status,
                status,
                "{cause:?}"
            );
        }
        assert_eq!((edge.refusal(2).await, edge.refusal(signature.digest).await), Default::default(), "{cause:?}");
        let of_pusher = edge.get_as(&dev(), "shop/app", 1).await;
        assert_eq!(of_pusher.status, if denial.is_some() { 403 } else { 200 }, "{cause:?}");

        match &denial {
            Some(path) => {
                assert!(message(&of_pusher).contains("is blocked: A miner"), "{of_pusher:?}");
                assert_eq!(edge.order("DELETE", path, Value::Null).await.status, 200);
            }
            None => {
                assert!(of_pusher.header("warning").unwrap().contains("served only because this account may push"));
                edge.sign("shop/app", &index, 1).await;
                edge.verdict("shop/app", &image.digest, None).await;
            }
        }
        let shut: Vec<_> =
            ways(&edge, &till(), &image, &index).await.into_iter().filter(|(_, is_open)| !is_open).collect();
        assert_eq!(shut, [], "{cause:?}");
    }
}

#[tokio::test]
async fn a_new_gate_binds_pushers_who_still_read_the_manifest_to_sign_it() {
    let edge = shop().await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    let loose = edge.push_blob("shop/app", b"named by no manifest").await.to_string();
    edge.trust_key(None, "ci", 1, "image").await;
    let gate =
        edge.govern("gates", Some("shop"), json!({ "name": "release", "mode": "enforce", "signed": ["ci"] })).await;
    let status =
        async |who: String, blob: &str| edge.send("GET", &format!("/v2/shop/app/blobs/{blob}"), &who, b"").await.status;
    assert_eq!((edge.get_as(&dev(), "shop/app", 1).await.status, status(dev(), image.layer()).await), (200, 403));
    let before_push = edge.send("HEAD", &format!("/v2/shop/app/blobs/{}", image.layer()), &dev(), b"").await;
    assert_eq!(before_push.status, 200);

    // A gate that exempts pushers goes on doing so after another change.
    edge.amend(&gate, json!({ "bind_pushers": false })).await;
    edge.amend(&gate, json!({ "description": "For releases" })).await;
    assert_eq!(
        [status(dev(), image.layer()).await, status(dev(), &loose).await, status(till(), &loose).await],
        [200, 200, 403]
    );
    edge.amend(&gate, json!({ "repositories": ["web/**"] })).await;
    assert_eq!(status(till(), image.layer()).await, 200);
    let repeated = edge.order("PUT", &gate, json!({ "repositories": ["shop/app"] })).await;
    assert!(message(&repeated).contains("without the project"), "{repeated:?}");
}

#[tokio::test]
async fn a_runtime_gets_no_refused_manifest_although_its_account_may_push() {
    let edge = shop().await;
    edge.runnable("shop/app", Some("1"), "one").await;
    edge.trust_key(None, "ci", 1, "image").await;
    let gate =
        edge.govern("gates", Some("shop"), json!({ "name": "release", "mode": "enforce", "signed": ["ci"] })).await;
    let status = async |method: &str, who: &str, agent: &str| {
        let headers = format!("{who}User-Agent: {agent}\r\nAccept: a/a, a/b, a/c, */*\r\n");
        edge.send(method, "/v2/shop/app/manifests/1", &headers, b"").await.status
    };
    let pusher = dev();
    for (agent, expected) in [
        ("containerd/v2.1.4", 403),
        ("docker/29.1.0 go/go1.25", 403),
        ("cri-o/1.33.0 go/go1.24", 403),
        ("containers/5.36.0 (github.com/containers/image)", 403),
        ("cosign/v2.6.0", 200),
        ("crane/0.20 go-containerregistry/0.20", 200),
        ("oras/1.3.0", 200),
    ] {
        for method in ["GET", "HEAD"] {
            assert_eq!(status(method, &pusher, agent).await, expected, "{method} by {agent}");
        }
    }
    let for_push = edge.token(&pusher, "repository:shop/app:pull,push").await;
    assert_eq!(status("HEAD", &for_push, "containerd/v2.1.4").await, 200);
    edge.amend(&gate, json!({ "bind_pushers": false })).await;
    assert_eq!(status("GET", &pusher, "containerd/v2.1.4").await, 200);
}

#[tokio::test]
async fn a_key_that_only_pulls_is_bound_although_its_person_may_push() {
    let edge = shop().await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    edge.trust_key(None, "ci", 1, "image").await;
    let gate = json!({ "name": "release", "mode": "enforce", "signed": ["ci"], "bind_pushers": false });
    edge.govern("gates", Some("shop"), gate).await;
    for (access, status) in [("pull", 403), ("push", 200)] {
        let key = edge.order("POST", "/mesh/users/1/keys", json!({ "name": access, "access": access })).await.json();
        let who = basic_of("admin", key["secret"].as_str().unwrap());
        for target in ["/v2/shop/app/manifests/1".to_owned(), format!("/v2/shop/app/blobs/{}", image.layer())] {
            assert_eq!(edge.send("GET", &target, &who, b"").await.status, status, "{access} {target}");
        }
    }
}

#[tokio::test]
async fn refusals_warnings_and_denials_are_audited_and_counted() {
    let edge = shop().await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    edge.govern("gates", Some("shop"), json!({ "name": "clean", "severity": "high" })).await;
    assert_eq!(edge.refusal(1).await, "");
    edge.amend(&format!("/mesh/denials/{}", image.digest), json!({ "reason": "A miner" })).await;
    assert_ne!(edge.refusal(1).await, "");
    // Its layers stay denied when it is deleted.
    assert_eq!(edge.admin("DELETE", &format!("/v2/shop/app/manifests/{}", image.digest), "", b"").await.status, 202);
    assert_eq!(edge.send("GET", &format!("/v2/shop/app/blobs/{}", image.layer()), &till(), b"").await.status, 403);
    let metrics = edge.app.metrics();
    assert_eq!((metrics.pulls_warned.get(), metrics.pulls_refused.get()), (1, 2));
    edge.drain().await;
    let log = edge.order("GET", "/auditlog-exts?page_size=100", Value::Null).await.json().to_string();
    for words in ["it has not been scanned", "DENIED", "A miner", "denial"] {
        assert!(log.contains(words), "{words}: {log}");
    }
}

#[tokio::test]
async fn an_image_can_not_pose_as_an_attestation_and_oras_is_asked_to_log_in() {
    let edge = shop().await;
    edge.amend("/projects/shop", json!({ "metadata": { "public": "true" } })).await;
    edge.trust_key(None, "ci", 1, "image").await;
    edge.govern("gates", Some("shop"), json!({ "name": "release", "mode": "enforce", "signed": ["ci"] })).await;
    let config = edge.descriptor("shop/app", "application/vnd.oci.image.config.v1+json", br#"{"os":"linux"}"#).await;
    for (content, status) in [(&b"{\"_type\":\"statement\"}"[..], 200), (b"\x1f\x8b an archive", 403)] {
        let layer = edge.descriptor("shop/app", "application/vnd.in-toto+json", content).await;
        let body = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer] });
        let pushed = edge.publish_json("shop/app", Some("posing"), body).await.0;
        assert_eq!(edge.send("GET", &format!("/v2/shop/app/blobs/{}", pushed.layer()), "", b"").await.status, status);
    }
    edge.runnable("shop/app", Some("1"), "one").await;
    for (headers, status) in
        [(String::new(), 403), ("User-Agent: oras/1.3\r\n".into(), 401), (till() + "User-Agent: oras/1.3\r\n", 403)]
    {
        assert_eq!(edge.get_as(&headers, "shop/app", 1).await.status, status, "{headers}");
    }
}

#[tokio::test]
async fn a_large_manifest_waits_for_a_gate_only_within_the_callers_memory() {
    let edge = shop().await;
    edge.govern("gates", Some("shop"), json!({ "name": "clean", "severity": "high" })).await;
    let mut body = edge.runnable("shop/app", Some("small"), "one").await.body;
    body["annotations"] = json!({ "padding": "x".repeat(100_000) });
    edge.publish_json("shop/app", Some("large"), body).await;
    let status = async |who: String, tag: &str| {
        edge.send("HEAD", &format!("/v2/shop/app/manifests/{tag}"), &who, b"").await.status
    };
    // `till` is the first account after `admin`.
    let taken = edge.app.unread.take(base::workers::slots::Tenant::User(2), 64 << 20);
    assert_eq!(
        [status(till(), "large").await, status(till(), "small").await, status(dev(), "large").await],
        [429, 200, 200]
    );
    drop(taken);
    assert_eq!(status(till(), "large").await, 200);
}

#[tokio::test]
async fn an_artifact_does_not_open_the_layers_of_an_unscanned_image() {
    let edge = shop().await;
    let image = edge.runnable("shop/app", Some("1"), "one").await;
    let gate = json!({ "name": "clean", "mode": "enforce", "severity": "high", "wait": "0s" });
    edge.govern("gates", Some("shop"), gate).await;
    let own = edge.descriptor("shop/app", "application/x-thing.config+json", b"[]").await;
    let body = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": own, "layers": image.body["layers"] });
    edge.publish_json("shop/app", Some("thing"), body).await;
    assert_eq!(edge.get_as(&till(), "shop/app", "thing").await.status, 200);
    for who in [dev(), till()] {
        for (blob, status) in [(own["digest"].as_str().unwrap(), 200), (image.layer(), 403)] {
            assert_eq!(
                edge.send("GET", &format!("/v2/shop/app/blobs/{blob}"), &who, b"").await.status,
                status,
                "{blob}"
            );
        }
    }
}
