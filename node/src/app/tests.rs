//! Tests of opening, rebuilding and periodic tasks.

mod away;
mod backup;
mod grants;
mod joining;
mod mechanisms;
mod metrics;
mod quiet;
mod record_order;
mod taken_port;

use std::sync::atomic::Ordering;

use base::os::scratch::Scratch;
use base::os::stepped::Stepped;

use super::*;

fn config(dir: &Scratch) -> Config {
    let mut config = Config::default();
    config.storage.data = dir.path("data");
    config.storage.ballast.0 = 0;
    config
}

async fn opens(config: &Config) -> Result<(), ServeError> {
    let scope = TaskScope::new();
    let opened = OpenedStorage::open(config, &Environment::real(), &scope)?;
    scope.stop(WORKERS_END).await;
    opened.engines.stop(WORKERS_END).await;
    Ok(())
}

/// Moves all events to the audit log, and returns the last one's position.
async fn audited(config: &Config) -> u64 {
    let scope = TaskScope::new();
    let mut opened = OpenedStorage::open(config, &Environment::real(), &scope).unwrap();
    opened.audit.drain(opened.store.meta()).await.unwrap();
    scope.stop(WORKERS_END).await;
    opened.engines.stop(WORKERS_END).await;
    opened.audit.last()
}

#[tokio::test]
async fn content_without_metadata_is_no_new_node() {
    let dir = Scratch::new();
    let config = config(&dir);
    let file = |name: &str| config.storage.data.join(name);
    opens(&config).await.unwrap();
    std::fs::remove_file(file(METADATA)).unwrap();
    opens(&config).await.unwrap();
    for witness in ["blobs/sha256/ab/abcd", "meta.redb.before-00000000000000000001"] {
        std::fs::remove_file(file(METADATA)).unwrap();
        std::fs::write(file(witness), b"x").unwrap();
        let refused = opens(&config).await.unwrap_err();
        assert!(matches!(refused, ServeError::NoMetadata(_)), "{refused}");
        assert!(refused.to_string().contains("portolan rebuild-index"));
        assert!(!file(METADATA).exists());
        std::fs::remove_file(file(witness)).unwrap();
        opens(&config).await.unwrap();
    }
}

#[test]
fn a_rebuild_replaces_the_metadata_only_by_a_whole_copy() {
    let dir = Scratch::new();
    let config = config(&dir);
    let file = |name: &str| config.storage.data.join(name);
    let snapshot = || {
        runtime().unwrap().block_on(async {
            let scope = TaskScope::new();
            let opened = OpenedStorage::open(&config, &Environment::real(), &scope).unwrap();
            let model = Model::open(Arc::clone(&opened.store), scope.clone()).unwrap();
            model.make_library(&*Environment::real().entropy).await.unwrap();
            opened.snapshots.take(Environment::real().clock.now()).await.unwrap();
            scope.stop(WORKERS_END).await;
            opened.engines.stop(WORKERS_END).await;
        });
    };
    snapshot();
    std::fs::write(file(METADATA), b"damaged").unwrap();
    // The copy can't be written: the old file stays where it is.
    std::fs::create_dir(file("meta.redb.part")).unwrap();
    rebuild_index(&config, &Environment::real()).unwrap_err();
    assert_eq!(std::fs::read(file(METADATA)).unwrap(), b"damaged");
    std::fs::remove_dir(file("meta.redb.part")).unwrap();
    rebuild_index(&config, &Environment::real()).unwrap();
    assert!(!file("meta.redb.part").exists());
    let last = runtime().unwrap().block_on(audited(&config));
    assert!(last > 1, "the rebuild is in the log, after what was there");
    // The records of the snapshot are of no use without the key that signed them.
    let (key, kept) = (file("identity/node.key"), file("elsewhere"));
    std::fs::rename(&key, &kept).unwrap();
    let before = std::fs::read(file(METADATA)).unwrap();
    let refused = rebuild_index(&config, &Environment::real()).unwrap_err();
    assert!(matches!(refused, ServeError::Identity(IdentityError::Missing(_))), "{refused}");
    assert!(std::fs::read(file(METADATA)).unwrap() == before && !key.exists(), "nothing was moved or made");
    std::fs::rename(&kept, &key).unwrap();
    // Neither snapshot, journal nor metadata, but an older one set aside.
    std::fs::remove_file(file("meta.journal")).unwrap();
    std::fs::remove_file(file(METADATA)).unwrap();
    std::fs::remove_dir_all(file("snapshots")).unwrap();
    rebuild_index(&config, &Environment::real()).unwrap();
    assert_eq!(runtime().unwrap().block_on(audited(&config)), last + 2, "both projects were made again");
}
