//! One audit log for all sites.

use tests::mesh::cli;
use tests::mesh::overview::get;
use tests::mesh::problems::join;
use tests::mesh::sync::run;

use super::*;

#[test]
fn a_purge_keeps_the_changes_that_an_authority_lacks() {
    let mut hub = TestNode::with(setup(None));
    let shop = join(&hub, "shop", &[]);
    hub.stop();
    run(&shop, "job schedule scrub off");
    let purged = || {
        run(&shop, "job run audit-purge --set audit_retention_hour=0 --set include_operations=update --yes --wait");
        !cli(&shop, "audit export").expect_success().stdout().contains("job_schedule/scrub")
    };
    assert!(!purged());
    hub.restart();
    wait::until("the delivery", SOON, || {
        get(&hub, "audit?ask=false&sites=shop").to_string().contains("job_schedule/scrub").then_some(())
    });
    wait::until("the purge", SOON, || purged().then_some(()));
}
