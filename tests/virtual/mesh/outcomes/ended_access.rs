//! Two authorities change who has access while they can't reach each other.

use serde_json::{Value, json};
use tests::mesh::accounts::{PILOT, enrol, until_let_in};
use tests::mesh::outcomes::ended_access::{each_takes_a_project, office_and_shop, until_carries};
use tests::mesh::outcomes::{agree, apart};
use tests::mesh::prune::run;
use tests::mesh::{SOON, setup, site};
use tests::node::{Setup, TestNode};
use tests::{push, wait};

use super::kit::{authority, typed};

fn conflict(node: &TestNode, kind: &str) -> Option<Value> {
    run(node, "conflicts list").as_array()?.iter().find(|conflict| conflict["kind"] == kind).cloned()
}

#[virtual_fleet::test]
fn a_site_loses_what_either_authority_took_until_somebody_chooses() {
    let (mut hq, mut shop) = office_and_shop(Setup::default());
    let mut dc = authority(&hq, "dc", 0);
    each_takes_a_project(&mut hq, &mut dc, &mut shop);

    // The conflict outlasts the hand-over, and a restart.
    hq.stop();
    hq.restart();
    let listed = wait::until("the conflict", SOON, || conflict(&hq, "grant").filter(|it| it["sides"] == 3));
    let text = typed(&hq, "conflicts list", &[]);
    for words in ["grant shop", "project payroll: no; project prices: no", "project payroll: yes; project prices: no"] {
        assert!(text.contains(words), "{text}");
    }
    let of_dc = listed["heads"].as_array().unwrap()[1..].iter().find(|head| head["site"] == "dc").unwrap();
    typed(&hq, "conflicts resolve --record ID", &[of_dc["record"].as_str().unwrap()]);
    for node in [&hq, &dc] {
        until_carries(node, "shop", &["library", "payroll"]);
        wait::until("no conflict", SOON, || conflict(node, "grant").is_none().then_some(()));
    }
}

#[virtual_fleet::test]
fn a_removal_outlasts_a_later_addition_label_and_name() {
    let (mut hq, mut shop) = office_and_shop(Setup::default());
    let mut dc = authority(&hq, "dc", 0);
    shop.stop();
    let removal = |node: &TestNode| run(node, "mesh edit shop --remove-project payroll");
    let other_changes = |node: &TestNode| {
        for command in ["edit shop --add-project pay*,kiosk*", "label shop wave=1", "rename shop van --force"] {
            run(node, &format!("mesh {command}"));
        }
    };
    apart(&mut hq, removal, &mut dc, other_changes);
    for node in [&hq, &dc] {
        until_carries(node, "van", &["kiosk*", "library", "prices"]);
        assert_eq!(site(node, "van").unwrap()["labels"]["wave"], "1");
    }
}

#[virtual_fleet::test]
fn keeping_the_first_version_of_a_conflict_gives_no_access_back() {
    let mut hq = TestNode::with(setup(None));
    let mut dc = authority(&hq, "dc", 0);
    push::project(&hq.admin(), "team", true);
    agree(&hq, &dc);
    let closing = |node: &TestNode| run(node, "project edit team --public false");
    let edit = |node: &TestNode| run(node, "project edit team --set auto_scan=true");
    apart(&mut hq, closing, &mut dc, edit);
    let is_merged = |conflict: &Value| conflict["heads"][0]["actor"] == "portolan/merge";
    let merged = wait::until("the merge", SOON, || conflict(&hq, "project").filter(is_merged));
    typed(&hq, "conflicts resolve --record ID", &[merged["heads"][0]["record"].as_str().unwrap()]);
    let metadata = &run(&hq, "project show team")["metadata"];
    assert_eq!((&metadata["public"], &metadata["auto_scan"]), (&json!("false"), &json!("true")), "{metadata}");
}

#[virtual_fleet::test]
fn a_password_and_a_place_in_a_group_stay_ended_after_later_edits() {
    const NEW: &str = "Another-Pilot-42";
    let mut hq = TestNode::with(setup(None));
    let mut dc = authority(&hq, "dc", 0);
    let ann = enrol(&hq.admin(), "ann");
    enrol(&hq.admin(), "ben");
    push::project(&hq.admin(), "team", false);
    for command in ["group create crew", "group members add crew ann", "group create gone"] {
        run(&hq, command);
    }
    until_let_in(&dc, "ann", PILOT);
    let endings = |node: &TestNode| {
        let body = json!({ "new_password": NEW }).to_string();
        let path = format!("/api/v2.0/users/{ann}/password");
        node.admin().send("PUT", &path, &[("Content-Type", "application/json")], body.as_bytes()).expect(200);
        run(node, "group members remove crew ann");
        run(node, "group delete gone");
    };
    let edits = |node: &TestNode| {
        for command in ["user edit ann --ignore-pulls", "group members add crew ben", "group members add gone ben"] {
            run(node, command);
        }
    };
    apart(&mut hq, endings, &mut dc, edits);
    for node in [&hq, &dc] {
        until_let_in(node, "ann", NEW);
        node.web().signed_in("ann", PILOT).get("/v2/").expect(401);
        wait::until("the deleted group", SOON, || (!node.cli(&["group", "show", "gone"]).succeeded()).then_some(()));
        let crew = || run(node, "group show crew").to_string();
        wait::until("the group", SOON, || Some(crew()).filter(|it| it.contains("\"ben\"") && !it.contains("\"ann\"")));
    }
    agree(&hq, &dc);
    let text = typed(&hq, "conflicts list", &[]);
    assert!(text.contains("group crew") && text.contains("member ann: yes"), "{text}");
}
