//! A restore is the inverse of its delete, on a lone node and in a mesh.

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::accounts::{PILOT, appoint, enrol};
use tests::mesh::outcomes::agree;
use tests::mesh::retention::{ask, hold_tags, run};
use tests::mesh::undelete::{delete, deleted, serves, two_sites, until};

use virtual_fleet::{advance, skip};

use super::*;

const APP: &str = "library/app";
const HOUR: Duration = Duration::from_secs(3600);
const REPOSITORY: &str = "/api/v2.0/projects/library/repositories/app";

/// Runs a check on a lone node, and at the first of two sites. `settle` waits until the others have all records.
fn alone_and_in_a_mesh(check: impl Fn(&TestNode, &[&TestNode], &dyn Fn())) {
    let lone = TestNode::plain();
    check(&lone, &[&lone], &|| ());
    let (first, plant) = two_sites();
    check(&first, &[&first, &plant], &|| agree(&first, &plant));
}

fn says(node: &TestNode, line: &str) -> String {
    node.cli(&Vec::from_iter(line.split(' ').chain(["--yes"]))).expect_success().everything()
}

fn refuses(node: &TestNode, line: &str) -> String {
    node.cli(&Vec::from_iter(line.split(' '))).expect_failure()
}

fn publish(node: &TestNode, tag: Option<&str>, manifest: &Value) -> Vec<u8> {
    let bytes = manifest.to_string().into_bytes();
    push::manifest(&node.admin(), APP, tag.unwrap_or(&digest_of(&bytes)), &bytes).expect(201);
    bytes
}

fn tiny(seed: &str) -> Value {
    let mut manifest = push::image_manifest(b"{}", &[]);
    manifest["annotations"] = json!({ "seed": seed });
    manifest
}

fn attach(node: &TestNode, subject: &[u8], kind: &str) -> String {
    let mut referrer = tiny(kind);
    referrer["artifactType"] = json!(kind);
    referrer["subject"] = push::descriptor("application/vnd.oci.image.index.v1+json", subject);
    digest_of(&publish(node, None, &referrer))
}

/// Pushes an index as `v1` and `prod`, with two platforms, signatures of both forms, an SBOM and a label.
fn release(node: &TestNode) -> Vec<u8> {
    push::blob(&node.admin(), APP, b"{}");
    let platforms = ["amd64", "arm64"].map(|seed| publish(node, None, &tiny(seed)));
    let index = publish(node, Some("v1"), &push::index(&[&platforms[0], &platforms[1]]));
    says(node, "tag add library/app:v1 prod");
    attach(node, &index, "application/vnd.cncf.notary.signature");
    attach(node, &platforms[0], "application/spdx+json");
    publish(node, Some(&(digest_of(&index).replace(':', "-") + ".sig")), &tiny("cosign"));
    says(node, "label create checked");
    says(node, "artifact label add library/app:v1 checked");
    index
}

/// The answers of the lists, with numbers and times. No request here counts as a pull.
fn shown(node: &TestNode) -> Value {
    let get = |path: &str| node.admin().get(&format!("{REPOSITORY}{path}")).expect(200).json();
    let artifacts = "/artifacts?with_tag=true&with_label=true&with_accessory=true&page_size=100";
    json!([get(""), get(artifacts), get(&format!("{artifacts}&q=base%3D*")), tags(node, APP)])
}

#[virtual_fleet::test]
fn restore_brings_back_all_that_a_delete_took_at_every_site() {
    alone_and_in_a_mesh(|node, sites, settle| {
        let index = digest_of(&release(node));
        push::image(&node.admin(), APP, "other", "other");
        says(node, "repository describe library/app tills");
        settle();
        for site in sites {
            site.admin().get("/v2/library/app/manifests/v1").expect(200);
            shown(site);
        }
        // Pulls are written in batches.
        skip(HOUR);
        advance(Duration::from_secs(5));
        let before = Vec::from_iter(sites.iter().map(|site| shown(site)));
        assert!(before[0][1].to_string().contains("checked") && before[0][0]["pull_count"] == 1, "{}", before[0]);

        let all = "the tags prod v1, 2 platforms, 2 signatures, 1 other referrer, the label checked";
        let by_digest = format!("library/app@{}", &index[7..19]);
        for (how, name) in [("artifact", "library/app:prod"), ("v2", &by_digest), ("repository", APP)] {
            match how {
                "artifact" => assert!(says(node, "artifact delete library/app:v1").contains(all)),
                "repository" => drop(says(node, "repository delete library/app")),
                _ => drop(node.admin().send("DELETE", &format!("/v2/{APP}/manifests/{index}"), &[], &[]).expect(202)),
            }
            settle();
            let bin = deleted(node, "library");
            let listed = bin["images"].as_array().unwrap();
            assert_eq!(
                (listed.len(), &bin["tags"]),
                (1 + usize::from(how == "repository"), &json!([])),
                "{how}: {bin}"
            );
            let image = listed.iter().find(|image| image["digest"] == index).unwrap();
            assert_eq!(
                (&image["tags"], &image["deleted"]["actor"]),
                (&json!(["prod", "v1"]), &listed[0]["deleted"]["actor"])
            );
            assert!(!bin.to_string().contains("via:"), "{bin}");
            assert_eq!(bin["repositories"][0]["repository"] == APP, how == "repository");

            // The last site has not written the delete.
            let restorer = sites[sites.len() - 1];
            let said = says(restorer, &format!("recycle-bin restore {name}"));
            assert_eq!(said.contains(all), how == "artifact", "{said}");
            settle();
            assert!(!says(node, &format!("recycle-bin restore {name}")).contains("brought back"), "{how}");
            for (site, before) in sites.iter().zip(&before) {
                assert_eq!(&shown(site), before, "{how}");
                assert_eq!(deleted(site, "library")["images"], json!([]), "{how}");
            }
        }
    });
}

#[virtual_fleet::test]
fn restored_images_keep_their_age_and_their_pulls_for_retention() {
    alone_and_in_a_mesh(|node, sites, settle| {
        let used = push::image(&node.admin(), APP, "used", "used");
        for tag in ["r1", "r2", "r3", "r4", "r5"] {
            advance(Duration::from_secs(1));
            push::image(&node.admin(), APP, tag, tag);
        }
        assert!(serves(node, "library/app:used", &used));
        ask(node, "retention create last --newest 2 --project library");
        settle();
        assert_eq!(run(node)["deleted_images"], 3);
        delete(node, APP, &used);
        for tag in ["r1", "r2", "used"] {
            says(node, &format!("recycle-bin restore library/app:{tag}"));
        }
        settle();
        assert_eq!(tags(node, APP), ["r1", "r2", "r4", "r5", "used"]);
        assert_eq!(run(sites[sites.len() - 1])["deleted_images"], 2);
        settle();
        assert_eq!(tags(node, APP), ["r4", "r5", "used"]);
    });
}

#[virtual_fleet::test]
fn restore_leaves_what_other_deletes_took_and_tags_that_are_taken() {
    alone_and_in_a_mesh(|node, sites, settle| {
        let index = release(node);
        let withdrawn = attach(node, &index, "application/vnd.example.wrong");
        for tag in ["latest", "waiting", "z"] {
            says(node, &format!("tag add library/app:v1 {tag}"));
        }
        says(node, &format!("artifact delete library/app@{withdrawn}"));
        says(node, "tag delete library/app:prod");
        says(node, "artifact delete library/app:v1");
        let newer = push::image(&node.admin(), APP, "latest", "newer");
        hold_tags(node, "app");
        push::image(&node.admin(), APP, "waiting", "pending");
        settle();
        for site in sites {
            let listed = deleted(site, "library")["tags"].clone();
            let has_image = deleted(site, "library")["images"].to_string().contains(&digest_of(&index));
            assert_eq!((listed[0]["tag"] == "prod", &listed[1]), (has_image, &Value::Null), "{listed}");
        }

        assert!(refuses(node, "recycle-bin restore library/app:latest").contains(&digest_of(&index)));
        for _ in 0..2 {
            let restored = ask(node, &format!("recycle-bin restore library/app@{}", digest_of(&index)));
            assert_eq!(restored["taken_tags"], json!(["latest", "waiting"]));
        }
        settle();
        for site in sites {
            assert_eq!(Vec::from_iter(tags(site, APP).into_iter().filter(|tag| tag.len() < 9)), ["latest", "v1", "z"]);
            site.admin().get(&format!("{REPOSITORY}/artifacts/{withdrawn}")).expect(404);
        }
        assert!(serves(node, "library/app:latest", &newer));

        // A repetition does not undo a delete that followed the restore.
        says(node, "tag delete library/app:z");
        says(node, "recycle-bin restore library/app:v1");
        assert!(!tags(node, APP).contains(&"z".to_owned()));
        says(node, "recycle-bin restore library/app:prod");
        assert!(tags(node, APP).contains(&"prod".to_owned()));
    });
}

#[virtual_fleet::test]
fn restore_keeps_rights_blocks_and_privacy() {
    let node = TestNode::plain();
    enrol(&node.admin(), "mia");
    appoint(&node.admin(), "library", "mia", 4);
    let mia = node.web().signed_in("mia", PILOT);
    let image = push::image(&node.admin(), APP, "1", "app");
    let tag = "/api/v2.0/mesh/projects/library/repositories/app/tags/1";
    let before = shown(&node);
    advance(Duration::from_secs(2));
    mia.send("DELETE", &format!("{REPOSITORY}/artifacts/1/tags/1"), &[], &[]).expect(200);
    node.web().send("POST", &format!("{tag}/restore"), &[], &[]).expect(401);
    mia.send("POST", &format!("{tag}/restore"), &[], &[]).expect(200);
    assert_eq!(shown(&node), before);

    says(&node, "artifact block library/app:1 --reason miner");
    mia.send("DELETE", &format!("{REPOSITORY}/artifacts/1"), &[], &[]).expect(200);
    mia.post_json("/api/v2.0/mesh/node/undelete", &json!({ "repository": APP, "tag": "1" })).expect(403);
    let body = json!({ "digest": image.digest }).to_string();
    for refusal in [
        mia.send("POST", &format!("{tag}/restore"), &[], &[]),
        mia.send("PUT", tag, &[("Content-Type", "application/json")], body.as_bytes()),
    ] {
        assert!(refusal.expect(404).text().contains("An administrator can bring it back"));
    }
    assert_eq!(mia.get(&format!("{tag}/history")).json()[1]["image_deleted"], true);
    says(&node, &format!("recycle-bin restore {}", &image.digest[7..19]));
    node.web().get("/v2/library/app/manifests/1").expect(403);

    let secret = push::image(&node.admin(), "vault/app", "1", "secret");
    delete(&node, "vault/app", &secret);
    says(&node, "project edit vault --public true");
    assert!(refuses(&node, "recycle-bin restore vault/app:1").contains("was private when it was deleted"));
    node.web().get("/v2/vault/app/manifests/1").expect(404);
    says(&node, "project edit vault --public false");
    says(&node, "recycle-bin restore vault/app:1");
    assert!(serves(&node, "vault/app:1", &secret));
}

#[virtual_fleet::test]
fn lone_node_keeps_deleted_images_until_their_space_is_asked_for() {
    let node = TestNode::plain();
    let images = ["kept", "expired", "new"].map(|tag| {
        advance(Duration::from_secs(1));
        push::image(&node.admin(), APP, tag, tag)
    });
    delete(&node, APP, &images[0]);
    ask(&node, "retention create last --newest 1 --project library");
    assert_eq!(run(&node)["deleted_images"], 1);
    for _ in 0..2 {
        skip(48 * HOUR);
        says(&node, "gc");
    }
    says(&node, "recycle-bin restore library/app:kept");
    assert!(serves(&node, "library/app:kept", &images[0]));

    let report = ask(&node, "gc --now --yes");
    assert_eq!((&report["released"], &report["freed"]), (&json!(1), &json!(3)), "{report}");
    assert!(says(&node, "recycle-bin list").contains("the recycle bin is empty"));
    assert!(refuses(&node, "recycle-bin restore library/app:expired").contains("not stored here"));
    assert_eq!(tags(&node, APP), ["kept", "new"]);
}

#[virtual_fleet::test]
fn site_restores_an_image_that_only_another_has_stored() {
    let hub = TestNode::with(setup(None));
    let plant = TestNode::with(setup(Some(invite(&hub, "plant", &[]))));
    let image = push::image(&hub.admin(), APP, "1", "app");
    says(&hub, "label create checked");
    says(&hub, "artifact label add library/app:1 checked");
    until("the tag", || tags(&plant, APP) == ["1"]);
    delete(&hub, APP, &image);
    until("the delete", || tags(&plant, APP).is_empty());

    let said = says(&plant, "recycle-bin restore library/app:1");
    assert!(said.contains("this site lacks") && said.contains("once an authority has received this restore"), "{said}");
    until("the image", || serves(&hub, "library/app:1", &image));
    // The administrator can't log in at the plant, and needs no login for `library`.
    let layer = format!("/v2/{APP}/blobs/{}", digest_of(&image.layers[0]));
    until("the layer", || plant.web().get(&layer).body == image.layers[0]);
    let artifact = format!("{REPOSITORY}/artifacts/1?with_label=true");
    until("the label", || hub.admin().get(&artifact).json()["labels"][0]["name"] == "checked");
}

#[virtual_fleet::test]
fn canary_returns_with_its_version_unless_its_tag_has_moved_on() {
    let hub = TestNode::with(setup(None));
    let plant = TestNode::with(setup(Some(invite(&hub, "plant", &[]))));
    let [first, second, third] = ["v1", "v2", "v3"].map(|tag| push::image(&hub.admin(), APP, tag, tag));
    let overrides = || ask(&hub, "override list --project library");
    let plant_serves = |image: &push::PushedImage| {
        plant.web().get(&format!("/v2/{APP}/manifests/prod")).header("Docker-Content-Digest") == image.digest
    };
    let delete_canary = || {
        delete(&hub, APP, &second);
        until("the end of the canary", || overrides() == json!([]));
    };
    says(&hub, "tag add library/app:v1 prod");
    says(&hub, "tag move library/app:prod --to v2 --at plant --wait");
    let running = overrides();

    delete_canary();
    until("the tag's own version", || plant_serves(&first));
    assert!(says(&plant, "recycle-bin restore library/app:v2").contains("library/app:prod at plant runs again"));
    until("the canary", || overrides() == running && plant_serves(&second));

    delete_canary();
    says(&hub, "tag move library/app:prod --to v3");
    assert!(!says(&hub, "recycle-bin restore library/app:v2").contains("canary"));
    advance(Duration::from_secs(60));
    assert!(overrides() == json!([]) && plant_serves(&third));

    // A new push of the same bytes is no restore.
    says(&hub, "tag move library/app:prod --to v2 --at plant --wait");
    delete_canary();
    push::image(&hub.admin(), APP, "v2", "v2");
    advance(Duration::from_secs(60));
    assert_eq!(overrides(), json!([]));
}
