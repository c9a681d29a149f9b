//! Tests against malicious upstreams. [`Evil`] sends raw bytes over loopback and follows no rules. For each guard, a
//! test that disables it shows that it stops the attack.
//!
//! All hosts of these tests are one server: [`Town`] resolves the names, and every connection goes to loopback,
//! whatever its address. So no request leaves the machine, and its `Host` shows where it would have gone.

mod blobs;
mod credentials;
mod limits;
mod lists;
mod manifests;
mod ordinary;
mod redirects;
mod tls;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ground::cost::Mutex;
use protocol::seam::Entropy;
use protocol::{Digest, MediaType, Reference};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use super::guard::{Guard, Guards};
use super::stage::{Hand, soon, until};
use super::*;
use ground::world::{Connecting, RealDisk, Resolving};

/// The registry of these tests, another public host, one behind the firewall, and one that is both.
const HOSTS: [(&str, &[[u8; 4]]); 4] = [
    ("registry.test", &[[93, 184, 215, 14]]),
    ("elsewhere.test", &[[93, 184, 215, 15]]),
    ("inside.test", &[[10, 0, 0, 7]]),
    ("mixed.test", &[[169, 254, 169, 254], [93, 184, 215, 16]]),
];

/// A received request.
#[derive(Clone, Debug)]
pub(crate) struct Asked {
    /// The number of earlier requests.
    pub(crate) number: usize,
    /// `GET /v2/…`.
    line: String,
    head: String,
    body: String,
}

impl Asked {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines.find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub(crate) fn host(&self) -> &str {
        self.header("host").unwrap_or_default()
    }

    pub(crate) fn is(&self, part: &str) -> bool {
        self.line.contains(part)
    }
}

/// The server's next action.
pub(crate) enum Act {
    Say(Vec<u8>),
    /// Waits for a permit.
    Wait(Arc<Semaphore>),
    /// Sends these bytes once for each permit.
    Each(Arc<Semaphore>, Vec<u8>),
    /// Sends these bytes until the client stops reading.
    Forever(Vec<u8>),
    /// Ends the connection as a crash would.
    Reset,
    /// Closes the connection cleanly.
    Close,
}

/// A well-formed response.
pub(crate) fn answer(status: u16, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Vec<Act> {
    let body = body.as_ref();
    let mut bytes = head(status, headers);
    bytes.truncate(bytes.len() - 2);
    bytes.extend(format!("content-length: {}\r\n\r\n", body.len()).as_bytes());
    bytes.extend_from_slice(body);
    vec![Act::Say(bytes)]
}

/// A response head without a body.
pub(crate) fn head(status: u16, headers: &[(&str, &str)]) -> Vec<u8> {
    let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    format!("HTTP/1.1 {status} Whatever\r\n{headers}\r\n").into_bytes()
}

pub(crate) const INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub(crate) const MANIFEST: &str =
    r#"{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[]}"#;

/// A well-formed manifest response.
pub(crate) fn index(body: &str) -> Vec<Act> {
    let digest = Digest::sha256(body.as_bytes()).to_string();
    answer(200, &[("content-type", INDEX), ("docker-content-digest", &digest), ("etag", "\"one\"")], body)
}

type Play = Arc<dyn Fn(&Asked) -> Vec<Act> + Send + Sync>;

/// The network of these tests.
#[derive(Clone, Debug)]
struct Town {
    plain: SocketAddr,
    secure: SocketAddr,
    dialled: Arc<Mutex<Vec<IpAddr>>>,
}

impl Network for Town {
    fn resolve<'a>(&'a self, name: &'a str) -> Resolving<'a> {
        let found = HOSTS.iter().find(|(known, _)| *known == name).map(|(_, found)| *found);
        let found = found.map(|found| found.iter().map(|address| IpAddr::from(*address)).collect());
        Box::pin(async move { found.ok_or_else(|| io::ErrorKind::NotFound.into()) })
    }

    fn connect(&self, to: SocketAddr) -> Connecting<'_> {
        self.dialled.lock().push(to.ip());
        let real = if to.port() == 443 { self.secure } else { self.plain };
        Box::pin(TcpStream::connect(real))
    }
}

#[derive(Debug)]
struct Zeros;

impl Entropy for Zeros {
    fn fill(&self, out: &mut [u8]) {
        out.fill(0);
    }
}

/// A scripted server.
pub(crate) struct Evil {
    pub(crate) clock: Hand,
    town: Town,
    scope: TaskScope,
    asked: Arc<Mutex<Vec<Asked>>>,
}

impl Evil {
    pub(crate) async fn new(play: impl Fn(&Asked) -> Vec<Act> + Send + Sync + 'static) -> Self {
        let (play, scope, asked): (Play, _, _) = (Arc::new(play), TaskScope::new(), Arc::default());
        let plain = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let secure = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let town =
            Town { plain: plain.local_addr().unwrap(), secure: secure.local_addr().unwrap(), dialled: Arc::default() };
        scope.spawn("evil", listen(plain, None, Arc::clone(&play), Arc::clone(&asked), scope.clone()));
        scope.spawn("evil", listen(secure, Some(tls::acceptor()), play, Arc::clone(&asked), scope.clone()));
        Self { clock: Hand::new(), town, scope, asked }
    }

    /// The network in which this is `registry.test`.
    pub(crate) fn network(&self) -> Arc<dyn Network> {
        Arc::new(self.town.clone())
    }

    fn upstream(&self, guards: Guards) -> UpstreamClient {
        self.with(guards, |_| {})
    }

    fn with(&self, guards: Guards, change: impl FnOnce(&mut UpstreamTerms)) -> UpstreamClient {
        let mut terms = UpstreamTerms::new("http://registry.test".parse().unwrap());
        terms.patience.tries = 1;
        change(&mut terms);
        let seams = UpstreamSeams {
            clock: Arc::new(self.clock.clone()),
            entropy: Arc::new(Zeros),
            fs: Arc::new(RealDisk),
            network: Arc::new(self.town.clone()),
            scope: self.scope.clone(),
        };
        UpstreamClient::guarded(terms, seams, guards).unwrap()
    }

    pub(crate) fn asked(&self) -> Vec<Asked> {
        self.asked.lock().clone()
    }

    fn dialled(&self) -> Vec<String> {
        self.town.dialled.lock().iter().map(ToString::to_string).collect()
    }
}

async fn listen(
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
    play: Play,
    asked: Arc<Mutex<Vec<Asked>>>,
    scope: TaskScope,
) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let (play, asked, tls) = (Arc::clone(&play), Arc::clone(&asked), tls.clone());
        scope.spawn("evil connection", async move {
            match tls {
                None => {
                    if let Some(stream) = serve(stream, &play, &asked).await {
                        // Without lingering, what follows a close is a reset.
                        stream.set_zero_linger().unwrap();
                    }
                }
                Some(tls) => {
                    if let Ok(stream) = tls.accept(stream).await {
                        serve(stream, &play, &asked).await;
                    }
                }
            }
        });
    }
}

/// Serves one connection, and returns it if it is to be reset.
async fn serve<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S, play: &Play, asked: &Mutex<Vec<Asked>>) -> Option<S> {
    while let Some(request) = read(&mut stream, asked).await {
        for act in play(&request) {
            let done = match act {
                Act::Say(bytes) => stream.write_all(&bytes).await,
                Act::Wait(go) => {
                    go.acquire().await.unwrap().forget();
                    Ok(())
                }
                Act::Each(go, bytes) => loop {
                    go.acquire().await.unwrap().forget();
                    if let Err(error) = stream.write_all(&bytes).await {
                        break Err(error);
                    }
                },
                Act::Forever(bytes) => loop {
                    if let Err(error) = stream.write_all(&bytes).await {
                        break Err(error);
                    }
                },
                Act::Reset => return Some(stream),
                Act::Close => {
                    let _ = stream.shutdown().await;
                    return None;
                }
            };
            if done.and(stream.flush().await).is_err() {
                return None;
            }
        }
    }
    None
}

/// Reads and records the next request of a connection.
async fn read(stream: &mut (impl AsyncRead + Unpin), asked: &Mutex<Vec<Asked>>) -> Option<Asked> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.ok()?);
    }
    let head = String::from_utf8(head).unwrap();
    let line = head.lines().next().unwrap().to_owned();
    let mut request = Asked { number: 0, line, head, body: String::new() };
    let length = request.header("content-length").map_or(0, |length| length.parse().unwrap());
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.ok()?;
    request.body = String::from_utf8(body).unwrap();
    let mut asked = asked.lock();
    request.number = asked.len();
    asked.push(request.clone());
    Some(request)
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
    let evil = Evil::new(|asked| match asked {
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
    let evil = Evil::new(|asked| match asked {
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
