//! Tests of the requests that command lines produce.

use cache::UpstreamKind;
use resources::GovernedResource;

use super::*;
use crate::connection::tests::canned;

fn parse(line: &str) -> Result<TopLevelCommand, clap::Error> {
    let root = TopLevelCommand::augment_subcommands(Command::new("portolan").no_binary_name(true));
    TopLevelCommand::from_arg_matches(&root.try_get_matches_from(line.split(' '))?)
}

#[test]
fn a_request_has_the_given_flags_and_no_others() {
    let pair = |action| json!({ "resource": "tag", "action": action });
    for (line, body) in [
        ("upstream edit a", json!({})),
        ("upstream edit a --public --realm x --realm y", json!({ "public": true, "realms": ["x", "y"] })),
        ("upstream edit a --login=", json!({ "access_key": "", "access_secret": null })),
        ("upstream edit a --url http://a/v2/ --insecure false", json!({ "url": "http://a", "insecure": false })),
        ("upstream edit a --url https://v2 --rename b", json!({ "url": "https://v2", "name": "b" })),
        ("upstream edit a --rate 10M", json!({ "bytes_per_second": 10_000_000 })),
        ("upstream edit a --rate 0", json!({ "bytes_per_second": 0 })),
        ("upstream create a --url a:5000", json!({ "url": "https://a:5000", "type": "docker-registry" })),
        (
            "upstream create --preset dockerhub",
            json!({ "url": "https://hub.docker.com", "type": "docker-hub", "realms": ["auth.docker.io"] }),
        ),
        (
            "upstream create --preset quay --realm x",
            json!({ "url": "https://quay.io", "type": "quay", "realms": ["x"] }),
        ),
        ("role create a --permission tag:list tag:create", json!({ "permissions": [pair("list"), pair("create")] })),
    ] {
        assert_eq!(parse(line).unwrap().body().unwrap(), body, "{line}");
    }
}

#[test]
fn missing_and_contradicting_flags_are_refused() {
    for line in [
        "role create a",
        "upstream create a",
        "upstream create --url a",
        "upstream create --preset quay --url a",
        "upstream edit a --type quay",
        "upstream edit a --secret-file f",
        "label presets",
    ] {
        assert!(parse(line).is_err(), "{line}");
    }
    assert_eq!(parse("upstream create --preset hub").unwrap().body().unwrap_err().code, Code::Usage);
}

#[test]
fn a_refused_user_is_pointed_to_login() {
    for (line, is_pointed) in [("upstream edit a", true), ("upstream list", false), ("role edit a", false)] {
        let next = parse(line).unwrap().explain_user(Failure::new(Code::Denied, "no")).next;
        assert_eq!(next.is_some_and(|next| next.starts_with("--login")), is_pointed, "{line}");
    }
}

#[test]
fn an_item_is_created_in_its_place_and_found_by_name() {
    let labels = r#"[{"id":1,"name":"b"},{"id":2,"name":"a"}]"#;
    let (node, client) = canned(&[(200, r#"{"project_id":4}"#), (201, ""), (201, ""), (200, labels)]);
    for project in [Some("team"), None] {
        Collection::labels(&node, project).unwrap().create("a", json!({})).unwrap();
    }
    assert_eq!(Collection::labels(&node, None).unwrap().id("a").unwrap(), 2);
    let asked = client.asked.lock().clone();
    assert_eq!(asked[1], r#"POST /api/v2.0/labels {"name":"a","project_id":4,"scope":"p"}"#);
    assert_eq!(asked[2], r#"POST /api/v2.0/labels {"name":"a","scope":"g"}"#);
    let (node, client) = canned(&[(200, r#"[{"id":1,"name":"a"},{"id":2,"name":"hub"}]"#)]);
    assert_eq!(Collection::open(&node, UpstreamKind::SPEC, None).unwrap().id("hub").unwrap(), 2);
    assert_eq!(client.asked.lock()[0], "GET /api/v2.0/registries?page=1&page_size=100");
}
