//! Test support: an upstream that sends scripted bytes over loopback and follows no rules.
//!
//! All hosts are one server: every connection goes to loopback, whatever its address. So no request leaves the machine,
//! and its `Host` shows where it would have gone.
#![allow(missing_docs, clippy::unwrap_used, reason = "for tests only")]

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use base::cost::Mutex;
use base::os::{Connecting, Network, Resolving};
use base::workers::TaskScope;
use protocol::Digest;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use crate::test_support::ManualClock;

/// The registry of these tests, another public host, one behind the firewall, and one that is both.
const HOSTS: [(&str, &[[u8; 4]]); 4] = [
    ("registry.test", &[[93, 184, 215, 14]]),
    ("elsewhere.test", &[[93, 184, 215, 15]]),
    ("inside.test", &[[10, 0, 0, 7]]),
    ("mixed.test", &[[169, 254, 169, 254], [93, 184, 215, 16]]),
];

/// A received request.
#[derive(Clone, Debug)]
pub struct Asked {
    /// The number of earlier requests.
    pub number: usize,
    /// `GET /v2/…`.
    pub line: String,
    pub head: String,
    pub body: String,
}

impl Asked {
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines.find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub fn host(&self) -> &str {
        self.header("host").unwrap_or_default()
    }

    pub fn is(&self, part: &str) -> bool {
        self.line.contains(part)
    }
}

/// The server's next action.
pub enum Act {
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
pub fn answer(status: u16, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Vec<Act> {
    let body = body.as_ref();
    let mut bytes = head(status, headers);
    bytes.truncate(bytes.len() - 2);
    bytes.extend(format!("content-length: {}\r\n\r\n", body.len()).as_bytes());
    bytes.extend_from_slice(body);
    vec![Act::Say(bytes)]
}

/// A response head without a body.
pub fn head(status: u16, headers: &[(&str, &str)]) -> Vec<u8> {
    let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    format!("HTTP/1.1 {status} Whatever\r\n{headers}\r\n").into_bytes()
}

pub const INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub const MANIFEST: &str =
    r#"{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[]}"#;

/// A well-formed manifest response.
pub fn index(body: &str) -> Vec<Act> {
    let digest = Digest::sha256(body.as_bytes()).to_string();
    answer(200, &[("content-type", INDEX), ("docker-content-digest", &digest), ("etag", "\"one\"")], body)
}

type Play = Arc<dyn Fn(&Asked) -> Vec<Act> + Send + Sync>;

/// The network of these tests.
#[derive(Clone, Debug)]
pub struct LoopbackNetwork {
    plain: SocketAddr,
    secure: SocketAddr,
    pub dialled: Arc<Mutex<Vec<IpAddr>>>,
}

impl Network for LoopbackNetwork {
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

/// A scripted server.
pub struct ScriptedUpstream {
    pub clock: ManualClock,
    pub network: LoopbackNetwork,
    pub scope: TaskScope,
    asked: Arc<Mutex<Vec<Asked>>>,
}

impl ScriptedUpstream {
    pub async fn new(play: impl Fn(&Asked) -> Vec<Act> + Send + Sync + 'static) -> Self {
        let (play, scope, asked): (Play, _, _) = (Arc::new(play), TaskScope::new(), Arc::default());
        let plain = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let secure = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let network = LoopbackNetwork {
            plain: plain.local_addr().unwrap(),
            secure: secure.local_addr().unwrap(),
            dialled: Arc::default(),
        };
        scope.spawn("evil", listen(plain, None, Arc::clone(&play), Arc::clone(&asked), scope.clone()));
        #[cfg(test)]
        scope.spawn(
            "evil",
            listen(secure, Some(crate::hostile::tls::acceptor()), play, Arc::clone(&asked), scope.clone()),
        );
        Self { clock: ManualClock::new(), network, scope, asked }
    }

    /// The network in which this is `registry.test`.
    pub fn network(&self) -> Arc<dyn Network> {
        Arc::new(self.network.clone())
    }

    pub fn asked(&self) -> Vec<Asked> {
        self.asked.lock().clone()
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
