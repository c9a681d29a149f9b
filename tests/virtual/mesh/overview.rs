//! The console's overview of a mesh: problems, links, and each site's missing images.

use serde_json::json;
use tests::mesh::overview::{get, problems, text, until_links, until_problem};

use super::*;

/// Returns a site's missing images as `repository:tag state`, sorted.
fn lacks(node: &TestNode, site: &str) -> Vec<String> {
    let line = |image: &Value| format!("{}:{} {}", text(image, "repository"), text(image, "tag"), text(image, "state"));
    let answer = get(node, &format!("missing?site={site}"));
    let mut lines: Vec<String> = answer["images"].as_array().unwrap().iter().map(line).collect();
    lines.sort();
    lines
}

fn until_lacks(node: &TestNode, site: &str, lines: &[&str]) {
    let found = wait::within(SOON, || (lacks(node, site) == lines).then_some(()));
    assert!(found.is_some(), "{site} lacks {:?}, not {lines:?}", lacks(node, site));
}

/// Pushes an image whose layer is too large to come with its manifest. Returns the digests of config and layer.
fn push_image(node: &TestNode, repository: &str, tag: &str) -> [String; 2] {
    let config = json!({ "of": repository, "tag": tag }).to_string().into_bytes();
    let (web, layer) = (node.admin(), config.repeat(5000));
    let digests = [&config, &layer].map(|bytes| push::blob(&web, repository, bytes));
    push::manifest(&web, repository, tag, push::image_manifest(&config, &[&layer]).to_string().as_bytes()).expect(201);
    digests
}

fn pull_blob(node: &TestNode, digest: &str) {
    node.web().get(&format!("/v2/library/app/blobs/{digest}")).expect(200);
}

#[virtual_fleet::test]
fn a_site_that_stops_is_found_with_its_cause_and_with_what_it_misses() {
    let first = TestNode::with(setup(None));
    let mut second = TestNode::with(setup(Some(invite(&first, "shop-2", &["--authority"]))));
    let mut third = TestNode::with(setup(Some(invite(&first, "shop-3", &["--project", "library"]))));
    for node in [&first, &second, &third] {
        knows_three(node);
    }
    until_administered(&second);
    assert_eq!(problems(&first, "site_away"), [Value::Null; 0]);
    assert_eq!(problems(&first, "root_key")[0]["severity"], "notice");

    // Each link once, also that between the two shops, and also at a site that is no authority.
    for link in until_links(&first, 3, &[]) {
        assert_eq!(link["path"], "quic");
        assert!(link["round_trip_micros"].as_u64() > Some(0) && link["loss"].is_number(), "{link}");
        assert!(link["since"].as_u64().unwrap() <= link["measured"].as_u64().unwrap(), "{link}");
    }
    wait::until("the links at the third site", SOON, || {
        let answer = first.admin().send("GET", "/api/v2.0/mesh/links", &[("Portolan-Site", "shop-3")], &[]);
        let answer = answer.expect(200).json();
        (answer["links"].as_array()?.len() == 3 && answer["silent"] == json!([])).then_some(())
    });

    // An image arrives part by part.
    push::project(&first.admin(), "plant", false);
    push_image(&first, "plant/press", "1");
    let [config, layer] = push_image(&first, "library/app", "1");
    assert_eq!(lacks(&first, "shop-3"), ["library/app:1 not_pulled", "plant/press:1 not_for_site"]);
    wait::until("the manifest", SOON, || (third.web().get("/v2/library/app/manifests/1").status == 200).then_some(()));
    pull_blob(&third, &config);
    until_lacks(&first, "shop-3", &["library/app:1 partly", "plant/press:1 not_for_site"]);
    pull_blob(&third, &layer);
    until_lacks(&first, "shop-3", &["plant/press:1 not_for_site"]);
    // An authority fetches every manifest with its small blobs.
    until_lacks(&second, "shop-2", &["library/app:1 partly", "plant/press:1 partly"]);
    push_image(&second, "library/app", "own");
    wait::until("the shop's push", SOON, || (tags(&first, "library/app").len() == 2).then_some(()));

    // A site is shut down.
    second.stop();
    let away = until_problem(&first, "site_away", "shut down");
    assert_eq!((text(&away, "site"), text(&away, "command")), ("shop-2", "portolan mesh ping shop-2"));
    until_links(&first, 1, &["shop-2"]);
    let [_, late_layer] = push_image(&first, "library/app", "2");
    // The site may have dropped even its own push since, and no report says otherwise.
    assert_eq!(
        lacks(&first, "shop-2"),
        ["library/app:1 unknown", "library/app:2 not_received", "library/app:own unknown", "plant/press:1 unknown"]
    );
    let missing = get(&first, "missing?site=shop-2");
    let pushed = |index: usize| missing["images"][index]["pushed"].as_u64();
    assert_eq!(missing["reachable"], false);
    assert!(pushed(1) < away["since"].as_u64() && away["since"].as_u64() < pushed(0), "{away} {missing}");

    // It comes back, and another crashes.
    second.setup_mut().environment.clear();
    second.restart();
    until_links(&first, 3, &[]);
    assert_eq!(problems(&first, "site_away"), [Value::Null; 0]);
    // The authority becomes the second copy of the images that only one site has.
    until_lacks(&first, "shop-2", &["library/app:1 partly"]);
    let hex = late_layer.trim_start_matches("sha256:");
    assert!(second.data().join("blobs/sha256").join(&hex[..2]).join(hex).exists());
    third.kill9();
    let away = until_problem(&first, "site_away", "nobody answers (quic:127.0.0.1:");
    assert!(away["site"] == "shop-3" && text(&away, "cause").contains("broke without notice"), "{away}");

    // With both gone without notice, the fault is more likely here.
    second.kill9();
    until_problem(&first, "cut_off", "2 sites can't be reached");
    assert_eq!(problems(&first, "site_away"), [Value::Null; 0]);
}

#[virtual_fleet::test]
fn a_clock_that_is_ahead_is_seen_from_another_site() {
    let first = TestNode::with(setup(None));
    let _shop = TestNode::with(Setup { skew: 330, ..setup(Some(invite(&first, "shop", &[]))) });
    let clock = wait::until("the clock", SOON, || problems(&first, "clock").pop());
    assert_eq!((text(&clock, "site"), text(&clock, "severity")), ("shop", "warning"));
    assert!(text(&clock, "summary").ends_with("min ahead."), "{clock}");
}
