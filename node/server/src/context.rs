//! The request context of a handler: the request head, the caller, and the methods that obtain permits.

use std::net::IpAddr;
use std::sync::Arc;

use audit::AuditTrail;
use auth::policy::{AccessDenial, Authorizer, CatalogPermit, Permit, PushRight, RepositoryRight};
use auth::{AuthError, Authenticator, CheckedCaller, ClientCredentials, ClientSecret, Principal};
use base::workers::slots::client_network;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, COOKIE, HOST, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName, Method, request};
use model::Model;
use projects::Projects;
use protocol::RepositoryName;
use protocol::url::UrlParts;
use registry::Registry;
use site::Site;

use crate::body::Receiving;
use crate::challenge::Challenge;
use crate::client::Client;
use crate::error::Error;
use crate::query::{Query, QueryError};
use crate::through::Through;
use crate::{AppState, Origin, Surface, challenge, credentials};

/// The message for a wrong password at a site where not every account may log in. It is the same for all names, so it
/// reveals no accounts.
const NOT_HERE: &str = "wrong name or password, or this account may not log in at this site: `portolan user login-at \
                        NAME SITE` at an authority";

/// The message for a wrong password while a directory is unreachable.
pub const DIRECTORY_AWAY: &str = "wrong name or password, or the directory that knows them can't be reached. Until \
                                         it is back, only passwords that it accepted recently work";

/// The message for any invalid access key.
const NO_KEY: &str = "this access key is not valid for this user name at this site. It may have expired or been deleted, or \
                      the account's provider has to confirm it again: log in to the console";

/// The message for a rejected workload token.
const NO_TRUST: &str =
    "no workload trust accepts this token: an administrator sees why with `portolan identity workload test`";

/// The cookie that names a browser's session.
pub const SESSION_COOKIE: &str = "sid";

const X_REQUESTED_WITH: &str = "x-requested-with";

/// One request, without its body.
#[derive(Clone, Debug)]
pub struct RequestContext {
    /// The server's state.
    pub app: Arc<AppState>,
    pub(super) origin: Arc<Origin>,
    /// The client, whose address is used for all per-address accounting.
    pub client: Client,
    /// The request's head.
    pub head: request::Parts,
    /// The request id.
    pub id: Arc<str>,
    /// The caller; anonymous until it is authenticated.
    pub principal: Principal,
    /// Whether credentials were presented at all; [`RequestContext::identify`] found them valid.
    pub(super) has_credentials: bool,
    /// The generation in which a pull is decided, if its answer may be kept.
    pub(super) generation: Option<registry::PullGeneration>,
    /// The change that it asks of the administration API, once its route is known.
    pub attempt: Option<Box<audit::Attempt>>,
}

/// A guard that audits a failed log-in if it is dropped with its name set.
struct FailedLogin<'c> {
    call: &'c RequestContext,
    name: Option<&'c str>,
}

impl Drop for FailedLogin<'_> {
    fn drop(&mut self) {
        if let Some(name) = self.name {
            let nobody = Principal::anonymous().from(self.call.client.address);
            self.call.audit().log_failed_login(name, &nobody.actor(), &self.call.id);
        }
    }
}

impl RequestContext {
    /// Creates the context of a request, which is anonymous until it is authenticated.
    pub fn new(app: Arc<AppState>, origin: Arc<Origin>, head: request::Parts, id: Arc<str>) -> Self {
        let client = Client::new(origin.peer, origin.tls, &head.headers, &app.parts.settings.proxies);
        if let Some(proxy) = client.silent_proxy {
            app.record_silent_proxy(proxy);
        }
        Self {
            app,
            origin,
            client,
            head,
            id,
            principal: Principal::anonymous(),
            has_credentials: false,
            generation: None,
            attempt: None,
        }
    }

    /// Authenticates the caller. `help` makes the challenge for invalid credentials.
    pub async fn identify(&mut self, help: impl FnOnce() -> Challenge) -> Result<(), Error> {
        let credentials = match self.credentials() {
            Ok(credentials) => credentials,
            Err(malformed) => {
                self.app.metrics().authentication("refused");
                return Err(Error::unauthorized(help().invalid_token(), malformed.to_string()));
            }
        };
        let outcome = match self.authenticate(&credentials).await {
            // A browser sends its cookie long after the session has ended.
            Err(AuthError::Invalid) if matches!(credentials, ClientCredentials::Session(_)) => {
                Ok(Principal::anonymous())
            }
            outcome => outcome,
        };
        self.count(&outcome);
        let refused = |error| match &credentials {
            ClientCredentials::Basic { password, .. } => self.login_error(error, password, help()),
            ClientCredentials::Bearer(token) if token.is_jwt() => self.login_error(error, token, help()),
            ClientCredentials::Bearer(_)
            | ClientCredentials::None
            | ClientCredentials::Session(_)
            | ClientCredentials::LocalOperator
            | ClientCredentials::Vouched(_) => Error::authentication(error, help()),
        };
        let principal = outcome.map_err(refused)?;
        if let ClientCredentials::Session(id) = &credentials
            && !self.is_in_background()
        {
            self.authenticator().use_session(id);
        }
        let through = self.through();
        self.principal = principal.from(self.client.address).forwarded_by(through.map(|through| &through.caller.node));
        self.has_credentials = !matches!(credentials, ClientCredentials::None | ClientCredentials::Session(_));
        Ok(())
    }

    /// Whether a page has sent the request by itself, so that it must not keep a session open. A browser can add no
    /// header to the request for an event stream.
    fn is_in_background(&self) -> bool {
        self.head.headers.contains_key("portolan-background") || self.accepts(ACCEPT, "text/event-stream")
    }

    /// Rejects a caller whose password, key or session has ended since [`RequestContext::identify`]. Call it after every wait
    /// whose length the caller controls; otherwise a thief could keep a request open, and finish it after the password
    /// was changed.
    pub fn confirm_caller(&self, help: impl FnOnce() -> Challenge) -> Result<(), Error> {
        if self.principal.is_anonymous() {
            return Ok(());
        }
        if self.authenticator().still_holds(&CheckedCaller::new(&self.principal, self.credentials().ok().as_ref())) {
            return Ok(());
        }
        Err(Error::unauthorized(help().invalid_token(), "these credentials ended during the request: log in again"))
    }

    /// The whole of a short body, if its sender is still logged in when it has arrived.
    pub async fn short_body(&self, body: &mut Receiving, limit: usize) -> Result<Bytes, Error> {
        let bytes = body.collect_short(limit, "a request").await?;
        self.confirm_caller(Challenge::administration)?;
        Ok(bytes)
    }

    /// Authenticates the name and password of a form. A failure is audited here; the caller audits the outcome of a
    /// success.
    pub async fn check(&self, name: &str, password: &str) -> Result<Principal, AuthError> {
        let credentials = ClientCredentials::Basic { name: name.to_owned(), password: ClientSecret::new(password) };
        let outcome = self.authenticate(&credentials).await;
        self.count(&outcome);
        outcome.map(|principal| principal.from(self.client.address))
    }

    /// The error for a client whose name and password were rejected.
    pub(super) fn login_error(&self, error: AuthError, shown: &ClientSecret, help: Challenge) -> Error {
        if matches!(error, AuthError::Invalid) && (shown.is_jwt() || shown.is_access_key()) {
            return Error::unauthorized(help.invalid_token(), if shown.is_jwt() { NO_TRUST } else { NO_KEY });
        }
        if matches!(error, AuthError::Invalid) && self.authenticator().is_directory_away() {
            return Error::unauthorized(help.invalid_token(), DIRECTORY_AWAY);
        }
        if matches!(error, AuthError::Invalid) && !self.site().takes_all_log_ins() {
            return Error::unauthorized(help.invalid_token(), NOT_HERE);
        }
        Error::authentication(error, help)
    }

    fn count(&self, outcome: &Result<Principal, AuthError>) {
        self.app.metrics().authentication(match outcome {
            Ok(principal) if principal.is_anonymous() => "anonymous",
            Ok(_) => "accepted",
            Err(AuthError::Invalid) => "refused",
            Err(AuthError::Busy | AuthError::Slow(_)) => "busy",
            Err(AuthError::Meta(_) | AuthError::Directory(_)) => "failed",
        });
    }

    /// Checks credentials, and audits a password that is wrong or whose client does not wait for the response.
    async fn authenticate(&self, credentials: &ClientCredentials) -> Result<Principal, AuthError> {
        let name = if let ClientCredentials::Basic { name, .. } = credentials { Some(name.as_str()) } else { None };
        let is_workload = matches!(credentials, ClientCredentials::Bearer(token) if token.is_jwt());
        let name = name.or(is_workload.then_some("(workload token)"));
        let mut failed = FailedLogin { call: self, name };
        let outcome = self.authenticator().authenticate(credentials, self.tenant()).await;
        failed.name.take_if(|_| !matches!(outcome, Err(AuthError::Invalid | AuthError::Slow(_) | AuthError::Busy)));
        outcome
    }

    /// The request's credentials. Two `Authorization` headers are ambiguous, and are rejected as malformed.
    pub fn credentials(&self) -> Result<ClientCredentials, credentials::Malformed> {
        // Passwords must not be sent to that listener, so credentials are ignored.
        if let Surface::Mirror(_) = self.origin.surface {
            return Ok(ClientCredentials::None);
        }
        if let Some(vouched) = self.through().and_then(|through| through.credentials.clone()) {
            return Ok(vouched);
        }
        let mut headers = self.head.headers.get_all(AUTHORIZATION).iter();
        match (headers.next(), headers.next()) {
            (None, _) if self.origin.surface == Surface::Socket => Ok(ClientCredentials::LocalOperator),
            (None, _) => Ok(self.session().map_or(ClientCredentials::None, ClientCredentials::Session)),
            (Some(header), None) => credentials::parse(header.as_bytes()),
            (Some(_), Some(_)) => Err(credentials::Malformed),
        }
    }

    /// The site that forwarded the request.
    pub fn through(&self) -> Option<&Through> {
        self.origin.through.as_ref()
    }

    /// The session in a browser's cookie. It applies to the paths that browsers use, and not to registry clients.
    fn session(&self) -> Option<ClientSecret> {
        if !["/api/", "/c/"].iter().any(|below| self.path().starts_with(below)) {
            return None;
        }
        let cookies = self.head.headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let pairs = cookies.flat_map(|text| text.split(';')).filter_map(|pair| pair.trim().split_once('='));
        pairs.filter(|(name, id)| *name == SESSION_COOKIE && !id.is_empty()).map(|(_, id)| ClientSecret::new(id)).next()
    }

    /// The OCI operations.
    #[must_use]
    pub fn registry(&self) -> &Registry {
        &self.app.parts.registry
    }

    /// The projects.
    #[must_use]
    pub fn projects(&self) -> &Projects {
        &self.app.parts.projects
    }

    /// The audit trail.
    #[must_use]
    pub fn audit(&self) -> &AuditTrail {
        &self.app.parts.audit
    }

    /// This node's membership of its mesh.
    #[must_use]
    pub fn site(&self) -> &Arc<Site> {
        &self.app.parts.site
    }

    /// Projects, accounts and settings.
    #[must_use]
    pub fn model(&self) -> &Arc<Model> {
        &self.app.parts.model
    }

    /// The issuer of permits.
    pub fn authorizer(&self) -> &Authorizer {
        &self.app.parts.authorizer
    }

    /// The checker of credentials.
    pub fn authenticator(&self) -> &Authenticator {
        &self.app.parts.authenticator
    }

    /// The party that the request is accounted to: the client's address, its network, or the forwarding site. The
    /// operator's socket has none.
    pub fn tenant(&self) -> Option<IpAddr> {
        self.through().map(Through::tenant).or_else(|| self.client.address.map(client_network))
    }

    /// The method.
    pub fn method(&self) -> &Method {
        &self.head.method
    }

    /// The queue for file parts to send by `sendfile`. HTTP/2 cuts bodies into frames, so it has to copy.
    pub(super) fn part_queue(&self) -> Option<&crate::sendfile::PartQueue> {
        self.origin.traffic.parts.get().filter(|_| self.head.version <= http::Version::HTTP_11)
    }

    pub(super) fn is_head(&self) -> bool {
        self.head.method == Method::HEAD
    }

    /// The headers.
    pub fn headers(&self) -> &HeaderMap {
        &self.head.headers
    }

    /// The text of a header; `None` when it is absent or not text.
    pub fn header(&self, name: impl http::header::AsHeaderName) -> Option<&str> {
        self.head.headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// The text of a header that changes what a request does, so that it must not count as absent when it is unreadable.
    ///
    /// # Errors
    /// 400 for a header that is repeated, or is not ASCII.
    pub fn deciding_header(&self, name: &'static str) -> Result<Option<&str>, Error> {
        let mut values = self.head.headers.get_all(name).iter();
        match (values.next().map(http::HeaderValue::to_str), values.next()) {
            (None, _) => Ok(None),
            (Some(Ok(text)), None) => Ok(Some(text)),
            (Some(_), _) => Err(Error::bad("BAD_REQUEST", format!("the header {name} must be sent once, in ASCII"))),
        }
    }

    /// Whether a header such as `Accept` lists this word, with a weight above zero. A wildcard does not count.
    pub fn accepts(&self, header: HeaderName, word: &str) -> bool {
        let lines = self.head.headers.get_all(header).iter().filter_map(|value| value.to_str().ok());
        lines.flat_map(|line| line.split(',')).any(|item| {
            let mut parts = item.split(';').map(str::trim);
            let refuses = |part: &str| part.strip_prefix("q=").is_some_and(|weight| weight.parse() == Ok(0.0_f32));
            parts.next().is_some_and(|name| name.eq_ignore_ascii_case(word)) && !parts.any(refuses)
        })
    }

    /// Whether `If-None-Match` says that the client has the content with this `ETag`.
    pub fn has_cached(&self, etag: &str) -> bool {
        let tags = self.header(IF_NONE_MATCH).into_iter().flat_map(|header| header.split(','));
        tags.map(str::trim).any(|tag| tag == "*" || tag.strip_prefix("W/").unwrap_or(tag) == etag)
    }

    /// Whether the request is from a browser page: one with a session, even an expired one, or the console.
    pub(super) fn is_from_page(&self) -> bool {
        self.header(X_REQUESTED_WITH) == Some("portolan-console")
            || matches!(self.credentials(), Ok(ClientCredentials::Session(_)))
    }

    /// The path, without the query.
    pub fn path(&self) -> &str {
        self.head.uri.path()
    }

    /// Parses the query.
    pub fn query(&self) -> Result<Query<'_>, QueryError> {
        Query::parse(self.head.uri.query())
    }

    /// The length the client says its body has.
    pub(super) fn content_length(&self) -> Option<u64> {
        self.header(http::header::CONTENT_LENGTH).and_then(|text| text.parse().ok())
    }

    /// The host that the client used, if it is valid; HTTP/2 has it in the URL.
    pub fn host(&self) -> Option<&str> {
        let authority = self.head.uri.authority().map(http::uri::Authority::as_str);
        authority.or_else(|| self.header(HOST)).filter(|host| challenge::is_host(host))
    }

    /// `scheme://host` under which the client knows this node.
    pub fn base(&self) -> String {
        if let Some(url) = &self.app.parts.settings.public_url {
            return url.clone();
        }
        let scheme = if self.client.secure { "https" } else { "http" };
        match (self.host(), self.origin.local) {
            (Some(host), _) => format!("{scheme}://{host}"),
            (None, Some(local)) => format!("{scheme}://{local}"),
            (None, None) => format!("{scheme}://localhost"),
        }
    }

    /// The base URL of the token service. A runtime may name it, because the public URL can lead to another site.
    pub(super) fn login_base(&self) -> String {
        let named = self.header(api_types::system::NODE_URL_HEADER).filter(|url| {
            let UrlParts { scheme, rest, .. } = UrlParts::of(url);
            matches!(scheme, Some("http" | "https")) && challenge::is_host(rest)
        });
        named.map_or_else(|| self.base(), str::to_owned)
    }

    /// Whether the client would fetch a token without the mesh's CA, which it has only for the registry. Docker with the
    /// containerd store and BuildKit do that, so they are asked for their password. Behind a proxy they see its certificate.
    pub(super) fn fetches_tokens_without_ca(&self) -> bool {
        let agent = self.header(http::header::USER_AGENT).unwrap_or_default();
        (agent.contains("containerd-client/") || agent.starts_with("buildkit/"))
            && self.origin.tls
            && self.app.parts.settings.config.http.names.is_some()
            && !["forwarded", "x-forwarded-for"].iter().any(|name| self.headers().contains_key(*name))
    }

    /// The base URL, if it is known: a forwarded request does not carry it.
    pub fn known_base(&self) -> Option<String> {
        (self.through().is_none() || self.app.parts.settings.public_url.is_some()).then(|| self.base())
    }

    /// Obtains a permit for `R` in `name`, or fails with a challenge.
    pub fn permit<R: RepositoryRight>(&self, name: &RepositoryName) -> Result<Permit<R>, Error> {
        self.permit_or(name, || Challenge::repository(name, R::ACTION))
    }

    /// The permit of a push whose body has arrived. A client that sends slowly may have lost its log-in, the right or the
    /// project meanwhile.
    pub(super) fn permit_after_body(&self, name: &RepositoryName) -> Result<Permit<PushRight>, Error> {
        self.confirm_caller(|| Challenge::repository(name, PushRight::ACTION))?;
        self.permit(name)
    }

    /// As [`RequestContext::permit`], with a challenge of the caller's.
    pub(super) fn permit_or<R: RepositoryRight>(
        &self,
        name: &RepositoryName,
        help: impl FnOnce() -> Challenge,
    ) -> Result<Permit<R>, Error> {
        let to_fill = |denied| {
            self.headers()
                .get("portolan-fill")
                .and_then(|_| self.authorizer().permit_fill(&self.principal, name))
                .ok_or(denied)
        };
        let permit = self.authorizer().permit::<R>(&self.principal, name).or_else(to_fill).map_err(|denied| {
            if denied == AccessDenial::Challenge
                && let Some(why) = self.projects().not_carried(self.principal.kind(), &name.project())
            {
                let help = if self.has_credentials { help().insufficient() } else { help() };
                return Error::unauthorized(help.because(why.clone()), why);
            }
            // A client with a password gets the advice that one with a token gets below. Only its upload can show a text.
            if self.principal.is_interactive() && crate::v2::is_check_by_password(self) {
                return Error::absent("NOT_FOUND", "not found");
            } else if self.principal.is_interactive() && !self.method().is_safe() && self.fetches_tokens_without_ca() {
                return Error::new(http::StatusCode::FORBIDDEN, "DENIED", help().denial);
            }
            let is_token_of_account = denied == AccessDenial::Challenge && !self.principal.is_anonymous();
            if is_token_of_account
                && self.principal.scope_names(name)
                && !self.authorizer().allows(&self.principal, R::ACTION, name)
            {
                // Another token would not help. The message is the same for an absent project.
                let is_containerd = |agent: &str| agent.contains("containerd") || agent.starts_with("buildkit");
                if !self.method().is_safe() && self.header(http::header::USER_AGENT).is_some_and(is_containerd) {
                    // Of a 401 it prints only "insufficient_scope".
                    return Error::new(http::StatusCode::FORBIDDEN, "DENIED", help().denial);
                }
                let advice = "check the name, or ask an administrator of the project";
                let why = format!("this account has no right to {} in {name}: {advice}", R::ACTION.as_str());
                return Error::unauthorized(help().insufficient(), why).without_access();
            }
            self.denied(denied, help).without_access()
        })?;
        self.projects().check_carried(name)?;
        Ok(permit)
    }

    /// Refuses a push at a site that knows of its removal or is being removed, since the push would reach no other site.
    pub async fn check_membership(&self) -> Result<(), Error> {
        if self.site().knows_of_removal().await {
            let message = "this site was removed from its mesh, so a push would reach no other site: push to a member. \
                           An authority can invite this machine again";
            return Err(Error::new(http::StatusCode::FORBIDDEN, "DENIED", message));
        }
        self.check_not_frozen()
    }

    /// Refuses a push while an authority removes this site. Call it after the commit too: the authority's last check
    /// may have come before that.
    pub fn check_not_frozen(&self) -> Result<(), Error> {
        if self.site().is_frozen() {
            return Err(Error::unavailable(10, "this site is being removed from its mesh: push to another site"));
        }
        Ok(())
    }

    /// Waits briefly until a site that is new or has lost its metadata has its records, and fails if it has not.
    pub(super) async fn await_first_records(&self) -> Result<(), Error> {
        if self.site().is_catching_up() && !self.site().await_catch_up(&|| self.site().is_catching_up()).await {
            let message =
                "this site has joined a mesh or lost its metadata, and has not received its records yet: try again";
            return Err(Error::unavailable(5, message));
        }
        Ok(())
    }

    /// Waits briefly until this site has caught up on the project of a request, and fails if it has not.
    pub(super) async fn await_records(&self, is_behind: impl Fn() -> bool + Sync) -> Result<(), Error> {
        if is_behind() && !Box::pin(self.site().await_catch_up(&is_behind)).await {
            return Err(Error::unavailable(5, "this site has not caught up on the project yet: try again"));
        }
        Ok(())
    }

    /// As [`RequestContext::permit`], for one check among several: no error, no challenge.
    pub fn may<R: RepositoryRight>(&self, name: &RepositoryName) -> Option<Permit<R>> {
        self.authorizer().permit::<R>(&self.principal, name).ok()
    }

    pub(super) fn permit_catalog(&self) -> Result<CatalogPermit, Error> {
        self.authorizer().permit_catalog(&self.principal).map_err(|denied| self.denied(denied, Challenge::catalog))
    }

    /// The error for a refused permit. `help` makes the challenge.
    pub fn denied(&self, denied: AccessDenial, help: impl FnOnce() -> Challenge) -> Error {
        match denied {
            AccessDenial::Challenge => {
                if self.has_credentials {
                    let why = "these credentials do not allow this: get a token for the scope in the challenge; if \
                               that does not help, this account lacks the permission";
                    return Error::unauthorized(help().insufficient(), why);
                }
                Error::unauthorized(help(), AccessDenial::Challenge.to_string())
            }
            AccessDenial::Forbidden => Error::denied(),
            AccessDenial::Absent => Error::absent("NOT_FOUND", "project not found"),
        }
    }
}
