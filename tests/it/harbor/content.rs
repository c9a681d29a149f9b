//! Repositories and artifacts as software written for Harbor finds, copies and deletes them.

use serde_json::{Value, json};
use tests::{image::digest_of, node::TestNode, push};

use super::kit::{api, attach, attaching, each, named, read, robot};

const TILL: &str = "/projects/shop/repositories/till/artifacts";

#[test]
fn repositories_are_found_by_each_of_their_properties() {
    let node = TestNode::plain();
    let admin = node.admin();
    let blob = digest_of(&push::image(&admin, "shop/till", "1", "till").config);
    push::image(&admin, "shop/scale", "1", "scale");
    for (name, text) in [("till", "Adds up"), ("scale", "Weighs")] {
        api(&admin, "PUT", &format!("/projects/shop/repositories/{name}"), &json!({"description": text})).expect(200);
    }
    let id = &read(&admin, "/projects/shop/repositories/scale")["id"];
    for (query, found) in [
        (&*format!("q=blob_digest={blob}"), "shop/till"),
        (&format!("q=blob_digest={}", digest_of(b"nowhere")), ""),
        (&format!("q=blob_digest={blob},description=Weighs"), ""),
        (&format!("q=repository_id={id}"), "shop/scale"),
        ("q=description=~adds", "shop/till"),
        ("q=creation_time=%5B~2001-01-01T00:00:00%5D", ""),
        ("q=update_time=%5B~2001-01-01T00:00:00%5D", ""),
        ("q=update_time=%5B2001-01-01T00:00:00~%5D&page=2&page_size=1", "shop/till"),
        ("q=pull_count=%5B5~%5D", ""),
        ("sort=description", "shop/till shop/scale"),
    ] {
        for list in ["/repositories", "/projects/shop/repositories"] {
            assert_eq!(each(&read(&admin, &format!("{list}?{query}")), "name").join(" "), found, "{list}?{query}");
        }
    }
    assert_eq!(read(&node.web(), "/repositories?q=description=~adds"), json!([]), "the project is private");
    let lister = robot(&admin, "lister", &[("shop", "repository:list")]);
    assert_eq!(each(&read(&lister, "/repositories"), "name").len(), 2);
    assert_eq!(read(&lister, &format!("/repositories?q=blob_digest={blob}")), json!([]), "it could not mount there");
}

#[test]
fn what_cosign_attaches_by_a_tag_is_listed_below_its_image() {
    let node = TestNode::plain();
    let admin = node.admin();
    let mut images = Vec::new();
    for tag in ["1", "2", "3"] {
        let image = push::image(&admin, "shop/till", tag, tag).digest;
        let attached = ["sig", "att"].map(|suffix| attach(&admin, "shop/till", &image, suffix));
        let accessories = read(&admin, &format!("{TILL}/{tag}/accessories"));
        assert_eq!(each(&accessories, "digest"), attached);
        assert_eq!(each(&accessories, "type"), ["signature.cosign", "subject.accessory"]);
        assert_eq!(read(&admin, TILL)[0]["accessories"], accessories);
        images.insert(0, image);
    }
    for (query, listed) in [
        ("page_size=2", &images[..2]),
        ("page_size=2&page=2", &images[2..]),
        ("page=9", &[]),
        ("q=tags=*", &images[..]),
    ] {
        let page = admin.get(&format!("/api/v2.0{TILL}?{query}"));
        assert_eq!((&each(&page.json(), "digest")[..], page.header("x-total-count")), (listed, "3"), "{query}");
    }
    // Neither of these has an image to be listed below.
    let orphan = attach(&admin, "shop/till", &digest_of(b"absent"), "sig");
    let own = push::image(&admin, "shop/other", "1", "own").digest;
    push::image(&admin, "shop/till", &attaching(&own, "sig"), "own");
    assert_eq!(each(&read(&admin, TILL), "digest")[..2], [own, orphan]);
}

#[test]
fn a_copy_has_the_tags_and_the_signatures_of_its_source() {
    let node = TestNode::plain();
    let admin = node.admin();
    let child = push::image(&admin, "shop/till", "child", "child");
    let index = push::index(&[&child.manifest]).to_string().into_bytes();
    for tag in ["1", "stable"] {
        push::manifest(&admin, "shop/till", tag, &index).expect(201);
    }
    let index = digest_of(&index);
    let attached = [(&index, "sig"), (&index, "sbom"), (&child.digest, "sig")]
        .map(|(subject, suffix)| (attaching(subject, suffix), attach(&admin, "shop/till", subject, suffix)));
    push::project(&admin, "live", false);
    let copy = |to: &str, from: &str| format!("/projects/live/repositories/{to}/artifacts?from=shop/till{from}");
    let reader = robot(&admin, "reader", &[("shop", "artifact:read"), ("live", "artifact:create")]);
    let refused = api(&reader, "POST", &copy("till", ":1"), &Value::Null).expect(403).text();
    assert!(refused.contains("repository:pull"), "{refused}");
    let promoter = robot(&admin, "promoter", &[("shop", "repository:pull"), ("live", "artifact:create")]);
    for (to, from) in [("by-tag", ":1"), ("by-digest", &format!("@{index}"))] {
        api(&promoter, "POST", &copy(to, from), &Value::Null).expect(201);
        for (tag, digest) in attached.iter().chain(&["1", "stable"].map(|tag| (tag.to_owned(), index.clone()))) {
            assert_eq!(named(&admin, &format!("live/{to}"), tag).as_ref(), Some(digest), "{to}:{tag}");
        }
    }
    let signed_there = attach(&admin, "live/by-tag", &index, "sig");
    api(&promoter, "POST", &copy("by-tag", ":1"), &Value::Null).expect(201);
    assert_eq!(named(&admin, "live/by-tag", &attaching(&index, "sig")), Some(signed_there));
}

#[test]
fn signatures_go_with_a_deleted_image_and_wait_for_a_collected_one() {
    let node = TestNode::plain();
    let admin = node.admin();
    let [deleted, replaced, _, current] =
        [("old", "a"), ("latest", "b"), ("latest", "c"), ("latest", "d")].map(|(tag, seed)| {
            let image = push::image(&admin, "shop/till", tag, seed).digest;
            ["sig", "sbom"].map(|suffix| attach(&admin, "shop/till", &image, suffix))
        });
    let are_there =
        |digests: &[String; 2]| digests.each_ref().map(|digest| named(&admin, "shop/till", digest).is_some());
    api(&admin, "POST", &format!("{TILL}/{}/tags", deleted[1]), &json!({"name": "for-the-auditor"})).expect(201);
    api(&admin, "DELETE", &format!("{TILL}/old"), &Value::Null).expect(200);
    assert_eq!([&deleted, &replaced].map(are_there), [[false, true], [true, true]]);
    api(&admin, "POST", "/mesh/node/gc?untagged=true", &Value::Null).expect(200);
    assert_eq!([&deleted, &replaced, &current].map(are_there), [[false, true], [true, true], [true, true]]);
}

#[test]
fn an_artifact_has_no_report_of_vulnerabilities() {
    let node = TestNode::plain();
    let admin = node.admin();
    let image = push::image(&admin, "shop/till", "1", "till");
    push::manifest(&admin, "shop/till", "all", push::index(&[&image.manifest]).to_string().as_bytes()).expect(201);
    let path = |reference: &str| format!("{TILL}/{reference}/additions/vulnerabilities");
    for reference in ["1", "all", &image.digest] {
        assert_eq!(read(&admin, &path(reference)), json!({}));
    }
    api(&admin, "GET", &path("absent"), &Value::Null).expect(404);
    api(&node.web(), "GET", &path("1"), &Value::Null).expect(401);
}
