//! A lost site is rebuilt from its peers.

use serde_json::json;
use tests::mesh::prune::{in_step, pull, push_layers, run, stores};

use super::*;

#[test]
fn a_new_machine_takes_the_place_of_a_lost_site_and_names_what_is_lost() {
    let hub = TestNode::with(setup(None));
    let mut shop = TestNode::with(setup(Some(invite(&hub, "shop", &["--label", "region=north", "--authority"]))));
    until_administered(&shop);
    let saved = push_layers(&shop, "library/own:saved", &["saved"], 100_000);
    let lost = push_layers(&shop, "library/own:lost", &["lost"], 100_000);
    let wanted = push_layers(&hub, "library/base:1", &["wanted"], 100_000);
    let other = push_layers(&hub, "library/other:1", &["other"], 100_000);
    pull(&hub, "library/own", &saved);
    in_step(&hub, &shop);
    run(&hub, "replication policy create north --repository base --to region=north");

    let refusal = hub.cli(&["mesh", "replace", "shop", "--yes"]).expect_failure();
    assert!(refusal.contains("the site shop is running"), "{refusal}");
    shop.kill9();
    // A token that got lost on its way is replaced too.
    run(&hub, "mesh replace shop");
    let token = run(&hub, "mesh replace shop")["token"].as_str().unwrap().to_owned();

    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let arguments = ["mesh", "rebuild", &token, "--data", data.to_str().unwrap(), "--output", "json"].map(String::from);
    let environment = [
        ("PORTOLAN__MESH__LISTEN", format!("127.0.0.1:{}", port::free())),
        ("PORTOLAN__HTTP__LISTEN", format!("127.0.0.1:{}", port::free())),
        ("PORTOLAN__STORAGE__REFUSE_UPLOADS_AT", "100".into()),
        ("PORTOLAN__STORAGE__KEEP_FREE", "1MiB".into()),
    ];
    let environment = environment.map(|(name, value)| (name.to_owned(), value));
    let rebuilt = tests::process::run(&tests::node::binary(), &arguments, &environment, None);
    assert_eq!(rebuilt.code(), Some(7), "{rebuilt:?}");
    let report: Value = serde_json::from_str(&rebuilt.stdout()).unwrap();
    let missing = json!([format!("library/own:lost@{}: no other site has it", lost.digest)]);
    assert_eq!((&report["images"], &report["missing"]), (&json!(2), &missing), "{report}");

    let new = TestNode::with(Setup { data: Some(data), ..setup(None) });
    assert!(stores(&new, &saved.layers[0]) && stores(&new, &wanted.layers[0]) && !stores(&new, &other.layers[0]));
    let sites = run(&hub, "mesh sites");
    let is_new = |site: &&Value| site["site"] == "shop" && site["standing"] == "in";
    let shown = sites.as_array().unwrap().iter().find(is_new).unwrap();
    assert_eq!((&shown["labels"], &shown["authority"]), (&json!({ "region": "north" }), &json!(true)));
}
