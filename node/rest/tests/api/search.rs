//! The search through descriptions, labels and annotations, and saved searches. `unseen` shows that it reveals nothing.

use serde_json::{Value, json};

use super::Edge;
use super::requests::{PILOT, basic_of, number};

#[tokio::test]
async fn a_search_finds_by_description_label_and_annotation() {
    let edge = Edge::start().await;
    let config = json!({ "config": { "Labels": { "com.example.team": "Payments" } } });
    let notes = json!({ "annotations": { "org.opencontainers.image.source": "https://git.example/Kasse" } });
    edge.push_kind("open/till", notes, ("application/vnd.oci.image.config.v1+json", config), &[]).await;
    edge.push_kind("open/deploy", json!({}), ("application/vnd.cncf.helm.config.v1+json", json!({})), &[]).await;
    let described = json!({ "description": format!("{} Größe of the shop", "long ".repeat(200)) });
    assert_eq!(edge.order("PUT", "/projects/open/repositories/deploy", described).await.status, 200);
    let label = number(&edge.order("POST", "/labels", json!({ "name": "In Test", "scope": "g" })).await);
    let on = "/projects/open/repositories/deploy/artifacts/1/labels";
    assert_eq!(edge.order("POST", on, json!({ "id": label })).await.status, 200);
    for (q, expected) in [
        ("GR%C3%96%C3%9FE", "open/deploy"),
        ("shop+type:helm", "open/deploy:"),
        ("shop+type:image", ""),
        ("label:%22in+test%22", "open/deploy:label In Test"),
        ("label:test", ""),
        // All artifacts have been read, so their fingerprints decide from here on.
        ("PAYMENTS", "open/till:com.example.team=Payments"),
        ("type:chart+test", "open/deploy:label In Test"),
        ("annotation:source=kas", "open/till:org.opencontainers.image.source=https://git.example/Kasse"),
        ("kasse", "open/till:org.opencontainers.image.source=https://git.example/Kasse"),
        ("annotation:source=other", ""),
        ("label:team=pay+tag:1", "open/till:com.example.team=Payments,tag 1"),
        ("project:open", "open/deploy open/till"),
        ("project:other+till", ""),
    ] {
        let found = edge.ask("", "GET", &format!("/mesh/search?q={q}"), Value::Null).await.json();
        let found: api_types::search::SearchMatches = serde_json::from_value(found).unwrap();
        let artifacts = found.artifacts.iter().map(|one| format!("{}:{}", one.repository, one.matches.join(",")));
        let all: Vec<_> = found.repositories.iter().map(|one| one.name.to_string()).chain(artifacts).collect();
        assert_eq!((&*all.join(" "), found.partial, found.more), (expected, false, false), "{q}");
    }
}

#[tokio::test]
async fn a_search_says_when_it_found_more_than_it_lists() {
    let edge = Edge::start().await;
    for n in 0..=100 {
        edge.push_image("open/app", Some(&format!("v{n}")), &n.to_string()).await;
    }
    for (q, count, more) in [("tag:v", 100, true), ("tag:v1", 12, false)] {
        let found = edge.shown_at(&format!("/mesh/search?q={q}")).await;
        assert_eq!((found["artifacts"].as_array().unwrap().len(), &found["more"]), (count, &json!(more)), "{q}");
    }
}

#[tokio::test]
async fn a_search_by_tag_follows_pushes_and_deletes() {
    let edge = Edge::start().await;
    let found = async || {
        let found = edge.shown_at("/mesh/search?q=tag:rc").await;
        Vec::from_iter(found["artifacts"].as_array().unwrap().iter().map(|it| it["tags"].to_string())).concat()
    };
    edge.push_image("open/b", Some("1-RC1"), "one").await;
    assert_eq!(found().await, r#"["1-RC1"]"#);
    for tag in ["rc2", "rc", "2"] {
        edge.push_image("open/a", Some(tag), "two").await;
    }
    assert_eq!(found().await, r#"["2","rc","rc2"]["1-RC1"]"#);
    assert_eq!(edge.admin("DELETE", "/v2/open/b/manifests/1-RC1", "", b"").await.status, 202);
    assert_eq!(found().await, r#"["2","rc","rc2"]"#);
}

#[tokio::test]
async fn saved_searches_are_their_owners_alone_and_bounded() {
    let edge = Edge::start().await;
    edge.enrol("ann").await;
    let ann = basic_of("ann", PILOT);
    let save = async |name: &str, q: &str| {
        edge.ask(&ann, "PUT", &format!("/mesh/saved-searches/{name}"), json!({ "q": q })).await.status
    };
    assert_eq!([save("My%20charts", "type:chart").await, save("bad", "label:").await], [200, 400]);
    let own = edge.ask(&ann, "GET", "/mesh/saved-searches", Value::Null).await.json();
    assert_eq!(own, json!([{ "name": "My charts", "q": "type:chart" }]));
    assert_eq!(edge.shown_at("/mesh/saved-searches").await, json!([]));
    let path = "/mesh/saved-searches/My%20charts";
    assert_eq!(edge.order("DELETE", path, Value::Null).await.status, 404);
    for n in 1..99 {
        assert_eq!(save(&n.to_string(), "word").await, 200);
    }
    let mut at_once = <[_; 3]>::from(tokio::join!(save("a", "word"), save("b", "word"), save("c", "word")));
    at_once.sort_unstable();
    assert_eq!(at_once, [200, 403, 403]);
    assert_eq!([save("last", "word").await, save("1", "other").await], [403, 200]);
    assert_eq!(edge.ask(&ann, "DELETE", path, Value::Null).await.status, 200);
    assert_eq!(save("last", "word").await, 200);
}

#[tokio::test]
async fn garbage_collection_removes_the_searches_of_a_deleted_account() {
    let edge = Edge::start().await;
    let (ann, _) = (edge.enrol("ann").await, edge.enrol("anna").await);
    for name in ["ann", "anna"] {
        let saved = edge.ask(&basic_of(name, PILOT), "PUT", "/mesh/saved-searches/mine", json!({ "q": name })).await;
        assert_eq!(saved.status, 200);
    }
    assert_eq!(edge.order("DELETE", &format!("/users/{ann}"), Value::Null).await.status, 200);
    assert_eq!(edge.order("POST", "/mesh/node/gc", Value::Null).await.status, 200);
    let rows = storage::meta::local_table::ALL.list(edge.services.model.store().meta(), "searches.").unwrap();
    assert_eq!(Vec::from_iter(rows.into_iter().map(|(_, q)| q)), [b"anna"]);
}
