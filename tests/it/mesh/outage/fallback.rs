//! The conditions under which a tag is served at an earlier version, and how that is reported.

use super::*;

#[test]
fn a_client_that_pushes_the_earlier_version_is_not_told_that_the_tag_has_it() {
    let mut sites = Sites::start();
    let old = image(&sites.hub, "library/app", "latest", &["old"]);
    sites.sync();
    pull(&sites.shop, "library/app").unwrap();
    sites.shop.await_kept();
    image(&sites.hub, "library/app", "latest", &["new"]);
    sites.cut();
    let is_old = |actions: &str| {
        let token = sites.shop.admin().get(&format!("/service/token?scope=repository:library/app:{actions}")).json();
        let bearer = format!("Bearer {}", token["token"].as_str().unwrap());
        let head =
            sites.shop.web().send("HEAD", "/v2/library/app/manifests/latest", &[("Authorization", &bearer)], &[]);
        let oras = [("Authorization", &*bearer), ("User-Agent", "oras/1.3.0"), ("Accept", "a/a, a/b, a/c")];
        let subject = sites.shop.web().send("HEAD", "/v2/library/app/manifests/latest", &oras, &[]);
        let attaches_to_old = subject.status == 200 && subject.header("Docker-Content-Digest") == old.digest;
        assert_eq!(attaches_to_old, actions == "pull");
        head.status != 404 && head.expect(200).header("Docker-Content-Digest") == old.digest
    };
    assert!(is_old("pull") && !is_old("pull,push"));
}
