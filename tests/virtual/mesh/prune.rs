//! Pruning on real nodes: bytes are deleted only if another site has promised to keep them.

use serde_json::json;
use tests::image::digest_of;
use tests::push::PushedImage;

use super::*;

const APP: &str = "library/app";

/// Whether the node has a file with these bytes.
pub(crate) fn stores(node: &TestNode, bytes: &[u8]) -> bool {
    let digest = digest_of(bytes);
    let hex = digest.trim_start_matches("sha256:");
    node.data().join("blobs/sha256").join(&hex[..2]).join(hex).exists()
}

/// Pushes an image with a layer of this size for each seed.
pub(crate) fn push_layers(node: &TestNode, name: &str, seeds: &[&str], size: usize) -> PushedImage {
    let (web, (repository, tag)) = (node.admin(), name.split_once(':').unwrap());
    let config = json!({ "os": "linux", "history": [{ "created_by": name }] }).to_string().into_bytes();
    let layers: Vec<Vec<u8>> = seeds.iter().map(|seed| incompressible(seed, size)).collect();
    for blob in layers.iter().chain([&config]) {
        push::blob(&web, repository, blob);
    }
    let manifest = push::image_manifest(&config, &Vec::from_iter(layers.iter().map(Vec::as_slice)));
    let manifest = manifest.to_string().into_bytes();
    push::manifest(&web, repository, tag, &manifest).expect(201);
    PushedImage { digest: digest_of(&manifest), manifest, config, layers }
}

/// Pulls an image, as soon as the node can, and waits until it is stored.
pub(crate) fn pull(node: &TestNode, repository: &str, image: &PushedImage) {
    let blobs = image.layers.iter().chain([&image.config]).map(|blob| ("blobs", blob));
    for (kind, bytes) in [("manifests", &image.manifest)].into_iter().chain(blobs) {
        let path = format!("/v2/{repository}/{kind}/{}", digest_of(bytes));
        wait::until(&path, SOON, || (node.admin().get(&path).body == *bytes).then_some(()));
    }
    node.await_kept();
}

/// Runs a command that is given as one line.
pub(crate) fn run(node: &TestNode, command: &str) -> Value {
    said(node, &Vec::from_iter(command.split(' ').chain(["--yes"])))
}

/// Waits until both have the same records.
pub(crate) fn in_step(one: &TestNode, other: &TestNode) {
    let records = |node| run(node, "mesh status")["fingerprint"].clone();
    wait::until("the same records", SOON, || (records(one) == records(other)).then_some(()));
}

/// Prunes whatever was pulled, and returns the job's result.
pub(crate) fn prune(node: &TestNode) -> Value {
    run(node, "job run prune --set unused_for=0s --wait")["result"].clone()
}

fn two_sites() -> (TestNode, TestNode) {
    let brief = |mut setup: Setup| {
        setup.config.push_str("[gc]\nexists_lease = \"1ms\"\n");
        setup
    };
    let hub = TestNode::with(brief(setup(None)));
    let mut shop = TestNode::with(brief(setup(Some(invite(&hub, "shop", &["--authority"])))));
    shop.setup_mut().environment.clear();
    until_administered(&shop);
    in_step(&hub, &shop);
    (hub, shop)
}

/// Creates a policy that wants only the tags `keep*` at a site, and prunes the rest there.
fn lean(node: &TestNode, name: &str) {
    let site = run(node, "mesh status")["site"].as_str().unwrap().to_owned();
    let arguments = ["replication", "policy", "create", name, "--to", &site, "--tag", "keep*", "--prune-copies"];
    wait::until("a mesh that takes policies", SOON, || node.cli(&arguments).succeeded().then_some(()));
}

#[test]
fn a_site_prunes_what_another_keeps_and_that_one_keeps_its_promise_through_a_crash() {
    let (mut hub, shop) = two_sites();
    let kept = push_layers(&hub, "library/app:keep", &["base", "kept"], 100_000);
    let old = push_layers(&hub, "library/app:old", &["base", "old"], 100_000);
    let only = push_layers(&shop, "library/app:only", &["only here"], 100_000);
    pull(&shop, APP, &kept);
    pull(&shop, APP, &old);
    lean(&shop, "lean-shop");
    in_step(&hub, &shop);
    let used = |node: &TestNode| node.admin().get("/api/v2.0/projects/library/summary").json()["quota"]["used"].clone();
    let before = used(&shop);
    assert!(before["storage"].as_u64() > Some(400_000), "{before}");

    assert_eq!(run(&shop, "job run prune --wait")["result"]["pruned"], 0, "what was pulled today stays");
    assert_eq!(prune(&shop), json!({ "pruned": 1, "bytes": 100_000, "too_few_copies": 1, "promised": 0 }));
    assert!(!stores(&shop, &old.layers[1]));
    assert!(kept.layers.iter().chain(&only.layers).all(|layer| stores(&shop, layer)));
    assert_eq!((used(&shop), used(&hub)), (before.clone(), before));
    assert_eq!(tags(&shop, APP), ["keep", "old", "only"]);
    assert_eq!(run(&shop, "mesh image library/app:old")["incomplete"], json!(["shop"]));
    wait::until("the audit event", SOON, || {
        let log = shop.cli(&["audit", "export"]).stdout();
        log.contains("pruned_bytes").then_some(())
    });
    pull(&shop, APP, &old);

    // The shop has the image again and would promise to keep it, but the hub's own promise comes first.
    hub.kill9();
    hub.restart();
    lean(&hub, "lean-hub");
    assert_eq!(prune(&hub), json!({ "pruned": 0, "bytes": 0, "too_few_copies": 0, "promised": 1 }));
    assert!(stores(&hub, &old.layers[1]));
}

#[test]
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

#[test]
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

#[test]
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

#[test]
fn untagged_images_that_a_policy_selects_are_not_deleted() {
    let node = TestNode::with(Setup { config: "[gc]\nblob_lease = \"1s\"\n".into(), ..Setup::default() });
    let untagged = ["library/app", "library/other"].map(|repository| {
        let first = push::image(&node.admin(), repository, "1", "first");
        push::image(&node.admin(), repository, "1", "second");
        format!("/v2/{repository}/manifests/{}", first.digest)
    });
    run(&node, "replication policy create all-builds --repository app --untagged");
    wait::until("the other image to go", SOON, || {
        run(&node, "job run delete-untagged --set older_than=1ms --wait");
        (node.admin().get(&untagged[1]).status == 404).then_some(())
    });
    node.admin().get(&untagged[0]).expect(200);
}

#[test]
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
