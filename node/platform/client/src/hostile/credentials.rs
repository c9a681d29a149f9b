//! Upstreams that try to steal credentials, or keep asking for them.

use std::time::Duration;

use base::os::scratch::Scratch;

use super::*;

const PAIR: &str = "Basic YW5uOnNlY3JldA==";

fn ann(terms: &mut UpstreamConfig) {
    terms.credentials =
        UpstreamCredentials::Fixed(Login::Password { name: "ann".into(), secret: UpstreamSecret::new("secret") });
}

/// A registry that wants a token from `realm`, and a service there that gives one out, different each time.
fn wants_token(realm: &str, asked: &Asked, said: &str) -> Vec<Act> {
    if asked.is("/token") {
        let token = said.replace('#', &asked.number.to_string());
        return answer(200, &[], format!("{{{token}}}"));
    }
    if asked.header("authorization").is_some_and(|shown| shown.starts_with("Bearer ")) {
        return index(MANIFEST);
    }
    let challenge =
        format!("Bearer realm=\"{realm}\",service=\"here\",scope=\"repository:all/of/it:pull,push,delete\"");
    answer(401, &[("www-authenticate", &challenge)], "{}")
}

/// Returns the hosts that saw the password when the token service is at `realm`, and the result of the pull.
async fn who_saw(
    realm: &'static str,
    guards: Guards,
    allowed: &[&str],
) -> (Vec<String>, Result<VerifiedManifest, UpstreamError>) {
    let evil = ScriptedUpstream::new(move |asked| wants_token(realm, asked, r##""token":"t#""##)).await;
    let upstream = evil.with(guards, |terms| {
        ann(terms);
        terms.realms = allowed.iter().map(|&host| host.to_owned()).collect();
    });
    let pulled = pulled(&upstream, &latest()).await;
    let saw = evil.asked().into_iter().filter(|asked| asked.header("authorization") == Some(PAIR));
    (saw.map(|asked| asked.host().to_owned()).collect(), pulled)
}

#[tokio::test]
async fn a_realm_elsewhere_gets_no_credentials_unless_it_was_allowed() {
    let elsewhere = "http://elsewhere.test/token";
    let (saw, refused) = who_saw(elsewhere, Guards::default(), &[]).await;
    assert_eq!((saw.len(), fault(refused)), (0, UpstreamViolation::Realm("elsewhere.test".into())));
    let (saw, _) = who_saw(elsewhere, Guards::without(&[Guard::Realm]), &[]).await;
    assert_eq!(saw, ["elsewhere.test"], "the guard left out");
    assert!(who_saw(elsewhere, Guards::default(), &["Elsewhere.test"]).await.1.is_ok());
    for own in ["http://registry.test/token", "http://registry.test:5001/token?x=y"] {
        assert!(who_saw(own, Guards::default(), &[]).await.1.is_ok(), "{own}");
    }
    assert!(who_saw("http://registry.test@elsewhere.test/token", Guards::default(), &[]).await.0.is_empty());
}

#[tokio::test]
async fn a_realm_behind_the_firewall_is_not_asked() {
    let inside = "http://inside.test/token";
    let (saw, refused) = who_saw(inside, Guards::default(), &["inside.test"]).await;
    assert_eq!((saw.len(), fault(refused)), (0, UpstreamViolation::Address([10, 0, 0, 7].into())));
    let (saw, _) = who_saw(inside, Guards::without(&[Guard::Address]), &["inside.test"]).await;
    assert_eq!(saw, ["inside.test"], "the guard left out");
}

#[tokio::test]
async fn a_token_is_asked_for_the_repository_and_nothing_more() {
    let said = r#""token":"","access_token":"t""#;
    let evil = ScriptedUpstream::new(move |asked| wants_token("http://registry.test/token", asked, said)).await;
    let upstream = evil.with(Guards::default(), ann);
    pulled(&upstream, &latest()).await.unwrap();
    pulled(&upstream, &latest()).await.unwrap();
    let lines: Vec<String> = evil.asked().into_iter().map(|asked| asked.line).collect();
    let manifest = "GET /v2/a/b/manifests/latest HTTP/1.1";
    let token = "GET /token?service=here&scope=repository:a/b:pull HTTP/1.1";
    assert_eq!(lines, [manifest, token, manifest, manifest]);
}

#[tokio::test]
async fn a_token_that_was_answered_by_asking_for_the_password_is_not_shown_again() {
    let evil = ScriptedUpstream::new(|asked| match asked.header("authorization") {
        Some(PAIR) if !asked.is("/token") => index(MANIFEST),
        Some("Bearer t") => answer(401, &[("www-authenticate", "Basic realm=\"harbor\"")], ""),
        _ => wants_token("http://registry.test/token", asked, r#""token":"t""#),
    })
    .await;
    let upstream = evil.with(Guards::default(), ann);
    pulled(&upstream, &latest()).await.unwrap_err();
    for _ in 0..3 {
        pulled(&upstream, &latest()).await.unwrap();
    }
    assert_eq!(evil.asked().iter().filter(|asked| asked.header("authorization") == Some("Bearer t")).count(), 2);
}

/// Returns the result of a pull from an upstream that responds 401 twenty times, and the number of requests.
async fn never_enough(guards: Guards) -> (Result<VerifiedManifest, UpstreamError>, usize) {
    let evil = ScriptedUpstream::new(|asked| match asked.number {
        0..40 if !asked.is("/token") => {
            answer(401, &[("www-authenticate", "Bearer realm=\"http://registry.test/token\"")], "")
        }
        _ => wants_token("", asked, r##""token":"t#""##),
    })
    .await;
    let pulled = pulled(&evil.upstream(guards), &latest()).await;
    (pulled, evil.asked().len())
}

#[tokio::test]
async fn who_is_never_satisfied_is_asked_twice() {
    let (refused, asked) = never_enough(Guards::default()).await;
    assert!(matches!(refused, Err(UpstreamError::Denied { status: 401, .. })), "{refused:?}");
    assert_eq!(asked, 3, "the manifest, a token, and the manifest once more");
    let (pulled, asked) = never_enough(Guards::without(&[Guard::Asking])).await;
    assert!(pulled.is_ok() && asked > 40, "the guard left out");
}

/// Returns the number of tokens that two pulls request, `seconds` apart.
async fn tokens(said: &'static str, seconds: u64, guards: Guards) -> usize {
    let evil = ScriptedUpstream::new(move |asked| wants_token("http://registry.test/token", asked, said)).await;
    let upstream = evil.upstream(guards);
    pulled(&upstream, &latest()).await.unwrap();
    evil.clock.advance(Duration::from_secs(seconds));
    pulled(&upstream, &latest()).await.unwrap();
    evil.asked().iter().filter(|asked| asked.is("/token")).count()
}

#[tokio::test]
async fn a_token_is_used_for_its_time_and_one_without_for_a_minute() {
    let (without, with) = (r#""token":"t""#, r#""token":"t","expires_in":300"#);
    assert_eq!(tokens(without, 50, Guards::default()).await, 1);
    assert_eq!(tokens(without, 60, Guards::default()).await, 2);
    assert_eq!(tokens(without, 100_000, Guards::without(&[Guard::Expiry])).await, 1, "the guard left out");
    assert_eq!(tokens(with, 290, Guards::default()).await, 1);
    assert_eq!(tokens(with, 300, Guards::default()).await, 2);
    let far = r#""token":"t","expires_in":18446744073709551615"#;
    assert_eq!(tokens(far, 3600, Guards::default()).await, 2, "nothing is for ever");
}

#[tokio::test]
async fn a_token_that_fits_no_header_is_refused() {
    let long = |guards| async move {
        let said = format!("\"token\":\"{}\"", "t".repeat(20_000));
        let evil = ScriptedUpstream::new(move |asked| wants_token("http://registry.test/token", asked, &said)).await;
        pulled(&evil.upstream(guards), &latest()).await
    };
    assert_eq!(fault(long(Guards::default()).await), UpstreamViolation::Token);
    assert!(long(Guards::without(&[Guard::Token])).await.is_ok(), "the guard left out");
}

#[tokio::test]
async fn an_identity_token_is_posted_and_so_is_a_password_where_only_that_is_known() {
    let identity = Login::Identity(UpstreamSecret::new("id&1"));
    let password = Login::Password { name: "ann".into(), secret: UpstreamSecret::new("secret") };
    for (login, posted) in [
        (identity, "grant_type=refresh_token&refresh_token=id%261"),
        (password, "grant_type=password&username=ann&password=secret"),
    ] {
        let evil = ScriptedUpstream::new(|asked| match asked {
            _ if asked.is("GET /token") => answer(405, &[], "no"),
            _ => wants_token("http://registry.test/token", asked, r#""access_token":"t""#),
        })
        .await;
        let upstream = evil.with(Guards::default(), |terms| terms.credentials = UpstreamCredentials::Fixed(login));
        pulled(&upstream, &latest()).await.unwrap();
        let body = evil.asked().iter().map(|asked| asked.body.clone()).find(|body| !body.is_empty()).unwrap();
        assert_eq!(body, format!("client_id=portolan&scope=repository:a/b:pull&service=here&{posted}"));
    }
}

#[tokio::test]
async fn a_password_from_a_file_is_read_again_when_it_was_changed() {
    let evil = ScriptedUpstream::new(|asked| match asked.header("authorization") {
        // ann:new
        Some("Basic YW5uOm5ldw==") => index(MANIFEST),
        _ => answer(401, &[("www-authenticate", "Basic realm=\"here\"")], ""),
    })
    .await;
    let dir = Scratch::new();
    let file = dir.path("login");
    std::fs::write(&file, "ann:old").unwrap();
    let upstream = evil.with(Guards::default(), |terms| {
        (terms.credentials, terms.given_for) = (UpstreamCredentials::File(file.clone()), Some(terms.origin.clone()));
    });
    assert!(matches!(pulled(&upstream, &latest()).await, Err(UpstreamError::Denied { .. })));
    std::fs::write(&file, "ann:new").unwrap();
    evil.clock.advance(Duration::from_secs(5));
    assert!(pulled(&upstream, &latest()).await.is_ok());
    std::fs::remove_file(&file).unwrap();
    evil.clock.advance(Duration::from_secs(10));
    assert!(matches!(pulled(&upstream, &latest()).await, Err(UpstreamError::Credentials { .. })));
}

/// A registry that accepts `ann:new` (its base64), directly or by a token service, and responds `no` to all others.
async fn wants_new(by_token: bool, no: u16) -> ScriptedUpstream {
    ScriptedUpstream::new(move |asked| {
        let is_taken = asked.header("authorization") == Some("Basic YW5uOm5ldw==");
        let wants = if by_token { "Bearer realm=\"http://registry.test/token\"" } else { "Basic realm=\"here\"" };
        match asked {
            _ if asked.is("/token") && !is_taken => answer(no, &[("retry-after", "600")], ""),
            _ if asked.is("/token") => answer(200, &[], r#"{"token":"t"}"#),
            _ if is_taken || asked.header("authorization") == Some("Bearer t") => index(MANIFEST),
            _ => answer(401, &[("www-authenticate", wants)], ""),
        }
    })
    .await
}

#[tokio::test]
async fn a_login_that_was_refused_is_not_shown_again_until_it_is_another() {
    let dir = Scratch::new();
    let file = dir.path("login");
    // The rejecting service, its status, and the time until the retry.
    for (by_token, no, time) in [(false, 401, 60), (true, 401, 60), (true, 403, 60), (true, 429, 600)] {
        std::fs::write(&file, "ann:old").unwrap();
        let evil = wants_new(by_token, no).await;
        let upstream = evil.with(Guards::default(), |terms| {
            (terms.credentials, terms.given_for) =
                (UpstreamCredentials::File(file.clone()), Some(terms.origin.clone()));
        });
        let shown = || evil.asked().iter().filter(|asked| asked.header("authorization").is_some()).count();
        let many = async || {
            for tag in 0..20 {
                let refused = pulled(&upstream, &format!("v{tag}").parse().unwrap()).await.unwrap_err();
                assert_eq!(matches!(refused, UpstreamError::Limited { .. }), no == 429, "{refused:?}");
            }
        };
        many().await;
        assert_eq!(shown(), 1, "{by_token} {no}: twenty tags and one log-in");
        evil.clock.advance(Duration::from_secs(time - 1));
        many().await;
        assert_eq!(shown(), 1, "{by_token} {no}: it is not over");
        evil.clock.advance(Duration::from_secs(1));
        many().await;
        assert_eq!(shown(), 2, "{by_token} {no}: once more when it is over");
        std::fs::write(&file, "ann:new").unwrap();
        assert!(pulled(&upstream, &latest()).await.is_ok(), "{by_token} {no}: another login counts at once");
    }
}

#[tokio::test]
async fn a_login_goes_where_it_was_given_for() {
    let dir = Scratch::new();
    let file = dir.path("login");
    let cases = [
        ("ann:secret", Some("http://registry.test:5000"), true),
        ("ann:secret", Some("http://registry.test"), false),
        ("ann:secret", Some("https://registry.test:5000"), false),
        ("ann:secret", None, false),
        ("http://registry.test:5000\nann:secret", None, true),
        ("https://registry.test:5000\nann:secret", Some("http://registry.test:5000"), false),
        // It names the host, but does not allow sending the secret in the clear.
        (r#"{"auths":{"registry.test:5000":{"auth":"YW5uOnNlY3JldA=="}}}"#, None, false),
        (r#"{"auths":{"registry.test:5000":{"auth":"YW5uOnNlY3JldA=="}}}"#, Some("http://registry.test:5000"), true),
    ];
    for (text, given_for, is_shown) in cases {
        std::fs::write(&file, text).unwrap();
        let evil = ScriptedUpstream::new(|asked| match asked.header("authorization") {
            Some(_) => index(MANIFEST),
            None => answer(401, &[("www-authenticate", "Basic realm=\"here\"")], ""),
        })
        .await;
        let upstream = evil.with(Guards::default(), |terms| {
            terms.origin = "http://registry.test:5000".parse().unwrap();
            terms.credentials = UpstreamCredentials::File(file.clone());
            terms.given_for = given_for.map(|url| url.parse().unwrap());
        });
        let pulled = pulled(&upstream, &latest()).await;
        let saw = evil.asked().iter().any(|asked| asked.header("authorization").is_some());
        assert_eq!((pulled.is_ok(), saw), (is_shown, is_shown), "{text:?} for {given_for:?}: {pulled:?}");
    }
}

#[tokio::test]
async fn a_realm_with_a_port_allows_that_port_alone() {
    for (allowed, is_told) in [("elsewhere.test:5001", true), ("elsewhere.test", true), ("elsewhere.test:5002", false)]
    {
        let (saw, pulled) = who_saw("http://elsewhere.test:5001/token", Guards::default(), &[allowed]).await;
        assert_eq!((!saw.is_empty(), pulled.is_ok()), (is_told, is_told), "{allowed}");
    }
}

#[tokio::test]
async fn a_docker_config_is_read_however_it_was_saved() {
    let text = concat!("\u{feff}", r#"{"auths":{"http://registry.test":{"auth":"YW5uOnNlY3JldA=="}}}"#);
    for bytes in [text.as_bytes().to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        let dir = Scratch::new();
        std::fs::write(dir.path("config.json"), bytes).unwrap();
        let evil =
            ScriptedUpstream::new(|asked| wants_token("http://registry.test/token", asked, r#""token":"t""#)).await;
        let upstream = evil
            .with(Guards::default(), |terms| terms.credentials = UpstreamCredentials::File(dir.path("config.json")));
        pulled(&upstream, &latest()).await.unwrap();
        assert_eq!(evil.asked()[1].header("authorization"), Some(PAIR));
    }
}
