//! Pruning on whole nodes: bytes are deleted only if another site has promised to keep them.

use serde_json::json;
use tests::mesh::APP;
use tests::mesh::prune::{in_step, lean, prune, pull, push_layers, run, stores, two_sites};

use super::*;

#[virtual_fleet::test]
fn an_old_release_stays_until_the_new_one_has_arrived() {
    [0, 130].into_iter().for_each(release_after);
}

/// Releases an image after so many builds. With many, the shop reads only the newest images and the stored ones.
fn release_after(builds: usize) {
    let (hub, shop) = two_sites();
    let old = push_layers(&hub, "library/app:1", &["old"], 100_000);
    pull(&shop, APP, &old);
    let (web, mut build) = (hub.admin(), push::image_manifest(&old.config, &[]));
    for number in 0..builds {
        build["annotations"] = json!({ "number": number.to_string() });
        push::manifest(&web, APP, &format!("build-{number}"), build.to_string().as_bytes()).expect(201);
    }
    let new = push_layers(&hub, "library/app:2", &["new"], 100_000);
    let create = [
        "replication",
        "policy",
        "create",
        "last",
        "--to",
        "shop",
        "--newest",
        "1",
        "--prune-copies",
        "--schedule",
        "0 0 1 1 *",
    ];
    wait::until("a mesh that takes policies", SOON, || hub.cli(&create).succeeded().then_some(()));
    in_step(&hub, &shop);
    assert_eq!(prune(&shop)["pruned"], 0);
    assert!(stores(&shop, &old.layers[0]) && !stores(&shop, &new.layers[0]));

    pull(&shop, APP, &new);
    assert_eq!(prune(&shop)["pruned"], 1);
    assert!(!stores(&shop, &old.layers[0]) && stores(&shop, &new.layers[0]));
}

#[virtual_fleet::test]
fn an_image_that_becomes_wanted_while_it_is_pruned_is_fetched_again() {
    let (mut hub, shop) = two_sites();
    let [old, new] = ["1", "2"].map(|tag| push_layers(&hub, &format!("{APP}:{tag}"), &[tag], 100_000));
    [&old, &new].into_iter().for_each(|image| pull(&shop, APP, image));
    let create = ["replication", "policy", "create", "last", "--to", "shop", "--newest", "1", "--prune-copies"];
    wait::until("a mesh that takes policies", SOON, || hub.cli(&create).succeeded().then_some(()));
    in_step(&hub, &shop);
    run(&shop, "job schedule prune off");
    // The end of a scrub would cause a full pass.
    run(&shop, "job schedule scrub off");
    assert_eq!(run(&shop, "job run prune --wait")["result"]["pruned"], 0, "what was pulled today stays");

    // The job waits for the hub's promise.
    hub.pause();
    let job = run(&shop, "job run prune --set unused_for=0s")["id"].as_str().unwrap().to_owned();
    let show = || run(&shop, &format!("job show {job}"));
    wait::until("the start of the job", SOON, || (show()["state"] == "running").then_some(()));
    run(&shop, &format!("artifact delete {APP}@{}", new.digest));
    shop.admin().get("/api/v2.0/mesh/rollouts").expect(200);
    hub.resume();
    wait::until("the end of the job", SOON, || (show()["state"] == "succeeded").then_some(()));
    wait::until("the wanted image", SOON, || stores(&shop, &old.layers[0]).then_some(()));
}

#[virtual_fleet::test]
fn two_sites_with_opposite_policies_never_both_drop_an_image() {
    let (mut hub, mut shop) = two_sites();
    let image = push_layers(&hub, "library/app:1", &["the image"], 100_000);
    pull(&hub, APP, &image);
    pull(&shop, APP, &image);

    // Each believes that the other is the one that keeps it.
    shop.stop();
    lean(&hub, "lean-hub");
    assert_eq!(prune(&hub)["too_few_copies"], 1);
    hub.stop();
    shop.restart();
    lean(&shop, "lean-shop");
    assert_eq!(prune(&shop)["too_few_copies"], 1);
    hub.restart();
    in_step(&hub, &shop);

    let copies_after_a_race = || {
        std::thread::scope(|threads| {
            threads.spawn(|| prune(&hub));
            prune(&shop);
        });
        [&hub, &shop].into_iter().filter(|node| stores(node, &image.layers[0])).count()
    };
    assert_eq!(wait::until("one of them to prune", SOON, || Some(copies_after_a_race()).filter(|left| *left < 2)), 1);
    assert_eq!(copies_after_a_race(), 1);
    pull(&hub, APP, &image);
    pull(&shop, APP, &image);
}

#[virtual_fleet::test]
fn untagged_images_that_a_policy_selects_are_not_deleted() {
    let node = TestNode::with(Setup { config: "[gc]\nblob_lease = \"1s\"\n".into(), ..Setup::default() });
    let untagged = ["library/app", "library/other"].map(|repository| {
        let first = push::image(&node.admin(), repository, "1", "first");
        push::image(&node.admin(), repository, "1", "second");
        push::image(&node.admin(), repository, "1", "third");
        format!("/v2/{repository}/manifests/{}", first.digest)
    });
    run(&node, "replication policy create all-builds --repository app --untagged");
    wait::until("the other image to go", SOON, || {
        run(&node, "job run delete-untagged --set older_than=1ms --wait");
        (node.admin().send("HEAD", &untagged[1], &[], b"").status == 404).then_some(())
    });
    node.admin().get(&untagged[0]).expect(200);
}

#[virtual_fleet::test]
fn new_layers_wait_for_pruning_unless_the_desk_says_otherwise() {
    let hub = TestNode::with(setup(None));
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", &[]))));
    let old = push_layers(&hub, "library/app:old", &["old"], 100_000);
    run(&hub, "replication policy create lean --to shop --tag keep* --prune-copies");
    in_step(&hub, &shop);
    run(&shop, "prefetch library/app:old");
    let job = run(&hub, "job run prune --wait --site shop");
    let log = shop.cli(&["job", "log", job["id"].as_str().unwrap()]).stdout();
    assert!(log.contains("library/app: images kept, by reason: recent fetch 1"), "{log}");
    wait::until("the hub's promise", SOON, || {
        run(&hub, "job run prune --set unused_for=0s --wait --site shop");
        (!stores(&shop, &old.layers[0])).then_some(())
    });
    assert_eq!(run(&hub, "gc --now --site shop")["trash_removed"], 1);
}
