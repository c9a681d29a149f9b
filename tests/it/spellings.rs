//! The first-choice spellings of the command line at a real node, and its confirmations.

use serde_json::Value;
use tests::node::TestNode;
use tests::process::Finished;
use tests::push;

#[track_caller]
fn run(node: &TestNode, line: &str) -> Finished {
    node.cli(&line.split(' ').collect::<Vec<_>>()).expect_success()
}

#[track_caller]
fn says(node: &TestNode, line: &str, expected: &str) {
    let said = run(node, line).everything();
    assert!(said.contains(expected), "{line}: {said}");
}

fn json(node: &TestNode, line: &str) -> Value {
    serde_json::from_str(&run(node, &format!("{line} -o json")).stdout()).unwrap()
}

#[test]
fn rules_are_created_and_switched_alike_and_their_project_shows_them() {
    let node = TestNode::plain();
    run(&node, "upstream create partner --url http://127.0.0.1:9");
    for (kind, project, flags, off) in [
        ("gate", " --project library", "--severity high --mode enforce", "mode off (was enforce)"),
        ("immutable", " --project library", "--tag v*", "disabled yes (was no)"),
        ("retention", " --project library", "--pushed-within 2w", "disabled yes (was no)"),
        ("webhook", " --project library", "--url http://127.0.0.1:9 --event push", "enabled no (was yes)"),
        ("replication policy", " --project library", "--schedule daily --rate 20Mbit/s", "disabled yes (was no)"),
        ("replication rule", "", "--to partner --repository a/** --tag v* --schedule weekly", "enabled no (was yes)"),
    ] {
        let created = run(&node, &format!("{kind} create one {flags}{project}"));
        assert_eq!(created.stdout(), "one\n");
        assert!(created.everything().contains("created "), "{kind}");
        says(&node, &format!("{kind} enable one{project}"), "is unchanged");
        says(&node, &format!("{kind} disable one{project}"), off);
    }
    assert_eq!(run(&node, "project show library").stdout().matches("\n  one ").count(), 5);

    says(&node, "gate enable one --project library --dry-run", "would be refused");
    assert_eq!(json(&node, "gate show one --project library")["mode"], "off");
    says(&node, "retention run --project library --dry-run", "would delete");
    assert_eq!(json(&node, "retention runs --project library"), serde_json::json!([]));
    says(&node, "replication policy run one --project library --dry-run", "dry run");
    says(&node, "retention schedule daily --project library", "daily");

    says(&node, "replication rule create two --to partner --rate 2MiB/s --disabled", "rate 2MiB/s; enabled no");
    assert_eq!(json(&node, "replication rule show two")["speed"], 2048);
}

#[test]
fn edits_take_units_and_name_the_old_value() {
    let node = TestNode::plain();
    assert_eq!(run(&node, "project create shop").stdout(), "shop\n");
    says(&node, "project edit shop --public --quota 1.5GiB", "public yes (was no); quota 1.5 GiB (was no limit)");
    says(&node, "project edit shop --set public=true", "project shop is unchanged");
    says(&node, "project edit shop --rate 20Mbit/s", "proxy_speed_kb 20000");
    run(&node, "robot create ci --project shop --expires-in 2w");
    assert_eq!(json(&node, "robot show ci --project shop")["duration"], 14);
    says(&node, "robot edit ci --project shop --expires-in never", "expires never (was ");

    run(&node, "settings set session_timeout=1h30m");
    let settings = run(&node, "settings show").stdout();
    assert!(settings.contains("90 minutes") && !settings.contains("ldap_"), "{settings}");
    says(&node, "settings show --all", "ldap_url");
    assert!(json(&node, "settings show")["ldap_url"].is_object());
}

#[test]
fn images_are_searched_blocked_and_restored_below_their_nouns() {
    let node = TestNode::plain();
    push::image(&node.admin(), "library/till", "v1", "till");
    let found = json(&node, "search till");
    assert_eq!(found["repository"][0]["repository_name"], "library/till");
    assert_eq!(found["repositories"][0]["name"], "library/till");

    let pull = || node.web().get("/v2/library/till/manifests/v1").status;
    for (line, status) in [
        ("artifact block library/till:v1 --reason miner", 403),
        ("artifact unblock library/till:v1", 200),
        ("tag delete library/till:v1 --yes", 404),
        ("recycle-bin restore library/till:v1", 200),
    ] {
        run(&node, line);
        assert_eq!(pull(), status, "{line}");
    }
}
