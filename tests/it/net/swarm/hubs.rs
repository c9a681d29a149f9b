//! Two regional hubs, each with a shop that reaches no other site.

use tests::dockerd::{Dockerd, PROGRAMS};
use tests::mesh::accounts::until_let_in;
use tests::mesh::has_project;
use tests::net::Network;
use tests::node::{ADMIN, PASSWORD};
use tests::{push, tools, traces, wait};

use super::kit::*;
use crate::net::{Site, agree};

#[derive(Clone, Copy, Debug, Default)]
struct Case {
    is_metered: bool,
    is_tcp_only: bool,
    /// Whether a policy keeps the image out of the regions of both hubs.
    is_confined: bool,
}

/// Pushes a private image at one shop, and pulls it with docker at the other, at the first attempt.
fn pull_across_hubs(case: Case) {
    tools::need(&PROGRAMS);
    let network = Network::new(64);
    let mut north = Site::first(network.backbone_host());
    push::project(&north.node.admin(), "team", false);
    let mut south = authority(&north, "south", network.backbone_host(), &["--label", "region=south"]);
    let [holder, asker] = [("east", &north, &south), ("west", &south, &north)].map(|(name, hub, other)| {
        let host = network.host_behind_symmetric_nat(line());
        network.keep_apart(&host, &other.host);
        if case.is_tcp_only {
            network.drop_udp(&host);
        }
        let options =
            format!("--project team --label tier=shop --label region={name} --label metered={}", case.is_metered);
        Site::joined(hub, name, host, &options.split(' ').collect::<Vec<_>>())
    });
    agree(&[&north, &south]);
    if case.is_confined {
        run(
            &north.node,
            "replication policy create shops --project team --to east --tag none --allowed-region east \
             --allowed-region west",
        );
    }
    run(&north.node, &format!("user login-at {ADMIN} tier=shop"));
    let engine = Dockerd::start(&asker.node.registry(), None);
    for shop in [&holder, &asker] {
        until_let_in(&shop.node, ADMIN, PASSWORD);
        wait::until("the project", SOON, || has_project(&shop.node, "team").then_some(()));
    }
    agree(&[&north, &south]);
    let layer = Layer::archive("team/app");
    layer.publish(&holder, &[]);
    let has_tag = || asker.node.admin().get("/v2/team/app/tags/list").text().contains("\"1\"");
    wait::until("the tag", SOON, || has_tag().then_some(()));

    let docker = engine.docker(&asker.node.registry());
    docker.login(ADMIN, PASSWORD).expect_success();
    let pull = docker.pull("team/app:1");
    assert!(pull.succeeded() && !pull.stdout().contains("Retrying"), "{case:?}: {pull:?}\n{}", asker.node.log());
    assert!(docker.layers("team/app:1").contains(&layer.digest));
    assert_eq!(run(&asker.node, "mesh ping east")["path"], "relay", "{case:?}");
    assert_eq!(run(&north.node, "--site west mesh status")["site"], "west", "{case:?}");
    if case.is_confined {
        for hub in [&mut north, &mut south] {
            hub.node.stop();
            assert_eq!(traces::find_content(&hub.node, &layer.bytes), None, "{case:?}");
        }
    } else {
        // The next shop of this hub will find it there.
        layer.await_at(&south);
    }
}

#[test]
fn docker_pulls_at_a_leaf_what_was_pushed_at_a_leaf_of_another_hub() {
    pull_across_hubs(Case { is_metered: true, ..Case::default() });
}

#[test]
#[ignore = "waits for dials to fail: tests/long swarm"]
fn an_image_crosses_two_hubs_over_tcp_and_under_residency() {
    for (is_metered, is_tcp_only, is_confined) in [(true, true, true), (false, true, false), (false, false, true)] {
        pull_across_hubs(Case { is_metered, is_tcp_only, is_confined });
    }
}
