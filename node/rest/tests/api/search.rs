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

/// The artifacts that a search finds, each by the name under which it is listed.
async fn names_found(edge: &Edge, q: &str) -> Vec<String> {
    let found = edge.shown_at(&format!("/mesh/search?q={q}")).await;
    let found: api_types::search::SearchMatches = serde_json::from_value(found).unwrap();
    let name = |it: &api_types::search::FoundArtifact| {
        format!("{}:{}", it.repository, it.tags.first().map_or("", String::as_str))
    };
    found.artifacts.iter().map(name).collect()
}

#[tokio::test]
async fn a_search_takes_names_as_they_are_pasted() {
    let (_far, edge, cached) = super::cached::hub().await;
    edge.pull_all("hub/open/app", "v1").await;
    let digest = edge.push_image("open/till", Some("1.4"), "one four").await.to_string();
    for (tag, content) in [("latest", "one four"), ("11.4", "eleven"), ("1.3.0_build.5", "chart")] {
        edge.push_image("open/till", Some(tag), content).await;
    }
    for (q, expected) in [
        ("till:1.4", "open/till:1.4 open/till:11.4"),
        ("1.4", "open/till:1.4 open/till:11.4"),
        ("till:latest", "open/till:latest"),
        ("till:1.3.0%2Bbuild.5", "open/till:1.3.0_build.5"),
        (&digest[7..19], "open/till:1.4"),
        (&format!("r.test:5000/open/till@{}", &digest[7..19]), "open/till:1.4"),
        ("hub/open/app:v1", "hub/open/app:v1"),
        ("tag:v1", "hub/open/app:v1"),
        (&cached[..19], "hub/open/app:v1"),
    ] {
        assert_eq!(names_found(&edge, q).await.join(" "), expected, "{q}");
    }
    let private = json!({ "metadata": { "public": "false" } });
    assert_eq!(edge.order("PUT", "/projects/hub", private).await.status, 200);
    let for_visitor = edge.ask("", "GET", "/mesh/search?q=app:v1", Value::Null).await.json();
    assert_eq!(for_visitor["artifacts"], json!([]));
}

#[tokio::test]
async fn routes_and_the_audit_log_take_a_short_digest() {
    let edge = Edge::start().await;
    let digest = edge.push_image("open/till", Some("1"), "one").await.to_string();
    let (artifacts, short) = ("/projects/open/repositories/till/artifacts", &digest[7..19]);
    for text in [short, &digest[..14]] {
        assert_eq!(edge.shown_at(&format!("{artifacts}/{text}")).await["digest"], digest, "{text}");
    }
    assert_eq!(edge.order("GET", &format!("{artifacts}/{}", &short[..7]), Value::Null).await.status, 404);
    // A tag wins over a digest that begins with its name.
    let tagged = edge.push_image("open/till", Some(short), "two").await.to_string();
    assert_eq!(edge.shown_at(&format!("{artifacts}/{short}")).await["digest"], tagged);

    assert_eq!(edge.order("DELETE", &format!("{artifacts}/{}", &digest[..19]), Value::Null).await.status, 200);
    for name in [format!("open/till@{short}"), "r.test:5000/open/till:1".into()] {
        let logged = edge.shown_at(&format!("/auditlog-exts?q=operation%3Ddelete,resource%3D~{name}")).await;
        assert_eq!(logged[0]["digest"], digest, "{name}");
    }
}

#[tokio::test]
async fn an_index_is_found_by_a_label_of_a_platform_and_the_platform_by_its_digest() {
    let edge = Edge::start().await;
    let config = json!({ "config": { "Labels": { "team": "Payments" } } });
    edge.push_kind("open/till", json!({}), ("application/vnd.oci.image.config.v1+json", config), &[]).await;
    let platform = edge.shown_at("/projects/open/repositories/till/artifacts/1").await;
    let size = edge.admin("GET", "/v2/open/till/manifests/1", "", b"").await.body.len();
    let child = json!({ "mediaType": platform["manifest_media_type"], "digest": platform["digest"], "size": size });
    let media_type = "application/vnd.oci.image.index.v1+json";
    let index = json!({ "schemaVersion": 2, "mediaType": media_type, "manifests": [child] }).to_string();
    let header = format!("Content-Type: {media_type}\r\n");
    assert_eq!(edge.admin("PUT", "/v2/open/till/manifests/1", &header, index.as_bytes()).await.status, 201);
    // The first search leaves a fingerprint, which must cover the platform.
    for (q, expected) in [("nowhere", ""), ("label:team=pay", "open/till:1"), ("payments", "open/till:1")] {
        assert_eq!(names_found(&edge, q).await.join(" "), expected, "{q}");
    }
    assert_eq!(names_found(&edge, &platform["digest"].as_str().unwrap()[7..19]).await, ["open/till:"]);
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
    // The list is full before the walk reaches this repository.
    edge.push_image("open/last", Some("v"), "exact").await;
    for q in ["tag:v", "v"] {
        assert_eq!(names_found(&edge, q).await[0], "open/last:v", "{q}");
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
    assert_eq!(found().await, r#"["rc","rc2","2"]["1-RC1"]"#);
    assert_eq!(edge.admin("DELETE", "/v2/open/b/manifests/1-RC1", "", b"").await.status, 202);
    assert_eq!(found().await, r#"["rc","rc2","2"]"#);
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
