//! An ordinary account that takes the name of a project first gets none of the content that is meant for that name.

use std::fs;
use std::time::Duration;

use serde_json::json;
use tests::node::{Setup, TestNode};
use tests::{push, wait};

use crate::ended_access::{account, rebuild_without, run};

const PROJECTS: &str = "/api/v2.0/projects";

#[test]
fn only_an_administrator_creates_the_projects_of_the_program() {
    let node = TestNode::plain();
    let eve = account(&node, "eve");
    for name in ["system", "lost-found", "lost-found-2"] {
        let refusal = eve.post_json(PROJECTS, &json!({ "project_name": name })).expect(403);
        assert!(refusal.text().contains("only a system administrator"), "{}", refusal.text());
        assert_ne!(eve.send("POST", &format!("/v2/{name}/app/blobs/uploads/"), &[], &[]).status, 202);
        node.admin().post_json(PROJECTS, &json!({ "project_name": name })).expect(201);
    }
    eve.post_json(PROJECTS, &json!({ "project_name": "systems" })).expect(201);
}

#[test]
fn an_administrator_pushes_no_new_repository_into_a_strangers_project_unawares() {
    let node = TestNode::plain();
    let admin = node.admin();
    let eve = account(&node, "eve");
    let assert_refused = |repository: &str| {
        let upload = admin.send("POST", &format!("/v2/{repository}/blobs/uploads/"), &[], &[]).expect(403);
        assert!(upload.text().contains("was created by eve"), "{}", upload.text());
        push::manifest(&admin, repository, "1", push::index(&[]).to_string().as_bytes()).expect(403);
    };
    push::project(&eve, "payroll", false);
    push::image(&eve, "payroll/hers", "1", "hers");
    assert_refused("payroll/app");
    push::image(&admin, "payroll/hers", "2", "a fix");

    // Nothing that the owner can do counts as the administrator's consent.
    let member = json!({ "role_id": 2, "member_user": { "username": "admin" } });
    eve.post_json(&format!("{PROJECTS}/payroll/members"), &member).expect(201);
    let settings = json!({ "metadata": { "auto_scan": "false" } }).to_string();
    let headers = [("Content-Type", "application/json")];
    eve.send("PUT", &format!("{PROJECTS}/payroll"), &headers, settings.as_bytes()).expect(200);
    assert_refused("payroll/app");
    push::project(&eve, "wages", true);
    run(&node, "member remove eve --project wages");
    assert_refused("wages/app");

    run(&node, "project edit payroll --public false");
    push::image(&admin, "payroll/app", "1", "payroll");
}

#[test]
fn a_site_takes_no_program_from_the_project_of_an_ordinary_account() {
    let mut setup = Setup::default();
    setup.set("PORTOLAN__UPGRADE__KEYS", "/nonexistent/release.pub");
    let node = TestNode::with(setup);
    // Version 0.6.0 let any account create the project.
    let eve = account(&node, "eve");
    run(&node, "user admin eve on");
    eve.post_json(PROJECTS, &json!({ "project_name": "system" })).expect(201);
    run(&node, "user admin eve off");
    push::image(&eve, "system/portolan", "stable", "program");
    let await_refusal = |is_refused: bool| {
        let is_named = || node.cli(&["status"]).everything().contains("system was created by eve");
        wait::until("the state of the upgrade", Duration::from_secs(90), || (is_named() == is_refused).then_some(()));
    };
    await_refusal(true);
    run(&node, "member remove eve --project system");
    await_refusal(false);
}

#[test]
fn a_rebuild_recovers_into_no_project_that_others_can_read() {
    for opening in [
        "project edit lost-found --public true",
        "member add eve --project lost-found --role guest",
        "robot create eve --project lost-found --permission pull",
    ] {
        let mut node = TestNode::plain();
        account(&node, "eve");
        run(&node, "project create lost-found");
        // A push to a sparse project is not put back under its name.
        run(&node, "project create payroll --sparse");
        run(&node, "snapshot");
        run(&node, opening);
        let image = push::image(&node.admin(), "payroll/app", "1", "payroll");
        assert!(rebuild_without(&mut node, &["meta.redb"]).contains("lost-found-2/recovered"), "{opening}");
        let path = |project| format!("/v2/{project}/recovered/manifests/{}", image.digest);
        node.admin().get(&path("lost-found")).expect(404);
        node.admin().get(&path("lost-found-2")).expect(200);
    }
}

#[test]
fn apply_adopts_a_strangers_project_only_if_the_file_accounts_for_its_readers() {
    let node = TestNode::plain();
    let eve = account(&node, "eve");
    account(&node, "mallory");
    let file = node.data().with_file_name("projects.yaml");
    // Each row has the commands after eve's creation, the fields in the file, a flag, and a reader who prevents it.
    let rows = [
        ("", "public: false", "--yes", Some("member user:eve")),
        ("", "public: false", "--dry-run", Some("member user:eve")),
        ("", "members: [{user: eve, role: guest}]", "--yes", None),
        ("", "members: []", "--prune", None),
        ("member remove eve", "public: false", "--yes", None),
        ("member add mallory --role guest, member remove eve", "public: false", "--yes", Some("member user:mallory")),
        ("robot create spy --permission pull", "members: []", "--prune", Some("robot spy")),
    ];
    for (at, (commands, fields, flag, reader)) in rows.into_iter().enumerate() {
        let name = format!("hr{at}");
        eve.post_json(PROJECTS, &json!({ "project_name": name })).expect(201);
        for command in commands.split_terminator(", ") {
            run(&node, &format!("{command} --project {name}"));
        }
        fs::write(&file, format!("projects:\n  - {{name: {name}, {fields}}}\n")).unwrap();
        let mut arguments = vec!["apply", "-f", file.to_str().unwrap(), "--project", &name, flag];
        arguments.extend((flag != "--yes").then_some("--yes"));
        let outcome = node.cli(&arguments);
        let output = outcome.everything();
        assert_eq!(outcome.succeeded(), reader.is_none(), "{name}: {output}");
        assert!(reader.is_none_or(|reader| output.contains(reader)), "{name}: {output}");
    }
}
