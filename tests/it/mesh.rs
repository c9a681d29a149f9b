//! Sites that know and trust each other: real nodes over loopback, joined by invitation.

mod audit;
mod bundles;
mod clocks;
mod deletes;
mod gates;
mod history;
mod https;
mod immutable;
mod last_copy;
mod lifetime;
mod migration;
mod monitoring;
mod names;
mod offline_sites;
mod on_demand;
mod outage;
mod outcomes;
mod overview;
mod peer_group;
mod privacy;
mod prune;
mod push_copies;
mod rebuild;
mod recovery;
mod retention;
mod site_projects;
mod stolen;
mod sync;
mod undelete;
mod upgrades;

use std::time::Duration;

use serde_json::Value;
use tests::mesh::{SOON, has_project, invite, knows_three, said, setup, site, tags, until_administered};
use tests::node::{Setup, TestNode};
use tests::{port, push, wait};

#[test]
fn three_sites_are_one_mesh_until_one_of_them_is_out() {
    let first = TestNode::with(setup(None));
    let mut second = TestNode::with(setup(Some(invite(&first, "shop-2", &["--label", "region=north", "--authority"]))));
    let third = TestNode::with(setup(Some(invite(&first, "shop-3", &[]))));
    for node in [&first, &second, &third] {
        knows_three(node);
    }
    assert_eq!(site(&third, "shop-2").unwrap()["labels"]["region"], "north");

    // A push at one site reaches the others.
    push::image(&first.admin(), "library/app", "1", "app");
    for node in [&second, &third] {
        wait::until("the tag", SOON, || (tags(node, "library/app") == ["1"]).then_some(()));
    }
    let made = second.cli(&["project", "create", "of-shop-2"]);
    assert!(made.succeeded(), "{made:?}");
    for node in [&first, &third] {
        wait::until("the project", SOON, || has_project(node, "of-shop-2").then_some(()));
    }

    // A site that may not administer gets an error, and writes no void record.
    let refused = third.cli(&["project", "create", "of-shop-3"]);
    assert!(!refused.succeeded() && refused.everything().contains("at an authority"), "{refused:?}");

    // A site that was down catches up, without its invitation.
    second.kill9();
    push::image(&first.admin(), "library/app", "2", "app two");
    second.setup_mut().environment.clear();
    second.restart();
    wait::until("the missed tag", SOON, || (tags(&second, "library/app") == ["1", "2"]).then_some(()));

    // A compromised site is cut off everywhere, and its later records are void.
    let out = first.cli(&["mesh", "revoke", "shop-3", "--yes"]);
    assert!(out.succeeded(), "{out:?}");
    for node in [&first, &second] {
        wait::until("the verdict", SOON, || {
            let shown = site(node, "shop-3")?;
            (shown["standing"] == "ended" && shown["path"].is_null()).then_some(())
        });
    }
    push::image(&first.admin(), "library/app", "3", "app three");
    wait::until("the third tag", SOON, || (tags(&second, "library/app").len() == 3).then_some(()));
    assert!(tags(&third, "library/app").iter().any(|tag| tag == "1"), "it goes on serving its own");
    assert!(tags(&third, "library/app").len() < 3);
}

#[test]
fn an_invitation_is_good_for_one_machine() {
    let first = TestNode::with(setup(None));
    let token = invite(&first, "shop", &[]);
    let twice = first.cli(&["mesh", "invite", "shop"]);
    assert!(!twice.succeeded() && twice.everything().contains("already exists or is invited"), "{twice:?}");
    let used = TestNode::with(setup(Some(token.clone())));
    wait::until("the site", SOON, || site(&first, "shop").filter(|site| site["fresh"] == true));
    // Somebody copied it.
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data").display().to_string();
    let stolen = tests::process::run(
        &tests::node::binary(),
        &["mesh", "join", &token, "--data", &data].map(String::from),
        &[],
        None,
    );
    assert!(!stolen.succeeded() && stolen.everything().contains("used by another machine"), "{stolen:?}");
    let wrong = first.cli(&["mesh", "join", "portolan-join-1.AAAA"]);
    assert!(!wrong.succeeded(), "{wrong:?}");
    drop(used);
}

/// Configures a site that is reachable only at its HTTPS port, if it has one.
fn walled_in(tls: bool, join: Option<String>) -> Setup {
    let mut setup = setup(join);
    setup.config.push_str("advertise = \"127.0.0.1:1\"\n");
    Setup { tls, ..setup }
}

#[test]
fn a_site_is_a_peer_and_a_registry_on_one_https_port() {
    let mut first = TestNode::with(walled_in(true, None));
    // The port is known only once it is bound.
    let https = first.registry().host;
    first.stop();
    first.setup_mut().environment.push(("PORTOLAN__MESH__HTTPS".to_owned(), https.clone()));
    first.restart();
    let second = TestNode::with(walled_in(false, Some(invite(&first, "shop", &[]))));
    push::image(&first.admin(), "library/app", "1", "app");
    wait::until("the tag", SOON, || (tags(&second, "library/app") == ["1"]).then_some(()));
    let sites = said(&second, &["mesh", "sites"]);
    let linked: Vec<&Value> = sites.as_array().unwrap().iter().filter(|site| !site["path"].is_null()).collect();
    assert_eq!(linked.len(), 1, "{sites}");
    assert_eq!((linked[0]["path"].as_str(), linked[0]["remote"].as_str()), (Some("tcp"), Some(&*https)));
    // Clients are served there as before.
    assert_eq!(tags(&first, "library/app"), ["1"]);
}
