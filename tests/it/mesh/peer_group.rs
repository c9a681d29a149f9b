//! Sites that start together with one configuration, and enter one mesh by themselves.

use std::fs;

use tests::mesh::peer_group::group;
use tests::mesh::prune::run;

use super::*;

#[test]
fn one_invitation_admits_a_group_and_a_node_with_data_only_if_asked() {
    let hub = TestNode::with(setup(None));
    let join = ("PORTOLAN__MESH__JOIN".to_owned(), invite(&hub, "store", &["--count", "2"]));
    let [used, empty] = group::<2>("");
    let mut empty = TestNode::with(Setup { environment: vec![join.clone()], ..empty });
    assert_eq!(run(&empty, "mesh status")["site"], "store-1");
    assert_eq!(site(&hub, "store-1").unwrap()["labels"]["uplink"], "store");

    let mut used = TestNode::with(used);
    push::image(&used.admin(), "library/app", "1", "app");
    for (setting, is_in) in [(join, false), (("PORTOLAN__MESH__JOIN_WITH_DATA".to_owned(), "true".to_owned()), true)] {
        used.kill9();
        used.setup_mut().environment.push(setting);
        used.restart();
        assert_eq!(used.cli(&["status"]).everything().contains("set mesh.join_with_data"), !is_in);
        assert_eq!(site(&hub, "store-0").is_some(), is_in);
    }
    wait::until("the migrated tag", SOON, || (tags(&hub, "library/app") == ["1"]).then_some(()));

    empty.kill9();
    fs::remove_dir_all(empty.data()).unwrap();
    assert!(!empty.try_launch() && empty.log().contains("portolan mesh replace"), "{}", empty.log());
}
