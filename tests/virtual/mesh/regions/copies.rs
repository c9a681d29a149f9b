//! Pushes and rollouts that wait for regions.

use std::time::Duration;

use tests::mesh::accounts::until_let_in;
use tests::mesh::prune::{in_step, push_layers, run, stores};
use tests::mesh::push_copies::{acknowledged, join, put, upload};
use tests::mesh::undelete::until;
use tests::mesh::{APP, cli, setup};
use tests::node::{ADMIN, PASSWORD};
use virtual_fleet::advance;

use super::{LAYER, first_region, further_region, ready, two_regions};

#[virtual_fleet::test]
fn a_push_is_acknowledged_only_once_two_regions_have_it() {
    let eu = first_region(setup(None));
    let lyon = ready(&eu, join(&eu, "lyon", "--authority --label region=eu"));
    let _unlabelled = join(&eu, "somewhere", "--label tier=shop");
    run(&eu, "project edit library --set push_regions=2");
    let (image, layer) = upload(&eu, 1);
    let refusal = put(&eu, "1", &image).expect(503).text();
    assert!(refusal.contains("1 of the 2 regions") && refusal.contains("push_regions"), "{refusal}");

    // A client that would skip its retry at the other authority has to say what it wants.
    until("the copy in the same region", || stores(&lyon, &layer));
    let lazy = [("User-Agent", "containerd/v2.1.4"), ("Accept", "application/vnd.oci.image.manifest.v1+json, */*")];
    lyon.web().send("HEAD", &format!("/v2/{APP}/manifests/1"), &lazy, &[]).expect(401);

    let factory = join(&eu, "factory", "--label region=us --label rate=1Mbit/s");
    let us = further_region(&eu, "us");
    let (image, layer) = upload(&eu, 2);
    acknowledged(&eu, "2", &image);
    assert!(stores(&us, &layer) && !stores(&factory, &layer), "a thin line takes copies last");
}

#[virtual_fleet::test]
fn a_rollout_waits_for_regions() {
    let (eu, mut us) = two_regions();
    us.stop();
    push_layers(&eu, "library/app:1", &["release"], LAYER);
    let wait = |timeout: &str| cli(&eu, &format!("rollout {APP}:1 --wait --min-regions 2 --timeout {timeout}"));
    let early = wait("5s");
    assert_eq!(early.code(), Some(7), "{early:?}");
    assert!(early.stdout().contains("Stored in 1 region, of 2 needed"), "{early:?}");
    us.restart();
    wait("2m").expect_success();
}

#[virtual_fleet::test]
fn a_site_that_knows_of_its_removal_takes_no_push() {
    let eu = first_region(setup(None));
    run(&eu, &format!("user login-at {ADMIN} shop"));
    let shop = join(&eu, "shop", "--label region=eu");
    until_let_in(&shop, ADMIN, PASSWORD);
    in_step(&eu, &shop);
    run(&eu, "mesh remove shop");
    let begin = || shop.admin().send("POST", &format!("/v2/{APP}/blobs/uploads/"), &[], &[]);
    until("the refusal", || begin().status == 403);
    let refusal = begin().expect(403).text();
    assert!(refusal.contains("was removed from its mesh"), "{refusal}");
}

#[virtual_fleet::test]
fn a_restored_image_gets_its_second_region_again() {
    let eu = first_region(setup(None));
    let image = push_layers(&eu, "library/app:1", &["early"], LAYER);
    run(&eu, &format!("artifact delete {APP}@{}", image.digest));
    // It is no authority, so it makes no second copies by itself.
    let factory = join(&eu, "factory", "--label region=us");
    run(&eu, "project edit library --set push_regions=2");
    run(&eu, &format!("recycle-bin restore {APP}@{}", image.digest));
    until("the copy", || stores(&factory, &image.layers[0]));
}

#[virtual_fleet::test]
fn the_count_finds_the_second_region_of_a_push_at_a_site_that_is_no_authority() {
    let eu = first_region(setup(None));
    let _lyon = ready(&eu, join(&eu, "lyon", "--authority --label region=eu"));
    let _factory = join(&eu, "factory", "--label region=us");
    push_layers(&eu, "library/early:1", &["in one region"], LAYER);
    run(&eu, "project edit library --set push_regions=2");
    let (image, _) = upload(&eu, 1);
    acknowledged(&eu, "1", &image);
    // By then both authorities have both images, which is enough for the count of sites.
    advance(Duration::from_secs(400));
    let status = eu.cli(&["status"]).stdout();
    assert!(status.contains("1 image is only in the region eu: library/early:1"), "{status}");
}
