//! Adding and removing sites by the command line, on whole nodes.

use std::path::Path;

use serde_json::json;
use tests::mesh::sites::own_name;
use tests::process::Finished;

use super::*;

/// A passphrase that meets the minimum length.
const PASSPHRASE: &str = "correct horse battery";

fn fails(node: &TestNode, arguments: &[&str], why: &str) {
    let outcome = node.cli(arguments);
    assert!(!outcome.succeeded() && outcome.everything().contains(why), "{arguments:?}: {outcome:?}");
}

fn does(node: &TestNode, arguments: &[&str]) -> String {
    let outcome = node.cli(arguments);
    assert!(outcome.succeeded(), "{arguments:?}: {outcome:?}\n{}", node.log());
    outcome.stdout()
}

/// Runs the program without a running node.
fn alone(arguments: &[&str], data: &Path) -> Finished {
    let data = data.display().to_string();
    let arguments: Vec<String> = arguments.iter().copied().chain(["--data", &data]).map(String::from).collect();
    tests::process::run(&tests::node::binary(), &arguments, &[], None)
}

fn is_in(node: &TestNode, name: &str) -> bool {
    site(node, name).is_some_and(|site| site["standing"] == "in" && site["fresh"] == true)
}

#[virtual_fleet::test]
fn sites_are_invited_from_a_file_all_or_none_and_leave_by_themselves() {
    let first = TestNode::with(setup(None));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("sites.csv");
    let path = file.display().to_string();
    let write = |text: &str| std::fs::write(&file, text).unwrap();
    write("site,labels,projects,authority\nshop-1,region=north,library,\nshop 2,,,\nshop-1,,,\n");
    fails(&first, &["mesh", "invite", "--from", &path], "no site was invited");
    assert_eq!(said(&first, &["mesh", "pending"])["invitations"], json!([]));
    write("site,labels,projects,authority\nshop-1,region=north;tier=2,,yes\nhub,region=south,library shop*,\n");
    let text = does(&first, &["mesh", "invite", "--from", &path]);
    assert_eq!(text.lines().count(), 3, "{text}");
    let token = text.lines().find_map(|line| line.strip_prefix("shop-1,")).unwrap().to_owned();
    let shop = TestNode::with(setup(Some(token)));
    wait::until("the shop", SOON, || is_in(&first, "shop-1").then_some(()));
    assert_eq!(site(&first, "shop-1").unwrap()["labels"]["tier"], "2");

    // Check the connection and the list of sites.
    let pinged = said(&shop, &["mesh", "ping", &own_name(&first)]);
    assert_eq!(pinged["microseconds"].as_array().unwrap().len(), 3, "{pinged}");
    assert!(pinged["path"] == "quic" || pinged["path"] == "tcp", "{pinged}");
    fails(&shop, &["mesh", "ping", "nowhere"], "no site is called");
    let glance = does(&first, &["mesh", "status"]);
    assert!(glance.contains("2 of 2 sites online") && glance.contains("mesh root export"), "{glance}");

    // An unused invitation can be withdrawn.
    does(&first, &["mesh", "withdraw", "hub"]);
    fails(&first, &["mesh", "withdraw", "hub"], "no invitation");
    assert_eq!(said(&first, &["mesh", "pending"])["invitations"], json!([]));

    // The shop leaves, and its records stay valid.
    does(&shop, &["project", "create", "of-shop"]);
    does(&shop, &["mesh", "leave", "--yes"]);
    wait::until("the farewell", SOON, || (site(&first, "shop-1")?["standing"] == "ended").then_some(()));
    assert!(has_project(&first, "of-shop"), "it was there before the shop went");
    assert!(shop.cli(&["status"]).succeeded(), "it goes on with what it has");

    // A site that was removed remotely is not notified, and still has to leave before it joins another mesh.
    let kiosk = TestNode::with(setup(Some(invite(&first, "kiosk", &[]))));
    wait::until("the kiosk", SOON, || is_in(&first, "kiosk").then_some(()));
    does(&first, &["mesh", "remove", "kiosk", "--yes"]);
    wait::until("its end", SOON, || (site(&first, "kiosk")?["standing"] == "ended").then_some(()));
    does(&kiosk, &["mesh", "leave", "--yes"]);
}

#[virtual_fleet::test]
fn a_machine_that_asks_by_a_key_waits_for_its_approval() {
    let first = TestNode::with(setup(None));
    let key = said(&first, &["mesh", "enrol", "vans", "--label", "tier=van"])["token"].as_str().unwrap().to_owned();
    let approve = || {
        let machine = wait::until("the machine", SOON, || {
            said(&first, &["mesh", "pending"])["machines"].get(0)?["fingerprint"].as_str().map(str::to_owned)
        });
        assert!(!is_in(&first, "van-1"));
        fails(&first, &["mesh", "approve", "ffff-ffff-ffff"], "no machine");
        does(&first, &["mesh", "approve", &machine, "--name", "van-1", "--label", "region=road"]);
        machine
    };
    // The van is not ready before it is let in; a node ends with the thread that started it.
    let (van, machine) = std::thread::scope(|scope| {
        let approved = scope.spawn(approve);
        (TestNode::with(setup(Some(key))), approved.join().unwrap())
    });
    wait::until("the van", SOON, || is_in(&first, "van-1").then_some(()));
    let labels = site(&van, "van-1").unwrap()["labels"].clone();
    assert_eq!(labels, json!({ "region": "road", "tier": "van" }));
    assert!(van.log().contains(&machine), "the machine shows what is to be approved");

    // The events appear in the audit log and in the metrics.
    wait::until("the events", SOON, || {
        let log = first.admin().get("/api/v2.0/auditlog-exts?page_size=100").json();
        let told = |entry: &Value| entry["resource_type"] == "site" && entry["resource"] == "van-1";
        log.as_array()?.iter().any(told).then_some(())
    });
    wait::until("the numbers", SOON, || {
        let numbers = first.web().get("/metrics").text();
        numbers.contains("portolan_mesh_sites{standing=\"in\"} 2").then_some(())
    });

    // Taken down by an authority.
    let ended = does(&first, &["mesh", "remove", "van-1", "--yes"]);
    assert!(ended.starts_with("van-1 is removed"), "{ended}");
}

#[virtual_fleet::test]
fn the_root_key_is_kept_elsewhere_and_speaks_from_there() {
    let first = TestNode::with(setup(None));
    let hub = TestNode::with(setup(Some(invite(&first, "hub", &["--authority"]))));
    wait::until("the hub", SOON, || is_in(&first, "hub").then_some(()));
    let safe = tempfile::tempdir().unwrap();
    let path = |name: &str| safe.path().join(name).display().to_string();
    std::fs::write(path("short"), "short").unwrap();
    std::fs::write(path("passphrase"), PASSPHRASE).unwrap();
    let export =
        |passphrase: &str| first.cli(&["mesh", "root", "export", &path("root"), "--passphrase-file", passphrase]);
    assert!(!export(&path("short")).succeeded());
    assert!(first.data().join("identity/root.key").exists(), "it does not go before it is elsewhere");
    assert!(export(&path("passphrase")).succeeded());
    assert!(!first.data().join("identity/root.key").exists());
    assert_eq!(said(&first, &["mesh", "status"])["root_is_here"], false);

    // On a machine without a node.
    let says = |asked: &TestNode, act: &str, about: &str| {
        let request = does(asked, &["mesh", "root", "request", act, about]);
        std::fs::write(path("request"), request).unwrap();
        let (request, key, passphrase) = (path("request"), path("root"), path("passphrase"));
        let arguments = ["mesh", "root", "sign", &request, "--key", &key, "--passphrase-file", &passphrase, "--yes"];
        let signed = alone(&arguments, &safe.path().join("nowhere"));
        assert!(signed.succeeded(), "{signed:?}");
        std::fs::write(path("signed"), signed.stdout()).unwrap();
        does(asked, &["mesh", "root", "apply", &path("signed")])
    };
    let founder = own_name(&first);
    fails(&hub, &["mesh", "suspend", &founder, "--yes"], "not an authority that this site may suspend");
    assert!(says(&first, "authority", "hub").contains("site hub"));
    wait::until("the hub beside the first", SOON, || {
        hub.cli(&["mesh", "suspend", &founder, "--yes"]).succeeded().then_some(())
    });
    wait::until("the suspension", SOON, || (site(&first, &founder)?["standing"] == "suspended").then_some(()));
    fails(&first, &["mesh", "invite", "shop"], "suspended");
    assert!(says(&hub, "reinstate", &founder).contains("no longer suspended"));
    wait::until("the root's word", SOON, || first.cli(&["mesh", "invite", "shop"]).succeeded().then_some(()));

    // The hub is compromised. Another authority can't revoke it, but the root can.
    fails(&first, &["mesh", "revoke", "hub", "--yes"], "root");
    assert!(says(&first, "revoke", "hub").contains("compromised"));
    wait::until("the verdict", SOON, || (site(&first, "hub")?["standing"] == "ended").then_some(()));
}

#[virtual_fleet::test]
fn a_copy_of_a_machine_loses_nothing() {
    let hub = TestNode::with(setup(None));
    let mut shop = TestNode::with(setup(Some(invite(&hub, "shop", &["--authority"]))));
    until_administered(&shop);
    push::image(&shop.admin(), "library/app", "before", "app");
    wait::until("the first tag", SOON, || (tags(&hub, "library/app") == ["before"]).then_some(()));
    shop.stop();
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    copy(&shop.data(), &data);
    shop.setup_mut().environment.clear();
    let has = |node: &TestNode, count| {
        wait::until("what both said", SOON, || (tags(node, "library/app").len() == count).then_some(()));
    };

    // Both write as many records, at the same positions. They run in turns, or they would close each other's links.
    shop.restart();
    push::image(&shop.admin(), "library/app", "of-shop", "one");
    has(&hub, 2);
    shop.stop();
    let mut copied = TestNode::with(Setup { data: Some(data), ..setup(None) });
    push::image(&copied.admin(), "library/app", "of-copy", "two");
    has(&hub, 3);
    has(&copied, 3);
    copied.stop();
    shop.restart();
    has(&shop, 3);
}
