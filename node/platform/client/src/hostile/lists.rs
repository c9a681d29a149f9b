//! Lists without an end, and those that come as registries really send them.

use std::fmt::Write;

use super::*;

fn names(page: &Page) -> Vec<&str> {
    page.tags.iter().map(protocol::Tag::as_str).collect()
}

#[tokio::test]
async fn pages_in_a_circle_end() {
    let circle = |guards| async move {
        let evil = ScriptedUpstream::new(|asked| {
            // A loop that the order of the tags does not reveal.
            let next = if asked.number < 150 { "</v2/a/b/tags/list?page=2>; rel=\"next\"" } else { "" };
            answer(200, &[("link", next)], r#"{"tags":["a"]}"#)
        })
        .await;
        (soon(evil.upstream(guards).tags(&repository(), None, 10)).await, evil.asked().len())
    };
    let (refused, asked) = circle(Guards::default()).await;
    assert_eq!((fault(refused), asked), (UpstreamViolation::Pages, 2));
    let (listed, asked) = circle(Guards::without(&[Guard::Pages])).await;
    assert!(listed.is_ok() && asked > 150, "the guard left out");
    let evil = ScriptedUpstream::new(|asked| {
        let next = format!("<?page={}>; rel=\"next\"", asked.number);
        answer(200, &[("link", &next)], r#"{"tags":["a"]}"#)
    })
    .await;
    assert_eq!(
        fault(soon(evil.upstream(Guards::default()).tags(&repository(), None, 10)).await),
        UpstreamViolation::Pages
    );
    assert_eq!(evil.asked().len(), 1001, "ever new pages end, too");
}

#[tokio::test]
async fn a_catalog_in_a_circle_ends_and_its_token_opens_no_repository() {
    let circle = |guards| async move {
        let evil = ScriptedUpstream::new(|asked| match asked {
            _ if asked.is("/token") => {
                let scope = asked.line.split("scope=").nth(1).unwrap_or_default();
                answer(
                    200,
                    &[],
                    format!(r#"{{"token":"{}"}}"#, if scope.contains("catalog") { "list" } else { "pull" }),
                )
            }
            _ if asked.header("authorization").is_none() => {
                let wants = "Bearer realm=\"http://registry.test/token\",scope=\"registry:catalog:*\"";
                answer(401, &[("www-authenticate", wants)], "")
            }
            _ if asked.is("/tags/") && asked.header("authorization") == Some("Bearer pull") => {
                answer(200, &[], r#"{"tags":["a"]}"#)
            }
            _ if asked.is("/_catalog") => {
                let next = if asked.number < 150 { "</v2/_catalog?page=2>; rel=\"next\"" } else { "" };
                answer(200, &[("link", next)], r#"{"repositories":["a/b","../c"]}"#)
            }
            _ => answer(403, &[], ""),
        })
        .await;
        let upstream = evil.upstream(guards);
        let listed = soon(upstream.catalog()).await;
        assert_eq!(soon(upstream.tags(&repository(), None, 10)).await.unwrap().unwrap().tags.len(), 1);
        listed
    };
    assert_eq!(fault(circle(Guards::default()).await), UpstreamViolation::Pages);
    let listed = circle(Guards::without(&[Guard::Pages])).await.unwrap().unwrap();
    assert_eq!((listed.repositories.len(), listed.refused.len()), (1, 100), "the guard left out");
}

#[tokio::test]
async fn of_a_link_nothing_but_the_page_is_taken() {
    let evil = ScriptedUpstream::new(|asked| match asked.number {
        0 => answer(200, &[("link", "<http://inside.test/v2/secret/../x?last=b>; rel=\"next\"")], r#"{"tags":["a"]}"#),
        _ => answer(200, &[], r#"{"tags":["c"]}"#),
    })
    .await;
    let page = soon(evil.upstream(Guards::default()).tags(&repository(), None, 10)).await.unwrap().unwrap();
    assert_eq!((names(&page), page.more), (vec!["a", "c"], false));
    assert_eq!(evil.asked()[1].line, "GET /v2/a/b/tags/list?last=b HTTP/1.1");
}

#[tokio::test]
async fn a_million_tags_at_once_leave_the_few_that_were_asked_for() {
    let evil = ScriptedUpstream::new(|_| {
        let mut body = String::from(r#"{"name":"a/b","tags":["#);
        for number in 0..1_000_000 {
            write!(body, "\"t{number:07}\",").unwrap();
        }
        body.push_str("\"u\"]}");
        answer(200, &[], body)
    })
    .await;
    let upstream = evil.upstream(Guards::default());
    let last = "t0499999".parse().unwrap();
    let page = soon(upstream.tags(&repository(), Some(&last), 3)).await.unwrap().unwrap();
    assert_eq!((names(&page), page.more), (vec!["t0500000", "t0500001", "t0500002"], true));
    let evil =
        ScriptedUpstream::new(|_| answer(200, &[], format!("{}{}", " ".repeat(17_000_000), r#"{"tags":["a"]}"#))).await;
    let refused = soon(evil.upstream(Guards::default()).tags(&repository(), None, 3)).await;
    assert!(matches!(fault(refused), UpstreamViolation::TooLarge(_)));
    let without = evil.upstream(Guards::without(&[Guard::Size]));
    assert!(soon(without.tags(&repository(), None, 3)).await.is_ok(), "the guard left out");
}

#[tokio::test]
async fn tags_in_an_order_of_their_own_are_found_all_the_same() {
    // By age, two at a time; `last` is a place in this list.
    let evil = ScriptedUpstream::new(|asked| {
        let all = ["new", "c", "a", "old", "b"];
        let from = all.iter().position(|name| asked.is(&format!("last={name} "))).map_or(0, |at| at + 1);
        let page = &all[from..all.len().min(from + 2)];
        let next = page.last().map_or(String::new(), |last| format!("</v2/a/b/tags/list?last={last}>; rel=\"next\""));
        answer(200, &[("link", &next)], serde_json::json!({ "tags": page }).to_string())
    })
    .await;
    for own_order in [true, false] {
        let upstream = evil.with(Guards::default(), |terms| terms.own_order = own_order);
        let first = soon(upstream.tags(&repository(), None, 3)).await.unwrap().unwrap();
        assert_eq!((names(&first), first.more), (vec!["a", "b", "c"], true));
    }
    let upstream = evil.with(Guards::default(), |terms| terms.own_order = true);
    let rest = soon(upstream.tags(&repository(), Some(&"c".parse().unwrap()), 3)).await.unwrap().unwrap();
    assert_eq!((names(&rest), rest.more), (vec!["new", "old"], false));
}

#[tokio::test]
async fn a_list_of_referrers_that_is_null_is_empty() {
    let subject = Digest::sha256(MANIFEST.as_bytes());
    let one = format!(r#"[{{"mediaType":"{INDEX}","digest":"{subject}","size":2,"annotations":null}}]"#);
    for (listed, found) in [("null", 0), ("[]", 0), (one.as_str(), 1)] {
        let body = MANIFEST.replace("[]", listed);
        let evil = ScriptedUpstream::new(move |_| answer(200, &[("content-type", INDEX)], &body)).await;
        let referrers = soon(evil.upstream(Guards::default()).referrers(&repository(), &subject, None)).await;
        assert_eq!(referrers.unwrap().len(), found, "{listed}");
    }
}

#[tokio::test]
async fn referrers_come_by_the_api_or_by_the_tag_that_stands_in_for_it() {
    let subject = Digest::sha256(MANIFEST.as_bytes());
    let listed = |kinds: &[&str]| {
        let one = |kind: &&str| {
            serde_json::json!({
                "mediaType": "application/vnd.oci.image.manifest.v1+json", "size": 2, "artifactType": kind,
                "digest": Digest::sha256(kind.as_bytes()).to_string(),
            })
        };
        let all: Vec<_> = kinds.iter().map(one).collect();
        serde_json::json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": all }).to_string()
    };
    let (first, second, tagged) = (listed(&["a/sbom"]), listed(&["a/signature"]), listed(&["a/old", "a/sbom"]));
    let by_api = ScriptedUpstream::new(move |asked| match asked {
        _ if asked.is("/referrers/") && asked.is("page=2") => answer(200, &[("content-type", INDEX)], &second),
        _ if asked.is("/referrers/") => {
            answer(200, &[("content-type", INDEX), ("link", "<?page=2>; rel=\"next\"")], &first)
        }
        _ => answer(500, &[], ""),
    })
    .await;
    let tag = format!("/manifests/sha256-{}", subject.hex());
    let by_tag =
        ScriptedUpstream::new(move |asked| if asked.is(&tag) { index(&tagged) } else { answer(404, &[], "") }).await;
    let sbom = "a/sbom".parse().unwrap();
    for (evil, all) in [(by_api, 2), (by_tag, 2)] {
        let upstream = evil.upstream(Guards::default());
        assert_eq!(soon(upstream.referrers(&repository(), &subject, None)).await.unwrap().len(), all);
        let only = soon(upstream.referrers(&repository(), &subject, Some(&sbom))).await.unwrap();
        assert_eq!(only.iter().map(|one| one.digest).collect::<Vec<_>>(), [Digest::sha256(b"a/sbom")]);
        let none = Digest::sha256(b"nothing refers to it");
        assert!(evil.asked().iter().all(|asked| !asked.is(&none.hex())));
    }
}

#[tokio::test]
async fn all_pages_of_referrers_together_have_a_size() {
    let page = format!("{MANIFEST}{}", " ".repeat(3 << 20));
    let evil = ScriptedUpstream::new(move |asked| {
        let next = if asked.number < 8 { format!("<?page={}>; rel=\"next\"", asked.number) } else { String::new() };
        answer(200, &[("content-type", INDEX), ("link", &next)], &page)
    })
    .await;
    let listed = soon(evil.upstream(Guards::default()).referrers(&repository(), &Digest::sha256(b""), None)).await;
    assert_eq!((fault(listed), evil.asked().len()), (UpstreamViolation::TooLarge(16 << 20), 6));
}
