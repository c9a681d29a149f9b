//! An in-memory registry to which a test adds the quirks of a hosted one. It is an HTTP proxy too, and responds for any
//! host in a tunnel.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use tests::image::digest_of;
use tests::net::{Space, within};
use tests::server::{self, Request};
use tests::tls::Authority;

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
}

impl Server {
    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        let request = Request::read(&mut stream)?;
        let Some(tls) = self.tls.clone().filter(|_| request.method == "CONNECT") else {
            return self.reply(&mut stream, request);
        };
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let mut stream = StreamOwned::new(ServerConnection::new(tls).map_err(io::Error::other)?, stream);
        let request = Request::read(&mut stream)?;
        self.reply(&mut stream, request)
    }

    fn reply(&self, stream: &mut impl Write, request: Request) -> io::Result<()> {
        let mut content = self.content.lock().unwrap();
        let Reply(status, headers, body) =
            (self.habit)(&mut content, &request).unwrap_or_else(|| content.answer(&request));
        content.log.push((request.clone(), status));
        drop(content);
        let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        request.respond(stream, status, &headers, &body)
    }
}

pub(super) struct Imitation {
    server: Arc<Server>,
    listener: server::Server,
}

impl Imitation {
    pub(super) fn new(habit: Habit) -> Self {
        Self::at(None, "127.0.0.1:0", None, habit)
    }

    /// `authority` has the certificate for the hosts in tunnels.
    pub(super) fn at(space: Option<&Space>, address: &str, authority: Option<&Authority>, habit: Habit) -> Self {
        let tls = authority.map(Authority::server_config);
        let listener = within(space, || TcpListener::bind(address)).unwrap();
        let server = Arc::new(Server { content: Mutex::default(), habit, tls });
        let shared = Arc::clone(&server);
        Self { server, listener: server::Server::on(listener, move |stream| shared.serve(stream)) }
    }

    pub(super) fn url(&self) -> String {
        self.listener.url()
    }

    pub(super) fn content(&self) -> MutexGuard<'_, Content> {
        self.server.content.lock().unwrap()
    }

    /// The number of requests that `is_it` selects, by the request and the status of its answer.
    pub(super) fn count(&self, is_it: impl Fn(&Request, u16) -> bool) -> usize {
        self.content().log.iter().filter(|(request, status)| is_it(request, *status)).count()
    }
}
