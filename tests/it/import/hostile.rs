//! Imports from registries that abort, lie, or lead nowhere.

use std::collections::BTreeMap;

use serde_json::json;
use tests::image::digest_of;
use tests::node::TestNode;
use tests::push;
use tests::server::Request;

use super::there::{Answer, There};
use super::{assert_whole, import};

/// The content of one repository, by the end of its path: `manifests/v1`, `blobs/sha256:…`.
type Content = BTreeMap<String, Vec<u8>>;

/// Adds a tagged image with a layer of `size` bytes.
fn image(content: &mut Content, tag: &str, size: usize) -> (Vec<u8>, String) {
    let config = json!({ "architecture": "amd64", "os": "linux", "tag": tag }).to_string().into_bytes();
    let layer: Vec<u8> = tag.bytes().cycle().take(size).collect();
    let manifest = push::image_manifest(&config, &[&layer]).to_string().into_bytes();
    for (name, bytes) in [
        (format!("manifests/{tag}"), &manifest),
        (format!("manifests/{}", digest_of(&manifest)), &manifest),
        (format!("blobs/{}", digest_of(&config)), &config),
        (format!("blobs/{}", digest_of(&layer)), &layer),
    ] {
        content.insert(name, bytes.clone());
    }
    (manifest, digest_of(&layer))
}

fn answer(content: &Content, asked: &Request) -> Answer {
    let path = asked.target.split('?').next().unwrap_or_default();
    let Some(name) = path.strip_prefix("/v2/shop/till/") else {
        return Answer::new(if path == "/v2/" { 200 } else { 404 }, &[], "{}");
    };
    let Some(bytes) = content.get(name) else { return Answer::new(404, &[], "{}") };
    match asked.range().and_then(|from| usize::try_from(from).ok()) {
        Some(from) => {
            let range = format!("bytes {from}-{}/{}", bytes.len() - 1, bytes.len());
            Answer::new(206, &[("Content-Range", &range)], &bytes[from..])
        }
        None if name.starts_with("manifests/") => {
            let digest = digest_of(bytes);
            let headers = [("Content-Type", push::MANIFEST), ("Docker-Content-Digest", digest.as_str())];
            Answer::new(200, &headers, bytes.clone())
        }
        None => Answer::new(200, &[], bytes.clone()),
    }
}

#[test]
fn a_list_without_an_end_is_refused() {
    let there = There::new(|asked| match asked {
        _ if asked.target.starts_with("/v2/_catalog") => {
            let next = "</v2/_catalog?last=a&n=1>; rel=\"next\"";
            Answer::new(200, &[("Link", next)], json!({ "repositories": ["shop/till"] }).to_string())
        }
        _ => Answer::new(200, &[], "{}"),
    });
    let node = TestNode::plain();
    let refused = node.cli(&["import", "registry", &there.url()]).expect_failure();
    assert!(refused.contains("its paginated list never ends"), "{refused}");
    assert!(there.asked().len() < 10, "{:?}", there.asked());
}

#[test]
fn what_breaks_off_is_gone_on_with_and_what_lies_is_told() {
    let mut content = Content::new();
    // Three requests to the node, and a part of a fourth.
    let (large, slippery) = image(&mut content, "large", 13_000_000);
    let (_, lying) = image(&mut content, "lying", 5000);
    content.insert(format!("blobs/{lying}"), vec![b'x'; 5000]);
    let (_, short) = image(&mut content, "short", 5000);
    content.insert(format!("blobs/{short}"), vec![b'x'; 4000]);
    let (other, _) = image(&mut content, "other", 10);
    content.insert(format!("manifests/{}", digest_of(&other)), b"{}".to_vec());
    let there = There::new(move |asked| match asked {
        _ if asked.target.starts_with("/v2/_catalog") => {
            Answer::json(&json!({ "repositories": ["../../etc/passwd", "shop/till", "shop/%2e%2e"] }))
        }
        _ if asked.target.starts_with("/v2/shop/till/tags/list") => {
            Answer::json(&json!({ "tags": ["large", "lying", "other", "short"] }))
        }
        _ if asked.target.ends_with(&slippery) && asked.range().is_none() => {
            Answer { cut: Some(6_000_000), ..answer(&content, asked) }
        }
        _ => answer(&content, asked),
    });
    let node = TestNode::plain();
    let (exit, done) = import(&node, &["registry", &there.url()]);
    assert_eq!((exit, &done["images"], &done["failed"]), (Some(8), &json!(1), &json!(5)), "{done}");
    let failures = done["failures"].as_array().unwrap();
    let cause = |what: &str| {
        let found = failures.iter().find(|one| one["what"].as_str().unwrap().starts_with(what));
        found.unwrap_or_else(|| panic!("{what} is not told: {done}"))["cause"].as_str().unwrap()
    };
    assert!(cause("../../etc/passwd").contains("invalid repository name"), "{done}");
    assert!(cause("shop/till:lying").contains("does not match its digest"), "{done}");
    assert!(cause("shop/till:short").contains("has 4000 bytes, and the manifest says 5000"), "{done}");
    assert!(cause("shop/till:other").contains("digest"), "{done}");
    assert_whole(&node.admin(), "shop/till", "large", &large);
    for tag in ["lying", "short", "other"] {
        node.admin().get(&format!("/v2/shop/till/manifests/{tag}")).expect(404);
    }
    let asked = there.asked();
    assert!(asked.iter().any(|asked| asked.range() == Some(6_000_000)), "the rest was asked for, and no more");
    assert!(asked.iter().all(|asked| !asked.target.contains("..") && !asked.target.contains("%2e")), "{asked:?}");
}
