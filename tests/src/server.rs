//! The parts of a test's own server: a listener, and HTTP/1.1 with one request on each connection.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::{panic, thread};

/// Serves each connection on its own thread, until it is dropped. A handler's panic then fails the test.
#[derive(Debug)]
pub struct Server {
    /// The address that it listens on.
    pub address: SocketAddr,
    listener: TcpListener,
    has_panicked: Arc<AtomicBool>,
}

impl Server {
    /// Starts on the loopback. A handler's errors are ignored, since a client may hang up at any time.
    pub fn start(handler: impl Fn(TcpStream) -> io::Result<()> + Send + Sync + 'static) -> Self {
        Self::on(TcpListener::bind("127.0.0.1:0").unwrap(), handler)
    }

    /// Starts on a given listener.
    #[expect(clippy::disallowed_methods, reason = "its threads end with their sockets")]
    pub fn on(listener: TcpListener, handler: impl Fn(TcpStream) -> io::Result<()> + Send + Sync + 'static) -> Self {
        let (accepting, has_panicked) = (listener.try_clone().unwrap(), Arc::<AtomicBool>::default());
        let shared = Arc::new((handler, Arc::clone(&has_panicked)));
        thread::spawn(move || {
            while let Ok((stream, _)) = accepting.accept() {
                let shared = Arc::clone(&shared);
                thread::spawn(move || {
                    let outcome = panic::catch_unwind(panic::AssertUnwindSafe(|| shared.0(stream)));
                    shared.1.fetch_or(outcome.is_err(), SeqCst);
                });
            }
        });
        Self { address: listener.local_addr().unwrap(), listener, has_panicked }
    }

    /// Its address as a URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = rustix::net::shutdown(&self.listener, rustix::net::Shutdown::Both);
        assert!(!self.has_panicked.load(SeqCst) || thread::panicking(), "the test's server panicked");
    }
}

/// A request. `target` is `path` with the query.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "HTTP's own terms")]
pub struct Request {
    pub method: String,
    pub target: String,
    pub path: String,
    pub body: Vec<u8>,
    headers: BTreeMap<String, String>,
}

impl Request {
    /// Reads one request.
    pub fn read(stream: impl Read) -> io::Result<Self> {
        let mut reader = BufReader::new(stream);
        let lines: Vec<_> = reader.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
        let mut words = lines.iter().take(1).flat_map(|line| line.split(' ')).map(str::to_owned);
        let (method, target) = words.next().zip(words.next()).ok_or(io::ErrorKind::UnexpectedEof)?;
        let pairs = lines.iter().filter_map(|line| line.split_once(": "));
        let headers: BTreeMap<_, _> = pairs.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body)?;
        Ok(Self { method, path: target.split('?').take(1).collect(), target, body, headers })
    }

    /// A header by its name in lower case; empty if it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// The last part of the path, if the part before it is `kind`.
    pub fn of(&self, kind: &str) -> Option<&str> {
        self.path.rsplit_once('/').filter(|(front, _)| front.ends_with(kind)).map(|(_, last)| last)
    }

    /// The first byte of an open `Range`.
    pub fn range(&self) -> Option<u64> {
        self.header("range").strip_prefix("bytes=")?.trim_end_matches('-').parse().ok()
    }

    /// The body; null if it is no JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// Writes the response. Each line of `headers` ends with CRLF.
    pub fn respond(&self, mut stream: impl Write, status: u16, headers: &str, body: &[u8]) -> io::Result<()> {
        let length = body.len();
        let head = format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n");
        stream.write_all(&[head.as_bytes(), if self.method == "HEAD" { &[] } else { body }].concat())?;
        stream.flush()
    }
}
