//! An in-memory registry to which a test adds the quirks of a hosted one. It is an HTTP proxy too, and responds for any
//! host in a tunnel. It owns its threads.

#![expect(clippy::disallowed_methods, reason = "a server of the test runs on threads beside it")]

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use tests::image::digest_of;
use tests::net::{Space, within};
use tests::tls::Authority;

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) method: String,
    /// Without the query.
    pub(super) path: String,
    headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

impl Request {
    /// Empty if it is missing.
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// The last part of the path, if the part before it is `kind`.
    pub(super) fn of(&self, kind: &str) -> Option<&str> {
        self.path.rsplit_once('/').filter(|(front, _)| front.ends_with(kind)).map(|(_, last)| last)
    }

    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

pub(super) struct Reply(pub(super) u16, pub(super) Vec<(&'static str, String)>, pub(super) Vec<u8>);

impl Reply {
    pub(super) fn text(status: u16, body: impl std::fmt::Display) -> Self {
        Self(status, Vec::new(), body.to_string().into_bytes())
    }

    pub(super) fn refusal(status: u16, detail: &str) -> Self {
        Self::text(status, json!({"errors": [{"message": "refused", "detail": detail}]}))
    }
}

/// One repository, under any name.
#[derive(Default)]
pub(super) struct Content {
    blobs: BTreeMap<String, Vec<u8>>,
    pub(super) uploads: BTreeMap<String, Vec<u8>>,
    pub(super) manifests: BTreeMap<String, Vec<u8>>,
    pub(super) tags: BTreeMap<String, String>,
    /// Each request, with the status of its answer.
    pub(super) log: Vec<(Request, u16)>,
}

impl Content {
    pub(super) fn digest(&self, reference: &str) -> Option<String> {
        Some(self.tags.get(reference).map_or(reference, String::as_str).to_owned())
            .filter(|digest| self.manifests.contains_key(digest))
    }

    fn answer(&mut self, request: &Request) -> Reply {
        let missing = Reply::refusal(404, "unknown");
        if let Some(id) = request.of("/uploads") {
            let id = if id.is_empty() { self.log.len().to_string() } else { id.to_owned() };
            let bytes = self.uploads.entry(id.clone()).or_default();
            bytes.extend(&request.body);
            if request.method == "PUT" {
                self.blobs.insert(digest_of(bytes), bytes.clone());
                return Reply::text(201, "");
            }
            return Reply(202, vec![("Location", id)], Vec::new());
        }
        if let Some(digest) = request.of("/blobs") {
            return self.blobs.get(digest).map_or(missing, |bytes| Reply(200, Vec::new(), bytes.clone()));
        }
        if request.of("/tags").is_some() {
            return Reply::text(200, json!({"tags": self.tags.keys().collect::<Vec<_>>()}));
        }
        let Some(reference) = request.of("/manifests") else {
            return if request.path == "/v2/" { Reply::text(200, "{}") } else { missing };
        };
        match (request.method.as_str(), self.digest(reference)) {
            ("PUT", _) => {
                self.manifests.insert(digest_of(&request.body), request.body.clone());
                self.tags.extend((!reference.contains(':')).then(|| (reference.to_owned(), digest_of(&request.body))));
                Reply::text(201, "")
            }
            (_, None) => missing,
            ("DELETE", Some(_)) => {
                self.tags.retain(|tag, digest| tag != reference && digest != reference);
                self.manifests.remove(reference);
                Reply::text(202, "")
            }
            (_, Some(digest)) => {
                let bytes = self.manifests[&digest].clone();
                let kind = serde_json::from_slice::<Value>(&bytes).unwrap()["mediaType"].as_str().unwrap().to_owned();
                Reply(200, vec![("Content-Type", kind), ("Docker-Content-Digest", digest)], bytes)
            }
        }
    }
}

/// Answers a request in place of the registry, or leaves it to it.
pub(super) type Habit = fn(&mut Content, &Request) -> Option<Reply>;

struct Server {
    content: Mutex<Content>,
    habit: Habit,
    tls: Option<Arc<ServerConfig>>,
    ends: AtomicBool,
}

impl Server {
    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        let request = read(&mut stream)?;
        let Some(tls) = self.tls.clone().filter(|_| request.method == "CONNECT") else {
            return self.reply(&mut stream, request);
        };
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let mut stream = StreamOwned::new(ServerConnection::new(tls).map_err(io::Error::other)?, stream);
        let request = read(&mut stream)?;
        self.reply(&mut stream, request)
    }

    fn reply(&self, stream: &mut impl Write, request: Request) -> io::Result<()> {
        let (mut content, is_head) = (self.content.lock().unwrap(), request.method == "HEAD");
        let Reply(status, headers, body) =
            (self.habit)(&mut content, &request).unwrap_or_else(|| content.answer(&request));
        content.log.push((request, status));
        drop(content);
        let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let head =
            format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {}\r\n{headers}\r\n", body.len());
        stream.write_all(&[head.as_bytes(), if is_head { &[] } else { &body }].concat())?;
        stream.flush()
    }
}

fn read(stream: impl Read) -> io::Result<Request> {
    let mut reader = BufReader::new(stream);
    let lines: Vec<String> = reader.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
    let mut words = lines.first().ok_or(io::ErrorKind::UnexpectedEof)?.split([' ', '?']).map(str::to_owned);
    let pairs = lines.iter().filter_map(|line| line.split_once(": "));
    let headers = pairs.map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned())).collect();
    let (method, path) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let mut request = Request { method, path, headers, body: Vec::new() };
    request.body = vec![0; request.header("content-length").parse().unwrap_or(0)];
    reader.read_exact(&mut request.body)?;
    Ok(request)
}

pub(super) struct Imitation {
    server: Arc<Server>,
    address: String,
    space: Option<Space>,
}

impl Imitation {
    pub(super) fn new(habit: Habit) -> Self {
        Self::at(None, "127.0.0.1:0", None, habit)
    }

    /// `authority` has the certificate for the hosts in tunnels.
    pub(super) fn at(space: Option<&Space>, address: &str, authority: Option<&Authority>, habit: Habit) -> Self {
        let tls = authority.map(|authority| {
            let chain = vec![CertificateDer::from_pem_file(authority.certificate()).unwrap()];
            let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
            let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
            Arc::new(builder.with_single_cert(chain, PrivateKeyDer::from_pem_file(authority.key()).unwrap()).unwrap())
        });
        let listener = within(space, || TcpListener::bind(address)).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = Arc::new(Server { content: Mutex::default(), habit, tls, ends: AtomicBool::new(false) });
        let shared = Arc::clone(&server);
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !shared.ends.load(Ordering::SeqCst)) {
                let server = Arc::clone(&shared);
                thread::spawn(move || server.serve(stream));
            }
        });
        Self { server, address, space: space.cloned() }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn content(&self) -> MutexGuard<'_, Content> {
        self.server.content.lock().unwrap()
    }

    /// The number of requests that `is_it` selects, by the request and the status of its answer.
    pub(super) fn count(&self, is_it: impl Fn(&Request, u16) -> bool) -> usize {
        self.content().log.iter().filter(|(request, status)| is_it(request, *status)).count()
    }
}

impl Drop for Imitation {
    fn drop(&mut self) {
        self.server.ends.store(true, Ordering::SeqCst);
        drop(within(self.space.as_ref(), || TcpStream::connect(&self.address)));
    }
}
