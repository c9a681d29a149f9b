//! Docker at a public cache whose upstream has a login. The upstream is another node.

use serde_json::json;
use tests::dockerd::Dockerd;
use tests::fleet::{Fleet, HQ, PORT, SHOP};
use tests::mesh::SOON;
use tests::mesh::prune::run;
use tests::mesh::publishing::{PRIVATE, PUBLIC, add_upstream, login_flags};
use tests::net::Shape;
use tests::node::{ADMIN, PASSWORD, Registry, Setup, TestNode};
use tests::wait;

#[test]
fn docker_pulls_through_a_cache_with_a_login_as_a_visitor_and_as_a_member_also_cut_off() {
    let mut fleet = Fleet::start();
    let machine = fleet.add_host(Shape::delayed(2));
    let address = format!("{}:{PORT}", machine.address());
    let mut setup = Setup { space: Some(machine.space().clone()), public_port: Some(PORT), ..Setup::default() };
    setup.set("PORTOLAN__HTTP__PLAIN", "true");
    let hosted = TestNode::with(setup);
    let hosted_at = Registry { host: address.clone(), ..hosted.registry() };
    let builder = Dockerd::start(&hosted_at, None);
    let buildx = builder.docker(&hosted_at);
    buildx.login(ADMIN, PASSWORD).expect_success();
    buildx.build("library/nginx:1", "public");
    buildx.build("alice/payroll:1", "private");
    let office = &fleet.sites[HQ].node;
    add_upstream(office, "hosted", &format!("http://{address}"), &format!("{} --fetched-by hq", login_flags(office)));
    run(office, "project create hub --public --upstream hosted");
    fleet.sync();

    let pull_all = |shop: &tests::fleet::Site| {
        let engine = Dockerd::start(&shop.registry(), None);
        let docker = engine.docker(&shop.registry());
        let private = format!("{PRIVATE}:1");
        docker.pull(&format!("{PUBLIC}:1")).expect_success();
        assert_eq!(docker.run(&format!("{PUBLIC}:1")), "public");
        docker.pull(&private).expect_failure();
        docker.login(ADMIN, PASSWORD).expect_success();
        docker.pull(&private).expect_success();
        assert_eq!(docker.run(&private), "private");
        docker.tag(&private, "payroll:1");
        let refusal = docker.push("payroll:1").expect_failure();
        assert!(refusal.contains("/library/payroll"), "{refusal}");
        assert_eq!(shop.node.web().get(&format!("/v2/{PRIVATE}/manifests/1")).status, 401);
    };
    let shop = &mut fleet.sites[SHOP];
    pull_all(shop);
    wait::until("pulled images to be whole", SOON, || {
        shop.node.web().get("/metrics").text().contains("\nportolan_incomplete_images 0\n").then_some(())
    });
    shop.node.await_kept();
    shop.host.link().cut();
    shop.crash();
    pull_all(shop);
    let listed = shop.node.web().get("/api/v2.0/projects/hub/repositories").json();
    assert_eq!(Vec::from_iter(listed.as_array().unwrap().iter().map(|it| &it["name"])), [&json!(PUBLIC)]);
}
