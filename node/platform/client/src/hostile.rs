//! Tests against malicious upstreams. For each guard, a test that disables it shows that it stops the attack.

mod blobs;
mod credentials;
mod limits;
mod lists;
mod manifests;
mod ordinary;
mod redirects;
pub(crate) mod tls;

use std::sync::Arc;

use base::os::RealDisk;
use protocol::io::Entropy;
use protocol::{Digest, MediaType, Reference};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use crate::guard::{Guard, Guards};
use crate::scripted::*;
use crate::test_support::{ManualClock, soon, until};
use crate::*;

#[derive(Debug)]
struct Zeros;

impl Entropy for Zeros {
    fn fill(&self, out: &mut [u8]) {
        out.fill(0);
    }
}

impl ScriptedUpstream {
    fn upstream(&self, guards: Guards) -> UpstreamClient {
        self.with(guards, |_| {})
    }

    fn with(&self, guards: Guards, change: impl FnOnce(&mut UpstreamConfig)) -> UpstreamClient {
        let mut terms = UpstreamConfig::new("http://registry.test".parse().unwrap());
        terms.patience.tries = 1;
        change(&mut terms);
        let io = UpstreamIo {
            clock: Arc::new(self.clock.clone()),
            entropy: Arc::new(Zeros),
            fs: Arc::new(RealDisk),
            network: Arc::new(self.network.clone()),
            scope: self.scope.clone(),
        };
        UpstreamClient::guarded(terms, io, guards).unwrap()
    }

    fn dialled(&self) -> Vec<String> {
        self.network.dialled.lock().iter().map(ToString::to_string).collect()
    }
}

fn repository() -> RemoteName {
    "a/b".parse().unwrap()
}

fn latest() -> Reference {
    "latest".parse().unwrap()
}

/// Pulls a manifest.
async fn pulled(upstream: &UpstreamClient, reference: &Reference) -> Result<VerifiedManifest, UpstreamError> {
    match soon(upstream.manifest(&repository(), reference, None)).await? {
        ManifestAnswer::Here(here) => Ok(here),
        other @ (ManifestAnswer::NotModified | ManifestAnswer::Absent) => panic!("{other:?}"),
    }
}

/// Returns the violation that a request failed with.
fn fault<T: fmt::Debug>(outcome: Result<T, UpstreamError>) -> UpstreamViolation {
    outcome.unwrap_err().fault().expect("a fault").clone()
}

/// Reads a whole blob.
async fn all(mut incoming: UpstreamBlobStream) -> Result<Vec<u8>, UpstreamError> {
    let mut all = Vec::new();
    while let Some(bytes) = soon(incoming.next()).await? {
        all.extend_from_slice(&bytes);
    }
    Ok(all)
}

fn blob() -> Vec<u8> {
    (0..300_000_u32).map(|at| (at * 7 + at / 251) as u8).collect()
}

#[tokio::test]
async fn an_upstream_that_means_well_gives_what_it_has() {
    let evil = ScriptedUpstream::new(|asked| match asked {
        _ if asked.is("HEAD /v2/a/b/manifests/latest") => vec![Act::Say(head(
            200,
            &[
                ("content-type", INDEX),
                ("content-length", &MANIFEST.len().to_string()),
                ("docker-content-digest", &Digest::sha256(MANIFEST.as_bytes()).to_string()),
            ],
        ))],
        _ if asked.header("if-none-match") == Some("\"one\"") => answer(304, &[], ""),
        _ if asked.is("/manifests/latest") => index(MANIFEST),
        _ if asked.is("/blobs/") => {
            answer(200, &[("ratelimit-limit", "100;w=21600"), ("ratelimit-remaining", "76;w=21600")], blob())
        }
        _ => answer(404, &[], "{}"),
    })
    .await;
    let upstream = evil.upstream(Guards::default());
    let described = soon(upstream.head(&repository(), &latest())).await.unwrap().unwrap();
    let here = pulled(&upstream, &latest()).await.unwrap();
    assert_eq!((here.digest, &here.bytes[..]), (described.digest, MANIFEST.as_bytes()));
    assert_eq!(here.media_type, INDEX.parse::<MediaType>().unwrap());
    assert_eq!(described.size, MANIFEST.len() as u64);
    let again = soon(upstream.manifest(&repository(), &latest(), Some(&here.validators))).await.unwrap();
    assert_eq!(again, ManifestAnswer::NotModified);
    let none = "none".parse().unwrap();
    assert_eq!(soon(upstream.manifest(&repository(), &none, None)).await.unwrap(), ManifestAnswer::Absent);
    let incoming = soon(upstream.blob(&repository(), &here.digest, None, 0)).await.unwrap().unwrap();
    assert_eq!((incoming.size(), incoming.offset()), (300_000, 0));
    assert!(all(incoming).await.unwrap() == blob());
    assert_eq!(evil.dialled(), ["93.184.215.14"], "one connection did for all of it");
    let standing = upstream.standing();
    assert_eq!((standing.requests, standing.failures, standing.resting), (5, 0, false));
    assert_eq!(standing.allowance, Some(Allowance { limit: 100, remaining: 76, window: Some(21600) }));
    assert!(standing.bytes >= 300_000);
}

#[tokio::test]
async fn many_tasks_ask_at_once_and_one_token_does_for_all() {
    let evil = ScriptedUpstream::new(|asked| match asked {
        _ if asked.is("/token") => answer(200, &[], format!(r#"{{"token":"t{}"}}"#, asked.number)),
        _ if asked.header("authorization").is_none() => {
            answer(401, &[("www-authenticate", "Bearer realm=\"http://registry.test/token\"")], "")
        }
        _ if asked.is("/blobs/") => answer(200, &[], "blob"),
        _ if asked.is("/tags/") => answer(200, &[], r#"{"tags":["a"]}"#),
        _ => index(MANIFEST),
    })
    .await;
    let upstream = evil.upstream(Guards::default());
    let done = Arc::new(AtomicU64::default());
    for _ in 0..8 {
        let (upstream, done) = (upstream.clone(), Arc::clone(&done));
        evil.scope.spawn("a task that asks", async move {
            let digest = pulled(&upstream, &latest()).await.unwrap().digest;
            let incoming = upstream.blob(&repository(), &digest, None, 0).await.unwrap().unwrap();
            assert_eq!(all(incoming).await.unwrap(), b"blob");
            assert_eq!(upstream.tags(&repository(), None, 9).await.unwrap().unwrap().tags.len(), 1);
            assert_eq!(upstream.referrers(&repository(), &digest, None).await.unwrap().len(), 0);
            done.fetch_add(1, Ordering::SeqCst);
        });
    }
    until(|| done.load(Ordering::SeqCst) == 8).await;
    assert_eq!(evil.asked().iter().filter(|asked| asked.is("/token")).count(), 1);
}
