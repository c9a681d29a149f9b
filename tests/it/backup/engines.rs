//! Back-ups, restores and a lost disk, with a real object store and a real database.

use std::fs;
use std::path::Path;

use tests::engines::{self, Cluster, Database, Fault, ObjectStore};
use tests::mesh::said;
use tests::node::{Setup, TestNode};
use tests::push;

use super::incremental::{expect_blob, expect_image};

/// Gives a stopped node other settings, and an empty directory.
fn move_to(node: &mut TestNode, data: &Path, setup: Setup) {
    *node.setup_mut() = Setup { data: Some(data.to_owned()), ..setup };
}

#[test]
fn a_site_in_a_bucket_survives_the_loss_of_its_disk_and_of_its_bucket() {
    let space = engines::space();
    let (store, scratch) = (ObjectStore::start(&space), tempfile::tempdir().unwrap());
    let path = |name: &str| scratch.path().join(name);
    let [key, file] = ["key", "node.backup"].map(|name| path(name).display().to_string());
    let (mut node, backups, large) = (TestNode::with(store.setup("site")), store.url("backups"), vec![7; 9 << 20]);
    let image = push::image(&node.admin(), "shop/app", "1", "first");
    push::blob(&node.admin(), "shop/app", &large);
    node.cli(&["snapshot"]).expect_success();
    node.cli(&["snapshot"]).expect_success();
    let late = push::image(&node.admin(), "shop/app", "2", "after the snapshot");
    node.kill9();
    fs::copy(node.data().join("identity/node.key"), &key).unwrap();

    // The disk is lost, and the newest snapshot is damaged.
    store.put(
        store.objects("site/snapshots").iter().filter(|name| name.contains("/indexes/")).max().unwrap(),
        b"rotten",
    );
    move_to(&mut node, &path("new-disk"), store.setup("site"));
    assert!(node.cli(&["rebuild-index", "--yes"]).expect_failure().contains("need the site's key"));
    fs::create_dir(node.data().join("identity")).unwrap();
    fs::copy(&key, node.data().join("identity/node.key")).unwrap();
    assert!(!node.try_launch() && node.log().contains("holds this site's data"));
    node.cli(&["rebuild-index", "--yes"]).expect_success();
    node.restart();
    node.admin().get(&format!("/v2/lost-found/recovered/manifests/{}", late.digest)).expect(200);
    node.cli(&["audit", "verify"]).expect_success();

    // Most blobs are only in the bucket now.
    store.proxy.set(Fault::Away);
    assert!(node.cli(&["backup", &file]).expect_failure().contains("the bucket is unavailable"));
    store.proxy.set(Fault::None);
    assert!(node.cli(&["backup", &store.url("site")]).expect_failure().contains("no Portolan back-ups"));
    node.cli(&["backup", &file]).expect_success();
    assert_eq!(said(&node, &["backup", &backups])["has_node_key"], false);
    store.proxy.requests();
    said(&node, &["backup", &backups, "--keep", "1"]);
    assert!(!store.proxy.requests().iter().any(|request| request.contains("/sha256/")), "no blob is read or written");
    expect_image(&node, "1", &image);
    node.stop();
    for name in ["site/snapshots", "backups"]
        .iter()
        .flat_map(|prefix| store.objects(prefix))
        .filter(|name| !name.contains("/content/"))
    {
        let bytes = store.get(&name);
        let is_plain = ["seed", "shop/app"].iter().any(|word| String::from_utf8_lossy(&bytes).contains(word));
        assert!(!is_plain && !bytes.starts_with(&[0x1f, 0x8b, 8]), "{name} is not sealed");
    }

    let from_bucket = ["restore", &backups, "--key-file", &key];
    move_to(&mut node, &path("refused"), store.setup("site"));
    assert!(node.cli(&from_bucket[..2]).expect_failure().contains("--key-file"));
    assert!(node.cli(&from_bucket).expect_failure().contains("a new prefix"));
    node.cli(&["restore", &file]).expect_success();
    assert!(!node.try_launch() && node.log().contains("belongs to another copy"));

    store.objects("site/").iter().for_each(|name| store.delete(name));
    let on_disk = Setup { space: Some(space.clone()), environment: store.environment(), ..Setup::default() };
    for (name, setup, restore) in [
        ("to-bucket", store.setup("second"), &from_bucket[..]),
        ("to-disk", on_disk.clone(), &from_bucket[..]),
        ("from-file", on_disk, &["restore", &file][..]),
    ] {
        move_to(&mut node, &path(name), setup);
        node.cli(restore).expect_success();
        assert_eq!(node.data().join("blobs").exists(), name != "to-bucket");
        node.restart();
        expect_image(&node, "1", &image);
        expect_blob(&node, &large);
        push::image(&node.admin(), "shop/app", "3", "after the restore");
        node.stop();
    }
}

#[test]
fn a_site_of_several_nodes_is_restored_onto_a_new_database_and_prefix() {
    const BACKUPS: &str = "s3://registry/backups";
    let scheduled = |_, setup: &mut Setup| setup.set("PORTOLAN__BACKUP__TO", BACKUPS);
    let mut site = Cluster::with(2, scheduled);
    let scratch = tempfile::tempdir().unwrap();
    let image = push::image(&site.admin(), "shop/app", "1", "first");
    let follower = &site.nodes[site.follower()];
    assert!(follower.cli(&["backup", BACKUPS]).expect_failure().contains("taken at the leader"));
    follower.cli(&["job", "run", "backup", "--wait"]).expect_success();

    site.nodes.iter_mut().for_each(TestNode::kill9);
    site.store.objects("site/").iter().for_each(|name| site.store.delete(name));
    let database = Database::start(&site.space);
    for (index, node) in site.nodes.iter_mut().enumerate() {
        let setup = node.setup_mut();
        setup.data = Some(scratch.path().join(index.to_string()));
        setup.set("PORTOLAN__STORAGE__BUCKET", &site.store.url("second"));
        setup.set("PORTOLAN__CLUSTER__DATABASE", &database.url());
        if index == 0 {
            node.cli(&["restore", BACKUPS]).expect_success();
        }
        node.restart();
        expect_image(node, "1", &image);
    }
    site.nodes[0].stop();
    push::image(&site.nodes[1].admin(), "shop/app", "2", "at the next leader");
    site.nodes[1].cli(&["audit", "verify"]).expect_success();
}
