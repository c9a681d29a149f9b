//! Clients whose connections reach different authorities, and the check of a balancer.

use std::thread;

use tests::image::digest_of;
use tests::mesh::accounts::until_let_in;
use tests::mesh::prune::{in_step, run, stores};
use tests::mesh::push_copies::join;
use tests::mesh::undelete::until;
use tests::mesh::{APP, incompressible, invite, setup};
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::push;
use tests::web::Answer;
use virtual_fleet::{Line, Machine};

use super::{LAYER, first_region, further_region, ready, two_regions};

const PRIVATE: &str = "team/app";

/// The header with a token that a site has issued for pushes.
fn token_of(node: &TestNode, repository: &str) -> String {
    let answer = node.admin().get(&format!("/service/token?service=portolan&scope=repository:{repository}:pull,push"));
    format!("Bearer {}", answer.json()["token"].as_str().unwrap())
}

fn send(node: &TestNode, token: &str, method: &str, target: &str, body: &[u8]) -> Answer {
    node.web().send(method, target, &[("Authorization", token), ("Content-Type", push::MANIFEST)], body)
}

#[virtual_fleet::test]
fn only_authorities_accept_and_issue_tokens_for_each_other() {
    let (eu, us) = two_regions();
    run(&eu, &format!("user login-at {ADMIN} shop"));
    push::project(&eu.admin(), "team", false);
    push::image(&eu.admin(), PRIVATE, "1", "private");
    let shop = join(&eu, "shop", "--label region=eu");
    until_let_in(&shop, ADMIN, PASSWORD);
    in_step(&eu, &us);
    in_step(&eu, &shop);
    let status = |node: &TestNode, token: &str| send(node, token, "GET", "/v2/team/app/tags/list", &[]).status;
    let [of_eu, of_us, of_shop] = [&eu, &us, &shop].map(|node| token_of(node, PRIVATE));
    for (token, expected) in [(&of_eu, [200, 200, 401]), (&of_us, [200, 200, 401]), (&of_shop, [401, 401, 200])] {
        assert_eq!([&eu, &us, &shop].map(|node| status(node, token)), expected);
    }
    run(&eu, "mesh revoke us");
    until("the end of its tokens", || status(&eu, &of_us) == 401);
}

#[virtual_fleet::test]
fn a_push_succeeds_whichever_authority_each_request_reaches() {
    let (eu, us) = two_regions();
    let ap = further_region(&eu, "ap");
    push::project(&eu.admin(), "team", false);
    in_step(&eu, &us);
    in_step(&eu, &ap);
    let sites = [&eu, &us, &ap];
    let token = token_of(&eu, PRIVATE);
    for stride in [1, 2] {
        let mut turns = (0..).map(|turn| sites[turn * stride % sites.len()]);
        let mut next = |method, target: &str, body: &[u8]| send(turns.next().unwrap(), &token, method, target, body);
        let config = format!(r#"{{"stride":{stride}}}"#).into_bytes();
        let layers = ["a", "b"].map(|seed| incompressible(&format!("{seed}{stride}"), LAYER));
        for blob in [&config, &layers[0], &layers[1]] {
            let path = format!("/v2/{PRIVATE}/blobs/{}", digest_of(blob));
            next("HEAD", &path, &[]).expect(404);
            let begun = next("POST", &format!("/v2/{PRIVATE}/blobs/uploads/"), &[]).expect(202);
            let patched = next("PATCH", begun.header("Location"), blob).expect(202);
            let end = push::with_query(patched.header("Location"), &format!("digest={}", digest_of(blob)));
            next("PUT", &end, &[]).expect(201);
            next("HEAD", &path, &[]).expect(200);
        }
        let manifest = push::image_manifest(&config, &[&layers[0], &layers[1]]).to_string().into_bytes();
        next("PUT", &format!("/v2/{PRIVATE}/manifests/{}", digest_of(&manifest)), &manifest).expect(201);
        let index = push::index(&[&manifest]).to_string().into_bytes();
        let headers = [("Authorization", token.as_str()), ("Content-Type", push::INDEX)];
        sites[stride].web().send("PUT", &format!("/v2/{PRIVATE}/manifests/{stride}"), &headers, &index).expect(201);

        assert_eq!(next("GET", &format!("/v2/{PRIVATE}/manifests/{stride}"), &[]).body, index);
        for layer in &layers {
            assert_eq!(&next("GET", &format!("/v2/{PRIVATE}/blobs/{}", digest_of(layer)), &[]).body, layer);
        }
    }
    let unknown = format!("/v2/{PRIVATE}/manifests/broken");
    let manifest = push::image_manifest(b"{}", &[b"never uploaded"]).to_string();
    assert_eq!(push::error_code(&send(&us, &token, "PUT", &unknown, manifest.as_bytes())), "MANIFEST_BLOB_UNKNOWN");
}

#[virtual_fleet::test]
fn the_first_uploads_at_two_authorities_create_one_project() {
    let (eu, us) = two_regions();
    thread::scope(|threads| {
        for admin in [eu.admin(), us.admin()] {
            threads.spawn(move || push::begin(&admin, "fresh/app"));
        }
    });
    in_step(&eu, &us);
    let problems = run(&eu, "problem list").to_string() + &run(&eu, "conflicts list").to_string();
    assert!(!problems.contains("fresh"), "{problems}");
}

#[virtual_fleet::test]
fn a_build_cache_whose_layers_are_lost_is_a_miss() {
    let eu = first_region(setup(None));
    let mut lean = setup(Some(invite(&eu, "us", &["--authority", "--label", "region=us"])));
    lean.set("PORTOLAN__STORAGE__SECOND_COPY", "false");
    let us = ready(&eu, TestNode::with(lean));
    let layer = incompressible("a step of a build", LAYER);
    push::blob(&eu.admin(), APP, b"{}");
    push::blob(&eu.admin(), APP, &layer);
    let mut cache = push::image_manifest(b"{}", &[&layer]);
    cache["config"]["mediaType"] = "application/vnd.buildkit.cacheconfig.v0".into();
    push::manifest(&eu.admin(), APP, "cache", cache.to_string().as_bytes()).expect(201);
    let status = || us.admin().get(&format!("/v2/{APP}/manifests/cache")).status;
    in_step(&eu, &us);
    until("the manifest", || stores(&us, cache.to_string().as_bytes()));

    let mut eu = eu;
    eu.stop();
    assert_eq!(status(), 404);
    eu.restart();
    until("the cache", || status() == 200);
}

#[virtual_fleet::test]
fn a_balancer_is_told_of_a_site_that_is_cut_off_or_drained() {
    let machines = [(); 3].map(|()| Machine::new(Line::default()));
    let eu = first_region(machines[0].setup(None));
    let [us, ap] = [("us", machines[1]), ("ap", machines[2])].map(|(name, machine)| {
        let invitation = invite(&eu, name, &["--authority", "--label", &format!("region={name}")]);
        ready(&eu, TestNode::with(machine.setup(Some(invitation))))
    });
    let sites = [&eu, &us, &ap];
    let is_told = |expected: [&str; 3]| {
        until(&format!("{expected:?}"), || {
            sites.map(|node| node.web().get("/readyz?connected").text().trim().to_owned()) == expected
        });
        for (node, word) in sites.into_iter().zip(expected) {
            node.web().get("/readyz?connected").expect(if word == "ready" { 200 } else { 503 });
            node.web().get("/readyz").expect(200);
        }
    };
    is_told(["ready"; 3]);
    machines[0].cut();
    is_told(["cut off", "ready", "ready"]);
    machines[0].connect();
    run(&eu, "mesh label us drain=true");
    is_told(["ready", "drained", "ready"]);
    run(&eu, "mesh label us drain=");
    is_told(["ready"; 3]);
}
