//! A single node with its blobs in SeaweedFS. The stories share one server, each under a prefix of its own.

use std::fs;

use tests::engines::{self, Fault, ObjectStore};
use tests::image::digest_of;
use tests::mesh::{SOON, invite, said, tags};
use tests::node::{Setup, TestNode};
use tests::web::{Answer, Web};
use tests::{port, push, wait};

const APP: &str = "library/app";

#[test]
fn a_node_keeps_its_blobs_in_a_bucket() {
    let space = engines::space();
    let store = ObjectStore::start(&space);
    cold_reads_are_shared_and_verified(&store);
    redirects_need_a_permit_and_end_while_the_bucket_is_away(&store);
    deleted_images_come_back_until_one_request_deletes_them(&store);
    a_site_joins_a_mesh_and_serves_from_its_bucket(&store);
}

/// The setup of a node that evicts every file.
fn forgetful(store: &ObjectStore, prefix: &str) -> Setup {
    let mut setup = store.setup(prefix);
    setup.set("PORTOLAN__STORAGE__WORKING_COPY", "0B");
    setup
}

fn until_evicted(node: &TestNode) {
    wait::until("an empty working copy", SOON, || {
        let mut folders = fs::read_dir(node.data().join("blobs/sha256")).unwrap();
        folders.all(|folder| fs::read_dir(folder.unwrap().path()).unwrap().next().is_none()).then_some(())
    });
}

fn layer(seed: u32, length: usize) -> Vec<u8> {
    (seed..).flat_map(u32::to_le_bytes).take(length).collect()
}

fn path(bytes: &[u8]) -> String {
    format!("/v2/{APP}/blobs/{}", digest_of(bytes))
}

fn hex(bytes: &[u8]) -> String {
    digest_of(bytes).replace("sha256:", "")
}

fn object(store: &ObjectStore, prefix: &str, bytes: &[u8]) -> String {
    let hex = hex(bytes);
    store.objects(&format!("{prefix}/blobs")).into_iter().find(|name| name.contains(&hex)).expect("the blob's object")
}

fn try_push(web: &Web, bytes: &[u8]) -> Answer {
    web.send("POST", &format!("/v2/{APP}/blobs/uploads/?digest={}", digest_of(bytes)), &[], bytes)
}

fn push_image(web: &Web, layer: &[u8]) {
    push::blob(web, APP, b"{}");
    push::blob(web, APP, layer);
    push::manifest(web, APP, "1", push::image_manifest(b"{}", &[layer]).to_string().as_bytes()).expect(201);
}

fn cold_reads_are_shared_and_verified(store: &ObjectStore) {
    let node = TestNode::with(forgetful(store, "cold"));
    let web = node.admin();
    let blobs = [Vec::new(), layer(1, 9 << 20), layer(2, 1 << 20), layer(3, 1 << 20), layer(4, 100)];
    for bytes in &blobs {
        push::blob(&web, APP, bytes);
        assert!(store.get(&object(store, "cold", bytes)) == *bytes, "the bucket has it before the 201");
    }
    let [empty, large, ranged, damaged, small] = &blobs;
    until_evicted(&node);

    store.proxy.set(Fault::Away);
    assert!(web.get(&path(small)).expect(503).text().contains("bucket"));
    store.proxy.set(Fault::None);
    store.proxy.requests();
    let (target, name) = (path(large), hex(large));
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| assert!(web.get(&target).expect(200).body == *large));
        }
    });
    assert_eq!(store.proxy.requests().iter().filter(|it| it.starts_with("GET") && it.contains(&name)).count(), 1);
    assert_eq!(web.send("GET", &path(ranged), &[("Range", "bytes=5-14")], &[]).expect(206).body, ranged[5..15]);
    for bytes in [small, empty] {
        assert_eq!(web.get(&path(bytes)).expect(200).body, *bytes);
    }

    store.put(&object(store, "cold", damaged), ranged);
    assert!(web.try_send("GET", &path(damaged), &[], &[]).is_none_or(|answer| answer.status != 200));
    web.send("HEAD", &path(damaged), &[], &[]).expect(404);
    push::blob(&web, APP, damaged);
    until_evicted(&node);
    assert!(web.get(&path(damaged)).expect(200).body == *damaged);
}

fn redirects_need_a_permit_and_end_while_the_bucket_is_away(store: &ObjectStore) {
    let mut setup = store.setup("signed");
    setup.set("PORTOLAN__STORAGE__REDIRECT", "true");
    let node = TestNode::with(setup);
    let (web, public, private) = (node.admin(), layer(1, 1000), layer(2, 1000));
    push::blob(&web, APP, &public);
    push::blob(&web, "secret/app", &private);
    node.web().get(&path(&private).replace(APP, "secret/app")).expect(401);
    web.get(&path(&private)).expect(404);

    let answer = web.get(&path(&public)).expect(307);
    let (base, target) = answer.header("Location").split_at(answer.header("Location").find("/registry/").unwrap());
    let bucket = Web::new(base, None).within(node.registry().space.as_ref());
    assert_eq!(bucket.get(target).expect(200).body, public);
    bucket.get(target.split_once('?').unwrap().0).expect(403);

    store.proxy.set(Fault::Away);
    assert!(try_push(&web, b"new").expect(503).text().contains("bucket"));
    assert_eq!(web.get(&path(&public)).expect(200).body, public);
    store.proxy.set(Fault::None);
    wait::until("redirects again", SOON, || (web.get(&path(&public)).status == 307).then_some(()));
    try_push(&web, b"new").expect(201);
    assert!(!node.log().contains("X-Amz-Signature"));
}

fn deleted_images_come_back_until_one_request_deletes_them(store: &ObjectStore) {
    let mut setup = store.setup("trash");
    setup.set("PORTOLAN__GC__EXISTS_LEASE", "1s");
    setup.set("PORTOLAN__GC__DELETE_HOLD", "1ms");
    let node = TestNode::with(setup);
    let web = node.admin();
    let image = push::image(&web, APP, "1", "one");
    let delete = || {
        web.send("DELETE", &format!("/v2/{APP}/manifests/{}", image.digest), &[], &[]).expect(202);
        wait::until("three blobs in the trash", SOON, || {
            (said(&node, &["gc"])["coming"]["trash"]["blobs"] == 3).then_some(())
        });
    };
    delete();
    said(&node, &["recycle-bin", "restore", "library/app:1"]);
    assert_eq!(web.get(&path(&image.layers[0])).expect(200).body, image.layers[0]);
    delete();
    store.proxy.requests();
    said(&node, &["gc", "--now", "--yes"]);
    assert_eq!(store.proxy.requests().iter().filter(|it| it.to_lowercase().contains("delete")).count(), 1);
    assert_eq!(store.objects("trash/blobs/sha256"), [""; 0]);
}

fn a_site_joins_a_mesh_and_serves_from_its_bucket(store: &ObjectStore) {
    let [hq, mut plant] = [store.setup("mesh"), forgetful(store, "mesh")].map(|mut setup| {
        setup.set("PORTOLAN__MESH__LISTEN", &format!("127.0.0.1:{}", port::free()));
        TestNode::with(setup)
    });
    let bytes = layer(1, 1 << 20);
    push_image(&plant.admin(), &bytes);
    until_evicted(&plant);
    plant.stop();
    plant.cli(&["mesh", "join", &invite(&hq, "plant", &["--authority"]), "--with-data"]).expect_success();
    plant.restart();
    wait::until("the migrated tag", SOON, || (tags(&hq, APP) == ["1"]).then_some(()));
    assert!(hq.web().get(&path(&bytes)).expect(200).body == bytes);
    hq.await_kept();
    let name = hex(&bytes);
    assert_eq!(store.objects("mesh/blobs").iter().filter(|it| it.contains(&name)).count(), 2, "one for each site");

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("bundle").display().to_string();
    plant.stop();
    plant.restart();
    until_evicted(&plant);
    said(&plant, &["bundle", "export", &file, "--images", "library/app:1"]);
    assert!(fs::read(file).unwrap().windows(bytes.len()).any(|part| part == bytes));
}

#[test]
fn parts_go_to_the_bucket_before_the_last_byte_and_count_only_with_the_right_digest() {
    let store = ObjectStore::start(&engines::space());
    let (node, layer) = (TestNode::with(store.setup("site")), vec![7; 17 << 20]);
    let wrong = format!("/v2/library/app/blobs/uploads/?digest={}", digest_of(b"other"));
    node.admin().send("POST", &wrong, &[], &layer).expect(400);
    assert!(store.proxy.requests().iter().any(|request| request.contains("partNumber=1")));
    assert_eq!(store.objects("site/blobs/sha256"), [""; 0]);
    push::blob(&node.admin(), "library/app", &layer);
    assert!(store.get(&store.objects("site/blobs/sha256")[0]) == layer);
}
