//! A site that stores only the manifests of the images it uses: connected, and cut off.

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::APP;
use tests::mesh::on_demand::{REPOSITORIES, SIGNATURE, blob_at, counts, large, sign, until_in_step};
use tests::mesh::prune::{run, stores};
use tests::push::PushedImage;

use super::*;

#[virtual_fleet::test]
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

#[virtual_fleet::test]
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

#[virtual_fleet::test]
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
        tests::mesh::outcomes::agree(&hub, &plant);
        wait::until("all records", SOON, || {
            (counts(&hub)["tags"] == 1 && counts(&hub)["manifests"] == 1).then_some(())
        });
    }
}

#[virtual_fleet::test]
fn a_platform_is_stored_with_every_signed_index_above_it() {
    let hub = TestNode::with(setup(None));
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", &[]))));
    let web = hub.admin();
    let platform = large(&web, "one");
    let other = large(&web, "other");
    let index = |tag: &str, body: Value| {
        let manifest = body.to_string().into_bytes();
        push::manifest(&web, APP, tag, &manifest).expect(201);
        PushedImage { digest: digest_of(&manifest), manifest, config: Vec::new(), layers: Vec::new() }
    };
    let direct = index("direct", push::index(&[&platform.manifest, &other.manifest]));
    let inner = index("inner", push::index(&[&platform.manifest]));
    let mut nested = push::index(&[]);
    nested["manifests"] = json!([push::descriptor(push::INDEX, &inner.manifest)]);
    let outer = index("outer", nested);
    let signatures = [&direct, &outer].map(|index| sign(&web, index, "ci"));
    until_in_step(&shop, &hub);
    let states_at_shop = || {
        let holders = run(&hub, "mesh image library/app:one");
        let holder = holders["sites"].as_array().unwrap().iter().find(|it| it["site"] == "shop").unwrap();
        let explained = run(&hub, "why stored library/app:one --at shop");
        [holder["state"].clone(), explained["sites"][0]["held"].clone()]
    };

    shop.web().get("/v2/library/app/manifests/one").expect(200);
    shop.web().get(&blob_at(&platform.layers[0])).expect(200);
    shop.await_kept();
    assert_eq!(states_at_shop(), ["partly", "partly"]);

    run(&hub, "replication policy create one --project library --tag one --to shop");
    run(&hub, "rollout library/app:one --wait --timeout 120s");
    assert_eq!(states_at_shop(), ["whole", "whole"]);
    let manifests = [&direct, &inner, &outer].map(|index| &index.manifest);
    assert!(manifests.into_iter().chain(&signatures).all(|bytes| stores(&shop, bytes)));
    assert!(!stores(&shop, &other.layers[0]));
}
