//! Messages lead with the answer, and a hint fits the cause.

use tests::mesh::cli;
use tests::mesh::problems::join;
use tests::mesh::sync::run;

use super::*;

#[virtual_fleet::test]
fn messages_lead_with_the_answer() {
    let hub = TestNode::with(setup(None));
    push::image(&hub.admin(), "library/app", "v1", "first");
    run(&hub, "artifact block library/app:v1 --reason crashes --yes");
    run(&hub, &format!("upstream create dockerhub --public --private-address --url http://127.0.0.1:{}", port::free()));
    run(&hub, "project create cache --upstream dockerhub");
    hub.admin().get("/v2/cache/nginx/manifests/1.27");
    join(&hub, "shop", &[]).stop();
    wait::until("the absence", SOON, || site(&hub, "shop").filter(|site| site["absence"]["since"].is_u64()));
    for (command, wanted, unwanted) in [
        ("why pull library/app:v1", "next pull: the newest version is refused", "no other site is asked"),
        ("artifact show library/app:v1", "never at this site; other sites were not asked", "never\n"),
        ("rollout cache/nginx:1.27 --wait --timeout 1s", "cache/nginx:1.27 could not be fetched", "NOT_FOUND"),
        ("status --site shop", "E2007: shop has been offline since 2", "(request"),
        ("job list --site shop", "try: portolan mesh sites", "UNAVAILABLE"),
        ("status", "node", "records held"),
    ] {
        let said = cli(&hub, command).everything();
        assert!(said.contains(wanted) && !said.contains(unwanted), "{command}: {said}");
    }
}
