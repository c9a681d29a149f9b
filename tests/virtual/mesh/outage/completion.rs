//! The site fetches the layers that a pull left out, and calls an image complete only if a machine could run it.

use super::*;

/// Fetches the manifest and the last layer, as a runtime does that has the others.
fn pull_top_layer(node: &TestNode, repository: &str, image: &PushedImage) {
    wait::until("the tag", SOON, || {
        (node.web().get(&format!("/v2/{repository}/manifests/latest")).status == 200).then_some(())
    });
    node.web().get(&format!("/v2/{repository}/blobs/{}", digest_of(image.layers.last().unwrap()))).expect(200);
}

#[virtual_fleet::test]
fn the_rest_of_a_pull_waits_for_the_window_and_outlives_a_crash() {
    let mut sites = Sites::start();
    let Sites { hub, shop } = &sites;
    push::project(&hub.admin(), "lazy", true);
    run(hub, "project edit lazy --set complete_pulls=false");
    run(
        hub,
        &format!(
            "replication policy create nights --repository app --tag v* --to shop --window {}",
            closed_window(hub)
        ),
    );
    let [app, lazy, read] = ["library/app", "lazy/app", "library/read"]
        .map(|name| image(hub, name, "latest", &[name, &format!("{name} top")]));
    sites.sync();
    shop.web().get("/v2/library/read/manifests/latest").expect(200);
    pull_top_layer(shop, "lazy/app", &lazy);
    pull_top_layer(shop, "library/app", &app);
    let waits = |shop: &TestNode| {
        let status = run(shop, "status")["node"]["outage"].clone();
        (status["incomplete_images"] == 1 && status["incomplete"][0]["obstacle"] == "waiting for its window")
            .then_some(())
    };
    wait::until("the closed window", SOON, || waits(shop));
    assert_eq!(run(shop, "why pull library/app:latest")["is_whole"], false);
    sites.shop.kill9();
    sites.shop.restart();
    let Sites { hub, shop } = &sites;
    wait::until("the entry after the crash", SOON, || waits(shop));
    assert!(!stores(shop, &app.layers[0]));

    run(hub, "replication policy edit nights --window 00:00-24:00 --monthly-bytes 1GB");
    until_stored(shop, &app);
    sites.until_complete();
    assert_eq!(
        run(hub, "replication policy status nights --wait --timeout 2m")["policies"][0]["sites"][0]["month_bytes"],
        LAYER
    );
    assert!(!stores(shop, &lazy.layers[0]) && !stores(shop, &read.layers[0]));
}

#[virtual_fleet::test]
fn the_window_of_a_site_holds_back_everything_but_a_pull() {
    let sites = Sites::start();
    let Sites { hub, shop } = &sites;
    run(hub, &format!("mesh label shop window={} rate=80Mbit/s", closed_window(hub)));
    sites.sync();
    run(hub, "replication policy create always --repository sent --to shop");
    let [sent, pulled] =
        ["library/sent", "library/pulled"].map(|name| image(hub, name, "latest", &[name, &format!("{name} top")]));
    sites.sync();
    pull_top_layer(shop, "library/pulled", &pulled);
    wait::until("the closed window", SOON, || {
        let rest = run(shop, "status")["node"]["outage"]["incomplete"][0]["obstacle"].clone();
        let policy = run(hub, "replication policy status always")["policies"][0]["sites"][0]["state"].clone();
        (rest == "waiting for its window" && policy == "waiting_for_window").then_some(())
    });
    assert!(!stores(shop, &sent.layers[0]) && !stores(shop, &pulled.layers[0]));
    run(hub, "mesh label shop window=");
    until_stored(shop, &sent);
    until_stored(shop, &pulled);
}

#[virtual_fleet::test]
fn only_the_request_of_a_layer_completes_an_image() {
    let sites = Sites::start();
    let Sites { hub, shop } = &sites;
    // The children whose manifest and configuration the client fetches, and whether it fetches the first one's layer.
    for (name, read, pulls) in [("ctr", 3, true), ("inspect", 1, false)] {
        let (_, children) = index(hub, &format!("library/{name}"), "1", name, &["amd64", "arm64", "s390x"]);
        sites.sync();
        let get = |path: String| drop(shop.web().get(&format!("/v2/library/{name}/{path}")).expect(200));
        get("manifests/1".into());
        children[..read].iter().for_each(|child| get(format!("manifests/{}", child.digest)));
        children[..read].iter().for_each(|child| get(format!("blobs/{}", digest_of(&child.config))));
        if pulls {
            get(format!("blobs/{}", digest_of(&children[0].layers[0])));
        }
        sites.until_complete();
        let stored: Vec<_> = children.iter().map(|child| stores(shop, &child.layers[0])).collect();
        assert_eq!(stored, [pulls, false, false], "{name}");
    }
}
