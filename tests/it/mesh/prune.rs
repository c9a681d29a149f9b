//! Pruning on real nodes: bytes are deleted only if another site has promised to keep them.

use serde_json::json;
use tests::mesh::APP;
use tests::mesh::prune::{in_step, lean, prune, pull, push_layers, run, stores, two_sites};

use super::*;

#[test]
fn a_site_prunes_what_another_keeps_and_that_one_keeps_its_promise_through_a_crash() {
    let (mut hub, shop) = two_sites();
    let kept = push_layers(&hub, "library/app:keep", &["base", "kept"], 100_000);
    let old = push_layers(&hub, "library/app:old", &["base", "old"], 100_000);
    let only = push_layers(&shop, "library/app:only", &["only here"], 100_000);
    pull(&shop, APP, &kept);
    pull(&shop, APP, &old);
    lean(&shop, "lean-shop");
    in_step(&hub, &shop);
    let used = |node: &TestNode| node.admin().get("/api/v2.0/projects/library/summary").json()["quota"]["used"].clone();
    let before = used(&shop);
    assert!(before["storage"].as_u64() > Some(400_000), "{before}");

    assert_eq!(run(&shop, "job run prune --wait")["result"]["pruned"], 0, "what was pulled today stays");
    assert_eq!(prune(&shop), json!({ "pruned": 1, "bytes": 100_000, "too_few_copies": 1, "promised": 0 }));
    assert!(!stores(&shop, &old.layers[1]));
    assert!(kept.layers.iter().chain(&only.layers).all(|layer| stores(&shop, layer)));
    assert_eq!((used(&shop), used(&hub)), (before.clone(), before));
    assert_eq!(tags(&shop, APP), ["keep", "old", "only"]);
    assert_eq!(run(&shop, "mesh image library/app:old")["incomplete"], json!(["shop"]));
    wait::until("the audit event", SOON, || {
        let log = shop.cli(&["audit", "export"]).stdout();
        log.contains("pruned_bytes").then_some(())
    });
    pull(&shop, APP, &old);

    // The shop has the image again and would promise to keep it, but the hub's own promise comes first.
    hub.kill9();
    hub.restart();
    lean(&hub, "lean-hub");
    assert_eq!(prune(&hub), json!({ "pruned": 0, "bytes": 0, "too_few_copies": 0, "promised": 1 }));
    assert!(stores(&hub, &old.layers[1]));
}
