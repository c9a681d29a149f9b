//! The projects of a site change while it runs or is offline, and nothing that it pushed is lost.

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::prune::{pull, push_layers, run, stores};
use tests::mesh::site_projects::{sites, start, until_handed_over};

use super::*;

#[track_caller]
fn refuses(node: &TestNode, command: &str, words: &str) {
    let outcome = node.cli(&Vec::from_iter(command.split(' ')));
    assert!(!outcome.succeeded() && outcome.everything().contains(words), "{command}: {outcome:?}");
}

#[virtual_fleet::test]
fn an_offline_site_loses_a_project_hands_over_its_pushes_and_gets_it_back_after_a_cut() {
    let (mut hub, mut shop) = sites();
    let old = push_layers(&hub, "library/app:old", &["old"], 100_000);
    pull(&shop, "library/app", &old);
    shop.stop();
    assert_eq!(run(&hub, "mesh edit shop --remove-project library")["leaving_projects"], json!(["library"]));
    run(&hub, "mesh label shop wave=1");
    history::forget(&hub);
    hub.stop();
    shop.restart();
    let own = push_layers(&shop, "library/app:own", &["own"], 100_000);
    let index = push::index(&[&own.manifest]).to_string();
    push::manifest(&shop.admin(), "library/app", "index", index.as_bytes()).expect(201);
    hub.restart();
    until_handed_over(&hub, "shop", &shop);
    wait::until("the project to go", SOON, || (!has_project(&shop, "library")).then_some(()));
    assert!([&own.layers[0], &own.config, &old.layers[0]].iter().all(|blob| !stores(&shop, blob)));

    shop.kill9();
    pull(&hub, "library/app", &own);
    assert_eq!(hub.web().get("/v2/library/app/manifests/index").text(), index);
    shop.restart();
    for (method, path) in [("GET", "manifests/own"), ("GET", "tags/list"), ("POST", "blobs/uploads/")] {
        for web in [shop.web(), shop.admin()] {
            let answer = web.send(method, &format!("/v2/library/app/{path}"), &[], &[]);
            assert!(answer.text().contains("this site does not carry the project library"), "{path}: {answer:?}");
        }
    }
    assert!(!shop.web().get("/v2/_catalog").text().contains("library"));

    run(&hub, &format!("artifact delete library/app@{}", old.digest));
    history::forget(&hub);
    run(&hub, "mesh edit tier=store --add-project library");
    wait::until("the tags that are alive", SOON, || (tags(&shop, "library/app") == ["index", "own"]).then_some(()));
    pull(&shop, "library/app", &own);
    assert_eq!(tags(&hub, "library/app"), ["index", "own"]);
}

#[virtual_fleet::test]
fn a_copy_stays_until_min_copies_is_met_also_while_a_site_is_offline() {
    let (hub, shop) = sites();
    let mut depot = start(Some(invite(&hub, "depot", &["--authority"])));
    wait::until("the depot", SOON, || site(&shop, "depot"));
    depot.stop();
    run(&hub, "replication policy create two --project library --min-copies 2");
    let own = push_layers(&shop, "library/app:own", &["own"], 100_000);
    pull(&hub, "library/app", &own);
    run(&hub, "mesh edit shop --set-projects shop*");
    wait::until("two attempts", SOON, || (shop.log().matches("(needed: 2)").count() > 1).then_some(()));
    assert!(stores(&shop, &own.layers[0]));
    depot.restart();
    until_handed_over(&hub, "shop", &shop);
    assert!(stores(&hub, &own.layers[0]) && stores(&depot, &own.layers[0]) && !stores(&shop, &own.layers[0]));
}

#[virtual_fleet::test]
fn a_cached_image_from_a_file_stays_until_it_is_deleted() {
    let (hub, shop) = sites();
    let (host, layout) = (hub.registry().host, tempfile::tempdir().unwrap());
    run(&hub, &format!("upstream create outside --url http://{host} --private-address"));
    run(&hub, "project create shop-cache --public --upstream outside");
    wait::until("the cache", SOON, || has_project(&shop, "shop-cache").then_some(()));
    let manifest = push::image_manifest(b"{}", &[b"layer"]).to_string();
    let mut index = push::index(&[manifest.as_bytes()]);
    index["manifests"][0]["annotations"] = json!({ "io.containerd.image.name": format!("{host}/team/app:1") });
    std::fs::create_dir_all(layout.path().join("blobs/sha256")).unwrap();
    std::fs::write(layout.path().join("index.json"), index.to_string()).unwrap();
    std::fs::write(layout.path().join("oci-layout"), r#"{"imageLayoutVersion": "1.0.0"}"#).unwrap();
    for blob in [manifest.as_str(), "{}", "layer"] {
        std::fs::write(layout.path().join("blobs").join(digest_of(blob.as_bytes()).replace(':', "/")), blob).unwrap();
    }
    run(&shop, &format!("import oci-layout {} --cache", layout.path().display()));
    let departure = shop.cli(&["mesh", "leave", "--dry-run"]).everything();
    assert!(departure.contains("such as shop-cache/team/app@"), "{departure}");

    run(&hub, "mesh edit shop --set-projects library");
    wait::until("an attempt", SOON, || shop.log().contains("came from a file").then_some(()));
    assert!(stores(&shop, b"layer"));
    assert_eq!(site(&hub, "shop").unwrap()["leaving_projects"], json!(["shop*"]));
    run(&hub, "artifact delete shop-cache/team/app:1 --site shop");
    until_handed_over(&hub, "shop", &shop);
}

#[virtual_fleet::test]
fn a_private_project_comes_by_file_keeps_its_name_hidden_and_can_be_replaced() {
    let (hub, shop) = sites();
    let van = start(Some(invite(&hub, "van", &["--label", "tier=store", "--project", "library"])));
    let file = hub.data().with_file_name("sites.yaml");
    std::fs::write(&file, "sites: [{name: shop, projects: [library, payroll]}]\nprojects: [{name: payroll}]").unwrap();
    run(&hub, &format!("apply -f {}", file.display()));
    run(&hub, &format!("apply -f {} --dry-run --exit-code", file.display()));
    assert_eq!(run(&hub, "export")["sites"][0]["projects"], json!(["library", "payroll"]));
    let policy = "replication policy create stores --project payroll --to tier=store --tag none";
    let created = hub.cli(&Vec::from_iter(policy.split(' '))).everything();
    assert!(created.contains("get nothing of it: van. Add it with"), "{created}");
    run(&hub, "replication policy delete stores --project payroll");
    pull(&shop, "payroll/app", &push_layers(&hub, "payroll/app:1", &["first"], 100_000));
    wait::until("a grant without the name", SOON, || site(&van, "shop").filter(|site| site["projects"].is_null()));
    let refusal =
        |name: &str| shop.web().get(&format!("/v2/{name}/app/tags/list")).expect(401).text().replace(name, "");
    assert_eq!(refusal("payroll"), refusal("absent"));

    run(&hub, "mesh edit shop --remove-project payroll");
    until_handed_over(&hub, "shop", &shop);
    for command in
        ["project delete payroll --with-content", "project create payroll", "mesh edit shop --add-project payroll"]
    {
        run(&hub, command);
    }
    pull(&shop, "payroll/app", &push_layers(&hub, "payroll/app:2", &["second"], 100_000));
}

#[virtual_fleet::test]
fn wrong_changes_are_refused_and_others_are_logged_under_their_caller() {
    let (hub, mut shop) = sites();
    run(&hub, "mesh rename hq");
    run(&hub, "project edit library --set tag_home=shop");
    for (change, words) in [
        ("shop --remove-project shop-a", "which includes shop-a"),
        ("shop --remove-project library,shop*", "would carry no project"),
        ("shop --add-project Kiosk", "not a project name"),
        ("shop --remove-project library", "change tag_home first"),
        ("hq --set-projects library", "is an authority"),
    ] {
        refuses(&hub, &format!("mesh edit {change}"), words);
    }
    let misspelt = hub.cli(&["mesh", "edit", "shop", "--add-project", "kiosq"]).expect_success();
    assert!(misspelt.everything().contains("there is no project kiosq"), "{misspelt:?}");
    for (route, body, field, value) in [
        ("labels", json!({ "site": "hq", "labels": { "a": "b" } }), "labels", json!({ "a": "b" })),
        ("labels", json!({ "site": "shop", "labels": { "tier": "van" } }), "labels", json!({ "tier": "van" })),
        ("site-projects", json!({ "site": "shop", "add": ["*"] }), "projects", json!(["*"])),
        ("site-name", json!({ "site": "shop", "name": "van", "force": true }), "name", json!("van")),
    ] {
        hub.admin().post_json(&format!("/api/v2.0/mesh/{route}"), &body).expect(200);
        let entry = wait::until(route, SOON, || {
            let log = hub.cli(&["audit", "export"]).stdout();
            let is_it = |told: &Value| told["after"][field] == value && told["before"][field] != value;
            log.lines().flat_map(serde_json::from_str::<Value>).find(|entry| is_it(&entry["told"]))
        });
        assert!(
            entry["act"]["actor"] == "admin" && ![&value, &Value::Null].contains(&&entry["told"]["before"][field]),
            "{entry}"
        );
    }

    run(&shop, "job schedule scrub off");
    run(&hub, "mesh remove van");
    assert!(hub.cli(&["audit", "list", "--at", "van"]).stdout().contains("job_schedule/scrub"));
    wait::until("the refusal", SOON, || shop.log().contains("this site was removed").then_some(()));
    shop.stop();
    refuses(&shop, &format!("mesh join {} --with-data", invite(&hub, "van", &[])), "this site was removed. Start it");
}
