//! One audit log for all sites.

use serde_json::json;
use tests::mesh::accounts::{PILOT, appoint, enrol};
use tests::mesh::cli;
use tests::mesh::overview::get;
use tests::mesh::problems::join;
use tests::mesh::sync::run;

use super::*;

#[virtual_fleet::test]
fn changes_reach_the_authorities_and_outlive_their_site() {
    let mut hub = TestNode::with(setup(None));
    run(&hub, "project create team");
    enrol(&hub.admin(), "ann");
    appoint(&hub.admin(), "team", "ann", 1);
    let (depot, mut shop) = (join(&hub, "depot", &["--authority"]), join(&hub, "shop", &["--label", "tier=a"]));
    until_administered(&depot);
    wait::until("the project", SOON, || (has_project(&depot, "team") && has_project(&shop, "team")).then_some(()));
    run(&depot, "project edit team --public");
    run(&depot, "project create payroll");
    let ann = |node: &TestNode| node.web().signed_in("ann", PILOT);
    wait::until("a log-in", SOON, || (ann(&shop).get("/v2/").status == 200).then_some(()));
    for content in ["first", "second"] {
        push::image(&ann(&shop), "team/app", "prod", content);
    }
    ann(&shop).get("/v2/team/app/manifests/prod").expect(200);

    // They arrive unasked.
    for node in [&hub, &depot] {
        wait::until("both pushes", SOON, || {
            get(node, "audit?ask=false&sites=shop&project=team")["entries"].get(1).cloned()
        });
    }
    assert_eq!(get(&hub, "audit")["lacking"], json!([]));
    assert_eq!(run(&hub, "audit list --operation pull"), json!([]));
    assert!(cli(&hub, "audit list --site * --operation pull").expect_success().stdout().contains("team/app:prod"));
    let exported = cli(&hub, "audit export --site shop").expect_success().stdout();
    assert!(exported.contains("team/app") && cli(&shop, "audit export").stdout().starts_with(&exported));
    assert!(cli(&shop, "audit list").everything().contains("only authorities have"));

    run(&hub, "mesh label shop tier=b");
    run(&hub, "mesh rename shop kiosk");
    shop.stop();
    let partial = cli(&hub, "audit export --all-sites");
    assert!(
        partial.code() == Some(7) && partial.everything().contains("entries of kiosk may be missing"),
        "{partial:?}"
    );
    run(&hub, "mesh revoke kiosk --yes");
    hub.stop();
    hub.restart();
    for command in ["audit list", "audit list --project team"] {
        let said = cli(&hub, command).everything();
        assert!(said.contains("entries of kiosk may be missing: it was removed"), "{command}: {said}");
    }
    let table = cli(&hub, "audit list --changes").stdout();
    for words in [
        ["operator", "depot", "public: false -> true"],
        ["ann", "kiosk", "-> sha256:"],
        ["operator", "update site", "labels.tier: a -> b"],
        ["operator", "update site", "shop -> kiosk"],
        ["operator", "depot", "invited"],
        ["operator", "delete site", "kiosk"],
    ] {
        assert!(table.lines().any(|line| words.iter().all(|word| line.contains(word))), "{words:?}: {table}");
    }

    let (mut paged, mut cursor) = (Vec::new(), json!(""));
    while let Some(from) = cursor.as_str() {
        let mut page = get(&hub, &format!("audit?ask=false&changes=true&limit=2&cursor={from}"));
        paged.append(page["entries"].as_array_mut().unwrap());
        cursor = page["next"].take();
    }
    assert_eq!(json!(paged), get(&hub, "audit?ask=false&changes=true")["entries"]);

    let seen = ann(&hub).get("/api/v2.0/mesh/audit?ask=false").json()["entries"].take();
    assert!(seen.as_array().unwrap().iter().all(|it| it["project"] == "team" && it["address"].is_null()), "{seen}");
    assert!(seen.to_string().contains(r#""field":"public""#), "{seen}");
    ann(&hub).get("/api/v2.0/mesh/audit?project=payroll").expect(404);
    ann(&hub).get("/api/v2.0/mesh/audit?sites=tier%3Db").expect(403);
}

#[virtual_fleet::test]
fn changes_of_the_mesh_name_their_caller_and_their_values_and_no_secret() {
    let hub = TestNode::with(setup(None));
    let shop = join(&hub, "shop", &["--label", "tier=store"]);
    let key = run(&hub, "mesh enrol vans --label tier=van");
    run(&hub, "problem close-site shop --until 1d --note winter");
    run(&hub, "problem reopen-site shop");
    run(&hub, "mesh edit shop --set-projects library");
    run(&hub, "config set log.filter=warn --at shop");
    run(&shop, "mesh leave --yes");

    let log = get(&hub, "audit?ask=false&changes=true&limit=1000")["entries"].take();
    for (user, field, side, value) in [
        ("operator", "invited.labels.tier", "new", "store"),
        ("operator", "enrolment_key.labels.tier", "new", "van"),
        ("operator", "", "new", "winter"),
        ("operator", "", "old", "winter"),
        ("operator", "projects", "old", "*"),
        ("operator", "projects", "new", "library"),
        ("operator", "", "new", "shop log.filter=warn"),
        ("portolan", "by", "new", "operator"),
    ] {
        let entries = log.as_array().unwrap().iter().filter(|entry| entry["username"] == user);
        let mut changes = entries.flat_map(|entry| entry["changes"].as_array().unwrap());
        let is_it = |it: &Value| it["field"].to_string().contains(field) && it[side].to_string().contains(value);
        assert!(changes.any(is_it), "{field}, {side} {value}: {log}");
    }
    assert!(!cli(&hub, "audit export").expect_success().stdout().contains(key["token"].as_str().unwrap()));
}
