//! Immutable tags on real nodes: every way to move or delete one, and two sites that both create one.

use serde_json::json;

use super::outcomes::kit::{agree, apart, conflicts, pulls, put, two_sites};
use super::retention::{ask, hold_tags};
use super::*;

const APP: &str = "library/app";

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

#[test]
fn no_command_or_job_moves_an_immutable_tag_or_takes_its_parts() {
    let (node, external) = (TestNode::plain(), TestNode::plain());
    let web = node.admin();
    let (release, other) = (put(&node, "library/app:v1", "release"), put(&node, "library/app:dev", "other"));
    let part = put(&node, "library/app:part", "part");
    push::manifest(&web, APP, "v2", push::index(&[&part.manifest]).to_string().as_bytes()).expect(201);
    put(&node, "library/source:v1", "source");
    put(&external, "library/app:v1", "outside");
    let url = external.registry().address();
    ask(&node, &format!("upstream create outside --url {url} --private-address"));
    ask(&node, &format!("replication rule create pull --from outside --repository {APP}"));
    ask(&node, "immutable create releases --project library --repository app --tag v*");

    let (by_rule, settled) = ("immutable by the rule releases", "neither deleted nor in conflict");
    for (line, why) in [
        (format!("import registry {url} --repository {APP} --override"), by_rule),
        ("replication rule run pull --wait".to_owned(), by_rule),
        (format!("artifact copy library/source:v1 {APP}"), by_rule),
        (format!("tag add {APP}:dev v1"), "already exists"),
        (format!("recycle-bin restore {APP}:v1"), settled),
        (format!("conflicts resolve {APP}:v1 {}", other.digest), settled),
        ("project delete library --with-content".to_owned(), by_rule),
    ] {
        let outcome = node.cli(&line.split(' ').chain(["--yes"]).collect::<Vec<_>>());
        assert!(!outcome.succeeded() && outcome.everything().contains(why), "{line}: {outcome:?}");
        assert_eq!(web.get(&format!("/v2/{APP}/manifests/v1")).body, release.manifest, "{line}");
    }

    // The index keeps a part that was deleted.
    web.send("DELETE", &format!("/v2/{APP}/manifests/{}", part.digest), &[], b"").expect(202);
    ask(&node, "gc --untagged --older-than 1s --now --yes");
    pulls(&node, &format!("{APP}@{}", part.digest), &part);

    // A push that a gate held before there was a rule is dropped.
    hold_tags(&node, "app");
    put(&node, "library/app:dev", "held");
    ask(&node, "immutable create late --project library --tag dev");
    ask(&node, "gate delete scanned --project library --yes");
    wait::until("the end of the wait", SOON, || {
        (ask(&node, "tag pending --project library") == json!([])).then_some(())
    });
    pulls(&node, "library/app:dev", &other);
}

#[test]
fn two_sites_that_create_an_immutable_tag_apart_agree_and_keep_both_images() {
    let (mut first, mut shop) = two_sites();
    ask(&first, "immutable create releases --project library --tag v*");
    ask(&first, "retention create none --project library --nothing");
    let name = "library/app:v1";
    let (earlier, later) = apart(&mut first, |node| put(node, name, "one"), &mut shop, |node| put(node, name, "two"));
    let preview = ask(&first, "retention run --project library --dry-run");
    let verdicts = preview["verdicts"].as_array().unwrap();
    let loser = verdicts.iter().find(|verdict| verdict["digest"] == earlier.digest.as_str()).unwrap();
    assert_eq!(loser["reason"], "a tag in conflict names it");
    first.cli(&["retention", "run", "--project", "library", "--yes"]);
    for node in [&first, &shop] {
        pulls(node, name, &later);
        pulls(node, &format!("{APP}@{}", earlier.digest), &earlier);
        assert_eq!(conflicts(node), [name]);
        push::manifest(&node.admin(), APP, "v1", &earlier.manifest).expect(412);
    }
    let third = put(&first, "library/app:dev", "three");
    assert!(!first.cli(&["conflicts", "resolve", name, &third.digest, "--yes"]).succeeded());
    ask(&first, &format!("conflicts resolve {name} {} --yes", earlier.digest));
    pulls(&shop, name, &earlier);
    assert!(!shop.cli(&["conflicts", "resolve", name, &later.digest, "--yes"]).succeeded(), "it is chosen once");
}
