//! A site is examined and configured from another one, and problems are named before they bite.

use serde_json::json;
use tests::mesh::cli;
use tests::mesh::sync::run;

use super::*;

#[track_caller]
fn find(list: &Value, field: &str, value: &str) -> Value {
    let found = list.as_array().unwrap().iter().find(|it| it[field] == value);
    found.unwrap_or_else(|| panic!("no {value} in {list}")).clone()
}

fn until_origin(hq: &TestNode, key: &str, origin: &str) {
    wait::until(&format!("{key} from {origin}"), SOON, || {
        let shown: Value = cli(hq, "config show --site shop -o json").stdout().parse().ok()?;
        shown["origins"][key].as_str()?.starts_with(origin).then_some(())
    });
}

#[virtual_fleet::test]
fn a_site_is_examined_and_configured_from_an_authority() {
    let hq = TestNode::with(setup(None));
    let mut joins = setup(Some(invite(&hq, "shop", &["--label", "tier=store", "--project", "library"])));
    joins.config += "[scrub]\nevery = \"9d\"\n";
    let mut shop = TestNode::with(joins);
    let when = |node: &TestNode, kind| find(&run(node, "job schedule"), "kind", kind)["when"].clone();

    run(&hq, "config set gc.every=7h scrub.every=7h storage.snapshot_every=7h log.filter=debug --at tier=store");
    until_origin(&hq, "gc.every", "mesh tier=store");
    until_origin(&hq, "scrub.every", "file ");
    let seven_hours = when(&shop, "gc");
    assert!(when(&shop, "snapshot") == seven_hours && when(&shop, "scrub") != seven_hours);
    assert_ne!(when(&hq, "gc"), seven_hours);
    wait::until("a debug line", SOON, || cli(&hq, "logs --site shop").stdout().contains("DEBUG").then_some(()));
    assert_eq!(cli(&hq, "logs --site shop -n 2").stdout().lines().count(), 2);
    assert!(!cli(&hq, "logs --site shop --warnings").expect_success().stdout().contains("DEBUG"));
    assert!(cli(&shop, "config show").stdout().contains("# gc.every: mesh tier=store"));
    assert!(cli(&hq, "export").expect_success().stdout().contains("tier=store gc.every=7h"));
    assert!(cli(&shop, "export").expect_failure().contains("this export is partial"));

    // The values outlast a restart, reach a site that was offline, and follow its labels. The later one wins.
    shop.stop();
    assert_eq!(run(&hq, "config set log.filter=info --site shop"), json!({ "sites": ["shop"], "too_old": [] }));
    shop.restart();
    assert_eq!(when(&shop, "gc"), seven_hours);
    until_origin(&hq, "log.filter", "mesh shop");
    run(&hq, "mesh label shop tier=depot");
    until_origin(&hq, "gc.every", "default");
    assert_eq!(when(&shop, "gc"), when(&hq, "gc"));
    run(&hq, "config unset log.filter --at shop");
    until_origin(&hq, "log.filter", "default");
    for (command, cause) in [
        ("set backup.to=/srv --at shop", "can't be set for sites"),
        ("set gc.every=1s --at shop", "at least 1m"),
        ("set log.filter=warning --at shop", "did you mean `warn`"),
        ("set gc.every=1h --at shpo", "no site matches"),
        ("unset gc.every --at shop", "is not set"),
    ] {
        assert!(cli(&hq, &format!("config {command}")).expect_failure().contains(cause), "{command}");
    }
    let direct = hq.cli(&["settings", "set", "site_configuration=* scan.trivy=/bin/true"]);
    assert!(direct.expect_failure().contains("can't be set for sites"));

    let doctor: Value = cli(&hq, "doctor --site shop -o json").stdout().parse().unwrap();
    assert_eq!(find(&doctor["checks"], "name", "data directory")["cause"], json!(shop.data()));
    assert_eq!(find(&doctor["checks"], "name", "node")["state"], "ok");
    run(&hq, "config validate --site shop");
    let origin = run(&hq, "config show --site shop")["origins"]["scrub.every"].take();
    let (file, _) = origin.as_str().unwrap()["file ".len()..].rsplit_once(':').unwrap();
    std::fs::write(file, "gc.every = 's3cret'").unwrap();
    let invalid = cli(&hq, "config validate --site shop").expect_failure();
    assert!(invalid.contains("gc.every") && !invalid.contains("s3cret"), "{invalid}");
}

#[virtual_fleet::test]
fn robots_keys_and_the_root_key_are_named_before_their_day() {
    let skew = -125 * 86_400;
    let mut hq = TestNode::with(Setup { skew, ..setup(None) });
    drop(TestNode::with(Setup { skew, ..setup(Some(invite(&hq, "depot", &["--authority"]))) }));
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret").display().to_string();
    std::fs::write(&secret, tests::node::PASSWORD).unwrap();
    run(&hq, &format!("key create laptop --expires-in 130d --user admin --password-file {secret}"));
    run(&hq, "robot create ci --project library --permission pull --expires-in 130d");
    run(&hq, &format!("mesh root export {secret}.root --passphrase-file {secret}"));
    let count = |hq: &TestNode| {
        let all = run(hq, "problem list")["problems"].take();
        ["credential_expiry", "root_key_needed"]
            .map(|kind| all.as_array().unwrap().iter().filter(|it| it["kind"] == kind).count())
    };
    assert_eq!(count(&hq), [0, 0]);
    hq.stop();
    hq.setup_mut().skew = 0;
    hq.restart();
    assert_eq!(count(&hq), [2, 1]);
    let robot = find(&run(&hq, "problem list")["problems"], "subject", "robot$library+ci");
    run(&hq, robot["command"].as_str().unwrap().strip_prefix("portolan ").unwrap());
    assert_eq!(count(&hq), [1, 1]);
}
