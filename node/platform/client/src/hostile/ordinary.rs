//! Upstreams that mean no harm and behave as real registries do.

use super::*;

const HTML: (&str, &str) = ("content-type", "text/html");
const JSON: (&str, &str) = ("content-type", "application/json");
const UNTYPED: (&str, &str) = ("server", "test");

/// An index with one child.
fn signatures() -> String {
    MANIFEST.replace("[]", &format!(r#"[{{"mediaType":"{INDEX}","digest":"{}","size":2}}]"#, Digest::sha256(b"s")))
}

#[tokio::test]
async fn referrers_come_from_the_tag_when_the_api_is_missing_and_not_when_it_fails() {
    let (signed, itself) = (Digest::sha256(b"image"), Digest::sha256(signatures().as_bytes()));
    for (status, header, body, subject, found) in [
        (403, UNTYPED, "", signed, Some(1)),
        (406, UNTYPED, "", signed, Some(1)),
        (415, UNTYPED, "", signed, Some(1)),
        (200, HTML, "<html>", signed, Some(1)),
        (200, UNTYPED, "<html>", signed, Some(1)),
        (200, JSON, "{}", signed, Some(1)),
        (200, JSON, MANIFEST, signed, Some(0)),
        (200, ("content-type", INDEX), "{\"manifests\":[", signed, None),
        (500, UNTYPED, "", signed, None),
        // GitLab answers the tag with the subject itself.
        (404, UNTYPED, "", itself, Some(0)),
    ] {
        let evil = ScriptedUpstream::new(move |asked| {
            if asked.is("/referrers/") { answer(status, &[header], body) } else { index(&signatures()) }
        })
        .await;
        let listed = soon(evil.upstream(Guards::default()).referrers(&repository(), &subject, None)).await;
        assert_eq!(listed.as_ref().ok().map(Vec::len), found, "{status} {header:?} {body}: {listed:?}");
    }
}

#[tokio::test]
async fn a_ping_tells_a_registry_from_other_servers() {
    for (status, header, body, is_registry) in [
        (200, JSON, "{}", true),
        (200, UNTYPED, "", true),
        (200, ("docker-distribution-api-version", "registry/2.0"), "ok", true),
        (401, ("www-authenticate", "Bearer realm=\"http://registry.test/token\""), "", true),
        (307, ("location", "http://elsewhere.test/v2/"), "", true),
        (200, HTML, "<html>", false),
        (200, UNTYPED, "<html>", false),
        (200, ("content-type", "text/plain"), "hello", false),
        (404, HTML, "<html>", false),
    ] {
        let evil = ScriptedUpstream::new(move |asked| {
            if asked.host() == "elsewhere.test" { answer(200, &[], "{}") } else { answer(status, &[header], body) }
        })
        .await;
        let pinged = soon(evil.upstream(Guards::default()).ping()).await;
        assert_eq!(pinged.is_ok(), is_registry, "{status} {header:?}: {pinged:?}");
    }
}

#[tokio::test]
async fn a_registry_that_an_upstream_leads_to_is_asked_for_an_anonymous_token() {
    let evil = ScriptedUpstream::new(|asked| match asked {
        _ if asked.host() == "registry.test" => {
            answer(307, &[("location", "http://elsewhere.test/v2/c/d/manifests/latest")], "")
        }
        _ if asked.is("/token?scope=repository:c/d:pull ") => answer(200, &[], r#"{"token":"t"}"#),
        _ if asked.header("authorization") == Some("Bearer t") => index(MANIFEST),
        _ => answer(401, &[("www-authenticate", "Bearer realm=\"http://elsewhere.test/token\"")], ""),
    })
    .await;
    let login = Login::Password { name: "ann".into(), secret: UpstreamSecret::new("secret") };
    let upstream = evil.with(Guards::default(), |terms| terms.credentials = UpstreamCredentials::Fixed(login));
    pulled(&upstream, &latest()).await.unwrap();
    assert!(evil.asked().iter().all(|asked| matches!(asked.header("authorization"), None | Some("Bearer t"))));
}

#[tokio::test]
async fn the_scope_of_a_challenge_is_taken_when_it_reads_the_same_repository() {
    for (scope, is_taken) in [("a/b:metadata_read", true), ("a/b:push", false), ("c/d:metadata_read", false)] {
        let challenge = format!("Bearer realm=\"http://registry.test/token\",scope=\"repository:{scope}\"");
        let evil = ScriptedUpstream::new(move |asked| match asked {
            _ if asked.is("/token") => answer(200, &[], format!(r#"{{"token":"{}"}}"#, asked.is(scope))),
            _ if asked.header("authorization") == Some("Bearer true") => answer(200, &[], r#"{"tags":["a"]}"#),
            _ => answer(401, &[("www-authenticate", &challenge)], ""),
        })
        .await;
        let listed = soon(evil.upstream(Guards::default()).tags(&repository(), None, 9)).await;
        assert_eq!(listed.is_ok(), is_taken, "{scope}: {listed:?}");
    }
}

#[tokio::test]
async fn the_next_page_is_found_among_several_link_headers() {
    for (other, tags) in [("</style>; rel=preload", Some(2)), ("<?last=z>; rel=next", None)] {
        let evil = ScriptedUpstream::new(move |asked| match asked.number {
            0 => answer(200, &[("link", other), ("link", "<?last=a>; rel=next")], r#"{"tags":["a"]}"#),
            _ => answer(200, &[], r#"{"tags":["b"]}"#),
        })
        .await;
        let listed = soon(evil.upstream(Guards::default()).tags(&repository(), None, 9)).await;
        assert_eq!(listed.ok().flatten().map(|page| page.tags.len()), tags, "{other}");
    }
}

#[tokio::test]
async fn quay_is_asked_for_the_page_that_is_wanted() {
    let evil = ScriptedUpstream::new(|_| answer(200, &[], r#"{"tags":["c"]}"#)).await;
    let quay = RegistryVendor::Quay.terms(Some("http://registry.test".parse().unwrap())).unwrap();
    let upstream = evil.with(Guards::default(), |terms| *terms = quay);
    soon(upstream.tags(&repository(), Some(&"b".parse().unwrap()), 9)).await.unwrap();
    assert!(evil.asked()[0].is("last=b"));
}

#[tokio::test]
async fn the_first_byte_of_a_layer_may_take_forty_seconds() {
    let go = Arc::new(Semaphore::new(0));
    let told = Arc::clone(&go);
    let evil = ScriptedUpstream::new(move |_| {
        std::iter::once(Act::Wait(Arc::clone(&told))).chain(answer(200, &[], "layer")).collect()
    })
    .await;
    let (upstream, name, digest) = (evil.upstream(Guards::default()), repository(), Digest::sha256(b"layer"));
    let mut asking = Box::pin(upstream.blob(&name, &digest, None, 0));
    let waited = async {
        until(|| !evil.asked().is_empty()).await;
        evil.clock.advance(Duration::from_secs(40));
        // The request sees the new time before it sees an answer.
        tokio::task::yield_now().await;
    };
    tokio::select! {
        biased;
        _ = &mut asking => panic!("the request was given up"),
        () = waited => go.add_permits(1),
    }
    assert_eq!(all(soon(asking).await.unwrap().unwrap()).await.unwrap(), b"layer");
}

#[tokio::test]
async fn a_bundle_that_is_listed_as_an_empty_configuration_gets_its_own_type() {
    use protocol::media_type::OCI_EMPTY;
    let bundle = MANIFEST.replace("[]", r#"[],"artifactType":"a/bundle""#);
    let digest = Digest::sha256(bundle.as_bytes());
    let entry = format!(r#"[{{"mediaType":"{INDEX}","digest":"{digest}","size":2,"artifactType":"{OCI_EMPTY}"}}]"#);
    let evil = ScriptedUpstream::new(move |asked| match asked {
        _ if asked.is("/referrers/") => answer(404, &[], ""),
        _ if asked.is("/manifests/sha256-") => index(&MANIFEST.replace("[]", &entry)),
        _ => index(&bundle),
    })
    .await;
    let (upstream, wanted) = (evil.upstream(Guards::default()), "a/bundle".parse().unwrap());
    let listed = soon(upstream.referrers(&repository(), &Digest::sha256(b"image"), Some(&wanted))).await.unwrap();
    assert_eq!(listed.iter().map(|one| one.digest).collect::<Vec<_>>(), [digest]);
}

#[tokio::test]
async fn a_refused_referrers_tag_means_none_only_if_the_subject_can_be_read() {
    for can_be_read in [true, false] {
        let evil = ScriptedUpstream::new(move |asked| {
            let length = [("content-type", INDEX), ("content-length", "2")];
            if can_be_read && asked.is("HEAD ") { vec![Act::Say(head(200, &length))] } else { answer(403, &[], "") }
        })
        .await;
        let listed = soon(evil.upstream(Guards::default()).referrers(&repository(), &Digest::sha256(b""), None)).await;
        assert_eq!(listed.ok(), can_be_read.then(Vec::new));
    }
}
