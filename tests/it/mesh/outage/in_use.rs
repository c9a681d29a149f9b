//! A site fetches and keeps the images that are reported as in use, and says truly which of them need the uplink.

use tests::mesh::outage::in_use::{OWN, SETS, put, report_of};

use super::*;

#[test]
fn a_tag_without_a_digest_means_the_version_last_pulled() {
    let node = TestNode::plain();
    let in_use = || {
        node.admin().get(&format!("{SETS}/host")).expect(200);
        let usage = node.admin().get("/api/v2.0/mesh/image-usage").json();
        Vec::from_iter(usage["sites"].as_object().unwrap().keys().cloned())
    };
    let old = image(&node, "library/app", "1", &["old"]);
    put(&node.admin(), "host", &report_of(&[format!("{OWN}/library/app:1")])).expect(200);
    let new = image(&node, "library/app", "1", &["new"]);
    assert_eq!(in_use(), [old.digest]);
    pull_as(&node.web(), "library/app", "1", "amd64").unwrap();
    wait::until("the pulled version", SOON, || (in_use() == [new.digest.as_str()]).then_some(()));
}
