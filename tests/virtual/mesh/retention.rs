//! Retention on whole nodes: deleted and protected images, Harbor's form of the rules, and several sites.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::outcomes::{agree, apart, pulls, put};
use tests::mesh::retention::{ask, hold_tags, run};
use tests::web::Web;

use super::outcomes::kit::two_sites;
use super::*;

const APP: &str = "library/app";

pub(super) fn retention(node: &TestNode, line: &str) -> Value {
    ask(node, &format!("retention {line} --project library"))
}

/// Returns the reason for which the dry run keeps or deletes a tag or digest.
pub(super) fn reason(preview: &Value, name: &str) -> String {
    let is_it = |it: &&Value| it["digest"] == name || it["tags"].as_array().unwrap().contains(&json!(name));
    let found = preview["verdicts"].as_array().unwrap().iter().find(is_it);
    found.unwrap_or_else(|| panic!("{name}: {preview}"))["reason"].as_str().unwrap().to_owned()
}

/// Whether the node has an artifact. This does not count as a pull.
fn has(node: &TestNode, digest: &str) -> bool {
    node.admin().get(&format!("/api/v2.0/projects/library/repositories/app/artifacts/{digest}")).status == 200
}

/// A manifest that differs by `seed` from all others. The blob `{}` must be in the repository.
fn tiny(seed: &str) -> Value {
    let mut manifest = push::image_manifest(b"{}", &[]);
    manifest["annotations"] = json!({ "seed": seed });
    manifest
}

fn publish(web: &Web, tag: Option<&str>, manifest: &Value) -> Vec<u8> {
    let bytes = manifest.to_string().into_bytes();
    push::manifest(web, APP, tag.unwrap_or(&digest_of(&bytes)), &bytes).expect(201);
    bytes
}

#[virtual_fleet::test]
fn a_run_deletes_what_the_dry_run_names_and_nothing_that_is_protected() {
    let mut node = TestNode::plain();
    let web = node.admin();
    let images = ["old", "v1.2.0", "v0.9.0", "approved", "pulled", "frozen", "edge", "new"]
        .map(|tag| push::image(&web, APP, tag, tag));
    push::image(&web, "library/other", "1", "other");
    web.get(&format!("/v2/{APP}/manifests/pulled")).expect(200);
    ask(&node, "label create good");
    let label = json!({ "id": ask(&node, "label show good")["id"] });
    web.post_json("/api/v2.0/projects/library/repositories/app/artifacts/approved/labels", &label).expect(200);
    ask(&node, "immutable create final --project library --tag frozen");
    ask(&node, "replication policy create shops --tag edge");
    for rule in ["last --newest 1", "releases --versions >=1", "checked --label good"] {
        retention(&node, &format!("create {rule} --repository app"));
    }
    hold_tags(&node, "app");
    let held = push::image(&web, APP, "waiting", "held");

    let preview = retention(&node, "run --dry-run");
    for (name, why) in [
        ("old", "no rule keeps it"),
        ("v0.9.0", "no rule keeps it"),
        ("v1.2.0", "rule releases"),
        ("approved", "rule checked"),
        ("new", "rule last"),
        ("pulled", "pulled in the last 30 days"),
        ("frozen", "immutable by the rule final"),
        ("edge", "replication policy shops"),
        (held.digest.as_str(), "pending tag"),
    ] {
        assert!(reason(&preview, name).contains(why), "{name}: {preview}");
    }
    assert_eq!(tags(&node, APP).len(), 8, "a dry run deletes nothing");
    assert_eq!(run(&node), preview["totals"]);
    assert_eq!(tags(&node, APP), ["approved", "edge", "frozen", "new", "pulled", "v1.2.0"]);
    assert!(has(&node, &held.digest) && !has(&node, &images[0].digest) && tags(&node, "library/other") == ["1"]);
    assert!(retention(&node, "log")[0]["log"].as_str().unwrap().contains(&format!("deleted old {}", images[0].digest)));
    wait::until("the audit entry", SOON, || {
        let log = web.get("/api/v2.0/projects/library/auditlog-exts?q=operation%3Ddelete").text();
        log.contains(APP).then_some(())
    });

    node.stop();
    node.setup_mut().skew = 31 * 86_400;
    node.restart();
    assert_eq!(reason(&retention(&node, "run --dry-run"), "pulled"), "no rule keeps it");
    assert_eq!(retention(&node, "runs")[0]["totals"]["deleted_tags"], 2);
}

#[virtual_fleet::test]
fn parts_and_signatures_go_with_their_image_and_never_without_it() {
    let node = TestNode::plain();
    let web = node.admin();
    push::blob(&web, APP, b"{}");
    let [own, shared, used, added] = ["own", "shared", "used", "added"].map(|seed| publish(&web, None, &tiny(seed)));
    let old = publish(&web, Some("old"), &push::index(&[&own, &shared]));
    let by_part = publish(&web, Some("by-part"), &push::index(&[&used]));
    let new = publish(&web, Some("new"), &push::index(&[&shared, &added]));
    let attach = |subject: &[u8]| {
        let (digest, mut referrer) = (digest_of(subject), tiny("referrer"));
        referrer["subject"] = push::descriptor(push::MANIFEST, subject);
        let tag = format!("{}.sig", digest.replace(':', "-"));
        [digest_of(&publish(&web, None, &referrer)), digest_of(&publish(&web, Some(&tag), &tiny(&tag))), digest]
    };
    let (going, staying) = ([&old, &own].map(|it| attach(it)), [&new, &shared, &by_part, &used].map(|it| attach(it)));
    web.get(&format!("/v2/{APP}/manifests/{}", digest_of(&used))).expect(200);
    retention(&node, "create last --newest 1");
    let totals = run(&node);
    assert_eq!((&totals["images"], &totals["deleted_images"]), (&json!(3), &json!(1)));
    assert!(going.iter().flatten().all(|digest| !has(&node, digest)), "{going:?}");
    assert!(staying.iter().flatten().all(|digest| has(&node, digest)), "{staying:?}");
}

#[virtual_fleet::test]
fn a_part_that_was_pushed_again_outlives_its_old_index() {
    let node = TestNode::plain();
    let web = node.admin();
    push::blob(&web, APP, b"{}");
    let [own, again, held] = ["own", "again", "held"].map(|seed| publish(&web, None, &tiny(seed)));
    publish(&web, Some("old"), &push::index(&[&own, &again, &held]));
    retention(&node, "create none --nothing");
    publish(&web, None, &tiny("again"));
    hold_tags(&node, "app");
    publish(&web, Some("waiting"), &tiny("held"));
    assert_eq!(run(&node)["deleted_tags"], 1);
    assert_eq!([&own, &again, &held].map(|part| has(&node, &digest_of(part))), [false, true, true]);
    publish(&web, None, &push::index(&[&again]));
}

#[virtual_fleet::test]
fn nothing_is_deleted_while_a_rule_names_a_label_that_does_not_exist() {
    let node = TestNode::plain();
    put(&node, "library/app:approved", "approved");
    retention(&node, "create checked --label good");
    let totals = run(&node);
    assert!(totals["deleted_images"] == 0 && totals["warnings"].to_string().contains("the label good"), "{totals}");
}

#[virtual_fleet::test]
fn pulls_at_any_site_count_and_sites_that_ran_apart_agree() {
    let (mut first, mut shop) = two_sites();
    let [used, old, again, _] = ["used", "old", "again", "new"].map(|tag| put(&first, &format!("{APP}:{tag}"), tag));
    pulls(&shop, "library/app:used", &used);
    retention(&first, "create last --newest 1");
    agree(&first, &shop);
    assert!(reason(&retention(&first, "run --dry-run"), "used").contains("pulled in the last 30 days"));

    // Without an answer from the other site, nothing is deleted.
    shop.stop();
    let totals = run(&first);
    assert!(
        totals["deleted_images"] == 0 && totals["warnings"].to_string().contains("no answer from shop"),
        "{totals}"
    );
    shop.restart();

    // With waiting turned off, both sides run the rules. One of them also pushes a tag that the other deletes.
    let name = ask(&first, "mesh status")["site"].as_str().unwrap().to_owned();
    retention(&first, "create used --tag used");
    ask(&first, &format!("project edit library --set retention_without_sites=shop,{name}"));
    let at_shop = |shop: &TestNode| {
        let totals = run(shop);
        put(shop, "library/app:again", "again");
        totals
    };
    let (here, there) = apart(&mut first, run, &mut shop, at_shop);
    assert_eq!((&here["deleted_tags"], &there["deleted_tags"]), (&json!(2), &json!(2)));
    for node in [&first, &shop] {
        assert_eq!(tags(node, APP), ["again", "new", "used"]);
        pulls(node, "library/app:again", &again);
    }
    ask(&first, "recycle-bin restore library/app:old");
    pulls(&shop, "library/app:old", &old);
}

#[virtual_fleet::test]
fn a_schedule_runs_at_one_site() {
    let (first, shop) = two_sites();
    for tag in ["old", "new"] {
        put(&first, &format!("{APP}:{tag}"), tag);
    }
    retention(&first, "create last --newest 1");
    said(&first, &["project", "edit", "library", "--set", "retention_schedule=* * * * * *"]);
    for node in [&first, &shop] {
        wait::until("the scheduled run", SOON, || (tags(node, APP) == ["new"]).then_some(()));
    }
    let runs = [&first, &shop].map(|node| retention(node, "runs")[0]["trigger"].clone());
    assert!(runs.contains(&json!("SCHEDULE")) && runs.contains(&Value::Null), "{runs:?}");
}

#[virtual_fleet::test]
fn pushes_during_a_run_survive() {
    let node = TestNode::plain();
    push::blob(&node.admin(), APP, b"{}");
    std::thread::scope(|threads| {
        for first in 0..16 {
            let web = node.admin();
            let tags = (first..600).step_by(16).map(|number| format!("build-{number}"));
            threads.spawn(move || tags.for_each(|tag| drop(publish(&web, Some(&tag), &tiny(&tag)))));
        }
    });
    retention(&node, "create last --newest 10 --tag build-*");
    retention(&node, "create live --tag live-*");
    let (has_ended, web) = (AtomicBool::new(false), node.admin());
    let pushes = std::thread::scope(|threads| {
        let pusher = threads.spawn(|| {
            let mut pushes = 0;
            while pushes == 0 || !has_ended.load(Ordering::Relaxed) {
                // The same digests as images that the run is about to delete.
                let (tag, seed) = (format!("live-{pushes}"), format!("build-{}", pushes * 7));
                drop(publish(&web, Some(&tag), &tiny(&seed)));
                pushes += 1;
            }
            pushes
        });
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| drop(run(&node))));
        has_ended.store(true, Ordering::Relaxed);
        outcome.unwrap();
        pusher.join().unwrap()
    });
    for number in 0..pushes {
        web.get(&format!("/v2/{APP}/manifests/live-{number}")).expect(200);
    }
    let left = retention(&node, "run --dry-run")["totals"]["images"].as_u64().unwrap() as usize;
    assert!(left <= 10 + pushes, "{left} images are left");
}
