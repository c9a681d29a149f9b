//! The deletes that an invited site performs itself, and those that it forwards to an authority.

use tests::mesh::deletes::{hub_and_shop, until_status};
use tests::mesh::{SOON, tags};
use tests::web::{Web, delete};
use tests::{push, wait};

const REPOSITORIES: &str = "/api/v2.0/projects/library/repositories";

/// Pushes an image for each way to delete. Returns the path that deletes, its status, and the path that is gone then.
fn ways(web: &Web, prefix: &str) -> Vec<(String, u16, String)> {
    let ways = [
        ("/v2/library/NAME/manifests/1", 202, "1"),
        ("/v2/library/NAME/manifests/DIGEST", 202, "DIGEST"),
        ("API/NAME/artifacts/1/tags/1", 200, "1"),
        ("API/NAME/artifacts/1", 200, "DIGEST"),
        ("API/NAME", 200, "DIGEST"),
    ];
    let prepare = |(n, (path, status, gone)): (usize, (&str, u16, &str))| {
        let name = format!("{prefix}{n}");
        let digest = push::image(web, &format!("library/{name}"), "1", &name).digest;
        let fill = |path: &str| path.replace("API", REPOSITORIES).replace("NAME", &name).replace("DIGEST", &digest);
        (fill(path), status, fill(&format!("/v2/library/NAME/manifests/{gone}")))
    };
    ways.into_iter().enumerate().map(prepare).collect()
}

#[virtual_fleet::test]
fn an_invited_site_deletes_its_own_content_and_asks_an_authority_for_the_rest() {
    let (mut hub, mut shop, ann) = hub_and_shop(&["--project", "library"]);
    let (others, own) = (ways(&hub.admin(), "hub"), ways(&ann, "shop"));
    let release = "/v2/library/release/manifests/1";
    let without_hub =
        format!("retention_without_sites={}", tests::mesh::said(&hub, &["mesh", "status"])["site"].as_str().unwrap());
    hub.cli(&["project", "edit", "library", "--set", &without_hub]).expect_success();
    push::image(&hub.admin(), "library/release", "1", "release");
    until_status(&shop, release, 200);
    for n in 0..others.len() {
        until_status(&shop, &format!("/v2/library/hub{n}/manifests/1"), 200);
        until_status(&hub, &format!("/v2/library/shop{n}/manifests/1"), 200);
    }

    // Pushing it again does not make it the shop's, and the operator's socket is no password.
    push::image(&ann, "library/release", "1", "release");
    for command in [
        &["tag", "delete", "library/release:1"][..],
        &["artifact", "delete", "library/release:1"],
        &["repository", "delete", "library/release"],
        &["project", "delete", "library", "--full"],
    ] {
        let refusal = shop.cli(&[command, &["--yes"]].concat()).expect_failure();
        assert!(refusal.contains("at an authority"), "{command:?}: {refusal}");
    }
    for (path, status, gone) in &others {
        delete(&ann, path).expect(*status);
        hub.web().get(gone).expect(404);
        until_status(&shop, gone, 404);
    }
    ann.get(&format!("{REPOSITORIES}/hub4")).expect(404);

    hub.stop();
    let refusal = delete(&ann, release).expect(503).text();
    assert!(refusal.contains("no authority can be reached"), "{refusal}");
    for (path, status, gone) in &own {
        delete(&ann, path).expect(*status);
        shop.web().get(gone).expect(404);
    }
    shop.cli(&["job", "run", "delete-untagged", "--set", "older_than=0s", "--wait", "--yes"]).expect_success();
    let artifacts =
        |name: &str| ann.get(&format!("{REPOSITORIES}/{name}/artifacts")).json().as_array().map_or(0, Vec::len);
    assert_eq!([artifacts("shop0"), artifacts("hub0")], [0, 1]);

    // A site that starts dials at once.
    shop.stop();
    hub.restart();
    shop.restart();
    for (_, _, gone) in &own {
        until_status(&hub, gone, 404);
    }
    hub.web().get(release).expect(200);
}

#[virtual_fleet::test]
fn a_site_invited_with_the_right_deletes_without_an_authority() {
    let (hub, shop, _) = hub_and_shop(&["--may-delete"]);
    push::image(&hub.admin(), "library/app", "1", "app");
    until_status(&shop, "/v2/library/app/manifests/1", 200);
    shop.cli(&["tag", "delete", "library/app:1", "--yes"]).expect_success();
    wait::until("the delete", SOON, || tags(&hub, "library/app").is_empty().then_some(()));
}
