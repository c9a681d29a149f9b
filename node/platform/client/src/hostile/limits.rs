//! Upstreams that are slow, busy or broken, and the limits on requests to them.

use std::time::Duration;

use base::egress::OutboundProxy;

use super::*;

const STEP: Duration = Duration::from_millis(100);

#[tokio::test]
async fn who_does_not_begin_to_answer_is_given_up() {
    let stalled = |guards| async move {
        let go = Arc::new(Semaphore::new(0));
        let told = Arc::clone(&go);
        let evil = ScriptedUpstream::new(move |_| {
            let mut acts = vec![Act::Wait(Arc::clone(&told))];
            acts.extend(index(MANIFEST));
            acts
        })
        .await;
        let (upstream, latest) = (evil.upstream(guards), latest());
        let later = async {
            until(|| !evil.asked().is_empty()).await;
            evil.clock.advance(Duration::from_secs(30));
            if !guards.has(Guard::Answer) {
                // In the end it does answer.
                go.add_permits(1);
            }
        };
        Box::pin(soon(async { tokio::join!(pulled(&upstream, &latest), later) })).await.0
    };
    let late = stalled(Guards::default()).await;
    assert!(matches!(late, Err(UpstreamError::Late { stage: Stage::Answer, .. })), "{late:?}");
    assert!(stalled(Guards::without(&[Guard::Answer])).await.is_ok(), "the guard left out");
}

#[tokio::test]
async fn a_small_answer_that_drips_is_given_up() {
    let dripped = |guards| async move {
        let go = Arc::new(Semaphore::new(0));
        let told = Arc::clone(&go);
        let evil = ScriptedUpstream::new(move |_| {
            let begun = head(200, &[("content-type", INDEX), ("content-length", &MANIFEST.len().to_string())]);
            let mut acts = vec![Act::Say(begun)];
            for byte in MANIFEST.bytes() {
                acts.extend([Act::Wait(Arc::clone(&told)), Act::Say(vec![byte])]);
            }
            acts
        })
        .await;
        let (upstream, latest) = (evil.upstream(guards), latest());
        let slowly = async {
            for came in 1..=MANIFEST.len() as u64 {
                go.add_permits(1);
                until(|| upstream.standing().bytes == came).await;
                evil.clock.advance(Duration::from_secs(1));
            }
            std::future::pending().await
        };
        tokio::select! {
            pulled = pulled(&upstream, &latest) => pulled,
            never = slowly => never,
        }
    };
    let late = dripped(Guards::default()).await;
    assert!(matches!(late, Err(UpstreamError::Late { stage: Stage::Body, .. })), "{late:?}");
    assert!(dripped(Guards::without(&[Guard::Drip])).await.is_ok(), "the guard left out");
}

/// Disables the timeouts, for tests that advance the clock quickly.
fn unhurried(terms: &mut UpstreamConfig) {
    let long = Duration::from_secs(1_000_000_000);
    let patience = terms.patience;
    terms.patience = UpstreamTimeouts { turn: long, connect: long, answer: long, small: long, stall: long, ..patience };
}

/// Advances the clock by `step` at a time while awaiting a future, and also returns the elapsed time.
async fn while_time_passes<T>(evil: &ScriptedUpstream, step: Duration, what: impl Future<Output = T>) -> (T, Duration) {
    let (start, what) = (evil.clock.monotonic(), Box::pin(what));
    let passing = async {
        loop {
            tokio::time::sleep(Duration::from_millis(1)).await;
            evil.clock.advance(step);
        }
    };
    let done = soon(async {
        tokio::select! {
            done = what => done,
            () = passing => unreachable!("time does not end"),
        }
    });
    (done.await, evil.clock.monotonic() - start)
}

#[tokio::test]
async fn an_error_of_a_moment_is_waited_for() {
    for (status, headers) in [(500, None), (503, None), (429, None), (429, Some(("retry-after", "2")))] {
        let evil = ScriptedUpstream::new(move |asked| match asked.number {
            0 | 1 => answer(status, headers.as_slice(), "later"),
            _ => index(MANIFEST),
        })
        .await;
        let patient = evil.with(Guards::default(), |terms| {
            unhurried(terms);
            terms.patience.tries = 3;
        });
        let (pulled, took) = while_time_passes(&evil, STEP, pulled(&patient, &latest())).await;
        assert!(pulled.is_ok(), "{status}: {pulled:?}");
        let least = if headers.is_some() { Duration::from_secs(4) } else { Duration::from_millis(300) };
        assert!(took >= least && evil.asked().len() == 3, "{status}: {took:?}");
        assert_eq!(patient.standing().failures, if status == 429 { 0 } else { 2 });
    }
}

#[tokio::test]
async fn nobody_makes_this_node_wait_as_long_as_they_like() {
    let day = |guards| async move {
        let evil = ScriptedUpstream::new(|asked| match asked.number {
            0 => answer(429, &[("retry-after", "86400")], ""),
            _ => index(MANIFEST),
        })
        .await;
        let upstream = evil.with(guards, |terms| {
            unhurried(terms);
            terms.patience.tries = 2;
        });
        let (first, took) = while_time_passes(&evil, STEP * 1000, pulled(&upstream, &latest())).await;
        (evil, upstream, first, took)
    };
    let (evil, upstream, first, _) = day(Guards::default()).await;
    let limited = first.unwrap_err();
    assert!(matches!(limited, UpstreamError::Limited { .. }), "{limited:?}");
    assert_eq!(limited.retry_after(), Some(Duration::from_secs(900)), "told at once, and cut short");
    evil.clock.advance(Duration::from_secs(900));
    assert!(pulled(&upstream, &latest()).await.is_ok());
    let (_, _, first, took) = day(Guards::without(&[Guard::Wait])).await;
    assert!(first.is_ok() && took >= Duration::from_secs(86_400), "the guard left out: it waits all day");
}

#[tokio::test]
async fn who_wants_fewer_requests_gets_none_for_a_while() {
    let evil = ScriptedUpstream::new(|asked| match asked.number {
        0 => answer(429, &[("retry-after", "60")], ""),
        _ => index(MANIFEST),
    })
    .await;
    let upstream = evil.upstream(Guards::default());
    for _ in 0..3 {
        assert!(matches!(pulled(&upstream, &latest()).await, Err(UpstreamError::Limited { .. })));
    }
    assert!(upstream.standing().resting && evil.asked().len() == 1);
    evil.clock.advance(Duration::from_secs(60));
    assert!(pulled(&upstream, &latest()).await.is_ok());
}

#[tokio::test]
async fn who_fails_again_and_again_is_left_alone() {
    let evil = ScriptedUpstream::new(|asked| if asked.number < 5 { vec![Act::Reset] } else { index(MANIFEST) }).await;
    let upstream = evil.upstream(Guards::default());
    for _ in 0..5 {
        assert!(matches!(pulled(&upstream, &latest()).await, Err(UpstreamError::Broken { .. })));
    }
    assert!(matches!(pulled(&upstream, &latest()).await, Err(UpstreamError::Resting { .. })));
    assert!(upstream.standing().resting && evil.asked().len() == 5);
    evil.clock.advance(Duration::from_secs(5));
    assert!(pulled(&upstream, &latest()).await.is_ok());
    assert!(!upstream.standing().resting);
}

#[tokio::test]
async fn so_many_connections_and_tags_do_not_wait_for_layers() {
    let evil = ScriptedUpstream::new(|asked| match asked {
        _ if asked.is("/blobs/") => {
            vec![Act::Say(head(200, &[("content-length", "10")])), Act::Wait(Arc::new(Semaphore::new(0)))]
        }
        _ => index(MANIFEST),
    })
    .await;
    let upstream = evil.with(Guards::default(), |terms| terms.limits.connections = 4);
    let (name, digest) = (repository(), Digest::sha256(b""));
    let mut open = Vec::new();
    for _ in 0..3 {
        open.push(soon(upstream.blob(&name, &digest, None, 0)).await.unwrap());
    }
    assert!(pulled(&upstream, &latest()).await.is_ok(), "a connection is kept for what is small");
    let later = async { evil.clock.advance(UpstreamTimeouts::QUEUE) };
    let (fourth, ()) = soon(async { tokio::join!(upstream.blob(&name, &digest, None, 0), later) }).await;
    assert!(matches!(fourth, Err(UpstreamError::Late { stage: Stage::Turn, .. })), "{fourth:?}");
    let standing = upstream.standing();
    assert_eq!((standing.connections, standing.waits, standing.waited), (3, 1, UpstreamTimeouts::QUEUE));
    let later = Box::pin(async {
        assert!(pulled(&upstream, &latest()).await.is_ok());
        evil.clock.advance(UpstreamTimeouts::QUEUE);
        assert!(pulled(&upstream, &latest()).await.is_ok());
        open.clear();
    });
    let (fifth, ()) = soon(async { tokio::join!(Box::pin(upstream.blob(&name, &digest, None, 0)), later) }).await;
    assert!(fifth.is_ok(), "the wait goes on while data arrives");
    assert!(soon(upstream.blob(&name, &digest, None, 0)).await.is_ok(), "a blob that is let go of gives its place");
}

#[tokio::test]
async fn requests_and_bytes_keep_their_pace() {
    let evil =
        ScriptedUpstream::new(|asked| if asked.is("/blobs/") { answer(200, &[], blob()) } else { index(MANIFEST) })
            .await;
    let upstream = evil.with(Guards::default(), |terms| {
        unhurried(terms);
        terms.limits.requests_per_minute = 120;
        terms.limits.bytes_per_second = 50_000;
    });
    let manifests = async {
        for _ in 0..10 {
            pulled(&upstream, &latest()).await.unwrap();
        }
    };
    let ((), took) = while_time_passes(&evil, STEP, manifests).await;
    assert!(took >= Duration::from_secs(3), "{took:?}");
    let blob_of = async {
        let incoming = upstream.blob(&repository(), &Digest::sha256(b""), None, 0).await.unwrap().unwrap();
        all(incoming).await.unwrap()
    };
    let (came, took) = while_time_passes(&evil, STEP, blob_of).await;
    assert!(came == blob() && took >= Duration::from_secs(2), "{took:?}");
}

#[tokio::test]
async fn who_would_wait_too_long_for_the_next_request_is_told_so() {
    let evil = ScriptedUpstream::new(|_| index(MANIFEST)).await;
    let upstream = evil.with(Guards::default(), |terms| terms.limits.requests_per_minute = 1);
    assert!(pulled(&upstream, &latest()).await.is_ok());
    let late = pulled(&upstream, &latest()).await;
    assert!(matches!(late, Err(UpstreamError::Late { stage: Stage::Turn, .. })), "{late:?}");
    assert_eq!((evil.asked().len(), upstream.standing().failures), (1, 0), "it is no fault of the upstream");
    evil.clock.advance(Duration::from_secs(60));
    assert!(pulled(&upstream, &latest()).await.is_ok());
}

fn through_proxy(terms: &mut UpstreamConfig, origin: &str, direct: &str) {
    terms.origin = origin.parse().unwrap();
    terms.through = OutboundProxy::new(Some("http://ann:secret@inside.test"), Some(direct), |_| None).unwrap();
}

#[tokio::test]
async fn plain_requests_are_forwarded_by_the_proxy_unless_an_address_rule_applies() {
    const PROXY: &str = "10.0.0.7";
    // The origin, the exceptions, private networks allowed, private hosts direct; and the address dialled, if any.
    for (origin, direct, is_allowed, private_is_direct, expected) in [
        ("http://registry.test", "", false, false, Some((PROXY, true))),
        ("http://unknown.test", "", false, true, Some((PROXY, true))),
        ("http://registry.test", ".test", false, false, Some(("93.184.215.14", false))),
        ("http://mixed.test", "", true, false, Some(("93.184.215.16", false))),
        ("http://inside.test", "", false, false, None),
        ("http://10.0.0.9", "", false, false, None),
        ("http://10.0.0.9", "", true, false, Some((PROXY, true))),
        ("http://10.0.0.9", "", true, true, Some(("10.0.0.9", false))),
    ] {
        let evil = ScriptedUpstream::new(|_| index(MANIFEST)).await;
        let upstream = evil.with(Guards::default(), |terms| {
            through_proxy(terms, origin, direct);
            terms.private_is_direct = private_is_direct;
            terms.open.extend(AddressBlock::PRIVATE.into_iter().filter(|_| is_allowed));
        });
        let outcome = pulled(&upstream, &latest()).await;
        assert_eq!(evil.dialled(), Vec::from_iter(expected.map(|(address, _)| address)), "{origin}");
        let Some((_, is_proxied)) = expected else {
            assert!(matches!(outcome.unwrap_err().fault(), Some(UpstreamViolation::Address(_))), "{origin}");
            continue;
        };
        assert!(outcome.is_ok(), "{origin}: {outcome:?}");
        let asked = &evil.asked()[0];
        assert_eq!(asked.is(&format!(" {origin}/v2/")), is_proxied, "{asked:?}");
        assert_eq!(asked.header("proxy-authorization"), is_proxied.then_some("Basic YW5uOnNlY3JldA=="));
    }
}

#[tokio::test]
async fn a_refusal_of_the_proxy_is_an_outage_that_names_it() {
    for (origin, status, first_line, cause) in [
        ("http://registry.test", 407, " http://registry.test/v2/", "refuses the login"),
        ("https://registry.test", 407, "CONNECT registry.test:443 ", "refuses the login"),
        ("https://registry.test", 403, "CONNECT registry.test:443 ", "did not open a tunnel"),
    ] {
        let evil = ScriptedUpstream::new(move |_| answer(status, &[], "")).await;
        let upstream = evil.with(Guards::default(), |terms| through_proxy(terms, origin, ""));
        let error = pulled(&upstream, &latest()).await.unwrap_err();
        assert!(evil.asked()[0].is(first_line) && error.is_passing(), "{error:?}");
        assert!(error.to_string().contains(&format!("the proxy http://inside.test:80 {cause}")), "{error}");
    }
}

#[tokio::test]
async fn a_party_does_not_wait_behind_the_queue_of_another() {
    for (connections, rate) in [(2, 0), (400, 60)] {
        let evil = ScriptedUpstream::new(|_| index(MANIFEST)).await;
        let upstream = evil.with(Guards::default(), |terms| {
            unhurried(terms);
            (terms.limits.connections, terms.limits.requests_per_minute) = (connections, rate);
        });
        let pull = |user, tag: &str| {
            let (upstream, tag) = (upstream.clone().for_tenant(Tenant::User(user)), tag.parse().unwrap());
            Box::pin(async move { pulled(&upstream, &tag).await.unwrap() })
        };
        let mut pulls: Vec<_> = (0..20).map(|_| pull(1, "loop")).chain([pull(2, "other")]).collect();
        let all = std::future::poll_fn(|cx| {
            pulls.retain_mut(|pull| pull.as_mut().poll(cx).is_pending());
            if pulls.is_empty() { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
        });
        while_time_passes(&evil, STEP * 2, all).await;
        let at = evil.asked().iter().position(|asked| asked.is("/other")).unwrap();
        assert!(at < 10, "request {at} with {connections} connections and a rate of {rate}");
    }
}

#[tokio::test]
async fn the_layers_of_one_party_leave_a_connection_to_others() {
    let stalled = || vec![Act::Say(head(200, &[("content-length", "10")])), Act::Wait(Arc::new(Semaphore::new(0)))];
    let evil = ScriptedUpstream::new(move |_| stalled()).await;
    let upstream = evil.with(Guards::default(), |terms| terms.limits.connections = 5);
    let (name, digest, mut open) = (repository(), Digest::sha256(b""), Vec::new());
    for _ in 0..3 {
        open.push(soon(upstream.blob(&name, &digest, None, 0)).await.unwrap());
    }
    let other = upstream.clone().for_tenant(Tenant::User(2));
    tokio::select! {
        biased;
        _ = upstream.blob(&name, &digest, None, 0) => panic!("one party has all four connections"),
        blob = soon(other.blob(&name, &digest, None, 0)) => assert!(blob.is_ok()),
    }
}

#[tokio::test]
async fn the_failing_requests_of_one_party_pause_only_that_party() {
    for (users, is_paused_for_all) in [([1, 1, 1, 1, 1], false), ([1, 1, 2, 1, 1], true)] {
        let evil =
            ScriptedUpstream::new(|asked| if asked.number < 5 { answer(500, &[], "") } else { index(MANIFEST) }).await;
        let upstream = evil.upstream(Guards::default());
        let pull = async |user| pulled(&upstream.clone().for_tenant(Tenant::User(user)), &latest()).await;
        for user in users {
            assert!(matches!(pull(user).await, Err(UpstreamError::Failing { .. })));
        }
        assert!(matches!(pull(1).await, Err(UpstreamError::Resting { .. })));
        assert_eq!(pull(3).await.is_err(), is_paused_for_all);
    }
}
