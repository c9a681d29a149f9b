//! A small HTTP client for requests that no registry client sends: odd uploads, the admin API, readiness.

use std::{fs, io::Read, path::Path, sync::Arc, time::Duration};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use ureq::{
    Agent, Body,
    http::{HeaderMap, Request, Response},
    tls::{Certificate, RootCerts, TlsConfig},
};

use crate::net::{self, Space};

/// The timeout for a response on loopback with its body, generous for a busy machine.
const LIMIT: Duration = Duration::from_secs(300);

/// A response, read completely.
#[derive(Debug)]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Vec<u8>,
}

impl Answer {
    /// A header as text, empty when absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// The body as text, for messages and small responses.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON.
    #[track_caller]
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("not JSON ({error}): {}", self.text()))
    }

    /// Panics with the whole response unless its status is `status`.
    #[track_caller]
    pub fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{:?}\n{}", self.headers, self.text());
        self
    }
}

/// A client bound to one base address; with a user it authenticates every request.
#[derive(Debug, Clone)]
pub struct Web {
    base: String,
    user: Option<(String, String)>,
    agent: Agent,
    space: Option<Space>,
}

impl Web {
    /// A client for `base` (`http://host:port`), trusting only the authority in `root` when that is given.
    pub fn new(base: &str, root: Option<&Path>) -> Self {
        let mut config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .proxy(None)
            .timeout_global(Some(LIMIT));
        if let Some(root) = root {
            let pem = fs::read(root).expect("the authority's certificate is there");
            let trusted = Certificate::from_pem(&pem).expect("the authority's certificate parses");
            let tls = TlsConfig::builder()
                .root_certs(RootCerts::new_with_certs(&[trusted]))
                .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
                .build();
            config = config.tls_config(tls);
        }
        Self { base: base.to_owned(), user: None, agent: Agent::new_with_config(config.build()), space: None }
    }

    /// The same client in another network.
    #[must_use]
    pub fn within(self, space: Option<&Space>) -> Self {
        Self { space: space.cloned(), ..self }
    }

    /// The same client, authenticating as `user`.
    #[must_use]
    pub fn signed_in(&self, user: &str, password: &str) -> Self {
        Self { user: Some((user.to_owned(), password.to_owned())), ..self.clone() }
    }

    /// Sends a request. `target` is a path or, as in a `Location`, a whole URL. Returns `None` if there is no response.
    pub fn try_send(&self, method: &str, target: &str, headers: &[(&str, &str)], body: &[u8]) -> Option<Answer> {
        let mut answer = self.request(method, target, headers, body)?;
        let body = answer.body_mut().with_config().limit(1 << 30).read_to_vec().ok()?;
        Some(Answer { status: answer.status().as_u16(), headers: answer.headers().clone(), body })
    }

    /// GET, without waiting for the body: returns the status and a reader.
    #[track_caller]
    pub fn open(&self, target: &str) -> (u16, Box<dyn Read + Send>) {
        let answer = self.request("GET", target, &[], &[]).unwrap_or_else(|| panic!("no answer to GET {target}"));
        (answer.status().as_u16(), Box::new(answer.into_body().into_reader()))
    }

    fn request(&self, method: &str, target: &str, headers: &[(&str, &str)], body: &[u8]) -> Option<Response<Body>> {
        let address = if target.contains("://") { target.to_owned() } else { format!("{}{target}", self.base) };
        let mut request = Request::builder().method(method).uri(&address);
        if let Some((user, password)) = &self.user {
            let pair = BASE64_STANDARD.encode(format!("{user}:{password}"));
            request = request.header("Authorization", format!("Basic {pair}"));
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        // Methods without a body must not announce one: some servers refuse a GET that carries a length.
        let send = || -> Result<Response<Body>, ureq::Error> {
            if matches!(method, "GET" | "HEAD" | "DELETE") {
                self.agent.run(request.body(()).expect("a well-formed request"))
            } else {
                self.agent.run(request.body(body).expect("a well-formed request"))
            }
        };
        net::within(self.space.as_ref(), send).ok()
    }

    /// Sends a request, and panics if there is no response.
    #[track_caller]
    pub fn send(&self, method: &str, target: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
        self.try_send(method, target, headers, body).unwrap_or_else(|| panic!("no answer to {method} {target}"))
    }

    /// GET.
    #[track_caller]
    pub fn get(&self, target: &str) -> Answer {
        self.send("GET", target, &[], &[])
    }

    /// POST of JSON.
    #[track_caller]
    pub fn post_json(&self, target: &str, body: &serde_json::Value) -> Answer {
        self.send("POST", target, &[("Content-Type", "application/json")], body.to_string().as_bytes())
    }
}

/// Sends a `DELETE`.
pub fn delete(web: &Web, target: &str) -> Answer {
    web.send("DELETE", target, &[], &[])
}
