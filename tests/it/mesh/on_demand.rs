//! A site that stores only the manifests of the images it uses: connected, and cut off.

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::APP;
use tests::mesh::on_demand::{REPOSITORIES, SIGNATURE, blob_at, counts, large, sign, until_in_step};
use tests::mesh::prune::stores;

use super::*;

/// Strips the ids and times that each site assigns locally from a response.
fn comparable(value: Value) -> Value {
    match value {
        Value::Object(mut fields) => {
            fields.retain(|key, _| !key.ends_with("id") && !key.ends_with("_time"));
            fields.into_iter().map(|(key, value)| (key, comparable(value))).collect()
        }
        Value::Array(items) => items.into_iter().map(comparable).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value,
    }
}

#[test]
fn a_connected_site_answers_like_the_site_that_has_the_images() {
    let hub = TestNode::with(setup(None));
    let mut sparing = setup(Some(invite(&hub, "shop", &["--authority"])));
    sparing.config.push_str("manifests = \"used\"\n");
    let shop = TestNode::with(sparing);
    let (there, here) = (hub.admin(), shop.admin());
    // Each request gets its own image, which no earlier request has fetched.
    let [signed, layered, mounted, tagged, copied, deleted, child, _] =
        ["signed", "layered", "mounted", "tagged", "copied", "deleted", "child", "shown"].map(|tag| large(&there, tag));
    for image in [&signed, &copied, &deleted] {
        sign(&there, image, "ci");
    }
    push::manifest(&there, APP, "index", push::index(&[&child.manifest]).to_string().as_bytes()).expect(201);
    let paged = ["old", "new"].map(|tag| push::image(&there, "library/paged", tag, tag));
    for name in ["typed", "kinds"] {
        push::image(&there, &format!("library/{name}"), "1", name);
    }
    until_administered(&shop);
    until_in_step(&shop, &hub);
    let alike = |target: &str| {
        let [expected, found] = [&there, &here].map(|web| web.get(target).expect(200));
        assert_eq!(found.header("x-total-count"), expected.header("x-total-count"), "{target}");
        assert_eq!(comparable(found.json()), comparable(expected.json()), "{target}");
    };
    let artifacts = format!("{REPOSITORIES}/app/artifacts");

    // From records alone.
    for target in [
        "/v2/_catalog",
        "/v2/library/app/tags/list",
        "/api/v2.0/search?q=app",
        "/api/v2.0/projects/library/summary",
        &format!("{REPOSITORIES}?sort=name"),
        &format!("{artifacts}/shown/tags"),
    ] {
        alike(target);
    }
    let head = shop.web().send("HEAD", &blob_at(&layered.layers[0]), &[], b"").expect(200);
    assert_eq!(head.header("content-length"), "100000");
    shop.web().get(&blob_at(&paged[0].config)).expect(404);
    let label = here.post_json("/api/v2.0/labels", &json!({ "name": "old", "scope": "g" })).expect(201);
    let label: u32 = label.header("location").rsplit('/').next().unwrap().parse().unwrap();
    here.post_json(&format!("{artifacts}/deleted/labels"), &json!({ "id": label })).expect(200);
    let before = counts(&shop)["manifests"].as_u64().unwrap();
    here.send("DELETE", &format!("{artifacts}/deleted"), &[], b"").expect(200);
    assert_eq!(counts(&shop)["manifests"], before - 2, "with its signature");
    assert_eq!(counts(&shop)["blobs"], 0, "nothing was fetched so far");
    until_in_step(&hub, &shop);

    // These fetch the content that they return.
    for target in [
        format!("/v2/{APP}/referrers/{}?artifactType={SIGNATURE}", signed.digest),
        format!("{artifacts}/shown"),
        format!("{artifacts}/index"),
        format!("{REPOSITORIES}/paged/artifacts?page_size=1"),
        format!("{REPOSITORIES}/typed/artifacts?q=type%3DIMAGE"),
        format!("{REPOSITORIES}/kinds/artifacts?q=artifact_type%3D~config"),
    ] {
        alike(&target);
    }
    assert_eq!(paged.map(|image| stores(&shop, &image.manifest)), [false, true]);
    // These two read the manifest too, which could name the images of a deployment.
    assert_eq!(said(&shop, &["mesh", "image", "library/app:index"])["incomplete"], json!(["shop"]));
    let why = shop.cli(&["why", "pull", "library/app:index"]).everything();
    assert!(why.contains("lacks 1 of the image's 4 parts: available from"), "{why}");
    assert_eq!(shop.web().get(&blob_at(&layered.layers[0])).expect(200).body, layered.layers[0]);
    wait::until("the manifest that pins the layer", SOON, || stores(&shop, &layered.manifest).then_some(()));
    let mount = format!("/v2/library/other/blobs/uploads/?from={APP}&mount={}", digest_of(&mounted.config));
    here.send("POST", &mount, &[], b"").expect(201);
    here.post_json(&format!("{artifacts}/{}/tags", tagged.digest), &json!({ "name": "again" })).expect(201);
    here.send("POST", &format!("{REPOSITORIES}/copy/artifacts?from={APP}:copied"), &[], b"").expect(201);
    assert!(stores(&shop, &tagged.layers[0]) && stores(&shop, &copied.layers[0]));
    let copies = here.get(&format!("/v2/library/copy/referrers/{}", copied.digest)).json();
    assert_eq!(copies["manifests"][0]["annotations"]["by"], "ci");
}
