//! Metadata that is older than its bucket, or has been replaced, acknowledges no push that would be lost.

use std::fs;

use tests::engines::{Cluster, Database};
use tests::{process, push};

const APP: &str = "library/app";

#[test]
#[ignore = "waits for a lease: tests/long"]
fn a_database_that_went_back_past_a_collection_asks_for_the_blobs_again() {
    let mut site = Cluster::start(1);
    let admin = site.nodes[0].admin();
    let image = push::image(&admin, APP, "1", "collected");
    let (data, standby) = (site.database.data(), site.database.data().with_extension("standby"));
    site.database.crash();
    process::output("cp", &["-a", &data.to_string_lossy(), &standby.to_string_lossy()]);
    site.database.restart();
    site.leader();
    admin.send("DELETE", &format!("/v2/{APP}/manifests/{}", image.digest), &[], &[]).expect(202);
    site.nodes[0].cli(&["gc", "--now", "--yes"]).expect_success();
    assert_eq!(site.store.objects("site/blobs/sha256"), [""; 0]);
    site.database.crash();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&standby, &data).unwrap();
    site.nodes[0].kill9();
    fs::remove_file(site.nodes[0].data().join("meta.redb")).unwrap();
    site.database.restart();
    site.nodes[0].restart();
    tests::wait::until("the refusal", super::RECOVERY, || {
        push::manifest(&admin, APP, "2", &image.manifest).expect(503).text().contains("newer metadata").then_some(())
    });
    site.nodes[0].cli(&["recover", "--keep", "database", "--yes"]).expect_success();

    let answer = tests::wait::until("an answer to a push", super::RECOVERY, || {
        let is_back = admin.get(&format!("/v2/{APP}/tags/list")).text().contains("\"1\"");
        is_back.then(|| push::manifest(&admin, APP, "2", &image.manifest)).filter(|answer| answer.status != 503)
    });
    assert_eq!(push::error_code(&answer), "MANIFEST_BLOB_UNKNOWN");
    push::image(&admin, APP, "2", "collected");
    site.nodes[0].cli(&["scrub"]).expect_success();
}

#[test]
#[ignore = "starts two databases: tests/long"]
fn a_node_of_the_old_log_takes_no_push_after_its_site_has_gone_on_elsewhere() {
    for is_rebuilt in [true, false] {
        let mut site = Cluster::start(2);
        let image = push::image(&site.admin(), APP, "1", "first");
        site.nodes[1].stop();
        site.nodes[0].cli(&["snapshot"]).expect_success();
        site.nodes[0].stop();
        let (database, new) = (Database::start(&site.space), &mut site.nodes[0]);
        fs::write(new.data().join("meta.newest"), "").unwrap();
        if is_rebuilt {
            new.setup_mut().unset("PORTOLAN__CLUSTER__DATABASE");
            new.cli(&["rebuild-index", "--yes"]).expect_success();
        } else {
            new.setup_mut().set("PORTOLAN__CLUSTER__DATABASE", &database.url());
        }
        new.restart();
        push::image(&new.admin(), APP, "2", "second");

        site.nodes[1].restart();
        let (old, objects) = (&site.nodes[1], site.store.objects("site/blobs"));
        assert!(push::manifest(&old.admin(), APP, "3", &image.manifest).expect(503).text().contains("another copy"));
        assert!(old.cli(&["status"]).stdout().contains("another copy"));
        old.admin().send("DELETE", &format!("/v2/{APP}/manifests/{}", image.digest), &[], &[]).expect(202);
        old.cli(&["gc", "--now", "--yes"]).expect_failure();
        old.cli(&["snapshot"]).expect_failure();
        assert_eq!(site.store.objects("site/blobs"), objects);
    }
}
