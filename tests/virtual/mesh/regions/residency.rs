//! Bytes that a site stored before a policy confined them to other regions.

use serde_json::Value;
use tests::image::digest_of;
use tests::mesh::prune::{in_step, pull, push_layers, run, stores};
use tests::mesh::undelete::until;
use tests::mesh::{APP, cli};
use tests::node::{ADMIN, TestNode};
use tests::push;

use super::{LAYER, two_regions};

const POLICY: &str = "replication policy create eu-only --project library --allowed-region eu --mode on-pull";

fn problem(node: &TestNode) -> Option<Value> {
    run(node, "problem list")["problems"].as_array()?.iter().find(|it| it["kind"] == "residency").cloned()
}

/// Whether an authority lists that another site has this problem.
fn is_reported(authority: &TestNode) -> bool {
    run(authority, "problem list").to_string().contains("problem show residency --site us")
}

/// Runs the command that a site's problem names, at a node.
fn follow_advice(site: &TestNode, node: &TestNode) {
    let command = problem(site).unwrap()["command"].as_str().unwrap().to_owned();
    run(node, command.strip_prefix("portolan ").unwrap());
}

#[virtual_fleet::test]
fn confined_bytes_are_a_problem_until_its_command_has_moved_them() {
    let (mut eu, us) = two_regions();
    eu.stop();
    let image = push_layers(&us, "library/app:1", &["only abroad"], LAYER);
    eu.setup_mut().set("PORTOLAN__STORAGE__SECOND_COPY", "false");
    eu.restart();
    in_step(&eu, &us);
    let preview = cli(&eu, &format!("{POLICY} --dry-run")).expect_success().everything();
    assert!(preview.contains("us is outside the allowed regions, and stores 195"), "{preview}");
    assert_eq!(problem(&us), None);

    run(&eu, POLICY);
    until("the problem at both", || is_reported(&eu) && problem(&us).is_some());
    follow_advice(&us, &eu);
    until("the end of the problem", || problem(&us).is_none() && !is_reported(&eu));
    assert!(stores(&eu, &image.layers[0]) && !stores(&us, &image.layers[0]));
    assert_eq!(tests::traces::find_content(&us, &image.layers[0]), None, "also in the trash");
    drop(us);
    pull(&eu, APP, &image);
}

#[virtual_fleet::test]
fn the_layers_of_a_deleted_index_count_too() {
    let (eu, us) = two_regions();
    let (platform, layer) = tests::mesh::push_copies::upload(&us, 1);
    let platform = platform.to_string().into_bytes();
    push::manifest(&us.admin(), APP, &digest_of(&platform), &platform).expect(201);
    push::manifest(&us.admin(), APP, "1", push::index(&[&platform]).to_string().as_bytes()).expect(201);
    run(&us, &format!("artifact delete {APP}:1"));
    run(&eu, POLICY);
    until("the problem", || problem(&us).is_some_and(|it| it.to_string().contains("deleted images")));
    follow_advice(&us, &us);
    until("the end of the problem", || problem(&us).is_none() && !is_reported(&eu));
    assert!(!stores(&us, &layer));
}

#[virtual_fleet::test]
fn layers_that_came_from_a_promoted_copy_can_be_moved_at_once() {
    let (eu, us) = two_regions();
    run(&eu, "project create prod --public");
    run(&eu, &format!("user login-at {ADMIN} factory"));
    let factory = tests::mesh::push_copies::join(&eu, "factory", "--label region=us");
    let image = push_layers(&eu, "library/app:1", &["promoted"], LAYER);
    run(&eu, &format!("artifact copy {APP}:1 prod/app:1"));
    in_step(&eu, &factory);
    pull(&factory, "prod/app", &image);
    pull(&factory, APP, &image);
    drop(us);

    run(&eu, POLICY);
    until("the problem", || problem(&factory).is_some());
    follow_advice(&factory, &eu);
    assert_eq!(problem(&factory), None);
}
