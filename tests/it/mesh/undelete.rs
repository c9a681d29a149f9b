//! Undoing deletes and verdicts on real nodes, with the commands of `docs/how-to/undo-a-delete.md`.

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::said;
use tests::mesh::undelete::{delete, deleted, held_after_gc, serves, two_sites, until};
use tests::push;

use crate::backup::move_by_pipe;

#[test]
fn what_a_thief_deleted_or_a_wrong_verdict_voided_returns_from_the_own_disk() {
    let (mut first, mut plant) = two_sites();
    let ours = push::image(&first.admin(), "library/app", "ours", "ours");
    let theirs = push::image(&plant.admin(), "library/app", "theirs", "theirs");
    until("both images", || serves(&plant, "library/app:ours", &ours) && serves(&first, "library/app:theirs", &theirs));
    delete(&plant, "library/app", &ours);
    until("the delete", || held_after_gc(&first) == 1);
    let listed = &deleted(&first, "library")["images"][0];
    assert_eq!((&listed["tags"], &listed["deleted"]["site"]), (&json!(["ours"]), &json!("plant")));
    assert_eq!(listed["stored"], ours.manifest.len() + ours.config.len() + ours.layers[0].len());
    assert!(first.cli(&["status"]).stdout().contains("1 deleted manifest ("));
    let name = said(&first, &["mesh", "status"])["site"].as_str().unwrap().to_owned();
    assert!(plant.cli(&["--site", &name, "recycle-bin", "empty", "--yes"]).expect_failure().contains("'s machine"));
    plant.stop();

    first.stop();
    let folder = tempfile::tempdir().unwrap();
    move_by_pipe(&first.data(), &folder.path().join("data")).expect_success();
    first.setup_mut().data = Some(folder.path().join("data"));
    first.restart();
    assert_eq!(held_after_gc(&first), 1);
    first.admin().get(&format!("/v2/library/app/blobs/{}", digest_of(&ours.layers[0]))).expect(404);

    // Much too early, which voids the plant's push with its delete; then too late, which lets both count.
    for (since, served) in [("1", [true, false]), ("0s", [false, true])] {
        said(&first, &["mesh", "revoke", "plant", "--since", since, "--yes"]);
        assert_eq!(held_after_gc(&first), 1);
        assert_eq!([serves(&first, "library/app:ours", &ours), serves(&first, "library/app:theirs", &theirs)], served);
        let is_void = !served[1];
        let pushed = &said(&first, &["tag", "history", "library/app:theirs"])[0];
        assert_eq!((&pushed["site"], &pushed["void"]), (&json!("plant"), &json!(is_void)));
        assert_eq!(first.cli(&["tag", "history", "library/app:theirs"]).stdout().contains("void"), is_void);
        assert_eq!(deleted(&first, "library")["images"][0]["tags"][0], if is_void { "theirs" } else { "ours" });
        let again = first.cli(&["mesh", "revoke", "plant", "--dry-run"]).stdout();
        assert!(again.contains("already revoked; the time of the theft remains"), "{again}");
        assert_eq!(again.contains("stays gone  tag library/app:ours"), !is_void, "{again}");
    }
    said(&first, &["recycle-bin", "restore", "library/app:ours"]);
    assert!(serves(&first, "library/app:ours", &ours));
    assert_eq!(held_after_gc(&first), 0);
    delete(&first, "library/app", &ours);
    until("the space of what was deleted here", || held_after_gc(&first) == 0);
}

#[test]
fn another_authority_can_not_end_the_holds_of_a_site() {
    let (first, plant) = two_sites();
    let image = push::image(&first.admin(), "library/app", "1", "app");
    delete(&first, "library/app", &image);
    // Its parameters are those of the site's own operator.
    said(&first, &["job", "schedule", "gc", "30d", "--set", "now=true", "--yes"]);
    let name = said(&first, &["mesh", "status"])["site"].as_str().unwrap().to_owned();
    let remote = |command: &str| plant.cli(&[vec!["--site", &name], command.split(' ').collect()].concat());
    for command in [
        "recycle-bin empty --yes",
        "job schedule gc 1m --yes",
        "job schedule gc off --set now=true --yes",
        "job schedule gc 1m --set untagged_after=1s --yes",
        "job schedule delete-untagged 1m --set older_than=1s --yes",
    ] {
        let refusal = remote(command).expect_failure();
        assert!(refusal.contains("run it on the site's machine"), "{command}: {refusal}");
    }
    for command in [
        "gc",
        "gc --now --yes",
        "job run gc --set now=true --yes --wait",
        "gc --dry-run",
        "gc --untagged --yes",
        "job schedule gc off",
        "job schedule gc default",
    ] {
        remote(command).expect_success();
    }
    let purge = "job run audit-purge --set audit_retention_hour=0 --set include_operations=create,delete --yes --wait";
    remote(purge).expect_success();
    assert!(first.cli(&["job", "log", "audit-purge-1"]).stdout().contains(" 0 purged"));
    said(&first, &["recycle-bin", "restore", "library/app:1"]);
    assert!(serves(&first, "library/app:1", &image));
}
