//! The projects of a site change while it runs or is offline, and nothing that it pushed is lost.

use serde_json::json;
use tests::mesh::prune::{push_layers, run, stores};
use tests::mesh::site_projects::{sites, until_handed_over};

use super::*;

#[test]
fn a_last_copy_stays_while_no_other_site_may_take_it() {
    let (hub, shop) = sites();
    run(&hub, "mesh label shop region=north");
    run(&hub, "replication policy create north --project library --allowed-region north");
    run(&hub, "project create shop-marker");
    wait::until("the policy", SOON, || has_project(&shop, "shop-marker").then_some(()));
    let own = push_layers(&shop, "library/app:own", &["own"], 100_000);
    run(&hub, "mesh edit shop --set-projects shop*");
    wait::until("an attempt", SOON, || shop.log().contains("is not handed over yet").then_some(()));
    shop.web().get("/v2/library/app/manifests/own").expect(403);
    assert!(stores(&shop, &own.layers[0]));
    assert_eq!(site(&hub, "shop").unwrap()["leaving_projects"], json!(["library"]));
    run(&hub, "replication policy delete north --project library");
    until_handed_over(&hub, "shop", &shop);
    assert!(stores(&hub, &own.layers[0]) && !stores(&shop, &own.layers[0]));
}
