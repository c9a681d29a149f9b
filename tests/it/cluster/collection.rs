//! Garbage collection against pushes of the same digest: a delete in the bucket never hits the object of a later push.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tests::engines::{Cluster, Fault};
use tests::image::digest_of;
use tests::wait;

use super::clients::{Image, ImageClient as _};
use super::{RECOVERY, beside};

const TAG: &str = "again";
const LEASE: Duration = Duration::from_secs(1);

#[test]
fn a_late_delete_spares_the_same_digest_pushed_again() {
    collect_against_pushes(0);
}

#[test]
#[ignore = "takes a minute: tests/long"]
fn pushes_race_the_collection_of_their_digests() {
    collect_against_pushes(40);
}

fn collect_against_pushes(races: u32) {
    let site = Cluster::with(2, |_, setup| {
        setup.set("PORTOLAN__GC__BLOB_LEASE", &format!("{}s", LEASE.as_secs()));
        setup.set("PORTOLAN__GC__EXISTS_LEASE", "100ms");
        setup.set("PORTOLAN__GC__TRASH_TTL", "100ms");
        setup.set("PORTOLAN__GC__DELETE_HOLD", "1ms");
    });
    let (web, image, freed) = (site.admin(), Image::new(TAG, 1), AtomicU64::new(0));
    // A push that outlasts the lease of its blobs is refused.
    let push = || wait::until("a push", RECOVERY, || web.push(TAG, &image).ok());
    let delete = || {
        let [(manifest, _), ..] = &image.parts();
        let all_answer = |status| site.nodes.iter().rev().for_each(|node| _ = node.web().get(manifest).expect(status));
        all_answer(200);
        web.send("DELETE", manifest, &[], &[]).expect(202);
        all_answer(404);
    };
    let collect = || {
        let report = web.send("POST", "/api/v2.0/mesh/node/gc", &[], &[]).json();
        freed.fetch_add(report["freed"].as_u64().unwrap_or(0), Ordering::Relaxed);
    };
    let objects = || site.store.objects("site/blobs/sha256");
    let assert_whole = || {
        let names = objects().concat();
        assert!(image.parts().iter().all(|(_, bytes)| names.contains(&digest_of(bytes)["sha256:".len()..])), "{names}");
        site.nodes.iter().for_each(|node| assert_eq!(node.web().pull(TAG), Ok(1)));
    };
    beside(vec![Box::new(collect)], || {
        push();
        let first = objects();
        site.store.proxy.set(Fault::HoldRequest("?delete"));
        delete();
        wait::until("a delete on its way", RECOVERY, || (site.store.proxy.hits() > 0).then_some(()));
        push();
        site.store.proxy.set(Fault::None);
        wait::until("the delete", RECOVERY, || {
            let left = objects();
            first.iter().any(|name| !left.contains(name)).then_some(())
        });
        assert_whole();
        for race in 0..races {
            delete();
            // Each push meets the collection at a later step.
            std::thread::sleep(LEASE * 3 / 2 * race / races);
            push();
            assert_whole();
        }
    });
    assert!(freed.into_inner() > u64::from(races / 4));
    assert_whole();
}
