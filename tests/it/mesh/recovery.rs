//! Each damage to the metadata, at a lone node and at a site of a mesh. Neither runs on with less than it had.

use std::fs;

use tests::mesh::APP;
use tests::mesh::prune::{pull, push_layers};
use tests::mesh::recovery::DAMAGES;

use super::*;

#[test]
fn a_lone_node_names_the_command_which_keeps_sound_metadata() {
    let mut node = TestNode::plain();
    let image = push_layers(&node, "library/app:1", &["1"], 100_000);
    node.kill9();
    let file = node.data().join("meta.redb");
    let sound = fs::read(&file).unwrap();
    for (name, damage) in DAMAGES {
        damage(&file);
        let before = node.log().len();
        assert!(
            !node.try_launch() && node.log()[before..].contains("portolan rebuild-index"),
            "{name}: {}",
            node.log()
        );
        fs::write(&file, &sound).unwrap();
    }
    assert!(node.cli(&["rebuild-index", "--yes"]).expect_success().stdout().contains("was kept"));
    node.restart();
    assert_eq!(tags(&node, APP), ["1"]);
    pull(&node, APP, &image);
}
