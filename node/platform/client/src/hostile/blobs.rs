//! Blobs that are too short, too long, too slow, or another part than was asked for.

use std::time::Duration;

use super::*;

/// Fetches a blob from `from` on with this response, and returns its offset and bytes.
async fn answered(
    from: u64,
    guards: Guards,
    answer: impl Fn(&Asked) -> Vec<Act> + Send + Sync + 'static,
) -> Result<(u64, Vec<u8>), UpstreamError> {
    let evil = ScriptedUpstream::new(answer).await;
    let blob = soon(evil.upstream(guards).blob(&repository(), &Digest::sha256(b""), None, from)).await?;
    let incoming = blob.expect("it is there");
    Ok((incoming.offset(), all(incoming).await?))
}

/// Ten bytes of a blob from 5 on, in chunks, so that HTTP itself has no length to compare.
fn part(range: &str, bytes: &str) -> Vec<Act> {
    let mut part = head(206, &[("content-range", range), ("transfer-encoding", "chunked")]);
    part.extend(format!("{:x}\r\n{bytes}\r\n0\r\n\r\n", bytes.len()).as_bytes());
    vec![Act::Say(part)]
}

#[tokio::test]
async fn a_blob_has_the_length_that_was_said() {
    let range = "bytes 5-14/15";
    assert_eq!(
        answered(5, Guards::default(), |_| part(range, "0123456789")).await.unwrap(),
        (5, b"0123456789".to_vec())
    );
    for (bytes, found) in [("01234", 10), ("0123456789abcdef", 16)] {
        let refused = answered(5, Guards::default(), move |_| part(range, bytes)).await;
        assert_eq!(fault(refused), UpstreamViolation::Length { expected: 15, found });
        let taken = answered(5, Guards::without(&[Guard::Length]), move |_| part(range, bytes)).await;
        assert_eq!(taken.unwrap().1, bytes.as_bytes(), "the guard left out");
    }
    // With a declared length, HTTP itself detects the truncation.
    let short = || {
        let mut short = head(200, &[("content-length", "10")]);
        short.extend(b"01234");
        vec![Act::Say(short), Act::Close]
    };
    assert!(matches!(answered(0, Guards::default(), move |_| short()).await, Err(UpstreamError::Broken { .. })));
}

#[tokio::test]
async fn an_endless_blob_ends_one_byte_late() {
    let endless = |asked: &Asked| match asked {
        _ if asked.is("HEAD") => vec![Act::Say(head(200, &[("content-length", "100000")]))],
        _ => vec![Act::Say(head(200, &[("connection", "close")])), Act::Forever(vec![b'x'; 10_000])],
    };
    let refused = answered(0, Guards::default(), endless).await;
    assert_eq!(fault(refused), UpstreamViolation::Length { expected: 100_000, found: 100_001 });
    let evil = ScriptedUpstream::new(endless).await;
    let upstream = evil.upstream(Guards::without(&[Guard::Length]));
    let mut incoming = soon(upstream.blob(&repository(), &Digest::sha256(b""), None, 0)).await.unwrap().unwrap();
    let mut came = 0;
    while came < 1_000_000 {
        came += soon(incoming.next()).await.unwrap().unwrap().len();
    }
    // An upstream that states no length, even on request, is rejected.
    let untold = |asked: &Asked| match asked {
        _ if asked.is("HEAD") => vec![Act::Say(head(200, &[]))],
        _ => vec![Act::Say(head(200, &[("connection", "close")])), Act::Forever(vec![b'x'; 10_000])],
    };
    assert_eq!(fault(answered(0, Guards::default(), untold).await), UpstreamViolation::NoLength);
}

#[tokio::test]
async fn what_follows_an_answer_is_no_answer_to_the_next_question() {
    let evil = ScriptedUpstream::new(|asked| match asked.number {
        // More than the declared length, and the excess looks like another response.
        0 => {
            let mut bytes = head(200, &[("content-length", "5")]);
            bytes.extend(b"01234");
            bytes.extend(head(200, &[("content-length", "6")]));
            bytes.extend(b"poison");
            vec![Act::Say(bytes)]
        }
        _ => answer(200, &[], "sound"),
    })
    .await;
    let upstream = evil.upstream(Guards::default());
    for expected in ["01234", "sound"] {
        let incoming = soon(upstream.blob(&repository(), &Digest::sha256(b""), None, 0)).await.unwrap().unwrap();
        assert_eq!(all(incoming).await.unwrap(), expected.as_bytes());
    }
    assert_eq!(evil.dialled().len(), 2, "that connection is not used again");
}

#[tokio::test]
async fn a_range_is_the_one_that_was_asked_for_or_it_is_said_that_all_comes() {
    let ignored = answered(5, Guards::default(), |_| answer(200, &[], "0123456789")).await;
    assert_eq!(ignored.unwrap(), (0, b"0123456789".to_vec()));
    for wrong in ["bytes 0-9/15", "bytes 6-14/15", "bytes 5-9/15", "bytes 5-14/*", "nonsense"] {
        let refused = answered(5, Guards::default(), move |_| part(wrong, "0123456789")).await;
        assert_eq!(fault(refused), UpstreamViolation::Status(206), "{wrong}: not even when all was asked for");
        let whole = answered(5, Guards::default(), move |asked| match asked.header("range") {
            Some(_) => part(wrong, "0123456789"),
            None => answer(200, &[], "all of it"),
        });
        assert_eq!(whole.await.unwrap(), (0, b"all of it".to_vec()), "{wrong}");
    }
    let taken = answered(5, Guards::without(&[Guard::Part]), |_| part("bytes 0-9/15", "0123456789")).await;
    assert_eq!(taken.unwrap(), (5, b"0123456789".to_vec()), "the guard left out: bytes in the wrong place");
    assert_eq!(
        fault(answered(0, Guards::default(), |_| part("bytes 0-9/10", "0123456789")).await),
        UpstreamViolation::Status(206)
    );
    assert_eq!(fault(answered(99, Guards::default(), |_| answer(416, &[], "")).await), UpstreamViolation::Status(416));
}

#[tokio::test]
async fn who_refuses_a_part_is_asked_for_all_of_it_once() {
    for status in [400, 401, 403, 416, 501] {
        let evil = ScriptedUpstream::new(move |asked| match asked.header("range") {
            Some(_) => answer(status, &[], "no parts"),
            None => answer(200, &[], "0123456789"),
        })
        .await;
        let upstream = evil.upstream(Guards::default());
        let incoming = soon(upstream.blob(&repository(), &Digest::sha256(b""), Some(10), 5)).await.unwrap().unwrap();
        assert_eq!((incoming.offset(), incoming.size()), (0, 10), "{status}");
        assert_eq!((all(incoming).await.unwrap(), evil.asked().len()), (b"0123456789".to_vec(), 2), "{status}");
    }
}

#[tokio::test]
async fn a_length_nobody_says_is_the_one_the_manifest_names() {
    let chunked = |_: &Asked| {
        let mut whole = head(200, &[("transfer-encoding", "chunked")]);
        whole.extend(b"a\r\n0123456789\r\n0\r\n\r\n");
        vec![Act::Say(whole)]
    };
    let rest = |_: &Asked| part("bytes 5-9/*", "56789");
    for (from, known, outcome) in [(0, 10, None), (0, 11, Some(10)), (0, 9, Some(10)), (5, 10, None)] {
        let evil = ScriptedUpstream::new(move |asked| if from == 0 { chunked(asked) } else { rest(asked) }).await;
        let upstream = evil.upstream(Guards::default());
        let incoming =
            soon(upstream.blob(&repository(), &Digest::sha256(b""), Some(known), from)).await.unwrap().unwrap();
        assert_eq!((incoming.offset(), incoming.size()), (from, known));
        match (all(incoming).await, outcome) {
            (Ok(bytes), None) => assert_eq!(bytes, b"0123456789"[from as usize..]),
            (came, Some(found)) => assert_eq!(fault(came), UpstreamViolation::Length { expected: known, found }),
            (came, None) => panic!("{came:?}"),
        }
        assert_eq!(evil.asked().len(), 1, "nobody has to be asked how long it is");
    }
}

#[tokio::test]
async fn a_blob_is_not_taken_packed_and_not_beyond_the_limit() {
    let packed = |guards| answered(0, guards, |_| answer(200, &[("content-encoding", "gzip")], "\u{1f}"));
    assert_eq!(fault(packed(Guards::default()).await), UpstreamViolation::Encoding("gzip".into()));
    assert!(packed(Guards::without(&[Guard::Encoding])).await.is_ok(), "the guard left out");
    let huge = answered(0, Guards::default(), |_| vec![Act::Say(head(200, &[("content-length", "9999999999999")]))]);
    assert_eq!(fault(huge.await), UpstreamViolation::TooLarge(1 << 40));
}

/// A blob that sends its first byte, and then one more for each permit.
async fn slow(guards: Guards) -> (ScriptedUpstream, Arc<Semaphore>, UpstreamBlobStream) {
    let go = Arc::new(Semaphore::new(0));
    let told = Arc::clone(&go);
    let evil = ScriptedUpstream::new(move |_| {
        let mut begun = head(200, &[("content-length", "1000000")]);
        begun.push(b'x');
        vec![Act::Say(begun), Act::Each(Arc::clone(&told), vec![b'x'])]
    })
    .await;
    let blob = soon(evil.upstream(guards).blob(&repository(), &Digest::sha256(b""), None, 0)).await;
    let mut incoming = blob.unwrap().unwrap();
    assert_eq!(soon(incoming.next()).await.unwrap().unwrap().len(), 1);
    (evil, go, incoming)
}

#[tokio::test]
async fn a_blob_that_stalls_is_given_up() {
    let stalled = |guards| async move {
        let (evil, go, mut incoming) = slow(guards).await;
        let later = async {
            evil.clock.advance(Duration::from_secs(30));
            if !guards.has(Guard::Stall) {
                // In the end it does go on.
                go.add_permits(1);
            }
        };
        soon(async { tokio::join!(incoming.next(), later) }).await.0
    };
    let late = stalled(Guards::default()).await;
    assert!(matches!(late, Err(UpstreamError::Late { stage: Stage::Body, .. })), "{late:?}");
    assert!(stalled(Guards::without(&[Guard::Stall])).await.is_ok(), "the guard left out");
}

#[tokio::test]
async fn a_blob_that_drips_is_given_up() {
    let dripped = |guards| async move {
        let (evil, go, mut incoming) = slow(guards).await;
        for byte in 0..20 {
            let later = async {
                evil.clock.advance(Duration::from_secs(20));
                go.add_permits(1);
            };
            if let Err(error) = soon(async { tokio::join!(incoming.next(), later) }).await.0 {
                return Err((byte, error));
            }
        }
        Ok(())
    };
    let late = dripped(Guards::default()).await;
    assert!(matches!(late, Err((2, UpstreamError::Late { stage: Stage::Speed, .. }))), "{late:?}");
    assert!(dripped(Guards::without(&[Guard::Drip])).await.is_ok(), "the guard left out");
}

#[tokio::test]
async fn what_came_before_a_reset_can_be_gone_on_from() {
    let evil = ScriptedUpstream::new(|asked| match asked.header("range") {
        None => {
            let mut half = head(200, &[("content-length", "300000")]);
            half.extend(&blob()[..100_000]);
            vec![Act::Say(half), Act::Reset]
        }
        Some(range) => {
            let from: usize = range.trim_start_matches("bytes=").trim_end_matches('-').parse().unwrap();
            let said = format!("bytes {from}-299999/300000");
            answer(206, &[("content-range", &said)], &blob()[from..])
        }
    })
    .await;
    let upstream = evil.upstream(Guards::default());
    let digest = Digest::sha256(&blob());
    let mut incoming = soon(upstream.blob(&repository(), &digest, None, 0)).await.unwrap().unwrap();
    let mut came = Vec::new();
    let broken = loop {
        match soon(incoming.next()).await {
            Ok(Some(bytes)) => came.extend_from_slice(&bytes),
            Ok(None) => panic!("it is not whole"),
            Err(error) => break error,
        }
    };
    assert!(matches!(broken, UpstreamError::Broken { .. }) && broken.is_passing(), "{broken:?}");
    let rest = soon(upstream.blob(&repository(), &digest, None, came.len() as u64)).await.unwrap().unwrap();
    assert_eq!(rest.offset(), came.len() as u64);
    came.extend(all(rest).await.unwrap());
    assert!(Digest::sha256(&came) == digest);
}
