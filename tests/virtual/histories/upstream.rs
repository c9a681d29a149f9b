//! The registry behind the project `cache`, on a machine of its own. One of its repositories needs a login.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use tests::image::digest_of;
use tests::push;
use tests::server::{Request, Server};
use virtual_fleet::{Line, Machine};

use crate::images::Image;
use crate::names::{Origin, Tag};

pub(crate) const USER: &str = "buyer";
pub(crate) const PASSWORD: &str = "Quay-Side-4711";

/// The only tag of its repositories.
pub(crate) const TAG: Tag = Tag::Prod;

pub(crate) struct Upstream {
    server: Server,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The media types and bodies by their paths.
    files: BTreeMap<String, (&'static str, Vec<u8>)>,
    is_failing: bool,
    /// The clients whose last request got 503.
    failed: BTreeSet<IpAddr>,
}

impl Upstream {
    /// Starts it with the first image in each repository.
    pub(crate) fn start() -> Self {
        let machine = Machine::new(Line::default());
        let listener = machine.space().inside(|| TcpListener::bind((machine.address(), 5000))).unwrap();
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let upstream = Self { server: Server::on(listener, move |client| serve(&shared, &client)), state };
        for origin in Origin::ALL {
            upstream.publish(origin, 1);
        }
        upstream
    }

    pub(crate) fn url(&self) -> String {
        self.server.url()
    }

    /// Moves the tag to an image.
    pub(crate) fn publish(&self, origin: Origin, number: u8) {
        let repository = origin.repository();
        let image = Image::new(repository, number);
        let files = &mut self.state.lock().unwrap().files;
        let media_type = if image.children.is_empty() { push::MANIFEST } else { push::INDEX };
        for reference in [TAG.name(), &image.digest] {
            files.insert(format!("/v2/{repository}/manifests/{reference}"), (media_type, image.manifest.clone()));
        }
        for child in image.children {
            files.insert(format!("/v2/{repository}/manifests/{}", digest_of(&child)), (push::MANIFEST, child));
        }
        for blob in image.blobs {
            files.insert(format!("/v2/{repository}/blobs/{}", digest_of(&blob)), ("application/octet-stream", blob));
        }
        let tags = json!({ "name": repository, "tags": [TAG.name()] }).to_string().into_bytes();
        files.insert(format!("/v2/{repository}/tags/list"), ("application/json", tags));
    }

    /// Sets whether it answers every request with 503.
    pub(crate) fn set_failing(&self, is_failing: bool) {
        self.state.lock().unwrap().is_failing = is_failing;
    }

    /// Whether its last response to a machine was 503.
    pub(crate) fn has_last_failed(&self, client: Ipv4Addr) -> bool {
        self.state.lock().unwrap().failed.contains(&client.into())
    }
}

fn serve(state: &Mutex<State>, client: &TcpStream) -> io::Result<()> {
    let request = Request::read(client)?;
    let address = client.peer_addr()?.ip();
    let (status, headers, body) = response(&state.lock().unwrap(), &request);
    if status == 503 {
        state.lock().unwrap().failed.insert(address);
    } else {
        state.lock().unwrap().failed.remove(&address);
    }
    request.respond(client, status, &headers, &body)
}

fn response(state: &State, request: &Request) -> (u16, String, Vec<u8>) {
    let error = |status, headers: &str, code| {
        let body = json!({ "errors": [{ "code": code, "message": code }] }).to_string().into_bytes();
        (status, format!("Content-Type: application/json\r\n{headers}"), body)
    };
    let login = format!("Basic {}", BASE64_STANDARD.encode(format!("{USER}:{PASSWORD}")));
    let is_public = request.path.contains(Origin::Public.repository());
    if state.is_failing {
        return error(503, "", "UNAVAILABLE");
    }
    if !is_public && request.header("authorization") != login {
        return error(401, "WWW-Authenticate: Basic realm=\"upstream\"\r\n", "UNAUTHORIZED");
    }
    match state.files.get(&request.path) {
        Some((media_type, body)) => {
            let headers = format!("Content-Type: {media_type}\r\nDocker-Content-Digest: {}\r\n", digest_of(body));
            (200, headers, body.clone())
        }
        None if request.path == "/v2/" => (200, String::new(), b"{}".to_vec()),
        None => error(404, "", "MANIFEST_UNKNOWN"),
    }
}
