//! A site asks its hub before it says that a tag or digest is unknown.

use super::*;

const APP: &str = "library/app";

fn status(node: &TestNode, name: &str, reference: &str) -> u16 {
    node.web().get(&format!("/v2/{name}/manifests/{reference}")).status
}

fn lookups(node: &TestNode) -> u64 {
    metric(node, "manifest_lookups_total")
}

#[virtual_fleet::test]
fn a_pull_right_after_a_push_elsewhere_succeeds() {
    let sites = Sites::with(&[]);
    let Sites { hub, shop } = &sites;
    for round in 0..12 {
        let tag = format!("v{round}");
        let (digest, _) = index(hub, APP, &tag, &tag, &["amd64"]);
        pull_as(&shop.web(), APP, if round % 2 == 0 { &tag } else { &digest }, "amd64").unwrap();
    }
}

#[virtual_fleet::test]
fn lookups_are_limited_and_only_for_permitted_misses_at_a_connected_site() {
    let mut sites = Sites::with(&["--label", "metered=true"]);
    push::project(&sites.hub.admin(), "private", false);
    image(&sites.hub, APP, "latest", &["app"]);
    sites.sync();
    let Sites { hub, shop } = &mut sites;
    assert_eq!([status(shop, APP, "latest"), status(shop, "private/app", "absent")], [200, 401]);
    assert_eq!((status(hub, APP, "absent"), lookups(hub), lookups(shop)), (404, 0, 0));

    (0..50).for_each(|_| assert_eq!(status(shop, APP, "polled"), 404));
    assert_eq!((status(shop, APP, "other"), lookups(shop)), (404, 5));

    // The link looks alive for up to a minute. Only the first miss finds out.
    hub.pause();
    (0..10).for_each(|number| assert_eq!(status(shop, APP, &format!("v{number}")), 404));
    assert_eq!(lookups(shop), 6);
    hub.resume();
}
