//! Immutable tags on real nodes: every way to move or delete one, and two sites that both create one.

use serde_json::json;
use tests::mesh::APP;
use tests::mesh::outcomes::{agree, pulls, put};
use tests::mesh::retention::{ask, hold_tags};

use super::*;

#[test]
fn no_way_moves_or_deletes_an_immutable_tag_at_any_site() {
    let first = TestNode::with(setup(None));
    let shop = TestNode::with(setup(Some(invite(&first, "shop", &[]))));
    let password = ask(&first, "user create boss --generate")["password"].as_str().unwrap().to_owned();
    ask(&first, "member add boss --project library --role projectAdmin");
    let (release, other) = (put(&first, "library/app:v1", "release"), put(&first, "library/app:dev", "other"));
    put(&first, "library/app:a-first", "deleted before v1 if the repository went in steps");
    let source = put(&first, "library/source:v1", "source");
    ask(&first, "immutable create releases --project library --repository app --except-tag dev --except-tag a-*");
    agree(&first, &shop);

    let api = "/api/v2.0/projects/library/repositories/app";
    let none = Vec::new;
    let ways = [
        ("PUT", format!("/v2/{APP}/manifests/v1"), other.manifest.clone()),
        ("PUT", format!("/v2/{APP}/manifests/{}?tag=fresh&tag=v1", other.digest), other.manifest.clone()),
        ("DELETE", format!("/v2/{APP}/manifests/v1"), none()),
        ("DELETE", format!("/v2/{APP}/manifests/{}", release.digest), none()),
        (
            "PUT",
            "/api/v2.0/mesh/projects/library/repositories/app/tags/v1".into(),
            json!({ "digest": other.digest }).to_string().into(),
        ),
        ("POST", format!("{api}/artifacts?from=library/source:v1"), none()),
        ("DELETE", format!("{api}/artifacts/v1/tags/v1"), none()),
        ("DELETE", format!("{api}/artifacts/v1"), none()),
        ("DELETE", api.to_owned(), none()),
    ];
    let try_all = |node: &TestNode| {
        let web = node.web().signed_in("boss", &password);
        wait::until("the log-in", SOON, || (web.get("/v2/").status == 200).then_some(()));
        for (method, path, body) in &ways {
            let kind = if path.starts_with("/v2") { push::MANIFEST } else { "application/json" };
            let answer = web.send(method, path, &[("Content-Type", kind)], body);
            let names_rule =
                answer.text().contains("configured as immutable: library/app:v1 is immutable by the rule releases");
            assert!(answer.status == 412 && names_rule, "{method} {path}: {} {}", answer.status, answer.text());
        }
        assert_eq!(tags(node, APP), ["a-first", "dev", "v1"]);
    };
    for node in [&first, &shop] {
        try_all(node);
    }
    let whole = first.cli(&["project", "delete", "library", "--full", "--yes"]);
    assert!(!whole.succeeded() && whole.everything().contains("immutable"), "{whole:?}");
    ask(&first, "gc --now --yes");
    pulls(&first, "library/app:v1", &release);
    assert_eq!(shop.web().get(&format!("/v2/{APP}/manifests/v1")).body, release.manifest);

    // Still allowed: the same digest, other tags, and each further signature.
    let (web, signature) = (first.admin(), format!("{}.sig", release.digest.replace(':', "-")));
    for (tag, seed) in [("v1", "release"), ("dev", "next"), (signature.as_str(), "one"), (signature.as_str(), "two")] {
        push::image(&web, APP, tag, seed);
    }
    web.send("DELETE", &format!("/v2/{APP}/manifests/{signature}"), &[], b"").expect(202);
    let is_immutable = |tag: &str| web.get(&format!("{api}/artifacts/{tag}")).json()["tags"][0]["immutable"].clone();
    assert_eq!([is_immutable("v1"), is_immutable("dev")], [true, false]);

    // A gate does not hold such a push for later.
    hold_tags(&first, "app");
    push::manifest(&web, APP, "v1", &other.manifest).expect(412);
    ask(&first, "immutable disable releases --project library");
    web.send("DELETE", &format!("/v2/{APP}/manifests/v1"), &[], b"").expect(202);
    pulls(&first, "library/source:v1", &source);
}
