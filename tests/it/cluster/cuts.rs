//! History ends in a site of several nodes, also when its leader dies in the middle of a cut.

use serde_json::json;
use tests::engines::Cluster;
use tests::node::TestNode;
use tests::{push, wait};

use super::RECOVERY;

const APP: &str = "library/app";

/// The tags of a deleted image, in so many pushes. Each leaves two records.
const TAGS: u64 = 90;
const PUSHES: u64 = 10;

/// A count from the node's own rows: a follower would forward a request for its status.
fn count(node: &TestNode, name: &str) -> u64 {
    let (metrics, name) = (node.telemetry().get("/metrics").text(), format!("portolan_history_records_{name} "));
    metrics.lines().find_map(|line| line.strip_prefix(&name)).unwrap().parse().unwrap()
}

#[test]
#[ignore = "waits for a lease: tests/long"]
fn the_next_leader_finishes_a_cut_and_a_new_node_gets_its_result() {
    let mut site = Cluster::with(2, |_, setup| setup.set("PORTOLAN__GC__HISTORY", "2s"));
    let (leader, follower) = (site.leader(), site.follower());
    let admin = site.nodes[leader].admin();
    let [gone, live] = ["old", "new"].map(|seed| push::image(&admin, APP, "latest", seed));
    for round in 0..PUSHES {
        let tags: Vec<_> = (0..TAGS).map(|number| format!("tag=t{round}-{number}")).collect();
        push::manifest(&admin, APP, &format!("{}?{}", gone.digest, tags.join("&")), &gone.manifest).expect(201);
    }
    let deleted = format!("/v2/{APP}/manifests/{}", gone.digest);
    admin.send("DELETE", &deleted, &[], &[]).expect(202);
    wait::until("the first step of a cut", RECOVERY, || (count(&site.nodes[follower], "set_aside") > 0).then_some(()));
    site.nodes[leader].kill9();
    assert_eq!(site.leader(), follower);
    site.nodes[leader].restart();
    site.add(|_| {});
    for node in &site.nodes {
        wait::until("erased records", RECOVERY, || {
            (count(node, "erased_total") >= 2 * TAGS * PUSHES && count(node, "set_aside") == 0).then_some(())
        });
        assert!(count(node, "held") < TAGS);
        assert_eq!(node.admin().get(&format!("/v2/{APP}/tags/list")).json()["tags"], json!(["latest"]));
        assert!(node.admin().get(&format!("/v2/{APP}/manifests/latest")).body == live.manifest);
        node.admin().get(&deleted).expect(404);
    }
}
