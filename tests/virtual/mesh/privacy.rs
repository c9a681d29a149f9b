//! Privacy between sites: projects that share a name, and digests that a client merely knows.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::mesh::privacy::two_authorities;
use tests::mesh::{SOON, has_project, invite, setup, tags};
use tests::node::{PASSWORD, TestNode};
use tests::push::{self, PushedImage};
use tests::wait;
use tests::web::Web;

/// Every read of the node's own description of its API, and of the OCI API, about the image `secretplan:secrettag`.
fn reads(description: &Value, project: &str, image: &PushedImage) -> BTreeSet<String> {
    let (name, layer, digest) = (format!("{project}/secretplan"), digest_of(&image.layers[0]), &image.digest);
    let mut reads = BTreeSet::from(["/v2/_catalog".to_owned()]);
    let ends = ["tags/list", "manifests/secrettag", &format!("manifests/{digest}"), &format!("blobs/{layer}")];
    reads.extend(ends.map(|end| format!("/v2/{name}/{end}")));
    for (path, _) in description["paths"].as_object().unwrap().iter().filter(|(_, route)| route["get"].is_object()) {
        for reference in ["secrettag", digest] {
            let fill = |part| match part {
                "{project_name}" | "{project_name_or_id}" => project,
                "{repository_name}" => "secretplan",
                "{reference}" => reference,
                "{addition}" => "build_history",
                other if other.starts_with('{') => "1",
                other => other,
            };
            let path = path.split('/').map(fill).collect::<Vec<_>>().join("/");
            let queries = ["", "q=secret", &format!("q=blob_digest%3D{layer}"), &format!("image={name}:secrettag")];
            reads.extend(queries.map(|query| format!("/api/v2.0{path}?{query}")));
        }
    }
    reads
}

/// Returns the reads that find the image, or reveal a name of it that the request did not contain.
fn showing(web: &Web, description: &Value, project: &str, image: &PushedImage) -> Vec<String> {
    let marks = ["secretplan", "secrettag", "secretlayer", &image.digest, &digest_of(&image.layers[0])];
    let shows = |read: &String| {
        let answer = web.get(read);
        let all = format!("{:?} {}", answer.headers, answer.text());
        marks.iter().any(|mark| all.contains(mark) && !read.contains(mark))
    };
    reads(description, project, image).into_iter().filter(shows).collect()
}

#[virtual_fleet::test]
fn no_route_shows_what_another_project_of_the_same_name_holds() {
    let (mut first, mut second) = two_authorities();
    let description = first.admin().get("/api/v2.0/mesh/openapi.json").expect(200).json();
    let ann = json!({"username": "ann", "password": PASSWORD, "email": "ann@example.org", "realname": "Ann"});
    first.admin().post_json("/api/v2.0/users", &ann).expect(201);
    let push_secret = |node: &TestNode, project| {
        push::image(&node.admin(), &format!("{project}/secretplan"), "secrettag", "secretlayer")
    };
    let image = push_secret(&first, "remade");
    wait::until("the project", SOON, || has_project(&second, "remade").then_some(()));

    second.stop();
    first.cli(&["project", "delete", "remade", "--full", "--yes"]).expect_success();
    let projects = ["remade", "twin"];
    for project in projects {
        push::project(&first.web().signed_in("ann", PASSWORD), project, true);
    }
    first.stop();
    second.restart();
    for project in projects {
        push_secret(&second, project);
        assert!(showing(&second.admin(), &description, project, &image).len() > 10, "the search finds what is shown");
    }
    push::image(&second.admin(), "library/marker", "last", "marker");
    first.restart();
    wait::until("the second site's records", SOON, || (tags(&first, "library/marker") == ["last"]).then_some(()));

    for (node, project) in [&second, &first].into_iter().flat_map(|node| projects.map(|project| (node, project))) {
        let is_public = || node.web().get(&format!("/api/v2.0/projects/{project}")).status == 200;
        let owner = node.web().signed_in("ann", PASSWORD);
        wait::until("Ann and her project", SOON, || (is_public() && owner.get("/v2/").status == 200).then_some(()));
        for web in [node.web(), owner] {
            assert_eq!(showing(&web, &description, project, &image), [""; 0], "{project}");
        }
    }
}

#[virtual_fleet::test]
fn no_tag_goes_to_a_home_that_does_not_hold_the_project() {
    let first = TestNode::with(setup(None));
    for project in ["shop", "vault"] {
        push::project(&first.admin(), project, false);
    }
    let mut till = TestNode::with(setup(Some(invite(&first, "till", &["--project", "shop"]))));
    wait::until("the site", SOON, || {
        first.cli(&["project", "edit", "vault", "--set", "tag_home=till"]).succeeded().then_some(())
    });
    // From now on, an attempt to ask it would end in 503.
    till.stop();
    push::blob(&first.admin(), "vault/plan", b"{}");
    let manifest = push::image_manifest(b"{}", &[]).to_string();
    let answer = push::manifest(&first.admin(), "vault/plan", "1", manifest.as_bytes()).expect(403);
    assert!(answer.text().contains("not invited for this project"), "{}", answer.text());
}

#[virtual_fleet::test]
fn a_wrong_size_in_a_manifest_cuts_off_no_site() {
    let (first, second) = two_authorities();
    first.cli(&["project", "create", "odd", "--sparse"]).expect_success();
    let layer = vec![7_u8; 100];
    let mut manifest = push::image_manifest(b"{}", &[&layer]);
    manifest["layers"][0]["size"] = 1_000_000.into();
    push::blob(&first.admin(), "odd/app", b"{}");
    push::manifest(&first.admin(), "odd/app", "1", manifest.to_string().as_bytes()).expect(201);
    push::blob(&first.admin(), "odd/app", &layer);
    let arrives = |path: &str| wait::until(path, SOON, || (second.admin().get(path).status == 200).then_some(()));
    arrives("/v2/odd/app/manifests/1");
    second.admin().get(&format!("/v2/odd/app/blobs/{}", digest_of(&layer))).expect(503);
    push::image(&first.admin(), "library/honest", "1", "honest");
    arrives("/v2/library/honest/manifests/1");
}

#[virtual_fleet::test]
fn a_layer_arrives_however_many_other_repositories_have_it() {
    let (first, second) = two_authorities();
    first.cli(&["project", "create", "vault", "--sparse"]).expect_success();
    let (web, layer) = (first.admin(), vec![7_u8; 100_000]);
    let (manifest, digest) = (push::image_manifest(b"{}", &[&layer]), digest_of(&layer));
    push::manifest(&web, "vault/app", "1", manifest.to_string().as_bytes()).expect(201);
    push::blob(&web, "vault/app", &layer);
    for n in 0..1024 {
        web.send("POST", &format!("/v2/library/r{n}/blobs/uploads/?mount={digest}&from=vault/app"), &[], &[])
            .expect(201);
    }
    let blob = format!("/v2/vault/app/blobs/{digest}");
    wait::until("the layer", SOON, || (second.admin().get(&blob).status == 200).then_some(()));
}
