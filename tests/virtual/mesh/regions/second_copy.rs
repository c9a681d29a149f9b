//! The second copy that authorities make by default.

use std::time::Duration;

use tests::mesh::prune::{in_step, pull, push_layers, run, stores};
use tests::mesh::push_copies::join;
use tests::mesh::undelete::until;
use tests::mesh::{APP, invite, setup};
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::wait;
use virtual_fleet::advance;

use super::{LAYER, first_region, further_region, ready, two_regions};

/// Longer than a new push waits for its copy, and than a count of all images.
const AMPLE: Duration = Duration::from_secs(400);

#[virtual_fleet::test]
fn one_other_authority_fetches_a_new_image_within_seconds() {
    let (eu, us) = two_regions();
    let ap = further_region(&eu, "ap");
    let image = push_layers(&eu, "library/app:1", &["new"], LAYER);
    let copies = || [&us, &ap].into_iter().filter(|node| stores(node, &image.layers[0])).count();
    let took = wait::timed(|| until("the second copy", || copies() > 0));
    assert!(took <= Duration::from_secs(5), "{took:?}");
    advance(AMPLE);
    assert_eq!(copies(), 1);

    drop(eu);
    pull(&us, APP, &image);
    pull(&ap, APP, &image);
}

#[virtual_fleet::test]
fn a_new_authority_fetches_the_earlier_images_unless_its_setting_is_off() {
    let eu = first_region(setup(None));
    let image = push_layers(&eu, "library/app:1", &["early"], LAYER);
    let mut lean = setup(Some(invite(&eu, "us", &["--authority", "--label", "region=us"])));
    lean.set("PORTOLAN__STORAGE__SECOND_COPY", "false");
    let mut us = ready(&eu, TestNode::with(lean));
    advance(AMPLE);
    assert!(!stores(&us, &image.layers[0]));
    let status = us.cli(&["status"]).stdout();
    assert!(status.contains("1 image is only at the site eu: library/app:1"), "{status}");
    assert!(status.contains("1 image is only in the region eu"), "{status}");
    let file = us.data().with_file_name("us.backup");
    let backup = us.cli(&["backup", file.to_str().unwrap()]).expect_success().everything();
    assert!(backup.contains("It lists 1 image whose layers this site did not have"), "{backup}");

    us.stop();
    us.setup_mut().environment.clear();
    us.restart();
    until("the second copy", || stores(&us, &image.layers[0]));
    advance(AMPLE);
    assert!(!us.cli(&["status"]).stdout().contains("is only"));
}

#[virtual_fleet::test]
fn a_metered_site_uploads_only_within_an_allowance() {
    let eu = first_region(setup(None));
    run(&eu, &format!("user login-at {ADMIN} ship"));
    let ship = join(&eu, "ship", "--label metered=true");
    tests::mesh::accounts::until_let_in(&ship, ADMIN, PASSWORD);
    let image = push_layers(&ship, "library/app:1", &["at sea"], 2_000_000);
    for allowance in ["", "2MB"] {
        run(&eu, &format!("mesh label ship monthly-bytes={allowance}"));
        in_step(&eu, &ship);
        advance(AMPLE);
        assert!(!stores(&eu, &image.layers[0]), "{allowance}");
    }
    run(&eu, "mesh label ship monthly-bytes=1GB");
    wait::until("the second copy", Duration::from_secs(3600), || stores(&eu, &image.layers[0]).then_some(()));
}

#[virtual_fleet::test]
fn a_second_copy_stays_in_the_allowed_regions() {
    let (eu, us) = two_regions();
    run(&eu, "replication policy create eu-only --project library --allowed-region eu --mode on-pull");
    in_step(&eu, &us);
    let image = push_layers(&eu, "library/app:1", &["confined"], LAYER);
    advance(AMPLE);
    assert!(!stores(&us, &image.layers[0]));
    let lyon = ready(&eu, join(&eu, "lyon", "--authority --label region=eu"));
    until("the copy inside the region", || stores(&lyon, &image.layers[0]));
}

#[virtual_fleet::test]
fn an_image_of_which_a_site_has_only_the_small_parts_is_not_said_to_be_there() {
    let mut eu = first_region(setup(None));
    let mut lean = setup(Some(invite(&eu, "us", &["--authority", "--label", "region=us"])));
    lean.set("PORTOLAN__STORAGE__SECOND_COPY", "false");
    let us = ready(&eu, TestNode::with(lean));
    push_layers(&eu, "library/app:1", &["last"], LAYER);
    until("the manifest", || us.admin().get(&format!("/v2/{APP}/manifests/1")).status == 200);
    eu.stop();
    advance(AMPLE);
    let status = us.cli(&["status"]).stdout();
    assert!(status.contains("no copy at any site that is online") && !status.contains("is only"), "{status}");
}
