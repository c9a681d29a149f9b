//! A site that stores only the manifests of the images it uses: connected, and cut off.

use serde_json::json;
use tests::image::digest_of;
use tests::push::PushedImage;
use tests::web::Web;

use super::prune::stores;
use super::*;

const APP: &str = "library/app";
const REPOSITORIES: &str = "/api/v2.0/projects/library/repositories";
const SIGNATURE: &str = "application/vnd.example.signature";

fn counts(node: &TestNode) -> Value {
    said(node, &["status"])["node"]["counts"].clone()
}

fn until_in_step(node: &TestNode, hub: &TestNode) {
    let all = counts(hub);
    wait::until("all records", SOON, || {
        let here = counts(node);
        (here["manifests"] == all["manifests"] && here["tags"] == all["tags"]).then_some(())
    });
}

/// Pushes an image whose layer is too large to come with its manifest.
fn large(web: &Web, tag: &str) -> PushedImage {
    let config = json!({ "os": "linux", "tag": tag }).to_string().into_bytes();
    let layer: Vec<u8> = tag.bytes().cycle().take(100_000).collect();
    push::blob(web, APP, &config);
    push::blob(web, APP, &layer);
    let manifest = push::image_manifest(&config, &[&layer]).to_string().into_bytes();
    push::manifest(web, APP, tag, &manifest).expect(201);
    PushedImage { digest: digest_of(&manifest), manifest, config, layers: vec![layer] }
}

/// Pushes a referrer; returns its payload.
fn sign(web: &Web, image: &PushedImage, by: &str) -> Vec<u8> {
    let payload = format!("{by} signs {}", image.digest).into_bytes();
    push::blob(web, APP, &payload);
    let mut body = push::image_manifest(&payload, &[]);
    body["subject"] = push::descriptor(push::MANIFEST, &image.manifest);
    body["artifactType"] = SIGNATURE.into();
    body["annotations"] = json!({ "by": by });
    let body = body.to_string().into_bytes();
    push::manifest(web, APP, &digest_of(&body), &body).expect(201);
    payload
}

fn blob_at(bytes: &[u8]) -> String {
    format!("/v2/{APP}/blobs/{}", digest_of(bytes))
}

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
    assert_eq!(said(&shop, &["mesh", "image", "library/app:index"])["incomplete"], json!(["shop"]));
    let why = shop.cli(&["why", "pull", "library/app:index"]).everything();
    assert!(why.contains("lacks 4 of the image's 4 parts: available from"), "{why}");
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

#[test]
fn manifests_that_went_with_their_site_are_unknown_and_block_no_referrers() {
    let mut sparing = setup(None);
    sparing.config.push_str("manifests = \"used\"\n");
    let hub = TestNode::with(sparing);
    let mut van = TestNode::with(setup(Some(invite(&hub, "van", &["--authority"]))));
    until_administered(&van);
    wait::until("the project", SOON, || (van.admin().get(REPOSITORIES).status == 200).then_some(()));
    let image = large(&van.admin(), "1");
    sign(&van.admin(), &image, "ci");
    until_in_step(&hub, &van);
    van.stop();
    hub.cli(&["mesh", "remove", "van", "--yes", "--force"]).expect_success();
    let referrers = format!("/v2/{APP}/referrers/{}", image.digest);
    wait::until("the referrers", SOON, || (hub.web().get(&referrers).status == 200).then_some(()));
    assert_eq!(hub.web().get(&referrers).json()["manifests"], json!([]));
    let unknown = hub.web().get("/v2/library/app/manifests/1").expect(404).json();
    assert_eq!(unknown["errors"][0]["code"], "MANIFEST_UNKNOWN");
}

#[test]
fn a_site_that_is_cut_off_serves_its_images_with_their_signatures_and_admits_the_others() {
    let mut hub = TestNode::with(setup(None));
    let mut office = TestNode::with(setup(Some(invite(&hub, "office", &["--authority"]))));
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", &[]))));
    let (there, here) = (hub.admin(), shop.web());
    let [used, unused] = ["used", "unused"].map(|tag| large(&there, tag));
    let [earlier, unwanted] = [&used, &unused].map(|image| sign(&there, image, "ci"));
    until_in_step(&shop, &hub);
    here.get("/v2/library/app/manifests/used").expect(200);
    here.get(&blob_at(&used.layers[0])).expect(200);
    let later = sign(&there, &used, "release");
    let cosign_tag = format!("{}.sig", used.digest.replace(':', "-"));
    let cosign = push::image(&there, APP, &cosign_tag, "cosign");
    let kept = [&used.config, &used.layers[0], &earlier, &later, &cosign.layers[0]];
    wait::until("the signatures", SOON, || kept.iter().all(|blob| stores(&shop, blob)).then_some(()));
    wait::until("the authority's copy", SOON, || stores(&office, &unused.config).then_some(()));
    assert!(![&unused.manifest, &unused.config, &unwanted].iter().any(|bytes| stores(&shop, bytes)));

    hub.stop();
    office.stop();
    for blob in kept {
        assert_eq!(here.get(&blob_at(blob)).expect(200).body, *blob);
    }
    let referrers = here.get(&format!("/v2/{APP}/referrers/{}?artifactType={SIGNATURE}", used.digest)).json();
    assert_eq!(referrers["manifests"].as_array().unwrap().len(), 2);
    for (target, status) in [
        (format!("/v2/{APP}/manifests/used"), 200),
        (format!("/v2/{APP}/manifests/{cosign_tag}"), 200),
        (format!("/v2/{APP}/manifests/unused"), 503),
        (format!("/v2/{APP}/manifests/never"), 404),
        (format!("/v2/{APP}/referrers/{}", unused.digest), 503),
        (format!("{REPOSITORIES}/app/artifacts?q=type%3DIMAGE"), 503),
    ] {
        assert_eq!(here.get(&target).status, status, "{target}");
    }
    let listed = here.get(&format!("{REPOSITORIES}/app/artifacts")).expect(200).json();
    assert_eq!([&listed[0]["type"], &listed[1]["type"]], ["UNKNOWN", "IMAGE"]);
    assert_eq!(listed[0]["size"], unused.manifest.len() + unused.config.len() + 100_000);

    // The authority has the second copy.
    office.setup_mut().environment.clear();
    office.restart();
    wait::until("the manifest", SOON, || (here.get("/v2/library/app/manifests/unused").status == 200).then_some(()));
}

#[test]
fn an_undelete_says_when_the_site_lacks_layers() {
    let hub = TestNode::with(setup(None));
    let plant = TestNode::with(setup(Some(invite(&hub, "plant", &["--authority"]))));
    let image = large(&hub.admin(), "1");
    // A delete removes only the tags that its site has seen.
    wait::until("the tag", SOON, || (tags(&plant, APP) == ["1"]).then_some(()));
    let (name, path) = (format!("{APP}@{}", image.digest), format!("/v2/{APP}/manifests/{}", image.digest));
    for (node, lacks_layers) in [(&plant, true), (&hub, false)] {
        wait::until("the manifest", SOON, || (node.web().get(&path).status == 200).then_some(()));
        node.cli(&["artifact", "delete", &name, "--yes"]).expect_success();
        let output = node.cli(&["recycle-bin", "restore", &name]).expect_success().everything();
        assert_eq!(output.contains("this site lacks"), lacks_layers, "{output}");
        wait::until("all records", SOON, || {
            (counts(&hub)["tags"] == 0 && counts(&hub)["manifests"] == 1).then_some(())
        });
    }
}
