//! Residency: every way by which bytes could reach a site outside the allowed regions, with the bytes counted on its link.

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::prune::{in_step, prune, pull, push_layers, run, stores};
use tests::mesh::{SOON, tags, until_administered};
use tests::net::{Network, Shape, Way};
use tests::web::Answer;
use tests::{push, wait};

use super::Site;

const APP: &str = "library/eu-app";
const API: &str = "/api/v2.0/projects/library/repositories";
const LAYER: usize = 2_000_000;

#[track_caller]
fn is_refused(way: &str, answer: &Answer) {
    let text = answer.text();
    assert!(
        answer.status == 403 && text.contains("eu-only") && text.contains("region eu"),
        "{way}: {} {text}",
        answer.status
    );
}

#[test]
fn no_byte_reaches_a_site_outside_the_allowed_regions() {
    let network = Network::new(29);
    let host = || network.host(Shape::delayed(0));
    // The first site has no region. As an authority it would fetch every manifest.
    let far = Site::first(host());
    let [paris, lyon] =
        ["paris", "lyon"].map(|name| Site::joined(&far, name, host(), &["--authority", "--label", "region=eu"]));
    until_administered(&paris.node);
    until_administered(&lyon.node);
    let before = push_layers(&far.node, "library/eu-app:before", &["pushed before the policy"], 1000);
    run(&far.node, "project edit library --sparse true");
    in_step(&far.node, &paris.node);
    run(&far.node, "replication policy create eu-only --repository eu-* --to paris --tag none --allowed-region eu");
    in_step(&far.node, &paris.node);
    in_step(&far.node, &lyon.node);

    let received = || far.host.link().counts(Way::Down).bytes;
    let start = received();
    let image = push_layers(&paris.node, "library/eu-app:1", &["resident"], LAYER);
    let layer = digest_of(&image.layers[0]);
    pull(&lyon.node, APP, &image);
    far.has_tags(APP, &["1", "before"]);

    let (external, inside) = (far.node.admin(), paris.node.admin());
    let (v2, artifact) = (format!("/v2/{APP}"), format!("{API}/eu-app/artifacts/1"));
    for (way, method, target) in [
        ("pull", "GET", format!("{v2}/manifests/1")),
        ("layer", "GET", format!("{v2}/blobs/{layer}")),
        ("earlier manifest", "GET", format!("{v2}/manifests/before")),
        ("earlier layer", "GET", format!("{v2}/blobs/{}", digest_of(&before.layers[0]))),
        ("referrers", "GET", format!("{v2}/referrers/{}?artifactType=a/b", image.digest)),
        ("upload", "POST", format!("{v2}/blobs/uploads/")),
        ("push", "PUT", format!("{v2}/manifests/2")),
        ("copy", "POST", format!("{API}/free/artifacts?from={APP}:1")),
        ("build history", "GET", format!("{artifact}/additions/build_history")),
    ] {
        is_refused(way, &external.send(method, &target, &[], b""));
    }
    is_refused("new tag", &external.post_json(&format!("{artifact}/tags"), &json!({ "name": "2" })));
    assert!(far.node.cli(&["prefetch", "library/eu-app:1"]).expect_failure().contains("eu-only"));
    let contents = "/api/v2.0/mesh/projects/library/repositories/eu-app/artifacts/1/contents";
    for target in [&format!("{artifact}/additions/build_history"), &artifact, contents] {
        inside.get(target).expect(200);
        is_refused(target, &external.send("GET", target, &[("Portolan-Site", "paris")], b""));
    }
    for target in ["findings", "findings/summary", "dry-run"]
        .map(|end| format!("mesh/projects/library/{end}"))
        .into_iter()
        .chain(["security/vul".into(), "security/summary".into()])
    {
        let refused =
            external.send("GET", &format!("/api/v2.0/{target}"), &[("Portolan-Site", "paris")], b"").expect(403);
        assert!(refused.text().contains("region"), "{target}");
    }
    let search = "/api/v2.0/mesh/search?q=type:image";
    inside.get(search).expect(200);
    external.send("GET", search, &[("Portolan-Site", "paris")], b"").expect(403);
    assert!(!external.get(search).text().contains(APP));

    // The sending sites refuse too: when queried anyway, they do not even admit to having it.
    assert_eq!(run(&far.node, "mesh image library/eu-app:1")["complete"], json!([]));
    assert_eq!(run(&paris.node, "mesh image library/eu-app:1")["complete"], json!(["lyon", "paris"]));

    // A manifest in a free repository that only names the digests gets nothing, inside or outside.
    let bait = push::image_manifest(&image.config, &[&image.layers[0]]);
    push::manifest(&external, "library/bait", "1", format!("{bait} ").as_bytes()).expect(201);
    paris.has_tags("library/bait", &["1"]);
    inside.get("/v2/library/bait/manifests/1").expect(200);
    for web in [&inside, &external] {
        assert_ne!(web.get(&format!("/v2/library/bait/blobs/{layer}")).status, 200);
    }

    // Inside the region, bytes enter no repository that could take them out.
    is_refused("copy inside", &inside.send("POST", &format!("{API}/free/artifacts?from={APP}:1"), &[], b""));
    inside.send("POST", &format!("{API}/eu-copy/artifacts?from={APP}:1"), &[], b"").expect(201);
    for (to, status) in [("free", 202), ("eu-mount", 201)] {
        inside
            .send("POST", &format!("/v2/library/{to}/blobs/uploads/?mount={layer}&from={APP}"), &[], b"")
            .expect(status);
    }

    // Lists come from records, also for the manifest that the site still has. Other repositories travel as before.
    assert_eq!(external.get(&format!("{API}/eu-app/artifacts/before")).expect(200).json()["type"], "UNKNOWN");
    for (query, length) in [("", 2), ("?q=type%3DIMAGE", 0)] {
        let listed = external.get(&format!("{API}/eu-app/artifacts{query}")).expect(200).json();
        assert_eq!(listed.as_array().unwrap().len(), length, "{listed}");
    }
    let free = push_layers(&paris.node, "library/free:1", &["free"], 1000);
    wait::until("the manifest that may travel", SOON, || stores(&far.node, &free.config).then_some(()));
    assert!(![&image.manifest, &image.config, &image.layers[0]].iter().any(|part| stores(&far.node, part)));
    let crossed = received() - start;
    assert!(crossed < LAYER as u64 / 4, "{crossed} bytes reached the site");
    let is_complaint = |line: &str| line.contains("WARN") && line.contains("eu-") && !line.contains("prefetch");
    assert!(!far.node.log().lines().any(is_complaint), "{}", far.node.log());

    // Its earlier copy stays until a site in the region has one.
    run(&far.node, "replication policy edit eu-only --prune-copies true");
    assert!(prune(&far.node)["too_few_copies"].as_u64() > Some(0) || stores(&lyon.node, &before.layers[0]));
    pull(&paris.node, APP, &before);
    wait::until("the earlier layer to go", SOON, || {
        prune(&far.node);
        (!stores(&far.node, &before.layers[0])).then_some(())
    });
    assert_eq!(tags(&far.node, APP), ["1", "before"]);

    // Without the policy, the same counter sees the layer.
    run(&far.node, "replication policy delete eu-only");
    pull(&far.node, APP, &image);
    assert!(received() - start > crossed + LAYER as u64);
}
