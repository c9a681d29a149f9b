//! Gates, policies, retention and a small disk together: what commands say is what a pull gets.

use tests::disk::SmallDisk;
use tests::mesh::APP;
use tests::mesh::prune::{pull as pull_image, push_layers};

use super::*;

/// Writes another program's file, which leaves so many bytes free.
fn fill(disk: &SmallDisk, left: usize) {
    let free = rustix::fs::statvfs(disk.path()).map(|it| it.f_bavail * it.f_frsize).unwrap();
    std::fs::write(disk.path().join("other"), vec![1; usize::try_from(free).unwrap() - left]).unwrap();
}

#[test]
fn disk_pressure_drops_only_copies_that_another_site_has_read() {
    const SIZE: usize = 6 << 20;
    let (disk, hub) = (SmallDisk::mount("64m"), TestNode::with(setup(None)));
    let mut small = Setup { data: Some(disk.path().to_owned()), ..setup(Some(invite(&hub, "shop", &["--authority"]))) };
    small.config += "[storage]\nballast = \"1MiB\"\nkeep_free = \"8MiB\"\n[gc]\nexists_lease = \"1ms\"\n";
    let shop = TestNode::with(small);
    let push = |node, name: &str| push_layers(node, &format!("{APP}:{name}"), &[name], SIZE);
    until_administered(&shop);
    let own = push(&shop, "own");
    pull_image(&hub, APP, &own);
    let [rotten, spare, previous] = ["rotten", "spare", "previous"].map(|name| push(&hub, name));
    in_step(&hub, &shop);
    run(&shop, "prefetch library/app:rotten library/app:spare library/app:previous");
    wait::until("the bytes by reason", SOON, || {
        let status = shop.cli(&["status"]).stdout();
        (status.contains("pushed here: 6") && status.contains("keeps them: 18")).then_some(())
    });
    std::fs::write(blob_file(&hub, &rotten.layers[0]), vec![0; SIZE]).unwrap();
    // Leaves less than a layer above the free space and its margin.
    fill(&disk, 14 << 20);
    // Otherwise the download may be admitted by a reading of the free space from before that.
    run(&shop, "status");
    run(&hub, "replication policy create shops --project library --tag release --to shop");
    until_stored(&shop, &push(&hub, "release"));
    assert_eq!([own, spare, previous].map(|image| stores(&shop, &image.layers[0])), [true, false, true]);
    // The hub may have repaired its copy from the shop's.
    let layer = &rotten.layers[0];
    assert!(stores(&shop, layer) || std::fs::read(blob_file(&hub, layer)).is_ok_and(|it| it == *layer));
}

#[test]
fn a_snapshot_gets_its_room_from_spare_copies() {
    let (disk, hub) = (SmallDisk::mount("192m"), TestNode::with(setup(None)));
    let mut small = Setup { data: Some(disk.path().to_owned()), ..setup(Some(invite(&hub, "shop", &[]))) };
    small.config += "[gc]\nexists_lease = \"1ms\"\n";
    let (shop, spare) = (TestNode::with(small), push_layers(&hub, "library/app:spare", &["spare"], 16 << 20));
    in_step(&hub, &shop);
    run(&shop, "prefetch library/app:spare");
    fill(&disk, 127 << 20);
    run(&shop, "job run snapshot --wait");
    assert!(!stores(&shop, &spare.layers[0]));
}

/// With default periods. Replication stops short of a full disk, so only the waiting release can end the holds.
#[test]
fn new_release_gets_its_room_from_the_recycle_bin() {
    let (disk, hub) = (SmallDisk::mount("96m"), TestNode::with(setup(None)));
    let mut small = Setup { data: Some(disk.path().to_owned()), ..setup(Some(invite(&hub, "shop", &[]))) };
    small.config += "[storage]\nballast = \"1MiB\"\nkeep_free = \"8MiB\"\n";
    let shop = TestNode::with(small);
    run(&hub, "replication policy create shops --project library --to shop");
    let push = |tag: &str| push_layers(&hub, &format!("{APP}:{tag}"), &[tag], 10 << 20);
    let deleted = ["v1", "v2"].map(|tag| {
        let image = push(tag);
        until_stored(&shop, &image);
        run(&hub, &format!("artifact delete {APP}:{tag}"));
        in_step(&hub, &shop);
        image
    });
    fill(&disk, 18 << 20);
    // The status replaces the node's cached reading of its free space.
    drop(shop.cli(&["status"]));
    let release = push("v3");
    wait::until("the release", 2 * SOON, || stores(&shop, &release.layers[0]).then_some(()));
    assert_eq!(deleted.map(|image| stores(&shop, &image.layers[0])), [false, true], "only as much as it needs");
}

#[test]
fn delete_reaches_a_shop_whose_disk_another_program_has_filled() {
    let (disk, hub) = (SmallDisk::mount("192m"), TestNode::with(setup(None)));
    let mut small = Setup { data: Some(disk.path().to_owned()), ..setup(Some(invite(&hub, "shop", &[]))) };
    small.config += "[storage]\nballast = \"32MiB\"\n";
    let shop = TestNode::with(small);
    image(&hub, APP, "1", &["old"]);
    in_step(&hub, &shop);
    run(&shop, "prefetch library/app:1");
    shop.await_kept();
    fill(&disk, 1 << 20);
    run(&hub, &format!("artifact delete {APP}:1"));
    wait::until("the delete", SOON, || (shop.web().get("/v2/library/app/manifests/1").status == 404).then_some(()));
    assert!(!disk.path().join("ballast").exists());
}
