//! Invalid and mismatched manifests.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::*;

/// Pulls a manifest with this response.
async fn answered(
    reference: &Reference,
    guards: Guards,
    answer: impl Fn() -> Vec<Act> + Send + Sync + 'static,
) -> Result<VerifiedManifest, UpstreamError> {
    let evil = ScriptedUpstream::new(move |_| answer()).await;
    pulled(&evil.upstream(guards), reference).await
}

fn digest(text: &str) -> Digest {
    Digest::sha256(text.as_bytes())
}

#[tokio::test]
async fn what_is_asked_for_by_digest_has_that_digest() {
    // A different manifest, valid under its own digest: a tag's target in place of the requested one.
    let other = MANIFEST.replace("[]", "[ ]");
    let (asked, found) = (digest(MANIFEST), digest(&other));
    let reference = Reference::Digest(asked);
    let give = move || index(&other);
    let refused = answered(&reference, Guards::default(), give.clone()).await;
    assert_eq!(fault(refused), UpstreamViolation::Digest { expected: asked, found });
    let taken = answered(&reference, Guards::without(&[Guard::Digest]), give).await;
    assert_eq!(taken.unwrap().digest, found, "the guard left out");
}

#[tokio::test]
async fn the_digest_that_is_said_of_a_tag_is_its_own() {
    let said =
        |said: String| move || answer(200, &[("content-type", INDEX), ("docker-content-digest", &said)], MANIFEST);
    let wrong = said(digest("x").to_string());
    let refused = answered(&latest(), Guards::default(), wrong.clone()).await;
    assert_eq!(fault(refused), UpstreamViolation::Digest { expected: digest("x"), found: digest(MANIFEST) });
    assert!(answered(&latest(), Guards::without(&[Guard::Claim]), wrong).await.is_ok(), "the guard left out");
    let unreadable = answered(&latest(), Guards::default(), said("md5:00".into())).await;
    assert_eq!(fault(unreadable), UpstreamViolation::Unreadable("docker-content-digest"));
    // Without a declared digest the bytes are trusted, and HEAD yields nothing.
    let evil = ScriptedUpstream::new(|asked| match asked {
        _ if asked.is("HEAD") => vec![Act::Say(head(200, &[("content-type", INDEX), ("content-length", "7")]))],
        _ => answer(200, &[("content-type", INDEX)], MANIFEST),
    })
    .await;
    let upstream = evil.upstream(Guards::default());
    assert_eq!(pulled(&upstream, &latest()).await.unwrap().digest, digest(MANIFEST));
    let described = soon(upstream.head(&repository(), &latest())).await.unwrap().unwrap();
    assert_eq!((described.digest, described.size), (digest(MANIFEST), MANIFEST.len() as u64));
}

#[tokio::test]
async fn what_is_no_manifest_is_not_taken_for_one() {
    let cases =
        [("text/html", "<p>Please log in to the guests' network</p>"), ("application/json", "{}"), (INDEX, "[]")];
    for (kind, body) in cases {
        let give = move || answer(200, &[("content-type", kind)], body);
        let refused = fault(answered(&latest(), Guards::default(), give).await);
        assert!(matches!(refused, UpstreamViolation::Manifest(_)), "{kind}: {refused:?}");
        assert!(answered(&latest(), Guards::without(&[Guard::Kind]), give).await.is_ok(), "the guard left out: {kind}");
    }
    let image = "application/vnd.oci.image.manifest.v1+json";
    let other = answered(&latest(), Guards::default(), move || answer(200, &[("content-type", image)], MANIFEST)).await;
    assert!(matches!(fault(other), UpstreamViolation::Manifest(_)), "an index that says it is an image");
}

#[tokio::test]
async fn a_manifest_has_a_size() {
    let most = protocol::manifest::MAX_BYTES;
    let long = move || {
        let padded = MANIFEST.replace("[]", &format!("[{}]", " ".repeat(most)));
        let mut chunked = head(200, &[("content-type", INDEX), ("transfer-encoding", "chunked")]);
        chunked.extend(format!("{:x}\r\n{padded}\r\n0\r\n\r\n", padded.len()).as_bytes());
        vec![Act::Say(chunked)]
    };
    let said = move || vec![Act::Say(head(200, &[("content-type", INDEX), ("content-length", "99999999999")]))];
    let too_large = UpstreamViolation::TooLarge(most as u64);
    assert_eq!(fault(answered(&latest(), Guards::default(), long).await), too_large);
    assert_eq!(fault(answered(&latest(), Guards::default(), said).await), too_large, "and it is not waited for");
    // Without the guard the whole body is read before it is checked.
    let taken = answered(&latest(), Guards::without(&[Guard::Size]), long).await;
    assert!(matches!(fault(taken), UpstreamViolation::Manifest(_)), "the guard left out");
}

#[tokio::test]
async fn nothing_packed_is_taken() {
    let packed = |len: usize| {
        let mut packer = GzEncoder::new(Vec::new(), Compression::best());
        packer.write_all(&vec![b' '; len]).unwrap();
        packer.finish().unwrap()
    };
    for (what, len) in [("an honest one", 100), ("a bomb", 10_000_000)] {
        let bytes = packed(len);
        let said = Digest::sha256(&bytes).to_string();
        let headers = move |bytes: &[u8]| {
            let headers =
                [("content-type", INDEX), ("content-encoding", "gzip"), ("docker-content-digest", said.as_str())];
            answer(200, &headers, bytes)
        };
        let give = move || headers(&bytes);
        let refused = answered(&latest(), Guards::default(), give.clone()).await;
        assert_eq!(fault(refused), UpstreamViolation::Encoding("gzip".into()), "{what}");
        let blind = Guards::without(&[Guard::Encoding, Guard::Kind]);
        let taken = answered(&latest(), blind, give).await.unwrap();
        assert!(taken.bytes.len() < 20_000 && taken.bytes[0] == 0x1f, "the guard left out: it is still not unpacked");
    }
}

#[tokio::test]
async fn a_header_that_counts_is_said_once() {
    let (one, other) = (digest(MANIFEST).to_string(), digest("x").to_string());
    let twice = move |second: &str| {
        let digests = [("docker-content-digest", one.as_str()), ("docker-content-digest", second)];
        answer(200, &[[("content-type", INDEX)].as_slice(), &digests].concat(), MANIFEST)
    };
    let (same, differing) = (twice.clone(), move || twice(&other));
    let refused = answered(&latest(), Guards::default(), differing.clone()).await;
    assert_eq!(fault(refused), UpstreamViolation::Twice("docker-content-digest"));
    assert!(answered(&latest(), Guards::without(&[Guard::Twice]), differing).await.is_ok(), "the guard left out");
    let again = digest(MANIFEST).to_string();
    assert!(answered(&latest(), Guards::default(), move || same(&again)).await.is_ok());
}

#[tokio::test]
async fn a_flood_of_headers_ends_the_connection() {
    let few_long = || head(200, &[("content-type", INDEX), ("x", &"x".repeat(100_000))]);
    let many = || head(200, &[[("content-type", INDEX)].as_slice(), &[("x", "x"); 2000]].concat());
    let floods: [fn() -> Vec<u8>; 2] = [few_long, many];
    for flood in floods {
        let give = move || {
            let mut bytes = flood();
            bytes.truncate(bytes.len() - 2);
            bytes.extend(format!("content-length: {}\r\n\r\n{MANIFEST}", MANIFEST.len()).as_bytes());
            vec![Act::Say(bytes)]
        };
        let refused = answered(&latest(), Guards::default(), give).await;
        assert!(matches!(refused, Err(UpstreamError::Broken { .. })), "{refused:?}");
        assert!(answered(&latest(), Guards::without(&[Guard::Headers]), give).await.is_ok(), "the guard left out");
    }
}

#[tokio::test]
async fn not_modified_is_an_answer_only_to_who_has_something() {
    let refused = answered(&latest(), Guards::default(), || answer(304, &[], "")).await;
    assert_eq!(fault(refused), UpstreamViolation::Status(304));
}
