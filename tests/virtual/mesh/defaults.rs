//! Retention rules for all projects, and the settings of new ones.

use tests::mesh::prune::run;

use super::*;

#[virtual_fleet::test]
fn default_retention_runs_in_projects_without_a_policy_of_their_own() {
    let node = TestNode::plain();
    for project in ["own", "empty", "plain"] {
        run(&node, &format!("project create {project} --public"));
        for tag in ["1", "2", "3"] {
            push::image(&node.admin(), &format!("{project}/app"), tag, tag);
        }
    }
    run(&node, "retention create two --project own --newest 2");
    let scope = serde_json::json!({ "level": "project", "ref": run(&node, "project show empty")["project_id"] });
    node.admin().post_json("/api/v2.0/retentions", &serde_json::json!({ "rules": [], "scope": scope })).expect(201);
    assert!(node.cli(&["retention", "runs", "--project", "plain"]).expect_failure().contains("no retention rules"));
    run(&node, "default-retention create last --newest 1");
    for (project, left) in [("own", 2), ("empty", 3), ("plain", 1)] {
        // A run without rules warns.
        assert_eq!(node.cli(&["retention", "run", "--project", project, "--yes"]).succeeded(), project != "empty");
        assert_eq!(tags(&node, &format!("{project}/app")).len(), left, "{project}");
        assert_eq!(node.cli(&["project", "show", project]).stdout().contains("default retention"), left == 1);
    }

    for project in ["own", "empty", "plain"] {
        push::image(&node.admin(), &format!("{project}/app"), "4", "4");
    }
    said(&node, &["settings", "set", "retention_schedule=* * * * * *"]);
    let schedules =
        ["own", "plain"].map(|it| run(&node, &format!("retention schedule --project {it}"))["schedule"].take());
    assert_eq!(schedules, ["off", "* * * * * *"]);
    wait::until("a scheduled run", SOON, || (tags(&node, "plain/app") == ["4"]).then_some(()));
    assert_eq!(["own/app", "empty/app"].map(|name| tags(&node, name).len()), [3, 4]);
}

#[virtual_fleet::test]
fn new_projects_get_the_defaults_and_an_export_keeps_older_ones_without() {
    let (node, copy) = (TestNode::plain(), TestNode::plain());
    for wrong in ["project_defaults=public=true", "project_defaults=severity=grave", "retention_schedule=often"] {
        assert!(!node.cli(&["settings", "set", wrong]).succeeded(), "{wrong}");
    }
    run(&node, "project create old");
    run(&node, "settings set project_defaults=auto_scan=true,severity=high");
    run(&node, "project create new");
    let own = serde_json::json!({ "project_name": "own", "metadata": { "auto_scan": "false" } });
    node.admin().post_json("/api/v2.0/projects", &own).expect(201);
    let file = node.data().with_file_name("all.yaml");
    std::fs::write(&file, node.cli(&["export"]).stdout()).unwrap();
    run(&copy, &format!("apply -f {} --strict", file.display()));
    for node in [&node, &copy] {
        run(node, &format!("apply -f {} --strict --dry-run --exit-code", file.display()));
        for (project, scans) in [("old", None), ("new", Some("true")), ("own", Some("false"))] {
            assert_eq!(run(node, &format!("project show {project}"))["metadata"]["auto_scan"].as_str(), scans);
        }
    }
}

#[virtual_fleet::test]
fn a_strict_file_of_one_project_neither_loses_its_protection_nor_exposes_it_to_default_retention() {
    let node = TestNode::plain();
    run(&node, "settings set project_defaults=prevent_vul=true retention_schedule=weekly");
    run(&node, "default-retention create last --newest 1");
    run(&node, "project create shop");
    let (file, exported) =
        (node.data().with_file_name("shop.yaml"), node.cli(&["export", "--project", "shop"]).stdout());
    std::fs::write(&file, exported).unwrap();
    run(&node, "retention create many --project shop --newest 100");
    run(&node, "retention schedule off --project shop");
    run(&node, "settings set project_defaults=");
    let applied = node.cli(&["apply", "-f", &file.display().to_string(), "--strict", "--project", "shop", "--yes"]);
    assert_eq!(applied.everything().matches("could lose images").count(), 2, "{}", applied.everything());
    assert_eq!(run(&node, "project show shop")["metadata"]["prevent_vul"], "true");
}
