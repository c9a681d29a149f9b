//! The connection to the node that a command acts on: the local node through its socket, or a remote one by URL.

use std::fmt::Debug;
use std::io::{self, IsTerminal, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api_types::Received;
use api_types::users::RobotsLeft;
use base::config::text;
use base::egress::{OutboundProxy, ProxyFailure};
use base::os::outbound::{Destination, HttpClient, OutboundError, OutboundHttp, OutboundLimits, TrustedRoots};
use base64::Engine;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};
use protocol::io::Clock;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::mpsc;

use super::Global;
use super::discovery::{keeps_data, waiting};
use super::failure::{Code, Failure, chain};
use super::login::{ADMIN, Login, Logins};
use super::read_ahead::{PAGE, Responses};
use super::warnings::NodeWarnings;

/// The socket in the data directory through which the machine's operator talks to the node.
pub const SOCKET: &str = "portolan.sock";
/// The timeout for quick requests.
pub(super) const SHORT: Duration = Duration::from_secs(30);
/// The timeout for requests that read all data.
pub(super) const LONG: Duration = Duration::from_secs(7 * 24 * 3600);

/// The maximum number of pages in one list: a million items are enough for a terminal.
const MAX_PAGES: usize = 10_000;
const CONNECT: Duration = Duration::from_secs(10);
const MAX_ANSWER: usize = 16 << 20;
const MAX_PASSWORD: u64 = 4096;

/// An API client for one node. Clones share their sockets, also between threads.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    http: Arc<dyn OutboundHttp>,
    to: Destination,
    authorization: Option<HeaderValue>,
    /// The site that should answer, if not the node's own.
    site: Option<String>,
    /// The node's dry run in which [`Connection::ask`] runs its requests.
    pub(super) dry_run: Option<u32>,
    warnings: NodeWarnings,
    /// Whether the warnings about reads are collected too.
    reports_reads: bool,
    /// The responses that were read ahead.
    known: Arc<Responses>,
    runtime: Arc<tokio::runtime::Runtime>,
}

/// A node's response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Answer {
    /// The status.
    pub(super) status: StatusCode,
    /// The body.
    pub(super) body: Bytes,
}

/// The extension of a request that is sent without credentials.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AsVisitor;

impl Connection {
    /// Connects to the node of this data directory.
    ///
    /// # Errors
    /// [`Failure`] if the runtime cannot be created.
    pub(super) fn local(data: &Path) -> Result<Self, Failure> {
        let http = Box::new(HttpClient::new(TrustedRoots::System));
        Self::with(http, Destination::Socket(data.join(SOCKET)), None)
    }

    /// Authenticates as the account that --user names, if any.
    ///
    /// # Errors
    /// [`Failure`] if no password is available.
    pub(super) fn with_login(self, global: &Global) -> Result<Self, Failure> {
        let Some(user) = &global.user else { return Ok(self) };
        let authorization = Some(basic(user, &password(global)?)?);
        Ok(Self { authorization, ..self })
    }

    /// Whether `--site` names the site that answers.
    pub(super) const fn is_for_another_site(&self) -> bool {
        self.site.is_some()
    }

    /// Directs requests to another site.
    pub(super) fn at(self, site: Option<&str>) -> Self {
        Self { site: site.map(str::to_owned), known: Arc::default(), ..self }
    }

    /// Returns a connection that answers a GET from these responses, if they have its path.
    pub(super) fn knowing(&self, responses: Responses) -> Self {
        Self { known: Arc::new(responses), ..self.clone() }
    }

    /// Whether the response for this path was read ahead.
    pub(super) fn knows(&self, path: &str) -> bool {
        self.known.contains_key(path)
    }

    /// Collects the node's warnings about changes in `warnings`.
    pub(super) fn reporting_to(self, warnings: &NodeWarnings) -> Self {
        Self { warnings: warnings.clone(), ..self }
    }

    /// Also collects the node's warnings about reads, such as that of a search which stopped early.
    pub(super) fn reporting_reads(self) -> Self {
        Self { reports_reads: true, ..self }
    }

    /// Connects to the node at `url`.
    ///
    /// # Errors
    /// [`Failure`] if the URL is invalid, or the password is missing or would be sent in clear text.
    pub(super) fn remote(url: &str, global: &Global) -> Result<Self, Failure> {
        let url = &url_of(url, global)?;
        let given = global.password_file.is_some() || std::env::var_os("PORTOLAN_PASSWORD").is_some();
        let saved = if given { None } else { Logins::read()?.of(url, global.user.as_deref()) };
        let login = match saved {
            Some(login) => login,
            None => {
                // Check before prompting for a password that could not be sent.
                if !global.allow_plain {
                    guard(&destination(url)?)?;
                }
                let user = global.user.clone().unwrap_or_else(|| ADMIN.into());
                Login { user, password: password(global)?.into(), ca: None, allow_plain: false, key_id: None }
            }
        };
        Self::logged_in(url, global, &login)
    }

    /// Connects to the node at `url` without credentials.
    ///
    /// # Errors
    /// [`Failure`] if the URL is invalid or the certificates can't be read.
    pub(super) fn anonymous(url: &str, ca: Option<&Path>) -> Result<Self, Failure> {
        let trust = match ca {
            Some(path) => TrustedRoots::read(path).map_err(|error| unreadable(path, &error))?,
            None => TrustedRoots::System,
        };
        Self::with(Box::new(HttpClient::new(trust).through(OutboundProxy::from_environment())), destination(url)?, None)
    }

    /// Connects to the node at `url` with these credentials.
    ///
    /// # Errors
    /// [`Failure`] if the URL is invalid or the password would be sent in clear text.
    pub(super) fn logged_in(url: &str, global: &Global, login: &Login) -> Result<Self, Failure> {
        let to = destination(url)?;
        if !global.allow_plain && !login.allow_plain {
            guard(&to)?;
        }
        let trust = match global.ca.as_ref().or(login.ca.as_ref()) {
            Some(path) => TrustedRoots::read(path).map_err(|error| unreadable(path, &error))?,
            None => TrustedRoots::System,
        };
        let authorization = basic(&login.user, login.password.reveal())?;
        Self::with(Box::new(HttpClient::new(trust).through(OutboundProxy::from_environment())), to, Some(authorization))
    }

    /// Connects to any destination with any HTTP client.
    ///
    /// # Errors
    /// [`Failure`] if the runtime cannot be created.
    pub(super) fn with(
        http: Box<dyn OutboundHttp>,
        to: Destination,
        authorization: Option<HeaderValue>,
    ) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Failure::new(Code::Unreachable, format!("no runtime: {error}")))?;
        Ok(Self {
            http: http.into(),
            to,
            authorization,
            site: None,
            dry_run: None,
            warnings: NodeWarnings::default(),
            reports_reads: false,
            known: Arc::default(),
            runtime: Arc::new(runtime),
        })
    }

    /// Sends a GET and decodes the response.
    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        decode(&self.accepted(Method::GET, path, Bytes::new(), SHORT)?)
    }

    /// Sends a POST without a body and decodes the response.
    pub(super) fn post<T: DeserializeOwned>(&self, path: &str, within: Duration) -> Result<T, Failure> {
        decode(&self.accepted(Method::POST, path, Bytes::new(), within)?)
    }

    /// Sends a JSON document.
    pub(super) fn send(&self, path: &str, document: &Value) -> Result<(), Failure> {
        self.accepted(Method::POST, path, document.to_string().into(), SHORT).map(drop)
    }

    /// Sends a POST without a body and ignores the response body.
    pub(super) fn post_empty(&self, path: &str) -> Result<(), Failure> {
        self.post_within(path, SHORT)
    }

    /// The same, for a request that may take long.
    pub(super) fn post_within(&self, path: &str, within: Duration) -> Result<(), Failure> {
        self.accepted(Method::POST, path, Bytes::new(), within).map(drop)
    }

    /// Posts a JSON document and decodes the response.
    pub(super) fn send_for<T: DeserializeOwned>(
        &self,
        path: &str,
        document: &Value,
        within: Duration,
    ) -> Result<T, Failure> {
        decode(&self.accepted(Method::POST, path, document.to_string().into(), within)?)
    }

    /// Fetches all pages of a list.
    pub(super) fn list(&self, path: &str) -> Result<Vec<Value>, Failure> {
        self.list_of(path)
    }

    /// Like `list`, but keeps only the fields of `T`, for lists of any length.
    pub(super) fn list_of<T: DeserializeOwned + PartialEq>(&self, path: &str) -> Result<Vec<T>, Failure> {
        let (all, has_ended) = self.pages(path, MAX_PAGES)?;
        if has_ended {
            Ok(all)
        } else {
            Err(Failure::new(Code::Refused, format!("more than {} items", PAGE * MAX_PAGES)))
        }
    }

    /// Sends a PUT with a JSON document.
    pub(super) fn put(&self, path: &str, document: &Value) -> Result<(), Failure> {
        self.accepted(Method::PUT, path, document.to_string().into(), SHORT).map(drop)
    }

    /// Sends a PATCH with a JSON document and decodes the response.
    pub(super) fn patch_for<T: DeserializeOwned>(&self, path: &str, document: &Value) -> Result<T, Failure> {
        decode(&self.accepted(Method::PATCH, path, document.to_string().into(), SHORT)?)
    }

    /// Sends a DELETE.
    pub(super) fn delete(&self, path: &str) -> Result<(), Failure> {
        self.accepted(Method::DELETE, path, Bytes::new(), SHORT).map(drop)
    }

    /// Deletes an account or a membership. Returns the robots it created, which keep working.
    pub(super) fn delete_maker(&self, path: &str) -> Result<Vec<String>, Failure> {
        let body = self.accepted(Method::DELETE, path, Bytes::new(), SHORT)?;
        Ok(decode::<Received<RobotsLeft>>(&body)?.typed.robots)
    }

    pub(super) fn pause(&self, clock: &dyn Clock, time: Duration) {
        self.run(async { clock.sleep(time).await });
    }

    fn accepted(&self, method: Method, path: &str, body: Bytes, within: Duration) -> Result<Bytes, Failure> {
        let answer = self.ask(method, path, body, within)?;
        if answer.status.is_success() { Ok(answer.body) } else { Err(self.refusal(&answer)) }
    }

    /// Sends a request and returns the response, whatever its status.
    ///
    /// # Errors
    /// [`Failure`] if there is no response.
    pub(super) fn ask(&self, method: Method, path: &str, body: Bytes, within: Duration) -> Result<Answer, Failure> {
        if let Some(answer) = self.known.get(path).filter(|_| method == Method::GET) {
            return Ok(answer.clone());
        }
        let (method, path, body) = match self.dry_run {
            Some(id) => {
                let body = serde_json::from_slice::<Value>(&body).ok();
                let request = serde_json::json!({ "id": id, "method": method.as_str(), "path": path, "body": body });
                (Method::POST, "/api/v2.0/mesh/dry-runs/requests", Bytes::from(request.to_string()))
            }
            None => (method, path, body),
        };
        // A numeric project name must be treated as a name, not as an ID.
        let mut request = Request::builder().method(method).uri(path).header("x-is-resource-name", "true");
        if body.is_empty() {
            // Harbor's routes escape a description for the pages of Harbor's own portal.
            request = request.header("prefer", "text=plain");
        } else {
            // A command must fail if the node does not know one of its fields.
            request = request.header(CONTENT_TYPE, "application/json").header("prefer", "handling=strict");
        }
        let is_change = request.method_ref().is_some_and(|method| !method.is_safe());
        let answer = self.run(self.exchange(request, body, within))?;
        if is_change || self.reports_reads {
            self.warnings.add(answer.headers());
        }
        Ok(Answer { status: answer.status(), body: answer.into_body() })
    }

    /// Blocks on a future, which may send concurrent requests with [`Connection::exchange`].
    pub(super) fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    /// Sends a raw request and returns the response with its headers, whatever its status.
    ///
    /// # Errors
    /// [`Failure`] if there is no response.
    pub(super) async fn exchange(
        &self,
        mut request: http::request::Builder,
        body: Bytes,
        within: Duration,
    ) -> Result<Response<Bytes>, Failure> {
        if let Some(site) = &self.site {
            if !request.uri_ref().is_some_and(|uri| uri.path().starts_with("/api/")) {
                return Err(not_forwarded());
            }
            request = request.header("portolan-site", site);
        }
        let is_visitor = request.extensions_ref().is_some_and(|all| all.get::<AsVisitor>().is_some());
        if let Some(authorization) = self.authorization.as_ref().filter(|_| !is_visitor) {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(body).map_err(|error| Failure::new(Code::Usage, error.to_string()))?;
        let bounds = OutboundLimits { connect: CONNECT, total: within, body: MAX_ANSWER };
        self.http.request(&self.to, request, bounds).await.map_err(|error| self.no_answer(&error))
    }

    /// Posts a streaming body. The response is streamed to `answer`, or else returned.
    ///
    /// # Errors
    /// [`Failure`], also for an unsuccessful status.
    pub(super) async fn stream(
        &self,
        path: &str,
        media_type: &str,
        body: mpsc::Receiver<Bytes>,
        answer: Option<mpsc::Sender<Bytes>>,
    ) -> Result<Bytes, Failure> {
        if self.is_for_another_site() {
            return Err(not_forwarded());
        }
        let mut request = Request::post(path).header(CONTENT_TYPE, media_type);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(body).map_err(|error| Failure::new(Code::Usage, error.to_string()))?;
        let bounds = OutboundLimits { connect: CONNECT, total: LONG, body: MAX_ANSWER };
        let response = self.http.stream(&self.to, request, answer, bounds).await;
        let response = response.map_err(|error| self.no_answer(&error))?;
        let answer = Answer { status: response.status(), body: response.into_body() };
        if answer.status.is_success() { Ok(answer.body) } else { Err(self.refusal(&answer)) }
    }

    fn no_answer(&self, error: &OutboundError) -> Failure {
        if let Destination::Socket(socket) = &self.to
            && let Some(waits) = socket.parent().and_then(waiting)
        {
            return waits;
        }
        let cause = format!("{}: {}", self.name(), chain(error));
        if let Some(other) = self.other_scheme(error) {
            let (speaks, next) = match self.to {
                Destination::Tls { .. } => {
                    ("does not use TLS", format!("{other}, with --allow-plain on another machine"))
                }
                Destination::Plain { .. } | Destination::Socket(_) => ("expects HTTPS, not plain HTTP", other),
            };
            return Failure::new(Code::Tls, format!("{} {speaks}", self.name())).next(next);
        }
        match error {
            OutboundError::Connect(io) if ProxyFailure::of(io).is_some() => {
                Failure::new(Code::Unreachable, cause).next("check HTTPS_PROXY or HTTP_PROXY, or add the node to NO_PROXY")
            }
            OutboundError::Connect(io) if io.kind() == io::ErrorKind::PermissionDenied => {
                Failure::new(Code::Denied, cause).next("the same command as the user the node runs as")
            }
            OutboundError::Connect(_) => Failure::new(Code::Unreachable, cause).next(match &self.to {
                // The directory already holds a node's data, so suggest starting that node.
                Destination::Socket(socket) if socket.parent().is_some_and(keeps_data) => {
                    "start that node (systemctl start portolan, or portolan serve as before), or --data DIR with a running one"
                }
                Destination::Socket(_) => "--data DIR with the directory of a running node, or --server HOST:PORT",
                Destination::Plain { .. } | Destination::Tls { .. } => "portolan doctor, on the node's machine",
            }),
            OutboundError::Tls(_) => Failure::new(Code::Tls, cause).next("--ca FILE with the CA certificate to trust"),
            OutboundError::Late(_) => Failure::new(Code::Late, cause).next("portolan doctor"),
            OutboundError::TooLarge(_) | OutboundError::Broken(_) => {
                Failure::new(Code::Unexpected, cause).next("portolan doctor")
            }
        }
    }

    /// Returns the URL with the other scheme if the error shows that the server uses it.
    fn other_scheme(&self, error: &OutboundError) -> Option<String> {
        match (&self.to, error) {
            (Destination::Tls { .. }, OutboundError::Tls(error)) => {
                speaks_no_tls(error).then(|| format!("http://{}", self.name()))
            }
            (Destination::Plain { .. }, OutboundError::Broken(error)) => {
                let error = error.downcast_ref::<base::os::http_pool::ExchangeError>()?;
                error.is_not_http().then(|| format!("https://{}", self.name()))
            }
            (Destination::Socket(_) | Destination::Tls { .. } | Destination::Plain { .. }, _) => None,
        }
    }

    pub(super) fn refusal(&self, answer: &Answer) -> Failure {
        crate::refusal::failure(answer, self.authorization.is_some(), self.site.as_deref())
    }

    /// The node's display name.
    pub(super) fn name(&self) -> String {
        match &self.to {
            Destination::Socket(path) => path.display().to_string(),
            Destination::Plain { host, port } | Destination::Tls { host, port } if host.contains(':') => {
                format!("[{host}]:{port}")
            }
            Destination::Plain { host, port } | Destination::Tls { host, port } => format!("{host}:{port}"),
        }
    }
}

/// Whether a handshake failed because the other side answered in clear text.
pub(super) fn speaks_no_tls(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    matches!(cause, Some(rustls::Error::InvalidMessage(_)))
}

/// Sites forward only the administration API, and no streams.
fn not_forwarded() -> Failure {
    Failure::new(Code::Usage, "this command moves content, which sites do not forward: --site can't be used with it")
        .next("--server with the address of that site")
}

pub(super) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|error| {
        let next = "portolan version, here and on the node: they may differ";
        Failure::new(Code::Unexpected, format!("this version can't read the node's answer: {error}")).next(next)
    })
}

/// Resolves a node's name, which may be `HOST:PORT`, to a URL. Prefers the URL of a saved login, then HTTPS. Uses plain
/// HTTP if the node has no TLS and is on this machine or plain HTTP was allowed.
///
/// # Errors
/// [`Failure`] if there is no such node, or it only uses plain HTTP.
pub(super) fn url_of(named: &str, global: &Global) -> Result<String, Failure> {
    if named.contains("://") {
        destination(named)?;
        return Ok(named.to_owned());
    }
    let secure = format!("https://{named}");
    let to = destination(&secure)?;
    if let Some(known) = Logins::read()?.url_of(named) {
        return Ok(known);
    }
    let asked = Connection::anonymous(&secure, global.ca.as_deref())?;
    let request =
        Request::get("/v2/").body(Bytes::new()).map_err(|error| Failure::new(Code::Usage, error.to_string()))?;
    let bounds = OutboundLimits { connect: CONNECT, total: SHORT, body: MAX_ANSWER };
    let Err(error) = asked.run(asked.http.request(&to, request, bounds)) else { return Ok(secure) };
    let here = matches!(&to, Destination::Tls { host, .. } if is_this_machine(host));
    match asked.other_scheme(&error) {
        // Without an explicit port, each scheme has its own default.
        Some(_) if here || global.allow_plain => Ok(format!("http://{named}")),
        Some(_) | None => Err(asked.no_answer(&error)),
    }
}

/// Checks that a server answers at the URL and may be sent a password.
///
/// # Errors
/// [`Failure`] if no server answers with this scheme, or others could read the password.
pub(super) fn greet(url: &str, global: &Global) -> Result<(), Failure> {
    if !global.allow_plain {
        guard(&destination(url)?)?;
    }
    Connection::anonymous(url, global.ca.as_deref())?.ask(Method::GET, "/v2/", Bytes::new(), SHORT).map(drop)
}

pub(super) fn destination(url: &str) -> Result<Destination, Failure> {
    let wrong = || {
        Failure::new(Code::Usage, format!("{url:?} is not the URL of a node"))
            .next("HOST, HOST:PORT or https://HOST:PORT")
    };
    let uri: Uri = url.parse().map_err(|_| wrong())?;
    let host = uri.host().filter(|host| !host.is_empty()).ok_or_else(wrong)?;
    let host = host.trim_matches(['[', ']']).to_owned();
    let userinfo = uri.authority().is_some_and(|authority| authority.as_str().contains('@'));
    if uri.path() != "/" || uri.query().is_some() || userinfo {
        return Err(wrong());
    }
    match uri.scheme_str() {
        Some("http") => Ok(Destination::Plain { host, port: uri.port_u16().unwrap_or(80) }),
        Some("https") => Ok(Destination::Tls { host, port: uri.port_u16().unwrap_or(443) }),
        Some(_) | None => Err(wrong()),
    }
}

/// Rejects a destination for which a password would travel in clear text.
fn guard(to: &Destination) -> Result<(), Failure> {
    if let Destination::Plain { host, .. } = to
        && !is_this_machine(host)
    {
        let cause = format!("the password would go to {host} in clear text");
        return Err(Failure::new(Code::Usage, cause).next("an https:// URL, or --allow-plain"));
    }
    Ok(())
}

fn is_this_machine(host: &str) -> bool {
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Reads the password from a file, stdin (`-`), the environment or a prompt. Never from a flag, which other users can
/// see.
pub(super) fn password(global: &Global) -> Result<String, Failure> {
    if let Some(password) = global.password.get() {
        return Ok(password.reveal().to_owned());
    }
    let text = match &global.password_file {
        Some(path) if path.as_os_str() == "-" => read_bounded(io::stdin().lock(), path)?,
        Some(path) => read_bounded(std::fs::File::open(path).map_err(|error| unreadable(path, &error))?, path)?,
        None => match (std::env::var("PORTOLAN_PASSWORD"), &global.user) {
            (Ok(password), _) => password,
            (Err(_), Some(user)) if io::stdin().is_terminal() => {
                super::secret::ask(&format!("Password of {user}: "))?.reveal().to_owned()
            }
            (Err(_), user) => {
                let cause = format!("no password for {}", user.as_deref().unwrap_or(ADMIN));
                let next = "--password-file FILE, --password-file - for stdin, the variable PORTOLAN_PASSWORD, or portolan login URL";
                return Err(Failure::new(Code::Usage, cause).next(next));
            }
        },
    };
    Ok(global.password.get_or_init(|| text.trim_end_matches(['\r', '\n']).into()).reveal().to_owned())
}

pub(super) fn read_bounded(from: impl Read, path: &Path) -> Result<String, Failure> {
    text::read_from(from, MAX_PASSWORD).map_err(|error| unreadable(path, &error))
}

/// Reads at most `most` bytes of text from a file, or from stdin for `-`.
///
/// # Errors
/// [`Code::Unreadable`].
pub(super) fn file_or_stdin(path: &Path, most: u64) -> Result<String, Failure> {
    let read = if path.as_os_str() == "-" { text::read_from(io::stdin().lock(), most) } else { text::read(path, most) };
    read.map_err(|error| unreadable(path, &error))
}

pub(crate) fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(Code::Unreadable, format!("{}: {error}", path.display()))
}

fn basic(user: &str, password: &str) -> Result<HeaderValue, Failure> {
    let encoded = base64::engine::general_purpose::STANDARD.encode(format!("{user}:{password}"));
    let value = HeaderValue::try_from(format!("Basic {encoded}"));
    let mut value = value.map_err(|error| Failure::new(Code::Usage, error.to_string()))?;
    value.set_sensitive(true);
    Ok(value)
}

#[cfg(test)]
#[path = "connection_tests.rs"]
pub(crate) mod tests;
