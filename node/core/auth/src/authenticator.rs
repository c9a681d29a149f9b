//! Authentication: turns credentials into principals, and issues tokens.
//!
//! Every request reads the account and its generation from the [`Model`], so a change there takes effect at once.
//! State: the token key is a store setting, read once at start. The cache of checked passwords (`checked`), the guess
//! counts and the sessions are in memory and bounded.

mod built_in;
mod by_password;
mod carried;
mod clustered;
pub(crate) mod delegated;
mod lasting;
mod other_authorities;
mod vouched;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use model::{Model, ModelError, ModelSnapshot, RobotEntry, USER_ADMIN, UserEntry};
use protocol::Timestamp;
use protocol::identity::NodeSecret;
use protocol::io::{Clock, Entropy};
use sha2::{Digest as _, Sha256};
use storage::Store;
use storage::meta::{ActorOrigin, Credential, MetaError};
use storage::sealed::Sealer;
use tokio::sync::OwnedSemaphorePermit;

use crate::backoff::Backoff;
use crate::checked::Checked;
use crate::delegation::Delegation;
use crate::password::Verifier;
use crate::queue::{Full, Line};
use crate::scanner_pass::ScannerPasses;
use crate::session::Sessions;
use crate::token::{Claims, Key, Reader};
use crate::workload::UnknownIssuerKeys;
use crate::{ClientCredentials, ClientSecret, Principal, PrincipalKind, TokenScope, password, scanner_pass};

pub use lasting::CheckedCaller;

/// The audience of our tokens, and the `service` of the challenge.
pub const SERVICE: &str = "portolan";

/// The default idle timeout of a browser session, in minutes.
const SESSION_MINUTES: i64 = 60;

const TOKEN_KEY_SETTING: &str = "auth.token-key.1";

/// The reason authentication failed.
#[derive(Debug, thiserror::Error)]
pub enum AuthError {
    /// Wrong name or password, or a token that is not ours, expired, or older than the account's last change. The error
    /// does not reveal which.
    #[error("these credentials are not valid or have expired: log in again")]
    Invalid,
    /// Too many passwords are being checked at the moment.
    #[error("too many log-ins at the same moment: try again shortly")]
    Busy,
    /// Too many logins failed; the next is accepted after this delay.
    #[error("too many log-ins failed: try again in {} s", .0.as_secs().max(1))]
    Slow(Duration),
    /// The account could not be read.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// The administrator's account could not be created.
    #[error(transparent)]
    Directory(#[from] ModelError),
}

/// A token that was issued.
#[derive(Clone, Debug)]
pub struct IssuedToken {
    /// The token.
    pub token: String,
    /// Its lifetime.
    pub expires_in: Duration,
    /// Its time of issue.
    pub issued_at: Timestamp,
}

/// The lifetimes and limits of authentication.
#[derive(Clone, Copy, Debug)]
pub struct AuthRules {
    /// The lifetime of a token.
    pub token_ttl: Duration,
    /// The time a verified password is cached before it is hashed again.
    pub cache_ttl: Duration,
    /// The maximum number of concurrent password checks.
    pub password_checks: usize,
}

/// The dependencies of an authenticator.
#[derive(Debug)]
pub struct OpenAuth {
    /// Holds the settings.
    pub store: Arc<Store>,
    /// The accounts.
    pub model: Arc<Model>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness for keys, salts and passwords.
    pub entropy: Arc<dyn Entropy>,
    /// The scope in which passwords are checked.
    pub tasks: TaskScope,
    /// The lifetimes and limits.
    pub rules: AuthRules,
}

/// Turns credentials into principals. One per node.
#[derive(Debug)]
pub struct Authenticator {
    pub(super) parts: OpenAuth,
    pub(super) outside: Option<Arc<crate::external::ExternalReach>>,
    tokens: Reader,
    /// Signs tokens for the other authorities.
    node_secret: Option<other_authorities::TokenSigner>,
    /// Encrypts the passwords that tokens and cookies carry.
    carrier: Sealer,
    sessions: Sessions,
    /// The offset of the sessions' times from the monotonic clock. Stored sessions count from 1970.
    session_epoch: Duration,
    /// Set in a site with several nodes.
    stored_sessions: Option<clustered::StoredSessions>,
    checked_key: Key,
    checked: Mutex<Checked>,
    backoff: Mutex<Backoff>,
    pub(super) line: Line,
    operator: Arc<str>,
    passes: ScannerPasses,
    unknown_keys: UnknownIssuerKeys,
}

impl Authenticator {
    /// Reads or creates the token key, and ensures that there is an administrator. `password` comes from the operator's
    /// environment. If it has changed since the last start, it replaces the administrator's password, which ends all earlier
    /// tokens and sessions. Returns the password if one was generated; it is shown once and not stored.
    ///
    /// # Errors
    /// [`AuthError::Meta`], [`AuthError::Directory`].
    pub async fn open(
        parts: OpenAuth,
        password: Option<ClientSecret>,
    ) -> Result<(Self, Option<ClientSecret>), AuthError> {
        let this = Self::with_keys(parts).await?;
        let made_up = this.open_admin(password).await?;
        Ok((this, made_up))
    }

    async fn with_keys(parts: OpenAuth) -> Result<Self, AuthError> {
        let tokens = Self::open_token_key(&parts).await?;
        let (checked_key, session_key) = (Self::random_key(&parts)?, Self::random_key(&parts)?);
        let mut seed = [0; 32];
        parts.entropy.fill(&mut seed);
        Ok(Self {
            carrier: Sealer::of(&NodeSecret::from_seed(seed)),
            tokens: Reader::new(tokens),
            node_secret: None,
            sessions: Sessions::new(session_key),
            session_epoch: Duration::ZERO,
            stored_sessions: None,
            checked_key,
            checked: Mutex::default(),
            backoff: Mutex::default(),
            line: Line::new(parts.rules.password_checks),
            operator: "operator".into(),
            passes: ScannerPasses::default(),
            outside: None,
            unknown_keys: UnknownIssuerKeys::default(),
            parts,
        })
    }

    async fn open_token_key(parts: &OpenAuth) -> Result<Key, AuthError> {
        if let Some(bytes) = parts.store.meta().setting(TOKEN_KEY_SETTING)? {
            return Key::new(&bytes).ok_or_else(|| damaged(TOKEN_KEY_SETTING).into());
        }
        let mut bytes = vec![0; 32];
        parts.entropy.fill(&mut bytes);
        let key = Key::new(&bytes).ok_or_else(|| damaged(TOKEN_KEY_SETTING))?;
        parts.store.meta().put_setting(TOKEN_KEY_SETTING, bytes).await?;
        Ok(key)
    }

    fn random_key(parts: &OpenAuth) -> Result<Key, AuthError> {
        let mut bytes = [0; 32];
        parts.entropy.fill(&mut bytes);
        Key::new(&bytes).ok_or_else(|| damaged("a key of this process").into())
    }

    /// Authenticates a request. `tenant` is the client's address or network.
    ///
    /// # Errors
    /// [`AuthError::Invalid`] for wrong credentials. A request without credentials gets the anonymous principal.
    pub async fn authenticate(
        &self,
        credentials: &ClientCredentials,
        tenant: Option<IpAddr>,
    ) -> Result<Principal, AuthError> {
        if let Some(pass) = self.passes.find(credentials) {
            let via = ActorOrigin { credential: Credential::Token, ..ActorOrigin::default() };
            let (name, scopes) = (scanner_pass::BEARER.into(), Some([].into()));
            return Ok(Principal { name, scopes, via, pass: Some(pass), ..Principal::anonymous() });
        }
        if let Some(outcome) = self.by_delegation(credentials) {
            return outcome;
        }
        match credentials {
            ClientCredentials::None => Ok(Principal::anonymous()),
            ClientCredentials::LocalOperator => {
                Ok(self.principal(PrincipalKind::Operator, &self.operator, Credential::Socket))
            }
            ClientCredentials::Vouched(said) => self.by_word(*said),
            ClientCredentials::Bearer(token) => self.by_token(token),
            ClientCredentials::Session(id) => self.by_session(id),
            ClientCredentials::Basic { name, password } => self.by_password(name, password, tenant).await,
        }
    }

    #[expect(clippy::unused_self, reason = "none but an authenticator makes principals")]
    fn principal(&self, kind: PrincipalKind, name: &Arc<str>, credential: Credential) -> Principal {
        let via = ActorOrigin { credential, ..ActorOrigin::default() };
        Principal {
            kind,
            name: Arc::clone(name),
            scopes: None,
            interactive: true,
            via,
            generation: 0,
            pass: None,
            delegation: None,
            is_from_elsewhere: false,
            is_about_to_push: false,
        }
    }

    fn by_token(&self, token: &ClientSecret) -> Result<Principal, AuthError> {
        let claims = self.tokens.open(carried::bare(token.reveal()), &|issuer| self.accepts_tokens_of(issuer));
        let claims = claims.ok_or(AuthError::Invalid)?;
        let now = self.parts.clock.now();
        let is_from_elsewhere = self.check_issuer(&claims, now)?;
        if &*claims.audience != SERVICE || claims.expires <= now {
            return Err(AuthError::Invalid);
        }
        let principal = match claims.account.as_deref() {
            None => Principal::anonymous(),
            Some(account) => {
                let (account, mark) = account.split_once('/').map_or((account, None), |(id, mark)| (id, Some(mark)));
                let (kind, id) = account.split_at_checked(1).ok_or(AuthError::Invalid)?;
                let id: u32 = id.parse().map_err(|_| AuthError::Invalid)?;
                let found = self.parts.model.read(|snapshot| match kind {
                    "u" => {
                        let user = live_user(snapshot, id).filter(|user| user.stamp() == claims.generation)?;
                        let user = Some(user).filter(|user| self.stays_logged_in(snapshot, user))?;
                        Some(self.user(user, Credential::Token))
                    }
                    "r" => {
                        let robot = live_robot(snapshot, id, now)?;
                        let is_same = robot.stamp() == claims.generation;
                        is_same.then(|| self.robot(snapshot, robot, Credential::Token))
                    }
                    _ => None,
                });
                let found = found.ok_or(AuthError::Invalid)?;
                let find = |mark| self.parts.model.read(|snapshot| Delegation::find(snapshot, found.kind, mark, now));
                let delegation = mark.map(|mark| find(mark).ok_or(AuthError::Invalid)).transpose()?;
                Principal { delegation, ..found }
            }
        };
        Ok(Principal { scopes: Some(Arc::clone(&claims.scopes)), interactive: false, is_from_elsewhere, ..principal })
    }

    /// The time after which an unused session is over.
    fn session_timeout(&self) -> Duration {
        let minutes = self.parts.model.read(|snapshot| snapshot.configured_number("session_timeout"));
        Duration::from_secs(u64::try_from(minutes.unwrap_or(SESSION_MINUTES)).unwrap_or_default().saturating_mul(60))
    }

    fn session_time(&self) -> Duration {
        self.session_epoch + self.parts.clock.monotonic()
    }

    fn by_session(&self, id: &ClientSecret) -> Result<Principal, AuthError> {
        let (model, now, idle) = (&self.parts.model, self.session_time(), self.session_timeout());
        let (user, stamp) = self.sessions.find(&carried::session_name(id), idle, now).ok_or(AuthError::Invalid)?;
        let found = model.read(|snapshot| {
            let user = live_user(snapshot, user).filter(|user| user.stamp() == stamp)?;
            self.stays_logged_in(snapshot, user).then(|| self.user(user, Credential::Session))
        });
        found.ok_or(AuthError::Invalid)
    }

    /// Whether a user's login stays valid. A user promoted since the login may be at a site where administrators may
    /// not log in. The built-in administrator is never promoted, and the operator's tokens name it at any site.
    fn stays_logged_in(&self, snapshot: &ModelSnapshot, user: &UserEntry) -> bool {
        !user.is.administrator
            || user.is_built_in()
            || self.site().is_none_or(|site| site.takes_keys_of(snapshot, user))
    }

    fn user(&self, user: &UserEntry, credential: Credential) -> Principal {
        let principal = self.principal(PrincipalKind::User(user.is.id), &user.name, credential);
        Principal { generation: user.stamp(), ..principal }
    }

    fn robot(&self, snapshot: &ModelSnapshot, robot: &RobotEntry, credential: Credential) -> Principal {
        let principal =
            self.principal(PrincipalKind::Robot(robot.is.is.id), &full_name(snapshot, robot).into(), credential);
        Principal { generation: robot.stamp(), ..principal }
    }

    /// Whether the account is unchanged since its credentials were checked. Tokens, sessions and vouching to another
    /// site all check this, so that none outlives a password that changed during the request.
    fn is_unchanged(&self, principal: &Principal) -> bool {
        let (checked, now) = (principal.generation, self.parts.clock.now());
        let lasts = |delegation: &Delegation| {
            self.parts
                .model
                .read(|snapshot| Delegation::find(snapshot, principal.kind, &delegation.mark(), now).is_some())
        };
        if !principal.delegation.as_ref().is_none_or(lasts) {
            return false;
        }
        self.parts.model.read(|snapshot| match principal.kind {
            PrincipalKind::Anonymous | PrincipalKind::Operator => true,
            PrincipalKind::User(id) => live_user(snapshot, id).is_some_and(|user| {
                // An authority may vouch for an administrator at any site.
                let is_vouched = principal.via.credential == Credential::Site;
                user.stamp() == checked && (is_vouched || self.stays_logged_in(snapshot, user))
            }),
            PrincipalKind::Robot(id) => live_robot(snapshot, id, now).is_some_and(|robot| robot.stamp() == checked),
        })
    }

    /// Issues a token for `principal`, limited to the `scopes` that the authorizer granted. The token is only an upper
    /// bound: permissions are checked again at each use, so a revoked right also ends for existing tokens.
    ///
    /// # Errors
    /// [`AuthError::Invalid`] if the caller presented a token, as tokens cannot issue tokens, or if the account no
    /// longer exists.
    pub fn issue(&self, principal: &Principal, scopes: Vec<TokenScope>) -> Result<IssuedToken, AuthError> {
        if let Some(pass) = &principal.pass {
            // The pass is its own token, so that none outlives the scan.
            let (token, issued_at) = (pass.secret.reveal().to_owned(), self.parts.clock.now());
            return Ok(IssuedToken { token, expires_in: self.token_ttl(), issued_at });
        }
        if principal.scopes.is_some() || !self.is_unchanged(principal) {
            return Err(AuthError::Invalid);
        }
        let issued_at = self.parts.clock.now();
        // A token ends with the key or trust that it was issued for.
        let mark =
            principal.delegation.as_ref().map(|delegation| format!("/{}", delegation.mark())).unwrap_or_default();
        let (account, generation) = self
            .parts
            .model
            .read(|snapshot| match principal.kind {
                PrincipalKind::Anonymous => Some((None, 0)),
                // The operator's clients act for the administrator.
                PrincipalKind::Operator => {
                    live_user(snapshot, USER_ADMIN).map(|user| (Some("u1".into()), user.stamp()))
                }
                PrincipalKind::User(id) => Some((Some(format!("u{id}{mark}").into()), principal.generation)),
                PrincipalKind::Robot(id) => Some((Some(format!("r{id}{mark}").into()), principal.generation)),
            })
            .ok_or(AuthError::Invalid)?;
        // The mesh's setting can shorten a token's life, and never lengthen it.
        let minutes = self.parts.model.read(|snapshot| snapshot.configured_number("token_expiration"));
        let minutes = minutes.and_then(|minutes| u64::try_from(minutes).ok()).filter(|minutes| *minutes > 0);
        let most = minutes.map_or(Duration::MAX, |minutes| Duration::from_secs(minutes.saturating_mul(60)));
        let expires_in = self.token_ttl().min(most);
        let expires = issued_at.plus(expires_in);
        let claims =
            Claims { audience: SERVICE.into(), account, generation, expires, scopes: scopes.into(), issuer: None };
        let token = self
            .for_other_authorities(claims)
            .and_then(|claims| self.tokens.sign(&claims))
            .ok_or(AuthError::Invalid)?;
        Ok(IssuedToken { token, expires_in, issued_at })
    }

    /// The passes of scanners that it accepts.
    #[must_use]
    pub fn scanner_passes(&self) -> ScannerPasses {
        self.passes.clone()
    }

    /// The maximum lifetime of this node's tokens.
    #[must_use]
    pub const fn token_ttl(&self) -> Duration {
        self.parts.rules.token_ttl
    }

    /// Starts a browser session for a user who logged in by password or through a provider; `None` for anyone else.
    #[must_use]
    pub fn begin_session(&self, principal: &Principal) -> Option<ClientSecret> {
        let PrincipalKind::User(id) = principal.kind else { return None };
        let by_password = [Credential::Password, Credential::Directory, Credential::KeptPassword, Credential::Provider];
        if !by_password.contains(&principal.via.credential) || !self.is_unchanged(principal) {
            return None;
        }
        Some(self.sessions.begin(id, principal.generation, &*self.parts.entropy, self.session_time()))
    }

    /// Records that a person has used a session, which restarts its idle time. Authentication alone does not.
    pub fn use_session(&self, id: &ClientSecret) {
        self.sessions.mark_used(&carried::session_name(id), self.session_timeout(), self.session_time());
    }

    /// Ends a session.
    pub fn end_session(&self, id: &ClientSecret) {
        self.sessions.end(&carried::session_name(id));
    }

    /// Returns the CSRF token that a browser must send with its cookie for any change.
    #[must_use]
    pub fn second_token(&self, session: &ClientSecret) -> String {
        self.sessions.second_token(&carried::session_name(session))
    }

    /// Whether the presented CSRF token is the session's.
    #[must_use]
    pub fn is_second_token(&self, session: &ClientSecret, shown: &str) -> bool {
        self.sessions.is_second_token(&carried::session_name(session), shown)
    }

    /// Hashes a new password into the verifier that `ModelTransaction::set_verifier` takes. Costs as
    /// much as a password check.
    ///
    /// # Errors
    /// [`AuthError::Busy`] if too many requests are queued, for `tenant` or in total; [`AuthError::Meta`].
    pub async fn new_verifier(&self, password: &ClientSecret, tenant: Option<IpAddr>) -> Result<Vec<u8>, AuthError> {
        let (entropy, password) = (Arc::clone(&self.parts.entropy), password.clone());
        let turn = self.line.turn((tenant, "".into())).await.map_err(|Full| AuthError::Busy)?;
        let verifier = self.hashing(Some(turn), move || Verifier::new(&password, &*entropy)).await?;
        postcard::to_stdvec(&verifier).map_err(|_| damaged("a password verifier").into())
    }

    /// Checks a user's current password before it is changed.
    ///
    /// # Errors
    /// As [`Authenticator::authenticate`] for a wrong one.
    pub async fn check_password(
        &self,
        user: u32,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<(), AuthError> {
        let name = self.parts.model.read(|snapshot| snapshot.user_by_id(user).map(|user| Arc::clone(&user.name)));
        let name = name.ok_or(AuthError::Invalid)?;
        // Under some prefixes a robot has the same name.
        let found = self.by_password(&name, password, tenant).await?;
        if found.kind() == PrincipalKind::User(user) { Ok(()) } else { Err(AuthError::Invalid) }
    }

    /// Whether this is a user's current password, for a caller that sets a new one for that user. Failures are not
    /// counted.
    ///
    /// # Errors
    /// As [`Authenticator::new_verifier`].
    pub async fn is_password(
        &self,
        user: u32,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<bool, AuthError> {
        let user = self.parts.model.read(|snapshot| snapshot.user_by_id(user).cloned());
        let Some(verifier) = self.verifier_of(user.as_ref())? else { return Ok(false) };
        let turn = self.line.turn((tenant, "".into())).await.map_err(|Full| AuthError::Busy)?;
        self.verify(verifier, password, Some(turn)).await
    }

    /// Generates a robot secret, and returns it with the hash that its record stores.
    #[must_use]
    pub fn new_robot_secret(&self) -> (ClientSecret, [u8; 32]) {
        let secret = password::robot_secret(&*self.parts.entropy);
        let kept = robot_secret_kept(&secret);
        (secret, kept)
    }

    /// Returns the stored form of a user-chosen robot secret. A short one costs as much as a password.
    ///
    /// # Errors
    /// As [`Authenticator::new_verifier`].
    pub async fn keep_robot_secret(
        &self,
        secret: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<[u8; 32], AuthError> {
        if !password::is_short_secret(secret) {
            return Ok(robot_secret_kept(secret));
        }
        let (entropy, secret) = (Arc::clone(&self.parts.entropy), secret.clone());
        let turn = self.line.turn((tenant, "".into())).await.map_err(|Full| AuthError::Busy)?;
        self.hashing(Some(turn), move || password::keep_short_secret(&secret, &*entropy)).await
    }

    pub(super) fn verifier_of(&self, user: Option<&UserEntry>) -> Result<Option<Verifier>, AuthError> {
        let Some(user) = user else { return Ok(None) };
        let Some(bytes) = self.parts.model.verifier(user)? else { return Ok(None) };
        postcard::from_bytes(&bytes).map(Some).map_err(|_| damaged("a password verifier").into())
    }

    pub(super) async fn verify(
        &self,
        verifier: Verifier,
        password: &ClientSecret,
        turn: Option<OwnedSemaphorePermit>,
    ) -> Result<bool, AuthError> {
        let password = password.clone();
        self.hashing(turn, move || verifier.matches(&password)).await
    }

    /// Hashes a password. The permit is held until hashing ends, even if the caller has gone.
    async fn hashing<T: Send + 'static>(
        &self,
        turn: Option<OwnedSemaphorePermit>,
        hash: impl FnOnce() -> Result<T, password::Damaged> + Send + 'static,
    ) -> Result<T, AuthError> {
        let work = move || {
            let _turn = turn;
            hash()
        };
        let hashed = self.parts.tasks.run_blocking("hash password", work).await;
        hashed.map_err(lost)?.map_err(|_| damaged("a password verifier").into())
    }
}

/// Returns the stored form of a long robot secret, such as a generated one with 256 random bits.
#[must_use]
pub fn robot_secret_kept(secret: &ClientSecret) -> [u8; 32] {
    Sha256::digest(secret.reveal().as_bytes()).into()
}

fn live_user(snapshot: &ModelSnapshot, id: u32) -> Option<&UserEntry> {
    snapshot.user_by_id(id).filter(|user| !snapshot.is_shut_out(&user.is))
}

pub(super) fn live_robot(snapshot: &ModelSnapshot, id: u32, now: Timestamp) -> Option<&RobotEntry> {
    let robot = snapshot.robot_by_id(id)?;
    let is_of_something = robot.scope.is_none_or(|scope| snapshot.project_of(&scope).is_some());
    let is_expired = robot.is.is.expires.is_some_and(|until| until <= now);
    (is_of_something && !robot.is.is.disabled && !is_expired).then_some(robot)
}

/// The name by which a robot logs in: `robot$name`, or `robot$project+name` for one of a project.
#[must_use]
pub fn full_name(snapshot: &ModelSnapshot, robot: &RobotEntry) -> String {
    let prefix = snapshot.robot_prefix();
    match robot.scope.and_then(|scope| snapshot.project_of(&scope)) {
        Some(project) => format!("{prefix}{}+{}", project.name, robot.is.name),
        None => format!("{prefix}{}", robot.is.name),
    }
}

/// Strips the robot prefix from a login name.
fn robot_name<'n>(snapshot: &ModelSnapshot, name: &'n str) -> Option<&'n str> {
    name.strip_prefix(snapshot.robot_prefix().as_str())
}

fn damaged(what: &str) -> MetaError {
    MetaError::Damaged(format!("{what} can't be read"))
}

fn lost(error: base::workers::LostTask) -> AuthError {
    MetaError::Engine(error.to_string()).into()
}

#[cfg(test)]
#[path = "authenticator_tests.rs"]
mod tests;
