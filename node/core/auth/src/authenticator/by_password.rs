//! Authentication by name and password, or by robot secret.
//!
//! Rejecting wrong credentials takes the same work whether or not the account exists. A password is hashed, or found
//! cached as wrong, for any name a user could have; a robot secret is compared with a robot's or with a dummy. A short
//! robot secret could be guessed, so it is treated as a password, with the same hash and the same limits on guesses.

use std::net::IpAddr;
use std::sync::MutexGuard;
use std::time::Duration;

use model::{DirectoryLogin, ModelSnapshot, RobotEntry, UserEntry, may_name_a_user};
use protocol::Timestamp;
use sha2::{Digest as _, Sha256};
use storage::meta::Credential;
use subtle::ConstantTimeEq;

use super::{AuthError, Authenticator, live_robot, live_user, robot_name};
use crate::backoff::Backoff;
use crate::checked::{Checked, Known, Marks};
use crate::password::Verifier;
use crate::queue::Full;
use crate::{ClientSecret, Principal, password};

/// The longest time a login waits behind another guess before its client is told to retry. Most clients give up after
/// 15 s, and few retry by themselves.
const HELD: Duration = Duration::from_secs(10);

impl Authenticator {
    pub(super) async fn by_password(
        &self,
        name: &str,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<Principal, AuthError> {
        // An empty password is never valid (CVE-2017-14623), and a huge one only costs us work.
        if password.reveal().is_empty() || password.reveal().len() > password::MAX_LEN {
            return Err(AuthError::Invalid);
        }
        if let Some(robot) = self.by_robot_secret(name, password, self.parts.clock.now()) {
            return Ok(robot);
        }
        // Under some prefixes a user and a robot may share a name; neither locks the other out.
        let mut claims = self.parts.model.read(|snapshot| {
            [self.as_user(snapshot, name, password, tenant), self.as_robot(snapshot, name, password, tenant)]
        });
        if let [Some(user), Some(robot)] = &claims
            && self.may_skip_guessers(&user.name, &robot.marks, tenant)
        {
            claims.reverse();
        }
        let mut refusal = None;
        for claim in claims.iter().flatten() {
            match self.check(claim, password, tenant).await {
                Ok(principal) => return Ok(principal),
                Err(AuthError::Invalid) if refusal.is_some() => {}
                Err(error) => refusal = Some(error),
            }
        }
        Err(refusal.unwrap_or_else(|| self.wrong_again(name, tenant)))
    }

    /// Interprets the login as a user's; `None` if only a robot can have this name.
    fn as_user(
        &self,
        snapshot: &ModelSnapshot,
        name: &str,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Option<Claim> {
        let user = snapshot.user_called(name).cloned();
        if user.is_none() && robot_name(snapshot, name).is_some() && !may_name_a_user(name) {
            return None;
        }
        // A robot never waits for a directory, and its secret is never sent there.
        let may_be_robot = user.is_none() && robot_name(snapshot, name).is_some();
        if let Some(login) = snapshot.directory_login(name).filter(|_| !may_be_robot && name.len() <= password::MAX_LEN)
        {
            let name = login.login.to_lowercase();
            // Users of the same name in two directories share their count of guesses, and nothing else.
            let whose = format!("{:?}/{name}", login.model);
            let marks = Marks::new(&self.checked_key, &whose, login.user.as_ref(), password, tenant);
            return Some(Claim { name, marks, account: Account::Directory(login) });
        }
        // All spellings count as one account. Use the same case folding as the lookup; otherwise two spellings would
        // share a count only when the account does not exist.
        let name = name.to_ascii_lowercase();
        let marks = Marks::new(&self.checked_key, &name, user.as_ref(), password, tenant);
        Some(Claim { name, marks, account: Account::Person(user) })
    }

    /// Interprets the login as a robot's with a short secret; `None` if the form of the name or secret rules that out.
    fn as_robot(
        &self,
        snapshot: &ModelSnapshot,
        name: &str,
        secret: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Option<Claim> {
        let name = robot_name(snapshot, name).filter(|_| password::is_short_secret(secret))?;
        let robot =
            snapshot.robot_of(name).and_then(|robot| live_robot(snapshot, robot.is.is.id, self.parts.clock.now()));
        // Users are counted under lower-case names, so this cannot collide with theirs.
        let name = format!("ROBOT {name}");
        let marks = Marks::of_robot(&self.checked_key, &name, robot, secret, tenant);
        Some(Claim { name, marks, account: Account::Robot(robot.cloned()) })
    }

    /// Checks a password within the limits on guesses.
    async fn check(
        &self,
        claim: &Claim,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<Principal, AuthError> {
        let name = &*claim.name;
        // The verifier may have come from another site since this password was refused.
        let is_unsure = self.checked().is_unsure(&claim.marks);
        if let (true, Account::Person(user)) = (is_unsure, &claim.account)
            && self.verifier_of(user.as_ref())?.is_some()
        {
            self.checked().forget_wrong(&claim.marks);
        }
        if self.find(&claim.marks) == Known::Wrong {
            return Err(self.wrong_again(name, tenant));
        }
        if matches!(claim.account, Account::Person(Some(_)) | Account::Robot(Some(_)))
            || matches!(&claim.account, Account::Directory(login) if login.user.is_some())
        {
            self.failures().protect(name);
        }
        let may_skip = self.may_skip_guessers(name, &claim.marks, tenant);
        let begun = if may_skip { None } else { Some(self.begin_guess(name, tenant).await?) };
        let outcome = match self.find(&claim.marks) {
            Known::Right => Ok(self.known_right(claim)),
            known @ (Known::WasRight | Known::Wrong | Known::Nothing) => {
                self.hash(claim, password, tenant, known == Known::WasRight).await
            }
        };
        // An error counts too: a remembered password would have got no error, so the client learns that this one is wrong.
        let is_guess = matches!(outcome, Ok(Checking::Guessed) | Err(_));
        if let Some(begun) = begun.filter(|_| !is_guess) {
            self.failures().take_back(name, tenant, begun);
        }
        match outcome? {
            Checking::Right(principal) => Ok(principal),
            Checking::Guessed | Checking::Wrong => Err(AuthError::Invalid),
        }
    }

    /// Whether a password need not wait among the guesses at the account `name`: see [`Backoff`].
    fn may_skip_guessers(&self, name: &str, marks: &Marks, tenant: Option<IpAddr>) -> bool {
        let is_flooded = self.failures().is_flooded(name, tenant, self.parts.clock.monotonic());
        !is_flooded && self.checked().was_right_here(marks)
    }

    fn known_right(&self, claim: &Claim) -> Checking {
        self.checked().was_taken_here(&claim.marks);
        self.unchanged(&claim.account).map_or(Checking::Wrong, Checking::Right)
    }

    /// Hashes a password, unless a concurrent login has already shown whether it is right.
    async fn hash(
        &self,
        claim: &Claim,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
        was_right: bool,
    ) -> Result<Checking, AuthError> {
        let Claim { name, marks, account } = claim;
        if let Account::Directory(login) = account {
            return self.ask_directory(login, marks, password, tenant).await;
        }
        let turn = if was_right {
            self.line.sure_turn(tenant).await
        } else {
            self.line.turn((tenant, name.as_str().into())).await
        };
        let turn = Some(turn.map_err(|Full| AuthError::Busy)?);
        match self.find(marks) {
            Known::Right => return Ok(self.known_right(claim)),
            Known::Wrong => return Ok(Checking::Wrong),
            Known::WasRight | Known::Nothing => {}
        }
        let (is_right, is_sure) = match account {
            Account::Person(user) => {
                let verifier = self.verifier_of(user.as_ref())?;
                let is_sure = user.is_none() || verifier.is_some();
                let matches = self.verify(verifier.unwrap_or_else(Verifier::of_nobody), password, turn).await?;
                (matches && user.as_ref().is_some_and(|user| !user.is.disabled && user.is.outside.is_none()), is_sure)
            }
            Account::Directory(_) => (false, false),
            Account::Robot(robot) => {
                let (kept, secret) = (robot.as_ref().map_or([0; 32], |robot| robot.is.is.secret), password.clone());
                (self.hashing(turn, move || password::matches_short_secret(kept, &secret)).await?, true)
            }
        };
        let now = self.parts.clock.monotonic();
        if !is_right {
            let is_new = self.checked().was_wrong(marks, is_sure, now);
            return Ok(if is_new { Checking::Guessed } else { Checking::Wrong });
        }
        let Some(principal) = self.unchanged(account) else { return Ok(Checking::Wrong) };
        self.checked().was_right(marks, self.parts.rules.cache_ttl, now);
        Ok(Checking::Right(principal))
    }

    /// Checks a password against a directory, or against its stored verifier.
    #[base::boxed]
    async fn ask_directory(
        &self,
        login: &DirectoryLogin,
        marks: &Marks,
        password: &ClientSecret,
        tenant: Option<IpAddr>,
    ) -> Result<Checking, AuthError> {
        let found = self.by_directory(login, password, tenant).await?;
        let now = self.parts.clock.monotonic();
        let Some((user, credential)) = found else {
            self.checked().was_wrong_for_now(marks, now);
            return Ok(Checking::Guessed);
        };
        let Some(principal) = self.if_unchanged(&user, credential) else { return Ok(Checking::Wrong) };
        // The marks are those of the account as it was before.
        if login.user.as_ref().is_some_and(|before| before.stamp() == user.stamp()) {
            let left = self.parts.model.read(|snapshot| snapshot.password_kept_until(&user));
            let left = left.filter(|_| credential == Credential::KeptPassword);
            let left = left.map_or(Duration::MAX, |until| until.since(self.parts.clock.now()));
            self.checked().was_right(marks, self.parts.rules.cache_ttl.min(left), now);
        }
        Ok(Checking::Right(principal))
    }

    fn if_unchanged(&self, user: &UserEntry, credential: Credential) -> Option<Principal> {
        let is_same = self.parts.model.read(|snapshot| {
            live_user(snapshot, user.is.id)
                .is_some_and(|now| now.stamp() == user.stamp() && self.stays_logged_in(snapshot, now))
        });
        is_same.then(|| self.user(user, credential))
    }

    /// The principal of an account, unless the account changed while its password was checked.
    fn unchanged(&self, account: &Account) -> Option<Principal> {
        self.parts.model.read(|snapshot| match account {
            Account::Person(user) => {
                let user = user.as_ref()?;
                let now = snapshot.user(&user.name)?;
                (now.stamp() == user.stamp() && self.stays_logged_in(snapshot, now))
                    .then(|| self.user(user, Credential::Password))
            }
            Account::Directory(login) => {
                let credential =
                    if self.is_directory_away() { Credential::KeptPassword } else { Credential::Directory };
                self.if_unchanged(login.user.as_ref()?, credential)
            }
            Account::Robot(robot) => {
                let before = &robot.as_ref()?.is.is;
                let robot = live_robot(snapshot, before.id, self.parts.clock.now())?;
                (robot.is.is.secret == before.secret).then(|| self.robot(snapshot, robot, Credential::RobotSecret))
            }
        })
    }

    /// Authenticates a robot by name and long secret. Does the same work if no robot has this name.
    fn by_robot_secret(&self, name: &str, secret: &ClientSecret, now: Timestamp) -> Option<Principal> {
        self.parts.model.read(|snapshot| {
            let robot = snapshot.robot_of(robot_name(snapshot, name)?);
            let shown: [u8; 32] = Sha256::digest(secret.reveal().as_bytes()).into();
            let is_right: bool = robot.map_or([0; 32], |robot| robot.is.is.secret).ct_eq(&shown).into();
            let robot = live_robot(snapshot, robot.filter(|_| is_right)?.is.is.id, now)?;
            Some(self.robot(snapshot, robot, Credential::RobotSecret))
        })
    }

    /// Waits until a new guess at this account is allowed, and returns that time.
    async fn begin_guess(&self, name: &str, tenant: Option<IpAddr>) -> Result<Duration, AuthError> {
        let mut held = Duration::ZERO;
        loop {
            let now = self.parts.clock.monotonic();
            let begun = self.failures().begin(name, tenant, now);
            let Err(wait) = begun else { return Ok(now) };
            held += wait;
            if held > HELD {
                return Err(AuthError::Slow(wait));
            }
            self.parts.clock.sleep(wait).await;
        }
    }

    /// Returns the error for credentials that are known to be wrong without hashing.
    fn wrong_again(&self, name: &str, tenant: Option<IpAddr>) -> AuthError {
        let wait = self.failures().answer(name, tenant, self.parts.clock.monotonic());
        wait.map_or(AuthError::Invalid, AuthError::Slow)
    }

    fn find(&self, marks: &Marks) -> Known {
        self.checked().find(marks, self.parts.clock.monotonic())
    }

    pub(super) fn checked(&self) -> MutexGuard<'_, Checked> {
        self.checked.lock()
    }

    pub(crate) fn failures(&self) -> MutexGuard<'_, Backoff> {
        self.backoff.lock()
    }

    /// Clears all recorded failures.
    #[cfg(any(test, feature = "testing"))]
    pub fn forget_failures(&self) {
        *self.failures() = Backoff::default();
    }
}

/// The account that a name stands for; `None` when there is none.
enum Account {
    Person(Option<UserEntry>),
    /// A name that a directory may know.
    Directory(DirectoryLogin),
    Robot(Option<RobotEntry>),
}

/// One interpretation of a login.
struct Claim {
    /// The name under which guesses are counted.
    name: String,
    marks: Marks,
    account: Account,
}

/// The result of a password check.
#[derive(Debug)]
enum Checking {
    Right(Principal),
    /// Wrong, and not presented before.
    Guessed,
    Wrong,
}
