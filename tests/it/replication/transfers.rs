//! Whole images in both directions, with the line cut and the node killed in the middle.

use super::distribution::{Distribution, LOGIN};
use super::line::Line;
use super::*;

/// Two thirds of it are a little more than one chunk.
const LARGE: u64 = 16 << 20;
/// The overhead of requests, tokens and manifests, plus the bytes in flight when the line was cut.
const OVERHEAD: u64 = 2 << 20;

/// Starts a rule, cuts the line two thirds through the large layer, kills the node and lets it resume. Returns the
/// bytes on the line and the log.
fn run_with_a_crash(node: &mut TestNode, rule: &str, line: &Line) -> (u64, String) {
    let before = line.bytes();
    line.cut_after(LARGE * 2 / 3);
    let id = replication(node, &format!("run {rule}"))["id"].clone();
    wait::until("the cut", SOON, || line.is_cut().then_some(()));
    wait::until("the execution to notice", SOON, || {
        let execution = read(&node.admin(), &format!("/replication/executions/{id}"));
        execution["status_text"].as_str()?.starts_with("waiting").then_some(())
    });
    node.kill9();
    line.mend();
    node.restart();
    let (_, log) = ends(node, &id, "Succeed");
    assert!(log.contains("going on after a restart"), "{log}");
    (line.bytes() - before, log)
}

#[test]
fn images_go_to_docker_registry_and_come_back_whole_and_nothing_is_sent_twice() {
    let there = Distribution::start();
    let (mut node, line, shared) = (TestNode::plain(), Line::to(&there.url), layer("base", LARGE as usize));
    add_upstream(&node, "there", ("docker-registry", &line.url()), LOGIN, &[&there.realm]);
    let admin = node.admin();
    push::project(&admin, "shop", false);
    let releases = [("app", "v1"), ("app", "v2"), ("deep/till", "v1")]
        .map(|(name, tag)| (name, tag, Release::push(&admin, &format!("shop/{name}"), tag, &shared)));
    push::image(&admin, "shop/app", "v3-rc", "left out by its tag");
    push::image(&admin, "shop/other", "v1", "left out by its name");
    replication(
        &node,
        "create out --to there --repository shop/{app,deep/**} --tag v* --except-tag *-rc --namespace copy",
    );

    let dry = replication(&node, "run out --dry-run");
    assert!(dry["bytes"].as_u64().unwrap() > LARGE && there.served("POST", &[], 202) == 0, "{dry}");
    // This registry drops an upload that broke off, so its first two thirds are sent again.
    let (sent, _) = run_with_a_crash(&mut node, "out", &line);
    assert!(sent < LARGE * 5 / 3 + OVERHEAD, "{sent}");
    let hex = &digest_of(&shared)[7..];
    let arrivals = || (there.served("PUT", &["/uploads/", hex], 201), there.served("POST", &["mount=", hex], 201));
    assert_eq!(arrivals(), (1, 1), "the shared layer is uploaded once and mounted once");
    let writes = there.served("PUT", &[], 201);
    assert_eq!(run(&node, "out", "Succeed").0["bytes"], 0);
    assert_eq!(there.served("PUT", &[], 201), writes);
    assert_eq!(there.web.get("/v2/_catalog").json()["repositories"], json!(["copy/app", "copy/deep/till"]));
    assert!(!there.web.get("/v2/copy/app/tags/list").text().contains("v3-rc"));
    // Webhooks get an event for each copied repository, and none for the run that found nothing to do.
    let events = wait::until("the events", SOON, || {
        let events = read(&node.admin(), "/mesh/event-log?type=replication")["events"].take();
        (events.as_array()?.len() >= 2).then_some(events)
    });
    let mut names: Vec<_> = events.as_array().unwrap().iter().map(|it| it["details"]["name"].to_string()).collect();
    names.sort();
    assert_eq!(names, ["\"app\"", "\"deep/till\""]);

    // It has no referrers API, so the referrers come back only if the tags that stand in for it are right.
    let mut other = TestNode::plain();
    add_upstream(&other, "there", ("docker-registry", &line.url()), LOGIN, &[&there.realm]);
    replication(&other, "create in --from there --repository copy/** --namespace back");
    let (received, log) = run_with_a_crash(&mut other, "in", &line);
    assert!(received < LARGE + OVERHEAD && log.contains("going on at byte"), "{received}\n{log}");
    for (name, tag, release) in &releases {
        release.assert_at(&other.admin(), &format!("back/{name}"), tag);
    }
    assert_eq!(other.web().get("/v2/back/app/manifests/v1").status, 401, "a new project is private");
    assert_eq!(run(&other, "in", "Succeed").0["bytes"], 0);
    eprintln!("a layer of {LARGE} bytes, cut at two thirds: {sent} bytes to push, {received} to pull");

    // A tag is deleted without its image, although this registry deletes only by digest.
    replication(&node, "edit out --schedule event --deletes");
    let admin = node.admin();
    push::manifest(&admin, "shop/app", "v1.0", &releases[0].2.index).expect(201);
    let has = |tag: &str| there.web.get("/v2/copy/app/tags/list").text().contains(&format!("\"{tag}\""));
    wait::until("the new tag", SOON, || has("v1.0").then_some(()));
    admin.send("DELETE", "/v2/shop/app/manifests/v1.0", &[], b"").expect(202);
    admin.send("DELETE", &format!("/v2/shop/app/manifests/{}", digest_of(&releases[1].2.index)), &[], b"").expect(202);
    wait::until("the deletes", SOON, || (!has("v1.0") && !has("v2")).then_some(()));
    assert!(has("v1"));
}

#[test]
fn images_go_to_another_portolan_and_come_back_whole_and_broken_transfers_go_on() {
    let (mut node, there, shared) = (TestNode::plain(), TestNode::plain(), layer("base", LARGE as usize));
    let line = Line::to(&there.registry().address());
    add_portolan(&node, "there", &line.url());
    push::project(&node.admin(), "shop", false);
    let names = ["app", "till"];
    let releases = names.map(|name| Release::push(&node.admin(), &format!("shop/{name}"), "v1", &shared));

    replication(&node, "create out --to there --repository shop/** --in-chunks");
    let (sent, log) = run_with_a_crash(&mut node, "out", &line);
    assert!(sent < LARGE + OVERHEAD && log.contains("going on at byte"), "{sent}\n{log}");
    replication(&node, "create in --from there --repository shop/* --namespace back");
    let (received, log) = run_with_a_crash(&mut node, "in", &line);
    assert!(received < LARGE + OVERHEAD, "{received}\n{log}");
    for (name, release) in names.iter().zip(&releases) {
        release.assert_at(&there.admin(), &format!("shop/{name}"), "v1");
        release.assert_at(&node.admin(), &format!("back/{name}"), "v1");
    }
    assert_eq!(there.admin().get("/v2/shop/app/tags/list").json()["tags"].as_array().unwrap().len(), 2);
    eprintln!("a layer of {LARGE} bytes, cut at two thirds: {sent} bytes to push, {received} to pull");
}

#[test]
fn a_manual_run_repairs_a_destination_that_has_lost_layers() {
    let (node, there) = (TestNode::plain(), TestNode::plain());
    let shared = layer("base", 300_000);
    add_portolan(&node, "there", &there.registry().address());
    let release = Release::push(&node.admin(), "shop/app", "v1", &shared);
    replication(&node, "create out --to there --repository shop/app");
    replication(&node, "create in --from there --repository shop/app");
    run(&node, "out", "Succeed");
    for (rule, destination) in [("out", &there), ("in", &node)] {
        std::fs::remove_file(tests::mesh::sync::blob_file(destination, &shared)).unwrap();
        destination.cli(&["scrub"]).expect_failure();
        let (_, log) = run(&node, rule, "Succeed");
        assert!(log.contains("that the destination lacked"), "{rule}: {log}");
        release.assert_at(&destination.admin(), "shop/app", "v1");
        let (_, log) = run(&node, rule, "Succeed");
        assert!(!log.contains("that the destination lacked"), "{rule}: {log}");
    }
}
