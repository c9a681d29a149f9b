//! A shop pulls from its hub and from an upstream, and can tell afterwards where each part came from.

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::mesh::{SOON, invite, said, setup, tags, until_administered};
use tests::node::TestNode;
use tests::{push, wait};

use super::{Edge, noise};

const API: &str = "/api/v2.0/mesh";

/// The newest download of a digest, once it has ended.
fn transfer(node: &TestNode, digest: &str) -> Value {
    wait::until("the end of a download", SOON, || {
        let newest = node.admin().get(&format!("{API}/node/transfers?digest={digest}")).expect(200).json();
        Some(newest["transfers"][0].clone()).filter(|it| it.is_object() && it["outcome"] != "running")
    })
}

#[test]
fn a_site_tells_where_each_part_came_from_and_why() {
    let mut far = TestNode::plain();
    let external = push::image(&far.admin(), "library/base", "v1", "far");
    let mut hub = Edge::with(setup(None), &far.registry().address(), None, &[]).node;
    let hub_name = said(&hub, &["mesh", "sites"])[0]["site"].clone();
    let shop = Edge { node: TestNode::with(setup(Some(invite(&hub, "shop", &["--authority"])))) };
    // Too large to come with their manifest.
    let (sbom, layer) = (json!({ "packages": "x".repeat(100_000) }).to_string().into_bytes(), noise(200_000, 1));
    let config = br#"{"os":"linux"}"#;
    for bytes in [&config[..], &sbom, &layer] {
        push::blob(&hub.admin(), "library/app", bytes);
    }
    let mut manifest = push::image_manifest(config, &[&sbom, &layer]);
    manifest["layers"][0]["mediaType"] = json!("application/spdx+json");
    push::manifest(&hub.admin(), "library/app", "1", manifest.to_string().as_bytes()).expect(201);
    until_administered(&shop.node);
    wait::until("the tag", SOON, || (tags(&shop.node, "library/app") == ["1"]).then_some(()));

    // Viewing an image fetches the manifest, the configuration and the opened document, and no other layer.
    let image = format!("{API}/projects/library/repositories/app/artifacts/1");
    assert_eq!(shop.web().get(&format!("{image}/documents/{}", digest_of(&sbom))).expect(200).body, sbom);
    let came = transfer(&shop.node, &digest_of(&sbom));
    assert_eq!((&came["image"], &came["size"]), (&json!("library/app:1"), &json!(sbom.len())), "{came}");
    assert_eq!(came["tried"][0]["source"], hub_name);
    assert_eq!(came["tried"][0]["outcome"], format!("sent {}", base::typed_size::rounded_size(sbom.len() as u64)));
    let reasons = ["The image was pushed there.", "It announced that it holds the image."];
    assert!(reasons.contains(&came["origin"]["reason"].as_str().unwrap()), "{came}");
    for (web, name) in [(shop.node.admin(), &hub_name), (shop.web(), &Value::Null)] {
        let contents = web.get(&format!("{image}/contents")).expect(200).json();
        assert_eq!(contents["config"]["text"], r#"{"os":"linux"}"#);
        let [opened, other] = [0, 1].map(|at| &contents["layers"][at]);
        assert_eq!((&opened["origin"]["kind"], &opened["origin"]["name"]), (&json!("site"), name));
        assert_eq!((&other["here"], &other["origin"]), (&json!(false), &Value::Null));
    }

    // The hub's administrator sees the shop's downloads from both kinds of source.
    shop.pull("hub/library/base", "v1");
    let base = digest_of(&external.layers[0]);
    assert_eq!(transfer(&shop.node, &base)["origin"]["name"], "there");
    let at_shop = |path: &str| hub.admin().send("GET", &format!("{API}{path}"), &[("Portolan-Site", "shop")], &[]);
    let listed = at_shop(&format!("/node/transfers?digest={base}")).expect(200).json();
    assert_eq!(listed["transfers"][0]["image"], "hub/library/base:v1");
    assert_eq!(at_shop("/upstreams").expect(200).json()[0]["misses"], 3);
    let library = at_shop("/node/usage").expect(200).json()["projects"][0].clone();
    let elsewhere = library["quota_used"].as_u64().unwrap() - library["stored"].as_u64().unwrap();
    assert_eq!(elsewhere, layer.len() as u64, "{library}");

    // Cut off, the shop still shows the image, and reports the sources that did not respond.
    hub.kill9();
    far.kill9();
    shop.web().get(&format!("{image}/contents")).expect(200);
    shop.web().get(&format!("/v2/library/app/blobs/{}", digest_of(&layer))).expect(503);
    let failed = transfer(&shop.node, &digest_of(&layer));
    assert_eq!((&failed["outcome"], &failed["tried"][0]["source"]), (&json!("failed"), &hub_name), "{failed}");
    let upstream = wait::until("a paused upstream", SOON, || {
        shop.web().get("/v2/hub/library/base/manifests/v2");
        let upstream = shop.node.admin().get(&format!("{API}/upstreams")).expect(200).json()[0].clone();
        upstream["paused_seconds"].is_u64().then_some(upstream)
    });
    assert_eq!(upstream["healthy"], false);
    assert!(upstream["problem"].as_str().unwrap().contains("can't be reached"), "{upstream}");
}
