//! Docker and buildx at a site with a certificate of the mesh. They would fetch a token without its CA, so they get none.

use std::time::Duration;
use std::{fs, thread};

use tests::image::digest_of;
use tests::mesh::accounts::until_let_in;
use tests::mesh::prune::run;
use tests::mesh::publishing::{PUBLIC, add_upstream, login_flags};
use tests::mesh::{SOON, invite, setup, until_administered};
use tests::node::{ADMIN, PASSWORD, TestNode};
use tests::server::{Request, Server};
use tests::{push, wait};

const DOCKER: (&str, &str) = ("User-Agent", "docker/28.5.2 containerd-client/2.1.4");

/// The first site of a mesh, and an authority that serves HTTPS with a certificate of that mesh.
fn mesh_with_https() -> (TestNode, TestNode) {
    let first = TestNode::with(setup(None));
    let root = first.data().with_file_name("ca.crt");
    fs::write(&root, first.cli(&["mesh", "ca"]).expect_success().stdout()).unwrap();
    let mut joins = setup(Some(invite(&first, "depot", &["--authority", "--label", "https=depot.test"])));
    joins.config.push_str("[http]\nnames = \"depot.test\"\n");
    joins.trust = Some(root);
    let depot = TestNode::with(joins);
    until_administered(&depot);
    until_let_in(&depot, ADMIN, PASSWORD);
    (first, depot)
}

#[virtual_fleet::test]
fn only_these_clients_are_asked_for_a_password_and_their_pulls_count_as_log_ins() {
    let (_first, depot) = mesh_with_https();
    push::image(&depot.admin(), "team/app", "1", "private");
    let path = "/v2/team/app/manifests/1";
    for (agent, scheme) in [(DOCKER.1, "Basic "), ("buildkit/v0.25", "Basic "), ("containerd/v2.1.4", "Bearer ")] {
        let challenged = depot.web().send("GET", path, &[("User-Agent", agent)], &[]).expect(401);
        assert!(challenged.header("WWW-Authenticate").starts_with(scheme), "{agent}");
    }

    let robot = run(&depot, "robot create till --project team --permission pull");
    let name = robot["name"].as_str().unwrap();
    let till = depot.web().signed_in(name, robot["secret"].as_str().unwrap());
    till.send("GET", path, &[DOCKER], &[]).expect(200);
    wait::until("the entry of the log-in", SOON, || {
        let entries = run(&depot, "audit list --operation login");
        entries.as_array().unwrap().iter().any(|entry| entry["username"] == name).then_some(())
    });
}

#[virtual_fleet::test]
fn an_anonymous_pull_waits_for_a_slow_upstream_where_others_are_challenged() {
    let manifest = push::image_manifest(b"{}", &[b"layer"]).to_string().into_bytes();
    let upstream = Server::start(move |client| {
        let request = Request::read(&client)?;
        thread::sleep(Duration::from_secs(6));
        let headers =
            format!("Content-Type: {}\r\nDocker-Content-Digest: {}\r\n", push::MANIFEST, digest_of(&manifest));
        request.respond(&client, 200, &headers, &manifest)
    });
    let (_first, depot) = mesh_with_https();
    add_upstream(&depot, "slow", &upstream.url(), &login_flags(&depot));
    run(&depot, "project create hub --public --upstream slow");

    // Another client comes back with an anonymous token. Docker has no password to come back with.
    let containerd = ("User-Agent", "containerd/v2.1.4");
    depot.web().send("GET", "/v2/hub/library/redis/manifests/1", &[containerd], &[]).expect(401);
    depot.web().send("GET", &format!("/v2/{PUBLIC}/manifests/1"), &[DOCKER], &[]).expect(200);
}
