//! Undoing deletes and verdicts on whole nodes, with the commands of `docs/how-to/undo-a-delete.md`.

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::accounts::{PILOT, appoint, enrol, until_let_in};
use tests::mesh::undelete::{delete, deleted, held_after_gc, serves, two_sites, until};
use tests::mesh::{has_project, invite, said, setup};
use tests::node::TestNode;
use tests::push;

#[virtual_fleet::test]
fn an_invited_site_recovers_images_that_are_newer_than_its_snapshot() {
    let mut hub = TestNode::with(setup(None));
    enrol(&hub.admin(), "ann");
    appoint(&hub.admin(), "library", "ann", 1);
    let mut shop = TestNode::with(setup(Some(invite(&hub, "shop", &[]))));
    until_let_in(&shop, "ann", PILOT);
    let ann = shop.web().signed_in("ann", PILOT);
    shop.cli(&["snapshot"]).expect_success();
    let known = push::image(&ann, "library/app", "known", "known");
    until("the push", || serves(&hub, "library/app:known", &known));
    delete(&hub, "library/app", &known);
    push::image(&hub.admin(), "library/app", "later", "later");
    hub.stop();
    let unsent = push::image(&ann, "library/app", "unsent", "unsent");
    shop.kill9();
    std::fs::remove_file(shop.data().join("meta.redb")).unwrap();
    let report = shop.cli(&["rebuild-index", "--yes"]).expect_success().everything();
    assert!(report.contains(" 0 left out") && report.contains("create lost-found at an authority"), "{report}");

    hub.restart();
    shop.restart();
    until("the records", || shop.web().get("/v2/library/app/manifests/later").status == 200);
    said(&shop, &["recycle-bin", "restore", "library/app:known"]);
    until("the restored image", || serves(&hub, "library/app:known", &known));

    said(&hub, &["project", "create", "lost-found"]);
    until("the project", || shop.cli(&["project", "list"]).stdout().contains("lost-found"));
    shop.cli(&["snapshot"]).expect_success();
    shop.stop();
    shop.cli(&["rebuild-index", "--yes"]).expect_success();
    shop.restart();
    until("the recovered image", || serves(&hub, &format!("lost-found/recovered@{}", unsent.digest), &unsent));
}

#[virtual_fleet::test]
fn deletes_that_crossed_other_changes_can_be_taken_back() {
    let (mut first, mut plant) = two_sites();
    let names = ["library/app:gone", "library/app:again", "twice/app:1", "remade/app:1"];
    let [gone, again, twice, _] = names.map(|name| {
        let (repository, tag) = name.split_once(':').unwrap();
        let image = push::image(&first.admin(), repository, tag, name);
        until(name, || serves(&plant, name, &image));
        image
    });
    plant.stop();
    delete(&first, "library/app", &gone);
    delete(&first, "library/app", &again);
    for project in ["twice", "remade"] {
        said(&first, &["project", "delete", project, "--full", "--yes"]);
    }
    said(&first, &["project", "create", "remade"]);
    push::image(&first.admin(), "library/app", "both", "at the first site");
    first.stop();
    plant.restart();
    said(&plant, &["project", "delete", "twice", "--full", "--yes"]);
    push::image(&plant.admin(), "library/app", "again", "library/app:again");
    push::image(&plant.admin(), "library/app", "both", "at the plant");
    let unseen = push::image(&plant.admin(), "remade/app", "platform", "unseen");
    let index = push::index(&[&unseen.manifest]).to_string();
    push::manifest(&plant.admin(), "remade/app", "important", index.as_bytes()).expect(201);
    let mut signature = push::image_manifest(&unseen.config, &[&unseen.layers[0]]);
    signature["subject"] = push::descriptor("application/vnd.oci.image.index.v1+json", index.as_bytes());
    let signature = signature.to_string().into_bytes();
    push::manifest(&plant.admin(), "remade/app", &digest_of(&signature), &signature).expect(201);
    // Cosign attaches by tags: here to the index, and to its platform.
    let attached = [(digest_of(index.as_bytes()), "sig"), (unseen.digest.clone(), "att")].map(|(subject, suffix)| {
        let tag = format!("{}.{suffix}", subject.replace(':', "-"));
        (format!("remade/app:{tag}"), push::image(&plant.admin(), "remade/app", &tag, suffix))
    });
    first.restart();

    for node in [&first, &plant] {
        until("the second push", || {
            serves(node, "library/app:again", &again) && !serves(node, "library/app:gone", &gone)
        });
        until("the conflict", || said(node, &["conflicts", "list"]).to_string().contains("library/app:both"));
        until("both deletes", || deleted(node, "twice")["projects"][0]["deleted"][1].is_object());
        until("the unseen push", || node.cli(&["recycle-bin", "list"]).stdout().contains("remade/app:important"));
        until("the new project", || has_project(node, "remade"));
        assert!(node.cli(&["status"]).stdout().contains("remade was deleted with unseen pushes"));
    }
    assert_eq!(said(&first, &["project", "restore", "twice"]), json!({ "manifests": 1, "lost": 0, "not_here": 0 }));
    assert!(serves(&first, "twice/app:1", &twice));

    assert!(first.cli(&["project", "restore", "remade"]).expect_failure().contains("--from ID"));
    let id = deleted(&first, "remade")["projects"][0]["id"].as_str().unwrap().to_owned();
    assert!(
        first
            .cli(&["recycle-bin", "restore", "remade/app:important", "--from", &id])
            .expect_failure()
            .contains("--site")
    );
    said(&first, &["--site", "plant", "recycle-bin", "restore", "remade/app:important", "--from", &id]);
    assert_eq!(plant.admin().get("/v2/remade/app/manifests/important").text(), index);
    plant.admin().get(&format!("/v2/remade/app/manifests/{}", digest_of(&signature))).expect(200);
    attached.iter().for_each(|(name, image)| assert!(serves(&plant, name, image), "{name}"));
    plant.admin().get("/v2/remade/app/manifests/1").expect(404);

    said(&plant, &["project", "discard", "remade", "--id", &id, "--yes"]);
    assert_eq!(said(&plant, &["recycle-bin", "empty", "--project", "remade", "--yes"])["released"], 6);
    until("the audit event", || said(&plant, &["audit", "list"]).to_string().contains("deleted images of remade"));
    said(&plant, &["gc", "--now"]);
    until("the discard", || !first.cli(&["status"]).stdout().contains("unseen"));
    until("the copy", || serves(&first, &format!("remade/app@{}", unseen.digest), &unseen));
}

#[virtual_fleet::test]
fn a_revocation_undoes_the_deletes_that_the_authority_made_for_the_stolen_site() {
    let hub = TestNode::with(setup(None));
    enrol(&hub.admin(), "ann");
    appoint(&hub.admin(), "library", "ann", 1);
    let [good, dead] = ["good", "dead"].map(|tag| push::image(&hub.admin(), "library/app", tag, tag));
    delete(&hub, "library/app", &dead);
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", &[]))));
    until_let_in(&shop, "ann", PILOT);
    let (thief, path) = (shop.web().signed_in("ann", PILOT), format!("/v2/library/app/manifests/{}", good.digest));
    until("the image", || thief.get("/v2/library/app/manifests/good").status == 200);
    thief.send("DELETE", &path, &[], &[]).expect(202);
    assert_eq!(held_after_gc(&hub), 1, "a forwarded delete is not the hub's own");

    for command in [&["recycle-bin", "list"][..], &["tag", "history", "library/app:good"]] {
        let text = hub.cli(command).stdout();
        assert!(text.contains(" for shop") && !text.contains("via:"), "{text}");
    }
    let late = hub.cli(&["mesh", "revoke", "shop", "--dry-run"]).stdout();
    assert!(late.contains("stays gone  tag library/app:good") && !late.contains("app:dead"), "{late}");
    enrol(&hub.admin(), "bob");
    for command in
        ["group create crew", "group members add crew bob", "member add crew --project library --group --role guest"]
    {
        hub.cli(&command.split_whitespace().collect::<Vec<_>>()).expect_success();
    }
    let rotate = said(&hub, &["mesh", "revoke", "shop", "--yes"])["rotate"].clone();
    assert_eq!(rotate["people"], json!(["admin", "ann", "bob"]));
    assert!(!serves(&hub, "library/app:good", &good), "it was deleted before the theft");
    let preview = hub.cli(&["mesh", "revoke", "shop", "--since", "1h", "--dry-run"]).stdout();
    assert!(preview.contains("comes back  tag library/app:good"), "{preview}");
    let corrected = hub.cli(&["mesh", "revoke", "shop", "--since", "1h", "--yes"]).expect_success().stdout();
    assert!(corrected.contains("theft changes from") && corrected.contains("passwords: admin ann bob"), "{corrected}");
    assert!(serves(&hub, "library/app:good", &good) && !serves(&hub, "library/app:dead", &dead));
}

#[virtual_fleet::test]
fn a_revocation_undoes_the_deletes_that_a_stolen_authority_ordered_at_another_site() {
    let (first, plant) = two_sites();
    let image = push::image(&first.admin(), "library/app", "1", "app");
    until("the image", || serves(&plant, "library/app:1", &image));
    let name = said(&first, &["mesh", "status"])["site"].as_str().unwrap().to_owned();
    plant.cli(&["--site", &name, "artifact", "delete", "library/app:1", "--yes"]).expect_success();
    assert!(!serves(&first, "library/app:1", &image));
    said(&first, &["mesh", "revoke", "plant", "--since", "1h", "--yes"]);
    assert!(serves(&first, "library/app:1", &image));
}

#[virtual_fleet::test]
fn nothing_is_copied_while_the_home_of_the_tags_is_away() {
    let (first, mut plant) = two_sites();
    let image = push::image(&first.admin(), "vault/app", "1", "private");
    said(&first, &["project", "edit", "library", "--set", "tag_home=plant"]);
    let path = "/api/v2.0/projects/library/repositories/app/artifacts?from=vault/app:1";
    plant.stop();
    assert!(first.admin().send("POST", path, &[], &[]).expect(503).text().contains("nothing was copied"));
    first.web().get(&format!("/v2/library/app/blobs/{}", digest_of(&image.layers[0]))).expect(404);
    plant.restart();
    until("the copy", || first.admin().send("POST", path, &[], &[]).status == 201);
}
