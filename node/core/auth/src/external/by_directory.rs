//! Log-in with a directory password: the choice of whom to ask, and the fallback to the stored verifier.

use std::net::IpAddr;
use std::time::Duration;

use model::{DirectoryLogin, ExternalUser, UserEntry};
use protocol::record::governed::{LdapDirectory, SourceId, SourceRefusal};
use protocol::roster::Roster as _;
use storage::meta::Credential;

use super::contact::tenant_of;
use super::requests::CROWDED;
use super::{DIRECTORY_LIMIT, DIRECTORY_PATIENCE, Evidence, LoginFailure, refusal_words};
use crate::ldap::{GroupParents, LdapFailure, LdapSession, PasswordVerdict};
use crate::password::Verifier;
use crate::queue::Full;
use crate::{AuthError, Authenticator, ClientSecret};

/// The period after a log-in timed out during which stored passwords are accepted without waiting.
const QUIET: Duration = Duration::from_secs(10);
/// The timeout for an authority when there is no stored password to fall back on.
pub(super) const FIRST_PATIENCE: Duration = DIRECTORY_LIMIT.saturating_add(Duration::from_secs(4));
/// The period after an unanswered log-in during which rejections mention that a directory is unreachable.
const AWAY: Duration = Duration::from_secs(60);

/// A directory's response to a name and a password.
enum DirectoryAnswer {
    /// No entry has the name.
    Unknown,
    /// Several entries have the name, or its entry lacks an id. Holds the reason.
    Unusable(String),
    Accepted(ExternalUser),
    /// The password of the user with this id is wrong.
    Wrong(String, String),
    /// The user with this id may not log in.
    Refused(String, SourceRefusal),
}

async fn ask(mut session: LdapSession, login: String, password: ClientSecret) -> Result<DirectoryAnswer, LdapFailure> {
    let user = match session.answer_to_name(&login).await? {
        Ok(Some(user)) => user,
        Ok(None) => return Ok(DirectoryAnswer::Unknown),
        Err(LdapFailure(why)) => return Ok(DirectoryAnswer::Unusable(why)),
    };
    Ok(match session.check_password(&user, &password).await? {
        PasswordVerdict::Right => {
            let groups = session.groups_of(&user, &mut GroupParents::default()).await?;
            DirectoryAnswer::Accepted(user.described(session.model(), &groups))
        }
        PasswordVerdict::Wrong(why) => DirectoryAnswer::Wrong(user.subject, why),
        PasswordVerdict::Refused(why) => DirectoryAnswer::Refused(user.subject, why),
    })
}

impl Authenticator {
    /// Returns the account of the directory user with this password, and the credential that matched.
    pub(crate) async fn by_directory(
        &self,
        login: &DirectoryLogin,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<Option<(UserEntry, Credential)>, AuthError> {
        let is_kept = match login.user.as_ref().filter(|user| user.is.verifier.is_some()) {
            Some(user) => Some(self.is_kept_password(Some(user), password, tenant).await?),
            None => None,
        };
        let kept = async || match is_kept {
            Some(is_kept) => Ok(is_kept),
            None => self.is_kept_password(None, password, tenant).await,
        };
        let begun = self.parts.clock.monotonic();
        let model = login.model;
        let evidence =
            || Evidence::Password { directory: model, login: login.login.clone(), password: password.reveal().into() };
        let by_verifier = || {
            let user = login.user.clone()?;
            if let Some(reach) = &self.outside {
                reach.late_checks.add((user.name.clone(), evidence(), tenant));
            }
            Some((user, Credential::KeptPassword))
        };
        let nearby = self.ask_own_directory(login, password, tenant).await;
        let by_nearby = match &nearby {
            Some((source, DirectoryAnswer::Accepted(person))) => self.welcome_account(*source, &person.subject),
            // A rejection of the stored password is passed on to an authority, which revokes it everywhere.
            Some((_, DirectoryAnswer::Wrong(..))) if !kept().await? => return Ok(None),
            Some(_) | None => None,
        };
        let by_nearby = by_nearby.map(|user| (user, Credential::Directory));
        let unanswered = self.outside.as_ref().and_then(|reach| reach.contacts.unanswered().get(&login.model).copied());
        let is_silent = unanswered.is_some_and(|(at, waited)| waited && begun < at + QUIET);
        if is_silent {
            if by_nearby.is_some() {
                return Ok(by_nearby);
            }
            if nearby.is_none() && kept().await? {
                return Ok(by_verifier());
            }
        }
        let patience = if nearby.is_some() || is_kept == Some(true) { DIRECTORY_PATIENCE } else { FIRST_PATIENCE };
        let outcome = self
            .present(&evidence(), tenant, patience.saturating_sub(self.parts.clock.monotonic().saturating_sub(begun)))
            .await;
        // Made-up names that time out must not enable the fallback to stored passwords.
        if !matches!(&outcome, Err(LoginFailure::Unavailable(why)) if why == CROWDED) {
            let is_answered = !matches!(outcome, Err(LoginFailure::Unavailable(_)));
            self.record_answer(model.filter(|_| login.user.is_some()), begun, is_answered);
        }
        match outcome {
            Ok(user) => Ok(Some((user, Credential::Directory))),
            Err(LoginFailure::Refused(why)) => {
                tracing::info!(login = ?login.login, why, "a directory's log-in is refused");
                Ok(None)
            }
            Err(LoginFailure::Unavailable(_)) if nearby.is_some() => Ok(by_nearby),
            Err(LoginFailure::Unavailable(why)) => {
                tracing::info!(login = ?login.login, why, "no directory answers, so only a kept password counts");
                Ok(if kept().await? { by_verifier() } else { None })
            }
        }
    }

    /// Whether a name of a directory has an account.
    pub(super) fn has_account(&self, directory: Option<u32>, login: &str) -> bool {
        directory.is_some_and(|id| {
            self.parts.model.read(|snapshot| snapshot.users_called(SourceId::Ldap(id), login).next().is_some())
        })
    }

    fn record_answer(&self, directory: Option<u32>, begun: Duration, is_answered: bool) {
        let Some(reach) = &self.outside else { return };
        let (mut unanswered, now) = (reach.contacts.unanswered(), self.parts.clock.monotonic());
        unanswered.retain(|other, (at, _)| *other != directory && other.is_some() && now < *at + AWAY);
        if !is_answered {
            unanswered.insert(directory, (now, now.saturating_sub(begun) >= DIRECTORY_PATIENCE / 2));
        }
    }

    /// Whether a recent log-in with a directory got no answer.
    #[must_use]
    pub fn is_directory_away(&self) -> bool {
        let now = self.parts.clock.monotonic();
        self.outside.as_ref().is_some_and(|reach| reach.contacts.unanswered().values().any(|(at, _)| now < *at + AWAY))
    }

    /// Queries this site's own server, if the site is not an authority but has a search password. The result applies at
    /// this site only.
    async fn ask_own_directory(
        &self,
        login: &DirectoryLogin,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Option<(SourceId, DirectoryAnswer)> {
        // A first log-in needs an authority anyway.
        let directory = login.model.filter(|_| login.user.is_some() && !self.parts.model.may_govern())?;
        let asked = self.ask_directories(Some(directory), &login.login, password, tenant, DIRECTORY_PATIENCE);
        let answer = self.parts.clock.within(DIRECTORY_PATIENCE / 2, asked).await.and_then(Result::ok);
        answer.map(|(directory, answer)| (SourceId::Ldap(directory.id), answer))
    }

    /// Returns the account of a source's user, if they may log in at this site.
    fn welcome_account(&self, source: SourceId, subject: &str) -> Option<UserEntry> {
        let here = self.outside.as_ref()?.site.records().present().me();
        let user = self.parts.model.read(|snapshot| snapshot.user_of(source, subject).cloned())?;
        self.check_place(&user, here).ok().map(|()| user)
    }

    /// Whether a password matches the stored one, and that is still valid. Does the same work without an account.
    async fn is_kept_password(
        &self,
        user: Option<&UserEntry>,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<bool, AuthError> {
        let now = self.parts.clock.now();
        let counts = |user: &&UserEntry| {
            self.parts.model.read(|snapshot| snapshot.password_kept_until(user).is_some_and(|until| now < until))
        };
        self.matches_verifier(user.filter(counts), password, tenant).await
    }

    async fn matches_verifier(
        &self,
        user: Option<&UserEntry>,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<bool, AuthError> {
        let verifier = self.verifier_of(user)?.unwrap_or_else(Verifier::of_nobody);
        let whose = (tenant, user.map_or_else(|| "".into(), |user| user.name.clone()));
        let turn = self.line.turn(whose).await.map_err(|Full| AuthError::Busy)?;
        self.verify(verifier, password, Some(turn)).await
    }

    /// Queries one directory, or each in turn until one knows the name. Only that one receives the password.
    async fn ask_directories(
        &self,
        only: Option<u32>,
        login: &str,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
        limit: Duration,
    ) -> Result<(LdapDirectory, DirectoryAnswer), LoginFailure> {
        let is_meant = |directory: &&LdapDirectory| !directory.disabled && only.is_none_or(|id| id == directory.id);
        let mut all: Vec<_> =
            self.parts.model.read(|snapshot| snapshot.ldap_directories().filter(is_meant).cloned().collect());
        // A directory that is down must not use up the time of the others.
        all.sort_by_key(|directory| self.directory_contact(directory.id).failure.is_some());
        let patience = limit.mul_f32(if all.len() > 1 { 0.45 } else { 0.95 });
        let contacts = &self.reach()?.contacts;
        let places = if self.has_account(only, login) { &contacts.known_names } else { &contacts.new_names };
        let turn = places.take(tenant_of(tenant)).await;
        let _turn = turn.map_err(|full| LoginFailure::Unavailable(full.to_string()))?;
        let (mut unknown, mut failure) = (None, None);
        for directory in all {
            let Some(secret) = self.search_password(&directory) else {
                failure = Some(format!("this site has no search password for ldap/{}", directory.name));
                continue;
            };
            let (login, password) = (login.to_owned(), password.clone());
            match self.with_directory((&directory, secret), patience, |session| ask(session, login, password)).await {
                Ok(DirectoryAnswer::Unknown) => unknown = Some((directory, DirectoryAnswer::Unknown)),
                Ok(answer) => return Ok((directory, answer)),
                Err(why) => failure = Some(format!("ldap/{}: {why}", directory.name)),
            }
        }
        match (failure, unknown) {
            (None, Some(unknown)) => Ok(unknown),
            (Some(why), _) => Err(LoginFailure::Unavailable(why)),
            (None, None) => Err(LoginFailure::Refused("the directory is disabled".into())),
        }
    }

    /// Queries the directory and writes the result. Runs at an authority.
    pub(super) async fn check_with_directory(
        &self,
        only: Option<u32>,
        login: &str,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
        limit: Duration,
    ) -> Result<UserEntry, LoginFailure> {
        let (directory, answer) = tokio::select! {
            answer = Box::pin(self.ask_directories(only, login, password, tenant, limit)) => answer?,
            () = self.parts.clock.sleep(limit) => {
                let why = format!("the directory did not answer within {:.0} s", limit.as_secs_f32());
                if limit >= DIRECTORY_LIMIT {
                    tracing::warn!(why, "a log-in failed: see `portolan identity test`");
                }
                return Err(LoginFailure::Unavailable(why));
            }
        };
        let source = SourceId::Ldap(directory.id);
        let (why, written) = match answer {
            DirectoryAnswer::Accepted(user) => return self.confirm_password(&user, password, tenant).await,
            DirectoryAnswer::Wrong(subject, why) => {
                (why, self.forget_if_kept(source, &subject, password, tenant).await)
            }
            DirectoryAnswer::Refused(subject, why) => {
                (format!("the account {}", refusal_words(why)), self.refuse_user(source, &subject, why).await)
            }
            DirectoryAnswer::Unusable(why) => (why, Ok(())),
            DirectoryAnswer::Unknown => {
                // The previous holder of the name has left or was renamed; their id shows which.
                let had: Vec<_> =
                    self.parts.model.read(|snapshot| snapshot.users_called(source, login).cloned().collect());
                let refresh =
                    self.parts.clock.within(DIRECTORY_PATIENCE, Box::pin(self.refresh_users(&directory, had)));
                let written = refresh.await.transpose().map(drop);
                ("nobody has this name".into(), written)
            }
        };
        // The refusal stands even if it can't be written: the stored password must not be accepted instead.
        if let Err(error) = written {
            tracing::warn!(%error, "a directory's refusal could not be written; the next refresh tries again");
        }
        Err(LoginFailure::Refused(format!("ldap/{}: {why}", directory.name)))
    }

    async fn confirm_password(
        &self,
        person: &ExternalUser,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<UserEntry, LoginFailure> {
        let locks = &self.reach()?.contacts.writing;
        let place = person.subject.bytes().map(usize::from).sum::<usize>() % locks.len();
        let _writing = match locks.get(place) {
            Some(lock) => Some(lock.lock().await),
            None => None,
        };
        let model = &self.parts.model;
        let user = model.read(|snapshot| snapshot.user_of(person.source, &person.subject).cloned());
        let kept = match &user {
            Some(user) => model.verifier(user).map_err(AuthError::from)?,
            None => None,
        };
        let verifier = match kept {
            Some(kept) if self.matches_verifier(user.as_ref(), password, tenant).await? => kept,
            Some(_) | None => self.new_verifier(password, tenant).await?,
        };
        self.confirm_with(person, Some(&verifier)).await
    }

    /// Forgets the stored password if the directory rejected that very password, which means that it was changed. A
    /// wrong guess must not end anybody's sessions.
    async fn forget_if_kept(
        &self,
        source: SourceId,
        subject: &str,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<(), LoginFailure> {
        let model = &self.parts.model;
        let user = model.read(|snapshot| snapshot.user_of(source, subject).cloned());
        if !self.matches_verifier(user.as_ref(), password, tenant).await? {
            return Ok(());
        }
        let (stamp, act) = (user.map(|user| user.stamp()), self.source_act(source));
        let forget = model.change(&act, |draft| {
            if let Some(user) = draft.snapshot.user_of(source, subject).filter(|user| Some(user.stamp()) == stamp) {
                draft.forget_password(user);
            }
            Ok(())
        });
        forget.await
    }
}
