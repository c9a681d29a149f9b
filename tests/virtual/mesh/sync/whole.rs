//! Replicated images arrive complete and stay complete, whatever happens to others.

use serde_json::json;

use super::*;

#[virtual_fleet::test]
fn an_image_comes_with_its_platforms_and_later_signatures_and_is_repaired() {
    let hub = TestNode::with(setup(None));
    let (shop, web) = (join(&hub, "shop", &[]), hub.admin());
    let by_digest = |image: &PushedImage| drop(push::manifest(&web, APP, &image.digest, &image.manifest).expect(201));
    let [arm, amd] = ["arm64", "amd64"].map(|name| unpublished(&web, APP, name, 200_000));
    [&arm, &amd].into_iter().for_each(by_digest);
    let mut index = push::index(&[&arm.manifest, &amd.manifest]);
    for (at, architecture) in ["arm64", "amd64"].into_iter().enumerate() {
        index["manifests"][at]["platform"] = json!({ "os": "linux", "architecture": architecture });
    }
    let index = index.to_string().into_bytes();
    push::manifest(&web, APP, "1", &index).expect(201);
    run(&hub, "replication policy create arm --to shop --repository app --platform linux/arm64");
    assert_eq!(settled(&hub, "arm")[0]["held"], 1);
    assert!(stores(&shop, &arm) && !blob_file(&shop, &amd.layers[0]).exists());

    // `--wait` is not satisfied by what was true before the push.
    let mut sbom = unpublished(&web, APP, "sbom", 200_000);
    let mut body: Value = serde_json::from_slice(&sbom.manifest).unwrap();
    body["subject"] = push::descriptor(push::MANIFEST, &arm.manifest);
    sbom.manifest = body.to_string().into_bytes();
    sbom.digest = digest_of(&sbom.manifest);
    by_digest(&sbom);
    settled(&hub, "arm");
    assert!(stores(&shop, &sbom));
    let signature = image(&web, APP, &format!("{}.sig", digest_of(&index).replace(':', "-")), 200_000);
    assert!(settled(&hub, "arm")[0]["wanted"] == 1 && stores(&shop, &signature));

    std::fs::write(blob_file(&shop, &arm.layers[0]), vec![0; 200_000]).unwrap();
    shop.cli(&["scrub"]);
    settled(&hub, "arm");
    assert!(std::fs::read(blob_file(&shop, &arm.layers[0])).unwrap() == arm.layers[0]);

    let logs = wait::until("a job that has ended", SOON, || {
        let jobs = run(&shop, "job list replicate");
        let first = jobs.as_array()?.iter().rfind(|job| job["state"] == "succeeded")?.clone();
        Some(shop.cli(&["job", "log", first["id"].as_str()?]).stdout())
    });
    assert!(logs.contains("library/app:1@sha256:") && logs.contains("complete"), "{logs}");
    for node in [&hub, &shop] {
        assert_eq!(metric(node, "manifests_served_total") + metric(node, "blobs_served_total"), 0);
    }

    // Only what was pulled is completed.
    let [used, unused] = ["used", "unused"].map(|tag| image(&web, "library/tools", tag, 200_000));
    run(&hub, "replication policy create used --to shop --repository tools --mode on-pull");
    assert_eq!(settled(&hub, "used")[0]["wanted"], 0);
    shop.web().get("/v2/library/tools/manifests/used").expect(200);
    assert!(settled(&hub, "used")[0]["held"] == 1 && stores(&shop, &used) && !stores(&shop, &unused));
}

#[virtual_fleet::test]
fn one_platform_of_an_index_comes_with_the_later_signature_of_that_index() {
    let hub = TestNode::with(setup(None));
    let shop = join(&hub, "shop", &[]);
    let web = hub.admin();
    let arm = image(&web, APP, "1-arm", 200_000);
    let amd = image(&web, APP, "1-amd", 200_000);
    let index = push::index(&[&arm.manifest, &amd.manifest]).to_string().into_bytes();
    push::manifest(&web, APP, "1", &index).expect(201);
    run(&hub, "replication policy create arm --to shop --repository app --tag 1-arm");
    assert_eq!(settled(&hub, "arm")[0]["held"], 1);

    let signature = image(&web, APP, &format!("{}.sig", digest_of(&index).replace(':', "-")), 200_000);
    assert_eq!(settled(&hub, "arm")[0]["held"], 1);
    assert!(stores(&shop, &signature));
    assert!(!blob_file(&shop, &amd.layers[0]).exists());
}

#[virtual_fleet::test]
fn an_image_that_nobody_has_blocks_no_other_and_private_names_stay_private() {
    let hub = TestNode::with(setup(None));
    let web = hub.admin();
    push::project(&web, "shop", false);
    push::project(&web, "secret", false);
    let mut cramped = setup(Some(invite(&hub, "till", &["--project", "shop"])));
    cramped.environment.push(("PORTOLAN__STORAGE__REFUSE_UPLOADS_AT".into(), "1".into()));
    let mut till = TestNode::with(cramped);
    let (older, lost) = (image(&web, "shop/app", "older", 200_000), image(&web, "shop/app", "lost", 200_000));
    let hidden = image(&web, "secret/plans", "hidden", 200_000);
    for image in [&lost, &hidden] {
        std::fs::write(blob_file(&hub, &image.layers[0]), vec![0; 200_000]).unwrap();
    }
    hub.cli(&["scrub"]);
    run(&hub, "replication policy create all");
    assert_eq!(until_state(&hub, "all", "till", "disk_full")["month_bytes"], 0);
    till.stop();
    till.setup_mut().environment.pop();
    till.restart();
    let row = until_row(&hub, "all", "till", |row| row["state"] == "no_source" && row["held"] == 1);
    assert!(row["wanted"] == 2 && row["lagging"][0]["tag"] == "lost" && row["last_error"].is_string(), "{row}");
    assert!(stores(&till, &older));
    let name = run(&hub, "replication policy status")["policies"][0]["sites"][0]["site"].as_str().unwrap().to_owned();
    assert!(until_state(&hub, "all", &name, "no_source").to_string().contains("secret/plans"));
    let seen = wait::until("the answer of the hub", SOON, || {
        let seen = run(&till, "replication policy status");
        (seen["policies"][0]["sites"][0]["current"] == true).then_some(seen)
    });
    assert_eq!(seen["policies"][0]["sites"][0]["wanted"], 2, "{seen}");
    let told = format!("{seen} {} {}", hub.web().get("/metrics").text(), till.log());
    assert!(!told.contains("secret/") && !told.contains(&hidden.digest), "{told}");

    // The bytes return without any new record.
    push::blob(&web, "shop/app", &lost.layers[0]);
    until_state(&hub, "all", "till", "complete");
    assert!(stores(&till, &lost));
}
