//! Authentication to an upstream: name and password, or a token from the registry's token service (Docker's token
//! authentication; OAuth2 for identity tokens). Caches the tokens in memory until they expire.
//!
//! Challenges are untrusted, since a registry may try to obtain the credentials. They are sent only to the registry
//! itself, or to a realm on an allowed host.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use protocol::io::Clock;
use serde::Deserialize;

use crate::challenge::Challenge;
use crate::config::Login;
use crate::dial::hostile;
use crate::error::{UpstreamError, UpstreamViolation};
use crate::guard::{Guard, Guards};
use crate::health::retry_after;
use crate::keyring::Keyring;
use crate::pool::{Answer, Pool, Question, Size};
use crate::target::{RemoteOrigin, RemoteUrl, encode};

/// The longest accepted token. A longer one exceeds the header limits of other servers.
const MAX_TOKEN: usize = 16 * 1024;
/// The largest response of a token service.
const MAX_ANSWER: u64 = 64 * 1024;
/// The most scopes with cached tokens. Above it the cache is cleared, which costs one request per scope.
const MAX_SCOPES: usize = 1024;
/// The default lifetime of a token according to the specification, and also the minimum.
const SHORTEST: Duration = Duration::from_secs(60);
/// The longest time a token is used, regardless of its stated lifetime.
const LONGEST: Duration = Duration::from_secs(3600);
/// A token is not used this close to its expiry, so that it is still valid on arrival.
const MARGIN: Duration = Duration::from_secs(5);
/// The time before a rejected login is retried for the same scope. Some registries lock an account after a few
/// failures.
const DENIED: Duration = Duration::from_secs(60);
/// The longest scope accepted from a challenge.
const MAX_SCOPE: usize = 256;

/// Read actions on a repository: the usual one, and the one that Azure's registry requires for tag lists.
const READING: [&str; 2] = ["pull", "metadata_read"];

/// The authentication scheme of the registry's last challenge.
#[derive(Debug)]
enum Scheme {
    Basic,
    Bearer { realm: RemoteUrl, service: Option<String>, scope: Option<String> },
}

#[derive(Debug)]
struct Token {
    header: HeaderValue,
    until: Duration,
}

/// A cached rejection, which applies to this login until it expires.
#[derive(Debug)]
struct Refusal {
    login: Option<Login>,
    until: Duration,
    why: UpstreamError,
}

impl Refusal {
    /// Returns the cached error if it still applies to this login.
    fn of(&self, login: Option<&Login>, now: Duration) -> Option<UpstreamError> {
        let left = self.until.checked_sub(now).filter(|left| !left.is_zero() && self.login.as_ref() == login)?;
        let mut why = self.why.clone();
        if let UpstreamError::Limited { after, .. } = &mut why {
            *after = Some(left);
        }
        Some(why)
    }
}

/// The cached token or rejection of one scope.
#[derive(Debug)]
enum Known {
    Token(Token),
    Refusal(Refusal),
}

/// The cache entry of one scope. Concurrent callers wait while its token is requested.
type Kept = Arc<tokio::sync::Mutex<Option<Known>>>;

/// The tokens for one upstream.
pub(super) struct Tokens {
    origin: RemoteOrigin,
    pub(super) keyring: Keyring,
    clock: Arc<dyn Clock>,
    guards: Guards,
    scheme: Mutex<Option<Arc<Scheme>>>,
    kept: Mutex<BTreeMap<String, Kept>>,
    /// The token service that is rate-limiting this node.
    limited: Mutex<Option<(RemoteOrigin, Refusal)>>,
}

impl Tokens {
    pub(super) fn new(origin: RemoteOrigin, keyring: Keyring, clock: Arc<dyn Clock>, guards: Guards) -> Self {
        let (scheme, kept, limited) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self { origin, keyring, clock, guards, scheme, kept, limited }
    }

    /// Returns the authorization header for `scope`, if the registry has demanded one. `refused` is the header that was
    /// just rejected.
    #[base::boxed]
    pub(super) async fn authorization(
        &self,
        pool: &Arc<Pool>,
        scope: &str,
        refused: Option<&HeaderValue>,
    ) -> Result<Option<HeaderValue>, UpstreamError> {
        let scheme = self.scheme.lock().clone();
        let Some(scheme) = scheme else { return Ok(None) };
        let (place, scope) = match &*scheme {
            Scheme::Basic => (&self.origin, scope),
            Scheme::Bearer { realm, scope: own, .. } => (&realm.origin, own.as_deref().unwrap_or(scope)),
        };
        let kept = self.kept(scope);
        let mut kept = kept.lock().await;
        let now = self.clock.monotonic();
        let was_refused = match &*kept {
            Some(Known::Token(token)) if now < token.until && Some(&token.header) != refused => {
                return Ok(Some(token.header.clone()));
            }
            Some(Known::Refusal(_)) => true,
            Some(Known::Token(_)) | None => refused.is_some() || self.limited.lock().is_some(),
        };
        // A changed login takes effect at once.
        let login = self.keyring.login(place, was_refused).await?;
        if let Some(Known::Refusal(refusal)) = &*kept
            && let Some(why) = refusal.of(login.as_ref(), now)
        {
            return Err(why);
        }
        let Scheme::Bearer { realm, service, .. } = &*scheme else {
            // Harbor responds to an insufficient token with a password challenge. That token is not sent again.
            if matches!(*kept, Some(Known::Token(_))) {
                *kept = None;
            }
            return Ok(login.as_ref().and_then(basic));
        };
        match self.ask(pool, realm, service.as_deref(), scope, login.as_ref()).await {
            Ok(token) => {
                let header = token.header.clone();
                *kept = Some(Known::Token(token));
                Ok(Some(header))
            }
            Err(why) => {
                if login.is_some() && matches!(why, UpstreamError::Denied { .. }) {
                    *kept = Some(Known::Refusal(Refusal { login, until: now + DENIED, why: why.clone() }));
                }
                Err(why)
            }
        }
    }

    /// Records that the registry itself rejected the credentials. A token may only have expired; name and password are
    /// wrong or insufficient.
    pub(super) async fn not_taken(&self, scope: &str, shown: &HeaderValue, why: UpstreamError) {
        let is_basic = matches!(self.scheme.lock().as_deref(), Some(Scheme::Basic));
        let Ok(login) = self.keyring.login(&self.origin, false).await else { return };
        if is_basic && login.as_ref().and_then(basic).as_ref() == Some(shown) {
            let until = self.clock.monotonic() + DENIED;
            *self.kept(scope).lock().await = Some(Known::Refusal(Refusal { login, until, why }));
        }
    }

    /// Clears all tokens and rejections, because the login has gained rights.
    pub(super) fn forget(&self) {
        self.kept.lock().clear();
    }

    fn kept(&self, scope: &str) -> Kept {
        let mut kept = self.kept.lock();
        if kept.len() >= MAX_SCOPES && !kept.contains_key(scope) {
            kept.clear();
        }
        Arc::clone(kept.entry(scope.to_owned()).or_default())
    }

    /// Records the challenge of a 401. Returns `false` if it has none that this node supports.
    pub(super) fn challenged(&self, headers: &HeaderMap) -> Result<bool, UpstreamError> {
        let scheme = match Challenge::read(headers) {
            None => return Ok(false),
            Some(Challenge::Basic) => Scheme::Basic,
            Some(Challenge::Bearer { realm, service, scope }) => {
                // We choose the standard scopes ourselves: a challenge could ask for more than the request needs, and
                // one request's scope does not apply to the next.
                let ours = |scope: &str| ["repository:", "registry:"].iter().any(|known| scope.starts_with(known));
                let scope = scope.filter(|scope| scope.len() <= MAX_SCOPE && !ours(scope));
                Scheme::Bearer { realm: self.realm(&realm)?, service, scope }
            }
        };
        *self.scheme.lock() = Some(Arc::new(scheme));
        Ok(true)
    }

    /// Returns whether a 401 has a usable challenge, and records it if it came from this registry (`is_home`).
    pub(super) fn challenged_by(&self, headers: &HeaderMap, is_home: bool) -> Result<bool, UpstreamError> {
        if is_home { self.challenged(headers) } else { Ok(Challenge::read(headers).is_some()) }
    }

    /// The name and password for the registry itself, as a header.
    pub(super) async fn password(&self) -> Result<Option<HeaderValue>, UpstreamError> {
        Ok(self.keyring.login(&self.origin, false).await?.as_ref().and_then(basic))
    }

    /// Whether this node has no login for this registry.
    pub(super) async fn is_anonymous(&self) -> Result<bool, UpstreamError> {
        Ok(self.keyring.login(&self.origin, false).await?.is_none())
    }

    /// Returns the scope of a 401 if it is a nonstandard read scope of the same repository. Some registries have a
    /// separate action for tag lists.
    pub(super) fn reading(headers: &HeaderMap, repository: &str) -> Option<String> {
        let Some(Challenge::Bearer { scope: Some(scope), .. }) = Challenge::read(headers) else { return None };
        let actions = scope.strip_prefix("repository:")?.strip_prefix(repository)?.strip_prefix(':')?;
        let reads = actions.split(',').all(|action| READING.contains(&action));
        (reads && scope.len() <= MAX_SCOPE).then_some(scope)
    }

    /// Fetches an anonymous token for another registry that this one redirects to, without sending any local
    /// credentials. `None`: it demands another scheme.
    pub(super) async fn visiting(
        &self,
        pool: &Arc<Pool>,
        place: &RemoteUrl,
        headers: &HeaderMap,
    ) -> Result<Option<HeaderValue>, UpstreamError> {
        let Some(Challenge::Bearer { realm, service, .. }) = Challenge::read(headers) else { return Ok(None) };
        let Some(realm) = RemoteUrl::parse(&realm) else { return Ok(None) };
        if self.guards.has(Guard::Downgrade) && place.origin.is_secure() && !realm.origin.is_secure() {
            return Err(hostile(&place.origin, UpstreamViolation::Downgrade));
        }
        let repository = place.path.strip_prefix("/v2/").and_then(|path| {
            let ends =
                ["/manifests/", "/blobs/", "/tags/", "/referrers/"].into_iter().filter_map(|end| path.rfind(end));
            ends.max().map(|end| &path[..end])
        });
        let usual = repository.map(|name| format!("repository:{name}:pull"));
        let scope = usual.unwrap_or_default();
        Ok(Some(self.ask(pool, &realm, service.as_deref(), &scope, None).await?.header))
    }

    /// Parses the token service's URL and checks that this upstream may direct us there.
    fn realm(&self, text: &str) -> Result<RemoteUrl, UpstreamError> {
        let realm =
            RemoteUrl::parse(text).ok_or_else(|| hostile(&self.origin, UpstreamViolation::Unreadable("realm")))?;
        if self.keyring.is_for(&realm.origin) {
            return Ok(realm);
        }
        let fault = if self.keyring.is_downgrade(&realm.origin) {
            UpstreamViolation::Downgrade
        } else {
            UpstreamViolation::Realm(realm.origin.host().chars().take(255).collect())
        };
        Err(hostile(&self.origin, fault))
    }

    /// Requests a token, unless the service is rate-limiting us.
    async fn ask(
        &self,
        pool: &Arc<Pool>,
        realm: &RemoteUrl,
        service: Option<&str>,
        scope: &str,
        login: Option<&Login>,
    ) -> Result<Token, UpstreamError> {
        let since = self.clock.monotonic();
        let is_limited = |(at, refusal): &(RemoteOrigin, Refusal)| {
            if *at == realm.origin { refusal.of(login, since) } else { None }
        };
        if let Some(why) = self.limited.lock().as_ref().and_then(is_limited) {
            return Err(why);
        }
        let outcome = self.asked(pool, realm, service, scope, login).await;
        let after = outcome.as_ref().err().and_then(|why| Some((why, why.retry_after()?)));
        let limited = after.map(|(why, after)| {
            let until = self.clock.monotonic() + after;
            (realm.origin.clone(), Refusal { login: login.cloned(), until, why: why.clone() })
        });
        *self.limited.lock() = limited;
        outcome
    }

    async fn asked(
        &self,
        pool: &Arc<Pool>,
        realm: &RemoteUrl,
        service: Option<&str>,
        scope: &str,
        login: Option<&Login>,
    ) -> Result<Token, UpstreamError> {
        let since = self.clock.monotonic();
        let answer = if let Some(Login::Identity(_)) = login {
            pool.ask(realm, &by_post(service, scope, login)).await?
        } else {
            let mut place = realm.clone();
            let mut next = if place.path.contains('?') { '&' } else { '?' };
            // An empty scope is omitted, because some services reject it.
            let scopes = scope.split(' ').map(|scope| ("scope", Some(scope).filter(|scope| !scope.is_empty())));
            for (name, value) in std::iter::once(("service", service)).chain(scopes) {
                if let Some(value) = value {
                    place.path.push(next);
                    place.path.push_str(name);
                    place.path.push('=');
                    encode(&mut place.path, value);
                    next = '&';
                }
            }
            let mut headers = HeaderMap::new();
            headers.extend(login.and_then(basic).map(|pair| (AUTHORIZATION, pair)));
            let question = Question { method: Method::GET, headers, body: Bytes::new(), size: Size::Small };
            let answer = pool.ask(&place, &question).await?;
            // Some services support only OAuth2.
            if matches!(answer.status(), StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED) && login.is_some() {
                answer.leave().await;
                pool.ask(realm, &by_post(service, scope, login)).await?
            } else {
                answer
            }
        };
        self.token(answer, since).await
    }

    async fn token(&self, answer: Answer, since: Duration) -> Result<Token, UpstreamError> {
        if answer.status() != StatusCode::OK {
            return Err(self.refused(&answer));
        }
        let origin = answer.origin().clone();
        let unreadable = || hostile(&origin, UpstreamViolation::Unreadable("token"));
        let said: Said = serde_json::from_slice(&answer.whole(MAX_ANSWER).await?).map_err(|_| unreadable())?;
        let token = [said.token, said.access_token].into_iter().flatten().find(|token| !token.is_empty());
        let token = token.ok_or_else(unreadable)?;
        if self.guards.has(Guard::Token) && token.len() > MAX_TOKEN {
            return Err(hostile(&origin, UpstreamViolation::Token));
        }
        let mut header = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| unreadable())?;
        header.set_sensitive(true);
        let time = match said.expires_in {
            Some(seconds) => Duration::from_secs(seconds).clamp(SHORTEST, LONGEST),
            None if self.guards.has(Guard::Expiry) => SHORTEST,
            None => Duration::MAX,
        };
        Ok(Token { header, until: since.saturating_add(time.saturating_sub(MARGIN)) })
    }

    /// Maps a failed response of the token service to an error.
    fn refused(&self, answer: &Answer) -> UpstreamError {
        let (host, status) = (answer.origin().host().into(), answer.status().as_u16());
        let after = retry_after(&answer.head.headers, self.clock.now(), self.guards.has(Guard::Wait));
        match status {
            400 | 401 | 403 => UpstreamError::Denied { host, status },
            429 => UpstreamError::Limited { host, after },
            503 if after.is_some() => UpstreamError::Limited { host, after },
            500..=599 => UpstreamError::Failing { host, status },
            _ => hostile(answer.origin(), UpstreamViolation::Status(status)),
        }
    }
}

/// The fields that we use of a token service's response.
#[derive(Deserialize)]
struct Said {
    token: Option<String>,
    access_token: Option<String>,
    expires_in: Option<u64>,
}

/// Encodes name and password as a header. `None` for an identity token.
fn basic(login: &Login) -> Option<HeaderValue> {
    let Login::Password { name, secret } = login else { return None };
    let pair = BASE64_STANDARD.encode(format!("{name}:{}", secret.reveal()));
    let mut header = HeaderValue::try_from(format!("Basic {pair}")).ok()?;
    header.set_sensitive(true);
    Some(header)
}

/// Builds the OAuth2 request (Docker's "Token Authentication with OAuth2").
fn by_post(service: Option<&str>, scope: &str, login: Option<&Login>) -> Question {
    let mut form = String::from("client_id=portolan");
    let mut add = |name: &str, value: &str| {
        form.push('&');
        form.push_str(name);
        form.push('=');
        encode(&mut form, value);
    };
    if !scope.is_empty() {
        add("scope", scope);
    }
    if let Some(service) = service {
        add("service", service);
    }
    match login {
        Some(Login::Identity(token)) => {
            add("grant_type", "refresh_token");
            add("refresh_token", token.reveal());
        }
        Some(Login::Password { name, secret }) => {
            add("grant_type", "password");
            add("username", name);
            add("password", secret.reveal());
        }
        None => {}
    }
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
    headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
    Question { method: Method::POST, headers, body: form.into(), size: Size::Small }
}
