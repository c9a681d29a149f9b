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

/// The entries of `audit list` with these flags.
fn entries(node: &TestNode, flags: &str) -> Vec<Value> {
    run(node, &format!("audit list {flags}")).as_array().unwrap().clone()
}

#[virtual_fleet::test]
fn a_deletion_is_found_by_each_name_of_its_image() {
    let hub = TestNode::with(setup(None));
    run(&hub, "project create team");
    let depot = join(&hub, "depot", &["--authority"]);
    until_administered(&depot);
    wait::until("the project", SOON, || has_project(&depot, "team").then_some(()));
    let push = |repository: &str| {
        push::image(&depot.admin(), repository, "1.4", repository);
        push::image(&depot.admin(), repository, "prod", repository).digest
    };
    let repositories = ["team/by-hand", "team/whole", "team/expired"];
    let digests = repositories.map(push);
    run(&depot, &format!("artifact delete team/by-hand@{} --yes", digests[0]));
    depot.admin().send("DELETE", "/api/v2.0/projects/team/repositories/whole", &[], &[]).expect(200);
    run(&depot, "retention create none --project team --nothing");
    run(&depot, "retention run --project team --yes");

    for (repository, digest) in repositories.iter().zip(&digests) {
        for name in [format!("{repository}:1.4"), format!("{repository}:prod"), format!("{repository}@{digest}")] {
            // The hub has copies of the depot's entries, and Harbor's route has the depot's own.
            let copies = entries(&hub, &format!("--operation delete --resource {name}"));
            let route = format!("/api/v2.0/projects/team/auditlog-exts?q=operation%3Ddelete,resource%3D{name}");
            let own = depot.admin().get(&route).expect(200).json();
            assert!(copies.iter().all(|entry| entry["site"] == "depot"), "{copies:?}");
            for found in [&copies, own.as_array().unwrap()] {
                let is_it = |entry: &Value| entry["digest"] == *digest && entry["project"] == "team";
                assert!(!found.is_empty() && found.iter().all(is_it), "{name}: {found:?}");
            }
        }
    }
    assert_eq!(entries(&hub, "--operation delete --resource team/by-hand:1.5").len(), 0);
    let table = cli(&hub, "audit list --operation delete --resource team/by-hand:1.4").stdout();
    assert!(table.contains(&format!("team/by-hand:{} (1.4, prod)", digests[0])), "{table}");

    // The tag had moved on before the delete, so the entry itself does not have it.
    let earlier = push::image(&depot.admin(), "team/moved", "prod", "earlier").digest;
    push::image(&depot.admin(), "team/moved", "prod", "later");
    run(&depot, &format!("artifact delete team/moved@{earlier} --yes"));
    for site in [&depot, &hub] {
        let search = || entries(site, "--operation delete --resource team/moved:prod").pop();
        assert_eq!(wait::until("the delete", SOON, search)["digest"], earlier);
    }

    // The log outlasts its project, for those who may read all of it.
    enrol(&hub.admin(), "ann");
    run(&depot, "project delete team --with-content --yes");
    wait::until("the delete", SOON, || (!has_project(&hub, "team")).then_some(()));
    assert_eq!(entries(&hub, "--project team --type delete_project").len(), 1);
    assert_eq!(entries(&hub, "--project team --operation delete --resource team/by-hand:prod").len(), 1);
    hub.web().signed_in("ann", PILOT).get("/api/v2.0/mesh/audit?project=team").expect(404);
    hub.admin().get("/api/v2.0/mesh/audit?project=never").expect(404);
    cli(&depot, "audit verify").expect_success();
}

#[virtual_fleet::test]
fn refusals_have_their_operation_and_reason_and_members_their_role() {
    let node = TestNode::plain();
    run(&node, "project create team");
    for (name, role) in [("alice", 2), ("malice", 3)] {
        enrol(&node.admin(), name);
        appoint(&node.admin(), "team", name, role);
    }
    let [developer, guest] = ["alice", "malice"].map(|name| node.web().signed_in(name, PILOT));
    let first = push::image(&developer, "team/till", "1.4", "first");
    let second = push::image(&developer, "team/till", "dev", "second");
    run(&node, "immutable create releases --project team --tag 1.*");
    push::manifest(&developer, "team/till", "1.4", &second.manifest).expect(412);
    push::manifest(&guest, "team/till", "1.5", &first.manifest).expect(403);
    let artifact = "/api/v2.0/projects/team/repositories/till/artifacts/dev";
    developer.send("DELETE", artifact, &[], &[]).expect(403);
    developer.send("DELETE", &format!("{artifact}/tags/dev"), &[], &[]).expect(403);

    let mut refused = entries(&node, "--refused --project team");
    refused.reverse();
    let expected = [
        ("alice create artifact team/till:1.4", "immutable"),
        ("malice create artifact team/till:1.5", "may not"),
        ("alice delete artifact team/till:dev", "delete"),
        ("alice delete tag team/till:dev", "delete"),
    ];
    assert_eq!(refused.len(), expected.len(), "{refused:?}");
    for (entry, (attempt, reason)) in refused.iter().zip(expected) {
        let words = ["username", "operation", "resource_type", "resource"].map(|field| entry[field].as_str().unwrap());
        assert_eq!(words.join(" "), attempt);
        assert!(entry["reason"].as_str().unwrap().contains(reason), "{entry}");
    }
    assert!(cli(&node, "audit list --refused").stdout().contains("immutable"));
    // The words may name sites and settings, so the right to the log alone shows only the code.
    let access = json!([{ "resource": "log", "action": "list" }]);
    let permissions = json!([{ "kind": "project", "namespace": "team", "access": access }]);
    let robot = json!({ "name": "reader", "level": "project", "duration": -1, "permissions": permissions });
    let robot = node.admin().post_json("/api/v2.0/robots", &robot).expect(201).json();
    let reader = node.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap());
    let seen = reader.get("/api/v2.0/projects/team/auditlog-exts?q=operation_result%3Dfalse&sort=op_time");
    let seen = seen.expect(200).json();
    assert_eq!(seen[0]["reason"], "PRECONDITION");

    assert!(entries(&node, "--by alice").iter().all(|entry| entry["username"] == "alice"));
    let fuzzy = node.admin().get("/api/v2.0/auditlog-exts?q=username%3D~alice,operation_result%3Dfalse").json();
    assert_eq!(fuzzy.as_array().unwrap().len(), expected.len());
    let members = cli(&node, "audit list --type create_member").stdout();
    for words in [["alice in team", "roles: none -> developer"], ["malice in team", "roles: none -> guest"]] {
        assert!(members.lines().any(|line| words.iter().all(|word| line.contains(word))), "{members}");
    }
}
