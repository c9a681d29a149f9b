//! Immutable tags on whole nodes: every way to move or delete one, and two sites that both create one.

use serde_json::json;
use tests::mesh::APP;
use tests::mesh::outcomes::{apart, pulls, put};
use tests::mesh::retention::{ask, hold_tags};

use super::outcomes::kit::{conflicts, two_sites};
use super::*;

#[virtual_fleet::test]
fn no_command_or_job_moves_an_immutable_tag_or_takes_its_parts() {
    let (node, external) = (TestNode::plain(), TestNode::plain());
    let web = node.admin();
    let (release, other) = (put(&node, "library/app:v1", "release"), put(&node, "library/app:dev", "other"));
    let part = put(&node, "library/app:part", "part");
    push::manifest(&web, APP, "v2", push::index(&[&part.manifest]).to_string().as_bytes()).expect(201);
    put(&node, "library/source:v1", "source");
    put(&external, "library/app:v1", "outside");
    let url = external.registry().address();
    ask(&node, &format!("upstream create outside --url {url} --private-address"));
    ask(&node, &format!("replication rule create pull --from outside --repository {APP}"));
    ask(&node, "immutable create releases --project library --repository app --tag v*");

    let (by_rule, settled) = ("immutable by the rule releases", "neither deleted nor in conflict");
    for (line, why) in [
        (format!("import registry {url} --repository {APP} --override"), by_rule),
        ("replication rule run pull --wait".to_owned(), by_rule),
        (format!("artifact copy library/source:v1 {APP}"), by_rule),
        (format!("tag add {APP}:dev v1"), "already exists"),
        (format!("recycle-bin restore {APP}:v1"), settled),
        (format!("conflicts resolve {APP}:v1 {}", other.digest), settled),
        ("project delete library --with-content".to_owned(), by_rule),
    ] {
        let outcome = node.cli(&line.split(' ').chain(["--yes"]).collect::<Vec<_>>());
        assert!(!outcome.succeeded() && outcome.everything().contains(why), "{line}: {outcome:?}");
        assert_eq!(web.get(&format!("/v2/{APP}/manifests/v1")).body, release.manifest, "{line}");
    }

    // The index keeps a part that was deleted.
    web.send("DELETE", &format!("/v2/{APP}/manifests/{}", part.digest), &[], b"").expect(202);
    ask(&node, "gc --untagged --older-than 1s --now --yes");
    pulls(&node, &format!("{APP}@{}", part.digest), &part);

    // A push that a gate held before there was a rule is dropped.
    hold_tags(&node, "app");
    put(&node, "library/app:dev", "held");
    ask(&node, "immutable create late --project library --tag dev");
    ask(&node, "gate delete scanned --project library --yes");
    wait::until("the end of the wait", SOON, || {
        (ask(&node, "tag pending --project library") == json!([])).then_some(())
    });
    pulls(&node, "library/app:dev", &other);
}

#[virtual_fleet::test]
fn two_sites_that_create_an_immutable_tag_apart_agree_and_keep_both_images() {
    let (mut first, mut shop) = two_sites();
    ask(&first, "immutable create releases --project library --tag v*");
    ask(&first, "retention create none --project library --nothing");
    let name = "library/app:v1";
    let (earlier, later) = apart(&mut first, |node| put(node, name, "one"), &mut shop, |node| put(node, name, "two"));
    let preview = ask(&first, "retention run --project library --dry-run");
    let verdicts = preview["verdicts"].as_array().unwrap();
    let loser = verdicts.iter().find(|verdict| verdict["digest"] == earlier.digest.as_str()).unwrap();
    assert_eq!(loser["reason"], "a tag in conflict names it");
    first.cli(&["retention", "run", "--project", "library", "--yes"]);
    for node in [&first, &shop] {
        pulls(node, name, &later);
        pulls(node, &format!("{APP}@{}", earlier.digest), &earlier);
        assert_eq!(conflicts(node), [name]);
        push::manifest(&node.admin(), APP, "v1", &earlier.manifest).expect(412);
    }
    let third = put(&first, "library/app:dev", "three");
    assert!(!first.cli(&["conflicts", "resolve", name, &third.digest, "--yes"]).succeeded());
    ask(&first, &format!("conflicts resolve {name} {} --yes", earlier.digest));
    pulls(&shop, name, &earlier);
    assert!(!shop.cli(&["conflicts", "resolve", name, &later.digest, "--yes"]).succeeded(), "it is chosen once");
}
