//! A node that joins with its data, interrupted at any point.

use base::os::faulty::{Call, Faulty};
use protocol::identity::NodeSecret;
use protocol::record::Incarnation;
use protocol::trust::Grant;
use storage::meta::MeshMembership;

use super::grants::eventually;
use super::*;

/// Opens the node, and returns the roots of its current and its previous mesh.
async fn roots(config: &Config, env: &Environment) -> Result<[protocol::identity::NodeKey; 2], ServeError> {
    let scope = TaskScope::new();
    let opened = OpenedStorage::open(config, env, &scope)?;
    let before = pre_join::open(config, env, &opened.engines)?.expect("it was something before");
    let roots = [opened.store.meta().membership().root, before.membership().root];
    scope.stop(WORKERS_END).await;
    opened.engines.stop(WORKERS_END).await;
    Ok(roots)
}

/// Prepares a node with data and a committed join. Returns the roots of the new mesh and of its own.
async fn decided(config: &Config, env: &Environment) -> [protocol::identity::NodeKey; 2] {
    let data = &config.storage.data;
    let scope = TaskScope::new();
    let opened = OpenedStorage::open(config, env, &scope).unwrap();
    opened.snapshots.take(env.clock.now()).await.unwrap();
    let (own, secret) = (opened.store.meta().membership().root, opened.secret.clone());
    scope.stop(WORKERS_END).await;
    opened.engines.stop(WORKERS_END).await;
    drop(opened);
    std::fs::create_dir_all(data.join("blobs/sha256/ab")).unwrap();
    std::fs::write(data.join("blobs/sha256/ab/abcd"), b"x").unwrap();

    let (root, now) = (NodeSecret::from_seed([9; 32]), env.clock.now());
    let grant = Grant::of_first_site(secret.key(), "shop".into(), now);
    let chain = vec![grant.by_root(&root, Incarnation(1), now, Vec::new()).unwrap()];
    let membership = MeshMembership::by(root.key(), chain).unwrap();
    identity::decide(&*env.fs, data, &env.entropy, &membership, "", false).unwrap();
    [root.key(), own]
}

#[tokio::test]
async fn what_is_decided_is_carried_out_wherever_it_was_cut_short() {
    let mut cut = 0;
    loop {
        let (dir, disk) = (Scratch::new(), Faulty::default());
        let config = config(&dir);
        let data = &config.storage.data;
        let env = Environment { fs: Arc::new(disk.clone()), ..Environment::real() };
        let expected = decided(&config, &env).await;
        disk.fail(Call::Rename, "", cut, io::ErrorKind::Other);
        let outcome = roots(&config, &env).await;
        let is_whole = outcome.is_ok();
        disk.heal();
        assert_eq!(roots(&config, &env).await.unwrap(), expected, "cut before rename {cut}");
        for name in ["meta.redb", "identity/mesh", "identity/root.key"] {
            assert!(data.join("earlier").join(name).exists(), "{name}, cut before rename {cut}");
        }
        assert!(!data.join("identity/root.key").exists() && data.join("identity/node.key").exists());
        assert_eq!(std::fs::read_dir(data.join("snapshots")).unwrap().count(), 0, "copies of what was");
        if is_whole {
            assert!(cut >= 6, "there are as many steps: {cut}");
            return;
        }
        cut += 1;
    }
}

#[tokio::test]
async fn a_node_serves_though_what_it_was_can_not_be_read() {
    let dir = Scratch::new();
    let (config, env) = (config(&dir), Environment::real());
    let [root, _] = decided(&config, &env).await;
    roots(&config, &env).await.unwrap();
    std::fs::write(config.storage.data.join("earlier/meta.redb"), b"nothing of use").unwrap();
    let node = Node::open(&config, &env, &mut None).await.unwrap();
    assert_eq!(node.handles.store.meta().membership().root, root);
    let migration = node.services.admin.migration_for_tests().expect("it says what is wrong");
    node.start_workers().await;
    eventually("word of it", async || migration.now().waits.is_some_and(|why| why.contains("can't be read"))).await;
    let part = MeshRuntime::take(node.runtime_config(&config)).await.unwrap();
    node.stop(&config, &part).await.unwrap();
}
