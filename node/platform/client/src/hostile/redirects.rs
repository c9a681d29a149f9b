//! Upstreams that redirect.

use super::*;

const PAIR: &str = "Basic YW5uOnNlY3JldA==";

fn moved(to: &str) -> Vec<Act> {
    answer(307, &[("location", to)], "")
}

/// Pulls a manifest whose request is redirected to `to`, where the manifest is.
async fn sent_to(
    to: &'static str,
    guards: Guards,
    secure: bool,
) -> (ScriptedUpstream, Result<VerifiedManifest, UpstreamError>) {
    let evil = ScriptedUpstream::new(move |asked| if asked.is("/v2/a/b/") { moved(to) } else { index(MANIFEST) }).await;
    let upstream = evil.with(guards, |terms| {
        if secure {
            terms.origin = "https://registry.test".parse().unwrap();
            terms.trust.insecure = true;
        }
    });
    let pulled = pulled(&upstream, &latest()).await;
    (evil, pulled)
}

#[tokio::test]
async fn a_redirect_is_followed_with_the_range_and_without_the_credentials() {
    let saw = |guards| async move {
        let evil = ScriptedUpstream::new(|asked| match asked {
            _ if asked.host() == "elsewhere.test" => {
                assert_eq!(asked.header("range"), Some("bytes=5-"));
                let mut part = head(206, &[("content-range", "bytes 5-9/10"), ("content-length", "5")]);
                part.extend(b"56789");
                vec![Act::Say(part)]
            }
            _ if asked.header("authorization") == Some(PAIR) => moved("http://elsewhere.test/signed?by=us"),
            _ => answer(401, &[("www-authenticate", "Basic realm=\"here\"")], ""),
        })
        .await;
        let upstream = evil.with(guards, |terms| {
            let login = Login::Password { name: "ann".into(), secret: UpstreamSecret::new("secret") };
            terms.credentials = UpstreamCredentials::Fixed(login);
        });
        let incoming = soon(upstream.blob(&repository(), &Digest::sha256(b""), None, 5)).await.unwrap().unwrap();
        assert_eq!((incoming.offset(), incoming.size()), (5, 10));
        assert_eq!(all(incoming).await.unwrap(), b"56789");
        evil.asked().last().unwrap().header("authorization").map(str::to_owned)
    };
    assert_eq!(saw(Guards::default()).await, None);
    assert_eq!(saw(Guards::without(&[Guard::Leak])).await.as_deref(), Some(PAIR), "the guard left out");
}

#[tokio::test]
async fn redirects_end() {
    for (circle, to) in [("in a circle", "/v2/a/b/manifests/latest"), ("to ever new places", "#")] {
        let pulled = |guards| async move {
            let evil = ScriptedUpstream::new(move |asked| {
                let to = to.replace('#', &format!("/elsewhere/{}", asked.number));
                if asked.number < 30 { moved(&to) } else { index(MANIFEST) }
            })
            .await;
            (pulled(&evil.upstream(guards), &latest()).await, evil.asked().len())
        };
        let (refused, asked) = pulled(Guards::default()).await;
        assert_eq!(fault(refused), UpstreamViolation::Hops, "{circle}");
        assert!(asked <= 6, "{circle}: {asked}");
        assert!(pulled(Guards::without(&[Guard::Hops])).await.0.is_ok(), "the guard left out: {circle}");
    }
}

#[tokio::test]
async fn nobody_is_led_behind_the_firewall_or_to_the_metadata_of_a_cloud() {
    for (to, address) in [
        ("http://169.254.169.254/latest/meta-data/", [169, 254, 169, 254]),
        ("http://inside.test/", [10, 0, 0, 7]),
        ("http://127.0.0.1:2375/containers/json", [127, 0, 0, 1]),
        ("http://[::ffff:10.0.0.7]/", [10, 0, 0, 7]),
    ] {
        let (evil, refused) = sent_to(to, Guards::default(), false).await;
        let UpstreamViolation::Address(found) = fault(refused) else { panic!("{to}") };
        assert_eq!((found.to_canonical(), evil.asked().len()), (address.into(), 1), "{to}");
        assert_eq!(evil.dialled(), ["93.184.215.14"], "nothing else was connected to");
        let (evil, pulled) = sent_to(to, Guards::without(&[Guard::Address]), false).await;
        assert!(pulled.is_ok() && evil.asked().len() == 2, "the guard left out: {to}");
    }
    // Only the addresses of a name that passed the check are dialled.
    let (evil, pulled) = sent_to("http://mixed.test/", Guards::default(), false).await;
    assert!(pulled.is_ok());
    assert_eq!(evil.dialled(), ["93.184.215.14", "93.184.215.16"]);
}

#[tokio::test]
async fn from_https_nobody_is_led_to_http() {
    let to = "http://elsewhere.test/";
    assert_eq!(fault(sent_to(to, Guards::default(), true).await.1), UpstreamViolation::Downgrade);
    assert!(sent_to(to, Guards::without(&[Guard::Downgrade]), true).await.1.is_ok(), "the guard left out");
    assert!(sent_to("https://elsewhere.test/", Guards::default(), true).await.1.is_ok());
}

#[tokio::test]
async fn a_redirect_does_not_climb() {
    for to in ["/x/../admin", "http://registry.test/x/%2e%2E/admin", "/x/..%2Fadmin"] {
        assert_eq!(fault(sent_to(to, Guards::default(), false).await.1), UpstreamViolation::Traversal, "{to}");
        let (evil, pulled) = sent_to(to, Guards::without(&[Guard::Traversal]), false).await;
        assert!(pulled.is_ok() && evil.asked()[1].is("admin"), "the guard left out: {to}");
    }
    for to in ["", "ftp://elsewhere.test/", "http://", "http://a b/"] {
        assert_eq!(fault(sent_to(to, Guards::default(), false).await.1), UpstreamViolation::Redirect, "{to:?}");
    }
}

#[tokio::test]
async fn a_blocked_host_of_layers_is_reported_until_a_layer_arrives() {
    for (host, status) in [
        ("elsewhere.test", 403),
        ("elsewhere.test", 451),
        ("elsewhere.test", 503),
        ("elsewhere.test", 200),
        ("unresolved.test", 0),
        ("inside.test", 0),
    ] {
        let server = ScriptedUpstream::new(move |asked| match asked {
            _ if asked.is("/manifests/") => index(MANIFEST),
            _ if asked.is("/blocked/") => moved(&format!("http://{host}/filter")),
            _ if asked.is("/allowed/") => moved("http://elsewhere.test/layer"),
            _ if asked.is("/filter") => answer(status, &[("content-type", "text/html")], "<p>blocked"),
            _ if asked.is("/mistyped/") => answer(403, &[], ""),
            _ => answer(200, &[], "layer"),
        })
        .await;
        let upstream = server.upstream(Guards::default());
        let is_reported =
            || matches!(upstream.last_error(), Some(UpstreamError::LayersBlocked { host: at, .. }) if *at == *host);
        for (name, arrives, expected) in [
            ("mistyped", false, false),
            ("blocked", false, true),
            ("mistyped", false, true),
            ("direct", true, true),
            ("allowed", true, false),
            ("blocked", false, true),
        ] {
            let has_arrived =
                soon(upstream.blob(&name.parse().unwrap(), &Digest::sha256(b"layer"), Some(5), 0)).await.is_ok();
            assert_eq!((has_arrived, is_reported()), (arrives, expected), "{host} {status} {name}");
            pulled(&upstream, &latest()).await.unwrap();
            assert_eq!(is_reported(), expected, "{host} {status} {name}, after a manifest");
        }
        server.clock.advance(Duration::from_secs(24 * 3600));
        assert!(!is_reported());
    }
}
