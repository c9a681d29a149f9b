//! How this node proves who it is with each request: name and password, or a token that the registry's token service gives
//! out (Docker's token authentication; OAuth2 for identity tokens). Owns the tokens, in memory, until they lapse.
//!
//! What a registry says is taken for what it is: the word of somebody who would like to have the credentials. They go to
//! the registry itself, or to a realm on a host that was allowed.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use ground::cost::Mutex;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use protocol::seam::Clock;
use serde::Deserialize;

use super::challenge::Challenge;
use super::dial::hostile;
use super::error::{UpstreamError, UpstreamViolation};
use super::guard::{Guard, Guards};
use super::health::retry_after;
use super::keyring::Keyring;
use super::place::{RemoteOrigin, RemoteUrl, encode};
use super::pool::{Answer, Pool, Question, Size};
use super::terms::Login;

/// Longest token that is taken: more does not fit into the headers other servers read.
const MAX_TOKEN: usize = 16 * 1024;
/// Largest answer of a token service.
const MAX_ANSWER: u64 = 64 * 1024;
/// Most scopes tokens are kept for. Above it all are forgotten, which costs a request each.
const MAX_SCOPES: usize = 1024;
/// What a token without a time is good for, as the specification has it; nobody may say less either.
const SHORTEST: Duration = Duration::from_secs(60);
/// Longest time a token is used, whatever it says.
const LONGEST: Duration = Duration::from_secs(3600);
/// A token is not used in its last moments: it has to arrive while it counts.
const MARGIN: Duration = Duration::from_secs(5);
/// How long a login that was not taken is not shown again for the same: some lock an account after a few wrong ones.
const DENIED: Duration = Duration::from_secs(60);
/// Longest scope that is taken over from a challenge.
const MAX_SCOPE: usize = 256;

/// Actions on a repository that read: the usual one, and what Azure's registry wants for lists of tags.
const READING: [&str; 2] = ["pull", "metadata_read"];

/// What the registry asked for last.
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

/// A no, which counts for this login until its time is over.
#[derive(Debug)]
struct Refusal {
    login: Option<Login>,
    until: Duration,
    why: UpstreamError,
}

impl Refusal {
    /// Why there is no use in showing this login now.
    fn of(&self, login: Option<&Login>, now: Duration) -> Option<UpstreamError> {
        let left = self.until.checked_sub(now).filter(|left| !left.is_zero() && self.login.as_ref() == login)?;
        let mut why = self.why.clone();
        if let UpstreamError::Limited { after, .. } = &mut why {
            *after = Some(left);
        }
        Some(why)
    }
}

/// What is known of one scope.
#[derive(Debug)]
enum Known {
    Token(Token),
    Refusal(Refusal),
}

/// One scope's token. Whoever comes while it is asked for waits for it.
type Kept = Arc<tokio::sync::Mutex<Option<Known>>>;

/// The tokens for one upstream.
pub(super) struct Tokens {
    origin: RemoteOrigin,
    pub(super) keyring: Keyring,
    clock: Arc<dyn Clock>,
    guards: Guards,
    scheme: Mutex<Option<Arc<Scheme>>>,
    kept: Mutex<BTreeMap<String, Kept>>,
    /// The token service that wants fewer requests.
    limited: Mutex<Option<(RemoteOrigin, Refusal)>>,
}

impl Tokens {
    pub(super) fn new(origin: RemoteOrigin, keyring: Keyring, clock: Arc<dyn Clock>, guards: Guards) -> Self {
        let (scheme, kept, limited) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self { origin, keyring, clock, guards, scheme, kept, limited }
    }

    /// What to send along with a request for `scope`, as far as the registry has said that it wants anything. `refused`:
    /// what was sent before and was not enough.
    pub(super) async fn authorization(
        &self,
        pool: &Arc<Pool>,
        scope: &str,
        refused: Option<&HeaderValue>,
    ) -> Result<Option<HeaderValue>, UpstreamError> {
        let scheme = self.scheme.lock().unwrap_or_else(PoisonError::into_inner).clone();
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
            Some(Known::Token(_)) | None => {
                refused.is_some() || self.limited.lock().unwrap_or_else(PoisonError::into_inner).is_some()
            }
        };
        // Another login counts at once.
        let login = self.keyring.login(place, was_refused).await?;
        if let Some(Known::Refusal(refusal)) = &*kept
            && let Some(why) = refusal.of(login.as_ref(), now)
        {
            return Err(why);
        }
        let Scheme::Bearer { realm, service, .. } = &*scheme else {
            // Harbor answers a token that is not enough by asking for the password. That token is not shown again.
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

    /// Takes note that the registry itself did not take what it was shown. A token may only have grown old; name and password
    /// are wrong, or not enough.
    pub(super) async fn not_taken(&self, scope: &str, shown: &HeaderValue, why: UpstreamError) {
        let is_basic =
            matches!(self.scheme.lock().unwrap_or_else(PoisonError::into_inner).as_deref(), Some(Scheme::Basic));
        let Ok(login) = self.keyring.login(&self.origin, false).await else { return };
        if is_basic && login.as_ref().and_then(basic).as_ref() == Some(shown) {
            let until = self.clock.monotonic() + DENIED;
            *self.kept(scope).lock().await = Some(Known::Refusal(Refusal { login, until, why }));
        }
    }

    /// Forgets all tokens and refusals, because the login has gained rights.
    pub(super) fn forget(&self) {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    fn kept(&self, scope: &str) -> Kept {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.len() >= MAX_SCOPES && !kept.contains_key(scope) {
            kept.clear();
        }
        Arc::clone(kept.entry(scope.to_owned()).or_default())
    }

    /// Takes note of what a 401 asks for. `false`: of nothing this node could do.
    pub(super) fn challenged(&self, headers: &HeaderMap) -> Result<bool, UpstreamError> {
        let scheme = match Challenge::read(headers) {
            None => return Ok(false),
            Some(Challenge::Basic) => Scheme::Basic,
            Some(Challenge::Bearer { realm, service, scope }) => {
                // A scope of what the specification names is ours to say: a challenge could ask for more than the request
                // needs, and what one request needs says nothing about the next.
                let ours = |scope: &str| ["repository:", "registry:"].iter().any(|known| scope.starts_with(known));
                let scope = scope.filter(|scope| scope.len() <= MAX_SCOPE && !ours(scope));
                Scheme::Bearer { realm: self.realm(&realm)?, service, scope }
            }
        };
        *self.scheme.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(scheme));
        Ok(true)
    }

    /// Whether a 401 says what would help; of this registry (`is_home`) it is noted.
    pub(super) fn challenged_by(&self, headers: &HeaderMap, is_home: bool) -> Result<bool, UpstreamError> {
        if is_home { self.challenged(headers) } else { Ok(Challenge::read(headers).is_some()) }
    }

    /// The name and password for the registry itself, as a header.
    pub(super) async fn password(&self) -> Result<Option<HeaderValue>, UpstreamError> {
        Ok(self.keyring.login(&self.origin, false).await?.as_ref().and_then(basic))
    }

    /// Whether this node is nobody at this registry.
    pub(super) async fn is_anonymous(&self) -> Result<bool, UpstreamError> {
        Ok(self.keyring.login(&self.origin, false).await?.is_none())
    }

    /// The scope that a 401 asks for, where it is of the same repository and to read, and yet another than the usual one: some
    /// registries have an action of their own for lists of tags.
    pub(super) fn reading(headers: &HeaderMap, repository: &str) -> Option<String> {
        let Some(Challenge::Bearer { scope: Some(scope), .. }) = Challenge::read(headers) else { return None };
        let actions = scope.strip_prefix("repository:")?.strip_prefix(repository)?.strip_prefix(':')?;
        let reads = actions.split(',').all(|action| READING.contains(&action));
        (reads && scope.len() <= MAX_SCOPE).then_some(scope)
    }

    /// What to show at another registry that this one leads to: a token as anybody gets it there. Nothing that is known here
    /// goes along. `None`: it asks for something else.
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

    /// The place tokens are asked for at, when it is one this upstream may send us to.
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

    /// Asks for a token, unless the service said that it wants to be left alone.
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
        if let Some(why) = self.limited.lock().unwrap_or_else(PoisonError::into_inner).as_ref().and_then(is_limited) {
            return Err(why);
        }
        let outcome = self.asked(pool, realm, service, scope, login).await;
        let after = outcome.as_ref().err().and_then(|why| Some((why, why.retry_after()?)));
        let limited = after.map(|(why, after)| {
            let until = self.clock.monotonic() + after;
            (realm.origin.clone(), Refusal { login: login.cloned(), until, why: why.clone() })
        });
        *self.limited.lock().unwrap_or_else(PoisonError::into_inner) = limited;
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
            // An empty scope is none, and some services refuse it.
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
            // Some services speak OAuth2 alone.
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

    /// Why there is no token.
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

/// What a token service says. Its other members say nothing to us.
#[derive(Deserialize)]
struct Said {
    token: Option<String>,
    access_token: Option<String>,
    expires_in: Option<u64>,
}

/// Name and password as a header; an identity token is none.
fn basic(login: &Login) -> Option<HeaderValue> {
    let Login::Password { name, secret } = login else { return None };
    let pair = BASE64_STANDARD.encode(format!("{name}:{}", secret.reveal()));
    let mut header = HeaderValue::try_from(format!("Basic {pair}")).ok()?;
    header.set_sensitive(true);
    Some(header)
}

/// The request of OAuth2 (Docker's "Token Authentication with OAuth2").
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
