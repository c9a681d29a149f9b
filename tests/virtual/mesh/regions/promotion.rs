//! `artifact copy FROM TO:TAG`.

use tests::mesh::prune::{in_step, push_layers, run, stores};
use tests::mesh::undelete::until;
use tests::mesh::{cli, tags};
use tests::push;

use super::{LAYER, two_regions};

#[virtual_fleet::test]
fn a_promotion_sets_one_tag_with_the_rights_of_a_push_and_waits_for_its_copies() {
    let (eu, us) = two_regions();
    for project in ["dev", "prod", "secret"] {
        push::project(&eu.admin(), project, false);
    }
    run(&eu, "project edit prod --set push_regions=2");
    in_step(&eu, &us);
    push_layers(&eu, "secret/api:1", &["secret"], LAYER);
    let image = push_layers(&eu, "dev/api:pr-17", &["candidate"], LAYER);
    push::manifest(&eu.admin(), "dev/api", "latest", &image.manifest).expect(201);
    let right = |project: &str, actions: &[&str]| {
        let access = actions.iter().map(|action| serde_json::json!({ "resource": "repository", "action": action }));
        serde_json::json!({ "kind": "project", "namespace": project, "access": Vec::from_iter(access) })
    };
    let permissions = [right("dev", &["pull"]), right("prod", &["pull", "push"])];
    let robot = serde_json::json!({ "name": "release", "level": "system", "duration": -1, "permissions": permissions });
    let robot = eu.admin().post_json("/api/v2.0/robots", &robot).expect(201).json();
    let robot = eu.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap());
    let promote = |from: &str, to: &str| {
        let path = format!("/api/v2.0/mesh/projects/{to}/repositories/api/tags/stable/copy?from={from}");
        robot.send("POST", &path, &[], &[])
    };

    let promoted = promote("dev/api:pr-17", "prod").expect(200).json();
    assert!(promoted["digest"] == image.digest && stores(&us, &image.layers[0]), "{promoted}");
    assert_eq!(us.admin().get("/v2/prod/api/tags/list").json()["tags"], serde_json::json!(["stable"]));
    promote("secret/api:1", "prod").expect(404);
    promote("prod/api:stable", "dev").expect(403);
    until("the audit entry", || {
        eu.cli(&["audit", "export"]).stdout().contains(&format!(r#""copied_from":"dev/api@{}""#, image.digest))
    });

    cli(&eu, "artifact copy dev/api:latest library/api:edge").expect_success();
    assert_eq!(tags(&eu, "library/api"), ["edge"]);
    drop(us);
    push_layers(&eu, "dev/api:pr-18", &["the next one"], LAYER);
    let refusal = cli(&eu, "artifact copy dev/api:pr-18 prod/api:stable").expect_failure();
    assert!(refusal.contains("1 of the 2 regions"), "{refusal}");
}
